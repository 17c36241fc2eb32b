//! Chooses the key encoding of an index from the column types of its SQL table. The encoding gives
//! each indexed field, and the row ID, a *form*: either the plain one, or a compact one for UUIDs,
//! integers or timestamps.

use aerodb_proto::{Collection, Index, KeyEncoding, KeyForm};

use super::field_access::name_field;
use super::sql::tables::ID_FIELD;
use crate::document::index::{KeyFunction, split_key_functions};

/// The best encoding for `index`, or `None` for plain keys.
pub(super) fn choose_encoding(collection: &Collection, index: &Index) -> Option<KeyEncoding> {
    // Search indexes, which have no fields, and TTL indexes keep plain keys, because separate code
    // reads them.
    if collection.sql_table.is_none() || index.fields.is_empty() || index.ttl_seconds.is_some() {
        return None;
    }
    let mut encoding = KeyEncoding::default();
    for field in &index.fields {
        let (path, functions) = split_key_functions(&field.path);
        if functions.contains(&KeyFunction::Substrings) {
            return None;
        }
        // A function such as `lower` changes the value, so the column's form no longer applies.
        // `Nulls`, which stands for `NULLS NOT DISTINCT`, leaves it alone.
        let keeps_values = functions.iter().all(|it| *it == KeyFunction::Nulls);
        let form = if keeps_values { choose_form(collection, index, path) } else { None };
        encoding.field_forms.push(form.unwrap_or(KeyForm::Plain).into());
    }
    encoding.set_id_form(choose_form(collection, index, ID_FIELD).unwrap_or(KeyForm::Plain));
    let is_plain = encoding.id_form() == KeyForm::Plain
        && encoding.field_forms.iter().all(|form| *form == i32::from(KeyForm::Plain));
    (!is_plain).then_some(encoding)
}

/// The compact form for the column that is stored in `field`, if it has one.
fn choose_form(collection: &Collection, index: &Index, field: &str) -> Option<KeyForm> {
    let table = collection.sql_table.as_deref()?;
    let column = table.columns.iter().find(|column| match &table.primary_key[..] {
        // A primary key of one column is stored as the row ID, not in a field of its own.
        [key] if *key == column.name => field == ID_FIELD,
        _ => name_field(column) == field,
    })?;
    let is_on_field = |it: &&Index| it.fields.first().is_some_and(|first| first.path == field);
    let reference =
        collection.indexes.iter().filter(is_on_field).find_map(|it| it.reference.as_ref());
    match column.sql_type.split(['(', '[']).next()? {
        "uuid" => Some(KeyForm::Uuid),
        "smallint" | "integer" | "bigint" => {
            // Row IDs, and foreign keys to them, store an integer as a string.
            let holds_ids = field == ID_FIELD
                || column.stores_integer_id
                || reference.is_some_and(|it| it.integer_ids);
            Some(if holds_ids { KeyForm::IntegerId } else { KeyForm::Integer })
        }
        // A timestamp has a different string format in a row ID, so primary and foreign keys of
        // that type stay plain.
        _ if field == ID_FIELD || reference.is_some() => None,
        _ if index.date_time_fields.iter().any(|it| it == field) => Some(KeyForm::TimestampTz),
        "timestamp" | "timestamp without time zone" => Some(KeyForm::Timestamp),
        _ => None,
    }
}

/// Chooses the encodings of the indexes with IDs above `last_id`, which must have no entries yet.
/// Returns whether any has changed.
pub(crate) fn encode_new_indexes(collection: &mut Collection, last_id: u32) -> bool {
    let mut has_changed = false;
    for at in 0..collection.indexes.len() {
        if collection.indexes[at].id > last_id {
            let encoding = choose_encoding(collection, &collection.indexes[at]);
            has_changed |= encoding != collection.indexes[at].key_encoding;
            collection.indexes[at].key_encoding = encoding;
        }
    }
    has_changed
}
