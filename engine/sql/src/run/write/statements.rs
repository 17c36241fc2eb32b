//! The start and the end of a statement that writes: statement triggers, foreign key actions and
//! AFTER triggers.
//!
//! As in PostgreSQL, these form one queue in the order of the writes. A row's foreign keys come
//! before its triggers, and the rows that an action writes join the end of the queue. The host
//! keeps the keys, so each trigger has a *position*: the host's `mark_writes`, up to which the keys
//! are enforced first. A trigger is identified by its index in its table's trigger list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::constraint_triggers::is_conflict;
use super::row_events::{PendingTrigger, RowEvent, TransitionTable};
use super::row_set::RowSet;
use super::{PendingWrite, RowChange, WriteCause, matches_trigger_event};
use crate::base::SqlResult;
use crate::catalog::{SqlTable, SqlTrigger, TableField};
use crate::plan::host::CascadeAction;
use crate::run::SqlSession;
use crate::syntax::keywords::RowOperation;
use crate::value::{RowType, SpooledList, SqlType, SqlValue};

/// PostgreSQL enforces foreign keys by triggers with this prefix, and fires triggers in name order.
const KEY_TRIGGER_PREFIX: &str = "RI_ConstraintTrigger";

/// A table, and what a statement does to it.
type WriteTarget<'t> = (&'t Arc<SqlTable>, RowOperation);

/// The statement triggers of one table and operation.
struct TargetEvent {
    /// It has neither an old nor a new row.
    change: RowChange,
    /// The BEFORE triggers that have had their turn.
    before: BTreeSet<usize>,
    /// The AFTER triggers that wait to fire, at `position`.
    after: BTreeSet<usize>,
    position: usize,
    /// The written rows, if a trigger has transition tables.
    transitions: Option<SpooledList<RowChange>>,
}

/// The AFTER triggers that a statement has queued, and the rows that it has written.
#[derive(Default)]
pub(crate) struct StatementEvents {
    rows: SpooledList<RowEvent>,
    targets: Vec<TargetEvent>,
    /// Keyed by the table's memory address, because temporary tables share one ID.
    written: BTreeMap<usize, RowSet>,
    /// The IDs of the written tables, once for each write. Empty unless there are several writes.
    table_ids: Vec<u32>,
}

impl StatementEvents {
    pub(in crate::run) fn new(written_tables: &[u32]) -> Self {
        let table_ids = if written_tables.len() > 1 { written_tables.to_vec() } else { Vec::new() };
        Self { table_ids, ..Self::default() }
    }

    /// Whether several parts of the statement write `table`. If they change the same row,
    /// PostgreSQL keeps one of the changes instead of failing.
    pub(super) fn has_several_writers(&self, table: &SqlTable) -> bool {
        self.table_ids.iter().filter(|id| **id == table.definition.id).count() > 1
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty() && self.targets.is_empty()
    }

    /// The rows of `table` that the statement has written, which an upsert must not update again.
    pub(super) fn written_rows(&mut self, table: &Arc<SqlTable>) -> &mut RowSet {
        self.written.entry(Arc::as_ptr(table).addr()).or_default()
    }

    fn find_target(&self, (table, operation): WriteTarget<'_>) -> Option<usize> {
        let mut changes = self.targets.iter().map(|target| &target.change);
        changes.position(|it| it.operation == operation && Arc::ptr_eq(&it.table, table))
    }

    /// The index of the target whose triggers are next, unless the row trigger of the write at
    /// `written` precedes them.
    fn find_due_target(&self, written: Option<usize>) -> Option<usize> {
        let waiting = self.targets.iter().enumerate().filter(|(_, it)| !it.after.is_empty());
        let (at, target) = waiting.min_by_key(|(_, it)| it.position)?;
        written.is_none_or(|it| target.position < it).then_some(at)
    }
}

