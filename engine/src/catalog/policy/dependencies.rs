//! Finds the collections that a policy's SQL predicate can read, and whether it reads the clock.
//!
//! The analysis is conservative: for each table that the predicate reads, it includes the policies
//! of all roles.

use std::collections::BTreeSet;

use super::reachable_code::ReachableCode;
use super::{PolicyValidation, list_predicates};
use crate::catalog::Catalog;
use crate::document::filter::Filter;
use crate::document::json::{self, Value};

/// Everything that can change the result of a predicate for the same caller and document.
#[derive(Default)]
pub(crate) struct PredicateInputs {
    /// The IDs of collections.
    pub(crate) collections: BTreeSet<u32>,
    pub(crate) reads_time: bool,
    /// The predicate, and those of the tables that it reads.
    sources: Vec<String>,
}

impl PredicateInputs {
    /// The inputs of `predicate`, including those of every function, view, table and policy that it
    /// uses, transitively.
    pub(crate) fn of(catalog: &Catalog, predicate: &str) -> Self {
        let mut inputs = Self::default();
        // A deferred `$from` lookup is a filter instead of SQL.
        if let Ok(filter @ Value::Object(_)) = json::parse(predicate.as_bytes(), &json::STORED) {
            inputs.add_filter(catalog, &filter);
            return inputs;
        }
        let schema = catalog.sql();
        let mut seen_tables = BTreeSet::new();
        let mut seen_sources = BTreeSet::new();
        let mut pending = vec![predicate];
        while let Some(source) = pending.pop() {
            if source.is_empty() || !seen_sources.insert(source) {
                continue;
            }
            inputs.sources.push(source.to_owned());
            let found = schema.catalog().find_condition_inputs(source);
            inputs.reads_time |= found.reads_time;
            for id in found.tables.into_iter().filter(|id| seen_tables.insert(*id)) {
                let Some(table) = schema.table(id) else { continue };
                // A view of a system collection can have an ID of its own.
                let collection = catalog.get(&table.collection).map_or(id, |it| it.id);
                inputs.collections.extend(catalog.list_with_partitions(collection));
                // Reading the table evaluates its policies, so their inputs count too.
                for policy in catalog.policies(id).into_iter().flat_map(|policies| &policies.all) {
                    inputs.add_filter(catalog, &policy.using);
                    pending.extend(list_predicates(&policy.using));
                }
                let owners = catalog.sql_definitions().into_iter().flat_map(|it| &it.owner_roles);
                let grants = owners.flat_map(|role| &role.grants);
                let on_table = grants.filter(|grant| grant.collection == table.collection);
                pending.extend(on_table.map(|grant| grant.using.as_str()));
            }
        }
        inputs
    }

    /// Whether a predicate or one of its functions names the JWT claim `name`.
    pub(crate) fn reads_claim(&self, catalog: &Catalog, name: &str) -> bool {
        self.sources.iter().any(|it| ReachableCode::of(catalog.sql(), it).reads_claim(name))
    }

    /// Adds the variables and `$from` lookups of a policy filter. Lookups bypass policies.
    fn add_filter(&mut self, catalog: &Catalog, template: &Value) {
        let uses = PolicyValidation::default();
        // A filter that does not parse matches nothing.
        let _ = Filter::parse_in(template, &uses);
        self.reads_time |= uses.reads_time.get();
        for lookup in uses.memberships.into_inner() {
            self.collections.extend(catalog.get(&lookup.collection).map(|it| it.id));
        }
    }
}
