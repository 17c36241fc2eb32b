//! The whole setup as files, and what a push of such files does. Nothing is written here.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_engine::StateView;
use aerodb_proto::catalog_change::Change;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

use super::super::policy_warnings::PolicyCatalog;
use super::super::rate_limits::RateLimitsProject;
use super::collections;
use super::differences::MemberChange;
use super::planner::FilePlanner;
use super::policies;
use super::sql::{SQL, SqlPlanner, separate_definitions};
use crate::router::ALERT_DEPENDENCIES;
use aerodb_api_alerts::AlertsProject;
use aerodb_api_auth::AuthProject;
use aerodb_api_backups::{BACKUPS_FILE, BackupPlan, backups_file};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::collections::CollectionDefinition;
use aerodb_api_core::project::{FileWrite, ProjectFiles, ProjectPart, ProjectSecrets, PushContext};
use aerodb_api_core::state::ApiState;
use aerodb_api_functions::FunctionsProject;
use aerodb_api_http::error::Problem;
use aerodb_api_postgrest::QueriesProject;
use aerodb_api_realtime::TopicsProject;
use aerodb_api_storage::BucketsProject;

pub(super) const COLLECTIONS: &str = "collections";
pub(super) const POLICIES: &str = "policies";
/// Files of this kind stay when a project lacks them: a cluster always has settings.
const SETTINGS: &str = "settings";

/// The setups of the services.
pub(super) static PARTS: [&dyn ProjectPart; 7] = [
    &AuthProject,
    &FunctionsProject,
    &QueriesProject,
    &BucketsProject,
    &TopicsProject,
    &AlertsProject { dependencies: &ALERT_DEPENDENCIES },
    &RateLimitsProject,
];

/// The action that a push takes on a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = ProjectAction)]
pub(super) enum FileAction {
    Create,
    Change,
    Delete,
}

/// The changes that a push makes for one file.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = ProjectChange)]
pub(super) struct FileChange {
    /// The file path, such as `collections/notes`.
    pub(super) file: String,
    pub(super) action: FileAction,
    /// For an update, the fields that differ.
    pub(super) members: Vec<MemberChange>,
    /// Whether the value of a secret changes.
    pub(super) new_secret: bool,
    /// The destructive effects of the change, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) danger: Option<String>,
    /// The ways in which the change widens access.
    pub(super) opens: Vec<String>,
}

/// A warning about a policy or the SQL definitions of a project.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ProjectWarning {
    /// The file path, such as `policies/notes`.
    pub(super) file: String,
    /// The name of the policy. Empty for a warning about SQL.
    pub(super) policy: String,
    /// `sql_definition`, or a code of `PolicyWarning`.
    pub(super) code: &'static str,
    pub(super) message: String,
}

/// A push that was checked.
#[derive(Default)]
pub(super) struct PushPlan {
    pub(super) changes: Vec<FileChange>,
    /// The resources that have no file and stay in the cluster.
    pub(super) kept: Vec<String>,
    /// Each with the file that it comes from.
    pub(super) catalog: Vec<(String, Change)>,
    pub(super) documents: Vec<(String, FileWrite)>,
    /// A new plan of backups, whose target is not tried yet.
    pub(super) backups: Option<BackupPlan>,
    /// Whether backups go on in the target that they have.
    pub(super) continues_backups: bool,
    /// A collection refers to users, whose collection comes with the first of them otherwise.
    pub(super) needs_users: bool,
    pub(super) missing_secrets: BTreeSet<String>,
    pub(super) warnings: Vec<ProjectWarning>,
    /// Mistakes with their places.
    pub(super) mistakes: Vec<(String, String)>,
}

impl PushPlan {
    pub(super) fn creates_index_on(&self, collections: &BTreeSet<String>) -> bool {
        self.catalog.iter().any(|(_, change)| {
            matches!(change, Change::CreateIndex(it) if collections.contains(&it.collection))
        })
    }

    pub(super) fn changes_sql_files(&self) -> bool {
        self.changes.iter().any(|change| matches!(change.file.split_once('/'), Some((SQL, _))))
    }
}

/// The whole setup as files.
pub(super) fn project_files(view: &StateView) -> Result<ProjectFiles, Problem> {
    let mut files = list_native_files(view)?;
    separate_definitions(&mut files, view)?;
    Ok(files)
}

