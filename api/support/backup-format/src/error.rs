//! Why a backup cannot be read or written.

use std::io;

/// The result of reading or writing a backup.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a backup cannot be read or written. `place` names the part: "part state/000012.sst".
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file is something else.
    #[error("not an AeroDB backup file")]
    NotABackup,
    /// A newer program wrote it.
    #[error("the backup was written by a newer version of AeroDB: {0}")]
    Newer(String),
    /// It ends too early.
    #[error("the backup is truncated: unexpected end of file in {place}")]
    CutShort {
        /// Where it ends.
        place: String,
    },
    /// Its bytes are not those that were written.
    #[error("the backup is corrupt: {what} in {place}")]
    Damaged {
        /// Where.
        place: String,
        /// The mismatch.
        what: String,
    },
    /// The node that sent it gave up.
    #[error("the node aborted the backup: {0}")]
    Stopped(String),
    /// It is encrypted, and there is no key, or another one.
    #[error("{0}")]
    Key(String),
    /// It cannot be read.
    #[error("cannot read the backup: {0}")]
    Read(io::Error),
    /// The output cannot be written.
    #[error(transparent)]
    Write(io::Error),
}

impl Error {
    /// An error that came through a reader of standard types, as what it was.
    pub(crate) fn unwrapped(error: io::Error, otherwise: impl FnOnce(io::Error) -> Self) -> Self {
        match error.downcast::<Self>() {
            Ok(inner) => inner,
            Err(error) => otherwise(error),
        }
    }
}
