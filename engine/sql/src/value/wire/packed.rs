//! The format of values and types between nodes. It needs no catalog, and omits only the domains
//! of fields.
//!
//! Each value and type starts with a tag. The tags are part of the peer protocol, so they never
//! change. An enum or row type is written once per message, and then referred to by its position.

pub(super) mod copy_batch;
pub(super) mod local;

use std::fmt::Display;
use std::io::Write;
use std::sync::Arc;

use super::reader::{ByteReader, report_invalid_format};
use crate::base::limits::check_value_depth;
use crate::base::{FullName, SqlResult};
use crate::value::{
    BaseType, DeclaredDomain, DeclaredType, EnumType, ExactDecimal, IcuCollation, JsonValue,
    RowType, SqlType, SqlValue, StringType, StructuredType, TextOrder, TimeInterval,
};

/// Each is written as its position.
const STRING_TYPES: [Option<StringType>; 4] =
    [None, Some(StringType::Varchar), Some(StringType::Name), Some(StringType::Char)];
/// The other base types, each of which has a byte of its own after the string type.
const FLAGGED_TYPES: [BaseType; 4] = [
    BaseType::CatalogVector,
    BaseType::TransactionId,
    BaseType::FullTransactionId,
    BaseType::AclItem,
];

/// Each is written as its position.
const COLLATIONS: [TextOrder; 4] =
    [TextOrder::Database, TextOrder::Inherited, TextOrder::Bytes, TextOrder::Explicit];
/// Follows those positions, and precedes the bytes of an ICU collation.
const ICU_COLLATION: u8 = 4;

/// The maximum capacity that is reserved for a list before its items have been read.
const RESERVED_ITEMS_MAX: usize = 64;

mod value_tag {
    pub(super) const NULL: u8 = 0;
    pub(super) const BOOL: u8 = 1;
    pub(super) const INT: u8 = 2;
    pub(super) const TEXT: u8 = 3;
    pub(super) const BYTES: u8 = 4;
    pub(super) const UUID: u8 = 5;
    pub(super) const TIMESTAMP: u8 = 6;
    pub(super) const TIMESTAMP_TZ: u8 = 7;
    pub(super) const INTERVAL: u8 = 8;
    pub(super) const ARRAY: u8 = 9;
    pub(super) const CATALOG_VECTOR: u8 = 10;
    pub(super) const ROW: u8 = 11;
    /// A type and a text form, followed by the OID for a type such as `regclass`.
    pub(super) const LITERAL: u8 = 12;
    pub(super) const DATE: u8 = 13;
    /// A `numeric` as 64-bit units and a scale.
    pub(super) const SMALL_NUMERIC: u8 = 14;
    /// A `char(n)` with its padding.
    pub(super) const PADDED_TEXT: u8 = 15;
    /// A `jsonb` as text. Only the rows of `COPY` use it.
    pub(super) const JSONB: u8 = 16;
}

mod type_tag {
    /// The name of a built-in type, and its modifiers.
    pub(super) const NAMED: u8 = 0;
    pub(super) const ARRAY: u8 = 1;
    pub(super) const ENUM: u8 = 2;
    pub(super) const ROW: u8 = 3;
    pub(super) const REPEATED: u8 = 4;
}

/// Appends `values` to `output`.
pub fn pack_values(values: &[SqlValue], output: &mut Vec<u8>) {
    ValuePacker { output, known: Vec::new() }.write_list(values, ValuePacker::write_value);
}

/// Appends `rows` to `output`.
pub fn pack_rows(rows: &[Vec<SqlValue>], output: &mut Vec<u8>) {
    let mut packer = ValuePacker { output, known: Vec::new() };
    packer.write_list(rows, |packer, row| packer.write_list(row, ValuePacker::write_value));
}

/// Appends `types` to `output`.
pub fn pack_types(types: &[SqlType], output: &mut Vec<u8>) {
    ValuePacker { output, known: Vec::new() }.write_list(types, ValuePacker::write_type);
}

/// Reads what [`pack_values`] wrote. Empty input has no values.
pub fn unpack_values(bytes: &[u8]) -> SqlResult<Vec<SqlValue>> {
    unpack(bytes, |unpacker| unpacker.read_value(0))
}

