//! Reads history: documents as of a revision, the versions of one document, and the change feed.
//! `clients` restricts who can read the history of SQL tables.

pub(super) mod as_of;
mod changes;
mod clients;
mod net_changes;
mod partition_changes;
mod restores;
#[cfg(test)]
mod tests;
mod versions;

pub use changes::{EventImages, FeedCursor, FeedEvent, FeedPage, FeedRange};
pub use restores::RevisionOrigin;
pub use versions::{DocumentVersion, VersionsPage, VersionsQuery};
