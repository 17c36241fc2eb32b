//! The rules of the optimizer, in the order in which they apply to each node. A rule ignores the
//! nodes that it does not match. [`semi_join`] and [`decorrelation`] rewrite whole subqueries
//! instead, before their nodes are visited: see [`super::optimize_subquery`].

pub(crate) mod decorrelation;
mod deferred_outputs;
pub(crate) mod disjunctions;
pub(crate) mod index_conditions;
pub(crate) mod index_search;
mod left_join_filters;
mod min_max;
pub(crate) mod semi_join;
pub(crate) mod sort_order;
pub(crate) mod stable_parts;

use crate::plan::{BoundExpr, PlanNode};

/// Rewrites a node, or the conditions that have been pushed down to it.
type ConditionRule = fn(&mut PlanNode, &mut Vec<BoundExpr>);

/// The rules that run on a node before its inputs are optimized.
pub(super) const BEFORE_PUSHDOWN: &[ConditionRule] = &[
    |plan, _| disjunctions::factor_filter(plan),
    |plan, _| stable_parts::cache_in_filter(plan),
    |plan, conditions| left_join_filters::add_implied_conditions(plan, conditions),
    |plan, _| deferred_outputs::defer_volatile(plan),
    |plan, conditions| index_conditions::narrow_scan(plan, conditions),
    |plan, conditions| index_search::request_text_search(plan, conditions),
];

/// The rules that run on a node after its inputs are optimized. They do not run on filters or
/// joins.
pub(super) const AFTER_PUSHDOWN: &[fn(&mut PlanNode)] = &[
    min_max::read_one_row,
    stable_parts::cache_in_outputs,
    sort_order::request_index_order,
    deferred_outputs::defer_costly,
];
