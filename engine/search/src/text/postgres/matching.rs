//! Evaluates a `tsquery` against plain text or a `tsvector`, as PostgreSQL's `@@` does.
//!
//! One pass collects the positions of the lexemes that the query mentions. Outside a phrase,
//! operators are Boolean. Inside a phrase (`<->`, `<N>`), each operand yields a set of positions
//! ([`PhraseMatches`]), which operators shift and then intersect or unite.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::lexemes::each_lexeme;
use super::query::{Connective, QueryLexeme, QueryNode};
use super::vector::{ANALYZED_POSITIONS_MAX, push_position};
use crate::text::prefilter::find_stem_prefix;
use crate::text::{TextAnalysis, TextLanguage};

/// Maps each lexeme (normalized word) that occurs in both the value and the query to its
/// `(position, weight)` pairs. The list is empty if a `tsvector` stores no positions for the
/// lexeme.
pub(super) type FoundLexemes = BTreeMap<String, Vec<(i32, usize)>>;

/// Where a part of a phrase matches.
#[derive(Default)]
pub(super) struct PhraseMatches {
    /// The positions at which a match ends.
    pub(super) ends: BTreeSet<i32>,
    /// Whether the set is negated, so that the part matches at every position except `ends`.
    pub(super) is_inverted: bool,
    /// The distance from the first position of a match to its last.
    pub(super) width: i32,
}

impl PhraseMatches {
    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty() && !self.is_inverted
    }
}

impl QueryLexeme {
    pub(super) fn accepts(&self, lexeme: &str) -> bool {
        if self.is_prefix { lexeme.starts_with(&self.text) } else { lexeme == self.text }
    }

    pub(super) fn accepts_weight(&self, weight: usize) -> bool {
        self.weights == 0 || self.weights & (1 << weight) != 0
    }

    /// The entries of `found` whose lexeme it accepts.
    pub(super) fn find_entries<'f>(
        &self,
        found: &'f FoundLexemes,
    ) -> impl Iterator<Item = (&'f String, &'f Vec<(i32, usize)>)> {
        let following = (Bound::Included(self.text.as_str()), Bound::Unbounded);
        found.range::<str, _>(following).take_while(move |it| self.accepts(it.0))
    }

    /// Collects the positions at which this query lexeme occurs with an accepted weight. Returns
    /// `None` if it occurs but its positions are unknown.
    fn find_positions(&self, found: &FoundLexemes) -> Option<BTreeSet<i32>> {
        let mut positions = BTreeSet::new();
        for (_, occurrences) in self.find_entries(found) {
            // Return `None` if this lexeme is stored without positions.
            occurrences.first()?;
            positions
                .extend(occurrences.iter().filter(|it| self.accepts_weight(it.1)).map(|it| it.0));
        }
        Some(positions)
    }
}

impl QueryNode {
    /// Whether `value` matches.
    pub(in crate::text) fn matches(&self, analysis: &TextAnalysis, value: &str) -> bool {
        if self.can_rule_out(analysis.language(), value) {
            return false;
        }
        let mut found = FoundLexemes::new();
        each_lexeme(analysis, value, &mut |lexeme, _, positions| {
            if !self.mentions(lexeme) {
                return;
            }
            let list = found.entry(lexeme.to_owned()).or_default();
            match positions {
                [only] => push_position(list, *only, ANALYZED_POSITIONS_MAX),
                _ => list.extend(positions),
            }
        });
        self.evaluate(&found)
    }

    /// Whether a substring search proves that `value` does not match. That spares a scan from
    /// tokenizing and stemming most rows.
    fn can_rule_out(&self, language: TextLanguage, value: &str) -> bool {
        // Other stemmers also change letters inside a word, and a literal can escape any letter.
        if !matches!(language, TextLanguage::English | TextLanguage::Simple) || value.contains('\\')
        {
            return false;
        }
        // Only these two characters, the dotted I and the Kelvin sign, become ASCII in lowercase.
        if !value.is_ascii() && value.contains(['\u{130}', '\u{212a}']) {
            return false;
        }
        !self.may_occur_in(language, &value.to_ascii_lowercase())
    }

