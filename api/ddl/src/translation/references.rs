//! Foreign keys become references.

use serde_json::{Value, json};

use crate::model::names::{RowKey, collection_of, collections, field_of, is_app_table};
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::source_schema::{DatabaseSchema, ForeignKey, IntegerForm, TableSchema};

/// The references of one collection.
const REFERENCES_MAX: usize = 32;
/// The references to one collection.
pub(crate) const REFERRERS_MAX: usize = 512;

/// A foreign key that becomes a reference.
#[derive(Debug)]
pub(super) struct ReferencePlan<'s> {
    /// The table that has it.
    pub(super) table: &'s TableSchema,
    /// Its column.
    pub(super) column: &'s str,
    /// The ids that it leads to are integers.
    pub(super) integer_ids: bool,
    /// The entry of `references`.
    pub(super) definition: Value,
}

/// Foreign keys that have no counterpart, with the reason and what to do.
type LostKey<'s> = (&'s TableSchema, PlanNote);

/// Whether a key references something other than a table's ID, so that only SQL can enforce it.
pub(crate) fn is_sql_key(schema: &DatabaseSchema, key: &ForeignKey) -> bool {
    let target = schema.tables.iter().find(|it| it.schema == key.table.0 && it.name == key.table.1);
    target.is_some_and(|target| {
        is_app_table(schema, target) && !key.references_id(&target.primary_key)
    })
}

/// Whether the server enforces a key of `table` without a native reference.
pub(super) fn lacks_reference(
    schema: &DatabaseSchema,
    table: &TableSchema,
    key: &ForeignKey,
) -> bool {
    let mut columns = table.columns.iter().filter(|column| key.columns.contains(&column.name));
    is_sql_key(schema, key) || columns.any(|column| column.stored_form == Some(IntegerForm::Number))
}

impl ForeignKey {
    /// Whether it references the document ID of a table with this primary key.
    pub(crate) fn references_id(&self, primary_key: &[String]) -> bool {
        self.columns.len() == 1
            && primary_key.len() == 1
            && (self.referred.is_empty() || self.referred == primary_key)
    }
}

/// The references of all tables, and notes about the others.
pub(super) fn references(schema: &DatabaseSchema) -> (Vec<ReferencePlan<'_>>, Vec<LostKey<'_>>) {
    let (mut plans, mut lost): (Vec<ReferencePlan<'_>>, Vec<LostKey<'_>>) =
        (Vec::new(), Vec::new());
    let named = collections(schema);
    for (table, _) in &named {
        let table = *table;
        for (at, key) in table.foreign_keys.iter().enumerate() {
            // Of two equal keys, PostgreSQL applies the older one's action first, which leaves
            // nothing for the other to do.
            let is_equal = |older: &ForeignKey| {
                older.columns == key.columns
                    && older.table == key.table
                    && is_sql_key(schema, older) == is_sql_key(schema, key)
            };
            if table.foreign_keys[..at].iter().any(is_equal) {
                continue;
            }
            if schema.runs_in_server && lacks_reference(schema, table, key) {
                continue;
            }
            match reference(table, key, (schema, &named), &plans) {
                Ok((plan, difference)) => {
                    plans.push(plan);
                    lost.extend(difference.map(|(text, advice)| {
                        (table, note(NoteKind::Differs, table, key, &text, advice))
                    }));
                }
                Err((text, advice)) => {
                    lost.push((table, note(NoteKind::Missing, table, key, &text, advice)));
                }
            }
        }
    }
    (plans, lost)
}

/// What happens to a key, and what to do.
type Difference = (String, &'static str);

fn reference<'s>(
    table: &'s TableSchema,
    key: &'s ForeignKey,
    (schema, named): (&DatabaseSchema, &[(&TableSchema, String)]),
    others: &[ReferencePlan<'_>],
) -> Result<(ReferencePlan<'s>, Option<Difference>), Difference> {
    let [column] = &key.columns[..] else {
        return Err((
            format!(
                "a reference must have exactly one field, but this key has {}",
                key.columns.join(", ")
            ),
            "reference the other document's ID, or enforce the key in a function that performs \
             the write",
        ));
    };
    let target = format!("{}.{}", key.table.0, key.table.1);
    let Some(collection) = collection_of(named, &key.table) else {
        return Err((
            format!("{target} is not migrated to a collection"),
            "enforce the foreign key in a function that performs the write",
        ));
    };
    let referred =
        schema.tables.iter().find(|it| it.schema == key.table.0 && it.name == key.table.1);
    let referred_key = referred.map_or(RowKey::Text, RowKey::of);
    let id = match referred {
        Some(table) if collection != "_users" => table.primary_key.clone(),
        _ => vec!["id".to_owned()],
    };
    if id.len() != 1 || !(key.referred.is_empty() || key.referred == id) {
        return Err((
            format!(
                "the foreign key references {} of {target}, but a reference must point to an ID",
                key.referred.join(", ")
            ),
            "store the other document's ID in the field, or enforce the key in a function that \
             performs the write",
        ));
    }
    let field = field_of(table, column);
    let is_own = |other: &&ReferencePlan<'_>| std::ptr::eq(other.table, table);
    let leads_there = |other: &&ReferencePlan<'_>| other.definition["collection"] == collection;
    if others.iter().filter(is_own).count() >= REFERENCES_MAX
        || others.iter().filter(leads_there).count() >= REFERRERS_MAX
    {
        return Err((
            format!(
                "a collection can have at most {REFERENCES_MAX} outgoing and {REFERRERS_MAX} \
                 incoming references"
            ),
            "delete referencing documents in a trigger",
        ));
    }
    let (on_delete, difference) = match key.on_delete.as_str() {
        "cascade" => ("cascade", None),
        "set null" if field != "id" => ("set_null", None),
        "set default" if !schema.runs_in_server => (
            "restrict",
            Some((
                format!("a delete in {target} is rejected instead of setting the default"),
                "choose `set_null` or `cascade` in the collection's references",
            )),
        ),
        _ => ("restrict", None),
    };
    let definition = json!({ "field": field, "collection": collection, "on_delete": on_delete });
    let integer_ids = referred_key == RowKey::Integer;
    Ok((ReferencePlan { table, column, integer_ids, definition }, difference))
}

fn note(
    kind: NoteKind,
    table: &TableSchema,
    key: &ForeignKey,
    text: &str,
    advice: &str,
) -> PlanNote {
    PlanNote {
        kind,
        cause: NoteCause::Other,
        subject: NoteSubject::ForeignKey(key.name.clone()),
        place: table.place.clone(),
        text: text.to_owned(),
        advice: advice.to_owned(),
    }
}
