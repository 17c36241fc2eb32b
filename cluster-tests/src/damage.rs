//! Damage to the files in a node's data directory: flipped bits, zeroed blocks, truncation and
//! deletion.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Size of a disk block.
const BLOCK_BYTES: u64 = 4_096;

/// A class of files in a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataFileClass {
    /// SST files of the log store.
    LogTable,
    /// The write-ahead log (WAL) of the log store, which holds the newest entries and votes.
    LogWal,
    /// RocksDB's `MANIFEST` in the log store.
    LogManifest,
    /// RocksDB's `CURRENT` in the log store.
    LogCurrent,
    /// `log/SYNCED`, which records how far the WAL has been fsynced.
    LogSynced,
    /// SST files of the state.
    StateTable,
    /// RocksDB's `MANIFEST` in the state.
    StateManifest,
    /// RocksDB's `CURRENT` in the state.
    StateCurrent,
    /// `state/CURRENT`, which names the active generation of the state.
    Pointer,
    /// Data files of a snapshot.
    Snapshot,
    /// The manifest of a snapshot, which lists its files and their checksums.
    SnapshotManifest,
    /// `integrity`, which holds the node's identity and repair history.
    Integrity,
    /// Chunks of uploaded files.
    Chunk,
}

impl DataFileClass {
    /// All classes.
    pub const ALL: [Self; 13] = [
        Self::LogTable,
        Self::LogWal,
        Self::LogManifest,
        Self::LogCurrent,
        Self::LogSynced,
        Self::StateTable,
        Self::StateManifest,
        Self::StateCurrent,
        Self::Pointer,
        Self::Snapshot,
        Self::SnapshotManifest,
        Self::Integrity,
        Self::Chunk,
    ];

    /// Lists the non-empty files of this class, sorted by path. The node may be running.
    pub fn list_files(self, data_dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut found = Vec::new();
        collect_files(data_dir, &mut found)?;
        found.retain(|path| {
            path.strip_prefix(data_dir).is_ok_and(|inside| classify_file(inside) == Some(self))
                && path.metadata().is_ok_and(|file| file.len() > 0)
        });
        found.sort();
        Ok(found)
    }
}

/// Damage to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileDamage {
    /// One bit is inverted.
    Flip {
        /// Its offset, in bits.
        bit: u64,
    },
    /// One disk block is overwritten with zeros. The file keeps its size.
    Zero {
        /// Its offset, in blocks of 4 KiB.
        block: u64,
    },
    /// The end of the file is cut off.
    Truncate {
        /// The remaining size, in bytes.
        left: u64,
    },
    /// The file is deleted.
    Remove,
}

impl FileDamage {
    /// Chooses damage for a non-empty file of `bytes` bytes. `below(n)` returns a random number
    /// less than `n`.
    pub fn choose(bytes: u64, mut below: impl FnMut(u64) -> u64) -> Self {
        match below(5) {
            0 => Self::Zero { block: below(bytes.div_ceil(BLOCK_BYTES)) },
            1 => Self::Truncate { left: below(bytes) },
            2 => Self::Remove,
            _ => Self::Flip { bit: below(bytes * 8) },
        }
    }

    /// The kind of damage, for counters.
    pub fn kind(self) -> &'static str {
        match self {
            Self::Flip { .. } => "flipped",
            Self::Zero { .. } => "zeroed",
            Self::Truncate { .. } => "truncated",
            Self::Remove => "removed",
        }
    }

    /// Damages the file in place. Hard links, such as a table that is shared with a snapshot, see
    /// the same damage, except for a deletion.
    pub fn apply(self, path: &Path) -> io::Result<()> {
        let file = File::options().read(true).write(true).open(path)?;
        match self {
            Self::Flip { bit } => {
                let mut byte = [0];
                file.read_exact_at(&mut byte, bit / 8)?;
                file.write_all_at(&[byte[0] ^ (1 << (bit % 8))], bit / 8)?;
            }
            Self::Zero { block } => {
                let offset = block * BLOCK_BYTES;
                let bytes = file.metadata()?.len().saturating_sub(offset).min(BLOCK_BYTES);
                file.write_all_at(&vec![0; bytes as usize], offset)?;
            }
            Self::Truncate { left } => file.set_len(left)?,
            Self::Remove => fs::remove_file(path)?,
        }
        file.sync_all()
    }
}

