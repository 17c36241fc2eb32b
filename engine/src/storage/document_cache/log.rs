//! The log-structured memory that holds a shard's entries, as in Rumble, Kejriwal and Ousterhout
//! (FAST 2014). New entries are appended to the last segment. When the log is full, its oldest
//! segment is recycled as a whole.
//!
//! Memory is accessed in atomic 64-bit words. One thread writes at a time, and readers take no
//! lock. A reader can see words that are being overwritten, so it validates the read afterwards.
//! The log's start advances *before* a segment is overwritten, so an entry that is still after the
//! start was read intact.

use std::slice::Iter;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering, fence};

use zerocopy::FromZeros;

/// The words before an entry's key: the key and document lengths, and the key's hash.
const HEADER_WORDS: usize = 2;
pub(super) const WORD_BYTES: usize = size_of::<u64>();

/// Allocates zeroed words, which use no physical memory until they are first touched.
pub(super) fn zeroed(words: usize) -> Box<[AtomicU64]> {
    <[AtomicU64]>::new_box_zeroed_with_elems(words)
        .expect("failed to allocate the document cache: lower cache_bytes_max")
}

/// The log. A position counts words from the first one ever written.
pub(super) struct SegmentLog {
    segment_words: usize,
    segments: Box<[OnceLock<Box<[AtomicU64]>>]>,
    /// A ring buffer that maps the log's n-th segment to its memory: `order[n % order.len()]` is an
    /// index into `segments`.
    order: Box<[AtomicU32]>,
    /// The position where the log begins.
    begin: AtomicU64,
}

/// The writer's state of the log.
pub(super) struct LogTail {
    /// The next entry's position.
    at: u64,
    /// The free words in the last segment.
    free_words: usize,
    /// The number of allocated segments, all of which are part of the log.
    segments: usize,
}

/// Header of an entry, before its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CacheEntryHeader {
    key_bytes: usize,
    document_bytes: usize,
    pub(super) hash: u64,
}

impl CacheEntryHeader {
    pub(super) fn new(key: &[u8], document: &[u8], hash: u64) -> Self {
        Self { key_bytes: key.len(), document_bytes: document.len(), hash }
    }

    /// The size of the whole entry in words.
    pub(super) fn words(&self) -> usize {
        HEADER_WORDS
            + self.key_bytes.div_ceil(WORD_BYTES)
            + self.document_bytes.div_ceil(WORD_BYTES)
    }

    fn to_words(self) -> [u64; HEADER_WORDS] {
        [(self.document_bytes as u64) << 16 | self.key_bytes as u64, self.hash]
    }

    fn from_words(words: &[AtomicU64]) -> Option<Self> {
        let [lengths, hash] =
            words.first_chunk()?.each_ref().map(|word| word.load(Ordering::Relaxed));
        let (key_bytes, document_bytes) = ((lengths & 0xffff) as usize, (lengths >> 16) as usize);
        Some(Self { key_bytes, document_bytes, hash })
    }
}

impl SegmentLog {
    /// A log of at most `segments` segments, none of which is allocated yet.
    pub(super) fn new(segments: usize, segment_words: usize) -> (Self, LogTail) {
        let order = (0..segments).map(|_| AtomicU32::new(0)).collect();
        let segments = (0..segments).map(|_| OnceLock::new()).collect();
        // Position 0 means no entry, so the log starts later.
        let begin = segment_words as u64;
        let log = Self { segment_words, segments, order, begin: AtomicU64::new(begin) };
        (log, LogTail { at: begin, free_words: 0, segments: 0 })
    }

    /// The maximum size of an entry in words. Two such entries fit in a segment.
    pub(super) fn entry_words_max(&self) -> usize {
        if self.segments.is_empty() { 0 } else { self.segment_words / 2 }
    }

    /// The element of `order` for the segment that contains `position`.
    fn find_order_slot(&self, position: u64) -> Option<&AtomicU32> {
        let number = position.checked_div(self.segment_words as u64)?;
        self.order.get(number.checked_rem(self.order.len() as u64)? as usize)
    }

