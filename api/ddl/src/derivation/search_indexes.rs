//! Translates `hnsw`, `ivfflat` and `gin` indexes into vector and text indexes.

use std::collections::BTreeSet;

use aerodb_engine::search::text::{TextAnalysis, TextLanguage};
use serde_json::{Value, json};

use crate::model::names::free_name;
use crate::model::plan::{NoteSubject, ProjectPlan};
use crate::model::{
    DefinitionModel, ElementType, ModelColumn, ModelIndex, ModelTable, ValueSource, name_collection,
};
use crate::syntax::names::ObjectKey;
use crate::syntax::tokens::{SqlToken, TokenCursor, TokenKind, tokenize};

/// The dimensions of a vector index.
const DIMENSIONS_MAX: u32 = 4_096;
/// The configuration of `to_tsvector` without one, as in a Supabase project.
const DEFAULT_LANGUAGE: &str = "english";

/// Adds the search indexes to `plan`, in place of the notes that they have no equivalent.
pub(super) fn add_search_indexes(
    model: &DefinitionModel,
    tables: &BTreeSet<&ObjectKey>,
    plan: &mut ProjectPlan,
) {
    for (key, table) in tables.iter().filter_map(|key| model.tables.get_key_value(*key)) {
        let name = name_collection(key);
        let Some(collection) = plan.collections.iter_mut().find(|it| it.name == name) else {
            continue;
        };
        for index in table.indexes.iter().filter(|index| !index.is_unique) {
            let Some((kind, definition)) = describe_index(table, index, model.postgres_rules)
            else {
                continue;
            };
            collection.notes.retain(|note| note.subject != NoteSubject::Index(index.name.clone()));
            if collection.indexes.iter().all(|known| known[kind] != definition) {
                let is_taken = |name: &str| collection.indexes.iter().any(|it| it["name"] == name);
                let mut body = json!({ "name": free_name(&index.name, is_taken) });
                body[kind] = definition;
                collection.indexes.push(body);
            }
        }
    }
}

/// The member of a native index that makes it a search index, and its value.
fn describe_index(
    table: &ModelTable,
    index: &ModelIndex,
    has_postgres_rules: bool,
) -> Option<(&'static str, Value)> {
    let [key] = &index.keys[..] else { return None };
    let describe_text = |column: &ModelColumn, language: TextLanguage| {
        let analysis = if has_postgres_rules && find_type(column) == Some("tsvector") {
            TextAnalysis::load_for_vectors(language)
        } else {
            TextAnalysis::load(language, has_postgres_rules)
        };
        let fields = json!([{ "path": column.name, "weight": 1 }]);
        ("text", json!({ "fields": fields, "language": analysis.name() }))
    };
    match index.method.as_str() {
        "gin" | "gist" if key.is_expression => {
            let tokens = tokenize(&key.source);
            let column = table.find_column(find_searched_column(&tokens)?)?;
            let is_plain = column.name != "id" && table.primary_key != [column.name.as_str()];
            is_plain.then_some(describe_text(column, find_language(&tokens)?))
        }
        "gin" | "gist" => {
            let column = table.find_column(&key.source)?;
            let tokens = match &column.source {
                ValueSource::Generated(expression) => tokenize(expression),
                _ => Vec::new(),
            };
            (find_type(column)? == "tsvector")
                .then_some(describe_text(column, find_language(&tokens)?))
        }
        "hnsw" | "ivfflat" if !key.is_expression => {
            let column = table.find_column(&key.source)?;
            let modifier = find_type(column)?.strip_prefix("vector(")?.strip_suffix(')')?;
            let dimensions = modifier.parse::<u32>().ok().filter(|it| *it <= DIMENSIONS_MAX)?;
            let distance = match key.operator_class.as_str() {
                "vector_cosine_ops" => "cosine",
                "vector_ip_ops" => "product",
                "vector_l2_ops" | "" => "euclidean",
                _ => return None,
            };
            let path = &column.name;
            Some((
                "vector",
                json!({ "path": path, "dimensions": dimensions, "distance": distance }),
            ))
        }
        _ => None,
    }
}

fn find_type(column: &ModelColumn) -> Option<&str> {
    match &column.column_type.element {
        ElementType::BuiltIn(name) if !column.column_type.is_array => Some(name),
        _ => None,
    }
}

/// The column in `to_tsvector('language', column)`.
fn find_searched_column(tokens: &[SqlToken]) -> Option<&str> {
    let mut call = TokenCursor(tokens);
    while call.eat("(") {}
    call.qualified_name().filter(|function| function.name == "to_tsvector")?;
    match call.parenthesized()?.last()?.0 {
        [column] if call.0.iter().all(|token| token.is(")")) => column.name(),
        _ => None,
    }
}

/// The language of the first call of `to_tsvector`. `None` if text indexes do not have it.
fn find_language(tokens: &[SqlToken]) -> Option<TextLanguage> {
    let written = tokens.windows(3).find_map(|call| {
        let is_call = call[0].name() == Some("to_tsvector") && call[2].kind == TokenKind::Literal;
        is_call.then_some(call[2].text.as_str())
    });
    TextLanguage::from_name(written.unwrap_or(DEFAULT_LANGUAGE))
}
