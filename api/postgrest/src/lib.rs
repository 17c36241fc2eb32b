//! `/rest/v1`: a PostgREST-compatible API, as used by supabase-js. Collections appear as tables and
//! references as foreign keys. Reads and writes share their implementation with `/api`.

// This crate is not part of the replicated state machine, so it may use the clock and randomness.
#![allow(clippy::disallowed_methods)]

mod aggregates;
mod cell_writer;
mod client;
mod column_privileges;
mod csv_bodies;
mod csv_types;
mod embed;
mod embedded_lists;
mod embedded_order;
mod embedding_budget;
mod error;
mod function_rows;
#[doc(hidden)]
pub mod fuzzing;
mod grouped_rows;
mod json_text;
mod profiles;
mod query_checks;
mod read;
mod relations;
mod request;
mod row_formats;
mod row_keys;
mod row_writer;
mod rows;
mod rpc;
mod settings;
mod sql_calls;
mod sql_errors;
mod sql_queries;
mod stored_queries;
mod table_description;
mod transaction_rows;
mod write;
mod written_rows;

use axum::Router;
use axum::middleware::{from_fn, from_fn_with_state};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
pub use error::with_code as render_error;
pub use read::rows_at_once;
pub use stored_queries::QueriesProject;

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] =
    &[stored_queries::QUERIES];

/// The routes of this service.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(read::rows, write::insert, write::update, write::delete))
        .routes(routes!(rpc::call))
        .routes(routes!(table_description::describe))
}

/// The routes of `/admin`.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    stored_queries::routes()
}

/// The routes that every caller may call, whatever key it brings.
pub fn open_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(client::module))
}

/// Gives errors the form that clients of this service read.
pub fn with_layers(routes: Router<ApiState>) -> Router<ApiState> {
    routes.route_layer(from_fn(error::format_errors))
}

/// Adds SQL functions and stored queries to `routes`, the RPC routes of deployed functions, and
/// lets clients filter the rows that all of them return.
pub fn with_function_rows(state: &ApiState, routes: Router<ApiState>) -> Router<ApiState> {
    routes.route_layer(from_fn_with_state(state.clone(), function_rows::select_rows))
}
