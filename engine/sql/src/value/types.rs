//! SQL types and the rules for converting between them.

use std::fmt;
use std::sync::Arc;

use crate::base::SqlResult;
use crate::base::limits::{COLUMNS_MAX, ROW_TYPE_WEIGHT_MAX, too_complex};
use crate::value::{DeclaredType, ObjectClass, SqlValue, StructuredType};

/// The name of the `jsonb` column that holds the undeclared fields of a schemaless collection.
pub const UNDECLARED_FIELDS: &str = "*";

/// The type of a column, variable or expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SqlType {
    /// A string literal or `NULL`, which takes its type from the context.
    Unknown,
    /// A field of a schemaless collection: JSON that is converted as the context requires.
    Dynamic,
    /// The result of a function that returns nothing.
    Void,
    /// `boolean`.
    Bool,
    /// `smallint`.
    Int2,
    /// `integer`.
    Int4,
    /// `bigint`.
    Int8,
    /// `numeric`, with an optional precision and scale.
    Numeric(Option<(u32, u32)>),
    /// `real`.
    Float4,
    /// `double precision`.
    Float8,
    /// `text`.
    Text,
    /// `varchar(n)`.
    Varchar(u32),
    /// `citext`: text that ignores case in comparisons.
    Citext,
    /// `bytea`.
    Bytea,
    /// `uuid`.
    Uuid,
    /// `date`.
    Date,
    /// `time`.
    Time,
    /// `timestamp`.
    Timestamp,
    /// `timestamptz`.
    TimestampTz,
    /// `timestamp(p)` or `timestamptz(p)` with a precision below 6.
    RoundedTimestamp {
        /// Whether it is `timestamptz`.
        has_zone: bool,
        /// The digits of a second's fraction.
        digits: u32,
    },
    /// `interval`.
    Interval,
    /// `time(p)`, `timetz(p)` or `interval(p)` with a precision below 6.
    RoundedTime {
        /// The type without its precision.
        kind: TimeKind,
        /// The digits of a second's fraction.
        digits: u32,
    },
    /// `json`, which keeps its text.
    Json,
    /// `jsonb`.
    Jsonb,
    /// `vector`, with an optional number of dimensions.
    Vector(Option<u32>),
    /// `char(n)`, a network address, `timetz`, `point`, `tsvector` or a range.
    Structured(StructuredType),
    /// An enum.
    Enum(Arc<EnumType>),
    /// An array with any number of dimensions.
    Array(Arc<SqlType>),
    /// A row with known fields.
    Row(Arc<RowType>),
    /// A row whose fields are known only at run time.
    Record,
}

/// The type that a [`SqlType::RoundedTime`] rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeKind {
    /// `time`.
    Local,
    /// `timetz`.
    Zoned,
    /// `interval`.
    Interval,
}

/// An enum type.
#[derive(Debug, PartialEq, Eq)]
pub struct EnumType {
    /// Its schema, which is empty for a type outside any catalog.
    pub schema: String,
    /// Its name.
    pub name: String,
    /// Its labels, in sort order.
    pub labels: Vec<String>,
}

/// The fields of a table's rows, a composite type or a query's result.
#[derive(Debug, Eq)]
pub struct RowType {
    pub(crate) fields: Vec<(String, SqlType)>,
    /// One for each field.
    pub(crate) declared: Vec<DeclaredType>,
    /// The total length of the field names.
    pub(crate) name_bytes: usize,
    /// The number of fields, with those of nested rows counted twice. Limiting it bounds both the
    /// width and the depth.
    weight: usize,
}

/// Equality ignores the declared types, which do not affect values.
impl PartialEq for RowType {
    fn eq(&self, other: &Self) -> bool {
        self.fields == other.fields
    }
}

impl RowType {
    /// The number of fields, with those of nested rows counted twice.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// A row type with these names and types. Fails if it is too wide or too deeply nested.
    pub fn new(fields: Vec<(String, SqlType)>) -> SqlResult<Arc<Self>> {
        Self::with_declared(fields, &[])
    }

    /// Like [`Self::new`], with the declared types of the leading fields.
    pub fn with_declared(
        fields: Vec<(String, SqlType)>,
        declared: &[DeclaredType],
    ) -> SqlResult<Arc<Self>> {
        if fields.len() > COLUMNS_MAX {
            return Err(too_complex("columns_max", COLUMNS_MAX));
        }
        let weigh = |field: &SqlType| match field.element().unwrap_or(field) {
            SqlType::Row(row) => 1 + 2 * row.weight,
            _ => 1,
        };
        let weight = fields.iter().map(|(_, field)| weigh(field)).sum();
        if weight > ROW_TYPE_WEIGHT_MAX {
            return Err(too_complex("row_type_weight_max", ROW_TYPE_WEIGHT_MAX));
        }
        let name_bytes = fields.iter().map(|(name, _)| name.len()).sum();
        let padded = declared.iter().cloned().chain(std::iter::repeat(DeclaredType::default()));
        let declared = padded.zip(&fields).map(|(it, (_, resolved))| it.fit(resolved)).collect();
        Ok(Arc::new(Self { fields, declared, name_bytes, weight }))
    }

