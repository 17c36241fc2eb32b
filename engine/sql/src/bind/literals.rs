//! Decides whether the literals of a statement can be replaced by parameters, so that statements
//! that differ only in those values can share one cached plan.
//!
//! That is safe only where neither the binder nor the optimizer looks at the value: in a comparison
//! with a column, and in a value that is written to a column. The choice of an index is not
//! affected, because a scan makes it at run time.

use std::collections::BTreeSet;

use super::QueryBinder;
use crate::base::limits::with_stack;
use crate::catalog::{SearchPath, SqlCatalog};
use crate::plan::{ExprKind, PlanNode};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::{ChangeSyntax, ModifyAction, QueryBody, QuerySyntax, SyntaxExpr};
use crate::value::SqlType;
use crate::value::types::TypeCategory;

/// Returns the type to which each literal must be converted, or `None` if the plan could depend on
/// a value. In `program`, the literals are already replaced by parameters. `literal_types` has the
/// type of each original literal, which is `Unknown` for a string.
pub(crate) fn infer_literal_types(
    catalog: &SqlCatalog,
    path: SearchPath<'_>,
    program: &ProgramSyntax,
    literal_types: &[SqlType],
) -> Option<Vec<SqlType>> {
    let (query, _scope) = program.queries.first()?;
    let mut safe = SafeParameters { literal_types, numbers: BTreeSet::new() };
    safe.add_statement(query);
    // Every parameter must stand for one literal, and must be in a safe position.
    if program.positional.len() != literal_types.len() || safe.numbers.len() != literal_types.len()
    {
        return None;
    }

    let mut binder = QueryBinder::new(catalog, path, program, literal_types);
    binder.inferred_parameters = vec![None; literal_types.len()];
    let output = binder.bind_statement(query, true).ok()?;
    // The length of a string matters if it is compared with a `name`, and its declared type can
    // select an overload or a collation.
    if binder.needs_declared_types || !binder.inferred_strings.is_empty() {
        return None;
    }
    // `SafeParameters` has seen only the statement's own text. A view can expose `ctid` under
    // another name.
    if !binder.views.is_empty() {
        return None;
    }
    if casts_to_dynamic(&output.plan) {
        return None;
    }
    let types = literal_types.iter().zip(&binder.inferred_parameters).map(|(own, inferred)| {
        if *own != SqlType::Unknown {
            return Some(own.clone());
        }
        choose_string_target(inferred.as_ref()?.get()?)
    });
    types.collect()
}

/// The parameter type for a string literal that the statement converts to `inferred`, or `None` if
/// that type is not supported here. The type keeps its length or precision, so that a value that
/// exceeds them fails before the statement runs.
fn choose_string_target(inferred: &SqlType) -> Option<SqlType> {
    use SqlType::*;
    match inferred {
        // This stands for `varchar` without a limit.
        Varchar(u32::MAX) => Some(Text),
        Bool | Bytea | Uuid | Time | Json | Jsonb | Enum(_) => Some(inferred.clone()),
        // Numbers, strings, dates and timestamps.
        _ if inferred.category().0 != TypeCategory::Other => Some(inferred.clone()),
        _ => None,
    }
}

/// Whether `plan` casts a value to the type of a schemaless field, which reads a parameter
/// differently from a literal.
fn casts_to_dynamic(plan: &PlanNode) -> bool {
    let mut is_cast = |kind: &ExprKind| matches!(kind, ExprKind::Cast(_, SqlType::Dynamic));
    plan.list_exprs().into_iter().any(|expr| expr.any(&mut is_cast))
        || with_stack(|| plan.list_inputs().into_iter().any(casts_to_dynamic))
}

/// Whether `expr` is a column other than `ctid`. That one is excluded because the binder inspects
/// the literals that are compared with it.
fn is_column(expr: &SyntaxExpr) -> bool {
    matches!(expr, SyntaxExpr::Name(path, _) if path.last().is_some_and(|name| name != "ctid"))
}

