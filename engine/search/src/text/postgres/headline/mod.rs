//! `ts_headline`: chooses excerpts around the covers of a query, and highlights its words. A cover
//! is a minimal run of tokens that satisfies the query.
//!
//! The `charge` callbacks count estimated work against the statement's limit.

mod document;

use std::cmp::Reverse;
use std::ops::Range;

use self::document::{HeadlineDocument, HeadlineToken, TokenRole};
use super::{TextQuery, WorkCharge};
use crate::text::TextLanguage;

/// The work that is charged for cutting and storing one candidate fragment.
const FRAGMENT_WORK: usize = 32;

/// The options of `ts_headline`.
#[derive(Debug)]
pub struct HeadlineOptions {
    /// `MaxWords`: the maximum length of an excerpt.
    pub words_max: i64,
    /// `MinWords`: the minimum length of an excerpt.
    pub words_min: i64,
    /// `ShortWord`: an excerpt avoids ending with a word of at most this size.
    pub short_word_bytes: i64,
    /// `MaxFragments`. With zero, the headline is one excerpt that starts at a match.
    pub fragments_max: i64,
    /// `HighlightAll`: keeps the whole document, with its tags.
    pub highlights_all: bool,
    /// `StartSel`: the string before each matching word.
    pub start_mark: String,
    /// `StopSel`: the string after each matching word.
    pub stop_mark: String,
    /// `FragmentDelimiter`: the string between two fragments.
    pub delimiter: String,
}

impl Default for HeadlineOptions {
    fn default() -> Self {
        Self {
            words_max: 35,
            words_min: 15,
            short_word_bytes: 3,
            fragments_max: 0,
            highlights_all: false,
            start_mark: "<b>".to_owned(),
            stop_mark: "</b>".to_owned(),
            delimiter: " ... ".to_owned(),
        }
    }
}

impl HeadlineOptions {
    /// Returns the pieces of the headline, so that the caller can check their size before it
    /// concatenates them.
    pub fn build_headline<'t, E>(
        &'t self,
        language: TextLanguage,
        text: &'t str,
        query: &TextQuery,
        charge: WorkCharge<'_, E>,
    ) -> Result<Vec<&'t str>, E> {
        let document = HeadlineDocument::read(language, text, query, charge)?;
        let mut selection = ExcerptSelection::new(self, &document.tokens);
        if self.fragments_max != 0 {
            selection.show_fragments(&document.list_covers(query, charge)?, charge)?;
        } else if self.highlights_all {
            selection.is_shown.fill(true);
        } else {
            selection.show_best_excerpt(&document.list_covers(query, charge)?, charge)?;
        }

        // Without a match, the headline is the beginning of the document.
        if !selection.is_shown.contains(&true) {
            let end = selection.skip_words(0, self.words_min);
            selection.is_shown[..end].fill(true);
        }
        Ok(self.list_pieces(&document.tokens, &selection.is_shown))
    }

    /// Lists the shown tokens, with marks around matches and a delimiter at each gap.
    fn list_pieces<'t>(&'t self, tokens: &[HeadlineToken<'t>], is_shown: &[bool]) -> Vec<&'t str> {
        let mut pieces = Vec::new();
        let mut has_gap = false;
        for (token, is_shown) in tokens.iter().zip(is_shown).filter(|it| !it.0.is_copy) {
            if !is_shown {
                has_gap = !pieces.is_empty();
                continue;
            }
            if std::mem::take(&mut has_gap) {
                pieces.push(self.delimiter.as_str());
            }
            match token.role {
                TokenRole::Compound => pieces.push(""),
                TokenRole::Tag if !self.highlights_all => pieces.push(" "),
                _ if token.is_match => {
                    pieces.extend([self.start_mark.as_str(), token.text, self.stop_mark.as_str()])
                }
                _ => pieces.push(token.text),
            }
        }
        pieces
    }
}

/// Decides which tokens a headline shows. All ranges are of tokens.
struct ExcerptSelection<'s> {
    options: &'s HeadlineOptions,
    tokens: &'s [HeadlineToken<'s>],
    /// The number of words before each token, and before the end.
    words_before: Vec<i64>,
    is_shown: Vec<bool>,
}

