//! Assigns the values of `txid_current()` on the leader.
//!
//! The ID of a read is never stored, so a new leader whose clock lags can pass through the range
//! that its predecessor has used. The low bits of an ID are the Raft term, which keeps them apart.

/// This many consecutive terms have no ID in common, whatever their clocks show.
const DISTINCT_TERMS: u64 = 16;

#[derive(Default)]
pub(crate) struct TransactionIds {
    /// The latest term in which this node has been the leader.
    pub(crate) term: u64,
    last: u64,
}

impl TransactionIds {
    /// Returns an ID above `floor` and above all earlier ones of this node.
    pub(crate) fn allocate(&mut self, floor: u64) -> u64 {
        let base = (floor.max(self.last) + 1).next_multiple_of(DISTINCT_TERMS);
        self.last = base + self.term % DISTINCT_TERMS;
        self.last
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{DISTINCT_TERMS, TransactionIds};

    #[test]
    fn leaders_with_the_same_clock_assign_different_ids() {
        let mut assigned = BTreeSet::new();
        for term in 1..=DISTINCT_TERMS {
            let mut leader = TransactionIds { term, last: 0 };
            let ids = [1_000, 1_000, 2_000, 1_000].map(|floor| leader.allocate(floor));
            assert!(ids.is_sorted());
            for id in ids {
                assert!(assigned.insert(id), "{id} is repeated in term {term}");
            }
        }
    }
}
