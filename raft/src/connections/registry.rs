//! The connections and prepared commits that the leader has in one epoch.
//!
//! An *epoch* is an uninterrupted period in which this node decides writes as the leader. A *lease*
//! keeps a connection's transaction and locks alive while its node renews it. A *ticket* is the
//! number by which a commit command names its prepared transaction.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use aerodb_engine::decide::{Decider, LockTable, PreparedCommit};
use aerodb_engine::planted;
use aerodb_proto::{
    ConnectionLock, ConnectionResponse, EarlierLocks, LeaseHolders, LockDescription,
};
use futures::future::maybe_done;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Mutex as AsyncMutex, Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::claims::LockClaims;
use super::copy_source::CopySources;
use super::hosted::HostedConnection;
use super::limits::{
    COMMIT_THREADS_MAX, DRAIN_TIME_MAX, LEASES_MAX, LISTED_LOCKS_MAX, OBSTRUCTIONS_AGE_MAX,
    REQUEST_THREADS_MAX, ROLE_COMMITS_MAX, ROLE_COPIES_MAX, ROLE_REQUEST_BYTES_MAX,
    ROLE_REQUESTS_MAX, ROLE_SLEEPING_REQUESTS_MAX, ROLE_TURNS_MAX, SLEEPING_REQUESTS_MAX,
    STREAMED_COPIES_MAX,
};

/// The low bits of a ticket are a counter, and the others are the term. A term has one leader
/// process, so a resent commit cannot match a ticket of another leader.
const TICKET_COUNTER_BITS: u32 = 40;

/// An epoch of this node that outlasted all locks of earlier leaders.
struct EndedEpoch {
    term: u64,
    /// The nodes that had leases when it ended.
    holders: LeaseHolders,
}

/// A node's resources for transactions, which outlast its epochs.
pub(crate) struct ConnectionHost {
    /// Present while this node decides commands.
    pub(super) current: watch::Sender<Option<Arc<ConnectionRegistry>>>,
    last_epoch: Mutex<Option<EndedEpoch>>,
    /// The advisory locks of this node's own clients.
    pub(super) claims: LockClaims,
    /// The rows that this node's own clients load.
    pub(super) copy_sources: CopySources,
    last_id: AtomicU64,
    pub(crate) running_requests: Arc<Semaphore>,
    pub(crate) sleeping_requests: Arc<Semaphore>,
    pub(super) streamed_copies: Arc<Semaphore>,
    pub(super) request_threads: Semaphore,
    pub(super) commit_threads: Semaphore,
    /// Provides the tasks and worker threads of all requests, wherever those arrive.
    pub(super) runtime: Handle,
}

impl ConnectionHost {
    pub(crate) fn new(running_requests_max: usize) -> Self {
        Self {
            current: watch::Sender::default(),
            last_epoch: Mutex::default(),
            claims: LockClaims::default(),
            copy_sources: CopySources::default(),
            last_id: AtomicU64::new(0),
            running_requests: Arc::new(Semaphore::new(running_requests_max)),
            sleeping_requests: Arc::new(Semaphore::new(SLEEPING_REQUESTS_MAX)),
            streamed_copies: Arc::new(Semaphore::new(STREAMED_COPIES_MAX)),
            request_threads: Semaphore::new(REQUEST_THREADS_MAX),
            commit_threads: Semaphore::new(COMMIT_THREADS_MAX),
            runtime: Handle::current(),
        }
    }

