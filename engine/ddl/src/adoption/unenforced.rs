//! Reports the statements that the server accepts without their effect.

use aerodb_sql::FullName;

use super::source::SourceDatabase;
use crate::model::names::is_app_schema;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::syntax::tokens::{TokenCursor, tokenize};

/// Adds a note for each such statement in `source`, unless `notes` has one with its subject.
pub(super) fn describe_unenforced(source: &SourceDatabase, notes: &mut Vec<PlanNote>) {
    for statement in &source.statements {
        let tokens = tokenize(&statement.text);
        let cursor = TokenCursor(&tokens);
        let note = describe_foreign_table(cursor).or_else(|| describe_service_policy(cursor));
        if let Some(note) = note
            && notes.iter().all(|known| known.subject != note.subject)
        {
            notes.push(note.at(&statement.place));
        }
    }
}

/// Adds a note for each function that looks like an Auth hook: Supabase Auth can execute it, and it
/// takes one JSON event.
pub(super) fn describe_auth_hooks(source: &SourceDatabase, notes: &mut Vec<PlanNote>) {
    for function in source.routines.iter().filter(|it| is_app_schema(&it.name.schema)) {
        let takes_event = function.arguments == 1 && function.takes_json;
        let is_hook = function.executors.contains("supabase_auth_admin")
            || function.name.name == "custom_access_token_hook";
        if takes_event && is_hook {
            let text = "this function looks like an Auth hook, but no config.toml enables it, so it \
                        will not change claims or reject a sign-up or sign-in";
            let place = &function.source.place;
            let note = PlanNote::new(
                NoteKind::Missing,
                NoteSubject::AuthHook(function.name.name.clone()),
                text,
            );
            notes.push(
                note.at(place)
                    .advise("if the project uses it, add it to `hooks` in the auth settings"),
            );
        }
    }
}

fn describe_foreign_table(mut cursor: TokenCursor<'_>) -> Option<PlanNote> {
    cursor.eat("create foreign table").then_some(())?;
    cursor.eat("if not exists");
    let FullName { schema, name: table } = cursor.qualified_name()?.resolve();
    let subject = format!("foreign table {schema}.{table}");
    let note = PlanNote::new(NoteKind::Missing, subject, "it is defined, but using it fails");
    Some(note.advise("call the remote service from an Edge Function"))
}

fn describe_service_policy(mut cursor: TokenCursor<'_>) -> Option<PlanNote> {
    cursor.eat("create policy").then_some(())?;
    cursor.take_until(&["on"]);
    cursor.eat("on");
    let FullName { schema, name: table } = cursor.qualified_name()?.resolve();
    let advice = match (schema.as_str(), table.as_str()) {
        ("storage", "objects") | ("realtime", "messages") => return None,
        ("realtime", _) => "set policies on the collection `_messages`",
        ("auth" | "storage", _) => "use the service key, or a security definer function",
        _ => return None,
    };
    let text = "these policies open nothing, because AeroDB has its own access rules for this \
                service";
    let note =
        PlanNote::new(NoteKind::Missing, NoteSubject::Policies(format!("{schema}.{table}")), text);
    Some(note.advise(advice))
}
