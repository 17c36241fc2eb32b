//! Translates a subquery into a `$from` lookup, which lists the values of a field in another
//! collection. The filter compares one of its own fields, or the caller's ID, with that list.

use aerodb_sql::logical::{LogicalComparison, LogicalExpr, LogicalQuery};
use serde_json::json;

use super::facts::FilterObstacle;
use super::formula::{FieldCondition, Formula, LISTS_DEEP_MAX};
use super::joins::nest_joins;
use super::translator::{FilterTranslator, TableRow};
use super::values::FilterValue;
use crate::model::columns::ColumnKind;
use crate::translation::layout::TableLayout;

/// How deep subqueries can be nested. Each condition is tried for two rows.
const ROWS_MAX: usize = 8;

/// A comparison of an outer value with the output of a query.
#[derive(Clone, Copy)]
pub(super) struct OutputTest<'v> {
    /// The left operand.
    pub(super) value: &'v FilterValue,
    pub(super) comparison: LogicalComparison,
    /// Whether the query is used as a value, and so fails if it returns several rows.
    pub(super) is_scalar: bool,
}

/// The conditions of a query, sorted by the rows that they read.
#[derive(Default)]
struct LookupParts {
    /// Pairs of equal fields: one of the outer row, and one of the query's row.
    links: Vec<(String, String)>,
    inner: Vec<Formula>,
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
    /// When `query` has a row that passes `test`, or has none if `wanted` is false.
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
        if self.last_row >= ROWS_MAX {
            return Err(FilterObstacle::new("subqueries are nested too deeply"));
        }
        let table = &*layout;
        let collection = &table.collection;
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

        let asked = Formula::all(parts.inner);
        let visible = sides.inner.find_visible(table, collection, &asked)?;
        let conditions = Formula::all([asked, visible]);
        let own = Formula::all(parts.outer);
        let is_empty = conditions == Formula::NEVER || own == Formula::NEVER;
        if wanted && is_empty && !self.is_exact() {
            return Ok(Formula::NEVER);
        }
        self.require_select(table)?;
        if is_empty {
            return Ok(Formula::constant(!wanted));
        }
        if self.is_exact() && (conditions.may_lack() || !is_callers_own(&conditions)) {
            return Err(FilterObstacle::new(
                "the lookup could list more values than a filter can have",
            ));
        }
        if conditions.lists_deep() >= LISTS_DEEP_MAX {
            let reason = "the policy has too many nested lookups in other collections";
            return Err(FilterObstacle::in_lookup(reason));
        }
        if (sides.inner.is_negated || self.is_exact()) && parts.ignores_case {
            let reason = "these strings can be equal in PostgreSQL but different in AeroDB";
            return Err(FilterObstacle::new(reason));
        }
        if !wanted && (parts.can_be_null || conditions.may_lack() || own != Formula::ALWAYS) {
            let reason = "the negated lookup can give a different result when a value is null";
            return Err(FilterObstacle::new(reason).advise("use `IN` instead of a negated lookup"));
        }
        let (field, listed) = choose_link(&parts.links, &conditions)?;
        let list = json!({ "$from": collection, "field": listed, "where": conditions.to_filter() });
        let test = if wanted { json!({ "$in": list }) } else { json!({ "$nin": list }) };
        let lookup = FieldCondition { field, test, may_lack: conditions.may_lack() };
        Ok(Formula::all([own, Formula::Test(lookup)]))
    }
}

impl LookupSides<'_> {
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
                    parts.outer.push(self.outer.decide(condition, true).map_err(|_| obstacle)?);
                }
            }
        }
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

    fn add_comparison(
        &self,
        parts: &mut LookupParts,
        left: &FilterValue,
        comparison: LogicalComparison,
        right: &FilterValue,
    ) -> Result<(), FilterObstacle> {
        let own = self.outer.as_tested(left).or(self.outer.as_tested(right));
        let listed = self.inner.as_tested(left).or(self.inner.as_tested(right));
        match (own, listed) {
            (Some(own), Some(listed)) if comparison == LogicalComparison::Equal => {
                // In a filter, an array equals each of its elements.
                if own.is_array() || listed.kind != own.kind {
                    return Err(FilterObstacle::new("the two fields have different types"));
                }
                parts.ignores_case |= own.kind == ColumnKind::Text
                    && !(own.is_plain_text() && listed.is_plain_text());
                parts.links.push((own.path.clone(), listed.path.clone()));
            }
            (Some(_), _) => parts.outer.push(self.outer.compare(left, comparison, right)?),
            (None, _) => parts.inner.push(self.inner.compare(left, comparison, right)?),
        }
        Ok(())
    }
}

/// The field or variable that the filter tests, and the field that the lookup lists.
fn choose_link(
    links: &[(String, String)],
    conditions: &Formula,
) -> Result<(String, String), FilterObstacle> {
    match (links, own_field(conditions)) {
        ([link], _) => Ok(link.clone()),
        ([], Some(listed)) => Ok(("$auth.uid".to_owned(), listed)),
        ([], None) => {
            Err(FilterObstacle::new("the subquery depends on neither the document nor the user ID"))
        }
        _ => Err(FilterObstacle::in_lookup(
            "a policy can compare only one field with another collection",
        )),
    }
}

/// Whether `links` and `conditions` fix a unique key of `table`.
fn is_one_row(table: &TableLayout, links: &[(String, String)], conditions: &[Formula]) -> bool {
    let conditions = conditions.iter().flat_map(Formula::conjuncts);
    let equal = conditions.filter_map(|condition| match condition {
        Formula::Test(test) if test.test.get("$eq").is_some_and(|value| !value.is_null()) => {
            Some(test.field.as_str())
        }
        _ => None,
    });
    let fixed: Vec<&str> = equal.chain(links.iter().map(|(_, listed)| listed.as_str())).collect();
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

/// The field that is compared with the caller's id.
fn own_field(conditions: &Formula) -> Option<String> {
    let own = json!({ "$eq": "$auth.uid" });
    conditions.conjuncts().iter().find_map(|condition| match condition {
        Formula::Test(test) if test.test == own && !test.field.starts_with('$') => {
            Some(test.field.clone())
        }
        _ => None,
    })
}
