//! Plans views, functions, triggers and extensions for a migration that installs no SQL. Simple
//! views and functions become stored queries. The rest get a note that suggests a replacement.

use std::collections::BTreeSet;

use aerodb_ddl::expressions::type_text;
use aerodb_ddl::{
    FullName, RoutineResult, SourceDatabase, SourceRoutine, SourceTrigger, TriggerAction, free_name,
};
use aerodb_sql::{MeteredDialect, QualifiedName};
use serde_json::Value;
use sqlparser::ast::{CreateFunction, FunctionReturnType, Statement};
use sqlparser::parser::Parser;

use super::queries::stored_query;
use super::syntax::{parse_query, query_function};
use crate::{NoteKind, PlanNote, ProjectPlan, is_app_schema};

/// The text and the advice of a note.
type NoteWording = (&'static str, &'static str);

/// Extensions that get no note, because AeroDB has their features or apps do not need them.
const QUIET_EXTENSIONS: [&str; 10] = [
    "plpgsql",
    "uuid-ossp",
    "pgcrypto",
    "pgjwt",
    "pg_stat_statements",
    "pg_graphql",
    "supabase_vault",
    "pgsodium",
    "citext",
    "moddatetime",
];

const QUERY: NoteWording = (
    "the definition becomes a stored query, which runs with the caller's permissions, so \
     policies apply",
    "check that users are allowed to read the underlying documents",
);

const VIEW: NoteWording = (
    "the view is not available to `from(…)`: only views that select columns or grouped \
     aggregates from one table with simple conditions are migrated",
    "create a stored query with `PUT /admin/queries/NAME`; stored queries can embed other \
     collections",
);

const TRIGGER: NoteWording = (
    "the trigger is not migrated",
    "create a trigger that calls a function after the change, or use defaults, references and \
     schemas",
);

const RULE: NoteWording = ("rules are not migrated", "rewrite the rule as a trigger");

const SIGN_UP: NoteWording = (
    "the trigger does not run when users sign up or are updated",
    "if the trigger creates a profile for each new user, send \
     `{\"profiles\":{\"collection\":\"profiles\",\"fields\":[\"full_name\"]}}` to `PATCH \
     /admin/settings/auth`; otherwise create a trigger on `_users` that calls a function",
);

const SIGN_UP_GUARD: NoteWording = (
    "THE TRIGGER CAN REJECT SIGN-UPS OR ACCOUNT CHANGES, but it does not run in AeroDB",
    "disable `signup` in `/admin/settings/auth` before you connect the app, and create users in a \
     function that makes the same checks",
);

const CHANGE_TIME: NoteWording = (
    "the trigger no longer sets the modification time; each document stores that time in \
     `_updated_at`",
    "select `_updated_at` in the app, or set the field in the app",
);

const FUNCTION: NoteWording = (
    "the function is not available to `rpc`: only functions that select rows from one table are \
     migrated",
    "if the app calls it, create a stored query or a function with the same name",
);

const POLICY_FUNCTION: NoteWording = (
    "the function's checks are inlined into the policies that call it, but the function is not \
     available to `rpc`",
    "if the app also calls it directly, create a function with the same name",
);

/// Adds a stored query for each view and function that can be one, and notes about all code.
pub(super) fn add_code(source: &SourceDatabase, plan: &mut ProjectPlan) {
    // A statement that already has a note gets no second one. A `place` is its location in the
    // source, and is empty if a note has none.
    let mut reported_locations: BTreeSet<_> =
        plan.notes.iter().map(|note| note.place.clone()).collect();
    reported_locations.remove("");
    // The functions that policies call get a different note.
    let conditions = source.tables.iter().flat_map(|table| table.list_policy_facts());
    let policy_calls = conditions.flat_map(|facts| facts.calls).collect();

    let mut notes = Vec::new();
    for function in
        source.routines.iter().filter(|it| !reported_locations.contains(&it.source.place))
    {
        let note = add_function(source, function, &policy_calls, plan);
        notes.extend(note.map(|note| note.at(&function.source.place)));
    }

    for view in source.list_views() {
        let FullName { schema, name } = view.key;
        if !is_app_schema(schema) || reported_locations.contains(&view.place) {
            continue;
        }
        let query = view.query.and_then(parse_query).and_then(|it| stored_query(source, &it, &[]));
        let note = query.and_then(|query| add_query(view.key, query, plan));
        let note =
            note.unwrap_or_else(|| describe(NoteKind::Missing, format!("view {name}"), VIEW));
        notes.push(note.at(&view.place));
    }

    notes.extend(source.triggers.iter().filter_map(|it| describe_trigger(source, it)));
    for (name, place) in source.list_extensions() {
        notes.extend(describe_extension(name).map(|note| note.at(&place)));
    }
    plan.notes.extend(notes.into_iter().filter(|note| !reported_locations.contains(&note.place)));
}

