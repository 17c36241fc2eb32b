//! Finds the `UPDATE` and `DELETE` statements that read no column of their target. PostgreSQL
//! requires neither the `SELECT` privilege nor the read policies for them.

use crate::bind::QueryBinder;
use crate::plan::{ModifyPlan, PlanNode};

impl QueryBinder<'_> {
    /// Sets `is_blind_write` on the scan of the target table, unless the statement needs its rows
    /// to be readable. `DELETE FROM logs` is an example of a blind write.
    pub(in crate::bind) fn mark_blind_write(&self, plan: &mut ModifyPlan) {
        // The read policies still apply if the statement reads its rows (as with `RETURNING`), or
        // if the table is schemaless.
        if plan.is_returned || plan.table.definition.is_schemaless {
            return;
        }

        // The scan of the target is the leftmost leaf of the plan.
        let mut node = &mut plan.input;
        loop {
            node = match node {
                PlanNode::Filter(input, _) | PlanNode::Project(input, ..) => input,
                PlanNode::Join(join) => &mut join.sides[0],
                PlanNode::Scan(scan) => {
                    // Equal first slots confirm that this scan reads the target.
                    scan.is_blind_write = scan.base == plan.base;
                    return;
                }
                _ => return,
            };
        }
    }
}
