//! Binds `pg_typeof`. A value of a domain has the domain's base type, so the binder tracks domains
//! separately, and only in code that calls this function.

use std::sync::Arc;

use super::{BoundRelation, QueryBinder};
use crate::catalog::ObjectKey;
use crate::names::{quote_key, quote_name};
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::{SyntaxExpr, TypeSyntax};
use crate::{SqlType, SqlValue};

impl QueryBinder<'_> {
    pub(super) fn bind_type_of(&self, argument: BoundExpr) -> BoundExpr {
        let name =
            argument.domain.clone().unwrap_or_else(|| self.print_type(&argument.result).into());
        let name = BoundExpr::constant(SqlValue::Text(name), SqlType::Text);
        if argument.is_volatile() {
            BoundExpr::new(ExprKind::Let, vec![argument, name], SqlType::Text)
        } else {
            name
        }
    }

    /// The name of a user-defined type, with its schema unless that is on the search path.
    fn print_type_key(&self, key: &ObjectKey) -> String {
        let is_visible = self.path.map_or(key.0 == "public", |path| path.contains(&key.0));
        if is_visible { quote_name(&key.1) } else { quote_key(key) }
    }

    fn print_type(&self, printed: &SqlType) -> String {
        match (printed, self.catalog.find_type_key(printed)) {
            (SqlType::Array(element), _) => format!("{}[]", self.print_type(element)),
            (_, Some(key)) => self.print_type_key(key),
            _ => printed.to_string(),
        }
    }

    fn print_declared(&self, declared: &TypeSyntax) -> Option<Arc<str>> {
        match declared {
            TypeSyntax::Array(element) => {
                Some(format!("{}[]", self.print_declared(element)?).into())
            }
            TypeSyntax::Named(name, _) => {
                Some(self.print_type_key(self.catalog.identify_type(name, self.path)?.key()).into())
            }
            _ => None,
        }
    }

    /// The domain of `expr`, which was bound as `bound`.
    pub(super) fn find_domain_name(
        &self,
        expr: &SyntaxExpr,
        bound: &BoundExpr,
    ) -> Option<Arc<str>> {
        if !self.program.summary.inspects_types {
            return None;
        }
        let operands = &bound.operands;
        let results: Vec<_> = match (expr, &bound.kind) {
            (SyntaxExpr::Cast(_, target), _) => return self.print_declared(target),
            (SyntaxExpr::Operator(symbol, ..), _) if symbol == "[]" => {
                return Some(operands.first()?.domain.as_ref()?.strip_suffix("[]")?.into());
            }
            (_, ExprKind::Slot(slot)) => return self.slot_domains.get(slot).cloned(),
            (_, ExprKind::Variable(index)) => {
                let variable = self.program.variables.get(*index)?;
                let declared =
                    variable.declared.as_ref().or(self.program.parameter_types.get(*index));
                return self.print_declared(declared?);
            }
            (_, ExprKind::Call(function, _)) => {
                return self.print_declared(function.0.syntax.returns.as_ref()?);
            }
            (_, ExprKind::Coalesce | ExprKind::Array) => operands.iter().collect(),
            (_, ExprKind::Case) => operands.chunks(2).filter_map(<[_]>::last).collect(),
            _ => return None,
        };
        let domain = results.first()?.domain.clone()?;
        if results.iter().any(|result| result.domain.as_ref() != Some(&domain)) {
            return None;
        }
        Some(if bound.kind == ExprKind::Array { format!("{domain}[]").into() } else { domain })
    }

    pub(super) fn track_column_domains(&mut self, relation: &BoundRelation) {
        if !self.program.summary.inspects_types {
            return;
        }
        for column in relation.table.iter().flat_map(|table| &table.definition.domain_columns) {
            let brackets = if column.is_array { "[]" } else { "" };
            let name = self.print_type_key(&column.domain) + brackets;
            self.slot_domains.insert(relation.base + column.position, name.into());
        }
    }
}
