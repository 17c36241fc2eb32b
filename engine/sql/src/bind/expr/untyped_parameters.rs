//! Binds the uses of an untyped parameter that has met a schemaless field.
//!
//! `1000` can mean a string or a number. A comparison takes the reading that has the type of each
//! compared value. Every other use, such as an assignment, fails if there are two readings: the
//! parameter starts inside that check, and the comparisons remove it.

use super::casts::convert;
use super::{combine, evaluate_once};
use crate::base::SqlResult;
use crate::builtins::find_overloads;
use crate::builtins::untyped_parameters::{ALL_READINGS, ONLY_READING, READING_FOR};
use crate::plan::patterns::is_call;
use crate::plan::{BoundExpr, ElementTest, ExprKind, NullHandling, ValueComparison};
use crate::value::{SqlType, SqlValue};

fn call(name: &str, operands: Vec<BoundExpr>, result: SqlType) -> BoundExpr {
    BoundExpr::new(ExprKind::BuiltIn(&find_overloads(name)[0]), operands, result)
}

/// Puts the parameter `$number` inside the check that it has only one reading.
pub(in crate::bind) fn add_check(parameter: BoundExpr, number: usize) -> BoundExpr {
    let result = parameter.result.clone();
    let number = BoundExpr::constant(SqlValue::Int(number as i64), SqlType::Int4);
    call(ONLY_READING, vec![parameter, number], result)
}

/// Whether `expr` is a result of [`add_check`].
pub(super) fn is_untyped_parameter(expr: &BoundExpr) -> bool {
    expr.result.is_dynamic() && is_call(expr, ONLY_READING)
}

/// Undoes [`add_check`], for a use that does not depend on the reading.
pub(super) fn remove_check(mut expr: BoundExpr) -> BoundExpr {
    if is_untyped_parameter(&expr) { expr.operands.remove(0) } else { expr }
}

/// The array of all readings of an untyped parameter, or of an array of them.
pub(super) fn list_readings(parameter: BoundExpr) -> BoundExpr {
    call(ALL_READINGS, vec![remove_check(parameter)], SqlType::Dynamic.to_array())
}

/// The items that stand for `item` in an `IN` list: both readings of an untyped parameter.
pub(super) fn expand_item(item: BoundExpr) -> Vec<BoundExpr> {
    if !is_untyped_parameter(&item) {
        return vec![item];
    }
    let string = remove_check(item);
    let no_string = BoundExpr::constant(SqlValue::Null, SqlType::Dynamic);
    vec![call(READING_FOR, vec![string.clone(), no_string], SqlType::Dynamic), string]
}

/// Whether `x comparison ANY (array)`, or `ALL` if `is_all`, tests if `x` is among the elements. It
/// can then search all readings at once, in an index too.
pub(super) fn tests_membership(comparison: ValueComparison, is_all: bool) -> bool {
    comparison.nulls == NullHandling::Strict && comparison.accepts == [is_all, !is_all, is_all]
}

/// Binds `value comparison parameter`.
pub(super) fn compare_in_type_of(
    value: BoundExpr,
    comparison: ValueComparison,
    parameter: BoundExpr,
) -> SqlResult<BoundExpr> {
    let value = convert(value, &SqlType::Dynamic)?;
    let comparison = comparison.for_type(&SqlType::Dynamic);
    let is_all = comparison.accepts[0];
    if tests_membership(comparison, is_all) {
        let kind = ExprKind::Quantified { test: ElementTest::Compare(comparison), is_all };
        return Ok(combine(kind, vec![value, list_readings(parameter)]));
    }
    evaluate_once(value, |value| {
        let operands = vec![remove_check(parameter), value.clone()];
        let reading = call(READING_FOR, operands, SqlType::Dynamic);
        Ok(combine(ExprKind::Compare(comparison), vec![value, reading]))
    })
}
