//! SQL definitions as project files.
//!
//! A table that SQL created is defined only by its `sql/` file. Its collection and policy files
//! hold what the native API has added. A push expands them to complete definitions, which are then
//! compared with the cluster like those of any other collection.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_ddl::{
    CatalogExposure, DefinitionError, DefinitionPlan, SqlFile, StoredCatalog, StoredCollection,
    plan_files, plan_older_files,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::{SourcePosition, SqlFunction};
use aerodb_proto::NativeTable;
use aerodb_proto::catalog_change::Change;
use serde_json::{Value, json};

use super::collections::{FORMAT, is_older_pull};
use super::differences::MemberChange;
use super::plan::{COLLECTIONS, FileAction, FileChange, POLICIES, ProjectWarning, WantedProject};
use super::sql_parts;
use aerodb_api_core::project::{ProjectFiles, ProjectSecrets};
use aerodb_api_core::redaction::contains_word;
use aerodb_api_http::error::Problem;
use aerodb_api_sql::stored::{self, DEFINITIONS_FILE, SqlScripts};
use aerodb_api_sql::{
    OBJECTS, build_sql_change, check_empty, check_function_names, hide_secrets, list_owned,
    resolve_secrets,
};

/// The directory of SQL files.
pub(super) const SQL: &str = "sql";
/// The member that marks a collection file as the additions to a SQL table.
const MARKER: &str = "defined_in_sql";

