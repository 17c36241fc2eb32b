//! Work limits for subscription filters, which are untrusted and can be expensive to evaluate.

use aerodb_engine::view::FeedEvent;
use aerodb_engine::work::{WORK_UNITS_MAX, WorkMeter};

/// Work units that a filter may take on a thread that serves other subscribers and requests too. If
/// it needs more, its subscriber reads those changes from disk instead.
const SHARED_THREAD_UNITS_MAX: u64 = 2_000_000;

/// Work units for each byte of a page from disk, so that no page is too large for an ordinary
/// filter.
const PAGE_BYTE_UNITS: u64 = 100;

/// The budget for changes that are filtered in memory.
pub(super) fn shared_thread_meter() -> WorkMeter<'static> {
    WorkMeter::with_limit(SHARED_THREAD_UNITS_MAX)
}

/// The budget for a page of changes from disk. A filter that exceeds it ends its subscription.
pub(super) fn page_meter<'c>(
    changes: impl IntoIterator<Item = &'c FeedEvent>,
) -> WorkMeter<'static> {
    let images = changes.into_iter().flat_map(|change| change.before.iter().chain(&change.after));
    let bytes: u64 = images.map(|image| image.len() as u64).sum();
    WorkMeter::with_limit(WORK_UNITS_MAX.max(bytes * PAGE_BYTE_UNITS))
}
