//! The side of an interactive transaction that runs on the connection's node.
//!
//! It sends one numbered request at a time. If a request or the lease is lost, the transaction is
//! aborted. Only the first request, which starts over, and the commit command are ever sent again.
//!
//! The leader keeps the connection's transaction and locks only while this node renews their
//! *lease*.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::planted;
use aerodb_engine::sql::HeldAdvisoryLocks;
use aerodb_engine::sql::interpreter::{LockScope, ParameterSpool};
use aerodb_proto::command::Op;
use aerodb_proto::connection_request::Action;
use aerodb_proto::{
    Command, CommitPreparation, ConnectionLock, ConnectionRequest, ConnectionResponse,
    EarlierLocks, InteractiveRequest, IsolationLevel, Outcome, SqlConnectionState, TransactionEnd,
};
use bytes::Bytes;
use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::claims::{LockClaim, LockWatch};
use super::copy_source::CopyRows;
use super::error::TransactionError;
use super::hosted::LeaderReply;
use super::lease::{ConnectionLease, IdleLease, LeaderLink, ObstructionWatch, build_request};
use super::limits::{COMMIT_TIMEOUT, LEADER_WAIT_MAX, RETRY_DELAY};
use crate::base::error::Error;
use crate::base::time::sleep_until_deadline;
use crate::handle::Handle;

/// A cancellation is repeated at this interval, because it can be lost or overtake its request.
const CANCEL_INTERVAL: Duration = Duration::from_millis(100);
/// How long after the leader's last response a follower uses its offered ticket. Later, it first
/// asks for a preparation, whose loss aborts the transaction and leaves no unknown outcome.
const OFFER_AGE_MAX: Duration = Duration::from_millis(100);

/// What can interrupt a statement.
#[derive(Clone, Debug, Default)]
pub struct StatementControl {
    /// Cancels the statement.
    pub cancel: CancellationToken,
    /// The limit of the whole call.
    pub statement_timeout: Option<Duration>,
    /// The limit of each wait for a lock.
    pub lock_timeout: Option<Duration>,
}

impl StatementControl {
    fn start(&self) -> StatementInterrupt {
        StatementInterrupt {
            cancel: self.cancel.clone(),
            deadline: self.statement_timeout.and_then(|time| Instant::now().checked_add(time)),
            lock_timeout_ms: self.lock_timeout.map(|time| time.as_millis() as u64),
        }
    }
}

/// The [`StatementControl`] of a statement that has started. The default never interrupts.
#[derive(Default)]
struct StatementInterrupt {
    cancel: CancellationToken,
    deadline: Option<Instant>,
    lock_timeout_ms: Option<u64>,
}

impl StatementInterrupt {
    async fn wait(&self) {
        self.cancel.run_until_cancelled(sleep_until_deadline(self.deadline)).await;
    }

    fn to_error(&self) -> TransactionError {
        if self.cancel.is_cancelled() {
            TransactionError::Cancelled
        } else {
            TransactionError::StatementTimeout
        }
    }

