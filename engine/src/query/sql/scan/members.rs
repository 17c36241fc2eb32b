//! Finds the stored values of columns. A packed row has them in slots. A JSON row is passed over
//! once, and only as far as the columns that are asked for.
//!
//! A JSON row is an object that starts with a header of system fields, as in
//! `{"id":"7","_revision":1,...,"price":5}`. The other *members* are the columns.

use crate::catalog::sql::tables::MappedTable;
use crate::document::body::BodyHeader;
use crate::document::json;
use crate::storage::state::body::BodyView;
use crate::storage::state::row_cell::RowCell;

/// The byte range of a column's value in a document.
#[derive(Clone, Copy, Default)]
struct ValueSpan {
    /// The number of the document for which the span is valid.
    document: u64,
    start: usize,
    end: usize,
}

/// The state of the pass over the current document.
#[derive(Default)]
pub(super) struct ColumnLocator {
    /// One for each declared column. The first search allocates them.
    spans: Vec<ValueSpan>,
    /// The column that is stored in the header, and so is never expected among the members.
    id_column: Option<usize>,
    /// Whether no field's name needs escapes, so that names can be compared with stored bytes.
    has_plain_names: bool,
    /// The number of the current document. Incrementing it invalidates all spans at once.
    document: u64,
    /// The end of the last member that was passed, or 0 before the header.
    position: usize,
    /// The column that probably comes next, because rows are written in the order of the columns.
    expected: usize,
    /// The names of the latest packed row, which the next one probably shares.
    name_block: Vec<u8>,
    /// The slot of each declared column in rows with these names.
    slots: Vec<Option<usize>>,
}

impl ColumnLocator {
    /// Moves to the next document.
    pub(super) fn begin_document(&mut self, table: &MappedTable, body: &BodyView<'_>) {
        self.document += 1;
        self.position = 0;
        self.expected = 0;
        if let BodyView::Packed(packed) = body
            && (self.slots.is_empty() || self.name_block != packed.row.name_block())
        {
            packed.row.name_block().clone_into(&mut self.name_block);
            self.slots.clear();
            self.slots.resize(table.columns.len(), None);
            for (slot, name) in packed.row.names().enumerate() {
                if let Some(at) = table.find_stored_column(name, slot) {
                    self.slots[at] = Some(slot);
                }
            }
        }
    }

    /// Returns the value of the column with the index `at`, or `Some(None)` if `body` lacks it.
    /// Returns `None` if the caller must parse the document.
    #[inline]
    pub(super) fn find_cell<'b>(
        &mut self,
        table: &MappedTable,
        body: &BodyView<'b>,
        at: usize,
    ) -> Option<Option<RowCell<'b>>> {
        Some(match *body {
            BodyView::Packed(packed) => self.slots[at].map(|slot| packed.row.read_cell(slot)),
            BodyView::Json(json) => match self.find_value(table, json, at)? {
                [] => None,
                value => Some(RowCell::Json(value)),
            },
        })
    }

    /// Returns the JSON of the column with the index `at`, or an empty slice if `body` lacks it.
    /// Returns `None` if this shortcut cannot read the document, and the caller must parse it.
    fn find_value<'b>(
        &mut self,
        table: &MappedTable,
        body: &'b [u8],
        at: usize,
    ) -> Option<&'b [u8]> {
        let columns = &table.columns[..];
        if self.position == 0 {
            self.skip_header(table, body)?;
        }
        let spans = &mut self.spans[..];

        // Read members until the wanted column has a span for this document.
        while spans[at].document != self.document {
            if matches!(self.id_column, Some(id) if id == self.expected) {
                self.expected += 1;
            }
            // Fast path: the next member is the expected column.
            if self.has_plain_names
                && self.expected < columns.len()
                && let Some(value) = json::locate_expected(
                    body,
                    self.position,
                    columns[self.expected].field.as_bytes(),
                )
            {
                spans[self.expected] =
                    ValueSpan { document: self.document, start: value.start, end: value.end };
                self.position = value.end;
                self.expected += 1;
                continue;
            }
            // Otherwise read one member, and search for the column with its name.
            let mut next = None;
            json::each_member(body, self.position, |member| {
                next = Some(member);
                false
            })?;
            let Some(member) = next else { return Some(&[]) };
            // Skip the comma and the member.
            self.position += 1 + member.text.len();
            if let Some(found) = columns.iter().position(|it| it.field.as_bytes() == member.name) {
                let start = self.position - member.value.len();
                spans[found] = ValueSpan { document: self.document, start, end: self.position };
                self.expected = found + 1;
            }
        }
        Some(&body[spans[at].start..spans[at].end])
    }

    /// Moves to the end of the header. The first call also initializes the locator for `table`.
    fn skip_header(&mut self, table: &MappedTable, body: &[u8]) -> Option<()> {
        if self.spans.is_empty() {
            let columns = &table.columns;
            self.spans = vec![ValueSpan::default(); columns.len()];
            self.id_column = table.id_column();
            self.has_plain_names = columns
                .iter()
                .all(|it| memchr::memchr2(b'"', b'\\', it.field.as_bytes()).is_none());
        }
        self.position = BodyHeader::of(body)?.end;
        Some(())
    }
}
