//! Translates foreign keys into references, which the document store enforces.
//!
//! A reference links one field to the ID of another document, so it can replace only a
//! single-column key to a primary key, such as `author_id REFERENCES authors (id)`.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_engine::credential::USERS;
use aerodb_proto::{NativeTable, NewReference, OnDelete};
use aerodb_sql::FullName;

use super::layout::TableLayout;
use crate::model::columns::ColumnKind;
use crate::model::plan::{NoteKind, NoteSubject, PlanNote};
use crate::model::table_parts::ForeignKey;
use crate::model::{DefinitionModel, ModelTable, is_key};

/// The maximum number of references from one collection.
const REFERENCES_MAX: usize = 32;
/// The maximum number of references to one collection.
pub(crate) const REFERRERS_MAX: usize = 512;

/// Whether a key references something other than a table's ID, so that only SQL can enforce it.
pub(crate) fn is_sql_key(model: &DefinitionModel, key: &ForeignKey) -> bool {
    match model.tables().get(&key.table) {
        Some(target) => !key.references_id(&target.primary_key) || target.is_partitioned(),
        None => model.is_native(&key.table) && !key.references_id(&["id".to_owned()]),
    }
}

/// Whether the IDs of a table or native collection are integers.
pub(crate) fn has_integer_ids(model: &DefinitionModel, key: &FullName) -> bool {
    match model.tables().get(key) {
        Some(table) => model.find_integer_id(table).is_some(),
        // The map tells, for each collection that SQL did not create, whether it has integer IDs.
        None => key.schema == "public" && model.native_collections.get(&key.name) == Some(&true),
    }
}

/// The foreign keys of `table` without duplicates. Of two equal keys, PostgreSQL applies the older
/// one's action first, which leaves nothing for the other to do.
pub(crate) fn list_distinct_keys<'t>(
    model: &DefinitionModel,
    table: &'t ModelTable,
) -> Vec<&'t ForeignKey> {
    let mut seen = BTreeSet::new();
    let keys = table.list_whole_keys();
    keys.filter(|&key| seen.insert((&key.columns, &key.table, is_sql_key(model, key)))).collect()
}

/// The note about a key that exceeds a limit of references.
pub(crate) fn report_too_many(key: &ForeignKey) -> PlanNote {
    let text = format!(
        "a collection can have at most {REFERENCES_MAX} outgoing and {REFERRERS_MAX} incoming \
         references"
    );
    report_lost(key, text).advise("delete referencing documents in a trigger")
}

fn report_lost(key: &ForeignKey, text: String) -> PlanNote {
    PlanNote::new(NoteKind::Missing, NoteSubject::ForeignKey(key.name.clone()), text)
}

/// The collection whose IDs `key` references.
fn find_target(model: &DefinitionModel, key: &ForeignKey) -> Result<String, Box<PlanNote>> {
    let refuse = |text: String, advice: &str| Err(Box::new(report_lost(key, text).advise(advice)));
    if key.columns.len() != 1 {
        let columns = key.columns.join(", ");
        return refuse(
            format!("a reference must have exactly one field, but this key has {columns}"),
            "reference the other document's ID, or enforce the key in a function that performs \
             the write",
        );
    }
    let target = format!("{}.{}", key.table.schema, key.table.name);
    let is_to_users = is_key(&key.table, "auth", "users");
    if !(is_to_users || model.tables().contains_key(&key.table) || model.is_native(&key.table)) {
        return refuse(
            format!("{target} is not migrated to a collection"),
            "enforce the foreign key in a function that performs the write",
        );
    }
    if is_sql_key(model, key) || (is_to_users && !key.references_id(&["id".to_owned()])) {
        return refuse(
            format!(
                "the foreign key references {} of {target}, but a reference must point to an ID",
                key.referred.join(", ")
            ),
            "store the other document's ID in the field, or enforce the key in a function that \
             performs the write",
        );
    }
    Ok(if is_to_users { USERS.name.to_owned() } else { model.name_collection(&key.table) })
}

impl TableLayout {
    /// Adds the reference of `key` and returns true, or notes why it has none.
    pub(crate) fn add_reference(&mut self, model: &DefinitionModel, key: &ForeignKey) -> bool {
        let collection = match find_target(model, key) {
            Ok(collection) if self.references.len() < REFERENCES_MAX => collection,
            result => {
                let note = result.err().map_or_else(|| report_too_many(key), |note| *note);
                self.key_notes.push(note.at(&self.place));
                return false;
            }
        };
        let Some(position) = self.find_position(&key.columns[0]) else { return false };
        let field = &mut self.fields[position];
        // The field must store its values in the same form as the IDs that it references.
        if field.name != "id" && field.kind != ColumnKind::IntegerId {
            field.kind = if has_integer_ids(model, &key.table) {
                ColumnKind::IntegerId
            } else {
                ColumnKind::Text
            };
        }
        let on_delete = match key.on_delete.as_str() {
            "cascade" => OnDelete::Cascade,
            "set null" if field.name != "id" => OnDelete::SetNull,
            _ => OnDelete::Restrict,
        };
        self.references.push(NewReference {
            field: field.name.clone(),
            collection,
            on_delete: on_delete.into(),
        });
        true
    }
}

/// Sorts topologically, so that referenced collections come first, and otherwise keeps the order. A
/// cycle is broken at the first collection that is left.
pub(crate) fn order_collections<P>(
    collections: Vec<P>,
    describe: impl Fn(&P) -> &NativeTable,
) -> Vec<P> {
    let plans: Vec<&NativeTable> = collections.iter().map(describe).collect();
    let positions: BTreeMap<&str, usize> =
        plans.iter().map(|plan| plan.name.as_str()).zip(0..).collect();
    // Kahn's algorithm. For each position, these are the collections that reference it, and the
    // number of its own targets that are not in the result yet.
    let mut referrers = vec![Vec::new(); plans.len()];
    let mut missing_targets = vec![0_usize; plans.len()];
    for (position, plan) in plans.iter().enumerate() {
        let names = plan.references.iter().map(|reference| reference.collection.as_str());
        for &target in names.filter_map(|name| positions.get(name)) {
            if target != position {
                referrers[target].push(position);
                missing_targets[position] += 1;
            }
        }
    }
    let mut ready: BTreeSet<usize> =
        (0..plans.len()).filter(|position| missing_targets[*position] == 0).collect();
    let mut waiting: BTreeMap<usize, P> = collections.into_iter().enumerate().collect();
    let mut ordered = Vec::with_capacity(waiting.len());
    while let Some(next) = ready.pop_first().or_else(|| waiting.keys().next().copied()) {
        // A collection that was taken early to break a cycle can become ready later.
        let Some(plan) = waiting.remove(&next) else { continue };
        ordered.push(plan);
        for &referrer in &referrers[next] {
            missing_targets[referrer] -= 1;
            if missing_targets[referrer] == 0 {
                ready.insert(referrer);
            }
        }
    }
    ordered
}
