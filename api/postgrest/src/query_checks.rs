//! Rejects queries that parse, but would return a misleading or disproportionate result.

use std::collections::HashMap;

use aerodb_engine::order::{DISTANCE, RELEVANCE};
use aerodb_engine::prepare::EXCERPTS;
use aerodb_engine::sql::interpreter::base::sqlstate;

use super::error::{RestError, RestFailure};
use super::request::RowSelection;
use aerodb_api_core::postgrest_query::{
    AggregateFunction, SelectItem, TableSchema, has_aggregates,
};

/// How often a selection may repeat one value, under aliases or within its parent columns. This
/// bounds the size of a row, which is written before it is counted.
const COLUMN_REPEATS_MAX: usize = 16;

/// Rejects a selection that repeats a value more than [`COLUMN_REPEATS_MAX`] times.
pub(super) fn check_repeats(items: &[SelectItem]) -> Result<(), RestError> {
    let mut paths: Vec<&str> = Vec::new();
    for item in items {
        match item {
            SelectItem::Embedded(inner) => check_repeats(&inner.items)?,
            _ if items.len() <= COLUMN_REPEATS_MAX => {}
            SelectItem::Everything => paths.push("*"),
            SelectItem::Column(column) => paths.push(&column.path),
            SelectItem::Aggregate(aggregate) => {
                if matches!(aggregate.function, AggregateFunction::Min | AggregateFunction::Max) {
                    paths.extend(aggregate.path.as_deref());
                }
            }
        }
    }
    let mut counts: HashMap<&str, usize> = HashMap::new();
    for &path in &paths {
        *counts.entry(path).or_default() += 1;
    }
    for path in paths {
        let prefixes = path.match_indices('.').map(|(at, _)| &path[..at]).chain([path]);
        if prefixes.filter_map(|prefix| counts.get(prefix)).sum::<usize>() > COLUMN_REPEATS_MAX {
            let message = format!("column {path} is selected more than {COLUMN_REPEATS_MAX} times");
            return Err(RestError::new(400, sqlstate::PROGRAM_LIMIT_EXCEEDED.as_str(), message)
                .hint("select each column once"));
        }
    }
    Ok(())
}

/// Rejects filters on values that are computed after filtering. No document has them, so such a
/// filter would match nothing.
pub(super) fn check_filters(
    rows: &RowSelection,
    items: &[SelectItem],
    types: &TableSchema,
) -> Result<(), RestFailure> {
    if let Some(name) = find_filtered(rows, &|name| [DISTANCE, RELEVANCE, EXCERPTS].contains(&name))
    {
        let message = format!("cannot filter on {name}: it is computed after filters are applied");
        return Err(RestError::new(400, sqlstate::UNDEFINED_COLUMN.as_str(), message)
            .hint("use `order` and `limit`, and filter the returned rows in the client")
            .into());
    }
    check_aggregate_filters(rows, items, types)
}

/// Rejects a filter on the name of an aggregate, unless a column is known to have that name too.
pub(super) fn check_aggregate_filters(
    rows: &RowSelection,
    items: &[SelectItem],
    types: &TableSchema,
) -> Result<(), RestFailure> {
    if !has_aggregates(items) {
        return Ok(());
    }
    let is_column = |name: &str| {
        name == types.id_name()
            || types.columns().any(|column| column == name)
            || items.iter().any(|item| reads_column(item, name))
    };
    let Some(name) = find_filtered(rows, &|name| has_aggregate(items, name) && !is_column(name))
    else {
        return Ok(());
    };
    let message = format!("cannot filter on the aggregate {name}: filters apply before grouping");
    Err(RestError::new(400, sqlstate::GROUPING_ERROR.as_str(), message)
        .hint("save the query as a stored query and filter its result; to filter on a column of this name, give the aggregate another alias")
        .into())
}

/// The first top-level column that a filter of `rows` names and that `is_wanted`.
fn find_filtered<'r>(rows: &'r RowSelection, is_wanted: &dyn Fn(&str) -> bool) -> Option<&'r str> {
    let mut conditions = rows.conditions.iter().chain(&rows.on_embedded);
    conditions.find_map(|condition| condition.find_column(is_wanted))
}

fn has_aggregate(items: &[SelectItem], name: &str) -> bool {
    items.iter().any(|item| match item {
        SelectItem::Aggregate(aggregate) => aggregate.name == name,
        SelectItem::Embedded(inner) => inner.spread && has_aggregate(&inner.items, name),
        SelectItem::Everything | SelectItem::Column(_) => false,
    })
}

fn reads_column(item: &SelectItem, name: &str) -> bool {
    let path = match item {
        SelectItem::Column(column) => Some(&column.path),
        SelectItem::Aggregate(aggregate) => aggregate.path.as_ref(),
        SelectItem::Everything | SelectItem::Embedded(_) => None,
    };
    path.is_some_and(|path| path.split('.').next() == Some(name))
}
