//! Names the output columns that have no alias.
//!
//! AeroDB 0.2.0 did not name a column after the type of a cast, a row constructor or the
//! `ELSE` of a `CASE`. Stored definitions keep those names, and a new view gets explicit aliases.

use crate::bind::QueryBinder;
use crate::bind::definitions::recorder::RecordedSource;
use crate::catalog::names::NamePin;
use crate::syntax::tree::*;
use crate::value::{SqlType, StructuredType};

const UNNAMED_COLUMN: &str = "?column?";

#[derive(Clone, Copy, PartialEq)]
enum NamingRules {
    /// PostgreSQL's names, in which `1::int` is called `int4`.
    Postgres,
    /// The names in stored definitions, in which `1::int` is called `?column?`.
    Stored,
}

/// The name of a type in `pg_type`.
fn name_built_in(built_in: &SqlType) -> String {
    let name = match built_in {
        SqlType::Bool => "bool",
        SqlType::Int2 => "int2",
        SqlType::Int4 => "int4",
        SqlType::Int8 => "int8",
        SqlType::Float4 => "float4",
        SqlType::Float8 => "float8",
        SqlType::Varchar(_) => "varchar",
        SqlType::Structured(StructuredType::Char(_)) => "bpchar",
        SqlType::Structured(StructuredType::VaryingBits) => "varbit",
        other => {
            let name = other.to_string();
            return name.replace(" without time zone", "").replace(" with time zone", "tz");
        }
    };
    name.to_owned()
}

fn name_type(syntax: &TypeSyntax) -> Option<String> {
    match syntax {
        TypeSyntax::BuiltIn(built_in) => Some(name_built_in(built_in)),
        TypeSyntax::String(string_type) => Some(string_type.catalog_name().to_owned()),
        TypeSyntax::Named(name, _) => Some(name.name.clone()),
        TypeSyntax::Array(element) => name_type(element),
        TypeSyntax::TypeOf(..) => None,
    }
}

/// Whether the operator `symbol` is a subscript or a slice, as in `tags[1]` or `tags[1:2]`.
fn is_subscript(symbol: &str) -> bool {
    symbol.starts_with('[')
}

/// Returns the name that `expr` has even inside a cast: `price::text` is still called `price`.
fn find_own_name(expr: &SyntaxExpr, rules: NamingRules) -> Option<String> {
    let is_stored = rules == NamingRules::Stored;
    match expr {
        SyntaxExpr::Name(path, _) => path.last().cloned(),
        SyntaxExpr::Field(_, name, _) => Some(name.clone()),
        SyntaxExpr::Call(call) => Some(call.name.name.clone()),
        SyntaxExpr::Cast(operand, _) => find_own_name(operand, rules),
        SyntaxExpr::Operator(symbol, operands, _) if is_subscript(symbol) => {
            find_own_name(&operands[0], rules)
        }
        SyntaxExpr::Case { .. } if is_stored => Some("case".to_owned()),
        SyntaxExpr::Case { otherwise, .. } => find_own_name(otherwise, rules),
        SyntaxExpr::Row(_) if !is_stored => Some("row".to_owned()),
        SyntaxExpr::Array(_) | SyntaxExpr::Subquery(SubqueryKind::Array, _) => {
            Some("array".to_owned())
        }
        SyntaxExpr::Subquery(SubqueryKind::Exists, _) => Some("exists".to_owned()),
        SyntaxExpr::Subquery(_, query) => name_only_column(query, rules),
        _ => None,
    }
}

/// Returns the name of the single column of a scalar subquery.
fn name_only_column(query: &QuerySyntax, rules: NamingRules) -> Option<String> {
    match &query.body {
        QueryBody::Select(select) if let [SelectItem::Expr(only, alias)] = &select.items[..] => {
            Some(alias.clone().unwrap_or_else(|| derive_name(only, rules)))
        }
        _ if rules == NamingRules::Stored => None,
        QueryBody::Nested(inner) => name_only_column(inner, rules),
        QueryBody::UnionList { operands, .. } => name_only_column(&operands[0], rules),
        QueryBody::SetOperation { sides, .. } => name_only_column(&sides[0], rules),
        QueryBody::Values(_) => Some("column1".to_owned()),
        _ => None,
    }
}

/// Names `expr` by its own name, or else by a fallback such as the type of a cast.
fn derive_name(expr: &SyntaxExpr, rules: NamingRules) -> String {
    let name = find_own_name(expr, rules).or_else(|| match expr {
        _ if rules == NamingRules::Stored => None,
        SyntaxExpr::Cast(_, target) => name_type(target),
        SyntaxExpr::Case { .. } => Some("case".to_owned()),
        SyntaxExpr::Operator(symbol, operands, _) if is_subscript(symbol) => {
            Some(derive_name(&operands[0], rules))
        }
        _ => None,
    });
    name.unwrap_or_else(|| UNNAMED_COLUMN.to_owned())
}

impl QueryBinder<'_> {
    /// Names an output column. Inside a stored view, expression or SQL-standard function body, the
    /// old rules apply, because other stored SQL can refer to those names.
    pub(in crate::bind) fn name_column(&self, expr: &SyntaxExpr) -> String {
        let is_in_view = self.view.depth > 0;
        let is_resolved_at_definition = self.program.is_resolved_early;
        let is_stored = is_in_view
            || is_resolved_at_definition
            || self.is_recording(RecordedSource::Expression);
        derive_name(expr, if is_stored { NamingRules::Stored } else { NamingRules::Postgres })
    }

    /// Records an explicit alias for each column of a new view that the two rule sets name
    /// differently. These edits, called *pins*, are applied to the query before it is stored.
    pub(in crate::bind) fn pin_column_names(&mut self, select: &SelectSyntax) {
        if !self.is_recording(RecordedSource::NewView) {
            return;
        }
        for (item, syntax) in select.items.iter().enumerate() {
            let SelectItem::Expr(expr, None) = syntax else { continue };
            let name = derive_name(expr, NamingRules::Postgres);
            if name != derive_name(expr, NamingRules::Stored) {
                self.add_pin(select.position, NamePin::Alias { item, name });
            }
        }
    }
}
