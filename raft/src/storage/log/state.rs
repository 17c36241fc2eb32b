//! The log's in-memory state, which readers see. The disk catches up job by job.
//!
//! Each change is made here immediately, and returns a [`LogChange`]. The caller queues that as a
//! numbered *job* for the writer thread (`writer.rs`), which makes it durable.

use std::sync::Arc;

use arc_swap::ArcSwap;

use super::Error;
use super::records::StoredEntry;
use super::ring::Ring;
use super::writer::{CommittedLogId, LogChange};
use crate::base::types::{LogId, Payload, ReplicatedEntry, Vote};

/// The log in memory. Guarded by one lock, which is never held across I/O.
pub(super) struct MemoryLog {
    ring: Ring,
    /// The index of the first entry, or of the next one if the log is empty.
    first: u64,
    /// The last entry, or the last purged one if the log is empty.
    last: Option<LogId>,
    purged: Option<LogId>,
    committed: CommittedLogId,
    /// True until `committed` has been passed to the writer.
    is_committed_dirty: bool,
    sole_voter: Arc<ArcSwap<SoleVoterState>>,
    /// The cumulative size of the log at the start of the first entry and the end of the last.
    start_bytes: u64,
    end_bytes: u64,
    /// The numbers of jobs queued and completed.
    jobs_queued: u64,
    jobs_done: u64,
    /// Incremented by each truncation. A concurrent disk read may mix old and new entries.
    truncations: u64,
    failed: Option<Error>,
}

/// The state that validates a sole voter's cached read index or a leader's lease. Every
/// linearizable read checks it, so it can be read without the lock. It changes while the lock is
/// held, before any task can act on the change.
#[derive(Clone, Copy)]
pub(super) struct SoleVoterState {
    /// The vote as it is on disk.
    pub(super) vote: Option<Vote>,
    /// The number of membership entries appended since startup.
    pub(super) memberships: u64,
}

/// State read from disk at start.
pub(super) struct RecoveredLog {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    pub(super) purged: Option<LogId>,
    /// The first and the last entry.
    pub(super) ends: Option<(StoredEntry, StoredEntry)>,
}

/// Where entries are to be read from.
pub(super) enum EntrySource {
    /// There are no such entries, or they were removed.
    Nothing,
    /// They were in the ring and have been copied.
    Copied,
    /// Read from disk up to `to`, then ask again.
    Disk { to: u64 },
}

/// An entry's log ID and byte range in the log.
pub(super) struct EntryLocation {
    pub(super) log_id: LogId,
    pub(super) begins_at: u64,
    pub(super) ends_at: u64,
}

impl MemoryLog {
    /// Builds the state from `found`, after checking that it is a consistent log.
    pub(super) fn restore(found: RecoveredLog, ring_bytes_max: u64) -> Result<Self, Error> {
        let damaged = |detail: String| Err(Error::Damaged(detail));
        let after_purged = found.purged.map(|id| id.index() + 1);
        let mut state = Self {
            ring: Ring::new(ring_bytes_max),
            first: after_purged.unwrap_or(0),
            last: found.purged,
            purged: found.purged,
            committed: found.committed,
            is_committed_dirty: false,
            sole_voter: Arc::new(ArcSwap::from_pointee(SoleVoterState {
                vote: found.vote,
                memberships: 0,
            })),
            start_bytes: 0,
            end_bytes: 0,
            jobs_queued: 0,
            jobs_done: 0,
            truncations: 0,
            failed: None,
        };
        if let Some((first, last)) = found.ends {
            let (first_id, last_id) = (first.entry.log_id, last.entry.log_id);
            if after_purged.is_some_and(|index| index != first_id.index()) {
                return damaged(format!(
                    "the log is purged up to {:?}, but its first entry is {first_id}",
                    found.purged
                ));
            }
            if Some(first_id) <= found.purged || last_id < first_id {
                return damaged(format!(
                    "log IDs are out of order: purged {:?}, first {first_id}, last {last_id}",
                    found.purged
                ));
            }
            if last.position < first.position {
                return damaged(format!(
                    "the last position {} precedes the first position {}",
                    last.position, first.position
                ));
            }
            state.first = first_id.index();
            state.last = Some(last_id);
            state.start_bytes = first.begins_at();
            state.end_bytes = last.position;
        }
        if found.committed.is_some_and(|id| id.index() >= state.next_index()) {
            return damaged(format!(
                "the committed log ID is {:?}, but the last entry is {:?}",
                found.committed, state.last
            ));
        }
        Ok(state)
    }

