//! Translates boolean expressions, following SQL's three-valued logic.
//!
//! If `n` is null, neither `n = 1` nor `NOT (n = 1)` is true, so a filter cannot be negated by
//! taking its complement. Instead, the functions here take the result that is `wanted`, true or
//! false, and return a formula that matches the rows for which the expression has that result.
//! `NOT` asks its operand for the opposite result.

use aerodb_sql::SqlValue;
use aerodb_sql::plan::logical::{LogicalComparison, LogicalExpr, LogicalQuery, SubqueryUse};
use serde_json::json;

use super::facts::FilterObstacle;
use super::formula::Formula;
use super::lookup::OutputTest;
use super::operators::choose_equality;
use super::translator::{FilterTranslator, unwrap_value};
use super::values::FilterValue;
use crate::model::columns::ColumnKind;

impl FilterTranslator<'_> {
    /// Returns the formula for the rows for which `expr` evaluates to `wanted`.
    pub(super) fn decide(
        &self,
        expr: &LogicalExpr,
        wanted: bool,
    ) -> Result<Formula, FilterObstacle> {
        self.facts.spend(1)?;
        // In `coalesce(value, true)` or `coalesce(value, false)`, null counts as the fallback.
        if let Some((value, SqlValue::Bool(fallback))) = split_coalesce(expr) {
            return if *fallback == wanted {
                self.decide_other_than(value, !wanted)
            } else {
                self.decide(value, wanted)
            };
        }
        match expr {
            LogicalExpr::And(parts) | LogicalExpr::Or(parts) => {
                let parts = parts.iter().map(|part| self.decide(part, wanted));
                let parts = parts.collect::<Result<Vec<_>, _>>()?;
                // By De Morgan's laws, a true `AND` and a false `OR` need all of their operands.
                let needs_all = matches!(expr, LogicalExpr::And(_)) == wanted;
                Ok(if needs_all { Formula::all(parts) } else { Formula::any(parts) })
            }
            LogicalExpr::Not(operand) => self.decide(operand, !wanted),
            LogicalExpr::Is(operand, expected) if wanted => self.decide(operand, *expected),
            LogicalExpr::Is(operand, expected) => self.decide_other_than(operand, *expected),
            LogicalExpr::Compare(comparison, operands) => {
                let comparison = if wanted { *comparison } else { comparison.invert() };
                self.decide_comparison(&operands[0], comparison, &operands[1])
            }
            LogicalExpr::In(operands) => {
                let value = self.read_value(&operands[0])?;
                match self.find_subquery(&operands[1])? {
                    Some(subquery) => subquery.test_membership(&value, wanted),
                    None => self.test_membership(&value, &self.read_value(&operands[1])?, wanted),
                }
            }
            LogicalExpr::BuiltIn(name, operands) => match (*name, &self.read_values(operands)?[..])
            {
                ("is null", [value]) => self.test_null(value, wanted),
                ("is not null", [value]) => self.test_null(value, !wanted),
                (operator, [left, right]) => self.test_operator(left, operator, right, wanted),
                _ => Err(FilterObstacle::NO_EQUIVALENT),
            },
            LogicalExpr::Subquery(SubqueryUse::Exists, query) => {
                self.look_up((**query).as_ref()?, None, wanted)
            }
            LogicalExpr::Subquery(SubqueryUse::Scalar, query) => {
                self.decide_query((**query).as_ref()?, wanted)
            }
            LogicalExpr::Call(function, arguments) => {
                let call = self.inline(function, arguments)?;
                call.translator.decide_query(call.body.query.as_ref()?, wanted)
            }
            _ => {
                // Any other boolean, such as a column, is compared with `true`.
                let truth = FilterValue::Constant(SqlValue::Bool(true));
                self.compare(&self.read_value(expr)?, choose_equality(wanted), &truth)
            }
        }
    }

    /// Returns the formula for the scalar subquery `query` evaluating to `wanted`.
    fn decide_query(&self, query: &LogicalQuery, wanted: bool) -> Result<Formula, FilterObstacle> {
        if let Some(value) = query.as_value() {
            return self.decide(value, wanted);
        }
        let value = &FilterValue::Constant(SqlValue::Bool(true));
        let test = OutputTest { value, comparison: choose_equality(wanted), is_scalar: true };
        self.look_up(query, Some(test), true)
    }

    /// Returns the formula for `expr IS NOT excluded`, which also matches null.
    fn decide_other_than(
        &self,
        expr: &LogicalExpr,
        excluded: bool,
    ) -> Result<Formula, FilterObstacle> {
        if matches!(split_coalesce(expr), Some((_, SqlValue::Bool(_)))) {
            return self.decide(expr, !excluded);
        }
        let value = self.read_value(expr)?;
        match self.as_tested(&value) {
            Some(field) if field.kind == ColumnKind::Boolean => {
                Ok(Formula::test(&field.path, json!({ "$ne": excluded })))
            }
            _ if value == FilterValue::Null => Ok(Formula::ALWAYS),
            _ if value.is_certain() => self.decide(expr, !excluded),
            _ => Err(FilterObstacle::new("a policy cannot test whether this claim is missing")
                .advise(
                    "store the claim in every user's app_metadata, and compare with that value",
                )),
        }
    }

    /// Returns the formula for a comparison being true.
    fn decide_comparison(
        &self,
        left: &LogicalExpr,
        comparison: LogicalComparison,
        right: &LogicalExpr,
    ) -> Result<Formula, FilterObstacle> {
        // A `coalesce` or a subquery can be on either side, so both orders are tried.
        for (left, comparison, right) in
            [(left, comparison, right), (right, comparison.mirror(), left)]
        {
            if split_coalesce(left).is_some() {
                return self.compare_coalesced(left, comparison, right);
            }
            if let Some(subquery) = self.find_subquery(right)? {
                return subquery.compare(&self.read_value(left)?, comparison);
            }
        }
        let left = self.read_value(left)?;
        let right = self.read_value(right)?;
        if [&left, &right]
            .iter()
            .any(|side| matches!(side, FilterValue::Field(it) if it.is_array()))
        {
            return Err(FilterObstacle::new(
                "a policy can compare array elements, but not whole arrays",
            ));
        }
        self.compare(&left, comparison, &right)
    }

    /// Translates `coalesce(value, fallback) = constant`, or the same with `<>`.
    fn compare_coalesced(
        &self,
        coalesce: &LogicalExpr,
        comparison: LogicalComparison,
        other: &LogicalExpr,
    ) -> Result<Formula, FilterObstacle> {
        let (
            Some((value, fallback)),
            LogicalComparison::Equal | LogicalComparison::Different,
            LogicalExpr::Constant(constant),
        ) = (split_coalesce(coalesce), comparison, other)
        else {
            return Err(FilterObstacle::NO_EQUIVALENT);
        };
        let is_equal = comparison == LogicalComparison::Equal;
        match constant {
            SqlValue::Bool(constant) => self.decide(coalesce, *constant == is_equal),
            SqlValue::Text(_) | SqlValue::Uuid(_) | SqlValue::Enum(..) => {
                let compared = self.decide_comparison(value, comparison, other)?;
                // A null value matches only if the fallback satisfies the comparison.
                if (fallback == constant) != is_equal {
                    return Ok(compared);
                }
                Ok(Formula::any([self.test_null(&self.read_value(value)?, true)?, compared]))
            }
            _ => Err(FilterObstacle::NO_EQUIVALENT),
        }
    }
}

/// The operands of `coalesce(value, fallback)`, if the fallback is a constant other than null.
fn split_coalesce(expr: &LogicalExpr) -> Option<(&LogicalExpr, &SqlValue)> {
    let LogicalExpr::Coalesce(operands) = unwrap_value(expr) else { return None };
    match &operands[..] {
        [value, LogicalExpr::Constant(fallback)] if !fallback.is_null() => Some((value, fallback)),
        _ => None,
    }
}
