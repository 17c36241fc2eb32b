//! Node-local observability: log entries ([`records`]) and the history of [`metrics`] are stored on
//! the node, and [`traces`] are exported to a collector.
//!
//! None of this uses the Raft log, because it is needed most when replication has stalled. Requests
//! never wait for it: one thread writes from a bounded queue, and a full disk stops the recording
//! but not the node.

#![allow(clippy::disallowed_methods, reason = "no replicated state depends on these files")]

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

mod log_level;
pub mod metrics;
pub mod records;
pub mod stages;
pub mod traces;

pub use log_level::{LogLevelControl, LogLevelStatus};

/// Writes a whole file, which is there after a power loss, too: the original is removed next.
fn write_synced(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(content)?;
    file.sync_all()
}

/// Whether `file` is still what `path` names: it may have been removed while it is written.
fn is_in_place(file: &File, path: &Path) -> bool {
    let (Ok(open), Ok(named)) = (file.metadata(), fs::metadata(path)) else { return false };
    (open.dev(), open.ino()) == (named.dev(), named.ino())
}

/// Makes `dir` if it was removed; the data folder around it has to be there.
fn make_missing_folder(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
        made => made,
    }
}

/// What a node keeps about itself. Cheap to clone. The default one keeps nothing.
#[derive(Clone, Debug, Default)]
pub struct Telemetry {
    /// Requests, log lines and events.
    pub records: records::RecordLog,
    /// The past of its metrics.
    pub metrics: metrics::MetricHistory,
    /// Which log lines it writes.
    pub log_level: LogLevelControl,
    /// Where its traces are sent.
    pub traces: traces::TraceSender,
}
