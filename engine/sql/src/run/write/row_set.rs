//! Remembers which rows a statement has written or is about to write, so that it changes none
//! twice. A streaming statement can write any number of rows, so after the first few it keeps only
//! a 128-bit digest of each.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};

use sha2::{Digest, Sha256};

use crate::base::SqlResult;
use crate::value::{SqlMeter, SqlValue};

/// The size of the rows that a streaming statement copies before it switches to digests.
const COPIED_BYTES_MAX: usize = 64 << 10;
/// The memory of a digest, including its share of a B-tree node.
const DIGEST_BYTES: usize = 26;

/// A set of rows or keys.
#[derive(Default)]
pub(super) struct RowSet {
    copies: BTreeSet<Vec<SqlValue>>,
    /// Counted only under streaming limits. Other limits charge for every written row.
    copied_bytes: usize,
    digests: BTreeSet<u128>,
}

impl RowSet {
    pub(super) fn contains(&self, row: &[SqlValue]) -> bool {
        self.copies.contains(row)
            || (!self.digests.is_empty() && self.digests.contains(&compute_digest(row)))
    }

    /// Adds `row`, and returns whether it is new.
    pub(super) fn insert(&mut self, row: &[SqlValue], meter: &mut SqlMeter) -> SqlResult<bool> {
        if self.copied_bytes < COPIED_BYTES_MAX {
            if meter.limits.is_streaming() {
                self.copied_bytes += SqlValue::count_bytes(row);
            }
            return Ok(self.copies.insert(row.to_vec()));
        }
        let is_new = !self.copies.contains(row) && self.digests.insert(compute_digest(row));
        if is_new {
            meter.retain(DIGEST_BYTES)?;
        }
        Ok(is_new)
    }
}

/// Hashes a row with SHA-256. The hash must be cryptographic, because a collision would skip a
/// write.
#[derive(Default)]
struct RowHasher(Sha256);

impl RowHasher {
    fn read_digest(&self) -> u128 {
        let digest = self.0.clone().finalize();
        u128::from_le_bytes(std::array::from_fn(|at| digest[at]))
    }
}

impl Hasher for RowHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    fn finish(&self) -> u64 {
        self.read_digest() as u64
    }
}

fn compute_digest(row: &[SqlValue]) -> u128 {
    let mut hasher = RowHasher::default();
    row.hash(&mut hasher);
    hasher.read_digest()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::SqlLimits;

    #[test]
    fn copies_and_digests_form_one_set() {
        let mut meter = SqlMeter::new(SqlLimits::STREAMING);
        let mut set = RowSet::default();
        let build_row = |number| [SqlValue::Int(number), SqlValue::text("x".repeat(1_000))];
        for is_new in [true, false] {
            for number in 0..200 {
                let row = build_row(number);
                assert_eq!(set.contains(&row), !is_new);
                assert_eq!(set.insert(&row, &mut meter).unwrap(), is_new);
            }
        }
        assert!(set.digests.len() > 100);
        assert_eq!(meter.statement_bytes, set.digests.len() * DIGEST_BYTES);
    }
}
