//! `coalesce(value, constant)`: a constant where a claim or a column is null.

use sqlparser::ast::{Expr, Value as Literal};

use super::compare::Comparison;
use super::formula::Formula;
use super::operands::{PolicyOperand, arguments, is_plain_text, only_value};
use super::scope::{Refusal, RuleScope};
use crate::definitions::sql::{bare, parts_of, text_of, type_text};

impl RuleScope<'_> {
    /// When `coalesce(value, false)` is true (`wanted`) or false. `None`: the expression is none.
    pub(super) fn decide_coalesced(
        &self,
        expression: &Expr,
        wanted: bool,
        row: usize,
    ) -> Option<Result<Formula, Refusal>> {
        let (value, Literal::Boolean(fallback)) = coalesced(expression)? else { return None };
        Some(match *fallback == wanted {
            true => self.is_boolean(value, !wanted, false, row),
            false => self.decide(value, wanted, row),
        })
    }

    /// When `coalesce(value, 'a') = 'b'` or its like holds. `None`: the comparison is none.
    pub(super) fn compare_coalesced(
        &self,
        whole: &Expr,
        left: &Expr,
        comparison: Comparison,
        right: &Expr,
        row: usize,
    ) -> Option<Result<Formula, Refusal>> {
        let (expression, other) =
            if coalesced(left).is_some() { (left, right) } else { (right, left) };
        let (value, fallback) = coalesced(expression)?;
        let is_equal = match comparison {
            Comparison::Equal => true,
            Comparison::Different => false,
            _ => return None,
        };
        let constant = literal(other)?;
        if let (Literal::Boolean(_), Literal::Boolean(constant)) = (fallback, constant) {
            return self.decide_coalesced(expression, *constant == is_equal, row);
        }
        let holds_for_null = (text_of(fallback)? == text_of(constant)?) == is_equal;
        if let Ok(PolicyOperand::Column(column)) = self.operand(value)
            && !is_plain_text(&column.sql_type, self.facts.schema)
        {
            // Different texts can be the same value.
            return None;
        }
        let compared = self.compare(whole, value, comparison, other, row);
        if !holds_for_null {
            return Some(compared);
        }
        Some(match (self.is_null(value, true, row), compared) {
            (Ok(is_null), Ok(compared)) => Ok(Formula::any([is_null, compared])),
            (Err(refusal), _) | (_, Err(refusal)) => Err(refusal),
        })
    }
}

/// Whether an expression is true or false also where the value in it is null.
pub(super) fn is_never_null(expression: &Expr) -> bool {
    matches!(coalesced(expression), Some((_, Literal::Boolean(_))))
}

/// The value of `coalesce(value, constant)`, and the constant.
fn coalesced(expression: &Expr) -> Option<(&Expr, &Literal)> {
    match bare(expression) {
        Expr::Subquery(query) => coalesced(only_value(query)?),
        Expr::Function(function) if parts_of(&function.name) == ["coalesce"] => {
            let arguments = arguments(function)?;
            let [value, fallback] = arguments[..] else { return None };
            Some((value, literal(fallback)?))
        }
        _ => None,
    }
}

fn literal(expression: &Expr) -> Option<&Literal> {
    match bare(expression) {
        Expr::Value(value) => Some(&value.value),
        Expr::Cast { expr, data_type, .. } if type_text(data_type) == "text" => literal(expr),
        _ => None,
    }
}
