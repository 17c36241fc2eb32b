//! `/admin/connections`: the PostgreSQL connections of all nodes.

use aerodb_api_core::audit::record_action;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_raft::ReadConsistency;
use axum::Json;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::activity::{
    ActivityRegistry, ConnectionActivity, ConnectionList, ConnectionSignal, describe_transactions,
    list_connections, signal_connection,
};
use crate::client_ca::read_certificates;
use crate::logins::{build_local_url, find_local_key};

/// The routes for operators.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list)).routes(routes!(terminate))
}

/// Lists the PostgreSQL ports and connections of all nodes.
#[utoipa::path(
    get, path = "/admin/connections", tag = "admin", operation_id = "listDatabaseConnections",
    responses((status = 200, body = ConnectionList), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Json<ConnectionList>, Problem> {
    // This read confirms that the caller's credentials are still valid.
    state.read(&caller, ReadConsistency::Linearizable).await?;
    let mut list = list_connections(&state).await;
    if !list.connections.is_empty() {
        list.add_transactions(&describe_transactions(&state).await?);
    }
    if !caller.is_owner() {
        list.connections.iter_mut().for_each(ConnectionActivity::redact);
    }
    if find_local_key(&state).is_some() {
        let registry = state.service::<ActivityRegistry>();
        list.local_url = registry.address.get().map(|address| build_local_url(address));
    }
    list.domains.clone_from(&state.options().https_domains);
    if let Some(file) = &state.options().client_ca_file {
        list.ca_certificate = Some(read_certificates(file).await.map_err(Problem::internal)?);
    }
    Ok(Json(list))
}

/// Closes a PostgreSQL connection, and rolls its transaction back.
#[utoipa::path(
    delete, path = "/admin/connections/{pid}", tag = "admin", operation_id = "terminateDatabaseConnection",
    params(("pid" = i32, Path, description = "The process ID of the connection")),
    responses((status = 204, description = "The connection is being closed"), ProblemResponses)
)]
async fn terminate(
    State(state): State<ApiState>,
    caller: Caller,
    Path(pid): Path<String>,
    _: NoQuery,
) -> Result<StatusCode, Problem> {
    // This read confirms that the caller's credentials are still valid.
    state.read(&caller, ReadConsistency::Linearizable).await?;
    let not_found = || {
        Problem::new(
            Code::NotFound,
            "connection not found: list them with `GET /admin/connections`",
        )
    };
    let process_id = pid.parse().map_err(|_| not_found())?;
    if !signal_connection(&state, process_id, ConnectionSignal::Terminate).await? {
        return Err(not_found());
    }
    record_action(&state, &caller, "connection_terminated", &pid, serde_json::Value::Null).await;
    Ok(StatusCode::NO_CONTENT)
}
