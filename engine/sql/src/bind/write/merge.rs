//! Binds `MERGE`: a join of the source and the target, and one ordinary write for each action.
//!
//! Each side has a *marker* slot, which is null if the outer join found no row on that side. `WHEN
//! MATCHED` requires both markers, and `WHEN NOT MATCHED` only that of the source.

use super::targets::{BoundTarget, build_marker};
use crate::base::{SqlResult, sqlstate};
use crate::bind::expr::comparisons::compare;
use crate::bind::query::from::join;
use crate::bind::{NameScope, QueryBinder};
use crate::plan::*;
use crate::syntax::keywords::RowOperation;
use crate::syntax::tree::*;
use crate::value::{SqlType, SqlValue};

/// The join of the source (left) and the target (right) that has the rows for all clauses.
fn choose_join(merge: &MergeSyntax) -> JoinKind {
    let acts_on = |rows| merge.clauses.iter().any(|it| it.rows == rows && it.action.is_some());
    match (acts_on(MergedRows::SourceOnly), acts_on(MergedRows::TargetOnly)) {
        (false, false) => JoinKind::Inner,
        (true, false) => JoinKind::Left,
        (false, true) => JoinKind::Right,
        (true, true) => JoinKind::Full,
    }
}

/// The conditions that select `rows` by the marker slots of the source and the target.
fn test_markers(rows: MergedRows, markers: [usize; 2]) -> SqlResult<Vec<BoundExpr>> {
    let presence = [rows != MergedRows::TargetOnly, rows != MergedRows::SourceOnly];
    let test = |(marker, is_present): (usize, bool)| {
        let symbol = if is_present { "is distinct from" } else { "is not distinct from" };
        let null = BoundExpr::constant(SqlValue::Null, SqlType::Text);
        compare(symbol, BoundExpr::slot(marker, SqlType::Text), null)
    };
    markers.into_iter().zip(presence).map(test).collect()
}

impl QueryBinder<'_> {
    /// Binds the statement, and opens the scope of `RETURNING`. Each write is a copy of `template`.
    pub(in crate::bind) fn bind_merge(
        &mut self,
        merge: &MergeSyntax,
        target: &BoundTarget,
        mut template: ModifyPlan,
    ) -> SqlResult<PlanNode> {
        let (rows, source) = self.bind_from(&merge.source, self.scopes.len())?;
        let source_marker = self.allocate_slots(1)?;
        let action_slot = self.allocate_slots(1)?;
        // Each write keeps the source columns and the value of `merge_action()` for `RETURNING`.
        template.carried = source.list_slots();
        template.carried.push(action_slot);
        let rows = PlanNode::Project(Box::new(rows), vec![build_marker()], source_marker);
        // `read_rows(None)` filters the target by its read policies only. A row that the write
        // policies forbid raises an error instead of being skipped.
        let kind = choose_join(merge);
        let is_lateral = false;
        let (mut joined, mut scope) = join(
            kind,
            (rows, source.clone()),
            (target.read_rows(None), target.scope()),
            is_lateral,
        )?;
        // `*` lists the source first, but assignments expect the target as the first relation.
        scope.relations.rotate_right(1);
        // `join` swaps the sides of a right join, which makes the source the second side.
        let source_side = usize::from(kind == JoinKind::Right);
        joined.slots[source_side].push(source_marker);
        // If the target is a view, the join must also carry the row of the underlying table.
        if target.base != target.relation.base {
            joined.slots[1 - source_side].extend(target.base..=target.base + target.table.width());
        }
        // The join reads the target, so a view needs `SELECT`, for which `None` stands.
        self.require_view_privileges(target, None);
        joined.conditions = self.bind_in_scope(scope.clone(), |this| {
            this.bind_condition(Some(&merge.on), "argument of ON")
        })?;

        let mut clauses = Vec::new();
        for clause in &merge.clauses {
            let visible = match clause.rows {
                MergedRows::Matched => scope.clone(),
                MergedRows::SourceOnly => source.clone(),
                MergedRows::TargetOnly => target.scope(),
            };
            self.count_nodes(scope.columns.len())?;
            let mut conditions =
                test_markers(clause.rows, [source_marker, target.relation.marker])?;
            let write = self.bind_in_scope(visible, |this| {
                conditions
                    .extend(this.bind_condition(clause.condition.as_ref(), "argument of WHEN")?);
                match &clause.action {
                    Some(action) => this.bind_merge_action(action, target, template.clone()),
                    // `DO NOTHING`.
                    None => Ok(PlanNode::Unit),
                }
            })?;
            clauses.push(MergeClausePlan { conditions, write });
        }
        // A call such as `currval` can observe when a default draws from a sequence.
        let reads_sequences =
            self.reads_sequences_in_values() || self.reads_sequences_in_defaults(&target.table);
        self.writing_calls += usize::from(reads_sequences);
        // An interleaved write stores each row before it computes the next. All clauses need that
        // if one does, because a function in one clause also sees the writes of the others.
        let is_interleaved = self.needs_interleaving(&target.table) || reads_sequences;
        for clause in &mut clauses {
            if let PlanNode::Modify(write) = &mut clause.write {
                write.is_interleaved = is_interleaved;
                write.keeps_column_order = reads_sequences
                    && write.operation == RowOperation::Insert
                    && !write.has_instead_trigger;
            }
        }
        self.scopes.push(scope);
        self.merge_action_slot = Some(action_slot);
        let input = PlanNode::Join(Box::new(joined));
        Ok(PlanNode::Merge(Box::new(MergePlan { input, clauses, action_slot })))
    }

    fn bind_in_scope<T>(
        &mut self,
        scope: NameScope,
        bind: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.scopes.push(scope);
        let result = bind(self);
        self.scopes.pop();
        result
    }

    /// Binds the `INSERT`, `UPDATE` or `DELETE` of one `WHEN` clause.
    fn bind_merge_action(
        &mut self,
        action: &ModifyAction,
        target: &BoundTarget,
        mut plan: ModifyPlan,
    ) -> SqlResult<PlanNode> {
        self.bind_written_values(&mut plan, target, action)?;
        if self.catalog.has_rule(&plan.table, plan.operation) {
            bail!(sqlstate::FEATURE_NOT_SUPPORTED, "cannot execute MERGE on a relation with rules");
        }
        // The join reads the target, so an updated row must stay readable.
        plan.is_returned |= plan.operation != RowOperation::Insert;
        Ok(self.finish_write(plan, target))
    }

    /// Binds a call of `merge_action()`.
    pub(in crate::bind) fn bind_merge_action_call(&mut self) -> SqlResult<BoundExpr> {
        let Some(slot) = self.merge_action_slot else {
            bail!(
                sqlstate::SYNTAX_ERROR,
                "MERGE_ACTION() can only be used in the RETURNING list of MERGE"
            )
        };
        self.record_use(BoundExpr::slot(slot, SqlType::Text))
    }
}
