//! Infers the access-related settings of a PostgreSQL database that is being migrated (the
//! *source*).
//!
//! Dumps omit `ALTER DATABASE ... SET` and `ALTER ROLE ... SET`, so such settings are inferred from
//! the code that uses them. For example, a policy that calls `current_setting('app.tenant')`
//! implies that setting, unless other code sets it.

use aerodb_sql::{CodeFacts, CodeFeature, FullName};

use super::custom_settings::{describe_unreadable_setting, list_custom_settings};
use super::routines::{RoutineResult, SourceRoutine};
use super::settings::PreRequestFunction;
use super::source::{SourceDatabase, SourceKind, SqlStatement};
use crate::commands::dependencies::DefinitionKind;
use crate::model::names::is_app_schema;
use crate::planning::lenient::{ObjectKind, StatementSubject};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::translation::custom_settings::is_custom_setting;

/// The prefixes of the settings that describe an HTTP request.
const REQUEST_SETTINGS: [&str; 3] = ["request.header", "request.method", "request.path"];
/// The schemas whose functions send requests or messages, or schedule jobs.
const SIDE_EFFECT_SCHEMAS: [&str; 4] = ["net", "cron", "pgmq", "realtime"];

/// Records the custom settings whose values are not migrated, and the likely pre-request function.
/// The migration later denies the access that depends on them.
pub(super) fn record_omitted_settings(source: &mut SourceDatabase, kind: SourceKind) {
    // First record the settings that the statements set explicitly.
    for ((owner, name), place) in list_custom_settings(&source.statements) {
        let subject = format!("setting {name} of {owner}");
        source.notes.push(describe_unreadable_setting(subject, &name).at(place));
        source.settings.custom_settings.insert(name);
    }
    // The source is a live database, a dump or a set of migration files. A live database reports
    // all its settings, so nothing has to be inferred.
    if kind == SourceKind::Database {
        return;
    }

    let code = collect_app_code(source);
    // A name that is computed at run time is `None`, and `flatten` skips it.
    for name in code.read_settings.difference(&code.changed_settings).flatten() {
        if is_custom_setting(name)
            && !name.starts_with("aerodb.")
            && source.settings.custom_settings.insert(name.clone())
        {
            source.notes.push(describe_unreadable_setting(format!("setting {name}"), name));
        }
    }
    // Migration files can state this setting with `ALTER ROLE`, but a dump omits it.
    if kind == SourceKind::Dump && source.settings.pre_request.is_none() {
        source.settings.pre_request = guess_pre_request(source, &code);
    }
}

/// Returns the combined calls and setting uses of the app's functions, its other definitions, and
/// the code that the source's statements run.
fn collect_app_code(source: &SourceDatabase) -> CodeFacts {
    let mut code = CodeFacts::default();
    // These are the definitions that AeroDB could apply. Functions come from `source.routines`
    // instead, which also has the unsupported ones.
    let accepted = &source.lenient.reader.model;
    for definition in accepted.list_definitions(|kind, _| kind != DefinitionKind::Function) {
        code.merge(&definition.collect_facts());
    }
    for function in &source.routines {
        let FullName { schema, .. } = &function.name;
        if is_app_schema(schema) {
            code.merge(&function.facts);
        }
    }
    for SqlStatement { text, .. } in &source.statements {
        if matches!(StatementSubject::read(text).kind, ObjectKind::Code | ObjectKind::Policy) {
            code.merge(&CodeFacts::of_script(text));
        }
    }
    code
}

/// Whether the statement alters `authenticator`, the role that holds PostgREST's settings.
fn configures_postgrest(statement: &SqlStatement) -> bool {
    let tokens = tokenize(&statement.text);
    let mut cursor = TokenCursor(&tokens);
    cursor.eat("alter role") && cursor.name() == Some("authenticator")
}

/// Looks for a function that seems meant for `pgrst.db_pre_request`, which PostgREST calls before
/// each request. It must look like a request check, and nothing in `app_code` may call it.
fn guess_pre_request(source: &SourceDatabase, app_code: &CodeFacts) -> Option<PreRequestFunction> {
    if source.statements.iter().any(configures_postgrest) {
        return None;
    }
    let function = source.routines.iter().find(|function| {
        let FullName { schema, name } = &function.name;
        is_app_schema(schema)
            && looks_like_request_check(source, function)
            && !app_code.calls.iter().any(|call| call.can_mean(schema, name))
    })?;
    let FullName { schema, name } = &function.name;
    Some(PreRequestFunction {
        name: format!("{schema}.{name}"),
        place: function.source.place.clone(),
    })
}

/// Whether `function` takes and returns nothing, can raise an error, and either inspects the HTTP
/// request or has no other effect.
fn looks_like_request_check(source: &SourceDatabase, function: &SourceRoutine) -> bool {
    if function.arguments != 0 || function.result != RoutineResult::Void {
        return false;
    }
    let mut own_settings = function.facts.read_settings.iter().flatten();
    let inspects_request_itself =
        own_settings.any(|name| REQUEST_SETTINGS.iter().any(|prefix| name.starts_with(prefix)));

    // Errors and side effects can also come from the functions that it calls.
    let reachable = source.collect_reachable_facts(function.facts.clone());
    let mut called_schemas = reachable.calls.iter().filter_map(|call| call.schema.as_deref());
    let has_side_effects = !reachable.writes.is_empty()
        || reachable.has(CodeFeature::DynamicSql)
        || called_schemas.any(|schema| SIDE_EFFECT_SCHEMAS.contains(&schema));
    reachable.has(CodeFeature::DeliberateError) && (inspects_request_itself || !has_side_effects)
}
