//! Compressed in-memory posting lists.
//!
//! A posting is a document ID and a *weight*: one byte with the term frequency and document length,
//! from which the BM25 score follows. A posting's *position* is its index in the list.
//!
//! Postings are sorted by document ID and divided into blocks. Each block knows which weights it
//! contains, so a search can bound its scores without decoding it (block-max pruning). IDs are
//! front-coded: each is stored as the length of the prefix that it shares with the previous ID, the
//! length of the rest, and the rest. The first ID of a block is stored in full.

use std::ops::Range;

use super::relevance::{WeightSet, WordWeight};

/// Postings per block. Smaller blocks give tighter bounds and faster seeks, but compress less.
const BLOCK_POSTINGS: usize = 32;
/// A length from this value on is stored as this marker, followed by two bytes.
const LONG_LENGTH: u8 = u8::MAX;

/// The documents that contain a term, with the term's weight in each.
#[derive(Debug, Default)]
pub struct PostingList {
    ids: Vec<u8>,
    weights: Vec<WordWeight>,
    blocks: Vec<PostingBlock>,
    all_weights: WeightSet,
    last_id: Vec<u8>,
}

#[derive(Debug)]
struct PostingBlock {
    /// The offset of its first ID in `ids`.
    offset: usize,
    weights: WeightSet,
}

impl PostingList {
    /// The maximum length of an ID.
    pub const ID_BYTES_MAX: usize = u16::MAX as usize;

    /// Appends a posting. IDs must be ascending.
    ///
    /// # Panics
    /// If `id` is longer than [`PostingList::ID_BYTES_MAX`].
    pub fn push(&mut self, id: &[u8], weight: WordWeight) {
        assert!(id.len() <= Self::ID_BYTES_MAX, "the ID is too long for a posting list");
        if self.weights.len().is_multiple_of(BLOCK_POSTINGS) {
            self.blocks
                .push(PostingBlock { offset: self.ids.len(), weights: WeightSet::default() });
            self.last_id.clear();
        }
        let shared = self.last_id.iter().zip(id).take_while(|(a, b)| a == b).count();
        write_length(shared, &mut self.ids);
        write_length(id.len() - shared, &mut self.ids);
        self.ids.extend_from_slice(&id[shared..]);
        id.clone_into(&mut self.last_id);
        self.weights.push(weight);
        self.all_weights.insert(weight);
        if let Some(block) = self.blocks.last_mut() {
            block.weights.insert(weight);
        }
    }

    /// Frees unused capacity.
    pub fn shrink_to_fit(&mut self) {
        self.ids.shrink_to_fit();
        self.weights.shrink_to_fit();
        self.blocks.shrink_to_fit();
    }

    /// The heap size without unused capacity.
    pub fn bytes(&self) -> usize {
        self.ids.len() + self.weights.len() + self.blocks.len() * size_of::<PostingBlock>()
    }

    /// The weight of each posting, by position.
    pub fn weights(&self) -> &[WordWeight] {
        &self.weights
    }

    /// The weights that occur in the list.
    pub fn all_weights(&self) -> WeightSet {
        self.all_weights
    }

    /// The blocks in order.
    pub fn blocks(&self) -> impl Iterator<Item = BlockSummary<'_>> {
        self.blocks.iter().enumerate().map(move |(number, block)| {
            let start = number * BLOCK_POSTINGS;
            BlockSummary {
                positions: start..self.weights.len().min(start + BLOCK_POSTINGS),
                weights: block.weights,
                first_id: self.read_first_id(block),
                next_id: self.blocks.get(number + 1).map(|next| self.read_first_id(next)),
            }
        })
    }

    /// A cursor before the first posting.
    pub fn cursor(&self) -> PostingCursor<'_> {
        PostingCursor { list: self, next: 0, offset: 0, id: Vec::new(), bounding_block: 0 }
    }

    fn read_first_id(&self, block: &PostingBlock) -> &[u8] {
        // The length of the shared prefix is zero, and takes one byte.
        let mut offset = block.offset + 1;
        let length = read_length(&self.ids, &mut offset);
        &self.ids[offset..][..length]
    }

    /// Finds the last block after `from` whose first ID is at most `id`, or returns `from`. Uses
    /// exponential search, because the block is usually close.
    fn find_block(&self, from: usize, id: &[u8]) -> usize {
        let rest = self.blocks.get(from + 1..).unwrap_or_default();
        let is_reached = |block: &PostingBlock| self.read_first_id(block) <= id;
        let mut end = 1;
        while end <= rest.len() && is_reached(&rest[end - 1]) {
            end *= 2;
        }
        let reached = end / 2;
        from + reached + rest[reached..rest.len().min(end - 1)].partition_point(is_reached)
    }
}

/// What is known about a block without decoding it.
#[derive(Debug)]
pub struct BlockSummary<'a> {
    /// The positions of its postings.
    pub positions: Range<usize>,
    /// The weights that occur in it.
    pub weights: WeightSet,
    /// Its first ID.
    pub first_id: &'a [u8],
    /// The first ID of the next block.
    pub next_id: Option<&'a [u8]>,
}

