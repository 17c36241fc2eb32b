//! The revision that the cluster had at a time, for reads of the past.

use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use jiff::Timestamp;
use serde::Serialize;
use utoipa::ToSchema;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::QueryParams;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The revision at a point in time.
#[derive(Serialize, ToSchema)]
#[schema(as = RevisionAt)]
pub(crate) struct RevisionLookup {
    /// The latest revision at or before the given time, accurate to one second. 0 if the time
    /// precedes the first revision.
    revision: u64,
}

/// Returns the revision at a point in time.
///
/// Pass the revision as `as_of` to read documents as they were at that time.
#[utoipa::path(
    get, path = "/admin/revision", tag = "admin", operation_id = "findRevision",
    params(("at" = String, Query, description = "A timestamp, such as `2026-01-02T03:04:05Z`")),
    responses((status = 200, body = RevisionLookup), ProblemResponses)
)]
pub(super) async fn find(
    State(state): State<ApiState>,
    caller: Caller,
    mut params: QueryParams,
) -> Result<Response, Problem> {
    let at = params.take("at").and_then(|at| at.parse::<Timestamp>().ok());
    params.finish()?;
    let at = at.ok_or_else(|| {
        Problem::parameter("at", "expected a timestamp such as 2026-01-02T03:04:05Z")
    })?;
    let (view, _) = state.read(&caller, aerodb_raft::ReadConsistency::Linearizable).await?;
    let time_ms = u64::try_from(at.as_millisecond()).unwrap_or(0);
    let revision = view.revision_at(time_ms)?;
    Ok(ReadRevision::revision(view.revision())
        .add_to(serialized(StatusCode::OK, &RevisionLookup { revision })?))
}
