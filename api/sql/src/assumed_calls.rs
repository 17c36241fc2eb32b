//! `POST /admin/sql/calls`: calls a function as a client with any JWT claims, for `aerodb test db`.

use std::sync::Arc;

use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use aerodb_api_core::caller::{Caller, Identity, RouteAccess};
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::sql::{SqlRequest, run_sql};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// A call, and its caller.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlAssumedCall {
    schema: String,
    name: String,
    /// The named arguments.
    #[schema(value_type = Object)]
    arguments: Map<String, Value>,
    /// The caller's JWT claims. `role` is `anon`, `service_role` or the role of a user.
    #[schema(value_type = Object)]
    claims: Map<String, Value>,
}

/// The result of a call.
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlAssumedResult {
    /// What the function returned.
    result: Value,
}

/// Calls a SQL function as a client with the given claims. The call can write.
///
/// Only a fork serves this route, and only to the service key. `aerodb test db` calls it.
#[utoipa::path(
    post, path = "/admin/sql/calls", tag = "admin", operation_id = "callSqlWithClaims",
    request_body = SqlAssumedCall,
    responses((status = 200, body = SqlAssumedResult), ProblemResponses)
)]
pub(crate) async fn call(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(request): JsonBody<SqlAssumedCall, { super::BODY_BYTES_MAX }>,
) -> Result<Response, Problem> {
    // In a cluster, these writes would look like the user's own.
    if !state.options().is_fork || !caller.is_service() || !caller.is_owner() {
        let detail = "only the service key of a fork can assume claims; use `aerodb test db`";
        return Err(Problem::new(Code::Forbidden, detail));
    }
    let SqlAssumedCall { schema, name, arguments, claims } = request;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let external_claims = Value::Object(claims).to_string();
    let identity = proto::Caller { external_claims, ..caller.identity() };
    let identity = Identity::of(identity, None, &view, state.clock())?;
    let assumed = Caller::authorized(Arc::new(identity), RouteAccess::OPEN)?;
    let arguments = Value::Object(arguments).to_string().into();
    let sql = proto::RunSql {
        call: Some(proto::SqlCall { schema, name, arguments }),
        ..Default::default()
    };
    let results = run_sql(&state, &assumed, SqlRequest::new(sql)).await?.results.results;
    // `void` has no JSON.
    let json = results.first().map(|set| &set.json).filter(|json| !json.is_empty());
    let result = json.map_or(Ok(Value::Null), |json| serde_json::from_slice(json));
    serialized(StatusCode::OK, &SqlAssumedResult { result: result.map_err(Problem::internal)? })
}
