//! Carries a batch that is too large for one log entry as consecutive *parts*.
//!
//! Each part is kept in the replicated state until the last one arrives and the whole batch is
//! applied. A snapshot, backup or restart can therefore happen between two parts. Any batch that
//! takes effect deletes the stored parts.

use aerodb_proto::{Batch, BatchPart, StateMeta, StoredParts};
use bytes::Bytes;
use prost::Message;

use super::ApplyResult;
use super::effects::EffectWriter;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// Divides `encoded`, the encoding of `batch`, into log entries that each carry up to
/// `part_bytes_max` of it. See [`BatchPart::batch_id`] for `batch_id`.
///
/// The parts have similar sizes. A tiny last part would look cheap enough to apply on the consensus
/// thread, although it applies the whole batch.
pub fn split_batch(
    batch: &Batch,
    encoded: Bytes,
    batch_id: u64,
    part_bytes_max: usize,
) -> Vec<Bytes> {
    let mut rest = encoded;
    let count = rest.len().div_ceil(part_bytes_max);
    let encode_part = |position: usize| {
        let content = rest.split_to(rest.len() / (count - position));
        let is_last = rest.is_empty();
        let entry = Batch {
            decided_term: batch.decided_term,
            base_seq: batch.base_seq,
            feature_level: batch.feature_level,
            part: Some(BatchPart { batch_id, position: position as u32, is_last, content }),
            ..Batch::default()
        };
        Bytes::from(entry.encode_to_vec())
    };
    (0..count).map(encode_part).collect()
}

/// Whether `part` starts a batch, or directly follows the stored parts.
fn is_in_sequence(meta: &StateMeta, part: &BatchPart) -> bool {
    part.position == 0
        || meta.stored_parts == Some(StoredParts { batch_id: part.batch_id, count: part.position })
}

/// Returns the whole batch if `part` is its last part and all others are stored. The caller must
/// have checked that the part's log entry has the expected term and `seq`.
pub(crate) fn join_parts(
    meta: &StateMeta,
    part: &BatchPart,
    get_meta: impl Fn(&[u8]) -> Result<Option<Bytes>, Error>,
) -> Result<Option<Batch>, Error> {
    if !part.is_last || !is_in_sequence(meta, part) {
        return Ok(None);
    }
    let mut joined = Vec::with_capacity(part.content.len() * (part.position as usize + 1));
    for position in 0..part.position {
        let Some(stored) = get_meta(&keys::batch_part(position))? else {
            return Err(Error::Inconsistent(format!("part {position} of a batch is not stored")));
        };
        joined.extend_from_slice(&stored);
    }
    joined.extend_from_slice(&part.content);
    let batch =
        Batch::decode(Bytes::from(joined)).map_err(|e| Error::malformed("a split batch", e))?;
    Ok(Some(batch))
}

impl EffectWriter<'_> {
    /// Stores a part that does not complete a batch. If an earlier part is missing, the entry is
    /// void and changes nothing.
    pub(super) fn store_part(&mut self, part: &BatchPart) -> ApplyResult {
        if !is_in_sequence(&self.meta, part) {
            return ApplyResult::Void;
        }
        if part.position == 0 {
            self.delete_parts();
        }
        self.put_meta(keys::batch_part(part.position), part.content.to_vec());
        self.meta.stored_parts =
            Some(StoredParts { batch_id: part.batch_id, count: part.position + 1 });
        ApplyResult::Internal
    }

    #[inline]
    pub(super) fn delete_parts(&mut self) {
        let Some(stored) = self.meta.stored_parts.take() else { return };
        for position in 0..stored.count {
            self.delete_meta(keys::batch_part(position));
        }
    }
}