/// What SQL defines, by collection.
type SqlTables = BTreeMap<String, NativeTable>;
type ScriptPlanner = fn(&StoredCatalog, &[SqlFile<'_>]) -> Result<DefinitionPlan, DefinitionError>;
/// An invalid file, with its path.
pub(super) type InvalidFile = (String, Problem);

/// Moves everything that SQL defines out of the native `files`, into SQL files.
pub(super) fn separate_definitions(
    files: &mut ProjectFiles,
    view: &StateView,
) -> Result<(), Problem> {
    let catalog = stored::read_catalog(view);
    for (name, table) in list_owned(view, &catalog)? {
        if let Some(file) = files.get_mut(&format!("{COLLECTIONS}/{name}")) {
            *file = sql_parts::remove_table(file.take(), &table);
            file[MARKER] = true.into();
            // Older nodes would refuse the member.
            if view.feature_level() >= aerodb_proto::FEATURE_LEVEL_12 {
                file["format"] = FORMAT.into();
            }
        }
        if let Some(file) = files.get_mut(&format!("{POLICIES}/{name}")) {
            *file = sql_parts::remove_policies(file.take(), &table.policies);
        }
    }
    for (name, script) in stored::render_scripts(&catalog) {
        files.insert(format!("{SQL}/{name}"), hide_secrets(&name, &script).into());
    }
    Ok(())
}

/// A warning for each exposed table that loses its row-level security.
fn warn_of_unsecured(
    current: &StoredCatalog,
    planned: &StoredCatalog,
) -> Result<Vec<ProjectWarning>, Problem> {
    let current = CatalogExposure::load(current).map_err(Problem::internal)?;
    let planned = CatalogExposure::load(planned).map_err(Problem::internal)?;
    let tables = planned.list_unsecured_tables(&current.list_secured_collections());
    let warnings = tables.iter().map(|table| ProjectWarning {
        file: SQL.to_owned(),
        policy: String::new(),
        code: "row_security_disabled",
        message: format!("table {table} loses its row-level security"),
    });
    Ok(warnings.collect())
}

/// The effects of a push on SQL definitions.
#[derive(Default)]
pub(super) struct SqlPush {
    /// Stores the definitions. It must follow all other changes.
    pub(super) change: Option<Change>,
    pub(super) files: Vec<FileChange>,
    /// How the changed definitions differ from PostgreSQL.
    pub(super) warnings: Vec<ProjectWarning>,
    /// The SQL files that stay in the cluster although the project lacks them.
    pub(super) kept: Vec<String>,
    /// The collection and policy files that SQL contributes to, before or after the push.
    pub(super) native_files: BTreeSet<String>,
}

/// Plans the SQL files of a push.
pub(super) struct SqlPlanner<'a> {
    pub(super) project: &'a WantedProject,
    pub(super) view: &'a StateView,
    /// The cluster's native files, including what SQL defines in them.
    pub(super) found: &'a ProjectFiles,
}

impl SqlPlanner<'_> {
    /// Takes the SQL files out of `wanted`, and adds what they define to its native files.
    pub(super) fn plan(
        &self,
        wanted: &mut ProjectFiles,
        secrets: &mut ProjectSecrets,
    ) -> Result<SqlPush, InvalidFile> {
        let catalog = stored::read_catalog(self.view);
        let current = stored::render_scripts(&catalog);
        let before = list_owned(self.view, &catalog).map_err(in_directory)?;
        let scripts = take_scripts(wanted, &current, secrets)?;
        let mut push = SqlPush::default();
        let mut after = stored::read_translations(&catalog).map_err(in_directory)?;
        // A client that cannot read SQL files does not ask to delete them by omitting them.
        let deletes_all = self.project.deletes && self.project.has_sql && !current.is_empty();
        if scripts.is_empty() && !deletes_all {
            let files = current.keys().map(|name| format!("{SQL}/{name}"));
            push.kept = files.filter(|file| !self.project.is_left_alone(file)).collect();
        } else {
            let mut catalog = self.add_native_collections(catalog, wanted, &before);
            // A pull writes a collection file for each table, which shows the release.
            let is_older = wanted.values().any(|file| file[MARKER] == true && is_older_pull(file));
            if is_older && self.view.collections().iter().all(|it| !it.is_sql_table()) {
                catalog.user_roles = stored::list_user_roles(self.view).map_err(in_directory)?;
            }
            let planner: ScriptPlanner = if is_older { plan_older_files } else { plan_files };
            let can_drop_functions = self.project.deletes || scripts.contains_key(DEFINITIONS_FILE);
            let plan = self.plan_scripts(planner, &catalog, scripts, &current, &mut push.kept)?;
            let planned = stored::apply_plan(&catalog, &plan);
            let stays = |file: &&String| !self.project.deletes || self.project.is_left_alone(file);
            let staying = self.found.keys().filter(stays);
            check_function_names(&planned, self.view, wanted.keys().chain(staying))
                .map_err(in_directory)?;
            push.files = compare_scripts(&current, &stored::render_scripts(&planned));
            self.assess_risks(&planned, can_drop_functions, &mut push.files)?;
            // A new translation must be recorded, even if no file changes.
            let is_changed = !push.files.is_empty() || changes_translation(&plan);
            push.change = is_changed.then(|| build_sql_change(self.view, &plan));
            let warnings = plan.notices.iter().filter(|notice| notice.level == "warning");
            push.warnings.extend(warnings.map(|notice| ProjectWarning {
                file: SQL.to_owned(),
                policy: String::new(),
                code: "sql_definition",
                message: notice.message.clone(),
            }));
            push.warnings.extend(warn_of_unsecured(&catalog, &planned).map_err(in_directory)?);
            update_tables(&mut after, plan);
        }
        self.expand_native_files(wanted, &before, &after)?;
        let paths = |name: &String| [COLLECTIONS, POLICIES].map(|kind| format!("{kind}/{name}"));
        let tables = before.keys().chain(after.keys()).filter(|name| *name != OBJECTS);
        push.native_files = tables.flat_map(paths).collect();
        Ok(push)
    }

    /// The catalog with the native collections that exist after the push, which SQL can refer to.
    fn add_native_collections(
        &self,
        mut catalog: StoredCatalog,
        wanted: &ProjectFiles,
        tables: &SqlTables,
    ) -> StoredCatalog {
        catalog.collections.retain(|found| {
            let file = format!("{COLLECTIONS}/{}", found.name);
            let has_file = wanted.contains_key(&file) || self.project.is_left_alone(&file);
            has_file || !self.project.deletes || tables.contains_key(&found.name)
        });
        for (file, content) in wanted {
            if let Some((COLLECTIONS, name)) = file.split_once('/')
                && !self.found.contains_key(file)
                && content[MARKER] != true
                && catalog.collections.get(name).is_none()
            {
                let (name, has_integer_ids) = (name.to_owned(), content["ids"] == "integer");
                catalog
                    .collections
                    .insert(StoredCollection { name, table: None, has_integer_ids }.into());
            }
        }
        catalog
    }

    /// Plans `scripts` together with the cluster's files that are excluded or kept.
    fn plan_scripts(
        &self,
        planner: ScriptPlanner,
        catalog: &StoredCatalog,
        mut scripts: SqlScripts,
        current: &SqlScripts,
        kept: &mut Vec<String>,
    ) -> Result<DefinitionPlan, InvalidFile> {
        let mut excluded = current.clone();
        excluded.retain(|name, _| self.project.is_left_alone(&format!("{SQL}/{name}")));
        scripts.extend(excluded);
        let mut plan = plan_all(planner, catalog, &scripts)?;
        if !self.project.deletes {
            for change in plan.collections.iter().filter(|change| change.table.is_none()) {
                if let Some(script) = current.get(&change.name)
                    && !scripts.contains_key(&change.name)
                {
                    scripts.insert(change.name.clone(), script.clone());
                    kept.push(format!("{SQL}/{}", change.name));
                }
            }
            if !kept.is_empty() {
                plan = plan_all(planner, catalog, &scripts)?;
            }
        }
        for change in &plan.collections {
            let file = format!("{SQL}/{}", change.name);
            if stored::is_drop(change) && !self.project.deletes {
                let message = "the file no longer creates its table; pass --delete to drop it";
                return Err(reject(&file, message));
            }
            if change.is_recreated {
                let message = "a push cannot change the primary key; drop the table first";
                return Err(reject(&file, message));
            }
            check_empty(self.view, change).map_err(|problem| (file, problem))?;
        }
        Ok(plan)
    }

    /// Adds the effects on columns, functions and triggers, which the native files do not show.
    fn assess_risks(
        &self,
        planned: &StoredCatalog,
        can_drop_functions: bool,
        files: &mut [FileChange],
    ) -> Result<(), InvalidFile> {
        let (old, new) = (self.view.sql_schema(), stored::compile_catalog(planned, self.view));
        let mut dangers: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        let index = |function: &SqlFunction| (name_function(function), function.clone());
        let [old_functions, new_functions]: [BTreeMap<_, _>; 2] =
            [old.catalog(), new.catalog()].map(|all| all.functions().map(|it| index(it)).collect());
        for name in old_functions.keys().filter(|name| !new_functions.contains_key(*name)) {
            if !can_drop_functions {
                let message = format!(
                    "no file defines function {name}; pull it, or pass --delete to drop it"
                );
                return Err(reject(SQL, &message));
            }
            dangers.entry(DEFINITIONS_FILE).or_default().push(format!("drops function {name}"));
        }
        let current = self.view.sql_definitions();
        // The sequences of columns go with their tables.
        let is_standalone = |sequence: &&aerodb_proto::SqlSequence| match &current.declaration {
            Some(declaration) => {
                let mut names = declaration.sequences.iter().filter_map(|it| it.name.as_ref());
                names.any(|it| it.schema == sequence.schema && it.name == sequence.name)
            }
            // In definitions that await their upgrade, only the source lists them.
            None => contains_word(&current.source, &sequence.name),
        };
        for it in current.sequences.iter().filter(is_standalone) {
            let name = format!("{}.{}", it.schema, it.name);
            if new.sequence(&name).is_some() {
                continue;
            }
            if !can_drop_functions {
                let message = format!(
                    "no file defines sequence {name}; pull it, or pass --delete to drop it"
                );
                return Err(reject(SQL, &message));
            }
            dangers.entry(DEFINITIONS_FILE).or_default().push(format!("drops sequence {name}"));
        }
        for table in old.tables() {
            let mut alike = new.tables().filter(|it| it.kind == table.kind);
            let Some(next) = alike.find(|it| it.collection == table.collection) else {
                continue;
            };
            let is_view = table.collection.starts_with('_');
            let file = if is_view { DEFINITIONS_FILE } else { table.collection.as_str() };
            let triggers = new.catalog().triggers(&next.table);
            let lost = old.catalog().triggers(&table.table).iter().map(|trigger| trigger.name());
            let lost = lost.filter(|name| triggers.iter().all(|it| it.name() != *name));
            dangers.entry(file).or_default().extend(lost.map(|it| format!("drops trigger {it}")));
            let lost = table.table.definition.columns.iter().map(|column| &column.name);
            let lost = lost.filter(|name| next.table.row_type.find(name).is_none());
            dangers.entry(file).or_default().extend(lost.map(|it| format!("drops column {it}")));
        }
        for change in files {
            let name = change.file.split_once('/').map_or("", |(_, name)| name);
            change.danger =
                dangers.get(name).filter(|all| !all.is_empty()).map(|all| all.join("; "));
            if name == DEFINITIONS_FILE {
                let opens = new_functions.iter().filter_map(|(name, function)| {
                    describe_access(name, function, old_functions.get(name))
                });
                change.opens = opens.collect();
            }
        }
        Ok(())
    }

    /// Completes the collection and policy files of SQL tables. Without a file, the native
    /// additions in the cluster stay.
    fn expand_native_files(
        &self,
        wanted: &mut ProjectFiles,
        before: &SqlTables,
        after: &SqlTables,
    ) -> Result<(), InvalidFile> {
        for (file, content) in wanted.iter_mut() {
            let Some((COLLECTIONS, name)) = file.split_once('/') else { continue };
            let marker = content.as_object_mut().and_then(|members| members.remove(MARKER));
            let is_marked = marker.is_some_and(|marker| marker == true);
            if is_marked && !after.contains_key(name) {
                let message = "no SQL file creates this table; add one, or remove this file";
                return Err(reject(file, message));
            }
            if !is_marked && (before.contains_key(name) || after.contains_key(name)) {
                let message = "the table is defined in SQL; replace this file with `aerodb project \
                               pull`, or remove it";
                return Err(reject(file, message));
            }
        }
        for (name, table) in after {
            let live = |file: &str| self.found.get(file).cloned().zip(before.get(name));
            if name != OBJECTS {
                let file = format!("{COLLECTIONS}/{name}");
                let own = wanted.remove(&file).unwrap_or_else(|| {
                    live(&file).map_or(json!({}), |(all, old)| sql_parts::remove_table(all, old))
                });
                let complete = sql_parts::add_table(own, table).map_err(|it| (file.clone(), it))?;
                wanted.insert(file, complete);
            } else if table.policies.is_empty() && before.get(name).is_none_or(has_no_policies) {
                continue;
            }
            let file = format!("{POLICIES}/{name}");
            let own = wanted.remove(&file).unwrap_or_else(|| {
                let is_deleted = self.project.deletes && !self.project.is_left_alone(&file);
                let all = self.found.get(&file).filter(|_| !is_deleted).cloned();
                let old = before.get(name).map_or(&[][..], |old| &old.policies);
                sql_parts::remove_policies(all.unwrap_or_else(|| json!([])), old)
            });
            let complete =
                sql_parts::add_policies(own, &table.policies).map_err(|it| (file.clone(), it))?;
            wanted.insert(file, complete);
        }
        Ok(())
    }
}

