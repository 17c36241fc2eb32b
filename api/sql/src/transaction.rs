//! Commits the steps of a `BEGIN` block or a migration file as one transaction.
//!
//! This node plans each definition on the catalog that the earlier ones will leave. The leader runs
//! all steps on a snapshot, validates the constraints, and commits them at one revision.

use std::sync::Arc;
use std::time::Duration;

use aerodb_ddl::{MigrationStep, RowSelection, StepAction, TemporaryColumn};
use aerodb_engine::StateView;
use aerodb_engine::decide::CatalogPreview;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SessionZone, SqlState};
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use futures::FutureExt;
use prost::Message;
use proto::SqlStatementStep;
use proto::catalog_change::Change;
use proto::sql_transaction_step::Action;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::builds::StartedBuilds;
use super::errors::{NEEDS_ONLINE, STATEMENT, STEP_LINE, sql_problem};
use super::migrations;
use super::spool::RecordSpool;
use super::stored::ConnectionSender;
use super::{changes, interactive};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};

/// The steps travel to the leader in one message of at most 8 MiB, which also names the caller.
const PLAN_BYTES_MAX: usize = (8 << 20) - (16 << 10);
/// The tag and the length that precede a step in that message.
const STEP_HEADER_BYTES: usize = 5;

/// The command for a list of steps.
#[derive(Default)]
pub(super) struct PlannedTransaction {
    pub(super) operation: proto::SqlTransaction,
    /// The origin of each result that the leader returns.
    origins: Vec<ResultOrigin>,
    /// The indexes that enforce nothing. On a large table, they are built after the commit.
    pub(super) plain_indexes: Vec<Change>,
    /// Which results the caller gets. By default, none.
    layout: proto::SqlResultLayout,
    /// Stores those results with the commit.
    pub(super) key: Option<proto::IdempotencyKey>,
    /// For a large plan, the encoded parts that run before `operation`. Their results are
    /// discarded.
    pub(super) earlier_parts: Arc<RecordSpool>,
    /// Limits each wait for a lock. The default is the request timeout.
    pub(super) lock_timeout: Option<Duration>,
}

/// The step that a result or an error belongs to.
#[derive(Clone, Serialize, Deserialize)]
struct ResultOrigin {
    line: u64,
    /// Whether the planner wrote its statement, so that positions in it mean nothing to the caller.
    is_internal: bool,
    is_definition: bool,
    /// The message for a definition that finds rows in a table which must be empty.
    requires_empty: Option<String>,
}

/// A transaction that has committed.
pub(super) struct CommittedTransaction {
    pub(super) revision: u64,
    /// The results that [`PlannedTransaction::select_results`] has asked for.
    pub(super) sql: proto::SqlResults,
    /// The warnings about indexes whose builds are unfinished or have failed.
    pub(super) build_warnings: Vec<proto::SqlNotice>,
}

/// Converts the steps of a migration plan to the steps of the leader's command.
struct TransactionBuilder<'a> {
    state: &'a ApiState,
    planned: PlannedTransaction,
    preview: CatalogPreview,
    /// The latest definitions and their line. They are previewed only if more follow.
    latest: Option<(proto::ChangeCatalog, u64)>,
    /// The temporary column that the latest DDL step has added. It lasts until the next one.
    temporary: Option<&'a TemporaryColumn>,
    zone: SessionZone,
    connection: Option<ConnectionSender<'a>>,
}

impl<'a> TransactionBuilder<'a> {
    fn build(
        state: &'a ApiState,
        preview: CatalogPreview,
        steps: &'a [MigrationStep],
        zone: SessionZone,
        connection: Option<ConnectionSender<'a>>,
    ) -> Result<Self, Problem> {
        let mut planned = PlannedTransaction::default();
        planned.operation.catalog_revision = preview.view().catalog_revision();
        let mut builder =
            Self { state, planned, preview, latest: None, temporary: None, zone, connection };
        steps.iter().try_for_each(|step| builder.add_step(step))?;
        Ok(builder)
    }