    /// Adds entries that follow the last one. They are readable from now on.
    pub(super) fn append(&mut self, entries: Vec<ReplicatedEntry>) -> Result<LogChange, Error> {
        let mut last = self.last;
        for entry in &entries {
            let id = entry.log_id;
            // Only a log that has never had an entry may start at any index.
            let follows = last.is_none_or(|last| id.index() == last.index() + 1 && id > last);
            if !follows {
                return Err(Error::Misuse(format!(
                    "cannot append entry {id}: it does not follow the last entry {last:?}"
                )));
            }
            last = Some(id);
        }
        if let (true, Some(first)) = (self.is_empty(), entries.first()) {
            self.first = first.log_id.index();
        }
        let (job, begins_at) = (self.jobs_queued + 1, self.end_bytes);
        let memberships =
            entries.iter().filter(|entry| matches!(entry.payload, Payload::Membership(_))).count()
                as u64;
        if memberships > 0 {
            self.update_sole_voter(|sole_voter| sole_voter.memberships += memberships);
        }
        for entry in &entries {
            self.end_bytes = self.ring.push(entry.clone(), self.end_bytes, job);
        }
        self.last = last;
        self.ring.evict(self.jobs_done);
        Ok(LogChange::Append { entries, begins_at, ends_at: self.end_bytes })
    }

    /// Checks that `vote` may replace the stored one. Votes never regress.
    pub(super) fn check_vote(&self, vote: &Vote) -> Result<(), Error> {
        if self.vote().is_none_or(|held| *vote >= held) {
            return Ok(());
        }
        Err(Error::Misuse(format!(
            "cannot save vote {vote}: it does not supersede the stored vote {:?}",
            self.vote()
        )))
    }

    /// Drops the entries after `last`, whose `location` is required unless all entries are dropped.
    /// Returns `None` if there is nothing to drop.
    pub(super) fn truncate_after(
        &mut self,
        last: Option<LogId>,
        location: Option<&EntryLocation>,
    ) -> Result<Option<LogChange>, Error> {
        let from = last.map_or(0, |id| id.index() + 1);
        let to = self.next_index();
        if from >= to {
            return Ok(None);
        }
        if let Some(kept) =
            [self.purged, self.committed].into_iter().flatten().find(|id| from <= id.index())
        {
            return Err(Error::Misuse(format!(
                "cannot truncate the log after {last:?}: entry {kept} is committed"
            )));
        }
        if from <= self.first {
            self.last = self.purged;
            self.first = self.purged.map_or(0, |id| id.index() + 1);
            self.end_bytes = self.start_bytes;
        } else {
            let Some(location) = location.filter(|location| Some(location.log_id) == last) else {
                return Err(Error::Misuse(format!(
                    "cannot truncate after entry {last:?}, which is not in the log"
                )));
            };
            self.last = last;
            self.end_bytes = location.ends_at;
        }
        self.ring.truncate(from);
        self.truncations += 1;
        Ok(Some(LogChange::Truncate { from, to }))
    }

    /// Drops the entries up to `upto`, which may be past the last entry if a snapshot covers the
    /// rest. Returns `None` if they are already purged.
    pub(super) fn purge(&mut self, upto: LogId) -> Option<LogChange> {
        if self.purged.is_some_and(|purged| upto.index() <= purged.index()) {
            return None;
        }
        let next = upto.index() + 1;
        let mut needs_position = false;
        if next >= self.next_index() {
            self.last = Some(upto);
            self.start_bytes = self.end_bytes;
        } else if let Some(location) = self.locate_entry(next) {
            self.start_bytes = location.begins_at;
        } else {
            // The new first entry is only on disk, so the writer must look up `start_bytes`.
            needs_position = next > self.first;
        }
        self.first = self.first.max(next);
        self.purged = Some(upto);
        self.ring.purge(next);
        Some(LogChange::Purge { upto, needs_position })
    }

    /// Records the committed log ID, which must be in the log. It is persisted with the next job.
    pub(super) fn set_committed(&mut self, committed: CommittedLogId) -> Result<(), Error> {
        if committed.is_some_and(|id| id.index() >= self.next_index()) {
            return Err(Error::Misuse(format!(
                "cannot commit entry {committed:?}: the last entry in the log is {:?}",
                self.last
            )));
        }
        self.committed = committed;
        self.is_committed_dirty = true;
        Ok(())
    }

