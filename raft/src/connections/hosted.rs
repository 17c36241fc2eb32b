//! The leader's state of one connection. Its requests run in order, each on the task that has
//! received it. Only a statement that can block uses a worker thread.
//!
//! A request that runs a statement alternates between an attempt and a wait for a lock, until it
//! has an outcome. Another node receives a large outcome in pages. Each open transaction occupies a
//! *slot*, for which a promotion waits.
//!
//! A *round* confirms with a quorum that this node still leads. A commit in the same term proves
//! that too, so requests need no round from the transaction's first write on. One remains for each
//! result that no commit will confirm: an earlier read, an error, an advisory lock, and a commit
//! without writes.

mod attempts;
mod commit;
mod copy_pull;
mod sleeps;
mod turns;

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::{OpenTransaction, TransactionOptions};
use aerodb_engine::planted;
use aerodb_proto::connection_request::Action;
use aerodb_proto::outcome::Result as CommandResult;
use aerodb_proto::{
    ConnectionFailure, ConnectionRequest, ConnectionResponse, InteractiveRequest, IsolationLevel,
    Outcome, Refusal,
};
use bytes::Bytes;
use prost::Message;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::limits::{APPLY_WAIT_MAX, PAGE_BYTES_MAX, RETRY_DELAY};
use super::registry::{ConnectionRegistry, LeaseKey, RoleShare};
use super::spool_directory::SpoolDirectory;
use crate::base::time::clock::Clock;
use crate::node::RaftNode;
use crate::read::read_index::ReadPoint;
pub(crate) use commit::submit_forwarded;

type RequestResult<T> = Result<T, ConnectionFailure>;

