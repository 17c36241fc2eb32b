//! The leader's task that upgrades the SQL definitions that earlier releases stored.
//!
//! A new release may translate the same SQL into different native policies and indexes. The task
//! finds the tables that an earlier release translated, and replaces their translations.
//!
//! It submits ordinary catalog changes, each of which stores a table's record together with its
//! policies. The records are its only state, so any leader continues where another one stopped.
//!
//! It then does the work that depends on the rows: see [`unique_keys`] and [`generated_values`].
//! Finally, it converts the remaining roles and grants: see [`access_forms`].
//!
//! Clients wait for the conversion in [`access_rules`], and the leader may still run an earlier
//! release. Every node therefore works on the upgrade until that conversion is stored.

mod access_forms;
pub(crate) mod access_rules;
mod generated_values;
mod steps;
mod table_entries;
mod text_indexes;
mod unique_keys;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use aerodb_api_core::audit::with_audit_entry_by;
use aerodb_api_core::caller::{Caller, RouteAccess};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_ddl::{are_definitions_outdated, is_table_outdated};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::{Catalog, StateView};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use http::StatusCode;
use proto::SqlUpgradeOutcome;
use proto::catalog_change::Change;
use serde_json::json;
use steps::{UpgradeCommand, UpgradeStep};

use crate::base::planner_threads::run_planner;
use crate::catalog::migration_records::check_idle;

/// Stored logs and log filters refer to this name.
pub(crate) const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::upgrade";

/// How often the leader looks for outdated records. A restore can bring some back at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The longest pause after repeated failures.
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(60);

/// How long a request waits for the upgrade, which is unbounded if it builds large indexes.
const WAIT_MAX: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether the upgrade of the stored definitions is in progress.
fn is_upgrading(state: &ApiState) -> bool {
    has_outdated_records(state) && state.local().is_ok_and(|view| can_upgrade(&view))
}

/// The collections whose definitions a running upgrade has yet to replace.
pub fn list_upgrading_tables(state: &ApiState) -> BTreeSet<String> {
    if !is_upgrading(state) {
        return BTreeSet::new();
    }
    let catalog = state.catalog();
    catalog.iter().filter(|it| has_outdated_record(it)).map(|it| it.name.clone()).collect()
}

