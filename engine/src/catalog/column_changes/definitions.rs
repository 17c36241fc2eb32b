//! Records added, renamed and dropped columns in a collection's catalog record, and renames or
//! rebuilds the affected indexes.

use aerodb_proto::{ChangeColumns, Collection, ColumnChange, Index, IndexState};
use prost::Message;

use super::{COLUMN_CHANGES_BYTES_MAX, COLUMN_CHANGES_MAX, alters_rows};
use crate::catalog::reference_names::name_reference;
use crate::document::index::CompiledIndex;
use crate::document::json::{self, Value};
use crate::storage::error::Error;

/// Why columns cannot be changed.
#[derive(Debug, thiserror::Error)]
pub enum ColumnChangeError {
    /// The list of changes is full.
    #[error(
        "table {0:?} has reached column_changes_max ({COLUMN_CHANGES_MAX} added, renamed or dropped \
         columns, or {COLUMN_CHANGES_BYTES_MAX} bytes of them): change every row, let the history \
         expire and delete older snapshots, or copy the rows to a new table"
    )]
    TooMany(String),
    /// An index definition is corrupted.
    #[error(transparent)]
    Storage(#[from] Error),
}

/// Records the changes of `request` in `collection` at `revision`. An index on a renamed field is
/// updated and keeps its entries. An index on a field whose values change gets a new ID and is
/// rebuilt. Returns the former IDs of the rebuilt indexes.
///
/// # Errors
/// When the list would exceed its limits.
pub fn change_columns(
    collection: &mut Collection,
    request: &ChangeColumns,
    revision: u64,
) -> Result<Vec<u32>, ColumnChangeError> {
    if let Some(name) = &request.id_name {
        collection.id_name.clone_from(name);
    }
    let mut editor = CollectionEditor { collection, revision, cleared: Vec::new() };
    if let Some(since) = request.revert_revision {
        editor.revert(since)?;
    }
    for change in &request.changes {
        editor.adjust_indexes(change)?;
        let change = ColumnChange { revision, first_revision: 0, ..change.clone() };
        editor.collection.column_changes.push(change);
    }
    let CollectionEditor { collection, cleared, .. } = editor;
    let changes = &mut collection.column_changes;
    // Forget the changes that every readable document version already includes.
    changes.retain(|change| change.revision > request.oldest_revision);
    let bytes: usize = changes.iter().map(Message::encoded_len).sum();
    // A pure revert is exempt from the limits: it must always succeed, and never adds more changes
    // than it removes.
    if !request.changes.is_empty()
        && (changes.len() > COLUMN_CHANGES_MAX || bytes > COLUMN_CHANGES_BYTES_MAX)
    {
        return Err(ColumnChangeError::TooMany(collection.name.clone()));
    }
    Ok(cleared)
}

struct CollectionEditor<'c> {
    collection: &'c mut Collection,
    revision: u64,
    /// The former IDs of the rebuilt indexes, whose entries must be deleted.
    cleared: Vec<u32>,
}

