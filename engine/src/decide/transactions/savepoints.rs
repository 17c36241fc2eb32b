//! The savepoints of an interactive transaction. They cover its rows, definitions, deferred work
//! and locks. Each request also runs in a savepoint of its own, so that it can be undone and
//! repeated.
//!
//! A savepoint is normally a position in the overlay's undo log. DDL discards that log, so
//! it is preceded by a *checkpoint*: a copy of the staged rows and the log. A rollback restores the
//! checkpoint first, and then undoes the writes between the savepoint and the checkpoint.

use aerodb_sql::SessionState;

use crate::decide::detached::definitions::DefinitionSteps;
use crate::decide::detached::open_run::OpenRun;
use crate::decide::locks::{PrivateChanges, UsedSequences};
use crate::decide::overlay::{CatalogSavepoint, OverlayCheckpoint, OverlaySavepoint};
use crate::decide::sql::{DeferredChecks, DeferredSavepoint};

/// The memory that is counted for a savepoint, besides its catalog and its checkpoint.
const SAVEPOINT_BYTES: usize = 2_048;

/// The state before a change that the undo log does not cover.
struct RunCheckpoint {
    overlay: OverlayCheckpoint,
    deferred: DeferredChecks,
    definitions: Option<DefinitionSteps>,
    bytes: usize,
}

struct RunSavepoint {
    overlay: OverlaySavepoint,
    catalog: Option<CatalogSavepoint>,
    /// The provisional revision in the records of `catalog`.
    revision: u64,
    deferred: DeferredSavepoint,
    session: SessionState,
    sequences: UsedSequences,
    /// The changes of private sequences between this savepoint and the next.
    private: PrivateChanges,
    lock_count: usize,
    /// The first checkpoint between this savepoint and the next.
    checkpoint: Option<Box<RunCheckpoint>>,
}

impl RunSavepoint {
    fn measure_memory(&self) -> usize {
        SAVEPOINT_BYTES
            + self.catalog.as_ref().map_or(0, CatalogSavepoint::measure_memory)
            + self.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.bytes)
    }
}

/// The open savepoints, outermost first.
#[derive(Default)]
pub(super) struct SavepointStack {
    savepoints: Vec<RunSavepoint>,
    pub(super) bytes: usize,
    /// The sequence values that a rollback has undone, and that the next request must stage again.
    pub(super) undone_sequences: PrivateChanges,
}

impl SavepointStack {
    pub(super) fn depth(&self) -> usize {
        self.savepoints.len()
    }

    /// The number of locks that the transaction held at the latest savepoint.
    pub(super) fn count_locks(&self) -> usize {
        self.savepoints.last().map_or(0, |latest| latest.lock_count)
    }

    pub(super) fn create(&mut self, run: &mut OpenRun, lock_count: usize) {
        let overlay = &mut run.context.decider.overlay;
        // The rows before the new savepoint cannot leave memory for as long as it exists.
        overlay.spill.savepoint =
            self.savepoints.last().map(|it| it.overlay.position).unwrap_or_default();
        if overlay.is_spilling()
            && let Some(protected) = overlay.find_due_spill(0)
        {
            overlay.spill_after(protected);
        }
        let savepoint = RunSavepoint {
            overlay: overlay.create_savepoint(),
            catalog: overlay.save_catalog(),
            revision: run.context.stamp.revision,
            deferred: overlay.sql.deferred.create_savepoint(),
            session: run.connection.clone(),
            sequences: overlay.locks.sequences.used.clone(),
            private: PrivateChanges::default(),
            lock_count,
            checkpoint: None,
        };
        overlay.spill.savepoint = savepoint.overlay.position;
        self.bytes += savepoint.measure_memory();
        self.savepoints.push(savepoint);
    }

    /// Copies the state that the undo log cannot restore. Call it before DDL, and before the
    /// deferred checks of the commit.
    pub(super) fn create_checkpoint(&mut self, run: &OpenRun) {
        let overlay = &run.context.decider.overlay;
        self.keep_checkpoint(Box::new(RunCheckpoint {
            overlay: overlay.create_checkpoint(),
            deferred: overlay.sql.deferred.clone(),
            definitions: run.definitions.clone(),
            bytes: overlay.measure_memory(),
        }));
    }

    /// Attaches `checkpoint` to the latest savepoint, unless that has an earlier one.
    fn keep_checkpoint(&mut self, checkpoint: Box<RunCheckpoint>) {
        if let Some(latest) = self.savepoints.last_mut().filter(|it| it.checkpoint.is_none()) {
            self.bytes += checkpoint.bytes;
            latest.checkpoint = Some(checkpoint);
        }
    }

    /// Removes the savepoint at `depth` and the later ones, and keeps their changes.
    pub(super) fn release(&mut self, depth: usize) {
        // The enclosing savepoint inherits the earliest checkpoint, because a rollback to it must
        // now also undo the DDL of the released savepoints.
        let mut first_checkpoint = None;
        let mut private = PrivateChanges::default();
        for savepoint in self.savepoints.drain(depth..) {
            self.bytes -= savepoint.measure_memory();
            first_checkpoint = first_checkpoint.or(savepoint.checkpoint);
            private.append(savepoint.private);
        }
        if let Some(latest) = self.savepoints.last_mut() {
            latest.private.append(private);
        }
        if let Some(checkpoint) = first_checkpoint {
            self.keep_checkpoint(checkpoint);
        }
    }

    /// Takes over the changes that a finished request has made to private sequences.
    pub(super) fn record_sequences(&mut self, changes: PrivateChanges) {
        self.undone_sequences.remove_superseded(&changes);
        if let Some(latest) = self.savepoints.last_mut() {
            latest.private.append(changes);
        }
    }

    /// Like [`Self::undo`], but the work is not repeated, so its sequence values remain.
    pub(super) fn roll_back(&mut self, run: &mut OpenRun) {
        self.undo(run);
        let Some(latest) = self.savepoints.last_mut() else { return };
        let mut undone = std::mem::take(&mut latest.private);
        undone.append(std::mem::take(&mut self.undone_sequences));
        undone.roll_back(run.overlay().catalog());
        self.undone_sequences = undone;
    }

    /// Undoes everything since the latest savepoint, except for taking locks.
    pub(super) fn undo(&mut self, run: &mut OpenRun) {
        let Some(latest) = self.savepoints.last_mut() else { return };
        let overlay = &mut run.context.decider.overlay;
        if let Some(checkpoint) = latest.checkpoint.take() {
            self.bytes -= checkpoint.bytes;
            overlay.restore_checkpoint(checkpoint.overlay);
            overlay.sql.deferred = checkpoint.deferred;
            run.definitions = checkpoint.definitions;
        }
        overlay.roll_back_to(latest.overlay);
        overlay.restore_catalog(latest.catalog.clone());
        overlay.sql.deferred.roll_back_to(&latest.deferred);
        overlay.locks.sequences.used.clone_from(&latest.sequences);
        run.context.stamp.revision = latest.revision;
        run.connection.clone_from(&latest.session);
        if crate::planted!("portal-lost-in-restart") {
            run.connection.portals.retain(&[]);
        }
    }
}
