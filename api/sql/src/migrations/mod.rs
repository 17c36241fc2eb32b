//! `/admin/sql/migrations`: applies SQL migrations, and records them.
//!
//! One transaction applies and records a migration ([`atomic`]), together with its [`buckets`]. If
//! it asks to run in steps ([`online_request`]), its plan ([`planning`]) is stored instead. Each
//! step then commits together with the migration's progress, on the condition that the progress has
//! not changed, so a step takes effect once however many clients drive it ([`runner`]). Access that
//! the migration changes stays closed until its last step ([`definitions`]). After a failure, it is
//! undone if that loses nothing ([`abandonment`]). The [`history`] keeps its SQL, author, duration
//! and error.

mod abandonment;
mod atomic;
mod buckets;
mod definitions;
mod diff;
mod history;
mod large_files;
mod local_files;
mod online_request;
mod planning;
mod runner;
mod statements;
mod truncation;
mod vault_use;
mod waiting_writers;

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use crate::base::planner_threads::run_planner;
use crate::base::retries::retry_conflicts;
use crate::catalog::migration_records::{
    AppliedMigration, MigrationLedger, MigrationProgress, PART_PREFIX, check_idle,
    compute_checksum, read_progress,
};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;
use history::{HistoryRecorder, MigrationEvent, MigrationRun};
use large_files::{LargeFile, LargeFileFailure};
use online_request::MigrationAtomicity;
use runner::MigrationRunner;
pub(super) use runner::query_string;
pub(super) use statements::run_in_steps;

/// The size of a request, which can contain all pending files.
const BODY_BYTES_MAX: usize = 8 << 20;
/// The size of a version, a name or a snapshot's name.
const LABEL_BYTES_MAX: usize = 255;

/// A migration file.
#[derive(Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlMigrationFile {
    version: String,
    name: String,
    sql: String,
}

/// What to do with migrations.
#[derive(Deserialize, ToSchema)]
#[serde(tag = "action", rename_all = "snake_case")]
pub(crate) enum SqlMigrationRequest {
    /// Plans the files in order, and changes nothing.
    Check { files: Vec<SqlMigrationFile> },
    /// Returns the statements that turn the result of the files into the current definitions.
    Diff { files: Vec<SqlMigrationFile> },
    /// Like `diff`, but the target is the result of `schemas`.
    DiffSchemas { files: Vec<SqlMigrationFile>, schemas: Vec<SqlMigrationFile> },
    /// Binds all functions and views, and the `DO` statements in `blocks`, without running them.
    Inspect { blocks: Vec<String> },
    /// Records the files as applied without running them.
    Mark { files: Vec<SqlMigrationFile> },
    /// Applies an atomic file, or makes another one the current migration. `snapshot` has the rows
    /// for a revert.
    Start { file: SqlMigrationFile, snapshot: String },
    /// Runs steps of the current migration for about two seconds.
    Advance { version: String },
    /// Records a migration that is `ready`, after the client has created its buckets.
    Finish { version: String },
    /// Undoes and forgets the current migration if that discards no rows or values.
    Abandon { version: String },
    /// Restores the earlier definitions. The client then restores `restores` from the snapshot.
    Revert { version: String },
    /// Restores the earlier access, and forgets the migration.
    FinishRevert { version: String },
    /// Writes an applied file into `directory`. Only a development node has one.
    Save { file: SqlMigrationFile },
}

/// The migrations of a cluster.
#[derive(Default, Serialize, ToSchema)]
pub(crate) struct SqlMigrationStatus {
    applied: Vec<AppliedMigration>,
    /// The migration that has started and not finished.
    current: Option<MigrationProgress>,
    /// For `check`, the notices about the definitions. For `start`, warnings.
    /// For `diff`, what to check in `script`.
    notices: Vec<String>,
    /// For `check`, whether a file rewrites a table, changes buckets or has a planned block.
    needs_migration: bool,
    /// For `check`, the statements that can destroy existing data: dropped tables and columns, and
    /// deletions.
    dangers: Vec<String>,
    /// For `check`, whether clients get privileges on new objects in `public` after the files.
    has_default_grants: bool,
    /// For `check`, the privileges of clients in `public` that no policy limits after the files.
    unprotected: Vec<String>,
    /// For `check`, the exposed tables that lose their row-level security.
    unsecured_tables: Vec<String>,
    /// For `check`, whether each file is atomic.
    atomicity: Vec<MigrationAtomicity>,
    /// For `inspect`, the statements that would fail, or that PostgreSQL would refuse.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    code: Option<aerodb_ddl::CodeFindings>,
    /// For `advance`, the buckets that a `ready` migration still needs.
    #[schema(value_type = Vec<Object>)]
    buckets: Vec<Value>,
    /// For `revert`, the collections to restore from the snapshot.
    restores: Vec<String>,
    /// For `diff`, the statements. For a list with `version`, the SQL of that run.
    script: String,
    /// For a list, the latest run of each recent version, including failed ones, oldest first.
    runs: Vec<MigrationRun>,
    /// For a list, the directory in which the caller can `save` migrations.
    directory: Option<String>,
    /// For a list, whether `PUT` can apply a large file as one transaction.
    #[serde(skip_serializing_if = "Option::is_none")]
    accepts_large_files: Option<bool>,
}

