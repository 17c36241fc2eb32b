//! Prefix compression for a sequence of byte strings. The Raft log contains such blocks, so their
//! format must not change.
//!
//! A *block* is a sequence of records. Each is encoded as the length of the prefix that it shares
//! with the previous record, the length of the remaining bytes, and those bytes. Lengths are LEB128
//! varints.

use crate::base::{SqlResult, sqlstate};

/// Writes a block.
#[derive(Default)]
pub struct PrefixEncoder {
    block: Vec<u8>,
    last: Vec<u8>,
    record_count: usize,
}

impl PrefixEncoder {
    /// Appends `record`.
    pub fn push(&mut self, record: &[u8]) {
        let shared = count_shared_bytes(&self.last, record);
        let rest = &record[shared..];
        for mut length in [shared, rest.len()] {
            while length >= 0x80 {
                self.block.push((length as u8) | 0x80);
                length >>= 7;
            }
            self.block.push(length as u8);
        }
        self.block.extend_from_slice(rest);
        self.last.truncate(shared);
        self.last.extend_from_slice(rest);
        self.record_count += 1;
    }

    /// The number of records so far.
    pub fn record_count(&self) -> usize {
        self.record_count
    }

    /// The block so far.
    pub fn block(&self) -> &[u8] {
        &self.block
    }

    /// The last record, which is empty if there is none.
    pub fn last_record(&self) -> &[u8] {
        &self.last
    }

    /// Returns the block.
    pub fn finish(self) -> Vec<u8> {
        self.block
    }
}

/// The length of the common prefix, compared eight bytes at a time.
fn count_shared_bytes(a: &[u8], b: &[u8]) -> usize {
    let mut count = 0;
    for (a, b) in a.as_chunks::<8>().0.iter().zip(b.as_chunks::<8>().0) {
        let difference = u64::from_le_bytes(*a) ^ u64::from_le_bytes(*b);
        // In little-endian order, the low zero bytes of the XOR are the equal leading bytes.
        count += difference.trailing_zeros() as usize / 8;
        if difference != 0 {
            return count;
        }
    }
    count + a[count..].iter().zip(&b[count..]).take_while(|(a, b)| a == b).count()
}

/// Reads a block.
pub struct PrefixDecoder<B> {
    block: B,
    offset: usize,
    record: Vec<u8>,
}

impl<B: AsRef<[u8]>> PrefixDecoder<B> {
    /// Starts before the first record of `block`.
    pub fn new(block: B) -> Self {
        Self { block, offset: 0, record: Vec::new() }
    }

    /// Returns the next record, or `None` at the end.
    pub fn read_next(&mut self) -> SqlResult<Option<&[u8]>> {
        let block = self.block.as_ref();
        let mut unread = &block[self.offset..];
        if unread.is_empty() {
            return Ok(None);
        }
        let shared = read_length(&mut unread).filter(|shared| *shared <= self.record.len());
        let length = read_length(&mut unread);
        let rest = length.and_then(|length| unread.get(..length));
        let (Some(shared), Some(rest)) = (shared, rest) else {
            bail!(sqlstate::INTERNAL_ERROR, "a block of sorted records is corrupted");
        };
        self.record.truncate(shared);
        self.record.extend_from_slice(rest);
        self.offset = block.len() - unread.len() + rest.len();
        Ok(Some(self.record.as_slice()))
    }

    /// The record that was read last.
    pub(crate) fn record(&self) -> &[u8] {
        &self.record
    }
}

/// Removes a LEB128 varint from the start of `unread`. Returns `None` if it is malformed.
#[inline]
fn read_length(unread: &mut &[u8]) -> Option<usize> {
    let mut length = 0;
    for shift in (0..usize::BITS).step_by(7) {
        let (&byte, rest) = unread.split_first()?;
        *unread = rest;
        length |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(length);
        }
    }
    None
}
