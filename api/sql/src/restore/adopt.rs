//! `POST /admin/sql/adopt`: turns collections that a migration has filled into SQL tables.

use std::collections::BTreeMap;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};
use aerodb_ddl::{
    DefinitionPlan, StoredCatalog, StoredCollection, UnappliedStatements, classify_script,
    plan_statements, read_translations, suspend_custom_defaults,
};
use aerodb_engine::StateView;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::view::InitialGrants;
use aerodb_proto::SqlTableSchema;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::ToSchema;

use crate::base::errors::{convert_error, sql_problem};
use crate::base::planner_threads::run_planner;
use crate::catalog::migration_records::check_idle;
use crate::catalog::stored;
use crate::online;
use crate::online::planned_change::DefinitionPlanner;
use crate::online::planned_change::check_plan;

/// The size of a request.
const BODY_BYTES_MAX: usize = 8 << 20;

/// SQL definitions for existing collections.
#[derive(Clone, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct SqlAdoption {
    /// Definitions, written as if `collections` did not exist.
    sql: String,
    /// The collections that become the tables which `sql` creates. They must have no policies.
    collections: Vec<String>,
    /// For a dry run, further collections to assume, and whether their IDs are integers.
    #[serde(default)]
    native_collections: BTreeMap<String, bool>,
    /// If true, check the request without changing anything.
    #[serde(default)]
    dry_run: bool,
}

/// The result of adopting collections.
#[derive(Serialize, ToSchema)]
pub(crate) struct SqlAdoptionResult {
    /// Whether the cluster already had these definitions.
    was_installed: bool,
    /// The revision at which the request was checked or took effect.
    revision: u64,
}

impl SqlAdoption {
    /// Plans the definitions as if the collections did not exist.
    fn plan_creation(&self, mut catalog: StoredCatalog) -> Result<DefinitionPlan, Problem> {
        catalog.collections.retain(|found| !self.collections.contains(&found.name));
        for (name, has_integer_ids) in self.native_collections.iter().filter(|_| self.dry_run) {
            if catalog.collections.get(name).is_none() {
                let name = name.clone();
                let has_integer_ids = *has_integer_ids;
                catalog
                    .collections
                    .insert(StoredCollection { name, table: None, has_integer_ids }.into());
            }
        }
        // The script states all privileges, except for sequences that have the built-in ones.
        // Custom defaults would reopen the objects that it has closed.
        catalog.initial_grants = InitialGrants::All;
        // Roles are not migrated, but grants and policies name them.
        catalog.unapplied = UnappliedStatements::Warn;
        let script =
            suspend_custom_defaults(&catalog, &self.sql).map_err(|error| convert_error(&error))?;
        let statements = classify_script(&script).map_err(|error| convert_error(&error))?;
        plan_statements(&catalog, &statements).map_err(|failure| convert_error(&failure.error))
    }

    fn plan(&self, catalog: &StoredCatalog) -> Result<DefinitionPlan, Problem> {
        let mut named = catalog.collections.iter().filter(|it| self.collections.contains(&it.name));
        if let Some(found) = named.find(|found| found.table.is_some()) {
            let message = format!("table \"{}\" already has other SQL definitions", found.name);
            return Err(sql_problem(sqlstate::DUPLICATE_TABLE, message));
        }
        let mut plan = self.plan_creation(catalog.clone())?;
        for change in plan.collections.iter_mut().filter(|it| self.collections.contains(&it.name)) {
            // An existing collection is then altered, and keeps its documents and other indexes.
            change.before.clone_from(&change.after);
        }
        Ok(plan)
    }

    /// Whether an earlier request has installed the same tables, views, functions, triggers and
    /// file policies.
    fn is_installed(&self, catalog: &StoredCatalog) -> Result<bool, Problem> {
        // The plan below is for no cluster, so its records lack the entries of feature level 12.
        let find_table = |name: &String| {
            let record = catalog.collections.get(name)?.table.clone()?;
            Some(SqlTableSchema { access: None, ..record })
        };
        if self.collections.iter().any(|name| find_table(name).is_none()) {
            return Ok(false);
        }
        let native = catalog.collections.iter().filter(|found| found.table.is_none());
        let collections = native.cloned().collect();
        let empty = StoredCatalog { collections, ..StoredCatalog::default() };
        let plan = self.plan_creation(empty)?;
        let translated = read_translations(catalog).map_err(|error| convert_error(&error))?;
        if translated.get("_objects").is_some_and(|it| it.policies != plan.file_policies_after) {
            return Ok(false);
        }
        let wanted = plan.definitions.unwrap_or_default();
        let present = &catalog.definitions;
        Ok(plan.collections.iter().all(|change| change.table == find_table(&change.name))
            && wanted.functions.iter().all(|it| present.functions.contains(it))
            && wanted.views.iter().all(|it| present.views.contains(it))
            && wanted.exposed_schemas.iter().all(|it| present.exposed_schemas.contains(it))
            && wanted.service_triggers.iter().all(|it| {
                present.service_triggers.contains(it)
                    && present.service_trigger_states.get(it)
                        == wanted.service_trigger_states.get(it)
            }))
    }

    /// Checks the request, and returns whether its definitions are installed already.
    fn check(&self, state: &ApiState, view: &StateView) -> Result<bool, Problem> {
        let catalog = stored::read_catalog(view);
        if self.is_installed(&catalog)? {
            return Ok(true);
        }
        check_idle(view)?;
        let plan = self.plan(&catalog)?;
        // SQL would take over a policy with the same name, and could not restrict the others.
        let is_open =
            |name: &&String| view.collection(name).is_some_and(|it| !it.policies.is_empty());
        if let Some(name) = self.collections.iter().find(is_open) {
            let message = format!("collection \"{name}\" already has policies");
            return Err(sql_problem(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
        }
        check_plan(state, view, &catalog, &plan).map(|()| false)
    }
}

/// Turns collections into SQL tables.
///
/// Installs the tables with their policies, functions and triggers in one atomic change. Existing
/// documents are kept: they are not checked, and fire no triggers. Repeating a request changes
/// nothing. `aerodb move` calls this route after it has copied the data.
#[utoipa::path(
    post, path = "/admin/sql/adopt", tag = "admin", operation_id = "adoptSqlTables",
    request_body = SqlAdoption,
    responses((status = 200, body = SqlAdoptionResult), ProblemResponses)
)]
pub(crate) async fn adopt(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    JsonBody(adoption): JsonBody<SqlAdoption, BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let mut revision = view.revision();
    let planning = state.clone();
    let checked = adoption.clone();
    let was_installed =
        run_planner(&state, &caller, move || checked.check(&planning, &view)).await?;
    if !was_installed && !adoption.dry_run {
        let detail = json!({ "tables": adoption.collections });
        let planner = DefinitionPlanner::new(move |catalog| adoption.plan(catalog));
        revision = online::reinstate(&state, &caller, planner, "sql_adopted", detail).await?;
    }
    let response = serialized(StatusCode::OK, &SqlAdoptionResult { was_installed, revision })?;
    Ok(ReadRevision::revision(revision).add_to(response))
}
