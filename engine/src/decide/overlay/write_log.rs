//! The undo log of the current command's writes. It implements nested savepoints, and lets scans
//! and policy lookups read documents as they were at the start of a statement. A *position* is an
//! index into it.
//!
//! The log starts with the first statement or savepoint, so other commands do not pay for it.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use aerodb_sql::{AccessedObject, RowVisibility};

use super::Overlay;
use super::checkpoint::RECORD_BYTES;
use super::earlier_keys::EarlierKeyCache;
use super::messages::MessageTotals;
use super::spill::measure_body;
use crate::base::hash_maps::DocRef;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::keys;
use crate::storage::state::record::DocumentRecord;

/// The log of one command.
#[derive(Default)]
pub(super) struct WriteLog {
    pub(super) is_started: bool,
    pub(super) writes: Vec<LoggedWrite>,
    /// The position at which the current statement began.
    statement_start: usize,
    /// The committed state that the current statement reads, if a cursor has kept an earlier one.
    pub(super) earlier_view: Option<Arc<StateView>>,
    /// How often DDL has discarded the log, which invalidates its positions.
    pub(super) generation: u64,
    /// The lowest position that a rollback has returned to since the last call of
    /// [`Overlay::take_rollback_position`].
    rolled_back_to: Cell<Option<usize>>,
    /// The target of [`Overlay::roll_back`].
    savepoint: Option<OverlaySavepoint>,
    pub(super) earlier_keys: RefCell<EarlierKeyCache>,
}

/// One write of a document.
#[derive(Clone)]
pub(super) struct LoggedWrite {
    /// The document's position among the staged ones.
    pub(super) document: usize,
    pub(super) before: Option<DocumentRecord>,
    pub(super) after: Option<DocumentRecord>,
    /// The position of the document's previous write.
    pub(super) previous: Option<usize>,
    /// The size of the writes up to this one, without those that a spill has examined.
    pub(super) total_bytes: usize,
}

impl WriteLog {
    /// The [`LoggedWrite::total_bytes`] before `position`.
    pub(super) fn measure(&self, position: usize) -> usize {
        position.checked_sub(1).map_or(0, |last| self.writes[last].total_bytes)
    }

    pub(super) fn push(
        &mut self,
        document: usize,
        before: Option<DocumentRecord>,
        after: Option<DocumentRecord>,
        previous: Option<usize>,
    ) {
        let bytes = RECORD_BYTES + measure_body(before.as_ref()) + measure_body(after.as_ref());
        let total_bytes = self.measure(self.writes.len()) + bytes;
        self.writes.push(LoggedWrite { document, before, after, previous, total_bytes });
    }
}

/// A position in one generation of the log.
#[derive(Clone, Copy, Default)]
pub(in crate::decide) struct LogPosition {
    pub(super) generation: u64,
    pub(in crate::decide) writes: usize,
}

/// A savepoint: the extent of the undo log, hidden batches, messages and staged documents.
#[derive(Clone, Copy)]
pub(in crate::decide) struct OverlaySavepoint {
    pub(in crate::decide) position: LogPosition,
    hidden_batches: usize,
    messages: [MessageTotals; 2],
    documents: usize,
    bytes: usize,
}

/// A write's collection, and the document before and after it.
type WriteVersions<'a> = (u32, Option<&'a DocumentRecord>, Option<&'a DocumentRecord>);

impl Overlay {
    /// Starts logging, unless it has already started. Each document that is already staged counts
    /// as one write, so position 0 is always the state before the command.
    pub(super) fn start_log(&mut self) {
        if std::mem::replace(&mut self.log.is_started, true) {
            return;
        }
        for (document, staged) in self.staged.values_mut().enumerate() {
            staged.last_write = Some(document);
            self.log.push(document, staged.base.clone(), staged.now.clone(), None);
        }
    }

    /// Begins a statement, and returns the start of the previous or enclosing one.
    pub(in crate::decide) fn begin_statement(&mut self) -> usize {
        self.start_log();
        std::mem::replace(&mut self.log.statement_start, self.log.writes.len())
    }

    /// Returns to the enclosing statement that began at `start`.
    pub(in crate::decide) fn resume_statement(&mut self, start: usize) {
        self.log.statement_start = start.min(self.log.writes.len());
        self.log.earlier_keys.get_mut().retain(|space, _| space.statement_start <= start);
    }

    /// The collection and ID of the current statement's write with this number, counted from 0.
    pub(super) fn find_statement_write(&self, number: usize) -> Option<(u32, &str)> {
        let document = if self.log.is_started {
            self.log.writes.get(self.log.statement_start + number)?.document
        } else {
            number
        };
        let ((collection, id), _) = self.staged.get_index(document)?;
        Some((*collection, id.as_str()))
    }

    /// The position at which the current statement began.
    pub(in crate::decide) fn statement_start(&self) -> usize {
        self.log.statement_start
    }

