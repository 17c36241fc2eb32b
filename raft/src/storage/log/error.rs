//! Errors of the log store. Each one fences the node (A7).

use std::io;

use aerodb_engine::kv;

use crate::base::convert::MalformedMessage;

/// Why the log store can no longer be used.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The underlying storage failed. The write may or may not be on disk.
    #[error("Raft log storage failed: {0}")]
    Storage(#[from] kv::Error),
    /// A record is missing or corrupted.
    #[error("the Raft log is corrupt: {0}")]
    Damaged(String),
    /// A call that would corrupt the log: a bug in this crate or in openraft.
    #[error("invalid Raft log operation: {0}")]
    Misuse(String),
    /// The log holds the only copy of these entries that would survive a power failure.
    #[error("cannot purge the Raft log up to {upto}: the state is only durable up to {durable:?}")]
    PurgeBeyondDurable {
        /// The last index to purge.
        upto: u64,
        /// The durable applied index.
        durable: Option<u64>,
    },
    /// The writer exited without responding.
    #[error("the Raft log writer has stopped")]
    WriterGone,
}

impl Error {
    /// Whether stored data is damaged or missing.
    pub(crate) fn is_corruption(&self) -> bool {
        match self {
            Self::Storage(error) => error.kind == kv::StoreErrorKind::Corruption,
            other => matches!(other, Self::Damaged(_)),
        }
    }
}

impl From<MalformedMessage> for Error {
    fn from(error: MalformedMessage) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match &error {
            Error::Storage(inner) => {
                return io::Error::new(io::Error::from(inner.clone()).kind(), error);
            }
            Error::Damaged(_) => io::ErrorKind::InvalidData,
            Error::Misuse(_) | Error::PurgeBeyondDurable { .. } => io::ErrorKind::InvalidInput,
            Error::WriterGone => io::ErrorKind::BrokenPipe,
        };
        io::Error::new(kind, error)
    }
}
