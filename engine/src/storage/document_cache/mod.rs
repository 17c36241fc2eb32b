//! An in-memory cache of recently written or read documents. A lookup here costs a tenth of one in
//! RocksDB, where each document of an index page is in a different location.
//!
//! Each document is stored contiguously with its key, and an eight-byte slot points to it. A lookup
//! therefore touches two memory locations, compared with seven for a map of keys and shared
//! buffers. With high memory latency, these accesses are most of the cost of a page.
//!
//! A *write stamp* is the revision of the latest write to a hash bucket of documents. Stamps keep
//! readers from caching stale versions; see [`DocumentCache`].

mod log;
mod shard;
#[cfg(test)]
mod tests;

use std::hash::{BuildHasher, RandomState};
use std::hint::black_box;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::state::keys;
use log::zeroed;
use shard::CacheShard;

/// The typical size of a cached document, including its entry.
const DOCUMENT_BYTES_TYPICAL: usize = 512;
/// The cache has one write stamp for this many bytes of documents. A reader's snapshot is only
/// milliseconds old, so few stamps are newer than it.
const BYTES_PER_STAMP: usize = 4 << 10;
/// The maximum number of shards, and so of concurrent writers.
const SHARDS_MAX: usize = 16;
/// The minimum size of a shard, if there are several.
const SHARD_BYTES_MIN: usize = 1 << 20;
/// The number of groups of collections that can be evicted separately.
const EVICTION_GROUPS: usize = 1 << 10;

/// The latest versions of documents, with the same keys and values as in
/// [`crate::storage::state::DOC`]. The size is bounded, and unread entries are evicted first.
///
/// Writers and readers fill the cache concurrently. A cached version is the latest one, or belongs
/// to the batch that is being written. A reader uses it unless it is newer than the reader's
/// revision, and otherwise reads its snapshot.
///
/// A reader must not cache a version that has been replaced since it was fetched. Apply therefore
/// stamps each document with its revision *before* the batch is written, and then replaces the
/// cached version. A reader caches its version only if its snapshot is at least as new as the
/// stamp, and holds the shard's lock from that check until the insert. So either the reader sees
/// the stamp, or apply replaces the reader's version.
///
/// Documents share stamps by hash, so a reader sometimes skips caching unnecessarily.
pub(crate) struct DocumentCache {
    /// The length is a power of two.
    shards: Box<[CacheShard]>,
    /// The write stamps: the last revision that wrote any document in each hash bucket. The length
    /// is a power of two.
    written: Box<[AtomicU64]>,
    /// The revision at which each group of collections was last evicted. It is part of their
    /// hashes, so changing it makes their entries unreachable.
    evicted: Box<[AtomicU64]>,
    /// The number of misses. Hits are not counted, because all readers would contend for the
    /// counter.
    misses: AtomicU64,
    /// The revision of the last catalog change; see [`DocumentCache::serves`].
    catalog_revision: AtomicU64,
    /// Random, so that callers cannot choose IDs that collide.
    seed: u64,
}

impl DocumentCache {
    /// An empty cache of at most `bytes_max` bytes, plus a tenth of that for its tables.
    pub(crate) fn new(bytes_max: usize) -> Self {
        let shards = 1 << (bytes_max / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX).ilog2();
        Self {
            shards: (0..shards).map(|_| CacheShard::new(bytes_max / shards)).collect(),
            written: zeroed((bytes_max / BYTES_PER_STAMP).next_power_of_two()),
            evicted: zeroed(EVICTION_GROUPS),
            misses: AtomicU64::new(0),
            catalog_revision: AtomicU64::new(0),
            seed: RandomState::new().hash_one(bytes_max),
        }
    }

