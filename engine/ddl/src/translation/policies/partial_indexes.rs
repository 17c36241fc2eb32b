//! Translates the condition of a partial index into its filter.

use std::ops::ControlFlow;

use serde_json::Value;
use sqlparser::ast::{BinaryOperator, Expr, visit_expressions};

use super::facts::{CallerClass, DatabaseFacts};
use super::translator::{FilterTranslator, FilterUse};
use crate::translation::indexes::IndexRequest;
use crate::translation::layout::TableLayout;
use crate::translation::sql::{arguments, bare, type_text};

/// Returns the filter for an index's `WHERE` condition, or `None` if there is no equivalent.
pub(in crate::translation) fn translate_index_condition(
    facts: &DatabaseFacts<'_>,
    table: &TableLayout,
    index: &IndexRequest,
    condition: &str,
) -> Option<Value> {
    let syntax = facts.cache.parse(condition).ok()?;
    if visit_expressions(&*syntax, find_excluded_syntax).is_break() {
        return None;
    }
    // An index condition cannot depend on the caller, so any class of callers will do.
    let caller = CallerClass::Anonymous;
    let mut translator = FilterTranslator::new(facts, &caller, FilterUse::Index);
    translator.has_typed_null_tests = index.is_unique && table.has_normalized_keys;
    let formula = translator.translate(table, condition).ok()?;
    (!formula.looks_elsewhere()).then(|| formula.to_filter())
}

/// Stops the traversal at syntax that earlier releases could not translate into an index filter,
/// such as `ILIKE`. Translating it now would make an upgrade rebuild the index and change which
/// queries it serves. The check uses the syntax tree, because binding erases these differences.
fn find_excluded_syntax(expr: &Expr) -> ControlFlow<()> {
    let is_excluded = match expr {
        Expr::IsDistinctFrom(..)
        | Expr::IsNotDistinctFrom(..)
        | Expr::TypedString { .. }
        | Expr::ILike { .. }
        | Expr::BinaryOp {
            op: BinaryOperator::PGILikeMatch | BinaryOperator::PGNotILikeMatch,
            ..
        } => true,
        Expr::AnyOp { right, .. }
        | Expr::BinaryOp {
            op: BinaryOperator::AtArrow | BinaryOperator::PGOverlap, right, ..
        } => {
            // An array that is written as a string, as in `tag = ANY ('{a,b}')`.
            matches!(bare(right), Expr::Value(_))
        }
        // Of all calls, only `coalesce` has a filter, and its fallback had to be a plain literal.
        Expr::Function(call) => {
            let fallback = arguments(call).and_then(|mut all| all.pop()).map(bare);
            matches!(fallback, Some(Expr::Cast { data_type, .. }) if type_text(data_type) != "text")
        }
        _ => false,
    };
    if is_excluded { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
}
