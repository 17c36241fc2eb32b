//! The key-value store, the format of the state on disk, and node-local caches of its records.

pub(crate) mod before_mark;
pub(crate) mod dead_bytes;
pub(crate) mod document_cache;
pub(crate) mod error;
pub(crate) mod event_revisions;
pub(crate) mod generations;
pub(crate) mod hidden_events;
pub mod kv;
pub(crate) mod retained_versions;
pub(crate) mod routed_snapshot;
pub(crate) mod row_events;
pub(crate) mod shared_dir;
pub(crate) mod state;
pub(crate) mod state_dir;
