//! `POST /admin/sql/restore`: adds the SQL definitions of tables in a backup to the cluster.

pub(crate) mod adopt;
pub(crate) mod snapshot_tables;
pub(crate) mod table_copies;

use std::collections::BTreeMap;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use aerodb_ddl::{
    DefinitionPlan, RestoreCheck, SqlFile, StoredCatalog, list_restore_checks, list_spelled_names,
    plan_restored_files, select_definitions,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::RowLayout;
use aerodb_engine::sql::interpreter::split_script;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use crate::base::errors::convert_error;
use crate::base::planner_threads::run_planner;
use crate::catalog::stored;
use crate::catalog::stored::{DEFINITIONS_FILE, SqlScripts};
use crate::online;
use crate::online::planned_change::DefinitionPlanner;
use crate::upgrade::access_rules::plan_conversion;

/// The size of a request.
const BODY_BYTES_MAX: usize = 4 << 20;

/// SQL definitions from a backup.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlBackupScripts {
    /// The statements that define each table and its triggers, by collection.
    #[schema(value_type = Object)]
    tables: SqlScripts,
    /// The statements that define the backup's functions, types and sequences.
    definitions: String,
    /// The columns and constraints that the backup's rows have, by the table that receives them.
    /// The request fails if they do not fit that table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = Object)]
    layouts: BTreeMap<String, RowLayout>,
    /// A table in `layouts` to create, for a copy of its rows under this name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    copy: Option<String>,
}

/// The result of restoring SQL definitions.
#[derive(Serialize, ToSchema)]
pub(crate) struct RestoredSqlDefinitions {
    /// The revision from which the definitions are in effect.
    revision: u64,
    /// If the request only checks layouts: the constraints of those tables that restoring rows does
    /// not enforce, each with the SQL condition for the rows that violate it.
    #[schema(value_type = Vec<Object>)]
    checks: Vec<RestoreCheck>,
}

impl SqlBackupScripts {
    pub(crate) fn new(tables: SqlScripts, definitions: String) -> Self {
        Self { tables, definitions, layouts: BTreeMap::new(), copy: None }
    }

    /// A request that changes nothing, and only checks that rows with these `layouts` fit their
    /// tables.
    pub fn for_checking(layouts: BTreeMap<String, RowLayout>) -> Self {
        Self { layouts, ..Self::new(SqlScripts::new(), String::new()) }
    }

    /// A request that creates the empty table `name` for a copy of rows with this `layout`.
    pub fn for_copy(name: &str, layout: RowLayout) -> Self {
        let layouts = BTreeMap::from([(name.to_owned(), layout)]);
        Self { copy: Some(name.to_owned()), ..Self::for_checking(layouts) }
    }

    /// The definitions of `collections` in the backup `view`, or `None` if they have none.
    pub fn read(view: &StateView, collections: &[&str]) -> Option<Self> {
        let mut catalog = stored::read_catalog(view);
        // If the conversion fails, so does the restore, which reports the cause.
        if catalog.awaits_access_conversion()
            && let Ok(plan) = plan_conversion(&catalog)
        {
            catalog = stored::apply_plan(&catalog, &plan);
        }
        let mut tables = stored::render_scripts(&catalog);
        let definitions = tables.remove(DEFINITIONS_FILE).unwrap_or_default();
        tables.retain(|name, _| collections.contains(&name.as_str()));
        let layouts = tables.keys().filter_map(|name| {
            Some((name.clone(), RowLayout::of(view.collection(name)?.sql_table.as_deref())?))
        });
        let layouts = layouts.collect();
        (!tables.is_empty()).then_some(Self { tables, definitions, layouts, copy: None })
    }

    /// Whether the tables use the function, type or sequence `name`, directly or indirectly.
    pub fn uses(&self, name: &str) -> bool {
        let mut statements = self.list_table_statements();
        statements.extend(self.list_missing_definitions(""));
        statements.into_iter().any(|it| list_spelled_names(it).contains(name))
    }

    fn list_table_statements(&self) -> Vec<&str> {
        let scripts = self.tables.values();
        scripts
            .flat_map(|script| split_script(script).unwrap_or_else(|_| vec![script.as_str()]))
            .collect()
    }

