//! Keys packed into one buffer.

/// Byte strings stored in one buffer, which avoids an allocation for each key.
#[derive(Debug, Default)]
pub(crate) struct PackedKeys {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl PackedKeys {
    /// An empty list with capacity for `key_count` keys of typical length.
    pub(crate) fn with_capacity(key_count: usize) -> Self {
        Self { bytes: Vec::with_capacity(key_count * 32), ends: Vec::with_capacity(key_count) }
    }

    /// Appends the concatenation of `parts` as one key.
    pub(crate) fn push<const N: usize>(&mut self, parts: [&[u8]; N]) {
        self.bytes.reserve(parts.iter().map(|part| part.len()).sum());
        for part in parts {
            self.bytes.extend_from_slice(part);
        }
        self.ends.push(self.bytes.len());
    }

    /// The number of keys.
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The key at `position`, or an empty one if that is out of range.
    pub(crate) fn get(&self, position: usize) -> &[u8] {
        let begin = position.checked_sub(1).map_or(Some(&0), |before| self.ends.get(before));
        match (begin, self.ends.get(position)) {
            (Some(begin), Some(end)) => &self.bytes[*begin..*end],
            _ => &[],
        }
    }

    /// All keys, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        (0..self.len()).map(|position| self.get(position))
    }

    /// Removes all keys, keeping the allocation.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packed_keys_return_what_was_pushed() {
        let mut packed = PackedKeys::with_capacity(1);
        for parts in [[&b"a"[..], b"bc"], [b"", b""], [b"", b"d"]] {
            packed.push(parts);
        }
        assert_eq!(
            (packed.len(), packed.iter().collect::<Vec<_>>()),
            (3, vec![&b"abc"[..], b"", b"d"])
        );
        assert_eq!((packed.get(2), packed.get(3)), (&b"d"[..], &b""[..]));
        packed.clear();
        assert_eq!((packed.len(), packed.get(0)), (0, &b""[..]));
    }
}
