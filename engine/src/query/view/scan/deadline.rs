//! Query deadlines, which long loops check periodically.

use crate::base::work::WorkMeter;
use crate::document::filter::Filter;
use crate::document::json::Value;
use crate::document::query_error::QueryError;

/// Whether the deadline has passed.
pub(in crate::query::view) type DeadlineCheck<'a> = &'a (dyn Fn() -> bool + Sync);

/// No deadline: for short work and background work.
pub(super) const NEVER: DeadlineCheck<'static> = &|| false;

/// Fails once the deadline has passed.
pub(in crate::query::view) fn check(expired: DeadlineCheck<'_>) -> Result<(), QueryError> {
    if expired() { Err(QueryError::OutOfTime { page_items: 0 }) } else { Ok(()) }
}

/// Whether `filter` matches `document`. `meter` has the query's deadline, which one expensive
/// document could otherwise overrun by seconds.
#[inline]
pub(super) fn matches_in_time(
    filter: Option<&Filter>,
    document: &Value,
    meter: &WorkMeter<'_>,
) -> Result<bool, QueryError> {
    let Some(filter) = filter else { return Ok(true) };
    let explain = |_| filter.find_failure().unwrap_or(QueryError::OutOfTime { page_items: 0 });
    filter.matches_within(document, meter).map_err(explain)
}
