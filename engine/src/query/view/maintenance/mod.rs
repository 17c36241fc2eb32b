//! Reads for background maintenance. They find expired history and documents, prepare the batches
//! of index builds and schema checks, and compute digests for comparing nodes.

mod digest;
mod expiry;
mod index_builds;
mod indexes;
mod retention;
mod schemas;
#[cfg(test)]
mod tests;
mod trigger_history;
mod vacuum;
mod vectors;
mod verify;

pub use digest::EngineDigest;
pub use expiry::ExpirySearch;
pub use index_builds::{BuildPosition, IndexBuilder};
pub use indexes::{IndexBuildProgress, IndexInfo};
pub use trigger_history::{TRIGGER_POSITIONS, UnreadChanges};
pub use vacuum::VacuumRetention;
