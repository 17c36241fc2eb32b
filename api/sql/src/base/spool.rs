//! Keeps the parts of a large migration file in a temporary file.

use std::sync::Arc;

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_engine::sql::interpreter::ParameterSpool;
use aerodb_raft::{SpoolDirectory, SystemResourceMonitor};

use super::errors::convert_error;

/// A list of byte strings that overflows to disk. Appending and reading block the thread.
#[derive(Default)]
pub(crate) struct RecordSpool {
    bytes: ParameterSpool,
    /// The offset at which each record ends.
    ends: Vec<u64>,
}

impl RecordSpool {
    pub(crate) fn new(state: &ApiState) -> Self {
        let path = state.options().spool_dir.clone();
        let directory = SpoolDirectory::new(path, Arc::new(SystemResourceMonitor));
        Self { bytes: ParameterSpool::new(Arc::new(directory)), ends: Vec::new() }
    }

    pub(crate) fn count(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn append(&mut self, record: &[u8]) -> Result<(), Problem> {
        self.bytes.append(record).map_err(|error| convert_error(&error))?;
        self.ends.push(self.bytes.len());
        Ok(())
    }

    pub(crate) fn read(&self, index: usize) -> Result<Vec<u8>, Problem> {
        let start = self.ends[..index].last().copied().unwrap_or(0);
        self.bytes.read(start..self.ends[index]).map_err(|error| convert_error(&error))
    }
}
