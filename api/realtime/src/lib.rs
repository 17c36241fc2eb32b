//! `/realtime/v1`: database changes, broadcast and presence over WebSockets, using the Phoenix
//! Channels protocol that supabase-js expects.
//!
//! Each WebSocket runs in one task (`connection`). `hub` connects channels across nodes. Database
//! changes (`changes`) come from groups of identical subscriptions (`feed::groups` in
//! `api/support/core`).

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random IDs.
#![allow(clippy::disallowed_methods)]

mod access_checks;
mod admin;
mod broadcast;
mod changes;
mod channel;
mod config;
mod connection;
mod connections;
mod error;
mod frame;
#[doc(hidden)]
pub mod fuzzing;
pub mod hub;
mod join;
mod limits;
mod metrics;
mod position;
mod project;
mod rights;
mod socket;
mod websocket;

use axum::middleware::from_fn;
use axum::{Extension, Router};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
use connections::ConnectionRegistry;
pub use error::render_error;
use hub::ChannelHub;
pub use project::TopicsProject;

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[hub::persistent_topics::TOPICS, hub::persistent_topics::MESSAGES];

/// The outbox jobs that this service runs.
pub fn outbox_jobs() -> [(&'static str, aerodb_api_core::outbox::JobHandler); 1] {
    [(aerodb_engine::decide::SQL_BROADCAST_JOB, hub::sql_broadcasts::deliver_message)]
}

/// The routes that apps call.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(broadcast::messages)).routes(routes!(broadcast::event))
}

/// The WebSocket route. It authenticates callers itself, because browsers cannot set headers on
/// WebSocket requests.
pub fn open_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(websocket::open))
}

/// The admin routes.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(admin::connections::list))
        .routes(routes!(admin::connections::close))
        .routes(routes!(admin::connections::send))
        .routes(routes!(admin::connections::subscriptions))
        .routes(routes!(admin::channels))
        .routes(routes!(admin::channel))
        .routes(routes!(admin::stats))
        .routes(routes!(admin::topics::list))
        .routes(routes!(admin::topics::put, admin::topics::delete))
        .routes(routes!(admin::events))
}

/// Formats errors as Realtime clients expect them.
pub fn with_layers(routes: Router<ApiState>) -> Router<ApiState> {
    routes.route_layer(from_fn(error::format_errors))
}

/// Adds the shared hub to `routes`.
pub fn attach_hub(routes: OpenApiRouter<ApiState>, hub: ChannelHub) -> Router<ApiState> {
    Router::from(routes).layer(Extension(hub))
}

/// Builds the WebSocket router and starts its connection registry.
pub fn build_websocket_router(state: &ApiState, hub: ChannelHub) -> Router<ApiState> {
    Router::from(open_routes()).layer(Extension(ConnectionRegistry::start(state.clone(), hub)))
}
