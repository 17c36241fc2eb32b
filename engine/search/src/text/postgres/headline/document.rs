//! Splits a document into tokens for `ts_headline`, and finds its covers.
//!
//! A *cover* is a minimal run of tokens that satisfies the query: in `a fat grey cat sat`, the
//! query `fat & cat` has the cover `fat grey cat`. The `charge` callbacks count estimated work
//! against the statement's limit.

use std::ops::Range;

use crate::text::TextLanguage;
use crate::text::postgres::dictionary::find_lexeme;
use crate::text::postgres::lexemes::{DEFAULT_WEIGHT, POSITION_MAX, TOKEN_BYTES_MAX};
use crate::text::postgres::matching::{FoundLexemes, PhraseMatches};
use crate::text::postgres::query::{Connective, QueryNode};
use crate::text::postgres::tokens::{TokenKind, each_token};
use crate::text::postgres::{TextQuery, WorkCharge};

/// The work that is charged for a copy of a token or set. It is high, to bound their memory too.
const COPY_WORK: usize = 32;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TokenRole {
    Word,
    /// A number, an entity or a protocol. It counts as a word, but an excerpt should not end there.
    Symbol,
    /// Spaces and punctuation.
    Blank,
    Tag,
    /// A hyphenated word or URL. It is not printed, because its parts follow.
    Compound,
}

#[derive(Clone, Copy)]
pub(super) struct HeadlineToken<'t> {
    pub(super) text: &'t str,
    pub(super) role: TokenRole,
    pub(super) is_match: bool,
    /// A word counts once for each lexeme of the query that it matches. The copies are not printed.
    pub(super) is_copy: bool,
}

impl<'t> HeadlineToken<'t> {
    fn new(text: &'t str, role: TokenRole) -> Self {
        Self { text, role, is_match: false, is_copy: false }
    }

    /// Returns 1 if the token counts toward `MinWords` and `MaxWords`, and 0 otherwise.
    pub(super) fn count_words(&self) -> i64 {
        matches!(self.role, TokenRole::Word | TokenRole::Symbol).into()
    }
}

/// A word that the query mentions.
struct MatchedWord {
    lexeme: String,
    position: i32,
    /// The indexes of the word's token and its copies.
    tokens: Range<usize>,
}

/// A tokenized document, with the words that match the query in order of position.
pub(super) struct HeadlineDocument<'t> {
    pub(super) tokens: Vec<HeadlineToken<'t>>,
    matches: Vec<MatchedWord>,
}

impl<'t> HeadlineDocument<'t> {
    /// Tokenizes `text`, and marks the words that match a lexeme of `query`.
    pub(super) fn read<E>(
        language: TextLanguage,
        text: &'t str,
        query: &TextQuery,
        charge: WorkCharge<'_, E>,
    ) -> Result<Self, E> {
        let mut spans = Vec::new();
        each_token(text, &mut |range, kind| spans.push((range, kind)));
        let wanted = query.list_lexemes();
        let mut document = Self { tokens: Vec::new(), matches: Vec::new() };
        let mut end = 0;
        let mut position = 0;
        for (at, (range, kind)) in spans.iter().enumerate() {
            charge(1 + wanted.len() / 4)?;
            document.push_blank(&text[end..range.start]);

            // The parts of a compound follow it, and overlap its range.
            let is_compound = spans.get(at + 1).is_some_and(|next| next.0.start < range.end);
            end = if is_compound { range.start } else { range.end };
            if range.len() > TOKEN_BYTES_MAX {
                continue;
            }
            let role = match kind {
                _ if is_compound => TokenRole::Compound,
                TokenKind::Tag => TokenRole::Tag,
                TokenKind::Number | TokenKind::Markup => TokenRole::Symbol,
                _ => TokenRole::Word,
            };
            let token = HeadlineToken::new(&text[range.clone()], role);
            document.tokens.push(token);
            if !kind.has_position() {
                continue;
            }

            // A stop word takes a position, but has no lexeme.
            position = POSITION_MAX.min(position + 1);
            let Some(lexeme) = find_lexeme(language, token.text, *kind) else { continue };
            let match_count = wanted.iter().filter(|it| it.accepts(&lexeme)).count();
            if match_count > 0 {
                charge((match_count - 1) * COPY_WORK)?;
                let first = document.tokens.len() - 1;
                document.tokens[first].is_match = true;
                document
                    .tokens
                    .resize(first + match_count, HeadlineToken { is_copy: true, ..token });
                document.matches.push(MatchedWord {
                    lexeme,
                    position,
                    tokens: first..first + match_count,
                });
            }
        }
        document.push_blank(&text[end..]);
        Ok(document)
    }

