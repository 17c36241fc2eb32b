//! Maintenance commands that the leader proposes. Nodes never expire data independently (A5).

use aerodb_proto as proto;
use prost::Message;
use proto::effect::Kind;
use proto::{Effect, IdempotencyRecord};

use super::snapshots::list_pins;
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, DONE, OperationDecision, times};
use crate::decide::overlay::Overlay;
use crate::storage::error::Error;
use crate::storage::generations::{decode_generations, is_expired};
use crate::storage::state::keys;

/// Advances the collections' watermarks: the revisions below which history can be deleted. A
/// watermark never decreases or exceeds the current revision. It is never within the range of a
/// large transaction, whose history a rollback and the change feed need as a whole.
/// Also deletes the ranges and the retired generations that have expired.
pub(in crate::decide) fn advance_watermarks(
    overlay: &mut Overlay,
    marks: &proto::AdvanceWatermarks,
    stamp: CommitStamp,
) -> Result<OperationDecision, DecideError> {
    let mut effects = Vec::new();
    for mark in &marks.watermarks {
        let known = overlay.catalog().by_id(mark.collection_id).is_some();
        if !known || mark.revision >= stamp.revision {
            continue;
        }
        let collection_id = mark.collection_id;
        let revision = overlay.catalog().stable_revision(collection_id, mark.revision);
        let watermark = proto::Watermark { collection_id, revision };
        if overlay.raise_watermark(&watermark)? {
            effects.push(Effect { kind: Some(Kind::Watermark(watermark)) });
        }
        let generations = overlay.get_meta(&keys::generations(collection_id))?;
        let generations = decode_generations(&generations.unwrap_or_default());
        let retired = generations.map_err(Error::from)?.retired;
        if retired.is_empty() && overlay.catalog().marks().list_committed(collection_id).is_empty()
        {
            continue;
        }
        let pins = list_pins(overlay, collection_id)?;
        for commit_revision in overlay.catalog().list_expired_ranges(collection_id, revision, &pins)
        {
            let forget = proto::ForgetRange { collection_id, commit_revision };
            effects.push(Effect { kind: Some(Kind::ForgetRange(forget)) });
        }
        for generation in retired.iter().filter(|it| is_expired(it, revision, &pins)) {
            if crate::planted!("generation-kept") {
                break;
            }
            let retired_revision = generation.retired_revision;
            let discard = proto::DiscardGeneration { collection_id, retired_revision };
            effects.push(Effect { kind: Some(Kind::DiscardGeneration(discard)) });
        }
    }
    Ok(OperationDecision::Internal { effects, result: DONE })
}

/// Deletes expired idempotency keys. Also resets the timestamps of `ahead_keys`, which a wrong
/// clock dated in the future, so that they expire normally. Each listed key is rechecked first.
pub(in crate::decide) fn collect_garbage(
    overlay: &mut Overlay,
    garbage: &proto::CollectGarbage,
    stamp: CommitStamp,
) -> Result<OperationDecision, Error> {
    let mut keys = Vec::new();
    for digest in &garbage.idempotency_keys {
        let Some((record, bytes)) = read_idempotency_record(overlay, digest)? else { continue };
        if record.time_ms < garbage.idempotency_before_ms {
            overlay.forget_idempotency(bytes);
            keys.push(digest.clone());
        }
    }
    let mut effects =
        vec![Effect { kind: Some(Kind::ForgetIdempotency(proto::ForgetIdempotency { keys })) }];
    let mut keys = Vec::new();
    for digest in &garbage.ahead_keys {
        if read_idempotency_record(overlay, digest)?
            .is_some_and(|(record, _)| times::is_far_ahead(record.time_ms, stamp.time_ms))
        {
            keys.push(digest.clone());
        }
    }
    if !keys.is_empty() {
        let redate = proto::RedateIdempotency { keys, time_ms: stamp.time_ms };
        effects.push(Effect { kind: Some(Kind::RedateIdempotency(redate)) });
    }
    Ok(OperationDecision::Internal { effects, result: DONE })
}

/// The record of a key and its size.
fn read_idempotency_record(
    overlay: &Overlay,
    digest: &[u8],
) -> Result<Option<(IdempotencyRecord, u64)>, Error> {
    let Some(bytes) = overlay.get_meta(&keys::idempotency(digest))? else { return Ok(None) };
    let record = IdempotencyRecord::decode(&*bytes)
        .map_err(|e| Error::malformed("an idempotency record", e))?;
    Ok(Some((record, bytes.len() as u64)))
}
