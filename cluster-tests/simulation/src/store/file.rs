//! A store as files, for snapshots: they travel between nodes as files, are checked as files and
//! are moved by rename.
//!
//! ```text
//! CURRENT       `checkpoint`, or `live N` where the store lives on the simulated disk under that number
//! 000001.sst    a checksum, the families, and the keys of records in damaged blocks
//! ```

use std::fs;
use std::io;
use std::path::Path;

use aerodb_engine::kv::{Cf, Error, Result, StoreErrorKind};
use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::content::{SimDigestFilter, SimStoreContent};
use super::disk::SimDamagedRecords;

const CURRENT: &str = "CURRENT";
const DATA: &str = "000001.sst";
const CHECKPOINT: &str = "checkpoint\n";

/// Content of a folder.
pub(super) enum SimFolderContent {
    Nothing,
    Checkpoint,
    Live(u64),
}

pub(super) fn look(dir: &Path) -> Result<SimFolderContent> {
    match fs::read_to_string(dir.join(CURRENT)) {
        Ok(text) if text == CHECKPOINT => Ok(SimFolderContent::Checkpoint),
        Ok(text) => match text.strip_prefix("live ").and_then(|id| id.trim().parse().ok()) {
            Some(id) => Ok(SimFolderContent::Live(id)),
            None => {
                Err(Error::corruption("opening the store", format!("{CURRENT} holds {text:?}")))
            }
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(SimFolderContent::Nothing),
        Err(error) => Err(failed("opening the store", &error)),
    }
}

/// Whether `dir` is a Raft snapshot that the node builds or has accepted. Snapshots that are still
/// being received are one level deeper, and other checkpoints are elsewhere.
pub(super) fn is_raft_snapshot(dir: &Path) -> bool {
    dir.parent().is_some_and(|parent| parent.ends_with("snapshots"))
}

/// The bytes of the table of the checkpoint in `dir`, unverified.
pub(super) fn read_table(dir: &Path) -> io::Result<Vec<u8>> {
    fs::read(dir.join(DATA))
}

/// Notes in `dir` that its store lives on the disk as `id`.
pub(super) fn mark_live(dir: &Path, id: u64) -> Result<()> {
    let written =
        fs::create_dir_all(dir).and_then(|()| fs::write(dir.join(CURRENT), format!("live {id}\n")));
    written.map_err(|e| failed("creating the store", &e))
}

/// Writes a checkpoint. RocksDB links its tables without reading them, so damaged blocks are copied
/// too, and the checksum of the file does not reveal them.
pub(super) fn write(
    dir: &Path,
    content: &SimStoreContent,
    damaged: &SimDamagedRecords,
) -> Result<()> {
    let mut body = BytesMut::new();
    body.put_u64(content.families().len() as u64);
    for family in content.families() {
        body.put_u64(family.size() as u64);
        for (key, value) in family {
            body.put_u64(key.len() as u64);
            body.put_slice(key);
            body.put_u64(value.len() as u64);
            body.put_slice(value);
        }
    }
    for (cf, key) in damaged {
        body.put_u8(cf.0);
        body.put_u64(key.len() as u64);
        body.put_slice(key);
    }
    let mut file = crc32c::crc32c(&body).to_le_bytes().to_vec();
    file.extend_from_slice(&body);
    let written = fs::create_dir(dir)
        .and_then(|()| fs::write(dir.join(DATA), file))
        .and_then(|()| fs::write(dir.join(CURRENT), CHECKPOINT));
    written.map_err(|e| failed("writing a checkpoint", &e))
}

pub(super) fn read(
    dir: &Path,
    digested: SimDigestFilter,
) -> Result<(SimStoreContent, SimDamagedRecords)> {
    let file = read_table(dir).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::corruption("opening a checkpoint", "a table is missing"),
        _ => failed("opening a checkpoint", &error),
    })?;
    let damaged = || Error::corruption("opening a checkpoint", "checksum mismatch");
    let (crc, body) = file.split_first_chunk::<4>().ok_or_else(damaged)?;
    if body.is_empty() || crc32c::crc32c(body) != u32::from_le_bytes(*crc) {
        return Err(damaged());
    }
    let mut body = Bytes::copy_from_slice(body);
    let families = body.get_u64();
    let mut content = SimStoreContent::new(families as usize);
    for family in 0..families {
        for _ in 0..body.get_u64() {
            let (key, value) = (take(&mut body), take(&mut body));
            content.put(Cf(family as u8), key, value, digested);
        }
    }
    let mut damaged = SimDamagedRecords::new();
    while body.has_remaining() {
        damaged.insert((Cf(body.get_u8()), take(&mut body)));
    }
    Ok((content, damaged))
}

fn take(body: &mut Bytes) -> Bytes {
    let length = body.get_u64() as usize;
    body.split_to(length)
}

fn failed(what: &'static str, error: &io::Error) -> Error {
    Error::new(StoreErrorKind::Io, what, error.to_string())
}
