//! The document engine: a replicated state machine on RocksDB. It is deterministic and synchronous,
//! and never uses the network, a clock or randomness. Callers supply timestamps, IDs and keys.
//!
//! A write passes through [`prepare`] (on any node, in parallel), [`decide`] (on the leader,
//! serially), the Raft log, and [`Engine::apply`] (identically on every node). Reads use a
//! [`StateView`], which is a consistent snapshot.
//!
//! Each directory is a layer, which imports only those before it: `base`, `storage`, `document`,
//! `catalog`, `prepare`, `query`, `apply`, `engine`, `decide`.
//!
//! Comments cite the invariants of `ARCHITECTURE.md` as A1 to A10, and the rules of
//! `docs/design/replication.md` as rule 1 to rule 9.

pub mod apply;
mod base;
mod catalog;
pub mod decide;
mod document;
mod engine;
#[doc(hidden)]
pub mod fuzzing;
pub mod prepare;
mod query;
mod storage;
#[cfg(test)]
mod testing;

pub use base::limits::{COLLECTIONS_MAX, Limits};
pub use base::ranges::RangeSet;
pub use base::time::rfc3339;
pub use base::vault_key::VaultKey;
pub use base::{disk_budget, levels, planted, schedule, work};
pub use catalog::{API_KEYS_NAME, Catalog, CollectionProperty, CollectionsById};
pub use catalog::{
    column_changes, column_fields, credential, delayed_jobs, field_access, file_fields, partitions,
    policy, schema, snapshots, vacuum,
};
pub use document::body::BodyHeader;
pub use document::date_time::InCollection;
pub use document::matcher::FilterMatcher;
pub use document::{audit_chain, filter, ids, index, json, order, patch, projection, update};
pub use engine::{
    CheckpointContents, CollectionVersion, CompactionResult, DeadData, Engine, OpenViews,
    PairVisitor, StateLoader, StateSpace, VacuumCursor,
};
pub use query::scan_threads::{begin_helper_thread, is_helper_thread};
pub use query::view::StateView;
pub use query::{sql, view};
pub use storage::error::Error;
pub use storage::kv;
pub use storage::shared_dir::SharedDir;
pub use storage::state::body::{BodyView, PackedBody, PackedView, RecordBody};
pub use storage::state::packed_row::RowView;
pub use storage::state::record::LogRenderer;
pub use storage::state::returned_body::ReturnedBody;
pub use storage::state::row_cell::RowCell;
pub use storage::state::row_run::expand_row_runs;

pub use aerodb_search as search;
pub use aerodb_sql::base::choose_omitted_columns;
