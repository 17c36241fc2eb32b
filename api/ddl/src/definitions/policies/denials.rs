//! Policies that use a function or table for which the caller has no privilege. PostgreSQL then
//! fails the whole statement, whatever the other policies allow.

use super::DatabaseFacts;
use super::functions::invoker_query;
use super::grants::TableAccess;
use super::lookup::is_for;
use crate::definitions::routines::{find_routines, may_execute, may_use_schema};
use crate::definitions::tokens::{TokenCursor, WrittenName, tokenize};
use crate::{AccessRestriction, PolicyStatement, ROW_OPERATIONS, TableSchema};

/// How deep functions and the policies of other tables are followed. The translation of policies
/// stops at the same depth.
const DEPTH_MAX: usize = 4;

/// The operations on a table that fail for a role with "permission denied".
pub(super) fn denied_policies(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    access: &TableAccess,
    role: &str,
) -> Vec<AccessRestriction> {
    let mut found: Vec<AccessRestriction> = Vec::new();
    let mut search = DenialSearch { facts, role, visited: Vec::new() };
    for operation in ROW_OPERATIONS.into_iter().filter(|one| access.has_privilege(role, one)) {
        search.visited.clear();
        let Some((policy, reason)) = search.in_policies(table, operation, 0) else { continue };
        let subject = format!("policy {:?}", policy.name);
        match found.iter_mut().find(|known| known.subject == subject && known.reason == reason) {
            Some(known) => known.operations.push(operation),
            None => found.push(AccessRestriction {
                operations: vec![operation],
                role: Some(role.to_owned()),
                subject,
                reason,
                advice:
                    "PostgreSQL also rejects these requests; write a policy if these callers need \
                     access"
                        .to_owned(),
                place: policy.place.clone(),
            }),
        }
    }
    found
}

/// A search for a missing privilege of one role.
struct DenialSearch<'s> {
    facts: &'s DatabaseFacts<'s>,
    role: &'s str,
    /// The tables and functions that were searched already.
    visited: Vec<(String, String)>,
}

impl DenialSearch<'_> {
    fn in_policies<'t>(
        &mut self,
        table: &'t TableSchema,
        operation: &str,
        depth: usize,
    ) -> Option<(&'t PolicyStatement, String)> {
        let applies = |policy: &&PolicyStatement| {
            table.row_security
                && policy.unknown.is_none()
                && is_for(policy, self.role)
                && (policy.operation == operation || policy.operation == "all")
        };
        let policies: Vec<_> = table.policies.iter().filter(applies).collect();
        let checks_new_row: &[bool] = match operation {
            "insert" => &[true],
            "update" => &[false, true],
            _ => &[false],
        };
        for is_check in checks_new_row {
            let clause = |policy: &'t PolicyStatement| {
                policy.check.as_deref().filter(|_| *is_check).or(policy.using.as_deref())
            };
            // The planner reduces `true OR …` to `true` before privileges are checked.
            let is_true = |sql: &str| sql.trim_matches(['(', ')']).eq_ignore_ascii_case("true");
            let is_open =
                policies.iter().any(|it| !it.restrictive && clause(it).is_some_and(is_true));
            for policy in policies.iter().copied().filter(|it| it.restrictive || !is_open) {
                if let Some(reason) = clause(policy).and_then(|sql| self.in_sql(sql, false, depth))
                {
                    return Some((policy, reason));
                }
            }
        }
        None
    }

    /// Names in a function body are resolved at each call, which requires `USAGE` on their schemas.
    fn in_sql(&mut self, sql: &str, is_body: bool, depth: usize) -> Option<String> {
        self.facts.spend(1 + sql.len() / 64).ok()?;
        let (schema, role, tokens) = (self.facts.schema, self.role, tokenize(sql));
        let lacks_usage = |name: &str| {
            (is_body && !may_use_schema(schema, name, role)).then(|| {
                format!(
                    "the policy requires `USAGE` on schema {name}, which `{role}` does not have"
                )
            })
        };
        for called in TokenCursor(&tokens).calls() {
            let routines = find_routines(schema, &called);
            let Some(routine) = routines.first() else { continue };
            if !routines.iter().any(|routine| may_execute(schema, routine, role)) {
                return Some(format!(
                    "the policy calls {}, which `{role}` may not execute",
                    called.name
                ));
            }
            let denial = lacks_usage(&routine.name.0).or_else(|| {
                let query = invoker_query(&self.facts.functions, &routine.name)?;
                self.visit(&routine.name, depth)?;
                self.in_sql(&query, true, depth + 1)
            });
            if denial.is_some() {
                return denial;
            }
        }
        for name in TokenCursor(&tokens).read_tables().map(WrittenName::resolve) {
            let mut tables = self.facts.collections.iter().map(|(table, _)| *table);
            let Some(table) = tables.find(|it| it.schema == name.0 && it.name == name.1) else {
                continue;
            };
            let access = TableAccess::of(table, schema);
            if let Some(granted) = access.find_column_limit(role, "select") {
                // A name may be another table's column, in which case this denies too much.
                let mut hidden = table.columns.iter().map(|it| it.name.as_str());
                let is_named = |name: &str| tokens.iter().any(|token| token.name() == Some(name));
                if let Some(column) = hidden.find(|it| !granted.contains(it) && is_named(it)) {
                    return Some(format!(
                        "the policy reads {}.{column}, which is not granted to `{role}`",
                        table.name
                    ));
                }
            }
            if !access.has_privilege(role, "select") {
                return Some(format!(
                    "the policy reads {}, which is not granted to `{role}`",
                    table.name
                ));
            }
            let denial = lacks_usage(&table.schema).or_else(|| {
                self.visit(&name, depth)?;
                self.in_policies(table, "select", depth + 1).map(|(_, reason)| reason)
            });
            if denial.is_some() {
                return denial;
            }
        }
        None
    }

    /// Marks an object as searched. `None`: it is not to be searched.
    fn visit(&mut self, name: &(String, String), depth: usize) -> Option<()> {
        (depth < DEPTH_MAX && !self.visited.contains(name)).then(|| self.visited.push(name.clone()))
    }
}
