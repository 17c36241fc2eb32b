//! Caches the foreign key values whose referenced rows a statement has already found and locked, so
//! that a bulk load looks up each distinct value only once.

use std::io::Write;

use super::sides::KeySide;
use super::{ForeignKey, KeyTask};
use crate::catalog::sql::TableKind;
use crate::decide::sql::keys::changes::DocumentChange;
use crate::storage::state::body::BodyView;
use crate::storage::state::row_cell::RowCell;

/// The maximum encoded size of a cached value. Longer values are looked up for each row.
const VALUE_BYTES_MAX: usize = 56;
/// The cache is emptied when it reaches this many values.
const VALUES_MAX: usize = 50_000;

/// A foreign key and the value that a row has in its referencing columns.
#[derive(PartialEq, Eq, Hash)]
struct FoundKey {
    /// The memory address of the [`ForeignKey`], which lives as long as the statement.
    key: usize,
    /// The type, length and content of each column.
    value: [u8; VALUE_BYTES_MAX],
}

impl FoundKey {
    /// Reads the value of `key` from the new version of the row. Returns `None` if it cannot be
    /// cached: the row is not packed, a column is not an integer, UUID, string or `bytea`, or the
    /// value is too long.
    fn read(change: &DocumentChange, key: &ForeignKey) -> Option<Self> {
        let BodyView::Packed(packed) = change.new.as_ref()?.record.body.view() else { return None };
        let mut value = [0; VALUE_BYTES_MAX];
        let mut unused = &mut value[..];
        let mut append = |tag: u8, bytes: &[u8]| {
            unused.write_all(&[tag, u8::try_from(bytes.len()).ok()?]).ok()?;
            unused.write_all(bytes).ok()
        };
        for name in key.referencing.members()?.names() {
            match packed.row.find(name)? {
                RowCell::Int(number) => append(1, &number.to_le_bytes())?,
                RowCell::Uuid(bytes) => append(2, &bytes)?,
                RowCell::Text(text) => append(3, text)?,
                RowCell::Bytes(bytes) => append(4, bytes)?,
                _ => return None,
            }
        }
        Some(Self { key: std::ptr::from_ref(key).addr(), value })
    }
}

/// The foreign key values whose referenced rows are known to exist. It must be cleared whenever a
/// referenced row may have been removed.
#[derive(Default)]
pub(in crate::decide::sql) struct FoundKeys(Option<hashbrown::HashSet<FoundKey>>);

impl FoundKeys {
    /// Whether the row that `change` references through `key` has been found.
    pub(in crate::decide::sql) fn contains(
        &self,
        change: &DocumentChange,
        key: &ForeignKey,
    ) -> bool {
        let Some(found) = &self.0 else { return false };
        FoundKey::read(change, key).is_some_and(|value| found.contains(&value))
    }

    /// Records that the row that `task` references exists. `task` must check the referencing side
    /// of a foreign key.
    pub(super) fn insert(&mut self, task: &KeyTask) {
        // Cache only references to ordinary tables. Built-in functions can change tables such as
        // `vault.secrets` without a statement, which would leave the cache outdated.
        if let KeySide::Columns { table, .. } = &task.key.referenced
            && table.kind != TableKind::Collection
        {
            return;
        }
        let found = self.0.get_or_insert_default();
        if found.len() == VALUES_MAX {
            found.clear();
        }
        found.extend(FoundKey::read(&task.change, &task.key));
    }

    pub(in crate::decide::sql) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(in crate::decide::sql) fn clear(&mut self) {
        self.0 = None;
    }
}
