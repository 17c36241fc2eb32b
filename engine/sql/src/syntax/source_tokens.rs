//! Maps the positions in a syntax tree to bytes of the source, so that it can be edited in place.

use std::ops::Range;

use sqlparser::tokenizer::{Location, Token};

use crate::base::{SourcePosition, SqlResult};
use crate::syntax::tokens::{is_token, locate, tokenize};

/// The reserved words that can follow the last item of a select list.
const SELECT_LIST_ENDS: [&str; 15] = [
    "from",
    "where",
    "group",
    "having",
    "window",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "union",
    "intersect",
    "except",
    "on",
    "returning",
];

/// A byte range of the source, and its replacement.
pub type SourceEdit = (Range<usize>, String);

/// Applies edits that do not overlap. Insertions at the same offset keep their order.
pub fn apply_edits(source: &str, mut edits: Vec<SourceEdit>) -> String {
    edits.sort_by_key(|(range, _)| (range.start, range.end));
    let mut edited = String::new();
    let mut copied = 0;
    for (range, replacement) in edits {
        edited.push_str(&source[copied..range.start]);
        edited.push_str(&replacement);
        copied = range.end;
    }
    edited + &source[copied..]
}

struct SourceToken {
    token: Token,
    position: SourcePosition,
    bytes: Range<usize>,
}

/// The indexes of the first and the last token of a phrase.
#[derive(Clone, Copy)]
pub(crate) struct TokenSpan {
    pub(crate) first: usize,
    pub(crate) last: usize,
}

impl TokenSpan {
    pub(crate) fn single(index: usize) -> Self {
        Self { first: index, last: index }
    }

    /// A dotted name without its last `count` parts.
    pub(crate) fn without_parts(self, count: usize) -> Option<Self> {
        // Each part takes two tokens: a period and a word.
        let last = self.last.checked_sub(2 * count)?;
        (last >= self.first).then_some(Self { first: self.first, last })
    }
}

/// The tokens of a source, each with its line, column and byte range.
pub(crate) struct SourceTokens(Vec<SourceToken>);

impl SourceTokens {
    pub(crate) fn read(source: &str) -> SqlResult<Self> {
        let mut characters = source.chars();
        let mut location = Location::new(1, 1);

        // Tokens come in order, so one pass converts all lines and columns to byte offsets.
        let mut find_offset = |target: Location| {
            while location < target
                && let Some(character) = characters.next()
            {
                location = if character == '\n' {
                    Location::new(location.line + 1, 1)
                } else {
                    Location::new(location.line, location.column + 1)
                };
            }
            source.len() - characters.as_str().len()
        };
        let tokens = tokenize(source)?.into_iter().map(|token| SourceToken {
            position: locate(token.span),
            bytes: find_offset(token.span.start)..find_offset(token.span.end),
            token: token.token,
        });
        Ok(Self(tokens.collect()))
    }

    /// The index of the token that starts at `position`.
    pub(crate) fn find(&self, position: SourcePosition) -> Option<usize> {
        self.0.binary_search_by_key(&position, |token| token.position).ok()
    }

    /// The byte offset of the token that starts at `position`, or 0 if there is none.
    pub(crate) fn find_offset(&self, position: SourcePosition) -> usize {
        self.find(position).map_or(0, |index| self.0[index].bytes.start)
    }

    pub(crate) fn token(&self, index: usize) -> &Token {
        self.0.get(index).map_or(&Token::EOF, |found| &found.token)
    }

    pub(crate) fn bytes(&self, span: TokenSpan) -> Range<usize> {
        self.0[span.first].bytes.start..self.0[span.last].bytes.end
    }

    pub(crate) fn insert_before(&self, index: usize, text: String) -> SourceEdit {
        let offset = self.0[index].bytes.start;
        (offset..offset, text)
    }

    pub(crate) fn insert_after(&self, index: usize, text: String) -> SourceEdit {
        let offset = self.0[index].bytes.end;
        (offset..offset, text)
    }

    /// The name that a token spells.
    pub(crate) fn name(&self, index: usize) -> Option<String> {
        match self.token(index) {
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            Token::Word(word) => Some(word.value.to_ascii_lowercase()),
            _ => None,
        }
    }

