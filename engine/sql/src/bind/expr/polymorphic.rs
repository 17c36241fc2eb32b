//! Functions with `anyelement` or `anyarray` in their signatures. The catalog has such a type as
//! [`SqlType::Unknown`], and each call binds a copy of the function that has the call's types.

use super::overloads::MatchedParameter;
use crate::catalog::SqlFunction;
use crate::catalog::domains::find_placeholder;
use crate::plan::BoundExpr;
use crate::syntax::tree::TypeSyntax;
use crate::value::{DeclaredType, RowType, SqlType};

/// The declared type of `syntax`, if it is a placeholder and `anyelement` stands for `element`.
pub(in crate::bind) fn declare_placeholder(
    syntax: &TypeSyntax,
    element: &DeclaredType,
) -> Option<DeclaredType> {
    let is_array = find_placeholder(syntax)?.element().is_some();
    Some(if is_array { element.to_array() } else { element.clone() })
}

/// The declared type that `anyelement` stands for in a call.
pub(in crate::bind) fn find_declared_element(
    function: &SqlFunction,
    parameters: &[MatchedParameter],
    arguments: &[BoundExpr],
) -> DeclaredType {
    let elements = parameters.iter().zip(arguments).filter_map(|(parameter, argument)| {
        let written = &function.syntax.parameters[function.inputs[parameter.position]].declared;
        let is_array =
            find_placeholder(written)?.element().is_some() && argument.result.element().is_some();
        let element =
            if is_array { argument.declared.to_element() } else { argument.declared.clone() };
        (!argument.result.is_untyped()).then_some((&argument.result, element))
    });
    super::type_names::unify_inputs(&elements.collect::<Vec<_>>())
}

fn substitute(declared: &SqlType, element: &SqlType) -> SqlType {
    match declared {
        SqlType::Unknown => element.clone(),
        SqlType::Array(inner) if **inner == SqlType::Unknown => element.to_array(),
        other => other.clone(),
    }
}

/// Copies `function`, and replaces its placeholders with the types of one call. `arguments` yields
/// `(input position, argument type)` pairs. Returns `None` unless they agree on one element type.
pub(in crate::bind) fn instantiate<'t>(
    function: &SqlFunction,
    arguments: impl Iterator<Item = (usize, &'t SqlType)>,
) -> Option<SqlFunction> {
    let mut element: Option<SqlType> = None;
    for (at, given) in arguments.filter(|(_, given)| **given != SqlType::Unknown) {
        let found = match &function.parameter_types[function.inputs[at]] {
            SqlType::Unknown => given.base(),
            SqlType::Array(inner) if **inner == SqlType::Unknown => given.element()?.base(),
            _ => continue,
        };
        if *element.get_or_insert_with(|| found.clone()) != found {
            return None;
        }
    }
    let (element, mut instance) = (element?, function.clone());
    for declared in &mut instance.parameter_types {
        *declared = substitute(declared, &element);
    }
    instance.result = match &function.result {
        SqlType::Row(row) if function.outputs.len() > 1 => {
            let fields = row.fields.iter().map(|it| (it.0.clone(), substitute(&it.1, &element)));
            SqlType::Row(RowType::new(fields.collect()).ok()?)
        }
        other => substitute(other, &element),
    };
    let has_nested_arrays = instance
        .parameter_types
        .iter()
        .chain([&instance.result])
        .any(|it| it.element().is_some_and(|inner| inner.element().is_some()));
    (!has_nested_arrays).then_some(instance)
}
