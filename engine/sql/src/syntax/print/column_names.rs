//! Names the output columns that have no alias.

use sqlparser::ast::{self, Expr, SetExpr};

use super::keyword_calls::name_trim;
use super::printer::{
    DefinitionPrinter, read_ident, read_path, report_unprintable, strip_parentheses,
};
use crate::base::SqlResult;

pub(super) const UNNAMED_COLUMN: &str = "?column?";

impl DefinitionPrinter<'_> {
    /// PostgreSQL's name for an output column: `a` for `t.a::text`, `int4` for `'1'::integer`, and
    /// `?column?` for `a + 1`.
    pub(super) fn name_column(&self, expr: &Expr) -> SqlResult<String> {
        if let Some(name) = self.find_own_name(expr)? {
            return Ok(name);
        }
        Ok(match strip_parentheses(expr) {
            Expr::Cast { data_type, .. }
            | Expr::TypedString(ast::TypedString { data_type, .. }) => {
                self.parse_type(&data_type.to_string())?.key.name
            }
            Expr::CompoundFieldAccess { root: expr, .. } | Expr::Collate { expr, .. } => {
                self.name_column(expr)?
            }
            Expr::Interval(_) => "interval".to_owned(),
            Expr::Case { .. } => "case".to_owned(),
            _ => UNNAMED_COLUMN.to_owned(),
        })
    }

    /// The name that comes from a column, function or keyword. It takes precedence over the type
    /// name of an enclosing cast.
    fn find_own_name(&self, expr: &Expr) -> SqlResult<Option<String>> {
        let keyword = match strip_parentheses(expr) {
            Expr::Identifier(name) => return Ok(Some(read_ident(name))),
            Expr::CompoundIdentifier(path) => return Ok(path.last().map(read_ident)),
            Expr::Function(ast::Function { name, .. }) | Expr::QualifiedWildcard(name, _) => {
                return Ok(read_path(name).pop());
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                let field = access_chain.iter().rev().find_map(|step| match step {
                    ast::AccessExpr::Dot(field) => Some(field),
                    ast::AccessExpr::Subscript(_) => None,
                });
                return self.find_own_name(field.unwrap_or(root));
            }
            Expr::Cast { expr, .. }
            | Expr::Collate { expr, .. }
            | Expr::Case { else_result: Some(expr), .. } => {
                return self.find_own_name(expr);
            }
            Expr::Subquery(query) => return self.name_first_column(&query.body).map(Some),
            Expr::Array(_) => "array",
            Expr::AtTimeZone { .. } => "timezone",
            Expr::BinaryOp { op: ast::BinaryOperator::Overlaps, .. } => "overlaps",
            Expr::Ceil { .. } => "ceil",
            Expr::Exists { negated: false, .. } => "exists",
            Expr::Extract { .. } => "extract",
            Expr::Floor { .. } => "floor",
            Expr::Overlay { .. } => "overlay",
            Expr::Position { .. } => "position",
            Expr::Substring { shorthand: true, .. } => "substr",
            Expr::Substring { .. } => "substring",
            Expr::Trim { trim_where, .. } => name_trim(trim_where.as_ref()).0,
            Expr::Tuple(_) => "row",
            _ => return Ok(None),
        };
        Ok(Some(keyword.to_owned()))
    }

    fn name_first_column(&self, body: &SetExpr) -> SqlResult<String> {
        match body {
            SetExpr::Query(query) => self.name_first_column(&query.body),
            SetExpr::SetOperation { left, .. } => self.name_first_column(left),
            SetExpr::Select(select) => match select.projection.first() {
                Some(ast::SelectItem::UnnamedExpr(expr)) => self.name_column(expr),
                Some(ast::SelectItem::ExprWithAlias { alias, .. }) => Ok(read_ident(alias)),
                _ => Err(report_unprintable("* in a subquery that has no alias")),
            },
            _ => Ok("column1".to_owned()),
        }
    }
}
