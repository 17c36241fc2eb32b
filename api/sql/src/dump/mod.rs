//! `GET /admin/backups/dump`: the cluster as a script for `psql`. It is under `/admin/backups`
//! because it needs the rights of a backup.
//!
//! The whole dump is read from one view, and so at one revision. Only one page of rows is in memory
//! at a time.

mod copy_text;
pub(super) mod omissions;
mod rows;
mod script;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, typed, unbuffered};
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use futures::stream;
use http::StatusCode;
use script::DumpScript;
use serde_json::json;

use crate::base::planner_threads::run_planner;
use crate::catalog::migration_records::check_idle;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::dump";

/// Streams the definitions, rows and users at one revision, as SQL that PostgreSQL loads.
///
/// `aerodb db dump` calls this route. The script is one transaction, and ends with comments that
/// list what it omits.
#[utoipa::path(
    get, path = "/admin/backups/dump", tag = "backups", operation_id = "dumpAsSql",
    params(("schema_only" = Option<bool>, Query, description = "Omit the rows, users and sequence values")),
    responses((status = 200, content_type = "application/sql", body = String), ProblemResponses)
)]
pub(crate) async fn dump(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let has_rows = match params.take("schema_only").as_deref() {
        None | Some("false") => true,
        Some("true") => false,
        Some(_) => return Err(Problem::parameter("schema_only", "expected true or false")),
    };
    params.finish()?;
    let permit = state.acquire_stream()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    // The tables of an unfinished migration can have temporary columns.
    check_idle(&view)?;
    let revision = view.revision();
    let now_ms = state.now_ms();
    let plan = move || DumpScript::plan(view, has_rows, now_ms);
    let script = run_planner(&state, &caller, plan).await?;
    let target = revision.to_string();
    let detail = json!({ "schema_only": !has_rows });
    let entry = with_audit_entry(SystemWrite::new(), &caller, "database_dumped", &target, detail)?;
    state.write_as_service(entry, None).await?;
    let chunks = stream::try_unfold((script, permit), move |(script, permit)| {
        let state = state.clone();
        let caller = caller.clone();
        async move {
            // An error cuts the response off, so that no client takes a part for the whole.
            let next = read_chunk(&state, &caller, script).await.map_err(|problem| {
                tracing::warn!(
                    target: LOG_TARGET,
                    detail = problem.detail(),
                    cause = problem.cause(),
                    "dump aborted"
                );
                std::io::Error::other(problem.detail().to_owned())
            })?;
            Ok::<_, std::io::Error>(next.map(|(chunk, script)| (chunk, (script, permit))))
        }
    });
    let response = typed(StatusCode::OK, "application/sql", Body::from_stream(chunks));
    Ok(ReadRevision::revision(revision).add_to(unbuffered(response)))
}

async fn read_chunk(
    state: &ApiState,
    caller: &Caller,
    mut script: DumpScript,
) -> Result<Option<(String, DumpScript)>, Problem> {
    if state.shutdown().is_cancelled() {
        return Err(Problem::new(Code::Overloaded, "the node is shutting down"));
    }
    caller.confirm(&*state.local()?)?;
    let read = move || Ok(script.next_chunk().map(|chunk| Some((chunk?, script))));
    state.fetching(read).await?
}
