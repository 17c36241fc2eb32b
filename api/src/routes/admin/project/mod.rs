//! `/admin/project`: the whole setup of a cluster as files, for `aerodb project`.
//!
//! Each service gives its part and turns files into writes ([`ProjectPart`]). A push checks all
//! files first ([`planner`]), and then makes all changes in one command.
//!
//! [`ProjectPart`]: aerodb_api_core::project::ProjectPart

mod collections;
mod differences;
mod plan;
mod planner;
pub(super) mod policies;
mod risks;
mod schemas;
mod sql;
mod sql_parts;

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::credential::USERS;
use aerodb_engine::json as engine_json;
use aerodb_engine::prepare::SystemWrite;
use aerodb_proto::Collection;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use aerodb_api_backups::begin_in_new_target;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::catalog_change::{CatalogChangeSet, change_catalog};
use aerodb_api_core::project::ProjectFiles;
use aerodb_api_core::request::described::IdempotencyParam;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use plan::{FileChange, ProjectWarning, PushPlan, WantedProject, project_files};
pub use schemas::list_project_schemas;

/// Bytes of a project without the code of functions: more than one command can hold.
const BODY_BYTES_MAX: usize = 16 << 20;
/// Files that the audit log names of one push.
const AUDITED_FILES_MAX: usize = 1_000;

/// The files of one collection, as a pull writes them: its definition, and its policies.
///
/// # Errors
/// When a policy is of a newer version.
pub fn collection_files(collection: &Collection) -> Result<[Value; 2], Problem> {
    let definition = collections::file(&CollectionDefinition::of(collection))?;
    Ok([definition, policies::file(&collection.policies)?])
}

/// A cluster's configuration, as project files.
#[derive(Serialize, ToSchema)]
pub(crate) struct Project {
    /// The files, keyed by path, such as `collections/notes`. Secrets appear only as
    /// `$AERODB_SECRET_…` placeholders. The files under `sql/` are strings.
    #[schema(value_type = Object)]
    files: ProjectFiles,
    revision: u64,
}

/// The configuration to apply to a cluster.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewProject {
    /// The files, in the format returned by `GET /admin/project`. Each file is the complete
    /// definition of one resource.
    #[schema(value_type = Object)]
    files: ProjectFiles,
    /// Secret values, keyed by name without the `$`. Omitted secrets keep their current values.
    #[serde(default)]
    #[schema(value_type = Object)]
    secrets: BTreeMap<String, String>,
    /// Files or file types to skip, such as `settings/auth` or `webhooks`.
    #[serde(default)]
    except: Vec<String>,
    /// Whether `files` includes the project's `sql/` files. If it is false and there are none,
    /// `delete` keeps the cluster's SQL definitions.
    #[serde(default)]
    sql: bool,
}

/// The changes that a push made, or would make in a dry run.
#[derive(Serialize, ToSchema)]
pub(crate) struct ProjectDifferences {
    /// The changes, sorted by file path.
    changes: Vec<FileChange>,
    /// The paths of the resources that have no file and stay in the cluster.
    kept: Vec<String>,
    /// The snapshots that were taken before the push. Empty in a dry run.
    snapshots: Vec<String>,
    /// The secrets that are neither in the request nor in the cluster. Non-empty only in a dry run.
    missing_secrets: BTreeSet<String>,
    /// Warnings about the project's SQL and policies, whether or not the push changes them.
    warnings: Vec<ProjectWarning>,
    revision: u64,
}

/// Exports the cluster's configuration as project files.
///
/// Returns collections and their indexes, policies, SQL definitions, stored queries, functions,
/// buckets, persistent topics, webhooks, alerts and settings, all read at one revision. The files
/// contain no IDs, timestamps, revisions or secret values. Function code is available at
/// `/admin/functions/{name}/source`.
#[utoipa::path(
    get, path = "/admin/project", tag = "admin", operation_id = "readProject",
    responses((status = 200, body = Project), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let revision = view.revision();
    let files = state.fetching(move || Ok(project_files(&view))).await??;
    let answer = serialized(StatusCode::OK, &Project { files, revision })?;
    Ok(ReadRevision::revision(revision).add_to(answer))
}