    /// The words from a position to the end of its segment. The words are valid only if
    /// [`SegmentLog::is_still_valid`] returns true afterwards.
    fn words(&self, position: u64) -> &[AtomicU64] {
        let Some(slot) = self.find_order_slot(position) else { return &[] };
        let segment = slot.load(Ordering::Relaxed);
        let words = self.segments.get(segment as usize).and_then(OnceLock::get);
        words.map_or(&[], |words| &words[(position % self.segment_words as u64) as usize..])
    }

    /// Whether an earlier read at `position` was valid, because the entry has not been overwritten.
    fn is_still_valid(&self, position: u64) -> bool {
        // Pairs with the fence in `recycle_oldest`: a reader that has seen a word written after
        // that fence also sees the new `begin`.
        fence(Ordering::Acquire);
        self.begin.load(Ordering::Relaxed) <= position
    }

    /// Prefetches the start of an entry into the CPU cache.
    pub(super) fn touch(&self, position: u64) -> u64 {
        let words = self.words(position);
        let load = |at: usize| words.get(at).map_or(0, |word| word.load(Ordering::Relaxed));
        // Load one word from each of the first six 64-byte cache lines. The result only keeps the
        // compiler from removing the loads.
        load(0) ^ load(8) ^ load(16) ^ load(24) ^ load(32) ^ load(40)
    }

    /// Appends the document of the entry at `position` to `into`. Returns false if the entry has
    /// been overwritten, or has another key or hash.
    pub(super) fn read(&self, position: u64, hash: u64, key: &[u8], into: &mut Vec<u8>) -> bool {
        let words = self.words(position);
        let Some(header) = CacheEntryHeader::from_words(words) else { return false };
        let key_words = key.len().div_ceil(WORD_BYTES);
        if header.hash != hash || header.key_bytes != key.len() || header.words() > words.len() {
            return false;
        }
        let (found, document) = words[HEADER_WORDS..header.words()].split_at(key_words);
        if !starts_with_bytes(found, key) {
            return false;
        }
        let begin = into.len();
        into.resize(begin + document.len() * WORD_BYTES, 0);
        let (words, _) = into[begin..].as_chunks_mut::<WORD_BYTES>();
        for (bytes, word) in words.iter_mut().zip(document) {
            *bytes = word.load(Ordering::Relaxed).to_le_bytes();
        }
        let is_valid = self.is_still_valid(position);
        into.truncate(if is_valid { begin + header.document_bytes } else { begin });
        is_valid
    }

    /// Whether the entry at `position` has this `key`. Only for the writer.
    pub(super) fn has_key(&self, position: u64, key: &[u8]) -> bool {
        let words = self.words(position);
        let header = CacheEntryHeader::from_words(words);
        header.is_some_and(|header| {
            header.key_bytes == key.len() && starts_with_bytes(&words[HEADER_WORDS..], key)
        })
    }

    /// The header of an existing entry. Only for the writer.
    pub(super) fn header(&self, position: u64) -> Option<CacheEntryHeader> {
        CacheEntryHeader::from_words(self.words(position))
    }

    /// Appends an entry and returns its position, or `None` if it does not fit in the last segment.
    pub(super) fn append(
        &self,
        tail: &mut LogTail,
        header: CacheEntryHeader,
        key: &[u8],
        document: &[u8],
    ) -> Option<u64> {
        let position = reserve_words(tail, header.words())?;
        let mut slots = self.words(position).iter();
        store_words(&mut slots, &header.to_words());
        store_bytes(&mut slots, key);
        store_bytes(&mut slots, document);
        Some(position)
    }

    /// Appends an entry that [`SegmentLog::oldest`] has returned.
    pub(super) fn append_again(&self, tail: &mut LogTail, words: &[u64]) -> Option<u64> {
        let position = reserve_words(tail, words.len())?;
        store_words(&mut self.words(position).iter(), words);
        Some(position)
    }

    /// The number of words between the log's start and end.
    pub(super) fn spanned_words(&self, tail: &LogTail) -> usize {
        (tail.at - self.begin.load(Ordering::Relaxed)) as usize
    }

