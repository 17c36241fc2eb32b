//! The leader's task for one connection. It runs the connection's requests in order, and uses a
//! thread only while a statement executes.
//!
//! A step first waits until the applied state is linearizable. It then alternates between an
//! attempt on a worker thread and a wait for a lock, until it has an outcome. A large outcome is
//! returned in pages. Each open transaction occupies a *slot*, which limits their number.
//!
//! A *step* is a request that runs a statement. The client's node renews a *lease* to keep this
//! task alive. To commit, that node has the transaction *prepared*, receives a *ticket* that
//! identifies it, and submits the ticket as an ordinary write.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use aerodb_engine::decide::{LockWait, OpenTransaction, StepProgress, TransactionOptions};
use aerodb_proto::command::Op;
use aerodb_proto::connection_request::Action;
use aerodb_proto::outcome::Result as CommandResult;
use aerodb_proto::{
    Command, CommitPreparation, ConnectionFailure, ConnectionRequest, ConnectionResponse,
    IsolationLevel, Outcome, Refusal, SqlConnectionState, SqlResults, TransactionStep,
};
use bytes::Bytes;
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::limits::{
    PAGE_BYTES_MAX, RETRY_DELAY, SLOT_WAIT_MAX, STEP_INTERVAL_MAX, THREAD_SLOT_TIME_MAX, TimeLimits,
};
use super::registry::{ConnectionRegistry, HostedRequest, LeaseKey};
use super::spool_directory::SpoolDirectory;
use crate::node::RaftNode;
use crate::read::read_index::ReadPoint;
use crate::runtime::spawn::run_transaction_work;
use crate::time::clock::Clock;
use crate::time::sleep_until_deadline;

type RequestResult<T> = Result<T, ConnectionFailure>;

/// One attempt at a step or a commit. It gets the cluster time and the cancellation flag.
type TransactionWork<T> = Arc<
    dyn Fn(
            &mut OpenTransaction,
            u64,
            Arc<AtomicBool>,
        ) -> Result<StepProgress<T>, aerodb_engine::Error>
        + Send
        + Sync,
>;

/// What the tasks of one lease share.
#[derive(Clone)]
pub(super) struct LeaseContext {
    pub(super) node: Arc<RaftNode>,
    pub(super) registry: Arc<ConnectionRegistry>,
    pub(super) key: LeaseKey,
    /// Cancelled when the lease or the epoch ends.
    pub(super) ended: CancellationToken,
}

impl LeaseContext {
    /// Gets a read index of the epoch's term, and retries for as long as the lease lasts. The
    /// requester's vote in `supported_term` can save the round trip.
    pub(super) async fn confirm_leadership(&self, supported_term: u64) -> RequestResult<ReadPoint> {
        let reads = &self.node.consensus.leader_reads;
        while !self.ended.is_cancelled() {
            let point = match self.node.confirm_by_lease() {
                Some(point) => Ok(point),
                None if self.key.node_id == self.node.options.node_id => reads.confirm().await,
                None => reads.confirm_for(self.key.node_id, supported_term).await,
            };
            match point {
                Ok(point) if point.term == self.registry.term => return Ok(point),
                Ok(_) => break,
                Err(_) => sleep(RETRY_DELAY).await,
            }
        }
        Err(ConnectionFailure::Lost)
    }

    /// Waits until a snapshot of the applied state is linearizable.
    async fn catch_up(&self, supported_term: u64) -> RequestResult<()> {
        let index = self.confirm_leadership(supported_term).await?.index;
        let deadline = Instant::now() + STEP_INTERVAL_MAX;
        let applying = self.node.storage.wait_for_applied(deadline, |now| now.index >= index);
        let applied = self.ended.run_until_cancelled(applying).await;
        applied.and_then(Result::ok).ok_or(ConnectionFailure::Lost)
    }

    /// Stops the node from serving after a storage error, and reports the transaction as lost.
    fn fence(&self, error: &aerodb_engine::Error) -> ConnectionFailure {
        self.node.storage.fence.fence(&error.to_string());
        ConnectionFailure::Lost
    }
}

/// What can interrupt one request.
struct RequestInterrupt {
    cancel: CancellationToken,
    lock_timeout: Option<Duration>,
}

impl RequestInterrupt {
    /// Waits for a cancellation, or for the transaction's `deadline`.
    async fn wait(&self, deadline: Instant) -> ConnectionFailure {
        match self.cancel.run_until_cancelled(sleep_until(deadline)).await {
            Some(()) => ConnectionFailure::TimeLimit,
            None => ConnectionFailure::Cancelled,
        }
    }
}

