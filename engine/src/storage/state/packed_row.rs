//! *Packed rows*, the binary format of SQL rows, in which a value is found by its offset. The
//! format is a lossless encoding of the row's JSON, and reading it needs no catalog.
//!
//! A row consists of a header, the values, the field names, and a *directory* with the type tag and
//! end offset of each value. "Packed rows" in `docs/design/sql.md` has the details.

mod references;

use std::ops::Range;

use bytes::Bytes;
use smallvec::SmallVec;

use super::body::measure_empty_document;
use super::large_value::{LargeValues, ValueReference};
use super::record::corruption_error;
use super::row_cell::{RowCell, count_digits};
use crate::base::json_string::needs_escapes;
use crate::storage::kv::Error;

/// The header has the size of the JSON (4 bytes), the number of fields (2) and the size of an
/// offset (1).
const HEADER_BYTES: usize = 7;
/// Added to the size of an offset if the row has large values.
const HAS_LARGE_VALUES: u8 = 0x80;
/// The capacity that is reserved for each field, besides the content of a string.
const RESERVED_FIELD_BYTES: usize = 28;

const TAG_NULL: u8 = 0;
const TAG_FALSE: u8 = 1;
const TAG_TRUE: u8 = 2;
const TAG_INT: u8 = 3;
const TAG_UUID: u8 = 4;
const TAG_DATE: u8 = 5;
const TAG_TIMESTAMP: u8 = 6;
const TAG_TIMESTAMP_TZ: u8 = 7;
const TAG_TEXT: u8 = 8;
const TAG_JSON: u8 = 9;
const TAG_BYTES: u8 = 10;
const TAG_LARGE: u8 = 11;

/// The valid sizes of a value, by its tag.
static VALUE_BYTES: [Range<usize>; TAG_LARGE as usize + 1] = [
    0..1,                                             // Null
    0..1,                                             // False
    0..1,                                             // True
    0..9,                                             // Integer
    16..17,                                           // UUID
    0..5,                                             // Date
    0..9,                                             // Timestamp
    0..9,                                             // Timestamp with time zone
    0..usize::MAX,                                    // Text
    0..usize::MAX,                                    // JSON
    0..usize::MAX,                                    // Bytes
    ValueReference::BYTES..ValueReference::BYTES + 1, // Large value
];

/// A well-formed packed row. Only the `state` module can access its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PackedRow {
    pub(super) bytes: Bytes,
    values: Option<Box<LargeValues>>,
}

impl PackedRow {
    /// If the row has large values, the caller must attach them before it reads a cell.
    pub(super) fn parse(bytes: Bytes) -> Result<Self, Error> {
        RowView::parse(&bytes)?;
        Ok(Self { bytes, values: None })
    }

    /// Copies a row that has no large values.
    pub(super) fn copy_from(row: RowView<'_>) -> Self {
        Self { bytes: Bytes::copy_from_slice(row.bytes), values: None }
    }

    #[inline]
    pub(crate) fn view(&self) -> RowView<'_> {
        RowView { bytes: &self.bytes, values: self.values.as_deref() }
    }

    #[inline]
    pub(super) fn has_large_values(&self) -> bool {
        self.values.is_some()
    }
}

/// Whether the header of a row announces large values.
#[inline]
pub(super) fn has_large_values(row: &[u8]) -> bool {
    row.get(HEADER_BYTES - 1).is_some_and(|byte| byte & HAS_LARGE_VALUES != 0)
}

/// Writes the row that has `name_block` between the two parts of [`RowView::split_around_names`],
/// which are concatenated in `rest`. Returns `None` if `rest` is too short.
pub(super) fn restore_names(rest: &[u8], name_block: &[u8], row: &mut Vec<u8>) -> Option<()> {
    let header = RowView { bytes: rest.get(..HEADER_BYTES)?, values: None };
    let (values, directory) = rest.split_at(rest.len().checked_sub(header.directory_bytes())?);
    for part in [values, name_block, directory] {
        row.extend_from_slice(part);
    }
    Some(())
}

/// A borrowed packed row. A *slot* is the position of a field in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RowView<'a> {
    pub(super) bytes: &'a [u8],
    values: Option<&'a LargeValues>,
}

impl<'a> RowView<'a> {
    /// Checks the structure once, so that reading a field cannot fail. The result has only the
    /// references of large values.
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, Error> {
        let row = Self { bytes, values: None };
        if row.is_well_formed() { Ok(row) } else { Err(corruption_error("row")) }
    }

