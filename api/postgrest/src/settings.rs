//! Enforces `pgrst.db_max_rows` and `pgrst.db_aggregates_enabled`.

use aerodb_engine::Catalog;

use crate::error::RestError;
use crate::sql_queries::is_view;
use aerodb_api_core::postgrest_query::SelectItem;

/// Lowers the `limit` of a list of rows to the configured maximum.
pub(super) fn cap_rows(catalog: &Catalog, limit: usize) -> usize {
    let rows_max = catalog.sql().api_settings().rows_max;
    rows_max.and_then(|rows| usize::try_from(rows).ok()).map_or(limit, |rows| rows.min(limit))
}

/// What produces the rows that a request aggregates.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum AggregateSource {
    /// A SQL table, view or function.
    Sql,
    /// A collection that SQL did not create, or a stored query.
    Documents,
}

impl AggregateSource {
    pub(super) fn of_relation(catalog: &Catalog, name: &str) -> Self {
        let is_sql =
            catalog.get(name).map_or_else(|| is_view(catalog, name), |it| it.is_sql_table());
        if is_sql { Self::Sql } else { Self::Documents }
    }
}

/// Refuses aggregate functions if they are disabled. As in PostgREST, that is the default for SQL
/// objects. Documents allow them by default, as their own API does.
pub(super) fn check_aggregates(
    catalog: &Catalog,
    items: &[SelectItem],
    find_source: impl FnOnce() -> AggregateSource,
) -> Result<(), RestError> {
    let configured = catalog.sql().api_settings().allows_aggregates;
    if !calls_aggregate(items)
        || configured.unwrap_or_else(|| find_source() == AggregateSource::Documents)
    {
        return Ok(());
    }
    Err(RestError::new(400, "PGRST123", "Use of aggregate functions is not allowed")
        .hint("run `alter role authenticator set pgrst.db_aggregates_enabled = true`"))
}

/// PostgREST always allows `count` without parentheses.
fn calls_aggregate(items: &[SelectItem]) -> bool {
    items.iter().any(|item| match item {
        SelectItem::Aggregate(aggregate) => !aggregate.is_bare,
        SelectItem::Embedded(inner) => calls_aggregate(&inner.items),
        SelectItem::Everything | SelectItem::Column(_) => false,
    })
}
