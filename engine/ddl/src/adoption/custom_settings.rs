//! Reports the custom settings of a migration's source, such as `app.settings.url`. Their values
//! are often secrets, so the notes have only their names.

use std::collections::BTreeMap;

use super::source::SqlStatement;
use crate::model::plan::{NoteKind, PlanNote};
use crate::syntax::tokens::{TokenCursor, tokenize, without_comments};
use crate::translation::custom_settings::is_custom_setting;

/// The location of each custom setting that `source` leaves set, by its owner and name.
pub(super) fn list_custom_settings(source: &[SqlStatement]) -> BTreeMap<(String, String), &str> {
    let mut places: BTreeMap<(String, String), &str> = BTreeMap::new();
    for statement in source {
        let text = without_comments(&statement.text);
        if !text.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("alter")) {
            continue;
        }
        let tokens = tokenize(text);
        let mut cursor = TokenCursor(&tokens);
        let Some(owner) = read_owner(&mut cursor) else { continue };
        if cursor.eat("reset all") {
            places.retain(|(known, _), _| *known != owner);
            continue;
        }
        let is_set = cursor.eat("set");
        cursor.eat("reset");
        let Some(name) = read_setting_name(&mut cursor) else { continue };
        if !is_set || cursor.eat_any(&["to default", "= default"]) {
            places.remove(&(owner, name));
        } else if is_custom_setting(&name) {
            places.insert((owner, name), statement.place.as_str());
        }
    }
    places
}

/// The note about a setting of which only the name is migrated.
pub(super) fn describe_unreadable_setting(subject: String, name: &str) -> PlanNote {
    let text =
        "its value is not migrated, so `current_setting` fails for it, even with `missing_ok`";
    PlanNote::new(NoteKind::Missing, subject, text).advise(&format!(
        "keep the value in a table. If null is safe, run `alter database postgres reset {name}`"
    ))
}

/// A note for each custom setting that `source` leaves set on the database or on a role.
pub fn describe_custom_settings(source: &[SqlStatement]) -> Vec<PlanNote> {
    let text = "the setting is not migrated, so `current_setting` fails for it, or returns null \
                with `missing_ok`";
    let advice = "check the policies and functions that read it, and keep the value in a table";
    let notes = list_custom_settings(source).into_iter().map(|((owner, name), place)| {
        let subject = format!("setting {name} of {owner}");
        PlanNote::new(NoteKind::Missing, subject, text).at(place).advise(advice)
    });
    notes.collect()
}

/// Reads `ALTER DATABASE` or `ALTER ROLE` up to its `SET` or `RESET`, and describes what it alters.
fn read_owner(cursor: &mut TokenCursor<'_>) -> Option<String> {
    let owner = if cursor.eat("alter database") {
        "the database".to_owned()
    } else if cursor.eat_any(&["alter role all", "alter user all"]) {
        "all roles".to_owned()
    } else if cursor.eat_any(&["alter role", "alter user"]) {
        format!("role {}", cursor.name()?)
    } else {
        return None;
    };
    cursor.take_until(&["set", "reset"]);
    Some(owner)
}

/// Names of settings have any number of parts, and are case-insensitive even in quotes.
fn read_setting_name(cursor: &mut TokenCursor<'_>) -> Option<String> {
    let mut parts = vec![cursor.name()?];
    while cursor.eat(".") {
        parts.push(cursor.name()?);
    }
    Some(parts.join(".").to_ascii_lowercase())
}