    fn is_well_formed(self) -> bool {
        if self.bytes.len() < HEADER_BYTES
            || self.bytes.len() < HEADER_BYTES + self.directory_bytes()
        {
            return false;
        }
        let tag_count = VALUE_BYTES.len() - usize::from(!self.has_large_values());
        let value_bytes = &VALUE_BYTES[..tag_count];
        // A directory entry has one byte for the tag, followed by the offset.
        match self.offset_bytes() {
            1 => self.has_valid_fields::<2>(value_bytes),
            2 => self.has_valid_fields::<3>(value_bytes),
            4 => self.has_valid_fields::<5>(value_bytes),
            _ => false,
        }
    }

    #[inline]
    pub(crate) fn has_large_values(self) -> bool {
        has_large_values(self.bytes)
    }

    /// Checks the tag, size and name of each field. Scans call this for every row, so values and
    /// names share one loop: the CPU can check a value while it waits for the length of the next
    /// name.
    fn has_valid_fields<const ENTRY_BYTES: usize>(self, value_bytes: &[Range<usize>]) -> bool {
        let (content, directory) = self.bytes.split_at(self.bytes.len() - self.directory_bytes());
        let (entries, _) = directory.as_chunks::<ENTRY_BYTES>();
        let mut value_start = HEADER_BYTES;
        let mut name_start = entries.last().map_or(HEADER_BYTES, |entry| read_end(entry));
        for entry in entries {
            let Some(sizes) = value_bytes.get(usize::from(entry[0])) else { return false };
            let Some(name_bytes) = content.get(name_start) else { return false };
            let end = read_end(entry);
            if end < value_start || !sizes.contains(&(end - value_start)) {
                return false;
            }
            value_start = end;
            name_start += 1 + usize::from(*name_bytes);
        }
        name_start == content.len()
    }

    /// The size of the whole document as JSON, if it has this revision.
    #[inline]
    pub(crate) fn measure_json(self, revision: u64) -> usize {
        let bytes =
            u32::from_le_bytes([self.bytes[0], self.bytes[1], self.bytes[2], self.bytes[3]]);
        bytes as usize + count_digits(revision)
    }

    /// The total length of the `Bytes` cells inside the row. Their JSON has two digits for each
    /// byte, which `document_bytes_max` counts as one.
    pub(crate) fn count_bytea_bytes(self) -> usize {
        let cells = (0..self.field_count()).map(|slot| self.read_stored(slot));
        cells.filter(|(tag, _)| *tag == TAG_BYTES).map(|(_, bytes)| bytes.len()).sum()
    }

    /// The number of slots.
    #[inline]
    pub fn field_count(self) -> usize {
        usize::from(u16::from_le_bytes([self.bytes[4], self.bytes[5]]))
    }

    #[inline]
    fn offset_bytes(self) -> usize {
        usize::from(self.bytes[6] & !HAS_LARGE_VALUES)
    }

    #[inline]
    fn directory_bytes(self) -> usize {
        self.field_count() * (1 + self.offset_bytes())
    }

    /// Returns the directory entry of `slot`: the tag and the end offset of its value.
    #[inline]
    fn read_entry(self, slot: usize) -> &'a [u8] {
        let entry_bytes = 1 + self.offset_bytes();
        let start = self.bytes.len() - self.directory_bytes() + slot * entry_bytes;
        &self.bytes[start..start + entry_bytes]
    }

    /// The offset of the value in `slot`. For `field_count`, this is the offset of the names.
    #[inline]
    fn find_start(self, slot: usize) -> usize {
        if slot == 0 { HEADER_BYTES } else { read_end(self.read_entry(slot - 1)) }
    }

    /// The encoded field names. Two rows with equal name blocks have each field in the same slot.
    #[inline]
    pub fn name_block(self) -> &'a [u8] {
        &self.bytes[self.find_start(self.field_count())..self.bytes.len() - self.directory_bytes()]
    }

    /// The bytes before the [names](Self::name_block), and those after them.
    pub(super) fn split_around_names(self) -> [&'a [u8]; 2] {
        let directory_start = self.bytes.len() - self.directory_bytes();
        [&self.bytes[..self.find_start(self.field_count())], &self.bytes[directory_start..]]
    }

    /// The name in each slot. None of them needs JSON escapes.
    pub fn names(self) -> impl Iterator<Item = &'a [u8]> {
        let mut unread = self.name_block();
        std::iter::from_fn(move || {
            let (length, rest) = unread.split_first()?;
            let (name, rest) = rest.split_at(usize::from(*length));
            unread = rest;
            Some(name)
        })
    }

    /// The tag and the bytes in `slot`.
    #[inline]
    fn read_stored(self, slot: usize) -> (u8, &'a [u8]) {
        let entry = self.read_entry(slot);
        (entry[0], &self.bytes[self.find_start(slot)..read_end(entry)])
    }

    /// The value in `slot`, which must be below [`Self::field_count`]. A large value is loaded.
    #[inline]
    pub fn read_cell(self, slot: usize) -> RowCell<'a> {
        let (tag, bytes) = self.read_stored(slot);
        match tag {
            TAG_NULL => RowCell::Null,
            TAG_FALSE => RowCell::Bool(false),
            TAG_TRUE => RowCell::Bool(true),
            TAG_INT => RowCell::Int(read_integer(bytes)),
            TAG_UUID => RowCell::Uuid(bytes.try_into().expect("the row is well-formed")),
            TAG_DATE => RowCell::Date(read_integer(bytes)),
            TAG_TIMESTAMP => RowCell::Timestamp(read_integer(bytes)),
            TAG_TIMESTAMP_TZ => RowCell::TimestampTz(read_integer(bytes)),
            TAG_TEXT => RowCell::Text(bytes),
            TAG_BYTES => RowCell::Bytes(bytes),
            TAG_LARGE => self.load_cell(slot),
            _ => RowCell::Json(bytes),
        }
    }

    /// The name and the value of each field.
    pub(crate) fn fields(self) -> impl Iterator<Item = (&'a [u8], RowCell<'a>)> {
        self.names().enumerate().map(move |(slot, name)| (name, self.read_cell(slot)))
    }

    /// The value of `field`, unless it is absent. The ID is not a field.
    pub fn find(self, field: &str) -> Option<RowCell<'a>> {
        self.find_slot(field).map(|slot| self.read_cell(slot))
    }

    #[inline]
    fn find_slot(self, field: &str) -> Option<usize> {
        self.names().position(|name| name == field.as_bytes())
    }
}

