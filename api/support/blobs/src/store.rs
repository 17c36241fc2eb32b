//! The chunks of this node: files that are written once. A file is there only when all of it is on
//! the disk, under the name of its upload and its hash.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use aerodb_raft::{DiskPurpose, DiskSpace, SystemResourceMonitor};

use super::names::{Chunk, ChunkHash, UploadId};

/// A file that is being written has a name that begins so.
const UNFINISHED: char = '.';
/// Writing a file takes less than this.
const UNFINISHED_AFTER: Duration = Duration::from_secs(600);

/// The folder of this node's chunks.
pub(super) struct ChunkStore {
    dir: PathBuf,
    /// In the names of files that this process is writing: those of a former one are leftovers.
    process: u64,
    /// Gives files that are being written different names.
    written: AtomicU64,
}

/// Why a chunk was not written.
#[derive(Debug)]
pub(super) enum ChunkWriteError {
    /// The rest of the disk is reserved for documents.
    Full,
    Failed(io::Error),
}

impl From<io::Error> for ChunkWriteError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full,
            _ => Self::Failed(error),
        }
    }
}

/// A chunk as the disk has it.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChunkRead {
    Whole(Vec<u8>),
    Missing,
    /// Other bytes than those that were written.
    Damaged,
}

/// A file of the store.
#[derive(Debug)]
pub(super) struct ChunkFile {
    pub(super) upload: UploadId,
    pub(super) hash: ChunkHash,
    pub(super) path: PathBuf,
}

impl ChunkStore {
    pub(super) fn new(dir: PathBuf) -> Self {
        Self { dir, process: rand::random(), written: AtomicU64::new(0) }
    }

    fn shard(&self, number: u8) -> PathBuf {
        self.dir.join(format!("{number:02x}"))
    }

    fn path(&self, upload: UploadId, hash: &ChunkHash) -> PathBuf {
        self.shard(shard_of(upload)).join(file_name(upload, hash))
    }

    /// Whether uploads may go on.
    pub(super) fn has_room(&self) -> bool {
        let dir = self.dir.parent().unwrap_or(&self.dir);
        DiskSpace::measure(&SystemResourceMonitor, dir).available_bytes(DiskPurpose::Files) > 0
    }

    /// Writes a chunk; once this returns it survives a crash of the machine.
    pub(super) fn put(
        &self,
        upload: UploadId,
        hash: &ChunkHash,
        content: &[u8],
    ) -> Result<(), ChunkWriteError> {
        if !self.has_room() {
            return Err(ChunkWriteError::Full);
        }
        let path = self.path(upload, hash);
        let folder = path.parent().unwrap_or(&self.dir);
        let number = self.written.fetch_add(1, Ordering::Relaxed);
        let unfinished = folder.join(format!("{}{number}", self.unfinished()));
        let written = write_new(&unfinished, content).or_else(|error| match error.kind() {
            ErrorKind::NotFound => {
                make_folder(folder)?;
                write_new(&unfinished, content)
            }
            _ => Err(error),
        });
        let written = written.and_then(|()| {
            fs::rename(&unfinished, &path)?;
            File::open(folder)?.sync_all()
        });
        written.map_err(|error| {
            // Whatever is left of it counts for nothing, and garbage collection removes it later.
            let _ = fs::remove_file(&unfinished);
            error.into()
        })
    }

    /// The beginning of the names of files that this process is writing.
    fn unfinished(&self) -> String {
        format!("{UNFINISHED}{:x}-", self.process)
    }

    /// Reads a chunk and compares it with its hash.
    pub(super) fn get(&self, upload: UploadId, hash: &ChunkHash) -> io::Result<ChunkRead> {
        match fs::read(self.path(upload, hash)) {
            Ok(content) if blake3::hash(&content).as_bytes() == hash => {
                Ok(ChunkRead::Whole(content))
            }
            Ok(_) => Ok(ChunkRead::Damaged),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(ChunkRead::Missing),
            Err(error) => Err(error),
        }
    }

    /// Reads a chunk from the disk, and returns its size and whether it matches its hash.
    pub(super) fn verify(&self, upload: UploadId, hash: &ChunkHash) -> io::Result<(u64, bool)> {
        let file = File::open(self.path(upload, hash))?;
        // A cached copy would hide corruption on the disk. Eviction is best-effort.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(file)?;
        Ok((hasher.count(), hasher.finalize().as_bytes() == hash))
    }

    /// Whether there is a file of the right length. Readers verify its bytes.
    pub(super) fn has(&self, upload: UploadId, chunk: &Chunk) -> bool {
        fs::metadata(self.path(upload, &chunk.hash))
            .is_ok_and(|found| found.len() == u64::from(chunk.bytes))
    }

    /// The folders that chunks are in, by number.
    pub(super) fn shards() -> RangeInclusive<u8> {
        0..=u8::MAX
    }

