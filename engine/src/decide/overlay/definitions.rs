//! The overlay's support for DDL inside a transaction: loads a table's rows to validate new
//! constraints, and discards the state that a catalog change invalidates.
//!
//! The *overlay* holds changes that are not in the store yet. *Staged* documents are the current
//! transaction's writes. *Pending* documents lie between those and the store.

use std::collections::BTreeMap;

use aerodb_proto::Collection;

use super::spill::measure_body;
use super::{Overlay, PendingDocument, WriteLog};
use crate::catalog::Catalog;
use crate::catalog::column_changes::upgrade_record;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::document::index::CompiledIndex;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{self, DOC, META, keys};

impl Overlay {
    /// The catalog before the current command.
    pub(in crate::decide) fn decided_catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub(in crate::decide) fn take_staged_catalog(&mut self) -> Option<Catalog> {
        self.staged_catalog.take()
    }

    /// Whether the current command has created `index`, so that the store has no entries for it.
    #[inline]
    pub(in crate::decide) fn is_new_index(&self, collection: u32, index: &CompiledIndex) -> bool {
        // Despite its name, `next_index_id` is the last ID that was assigned.
        self.staged_catalog.is_some()
            && self
                .catalog
                .by_id(collection)
                .is_none_or(|decided| index.definition.id > decided.next_index_id)
    }

    /// Whether the stored version of a document is missing from `index`, because that is new. In a
    /// marked table, only the loaded rows are.
    #[inline]
    pub(in crate::decide) fn lacks_stored_entries(
        &self,
        collection: u32,
        id: &str,
        index: &CompiledIndex,
    ) -> bool {
        self.is_new_index(collection, index)
            && (!self.hidden.has_marked(collection) || self.is_pending(collection, id))
    }

    pub(in crate::decide) fn count_loaded(&self) -> usize {
        self.documents.len()
    }

    /// The number of a collection's documents in the applied state.
    pub(in crate::decide) fn count_applied(&self, collection: u32) -> Result<u64, Error> {
        let applied = self.snapshot();
        Ok(state::collection_counts(&|key| applied.get(META, key), collection)?.documents)
    }

    /// Loads all stored rows of a table into the worker's overlay, as pending documents. Lookups
    /// compute the index entries of those, so they then work in an index that is not stored yet.
    pub(in crate::decide) fn load_rows(&mut self, table: &Collection) -> Result<(), DecideError> {
        let count = self.count_applied(table.id)?;
        let snapshot = self.snapshot();
        let Some(state) = &mut self.detached else {
            return Err(refusal("internal", "only a detached run can load a table").into());
        };
        if !state.loaded_tables.insert(table.id) {
            return Ok(());
        }

        let rows_max = state.limits.large_documents_max;
        let bytes_max = state.limits.large_bytes_max;
        let refuse = || {
            let detail = format!(
                "validating {:?} exceeds a transaction's limit of {rows_max} rows or {bytes_max} \
                 bytes",
                table.name
            );
            Err(refusal("too_large", detail).into())
        };
        if self.documents.len() as u64 + count > rows_max as u64 {
            return refuse();
        }

        let from = keys::collection_prefix(table.id);
        let to = keys::collection_end(table.id);
        let is_reversed = false;
        let mut scan = snapshot.scan(DOC, &from, &to, is_reversed);
        while let Some((key, value)) = scan.next().map_err(Error::from)? {
            let id = String::from_utf8(keys::doc_id(key).to_vec())
                .map_err(|error| Error::malformed("an id", error))?;
            let mut row = DocumentRecord::decode_pair(&*snapshot, key, value.to_vec())
                .map_err(Error::from)?;
            upgrade_record(&table.column_changes, &mut row)?;
            state.loaded_bytes += row.body.len();
            if state.loaded_bytes > bytes_max {
                return refuse();
            }
            // `seq` is the log entry that wrote a pending document. A loaded row needs none.
            let pending = PendingDocument { seq: 0, revision: row.revision, document: Some(row) };
            self.documents.insert((table.id, id), pending);
        }
        self.forget_changed_keys();
        Ok(())
    }

    /// The current rows of a loaded table, by ID.
    pub(in crate::decide) fn list_rows(&self, table: u32) -> BTreeMap<&str, &DocumentRecord> {
        // Every loaded row has a revision above 0. Staged versions take precedence, and are `None`
        // for deleted rows.
        let stored = self.pending_since(table, 0).filter(|(id, _)| !self.is_staged(table, id));
        let staged = self.staged.iter().filter(|((collection, _), _)| *collection == table);
        let staged = staged.map(|((_, id), staged)| (id.as_str(), staged.now.as_ref()));
        stored.chain(staged).filter_map(|(id, row)| Some((id, row?))).collect()
    }

    /// Drops what the worker's overlay holds for the previous catalog: the rows of dropped tables,
    /// cached index keys, and the undo log. No savepoint may be open.
    pub(in crate::decide) fn forget_former_catalog(&mut self) {
        let catalog = self.staged_catalog.as_ref().unwrap_or(&self.catalog);
        let exists = |id: u32| catalog.by_id(id).is_some_and(|found| found.dropped().is_none());
        self.staged.retain(|(collection, _), _| exists(*collection));
        self.documents.retain(|(collection, _), _| exists(*collection));
        self.staged_bytes = 0;
        for staged in self.staged.values_mut() {
            staged.last_write = None;
            self.staged_bytes +=
                measure_body(staged.base.as_ref()) + measure_body(staged.now.as_ref());
        }
        if let Some(state) = &mut self.detached {
            state.loaded_bytes =
                self.documents.values().map(|it| measure_body(it.document.as_ref())).sum();
        }
        let generation = self.log.generation + 1;
        self.log = WriteLog::default();
        self.log.generation = generation;
        self.upgraded_bodies.clear();
        self.forget_changed_keys();
    }
}
