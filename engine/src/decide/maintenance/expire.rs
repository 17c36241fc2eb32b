//! Deletes expired documents. These are ordinary deletes that the leader proposes (A5) and decides
//! by its own clock.
//!
//! A reference, trigger or lock can prevent a deletion. That does not block others, because each
//! document is decided separately. The outcome lists the kept documents, so that the leader does
//! not propose them again immediately.

use aerodb_proto as proto;
use proto::outcome;

use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_members;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::write::references::ReferenceChecks;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::storage::state::record::DocumentRecord;

/// Once triggers have used this many SQL work units, the remaining documents are left to the next
/// command. The triggers of each document therefore have at least half of the command's budget.
const TRIGGER_UNITS_MAX: u64 = aerodb_sql::SqlLimits::WRITING.steps_max / 2;

/// Deletes the documents that are unchanged since they were found and have expired by the leader's
/// clock. The command's own time is not used, because it can be ahead of the clock.
pub(in crate::decide) fn expire(
    writer: &mut OverlayWriter<'_>,
    expire: &proto::ExpireDocuments,
    now_ms: u64,
) -> Result<OperationDecision, DecideError> {
    let indexes = writer.overlay.catalog().indexes(expire.collection_id);
    let index = indexes
        .iter()
        .find(|index| index.definition.id == expire.index_id && index.expires())
        .cloned();
    // Restored documents expire only after the restore has finished.
    let is_restoring = writer.overlay.catalog().is_restoring(expire.collection_id);
    let is_marked = writer.overlay.catalog().marks().find_open(expire.collection_id).is_some();
    let index = if is_restoring || is_marked { None } else { index };
    let is_referred_to = !writer.overlay.catalog().referrers(expire.collection_id).is_empty();
    let collection = writer.overlay.catalog().by_id(expire.collection_id);
    let target = collection.map(|collection| TargetCollection::from(&**collection));
    let mut reference_checks = ReferenceChecks::default();
    let mut done = proto::Done::default();
    // The large values of the deleted rows, which the staged versions do not hold.
    let mut large_bytes = 0;
    for candidate in &expire.documents {
        // The index may have been dropped meanwhile.
        let (Some(index), Some(target)) = (&index, &target) else { break };
        // Limit the command's size, because the leader and every subscriber hold a whole revision
        // in memory. The remaining documents expire with the next command.
        if writer.overlay.staged_bytes() + large_bytes > 2 * writer.limits.transaction_bytes_max
            || writer.overlay.sql.native.units > TRIGGER_UNITS_MAX
        {
            break;
        }
        let document = writer.overlay.document(expire.collection_id, &candidate.id)?;
        let Some(document) = document.filter(|document| document.revision == candidate.revision)
        else {
            continue;
        };
        if index
            .expires_ms(&parse_members(&document, &index.members)?)
            .is_none_or(|end_ms| end_ms > now_ms)
        {
            continue;
        }
        large_bytes += document.body.packed_row().map_or(0, |row| row.count_large_bytes());
        if !is_referred_to && !target.may_run_sql && !writer.overlay.locks.is_tracked() {
            writer.delete_existing(target, &candidate.id, Some(document))?;
            continue;
        }
        let is_first = writer.overlay.staged_count() == 0 && !reference_checks.has_lookups();
        let Err(refusal) =
            delete_with_cascades(writer, &mut reference_checks, (target, &candidate.id), document)?
        else {
            continue;
        };
        if refusal.code == "too_large" && !is_first {
            // The limit is exceeded only together with the earlier deletions, so leave the rest to
            // the next command.
            break;
        }
        if done.kept.is_empty() {
            // Report only the SQLSTATE if the message could contain a secret.
            let hidden = refusal.sql.filter(|it| it.may_quote_secret);
            done.kept_because =
                hidden.map_or(refusal.detail, |it| format!("SQL error {}", it.sqlstate));
        }
        done.kept.push(candidate.id.clone());
    }
    // Check the foreign keys of the documents that `ON DELETE SET NULL` has rewritten. A foreign
    // key that is still being built skips changed documents, so it relies on this check.
    reference_checks.check_new_ids(writer, |collection| !writer.is_sql_table(collection))?;
    writer.finish(outcome::Result::Done(done))
}

/// Deletes one document with all its cascades and triggers. On a refusal, all of that is rolled
/// back.
fn delete_with_cascades(
    writer: &mut OverlayWriter<'_>,
    reference_checks: &mut ReferenceChecks,
    (target, id): (&TargetCollection, &str),
    document: DocumentRecord,
) -> Result<Result<(), proto::Refusal>, DecideError> {
    writer.overlay.set_savepoint();
    let earlier_locks = writer.overlay.locks.count_requests();
    let deleted = writer.delete_existing(target, id, Some(document)).and_then(|is_removed| {
        if is_removed {
            reference_checks.apply_deletion_rules(writer, vec![(target.id, id.to_owned())])?;
        }
        writer.end_last_statement()?;
        writer.check_deferred_constraints()?;
        Ok(is_removed)
    });
    let deleted = match deleted {
        Ok(_) | Err(DecideError::Refused(_))
            if writer.overlay.locks.withdraw_if_blocked(earlier_locks) =>
        {
            Err(refusal("conflict", "an open transaction has locked the document").into())
        }
        unblocked => unblocked,
    };
    match deleted {
        Ok(true) => Ok(Ok(())),
        // The trigger's own writes are kept.
        Ok(false) => Ok(Err(refusal("conflict", "a BEFORE DELETE trigger kept the document"))),
        Err(DecideError::Refused(refusal)) => {
            writer.overlay.sql.native.discard_statement();
            writer.overlay.roll_back();
            Ok(Err(refusal))
        }
        Err(failed) => Err(failed),
    }
}