/// Waits briefly until the stored definitions are upgraded, if that is in progress.
pub async fn wait_for_definitions(state: &ApiState) {
    let deadline = tokio::time::Instant::now() + WAIT_MAX;
    while tokio::time::Instant::now() < deadline
        && (state.catalog().awaits_access_conversion() || is_upgrading(state))
    {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether nothing is left to upgrade, and no unfinished migration is in the way.
pub(crate) fn is_upgrade_finished(state: &ApiState) -> bool {
    !state.catalog().awaits_access_conversion()
        && !is_upgrade_due(state, &mut None)
        && state.local().is_ok_and(|view| can_upgrade(&view))
}

/// Runs until the node shuts down.
pub(crate) async fn watch_catalog(state: ApiState) {
    let mut pause = Duration::ZERO;
    // The catalog and the feature level at which nothing was left to upgrade.
    let mut upgraded = None;
    loop {
        tokio::time::sleep(pause).await;
        let is_due = state.catalog().awaits_access_conversion()
            || (state.handle().is_leader() && is_upgrade_due(&state, &mut upgraded));
        // A conflict only means that the catalog has changed meanwhile, so it causes no backoff.
        if is_due
            && let Err(problem) = upgrade_catalog(&state).await
            && problem.code() != Code::Conflict
        {
            let code = problem.code().name();
            tracing::warn!(
                target: LOG_TARGET,
                event = "sql_upgrade_failed",
                code,
                "failed to upgrade the SQL definitions, which stay in force; retrying"
            );
            pause = (pause * 2).clamp(POLL_INTERVAL, RETRY_INTERVAL_MAX);
        } else if state.catalog().awaits_access_conversion() {
            pause = POLL_INTERVAL;
        } else {
            pause = CHECK_INTERVAL;
        }
    }
}

/// Whether the leader can upgrade something now. It visits the tables only if the state differs
/// from `upgraded`, which it sets when they are all current.
fn is_upgrade_due(state: &ApiState, upgraded: &mut Option<(Weak<Catalog>, u32)>) -> bool {
    // This comes first, so that the checks below see no older catalog.
    let catalog = Arc::downgrade(&state.catalog());
    let Ok(view) = state.local() else { return false };
    let level = view.feature_level();
    if upgraded.as_ref().is_some_and(|known| known.0.ptr_eq(&catalog) && known.1 == level) {
        return false;
    }
    let has_work = has_outdated_records(state)
        || has_pending_checks(state)
        || access_forms::is_due(state)
        || table_entries::is_due(&view);
    if !has_work {
        *upgraded = Some((catalog, level));
    }
    has_work && can_upgrade(&view)
}

fn has_outdated_records(state: &ApiState) -> bool {
    let catalog = state.catalog();
    let mut collections = catalog.iter();
    catalog.sql_definitions().is_some_and(are_definitions_outdated)
        || collections.any(|found| has_outdated_record(found))
}

fn has_outdated_record(collection: &proto::Collection) -> bool {
    collection.sql_table.as_ref().is_some_and(|table| is_table_outdated(&collection.name, table))
}

fn has_pending_checks(state: &ApiState) -> bool {
    state.catalog().iter().any(|collection| {
        has_finding(collection, SqlUpgradeOutcome::KeysPending)
            || has_finding(collection, SqlUpgradeOutcome::ValuesPending)
    })
}

fn has_finding(collection: &proto::Collection, outcome: SqlUpgradeOutcome) -> bool {
    let translation = collection.sql_table.as_ref().and_then(|table| table.translation.as_ref());
    // A dropped table keeps its record for snapshots.
    collection.dropped().is_none()
        && translation.is_some_and(|it| it.findings.iter().any(|found| found.outcome() == outcome))
}

fn list_tables_with(view: &StateView, outcome: SqlUpgradeOutcome) -> Vec<Arc<proto::Collection>> {
    view.collections().into_iter().filter(|table| has_finding(table, outcome)).collect()
}

/// An unfinished migration has removed client access from its tables. The upgrade waits for it,
/// because installing new policies would restore that access too early.
fn can_upgrade(view: &StateView) -> bool {
    check_idle(view).is_ok()
}

async fn upgrade_catalog(state: &ApiState) -> Result<(), Problem> {
    let caller = Caller::authorized(state.service_caller()?, RouteAccess::default())?;
    // The node may not have a leader yet, which is no reason for a backoff.
    let Ok((view, _)) = state.read(&caller, ReadConsistency::Linearizable).await else {
        return Ok(());
    };
    let revision = view.catalog_revision();
    let planning = state.clone();
    // The upgrade of records comes first if it can, because it keeps untranslatable policies.
    if state.catalog().awaits_access_conversion() && !is_upgrading(state) {
        let plan = move || access_rules::plan_steps(&planning, &view);
        let steps = run_planner(state, &caller, plan).await?;
        let revision = submit_steps(state, &caller, steps, revision).await?;
        tracing::info!(
            target: LOG_TARGET,
            event = "sql_access_converted",
            revision,
            "converted the SQL definitions to PostgreSQL's access rules; the advisors list what \
             needs a review"
        );
        return Ok(());
    }
    if !can_upgrade(&view) {
        return Ok(());
    }
    if has_outdated_records(state) {
        let steps =
            run_planner(state, &caller, move || steps::plan_steps(&planning, &view)).await?;
        let revision = submit_steps(state, &caller, steps, revision).await?;
        let (upgraded, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        // Some tables may be waiting for their staged text indexes.
        if has_outdated_records(state) {
            return Ok(());
        }
        tracing::info!(
            target: LOG_TARGET,
            event = "sql_upgraded",
            revision,
            "upgraded the stored SQL definitions"
        );
        for table in upgraded.collections().iter().filter(|it| it.dropped().is_none()) {
            text_indexes::log_missing_indexes(table);
        }
    } else if !has_pending_checks(state) {
        // This waits for the checks, because storing a record discards its staged indexes.
        let plan = move || {
            if access_forms::is_due(&planning) || !table_entries::is_due(&view) {
                Ok(access_forms::plan_steps(&view))
            } else {
                table_entries::plan_steps(&view)
            }
        };
        let steps = run_planner(state, &caller, plan).await?;
        submit_steps(state, &caller, steps, revision).await?;
    } else if list_tables_with(&view, SqlUpgradeOutcome::KeysPending).is_empty() {
        // This follows the keys, because storing its result would discard their staged indexes.
        let tables = list_tables_with(&view, SqlUpgradeOutcome::ValuesPending);
        drop(view);
        for table in tables {
            generated_values::check_table(state, &caller, &table).await?;
        }
    } else {
        let plan = move || unique_keys::plan_steps(&planning, &view);
        let steps = run_planner(state, &caller, plan).await?;
        submit_steps(state, &caller, steps, revision).await?;
    }
    Ok(())
}

/// Commits `steps`, which were planned at the catalog's `revision`, and returns its new revision.
/// Any other change of the catalog makes the next command fail with `conflict`.
async fn submit_steps(
    state: &ApiState,
    caller: &Caller,
    steps: Vec<UpgradeStep>,
    mut revision: u64,
) -> Result<u64, Problem> {
    for step in steps {
        let mut result = submit(state, caller, step.command, revision).await;
        // While the command is refused permanently, try alternatives that change less.
        for fallback in step.fallbacks {
            if result.as_ref().is_err_and(|problem| !is_temporary(problem)) {
                result = submit(state, caller, fallback, revision).await;
            }
        }
        revision = result?;
    }
    Ok(revision)
}

/// Whether the same command may succeed later, in which case no fallback must replace it.
fn is_temporary(problem: &Problem) -> bool {
    problem.status().is_server_error()
        || problem.status() == StatusCode::TOO_MANY_REQUESTS
        || matches!(problem.code(), Code::Conflict | Code::Restoring)
}

/// Commits `upgrade` with its audit entry, and returns the new revision of the catalog.
async fn submit(
    state: &ApiState,
    caller: &Caller,
    upgrade: UpgradeCommand,
    catalog_revision: u64,
) -> Result<u64, Problem> {
    let UpgradeCommand { mut changes, mut records, findings } = upgrade;
    if let Ok(view) = state.local()
        && view.catalog_revision() == catalog_revision
    {
        view.omit_unchanged_objects(&mut records);
    }
    let tables: Vec<_> = records.tables.iter().map(|table| &table.collection).collect();
    let policies = findings.iter().map(|(collection, found)| {
        json!({ "collection": collection, "policy": found.policy, "outcome": name_outcome(found) })
    });
    let detail = json!({ "tables": tables, "policies": policies.collect::<Vec<_>>() });
    let entry = with_audit_entry_by(
        SystemWrite::new(),
        state.now_ms(),
        "system",
        "sql_upgraded",
        "sql",
        detail,
    )?;
    changes.push(Change::ChangeSql(proto::ChangeSql { catalog_revision, ..records }));
    let changes = changes.into_iter().map(|it| proto::CatalogChange { change: Some(it) }).collect();
    let command = proto::Command {
        op: Some(proto::command::Op::ChangeCatalog(proto::ChangeCatalog {
            changes,
            documents: None,
        })),
        audit: Some(entry.message()),
        ..proto::Command::default()
    };
    let revision = state.submit(caller, command).await?.revision;
    for (collection, found) in &findings {
        tracing::warn!(
            target: LOG_TARGET,
            event = "sql_policy_upgraded",
            collection = collection.as_str(),
            policy = found.policy.as_str(),
            outcome = name_outcome(found),
            "review the translation of this SQL definition; the advisors have details"
        );
    }
    Ok(revision)
}

fn name_outcome(finding: &proto::SqlUpgradeFinding) -> &'static str {
    match finding.outcome() {
        SqlUpgradeOutcome::Changed => "changed",
        SqlUpgradeOutcome::Kept => "kept",
        SqlUpgradeOutcome::Ambiguous => "ambiguous",
        SqlUpgradeOutcome::Rebound => "rebound",
        SqlUpgradeOutcome::Rebuilt => "rebuilt",
        SqlUpgradeOutcome::RebuildRefused => "rebuild_refused",
        SqlUpgradeOutcome::KeysPending => "keys_pending",
        SqlUpgradeOutcome::KeysKept => "keys_kept",
        SqlUpgradeOutcome::ValuesPending => "values_pending",
        SqlUpgradeOutcome::ValuesStale => "values_stale",
    }
}
