//! Adds, renames and drops the columns of a table without rewriting its rows.
//!
//! The collection's record lists the changes with their revisions. Every reader passes stored
//! versions through [`upgrade_body`], so that all other code sees only the current columns.
//! `docs/design/sql.md` describes the design.
//!
//! A [`ColumnChange`] renames the field `from` to `to`. An empty `from` adds a column, and an empty
//! `to` drops one.

mod definitions;
mod dropped_values;

use aerodb_proto::{Collection, ColumnChange};

use crate::document::body::BodyHeader;
use crate::document::json::{self, write_string};
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, PackedView, RecordBody};
use crate::storage::state::packed_row::RowPacker;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::row_cell::RowCell;

pub use definitions::{ColumnChangeError, change_columns};
pub(crate) use dropped_values::DroppedValues;

/// The maximum number of changes in a collection's record. Reading a row that is older than all of
/// them applies each one.
pub const COLUMN_CHANGES_MAX: usize = 1_600;
/// The maximum total size of those changes, including the values of added columns.
pub const COLUMN_CHANGES_BYTES_MAX: usize = 256 << 10;
/// The capacity that a converted row reserves for longer names.
const RENAME_RESERVE_BYTES: usize = 64;

/// Whether `change` affects how stored rows are read. Adding a column without a value does not,
/// because the field is simply absent.
pub fn alters_rows(change: &ColumnChange) -> bool {
    !change.from.is_empty() || !change.value.is_empty()
}

/// The changes that were made after a version was written.
#[derive(Clone, Copy)]
struct LaterChanges<'c> {
    changes: &'c [ColumnChange],
    /// The revision of the version.
    revision: u64,
}

impl<'c> LaterChanges<'c> {
    fn new(all: &'c [ColumnChange], revision: u64) -> Self {
        Self { changes: &all[all.partition_point(|it| it.revision <= revision)..], revision }
    }

    /// Whether `change` affects this document version. `first_revision` is 0, except in a change
    /// that reverts another, which applies only to versions written since that other change.
    fn applies(self, change: &ColumnChange) -> bool {
        change.first_revision <= self.revision && alters_rows(change)
    }

    /// Returns `None` if `field` was dropped or overwritten, `Some(None)` if it keeps its name, and
    /// `Some(Some(name))` if it was renamed.
    #[inline]
    fn map_field_name(self, field: &[u8]) -> Option<Option<&'c str>> {
        let mut renamed: Option<&'c str> = None;
        for change in self.changes {
            let (from, to) = (change.from.as_bytes(), change.to.as_bytes());
            let name = renamed.map_or(field, str::as_bytes);
            if (from == name || to == name) && !name.is_empty() && self.applies(change) {
                if from != name || to.is_empty() {
                    return None;
                }
                renamed = Some(change.to.as_str());
            }
        }
        Some(renamed)
    }

    /// The current name and the JSON value of each added column.
    fn list_added(self) -> impl Iterator<Item = (&'c str, &'c [u8])> + Clone {
        self.changes.iter().enumerate().filter_map(move |(at, change)| {
            if !change.from.is_empty() || !self.applies(change) {
                return None;
            }
            let rest = Self { changes: &self.changes[at + 1..], ..self };
            let renamed = rest.map_field_name(change.to.as_bytes())?;
            Some((renamed.unwrap_or(change.to.as_str()), &change.value[..]))
        })
    }
}

/// The current name of the field that was called `field` at `revision`, or `None` if it was
/// dropped.
pub fn follow_field<'a>(
    collection: &'a Collection,
    field: &'a str,
    revision: u64,
) -> Option<&'a str> {
    let renamed =
        LaterChanges::new(&collection.column_changes, revision).map_field_name(field.as_bytes());
    Some(renamed?.unwrap_or(field))
}

