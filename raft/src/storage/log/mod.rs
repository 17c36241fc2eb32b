//! The Raft log on disk: entries, the vote, and the committed and purged positions.
//!
//! `append` makes entries readable immediately from an in-memory ring buffer, and queues them for a
//! single writer. The writer combines all queued jobs into one batch and one fsync (group commit),
//! so the fsync latency is the batching window. Votes, truncations and purges use the same queue,
//! so the durable changes are always a prefix of the requested ones.
//!
//! **The first error is fatal** (A7): the store is poisoned, every later call fails with that
//! error, the process is told to exit, and nothing is retried.

mod discard;
mod error;
mod metrics;
mod reader;
mod records;
mod ring;
mod shared;
mod state;
mod store;
mod vote_hold;
mod writer;

#[cfg(test)]
mod model;
#[cfg(test)]
pub(crate) mod suite;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;

use aerodb_engine::kv::{self, StoreOptions, WalMode};

use crate::base::time::clock::Clock;
use crate::base::types::{Payload, Proposal, ReplicatedEntry, StoredMembership};

pub(crate) use error::Error;
pub(crate) use metrics::LogMetrics;
pub(crate) use reader::LogReader;
pub(crate) use records::{LOG_FAMILIES, read_node_record, write_cluster_id, write_node_record};
pub(crate) use store::LogStore;
pub(crate) use vote_hold::VOTE_HOLD;

/// The options for opening the log's key-value store.
pub(crate) const LOG_SPEC: StoreOptions = StoreOptions {
    families: LOG_FAMILIES,
    logging: WalMode::WriteAhead,
    write_buffer_bytes: 32 << 20,
};

/// The bytes of entries that a scan of the whole log holds in memory.
const SCAN_BYTES: u64 = 4 << 20;

/// Reads entries starting at `from` from a `store` that no `LogStore` has open. Returns up to
/// `bytes_max` but at least one entry, or none if `from` is past the end. Purged entries count as
/// missing.
pub(crate) fn read_from(
    store: &dyn kv::KvStore,
    from: u64,
    bytes_max: u64,
) -> Result<Vec<ReplicatedEntry>, Error> {
    let view = store.snapshot();
    let purged = records::read_log_id(store, records::PURGED)?;
    let first = purged.map_or(0, |id| id.index() + 1).max(from);
    let Some(last) = records::read_end(&*view, first, true)? else { return Ok(Vec::new()) };
    if from < first {
        return Err(Error::Damaged(format!("entry {from} is missing: it was purged")));
    }
    records::read_range(
        &*view,
        from,
        last.entry.log_id.index() + 1,
        bytes_max,
        usize::MAX,
        Vec::new(),
    )
}

/// The extent of a log that no `LogStore` has open.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogExtent {
    /// The index of the first entry, or of the next one if there is none.
    pub(crate) first_index: u64,
    /// No entry was ever appended.
    pub(crate) is_blank: bool,
}

/// Checks that the records in `store` form a log. With `reads_all`, every entry is verified.
pub(crate) fn check(store: &dyn kv::KvStore, reads_all: bool) -> Result<LogExtent, Error> {
    let found = store::read_recovered_log(store)?;
    // The vote is saved before any entry of its term.
    let last_term =
        found.ends.as_ref().map(|(_, last)| last.entry.log_id.committed_leader_id().term);
    if last_term.unwrap_or(0) > found.vote.map_or(0, |vote| vote.leader_id.term) {
        return Err(Error::Damaged(
            "the term of the stored vote is older than the term of the last log entry".to_owned(),
        ));
    }
    let log = state::MemoryLog::restore(found, 0)?;
    let (view, mut next) = (store.snapshot(), log.first());
    while reads_all && next < log.next_index() {
        let (to, found) = (log.next_index(), Vec::new());
        next += records::read_range(&*view, next, to, SCAN_BYTES, usize::MAX, found)?.len() as u64;
    }
    Ok(LogExtent { first_index: log.first(), is_blank: log.last().is_none() })
}

/// The last membership among the entries from `from` on.
pub(crate) fn last_membership(
    store: &dyn kv::KvStore,
    from: u64,
) -> Result<Option<StoredMembership>, Error> {
    find_last(store, from, |entry| match entry.payload {
        Payload::Membership(members) => Some(StoredMembership::new(Some(entry.log_id), members)),
        _ => None,
    })
}

/// The last proposal among the entries from `from` on.
pub(crate) fn last_proposal(store: &dyn kv::KvStore, from: u64) -> Result<Option<Proposal>, Error> {
    find_last(store, from, |entry| match entry.payload {
        Payload::Normal(proposal) => Some(proposal),
        _ => None,
    })
}

fn find_last<T>(
    store: &dyn kv::KvStore,
    mut from: u64,
    select: impl Fn(ReplicatedEntry) -> Option<T>,
) -> Result<Option<T>, Error> {
    let mut last = None;
    loop {
        let entries = read_from(store, from, SCAN_BYTES)?;
        if entries.is_empty() {
            return Ok(last);
        }
        from += entries.len() as u64;
        last = entries.into_iter().rev().find_map(&select).or(last);
    }
}

/// The limits of the log store (A6).
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The memory limit for recent entries. Unwritten entries are kept even if they exceed it.
    pub ring_bytes_max: u64,
    /// Limit of one read for replication or one batch of a stream, in bytes. At least one entry is
    /// returned.
    pub replication_read_bytes_max: u64,
    /// The maximum number of entries read in one batch of a stream.
    pub stream_batch_entries_max: usize,
    /// The writer stops adding to a batch at this size. The last job may exceed it.
    pub write_batch_bytes_max: u64,
    /// The maximum number of jobs in one batch.
    pub write_batch_jobs_max: usize,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            ring_bytes_max: 8 << 20,
            replication_read_bytes_max: 4 << 20,
            stream_batch_entries_max: 1024,
            write_batch_bytes_max: 16 << 20,
            write_batch_jobs_max: 4096,
        }
    }
}

/// Returns the state's applied index that would survive a power failure.
pub(crate) type DurableApplied = dyn Fn() -> kv::Result<Option<u64>> + Send + Sync;

/// Callbacks and services that the log store uses.
#[derive(Clone)]
pub(crate) struct LogHooks {
    /// The state's durable applied index. Purging beyond it would lose acknowledged writes, so the
    /// writer checks it before each purge. Called on the writer's thread; may read from disk.
    pub(crate) durable_applied: Arc<DurableApplied>,
    /// Called once, with the reason, when this store's data can no longer be trusted. It must stop
    /// the process.
    pub(crate) fatal: Arc<dyn Fn(&str) + Send + Sync>,
    /// Measures fsyncs and lease promises.
    pub(crate) clock: Arc<dyn Clock>,
    /// The log store's metrics.
    pub(crate) metrics: LogMetrics,
}

impl fmt::Debug for LogHooks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogHooks").finish_non_exhaustive()
    }
}
