//! Restores of collections from a snapshot, and how far they are.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use aerodb_engine::StateView;
use aerodb_engine::prepare::check_collection_name;
use aerodb_engine::snapshots::{RestoreJob, RestoreObstacle, RestoreState};
use aerodb_engine::sql::{ColumnDifference, ColumnDifferenceKind, RowLayout, compare_columns};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use proto::command::Op;

use super::read_json;
use aerodb_api_core::access::new_id;
use aerodb_api_core::audit::command_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use aerodb_api_sql::{create_table_copy, drop_table_copy, plan_restored_tables};

/// How often the definitions of a restore are planned while other requests change the catalog.
const ATTEMPTS_MAX: u32 = 10;

/// The collections to restore from a snapshot.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RestoreRequest {
    /// The collection names. Defaults to all collections in the snapshot.
    #[serde(default)]
    collections: Vec<String>,
    /// Restores a single collection under this name, leaving the existing collection unchanged.
    #[serde(default, rename = "as")]
    new_name: Option<String>,
}

/// The status of a restore.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Restore)]
pub struct RestoreDescription {
    pub id: String,
    pub snapshot: String,
    /// `checking`, `writing`, `reverting`, `done` or `refused`.
    pub state: String,
    pub collections: Vec<String>,
    /// The number of documents restored, including those in recovered collections that had been
    /// dropped.
    pub written: u64,
    /// The number of documents deleted, including those in collections that the restore dropped.
    pub deleted: u64,
    /// The name of the snapshot to restore in order to undo this restore.
    pub undo: String,
    /// A sample of the items that cannot be restored.
    pub problems: Vec<RestoreProblem>,
    /// The total number of items that cannot be restored.
    pub problem_count: u64,
    /// What to check afterwards, such as dropped columns, whose values are not restored.
    pub warnings: Vec<String>,
}

/// A document or collection that cannot be restored.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct RestoreProblem {
    pub collection: String,
    /// The document ID. Empty if the problem concerns the collection itself.
    pub id: String,
    pub message: String,
}

impl RestoreDescription {
    fn new(job: RestoreJob, warnings: Vec<String>) -> Self {
        let problem = |RestoreObstacle { collection, id, message }| RestoreProblem {
            collection,
            id,
            message,
        };
        Self {
            state: match job.state {
                RestoreState::Checking => "checking",
                RestoreState::Writing => "writing",
                RestoreState::Reverting => "reverting",
                RestoreState::Done => "done",
                RestoreState::Refused => "refused",
            }
            .to_owned(),
            id: job.id,
            snapshot: job.snapshot,
            collections: job.collections.into_iter().map(|target| target.name).collect(),
            written: job.written,
            deleted: job.deleted,
            undo: job.undo,
            problems: job.problems.into_iter().map(problem).collect(),
            problem_count: job.problem_count,
            warnings,
        }
    }
}

/// Starts restoring collections from a snapshot.
///
/// Until the restore completes, the collections reject writes and reads return the data from before
/// the restore.
#[utoipa::path(
    post, path = "/admin/snapshots/{snapshot}/restore", tag = "snapshots", operation_id = "restoreSnapshot", request_body = RestoreRequest,
    params(("snapshot" = String, Path, description = "The snapshot name")),
    responses((status = 202, body = RestoreDescription), ProblemResponses)
)]
pub(super) async fn begin(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let RestoreRequest { collections, new_name } = read_json(&state, request).await?;
    new_name.iter().try_for_each(|name| check_collection_name(name))?;
    let job = new_id();
    let begin = proto::BeginRestore {
        job: job.clone(),
        snapshot: name,
        collections,
        new_name: new_name.unwrap_or_default(),
        made_by: caller.id().to_owned(),
        definitions: None,
    };
    let min_revision = match find_copied_table(&state, &caller, &begin).await? {
        Some(layout) => submit_table_copy(&state, &caller, begin, &layout).await?,
        None => submit(&state, &caller, begin).await?,
    };
    answer(&state, &caller, ReadConsistency::Session { min_revision }, &job, StatusCode::ACCEPTED)
        .await
}

/// The layout of the SQL table that `begin` restores under a new name, if it does.
async fn find_copied_table(
    state: &ApiState,
    caller: &Caller,
    begin: &proto::BeginRestore,
) -> Result<Option<RowLayout>, Problem> {
    if begin.new_name.is_empty() {
        return Ok(None);
    }
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let Some(snapshot) = view.snapshot(&begin.snapshot)? else { return Ok(None) };
    let saved = match (&begin.collections[..], &snapshot.collections[..]) {
        ([name], _) => snapshot.collection(name),
        ([], [only]) => Some(only),
        _ => None,
    };
    let settings = saved.and_then(|saved| saved.settings());
    Ok(settings.and_then(|settings| RowLayout::for_copy(&settings)))
}

