//! Views, functions, triggers and extensions: what AeroDB has in their place.

use aerodb_sql::MeteredDialect;
use serde_json::Value;
use sqlparser::ast::{
    CreateFunction, CreateTrigger, FunctionReturnType, ObjectName, Statement, TriggerEvent,
    TriggerPeriod,
};
use sqlparser::parser::Parser;

use super::policies::{DatabaseFacts, query_function, written_name};
use super::queries::stored_query;
use super::routines::raises_error;
use super::sql::{readable, table_name, type_text};
use crate::model::names::{free_name, is_app_schema};
use crate::model::plan::{NoteCause, NoteKind, PlanNote};
use crate::model::source_schema::{DatabaseSchema, SqlStatement};
use crate::syntax::tokens::{TokenCursor, beginning, tokenize, without_comments};

/// Extensions that need no counterpart, because what they do is there or is not missed.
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

/// Words of a statement among which `function` stands if it makes one.
const FUNCTION_WORDS_MAX: usize = 4;

/// Notes about statements that no table was made of, and the stored queries that some become.
pub(super) fn others(facts: &DatabaseFacts<'_>) -> (Vec<PlanNote>, Vec<(String, Value)>) {
    let schema = facts.schema;
    let is_noted = |source: &SqlStatement| {
        !source.place.is_empty() && schema.notes.iter().any(|note| note.place == source.place)
    };
    let (mut notes, mut queries): (Vec<PlanNote>, Vec<(String, Value)>) = (Vec::new(), Vec::new());
    for source in schema.others.iter().filter(|source| !is_noted(source)) {
        let text = without_comments(&source.text);
        let statement = match Parser::parse_sql(&MeteredDialect::default(), text) {
            Ok(mut statements) if statements.len() == 1 => Some(statements.remove(0)),
            _ => None,
        };
        let query = statement.as_ref().and_then(|statement| query_of(statement, facts));
        let is_taken = |name: &str| facts.collections.iter().any(|(_, known)| known == name);
        let query = query.filter(|(name, _)| !is_taken(name));
        let (kind, described) = match query {
            Some((name, query)) => {
                let subject = format!("view or function {name}");
                queries.retain(|(known, _)| *known != name);
                queries.push((name, query));
                (NoteKind::Differs, Some((subject, QUERY.0, QUERY.1)))
            }
            None if adds_to_writes(text) => {
                (NoteKind::Missing, Some((beginning(text), RULE.0, RULE.1)))
            }
            None => match statement {
                Some(Statement::CreateFunction(create)) if is_in_policies(&create, schema) => {
                    let described = described(Statement::CreateFunction(create), schema);
                    let kept = described.map(|(subject, ..)| (subject, CONDITION.0, CONDITION.1));
                    (NoteKind::Differs, kept)
                }
                Some(statement) => (NoteKind::Missing, described(statement, schema)),
                None => (NoteKind::Missing, described_by_words(text)),
            },
        };
        notes.extend(described.map(|(subject, text, advice)| PlanNote {
            kind,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: source.place.clone(),
            text: text.to_owned(),
            advice: advice.to_owned(),
        }));
    }
    (notes, queries)
}

/// Whether a statement creates a `DO ALSO` rule. Other rules are reported with their tables.
fn adds_to_writes(text: &str) -> bool {
    let tokens = tokenize(text);
    let mut statement = TokenCursor(&tokens);
    statement.eat_any(&["create or replace rule", "create rule"])
        && !statement.contains("do instead")
}

/// The stored query that a view or a function becomes, with its name.
fn query_of(statement: &Statement, facts: &DatabaseFacts<'_>) -> Option<(String, Value)> {
    let (name, query) = match statement {
        Statement::CreateView(view) if view.columns.is_empty() => {
            (&view.name, stored_query(facts, &view.query, &[])?)
        }
        Statement::CreateFunction(create) => {
            let given = create.args.iter().flatten();
            if given
                .clone()
                .any(|argument| argument.name.is_none() || argument.default_expr.is_some())
            {
                return None;
            }
            // `rpc` of one that returns no rows has a value, not a list. Types of rows have a
            // schema.
            let returns_rows = matches!(&create.return_type, Some(FunctionReturnType::SetOf(kind))
                if type_text(kind).contains('.'));
            if !returns_rows {
                return None;
            }
            let function = query_function(create.clone())?;
            (&create.name, stored_query(facts, &function.query, &function.arguments)?)
        }
        _ => return None,
    };
    let (schema, name) = table_name(name);
    let is_name = free_name(&name, |_| false) == name;
    (schema == "public" && is_name).then_some((name, query))
}

