//! The lexemes of a string, with their positions and weights.
//!
//! SQL has no separate type for a `tsvector`, so a string is read as one of three forms:
//!
//! - What [`build_vector`] returns, or a concatenation of such values: source text in lines, each
//!   after an optional weight mark and a mark for its language.
//! - PostgreSQL's output format, such as `'cat':2A 'fat':1`, which imported rows have.
//! - Plain text.

use std::collections::BTreeMap;
use std::ops::Range;

use super::dictionary::find_lexeme;
use super::query::read_operand;
use super::tokens::{each_token, is_space};
use crate::text::TextLanguage;

/// The characters that give a line the weight A, B, C or D.
pub const WEIGHT_MARKS: [char; 4] = ['\u{1}', '\u{2}', '\u{3}', '\u{4}'];
/// The weight D, as an index into [`WEIGHT_MARKS`].
const DEFAULT_WEIGHT: usize = 3;
/// Precedes the code of a line's language.
const LANGUAGE_MARK: char = '\u{5}';
/// The code of the first of [`TextLanguage::ALL`]. The codes are control characters, which the
/// other tokenizers ignore.
const FIRST_LANGUAGE_CODE: u8 = 0x86;
/// Separates the strings of a JSON value, between which PostgreSQL leaves one position free.
const STRING_SEPARATOR: char = '\u{1f}';
/// PostgreSQL ignores a longer token.
const TOKEN_BYTES_MAX: usize = 2_046;
/// PostgreSQL gives all later lexemes this position.
const POSITION_MAX: i32 = 16_383;

/// One occurrence of a lexeme in text, or its entry in a literal.
pub(in crate::text) struct LexemeUse<'a> {
    pub(in crate::text) lexeme: &'a str,
    /// Where it is written, in bytes.
    pub(in crate::text) range: Range<usize>,
    /// Each position, from 1, with its weight as an index into [`WEIGHT_MARKS`]. A literal can omit
    /// them.
    pub(super) positions: &'a [(i32, usize)],
    /// The last position of the vectors that were concatenated before its own.
    pub(super) offset: i32,
}

/// The value of `to_tsvector` for a string, or for the strings of a JSON value.
pub fn build_vector<'a>(language: TextLanguage, strings: impl Iterator<Item = &'a str>) -> String {
    let code = char::from(FIRST_LANGUAGE_CODE + language as u8);
    let mut vector = String::from_iter([LANGUAGE_MARK, code]);
    for (at, string) in strings.enumerate() {
        vector.extend((at > 0).then_some(STRING_SEPARATOR));
        vector.extend(string.chars().map(|it| match it {
            _ if !it.is_control() => it,
            _ if is_space(it) => ' ',
            // Like other control characters, this is neither a space nor part of a token.
            _ => '\u{7f}',
        }));
    }
    vector + "\n"
}

/// Whether `value` is a `tsvector` rather than plain text.
pub fn is_vector(value: &str) -> bool {
    has_marks(value) || read_output_format(value).is_some()
}

fn has_marks(value: &str) -> bool {
    value.split('\n').any(|line| line.starts_with(WEIGHT_MARKS))
        || find_language_mark(value).is_some()
}

/// The bytes of the first language mark, and its language.
fn find_language_mark(text: &str) -> Option<(Range<usize>, TextLanguage)> {
    let at = text.find(LANGUAGE_MARK)?;
    let code = text[at + 1..].chars().next()?;
    let language = usize::from(u8::try_from(code).ok()?.checked_sub(FIRST_LANGUAGE_CODE)?);
    Some((at..at + 1 + code.len_utf8(), *TextLanguage::ALL.get(language)?))
}

/// A lexeme of a `tsvector` literal.
struct LiteralEntry {
    lexeme: String,
    range: Range<usize>,
    /// Each position with its weight.
    positions: Vec<(i32, usize)>,
}

fn read_literal(literal: &str) -> Option<Vec<LiteralEntry>> {
    let (mut entries, mut rest) = (Vec::new(), literal.trim_start_matches(is_space));
    while !rest.is_empty() {
        let (start, mut positions) = (literal.len() - rest.len(), Vec::new());
        let lexeme = read_operand(&mut rest, |_| false).filter(|it| it.len() <= TOKEN_BYTES_MAX)?;
        let range = start..literal.len() - rest.len();
        while let Some(number) = rest.strip_prefix(if positions.is_empty() { ':' } else { ',' }) {
            rest = number.trim_start_matches(|it: char| it.is_ascii_digit());
            let position: i32 = number[..number.len() - rest.len()].parse().ok()?;
            let weight = rest.chars().next().and_then(|it| "ABCD".find(it.to_ascii_uppercase()));
            rest = &rest[usize::from(weight.is_some())..];
            let position = Some(position.min(POSITION_MAX)).filter(|it| *it > 0)?;
            positions.push((position, weight.unwrap_or(DEFAULT_WEIGHT)));
        }
        entries.push(LiteralEntry { lexeme, range, positions });
        rest = rest.trim_start_matches(is_space);
    }
    Some(entries)
}

