//! Erases the unreadable part of a retired generation that only snapshots keep.

use super::RetiredStorage;
use crate::storage::kv::{KvSnapshot, KvStore, Result, WriteBatch};
use crate::storage::state::record::{IndexEntry, RecordView};
use crate::storage::state::{DOC, INDEX, INDEX_HISTORY, keys};

/// The number of keys that one write deletes.
const BATCH_KEYS_MAX: usize = 10_000;

impl RetiredStorage {
    /// Deletes the rows, index entries and large values that were written after all `pins` in this
    /// generation's lifetime. Its history must have expired. No read can see them then, so each
    /// node does this by itself.
    pub(crate) fn erase_unpinned(
        &self,
        store: &dyn KvStore,
        files: &dyn KvSnapshot,
        pins: &[u64],
    ) -> Result<()> {
        let Some(&last_pin) = pins.iter().filter(|pin| self.lifetime().contains(pin)).max() else {
            // The leader discards the whole generation.
            return Ok(());
        };
        let (from, to) = self.id.range();
        let mut batch = WriteBatch::new();
        let mut key_count = 0;
        for cf in [DOC, INDEX] {
            let mut scan = files.scan(cf, &from, &to, false);
            while let Some((key, value)) = scan.next()? {
                let written = if cf == DOC {
                    RecordView::parse(value)?.revision
                } else {
                    IndexEntry::decode(value)?.revision
                };
                if written <= last_pin {
                    continue;
                }
                batch.delete(cf, key);
                key_count += 1;
                if key_count % BATCH_KEYS_MAX == 0 {
                    store.write(std::mem::take(&mut batch), false)?;
                }
            }
        }
        let (from, to) = keys::value_range(self.id.collection, last_pin + 1..self.lifetime().end);
        if from < to {
            batch.delete_range(INDEX_HISTORY, from, to);
        }
        store.write(batch, false)
    }
}
