//! Tokenizes a script in pieces, because tokens can take a hundred times the size of their source.

use sqlparser::tokenizer::{Location, TokenWithSpan};

use super::tokens::tokenize_at;
use crate::base::lexer::take_lexeme;
use crate::base::{SourcePosition, SqlResult};

/// A piece ends at the first comma or semicolon after it has reached this size.
const PIECE_BYTES_MIN: usize = 64 << 10;

/// The part of a script that has not been tokenized yet.
pub(super) struct ScriptPieces<'s> {
    rest: &'s str,
    origin: SourcePosition,
}

impl<'s> ScriptPieces<'s> {
    pub(super) fn new(script: &'s str) -> Self {
        Self { rest: script, origin: SourcePosition { line: 1, column: 1 } }
    }

    pub(super) fn is_done(&self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn tokenize_next(&mut self) -> SqlResult<Vec<TokenWithSpan>> {
        if let Some(length) = self.measure_piece() {
            let (piece, rest) = self.rest.split_at(length);
            let start = Location::new(self.origin.line, self.origin.column);
            let end = piece.chars().fold(start, advance_location);
            // The lexer chose the boundary. Use it only if the last token of `sqlparser`'s
            // tokenizer ends there too, and otherwise tokenize all the rest.
            if let Ok(tokens) = tokenize_at(piece, self.origin)
                && tokens.last().is_some_and(|last| last.span.end == end)
            {
                self.rest = rest;
                self.origin = SourcePosition { line: end.line, column: end.column };
                return Ok(tokens);
            }
        }
        tokenize_at(std::mem::take(&mut self.rest), self.origin)
    }

    /// The length of the next piece, or `None` if the rest must be tokenized as a whole: it is
    /// short, has no boundary, or has `COPY` data.
    fn measure_piece(&self) -> Option<usize> {
        if self.rest.len() < PIECE_BYTES_MIN {
            return None;
        }
        let mut unread = self.rest;
        let mut is_in_copy = false;
        loop {
            let text = take_lexeme(&mut unread)?.text;
            is_in_copy = text.eq_ignore_ascii_case("copy") || (is_in_copy && text != ";");
            // The rows after `COPY ... FROM STDIN` are one token.
            if is_in_copy && text.eq_ignore_ascii_case("stdin") {
                return None;
            }
            let length = self.rest.len() - unread.len();
            if length >= PIECE_BYTES_MIN && !is_in_copy && matches!(text, "," | ";") {
                return Some(length);
            }
        }
    }
}

/// The location after `character`.
pub(super) fn advance_location(at: Location, character: char) -> Location {
    if character == '\n' {
        Location::new(at.line + 1, 1)
    } else {
        Location::new(at.line, at.column + 1)
    }
}