    fn add_step(&mut self, step: &'a MigrationStep) -> Result<(), Problem> {
        let run = match &step.action {
            StepAction::Define { statements, is_rewrite, temporary } => {
                let definitions = migrations::DefinitionStep {
                    statements,
                    is_rewrite: *is_rewrite,
                    temporary: temporary.as_ref(),
                    former_temporary: std::mem::replace(&mut self.temporary, temporary.as_ref()),
                    zone: self.zone.clone(),
                    connection: self.connection,
                };
                if definitions.is_empty() {
                    return Ok(());
                }
                self.preview_latest()?;
                return self
                    .add_definitions(&definitions, step.line)
                    .map_err(|problem| clear_position(problem).with(STEP_LINE, step.line));
            }
            // `Load` is like `Run`, but skips ordinary triggers.
            StepAction::Run(statements) | StepAction::Load(statements) => SqlStatementStep {
                statements: statements.clone(),
                skips_triggers: matches!(step.action, StepAction::Load(_)),
                is_internal: step.is_internal,
                is_replica: step.is_replica,
                copy_positions: step.copy_positions.clone(),
                ..Default::default()
            },
            // `head` is a write without its `WHERE` clause. It runs here without batches.
            StepAction::Write { rows, head, fires_triggers } => SqlStatementStep {
                statements: vec![format!("{head} where ({})", rows.filter)],
                skips_triggers: !fires_triggers,
                is_internal: !fires_triggers,
                ..Default::default()
            },
            StepAction::Truncate { collections, partitions, .. } => {
                self.planned.origins.push(ResultOrigin {
                    line: step.line,
                    is_internal: true,
                    is_definition: false,
                    requires_empty: None,
                });
                self.push(Action::Truncate(proto::SqlTruncation {
                    collections: collections.clone(),
                    partitions: partitions.clone(),
                }));
                return Ok(());
            }
            // The leader fails with this error if the query finds a violating row.
            StepAction::Verify { rows, sqlstate, message } => {
                let RowSelection { table, alias, key, filter, .. } = rows;
                let key = key.as_deref().unwrap_or("'unknown'");
                let query =
                    format!("select {key}::text from {table} {alias} where ({filter}) limit 1");
                SqlStatementStep {
                    statements: vec![query],
                    is_internal: true,
                    violation_sqlstate: sqlstate.clone(),
                    violation_message: message.clone(),
                    ..Default::default()
                }
            }
        };
        let origin = ResultOrigin {
            line: step.line,
            is_internal: run.is_internal,
            is_definition: false,
            requires_empty: None,
        };
        self.planned.origins.extend(std::iter::repeat_n(origin, run.statements.len()));
        self.push(Action::Run(run));
        Ok(())
    }

    fn push(&mut self, action: Action) {
        self.planned.operation.steps.push(proto::SqlTransactionStep { action: Some(action) });
    }

    /// Applies the latest DDL step to the preview, so that the next one is planned on its result.
    fn preview_latest(&mut self) -> Result<(), Problem> {
        let Some((change, line)) = self.latest.take() else { return Ok(()) };
        self.preview.apply(&change).map_err(QueryError::from)?.map_err(|refusal| {
            let problem = refusal_problem(refusal, self.planned.operation.catalog_revision);
            clear_position(problem).with(STEP_LINE, line)
        })
    }

    /// Plans a DDL step on the previewed catalog, and appends its changes to the command.
    fn add_definitions(
        &mut self,
        definitions: &migrations::DefinitionStep<'_>,
        line: u64,
    ) -> Result<(), Problem> {
        let view = self.preview.view();
        let plan = definitions.plan(&view)?;
        let catalog_changes = changes::list_changes(self.state, &view, &plan)?;
        if catalog_changes.is_empty() {
            return Ok(());
        }

        let plain_indexes = catalog_changes.iter().filter(|change| {
            matches!(change, Change::CreateIndex(proto::CreateIndex { index: Some(index), .. })
                if !index.unique)
        });
        self.planned.plain_indexes.extend(plain_indexes.cloned());
        let change = changes::build_command(catalog_changes, SystemWrite::new())?;

        let reasons: Vec<_> =
            plan.collections.iter().filter_map(|it| it.requires_empty.as_deref()).collect();
        // With several such tables, only the leader's message tells which one has rows.
        let requires_empty = (reasons.len() == 1).then(|| reasons.concat());
        self.planned.origins.push(ResultOrigin {
            line,
            is_internal: true,
            is_definition: true,
            requires_empty,
        });
        self.latest = Some((change.clone(), line));
        self.push(Action::Define(change));
        Ok(())
    }
}

impl PlannedTransaction {
    /// Builds the command for `steps`, which were planned on `view`. An error has [`STEP_LINE`].
    pub(super) fn build(
        state: &ApiState,
        view: &Arc<StateView>,
        steps: &[MigrationStep],
    ) -> Result<Self, Problem> {
        let preview = state.handle().preview_catalog(view.clone());
        Ok(TransactionBuilder::build(state, preview, steps, super::stored::read_zone(view), None)?
            .planned)
    }

