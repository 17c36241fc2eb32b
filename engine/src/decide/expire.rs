//! Documents whose time is over: ordinary deletes that the leader proposes (A5), decided by the
//! leader's clock.
//!
//! A reference or a trigger can keep a document. That does not hold up other deletions, because
//! each document is decided separately. The outcome lists those that stay, so that the leader does
//! not propose them again at once.

use aerodb_proto as proto;
use proto::outcome;

use super::OperationDecision;
use super::documents::{DecideError, OverlayWriter, TargetCollection, parse_stored};
use super::references::ReferenceChecks;
use super::refusal;
use crate::state::record::DocumentRecord;

/// SQL steps after which the remaining documents are left to the next command. The triggers of each
/// document therefore have at least half of the command's budget.
const TRIGGER_STEPS_MAX: u64 = aerodb_sql::SqlLimits::WRITING.steps_max / 2;

/// Deletes those documents that are still as they were seen, and whose time is over by the leader's
/// clock: times given before may be ahead of it.
pub(super) fn expire(
    writer: &mut OverlayWriter<'_>,
    expire: &proto::ExpireDocuments,
    now_ms: u64,
) -> Result<OperationDecision, DecideError> {
    let indexes = writer.overlay.catalog().indexes(expire.collection_id);
    let index = indexes
        .iter()
        .find(|index| index.definition.id == expire.index_id && index.expires())
        .cloned();
    // What a restore brings back has its turn when that is done.
    let is_restoring = writer.overlay.catalog().is_restoring(expire.collection_id);
    let index = index.filter(|_| !is_restoring);
    let is_referred_to = !writer.overlay.catalog().referrers(expire.collection_id).is_empty();
    let collection = writer.overlay.catalog().by_id(expire.collection_id);
    let to = collection.map(|collection| TargetCollection::from(&**collection));
    let mut settlement = ReferenceChecks::default();
    let mut done = proto::Done::default();
    for seen in &expire.documents {
        // The index may have been dropped meanwhile.
        let (Some(index), Some(to)) = (&index, &to) else { break };
        // The leader and every subscriber hold a revision in memory. The rest expires with the
        // next command.
        if writer.overlay.staged_bytes() > 2 * writer.limits.transaction_bytes_max
            || writer.overlay.sql.native.steps > TRIGGER_STEPS_MAX
        {
            break;
        }
        let document = writer.overlay.document(expire.collection_id, &seen.id)?;
        let Some(document) = document.filter(|document| document.revision == seen.revision) else {
            continue;
        };
        if index.expires_ms(&parse_stored(&document)?).is_none_or(|end_ms| end_ms > now_ms) {
            continue;
        }
        if !is_referred_to && !to.may_run_sql {
            writer.remove(to, &seen.id, Some(document))?;
            continue;
        }
        let alone = writer.overlay.staged_count() == 0 && !settlement.has_looked();
        let Err(refusal) = delete(writer, &mut settlement, (to, &seen.id), document)? else {
            continue;
        };
        if refusal.code == "too_large" && !alone {
            // It is so only together with those before it: the rest has its turn with the next
            // command.
            break;
        }
        if done.kept.is_empty() {
            done.kept_because = refusal.detail;
        }
        done.kept.push(seen.id.clone());
    }
    // Documents that lose a reference are written again. A reference that is being built relies on
    // this check.
    settlement.check_new_ids(writer)?;
    writer.finish(outcome::Result::Done(done))
}

/// Deletes one document with all that follows from it, or nothing: then the refusal says why.
fn delete(
    writer: &mut OverlayWriter<'_>,
    settlement: &mut ReferenceChecks,
    (to, id): (&TargetCollection, &str),
    document: DocumentRecord,
) -> Result<Result<(), proto::Refusal>, DecideError> {
    writer.overlay.set_savepoint();
    let deleted = writer.remove(to, id, Some(document)).and_then(|is_removed| {
        if is_removed {
            settlement.delete(writer, vec![(to.id, id.to_owned())])?;
            writer.fire_after_triggers()?;
        }
        Ok(is_removed)
    });
    match deleted {
        Ok(true) => Ok(Ok(())),
        // What the trigger wrote instead stays.
        Ok(false) => Ok(Err(refusal("conflict", "a BEFORE DELETE trigger kept the document"))),
        Err(DecideError::Refused(refusal)) => {
            writer.overlay.sql.native.discard_queued();
            writer.overlay.roll_back();
            Ok(Err(refusal))
        }
        Err(failed) => Err(failed),
    }
}
