//! The limits and timeouts of interactive transactions.

use std::sync::LazyLock;
use std::time::Duration;

/// How long a request waits for the leader to apply the entries that it must see.
pub(super) const APPLY_WAIT_MAX: Duration = Duration::from_secs(60);
/// Stands for a limit that is switched off. Unlike `Duration::MAX`, it can be added to an instant.
pub const UNLIMITED_TIME: Duration = Duration::from_secs(365 * 86_400);

/// The maximum number of connections that have a transaction or hold session-level locks.
pub(super) const LEASES_MAX: u32 = 8_000;
/// How many of the requests that run on threads can belong to one login role.
pub(super) const ROLE_REQUESTS_MAX: usize = 64;
/// How many long requests of one login role have their turn on the CPU at once: one per core.
pub(super) static ROLE_TURNS_MAX: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
/// After this time, such a request gives way at its next check for an interrupt.
pub(super) const TURN_TIME: Duration = Duration::from_millis(10);
/// After this time, the next one starts even without that check.
pub(super) const TURN_TIME_MAX: Duration = Duration::from_millis(100);
/// The maximum number of requests in `pg_sleep`. Each keeps a blocking thread of the node's
/// runtime, but does not count as running. Further ones fail.
pub const SLEEPING_REQUESTS_MAX: usize = 512;
/// How many of those can belong to one login role.
pub(super) const ROLE_SLEEPING_REQUESTS_MAX: usize = 256;
/// The maximum number of running requests that are a `COPY FROM` whose client is still sending.
pub(super) const STREAMED_COPIES_MAX: usize = 16;
/// How many of those can belong to one login role.
pub(super) const ROLE_COPIES_MAX: usize = 4;
/// How much of the leader's inbox the large requests of one login role can take. They stay there
/// while they wait for locks.
pub(super) const ROLE_REQUEST_BYTES_MAX: usize = 32 << 20;
/// The maximum number of threads that have recently started a request.
pub(super) const REQUEST_THREADS_MAX: usize = 16;
/// The maximum number of separate threads for commits, which must not wait for slow statements.
pub(super) const COMMIT_THREADS_MAX: usize = 4;
/// After this time, a thread no longer counts against those two limits, so that long statements
/// cannot block all others. The option `running_requests_max` bounds their number.
pub(super) const THREAD_SLOT_TIME_MAX: Duration = Duration::from_millis(250);
/// The maximum number of one login role's commits that run on threads at once. Deferred triggers
/// can make them as slow as any statement.
pub(super) const ROLE_COMMITS_MAX: usize = 16;

/// How long a node relies on its locks after it has sent a successful renewal.
pub(super) const LEASE_DURATION: Duration = Duration::from_secs(5);
/// How long leaders respect a lease. The excess lets the node close its connection first.
pub(super) const LEASE_EXPIRY: Duration = Duration::from_secs(6);
/// The interval between renewals.
pub(super) const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the leader reuses its list of the transactions that obstruct others.
pub(super) const OBSTRUCTIONS_AGE_MAX: Duration = Duration::from_millis(500);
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
/// The maximum size of the rows of `COPY FROM` that one message carries.
pub(super) const COPY_CHUNK_BYTES_MAX: u64 = 2 << 20;
/// The maximum number of listed locks. Waiters come first.
pub(super) const LISTED_LOCKS_MAX: usize = 10_000;
