//! Recognizes statements whose cost is small and predictable: *short reads*, such as
//! `SELECT name FROM users WHERE id = $1` or `... WHERE id BETWEEN 1 AND 100`, and *point writes*.

use super::PreparedStatement;
use crate::catalog::system::SYSTEM_SCHEMAS;
use crate::catalog::{IndexDefinition, SqlCatalog, SqlTable};
use crate::plan::host::ScanOperator;
use crate::plan::{
    AccessClass, AggregateCall, BoundExpr, ConditionPlan, ExprKind, PlanNode, ScanPlan,
};
use crate::syntax::keywords::{IndexKind, RowOperation};
use crate::value::SqlValue;

/// The maximum difference between the bounds of a short range.
const RANGE_WIDTH_MAX: i64 = 128;

impl PreparedStatement {
    /// Whether the statement, with these parameters, reads one value or a short range of a unique
    /// key. It can sort and aggregate the rows, but calls no other function.
    pub fn is_short_read(&self, values: &[SqlValue]) -> bool {
        // If the statement shares a plan, its extracted literals are the plan's parameters.
        let values = self.literals.as_deref().unwrap_or(values);
        self.find_bound_query().is_some_and(|query| {
            query.views.is_empty()
                && !query.is_volatile
                && query.outputs.iter().all(is_trivial)
                && find_plain_scan(&query.plan).is_some_and(|scan| {
                    // `purpose` is set if the scan reads rows for a write.
                    scan.purpose.is_none()
                        && (is_unique_lookup(scan) || is_short_range(scan, values))
                })
        })
    }

    /// Whether the statement inserts one row, or updates or deletes one by a unique key, without
    /// triggers, cascades, subqueries or calls of user-defined functions. `is_referenced` says
    /// whether a foreign key points to a table.
    pub fn is_point_write(
        &self,
        catalog: &SqlCatalog,
        is_referenced: impl FnOnce(&SqlTable) -> bool,
    ) -> bool {
        let Some(query) = self.find_bound_query() else { return false };
        let PlanNode::Project(written, returned, _) = &query.plan else { return false };
        let PlanNode::Modify(modify) = &**written else { return false };
        let assignments = || modify.rows.iter().flatten();
        let changes_key = |index: &IndexDefinition| {
            matches!(index.kind, IndexKind::Primary | IndexKind::Unique)
                && assignments().any(|(field, _)| index.fields.contains(field))
        };
        let has_one_row = match modify.operation {
            RowOperation::Insert => {
                modify.rows.len() == 1 && matches!(modify.input, PlanNode::Unit)
            }
            RowOperation::Update => {
                find_plain_scan(&modify.input).is_some_and(is_unique_lookup)
                    && !modify.table.definition.indexes.iter().any(changes_key)
            }
            RowOperation::Delete => {
                find_plain_scan(&modify.input).is_some_and(is_unique_lookup)
                    && !is_referenced(&modify.table)
            }
        };
        let values = assignments().filter_map(|(_, value)| value.as_ref());
        has_one_row
            && modify.conflict.is_none()
            && !modify.table.is_temporary
            && query.views.is_empty()
            && modify.table.partition_root.is_none()
            && catalog.triggers(&modify.table).is_empty()
            && !values.chain(returned).any(runs_other_sql)
    }
}

/// Whether `expr` contains a subquery or a call of a user-defined function.
fn runs_other_sql(expr: &BoundExpr) -> bool {
    expr.any(&mut |kind| {
        matches!(kind, ExprKind::Call(..) | ExprKind::Subquery(_) | ExprKind::Exists(_))
    })
}