type Description = (String, &'static str, &'static str);

const QUERY: (&str, &str) = (
    "the definition becomes a stored query, which runs with the caller's permissions, so \
     policies apply",
    "check that users are allowed to read the underlying documents",
);
const VIEW: (&str, &str) = (
    "the view is not available to `from(…)`: only views that select columns or grouped \
     aggregates from one table with simple conditions are migrated",
    "create a stored query with `PUT /admin/queries/NAME`; stored queries can embed other \
     collections",
);
const TRIGGER: (&str, &str) = (
    "the trigger is not migrated",
    "create a trigger that calls a function after the change, or use defaults, references and \
     schemas",
);
const RULE: (&str, &str) = ("rules are not migrated", "rewrite the rule as a trigger");
const SIGN_UP: (&str, &str) = (
    "the trigger does not run when users sign up or are updated",
    "if the trigger creates a profile for each new user, send \
     `{\"profiles\":{\"collection\":\"profiles\",\"fields\":[\"full_name\"]}}` to `PATCH \
     /admin/settings/auth`; otherwise create a trigger on `_users` that calls a function",
);
const SIGN_UP_GUARD: (&str, &str) = (
    "THE TRIGGER CAN REJECT SIGN-UPS OR ACCOUNT CHANGES, but it does not run in AeroDB",
    "disable `signup` in `/admin/settings/auth` before you connect the app, and create users in a \
     function that makes the same checks",
);
const CHANGE_TIME: (&str, &str) = (
    "the trigger no longer sets the modification time; each document stores that time in \
     `_updated_at`",
    "select `_updated_at` in the app, or set the field in the app",
);
const FUNCTION: (&str, &str) = (
    "the function is not available to `rpc`: only functions that select rows from one table are \
     migrated",
    "if the app calls it, create a stored query or a function with the same name",
);
const CONDITION: (&str, &str) = (
    "the function's checks are inlined into the policies that call it, but the function is not \
     available to `rpc`",
    "if the app also calls it directly, create a function with the same name",
);

/// Whether a function is one query, which the policies that call it have taken over.
fn is_in_policies(create: &CreateFunction, schema: &DatabaseSchema) -> bool {
    let call = format!("{}(", table_name(&create.name).1);
    let is_called = |text: &String| {
        let text = readable(text);
        let is_name = |one: char| one.is_alphanumeric() || one == '_';
        text.match_indices(&call).any(|(at, _)| !text[..at].ends_with(is_name))
    };
    let policies = schema.tables.iter().flat_map(|table| &table.policies);
    let mut conditions = policies.flat_map(|policy| policy.using.iter().chain(&policy.check));
    conditions.any(is_called) && query_function(create.clone()).is_some()
}

/// Whether a trigger only writes the time of a change into the row.
fn writes_change_time(trigger: &CreateTrigger, schema: &DatabaseSchema) -> bool {
    let is_update = |event: &TriggerEvent| matches!(event, TriggerEvent::Update(_));
    let Some(body) = &trigger.exec_body else { return false };
    if trigger.period != Some(TriggerPeriod::Before) || !trigger.events.iter().any(is_update) {
        return false;
    }
    let called = table_name(&body.func_desc.name);
    let function = schema.others.iter().rev().find(|source| {
        let text = without_comments(&source.text);
        let mut words = text.split_whitespace().take(FUNCTION_WORDS_MAX);
        words.any(|word| word.eq_ignore_ascii_case("function"))
            && written_name(text).as_ref() == Some(&called)
    });
    match function {
        Some(function) => sets_time(&function.text) == Some(true),
        None => called.1 == "moddatetime" || called.1.contains("updated"),
    }
}

/// Whether `begin new.updated_at = now(); return new; end` is all that a function does.
fn sets_time(function: &str) -> Option<bool> {
    const TIMES: [&str; 3] = ["now()", "current_timestamp", "clock_timestamp()"];
    let text = function.to_lowercase();
    let (body, _) = text.split_once("begin")?.1.rsplit_once("end")?;
    let is_time =
        |step: &str| step.starts_with("new.") && TIMES.iter().any(|time| step.contains(time));
    let mut steps = body.split(';').map(str::trim).filter(|step| !step.is_empty());
    Some(steps.all(|step| step == "return new" || is_time(step)))
}

