//! Plans the definitions of a session's transaction. Each is planned against a *preview*: the
//! catalog as the earlier ones will leave it.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_session::planners::{PlannedDefinition, StagedDefinitions};
use aerodb_ddl::{
    DefinitionPlan, JoinedStatements, MigrationBucket, MigrationInputs, StatementSource,
    StepAction, StoredCatalog, classify_script, creates_temporary_object, resolve_definition,
    split_mixed_statement,
};
use aerodb_engine::StateView;
use aerodb_engine::decide::CatalogPreview;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::ConnectionSettings;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::{Map, Value};

use super::planning::{DefinitionSender, PlanReview, PlanningRules, read_inputs};
use super::steps::{PlannedPart, build_parts};
use crate::base::errors::{
    STATEMENT, STEP_LINE, convert_error, ensure_sqlstate, read_number, sql_problem,
};
use crate::base::planner_threads::run_planner;
use crate::catalog::audit_details::AuditedStatements;
use crate::catalog::builds::StartedBuilds;
use crate::catalog::migration_records::check_idle;

/// The definitions in one transaction of a connection.
const DEFINITIONS_MAX: usize = 5_000;
/// The total size of the plans that one transaction keeps.
const PLAN_BYTES_MAX: usize = 256 << 20;
/// The largest table whose writers wait for a `CREATE INDEX` outside a transaction.
const BLOCKING_BUILD_ROWS_MAX: u64 = 2_000;

/// The definitions of one transaction so far.
#[derive(Clone)]
pub(crate) struct TransactionDefinitions {
    state: ApiState,
    caller: Caller,
    rules: PlanningRules,
    /// The state before the first definition.
    base: Arc<StateView>,
    /// `base` with the catalog that `parts` leave.
    view: Arc<StateView>,
    /// Only those of a connection, because a script writes its own audit entry.
    audited: AuditedStatements,
    parts: Vec<Arc<PlannedPart>>,
    /// The statements of the latest plan, and the position of its first part.
    latest: (Arc<JoinedStatements>, usize),
    /// Whether a plan has data statements, which can fill any table.
    has_written: bool,
    /// The settings of all buckets, once a plan has changed them.
    buckets: Option<BTreeMap<String, Map<String, Value>>>,
    bucket_changes: Vec<MigrationBucket>,
    /// The result of `parts`. The next plan takes it, so it is absent after a rollback.
    preview: Arc<Mutex<Option<CatalogPreview>>>,
}

/// Converts the [`STEP_LINE`] of `problem` to a [`STATEMENT`] of `statements`, and a line of that.
fn attribute_step(problem: Problem, statements: &JoinedStatements) -> Problem {
    let line = read_number(&problem, STEP_LINE).unwrap_or(1);
    problem
        .with(STATEMENT, statements.find_statement(line))
        .with(STEP_LINE, statements.find_own_line(line))
}

impl TransactionDefinitions {
    /// Starts a transaction from `view`.
    pub(crate) fn begin(
        state: &ApiState,
        caller: &Caller,
        rules: PlanningRules,
        view: Arc<StateView>,
    ) -> Arc<dyn StagedDefinitions> {
        Arc::new(Self {
            state: state.clone(),
            caller: caller.clone(),
            rules,
            base: view.clone(),
            view,
            audited: AuditedStatements::default(),
            parts: Vec::new(),
            latest: Default::default(),
            has_written: false,
            buckets: None,
            bucket_changes: Vec::new(),
            preview: Arc::default(),
        })
    }

    /// Takes the cached preview, or rebuilds it by replaying the earlier plans.
    fn take_preview(&self) -> Result<CatalogPreview, Problem> {
        if let Some(preview) = self.preview.lock().take() {
            return Ok(preview);
        }
        let mut preview = self.state.handle().preview_catalog(self.base.clone());
        for change in self.parts.iter().flat_map(|part| part.list_definitions()) {
            let applied = preview.apply(change).map_err(QueryError::from)?;
            applied.map_err(|refusal| refusal_problem(refusal, self.base.revision()))?;
        }
        Ok(preview)
    }

