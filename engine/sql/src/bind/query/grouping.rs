//! Binds `GROUP BY`, grouping sets and the function `GROUPING`.
//!
//! After a plain `GROUP BY`, expressions compute the keys again from a group's first row. That is
//! impossible if a key is volatile, returns a set, or is missing from a grouping set. The
//! aggregation then writes the keys to slots, and the expressions are changed to read those.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::find_output;
use super::system_columns::find_ctid_key;
use crate::base::limits::with_stack;
use crate::base::{SqlResult, sqlstate};
use crate::bind::{NameScope, QueryBinder};
use crate::catalog::TableField;
use crate::catalog::names::{NamePin, NameTarget};
use crate::plan::*;
use crate::syntax::tree::{GroupingSyntax, SyntaxExpr};
use crate::value::SqlType;

/// How many comparisons of expressions count as one node toward the size limit of a query.
const COMPARISONS_PER_NODE: usize = 64;

/// The maximum number of arguments of `GROUPING`, whose result has one bit for each.
const GROUPING_ARGUMENTS_MAX: usize = 31;

/// A call of `GROUPING`.
pub(in crate::bind) struct GroupingCall {
    arguments: Vec<BoundExpr>,
    pub(in crate::bind) slot: usize,
}

/// A bound `GROUP BY` clause.
pub(in crate::bind) struct BoundGrouping {
    /// The distinct keys.
    pub(in crate::bind) keys: Vec<BoundExpr>,
    /// The position of each key in the select list, if it is there. `GROUP BY 1, 2` has two keys
    /// even if both outputs are the same expression.
    pub(in crate::bind) outputs: Vec<Option<usize>>,
    /// For each grouping set, whether it has each key.
    pub(in crate::bind) sets: Vec<Vec<bool>>,
}

/// Fails if `expr` reads one of the `ungrouped` slots outside the expressions in `keys`.
pub(in crate::bind) fn check_grouping(
    expr: &BoundExpr,
    keys: &[BoundExpr],
    ungrouped: &[usize],
) -> SqlResult<()> {
    if keys.contains(expr) {
        return Ok(());
    }
    if expr.operands.is_empty() && expr.reads(|slot| ungrouped.contains(&slot)) {
        bail!(
            sqlstate::GROUPING_ERROR,
            "a column must appear in GROUP BY or be used in an aggregate function"
        );
    }
    with_stack(|| {
        expr.operands.iter().try_for_each(|operand| check_grouping(operand, keys, ungrouped))
    })
}

/// The position of `expr` among `keys`. Equality ignores a cast that keeps the value, but
/// `id` and `id::bigint` can be in different grouping sets, so a match of the same type wins.
fn find_closest(keys: &[BoundExpr], expr: &BoundExpr) -> Option<usize> {
    let equal = keys.iter().enumerate().filter(|(_, it)| *it == expr);
    equal.min_by_key(|(_, it)| it.result != expr.result).map(|(at, _)| at)
}

impl BoundGrouping {
    /// The slots of `scope` that can differ within a group. If every set has a table's primary
    /// key, that fixes all of its columns.
    pub(in crate::bind) fn list_ungrouped(&self, scope: &NameScope) -> Vec<usize> {
        let find_key = |slot: usize| self.keys.iter().position(|key| key.as_slot() == Some(slot));
        let mut varying = scope.clone();
        varying.relations.retain(|relation| {
            let Some(table) = &relation.table else { return true };
            let is_grouped = |field: &TableField| match field {
                TableField::Column(at) => find_key(relation.base + at)
                    .is_some_and(|key| self.sets.iter().all(|set| set[key])),
                TableField::Undeclared(_) => false,
            };
            let primary_key = table.definition.list_key_fields();
            primary_key.is_empty() || !primary_key.iter().all(is_grouped)
        });
        varying.list_slots().into_iter().filter(|slot| find_key(*slot).is_none()).collect()
    }