/// The entries of `value`, if PostgreSQL could have printed it and it is not just quoted text.
fn read_output_format(value: &str) -> Option<Vec<LiteralEntry>> {
    let entries = value.trim_start().starts_with('\'').then(|| read_literal(value))??;
    let is_quoted = entries.iter().all(|it| value[it.range.start..].starts_with('\''));
    let has_positions = entries.iter().any(|it| !it.positions.is_empty());
    let is_list = entries.len() > 1 && entries.is_sorted_by(|a, b| a.lexeme < b.lexeme);
    (is_quoted && (has_positions || is_list)).then_some(entries)
}

/// A `tsvector` literal in PostgreSQL's output format, or `None` if it is malformed.
pub fn format_vector_literal(literal: &str) -> Option<String> {
    let mut lexemes: BTreeMap<String, BTreeMap<i32, usize>> = BTreeMap::new();
    for entry in read_literal(literal)? {
        let known = lexemes.entry(entry.lexeme).or_default();
        for (position, weight) in entry.positions {
            known.entry(position).and_modify(|it| *it = weight.min(*it)).or_insert(weight);
        }
    }
    let format_entry = |(lexeme, positions): (String, BTreeMap<i32, usize>)| {
        let mut entry = format!("'{}'", lexeme.replace('\\', "\\\\").replace('\'', "''"));
        for (at, (position, weight)) in positions.into_iter().enumerate() {
            let (separator, label) = (if at == 0 { ':' } else { ',' }, ["A", "B", "C", ""][weight]);
            entry += &format!("{separator}{position}{label}");
        }
        entry
    };
    Some(lexemes.into_iter().map(format_entry).collect::<Vec<_>>().join(" "))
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
        if range.len() <= TOKEN_BYTES_MAX {
            position = POSITION_MAX.min(position + 1);
            if let Some(lexeme) = find_lexeme(language, &text[range.clone()], kind) {
                visit(range, lexeme, position);
            }
        }
    });
    position
}

/// Calls `visit` with each lexeme of `value`. `language` applies to text that has no mark.
pub(in crate::text) fn each_lexeme(
    language: TextLanguage,
    value: &str,
    visit: &mut dyn FnMut(LexemeUse<'_>),
) {
    let mut reader = VectorReader { value, visit, weight: None, last_position: 0 };
    if !has_marks(value) {
        return reader.read_unmarked(language, 0..value.len());
    }
    let mut start = 0;
    for line in value.split('\n') {
        let (mark, end) = (find_language_mark(line), start + line.len());
        let head = &line[..mark.as_ref().map_or(line.len(), |(mark, _)| mark.start)];
        let find_weight = |it: Option<char>| WEIGHT_MARKS.iter().position(|mark| Some(*mark) == it);
        // The head is a value without a line break that was concatenated before the marked one.
        let (first, last) = (find_weight(head.chars().next()), find_weight(head.chars().last()));
        let from = usize::from(first.is_some());
        reader.weight = first;
        let to = (head.len() - usize::from(last.is_some())).max(from);
        reader.read_unmarked(language, start + from..start + to);
        if let Some((mark, language)) = mark {
            reader.weight = last.or(first);
            reader.read_text(language, start + mark.end..end, true);
        }
        start = end + 1;
    }
}

/// Reads the vectors that were concatenated into `value`.
struct VectorReader<'a> {
    value: &'a str,
    visit: &'a mut dyn FnMut(LexemeUse<'_>),
    /// The weight that `setweight` has given the current vector.
    weight: Option<usize>,
    last_position: i32,
}

impl VectorReader<'_> {
    fn emit(
        &mut self,
        lexeme: &str,
        range: Range<usize>,
        offset: i32,
        positions: &mut [(i32, usize)],
    ) {
        for (position, weight) in positions.iter_mut() {
            *position = POSITION_MAX.min(offset + *position);
            *weight = self.weight.unwrap_or(*weight);
            self.last_position = self.last_position.max(*position);
        }
        (self.visit)(LexemeUse { lexeme, range, positions, offset });
    }

    fn read_unmarked(&mut self, language: TextLanguage, part: Range<usize>) {
        let Some(entries) = read_output_format(&self.value[part.clone()]) else {
            return self.read_text(language, part, false);
        };
        let mut offset = self.last_position;
        for LiteralEntry { lexeme, range, mut positions } in entries {
            let range = part.start + range.start..part.start + range.end;
            // Only concatenation leaves no space between entries.
            if !self.value[..range.start].ends_with(is_space) {
                offset = self.last_position;
            }
            self.emit(&lexeme, range, offset, &mut positions);
        }
    }

    fn read_text(&mut self, language: TextLanguage, part: Range<usize>, is_marked: bool) {
        let (value, offset) = (self.value, self.last_position);
        let (mut start, mut before) = (part.start, 0);
        for string in value[part].split(|it| is_marked && it == STRING_SEPARATOR) {
            let mut has_lexemes = false;
            let count = analyze_text(language, string, &mut |range, lexeme, position| {
                has_lexemes = true;
                let range = start + range.start..start + range.end;
                self.emit(&lexeme, range, offset, &mut [(before + position, DEFAULT_WEIGHT)]);
            });
            before = POSITION_MAX.min(before + count + i32::from(has_lexemes));
            start += string.len() + 1;
        }
    }
}
