//! The memory layout of the column cache. Rows are divided into *groups*, and a *chunk* holds one
//! column of one group. A *cell* is one value, and is `None` if its row lacks the field.

use hashbrown::HashMap;

use crate::storage::state::row_cell::RowCell;

/// Represents null in `CellList::Numbers`. A list that contains this number itself uses tagged
/// cells instead.
pub(super) const NULL_NUMBER: i64 = i64::MIN;

const TAG_ABSENT: u8 = 0;
const TAG_NULL: u8 = 1;
const TAG_BOOL: u8 = 2;
const TAG_UUID: u8 = 3;
const TAG_TEXT: u8 = 4;
const TAG_JSON: u8 = 5;
const TAG_INT: u8 = 6;
const TAG_DATE: u8 = 7;
const TAG_TIMESTAMP: u8 = 8;
const TAG_TIMESTAMP_TZ: u8 = 9;
const TAG_BYTES: u8 = 10;

/// Consecutive rows of a table.
pub(super) struct RowGroup {
    pub(super) ids: ColumnChunk,
    /// `None` for the ID column, and for a column that is not cached.
    pub(super) columns: Vec<Option<ColumnChunk>>,
}

impl RowGroup {
    pub(super) fn count_rows(&self) -> usize {
        self.ids.cells.count()
    }

    #[inline]
    pub(super) fn get_id(&self, row: usize) -> &[u8] {
        match self.ids.cells.get(row) {
            Some(RowCell::Text(id)) => id,
            _ => unreachable!("an ID is stored as a string"),
        }
    }

    pub(super) fn count_bytes(&self) -> usize {
        let columns = self.columns.iter().flatten();
        self.ids.count_bytes() + columns.map(ColumnChunk::count_bytes).sum::<usize>()
    }
}

/// One column of a row group.
#[derive(Default)]
pub(super) struct ColumnChunk {
    /// The cell of each row. If `codes` is set, this is the dictionary of distinct cells instead.
    pub(super) cells: CellList,
    /// If the chunk is dictionary-encoded, the position of each row's cell in `cells`.
    pub(super) codes: Option<Vec<u8>>,
}

impl ColumnChunk {
    /// The position of a row's cell in the dictionary, if there is one.
    #[inline]
    pub(super) fn find_code(&self, row: usize) -> Option<usize> {
        self.codes.as_ref().map(|codes| usize::from(codes[row]))
    }

    /// Dictionary-encodes tagged cells that have at most 256 distinct values, and frees unused
    /// capacity. No cell can be added afterwards.
    pub(super) fn compress(&mut self) {
        if let CellList::Tagged(cells) = &self.cells
            && let Some(encoded) = cells.encode_dictionary()
        {
            *self = encoded;
        }
        self.cells.shrink_to_fit();
    }

    pub(super) fn count_bytes(&self) -> usize {
        let cell_bytes = match &self.cells {
            CellList::Numbers { values, .. } => values.capacity() * size_of::<i64>(),
            CellList::Tagged(it) => it.bytes.capacity() + it.ends.capacity() * size_of::<u32>(),
        };
        size_of::<Self>() + cell_bytes + self.codes.as_ref().map_or(0, Vec::capacity)
    }
}

/// The kinds of cells that are an `i64`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum NumberKind {
    Int,
    Date,
    Timestamp,
    TimestampTz,
}

/// Returns the kind and the value of a cell that is an `i64`.
fn split_number(cell: Option<RowCell<'_>>) -> Option<(NumberKind, i64)> {
    match cell? {
        RowCell::Int(number) => Some((NumberKind::Int, number)),
        RowCell::Date(days) => Some((NumberKind::Date, days)),
        RowCell::Timestamp(micros) => Some((NumberKind::Timestamp, micros)),
        RowCell::TimestampTz(micros) => Some((NumberKind::TimestampTz, micros)),
        _ => None,
    }
}

/// The inverse of `split_number`, which also turns `NULL_NUMBER` into null.
#[inline]
fn join_number(kind: Option<NumberKind>, number: i64) -> RowCell<'static> {
    match (kind, number) {
        (None, _) | (_, NULL_NUMBER) => RowCell::Null,
        (Some(NumberKind::Int), _) => RowCell::Int(number),
        (Some(NumberKind::Date), _) => RowCell::Date(number),
        (Some(NumberKind::Timestamp), _) => RowCell::Timestamp(number),
        (Some(NumberKind::TimestampTz), _) => RowCell::TimestampTz(number),
    }
}

/// A list of cells. It is an array of `i64` while all cells are null or numbers of one kind, and
/// switches to tagged cells at the first other one.
pub(super) enum CellList {
    /// `kind` is `None` while all cells are null.
    Numbers {
        kind: Option<NumberKind>,
        values: Vec<i64>,
    },
    Tagged(TaggedCells),
}

impl Default for CellList {
    fn default() -> Self {
        Self::Numbers { kind: None, values: Vec::new() }
    }
}

impl CellList {
    pub(super) fn count(&self) -> usize {
        match self {
            Self::Numbers { values, .. } => values.len(),
            Self::Tagged(cells) => cells.ends.len(),
        }
    }

