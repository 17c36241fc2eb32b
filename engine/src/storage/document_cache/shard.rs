//! A shard of the document cache: an open-addressing hash table that points into a [`SegmentLog`].
//! Eviction is FIFO by segment, with a second chance for entries that were read.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use parking_lot::Mutex;

use super::log::{CacheEntryHeader, LogTail, SegmentLog, WORD_BYTES, zeroed};

/// The maximum size of a segment, which is the unit of eviction.
const SEGMENT_WORDS_MAX: usize = (128 << 10) / WORD_BYTES;
/// The minimum number of segments in a shard.
const SEGMENTS_MIN: usize = 4;
/// The table has one slot for this many bytes of capacity, which is about the size of the smallest
/// documents.
const BYTES_PER_SLOT: usize = 128;

/// With fewer slots, the load limit of three quarters plus one would leave none free.
const SLOTS_MIN: usize = 8;
/// The table starts with this many slots, and grows by this factor when half of them are taken.
const INITIAL_SLOTS: usize = 1 << 10;
const SLOT_GROWTH_FACTOR: usize = 4;

/// A slot holds a flag that its entry was read, a tag from the hash, and the entry's position.
const REFERENCED: u64 = 1 << 63;
const TAG_MASK: u64 = 0x7fff << POSITION_BITS;
const POSITION_BITS: u32 = 48;
const POSITION_MASK: u64 = (1 << POSITION_BITS) - 1;
const FREE: u64 = 0;

/// A part of the cache, selected by bits of the hash. Readers take no lock, and the worst that a
/// concurrent write can cause is a miss.
pub(super) struct CacheShard {
    /// The memory for a hash table with linear probing. The length is a power of two.
    slots: Box<[AtomicU64]>,
    /// The size of that table, also a power of two. If a few entries were spread over all of
    /// `slots`, each would need a page of memory, and a page fault to get it.
    table_size: AtomicUsize,
    log: SegmentLog,
    writer: Mutex<ShardWriter>,
}

struct ShardWriter {
    tail: LogTail,
    entries: usize,
    /// The size of the live entries in words. The log also contains dead ones.
    words: usize,
}

impl CacheShard {
    /// An empty shard of at most `bytes_max` bytes, plus a sixteenth to an eighth of that for its
    /// slots.
    pub(super) fn new(bytes_max: usize) -> Self {
        let segment_words = (bytes_max / WORD_BYTES / SEGMENTS_MIN).min(SEGMENT_WORDS_MAX);
        let segments = (bytes_max / WORD_BYTES).checked_div(segment_words).unwrap_or(0);
        let (log, tail) = SegmentLog::new(segments, segment_words);
        let slots = zeroed((bytes_max / BYTES_PER_SLOT).next_power_of_two().max(SLOTS_MIN));
        let table_size = AtomicUsize::new(slots.len().min(INITIAL_SLOTS));
        let writer = Mutex::new(ShardWriter { tail, entries: 0, words: 0 });
        Self { slots, table_size, log, writer }
    }

    /// Prefetches the home slot of `hash`.
    pub(super) fn prefetch_slot(&self, hash: u64) -> u64 {
        self.slots[self.home_slot(hash)].load(Ordering::Relaxed)
    }

    /// Prefetches the entry that the home slot of `hash` points to.
    pub(super) fn prefetch_entry(&self, hash: u64) -> u64 {
        match self.prefetch_slot(hash) {
            slot if has_tag(slot, hash) => self.log.touch(slot & POSITION_MASK),
            _ => 0,
        }
    }

    /// Appends the document of `key` to `into`. Returns false on a miss.
    pub(super) fn get(&self, hash: u64, key: &[u8], into: &mut Vec<u8>) -> bool {
        for index in self.probe_slots(hash) {
            let slot = self.slots[index].load(Ordering::Acquire);
            if slot == FREE {
                return false;
            }
            if has_tag(slot, hash) && self.log.read(slot & POSITION_MASK, hash, key, into) {
                if slot & REFERENCED == 0 {
                    // The flag is lost if the slot has changed, which is harmless.
                    let referenced = slot | REFERENCED;
                    let _ = self.slots[index].compare_exchange(
                        slot,
                        referenced,
                        Ordering::Relaxed,
                        Ordering::Relaxed,
                    );
                }
                return true;
            }
        }
        false
    }

