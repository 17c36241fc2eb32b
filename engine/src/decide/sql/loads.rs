//! Turns a statement that inserts many rows into a *load*, whose rows go to the overlay's bulk
//! writer instead of being staged.
//!
//! The writer takes only rows that satisfy all their keys at once. Any other row is staged, so it
//! fails or waits exactly as in a small statement. Reads do not find the writer's rows, so the load
//! ends before the statement does anything that could see its own writes.

use aerodb_sql::{RowOperation, SqlMeter, SqlResult, SqlType, SqlValue};

use super::host::{HostError, OverlayHost};
use super::keys::changes::DocumentVersion;
use super::keys::constraints::has_foreign_keys;
use super::staging::ProposedRow;
use crate::catalog::sql::{MappedTable, TableKind};
use crate::decide::overlay::index_entries::IndexChangeSet;
use crate::decide::write::target::TargetCollection;
use crate::storage::state::keys;

/// How far a statement has come as a load.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum LoadStage {
    /// It has written nothing.
    #[default]
    Possible,
    /// It has only inserted into this table, and too few rows so far.
    Counting(u32),
    /// It has enough rows, but this table is not marked.
    Unmarked(u32),
    /// The overlay has a bulk writer for this table.
    Running(u32),
    /// All further rows are staged.
    Over,
}

impl OverlayHost<'_, '_> {
    /// Begins or ends the load before a row of `table` is written.
    #[inline]
    pub(super) fn advance_load(&mut self, table: &MappedTable, is_insert: bool) -> SqlResult<()> {
        let id = table.id();
        match self.statement.load {
            LoadStage::Over => Ok(()),
            LoadStage::Possible if is_insert && self.writer.overlay.spill.is_allowed => {
                self.statement.load = LoadStage::Counting(id);
                Ok(())
            }
            LoadStage::Running(loaded) if is_insert && loaded == id => Ok(()),
            LoadStage::Counting(counted) | LoadStage::Unmarked(counted)
                if is_insert && counted == id =>
            {
                let rows_min = self.writer.overlay.choose_load_rows_min();
                if self.statement.constraints.write_count <= rows_min {
                    return Ok(());
                }
                self.attempt(|host| host.try_begin_load(table))
            }
            _ => self.end_load().map_err(|failure| self.abort(failure)),
        }
    }

    fn try_begin_load(&mut self, table: &MappedTable) -> Result<(), HostError> {
        let id = table.id();
        if self.statement.load == LoadStage::Counting(id) {
            if !self.can_load(table)? {
                self.statement.load = LoadStage::Over;
                return Ok(());
            }
            self.statement.load = LoadStage::Unmarked(id);
            // A trigger could run for long, while other writers wait for the table.
            if self.schema.catalog().triggers(&table.table).iter().all(|it| !it.runs_function()) {
                let marked = self.writer.overlay.mark_if_empty(id);
                self.applied.take();
                marked.map_err(|failure| self.abort(failure))?;
            }
        }
        if self.writer.overlay.hidden.has_marked(id) {
            self.writer.overlay.begin_load(id)?;
            self.statement.load = LoadStage::Running(id);
        }
        Ok(())
    }

    /// Whether no policy reads the new rows of `table`, and equal keys have equal encodings. The
    /// writer compares only those.
    fn can_load(&self, table: &MappedTable) -> Result<bool, HostError> {
        let overlay = &*self.writer.overlay;
        let columns = &table.table.definition.columns;
        let has_inexact_id = table.id_column().is_some_and(|at| {
            let key_type = &columns[at].column_type;
            matches!(key_type, SqlType::Numeric(None) | SqlType::Float4 | SqlType::Float8)
        });
        // An index does not tell JSON `null` from `NULL`.
        let is_json = |field: &str| {
            let mut stored = table.columns.iter().zip(columns);
            stored.any(|(storage, column)| {
                storage.field == field
                    && matches!(column.column_type, SqlType::Json | SqlType::Jsonb)
            })
        };
        let mut indexes = overlay.catalog().indexes(table.id()).iter();
        let has_json_key =
            indexes.any(|it| it.definition.unique && it.members.names().any(is_json));
        Ok(table.kind == TableKind::Collection
            && !table.table.definition.is_schemaless
            && !table.is_in_partition_tree()
            && !has_inexact_id
            && !has_json_key
            && self.is_in_statement_that_spills()
            && overlay.supports_load(table.id())
            && !self.has_conditions(table, RowOperation::Insert)?)
    }

    /// Inserts `row` into the table of the running load.
    pub(super) fn load_row(
        &mut self,
        table: &MappedTable,
        target: &TargetCollection,
        row: ProposedRow,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let Some((changes, free)) = self.writer.overlay.index_loaded_row(&row.id, &row.record)
        else {
            // The ordinary checks must find the rows that this one may collide with.
            self.end_load().map_err(|failure| self.abort(failure))?;
            self.claim_primary_key(table, target, &row, values, meter)?;
            return self.stage_proposed(target, row);
        };
        if !free.id {
            self.claim_primary_key(table, target, &row, values, meter)?;
        }
        self.validate_proposed(target, &row)?;
        if self.writer.overlay.can_buffer_row(target.id, &row.id, &row.record)
            && (free.values || self.are_values_free(target.id, &row, &changes, meter)?)
            && self.satisfies_foreign_keys(target.id, &row, meter)?
        {
            return Ok(self.writer.overlay.buffer_row(&row.id, &row.record, &changes)?);
        }
        self.stage_validated(target.id, row);
        Ok(())
    }

    /// Whether no other row has one of the unique values of the new `row`.
    fn are_values_free(
        &self,
        table: u32,
        row: &ProposedRow,
        changes: &IndexChangeSet,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        let catalog = self.writer.overlay.catalog();
        for key in changes.list_claimed() {
            let mut indexes = catalog.indexes(table).iter();
            let Some(index) = indexes.find(|it| Some(it.definition.id) == keys::entry_index(key))
            else {
                return Ok(false);
            };
            if !self.is_inserted_key_free((table, index), keys::index_parts(key), &row.id, meter)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the rows that the new `row` references exist.
    fn satisfies_foreign_keys(
        &mut self,
        table: u32,
        row: &ProposedRow,
        meter: &mut SqlMeter,
    ) -> Result<bool, HostError> {
        if !has_foreign_keys(self.writer.overlay.catalog(), table) {
            return Ok(true);
        }
        self.has_referenced_rows(table, DocumentVersion::new(&row.id, row.record.clone()), meter)
    }
}
