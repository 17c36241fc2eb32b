//! Measures the disk space of files, of which snapshots and checkpoints share many by hard links.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;

/// Counts each file once, for the first path under which it is measured.
#[derive(Debug, Default)]
pub struct DirectoryMeter {
    /// The devices and inodes of the files that have several links.
    counted: BTreeSet<(u64, u64)>,
}

impl DirectoryMeter {
    /// The disk space of the file or directory `path`, or 0 if it cannot be read. Blocks.
    pub fn measure(&mut self, path: &Path) -> u64 {
        // The top path can be a symbolic link to another disk.
        fs::metadata(path).map_or(0, |metadata| self.measure_entry(path, &metadata))
    }

    fn measure_entry(&mut self, path: &Path, metadata: &fs::Metadata) -> u64 {
        if metadata.is_dir() {
            let entries = fs::read_dir(path).into_iter().flatten().flatten();
            let entries = entries.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?)));
            return entries.map(|(path, metadata)| self.measure_entry(&path, &metadata)).sum();
        }
        if metadata.nlink() > 1 && !self.counted.insert((metadata.dev(), metadata.ino())) {
            return 0;
        }
        // A write-ahead log has blocks beyond its length, and a new file may have none yet.
        metadata.len().max(metadata.blocks() * BLOCK_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_linked_file_counts_once() {
        let dir = tempfile::tempdir().unwrap();
        let copy = dir.path().join("copy");
        fs::create_dir(&copy).unwrap();
        fs::write(dir.path().join("table"), vec![1; 1 << 20]).unwrap();
        fs::hard_link(dir.path().join("table"), copy.join("table")).unwrap();
        assert_eq!(DirectoryMeter::default().measure(dir.path()) >> 20, 1);

        let mut meter = DirectoryMeter::default();
        assert_eq!(meter.measure(&dir.path().join("table")) >> 20, 1);
        assert_eq!(meter.measure(&copy), 0);
    }
}
