//! Evaluates a string expression to a template, in which a name stands for each computed part.
//! The template of a string for `EXECUTE` can then be parsed like any other statement.
//!
//! For example, `format('drop table %I', name)` gives `drop table aerodb_computed`.

use sqlparser::ast::{BinaryOperator, Expr, FunctionArg, FunctionArgExpr, FunctionArguments};

use super::visitor::convert_name;
use crate::base::limits::with_stack;

/// Stands for a part of a string that is computed at run time.
pub(super) const COMPUTED_NAME: &str = "aerodb_computed";

/// Returns `None` unless `expr` is a string literal, a concatenation or a call of `format`.
pub(super) fn build_template(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Value(literal) => literal.value.clone().into_string(),
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => {
            with_stack(|| build_template(inner))
        }
        Expr::BinaryOp { left, op: BinaryOperator::StringConcat, right } => {
            let parts = [left, right].map(|part| {
                with_stack(|| build_template(part)).unwrap_or_else(|| COMPUTED_NAME.to_owned())
            });
            Some(parts.concat())
        }
        Expr::Function(call) if convert_name(&call.name).name == "format" => {
            let FunctionArguments::List(list) = &call.args else { return None };
            Some(replace_placeholders(&build_first_argument(&list.args)?))
        }
        _ => None,
    }
}

/// The template of the first of `arguments`.
pub(super) fn build_first_argument(arguments: &[FunctionArg]) -> Option<String> {
    match arguments.first()? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(first)) => build_template(first),
        _ => None,
    }
}

/// Replaces each specifier of `format()` with the placeholder name, which is quoted for `%L`.
fn replace_placeholders(format: &str) -> String {
    let mut template = String::new();
    let mut characters = format.chars();
    while let Some(character) = characters.next() {
        if character != '%' {
            template.push(character);
            continue;
        }
        // Skip the position and width, as in `%1$-10s`, to reach the type letter.
        match characters.find(|next| !next.is_ascii_digit() && !matches!(next, '$' | '-' | '*')) {
            Some('%') => template.push('%'),
            Some('L') => template.extend(["'", COMPUTED_NAME, "'"]),
            _ => template.push_str(COMPUTED_NAME),
        }
    }
    template
}
