//! Runs `MERGE`: chooses an action for each row of the join, and queues it like any other write.

use super::inputs::WriteQueue;
use crate::base::{SqlResult, sqlstate};
use crate::plan::{MergeClausePlan, MergePlan, ModifyPlan, PlanNode};
use crate::run::program::function::name_operation;
use crate::run::{QueryFrame, RowSink, SqlSession};
use crate::syntax::keywords::RowOperation;
use crate::value::SqlValue;

/// The order of BEFORE statement triggers. AFTER triggers fire in reverse.
const OPERATIONS: [RowOperation; 3] =
    [RowOperation::Insert, RowOperation::Update, RowOperation::Delete];

impl MergeClausePlan {
    /// Returns the write of the clause, or `None` for `DO NOTHING`.
    fn as_write(&self) -> Option<&ModifyPlan> {
        if let PlanNode::Modify(write) = &self.write { Some(write) } else { None }
    }
}

impl<'a> SqlSession<'a> {
    /// Runs `MERGE` and its statement triggers, and returns whether `sink` wants more rows.
    pub(in crate::run) fn run_merge(
        &mut self,
        frame: &mut QueryFrame<'_>,
        merge: &MergePlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        // A write reads all its input, whatever limit the consumer has.
        frame.rows_wanted = None;
        let writes: Vec<_> = merge.clauses.iter().filter_map(MergeClausePlan::as_write).collect();
        let Some(first) = writes.first() else {
            // All clauses are `DO NOTHING`, but their conditions can still raise errors.
            return self.run_plan(frame, &merge.input, &mut |session, frame| {
                session.choose_action(frame, merge).map(|_| true)
            });
        };
        if self.is_write_explained() {
            return self.explain_write(frame, &first.table, "merge", &merge.input);
        }

        // Fire the BEFORE statement triggers of each operation that a clause names, even if no row
        // uses it. All clauses write the same table.
        let mut operations = OPERATIONS.to_vec();
        operations.retain(|operation| writes.iter().any(|write| write.operation == *operation));
        for operation in &operations {
            let rows =
                writes.iter().filter(|it| it.operation == *operation).flat_map(|it| &it.rows);
            let assigned: Vec<_> = rows.flatten().map(|(field, _)| field).collect();
            self.begin_writes((&first.table, *operation), &assigned, &mut frame.events)?;
        }

        // Write the rows.
        let mut queue = WriteQueue::new(first, self);
        self.run_plan(frame, &merge.input, &mut |session, frame| {
            if let Some(write) = session.choose_action(frame, merge)? {
                // This is the value of `merge_action()` in `RETURNING`.
                frame.slots[merge.action_slot] = SqlValue::text(name_operation(write.operation));
                session.queue_action(frame, write, &mut queue, sink)?;
            }
            Ok(true)
        })?;
        self.flush_writes(frame, &mut queue, sink)?;

        // Queue the AFTER statement triggers.
        for operation in operations.into_iter().rev() {
            self.end_writes((&first.table, operation), &mut frame.events);
        }
        Ok(queue.wants_more)
    }

    /// The write of the first clause that applies to the current row.
    /// Returns `None` if no clause applies, or if that clause is `DO NOTHING`.
    fn choose_action<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        merge: &'p MergePlan,
    ) -> SqlResult<Option<&'p ModifyPlan>> {
        for clause in &merge.clauses {
            if self.test_all(frame, &clause.conditions)? {
                return Ok(clause.as_write());
            }
        }
        Ok(None)
    }

    /// Queues `write` for the current row. Fails if an earlier row had the same target, or if the
    /// caller may not change the target.
    fn queue_action<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        write: &'p ModifyPlan,
        queue: &mut WriteQueue<'p>,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<()> {
        if !queue.claim_target(frame, write, &mut self.meter)? {
            let mut error = error!(
                sqlstate::CARDINALITY_VIOLATION,
                "MERGE command cannot affect row a second time"
            );
            error.hint = Some("Let at most one source row match each target row.".to_owned());
            return Err(error);
        }
        let mut old = self.read_target_row(frame, write)?;
        if let Some(old) = &old
            && !write.has_instead_trigger
            && !write.table.is_temporary
        {
            // As for the existing row of an upsert, a target row that policies forbid changing is
            // an error. Views and temporary tables have no policies.
            self.authorize_with_authors(|session| {
                let SqlSession { host, meter, .. } = session;
                host.authorize_conflict(&write.table, write.operation, old, meter)
            })?;
        }
        // The clause's own input plan yields exactly one row. It must run, because it computes the
        // fields that a `*` expands to, as in `INSERT VALUES (source.*)`.
        self.run_plan(frame, &write.input, &mut |session, frame| {
            session.queue_writes(frame, write, old.take(), queue, sink).map(|()| false)
        })?;
        Ok(())
    }
}
