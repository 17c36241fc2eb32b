//! Converts planned steps to the operations that the leader runs in a transaction. Each definition
//! is planned on the catalog that the earlier ones will leave.

use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{
    DefinitionPlan, MigrationStep, RetypedColumn, RowSelection, StepAction, StoredCatalog,
    UnappliedStatements, classify_script, plan_statements,
};
use aerodb_engine::StateView;
use aerodb_engine::decide::CatalogPreview;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::SqlState;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use prost::Message;
use proto::SqlStatementStep;
use proto::catalog_change::Change;
use proto::sql_transaction_step::Action;

use super::planning::DefinitionSender;
use crate::base::errors::{OBJECT, STATEMENT, STEP_LINE, convert_error, read_number, sql_problem};
use crate::catalog::changes;
use crate::catalog::rewrites::add_unchanged_tables;

/// A part travels to the leader in one message of at most 8 MiB, which also names the caller.
const PART_BYTES_MAX: usize = (8 << 20) - (128 << 10);
/// The tag and the length that precede a step in that message.
const STEP_HEADER_BYTES: usize = 5;

/// Consecutive steps that fit into one message.
pub(crate) struct PlannedPart {
    pub(crate) operation: proto::SqlTransaction,
    /// The size of `operation`.
    pub(crate) bytes: usize,
    /// The origin of each result that the leader returns.
    origins: Vec<ResultOrigin>,
}

/// The step that a result or an error belongs to.
#[derive(Clone, Default)]
struct ResultOrigin {
    line: u64,
    /// Whether the planner wrote its statement, so that positions in it mean nothing to the caller.
    is_internal: bool,
    is_definition: bool,
    /// The message for a definition that finds rows in a table which must be empty.
    requires_empty: Option<String>,
}

/// A step of definitions inside a transaction. Nobody sees its result, so it closes nothing.
struct DefinitionStep<'s> {
    statements: &'s [String],
    /// Later steps rewrite and validate the rows.
    is_rewrite: bool,
    /// The column that it retypes, whose rows the next step converts.
    retyped: Option<&'s RetypedColumn>,
    /// The column whose rows the previous step has converted.
    converted: Option<&'s RetypedColumn>,
    sender: DefinitionSender<'s>,
}

impl DefinitionStep<'_> {
    fn is_empty(&self) -> bool {
        self.statements.is_empty() && self.converted.is_none()
    }

    fn plan(&self, view: &StateView) -> Result<DefinitionPlan, Problem> {
        let catalog = StoredCatalog {
            // The step was checked with the rest of its script, which can be a dump.
            unapplied: UnappliedStatements::Warn,
            ..self.sender.read_catalog(view)
        };
        let script = self.statements.join("\n;\n");
        let statements = classify_script(&script).map_err(|error| convert_error(&error))?;
        let mut plan = plan_statements(&catalog, &statements)
            .map_err(|failure| convert_error(&failure.error))?;
        let mut needed = std::collections::BTreeSet::new();
        for column in self.retyped.into_iter().chain(self.converted) {
            let holders = catalog.collections.iter().filter(|it| {
                it.table.as_ref().is_some_and(|table| column.belongs_to(&it.name, table))
            });
            needed.extend(holders.map(|it| it.name.clone()));
        }
        add_unchanged_tables(&catalog, &mut plan, needed.iter().map(String::as_str).collect())?;
        for change in &mut plan.collections {
            if self.is_rewrite && !change.is_recreated {
                change.requires_empty = None;
            }
            if let Some(column) = self.retyped {
                column.begin_conversion(&catalog, change);
            }
        }
        Ok(plan)
    }
}

/// Converts the steps of a plan to parts.
struct PartBuilder<'a> {
    state: &'a ApiState,
    sender: DefinitionSender<'a>,
    preview: &'a mut CatalogPreview,
    earlier: Vec<PlannedPart>,
    current: PlannedPart,
    /// The column that the latest DDL step has retyped.
    retyped: Option<&'a RetypedColumn>,
}

/// Converts `steps`, which follow the changes of `preview`, and adds their own changes to it. An
/// error has [`STEP_LINE`].
pub(crate) fn build_parts(
    state: &ApiState,
    sender: DefinitionSender<'_>,
    preview: &mut CatalogPreview,
    steps: &[MigrationStep],
) -> Result<Vec<PlannedPart>, Problem> {
    let current = PlannedPart::new(preview.view().catalog_revision());
    let mut builder =
        PartBuilder { state, sender, preview, earlier: Vec::new(), current, retyped: None };
    for step in steps {
        builder
            .add_step(step)
            .map_err(|problem| clear_position(problem).with(STEP_LINE, step.line))?;
    }
    builder.earlier.push(builder.current);
    Ok(builder.earlier)
}

