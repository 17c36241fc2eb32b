//! `/admin/vacuum`: requests a [vacuum](aerodb_engine::vacuum), and reports its progress.

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics::of_cluster;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_engine::StateView;
use aerodb_engine::snapshots::SNAPSHOTS;
use aerodb_engine::vacuum::VacuumScope;
use aerodb_engine::view::VacuumRetention;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use crate::catalog::migration_records::check_idle;

/// The size of a request.
const BODY_BYTES_MAX: usize = 64 << 10;
/// How often a request is written while other requests or the leader change the record.
const ATTEMPTS_MAX: u32 = 10;

/// What to vacuum.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct VacuumRequest {
    /// The collection names. Defaults to everything, including users and dropped collections.
    #[serde(default)]
    collections: Vec<String>,
}

/// A vacuum that was requested.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct StartedVacuum {
    /// The revision of the request.
    pub revision: u64,
    /// The automatic snapshots that were deleted, because they were older than the history
    /// retention of their collections.
    pub deleted_snapshots: Vec<String>,
    /// The snapshots whose data is not erased.
    pub kept_snapshots: Vec<String>,
    /// The collections that have unexpired history, which is not erased.
    pub kept_history: Vec<String>,
}

/// The progress of the vacuums so far. They are complete when both lists are empty.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct VacuumProgress {
    /// The nodes that have not finished.
    pub running_nodes: Vec<u64>,
    /// The nodes that do not respond. They catch up when they return.
    pub unreachable_nodes: Vec<u64>,
}

impl StartedVacuum {
    /// Describes what was deleted and what is not erased.
    pub fn list_notices(&self) -> Vec<String> {
        let lists = [
            (
                "deleted automatic snapshots older than the history retention",
                &self.deleted_snapshots,
            ),
            ("data in these snapshots is not erased", &self.kept_snapshots),
            ("the unexpired history of these collections is not erased", &self.kept_history),
        ];
        let lists = lists.into_iter().filter(|(_, names)| !names.is_empty());
        lists.map(|(text, names)| format!("{text}: {}", names.join(", "))).collect()
    }
}

impl VacuumProgress {
    /// Describes each node that has not finished.
    pub fn list_unfinished(&self) -> Vec<String> {
        let running = self.running_nodes.iter().map(|id| format!("node {id} is still vacuuming"));
        let unreachable = self
            .unreachable_nodes
            .iter()
            .map(|id| format!("node {id} is unreachable, and vacuums when it returns"));
        running.chain(unreachable).collect()
    }
}

/// Starts erasing deleted data from the files of every node, like `VACUUM FULL`.
///
/// Removes dropped columns, and deleted or overwritten values whose history has expired. Named
/// snapshots are kept. Automatic snapshots are deleted only if the history retention of their
/// collections is below one hour and has passed.
#[utoipa::path(
    post, path = "/admin/vacuum", tag = "admin", operation_id = "startVacuum", request_body = VacuumRequest,
    responses((status = 202, body = StartedVacuum), ProblemResponses)
)]
pub(crate) async fn start(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(request): JsonBody<VacuumRequest, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    serialized(StatusCode::ACCEPTED, &request_vacuum(&state, &caller, &request.collections).await?)
}

/// Lists the nodes that have not finished the requested vacuums.
#[utoipa::path(
    get, path = "/admin/vacuum", tag = "admin", operation_id = "readVacuumProgress",
    responses((status = 200, body = VacuumProgress), ProblemResponses)
)]
pub(crate) async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    serialized(StatusCode::OK, &read_progress(&state, &caller).await?)
}

/// Asks every node whether it has completed the latest request.
pub(crate) async fn read_progress(
    state: &ApiState,
    caller: &Caller,
) -> Result<VacuumProgress, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let requested = state.fetching(move || view.read_vacuum_record()).await?.requested;
    let mut progress = VacuumProgress::default();
    // Zero means that no vacuum has ever been requested.
    if requested == 0 {
        return Ok(progress);
    }
    for (node, completed) in of_cluster(state.handle().list_completed_vacuums()).await {
        match completed {
            None => progress.unreachable_nodes.push(node),
            Some(completed) if completed < requested => progress.running_nodes.push(node),
            Some(_) => {}
        }
    }
    Ok(progress)
}

/// Requests a vacuum of `collections`, or of the whole database if there are none.
pub(crate) async fn request_vacuum(
    state: &ApiState,
    caller: &Caller,
    collections: &[String],
) -> Result<StartedVacuum, Problem> {
    // Retry if a concurrent write has changed the vacuum record or deleted one of the snapshots.
    for _ in 1..ATTEMPTS_MAX {
        match write_request(state, caller, collections).await {
            Err(problem)
                if matches!(
                    problem.code(),
                    Code::Conflict | Code::AlreadyExists | Code::NotFound
                ) => {}
            result => return result,
        }
    }
    write_request(state, caller, collections).await
}

/// Adds the request to the replicated vacuum record, and deletes the expired snapshots.
async fn write_request(
    state: &ApiState,
    caller: &Caller,
    collections: &[String],
) -> Result<StartedVacuum, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    // Reverting an unfinished migration brings its dropped columns back.
    check_idle(&view)?;
    let scope = resolve_scope(&view, collections)?;
    let mut record = view.read_vacuum_record()?;
    record.add_request(&scope, view.revision());
    let now_ms = state.now_ms();
    let VacuumRetention { expired_snapshots, kept_snapshots, kept_history } =
        state.fetching(move || view.find_vacuum_retention(&scope, now_ms)).await?;
    let mut write = record.prepare_write()?;
    for name in &expired_snapshots {
        write = write.delete(&SNAPSHOTS, name)?;
    }
    let detail = json!({ "collections": collections, "deleted_snapshots": expired_snapshots });
    let write = with_audit_entry(write, caller, "vacuum_started", "", detail)?;
    let revision = state.write_as_service(write, Some(caller)).await?.revision;
    Ok(StartedVacuum {
        revision,
        deleted_snapshots: expired_snapshots,
        kept_snapshots,
        kept_history,
    })
}

fn resolve_scope(view: &StateView, collections: &[String]) -> Result<VacuumScope, Problem> {
    if collections.is_empty() {
        return Ok(VacuumScope::Database);
    }
    let mut ids = Vec::new();
    for name in collections {
        let stored = view.list_stored_collections(name);
        if stored.is_empty() {
            let detail = format!(
                "collection {name:?} does not exist; if it was dropped, vacuum the whole database"
            );
            return Err(Problem::new(Code::CollectionNotFound, detail));
        }
        ids.extend(stored);
    }
    ids.sort_unstable();
    ids.dedup();
    Ok(VacuumScope::Collections(ids))
}
