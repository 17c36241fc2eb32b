//! Translates `hnsw`, `ivfflat` and `gin` indexes into vector and text indexes.
//!
//! SQL and `/rest/v1` search a *lexeme index*, which has PostgreSQL's analysis.

use aerodb_engine::prepare::define_text_index;
use aerodb_engine::search::text::{TextAnalysis, TextLanguage};
use aerodb_proto::{Index, TextField, VectorIndex};
use aerodb_sql::CodeFacts;
use sqlparser::ast::Expr;

use super::native_table::TableTranslation;
use crate::model::plan::NoteSubject;
use crate::model::{ElementType, ModelColumn, ModelIndex, ModelTable, ValueSource};
use crate::translation::indexes::add_index;
use crate::translation::sql::{arguments, bare, name_of, parse_expression, parts_of};

/// The maximum number of dimensions of a vector index.
const DIMENSIONS_MAX: u32 = 4_096;
/// The language of a `to_tsvector` call that names none, as in a Supabase project.
const DEFAULT_LANGUAGE: &str = "english";

/// Adds the table's text and vector indexes. The translation of ordinary indexes has noted them as
/// unsupported, so those notes are removed.
pub(super) fn add_search_indexes(table: &ModelTable, translation: &mut TableTranslation) {
    for index in table.indexes.iter().filter(|index| !index.is_unique) {
        let Some(built) = describe_index(table, index) else { continue };
        translation.notes.retain(|note| note.subject != NoteSubject::Index(index.name.clone()));
        let indexes = &mut translation.native.indexes;

        // SQL indexes with the same definition share one native index.
        if indexes.iter().all(|known| known.text != built.text || known.vector != built.vector) {
            add_index(indexes, &index.name, built);
        }
    }
}

/// The native index for `gin (to_tsvector('english', body))`, for `gin` on a `tsvector` column, or
/// for `hnsw (embedding vector_cosine_ops)`. Returns `None` for other kinds of index.
fn describe_index(table: &ModelTable, index: &ModelIndex) -> Option<Index> {
    let [key] = &index.keys[..] else { return None };
    let describe_text = |column: &ModelColumn, language: TextLanguage| {
        let analysis = if find_type(column) == Some("tsvector") {
            TextAnalysis::load_for_vectors(language)
        } else {
            TextAnalysis::load(language, true)
        };
        let fields = vec![TextField { path: table.name_field(&column.name), weight: 1 }];
        let text = define_text_index(analysis.language(), analysis.version(), fields);
        Index { text: Some(text), ..Index::default() }
    };
    match index.method.as_str() {
        "gin" | "gist" if key.is_expression => {
            let expression = parse_expression(&key.source).ok()?;
            let column = table.find_column(&find_searched_column(&expression)?)?;
            // Skip the document ID, and any other column `id`.
            let is_plain = column.name != "id" && table.primary_key != [column.name.as_str()];
            is_plain.then_some(describe_text(column, find_language(&key.source)?))
        }
        "gin" | "gist" => {
            let column = table.find_column(&key.source)?;
            let expression = match &column.source {
                ValueSource::Generated(source) => source.as_str(),
                _ => "",
            };
            (find_type(column)? == "tsvector")
                .then_some(describe_text(column, find_language(expression)?))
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
            let vector = VectorIndex {
                path: table.name_field(&column.name),
                dimensions,
                distance: distance.to_owned(),
                ..VectorIndex::default()
            };
            Some(Index { vector: Some(vector), ..Index::default() })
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

/// The arguments, if `expression` is a call of `to_tsvector`.
fn read_conversion(expression: &Expr) -> Option<Vec<&Expr>> {
    let Expr::Function(call) = bare(expression) else { return None };
    if parts_of(&call.name).last()? == "to_tsvector" { arguments(call) } else { None }
}

/// The column in `to_tsvector('language', column)`.
fn find_searched_column(expression: &Expr) -> Option<String> {
    match read_conversion(expression)?.pop()? {
        Expr::Identifier(column) => Some(name_of(column)),
        _ => None,
    }
}

/// The first language that a call of `to_tsvector` names. `None` if text indexes do not have it.
/// Released versions built their indexes by this rule, so it must not change.
fn find_language(source: &str) -> Option<TextLanguage> {
    let written = CodeFacts::of_expression(source).search_configuration;
    TextLanguage::from_name(written.as_deref().unwrap_or(DEFAULT_LANGUAGE))
}
