//! Translates a subquery of a policy into a *lookup*: a filter that tests whether a value is among
//! the values of a field in another collection. For example,
//!
//! ```text
//! team_id IN (SELECT team FROM members WHERE user_id = auth.uid())
//! ```
//!
//! becomes
//!
//! ```text
//! {"team_id": {"$in": {"$from": "members", "field": "team", "where": {"user_id": "$auth.uid"}}}}
//! ```
//!
//! The *outer* row is the one that the policy tests, and the *inner* row is the one that the
//! subquery reads. The equality that connects them, here `team_id = team`, is the *link*.
//!
//! An *exact* translation must admit the same rows as SQL. Other translations may admit fewer.

use aerodb_sql::plan::logical::{LogicalComparison, LogicalExpr, LogicalQuery};
use serde_json::json;

use super::facts::FilterObstacle;
use super::formula::{FieldCondition, Formula, LISTS_DEEP_MAX};
use super::joins::nest_joins;
use super::translator::{FilterTranslator, TableRow};
use super::values::FilterValue;
use crate::model::columns::ColumnKind;
use crate::translation::layout::TableLayout;

/// The maximum nesting of subqueries. The work can double with each level, because a condition is
/// tried on both the inner and the outer row.
const SUBQUERY_DEPTH_MAX: usize = 8;

/// A comparison of an outer value with the output of a query.
#[derive(Clone, Copy)]
pub(super) struct OutputTest<'v> {
    /// The left operand.
    pub(super) value: &'v FilterValue,
    pub(super) comparison: LogicalComparison,
    /// Whether the query is used as a value, and so fails if it returns several rows.
    pub(super) is_scalar: bool,
}

/// The paths of two fields that must be equal.
#[derive(Clone)]
struct LookupLink {
    /// The field that the filter tests.
    outer: String,
    /// The field whose values the lookup lists.
    inner: String,
}

/// The conditions of a query, sorted by the rows that they read.
#[derive(Default)]
struct LookupParts {
    links: Vec<LookupLink>,
    /// Conditions on the inner row, which become the lookup's `where`.
    inner: Vec<Formula>,
    /// Conditions on the outer row only, which are tested beside the lookup.
    outer: Vec<Formula>,
    /// Different strings in linked fields can be equal in SQL, as those of `citext` are.
    ignores_case: bool,
    /// An operand of the [`OutputTest`] can be null.
    can_be_null: bool,
}

/// The translators for the two rows that the conditions of a query can test.
struct LookupSides<'s> {
    inner: FilterTranslator<'s>,
    outer: FilterTranslator<'s>,
}

