//! Runs a request of an interactive transaction on the leader. It is either the client's, such as a
//! statement, or the preparation of the commit.
//!
//! If an *attempt* is blocked by a lock, the request waits for that lock and runs again. A short
//! attempt runs *inline*, on the current task, because waking a worker thread would take longer.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_engine::decide::{LockWait, OpenTransaction, PreparedCommit, RequestProgress};
use aerodb_engine::planted;
use aerodb_proto::command::Op;
use aerodb_proto::{
    Command, CommitPreparation, ConnectionFailure, InteractiveRequest, Outcome, Refusal,
    SqlConnectionState,
};
use prost::Message;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use super::sleeps::RequestPermits;
use super::{HostedConnection, RequestInterrupt, RequestResult};
use crate::base::runtime::spawn::run_transaction_work;
use crate::base::time::clock::Clock;
use crate::base::time::sleep_until_deadline;
use crate::connections::ConnectionHost;
use crate::connections::limits::{RETRY_DELAY, THREAD_SLOT_TIME_MAX, UNLIMITED_TIME};
use crate::node::RaftNode;

/// A request that the engine runs in a transaction.
pub(super) trait TransactionWork: Clone + Send + Sync + 'static {
    type Output: Send + 'static;

    /// Returns the semaphore that limits the worker threads for this kind of work.
    fn choose_threads(host: &ConnectionHost) -> &Semaphore;

    /// The semaphores of which this work holds a permit while it runs on a thread.
    fn list_limits(&self, connection: &HostedConnection) -> Vec<Arc<Semaphore>>;

    fn can_run_inline(&self, transaction: &OpenTransaction) -> bool;

    /// The ID of the rows that each attempt pulls from the client's node.
    fn find_copy_source(&self) -> Option<u64> {
        None
    }

    fn attempt(
        &self,
        transaction: &mut OpenTransaction,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<RequestProgress<Self::Output>, aerodb_engine::Error>;
}

impl TransactionWork for InteractiveRequest {
    type Output = Outcome;

    fn choose_threads(host: &ConnectionHost) -> &Semaphore {
        &host.request_threads
    }

    /// The role's limit comes first, so that its surplus requests do not queue before those of
    /// others.
    fn list_limits(&self, connection: &HostedConnection) -> Vec<Arc<Semaphore>> {
        // A rollback to a savepoint releases locks, so it must not wait for long statements.
        if self.action.is_none() && !planted!("rollback-waits-for-statements") {
            return Vec::new();
        }
        let of_leader = &connection.context.node.consensus.proposer.host().running_requests;
        let of_role = connection.role_share.iter().map(|share| &share.requests);
        of_role.chain([of_leader]).cloned().collect()
    }

    fn can_run_inline(&self, transaction: &OpenTransaction) -> bool {
        transaction.can_attempt_inline(self)
    }

    fn find_copy_source(&self) -> Option<u64> {
        self.copy_source
    }

    fn attempt(
        &self,
        transaction: &mut OpenTransaction,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<RequestProgress<Self::Output>, aerodb_engine::Error> {
        transaction.attempt_request(self, now_ms, is_cancelled)
    }
}

impl TransactionWork for CommitPreparation {
    type Output = Result<PreparedCommit, Refusal>;

    fn choose_threads(host: &ConnectionHost) -> &Semaphore {
        &host.commit_threads
    }

    /// A commit releases locks, so it must not wait for the permits of long statements.
    fn list_limits(&self, connection: &HostedConnection) -> Vec<Arc<Semaphore>> {
        if planted!("commit-waits-for-statements") {
            return vec![
                connection.context.node.consensus.proposer.host().running_requests.clone(),
            ];
        }
        connection.role_share.iter().map(|share| share.commits.clone()).collect()
    }

    fn can_run_inline(&self, transaction: &OpenTransaction) -> bool {
        self.audit.is_none() && transaction.is_small() && !transaction.needs_hidden_batches()
    }