impl<'a> PartBuilder<'a> {
    fn add_step(&mut self, step: &'a MigrationStep) -> Result<(), Problem> {
        let run = match &step.action {
            StepAction::Define { statements, is_rewrite, .. } => {
                let definitions = DefinitionStep {
                    statements,
                    is_rewrite: *is_rewrite,
                    retyped: None,
                    converted: self.retyped.take(),
                    sender: self.sender,
                };
                if definitions.is_empty() {
                    return Ok(());
                }
                return self.add_definitions(&definitions, step.line);
            }
            StepAction::Retype { statement, column } => {
                if self.preview.view().feature_level() < proto::FEATURE_LEVEL_12 {
                    let detail = "changing the type of a column with rows needs feature level 12: \
                                  upgrade all nodes, or run `aerodb sql --batched`";
                    return Err(Problem::new(Code::UpgradeUnfinished, detail));
                }
                let definitions = DefinitionStep {
                    statements: std::slice::from_ref(statement),
                    is_rewrite: true,
                    retyped: Some(column),
                    converted: self.retyped.replace(column),
                    sender: self.sender,
                };
                return self.add_definitions(&definitions, step.line);
            }
            // `Load` is like `Run`, but skips ordinary triggers.
            StepAction::Run(statements) | StepAction::Load(statements) => SqlStatementStep {
                statements: statements.clone(),
                skips_triggers: matches!(step.action, StepAction::Load(_)),
                is_internal: step.is_internal,
                is_replica: step.is_replica,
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
                let truncation = proto::SqlTruncation {
                    collections: collections.clone(),
                    partitions: partitions.clone(),
                };
                let origin =
                    ResultOrigin { line: step.line, is_internal: true, ..Default::default() };
                return self.push(Action::Truncate(truncation), origin);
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
        let origin =
            ResultOrigin { line: step.line, is_internal: run.is_internal, ..Default::default() };
        self.push(Action::Run(run), origin)
    }

    /// Appends `action` to the last part, or to a new one if it does not fit.
    fn push(&mut self, action: Action, origin: ResultOrigin) -> Result<(), Problem> {
        let result_count = if let Action::Run(run) = &action { run.statements.len() } else { 1 };
        let step = proto::SqlTransactionStep { action: Some(action) };
        let bytes = step.encoded_len() + STEP_HEADER_BYTES;
        if bytes > PART_BYTES_MAX {
            let message = format!("a step expands to more than {PART_BYTES_MAX} bytes");
            return Err(sql_problem(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if self.current.bytes + bytes > PART_BYTES_MAX {
            let next = PlannedPart::new(self.current.operation.catalog_revision);
            self.earlier.push(std::mem::replace(&mut self.current, next));
        }
        self.current.origins.extend(std::iter::repeat_n(origin, result_count));
        self.current.operation.steps.push(step);
        self.current.bytes += bytes;
        Ok(())
    }

    /// Plans a DDL step on the previewed catalog, and applies it there.
    fn add_definitions(
        &mut self,
        definitions: &DefinitionStep<'_>,
        line: u64,
    ) -> Result<(), Problem> {
        let view = self.preview.view();
        let plan = definitions.plan(&view)?;
        let catalog_changes = changes::list_changes(self.state, &view, &plan)?;
        if catalog_changes.is_empty() {
            return Ok(());
        }
        let command = changes::build_command(catalog_changes, SystemWrite::new())?;
        self.preview.apply(&command).map_err(QueryError::from)?.map_err(|refusal| {
            let problem = refusal_problem(refusal, view.revision());
            let refused = read_number(&problem, STATEMENT).and_then(|it| usize::try_from(it).ok());
            let refused = refused.and_then(|index| command.changes.get(index)?.change.as_ref());
            problem.with(OBJECT, refused.and_then(changes::name_collection))
        })?;

        let reasons: Vec<_> =
            plan.collections.iter().filter_map(|it| it.requires_empty.as_deref()).collect();
        // With several such tables, only the leader's message tells which one has rows.
        let requires_empty = (reasons.len() == 1).then(|| reasons.concat());
        let origin = ResultOrigin { line, is_internal: true, is_definition: true, requires_empty };
        self.push(Action::Define(command), origin)
    }
}

impl PlannedPart {
    fn new(catalog_revision: u64) -> Self {
        let operation = proto::SqlTransaction { catalog_revision, ..Default::default() };
        Self { operation, bytes: 0, origins: Vec::new() }
    }

    /// Its changes of the catalog.
    pub(crate) fn list_definitions(&self) -> impl Iterator<Item = &proto::ChangeCatalog> {
        self.operation.steps.iter().filter_map(|step| match &step.action {
            Some(Action::Define(change)) => Some(change),
            _ => None,
        })
    }

    /// The indexes that enforce nothing. On a large table, they are built after the commit.
    pub(crate) fn list_plain_indexes(&self) -> impl Iterator<Item = &Change> {
        let changes = self.list_definitions().flat_map(|command| &command.changes);
        changes.filter_map(|it| it.change.as_ref()).filter(|change| {
            matches!(change, Change::CreateIndex(proto::CreateIndex { index: Some(index), .. })
                if !index.unique)
        })
    }

    /// Gives the leader's refusal the [`STEP_LINE`] of its step.
    pub(crate) fn explain_refusal(&self, mut problem: Problem) -> Problem {
        let index = read_number(&problem, STATEMENT);
        let origin = index.and_then(|index| self.origins.get(usize::try_from(index).ok()?));
        let Some(origin) = origin else {
            let line = self.origins.last().map_or(1, |last| last.line);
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
pub(crate) fn clear_position(problem: Problem) -> Problem {
    match problem.sql().cloned() {
        Some(failure) => problem.with_sql(proto::SqlFailure { line: 0, column: 0, ..failure }),
        None => problem,
    }
}
