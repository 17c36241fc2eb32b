//! Types as PostgreSQL distinguishes them, and their names. The interpreter's `SqlType` does not
//! suffice, because it merges types such as `text` and `varchar`, and has no polymorphic ones.

use super::printer::{DefinitionPrinter, report_unprintable};
use super::schema::{DeclaredField, UserTypeShape};
use crate::base::{FullName, SqlResult};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::QualifiedName;
use crate::value::ObjectClass;

/// The names of the SQL standard, with the internal ones. The first name of a type is printed.
pub const STANDARD_TYPE_NAMES: [(&str, &str); 24] = [
    ("smallint", "int2"),
    ("integer", "int4"),
    ("bigint", "int8"),
    ("real", "float4"),
    ("double precision", "float8"),
    ("numeric", "numeric"),
    ("boolean", "bool"),
    ("character", "bpchar"),
    ("character varying", "varchar"),
    ("bit", "bit"),
    ("bit varying", "varbit"),
    ("interval", "interval"),
    ("time without time zone", "time"),
    ("time with time zone", "timetz"),
    ("timestamp without time zone", "timestamp"),
    ("timestamp with time zone", "timestamptz"),
    ("\"char\"", "char"),
    ("\"any\"", "any"),
    ("int", "int4"),
    ("float", "float8"),
    ("decimal", "numeric"),
    ("dec", "numeric"),
    ("char", "bpchar"),
    ("char varying", "varchar"),
];
const NAME_SUFFIXES: [&str; 4] = ["precision", "varying", "with time zone", "without time zone"];
/// The types that overload resolution prefers within their categories.
const PREFERRED_TYPES: [&str; 8] =
    ["bool", "float8", "inet", "interval", "oid", "text", "timestamptz", "varbit"];

#[derive(Clone)]
pub(super) enum TypeKind {
    BuiltIn,
    Enum,
    Composite,
    Domain(Box<ResolvedType>),
    /// A `record` whose fields are known.
    Record(std::sync::Arc<[TypedField]>),
}

/// The categories of the manual's chapter "Type Conversion".
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum CastCategory {
    Array,
    Boolean,
    DateTime,
    Network,
    Number,
    Pseudo,
    String,
    Timespan,
    Other,
}

#[derive(Clone)]
pub(super) struct ResolvedType {
    /// The schema and the name in `pg_type`. For an array, this and `kind` describe the element
    /// type.
    pub(super) key: FullName,
    pub(super) kind: TypeKind,
    pub(super) is_array: bool,
    /// The length, or the precision and scale.
    pub(super) modifiers: Vec<u32>,
}

/// Modifiers are not part of a type's identity.
impl PartialEq for ResolvedType {
    fn eq(&self, other: &Self) -> bool {
        self.is_array == other.is_array && self.key == other.key
    }
}

#[derive(Clone)]
pub(super) struct TypedField {
    pub(super) name: String,
    pub(super) field_type: ResolvedType,
}

impl ResolvedType {
    /// The built-in type with this name in `pg_type`, where `_int4` is an array of `int4`.
    pub(super) fn named(name: &str) -> Self {
        let element = name.trim_start_matches('_');
        let schema = if matches!(element, "citext" | "hstore" | "lquery" | "ltree" | "vector") {
            "extensions"
        } else {
            "pg_catalog"
        };
        Self {
            key: FullName::new(schema, element),
            kind: TypeKind::BuiltIn,
            is_array: element != name,
            modifiers: Vec::new(),
        }
    }

    pub(super) fn record(fields: Vec<TypedField>) -> Self {
        Self { kind: TypeKind::Record(fields.into()), ..Self::named("record") }
    }

    pub(super) fn composite(key: &FullName) -> Self {
        Self { key: key.clone(), kind: TypeKind::Composite, is_array: false, modifiers: Vec::new() }
    }

    /// Empty for an array or a user-defined type.
    pub(super) fn built_in_name(&self) -> &str {
        match self.kind {
            TypeKind::BuiltIn | TypeKind::Record(_) if !self.is_array => self.key.name.as_str(),
            _ => "",
        }
    }

    pub(super) fn is(&self, name: &str) -> bool {
        self.built_in_name() == name
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.is("unknown")
    }

    pub(super) fn is_row(&self) -> bool {
        self.is("record") || (!self.is_array && matches!(self.kind, TypeKind::Composite))
    }

    pub(super) fn is_polymorphic(&self) -> bool {
        self.built_in_name().starts_with("any")
    }

    pub(super) fn is_preferred(&self) -> bool {
        PREFERRED_TYPES.contains(&self.built_in_name())
    }

    /// The base type of a domain, or any other type itself.
    pub(super) fn base(&self) -> &Self {
        match &self.kind {
            TypeKind::Domain(base) if !self.is_array => base.base(),
            _ => self,
        }
    }

    pub(super) fn to_array(&self) -> Self {
        Self { is_array: true, ..self.clone() }
    }

    pub(super) fn element(&self) -> Option<Self> {
        let base = self.base();
        base.is_array.then(|| Self { is_array: false, ..base.clone() })
    }

    pub(super) fn without_modifiers(&self) -> Self {
        Self { modifiers: Vec::new(), ..self.clone() }
    }