    fn push_blank(&mut self, text: &'t str) {
        if !text.is_empty() {
            self.tokens.push(HeadlineToken::new(text, TokenRole::Blank));
        }
    }

    /// The minimal runs of tokens that satisfy `query`, whose weights are ignored.
    pub(super) fn list_covers<E>(
        &self,
        query: &TextQuery,
        charge: WorkCharge<'_, E>,
    ) -> Result<Vec<Range<usize>>, E> {
        let mut covers = Vec::new();
        let Some(mut root) = query.0.as_deref().cloned() else { return Ok(covers) };
        clear_weights(&mut root);
        let nodes = query.count_nodes();
        charge(nodes * self.matches.len())?;
        let found = collect_lexemes(&self.matches);
        let requirements = list_requirements(&root, &found, charge)?.unwrap_or_default();
        let mut from = 0;
        while let Some(positions) = find_span(&requirements, from) {
            let start = self.matches.partition_point(|it| it.position < positions.start);
            let end = self.matches.partition_point(|it| it.position < positions.end);
            let words = &self.matches[start..end];
            charge(requirements.len() + nodes * (1 + words.len()))?;
            if let (Some(first), Some(last)) = (words.first(), words.last())
                && root.evaluate(&collect_lexemes(words))
            {
                covers.push(first.tokens.start..last.tokens.end);
            }
            from = positions.start + 1;
        }
        Ok(covers)
    }
}

fn clear_weights(node: &mut QueryNode) {
    match node {
        QueryNode::Lexeme(lexeme) => lexeme.weights = 0,
        QueryNode::Not(operand) => clear_weights(operand),
        QueryNode::Pair(_, sides) => sides.iter_mut().for_each(clear_weights),
    }
}

fn collect_lexemes(words: &[MatchedWord]) -> FoundLexemes {
    let mut found = FoundLexemes::new();
    for word in words {
        found.entry(word.lexeme.clone()).or_default().push((word.position, DEFAULT_WEIGHT));
    }
    found
}

/// Converts `node` to conjunctive form: a cover includes a match from each of the returned sets.
/// `None` if the document does not satisfy `node`.
fn list_requirements<E>(
    node: &QueryNode,
    found: &FoundLexemes,
    charge: WorkCharge<'_, E>,
) -> Result<Option<Vec<PhraseMatches>>, E> {
    let (connective, sides) = match node {
        // A satisfied negation requires no word, so its list is empty.
        QueryNode::Not(_) => return Ok(node.evaluate(found).then(Vec::new)),
        QueryNode::Pair(it @ (Connective::And | Connective::Or), sides) => (*it, sides),
        _ => {
            let matches = node.find_phrase_matches(found).filter(|it| !it.is_empty());
            return Ok(matches.map(|it| if it.is_inverted { Vec::new() } else { vec![it] }));
        }
    };
    let left = list_requirements(&sides[0], found, charge)?;
    let right = list_requirements(&sides[1], found, charge)?;
    let is_or = connective == Connective::Or;
    Ok(match (left, right) {
        (Some(left), Some(right)) if is_or && !left.is_empty() && !right.is_empty() => {
            // Distribute OR over AND: `(a & b) | c` becomes `(a | c) & (b | c)`.
            let mut united = Vec::new();
            for (a, b) in left.iter().flat_map(|a| right.iter().map(move |b| (a, b))) {
                charge(4 * (COPY_WORK + a.ends.len() + b.ends.len()))?;
                let width = a.width.max(b.width);
                united.push(PhraseMatches { ends: &a.ends | &b.ends, is_inverted: false, width });
            }
            Some(united)
        }
        (Some(mut left), Some(right)) => {
            left.extend(right);
            Some(left)
        }
        (left, right) if is_or => left.or(right),
        _ => None,
    })
}

/// The first minimal span of positions, at or after `from`, that meets all `requirements`.
fn find_span(requirements: &[PhraseMatches], from: i32) -> Option<Range<i32>> {
    // The span ends as soon as every requirement has had a match. It then starts as late as
    // possible. `ends` are the last positions of matches, which start `width` positions earlier.
    let mut last = from;
    for matches in requirements {
        last = last.max(*matches.ends.range(from..).next()?);
    }
    let starts = requirements
        .iter()
        .filter_map(|it| Some(it.ends.range(..=last + it.width).next_back()? - it.width));
    Some(starts.min()?.max(from)..last + 1)
}
