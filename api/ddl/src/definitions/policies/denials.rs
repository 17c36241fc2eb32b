//! Policies that are recursive, or use a function or table for which the caller has no privilege.
//! PostgreSQL then fails the whole statement, whatever the other policies allow.

use super::DatabaseFacts;
use super::closed_access::{DENIED, RECURSIVE};
use super::functions::invoker_query;
use super::grants::TableAccess;
use super::recursion::{find_recursion, list_conditions, list_read_tables, list_sides};
use crate::definitions::routines::{find_routines, may_execute, may_use_schema};
use crate::definitions::tokens::{TokenCursor, tokenize};
use crate::{AccessRestriction, PolicyStatement, ROW_OPERATIONS, TableSchema};

/// How deep functions and the policies of other tables are followed. The translation of policies
/// stops at the same depth.
const DEPTH_MAX: usize = 4;

/// Operations that PostgreSQL fails for a role because of a table's policies.
pub(super) struct PolicyFailure {
    pub(super) restriction: AccessRestriction,
    pub(super) sqlstate: &'static str,
    /// PostgreSQL's message.
    pub(super) message: String,
    /// Whether only functions lack a privilege. PostgreSQL checks those after it has simplified the
    /// statement, but tables and recursion before.
    pub(super) is_function_denial: bool,
}

/// A privilege that a policy needs.
struct MissingPrivilege {
    /// What it is a privilege on, such as `table notes`.
    object: String,
    is_on_function: bool,
    reason: String,
}

/// The operations on a table that its policies fail for a role.
pub(super) fn list_policy_failures(
    facts: &DatabaseFacts<'_>,
    table: &TableSchema,
    access: &TableAccess,
    role: &str,
) -> Vec<PolicyFailure> {
    let mut found: Vec<PolicyFailure> = Vec::new();
    let mut search = DenialSearch { facts, role, visited: Vec::new(), skips_calls: false };
    for operation in ROW_OPERATIONS {
        let recursion =
            facts.has_interpreter().then(|| find_recursion(facts, table, role, operation));
        let mut is_function_denial = false;
        let (subject, place, reason, sqlstate, message) = if let Some(Some(at)) = recursion {
            let name = &at.name;
            let reason = format!("the subqueries of the policies of {name} lead back to it");
            let message = format!("infinite recursion detected in policy for relation \"{name}\"");
            ("recursive policies".to_owned(), &table.place, reason, RECURSIVE, message)
        } else if access.has_privilege(role, operation)
            && let Some((policy, missing)) = search.find_first(table, operation)
        {
            let message = format!("permission denied for {}", missing.object);
            is_function_denial = missing.is_on_function;
            (format!("policy {:?}", policy.name), &policy.place, missing.reason, DENIED, message)
        } else {
            continue;
        };
        let mut known = found.iter_mut().map(|failure| &mut failure.restriction);
        if let Some(known) = known.find(|it| it.subject == subject && it.reason == reason) {
            known.operations.push(operation);
            continue;
        }
        let advice =
            "PostgreSQL also rejects these requests; write a policy if these callers need access";
        let restriction = AccessRestriction {
            operations: vec![operation],
            role: Some(role.to_owned()),
            subject,
            reason,
            advice: advice.to_owned(),
            place: place.clone(),
        };
        found.push(PolicyFailure { restriction, sqlstate, message, is_function_denial });
    }
    found
}

/// A search for a missing privilege of one role.
struct DenialSearch<'s> {
    facts: &'s DatabaseFacts<'s>,
    role: &'s str,
    /// The tables and functions that were searched already.
    visited: Vec<(String, String)>,
    /// Only the privileges on tables count.
    skips_calls: bool,
}

impl DenialSearch<'_> {
    /// The privilege that PostgreSQL reports: it checks all tables before any function.
    fn find_first<'t>(
        &mut self,
        table: &'t TableSchema,
        operation: &str,
    ) -> Option<(&'t PolicyStatement, MissingPrivilege)> {
        self.visited.clear();
        self.skips_calls = false;
        let found = self.in_policies(table, operation, 0)?;
        if !self.facts.has_interpreter() || !found.1.is_on_function {
            return Some(found);
        }
        self.visited.clear();
        self.skips_calls = true;
        self.in_policies(table, operation, 0).or(Some(found))
    }

    fn in_policies<'t>(
        &mut self,
        table: &'t TableSchema,
        operation: &str,
        depth: usize,
    ) -> Option<(&'t PolicyStatement, MissingPrivilege)> {
        for is_check in list_sides(operation) {
            let mut conditions = list_conditions(table, self.role, operation, *is_check);
            conditions.retain(|(policy, _)| policy.unknown.is_none());
            // The planner reduces `true OR …` to `true` before privileges are checked.
            let is_true =
                |sql: &str| sql.trim_matches(['(', ')']).trim().eq_ignore_ascii_case("true");
            let is_open = conditions.iter().any(|(it, sql)| !it.restrictive && is_true(sql));
            for (policy, sql) in conditions.into_iter().filter(|it| it.0.restrictive || !is_open) {
                if let Some(missing) = self.in_sql(sql, false, depth) {
                    return Some((policy, missing));
                }
            }
        }
        None
    }

    /// Names in a function body are resolved at each call, which requires `USAGE` on their schemas.
    fn in_sql(&mut self, sql: &str, is_body: bool, depth: usize) -> Option<MissingPrivilege> {
        self.facts.spend(1 + sql.len() / 64).ok()?;
        let (schema, role, tokens) = (self.facts.schema, self.role, tokenize(sql));
        let lacks_usage = |name: &str| {
            (is_body && !may_use_schema(schema, name, role)).then(|| MissingPrivilege {
                object: format!("schema {name}"),
                is_on_function: false,
                reason: format!(
                    "the policy requires `USAGE` on schema {name}, which `{role}` does not have"
                ),
            })
        };
        let lacks_select = |table: &str, read: &str| MissingPrivilege {
            object: format!("table {table}"),
            is_on_function: false,
            reason: format!("the policy reads {read}, which is not granted to `{role}`"),
        };
        let skips_calls = self.skips_calls;
        for called in TokenCursor(&tokens).calls().filter(|_| !skips_calls) {
            let routines = find_routines(schema, &called);
            let Some(routine) = routines.first() else { continue };
            if !routines.iter().any(|routine| may_execute(schema, routine, role)) {
                let name = &called.name;
                return Some(MissingPrivilege {
                    object: format!("function {name}"),
                    is_on_function: true,
                    reason: format!("the policy calls {name}, which `{role}` may not execute"),
                });
            }
            // A body fails only if it runs, which the interpreter finds out.
            if self.facts.has_interpreter() {
                continue;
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
        for name in list_read_tables(&tokens) {
            if self.facts.has_interpreter() && name.0 == "auth" && name.1 == "users" {
                return Some(lacks_select("users", "auth.users"));
            }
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
                    return Some(lacks_select(&table.name, &format!("{}.{column}", table.name)));
                }
            }
            if !access.has_privilege(role, "select") {
                return Some(lacks_select(&table.name, &table.name));
            }
            let denial = lacks_usage(&table.schema).or_else(|| {
                self.visit(&name, depth)?;
                self.in_policies(table, "select", depth + 1).map(|(_, missing)| missing)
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
