//! Converts a native search ([`TextSearch`], AeroDB's own full-text query) into a `tsvector` and a
//! `tsquery`, so that `ts_rank` and `ts_rank_cd` can score its results.

use std::sync::Arc;

use super::lexemes::{DEFAULT_WEIGHT, POSITION_MAX, WEIGHT_MARKS};
use super::query::{Connective, QueryLexeme, QueryNode};
use super::query_value::TextQuery;
use super::vector::{ANALYZED_POSITIONS_MAX, TextVector, push_position};
use crate::text::{SEARCH_WORDS_MAX, TextSearch};

impl TextSearch {
    /// Builds the arguments of a ranking function for `source`, the text behind a `tsvector`.
    ///
    /// Each search word is represented by its index. Searching `cat sat cat` for `cat dog` gives
    /// the vector `'0':1,3` and the query `'0' | '1'`.
    pub fn convert_for_ranking(&self, source: &str) -> (TextVector, TextQuery) {
        let mut search_words = self.words();
        search_words.truncate(SEARCH_WORDS_MAX);
        let mut vector = TextVector::default();
        let mut position = 0;
        for line in source.lines() {
            // A mark at the start of a line gives the weight of all its words.
            let weight = WEIGHT_MARKS.iter().position(|mark| line.starts_with(*mark));
            self.analysis().each_word(line, &mut |word| {
                position = POSITION_MAX.min(position + 1);
                let occurrence = (position, weight.unwrap_or(DEFAULT_WEIGHT));
                self.analysis().each_term(&word, &mut |term| {
                    for (number, search_word) in search_words.iter().enumerate() {
                        if search_word.ranges.iter().any(|range| range.contains(term)) {
                            let positions = vector.0.entry(number.to_string()).or_default();
                            push_position(positions, occurrence, ANALYZED_POSITIONS_MAX);
                        }
                    }
                });
            });
        }

        let lexemes = (0..search_words.len()).map(|number| {
            QueryNode::Lexeme(QueryLexeme { text: number.to_string(), ..QueryLexeme::default() })
        });
        let root = lexemes.reduce(|a, b| QueryNode::Pair(Connective::Or, Box::new([a, b])));
        (vector, TextQuery(root.map(Arc::new)))
    }
}
