//! Proposes batches of decided commands to Raft. A batch is normally one log entry. A batch above
//! the size limit is split into several entries, called *parts*.

use aerodb_engine::apply::split_batch;
use aerodb_proto::Batch;
use bytes::Bytes;
use openraft::impls::ProgressResponder;
use prost::Message;

use super::{CommitReceiver, Epoch, EpochEnd};
use crate::base::types::{CommittedLeaderId, Proposal};

/// A batch up to this size is never split, even if the limit of an entry is lower.
const SPLIT_BYTES_MIN: usize = 1 << 10;

/// The log entries of one batch.
pub(super) struct EncodedBatch {
    leading_parts: Vec<Bytes>,
    /// The entry that applies the batch. Only its result matters.
    last: Bytes,
}

impl EncodedBatch {
    pub(super) fn is_split(&self) -> bool {
        !self.leading_parts.is_empty()
    }
}

impl Epoch<'_> {
    /// Encodes `batch`, and records the sizes of its entries.
    pub(super) fn encode_batch(&mut self, batch: &Batch) -> EncodedBatch {
        let mut last = Bytes::from(batch.encode_to_vec());
        self.depth.record_submission(last.len());
        let mut leading_parts = Vec::new();
        let bytes_max = self.context.entry_bytes_max.max(SPLIT_BYTES_MIN);
        if last.len() > bytes_max {
            let meta = self.context.engine.meta();
            // The applied index distinguishes these parts from any that an earlier leader has
            // abandoned.
            let batch_id = meta.applied.map_or(0, |id| id.index);
            leading_parts = split_batch(batch, last, batch_id, bytes_max / 2);
            last = leading_parts.pop().unwrap_or_default();
        }
        for entry in leading_parts.iter().chain([&last]) {
            self.context.metrics.entry_bytes.observe(entry.len() as f64);
        }
        EncodedBatch { leading_parts, last }
    }

    /// Passes the entries of `batch` to Raft, which accepts them only in the epoch's term. Returns
    /// the receiver for the result of the last entry.
    pub(super) async fn propose(&mut self, batch: &EncodedBatch) -> CommitReceiver {
        let raft = &self.context.raft;
        let term = self.decider.term();
        let write =
            |entry: Bytes| raft.write(Proposal(entry)).with_leader(CommittedLeaderId::new(term));
        for part in &batch.leading_parts {
            // If Raft has stopped, the last entry fails too.
            let _ = write(part.clone()).await;
        }
        let (responder, result) = ProgressResponder::complete_only();
        let submitted = write(batch.last.clone()).responder(responder).await;
        if let Err(fatal) = submitted {
            tracing::error!(%fatal, "the Raft log no longer accepts entries");
            self.end = Some(EpochEnd::TermOver);
        }
        result
    }
}
