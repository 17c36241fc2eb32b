//! The rules for string literals that `sqlparser`'s tokenizer lacks.

use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer, TokenizerError};

use super::dialect::MeteredDialect;
use crate::base::lexer::{LexemeKind, take_lexeme};
use crate::base::{SqlError, sqlstate};

/// Reads the content of an ordinary literal as that of an `E'..'` literal.
fn decode_backslashes(text: &str) -> Option<String> {
    let literal = format!("E'{}'", text.replace('\'', "''"));
    let dialect = MeteredDialect::for_tokenizer();
    let tokens = Tokenizer::new(&dialect, &literal).tokenize().ok()?;
    let [Token::EscapedStringLiteral(decoded)] = &tokens[..] else { return None };
    Some(decoded.clone())
}

/// If the tokens are literals that a line break separates, appends `next` to `first` as SQL
/// requires, and returns true. The first part decides whether backslashes are escapes.
pub(super) fn append_continuation(first: &mut TokenWithSpan, next: &TokenWithSpan) -> bool {
    let Token::SingleQuotedString(more) = &next.token else { return false };
    if next.span.start.line == first.span.end.line {
        return false;
    }
    match &mut first.token {
        Token::SingleQuotedString(text) => text.push_str(more),
        Token::EscapedStringLiteral(text) => {
            let Some(decoded) = decode_backslashes(more) else { return false };
            text.push_str(&decoded);
        }
        _ => return false,
    }
    first.span.end = next.span.end;
    true
}

/// Converts an error of the tokenizer. It reports a literal as unterminated if an escape is not a
/// whole character, although PostgreSQL combines bytes and surrogates.
pub(super) fn report_invalid_token(source: &str, error: &TokenizerError) -> SqlError {
    let lines = source.split_inclusive('\n').skip(error.location.line.saturating_sub(1) as usize);
    let rest = lines.flat_map(str::chars).skip(error.location.column.saturating_sub(1) as usize);
    let rest: String = rest.collect();
    let lexeme = take_lexeme(&mut rest.as_str());
    if lexeme.is_some_and(|it| it.kind == LexemeKind::EscapeString && !it.is_unterminated) {
        let what = "an escape that is zero or only a part of a character";
        return SqlError::unsupported(what, r"Write each character as \uXXXX or \UXXXXXXXX.");
    }
    error!(sqlstate::SYNTAX_ERROR, "syntax error: {}", error.message)
}
