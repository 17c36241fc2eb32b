//! Tells a load which of its IDs and unique values are certainly free, so that it need not look
//! them up in the store.

use super::awaited_batches::{hash_key, hash_row};
use super::index_entries::IndexChangeSet;

/// A Bloom filter in which the bits of a key share one word. With too many keys it has more false
/// positives, but never a false negative.
struct BloomFilter {
    words: Vec<u64>,
}

impl BloomFilter {
    /// Adds a key. Returns true if it was certainly absent.
    fn insert(&mut self, hash: u64) -> bool {
        let mask = (0..4).fold(0, |mask, part| mask | (1 << ((hash >> (6 * part)) & 63)));
        let position = (hash >> 32) as usize % self.words.len();
        let word = &mut self.words[position];
        let is_new = *word & mask != mask;
        *word |= mask;
        is_new
    }
}

/// Which keys of a new row no other row of its table can have.
#[derive(Clone, Copy)]
pub(in crate::decide) struct FreeKeys {
    pub(in crate::decide) id: bool,
    /// All its values in unique indexes.
    pub(in crate::decide) values: bool,
}

/// A summary of the keys of one table, in the store and in memory.
pub(super) struct UsedKeys {
    table: u32,
    highest_id: Vec<u8>,
    /// Has all IDs and unique values. `None` unless all were known when the load began.
    filter: Option<BloomFilter>,
}

impl UsedKeys {
    /// The keys of a table that has no rows. The filter takes `filter_bytes` of memory.
    pub(super) fn empty(table: u32, filter_bytes: usize) -> Self {
        let words = vec![0; (filter_bytes / size_of::<u64>()).max(1)];
        Self { table, highest_id: Vec::new(), filter: Some(BloomFilter { words }) }
    }

    /// The keys of a table of which only the highest ID is known.
    pub(super) fn up_to(table: u32, highest_id: &[u8]) -> Self {
        Self { table, highest_id: highest_id.to_vec(), filter: None }
    }

    /// Adds the keys of the row `id`, and returns those that are certainly new.
    pub(super) fn add_row(&mut self, id: &str, entries: &IndexChangeSet) -> FreeKeys {
        let is_highest = id.as_bytes() > self.highest_id.as_slice();
        if is_highest {
            id.as_bytes().clone_into(&mut self.highest_id);
        }
        let Some(filter) = &mut self.filter else {
            return FreeKeys { id: is_highest, values: false };
        };
        let is_new_id = filter.insert(hash_row(self.table, id.as_bytes()));
        let mut values = true;
        for key in entries.list_claimed() {
            values &= hash_key(key).is_some_and(|hash| filter.insert(hash));
        }
        FreeKeys { id: is_highest || is_new_id, values }
    }
}
