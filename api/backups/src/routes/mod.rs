//! `/admin/backups`: the state of the cluster as one consistent file. The node only streams it;
//! what writes files, encrypts, checks and restores them is the `aerodb backup` command. Backups
//! that the cluster makes by itself are in the other modules of this crate.

mod checkpoints;
mod deletion;
mod documents;
mod schedule;
mod sending;
mod status;
mod stream;
pub(crate) mod throttle;

use std::sync::Arc;

use axum::Extension;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::ApiState;
use checkpoints::BackupRegistry;
pub use schedule::ScheduledBackups;

/// The routes of `/admin/backups`.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(status::read, status::note))
        .routes(routes!(status::release))
        .routes(routes!(stream::stream))
        .routes(routes!(documents::restore))
        .routes(routes!(schedule::read, schedule::put, schedule::delete))
        .routes(routes!(schedule::begin))
        .routes(routes!(deletion::delete))
        .layer(Extension(Arc::new(BackupRegistry::default())))
}