    /// The declared type of each field.
    pub fn declared_types(&self) -> &[DeclaredType] {
        &self.declared
    }

    /// The name and type of each field.
    pub fn fields(&self) -> &[(String, SqlType)] {
        &self.fields
    }

    /// The position of the field `name`.
    pub fn find(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|(field, _)| field == name)
    }
}

/// Where a conversion happens. Each context allows the conversions of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CastContext {
    Implicit,
    Assignment,
    Explicit,
}

/// A family of types. Except in `Other`, a type casts implicitly to those of a higher rank.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum TypeCategory {
    Number,
    String,
    DateTime,
    Other,
}

impl SqlType {
    pub(crate) const NUMERIC: Self = Self::Numeric(None);
    pub(crate) const PADDED: Self = Self::Structured(StructuredType::Char(None));
    pub(crate) const VARYING_BITS: Self = Self::Structured(StructuredType::VaryingBits);
    pub(crate) const RELATION: Self =
        Self::Structured(StructuredType::ObjectName(ObjectClass::Relation));
    /// `tsvector`.
    pub const TEXT_VECTOR: Self = Self::Structured(StructuredType::TextVector);
    pub(crate) const TEXT_QUERY: Self = Self::Structured(StructuredType::TextQuery);

    /// The built-in type with this name or alias.
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "bool" | "boolean" => Self::Bool,
            "int2" | "smallint" => Self::Int2,
            "int4" | "int" | "integer" => Self::Int4,
            "int8" | "bigint" => Self::Int8,
            "numeric" | "decimal" | "dec" => Self::NUMERIC,
            "float4" | "real" => Self::Float4,
            "float8" | "float" | "double precision" => Self::Float8,
            "text" | "varchar" | "character varying" | "name" => Self::Text,
            "bytea" => Self::Bytea,
            "citext" => Self::Citext,
            "uuid" => Self::Uuid,
            "date" => Self::Date,
            "time" | "time without time zone" => Self::Time,
            "timestamp" | "timestamp without time zone" => Self::Timestamp,
            "timestamptz" | "timestamp with time zone" => Self::TimestampTz,
            "interval" => Self::Interval,
            "json" => Self::Json,
            "jsonb" => Self::Jsonb,
            "vector" => Self::Vector(None),
            "void" => Self::Void,
            "record" => Self::Record,
            other => Self::Structured(StructuredType::from_name(other)?),
        })
    }

    /// The type of an extension that has this name, unless an app defines its own type with it.
    pub fn from_replaceable_name(name: &str) -> Option<Self> {
        if matches!(name, "hstore" | "lquery" | "ltree") { Self::from_name(name) } else { None }
    }

    /// The type of arrays of this type.
    #[must_use]
    pub fn to_array(&self) -> Self {
        Self::Array(Arc::new(self.clone()))
    }

    /// The type of the elements, if this is an array.
    pub fn element(&self) -> Option<&Self> {
        if let Self::Array(element) = self { Some(element) } else { None }
    }

    /// The type without its length, precision or dimensions.
    #[must_use]
    pub fn base(&self) -> Self {
        match self {
            Self::Numeric(_) => Self::NUMERIC,
            Self::Varchar(_) => Self::Text,
            Self::RoundedTimestamp { has_zone: false, .. } => Self::Timestamp,
            Self::RoundedTimestamp { has_zone: true, .. } => Self::TimestampTz,
            Self::RoundedTime { kind: TimeKind::Local, .. } => Self::Time,
            Self::RoundedTime { kind: TimeKind::Zoned, .. } => {
                Self::Structured(StructuredType::TimeTz)
            }
            Self::RoundedTime { kind: TimeKind::Interval, .. } => Self::Interval,
            Self::Structured(StructuredType::Char(_)) => {
                Self::Structured(StructuredType::Char(None))
            }
            Self::Vector(_) => Self::Vector(None),
            Self::Array(element) => element.base().to_array(),
            other => other.clone(),
        }
    }

    /// This type with `digits` fractional digits, if it is `time`, `timetz` or `interval`. Values
    /// have 6 digits, so that precision gives the type itself.
    pub(crate) fn with_time_precision(&self, digits: u32) -> Option<Self> {
        let kind = match self {
            Self::Time => TimeKind::Local,
            Self::Structured(StructuredType::TimeTz) => TimeKind::Zoned,
            Self::Interval => TimeKind::Interval,
            _ => return None,
        };
        Some(if digits < 6 { Self::RoundedTime { kind, digits } } else { self.clone() })
    }

    /// This type, or `text` if it is still `Unknown`.
    pub(crate) fn or_text(&self) -> Self {
        if *self == Self::Unknown { Self::Text } else { self.clone() }
    }

    pub(crate) fn is_integer(&self) -> bool {
        matches!(self, Self::Int2 | Self::Int4 | Self::Int8)
    }

    pub(crate) fn is_bit_string(&self) -> bool {
        matches!(self, Self::Structured(StructuredType::Bits(_) | StructuredType::VaryingBits))
    }

    pub(crate) fn is_row(&self) -> bool {
        matches!(self, Self::Row(_) | Self::Record)
    }

    pub(crate) fn is_untyped(&self) -> bool {
        matches!(self, Self::Unknown | Self::Dynamic)
    }

    /// Whether this is the type of a schemaless field, or an array of it.
    pub fn is_dynamic(&self) -> bool {
        *self.element().unwrap_or(self) == Self::Dynamic
    }

    /// Whether overload resolution prefers this type within its category, as in PostgreSQL.
    pub(crate) fn is_preferred(&self) -> bool {
        matches!(
            self,
            Self::Float8 | Self::Text | Self::TimestampTz | Self::Structured(StructuredType::Inet)
        )
    }

    /// The category and the rank in it.
    pub(crate) fn category(&self) -> (TypeCategory, u8) {
        use TypeCategory::*;
        match self {
            Self::Int2 => (Number, 0),
            Self::Int4 => (Number, 1),
            Self::Int8 => (Number, 2),
            Self::Numeric(_) => (Number, 3),
            Self::Float4 => (Number, 4),
            Self::Float8 => (Number, 5),
            Self::Citext | Self::Structured(StructuredType::Char(_)) => (String, 0),
            Self::Text | Self::Varchar(_) => (String, 1),
            Self::Date => (DateTime, 0),
            Self::Timestamp => (DateTime, 1),
            Self::TimestampTz => (DateTime, 2),
            Self::RoundedTimestamp { .. } => self.base().category(),
            _ => (Other, 0),
        }
    }

    /// Whether a value converts to `target` in `context`.
    pub(crate) fn casts_to(&self, target: &Self, context: CastContext) -> bool {
        use StructuredType::{ObjectId, ObjectName};
        use {CastContext::*, SqlType::*};
        let ((from, from_rank), (to, to_rank)) = (self.category(), target.category());
        let needed = match (self, target) {
            _ if self == target => Implicit,
            (RoundedTimestamp { .. } | RoundedTime { .. }, _) => {
                return self.base().casts_to(target, context);
            }
            (_, RoundedTime { .. }) => return self.casts_to(&target.base(), context),
            (Unknown | Dynamic, _) | (Vector(_), Vector(_)) | (Time, Interval) => Implicit,
            (Row(_) | Record, Record) => Implicit,
            // Earlier versions had paths of the type `text`.
            (Text | Varchar(_), Structured(StructuredType::JsonPath)) => Implicit,
            (Structured(StructuredType::Cidr), Structured(StructuredType::Inet))
            | (Structured(StructuredType::MacAddress), Structured(StructuredType::MacAddress8))
            | (Time, Structured(StructuredType::TimeTz)) => Implicit,
            (Structured(StructuredType::Inet), Structured(StructuredType::Cidr))
            | (Structured(StructuredType::MacAddress8), Structured(StructuredType::MacAddress))
            | (TimestampTz, Structured(StructuredType::TimeTz))
            | (Structured(StructuredType::TimeTz), Time) => Assignment,
            (Int2 | Int4 | Int8, Structured(ObjectId | ObjectName(_)))
            | (Structured(ObjectId), Structured(ObjectName(_)))
            | (Structured(ObjectName(_)), Structured(ObjectId))
            | (Text | Varchar(_), Structured(ObjectName(ObjectClass::Relation))) => Implicit,
            (
                Structured(ObjectName(ObjectClass::Function | ObjectClass::Signature)),
                Structured(ObjectName(ObjectClass::Function | ObjectClass::Signature)),
            ) => Implicit,
            (Structured(ObjectId | ObjectName(_)), Int4 | Int8) => Assignment,
            (Record, Row(_)) | (_, Dynamic) => Assignment,
            (Row(a), Row(b)) => {
                let mut pairs = a.fields.iter().zip(&b.fields);
                return a.fields.len() == b.fields.len()
                    && pairs.all(|(a, b)| a.1.casts_to(&b.1, context));
            }
            (Array(a), Array(b)) => return a.casts_to(b, context),
            _ if from == to && from != TypeCategory::Other && from_rank <= to_rank => Implicit,
            _ if from == to && from != TypeCategory::Other => Assignment,
            (Timestamp | TimestampTz | Interval, Time) | (Json, Jsonb) | (Jsonb, Json) => {
                Assignment
            }
            (Array(element), Vector(_)) if element.category().0 == TypeCategory::Number => {
                Assignment
            }
            _ if self.is_bit_string() && target.is_bit_string() => Implicit,
            (_, Int4 | Int8) if self.is_bit_string() => Explicit,
            (Int4 | Int8, Structured(StructuredType::Bits(_))) => Explicit,
            (Int2 | Int4 | Int8, Bytea) | (Bytea, Int2 | Int4 | Int8) => Explicit,
            (Structured(StructuredType::Hstore), Json | Jsonb) => Explicit,
            (Int4, Bool) | (Bool, Int4) | (Jsonb, Bool) => Explicit,
            (Jsonb, _) if to == TypeCategory::Number => Explicit,
            _ if to == TypeCategory::String => Assignment,
            _ if from == TypeCategory::String => Explicit,
            _ => return false,
        };
        needed <= context
    }

    /// The type that all of `types` convert to, as in `CASE` and `UNION`.
    pub(crate) fn unify<'a>(types: impl IntoIterator<Item = &'a Self>) -> Option<Self> {
        let (mut common, mut has_dynamic) = (Self::Unknown, false);
        for next in types {
            has_dynamic |= *next == Self::Dynamic;
            if next.is_untyped() {
                continue;
            }
            // Bit strings of different lengths keep their lengths.
            if next.is_bit_string() && common.is_bit_string() && *next != common {
                common = Self::VARYING_BITS;
            }
            if next.base().casts_to(&common, CastContext::Implicit) {
                continue;
            }
            if !common.casts_to(next, CastContext::Implicit) {
                return None;
            }
            common = next.base();
        }
        Some(match common {
            Self::Unknown if has_dynamic => Self::Dynamic,
            // Widen to `numeric`, because a dynamically typed field may hold a fraction.
            _ if has_dynamic && common.is_integer() => Self::NUMERIC,
            _ => common.or_text(),
        })
    }
}

