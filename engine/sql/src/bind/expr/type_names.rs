//! Derives the [`DeclaredType`] of expressions, and binds `pg_typeof`.
//!
//! The declared type has the details that [`SqlType`] omits: the domain, and whether a string is
//! `varchar`, `name` or `"char"`. Such values are all computed in their base type.

use super::polymorphic::declare_placeholder;
use crate::base::quoting::quote_name;
use crate::base::{FullName, SqlResult};
use crate::bind::QueryBinder;
use crate::builtins::{AggregateKind, BuiltInFunction, FunctionBody, TypePattern};
use crate::catalog::names::quote_key;
use crate::plan::{BoundExpr, ExprKind};
use crate::syntax::tree::{COLLATE_OPERATOR, SyntaxExpr, TypeSyntax};
use crate::value::{BaseType, DeclaredType, SqlType, SqlValue, StringType, TextOrder};

/// Returns the common declared type of `inputs`. A domain is kept only if all inputs have it, and
/// the first typed input decides the string type.
pub(in crate::bind) fn unify_inputs(inputs: &[(&SqlType, DeclaredType)]) -> DeclaredType {
    let Some((_, first)) = inputs.iter().find(|(resolved, _)| !resolved.is_untyped()) else {
        return DeclaredType::default();
    };
    let collations = inputs.iter().map(|(_, declared)| declared.effective_collation());
    let mut collation = collations.max().unwrap_or_default();
    // An untyped input becomes a `name` too, and has the collation of that type.
    if first.string_type() == Some(StringType::Name)
        && inputs.iter().any(|(resolved, _)| resolved.is_untyped())
    {
        collation = collation.max(TextOrder::Bytes);
    }
    let collate = |declared: &DeclaredType| declared.clone().with_collation(collation);
    let common = collate(first);
    if inputs.iter().all(|(_, declared)| collate(declared) == common) {
        common
    } else {
        common.without_domain()
    }
}

/// Returns the declared type of a construct such as `CASE` or `COALESCE`, given its unconverted
/// branches.
pub(in crate::bind) fn unify_declared<'e>(
    exprs: impl IntoIterator<Item = &'e BoundExpr>,
) -> DeclaredType {
    let inputs: Vec<_> = exprs.into_iter().map(|it| (&it.result, it.declared.clone())).collect();
    unify_inputs(&inputs)
}

/// Returns the declared type that a polymorphic result inherits from the arguments: `unnest` of a
/// `varchar[]` returns `varchar`.
pub(in crate::bind) fn find_polymorphic_result(
    function: &BuiltInFunction,
    arguments: &[BoundExpr],
) -> DeclaredType {
    // PostgreSQL has separate overloads of `min` and `max` for each base type.
    if matches!(function.result, TypePattern::Exact(_))
        || matches!(function.body, FunctionBody::Aggregate(AggregateKind::Extreme(_)))
    {
        return DeclaredType::default();
    }
    let mut elements = Vec::new();
    for (at, argument) in arguments.iter().enumerate() {
        let parameter = function.parameters.get(at).or(function.parameters.last());
        let declared = match parameter.map(|it| &it.pattern) {
            Some(TypePattern::Element) => argument.declared.clone(),
            Some(TypePattern::Array) => argument.declared.to_element(),
            _ => continue,
        };
        elements.push((&argument.result, declared));
    }
    let element = unify_inputs(&elements);
    if matches!(function.result, TypePattern::Array) { element.to_array() } else { element }
}

/// If `call` builds rows of a domain from JSON, adds the check of that domain.
pub(in crate::bind) fn check_populated_domain(name: &str, call: BoundExpr) -> BoundExpr {
    let (ExprKind::BuiltIn(_), Some(domain)) = (&call.kind, call.declared.domain.clone()) else {
        return call;
    };
    let check = match name {
        "json_populate_record" | "jsonb_populate_record" => "aerodb_guards.check_domain",
        // The value of a set is an array of its rows.
        "json_populate_recordset" | "jsonb_populate_recordset" => "aerodb_guards.check_elements",
        _ => return call,
    };
    let kind = ExprKind::BuiltIn(&crate::builtins::find_overloads(check)[0]);
    let text = |it: &str| BoundExpr::constant(SqlValue::text(it), SqlType::Text);
    let result = call.result.clone();
    let declared = call.declared.clone();
    BoundExpr::new(kind, vec![call, text(&domain.key.schema), text(&domain.key.name)], result)
        .declared_as(declared)
}