    /// Whether positions could exceed `position_max`, which takes petabytes of writes.
    pub(super) fn is_exhausted(&self, tail: &LogTail, position_max: u64) -> bool {
        tail.at + 2 * self.segment_words as u64 > position_max
    }

    /// Continues in a newly allocated segment. Returns false if all are in use.
    pub(super) fn grow(&self, tail: &mut LogTail) -> bool {
        let Some(segment) = self.segments.get(tail.segments) else { return false };
        segment.get_or_init(|| zeroed(self.segment_words));
        tail.segments += 1;
        self.start_segment(tail, tail.segments as u32 - 1);
        true
    }

    /// Continues in the oldest segment, discarding its entries.
    pub(super) fn recycle_oldest(&self, tail: &mut LogTail) {
        let begin = self.begin.load(Ordering::Relaxed);
        let Some(segment) = self.find_order_slot(begin).map(|slot| slot.load(Ordering::Relaxed))
        else {
            return;
        };
        self.begin.store(begin + self.segment_words as u64, Ordering::Relaxed);
        // A reader that sees a word written after this also sees the new start.
        fence(Ordering::Release);
        self.start_segment(tail, segment);
    }

    fn start_segment(&self, tail: &mut LogTail, segment: u32) {
        // Marks the end of the entries in the former last segment.
        if tail.free_words > 0
            && let Some(word) = self.words(tail.at).first()
        {
            word.store(0, Ordering::Relaxed);
        }
        tail.at += tail.free_words as u64;
        tail.free_words = self.segment_words;
        if let Some(slot) = self.find_order_slot(tail.at) {
            slot.store(segment, Ordering::Relaxed);
        }
    }

    /// Position, header and words of each entry of the oldest segment.
    pub(super) fn oldest(&self) -> impl Iterator<Item = (u64, CacheEntryHeader, Vec<u64>)> {
        let begin = self.begin.load(Ordering::Relaxed);
        let mut rest = self.words(begin);
        let mut position = begin;
        std::iter::from_fn(move || {
            let header =
                CacheEntryHeader::from_words(rest).filter(|header| header.key_bytes > 0)?;
            let (entry, others) = rest.split_at_checked(header.words())?;
            let at = position;
            (rest, position) = (others, position + entry.len() as u64);
            Some((at, header, entry.iter().map(|word| word.load(Ordering::Relaxed)).collect()))
        })
    }
}

/// Reserves `words` words at the end of the last segment, if they fit.
fn reserve_words(tail: &mut LogTail, words: usize) -> Option<u64> {
    tail.free_words = tail.free_words.checked_sub(words)?;
    let position = tail.at;
    tail.at += words as u64;
    Some(position)
}

fn store_words(slots: &mut Iter<'_, AtomicU64>, words: &[u64]) {
    words.iter().zip(slots).for_each(|(word, slot)| slot.store(*word, Ordering::Relaxed));
}

fn store_bytes(slots: &mut Iter<'_, AtomicU64>, bytes: &[u8]) {
    let (whole, rest) = bytes.as_chunks();
    for (word, slot) in whole.iter().zip(slots.by_ref()) {
        slot.store(u64::from_le_bytes(*word), Ordering::Relaxed);
    }
    if !rest.is_empty()
        && let Some(slot) = slots.next()
    {
        slot.store(pad_word(rest), Ordering::Relaxed);
    }
}

/// Whether `words` starts with `bytes` as [`store_bytes`] stores them.
fn starts_with_bytes(words: &[AtomicU64], bytes: &[u8]) -> bool {
    let (whole, rest) = bytes.as_chunks();
    let mut words = words.iter().map(|word| word.load(Ordering::Relaxed));
    whole.iter().all(|bytes| words.next() == Some(u64::from_le_bytes(*bytes)))
        && (rest.is_empty() || words.next() == Some(pad_word(rest)))
}

/// Pads less than a word of bytes with zeroes.
fn pad_word(bytes: &[u8]) -> u64 {
    let mut word = [0; WORD_BYTES];
    word[..bytes.len()].copy_from_slice(bytes);
    u64::from_le_bytes(word)
}