fn changes_translation(plan: &DefinitionPlan) -> bool {
    let mut tables =
        plan.collections.iter().filter_map(|it| it.before.as_ref().zip(it.after.as_ref()));
    plan.file_policies_before != plan.file_policies_after
        || tables.any(|(before, after)| {
            before.policies != after.policies
                || before.indexes != after.indexes
                || before.references != after.references
        })
}

fn has_no_policies(table: &NativeTable) -> bool {
    table.policies.is_empty()
}

fn reject(file: &str, message: &str) -> InvalidFile {
    (file.to_owned(), Problem::parameter("", message))
}

fn in_directory(problem: Problem) -> InvalidFile {
    (SQL.to_owned(), problem)
}

/// Removes the SQL files from `wanted`, and returns their scripts with the secrets filled in.
fn take_scripts(
    wanted: &mut ProjectFiles,
    current: &SqlScripts,
    secrets: &mut ProjectSecrets,
) -> Result<SqlScripts, InvalidFile> {
    let mut scripts = SqlScripts::new();
    for (file, content) in std::mem::take(wanted) {
        let Some((SQL, name)) = file.split_once('/') else {
            wanted.insert(file, content);
            continue;
        };
        let script = content.as_str().ok_or_else(|| reject(&file, "expected a string of SQL"))?;
        // Git converts line endings, which must not change function bodies.
        let stored = current.get(name).map_or("", String::as_str);
        let [script, unix] = [script, stored].map(|text| text.replace("\r\n", "\n"));
        let script =
            resolve_secrets(name, &script, &unix, secrets).map_err(|it| (file.clone(), it))?;
        scripts.insert(name.to_owned(), if script == unix { stored.to_owned() } else { script });
    }
    Ok(scripts)
}