/// Converts a version that was written at `revision` to the current columns. Returns `None` if
/// there are no later `changes`.
#[inline]
pub(crate) fn upgrade_body(
    changes: &[ColumnChange],
    revision: u64,
    body: BodyView<'_>,
) -> Result<Option<RecordBody>, Error> {
    if changes.last().is_none_or(|last| last.revision <= revision) {
        return Ok(None);
    }
    let later = LaterChanges::new(changes, revision);
    edit_fields(body, |name| later.map_field_name(name), later.list_added()).map(Some)
}

/// Applies [`upgrade_body`] to a decoded version.
#[inline]
pub(crate) fn upgrade_record(
    changes: &[ColumnChange],
    record: &mut DocumentRecord,
) -> Result<(), Error> {
    if !changes.is_empty()
        && let Some(body) = upgrade_body(changes, record.revision, record.body.view())?
    {
        record.body = body;
    }
    Ok(())
}

/// Copies `stored` and appends the `added` fields. `map_name` drops, keeps or renames each stored
/// field, as [`LaterChanges::map_field_name`] does.
fn edit_fields<'c>(
    stored: BodyView<'_>,
    map_name: impl Fn(&[u8]) -> Option<Option<&'c str>> + Copy,
    added: impl Iterator<Item = (&'c str, &'c [u8])> + Clone,
) -> Result<RecordBody, Error> {
    if let BodyView::Packed(PackedView { id, stamp, row }) = stored {
        let mut packer = RowPacker::new(id, row.field_count() + 1, 0);
        for (slot, name) in row.names().enumerate() {
            match map_name(name) {
                Some(Some(renamed)) => packer.push_copy(renamed.as_bytes(), row, slot),
                Some(None) => packer.push_copy(name, row, slot),
                None => {}
            }
        }
        for (name, value) in added.clone() {
            packer.push(name.as_bytes(), RowCell::Json(value));
        }
        // If a new name cannot be packed, the result is JSON.
        if let Some(row) = packer.finish() {
            return Ok(RecordBody::from_parts(id, stamp, row));
        }
    }
    let growth = added.clone().map(|(name, value)| name.len() + value.len() + r#","":"#.len());
    let body = Vec::with_capacity(stored.len() + growth.sum::<usize>() + RENAME_RESERVE_BYTES);
    let mut body = copy_members(&stored.to_json(), body, map_name)?;
    for (name, value) in added {
        write_member(name, value, &mut body);
    }
    body.push(b'}');
    Ok(body.into())
}

/// Copies the JSON `stored` to the empty buffer `body`, without the closing brace.
fn copy_members<'c>(
    stored: &[u8],
    mut body: Vec<u8>,
    map_name: impl Fn(&[u8]) -> Option<Option<&'c str>>,
) -> Result<Vec<u8>, Error> {
    if let Some(head) = BodyHeader::of(stored) {
        body.extend_from_slice(&stored[..head.end]);
        let scanned = json::each_member(stored, head.end, |member| {
            match map_name(member.name) {
                Some(Some(name)) => write_member(name, member.value, &mut body),
                Some(None) => {
                    body.push(b',');
                    body.extend_from_slice(member.text);
                }
                None => {}
            }
            true
        });
        if scanned.is_some() {
            return Ok(body);
        }
    }
    // Slow path: the ID or a member name contains a JSON escape, so parse the document.
    let document =
        json::parse_row(stored).map_err(|error| Error::malformed("a document", error))?;
    body.clear();
    body.push(b'{');
    for (name, value) in document.as_object().unwrap_or_default() {
        if let Some(renamed) = map_name(name.as_bytes()) {
            write_member(renamed.unwrap_or(name.as_str()), &value.to_bytes(), &mut body);
        }
    }
    Ok(body)
}

fn write_member(name: &str, value: &[u8], body: &mut Vec<u8>) {
    if body.len() > 1 {
        body.push(b',');
    }
    write_string(name, body);
    body.push(b':');
    body.extend_from_slice(value);
}
