//! The implementation of openraft's log storage interface.

use std::io;
use std::sync::Arc;

use aerodb_engine::kv::KvStore;
use openraft::OptionalSend;
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::records::{self, COMMITTED, PURGED};
use super::shared::LogCore;
use super::state::{MemoryLog, RecoveredLog};
use super::vote_hold::VoteHold;
use super::writer::{self, JobCallback, LogChange, WriterQueue};
use super::{Error, LogHooks, LogOptions, LogReader, discard};
use crate::base::runtime::spawn::Spawner;
use crate::base::types::{LogId, ReplicatedEntry, TypeConfig, Vote};

/// A shared handle to the log. The writer exits when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<LogCore>,
    queue: WriterQueue,
    vote_hold: Arc<VoteHold>,
}

impl LogStore {
    /// Opens the log in `store` and starts its writer. Blocks while it reads a few records.
    ///
    /// # Errors
    /// If the store fails or does not contain a consistent log.
    pub(crate) fn open(
        store: Arc<dyn KvStore>,
        spawner: Arc<dyn Spawner>,
        options: LogOptions,
        hooks: LogHooks,
    ) -> Result<Self, Error> {
        let state =
            MemoryLog::restore(read_recovered_log(store.as_ref())?, options.ring_bytes_max)?;
        hooks.metrics.log_bytes.set(state.bytes() as i64);
        hooks.metrics.log_entries.set(state.entries() as i64);
        let (sole_voter, state) = (state.sole_voter(), Mutex::new(state));
        let vote_hold = Arc::new(VoteHold::new(hooks.clock.clone()));
        let shared = Arc::new(LogCore { store, spawner, options, hooks, state, sole_voter });
        let (queue, jobs) = WriterQueue::new();
        let (purged_tx, purged) = watch::channel(0);
        let writing = writer::run(shared.clone(), jobs, purged_tx);
        shared.spawner.dedicated("aerodb-log", Box::pin(writing));
        shared.spawner.dedicated("aerodb-log-gc", Box::pin(discard::run(shared.clone(), purged)));
        Ok(Self { shared, queue, vote_hold })
    }

    /// A reader; it stays valid when the log changes.
    pub(crate) fn reader(&self) -> LogReader {
        LogReader::new(self.shared.clone())
    }

    /// The index of the first entry, or of the next one when the log holds none.
    pub(crate) fn first_index(&self) -> u64 {
        self.shared.state.lock().first()
    }

    /// The ID of the last entry, or of the last purged one if the log is empty.
    pub(crate) fn last_log_id(&self) -> Option<LogId> {
        self.shared.state.lock().last()
    }

    /// Makes the log consistent with a state that has applied the entry `applied`. A state that was
    /// copied from another node can be ahead of the log. This raises the vote to that entry's term,
    /// and drops the uncommitted entries if they conflict with that entry.
    ///
    /// # Errors
    /// When the log has failed.
    pub(crate) async fn align_with_state(&mut self, applied: LogId) -> io::Result<()> {
        // A log without a vote must stay without one, because that marks it as lost.
        let term = applied.committed_leader_id().term;
        if self.vote().is_some_and(|held| held.leader_id.term < term) {
            self.save_vote(&Vote::new(term, 0)).await?;
        }
        let (last, committed) = {
            let state = self.shared.state.lock();
            (state.last(), state.purged().max(state.committed()))
        };
        let conflicts = match self.shared.locate_entry(applied.index()).await? {
            Some(entry) => entry.log_id != applied,
            None => last.is_some_and(|last| last.index() < applied.index() && last > applied),
        };
        if conflicts { self.truncate_after(committed).await } else { Ok(()) }
    }

    /// Returns the guard that delays this node's votes while a leader may hold a read lease.
    pub(crate) fn vote_hold(&self) -> &VoteHold {
        &self.vote_hold
    }

    /// The durable vote.
    pub(crate) fn vote(&self) -> Option<Vote> {
        self.shared.sole_voter.load().vote
    }

    /// The durable vote, and the number of membership entries appended since the log was opened.
    pub(crate) fn sole_voter_state(&self) -> (Option<Vote>, u64) {
        let sole_voter = self.shared.sole_voter.load();
        (sole_voter.vote, sole_voter.memberships)
    }

    /// The commit index that Raft has saved last. No later entry has been applied from this log.
    pub(crate) fn committed_index(&self) -> u64 {
        self.shared.state.lock().committed().map_or(0, |id| id.index())
    }

