//! Renders the settings of the database, its roles and the API.

use aerodb_proto::SqlParameterDefault;
use aerodb_sql::EXPOSE_CONNECTION_OBJECTS;

use super::{quote_name, quote_string};
use crate::model::DefinitionModel;

/// The storage parameter that names the collection of a table.
pub(crate) const COLLECTION: &str = "aerodb.collection";
/// Says that an index enforces a primary key which could also determine the IDs of rows.
pub(crate) const INDEXED_KEY: &str = "aerodb.indexed_key";
pub(crate) const CLIENT_HISTORY: &str = "aerodb.client_history";
/// Marks the ordinary table that stands for a temporary table of a migration.
pub(crate) const TEMPORARY_MARK: &str = "aerodb.temporary";
/// Tells stored definitions and project files from those that still need the
/// conversion of their access rules.
pub(crate) const POSTGRES_RULES_ON: &str = "alter database postgres set aerodb.postgres_rules = on";
/// The statement that turns Supabase's default grants on.
pub const SUPABASE_DEFAULT_GRANTS_ON: &str =
    "alter database postgres set aerodb.supabase_default_grants = on";
/// Ends the stored source of a converted catalog, whose project files can predate the conversion.
/// It is a comment because 0.4.0 must be able to read and rewrite the record.
pub(crate) const CONVERTED_MARK: &str = "-- aerodb: converted access rules\n";

pub(crate) fn render_timeouts(model: &DefinitionModel) -> impl Iterator<Item = String> {
    model.statement_timeouts_ms.iter().map(|(role, milliseconds)| {
        format!("alter role {} set statement_timeout = {milliseconds}", quote_name(role))
    })
}

pub(crate) fn render_parameter_default(default: &SqlParameterDefault) -> String {
    let owner = match default.role.as_deref() {
        None => "database postgres".to_owned(),
        Some("all") => "role all".to_owned(),
        Some(role) => format!("role {}", quote_name(role)),
    };
    // A search path is a list of quoted names, in which only a string can be empty.
    let value = if default.name == "search_path" {
        let schemas = default.value.split(", ").map(|it| if it == "\"\"" { "''" } else { it });
        schemas.collect::<Vec<_>>().join(", ")
    } else {
        quote_string(&default.value)
    };
    format!("alter {owner} set {} = {value}", default.name)
}

pub(crate) const SCHEMAS: &str = "pgrst.db_schemas";
pub(crate) const MAX_ROWS: &str = "pgrst.db_max_rows";
pub(crate) const AGGREGATES: &str = "pgrst.db_aggregates_enabled";
pub(crate) const FILE_SIZE_LIMIT: &str = "aerodb.file_size_limit";
pub(crate) const AUTO_ENABLE_RLS: &str = "aerodb.auto_enable_rls";
pub(crate) const ROLE_SETTINGS: [&str; 3] = [SCHEMAS, MAX_ROWS, AGGREGATES];

/// The statement that sets an API setting.
pub(crate) fn render_api_setting(name: &str, value: &str) -> String {
    let is_of_role = ROLE_SETTINGS.contains(&name);
    let owner = if is_of_role { "role authenticator" } else { "database postgres" };
    format!("alter {owner} set {name} = {}", quote_string(value))
}

/// The statements for the settings that do not have their defaults.
pub(crate) fn render_api_settings(model: &DefinitionModel) -> Vec<String> {
    let settings = list_api_settings(model);
    let logins = model.api_settings.private_logins.iter().map(|login| {
        format!("alter role {} set {EXPOSE_CONNECTION_OBJECTS} = off", quote_name(login))
    });
    settings.iter().map(|(name, value)| render_api_setting(name, value)).chain(logins).collect()
}

/// The names and values of the API settings that do not have their defaults.
pub(crate) fn list_api_settings(model: &DefinitionModel) -> Vec<(&'static str, String)> {
    let settings = &model.api_settings;
    let schemas = settings.list_schemas(&model.exposed_schemas);
    let values = [
        (SCHEMAS, (schemas != ["public"]).then(|| schemas.join(", "))),
        (MAX_ROWS, settings.rows_max.map(|it| it.to_string())),
        (AGGREGATES, settings.allows_aggregates.map(|it| it.to_string())),
        (FILE_SIZE_LIMIT, settings.file_bytes_max.map(|it| it.to_string())),
        (AUTO_ENABLE_RLS, settings.secures_new_tables.then(|| "on".to_owned())),
        (EXPOSE_CONNECTION_OBJECTS, settings.exposes_connection_objects.map(|it| it.to_string())),
    ];
    values.into_iter().filter_map(|(name, value)| Some((name, value?))).collect()
}
