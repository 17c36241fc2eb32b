//! PostgreSQL's `tsvector` type: parsing, construction, concatenation, ordering and output.

use std::collections::BTreeMap;
use std::fmt::{self, Write};

use super::lexemes::{
    DEFAULT_WEIGHT, POSITION_MAX, analyze_text, each_lexeme, read_input_weight, read_literal,
};
use crate::text::{TextAnalysis, TextLanguage};

/// The maximum number of positions per lexeme.
const POSITIONS_MAX: usize = 256;
/// The maximum number of positions per lexeme in the result of `to_tsvector`.
pub(super) const ANALYZED_POSITIONS_MAX: usize = POSITIONS_MAX - 1;

/// Lexemes, each with its ascending positions, if any. A position has a weight from 0 (A) to 3 (D).
/// It is displayed in PostgreSQL's output format, such as `'cat':2A 'fat':1`.
#[derive(Debug, Default)]
pub struct TextVector(pub(super) BTreeMap<String, Vec<(i32, usize)>>);

/// Adds a position after all others, unless it repeats the last one or the list is full.
pub(super) fn push_position(list: &mut Vec<(i32, usize)>, added: (i32, usize), count_max: usize) {
    if list.len() < count_max && list.last().is_none_or(|last| last.0 != added.0) {
        list.push(added);
    }
}

impl TextVector {
    /// Reads a literal. `None` if it is malformed.
    pub fn parse(literal: &str) -> Option<Self> {
        let mut vector = Self::default();
        for entry in read_literal(literal, read_input_weight)? {
            vector.0.entry(entry.lexeme).or_default().extend(entry.positions);
        }
        Some(vector.normalize())
    }

    /// Reads a stored value, which is a literal or unanalyzed text. Text is analyzed in `language`.
    pub fn read_stored(language: TextLanguage, stored: &str) -> Self {
        let mut vector = Self::default();
        each_lexeme(&TextAnalysis::load_for_vectors(language), stored, &mut |lexeme, _, found| {
            vector.0.entry(lexeme.to_owned()).or_default().extend(found);
        });
        vector.normalize()
    }

    fn normalize(mut self) -> Self {
        for positions in self.0.values_mut() {
            // Of two equal positions, the one with the higher weight comes first and is kept.
            positions.sort_unstable();
            positions.dedup_by_key(|it| it.0);
            positions.truncate(POSITIONS_MAX);
        }
        self
    }

    /// `to_tsvector` of a string, or of the strings of a JSON value.
    pub fn analyze(language: TextLanguage, strings: &[&str]) -> Self {
        // Leave one position unused, so that a phrase cannot match across two strings.
        Self::analyze_with_gap(language, strings, 1)
    }

    /// The vector of `tsvector_update_trigger`, in which phrases continue across columns.
    pub fn analyze_columns(language: TextLanguage, strings: &[&str]) -> Self {
        Self::analyze_with_gap(language, strings, 0)
    }

    fn analyze_with_gap(language: TextLanguage, strings: &[&str], gap: i32) -> Self {
        let mut vector = Self::default();
        let mut offset = 0;
        for string in strings {
            let mut has_lexemes = false;
            let count = analyze_text(language, string, &mut |_, lexeme, position| {
                has_lexemes = true;
                let added = (POSITION_MAX.min(offset + position), DEFAULT_WEIGHT);
                push_position(vector.0.entry(lexeme).or_default(), added, ANALYZED_POSITIONS_MAX);
            });
            offset = POSITION_MAX.min(offset + count + gap * i32::from(has_lexemes));
        }
        vector
    }

    /// The operator `||`.
    #[must_use]
    pub fn concatenate(mut self, other: Self) -> Self {
        let offset = self.0.values().flatten().map(|it| it.0).max().unwrap_or(0);
        for (lexeme, positions) in other.0 {
            let list = self.0.entry(lexeme).or_default();
            for (position, weight) in positions {
                push_position(list, (POSITION_MAX.min(offset + position), weight), POSITIONS_MAX);
            }
        }
        self
    }

    /// The function `setweight`.
    #[must_use]
    pub fn with_weight(mut self, weight: usize) -> Self {
        self.0.values_mut().flatten().for_each(|it| it.1 = weight);
        self
    }

    /// Keeps the lexemes for which `edit` returns true. It can remove positions and change weights.
    pub fn retain(&mut self, mut edit: impl FnMut(&str, &mut Vec<(i32, usize)>) -> bool) {
        self.0.retain(|lexeme, positions| edit(lexeme, positions));
    }

    /// Each lexeme with its positions, in order.
    pub fn entries(&self) -> impl Iterator<Item = (&str, &[(i32, usize)])> {
        self.0.iter().map(|(lexeme, positions)| (lexeme.as_str(), positions.as_slice()))
    }

    /// Builds a key whose byte order is PostgreSQL's `tsvector` order: by storage size, then by the
    /// number of lexemes, and then lexeme by lexeme.
    pub fn build_sort_key(&self) -> Vec<u8> {
        let (mut size, mut entries) = (0_usize, Vec::new());
        for (lexeme, positions) in self.entries() {
            // PostgreSQL stores a 4-byte entry header (added below) and the lexeme. Positions
            // follow at an even offset, as a 2-byte count and 2 bytes each.
            size += lexeme.len();
            if !positions.is_empty() {
                size = size.next_multiple_of(2) + 2 + 2 * positions.len();
            }
            entries.push(u8::from(positions.is_empty()));
            entries.extend(lexeme.bytes().chain([0]));
            // Invert the bits of counts and positions, which PostgreSQL sorts in descending order.
            entries.extend((!(positions.len() as u16)).to_be_bytes());
            for &(position, weight) in positions {
                entries.extend((!(position as u16)).to_be_bytes());
                entries.push(weight as u8);
            }
        }
        let sizes = [size + 4 * self.0.len(), self.0.len()].map(|it| (it as u64).to_be_bytes());
        [sizes.as_flattened(), &entries].concat()
    }
}

/// Writes `lexeme` in quotes.
pub(super) fn write_lexeme(f: &mut fmt::Formatter<'_>, lexeme: &str) -> fmt::Result {
    f.write_char('\'')?;
    for character in lexeme.chars() {
        if matches!(character, '\\' | '\'') {
            f.write_char(character)?;
        }
        f.write_char(character)?;
    }
    f.write_char('\'')
}

impl fmt::Display for TextVector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (lexeme, positions)) in self.entries().enumerate() {
            f.write_str(if at == 0 { "" } else { " " })?;
            write_lexeme(f, lexeme)?;
            for (at, (position, weight)) in positions.iter().enumerate() {
                let separator = if at == 0 { ':' } else { ',' };
                write!(f, "{separator}{position}{}", ["A", "B", "C", ""][*weight])?;
            }
        }
        Ok(())
    }
}
