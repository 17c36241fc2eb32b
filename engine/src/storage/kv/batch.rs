//! Atomic write batches.

use bytes::Bytes;

use super::Cf;

/// One write of a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreWrite {
    /// Sets `key` to `value`.
    Put {
        /// The column family.
        cf: Cf,
        /// The key.
        key: Bytes,
        /// Its new value.
        value: Bytes,
    },
    /// Removes `key`; it need not exist.
    Delete {
        /// The column family.
        cf: Cf,
        /// The key.
        key: Bytes,
    },
    /// Removes all keys in `from..to`.
    DeleteRange {
        /// The column family.
        cf: Cf,
        /// The inclusive start of the range.
        from: Vec<u8>,
        /// The exclusive end of the range.
        to: Vec<u8>,
    },
}

/// An ordered list of writes, applied atomically; later ones win over earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    writes: Vec<StoreWrite>,
}

impl WriteBatch {
    /// An empty batch.
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a put.
    pub fn put(&mut self, cf: Cf, key: impl Into<Vec<u8>>, value: impl Into<Bytes>) {
        let key: Vec<u8> = key.into();
        self.set(cf, key.into(), Some(value.into()));
    }

    /// Adds a delete.
    pub fn delete(&mut self, cf: Cf, key: impl Into<Vec<u8>>) {
        let key: Vec<u8> = key.into();
        self.set(cf, key.into(), None);
    }

    /// Adds a put, or a delete if there is no `value`. `key` can share its allocation.
    #[inline]
    pub(crate) fn set(&mut self, cf: Cf, key: Bytes, value: Option<Bytes>) {
        self.writes.push(match value {
            Some(value) => StoreWrite::Put { cf, key, value },
            None => StoreWrite::Delete { cf, key },
        });
    }

    /// Adds the deletion of all keys in `from..to`. If `from > to`, the whole batch is rejected.
    pub fn delete_range(&mut self, cf: Cf, from: impl Into<Vec<u8>>, to: impl Into<Vec<u8>>) {
        self.writes.push(StoreWrite::DeleteRange { cf, from: from.into(), to: to.into() });
    }

    /// Iterates over the puts and point deletes in `cf`, in order. `None` marks a delete.
    pub(crate) fn single_writes(&self, cf: Cf) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.writes.iter().filter_map(move |write| match write {
            StoreWrite::Put { cf: family, key, value } if *family == cf => {
                Some((&**key, Some(&**value)))
            }
            StoreWrite::Delete { cf: family, key } if *family == cf => Some((&**key, None)),
            _ => None,
        })
    }

    /// Appends all writes of `other`.
    pub fn append(&mut self, mut other: WriteBatch) {
        self.writes.append(&mut other.writes);
    }

    /// Splits the batch into the writes to `cf` and all others.
    pub(crate) fn split(self, cf: Cf) -> (Self, Self) {
        let is_in_family = |write: &StoreWrite| match write {
            StoreWrite::Put { cf: family, .. }
            | StoreWrite::Delete { cf: family, .. }
            | StoreWrite::DeleteRange { cf: family, .. } => *family == cf,
        };
        let (these, others) = self.writes.into_iter().partition(is_in_family);
        (Self { writes: these }, Self { writes: others })
    }

    /// Upper bound of RocksDB's buffer for these writes, in bytes, so that it is allocated once.
    pub(crate) fn bytes_max(&self) -> usize {
        // The batch header, and each write's type, column family and two lengths.
        const HEADER_BYTES: usize = 12;
        const WRITE_OVERHEAD_BYTES: usize = 16;
        let size = |write: &StoreWrite| match write {
            StoreWrite::Put { key, value, .. } => key.len() + value.len(),
            StoreWrite::Delete { key, .. } => key.len(),
            StoreWrite::DeleteRange { from, to, .. } => from.len() + to.len(),
        };
        HEADER_BYTES
            + self.writes.iter().map(|write| WRITE_OVERHEAD_BYTES + size(write)).sum::<usize>()
    }

    /// True when there is nothing to write.
    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// The writes, in order.
    pub fn writes(&self) -> &[StoreWrite] {
        &self.writes
    }

    pub(crate) fn writes_mut(&mut self) -> &mut [StoreWrite] {
        &mut self.writes
    }
}
