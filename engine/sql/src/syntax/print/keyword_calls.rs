//! Prints the calls that have their own syntax, such as `COALESCE`, `EXTRACT` and `CURRENT_DATE`.

use sqlparser::ast::{self, Expr};

use super::calls::{CallArguments, ResolvedCall};
use super::casts::make_literal;
use super::layout::TextLayout;
use super::printed::{ExprForm, OperandOf, PrintedExpr, join_exprs};
use super::printer::{DefinitionPrinter, read_ident, report_unprintable};
use super::types::ResolvedType;
use crate::base::SqlResult;
use crate::syntax::tree::QualifiedName;

/// The function and the keyword of `TRIM`.
pub(super) fn name_trim(side: Option<&ast::TrimWhereField>) -> (&'static str, &'static str) {
    match side {
        None | Some(ast::TrimWhereField::Both) => ("btrim", "BOTH"),
        Some(ast::TrimWhereField::Leading) => ("ltrim", "LEADING"),
        Some(ast::TrimWhereField::Trailing) => ("rtrim", "TRAILING"),
    }
}

/// Writes each argument after its prefix, and then `end`.
fn interleave(call: ResolvedCall, prefixes: &[&str], end: &str) -> PrintedExpr {
    let mut text = TextLayout::default();
    for (prefix, argument) in prefixes.iter().zip(&call.arguments.values) {
        text.push(&layout![prefix, argument.uncast()]);
    }
    PrintedExpr::new(layout![text, end], ExprForm::Call, call.result)
}

