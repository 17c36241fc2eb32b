//! Finds the `UPDATE` and `DELETE` statements that read no column of their target. PostgreSQL
//! requires neither the `SELECT` privilege nor the read policies for them.

use super::QueryBinder;
use crate::plan::{ModifyPlan, PlanNode};

impl QueryBinder<'_> {
    /// Marks the scan of the target, if the statement is such a write.
    pub(super) fn mark_blind_write(&self, plan: &mut ModifyPlan) {
        if plan.is_returned
            || !self.catalog.has_postgres_rules
            || plan.table.definition.is_schemaless
        {
            return;
        }
        let mut node = &mut plan.input;
        loop {
            node = match node {
                PlanNode::Filter(input, _) | PlanNode::Project(input, ..) => input,
                PlanNode::Join(join) => &mut join.sides[0],
                PlanNode::Scan(scan) => {
                    scan.is_blind_write = scan.base == plan.base;
                    return;
                }
                _ => return,
            };
        }
    }
}
