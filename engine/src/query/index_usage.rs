//! Tracks index usage on this node, so that operators can find unused indexes.
//! It also holds the observer of SQL, which has the same lifetime and users.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::query::sql::SqlObserver;

/// The number of queries that used each index since the state was opened, by collection and index.
/// Kept in memory only, at a few bytes per index.
#[derive(Default)]
pub(crate) struct IndexUsage {
    counts: Mutex<HashMap<(u32, u32), u64>>,
    sql_observer: OnceLock<Arc<dyn SqlObserver>>,
    /// Provides the temporary files of queries. Like the observer, it outlives a snapshot install.
    pub(crate) spill_disk: OnceLock<Arc<dyn aerodb_sql::SpoolDisk>>,
}

impl IndexUsage {
    pub(crate) fn observe_sql(&self, observer: Arc<dyn SqlObserver>) {
        self.sql_observer.get_or_init(|| observer);
    }

    pub(crate) fn sql_observer(&self) -> Option<&dyn SqlObserver> {
        Some(&**self.sql_observer.get()?)
    }

    /// Counts a query that used `index`.
    pub(crate) fn record_use(&self, collection: u32, index: u32) {
        *self.counts.lock().entry((collection, index)).or_default() += 1;
    }

    pub(crate) fn use_count(&self, collection: u32, index: u32) -> u64 {
        self.counts.lock().get(&(collection, index)).copied().unwrap_or(0)
    }
}
