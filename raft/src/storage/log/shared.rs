//! State shared by the log store, its readers and its writer.

use std::sync::Arc;

use aerodb_engine::kv::KvStore;
use arc_swap::ArcSwap;
use parking_lot::Mutex;

use super::records::{self, StoredEntry};
use super::state::{EntryLocation, EntrySource, MemoryLog, SoleVoterState};
use super::{Error, LogHooks, LogOptions};
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::types::ReplicatedEntry;

pub(super) struct LogCore {
    pub(super) store: Arc<dyn KvStore>,
    pub(super) spawner: Arc<dyn Spawner>,
    pub(super) options: LogOptions,
    pub(super) hooks: LogHooks,
    /// Held only briefly, and never across I/O.
    pub(super) state: Mutex<MemoryLog>,
    /// The part of `state` that can be read without the lock.
    pub(super) sole_voter: Arc<ArcSwap<SoleVoterState>>,
}

/// A request for entries.
#[derive(Clone, Copy)]
pub(super) struct EntryRequest {
    pub(super) from: u64,
    /// The exclusive end of the range.
    pub(super) to: u64,
    /// If `from` was purged, start at the log's first entry instead of reading nothing.
    pub(super) skip_purged: bool,
    /// Size limit in bytes; one entry is always read.
    pub(super) bytes_max: u64,
    pub(super) entries_max: usize,
}

impl LogCore {
    /// Poisons the store with `error` unless it has already failed. Returns the first error.
    pub(super) fn fail(&self, error: Error) -> Error {
        let (is_first, cause) = {
            let mut state = self.state.lock();
            let is_first = state.fail(&error);
            (is_first, state.check().err().unwrap_or(error))
        };
        if is_first {
            (self.hooks.fatal)(&cause.to_string());
        }
        cause
    }

    /// Returns the error that poisoned this store, if any.
    pub(super) fn check(&self) -> Result<(), Error> {
        self.state.lock().check()
    }

    /// Reads consecutive entries, from memory where possible. Retries if the log is truncated
    /// meanwhile, so that the result never mixes entries from before and after a truncation.
    pub(super) async fn read(
        self: &Arc<Self>,
        request: EntryRequest,
    ) -> Result<Vec<ReplicatedEntry>, Error> {
        let EntryRequest { to, bytes_max, entries_max, .. } = request;
        let (mut found, mut next, mut truncations): (Vec<ReplicatedEntry>, u64, u64) =
            (Vec::new(), request.from, 0);
        loop {
            let plan = {
                let state = self.state.lock();
                state.check()?;
                if state.truncations() != truncations {
                    // The log was truncated during the read, so the entries may be inconsistent.
                    // Start over.
                    truncations = state.truncations();
                    found.clear();
                }
                if found.is_empty() {
                    let skipped = if request.skip_purged { state.first() } else { 0 };
                    next = request.from.max(skipped);
                }
                state.read(next, to, bytes_max, entries_max, &mut found)
            };
            let EntrySource::Disk { to: disk_to } = plan else {
                return Ok(found);
            };

            let (shared, from) = (self.clone(), next);
            let read = run_blocking(self.spawner.as_ref(), move || {
                let view = shared.store.snapshot();
                records::read_range(view.as_ref(), from, disk_to, bytes_max, entries_max, found)
            });
            let result = read.await;
            if !self.state.lock().is_read_valid(from, truncations) {
                // The range was purged or truncated meanwhile. Ignore the result, whose missing
                // entries would look like corruption, and start over.
                found = Vec::new();
                continue;
            }
            found = result.map_err(|error| self.fail(error))?;
            next = found.last().map_or(from, |entry| entry.log_id.index() + 1);
            // Stop if a limit was reached. Otherwise continue with the entries in memory.
            if next < disk_to || found.len() >= entries_max {
                return Ok(found);
            }
        }
    }

    /// The location of the entry at `index`, or `None` if it is not in the log.
    pub(super) async fn locate_entry(
        self: &Arc<Self>,
        index: u64,
    ) -> Result<Option<EntryLocation>, Error> {
        loop {
            let truncations = {
                let state = self.state.lock();
                state.check()?;
                if let Some(location) = state.locate_entry(index) {
                    return Ok(Some(location));
                }
                if index < state.first() || index >= state.next_index() {
                    return Ok(None);
                }
                state.truncations()
            };
            let shared = self.clone();
            let read = run_blocking(self.spawner.as_ref(), move || {
                records::read_entry(shared.store.as_ref(), index)
            });
            let result = read.await;
            if self.state.lock().is_read_valid(index, truncations) {
                return result
                    .map(|stored| Some(stored.to_location()))
                    .map_err(|error| self.fail(error));
            }
        }
    }
}

impl StoredEntry {
    fn to_location(&self) -> EntryLocation {
        EntryLocation {
            log_id: self.entry.log_id,
            begins_at: self.begins_at(),
            ends_at: self.position,
        }
    }
}
