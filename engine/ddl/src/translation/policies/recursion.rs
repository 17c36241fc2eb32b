//! Policies whose subqueries lead back to a table whose policies are being applied. PostgreSQL
//! finds these when it rewrites a statement, and fails it with `42P17` whatever the rows are.
//!
//! The usual case is a policy on `members` with `USING (team IN (SELECT team FROM members))`.

use std::collections::BTreeSet;

use aerodb_sql::FullName;

use super::facts::DatabaseFacts;
use super::visibility::is_for;
use crate::model::table_parts::PolicyStatement;
use crate::translation::layout::TableLayout;

/// The policies that PostgreSQL adds to a statement, each with its condition. `is_check` selects
/// those for the new row. Restrictive policies count only beside a permissive one.
pub(super) fn list_conditions<'t>(
    table: &'t TableLayout,
    role: &str,
    operation: &str,
    is_check: bool,
) -> Vec<(&'t PolicyStatement, &'t str)> {
    let applies = |policy: &&PolicyStatement| {
        table.has_row_security
            && is_for(policy, role)
            && (policy.operation == operation || policy.operation == "all")
    };
    let conditions = table.policies.iter().filter(applies).filter_map(|policy| {
        let check = if is_check { policy.check.as_deref() } else { None };
        Some((policy, check.or(policy.using.as_deref())?))
    });
    let conditions: Vec<_> = conditions.collect();
    if conditions.iter().all(|(policy, _)| policy.restrictive) { Vec::new() } else { conditions }
}

/// The values of `is_check` for which [`list_conditions`] applies to `operation`.
pub(super) fn list_sides(operation: &str) -> &'static [bool] {
    match operation {
        "insert" => &[true],
        "update" => &[false, true],
        _ => &[false],
    }
}

/// Any subquery counts, even `(select auth.uid())` or one in the policy's other condition.
fn has_subquery(facts: &DatabaseFacts<'_>, table: &TableLayout, policy: &PolicyStatement) -> bool {
    let mut conditions = policy.using.iter().chain(&policy.check);
    conditions.any(|text| facts.bind_condition(table, text).uses.has_subquery)
}

/// The table at which `operation` on `table` runs into infinite recursion for `role`.
pub(super) fn find_recursion<'s>(
    facts: &'s DatabaseFacts<'s>,
    table: &TableLayout,
    role: &'s str,
    operation: &str,
) -> Option<FullName> {
    RecursionSearch { facts, role, active: Vec::new(), finished: Vec::new() }
        .visit(table, operation)
}

/// A depth-first search for a cycle among the tables that policies read.
struct RecursionSearch<'s> {
    facts: &'s DatabaseFacts<'s>,
    role: &'s str,
    /// The tables whose policies are being applied.
    active: Vec<FullName>,
    /// The tables whose policies lead to no recursion.
    finished: Vec<FullName>,
}

impl RecursionSearch<'_> {
    fn visit(&mut self, table: &TableLayout, operation: &str) -> Option<FullName> {
        if self.finished.contains(&table.key) {
            return None;
        }
        let facts = self.facts;
        let role = self.role;
        let sides = list_sides(operation).iter();
        let mut conditions: Vec<_> =
            sides.flat_map(|is_check| list_conditions(table, role, operation, *is_check)).collect();
        // The search ends when the translation's work budget is used up.
        facts.spend(conditions.iter().map(|(_, text)| 1 + text.len() / 64).sum()).ok()?;
        conditions
            .retain(|(policy, _)| policy.unknown.is_none() && has_subquery(facts, table, policy));
        if conditions.is_empty() {
            return None;
        }
        if self.active.contains(&table.key) {
            return Some(table.key.clone());
        }
        self.active.push(table.key.clone());
        let mut read = BTreeSet::new();
        for (_, text) in conditions {
            read.extend(facts.bind_condition(table, text).uses.relations.keys().cloned());
        }
        for other in read.iter().filter_map(|key| facts.find_table(key)) {
            if let Some(recursive) = self.visit(&other, "select") {
                return Some(recursive);
            }
        }
        self.active.pop();
        self.finished.push(table.key.clone());
        None
    }
}
