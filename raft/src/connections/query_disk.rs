//! Limits and measures the temporary files to which queries spill when they exceed their memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SpoolDisk, SpoolFile, SqlError, SqlResult};
use prometheus::{IntCounter, IntGauge, Registry};

use super::spool_directory::SpoolDirectory;
use crate::base::metrics::register;

/// Provides the files of all queries of a node. Clones share the budget.
#[derive(Clone)]
pub(crate) struct QueryDisk {
    directory: SpoolDirectory,
    bytes_max: u64,
    used_bytes: IntGauge,
    written_bytes: IntCounter,
}

impl QueryDisk {
    pub(crate) fn new(
        directory: SpoolDirectory,
        bytes_max: u64,
        registry: &Registry,
    ) -> prometheus::Result<Self> {
        let used_bytes = IntGauge::new(
            "aerodb_query_temporary_bytes",
            "Size of the temporary files of the SQL queries that are running on this node.",
        )?;
        let written_bytes = IntCounter::new(
            "aerodb_query_temporary_written_bytes_total",
            "Bytes that SQL queries have written to temporary files on this node.",
        )?;
        Ok(Self {
            directory,
            bytes_max,
            used_bytes: register(registry, used_bytes)?,
            written_bytes: register(registry, written_bytes)?,
        })
    }

    /// The gauge of the files' total size.
    pub(crate) fn share_used_bytes(&self) -> IntGauge {
        self.used_bytes.clone()
    }

    fn check_budget(&self) -> SqlResult<()> {
        let limit = self.bytes_max;
        if self.used_bytes.get().cast_unsigned() <= limit {
            return Ok(());
        }
        let message = format!("temporary files of queries exceed query_disk_bytes_max ({limit})");
        let mut error = SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message);
        error.hint = Some("Select fewer rows or columns, or raise the limit.".to_owned());
        Err(error)
    }
}

impl SpoolDisk for QueryDisk {
    fn create_file(&self) -> SqlResult<Arc<dyn SpoolFile>> {
        let file = self.directory.create_file()?;
        Ok(Arc::new(QueryFile { file, length: AtomicU64::new(0), disk: self.clone() }))
    }
}

struct QueryFile {
    file: Arc<dyn SpoolFile>,
    /// The bytes that count against the budget, including those of a failed write.
    length: AtomicU64,
    disk: QueryDisk,
}

impl SpoolFile for QueryFile {
    fn write(&self, offset: u64, bytes: &[u8]) -> SqlResult<()> {
        let end = offset + bytes.len() as u64;
        let growth = end.saturating_sub(self.length.fetch_max(end, Ordering::Relaxed));
        self.disk.used_bytes.add(growth.cast_signed());
        self.disk.check_budget()?;
        self.file.write(offset, bytes)?;
        self.disk.written_bytes.inc_by(bytes.len() as u64);
        Ok(())
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> SqlResult<()> {
        self.file.read(offset, buffer)
    }
}

impl Drop for QueryFile {
    fn drop(&mut self) {
        self.disk.used_bytes.sub(self.length.load(Ordering::Relaxed).cast_signed());
    }
}
