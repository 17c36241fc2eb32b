//! Plans the definitions of PostgreSQL connections, and runs those online that must not block
//! writers.

use std::sync::Arc;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_session::planners::{
    DefinitionService, OnlineStatement, RewriteMode, StagedDefinitions,
};
use aerodb_ddl::{
    FullVacuum, StatementSource, StoredCatalog, UnappliedStatements, adds_local_value,
    classify_script, plan_statements, read_full_vacuum, reads_parameters, resolve_definition,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{ConnectionSettings, SqlResult};
use aerodb_proto::SqlNotice;
use aerodb_raft::ReadConsistency;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use crate::base::errors::{convert_error, ensure_sqlstate, sql_problem};
use crate::base::planner_threads::run_planner;
use crate::catalog::audit_details::AuditedStatements;
use crate::catalog::stored;
use crate::migrations;
use crate::online::BuildFailure;
use crate::online::planned_change::DefinitionPlanner;
use crate::online::statements::{OnlineCondition, OnlineDefinitions, OnlineOutcome};
use crate::sessions::planning::PlanningRules;
use crate::sessions::staged::TransactionDefinitions;
use crate::vacuum::statement::run_vacuum;

/// The planner of `/admin/sql`, for PostgreSQL connections.
pub struct ConnectionDefinitions;

/// How a statement runs outside a transaction.
enum OnlineWork {
    Vacuum(FullVacuum),
    /// As one catalog change, unless its plan has to write rows.
    Change(OnlineDefinitions),
    Rewrite,
}

impl DefinitionService for ConnectionDefinitions {
    fn begin(
        &self,
        state: &ApiState,
        caller: &Caller,
        view: Arc<StateView>,
    ) -> Arc<dyn StagedDefinitions> {
        let rules = PlanningRules {
            source: StatementSource::Connection,
            author: stored::identify_author(caller),
            unapplied: UnappliedStatements::Refuse,
        };
        TransactionDefinitions::begin(state, caller, rules, view)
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
    let message = "the statement cannot run online, and has changed nothing: run it between BEGIN \
                   and COMMIT, or SET aerodb.batched_ddl = on to run it without atomicity";
    Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message))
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

/// Decides how `text` runs, which has been resolved for `catalog`.
fn choose_work(
    catalog: &StoredCatalog,
    text: &str,
    cancel: CancellationToken,
) -> SqlResult<OnlineWork> {
    if let Some(vacuum) = read_full_vacuum(text)? {
        return Ok(OnlineWork::Vacuum(vacuum));
    }
    let statements = classify_script(text)?;
    // A catalog change is planned in the time zone of the database.
    if adds_local_value(catalog, text)
        || statements.iter().any(|it| it.is_planned_write() || it.renames_label())
    {
        return Ok(OnlineWork::Rewrite);
    }
    let mut audited = AuditedStatements::default();
    statements.iter().for_each(|statement| audited.push(statement));
    // Undoing any other statement could lose data.
    let can_cancel = statements.iter().all(|it| it.command == "CREATE INDEX");
    let text = text.to_owned();
    let plan = move |stored: &StoredCatalog| {
        let statements = classify_script(&text).map_err(|error| convert_error(&error))?;
        plan_statements(stored, &statements).map_err(|failure| convert_error(&failure.error))
    };
    Ok(OnlineWork::Change(OnlineDefinitions {
        planner: DefinitionPlanner::new(plan),
        condition: OnlineCondition::Always,
        audit_detail: audited.describe(),
        cancel: if can_cancel { cancel } else { CancellationToken::new() },
    }))
}

async fn dispatch_statement(
    state: ApiState,
    caller: Caller,
    statement: OnlineStatement,
    cancel: CancellationToken,
) -> Result<Vec<SqlNotice>, Problem> {
    let OnlineStatement { text, search_path, settings, mode } = statement;
    let time_zone = settings.encode_zone();
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let resolve = move || {
        refuse_custom_parameters(&view, &text, &settings)?;
        let catalog = StoredCatalog { zone: settings.zone(), ..stored::read_catalog(&view) };
        let resolved = resolve_definition(&catalog, &text, &search_path, 1)
            .and_then(|text| Ok((choose_work(&catalog, &text, cancel)?, text)));
        resolved.map_err(|error| convert_error(&error))
    };
    let (work, text) = run_planner(&state, &caller, resolve).await?;
    match work {
        OnlineWork::Vacuum(vacuum) => return Ok(run_vacuum(&state, &caller, &vacuum).await?.1),
        OnlineWork::Change(definitions) => match definitions.run(&state, &caller).await {
            Ok(OnlineOutcome::Committed { notices, .. }) => return Ok(notices),
            Ok(OnlineOutcome::Unsuitable) => {}
            Err(BuildFailure::Undone(problem) | BuildFailure::Committed(problem)) => {
                return Err(problem);
            }
        },
        OnlineWork::Rewrite => {}
    }
    rewrite_rows(&state, &caller, &text, &time_zone, mode).await
}
