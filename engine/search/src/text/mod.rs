//! Full-text search: tokenization, query parsing and matching, index terms and relevance.
//!
//! Index entries are derived from [`TextAnalysis`], and the entries to remove are recomputed when a
//! document changes. The terms of a text must therefore never change: a new rule requires a new
//! [`TokenizerVersion`].

mod accents;
mod analysis;
mod excerpt;
mod expression;
mod fold;
mod language;
mod matching;
mod phrase;
mod postgres;
mod postings;
mod prefilter;
mod punctuation;
mod relevance;
mod search;
mod spelling;
mod stop_words;
mod term;
mod version;

pub use analysis::{TextAnalysis, Word, WordKind};
pub use language::TextLanguage;
pub use postgres::{
    Connective, HeadlineOptions, QueryItem, RankOptions, TextQuery, TextVector, WEIGHT_MARKS,
    WorkCharge, is_source_text,
};
pub use postings::{BlockSummary, PostingCursor, PostingList};
pub use relevance::{RelevanceScale, WeightSet, WordScores, WordWeight};
pub use search::{SEARCH_BYTES_MAX, SEARCH_WORDS_MAX, SearchError, SearchSyntax, TextSearch};
pub use spelling::{TypedWord, list_single_edits};
pub use term::{TermGroup, TermRange};
pub use version::TokenizerVersion;
