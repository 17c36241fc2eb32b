//! Recognizes point lookups: queries that copy columns from the one row with a given unique key,
//! such as `SELECT name FROM users WHERE id = $1`. They call no functions, so their cost is small
//! and predictable. Also recognizes the writes of one row.

use super::PreparedStatement;
use crate::plan::{
    AccessClass, BoundExpr, ConditionPlan, ExprKind, PlanNode, ScanPlan, ValueComparison,
};
use crate::system::SYSTEM_SCHEMAS;
use crate::{IndexDefinition, IndexKind, RowOperation, SqlCatalog};

impl PreparedStatement {
    /// Whether the statement only copies columns from one row, which it finds by a unique key.
    pub fn is_point_lookup(&self) -> bool {
        self.find_bound_query().is_some_and(|query| {
            query.views.is_empty()
                && query.outputs.iter().all(is_trivial)
                && find_plain_scan(&query.plan).is_some_and(|scan| {
                    // A scan's purpose is the write for which it reads rows.
                    scan.purpose.is_none() && is_unique_lookup(scan)
                })
        })
    }

    /// Whether the statement inserts one row, or updates one by a unique key, without triggers,
    /// cascades, subqueries or calls of user-defined functions.
    pub fn is_point_write(&self, catalog: &SqlCatalog) -> bool {
        let Some(query) = self.find_bound_query() else { return false };
        let PlanNode::Modify(modify) = &query.plan else { return false };
        let [assignments] = modify.rows.as_slice() else { return false };
        let changes_key = |index: &IndexDefinition| {
            matches!(index.kind, IndexKind::Primary | IndexKind::Unique)
                && assignments.iter().any(|(field, _)| index.fields.contains(field))
        };
        let has_one_row = match modify.operation {
            RowOperation::Insert => matches!(modify.input, PlanNode::Unit),
            RowOperation::Update => {
                find_plain_scan(&modify.input).is_some_and(is_unique_lookup)
                    && !modify.table.definition.indexes.iter().any(changes_key)
            }
            RowOperation::Delete => false,
        };
        let values = assignments.iter().filter_map(|(_, value)| value.as_ref());
        has_one_row
            && modify.conflict.is_none()
            && !modify.table.is_temporary
            && query.views.is_empty()
            && catalog.triggers(&modify.table).is_empty()
            && !values.chain(&query.outputs).any(runs_other_sql)
    }
}

fn runs_other_sql(expr: &BoundExpr) -> bool {
    expr.any(&mut |kind| {
        matches!(kind, ExprKind::Call(..) | ExprKind::Subquery(_) | ExprKind::Exists(_))
    })
}

/// Returns the scan of a plan that otherwise has only trivial filters, projections and limits.
fn find_plain_scan(mut plan: &PlanNode) -> Option<&ScanPlan> {
    loop {
        match plan {
            PlanNode::Scan(scan) => return Some(scan.as_ref()),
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
            _ => return None,
        }
    }
}

/// Whether `scan` reads a stored table by a unique key.
fn is_unique_lookup(scan: &ScanPlan) -> bool {
    let is_trivial_test = |condition: &ConditionPlan| match condition {
        ConditionPlan::Test(test) => is_trivial(&test.value),
        _ => false,
    };
    let is_text_or_vector_search = scan.search.is_some();
    !is_text_or_vector_search
        && !SYSTEM_SCHEMAS.contains(&scan.table.definition.schema.as_str())
        && scan.conditions.iter().all(is_trivial_test)
        && scan.rate_access(&scan.conditions) == AccessClass::Unique
}

/// Whether `expr` consists only of columns, constants, parameters, `=` and casts between integers.
fn is_trivial(expr: &BoundExpr) -> bool {
    let mut needs_computation = |kind: &ExprKind| match kind {
        ExprKind::Constant(_) | ExprKind::Slot(_) | ExprKind::Variable(_) | ExprKind::Once(_) => {
            false
        }
        ExprKind::Compare(comparison) => *comparison != ValueComparison::EQUAL,
        ExprKind::Cast(source, target) => !source.is_integer() || !target.is_integer(),
        _ => true,
    };
    !expr.any(&mut needs_computation)
}
