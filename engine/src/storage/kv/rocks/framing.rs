//! Checks the record framing of write-ahead logs and the MANIFEST before RocksDB opens them.
//!
//! RocksDB (11.8) mishandles damaged logs. It mistakes a damaged length for a torn write and drops
//! the rest of the file, skips zeroed blocks silently, and loops forever on a record whose type
//! claims that the file is recycled.
//!
//! The format: a file consists of 32 KiB blocks. Each fragment has a 7-byte header (masked CRC-32C
//! of type and content, length, type), and none starts in the last 6 bytes of a block. A record is
//! one `FULL` fragment, or `FIRST`, any number of `MIDDLE`, and `LAST`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::super::{Error, Result, StoreErrorKind};

const BLOCK_BYTES: usize = 32 << 10;
const HEADER_BYTES: usize = 7;
/// Added to a rotated checksum, so that checksums of data that contains checksums stay strong.
const MASK: u32 = 0xa282_ead8;
const FULL: u8 = 1;
const FIRST: u8 = 2;
const MIDDLE: u8 = 3;
const LAST: u8 = 4;
/// Fragment types of recycled files. AeroDB never recycles a log.
const RECYCLED: [u8; 6] = [5, 6, 7, 8, 11, 131];
/// A write batch starts with its first sequence number (8 bytes) and its number of writes (4).
const BATCH_HEADER_BYTES: usize = 12;
const ERROR_CONTEXT: &str = "opening the store";

/// An incomplete record at the end of a log, as an interrupted write leaves it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TornTail {
    /// The log file.
    pub(super) path: PathBuf,
    /// The end of the last complete record.
    pub(super) intact_bytes: u64,
    /// The record's type claims that the file is recycled, which would make RocksDB loop forever.
    is_recycled: bool,
}

/// The result of checking a store's logs, if they are at most torn at the end. Any other damage is
/// an error.
#[derive(Debug, Default)]
pub(super) struct LogCondition {
    /// Incomplete records.
    pub(super) torn_tails: Vec<TornTail>,
    /// The sequence number of the last write in the write-ahead logs; 0 if they are empty.
    pub(super) last_sequence: u64,
}

/// Fails unless RocksDB can safely open the store in `dir`, or create one there.
pub(super) fn check(dir: &Path) -> Result<()> {
    match inspect(dir)?.torn_tails.iter().find(|tail| tail.is_recycled) {
        Some(tail) => Err(damaged_record(tail)),
        None => Ok(()),
    }
}

/// Reads the MANIFEST and the write-ahead logs of the store in `dir`.
///
/// # Errors
/// Corruption if a record is damaged although a later one is complete, or if files are missing.
pub(super) fn inspect(dir: &Path) -> Result<LogCondition> {
    let mut condition = LogCondition::default();
    let wals = files_with_extension(dir, "log")?;
    let Some(manifest) = current_manifest(dir)? else {
        // RocksDB would create an empty store and delete the tables.
        if wals.is_empty() && files_with_extension(dir, "sst")?.is_empty() {
            return Ok(condition);
        }
        return Err(Error::corruption(
            ERROR_CONTEXT,
            format!("{}/CURRENT is missing", dir.display()),
        ));
    };
    condition.torn_tails.extend(scan_files(&[manifest])?.torn_tails);
    let LogCondition { torn_tails, last_sequence } = scan_files(&wals)?;
    condition.torn_tails.extend(torn_tails);
    Ok(LogCondition { last_sequence, ..condition })
}

/// The MANIFEST that the file `CURRENT` names; `None` if there is no `CURRENT`.
pub(super) fn current_manifest(dir: &Path) -> Result<Option<PathBuf>> {
    let name = match fs::read(dir.join("CURRENT")) {
        Ok(name) => String::from_utf8_lossy(&name).into_owned(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(wrap_io_error(error)),
    };
    let is_valid = |name: &&str| {
        name.strip_prefix("MANIFEST-").is_some_and(|number| number.parse::<u64>().is_ok())
    };
    match name.strip_suffix('\n').filter(is_valid).map(|name| dir.join(name)) {
        Some(path) if path.try_exists().map_err(wrap_io_error)? => Ok(Some(path)),
        _ => Err(Error::corruption(
            ERROR_CONTEXT,
            format!("{}/CURRENT does not name an existing MANIFEST", dir.display()),
        )),
    }
}

/// Files such as `000012.log`, oldest first.
fn files_with_extension(dir: &Path, extension: &str) -> Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(dir) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(wrap_io_error(error)),
    };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.map_err(wrap_io_error)?.path();
        let number = path.file_stem().and_then(|stem| stem.to_str()?.parse::<u64>().ok());
        if let Some(number) = number.filter(|_| path.extension().is_some_and(|e| e == extension)) {
            files.push((number, path));
        }
    }
    files.sort();
    Ok(files.into_iter().map(|(_, path)| path).collect())
}

