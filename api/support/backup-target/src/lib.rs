//! Stores backups as objects in a directory, Amazon S3, Google Cloud Storage or Azure Blob Storage.
//! Scheduled backups write this layout, and restores read it.
//!
//! ```text
//! aerodb-backups/CLUSTER/place            a marker that shows all nodes use the same destination
//! aerodb-backups/CLUSTER/backups/…        one manifest per backup, written last
//! aerodb-backups/CLUSTER/KEYS/ranges/…    the state, split by key range and named by checksum
//! aerodb-backups/CLUSTER/KEYS/log/…       log segments, archived every ten seconds
//! aerodb-backups/CLUSTER/KEYS/files/…     the content of uploaded files
//! aerodb-backups/CLUSTER/KEYS/lists/…     lists of those files
//! ```
//!
//! A backup consists of the key ranges at one point in time and the log from that point on. Each
//! change is uploaded once, and a restore can stop at any change (point-in-time recovery). When the
//! log exceeds a fraction of the size of the ranges, the next backup splits the state again and
//! uploads the ranges that the destination lacks. Log segments may overlap, so two nodes can
//! archive the same log concurrently without a lock.
//!
//! Each object is a small, self-contained backup file ([`aerodb_backup_format`]) whose checksums
//! can be verified without a key. `KEYS` identifies the public keys that encrypt the objects.

mod error;
mod log;
mod manifest;
mod object;
mod place;
mod ranges;
mod settings;
#[cfg(test)]
mod tests;
mod upload;

pub use error::{Error, Result};
pub use log::{LogChain, SegmentWriter, last_stretch, read_entries, segment_name, segments};
pub use manifest::{
    BackupName, backups, faults, find_missing_object, listed_files, read_manifest, write_manifest,
};
pub use object::{ObjectKind, ObjectSealer, check_object, open_object};
pub use place::{BackupPlace, BackupTarget, StoredObject};
pub use ranges::{CutRange, ListedFile, NameList, NameLists, RangeCutter, RangePairs, read_names};
pub use settings::{ProofRequest, TargetSettings};