    fn attempt(
        &self,
        transaction: &mut OpenTransaction,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<RequestProgress<Self::Output>, aerodb_engine::Error> {
        transaction.prepare_commit(self.audit.as_ref(), now_ms, is_cancelled)
    }
}

impl HostedConnection {
    /// Repeats `work` until no lock blocks it. It runs at least once even if it is already
    /// cancelled, because the client's node assumes that a request it has sent has created its
    /// savepoints.
    pub(super) async fn run_to_end<W: TransactionWork>(
        &mut self,
        work: &W,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<W::Output> {
        loop {
            let transaction = self.transaction.as_deref_mut().ok_or(ConnectionFailure::Lost)?;
            let progress = if work.can_run_inline(transaction) {
                // A long pipeline might otherwise never yield to other tasks.
                tokio::task::coop::consume_budget().await;
                let now_ms = self.context.node.upkeep.time.now_ms();
                let attempted = work.attempt(transaction, now_ms, Arc::default());
                attempted.map_err(|error| self.context.fence(&error))?
            } else {
                self.run_on_thread(work.clone(), interrupt).await?
            };
            let wait = match progress {
                RequestProgress::Done(result) => return Ok(result),
                RequestProgress::Blocked(wait) => wait,
            };
            let mut waited = wait_for_lock(&self.context.node, wait, interrupt).await;
            if waited.is_ok() {
                waited = self.reserve_xmin(interrupt).await;
            }
            if waited.is_err()
                && let Some(transaction) = &mut self.transaction
            {
                // Return the serial values that the request has drawn for temporary tables along
                // with the failure, because they stay used up.
                let serial_values = transaction.list_drawn_serials();
                let changes = SqlConnectionState { serial_values, ..Default::default() };
                self.unsent = changes.encode_to_vec().into();
                transaction.cancel_request();
            }
            waited?;
        }
    }

    /// Reserves a revision as the transaction's `xmin`, if its blocked request needs one.
    async fn reserve_xmin(&mut self, interrupt: &RequestInterrupt) -> RequestResult<()> {
        let Some(transaction) = self.transaction.as_mut().filter(|it| it.needs_xmin()) else {
            return Ok(());
        };
        let command = Command { op: Some(Op::ReserveRevision(true)), ..Command::default() };
        let submitter = &self.context.node.consensus.submitter;
        // Box this future, so that it does not enlarge that of every request. Few transactions get
        // here.
        let reserving =
            Box::pin(submitter.submit_internal(command, Instant::now() + UNLIMITED_TIME));
        let reserved = tokio::select! {
            biased;
            () = interrupt.cancel.cancelled() => return Err(ConnectionFailure::Cancelled),
            () = self.context.ended.cancelled() => None,
            result = reserving => result.ok(),
        };
        let outcome = reserved.filter(|it| it.changed).ok_or(ConnectionFailure::Lost)?;
        transaction.set_xmin(outcome.revision);
        Ok(())
    }

    /// Runs `work` once on a worker thread. After an interrupt, cancels the work and waits for it
    /// to stop.
    async fn run_on_thread<W: TransactionWork>(
        &mut self,
        work: W,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<RequestProgress<W::Output>> {
        // Cancelled work stops at once, so it can do without these permits.
        let mut permits = RequestPermits::new(work.list_limits(self));
        interrupt.cancel.run_until_cancelled(permits.acquire()).await;
        let host = self.context.node.consensus.proposer.host().clone();
        let threads = W::choose_threads(&host);
        let thread = self.context.ended.run_until_cancelled(threads.acquire()).await;
        let thread = thread.ok_or(ConnectionFailure::Lost)?;
        let slot_end = interrupt.cancel.child_token();
        let sleeper = self.build_sleeper(permits, interrupt.cancel.clone(), slot_end.clone());
        // Completes at an interrupt. It also releases the thread's permit at a sleep, at the end
        // of a turn, or after `THREAD_SLOT_TIME_MAX`, so that long statements cannot block all
        // others.
        let interrupted = async {
            let _ = timeout(THREAD_SLOT_TIME_MAX, slot_end.cancelled()).await;
            drop(thread);
            interrupt.cancel.cancelled().await;
        };
        let mut transaction = self.transaction.take().ok_or(ConnectionFailure::Lost)?;
        let _pulling = work.find_copy_source().map(|source| {
            let (stream, pulling) = self.pull_copy_rows(source, &interrupt.cancel);
            transaction.set_copy_stream(stream);
            pulling
        });
        let node = &self.context.node;
        let now_ms = node.upkeep.time.now_ms();
        let is_cancelled = Arc::<AtomicBool>::default();
        let flag = is_cancelled.clone();
        let mut running = pin!(run_transaction_work(node.storage.spawner.as_ref(), move || {
            transaction.set_sleeper(Some(sleeper));
            let progress = work.attempt(&mut transaction, now_ms, flag);
            // This releases the permits.
            transaction.set_sleeper(None);
            (transaction, progress)
        }));
        let (transaction, progress) = tokio::select! {
            biased;
            () = interrupted => {
                is_cancelled.store(true, Ordering::Relaxed);
                running.await
            }
            finished = &mut running => finished,
        };
        let progress = progress.map_err(|error| self.context.fence(&error))?;
        self.transaction = Some(transaction);
        Ok(progress)
    }
}

/// Waits until the lock is free. Fails if the request is interrupted, or at its `lock_timeout`.
async fn wait_for_lock(
    node: &RaftNode,
    wait: LockWait,
    interrupt: &RequestInterrupt,
) -> RequestResult<()> {
    let metrics = &node.upkeep.metrics.transactions;
    let began = Instant::now();
    let timeout = interrupt.lock_timeout.and_then(|time| began.checked_add(time));
    let timed_out = async {
        sleep_until_deadline(timeout).await;
        // Extend the timeout while only the rollback of a large transaction holds the lock. A retry
        // of that transaction would otherwise time out behind its own rollback.
        while wait.is_behind_rollback() {
            sleep(interrupt.lock_timeout.unwrap_or_default().max(RETRY_DELAY)).await;
        }
        // Time out only if another connection still holds the lock, and not while its commit is
        // being applied.
        wait.is_queued()
    };
    metrics.lock_waiters.inc();
    let result = tokio::select! {
        biased;
        () = interrupt.cancel.cancelled() => Err(ConnectionFailure::Cancelled),
        () = wait.clone() => Ok(()),
        true = timed_out => Err(ConnectionFailure::LockTimeout),
    };
    metrics.lock_waiters.dec();
    metrics.lock_wait_seconds.observe(began.elapsed().as_secs_f64());
    result
}
