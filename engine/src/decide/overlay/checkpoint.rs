//! Saves and restores the overlay (the uncommitted rows and catalog) of an interactive transaction.
//!
//! `ROLLBACK TO SAVEPOINT` normally uses the undo log. DDL rewrites staged rows and discards that
//! log, so a *checkpoint* copies both beforehand.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::write_log::LoggedWrite;
use super::{Overlay, PendingDocument, StagedDocument, WriteLog};
use crate::base::hash_maps::{DocKey, HashMap, IndexMap};
use crate::catalog::Catalog;

/// The memory that is counted for a document or a logged write, besides its body.
pub(super) const RECORD_BYTES: usize = 256;

/// The estimated memory that one version of the catalog does not share with the next.
const CATALOG_VERSION_BYTES: usize = 16 << 10;

/// A copy of an overlay's documents and undo log. It shares their bodies.
pub(in crate::decide) struct OverlayCheckpoint {
    staged: IndexMap<DocKey, StagedDocument>,
    writes: Vec<LoggedWrite>,
    log_generation: u64,
    loaded: HashMap<DocKey, PendingDocument>,
    loaded_tables: BTreeSet<u32>,
    loaded_bytes: usize,
}

/// The staged catalog at a savepoint.
#[derive(Clone)]
pub(in crate::decide) struct CatalogSavepoint {
    catalog: Catalog,
    next_collection_id: u32,
}

impl CatalogSavepoint {
    pub(in crate::decide) fn measure_memory(&self) -> usize {
        CATALOG_VERSION_BYTES
    }
}

impl Overlay {
    /// The approximate memory of the staged and loaded documents.
    pub(in crate::decide) fn measure_memory(&self) -> usize {
        let records = self.staged.len() + self.documents.len() + self.log.writes.len();
        let loaded_bytes = self.detached.as_ref().map_or(0, |state| state.loaded_bytes);
        // Until rows are spilled, deferred checks share them with the overlay.
        let deferred_bytes =
            if self.hidden.is_empty() { 0 } else { self.sql.deferred.measure_memory() };
        let queued_bytes = deferred_bytes + self.messages.measure_memory();
        self.staged_bytes + loaded_bytes + records * RECORD_BYTES + queued_bytes
    }

    /// Copies the documents and the undo log. A savepoint must have started the log already.
    pub(in crate::decide) fn create_checkpoint(&self) -> OverlayCheckpoint {
        let state = self.detached.as_ref();
        OverlayCheckpoint {
            staged: self.staged.clone(),
            writes: self.log.writes.clone(),
            log_generation: self.log.generation,
            loaded: self.documents.clone(),
            loaded_tables: state.map(|it| it.loaded_tables.clone()).unwrap_or_default(),
            loaded_bytes: state.map_or(0, |it| it.loaded_bytes),
        }
    }

    /// Makes the savepoints from before `checkpoint` valid again. A rollback to one must follow.
    pub(in crate::decide) fn restore_checkpoint(&mut self, checkpoint: OverlayCheckpoint) {
        self.staged = checkpoint.staged;
        self.log = WriteLog::default();
        self.log.is_started = true;
        self.log.writes = checkpoint.writes;
        self.log.generation = checkpoint.log_generation;
        self.documents = checkpoint.loaded;
        if let Some(state) = &mut self.detached {
            state.loaded_tables = checkpoint.loaded_tables;
            state.loaded_bytes = checkpoint.loaded_bytes;
        }
        self.upgraded_bodies.clear();
        self.staged_progress.clear();
        self.forget_changed_keys();
    }

    pub(in crate::decide) fn has_staged_catalog(&self) -> bool {
        self.staged_catalog.is_some()
    }

    /// Copies the uncommitted catalog. Returns `None` if the transaction has not changed it.
    pub(in crate::decide) fn save_catalog(&self) -> Option<CatalogSavepoint> {
        let catalog = self.staged_catalog.clone()?;
        Some(CatalogSavepoint { catalog, next_collection_id: self.next_collection_id })
    }

    pub(in crate::decide) fn restore_catalog(&mut self, saved: Option<CatalogSavepoint>) {
        self.next_collection_id =
            saved.as_ref().map_or(self.decided_collection_id, |it| it.next_collection_id);
        self.staged_catalog = saved.map(|it| it.catalog);
    }

    /// Adopts the catalog of a newer snapshot. The transaction must have no catalog changes.
    pub(in crate::decide) fn replace_catalog(
        &mut self,
        catalog: Arc<Catalog>,
        next_collection_id: u32,
    ) {
        if !Arc::ptr_eq(&self.catalog, &catalog) {
            self.catalog = catalog;
            self.forget_changed_keys();
        }
        self.next_collection_id = next_collection_id;
        self.decided_collection_id = next_collection_id;
    }
}