impl<'s> ExcerptSelection<'s> {
    fn new(options: &'s HeadlineOptions, tokens: &'s [HeadlineToken<'s>]) -> Self {
        let mut words_before = vec![0];
        for (at, token) in tokens.iter().enumerate() {
            words_before.push(words_before[at] + token.count_words());
        }
        Self { options, tokens, words_before, is_shown: vec![false; tokens.len()] }
    }

    fn count_words(&self, range: Range<usize>) -> i64 {
        self.words_before[range.end] - self.words_before[range.start]
    }

    fn count_matches(&self, range: Range<usize>) -> usize {
        self.tokens[range].iter().filter(|it| it.is_match).count()
    }

    /// Returns the token index after `count` words from `start`, or the end of the document.
    fn skip_words(&self, start: usize, count: i64) -> usize {
        let target = self.words_before[start] + count;
        self.words_before.partition_point(|it| *it < target).clamp(start, self.tokens.len())
    }

    /// Whether an excerpt reads well if it starts or ends with this token.
    fn is_good_edge(&self, at: usize) -> bool {
        let token = &self.tokens[at];
        let is_long = token.text.len() as i64 > self.options.short_word_bytes;
        token.is_match || (token.role == TokenRole::Word && is_long)
    }

    /// Shows the best excerpt. The criteria, in order, are a complete cover, more matches, a good
    /// last word and an earlier position.
    fn show_best_excerpt<E>(
        &mut self,
        covers: &[Range<usize>],
        charge: WorkCharge<'_, E>,
    ) -> Result<(), E> {
        let mut best = 0..0;
        let mut best_score = None;
        for cover in covers {
            let excerpt = self.fit_excerpt(cover);
            charge(4 + (cover.len() + excerpt.len()) / 4)?;
            let matches = self.count_matches(excerpt.clone());
            let score =
                Some((excerpt.end >= cover.end, matches, self.is_good_edge(excerpt.end - 1)));
            if score > best_score {
                best = excerpt;
                best_score = score;
            }
        }
        self.is_shown[best].fill(true);
        Ok(())
    }

    /// Shortens or extends `cover` to the requested number of words.
    fn fit_excerpt(&self, cover: &Range<usize>) -> Range<usize> {
        let HeadlineOptions { words_min, words_max, .. } = *self.options;
        let Range { mut start, mut end } = *cover;
        let end_max = self.skip_words(start, words_max);
        if self.count_words(start..end) >= words_max {
            // PostgreSQL judges the token after the limit first, and counts it as removed.
            let mut judged = end_max.min(end - 1);
            let mut words = words_max;
            end = end_max;
            while words > words_min && !self.is_good_edge(judged) {
                words -= self.tokens[judged].count_words();
                end = judged;
                judged -= 1;
            }
            return start..end;
        }

        // The cover is short enough. Extend it forward, and then backward if words are still
        // missing.
        let is_complete = |range: Range<usize>, edge: usize| {
            let words = self.count_words(range);
            words >= words_max || (words >= words_min && self.is_good_edge(edge))
        };
        while end < end_max && !is_complete(start..end, end - 1) {
            end += 1;
        }
        if self.count_words(start..end) < words_min {
            while start > 0 && !is_complete(start..end, start) {
                start -= 1;
            }
        }
        start..end
    }

    /// Prefers fragments with more matches, then shorter ones, and skips those that overlap.
    fn show_fragments<E>(
        &mut self,
        covers: &[Range<usize>],
        charge: WorkCharge<'_, E>,
    ) -> Result<(), E> {
        let mut candidates = Vec::new();
        for cover in covers {
            charge(cover.len())?;
            let mut rest = cover.clone();
            while !rest.is_empty() {
                charge(FRAGMENT_WORK)?;
                let fragment = self.cut_fragment(rest.clone());
                rest.start = fragment.tokens.end;
                candidates.push(fragment);
            }
        }
        candidates.sort_by_key(|it| (Reverse(it.matches), it.words));
        let mut remaining = self.options.fragments_max;
        for fragment in candidates {
            if remaining > 0 && !self.is_shown[fragment.tokens.clone()].contains(&true) {
                let padded = self.pad_fragment(&fragment, charge)?;
                self.is_shown[padded].fill(true);
                remaining -= 1;
            }
        }
        Ok(())
    }

    /// The first part of `cover` that starts and ends with a match, and is not too long.
    fn cut_fragment(&self, cover: Range<usize>) -> HeadlineFragment {
        let is_match = |at: &usize| self.tokens[*at].is_match;
        let start = cover.clone().find(is_match).unwrap_or(cover.end - 1);
        let limit = self.skip_words(start, self.options.words_max).min(cover.end);
        let mut words = self.count_words(start..limit);
        let mut end = cover.end;
        // If the cover is too long, end at the last match that fits. As in PostgreSQL, the token at
        // `limit` is examined too, although `words` did not count it.
        if limit + 1 < end {
            end = (start..=limit).rfind(is_match).unwrap_or(start) + 1;
            words -= self.count_words(end..limit + 1);
        }
        HeadlineFragment { tokens: start..end, words, matches: self.count_matches(start..limit) }
    }

    /// Adds context on both sides, up to `words_max` and to the fragments that are already shown.
    fn pad_fragment<E>(
        &self,
        fragment: &HeadlineFragment,
        charge: WorkCharge<'_, E>,
    ) -> Result<Range<usize>, E> {
        let core = &fragment.tokens;
        let spare = self.options.words_max - fragment.words;

        // Up to half of the spare words go before the fragment.
        let mut first = core.start;
        while first > 0
            && !self.is_shown[first - 1]
            && self.count_words(first..core.start) < spare / 2
        {
            first -= 1;
        }
        let start = (first..core.start).find(|at| self.is_good_edge(*at)).unwrap_or(core.start);

        // The remaining words go after it.
        let limit = self.skip_words(core.end, spare - self.count_words(start..core.start));
        let limit = (core.end..limit).find(|at| self.is_shown[*at]).unwrap_or(limit);
        charge((limit - first) / 4)?;
        let last = (core.end..limit).rfind(|at| self.is_good_edge(*at));
        Ok(start..last.map_or(core.end, |at| at + 1))
    }
}

/// A part of a cover.
struct HeadlineFragment {
    tokens: Range<usize>,
    words: i64,
    matches: usize,
}
