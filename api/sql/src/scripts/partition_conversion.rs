//! The leader's task that converts the partitioned tables of feature level 11 and below, which
//! store the rows of their partitions themselves. Each is converted by a script of one transaction,
//! so a new leader simply starts again.

use std::sync::Arc;
use std::time::Duration;

use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::render_partition_conversion;
use aerodb_engine::StateView;
use aerodb_proto::{Collection, FEATURE_LEVEL_12};
use aerodb_raft::ReadConsistency;

use super::{SqlScript, run_script};
use crate::upgrade::{LOG_TARGET, is_upgrade_finished};

/// How often the leader looks for such tables. A restore can bring one back at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause after repeated failures. Each attempt blocks the table's writers.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(900);

/// What the admin API has added to `collection` that its partitions would not enforce.
fn find_obstacle(view: &StateView, collection: &Collection) -> Option<String> {
    let translated = collection.sql_table.as_ref()?.translation.as_ref()?.table.as_ref()?;
    let mut constraints = collection
        .indexes
        .iter()
        .filter(|it| it.unique || it.ttl_seconds.is_some() || it.reference.is_some());
    let is_declared = |index: &aerodb_proto::Index| match (&index.reference, index.fields.first()) {
        (Some(_), Some(field)) => translated.references.iter().any(|it| it.field == field.path),
        _ => translated.indexes.iter().any(|it| it.name == index.name),
    };
    if let Some(index) = constraints.find(|it| !is_declared(it)) {
        Some(format!("drop its index {:?}, or define that in SQL", index.name))
    } else if collection.quota_bytes != 0 {
        Some("remove its quota".to_owned())
    } else if collection.full_scans_forbidden {
        Some("allow full scans of it".to_owned())
    } else if view.has_native_referrers(collection) {
        Some("drop the references of schemaless collections to it".to_owned())
    } else {
        None
    }
}

async fn convert_table(state: &ApiState, collection: &Collection) -> Result<(), Problem> {
    let caller = Caller::authorized(state.service_caller()?, RouteAccess::default())?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    if let Some(remedy) = find_obstacle(&view, collection) {
        return Err(Problem::new(Code::UpgradeUnfinished, remedy));
    }
    let Some(table) = view.sql_schema().table(collection.id) else { return Ok(()) };
    let sql = format!("begin; {}; commit", render_partition_conversion(&table.table.full_name()));
    let script =
        SqlScript { sql, params: Vec::new(), dry_run: false, read_only: false, as_user: None };
    let results = Box::pin(run_script(state.clone(), caller, view, script, None)).await?;
    let collection = collection.name.as_str();
    tracing::info!(
        target: LOG_TARGET,
        event = "partitions_converted",
        collection,
        "converted the partitions of a table to tables"
    );
    for notice in &results.notices {
        let message = &notice.message;
        let event = "partition_clause_removed";
        tracing::warn!(target: LOG_TARGET, event, collection, "{message}");
    }
    Ok(())
}

/// Runs until the node shuts down.
pub(crate) async fn convert_partitions(state: ApiState) {
    let mut pause = CHECK_INTERVAL;
    // The revision of the last catalog that had nothing to convert.
    let mut converted = None;
    loop {
        tokio::time::sleep(pause).await;
        let Ok(view) = state.local() else { continue };
        if !state.handle().is_leader()
            || view.feature_level() < FEATURE_LEVEL_12
            || converted == Some(view.catalog_revision())
        {
            continue;
        }
        let tables: Vec<Arc<Collection>> =
            state.catalog().list_unconverted_tables().cloned().collect();
        if tables.is_empty() {
            converted = Some(view.catalog_revision());
            pause = CHECK_INTERVAL;
        }
        drop(view);
        if tables.is_empty() || !is_upgrade_finished(&state) {
            continue;
        }
        for table in tables {
            if let Err(problem) = convert_table(&state, &table).await {
                tracing::warn!(
                    target: LOG_TARGET,
                    event = "partition_conversion_failed",
                    collection = table.name.as_str(),
                    "failed to convert a partitioned table, which stays readable and writable; \
                     retrying: {}",
                    problem.detail()
                );
            }
        }
        pause = (pause * 2).min(RETRY_INTERVAL_MAX);
    }
}
