//! Moves conditions and orders down to the scans, and chooses how to join. The rules use no
//! statistics, so a plan depends only on the catalog.

use super::search::request_nearest;
use crate::limits::with_stack;
use crate::plan::*;
use crate::syntax::tree::JoinKind;
use crate::{ScanOperator, ScanOrder, SortDirection, SqlTable, TableField};

fn split_conjunction(conditions: Vec<BoundExpr>) -> Vec<BoundExpr> {
    let split = |it: BoundExpr| {
        if it.kind == ExprKind::And { split_conjunction(it.operands) } else { vec![it] }
    };
    conditions.into_iter().flat_map(split).collect()
}

fn filter(plan: PlanNode, conditions: Vec<BoundExpr>) -> PlanNode {
    if conditions.is_empty() { plan } else { PlanNode::Filter(Box::new(plan), conditions) }
}

pub(super) fn reads_any(expr: &BoundExpr, slots: &[usize]) -> bool {
    expr.reads(|slot| slots.contains(&slot))
}

/// Rewrites `expr` for the input of a projection, if it reads only outputs that are plain copies.
pub(super) fn substitute(
    expr: &BoundExpr,
    outputs: &[BoundExpr],
    base: usize,
) -> Option<BoundExpr> {
    let find = |slot: usize| outputs.get(slot.checked_sub(base)?);
    let kind = match &expr.kind {
        ExprKind::Slot(slot) => {
            ExprKind::Slot(find(*slot).map_or(Some(*slot), BoundExpr::as_slot)?)
        }
        ExprKind::Subquery(_) if expr.reads(|slot| find(slot).is_some()) => return None,
        other => other.clone(),
    };
    let operands = with_stack(|| {
        expr.operands.iter().map(|it| substitute(it, outputs, base)).collect::<Option<_>>()
    })?;
    Some(BoundExpr::new(kind, operands, expr.result.clone()))
}

/// The string in `convert_to(string, 'UTF8')`. Its bytes sort as indexes sort the string.
fn find_encoded(expr: &BoundExpr) -> Option<&BoundExpr> {
    let ExprKind::BuiltIn(function) = &expr.kind else { return None };
    let is_encoding = crate::builtins::find_overloads("convert_to").first() == Some(*function);
    expr.operands.first().filter(|_| is_encoding)
}

impl ScanPlan {
    pub(super) fn find_field(&self, expr: &BoundExpr) -> Option<TableField> {
        let find = |expr: &BoundExpr| expr.as_slot()?.checked_sub(self.base);
        let columns = self.table.definition.columns.len();
        match &expr.kind {
            ExprKind::Member(name)
                if self.table.definition.is_schemaless
                    && find(&expr.operands[0]) == Some(columns) =>
            {
                Some(TableField::Undeclared(name.clone()))
            }
            _ => find(expr).filter(|at| *at < columns).map(TableField::Column),
        }
    }

    /// Whether `value` can be computed before the scan.
    pub(super) fn is_known(&self, value: &BoundExpr) -> bool {
        !value.is_volatile()
            && !value.reads(|slot| (self.base..=self.base + self.table.width()).contains(&slot))
    }

    /// `condition` as a comparison of a field with a value that is known before the scan.
    fn narrow_by(&self, condition: &BoundExpr) -> Option<(TableField, ScanOperator, BoundExpr)> {
        let [a, b] = &condition.operands[..] else { return None };
        let (field, value, is_swapped) =
            [(a, b, false), (b, a, true)].into_iter().find_map(|(field, value, is_swapped)| {
                let field = find_encoded(field).unwrap_or(field);
                Some((self.find_field(field).filter(|_| self.is_known(value))?, value, is_swapped))
            })?;
        let operator = match condition.kind {
            ExprKind::Compare(ValueComparison::EQUAL) => ScanOperator::Equal,
            ExprKind::Quantified {
                test: ElementTest::Search | ElementTest::Compare(ValueComparison::EQUAL),
                is_all: false,
            } if !is_swapped => ScanOperator::In,
            ExprKind::Compare(ValueComparison {
                accepts: [less, equal, greater],
                nulls: NullHandling::Strict,
            }) if less != greater => {
                let operators = [
                    [ScanOperator::Greater, ScanOperator::GreaterOrEqual],
                    [ScanOperator::Less, ScanOperator::LessOrEqual],
                ];
                operators[usize::from(less != is_swapped)][usize::from(equal)]
            }
            _ => return None,
        };
        Some((field, operator, value.clone()))
    }
}