/// What to say about a statement. `None`: nothing, because it belongs to Supabase or is not missed.
fn described(statement: Statement, schema: &DatabaseSchema) -> Option<Description> {
    let own = |name: &ObjectName| {
        let (schema, name) = table_name(name);
        is_app_schema(&schema).then_some(name)
    };
    Some(match statement {
        Statement::CreateView(view) => (format!("view {}", own(&view.name)?), VIEW.0, VIEW.1),
        Statement::CreateTrigger(trigger) => {
            let table = table_name(&trigger.table_name);
            let name = table_name(&trigger.name).1;
            if table.0 == "auth" {
                let call = trigger.exec_body.as_ref().map(|it| format!("{}()", it.func_desc.name));
                if raises_error(schema, &tokenize(&call.unwrap_or_default())) {
                    return Some((format!("trigger {name}"), SIGN_UP_GUARD.0, SIGN_UP_GUARD.1));
                }
                return Some((format!("trigger {name}"), SIGN_UP.0, SIGN_UP.1));
            }
            if !is_app_schema(&table.0) {
                return None;
            }
            let subject = format!("trigger {name} on {}", table.1);
            if writes_change_time(&trigger, schema) {
                return Some((subject, CHANGE_TIME.0, CHANGE_TIME.1));
            }
            (subject, TRIGGER.0, TRIGGER.1)
        }
        Statement::CreateFunction(function) => {
            // An app calls those of this schema.
            let (schema, name) = table_name(&function.name);
            if schema != "public" {
                return None;
            }
            let is_of_trigger = matches!(&function.return_type, Some(FunctionReturnType::DataType(kind))
                if type_text(kind).ends_with("trigger"));
            // The trigger that calls it is noted.
            if is_of_trigger {
                return None;
            }
            (format!("function {name}"), FUNCTION.0, FUNCTION.1)
        }
        Statement::CreateExtension(extension) => {
            let name = extension.name.value;
            let (text, advice) = match name.as_str() {
                quiet if QUIET_EXTENSIONS.contains(&quiet) => return None,
                "pg_cron" => (
                    "scheduled jobs are not migrated",
                    "create a scheduled trigger that calls a function",
                ),
                "vector" => (
                    "the extension's functions are not available",
                    "use `$near` with a vector index",
                ),
                "postgis" => (
                    "the extension's functions are not available",
                    "use `$near` and `$within` for geospatial queries",
                ),
                "pg_trgm" | "fuzzystrmatch" | "unaccent" => (
                    "trigram similarity search is not supported",
                    "search with `ilike` or `imatch`",
                ),
                _ => ("the extension has no equivalent in AeroDB", "check whether the app uses it"),
            };
            (format!("extension {name}"), text, advice)
        }
        Statement::Drop { .. } | Statement::DropFunction(_) | Statement::DropTrigger(_) => {
            return None;
        }
        Statement::CreateType { name, .. } => (
            format!("type {}", own(&name)?),
            "this type is not migrated",
            "columns of this type are stored as strings",
        ),
        Statement::CreateIndex(index) => {
            let (schema, table) = table_name(&index.table_name);
            if !is_app_schema(&schema) {
                return None;
            }
            (
                format!("index on {table}"),
                "the table does not exist",
                "for a view, create indexes on the collections that it reads",
            )
        }
        _ => return None,
    })
}

/// The same for a statement that cannot be read as a whole.
fn described_by_words(text: &str) -> Option<Description> {
    let words: Vec<String> = text.split_whitespace().take(8).map(str::to_lowercase).collect();
    let about = |(what, advice): (&'static str, &'static str)| (beginning(text), what, advice);
    let has = |word: &str| words.iter().any(|known| known == word);
    let is_foreign = |(schema, _): (&str, &str)| !is_app_schema(schema.trim_matches('"'));
    if words.first().is_none_or(|first| first != "create")
        || has("event")
        || words.iter().filter_map(|word| word.split_once('.')).any(is_foreign)
    {
        return None;
    }
    if has("view") {
        return Some(about(VIEW));
    }
    if has("trigger") {
        // The parser takes no texts as arguments: `moddatetime('updated_at')`.
        let is_time = text.to_lowercase().contains("moddatetime");
        return Some(about(if is_time { CHANGE_TIME } else { TRIGGER }));
    }
    has("function").then(|| about(FUNCTION))
}
