//! Limits, work budgets, time and small data structures. Nothing here knows about documents.

pub mod disk_budget;
pub(crate) mod exact_sum;
pub(crate) mod hash_maps;
pub(crate) mod json_string;
pub mod levels;
pub(crate) mod limits;
pub(crate) mod packed_keys;
pub mod planted;
pub(crate) mod ranges;
pub mod schedule;
pub(crate) mod shared_bytes;
pub(crate) mod time;
pub(crate) mod vault_key;
pub mod work;
