//! Turns the input rows of a statement into writes, and sends the written rows to `RETURNING`.
//!
//! All input is normally read first, because a write can invalidate the cursors of open scans. An
//! *interleaved* plan writes each row at once, because its volatile function must see the rows
//! written so far. Under streaming limits, the queue is written in *slices* to bound its memory.
//!
//! The target row's fields are in the frame's slots from `plan.base` on. One more slot follows. It
//! holds the row's key while the input is read, and the value of `RETURNING xmax` after the write.

use std::sync::Arc;

use super::row_set::RowSet;
use super::{FieldValues, PendingWrite, WriteCause, count_field_bytes};
use crate::base::limits::{INSERT_SLICE_ROWS_MAX, SLICE_BYTES_MAX, SLICE_ROWS_MAX};
use crate::base::{SqlResult, sqlstate};
use crate::catalog::SqlTable;
use crate::plan::host::StoredRow;
use crate::plan::{ModifyPlan, PlanNode, RuleUse};
use crate::run::{QueryFrame, RowSink, SqlSession, count_row_bytes};
use crate::syntax::keywords::RowOperation;
use crate::value::{SqlMeter, SqlValue};

/// The `xmax` of a row that `ON CONFLICT DO UPDATE` has updated, and of any other live row. Clients
/// test it to tell whether an upsert has inserted.
const XMAX_AFTER_CONFLICT: i64 = 1;
const XMAX_WITHOUT_CONFLICT: i64 = 0;
/// The `xmax` of a deleted row, which is never zero in PostgreSQL.
const XMAX_AFTER_DELETE: i64 = 2;
/// The number of slots that can be copied for one unit of the work budget.
const COPIED_SLOTS_PER_UNIT: usize = 4;
/// The number of target rows that the host reads together.
const PREFETCHED_ROWS: usize = 64;
/// A session's write count before its first write.
const INITIAL_WRITE_COUNT: u64 = 0;

/// The first slots of the rows `old` and `new`, as in `RETURNING old.price, new.price`.
#[derive(Clone, Copy)]
struct VersionSlots {
    old_base: usize,
    new_base: usize,
}

/// A write whose values are computed.
struct QueuedWrite<'p> {
    plan: &'p ModifyPlan,
    old: Option<StoredRow>,
    fields: FieldValues<'p>,
    /// The columns of joined tables, saved for `RETURNING`.
    carried: Vec<SqlValue>,
}

impl QueuedWrite<'_> {
    /// The memory that queueing it has retained.
    fn count_bytes(&self) -> usize {
        let old_bytes = self.old.as_ref().map_or(0, |old| count_row_bytes(&old.values));
        old_bytes + count_field_bytes(&self.fields) + count_row_bytes(&self.carried)
    }
}

/// The progress of one statement.
pub(super) struct WriteQueue<'p> {
    pending: Vec<QueuedWrite<'p>>,
    /// The memory of `pending`, if it is written in slices.
    slice_bytes: Option<usize>,
    /// The meter's `computed_bytes` before the first input row.
    outer_bytes: usize,
    /// The keys of the target rows so far, if the input can repeat them.
    claimed: Option<RowSet>,
    /// How many of the session's writes are known not to have changed a queued target row. If the
    /// session has made more, as in a trigger, [`SqlSession::store_write`] checks the row again.
    expected_writes: u64,
    /// Whether `RETURNING` wants more rows. All rows are written either way.
    pub(super) wants_more: bool,
    /// Whether the statement stands for `COPY ... FROM`, which ignores rules.
    is_copy: bool,
}

impl ModifyPlan {
    /// Whether several input rows can have the same target row. A plain scan of it has none.
    fn can_repeat_target(&self) -> bool {
        let mut node = &self.input;
        while let PlanNode::Filter(input, _) | PlanNode::Project(input, ..) = node {
            node = input.as_ref();
        }
        !matches!(node, PlanNode::Scan(scan) if scan.base == self.base)
    }

    /// The slot after the fields of the target row, which holds its key.
    fn key_slot(&self) -> usize {
        self.base + self.table.width()
    }

    /// The slot of `RETURNING xmax`. The key's slot is reused, since a queued write has its key.
    fn xmax_slot(&self) -> usize {
        self.key_slot()
    }

