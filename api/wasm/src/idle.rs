//! Instances that wait for their function's next call, bounded in number, age and memory.

use std::sync::{Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Idle instances on a node.
pub(crate) const IDLE_INSTANCES_MAX: u32 = 32;
/// How long an instance can be idle.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60);
/// How often the memory of expired instances is released.
const SWEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Identifies the calls that can share an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReuseKey {
    /// The function's name.
    pub function: String,
    /// Changes whenever the function's code, variables or settings do.
    pub revision: String,
}

/// Idle instances, the longest idle first.
pub(crate) struct IdlePool<T> {
    entries: Mutex<Vec<IdleEntry<T>>>,
    bytes_max: usize,
}

struct IdleEntry<T> {
    key: ReuseKey,
    since: Instant,
    bytes: usize,
    instance: T,
}

impl<T> IdleEntry<T> {
    fn is_expired(&self, now: Instant) -> bool {
        now.duration_since(self.since) >= IDLE_TIME_MAX
    }
}

impl<T> IdlePool<T> {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: Mutex::new(Vec::new()), bytes_max }
    }

    /// Removes and returns the most recently used instance with this key. Instances of the
    /// function's other revisions are discarded.
    pub(crate) fn take(&self, key: &ReuseKey, now: Instant) -> Option<T> {
        self.discard(|entry| {
            entry.is_expired(now)
                || (entry.key.function == key.function && entry.key.revision != key.revision)
        });
        let mut entries = self.lock();
        let index = entries.iter().rposition(|entry| entry.key == *key)?;
        Some(entries.remove(index).instance)
    }

    /// Adds an instance that has `bytes` of memory. Beyond the limits, the longest idle instances
    /// are discarded.
    pub(crate) fn put(&self, key: ReuseKey, instance: T, bytes: usize, now: Instant) {
        if bytes > self.bytes_max {
            return;
        }
        let mut evicted = Vec::new();
        let mut entries = self.lock();
        entries.push(IdleEntry { key, since: now, bytes, instance });
        while entries.len() > IDLE_INSTANCES_MAX as usize
            || entries.iter().map(|entry| entry.bytes).sum::<usize>() > self.bytes_max
        {
            evicted.push(entries.remove(0));
        }
        // Resetting an instance's memory is too slow to do under the lock.
        drop(entries);
        drop(evicted);
    }

    pub(crate) fn clear(&self) {
        self.discard(|_| true);
    }

    fn discard(&self, is_discarded: impl Fn(&IdleEntry<T>) -> bool) {
        let discarded: Vec<IdleEntry<T>> =
            self.lock().extract_if(.., |entry| is_discarded(entry)).collect();
        drop(discarded);
    }

    fn lock(&self) -> MutexGuard<'_, Vec<IdleEntry<T>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Discards expired instances for as long as the pool exists.
pub(crate) async fn sweep_expired<T>(pool: Weak<IdlePool<T>>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let (Some(pool), now) = (pool.upgrade(), Instant::now()) else { return };
        pool.discard(|entry| entry.is_expired(now));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(function: &str, revision: &str) -> ReuseKey {
        ReuseKey { function: function.to_owned(), revision: revision.to_owned() }
    }

    fn list_instances(pool: &IdlePool<u32>) -> Vec<u32> {
        pool.lock().iter().map(|entry| entry.instance).collect()
    }

    #[test]
    fn idle_instances_serve_one_revision_of_one_function() {
        let (pool, now) = (IdlePool::<u32>::new(100), Instant::now());
        for (instance, function) in [(1, "a"), (2, "a"), (3, "b")] {
            pool.put(key(function, "1"), instance, 1, now);
        }
        assert_eq!(pool.take(&key("c", "1"), now), None);
        assert_eq!(pool.take(&key("a", "1"), now), Some(2));
        assert_eq!(pool.take(&key("a", "2"), now), None);
        assert_eq!(list_instances(&pool), [3]);
    }

    #[test]
    fn idle_instances_are_bounded_in_number_memory_and_age() {
        let (pool, now) = (IdlePool::<u32>::new(100), Instant::now());
        for instance in 0..=IDLE_INSTANCES_MAX {
            pool.put(key("a", "1"), instance, 1, now);
        }
        assert_eq!(list_instances(&pool), (1..=IDLE_INSTANCES_MAX).collect::<Vec<u32>>());
        pool.put(key("a", "1"), 100, 99, now);
        pool.put(key("a", "1"), 101, 101, now);
        assert_eq!(list_instances(&pool), [IDLE_INSTANCES_MAX, 100]);
        assert_eq!(pool.take(&key("a", "1"), now + IDLE_TIME_MAX / 2), Some(100));
        assert_eq!(pool.take(&key("a", "1"), now + IDLE_TIME_MAX), None);
        assert!(list_instances(&pool).is_empty());
    }
}