/// Returns the scan of a plan that otherwise evaluates only trivial expressions.
fn find_plain_scan(mut plan: &PlanNode) -> Option<&ScanPlan> {
    loop {
        match plan {
            PlanNode::Scan(scan) => return is_plain_scan(scan).then_some(&**scan),
            PlanNode::Filter(input, expressions) | PlanNode::Project(input, expressions, _)
                if expressions.iter().all(is_trivial) =>
            {
                plan = input.as_ref();
            }
            PlanNode::Limit { input, limit, offset, .. }
                if limit.as_deref().is_none_or(is_trivial)
                    && offset.as_deref().is_none_or(is_trivial) =>
            {
                plan = input.as_ref();
            }
            PlanNode::Distinct(input, _) => plan = input.as_ref(),
            PlanNode::Sort(sort) if sort.deferred.iter().all(|(_, value)| is_trivial(value)) => {
                plan = &sort.input;
            }
            PlanNode::Aggregate { input, keys, sets, calls, .. }
                if keys.is_empty() && sets.is_empty() && calls.iter().all(is_plain_aggregate) =>
            {
                plan = input.as_ref();
            }
            _ => return None,
        }
    }
}

/// Whether `call` has trivial arguments, and neither `FILTER` nor `ORDER BY`.
fn is_plain_aggregate(call: &AggregateCall) -> bool {
    call.filter.is_none() && call.order.is_empty() && call.arguments.iter().all(is_trivial)
}

/// Whether `scan` reads a stored table, and compares its fields with trivial values.
fn is_plain_scan(scan: &ScanPlan) -> bool {
    let is_trivial_test = |condition: &ConditionPlan| match condition {
        ConditionPlan::Test(test) => is_trivial(&test.value),
        _ => false,
    };
    let is_text_or_vector_search = scan.search.is_some();
    !is_text_or_vector_search
        && !SYSTEM_SCHEMAS.contains(&scan.table.definition.schema.as_str())
        && scan.conditions.iter().all(is_trivial_test)
}

/// Whether the conditions of `scan` select at most one row, by a unique key.
fn is_unique_lookup(scan: &ScanPlan) -> bool {
    scan.rate_access(&scan.conditions) == AccessClass::Unique
}

/// Whether `scan` limits a unique integer column to a short range.
fn is_short_range(scan: &ScanPlan, values: &[SqlValue]) -> bool {
    scan.table.definition.indexes.iter().any(|index| {
        let [key] = index.fields.as_slice() else { return false };
        let find_bound = |operators: [ScanOperator; 2]| {
            scan.conditions.iter().find_map(|condition| match condition {
                ConditionPlan::Test(test)
                    if test.field == *key
                        && test.functions.is_empty()
                        && operators.contains(&test.operator) =>
                {
                    read_integer(&test.value, values)
                }
                _ => None,
            })
        };
        let low = find_bound([ScanOperator::Greater, ScanOperator::GreaterOrEqual]);
        let high = find_bound([ScanOperator::Less, ScanOperator::LessOrEqual]);
        index.kind != IndexKind::Plain
            && !index.is_partial
            && low.zip(high).is_some_and(|(low, high)| high.saturating_sub(low) <= RANGE_WIDTH_MAX)
    })
}

/// The value of a trivial expression, if it is an integer constant or parameter.
fn read_integer(mut expr: &BoundExpr, values: &[SqlValue]) -> Option<i64> {
    let value = loop {
        match &expr.kind {
            ExprKind::Constant(value) => break value,
            ExprKind::Variable(position) => break values.get(*position)?,
            ExprKind::Cast(..) | ExprKind::Once(_) => expr = expr.operands.first()?,
            _ => return None,
        }
    };
    if let SqlValue::Int(integer) = value { Some(*integer) } else { None }
}

/// Whether `expr` has only columns, constants, parameters, comparisons, `AND` and integer casts.
fn is_trivial(expr: &BoundExpr) -> bool {
    let mut needs_computation = |kind: &ExprKind| match kind {
        ExprKind::Constant(_) | ExprKind::Slot(_) | ExprKind::Variable(_) | ExprKind::Once(_) => {
            false
        }
        ExprKind::Compare(_) | ExprKind::And => false,
        ExprKind::Cast(source, target) => !source.is_integer() || !target.is_integer(),
        _ => true,
    };
    !expr.any(&mut needs_computation)
}
