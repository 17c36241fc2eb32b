//! Reads values in PostgreSQL's binary formats. They pass the same checks as literals.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::numeric::read_numeric;
use super::reader::{ByteReader, decode_utf8, report_invalid_format};
use super::text_search::{read_text_query, read_text_vector};
use super::{
    EPOCH_DAYS, IPV4_FAMILY, IPV6_FAMILY, JSON_VERSION, RANGE_INCLUDES_LOWER, RANGE_INCLUDES_UPPER,
    RANGE_IS_EMPTY, RANGE_LACKS_LOWER, RANGE_LACKS_UPPER,
};
use crate::base::{ConversionCharge, SqlResult, sqlstate};
use crate::value::datetime::time::{
    DAY, HOUR, INFINITY, SECOND, check_date, check_timestamp, out_of_range, round_fraction,
};
use crate::value::dimensions::{check_dimension_count, count_elements};
use crate::value::hstore::{build_hstore, build_pair};
use crate::value::range::{ValueRange, find_element_type};
use crate::value::structured::{build_point, build_zoned_time};
use crate::value::text::build_vector;
use crate::value::{RowType, SqlType, SqlValue, StructuredType, TimeInterval};

/// The estimated memory of an array or subarray, besides its elements.
const ARRAY_OVERHEAD_BYTES: usize = 4 * size_of::<SqlValue>();
/// The offset of a `timetz` must be less than this.
const OFFSET_MICROS_MAX: i64 = 16 * HOUR;

/// Decodes all of `bytes` as one value. `charge` is called with the size of each part that is
/// built, and fails if the value needs too much memory.
pub(super) fn decode_binary(
    bytes: &[u8],
    target: &SqlType,
    charge: ConversionCharge<'_>,
) -> SqlResult<SqlValue> {
    let mut input = BinaryInput { reader: ByteReader(bytes), charge };
    let value = input.read_value(target)?;
    if input.reader.0.is_empty() { Ok(value) } else { Err(report_invalid_format()) }
}

struct BinaryInput<'b, 'c> {
    reader: ByteReader<'b>,
    charge: ConversionCharge<'c>,
}

