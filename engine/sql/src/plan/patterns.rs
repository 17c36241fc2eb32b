//! Recognizes the calls and constants that the binder and the optimizer treat specially.

use crate::builtins::find_overloads;
use crate::builtins::session::locks::{LOCK_ROW, PROBE_ROW};
use crate::builtins::session::relations::{CTID_FUNCTION, XMIN_FUNCTION};
use crate::plan::{BoundExpr, ExprKind};
use crate::value::SqlValue;

/// Whether `expr` calls the built-in function or operator `name`, or its ASCII-only variant.
pub(crate) fn is_call_of(expr: &BoundExpr, name: &str) -> bool {
    let ExprKind::BuiltIn(called) = expr.kind else { return false };
    find_overloads(name).iter().any(|it| it.has_form(called))
}

/// Whether `expression` is the `ctid` or `xmin` of a scanned row, which needs the scan's snapshot.
pub(crate) fn is_row_version(expression: &BoundExpr) -> bool {
    is_call(expression, CTID_FUNCTION) || is_call(expression, XMIN_FUNCTION)
}

/// Whether `expr` is the constant 1, ignoring casts and functions of one argument around it.
pub(crate) fn is_one(expr: &BoundExpr) -> bool {
    matches!(skip_wrappers(expr).kind, ExprKind::Constant(SqlValue::Int(1)))
}

/// Returns the operand inside any casts and functions of one argument. This lets `lower(email)`
/// stand for the column `email`, because a unique index can be on that expression.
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

/// Like `is_call_of`, but does not match the ASCII-only variant of the function.
pub(crate) fn is_call(expression: &BoundExpr, name: &str) -> bool {
    let ExprKind::BuiltIn(function) = expression.kind else { return false };
    find_overloads(name).contains(function)
}
