//! Fires statement-level triggers and deferred row triggers.
//!
//! A trigger is identified by its position in its table's trigger list. A statement is queued among
//! the row events as a [`RowChange`] that has neither an old nor a new row.

use std::sync::Arc;

use super::{RowChange, RowEvent, matches_trigger_event};
use crate::{
    RowOperation, RowType, SqlResult, SqlSession, SqlTable, SqlType, SqlValue, TableField,
};

impl RowChange {
    /// The change that stands for a whole statement.
    pub(super) fn for_statement(table: &Arc<SqlTable>, operation: RowOperation) -> Self {
        Self { table: table.clone(), operation, old: SqlValue::Null, new: SqlValue::Null }
    }

    pub(super) fn is_statement(&self) -> bool {
        self.old.is_null() && self.new.is_null()
    }

    fn has_same_target(&self, other: &Self) -> bool {
        self.operation == other.operation && Arc::ptr_eq(&self.table, &other.table)
    }
}

impl SqlSession<'_> {
    /// The positions of the statement triggers that fire for `statement`.
    pub(super) fn select_statement_triggers(
        &mut self,
        statement: &RowChange,
        assigned: &[&TableField],
        is_before: bool,
    ) -> SqlResult<Vec<usize>> {
        let mut selected = Vec::new();
        for (at, trigger) in self.catalog.triggers(&statement.table).iter().enumerate() {
            if !trigger.syntax.firing.is_per_row
                && trigger.syntax.is_before == is_before
                && matches_trigger_event(trigger, &statement.table, statement.operation, assigned)
                && self.meets_condition(trigger, statement)?
            {
                selected.push(at);
            }
        }
        Ok(selected)
    }

    /// Fires the BEFORE triggers of a statement and queues its AFTER triggers, once for each table
    /// and operation.
    pub(super) fn begin_writes(
        &mut self,
        (table, operation): (&Arc<SqlTable>, RowOperation),
        assigned: &[&TableField],
        events: &mut Vec<RowEvent>,
    ) -> SqlResult<()> {
        if self.catalog.triggers(table).iter().all(|it| it.syntax.firing.is_per_row) {
            return Ok(());
        }
        self.meter.spend(1 + events.len() / 16)?;
        let statement = RowChange::for_statement(table, operation);
        if events.iter().any(|(it, _)| it.is_statement() && it.has_same_target(&statement)) {
            return Ok(());
        }
        let before = self.select_statement_triggers(&statement, assigned, true)?;
        self.fire_for_statement(&statement, &before, &[])?;
        let after = self.select_statement_triggers(&statement, assigned, false)?;
        events.push((statement, after));
        Ok(())
    }

    /// Fires the triggers at `positions`. Their transition tables are taken from `events`.
    pub(super) fn fire_for_statement(
        &mut self,
        statement: &RowChange,
        positions: &[usize],
        events: &[RowEvent],
    ) -> SqlResult<()> {
        let rows_type = SqlType::Row(statement.table.row_type.clone()).to_array();
        for at in positions {
            let trigger = &self.catalog.triggers(&statement.table)[*at];
            let (mut fields, mut tables) = (Vec::new(), Vec::new());
            for (name, is_new) in &trigger.syntax.firing.transitions {
                self.meter.spend(events.len())?;
                let changes = events.iter().map(|event| &event.0);
                let rows = changes
                    .filter(|change| change.has_same_target(statement))
                    .map(|change| if *is_new { &change.new } else { &change.old })
                    .filter(|row| !row.is_null());
                tables.push(SqlValue::array(rows.cloned().collect()));
                fields.push((name.clone(), rows_type.clone()));
            }
            self.fire_trigger(trigger, statement, SqlValue::row(&RowType::new(fields)?, tables))?;
        }
        Ok(())
    }

    /// Fires the AFTER row trigger at position `at`, or queues it if it is deferred.
    pub(super) fn fire_after_row(&mut self, change: &RowChange, at: usize) -> SqlResult<()> {
        let trigger = &self.catalog.triggers(&change.table)[at];
        if trigger.syntax.firing.is_deferred {
            self.deferred_triggers.push((change.clone(), at));
            return Ok(());
        }
        self.fire_trigger(trigger, change, SqlValue::Null).map(drop)
    }

    /// Fires the deferred triggers, including those that they queue.
    pub(crate) fn fire_deferred(&mut self) -> SqlResult<()> {
        while !self.deferred_triggers.is_empty() {
            for (change, at) in std::mem::take(&mut self.deferred_triggers) {
                let trigger = &self.catalog.triggers(&change.table)[at];
                self.fire_trigger(trigger, &change, SqlValue::Null)?;
            }
        }
        Ok(())
    }
}
