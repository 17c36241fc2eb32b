//! Recognizes the calls and constants that the binder and the optimizer treat specially.

use crate::builtins::find_overloads;
use crate::builtins::session::locks::{LOCK_ROW, PROBE_ROW};
use crate::builtins::session::relations::{CTID_FUNCTION, XMIN_FUNCTION};
use crate::plan::{BoundExpr, ExprKind};
use crate::value::SqlValue;

/// Whether `expr` calls the built-in function or operator `name`.
pub(crate) fn is_call_of(expr: &BoundExpr, name: &str) -> bool {
    let ExprKind::BuiltIn(called) = expr.kind else { return false };
    find_overloads(name).iter().any(|it| it.has_form(called))
}

/// Whether `expression` is the `ctid` or `xmin` of a scanned row, which needs the scan's snapshot.
pub(crate) fn is_row_version(expression: &BoundExpr) -> bool {
    is_call(expression, CTID_FUNCTION) || is_call(expression, XMIN_FUNCTION)
}

pub(crate) fn is_one(expr: &BoundExpr) -> bool {
    matches!(skip_wrappers(expr).kind, ExprKind::Constant(SqlValue::Int(1)))
}

/// Skips casts and functions of one argument, because an index on `lower(email)` is a unique key.
pub(crate) fn skip_wrappers(mut expr: &BoundExpr) -> &BoundExpr {
    while let [operand] = &expr.operands[..] {
        expr = operand;
    }
    expr
}

impl BoundExpr {
    pub(crate) fn locks_row(&self) -> bool {
        is_call_of(self, LOCK_ROW)
    }

    pub(crate) fn probes_row(&self) -> bool {
        is_call_of(self, PROBE_ROW)
    }
}

pub(crate) fn is_call(expression: &BoundExpr, name: &str) -> bool {
    let ExprKind::BuiltIn(function) = expression.kind else { return false };
    find_overloads(name).contains(function)
}