/// Applies project files to the cluster.
///
/// All files are validated first, and all changes are applied atomically at one revision. Resources
/// without a file are kept unless `delete` is set. Upload new function code to
/// `/admin/functions/{name}/draft` first.
#[utoipa::path(
    put, path = "/admin/project", tag = "admin", operation_id = "pushProject", request_body = NewProject,
    params(
        ("dry_run" = Option<bool>, Query, description = "If `true`, report the changes without applying them"),
        ("delete" = Option<bool>, Query, description = "If `true`, delete resources that have no file, including their data. Settings are kept"),
        IdempotencyParam,
    ),
    responses(
        (status = 200, description = "The changes", body = ProjectDifferences),
        ProblemResponses,
    )
)]
pub(super) async fn push(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let is_trial = params.take_bool("dry_run")?.unwrap_or(false);
    let deletes = params.take_bool("delete")?.unwrap_or(false);
    params.finish()?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    // Serde would take the last of two equal keys, and round numbers.
    engine_json::parse(&body.bytes, &engine_json::STORED)?;
    let NewProject { files, secrets, except, sql } =
        serde_json::from_slice(&body.bytes).map_err(|error| {
            Problem::new(Code::InvalidParameter, format!("invalid project: {error}"))
        })?;
    // Otherwise the indexes that an upgrade is replacing would appear as the project's changes.
    aerodb_api_sql::wait_for_definitions(&state).await;
    let upgrading_tables = aerodb_api_sql::list_upgrading_tables(&state);
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if !is_trial {
        // A push would reopen the tables that the migration has closed.
        aerodb_api_sql::check_idle(&view)?;
    }
    let revision = view.revision();
    let wanted = WantedProject { files, secrets, deletes, except, has_sql: sql };
    let (planning, pusher) = (state.clone(), caller.clone());
    let mut plan = state.fetching(move || Ok(wanted.plan(&planning, pusher, view))).await??;
    check(&plan, is_trial)?;
    // Other pushes proceed, because they may repair an upgrade that keeps failing.
    if plan.creates_index_on(&upgrading_tables) && !plan.changes_sql_files() {
        let detail = "the upgrade of the SQL definitions is still running, so the project cannot \
                      be compared yet: retry when the leader has logged sql_upgraded";
        return Err(Problem::new(Code::UpgradeUnfinished, detail));
    }
    let mut differences = ProjectDifferences {
        changes: Vec::new(),
        kept: std::mem::take(&mut plan.kept),
        snapshots: Vec::new(),
        missing_secrets: std::mem::take(&mut plan.missing_secrets),
        warnings: std::mem::take(&mut plan.warnings),
        revision,
    };
    if is_trial || plan.changes.is_empty() {
        differences.changes = plan.changes;
        return respond(&differences);
    }
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    (differences.changes, differences.revision) = make(&state, &caller, key, plan).await?;
    // The push has committed, so a failure to list its snapshots must not fail the request.
    match find_snapshots(&state, &caller, differences.revision).await {
        Ok(names) => differences.snapshots = names,
        Err(problem) => {
            tracing::warn!(code = problem.code().name(), "cannot list the snapshots of a push");
        }
    }
    respond(&differences)
}

fn respond(differences: &ProjectDifferences) -> Result<Response, Problem> {
    let response = serialized(StatusCode::OK, differences)?;
    Ok(ReadRevision::revision(differences.revision).add_to(response))
}

/// The names of the automatic snapshots that the write at `revision` took.
async fn find_snapshots(
    state: &ApiState,
    caller: &Caller,
    revision: u64,
) -> Result<Vec<String>, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let mut snapshots = view.snapshots()?;
    snapshots.retain(|snapshot| snapshot.before.is_some() && snapshot.revision + 1 == revision);
    Ok(snapshots.into_iter().map(|snapshot| snapshot.name).collect())
}

/// Refuses a push with mistakes, and one that lacks secrets.
fn check(plan: &PushPlan, is_trial: bool) -> Result<(), Problem> {
    let missing = plan.missing_secrets.iter().filter(|_| !is_trial).map(|name| {
        let message =
            "this secret is not set in the request or in the cluster; set the environment \
             variable and push again";
        (name.clone(), message.to_owned())
    });
    let mistakes: Vec<(String, String)> = plan.mistakes.iter().cloned().chain(missing).collect();
    let Some((place, message)) = mistakes.first() else { return Ok(()) };
    let others = match mistakes.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} more; see `errors`)"),
    };
    let detail = format!("{place}: {message}{others}. No changes were applied");
    let problem = Problem::new(Code::InvalidParameter, detail);
    Err(mistakes
        .into_iter()
        .fold(problem, |problem, (place, message)| problem.with_mistake(place, message)))
}

/// Makes all changes in one command. Returns them, and the revision.
async fn make(
    state: &ApiState,
    caller: &Caller,
    key: Option<aerodb_proto::IdempotencyKey>,
    plan: PushPlan,
) -> Result<(Vec<FileChange>, u64), Problem> {
    let mut documents = SystemWrite::new();
    if plan.needs_users {
        documents = documents.create(&USERS)?;
    }
    for (file, write) in plan.documents {
        documents = write(documents).map_err(|problem| problem.prefixed(&format!("{file}: ")))?;
    }
    let begins_backups = plan.backups.is_some() && !plan.continues_backups;
    if let Some(backups) = plan.backups {
        let cluster_id = state.handle().cluster_id();
        documents = backups.with_marked_target(&cluster_id).await?.add_to(documents)?;
    }
    let (files, changes): (Vec<String>, Vec<_>) = plan.catalog.into_iter().unzip();
    let names = plan.changes.iter().take(AUDITED_FILES_MAX).map(|change| change.file.as_str());
    let detail = json!({ "files": names.collect::<Vec<_>>(), "changes": plan.changes.len() });
    let set = CatalogChangeSet { changes, documents };
    let made = change_catalog(state, caller, key, set, ("project_pushed", "project", detail));
    let outcome = made.await.map_err(|problem| {
        let at = problem.member("index").and_then(Value::as_u64);
        let file = at.and_then(|at| files.get(usize::try_from(at).ok()?)).cloned();
        match file {
            Some(file) => problem.prefixed(&format!("{file}: ")),
            None => problem,
        }
    })?;
    if begins_backups && let Err(problem) = begin_in_new_target(state).await {
        tracing::warn!(
            code = problem.code().name(),
            "cannot start the first backup now; it will run at its scheduled time"
        );
    }
    let state = state.clone();
    panics::spawn(async move { aerodb_api_functions::remove_leftovers(&state).await });
    Ok((plan.changes, outcome.revision))
}
