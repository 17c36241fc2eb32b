//! Decides the batches of a [vacuum](crate::vacuum) that rewrite rows. The rows read the same
//! afterwards, so no index, trigger or subscriber is affected.

use aerodb_proto as proto;
use proto::effect::Kind;

use super::snapshots::list_pins;
use crate::catalog::column_changes::DroppedValues;
use crate::catalog::sql::row_formats::ByteaForm;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, DONE, OperationDecision};
use crate::decide::overlay::Overlay;
use crate::storage::error::Error;
use crate::storage::state::record::{DocumentRecord, describe_rewrite};
use crate::storage::state::{DOC, keys};

/// Removes the values of dropped columns that no snapshot needs from the rows of `batch`, and packs
/// those of a table that are JSON.
pub(in crate::decide) fn rewrite_rows(
    overlay: &mut Overlay,
    batch: &proto::EraseDroppedValues,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    let collection_id = batch.collection_id;

    // The pins are the revisions at which snapshots still read this collection.
    let pins = list_pins(overlay, collection_id)?;
    let watermark = overlay.read_watermark(collection_id)?;
    let changes = overlay.catalog().column_changes(collection_id);
    let dropped =
        DroppedValues { changes, pins: &pins, up_to_revision: batch.up_to_revision, watermark };
    let table = overlay.catalog().sql().table(collection_id);
    let bytea_form = ByteaForm::at_level(overlay.feature_level());
    let applied = overlay.snapshot();
    let mut effects = Vec::new();
    let mut shortened = Vec::new();
    // A pending write replaces the applied version with one that has only the current columns.
    for id in batch.ids.iter().filter(|id| !overlay.is_pending(collection_id, id)) {
        let key = keys::doc(collection_id, id.as_bytes());
        let Some(stored) = applied.get(DOC, &key).map_err(Error::from)? else { continue };
        let record = DocumentRecord::decode_pair(&*applied, &key, stored).map_err(Error::from)?;
        let cleaned = dropped.remove_from(record.revision, record.body.view())?;
        let packed = table.and_then(|table| {
            let body = cleaned.as_ref().unwrap_or(&record.body).clone();
            table.repack(id, &DocumentRecord { body, ..record }, bytea_form)
        });
        if let Some(body) = packed.or(cleaned) {
            let rewrite =
                describe_rewrite(collection_id, id.clone().into(), record.revision, &body);
            effects.push(proto::Effect { kind: Some(Kind::RewriteDoc(rewrite)) });
            if record.body.has_large_values() {
                shortened.push((id, record));
            }
        }
    }
    // Until this batch is applied, later commands must not read the stored rows. If the drop were
    // reverted, an update could keep a large value that is gone by then.
    for (id, record) in shortened {
        let current = overlay.catalog().upgrade_record(collection_id, Some(record))?;
        overlay.stage_document(collection_id, id, current.clone(), current);
    }
    if effects.is_empty() {
        // Nothing is written, so report the revision before the one reserved for this command.
        return Ok(OperationDecision::Noop { revision: stamp.revision - 1, result: DONE });
    }
    Ok(OperationDecision::Change { effects, result: DONE })
}
