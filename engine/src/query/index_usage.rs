//! Tracks index usage on this node, so that operators can find unused indexes.

use std::collections::HashMap;

use parking_lot::Mutex;

/// The number of queries that used each index since the state was opened, by collection and index.
/// Kept in memory only, at a few bytes per index.
#[derive(Debug, Default)]
pub(crate) struct IndexUsage(Mutex<HashMap<(u32, u32), u64>>);

impl IndexUsage {
    /// Counts a query that used `index`.
    pub(crate) fn record_use(&self, collection: u32, index: u32) {
        *self.0.lock().entry((collection, index)).or_default() += 1;
    }

    pub(crate) fn use_count(&self, collection: u32, index: u32) -> u64 {
        self.0.lock().get(&(collection, index)).copied().unwrap_or(0)
    }
}
