//! Parses the signatures with which functions are registered, such as `text, int4 -> text`.
//!
//! - `;` separates overloads.
//! - `T` is a type variable, `T[]` is an array of it, and `any` accepts any type.
//! - `name: type = default` declares an optional parameter that can be passed by name.
//! - `...` marks a variadic parameter.
//! - `row a:int4 b:text` is a row type, and `value: jsonb` names the column of a scalar result.
//!
//! A signature has PostgreSQL's types, because printed definitions show the casts to them. The
//! binder does not distinguish all of those, and gets the nearest [`TypePattern`]: `text` for
//! `regconfig`, `T` for `anyenum`, and an overload for each range type for `anyrange`.
//!
//! Other differences are spelled out. `regclass as text` is a parameter that PostgreSQL declares as
//! on the left, and the binder as on the right. An [`OverloadMark`] can precede an overload.

use super::{BuiltInParameter, TypePattern};
use crate::value::{RowType, SqlType, SqlValue};

/// What `anyrange` and `T` stand for in a signature that has the former.
const RANGE_TYPES: [[(&str, &str); 2]; 6] = [
    [("anyrange", "int4range"), ("T", "int4")],
    [("anyrange", "int8range"), ("T", "int8")],
    [("anyrange", "numrange"), ("T", "numeric")],
    [("anyrange", "daterange"), ("T", "date")],
    [("anyrange", "tsrange"), ("T", "timestamp")],
    [("anyrange", "tstzrange"), ("T", "timestamptz")],
];

/// Pairs of a type name in a signature and the name that replaces it.
pub(super) type TypeSubstitution = &'static [(&'static str, &'static str)];

/// A word before an overload that says how PostgreSQL declares it. The binder ignores it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OverloadMark {
    /// `extension`: it belongs to an extension, although the binder treats it as a core function.
    Extension,
    /// `overloaded`: its defaults stand for shorter overloads, so a call cannot skip one of them.
    Overloaded,
    /// `unprinted`: it is not known to be PostgreSQL's, so printed definitions never choose it.
    Unprinted,
}

/// A parameter, a result, or a field of a row.
#[derive(Clone, Copy)]
pub(crate) struct WrittenField {
    /// Empty if it has none.
    pub(crate) name: &'static str,
    /// Its type. For a variadic parameter, that of each argument.
    pub(crate) type_name: &'static str,
    pub(crate) default: Option<&'static str>,
    pub(crate) is_variadic: bool,
}

/// One overload, whose types are still names.
#[derive(Clone, Copy)]
pub(super) struct WrittenOverload {
    pub(super) mark: Option<OverloadMark>,
    parameters: &'static str,
    result: &'static str,
    substitution: TypeSubstitution,
}

fn resolve_type(name: &str) -> SqlType {
    match name {
        _ if let Some(element) = name.strip_suffix("[]") => resolve_type(element).to_array(),
        "char" | "regconfig" | "regdictionary" => SqlType::Text,
        _ => SqlType::from_name(name).expect("a known type"),
    }
}

impl WrittenField {
    fn parse(text: &'static str) -> Self {
        let (name, rest) = text.split_once(": ").unwrap_or(("", text));
        let (written, default) = match rest.split_once(" = ") {
            Some((written, default)) => (written, Some(default)),
            None => (rest, None),
        };
        let type_name = written.trim_end_matches("...");
        Self { name, type_name, default, is_variadic: type_name != written }
    }

    fn substitute(self, substitution: TypeSubstitution) -> Self {
        let replacement = substitution.iter().find(|(name, _)| *name == self.type_name);
        Self { type_name: replacement.map_or(self.type_name, |(_, name)| name), ..self }
    }

    /// The fields of its type, if that is a row.
    pub(super) fn list_row_fields(&self) -> Option<Vec<Self>> {
        let build = |(name, type_name)| Self { name, type_name, default: None, is_variadic: false };
        // `entry TYPE` is a row of `key text, value TYPE`, as `jsonb_each` returns.
        if let Some(value) = self.type_name.strip_prefix("entry ") {
            return Some(vec![build(("key", "text")), build(("value", value))]);
        }
        let fields = self.type_name.strip_prefix("row ")?.split(' ');
        Some(fields.map(|field| build(field.split_once(':').expect("a typed field"))).collect())
    }

    pub(super) fn to_pattern(self) -> TypePattern {
        match self.type_name {
            "T" | "anycompatible" | "anyenum" | "anynonarray" => TypePattern::Element,
            "T[]" | "anycompatiblearray" => TypePattern::Array,
            "any" => TypePattern::Any,
            _ if let Some(fields) = self.list_row_fields() => {
                let typed = fields.iter().map(|it| (it.name.into(), resolve_type(it.type_name)));
                let row_type = RowType::new(typed.collect()).expect("a small row type");
                TypePattern::Exact(SqlType::Row(row_type))
            }
            name => TypePattern::Exact(resolve_type(name)),
        }
    }

    pub(super) fn to_parameter(self) -> BuiltInParameter {
        let pattern = self.to_pattern();
        let default = self.default.map(|text| match &pattern {
            TypePattern::Exact(exact) if text != "null" => {
                SqlValue::parse(text.trim_matches('\''), exact).expect("a valid default")
            }
            _ => SqlValue::Null,
        });
        BuiltInParameter { name: self.name, pattern, default }
    }
}

impl WrittenOverload {
    pub(super) fn parse(text: &'static str, substitution: TypeSubstitution) -> Self {
        let (mark, signature) = match text.split_once(' ') {
            Some(("extension", rest)) => (Some(OverloadMark::Extension), rest),
            Some(("overloaded", rest)) => (Some(OverloadMark::Overloaded), rest),
            Some(("unprinted", rest)) => (Some(OverloadMark::Unprinted), rest),
            _ => (None, text),
        };
        let (parameters, result) = signature.split_once("-> ").expect("a result type");
        Self { mark, parameters: parameters.trim(), result, substitution }
    }

    /// The overloads that the binder has for it.
    pub(super) fn list_instances(self) -> Vec<Self> {
        if !self.parameters.contains("anyrange") {
            return vec![self];
        }
        RANGE_TYPES.iter().map(|substitution| Self { substitution, ..self }).collect()
    }

    /// Each parameter as PostgreSQL declares it, and as the binder does.
    fn split_parameters(&self) -> impl Iterator<Item = (WrittenField, WrittenField)> {
        let parse = |text| WrittenField::parse(text).substitute(self.substitution);
        self.parameters.split_terminator(", ").map(move |text| {
            let (declared, bound) = text.split_once(" as ").unwrap_or((text, text));
            (parse(declared), parse(bound))
        })
    }

    /// The parameters as PostgreSQL declares them.
    pub(super) fn list_declared_parameters(&self) -> Vec<WrittenField> {
        let parameters = self.split_parameters();
        parameters.map(|(own, bound)| WrittenField { default: bound.default, ..own }).collect()
    }

    /// The parameters as the binder matches them.
    pub(super) fn list_bound_parameters(&self) -> Vec<WrittenField> {
        self.split_parameters().map(|(_, bound)| bound).collect()
    }

    pub(super) fn read_result(&self) -> WrittenField {
        WrittenField::parse(self.result.trim_start_matches("setof ")).substitute(self.substitution)
    }

    pub(super) fn returns_set(&self) -> bool {
        self.result.starts_with("setof ")
    }
}
