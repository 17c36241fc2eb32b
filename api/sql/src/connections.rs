//! Plans the DDL statements (*definitions*) that arrive on PostgreSQL connections.
//!
//! In a transaction, each statement is planned against a *preview*: the catalog as the earlier
//! statements will leave it. A statement that must not block writers runs online instead.

use std::sync::Arc;

use aerodb_api_core::sql::definitions::{
    DefinitionService, OnlineStatement, PlannedDefinition, RewriteMode, StagedDefinitions,
};
use aerodb_ddl::{
    StepAction, adds_local_value, creates_temporary_object, qualify_definition, reads_parameters,
    resolve_local_times,
};
use aerodb_engine::StateView;
use aerodb_engine::decide::CatalogPreview;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::ConnectionSettings;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::SqlNotice;
use proto::sql_transaction_step::Action;
use tokio_util::sync::CancellationToken;

use super::block::{BlockPlan, BlockScript};
use super::definitions::run_definitions;
use super::errors::{ScriptFailure, convert_error, ensure_sqlstate, sql_problem};
use super::script::{self, CheckedScript, OwnedStatement, STATEMENTS_MAX, TransactionKind};
use super::transaction::{PlannedTransaction, wait_for_indexes};
use super::vacuum::run_vacuum;
use super::{migrations, run_planner, stored};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::error::convert::refusal_problem;

/// The total size of the plans that one transaction keeps.
const PLAN_BYTES_MAX: usize = 256 << 20;
/// The largest table whose writers wait for a `CREATE INDEX` outside a transaction.
const BLOCKING_BUILD_ROWS_MAX: u64 = 2_000;

/// The planner of `/admin/sql`, for PostgreSQL connections.
pub struct ConnectionDefinitions;

/// The definitions of one transaction so far.
#[derive(Clone)]
struct TransactionDefinitions {
    state: ApiState,
    caller: Caller,
    /// The state before the first definition.
    base: Arc<StateView>,
    /// `base` with the catalog that `plans` leave.
    view: Arc<StateView>,
    statements: Vec<Arc<OwnedStatement>>,
    plans: Vec<Arc<PlannedTransaction>>,
    plan_bytes: usize,
    /// Whether a plan has data statements, which can fill any table.
    has_written: bool,
    /// The result of `plans`. The next statement takes it, so it is absent after a rollback.
    preview: Arc<Mutex<Option<CatalogPreview>>>,
}

impl TransactionDefinitions {
    /// Takes the cached preview, or rebuilds it by replaying the earlier plans.
    fn take_preview(&self) -> Result<CatalogPreview, Problem> {
        if let Some(preview) = self.preview.lock().take() {
            return Ok(preview);
        }
        let mut preview = self.state.handle().preview_catalog(self.base.clone());
        for step in self.plans.iter().flat_map(|plan| &plan.operation.steps) {
            if let Some(Action::Define(change)) = &step.action {
                let applied = preview.apply(change).map_err(QueryError::from)?;
                applied.map_err(|refusal| refusal_problem(refusal, self.base.revision()))?;
            }
        }
        Ok(preview)
    }

    fn check_size(&self) -> Result<(), Problem> {
        if self.statements.len() < STATEMENTS_MAX && self.plan_bytes <= PLAN_BYTES_MAX {
            return Ok(());
        }
        let message = format!(
            "a transaction can have at most {STATEMENTS_MAX} definitions, with {PLAN_BYTES_MAX} \
             bytes of plans; split it"
        );
        Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
    }

