//! `/admin/settings/dashboard`: the name and colour by which people tell this cluster from others.

use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::access::{TypedCollection, write_and_respond};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

pub(crate) const SETTINGS: SystemCollection =
    SystemCollection { name: "_dashboard", indexes: &[], history_seconds: 0 };

/// The only document.
const LOOK: &str = "look";
const COLORS: [&str; 6] = ["", "red", "orange", "green", "blue", "purple"];
const NAME_CHARS_MAX: usize = 60;
const BODY_BYTES_MAX: usize = 4 << 10;

/// The routes of this page.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(read, put)).routes(routes!(describe_deployment))
}

/// The cluster's display name and color in the dashboard.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = DashboardLook)]
pub(crate) struct DashboardBranding {
    /// The display name, such as `Production`. If empty, the dashboard shows `AeroDB`.
    #[serde(default)]
    name: String,
    /// `red`, `orange`, `green`, `blue` or `purple`, or empty for no color.
    #[serde(default)]
    color: String,
}

/// What a node is used for.
#[derive(Serialize, ToSchema)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum DeploymentKind {
    /// The development node of a project.
    Local {
        /// The name of the project's directory.
        project: String,
    },
    /// A temporary copy of a cluster.
    Fork,
    /// Any other node.
    Production,
}

/// Returns whether this is a project's local node, a fork or a production cluster.
#[utoipa::path(
    get, path = "/admin/settings/dashboard/deployment", tag = "admin",
    operation_id = "readDeploymentKind",
    responses((status = 200, body = DeploymentKind), ProblemResponses)
)]
async fn describe_deployment(
    State(state): State<ApiState>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let kind = match &state.options().local_mode {
        Some(mode) => DeploymentKind::Local { project: mode.project_name.clone() },
        None if state.options().is_fork => DeploymentKind::Fork,
        None if state.options().is_dev_node => DeploymentKind::Local { project: String::new() },
        None => DeploymentKind::Production,
    };
    serialized(StatusCode::OK, &kind)
}

/// Returns the cluster's display name and color in the dashboard.
#[utoipa::path(
    get, path = "/admin/settings/dashboard", tag = "admin", operation_id = "readDashboardLook",
    responses((status = 200, body = DashboardBranding), ProblemResponses)
)]
async fn read(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let found: Value = SETTINGS.get(&view, LOOK)?.unwrap_or_default();
    let text = |name: &str| found[name].as_str().unwrap_or_default().to_owned();
    let look = DashboardBranding { name: text("name"), color: text("color") };
    Ok(ReadRevision::revision(view.revision()).add_to(serialized(StatusCode::OK, &look)?))
}

/// Sets the cluster's display name and color for all dashboard users.
#[utoipa::path(
    put, path = "/admin/settings/dashboard", tag = "admin", operation_id = "putDashboardLook",
    request_body = DashboardBranding, responses((status = 204, description = "The settings were saved"), ProblemResponses)
)]
async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(look): JsonBody<DashboardBranding, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    if look.name.chars().count() > NAME_CHARS_MAX || look.name.chars().any(char::is_control) {
        let detail =
            format!("name: expected at most {NAME_CHARS_MAX} characters and no control characters");
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    if !COLORS.contains(&&*look.color) {
        let detail = "color: expected red, orange, green, blue, purple or an empty string";
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    write_and_respond(&state, &caller, SystemWrite::new().put(&SETTINGS, LOOK, &look)?).await
}