/// Creates the table that `begin` restores into, and starts the restore.
async fn submit_table_copy(
    state: &ApiState,
    caller: &Caller,
    begin: proto::BeginRestore,
    layout: &RowLayout,
) -> Result<u64, Problem> {
    let name = begin.new_name.clone();
    create_table_copy(state, caller, &name, layout).await?;
    let problem = match submit(state, caller, begin).await {
        Err(problem) if problem.code() != Code::OutcomeUnknown => problem,
        outcome => return outcome,
    };
    if drop_table_copy(state, caller, &name).await.is_err() {
        return Err(problem.advising(&format!("drop the empty table {name:?} before you retry")));
    }
    if problem.code() == Code::CollectionExists {
        let detail = "the leader cannot restore a table under a new name: upgrade all nodes";
        return Err(Problem::new(Code::UpgradeUnfinished, detail));
    }
    Err(problem)
}

/// Starts the restore, and returns the revision of its start.
async fn submit(
    state: &ApiState,
    caller: &Caller,
    mut begin: proto::BeginRestore,
) -> Result<u64, Problem> {
    let name = begin.snapshot.clone();
    let detail = serde_json::json!({ "collections": begin.collections, "as": begin.new_name });
    let mut attempts = 0;
    loop {
        attempts += 1;
        let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
        if let Some(snapshot) = view.snapshot(&name)?.filter(|_| begin.new_name.is_empty()) {
            let planned = plan_restored_tables(state, caller, view, snapshot, &begin.collections);
            begin.definitions = planned.await?.map(Box::new);
        }
        let op = Some(Op::BeginRestore(begin.clone()));
        let command = proto::Command { op, ..Default::default() };
        let command =
            command_with_audit_entry(command, caller, "snapshot_restored", &name, detail.clone())?;
        match state.submit(caller, command).await {
            Err(problem) if problem.code() == Code::Conflict && attempts < ATTEMPTS_MAX => {}
            outcome => return Ok(outcome?.revision),
        }
    }
}

/// Returns the progress of a restore and any problems that it found.
#[utoipa::path(
    get, path = "/admin/restores/{restore}", tag = "snapshots", operation_id = "readRestore",
    params(("restore" = String, Path, description = "The restore ID")),
    responses((status = 200, body = RestoreDescription), ProblemResponses)
)]
pub(super) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
    _: NoQuery,
) -> Result<Response, Problem> {
    answer(&state, &caller, ReadConsistency::Linearizable, &id, StatusCode::OK).await
}

async fn answer(
    state: &ApiState,
    caller: &Caller,
    consistency: ReadConsistency,
    id: &str,
    status: StatusCode,
) -> Result<Response, Problem> {
    let (view, _) = state.read(caller, consistency).await?;
    let job = view.restore_job(id)?.ok_or_else(|| {
        Problem::new(
            Code::NotFound,
            format!("restore {id:?} not found; restore records expire after one day"),
        )
    })?;
    let warnings = list_warnings(&view, &job)?;
    let answer = serialized(status, &RestoreDescription::new(job, warnings))?;
    Ok(ReadRevision::revision(view.revision()).add_to(answer))
}

/// Describes how the columns of the tables that `job` restores differ from the snapshot's.
fn list_warnings(view: &StateView, job: &RestoreJob) -> Result<Vec<String>, Problem> {
    let mut warnings = Vec::new();
    let Some(snapshot) = view.snapshot(&job.snapshot)? else { return Ok(warnings) };
    for target in &job.collections {
        let saved = snapshot.collection(&target.name).and_then(|it| it.settings());
        let Some((saved, table)) = saved.zip(view.collection_by_id(target.id)) else { continue };
        if target.is_new {
            if table.sql_table.is_some() {
                warnings.push(format!(
                    "table {:?} was altered before it was dropped, and returns with the columns, \
                     policies and grants of the snapshot; check its access rules",
                    target.name
                ));
            }
            continue;
        }
        let revision = view.stable_revision(table.id, snapshot.revision);
        for ColumnDifference { column, kind } in compare_columns(&saved, revision, &table) {
            let consequence = match kind {
                ColumnDifferenceKind::Dropped => {
                    "was dropped, so its values are not restored; to recover them, keep the \
                     snapshot and restore the table under a new name"
                        .to_owned()
                }
                ColumnDifferenceKind::Added => {
                    "is not in the snapshot, so its values are reset to its initial default"
                        .to_owned()
                }
                ColumnDifferenceKind::Renamed(name) => format!("keeps its new name {name:?}"),
                ColumnDifferenceKind::Retyped(sql_type) => format!("now has the type {sql_type}"),
            };
            warnings.push(format!("column {column:?} of table {:?} {consequence}", target.name));
        }
    }
    Ok(warnings)
}
