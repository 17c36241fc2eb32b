//! Decides the batches of a [vacuum](crate::vacuum) that rewrite rows. The rows read the same
//! afterwards, so they are not staged in the overlay, and no index, trigger or subscriber is
//! affected.

use aerodb_proto as proto;
use proto::effect::Kind;

use super::snapshots::list_pins;
use crate::catalog::column_changes::DroppedValues;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, DONE, OperationDecision};
use crate::decide::overlay::Overlay;
use crate::storage::error::Error;
use crate::storage::state::record::{RecordView, describe_rewrite};
use crate::storage::state::{DOC, keys};

/// Removes the values of dropped columns that no snapshot needs from the rows of `batch`.
pub(in crate::decide) fn erase_dropped_values(
    overlay: &Overlay,
    batch: &proto::EraseDroppedValues,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    let collection_id = batch.collection_id;

    // The pins are the revisions at which snapshots still read this collection.
    let pins = list_pins(overlay, collection_id)?;
    let changes = overlay.catalog().column_changes(collection_id);
    let dropped = DroppedValues { changes, pins: &pins, up_to_revision: batch.up_to_revision };
    let applied = overlay.snapshot();
    let mut effects = Vec::new();
    // A pending write replaces the applied version with one that has only the current columns.
    for id in batch.ids.iter().filter(|id| !overlay.is_pending(collection_id, id)) {
        let key = keys::doc(collection_id, id.as_bytes());
        let Some(stored) = applied.get(DOC, &key).map_err(Error::from)? else { continue };
        let record = RecordView::parse(&stored).map_err(Error::from)?;
        let body = record.body(id.as_bytes()).map_err(Error::from)?;
        if let Some(body) = dropped.remove_from(record.revision, body)? {
            let rewrite =
                describe_rewrite(collection_id, id.clone().into(), record.revision, &body);
            effects.push(proto::Effect { kind: Some(Kind::RewriteDoc(rewrite)) });
        }
    }
    if effects.is_empty() {
        // Nothing is written, so report the revision before the one reserved for this command.
        return Ok(OperationDecision::Noop { revision: stamp.revision - 1, result: DONE });
    }
    Ok(OperationDecision::Change { effects, result: DONE })
}
