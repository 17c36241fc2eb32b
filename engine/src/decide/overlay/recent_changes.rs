//! Checks for changes since a command was prepared: commands are prepared in parallel and decided
//! later.

use std::collections::BTreeSet;

use super::Overlay;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::storage::error::Error;
use crate::storage::state::stored_event::StoredEvent;
use crate::storage::state::{CHANGE, keys};

/// The documents of a collection that changed after `revision` in the applied state.
/// [`Overlay::pending_since`] has the unapplied changes.
///
/// # Errors
/// A refusal if there are more than `events_max` events or some have been compacted. The command
/// must then be prepared again.
pub(in crate::decide) fn changed_since(
    overlay: &Overlay,
    collection: u32,
    revision: u64,
    events_max: usize,
) -> Result<BTreeSet<String>, DecideError> {
    // A column change alters every document, and has no events.
    if overlay.catalog().column_changes(collection).last().is_some_and(|it| it.revision > revision)
    {
        let detail =
            "the table's columns changed after the request was prepared: retry the request";
        return Err(refusal("prepared_too_early", detail).into());
    }
    list_written(overlay, collection, revision, events_max)
}

/// Like [`changed_since`], but only for writes: it ignores column changes.
pub(in crate::decide) fn list_written(
    overlay: &Overlay,
    collection: u32,
    revision: u64,
    events_max: usize,
) -> Result<BTreeSet<String>, DecideError> {
    check_history_retained(overlay, collection, revision)?;
    // The events of a large transaction precede its commit, so the scan could miss them.
    let last_range = overlay.catalog().marks().list_committed(collection).last();
    if last_range.is_some_and(|range| range.commit > revision) {
        let detail =
            "a large transaction committed after the request was prepared: retry the request";
        return Err(refusal("prepared_too_early", detail).into());
    }
    let snapshot = overlay.snapshot();
    let (from, end) =
        (keys::change(collection, revision.saturating_add(1), 0), keys::collection_end(collection));
    let mut scan = snapshot.scan(CHANGE, &from, &end, false);
    let (mut ids, mut events) = (BTreeSet::new(), 0);
    while let Some((_, value)) = scan.next().map_err(Error::from)? {
        events += 1;
        let event = match StoredEvent::decode(value).map_err(Error::from)? {
            StoredEvent::Row(event) if events <= events_max => event,
            _ => {
                let detail =
                    "too many documents changed after the request was prepared: retry the request";
                return Err(refusal("prepared_too_early", detail).into());
            }
        };
        let id = String::from_utf8(event.id.into());
        ids.insert(id.map_err(|e| Error::malformed("a change", e))?);
    }
    // Check again, because history below a watermark can be removed during the scan.
    check_history_retained(overlay, collection, revision)?;
    Ok(ids)
}

fn check_history_retained(
    overlay: &Overlay,
    collection: u32,
    revision: u64,
) -> Result<(), DecideError> {
    if revision < overlay.read_watermark(collection)? {
        return Err(refusal(
            "prepared_too_early",
            "the changes made since the request was prepared have been compacted: retry the \
             request",
        )
        .into());
    }
    Ok(())
}