    /// Replaces each grouping key in `expr` by its slot in `slots`. Constants and parameters are
    /// left alone: grouping by one affects only the output column that `GROUP BY` refers to.
    pub(in crate::bind) fn replace_keys(&self, expr: &mut BoundExpr, slots: &[usize]) {
        if matches!(expr.kind, ExprKind::Constant(_) | ExprKind::Variable(_)) {
            return;
        }
        if let Some(key) = find_closest(&self.keys, expr) {
            *expr = BoundExpr::slot(slots[key], expr.result.clone());
            return;
        }
        for operand in &mut expr.operands {
            with_stack(|| self.replace_keys(operand, slots));
        }
    }

    /// The result of `call` in the grouping set that has the keys marked in `members`. Each
    /// argument contributes one bit, which is 1 if the set lacks it.
    fn compute_mask(&self, call: &GroupingCall, members: &[bool]) -> SqlResult<i64> {
        let mut mask = 0;
        for argument in &call.arguments {
            let argument = find_ctid_key(argument).unwrap_or(argument);
            let Some(key) = find_closest(&self.keys, argument) else {
                bail!(
                    sqlstate::GROUPING_ERROR,
                    "arguments to GROUPING must be grouping expressions of the same query"
                )
            };
            mask = 2 * mask + i64::from(!members[key]);
        }
        Ok(mask)
    }
}

