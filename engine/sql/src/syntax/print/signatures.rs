//! The signatures of PostgreSQL's built-in functions, operators and casts. They are read from
//! `signatures.txt` and `casts.txt`, whose headers describe their formats.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::types::{ResolvedType, TypedField};
use crate::base::FullName;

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

/// Pairs the first word of each line with each of its other words.
fn list_entries(file: &str) -> Vec<(&str, &str)> {
    let mut entries = Vec::new();
    for line in file.lines().filter(|line| !line.starts_with("--")) {
        let (name, rest) = line.split_once(' ').unwrap_or_default();
        entries.extend(rest.split_whitespace().map(|entry| (name, entry)));
    }
    entries
}

/// Parses parameters such as `text,flags:text?`, where `?` marks a default and `*` a variadic one.
fn parse_fields(list: &str) -> Vec<TypedField> {
    let fields = list.split_terminator(',').map(|field| {
        let (name, type_name) = field.split_once(':').unwrap_or(("", field));
        let field_type = ResolvedType::named(type_name.trim_end_matches(['?', '*']));
        TypedField { name: name.to_owned(), field_type }
    });
    fields.collect()
}

static OVERLOADS: LazyLock<BTreeMap<&str, Vec<TypedOverload>>> = LazyLock::new(|| {
    let mut overloads: BTreeMap<&str, Vec<TypedOverload>> = BTreeMap::new();
    for (qualified, entry) in list_entries(include_str!("signatures.txt")) {
        let (schema, name) = qualified.split_once('.').unwrap_or(("pg_catalog", qualified));
        let (inputs, outputs) = entry.split_once('>').unwrap_or_default();
        overloads.entry(name).or_default().push(TypedOverload {
            key: FullName::new(schema, name),
            inputs: parse_fields(inputs),
            default_count: inputs.matches('?').count(),
            is_variadic: inputs.contains('*'),
            outputs: parse_fields(outputs),
        });
    }
    overloads
});

static CASTS: LazyLock<BTreeMap<&str, BTreeMap<&str, CastRule>>> = LazyLock::new(|| {
    let mut casts: BTreeMap<&str, BTreeMap<&str, CastRule>> = BTreeMap::new();
    for (source, entry) in list_entries(include_str!("casts.txt")) {
        let (target, flags) = entry.split_once(':').unwrap_or_default();
        let rule =
            CastRule { is_implicit: flags.contains('i'), calls_function: flags.contains('f') };
        casts.entry(source).or_default().insert(target, rule);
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
