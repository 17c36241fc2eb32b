//! Runs the transactions of *scripts*: the SQL that an HTTP request or a migration file sends as a
//! whole.
//!
//! Their sender sees nothing before a commit. A transaction can therefore choose the cheapest
//! [`ScriptMode`] for its statements, and run again after a conflict or a failover.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction::contains_word;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::budget;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::route::begin_stage;
use aerodb_engine::StateView;
use aerodb_proto::interactive_request::Action;
use aerodb_proto::{
    Command, FEATURE_LEVEL_12, IsolationLevel, SqlResults, SqlTransaction, TransactionMode,
};
use aerodb_sql::{SessionCommand, SqlError, SqlResult, SqlValue};
use aerodb_telemetry::stages::RequestStage;
use tokio_util::sync::CancellationToken;

use crate::planners::{DefinitionService, StagedDefinitions};
use crate::queries::{BoundQuery, CommandOutcome};
use crate::script_failures::{FailureCause, ScriptError};
use crate::script_host::{ListedScript, ScriptHost, find_script_host};
use crate::statement::StatementAction;
use crate::{DatabaseSession, SessionOptions, SessionStatement, StatementDescription};

/// How often a transaction runs before a conflict or a failover fails it.
const ATTEMPTS_MAX: u32 = 8;
/// The pause before the next attempt grows by this much.
const RETRY_PAUSE_STEP: Duration = Duration::from_millis(20);

/// What a script may do. No statement can change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScriptAccess {
    /// Only read.
    ReadOnly,
    /// Whatever its caller may.
    ReadWrite,
}

/// How a transaction stays serializable.
#[derive(Clone)]
pub enum ScriptMode {
    /// It only reads this state, on this node.
    Snapshot(Arc<StateView>),
    /// The leader validates its reads.
    Validated,
    /// It has only definitions, which lock their tables.
    Definitions,
    /// It blocks the writers of every table that it reads, so that they cannot fail it again.
    Locking,
}

/// What the statements of a transaction need, from the least to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StatementNeed {
    /// A snapshot.
    Snapshot,
    /// The leader, where they can run as one command.
    Command,
    /// An open transaction on the leader.
    Transaction,
}

/// The attempts to commit one transaction.
pub struct ScriptAttempts {
    mode: ScriptMode,
    count: u32,
    /// Whether earlier transactions have left advisory locks, which must last.
    has_earlier_locks: bool,
}

/// A transaction that has committed on the leader.
pub struct ScriptCommit {
    /// Its revision.
    pub revision: u64,
    /// The results that the leader has returned.
    pub results: SqlResults,
}

/// What a session has if it belongs to a script.
pub(crate) struct ScriptState {
    host: Arc<dyn ScriptHost>,
    /// Present from the first transaction on the leader.
    listed: Option<Box<dyn ListedScript>>,
    pub(crate) access: ScriptAccess,
    pub(crate) mode: ScriptMode,
    /// Limits each wait for a lock, unless `lock_timeout` is set, because others queue behind it.
    pub(crate) lock_wait_max: Duration,
    /// Whether the running statement loads rows as under `DISABLE TRIGGER ALL`.
    pub(crate) is_loading: bool,
    /// The cause of the latest error, which has more details than its SQL form.
    pub(crate) failure: Option<ScriptError>,
}

impl ScriptMode {
    pub(crate) fn isolation(&self) -> IsolationLevel {
        match self {
            Self::Snapshot(_) | Self::Validated => IsolationLevel::Serializable,
            Self::Definitions | Self::Locking => IsolationLevel::ReadCommitted,
        }
    }

    pub(crate) fn to_wire(&self) -> TransactionMode {
        match self {
            Self::Locking => TransactionMode::LockingScript,
            Self::Snapshot(_) | Self::Validated | Self::Definitions => TransactionMode::Script,
        }
    }

    pub(crate) fn is_on_leader(&self) -> bool {
        !matches!(self, Self::Snapshot(_))
    }
}

