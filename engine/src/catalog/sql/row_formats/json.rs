//! *JSON rows*, the format of SQL tables below feature level 11. Their fields are `Json` cells.
//!
//! A JSON row is an object that starts with a header of system fields, as in
//! `{"id":"7","_revision":1,...,"price":5}`. The other *members* are the columns.

use aerodb_proto::NewDocument;
use smallvec::SmallVec;

use super::StoredCells;
use crate::base::json_string::needs_escapes;
use crate::catalog::sql::rows::is_header;
use crate::catalog::sql::tables::{ID_FIELD, MappedTable};
use crate::document::body::{self, BodyHeader};
use crate::document::json;
use crate::storage::state::body::{RecordBody, RowStamp};
use crate::storage::state::row_cell::RowCell;

/// Returns the JSON row that stores `document`.
pub(super) fn encode(document: &NewDocument, stamp: RowStamp) -> RecordBody {
    body::render(document, stamp.created_ms, stamp.updated_ms, stamp.revision).into()
}

/// Like [`StoredCells::split`].
pub(super) fn split(document: &[u8]) -> Option<StoredCells<'_>> {
    let mut id = None;
    let mut fields = SmallVec::new();
    for (name, json) in json::members_as_text(document)? {
        if name == ID_FIELD {
            id = json.strip_prefix(b"\"").and_then(|rest| rest.strip_suffix(b"\""));
        } else if !is_header(name) {
            fields.push((name.as_bytes(), RowCell::Json(json)));
        }
    }
    Some(StoredCells { id: id.filter(|id| !needs_escapes(id))?, fields })
}

/// Whether the member `name` of `document` is the JSON of `cell`, or is absent if `cell` is.
pub(super) fn has_member(document: &[u8], name: &str, cell: Option<RowCell<'_>>) -> bool {
    let expected = cell.map(|cell| {
        let mut json = Vec::new();
        cell.write_json(&mut json);
        json
    });
    json::member_as_text(document, 0, name) == Some(expected.as_deref())
}

/// The byte range of a column's value in a document.
#[derive(Clone, Copy, Default)]
struct ValueSpan {
    /// The number of the document for which the span is valid.
    document: u64,
    start: usize,
    end: usize,
}

/// Finds the members that store columns. It passes over each row once, and only as far as the
/// columns that are asked for.
#[derive(Default)]
pub(super) struct MemberLocator {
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
}

impl MemberLocator {
    /// Moves to the next document.
    #[inline]
    pub(super) fn begin_row(&mut self) {
        self.document += 1;
        self.position = 0;
        self.expected = 0;
    }

    /// Like [`ColumnLocator::find_cell`](super::ColumnLocator::find_cell).
    #[inline]
    pub(super) fn find_cell<'b>(
        &mut self,
        table: &MappedTable,
        body: &'b [u8],
        at: usize,
    ) -> Option<Option<RowCell<'b>>> {
        Some(match self.find_value(table, body, at)? {
            [] => None,
            value => Some(RowCell::Json(value)),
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