/// Whether `condition`, pushed into `plan`, becomes a lookup in an index.
fn reaches_index(plan: &PlanNode, condition: &BoundExpr) -> bool {
    with_stack(|| match plan {
        PlanNode::Scan(scan) => scan.narrow_by(condition).is_some_and(|(field, operator, _)| {
            matches!(operator, ScanOperator::Equal | ScanOperator::In)
                && scan
                    .table
                    .definition
                    .indexes
                    .iter()
                    .any(|it| !it.is_partial && it.fields.first() == Some(&field))
        }),
        PlanNode::Filter(input, _) => reaches_index(input, condition),
        PlanNode::Project(input, outputs, base) => {
            substitute(condition, outputs, *base).is_some_and(|it| reaches_index(input, &it))
        }
        PlanNode::Aggregate { input, keys, calls, .. } => {
            passes_groups(condition, keys, calls) && reaches_index(input, condition)
        }
        PlanNode::Window { input, calls, carried } => {
            passes_windows(condition, calls, carried) && reaches_index(input, condition)
        }
        PlanNode::Distinct(input, keys) => {
            passes_distinct(condition, input, keys) && reaches_index(input, condition)
        }
        PlanNode::Sort(sort) => reaches_index(&sort.input, condition),
        PlanNode::Barrier(barrier) => barrier
            .admit(condition, &mut Vec::new())
            .is_some_and(|it| reaches_index(&barrier.input, &it)),
        PlanNode::SetOperation { sides, work_buffer: None, .. } => {
            sides.iter().all(|side| reaches_index(side, condition))
        }
        PlanNode::Join(join) => {
            let reaches = |side: usize| {
                !reads_any(condition, &join.slots[1 - side])
                    && reaches_index(&join.sides[side], condition)
            };
            let can_swap = join.kind == JoinKind::Inner && !join.is_lateral;
            join.kind != JoinKind::Full && (reaches(0) || can_swap && reaches(1))
        }
        _ => false,
    })
}

/// Whether `condition` is the same for all rows of a group. The binder has checked that everything
/// above an aggregation reads its input only through values that the keys determine.
fn passes_groups(condition: &BoundExpr, keys: &[BoundExpr], calls: &[AggregateCall]) -> bool {
    !keys.is_empty() && !condition.reads(|slot| calls.iter().any(|call| call.slot == slot))
}

/// Whether `condition` keeps or removes whole partitions of every window.
fn passes_windows(condition: &BoundExpr, calls: &[AggregateCall], carried: &[usize]) -> bool {
    let varies = |slot: usize, call: &AggregateCall| {
        let partition = &call.order[..call.window.map_or(0, |(width, _)| width)];
        call.slot == slot
            || carried.contains(&slot) && partition.iter().all(|key| key.as_slot() != Some(slot))
    };
    !condition.reads(|slot| calls.iter().any(|call| varies(slot, call)))
}

/// Whether `condition` is the same for all rows of `input` that have equal `keys`.
fn passes_distinct(condition: &BoundExpr, input: &PlanNode, keys: &[usize]) -> bool {
    let columns = match input {
        PlanNode::Sort(sort) => sort.slots.clone(),
        PlanNode::Project(_, outputs, base) => *base..*base + outputs.len(),
        _ => return false,
    };
    !condition.reads(|slot| columns.contains(&slot) && !keys.contains(&slot))
}

