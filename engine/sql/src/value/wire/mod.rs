//! Values as bytes: PostgreSQL's text and binary formats for clients, and a self-describing format
//! for messages between nodes.

mod binary_input;
mod binary_output;
pub mod copy;
mod numeric;
mod packed;
mod reader;
#[cfg(test)]
mod tests;
mod text_search;

use std::borrow::Cow;
use std::io::Write;

pub(crate) use packed::local::LocalPacker;
pub use packed::{
    pack_parameter_types, pack_rows, pack_types, pack_values, unpack_parameter_types, unpack_rows,
    unpack_types, unpack_values,
};
pub use reader::{ByteReader, decode_utf8};

use crate::base::{ConversionCharge, SqlLimits, SqlResult, contain_panics, limit_conversion};
use crate::value::cast::charge_formatting;
use crate::value::datetime::relative_times::replace_relative_words;
use crate::value::stored::canonical::parse_canonical;
use crate::value::types::CastContext;
use crate::value::{BaseType, DeclaredType, SessionZone, SqlMeter, SqlType, SqlValue};

/// The days from 1970 to 2000, where the binary formats of dates and timestamps start.
const EPOCH_DAYS: i64 = 10_957;
/// The first byte of a binary `jsonb`, `jsonpath`, `ltree` or `lquery`.
const JSON_VERSION: u8 = 1;
const IPV4_FAMILY: u8 = 2;
const IPV6_FAMILY: u8 = 3;
const RANGE_IS_EMPTY: u8 = 1;
const RANGE_INCLUDES_LOWER: u8 = 2;
const RANGE_INCLUDES_UPPER: u8 = 4;
const RANGE_LACKS_LOWER: u8 = 8;
const RANGE_LACKS_UPPER: u8 = 16;

/// A format of PostgreSQL's protocol, with its code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireFormat {
    /// The form of a literal.
    Text = 0,
    /// A form in network byte order.
    Binary = 1,
}

/// A type as `pg_type` and the protocol describe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WireType {
    /// Its OID.
    pub oid: u32,
    /// The OID of its elements, or 0.
    pub element_oid: u32,
    /// Its encoded length or precision, or -1.
    pub modifier: i32,
    /// The size of its values in bytes, which is negative if it varies.
    pub length: i16,
}

impl WireType {
    /// The type `unknown`.
    pub const UNKNOWN: Self = Self { oid: 705, element_oid: 0, modifier: -1, length: -2 };
}

/// A column as `pg_attribute` and the protocol identify it. The default stands for no column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WireColumn {
    /// The OID of its table.
    pub table_oid: u32,
    /// Its number in that table.
    pub number: i16,
}

/// Writes the values of one column in a client's format.
#[derive(Clone, Copy)]
pub struct ValueEncoder<'a> {
    /// The type of the values.
    pub value_type: &'a SqlType,
    /// The details that `value_type` omits, such as whether a string is a `name` or `"char"`.
    pub declared: &'a DeclaredType,
    /// Its OIDs, which only the binary format needs.
    pub wire_type: WireType,
    /// The format.
    pub format: WireFormat,
    /// The session's time zone.
    pub zone: &'a SessionZone,
    /// Describes the fields of a row, whose binary format includes their OIDs.
    pub identify: &'a dyn Fn(&SqlType, &DeclaredType) -> WireType,
}

impl ValueEncoder<'_> {
    /// Appends the length of `value`, which is -1 for a null, and then its bytes.
    pub fn encode_field(&self, value: &SqlValue, output: &mut Vec<u8>) -> SqlResult<()> {
        let start = output.len();
        output.extend((-1_i32).to_be_bytes());
        // A SQL function returns `void` as a null. PostgreSQL sends an empty value if it inlines
        // the function.
        if !value.is_null() || *self.value_type == SqlType::Void {
            self.encode(value, output)?;
            let length = (output.len() - start - size_of::<i32>()) as i32;
            output[start..start + size_of::<i32>()].copy_from_slice(&length.to_be_bytes());
        }
        Ok(())
    }

    /// Appends the bytes of `value`.
    pub fn encode(&self, value: &SqlValue, output: &mut Vec<u8>) -> SqlResult<()> {
        if self.format == WireFormat::Binary {
            return self.write_binary(value, output);
        }
        match value {
            SqlValue::Text(text) => output.extend_from_slice(text.as_bytes()),
            // An `int2vector` or `oidvector` prints as `1 2`. In a column of an ordinary array
            // type, it is rebuilt to print as an array.
            SqlValue::Array(items) if value.is_catalog_vector() => {
                if self.declared.base == BaseType::CatalogVector {
                    append_text(value, output);
                } else {
                    append_text(&value.with_items(items.to_vec()), output);
                }
            }
            SqlValue::TimestampTz(_) if self.zone.is_default() => append_text(value, output),
            SqlValue::Real(_)
            | SqlValue::Float(_)
            | SqlValue::Bytes(_)
            | SqlValue::Date(_)
            | SqlValue::Timestamp(_)
            | SqlValue::Interval(_)
                if !self.zone.is_default() && !value.is_infinite() =>
            {
                append_text(&self.zone.styles().apply(value, false), output);
            }
            // These can contain a `timestamptz`, which is printed in the session's time zone.
            SqlValue::TimestampTz(_)
            | SqlValue::Structured(_)
            | SqlValue::Array(_)
            | SqlValue::Row(..) => {
                let mut meter = SqlMeter::new(SqlLimits::READING);
                meter.zone = self.zone.clone();
                charge_formatting(value, &mut meter)?;
                append_text(&value.localize(false, &mut meter)?, output);
            }
            _ => append_text(value, output),
        }
        Ok(())
    }
}

