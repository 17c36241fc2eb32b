//! What a store reports about its files and readers, so that its owner can decide what to compact.

use std::ops::RangeInclusive;

/// The keys from a first to a last one.
pub type KeySpan = RangeInclusive<Vec<u8>>;

/// An immutable file of sorted keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreFile {
    /// Its smallest and largest key.
    pub keys: KeySpan,
    /// Its size on disk.
    pub bytes: u64,
    /// The number of values and tombstones, or 0 if the store has not read it yet.
    pub entries: u64,
    /// The number of tombstones. One that deletes a range counts once.
    pub deletions: u64,
    /// The sequence number of its latest write. It is 0 if the file is known to hold only the
    /// current version of each key.
    pub newest_sequence: u64,
}

impl StoreFile {
    /// Whether the file can have keys in `span`.
    pub fn overlaps(&self, span: &KeySpan) -> bool {
        self.keys.start() <= span.end() && span.start() <= self.keys.end()
    }

    /// The number of entries that are not tombstones.
    pub fn count_values(&self) -> u64 {
        self.entries.saturating_sub(self.deletions)
    }
}

/// The files of a sorted level that can have keys in `span`.
pub(crate) fn find_overlapping<'f>(level: &'f [StoreFile], span: &KeySpan) -> &'f [StoreFile] {
    let start = level.partition_point(|file| file.keys.end() < span.start());
    let end = level.partition_point(|file| file.keys.start() <= span.end());
    level.get(start..end).unwrap_or_default()
}

/// The total size of `files`.
pub(crate) fn sum_bytes<'f>(files: impl IntoIterator<Item = &'f StoreFile>) -> u64 {
    files.into_iter().map(|file| file.bytes).sum()
}

/// The files of one column family. An entry hides those with the same key in all later files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FamilyFiles {
    /// The flushed files (level 0), newest first. They can overlap.
    pub flushed: Vec<StoreFile>,
    /// The other levels, newest first. The files of each are disjoint and sorted by key.
    pub levels: Vec<Vec<StoreFile>>,
    /// The number of the level that flushed files are merged into. Level 1 is `levels[0]`.
    pub base_level: usize,
    /// The number of tombstones that are only in memory.
    pub unflushed_deletions: u64,
    /// The maximum size of the files that one file is merged with, outside level 0.
    pub merge_bytes_max: u64,
}

impl FamilyFiles {
    /// All files, newest first.
    pub fn iter(&self) -> impl Iterator<Item = &StoreFile> {
        self.flushed.iter().chain(self.levels.iter().flatten())
    }

    /// The size of all files.
    pub fn count_bytes(&self) -> u64 {
        sum_bytes(self.iter())
    }
}

/// Positions in the order of a store's writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreSequences {
    /// The sequence number of the latest write.
    pub latest: u64,
    /// Every open snapshot includes the writes up to this sequence number.
    pub seen_by_all: u64,
}
