//! Estimates the memory of parsing before it is allocated.
//!
//! Only the entry points for a client's statements reserve this memory. The parser itself must not:
//! it also compiles stored definitions, and if a reservation failed under load, the catalog would
//! cache that failure.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::base::lexer::{LexemeKind, take_lexeme};
use crate::base::limits::{
    LIST_ITEMS_MAX, SOURCE_BYTES_MAX, STATEMENT_TOKENS_MAX, SYNTAX_TREE_BYTES_MAX, too_complex,
};
use crate::base::{MemoryLease, SqlResult};

/// SQL up to this size is not measured.
pub(crate) const SMALL_SOURCE_BYTES_MAX: usize = 4 << 10;
/// A query with up to this many tokens is not measured.
pub(super) const SMALL_QUERY_TOKENS_MAX: usize = 2_000;

// These estimates of `sqlparser`'s types are constants instead of `size_of`, so that every build
// refuses the same statements.
const TOKEN_BYTES: usize = 96;
const EXPRESSION_BYTES: usize = 384;
/// An item of a clause such as `FROM` or `ORDER BY`.
const CLAUSE_ITEM_BYTES: usize = 3 << 10;
const QUERY_BYTES: usize = 12 << 10;

/// The size of the statement that is being read.
#[derive(Default)]
struct StatementSize<'s> {
    verb: Option<&'s str>,
    lexemes: usize,
    commas: usize,
    bytes: usize,
}

impl StatementSize<'_> {
    /// Whether the statement's string literals can contain code, such as a function body, which is
    /// parsed too.
    fn can_have_body(&self) -> bool {
        self.has_verb("do") || self.has_verb("create")
    }

    fn has_verb(&self, verb: &str) -> bool {
        self.verb.is_some_and(|it| it.eq_ignore_ascii_case(verb))
    }
}

/// Estimates the memory for splitting `script`, and for parsing and binding one statement at a
/// time. The result is 0 for a small script.
///
/// # Errors
/// If a statement is too large to run.
pub fn estimate_parsing_bytes(mut script: &str) -> SqlResult<usize> {
    if script.len() <= SMALL_SOURCE_BYTES_MAX {
        return Ok(0);
    }
    let mut statement = StatementSize::default();
    let mut splitting_bytes = 0;
    let mut peak_bytes = 0;
    while let Some(lexeme) = take_lexeme(&mut script) {
        let text = lexeme.text;
        let tree_bytes = match lexeme.kind {
            LexemeKind::Word => {
                statement.verb.get_or_insert(text);
                if text.eq_ignore_ascii_case("select") { QUERY_BYTES } else { EXPRESSION_BYTES }
            }
            LexemeKind::String | LexemeKind::EscapeString | LexemeKind::DollarString
                if statement.can_have_body() =>
            {
                // In the worst case, each byte of the body becomes a token. A body beyond the
                // limit is not parsed.
                text.len().min(SOURCE_BYTES_MAX) * TOKEN_BYTES
            }
            kind if kind.is_blank() || matches!(text, "," | ")") => 0,
            _ => EXPRESSION_BYTES,
        };
        let token_bytes = TOKEN_BYTES + text.len();
        splitting_bytes += token_bytes;
        statement.bytes += token_bytes + tree_bytes;
        statement.lexemes += 1;
        statement.commas += usize::from(text == ",");
        // Splitting holds the tokens of the whole script, and parsing holds one statement.
        peak_bytes = statement.bytes.max(splitting_bytes).max(peak_bytes);
        if text == ";" {
            statement = StatementSize::default();
        } else if statement.commas > LIST_ITEMS_MAX && !statement.has_verb("insert") {
            return Err(too_complex("list_items_max", LIST_ITEMS_MAX));
        } else if statement.lexemes > STATEMENT_TOKENS_MAX {
            return Err(too_complex("statement_tokens_max", STATEMENT_TOKENS_MAX));
        }
    }
    Ok(peak_bytes)
}

/// Reserves the memory for parsing and binding `script` in this thread's pool.
pub(crate) fn reserve_parsing(script: &str) -> SqlResult<MemoryLease> {
    let lease = MemoryLease::default();
    lease.cover(estimate_parsing_bytes(script)?)?;
    Ok(lease)
}

/// Fails if `sqlparser`'s tree for `tokens` would be too large. The caller must already have
/// limited their nesting depth.
pub(super) fn check_tree_size(tokens: &[TokenWithSpan]) -> SqlResult<()> {
    if tokens.len() <= SMALL_QUERY_TOKENS_MAX {
        return Ok(());
    }
    // `item_bytes` is the cost of another list item within the current brackets. `enclosing` saves
    // that cost for each outer pair of brackets.
    let mut item_bytes = 0;
    let mut enclosing = Vec::new();
    let mut bytes = 0_usize;
    for token in tokens {
        bytes += match &token.token {
            Token::Comma => item_bytes,
            Token::LParen | Token::LBracket => {
                enclosing.push(item_bytes);
                item_bytes = 0;
                // A list starts with the capacity for four expressions.
                3 * EXPRESSION_BYTES
            }
            Token::RParen | Token::RBracket => {
                item_bytes = enclosing.pop().unwrap_or(0);
                0
            }
            Token::Word(word) => match word.keyword {
                Keyword::SELECT | Keyword::TABLE => {
                    item_bytes = CLAUSE_ITEM_BYTES;
                    QUERY_BYTES
                }
                Keyword::VALUES => {
                    item_bytes = 0;
                    2 * QUERY_BYTES
                }
                Keyword::FROM
                | Keyword::JOIN
                | Keyword::USING
                | Keyword::BY
                | Keyword::SET
                | Keyword::RETURNING => {
                    item_bytes = CLAUSE_ITEM_BYTES;
                    CLAUSE_ITEM_BYTES
                }
                _ => EXPRESSION_BYTES,
            },
            _ => EXPRESSION_BYTES,
        };
    }
    if bytes > SYNTAX_TREE_BYTES_MAX {
        return Err(too_complex("syntax_tree_bytes_max", SYNTAX_TREE_BYTES_MAX));
    }
    Ok(())
}
