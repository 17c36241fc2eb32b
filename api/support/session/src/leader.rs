//! The part of a transaction that is on the leader: its requests, savepoints and commit.
//!
//! A transaction starts on the leader with its first write or lock. A request within it, usually a
//! statement, returns a nested result: the outer error means that it was interrupted or the
//! transaction was lost, and the inner one that the leader rejected it, as for a constraint
//! violation.
//!
//! `self.leader` is the session's connection to the leader, and `self.transaction.leader` records
//! that the transaction has started there. If the record exists but the connection is no longer in
//! a transaction, the transaction was lost, as in a failover.

use std::time::Duration;

use aerodb_api_core::sql::read_sql_outcome;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_proto::interactive_request::Action;
use aerodb_proto::savepoint_change::Change;
use aerodb_proto::{Command, InteractiveRequest, Outcome, SavepointChange, SqlResults};
use aerodb_raft::{StatementControl, TransactionError};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ConnectionSettings, SqlError, SqlResult};
use futures::FutureExt;
use tokio::time::Instant;

use crate::interrupt::FailoverRetries;
use crate::queries::BoundQuery;
use crate::{DatabaseSession, ScriptCommit, convert_problem};

/// The interval of the empty requests that detect a lost transaction.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// The session's record of its transaction on the leader. `SAVEPOINT` and `RELEASE` cost no round
/// trip when they run, because they are sent only before the next request.
pub(crate) struct LeaderTransaction {
    /// The number of savepoints on the leader.
    sent_savepoints: usize,
    /// How many of the leader's savepoints are still open in the session.
    kept_savepoints: usize,
    pub(crate) last_request: Instant,
    /// The settings that the leader is known to have. Every request resets this, because a failure
    /// or a rollback can restore earlier ones there.
    pub(crate) settings: Option<ConnectionSettings>,
}

impl LeaderTransaction {
    /// Records that only the first `depth` savepoints remain open.
    pub(crate) fn release_savepoints(&mut self, depth: usize) {
        self.kept_savepoints = self.kept_savepoints.min(depth);
    }
}

impl DatabaseSession {
    /// Completes when the client loses its advisory locks, whatever the session is doing. The
    /// client must receive the error before the session is dropped, which lets others take them.
    pub fn watch_locks(&self) -> impl Future<Output = SqlError> + use<> {
        let loss = self.leader.watch_locks().wait_for_loss();
        loss.map(|error| SqlError::new(error.sqlstate(), error.to_string()))
    }

    /// Starts to watch the advisory locks that the client is about to learn of. Fails if they are
    /// already lost.
    pub(crate) fn claim_locks(&mut self) -> SqlResult<()> {
        // The sender of a script does nothing that its locks could protect.
        if self.is_closed || self.script.is_some() {
            return Ok(());
        }
        self.leader.claim_locks().map_err(|error| self.report_leader_error(&error))
    }

    /// Runs `action` in the transaction, which starts on the leader if it has not yet. The inner
    /// error is the leader's refusal.
    pub(crate) async fn attempt_request(
        &mut self,
        action: Action,
    ) -> SqlResult<Result<SqlResults, Problem>> {
        let request = InteractiveRequest { action: Some(action), ..InteractiveRequest::default() };
        self.send_action(request).await.map_err(|error| self.report_leader_error(&error))
    }

    /// Like [`Self::attempt_request`], but returns both kinds of failure as a SQL error.
    pub(crate) async fn run_request(&mut self, action: Action) -> SqlResult<SqlResults> {
        self.run_hinted_request(InteractiveRequest { action: Some(action), ..Default::default() })
            .await
    }

    /// Like [`Self::run_request`], for a request that also says what kind of statement it has.
    pub(crate) async fn run_hinted_request(
        &mut self,
        request: InteractiveRequest,
    ) -> SqlResult<SqlResults> {
        let sent =
            self.send_action(request).await.map_err(|error| self.report_leader_error(&error))?;
        sent.map_err(|problem| self.report_problem(&problem))
    }