impl FilterTranslator<'_> {
    /// If `wanted` is true, returns the formula for "`query` has a row that passes `test`", and
    /// otherwise the formula for "it has no such row". `EXISTS` has no `test`.
    pub(super) fn look_up(
        &self,
        query: &LogicalQuery,
        test: Option<OutputTest<'_>>,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        let query = nest_joins(query);
        let [source] = &query.tables[..] else { return Err(FilterObstacle::COMPLEX_LOOKUP) };
        let Some(layout) = self.facts.find_app_table(&source.key) else {
            let reason = "the subquery reads a table that is not migrated to a collection";
            return Err(FilterObstacle::new(reason)
                .advise("use `$auth` for the user's ID, email address, role and metadata"));
        };
        if layout.declaration.is_partitioned() {
            return Err(FilterObstacle::new("the subquery reads a partitioned table"));
        }
        // Each nested subquery gives its row the next number, so `last_row` is the depth.
        if self.last_row >= SUBQUERY_DEPTH_MAX {
            return Err(FilterObstacle::new("subqueries are nested too deeply"));
        }
        let table = &*layout;
        let collection = &table.collection;
        // Both translators have the subquery's table in scope. They differ in the row that they
        // test.
        let mut outer: FilterTranslator<'_> = self.clone();
        outer.last_row += 1;
        outer.is_negated |= !wanted;
        outer.rows.push(TableRow { id: source.id, number: outer.last_row, table });
        let inner = FilterTranslator { tested_row: outer.last_row, ..outer.clone() };
        let sides = LookupSides { inner, outer };
        let parts = sides.split_query(&query, table, test)?;
        if !wanted && test.is_some_and(|test| *test.value == FilterValue::Null) {
            return Err(FilterObstacle::new(
                "the condition evaluates `NULL NOT IN`, which is true only for an empty list",
            ));
        }

        // A lookup ignores the policies of the table that it reads, so they become conditions.
        let inner_conditions = Formula::all(parts.inner);
        let visible = sides.inner.find_visible(table, collection, &inner_conditions)?;
        let conditions = Formula::all([inner_conditions, visible]);
        let outer_conditions = Formula::all(parts.outer);
        let is_empty = conditions == Formula::NEVER || outer_conditions == Formula::NEVER;
        // Without the privilege, SQL fails even if no row can match. An inexact translation can
        // simply admit nothing instead.
        if wanted && is_empty && !self.is_exact() {
            return Ok(Formula::NEVER);
        }
        self.require_select(table)?;
        if is_empty {
            return Ok(Formula::constant(!wanted));
        }
        self.check_lookup_limits(&conditions)?;

        // The lookup would miss values that differ only in case. Under a negation, that would admit
        // too many rows.
        if (sides.inner.is_negated || self.is_exact()) && parts.ignores_case {
            let reason = "these strings can be equal in PostgreSQL but different in AeroDB";
            return Err(FilterObstacle::new(reason));
        }
        if !wanted
            && (parts.can_be_null || conditions.may_lack() || outer_conditions != Formula::ALWAYS)
        {
            let reason = "the negated lookup can give a different result when a value is null";
            return Err(FilterObstacle::new(reason).advise("use `IN` instead of a negated lookup"));
        }
        let link = choose_link(&parts.links, &conditions)?;
        let list =
            json!({ "$from": collection, "field": link.inner, "where": conditions.to_filter() });
        let test = if wanted { json!({ "$in": list }) } else { json!({ "$nin": list }) };
        let lookup = FieldCondition { field: link.outer, test, may_lack: conditions.may_lack() };
        Ok(Formula::all([outer_conditions, Formula::Test(lookup)]))
    }

    /// Fails if a lookup with these `conditions` could be too large or too deeply nested.
    fn check_lookup_limits(&self, conditions: &Formula) -> Result<(), FilterObstacle> {
        // The size of a lookup's list is limited, unlike the result of a subquery. Only the rows
        // that belong to one caller are assumed to be few enough. `may_lack` means that the
        // conditions use a JWT claim which some callers do not have.
        if self.is_exact() && (conditions.may_lack() || !is_callers_own(conditions)) {
            return Err(FilterObstacle::new(
                "the lookup could list more values than a filter can have",
            ));
        }
        if conditions.lists_deep() >= LISTS_DEEP_MAX {
            let reason = "the policy has too many nested lookups in other collections";
            return Err(FilterObstacle::in_lookup(reason));
        }
        Ok(())
    }
}

impl LookupSides<'_> {
    /// Sorts `test` and the conditions of `query` into links, inner and outer conditions.
    fn split_query(
        &self,
        query: &LogicalQuery,
        table: &TableLayout,
        test: Option<OutputTest<'_>>,
    ) -> Result<LookupParts, FilterObstacle> {
        let mut parts = LookupParts::default();
        if let Some(test) = test {
            let output = self.inner.read_value(&query.output)?;
            // `NOT IN` a list of nulls is null, although no item is equal.
            if output == FilterValue::Null && self.inner.is_negated {
                return Err(FilterObstacle::NO_EQUIVALENT);
            }
            parts.can_be_null = output.may_be_null() || test.value.may_be_null();
            self.add_comparison(&mut parts, test.value, test.comparison, &output)?;
        }
        // The parts from here on come from `WHERE`. Only they decide how many rows the query has.
        let first_link = parts.links.len();
        let first_condition = parts.inner.len();
        for condition in &query.conditions {
            if let LogicalExpr::Compare(LogicalComparison::Equal, operands) = condition
                && let Ok(values) = self.inner.read_values(&operands[..])
            {
                self.add_comparison(&mut parts, &values[0], LogicalComparison::Equal, &values[1])?;
                continue;
            }
            match self.inner.decide(condition, true) {
                Ok(formula) => parts.inner.push(formula),
                Err(obstacle) => {
                    // If it fits neither row, the obstacle for the inner row is reported.
                    parts.outer.push(self.outer.decide(condition, true).map_err(|_| obstacle)?);
                }
            }
        }
        // A lookup lists all matching rows. It can replace `LIMIT 1` or a scalar subquery only if
        // at most one row matches.
        let needs_one_row =
            test.is_some_and(|test| query.is_limited || (test.is_scalar && self.inner.is_exact()));
        if needs_one_row
            && !parts.inner.contains(&Formula::NEVER)
            && !is_one_row(table, &parts.links[first_link..], &parts.inner[first_condition..])
        {
            return Err(FilterObstacle::new(
                "the subquery selects one of several rows, but a policy would use all of them",
            )
            .advise("add a unique constraint on the queried columns, or remove the limit"));
        }
        Ok(parts)
    }

    /// Adds a comparison as a link if it equates fields of both rows, and otherwise as a condition
    /// on the row that it reads.
    fn add_comparison(
        &self,
        parts: &mut LookupParts,
        left: &FilterValue,
        comparison: LogicalComparison,
        right: &FilterValue,
    ) -> Result<(), FilterObstacle> {
        let outer_field = self.outer.as_tested(left).or(self.outer.as_tested(right));
        let inner_field = self.inner.as_tested(left).or(self.inner.as_tested(right));
        match (outer_field, inner_field) {
            (Some(outer_field), Some(inner_field)) if comparison == LogicalComparison::Equal => {
                // In a filter, an array equals each of its elements.
                if outer_field.is_array() || inner_field.kind != outer_field.kind {
                    return Err(FilterObstacle::new("the two fields have different types"));
                }
                parts.ignores_case |= outer_field.kind == ColumnKind::Text
                    && !(outer_field.is_plain_text() && inner_field.is_plain_text());
                parts.links.push(LookupLink {
                    outer: outer_field.path.clone(),
                    inner: inner_field.path.clone(),
                });
            }
            (Some(_), _) => parts.outer.push(self.outer.compare(left, comparison, right)?),
            (None, _) => parts.inner.push(self.inner.compare(left, comparison, right)?),
        }
        Ok(())
    }
}