/// Collects the parameters in positions where they mean the same as a literal.
struct SafeParameters<'a> {
    /// The type of the literal that each parameter replaces.
    literal_types: &'a [SqlType],
    /// The safe parameters so far, numbered from 1.
    numbers: BTreeSet<usize>,
}

impl SafeParameters<'_> {
    /// Adds the safe parameters of a plain `SELECT`, `INSERT`, `UPDATE` or `DELETE`.
    fn add_statement(&mut self, query: &QuerySyntax) {
        match &query.body {
            QueryBody::Select(select) => self.add_conditions(select.filter.as_slice()),
            QueryBody::Modify(modify) => match &modify.action {
                ModifyAction::Change { change, .. } => self.add_change(change),
                ModifyAction::Insert { source: Some(source), conflict, .. } => {
                    self.add_inserted_rows(source);
                    if let Some(change) = conflict.as_ref().and_then(|it| it.update.as_ref()) {
                        self.add_change(change);
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }

    /// Adds the parameters of a bare `VALUES` list, whose items go directly into columns.
    fn add_inserted_rows(&mut self, source: &QuerySyntax) {
        if let QuerySyntax { body: QueryBody::Values(rows), limit: None, offset: None, .. } = source
            && source.ctes.is_empty()
            && source.order.is_empty()
        {
            rows.iter().flatten().for_each(|value| self.add_value(value));
        }
    }

    /// Adds the safe parameters in the `SET` and `WHERE` clauses of a write.
    fn add_change(&mut self, change: &ChangeSyntax) {
        for (_, value) in &change.assignments {
            // In `SET total = total + 1`, the number is safe too.
            if let SyntaxExpr::Operator(symbol, operands, _) = value
                && matches!(symbol.as_str(), "+" | "-")
                && let [column, amount @ SyntaxExpr::Parameter(_)] = &operands[..]
                && is_column(column)
                && !self.is_string(amount)
            {
                self.add_value(amount);
            } else {
                self.add_value(value);
            }
        }
        self.add_conditions(change.filter.as_slice());
    }

    /// Adds the parameters that `conditions` compare with a column. Those under `OR` are not safe,
    /// because the optimizer factors equal terms out of its branches, which depends on the values.
    fn add_conditions(&mut self, conditions: &[SyntaxExpr]) {
        for condition in conditions {
            let SyntaxExpr::Operator(symbol, operands, _) = condition else { continue };
            match (symbol.as_str(), &operands[..]) {
                ("and" | "not", _) => with_stack(|| self.add_conditions(operands)),
                ("=" | "<>" | "<" | "<=" | ">" | ">=" | "between", [column, values @ ..])
                    if is_column(column) =>
                {
                    values.iter().for_each(|value| self.add_value(value));
                }
                // The list must have only strings or no strings. The common type of a mixed list
                // could change once its strings are typed parameters.
                ("in", [column, values @ ..])
                    if is_column(column)
                        && (values.iter().all(|it| self.is_string(it))
                            || !values.iter().any(|it| self.is_string(it))) =>
                {
                    values.iter().for_each(|value| self.add_value(value));
                }
                _ => {}
            }
        }
    }

    /// Records `value` as safe if it is a parameter, or a cast of a string parameter.
    fn add_value(&mut self, value: &SyntaxExpr) {
        match value {
            SyntaxExpr::Parameter(number) => {
                self.numbers.insert(*number);
            }
            // Only strings are safe: `-1::t` means `-(1::t)`, but the parameter would hold `-1`.
            SyntaxExpr::Cast(operand, _) if self.is_string(operand) => self.add_value(operand),
            _ => {}
        }
    }

    /// Whether `expr` is a parameter that replaces a string literal.
    fn is_string(&self, expr: &SyntaxExpr) -> bool {
        let SyntaxExpr::Parameter(number) = expr else { return false };
        self.literal_types.get(number - 1) == Some(&SqlType::Unknown)
    }
}