impl DefinitionPrinter<'_> {
    fn resolve_built_in(
        &mut self,
        name: &str,
        values: Vec<PrintedExpr>,
    ) -> SqlResult<ResolvedCall> {
        let name = QualifiedName { schema: Some("pg_catalog".to_owned()), name: name.to_owned() };
        self.resolve_call(&name, CallArguments::positional(values))
    }

    fn call_built_in<'e>(
        &mut self,
        name: &str,
        arguments: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<ResolvedCall> {
        let values = self.print_all(arguments)?;
        self.resolve_built_in(name, values)
    }

    pub(super) fn print_plain_call<'e>(
        &mut self,
        name: &str,
        arguments: impl IntoIterator<Item = &'e Expr>,
    ) -> SqlResult<PrintedExpr> {
        let call = self.call_built_in(name, arguments)?;
        Ok(PrintedExpr::new(call.print(), ExprForm::Call, call.result))
    }

    /// Prints a keyword such as `CURRENT_DATE`.
    pub(super) fn print_value_keyword(&self, word: &ast::Ident) -> Option<PrintedExpr> {
        let keyword = word.value.to_ascii_uppercase();
        let type_name = match keyword.as_str() {
            _ if word.quote_style.is_some() => return None,
            "CURRENT_DATE" => "date",
            "CURRENT_TIME" => "timetz",
            "CURRENT_TIMESTAMP" => "timestamptz",
            "LOCALTIME" => "time",
            "LOCALTIMESTAMP" => "timestamp",
            "CURRENT_CATALOG" | "CURRENT_ROLE" | "CURRENT_SCHEMA" | "CURRENT_USER"
            | "SESSION_USER" | "USER" => "name",
            _ => return None,
        };
        Some(PrintedExpr::new(
            layout![keyword],
            ExprForm::Construct,
            ResolvedType::named(type_name),
        ))
    }

    /// Prints syntax that only looks like a function call, such as `COALESCE(a, b)` or
    /// `LOCALTIME(0)`. Returns `None` for a real call.
    pub(super) fn print_construct(
        &mut self,
        function: &ast::Function,
    ) -> SqlResult<Option<PrintedExpr>> {
        let Some(word) = function.name.0.last().and_then(ast::ObjectNamePart::as_ident) else {
            return Ok(None);
        };
        let ast::FunctionArguments::List(list) = &function.args else {
            return Ok(self.print_value_keyword(word));
        };
        let keyword = word.value.to_ascii_uppercase();
        // The parser has generated the name of `AT LOCAL`, which therefore has no position.
        if keyword == "TIMEZONE" && word.span.start.line == 0 {
            let values = self.print_arguments(&list.args)?.values;
            return self.print_time_zone(values).map(Some);
        }
        if word.quote_style.is_some() || function.name.0.len() > 1 {
            return Ok(None);
        }
        // Only the time keywords take an argument here. `current_schema()` is a real call.
        let clock = self.print_value_keyword(word).filter(|it| !it.result.is("name"));
        let is_construct = matches!(
            keyword.as_str(),
            "COALESCE" | "GREATEST" | "GROUPING" | "LEAST" | "NULLIF" | "ROW"
        );
        if !is_construct && clock.is_none() {
            return Ok(None);
        }
        let mut values = self.print_arguments(&list.args)?.values;
        let has_star = list.args.iter().any(|it| {
            matches!(it, ast::FunctionArg::Unnamed(ast::FunctionArgExpr::QualifiedWildcard(_)))
        });
        let result = match (keyword.as_str(), clock) {
            (_, Some(clock)) => clock.result,
            ("ROW", _) if has_star => return Err(report_unprintable("* in a row constructor")),
            ("ROW", _) => return Ok(Some(self.make_row(values))),
            ("GROUPING", _) => ResolvedType::named("int4"),
            ("NULLIF", _) => {
                values = self.convert_operands("=", values)?;
                values[0].result.clone()
            }
            _ => self.unify(&mut values)?,
        };
        let text = layout![keyword, "(", join_exprs(&values), ")"];
        Ok(Some(PrintedExpr::new(text, ExprForm::Construct, result)))
    }

    /// Prints `AT TIME ZONE` for the values `[zone, time]`, or `AT LOCAL` for `[time]`.
    fn print_time_zone(&mut self, values: Vec<PrintedExpr>) -> SqlResult<PrintedExpr> {
        let call = self.resolve_built_in("timezone", values)?;
        let operands: Vec<_> = call
            .arguments
            .values
            .iter()
            .map(|it| self.enclose_uncast(it, OperandOf::Other))
            .collect();
        let text = match &operands[..] {
            [zone, time] => layout!["(", time, " AT TIME ZONE ", zone, ")"],
            _ => layout!["(", operands[0], " AT LOCAL)"],
        };
        Ok(PrintedExpr::new(text, ExprForm::Call, call.result))
    }

    fn print_extract(
        &mut self,
        field: &ast::DateTimeField,
        source: &Expr,
    ) -> SqlResult<PrintedExpr> {
        let unit = match field {
            ast::DateTimeField::Custom(word) => read_ident(word),
            other => other.to_string().to_lowercase(),
        };
        let values = vec![make_literal(Some(unit.clone())), self.print_expr(source)?];
        let mut call = self.resolve_built_in("extract", values)?;
        call.arguments.values.remove(0);
        Ok(interleave(call, &[format!("EXTRACT({unit} FROM ").as_str()], ")"))
    }

    fn print_substring(
        &mut self,
        text: &Expr,
        start: Option<&Expr>,
        length: Option<&Expr>,
    ) -> SqlResult<PrintedExpr> {
        let mut values = self.print_all([text].into_iter().chain(start))?;

        // `SUBSTRING(text FOR length)` starts at position 1.
        if let (None, Some(length)) = (start, length) {
            values.push(self.print_number("1")?);
            values.push(self.print_cast(length, &ResolvedType::named("int4"))?);
        } else {
            values.extend(self.print_all(length)?);
        }
        let call = self.resolve_built_in("substring", values)?;

        // `SUBSTRING(text FROM pattern)` is printed as an ordinary call.
        if matches!(&call.arguments.values[..], [_, pattern] if pattern.result.is("text")) {
            return Ok(PrintedExpr::new(call.print(), ExprForm::Call, call.result));
        }
        if call.arguments.values.get(2).is_some_and(|it| it.result.is("text")) {
            return Ok(interleave(call, &["SUBSTRING(", " SIMILAR ", " ESCAPE "], ")"));
        }
        Ok(interleave(call, &["SUBSTRING(", " FROM ", " FOR "], ")"))
    }

    pub(super) fn print_keyword_call(&mut self, expr: &Expr) -> SqlResult<PrintedExpr> {
        match expr {
            Expr::AtTimeZone { timestamp, time_zone } => {
                let values = self.print_all([&**time_zone, &**timestamp])?;
                self.print_time_zone(values)
            }
            Expr::Extract { field, expr, .. } => self.print_extract(field, expr),
            Expr::Ceil { expr, .. } => self.print_plain_call("ceil", [&**expr]),
            Expr::Floor { expr, .. } => self.print_plain_call("floor", [&**expr]),
            // The functions behind `POSITION` and `TRIM` take their arguments in reverse order.
            Expr::Position { expr, r#in } => {
                let mut call = self.call_built_in("position", [&**r#in, &**expr])?;
                call.arguments.values.reverse();
                Ok(interleave(call, &["POSITION((", ") IN ("], "))"))
            }
            // `special` marks the form with commas instead of `FROM` and `FOR`.
            Expr::Substring { expr, substring_from, substring_for, special: false, .. } => {
                self.print_substring(expr, substring_from.as_deref(), substring_for.as_deref())
            }
            Expr::Substring { expr, substring_from, substring_for, shorthand, .. } => {
                let arguments =
                    [Some(&**expr), substring_from.as_deref(), substring_for.as_deref()];
                self.print_plain_call(
                    if *shorthand { "substr" } else { "substring" },
                    arguments.into_iter().flatten(),
                )
            }
            Expr::Trim { trim_where, trim_what, expr, trim_characters } => {
                let (name, side) = name_trim(trim_where.as_ref());
                let characters =
                    trim_what.as_deref().into_iter().chain(trim_characters.iter().flatten());
                let mut call = self.call_built_in(name, [&**expr].into_iter().chain(characters))?;
                call.arguments.values.reverse();
                let from = if call.arguments.values.len() == 1 { "FROM " } else { "" };
                Ok(interleave(call, &[format!("TRIM({side} {from}").as_str(), " FROM "], ")"))
            }
            Expr::Overlay { expr, overlay_what, overlay_from, overlay_for } => {
                let required = [&**expr, &**overlay_what, &**overlay_from];
                let call = self
                    .call_built_in("overlay", required.into_iter().chain(overlay_for.as_deref()))?;
                Ok(interleave(call, &["OVERLAY(", " PLACING ", " FROM ", " FOR "], ")"))
            }
            Expr::BinaryOp { left, op: ast::BinaryOperator::Overlaps, right }
                if let (Expr::Tuple(first), Expr::Tuple(second)) = (&**left, &**right) =>
            {
                let call = self.call_built_in("overlaps", first.iter().chain(second))?;
                Ok(interleave(call, &["((", ", ", ") OVERLAPS (", ", "], "))"))
            }
            _ => Err(report_unprintable("this form of expression")),
        }
    }
}