impl SqlSession<'_> {
    /// Fires the BEFORE statement triggers that have not fired yet, and queues the AFTER ones.
    pub(super) fn begin_writes(
        &mut self,
        (table, operation): WriteTarget<'_>,
        assigned: &[&TableField],
        events: &mut StatementEvents,
    ) -> SqlResult<()> {
        if !events.table_ids.is_empty() {
            self.host.expect_several_writers();
        }
        let triggers = self.catalog.triggers(table);
        if triggers.iter().all(|it| it.syntax.firing.is_per_row) {
            return Ok(());
        }
        self.meter.spend(triggers.len() + events.targets.len())?;
        let mut assigned = assigned.to_vec();
        if operation == RowOperation::Update {
            self.add_generated_fields(table, &mut assigned)?;
        }
        let at = events.find_target((table, operation)).unwrap_or_else(|| {
            let mut fired = triggers.iter().filter(|it| it.fires_on(operation));
            let has_transitions = fired.any(|it| !it.syntax.firing.transitions.is_empty());
            let table = table.clone();
            events.targets.push(TargetEvent {
                change: RowChange { table, operation, old: SqlValue::Null, new: SqlValue::Null },
                before: BTreeSet::new(),
                after: BTreeSet::new(),
                position: usize::MAX,
                transitions: has_transitions.then(SpooledList::default),
            });
            events.targets.len() - 1
        });
        let target = &mut events.targets[at];
        for (at, trigger) in triggers.iter().enumerate() {
            if trigger.syntax.firing.is_per_row
                || !matches_trigger_event(trigger, table, operation, &assigned)
            {
                continue;
            }
            if !trigger.syntax.is_before {
                target.after.insert(at);
            } else if target.before.insert(at) {
                self.fire_for_statement(target, at)?;
            }
        }
        Ok(())
    }

    /// Moves the AFTER statement triggers of `target` to the end of the queue.
    pub(super) fn end_writes(&self, target: WriteTarget<'_>, events: &mut StatementEvents) {
        if let Some(at) = events.find_target(target) {
            events.targets[at].position = self.host.mark_writes();
            events.targets[at..].rotate_left(1);
        }
    }

    /// Queues the AFTER row triggers of the row that was just stored.
    pub(super) fn queue_after_triggers(
        &mut self,
        write: &PendingWrite<'_>,
        events: &mut StatementEvents,
    ) -> SqlResult<()> {
        if let Some(at) = events.find_target((write.table, write.operation()))
            && let Some(rows) = &mut events.targets[at].transitions
        {
            self.push_event(rows, write.describe())?;
        }
        if let Some(route) = &write.route {
            self.queue_routed_events(write, route, events)
        } else if write.is_move {
            write.split_move().iter().try_for_each(|half| self.queue_row_events(half, events))
        } else {
            self.queue_row_events(write, events)
        }
    }

    pub(super) fn queue_row_events(
        &mut self,
        write: &PendingWrite<'_>,
        events: &mut StatementEvents,
    ) -> SqlResult<()> {
        let mut described = None;
        for (at, trigger) in self.catalog.triggers(write.table).iter().enumerate() {
            if write.matches_row_trigger(trigger, false)
                && let change = described.get_or_insert_with(|| write.describe())
                && self.meets_condition(trigger, change)?
            {
                if !self.meter.limits.is_streaming() {
                    self.meter.retain(size_of::<RowEvent>())?;
                }
                let precedes_keys = trigger.name() < KEY_TRIGGER_PREFIX;
                let written = self.host.mark_writes();
                let position = written.saturating_sub(usize::from(precedes_keys));
                let pending = PendingTrigger { change: change.clone(), trigger: at };
                self.push_event(&mut events.rows, RowEvent { written, position, pending })?;
            }
        }
        Ok(())
    }

    fn is_trigger_deferred(&self, trigger: &SqlTrigger) -> bool {
        let firing = &trigger.syntax.firing;
        firing.is_deferrable
            && self.host.find_constraint_mode(trigger.name()).unwrap_or(firing.is_deferred)
    }

    /// Works through the queue. `mark` is the host's `mark_writes` at the start of the statement.
    pub(in crate::run) fn finish_statement(
        &mut self,
        mark: usize,
        mut events: StatementEvents,
    ) -> SqlResult<()> {
        let computed_bytes = self.meter.computed_bytes;
        let mut fired_count = 0;
        loop {
            // The values that the previous action or trigger computed are freed.
            self.meter.computed_bytes = computed_bytes;
            let next_row = events.rows.get(fired_count)?;
            let written = next_row.map(|row| row.written);
            let row_position = next_row.map_or(usize::MAX, |row| row.position);
            let due_target = events.find_due_target(written);
            let position = due_target.map_or(row_position, |at| events.targets[at].position);
            if let Some(action) = self.host.next_cascade(mark..position, &mut self.meter)? {
                self.run_cascade(action, &mut events)?;
                if self.meter.limits.is_streaming() {
                    self.poll_interrupt()?;
                }
            } else if let Some(at) = due_target {
                for trigger in std::mem::take(&mut events.targets[at].after) {
                    self.fire_for_statement(&events.targets[at], trigger)?;
                }
                // Once its transition tables were read, further actions begin a new statement.
                if events.targets[at].transitions.is_some() {
                    events.targets.remove(at);
                }
            } else if written.is_some() {
                self.fire_after_row(&events.rows.read(fired_count)?.pending)?;
                fired_count += 1;
            } else {
                return self.host.check_constraints(mark, &mut self.meter);
            }
        }
    }

    fn run_cascade(
        &mut self,
        action: CascadeAction,
        events: &mut StatementEvents,
    ) -> SqlResult<()> {
        let CascadeAction { mut table, row, assignments } = action;
        // An action that changes the partition key moves the row.
        if assignments.is_some()
            && let Some((parent, _)) = self.catalog.find_partition_group(&table)
        {
            table = parent.clone();
        }
        let operation =
            if assignments.is_some() { RowOperation::Update } else { RowOperation::Delete };
        let assigned: Vec<_> = assignments.iter().flatten().map(|(field, _)| field).collect();
        let mut expected_writes = self.write_count;
        self.begin_writes((&table, operation), &assigned, events)?;
        if row.is_some() {
            let fields = assignments
                .as_ref()
                .map(|all| all.iter().map(|(field, value)| (field, value.clone())).collect());
            let mut write = self.prepare_write(&table, row, fields)?;
            write.cause = WriteCause::Cascade;
            self.perform_write(write, &mut expected_writes, events)?;
        }
        self.end_writes((&table, operation), events);
        Ok(())
    }

    /// Fires the statement trigger at index `at`, if its condition holds.
    fn fire_for_statement(&mut self, target: &TargetEvent, at: usize) -> SqlResult<()> {
        let statement = &target.change;
        let trigger = &self.catalog.triggers(&statement.table)[at];
        if !self.meets_condition(trigger, statement)? {
            return Ok(());
        }
        let rows_type = SqlType::Row(statement.table.row_type.clone()).to_array();
        let declared = &trigger.syntax.firing.transitions;
        let fields = declared.iter().map(|(name, _)| (name.clone(), rows_type.clone())).collect();
        let row_type = RowType::new(fields)?;
        let count = target.transitions.as_ref().map_or(0, SpooledList::len);
        self.meter.spend(declared.len() * count)?;
        let outer_count = self.transition_tables.len();
        let mut indexes = Vec::new();
        for (_, is_new) in declared {
            indexes.push(SqlValue::Int(self.transition_tables.len() as i64));
            let changes = target.transitions.clone().unwrap_or_default();
            self.transition_tables.push(TransitionTable { changes, is_new: *is_new });
        }
        let fired = self.fire_trigger(trigger, statement, SqlValue::row(&row_type, indexes));
        self.transition_tables.truncate(outer_count);
        fired.map(drop)
    }

    /// Runs `SET CONSTRAINTS` for `names`, or for all constraints if there are none.
    pub fn set_constraints(&mut self, names: &[String], is_deferred: bool) -> SqlResult<()> {
        self.host.set_constraints(names, is_deferred, &mut self.meter)?;
        if is_deferred { Ok(()) } else { self.fire_immediate_triggers() }
    }

    /// Fires the queued triggers that are no longer deferred.
    pub(crate) fn fire_immediate_triggers(&mut self) -> SqlResult<()> {
        let mut queued = std::mem::take(&mut self.deferred_triggers);
        self.replaced_triggers.push(queued.clone());
        self.meter.spend(queued.len())?;
        self.meter.hold_for_call(size_of_val(queued.recent()))?;
        let computed_bytes = self.meter.computed_bytes;
        for at in 0..queued.len() {
            self.fire_after_row(queued.read(at)?)?;
            self.meter.computed_bytes = computed_bytes;
        }
        // Only `replaced_triggers` still holds the rows of those that have fired.
        let deferred_bytes = self.deferred_triggers.measure_memory();
        self.meter.hold_for_call(queued.measure_memory().saturating_sub(deferred_bytes))
    }

    /// Fires an AFTER row trigger, or queues it if it is deferred.
    fn fire_after_row(&mut self, pending: &PendingTrigger) -> SqlResult<()> {
        let change = &pending.change;
        let trigger = &self.catalog.triggers(&change.table)[pending.trigger];
        if self.is_trigger_deferred(trigger) {
            return self.defer_trigger(pending);
        }
        let constraint = trigger.enforced_constraint();
        if let Some(name) = constraint {
            self.announce_search(name, change)?;
        }
        let fired = self.fire_trigger(trigger, change, SqlValue::Null).map(drop);
        self.host.set_searched_key(None);
        // As in PostgreSQL, a deferred constraint queues a second check only after a conflict.
        if let Err(error) = &fired
            && is_conflict(error)
            && constraint.is_some_and(|name| self.host.is_constraint_deferred(&change.table, name))
        {
            return self.defer_trigger(pending);
        }
        self.report_conflict(trigger, change, fired)
    }

    /// Fires the deferred triggers, including those that they queue.
    pub(crate) fn fire_deferred(&mut self) -> SqlResult<()> {
        while !self.deferred_triggers.is_empty() {
            let mut queued = std::mem::take(&mut self.deferred_triggers);
            let computed_bytes = self.meter.computed_bytes;
            for at in 0..queued.len() {
                let pending = queued.read(at)?;
                let trigger = &self.catalog.triggers(&pending.change.table)[pending.trigger];
                let fired = self.fire_trigger(trigger, &pending.change, SqlValue::Null).map(drop);
                self.report_conflict(trigger, &pending.change, fired)?;
                self.meter.computed_bytes = computed_bytes;
            }
        }
        Ok(())
    }
}