/// All files but those of SQL. They include what SQL defines in collections and policies.
fn list_native_files(view: &StateView) -> Result<ProjectFiles, Problem> {
    let mut files = ProjectFiles::new();
    for collection in view.collections().iter() {
        let file = collections::file(&CollectionDefinition::of(collection))?;
        files.insert(format!("{COLLECTIONS}/{}", collection.name), file);
    }
    // Empty files are included, so that the removal of the last policy reaches other clusters.
    for (name, found) in &PolicyCatalog::of(view).policies {
        files.insert(format!("{POLICIES}/{name}"), policies::file(found)?);
    }
    for part in PARTS {
        files.extend(part.files(view)?);
    }
    files.extend(backups_file(view)?.map(|file| (BACKUPS_FILE.to_owned(), file)));
    Ok(files)
}

/// Whether `file` lists the policies of a collection that has none.
pub(super) fn is_empty_policy_file(file: &str, content: &Value) -> bool {
    file.split_once('/').is_some_and(|(kind, _)| kind == POLICIES)
        && content.as_array().is_some_and(Vec::is_empty)
}

/// What is to be pushed.
pub(super) struct WantedProject {
    pub(super) files: ProjectFiles,
    pub(super) secrets: BTreeMap<String, String>,
    /// Whether things go that have no file.
    pub(super) deletes: bool,
    /// Files, and kinds of files, that are left alone.
    pub(super) except: Vec<String>,
    /// Whether the client supports SQL files.
    pub(super) has_sql: bool,
}

impl WantedProject {
    /// Whether `except` excludes `file`.
    pub(super) fn is_left_alone(&self, file: &str) -> bool {
        let covers = |except: &String| {
            let rest = file.strip_prefix(except.trim_end_matches('/'));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.except.iter().any(covers)
    }

    /// Checks all files against `view`.
    pub(super) fn plan(
        mut self,
        state: &ApiState,
        caller: Caller,
        view: Arc<StateView>,
    ) -> Result<PushPlan, Problem> {
        let mut wanted = std::mem::take(&mut self.files);
        wanted.retain(|file, _| !self.is_left_alone(file));
        let mut found = list_native_files(&view)?;
        let mut secrets = ProjectSecrets::new(std::mem::take(&mut self.secrets));
        let sql_planner = SqlPlanner { project: &self, view: &view, found: &found };
        let sql = match sql_planner.plan(&mut wanted, &mut secrets) {
            Ok(sql) => sql,
            // Other files depend on the tables, so their errors would be misleading.
            Err((file, problem)) => {
                let mut planner = FilePlanner::new(state, found, PolicyCatalog::of(&view), secrets);
                planner.refuse(&file, &problem);
                return planner.into_plan(&view);
            }
        };
        // An empty policy file describes no resource, so there is nothing to keep or delete.
        found.retain(|file, content| {
            (!self.is_left_alone(file) || sql.native_files.contains(file))
                && !is_empty_policy_file(file, content)
        });
        let without_file = found.keys().filter(|file| !wanted.contains_key(*file)).cloned();
        let (removed, kept): (Vec<String>, Vec<String>) = without_file
            .partition(|file| self.deletes && !file.starts_with(&format!("{SETTINGS}/")));
        let now_ms = state.now_ms();
        let mut planner = FilePlanner::new(state, found, PolicyCatalog::of(&view), secrets);
        planner.check_names(&wanted);
        planner.check_counts(&wanted, &removed);
        let (of_collections, others): (ProjectFiles, ProjectFiles) =
            wanted.into_iter().partition(|(file, _)| file.starts_with(&format!("{COLLECTIONS}/")));
        // First, as all others may name them.
        planner.plan_collections(&view, of_collections, &removed);
        let context = Arc::new(PushContext {
            view,
            caller,
            now_ms,
            collections: std::mem::take(&mut planner.collections),
        });
        for (file, wanted) in others {
            if let Err(problem) = planner.plan_file(&context, &file, wanted) {
                planner.refuse(&file, &problem);
            }
        }
        for file in removed {
            if let Err(problem) = planner.plan_removal(&context, &file) {
                planner.refuse(&file, &problem);
            }
        }
        let mut plan = planner.into_plan(&context.view)?;
        plan.kept = [kept, sql.kept].concat();
        plan.catalog.extend(sql.change.map(|change| (SQL.to_owned(), change)));
        plan.changes.extend(sql.files);
        plan.warnings.extend(sql.warnings);
        plan.changes.sort_by(|a, b| a.file.cmp(&b.file));
        Ok(plan)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_left_alone_by_kind_or_name() {
        let wanted = WantedProject {
            files: ProjectFiles::new(),
            secrets: BTreeMap::new(),
            deletes: false,
            except: vec!["settings/".to_owned(), "webhooks/orders".to_owned()],
            has_sql: true,
        };
        for (file, expected) in [
            ("settings/auth", true),
            ("webhooks/orders", true),
            ("webhooks/orders-2", false),
            ("collections/settings", false),
        ] {
            assert_eq!(wanted.is_left_alone(file), expected, "{file}");
        }
    }
}