/// Asks the scan below `plan` for an order, if nothing in between reorders rows.
fn request_order(
    plan: &mut PlanNode,
    keys: Vec<(BoundExpr, SortDirection)>,
) -> Option<(std::sync::Arc<SqlTable>, ScanOrder)> {
    with_stack(|| match plan {
        PlanNode::Filter(input, _) => request_order(input, keys),
        PlanNode::Project(input, outputs, base) => {
            let rewrite = |key: &BoundExpr| {
                let output = key.as_slot().and_then(|slot| outputs.get(slot.checked_sub(*base)?));
                let encoded = output.filter(|output| find_encoded(output).is_some());
                encoded.cloned().or_else(|| substitute(key, outputs, *base))
            };
            let keys = keys.iter().map(|(key, direction)| Some((rewrite(key)?, *direction)));
            request_order(input, keys.collect::<Option<_>>()?)
        }
        PlanNode::Join(join) if join.kind != JoinKind::Full => {
            request_order(&mut join.sides[0], keys)
        }
        PlanNode::Barrier(barrier) => request_order(&mut barrier.input, keys),
        PlanNode::Scan(scan) if scan.search.is_none() => {
            let to_column = |field: &TableField| {
                if let TableField::Column(at) = field { Some(*at) } else { None }
            };
            let find_column = |key: &BoundExpr| to_column(&scan.find_field(key)?);
            let encoded = keys.iter().filter_map(|(key, _)| find_column(find_encoded(key)?));
            let encoded_columns: Vec<usize> = encoded.collect();
            let keys = keys
                .iter()
                .map(|(key, way)| Some((find_column(find_encoded(key).unwrap_or(key))?, *way)))
                .collect::<Option<_>>()?;
            let fixed = scan.conditions.iter().filter(|it| it.1 == ScanOperator::Equal);
            scan.order = Some(ScanOrder {
                fixed_columns: fixed.filter_map(|it| to_column(&it.0)).collect(),
                encoded_columns,
                keys,
            });
            Some(scan.table.clone()).zip(scan.order.clone())
        }
        _ => None,
    })
}

/// Whether `condition` removes the rows in which all of `slots` are null.
fn rejects_nulls(condition: &BoundExpr, slots: &[usize]) -> bool {
    matches!(condition.kind, ExprKind::Compare(ValueComparison { nulls: NullHandling::Strict, .. }))
        && condition
            .operands
            .iter()
            .filter_map(BoundExpr::as_slot)
            .any(|slot| slots.contains(&slot))
}

fn optimize_join(mut join: JoinPlan, mut above: Vec<BoundExpr>) -> PlanNode {
    let mut on = split_conjunction(std::mem::take(&mut join.conditions));
    let mut to_left = Vec::new();
    // Only an inner join can start from its right side.
    if join.kind == JoinKind::Left && above.iter().any(|it| rejects_nulls(it, &join.slots[1])) {
        join.kind = JoinKind::Inner;
    }
    if join.kind == JoinKind::Inner {
        on.append(&mut above);
        let is_selective = |side: usize| {
            on.iter().any(|it| {
                !reads_any(it, &join.slots[1 - side]) && reaches_index(&join.sides[side], it)
            })
        };
        if !join.is_lateral && !is_selective(0) && is_selective(1) {
            join.sides.reverse();
            join.slots.reverse();
        }
    }
    let [left_slots, right_slots] = &join.slots;
    if join.kind != JoinKind::Full {
        let movable = if join.kind == JoinKind::Inner { &mut on } else { &mut above };
        to_left
            .extend(movable.extract_if(.., |it| !it.is_volatile() && !reads_any(it, right_slots)));
        join.is_lateral |=
            on.iter().any(|it| reads_any(it, left_slots) && reaches_index(&join.sides[1], it));
    }
    let mut to_right = Vec::new();
    for condition in on {
        let is_stable = !condition.is_volatile();
        if is_stable
            && join.kind != JoinKind::Full
            && (join.is_lateral || !reads_any(&condition, left_slots))
        {
            to_right.push(condition);
            continue;
        }
        let is_key = |at: &usize| {
            !reads_any(&condition.operands[*at], right_slots)
                && !reads_any(&condition.operands[1 - at], left_slots)
        };
        match (0..2)
            .filter(|_| is_stable && condition.kind == ExprKind::Compare(ValueComparison::EQUAL))
            .find(is_key)
        {
            Some(left) => (0..2)
                .for_each(|side| join.keys[side].push(condition.operands[side ^ left].clone())),
            None => join.conditions.push(condition),
        }
    }
    let [left, right] = join.sides;
    join.sides = [optimize(left, to_left), optimize(right, to_right)];
    filter(PlanNode::Join(Box::new(join)), above)
}