    /// The type of the bounds of a range.
    pub(super) fn find_bound_type(&self) -> Option<Self> {
        Some(Self::named(match self.built_in_name().strip_suffix("range")? {
            "num" => "numeric",
            "ts" => "timestamp",
            "tstz" => "timestamptz",
            other => other,
        }))
    }

    pub(super) fn category(&self) -> CastCategory {
        match self.base().built_in_name() {
            _ if self.base().is_array => CastCategory::Array,
            _ if self.is_polymorphic() || self.is("record") => CastCategory::Pseudo,
            "bool" => CastCategory::Boolean,
            "date" | "time" | "timetz" | "timestamp" | "timestamptz" => CastCategory::DateTime,
            "cidr" | "inet" => CastCategory::Network,
            "int2" | "int4" | "int8" | "numeric" | "float4" | "float8" | "oid" => {
                CastCategory::Number
            }
            name if name.starts_with("reg") => CastCategory::Number,
            "bpchar" | "citext" | "name" | "text" | "varchar" => CastCategory::String,
            "interval" => CastCategory::Timespan,
            _ => CastCategory::Other,
        }
    }
}

/// The type that a keyword such as `decimal` stands for, with the modifiers that it implies.
fn find_standard_type(name: &str, modifiers: &[u32]) -> Option<ResolvedType> {
    let (_, internal) = STANDARD_TYPE_NAMES.into_iter().find(|it| it.0 == name)?;
    let modifiers = match (internal, modifiers) {
        // `float(p)` is `real` for up to 24 bits of precision.
        ("float8", [..=24]) => return Some(ResolvedType::named("float4")),
        ("float8", _) => Vec::new(),
        ("bpchar" | "bit", []) => vec![1],
        ("numeric", [precision]) => vec![*precision, 0],
        _ => modifiers.to_vec(),
    };
    Some(ResolvedType { modifiers, ..ResolvedType::named(internal) })
}

impl DefinitionPrinter<'_> {
    /// Resolves a type as SQL writes it, such as `timestamp(3) with time zone[]`.
    pub(super) fn parse_type(&self, written: &str) -> SqlResult<ResolvedType> {
        let tokens = tokenize(written)?;
        let mut cursor = TokenCursor::new(&tokens);
        let mut name = cursor.read_qualified()?;
        let mut modifiers = Vec::new();
        while !cursor.is_done() && !cursor.is_at("[") && !cursor.is_at("array") {
            if cursor.is_at("(") {
                modifiers = cursor.read_group(TokenCursor::read_number)?;
            } else if let Some(suffix) = cursor.eat_any(&NAME_SUFFIXES) {
                name.name.extend([" ", suffix]);
            } else {
                return Err(report_unprintable(&format!("the type {written}")));
            }
        }
        let is_keyword = name.schema.is_none() && !written.starts_with('"');
        let mut resolved = match find_standard_type(&name.name, &modifiers) {
            Some(standard) if is_keyword => standard,
            _ => ResolvedType { modifiers, ..self.look_up_type(&name)? },
        };
        // Only `[]` or `ARRAY` can be left over from the loop above.
        resolved.is_array |= !cursor.is_done();
        Ok(resolved)
    }

    fn look_up_type(&self, name: &QualifiedName) -> SqlResult<ResolvedType> {
        let Some((key, shape)) = self.schema.find_type(name) else {
            return Ok(ResolvedType::named(&name.name));
        };
        let kind = match shape {
            UserTypeShape::Enum => TypeKind::Enum,
            UserTypeShape::Composite => TypeKind::Composite,
            UserTypeShape::Domain(base) => TypeKind::Domain(Box::new(self.parse_type(&base)?)),
        };
        Ok(ResolvedType { key, kind, is_array: false, modifiers: Vec::new() })
    }

    pub(super) fn parse_fields(&mut self, fields: &[DeclaredField]) -> SqlResult<Vec<TypedField>> {
        let mut typed = Vec::new();
        for DeclaredField { name, type_name } in fields {
            self.spend(type_name.len())?;
            typed.push(TypedField { name: name.clone(), field_type: self.parse_type(type_name)? });
        }
        Ok(typed)
    }

    pub(super) fn print_type(&self, printed: &ResolvedType) -> String {
        let FullName { schema, name: internal } = &printed.key;
        let mut name = match STANDARD_TYPE_NAMES.into_iter().find(|it| it.1 == internal.as_str()) {
            _ if schema != "pg_catalog" => self.print_name(ObjectClass::Type, &printed.key),
            // Without a length, these keywords would mean a length of 1.
            Some(("character" | "bit", _)) if printed.modifiers.is_empty() => {
                self.print_name(ObjectClass::Type, &printed.key)
            }
            Some((standard, _)) => standard.to_owned(),
            None => internal.clone(),
        };
        if !printed.modifiers.is_empty() {
            let numbers: Vec<_> = printed.modifiers.iter().map(u32::to_string).collect();
            // The precision precedes `with time zone` and `without time zone`.
            let end = name.find(" with").unwrap_or(name.len());
            name.insert_str(end, &format!("({})", numbers.join(",")));
        }
        if printed.is_array { name + "[]" } else { name }
    }
}
