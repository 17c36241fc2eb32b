//! Statements whose rows the host supplies as values, such as the writes of a document API.
//!
//! Defaults, checks and triggers apply as for `INSERT`, `UPDATE` and `DELETE`, but nothing is
//! parsed or bound. The host does its own work between two rows, and creates a new [`SqlSession`]
//! afterwards. An [`OpenStatement`] carries the state from one session to the next.

use std::collections::BTreeMap;
use std::mem::{swap, take};
use std::sync::Arc;

use super::{PendingTrigger, PendingWrite, StatementEvents, WriteCause};
use crate::base::SqlResult;
use crate::catalog::{SqlTable, TableField};
use crate::plan::host::StoredRow;
use crate::plan::{BoundExpr, ConflictPlan};
use crate::run::session_state::SessionState;
use crate::run::{QueryFrame, SqlSession};
use crate::syntax::keywords::{IndexKind, RowOperation};
use crate::value::regex::ActiveRegex;
use crate::value::{SpooledList, SqlValue};

/// The position in the host's list of writes from which a statement looks for foreign key actions.
const FIRST_WRITE: usize = 0;

/// A change of one row.
#[derive(Debug)]
pub struct RowWrite {
    /// The table.
    pub table: Arc<SqlTable>,
    /// The stored row; `None` for an insert.
    pub old: Option<StoredRow>,
    /// The new row; `None` for a delete.
    pub new: Option<Vec<SqlValue>>,
    /// The fields that the request names. In an insert, the other columns take their defaults.
    pub assigned: Vec<TableField>,
    /// The integer ID that the host has generated for a new row, which `currval` returns.
    pub generated_id: Option<i64>,
}

/// The `ON CONFLICT` clause of an inserted row.
#[derive(Debug)]
pub struct RowConflict {
    /// The name of the unique constraint.
    pub constraint: String,
    /// The columns that the existing row takes from the proposed one. `None` is `DO NOTHING`.
    pub updated: Option<Vec<usize>>,
}

impl RowConflict {
    /// The plan for a frame that has the existing row and then the proposed one.
    fn plan(self, table: &SqlTable) -> ConflictPlan {
        // Each row takes one slot per field, and one for its key.
        let excluded_base = table.width() + 1;
        let assign = |at: usize| {
            let value = BoundExpr::slot(excluded_base + at, table.field_types[at].clone());
            (TableField::Column(at), Some(value))
        };
        let mut indexes = table.definition.indexes.iter();
        let index =
            indexes.position(|it| it.name == self.constraint && it.kind != IndexKind::Plain);
        let search = table.key_searches.iter().position(|it| it.name == self.constraint);
        ConflictPlan {
            has_target: true,
            indexes: index.into_iter().collect(),
            searches: search.into_iter().collect(),
            predicate: Vec::new(),
            excluded_base,
            assignments: self.updated.map(|columns| columns.into_iter().map(assign).collect()),
            conditions: Vec::new(),
        }
    }
}

/// What a statement and its transaction keep between sessions. After an error, it must be dropped.
#[derive(Default)]
pub struct OpenStatement {
    events: StatementEvents,
    deferred_triggers: SpooledList<PendingTrigger>,
    /// A transaction is charged only once for compiling each regular expression.
    regexes: BTreeMap<String, ActiveRegex>,
    state: Option<SessionState>,
}

impl OpenStatement {
    /// Whether a trigger waits for the end of the statement or the transaction.
    pub fn has_triggers(&self) -> bool {
        !self.events.is_empty() || !self.deferred_triggers.is_empty()
    }
}

impl<'w> PendingWrite<'w> {
    fn take_from(row: &'w mut RowWrite) -> Self {
        Self {
            table: &row.table,
            old: row.old.take(),
            new: row.new.take(),
            assigned: row.assigned.iter().collect(),
            is_returned: false,
            is_move: false,
            route: None,
            has_explicit_key: false,
            cause: WriteCause::Host,
        }
    }
}

