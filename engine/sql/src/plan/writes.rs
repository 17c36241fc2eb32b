//! The plans of `INSERT`, `UPDATE`, `DELETE` and `MERGE`.

use std::sync::Arc;

use super::{BoundExpr, PlanNode};
use crate::catalog::{SqlTable, TableField};
use crate::syntax::keywords::RowOperation;

/// Values for fields. `None` is `DEFAULT`.
pub(crate) type FieldAssignments = Vec<(TableField, Option<BoundExpr>)>;

/// Writes rows, and leaves each in the slots from `base` on.
#[derive(Clone, Debug)]
pub(crate) struct ModifyPlan {
    pub(crate) table: Arc<SqlTable>,
    pub(crate) operation: RowOperation,
    pub(crate) input: PlanNode,
    pub(crate) base: usize,
    /// What to write for each input row. Only `INSERT ... VALUES` has more than one entry.
    pub(crate) rows: Vec<FieldAssignments>,
    /// The slots of joined tables, for `RETURNING`.
    pub(crate) carried: Vec<usize>,
    pub(crate) conflict: Option<ConflictPlan>,
    /// Whether the statement reads the written rows, as `RETURNING` does, so that read policies
    /// apply.
    pub(crate) is_returned: bool,
    /// Whether the statement has a `RETURNING` clause, which a rule cannot serve.
    pub(crate) has_returning: bool,
    pub(crate) rule_use: RuleUse,
    /// What each written row must meet, for a view with `WITH CHECK OPTION`.
    pub(crate) view_checks: Vec<BoundExpr>,
    /// Whether `table` is that of a view, whose `INSTEAD OF` triggers replace the write.
    pub(crate) has_instead_trigger: bool,
    /// Whether a CTE or a statement trigger may already have changed the input rows.
    pub(crate) reads_earlier_rows: bool,
    /// Whether each row is written before the next is computed, for a volatile function that reads
    /// the table.
    pub(crate) is_interleaved: bool,
    /// Whether values and defaults are computed together in column order, as `currval` can observe.
    pub(crate) keeps_column_order: bool,
    /// The first slots of `old` and `new`, if `RETURNING` can read them.
    pub(crate) version_bases: Vec<usize>,
}

/// Whether the rules of the table apply to a write.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RuleUse {
    Applied,
    /// The write is `COPY ... FROM`.
    Ignored,
    /// The write is a plain `INSERT`, which can stand for `COPY` in an unfinished migration.
    IgnoredIfCopy,
}

impl ModifyPlan {
    /// An insert without rows.
    pub(crate) fn new(table: &Arc<SqlTable>, base: usize) -> Self {
        Self {
            table: table.clone(),
            operation: RowOperation::Insert,
            input: PlanNode::Unit,
            base,
            rows: Vec::new(),
            carried: Vec::new(),
            conflict: None,
            is_returned: false,
            has_returning: false,
            rule_use: RuleUse::Applied,
            view_checks: Vec::new(),
            has_instead_trigger: false,
            reads_earlier_rows: false,
            is_interleaved: false,
            keeps_column_order: false,
            version_bases: Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ConflictPlan {
    /// Whether the clause names a key. Otherwise it also covers the keys of single partitions.
    pub(crate) has_target: bool,
    /// The unique indexes that `ON CONFLICT` checks, as positions in the table's index list.
    pub(crate) indexes: Vec<usize>,
    /// The constraints without an index that it checks, as positions in the table's key searches.
    pub(crate) searches: Vec<usize>,
    /// The `WHERE` of the conflict target. A conflict in a partial index counts only if both the
    /// proposed and the existing row satisfy it.
    pub(crate) predicate: Vec<BoundExpr>,
    /// The first slot of the `excluded` row.
    pub(crate) excluded_base: usize,
    /// `None` is `DO NOTHING`.
    pub(crate) assignments: Option<FieldAssignments>,
    pub(crate) conditions: Vec<BoundExpr>,
}

/// For each input row, runs the first clause whose conditions hold.
#[derive(Clone, Debug)]
pub(crate) struct MergePlan {
    pub(crate) input: PlanNode,
    pub(crate) clauses: Vec<MergeClausePlan>,
    /// The slot that receives the value of `merge_action()`.
    pub(crate) action_slot: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct MergeClausePlan {
    pub(crate) conditions: Vec<BoundExpr>,
    /// A [`PlanNode::Modify`], or [`PlanNode::Unit`] for `DO NOTHING`.
    pub(crate) write: PlanNode,
}
