//! The SQL definitions that the catalog stores, as the planner takes them and as project files.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use aerodb_api_core::caller::{Caller, ScramVerifier};
use aerodb_api_http::error::Problem;
pub use aerodb_ddl::apply_plan;
use aerodb_ddl::{
    CollectionChange, CopyOnWrite, DefinitionAuthor, DefinitionPlan, PlannerCache, StoredCatalog,
    StoredCollection, UnappliedStatements, render_definitions_file, render_table_file,
};
use aerodb_engine::sql::SqlSchema;
use aerodb_engine::{CollectionProperty, StateView};
use aerodb_proto as proto;

pub use super::user_roles::list_user_roles;
use crate::base::errors::convert_error;

/// The name of the file for everything that belongs to no table. No collection can have it.
pub const DEFINITIONS_FILE: &str = "_definitions";

/// Lets each request derive only what has changed since the one before.
static PLANNER_CACHE: LazyLock<PlannerCache> = LazyLock::new(PlannerCache::default);

/// SQL scripts by file name, without a directory or an extension.
pub type SqlScripts = BTreeMap<String, String>;

/// The definitions and user collections in `view`.
pub fn read_catalog(view: &StateView) -> StoredCatalog {
    let mut catalog = StoredCatalog {
        definitions: view.sql_definitions().into(),
        collections: PLANNER_CACHE.convert_collections(view.collections_by_id()),
        initial_grants: view.choose_initial_grants(None),
        author: DefinitionAuthor::Script,
        unapplied: UnappliedStatements::Refuse,
        now_micros: view.time_ms().cast_signed() * 1_000,
        zone: read_zone(view),
        feature_level: view.feature_level(),
        cache: PLANNER_CACHE.clone(),
        has_native_policies: view
            .list_with(CollectionProperty::Native)
            .iter()
            .any(|it| !it.policies.is_empty()),
        ..StoredCatalog::default()
    };
    if catalog.awaits_access_conversion() {
        // A role that is missing here gets no access.
        catalog.user_roles = list_user_roles(view).unwrap_or_else(|problem| {
            tracing::error!(cause = problem.cause(), "failed to read the roles of users");
            Default::default()
        });
    }
    catalog
}

/// The time zone of scripts and migration files, which is the database's.
pub(crate) fn read_zone(view: &StateView) -> aerodb_engine::sql::interpreter::SessionZone {
    view.sql_schema().catalog().default_zone().clone()
}

/// The author of the statements that `caller` sends itself, rather than from a file.
pub(crate) fn identify_author(caller: &Caller) -> DefinitionAuthor {
    match caller.login_role() {
        Some(role) => DefinitionAuthor::Login(role.to_owned(), ScramVerifier::hash_password),
        None if caller.is_owner() => DefinitionAuthor::Owner(ScramVerifier::hash_password),
        None => DefinitionAuthor::Script,
    }
}

/// Like [`read_catalog`], for planning the statements of a connection's `login`, if there is one.
pub(crate) fn read_catalog_for(view: &StateView, login: Option<&str>) -> StoredCatalog {
    StoredCatalog {
        initial_grants: view.choose_initial_grants(login),
        connection_login: login.map(str::to_owned),
        ..read_catalog(view)
    }
}

/// Whether `change` drops its collection for good.
pub fn is_drop(change: &CollectionChange) -> bool {
    change.before.is_some() && change.after.is_none()
}

/// Whether `plan` gives the collection `name` another name.
pub(crate) fn is_renamed(plan: &DefinitionPlan, name: &str) -> bool {
    plan.collections.iter().any(|change| change.renamed_from.as_deref() == Some(name))
}

/// Compiles `stored` for the interpreter, reusing the parsed statements of `view`.
pub fn compile_catalog(stored: &StoredCatalog, view: &StateView) -> SqlSchema {
    let describe = |(found, id): (&CopyOnWrite<StoredCollection>, u32)| proto::Collection {
        id,
        name: found.name.clone(),
        sql_table: found.table.clone().map(Box::new),
        integer_ids: found.has_integer_ids,
        ..Default::default()
    };
    let collections: Vec<_> =
        stored.collections.iter().zip(1..).map(describe).map(Arc::new).collect();
    SqlSchema::compile(&collections, &stored.definitions, Some(view.sql_schema()))
}

/// The scripts that define `stored`, including their secrets.
pub fn render_scripts(stored: &StoredCatalog) -> SqlScripts {
    let names =
        stored.collections.iter().map(|found| found.name.as_str()).chain([DEFINITIONS_FILE]);
    names.filter_map(|name| Some((name.to_owned(), render_script(stored, name)?))).collect()
}

/// The script of one collection or of [`DEFINITIONS_FILE`], unless it is empty.
pub(crate) fn render_script(stored: &StoredCatalog, name: &str) -> Option<String> {
    let script = if name == DEFINITIONS_FILE {
        render_definitions_file(&stored.definitions)
    } else {
        render_table_file(stored.collections.get(name)?.table.as_ref()?)
    };
    (!script.trim().is_empty()).then_some(script)
}

/// What SQL defines in each collection that it created, and in `_objects`.
pub fn read_translations(
    stored: &StoredCatalog,
) -> Result<BTreeMap<String, proto::NativeTable>, Problem> {
    aerodb_ddl::read_translations(stored).map_err(|error| convert_error(&error))
}
