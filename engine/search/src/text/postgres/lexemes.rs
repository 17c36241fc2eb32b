//! Finds the lexemes of plain text and of a stored `tsvector`, with their positions and weights.
//!
//! A *lexeme* is a normalized word, such as `cat` for `Cats`. Its *position* is the number of its
//! token, counted from 1. A `tsvector` is stored in one of two formats:
//!
//! - A *literal* is PostgreSQL's output format, which lists the lexemes and their positions.
//! - *Source text* is the unanalyzed input, with one line for each concatenated part. A line can
//!   start with one of [`WEIGHT_MARKS`]. Releases before 0.3.0 stored such values, which
//!   are tokenized when they are read.

use std::ops::Range;

use super::dictionary::find_lexeme;
use super::query::read_operand;
use super::tokens::{each_token, is_space};
use crate::text::{TextAnalysis, TextLanguage, TokenizerVersion};

/// The characters that give a line of source text the weight A, B, C or D.
pub const WEIGHT_MARKS: [char; 4] = ['\u{1}', '\u{2}', '\u{3}', '\u{4}'];
/// The weight D. Weights are numbered from 0 (A) to 3 (D), like [`WEIGHT_MARKS`].
pub(super) const DEFAULT_WEIGHT: usize = 3;
/// The maximum length of a token. Longer tokens are ignored, as in PostgreSQL.
pub(super) const TOKEN_BYTES_MAX: usize = 2_046;
/// The largest position. Higher positions are clamped to it, as in PostgreSQL.
pub(super) const POSITION_MAX: i32 = 16_383;

/// Receives a lexeme, its byte range in the input, and its `(position, weight)` pairs.
type LexemeVisitor<'v> = dyn FnMut(&str, Range<usize>, &[(i32, usize)]) + 'v;

/// A lexeme of a `tsvector` literal.
pub(super) struct LiteralEntry {
    pub(super) lexeme: String,
    range: Range<usize>,
    /// Each position with its weight.
    pub(super) positions: Vec<(i32, usize)>,
}

/// Consumes the weight after a position of a stored value. Index terms depend on what it leaves for
/// the next lexeme, so it must not become as strict as [`read_input_weight`].
fn read_stored_weight(rest: &mut &str) -> Option<usize> {
    let weight = rest.chars().next().and_then(|it| "ABCD".find(it.to_ascii_uppercase()));
    *rest = &rest[usize::from(weight.is_some())..];
    Some(weight.unwrap_or(DEFAULT_WEIGHT))
}

/// Consumes the weight after a position as PostgreSQL does: `*` is A, and D can be overridden.
pub(super) fn read_input_weight(rest: &mut &str) -> Option<usize> {
    let end = rest.find(|it| it == ',' || is_space(it)).unwrap_or(rest.len());
    let (labels, after) = rest.split_at(end);
    *rest = after;
    let mut weight = DEFAULT_WEIGHT;
    for label in labels.chars().filter(|it| !it.is_ascii_digit()) {
        if weight != DEFAULT_WEIGHT {
            return None;
        }
        weight = if label == '*' { 0 } else { "ABCD".find(label.to_ascii_uppercase())? };
    }
    Some(weight)
}

/// Parses a literal such as `'cat':2A 'fat':1`. Returns `None` if it is malformed.
pub(super) fn read_literal(
    literal: &str,
    read_weight: fn(&mut &str) -> Option<usize>,
) -> Option<Vec<LiteralEntry>> {
    let (mut entries, mut rest) = (Vec::new(), literal.trim_start_matches(is_space));
    while !rest.is_empty() {
        let (start, mut positions) = (literal.len() - rest.len(), Vec::new());
        let lexeme = read_operand(&mut rest, |_| false).filter(|it| it.len() <= TOKEN_BYTES_MAX)?;
        let range = start..literal.len() - rest.len();
        // Parse the optional position list, such as `:2A,5`. Position 0 is invalid.
        while let Some(number) = rest.strip_prefix(if positions.is_empty() { ':' } else { ',' }) {
            rest = number.trim_start_matches(|it: char| it.is_ascii_digit());
            let position: i32 = number[..number.len() - rest.len()].parse().ok()?;
            let weight = read_weight(&mut rest)?;
            let position = Some(position.min(POSITION_MAX)).filter(|it| *it > 0)?;
            positions.push((position, weight));
        }
        entries.push(LiteralEntry { lexeme, range, positions });
        rest = rest.trim_start_matches(is_space);
    }
    Some(entries)
}

/// Calls `visit` with the range, the lexeme and the position of each token of plain text that is
/// not a stop word. Returns the number of positions.
pub(super) fn analyze_text(
    language: TextLanguage,
    text: &str,
    visit: &mut dyn FnMut(Range<usize>, String, i32),
) -> i32 {
    let mut position = 0;
    each_token(text, &mut |range, kind| {
        if kind.has_position() && range.len() <= TOKEN_BYTES_MAX {
            position = POSITION_MAX.min(position + 1);
            if let Some(lexeme) = find_lexeme(language, &text[range.clone()], kind) {
                visit(range, lexeme, position);
            }
        }
    });
    position
}

/// Whether a stored `tsvector` is source text (unanalyzed lines) rather than a literal. A literal
/// has line breaks only inside its quoted lexemes.
pub fn is_source_text(stored: &str) -> bool {
    stored.ends_with('\n') || (!stored.starts_with('\'') && stored.contains('\n'))
}

/// Calls `visit` with each lexeme of `value`. If the tokenizer version of `analysis` is
/// `PostgresVector`, `value` is a stored `tsvector` in either format. Otherwise it is plain text.
pub(in crate::text) fn each_lexeme(
    analysis: &TextAnalysis,
    value: &str,
    visit: &mut LexemeVisitor<'_>,
) {
    if analysis.version() != TokenizerVersion::PostgresVector {
        analyze_text(analysis.language(), value, &mut |range, lexeme, position| {
            visit(&lexeme, range, &[(position, DEFAULT_WEIGHT)]);
        });
    } else if let Some(entries) =
        (!is_source_text(value)).then(|| read_literal(value, read_stored_weight)).flatten()
    {
        entries.into_iter().for_each(|it| visit(&it.lexeme, it.range, &it.positions));
    } else {
        each_source_lexeme(analysis.language(), value, visit);
    }
}

/// Tokenizes [source text](is_source_text). Positions continue from one line to the next.
fn each_source_lexeme(language: TextLanguage, source: &str, visit: &mut LexemeVisitor<'_>) {
    let (mut start, mut last_position) = (0, 0);
    for line in source.split('\n') {
        let weight = WEIGHT_MARKS.iter().position(|mark| line.starts_with(*mark));
        let offset = last_position;
        analyze_text(language, line, &mut |range, lexeme, position| {
            last_position = POSITION_MAX.min(offset + position);
            let positions = [(last_position, weight.unwrap_or(DEFAULT_WEIGHT))];
            visit(&lexeme, start + range.start..start + range.end, &positions);
        });
        start += line.len() + 1;
    }
}
