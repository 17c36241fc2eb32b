//! Reads from a consistent snapshot: planning, scans, SQL and the evaluation of policies.

pub(crate) mod derived_cache;
pub(crate) mod engine_state;
pub(crate) mod entry_sorter;
pub(crate) mod index_usage;
pub(crate) mod predicates;
pub(crate) mod scan_threads;
pub mod sql;
pub mod view;