    /// Returns a number that this process has not used yet.
    pub(super) fn allocate_id(&self) -> u64 {
        self.last_id.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn allocate_ticket(&self, term: u64) -> u64 {
        (term << TICKET_COUNTER_BITS) | (self.allocate_id() % (1 << TICKET_COUNTER_BITS))
    }

    /// Accepts connections until [`ConnectionHost::end_epoch`].
    pub(crate) fn begin_epoch(&self, decider: &Decider) -> Arc<ConnectionRegistry> {
        let locks = decider.locks().clone();
        locks.set_earlier_locks(EarlierLocks::Revoking);
        let registry = Arc::new(ConnectionRegistry {
            term: decider.term(),
            locks,
            slots: Arc::new(Semaphore::new(LEASES_MAX as usize)),
            leases: Mutex::default(),
            commits: Mutex::default(),
            offers: Mutex::default(),
            role_shares: Mutex::default(),
            obstructions: Mutex::default(),
            ended: CancellationToken::new(),
        });
        self.current.send_replace(Some(registry.clone()));
        registry
    }

    /// Ends all leases, which rolls back their transactions.
    pub(crate) fn end_epoch(&self) {
        let Some(registry) = self.current.send_replace(None) else { return };
        // The epoch ends under the mutex, so that no lease begins or is removed in between.
        let leases = registry.leases.lock();
        registry.ended.cancel();
        if registry.locks.earlier_locks() == EarlierLocks::Released {
            let mut node_ids: Vec<u64> = leases.keys().map(|key| key.node_id).collect();
            node_ids.dedup();
            *self.last_epoch.lock() =
                Some(EndedEpoch { term: registry.term, holders: LeaseHolders { node_ids } });
        }
    }

    /// The only nodes that can have locks from before `term`, if this node knows them.
    pub(super) fn find_earlier_holders(&self, term: u64) -> Option<LeaseHolders> {
        let last = self.last_epoch.lock();
        last.as_ref().filter(|epoch| epoch.term + 1 == term).map(|epoch| epoch.holders.clone())
    }

    pub(super) fn find_registry(&self, term: u64) -> Option<Arc<ConnectionRegistry>> {
        self.current.borrow().clone().filter(|registry| registry.term == term)
    }

    /// Waits a limited time for the open transactions of `term` to end. New ones wait until the
    /// returned guard is dropped.
    pub(crate) async fn drain(&self, term: u64) -> Option<Box<dyn Send>> {
        if planted!("promotion-without-drain") {
            return None;
        }
        let slots = self.find_registry(term)?.slots.clone();
        // The semaphore is fair, so this request blocks later ones even while it is pending.
        let mut all_slots = Box::pin(maybe_done(slots.acquire_many_owned(LEASES_MAX)));
        if timeout(DRAIN_TIME_MAX, &mut all_slots).await.is_err() {
            tracing::warn!("transactions are still open; the leader change will roll them back");
        }
        Some(Box::new(all_slots))
    }
}

/// Identifies a lease in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaseKey {
    pub(super) node_id: u64,
    pub(super) lease_id: u64,
}

/// The leader's record of a lease.
pub(super) struct GrantedLease {
    /// Identifies the connection in the lock table.
    pub(super) owner: u64,
    pub(super) process_id: u32,
    /// The ID of the login role's password, which is empty for an API key. It is absent if the
    /// connection runs the script of an HTTP request.
    pub(super) role: Option<String>,
    /// The task that supervises the lease owns it. Its type is erased, or every check that a node
    /// is `Send` would recurse through a whole transaction and back to the node.
    pub(super) connection: Weak<dyn Any + Send + Sync>,
    /// The number of the last ordered request.
    pub(super) number: u64,
    /// Cancels that request.
    pub(super) cancel: CancellationToken,
    pub(super) expires: Instant,
    /// Ends the lease.
    pub(super) ended: CancellationToken,
}

impl GrantedLease {
    pub(super) fn find_connection(&self) -> Option<Arc<AsyncMutex<HostedConnection>>> {
        self.connection.upgrade()?.downcast().ok()
    }
}

/// What one login role can use of the leader at once.
#[derive(Clone)]
pub(super) struct RoleShare {
    pub(super) requests: Arc<Semaphore>,
    pub(super) commits: Arc<Semaphore>,
    pub(super) turns: Arc<Semaphore>,
    pub(super) sleeping_requests: Arc<Semaphore>,
    pub(super) copies: Arc<Semaphore>,
    pub(super) request_bytes: Arc<Semaphore>,
}

/// The lock owners that obstructed others at some time.
struct ObstructionList {
    owners: BTreeSet<u64>,
    made_at: Instant,
}

/// The state of one epoch.
pub(crate) struct ConnectionRegistry {
    pub(super) term: u64,
    pub(super) locks: LockTable,
    /// An open transaction holds a permit until its node has the outcome, so that a promotion can
    /// wait for them all. There is one for each lease.
    pub(super) slots: Arc<Semaphore>,
    pub(super) leases: Mutex<BTreeMap<LeaseKey, GrantedLease>>,
    /// The prepared commits, by ticket.
    pub(super) commits: Mutex<BTreeMap<u64, PreparedCommit>>,
    /// The tickets that were offered for open transactions.
    pub(super) offers: Mutex<BTreeMap<u64, LeaseKey>>,
    /// By the ID of the role's password.
    role_shares: Mutex<BTreeMap<String, RoleShare>>,
    obstructions: Mutex<Option<ObstructionList>>,
    /// Cancelled with the epoch.
    pub(super) ended: CancellationToken,
}

