//! The SQL side of snapshots and restores.
//!
//! A snapshot saves the shared definitions and the values of sequences. A restore is refused if its
//! rows do not fit a table's definition. If it brings back or removes a table, the API plans the
//! necessary catalog change. That change is stored in the first collection's `CollectionRestore`,
//! blocks other changes of SQL definitions, and commits when the restore ends.

use std::collections::{BTreeMap, BTreeSet};

use aerodb_proto::catalog_change::Change;
use aerodb_proto::{self as proto, ChangeCatalog, Collection, Effect, NewDocument, SnapshotSql};
use aerodb_sql::CodeFacts;

use super::snapshots::replace_record;
use crate::catalog::field_access::name_field;
use crate::catalog::snapshots::{NamedSnapshot, RestoreJob, SnapshotCollection, pack_message};
use crate::catalog::sql::{DEFINITIONS_DIFFER, RowLayout, SQL_COLLECTION};
use crate::decide::base::error::DecideError;
use crate::decide::base::stored::parse_stored;
use crate::decide::base::{OperationDecision, refusal};
use crate::decide::definitions::{catalog_change, sql_definitions};
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::ids::parse_integer_id;
use crate::document::json::{self, Value};
use crate::document::order::list_sql_columns;

/// The field of a sequence's document that has its last value.
const LAST: &str = "last";

fn read_last_value(overlay: &Overlay, sequence: &str) -> Result<Option<i64>, DecideError> {
    let Some(values) = overlay.catalog().get(SQL_COLLECTION) else { return Ok(None) };
    let Some(document) = overlay.document(values.id, sequence)? else { return Ok(None) };
    Ok(match parse_stored(&document)?.get(LAST) {
        Some(Value::Int(last)) => Some(*last),
        _ => None,
    })
}

/// Serializes the SQL definitions and sequence values for [`NamedSnapshot::sql`]. If they exceed
/// `bytes_max`, the definitions are omitted. Returns an empty string if the rest is still too
/// large, or if none of the `collections` is a SQL table.
pub(in crate::decide) fn save_sql(
    overlay: &Overlay,
    collections: &[SnapshotCollection],
    bytes_max: usize,
) -> Result<String, DecideError> {
    let catalog = overlay.catalog();
    let mut covered = collections.iter().filter_map(|it| catalog.by_id(it.id));
    if covered.all(|it| it.sql_table.is_none()) {
        return Ok(String::new());
    }
    let (definitions, mut sequence_values) = (catalog.sql_definitions(), BTreeMap::new());
    for sequence in definitions.iter().flat_map(|it| &it.sequences) {
        let name = format!("{}.{}", sequence.schema, sequence.name);
        sequence_values.extend(read_last_value(overlay, &name)?.map(|last| (name, last)));
    }
    let mut saved = SnapshotSql { definitions: definitions.cloned(), sequence_values };
    let mut packed = pack_message(&saved);
    if packed.len() > bytes_max {
        saved.definitions = None;
        packed = pack_message(&saved);
    }
    Ok(if packed.len() > bytes_max { String::new() } else { packed })
}

/// Refuses the restore unless the rows of `saved` fit the current definition of `target`.
pub(in crate::decide) fn check_rows_fit(
    snapshot: &NamedSnapshot,
    saved: &SnapshotCollection,
    saved_revision: u64,
    target: &Collection,
) -> Result<(), proto::Refusal> {
    let earlier = saved.settings().and_then(|it| RowLayout::of(it.sql_table.as_deref()));
    let Some((mut earlier, current)) = earlier.zip(RowLayout::of(target.sql_table.as_deref()))
    else {
        return Ok(());
    };
    if target.id == saved.id {
        earlier.follow_changes(&current, target, saved_revision);
    }
    let Some(difference) = earlier.describe_difference(&current) else { return Ok(()) };
    let detail = format!(
        "table {:?} has changed since snapshot {:?}: {difference}; undo that, or restore under a \
         new name and copy the rows",
        saved.name, snapshot.name
    );
    Err(refusal(DEFINITIONS_DIFFER, detail))
}

/// The empty table `name`, if the API has created it for a copy of the table `saved`.
pub(in crate::decide) fn find_prepared_copy(
    overlay: &Overlay,
    saved: &Collection,
    name: &str,
) -> Result<Option<std::sync::Arc<Collection>>, DecideError> {
    let Some(copy) = overlay.catalog().get(name) else { return Ok(None) };
    let layouts =
        RowLayout::of(copy.sql_table.as_deref()).zip(RowLayout::of(saved.sql_table.as_deref()));
    let is_prepared = copy.id != saved.id
        && layouts.is_some_and(|(own, saved)| own.is_copy_of(&saved))
        && !sql_definitions::has_documents(overlay, copy)?;
    Ok(is_prepared.then(|| copy.clone()))
}

/// Points the foreign keys of the dropped tables that `job` brings back at the tables that will
/// have the referenced names, which can be other collections than before. The restore then checks
/// every row against them.
pub(in crate::decide) fn relink_foreign_keys(
    overlay: &mut Overlay,
    job: &RestoreJob,
) -> Result<Vec<Effect>, DecideError> {
    let mut effects = Vec::new();
    for target in &job.collections {
        let catalog = overlay.catalog();
        let Some(table) = catalog.by_id(target.id).cloned() else { continue };
        let is_returning = target.is_new || table.dropped().is_some();
        if !is_returning || !table.is_sql_table() {
            continue;
        }
        let mut relinked = Collection::clone(&table);
        for reference in relinked.indexes.iter_mut().filter_map(|it| it.reference.as_mut()) {
            if catalog.by_id(reference.collection_id).is_some_and(|it| it.dropped().is_none()) {
                continue;
            }
            let parent = match job.collections.iter().find(|it| it.name == reference.collection) {
                Some(restored) => catalog.by_id(restored.id),
                None => catalog.get(&reference.collection),
            };
            if let Some(parent) = parent.filter(|it| it.integer_ids == reference.integer_ids) {
                reference.collection_id = parent.id;
            }
        }
        if relinked != *table {
            effects.push(replace_record(overlay, &table.name, relinked)?);
        }
    }
    Ok(effects)
}

