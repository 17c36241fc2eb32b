//! The document engine: a replicated state machine on RocksDB. It is deterministic and synchronous,
//! and never uses the network, a clock or randomness. Callers supply timestamps, IDs and keys.
//!
//! A write passes through [`prepare`] (on any node, in parallel), [`decide`] (on the leader,
//! serially), the Raft log, and [`Engine::apply`] (identically on every node). Reads use a
//! [`StateView`], which is a consistent snapshot.

pub mod apply;
pub mod audit_chain;
mod body;
mod catalog;
pub mod column_changes;
pub mod credential;
mod date_time;
pub mod decide;
pub mod delayed_jobs;
mod derived_cache;
mod document_cache;
mod engine;
mod error;
mod event_revisions;
mod exact;
pub mod field_access;
pub mod file_fields;
pub mod filter;
#[doc(hidden)]
pub mod fuzzing;
mod garbage_collection;
pub mod ids;
pub mod index;
mod index_usage;
pub mod json;
pub mod kv;
pub mod levels;
mod limits;
mod maps;
mod matcher;
pub mod order;
mod packed_keys;
pub mod patch;
pub mod planted;
pub mod policy;
pub mod prepare;
pub mod projection;
mod ranges;
mod scan_threads;
pub mod schedule;
pub mod schema;
mod shared_folder;
pub mod snapshots;
pub mod sql;
mod state;
mod state_dir;
#[cfg(test)]
mod testing;
mod time;
pub mod update;
pub mod view;
pub mod work;

pub use body::BodyHeader;
pub use catalog::{API_KEYS_NAME, Catalog};
pub use date_time::InCollection;
pub use engine::{CheckpointContents, Engine, PairVisitor, StateLoader};
pub use error::Error;
pub use limits::Limits;
pub use matcher::FilterMatcher;
pub use ranges::RangeSet;
pub use scan_threads::{begin_helper_thread, is_helper_thread};
pub use shared_folder::SharedFolder;
pub use time::rfc3339;
pub use view::StateView;

pub use aerodb_search as search;
