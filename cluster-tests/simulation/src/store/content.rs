//! Content of a store at one moment: ordered families of keys, persistent, so that keeping an old
//! moment costs nothing.

use std::ops::Bound;

use aerodb_engine::kv::{Cf, StoreWrite};
use bytes::Bytes;
use rpds::RedBlackTreeMapSync;
use xxhash_rust::xxh3::Xxh3;

/// One family.
pub(crate) type SimFamily = RedBlackTreeMapSync<Bytes, Bytes>;

/// All families of a store.
#[derive(Clone, Default)]
pub struct SimStoreContent {
    families: Vec<SimFamily>,
    /// A sum over everything that replicas must agree on; see [`SimDigestFilter`].
    digest: u128,
    /// The disk space that it takes. A replaced or deleted document keeps its space, as in RocksDB
    /// before a compaction.
    disk_bytes: u64,
}

/// The family of documents, in the state.
const DOCUMENTS: Cf = Cf(0);

/// Which keys of which family count for the digest.
pub(crate) type SimDigestFilter = fn(Cf, &[u8]) -> bool;

impl SimStoreContent {
    pub(crate) fn new(families: usize) -> Self {
        Self { families: vec![SimFamily::new_sync(); families], digest: 0, disk_bytes: 0 }
    }

    pub(crate) fn families(&self) -> &[SimFamily] {
        &self.families
    }

    pub(crate) fn family(&self, cf: Cf) -> Option<&SimFamily> {
        self.families.get(usize::from(cf.0))
    }

    /// The value of `key`.
    pub fn get(&self, cf: Cf, key: &[u8]) -> Option<&Bytes> {
        self.family(cf)?.get(key)
    }

    /// The pairs of a family in the order of their keys.
    pub fn iter(&self, cf: Cf) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.family(cf).into_iter().flat_map(SimFamily::iter)
    }

    /// A sum over the keys and values that replicas must agree on: it follows each write at the
    /// cost of that write, and does not depend on the order in which they came.
    pub fn digest(&self) -> u128 {
        self.digest
    }

    pub(crate) fn disk_bytes(&self) -> u64 {
        self.disk_bytes
    }

    /// Carries out one write.
    pub(crate) fn apply(&mut self, write: &StoreWrite, digested: SimDigestFilter) {
        match write {
            StoreWrite::Put { cf, key, value } => {
                self.put(*cf, Bytes::copy_from_slice(key), value.clone(), digested)
            }
            StoreWrite::Delete { cf, key } => self.remove(*cf, key, digested),
            StoreWrite::DeleteRange { cf, from, to } => {
                let Some(family) = self.family(*cf) else { return };
                let doomed: Vec<Bytes> =
                    range(family, from, to).map(|(key, _)| key.clone()).collect();
                for key in doomed {
                    self.remove(*cf, &key, digested);
                }
            }
        }
    }

    pub(crate) fn put(&mut self, cf: Cf, key: Bytes, value: Bytes, digested: SimDigestFilter) {
        self.uncount(cf, &key, digested);
        self.disk_bytes += (key.len() + value.len()) as u64;
        if digested(cf, &key) {
            self.digest = self.digest.wrapping_add(weigh(cf, &key, &value));
        }
        if let Some(family) = self.families.get_mut(usize::from(cf.0)) {
            family.insert_mut(key, value);
        }
    }

    fn remove(&mut self, cf: Cf, key: &[u8], digested: SimDigestFilter) {
        self.uncount(cf, key, digested);
        if let Some(family) = self.families.get_mut(usize::from(cf.0)) {
            family.remove_mut(key);
        }
    }

    fn uncount(&mut self, cf: Cf, key: &[u8], digested: SimDigestFilter) {
        let Some(former) = self.get(cf, key).cloned() else { return };
        let is_digested = digested(cf, key);
        if is_digested {
            self.digest = self.digest.wrapping_sub(weigh(cf, key, &former));
        }
        // The log has a family with the same number, which is not digested.
        if !(is_digested && cf == DOCUMENTS) {
            self.disk_bytes -= (key.len() + former.len()) as u64;
        }
    }
}

fn weigh(cf: Cf, key: &[u8], value: &[u8]) -> u128 {
    let mut hash = Xxh3::new();
    hash.update(&[cf.0]);
    hash.update(&(key.len() as u64).to_le_bytes());
    hash.update(key);
    hash.update(value);
    hash.digest128()
}

/// The pairs of `family` in `from..to`; none when the bounds are the wrong way round.
pub(crate) fn range<'a>(
    family: &'a SimFamily,
    from: &[u8],
    to: &[u8],
) -> impl DoubleEndedIterator<Item = (&'a Bytes, &'a Bytes)> + use<'a> {
    let to = if from < to { to } else { from };
    let (from, to) = (Bytes::copy_from_slice(from), Bytes::copy_from_slice(to));
    family.range::<Bytes, _>((Bound::Included(from), Bound::Excluded(to)))
}
