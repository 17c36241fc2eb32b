//! Chooses among overloads that differ only in a [`TypeVariant`], such as `f(text)` and
//! `f(varchar)`. The rules in `overloads` see equal parameter types there.

use super::overloads::{CallCandidate, CallTarget, MatchedParameter, keep_best, list_types};
use crate::catalog::TypeVariant;
use crate::plan::BoundExpr;
use crate::value::StringType;
use crate::value::types::TypeCategory;

/// The variant of the type of `argument`.
pub(in crate::bind) fn find_variant(argument: &BoundExpr) -> TypeVariant {
    argument.declared.clone().fit(&argument.result).into()
}

fn are_variants(a: &CallCandidate, b: &CallCandidate) -> bool {
    let mut pairs = a.parameters.iter().zip(&b.parameters);
    pairs.any(|(a, b)| a.variant != b.variant) && a.has_same_parameters(b)
}

/// No type casts implicitly to `"char"`. That type and `name` cast implicitly only to `text`.
fn has_implicit_cast(argument: &BoundExpr, parameter: &MatchedParameter) -> bool {
    let source = find_variant(argument).string_type;
    match parameter.variant.string_type {
        target if target.is_none() || target == source => true,
        Some(StringType::Char) => argument.result.is_untyped(),
        _ => matches!(source, None | Some(StringType::Varchar)),
    }
}

fn has_resolved_type(argument: &BoundExpr, parameter: &MatchedParameter) -> bool {
    parameter.is_exact && argument.result.base() == parameter.sql_type
}

fn has_declared_type(argument: &BoundExpr, parameter: &MatchedParameter) -> bool {
    has_resolved_type(argument, parameter) && find_variant(argument) == parameter.variant
}

fn has_base_type(argument: &BoundExpr, parameter: &MatchedParameter) -> bool {
    has_resolved_type(argument, parameter) && find_variant(argument).base() == parameter.variant
}

fn is_preferred(parameter: &MatchedParameter) -> bool {
    parameter.is_exact && parameter.variant.is_plain() && parameter.sql_type.is_preferred()
}

fn has_base_or_preferred_type(argument: &BoundExpr, parameter: &MatchedParameter) -> bool {
    let is_same_category = !argument.result.is_untyped()
        && argument.result.category().0 == parameter.sql_type.category().0;
    has_base_type(argument, parameter) || (is_same_category && is_preferred(parameter))
}

fn is_string(parameter: &MatchedParameter) -> bool {
    parameter.sql_type.category().0 == TypeCategory::String
        && parameter.variant.string_type != Some(StringType::Char)
}

/// Whether two user-defined candidates differ only in variants.
pub(in crate::bind) fn has_variants(candidates: &[CallCandidate]) -> bool {
    let defined = || candidates.iter().filter(|it| matches!(it.target, CallTarget::Defined(_)));
    defined().any(|a| defined().any(|b| are_variants(a, b)))
}

/// Keeps the candidates that PostgreSQL prefers for the declared types of `arguments`.
pub(in crate::bind) fn keep_best_variants(
    candidates: &mut Vec<CallCandidate>,
    arguments: &[BoundExpr],
) {
    let count = |candidate: &CallCandidate, test: fn(&BoundExpr, &MatchedParameter) -> bool| {
        let pairs = arguments.iter().zip(&candidate.parameters);
        pairs.filter(|&(argument, parameter)| test(argument, parameter)).count()
    };
    let types = list_types(arguments);
    candidates.retain(|it| it.accepts(&types) && count(it, has_implicit_cast) == arguments.len());
    // A domain counts only if every argument matches exactly.
    keep_best(candidates, |it| usize::from(count(it, has_declared_type) == arguments.len()));
    keep_best(candidates, |it| count(it, has_base_type));
    keep_best(candidates, |it| count(it, has_base_or_preferred_type));
    for (at, _) in types.iter().enumerate().filter(|(_, given)| given.is_untyped()) {
        keep_best(candidates, |it| usize::from(is_string(&it.parameters[at])));
        keep_best(candidates, |it| usize::from(is_preferred(&it.parameters[at])));
    }
}
