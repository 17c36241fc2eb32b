//! Errors of the key-value store.

/// The kinds of error that callers handle differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreErrorKind {
    /// The data on disk is corrupted: a checksum or structure is invalid.
    Corruption,
    /// The disk is full.
    NoSpace,
    /// The directory is in use by another process.
    Busy,
    /// Reading or writing failed.
    Io,
    /// An invalid call, which indicates a bug in the caller.
    Misuse,
    /// A memory-only read would need disk I/O or take too long. This does not indicate a fault.
    NotInMemory,
    /// A read has waited in vain for the writes of its own transaction. Only that one fails.
    Interrupted,
}

/// A storage error. It is never retried (A7), because the operation may or may not have happened.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{what}: {detail}")]
pub struct Error {
    /// Kind of the error.
    pub kind: StoreErrorKind,
    /// The failed operation.
    pub what: &'static str,
    /// The storage engine's error message.
    pub detail: String,
}

impl Error {
    /// Creates an error of `kind` for the operation `what`.
    pub fn new(kind: StoreErrorKind, what: &'static str, detail: impl Into<String>) -> Self {
        Self { kind, what, detail: detail.into() }
    }

    /// Creates a corruption error. `detail` identifies the damaged data.
    pub fn corruption(what: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StoreErrorKind::Corruption, what, detail)
    }
}

impl From<Error> for std::io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind {
            StoreErrorKind::Corruption => std::io::ErrorKind::InvalidData,
            StoreErrorKind::NoSpace => std::io::ErrorKind::StorageFull,
            StoreErrorKind::Busy => std::io::ErrorKind::ResourceBusy,
            StoreErrorKind::Io | StoreErrorKind::NotInMemory | StoreErrorKind::Interrupted => {
                std::io::ErrorKind::Other
            }
            StoreErrorKind::Misuse => std::io::ErrorKind::InvalidInput,
        };
        std::io::Error::new(kind, error)
    }
}
