//! Functions: user code that runs on any node, invoked over HTTP, by document changes or on a
//! schedule. This crate stores, deploys, invokes and monitors functions; `aerodb_wasm` executes
//! them.
//!
//! - `record`: the stored function; `content`: its component or source, in chunks
//! - `deploy`, `manage`: `/admin/functions`; `drafts`: uploaded code that is not yet active
//! - `project`: functions and webhooks in project files
//! - `javascript`: the component that runs JavaScript source; `images`: its memory with a
//!   function's source already loaded
//! - `invoke`: `/functions/v1`; `run`: a single invocation; `outbound`: its outgoing requests
//! - `call_keys`: the API keys of an invocation; `own_url`: requests to the cluster itself
//! - `secrets`: variables of all functions; `required_variables`: those that code needs
//! - `activity`: recent invocations and logs on each node; `metrics`: series for `/metrics`
//! - `triggers`: definitions and positions; `watch`: schedules that are due
//! - `change_triggers`: invocations for changes, read from `changes` into a `queue`; `receiver`:
//!   whether the target accepts them
//! - `events`: asynchronous invocations; `credentials`: their callers; `async_limit`: the rate
//!   limit for anonymous callers
//! - `operator_credentials`: invocation tokens that replace real credentials; `redaction`: removing
//!   credentials from logs
//! - `webhooks`: URLs as trigger targets; `webhook_requests`: signed requests;
//!   `webhook_deliveries`: delivery history and test deliveries
//! - `auth_hooks`: requests of the auth service to functions and URLs
//! - `sql_requests`: HTTP requests that SQL has queued; `cron_jobs`: scheduled SQL
//! - `jobs`: delayed jobs

// This crate stands outside of what replicas decide: it reads the clock and draws ids.
#![allow(clippy::disallowed_methods)]

mod activity;
mod admission;
mod async_limit;
pub mod auth_hooks;
mod call_keys;
mod change_triggers;
mod changes;
mod content;
mod credentials;
mod cron_jobs;
mod database_socket;
mod deploy;
mod drafts;
mod events;
mod images;
mod invoke;
mod javascript;
mod jobs;
mod logs;
mod manage;
mod metrics;
mod node;
mod operator_credentials;
mod outbound;
mod own_url;
mod parsed_functions;
mod project;
mod queue;
mod rate_limits;
mod readiness;
mod receiver;
mod record;
mod redaction;
mod redirects;
mod required_variables;
mod run;
mod secrets;
mod source_map;
mod sql_requests;
mod startup;
mod trigger_filter;
mod trigger_handover;
mod trigger_renames;
mod triggers;
mod variables;
mod watch;
mod webhook_deliveries;
mod webhook_requests;
mod webhooks;

use aerodb_engine::decide::SQL_HTTP_JOB;
use aerodb_engine::delayed_jobs::DELAYED_JOB;
use axum::Router;
use axum::middleware::from_fn;
use axum::routing::{any, get};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::outbox::JobHandler;
use aerodb_api_core::state::ApiState;
pub use database_socket::{ServeConnection, enable_database_connections};
pub use drafts::remove_leftovers;
pub use invoke::{RELAY_ERROR, is_preflight};
pub use node::{LocalApi, start};
pub use own_url::InProcessRequest;
pub use project::FunctionsProject;
pub use readiness::list_readiness_issues;
pub use triggers::list_trigger_filters;

/// The routes of `/admin`.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(manage::list))
        .routes(routes!(manage::show, deploy::deploy, manage::change, manage::delete))
        .routes(routes!(drafts::put))
        .routes(routes!(manage::roll_back))
        .routes(routes!(manage::source))
        .routes(routes!(secrets::list, secrets::change))
        .routes(routes!(logs::lines))
        .routes(routes!(logs::invocations))
        .routes(routes!(events::list))
        .routes(routes!(events::resend))
        .routes(routes!(events::discard))
        .routes(routes!(jobs::routes::list_jobs, jobs::routes::schedule_job))
        .routes(routes!(jobs::routes::show_job, jobs::routes::cancel_job))
        .routes(routes!(webhooks::list))
        .routes(routes!(webhooks::put, webhooks::delete))
        .routes(routes!(webhook_deliveries::list))
        .routes(routes!(webhook_deliveries::send_test))
        .routes(routes!(webhook_deliveries::resend))
        .routes(routes!(sql_requests::list, sql_requests::discard))
        .routes(routes!(sql_requests::resend))
}

/// The routes of calls. Each function declares its callers.
pub fn open_routes() -> OpenApiRouter<ApiState> {
    let others = get(invoke::call).put(invoke::call).patch(invoke::call).delete(invoke::call);
    OpenApiRouter::new()
        .routes(routes!(invoke::call))
        .route("/functions/v1/{name}", others.options(invoke::call))
        .route("/functions/v1/{name}/", any(invoke::call))
        .route("/functions/v1/{name}/{*path}", any(invoke::call_below))
}

/// Calls by `rpc(name, arguments)`, among the routes of `/rest/v1`.
pub fn rpc_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(invoke::rpc)).route("/rest/v1/rpc/{name}", get(invoke::rpc))
}

/// Marks errors of ours, so that clients tell them from those of a function.
pub fn with_layers(routes: Router<ApiState>) -> Router<ApiState> {
    routes.route_layer(from_fn(invoke::mark_own_errors))
}

pub use webhook_requests::{reach_webhook, send_webhook};
pub use webhooks::{check_webhook_secret, check_webhook_url};

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[content::PARTS, drafts::DRAFTS, record::FUNCTIONS, secrets::SECRETS, webhooks::WEBHOOKS];

/// The jobs of the outbox that this service does.
pub fn outbox_jobs() -> [(&'static str, JobHandler); 4] {
    [
        (events::CALL, events::call),
        (events::ASYNC_CALL, events::call),
        (SQL_HTTP_JOB, sql_requests::send),
        (DELAYED_JOB, jobs::attempt::invoke_target),
    ]
}