/// Scans consecutive log files. Each record is synced before the next one is written, so only the
/// last one can be torn.
fn scan_files(paths: &[PathBuf]) -> Result<LogCondition> {
    let mut condition = LogCondition::default();
    for path in paths {
        let scan = LogScan::from_reader(&mut File::open(path).map_err(wrap_io_error)?)
            .map_err(wrap_io_error)?;
        if let Some(earlier) = condition.torn_tails.first().filter(|_| scan.intact_bytes > 0) {
            return Err(damaged_record(earlier));
        }
        condition.last_sequence = condition.last_sequence.max(scan.last_sequence);
        if scan.has_fault {
            let LogScan { intact_bytes, is_recycled, .. } = scan;
            let tail = TornTail { path: path.clone(), intact_bytes, is_recycled };
            if scan.has_later_record {
                return Err(damaged_record(&tail));
            }
            condition.torn_tails.push(tail);
        }
    }
    Ok(condition)
}

fn damaged_record(tail: &TornTail) -> Error {
    let (path, offset) = (tail.path.display(), tail.intact_bytes);
    Error::corruption(ERROR_CONTEXT, format!("{path}: the record at byte {offset} is damaged"))
}

fn wrap_io_error(error: io::Error) -> Error {
    Error::new(StoreErrorKind::Io, "checking the store's logs", error.to_string())
}

/// The result of reading one log file.
#[derive(Debug, Default, PartialEq, Eq)]
struct LogScan {
    /// The end of the last complete record before the first fault.
    intact_bytes: u64,
    /// The last sequence number in these records, if they are write batches.
    last_sequence: u64,
    /// Something other than complete records follows `intact_bytes`.
    has_fault: bool,
    /// The first faulty fragment has a recycled type.
    is_recycled: bool,
    /// Another record starts after the fault.
    has_later_record: bool,
    /// The first bytes of the record whose last fragment has not been read yet.
    open_record: Option<Vec<u8>>,
}

impl LogScan {
    fn from_reader(log: &mut impl Read) -> io::Result<Self> {
        let (mut scan, mut block) = (Self::default(), Vec::with_capacity(BLOCK_BYTES));
        for block_start in (0..).step_by(BLOCK_BYTES) {
            block.clear();
            log.take(BLOCK_BYTES as u64).read_to_end(&mut block)?;
            scan.read_block(&block, block_start);
            if block.len() < BLOCK_BYTES || scan.has_later_record {
                break;
            }
        }
        scan.has_fault |= scan.open_record.take().is_some();
        Ok(scan)
    }

    fn read_block(&mut self, block: &[u8], block_start: u64) {
        let mut at = 0;
        while at < block.len() && at + HEADER_BYTES <= BLOCK_BYTES {
            let Some((kind, content)) = parse_fragment(&block[at..]) else {
                if !self.has_fault {
                    let kind = block.get(at + HEADER_BYTES - 1);
                    self.is_recycled = kind.is_some_and(|kind| RECYCLED.contains(kind));
                    self.has_fault = true;
                }
                // The length may be the damaged part, so the next fragment can start anywhere.
                at += 1;
                continue;
            };
            at += HEADER_BYTES + content.len();
            let starts_record = matches!(kind, FULL | FIRST);
            // A record must not start inside another, and a continuation needs an open record.
            self.has_fault |= starts_record == self.open_record.is_some();
            if self.has_fault {
                self.has_later_record |= starts_record;
                continue;
            }
            let head = self.open_record.get_or_insert_default();
            head.extend(content.iter().take(BATCH_HEADER_BYTES - head.len()));
            if matches!(kind, FULL | LAST) {
                self.last_sequence = last_sequence(head).unwrap_or(self.last_sequence);
                self.intact_bytes = block_start + at as u64;
                self.open_record = None;
            }
        }
    }
}