    /// The statements about the objects that the tables use and the script `current` lacks.
    pub(crate) fn list_missing_definitions(&self, current: &str) -> Vec<&str> {
        select_definitions(&self.definitions, self.list_table_statements(), current)
    }

    fn plan(&self, catalog: &StoredCatalog) -> Result<DefinitionPlan, Problem> {
        let mut scripts = stored::render_scripts(catalog);
        let mut missing = self.clone();
        missing.tables.retain(|name, _| !scripts.contains_key(name));
        let definitions = scripts.entry(DEFINITIONS_FILE.to_owned()).or_default();
        for statement in missing.list_missing_definitions(definitions) {
            definitions.push_str(&format!("\n{statement};\n"));
        }
        scripts.extend(missing.tables);
        let files: Vec<_> =
            scripts.iter().map(|(name, content)| SqlFile { name, content }).collect();
        let plan =
            plan_restored_files(catalog, &files, &catalog.definitions).map_err(|failure| {
                let file = failure.file.map(|file| format!("{file}: ")).unwrap_or_default();
                convert_error(&failure.error).prefixed(&file)
            })?;
        // An existing type can differ from the backup's type of the same name.
        check_layouts(&self.layouts, &stored::apply_plan(catalog, &plan))?;
        Ok(plan)
    }
}

/// Refuses saved rows that do not fit their tables in `catalog`.
pub(crate) fn check_layouts(
    layouts: &BTreeMap<String, RowLayout>,
    catalog: &StoredCatalog,
) -> Result<(), Problem> {
    for found in catalog.collections.iter() {
        if let Some(saved) = layouts.get(&found.name)
            && let Some(current) = RowLayout::of(found.table.as_ref())
            && let Some(difference) = saved.describe_difference(&current)
        {
            let detail = format!(
                "table {:?} has changed since its rows were saved: {difference}; undo that, or \
                 restore under a new name and copy the rows",
                found.name
            );
            return Err(Problem::new(Code::DefinitionsDiffer, detail));
        }
    }
    Ok(())
}

/// Restores the SQL definitions of tables from a backup.
///
/// Creates the tables and triggers, together with the functions, types and sequences that they use,
/// in one atomic change. Definitions that the cluster already has are not changed. `aerodb backup
/// restore --into` calls this route.
#[utoipa::path(
    post, path = "/admin/sql/restore", tag = "backups", operation_id = "restoreSqlDefinitions",
    request_body = SqlBackupScripts,
    responses((status = 200, body = RestoredSqlDefinitions), ProblemResponses)
)]
pub(crate) async fn restore(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(mut scripts): JsonBody<SqlBackupScripts, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let mut checks = Vec::new();
    let revision = if let Some(name) = &scripts.copy {
        let layout = scripts.layouts.get(name);
        let layout =
            layout.ok_or_else(|| Problem::parameter("/copy", "expected a key of layouts"))?;
        table_copies::create_table_copy(&state, &caller, name, layout).await?
    } else if scripts.tables.is_empty() {
        for (name, layout) in &mut scripts.layouts {
            if let Some(current) = view.collection(name) {
                layout.note_replaced_columns(&current);
                if let Some(table) = current.sql_table.as_deref() {
                    layout.adopt_deferrable_key(table);
                }
            }
        }
        let catalog = stored::read_catalog(&view);
        check_layouts(&scripts.layouts, &catalog)?;
        checks = run_planner(&state, &caller, move || {
            let tables: Vec<_> = scripts.layouts.keys().map(String::as_str).collect();
            list_restore_checks(&catalog, &tables).map_err(|error| convert_error(&error))
        })
        .await?;
        view.revision()
    } else {
        let detail = json!({ "tables": scripts.tables.keys().collect::<Vec<_>>() });
        let planner = DefinitionPlanner::new(move |catalog| scripts.plan(catalog));
        online::reinstate(&state, &caller, planner, "sql_restored", detail).await?
    };
    let response = serialized(StatusCode::OK, &RestoredSqlDefinitions { revision, checks })?;
    Ok(ReadRevision::revision(revision).add_to(response))
}
