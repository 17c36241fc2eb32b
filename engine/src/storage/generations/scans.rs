//! The scans from which a snapshot assembles a truncated table.

use super::StorageId;
use crate::storage::kv::{KeyValue, KvScan, Result};

/// Returns the pairs of one generation under their ordinary keys.
pub(super) struct GenerationScan<'a> {
    stored: Box<dyn KvScan + 'a>,
    prefix_bytes: usize,
    key: Vec<u8>,
}

impl<'a> GenerationScan<'a> {
    pub(super) fn new(id: StorageId, stored: Box<dyn KvScan + 'a>) -> Self {
        Self { stored, prefix_bytes: id.prefix_bytes(), key: id.collection.to_be_bytes().to_vec() }
    }
}

impl KvScan for GenerationScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        let Some((stored, value)) = self.stored.next()? else { return Ok(None) };
        self.key.truncate(size_of::<u32>());
        self.key.extend_from_slice(&stored[self.prefix_bytes..]);
        Ok(Some((&self.key, value)))
    }
}

/// A scan and a copy of the pair that it has returned last.
struct MergeInput<'a> {
    scan: Box<dyn KvScan + 'a>,
    key: Vec<u8>,
    value: Vec<u8>,
}

/// Merges scans that run in the same direction and share no key.
pub(super) struct MergedScan<'a> {
    reverse: bool,
    /// The inputs that must advance before the next pair is known.
    unread: Vec<MergeInput<'a>>,
    /// The other inputs. The last one has the next pair.
    sorted: Vec<MergeInput<'a>>,
}

impl<'a> MergedScan<'a> {
    pub(super) fn new(scans: Vec<Box<dyn KvScan + 'a>>, reverse: bool) -> Self {
        let start = |scan| MergeInput { scan, key: Vec::new(), value: Vec::new() };
        Self { reverse, unread: scans.into_iter().map(start).collect(), sorted: Vec::new() }
    }
}

impl KvScan for MergedScan<'_> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        // An input that fails stays unread, so that the merge never appears to be complete.
        while let Some(input) = self.unread.last_mut() {
            let Some((key, value)) = input.scan.next()? else {
                self.unread.pop();
                continue;
            };
            key.clone_into(&mut input.key);
            value.clone_into(&mut input.value);
            let comes_later = |other: &MergeInput<'_>| {
                if self.reverse { other.key < input.key } else { other.key > input.key }
            };
            let position = self.sorted.partition_point(comes_later);
            self.sorted.splice(position..position, self.unread.pop());
        }
        self.unread.extend(self.sorted.pop());
        Ok(self.unread.last().map(|input| (input.key.as_slice(), input.value.as_slice())))
    }
}
