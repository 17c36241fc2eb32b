//! Relations as references.

use serde_json::{Value, json};

use super::collections::{CollectionKind, ProjectCollection};
use super::database::{ProjectDatabase, quoted_name};
use super::fields::{FieldKind, ProjectField};
use crate::{NoteCause, NoteKind, PlanNote, SourceError};

/// References that a collection can have.
const REFERENCES_MAX: usize = 32;

/// Entries of `references` for the relations of a collection.
pub(super) fn references(
    database: &ProjectDatabase,
    collections: &[ProjectCollection],
    collection: &ProjectCollection,
    notes: &mut Vec<PlanNote>,
) -> Result<Vec<Value>, SourceError> {
    let mut references = Vec::new();
    if collection.kind == CollectionKind::Auth {
        // The profile of a user goes with the account.
        references.push(json!({ "field": "id", "collection": "_users", "on_delete": "cascade" }));
    }
    for field in &collection.fields {
        let FieldKind::Relation { collection: target, cascade } = &field.kind else { continue };
        let mut note = |kind, text: String, advice: &str| {
            notes.push(PlanNote {
                kind,
                cause: NoteCause::Other,
                subject: format!("relation `{}`", field.name).into(),
                place: format!("data.db: {}", collection.name),
                text,
                advice: advice.to_owned(),
            });
        };
        let found = collections.iter().find(|one| one.id == *target && one.is_table());
        let Some(found) = found else {
            let text = "the target collection is not migrated, so the reference is not enforced"
                .to_owned();
            note(NoteKind::Missing, text, "");
            continue;
        };
        let lost = lost_references(database, collection, field, found)?;
        if lost > 0 {
            let text = format!(
                "{lost} records reference missing records, so the reference is not enforced"
            );
            let advice = "fix these documents, then add the reference";
            note(NoteKind::Missing, text, advice);
            continue;
        }
        if references.len() == REFERENCES_MAX {
            let text = format!("a collection can have at most {REFERENCES_MAX} references");
            note(NoteKind::Missing, text, "");
            continue;
        }
        let on_delete = match (cascade, field.multiple, field.required) {
            (true, false, _) => "cascade",
            (true, true, _) => {
                let text = "records are no longer deleted automatically when the last record that \
                    they reference is deleted";
                note(NoteKind::Differs, text.to_owned(), "");
                "set_null"
            }
            (false, false, true) => "restrict",
            (false, ..) => "set_null",
        };
        references.push(
            json!({ "field": field.target, "collection": found.target, "on_delete": on_delete }),
        );
    }
    Ok(references)
}

/// How many ids of a relation belong to no record.
fn lost_references(
    database: &ProjectDatabase,
    collection: &ProjectCollection,
    field: &ProjectField,
    target: &ProjectCollection,
) -> Result<u64, SourceError> {
    let [table, column, target] =
        [&collection.name, &field.name, &target.name].map(|name| quoted_name(name));
    let is_lost =
        |value: &str| format!("{value} != '' AND {value} NOT IN (SELECT id FROM {target})");
    let sql = match field.multiple {
        true => format!(
            "SELECT count(*) FROM {table} AS one, json_each(CASE WHEN json_valid(one.{column}) \
             THEN one.{column} ELSE json_array(one.{column}) END) AS item WHERE {}",
            is_lost("item.value")
        ),
        false => format!(
            "SELECT count(*) FROM {table} AS one WHERE {}",
            is_lost(&format!("one.{column}"))
        ),
    };
    database.number(&sql, [])
}
