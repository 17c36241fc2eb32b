//! Carries the settings of a source over to its model.

use aerodb_sql::SqlResult;

use crate::commands::blocks::is_defining;
use crate::commands::reader::DefinitionReader;
use crate::model::names::is_app_schema;
use crate::model::source_schema::DatabaseSchema;
use crate::rendering::settings::{SCHEMAS, render_api_setting};

/// The statement that exposes the source's schemas.
fn render_exposure(schema: &DatabaseSchema) -> String {
    let others = schema.exposed_schemas.iter().map(String::as_str).filter(|it| *it != "public");
    // Another cluster can have an app that needs `public`, so only the migrated objects are closed.
    let public = (schema.is_exposed("public") || !schema.fails_closed).then_some("public");
    let mut names: Vec<&str> = public.into_iter().chain(others).collect();
    let served =
        schema.served_schemas.as_deref().filter(|_| schema.fails_closed).unwrap_or_default();
    names.sort_by_key(|name| served.iter().position(|it| it == name).unwrap_or(usize::MAX));
    render_api_setting(SCHEMAS, &names.join(", "))
}

/// Only a cluster under PostgreSQL's rules gets the settings that affect more than the source's
/// objects.
pub(super) fn apply_settings(
    reader: &mut DefinitionReader,
    schema: &DatabaseSchema,
) -> SqlResult<()> {
    let model = &mut reader.model;
    // Grants and policies can name a role that no statement creates, and the cluster may have it.
    model.roles.clear();
    model.bypassing_roles.clear();
    model.database_settings.clone_from(&schema.custom_settings);
    reader.is_stale = true;
    if schema.fails_closed {
        // `supabase db dump` omits event triggers, but has their functions.
        secure_new_tables(reader);
        for (name, value) in &schema.api_limits {
            reader.apply(&render_api_setting(name, value))?;
        }
    } else {
        model.api_settings = Default::default();
    }
    reader.apply(&render_exposure(schema))
}

/// Turns `aerodb.auto_enable_rls` on if an event trigger function enables row-level security, or
/// has definitions but cannot run here.
pub(super) fn secure_new_tables(reader: &mut DefinitionReader) {
    let Ok(compiled) = reader.compile() else { return };
    let functions = compiled.catalog().functions().filter(|it| it.event_trigger_body().is_some());
    let functions: Vec<_> = functions.cloned().collect();
    let mut schemas = reader.model.schemas.clone();
    schemas.insert("public".to_owned());
    schemas.retain(|schema| is_app_schema(schema));
    for function in functions {
        let key = (function.name().0.to_owned(), function.name().1.to_owned());
        for schema in &schemas {
            let result = reader.probe_event_function(&key, schema);
            if result.unwrap_or_else(|_| is_defining(function.source())) {
                reader.model.api_settings.secures_new_tables = true;
                return;
            }
        }
    }
}