    /// The chunks of a folder. Files that were never finished are removed.
    pub(super) fn list(&self, shard: u8) -> io::Result<Vec<ChunkFile>> {
        let files = match fs::read_dir(self.shard(shard)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
            files => files?,
        };
        let mut found = Vec::new();
        for file in files {
            let file = file?;
            let name = file.file_name();
            let name = name.to_string_lossy();
            if name.starts_with(UNFINISHED) {
                let modified = file
                    .metadata()
                    .and_then(|file| file.modified())
                    .unwrap_or_else(|_| SystemTime::now());
                let is_old = modified.elapsed().is_ok_and(|age| age > UNFINISHED_AFTER);
                if is_old || !name.starts_with(&self.unfinished()) {
                    fs::remove_file(file.path())?;
                }
                continue;
            }
            // A file that is no chunk stays.
            let Some((upload, hash)) = parse_name(&name) else { continue };
            found.push(ChunkFile { upload, hash, path: file.path() });
        }
        Ok(found)
    }

    /// The chunks of a folder that were written from `since` on. A folder that nothing was written
    /// to is not listed.
    pub(super) fn list_since(&self, shard: u8, since: SystemTime) -> io::Result<Vec<ChunkFile>> {
        let is_new = |path: &Path| {
            let written = fs::metadata(path).and_then(|found| found.modified());
            written.is_ok_and(|written| written >= since)
        };
        if !is_new(&self.shard(shard)) {
            return Ok(Vec::new());
        }
        let mut files = self.list(shard)?;
        files.retain(|file| is_new(&file.path));
        Ok(files)
    }
}

/// The folder of an upload's chunks.
pub(super) fn shard_of(upload: UploadId) -> u8 {
    upload.document.as_bytes()[15]
}

/// The name of a chunk's file.
pub(super) fn file_name(upload: UploadId, hash: &ChunkHash) -> String {
    format!("{upload}.{}", blake3::Hash::from_bytes(*hash).to_hex())
}

/// The upload and the hash in the name of a chunk's file.
pub(super) fn parse_name(name: &str) -> Option<(UploadId, ChunkHash)> {
    let (upload, hash) = name.split_once('.')?;
    Some((upload.parse().ok()?, *blake3::Hash::from_hex(hash).ok()?.as_bytes()))
}

fn write_new(path: &Path, content: &[u8]) -> io::Result<()> {
    let mut file = OpenOptions::new().write(true).create_new(true).open(path)?;
    file.write_all(content)?;
    file.sync_data()
}

/// Makes the folder of a shard, whose name must survive a crash as its files do.
fn make_folder(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder)?;
    for above in folder.ancestors().skip(1).take(2) {
        File::open(above)?.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn chunk_store_detects_damaged_chunks() {
        let dir = TempDir::new().unwrap();
        let store = ChunkStore::new(dir.path().join("content"));
        let upload = UploadId { revision: 3, document: Uuid::from_u128(0x1ff) };
        let chunk = Chunk::of(b"hello");
        assert_eq!(store.get(upload, &chunk.hash).unwrap(), ChunkRead::Missing);
        for _ in 0..2 {
            // Storing a chunk twice changes nothing.
            store.put(upload, &chunk.hash, b"hello").unwrap();
        }
        assert_eq!(store.get(upload, &chunk.hash).unwrap(), ChunkRead::Whole(b"hello".to_vec()));
        assert!(store.has(upload, &chunk));
        let (hour, now) = (Duration::from_secs(3_600), SystemTime::now());
        let since = |time| store.list_since(0xff, time).unwrap().len();
        assert_eq!((since(now - hour), since(now + hour)), (1, 0));
        let listed: Vec<_> =
            ChunkStore::shards().flat_map(|shard| store.list(shard).unwrap()).collect();
        assert!(
            matches!(&listed[..], [entry] if entry.upload == upload && entry.hash == chunk.hash),
            "{listed:?}"
        );
        // A file that this process is writing stays; one that a former process left goes.
        let folder = listed[0].path.parent().unwrap();
        let (own, former) = (folder.join(store.unfinished() + "7"), folder.join(".1f-7"));
        for path in [&own, &former] {
            fs::write(path, "x").unwrap();
        }
        store.list(0xff).unwrap();
        assert!(own.exists() && !former.exists());
        assert_eq!(store.verify(upload, &chunk.hash).unwrap(), (5, true));
        fs::write(&listed[0].path, "hellO").unwrap();
        assert_eq!(store.verify(upload, &chunk.hash).unwrap(), (5, false));
        assert_eq!(store.get(upload, &chunk.hash).unwrap(), ChunkRead::Damaged);
        fs::write(&listed[0].path, "hell").unwrap();
        assert!(!store.has(upload, &chunk));
    }
}