    /// Inserts or replaces the document of `key`, if `is_latest` returns true under the lock. A
    /// document that is too large is not cached.
    pub(super) fn insert(
        &self,
        hash: u64,
        key: &[u8],
        document: &[u8],
        is_latest: impl FnOnce() -> bool,
    ) {
        let header = CacheEntryHeader::new(key, document, hash);
        let words = header.words();
        let mut writer = self.writer.lock();
        if !is_latest() {
            return;
        }
        let is_too_large = words > self.log.entry_words_max()
            || key.is_empty()
            || key.len() > usize::from(u16::MAX);
        if is_too_large || self.log.is_exhausted(&writer.tail, POSITION_MASK) {
            return self.remove_locked(&mut writer, hash, key);
        }
        let table_size = self.table_size.load(Ordering::Relaxed);
        if writer.entries >= table_size / 2 && table_size < self.slots.len() {
            self.grow_table(table_size);
        }
        while writer.entries >= self.entries_max() {
            self.advance_segment(&mut writer);
        }
        let position = loop {
            match self.log.append(&mut writer.tail, header, key, document) {
                Some(position) => break position,
                None => self.advance_segment(&mut writer),
            }
        };
        let former = self.find(hash, |position| self.log.has_key(position, key));
        let slot = tag(hash) | position;
        match former {
            Some(index) => {
                let former = self.slots[index].swap(slot, Ordering::Release);
                writer.words -= self.words_at(former & POSITION_MASK);
            }
            None => {
                self.put(hash, slot);
                writer.entries += 1;
            }
        }
        writer.words += words;
    }

    /// Removes the document of `key`.
    pub(super) fn remove(&self, hash: u64, key: &[u8]) {
        self.remove_locked(&mut self.writer.lock(), hash, key);
    }

    fn remove_locked(&self, writer: &mut ShardWriter, hash: u64, key: &[u8]) {
        if let Some(index) = self.find(hash, |position| self.log.has_key(position, key)) {
            self.free_slot(writer, index);
        }
    }

    /// The number of documents, and their size including keys.
    pub(super) fn measure_usage(&self) -> (usize, usize) {
        let writer = self.writer.lock();
        (writer.entries, writer.words * WORD_BYTES)
    }

    /// The size of the log, including dead entries.
    #[cfg(test)]
    pub(super) fn spanned_bytes(&self) -> usize {
        self.log.spanned_words(&self.writer.lock().tail) * WORD_BYTES
    }

    #[cfg(test)]
    pub(super) fn clear(&self) {
        let mut writer = self.writer.lock();
        self.slots.iter().for_each(|slot| slot.store(FREE, Ordering::Release));
        (writer.entries, writer.words) = (0, 0);
    }

    /// The load limit, which keeps probe sequences short.
    fn entries_max(&self) -> usize {
        self.slots.len() / 4 * 3 + 1
    }

    fn words_at(&self, position: u64) -> usize {
        self.log.header(position).map_or(0, |header| header.words())
    }

    /// Enlarges the table from `former_size`. The caller must hold the writer's lock.
    #[cold]
    fn grow_table(&self, former_size: usize) {
        let taken = self.slots[..former_size].iter().map(|slot| slot.swap(FREE, Ordering::Release));
        let taken: Vec<u64> = taken.filter(|slot| *slot != FREE).collect();
        let size = self.slots.len().min(former_size * SLOT_GROWTH_FACTOR);
        // Writing first maps each page with one fault, where a read and a write would take two.
        self.slots[former_size..size].iter().for_each(|slot| slot.store(FREE, Ordering::Relaxed));
        self.table_size.store(size, Ordering::Relaxed);
        for slot in taken {
            let header = self.log.header(slot & POSITION_MASK);
            self.put(header.expect("a slot points to an entry of the log").hash, slot);
        }
    }