    /// Whether `lowercase` contains the leading ASCII characters of each required lexeme.
    fn may_occur_in(&self, language: TextLanguage, lowercase: &str) -> bool {
        match self {
            Self::Lexeme(lexeme) => {
                let prefix = find_stem_prefix(language, &lexeme.text);
                let end = prefix.find(|it: char| !it.is_ascii_lowercase() && !it.is_ascii_digit());
                lowercase.contains(&prefix[..end.unwrap_or(prefix.len())])
            }
            Self::Not(_) => true,
            Self::Pair(Connective::Or, sides) => {
                sides.iter().any(|side| side.may_occur_in(language, lowercase))
            }
            Self::Pair(_, sides) => sides.iter().all(|side| side.may_occur_in(language, lowercase)),
        }
    }

    fn mentions(&self, lexeme: &str) -> bool {
        match self {
            Self::Lexeme(query_lexeme) => query_lexeme.accepts(lexeme),
            Self::Not(node) => node.mentions(lexeme),
            Self::Pair(_, sides) => sides.iter().any(|side| side.mentions(lexeme)),
        }
    }

    pub(super) fn evaluate(&self, found: &FoundLexemes) -> bool {
        match self {
            Self::Lexeme(query_lexeme) => query_lexeme.find_entries(found).any(|(_, positions)| {
                positions.is_empty() || positions.iter().any(|it| query_lexeme.accepts_weight(it.1))
            }),
            Self::Not(node) => !node.evaluate(found),
            Self::Pair(Connective::And, sides) => sides.iter().all(|side| side.evaluate(found)),
            Self::Pair(Connective::Or, sides) => sides.iter().any(|side| side.evaluate(found)),
            Self::Pair(..) => {
                self.find_phrase_matches(found).is_some_and(|matches| !matches.is_empty())
            }
        }
    }

    /// Evaluates this node as an operand of a phrase. Returns `None` if the result depends on a
    /// lexeme whose positions are unknown.
    pub(super) fn find_phrase_matches(&self, found: &FoundLexemes) -> Option<PhraseMatches> {
        let (connective, sides) = match self {
            Self::Lexeme(query_lexeme) => {
                let ends = query_lexeme.find_positions(found)?;
                return Some(PhraseMatches { ends, ..PhraseMatches::default() });
            }
            Self::Not(node) => {
                let matches = node.find_phrase_matches(found)?;
                return Some(PhraseMatches { is_inverted: !matches.is_inverted, ..matches });
            }
            Self::Pair(connective, sides) => (*connective, sides),
        };
        let [left, right] = sides.each_ref().map(|side| side.find_phrase_matches(found));
        let is_or = connective == Connective::Or;
        // OR fails if both sides are empty, and the other operators if either is.
        let empty_count = left.iter().chain(&right).filter(|side| side.is_empty()).count();
        if empty_count > usize::from(is_or) {
            return Some(PhraseMatches::default());
        }
        let (left, right) = (left?, right?);
        let [left_width, right_width] =
            [&left, &right].map(|side| if side.is_empty() { 0 } else { side.width });
        // Compute how far to shift each side's `ends`, so that both refer to the end of the
        // combined match. In `a <2> b`, a match of `a` at 1 shifts to 3, where `b` must match.
        let (width, right_shift) = match connective {
            Connective::FollowedBy(distance) => (left_width + distance + right_width, 0),
            _ => (left_width.max(right_width), (left_width - right_width).max(0)),
        };
        let left_shift = width - left_width;
        let combine = |left: bool, right: bool| if is_or { left || right } else { left && right };
        // `is_inverted` is the result at positions that neither side lists. `ends` keeps the listed
        // positions at which the result differs from that.
        let is_inverted = combine(left.is_inverted, right.is_inverted);
        let ends = left.ends.iter().map(|at| at + left_shift);
        let ends = ends.chain(right.ends.iter().map(|at| at + right_shift)).filter(|at| {
            let has = |side: &PhraseMatches, at: i32| side.ends.contains(&at) != side.is_inverted;
            combine(has(&left, at - left_shift), has(&right, at - right_shift)) != is_inverted
        });
        Some(PhraseMatches { ends: ends.collect(), is_inverted, width })
    }
}
