//! Sorts records in memory. All records share one buffer, which avoids an allocation for each.

/// The location of one record in the buffer. Sorting moves only these slots.
struct RecordSlot {
    /// The record's first 16 bytes, padded with zeros. They decide most comparisons without a cache
    /// miss.
    prefix: u128,
    start: usize,
    end: usize,
}

#[derive(Default)]
pub(super) struct SortBuffer {
    bytes: Vec<u8>,
    slots: Vec<RecordSlot>,
}

impl SortBuffer {
    pub(super) fn measure_memory(&self) -> usize {
        self.bytes.len() + self.slots.len() * size_of::<RecordSlot>()
    }

    pub(super) fn push(&mut self, record: &[u8]) {
        let mut prefix = [0; size_of::<u128>()];
        let length = record.len().min(prefix.len());
        prefix[..length].copy_from_slice(&record[..length]);
        let start = self.bytes.len();
        self.bytes.extend_from_slice(record);
        let end = self.bytes.len();
        self.slots.push(RecordSlot { prefix: u128::from_be_bytes(prefix), start, end });
    }

    pub(super) fn sort(&mut self) {
        let bytes = self.bytes.as_slice();
        self.slots.sort_unstable_by(|a, b| {
            a.prefix.cmp(&b.prefix).then_with(|| bytes[a.start..a.end].cmp(&bytes[b.start..b.end]))
        });
    }

    pub(super) fn get(&self, position: usize) -> Option<&[u8]> {
        self.slots.get(position).map(|slot| &self.bytes[slot.start..slot.end])
    }

    pub(super) fn records(&self) -> impl Iterator<Item = &[u8]> {
        self.slots.iter().map(|slot| &self.bytes[slot.start..slot.end])
    }

    pub(super) fn clear(&mut self) {
        self.bytes.clear();
        self.slots.clear();
    }
}