    /// Waits for the interrupt, and then asks the leader to cancel the lease's last request.
    async fn forward(&self, lease: &ConnectionLease) -> Infallible {
        self.wait().await;
        loop {
            let number = lease.number;
            lease.link.tell(ConnectionRequest { number, ..build_request(Action::Cancel(true)) });
            sleep(CANCEL_INTERVAL).await;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum TransactionStage {
    Idle,
    Open,
    /// The leader no longer has the transaction. Later requests must not start another one, which
    /// would commit without the earlier requests.
    Aborted,
}

/// On whose behalf a connection runs transactions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ConnectionUser {
    DatabaseClient,
    /// The script of an HTTP request, which must not wait for an idle client indefinitely.
    Script,
}

/// How a commit reaches the leader.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CommitRoute {
    /// A request prepares it, and a command commits it. The lease is not reused.
    Prepared,
    /// The same requests for a small transaction on the leader, which keeps its lease.
    Local,
    /// One command with this ticket prepares, commits and ends it.
    Offered(u64),
}

/// A database connection's transaction and session-level locks on the leader. Dropping it releases
/// both. It must be dropped if the future of a request, commit or rollback is.
pub struct LeaderConnection {
    handle: Handle,
    process_id: u32,
    user: ConnectionUser,
    /// Present while the leader has state for this connection.
    lease: Option<ConnectionLease>,
    /// The lease of the previous transaction, if the next one can reuse it.
    idle_lease: Option<IdleLease>,
    /// The fields with these names in the leader's last response.
    offered_ticket: Option<u64>,
    catalog_revision: Option<u64>,
    /// When that response arrived.
    responded_at: Instant,
    stage: TransactionStage,
    /// The scope of the longest-lived advisory lock, as of the leader's last response.
    lock_scope: Option<LockScope>,
    /// Present while the client relies on advisory locks, even if the lease is lost.
    claim: watch::Sender<Option<LockClaim>>,
    /// See [`Self::take_drawn_serials`].
    drawn_serials: BTreeMap<i64, i64>,
    obstruction: ObstructionWatch,
}

impl Handle {
    /// Creates the transaction state of a database connection. Nothing is sent until its first
    /// request. `process_id` identifies it in [`Handle::list_locks`].
    pub fn open_connection(&self, process_id: u32) -> LeaderConnection {
        LeaderConnection {
            handle: self.clone(),
            process_id,
            user: ConnectionUser::DatabaseClient,
            lease: None,
            idle_lease: None,
            offered_ticket: None,
            catalog_revision: None,
            responded_at: Instant::now(),
            stage: TransactionStage::Idle,
            lock_scope: None,
            claim: watch::Sender::default(),
            drawn_serials: BTreeMap::new(),
            obstruction: ObstructionWatch::default(),
        }
    }

    /// Like [`Self::open_connection`], for the script of an HTTP request.
    pub fn open_script_connection(&self, process_id: u32) -> LeaderConnection {
        LeaderConnection { user: ConnectionUser::Script, ..self.open_connection(process_id) }
    }

    /// Offers the rows of a `COPY FROM` to leaders, and keeps them in the empty `spool`.
    pub fn open_copy_rows(&self, spool: ParameterSpool) -> CopyRows {
        CopyRows::open(self.node().clone(), spool)
    }

    /// Lists the locks that are held or awaited in the whole cluster.
    ///
    /// # Errors
    /// If no leader responds within `timeout`.
    pub async fn list_locks(&self, timeout: Duration) -> Result<Vec<ConnectionLock>, Error> {
        Ok(self.describe_transactions(timeout).await?.locks)
    }

    /// Lists the advisory locks for a read to test. Returns `None` if there are too many.
    ///
    /// # Errors
    /// If no leader responds within `timeout`.
    pub async fn list_advisory_locks(
        &self,
        timeout: Duration,
    ) -> Result<Option<HeldAdvisoryLocks>, Error> {
        let response = self.describe_transactions(timeout).await?;
        Ok(HeldAdvisoryLocks::from_list(&response.locks, response.earlier_locks()))
    }