    /// Like [`Self::build`], but fails with [`NEEDS_ONLINE`] if the rows need online validation.
    pub(super) fn build_unless_online(
        state: &ApiState,
        view: &Arc<StateView>,
        steps: &[MigrationStep],
    ) -> Result<Self, Problem> {
        let preview = state.handle().preview_catalog(view.clone());
        let mut builder =
            TransactionBuilder::build(state, preview, steps, super::stored::read_zone(view), None)?;
        // The leader reports an invalid last step, unless an earlier one fails first.
        if builder.preview_latest().is_ok()
            && builder.preview.needs_online_validation().map_err(QueryError::from)?
        {
            let problem = Problem::new(Code::TooLarge, "the rows can only be validated online");
            return Err(problem.with(NEEDS_ONLINE, true));
        }
        Ok(builder.planned)
    }

    /// A transaction of one catalog change, which was planned on `view`.
    pub(super) fn of_change(view: &StateView, change: proto::ChangeCatalog) -> Self {
        let operation = proto::SqlTransaction {
            catalog_revision: view.catalog_revision(),
            steps: vec![proto::SqlTransactionStep { action: Some(Action::Define(change)) }],
            ..Default::default()
        };
        Self { operation, ..Self::default() }
    }

    /// A transaction of data statements, which need no planning. They start at `lines`.
    pub(super) fn of_data(view: &StateView, step: SqlStatementStep, lines: &[u64]) -> Self {
        let origins = lines.iter().map(|&line| ResultOrigin {
            line,
            is_internal: false,
            is_definition: false,
            requires_empty: None,
        });
        let operation = proto::SqlTransaction {
            catalog_revision: view.catalog_revision(),
            steps: vec![proto::SqlTransactionStep { action: Some(Action::Run(step)) }],
            ..Default::default()
        };
        Self { operation, origins: origins.collect(), ..Self::default() }
    }

    /// Makes the commit return `notices`, and each result at the position that `locate` returns for
    /// the line of its step.
    pub(super) fn select_results(
        &mut self,
        notices: Vec<proto::SqlNotice>,
        locate: impl Fn(u64) -> Option<usize>,
    ) {
        self.layout.notices = notices;
        for (result, origin) in (0_u32..).zip(&self.origins) {
            if !origin.is_internal
                && let Some(statement) = locate(origin.line)
            {
                self.layout.statements.insert(result, statement as u32);
            }
        }
    }

    /// Keeps the rows that a file's statements return from adding up to `result_bytes_max`.
    pub(super) fn discard_rows(&mut self) {
        for step in &mut self.operation.steps {
            if let Some(Action::Run(run)) = &mut step.action {
                run.discards_rows = true;
            }
        }
    }

    /// Builds steps that follow the changes of `preview`, and adds their own changes to it.
    pub(super) fn build_after(
        state: &ApiState,
        preview: CatalogPreview,
        steps: &[MigrationStep],
        zone: SessionZone,
        connection: Option<ConnectionSender<'_>>,
    ) -> Result<(Self, CatalogPreview), Problem> {
        let mut builder = TransactionBuilder::build(state, preview, steps, zone, connection)?;
        builder.preview_latest()?;
        Ok((builder.planned, builder.preview))
    }

    /// Moves the steps to [`Self::earlier_parts`] if one message cannot carry them.
    pub(super) fn split_if_large(mut self, state: &ApiState) -> Result<Self, Problem> {
        if self.operation.encoded_len() > PLAN_BYTES_MAX {
            let mut parts = RecordSpool::new(state);
            self.move_steps_to(&mut parts)?;
            self.earlier_parts = Arc::new(parts);
        }
        Ok(self)
    }

    /// Appends the steps and their origins to `parts`, in records that each fit into one message.
    pub(super) fn move_steps_to(&mut self, parts: &mut RecordSpool) -> Result<(), Problem> {
        let mut origins = std::mem::take(&mut self.origins).into_iter();
        let mut part = Self::default();
        let mut part_bytes = 0;
        for step in std::mem::take(&mut self.operation.steps) {
            let bytes = step.encoded_len() + STEP_HEADER_BYTES;
            if bytes > PLAN_BYTES_MAX {
                let message = format!("a step expands to more than {PLAN_BYTES_MAX} bytes");
                return Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
            }
            if part_bytes + bytes > PLAN_BYTES_MAX {
                parts.append(&std::mem::take(&mut part).encode_part()?)?;
                part_bytes = 0;
            }
            let result_count = match &step.action {
                Some(Action::Run(run)) => run.statements.len(),
                _ => 1,
            };
            part.origins.extend(origins.by_ref().take(result_count));
            part.operation.steps.push(step);
            part_bytes += bytes;
        }
        parts.append(&part.encode_part()?)
    }

