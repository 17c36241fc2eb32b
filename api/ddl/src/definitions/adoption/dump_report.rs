//! The plan and the report of a dump whose own statements are installed.

use aerodb_sql::SqlResult;

use super::report::{closes_access, is_about_generated_column};
use super::{PartSelection, find_collection, find_defined, find_misread_field};
use crate::{
    CollectionPlan, DatabaseSchema, DefinitionPlan, NoteKind, PlanNote, ProjectPlan, StoredCatalog,
    StoredCollection, TableSchema, translate_stored,
};

/// How the notes about a collection and its fields start that are also true of a SQL table.
const TRUE_OF_TABLES: [&str; 4] = [
    "ROW-LEVEL SECURITY IS OFF",
    "document IDs are derived from",
    "the column is stored as a string, which a geospatial",
    "the table has no primary key",
];

/// The note on a statement whose omission changes no request.
pub(super) fn describe_inert(subject: String, reason: &str) -> PlanNote {
    PlanNote::new(NoteKind::Differs, subject, format!("it is skipped without effect: {reason}"))
}

/// Rows are converted as the native translation describes them, so SQL must store them alike.
pub(super) fn find_storage_difference(
    parts: &PartSelection<'_>,
    defined: &DefinitionPlan,
) -> Option<String> {
    let list_fields = |plan: &CollectionPlan| -> Vec<String> {
        let schema = plan.definition.get("schema");
        let fields = schema.and_then(|schema| schema["properties"].as_object());
        fields.into_iter().flat_map(|fields| fields.keys().cloned()).collect()
    };
    let mut created = defined.collections.iter().filter(|it| !it.name.starts_with('_'));
    if let Some(extra) = created.find(|it| find_collection(&parts.native, &it.name).is_none()) {
        return Some(format!("the rows of {} cannot be read", extra.name));
    }
    parts.native.collections.iter().find_map(|native| {
        let is_alike = find_defined(defined, &native.name).is_some_and(|table| {
            list_fields(native) == list_fields(table)
                && native.definition.get("id_name") == table.definition.get("id_name")
                && find_misread_field(native, table).is_none()
        });
        (!is_alike).then(|| format!("SQL would store the rows of {} in another form", native.name))
    })
}

/// `base` with the indexes, references and policies of `defined`, and with the notes that are true
/// once it is installed. `omissions` describe the statements that are left out.
pub(super) fn describe_dump(
    parts: &PartSelection<'_>,
    base: &ProjectPlan,
    defined: &DefinitionPlan,
    omissions: Vec<PlanNote>,
) -> SqlResult<ProjectPlan> {
    let collections = defined.collections.iter().map(|change| StoredCollection {
        name: change.name.clone(),
        table: change.table.clone(),
        has_integer_ids: change.after.as_ref().is_some_and(|it| it.definition.contains_key("ids")),
    });
    let mut translated = translate_stored(&StoredCatalog {
        definitions: defined.definitions.clone().unwrap_or_default(),
        collections: collections.collect(),
        ..StoredCatalog::default()
    })?;
    let mut plan = base.clone();
    for collection in &mut plan.collections {
        let name = collection.name.clone();
        let table = parts.tables.iter().find(|(_, known)| *known == name);
        let plans = find_collection(&parts.native, &name).zip(find_defined(defined, &name));
        let Some(((table, _), (native, wanted))) = table.zip(plans) else { continue };
        collection.indexes.clone_from(&wanted.indexes);
        collection.references.clone_from(&wanted.references);
        collection.policies.clone_from(&wanted.policies);
        let appended = collection.notes.split_off(native.notes.len().min(collection.notes.len()));
        let notes = translated.remove(&name).map(|it| it.notes).unwrap_or_default().into_iter();
        let notes = notes.filter(|note| is_difference(parts.schema, table, note));
        let notes = notes.map(|note| {
            let kind = if closes_access(&note) { NoteKind::Missing } else { note.kind };
            PlanNote { kind, ..note.at(&table.place) }
        });
        collection.notes = notes.collect();
        let appended = appended.into_iter().filter(|it| !is_about_generated_column(table, it));
        collection.notes.extend(appended);
    }
    let appended = plan.notes.split_off(parts.native.notes.len().min(plan.notes.len()));
    plan.notes.retain(|note| note.subject.starts_with("users with the role"));
    plan.notes.extend(parts.describe_triggers());
    plan.notes.extend(parts.describe_functions());
    plan.notes.extend(omissions);
    plan.notes.extend(appended);
    plan.file_policies.clone_from(&defined.file_policies_after);
    plan.file_notes.clear();
    plan.queries.clear();
    Ok(plan)
}

/// Whether a note of the server's translation describes how `table` differs from the source.
fn is_difference(schema: &DatabaseSchema, table: &TableSchema, note: &PlanNote) -> bool {
    match note.subject.split(' ').next() {
        _ if note.subject == "column privileges" => true,
        Some("table" | "column") => TRUE_OF_TABLES.iter().any(|it| note.text.starts_with(it)),
        Some("schema") => {
            table.schema != "public"
                && !schema.exposed_schemas.contains(&table.schema)
                && schema.served_schemas.iter().flatten().any(|name| *name == table.schema)
        }
        // PostgreSQL denies the same operations.
        _ => !closes_access(note),
    }
}
