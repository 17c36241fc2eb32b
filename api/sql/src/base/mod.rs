//! What all other layers use: errors, retries, threads and temporary files.

pub(crate) mod dependencies;
pub(crate) mod errors;
pub(crate) mod planner_threads;
pub(crate) mod retries;
pub(crate) mod shapes;
pub(crate) mod spool;