impl QueryBinder<'_> {
    /// Binds the keys of `GROUP BY`, merges repeated ones, and lists which keys each grouping set
    /// has. `ROLLUP (a, b)` has the keys `a` and `b`, and the sets `(a, b)`, `(a)` and `()`.
    pub(in crate::bind) fn bind_grouping(
        &mut self,
        syntax: &GroupingSyntax,
        outputs: &[(String, BoundExpr)],
    ) -> SqlResult<BoundGrouping> {
        let mut keys: Vec<BoundExpr> = Vec::new();
        let mut key_outputs: Vec<Option<usize>> = Vec::new();
        // For each key as written, its position in the deduplicated `keys`.
        let mut positions = Vec::new();
        for key in &syntax.keys {
            let (mut key, mut output) = self.bind_group_key(key, outputs)?;
            // Comparisons and subqueries read the row's key instead of its `ctid`.
            if let Some(row_key) = find_ctid_key(&key).cloned() {
                key = row_key;
                output = None;
            }
            self.count_nodes((keys.len() + outputs.len()) / COMPARISONS_PER_NODE)?;
            let known = (0..keys.len()).find(|at| {
                key_outputs[*at] == output
                    && keys[*at] == key
                    && keys[*at].result == key.result
                    && keys[*at].text_order().as_icu() == key.text_order().as_icu()
            });
            positions.push(known.unwrap_or(keys.len()));
            if known.is_none() {
                keys.push(key);
                key_outputs.push(output);
            }
        }

        self.count_nodes(syntax.sets.len().saturating_sub(1) * (1 + keys.len()))?;
        let mut sets = Vec::new();
        let mut seen = BTreeSet::new();
        for set in &syntax.sets {
            let mut members = vec![false; keys.len()];
            set.iter().for_each(|key| members[positions[*key]] = true);
            if !syntax.is_distinct || seen.insert(members.clone()) {
                sets.push(members);
            }
        }
        // Without `GROUP BY`, all rows form one group, which has no keys.
        if sets.is_empty() {
            sets.push(Vec::new());
        }
        Ok(BoundGrouping { keys, outputs: key_outputs, sets })
    }

    /// Binds a key, and finds its position in the select list.
    fn bind_group_key(
        &mut self,
        key: &SyntaxExpr,
        outputs: &[(String, BoundExpr)],
    ) -> SqlResult<(BoundExpr, Option<usize>)> {
        // Unlike in `ORDER BY`, a column of the input wins over one of the output.
        let mut inputs = self.scopes.last().into_iter().flat_map(|scope| &scope.columns);
        let is_input = matches!(key, SyntaxExpr::Name(path, _) if inputs.any(|it| it.0 == path[0]));
        let output_position = if is_input { None } else { find_output(key, outputs)? };
        match output_position {
            Some(at) => {
                // Record that a stored definition can write the key as `GROUP BY 1`, so that a new
                // input column of the same name cannot change its meaning.
                self.note_target(NameTarget::Output(at));
                if let SyntaxExpr::Name(_, position) = key {
                    self.add_pin(*position, NamePin::Replace((at + 1).to_string()));
                }
                Ok((self.record_use(outputs[at].1.clone())?, Some(at)))
            }
            None => {
                let key = self.bind_expr(key)?;
                let output =
                    outputs.iter().position(|(_, it)| *it == key && it.result == key.result);
                Ok((key, output))
            }
        }
    }

    /// Binds `GROUPING(arguments)` as the slot to which the aggregation writes its result.
    pub(in crate::bind) fn bind_grouping_call(
        &mut self,
        arguments: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        if arguments.len() > GROUPING_ARGUMENTS_MAX {
            bail!(sqlstate::TOO_MANY_ARGUMENTS, "GROUPING must have fewer than 32 arguments");
        }
        // The slots below `first_slot` belong to outer queries.
        if arguments.iter().all(|it| it.reads(|slot| slot < self.pending.first_slot)) {
            refuse!("GROUPING of the columns of an outer query", "Compute it in the outer query.");
        }
        if self.pending.aggregates.is_none() {
            bail!(sqlstate::GROUPING_ERROR, "GROUPING is not allowed in this clause");
        }
        let is_same = |call: &GroupingCall| {
            call.arguments == arguments
                && call.arguments.iter().zip(&arguments).all(|(a, b)| a.result == b.result)
        };
        if let Some(same) = self.pending.groupings.iter().find(|it| is_same(it)) {
            return Ok(BoundExpr::slot(same.slot, SqlType::Int4));
        }
        let slot = self.allocate_slots(1)?;
        self.pending.groupings.push(GroupingCall { arguments, slot });
        Ok(BoundExpr::slot(slot, SqlType::Int4))
    }

    /// Assigns a slot to each key, and computes the results of `GROUPING` for each set. A key that
    /// is a column of this query keeps that column's slot, because subqueries read it there.
    pub(in crate::bind) fn plan_grouping_sets(
        &mut self,
        grouping: &BoundGrouping,
    ) -> SqlResult<Vec<GroupingSet>> {
        let calls = std::mem::take(&mut self.pending.groupings);
        self.count_nodes(calls.len() * grouping.sets.len())?;
        let base = self.allocate_slots(grouping.keys.len())?;
        // If two keys are the same column, only the first of the narrowest type keeps its slot.
        let mut taken = BTreeSet::new();
        let choose_slot = |(key, spare): (&BoundExpr, usize)| {
            let Some(slot) = key.as_slot() else { return spare };
            let is_own_column = slot >= self.pending.first_slot;
            let is_widened = grouping.keys.iter().any(|other| {
                other.as_slot() == Some(slot)
                    && matches!(
                        (&other.result, &key.result),
                        (SqlType::Int2, SqlType::Int4)
                            | (SqlType::Int2 | SqlType::Int4, SqlType::Int8)
                    )
            });
            if is_own_column && !is_widened && taken.insert(slot) { slot } else { spare }
        };
        let key_slots: Arc<[usize]> = grouping.keys.iter().zip(base..).map(choose_slot).collect();
        let mut sets = Vec::new();
        for members in &grouping.sets {
            let masks =
                calls.iter().map(|call| Ok((call.slot, grouping.compute_mask(call, members)?)));
            let masks = masks.collect::<SqlResult<_>>()?;
            sets.push(GroupingSet {
                members: members.clone(),
                key_slots: key_slots.clone(),
                masks,
            });
        }
        Ok(sets)
    }
}
