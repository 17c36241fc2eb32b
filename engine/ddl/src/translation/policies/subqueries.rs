//! Finds the query behind an operand, through casts, function calls and `(SELECT value)`.
//!
//! In `team_id IN (SELECT my_teams())`, for example, the query that matters is the body of
//! `my_teams`. The module `lookup` then translates it.

use aerodb_sql::SqlType;
use aerodb_sql::plan::logical::{LogicalComparison, LogicalExpr, LogicalQuery, SubqueryUse};

use super::facts::FilterObstacle;
use super::formula::Formula;
use super::lookup::OutputTest;
use super::translator::FilterTranslator;
use super::values::FilterValue;

/// How an operand uses the rows of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ResultShape {
    /// It uses one row, or null if there is none.
    Value,
    /// It is the call of a set-returning function.
    Set,
    /// It collects all rows, as the right side of `IN` does.
    Array,
}

/// A query that reads tables, with the translator for the source that contains it.
pub(super) struct OperandQuery<'s> {
    translator: FilterTranslator<'s>,
    query: LogicalQuery,
    shape: ResultShape,
}

impl<'s> FilterTranslator<'s> {
    /// Returns `None` if `operand` is a plain value that reads no table.
    pub(super) fn find_subquery(
        &self,
        operand: &LogicalExpr,
    ) -> Result<Option<OperandQuery<'s>>, FilterObstacle> {
        match operand {
            LogicalExpr::Cast(operand, cast) => {
                let Some(mut found) = self.find_subquery(operand)? else { return Ok(None) };
                let cast = match (found.shape, &cast.target) {
                    (ResultShape::Array, SqlType::Array(_)) => cast.for_elements(),
                    (ResultShape::Array, _) => return Err(FilterObstacle::NO_EQUIVALENT),
                    _ => cast.clone(),
                };
                // Casting the result is the same as casting the output of each row.
                found.query.output = LogicalExpr::Cast(Box::new(found.query.output), cast);
                Ok(Some(found))
            }
            LogicalExpr::Call(function, arguments) => {
                let call = self.inline(function, arguments)?;
                let query = call.body.query.as_ref()?;
                if query.as_value().is_some() {
                    return Ok(None);
                }
                let shape =
                    if function.returns_set() { ResultShape::Set } else { ResultShape::Value };
                Ok(Some(OperandQuery { translator: call.translator, query: query.clone(), shape }))
            }
            LogicalExpr::Subquery(usage @ (SubqueryUse::Scalar | SubqueryUse::Rows), query) => {
                let query = (**query).as_ref()?;
                let shape = if *usage == SubqueryUse::Rows {
                    ResultShape::Array
                } else {
                    ResultShape::Value
                };
                let Some(value) = query.as_value() else {
                    let translator = self.clone();
                    return Ok(Some(OperandQuery { translator, query: query.clone(), shape }));
                };
                // This is `(SELECT value)` without `FROM`, so the query can only be inside `value`.
                let Some(found) = self.find_subquery(value)? else { return Ok(None) };
                match (found.shape, shape) {
                    // `(SELECT my_teams())` has the same rows as the function.
                    (ResultShape::Set, _) => Ok(Some(OperandQuery { shape, ..found })),
                    // This would be a list of arrays.
                    (ResultShape::Array, ResultShape::Array) => Err(FilterObstacle::NO_EQUIVALENT),
                    _ => Ok(Some(found)),
                }
            }
            _ => Ok(None),
        }
    }
}

impl OperandQuery<'_> {
    /// Translates the comparison of `value` with this operand.
    pub(super) fn compare(
        &self,
        value: &FilterValue,
        comparison: LogicalComparison,
    ) -> Result<Formula, FilterObstacle> {
        if self.shape != ResultShape::Value {
            return Err(FilterObstacle::NO_EQUIVALENT);
        }
        let test = OutputTest { value, comparison, is_scalar: true };
        self.translator.look_up(&self.query, Some(test), true)
    }

    /// Returns the formula for `value = ANY (operand)` evaluating to `wanted`.
    pub(super) fn test_membership(
        &self,
        value: &FilterValue,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        let is_scalar = self.shape != ResultShape::Array;
        // Without a row, the result is null and not false.
        if is_scalar && !wanted {
            return Err(FilterObstacle::NO_EQUIVALENT);
        }
        let test = OutputTest { value, comparison: LogicalComparison::Equal, is_scalar };
        self.translator.look_up(&self.query, Some(test), wanted)
    }
}
