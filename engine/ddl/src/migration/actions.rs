//! Splits an `ALTER TABLE` into statements that each rewrite at most one column.
//!
//! `ALTER TABLE t ALTER a TYPE text, ALTER b TYPE int USING a + 1` becomes two statements. The one
//! for `b` comes first, because its expression must still see the old value of `a`.

use std::ops::ControlFlow;

use aerodb_sql::FullName;
use sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, visit_expressions};

use super::rewrite::ColumnConversion;
use super::{adds_primary_key, eat_table_head, read_table_head};
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::tokenize;
use crate::translation::sql::parse_expression;

/// An action that changes the type of a column.
struct Conversion {
    statement: String,
    column: String,
    /// The columns that its expression reads, in lowercase. `None` stands for all of them.
    inputs: Option<Vec<String>>,
}

impl Conversion {
    /// Whether it reads the column that `other` converts.
    fn must_precede(&self, other: &Self) -> bool {
        self.column != other.column
            && self.inputs.as_ref().is_none_or(|all| all.contains(&other.column.to_lowercase()))
    }
}

/// One statement for each action of an `ALTER TABLE`. Any other statement is returned whole, and so
/// is one whose actions cannot run separately.
pub(super) fn split_actions(text: &str) -> Vec<String> {
    try_split(text).unwrap_or_else(|| vec![text.to_owned()])
}

fn try_split(text: &str) -> Option<Vec<String>> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    let FullName { name: table, .. } = read_table_head(&mut cursor)?;
    // The primary key can be missing only within one statement.
    if adds_primary_key(cursor) {
        return None;
    }
    let head = &text[..cursor.offset()];
    let actions = cursor.read_list(|cursor| Ok(format!("{head}{}", cursor.take_until(&[","]))));
    order_actions(actions.ok()?, &table.to_lowercase())
}

/// Every `USING` expression must see the original row, so a column is converted only after those
/// that are computed from it. Returns `None` if conversions depend on each other in a cycle.
fn order_actions(actions: Vec<String>, table: &str) -> Option<Vec<String>> {
    let mut pending = Vec::new();
    let mut others = Vec::new();
    for statement in actions.iter().cloned() {
        if let Some(ColumnConversion { column, expression }) = ColumnConversion::read(&statement) {
            pending.push(Conversion { statement, column, inputs: list_inputs(&expression, table) });
        } else {
            others.push(statement);
        }
    }
    let is_ready = |conversion: &Conversion, waiting: &[Conversion]| {
        !waiting.iter().any(|other| other.must_precede(conversion))
    };

    // Keep the written order if no conversion reads a column that an earlier one has converted.
    if pending.iter().enumerate().all(|(at, conversion)| is_ready(conversion, &pending[at..])) {
        return Some(actions);
    }
    // As in PostgreSQL, drops precede the conversions, and all other actions follow them.
    let (mut ordered, rest): (Vec<_>, Vec<_>) = others.into_iter().partition(|it| is_drop(it));
    while !pending.is_empty() {
        let next = pending.iter().position(|conversion| is_ready(conversion, &pending))?;
        ordered.push(pending.remove(next).statement);
    }
    ordered.extend(rest);
    Some(ordered)
}

/// Returns the names that `expression` reads. Returns `None` if it cannot be parsed, or reads the
/// whole row, as in `to_jsonb(t)` or `to_jsonb(t.*)`.
pub(super) fn list_inputs(expression: &str, table: &str) -> Option<Vec<String>> {
    let mut inputs = Vec::new();
    let flow = visit_expressions(&parse_expression(expression).ok()?, |part| {
        match part {
            Expr::Identifier(name) if name.value.to_lowercase() == table => {
                return ControlFlow::Break(());
            }
            Expr::Identifier(name) => inputs.push(name.value.to_lowercase()),
            Expr::CompoundIdentifier(names) => {
                inputs.extend(names.iter().map(|name| name.value.to_lowercase()));
            }
            _ if has_wildcard(part) => return ControlFlow::Break(()),
            _ => {}
        }
        ControlFlow::Continue(())
    });
    flow.is_continue().then_some(inputs)
}

/// Whether an expression is `table.*`, or a call with that argument.
fn has_wildcard(expression: &Expr) -> bool {
    if let Expr::Function(call) = expression
        && let FunctionArguments::List(list) = &call.args
    {
        return list.args.iter().any(|argument| {
            matches!(argument, FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(..)))
        });
    }
    matches!(expression, Expr::QualifiedWildcard(..))
}

/// Whether an action drops a column, a constraint, or a property of a column.
fn is_drop(statement: &str) -> bool {
    let tokens = tokenize(statement);
    let mut cursor = StatementCursor::new(statement, &tokens);
    eat_table_head(&mut cursor);
    if cursor.eat_any(&["alter column", "alter"]).is_some() && cursor.read_name().is_err() {
        return false;
    }
    cursor.is_at("drop")
}
