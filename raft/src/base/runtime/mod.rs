//! The node's execution environment: threads, openraft's async runtime, and machine resources.

pub(crate) mod directory_meter;
pub(crate) mod disk_space;
pub(crate) mod openraft_runtime;
pub(crate) mod process_stats;
pub(crate) mod spawn;
pub(crate) mod temporary_file;

use std::sync::Arc;

/// Fills a buffer with random bytes.
pub type Random = Arc<dyn Fn(&mut [u8]) + Send + Sync>;