fn describe(kind: NoteKind, subject: String, (text, advice): NoteWording) -> PlanNote {
    PlanNote::new(kind, subject, text).advise(advice)
}

/// Adds a stored query to `plan`, and returns its note. Returns `None` if the name is unavailable.
fn add_query(
    FullName { schema, name }: &FullName,
    query: Value,
    plan: &mut ProjectPlan,
) -> Option<PlanNote> {
    let is_taken = |name: &str| plan.collections.iter().any(|known| known.name == name);
    if schema != "public" || free_name(name, is_taken) != *name {
        return None;
    }
    plan.queries.retain(|(known, _)| known != name);
    plan.queries.push((name.clone(), query));
    Some(describe(NoteKind::Differs, format!("view or function {name}"), QUERY))
}

/// Adds `function` as a stored query if possible, and returns its note. Returns `None` for a
/// function that an app cannot call.
fn add_function(
    source: &SourceDatabase,
    function: &SourceRoutine,
    policy_calls: &BTreeSet<QualifiedName>,
    plan: &mut ProjectPlan,
) -> Option<PlanNote> {
    let FullName { schema, name } = &function.name;
    if schema != "public"
        || matches!(function.result, RoutineResult::Trigger | RoutineResult::EventTrigger)
    {
        return None;
    }
    let subject = format!("function {name}");
    let parsed = Parser::parse_sql(&MeteredDialect::default(), &function.source.text);
    if let Some(Statement::CreateFunction(create)) = parsed.unwrap_or_default().pop() {
        let query = translate_function(source, &create);
        if let Some(note) = query.and_then(|query| add_query(&function.name, query, plan)) {
            return Some(note);
        }
        if policy_calls.iter().any(|it| it.can_mean(schema, name))
            && query_function(create).is_some()
        {
            return Some(describe(NoteKind::Differs, subject, POLICY_FUNCTION));
        }
    }
    Some(describe(NoteKind::Missing, subject, FUNCTION))
}

/// Converts a function that returns the rows of one query to the JSON of a stored query.
fn translate_function(source: &SourceDatabase, create: &CreateFunction) -> Option<Value> {
    let mut arguments = create.args.iter().flatten();
    // A stored query returns a list of rows, so the function must do so too. A row type such as
    // `public.todos` is told from a scalar type by its schema.
    let Some(FunctionReturnType::SetOf(row)) = &create.return_type else { return None };
    if !type_text(row).contains('.')
        || arguments.any(|it| it.name.is_none() || it.default_expr.is_some())
    {
        return None;
    }
    let function = query_function(create.clone())?;
    stored_query(source, &function.query, &function.arguments)
}

fn describe_trigger(source: &SourceDatabase, trigger: &SourceTrigger) -> Option<PlanNote> {
    let SourceTrigger { name, table: FullName { schema, name: table }, .. } = trigger;
    let (subject, wording) = match trigger.action {
        TriggerAction::Also | TriggerAction::Notify => (format!("rule {name} on {table}"), RULE),
        TriggerAction::Function(_) if schema == "auth" => {
            let wording = if source.can_reject(trigger) { SIGN_UP_GUARD } else { SIGN_UP };
            (format!("trigger {name}"), wording)
        }
        TriggerAction::Function(_) if is_app_schema(schema) => {
            let wording = if source.sets_change_time(trigger) { CHANGE_TIME } else { TRIGGER };
            (format!("trigger {name} on {table}"), wording)
        }
        // These are reported with their tables.
        TriggerAction::Function(_) | TriggerAction::Instead => return None,
    };
    Some(describe(NoteKind::Missing, subject, wording).at(&trigger.place))
}

fn describe_extension(name: &str) -> Option<PlanNote> {
    let wording = match name {
        quiet if QUIET_EXTENSIONS.contains(&quiet) => return None,
        "pg_cron" => {
            ("scheduled jobs are not migrated", "create a scheduled trigger that calls a function")
        }
        "vector" => {
            ("the extension's functions are not available", "use `$near` with a vector index")
        }
        "postgis" => (
            "the extension's functions are not available",
            "use `$near` and `$within` for geospatial queries",
        ),
        "pg_trgm" | "fuzzystrmatch" | "unaccent" => {
            ("trigram similarity search is not supported", "search with `ilike` or `imatch`")
        }
        _ => ("the extension has no equivalent in AeroDB", "check whether the app uses it"),
    };
    Some(describe(NoteKind::Missing, format!("extension {name}"), wording))
}