    /// The mask that turns a number into an index of the table.
    fn index_mask(&self) -> usize {
        self.table_size.load(Ordering::Relaxed) - 1
    }

    fn home_slot(&self, hash: u64) -> usize {
        hash as usize & self.index_mask()
    }

    /// The probe sequence of `hash`.
    fn probe_slots(&self, hash: u64) -> impl Iterator<Item = usize> {
        let mask = self.index_mask();
        let home = hash as usize & mask;
        (0..=mask).map(move |step| (home + step) & mask)
    }

    /// The slot index of the entry with this hash whose position satisfies `is_match`.
    fn find(&self, hash: u64, is_match: impl Fn(u64) -> bool) -> Option<usize> {
        let slots =
            self.probe_slots(hash).map(|index| (index, self.slots[index].load(Ordering::Relaxed)));
        let mut slots = slots.take_while(|(_, slot)| *slot != FREE);
        slots
            .find(|(_, slot)| has_tag(*slot, hash) && is_match(slot & POSITION_MASK))
            .map(|(index, _)| index)
    }

    /// Stores `slot` at the first free index in the probe sequence.
    fn put(&self, hash: u64, slot: u64) {
        let free =
            self.probe_slots(hash).find(|index| self.slots[*index].load(Ordering::Relaxed) == FREE);
        if let Some(index) = free {
            self.slots[index].store(slot, Ordering::Release);
        }
    }

    /// Frees a slot, and shifts back later ones that probing would no longer reach.
    fn free_slot(&self, writer: &mut ShardWriter, index: usize) {
        writer.entries -= 1;
        writer.words -= self.words_at(self.slots[index].load(Ordering::Relaxed) & POSITION_MASK);
        let mask = self.index_mask();
        let (mut free, mut index) = (index, index);
        loop {
            index = (index + 1) & mask;
            let slot = self.slots[index].load(Ordering::Relaxed);
            let Some(header) = Some(slot)
                .filter(|slot| *slot != FREE)
                .and_then(|slot| self.log.header(slot & POSITION_MASK))
            else {
                break;
            };
            // Move the entry into the gap if the gap lies between its home slot and its current
            // slot.
            let from_home = index.wrapping_sub(self.home_slot(header.hash)) & mask;
            if from_home >= index.wrapping_sub(free) & mask {
                self.slots[free].store(slot, Ordering::Release);
                free = index;
            }
        }
        self.slots[free].store(FREE, Ordering::Release);
    }

    /// Starts a new segment, either by allocating one or by recycling the oldest. Recycled entries
    /// that were read are appended again, up to half a segment. If most of the log is dead, it is
    /// compacted instead of grown, and unread live entries are appended again too.
    fn advance_segment(&self, writer: &mut ShardWriter) {
        let has_slots = writer.entries < self.entries_max();
        let is_mostly_dead = has_slots && 2 * writer.words < self.log.spanned_words(&writer.tail);
        if has_slots && !is_mostly_dead && self.log.grow(&mut writer.tail) {
            return;
        }
        let (mut kept, mut words) = (Vec::new(), 0);
        for (position, header, entry) in self.log.oldest() {
            let Some(index) = self.find(header.hash, |at| at == position) else { continue };
            let referenced = self.slots[index].load(Ordering::Relaxed) & REFERENCED != 0;
            if (referenced || is_mostly_dead) && words + entry.len() <= self.log.entry_words_max() {
                words += entry.len();
                kept.push((position, header.hash, entry));
            } else {
                self.free_slot(writer, index);
            }
        }
        self.log.recycle_oldest(&mut writer.tail);
        for (former, hash, entry) in kept {
            if let Some(position) = self.log.append_again(&mut writer.tail, &entry)
                && let Some(index) = self.find(hash, |at| at == former)
            {
                self.slots[index].store(tag(hash) | position, Ordering::Release);
            }
        }
    }
}

fn tag(hash: u64) -> u64 {
    hash & TAG_MASK
}

fn has_tag(slot: u64, hash: u64) -> bool {
    slot & TAG_MASK == tag(hash) && slot & POSITION_MASK != 0
}
