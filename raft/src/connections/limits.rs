//! The limits and timeouts of interactive transactions.

use std::time::Duration;

/// How long a client may leave its transaction idle by default. Its connection enforces this.
pub const TRANSACTION_IDLE_MAX: Duration = Duration::from_secs(30);
/// How long a transaction may be open on the leader, unless its node lifts the limits.
pub const TRANSACTION_TIME_MAX: Duration = Duration::from_secs(300);
/// How long the leader waits for the next step. This includes sending results to the client.
pub(super) const STEP_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// Stands for a limit that is switched off. Unlike `Duration::MAX`, it can be added to an instant.
pub const UNLIMITED_TIME: Duration = Duration::from_secs(365 * 86_400);

/// The maximum number of open transactions on the leader. Further ones wait for a slot.
pub(super) const TRANSACTIONS_MAX: u32 = 256;
/// How long a transaction waits for a slot.
pub(super) const SLOT_WAIT_MAX: Duration = Duration::from_secs(30);
/// The maximum number of connections that have or await a transaction, or hold session-level locks.
pub(super) const LEASES_MAX: usize = 4_096;
/// The maximum number of threads that run steps.
pub(super) const STEP_THREADS_MAX: usize = 16;
/// The maximum number of separate threads for commits, which must not wait for slow statements.
pub(super) const COMMIT_THREADS_MAX: usize = 4;
/// After this time, a thread no longer counts against those two limits, so that long statements
/// cannot block all others. [`TRANSACTIONS_MAX`] bounds their number.
pub(super) const THREAD_SLOT_TIME_MAX: Duration = Duration::from_millis(250);

/// How long a node relies on its locks after it has sent a successful renewal.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(5);
/// How long leaders respect a lease. The excess lets the node close its connection first.
pub(super) const LEASE_EXPIRY: Duration = Duration::from_secs(6);
/// The interval between renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// How long try-locks wait while a new leader revokes the locks of its predecessors.
pub(super) const REVOCATION_WAIT_MAX: Duration = Duration::from_millis(500);
/// The delay before a node that has not responded to a revocation is asked again.
pub(super) const REVOCATION_RETRY_DELAY: Duration = Duration::from_millis(200);

/// How long a new transaction waits for a leader, and a request for space in its inbox.
pub(super) const LEADER_WAIT_MAX: Duration = Duration::from_secs(10);
/// The delay before the next attempt to reach the leader or a quorum.
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(20);
/// How long a commit is resent at least. The submitter extends this while there is a quorum.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a promotion waits for open transactions.
pub(super) const DRAIN_TIME_MAX: Duration = Duration::from_secs(2);

/// The size above which a request is large. [`LEASES_MAX`] smaller ones fit into an inbox.
pub(super) const SMALL_REQUEST_BYTES_MAX: usize = 8 << 10;
/// The maximum size of the part of a result that one response carries.
pub(super) const PAGE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of listed locks. Waiters come first.
pub(super) const LISTED_LOCKS_MAX: usize = 10_000;

/// The time limits that the leader applies to one transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TimeLimits {
    pub(super) total: Duration,
    pub(super) step_interval: Duration,
}

impl TimeLimits {
    pub(super) const DEFAULT: Self =
        Self { total: TRANSACTION_TIME_MAX, step_interval: STEP_INTERVAL_MAX };
    pub(super) const LIFTED: Self = Self { total: UNLIMITED_TIME, step_interval: UNLIMITED_TIME };
}