    /// The dotted name that contains the token at `index`.
    pub(crate) fn find_path(&self, index: usize) -> TokenSpan {
        let is_word = |index| matches!(self.token(index), Token::Word(_));
        let is_period = |index| *self.token(index) == Token::Period;
        let mut path = TokenSpan::single(index);
        while path.first >= 2 && is_period(path.first - 1) && is_word(path.first - 2) {
            path.first -= 2;
        }
        while is_period(path.last + 1) && is_word(path.last + 2) {
            path.last += 2;
        }
        path
    }

    pub(crate) fn find_star(&self, start: usize) -> Option<usize> {
        (start..self.0.len()).find(|index| *self.token(*index) == Token::Mul)
    }

    /// 1 for an opening bracket, and -1 for a closing one.
    fn depth_change(&self, index: usize) -> isize {
        match self.token(index) {
            Token::LParen | Token::LBracket => 1,
            Token::RParen | Token::RBracket => -1,
            _ => 0,
        }
    }

    fn is_keyword(&self, index: usize, words: &[&str]) -> bool {
        let is_field = index > 0 && *self.token(index - 1) == Token::Period;
        !is_field && words.iter().any(|word| is_token(self.token(index), word))
    }

    /// Returns the last token of the list item that contains `start`, which lies `depth` brackets
    /// deep within that item. A separator, the list's closing bracket or a keyword in `ends` ends
    /// it.
    fn find_item_end(&self, start: usize, mut depth: isize, ends: &[&str]) -> usize {
        for index in start..self.0.len() {
            depth += self.depth_change(index);
            let is_separator = matches!(self.token(index), Token::Comma | Token::SemiColon)
                || self.is_keyword(index, ends);
            if index > start && (depth < 0 || depth == 0 && is_separator) {
                return index - 1;
            }
        }
        self.0.len() - 1
    }

    /// The last token of the select list's item that contains the token at `start`.
    pub(crate) fn find_select_item_end(&self, start: usize) -> Option<usize> {
        // Walk back to the `SELECT` or `RETURNING`, and count the brackets that enclose `start`.
        // While `depth < enclosing`, the walk is inside an earlier, closed pair of brackets, whose
        // `SELECT` belongs to another query.
        let mut depth = 0;
        let mut enclosing = 0;
        for index in (0..start).rev() {
            depth += self.depth_change(index);
            enclosing = enclosing.max(depth);
            if depth == enclosing && self.is_keyword(index, &["select", "returning"]) {
                return Some(self.find_item_end(start, depth, &SELECT_LIST_ENDS));
            }
        }
        None
    }

    /// The last token of the item with this `number` after the word `SELECT`. The item must be a
    /// single operand, such as a cast or a `CASE`.
    pub(crate) fn find_operand_item_end(&self, select: usize, number: usize) -> Option<usize> {
        let mut start = select + 1;
        for _ in 0..number {
            // Skip an earlier item and its comma.
            start = self.find_item_end(start, 0, &[]) + 2;
        }
        let mut depth = 0;
        for index in start..=self.0.len() {
            let is_end = matches!(
                self.token(index),
                Token::Comma | Token::SemiColon | Token::RParen | Token::EOF
            ) || self.is_keyword(index, &SELECT_LIST_ENDS);
            // `DISTINCT ON` and `WITH TIME ZONE` belong to the item.
            let continues =
                self.is_keyword(index - 1, &["distinct"]) || self.is_keyword(index, &["with"]);
            if depth == 0 && is_end && !continues {
                return Some(index - 1);
            }
            depth += self.depth_change(index);

            // `CASE` and `END` nest like brackets, unless they are aliases.
            if !self.is_keyword(index - 1, &["as"]) {
                depth += isize::from(self.is_keyword(index, &["case"]));
                depth -= isize::from(self.is_keyword(index, &["end"]));
            }
        }
        None
    }

    /// The values of the arguments that follow the function name at `name`.
    pub(crate) fn list_arguments(&self, name: usize) -> Option<Vec<TokenSpan>> {
        if *self.token(name + 1) != Token::LParen {
            return None;
        }
        let mut arguments = Vec::new();
        let mut first = name + 2;
        while !matches!(self.token(first), Token::RParen | Token::EOF) {
            if self.is_keyword(first, &["distinct", "all", "variadic"]) {
                first += 1;
            }

            // Skip the `name =>` of a named argument.
            if matches!(self.token(first + 1), Token::RArrow | Token::Assignment) {
                first += 2;
            }
            let last = self.find_item_end(first, 0, &["order"]);
            arguments.push(TokenSpan { first, last });
            if *self.token(last + 1) != Token::Comma {
                break;
            }
            first = last + 2;
        }
        Some(arguments)
    }
}
