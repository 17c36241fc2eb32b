//! Apply writes the effects that the leader decided. It is deliberately simple, so that it is
//! deterministic on every replica (A1): it parses no documents, evaluates no rules, reads no clock,
//! and calls nothing whose result could change between versions.

mod effects;
mod generations;
mod hidden;
mod indexes;
mod large_values;
mod partitions;
mod parts;
mod row_runs;
mod sessions;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use aerodb_proto as proto;
use bytes::Bytes;
use prost::Message;
use proto::StateMeta;

use crate::planted;
use crate::query::scan_threads::ThreadBudget;
use crate::storage::document_cache::DocumentCache;
use crate::storage::error::Error;
use crate::storage::generations::GenerationStore;
use crate::storage::kv::WriteBatch;
use crate::storage::state::{META, keys};
use effects::EffectWriter;
pub(crate) use parts::join_parts;
pub use parts::split_batch;

/// A committed entry of the Raft log.
#[derive(Clone, Debug)]
pub struct ApplyEntry {
    /// Its term and index.
    pub log_id: proto::LogId,
    /// The entry's payload.
    pub payload: ApplyPayload,
}

impl ApplyEntry {
    /// The size of its commands in the log.
    pub(crate) fn batch_bytes(&self) -> usize {
        match &self.payload {
            ApplyPayload::Batch(bytes) => bytes.len(),
            ApplyPayload::Blank | ApplyPayload::Membership(_) => 0,
        }
    }
}

/// Payload of a committed entry.
#[derive(Clone, Debug)]
pub enum ApplyPayload {
    /// The empty entry that starts a term.
    Blank,
    /// A membership change.
    Membership(proto::Membership),
    /// A serialized [`proto::Batch`].
    Batch(Bytes),
}

/// Result of applying an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyResult {
    /// The entry is blank, a membership change, or a part that does not complete its batch.
    Internal,
    /// It took effect.
    Effective,
    /// The entry was decided against a different state, so every node ignores it (rule 2).
    Void,
}

/// The writes of a run of entries.
pub(crate) struct ApplyBatch {
    pub(crate) batch: WriteBatch,
    pub(crate) meta: StateMeta,
    /// One result for each entry of the run.
    pub(crate) applied: Vec<ApplyResult>,
    /// The collections whose documents have changed.
    pub(crate) changed: Vec<u32>,
    /// The collection in which hidden writes are reverted.
    pub(crate) reverted: Option<u32>,
    /// The collection whose generation is retired.
    pub(crate) truncated: Option<u32>,
    /// The collection that receives a run of new rows.
    pub(crate) loaded: Option<u32>,
}

/// Computes the writes of the first run of `entries` for the state whose counters are `meta`. Later
/// entries see the effects of earlier ones. An entry with a hidden batch is a run of its own.
pub(crate) fn plan(
    store: &GenerationStore,
    cached: &DocumentCache,
    helpers: &Arc<ThreadBudget>,
    meta: &StateMeta,
    entries: &[ApplyEntry],
) -> Result<ApplyBatch, Error> {
    let mut writer = EffectWriter::new(store, cached, helpers, *meta);
    let mut applied = Vec::with_capacity(entries.len());
    for entry in entries {
        let expected = writer.meta.applied.as_ref().map_or(0, |last| last.index + 1);
        if entry.log_id.index < expected
            || (writer.meta.applied.is_some() && entry.log_id.index > expected)
        {
            let problem = format!(
                "entry {} is out of sequence: the last applied entry is {}",
                entry.log_id.index,
                expected.saturating_sub(1)
            );
            return Err(Error::Inconsistent(problem));
        }
        let mut has_hidden_batch = false;
        let result = match &entry.payload {
            ApplyPayload::Blank => ApplyResult::Internal,
            ApplyPayload::Membership(membership) => {
                writer.put_membership(entry.log_id, membership.clone());
                ApplyResult::Internal
            }
            ApplyPayload::Batch(bytes) => {
                let mut batch = proto::Batch::decode(bytes.clone())
                    .map_err(|e| Error::malformed("a log entry", e))?;
                if let Some(part) = &batch.part
                    && matches_state(&writer.meta, entry.log_id.term, &batch)
                    && let Some(whole) = join_parts(&writer.meta, part, |key| writer.get_meta(key))?
                {
                    batch = whole;
                }
                has_hidden_batch = hidden::find_hidden_batch(&batch).is_some();
                if has_hidden_batch && !applied.is_empty() {
                    break;
                }
                apply_batch(&mut writer, entry.log_id.term, batch)?
            }
        };
        applied.push(result);
        writer.meta.applied = Some(entry.log_id);
        if has_hidden_batch {
            break;
        }
    }
    let reverted = writer.reverted;
    let truncated = writer.truncated;
    let loaded = writer.loaded;
    let (meta, changed) = (writer.meta, writer.changed_collections());
    let mut batch = writer.finish()?;
    batch.put(META, keys::STATE, meta.encode_to_vec());
    Ok(ApplyBatch { batch, meta, applied, changed, reverted, truncated, loaded })
}

/// An entry takes effect only if it was logged in the term in which it was decided, and if the
/// number of batches applied so far (`seq`) is what the leader assumed.
fn matches_state(meta: &StateMeta, term: u64, batch: &proto::Batch) -> bool {
    batch.decided_term == term && batch.base_seq == meta.seq
}

fn apply_batch(
    writer: &mut EffectWriter<'_>,
    term: u64,
    batch: proto::Batch,
) -> Result<ApplyResult, Error> {
    if batch.feature_level > proto::FEATURE_LEVEL {
        let problem = format!(
            "feature level {}; the highest supported level is {}",
            batch.feature_level,
            proto::FEATURE_LEVEL
        );
        return Err(Error::UnknownOperation(problem));
    }
    if !matches_state(&writer.meta, term, &batch) && !planted!("base-seq-ignored") {
        return Ok(ApplyResult::Void);
    }
    if let Some(part) = &batch.part {
        return Ok(writer.store_part(part));
    }
    writer.delete_parts();
    writer.apply_batch(batch)?;
    Ok(ApplyResult::Effective)
}
