//! Infers the access-related settings of a PostgreSQL database that is being migrated (the
//! *source*).
//!
//! Dumps omit `ALTER DATABASE ... SET` and `ALTER ROLE ... SET`, so such settings are inferred from
//! the code that uses them. For example, a policy that calls `current_setting('app.tenant')`
//! implies that setting, unless other code sets it.

use aerodb_sql::{CodeFacts, CodeFeature};

use super::custom_settings::{describe_unreadable_setting, list_custom_settings};
use super::routines::{RoutineResult, SourceRoutine};
use super::source::{SourceDatabase, SourceKind, SqlStatement};
use crate::commands::dependencies::DefinitionKind;
use crate::model::names::is_app_schema;
use crate::planning::lenient::{ObjectKind, StatementSubject};
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::translation::custom_settings::is_custom_setting;

/// The prefixes of the settings that describe an HTTP request.
const REQUEST_SETTINGS: [&str; 3] = ["request.header", "request.method", "request.path"];

/// Records the custom settings whose values are not migrated, and the likely pre-request function.
/// The migration later denies the access that depends on them.
pub(super) fn close_unknown_access(source: &mut SourceDatabase, kind: SourceKind) {
    for ((owner, name), place) in list_custom_settings(&source.statements) {
        let subject = format!("setting {name} of {owner}");
        source.notes.push(describe_unreadable_setting(subject, &name).at(place));
        source.settings.custom_settings.insert(name);
    }
    // A live database reports its settings, so nothing has to be inferred.
    if kind == SourceKind::Database {
        return;
    }
    let code = collect_app_code(source);
    for name in code.read_settings.difference(&code.changed_settings).flatten() {
        if is_custom_setting(name)
            && !name.starts_with("aerodb.")
            && source.settings.custom_settings.insert(name.clone())
        {
            source.notes.push(describe_unreadable_setting(format!("setting {name}"), name));
        }
    }
    if kind == SourceKind::Dump && source.settings.pre_request.is_none() {
        source.settings.pre_request = guess_pre_request(source, &code);
    }
}

/// Returns the combined calls and setting uses of the app's functions, its other definitions, and
/// the code that the source's statements run.
fn collect_app_code(source: &SourceDatabase) -> CodeFacts {
    let mut code = CodeFacts::default();
    for definition in
        source.lenient.reader.model.list_definitions(|kind, _| kind != DefinitionKind::Function)
    {
        code.merge(&definition.collect_facts());
    }
    for function in source.routines.iter().filter(|function| is_app_schema(&function.name.0)) {
        code.merge(&function.facts);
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

/// A function that can only be meant for `pgrst.db_pre_request`: nothing calls it, it takes and
/// returns nothing, it can fail, and it either inspects the request or writes nothing.
fn guess_pre_request(source: &SourceDatabase, code: &CodeFacts) -> Option<SqlStatement> {
    if source.statements.iter().any(configures_postgrest) {
        return None;
    }
    let is_request_check = |function: &&SourceRoutine| {
        let (schema, name) = &function.name;
        let body = source.add_called(function.facts.clone());
        let mut settings = function.facts.read_settings.iter().flatten();
        let inspects =
            settings.any(|it| REQUEST_SETTINGS.iter().any(|prefix| it.starts_with(prefix)));
        let writes = !body.writes.is_empty()
            || body.has(CodeFeature::DynamicSql)
            || body.calls.iter().any(|it| {
                matches!(it.schema.as_deref(), Some("net" | "cron" | "pgmq" | "realtime"))
            });
        is_app_schema(schema)
            && !code.calls.iter().any(|call| call.can_mean(schema, name))
            && body.has(CodeFeature::DeliberateError)
            && (inspects || !writes)
    };
    let mut candidates =
        source.routines.iter().filter(|it| it.arguments == 0 && it.result == RoutineResult::Void);
    let function = candidates.find(is_request_check)?;
    let text = format!("{}.{}", function.name.0, function.name.1);
    Some(SqlStatement { text, place: function.source.place.clone() })
}
