//! Finds the operations that always fail for a role because of a table's policies.
//!
//! If a policy says `USING (EXISTS (SELECT FROM admins))` and `anon` cannot select from `admins`,
//! PostgreSQL fails the whole statement, whatever the other policies allow. The same happens if a
//! policy calls a function without `EXECUTE`, or is recursive.
//!
//! SQL tables have the interpreter (`has_interpreter`), which raises the errors of function bodies
//! at run time. The plain collections of `aerodb move` do not, so bodies are searched here too.

use std::collections::BTreeSet;

use aerodb_sql::plan::logical::{LogicalExpr, LogicalSource};
use aerodb_sql::{FullName, SqlState, SqlValue};

use super::closed_access::{DENIED, RECURSIVE};
use super::facts::DatabaseFacts;
use super::grants::TableAccess;
use super::recursion::{find_recursion, list_conditions, list_sides};
use super::restrictions::AccessRestriction;
use super::translator::DEPTH_MAX;
use crate::model::plan::NoteSubject;
use crate::model::table_parts::{PolicyStatement, ROW_OPERATIONS};
use crate::translation::layout::TableLayout;

/// Operations that PostgreSQL fails for a role because of a table's policies.
#[derive(Clone)]
pub(super) struct PolicyFailure {
    pub(super) restriction: AccessRestriction,
    pub(super) sqlstate: SqlState,
    /// PostgreSQL's message.
    pub(super) message: String,
    /// Whether the only missing privilege is `EXECUTE` on a function. PostgreSQL checks functions
    /// after it has simplified the statement, but tables and recursion before.
    pub(super) is_function_denial: bool,
}

/// A privilege that a policy needs.
struct MissingPrivilege {
    /// What it is a privilege on, such as `table notes`.
    object: String,
    is_on_function: bool,
    reason: String,
}

/// Returns the operations on `table` that always fail for `role`, grouped by their cause.
pub(super) fn list_policy_failures(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    access: &TableAccess,
    role: &str,
) -> Vec<PolicyFailure> {
    let mut failures: Vec<PolicyFailure> = Vec::new();
    for operation in ROW_OPERATIONS {
        let Some(failure) = find_failure(facts, table, access, role, operation) else { continue };
        // Operations that fail for the same reason share one entry.
        let same_cause = failures.iter_mut().find(|known| {
            known.restriction.subject == failure.restriction.subject
                && known.restriction.reason == failure.restriction.reason
        });
        match same_cause {
            Some(known) => known.restriction.operations.push(operation),
            None => failures.push(failure),
        }
    }
    failures
}

/// Returns the error that the table's policies always raise when `role` attempts `operation`.
fn find_failure(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    access: &TableAccess,
    role: &str,
    operation: &'static str,
) -> Option<PolicyFailure> {
    let advice =
        "PostgreSQL also rejects these requests; write a policy if these callers need access";
    let restrict = |subject: NoteSubject, reason: String, place: &str| AccessRestriction {
        operations: vec![operation],
        role: Some(role.to_owned()),
        subject,
        reason,
        advice: advice.to_owned(),
        place: place.to_owned(),
    };

    if facts.has_interpreter()
        && let Some(FullName { name, .. }) = find_recursion(facts, table, role, operation)
    {
        let reason = format!("the subqueries of the policies of {name} lead back to it");
        return Some(PolicyFailure {
            restriction: restrict(NoteSubject::from("recursive policies"), reason, &table.place),
            sqlstate: RECURSIVE,
            message: format!("infinite recursion detected in policy for relation \"{name}\""),
            is_function_denial: false,
        });
    }

    // The operation is then denied on the table itself, which is not a failure of its policies.
    if !access.has_privilege(role, operation) {
        return None;
    }
    let mut search = DenialSearch { facts, role, visited: Vec::new(), skips_calls: false };
    let (policy, missing) = search.find_first(table, operation)?;
    let subject = NoteSubject::Policy(policy.name.clone());
    Some(PolicyFailure {
        restriction: restrict(subject, missing.reason, &policy.place),
        sqlstate: DENIED,
        message: format!("permission denied for {}", missing.object),
        is_function_denial: missing.is_on_function,
    })
}

/// Where the SQL that is being searched comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SourceKind {
    /// A policy's condition, whose names were resolved when it was created.
    Condition,
    /// A function's body, whose names are resolved at each call. That needs `USAGE` on their
    /// schemas.
    FunctionBody,
}

/// A depth-first search for a privilege that one role lacks. Each `search_*` method searches one
/// kind of object and everything that it uses, and returns the first missing privilege.
struct DenialSearch<'s> {
    facts: &'s DatabaseFacts<'s>,
    role: &'s str,
    /// The tables and functions that were searched already.
    visited: Vec<FullName>,
    /// Whether function calls are ignored, so that only privileges on tables are found.
    skips_calls: bool,
}

