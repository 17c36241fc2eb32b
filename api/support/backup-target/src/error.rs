//! Why a target or a backup in it cannot be used.

use aerodb_backup_format as format;

/// The result of working with a target.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a target or a backup in it cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The settings of the target are wrong, or it is not what they say.
    #[error("{0}")]
    Settings(String),
    /// The target does not answer, or refuses.
    #[error("the backup destination is unavailable: {0}")]
    Target(String),
    /// The node that makes a backup cannot do its own part.
    #[error("{0}")]
    Node(String),
    /// A folder's disk keeps some room free: it may be the disk of a node.
    #[error("the backup destination is almost full: only {free_mib} MiB of disk space is left")]
    Full {
        /// What is left.
        free_mib: u64,
    },
    /// An object is not there.
    #[error("{0} is missing from the backup destination")]
    Missing(String),
    /// An object is damaged, cut short, or encrypted for another key.
    #[error("{name}: {why}")]
    Object {
        /// The object.
        name: String,
        /// The mismatch.
        why: format::Error,
    },
}

impl Error {
    /// `why` the object `name` cannot be used.
    pub(crate) fn object(name: &str) -> impl FnOnce(format::Error) -> Self {
        move |why| Self::Object { name: name.to_owned(), why }
    }

    /// The object `name` has another content than it should: `what`.
    pub(crate) fn damaged(name: &str, what: &str) -> Self {
        let (place, what) = ("the content".to_owned(), what.to_owned());
        Self::Object { name: name.to_owned(), why: format::Error::Damaged { place, what } }
    }

    /// Whether the backup itself is at fault, and not the way to it. One that a newer program wrote
    /// may be good.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Object { why, .. } => !matches!(why, format::Error::Newer(_)),
            Self::Missing(_) => true,
            _ => false,
        }
    }
}
