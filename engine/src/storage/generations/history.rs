//! Presents the rows and index entries of retired generations as history: each was removed at the
//! revision that retired its generation.

use std::sync::Arc;

use super::RetiredStorage;
use super::scans::{GenerationScan, MergedScan};
use crate::storage::kv::{Cf, FailedScan, KeyRange, KeyValue, KvScan, KvSnapshot, Result};
use crate::storage::state::record::{HistoryRecord, IndexEntry, RecordView};
use crate::storage::state::{DOC, HISTORY, INDEX, keys};

/// A key in a history is the original key, a zero byte and a revision.
const SUFFIX_BYTES: usize = 1 + size_of::<u64>();

type Pair = (Vec<u8>, Vec<u8>);

/// The column family whose earlier versions are in `history`.
fn find_origin(history: Cf) -> Cf {
    if history == HISTORY { DOC } else { INDEX }
}

/// Converts a pair of `retired` into the one that its deletion would have added to `history`.
fn convert_pair(retired: &RetiredStorage, history: Cf, key: &[u8], value: &[u8]) -> Result<Pair> {
    let removed = retired.record.retired_revision;
    if history == HISTORY {
        let written = RecordView::parse(value)?.revision;
        let key = keys::history(retired.id.collection, keys::doc_id(key), written);
        return Ok((key, HistoryRecord::encode(removed, value)));
    }
    let IndexEntry { revision: added, role } = IndexEntry::decode(value)?;
    Ok((keys::index_history_key(key, added), IndexEntry { revision: removed, role }.encode()))
}

/// Reads the version of the original key `key` that `retired` holds, as a pair of `history`.
fn read_version(
    files: &dyn KvSnapshot,
    retired: &RetiredStorage,
    history: Cf,
    key: &[u8],
) -> Result<Option<Pair>> {
    let stored = files.get(find_origin(history), &retired.id.encode_key(key))?;
    stored.map(|value| convert_pair(retired, history, key, &value)).transpose()
}

/// The value of `key` in `history`, if one of the `retired` generations has that version.
pub(super) fn get_retired_version(
    files: &dyn KvSnapshot,
    retired: &[Arc<RetiredStorage>],
    history: Cf,
    key: &[u8],
) -> Result<Option<Vec<u8>>> {
    let parts = if history == HISTORY {
        keys::split_history_key(key)
    } else {
        keys::split_index_history_key(key)
    };
    let Some((original, written)) = parts else { return Ok(None) };
    let Some(generation) = retired.iter().find(|it| it.lifetime().contains(&written)) else {
        return Ok(None);
    };
    let version = read_version(files, generation, history, original)?;
    Ok(version.filter(|(found, _)| found == key).map(|(_, value)| value))
}

/// Scans `from..to` in the history of a table that has `retired` generations.
pub(super) fn scan_history<'a>(
    files: &'a dyn KvSnapshot,
    retired: &'a [Arc<RetiredStorage>],
    history: Cf,
    from: &[u8],
    to: &[u8],
    reverse: bool,
) -> Box<dyn KvScan + 'a> {
    let range = (from.to_vec(), to.to_vec());
    let mut scans = vec![files.scan(history, from, to, reverse)];
    if history == HISTORY
        && let Some(row) = find_only_row(from, to)
    {
        let row = row.to_vec();
        scans.push(Box::new(RowVersions { files, retired, row, range, reverse, found: None }));
    } else {
        for generation in retired {
            scans.push(match RetiredScan::open(files, generation, history, &range, reverse) {
                Ok(scan) => Box::new(scan),
                Err(error) => Box::new(FailedScan(error)),
            });
        }
    }
    Box::new(MergedScan::new(scans, reverse))
}

/// The `doc` key of a row, if `from..to` has only versions of that row.
fn find_only_row<'k>(from: &'k [u8], to: &[u8]) -> Option<&'k [u8]> {
    let id_bytes = keys::doc_id(from).iter().position(|byte| *byte == 0)?;
    let row = &from[..size_of::<u32>() + id_bytes];
    (to.strip_prefix(row)? <= [keys::AFTER_ID].as_slice()).then_some(row)
}

/// The versions of one row in the retired generations. Each is looked up only when it is needed.
struct RowVersions<'a> {
    files: &'a dyn KvSnapshot,
    /// The generations that have not been searched yet.
    retired: &'a [Arc<RetiredStorage>],
    row: Vec<u8>,
    range: KeyRange,
    reverse: bool,
    found: Option<Pair>,
}

impl KvScan for RowVersions<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        self.found = None;
        while self.found.is_none() {
            // In the order of the keys, the newest version comes first.
            let next =
                if self.reverse { self.retired.split_first() } else { self.retired.split_last() };
            let Some((generation, rest)) = next else { break };
            let version = read_version(self.files, generation, HISTORY, &self.row)?;
            self.found = version.filter(|(key, _)| (&self.range.0..&self.range.1).contains(&key));
            self.retired = rest;
        }
        Ok(self.found.as_ref().map(|(key, value)| (key.as_slice(), value.as_slice())))
    }
}

/// The pairs of one retired generation whose keys in a history are within a range.
struct RetiredScan<'a> {
    retired: &'a RetiredStorage,
    history: Cf,
    range: KeyRange,
    stored: GenerationScan<'a>,
    found: Pair,
}

impl<'a> RetiredScan<'a> {
    fn open(
        files: &'a dyn KvSnapshot,
        retired: &'a RetiredStorage,
        history: Cf,
        range: &KeyRange,
        reverse: bool,
    ) -> Result<Self> {
        let origin = find_origin(history);
        let mut from = range.0.as_slice();
        // The range can start inside the suffix of a key, which itself precedes the range.
        let suffix_starts = from.len().saturating_sub(SUFFIX_BYTES).max(size_of::<u32>());
        for end in suffix_starts..from.len() {
            if from[end] == 0 && files.get(origin, &retired.id.encode_key(&from[..end]))?.is_some()
            {
                from = &from[..end];
                break;
            }
        }
        let (from, to) = retired.id.encode_range(from, &range.1);
        let stored = GenerationScan::new(retired.id, files.scan(origin, &from, &to, reverse));
        Ok(Self { retired, history, range: range.clone(), stored, found: Pair::default() })
    }
}

impl KvScan for RetiredScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        while let Some((key, value)) = self.stored.next()? {
            self.found = convert_pair(self.retired, self.history, key, value)?;
            if (&self.range.0..&self.range.1).contains(&&self.found.0) {
                return Ok(Some((&self.found.0, &self.found.1)));
            }
        }
        Ok(None)
    }
}
