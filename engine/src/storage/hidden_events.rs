//! Finds the net changes among the events of hidden steps, which can write a document many times.
//! `before` is the revision that precedes the transaction's mark.

use super::error::Error;
use super::kv::KvSnapshot;
use super::state::record::{ChangeRecord, HistoryRecord};
use super::state::{CHANGE, DOC, HISTORY, keys};

/// Whether `event`, of the step `step_revision`, is the transaction's first one for its document.
pub(crate) fn is_first_write(
    snapshot: &dyn KvSnapshot,
    collection: u32,
    before: u64,
    step_revision: u64,
    event: &ChangeRecord,
) -> Result<bool, Error> {
    if event.previous != 0 {
        return Ok(event.previous <= before);
    }
    // An insert can follow a deletion by the same transaction.
    let from = keys::history(collection, &event.id, step_revision - 1);
    let to = keys::history_end(collection, &event.id);
    let mut scan = snapshot.scan(HISTORY, &from, &to, false);
    let Some((_, deleted)) = scan.next()? else { return Ok(true) };
    Ok(HistoryRecord::decode_to(deleted)? <= before)
}

/// Visits each document that the steps of an open mark have written: its ID, whether it existed
/// before them, and whether it exists now. `snapshot` must not hide the steps.
pub(crate) fn visit_written_documents(
    snapshot: &dyn KvSnapshot,
    collection: u32,
    before: u64,
    mut visit: impl FnMut(&str, bool, bool),
) -> Result<(), Error> {
    let from = keys::change(collection, before + 1, 0);
    let to = keys::collection_end(collection);
    let mut scan = snapshot.scan(CHANGE, &from, &to, false);
    while let Some((key, value)) = scan.next()? {
        let (revision, _) =
            keys::change_parts(key).ok_or_else(|| Error::malformed("a change", "corrupt key"))?;
        let event = ChangeRecord::decode(value)?;
        if is_first_write(snapshot, collection, before, revision, &event)? {
            let id = std::str::from_utf8(&event.id).map_err(|e| Error::malformed("a change", e))?;
            let exists = snapshot.get(DOC, &keys::doc(collection, &event.id))?.is_some();
            visit(id, event.previous != 0, exists);
        }
    }
    Ok(())
}
