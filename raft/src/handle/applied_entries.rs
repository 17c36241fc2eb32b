//! Reads applied log entries for log archiving.

use aerodb_proto as proto;
use bytes::Bytes;
use openraft::RaftLogReader;

use super::Handle;
use crate::base::convert;
use crate::base::error::Error;
use crate::storage::retention::ArchiveNeed;

impl Handle {
    /// The counters as of the last entry that this node has applied.
    pub fn applied(&self) -> proto::StateMeta {
        *self.node.storage.engine.meta()
    }

    /// Keeps the entries that the log archive needs, as far as the log's budget allows.
    pub fn set_archive_need(&self, need: ArchiveNeed) {
        self.node.storage.retention.set_archive_need(need);
    }

    /// Returns the applied entries in `from..=to` as pairs of index and serialized
    /// [`proto::LogEntry`]: as many as fit in one read, and at least one if any is applied. Returns
    /// `None` if `from` has been purged.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub async fn applied_entries(
        &self,
        from: u64,
        to: u64,
    ) -> Result<Option<Vec<(u64, Bytes)>>, Error> {
        let applied = self.applied().applied.map_or(0, |last| last.index);
        let end = to.min(applied) + 1;
        if from >= end {
            return Ok(Some(Vec::new()));
        }
        let mut reader = self.node.storage.log.reader();
        let found = reader.limited_get_log_entries(from, end).await;
        let found = found.map_err(|error| Error::Fenced(error.to_string()))?;
        let entries =
            found.iter().map(|entry| (entry.log_id.index(), convert::encode_entry(entry)));
        Ok((!found.is_empty()).then(|| entries.collect()))
    }
}
