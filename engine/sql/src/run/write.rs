//! Runs `INSERT`, `UPDATE` and `DELETE`.
//!
//! [`SqlSession::run_modify`] queues the input rows, and then takes each through three steps:
//!
//! 1. `prepare_write` applies the assignments and defaults.
//! 2. `run_before_write` runs BEFORE triggers, generated columns, policies and checks.
//! 3. `store_write` passes the row to the host, and queues its AFTER triggers.
//!
//! [`SqlSession::finish_statement`] then runs foreign key actions, constraint checks and AFTER
//! triggers. Rows that do not come from SQL take the same steps, through [`typed_rows`].

mod column_order;
mod conflicts;
mod constraint_triggers;
mod generated;
mod inputs;
mod merge;
mod partitions;
mod row_events;
mod row_set;
mod statements;
mod truncation;
pub(crate) mod typed_rows;
mod webhook_rows;

use std::sync::Arc;

pub(crate) use row_events::{PendingTrigger, TransitionTable};
pub(super) use statements::StatementEvents;

use super::QueryFrame;
use crate::base::{SqlResult, sqlstate};
use crate::catalog::{SqlTable, SqlTrigger, TableField, TriggerAction};
use crate::plan::host::{HttpRequest, StoredRow};
use crate::plan::{ConflictPlan, FieldAssignments};
use crate::run::SqlSession;
use crate::syntax::commands::table_grants::RowPrivilege;
use crate::syntax::keywords::{ColumnSource, RowOperation};
use crate::value::{JsonValue, SqlType, SqlValue};

/// Values for fields. `None` is `DEFAULT`.
type FieldValues<'f> = Vec<(&'f TableField, Option<SqlValue>)>;

/// The memory that computing `fields` has retained.
fn count_field_bytes(fields: &[(&TableField, Option<SqlValue>)]) -> usize {
    fields.iter().map(|(_, value)| SqlValue::count_bytes(value.as_slice())).sum()
}

/// A change of one row, as triggers see it. A statement trigger sees neither version.
#[derive(Clone)]
pub(crate) struct RowChange {
    pub(crate) table: Arc<SqlTable>,
    pub(crate) operation: RowOperation,
    pub(crate) old: SqlValue,
    pub(crate) new: SqlValue,
}

/// A row change that is not stored yet. An insert has no `old` row, and a delete has no `new` one.
struct PendingWrite<'w> {
    table: &'w Arc<SqlTable>,
    old: Option<StoredRow>,
    new: Option<Vec<SqlValue>>,
    /// The fields that `SET` names, for `UPDATE OF`.
    assigned: Vec<&'w TableField>,
    /// Whether the statement reads the new row, so that read policies apply to it too.
    is_returned: bool,
    /// Whether it is, or is half of, an update that changes the partition of the row.
    is_move: bool,
    /// Set by `run_before_write` if the table is partitioned or a partition.
    route: Option<Box<partitions::PartitionRoute>>,
    /// Whether the serial key has a value other than its default, even `NULL`.
    has_explicit_key: bool,
    cause: WriteCause,
}

/// Why a row is written.
#[derive(Clone, Copy, PartialEq)]
enum WriteCause {
    Statement,
    /// `COPY ... FROM`, which ignores rules.
    Copy,
    /// The host has supplied the row, and limits the number and size of such rows itself.
    Host,
    /// A foreign key action. No policy applies, and BEFORE triggers run with the owner's rights.
    Cascade,
}

impl PendingWrite<'_> {
    fn operation(&self) -> RowOperation {
        RowOperation::classify(self.old.as_ref(), self.new.as_ref())
    }

    fn describe(&self) -> RowChange {
        let to_row = |values: Option<&Vec<SqlValue>>| {
            values.map_or(SqlValue::Null, |it| SqlValue::row(&self.table.row_type, it.clone()))
        };
        let (old, new) =
            (to_row(self.old.as_ref().map(|old| &old.values)), to_row(self.new.as_ref()));
        RowChange { table: self.table.clone(), operation: self.operation(), old, new }
    }

    fn matches_row_trigger(&self, trigger: &SqlTrigger, is_before: bool) -> bool {
        // A rule applies to statements other than `COPY`, and not to the halves of a move.
        let ignores_rules = self.is_move || self.cause == WriteCause::Copy;
        trigger.syntax.firing.is_per_row
            && trigger.syntax.is_before == is_before
            && !(ignores_rules && trigger.action == TriggerAction::DoNothing)
            && matches_trigger_event(trigger, self.table, self.operation(), &self.assigned)
    }
}

