//! Extends the packed format, in which nodes exchange values, for the temporary files of a query.
//! Types are kept in memory and written as indexes, so each row can be read on its own and keeps
//! its exact types.

use std::sync::Arc;

use super::{ByteReader, ValuePacker, ValueUnpacker, is_same_type, report_invalid_format};
use crate::base::SqlResult;
use crate::value::{SqlType, SqlValue, StructuredValue};

/// The additional tags. They count down from 255, so that they do not collide with those of the
/// peer protocol, which count up.
mod local_tag {
    pub(super) const REAL: u8 = 255;
    pub(super) const FLOAT: u8 = 254;
    pub(super) const ARRAY: u8 = 253;
    /// An enum, row or structured value. The index of its type in `LocalPacker::types` follows, and
    /// then the parts of the value.
    pub(super) const TYPED: u8 = 252;
}

/// Packs rows that only this instance can unpack.
#[derive(Default)]
pub(crate) struct LocalPacker {
    types: Vec<SqlType>,
}

impl LocalPacker {
    /// Appends `row` to `output`.
    pub(crate) fn pack_row(&mut self, row: &[SqlValue], output: &mut Vec<u8>) {
        let mut packer = ValuePacker { output, known: Vec::new() };
        row.iter().for_each(|value| self.write_value(value, &mut packer));
    }

    /// Replaces `row` with the values in `bytes`.
    pub(crate) fn unpack_row(&self, bytes: &[u8], row: &mut Vec<SqlValue>) -> SqlResult<()> {
        let mut unpacker = ValueUnpacker { reader: ByteReader(bytes), known: Vec::new() };
        row.clear();
        while !unpacker.reader.0.is_empty() {
            row.push(self.read_value(&mut unpacker)?);
        }
        Ok(())
    }

    /// Writes the tag `TYPED` and the index of `written`, which is added to `types` if it is new.
    fn write_type(&mut self, written: SqlType, packer: &mut ValuePacker<'_>) {
        let known = self.types.iter().position(|known| match (known, &written) {
            (SqlType::Row(a), SqlType::Row(b)) if Arc::ptr_eq(a, b) => true,
            _ => is_same_type(known, &written),
        });
        packer.output.push(local_tag::TYPED);
        packer.write_count(known.unwrap_or(self.types.len()));
        if known.is_none() {
            self.types.push(written);
        }
    }

    fn write_values(&mut self, values: &[SqlValue], packer: &mut ValuePacker<'_>) {
        packer.write_count(values.len());
        values.iter().for_each(|value| self.write_value(value, packer));
    }

    /// Writes `value` with a local tag if it needs one, and otherwise in the ordinary packed
    /// format.
    fn write_value(&mut self, value: &SqlValue, packer: &mut ValuePacker<'_>) {
        match value {
            SqlValue::Real(number) => {
                packer.output.push(local_tag::REAL);
                packer.output.extend(number.to_be_bytes());
            }
            SqlValue::Float(number) => {
                packer.output.push(local_tag::FLOAT);
                packer.output.extend(number.to_be_bytes());
            }
            SqlValue::Array(items) if !value.is_catalog_vector() => {
                packer.write_integer(local_tag::ARRAY, value.lower_bound());
                self.write_values(items, packer);
            }
            SqlValue::Enum(enum_type, position) => {
                self.write_type(SqlType::Enum(enum_type.clone()), packer);
                packer.write_count(*position);
            }
            SqlValue::Row(row_type, fields) => {
                self.write_type(SqlType::Row(row_type.clone()), packer);
                self.write_values(fields, packer);
            }
            SqlValue::Structured(structured) if structured.text_query.is_none() => {
                self.write_type(SqlType::Structured(structured.kind), packer);
                packer.write_bytes(structured.text.as_bytes());
                self.write_values(&structured.parts, packer);
            }
            _ => packer.write_value(value),
        }
    }

    fn read_values(&self, unpacker: &mut ValueUnpacker<'_>) -> SqlResult<Vec<SqlValue>> {
        unpacker.read_list(|unpacker| self.read_value(unpacker))
    }

    fn read_value(&self, unpacker: &mut ValueUnpacker<'_>) -> SqlResult<SqlValue> {
        if unpacker.reader.0.first().is_none_or(|tag| *tag < local_tag::TYPED) {
            // `TYPED` is the lowest local tag, so this value is in the ordinary packed format.
            return unpacker.read_value(0);
        }
        Ok(match unpacker.reader.read_u8()? {
            local_tag::REAL => SqlValue::Real(f32::from_be_bytes(unpacker.reader.read_array()?)),
            local_tag::FLOAT => SqlValue::Float(f64::from_be_bytes(unpacker.reader.read_array()?)),
            local_tag::ARRAY => {
                SqlValue::array_from(unpacker.reader.read_i64()?, self.read_values(unpacker)?)
            }
            _ => match self.types.get(unpacker.reader.read_u32()? as usize) {
                Some(SqlType::Enum(enum_type)) => {
                    SqlValue::Enum(enum_type.clone(), unpacker.reader.read_u32()? as usize)
                }
                Some(SqlType::Row(row_type)) => {
                    SqlValue::row(row_type, self.read_values(unpacker)?)
                }
                Some(SqlType::Structured(kind)) => {
                    SqlValue::Structured(Arc::new(StructuredValue {
                        kind: *kind,
                        text: unpacker.read_text()?.to_owned(),
                        parts: self.read_values(unpacker)?,
                        text_query: None,
                    }))
                }
                _ => return Err(report_invalid_format()),
            },
        })
    }
}