/// The type and content of the fragment at the start of `bytes`, if its checksum matches.
fn parse_fragment(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (&[c0, c1, c2, c3, l0, l1, kind], rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    if !matches!(kind, FULL | FIRST | MIDDLE | LAST) {
        return None;
    }
    let content = rest.get(..usize::from(u16::from_le_bytes([l0, l1])))?;
    (checksum(kind, content) == u32::from_le_bytes([c0, c1, c2, c3])).then_some((kind, content))
}

fn checksum(kind: u8, content: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&[kind]), content).rotate_right(15).wrapping_add(MASK)
}

fn last_sequence(batch: &[u8]) -> Option<u64> {
    let (first, rest) = batch.split_first_chunk()?;
    let writes = u32::from_le_bytes(*rest.first_chunk()?);
    u64::from_le_bytes(*first).checked_add(u64::from(writes))?.checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log of batches with these sizes and one write each, and the offset at which each ends.
    fn log(sizes: &[usize]) -> (Vec<u8>, Vec<usize>) {
        let (mut bytes, mut ends) = (Vec::new(), Vec::new());
        for (sequence, size) in (1_u64..).zip(sizes) {
            let mut batch = [&sequence.to_le_bytes()[..], &1_u32.to_le_bytes()].concat();
            batch.resize(*size, 7);
            let (mut rest, mut is_first) = (batch.as_slice(), true);
            while !rest.is_empty() {
                if BLOCK_BYTES - bytes.len() % BLOCK_BYTES < HEADER_BYTES {
                    bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), 0);
                }
                let space = BLOCK_BYTES - bytes.len() % BLOCK_BYTES - HEADER_BYTES;
                let (content, later) = rest.split_at(rest.len().min(space));
                let kind = match (is_first, later.is_empty()) {
                    (true, true) => FULL,
                    (true, false) => FIRST,
                    (false, false) => MIDDLE,
                    (false, true) => LAST,
                };
                bytes.extend(checksum(kind, content).to_le_bytes());
                bytes.extend((content.len() as u16).to_le_bytes());
                bytes.push(kind);
                bytes.extend(content);
                (rest, is_first) = (later, false);
            }
            ends.push(bytes.len());
        }
        (bytes, ends)
    }

    fn scan(mut bytes: &[u8]) -> LogScan {
        LogScan::from_reader(&mut bytes).unwrap()
    }

    #[test]
    fn records_are_read_across_block_boundaries() {
        // The first record leaves padding, an empty fragment, or part of a batch header.
        for left in 0..HEADER_BYTES + BATCH_HEADER_BYTES + 2 {
            let (bytes, _) = log(&[BLOCK_BYTES - HEADER_BYTES - left, 2 * BLOCK_BYTES]);
            let intact = LogScan {
                intact_bytes: bytes.len() as u64,
                last_sequence: 2,
                ..LogScan::default()
            };
            assert_eq!(scan(&bytes), intact, "{left}");
        }
    }

    #[test]
    fn every_flipped_bit_is_found_and_only_the_last_record_can_be_torn() {
        let (whole, ends) = log(&[20, 30, 25]);
        for bit in 0..whole.len() * 8 {
            let mut bytes = whole.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let intact = ends.iter().filter(|end| **end <= bit / 8).count();
            let found = scan(&bytes);
            assert_eq!(
                (found.has_fault, found.last_sequence, found.has_later_record),
                (true, intact as u64, intact < 2),
                "bit {bit}"
            );
        }
    }

    #[test]
    fn interrupted_write_is_a_torn_tail() {
        let (whole, ends) = log(&[20, 2 * BLOCK_BYTES]);
        let cuts = [ends[0] + 1, ends[0] + 100, BLOCK_BYTES, BLOCK_BYTES + 3, ends[1] - 1];
        let mut logs: Vec<Vec<u8>> = cuts.iter().map(|cut| whole[..*cut].to_vec()).collect();
        // After a power cut, any sector of the last write can be missing.
        for sector in [ends[0], BLOCK_BYTES, ends[1] - 512] {
            let mut bytes = whole.clone();
            bytes[sector..sector + 512].fill(0);
            logs.push(bytes);
        }
        for bytes in logs {
            let found = scan(&bytes);
            assert!(found.has_fault && !found.has_later_record, "{found:?}");
            assert_eq!(found.intact_bytes, ends[0] as u64);
        }
    }

    #[test]
    fn zeroed_block_between_records_is_damage() {
        let (mut bytes, _) = log(&[BLOCK_BYTES - HEADER_BYTES; 3]);
        bytes[BLOCK_BYTES..2 * BLOCK_BYTES].fill(0);
        assert!(scan(&bytes).has_later_record);
    }
}
