//! Writes to views: `INSTEAD OF` triggers and `WITH CHECK OPTION`.

use crate::plan::ModifyPlan;
use crate::run::{QueryFrame, RowSink};
use crate::{RowOperation, SqlResult, SqlSession, SqlValue, StoredRow};

impl<'a> SqlSession<'a> {
    /// Fires the triggers of a view for each row, and stores nothing itself.
    pub(super) fn run_instead_triggers(
        &mut self,
        frame: &mut QueryFrame<'_>,
        modify: &ModifyPlan,
        sink: RowSink<'_, 'a>,
    ) -> SqlResult<bool> {
        let (table, slots) = (&modify.table, modify.base..modify.base + modify.table.width());
        let mut inputs = Vec::new();
        // All input is read first, so that the statement does not see the triggers' writes.
        frame.rows_wanted = None;
        self.run_plan(frame, &modify.input, &mut |session, frame| {
            let mut old = None;
            if modify.operation != RowOperation::Insert {
                let values = session.retain_row(frame.save(slots.clone()))?;
                old = Some(StoredRow { key: "".into(), values });
            }
            for row in &modify.rows {
                let carried = session.retain_row(frame.save(modify.carried.iter().copied()))?;
                inputs.push((old.take(), session.eval_assignments(frame, row)?, carried));
            }
            Ok(true)
        })?;
        let mut wants_more = true;
        for (old, fields, carried) in inputs {
            let fields = (modify.operation != RowOperation::Delete).then_some(fields);
            let mut write = self.prepare_write(table, old, fields)?;
            if self.run_before_triggers(&mut write)? && wants_more {
                let row = write.new.or(write.old.map(|old| old.values)).unwrap_or_default();
                frame.restore(modify.carried.iter().copied(), carried);
                wants_more = self.emit_rows(frame, [row], slots.clone(), sink)?;
            }
        }
        Ok(wants_more)
    }

    /// Fails unless the view through which `row` was written shows it.
    pub(super) fn check_view_option(
        &mut self,
        frame: &mut QueryFrame<'_>,
        modify: &ModifyPlan,
        row: &[SqlValue],
    ) -> SqlResult<()> {
        frame.restore(modify.base.., row.iter().cloned());
        if !self.test_all(frame, &modify.view_checks)? {
            bail!("44000", "new row violates the check option of the view");
        }
        Ok(())
    }
}