    /// Whether the only statement so far is an index build that should not block writers.
    fn prefers_online(&self, plan: &BlockPlan) -> Result<bool, Problem> {
        let [statement] = &self.statements[..] else { return Ok(false) };
        if statement.command != "CREATE INDEX" {
            return Ok(false);
        }
        let rows_max = if statement.builds_concurrently() { 0 } else { BLOCKING_BUILD_ROWS_MAX };
        // A transaction already leaves a large index that enforces nothing to the background.
        for change in plan.summary.collections.iter().filter(|it| it.adds_constraint()) {
            if change.requires_empty.is_none()
                && let Some(table) = self.base.collection(change.stored_name())
                && self.base.stats(&table)?.documents > rows_max
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Plans the DDL `text`, and returns its operation with the transaction's new state.
    fn add_statement(
        mut self,
        text: &str,
        search_path: &[String],
        settings: &ConnectionSettings,
    ) -> Result<PlannedDefinition, Problem> {
        self.check_size()?;
        // Each statement is planned as a script, at whose end the object would be dropped.
        if creates_temporary_object(text) {
            let message = "this definition of a temporary object is not supported on a connection: \
                           create a permanent one, and drop it afterwards";
            return Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        migrations::check_idle(&self.base)?;

        let sender = stored::ConnectionSender { caller: &self.caller, settings };
        let mut catalog = stored::read_catalog_as(&self.view, Some(sender));
        let text =
            qualify_definition(&catalog, text, search_path).map_err(|it| convert_error(&it))?;
        let text = resolve_local_times(&catalog, &text).map_err(|it| convert_error(&it))?;
        let mut block = BlockScript::default();
        for statement in script::split_statements(&text)? {
            // The client sent one statement, so errors in any of its parts belong to the first.
            let position = 0;
            block.push(&statement.text, position);
            self.statements.push(Arc::new(statement));
        }

        // `populated` lists the tables that may have rows. Uncommitted rows are invisible here, so
        // after a write that includes every table.
        let mut inputs = migrations::read_inputs(&self.state, &self.caller, &self.view)?;
        if self.caller.login_role().is_some() {
            inputs.blocks.buckets.clear();
        }
        if self.has_written {
            inputs.populated.extend(catalog.collections.iter().map(|it| it.name.clone()));
        }
        // These tables may also have become empty, which only the leader can tell.
        inputs.uncertain.clone_from(&inputs.populated);
        let plan = block.plan(&self.state, &self.view, &mut catalog, inputs)?;
        let (planned, preview) = PlannedTransaction::build_after(
            &self.state,
            self.take_preview()?,
            &plan.steps,
            settings.zone(),
            Some(sender),
        )?;

        // A `DO` block must stay atomic.
        let needs_online = preview.needs_online_validation().map_err(QueryError::from)?
            && self.statements.iter().all(|it| it.command != "DO");
        let prefers_online = needs_online || self.prefers_online(&plan)?;
        let operation = planned.operation.clone();
        self.has_written |= plan.steps.iter().any(|it| matches!(it.action, StepAction::Run(_)));
        self.plan_bytes += prost::Message::encoded_len(&operation);
        self.plans.push(Arc::new(planned));
        self.view = Arc::new(preview.view());
        self.preview = Arc::new(Mutex::new(Some(preview)));
        Ok(PlannedDefinition {
            operation,
            notices: plan.summary.notices,
            prefers_online,
            staged: Arc::new(self),
        })
    }
}

impl StagedDefinitions for TransactionDefinitions {
    fn view(&self) -> Arc<StateView> {
        self.view.clone()
    }

    fn plan<'a>(
        &'a self,
        statement: &'a str,
        search_path: Vec<String>,
        settings: ConnectionSettings,
        has_written: bool,
    ) -> BoxFuture<'a, Result<PlannedDefinition, Problem>> {
        let next = Self { has_written: self.has_written || has_written, ..self.clone() };
        let text = statement.to_owned();
        let plan =
            move || next.add_statement(&text, &search_path, &settings).map_err(ensure_sqlstate);
        Box::pin(run_planner(&self.state, &self.caller, plan))
    }

    fn explain_refusal(&self, problem: Problem) -> Problem {
        let Some(latest) = self.plans.last() else { return problem };
        ensure_sqlstate(latest.explain_refusal(problem))
    }

    fn build_audit_entry(&self) -> Result<proto::SystemWrite, Problem> {
        let defines = self.statements.iter().any(|statement| statement.is_definition());
        let action = if defines { "sql_defined" } else { "sql_executed" };
        let detail = script::describe_for_audit(&self.statements);
        Ok(with_audit_entry(SystemWrite::new(), &self.caller, action, "sql", detail)?.message())
    }

    fn wait_for_builds(&self, revision: u64) -> BoxFuture<'_, Vec<SqlNotice>> {
        let indexes: Vec<_> = self.plans.iter().flat_map(|it| it.plain_indexes.clone()).collect();
        Box::pin(async move { wait_for_indexes(&self.state, &indexes, revision).await })
    }
}

impl DefinitionService for ConnectionDefinitions {
    fn begin(
        &self,
        state: &ApiState,
        caller: &Caller,
        view: Arc<StateView>,
    ) -> Arc<dyn StagedDefinitions> {
        Arc::new(TransactionDefinitions {
            state: state.clone(),
            caller: caller.clone(),
            base: view.clone(),
            view,
            statements: Vec::new(),
            plans: Vec::new(),
            plan_bytes: 0,
            has_written: false,
            preview: Arc::default(),
        })
    }

