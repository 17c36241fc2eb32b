//! Converts between type names such as `varchar(20)[]` and their catalog form: an OID and a type
//! modifier (`atttypmod`). The modifier encodes the numbers in parentheses, and is -1 without any.

use std::sync::Arc;

use aerodb_sql::print::STANDARD_TYPE_NAMES;
use aerodb_sql::{FullName, SqlType, StructuredType};

use super::namespaces::{SearchPath, print_name};
use super::types::{EXTENSION_TYPES, TypeEntry, TypeUse};
use crate::model::names::EXTENSIONS_SCHEMA;
use crate::rendering::quote_key;
use crate::syntax::cursor::StatementCursor;
use crate::syntax::tokens::{TokenKind, tokenize};
use crate::system_catalog::declarations::{Oid, PG_CATALOG};
use crate::system_catalog::snapshot::CatalogSnapshot;

const UNKNOWN_TYPE: TypeUse = TypeUse { oid: 705, modifier: -1 };
/// PostgreSQL adds the size of a value's header to the modifiers of strings and `numeric`.
const HEADER_BYTES: i32 = 4;
/// The upper 16 bits of the modifier of an `interval` that has all fields, from years to seconds.
const ALL_INTERVAL_FIELDS: i64 = 0x7fff << 16;

impl TypeEntry {
    /// Packs the numbers after a type name into a modifier, or returns `None` on overflow. For
    /// `numeric`, the upper 16 bits are the precision and the lower 16 bits the scale.
    fn encode_modifier(&self, numbers: &[i64]) -> Option<i32> {
        let header = i64::from(HEADER_BYTES);
        let modifier = match (self.key.name.as_str(), numbers) {
            (_, []) => -1,
            ("numeric", [precision, scale @ ..]) => precision
                .checked_mul(1 << 16)?
                .checked_add(*scale.first().unwrap_or(&0))?
                .checked_add(header)?,
            ("varchar" | "bpchar", [length]) => length.checked_add(header)?,
            ("interval", [digits]) => digits.checked_add(ALL_INTERVAL_FIELDS)?,
            (_, [number, ..]) => *number,
        };
        i32::try_from(modifier).ok()
    }

    /// Unpacks a modifier into the numbers after the type name: `[8, 2]` for `numeric(8,2)`.
    pub(crate) fn decode_modifier(&self, modifier: i32) -> Vec<i32> {
        match self.key.name.as_str() {
            _ if modifier < 0 => Vec::new(),
            "numeric" => vec![(modifier - HEADER_BYTES) >> 16, (modifier - HEADER_BYTES) & 0xffff],
            "varchar" | "bpchar" => vec![modifier - HEADER_BYTES],
            // All bits are set if it has fields but no precision.
            "interval" if modifier & 0xffff == 0xffff => Vec::new(),
            "interval" => vec![modifier & 0xffff],
            _ => vec![modifier],
        }
    }
}

impl CatalogSnapshot {
    /// The type that `written` names, such as `varchar(20)[]`.
    pub(crate) fn parse_type(&self, written: &str, path: SearchPath<'_>) -> Option<TypeUse> {
        let tokens = tokenize(written);
        let mut cursor = StatementCursor::new(written, &tokens);
        let mut name = cursor.read_name().ok()?;
        let mut schema = None;
        if cursor.eat(".") {
            schema = Some(std::mem::replace(&mut name, cursor.read_name().ok()?));
        }

        let mut numbers = Vec::new();
        let mut is_array = false;
        while !cursor.is_done() {
            if cursor.is_at("(") {
                numbers = cursor.read_group(StatementCursor::read_integer).ok()?;
            } else if cursor.eat_any(&["[ ]", "array"]).is_some() {
                is_array = true;
            } else {
                let suffixes = ["precision", "varying", "with time zone", "without time zone"];
                name.extend([" ", cursor.eat_any(&suffixes)?]);
            }
        }

        // SQL-standard names such as `integer` are aliases only if unquoted and unqualified.
        let is_keyword = schema.is_none() && tokens[0].kind == TokenKind::Word;
        let standard =
            STANDARD_TYPE_NAMES.into_iter().find(|(alias, _)| is_keyword && *alias == name);
        if is_keyword && numbers.is_empty() && matches!(name.as_str(), "char" | "character" | "bit")
        {
            // These types have a default length of 1.
            numbers.push(1);
        }

        let types = self.types();
        let entry = match (standard, &schema) {
            (Some((_, internal)), _) => types.find(PG_CATALOG, internal),
            _ if EXTENSION_TYPES.contains(&name.as_str()) => {
                let own = match &schema {
                    Some(schema) => types.find(schema, &name),
                    None if SqlType::from_replaceable_name(&name).is_some() => {
                        types.search(&name, path)
                    }
                    None => None,
                };
                own.or_else(|| types.find(EXTENSIONS_SCHEMA, &name))
            }
            (None, Some(schema)) => types.find(schema, &name),
            (None, None) => types.search(&name, path),
        }?;
        let oid = if is_array { types.get(entry.array)?.oid } else { entry.oid };
        Some(TypeUse { oid, modifier: entry.encode_modifier(&numbers)? })
    }

