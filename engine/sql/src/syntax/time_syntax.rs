//! Parses and lowers `time(p)`, `interval(p)`, interval qualifiers such as `DAY TO MINUTE`, and `AT
//! LOCAL`. [`SqlType`] has no qualifiers, so a cast with one becomes a plain cast followed by an
//! internal operator that truncates (`[unit]`).

use sqlparser::ast::{self, DataType, Expr};
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use super::lower::expr::{TreeLowering, lower_type, make_literal};
use super::tokens::is_token;
use super::tree::{SyntaxExpr, TypeSyntax};
use crate::base::{SqlResult, sqlstate};
use crate::value::datetime::interval_input::IntervalQualifier;
use crate::value::datetime::time_units::TimeUnit;
use crate::value::{SqlType, SqlValue, TimeInterval, TimeKind};

/// Parses `interval(p) 'literal'` as a cast, because `sqlparser` drops the precision.
pub(super) fn parse_rounded_interval(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    if !is_token(&parser.peek_token_ref().token, "interval")
        || parser.peek_nth_token_ref(1).token != Token::LParen
        || !matches!(parser.peek_nth_token_ref(2).token, Token::Number(..))
    {
        return None;
    }
    Some(parser.parse_data_type().and_then(|data_type| {
        let expr = Box::new(Expr::Value(parser.parse_value()?));
        Ok(Expr::Cast { kind: ast::CastKind::Cast, expr, data_type, format: None })
    }))
}

pub(super) fn is_at_local(parser: &Parser) -> bool {
    is_token(&parser.peek_token_ref().token, "at")
        && is_token(&parser.peek_nth_token_ref(1).token, "local")
}

/// Parses `AT LOCAL` as the call `pg_catalog.timezone(operand)`.
pub(super) fn parse_at_local(parser: &mut Parser, operand: Expr) -> Expr {
    parser.advance_token();
    parser.advance_token();
    Expr::Function(ast::Function {
        name: vec![ast::Ident::new("pg_catalog"), ast::Ident::new("timezone")].into(),
        uses_odbc_syntax: false,
        parameters: ast::FunctionArguments::None,
        args: ast::FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args: vec![ast::FunctionArg::Unnamed(ast::FunctionArgExpr::Expr(operand))],
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    })
}

/// Accepts a single unit, `YEAR TO MONTH`, or a descending range within `DAY TO SECOND`.
fn read_qualifier(largest: &str, smallest: &str) -> SqlResult<IntervalQualifier> {
    use TimeUnit::{Day, Month, Second, Year};
    match (TimeUnit::find(largest), TimeUnit::find(smallest)) {
        (Some(largest), Some(smallest))
            if largest == smallest
                || largest == Year && smallest == Month
                || largest <= Day && (Second..largest).contains(&smallest) =>
        {
            Ok(IntervalQualifier { largest, smallest })
        }
        _ => bail!(sqlstate::SYNTAX_ERROR, "invalid interval qualifier {largest} TO {smallest}"),
    }
}

/// Rounds to `precision` fractional digits. Values have 6, so 6 or more changes nothing.
fn round_seconds(operand: SyntaxExpr, kind: TimeKind, precision: Option<u64>) -> SyntaxExpr {
    let Some(digits @ 0..6) = precision else { return operand };
    let rounded = SqlType::RoundedTime { kind, digits: digits as u32 };
    SyntaxExpr::Cast(Box::new(operand), TypeSyntax::BuiltIn(rounded))
}

impl TreeLowering<'_> {
    /// Casts to an interval with a qualifier, whose `units` are `["DAY", "MINUTE"]` for `DAY TO
    /// MINUTE`. A literal is parsed here, because the qualifier decides what its numbers mean: `'5'
    /// DAY` is five days.
    fn cast_to_interval(&self, mut operand: SyntaxExpr, units: &[&str]) -> SqlResult<SyntaxExpr> {
        let cast = |it| SyntaxExpr::Cast(Box::new(it), TypeSyntax::BuiltIn(SqlType::Interval));
        let (Some(largest), Some(smallest)) = (units.first(), units.last()) else {
            return Ok(cast(operand));
        };
        let qualifier = read_qualifier(largest, smallest)?;
        if let SyntaxExpr::Constant(SqlValue::Text(text), SqlType::Unknown, _) = &operand {
            let parsed = TimeInterval::parse_qualified(text, qualifier)?;
            operand = make_literal(&SqlValue::Interval(parsed).to_string());
            // Omit the truncation if it would not change the literal.
            if parsed.truncate(qualifier.smallest).is_none_or(|it| it == parsed) {
                return Ok(cast(operand));
            }
        }
        // `SECOND` keeps fractions of a second, so there is nothing to truncate.
        if qualifier.smallest == TimeUnit::Second {
            return Ok(cast(operand));
        }
        let operands = vec![cast(operand), make_literal(smallest)];
        Ok(SyntaxExpr::Operator("[unit]".to_owned(), operands, self.position))
    }

    pub(super) fn cast_with_modifier(
        &self,
        operand: SyntaxExpr,
        data_type: &DataType,
    ) -> SqlResult<SyntaxExpr> {
        Ok(match data_type {
            DataType::Interval { fields, precision } => {
                let written = fields.as_ref().map(ToString::to_string).unwrap_or_default();
                let units: Vec<_> = written.split_terminator(" TO ").collect();
                round_seconds(
                    self.cast_to_interval(operand, &units)?,
                    TimeKind::Interval,
                    *precision,
                )
            }
            DataType::Time(precision, zone) => {
                let target = lower_type(&DataType::Time(None, *zone))?;
                let is_local = matches!(target, TypeSyntax::BuiltIn(SqlType::Time));
                let kind = if is_local { TimeKind::Local } else { TimeKind::Zoned };
                round_seconds(SyntaxExpr::Cast(Box::new(operand), target), kind, *precision)
            }
            other => SyntaxExpr::Cast(Box::new(operand), lower_type(other)?),
        })
    }

    pub(super) fn lower_interval(&mut self, interval: &ast::Interval) -> SqlResult<SyntaxExpr> {
        let ast::Interval {
            value,
            leading_field,
            leading_precision,
            last_field,
            fractional_seconds_precision,
        } = interval;
        let SyntaxExpr::Constant(SqlValue::Text(text), ..) = self.lower_expr(value)? else {
            refuse!("this form of INTERVAL", "Write interval '1 day'.")
        };
        let written: Vec<_> =
            leading_field.iter().chain(last_field).map(ToString::to_string).collect();
        let units: Vec<_> = written.iter().map(String::as_str).collect();
        let cast = self.cast_to_interval(make_literal(&text), &units)?;
        let precision = fractional_seconds_precision.or(*leading_precision);
        Ok(round_seconds(cast, TimeKind::Interval, precision))
    }
}
