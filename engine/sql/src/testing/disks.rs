//! Substitutes for the disk that holds temporary files.

use std::sync::{Arc, Mutex};

use crate::base::spool::{SpoolDisk, SpoolFile};
use crate::base::{SqlError, SqlResult, sqlstate};

/// Keeps its files in memory. They can only be appended to.
pub struct MemoryDisk;

struct MemoryFile(Mutex<Vec<u8>>);

impl SpoolDisk for MemoryDisk {
    fn create_file(&self) -> SqlResult<Arc<dyn SpoolFile>> {
        Ok(Arc::new(MemoryFile(Mutex::default())))
    }
}

impl SpoolFile for MemoryFile {
    fn write(&self, offset: u64, bytes: &[u8]) -> SqlResult<()> {
        let mut content = self.0.lock().expect("no thread panics");
        assert_eq!(offset, content.len() as u64, "the file only grows");
        content.extend_from_slice(bytes);
        Ok(())
    }

    fn read(&self, offset: u64, buffer: &mut [u8]) -> SqlResult<()> {
        let content = self.0.lock().expect("no thread panics");
        buffer.copy_from_slice(&content[offset as usize..][..buffer.len()]);
        Ok(())
    }
}

/// Has no space for any file.
pub struct FullDisk;

impl SpoolDisk for FullDisk {
    fn create_file(&self) -> SqlResult<Arc<dyn SpoolFile>> {
        Err(SqlError::new(sqlstate::DISK_FULL, "the disk is full"))
    }
}
