//! The settings of a PostgreSQL database that is being migrated (the *source*), such as the schemas
//! that its API exposes, and how they are applied to the migrated definitions.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_sql::{FullName, SqlResult};

use crate::commands::blocks::is_defining;
use crate::commands::reader::DefinitionReader;
use crate::model::names::is_app_schema;
use crate::rendering::settings::{SCHEMAS, render_api_setting};

/// What is known about a source besides its definitions.
#[derive(Clone, Debug, Default)]
pub struct SourceSettings {
    /// Whether the source lists all grants, as a dump or a live database does. Migration files omit
    /// Supabase's default grants.
    pub has_all_grants: bool,
    /// The roles that users have, other than `authenticated`.
    pub user_roles: BTreeSet<String>,
    /// The schemas besides `public` whose tables may be opened to callers.
    pub exposed_schemas: Vec<String>,
    /// Whether the source is a dump without grants, as from `pg_dump --no-privileges`.
    pub(super) lacks_grants: bool,
    /// Supabase's default grants on tables and views must not be assumed.
    pub(super) has_no_default_grants: bool,
    /// Pairs of a role and one of its members.
    pub(super) memberships: BTreeSet<(String, String)>,
    /// The schemas that PostgREST serves, if the database configures them.
    pub(super) served_schemas: Option<Vec<String>>,
    /// The values of `pgrst.db_max_rows` and `pgrst.db_aggregates_enabled`, by name.
    pub(super) api_limits: BTreeMap<String, String>,
    /// The custom settings whose values are unknown, so that reading them must fail.
    pub(super) custom_settings: BTreeSet<String>,
    /// The value of `pgrst.db_pre_request`.
    pub(super) pre_request: Option<PreRequestFunction>,
    /// The arguments of the last `setval` of each sequence: a value, and whether it has been used.
    pub(super) sequence_values: BTreeMap<FullName, (i64, bool)>,
}

/// The function that PostgREST calls before each request.
#[derive(Clone, Debug)]
pub(super) struct PreRequestFunction {
    pub(super) name: String,
    /// The file and line that the migration report cites for it.
    pub(super) place: String,
}

impl SourceSettings {
    /// Whether the API serves the schema `name`.
    pub(super) fn is_exposed(&self, name: &str) -> bool {
        let is_listed = |names: &Vec<String>| names.iter().any(|it| it == name);
        is_listed(&self.exposed_schemas)
            || (name == "public" && self.served_schemas.as_ref().is_none_or(is_listed))
    }
}

/// The statement that exposes the source's schemas.
fn render_exposure(settings: &SourceSettings) -> String {
    let others = settings.exposed_schemas.iter().map(String::as_str).filter(|it| *it != "public");
    let public = settings.is_exposed("public").then_some("public");
    let mut names: Vec<&str> = public.into_iter().chain(others).collect();
    if let Some(served) = &settings.served_schemas {
        // Keep the source's order, since the first schema is the API's default.
        names.sort_by_key(|name| served.iter().position(|it| it == name).unwrap_or(usize::MAX));
    }
    render_api_setting(SCHEMAS, &names.join(", "))
}

/// Applies `settings` to the reader's model. API limits and automatic row-level security affect the
/// whole cluster, so they are applied only if the migration fails closed.
pub(super) fn apply_settings(
    reader: &mut DefinitionReader,
    settings: &SourceSettings,
) -> SqlResult<()> {
    let model = &mut reader.model;
    // Roles are not migrated. Grants and policies can still name them, because the target cluster
    // may have them.
    model.roles.edit_all(|role| {
        role.is_created = false;
        role.bypasses_policies = false;
    });
    model.database_settings.clone_from(&settings.custom_settings);
    // Have the catalog recompiled from the changed model.
    reader.is_stale = true;
    // `supabase db dump` omits event triggers, but has their functions.
    secure_new_tables(reader);
    for (name, value) in &settings.api_limits {
        reader.apply(&render_api_setting(name, value))?;
    }
    reader.apply(&render_exposure(settings))
}

/// Turns `aerodb.auto_enable_rls` on if an event trigger function enables row-level security. A
/// function that contains DDL but fails in a dry run is assumed to enable it.
pub(super) fn secure_new_tables(reader: &mut DefinitionReader) {
    let Ok(compiled) = reader.compile() else { return };
    let functions = compiled.catalog().functions().filter(|it| it.event_trigger_body().is_some());
    let functions: Vec<_> = functions.cloned().collect();
    let mut schemas = reader.model.schemas.clone();
    schemas.insert("public".to_owned());
    schemas.retain(|schema| is_app_schema(schema));
    for function in functions {
        let (function_schema, function_name) = function.name();
        let key = FullName::new(function_schema, function_name);
        for schema in &schemas {
            let enables_rls = reader.probe_event_function(&key, schema);
            if enables_rls.unwrap_or_else(|_| is_defining(function.source())) {
                reader.model.api_settings.secures_new_tables = true;
                return;
            }
        }
    }
}
