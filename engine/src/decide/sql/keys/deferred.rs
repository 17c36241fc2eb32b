//! Deferrable unique and foreign keys. A statement sets aside the writes whose checks it skips, and
//! these are checked again when the command ends.
//!
//! Checks read the current documents, so a write that was rolled back can safely stay queued.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    RowOperation, SpoolTarget, SpooledList, SqlError, SqlMeter, SqlResult, StatementHost,
};

use super::changes::DocumentChange;
use crate::decide::base::error::DecideError;
use crate::decide::sql::host::{HostError, OverlayHost};
use crate::decide::sql::native::refuse_sql;
use crate::decide::sql::with_session;
use crate::decide::write::writer::OverlayWriter;

/// The modes that `SET CONSTRAINTS` has set, for all constraints and by name. True means deferred.
#[derive(Clone, Default)]
pub(in crate::decide::sql) struct ConstraintModes {
    all: Option<bool>,
    named: BTreeMap<String, bool>,
}

impl ConstraintModes {
    /// Whether the constraint `name` is deferred, if a statement has decided that.
    pub(in crate::decide::sql) fn find(&self, name: &str) -> Option<bool> {
        self.named.get(name).copied().or(self.all)
    }
}

/// The checks that wait for the end of the command.
#[derive(Clone, Default)]
pub(in crate::decide) struct DeferredChecks {
    pub(in crate::decide::sql) modes: ConstraintModes,
    changes: SpooledList<Arc<DocumentChange>>,
}

/// The modes and the number of deferred checks at a savepoint of an interactive transaction.
pub(in crate::decide) struct DeferredSavepoint {
    modes: ConstraintModes,
    count: usize,
}

impl DeferredChecks {
    pub(in crate::decide) fn has_checks(&self) -> bool {
        !self.changes.is_empty()
    }

    pub(in crate::decide) fn create_savepoint(&self) -> DeferredSavepoint {
        DeferredSavepoint { modes: self.modes.clone(), count: self.changes.len() }
    }

    pub(in crate::decide) fn roll_back_to(&mut self, savepoint: &DeferredSavepoint) {
        self.modes.clone_from(&savepoint.modes);
        self.changes.truncate(savepoint.count);
    }

    /// The memory of the checks, in a transaction that may spill.
    pub(in crate::decide) fn measure_memory(&self) -> usize {
        self.changes.measure_memory()
    }

    /// Returns the checks of the writes to `tables`, and the others.
    fn partition(
        &self,
        tables: &BTreeSet<u32>,
        spool: Option<SpoolTarget<'_>>,
    ) -> SqlResult<(Self, Self)> {
        let mut selected = Self { modes: self.modes.clone(), changes: SpooledList::default() };
        let mut others = selected.clone();
        let mut changes = self.changes.clone();
        for at in 0..changes.len() {
            let change = changes.read(at)?;
            let part =
                if tables.contains(&change.collection) { &mut selected } else { &mut others };
            part.changes.push(change.clone());
            part.changes.overflow(spool)?;
        }
        Ok((selected, others))
    }
}

impl OverlayHost<'_, '_> {
    /// Sets `change` aside until the command ends.
    pub(in crate::decide::sql) fn defer_check(
        &mut self,
        change: &Arc<DocumentChange>,
    ) -> SqlResult<()> {
        let overlay = &mut *self.writer.overlay;
        let changes = &mut overlay.sql.deferred.changes;
        if changes.recent().last().is_none_or(|last| !Arc::ptr_eq(last, change)) {
            changes.push(change.clone());
        }
        if !overlay.spill.is_allowed {
            return Ok(());
        }
        let mut changes = std::mem::take(changes);
        let result = changes.overflow(overlay.find_spool());
        overlay.sql.deferred.changes = changes;
        result
    }

    /// Whether the constraint `name` of `table` is deferred. `removal` is the write that has
    /// removed a referenced key, if that is the reason for the check.
    pub(in crate::decide::sql) fn is_deferred(
        &self,
        table: u32,
        name: &str,
        removal: Option<RowOperation>,
    ) -> bool {
        let Some(deferral) = self.schema.table(table).and_then(|it| it.deferrable.get(name)) else {
            return false;
        };
        // As in PostgreSQL, `RESTRICT` is never deferred.
        let is_restricted = match removal {
            Some(RowOperation::Delete) => deferral.restricts_delete,
            Some(_) => deferral.restricts_update,
            None => false,
        };
        let mode = self.writer.overlay.sql.deferred.modes.find(name);
        !is_restricted && mode.unwrap_or(deferral.is_initially_deferred)
    }

    /// Runs `SET CONSTRAINTS`.
    pub(in crate::decide::sql) fn change_modes(
        &mut self,
        names: &[String],
        is_deferred: bool,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let modes = &mut self.writer.overlay.sql.deferred.modes;
        if names.is_empty() {
            *modes = ConstraintModes { all: Some(is_deferred), named: BTreeMap::new() };
        }
        for name in names {
            meter.spend(self.schema.tables().count())?;
            let mut triggers = self.schema.catalog().all_triggers();
            if self.schema.tables().any(|it| it.deferrable.contains_key(name))
                || triggers.any(|it| it.is_deferrable() && it.name() == name)
            {
                modes.named.insert(name.clone(), is_deferred);
            } else if is_deferred {
                let message = format!("\"{name}\" is not a deferrable constraint");
                return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message).into());
            }
        }
        if is_deferred { Ok(()) } else { self.check_pending(meter) }
    }

    /// Checks the postponed writes against the constraints that are now immediate. The writes stay
    /// queued, because a rollback to a savepoint can make them invalid again.
    fn check_pending(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        let mut changes = std::mem::take(&mut self.writer.overlay.sql.deferred.changes);
        self.begin_statement();
        self.statement.constraints.is_rechecking = true;
        let result =
            (0..changes.len()).try_for_each(|at| self.check_again(changes.read(at)?, meter));
        self.end_statement();
        self.writer.overlay.sql.deferred.changes = changes;
        result
    }

    fn check_again(
        &mut self,
        change: &Arc<DocumentChange>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        meter.spend(1)?;
        self.check_unique_keys(change, meter)?;
        let tasks = self.list_key_tasks(change, meter, |_, _, _| true)?;
        tasks.iter().try_for_each(|task| self.check_key(task, meter))
    }
}

impl OverlayWriter<'_> {
    /// Runs the deferred checks of the writes to `tables` now. The others stay deferred.
    pub(in crate::decide) fn check_deferred_writes(
        &mut self,
        tables: &BTreeSet<u32>,
    ) -> Result<(), DecideError> {
        if tables.is_empty() {
            return Ok(());
        }
        let parts = self.overlay.sql.deferred.partition(tables, self.overlay.find_spool());
        let (selected, others) = parts.map_err(refuse_sql)?;
        self.overlay.sql.deferred = selected;
        let result = self.check_deferred_constraints();
        self.overlay.sql.deferred = others;
        result
    }

    /// Runs the checks that the command has deferred.
    pub(in crate::decide) fn check_deferred_constraints(&mut self) -> Result<(), DecideError> {
        if self.overlay.sql.deferred.changes.is_empty() {
            return Ok(());
        }
        let result = with_session(self, |session| session.set_constraints(&[], false));
        self.overlay.sql.deferred = DeferredChecks::default();
        result
    }
}
