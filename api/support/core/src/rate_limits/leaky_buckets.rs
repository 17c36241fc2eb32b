//! A bounded table of leaky buckets (the generic cell rate algorithm), used by rate limit rules and
//! sign-in limits.
//!
//! A bucket is stored as the time at which it will be empty, and each request moves that time
//! forward. Times and amounts share one unit, which the caller chooses.

use std::collections::HashMap;
use std::hash::Hash;

/// Maximum buckets in one table.
const BUCKETS_MAX: usize = 100_000;

/// What a request adds to one bucket.
pub trait BucketCost {
    /// Identifies a bucket.
    type Key: Clone + Eq + Hash;

    /// The bucket to add to.
    fn key(&self) -> &Self::Key;

    /// The time that this cost takes to drain.
    fn amount(&self) -> u64;

    /// The time that the full bucket takes to empty.
    fn capacity(&self) -> u64;
}

/// The time at which each bucket will be empty.
pub struct LeakyBuckets<C: BucketCost>(HashMap<C::Key, u64>);

impl<C: BucketCost> Default for LeakyBuckets<C> {
    fn default() -> Self {
        Self(HashMap::new())
    }
}

impl<C: BucketCost> LeakyBuckets<C> {
    /// Adds all costs, or none.
    ///
    /// # Errors
    /// If a cost does not fit: the longest wait, and the index of its cost.
    pub fn take(&mut self, costs: &[C], now: u64) -> Result<(), (u64, usize)> {
        let wait = |cost: &C| {
            let used = self.0.get(cost.key()).map_or(0, |until| until.saturating_sub(now));
            used.saturating_add(cost.amount()).saturating_sub(cost.capacity())
        };
        let longest = costs.iter().enumerate().map(|(index, cost)| (wait(cost), index)).max();
        if let Some(refusal) = longest.filter(|(wait, _)| *wait > 0) {
            return Err(refusal);
        }
        self.add(costs, now);
        Ok(())
    }

    /// Adds costs whether or not they fit.
    pub fn add(&mut self, costs: &[C], now: u64) {
        for cost in costs {
            if self.0.len() >= BUCKETS_MAX {
                self.evict(now);
            }
            let until = self.0.entry(cost.key().clone()).or_default();
            *until = (*until).max(now).saturating_add(cost.amount());
        }
    }

    /// Removes costs that were added before.
    pub fn give_back(&mut self, costs: &[C]) {
        for cost in costs {
            if let Some(until) = self.0.get_mut(cost.key()) {
                *until = until.saturating_sub(cost.amount());
            }
        }
    }

    /// The number of buckets, including empty ones that were not evicted yet.
    pub fn bucket_count(&self) -> usize {
        self.0.len()
    }

    /// Drops empty buckets and at least the emptiest quarter, so that eviction stays rare however
    /// full the buckets are.
    fn evict(&mut self, now: u64) {
        let mut times: Vec<u64> = self.0.values().copied().collect();
        let quarter = times.len() / 4;
        let threshold = now.max(*times.select_nth_unstable(quarter).1);
        self.0.retain(|_, until| *until > threshold);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A key and an amount, for a bucket with a capacity of 100.
    struct TestCost(usize, u64);

    impl BucketCost for TestCost {
        type Key = usize;

        fn key(&self) -> &usize {
            &self.0
        }

        fn amount(&self) -> u64 {
            self.1
        }

        fn capacity(&self) -> u64 {
            100
        }
    }

    #[test]
    fn leaky_buckets_take_all_costs_or_none() {
        let mut buckets = LeakyBuckets::<TestCost>::default();
        let both = [TestCost(1, 50), TestCost(2, 100)];
        assert_eq!(buckets.take(&both, 0), Ok(()));
        assert_eq!(buckets.take(&both, 30), Err((70, 1)));
        assert_eq!(buckets.take(&[TestCost(1, 50)], 30), Ok(()));
        assert_eq!(buckets.take(&both, 100), Ok(()));
    }

    #[test]
    fn leaky_buckets_are_bounded_and_keep_the_fullest() {
        let mut buckets = LeakyBuckets::<TestCost>::default();
        let full = [TestCost(0, 100)];
        buckets.take(&full, 0).unwrap();
        for key in 1..2 * BUCKETS_MAX {
            buckets.take(&[TestCost(key, 1 + key as u64 % 50)], 0).unwrap();
            assert!(buckets.bucket_count() <= BUCKETS_MAX);
        }
        assert!(buckets.take(&full, 0).is_err());
    }
}