impl<'b> BinaryInput<'b, '_> {
    fn read_value(&mut self, target: &SqlType) -> SqlResult<SqlValue> {
        Ok(match target {
            SqlType::Void => SqlValue::void(),
            SqlType::Bool => SqlValue::Bool(self.reader.read_u8()? != 0),
            SqlType::Int2 => SqlValue::Int((self.reader.read_u16()? as i16).into()),
            SqlType::Int4 => SqlValue::Int(self.reader.read_i32()?.into()),
            SqlType::Int8 => SqlValue::Int(self.reader.read_i64()?),
            SqlType::Float4 => SqlValue::Real(f32::from_bits(self.reader.read_u32()?)),
            SqlType::Float8 => SqlValue::Float(f64::from_be_bytes(self.reader.read_array()?)),
            SqlType::Numeric(_) => {
                SqlValue::parse_within(&read_numeric(&mut self.reader)?, target, self.charge)?
            }
            SqlType::Bytea => SqlValue::Bytes(self.reader.read_rest().into()),
            SqlType::Uuid => SqlValue::Uuid(self.reader.read_array()?),
            SqlType::Date => SqlValue::Date(match self.reader.read_i32()? {
                i32::MAX => INFINITY,
                i32::MIN => -INFINITY,
                days => check_date(i64::from(days) + EPOCH_DAYS)?,
            }),
            SqlType::Time => SqlValue::Time(self.read_time()?),
            SqlType::Timestamp => SqlValue::Timestamp(self.read_timestamp()?),
            SqlType::TimestampTz => SqlValue::TimestampTz(self.read_timestamp()?),
            SqlType::RoundedTimestamp { digits, .. } | SqlType::RoundedTime { digits, .. } => {
                round_fraction(self.read_value(&target.base())?, *digits)?
            }
            SqlType::Interval => SqlValue::Interval(TimeInterval {
                micros: self.reader.read_i64()?,
                days: self.reader.read_i32()?,
                months: self.reader.read_i32()?,
            }),
            SqlType::Jsonb | SqlType::Dynamic => {
                SqlValue::parse_within(self.read_json_text()?, &SqlType::Jsonb, self.charge)?
            }
            SqlType::Vector(dimensions) => {
                let count = self.reader.read_u16()?;
                let _reserved = self.reader.read_u16()?;
                let parts = (0..count).map(|_| self.reader.read_u32().map(f32::from_bits));
                build_vector(parts.collect::<SqlResult<_>>()?, *dimensions)?
            }
            SqlType::Structured(kind) => self.read_structured(*kind)?,
            SqlType::Array(element) => self.read_array(element)?,
            SqlType::Row(row_type) => self.read_row(row_type)?,
            SqlType::Record => refuse!("an anonymous row as a parameter", "Use ROW(...)."),
            // The remaining types are strings, whose formats are the same.
            _ => {
                SqlValue::parse_within(decode_utf8(self.reader.read_rest())?, target, self.charge)?
            }
        })
    }

    /// Reads a `jsonb`, `jsonpath`, `ltree` or `lquery`: a version byte followed by the text.
    fn read_json_text(&mut self) -> SqlResult<&'b str> {
        if self.reader.read_u8()? != JSON_VERSION {
            return Err(report_invalid_format());
        }
        decode_utf8(self.reader.read_rest())
    }

    fn read_time(&mut self) -> SqlResult<i64> {
        let micros = self.reader.read_i64()?;
        if (0..=DAY).contains(&micros) { Ok(micros) } else { Err(out_of_range()) }
    }

    fn read_timestamp(&mut self) -> SqlResult<i64> {
        match self.reader.read_i64()? {
            i64::MAX => Ok(INFINITY),
            i64::MIN => Ok(-INFINITY),
            micros => check_timestamp(micros.saturating_add(EPOCH_DAYS * DAY)),
        }
    }

    /// Reads a value of the type `kind`. Most types are converted to a literal, which is then
    /// parsed.
    fn read_structured(&mut self, kind: StructuredType) -> SqlResult<SqlValue> {
        let literal: String = match kind {
            StructuredType::Char(_) => decode_utf8(self.reader.read_rest())?.to_owned(),
            StructuredType::Bits(_) | StructuredType::VaryingBits => {
                let count = self.reader.read_u32()? as usize;
                let bytes = self.reader.read_bytes(count.div_ceil(8))?;
                (self.charge)(count)?;
                // Write each bit as `0` or `1`, starting with the highest bit of each byte.
                (0..count).map(|at| char::from(b'0' + ((bytes[at / 8] << (at % 8)) >> 7))).collect()
            }
            StructuredType::Inet | StructuredType::Cidr => {
                let [family, prefix_bits, _is_cidr, length] = self.reader.read_array::<4>()?;
                let address = match (family, length) {
                    (IPV4_FAMILY, 4) => IpAddr::from(self.reader.read_array::<4>()?),
                    (IPV6_FAMILY, 16) => IpAddr::from(self.reader.read_array::<16>()?),
                    _ => return Err(report_invalid_format()),
                };
                format!("{address}/{prefix_bits}")
            }
            StructuredType::MacAddress => hex::encode(self.reader.read_bytes(6)?),
            StructuredType::MacAddress8 => hex::encode(self.reader.read_rest()),
            StructuredType::TimeTz => {
                let micros = self.read_time()?;
                // The format counts seconds west of UTC, whereas offsets here are east of it.
                let offset = -i64::from(self.reader.read_i32()?) * SECOND;
                if offset.abs() >= OFFSET_MICROS_MAX {
                    return Err(out_of_range());
                }
                return Ok(build_zoned_time(micros, offset));
            }
            StructuredType::Point => {
                let x = f64::from_be_bytes(self.reader.read_array()?);
                let y = f64::from_be_bytes(self.reader.read_array()?);
                return Ok(build_point(x, y));
            }
            StructuredType::ObjectId | StructuredType::ObjectName(_) => {
                self.reader.read_u32()?.to_string()
            }
            StructuredType::TextVector => read_text_vector(&mut self.reader)?,
            StructuredType::TextQuery => read_text_query(&mut self.reader)?,
            StructuredType::Hstore => {
                let mut pairs = Vec::new();
                for _ in 0..self.reader.read_u32()? {
                    let key = self.read_field(&SqlType::Text)?;
                    pairs.push(build_pair(&key, &self.read_field(&SqlType::Text)?)?);
                }
                let map = build_hstore(pairs);
                (self.charge)(map.measure().0)?;
                return Ok(map);
            }
            StructuredType::JsonPath | StructuredType::LabelPath | StructuredType::LabelPattern => {
                self.read_json_text()?.to_owned()
            }
            StructuredType::Int4Range
            | StructuredType::Int8Range
            | StructuredType::NumericRange
            | StructuredType::DateRange
            | StructuredType::TimestampRange
            | StructuredType::TimestampTzRange => {
                let range = self.read_range(&find_element_type(kind))?.into_value(kind)?;
                let (size_bytes, _depth) = range.measure();
                (self.charge)(size_bytes)?;
                return Ok(range);
            }
        };
        SqlValue::parse_within(&literal, &SqlType::Structured(kind).to_input_type(), self.charge)
    }

    fn read_field(&mut self, target: &SqlType) -> SqlResult<SqlValue> {
        (self.charge)(size_of::<SqlValue>())?;
        match self.reader.read_field()? {
            Some(bytes) => decode_binary(bytes, target, self.charge),
            None => Ok(SqlValue::Null),
        }
    }

    fn read_range(&mut self, element: &SqlType) -> SqlResult<ValueRange> {
        let flags = self.reader.read_u8()?;
        if flags & RANGE_IS_EMPTY != 0 {
            return Ok(ValueRange(None));
        }
        let mut read_bound = |absent_flag: u8| {
            if flags & absent_flag == 0 { self.read_field(element) } else { Ok(SqlValue::Null) }
        };
        let lower = read_bound(RANGE_LACKS_LOWER)?;
        let upper = read_bound(RANGE_LACKS_UPPER)?;
        let open = if flags & RANGE_INCLUDES_LOWER == 0 { '(' } else { '[' };
        let close = if flags & RANGE_INCLUDES_UPPER == 0 { ')' } else { ']' };
        ValueRange::new(lower, upper, &format!("{open}{close}"))
    }

    fn read_array(&mut self, element: &SqlType) -> SqlResult<SqlValue> {
        let dimensions = self.reader.read_u32()? as usize;
        check_dimension_count(dimensions)?;
        let _has_nulls = self.reader.read_u32()?;
        let _element_oid = self.reader.read_u32()?;
        let mut bounds = Vec::new();
        for _ in 0..dimensions {
            let length = i64::from(self.reader.read_u32()?);
            let first = i64::from(self.reader.read_i32()?);
            bounds.push(RangeInclusive::new(first, first + length - 1));
        }
        if bounds.is_empty() || count_elements(&bounds)? == 0 {
            return Ok(SqlValue::array(Vec::new()));
        }
        self.read_dimension(element, &bounds)
    }

    /// Reads a subarray with the dimensions `bounds`, or one element if none are left.
    fn read_dimension(
        &mut self,
        element: &SqlType,
        bounds: &[RangeInclusive<i64>],
    ) -> SqlResult<SqlValue> {
        let Some((range, inner)) = bounds.split_first() else { return self.read_field(element) };
        (self.charge)(ARRAY_OVERHEAD_BYTES)?;
        let items = range.clone().map(|_| self.read_dimension(element, inner));
        Ok(SqlValue::array_from(*range.start(), items.collect::<SqlResult<_>>()?))
    }

    fn read_row(&mut self, row_type: &Arc<RowType>) -> SqlResult<SqlValue> {
        let count = self.reader.read_u32()? as usize;
        let expected = row_type.fields().len();
        if count != expected {
            bail!(
                sqlstate::DATATYPE_MISMATCH,
                "wrong number of columns: {count}, expected {expected}"
            );
        }
        let mut fields = Vec::new();
        for (_, field_type) in row_type.fields() {
            if field_type.has_object_names() {
                refuse!(
                    format!("a row parameter with a field of type {field_type}"),
                    "Use ROW(...)."
                );
            }
            let _oid = self.reader.read_u32()?;
            fields.push(self.read_field(field_type)?);
        }
        Ok(SqlValue::row(row_type, fields))
    }
}