/// Reads values in a client's formats.
pub struct ValueDecoder {
    /// The session's time zone.
    pub zone: SessionZone,
    /// The time that words such as `today` refer to.
    pub now_micros: i64,
}

impl ValueDecoder {
    /// Reads a value, which is null without `bytes`. A value of a type such as `regclass` is
    /// returned as `text`, for the statement to look up.
    pub fn decode(
        &self,
        bytes: Option<&[u8]>,
        value_type: &SqlType,
        format: WireFormat,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<SqlValue> {
        let Some(bytes) = bytes else { return Ok(SqlValue::Null) };
        // These forms depend on neither the time zone nor the time.
        if format == WireFormat::Text
            && let Some(value) = parse_canonical(bytes, value_type)
        {
            return Ok(value);
        }
        contain_panics(|| {
            if format == WireFormat::Binary {
                return binary_input::decode_binary(bytes, value_type, charge);
            }
            let target = value_type.to_input_type();
            let text = self.resolve_relative_words(decode_utf8(bytes)?, &target);
            SqlValue::parse_within(&self.zone.resolve_literal(&text, &target)?, &target, charge)
        })
    }

    /// Like [`Self::decode`], for a parameter. One for a schemaless field is sent as `text`.
    pub fn decode_parameter(
        &self,
        bytes: Option<&[u8]>,
        value_type: &SqlType,
        format: WireFormat,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<SqlValue> {
        let is_text = format != WireFormat::Binary || *value_type == SqlType::Dynamic;
        match bytes {
            Some(bytes) if is_text && value_type.is_dynamic() => {
                contain_panics(|| SqlValue::parse_within(decode_utf8(bytes)?, value_type, charge))
            }
            _ => self.decode(bytes, value_type, format, charge),
        }
    }

    fn resolve_relative_words<'t>(&self, text: &'t str, target: &SqlType) -> Cow<'t, str> {
        if !target.is_relative_literal(text) {
            return Cow::Borrowed(text);
        }
        let offset = self.zone.find_offset(self.now_micros);
        Cow::Owned(replace_relative_words(text, self.now_micros, offset))
    }

    /// Assigns an argument of `EXECUTE` to its parameter. A string is read as a literal.
    pub fn convert_argument(
        &self,
        value: SqlValue,
        source: &SqlType,
        target: &SqlType,
    ) -> SqlResult<SqlValue> {
        if let SqlValue::Text(text) = &value {
            return self.decode_parameter(
                Some(text.as_bytes()),
                target,
                WireFormat::Text,
                &mut limit_conversion(),
            );
        }
        if !value.is_null() && !source.casts_to(target, CastContext::Assignment) {
            bail!(
                crate::base::sqlstate::DATATYPE_MISMATCH,
                "a parameter of type {source} cannot be coerced to the expected type {target}"
            );
        }
        let mut meter = SqlMeter::new(SqlLimits::READING);
        meter.zone = self.zone.clone();
        let target = if target.is_dynamic() { target.clone() } else { target.to_input_type() };
        contain_panics(|| value.cast(source, &target, &mut meter))
    }
}

impl SqlType {
    /// The type of what [`ValueDecoder::decode`] returns for this type.
    fn to_input_type(&self) -> Self {
        match self {
            Self::Dynamic => Self::Jsonb,
            _ if self.is_object_name() => Self::Text,
            _ if self.has_object_names() => Self::Text.to_array(),
            _ => self.clone(),
        }
    }
}

fn append_text(value: &SqlValue, output: &mut Vec<u8>) {
    write!(output, "{value}").expect("writing to memory cannot fail");
}
