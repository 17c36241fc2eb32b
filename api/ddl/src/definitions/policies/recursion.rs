//! Policies whose subqueries lead back to a table whose policies are being applied. PostgreSQL
//! finds these when it rewrites a statement, and fails it with `42P17` whatever the rows are.

use std::collections::BTreeSet;

use super::DatabaseFacts;
use super::lookup::is_for;
use crate::definitions::tokens::{SqlToken, TokenCursor, WrittenName, tokenize};
use crate::{PolicyStatement, TableSchema};

/// What ends the tables of a `FROM` clause.
const CLAUSE_ENDS: [&str; 10] =
    [")", "where", "group", "having", "window", "order", "limit", "union", "except", "intersect"];

/// The tables that the queries in `code` read, including those that follow a comma.
pub(super) fn list_read_tables(code: &[SqlToken]) -> BTreeSet<(String, String)> {
    let lists = TokenCursor(code).after_each("from");
    let items = lists.flat_map(|mut list| list.take_until(&CLAUSE_ENDS).split(","));
    let listed = items.filter_map(|mut item| item.qualified_name());
    listed.chain(TokenCursor(code).read_tables()).map(WrittenName::resolve).collect()
}

/// The policies that PostgreSQL adds to a statement, each with its condition. `is_check` selects
/// those for the new row. Restrictive policies count only beside a permissive one.
pub(super) fn list_conditions<'t>(
    table: &'t TableSchema,
    role: &str,
    operation: &str,
    is_check: bool,
) -> Vec<(&'t PolicyStatement, &'t str)> {
    let applies = |policy: &&PolicyStatement| {
        table.row_security
            && is_for(policy, role)
            && (policy.operation == operation || policy.operation == "all")
    };
    let conditions = table.policies.iter().filter(applies).filter_map(|policy| {
        Some((policy, policy.check.as_deref().filter(|_| is_check).or(policy.using.as_deref())?))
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
fn has_subquery(policy: &PolicyStatement) -> bool {
    let mut conditions = policy.using.iter().chain(&policy.check);
    conditions.any(|text| TokenCursor(&tokenize(text)).contains("select"))
}

/// The table at which `operation` on `table` runs into infinite recursion for `role`.
pub(super) fn find_recursion<'s>(
    facts: &'s DatabaseFacts<'s>,
    table: &'s TableSchema,
    role: &'s str,
    operation: &str,
) -> Option<&'s TableSchema> {
    RecursionSearch { facts, role, active: Vec::new(), finished: Vec::new() }
        .visit(table, operation)
}

struct RecursionSearch<'s> {
    facts: &'s DatabaseFacts<'s>,
    role: &'s str,
    /// The tables whose policies are being applied.
    active: Vec<&'s TableSchema>,
    /// The tables whose policies lead to no recursion.
    finished: Vec<&'s TableSchema>,
}

impl<'s> RecursionSearch<'s> {
    fn visit(&mut self, table: &'s TableSchema, operation: &str) -> Option<&'s TableSchema> {
        let is_it = |other: &&TableSchema| std::ptr::eq(*other, table);
        if self.finished.iter().any(is_it) {
            return None;
        }
        let (facts, role) = (self.facts, self.role);
        let sides = list_sides(operation).iter();
        let mut conditions: Vec<_> =
            sides.flat_map(|is_check| list_conditions(table, role, operation, *is_check)).collect();
        facts.spend(conditions.iter().map(|(_, text)| 1 + text.len() / 64).sum()).ok()?;
        conditions.retain(|(policy, _)| policy.unknown.is_none() && has_subquery(policy));
        if conditions.is_empty() {
            return None;
        }
        if self.active.iter().any(is_it) {
            return Some(table);
        }
        self.active.push(table);
        let read = conditions.iter().flat_map(|(_, text)| list_read_tables(&tokenize(text)));
        for (schema, name) in read.collect::<BTreeSet<_>>() {
            let found =
                facts.schema.tables.iter().find(|it| it.schema == schema && it.name == name);
            if let Some(recursive) = found.and_then(|found| self.visit(found, "select")) {
                return Some(recursive);
            }
        }
        self.active.pop();
        self.finished.push(table);
        None
    }
}
