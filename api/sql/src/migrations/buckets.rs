//! Turns a migration's changes of `storage.buckets` into writes that commit with its ledger entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::project::{ProjectPart, ProjectSecrets, PushContext};
use aerodb_api_http::error::Problem;
use aerodb_ddl::MigrationBucket;
use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::sql::interpreter::base::sqlstate;
use serde_json::{Value, json};

use super::runner::MigrationRunner;
use crate::base::dependencies::get_dependencies;
use crate::base::errors::sql_problem;
use crate::base::planner_threads::run_planner;

/// The kind of the project files that describe buckets.
const KIND: &str = "buckets";

impl MigrationRunner<'_> {
    /// Adds `changes`, which were planned on `view`, to `write`, each with an audit entry. Fails if
    /// the storage service refuses one.
    pub(super) async fn add_bucket_changes(
        &self,
        view: &Arc<StateView>,
        changes: Vec<MigrationBucket>,
        write: SystemWrite,
    ) -> Result<SystemWrite, Problem> {
        if changes.is_empty() {
            return Ok(write);
        }
        let storage = get_dependencies(self.state).buckets;
        let context = PushContext {
            view: view.clone(),
            caller: self.caller.clone(),
            now_ms: self.state.now_ms(),
            collections: BTreeMap::new(),
        };
        let add = move || add_changes(storage, &context, changes, write);
        run_planner(self.state, self.caller, add).await
    }
}

fn add_changes(
    storage: &dyn ProjectPart,
    context: &PushContext,
    changes: Vec<MigrationBucket>,
    mut write: SystemWrite,
) -> Result<SystemWrite, Problem> {
    // Several parts of a large file can change one bucket. The last has all the settings.
    let mut latest = BTreeMap::new();
    for mut change in changes {
        let id = change.settings.remove("id").unwrap_or_default();
        latest.insert(id.as_str().unwrap_or_default().to_owned(), change);
    }
    let mut files = storage.files(&context.view)?;
    for (id, change) in latest {
        let path = (KIND, id.as_str());
        let refuse = |sqlstate, problem: Problem| {
            if problem.status().is_server_error() {
                return problem;
            }
            sql_problem(sqlstate, format!("bucket \"{id}\": {}", problem.detail()))
        };
        let existing = files.remove(&format!("{KIND}/{id}"));
        if change.is_deleted {
            if existing.is_some() {
                let removed = storage.remove(context, path, write);
                write = removed.map_err(|it| refuse(sqlstate::FOREIGN_KEY_VIOLATION, it))?;
                write =
                    with_audit_entry(write, &context.caller, "bucket_deleted", &id, Value::Null)?;
            }
            continue;
        }
        let action = if existing.is_some() { "bucket_changed" } else { "bucket_created" };
        // An existing bucket keeps the settings that SQL lacks, such as its quota.
        let mut file = existing.unwrap_or_else(|| json!({}));
        for (name, value) in &change.settings {
            file[name] = value.clone();
        }
        let planned = storage.plan(context, path, file, &mut ProjectSecrets::default());
        let planned = planned.map_err(|it| refuse(sqlstate::INVALID_PARAMETER_VALUE, it))?;
        write = (planned.write)(write)?;
        write = with_audit_entry(write, &context.caller, action, &id, change.settings.into())?;
    }
    Ok(write)
}
