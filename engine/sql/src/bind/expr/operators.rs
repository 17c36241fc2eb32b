//! Binds operators such as `||`, `+` and `LIKE`, which are built-in functions named by a symbol.
//!
//! Some operators first convert their operands. `overloads` then chooses the function.

use super::casts::convert;
use super::overloads::{CallForm, CallTarget, list_types, resolve_built_in};
use crate::base::SqlResult;
use crate::bind::QueryBinder;
use crate::catalog::absent;
use crate::plan::*;
use crate::value::types::TypeCategory;
use crate::value::{SqlType, TextOrder};

/// Returns the case-insensitive form of a `LIKE` (`~~`) or regex (`~`) operator if the left operand
/// is `citext`.
fn choose_pattern_operator<'s>(symbol: &'s str, left: &SqlType) -> &'s str {
    match (left, symbol) {
        (SqlType::Citext, "~~") => "~~*",
        (SqlType::Citext, "!~~") => "!~~*",
        (SqlType::Citext, "~") => "~*",
        (SqlType::Citext, "!~") => "!~*",
        _ => symbol,
    }
}

/// Resolves a boolean operator, such as `LIKE`, for use with `ANY` or `ALL`. Also returns the types
/// of its operands.
pub(in crate::bind) fn find_predicate(
    symbol: &str,
    left: &SqlType,
    right: &SqlType,
    collations: [TextOrder; 2],
) -> SqlResult<(ElementTest, [SqlType; 2])> {
    let name = choose_pattern_operator(symbol, left);
    let candidate = resolve_built_in(name, &[left, right], CallForm::Operator)?;
    let types = [0, 1].map(|at: usize| candidate.parameters[at].sql_type.clone());
    match candidate.target {
        CallTarget::BuiltIn(function)
            if candidate.result == SqlType::Bool && types[1].element().is_none() =>
        {
            Ok((ElementTest::BuiltIn(function.choose_form(collations.into_iter())), types))
        }
        _ => refuse!(format!("{symbol} with ANY or ALL"), "Use EXISTS over unnest."),
    }
}

impl QueryBinder<'_> {
    pub(in crate::bind) fn bind_built_in_operator(
        &mut self,
        symbol: &str,
        mut operands: Vec<BoundExpr>,
    ) -> SqlResult<BoundExpr> {
        let is_pattern_match =
            matches!(symbol.trim_start_matches('!').trim_end_matches('*'), "~" | "~~");
        if is_pattern_match
            && matches!(
                operands[0].result,
                SqlType::Structured(crate::value::StructuredType::Char(_))
            )
        {
            // Convert `char(n)` with `bpcharout`, which keeps trailing spaces. Patterns must see
            // this padding, but a cast to `text` would remove it.
            operands[0] = self.call_built_in("bpcharout", vec![operands[0].clone()])?;
        }
        let is_subscript = symbol.starts_with('[');
        if is_subscript && operands[0].result.element().is_some() {
            super::parts::convert_subscripts(&mut operands)?;
        }
        let types = list_types(&operands);
        let symbol = match &types[..] {
            [left, _] => choose_pattern_operator(symbol, left),
            _ => symbol,
        };
        let is_number = |it: &&SqlType| it.is_untyped() || it.category().0 == TypeCategory::Number;
        let is_string = |it: &&SqlType| it.is_untyped() || it.category().0 == TypeCategory::String;
        let is_json_or_bytes =
            |it: &&SqlType| it.is_untyped() || matches!(it, SqlType::Jsonb | SqlType::Bytea);
        // The type to which all operands are cast before an overload is chosen, if any.
        let mut common = None;
        match (symbol, &types[..]) {
            ("||", [a, b]) if a.element().is_some() || b.element().is_some() => {
                let is_element = |it: &SqlType| it.element().is_none() && !it.is_untyped();
                let name = if is_element(a) {
                    "array_prepend"
                } else if is_element(b) {
                    "array_append"
                } else {
                    "array_cat"
                };
                return self.call_built_in(name, operands);
            }
            ("||", _)
                if types.contains(&&SqlType::TEXT_VECTOR) && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::TEXT_VECTOR)
            }
            ("||", _)
                if types.contains(&&SqlType::TEXT_QUERY) && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::TEXT_QUERY)
            }
            ("||", _)
                if types.contains(&&SqlType::HSTORE) && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::HSTORE)
            }
            ("||", _)
                if types.iter().any(|it| it.is_bit_string())
                    && types.contains(&&SqlType::Unknown) =>
            {
                common = Some(SqlType::VARYING_BITS)
            }
            ("||", _) if types.contains(&&SqlType::LTREE) && types.iter().any(is_string) => {
                common = Some(SqlType::LTREE)
            }
            // In `text @@ text`, the right side is plain words.
            ("@@", [_, _]) if types.iter().all(is_string) && *types[0] != SqlType::Dynamic => {
                let words = operands.split_off(1);
                operands.push(self.call_built_in("plainto_tsquery", words)?);
            }
            ("@@", [query, SqlType::Unknown]) if **query == SqlType::TEXT_QUERY => {
                operands[1] = convert(operands[1].clone(), &SqlType::TEXT_VECTOR)?;
            }
            ("||", _) if types.iter().any(is_string) && !types.iter().all(is_json_or_bytes) => {
                common = Some(SqlType::Text)
            }
            // Arithmetic reads a schemaless field (`Dynamic`) as `numeric`.
            ("+" | "-" | "*" | "/" | "%", _)
                if types.contains(&&SqlType::Dynamic) && types.iter().all(is_number) =>
            {
                common = Some(SqlType::NUMERIC)
            }
            _ => {}
        }
        if let Some(common) = common {
            operands = operands
                .into_iter()
                .map(|operand| convert(operand, &common))
                .collect::<SqlResult<_>>()?;
        }
        let types = list_types(&operands);
        let candidate = resolve_built_in(symbol, &types, CallForm::Operator)
            .map_err(|error| absent::explain_failed_operation(symbol, &types, error))?;
        Ok(candidate.apply(operands)?.0)
    }
}