    /// Returns `None` unless `RETURNING` can read `old` and `new`.
    fn version_slots(&self) -> Option<VersionSlots> {
        let [old_base, new_base] = self.version_bases[..] else { return None };
        Some(VersionSlots { old_base, new_base })
    }
}

impl WriteQueue<'_> {
    pub(super) fn new(plan: &ModifyPlan, session: &SqlSession<'_>) -> Self {
        // If a CTE or statement trigger may already have changed the target rows, none of the
        // earlier writes is known to be harmless.
        let expected_writes =
            if plan.reads_earlier_rows { INITIAL_WRITE_COUNT } else { session.write_count };
        let is_sliced = session.meter.limits.is_streaming() && !plan.table.is_temporary;
        Self {
            pending: Vec::new(),
            slice_bytes: is_sliced.then_some(0),
            outer_bytes: session.meter.computed_bytes,
            claimed: plan.can_repeat_target().then(RowSet::default),
            expected_writes,
            wants_more: true,
            is_copy: false,
        }
    }

    /// Returns false if an earlier input row had the same target row.
    pub(super) fn claim_target(
        &mut self,
        frame: &QueryFrame<'_>,
        plan: &ModifyPlan,
        meter: &mut SqlMeter,
    ) -> SqlResult<bool> {
        match &mut self.claimed {
            Some(claimed)
                if plan.operation != RowOperation::Insert && !plan.has_instead_trigger =>
            {
                claimed.insert(std::slice::from_ref(&frame.slots[plan.key_slot()]), meter)
            }
            _ => Ok(true),
        }
    }

    fn is_slice_full(&self, operation: RowOperation) -> bool {
        let rows_max =
            if operation == RowOperation::Insert { INSERT_SLICE_ROWS_MAX } else { SLICE_ROWS_MAX };
        self.slice_bytes
            .is_some_and(|bytes| bytes >= SLICE_BYTES_MAX || self.pending.len() >= rows_max)
    }
}

impl<'a> SqlSession<'a> {
    /// Whether a write that starts now is only explained. One in a function never is, because the
    /// function would continue as if it had written.
    pub(super) fn is_write_explained(&mut self) -> bool {
        self.call_depth == 0 && self.host.profile().is_some_and(|profile| profile.skips_writes)
    }

    /// Records the write `command` to `table` in the profile, and reads its `input` without
    /// writing anything.
    pub(super) fn explain_write(
        &mut self,
        frame: &mut QueryFrame<'_>,
        table: &Arc<SqlTable>,
        command: &'static str,
        input: &PlanNode,
    ) -> SqlResult<bool> {
        if let Some(profile) = self.host.profile() {
            profile.record_write(table.clone(), command);
        }
        frame.rows_wanted = None;
        self.run_plan(frame, input, &mut |_, _| Ok(true))
    }

    /// Runs `INSERT`, `UPDATE` or `DELETE`, and returns whether `sink` wants more rows.
    pub(in crate::run) fn run_modify(
        &mut self,
        frame: &mut QueryFrame<'_>,
        modify: &ModifyPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let table = &modify.table;
        if self.is_write_explained() {
            let command = match modify.operation {
                RowOperation::Insert => "insert",
                RowOperation::Update => "update",
                RowOperation::Delete => "delete",
            };
            return self.explain_write(frame, table, command, &modify.input);
        }
        // The flag is cleared, because rules apply to the writes of triggers and functions.
        let stands_for_copy = std::mem::take(&mut self.is_copy);
        let is_copy = match modify.rule_use {
            RuleUse::Applied => false,
            RuleUse::Ignored => true,
            RuleUse::IgnoredIfCopy => stands_for_copy,
        };
        if is_copy && !table.is_temporary {
            self.host.authorize_copy(table)?;
        }
        // A `DO INSTEAD NOTHING` rule turns the statement into a no-op.
        if !is_copy && self.catalog.has_rule_in(table, modify.operation, self.host.trigger_mode()) {
            if modify.has_returning {
                bail!(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "cannot use RETURNING on relation \"{}\", which has a DO INSTEAD NOTHING rule",
                    table.definition.name
                );
            }
            return Ok(true);
        }
        let update = modify.conflict.as_ref().and_then(|conflict| conflict.assignments.as_ref());
        // An upsert fires the statement triggers of both `INSERT` and `UPDATE`. A `DELETE` fires
        // its triggers here too, because it has one empty list of assignments in `rows`.
        let parts = [(modify.operation, modify.rows.first()), (RowOperation::Update, update)];
        for (operation, assignments) in parts {
            let Some(assignments) = assignments else { continue };
            let assigned: Vec<_> = assignments.iter().map(|(field, _)| field).collect();
            self.begin_writes((table, operation), &assigned, &mut frame.events)?;
        }
        let mut queue = WriteQueue { is_copy, ..WriteQueue::new(modify, self) };
        // Every input row is written, so an outer `LIMIT` is no hint for the input's scan.
        frame.rows_wanted = None;
        self.run_plan(frame, &modify.input, &mut |session, frame| {
            // A join can produce a target row several times. Only the first one is written.
            if queue.claim_target(frame, modify, &mut session.meter)? {
                let old = session.read_target_row(frame, modify)?;
                session.queue_writes(frame, modify, old, &mut queue, sink)?;
            }
            Ok(true)
        })?;
        self.flush_writes(frame, &mut queue, sink)?;
        if update.is_some() {
            self.end_writes((table, RowOperation::Update), &mut frame.events);
        }
        self.end_writes((table, modify.operation), &mut frame.events);
        Ok(queue.wants_more)
    }

