//! A snapshot that reads some collections from other snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::storage::kv::{
    Cf, EmptyScan, KeyRange, KeyValue, KvScan, KvSnapshot, Result, UnflushedData,
};
use crate::storage::state::{META, keys};

/// Sends each read to the snapshot for the collection in its key. In the `meta` column family, only
/// point reads of a collection's counters are routed, and everything else comes from `base`.
pub(crate) struct RoutedSnapshot {
    pub(crate) base: Arc<dyn KvSnapshot>,
    /// The collections that are not read from `base`, by ID.
    pub(crate) routes: BTreeMap<u32, Arc<dyn KvSnapshot>>,
}

impl RoutedSnapshot {
    /// Returns the snapshot from which `key` is read.
    fn route(&self, cf: Cf, key: &[u8]) -> &Arc<dyn KvSnapshot> {
        let collection = if cf == META {
            keys::counter_collection(key)
        } else {
            Some(keys::doc_collection(key))
        };
        collection.and_then(|id| self.routes.get(&id)).unwrap_or(&self.base)
    }

    /// The keys inside `from..to` at which the route changes, in ascending order.
    fn list_boundaries(&self, from: &[u8], to: &[u8]) -> Vec<Vec<u8>> {
        let ids = self.routes.range(keys::doc_collection(from)..).map(|(id, _)| *id);
        let ids = ids.take_while(|id| keys::collection_prefix(*id).as_slice() < to);
        let all = ids.flat_map(|id| [keys::collection_prefix(id), keys::collection_end(id)]);
        let mut inside: Vec<_> =
            all.filter(|key| from < key.as_slice() && key.as_slice() < to).collect();
        inside.dedup();
        inside
    }
}

impl KvSnapshot for RoutedSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Vec<u8>>> {
        self.route(cf, key).get(cf, key)
    }

    fn get_many(&self, cf: Cf, keys: &[&[u8]]) -> Result<Vec<Option<Vec<u8>>>> {
        let mut values = Vec::with_capacity(keys.len());
        for group in keys.chunk_by(|a, b| Arc::ptr_eq(self.route(cf, a), self.route(cf, b))) {
            values.extend(self.route(cf, group[0]).get_many(cf, group)?);
        }
        Ok(values)
    }

    fn bytes_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<u64> {
        self.route(cf, from).bytes_between(cf, from, to)
    }

    fn unflushed_between(&self, cf: Cf, from: &[u8], to: &[u8]) -> Result<UnflushedData> {
        self.route(cf, from).unflushed_between(cf, from, to)
    }

    fn scan<'a>(&'a self, cf: Cf, from: &[u8], to: &[u8], reverse: bool) -> Box<dyn KvScan + 'a> {
        if cf == META {
            return self.base.scan(cf, from, to, reverse);
        }
        scan_in_parts(from, to, self.list_boundaries(from, to), reverse, |from, to| {
            self.route(cf, from).scan(cf, from, to, reverse)
        })
    }

    fn scan_ranges<'a>(&'a self, cf: Cf, ranges: Vec<KeyRange>) -> Box<dyn KvScan + 'a> {
        if cf != META
            && let (Some((from, _)), Some((_, to))) = (ranges.first(), ranges.last())
            && self.list_boundaries(from, to).is_empty()
        {
            let source = self.route(cf, from);
            return source.scan_ranges(cf, ranges);
        }
        concatenate_scans(
            ranges.into_iter().map(move |(from, to)| self.scan(cf, &from, &to, false)),
        )
    }

    fn share_files(&self, collection: u32) -> Result<Arc<dyn KvSnapshot>> {
        self.routes.get(&collection).unwrap_or(&self.base).share_files(collection)
    }

    fn in_memory(&self) -> Arc<dyn KvSnapshot> {
        let routes = self.routes.iter().map(|(id, source)| (*id, source.in_memory())).collect();
        Arc::new(Self { base: self.base.in_memory(), routes })
    }
}

/// Splits `from..to` at the ascending `boundaries` inside it, and scans each part with `open`.
pub(super) fn scan_in_parts<'a>(
    from: &[u8],
    to: &[u8],
    mut boundaries: Vec<Vec<u8>>,
    reverse: bool,
    open: impl Fn(&[u8], &[u8]) -> Box<dyn KvScan + 'a>,
) -> Box<dyn KvScan + 'a> {
    if boundaries.is_empty() {
        return open(from, to);
    }
    boundaries.insert(0, from.to_vec());
    boundaries.push(to.to_vec());
    let mut scans: Vec<_> = boundaries.array_windows().map(|[from, to]| open(from, to)).collect();
    if reverse {
        scans.reverse();
    }
    concatenate_scans(scans.into_iter())
}

/// Returns the results of several scans, one scan after another.
pub(super) fn concatenate_scans<'a>(
    remaining: impl Iterator<Item = Box<dyn KvScan + 'a>> + 'a,
) -> Box<dyn KvScan + 'a> {
    let running = Box::new(EmptyScan);
    Box::new(ConcatenatedScan { running, remaining, key: Vec::new(), value: Vec::new() })
}

struct ConcatenatedScan<'a, Scans> {
    running: Box<dyn KvScan + 'a>,
    remaining: Scans,
    key: Vec<u8>,
    value: Vec<u8>,
}

impl<'a, Scans: Iterator<Item = Box<dyn KvScan + 'a>>> KvScan for ConcatenatedScan<'a, Scans> {
    fn next(&mut self) -> Result<Option<KeyValue<'_>>> {
        loop {
            if let Some((key, value)) = self.running.next()? {
                key.clone_into(&mut self.key);
                value.clone_into(&mut self.value);
                return Ok(Some((self.key.as_slice(), self.value.as_slice())));
            }
            self.running = Box::new(EmptyScan);
            let Some(next) = self.remaining.next() else { return Ok(None) };
            self.running = next;
        }
    }
}