/// Reads what [`pack_rows`] wrote. Empty input has no rows.
pub fn unpack_rows(bytes: &[u8]) -> SqlResult<Vec<Vec<SqlValue>>> {
    unpack(bytes, |unpacker| unpacker.read_values(0))
}

/// Reads what [`pack_types`] wrote. Empty input has no types.
pub fn unpack_types(bytes: &[u8]) -> SqlResult<Vec<SqlType>> {
    unpack(bytes, |unpacker| unpacker.read_type(0))
}

/// Appends the types of parameters, each with the string type and the domain from `details`.
pub fn pack_parameter_types(types: &[SqlType], details: &[DeclaredType], output: &mut Vec<u8>) {
    let mut packer = ValuePacker { output, known: Vec::new() };
    packer.write_count(types.len());
    for (index, resolved) in types.iter().enumerate() {
        let declared = details.get(index).cloned().unwrap_or_default();
        packer.write_type(resolved);
        packer.write_declared_type(&declared);
        packer.output.push(u8::from(declared.domain.is_some()));
        if let Some(domain) = &declared.domain {
            packer.write_bytes(domain.key.schema.as_bytes());
            packer.write_bytes(domain.key.name.as_bytes());
            packer.output.push(u8::from(domain.is_array));
        }
    }
}

/// Reads what [`pack_parameter_types`] wrote. Empty input has no types.
pub fn unpack_parameter_types(bytes: &[u8]) -> SqlResult<(Vec<SqlType>, Vec<DeclaredType>)> {
    let parameters = unpack(bytes, |unpacker| {
        let resolved = unpacker.read_type(0)?;
        let mut declared = unpacker.read_declared_type()?;
        if unpacker.reader.read_u8()? != 0 {
            let schema = unpacker.read_text()?.to_owned();
            let name = unpacker.read_text()?.to_owned();
            let is_array = unpacker.reader.read_u8()? != 0;
            declared.domain =
                Some(DeclaredDomain { key: Arc::new(FullName { schema, name }), is_array });
        }
        Ok((resolved, declared))
    })?;
    Ok(parameters.into_iter().unzip())
}

fn unpack<'a, T>(
    bytes: &'a [u8],
    read: impl Fn(&mut ValueUnpacker<'a>) -> SqlResult<T>,
) -> SqlResult<Vec<T>> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let mut unpacker = ValueUnpacker { reader: ByteReader(bytes), known: Vec::new() };
    let items = unpacker.read_list(read)?;
    if unpacker.reader.0.is_empty() { Ok(items) } else { Err(report_invalid_format()) }
}

struct ValuePacker<'a> {
    output: &'a mut Vec<u8>,
    /// The enum and row types that have been written.
    known: Vec<SqlType>,
}