    /// Sends the savepoints that were created or released since the last request, and then
    /// `request`.
    async fn send_action(
        &mut self,
        request: InteractiveRequest,
    ) -> Result<Result<SqlResults, Problem>, TransactionError> {
        let depth = self.transaction.savepoints.len();
        let leader = self.transaction.leader.as_ref();
        let kept = leader.map_or(0, |leader| leader.kept_savepoints);
        let has_released = leader.is_some_and(|leader| leader.sent_savepoints > kept);
        let mut changes = Vec::new();
        if has_released {
            // This releases the savepoint at index `kept` and all later ones.
            changes.push(Change::Release(kept as u32));
        }
        changes.extend((kept..depth).map(|_| Change::Create(true)));
        // Savepoint changes get a separate request that cannot be cancelled. Otherwise the session
        // could not know whether the leader had applied them.
        if !changes.is_empty()
            && let Err(problem) = self.send_savepoints(changes, depth).await?
        {
            return Ok(Err(problem));
        }
        let control = self.build_control();
        self.send_request(request, &control).await
    }

    /// Makes `changes`, after which the leader has `depth` savepoints.
    async fn send_savepoints(
        &mut self,
        changes: Vec<Change>,
        depth: usize,
    ) -> Result<Result<SqlResults, Problem>, TransactionError> {
        let savepoints = changes.into_iter().map(|it| SavepointChange { change: Some(it) });
        let request = InteractiveRequest { savepoints: savepoints.collect(), ..Default::default() };
        let had_begun = self.transaction.leader.is_some();
        let result = self.send_request(request, &StatementControl::default()).await;
        if let (Ok(Ok(_)), Some(leader)) = (&result, &mut self.transaction.leader) {
            leader.sent_savepoints = depth;
            leader.kept_savepoints = depth;
        } else if had_begun && self.leader.is_in_transaction() {
            // The leader's savepoints are unknown, so none can be trusted.
            self.transaction.savepoints.clear();
        } else if !had_begun {
            // The leader has no earlier work to lose, so the next request can start afresh.
            self.roll_back_on_leader().await;
        }
        result
    }

    /// Sends one request with the login's identity, and records whether it started the transaction.
    async fn send_request(
        &mut self,
        request: InteractiveRequest,
        control: &StatementControl,
    ) -> Result<Result<SqlResults, Problem>, TransactionError> {
        let mode = self.script.as_ref().map(|it| it.mode.to_wire()).unwrap_or_default().into();
        let request = InteractiveRequest { caller: Some(self.caller.identity()), mode, ..request };
        let isolation = self.isolation();
        if let Some(leader) = &mut self.transaction.leader {
            leader.settings = None;
        }
        // On the leader, this task changes the shared lock table, so a panic must stop the node.
        let result = panics::of_cluster(self.leader.run_request(request, isolation, control)).await;
        let last_request = Instant::now();
        let begun = LeaderTransaction {
            sent_savepoints: 0,
            kept_savepoints: 0,
            last_request,
            settings: None,
        };
        if self.leader.is_in_transaction() {
            self.transaction.leader.get_or_insert(begun).last_request = last_request;
        }
        result.map(|outcome| self.read_outcome(outcome))
    }

    fn read_outcome(&self, outcome: Outcome) -> Result<SqlResults, Problem> {
        read_sql_outcome(&self.state, &self.caller, outcome)
    }

    /// Collects the cancellation token and the timeouts of the running statement.
    fn build_control(&self) -> StatementControl {
        let lock_timeout = self.variables.settings.read_timeout("lock_timeout");
        StatementControl {
            cancel: self.interrupt.cancel.clone(),
            statement_timeout: self.interrupt.time_left(),
            lock_timeout: lock_timeout.or(self.script.as_ref().map(|it| it.lock_wait_max)),
        }
    }

    /// Undoes what the leader has done since the savepoint at `depth`.
    pub(crate) async fn restore_leader_savepoint(&mut self, depth: usize) -> SqlResult<()> {
        let Some(leader) = &self.transaction.leader else { return Ok(()) };
        if !self.leader.is_in_transaction() {
            return Err(self.report_leader_error(&TransactionError::Lost));
        }
        // The savepoint was never sent, so the leader has run no statement since it was created.
        if depth >= leader.kept_savepoints {
            return Ok(());
        }
        match self.send_savepoints(vec![Change::RollBackTo(depth as u32)], depth + 1).await {
            Ok(result) => result.map(drop).map_err(|problem| self.report_problem(&problem)),
            Err(error) => Err(self.report_leader_error(&error)),
        }
    }

