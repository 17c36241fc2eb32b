//! A Bloom filter of the keys of a hash join. A scan uses it to skip the rows that cannot match,
//! before it decodes them.

use crate::value::SqlValue;

/// The filter's size for each key. It uses one hash function, so the false positive rate is at most
/// about one in this number.
const BITS_PER_KEY: usize = 32;
const WORD_BITS: usize = u64::BITS as usize;
/// 2^64 divided by the golden ratio. The hash has no seed, so that scans stay deterministic.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// A superset of the values of one column that can have a match.
#[derive(Debug)]
pub struct KeyFilter {
    /// The position of the column.
    pub column: usize,
    /// The bits of the filter. The length is a power of two.
    words: Vec<u64>,
}

impl KeyFilter {
    /// Returns `None` if the type of the keys is not supported.
    pub(crate) fn build<'k>(
        column: usize,
        keys: impl ExactSizeIterator<Item = &'k SqlValue>,
    ) -> Option<Self> {
        let word_count = (keys.len() * BITS_PER_KEY / WORD_BITS).next_power_of_two();
        let mut filter = Self { column, words: vec![0; word_count] };
        for key in keys {
            let bit = filter.find_bit(key)?;
            filter.words[bit / WORD_BITS] |= 1 << (bit % WORD_BITS);
        }
        Some(filter)
    }

    /// Whether `value` is certain to equal none of the keys.
    pub fn excludes(&self, value: &SqlValue) -> bool {
        self.find_bit(value)
            .is_some_and(|bit| self.words[bit / WORD_BITS] & (1 << (bit % WORD_BITS)) == 0)
    }

    fn find_bit(&self, value: &SqlValue) -> Option<usize> {
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(MULTIPLIER);
        let hash = match value {
            SqlValue::Int(number) | SqlValue::Date(number) => {
                number.cast_unsigned().wrapping_mul(MULTIPLIER)
            }
            SqlValue::Uuid(uuid) => uuid.iter().fold(0, mix),
            SqlValue::Text(text) => text.as_bytes().iter().fold(0, mix),
            _ => return None,
        };
        Some((hash >> (u64::BITS - (self.words.len() * WORD_BITS).ilog2())) as usize)
    }
}