impl SqlValue {
    /// The widest type that the value can have.
    pub(crate) fn natural_type(&self) -> SqlType {
        match self {
            Self::Null => SqlType::Unknown,
            Self::Bool(_) => SqlType::Bool,
            Self::Int(_) => SqlType::Int8,
            Self::Real(_) => SqlType::Float4,
            Self::Float(_) => SqlType::Float8,
            Self::Numeric(_) => SqlType::NUMERIC,
            Self::Text(_) => SqlType::Text,
            Self::Citext(_) => SqlType::Citext,
            Self::Bytes(_) => SqlType::Bytea,
            Self::Uuid(_) => SqlType::Uuid,
            Self::Date(_) => SqlType::Date,
            Self::Time(_) => SqlType::Time,
            Self::Timestamp(_) => SqlType::Timestamp,
            Self::TimestampTz(_) => SqlType::TimestampTz,
            Self::Interval(_) => SqlType::Interval,
            Self::Json(_) => SqlType::Jsonb,
            Self::JsonText(_) => SqlType::Json,
            Self::Vector(_) => SqlType::Vector(None),
            Self::Structured(value) => SqlType::Structured(value.kind),
            Self::Enum(enum_type, _) => SqlType::Enum(enum_type.clone()),
            Self::Array(items) => {
                let first = items.iter().find(|item| !item.is_null());
                first.map_or(SqlType::Text, Self::natural_type).to_array()
            }
            Self::Row(row_type, _) => SqlType::Row(row_type.clone()),
        }
    }
}

impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "unknown",
            Self::Dynamic => "dynamic",
            Self::Void => "void",
            Self::Bool => "boolean",
            Self::Int2 => "smallint",
            Self::Int4 => "integer",
            Self::Int8 => "bigint",
            Self::Numeric(_) => "numeric",
            Self::Float4 => "real",
            Self::Float8 => "double precision",
            Self::Text => "text",
            Self::Varchar(_) => "character varying",
            Self::Citext => "citext",
            Self::Bytea => "bytea",
            Self::Uuid => "uuid",
            Self::Date => "date",
            Self::Time => "time without time zone",
            Self::Timestamp => "timestamp without time zone",
            Self::TimestampTz => "timestamp with time zone",
            Self::RoundedTimestamp { .. } | Self::RoundedTime { .. } => {
                return write!(f, "{}", self.base());
            }
            Self::Interval => "interval",
            Self::Json => "json",
            Self::Jsonb => "jsonb",
            Self::Vector(_) => "vector",
            Self::Structured(kind) => kind.name(),
            Self::Enum(enum_type) => &enum_type.name,
            Self::Array(element) => return write!(f, "{element}[]"),
            Self::Row(_) | Self::Record => "record",
        })
    }
}
