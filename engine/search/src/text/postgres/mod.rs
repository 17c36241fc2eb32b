//! The tokenizer version that reproduces the built-in text search configurations of PostgreSQL 15
//! with a UTF-8 locale.
//!
//! `tokens` splits a string, `dictionary` turns a token into a lexeme, `lexemes` finds those of a
//! value, `vector` is `tsvector`, `query` parses the four query syntaxes, `query_value` is
//! `tsquery`, and `matching` is `@@`. `ranking` and `headline` present the matches.

mod dictionary;
mod finnish;
mod headline;
mod lexemes;
mod matching;
mod query;
mod query_value;
mod quicksort;
mod ranking;
mod rewriting;
mod stop_words;
#[cfg(test)]
mod tests;
mod tokens;
mod vector;

pub use headline::HeadlineOptions;
pub(super) use lexemes::each_lexeme;
pub use lexemes::{WEIGHT_MARKS, is_source_text};
pub use query::Connective;
pub(super) use query::{DEPTH_MAX, DISTANCE_MAX, QUERY_NODES_MAX, QueryNode};
pub use query_value::{QueryItem, TextQuery};
pub use ranking::RankOptions;
pub use vector::TextVector;

use super::analysis::{Word, WordKind};
use crate::unicode17;

/// Receives the work of a computation in small units, and returns an error to abort it.
pub type WorkCharge<'c, E> = &'c mut dyn FnMut(usize) -> Result<(), E>;

/// An index term is a lexeme truncated to this many characters.
const TERM_CHARS_MAX: usize = 64;

/// Converts a lexeme to the [`Word`] that indexes, ranking and excerpts use. `form` is the token as
/// it appears in the text.
pub(super) fn convert_to_word(form: &str, lexeme: &str) -> Word {
    let (form, stem) =
        (unicode17::lowercase_text(form), lexeme.chars().take(TERM_CHARS_MAX).collect());
    Word { kind: WordKind::Single, form, stem, plain_stem: None, joined: Vec::new() }
}