/// The leader's state of one connection.
pub(super) struct HostedConnection {
    context: LeaseContext,
    /// Identifies the connection in the lock table.
    owner: u64,
    /// Absent between transactions, while a thread has it, and once it is prepared.
    transaction: Option<Box<OpenTransaction>>,
    /// The time limit of the open or prepared transaction.
    deadline: Option<Instant>,
    /// The limits that the latest transaction began with.
    time_limits: TimeLimits,
    slot: Option<OwnedSemaphorePermit>,
    /// The ticket of the prepared transaction.
    ticket: Option<u64>,
    /// The part of the last outcome that the node has not fetched yet.
    unsent: Bytes,
}

impl HostedConnection {
    pub(super) fn new(context: LeaseContext, owner: u64) -> Self {
        let unsent = Bytes::new();
        Self {
            context,
            owner,
            transaction: None,
            deadline: None,
            time_limits: TimeLimits::DEFAULT,
            slot: None,
            ticket: None,
            unsent,
        }
    }

    /// Serves `requests` until the lease ends, and then releases all locks. A running statement is
    /// awaited first, because it could still acquire one.
    pub(super) async fn serve(mut self, mut requests: mpsc::Receiver<HostedRequest>) {
        let ended = self.context.ended.clone();
        loop {
            let interval = self.time_limits.step_interval;
            let deadline = self.deadline.map(|end| end.min(Instant::now() + interval));
            tokio::select! {
                biased;
                () = ended.cancelled() => break,
                () = sleep_until_deadline(deadline) => self.expire_transaction().await,
                Some(next) = requests.recv() => {
                    let result = self.handle(next.request, next.cancel).await;
                    next.message.answer(self.build_response(result).encode_to_vec());
                }
            }
        }
        self.end_transaction();
        self.context.registry.locks.release_session(self.owner);
    }

    /// Rolls back a transaction that has exceeded a time limit between two steps. If it has
    /// advisory locks, the lease ends first, which disconnects the client.
    async fn expire_transaction(&mut self) {
        let LeaseContext { registry, key, ended, .. } = &self.context;
        if registry.locks.holds_transaction_locks(self.owner) {
            registry.leases.lock().entry(*key).and_modify(|lease| lease.is_renewable = false);
            ended.cancelled().await;
        }
        self.end_transaction();
    }

    /// Runs one request, and leaves its encoded outcome in `unsent`.
    async fn handle(
        &mut self,
        request: ConnectionRequest,
        cancel: CancellationToken,
    ) -> RequestResult<()> {
        let lock_timeout = request.lock_timeout_ms.map(Duration::from_millis);
        let interrupt = RequestInterrupt { cancel, lock_timeout };
        if request.begin.is_some() {
            self.time_limits =
                if request.lifts_time_limits { TimeLimits::LIFTED } else { TimeLimits::DEFAULT };
        }
        let outcome = match request.action {
            Some(Action::Step(step)) => {
                self.context.catch_up(request.supported_term).await?;
                if let Some(isolation) = request.begin
                    && let Err(refusal) = self.begin(isolation, &interrupt).await?
                {
                    build_outcome(CommandResult::Refusal(refusal))
                } else {
                    self.run_step(step, &interrupt).await?
                }
            }
            Some(Action::PrepareCommit(preparation)) => {
                let locks = &self.context.registry.locks;
                let has_advisory_locks = locks.holds_session_locks(self.owner)
                    || locks.holds_transaction_locks(self.owner);
                let prepared = self.prepare_commit(preparation, &interrupt).await;
                self.transaction = None;
                // Without a write, nothing else would show that the locks were still valid.
                if has_advisory_locks && self.ticket.is_none() {
                    self.context.confirm_leadership(request.supported_term).await?;
                }
                build_outcome(prepared?)
            }
            Some(Action::EndTransaction(end)) => {
                self.end_transaction();
                if end.releases_session_locks {
                    self.context.registry.locks.release_session(self.owner);
                }
                return Ok(());
            }
            // `build_response` takes the next page from `unsent`.
            Some(Action::FetchPage(_)) => return Ok(()),
            _ => return Err(ConnectionFailure::Lost),
        };
        self.unsent = outcome.encode_to_vec().into();
        Ok(())
    }

    /// Builds a response with the connection's state and the next page of the outcome.
    fn build_response(&mut self, result: RequestResult<()>) -> ConnectionResponse {
        let is_lost = self.context.ended.is_cancelled() || self.context.node.check_fence().is_err();
        let failure = match result {
            _ if is_lost => ConnectionFailure::Lost,
            Ok(()) => ConnectionFailure::None,
            Err(failure) => failure,
        };
        if failure == ConnectionFailure::TimeLimit {
            self.end_transaction();
        }
        let page = self.unsent.split_to(self.unsent.len().min(PAGE_BYTES_MAX));
        ConnectionResponse {
            failure: failure.into(),
            page,
            has_more_pages: !self.unsent.is_empty(),
            commit_ticket: self.ticket,
            is_in_transaction: self.transaction.is_some(),
            holds_session_locks: self.context.registry.locks.holds_session_locks(self.owner),
            holds_transaction_locks: self
                .context
                .registry
                .locks
                .holds_transaction_locks(self.owner),
            ..ConnectionResponse::default()
        }
    }

