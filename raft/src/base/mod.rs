//! The foundations that every layer uses: errors, openraft's types, the node's identity, metrics,
//! time and the runtime.

pub(crate) mod applied_position;
pub(crate) mod audit;
pub(crate) mod convert;
pub(crate) mod error;
pub(crate) mod fence;
pub(crate) mod identity;
pub(crate) mod metrics;
pub(crate) mod runtime;
pub(crate) mod start_error;
pub(crate) mod startup_status;
pub(crate) mod time;
pub(crate) mod transaction_metrics;
pub(crate) mod types;