/// Returns a plan for the rows of `plan` that meet `conditions`.
pub(super) fn optimize(plan: PlanNode, mut conditions: Vec<BoundExpr>) -> PlanNode {
    let descend = |input: Box<PlanNode>, conditions| Box::new(optimize(*input, conditions));
    with_stack(|| {
        let plan = match plan {
            PlanNode::Filter(input, own) => {
                let (volatile, mut stable): (Vec<_>, Vec<_>) =
                    split_conjunction(own).into_iter().partition(BoundExpr::is_volatile);
                stable.append(&mut conditions);
                filter(optimize(*input, stable), volatile)
            }
            PlanNode::Join(join) => optimize_join(*join, std::mem::take(&mut conditions)),
            PlanNode::Scan(mut scan) => {
                scan.conditions =
                    conditions.iter().filter_map(|condition| scan.narrow_by(condition)).collect();
                scan.search = conditions.iter().find_map(|it| scan.find_text_search(it));
                PlanNode::Scan(scan)
            }
            PlanNode::Project(input, outputs, base) => {
                let mut pushed = Vec::new();
                if !outputs.iter().any(BoundExpr::is_volatile) {
                    conditions.retain(|it| {
                        substitute(it, &outputs, base).map(|it| pushed.push(it)).is_none()
                    });
                }
                PlanNode::Project(descend(input, pushed), outputs, base)
            }
            PlanNode::Aggregate { input, keys, calls, carried } => {
                let pushed =
                    conditions.extract_if(.., |it| passes_groups(it, &keys, &calls)).collect();
                PlanNode::Aggregate { input: descend(input, pushed), keys, calls, carried }
            }
            PlanNode::Sort(mut sort) => {
                sort.input = optimize(sort.input, std::mem::take(&mut conditions));
                let keys = sort.keys.iter().map(|(at, direction)| {
                    (BoundExpr::slot(sort.slots.start + at, crate::SqlType::Unknown), *direction)
                });
                sort.scan_order = request_order(&mut sort.input, keys.collect());
                if let Some(&(at, direction)) = sort.keys.first()
                    && !direction.is_descending
                    && !direction.nulls_first
                {
                    let key = BoundExpr::slot(sort.slots.start + at, crate::SqlType::Unknown);
                    sort.is_by_distance = request_nearest(&mut sort.input, &key);
                }
                PlanNode::Sort(sort)
            }
            PlanNode::Barrier(mut barrier) => {
                let (mut pushed, mut operands) = (Vec::new(), Vec::new());
                conditions.retain(|it| {
                    barrier.admit(it, &mut operands).map(|it| pushed.push(it)).is_none()
                });
                barrier.input = optimize(barrier.input, pushed);
                barrier.operands = operands;
                PlanNode::Barrier(barrier)
            }
            PlanNode::With(ctes, input) => {
                PlanNode::With(ctes, descend(input, std::mem::take(&mut conditions)))
            }
            PlanNode::Expand { input, calls, ordinal_slot } => {
                PlanNode::Expand { input: descend(input, Vec::new()), calls, ordinal_slot }
            }
            PlanNode::Window { input, calls, carried } => {
                let pushed =
                    conditions.extract_if(.., |it| passes_windows(it, &calls, &carried)).collect();
                PlanNode::Window { input: descend(input, pushed), calls, carried }
            }
            PlanNode::Distinct(input, slots) => {
                let pushed =
                    conditions.extract_if(.., |it| passes_distinct(it, &input, &slots)).collect();
                PlanNode::Distinct(descend(input, pushed), slots)
            }
            PlanNode::Limit { input, limit, offset } => {
                PlanNode::Limit { input: descend(input, Vec::new()), limit, offset }
            }
            PlanNode::SetOperation { operator, is_all, sides, slots, work_buffer } => {
                let pushed = if work_buffer.is_none() {
                    std::mem::take(&mut conditions)
                } else {
                    Vec::new()
                };
                PlanNode::SetOperation {
                    operator,
                    is_all,
                    sides: Box::new(sides.map(|side| optimize(side, pushed.clone()))),
                    slots,
                    work_buffer,
                }
            }
            PlanNode::Modify(mut modify) => {
                modify.input = optimize(modify.input, Vec::new());
                PlanNode::Modify(modify)
            }
            leaf @ (PlanNode::Unit | PlanNode::Values(..) | PlanNode::Buffered { .. }) => leaf,
        };
        filter(plan, conditions)
    })
}