impl ConnectionRegistry {
    /// Whether a commit is prepared under `ticket` and satisfies `condition`.
    pub(crate) fn has_commit(
        &self,
        ticket: u64,
        condition: impl FnOnce(&PreparedCommit) -> bool,
    ) -> bool {
        self.commits.lock().get(&ticket).is_some_and(condition)
    }

    /// Removes a prepared commit, to decide it or to roll it back.
    pub(crate) fn take_commit(&self, ticket: u64) -> Option<PreparedCommit> {
        self.commits.lock().remove(&ticket)
    }

    pub(super) fn find_offering_connection(
        &self,
        ticket: u64,
    ) -> Option<Arc<AsyncMutex<HostedConnection>>> {
        let key = *self.offers.lock().get(&ticket)?;
        self.leases.lock().get(&key)?.find_connection()
    }

    /// The share of the login role with this password. An API key has no password, and no share.
    pub(super) fn find_role_share(&self, password_id: &str) -> Option<RoleShare> {
        if password_id.is_empty() {
            return None;
        }
        let create = || RoleShare {
            requests: Arc::new(Semaphore::new(ROLE_REQUESTS_MAX)),
            commits: Arc::new(Semaphore::new(ROLE_COMMITS_MAX)),
            turns: Arc::new(Semaphore::new(*ROLE_TURNS_MAX)),
            sleeping_requests: Arc::new(Semaphore::new(ROLE_SLEEPING_REQUESTS_MAX)),
            copies: Arc::new(Semaphore::new(ROLE_COPIES_MAX)),
            request_bytes: Arc::new(Semaphore::new(ROLE_REQUEST_BYTES_MAX)),
        };
        Some(self.role_shares.lock().entry(password_id.to_owned()).or_insert_with(create).clone())
    }

    /// Whether an HTTP request, or a definition of another role, waits for the transaction of
    /// `owner`. Every renewal asks this, so they share one search of the lock table.
    pub(super) fn is_obstructing(&self, owner: u64) -> bool {
        let mut cached = self.obstructions.lock();
        cached.take_if(|list| list.made_at.elapsed() > OBSTRUCTIONS_AGE_MAX);
        let search = || {
            let read_role = |lease: &GrantedLease| Some((lease.owner, lease.role.clone()?));
            let roles = self.leases.lock().values().filter_map(read_role).collect();
            ObstructionList { owners: self.locks.list_obstructing(&roles), made_at: Instant::now() }
        };
        cached.get_or_insert_with(search).owners.contains(&owner)
    }

    /// Reports the locks and the progress of all connections.
    pub(super) fn describe_transactions(&self) -> ConnectionResponse {
        let earlier_locks = self.locks.earlier_locks().into();
        let process_ids: BTreeMap<u64, u32> =
            self.leases.lock().values().map(|lease| (lease.owner, lease.process_id)).collect();
        let locks = self.list_locks(&process_ids);
        let written_rows = process_ids
            .into_iter()
            .filter_map(|(owner, id)| Some((id, self.locks.find_written_rows(owner)?)))
            .collect();
        ConnectionResponse { locks, earlier_locks, written_rows, ..Default::default() }
    }

    fn list_locks(&self, process_ids: &BTreeMap<u64, u32>) -> Vec<ConnectionLock> {
        let find_process = |owner: &u64| process_ids.get(owner).copied().unwrap_or_default();
        let identify = |lock: LockDescription| ConnectionLock {
            process_id: find_process(&lock.owner),
            blocking_process_ids: lock.blockers.iter().map(find_process).collect(),
            lock: Some(lock),
        };
        let mut locks = self.locks.list();
        // The limit must drop neither awaited locks nor advisory ones, which reads rely on.
        locks.sort_by_key(|lock| (lock.is_granted, lock.lock_type != "advisory"));
        locks.into_iter().take(LISTED_LOCKS_MAX).map(identify).collect()
    }
}