    /// The stored form of the document at `key`. After `None`, it may still be in the store.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Bytes> {
        let mut document = Vec::new();
        let hash = self.hash(key);
        let is_hit = self.shard(hash).get(hash, key, &mut document);
        self.count_misses(usize::from(!is_hit));
        is_hit.then(|| document.into())
    }

    /// The documents at `keys`, in order. Memory latency dominates scattered reads, so all are
    /// prefetched before the first is read.
    pub(crate) fn get_many(&self, keys: &[&[u8]]) -> Vec<Option<Bytes>> {
        let hashes: Vec<u64> = keys.iter().map(|key| self.hash(key)).collect();
        let prefetch_all = |touch: &dyn Fn(u64) -> u64| {
            black_box(hashes.iter().fold(0, |all, hash| all ^ touch(*hash)))
        };
        prefetch_all(&|hash| self.shard(hash).prefetch_slot(hash));
        prefetch_all(&|hash| self.shard(hash).prefetch_entry(hash));
        let mut documents = Vec::with_capacity(keys.len() * DOCUMENT_BYTES_TYPICAL);
        let found: Vec<_> = keys
            .iter()
            .zip(hashes)
            .map(|(key, hash)| {
                let begin = documents.len();
                self.shard(hash).get(hash, key, &mut documents).then_some(begin..documents.len())
            })
            .collect();
        self.count_misses(found.iter().filter(|range| range.is_none()).count());
        let documents = Bytes::from(documents);
        found.into_iter().map(|range| range.map(|range| documents.slice(range))).collect()
    }

    /// Caches the version that the store has at revision `at`, unless it may have been replaced
    /// since.
    pub(crate) fn fill(&self, key: &[u8], document: &[u8], at: u64) {
        let evicted = self.find_eviction(keys::doc_collection(key)).load(Ordering::SeqCst);
        // The write stamps from before an eviction belong to other hashes.
        if at < evicted {
            return;
        }
        let hash = self.hash_after(evicted, key);
        // Relaxed is enough: the previous holder of the shard's lock stored its revision before
        // releasing it.
        let is_latest = || at >= self.find_write_stamp(hash).load(Ordering::Relaxed);
        self.shard(hash).insert(hash, key, document, is_latest);
    }

    /// Caches the final version of each document that a batch writes (`None`: deleted), stamped
    /// with `revision`.
    pub(crate) fn update<'w>(
        &self,
        written: impl Iterator<Item = (&'w [u8], Option<&'w [u8]>)>,
        revision: u64,
    ) {
        for (key, document) in written {
            let hash = self.hash(key);
            self.find_write_stamp(hash).store(revision, Ordering::Relaxed);
            match document {
                Some(document) => self.shard(hash).insert(hash, key, document, || true),
                None => self.shard(hash).remove(hash, key),
            }
        }
    }

    /// Forgets the documents of a collection that `revision` empties, in constant time. This must
    /// precede the [`DocumentCache::update`] of that batch.
    pub(crate) fn evict_collection(&self, collection: u32, revision: u64) {
        self.find_eviction(collection).store(revision, Ordering::SeqCst);
    }

    /// Records the catalog revision of a batch. This must precede its [`DocumentCache::update`].
    pub(crate) fn set_catalog_revision(&self, revision: u64) {
        self.catalog_revision.store(revision, Ordering::SeqCst);
    }

    /// Whether a reader at `revision` may use what it has just found here. One with an outdated
    /// catalog may not: a vacuum erases dropped columns without changing a row's revision.
    pub(crate) fn serves(&self, revision: u64) -> bool {
        revision >= self.catalog_revision.load(Ordering::SeqCst)
    }

    fn count_misses(&self, misses: usize) {
        if misses > 0 {
            self.misses.fetch_add(misses as u64, Ordering::Relaxed);
        }
    }

    /// Returns metric names and values, in the format of [`crate::storage::kv::KvStore::figures`].
    pub(crate) fn figures(&self) -> [(&'static str, f64); 3] {
        let (mut documents, mut bytes) = (0, 0);
        for shard in &self.shards {
            let usage = shard.measure_usage();
            (documents, bytes) = (documents + usage.0, bytes + usage.1);
        }
        let misses = self.misses.load(Ordering::Relaxed);
        [
            ("document_cache_documents", documents as f64),
            ("document_cache_bytes", bytes as f64),
            ("document_cache_misses", misses as f64),
        ]
    }

    #[cfg(test)]
    pub(crate) fn clear(&self) {
        self.shards.iter().for_each(CacheShard::clear);
    }

    fn hash(&self, key: &[u8]) -> u64 {
        let evicted = self.find_eviction(keys::doc_collection(key)).load(Ordering::SeqCst);
        self.hash_after(evicted, key)
    }

    fn hash_after(&self, evicted: u64, key: &[u8]) -> u64 {
        xxh3_64_with_seed(key, self.seed ^ evicted)
    }

    fn find_eviction(&self, collection: u32) -> &AtomicU64 {
        &self.evicted[collection as usize % EVICTION_GROUPS]
    }

    /// The shard of `hash`, chosen by bits that neither slot indexes nor slot tags use.
    fn shard(&self, hash: u64) -> &CacheShard {
        &self.shards[(hash >> 40) as usize & (self.shards.len() - 1)]
    }

    fn find_write_stamp(&self, hash: u64) -> &AtomicU64 {
        &self.written[(hash >> 16) as usize & (self.written.len() - 1)]
    }
}
