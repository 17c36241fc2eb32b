//! Finds the columns in an expression over one row, such as a check or an index key. Only one
//! relation is in scope there, so the syntax tree suffices and no catalog is needed.

use std::ops::Range;

use crate::base::{SqlResult, contain_panics};
use crate::syntax::commands::definitions::parse_standalone;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::source_tokens::{SourceTokens, TokenSpan};
use crate::syntax::tokens::{tokenize, with_parser_stack};
use crate::syntax::tree::{FromSyntax, QueryBody, QuerySyntax, SelectItem, SyntaxExpr};

/// A column in an expression, or the table's name where it stands for the whole row.
#[derive(Clone, Debug)]
pub struct RowReference {
    /// The name.
    pub name: String,
    /// The bytes of the name.
    pub bytes: Range<usize>,
    /// The bytes of the table and schema before it, if they are written.
    pub qualifier: Option<Range<usize>>,
}

/// The references in `source`, in no particular order.
pub fn list_row_references(source: &str) -> SqlResult<Vec<RowReference>> {
    let program =
        contain_panics(|| with_parser_stack(|| parse_standalone(&tokenize(source)?, &[])))?;
    let tokens = SourceTokens::read(source)?;
    let mut references = Vec::new();
    for expr in list_subexpressions(&program) {
        if let SyntaxExpr::Name(parts, position) = expr
            && let Some(name) = parts.last()
            && let Some(index) = tokens.find(*position)
        {
            let path = tokens.find_path(index);
            references.push(RowReference {
                name: name.clone(),
                bytes: tokens.bytes(TokenSpan::single(path.last)),
                qualifier: path.without_parts(1).map(|table| tokens.bytes(table)),
            });
        }
    }
    Ok(references)
}

/// The expression that `program` evaluates, and all its parts.
pub(crate) fn list_subexpressions(program: &ProgramSyntax) -> Vec<&SyntaxExpr> {
    let mut parts = Vec::new();
    // The parser represents the expression as a program with one query, `SELECT expression`.
    let (query, _variable_scope) = &program.queries[0];
    let mut pending = list_query_operands(query);
    while let Some(expr) = pending.pop() {
        pending.extend(list_operands(expr));
        parts.push(expr);
    }
    parts
}

fn list_operands(expr: &SyntaxExpr) -> Vec<&SyntaxExpr> {
    match expr {
        SyntaxExpr::Constant(..)
        | SyntaxExpr::Name(..)
        | SyntaxExpr::Parameter(_)
        | SyntaxExpr::AssignedField { .. }
        | SyntaxExpr::Default => Vec::new(),
        SyntaxExpr::Call(call) => call.arguments.iter().collect(),
        SyntaxExpr::Operator(_, operands, _)
        | SyntaxExpr::Array(operands)
        | SyntaxExpr::Row(operands) => operands.iter().collect(),
        SyntaxExpr::Cast(operand, _) | SyntaxExpr::Field(operand, ..) => vec![operand],
        SyntaxExpr::Case { operand, arms, otherwise } => {
            let arms = arms.iter().flat_map(|(condition, result)| [condition, result]);
            arms.chain(operand.as_deref()).chain([&**otherwise]).collect()
        }
        SyntaxExpr::Quantified { left, right, .. } => vec![left, right],
        SyntaxExpr::Subquery(_, query) => list_query_operands(query),
    }
}

/// The expressions of a query that see only the outer row. Users cannot write subqueries in these
/// expressions, but the check for an array of a domain reads `unnest(column)`.
fn list_query_operands(query: &QuerySyntax) -> Vec<&SyntaxExpr> {
    let QueryBody::Select(select) = &query.body else { return Vec::new() };
    match &select.from {
        None => select.items.iter().filter_map(SelectItem::as_expr).collect(),
        Some(FromSyntax::Functions { calls, .. }) => {
            calls.iter().flat_map(|call| &call.arguments).collect()
        }
        Some(_) => Vec::new(),
    }
}
