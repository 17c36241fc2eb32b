//! Applies a table's SQL defaults, triggers and checks to writes that do not come from SQL, such as
//! those of the document API.
//!
//! The host authorizes and stores these rows itself. It treats a batch of them as one statement,
//! and calls the session for each phase:
//!
//! 1. [`SqlSession::fire_statement_triggers`] for the BEFORE statement triggers.
//! 2. [`SqlSession::prepare_row`] for each row, before it stores the row.
//! 3. [`SqlSession::settle_constraints`] for cascades and constraint checks.
//! 4. [`SqlSession::fire_after_triggers`], and then the AFTER statement triggers.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{PendingWrite, RowChange};
use crate::regex::ActiveRegex;
use crate::{
    ColumnSource, ErrorKind, RowOperation, SqlError, SqlResult, SqlSession, SqlTable, SqlValue,
    StoredRow, TableField,
};

/// A change of one row that does not come from SQL.
#[derive(Clone, Debug)]
pub struct HostWrite {
    /// The table.
    pub table: Arc<SqlTable>,
    /// The stored row; `None` for an insert.
    pub old: Option<StoredRow>,
    /// The new row; `None` for a delete.
    pub new: Option<Vec<SqlValue>>,
    /// The fields that the request names. In an insert, the other columns take their defaults.
    pub assigned: Vec<TableField>,
}

/// The result of [`SqlSession::prepare_row`].
#[derive(Debug)]
pub enum RowVerdict {
    /// The row can be stored if the policies allow it.
    Accepted,
    /// A BEFORE trigger skipped the row.
    Skipped,
    /// The row violates `NOT NULL` or a check. The host reports this only if the policies allow the
    /// row, because a policy violation takes precedence.
    Invalid(SqlError),
}

/// Compiled regular expressions that outlive a session. One request uses many short sessions, and
/// should be charged only once for compiling each expression.
#[derive(Default)]
pub struct RequestRegexes(BTreeMap<String, ActiveRegex>);

impl<'w> PendingWrite<'w> {
    fn from_host(
        (table, assigned): (&'w Arc<SqlTable>, &'w [TableField]),
        old: Option<StoredRow>,
        new: Option<Vec<SqlValue>>,
    ) -> Self {
        let assigned = assigned.iter().collect();
        Self { table, old, new, assigned, is_returned: false, is_cascade: false }
    }
}

impl HostWrite {
    /// The ID of the table and the operation, which the rows of one statement share.
    pub fn target(&self) -> (u32, RowOperation) {
        (self.table.definition.id, PendingWrite::classify(self.old.is_some(), self.new.is_some()))
    }

    /// Whether the table has a statement trigger for this operation.
    pub fn has_statement_triggers(&self, catalog: &crate::SqlCatalog) -> bool {
        let mut triggers = catalog.triggers(&self.table).iter();
        triggers.any(|it| !it.syntax.firing.is_per_row && it.fires_on(self.target().1))
    }

    /// Whether the table has an AFTER trigger for this operation.
    pub fn has_after_triggers(&self, catalog: &crate::SqlCatalog) -> bool {
        let operation = PendingWrite::classify(self.old.is_some(), self.new.is_some());
        let mut triggers = catalog.triggers(&self.table).iter().map(|it| &it.syntax);
        triggers.any(|it| !it.is_before && it.operations.contains(&operation))
    }
}

