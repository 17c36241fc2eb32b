//! Serves PostgreSQL's text searches while a table of feature level 9 is being upgraded.
//!
//! They need a *lexeme index*, which the upgrade builds. The table's native text index cannot
//! supply their candidates, because it can lack any lexeme: it reads `1.5kg` as `1` and `5kg`, and
//! PostgreSQL as `1.5` and `kg`.
//!
//! Until the build ends, a search that the native index used to serve is an *interim search*. It
//! scans the table, but keeps the limits of an indexed search: `full_scans: false` allows it, and
//! SQL is charged only for its matches.

use aerodb_proto::{Collection, Index, IndexState};
use aerodb_search::text::{TextLanguage, TextSearch};

use super::{FieldTest, Filter, FilterCondition};
use crate::document::index::analysis;

/// The language of the native index on `field`, if `search` is an interim search.
pub(crate) fn find_interim_language(
    collection: &Collection,
    field: &str,
    search: &TextSearch,
) -> Option<TextLanguage> {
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
    let native = native_indexes
        .into_iter()
        .filter(|index| is_outdated || index.ready_revision < build_revision)
        .filter_map(|index| analysis(index.text.as_ref()?).ok())
        .find(|found| !found.is_postgres())?;
    Some(native.language())
}

impl Filter {
    /// Whether it has an interim search that is not negated.
    pub(crate) fn has_interim_search(&self) -> bool {
        self.conditions.iter().any(|condition| match condition {
            FilterCondition::And(filters) | FilterCondition::Or(filters) => {
                filters.iter().any(Filter::has_interim_search)
            }
            FilterCondition::Field { tests, .. } => {
                tests.iter().any(|test| matches!(test, FieldTest::Text(test) if test.is_interim))
            }
            _ => false,
        })
    }
}
