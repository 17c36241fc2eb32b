//! A batch of the rows of `COPY FROM`: their type, and then the packed fields of each row.

use std::sync::Arc;

use super::{ValuePacker, ValueUnpacker, value_tag};
use crate::base::{ConversionCharge, SqlResult};
use crate::value::stored::decoder::decode_number;
use crate::value::wire::reader::{ByteReader, report_invalid_format};
use crate::value::wire::{ValueDecoder, WireFormat, decode_utf8};
use crate::value::{JsonValue, RowType, SqlType, SqlValue, StructuredType};

/// Longer JSON is decoded, which checks its size in memory against the limit.
const UNDECODED_JSON_BYTES_MAX: usize = 16 << 10;

/// Reads an integer or a short `numeric` in plain decimal form.
fn parse_number(bytes: &[u8], value_type: &SqlType) -> Option<SqlValue> {
    match value_type {
        SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric(_) => {
            decode_number(bytes, value_type)
        }
        _ => None,
    }
}

/// A batch under construction.
pub struct CopyBatch {
    bytes: Vec<u8>,
    /// The enum and row types that have been written.
    known: Vec<SqlType>,
}

impl CopyBatch {
    /// Creates a batch without rows.
    pub fn new(row_type: &Arc<RowType>) -> Self {
        let mut batch = Self { bytes: Vec::new(), known: Vec::new() };
        batch.pack(|packer| packer.write_type(&SqlType::Row(row_type.clone())));
        batch
    }

    /// The packed form.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    fn pack(&mut self, write: impl FnOnce(&mut ValuePacker<'_>)) {
        let known = std::mem::take(&mut self.known);
        let mut packer = ValuePacker { output: &mut self.bytes, known };
        write(&mut packer);
        self.known = packer.known;
    }

    fn push_text(&mut self, bytes: &[u8], charge: ConversionCharge<'_>) -> SqlResult<()> {
        charge(decode_utf8(bytes)?.len())?;
        self.pack(|packer| {
            packer.output.push(value_tag::TEXT);
            packer.write_bytes(bytes);
        });
        Ok(())
    }

    /// Adds the next field, as [`ValueDecoder::decode`] reads it. Strings and JSON are only
    /// validated, because they are packed as text.
    pub fn push_field(
        &mut self,
        decoder: &ValueDecoder,
        field: Option<&[u8]>,
        value_type: &SqlType,
        format: WireFormat,
        charge: ConversionCharge<'_>,
    ) -> SqlResult<()> {
        match (field, value_type, format) {
            (Some(bytes), SqlType::Text, WireFormat::Text) => self.push_text(bytes, charge)?,
            (Some(bytes), SqlType::Varchar(length), WireFormat::Text)
                if bytes.len() <= *length as usize =>
            {
                self.push_text(bytes, charge)?;
            }
            (
                Some(bytes),
                SqlType::Structured(StructuredType::Char(Some(length))),
                WireFormat::Text,
            ) if bytes.len() <= *length as usize => {
                let spaces = *length as usize - decode_utf8(bytes)?.chars().count();
                charge(bytes.len() + spaces)?;
                self.pack(|packer| {
                    packer.output.push(value_tag::PADDED_TEXT);
                    packer.write_count(bytes.len() + spaces);
                    packer.output.extend_from_slice(bytes);
                    packer.output.extend(std::iter::repeat_n(b' ', spaces));
                });
            }
            (Some(bytes), _, WireFormat::Text)
                if let Some(number) = parse_number(bytes, value_type) =>
            {
                self.pack(|packer| packer.write_value(&number));
            }
            (Some(bytes), SqlType::Jsonb, WireFormat::Text)
                if bytes.len() <= UNDECODED_JSON_BYTES_MAX
                    && str::from_utf8(bytes).is_ok_and(JsonValue::is_valid) =>
            {
                self.pack(|packer| {
                    packer.output.push(value_tag::JSONB);
                    packer.write_bytes(bytes);
                });
            }
            _ => {
                let value = decoder.decode(field, value_type, format, charge)?;
                self.pack(|packer| packer.write_value(&value));
            }
        }
        Ok(())
    }
}

/// Reads the fields of a [`CopyBatch`].
pub(crate) struct CopyBatchReader<'a>(ValueUnpacker<'a>);

impl<'a> CopyBatchReader<'a> {
    /// Returns the reader, and the type of its rows.
    pub(crate) fn open(bytes: &'a [u8]) -> SqlResult<(Self, Arc<RowType>)> {
        let mut unpacker = ValueUnpacker { reader: ByteReader(bytes), known: Vec::new() };
        match unpacker.read_type(0)? {
            SqlType::Row(row_type) if !row_type.fields().is_empty() => {
                Ok((Self(unpacker), row_type))
            }
            _ => Err(report_invalid_format()),
        }
    }

    pub(crate) fn has_fields(&self) -> bool {
        !self.0.reader.0.is_empty()
    }

    pub(crate) fn read_field(&mut self) -> SqlResult<SqlValue> {
        self.0.read_value(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::limit_conversion;
    use crate::value::SessionZone;

    #[test]
    fn fields_and_errors_equal_those_of_the_decoder() {
        let decoder = ValueDecoder { zone: SessionZone::default(), now_micros: 0 };
        let fields: [&[u8]; 18] = [
            "ä ".as_bytes(),
            b"-2147483649",
            b"+1     ",
            b"",
            b"7",
            b"007.50",
            b"-.5",
            b"-0.0",
            b"1.005",
            b"100",
            b".",
            b"\xff",
            b"\"a\0\"",
            br#" {"b": [1.50, null, true], "a": "\u00e4", "b": {}} "#,
            br#"{"\u0000": 1}"#,
            b"[1,]",
            b"[1e999999]",
            b"{} x",
        ];
        for value_type in [
            SqlType::Text,
            SqlType::Jsonb,
            SqlType::Int4,
            SqlType::Int8,
            SqlType::Numeric(None),
            SqlType::Numeric(Some((4, 2))),
            SqlType::Varchar(4),
            SqlType::Structured(StructuredType::Char(Some(4))),
        ] {
            let row_type = RowType::new(vec![("a".to_owned(), value_type.clone())]).unwrap();
            for field in fields.into_iter().map(Some).chain([None]) {
                let mut charge = limit_conversion();
                let mut batch = CopyBatch::new(&row_type);
                let format = WireFormat::Text;
                let pushed = batch.push_field(&decoder, field, &value_type, format, &mut charge);
                let (mut reader, _) = CopyBatchReader::open(batch.as_bytes()).unwrap();
                let read = pushed.map(|()| reader.read_field().unwrap());
                let decoded = decoder.decode(field, &value_type, format, &mut charge);
                // Equality ignores the padding of `char(n)`.
                assert_eq!(
                    read.as_ref().ok().map(SqlValue::to_string),
                    decoded.as_ref().ok().map(SqlValue::to_string)
                );
                assert_eq!(
                    read.map_err(|it| it.message.clone()),
                    decoded.map_err(|it| it.message.clone())
                );
                assert!(!reader.has_fields());
            }
        }
    }
}
