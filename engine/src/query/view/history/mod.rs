//! History: documents as of a revision, the versions of one document, and the change feed.

pub(super) mod as_of;
mod changes;
mod clients;
#[cfg(test)]
mod tests;
mod versions;

pub use changes::{EventImages, FeedCursor, FeedEvent, FeedPage, FeedRange};
pub use versions::{DocumentVersion, VersionsPage, VersionsQuery};
