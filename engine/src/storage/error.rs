//! Fatal errors: failed storage, corrupted data, or a log that this version cannot apply.

use crate::storage::kv;

/// Why the engine can no longer trust its state (A7). None of these is ever retried.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// The storage failed or is damaged.
    #[error(transparent)]
    Storage(#[from] kv::Error),
    /// The log holds an operation of a newer version (A9).
    #[error(
        "the log contains an operation that this version does not support ({0}): upgrade this node"
    )]
    UnknownOperation(String),
    /// The data was written by a newer version (A9).
    #[error(
        "the data is at feature level {level}, but this binary supports only up to level {known}: \
         upgrade this node"
    )]
    NewerData {
        /// The level of the data.
        level: u32,
        /// The highest level that this binary supports.
        known: u32,
    },
    /// The log and the state contradict each other: a bug, or damage that checksums did not show.
    #[error("the log is inconsistent with the state: {0}")]
    Inconsistent(String),
    /// A file operation outside RocksDB failed.
    #[error("{what}: {detail}")]
    Files {
        /// The failed operation.
        what: &'static str,
        /// The operating system's error message.
        detail: String,
    },
}

impl Error {
    /// Whether stored data is damaged or missing, so that a copy from a replica would help.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Self::Storage(error) if error.kind == kv::StoreErrorKind::Corruption)
    }

    pub(crate) fn files(what: &'static str) -> impl FnOnce(std::io::Error) -> Self {
        move |error| Self::Files { what, detail: error.to_string() }
    }

    pub(crate) fn malformed(what: &str, error: impl std::fmt::Display) -> Self {
        let detail = format!("cannot decode {what}: {error}");
        Self::Storage(kv::Error::corruption("reading the state", detail))
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        match error {
            Error::Storage(error) => error.into(),
            other => std::io::Error::new(std::io::ErrorKind::InvalidData, other),
        }
    }
}