impl DatabaseSession {
    /// Starts the session of a script, in the time zone of the database in `view`.
    pub async fn open_for_script(
        state: &ApiState,
        caller: &Caller,
        view: &StateView,
        definitions: Arc<dyn DefinitionService>,
        access: ScriptAccess,
    ) -> Result<Self, Problem> {
        let host = find_script_host(state)?;
        let zone = view.sql_schema().default_zone_name();
        let parameters = [("timezone", zone), ("default_transaction_isolation", "serializable")];
        let options = SessionOptions {
            state: state.clone(),
            caller: caller.clone(),
            definitions,
            activity: host.view_activity(state, caller),
            process_id: 0,
            parameters: parameters.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            memory: host.open_quota(state, caller),
        };
        let mut session = Self::open(options).await.map_err(|it| ScriptError::from(it).problem)?;
        session.leader = state.handle().open_script_connection(0);
        session.script = Some(Box::new(ScriptState {
            host,
            listed: None,
            access,
            mode: ScriptMode::Validated,
            lock_wait_max: state.live_limits().request_time_max(),
            is_loading: false,
            failure: None,
        }));
        session.require_catch_up();
        Ok(session)
    }

    fn script(&mut self) -> &mut ScriptState {
        self.script.as_mut().expect("only scripts call this")
    }

    /// Replaces the request timeout as the limit of each wait for a lock.
    pub fn limit_lock_waits(&mut self, time_max: Duration) {
        self.script().lock_wait_max = time_max;
    }

    /// Sets whether the following statements load rows as under `DISABLE TRIGGER ALL`.
    pub fn set_loading(&mut self, is_loading: bool) {
        self.script().is_loading = is_loading;
    }

    /// Shows `query` in `pg_stat_activity`. Returns the token with which operators stop the script.
    pub fn announce_statement(&mut self, query: &str) -> CancellationToken {
        let now_ms = self.state.now_ms();
        let script = self.script();
        script.failure = None;
        script.listed.as_ref().map(|it| it.begin_statement(query, now_ms)).unwrap_or_default()
    }

    /// Lets operators and timeouts interrupt what the session does next outside a statement.
    fn allow_interrupts(&mut self) {
        let script = self.script();
        script.failure = None;
        let cancel = script.listed.as_ref().map(|it| it.cancellation()).unwrap_or_default();
        self.interrupt = self.build_interrupt(&cancel);
    }

    /// Converts the error that the session has just returned.
    pub fn explain_error(&mut self, error: SqlError) -> ScriptError {
        self.script().failure.take().unwrap_or_else(|| error.into())
    }

    /// Finds what `statement` needs. One that is invalid fails wherever it runs.
    pub async fn find_need(
        &self,
        view: &StateView,
        statement: &SessionStatement,
        description: Option<&StatementDescription>,
    ) -> StatementNeed {
        let StatementAction::Command(SessionCommand::Query(verb)) = statement.action else {
            return StatementNeed::Transaction;
        };
        let types = description.map(|it| it.parameters.as_slice()).unwrap_or_default();
        let details = description.map(|it| it.declared_parameters.as_slice()).unwrap_or_default();
        let text = statement.text();
        self.find_query_need(view, &BoundQuery { verb, text, types, details, ..Default::default() })
            .await
    }

