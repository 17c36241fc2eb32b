//! The single log writer. It combines all queued jobs into one batch and one fsync, and then
//! completes them in order.
//!
//! It runs on a dedicated thread, awaits only the next job, and otherwise blocks.

use std::sync::Arc;

use aerodb_engine::kv::WriteBatch;
use aerodb_engine::planted;
use openraft::storage::IOFlushed;
use tokio::sync::{mpsc, oneshot, watch};

use super::records::{
    COMMITTED, ENTRY, META, PURGED, VOTE, encode_entry, encode_log_id, encode_vote, entry_bytes,
    entry_key, read_entry,
};
use super::shared::LogCore;
use super::{Error, LogOptions};
use crate::base::types::{LogId, ReplicatedEntry, TypeConfig, Vote};

/// A change that has already been made in memory.
pub(super) enum LogChange {
    /// Entries, with the log's cumulative size before the first and after the last.
    Append { entries: Vec<ReplicatedEntry>, begins_at: u64, ends_at: u64 },
    /// A vote, which must not be visible before it is durable.
    Vote(Vote),
    /// Removes the entries in `from..to`, which conflict with a new leader's log.
    Truncate { from: u64, to: u64 },
    /// Entries up to and including `upto` leave the log, because the durable state has them.
    Purge {
        upto: LogId,
        /// The new first entry is only on disk, so its position must be looked up.
        needs_position: bool,
    },
    /// A barrier: when it completes, all earlier changes are durable.
    Sync,
}

impl LogChange {
    fn bytes(&self) -> u64 {
        match self {
            LogChange::Append { begins_at, ends_at, .. } => ends_at - begins_at,
            _ => 0,
        }
    }

    fn purged_index(&self) -> Option<u64> {
        if let LogChange::Purge { upto, .. } = self { Some(upto.index()) } else { None }
    }
}

/// How a job's result is reported.
pub(super) enum JobCallback {
    Ignored,
    Flushed(IOFlushed<TypeConfig>),
    Waiter(oneshot::Sender<Result<(), Error>>),
}

impl JobCallback {
    pub(super) fn complete(self, result: Result<(), Error>) {
        match self {
            JobCallback::Ignored => {}
            JobCallback::Flushed(callback) => callback.io_completed(result.map_err(Into::into)),
            // The waiting task may have given up.
            JobCallback::Waiter(waiter) => drop(waiter.send(result)),
        }
    }
}

/// A job in the writer's queue.
pub(super) struct WriterJob {
    number: u64,
    /// The committed position as of before `work`, if it changed. It may be lost, but is never
    /// ahead of the log, because its entries are in earlier jobs. It is piggybacked on other work
    /// to avoid an extra wakeup of the writer per entry.
    committed: Option<CommittedLogId>,
    work: LogChange,
    done: JobCallback,
}

/// The writer's job queue. Send while holding the state's lock, so that jobs arrive in the order of
/// their numbers.
#[derive(Clone)]
pub(super) struct WriterQueue {
    jobs: mpsc::UnboundedSender<WriterJob>,
}

impl WriterQueue {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<WriterJob>) {
        let (jobs, receiver) = mpsc::unbounded_channel();
        (Self { jobs }, receiver)
    }

    /// Queues `work` without blocking. The queue is bounded by what openraft keeps in flight.
    pub(super) fn send(
        &self,
        shared: &LogCore,
        number: u64,
        committed: Option<CommittedLogId>,
        work: LogChange,
        done: JobCallback,
    ) -> Result<(), (Error, JobCallback)> {
        let bytes = work.bytes();
        let sent = self.jobs.send(WriterJob { number, committed, work, done });
        sent.map_err(|refused| (Error::WriterGone, refused.0.done))?;
        shared.hooks.metrics.queue_depth.inc();
        shared.hooks.metrics.queue_bytes.add(bytes as i64);
        Ok(())
    }
}

/// Writes until the last [`WriterQueue`] is dropped. After an error, it fails every job with that
/// error. Sends the index of the last purged entry to `purged` once that purge is durable.
pub(super) async fn run(
    shared: Arc<LogCore>,
    mut jobs: mpsc::UnboundedReceiver<WriterJob>,
    purged: watch::Sender<u64>,
) {
    while let Some(first) = jobs.recv().await {
        let group = collect_batch(first, &mut jobs, &shared.options);
        let metrics = &shared.hooks.metrics;
        metrics.queue_depth.sub(group.len() as i64);
        metrics.queue_bytes.sub(group.iter().map(|job| job.work.bytes()).sum::<u64>() as i64);

        let written = shared.check().and_then(|()| write(&shared, &group));
        let result = written.map_err(|error| shared.fail(error));
        if result.is_ok()
            && let Some(index) = group.iter().filter_map(|job| job.work.purged_index()).max()
        {
            purged.send_replace(index);
        }
        let is_full = group.len() >= shared.options.write_batch_jobs_max;
        for job in group {
            job.done.complete(result.clone());
        }
        // The simulation delays each poll, so the next batch would otherwise take no time there.
        if is_full {
            tokio::task::yield_now().await;
        }
    }
}

