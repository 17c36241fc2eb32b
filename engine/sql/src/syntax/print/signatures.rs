//! The overloads of built-in functions and operators, which come from their registrations, and the
//! casts of PostgreSQL, which are read from `casts.txt`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::types::{ResolvedType, TypedField};
use crate::base::FullName;
use crate::builtins::{WrittenField, list_declared_overloads};

/// A [`super::FunctionSignature`] whose types are resolved.
pub(super) struct TypedOverload {
    pub(super) key: FullName,
    pub(super) inputs: Vec<TypedField>,
    pub(super) default_count: usize,
    pub(super) is_variadic: bool,
    pub(super) outputs: Vec<TypedField>,
}

/// How PostgreSQL converts one type to another, according to `pg_cast`.
#[derive(Clone, Copy, Default)]
pub(super) struct CastRule {
    pub(super) is_implicit: bool,
    pub(super) calls_function: bool,
}

/// The type of a parameter or a result. That of a variadic parameter is an array, except for `any`.
fn resolve_field(field: &WrittenField) -> TypedField {
    let field_type = match field.type_name {
        "T" => ResolvedType::named("anyelement"),
        "T[]" => ResolvedType::named("anyarray"),
        name if let Some(element) = name.strip_suffix("[]") => {
            ResolvedType::named(element).to_array()
        }
        name if field.is_variadic && name != "any" => ResolvedType::named(name).to_array(),
        name => ResolvedType::named(name),
    };
    TypedField { name: field.name.to_owned(), field_type }
}

static OVERLOADS: LazyLock<BTreeMap<&str, Vec<TypedOverload>>> = LazyLock::new(|| {
    let mut overloads: BTreeMap<&str, Vec<TypedOverload>> = BTreeMap::new();
    for declared in list_declared_overloads() {
        let inputs: Vec<_> = declared.inputs.iter().map(resolve_field).collect();
        let outputs: Vec<_> = declared.outputs.iter().map(resolve_field).collect();
        // An overload belongs to an extension if one of its types does.
        let is_extension = declared.is_extension
            || inputs.iter().chain(&outputs).any(|it| it.field_type.key.schema != "pg_catalog");
        let schema = if is_extension { "extensions" } else { "pg_catalog" };
        overloads.entry(declared.name).or_default().push(TypedOverload {
            key: FullName::new(schema, declared.name),
            inputs,
            default_count: declared.inputs.iter().filter(|it| it.default.is_some()).count(),
            is_variadic: declared.inputs.iter().any(|it| it.is_variadic),
            outputs,
        });
    }
    overloads
});

static CASTS: LazyLock<BTreeMap<&str, BTreeMap<&str, CastRule>>> = LazyLock::new(|| {
    let mut casts: BTreeMap<&str, BTreeMap<&str, CastRule>> = BTreeMap::new();
    for line in include_str!("casts.txt").lines().filter(|line| !line.starts_with("--")) {
        let (source, entries) = line.split_once(' ').unwrap_or_default();
        for entry in entries.split_whitespace() {
            let (target, flags) = entry.split_once(':').unwrap_or_default();
            let rule =
                CastRule { is_implicit: flags.contains('i'), calls_function: flags.contains('f') };
            casts.entry(source).or_default().insert(target, rule);
        }
    }
    casts
});

/// The overloads of a function or an operator.
pub(super) fn list_built_in(name: &str) -> &'static [TypedOverload] {
    OVERLOADS.get(name).map(Vec::as_slice).unwrap_or_default()
}

/// The cast between two types. Domains follow their base types, and arrays their elements.
pub(super) fn find_cast(source: &ResolvedType, target: &ResolvedType) -> CastRule {
    let source = source.base();
    let target = target.base();
    if source == target || source.is_unknown() || (target.is("record") && source.is_row()) {
        return CastRule { is_implicit: true, calls_function: false };
    }
    if let Some((from, to)) = source.element().zip(target.element()) {
        return CastRule { calls_function: false, ..find_cast(&from, &to) };
    }
    let rule = CASTS.get(source.built_in_name()).and_then(|it| it.get(target.built_in_name()));
    rule.copied().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::OVERLOADS;
    use crate::value::SqlType;

    /// Nothing else reads the types of an overload without a body, so a typo would go unnoticed.
    #[test]
    fn overloads_have_known_types() {
        for (name, overloads) in OVERLOADS.iter() {
            for field in overloads.iter().flat_map(|it| it.inputs.iter().chain(&it.outputs)) {
                let type_name = field.field_type.key.name.as_str();
                let is_known = field.field_type.is_polymorphic()
                    || matches!(type_name, "char" | "regconfig" | "regdictionary")
                    || SqlType::from_name(type_name).is_some();
                assert!(is_known, "{name} has the unknown type {type_name}");
            }
        }
    }

    /// An operator that gets a body, but stays in `bodiless.rs`, would be ambiguous.
    #[test]
    fn overloads_are_registered_once() {
        for (name, overloads) in OVERLOADS.iter() {
            let mut seen = Vec::new();
            for overload in overloads {
                let types: Vec<_> = overload.inputs.iter().map(|it| &it.field_type).collect();
                let identity = (&overload.key, types);
                assert!(!seen.contains(&identity), "an overload of {name} is registered twice");
                seen.push(identity);
            }
        }
    }
}
