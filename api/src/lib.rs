//! The HTTP API: the router that combines all services, and the native routes.
//!
//! A request passes through these layers:
//!
//! 1. `aerodb_api_http::serve` handles the connection.
//! 2. [`ApiService`] adds request IDs, logging, metrics, compression and panic recovery, and
//!    renders each [`Problem`].
//! 3. `router` handles CORS and routing. The most common GET requests bypass it (`fast_path`).
//! 4. `aerodb_api_core::request::authenticate` identifies the caller and limits concurrency.
//! 5. The handler, in `routes` or in a service crate, parses the request, reads or writes through
//!    `aerodb_raft`, and renders the response.
//!
//! Only crates under `api/` depend on axum (invariant A10). Storage is read through a `StateView`
//! and written through the Raft log.

// This crate stands outside of what replicas decide: request ids, durations and ids of new
// documents are drawn here.
#![allow(clippy::disallowed_methods)]

mod budget_errors;
mod cors;
mod error_formats;
mod fast_path;
mod local_guard;
mod member_origins;
mod openapi;
mod paused;
mod program_version;
mod request_cause;
mod request_record;
pub mod responses;
mod router;
#[allow(missing_docs, reason = "field comments are published in the OpenAPI document")]
mod routes;
mod service;
mod service_collections;
mod starting;
mod switch_service;
#[cfg(test)]
mod tests;
mod unavailable;

pub use aerodb_api_auth::add_service_key;
pub use aerodb_api_core::access::PageSize;
pub use aerodb_api_core::caller::KEY_BYTES_MAX;
pub use aerodb_api_core::postgrest_query::parameters as list_query_parameters;
pub use aerodb_api_core::state::{
    ApiOptions, ApiState, LOCAL_VERSION_SUFFIX, LocalKeyRole, LocalKeyVerifier, LocalMode,
    NodeInfo, NodeSetting, NodeSettings, SettingSource,
};
pub use aerodb_api_http::address::IpNetwork;
pub use aerodb_api_http::error::{Code, Problem};
pub use aerodb_api_http::https::ClientListener;
pub use aerodb_api_http::outgoing::OwnFunctions;
pub use aerodb_api_http::panics::{ContainedPanic, contained_panic};
pub use aerodb_api_http::path_prefix::is_path_prefix;
pub use aerodb_api_postgres as postgres;
pub use aerodb_api_sql::{ConnectionDefinitions, SqlBackupScripts};
pub use aerodb_telemetry as telemetry;
/// Where functions are compiled, and by what.
pub use aerodb_wasm::{
    Compiler as FunctionCompiler, Options as FunctionOptions, compile_file as compile_function,
};
pub use openapi::openapi;
pub use program_version::{ProgramBuild, ProgramVersion};
pub use router::service;
pub use routes::admin::{collection_files, list_project_schemas};
pub use routes::manual::MANUAL_PAGE_MARKER;
pub use service::ApiService;
pub use starting::starting;
pub use switch_service::{SwitchService, serve};
