//! Adds the parentheses that `sqlparser` needs in `FROM`: around the right side of a join if that
//! is itself a join, and around a call with special syntax, which becomes `ROWS FROM (call)`.
//!
//! For example, `a JOIN b JOIN c ON x ON y` becomes `a JOIN (b JOIN c ON x) ON y`, and `FROM
//! current_date` becomes `FROM current_date()`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::normalize::ROWS_FROM;
use crate::syntax::tokens::is_token;

/// The functions that are called without parentheses.
const VALUE_FUNCTIONS: [&str; 9] = [
    "current_catalog",
    "current_date",
    "current_schema",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
];

/// A join that waits for its `ON` or `USING`.
struct OpenJoin {
    /// The position of its right side in the output.
    start: usize,
    has_nested_join: bool,
}

/// The state within one pair of parentheses.
#[derive(Default)]
struct GroupState {
    /// Whether `FROM` starts a clause here, and is not part of a call such as `EXTRACT`.
    is_statement: bool,
    is_in_from: bool,
    /// Whether the next `JOIN` follows `CROSS` or `NATURAL`.
    is_unconditional: bool,
    joins: Vec<OpenJoin>,
    /// Whether an inserted `ROWS FROM (` must be closed after the next inner pair of parentheses.
    has_open_call: bool,
}

fn append(output: &mut Vec<TokenWithSpan>, tokens: impl IntoIterator<Item = Token>) {
    output.extend(tokens.into_iter().map(TokenWithSpan::wrap));
}

impl GroupState {
    /// Handles a keyword before it is copied to `output`.
    fn read_keyword(
        &mut self,
        keyword: Keyword,
        [previous, next]: [&Token; 2],
        output: &mut Vec<TokenWithSpan>,
    ) {
        use Keyword::*;
        match keyword {
            SELECT | UPDATE => self.is_statement = true,
            // `IS DISTINCT FROM` does not start a clause.
            FROM if !is_token(previous, "distinct") => self.is_in_from = self.is_statement,
            WHERE | INTO | GROUP | ORDER | UNION | INTERSECT | EXCEPT | RETURNING | DO => {
                self.is_in_from = false
            }
            CROSS | NATURAL => self.is_unconditional = true,
            // Before a comma or `FROM`, the word is a column label.
            JOIN if *next != Token::Comma && !is_token(next, "from") => {
                if let Some(outer) = self.joins.last_mut() {
                    outer.has_nested_join = true;
                }
                if !std::mem::take(&mut self.is_unconditional) {
                    self.joins.push(OpenJoin { start: output.len() + 1, has_nested_join: false });
                }
            }
            // A condition belongs to the innermost open join.
            ON | USING => {
                if let Some(OpenJoin { start, has_nested_join: true }) = self.joins.pop() {
                    output.insert(start, TokenWithSpan::wrap(Token::LParen));
                    append(output, [Token::RParen]);
                }
            }
            EXTRACT | SUBSTRING | TRIM | POSITION | OVERLAY | CAST
                if *next == Token::LParen && self.starts_item(output) =>
            {
                append(output, [Token::make_word(ROWS_FROM, Some('"')), Token::LParen]);
                self.has_open_call = true;
            }
            _ => {}
        }
    }

    /// Whether an item of `FROM` follows `output`.
    fn starts_item(&self, output: &[TokenWithSpan]) -> bool {
        let [.., earlier, previous] = output else { return false };
        let follows = |text: &str| is_token(&previous.token, text);
        let is_first = follows("from") && !is_token(&earlier.token, "distinct");
        follows("join") || follows("lateral") || (self.is_in_from && (is_first || follows(",")))
    }
}

/// Rewrites one statement whose nesting has been checked.
pub(in crate::syntax) fn rewrite_from_items(tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
    let mut output = Vec::with_capacity(tokens.len());
    let mut outer = Vec::new();
    let mut group = GroupState::default();
    for (at, token) in tokens.iter().enumerate() {
        let previous = tokens[..at].last().map_or(&Token::EOF, |it| &it.token);
        let next = tokens.get(at + 1).map_or(&Token::EOF, |it| &it.token);
        match &token.token {
            Token::LParen | Token::LBracket => outer.push(std::mem::take(&mut group)),
            Token::RParen | Token::RBracket => {
                group = outer.pop().unwrap_or_default();
                // Double the call's `)` to close the inserted `ROWS FROM (`.
                if std::mem::take(&mut group.has_open_call) {
                    output.push(token.clone());
                }
            }
            // After `.` or `AS`, a keyword is an ordinary name.
            Token::Word(word) if *previous != Token::Period && !is_token(previous, "as") => {
                group.read_keyword(word.keyword, [previous, next], &mut output)
            }
            _ => {}
        }
        let is_call = matches!(token.token, Token::Word(_))
            && VALUE_FUNCTIONS.iter().any(|name| is_token(&token.token, name))
            && *next != Token::LParen
            && group.starts_item(&output);
        output.push(token.clone());
        if is_call {
            append(&mut output, [Token::LParen, Token::RParen]);
        }
    }
    output
}