    /// Sends an empty request, which fails if the leader no longer has the transaction.
    pub(crate) async fn confirm_transaction(&mut self) -> SqlResult<()> {
        match self.send_request(InteractiveRequest::default(), &StatementControl::default()).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(problem)) => {
                // The leader has rolled back to a savepoint that the session may have released.
                self.transaction.savepoints.clear();
                let error = self.report_problem(&problem);
                self.transaction.refusal = Some(error.clone());
                Err(error)
            }
            Err(error) => Err(self.report_leader_error(&error)),
        }
    }

    /// Sends an empty request if one is due. An error is dropped here, because the next request or
    /// the commit reports it.
    pub(crate) async fn keep_transaction_alive(&mut self) {
        let leader = self.transaction.leader.as_ref();
        if leader.is_some_and(|leader| leader.last_request.elapsed() >= KEEPALIVE_INTERVAL) {
            let _ = Box::pin(self.confirm_transaction()).await;
        }
    }

    /// Runs the pending deferred triggers. A request without statements tells the leader to do so.
    pub(crate) async fn fire_deferred_triggers(&mut self) -> SqlResult<()> {
        if self.transaction.effects.has_deferred_triggers {
            let mut request = self.build_request(&BoundQuery::default());
            request.statements.clear();
            self.send_segments("").await?;
            // A deferred trigger fires in the mode of the statement that has queued it.
            request.settings.clear();
            let mut results = self.run_request(Action::Run(request)).await?;
            self.fetch_segments(&mut results).await?;
            self.accept_results(results)?;
            self.transaction.effects.has_deferred_triggers = false;
        }
        Ok(())
    }

    /// Commits with the audit entry of the transaction's definitions.
    pub(crate) async fn commit_on_leader(&mut self) -> SqlResult<()> {
        let definitions = self.transaction.effects.definitions.as_ref();
        let audit = definitions.map(|staged| staged.build_audit_entry()).transpose();
        let audit = audit.map_err(|problem| convert_problem(&problem))?;
        self.submit_commit(Command { audit, ..Command::default() }).await.map(drop)
    }

    /// Fires the deferred triggers, commits with `header`, and waits for the index builds that this
    /// starts.
    pub(crate) async fn submit_commit(&mut self, header: Command) -> SqlResult<ScriptCommit> {
        self.check_usable()?;
        self.fire_deferred_triggers().await?;
        let definitions = self.transaction.effects.definitions.clone();
        let command = Command {
            caller: Some(self.caller.identity()),
            // The leader takes an automatic snapshot if the change is destructive.
            snapshot_first: true,
            ..header
        };
        let control = self.build_control();
        let committed = panics::of_cluster(self.leader.commit(command, &control)).await;
        let outcome = committed.map_err(|error| self.report_leader_error(&error))?;
        let revision = outcome.revision;
        let results =
            self.read_outcome(outcome).map_err(|problem| self.report_problem(&problem))?;
        self.transaction.leader = None;
        self.has_committed = true;
        if let Some(staged) = definitions {
            // The transaction has committed, so an interrupt only ends the wait.
            let warnings = self.interrupt.guard(staged.wait_for_builds(revision)).await;
            self.notices.extend(warnings.unwrap_or_default());
        }
        self.wait_for_own_notifications(revision).await;
        Ok(ScriptCommit { revision, results })
    }

    pub(crate) async fn roll_back_on_leader(&mut self) {
        if self.transaction.leader.take().is_some() {
            Box::pin(panics::of_cluster(self.leader.roll_back())).await;
        }
    }

    /// Rolls back and pauses before an autocommit statement is retried after a failover. Returns
    /// `error` if it has another cause, or the time for retries has run out.
    pub(crate) async fn prepare_retry(
        &mut self,
        error: SqlError,
        retries: &mut FailoverRetries,
    ) -> SqlResult<()> {
        // SQL can raise this code too, but that leaves the transaction open.
        let is_lost =
            error.code == sqlstate::SERIALIZATION_FAILURE && !self.leader.is_in_transaction();
        if !is_lost || self.is_closed || !retries.pause(&self.interrupt).await? {
            return Err(error);
        }
        self.roll_back_on_leader().await;
        self.transaction.effects.definitions = None;
        self.transaction.effects.has_deferred_triggers = false;
        Ok(())
    }
}