impl ValuePacker<'_> {
    fn write_count(&mut self, count: usize) {
        self.output.extend((count as u32).to_be_bytes());
    }

    fn write_bytes(&mut self, bytes: &[u8]) {
        self.write_count(bytes.len());
        self.output.extend_from_slice(bytes);
    }

    /// Like [`Self::write_bytes`], for the text form of `item`.
    fn write_printed(&mut self, item: &dyn Display) {
        let start = self.output.len();
        self.write_count(0);
        write!(self.output, "{item}").expect("writing to memory cannot fail");
        let (length, text) = self.output[start..].split_at_mut(size_of::<u32>());
        length.copy_from_slice(&(text.len() as u32).to_be_bytes());
    }

    fn write_list<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T)) {
        self.write_count(items.len());
        for item in items {
            write(self, item);
        }
    }

    fn write_integer(&mut self, tag: u8, number: i64) {
        self.output.push(tag);
        self.output.extend(number.to_be_bytes());
    }

    fn write_value(&mut self, value: &SqlValue) {
        match value {
            SqlValue::Null => self.output.push(value_tag::NULL),
            SqlValue::Bool(value) => self.output.extend([value_tag::BOOL, u8::from(*value)]),
            SqlValue::Int(number) => self.write_integer(value_tag::INT, *number),
            SqlValue::Numeric(number) => match number.small_units() {
                Some(units) => {
                    self.write_integer(value_tag::SMALL_NUMERIC, units);
                    self.write_count(number.scale() as usize);
                }
                None => self.write_literal(value),
            },
            SqlValue::Date(days) => self.write_integer(value_tag::DATE, *days),
            SqlValue::Timestamp(micros) => self.write_integer(value_tag::TIMESTAMP, *micros),
            SqlValue::TimestampTz(micros) => self.write_integer(value_tag::TIMESTAMP_TZ, *micros),
            SqlValue::Interval(interval) => {
                self.write_integer(value_tag::INTERVAL, interval.micros);
                self.output.extend(interval.days.to_be_bytes());
                self.output.extend(interval.months.to_be_bytes());
            }
            SqlValue::Text(text) => {
                self.output.push(value_tag::TEXT);
                self.write_bytes(text.as_bytes());
            }
            SqlValue::Structured(padded) if padded.kind == StructuredType::Char(None) => {
                self.output.push(value_tag::PADDED_TEXT);
                self.write_bytes(padded.text.as_bytes());
            }
            SqlValue::Bytes(bytes) => {
                self.output.push(value_tag::BYTES);
                self.write_bytes(bytes);
            }
            SqlValue::Uuid(bytes) => {
                self.output.push(value_tag::UUID);
                self.output.extend_from_slice(bytes);
            }
            SqlValue::Array(_) => {
                if value.is_catalog_vector() {
                    self.output.push(value_tag::CATALOG_VECTOR);
                } else {
                    self.write_integer(value_tag::ARRAY, value.lower_bound());
                }
                self.write_list(value.items(), Self::write_value);
            }
            SqlValue::Row(..) => {
                self.output.push(value_tag::ROW);
                self.write_type(&value.natural_type());
                self.write_list(value.items(), Self::write_value);
            }
            _ => self.write_literal(value),
        }
    }

    fn write_literal(&mut self, value: &SqlValue) {
        let value_type = value.natural_type();
        self.output.push(value_tag::LITERAL);
        self.write_type(&value_type);
        self.write_printed(value);
        if value_type.is_object_name() {
            self.output.extend(value.as_oid().unwrap_or(0).to_be_bytes());
        }
    }

    fn write_declared_type(&mut self, declared: &DeclaredType) {
        let position = STRING_TYPES.iter().position(|it| *it == declared.string_type());
        self.output.push(position.unwrap_or(0) as u8);
        self.output.extend(FLAGGED_TYPES.map(|it| u8::from(it == declared.base)));
        let collation = match declared.collation {
            TextOrder::Icu(collation) | TextOrder::ExplicitIcu(collation) => {
                self.output.push(ICU_COLLATION);
                self.output.extend(collation.to_bytes());
                return;
            }
            TextOrder::ExplicitBytes => TextOrder::Bytes,
            other => other,
        };
        let position = COLLATIONS.iter().position(|it| *it == collation);
        self.output.push(position.unwrap_or(0) as u8);
    }

    fn write_type(&mut self, written: &SqlType) {
        if let Some(position) = self.known.iter().position(|known| is_same_type(known, written)) {
            self.output.push(type_tag::REPEATED);
            self.write_count(position);
            return;
        }
        match written {
            SqlType::Array(element) => {
                self.output.push(type_tag::ARRAY);
                self.write_type(element);
            }
            SqlType::Enum(enum_type) => {
                self.output.push(type_tag::ENUM);
                self.write_bytes(enum_type.schema.as_bytes());
                self.write_bytes(enum_type.name.as_bytes());
                self.write_list(&enum_type.labels, |packer, it| packer.write_bytes(it.as_bytes()));
                self.known.push(written.clone());
            }
            SqlType::Row(row_type) => {
                self.output.push(type_tag::ROW);
                self.write_list(row_type.fields(), |packer, (name, field_type)| {
                    packer.write_bytes(name.as_bytes());
                    packer.write_type(field_type);
                });
                self.write_list(row_type.declared_types(), Self::write_declared_type);
                self.known.push(written.clone());
            }
            _ => {
                self.output.push(type_tag::NAMED);
                self.write_printed(written);
                let modifiers = list_modifiers(written);
                self.write_list(&modifiers, |packer, it| packer.output.extend(it.to_be_bytes()));
            }
        }
    }
}