impl SqlSession<'_> {
    /// Applies defaults, BEFORE row triggers and generated columns to `write.new`, and checks it.
    /// `is_cascade` marks a foreign key action, whose triggers run with the owner's rights.
    pub fn prepare_row(
        &mut self,
        write: &mut HostWrite,
        fires_triggers: bool,
        is_cascade: bool,
        regexes: &mut RequestRegexes,
    ) -> SqlResult<RowVerdict> {
        self.enter_with_regexes(regexes, |session| {
            session.fill_defaults(write)?;
            let (old, new) = (write.old.take(), write.new.take());
            let mut pending = PendingWrite::from_host((&write.table, &write.assigned), old, new);
            pending.is_cascade = is_cascade;
            let is_kept = !fires_triggers || session.fire_before_triggers(&mut pending)?;
            (write.old, write.new) = (pending.old, pending.new);
            if !is_kept {
                return Ok(RowVerdict::Skipped);
            }
            let Some(row) = &mut write.new else { return Ok(RowVerdict::Accepted) };
            session.generate_columns(&write.table, row, write.old.as_ref(), &pending.assigned)?;
            match session.check_row(&write.table, row) {
                Ok(()) => Ok(RowVerdict::Accepted),
                Err(error) if error.kind == ErrorKind::Ordinary => Ok(RowVerdict::Invalid(error)),
                Err(error) => Err(error),
            }
        })
    }

    /// Fires the AFTER triggers of rows that were stored, in their order.
    pub fn fire_after_triggers(
        &mut self,
        writes: Vec<HostWrite>,
        regexes: &mut RequestRegexes,
    ) -> SqlResult<()> {
        self.enter_with_regexes(regexes, |session| {
            for HostWrite { table, old, new, assigned } in writes {
                let write = PendingWrite::from_host((&table, &assigned), old, new);
                let change = write.describe();
                for (at, trigger) in session.catalog.triggers(&table).iter().enumerate() {
                    session.meter.spend(1)?;
                    if write.matches_row_trigger(trigger, false)
                        && session.meets_condition(trigger, &change)?
                    {
                        session.fire_after_row(&change, at)?;
                    }
                }
            }
            Ok(())
        })
    }

    /// Fires the BEFORE or AFTER statement triggers for `writes`, which have the same
    /// [`HostWrite::target`].
    ///
    /// Each trigger must fire once, but a later row can assign new fields and so match another
    /// `UPDATE OF` trigger. The host then calls this again, with the previously assigned fields in
    /// `earlier`, and the triggers that those matched are skipped.
    pub fn fire_statement_triggers(
        &mut self,
        writes: &[HostWrite],
        is_before: bool,
        earlier: Option<&[TableField]>,
        regexes: &mut RequestRegexes,
    ) -> SqlResult<()> {
        let Some(first) = writes.first() else { return Ok(()) };
        self.enter_with_regexes(regexes, |session| {
            let statement = RowChange::for_statement(&first.table, first.target().1);
            let assigned: Vec<_> = writes.iter().flat_map(|write| &write.assigned).collect();
            let mut triggers =
                session.select_statement_triggers(&statement, &assigned, is_before)?;
            if let Some(earlier) = earlier {
                let earlier: Vec<_> = earlier.iter().collect();
                let fired = session.select_statement_triggers(&statement, &earlier, is_before)?;
                triggers.retain(|at| !fired.contains(at));
            }
            let events = writes.iter().filter(|_| !is_before).map(|it| {
                let (old, new) = (it.old.clone(), it.new.clone());
                (
                    PendingWrite::from_host((&first.table, &it.assigned), old, new).describe(),
                    Vec::new(),
                )
            });
            session.fire_for_statement(&statement, &triggers, &events.collect::<Vec<_>>())
        })
    }

    /// Runs the pending cascades and constraint checks of the rows that the host has stored.
    pub fn settle_constraints(&mut self, regexes: &mut RequestRegexes) -> SqlResult<()> {
        self.enter_with_regexes(regexes, |session| {
            let mark = session.host.mark_writes();
            session.host.begin_statement();
            let result = session.finish_statement(mark, Vec::new());
            session.host.end_statement();
            result
        })
    }

    /// Runs `SET CONSTRAINTS` for `names`, or for all constraints if there are none.
    pub fn set_constraints(&mut self, names: &[String], is_deferred: bool) -> SqlResult<()> {
        self.host.set_constraints(names, is_deferred, &mut self.meter)
    }

    /// The row that `values` collides with in the table's unique index at position `index`.
    pub fn find_duplicate(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
    ) -> SqlResult<Option<StoredRow>> {
        self.enter(|session| session.host.find_conflict(table, index, values, &mut session.meter))
    }

    /// Fills the unassigned columns of an insert with their defaults, and clears generated columns.
    fn fill_defaults(&mut self, write: &mut HostWrite) -> SqlResult<()> {
        let Some(row) = &mut write.new else { return Ok(()) };
        for (at, column) in write.table.definition.columns.iter().enumerate() {
            match (&column.source, &write.table.sources[at]) {
                (ColumnSource::Generated(_), _) => row[at] = SqlValue::Null,
                (_, Some(default))
                    if write.old.is_none() && !write.assigned.contains(&TableField::Column(at)) =>
                {
                    row[at] = self.evaluate_standalone(default, &[], &[], &column.column_type)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Runs a top-level call with the request's compiled regular expressions.
    fn enter_with_regexes<T>(
        &mut self,
        regexes: &mut RequestRegexes,
        run: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        std::mem::swap(&mut self.regexes, &mut regexes.0);
        let result = self.enter(run);
        std::mem::swap(&mut self.regexes, &mut regexes.0);
        result
    }
}
