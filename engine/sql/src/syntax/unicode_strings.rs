//! Decodes `U&'..'` literals. `sqlparser`'s tokenizer cannot, because it does not know `UESCAPE`.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::{TokenCursor, is_token};
use crate::base::{SqlResult, sqlstate};

/// Replaces each escape of four hexadecimal digits, or of `+` and six, by its character.
fn decode_escapes(mut text: &str, escape: char) -> Option<String> {
    // Two escapes can form a surrogate pair.
    let mut units = Vec::with_capacity(text.len());
    while let Some((plain, rest)) = text.split_once(escape) {
        units.extend(plain.encode_utf16());
        let (code, rest) = match (rest.strip_prefix(escape), rest.strip_prefix('+')) {
            (Some(rest), _) => (u32::from(escape), rest),
            (_, Some(rest)) => split_code(rest, 6)?,
            _ => split_code(rest, 4)?,
        };
        match u16::try_from(code) {
            Ok(0) => return None,
            Ok(unit) => units.push(unit),
            Err(_) => units.extend_from_slice(char::from_u32(code)?.encode_utf16(&mut [0; 2])),
        }
        text = rest;
    }
    units.extend(text.encode_utf16());
    String::from_utf16(&units).ok()
}

fn split_code(text: &str, length: usize) -> Option<(u32, &str)> {
    let (digits, rest) = text.split_at_checked(length)?;
    let code = digits.chars().try_fold(0, |code, digit| Some(code * 16 + digit.to_digit(16)?))?;
    Some((code, rest))
}

fn read_escape_character(cursor: &mut TokenCursor<'_>) -> SqlResult<char> {
    if !cursor.eat("uescape") {
        return Ok('\\');
    }
    match cursor.read_string()?.as_bytes() {
        [escape]
            if escape.is_ascii_graphic()
                && !escape.is_ascii_hexdigit()
                && !b"+'\"".contains(escape) =>
        {
            Ok(char::from(*escape))
        }
        _ => Err(error!(sqlstate::SYNTAX_ERROR, "invalid Unicode escape character")),
    }
}

/// Replaces the tokens of each such literal by an ordinary string.
pub(super) fn decode_unicode_strings(tokens: Vec<TokenWithSpan>) -> SqlResult<Vec<TokenWithSpan>> {
    if tokens.iter().all(|it| it.token != Token::Ampersand) {
        return Ok(tokens);
    }
    let mut cursor = TokenCursor::new(&tokens);
    let mut output = Vec::with_capacity(tokens.len());
    while let Some(mut next) = cursor.rest.first().cloned() {
        let position = cursor.position();
        cursor.advance();
        if let [ampersand, literal, rest @ ..] = cursor.rest
            && ampersand.token == Token::Ampersand
            && let Token::SingleQuotedString(text) = &literal.token
            && is_token(&next.token, "u")
            && next.span.end == ampersand.span.start
            && ampersand.span.end == literal.span.start
        {
            cursor.rest = rest;
            let decoded = decode_escapes(text, read_escape_character(&mut cursor)?);
            let invalid = || error!(sqlstate::SYNTAX_ERROR, "invalid Unicode escape").at(position);
            next.token = Token::SingleQuotedString(decoded.ok_or_else(invalid)?);
            next.span.end = tokens[tokens.len() - cursor.rest.len() - 1].span.end;
        }
        output.push(next);
    }
    Ok(output)
}