    /// Tries to commit `statements` as one command, which `header` completes. Returns `None` if
    /// they need a transaction. Only a single statement can have parameters.
    pub async fn commit_as_command(
        &mut self,
        statements: &[Arc<SessionStatement>],
        description: Option<&StatementDescription>,
        values: &[SqlValue],
        header: &Command,
    ) -> Result<Option<ScriptCommit>, ScriptError> {
        let Some((last, leading)) = statements.split_last() else { return Ok(None) };
        // An older leader runs only one statement, and an older node cannot return the stored rows.
        let may_store_rows =
            header.idempotency.is_some() && contains_word(last.text(), "returning");
        let needs_level_12 = !leading.is_empty() || may_store_rows;
        if !self.can_submit_command()
            || self.is_read_only()
            || (needs_level_12 && self.state.feature_level() < FEATURE_LEVEL_12)
            || (!leading.is_empty() && self.variables.temporary_functions.count_bytes() > 0)
        {
            return Ok(None);
        }
        self.state.acquire_write()?;
        self.allow_interrupts();
        self.check_row_security()?;
        let query = BoundQuery {
            text: last.text(),
            statement: Some(last),
            types: description.map(|it| it.parameters.as_slice()).unwrap_or_default(),
            details: description.map(|it| it.declared_parameters.as_slice()).unwrap_or_default(),
            values,
            ..BoundQuery::default()
        };
        let build = |session: &Self| {
            let mut request = session.build_request(&query);
            request.statements.splice(..0, leading.iter().map(|it| it.text().to_owned()));
            (request, header.clone())
        };
        let outcome = self.submit_command(build).await.map_err(|it| self.explain_error(it))?;
        let CommandOutcome::Committed { revision, results } = outcome else { return Ok(None) };
        let last = Vec::from_iter(results.results.last().cloned());
        self.accept_results(SqlResults { results: last, ..SqlResults::default() })?;
        self.variables.settings.end_transaction();
        Ok(Some(ScriptCommit { revision, results }))
    }

    /// Returns the attempts of the next transaction, the first of which runs in `mode`.
    pub fn start_attempts(&self, mode: ScriptMode) -> ScriptAttempts {
        ScriptAttempts { mode, count: 0, has_earlier_locks: self.leader.holds_session_locks() }
    }

    /// Begins the next attempt. This node must have applied the script's earlier transactions.
    pub async fn begin_attempt(
        &mut self,
        attempts: &mut ScriptAttempts,
    ) -> Result<(), ScriptError> {
        attempts.count += 1;
        if attempts.mode.is_on_leader() && self.script().listed.is_none() {
            let state = self.state.clone();
            let listed = self.script().host.list_script(&state);
            self.process_id = listed.process_id();
            self.leader = state.handle().open_script_connection(self.process_id.cast_unsigned());
            self.script().listed = Some(listed);
        }
        self.script().mode = attempts.mode.clone();
        self.allow_interrupts();
        self.begin_statement(false);
        self.transaction.is_block = true;
        match &attempts.mode {
            ScriptMode::Snapshot(view) => self.transaction.snapshot = Some(view.clone()),
            // An overloaded node still accepts definitions, which may be what relieves it.
            ScriptMode::Definitions => {}
            ScriptMode::Validated => self.state.acquire_write()?,
            ScriptMode::Locking => {
                // Such transactions take turns, because their table locks would often deadlock.
                self.run_request(Action::LockCatalog(true))
                    .await
                    .map_err(|it| self.explain_error(it))?;
            }
        }
        Ok(())
    }

    /// Rolls back after `error`, and returns it unless another attempt can succeed.
    pub async fn prepare_attempt(
        &mut self,
        attempts: &mut ScriptAttempts,
        error: ScriptError,
    ) -> Result<(), ScriptError> {
        self.roll_back().await;
        let can_retry = match error.cause {
            FailureCause::Contention => attempts.mode.is_on_leader(),
            FailureCause::Failover => !attempts.has_earlier_locks,
            FailureCause::LockTimeout | FailureCause::Other => false,
        };
        if !can_retry || attempts.count == ATTEMPTS_MAX {
            return Err(error);
        }
        if !attempts.has_earlier_locks {
            self.release_locks().await;
        }
        if error.cause == FailureCause::Contention && self.state.feature_level() >= FEATURE_LEVEL_12
        {
            attempts.mode = ScriptMode::Locking;
        }
        self.is_closed = false;
        self.notices.clear();
        tokio::time::sleep(RETRY_PAUSE_STEP * (attempts.count - 1)).await;
        Ok(())
    }

