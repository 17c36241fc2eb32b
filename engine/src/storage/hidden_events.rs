//! Finds the net changes of a large transaction among its change events. The transaction writes in
//! *hidden batches*, each with its own revision, and can write one document many times
//! (`decide/hidden.rs`).
//!
//! In this module, `before` is the last revision before the transaction *marked* the collection,
//! which it does ahead of its first write there.

use super::error::Error;
use super::generations::GenerationSnapshot;
use super::kv::KvSnapshot;
use super::row_events::{EventPosition, RowEvent, RowEvents};
use super::state::record::{ChangeRecord, HistoryRecord};
use super::state::{DOC, HISTORY, keys};

/// Whether `event`, of the batch `batch_revision`, is the transaction's first one for its document.
pub(crate) fn is_first_write(
    snapshot: &dyn KvSnapshot,
    collection: u32,
    before: u64,
    batch_revision: u64,
    event: &ChangeRecord,
) -> Result<bool, Error> {
    if event.previous != 0 {
        return Ok(event.previous <= before);
    }
    // The event is an insert. It is not the first write if the same transaction has deleted the
    // document earlier, so check when the previous version ended.
    let from = keys::history(collection, &event.id, batch_revision - 1);
    let to = keys::history_end(collection, &event.id);
    let mut scan = snapshot.scan(HISTORY, &from, &to, false);
    let Some((_, deleted)) = scan.next()? else { return Ok(true) };
    Ok(HistoryRecord::decode_to(deleted)? <= before)
}

/// Calls `visit` once for each document that an open transaction's batches have written. The
/// arguments are its ID, whether it existed before the batches, and whether it exists now.
/// `snapshot` must include the hidden writes.
pub(crate) fn visit_written_documents(
    snapshot: &GenerationSnapshot,
    collection: u32,
    before: u64,
    mut visit: impl FnMut(&str, bool, bool),
) -> Result<(), Error> {
    let from = EventPosition::at(keys::change(collection, before + 1, 0));
    let mut events = RowEvents::open(snapshot, snapshot, &from, &keys::collection_end(collection));
    while let Some(RowEvent { revision, change: event, .. }) = events.next()? {
        if is_first_write(snapshot, collection, before, revision, &event)? {
            let id = std::str::from_utf8(&event.id).map_err(|e| Error::malformed("a change", e))?;
            let exists = snapshot.get(DOC, &keys::doc(collection, &event.id))?.is_some();
            visit(id, event.previous != 0, exists);
        }
    }
    Ok(())
}
