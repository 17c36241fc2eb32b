//! Query deadlines, which long loops check periodically.

use crate::filter::Filter;
use crate::json::Value;
use crate::view::QueryError;
use crate::work::WorkMeter;

/// Whether the deadline has passed.
pub(in crate::view) type DeadlineCheck<'a> = &'a (dyn Fn() -> bool + Sync);

/// No deadline: for short work and background work.
pub(super) const NEVER: DeadlineCheck<'static> = &|| false;

/// Fails once the deadline has passed.
pub(in crate::view) fn check(expired: DeadlineCheck<'_>) -> Result<(), QueryError> {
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

/// The timeout error message. A page of `page_items` would have met the deadline.
pub(in crate::view) fn timeout_message(page_items: usize) -> String {
    let instead = match page_items {
        0 => "raise `timeout_ms` (up to the node's limit)".to_owned(),
        _ => format!("request {page_items} items per page (`limit`) and paginate with the cursor"),
    };
    format!("the query timed out: create an index, narrow the filter, or {instead}")
}