/// The leader's response to an ordered request.
pub(super) struct LeaderReply {
    pub(super) response: ConnectionResponse,
    /// Replaces the pages of `response` for a client on the leader.
    pub(super) outcome: Option<Outcome>,
}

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

    /// Waits until the entry `index` is applied.
    async fn wait_for_applied(&self, index: u64) -> RequestResult<()> {
        if self.node.storage.applied.borrow().index >= index {
            return Ok(());
        }
        let deadline = Instant::now() + APPLY_WAIT_MAX;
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

/// An open or prepared transaction's entry in the leader's metric and slots.
struct TransactionSlot {
    /// Absent if the holder of session-level locks has begun during a promotion.
    _permit: Option<OwnedSemaphorePermit>,
}

/// The leader's state of one connection.
pub(super) struct HostedConnection {
    context: LeaseContext,
    /// Identifies the connection in the lock table.
    owner: u64,
    /// Absent between transactions, while a thread has it, and once it is prepared.
    transaction: Option<Box<OpenTransaction>>,
    slot: Option<TransactionSlot>,
    /// Present if the connection has a login role.
    role_share: Option<RoleShare>,
    /// The ticket of the prepared transaction.
    ticket: Option<u64>,
    /// The ticket with which the node can commit the transaction without having it prepared.
    offered_ticket: Option<u64>,
    /// The part of the last outcome that the node has not fetched yet.
    unsent: Bytes,
}

impl HostedConnection {
    pub(super) fn new(context: LeaseContext, owner: u64, role_share: Option<RoleShare>) -> Self {
        let unsent = Bytes::new();
        Self {
            context,
            owner,
            transaction: None,
            slot: None,
            role_share,
            ticket: None,
            offered_ticket: None,
            unsent,
        }
    }

    /// Rolls back, and releases all locks. The lease must have ended.
    pub(super) fn release_all(&mut self) {
        self.end_transaction();
        self.context.registry.locks.release_session(self.owner);
    }

    /// Runs a request of this node.
    pub(super) async fn serve(
        &mut self,
        request: &ConnectionRequest,
        cancel: CancellationToken,
    ) -> LeaderReply {
        match self.handle(request, cancel).await {
            Ok(outcome) => LeaderReply { response: self.build_response(Ok(())), outcome },
            Err(failure) => {
                LeaderReply { response: self.build_response(Err(failure)), outcome: None }
            }
        }
    }

    /// Runs a request that has arrived as a message, and encodes its response.
    pub(super) async fn serve_message(
        &mut self,
        request: &ConnectionRequest,
        cancel: CancellationToken,
    ) -> Vec<u8> {
        let result = self.handle(request, cancel).await;
        if let Ok(Some(outcome)) = &result {
            self.unsent = outcome.encode_to_vec().into();
        }
        let mut response = self.build_response(result.map(drop));
        if self.has_writes() {
            let view = self.context.node.storage.local_view().ok();
            response.catalog_revision = view.map(|view| view.catalog_revision());
        }
        response.encode_to_vec()
    }

    fn has_writes(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| transaction.has_writes())
    }

    /// Runs one request, and returns its outcome if it has one.
    async fn handle(
        &mut self,
        request: &ConnectionRequest,
        cancel: CancellationToken,
    ) -> RequestResult<Option<Outcome>> {
        // Nothing would release the locks of a later statement.
        if self.context.ended.is_cancelled() {
            return Err(ConnectionFailure::Lost);
        }
        let lock_timeout = request.lock_timeout_ms.map(Duration::from_millis);
        let interrupt = RequestInterrupt { cancel, lock_timeout };
        if request.begin.is_some() {
            self.end_transaction();
        }
        match &request.action {
            Some(Action::Interactive(interactive)) => {
                self.run_interactive(request, interactive, &interrupt).await.map(Some)
            }
            Some(Action::PrepareCommit(preparation)) => {
                self.withdraw_offer();
                self.prepare_commit(preparation, request.supported_term, &interrupt).await.map(Some)
            }
            Some(Action::EndTransaction(end)) => {
                self.end_transaction();
                if end.releases_session_locks {
                    self.context.registry.locks.release_session(self.owner);
                }
                Ok(None)
            }
            // `build_response` takes the next page from `unsent`.
            Some(Action::FetchPage(_)) => Ok(None),
            _ => Err(ConnectionFailure::Lost),
        }
    }

    /// Builds a response with the connection's state and the next page of the outcome.
    fn build_response(&mut self, result: RequestResult<()>) -> ConnectionResponse {
        let is_lost = self.context.ended.is_cancelled() || self.context.node.check_fence().is_err();
        let failure = match result {
            _ if is_lost => ConnectionFailure::Lost,
            Ok(()) => ConnectionFailure::None,
            Err(failure) => failure,
        };
        let page = self.unsent.split_to(self.unsent.len().min(PAGE_BYTES_MAX));
        ConnectionResponse {
            failure: failure.into(),
            page,
            has_more_pages: !self.unsent.is_empty(),
            commit_ticket: self.ticket,
            offered_ticket: self.offer_ticket(),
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
        let isolation = IsolationLevel::try_from(isolation).map_err(|_| ConnectionFailure::Lost)?;
        let LeaseContext { node, registry, .. } = &self.context;
        let permit = take_slot(registry, self.owner, &interrupt.cancel).await?;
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
        self.slot = Some(TransactionSlot { _permit: permit });
        Ok(Ok(()))
    }

    /// Rolls back, unless the decide task has already taken the commit.
    fn end_transaction(&mut self) {
        self.transaction = None;
        if let Some(ticket) = self.ticket.take() {
            drop(self.context.registry.take_commit(ticket));
        }
        self.withdraw_offer();
        if self.slot.take().is_some() {
            self.context.node.upkeep.metrics.transactions.open.dec();
        }
    }

    /// Runs `interactive`, which is the action of `request`, with at most one round.
    async fn run_interactive(
        &mut self,
        request: &ConnectionRequest,
        interactive: &InteractiveRequest,
        interrupt: &RequestInterrupt,
    ) -> RequestResult<Outcome> {
        // An empty request asks whether the transaction's locks are still valid.
        let is_empty = interactive.action.is_none() && interactive.savepoints.is_empty();
        let is_writing =
            interactive.is_write || self.has_writes() || planted!("statement-read-without-round");
        let starts_with_round = is_empty || !is_writing;
        let index = if starts_with_round {
            self.context.confirm_leadership(request.supported_term).await?.index
        } else if planted!("statement-before-applied") {
            0
        } else {
            // A follower may have shown a committed entry that this node has not applied yet.
            self.context.node.consensus.lease.announced_commit()
        };
        self.context.wait_for_applied(index).await?;

        let outcome = if let Some(isolation) = request.begin
            && let Err(refusal) = self.begin(isolation, interrupt).await?
        {
            build_outcome(CommandResult::Refusal(refusal))
        } else {
            let _permits = match interactive.copy_source {
                // A cancelled statement does not wait for its client, so it needs no permits.
                Some(id) => {
                    interrupt.cancel.run_until_cancelled(Box::pin(self.admit_copy(id))).await
                }
                None => None,
            };
            self.run_to_end(interactive, interrupt).await?
        };
        let is_refused = matches!(outcome.result, Some(CommandResult::Refusal(_)));
        if is_refused && interrupt.cancel.is_cancelled() {
            return Err(ConnectionFailure::Cancelled);
        }
        let needs_round = if is_refused {
            !planted!("statement-error-without-round")
        } else {
            self.transaction.as_ref().is_some_and(|transaction| transaction.has_advisory_call())
                && !planted!("advisory-lock-without-round")
        };
        if needs_round && !starts_with_round {
            self.context.confirm_leadership(request.supported_term).await?;
        }
        Ok(outcome)
    }
}

/// Waits for a slot, which takes time only during a promotion. The holder of session-level locks
/// can do without one, because the promotion may be waiting for transactions that need its locks.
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
    }
}

fn build_outcome(result: CommandResult) -> Outcome {
    Outcome { result: Some(result), ..Outcome::default() }
}