/// Collects `first` and the jobs queued after it, up to the batch limits.
fn collect_batch(
    first: WriterJob,
    jobs: &mut mpsc::UnboundedReceiver<WriterJob>,
    options: &LogOptions,
) -> Vec<WriterJob> {
    let mut bytes = first.work.bytes();
    let mut group = vec![first];
    while bytes < options.write_batch_bytes_max && group.len() < options.write_batch_jobs_max {
        let Ok(job) = jobs.try_recv() else { break };
        bytes += job.work.bytes();
        group.push(job);
    }
    group
}

/// Makes all jobs in `group` durable, then updates the in-memory state.
fn write(shared: &LogCore, group: &[WriterJob]) -> Result<(), Error> {
    let mut batch = LogWriteBatch::default();
    for job in group {
        batch.committed = job.committed.or(batch.committed);
        batch.add(shared, &job.work)?;
    }
    batch.put_committed();
    let LogWriteBatch { writes, sync, entries, bytes, vote, start_bytes, .. } = batch;
    if !writes.is_empty() {
        let (clock, metrics) = (&shared.hooks.clock, &shared.hooks.metrics);
        let began = clock.monotonic();
        shared.store.write(writes, sync)?;
        if sync {
            metrics.fsync_seconds.observe(clock.monotonic().saturating_sub(began).as_secs_f64());
            metrics.batch_entries.observe(entries as f64);
            metrics.batch_bytes.observe(bytes as f64);
        }
    }
    let last = group.last().map_or(0, |job| job.number);
    let mut state = shared.state.lock();
    state.set_jobs_done(last, vote, start_bytes);
    let metrics = &shared.hooks.metrics;
    metrics.log_bytes.set(state.bytes() as i64);
    metrics.log_entries.set(state.entries() as i64);
    metrics.ring_bytes.set(state.ring_bytes() as i64);
    Ok(())
}

/// The last committed entry, if there is one.
pub(super) type CommittedLogId = Option<LogId>;

/// A batch under construction.
#[derive(Default)]
struct LogWriteBatch {
    writes: WriteBatch,
    /// Whether the batch contains anything that must survive a power failure.
    sync: bool,
    entries: usize,
    bytes: u64,
    vote: Option<Vote>,
    /// The latest committed position.
    committed: Option<CommittedLogId>,
    /// The position at which the first entry starts, if a purge had to look it up.
    start_bytes: Option<u64>,
}

impl LogWriteBatch {
    fn add(&mut self, shared: &LogCore, work: &LogChange) -> Result<(), Error> {
        self.sync |= match work {
            LogChange::Append { .. } => !planted!("append-without-fsync"),
            LogChange::Vote(_) => !planted!("vote-without-fsync"),
            LogChange::Truncate { .. } | LogChange::Purge { .. } | LogChange::Sync => true,
        };
        self.bytes += work.bytes();
        match work {
            LogChange::Append { entries, begins_at, .. } => {
                let mut position = *begins_at;
                for entry in entries {
                    position += entry_bytes(entry);
                    self.writes.put(
                        ENTRY,
                        entry_key(entry.log_id.index()),
                        encode_entry(entry, position),
                    );
                }
                self.entries += entries.len();
            }
            LogChange::Vote(vote) => {
                self.writes.put(META, VOTE, encode_vote(vote));
                self.vote = Some(*vote);
            }
            LogChange::Truncate { .. } if planted!("truncation-in-memory-only") => {}
            LogChange::Truncate { from, to } => {
                self.writes.delete_range(ENTRY, entry_key(*from), entry_key(*to))
            }
            LogChange::Purge { upto, needs_position } => {
                self.purge(shared, *upto, *needs_position)?
            }
            // All earlier writes are already durable.
            LogChange::Sync => {}
        }
        Ok(())
    }

    /// The final guard against losing acknowledged writes: the state must hold them durably.
    fn purge(&mut self, shared: &LogCore, upto: LogId, needs_position: bool) -> Result<(), Error> {
        let durable = (shared.hooks.durable_applied)()?;
        if durable.is_none_or(|durable| durable < upto.index()) {
            return Err(Error::PurgeBeyondDurable { upto: upto.index(), durable });
        }
        let next = upto.index() + 1;
        if needs_position {
            self.start_bytes = Some(read_entry(shared.store.as_ref(), next)?.begins_at());
        }
        self.writes.put(META, PURGED, encode_log_id(&upto));
        Ok(())
    }

    /// Adds the committed position once, after the entries that it refers to.
    fn put_committed(&mut self) {
        match self.committed {
            None => {}
            Some(Some(id)) => self.writes.put(META, COMMITTED, encode_log_id(&id)),
            Some(None) => self.writes.delete(META, COMMITTED),
        }
    }
}