/// Returns the outer field to test and the inner field to list. Without a link, as in
/// `EXISTS (SELECT FROM admins WHERE id = auth.uid())`, the caller's ID is tested instead.
fn choose_link(links: &[LookupLink], conditions: &Formula) -> Result<LookupLink, FilterObstacle> {
    match (links, find_user_id_field(conditions)) {
        ([link], _) => Ok(link.clone()),
        ([], Some(inner)) => Ok(LookupLink { outer: "$auth.uid".to_owned(), inner }),
        ([], None) => {
            Err(FilterObstacle::new("the subquery depends on neither the document nor the user ID"))
        }
        _ => Err(FilterObstacle::in_lookup(
            "a policy can compare only one field with another collection",
        )),
    }
}

/// Whether `links` and `conditions` fix a unique key of `table`.
fn is_one_row(table: &TableLayout, links: &[LookupLink], conditions: &[Formula]) -> bool {
    let conditions = conditions.iter().flat_map(Formula::conjuncts);
    let equal = conditions.filter_map(|condition| match condition {
        Formula::Test(test) if test.test.get("$eq").is_some_and(|value| !value.is_null()) => {
            Some(test.field.as_str())
        }
        _ => None,
    });
    let fixed: Vec<&str> = equal.chain(links.iter().map(|link| link.inner.as_str())).collect();
    // In a filter, an array equals each of its elements.
    let is_fixed = |column: &str| {
        table.find_field(column).is_some_and(|field| {
            fixed.contains(&field.name.as_str()) && !matches!(field.kind, ColumnKind::Array(_))
        })
    };
    let mut unique = table.indexes.iter().filter(|it| it.is_unique && it.condition.is_none());
    (!table.primary_key.is_empty() && table.primary_key.iter().all(|column| is_fixed(column)))
        || unique
            .any(|index| index.keys.iter().all(|key| !key.is_expression && is_fixed(&key.source)))
}

/// Whether only rows that belong to the caller, directly or through a lookup, satisfy `conditions`.
fn is_callers_own(conditions: &Formula) -> bool {
    match conditions {
        Formula::All(parts) => parts.iter().any(is_callers_own),
        Formula::Any(parts) => parts.iter().all(is_callers_own),
        Formula::Test(FieldCondition { field, test, .. }) => {
            !field.starts_with('$')
                && (test["$eq"] == "$auth.uid" || test["$in"].get("$from").is_some())
        }
    }
}

/// The field that `conditions` require to equal the caller's ID, if any.
fn find_user_id_field(conditions: &Formula) -> Option<String> {
    let equals_user_id = json!({ "$eq": "$auth.uid" });
    conditions.conjuncts().iter().find_map(|condition| match condition {
        Formula::Test(test) if test.test == equals_user_id && !test.field.starts_with('$') => {
            Some(test.field.clone())
        }
        _ => None,
    })
}
