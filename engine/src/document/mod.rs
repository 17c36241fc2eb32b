//! JSON documents and what can be computed from one: filters, updates, sort keys and index entries.

pub mod audit_chain;
pub(crate) mod body;
pub(crate) mod date_time;
pub mod filter;
pub mod ids;
pub mod index;
pub(crate) mod input;
pub mod json;
pub(crate) mod matcher;
pub mod order;
pub mod patch;
pub mod projection;
pub(crate) mod query_error;
pub(crate) mod sql_values;
pub mod update;
