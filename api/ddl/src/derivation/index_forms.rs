//! The native forms of indexes on `lower()`, `citext`, trigrams and collated text.
//!
//! An upgrade rebuilds no index, so an existing one must keep its translation. A key has one of
//! these forms only if it names an operator class or a collation, which definitions written below
//! feature level 9 never do.

use std::collections::BTreeSet;

use aerodb_engine::sql::is_indexable;
use aerodb_sql::SqlCatalog;

use crate::model::plan::{NoteCause, NoteKind, NoteSubject, PlanNote, ProjectPlan};
use crate::model::source_schema::TableIndex;
use crate::model::{
    DefinitionModel, FORM_CLASSES, IndexKey, ModelIndex, ModelTable, name_collection,
};
use crate::rendering::render_type;
use crate::syntax::names::ObjectKey;
use crate::translation::split_computed_column;

fn find_type(model: &DefinitionModel, table: &ModelTable, column: &str) -> Option<String> {
    Some(render_type(model.resolve_type(&table.find_column(column)?.column_type)))
}

fn is_text(name: &str) -> bool {
    matches!(name.split('(').next(), Some("text" | "character varying")) && !name.ends_with("[]")
}

/// The operator class and the native path of the form that `key` can have.
pub(crate) fn find_form(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
    key: &IndexKey,
) -> Option<(&'static str, String)> {
    if index.restricts_rows() {
        return None;
    }
    let (column, functions) = if key.is_expression {
        split_computed_column(&key.source)?
    } else {
        (key.source.clone(), Vec::new())
    };
    let name = find_type(model, table, &column).filter(|it| is_text(it) || it == "citext")?;
    let (class, suffix) = match index.method.as_str() {
        // With `btree_gin` or `btree_gist`, such a key is for equality.
        "gin" | "gist" if (index.keys.len() > 1 || name != "text") && !is_trigram(key) => {
            return None;
        }
        "gin" => ("gin_trgm_ops", "$substrings".to_owned()),
        "gist" => ("gist_trgm_ops", "$substrings".to_owned()),
        _ if functions.contains(&"$lower") && functions.contains(&"$upper") => return None,
        _ if !functions.is_empty() => ("text_ops", functions.join(".")),
        _ if name == "citext" && !key.is_expression => ("citext_ops", "$lower".to_owned()),
        _ => return None,
    };
    Some((class, format!("{column}.{suffix}")))
}

fn is_trigram(key: &IndexKey) -> bool {
    key.operator_class.ends_with("_trgm_ops")
}

pub(crate) fn is_marked(key: &IndexKey) -> bool {
    key.is_collated || FORM_CLASSES.contains(&key.operator_class.as_str())
}

/// The native indexes of `index`, given the one that it has without these forms.
pub(super) fn apply_forms(
    model: &DefinitionModel,
    table: &ModelTable,
    index: &ModelIndex,
    mut plain: TableIndex,
) -> Vec<TableIndex> {
    let (mut substrings, mut collated) = (Vec::new(), Vec::new());
    for (key, column) in index.keys.iter().zip(&mut plain.columns) {
        let order = if key.is_descending { " desc" } else { "" };
        match is_marked(key).then(|| find_form(model, table, index, key)).flatten() {
            Some((_, path)) if path.ends_with("$substrings") => substrings.push(path),
            Some((_, path)) => *column = path + order,
            None => {}
        }
        let is_collated = key.is_collated
            && !key.is_expression
            && find_type(model, table, &key.source).is_some_and(|it| is_text(&it));
        collated.push(if is_collated {
            format!("{}.$collate1{order}", key.source)
        } else {
            column.clone()
        });
    }
    if !substrings.is_empty() {
        let describe = |path| TableIndex { columns: vec![path], ..plain.clone() };
        return substrings.into_iter().map(describe).collect();
    }
    if collated == plain.columns {
        return vec![plain];
    }
    // Sort keys cannot serve prefix patterns, so they get an index of their own.
    let name = format!("{}_order", plain.name);
    let ordered = TableIndex { name, columns: collated, unique: false, ..plain.clone() };
    vec![plain, ordered]
}

/// The start of the note about an index that no query can use.
const SERVES_NO_QUERY: &str = "it will serve no query";

/// Notes the indexes whose first column cannot be looked up, or that the primary key replaces.
pub(super) fn note_unused(
    model: &DefinitionModel,
    catalog: &SqlCatalog,
    tables: &BTreeSet<&ObjectKey>,
    plan: &mut ProjectPlan,
) {
    for (key, table) in tables.iter().filter_map(|key| model.tables.get_key_value(*key)) {
        let name = name_collection(key);
        let Some(collection) = plan.collections.iter_mut().find(|it| it.name == name) else {
            continue;
        };
        for index in table.indexes.iter().filter(|it| it.is_unique && !it.is_constraint) {
            if index.keys.iter().skip(1).any(|it| table.primary_key == [it.source.as_str()]) {
                let text =
                    format!("{SERVES_NO_QUERY}, because it has the primary key; omit UNIQUE");
                let subject = NoteSubject::Index(index.name.clone());
                let note = PlanNote::new(NoteKind::Differs, subject, text);
                collection.notes.push(note.because(NoteCause::UnusedIndex));
            }
        }
        // A partial index can serve a query by its condition alone.
        for index in
            table.indexes.iter().filter(|it| !it.restricts_rows() && it.condition.is_none())
        {
            let Some(first) = index.keys.first().filter(|it| !it.is_expression) else { continue };
            let Some(name) = find_type(model, table, &first.source) else { continue };
            let is_built =
                collection.indexes.iter().any(|it| it["fields"][0]["path"] == first.source);
            if is_built && catalog.parse_type(&name).is_ok_and(|it| !is_indexable(&it)) {
                let text = format!(
                    "{SERVES_NO_QUERY}, because values of type {name} cannot be looked up; index a \
                     generated column of another type"
                );
                let subject = NoteSubject::Index(index.name.clone());
                let note = PlanNote::new(NoteKind::Differs, subject, text);
                collection.notes.push(note.because(NoteCause::UnusedIndex));
            }
        }
    }
}