    fn encode_part(&self) -> Result<Vec<u8>, Problem> {
        let mut record = self.operation.encode_length_delimited_to_vec();
        serde_json::to_writer(&mut record, &self.origins).map_err(Problem::internal)?;
        Ok(record)
    }

    pub(super) fn decode_part(mut record: &[u8]) -> Result<Self, Problem> {
        let operation = proto::SqlTransaction::decode_length_delimited(&mut record)
            .map_err(Problem::internal)?;
        let origins = serde_json::from_slice(record).map_err(Problem::internal)?;
        Ok(Self { operation, origins, ..Self::default() })
    }

    /// Attributes the leader's refusal to its step.
    pub(super) fn explain_refusal(&self, problem: Problem) -> Problem {
        attribute_to_step(problem, &self.origins)
    }

    /// Commits the steps together with `record`. The error of a step has [`STEP_LINE`].
    pub(super) async fn commit(
        mut self,
        state: &ApiState,
        caller: &Caller,
        record: SystemWrite,
    ) -> Result<CommittedTransaction, Problem> {
        if self.key.is_some() {
            self.operation.stored_results = Some(self.layout.clone());
        }
        if self.origins.iter().any(|origin| !origin.is_internal) {
            // The caller's own writes are refused early if the node is overloaded.
            state.acquire_write()?;
        }
        let record = record.message();
        let committed = interactive::commit_steps(state, caller, &mut self, record).boxed().await;
        let (revision, sql) = committed.map_err(|it| attribute_to_step(it, &self.origins))?;
        let build_warnings = wait_for_indexes(state, &self.plain_indexes, revision).await;
        let sql = if self.key.is_some() { sql } else { self.layout.arrange(sql) };
        Ok(CommittedTransaction { revision, sql, build_warnings })
    }
}

/// Waits for the builds that the commit at `revision` has started, and returns warnings.
pub(super) async fn wait_for_indexes(
    state: &ApiState,
    indexes: &[Change],
    revision: u64,
) -> Vec<proto::SqlNotice> {
    StartedBuilds::of(indexes).wait(state, revision).await.unwrap_or_else(|problem| {
        let message = format!("the transaction has committed, but {}", problem.detail());
        vec![proto::SqlNotice { level: "warning".to_owned(), message }]
    })
}

/// Attributes the leader's refusal to its step. A deferred constraint fails in the last one.
fn attribute_to_step(mut problem: Problem, origins: &[ResultOrigin]) -> Problem {
    if problem.member(STEP_LINE).is_some() {
        // It belongs to an earlier part.
        return problem;
    }
    let index = problem.member(STATEMENT).and_then(Value::as_u64);
    let origin = index.and_then(|index| origins.get(usize::try_from(index).ok()?));
    let Some(origin) = origin else {
        let line = origins.last().map_or(1, |last| last.line);
        return clear_position(problem).with(STEP_LINE, line);
    };
    let not_empty = sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE;
    if let Some(message) = &origin.requires_empty
        && problem.sql().is_some_and(|failure| failure.sqlstate == not_empty)
    {
        problem = sql_problem(not_empty, message.clone());
    }
    if origin.is_definition {
        problem = convert_violation(problem);
    }
    if origin.is_internal {
        problem = clear_position(problem);
    }
    problem.with(STEP_LINE, origin.line)
}

/// Gives a violated new constraint the error code that it has outside a transaction.
fn convert_violation(problem: Problem) -> Problem {
    let Some(failure) = problem.sql().cloned() else { return problem };
    let code = match SqlState::decode(&failure.sqlstate) {
        sqlstate::UNIQUE_VIOLATION => Code::IndexFailed,
        sqlstate::FOREIGN_KEY_VIOLATION => Code::ReferenceFailed,
        _ => return problem,
    };
    Problem::new(code, problem.detail()).with_sql(failure)
}

/// Removes the line and column of an error in SQL that the caller did not write.
fn clear_position(problem: Problem) -> Problem {
    match problem.sql().cloned() {
        Some(failure) => problem.with_sql(proto::SqlFailure { line: 0, column: 0, ..failure }),
        None => problem,
    }
}
