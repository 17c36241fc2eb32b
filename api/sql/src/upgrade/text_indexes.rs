//! Keeps the text searches of SQL and `/rest/v1` indexed after the upgrade to feature level 10.
//!
//! Without `aerodb.postgres_rules`, earlier releases searched with the analysis of the document
//! API. Searches now need a *lexeme index*, which has PostgreSQL's analysis.

use aerodb_engine::index::name_analysis;
use aerodb_engine::prepare::define_text_index;
use aerodb_engine::search::text::{TextAnalysis, TextLanguage, TokenizerVersion};
use aerodb_proto::catalog_change::Change;
use aerodb_proto::{
    Collection, CreateIndex, Index, IndexState, NativeTable, REPLACES_BY_NAME, REPLACES_LATER,
    TextField, TextIndex,
};

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::routes::admin::sql::upgrade::text_indexes";

/// Changes the text indexes in `derived` into those that an earlier release has built on `live`.
pub(super) fn restore_earlier_forms(derived: &mut Vec<Index>, live: &Collection) {
    derived.retain_mut(|index| {
        let Some(text) = &mut index.text else { return true };
        let built = live.indexes.iter().find(|it| it.name == index.name);
        let Some(built) = built.and_then(|it| it.text.as_ref()) else { return false };
        if name_analysis(built) != name_analysis(text) {
            text.clone_from(built);
        }
        true
    });
}

/// The builds that `live` needs besides those of its new `translation`.
pub(super) fn list_extra_builds(live: &Collection, translation: &NativeTable) -> Vec<Change> {
    let mut builds: Vec<Index> = Vec::new();
    for index in
        live.indexes.iter().filter(|it| it.state() != IndexState::Failed && !it.is_staged())
    {
        let Some(text) = &index.text else { continue };
        let Some(analysis) = TextAnalysis::from_name(&name_analysis(text)) else { continue };
        if analysis.is_postgres() {
            // Earlier releases had other stems for Finnish, and refused to search them.
            if analysis.language() == TextLanguage::Finnish {
                let name = index.name.clone();
                builds.push(Index { name, replaces: REPLACES_BY_NAME, ..Index::default() });
            }
        } else if translation.indexes.iter().all(|derived| derived.name != index.name) {
            // This index was created without SQL, so the translation has no lexeme index for it.
            for (position, field) in text.fields.iter().enumerate() {
                let text = define_lexeme_index(live, &field.path, analysis.language());
                let mut known = live.indexes.iter().chain(&translation.indexes).chain(&builds);
                if text.is_some() && known.all(|it| it.text != text) {
                    let name = format!("lexemes_{}_{position}", index.id);
                    let filter = index.filter.clone();
                    builds.push(Index { name, text, filter, ..Index::default() });
                }
            }
        }
    }
    let create = |index: Index| {
        Change::CreateIndex(CreateIndex { collection: live.name.clone(), index: Some(index) })
    };
    builds.into_iter().map(create).collect()
}

/// Stages the text indexes that `changes` would drop and create again, so that the old ones serve
/// native searches during the build. Applying `changes` afterwards adopts the staged indexes.
pub(super) fn list_staged_builds(live: &Collection, changes: &[Change]) -> Vec<Change> {
    let mut builds = Vec::new();
    for change in changes {
        if let Change::CreateIndex(CreateIndex { index: Some(index), .. }) = change
            && index.text.is_some()
            && live.indexes.iter().any(|it| it.name == index.name)
            && !live.indexes.iter().any(|it| it.name == index.name && it.is_staged())
        {
            let index = Some(Index { replaces: REPLACES_LATER, ..index.clone() });
            builds.push(Change::CreateIndex(CreateIndex { collection: live.name.clone(), index }));
        }
    }
    builds
}

/// Whether a staged index of `live` is still being built.
pub(super) fn has_staged_build(live: &Collection) -> bool {
    live.indexes.iter().any(|it| it.is_staged() && it.state() == IndexState::Building)
}

/// Logs each column of `table` that has a text index but no lexeme index. The upgrade builds none
/// for a table that has reached the limit of indexes.
pub(super) fn log_missing_indexes(table: &Collection) {
    let indexes: Vec<&TextIndex> = table.indexes.iter().filter_map(|it| it.text.as_ref()).collect();
    for index in &indexes {
        let Some(analysis) = TextAnalysis::from_name(&name_analysis(index)) else { continue };
        if analysis.is_postgres() {
            continue;
        }
        for field in &index.fields {
            if let Some(needed) = define_lexeme_index(table, &field.path, analysis.language())
                && !indexes.contains(&&needed)
            {
                tracing::warn!(
                    target: LOG_TARGET,
                    event = "sql_text_index_missing",
                    collection = table.name.as_str(),
                    column = field.path.as_str(),
                    "SQL and REST text searches of this column scan the table; check whether it \
                     has reached the limit of indexes"
                );
            }
        }
    }
}

/// The lexeme index on the field at `path`, if that is a column.
fn define_lexeme_index(
    table: &Collection,
    path: &str,
    language: TextLanguage,
) -> Option<TextIndex> {
    let column = table.sql_table.as_ref()?.columns.iter().find(|column| column.name == path)?;
    let version = if column.sql_type == "tsvector" {
        TokenizerVersion::PostgresVector
    } else {
        TokenizerVersion::Postgres
    };
    Some(define_text_index(language, version, vec![TextField { path: path.to_owned(), weight: 1 }]))
}