fn plan_all(
    planner: ScriptPlanner,
    catalog: &StoredCatalog,
    scripts: &SqlScripts,
) -> Result<DefinitionPlan, InvalidFile> {
    let files: Vec<_> = scripts.iter().map(|(name, content)| SqlFile { name, content }).collect();
    planner(catalog, &files).map_err(|failure| {
        let file = failure.file.map_or_else(|| SQL.to_owned(), |name| format!("{SQL}/{name}"));
        let error = &failure.error;
        let locate = |SourcePosition { line, column }| format!("line {line}, column {column}: ");
        let position = error.position.map(locate).unwrap_or_default();
        let hint = error.hint.as_ref().map(|hint| format!(". {}", hint.trim_end_matches('.')));
        reject(&file, &format!("{position}{}{}", error.message, hint.unwrap_or_default()))
    })
}

fn update_tables(tables: &mut SqlTables, plan: DefinitionPlan) {
    for change in plan.collections {
        match change.after {
            Some(table) => tables.insert(change.name, table),
            None => tables.remove(&change.name),
        };
    }
    if plan.file_policies_before != plan.file_policies_after {
        tables.entry(OBJECTS.to_owned()).or_default().policies = plan.file_policies_after;
    }
}

/// The files that differ as a pull would write them, with their removed and added lines.
fn compare_scripts(current: &SqlScripts, planned: &SqlScripts) -> Vec<FileChange> {
    let names: BTreeSet<&String> = current.keys().chain(planned.keys()).collect();
    let compare = |name: &String| {
        let (action, members, new_secret) = match (current.get(name), planned.get(name)) {
            (from, to) if from == to => return None,
            (Some(from), Some(to)) => {
                let [from, to] = [from, to].map(|script| hide_secrets(name, script));
                (FileAction::Change, compare_lines(&from, &to), from == to)
            }
            (None, _) => (FileAction::Create, Vec::new(), false),
            (_, None) => (FileAction::Delete, Vec::new(), false),
        };
        let file = format!("{SQL}/{name}");
        Some(FileChange { file, action, members, new_secret, danger: None, opens: Vec::new() })
    };
    names.into_iter().filter_map(compare).collect()
}