/// Reads the end offset from a directory entry.
#[inline]
fn read_end(entry: &[u8]) -> usize {
    match *entry {
        [_, end] => usize::from(end),
        [_, low, high] => usize::from(u16::from_le_bytes([low, high])),
        _ => u32::from_le_bytes([entry[1], entry[2], entry[3], entry[4]]) as usize,
    }
}

/// Decodes an integer that `RowPacker::push_integer` has written.
#[inline]
fn read_integer(bytes: &[u8]) -> i64 {
    let zigzag = bytes.iter().rfold(0_u64, |high, byte| (high << 8) | u64::from(*byte));
    (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed()
}

/// Builds a [`PackedRow`] from its fields, in the order of their JSON.
pub(crate) struct RowPacker<'n> {
    /// Space for the header, and the values so far.
    bytes: Vec<u8>,
    fields: SmallVec<AddedField<'n>, 16>,
    json_bytes: usize,
    values: Option<Box<LargeValues>>,
}

struct AddedField<'n> {
    name: &'n [u8],
    tag: u8,
    end: usize,
}

impl<'n> RowPacker<'n> {
    /// Starts the row of the document `id`. The other arguments only reserve memory.
    pub(crate) fn new(id: &[u8], field_count: usize, string_bytes: usize) -> Self {
        let capacity = HEADER_BYTES + field_count * RESERVED_FIELD_BYTES + string_bytes;
        let mut bytes = Vec::with_capacity(capacity);
        bytes.extend_from_slice(&[0; HEADER_BYTES]);
        let fields = SmallVec::with_capacity(field_count);
        Self { bytes, fields, json_bytes: measure_empty_document(id), values: None }
    }

    pub(crate) fn push(&mut self, name: &'n [u8], cell: RowCell<'_>) {
        self.json_bytes += cell.measure_json();
        match cell {
            RowCell::Null => self.push_bytes(name, TAG_NULL, &[]),
            RowCell::Bool(false) => self.push_bytes(name, TAG_FALSE, &[]),
            RowCell::Bool(true) => self.push_bytes(name, TAG_TRUE, &[]),
            RowCell::Int(number) => self.push_integer(name, TAG_INT, number),
            RowCell::Uuid(uuid) => self.push_bytes(name, TAG_UUID, &uuid),
            RowCell::Date(days) => self.push_integer(name, TAG_DATE, days),
            RowCell::Timestamp(micros) => self.push_integer(name, TAG_TIMESTAMP, micros),
            RowCell::TimestampTz(micros) => self.push_integer(name, TAG_TIMESTAMP_TZ, micros),
            RowCell::Text(text) => self.push_bytes(name, TAG_TEXT, text),
            RowCell::Json(json) => self.push_bytes(name, TAG_JSON, json),
            RowCell::Bytes(bytes) => self.push_bytes(name, TAG_BYTES, bytes),
        }
    }

    /// Adds a field with a JSON value. `write` must append that JSON to the buffer that it is
    /// given.
    pub(crate) fn push_json(&mut self, name: &'n [u8], write: impl FnOnce(&mut Vec<u8>)) {
        self.try_push_json(name, |out| {
            write(out);
            true
        });
    }

