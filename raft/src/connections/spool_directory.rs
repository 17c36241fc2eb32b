//! Temporary files for `COPY` and for sorts. Unlike other I/O errors, an error here does not stop
//! the node, because they hold no replicated state.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use aerodb_engine::disk_budget::DISK_SPACE_ADVICE;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SpoolDisk, SpoolFile, SqlError, SqlResult};

use crate::base::runtime::disk_space::{DiskPurpose, DiskSpace};
use crate::base::runtime::process_stats::ResourceMonitor;
use crate::base::runtime::temporary_file::TemporaryFile;

/// A file is flushed whenever it has grown by this much.
const FLUSH_INTERVAL_BYTES: u64 = 4 << 20;

/// A directory whose temporary files can use the free disk space and a part of the reserve.
#[derive(Clone)]
pub struct SpoolDirectory {
    path: PathBuf,
    machine: Arc<dyn ResourceMonitor>,
}

struct UnlinkedFile {
    file: TemporaryFile,
    directory: SpoolDirectory,
}

fn report_io_error(error: io::Error) -> SqlError {
    let message = format!("cannot use a temporary file for the statement: {error}");
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            let mut error = SqlError::new(sqlstate::DISK_FULL, message);
            error.hint = Some(DISK_SPACE_ADVICE.to_owned());
            error
        }
        _ => SqlError::new(sqlstate::IO_ERROR, message),
    }
}

impl SpoolDirectory {
    /// Uses the directory at `path`, whose disk `machine` measures.
    pub fn new(path: PathBuf, machine: Arc<dyn ResourceMonitor>) -> Self {
        Self { path, machine }
    }

    /// Checks that `bytes` more can be written. Blocks the thread.
    ///
    /// # Errors
    /// `53100` if they would leave too little free.
    pub fn check_space(&self, bytes: usize) -> SqlResult<()> {
        self.check_available(bytes, DiskPurpose::Temporary)
    }

    /// Like [`Self::check_space`], but allows most of the reserve. Operators export rows before
    /// they delete them from a nearly full disk.
    ///
    /// # Errors
    /// `53100` if even that is not enough.
    pub fn check_export_space(&self, bytes: usize) -> SqlResult<()> {
        self.check_available(bytes, DiskPurpose::Export)
    }

    fn check_available(&self, bytes: usize, purpose: DiskPurpose) -> SqlResult<()> {
        if DiskSpace::measure(&*self.machine, &self.path).available_bytes(purpose) < bytes as u64 {
            return Err(report_io_error(io::ErrorKind::StorageFull.into()));
        }
        Ok(())
    }
}

impl SpoolDisk for SpoolDirectory {
    fn create_file(&self) -> SqlResult<Arc<dyn SpoolFile>> {
        let file = TemporaryFile::create(&self.path).map_err(report_io_error)?;
        Ok(Arc::new(UnlinkedFile { file, directory: self.clone() }))
    }
}

impl SpoolFile for UnlinkedFile {
    fn write(&self, offset: u64, bytes: &[u8]) -> SqlResult<()> {
        self.directory.check_space(bytes.len())?;
        self.file.write(offset, bytes).map_err(report_io_error)?;
        // Flush if this write has reached the next multiple of the interval.
        if offset % FLUSH_INTERVAL_BYTES + bytes.len() as u64 >= FLUSH_INTERVAL_BYTES {
            self.file.flush().map_err(report_io_error)?;
        }
        Ok(())
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> SqlResult<()> {
        self.file.read(offset, buffer).map_err(report_io_error)
    }
}

#[cfg(test)]
mod tests {
    use aerodb_engine::sql::interpreter::ParameterSpool;
    use std::path::Path;

    use super::*;
    use crate::connections::QueryDisk;

    const DISK_BYTES: u64 = 10 << 30;
    /// What temporary files leave free on that disk.
    const KEPT_BYTES: u64 = 512 << 20;
    const LARGE_BYTES: usize = 9 << 20;

    struct FixedDisk {
        free_bytes: u64,
    }

    impl ResourceMonitor for FixedDisk {
        fn cpu_micros(&self) -> u64 {
            0
        }

        fn memory_bytes(&self) -> u64 {
            0
        }

