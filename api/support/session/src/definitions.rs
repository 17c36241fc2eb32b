//! Runs DDL and `TRUNCATE`. This node plans each statement while its transaction holds the lock on
//! the catalog, and the leader stages the planned change.
//!
//! A *definition* is a DDL statement. A *staged* change is visible only to its own transaction
//! until that commits. *Online* DDL runs outside a transaction so that it blocks no writers: it
//! commits first, and indexes or validates the existing rows afterwards.

use aerodb_api_core::sql::RoleSuspension;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::list_suspended_roles;
use aerodb_engine::snapshots::SNAPSHOTS;
use aerodb_proto::SqlTransaction;
use aerodb_proto::interactive_request::Action;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlResult, SqlState};
use tokio_util::sync::CancellationToken;

use crate::DatabaseSession;
use crate::errors::{build_hinted_error, is_transient, report_unknown_outcome};
use crate::interrupt::FailoverRetries;
use crate::planners::{OnlineStatement, PlannedDefinition, RewriteMode};

impl DatabaseSession {
    /// Refuses DDL in a read-only transaction, and after `SET ROLE` to a role other than the one
    /// that has logged in.
    pub(crate) fn authorize_definition(&self, tag: &str) -> SqlResult<()> {
        if self.is_read_only() {
            return Err(self.refuse_write(tag));
        }
        let settings = &self.variables.settings;
        if let Some(role) = settings.assumed_role()
            && self.caller.login_role() != Some(role)
        {
            let message = format!("permission denied for {tag} as role \"{role}\"");
            return Err(build_hinted_error(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                message,
                "Run RESET ROLE first.",
            ));
        }
        Ok(())
    }

    /// Runs DDL in the transaction. An autocommit statement is retried after a failover, and runs
    /// online if its plan or `aerodb.batched_ddl` asks for that.
    pub(crate) async fn run_definition(&mut self, text: &str, tag: &str) -> SqlResult<()> {
        self.authorize_definition(tag)?;
        let suspended = list_suspended_roles(tag, text);
        let _suspension = RoleSuspension::begin(&self.state, &self.caller, suspended);
        if !self.transaction.is_autocommit {
            let planned = self.plan_definitions(vec![text.to_owned()]).await?;
            return self.stage_definition(planned).await;
        }
        // Login roles cannot run DDL online, because ownership is checked only when DDL is planned
        // for a transaction.
        let can_run_online = self.caller.is_developer();
        let is_batched = self.read_rewrite_mode() == RewriteMode::Batched;
        let can_rewrite = matches!(tag, "ALTER TABLE" | "ALTER TYPE" | "ALTER DOMAIN");
        let requests_online = is_batched && can_rewrite;
        let mut retries = FailoverRetries::default();
        let notice_count = self.notices.len();
        loop {
            let mut result = match self.plan_definitions(vec![text.to_owned()]).await {
                Ok(planned) if can_run_online && (requests_online || planned.prefers_online) => {
                    break;
                }
                Ok(planned) => self.stage_definition(planned).await,
                Err(error) => Err(error),
            };
            if result.is_ok() {
                result = self.commit_on_leader().await;
            }
            let Err(error) = result else { return Ok(()) };
            // Drop the notices of the failed attempt, which a retry would repeat.
            self.notices.truncate(notice_count);
            self.prepare_retry(error, &mut retries).await?;
        }
        // The loop ends only if the statement must run online, so discard the transaction first.
        self.roll_back_on_leader().await;
        self.transaction.effects = Default::default();
        self.run_without_transaction(text).await
    }

    fn read_rewrite_mode(&self) -> RewriteMode {
        let is_on = self.variables.settings.get("aerodb.batched_ddl") == Some("on");
        if is_on { RewriteMode::Batched } else { RewriteMode::Atomic }
    }

