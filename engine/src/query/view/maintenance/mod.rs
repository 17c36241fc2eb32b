//! Reads for maintenance: what retention and TTL remove, steps of builds and checks, and digests to
//! compare nodes with.

mod digest;
mod expiry;
mod index_builds;
mod indexes;
mod retention;
mod schemas;
#[cfg(test)]
mod tests;
mod trigger_history;
mod vectors;
mod verify;

pub use digest::EngineDigest;
pub use expiry::ExpirySearch;
pub use indexes::{IndexBuildProgress, IndexInfo};
pub use trigger_history::{TRIGGER_POSITIONS, UnreadChanges};