    /// Plans consecutive definitions together, and stages them.
    pub async fn define(&mut self, tag: &str, texts: Vec<String>) -> Result<(), ScriptError> {
        self.allow_interrupts();
        let defining = async {
            self.check_usable()?;
            self.authorize_definition(tag)?;
            let planned = self.plan_definitions(texts).await?;
            self.stage_definition(planned).await
        };
        Box::pin(defining).await.map_err(|it| self.explain_error(it))
    }

    /// Runs an `operation` that the caller has planned on the committed catalog.
    pub async fn run_planned(&mut self, operation: SqlTransaction) -> Result<(), ScriptError> {
        self.allow_interrupts();
        let action = Action::Define(self.add_settings(operation));
        self.run_request(action).await.map(drop).map_err(|it| self.explain_error(it))
    }

    /// Ends what lasts only until a `COMMIT`, for one within a migration file, which commits
    /// nothing.
    pub fn end_inner_transaction(&mut self) {
        self.variables.settings.end_transaction();
        self.variables.temporary_tables.commit();
        self.transaction.savepoints.clear();
        if let Some(leader) = &mut self.transaction.leader {
            leader.release_savepoints(0);
        }
    }

    /// Whether the transaction has run a statement that can write rows.
    pub fn has_written(&self) -> bool {
        self.transaction.effects.has_written
    }

    /// The definitions of the transaction, if it has any.
    pub fn staged_definitions(&self) -> Option<Arc<dyn StagedDefinitions>> {
        self.transaction.effects.definitions.clone()
    }

    /// Fires the deferred triggers, so that their notices and errors precede the commit.
    pub async fn finish_statements(&mut self) -> Result<(), ScriptError> {
        self.allow_interrupts();
        self.fire_deferred_triggers().await.map_err(|it| self.explain_error(it))
    }

    /// Makes the commit return `results`, and store them under its idempotency key.
    pub async fn store_results(&mut self, results: SqlResults) -> Result<(), ScriptError> {
        if self.transaction.leader.is_none() {
            return Ok(());
        }
        self.require_feature_level("An Idempotency-Key for this script")?;
        let action = Action::StoreResults(results);
        self.run_request(action).await.map(drop).map_err(|it| self.explain_error(it))
    }

    /// Commits the transaction with `header`. Returns `None` if it has only read on this node.
    pub async fn commit_attempt(
        &mut self,
        header: Command,
    ) -> Result<Option<ScriptCommit>, ScriptError> {
        self.allow_interrupts();
        let committing = async {
            if header.audit.is_some() && self.transaction.leader.is_none() {
                self.confirm_transaction().await?;
            }
            let mut committed = None;
            if self.transaction.leader.is_some() {
                budget::note_write();
                let stage = begin_stage(RequestStage::Write);
                let request_id = panics::request_id().unwrap_or_default();
                let header = Command { request_id, traceparent: stage.traceparent(), ..header };
                committed = Some(self.submit_commit(header).await?);
            }
            self.commit().await.map(|()| committed)
        };
        Box::pin(committing).await.map_err(|it| self.explain_error(it))
    }

    /// Rolls back the transaction, as `ROLLBACK` does.
    pub async fn cancel_attempt(&mut self) {
        self.roll_back().await;
    }

    /// Rolls back, and releases the advisory locks, so that no later request waits for them.
    pub async fn release_locks(&mut self) {
        self.roll_back_on_leader().await;
        if self.script().listed.is_some() {
            Box::pin(panics::of_cluster(self.leader.release_session_locks())).await;
        }
    }

    /// Fails unless all nodes support `feature`, which the leader would otherwise ignore.
    pub(crate) fn require_feature_level(&mut self, feature: &str) -> SqlResult<()> {
        aerodb_engine::levels::check(self.state.feature_level(), FEATURE_LEVEL_12, feature)
            .map_err(|detail| self.report_problem(&Problem::new(Code::UpgradeUnfinished, detail)))
    }
}
