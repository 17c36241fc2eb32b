//! Lets `min` and `max` of an indexed column read one row from the index instead of all rows.

use std::cmp::Ordering;

use crate::builtins::{AggregateKind, FunctionBody};
use crate::plan::{AggregateCall, BoundExpr, PlanNode, SortPlan};
use crate::syntax::tree::SortDirection;
use crate::value::{JsonOrder, SqlType, SqlValue, TextOrder};

pub(super) fn read_one_row(plan: &mut PlanNode) {
    if let PlanNode::Aggregate { input, keys, calls, .. } = plan
        && keys.is_empty()
    {
        let rows = std::mem::replace(&mut **input, PlanNode::Unit);
        **input = rewrite_min_max(rows, calls);
    }
}

/// Rewrites the input of a lone `min(column)` or `max(column)` as `ORDER BY column LIMIT 1`, if the
/// column is indexed.
fn rewrite_min_max(input: PlanNode, calls: &[AggregateCall]) -> PlanNode {
    let [call] = calls else { return input };
    let FunctionBody::Aggregate(AggregateKind::Extreme(winning_order)) = call.function.body else {
        return input;
    };
    let is_indexed = |key: &&BoundExpr| input.as_scan().is_some_and(|scan| scan.is_indexed(key));
    let slot = call.arguments.first().filter(is_indexed).and_then(BoundExpr::as_slot);
    let Some(slot) = slot.filter(|_| call.filter.is_none() && call.order.is_empty()) else {
        return input;
    };
    let direction = SortDirection {
        is_descending: winning_order == Ordering::Greater,
        nulls_first: false,
        json_order: JsonOrder::of(&call.result),
        text_order: TextOrder::Database,
    };
    let mut sort = SortPlan::new(input, slot..slot + 1, vec![(0, direction)]);
    sort.request_order(true);
    let limit = Some(Box::new(BoundExpr::constant(SqlValue::Int(1), SqlType::Int8)));
    PlanNode::Limit {
        input: Box::new(PlanNode::Sort(Box::new(sort))),
        limit,
        offset: None,
        ties: Vec::new(),
    }
}