/// Whether the events of `trigger` include a write that assigns these fields.
fn matches_trigger_event(
    trigger: &SqlTrigger,
    table: &SqlTable,
    operation: RowOperation,
    assigned: &[&TableField],
) -> bool {
    let columns = &trigger.syntax.columns;
    let is_assigned =
        |name: &String| table.find_field(name).is_ok_and(|field| assigned.contains(&&field));
    // An update keeps the `tsvector` unless it assigns one of the source columns.
    if operation == RowOperation::Update
        && matches!(trigger.action, TriggerAction::SetTextVector(_))
        && !trigger.syntax.arguments[2..].iter().any(is_assigned)
    {
        return false;
    }
    trigger.fires_on(operation)
        && (operation != RowOperation::Update
            || columns.is_empty()
            || columns.iter().any(is_assigned))
}

impl SqlSession<'_> {
    fn eval_assignments<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        assignments: &'p FieldAssignments,
    ) -> SqlResult<FieldValues<'p>> {
        let mut values = Vec::with_capacity(assignments.len());
        for (field, value) in assignments {
            let value = value.as_ref().map(|value| self.eval(frame, value)).transpose()?;
            self.meter.retain(SqlValue::count_bytes(value.as_slice()))?;
            values.push((field, value));
        }
        Ok(values)
    }

    /// Builds a pending write by applying `fields` to the old row or, for an insert, to the column
    /// defaults. If `fields` is `None`, the write is a delete.
    fn prepare_write<'w>(
        &mut self,
        table: &'w Arc<SqlTable>,
        old: Option<StoredRow>,
        fields: Option<FieldValues<'w>>,
    ) -> SqlResult<PendingWrite<'w>> {
        let mut write = PendingWrite {
            table,
            old,
            new: None,
            assigned: Vec::new(),
            is_returned: false,
            is_move: false,
            route: None,
            has_explicit_key: false,
            cause: WriteCause::Statement,
        };
        let Some(mut fields) = fields else { return Ok(write) };
        let columns = &table.definition.columns;
        let mut row = write
            .old
            .as_ref()
            .map_or_else(|| vec![SqlValue::Null; table.width()], |old| old.values.clone());
        // Most writes use no default: an update, or an insert with a value for each column.
        let has_all_values = fields.iter().all(|(_, value)| value.is_some())
            && (write.old.is_some() || fields.iter().map(|it| it.0).eq(&table.column_fields));
        let mut needs_default =
            if has_all_values { Vec::new() } else { vec![write.old.is_none(); columns.len()] };
        let mut members = Vec::new();
        for (field, value) in &mut fields {
            let value = value.take();
            match *field {
                TableField::Column(at) => {
                    if let Some(is_needed) = needs_default.get_mut(*at) {
                        *is_needed = value.is_none();
                    }
                    row[*at] = value.unwrap_or_default();
                }
                TableField::Undeclared(name) => {
                    members.push((name.as_str().into(), value.unwrap_or_default().to_json()?))
                }
            }
        }
        // This reuses the memory of `fields`.
        write.assigned = fields.into_iter().map(|(field, _)| field).collect();
        // A schemaless row has one more value: a JSON object with its undeclared fields.
        if let Some(rest) = row.get_mut(columns.len()) {
            members.splice(0..0, rest.to_json()?.members().iter().cloned());
            *rest = self.meter.charge_value(SqlValue::Json(JsonValue::object(members)))?;
        }
        self.complete_row(&mut write, row, &needs_default)?;
        Ok(write)
    }

    /// Makes `row` the new row of `write`, with its defaults and without its generated values.
    /// `needs_default` can be empty if no column needs one.
    fn complete_row(
        &mut self,
        write: &mut PendingWrite<'_>,
        mut row: Vec<SqlValue>,
        needs_default: &[bool],
    ) -> SqlResult<()> {
        let table = write.table;
        let needs_default = |at: usize| needs_default.get(at) == Some(&true);
        let serial_key = table.definition.find_serial_key();
        write.has_explicit_key = serial_key.is_some_and(|at| !needs_default(at));
        for (at, column) in table.definition.columns.iter().enumerate() {
            match (&column.source, &table.sources[at]) {
                (ColumnSource::Generated(_), _) => row[at] = SqlValue::Null,
                (_, None) if table.is_temporary && needs_default(at) => {
                    row[at] = self.draw_serial(table, at)?;
                }
                (_, None) if serial_key == Some(at) && needs_default(at) && write.old.is_some() => {
                    row[at] = self.draw_serial_key(table)?;
                }
                (_, Some(default)) if needs_default(at) => {
                    let author = self.find_table_author(table);
                    row[at] =
                        self.evaluate_standalone(author, default, &[], &[], &column.column_type)?
                }
                _ => {}
            }
        }
        if write.old.is_some() {
            self.add_generated_fields(table, &mut write.assigned)?;
        }
        write.new = Some(row);
        Ok(())
    }

    /// Whether `trigger` fires in the session's mode. PostgreSQL checks a constraint in its index,
    /// and needs a trigger only for a deferrable one, so a load skips only those.
    fn is_trigger_enabled(&self, trigger: &SqlTrigger, table: &SqlTable) -> bool {
        let mode = self.host.trigger_mode();
        if mode.is_load()
            && let Some(name) = trigger.enforced_constraint()
        {
            return !self.host.is_constraint_deferrable(table, name);
        }
        trigger.state.fires_in(mode)
    }

    /// Whether `trigger` is enabled and its `WHEN` condition, if any, is true.
    fn meets_condition(&mut self, trigger: &SqlTrigger, change: &RowChange) -> SqlResult<bool> {
        if !self.is_trigger_enabled(trigger, &change.table) {
            return Ok(false);
        }
        let Some(condition) = &trigger.syntax.condition else { return Ok(true) };
        let row_type = SqlType::Row(change.table.row_type.clone());
        let (values, types) =
            ([change.new.clone(), change.old.clone()], [row_type.clone(), row_type]);
        let author = self.find_table_author(&change.table);
        Ok(self.evaluate_standalone(author, condition, &values, &types, &SqlType::Bool)?.is_true())
    }

    /// Runs a trigger, and returns the row that it returned.
    fn fire_trigger(
        &mut self,
        trigger: &SqlTrigger,
        change: &RowChange,
        transitions: SqlValue,
    ) -> SqlResult<SqlValue> {
        let unchanged = if change.new.is_null() { &change.old } else { &change.new };
        match &trigger.action {
            TriggerAction::Function(key) => {
                let function = self.catalog.find_trigger_function(key).ok_or_else(|| {
                    error!(sqlstate::UNDEFINED_FUNCTION, "function {}() does not exist", key.name)
                })?;
                let author = self.find_table_author(&change.table);
                self.run_as_author(author, |it| {
                    it.call_trigger(function, trigger, change, transitions)
                })
            }
            TriggerAction::SetTextVector(columns) => {
                self.update_text_vector(trigger, columns, &change.table, &change.new)
            }
            TriggerAction::SetTimestamp(column) => {
                let (mut row, now) =
                    (change.new.items().to_vec(), SqlValue::TimestampTz(self.host.now_micros()));
                row[*column] = now.cast(
                    &SqlType::TimestampTz,
                    &change.table.field_types[*column],
                    &mut self.meter,
                )?;
                Ok(SqlValue::row(&change.table.row_type, row))
            }
            // `run_modify` skips SQL statements that a rule replaces, so this is an API write. It
            // fails in PostgreSQL too, because PostgREST always uses `RETURNING`.
            TriggerAction::DoNothing => Err(error!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "cannot perform {} on relation \"{}\", which has a DO INSTEAD NOTHING rule",
                super::program::function::name_operation(change.operation),
                change.table.definition.name
            )),
            TriggerAction::RefuseWrite => Err(error!(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                "{} on table \"{}\" is closed because a guard of the source was not migrated; \
                 replace the guard, then drop trigger \"{}\"",
                super::program::function::name_operation(change.operation),
                change.table.definition.name,
                trigger.name()
            )),
            TriggerAction::Materialized if self.is_refreshing => Ok(unchanged.clone()),
            TriggerAction::Materialized => Err(error!(
                sqlstate::WRONG_OBJECT_TYPE,
                "cannot change materialized view \"{}\"", change.table.definition.name
            )),
            TriggerAction::Webhook => {
                self.enqueue_webhook(trigger, change)?;
                Ok(unchanged.clone())
            }
        }
    }

    /// Queues the HTTP request of a database webhook.
    fn enqueue_webhook(&mut self, trigger: &SqlTrigger, change: &RowChange) -> SqlResult<()> {
        let arguments = &trigger.syntax.arguments;
        let argument = |at: usize, default| {
            arguments.get(at).map(String::as_str).filter(|it| *it != "null").unwrap_or(default)
        };
        let row = if change.old.is_null() { &change.new } else { &change.old };
        let table = self.name_storing_table(&change.table, row)?;
        let string = |text: &str| JsonValue::String(text.into());
        let mut members = vec![
            ("type".into(), string(super::program::function::name_operation(change.operation))),
            ("schema".into(), string(&table.schema)),
            ("table".into(), string(&table.name)),
        ];
        members.extend(webhook_rows::describe_rows(change)?);
        let body = JsonValue::object(members);
        let argument_bytes: usize = arguments.iter().map(String::len).sum();
        self.meter.count_message(argument_bytes + body.measure().0)?;
        self.host.enqueue_request(HttpRequest {
            url: argument(0, "").to_owned(),
            method: argument(1, "POST").to_owned(),
            headers: JsonValue::parse(argument(2, r#"{"Content-Type": "application/json"}"#))?,
            parameters: JsonValue::parse(argument(3, "{}"))?,
            timeout_ms: SqlValue::parse(argument(4, "1000"), &SqlType::Int4)?.int(),
            body,
        })?;
        Ok(())
    }

    /// Runs BEFORE triggers, computes generated columns, and checks policies and constraints on the
    /// new row. Returns false if a trigger skips the row.
    fn run_before_write(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        let table = write.table;
        if let (None, Some(row)) = (&write.old, &mut write.new)
            && !table.is_temporary
        {
            if write.has_explicit_key {
                self.host.prepare_insert(table, None, &mut self.meter)?;
            } else {
                self.prepare_insert(table, row)?;
            }
        }
        if let Some(row) = &mut write.new {
            truncation::truncate_names(table, row, write.old.as_ref());
        }
        let is_kept = if table.partition_root.is_some() {
            self.route_write(write)?
        } else {
            self.check_domain_columns(write)?;
            self.fire_before_triggers(write)? && self.route_shared_write(write)?
        };
        if !is_kept {
            return Ok(false);
        }
        self.announce_route(write);
        let Some(row) = &mut write.new else { return Ok(true) };
        self.generate_columns(table, row, write.old.as_ref(), &write.assigned)?;
        // Triggers and generated columns can have produced further long values.
        truncation::truncate_names(table, row, write.old.as_ref());
        if write.cause != WriteCause::Cascade && !table.is_temporary {
            let old = write.old.as_ref();
            let is_returned = write.is_returned;
            let row = &*row;
            self.authorize_with_authors(|session| {
                session.host.authorize_write(table, old, row, is_returned, &mut session.meter)
            })?;
        }
        // A conversion only moves rows, which need not satisfy a check that is `NOT VALID`.
        if table.definition.partitioning.as_ref().is_some_and(|it| it.is_converting) {
            return Ok(true);
        }
        let partition = write.route.as_ref().and_then(|route| route.target.as_ref());
        self.check_row(partition.unwrap_or(table), row).map(|()| true)
    }

    /// A value is converted to its domain before any trigger runs, so a trigger cannot correct it.
    fn check_domain_columns(&mut self, write: &PendingWrite<'_>) -> SqlResult<()> {
        for column in &write.table.definition.domain_columns {
            let is_assigned = write.assigned.contains(&&TableField::Column(column.position));
            if let Some(row) = write.new.as_ref().filter(|_| is_assigned || write.old.is_none()) {
                self.check_domain_column(column, row)?;
            }
        }
        Ok(())
    }

    /// Fires the BEFORE row triggers, with the owner's rights if the write is a cascade. Returns
    /// false if a trigger skips the row.
    fn fire_before_triggers(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        let was_definer = self.set_definer(self.is_definer || write.cause == WriteCause::Cascade);
        let is_kept = self.run_before_triggers(write);
        self.set_definer(was_definer);
        is_kept
    }

    fn run_before_triggers(&mut self, write: &mut PendingWrite<'_>) -> SqlResult<bool> {
        for trigger in self.catalog.triggers(write.table) {
            self.meter.spend(1)?;
            if write.matches_row_trigger(trigger, true)
                && let change = write.describe()
                && self.meets_condition(trigger, &change)?
            {
                if write.cause == WriteCause::Cascade && trigger.action == TriggerAction::DoNothing
                {
                    // PostgreSQL reports this as an internal error.
                    bail!(
                        sqlstate::INTERNAL_ERROR,
                        "a foreign key action cannot change relation \"{}\", which has a DO INSTEAD NOTHING rule",
                        write.table.definition.name
                    );
                }
                let returned = self.fire_trigger(trigger, &change, SqlValue::Null)?;
                if returned.is_null() {
                    return Ok(false);
                }
                write.new = match write.operation() {
                    RowOperation::Insert => Some(returned.items().to_vec()),
                    RowOperation::Update => {
                        Some(generated::clear_generated(write.table, &returned))
                    }
                    RowOperation::Delete => None,
                };
            }
        }
        Ok(true)
    }

    /// Checks `NOT NULL` and the check constraints.
    fn check_row(&mut self, table: &SqlTable, row: &[SqlValue]) -> SqlResult<()> {
        let (columns, name) = (&table.definition.columns, &table.definition.name);
        let serial_key = table.definition.find_serial_key();
        if let Some((_, column)) = columns.iter().enumerate().find(|&(at, column)| {
            (column.is_not_null || serial_key == Some(at)) && row[at].is_null()
        }) {
            let mut error = error!(
                sqlstate::NOT_NULL_VIOLATION,
                "null value in column \"{}\" of relation \"{name}\" violates not-null constraint",
                column.name
            );
            error.object_names.push(("column", column.name.clone()));
            return Err(error.with_table(&table.definition.schema, name));
        }
        for (constraint, check) in &table.checks {
            let author = self.find_table_author(table);
            if self.evaluate_standalone(author, check, row, &table.field_types, &SqlType::Bool)?
                == SqlValue::Bool(false)
            {
                let error = error!(
                    sqlstate::CHECK_VIOLATION,
                    "new row for relation \"{name}\" violates check constraint \"{constraint}\""
                );
                return Err(error
                    .with_constraint(constraint)
                    .with_table(&table.definition.schema, name));
            }
        }
        Ok(())
    }

    /// Stores a checked row, queues its AFTER triggers, and returns the row.
    ///
    /// `self.write_count` counts all writes, whereas `expected_writes` advances only for those of
    /// this statement. If they differ, a trigger or function has written in between, so the old row
    /// is read again to check that it is unchanged.
    fn store_write(
        &mut self,
        mut write: PendingWrite<'_>,
        expected_writes: &mut u64,
        events: &mut StatementEvents,
    ) -> SqlResult<Vec<SqlValue>> {
        if write.table.is_temporary {
            let new = write.new.as_deref();
            let operation = RowOperation::classify(write.old.as_ref(), new);
            self.authorize_temporary_rows(write.table, RowPrivilege::of_write(operation))?;
            let written =
                self.temporary.write_row(write.table, write.old.as_ref(), new, &mut self.meter);
            written.map_err(|error| {
                let is_repeated = error.code == sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION;
                error.restricted_if(is_repeated && events.has_several_writers(write.table))
            })?;
            return Ok(write.new.or(write.old.map(|old| old.values)).unwrap_or_default());
        }
        self.announce_route(&write);
        if let Some(old) = &write.old
            && *expected_writes != self.write_count
            && self.host.read_row(write.table, &old.key)?.as_ref() != Some(old)
        {
            let error = error!(
                sqlstate::TRIGGERED_DATA_CHANGE_VIOLATION,
                "the row was already modified by an operation triggered by the current command; use an AFTER trigger"
            );
            return Err(error.restricted_if(events.has_several_writers(write.table)));
        }
        if write.cause != WriteCause::Host {
            let rows = write.new.iter().chain(write.old.as_ref().map(|old| &old.values));
            self.meter.count_row_write(rows.map(|row| SqlValue::count_bytes(row)).sum())?;
        }
        self.host.write_row(
            write.table,
            write.old.as_ref(),
            write.new.as_deref_mut(),
            &mut self.meter,
        )?;
        self.write_count += 1;
        *expected_writes += 1;
        self.queue_after_triggers(&write, events)?;
        Ok(write.new.or(write.old.map(|old| old.values)).unwrap_or_default())
    }

    /// Inserts a row with these leading columns into a temporary table.
    pub(super) fn insert_temporary(
        &mut self,
        table: &Arc<SqlTable>,
        values: Vec<SqlValue>,
    ) -> SqlResult<()> {
        let fields = table.column_fields.iter().zip(values.into_iter().map(Some)).collect();
        let write = self.prepare_write(table, None, Some(fields))?;
        self.perform_write(write, &mut 0, &mut StatementEvents::default()).map(drop)
    }

    fn perform_write(
        &mut self,
        mut write: PendingWrite<'_>,
        expected_writes: &mut u64,
        events: &mut StatementEvents,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        self.run_before_write(&mut write)?
            .then(|| self.store_write(write, expected_writes, events))
            .transpose()
    }

    /// Inserts a row with `ON CONFLICT`, and returns the stored row, if any. `base` is the first
    /// slot of the existing row.
    fn upsert_row(
        &mut self,
        frame: &mut QueryFrame<'_>,
        base: usize,
        conflict: &ConflictPlan,
        mut write: PendingWrite<'_>,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        if !self.run_before_write(&mut write)? {
            return Ok(None);
        }
        let table = write.table;
        if table.is_temporary {
            self.authorize_temporary_upsert(table, conflict)?;
        }
        let proposed = write.new.as_deref().unwrap_or_default();
        let partition = write.route.as_ref().and_then(|route| route.target.as_deref());
        let existing =
            self.find_conflicting_row(frame, base, conflict, (table, partition), proposed)?;
        self.announce_route(&write);
        let mut expected_writes = self.write_count;
        let stored = match (existing, &conflict.assignments) {
            (None, _) => Some(self.store_write(write, &mut expected_writes, &mut frame.events)?),
            (Some(_), None) => None,
            (Some(existing), Some(assignments)) => {
                if frame.events.written_rows(table).contains(&existing.values) {
                    return Err(error!(
                        sqlstate::CARDINALITY_VIOLATION,
                        "ON CONFLICT DO UPDATE command cannot affect row a second time"
                    )
                    .restricted_if(frame.events.has_several_writers(table)));
                }
                if !table.is_temporary {
                    let authorize = |session: &mut Self| {
                        let operation = RowOperation::Update;
                        session.host.authorize_conflict(
                            table,
                            operation,
                            &existing,
                            &mut session.meter,
                        )
                    };
                    self.authorize_with_authors(authorize)?;
                }
                frame.restore(base.., existing.values.iter().cloned().chain([SqlValue::Int(1)]));
                // Expose the proposed row as `excluded`. A non-null value in the slot after a row's
                // fields marks the row as present.
                frame.restore(
                    conflict.excluded_base..,
                    proposed.iter().cloned().chain([SqlValue::Bool(true)]),
                );
                if !self.test_all(frame, &conflict.conditions)? {
                    return Ok(None);
                }
                let fields = self.eval_assignments(frame, assignments)?;
                if self.meter.limits.is_streaming() {
                    self.meter.release(count_field_bytes(&fields));
                }
                let update = PendingWrite {
                    is_returned: true,
                    cause: write.cause,
                    ..self.prepare_write(table, Some(existing), Some(fields))?
                };
                self.perform_write(update, &mut expected_writes, &mut frame.events)?
            }
        };
        if conflict.assignments.is_some()
            && let Some(row) = &stored
        {
            frame.events.written_rows(table).insert(row, &mut self.meter)?;
        }
        Ok(stored)
    }
}