    /// Resolves a type name from a stored definition, which can also be `table.column%TYPE`.
    /// Returns the type `unknown` if that fails.
    pub(crate) fn resolve_type(&self, written: &str) -> TypeUse {
        self.parse_type(written, None).unwrap_or_else(|| {
            self.compiled.parse_type(written).map_or(UNKNOWN_TYPE, |it| self.convert_type(&it))
        })
    }

    /// Returns the catalog type that corresponds to a type of the SQL interpreter.
    pub(crate) fn convert_type(&self, compiled: &SqlType) -> TypeUse {
        self.parse_type(&self.write_compiled_type(compiled), None).unwrap_or(UNKNOWN_TYPE)
    }

    /// Returns the SQL name of an interpreter type, including its length or precision.
    fn write_compiled_type(&self, compiled: &SqlType) -> String {
        match compiled {
            SqlType::Dynamic => "jsonb".to_owned(),
            SqlType::Array(element) => self.write_compiled_type(element) + "[]",
            SqlType::Enum(it) => quote_key(&FullName::new(it.schema.clone(), it.name.clone())),
            SqlType::Numeric(Some((precision, scale))) => format!("numeric({precision},{scale})"),
            SqlType::Varchar(size)
            | SqlType::Vector(Some(size))
            | SqlType::RoundedTimestamp { digits: size, .. }
            | SqlType::RoundedTime { digits: size, .. }
            | SqlType::Structured(StructuredType::Char(Some(size)))
            | SqlType::Structured(StructuredType::Bits(size)) => {
                format!("{compiled}({size})")
            }
            SqlType::Row(wanted) => {
                // Recover the name by finding the composite type or table with this very row type.
                let keys = self.model.composite_types().keys().chain(self.model.tables().keys());
                let named = keys.map(quote_key).find(|name| {
                    let resolved = self.compiled.parse_type(name);
                    matches!(resolved, Ok(SqlType::Row(own)) if Arc::ptr_eq(&own, wanted))
                });
                named.unwrap_or_else(|| compiled.to_string())
            }
            _ => compiled.to_string(),
        }
    }

    /// Whether the type can be named without its schema. A base type (kind `b`) such as `vector`
    /// can under the default path, and under one that has the schema of its extension.
    pub(crate) fn is_type_visible(&self, entry: &TypeEntry, path: SearchPath<'_>) -> bool {
        let has_extension = |path: &[String]| path.contains(&self.locate(&entry.key, None).schema);
        (entry.key.schema == EXTENSIONS_SCHEMA
            && entry.kind == "b"
            && path.is_none_or(has_extension))
            || self.types().search(&entry.key.name, path).is_some_and(|it| it.oid == entry.oid)
    }

    pub(crate) fn print_type(&self, oid: Oid, path: SearchPath<'_>) -> String {
        self.format_type(TypeUse { oid, modifier: -1 }, path)
    }

    /// PostgreSQL's `format_type`.
    pub(crate) fn format_type(&self, used: TypeUse, path: SearchPath<'_>) -> String {
        let Some(entry) = self.types().get(used.oid) else {
            // These are the placeholders that PostgreSQL prints for no type and an unknown type.
            return if used.oid == 0 { "-" } else { "???" }.to_owned();
        };
        // Only an array has an element type. Its modifier applies to the elements.
        if entry.element != 0 {
            return self.format_type(TypeUse { oid: entry.element, ..used }, path) + "[]";
        }
        let mut name = if entry.key.schema == PG_CATALOG {
            let standard = STANDARD_TYPE_NAMES.into_iter().find(|it| it.1 == entry.key.name);
            standard.map_or(entry.key.name.as_str(), |it| it.0).to_owned()
        } else {
            print_name(&self.locate(&entry.key, None), self.is_type_visible(entry, path))
        };
        let numbers: Vec<_> =
            entry.decode_modifier(used.modifier).iter().map(i32::to_string).collect();
        if !numbers.is_empty() {
            // The precision precedes the suffix, as in `timestamp(3) with time zone`.
            let end = name.find(" with").unwrap_or(name.len());
            name.insert_str(end, &format!("({})", numbers.join(",")));
        }
        name
    }
}
