//! The plans of joins.
//!
//! The optimizer flattens nested joins into a [`JoinGroup`]. Each order of its inputs that is worth
//! considering becomes a [`JoinCandidate`], whose plan is a tree of two-sided [`JoinPlan`]s.

use super::{AccessClass, BoundExpr, PlanNode};
use crate::syntax::tree::JoinKind;

#[derive(Clone, Debug)]
pub(crate) struct JoinPlan {
    /// Never `Right`: the binder swaps the sides.
    pub(crate) kind: JoinKind,
    pub(crate) sides: [PlanNode; 2],
    pub(crate) slots: [Vec<usize>; 2],
    pub(crate) conditions: Vec<BoundExpr>,
    /// Values of the left and the right side that must be equal.
    pub(crate) keys: [Vec<BoundExpr>; 2],
    /// Whether the right side runs again for each left row. Otherwise it is buffered by its keys.
    pub(crate) is_lateral: bool,
    /// Finds the right rows for the keys of one left row, so that buffering is optional.
    pub(crate) lookup: Option<PlanNode>,
    /// The cost of lookups after which the right side is buffered, if the planner has chosen that.
    pub(crate) buffer_after: Option<usize>,
    /// Whether a left row is expected to have at most one match.
    pub(crate) is_unique: bool,
    /// Identifies the scan in `lookup` by its `base`, if a sort above the join can use that scan's
    /// order. The order is valid only if the left side has a single row.
    pub(crate) ordered_scan: Option<usize>,
}

impl JoinPlan {
    /// A join without conditions.
    pub(crate) fn new(
        kind: JoinKind,
        sides: [PlanNode; 2],
        slots: [Vec<usize>; 2],
        is_lateral: bool,
    ) -> Self {
        Self {
            kind,
            sides,
            slots,
            conditions: Vec::new(),
            keys: Default::default(),
            is_lateral,
            lookup: None,
            buffer_after: None,
            is_unique: false,
            ordered_scan: None,
        }
    }
}

/// One order of a join.
#[derive(Clone, Debug)]
pub(crate) struct JoinCandidate {
    pub(crate) plan: PlanNode,
    /// The inputs of the [`JoinGroup`], in this order.
    pub(crate) positions: Vec<usize>,
    /// How the first input is read.
    pub(crate) start: AccessClass,
    /// Whether its first table is as selective as that of the preferred candidate, so that it is
    /// worth choosing to satisfy an `ORDER BY`.
    pub(crate) can_provide_order: bool,
    /// Whether an `ORDER BY` was pushed down into the plan, so that it can stop at a limit.
    pub(crate) is_ordered: bool,
    /// Whether it has lookups that can each find any number of rows.
    pub(crate) fans_out: bool,
    /// Whether it starts with an unfiltered table and fans out, so that it can read many rows even
    /// if that table is small.
    pub(crate) is_unselective: bool,
}

impl JoinCandidate {
    /// Whether it fans out from a whole table, so that a small table can hide a large join.
    pub(crate) fn can_multiply_table(&self) -> bool {
        self.fans_out && self.start == AccessClass::Full
    }
}

/// An input of a [`JoinGroup`].
#[derive(Clone, Debug)]
pub(crate) struct JoinInput {
    /// It is not optimized yet.
    pub(crate) plan: PlanNode,
    pub(crate) slots: Vec<usize>,
    /// The `ON` conditions, if this input is the right side of a left join.
    pub(crate) outer_on: Option<Vec<BoundExpr>>,
    /// Whether this input reads columns of the inputs that precede it in the SQL.
    pub(crate) is_lateral: bool,
}

impl JoinInput {
    /// Whether this input can be joined before the inputs that precede it in the SQL.
    pub(crate) fn is_movable(&self) -> bool {
        self.outer_on.is_none() && !self.is_lateral
    }
}

/// A tree of inner and left joins, as a list in the written order.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinGroup {
    pub(crate) inputs: Vec<JoinInput>,
    /// The conditions of `WHERE` and of inner joins. Each is paired with the positions of the
    /// inputs that must be joined before it is tested.
    pub(crate) conditions: Vec<(BoundExpr, Vec<usize>)>,
    /// Its size in plan nodes and expressions, once a [`PlanNode::Choice`] has it.
    pub(crate) node_count: usize,
}

/// How one input of a [`JoinGroup`] is joined to those before it.
#[derive(Default)]
pub(crate) struct JoinStep {
    pub(crate) input: usize,
    /// Requests a hash join. See [`JoinPlan::buffer_after`].
    pub(crate) buffer_after: Option<usize>,
    /// Further conditions, which are tested after this step.
    pub(crate) filters: Vec<BoundExpr>,
}