/// Returns the class of a file, given its path relative to the data directory.
fn classify_file(inside: &Path) -> Option<DataFileClass> {
    let parts: Vec<&str> = inside.iter().filter_map(|part| part.to_str()).collect();
    Some(match parts.as_slice() {
        ["integrity"] => DataFileClass::Integrity,
        ["log", "CURRENT"] => DataFileClass::LogCurrent,
        ["log", "SYNCED"] => DataFileClass::LogSynced,
        ["log", name] if name.ends_with(".sst") => DataFileClass::LogTable,
        ["log", name] if name.ends_with(".log") => DataFileClass::LogWal,
        ["log", name] if name.starts_with("MANIFEST-") => DataFileClass::LogManifest,
        ["state", "CURRENT"] => DataFileClass::Pointer,
        ["state", _, "CURRENT"] => DataFileClass::StateCurrent,
        ["state", _, name] if name.ends_with(".sst") => DataFileClass::StateTable,
        ["state", _, name] if name.starts_with("MANIFEST-") => DataFileClass::StateManifest,
        ["snapshots", dir, "MANIFEST.aerodb"] if dir.starts_with("s-") => {
            DataFileClass::SnapshotManifest
        }
        ["snapshots", dir, name] if dir.starts_with("s-") && !name.starts_with("LO") => {
            DataFileClass::Snapshot
        }
        ["content", _, name] if !name.starts_with('.') => DataFileClass::Chunk,
        _ => return None,
    })
}

fn collect_files(dir: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    let entries = match fs::read_dir(dir) {
        // A running node deletes old snapshots at any time.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let path = entry?.path();
        if path.is_dir() { collect_files(&path, found)? } else { found.push(path) }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_files_are_classified() {
        for (path, class) in [
            ("log/000012.sst", Some(DataFileClass::LogTable)),
            ("log/000013.log", Some(DataFileClass::LogWal)),
            ("log/MANIFEST-000005", Some(DataFileClass::LogManifest)),
            ("log/CURRENT", Some(DataFileClass::LogCurrent)),
            ("log/SYNCED", Some(DataFileClass::LogSynced)),
            ("log/LOCK", None),
            ("state/CURRENT", Some(DataFileClass::Pointer)),
            ("state/g-3/CURRENT", Some(DataFileClass::StateCurrent)),
            ("state/g-3/000001.sst", Some(DataFileClass::StateTable)),
            ("state/g-3/MANIFEST-000001", Some(DataFileClass::StateManifest)),
            ("state/g-3/OPTIONS-000001", None),
            ("snapshots/s-1-2/000001.sst", Some(DataFileClass::Snapshot)),
            ("snapshots/s-1-2/MANIFEST.aerodb", Some(DataFileClass::SnapshotManifest)),
            ("snapshots/s-1-2/LOG", None),
            ("snapshots/building/000001.sst", None),
            ("integrity", Some(DataFileClass::Integrity)),
            ("content/0a/chunk", Some(DataFileClass::Chunk)),
            ("content/0a/.unfinished", None),
            ("quarantine/log/000012.sst", None),
        ] {
            assert_eq!(classify_file(Path::new(path)), class, "{path}");
        }
    }

    #[test]
    fn file_damage_changes_only_the_requested_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log").join("1.sst");
        fs::create_dir(dir.path().join("log")).unwrap();
        fs::write(&path, [1; 4_100]).unwrap();
        fs::write(dir.path().join("log").join("2.sst"), []).unwrap();
        assert_eq!(
            DataFileClass::LogTable.list_files(dir.path()).unwrap(),
            std::slice::from_ref(&path),
            "an empty file cannot be damaged"
        );
        FileDamage::Zero { block: 1 }.apply(&path).unwrap();
        assert_eq!(fs::read(&path).unwrap()[4_095..], [1, 0, 0, 0, 0]);
        FileDamage::Flip { bit: 17 }.apply(&path).unwrap();
        FileDamage::Truncate { left: 4 }.apply(&path).unwrap();
        assert_eq!(fs::read(&path).unwrap(), [1, 1, 3, 1]);
        FileDamage::Remove.apply(&path).unwrap();
        assert!(!path.exists());
    }
}
