//! `/admin/sql`: runs SQL scripts and migrations, and plans the definitions of all sessions.
//!
//! DDL statements are called *definitions*, and queries and writes *data statements*. Each module
//! imports only those before it:
//!
//! - `base` has errors and threads, and `catalog` turns plans into changes of the catalog.
//! - `online` commits definitions that must not block writers, and processes rows afterwards.
//! - `sessions` runs statements on the session that connections use too.
//! - `vacuum`, `dump`, `listing`, `migrations`, `upgrade` and `restore` each serve one task.
//! - `scripts` and `connections` decide where a statement runs.

// This crate is not part of the replicated state machine, so it may read the clock and generate
// random names.
#![allow(clippy::disallowed_methods)]
// Proving that the nested futures of a statement are `Send` exceeds the default.
#![recursion_limit = "256"]

mod base;
mod catalog;
mod connections;
mod dump;
mod listing;
mod migrations;
mod online;
mod restore;
mod scripts;
mod sessions;
mod upgrade;
mod vacuum;

use aerodb_api_core::state::ApiState;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub use base::dependencies::{SqlDependencies, set_dependencies};
pub use catalog::changes::{build_sql_change, check_empty, check_function_names};
pub use catalog::migration_records::check_idle;
pub use catalog::ownership::{OBJECTS, list_owned};
pub use catalog::secrets::{hide_secrets, resolve_secrets};
pub use catalog::{guard, stored};
pub use connections::ConnectionDefinitions;
pub use restore::SqlBackupScripts;
pub use restore::snapshot_tables::plan_restored_tables;
pub use restore::table_copies::{create_table_copy, drop_table_copy};
pub use upgrade::{list_upgrading_tables, wait_for_definitions};
pub use vacuum::requests::{StartedVacuum, VacuumProgress};

/// The routes of `/admin/sql` and `/admin/vacuum`.
pub fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(scripts::run))
        .routes(routes!(listing::list))
        .routes(routes!(migrations::list, migrations::change, migrations::upload))
        .routes(routes!(restore::restore))
        .routes(routes!(restore::adopt::adopt))
        .routes(routes!(dump::dump))
        .routes(routes!(vacuum::requests::read, vacuum::requests::start))
}

/// Starts the tasks that upgrade what earlier releases stored. They run until the node shuts down.
pub fn start_sql_upgrades(state: &aerodb_api_core::state::ApiState) {
    let shutdown = state.shutdown();
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(upgrade::watch_catalog(state.clone())));
    let conversion = scripts::partition_conversion::convert_partitions(state.clone());
    tokio::spawn(shutdown.clone().run_until_cancelled_owned(conversion));
}
