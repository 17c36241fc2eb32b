//! The files of records: named by the time of their first record, compressed once they are full.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::{Path, PathBuf};

use super::time::RecordTime;
use crate::write_synced;

/// What a file's name ends with while records are added, and once it is compressed.
const PLAIN: &str = ".jsonl";
const COMPRESSED: &str = ".jsonl.zst";
/// A compressed file that is not whole yet.
const UNFINISHED: &str = ".unfinished";
/// Effort of compression: the usual one.
const ZSTD_LEVEL: i32 = 3;

/// A file of records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordFile {
    /// Not later than its first record.
    pub(super) start: RecordTime,
    pub(super) path: PathBuf,
    pub(super) bytes: u64,
    pub(super) is_compressed: bool,
}

impl RecordFile {
    /// The name of a file whose records begin at `start`.
    pub(super) fn path_for(dir: &Path, start: RecordTime) -> PathBuf {
        // Colons are not for names of files.
        dir.join(format!("{}{PLAIN}", start.to_string().replace(':', "-")))
    }

    fn of(path: PathBuf, bytes: u64) -> Option<Self> {
        let name = path.file_name()?.to_str()?;
        let stem = name.strip_suffix(COMPRESSED).or_else(|| name.strip_suffix(PLAIN))?;
        let (day, time) = stem.split_once('T')?;
        let start = format!("{day}T{}", time.replace('-', ":")).parse().ok()?;
        let is_compressed = name.ends_with(COMPRESSED);
        Some(Self { start, path, bytes, is_compressed })
    }

    /// Its records, at most `bytes_max`; none if it was removed meanwhile.
    pub(super) fn read(&self, bytes_max: usize) -> io::Result<Vec<u8>> {
        match read(&self.path, self.is_compressed, bytes_max) {
            Err(error) if error.kind() == ErrorKind::NotFound && !self.is_compressed => {
                // It was compressed meanwhile.
                match read(&compressed_path(&self.path), true, bytes_max) {
                    Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
                    result => result,
                }
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            result => result,
        }
    }

    /// Puts its compressed form in its place.
    pub(super) fn compress(&self) -> io::Result<()> {
        let content = zstd::bulk::compress(&fs::read(&self.path)?, ZSTD_LEVEL)?;
        let path = compressed_path(&self.path);
        let unfinished = path.with_extension(UNFINISHED.trim_start_matches('.'));
        write_synced(&unfinished, &content)?;
        fs::rename(&unfinished, &path)?;
        fs::remove_file(&self.path)
    }
}

fn compressed_path(plain: &Path) -> PathBuf {
    let mut path = plain.as_os_str().to_owned();
    path.push(COMPRESSED.trim_start_matches(PLAIN));
    path.into()
}

fn read(path: &Path, is_compressed: bool, bytes_max: usize) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    let mut content = Vec::new();
    let most = bytes_max as u64;
    let read = match is_compressed {
        true => zstd::stream::read::Decoder::new(file)?.take(most).read_to_end(&mut content),
        false => file.take(most).read_to_end(&mut content),
    };
    if let Err(error) = read {
        // The rest of the past is worth as much as before.
        tracing::warn!(%error, path = %path.display(), "log file is corrupted");
    }
    Ok(content)
}

/// All files of records in `dir`, the oldest first.
pub(super) fn list(dir: &Path) -> io::Result<Vec<RecordFile>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        match entry.metadata() {
            Ok(found) if found.is_file() => {
                files.extend(RecordFile::of(entry.path(), found.len()));
            }
            Ok(_) => {}
            // It was removed while the folder was read.
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    // Between two steps of `compress` a file is there in both forms.
    files.sort_by_key(|file| (file.start, file.is_compressed));
    files.dedup_by_key(|file| file.start);
    Ok(files)
}

/// Removes what an interrupted compression has left.
pub(super) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.to_string_lossy().ends_with(UNFINISHED) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Removes the oldest files until the rest takes at most `bytes_max` and reaches back to `since`
/// only. The newest stays.
pub(super) fn remove_old(dir: &Path, bytes_max: u64, since: RecordTime) -> io::Result<()> {
    let files = list(dir)?;
    let mut bytes: u64 = files.iter().map(|file| file.bytes).sum();
    for pair in files.windows(2) {
        // All records of a file are older than the file that follows it.
        if bytes <= bytes_max && pair[1].start >= since {
            break;
        }
        fs::remove_file(&pair[0].path)?;
        bytes -= pair[0].bytes;
    }
    Ok(())
}