    fn check_size(&self) -> Result<(), Problem> {
        let bytes: usize = self.parts.iter().map(|part| part.bytes).sum();
        if self.audited.count() < DEFINITIONS_MAX && bytes <= PLAN_BYTES_MAX {
            return Ok(());
        }
        let message = format!(
            "a transaction can have at most {DEFINITIONS_MAX} definitions, with {PLAN_BYTES_MAX} \
             bytes of plans; split it"
        );
        Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message))
    }

    /// Whether `statements` are one index build, with the plan `summary`, that should not block
    /// writers.
    fn prefers_online(
        &self,
        statements: &JoinedStatements,
        summary: &DefinitionPlan,
    ) -> Result<bool, Problem> {
        if self.audited.count() != 1 {
            return Ok(false);
        }
        let statements = classify_script(statements.text()).unwrap_or_default();
        let Some(statement) = statements.first().filter(|it| it.command == "CREATE INDEX") else {
            return Ok(false);
        };
        let rows_max = if statement.builds_concurrently() { 0 } else { BLOCKING_BUILD_ROWS_MAX };
        // A transaction already leaves a large index that enforces nothing to the background.
        for change in summary.collections.iter().filter(|it| it.adds_constraint()) {
            if change.requires_empty.is_none()
                && let Some(table) = self.base.collection(change.stored_name())
                && self.base.stats(&table)?.documents > rows_max
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Rewrites `texts` for the default settings, and joins them.
    fn resolve_statements(
        &self,
        catalog: &StoredCatalog,
        texts: &[String],
        search_path: &[String],
    ) -> Result<JoinedStatements, Problem> {
        let mut joined = JoinedStatements::default();
        for (index, text) in texts.iter().enumerate() {
            // The planner would drop the object after these statements. A file has its own drops.
            if self.rules.source != StatementSource::File && creates_temporary_object(text) {
                let message = "this definition of a temporary object is not supported: create a \
                               permanent one, and drop it afterwards";
                let problem = sql_problem(sqlstate::FEATURE_NOT_SUPPORTED, message);
                return Err(problem.with(STATEMENT, index));
            }
            let text = resolve_definition(catalog, text, search_path, texts.len())
                .map_err(|error| convert_error(&error).with(STATEMENT, index))?;
            let is_sent = self.rules.source == StatementSource::Connection;
            match is_sent.then(|| split_mixed_statement(&text)).flatten() {
                Some(both) => both.iter().for_each(|part| joined.push(part, index)),
                None => joined.push(&text, index),
            }
        }
        Ok(joined)
    }

    /// What the planner must assume about the rows and buckets.
    fn read_inputs(&self, catalog: &StoredCatalog) -> Result<MigrationInputs, Problem> {
        let mut inputs = read_inputs(&self.state, &self.caller, &self.view)?;
        inputs.source = self.rules.source;
        if let Some(buckets) = &self.buckets {
            inputs.blocks.buckets.clone_from(buckets);
        }
        if self.caller.login_role().is_some() {
            inputs.blocks.buckets.clear();
        }
        // Uncommitted rows are invisible here.
        if self.has_written {
            inputs.assume_any_rows(catalog);
        }
        // These tables may also have become empty, which only the leader can tell.
        inputs.uncertain.clone_from(&inputs.populated);
        Ok(inputs)
    }

    /// Plans `texts`, and returns their operations with the transaction's new state. An error has
    /// [`STATEMENT`].
    fn add_statements(
        mut self,
        texts: &[String],
        search_path: &[String],
        settings: &ConnectionSettings,
    ) -> Result<PlannedDefinition, Problem> {
        self.check_size()?;
        check_idle(&self.base)?;
        let sender = DefinitionSender { caller: &self.caller, settings, rules: &self.rules };
        let mut catalog = sender.read_catalog(&self.view);
        let statements = self.resolve_statements(&catalog, texts, search_path)?;
        let mut inputs = self.read_inputs(&catalog)?;
        let mut review = PlanReview::new(&self.state, &self.view);
        let plan = review.plan(&mut catalog, &mut inputs, &statements)?;
        let summary = review.summary;
        let mut preview = self.take_preview()?;
        let parts = build_parts(&self.state, sender, &mut preview, &plan.steps)
            .map_err(|problem| attribute_step(problem, &statements))?;

        if self.rules.source == StatementSource::Connection {
            for statement in classify_script(statements.text()).unwrap_or_default() {
                self.audited.push(&statement);
            }
        }
        let prefers_online = self.prefers_online(&statements, &summary)?;
        let operations = parts.iter().map(|part| part.operation.clone()).collect();
        let mut actions = plan.steps.iter().map(|step| &step.action);
        self.has_written |=
            actions.any(|it| matches!(it, StepAction::Run(_) | StepAction::Load(_)));
        if !plan.buckets.is_empty() {
            self.buckets = Some(inputs.blocks.buckets);
            self.bucket_changes.extend(plan.buckets);
        }
        self.latest = (Arc::new(statements), self.parts.len());
        self.parts.extend(parts.into_iter().map(Arc::new));
        self.view = Arc::new(preview.view());
        self.preview = Arc::new(Mutex::new(Some(preview)));
        Ok(PlannedDefinition {
            operations,
            notices: summary.notices,
            prefers_online,
            staged: Arc::new(self),
        })
    }
}

/// A driver needs a SQLSTATE, whereas an HTTP client also gets the other members of `problem`.
fn adapt_problem(problem: Problem, source: StatementSource) -> Problem {
    if source == StatementSource::Connection { ensure_sqlstate(problem) } else { problem }
}

impl StagedDefinitions for TransactionDefinitions {
    fn view(&self) -> Arc<StateView> {
        self.view.clone()
    }

    fn plan(
        &self,
        statements: Vec<String>,
        search_path: Vec<String>,
        settings: ConnectionSettings,
        has_written: bool,
    ) -> BoxFuture<'_, Result<PlannedDefinition, Problem>> {
        let next = Self { has_written: self.has_written || has_written, ..self.clone() };
        let source = self.rules.source;
        let plan = move || {
            let planned = next.add_statements(&statements, &search_path, &settings);
            planned.map_err(|problem| adapt_problem(problem, source))
        };
        Box::pin(run_planner(&self.state, &self.caller, plan))
    }

    fn explain_refusal(&self, problem: Problem, part: usize) -> Problem {
        let (statements, first_part) = &self.latest;
        let problem = self.parts[first_part + part].explain_refusal(problem);
        adapt_problem(attribute_step(problem, statements), self.rules.source)
    }

    fn has_changes(&self) -> bool {
        self.parts.iter().any(|part| !part.operation.steps.is_empty())
    }

    fn list_bucket_changes(&self) -> Vec<MigrationBucket> {
        self.bucket_changes.clone()
    }

    fn build_audit_entry(&self) -> Result<proto::SystemWrite, Problem> {
        let action = if self.audited.has_definitions() { "sql_defined" } else { "sql_executed" };
        let detail = self.audited.describe();
        Ok(with_audit_entry(SystemWrite::new(), &self.caller, action, "sql", detail)?.message())
    }

    fn wait_for_builds(&self, revision: u64) -> BoxFuture<'_, Vec<proto::SqlNotice>> {
        let indexes = self.parts.iter().flat_map(|part| part.list_plain_indexes()).cloned();
        let builds = StartedBuilds::of(&indexes.collect::<Vec<_>>());
        Box::pin(async move {
            builds.wait(&self.state, revision).await.unwrap_or_else(|problem| {
                let message = format!("the transaction has committed, but {}", problem.detail());
                vec![proto::SqlNotice { level: "warning".to_owned(), message }]
            })
        })
    }
}
