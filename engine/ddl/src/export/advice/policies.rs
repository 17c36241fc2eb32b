//! Finds policies that are recursive, or that depend on an arbitrarily chosen row.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::base::sqlstate::INVALID_OBJECT_DEFINITION;
use aerodb_sql::{FullName, SqlResult};

use super::usage::{FollowedCalls, PolicyCondition};
use super::{CLIENT_ROLES, SchemaAdvisor, SchemaFinding};
use crate::export::routines::describe_function;
use crate::rendering::quote_key;

impl SchemaAdvisor<'_> {
    /// The tables whose policies recurse.
    pub fn list_recursive_policies(&self) -> Vec<SchemaFinding> {
        let mut findings = Vec::new();
        for key in self.model.tables().keys() {
            let collection = self.model.name_collection(key);
            // A cycle of subqueries alone was already detected when the policies were stored.
            let record = self.stored.collections.get(&collection).and_then(|it| it.table.as_ref());
            let own = record.and_then(|it| it.access.as_deref()).map(|it| &it.closed_access);
            let is_refused =
                own.unwrap_or(&self.stored.definitions.closed_access).iter().any(|closed| {
                    closed.collection == collection && closed.sqlstate == INVALID_OBJECT_DEFINITION
                });
            let recurses = |role: &&str| {
                self.can_select(key, role) && self.list_unavoidable_reads(key, role).contains(key)
            };
            if is_refused || CLIENT_ROLES.iter().any(recurses) {
                findings.push(SchemaFinding {
                    object: quote_key(key),
                    collection: Some(collection),
                    ..SchemaFinding::default()
                });
            }
        }
        findings
    }

    /// The tables that policies read, also through functions and views, whenever `role` reads
    /// `start`. A table with an alternative, such as `id = auth.uid() OR is_admin()`, is not
    /// followed, because the alternative can end the recursion.
    fn list_unavoidable_reads(&self, start: &FullName, role: &str) -> BTreeSet<FullName> {
        let list_reads = |condition: &PolicyCondition| {
            if condition.facts.has_alternatives() {
                BTreeSet::new()
            } else {
                self.usage.list_read_tables(condition)
            }
        };
        let mut reached = BTreeSet::new();
        let mut pending = vec![start.clone()];
        while let Some(table) = pending.pop() {
            if !self.model.tables().get(&table).is_some_and(|it| it.has_row_security) {
                continue;
            }
            let conditions = self.usage.list_read_conditions(&table, role);
            let (restrictive, permissive): (Vec<_>, Vec<_>) =
                conditions.into_iter().partition(|it| it.is_restrictive);
            // One permissive policy suffices, so only a table that all of them read is unavoidable.
            let common = permissive.into_iter().map(list_reads).reduce(|a, b| &a & &b);
            // Without a permissive policy, no row is readable, so the recursion ends here.
            let Some(common) = common else { continue };
            let reads = restrictive.into_iter().flat_map(list_reads).chain(common);
            pending.extend(reads.filter(|read| reached.insert(read.clone())));
        }
        reached
    }

    /// The policies, and the functions that they call, with a `LIMIT 1` that picks any of several
    /// rows.
    pub fn list_unordered_limits(&self) -> SqlResult<Vec<SchemaFinding>> {
        // Only a policy on one of the app's SQL tables is reported with a collection.
        let mut collection_by_object = BTreeMap::new();
        for condition in &self.usage.conditions {
            if condition.facts.has_unordered_limit {
                let is_table = self.model.tables().contains_key(&condition.table);
                let collection = is_table.then(|| self.model.name_collection(&condition.table));
                collection_by_object.insert(condition.describe(), collection);
            }
            let reached = self.usage.expand(&condition.facts, FollowedCalls::All);
            for function in reached.into_iter().flat_map(|facts| &facts.functions) {
                if self.usage.find_body(function).is_some_and(|body| body.has_unordered_limit) {
                    let (_, described) = describe_function(function.source())?;
                    let signature = described.detail;
                    collection_by_object.insert(signature, None);
                }
            }
        }
        let describe =
            |(object, collection)| SchemaFinding { object, collection, ..SchemaFinding::default() };
        Ok(collection_by_object.into_iter().map(describe).collect())
    }
}