    /// Runs a statement online, as a series of separately committed commands. A server error closes
    /// the connection, because the outcome is then unknown.
    pub(crate) async fn run_without_transaction(&mut self, text: &str) -> SqlResult<()> {
        if !self.caller.is_developer() {
            let message = "permission denied to run this statement as a login role";
            return Err(build_hinted_error(
                sqlstate::INSUFFICIENT_PRIVILEGE,
                message,
                "Connect with a service key.",
            ));
        }
        let path = self.search_path(&*self.view()?);
        let statement = OnlineStatement {
            text: text.to_owned(),
            search_path: path.unwrap_or_else(|| vec!["public".to_owned()]),
            settings: self.variables.settings.clone(),
            mode: self.read_rewrite_mode(),
        };
        let cancel = CancellationToken::new();
        let mut running = self.definitions.run_without_transaction(
            &self.state,
            &self.caller,
            statement,
            cancel.clone(),
        );
        let finished = self.interrupt.guard(&mut running).await;
        let result = match finished {
            Ok(result) => result,
            Err(interruption) => {
                // The statement may still complete, so its result decides what the client is told.
                cancel.cancel();
                let result = (&mut running).await;
                let failure = result.as_ref().err().and_then(Problem::sql);
                if failure
                    .is_some_and(|it| SqlState::decode(&it.sqlstate) == sqlstate::QUERY_CANCELED)
                {
                    return Err(interruption);
                }
                result
            }
        };
        drop(running);
        // The statement takes several commands, and the cluster can fail after any of them.
        if let Err(problem) = &result
            && problem.is_cluster_failure()
        {
            let mut error = report_unknown_outcome();
            error.detail = Some(self.report_problem(problem).message.clone());
            self.is_closed = true;
            return Err(error);
        }
        let notices = result.map_err(|problem| self.report_write_problem(&problem))?;
        self.notices.extend(notices);
        Ok(())
    }

    /// Creates missing system collections before the catalog is locked.
    ///
    /// Those of the services are created on a best-effort basis. `SNAPSHOTS`, which records the
    /// snapshots taken before destructive DDL, must exist. Otherwise a commit would create it
    /// without waiting for the catalog lock, and the transaction that holds the lock would fail.
    pub async fn create_system_collections(&self) -> Result<(), Problem> {
        // Skip this once the transaction has started on the leader: it may already hold the catalog
        // lock, or read from a snapshot that would not include the new collections.
        if self.transaction.leader.is_some() {
            return Ok(());
        }
        self.state.create_service_collections().await;
        self.state.create_missing_collections(vec![SNAPSHOTS]).await
    }

    /// Plans consecutive DDL statements. The first ones in a transaction take the catalog lock.
    pub(crate) async fn plan_definitions(
        &mut self,
        texts: Vec<String>,
    ) -> SqlResult<PlannedDefinition> {
        let earlier = match self.transaction.effects.definitions.clone() {
            Some(earlier) => earlier,
            None => {
                let mut retries = FailoverRetries::default();
                while let Err(problem) = Box::pin(self.create_system_collections()).await {
                    // The creation is idempotent, so it can be repeated after an unknown outcome.
                    let can_retry =
                        is_transient(&problem) || problem.code() == Code::OutcomeUnknown;
                    if !can_retry || !retries.pause(&self.interrupt).await? {
                        return Err(self.report_write_problem(&problem));
                    }
                }
                self.run_request(Action::LockCatalog(true)).await?;
                let view = self.read_current().await?;
                self.definitions.begin(&self.state, &self.caller, view)
            }
        };
        let path = self.search_path(&earlier.view()).unwrap_or_else(|| vec!["public".to_owned()]);
        let settings = self.variables.settings.clone();
        let planning = earlier.plan(texts, path, settings, self.transaction.effects.has_written);
        let planned = self.interrupt.guard(planning).await?;
        planned.map_err(|problem| self.report_problem(&problem))
    }

    /// Sends the planned change to the leader, which stages it in the open transaction.
    pub(crate) async fn stage_definition(&mut self, planned: PlannedDefinition) -> SqlResult<()> {
        let PlannedDefinition { operations, notices, staged, .. } = planned;
        let mut results = Vec::new();
        for (part, operation) in operations.into_iter().enumerate() {
            let action = Action::Define(self.add_settings(operation));
            let outcome = self.attempt_request(action).await?;
            results.push(
                outcome.map_err(|it| self.report_problem(&staged.explain_refusal(it, part)))?,
            );
        }
        self.notices.extend(notices);
        self.transaction.effects.definitions = Some(staged);
        results.into_iter().try_for_each(|results| self.accept_results(results).map(drop))
    }

    /// Gives `operation` the parameters of the session.
    pub(crate) fn add_settings(&self, operation: SqlTransaction) -> SqlTransaction {
        let settings = &self.variables.settings;
        SqlTransaction {
            time_zone: settings.encode_zone(),
            settings: settings.to_map(),
            ..operation
        }
    }
}