/// Reads a list in ascending order of IDs.
#[derive(Debug)]
pub struct PostingCursor<'a> {
    list: &'a PostingList,
    /// The position of the next posting to decode, and its offset in `ids`.
    next: usize,
    offset: usize,
    /// The ID at position `next - 1`.
    id: Vec<u8>,
    /// Where [`PostingCursor::collect_weights`] resumes.
    bounding_block: usize,
}

impl PostingCursor<'_> {
    /// Advances to `position`, which must exist and not be before the cursor, and returns its ID.
    pub fn advance_to(&mut self, position: usize) -> &[u8] {
        let block = position / BLOCK_POSTINGS;
        if self.next < block * BLOCK_POSTINGS {
            (self.next, self.offset) = (block * BLOCK_POSTINGS, self.list.blocks[block].offset);
        }
        while self.next <= position {
            self.decode_next();
        }
        &self.id
    }

    /// The position of `id`, if the list has it. Successive calls must not have descending IDs.
    pub fn seek(&mut self, id: &[u8]) -> Option<usize> {
        let postings = self.list.weights.len();
        if self.next < postings && (self.next == 0 || self.id.as_slice() < id) {
            let block = self.list.find_block(self.next / BLOCK_POSTINGS, id);
            self.advance_to(self.next.max(block * BLOCK_POSTINGS));
            while self.next < postings && self.id.as_slice() < id {
                self.decode_next();
            }
        }
        self.next.checked_sub(1).filter(|_| self.id.as_slice() == id)
    }

    /// Returns the weights of all blocks whose ID range can overlap that of `other`, a block of
    /// another list. Successive calls must pass blocks in ascending order.
    pub fn collect_weights(&mut self, other: &BlockSummary<'_>) -> WeightSet {
        let list = self.list;
        self.bounding_block = list.find_block(self.bounding_block, other.first_id);
        let overlapping = list.blocks[self.bounding_block..]
            .iter()
            .take_while(|block| other.next_id.is_none_or(|end| list.read_first_id(block) < end));
        overlapping.fold(WeightSet::default(), |all, block| all.union(block.weights))
    }

    fn decode_next(&mut self) {
        let ids = self.list.ids.as_slice();
        let shared = read_length(ids, &mut self.offset);
        let length = read_length(ids, &mut self.offset);
        self.id.truncate(shared);
        self.id.extend_from_slice(&ids[self.offset..][..length]);
        self.offset += length;
        self.next += 1;
    }
}

fn write_length(length: usize, out: &mut Vec<u8>) {
    if length < usize::from(LONG_LENGTH) {
        out.push(length as u8);
    } else {
        out.push(LONG_LENGTH);
        out.extend((length as u16).to_le_bytes());
    }
}

#[inline(always)]
fn read_length(bytes: &[u8], offset: &mut usize) -> usize {
    let start = *offset;
    if bytes[start] != LONG_LENGTH {
        *offset += 1;
        return usize::from(bytes[start]);
    }
    *offset += 3;
    usize::from(u16::from_le_bytes([bytes[start + 1], bytes[start + 2]]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every `step`th of 3,000 IDs of varying length, in byte order.
    fn build_list(step: usize) -> (Vec<Vec<u8>>, PostingList) {
        let mut ids: Vec<Vec<u8>> = (0..3_000).map(|n| format!("d{n}").into_bytes()).collect();
        ids.sort();
        let ids: Vec<Vec<u8>> = ids.into_iter().skip(step - 1).step_by(step).collect();
        let mut list = PostingList::default();
        for (position, id) in (0..).zip(&ids) {
            list.push(id, WordWeight::new(position / 7 % 9, position % 300));
        }
        (ids, list)
    }

    #[test]
    fn cursors_find_exactly_the_stored_ids() {
        for step in [1, 3, 40, 5_000] {
            let (ids, list) = build_list(step);
            for stride in [1, 7, 33, 700] {
                let mut cursor = list.cursor();
                for id in build_list(stride).0 {
                    let expected = ids.binary_search(&id).ok();
                    assert_eq!((cursor.seek(&id), cursor.seek(&id)), (expected, expected));
                }
                let mut cursor = list.cursor();
                for (position, id) in ids.iter().enumerate().step_by(stride) {
                    assert_eq!(cursor.advance_to(position), id.as_slice());
                }
            }
        }
    }

    #[test]
    fn collected_weights_cover_the_block_of_another_list() {
        for (step, other_step) in [(1, 40), (40, 1), (2, 3), (5_000, 1)] {
            let ((ids, list), (other_ids, other)) = (build_list(step), build_list(other_step));
            let mut cursor = list.cursor();
            for block in other.blocks() {
                let collected = cursor.collect_weights(&block);
                for id in &other_ids[block.positions] {
                    let mut with_weight = collected;
                    if let Ok(position) = ids.binary_search(id) {
                        with_weight.insert(list.weights()[position]);
                    }
                    assert_eq!(with_weight, collected);
                }
            }
        }
    }
}
