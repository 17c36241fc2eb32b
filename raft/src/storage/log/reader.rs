//! Reading the log, for replication and for applying.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::sync::Arc;

use futures::stream::{self, Stream};
use openraft::{OptionalSend, RaftLogReader};

use super::Error;
use super::shared::{EntryRequest, LogCore};
use crate::base::types::{ReplicatedEntry, TypeConfig, Vote};

/// Reads recent entries from memory, and older ones from disk on a blocking thread. Cheap to clone.
#[derive(Clone)]
pub(crate) struct LogReader {
    shared: Arc<LogCore>,
}

impl LogReader {
    pub(super) fn new(shared: Arc<LogCore>) -> Self {
        Self { shared }
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(
        &mut self,
        range: RB,
    ) -> Result<Vec<ReplicatedEntry>, io::Error>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Range { start: from, end: to } = to_index_range(&range);
        let request = EntryRequest {
            from,
            to,
            skip_purged: true,
            bytes_max: u64::MAX,
            entries_max: usize::MAX,
        };
        Ok(self.shared.read(request).await?)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, io::Error> {
        let state = self.shared.state.lock();
        state.check()?;
        Ok(state.vote())
    }

    /// Returns nothing if `start` was purged, because later entries would leave a gap in the
    /// follower's log. openraft then sends empty requests. It switches to a snapshot only after
    /// `pipeline` has closed the stream, which it does at the second such request.
    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> Result<Vec<ReplicatedEntry>, io::Error> {
        let bytes_max = self.shared.options.replication_read_bytes_max;
        let request = EntryRequest {
            from: start,
            to: end,
            skip_purged: false,
            bytes_max,
            entries_max: usize::MAX,
        };
        Ok(self.shared.read(request).await?)
    }

    /// Reads in batches of limited size.
    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = Result<ReplicatedEntry, io::Error>> + OptionalSend
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let Range { start, end } = to_index_range(&range);
        // Entries appended from now on are not part of the result.
        let to = end.min(self.shared.state.lock().next_index());
        let batches = EntryStream {
            shared: self.shared.clone(),
            next: start,
            to,
            begun: false,
            batch: Vec::new().into_iter(),
        };
        stream::try_unfold(batches, |mut batches| async move {
            let entry = batches.next().await.map_err(io::Error::from)?;
            Ok(entry.map(|entry| (entry, batches)))
        })
    }
}

/// A stream in progress.
struct EntryStream {
    shared: Arc<LogCore>,
    /// The first index of the next batch.
    next: u64,
    to: u64,
    /// True once an entry has been read. After that, a missing entry is an error.
    begun: bool,
    batch: std::vec::IntoIter<ReplicatedEntry>,
}

impl EntryStream {
    async fn next(&mut self) -> Result<Option<ReplicatedEntry>, Error> {
        if let Some(entry) = self.batch.next() {
            return Ok(Some(entry));
        }
        let options = &self.shared.options;
        let request = EntryRequest {
            from: self.next,
            to: self.to,
            skip_purged: !self.begun,
            bytes_max: options.replication_read_bytes_max,
            entries_max: options.stream_batch_entries_max,
        };
        let batch = self.shared.read(request).await?;
        match batch.last() {
            Some(last) => self.next = last.log_id.index() + 1,
            None if self.begun && self.next < self.to => {
                return Err(Error::Damaged(format!(
                    "entry {} disappeared during a read",
                    self.next
                )));
            }
            None => return Ok(None),
        }
        self.begun = true;
        self.batch = batch.into_iter();
        Ok(self.batch.next())
    }
}

/// The indexes that `range` spans.
fn to_index_range(range: &impl RangeBounds<u64>) -> Range<u64> {
    let start = match range.start_bound() {
        Bound::Included(&index) => index,
        Bound::Excluded(&index) => index.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(&index) => index.saturating_add(1),
        Bound::Excluded(&index) => index,
        Bound::Unbounded => u64::MAX,
    };
    start..end
}