fn compare_lines(from: &str, to: &str) -> Vec<MemberChange> {
    let list_missing = |text: &str, other: &str| -> Vec<(String, Value)> {
        let known: BTreeSet<&str> = other.lines().collect();
        let missing = text.lines().zip(1_usize..).filter(|(line, _)| !known.contains(line));
        missing.map(|(line, number)| (format!("/lines/{number}"), line.trim().into())).collect()
    };
    let removed = list_missing(from, to).into_iter();
    let removed = removed.map(|(path, line)| MemberChange { path, from: Some(line), to: None });
    let added = list_missing(to, from).into_iter();
    let added = added.map(|(path, line)| MemberChange { path, from: None, to: Some(line) });
    removed.chain(added).collect()
}

fn name_function(function: &SqlFunction) -> String {
    let (schema, name) = function.name();
    let types = function.name_input_types();
    format!("{schema}.{name}({})", types.join(", "))
}

/// How a new or changed function that bypasses row-level security widens access.
fn describe_access(name: &str, new: &SqlFunction, old: Option<&SqlFunction>) -> Option<String> {
    let is_unchanged = old.is_some_and(|old| {
        old.source() == new.source()
            && old.owner() == new.owner()
            && new.grantees().is_subset(old.grantees())
    });
    if is_unchanged || !new.is_definer() {
        return None;
    }
    if let Some(role) = new.owner() {
        return Some(format!("{name} runs with the rights of the role {role}"));
    }
    if new.is_trigger() {
        return Some(format!("trigger function {name} bypasses row-level security"));
    }
    let roles: Vec<&str> = new.grantees().iter().map(String::as_str).collect();
    (!roles.is_empty())
        .then(|| format!("{} can call {name}, which bypasses row-level security", roles.join(", ")))
}