    /// The total size of the log's entries. It may briefly include entries that were just purged.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.shared.state.lock().bytes()
    }

    /// The total size of the log's entries in `from..to`. Costs two lookups for any range.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub(crate) async fn bytes_between(&self, from: u64, to: u64) -> io::Result<u64> {
        let (first, next) = {
            let state = self.shared.state.lock();
            (state.first().max(from), state.next_index().min(to))
        };
        if first >= next {
            return Ok(0);
        }
        let (begin, end) =
            (self.shared.locate_entry(first).await?, self.shared.locate_entry(next - 1).await?);
        // Either is gone only if the log was purged or truncated meanwhile.
        Ok(begin.zip(end).map_or(0, |(begin, end)| end.ends_at.saturating_sub(begin.begins_at)))
    }

    /// The smallest index such that the entries from it up to `to` (exclusive) total at most
    /// `bytes_max`. Returns the log's first index if they all fit.
    ///
    /// # Errors
    /// When the log cannot be read.
    pub(crate) async fn keep_from(&self, to: u64, bytes_max: u64) -> io::Result<u64> {
        // The size decreases as the index increases, so binary search applies.
        let (mut low, mut high) = (self.first_index(), to);
        if self.bytes_between(low, to).await? <= bytes_max {
            return Ok(low);
        }
        while low < high {
            let middle = low + (high - low) / 2;
            if self.bytes_between(middle, to).await? <= bytes_max {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        Ok(low)
    }

    /// Waits until all earlier changes, including the committed position, are durable.
    ///
    /// # Errors
    /// When the log has failed.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        Ok(self.wait_for(|_| Ok(Some(LogChange::Sync))).await?)
    }

    /// Bytes of recent entries in memory.
    #[cfg(test)]
    pub(super) fn ring_bytes(&self) -> u64 {
        self.shared.state.lock().ring_bytes()
    }

    /// Makes a change in memory and queues the job that makes it durable, preserving order.
    fn change(
        &self,
        done: JobCallback,
        change: impl FnOnce(&mut MemoryLog) -> Result<Option<LogChange>, Error>,
    ) -> Result<(), Error> {
        let refused = {
            let mut state = self.shared.state.lock();
            match state.check().and_then(|()| change(&mut state)) {
                Ok(Some(work)) => {
                    let (number, committed) = (state.allocate_job(), state.take_committed());
                    self.queue.send(&self.shared, number, committed, work, done).err()
                }
                // Nothing changed, so there is nothing to persist.
                Ok(None) => {
                    drop(state);
                    done.complete(Ok(()));
                    None
                }
                Err(error) => Some((error, done)),
            }
        };
        let Some((error, done)) = refused else { return Ok(()) };
        let error = self.shared.fail(error);
        done.complete(Err(error.clone()));
        Err(error)
    }

    /// As [`LogStore::change`]; returns once the change is durable.
    async fn wait_for(
        &self,
        change: impl FnOnce(&mut MemoryLog) -> Result<Option<LogChange>, Error>,
    ) -> Result<(), Error> {
        let (tx, rx) = oneshot::channel();
        self.change(JobCallback::Waiter(tx), change)?;
        rx.await.unwrap_or(Err(Error::WriterGone)).map_err(|error| self.shared.fail(error))
    }
}

/// Reads the state of the log in `store`. The entries between the first and the last are checked
/// when they are read.
pub(super) fn read_recovered_log(store: &dyn KvStore) -> Result<RecoveredLog, Error> {
    let purged = records::read_log_id(store, PURGED)?;
    let from = purged.map_or(0, |id| id.index() + 1);
    let view = store.snapshot();
    let first = records::read_end(view.as_ref(), from, false)?;
    let last = records::read_end(view.as_ref(), from, true)?;
    Ok(RecoveredLog {
        vote: records::read_vote(store)?,
        committed: records::read_log_id(store, COMMITTED)?,
        purged,
        ends: first.zip(last),
    })
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, io::Error> {
        let state = self.shared.state.lock();
        state.check()?;
        Ok(LogState { last_purged_log_id: state.purged(), last_log_id: state.last() })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), io::Error> {
        self.vote_hold.admit_vote(vote).await;
        let vote = *vote;
        let saved =
            self.wait_for(|state| state.check_vote(&vote).map(|()| Some(LogChange::Vote(vote))));
        Ok(saved.await?)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        Ok(self
            .change(JobCallback::Ignored, |state| state.set_committed(committed).map(|()| None))?)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        let state = self.shared.state.lock();
        state.check()?;
        Ok(state.committed())
    }

    async fn append<I>(
        &mut self,
        entries: I,
        callback: IOFlushed<TypeConfig>,
    ) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = ReplicatedEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<ReplicatedEntry> = entries.into_iter().collect();
        Ok(self.change(JobCallback::Flushed(callback), |state| state.append(entries).map(Some))?)
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> Result<(), io::Error> {
        let location = match last_log_id {
            Some(id) => self.shared.locate_entry(id.index()).await?,
            None => None,
        };
        Ok(self.wait_for(|state| state.truncate_after(last_log_id, location.as_ref())).await?)
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), io::Error> {
        Ok(self.change(JobCallback::Ignored, |state| Ok(state.purge(log_id)))?)
    }
}