    fn run_without_transaction<'a>(
        &self,
        state: &'a ApiState,
        caller: &'a Caller,
        statement: OnlineStatement,
        cancel: CancellationToken,
    ) -> BoxFuture<'a, Result<Vec<SqlNotice>, Problem>> {
        // The change must not stop halfway if the client disconnects.
        let task =
            tokio::spawn(dispatch_statement(state.clone(), caller.clone(), statement, cancel));
        Box::pin(async { task.await.map_err(Problem::from_join_error)?.map_err(ensure_sqlstate) })
    }
}

/// Runs a statement that rewrites rows as a batched migration, or fails if `mode` forbids that.
async fn rewrite_rows(
    state: &ApiState,
    caller: &Caller,
    text: &str,
    time_zone: &str,
    mode: RewriteMode,
) -> Result<Vec<SqlNotice>, Problem> {
    if mode == RewriteMode::Batched {
        return migrations::run_in_steps(state, caller, text, time_zone).await;
    }
    let message = "the statement exceeds the limits of one transaction, and has changed nothing: \
                   use a migration, or SET aerodb.batched_ddl = on to run it without atomicity";
    Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
}

/// Any node can resume an online statement, which therefore does not get its connection's own
/// parameters. It must not silently read them as null.
fn refuse_custom_parameters(
    view: &StateView,
    text: &str,
    settings: &ConnectionSettings,
) -> Result<(), Problem> {
    if !settings.has_custom_parameters() || !reads_parameters(view.sql_schema().catalog(), text) {
        return Ok(());
    }
    let message = "a statement that runs in steps cannot read the custom parameters of its \
                   connection: run it between BEGIN and COMMIT, or reset them first";
    Err(sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

/// Passes `statement` to [`run_definitions`] or [`run_vacuum`], or to [`rewrite_rows`] if it also
/// has to write rows.
async fn dispatch_statement(
    state: ApiState,
    caller: Caller,
    statement: OnlineStatement,
    cancel: CancellationToken,
) -> Result<Vec<SqlNotice>, Problem> {
    let OnlineStatement { text, search_path, settings, mode } = statement;
    let time_zone = settings.encode_zone();
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let mut catalog = stored::read_catalog(&view);
    catalog.zone = settings.zone();
    let planned_view = view.clone();
    let resolve = move || -> Result<(String, bool), Problem> {
        refuse_custom_parameters(&planned_view, &text, &settings)?;
        let text =
            qualify_definition(&catalog, &text, &search_path).map_err(|it| convert_error(&it))?;
        let text = resolve_local_times(&catalog, &text).map_err(|it| convert_error(&it))?;
        let needs_zone = adds_local_value(&catalog, &text);
        Ok((text, needs_zone))
    };
    let (text, needs_zone) = run_planner(&state, &caller, resolve).await?;
    // Scripts are planned in UTC.
    if needs_zone {
        return rewrite_rows(&state, &caller, &text, &time_zone, mode).await;
    }

    let planner_state = state.clone();
    let planner_caller = caller.clone();
    let source = text.clone();
    let is_read_only = false;
    let check =
        move || CheckedScript::check(&source, is_read_only, &planner_state, &planner_caller, &view);
    let script = match run_planner(&state, &caller, check).await {
        Ok((script, _)) => Arc::new(script),
        Err(problem) if problem.sql().is_none() => return Err(problem),
        // The script planner refuses DDL that rewrites rows, which a migration supports.
        Err(_) => return rewrite_rows(&state, &caller, &text, &time_zone, mode).await,
    };
    let [transaction] = &script.transactions[..] else {
        return rewrite_rows(&state, &caller, &text, &time_zone, mode).await;
    };
    match &transaction.kind {
        TransactionKind::Definitions => {
            // Undoing any other statement could lose data.
            let can_cancel = script.statements.iter().all(|it| it.command == "CREATE INDEX");
            let cancel = if can_cancel { cancel } else { CancellationToken::new() };
            match run_definitions(&state, &caller, &script, transaction, cancel).await {
                Ok(committed) => return Ok(committed.notices),
                Err(failure) if failure.needs_rewrite(transaction) => {}
                Err(failure) => return Err(failure.into_problem(&script.statements)),
            }
        }
        TransactionKind::Vacuum(vacuum) => {
            let ran = run_vacuum(&state, &caller, vacuum).await;
            return ran.map(|(_, notices)| notices).map_err(|problem| {
                ScriptFailure::of_data(problem, transaction).into_problem(&script.statements)
            });
        }
        TransactionKind::Data | TransactionKind::Steps | TransactionKind::Rewrite => {}
    }
    rewrite_rows(&state, &caller, &text, &time_zone, mode).await
}