    /// The row that the current input row updates or deletes.
    pub(super) fn read_target_row(
        &mut self,
        frame: &QueryFrame<'_>,
        plan: &ModifyPlan,
    ) -> SqlResult<Option<StoredRow>> {
        if plan.operation == RowOperation::Insert {
            return Ok(None);
        }
        // `INSTEAD OF` triggers are on views, whose rows have no key.
        let key = if plan.has_instead_trigger { "" } else { frame.slots[plan.key_slot()].str() };
        let values = self.retain_row(frame.save(plan.base..plan.key_slot()))?;
        Ok(Some(StoredRow { key: key.into(), values }))
    }

    /// Computes the values that the current input row writes.
    pub(super) fn queue_writes<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &'p ModifyPlan,
        mut old: Option<StoredRow>,
        queue: &mut WriteQueue<'p>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<()> {
        // Only `INSERT ... VALUES` has several lists of assignments, and it has no `old` row. The
        // first write can therefore take `old`.
        for assignments in &plan.rows {
            let carried = self.retain_row(frame.save(plan.carried.iter().copied()))?;
            let fields = if plan.keeps_column_order {
                self.eval_in_column_order(frame, &plan.table, assignments)?
            } else {
                self.eval_assignments(frame, assignments)?
            };
            let write = QueuedWrite { plan, old: old.take(), fields, carried };
            if let Some(bytes) = &mut queue.slice_bytes {
                *bytes += write.count_bytes();
            }
            queue.pending.push(write);
            self.recount_computed_bytes(frame, queue.outer_bytes, queue.outer_bytes);
            if plan.is_interleaved || queue.is_slice_full(plan.operation) {
                // Writing overwrites slots that the input still needs.
                self.meter.spend(frame.slots.len() / COPIED_SLOTS_PER_UNIT)?;
                let slots = frame.slots.clone();
                self.flush_writes(frame, queue, sink)?;
                frame.slots = slots;
            }
        }
        Ok(())
    }

    /// Performs the queued writes, and sends the written rows to `sink`.
    pub(super) fn flush_writes(
        &mut self,
        frame: &mut QueryFrame<'_>,
        queue: &mut WriteQueue<'_>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<()> {
        let mut pending = std::mem::take(&mut queue.pending).into_iter();
        loop {
            self.prefetch_targets(pending.as_slice())?;
            let Some(mut write) = pending.next() else { break };
            self.recount_computed_bytes(frame, queue.outer_bytes, queue.outer_bytes);
            let plan = write.plan;
            let carried = std::mem::take(&mut write.carried);
            let Some(row) = self.apply_queued(frame, write, queue)? else { continue };
            if !plan.view_checks.is_empty() {
                frame.restore(plan.base.., row.iter().cloned());
                if !self.test_all(frame, &plan.view_checks)? {
                    bail!(
                        sqlstate::WITH_CHECK_OPTION_VIOLATION,
                        "new row violates the check option of the view"
                    );
                }
            }
            if queue.wants_more {
                frame.restore(plan.carried.iter().copied(), carried);
                queue.wants_more =
                    self.emit_rows(frame, [row], plan.base..plan.key_slot(), sink)?;
            }
        }
        if let Some(bytes) = &mut queue.slice_bytes {
            self.meter.release(std::mem::take(bytes));
        }
        Ok(())
    }

    /// Announces the next target rows, if the `remaining` writes are a whole number of batches.
    fn prefetch_targets(&mut self, remaining: &[QueuedWrite<'_>]) -> SqlResult<()> {
        let ([batch, ..], []) = remaining.as_chunks::<PREFETCHED_ROWS>() else { return Ok(()) };
        let plan = batch[0].plan;
        if batch[0].old.is_none() || plan.has_instead_trigger || plan.table.is_temporary {
            return Ok(());
        }
        let targets = batch.iter().filter_map(|write| write.old.as_ref());
        self.host.prefetch_rows(&plan.table, targets.map(|old| &*old.key).collect())
    }

    /// Writes one row, and returns it unless a trigger or a conflict skips it.
    fn apply_queued(
        &mut self,
        frame: &mut QueryFrame<'_>,
        queued: QueuedWrite<'_>,
        queue: &mut WriteQueue<'_>,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        let QueuedWrite { plan, old, fields, .. } = queued;
        let is_delete = plan.operation == RowOperation::Delete;
        let mut write = self.prepare_write(&plan.table, old, (!is_delete).then_some(fields))?;
        if plan.has_instead_trigger {
            self.authorize_instead_triggers(&plan.table, plan.operation)?;
            let is_kept = self.run_before_triggers(&mut write)?;
            return Ok(if is_kept { write.new.or(write.old.map(|old| old.values)) } else { None });
        }
        write.is_returned = plan.is_returned;
        if queue.is_copy {
            write.cause = WriteCause::Copy;
        }

        let versions = plan.version_slots();
        if let Some(VersionSlots { old_base, .. }) = versions {
            fill_version(frame, plan, old_base, write.old.as_ref().map(|old| &old.values[..]));
        }
        let stored = self.write_or_upsert(frame, plan, write, queue)?;
        if frame.tracks_written_rows
            && !is_delete
            && let Some(row) = &stored
        {
            frame.events.written_rows(&plan.table).insert(row, &mut self.meter)?;
        }
        if let Some(VersionSlots { old_base, new_base }) = versions {
            if let Some(existing) = read_row_before_upsert(frame, plan) {
                fill_version(frame, plan, old_base, Some(&existing));
            }
            fill_version(frame, plan, new_base, if is_delete { None } else { stored.as_deref() });
        }
        Ok(stored)
    }

    /// Performs `write` and sets `xmax`. On a conflict with `DO UPDATE`, `upsert_row` loads the
    /// existing row into the target's slots, and changes `xmax` to [`XMAX_AFTER_CONFLICT`].
    fn write_or_upsert(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &ModifyPlan,
        write: PendingWrite<'_>,
        queue: &mut WriteQueue<'_>,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        let is_delete = plan.operation == RowOperation::Delete;
        let xmax = if is_delete { XMAX_AFTER_DELETE } else { XMAX_WITHOUT_CONFLICT };
        frame.slots[plan.xmax_slot()] = SqlValue::Int(xmax);
        match &plan.conflict {
            None => self.perform_write(write, &mut queue.expected_writes, &mut frame.events),
            Some(conflict) => self.upsert_row(frame, plan.base, conflict, write),
        }
    }
}

/// The existing row that the latest write has found for `ON CONFLICT DO UPDATE`, if any.
fn read_row_before_upsert(frame: &QueryFrame<'_>, plan: &ModifyPlan) -> Option<Vec<SqlValue>> {
    let had_conflict = frame.slots[plan.xmax_slot()] == SqlValue::Int(XMAX_AFTER_CONFLICT);
    had_conflict.then(|| frame.save(plan.base..plan.key_slot()))
}

/// Fills the slots of `old` or `new` for `RETURNING`: the fields, and then `true` to show that the
/// row exists. For a missing row, such as `old` of an insert, all these slots are null.
fn fill_version(
    frame: &mut QueryFrame<'_>,
    plan: &ModifyPlan,
    base: usize,
    row: Option<&[SqlValue]>,
) {
    match row {
        Some(row) => frame.restore(base.., row.iter().cloned().chain([SqlValue::Bool(true)])),
        None => frame.slots[base..=base + plan.table.width()].fill(SqlValue::Null),
    }
}