/// Lists the applied SQL migrations, and the progress of the current one.
///
/// For read-only keys and the `support` and `viewer` roles, the SQL has no literals or comments.
#[utoipa::path(
    get, path = "/admin/sql/migrations", tag = "admin", operation_id = "listSqlMigrations",
    params(("version" = Option<String>, Query, description = "Also return this version's SQL.")),
    responses((status = 200, body = SqlMigrationStatus), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let version = params.take("version");
    params.finish()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let script = version.map(|it| history::read_sql(&view, &caller, &it)).transpose()?;
    let directory = state.options().migrations_dir.as_ref().filter(|_| caller.is_developer());
    let status = SqlMigrationStatus {
        script: script.unwrap_or_default(),
        // Without this, the CLI of 0.4.0 would apply a large file in parts, not atomically.
        accepts_large_files: Some(true),
        runs: history::list_runs(&view, &caller)?,
        directory: directory.map(|it| it.display().to_string()),
        ..SqlMigrationStatus::default()
    };
    respond(&view, status)
}

/// Checks, applies or reverts SQL migrations.
///
/// `aerodb migration` calls this route. Every action can be repeated safely.
#[utoipa::path(
    post, path = "/admin/sql/migrations", tag = "admin", operation_id = "changeSqlMigrations",
    request_body = SqlMigrationRequest,
    responses((status = 200, body = SqlMigrationStatus), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(request): JsonBody<SqlMigrationRequest, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let runner = MigrationRunner { state: &state, caller: &caller };
    let mut status = SqlMigrationStatus::default();
    let history = HistoryRecorder { state: &state, caller: &caller, started_at_ms: state.now_ms() };
    match request {
        SqlMigrationRequest::Check { files } => {
            check_idle(&view)?;
            let planning = state.clone();
            let reader = caller.clone();
            let check = move || planning::check_files(&planning, &reader, &view, &files);
            status = run_planner(&state, &caller, check).await?;
        }
        SqlMigrationRequest::Diff { files } => {
            check_idle(&view)?;
            status = run_planner(&state, &caller, move || diff::diff_files(&view, &files)).await?;
        }
        SqlMigrationRequest::DiffSchemas { files, schemas } => {
            let compare = move || diff::diff_schemas(&view, &files, &schemas);
            status = run_planner(&state, &caller, compare).await?;
        }
        SqlMigrationRequest::Inspect { blocks } => {
            let inspect = move || Ok(aerodb_ddl::inspect_code(view.sql_schema(), &blocks));
            status.code = Some(run_planner(&state, &caller, inspect).await?);
        }
        SqlMigrationRequest::Mark { files } => {
            check_idle(&view)?;
            let mut ledger = MigrationLedger::read(&view)?;
            for file in &files {
                check_labels(&[&file.version, &file.name])?;
                ledger.record(AppliedMigration {
                    version: file.version.clone(),
                    name: file.name.clone(),
                    checksum: compute_checksum(&file.sql),
                    applied_at: aerodb_engine::rfc3339(state.now_ms()),
                    is_marked: true,
                });
            }
            let versions: Vec<_> = files.iter().map(|file| file.version.as_str()).collect();
            let detail = json!({ "count": versions.len(), "last": versions.last() });
            let write = ledger.save(SystemWrite::new())?;
            runner
                .submit(with_audit_entry(write, &caller, "sql_migrations_marked", "sql", detail)?)
                .await?;
            for files in files.chunks(history::WRITE_FILES_MAX) {
                history.record(MigrationEvent::Started(files), None).await;
            }
        }
        SqlMigrationRequest::Start { file, snapshot } => {
            check_labels(&[&file.version, &file.name, &snapshot])?;
            let is_new = read_progress(&view)?.is_none()
                && MigrationLedger::read(&view)?
                    .applied
                    .iter()
                    .all(|it| it.version != file.version);
            state.create_service_collections().await;
            let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
            let time_zone = choose_time_zone(&view, &file.sql);
            let result = runner.start(view, file.clone(), snapshot, &time_zone).await;
            if is_new && !file.version.starts_with(PART_PREFIX) {
                history.record(MigrationEvent::Started(&[file]), result.as_ref().err()).await;
            }
            status.notices = result?;
        }
        SqlMigrationRequest::Advance { version } => {
            let result = runner.advance(&version).await;
            history.record(MigrationEvent::Continued(&version), result.as_ref().err()).await;
            status.buckets = result?;
        }
        SqlMigrationRequest::Finish { version } => {
            runner.finish(&version).await?;
            history.record(MigrationEvent::Continued(&version), None).await;
        }
        SqlMigrationRequest::Abandon { version } => runner.abandon(&version).await?,
        SqlMigrationRequest::Revert { version } => {
            status.restores = Box::pin(retry_conflicts(|| runner.revert(&version))).await?;
        }
        SqlMigrationRequest::FinishRevert { version } => {
            Box::pin(retry_conflicts(|| runner.finish_revert(&version))).await?;
        }
        SqlMigrationRequest::Save { file } => {
            let directory = state.options().migrations_dir.clone();
            let save = move || local_files::save_file(directory.as_deref(), &view, &file);
            run_planner(&state, &caller, save).await?;
        }
    }
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    respond(&view, status)
}