    /// The document as it was before the current statement.
    pub(in crate::decide) fn before_statement(
        &self,
        collection: u32,
        id: &str,
    ) -> Result<Option<DocumentRecord>, Error> {
        let in_partition =
            self.search_partitions(collection, |it| self.before_statement(it, id))?;
        if in_partition.is_some() {
            return Ok(in_partition);
        }
        let staged = self.staged.get(&DocRef(collection, id));
        if let Some(write) = staged.and_then(|it| self.find_visible_write(it.last_write)) {
            return Ok(write.after.clone());
        }
        match (&self.log.earlier_view, staged) {
            (Some(view), _) => {
                let key = keys::doc(collection, id.as_bytes());
                if let Some(state) = &self.detached {
                    state.snapshot.record_document(&key)?;
                }
                let stored = view.read_stored_document(&key)?;
                self.catalog().upgrade_record(collection, stored)
            }
            (None, Some(staged)) => Ok(staged.base.clone()),
            (None, None) => self.read_decided(collection, id),
        }
    }

    /// Whether the current statement sees another version of the document than the stored one.
    pub(in crate::decide) fn is_changed_before_statement(&self, collection: u32, id: &str) -> bool {
        let staged = self.staged.get(&DocRef(collection, id));
        staged.is_some_and(|it| self.find_visible_write(it.last_write).is_some())
            || self.is_pending(collection, id)
    }

    /// How many of the command's writes of the document are visible.
    pub(in crate::decide) fn count_own_writes(
        &self,
        collection: u32,
        id: &str,
        visibility: RowVisibility,
    ) -> usize {
        let Some(staged) = self.staged.get(&DocRef(collection, id)) else { return 0 };
        if visibility == RowVisibility::Latest {
            return staged.write_count;
        }
        if self.find_visible_write(staged.last_write).is_none() {
            return 0;
        }
        let writes = std::iter::successors(staged.last_write, |at| self.log.writes[*at].previous);
        staged.write_count - writes.take_while(|at| *at >= self.log.statement_start).count()
    }

    /// Follows a document's writes back to the latest one before the current statement.
    fn find_visible_write(&self, last_write: Option<usize>) -> Option<&LoggedWrite> {
        let mut writes = std::iter::successors(last_write, |at| self.log.writes[*at].previous);
        writes.find(|at| *at < self.log.statement_start).map(|at| &self.log.writes[at])
    }

    /// The writes between two positions, in order.
    pub(in crate::decide) fn list_writes(
        &self,
        positions: std::ops::Range<usize>,
    ) -> impl DoubleEndedIterator<Item = WriteVersions<'_>> {
        self.log.writes[positions].iter().filter_map(|write| {
            let ((collection, _), _) = self.staged.get_index(write.document)?;
            Some((*collection, write.before.as_ref(), write.after.as_ref()))
        })
    }

    /// The lowest position that a rollback has returned to since the last call.
    pub(in crate::decide) fn take_rollback_position(&self) -> Option<usize> {
        self.log.rolled_back_to.take()
    }

    /// The current state, for [`Overlay::roll_back_to`].
    pub(in crate::decide) fn create_savepoint(&mut self) -> OverlaySavepoint {
        self.start_log();
        OverlaySavepoint {
            position: LogPosition {
                generation: self.log.generation,
                writes: self.log.writes.len(),
            },
            hidden_batches: self.hidden.batches.len(),
            messages: self.messages.totals,
            documents: self.staged.len(),
            bytes: self.staged_bytes,
        }
    }

    /// Undoes what the command has staged since `savepoint`. Later savepoints become invalid.
    pub(in crate::decide) fn roll_back_to(&mut self, savepoint: OverlaySavepoint) {
        self.discard_load();
        self.roll_back_batches(savepoint.hidden_batches);
        self.messages.roll_back_to(savepoint.messages);
        if savepoint.position.writes < self.log.writes.len() {
            self.log.earlier_keys.get_mut().clear();
        }
        for write in self.log.writes.drain(savepoint.position.writes..).rev() {
            let Some((key, staged)) = self.staged.get_index_mut(write.document) else { continue };
            (staged.now, staged.last_write) = (write.before, write.previous);
            staged.write_count = staged.write_count.saturating_sub(1);
            if let Some(accesses) = &mut self.sql.accesses {
                accesses.add_write(AccessedObject::Table(key.0));
            }
            let is_changed = || write.previous.is_some() || self.documents.contains_key(key);
            self.changed_keys.get_mut().invalidate(key.0, &key.1, is_changed);
        }
        self.staged.truncate(savepoint.documents);
        self.staged_bytes = savepoint.bytes;
        let log = &mut self.log;
        log.statement_start = log.statement_start.min(savepoint.position.writes);
        let earlier = log.rolled_back_to.get().unwrap_or(usize::MAX);
        log.rolled_back_to.set(Some(earlier.min(savepoint.position.writes)));
    }

    /// From here on [`Overlay::roll_back`] undoes what the command stages.
    pub(in crate::decide) fn set_savepoint(&mut self) {
        self.log.savepoint = Some(self.create_savepoint());
    }

    /// Undoes what the command has staged since [`Overlay::set_savepoint`].
    pub(in crate::decide) fn roll_back(&mut self) {
        if let Some(savepoint) = self.log.savepoint.take() {
            self.roll_back_to(savepoint);
        }
    }
}
