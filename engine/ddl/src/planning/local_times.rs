//! Resolves the `timestamptz` literals of a definition in a connection's time zone. Definitions are
//! stored as SQL and read in UTC, so in Tokyo `'2026-01-02'` must become `'2026-01-01T15:00:00Z'`.
//!
//! Only the binder knows which strings are timestamps. It gets a draft of the statement in which
//! each candidate ends in a different number of spaces, so that equal strings can be told apart.

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_sql::names::{apply_edits, quote_string};
use aerodb_sql::{ExpressionContext, SessionZone, SqlResult, SqlType};

use super::stored_state::StoredState;
use super::{DefinitionError, StoredCatalog, run_guarded};
use crate::syntax::cursor::exceed;
use crate::syntax::tokens::{TokenKind, tokenize};

/// The maximum number of candidates in one statement.
const LOCAL_TIMES_MAX: usize = 1_000;

/// A string literal that can be read as a local time.
struct Candidate {
    bytes: Range<usize>,
    /// Its content in the draft.
    padded: String,
    /// Its content in UTC.
    resolved: String,
}

/// Rewrites one statement so that it means in UTC what it means in `zone`.
///
/// # Errors
/// If it has too many local times.
pub fn resolve_local_times(
    stored: &StoredCatalog,
    text: &str,
    zone: &SessionZone,
) -> SqlResult<String> {
    let mut candidates = Vec::new();
    for token in tokenize(text).iter().filter(|token| token.kind == TokenKind::Literal) {
        let Ok(resolved) = zone.resolve_literal(&token.text, &SqlType::TimestampTz) else {
            continue;
        };
        if resolved == token.text {
            continue;
        }
        if candidates.len() == LOCAL_TIMES_MAX {
            return Err(exceed("local_times_max", LOCAL_TIMES_MAX));
        }
        let padded = format!("{} {}", token.text.trim_end(), " ".repeat(candidates.len()));
        let resolved = resolved.into_owned();
        candidates.push(Candidate { bytes: token.offset..token.end, padded, resolved });
    }
    if candidates.is_empty() {
        return Ok(text.to_owned());
    }
    let edits = candidates.iter().map(|it| (it.bytes.clone(), quote_string(&it.padded)));
    let draft = apply_edits(text, edits.collect());
    // Planning reports the error of an invalid statement.
    let instants = run_guarded(|| list_instants(stored, &draft, &candidates)).unwrap_or_default();
    candidates.retain(|candidate| instants.contains(&candidate.padded));
    let edits = candidates.into_iter().map(|it| (it.bytes, quote_string(&it.resolved)));
    Ok(apply_edits(text, edits.collect()))
}

/// Applies `draft` to a copy of the definitions, and returns its `timestamptz` literals.
fn list_instants(
    stored: &StoredCatalog,
    draft: &str,
    candidates: &[Candidate],
) -> Result<BTreeSet<String>, DefinitionError> {
    let state = StoredState::load(stored)?;
    let mut reader = state.start_reader();
    reader.origin = Some(0);
    reader.apply(draft)?;
    reader.collect_routines();
    let (model, compiled) = reader.compile_model()?;
    let catalog = compiled.catalog();
    let has_padding = |source: &str| candidates.iter().any(|it| source.contains(&it.padded));
    let mut bindings = Vec::new();
    for definition in model.list_definitions(|_, source| has_padding(source)) {
        bindings.push(definition.bind(model, catalog));
    }
    for (key, table) in &model.tables {
        let Some(partitioning) = &table.partitioning else { continue };
        let context = ExpressionContext { table: Some(key.clone()), ..Default::default() };
        for bound in partitioning.added.iter().filter_map(|name| partitioning.bounds.get(name)) {
            for test in bound.render_tests(&partitioning.key) {
                bindings.push(catalog.bind_expression_names(&test, &context));
            }
        }
    }
    Ok(bindings.into_iter().flatten().flat_map(|names| names.instant_literals).collect())
}