fn find_sql_change(change: &ChangeCatalog) -> Option<&proto::ChangeSql> {
    match &change.changes.last()?.change {
        Some(Change::ChangeSql(change)) => Some(change),
        _ => None,
    }
}

/// Refuses a restore if the SQL definitions have changed since the API planned its catalog change.
pub(in crate::decide) fn check_plan(
    overlay: &Overlay,
    begin: &proto::BeginRestore,
) -> Result<(), DecideError> {
    let Some(change) = &begin.definitions else { return Ok(()) };
    let missing = || refusal("invalid_request", "the change of SQL definitions must be the last");
    sql_definitions::check_revision(overlay, find_sql_change(change).ok_or_else(missing)?)
}

/// Selects the sequence values to restore from `snapshot`. A sequence qualifies if a column default
/// of a restored table calls `nextval` on it, or if it was dropped and the restore may recreate it.
pub(in crate::decide) fn select_sequences(
    overlay: &Overlay,
    snapshot: &NamedSnapshot,
    begin: &proto::BeginRestore,
    job: &RestoreJob,
) -> BTreeMap<String, i64> {
    let catalog = overlay.catalog();
    let tables = job.collections.iter().filter_map(|target| catalog.by_id(target.id));
    let columns = tables.flat_map(|table| list_sql_columns(table));
    let defaults: BTreeSet<_> = columns.map(|column| column.expression.as_str()).collect();
    let mut facts = CodeFacts::default();
    for default in defaults.into_iter().filter(|default| !default.is_empty()) {
        facts.merge(&CodeFacts::of_expression(default));
    }
    let current = catalog.sql_definitions().into_iter().flat_map(|it| &it.sequences);
    let current: BTreeSet<_> = current.map(|it| format!("{}.{}", it.schema, it.name)).collect();
    let mut values = snapshot.read_sql().unwrap_or_default().sequence_values;
    values.retain(|name, _| {
        name.split_once('.').is_some_and(|(schema, name)| facts.can_advance(schema, name))
            || (begin.definitions.is_some() && !current.contains(name))
    });
    values
}

/// Derives sequence values from restored rows: advances `values` to the furthest number that
/// `batch` writes to a column whose default is `nextval`.
pub(in crate::decide) fn derive_sequences(
    overlay: &Overlay,
    table: &Collection,
    batch: &proto::RestoreBatch,
    values: &mut BTreeMap<String, i64>,
) {
    for sequence in overlay.catalog().sql_definitions().into_iter().flat_map(|it| &it.sequences) {
        let name = format!("{}.{}", sequence.schema, sequence.name);
        let call = format!("nextval('{name}')");
        let further = if sequence.increment < 0 { i64::min } else { i64::max };
        let columns = list_sql_columns(table).iter();
        for column in columns.filter(|it| it.expression.replace('"', "") == call) {
            let field = name_field(column);
            let numbers = batch.documents.iter().filter_map(|document| {
                let fields = json::parse(&document.fields, &json::STORED).ok()?;
                match fields.get(field) {
                    _ if field == "id" => parse_integer_id(&document.id),
                    Some(Value::Int(number)) => Some(*number),
                    _ => None,
                }
            });
            let last = numbers.chain(values.get(&name).copied()).reduce(further);
            values.extend(last.map(|last| (name.clone(), last)));
        }
    }
}

/// Applies the catalog change `definitions`, which was postponed until the end of `job`. Then
/// advances the sequences, so that new rows do not collide with restored ones. A sequence never
/// moves back.
pub(in crate::decide) fn finish(
    writer: &mut OverlayWriter<'_>,
    job: &RestoreJob,
    definitions: Option<&ChangeCatalog>,
) -> Result<Vec<Effect>, DecideError> {
    let decision =
        definitions.map(|it| catalog_change::change_unchecked(writer, it)).transpose()?;
    let defined = writer.overlay.catalog().sql_definitions().map(|it| it.sequences.clone());
    for sequence in defined.unwrap_or_default() {
        let id = format!("{}.{}", sequence.schema, sequence.name);
        let Some(&saved) = job.sequences.get(&id) else { continue };
        let is_behind =
            |last: i64| if sequence.increment < 0 { last > saved } else { last < saved };
        let target =
            TargetCollection::find_any(writer.overlay, SQL_COLLECTION, "define a sequence")?;
        let stored = read_last_value(writer.overlay, &id)?;
        // A `setval` that was not committed can have moved the sequence back in memory.
        let unstored = writer.overlay.locks.peek_after_setval(&(target.id, id.clone()));
        if stored.is_none_or(is_behind) || unstored.is_some_and(is_behind) {
            let existing = writer.overlay.document(target.id, &id)?;
            let fields =
                Value::Object(vec![(LAST.to_owned(), Value::Int(saved))]).to_bytes().into();
            writer.write(&target, &NewDocument { id, fields }, existing)?;
        }
    }
    Ok(match decision {
        Some(OperationDecision::Change { effects, .. }) => effects,
        _ => Vec::new(),
    })
}