impl SqlSession<'_> {
    /// Begins to write to `table`, so that its statement triggers fire even if no row follows.
    pub fn begin_rows(
        &mut self,
        statement: &mut OpenStatement,
        table: &Arc<SqlTable>,
        operation: RowOperation,
        assigned: &[TableField],
    ) -> SqlResult<()> {
        let assigned: Vec<_> = assigned.iter().collect();
        self.resume(statement, |session, statement| {
            session.begin_writes((table, operation), &assigned, &mut statement.events)
        })
    }

    /// Writes one row of `statement` to the host, unless a trigger or `DO NOTHING` skips it.
    pub fn write_row(
        &mut self,
        statement: &mut OpenStatement,
        mut row: RowWrite,
        conflict: Option<RowConflict>,
    ) -> SqlResult<()> {
        let generated_id = row.generated_id;
        let mut write = PendingWrite::take_from(&mut row);
        let table = write.table;
        let operation = write.operation();
        let conflict = conflict.map(|conflict| conflict.plan(table));
        self.resume(statement, |session, OpenStatement { events, .. }| {
            // Fire the BEFORE statement triggers. An upsert also has those of `UPDATE`.
            let mut expected_writes = session.write_count;
            session.begin_writes((table, operation), &write.assigned, events)?;
            if let Some(update) = conflict.as_ref().and_then(|it| it.assignments.as_ref()) {
                let assigned: Vec<_> = update.iter().map(|(field, _)| field).collect();
                session.begin_writes((table, RowOperation::Update), &assigned, events)?;
            }

            if let Some(id) = generated_id {
                session.record_generated_id(table, id);
            }
            // Give the columns that an insert omits their defaults.
            if let Some(values) = write.new.take() {
                let is_omitted = |field| write.old.is_none() && !write.assigned.contains(&field);
                let needs_default: Vec<_> = table.column_fields.iter().map(is_omitted).collect();
                session.complete_row(&mut write, values, &needs_default)?;
            }

            if let Some(conflict) = &conflict {
                // There is no query, so build a frame with only the existing row, from slot 0 on,
                // and the proposed (`excluded`) row.
                let slots = vec![SqlValue::Null; 2 * conflict.excluded_base];
                let mut frame = QueryFrame { slots, events: take(events), ..QueryFrame::default() };
                session.upsert_row(&mut frame, 0, conflict, write)?;
                *events = frame.events;
                session.end_writes((table, RowOperation::Update), events);
            } else {
                session.perform_write(write, &mut expected_writes, events)?;
            }
            session.end_writes((table, operation), events);
            Ok(())
        })
    }

    /// Queues the AFTER row triggers of a change that the host has made by itself.
    pub fn report_row(
        &mut self,
        statement: &mut OpenStatement,
        mut row: RowWrite,
    ) -> SqlResult<()> {
        self.resume(statement, |session, statement| {
            session.queue_after_triggers(&PendingWrite::take_from(&mut row), &mut statement.events)
        })
    }

    /// Ends the statement. The next row begins another one in the same transaction.
    pub fn finish_rows(&mut self, statement: &mut OpenStatement) -> SqlResult<()> {
        self.resume(statement, |session, it| {
            session.finish_statement(FIRST_WRITE, take(&mut it.events))
        })
    }

    /// Ends the statement and its transaction, which fires the deferred triggers.
    pub fn commit_rows(&mut self, statement: &mut OpenStatement) -> SqlResult<()> {
        self.resume(statement, |session, statement| {
            session.finish_statement(FIRST_WRITE, take(&mut statement.events))?;
            session.fire_deferred()
        })
    }

    /// Runs a top-level call with the state that the previous session has left in `statement`.
    fn resume(
        &mut self,
        statement: &mut OpenStatement,
        run: impl FnOnce(&mut Self, &mut OpenStatement) -> SqlResult<()>,
    ) -> SqlResult<()> {
        self.enter(|session| {
            if let Some(state) = statement.state.take() {
                session.restore_state(&state)?;
            }
            swap(&mut session.regexes, &mut statement.regexes);
            swap(&mut session.deferred_triggers, &mut statement.deferred_triggers);
            run(session, statement)?;
            swap(&mut session.regexes, &mut statement.regexes);
            swap(&mut session.deferred_triggers, &mut statement.deferred_triggers);
            statement.state = Some(session.save_state());
            Ok(())
        })
    }
}
