//! Adds, renames and drops the columns of a table without rewriting its rows.
//!
//! The collection's record lists the changes with their revisions. Every reader passes stored
//! versions through [`upgrade_body`], so that all other code sees only the current columns.
//! `docs/design/sql.md` describes the design.

mod definitions;

use aerodb_proto::{Collection, ColumnChange};

use crate::error::Error;
use crate::json::{self, write_string};
use crate::state::record::DocumentRecord;

pub use definitions::{ColumnChangeError, change_columns};

/// The changes that a collection's record holds. A read of a row that is older than all of them
/// goes through each.
pub const COLUMN_CHANGES_MAX: usize = 1_600;
/// Their size, including the values of added columns.
pub const COLUMN_CHANGES_BYTES_MAX: usize = 256 << 10;

/// Whether `change` alters any version. An added column without a value is simply absent.
pub fn alters_rows(change: &ColumnChange) -> bool {
    !change.from.is_empty() || !change.value.is_empty()
}

/// The changes that alter a version which was written at `revision`, in order.
fn list_applicable(changes: &[ColumnChange], revision: u64) -> impl Iterator<Item = &ColumnChange> {
    let later = &changes[changes.partition_point(|change| change.revision <= revision)..];
    later.iter().filter(move |change| change.first_revision <= revision && alters_rows(change))
}

/// The field that now serves what `field` held at `revision`. `None` if its column was dropped.
pub fn follow_field<'a>(
    collection: &'a Collection,
    field: &'a str,
    revision: u64,
) -> Option<&'a str> {
    list_applicable(&collection.column_changes, revision).try_fold(field, |field, change| {
        if change.from == field {
            Some(change.to.as_str()).filter(|to| !to.is_empty())
        } else {
            (change.to != field).then_some(field)
        }
    })
}

/// The JSON of a version that was written at `revision`, with the columns that `changes` leave.
/// `None` if no change applies to it.
#[inline]
pub(crate) fn upgrade_body(
    changes: &[ColumnChange],
    revision: u64,
    body: &[u8],
) -> Result<Option<Vec<u8>>, Error> {
    if changes.last().is_none_or(|last| last.revision <= revision) {
        return Ok(None);
    }
    let changes = list_applicable(changes, revision);
    if let Some(members) = json::members_as_text(body) {
        return Ok(Some(write_upgraded(members, changes, body.len())));
    }
    // A name has an escape.
    let document =
        json::parse(body, &json::STORED).map_err(|error| Error::malformed("a document", error))?;
    let members = document.as_object().unwrap_or_default().iter();
    let members: Vec<_> = members.map(|(name, value)| (name, value.to_bytes())).collect();
    let members = members.iter().map(|(name, value)| (name.as_str(), value.as_slice())).collect();
    Ok(Some(write_upgraded(members, changes, body.len())))
}

/// Applies [`upgrade_body`] to a decoded version.
#[inline]
pub(crate) fn upgrade_record(
    changes: &[ColumnChange],
    record: &mut DocumentRecord,
) -> Result<(), Error> {
    if let Some(body) = upgrade_body(changes, record.revision, &record.body)? {
        record.body = body.into();
    }
    Ok(())
}

fn write_upgraded<'a, 'c: 'a>(
    mut members: Vec<(&'a str, &'a [u8])>,
    changes: impl Iterator<Item = &'c ColumnChange>,
    mut capacity: usize,
) -> Vec<u8> {
    for ColumnChange { from, to, value, .. } in changes {
        capacity += to.len() + value.len() + r#","":"#.len();
        let discarded = if to.is_empty() { from } else { to };
        members.retain(|(name, _)| *name != discarded.as_str());
        if from.is_empty() {
            members.push((to.as_str(), &value[..]));
        } else if let Some(member) = members.iter_mut().find(|(name, _)| *name == from.as_str()) {
            member.0 = to.as_str();
        }
    }
    let mut body = Vec::with_capacity(capacity);
    body.push(b'{');
    for (name, value) in members {
        if body.len() > 1 {
            body.push(b',');
        }
        write_string(name, &mut body);
        body.push(b':');
        body.extend_from_slice(value);
    }
    body.push(b'}');
    body
}
