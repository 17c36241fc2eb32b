//! Wraps syntax in the call of a reserved name, so that `sqlparser` reads it as an expression.
//!
//! This applies to `JSON_TABLE(..)`, and to targets of `SET` and `INSERT` that have subscripts or
//! fields. For example, `SET a[1].b = 2` becomes `SET "assigned part"(a[1].b) = 2`.

use std::ops::Range;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::syntax::sql_json::JSON_TABLE;
use crate::syntax::tokens::{TokenCursor, is_token};

/// The function that encloses a target such as `a[1].b`.
pub(in crate::syntax) const ASSIGNED_PART: &str = marker!("assigned part");

/// The clause that is being read within one pair of brackets.
#[derive(Clone, Copy, PartialEq)]
enum OpenClause {
    Other,
    Update,
    Assignments,
    /// The arguments of `json_table`, whose name is at `start`.
    JsonTable {
        start: usize,
        has_columns: bool,
    },
}

/// Rewrites one statement whose nesting has been checked.
pub(in crate::syntax) fn enclose_expressions(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut marks = Vec::new();
    for (name, range) in find_expressions(&tokens) {
        marks.push((range.start, vec![Token::make_word(name, Some('"')), Token::LParen]));
        marks.push((range.end, vec![Token::RParen]));
    }
    if marks.is_empty() {
        return tokens;
    }
    marks.sort_by_key(|(position, _)| *position);
    let mut output = Vec::with_capacity(tokens.len());
    let mut copied = 0;
    for (position, mark) in marks {
        output.extend_from_slice(&tokens[copied..position]);
        output.extend(mark.into_iter().map(TokenWithSpan::wrap));
        copied = position;
    }
    output.extend_from_slice(&tokens[copied..]);
    output
}

/// Returns the token ranges to wrap, each with the name of its wrapper. One pass tracks the current
/// clause at each level of brackets, and looks ahead for targets after `INSERT`, after `SET`, and
/// after each comma between assignments.
fn find_expressions(tokens: &[TokenWithSpan]) -> Vec<(&'static str, Range<usize>)> {
    let mut found = Vec::new();
    let mut outer = Vec::new();
    let mut clause = OpenClause::Other;
    for (at, TokenWithSpan { token, .. }) in tokens.iter().enumerate() {
        let previous = tokens[..at].last().map_or(&Token::EOF, |it| &it.token);
        let keyword = match token {
            Token::Word(word) if *previous != Token::Period => word.keyword,
            _ => Keyword::NoKeyword,
        };
        let reader = TargetReader {
            cursor: TokenCursor::new(&tokens[at + 1..]),
            length: tokens.len(),
            parts: Vec::new(),
        };
        let mut parts = None;
        match (token, keyword, clause) {
            (Token::LParen | Token::LBracket, ..) => {
                outer.push(clause);
                clause = if is_token(previous, "json_table") {
                    OpenClause::JsonTable { start: at - 1, has_columns: false }
                } else {
                    OpenClause::Other
                };
            }
            (Token::RParen | Token::RBracket, ..) => {
                if let OpenClause::JsonTable { start, has_columns: true } = clause {
                    found.push((JSON_TABLE, start..at + 1));
                }
                clause = outer.pop().unwrap_or(OpenClause::Other);
            }
            (_, Keyword::COLUMNS, OpenClause::JsonTable { start, .. })
                if reader.cursor.is_at("(") =>
            {
                clause = OpenClause::JsonTable { start, has_columns: true };
            }
            (_, Keyword::UPDATE, _) => clause = OpenClause::Update,
            (_, Keyword::RETURNING, _) => clause = OpenClause::Other,
            (_, Keyword::INSERT, _) => parts = reader.read_insert(),
            (_, Keyword::SET, OpenClause::Update) | (Token::Comma, _, OpenClause::Assignments) => {
                clause = OpenClause::Assignments;
                parts = reader.read_assignment();
            }
            _ => {}
        }
        found.extend(parts.into_iter().flatten().map(|range| (ASSIGNED_PART, range)));
    }
    found
}

/// Looks ahead for assignment targets that have subscripts or fields. Its methods return `None` if
/// the tokens turn out not to be targets.
struct TargetReader<'t> {
    cursor: TokenCursor<'t>,
    /// The number of tokens in the statement.
    length: usize,
    /// The token range of each such target.
    parts: Vec<Range<usize>>,
}

impl TargetReader<'_> {
    fn read_assignment(mut self) -> Option<Vec<Range<usize>>> {
        if self.cursor.is_at("(") {
            self.read_list()?;
        } else {
            self.read_target()?;
        }
        self.cursor.is_at("=").then_some(self.parts)
    }

    fn read_insert(mut self) -> Option<Vec<Range<usize>>> {
        // The `INSERT` of `MERGE` names no table.
        if self.cursor.eat("into") {
            self.cursor.read_qualified().ok()?;
        }
        if self.cursor.eat("as") {
            self.cursor.advance();
        }
        self.read_list()?;
        Some(self.parts)
    }

    fn read_list(&mut self) -> Option<()> {
        self.cursor.eat("(").then_some(())?;
        self.read_target()?;
        while self.cursor.eat(",") {
            self.read_target()?;
        }
        self.cursor.eat(")").then_some(())
    }

    fn read_target(&mut self) -> Option<()> {
        let start = self.length - self.cursor.rest.len();
        self.cursor.read_name().ok()?;
        while let Some(symbol) = self.cursor.eat_any(&[".", "["]) {
            if symbol == "[" {
                self.cursor.take_until(&["]"]);
            }
            self.cursor.advance();
        }
        let end = self.length - self.cursor.rest.len();
        self.parts.extend((end > start + 1).then_some(start..end));
        Some(())
    }
}
