//! Limits concurrent queries on a node. Each caller gets a share of the permits, and its further
//! queries wait behind its own instead of delaying other callers.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use aerodb_engine::planted;
use parking_lot::Mutex;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};

/// The queries that can wait for their clients, each of which keeps a thread and a snapshot.
const PARKED_QUERIES_MAX: usize = 64;
/// The share of one caller in those.
const CALLER_PARKED_QUERIES_MAX: usize = 32;
/// The queries that can be in `pg_sleep`, each of which keeps a thread and a snapshot.
pub(super) const SLEEPING_QUERIES_MAX: usize = 512;
/// The share of one caller in those.
pub(super) const CALLER_SLEEPING_QUERIES_MAX: usize = 256;

/// The permits of a node.
pub(crate) struct QueryPermits {
    all: Arc<Semaphore>,
    parked: Arc<Semaphore>,
    sleeping: Arc<Semaphore>,
    /// Maximum permits per caller.
    share: usize,
    /// Maximum permits per login role. It is a whole application, so it leaves only one share.
    role_share: usize,
    /// The semaphores of callers with running or queued queries, and some stale entries.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
}

/// A running query's permit.
pub struct QueryPermit {
    _among_all: OwnedSemaphorePermit,
    _of_caller: Option<OwnedSemaphorePermit>,
}

impl QueryPermit {
    fn try_acquire(share: Arc<Semaphore>, all: &Arc<Semaphore>) -> Option<Self> {
        let of_caller = share.try_acquire_owned().ok()?;
        let among_all = all.clone().try_acquire_owned().ok()?;
        Some(Self { _among_all: among_all, _of_caller: Some(of_caller) })
    }
}

impl QueryPermits {
    pub(crate) fn new(all: usize, share: usize) -> Self {
        let all = all.min(Semaphore::MAX_PERMITS);
        let share = share.clamp(1, Semaphore::MAX_PERMITS);
        let role_share = all.saturating_sub(share).max(1);
        Self {
            all: Arc::new(Semaphore::new(all)),
            parked: Arc::new(Semaphore::new(PARKED_QUERIES_MAX)),
            sleeping: Arc::new(Semaphore::new(SLEEPING_QUERIES_MAX)),
            share,
            role_share,
            shares: Mutex::default(),
        }
    }

    /// Waits for a permit, within `holder`'s share if given. A holder that `is_throttled` runs only
    /// one query at a time.
    pub(crate) async fn acquire(
        &self,
        holder: Option<&str>,
        is_throttled: impl FnOnce() -> bool,
    ) -> Result<QueryPermit, AcquireError> {
        let mut of_caller = None;
        if let Some(share) = holder.map(|holder| self.share_of(holder, self.share)) {
            of_caller = Some(share.clone().acquire_owned().await?);
            if is_throttled() {
                drop(of_caller);
                let all = u32::try_from(self.share).unwrap_or(u32::MAX);
                of_caller = Some(share.acquire_many_owned(all).await?);
            }
        }
        let among_all = self.all.clone().acquire_owned().await?;
        Ok(QueryPermit { _among_all: among_all, _of_caller: of_caller })
    }

    /// Waits for a permit within the share of the login role with this caller ID.
    pub(crate) async fn acquire_for_role(&self, id: &str) -> Result<QueryPermit, AcquireError> {
        let of_role = self.share_of(id, self.role_share).acquire_owned().await?;
        let among_all = self.all.clone().acquire_owned().await?;
        Ok(QueryPermit { _among_all: among_all, _of_caller: Some(of_role) })
    }

    /// Takes a permit for a parked query of the caller with this ID, if one is free.
    pub(crate) fn try_acquire_parked(&self, id: &str) -> Option<QueryPermit> {
        let share = self.share_of(&format!("parked {id}"), CALLER_PARKED_QUERIES_MAX);
        if planted!("parked-queries-unlimited") {
            self.parked.add_permits(1);
        }
        QueryPermit::try_acquire(share, &self.parked)
    }

    /// Takes a permit for a sleeping query of the caller with this ID, if one is free.
    pub(crate) fn try_acquire_sleeping(&self, id: &str) -> Option<QueryPermit> {
        let share = self.share_of(&format!("sleeping {id}"), CALLER_SLEEPING_QUERIES_MAX);
        QueryPermit::try_acquire(share, &self.sleeping)
    }

    fn share_of(&self, holder: &str, permits: usize) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(holder).and_then(Weak::upgrade) {
            return share;
        }
        // Evict stale entries before the map would grow.
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
        }
        let share = Arc::new(Semaphore::new(permits));
        shares.insert(holder.to_owned(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[test]
    fn queries_of_one_caller_wait_behind_each_other() {
        let permits = QueryPermits::new(3, 2);
        let at_once = |holder| permits.acquire(holder, || false).now_or_never();
        let (first, _second) = (at_once(Some("ada")).unwrap(), at_once(Some("ada")).unwrap());
        let mut third = Box::pin(permits.acquire(Some("ada"), || false));
        assert!((&mut third).now_or_never().is_none());
        let _other = at_once(Some("bob")).expect("another caller does not wait");
        assert!(at_once(None).is_none(), "the node has no more");
        drop(first);
        assert!(third.now_or_never().is_some());
    }

    #[test]
    fn a_login_role_leaves_one_share() {
        let permits = QueryPermits::new(8, 2);
        let at_once = |role| permits.acquire_for_role(role).now_or_never();
        let held: Vec<_> = (0..9).map_while(|_| at_once("wiki")).collect();
        assert_eq!(held.len(), 6);
        assert!(at_once("shop").is_some());
    }

    #[test]
    fn parked_queries_are_limited_and_delay_no_other_query() {
        let permits = QueryPermits::new(1, 1);
        let park_all = |caller: &str| -> Vec<QueryPermit> {
            (0..PARKED_QUERIES_MAX).map_while(|_| permits.try_acquire_parked(caller)).collect()
        };
        let parked = ["wiki", "shop", "blog"].map(park_all);
        assert_eq!(parked[0].len(), CALLER_PARKED_QUERIES_MAX);
        assert_eq!(parked.iter().map(Vec::len).sum::<usize>(), PARKED_QUERIES_MAX);
        assert!(permits.acquire_for_role("wiki").now_or_never().is_some());
    }

    #[test]
    fn throttled_callers_run_one_query_at_a_time() {
        let permits = QueryPermits::new(8, 2);
        let at_once = |holder| permits.acquire(Some(holder), || true).now_or_never();
        let first = at_once("ada").unwrap();
        assert!(at_once("ada").is_none() && at_once("bob").is_some());
        drop(first);
        assert!(at_once("ada").is_some());
    }

    #[test]
    fn former_callers_are_forgotten() {
        let permits = QueryPermits::new(3, 2);
        for caller in 0..10_000 {
            assert!(permits.acquire(Some(&caller.to_string()), || false).now_or_never().is_some());
        }
        assert!(permits.shares.lock().capacity() < 100);
    }
}
