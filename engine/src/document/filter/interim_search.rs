//! Keeps PostgreSQL's text searches indexed while a table of feature level 9 is being upgraded.
//!
//! They need a *lexeme index*, which the upgrade builds. Until it is ready, the table's native text
//! index is their *interim index*: it supplies candidates, and the search itself rechecks them.

use std::sync::Arc;

use aerodb_proto::{Collection, Index, IndexState};
use aerodb_search::text::{
    SearchSyntax, TermGroup, TermRange, TextAnalysis, TextLanguage, TextSearch,
};

use crate::document::index::analysis;

/// The search for candidates in the interim index on `field`, if `search` needs and has one.
pub(crate) fn plan_interim_search(
    collection: &Collection,
    field: &str,
    search: &TextSearch,
) -> Option<TextSearch> {
    let is_outdated = collection.sql_table.as_ref()?.translation.is_none();
    let wanted = search.analysis();
    if !wanted.is_postgres() {
        return None;
    }
    let mut native_indexes: Vec<&Index> = Vec::new();
    let mut build_revision = 0;
    for index in &collection.indexes {
        let Some(text) = &index.text else { continue };
        if text.fields.iter().all(|indexed| indexed.path != field) {
            continue;
        }
        let has_lexemes = text.analysis_version == wanted.version().number();
        let has_language = text.language == wanted.language().name();
        // As with a lexeme index, a `tsvector` of a known language accepts queries in any other.
        let accepts_any = wanted.is_for_vectors() && text.language != TextLanguage::English.name();
        match index.state() {
            IndexState::Ready if has_lexemes && has_language && !index.is_staged() => return None,
            IndexState::Ready if has_language || accepts_any => native_indexes.push(index),
            IndexState::Building if has_lexemes => build_revision = index.created_revision,
            _ => {}
        }
    }
    // This release creates both indexes together, so only an older one is ready before the build.
    let interim = native_indexes
        .into_iter()
        .filter(|index| is_outdated || index.ready_revision < build_revision)
        .filter_map(|index| analysis(index.text.as_ref()?).ok())
        .find(|found| !found.is_postgres())?;
    convert_to_prefixes(search, interim)
}

/// Looks up the required lexemes as prefixes, because stemming a lexeme again can shorten it. That
/// also finds the `tsvector` values that hold lexemes instead of source text.
fn convert_to_prefixes(search: &TextSearch, native: TextAnalysis) -> Option<TextSearch> {
    let groups: Vec<String> = search.groups().iter().map(render_group).collect();
    TextSearch::new(&groups.join(" & "), SearchSyntax::Expression, Arc::new(native)).ok()
}

fn render_group(group: &TermGroup) -> String {
    let mut prefixes = Vec::new();
    for range in &group.ranges {
        let (TermRange::Exact(lexeme) | TermRange::Beginning(lexeme)) = range;
        prefixes.push(format!("'{}':*", lexeme.replace(['\'', '\\'], " ")));
    }
    format!("({})", prefixes.join(" | "))
}
