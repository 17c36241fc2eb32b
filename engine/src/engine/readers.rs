//! Tells when the readers that were open at some point have finished. Compactions keep what those
//! readers see, and deleting files would take it from them.

use std::sync::{Arc, Weak};

use super::Engine;
use crate::storage::kv::KvStore;

/// The read snapshots that do not include every write up to some point.
pub struct OpenViews {
    /// The sequence number of the last write before that point.
    sequence: u64,
    /// The store that they read. Installing a Raft snapshot replaces it.
    store: Weak<dyn KvStore>,
}

impl OpenViews {
    /// The snapshots of `store` that miss any of its writes so far.
    pub(super) fn of(store: &Arc<dyn KvStore>) -> Self {
        Self { sequence: store.read_sequences().latest, store: Arc::downgrade(store) }
    }

    /// Whether they read `store`.
    pub(super) fn belong_to(&self, store: &Arc<dyn KvStore>) -> bool {
        Weak::ptr_eq(&self.store, &Arc::downgrade(store))
    }
}

impl Engine {
    /// Whether none of `views` reads the current store any more.
    pub fn are_closed(&self, views: &OpenViews) -> bool {
        let current = self.current();
        // The view that readers share stays open until the next write.
        current.forget_view();
        !views.belong_to(&current.store)
            || current.store.read_sequences().seen_by_all >= views.sequence
    }
}
