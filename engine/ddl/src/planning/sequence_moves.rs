//! Finds the sequences whose state must move to another document.
//!
//! The sequence of an ordinary `serial` primary key is its collection's ID counter, and any other
//! one is stored under its name. A statement that changes the key, its default or the sequence's
//! options can turn one into the other, or replace the collection.

use std::collections::BTreeSet;

use aerodb_proto::sql_sequence_location::Kind;
use aerodb_proto::{SqlDefinitions, SqlSequenceLocation, SqlSequenceMove};
use aerodb_sql::FullName;

use super::CollectionChange;
use super::stored_state::StoredState;
use crate::commands::reader::DefinitionReader;
use crate::derivation::is_local_change;
use crate::model::DefinitionModel;

/// The sequences that are not ID counters.
fn list_named(definitions: &SqlDefinitions) -> BTreeSet<FullName> {
    definitions
        .sequences
        .iter()
        .map(|it| FullName::new(it.schema.clone(), it.name.clone()))
        .collect()
}

fn locate(model: &DefinitionModel, named: &BTreeSet<FullName>, key: &FullName) -> Option<Kind> {
    if named.contains(key) {
        return Some(Kind::Sequence(format!("{}.{}", key.schema, key.name)));
    }
    let (table, _) = model.sequences().get(key)?.owner.as_ref()?;
    Some(Kind::Counter(model.name_collection(table)))
}

/// The moves that the statements of `reader` need.
pub(super) fn list_sequence_moves(
    old: &StoredState<'_>,
    reader: &mut DefinitionReader,
    wanted: &SqlDefinitions,
    changes: &[CollectionChange],
) -> Vec<SqlSequenceMove> {
    if is_local_change(&old.model, &reader.model)
        && reader.sequence_origins.is_empty()
        && reader.renamed_collections.is_empty()
        && changes.iter().all(|change| !change.is_recreated)
        && wanted.sequences == old.stored.definitions.sequences
    {
        return Vec::new();
    }
    let named_before = list_named(&old.stored.definitions);
    let named_after = list_named(wanted);
    let model = &reader.model;
    let mut moves = Vec::new();
    let mut warnings = Vec::new();
    let mut affected = model.sequences().list_changed(old.model.sequences());
    affected.extend(reader.sequence_origins.keys());
    affected.extend(named_before.symmetric_difference(&named_after));
    let changed = changes.iter().filter_map(|change| model.find_stored_in(&change.name));
    for (table, _) in changed.chain(model.list_edited_tables(&old.model)) {
        affected.extend(model.list_owned_sequences(Some(table)).into_iter().map(|(key, _)| key));
    }
    for (key, sequence) in affected.into_iter().filter_map(|it| model.sequences().get_key_value(it))
    {
        let Some(destination) = locate(model, &named_after, key) else { continue };
        let origin = reader.sequence_origins.get(key).map_or(Some(key), Option::as_ref);
        let source = origin.and_then(|it| locate(&old.model, &named_before, it));
        let owner = sequence.owner.as_ref().and_then(|(table, _)| model.tables().get(table));
        let is_needed = match (&source, &destination) {
            (None, Kind::Sequence(_)) => false,
            // The counter of a key without a default has followed the inserted keys.
            (None, Kind::Counter(_)) => owner.is_some_and(|table| !table.is_unstored()),
            // Another collection can take the name.
            (Some(Kind::Counter(before)), Kind::Counter(after)) if before == after => {
                owner.is_some_and(|table| table.is_new)
                    || changes.iter().any(|it| it.is_recreated && it.name == *after)
            }
            (Some(source), _) => *source != destination,
        };
        // An ID counter cannot be negative, and only the leader knows the current value.
        if matches!((&source, &destination), (Some(Kind::Sequence(_)), Kind::Counter(_)))
            && origin.is_some_and(|it| *old.model.find_sequence_range(it).start() < 1)
        {
            warnings.push(format!(
                "sequence {} now numbers a primary key and skips any remaining values below 1; \
                 to use them, give it a START below 1 and call setval",
                key.name
            ));
        }
        if is_needed {
            moves.push(SqlSequenceMove {
                source: source.map(|kind| SqlSequenceLocation { kind: Some(kind) }),
                destination: Some(SqlSequenceLocation { kind: Some(destination) }),
            });
        }
    }
    for message in warnings {
        reader.notify("warning", message);
    }
    moves
}