/// Applies a SQL file of any size as one transaction.
///
/// Each line of the body is a part, with `sql`, `line_offset` and optionally `repeated_bytes`, the
/// size of a prefix of `sql` that is skipped. The last line is the file to record, with `version`,
/// `name` and a `sql` that only identifies its content. If the file asks to run in steps, nothing
/// changes: `applied` lacks it, and `notices` has the reason.
#[utoipa::path(
    put, path = "/admin/sql/migrations", tag = "admin", operation_id = "applyLargeSqlFile",
    request_body(content = String, content_type = "application/x-ndjson"),
    responses((status = 200, body = SqlMigrationStatus), ProblemResponses)
)]
pub(crate) async fn upload(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let history = HistoryRecorder { state: &state, caller: &caller, started_at_ms: state.now_ms() };
    let file = LargeFile::receive(&state, request.into_body()).await?;
    check_labels(&[&file.record.version, &file.record.name])?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let is_new =
        MigrationLedger::read(&view)?.applied.iter().all(|it| it.version != file.record.version);
    let runner = MigrationRunner { state: &state, caller: &caller };
    let (result, has_run) = match runner.apply_large_file(&file).await {
        Ok(warnings) => (Ok(warnings), is_new),
        Err(LargeFileFailure::Refused(problem)) => (Err(problem), is_new),
        Err(LargeFileFailure::NeedsParts(reason)) => (Ok(vec![reason]), false),
    };
    if has_run {
        history.record(MigrationEvent::Started(&[file.record]), result.as_ref().err()).await;
    }
    let status = SqlMigrationStatus { notices: result?, ..SqlMigrationStatus::default() };
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    respond(&view, status)
}

fn check_labels(labels: &[&str]) -> Result<(), Problem> {
    if labels.iter().all(|label| label.len() <= LABEL_BYTES_MAX) {
        return Ok(());
    }
    let message = format!("a version or name can have at most {LABEL_BYTES_MAX} bytes");
    Err(Problem::parameter("file", message))
}

fn respond(view: &StateView, status: SqlMigrationStatus) -> Result<Response, Problem> {
    let applied = MigrationLedger::read(view)?.applied;
    let current = read_progress(view)?;
    serialized(StatusCode::OK, &SqlMigrationStatus { applied, current, ..status })
}

/// The time zone of a file that runs in steps. No setting lasts from one step to the next, so a
/// `SET timezone` applies to the whole file.
fn choose_time_zone(view: &aerodb_engine::StateView, sql: &str) -> String {
    let name = view.sql_schema().default_zone_name();
    let sets_utc =
        || aerodb_ddl::classify_script(sql).is_ok_and(|all| all.iter().any(|it| it.sets_utc()));
    if name == "UTC" || sets_utc() { "UTC" } else { name }.to_owned()
}
