//! Writes values in PostgreSQL's binary formats.

use std::net::IpAddr;

use super::numeric::write_numeric;
use super::reader::report_invalid_format;
use super::text_search::{write_text_query, write_text_vector};
use super::{
    EPOCH_DAYS, IPV4_FAMILY, IPV6_FAMILY, JSON_VERSION, RANGE_INCLUDES_LOWER, RANGE_INCLUDES_UPPER,
    RANGE_IS_EMPTY, RANGE_LACKS_LOWER, RANGE_LACKS_UPPER, ValueEncoder, append_text,
};
use crate::base::SqlResult;
use crate::value::datetime::time::{DAY, SECOND, find_infinity};
use crate::value::range::{ValueRange, find_element_type};
use crate::value::structured::parse_network;
use crate::value::{BaseType, SqlType, SqlValue, StringType, StructuredType, StructuredValue};

/// Converts a date or timestamp to count from `epoch`. The infinities become the extreme integers.
fn shift_epoch(value: i64, epoch: i64) -> i64 {
    match find_infinity(value) {
        0 => value - epoch,
        1 => i64::MAX,
        _ => i64::MIN,
    }
}

impl ValueEncoder<'_> {
    pub(super) fn write_binary(&self, value: &SqlValue, output: &mut Vec<u8>) -> SqlResult<()> {
        match value {
            SqlValue::Null => {}
            SqlValue::Bool(value) => output.push(u8::from(*value)),
            SqlValue::Int(number) => match self.value_type {
                SqlType::Int2 => output.extend((*number as i16).to_be_bytes()),
                SqlType::Int4 => output.extend((*number as i32).to_be_bytes()),
                _ if self.declared.base == BaseType::TransactionId => {
                    output.extend((*number as u32).to_be_bytes())
                }
                _ => output.extend(number.to_be_bytes()),
            },
            SqlValue::Real(number) => output.extend(number.to_be_bytes()),
            SqlValue::Float(number) => output.extend(number.to_be_bytes()),
            SqlValue::Numeric(number) => write_numeric(number, output),
            // A `"char"` always has one byte.
            SqlValue::Text(text) if self.declared.string_type() == Some(StringType::Char) => {
                output.push(crate::value::declared::read_char_byte(text));
            }
            SqlValue::Text(_)
            | SqlValue::Citext(_)
            | SqlValue::JsonText(_)
            | SqlValue::Enum(..) => {
                append_text(value, output);
            }
            SqlValue::Bytes(bytes) => output.extend_from_slice(bytes),
            SqlValue::Uuid(bytes) => output.extend_from_slice(bytes),
            SqlValue::Date(days) => {
                let days = shift_epoch(*days, EPOCH_DAYS).clamp(i32::MIN.into(), i32::MAX.into());
                output.extend((days as i32).to_be_bytes());
            }
            SqlValue::Time(micros) => output.extend(micros.to_be_bytes()),
            SqlValue::Timestamp(micros) | SqlValue::TimestampTz(micros) => {
                output.extend(shift_epoch(*micros, EPOCH_DAYS * DAY).to_be_bytes());
            }
            SqlValue::Interval(interval) => {
                output.extend(interval.micros.to_be_bytes());
                output.extend(interval.days.to_be_bytes());
                output.extend(interval.months.to_be_bytes());
            }
            SqlValue::Json(_) => {
                output.push(JSON_VERSION);
                append_text(value, output);
            }
            SqlValue::Vector(parts) => {
                // pgvector's header has the number of dimensions and a reserved field.
                output.extend([parts.len() as u16, 0].into_iter().flat_map(u16::to_be_bytes));
                output.extend(parts.iter().flat_map(|part| part.to_be_bytes()));
            }
            SqlValue::Structured(content) => self.write_structured(value, content, output)?,
            SqlValue::Array(_) => self.write_array(value, output)?,
            SqlValue::Row(row_type, fields) => {
                output.extend((fields.len() as u32).to_be_bytes());
                let types = row_type.fields().iter().zip(row_type.declared_types());
                for (((_, value_type), declared), field) in types.zip(fields.iter()) {
                    let wire_type = (self.identify)(value_type, declared);
                    output.extend(wire_type.oid.to_be_bytes());
                    ValueEncoder { value_type, declared, wire_type, ..*self }
                        .encode_field(field, output)?;
                }
            }
        }
        Ok(())
    }

    fn write_array(&self, array: &SqlValue, output: &mut Vec<u8>) -> SqlResult<()> {
        let value_type = self.value_type.element().ok_or_else(report_invalid_format)?;
        let bounds = array.list_bounds();
        let flat = array.clone().flatten();
        output.extend((bounds.len() as u32).to_be_bytes());
        output.extend(u32::from(flat.items().iter().any(SqlValue::is_null)).to_be_bytes());
        output.extend(self.wire_type.element_oid.to_be_bytes());
        for range in bounds {
            output.extend(((range.end() - range.start() + 1) as i32).to_be_bytes());
            output.extend((*range.start() as i32).to_be_bytes());
        }
        let elements = ValueEncoder { value_type, ..*self };
        flat.items().iter().try_for_each(|item| elements.encode_field(item, output))
    }

    fn write_structured(
        &self,
        value: &SqlValue,
        content: &StructuredValue,
        output: &mut Vec<u8>,
    ) -> SqlResult<()> {
        match content.kind {
            StructuredType::Char(_) => append_text(value, output),
            StructuredType::Bits(_) | StructuredType::VaryingBits => {
                output.extend((content.text.len() as u32).to_be_bytes());
                // Pack the characters `0` and `1` into bytes, and pad the last byte on the right.
                for digits in content.text.as_bytes().chunks(8) {
                    let bits = digits.iter().fold(0_u8, |bits, digit| (bits << 1) | (digit & 1));
                    output.push(bits << (8 - digits.len()));
                }
            }
            StructuredType::Inet | StructuredType::Cidr => write_network(content, output)?,
            StructuredType::MacAddress | StructuredType::MacAddress8 => {
                output.extend_from_slice(content.parts[0].bytes());
            }
            StructuredType::TimeTz => {
                output.extend(content.local_time().to_be_bytes());
                // The format counts seconds west of UTC.
                output.extend(((-content.offset() / SECOND) as i32).to_be_bytes());
            }
            StructuredType::Point => {
                output.extend(content.parts.iter().flat_map(|part| part.float().to_be_bytes()));
            }
            StructuredType::ObjectId | StructuredType::ObjectName(_) => {
                output.extend(value.as_oid().unwrap_or(0).to_be_bytes());
            }
            StructuredType::TextVector => write_text_vector(&content.text, output),
            StructuredType::TextQuery => write_text_query(&value.text_query().query, output),
            StructuredType::Hstore => write_hstore(value, output),
            StructuredType::JsonPath | StructuredType::LabelPath | StructuredType::LabelPattern => {
                output.push(JSON_VERSION);
                append_text(value, output);
            }
            StructuredType::Int4Range
            | StructuredType::Int8Range
            | StructuredType::NumericRange
            | StructuredType::DateRange
            | StructuredType::TimestampRange
            | StructuredType::TimestampTzRange => {
                let value_type = &find_element_type(content.kind);
                ValueEncoder { value_type, ..*self }.write_bounds(value, output)?;
            }
        }
        Ok(())
    }

    /// Writes a range: one byte of flags, and then each bound that exists.
    fn write_bounds(&self, range: &SqlValue, output: &mut Vec<u8>) -> SqlResult<()> {
        let Some((lower, upper)) = ValueRange::from_value(range).0 else {
            output.push(RANGE_IS_EMPTY);
            return Ok(());
        };
        let flags_position = output.len();
        output.push(0);
        for (bound, included_flag, absent_flag) in [
            (lower, RANGE_INCLUDES_LOWER, RANGE_LACKS_LOWER),
            (upper, RANGE_INCLUDES_UPPER, RANGE_LACKS_UPPER),
        ] {
            if bound.infinity != 0 {
                output[flags_position] |= absent_flag;
                continue;
            }
            let is_inclusive = bound.side == 0;
            if is_inclusive {
                output[flags_position] |= included_flag;
            }
            self.encode_field(&bound.value, output)?;
        }
        Ok(())
    }
}

/// Writes the number of pairs, and then each string after its length, which is -1 for a null.
fn write_hstore(map: &SqlValue, output: &mut Vec<u8>) {
    let pairs = map.hstore().members();
    output.extend((pairs.len() as u32).to_be_bytes());
    for string in pairs.iter().flat_map(|(key, value)| [Some(key.clone()), value.to_text()]) {
        let length: i32 = string.as_ref().map_or(-1, |it| it.len() as i32);
        output.extend(length.to_be_bytes());
        output.extend_from_slice(string.as_deref().unwrap_or_default().as_bytes());
    }
}

fn write_network(content: &StructuredValue, output: &mut Vec<u8>) -> SqlResult<()> {
    let network = parse_network(&content.text).ok_or_else(report_invalid_format)?;
    let (family, octets) = match network.addr() {
        IpAddr::V4(address) => (IPV4_FAMILY, address.octets().to_vec()),
        IpAddr::V6(address) => (IPV6_FAMILY, address.octets().to_vec()),
    };
    let is_cidr = u8::from(content.kind == StructuredType::Cidr);
    output.extend([family, network.prefix_len(), is_cidr, octets.len() as u8]);
    output.extend(octets);
    Ok(())
}