    /// Asks the leader for the `locks` and `written_rows` of all connections.
    ///
    /// # Errors
    /// If no leader responds within `timeout`.
    pub async fn describe_transactions(
        &self,
        timeout: Duration,
    ) -> Result<ConnectionResponse, Error> {
        let mut request = build_request(Action::ListLocks(true));
        let listing = async {
            loop {
                if let Some(link) = LeaderLink::find(self.node())
                    && let Ok(response) = link.ask(link.encode(&mut request)).await
                    && TransactionError::from_wire(response.failure).is_none()
                    && response.earlier_locks() != EarlierLocks::Revoking
                {
                    return response;
                }
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::time::timeout(timeout, listing).await.map_err(|_| Error::NoLeader)
    }
}

impl LeaderConnection {
    /// Returns the observer of the waits that this connection's transactions cause.
    pub fn watch_obstruction(&self) -> &ObstructionWatch {
        &self.obstruction
    }

    /// Whether a transaction is open on the leader, as of its last response.
    pub fn is_in_transaction(&self) -> bool {
        self.stage == TransactionStage::Open
    }

    /// On a follower, the leader's catalog revision after the latest request of a writing
    /// transaction.
    pub fn find_catalog_revision(&self) -> Option<u64> {
        if self.is_in_transaction() { self.catalog_revision } else { None }
    }

    /// Whether this node is a leader that has heard from a quorum within an election timeout.
    pub fn is_on_recent_leader(&self) -> bool {
        let node = self.handle.node();
        let Some(age) = node.quorum_age() else { return false };
        age < node.options.election_min || planted!("parse-without-round")
    }

    /// Whether the connection has acquired session-level locks and not released them.
    pub fn holds_session_locks(&self) -> bool {
        self.lock_scope == Some(LockScope::Session)
    }

    /// The last values that a request drew for temporary tables before its wait for a lock failed,
    /// by counter ID.
    pub fn take_drawn_serials(&mut self) -> BTreeMap<i64, i64> {
        std::mem::take(&mut self.drawn_serials)
    }

    /// Returns the observer of the locks that [`Self::claim_locks`] claims.
    pub fn watch_locks(&self) -> LockWatch {
        LockWatch(self.claim.subscribe())
    }

    /// Must be called before the client sees the result of a statement. If the connection holds
    /// advisory locks, no leader then grants them to others until their loss has been reported.
    ///
    /// # Errors
    /// If the locks are already lost.
    pub fn claim_locks(&mut self) -> Result<(), TransactionError> {
        let Some(scope) = self.lock_scope else { return Ok(()) };
        if self.find_claimed_scope() == Some(scope) {
            self.set_committing(false);
            return Ok(());
        }
        let Some(claim) = self.lease.as_ref().and_then(|lease| lease.claim(scope)) else {
            return Err(self.abandon_lease(TransactionError::Lost));
        };
        self.claim.send_replace(Some(claim));
        Ok(())
    }

    fn find_claimed_scope(&self) -> Option<LockScope> {
        self.claim.borrow().as_ref().map(|claim| claim.scope)
    }

    fn set_committing(&self, is_committing: bool) {
        self.claim.send_if_modified(|claim| {
            claim.as_mut().map(|claim| claim.is_committing = is_committing).is_some()
        });
    }

    fn end_claim(&self) {
        self.claim.send_if_modified(|claim| claim.take().is_some());
    }

    /// Stops relying on the advisory locks of a transaction that is ending. A commit thus survives
    /// a failover, and is never reported as rolled back.
    fn give_up_transaction_locks(&mut self) {
        self.lock_scope.take_if(|scope| *scope == LockScope::Transaction);
        if self.find_claimed_scope() != self.lock_scope {
            self.end_claim();
        }
    }

    /// Runs `request`. If no transaction is open, it begins one at the level `isolation`.
    ///
    /// # Errors
    /// If the request is interrupted or the transaction is lost. A SQL error is in the outcome.
    pub async fn run_request(
        &mut self,
        interactive: InteractiveRequest,
        isolation: IsolationLevel,
        control: &StatementControl,
    ) -> Result<Outcome, TransactionError> {
        let interrupt = control.start();
        let mut request = build_request(Action::Interactive(interactive));
        let result = if self.stage == TransactionStage::Idle {
            request.begin = Some(isolation.into());
            request.lifts_time_limits = true;
            request.is_script = self.user == ConnectionUser::Script;
            self.begin(&mut Arc::new(request), &interrupt).await
        } else {
            self.send_interactive(&mut Arc::new(request), &interrupt).await
        };
        self.drop_unused_lease();
        result
    }

    /// Commits the open transaction, at most once. `command` supplies everything but the operation.
    /// The transaction ends in any case.
    ///
    /// # Errors
    /// If the transaction is lost or its outcome is unknown. A refusal is in the outcome.
    pub async fn commit(
        &mut self,
        command: Command,
        control: &StatementControl,
    ) -> Result<Outcome, TransactionError> {
        let command = Arc::new(command);
        let route = self.choose_commit_route(&command, control);
        self.give_up_transaction_locks();
        let result = if let CommitRoute::Offered(ticket) = route {
            self.submit_commit(command, ticket).await
        } else {
            self.prepare_and_commit(command, &control.start()).await
        };
        // Dropping the lease ends the transaction on the leader. If the lease stays, the
        // transaction must end explicitly.
        if self.holds_session_locks() || route == CommitRoute::Local {
            self.send_end(TransactionEnd::default()).await;
        }
        if route != CommitRoute::Prepared && result.as_ref().is_ok_and(|outcome| outcome.changed) {
            self.idle_lease = self.lease.take().map(IdleLease::new);
        }
        self.stage = TransactionStage::Idle;
        self.drop_unused_lease();
        result
    }

    fn choose_commit_route(&self, command: &Command, control: &StatementControl) -> CommitRoute {
        let (Some(lease), Some(ticket)) = (&self.lease, self.offered_ticket) else {
            return CommitRoute::Prepared;
        };
        if lease.ended.is_cancelled() || self.lock_scope.is_some() || command.audit.is_some() {
            CommitRoute::Prepared
        } else if lease.link.is_local() {
            CommitRoute::Local
        } else if control.lock_timeout.is_some() || self.responded_at.elapsed() > OFFER_AGE_MAX {
            // A command cannot carry `lock_timeout`.
            CommitRoute::Prepared
        } else {
            CommitRoute::Offered(ticket)
        }
    }

    /// Rolls back the transaction, if there is one.
    pub async fn roll_back(&mut self) {
        if self.stage != TransactionStage::Idle {
            self.end_transaction(TransactionEnd::default()).await;
        }
    }

    /// Rolls back, and releases all session-level locks.
    pub async fn release_session_locks(&mut self) {
        self.lock_scope = None;
        self.end_transaction(TransactionEnd { releases_session_locks: true }).await;
    }

    /// Sends the first request of a transaction. If its leader is lost, the client has seen nothing
    /// yet, so the transaction starts again on the next leader.
    async fn begin(
        &mut self,
        request: &mut Arc<ConnectionRequest>,
        interrupt: &StatementInterrupt,
    ) -> Result<Outcome, TransactionError> {
        let mut time_left = LEADER_WAIT_MAX;
        loop {
            self.handle.node().check_fence()?;
            if !self.holds_session_locks() {
                let resumed = self.idle_lease.take().and_then(IdleLease::resume);
                let node = self.handle.node();
                let start = |link| ConnectionLease::start(link, self.obstruction.clone());
                self.lease = resumed.or_else(|| LeaderLink::find(node).map(start));
            }
            let began = Instant::now();
            let result = self.send_interactive(request, interrupt).await;
            // No earlier request can have been lost, so a new transaction may begin.
            if self.stage == TransactionStage::Aborted {
                self.stage = TransactionStage::Idle;
            }
            if !matches!(result, Err(TransactionError::Lost)) {
                return result;
            }
            if tokio::time::timeout(RETRY_DELAY, interrupt.wait()).await.is_ok() {
                return Err(interrupt.to_error());
            }
            // A long attempt has waited for a lock, not for a leader, so only a part of it counts
            // against the time limit.
            let spent = began.elapsed().min(LEADER_WAIT_MAX / 2);
            time_left = time_left.checked_sub(spent).ok_or(Error::NoLeader)?;
        }
    }

    async fn send_interactive(
        &mut self,
        request: &mut Arc<ConnectionRequest>,
        interrupt: &StatementInterrupt,
    ) -> Result<Outcome, TransactionError> {
        let reply = self.exchange(request, interrupt).await?;
        self.read_outcome(reply).await
    }

    /// Has the leader check the transaction, and submits the returned ticket as a write. There is
    /// no ticket if the check fails or the transaction has written nothing.
    async fn prepare_and_commit(
        &mut self,
        mut command: Arc<Command>,
        interrupt: &StatementInterrupt,
    ) -> Result<Outcome, TransactionError> {
        let preparation = CommitPreparation { audit: Arc::make_mut(&mut command).audit.take() };
        let mut request = Arc::new(build_request(Action::PrepareCommit(preparation)));
        let reply = self.exchange(&mut request, interrupt).await?;
        match reply.response.commit_ticket {
            Some(ticket) => self.submit_commit(command, ticket).await,
            None => self.read_outcome(reply).await,
        }
    }

    async fn submit_commit(
        &mut self,
        mut command: Arc<Command>,
        ticket: u64,
    ) -> Result<Outcome, TransactionError> {
        Arc::make_mut(&mut command).op = Some(Op::CommitTransaction(ticket));
        self.set_committing(true);
        let node = self.handle.node();
        let metrics = &node.upkeep.metrics.transactions;
        match node.submit_write(command, Instant::now() + COMMIT_TIMEOUT).await {
            Ok((outcome, _)) => {
                metrics.committed.inc_by(u64::from(outcome.changed));
                Ok(outcome)
            }
            Err(Error::OutcomeUnknown) => Err(TransactionError::OutcomeUnknown),
            // Every other error means that no attempt has reached the log.
            Err(_) => {
                metrics.lost.inc();
                Err(TransactionError::Lost)
            }
        }
    }

    /// Waits for the leader, so that the locks are free when the client continues.
    async fn end_transaction(&mut self, end: TransactionEnd) {
        self.send_end(end).await;
        self.drop_unused_lease();
    }

    async fn send_end(&mut self, end: TransactionEnd) {
        self.give_up_transaction_locks();
        self.stage = TransactionStage::Idle;
        let mut request = Arc::new(build_request(Action::EndTransaction(end)));
        // A failure ends the lease, which rolls back too.
        drop(self.exchange(&mut request, &StatementInterrupt::default()).await);
    }

    /// Returns the outcome of `reply`. If it is encoded, fetches its remaining pages first.
    async fn read_outcome(&mut self, reply: LeaderReply) -> Result<Outcome, TransactionError> {
        if let Some(outcome) = reply.outcome {
            return Ok(outcome);
        }
        let mut response = reply.response;
        let mut encoded = response.page.to_vec();
        while response.has_more_pages {
            let mut request = Arc::new(build_request(Action::FetchPage(true)));
            response = self.exchange(&mut request, &StatementInterrupt::default()).await?.response;
            encoded.extend_from_slice(&response.page);
        }
        Outcome::decode(Bytes::from(encoded))
            .map_err(|_| self.abandon_lease(TransactionError::Lost))
    }

    /// Sends the next ordered request, and adopts the state that the leader reports.
    async fn exchange(
        &mut self,
        request: &mut Arc<ConnectionRequest>,
        interrupt: &StatementInterrupt,
    ) -> Result<LeaderReply, TransactionError> {
        let reply = self.ask(request, interrupt).await;
        let reply = reply.map_err(|error| self.abandon_lease(error))?;
        let response = &reply.response;
        self.offered_ticket = response.offered_ticket;
        self.catalog_revision = response.catalog_revision;
        self.responded_at = Instant::now();
        let failure = TransactionError::from_wire(response.failure);
        if failure == Some(TransactionError::Lost) {
            return Err(self.abandon_lease(TransactionError::Lost));
        }
        self.lock_scope = if response.holds_session_locks {
            Some(LockScope::Session)
        } else if response.holds_transaction_locks && response.is_in_transaction {
            Some(LockScope::Transaction)
        } else {
            None
        };
        if self.lock_scope.is_none() {
            self.end_claim();
        }
        if response.is_in_transaction {
            self.stage = TransactionStage::Open;
        } else if self.is_in_transaction() {
            self.stage = TransactionStage::Aborted;
        }
        if failure.is_some()
            && let Ok(changes) = SqlConnectionState::decode(response.page.clone())
        {
            self.drawn_serials = changes.serial_values;
        }
        match failure {
            None => Ok(reply),
            Some(TransactionError::Cancelled) => Err(interrupt.to_error()),
            Some(error) => Err(error),
        }
    }

    /// Numbers and sends `request`, and forwards any interrupt while it awaits the response.
    async fn ask(
        &mut self,
        request: &mut Arc<ConnectionRequest>,
        interrupt: &StatementInterrupt,
    ) -> Result<LeaderReply, TransactionError> {
        let lease = self.lease.as_mut().ok_or(TransactionError::Lost)?;
        lease.number += 1;
        let lease = &*lease;
        let header = Arc::make_mut(request);
        header.number = lease.number;
        header.process_id = self.process_id;
        header.lock_timeout_ms = interrupt.lock_timeout_ms;
        lease.link.address(header);
        tokio::select! {
            biased;
            () = lease.ended.cancelled() => Err(TransactionError::Lost),
            reply = lease.link.ask_ordered(request) => reply,
            never = interrupt.forward(lease) => match never {},
        }
    }

    /// Gives up everything on the leader because of `cause`, and returns the error to report.
    fn abandon_lease(&mut self, cause: TransactionError) -> TransactionError {
        if let Some(lease) = &self.lease {
            lease.ended.cancel();
        }
        // With a claim, the leader keeps the locks until the client has been told.
        if self.find_claimed_scope().is_none() {
            self.lease = None;
            self.give_up_transaction_locks();
        }
        if self.is_in_transaction() {
            self.stage = TransactionStage::Aborted;
            self.handle.node().upkeep.metrics.transactions.lost.inc();
        }
        if self.holds_session_locks() { TransactionError::LocksLost } else { cause }
    }

    fn drop_unused_lease(&mut self) {
        if !self.is_in_transaction() && self.lock_scope.is_none() {
            self.lease = None;
        }
    }
}
