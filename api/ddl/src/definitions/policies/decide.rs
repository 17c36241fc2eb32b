//! When an expression of SQL is true, and when it is false. Where a value is null it is neither, so
//! both are found out for themselves, and `not` swaps them.

use serde_json::{Value, json};
use sqlparser::ast::{BinaryOperator, Expr, InTarget, UnaryOperator, Value as Literal};

use super::coalesce::is_never_null;
use super::compare::{Comparison, about_caller};
use super::formula::{FieldCondition, Formula};
use super::operands::{PolicyOperand, is_plain_text};
use super::scope::{Refusal, RuleScope};
use crate::definitions::columns::ColumnKind;
use crate::definitions::sql::bare;

impl RuleScope<'_> {
    /// When `expression` is true (`wanted`) or false for the row of this number.
    pub(in crate::definitions) fn decide(
        &self,
        expression: &Expr,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        self.facts.spend(1)?;
        if let Some(decided) = self.decide_coalesced(expression, wanted, row) {
            return decided;
        }
        let always = |holds: bool| if holds { Formula::ALWAYS } else { Formula::NEVER };
        match bare(expression) {
            Expr::Value(value) if matches!(value.value, Literal::Boolean(_) | Literal::Null) => {
                Ok(always(value.value == Literal::Boolean(wanted)))
            }
            Expr::BinaryOp { op: op @ (BinaryOperator::And | BinaryOperator::Or), .. } => {
                let parts = chain(bare(expression), op);
                let parts = parts.into_iter().map(|part| self.decide(part, wanted, row));
                let parts = parts.collect::<Result<Vec<_>, _>>()?;
                let all_hold = (*op == BinaryOperator::And) == wanted;
                Ok(if all_hold { Formula::all(parts) } else { Formula::any(parts) })
            }
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => self.decide(expr, !wanted, row),
            Expr::IsNull(value) => self.is_null(value, wanted, row),
            Expr::IsNotNull(value) => self.is_null(value, !wanted, row),
            Expr::IsTrue(value) => self.is_boolean(value, true, wanted, row),
            Expr::IsNotTrue(value) => self.is_boolean(value, true, !wanted, row),
            Expr::IsFalse(value) => self.is_boolean(value, false, wanted, row),
            Expr::IsNotFalse(value) => self.is_boolean(value, false, !wanted, row),
            Expr::BinaryOp { left, op, right } if Comparison::of(op).is_some() => {
                let comparison = Comparison::of(op).unwrap_or(Comparison::Equal);
                let comparison = if wanted { comparison } else { comparison.inverted() };
                self.compare(expression, left, comparison, right, row)
            }
            Expr::BinaryOp { left, op: BinaryOperator::PGLikeMatch, right } => {
                self.is_like(expression, left, right, wanted, row)
            }
            Expr::BinaryOp { left, op: BinaryOperator::PGNotLikeMatch, right } => {
                self.is_like(expression, left, right, !wanted, row)
            }
            Expr::BinaryOp { left, op, right } => {
                self.compare_arrays(expression, left, op, right, wanted, row)
            }
            Expr::In { expr, target: InTarget::List(items), negated, .. } => {
                let values =
                    items.iter().map(|item| self.operand(item)).collect::<Result<Vec<_>, _>>()?;
                let value = self.operand(expr)?;
                self.is_among(expression, &value, &values, wanted != *negated, row)
            }
            Expr::In { expr, target: InTarget::Subquery(query), negated, .. } => {
                let linked = self.operand(expr)?;
                self.look_up(query, Some((&linked, Comparison::Equal)), wanted != *negated, row)
            }
            Expr::Between { expr, negated, low, high } => {
                let wanted = wanted != *negated;
                let (above, below) = match wanted {
                    true => (Comparison::GreaterOrEqual, Comparison::LessOrEqual),
                    false => (Comparison::Less, Comparison::Greater),
                };
                let parts = [
                    self.compare(expression, expr, above, low, row)?,
                    self.compare(expression, expr, below, high, row)?,
                ];
                Ok(if wanted { Formula::all(parts) } else { Formula::any(parts) })
            }
            Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
                self.is_any(expression, left, right, wanted, row)
            }
            Expr::Exists { subquery, negated } => {
                self.look_up(subquery, None, wanted != *negated, row)
            }
            Expr::Like { negated, expr, pattern, escape_char: None, any: false } => {
                self.is_like(expression, expr, pattern, wanted != *negated, row)
            }
            Expr::Subquery(query) => self.decide_query(query, wanted, row),
            Expr::Function(function) => match self.called(function)? {
                Some((scope, query)) => scope.decide_query(query, wanted, row),
                None => Err(Refusal::new(
                    expression,
                    "policies cannot call functions, and this function is not a single query that \
                     can be inlined",
                )
                .advise("express the function's checks as a policy condition")),
            },
            other => {
                let (value, yes) =
                    (self.operand(other)?, PolicyOperand::Constant("true".to_owned()));
                let comparison = if wanted { Comparison::Equal } else { Comparison::Different };
                self.relate(expression, &value, comparison, &yes, row)
            }
        }
    }

    pub(super) fn is_null(
        &self,
        value: &Expr,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        let test = if wanted { json!({ "$eq": null }) } else { json!({ "$ne": null }) };
        Ok(match self.operand(value)? {
            PolicyOperand::Column(column) if column.row == row && column.not_null => {
                if wanted {
                    Formula::NEVER
                } else {
                    Formula::ALWAYS
                }
            }
            // A filter also tests the elements of an array.
            PolicyOperand::Column(column)
                if self.is_exact
                    && matches!(column.kind, ColumnKind::Array(_) | ColumnKind::Json) =>
            {
                return Err(Refusal::new(value, "a filter cannot test this value for null"));
            }
            PolicyOperand::Column(column) if column.row == row => {
                Formula::test(&column.field, test)
            }
            PolicyOperand::Null if wanted => Formula::ALWAYS,
            PolicyOperand::Null => Formula::NEVER,
            PolicyOperand::Constant(_) | PolicyOperand::Variable(_, false) if wanted => {
                Formula::NEVER
            }
            PolicyOperand::Constant(_) | PolicyOperand::Variable(_, false) => Formula::ALWAYS,
            PolicyOperand::Variable(name, true) if !wanted => about_caller(&name, test, true),
            _ => return Err(Refusal::new(value, "a policy cannot test this value for null")),
        })
    }

    /// `value is true` and its like, which are never null.
    pub(super) fn is_boolean(
        &self,
        value: &Expr,
        expected: bool,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        if wanted || is_never_null(value) {
            return self.decide(value, expected == wanted, row);
        }
        match self.operand(value)? {
            PolicyOperand::Column(column)
                if column.row == row && column.kind == ColumnKind::Boolean =>
            {
                Ok(Formula::test(&column.field, json!({ "$ne": expected })))
            }
            PolicyOperand::Null => Ok(Formula::ALWAYS),
            PolicyOperand::Constant(_) | PolicyOperand::Variable(_, false) => {
                self.decide(value, !expected, row)
            }
            _ => Err(Refusal::new(value, "a policy cannot test whether this claim is missing")
                .advise(
                    "store the claim in every user's app_metadata, and compare with that value",
                )),
        }
    }

    pub(super) fn compare(
        &self,
        whole: &Expr,
        left: &Expr,
        comparison: Comparison,
        right: &Expr,
        row: usize,
    ) -> Result<Formula, Refusal> {
        if let Some(compared) = self.compare_coalesced(whole, left, comparison, right, row) {
            return compared;
        }
        for (query, other, comparison) in
            [(right, left, comparison), (left, right, comparison.mirrored())]
        {
            if let Some((scope, query)) = self.query_behind(query)? {
                let linked = self.operand(other)?;
                return scope.look_up_value(query, (&linked, comparison), row);
            }
        }
        let (left, right) = (self.operand(left)?, self.operand(right)?);
        let is_array = |side: &PolicyOperand| matches!(side, PolicyOperand::Column(column) if matches!(column.kind, ColumnKind::Array(_)));
        if is_array(&left) || is_array(&right) {
            // Here a field with an array equals what one of its elements equals.
            return Err(Refusal::new(
                whole,
                "a policy can compare array elements, but not whole arrays",
            ));
        }
        self.relate(whole, &left, comparison, &right, row)
    }

    /// `value in (values)`.
    fn is_among(
        &self,
        whole: &Expr,
        value: &PolicyOperand,
        values: &[PolicyOperand],
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        if let PolicyOperand::Column(column) = value
            && column.row == row
            && values.iter().all(|value| matches!(value, PolicyOperand::Constant(_)))
        {
            let list = values
                .iter()
                .map(|value| self.value_for(column, value))
                .collect::<Option<Vec<_>>>();
            let mut list = list.ok_or_else(|| {
                Refusal::new(whole, "values of these types cannot be compared in a policy")
            })?;
            if !wanted && !column.not_null {
                list.push(Value::Null);
            }
            let operator = if wanted { "$in" } else { "$nin" };
            return Ok(Formula::test(
                &column.field,
                Value::Object([(operator.to_owned(), list.into())].into_iter().collect()),
            ));
        }
        let comparison = if wanted { Comparison::Equal } else { Comparison::Different };
        let parts = values.iter().map(|one| self.relate(whole, value, comparison, one, row));
        let parts = parts.collect::<Result<Vec<_>, _>>()?;
        Ok(if wanted { Formula::any(parts) } else { Formula::all(parts) })
    }

    /// `left = any (right)`, where `right` is a list, a column with an array, or a query.
    fn is_any(
        &self,
        whole: &Expr,
        left: &Expr,
        right: &Expr,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        if let Some((scope, query)) = self.query_behind(right)? {
            let linked = self.operand(left)?;
            return scope.look_up(query, Some((&linked, Comparison::Equal)), wanted, row);
        }
        let value = self.operand(left)?;
        match self.operand(right)? {
            PolicyOperand::List(values) => self.is_among(whole, &value, &values, wanted, row),
            PolicyOperand::Null => Ok(Formula::NEVER),
            PolicyOperand::Column(column)
                if column.row == row && matches!(column.kind, ColumnKind::Array(_)) =>
            {
                if value == PolicyOperand::Null {
                    return Ok(Formula::NEVER);
                }
                let found = self.value_for(&column, &value).ok_or_else(|| {
                    Refusal::new(whole, "values of these types cannot be compared in a policy")
                })?;
                // An element that is null makes it neither true nor false.
                let test =
                    if wanted { json!({ "$eq": found }) } else { json!({ "$nin": [found, null] }) };
                let may_lack = matches!(value, PolicyOperand::Variable(_, true));
                Ok(Formula::Test(FieldCondition { field: column.field, test, may_lack }))
            }
            _ => Err(Refusal::new(whole, "the expression has no policy equivalent")),
        }
    }

    /// `column @> array[…]` and `column && array[…]`.
    fn compare_arrays(
        &self,
        whole: &Expr,
        left: &Expr,
        operator: &BinaryOperator,
        right: &Expr,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        let unknown = || Refusal::new(whole, "the operator has no policy equivalent");
        if *operator == BinaryOperator::Question && wanted {
            return self
                .is_in_metadata(&self.operand(left)?, &self.operand(right)?, row)
                .ok_or_else(unknown);
        }
        let name = match operator {
            BinaryOperator::AtArrow => "$all",
            BinaryOperator::PGOverlap => "$in",
            _ => return Err(unknown()),
        };
        let (PolicyOperand::Column(column), PolicyOperand::List(values)) =
            (self.operand(left)?, self.operand(right)?)
        else {
            return Err(unknown());
        };
        let is_array = matches!(column.kind, ColumnKind::Array(_)) && column.row == row;
        let has_all = values.iter().all(|value| {
            matches!(value, PolicyOperand::Constant(_) | PolicyOperand::Variable(_, false))
        });
        if !is_array || !has_all || values.is_empty() || !wanted {
            return Err(unknown());
        }
        let values =
            values.iter().map(|value| self.value_for(&column, value)).collect::<Option<Vec<_>>>();
        let values = values.ok_or_else(unknown)?;
        Ok(Formula::test(
            &column.field,
            Value::Object([(name.to_owned(), values.into())].into_iter().collect()),
        ))
    }

    /// `auth.jwt() -> 'app_metadata' -> 'teams' ? 'red'`: whether a list in the caller's metadata
    /// has a text.
    fn is_in_metadata(
        &self,
        list: &PolicyOperand,
        value: &PolicyOperand,
        row: usize,
    ) -> Option<Formula> {
        match (list, value) {
            (PolicyOperand::Null, _) | (_, PolicyOperand::Null) => Some(Formula::NEVER),
            (PolicyOperand::Metadata(name), PolicyOperand::Constant(text)) => {
                Some(about_caller(name, json!({ "$eq": self.escaped(text) }), true))
            }
            (PolicyOperand::Metadata(name), PolicyOperand::Column(column))
                if column.row == row && column.kind == ColumnKind::Text =>
            {
                let test = json!({ "$in": name });
                Some(Formula::Test(FieldCondition {
                    field: column.field.clone(),
                    test,
                    may_lack: true,
                }))
            }
            _ => None,
        }
    }

    /// `column like 'beginning%'`, and with `%` on both sides.
    fn is_like(
        &self,
        whole: &Expr,
        value: &Expr,
        pattern: &Expr,
        wanted: bool,
        row: usize,
    ) -> Result<Formula, Refusal> {
        let unknown = || Refusal::new(whole, "policies support only prefix and substring patterns");
        let PolicyOperand::Column(column) = self.operand(value)? else { return Err(unknown()) };
        let PolicyOperand::Constant(pattern) = self.operand(pattern)? else {
            return Err(unknown());
        };
        let (operator, text) = match (pattern.strip_prefix('%'), pattern.strip_suffix('%')) {
            (Some(rest), Some(_)) => ("$contains", rest.strip_suffix('%').unwrap_or(rest)),
            (None, Some(beginning)) => ("$startsWith", beginning),
            _ => return Err(unknown()),
        };
        if column.row != row
            || column.kind != ColumnKind::Text
            || (self.is_exact && !is_plain_text(&column.sql_type, self.facts.schema))
            || text.is_empty()
            || text.contains(['%', '_', '\\'])
        {
            return Err(unknown());
        }
        let found =
            Value::Object([(operator.to_owned(), json!(self.escaped(text)))].into_iter().collect());
        let test = if wanted { found } else { json!({ "$type": "string", "$not": found }) };
        Ok(Formula::test(&column.field, test))
    }
}

/// The parts of `a and b and c`, without a call for each of them.
pub(in crate::definitions) fn chain<'e>(
    expression: &'e Expr,
    operator: &BinaryOperator,
) -> Vec<&'e Expr> {
    let (mut parts, mut rest) = (Vec::new(), bare(expression));
    while let Expr::BinaryOp { left, op, right } = rest {
        if op != operator {
            break;
        }
        parts.push(&**right);
        rest = bare(left);
    }
    parts.push(rest);
    parts.reverse();
    parts
}
