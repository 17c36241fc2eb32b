//! Runs one request of an interactive transaction (`BEGIN` ... `COMMIT` on a connection): moves the
//! transaction to the request's snapshot, and executes its statement or DDL.
//!
//! The DDL of one request is planned as a list of steps. Each changes the catalog or runs SQL.
//!
//! The commit revision is not known yet, so uncommitted changes carry a *provisional* one.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use aerodb_proto::command::Op;
use aerodb_proto::interactive_request::Action;
use aerodb_proto::sql_transaction_step::Action as StepAction;
use aerodb_proto::{
    Command, InteractiveRequest, SqlConnectionResult, SqlResultSet, SqlResults, SqlTransaction,
    TransactionMode,
};
use aerodb_sql::ConnectionSettings;
use aerodb_sql::base::sqlstate;

use crate::base::levels::UPGRADE_UNFINISHED;
use crate::catalog::policy::SettingScope;
use crate::decide::base::error::{DecideError, refuse_concurrent, refuse_with_sqlstate};
use crate::decide::base::refusal;
use crate::decide::detached::open_run::OpenRun;
use crate::decide::detached::staged_catalog::restamp_staged;
use crate::decide::sql;
use crate::query::view::StateView;

impl OpenRun {
    /// Continues on `view`, which can be the current one. The staged writes stay valid, because
    /// their rows and tables are locked.
    pub(super) fn move_to(
        &mut self,
        view: Arc<StateView>,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<(), DecideError> {
        let context = &mut self.context;
        let overlay = &mut context.decider.overlay;
        let (meta, catalog, snapshot) = view.share_state();
        if !overlay.has_staged_catalog() {
            // The transaction has run no DDL, so it adopts the latest committed catalog.
            overlay.replace_catalog(catalog, meta.next_collection_id);
            self.first_collection_id = meta.next_collection_id;
            context.stamp.revision = meta.revision + 1;
        } else if view.catalog_revision() != context.view.catalog_revision() {
            // Its uncommitted DDL is based on a catalog that another commit has replaced.
            return Err(refuse_concurrent("change of definitions").into());
        }
        if let Some(state) = &mut overlay.detached {
            // Switch snapshots, but keep the record of earlier reads for validation at commit.
            let next = state.snapshot.followed_by(snapshot, meta.revision, is_cancelled);
            state.snapshot = Arc::new(next);
            state.view = view.clone();
            state.is_inline = false;
        }
        overlay.sql.begin_request(now_ms);
        context.now_ms = now_ms;
        context.view = view;
        Ok(())
    }

    /// Limits the next attempt to little work on data in memory, until [`Self::move_to`].
    pub(super) fn restrict_to_memory(&mut self) {
        let Some(state) = &mut self.overlay().detached else { return };
        state.view = state.view.in_memory().clone();
        state.snapshot = Arc::new(state.snapshot.with_inner(state.view.share_state().2));
        state.is_inline = true;
    }

    /// Authorizes the caller of `request`, and runs its statement or DDL, or takes the catalog
    /// lock.
    pub(super) fn run_action(
        &mut self,
        interactive: &InteractiveRequest,
    ) -> Result<SqlResults, DecideError> {
        // Authorization takes a command, so build one that needs the same rights as the request. It
        // is never executed, and its transaction number 0 is a placeholder.
        let op = match &interactive.action {
            Some(Action::Define(definitions)) => Op::SqlTransaction(definitions.clone()),
            // Whoever may commit a transaction may run statements in it.
            _ => Op::CommitTransaction(0),
        };
        self.authorize(&Command {
            caller: interactive.caller.clone(),
            op: Some(op),
            skips_triggers: interactive.skips_triggers,
            ..Command::default()
        })?;
        let locks_reads = interactive.mode() == TransactionMode::LockingScript;
        match &interactive.action {
            Some(Action::Run(request)) => {
                self.overlay().locks.locks_scanned_tables = locks_reads;
                self.overlay().sql.skips_triggers = interactive.skips_triggers;
                let results = self
                    .context
                    .write(|writer| sql::run_interactive(writer, request, &mut self.connection));
                self.overlay().sql.skips_triggers = false;
                results
            }
            Some(Action::Define(definitions)) if definitions.script_mode != 0 => {
                let detail = "scripts with definitions, and migrations, are unavailable through \
                              this node, because it runs an older version than the leader. Send \
                              the request to an upgraded node (see GET /cluster)";
                Err(refusal(UPGRADE_UNFINISHED, detail).into())
            }
            Some(Action::Define(definitions)) => {
                self.statements.session.take_triggers_from(&mut self.connection);
                if !definitions.time_zone.is_empty() {
                    self.statements.session.set_zone(&definitions.time_zone);
                }
                let settings = ConnectionSettings::from_map(&definitions.settings);
                self.statements.session.set_settings(&settings);
                let defined = self.run_definitions(definitions, settings, interactive.mode());
                self.connection.take_triggers_from(&mut self.statements.session);
                let mut results = std::mem::take(&mut self.statements).into_results();
                // The writes of a `DO` block can have deferred the transaction's first triggers.
                if self.connection.has_deferred_triggers() {
                    let pending =
                        SqlConnectionResult { has_deferred_triggers: true, ..Default::default() };
                    let connection = Some(Box::new(pending));
                    results.results.push(SqlResultSet { connection, ..Default::default() });
                }
                defined.map(|()| results)
            }
            Some(Action::LockCatalog(_)) => {
                self.overlay().request_catalog_lock();
                Ok(SqlResults::default())
            }
            Some(Action::StoreResults(results)) => {
                let bytes_max = self.overlay().result_bytes_max();
                if prost::Message::encoded_len(results) > bytes_max {
                    let message = format!(
                        "with an Idempotency-Key, the results exceed result_bytes_max ({bytes_max})"
                    );
                    return Err(
                        refuse_with_sqlstate(sqlstate::PROGRAM_LIMIT_EXCEEDED, &message).into()
                    );
                }
                self.statements.stored_results = Some(results.clone());
                Ok(SqlResults::default())
            }
            None => Ok(SqlResults::default()),
        }
    }

    /// Runs the substeps of DDL. Fails with `40001` if the catalog has changed since planning. A
    /// lock conflict stops the loop but returns `Ok`: the code that runs the request finds it in
    /// `locks.conflict`, and decides whether to wait and retry.
    fn run_definitions(
        &mut self,
        definitions: &SqlTransaction,
        settings: ConnectionSettings,
        mode: TransactionMode,
    ) -> Result<(), DecideError> {
        if !self.context.view.has_definitions_of(definitions.catalog_revision) {
            return Err(refuse_concurrent("change of definitions").into());
        }
        let locks_reads = mode == TransactionMode::LockingScript;
        let _settings = SettingScope::inherit(settings);
        for step in &definitions.steps {
            if matches!(step.action, Some(StepAction::Define(_))) {
                self.overlay().request_catalog_lock();
                self.raise_provisional_revision()?;
            }
            // SQL that DDL generates, such as the update of a rewrite, must not miss any row.
            self.overlay().locks.locks_scanned_tables = match &step.action {
                Some(StepAction::Run(run)) => run.is_internal || locks_reads,
                _ => locks_reads,
            };
            self.run_planned_step(step)?;
            let overlay = self.overlay();
            overlay.request_definition_locks();
            overlay.locks.acquire_requested();
            if overlay.locks.conflict.is_some() {
                // The attempt will be discarded.
                return Ok(());
            }
        }
        Ok(())
    }

    /// Raises the provisional revision above the current snapshot. A column change applies only to
    /// rows with a lower revision, and others may have written rows since the previous DDL request.
    fn raise_provisional_revision(&mut self) -> Result<(), DecideError> {
        let context = &mut self.context;
        let former = context.stamp;
        let hidden_revision = context.decider.overlay.spill.last_revision.unwrap_or(0);
        context.stamp.revision = context.view.revision().max(hidden_revision) + 1;
        if former.revision == context.stamp.revision {
            return Ok(());
        }
        restamp_staged(&mut context.decider.overlay, former, context.stamp)
    }
}
