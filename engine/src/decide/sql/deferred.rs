//! Deferrable unique and foreign keys. A statement sets aside the writes whose checks it skips, and
//! these are checked again when the command ends.
//!
//! Checks read the current documents, so a write that was rolled back can safely stay queued.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{RowOperation, SqlError, SqlHost, SqlMeter};

use super::constraints::RowChange;
use super::foreign_keys::KeyChange;
use super::host::{HostError, OverlayHost};
use super::with_session;
use crate::decide::DecideError;
use crate::decide::writer::OverlayWriter;

/// The modes that `SET CONSTRAINTS` has set, for all constraints and by name. True means deferred.
#[derive(Clone, Default)]
pub(super) struct ConstraintModes {
    all: Option<bool>,
    named: BTreeMap<String, bool>,
}

/// The checks that wait for the end of the command.
#[derive(Default)]
pub(super) struct DeferredChecks {
    pub(super) modes: ConstraintModes,
    pub(super) rows: Vec<(u32, String, RowChange)>,
    pub(super) keys: Vec<KeyChange>,
}

impl OverlayHost<'_, '_> {
    /// Whether the constraint `name` of `table` is deferred. `removal` is the write that has
    /// removed a referenced key, if that is the reason for the check.
    pub(super) fn is_deferred(
        &self,
        table: u32,
        name: &str,
        removal: Option<RowOperation>,
    ) -> bool {
        let Some(deferral) = self.schema.table(table).and_then(|it| it.layout.deferrable.get(name))
        else {
            return false;
        };
        // As in PostgreSQL, `RESTRICT` is never deferred.
        let is_restricted = match removal {
            Some(RowOperation::Delete) => deferral.restricts_delete,
            Some(_) => deferral.restricts_update,
            None => false,
        };
        let ConstraintModes { all, named } = &self.writer.overlay.sql.deferred.modes;
        !is_restricted
            && named.get(name).copied().or(*all).unwrap_or(deferral.is_initially_deferred)
    }

    /// Runs `SET CONSTRAINTS`.
    pub(super) fn change_modes(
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
            if self.schema.tables().any(|it| it.layout.deferrable.contains_key(name)) {
                modes.named.insert(name.clone(), is_deferred);
            } else if is_deferred {
                let message = format!("\"{name}\" is not a deferrable unique or foreign key");
                return Err(SqlError::new("42809", message).into());
            }
        }
        if is_deferred { Ok(()) } else { self.check_pending(meter) }
    }

    /// Checks the postponed writes against the constraints that are now immediate. The writes stay
    /// queued, because a rollback to a savepoint can make them invalid again.
    fn check_pending(&mut self, meter: &mut SqlMeter) -> Result<(), HostError> {
        let DeferredChecks { rows, keys, .. } = &self.writer.overlay.sql.deferred;
        let (row_count, key_count) = (rows.len(), keys.len());
        meter.spend(row_count + key_count)?;
        let (rows, keys) = (rows.clone(), keys.clone());
        self.begin_statement();
        self.statement.writes.changes.extend(rows);
        self.statement.keys.changes.extend(keys);
        // This flag makes `check_statement` check references with `ON DELETE` actions too.
        self.statement.writes.is_cascading = true;
        let result = self.check_statement(meter).and_then(|()| self.check_keys(meter));
        self.end_statement();
        // The checks have queued the writes that are still deferred a second time. Drop those
        // copies.
        self.writer.overlay.sql.deferred.rows.truncate(row_count);
        self.writer.overlay.sql.deferred.keys.truncate(key_count);
        result
    }
}

impl OverlayWriter<'_> {
    /// Whether the native reference `index` of `collection` is `INITIALLY DEFERRED`.
    pub(in crate::decide) fn defers_reference(&self, collection: u32, index: &str) -> bool {
        let table = self.overlay.catalog().sql().table(collection);
        table
            .and_then(|it| it.layout.deferrable.get(it.constraint_name(index)))
            .is_some_and(|it| it.is_initially_deferred)
    }

    /// Whether a deferrable reference has `ON DELETE RESTRICT`, which is never deferred.
    pub(in crate::decide) fn restricts_delete(&self, collection: u32, index: &str) -> bool {
        let table = self.overlay.catalog().sql().table(collection);
        table
            .and_then(|it| it.layout.deferrable.get(it.constraint_name(index)))
            .is_some_and(|it| it.restricts_delete)
    }

    /// Checks the references of a document again when the command ends.
    pub(in crate::decide) fn defer_checks(&mut self, (collection, id): (u32, String)) {
        self.overlay.sql.deferred.rows.push((collection, id, RowChange::Written { before: None }));
    }

    /// Runs the deferred checks of the writes to `tables` now. The others stay deferred.
    pub(in crate::decide) fn check_deferred_writes(
        &mut self,
        tables: &BTreeSet<u32>,
    ) -> Result<(), DecideError> {
        let all = &mut self.overlay.sql.deferred;
        let others = DeferredChecks {
            modes: all.modes.clone(),
            rows: all.rows.extract_if(.., |(table, ..)| !tables.contains(table)).collect(),
            keys: all.keys.extract_if(.., |change| !tables.contains(&change.table)).collect(),
        };
        let result = self.check_deferred_constraints();
        self.overlay.sql.deferred = others;
        result
    }

    /// Runs the checks that the command has deferred.
    pub(in crate::decide) fn check_deferred_constraints(&mut self) -> Result<(), DecideError> {
        let DeferredChecks { rows, keys, .. } = &self.overlay.sql.deferred;
        if rows.is_empty() && keys.is_empty() {
            return Ok(());
        }
        let result = with_session(self, |session| session.set_constraints(&[], false));
        self.overlay.sql.deferred = DeferredChecks::default();
        result
    }
}