/// Whether `expr` is a call of `pg_typeof`.
pub(in crate::bind) fn is_type_of(expr: &SyntaxExpr) -> bool {
    matches!(expr, SyntaxExpr::Call(call) if call.name.name == "pg_typeof")
}

impl QueryBinder<'_> {
    /// Binds `pg_typeof(argument)` as a constant. A volatile argument is still evaluated.
    pub(in crate::bind) fn bind_type_of(
        &self,
        written: &SyntaxExpr,
        argument: BoundExpr,
    ) -> BoundExpr {
        let name = match self.find_system_type(written, &argument) {
            Some(name) => name.to_owned(),
            None => self.print_declared(&argument.result, &argument.declared),
        };
        let name = BoundExpr::constant(SqlValue::text(name), SqlType::Text);
        if argument.is_volatile() {
            // `Let` evaluates its first operand and returns the second.
            BoundExpr::new(ExprKind::Let, vec![argument, name], SqlType::Text)
        } else {
            name
        }
    }

    /// Spells the literals of `pg_typeof(x) IN ('int4', 'int8')` as `pg_typeof` does. PostgreSQL
    /// reads them as `regtype`, but here they are compared as strings.
    pub(in crate::bind) fn normalize_type_literals(&self, items: &mut [BoundExpr]) {
        for item in items.iter_mut().filter(|it| it.result == SqlType::Unknown) {
            if let ExprKind::Constant(SqlValue::Text(written)) = &item.kind
                && let Ok(resolved) = self.catalog.parse_type(written)
                && let Ok(declared) = self.catalog.parse_declared_type(written)
            {
                let name = self.print_declared(&resolved, &declared);
                item.kind = ExprKind::Constant(SqlValue::text(name));
            }
        }
    }

    /// The name of a user-defined type, with its schema unless that is on the search path.
    fn print_type_key(&self, key: &FullName) -> String {
        let is_visible =
            self.path.map_or(key.schema == "public", |path| path.contains(&key.schema));
        if is_visible { quote_name(&key.name) } else { quote_key(key) }
    }

    fn print_type(&self, printed: &SqlType) -> String {
        match (printed, self.catalog.find_type_key(printed)) {
            (SqlType::Array(element), _) => format!("{}[]", self.print_type(element)),
            (_, Some(key)) => self.print_type_key(key),
            _ if *printed == SqlType::PADDED => "character".to_owned(),
            _ => printed.to_string(),
        }
    }

    fn print_declared(&self, resolved: &SqlType, declared: &DeclaredType) -> String {
        let (name, is_array) = match (&declared.domain, declared.base) {
            (Some(domain), _) => (self.print_type_key(&domain.key), domain.is_array),
            (None, BaseType::String(string)) => {
                (string.sql_name().to_owned(), resolved.element().is_some())
            }
            (None, BaseType::FullTransactionId) => return "xid8".to_owned(),
            (None, BaseType::AclItem) => ("aclitem".to_owned(), resolved.element().is_some()),
            (None, _) => return self.print_type(resolved),
        };
        if is_array { name + "[]" } else { name }
    }

    pub(in crate::bind) fn find_variable_type(&self, mut index: usize) -> DeclaredType {
        if let Some(declared) = self.program.column_types.get(index) {
            return declared.clone();
        }
        // Follow `other%TYPE` to the earlier variable that it names.
        while let Some(variable) = self.program.variables.get(index)
            && let Some(TypeSyntax::TypeOf(name, _)) = &variable.declared
            && let Some((other, [])) = self.program.resolve_path(variable.previous, name)
            && other < index
        {
            index = other;
        }
        let own = self.program.variables.get(index).and_then(|it| it.declared.as_ref());
        let Some(written) = own.or(self.program.parameter_types.get(index)) else {
            return DeclaredType::default();
        };
        let declared = declare_placeholder(written, &self.declared_element)
            .unwrap_or_else(|| self.catalog.resolve_declared(written, self.path));
        match self.call_collation {
            // A local variable of a column's `%TYPE` keeps the collation of the column.
            Some(collation) if !matches!(own, Some(TypeSyntax::TypeOf(..))) => {
                let variable = BoundExpr::slot(0, self.variable_types[index].clone());
                variable.declared_as(declared).collated_as(collation).declared
            }
            _ => declared,
        }
    }

    /// Gives a call of the function `name` the declared type of its result.
    pub(in crate::bind) fn declare_result(&self, name: &str, call: BoundExpr) -> BoundExpr {
        let declared = match &call.kind {
            ExprKind::BuiltIn(function) if let Some(string_type) = function.result_string_type => {
                string_type.into()
            }
            ExprKind::BuiltIn(_) if name == "pg_current_xact_id" => {
                BaseType::FullTransactionId.into()
            }
            ExprKind::Call(function, _) => {
                let syntax = &function.0.syntax;
                // A single `OUT` parameter gives the result type. Otherwise `RETURNS` does.
                let written = match function.0.outputs[..] {
                    [only] => Some(&syntax.parameters[only].declared),
                    _ => syntax.returns.as_ref(),
                };
                written
                    .and_then(|it| declare_placeholder(it, &function.0.declared_element))
                    .or_else(|| written.map(|it| self.catalog.resolve_declared(it, None)))
                    .unwrap_or_default()
            }
            _ => return call,
        };
        if let ExprKind::Call(_, inputs) = &call.kind
            && let Some(collation) = inputs.collation
            && declared.string_type() == Some(StringType::Name)
        {
            return call.declared_as(declared.with_collation(collation));
        }
        call.declared_as(declared)
    }

    /// Derives the collation of `bound`. If `expr` is a cast, its target becomes the declared type.
    pub(in crate::bind) fn complete_type(
        &mut self,
        expr: &SyntaxExpr,
        mut bound: BoundExpr,
    ) -> SqlResult<BoundExpr> {
        // A parameter that the client declares as `name` selects the ASCII form of a function.
        if matches!(bound.kind, ExprKind::BuiltIn(function) if function.ascii_form.is_some())
            && bound.operands.iter().any(|it| self.is_statement_parameter(it))
        {
            self.needs_declared_types = true;
        }
        if matches!(expr, SyntaxExpr::Operator(symbol, ..) if symbol == COLLATE_OPERATOR) {
            return Ok(bound);
        }
        let mut collation = bound.derive_collation();
        let SyntaxExpr::Cast(_, target) = expr else { return Ok(bound.collated_as(collation)) };
        let declared = self.catalog.resolve_declared(target, self.path);
        self.needs_declared_types |= declared.string_type() == Some(StringType::Name);
        // A cast keeps the collation of a typed string, but a domain imposes its own.
        if bound.declared.collation != TextOrder::Inherited || declared.domain.is_some() {
            collation = collation.max(declared.effective_collation());
        }
        if let Some(string_type) = declared.truncating_type() {
            bound = self.truncate_string(bound, string_type)?;
        }
        Ok(bound.declared_as(declared).collated_as(collation))
    }

    /// Finishes a cast to `target`, whose operand is already converted to `text`.
    fn truncate_string(&mut self, text: BoundExpr, target: StringType) -> SqlResult<BoundExpr> {
        match &text.kind {
            // An integer is a character code: `65::"char"` is `A`.
            ExprKind::Cast(SqlType::Int4, _) if target == StringType::Char => {
                self.call_built_in("chr", text.operands)
            }
            _ => Ok(super::name_order::truncate_to(text, target)),
        }
    }
}