/// Like `==`, but also compares the declared types of fields.
fn is_same_type(a: &SqlType, b: &SqlType) -> bool {
    match (a, b) {
        (SqlType::Array(a), SqlType::Array(b)) => is_same_type(a, b),
        (SqlType::Row(a), SqlType::Row(b)) => {
            let mut fields = a.fields().iter().zip(b.fields());
            a.declared_types() == b.declared_types()
                && fields.all(|(a, b)| a.0 == b.0 && is_same_type(&a.1, &b.1))
        }
        _ => a == b,
    }
}

fn list_modifiers(built_in: &SqlType) -> Vec<u32> {
    match *built_in {
        SqlType::Numeric(Some((precision, scale))) => vec![precision, scale],
        SqlType::Varchar(size)
        | SqlType::Vector(Some(size))
        | SqlType::RoundedTimestamp { digits: size, .. }
        | SqlType::RoundedTime { digits: size, .. }
        | SqlType::Structured(StructuredType::Char(Some(size)) | StructuredType::Bits(size)) => {
            vec![size]
        }
        _ => Vec::new(),
    }
}

fn build_named_type(name: &str, modifiers: &[u32]) -> Option<SqlType> {
    Some(match (name, modifiers) {
        ("unknown", []) => SqlType::Unknown,
        ("dynamic", []) => SqlType::Dynamic,
        (_, []) => SqlType::from_name(name)?,
        ("numeric", &[precision, scale]) => SqlType::Numeric(Some((precision, scale))),
        ("character varying", &[size]) => SqlType::Varchar(size),
        ("character", &[size]) => SqlType::Structured(StructuredType::Char(Some(size))),
        ("bit", &[size]) => SqlType::Structured(StructuredType::Bits(size)),
        ("vector", &[size]) => SqlType::Vector(Some(size)),
        ("timestamp with time zone", &[digits]) => {
            SqlType::RoundedTimestamp { has_zone: true, digits }
        }
        ("timestamp without time zone", &[digits]) => {
            SqlType::RoundedTimestamp { has_zone: false, digits }
        }
        (_, &[digits]) => SqlType::from_name(name)?.with_time_precision(digits)?,
        _ => return None,
    })
}

struct ValueUnpacker<'a> {
    reader: ByteReader<'a>,
    /// The enum and row types that have been read.
    known: Vec<SqlType>,
}