        fn disk_free_bytes(&self, _dir: &Path) -> u64 {
            self.free_bytes
        }

        fn disk_size_bytes(&self, _dir: &Path) -> u64 {
            DISK_BYTES
        }

        fn disk_used_bytes(&self, _dir: &Path) -> u64 {
            DISK_BYTES - self.free_bytes
        }
    }

    fn open_spool(path: &Path, free_bytes: u64) -> ParameterSpool {
        let directory = SpoolDirectory::new(path.to_owned(), Arc::new(FixedDisk { free_bytes }));
        ParameterSpool::new(Arc::new(directory))
    }

    #[test]
    fn a_large_spool_leaves_memory_and_can_undo_an_append() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = open_spool(directory.path(), DISK_BYTES);
        spool.append(b"first").unwrap();
        spool.append(&vec![b'.'; LARGE_BYTES]).unwrap();
        assert_eq!(spool.measure_memory(), 0);
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);

        spool.clone().append(b"undone").unwrap();
        spool.append(b"last").unwrap();
        assert_eq!(spool.read(0..6).unwrap(), b"first.");
        assert_eq!(spool.read(spool.len() - 5..spool.len()).unwrap(), b".last");
        assert!(spool.read(0..spool.len() + 1).is_err());
    }

    #[test]
    fn a_spool_leaves_the_reserved_space_free() {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = open_spool(directory.path(), KEPT_BYTES);
        spool.append(b"fits in memory").unwrap();
        spool.append(&vec![0; LARGE_BYTES]).unwrap();
        assert_eq!(spool.measure_memory() as u64, spool.len());
        let error = spool.append(&vec![0; 128 << 20]).unwrap_err();
        assert_eq!(error.code, sqlstate::DISK_FULL);
    }

    #[test]
    fn a_spool_returns_to_memory_when_the_disk_fills() {
        let directory = tempfile::tempdir().unwrap();
        let free_bytes = KEPT_BYTES + LARGE_BYTES as u64;
        let mut spool = open_spool(directory.path(), free_bytes);
        spool.append(&vec![b'a'; LARGE_BYTES]).unwrap();
        assert_eq!(spool.measure_memory(), 0);
        let boundary = spool.len();
        spool.append(&vec![b'b'; LARGE_BYTES + 1]).unwrap();
        assert_eq!(spool.measure_memory(), 2 * LARGE_BYTES + 1);
        assert_eq!(spool.read(boundary - 1..boundary + 1).unwrap(), b"ab");
    }

    fn open_query_disk(path: &Path, free_bytes: u64, bytes_max: u64) -> QueryDisk {
        let directory = SpoolDirectory::new(path.to_owned(), Arc::new(FixedDisk { free_bytes }));
        QueryDisk::new(directory, bytes_max, &prometheus::Registry::new()).unwrap()
    }

    #[test]
    fn queries_share_a_budget_until_their_files_are_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let disk = open_query_disk(directory.path(), DISK_BYTES, 100);
        let first = disk.create_file().unwrap();
        first.write(0, &[0; 60]).unwrap();
        let error = disk.create_file().unwrap().write(0, &[0; 60]).unwrap_err();
        assert!(error.message.contains("query_disk_bytes_max (100)"), "{error}");
        assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
        drop(first);
        disk.create_file().unwrap().write(0, &[0; 100]).unwrap();
    }

    #[test]
    fn a_query_leaves_space_for_deletions() {
        let directory = tempfile::tempdir().unwrap();
        let disk = open_query_disk(directory.path(), KEPT_BYTES + 2, 100);
        let error = disk.create_file().unwrap().write(0, b"row").unwrap_err();
        assert_eq!(error.code, sqlstate::DISK_FULL);
    }

    #[test]
    fn an_export_can_use_most_of_the_reserved_space() {
        let free_bytes = KEPT_BYTES;
        let directory = SpoolDirectory::new(PathBuf::new(), Arc::new(FixedDisk { free_bytes }));
        directory.check_export_space(free_bytes as usize / 2).unwrap();
        let error = directory.check_export_space(free_bytes as usize).unwrap_err();
        assert_eq!(error.code, sqlstate::DISK_FULL);
    }
}
