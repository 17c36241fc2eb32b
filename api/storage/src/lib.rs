//! The `/storage/v1` service: files in buckets. It implements the Supabase Storage protocol used by
//! supabase-js and the other Supabase clients.
//!
//! All protocols of this service are built on [`Files`]. Objects and buckets are stored as
//! documents, and file content is stored by `aerodb_api_blobs`.

// This crate stands outside of what replicas decide: it reads the clock and draws ids.
#![allow(clippy::disallowed_methods)]

mod admin;
mod bodies;
mod bucket;
mod bucket_policies;
mod buckets;
mod conditions;
mod copies;
mod document_files;
mod download;
mod error;
mod files;
mod folders;
mod list;
mod list_routes;
mod object;
mod objects;
mod path;
mod preview;
mod project;
mod rate_limits;
mod revocations;
mod rights;
mod s3;
mod search;
mod sign;
mod signed_urls;
mod sql_settings;
mod stores;
pub mod tus;
mod upload;
mod usage;

use axum::Router;
use axum::middleware::from_fn;
use axum::routing::post;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::outbox::JobHandler;
use aerodb_api_core::state::ApiState;
pub use error::form as render_error;
pub use project::BucketsProject;
pub use s3::{is_s3_path, render_s3_error};
pub use sql_settings::run_in_sql_session;

/// The system collections that this crate declares.
pub const SYSTEM_COLLECTIONS: &[aerodb_engine::prepare::SystemCollection] = &[
    bucket::BUCKETS,
    document_files::POSITIONS,
    object::OBJECTS,
    revocations::URL_REVOCATIONS,
    s3::keys::KEYS,
    s3::parts::UPLOADS,
    s3::parts::PARTS,
    signed_urls::SIGNED_URLS,
    usage::USAGE,
];

/// Objects, and those of public buckets. A bucket may be called `public`: then the second is where
/// clients upload to it.
pub const OBJECT: &str = "/storage/v1/object/{bucket}/{*path}";
/// Objects of public buckets.
pub const PUBLIC_OBJECT: &str = "/storage/v1/object/public/{bucket}/{*path}";

/// The routes of this service.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(buckets::create, buckets::list))
        .routes(routes!(buckets::get, buckets::change, buckets::delete))
        .routes(routes!(buckets::empty))
        .routes(routes!(objects::upload, objects::replace, objects::get, objects::delete))
        .routes(routes!(objects::delete_many))
        .routes(routes!(objects::get_authenticated))
        .routes(routes!(objects::get_public))
        .routes(routes!(objects::info))
        .routes(routes!(objects::copy))
        .routes(routes!(objects::rename))
        .routes(routes!(list_routes::list))
        .routes(routes!(list_routes::list_v2))
        .routes(routes!(folders::move_folder))
        .routes(routes!(search::search))
        .routes(routes!(sign::sign, sign::get))
        .routes(routes!(sign::sign_many))
        .routes(routes!(sign::sign_upload, sign::upload))
        .merge(preview::routes())
        .merge(tus::routes())
}

/// The routes of `/admin` that belong to this service.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(admin::show, admin::set_quota))
        .routes(routes!(signed_urls::list, revocations::revoke_all))
        .routes(routes!(signed_urls::revoke))
        .routes(routes!(stores::list))
        .routes(routes!(stores::put, stores::delete))
        .merge(s3::key_routes())
}

/// Routes that authenticate their callers in another way.
pub fn open_routes() -> OpenApiRouter<ApiState> {
    s3::open_routes()
}

/// The jobs of the outbox that this service does.
pub fn outbox_jobs() -> [(&'static str, JobHandler); 1] {
    [(document_files::LOST_FILES, document_files::delete)]
}

/// What this service does by itself.
pub fn start(state: &ApiState) {
    document_files::start(state.clone());
}

/// Layer around all routes of this service: errors in the form that its clients read.
pub fn with_layers(routes: Router<ApiState>) -> Router<ApiState> {
    routes.route_layer(from_fn(error::format_errors))
}

/// The routes that mean others of [`routes`].
pub fn aliases() -> Router<ApiState> {
    let of_bucket = post(objects::upload).put(objects::replace).delete(objects::delete);
    Router::new().route(PUBLIC_OBJECT, of_bucket)
}