impl DenialSearch<'_> {
    /// The privilege that PostgreSQL reports: it checks all tables before any function.
    fn find_first<'t>(
        &mut self,
        table: &'t TableLayout,
        operation: &str,
    ) -> Option<(&'t PolicyStatement, MissingPrivilege)> {
        self.visited.clear();
        self.skips_calls = false;
        let found = self.search_policies(table, operation, 0)?;
        if !self.facts.has_interpreter() || !found.1.is_on_function {
            return Some(found);
        }
        // Search again without the functions, in case a table lacks a privilege too.
        self.visited.clear();
        self.skips_calls = true;
        self.search_policies(table, operation, 0).or(Some(found))
    }

    fn search_policies<'t>(
        &mut self,
        table: &'t TableLayout,
        operation: &str,
        depth: usize,
    ) -> Option<(&'t PolicyStatement, MissingPrivilege)> {
        // An operation evaluates `USING`, `WITH CHECK` or both. Policies with an unknown definition
        // cannot be searched.
        for is_check in list_sides(operation) {
            let mut conditions = list_conditions(table, self.role, operation, *is_check);
            conditions.retain(|(policy, _)| policy.unknown.is_none());
            // The planner reduces `true OR …` to `true` before privileges are checked.
            let facts = self.facts;
            let is_true = |sql: &str| {
                facts.bind_condition(table, sql).query.as_ref().is_ok_and(|query| {
                    matches!(query.as_value(), Some(LogicalExpr::Constant(SqlValue::Bool(true))))
                })
            };
            let is_open = conditions.iter().any(|(it, sql)| !it.restrictive && is_true(sql));
            for (policy, sql) in conditions.into_iter().filter(|it| it.0.restrictive || !is_open) {
                let source = facts.bind_condition(table, sql);
                if let Some(missing) = self.search_source(&source, SourceKind::Condition, depth) {
                    return Some((policy, missing));
                }
            }
        }
        None
    }

    fn search_source(
        &mut self,
        source: &LogicalSource,
        kind: SourceKind,
        depth: usize,
    ) -> Option<MissingPrivilege> {
        let uses = &source.uses;
        // The search ends when the translation's work budget is used up.
        self.facts.spend(1 + uses.functions.len() + uses.relations.len()).ok()?;
        if !self.skips_calls
            && let Some(missing) = self.search_calls(source, kind, depth)
        {
            return Some(missing);
        }
        uses.relations
            .iter()
            .find_map(|(key, columns)| self.search_table(key, columns, kind, depth))
    }

    fn search_calls(
        &mut self,
        source: &LogicalSource,
        kind: SourceKind,
        depth: usize,
    ) -> Option<MissingPrivilege> {
        let facts = self.facts;
        let role = self.role;
        let lacks_execute = |name: &str| MissingPrivilege {
            object: format!("function {name}"),
            is_on_function: true,
            reason: format!("the policy calls {name}, which `{role}` may not execute"),
        };
        for function in &source.uses.functions {
            let (schema, name) = function.name();
            if !facts.may_call(function, role) {
                return Some(lacks_execute(name));
            }
            // A body fails only if it runs, which the interpreter finds out.
            if facts.has_interpreter() {
                continue;
            }
            if let Some(missing) = self.search_schema(schema, kind) {
                return Some(missing);
            }
            if !function.is_definer()
                && let Some(body) = facts.bind_body(function, source.search_path.as_deref())
                && self.visit(&FullName::new(schema, name), depth)
                && let Some(missing) =
                    self.search_source(&body, SourceKind::FunctionBody, depth + 1)
            {
                return Some(missing);
            }
        }
        // The grants of a function are known even if its definition could not be read.
        let calls = source.uses.unknown_calls.iter();
        let mut routines = calls.flat_map(|name| facts.list_unknown_routines(name));
        let denied = routines.find(|it| !facts.may_execute(&it.executors, role))?;
        Some(lacks_execute(&denied.name))
    }

    fn search_table(
        &mut self,
        key: &FullName,
        columns: &BTreeSet<String>,
        kind: SourceKind,
        depth: usize,
    ) -> Option<MissingPrivilege> {
        let facts = self.facts;
        let role = self.role;
        let lacks_select = |read: &str| MissingPrivilege {
            object: format!("table {}", key.name),
            is_on_function: false,
            reason: format!("the policy reads {read}, which is not granted to `{role}`"),
        };
        // As in Supabase, the roles of clients cannot read this table.
        if facts.has_interpreter() && key.schema == "auth" && key.name == "users" {
            return Some(lacks_select("auth.users"));
        }
        let table = facts.find_app_table(key)?;
        let access = &table.access;
        if let Some(granted) = access.find_column_limit(role, "select")
            && let Some(column) = columns.iter().find(|it| !granted.contains(&it.as_str()))
        {
            return Some(lacks_select(&format!("{}.{column}", table.key.name)));
        }
        if !access.has_privilege(role, "select") {
            return Some(lacks_select(&table.key.name));
        }
        // The subquery also evaluates the read policies of this table.
        self.search_schema(&table.key.schema, kind).or_else(|| {
            if !self.visit(key, depth) {
                return None;
            }
            self.search_policies(&table, "select", depth + 1).map(|(_, missing)| missing)
        })
    }

    fn search_schema(&self, name: &str, kind: SourceKind) -> Option<MissingPrivilege> {
        let role = self.role;
        if kind == SourceKind::Condition || self.facts.may_use_schema(name, role) {
            return None;
        }
        Some(MissingPrivilege {
            object: format!("schema {name}"),
            is_on_function: false,
            reason: format!(
                "the policy requires `USAGE` on schema {name}, which `{role}` does not have"
            ),
        })
    }

    /// Marks an object as searched. Returns false if it was searched before or is too deep.
    fn visit(&mut self, name: &FullName, depth: usize) -> bool {
        if depth >= DEPTH_MAX || self.visited.contains(name) {
            return false;
        }
        self.visited.push(name.clone());
        true
    }
}
