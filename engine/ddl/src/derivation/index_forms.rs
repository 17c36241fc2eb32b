//! Translates SQL index keys that need a special *form*, in which the storage engine's (*native*)
//! index holds a computed value instead of the stored one:
//!
//! | SQL key | Native path |
//! |---|---|
//! | `lower(name)`, or a `citext` column | `name.$lower` |
//! | `name gin_trgm_ops` | `name.$substrings` |
//! | `name` with a linguistic `COLLATE` | `name.$collate1` |
//!
//! Indexes created below feature level 9 lack these forms, and an upgrade must not rebuild them. So
//! a key gets its form only if it is *marked* by an operator class or a collation. The planner adds
//! the operator class to new indexes.

use aerodb_engine::sql::is_indexable;
use aerodb_sql::SqlCatalog;

use super::native_table::TableTranslation;
use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote};
use crate::model::{DefinitionModel, FORM_CLASSES, IndexKey, ModelIndex, ModelTable};
use crate::rendering::render_type;
use crate::translation::indexes::{IndexRequest, RequestedKey, split_computed_column};

/// The function of a native path that indexes trigrams.
const SUBSTRINGS: &str = "$substrings";

fn find_type(model: &DefinitionModel, table: &ModelTable, column: &str) -> Option<String> {
    Some(render_type(model.resolve_type(&table.find_column(column)?.column_type)))
}

fn is_text(name: &str) -> bool {
    matches!(name.split('(').next(), Some("text" | "character varying")) && !name.ends_with("[]")
}

/// If `key` can have a special form, returns the operator class that marks it and the native key.
pub(crate) fn find_form(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
    key: &IndexKey,
) -> Option<(&'static str, RequestedKey)> {
    // Unique and exclusion indexes never get one of these forms.
    if index.restricts_rows() {
        return None;
    }
    let (column, functions) = if key.is_expression {
        split_computed_column(&key.source)?
    } else {
        (key.source.clone(), Vec::new())
    };
    let type_name = find_type(model, table, &column).filter(|it| is_text(it) || it == "citext")?;
    let (class, functions) = match index.method.as_str() {
        // Without a trigram class, only an index on a single `text` key is taken for a trigram
        // index. Others serve equality, through the extensions `btree_gin` and `btree_gist`.
        "gin" | "gist" if (index.keys.len() > 1 || type_name != "text") && !is_trigram(key) => {
            return None;
        }
        "gin" => ("gin_trgm_ops", vec![SUBSTRINGS]),
        "gist" => ("gist_trgm_ops", vec![SUBSTRINGS]),
        _ if functions.contains(&"$lower") && functions.contains(&"$upper") => return None,
        _ if !functions.is_empty() => ("text_ops", functions),
        _ if type_name == "citext" && !key.is_expression => ("citext_ops", vec!["$lower"]),
        _ => return None,
    };
    let is_descending = key.is_descending && functions != [SUBSTRINGS];
    Some((class, RequestedKey::Column { name: column, functions, is_descending }))
}

fn is_trigram(key: &IndexKey) -> bool {
    key.operator_class.ends_with("_trgm_ops")
}

pub(crate) fn is_marked(key: &IndexKey) -> bool {
    key.is_collated || FORM_CLASSES.contains(&key.operator_class.as_str())
}

/// The native indexes for `index`: usually one, but one per key for trigrams, and an additional one
/// for a collation.
pub(super) fn request_forms(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
) -> Vec<IndexRequest> {
    // Build three candidates in one pass: the index as declared (`plain`), its trigram keys
    // (`substrings`), and its keys with collated columns replaced by sort keys (`collated`).
    let mut plain = IndexRequest::new(table, index);
    let mut substrings = Vec::new();
    let mut collated = Vec::new();
    for (key, requested) in index.keys.iter().zip(&mut plain.keys) {
        if is_marked(key)
            && let Some((_, form)) = find_form(model, table, index, key)
        {
            if matches!(index.method.as_str(), "gin" | "gist") {
                substrings.push(form);
            } else {
                *requested = form;
            }
        }
        let is_collated = key.is_collated
            && !key.is_expression
            && find_type(model, table, &key.source).is_some_and(|it| is_text(&it));
        collated.push(if is_collated {
            RequestedKey::Column {
                name: key.source.clone(),
                functions: vec!["$collate1"],
                is_descending: key.is_descending,
            }
        } else {
            requested.clone()
        });
    }
    if !substrings.is_empty() {
        let request = |key| IndexRequest { keys: vec![key], ..plain.clone() };
        return substrings.into_iter().map(request).collect();
    }
    if collated == plain.keys {
        return vec![plain];
    }
    // Sort keys cannot serve prefix patterns, so they get an index of their own.
    let name = format!("{}_order", plain.name);
    let ordered = IndexRequest { name, keys: collated, is_unique: false, ..plain.clone() };
    vec![plain, ordered]
}

/// The start of the note about an index that no query can use.
const SERVES_NO_QUERY: &str = "it will serve no query";

/// Adds a note for each index that no query can use: a unique index with the primary key as a later
/// column, or an index whose first column has a type that cannot be looked up.
pub(super) fn note_unused(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    table: &ModelTable,
    translation: &mut TableTranslation,
) {
    for index in table.indexes.iter().filter(|it| it.is_unique && !it.is_constraint) {
        if index.keys.iter().skip(1).any(|it| table.primary_key == [it.source.as_str()]) {
            let text = format!("{SERVES_NO_QUERY}, because it has the primary key; omit UNIQUE");
            let subject = NoteSubject::Index(index.name.clone());
            let note = PlanNote::new(NoteKind::Differs, subject, text);
            translation.notes.push(note.because(NoteCause::UnusedIndex));
        }
    }
    // A partial index can serve a query by its condition alone.
    for index in table.indexes.iter().filter(|it| !it.restricts_rows() && it.condition.is_none()) {
        let Some(first) = index.keys.first().filter(|it| !it.is_expression) else { continue };
        let Some(type_name) = find_type(model, table, &first.source) else { continue };
        let is_built = translation
            .native
            .indexes
            .iter()
            .filter_map(|it| it.fields.first())
            .any(|field| field.path == first.source);
        if is_built && catalog.parse_type(&type_name).is_ok_and(|it| !is_indexable(&it)) {
            let text = format!(
                "{SERVES_NO_QUERY}, because values of type {type_name} cannot be looked up; index \
                 a generated column of another type"
            );
            let subject = NoteSubject::Index(index.name.clone());
            let note = PlanNote::new(NoteKind::Differs, subject, text);
            translation.notes.push(note.because(NoteCause::UnusedIndex));
        }
    }
}