impl<'a> ValueUnpacker<'a> {
    fn read_bytes(&mut self) -> SqlResult<&'a [u8]> {
        self.reader.read_field()?.ok_or_else(report_invalid_format)
    }

    fn read_text(&mut self) -> SqlResult<&'a str> {
        str::from_utf8(self.read_bytes()?).map_err(|_| report_invalid_format())
    }

    fn read_list<T>(&mut self, read: impl Fn(&mut Self) -> SqlResult<T>) -> SqlResult<Vec<T>> {
        let count = self.reader.read_u32()?;
        let mut items = Vec::with_capacity((count as usize).min(RESERVED_ITEMS_MAX));
        for _ in 0..count {
            items.push(read(self)?);
        }
        Ok(items)
    }

    fn read_values(&mut self, depth: usize) -> SqlResult<Vec<SqlValue>> {
        check_value_depth(depth)?;
        self.read_list(|unpacker| unpacker.read_value(depth))
    }

    fn read_value(&mut self, depth: usize) -> SqlResult<SqlValue> {
        Ok(match self.reader.read_u8()? {
            value_tag::NULL => SqlValue::Null,
            value_tag::BOOL => SqlValue::Bool(self.reader.read_u8()? != 0),
            value_tag::INT => SqlValue::Int(self.reader.read_i64()?),
            value_tag::SMALL_NUMERIC => {
                let units = i128::from(self.reader.read_i64()?);
                let scale = i64::from(self.reader.read_u32()?);
                SqlValue::Numeric(ExactDecimal::from_wide(units, scale)?)
            }
            value_tag::DATE => SqlValue::Date(self.reader.read_i64()?),
            value_tag::TIMESTAMP => SqlValue::Timestamp(self.reader.read_i64()?),
            value_tag::TIMESTAMP_TZ => SqlValue::TimestampTz(self.reader.read_i64()?),
            value_tag::INTERVAL => SqlValue::Interval(TimeInterval {
                micros: self.reader.read_i64()?,
                days: self.reader.read_i32()?,
                months: self.reader.read_i32()?,
            }),
            value_tag::TEXT => SqlValue::text(self.read_text()?),
            value_tag::PADDED_TEXT => StructuredType::Char(None).parse(self.read_text()?)?,
            value_tag::JSONB => SqlValue::Json(JsonValue::parse_printed(self.read_text()?)?),
            value_tag::BYTES => SqlValue::Bytes(self.read_bytes()?.into()),
            value_tag::UUID => SqlValue::Uuid(self.reader.read_array()?),
            value_tag::ARRAY => {
                SqlValue::array_from(self.reader.read_i64()?, self.read_values(depth + 1)?)
            }
            value_tag::CATALOG_VECTOR => SqlValue::catalog_vector(self.read_values(depth + 1)?),
            value_tag::ROW => match (self.read_type(0)?, self.read_values(depth + 1)?) {
                (SqlType::Row(row_type), fields) if fields.len() == row_type.fields().len() => {
                    SqlValue::row(&row_type, fields)
                }
                _ => return Err(report_invalid_format()),
            },
            value_tag::LITERAL => match (self.read_type(0)?, self.read_text()?) {
                (SqlType::Structured(StructuredType::ObjectName(class)), name) => {
                    SqlValue::object_name(class, self.reader.read_u32()?, name.to_owned())
                }
                (SqlType::Jsonb, text) => SqlValue::Json(JsonValue::parse_printed(text)?),
                (value_type, text) => SqlValue::parse(text, &value_type)?,
            },
            _ => return Err(report_invalid_format()),
        })
    }

    fn read_declared_type(&mut self) -> SqlResult<DeclaredType> {
        let string_type = STRING_TYPES.get(usize::from(self.reader.read_u8()?));
        let string_type = *string_type.ok_or_else(report_invalid_format)?;
        let mut base = string_type.map_or(BaseType::Resolved, BaseType::String);
        for flagged in FLAGGED_TYPES {
            if self.reader.read_u8()? != 0 {
                base = flagged;
            }
        }
        let collation = match self.reader.read_u8()? {
            ICU_COLLATION => TextOrder::Icu(IcuCollation::from_bytes(self.reader.read_array()?)),
            position => *COLLATIONS.get(usize::from(position)).ok_or_else(report_invalid_format)?,
        };
        Ok(DeclaredType { base, collation, ..DeclaredType::default() })
    }

    fn read_type(&mut self, depth: usize) -> SqlResult<SqlType> {
        check_value_depth(depth)?;
        let defined = match self.reader.read_u8()? {
            type_tag::NAMED => {
                let name = self.read_text()?;
                let modifiers = self.read_list(|unpacker| unpacker.reader.read_u32())?;
                return build_named_type(name, &modifiers).ok_or_else(report_invalid_format);
            }
            type_tag::ARRAY => return Ok(self.read_type(depth + 1)?.to_array()),
            type_tag::REPEATED => {
                let position = self.reader.read_u32()? as usize;
                return self.known.get(position).cloned().ok_or_else(report_invalid_format);
            }
            type_tag::ENUM => SqlType::Enum(Arc::new(EnumType {
                schema: self.read_text()?.to_owned(),
                name: self.read_text()?.to_owned(),
                labels: self.read_list(|unpacker| unpacker.read_text().map(str::to_owned))?,
            })),
            type_tag::ROW => {
                let fields = self.read_list(|unpacker| {
                    Ok((unpacker.read_text()?.to_owned(), unpacker.read_type(depth + 1)?))
                })?;
                let declared = self.read_list(Self::read_declared_type)?;
                SqlType::Row(RowType::with_declared(fields, &declared)?)
            }
            _ => return Err(report_invalid_format()),
        };
        self.known.push(defined.clone());
        Ok(defined)
    }
}