    /// Waits for a slot and opens a transaction. The inner error is the engine's refusal.
    async fn begin(
        &mut self,
        isolation: i32,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<Result<(), Refusal>> {
        self.end_transaction();
        let isolation = IsolationLevel::try_from(isolation).map_err(|_| ConnectionFailure::Lost)?;
        let LeaseContext { node, registry, .. } = &self.context;
        let slot = take_slot(registry, self.owner, &interrupt.cancel).await?;
        // The secret seeds the random values of SQL.
        let mut secret = [0; 32];
        (node.upkeep.random)(&mut secret);
        let now_ms = node.upkeep.time.now_ms();
        let options = TransactionOptions { owner: self.owner, isolation, now_ms, secret };
        match OpenTransaction::begin(&node.storage.engine, &registry.locks, options) {
            Ok(Ok(mut transaction)) => {
                let path = node.options.data_dir.clone();
                let directory = SpoolDirectory::new(path, node.upkeep.process.machine());
                transaction.set_spool_disk(Arc::new(directory));
                self.transaction = Some(Box::new(transaction));
            }
            Ok(Err(refusal)) => return Ok(Err(refusal)),
            Err(error) => return Err(self.context.fence(&error)),
        }
        node.upkeep.metrics.transactions.open.inc();
        self.deadline = Some(Instant::now() + self.time_limits.total);
        self.slot = slot;
        Ok(Ok(()))
    }

    /// Rolls back, unless the decide task has already taken the commit.
    fn end_transaction(&mut self) {
        self.transaction = None;
        if let Some(ticket) = self.ticket.take() {
            drop(self.context.registry.take_commit(ticket));
        }
        self.slot = None;
        if self.deadline.take().is_some() {
            self.context.node.upkeep.metrics.transactions.open.dec();
        }
    }

    async fn run_step(
        &mut self,
        step: TransactionStep,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<Outcome> {
        let host = self.context.node.consensus.proposer.host().clone();
        let work: TransactionWork<Outcome> =
            Arc::new(move |transaction: &mut OpenTransaction, now_ms, is_cancelled| {
                transaction.step(&step, now_ms, is_cancelled)
            });
        let outcome = self.run_to_end(&host.step_threads, work, interrupt).await?;
        let is_refused = matches!(outcome.result, Some(CommandResult::Refusal(_)));
        if is_refused && interrupt.cancel.is_cancelled() {
            return Err(ConnectionFailure::Cancelled);
        }
        Ok(outcome)
    }

    /// Checks the transaction, and registers it under a ticket if it has writes.
    async fn prepare_commit(
        &mut self,
        preparation: CommitPreparation,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<CommandResult> {
        let host = self.context.node.consensus.proposer.host().clone();
        let work: TransactionWork<_> =
            Arc::new(move |transaction: &mut OpenTransaction, now_ms, is_cancelled| {
                transaction.prepare_commit(preparation.audit.as_ref(), now_ms, is_cancelled)
            });
        let commit = match self.run_to_end(&host.commit_threads, work, interrupt).await? {
            Ok(commit) => commit,
            Err(refusal) => return Ok(CommandResult::Refusal(refusal)),
        };
        if commit.has_writes() {
            let ticket = host.allocate_ticket(self.context.registry.term);
            self.context.registry.commits.lock().insert(ticket, commit);
            self.ticket = Some(ticket);
        }
        Ok(CommandResult::Sql(SqlResults::default()))
    }

    /// Repeats `work` until no lock blocks it. It runs at least once even if it is cancelled,
    /// because the node assumes that a step has made its savepoints.
    async fn run_to_end<T: Send + 'static>(
        &mut self,
        threads: &Semaphore,
        work: TransactionWork<T>,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<T> {
        // Only a time limit ends a transaction without the knowledge of its node.
        let deadline = self.deadline.ok_or(ConnectionFailure::TimeLimit)?;
        loop {
            let thread = self.context.ended.run_until_cancelled(threads.acquire()).await;
            let thread = thread.ok_or(ConnectionFailure::Lost)?;
            let interrupted = async {
                let early = timeout(THREAD_SLOT_TIME_MAX, interrupt.wait(deadline)).await;
                drop(thread);
                match early {
                    Ok(failure) => failure,
                    Err(_) => interrupt.wait(deadline).await,
                }
            };
            let progress = self.run_on_thread(work.clone(), interrupted).await?;
            let wait = match progress {
                _ if Instant::now() >= deadline => return Err(ConnectionFailure::TimeLimit),
                StepProgress::Done(result) => return Ok(result),
                StepProgress::Blocked(wait) => wait,
            };
            let mut waited = wait_for_lock(&self.context.node, wait, interrupt, deadline).await;
            if waited.is_ok() {
                waited = self.reserve_xmin(interrupt, deadline).await;
            }
            if waited.is_err()
                && let Some(transaction) = &mut self.transaction
            {
                // The page of a failure holds the serial values that the step has used up.
                let serial_values = transaction.list_drawn_serials();
                let changes = SqlConnectionState { serial_values, ..Default::default() };
                self.unsent = changes.encode_to_vec().into();
                transaction.cancel_step();
            }
            waited?;
        }
    }

    /// Reserves a revision as the transaction's `xmin`, if its blocked step needs one.
    async fn reserve_xmin(
        &mut self,
        interrupt: &RequestInterrupt,
        deadline: Instant,
    ) -> RequestResult<()> {
        let Some(transaction) = self.transaction.as_mut().filter(|it| it.needs_xmin()) else {
            return Ok(());
        };
        let command = Command { op: Some(Op::ReserveRevision(true)), ..Command::default() };
        let submitter = &self.context.node.consensus.submitter;
        // Few transactions get here, so keep this future out of every connection's task.
        let reserving = Box::pin(submitter.submit_internal(command, deadline));
        let reserved = tokio::select! {
            biased;
            failure = interrupt.wait(deadline) => return Err(failure),
            () = self.context.ended.cancelled() => None,
            result = reserving => result.ok(),
        };
        let outcome = reserved.filter(|it| it.changed).ok_or(ConnectionFailure::Lost)?;
        transaction.set_xmin(outcome.revision);
        Ok(())
    }

    /// Runs `work` once on a worker thread. If `interrupted` completes first, cancels the work and
    /// waits for it to stop.
    async fn run_on_thread<T: Send + 'static>(
        &mut self,
        work: TransactionWork<T>,
        interrupted: impl Future<Output = ConnectionFailure>,
    ) -> RequestResult<StepProgress<T>> {
        let mut transaction = self.transaction.take().ok_or(ConnectionFailure::Lost)?;
        let node = &self.context.node;
        let now_ms = node.upkeep.time.now_ms();
        let is_cancelled = Arc::<AtomicBool>::default();
        let flag = is_cancelled.clone();
        let mut running = pin!(run_transaction_work(node.storage.spawner.as_ref(), move || {
            let progress = work(&mut transaction, now_ms, flag);
            (transaction, progress)
        }));
        let (transaction, progress) = tokio::select! {
            biased;
            _ = interrupted => {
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

/// Waits for a slot. The holder of session-level locks can do without one, because all slots may
/// belong to transactions that wait for its locks.
async fn take_slot(
    registry: &ConnectionRegistry,
    owner: u64,
    cancel: &CancellationToken,
) -> RequestResult<Option<OwnedSemaphorePermit>> {
    let slots = registry.slots.clone();
    if registry.locks.holds_session_locks(owner) {
        return Ok(slots.try_acquire_owned().ok());
    }
    tokio::select! {
        biased;
        () = cancel.cancelled() => Err(ConnectionFailure::Cancelled),
        slot = slots.acquire_owned() => Ok(slot.ok()),
        () = sleep(SLOT_WAIT_MAX) => Err(ConnectionFailure::TooManyTransactions),
    }
}

async fn wait_for_lock(
    node: &RaftNode,
    wait: LockWait,
    interrupt: &RequestInterrupt,
    deadline: Instant,
) -> RequestResult<()> {
    let metrics = &node.upkeep.metrics.transactions;
    let began = Instant::now();
    let timeout = interrupt.lock_timeout.and_then(|time| began.checked_add(time));
    let timed_out = async {
        sleep_until_deadline(timeout).await;
        // The timeout does not cover a wait for a commit to be applied.
        wait.is_queued()
    };
    metrics.lock_waiters.inc();
    let result = tokio::select! {
        biased;
        failure = interrupt.wait(deadline) => Err(failure),
        () = wait.clone() => Ok(()),
        true = timed_out => Err(ConnectionFailure::LockTimeout),
    };
    metrics.lock_waiters.dec();
    metrics.lock_wait_seconds.observe(began.elapsed().as_secs_f64());
    result
}

fn build_outcome(result: CommandResult) -> Outcome {
    Outcome { result: Some(result), ..Outcome::default() }
}