impl CollectionEditor<'_> {
    /// Undoes the column changes made after the revision `since`.
    ///
    /// Rows written before a change are still stored in the old layout, so removing the change from
    /// the list restores them. Rows written after it need an inverse change, whose `first_revision`
    /// restricts it to those rows. Ordinary changes have a `first_revision` of 0, and only they are
    /// reverted.
    fn revert(&mut self, since: u64) -> Result<(), Error> {
        let is_reverted =
            |change: &mut ColumnChange| change.revision > since && change.first_revision == 0;
        let reverted: Vec<_> = self.collection.column_changes.extract_if(.., is_reverted).collect();
        for change in reverted.into_iter().rev() {
            // A drop, whose `to` is empty, needs no inverse: later rows do not have the column.
            if change.to.is_empty() {
                self.rebuild_indexes(&change.from)?;
                continue;
            }
            let inverse = ColumnChange {
                from: change.to,
                to: change.from,
                revision: self.revision,
                first_revision: change.revision,
                ..ColumnChange::default()
            };
            self.adjust_indexes(&inverse)?;
            self.collection.column_changes.push(inverse);
        }
        Ok(())
    }

    /// Updates or rebuilds the indexes that `change` affects. A change renames `from` to `to`; an
    /// empty `from` adds a column, and an empty `to` drops one.
    fn adjust_indexes(&mut self, change: &ColumnChange) -> Result<(), Error> {
        let ColumnChange { from, to, .. } = change;
        if !alters_rows(change) {
            return Ok(());
        }
        self.rebuild_indexes(to)?;
        if !from.is_empty() && !to.is_empty() {
            self.rename_field(from, to)?;
        }
        // Rebuild the indexes that still read `from`. After a rename, those are only partial
        // indexes whose filter could not be rewritten.
        self.rebuild_indexes(from)
    }

    /// Restarts the build of each index that reads `field`, under a new ID.
    fn rebuild_indexes(&mut self, field: &str) -> Result<(), Error> {
        if field.is_empty() {
            return Ok(());
        }
        let Collection { indexes, next_index_id, .. } = &mut *self.collection;
        for index in indexes.iter_mut().filter(|index| index.state() != IndexState::Failed) {
            let compiled = CompiledIndex::compile(index.clone())?;
            if compiled.members.names().any(|name| name == field) {
                self.cleared.push(index.id);
                *next_index_id += 1;
                index.id = *next_index_id;
                (index.created_revision, index.ready_revision) = (self.revision, 0);
                index.original_ready_revision = None;
                (index.state, index.lacks_entries) = (IndexState::Building.into(), false);
            }
        }
        Ok(())
    }

    fn rename_field(&mut self, from: &str, to: &str) -> Result<(), Error> {
        let collection = &mut *self.collection;
        if let Some(fields) = &mut collection.date_times {
            rename_sorted_paths(&mut fields.paths, from, to);
        }
        for at in 0..collection.indexes.len() {
            let index = &mut collection.indexes[at];
            let before = index.fields.clone();
            rename_in_index(index, from, to)?;
            // Rename a foreign key's index after its new field, because SQL finds the constraint's
            // name by the index's name.
            if index.reference.is_some() && index.fields != before {
                let path = index.fields.first().map(|it| it.path.clone()).unwrap_or_default();
                index.name.clear();
                let name = name_reference(collection, &path);
                collection.indexes[at].name = name;
            }
        }
        Ok(())
    }
}

fn rename_in_index(index: &mut Index, from: &str, to: &str) -> Result<(), Error> {
    let text_fields = index.text.iter_mut().flat_map(|text| &mut text.fields);
    let paths = index.fields.iter_mut().map(|field| &mut field.path);
    let paths = paths
        .chain(text_fields.map(|field| &mut field.path))
        .chain(index.place.iter_mut().map(|place| &mut place.path))
        .chain(index.vector.iter_mut().map(|vector| &mut vector.path));
    paths.for_each(|path| rename_path(path, from, to));
    rename_sorted_paths(&mut index.date_time_fields, from, to);
    if !index.filter.is_empty() {
        let mut filter = json::parse(&index.filter, &json::STORED)
            .map_err(|error| Error::malformed("the filter of an index", error))?;
        rename_in_filter(&mut filter, from, to);
        index.filter = filter.to_bytes().into();
    }
    Ok(())
}

fn rename_in_filter(filter: &mut Value, from: &str, to: &str) {
    match filter {
        Value::Array(filters) => filters.iter_mut().for_each(|it| rename_in_filter(it, from, to)),
        Value::Object(conditions) => {
            for (key, operand) in conditions {
                if matches!(key.as_str(), "$and" | "$or" | "$nor" | "$not") {
                    rename_in_filter(operand, from, to);
                } else {
                    rename_path(key, from, to);
                }
            }
        }
        _ => {}
    }
}

fn rename_sorted_paths(paths: &mut [String], from: &str, to: &str) {
    paths.iter_mut().for_each(|path| rename_path(path, from, to));
    paths.sort();
}

fn rename_path(path: &mut String, from: &str, to: &str) {
    if path.split('.').next() == Some(from) {
        path.replace_range(..from.len(), to);
    }
}