    /// The commit position, if the writer does not have it yet.
    pub(super) fn take_committed(&mut self) -> Option<CommittedLogId> {
        std::mem::take(&mut self.is_committed_dirty).then_some(self.committed)
    }

    /// Allocates the next job number. Jobs are written in this order.
    pub(super) fn allocate_job(&mut self) -> u64 {
        self.jobs_queued += 1;
        self.jobs_queued
    }

    /// Records that all jobs up to `job` are on disk. `vote` is the last vote that they stored, and
    /// `start_bytes` is the position of the log's first entry if a purge looked it up.
    pub(super) fn set_jobs_done(&mut self, job: u64, vote: Option<Vote>, start_bytes: Option<u64>) {
        self.jobs_done = job;
        self.ring.evict(job);
        if vote.is_some() {
            self.update_sole_voter(|sole_voter| sole_voter.vote = vote);
        }
        if let Some(start) = start_bytes {
            // A later purge may already have advanced it.
            self.start_bytes = self.start_bytes.max(start).min(self.end_bytes);
        }
    }

    /// Copies entries starting at `from` to `into`, or reports that they must be read from disk.
    pub(super) fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: u64,
        entries_max: usize,
        into: &mut Vec<ReplicatedEntry>,
    ) -> EntrySource {
        let to = to.min(self.next_index());
        if from < self.first || from >= to {
            return EntrySource::Nothing;
        }
        match self.ring.first() {
            Some(ring_first) if from >= ring_first => {
                self.ring.read(from, to, bytes_max, entries_max, into);
                EntrySource::Copied
            }
            ring_first => EntrySource::Disk { to: ring_first.unwrap_or(to).min(to) },
        }
    }

    /// The number of truncations. Entries read under the same count are consistent.
    pub(super) fn truncations(&self) -> u64 {
        self.truncations
    }

    /// Whether a disk read starting at `from` is still valid: nothing in it was purged, and the
    /// truncation count is unchanged.
    pub(super) fn is_read_valid(&self, from: u64, truncations: u64) -> bool {
        self.truncations == truncations && self.first <= from
    }

    /// The location of the entry at `index`, if it is in memory.
    pub(super) fn locate_entry(&self, index: u64) -> Option<EntryLocation> {
        let slot = self.ring.get(index)?;
        let before =
            index.checked_sub(1).and_then(|index| self.ring.get(index)).map(|slot| slot.position);
        let begins_at = before.unwrap_or(slot.position - super::records::entry_bytes(&slot.entry));
        Some(EntryLocation { log_id: slot.entry.log_id, begins_at, ends_at: slot.position })
    }

    /// Records `error` if it is the first one, and returns whether it was.
    pub(super) fn fail(&mut self, error: &Error) -> bool {
        let first = self.failed.is_none();
        self.failed.get_or_insert_with(|| error.clone());
        first
    }

    /// Returns the error that poisoned this store, if any.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.last
    }

    pub(super) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    pub(super) fn committed(&self) -> Option<LogId> {
        self.committed
    }

    pub(super) fn vote(&self) -> Option<Vote> {
        self.sole_voter.load().vote
    }

    /// The part of the state that can be read without its lock.
    pub(super) fn sole_voter(&self) -> Arc<ArcSwap<SoleVoterState>> {
        self.sole_voter.clone()
    }

    fn update_sole_voter(&self, change: impl FnOnce(&mut SoleVoterState)) {
        let mut sole_voter = **self.sole_voter.load();
        change(&mut sole_voter);
        self.sole_voter.store(Arc::new(sole_voter));
    }

    /// The index that comes after the last one.
    pub(super) fn next_index(&self) -> u64 {
        self.last.map_or(0, |id| id.index() + 1)
    }

    /// Bytes of entries in the log.
    pub(super) fn bytes(&self) -> u64 {
        self.end_bytes - self.start_bytes
    }

    pub(super) fn ring_bytes(&self) -> u64 {
        self.ring.bytes()
    }

    pub(super) fn entries(&self) -> u64 {
        self.next_index() - self.first
    }

    fn is_empty(&self) -> bool {
        self.next_index() == self.first
    }
}