    #[inline]
    pub(super) fn get(&self, position: usize) -> Option<RowCell<'_>> {
        match self {
            Self::Numbers { kind, values } => Some(join_number(*kind, values[position])),
            Self::Tagged(cells) => cells.get(position),
        }
    }

    pub(super) fn push(&mut self, cell: Option<RowCell<'_>>) {
        let (kind, values) = match self {
            Self::Numbers { kind, values } => (kind, values),
            Self::Tagged(cells) => return cells.push(cell),
        };
        if matches!(cell, Some(RowCell::Null)) {
            values.push(NULL_NUMBER);
        } else if let Some((found, number)) = split_number(cell)
            && number != NULL_NUMBER
            && *kind.get_or_insert(found) == found
        {
            values.push(number);
        } else {
            let mut cells = TaggedCells::default();
            for number in values.iter() {
                cells.push(Some(join_number(*kind, *number)));
            }
            cells.push(cell);
            *self = Self::Tagged(cells);
        }
    }

    /// Frees the unused capacity of tagged cells. It copies them, because an allocator may keep the
    /// whole block when it is shrunk in place.
    pub(super) fn shrink_to_fit(&mut self) {
        if let Self::Tagged(cells) = self {
            *cells = TaggedCells { bytes: cells.bytes.clone(), ends: cells.ends.clone() };
        }
    }
}

/// Cells of any kind, each encoded as a tag and its content.
#[derive(Default)]
pub(super) struct TaggedCells {
    bytes: Vec<u8>,
    /// The end offset of each cell in `bytes`.
    ends: Vec<u32>,
}

impl TaggedCells {
    fn push(&mut self, cell: Option<RowCell<'_>>) {
        let Some(cell) = cell else { return self.append(TAG_ABSENT, &[]) };
        match cell {
            RowCell::Null => self.append(TAG_NULL, &[]),
            RowCell::Bool(value) => self.append(TAG_BOOL, &[u8::from(value)]),
            RowCell::Uuid(uuid) => self.append(TAG_UUID, &uuid),
            RowCell::Text(text) => self.append(TAG_TEXT, text),
            RowCell::Json(json) => self.append(TAG_JSON, json),
            RowCell::Bytes(bytes) => self.append(TAG_BYTES, bytes),
            RowCell::Int(number) => self.append(TAG_INT, &number.to_le_bytes()),
            RowCell::Date(days) => self.append(TAG_DATE, &days.to_le_bytes()),
            RowCell::Timestamp(micros) => self.append(TAG_TIMESTAMP, &micros.to_le_bytes()),
            RowCell::TimestampTz(micros) => self.append(TAG_TIMESTAMP_TZ, &micros.to_le_bytes()),
        }
    }

    fn append(&mut self, tag: u8, content: &[u8]) {
        self.bytes.push(tag);
        self.bytes.extend_from_slice(content);
        self.ends.push(u32::try_from(self.bytes.len()).expect("groups and cells are small"));
    }

    #[inline]
    fn get_encoded(&self, position: usize) -> &[u8] {
        let start = if position == 0 { 0 } else { self.ends[position - 1] as usize };
        &self.bytes[start..self.ends[position] as usize]
    }

    #[inline]
    fn get(&self, position: usize) -> Option<RowCell<'_>> {
        let encoded = self.get_encoded(position);
        let content = &encoded[1..];
        let read_number = || i64::from_le_bytes(content.try_into().expect("the cell is a number"));
        Some(match encoded[0] {
            TAG_NULL => RowCell::Null,
            TAG_BOOL => RowCell::Bool(content[0] != 0),
            TAG_UUID => RowCell::Uuid(content.try_into().expect("the cell is a UUID")),
            TAG_TEXT => RowCell::Text(content),
            TAG_JSON => RowCell::Json(content),
            TAG_BYTES => RowCell::Bytes(content),
            TAG_INT => RowCell::Int(read_number()),
            TAG_DATE => RowCell::Date(read_number()),
            TAG_TIMESTAMP => RowCell::Timestamp(read_number()),
            TAG_TIMESTAMP_TZ => RowCell::TimestampTz(read_number()),
            _ => return None,
        })
    }

    /// Builds a dictionary-encoded chunk. Returns `None` if there are more than 256 distinct cells.
    fn encode_dictionary(&self) -> Option<ColumnChunk> {
        let mut known: HashMap<&[u8], u8> = HashMap::new();
        let mut distinct = Self::default();
        let mut codes = Vec::with_capacity(self.ends.len());
        for position in 0..self.ends.len() {
            let encoded = self.get_encoded(position);
            if let Some(code) = known.get(&encoded) {
                codes.push(*code);
                continue;
            }
            let code = u8::try_from(known.len()).ok()?;
            known.insert(encoded, code);
            distinct.append(encoded[0], &encoded[1..]);
            codes.push(code);
        }
        Some(ColumnChunk { cells: CellList::Tagged(distinct), codes: Some(codes) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_mix_of_cells_is_read_back() {
        let samples = [
            None,
            Some(RowCell::Null),
            Some(RowCell::Bool(true)),
            Some(RowCell::Int(NULL_NUMBER)),
            Some(RowCell::Int(-7)),
            Some(RowCell::Date(-7)),
            Some(RowCell::Timestamp(1)),
            Some(RowCell::TimestampTz(1)),
            Some(RowCell::Uuid([7; 16])),
            Some(RowCell::Text(b"1")),
            Some(RowCell::Json(b"1")),
            Some(RowCell::Bytes(b"1")),
        ];
        for first in samples {
            for second in samples {
                let cells = [first, Some(RowCell::Null), second, first];
                let mut chunk = ColumnChunk::default();
                for cell in cells {
                    chunk.cells.push(cell);
                }
                chunk.compress();
                for (row, cell) in cells.into_iter().enumerate() {
                    let position = chunk.find_code(row).unwrap_or(row);
                    assert_eq!(chunk.cells.get(position), cell);
                }
            }
        }
    }
}
