//! Resolves the `timestamptz` literals of a definition in a connection's time zone. Definitions are
//! stored as SQL and read in UTC, so in Tokyo `'2026-01-02'` must become `'2026-01-01T15:00:00Z'`.
//!
//! Only the binder knows which strings are timestamps. It gets a draft of the statement in which
//! each candidate ends in a different number of spaces, so that equal strings can be told apart.

use std::collections::BTreeMap;
use std::ops::Range;

use aerodb_sql::catalog::names::{apply_edits, quote_string};
use aerodb_sql::{ExpressionContext, SessionZone, SqlResult, SqlType, StructuredType};

use super::reader::DefinitionReader;
use crate::rendering::partitions::render_tests;
use crate::syntax::cursor::exceed;
use crate::syntax::tokens::{TokenKind, tokenize};

/// The maximum number of candidates in one statement.
const LOCAL_TIMES_MAX: usize = 1_000;

/// A string literal that can be read as a local time, or as an array, range or row with one.
struct LocalTimeLiteral {
    bytes: Range<usize>,
    /// Its content in the draft.
    padded: String,
}

fn has_local_time(literal: &str, zone: &SessionZone) -> bool {
    let zoned_time = SqlType::Structured(StructuredType::TimeTz);
    let is_local = |text: &str| {
        let changes =
            |target: SqlType| zone.resolve_literal(text, &target).is_ok_and(|it| it != text);
        changes(SqlType::TimestampTz)
            || changes(SqlType::Interval)
            || !zone.resolve_literal(text, &zoned_time).is_ok_and(|resolved| resolved == text)
    };
    if literal.trim_start().starts_with(['{', '[', '(']) {
        literal.split(['{', '[', '(', ',', '"', '\\', ')', ']', '}']).any(is_local)
    } else {
        is_local(literal)
    }
}

impl DefinitionReader {
    /// Rewrites the next statement so that it means in UTC what it means in the session's zone.
    pub(crate) fn resolve_local_times(&mut self, text: &str) -> SqlResult<String> {
        if !self.zone.changes_input() {
            return Ok(text.to_owned());
        }
        let mut candidates = Vec::new();
        for token in tokenize(text).iter().filter(|token| token.kind == TokenKind::Literal) {
            if !has_local_time(&token.text, &self.zone) {
                continue;
            }
            if candidates.len() == LOCAL_TIMES_MAX {
                return Err(exceed("local_times_max", LOCAL_TIMES_MAX));
            }
            let padded = format!("{} {}", token.text.trim_end(), " ".repeat(candidates.len()));
            candidates.push(LocalTimeLiteral { bytes: token.offset..token.end, padded });
        }
        if candidates.is_empty() {
            return Ok(text.to_owned());
        }
        self.spend(self.measure_model())?;
        let padding = candidates.iter().map(|it| (it.bytes.clone(), quote_string(&it.padded)));
        let draft = apply_edits(text, padding.collect());
        // Planning reports the error of an invalid statement.
        let types = list_instants(self.clone(), &draft, &candidates).unwrap_or_default();
        let mut edits = Vec::new();
        for LocalTimeLiteral { bytes, padded } in candidates {
            let Some(literal_type) = types.get(&padded) else { continue };
            let resolved = self.zone.resolve_literal(padded.trim_end(), literal_type)?;
            edits.push((bytes, quote_string(&resolved)));
        }
        Ok(apply_edits(text, edits))
    }
}

/// Applies `draft`, and returns the types of its literals that can depend on the time zone.
fn list_instants(
    mut reader: DefinitionReader,
    draft: &str,
    candidates: &[LocalTimeLiteral],
) -> SqlResult<BTreeMap<String, SqlType>> {
    reader.apply(draft)?;
    reader.collect_routines();
    let (model, compiled) = reader.compile_model()?;
    let catalog = compiled.catalog();
    let has_padding = |source: &str| candidates.iter().any(|it| source.contains(&it.padded));
    let mut bindings = Vec::new();
    for definition in model.list_definitions(|_, source| has_padding(source)) {
        bindings.push(definition.bind(model, catalog));
    }
    for table in model.tables().values().filter(|it| it.origin.is_some()) {
        let Some((link, (key, parent))) = table.partition_of.as_ref().zip(model.find_parent(table))
        else {
            continue;
        };
        let Some(partitioning) = &parent.partitioning else { continue };
        let context = ExpressionContext { table: Some(key.clone()), ..Default::default() };
        for test in render_tests(&link.bound, &partitioning.key).iter().filter(|it| has_padding(it))
        {
            bindings.push(catalog.bind_expression_names(test, &context));
        }
    }
    Ok(bindings.into_iter().flatten().flat_map(|names| names.instant_literals).collect())
}