    /// Like [`Self::push_json`], but if `write` returns false, this adds nothing and returns false.
    pub(crate) fn try_push_json(
        &mut self,
        name: &'n [u8],
        write: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> bool {
        let start = self.bytes.len();
        if !write(&mut self.bytes) {
            self.bytes.truncate(start);
            return false;
        }
        self.json_bytes += self.bytes.len() - start;
        self.push_bytes(name, TAG_JSON, &[]);
        true
    }

    /// Adds an integer in little-endian zigzag encoding, without its high zero bytes.
    fn push_integer(&mut self, name: &'n [u8], tag: u8, number: i64) {
        let zigzag = ((number << 1) ^ (number >> 63)).cast_unsigned();
        let length = size_of::<u64>() - zigzag.leading_zeros() as usize / 8;
        self.push_bytes(name, tag, &zigzag.to_le_bytes()[..length]);
    }

    /// Appends `value` and ends the field. It counts the name and punctuation toward the size of
    /// the JSON, but the caller must count the value.
    fn push_bytes(&mut self, name: &'n [u8], tag: u8, value: &[u8]) {
        self.bytes.extend_from_slice(value);
        self.fields.push(AddedField { name, tag, end: self.bytes.len() });
        self.json_bytes += r#","":"#.len() + name.len();
    }

    /// Completes the row. Returns `None` if a name needs JSON escapes, or if a size exceeds the
    /// format's limits. Such a row is stored as JSON instead.
    pub(crate) fn finish(self) -> Option<PackedRow> {
        let Self { mut bytes, fields, json_bytes, values } = self;
        let offset_bytes: usize = match u32::try_from(bytes.len()).ok()? {
            0..=0xff => 1,
            0x100..=0xffff => 2,
            _ => 4,
        };
        bytes[..4].copy_from_slice(&u32::try_from(json_bytes).ok()?.to_le_bytes());
        bytes[4..6].copy_from_slice(&u16::try_from(fields.len()).ok()?.to_le_bytes());
        bytes[6] = offset_bytes as u8 | if values.is_some() { HAS_LARGE_VALUES } else { 0 };

        let name_bytes: usize = fields.iter().map(|field| 1 + field.name.len()).sum();
        bytes.reserve_exact(name_bytes + fields.len() * (1 + offset_bytes));
        for field in &fields {
            if needs_escapes(field.name) {
                return None;
            }
            bytes.push(u8::try_from(field.name.len()).ok()?);
            bytes.extend_from_slice(field.name);
        }
        for field in &fields {
            bytes.push(field.tag);
            bytes.extend_from_slice(&field.end.to_le_bytes()[..offset_bytes]);
        }
        // Free the spare capacity beyond the size of the JSON, which is all that memory limits
        // count.
        bytes.shrink_to(json_bytes);
        Some(PackedRow { bytes: bytes.into(), values })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pack(cells: &[RowCell<'_>]) -> PackedRow {
        let mut packer = RowPacker::new(b"x", cells.len(), 0);
        for (name, cell) in b"abcdefghij".chunks(1).zip(cells) {
            packer.push(name, *cell);
        }
        packer.finish().unwrap()
    }

    #[test]
    fn the_stored_format_is_stable() {
        let row = pack(&[RowCell::Int(-2), RowCell::Null, RowCell::Text(b"hi")]);
        assert_eq!(
            &row.bytes[..],
            b"\x82\0\0\0\x03\0\x01\x03hi\x01a\x01b\x01c\x03\x08\0\x08\x08\x0a"
        );
        let row = pack(&[RowCell::Bytes(b"\0\xff")]);
        assert_eq!(&row.bytes[4..], b"\x01\0\x01\0\xff\x01a\x0a\x09");
    }

    #[test]
    fn cells_are_read_back_with_offsets_of_every_size() {
        for length in (230..260).chain(65_510..65_540) {
            let text = vec![b'x'; length];
            let cells = [RowCell::Text(&text), RowCell::Int(i64::MIN), RowCell::Int(0)];
            let row = PackedRow::parse(pack(&cells).bytes).unwrap();
            assert!(row.view().fields().map(|(_, cell)| cell).eq(cells), "{length}");
            assert_eq!(row.view().find("b"), Some(cells[1]));
            assert_eq!(row.view().find("d"), None);
        }
    }

    #[test]
    fn a_damaged_row_is_refused_or_remains_readable() {
        let row = pack(&[RowCell::Uuid([7; 16]), RowCell::Int(i64::MAX), RowCell::Date(3)]);
        for at in 0..row.bytes.len() {
            assert!(RowView::parse(&row.bytes[..at]).is_err(), "{at}");
            for byte in 0..=u8::MAX {
                let mut damaged = row.bytes.to_vec();
                damaged[at] = byte;
                let Ok(view) = RowView::parse(&damaged) else { continue };
                for (_, cell) in view.fields() {
                    let mut json = Vec::new();
                    cell.write_json(&mut json);
                    assert_eq!(json.len(), cell.measure_json());
                }
            }
        }
    }
}
