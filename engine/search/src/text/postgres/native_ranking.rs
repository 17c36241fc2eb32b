//! Lets PostgreSQL's ranking functions score what a native search finds.

use std::sync::Arc;

use super::lexemes::{DEFAULT_WEIGHT, POSITION_MAX, WEIGHT_MARKS};
use super::query::{Connective, QueryLexeme, QueryNode};
use super::query_value::TextQuery;
use super::vector::{ANALYZED_POSITIONS_MAX, TextVector, push_position};
use crate::text::{SEARCH_WORDS_MAX, TextSearch};

impl TextSearch {
    /// Returns a vector with the occurrences of the search's words in the source text of a
    /// `tsvector`, and a query for any of them. The lexeme of a word is its number.
    pub fn convert_for_ranking(&self, source: &str) -> (TextVector, TextQuery) {
        let mut groups = self.words();
        groups.truncate(SEARCH_WORDS_MAX);
        let mut vector = TextVector::default();
        let mut position = 0;
        for line in source.lines() {
            let weight = WEIGHT_MARKS.iter().position(|mark| line.starts_with(*mark));
            self.analysis().each_word(line, &mut |word| {
                position = POSITION_MAX.min(position + 1);
                let added = (position, weight.unwrap_or(DEFAULT_WEIGHT));
                self.analysis().each_term(&word, &mut |term| {
                    for (number, group) in groups.iter().enumerate() {
                        if group.ranges.iter().any(|range| range.contains(term)) {
                            let positions = vector.0.entry(number.to_string()).or_default();
                            push_position(positions, added, ANALYZED_POSITIONS_MAX);
                        }
                    }
                });
            });
        }
        let lexemes = (0..groups.len()).map(|number| {
            QueryNode::Lexeme(QueryLexeme { text: number.to_string(), ..QueryLexeme::default() })
        });
        let root = lexemes.reduce(|a, b| QueryNode::Pair(Connective::Or, Box::new([a, b])));
        (vector, TextQuery(root.map(Arc::new)))
    }
}
