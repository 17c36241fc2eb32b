//! The phase of a [vacuum](crate::vacuum) that each node runs on its own files.
//!
//! The node deletes expired data, waits until the older *views* (read snapshots) are closed,
//! compacts its files, and records the number of the completed request.

use std::ops::Range;
use std::sync::{Arc, Weak};

use super::Engine;
use super::state_pairs::KEYS_END;
use crate::catalog::vacuum::VacuumScope;
use crate::storage::error::Error;
use crate::storage::kv::{Cf, KvStore, WriteBatch};
use crate::storage::state::{CHANGE, DOC, HISTORY, INDEX, INDEX_HISTORY, META, keys, record};

/// The views that were open when a vacuum had deleted its garbage. Compaction keeps what they see.
pub struct OpenViews {
    token: Weak<()>,
    /// The store that they read. Installing a Raft snapshot replaces it.
    store: Weak<dyn KvStore>,
}

impl OpenViews {
    /// Whether all of them have been dropped.
    pub fn are_closed(&self) -> bool {
        self.token.strong_count() == 0
    }
}

impl Engine {
    /// The latest vacuum request that this node has completed, or 0.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn read_completed_vacuum(&self) -> Result<u64, Error> {
        let stored = self.current().store.get(META, keys::VACUUMED)?;
        Ok(stored.map(|bytes| record::number(&bytes)).transpose()?.unwrap_or(0))
    }

    /// Deletes all expired history and dropped collections. Returns the views that still see them.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn begin_vacuum(&self) -> Result<OpenViews, Error> {
        let store = Arc::downgrade(&self.current().store);
        while self.collect_step()? {}
        let current = self.current();

        // Each view holds a clone of `view_token`. Give later views a new token, so that the old
        // one's reference count falls to zero when the last earlier view closes.
        let token = Arc::downgrade(&current.view_token.swap(Arc::default()));

        // The cached view that readers share holds the old token too.
        current.forget_view();
        Ok(OpenViews { token, store })
    }

    /// Rewrites the files of `scope` without deleted and overwritten values. This can take hours.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn compact(&self, scope: &VacuumScope) -> Result<(), Error> {
        // Keep only the store and `generation`, the guard that keeps its directory from being
        // deleted. Holding the whole state would keep its shared view open.
        let current = self.current();
        let _generation = current.generation.clone();
        let store = current.store.clone();
        drop(current);
        for (family, keys) in list_ranges(scope) {
            store.compact(family, &keys.start, &keys.end)?;
        }
        Ok(())
    }

    /// The approximate size of the files that [`Engine::compact`] rewrites.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn estimate_compaction_bytes(&self, scope: &VacuumScope) -> Result<u64, Error> {
        let snapshot = self.current().store.snapshot();
        let mut bytes = 0;
        for (family, keys) in list_ranges(scope) {
            bytes += snapshot.bytes_between(family, &keys.start, &keys.end)?;
        }
        Ok(bytes)
    }

    /// Records that this node has completed `request`, unless its store was replaced since
    /// [`Engine::begin_vacuum`] returned `views`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn finish_vacuum(&self, request: u64, views: &OpenViews) -> Result<(), Error> {
        let current = self.current();
        if !Weak::ptr_eq(&views.store, &Arc::downgrade(&current.store)) {
            return Ok(());
        }
        let mut batch = WriteBatch::new();
        batch.put(META, keys::VACUUMED, request.to_be_bytes().to_vec());
        current.store.write(batch, false)?;
        Ok(current.store.flush()?)
    }
}

/// The key ranges that can have data of `scope`.
fn list_ranges(scope: &VacuumScope) -> Vec<(Cf, Range<Vec<u8>>)> {
    let all_keys = Vec::new()..KEYS_END.to_vec();
    let collections = match scope {
        VacuumScope::Database => vec![all_keys.clone()],
        VacuumScope::Collections(ids) => {
            ids.iter().map(|&id| keys::collection_prefix(id)..keys::collection_end(id)).collect()
        }
    };
    // The stored outcomes of commands can contain rows.
    let mut ranges = vec![(META, all_keys)];
    for keys in collections {
        ranges.extend([DOC, HISTORY, CHANGE, INDEX, INDEX_HISTORY].map(|it| (it, keys.clone())));
    }
    ranges
}
