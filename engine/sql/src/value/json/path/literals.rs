//! The strings, names and numbers of a JSON path, which follow JavaScript instead of JSON.

use num_bigint::BigInt;

use super::{PathParser, is_name_character};
use crate::base::{SqlResult, sqlstate};
use crate::value::ExactDecimal;

impl PathParser<'_> {
    pub(super) fn read_string(&mut self) -> SqlResult<String> {
        self.expect("\"")?;
        let text = self.read_escaped(|character| !matches!(character, '"' | '\\'))?;
        self.expect("\"").map(|()| text)
    }

    /// Reads escapes and the characters that `accepts`, which must exclude the backslash.
    pub(super) fn read_escaped(&mut self, accepts: fn(char) -> bool) -> SqlResult<String> {
        // Collect UTF-16, so that two escapes can form a surrogate pair.
        let mut units: Vec<u16> = self.take_while(accepts).encode_utf16().collect();
        while let Some(escape) = self.rest.strip_prefix('\\') {
            let (code, rest) = split_escape(escape).ok_or_else(|| self.reject())?;
            match (char::from_u32(code), u16::try_from(code)) {
                (Some('\0'), _) => {
                    bail!(sqlstate::UNTRANSLATABLE_CHARACTER, "unsupported Unicode escape sequence")
                }
                (Some(character), _) => {
                    units.extend_from_slice(character.encode_utf16(&mut [0; 2]))
                }
                (None, Ok(surrogate)) => units.push(surrogate),
                (None, Err(_)) => return Err(self.reject()),
            }
            self.rest = rest;
            units.extend(self.take_while(accepts).encode_utf16());
        }
        String::from_utf16(&units).map_err(|_| {
            error!(sqlstate::INVALID_TEXT_REPRESENTATION, "a JSON path has an unpaired surrogate")
        })
    }

    /// Reads digits that single underscores can separate. There may be none.
    fn read_digits(&mut self, radix: u32) -> SqlResult<String> {
        let digits = self.take_while(|it| it.is_digit(radix) || it == '_');
        if !digits.is_empty() && digits.split('_').any(str::is_empty) {
            return Err(self.reject());
        }
        Ok(digits.replace('_', ""))
    }

    pub(super) fn read_number(&mut self) -> SqlResult<ExactDecimal> {
        let radix = match self.rest.get(..2) {
            Some("0x" | "0X") => 16,
            Some("0o" | "0O") => 8,
            Some("0b" | "0B") => 2,
            _ => 10,
        };
        let number = if radix == 10 {
            self.read_decimal()?
        } else {
            self.rest = &self.rest[2..];
            let integer = BigInt::parse_bytes(self.read_digits(radix)?.as_bytes(), radix);
            ExactDecimal::new(integer.ok_or_else(|| self.reject())?, 0)?
        };
        if self.rest.starts_with(is_name_character) { Err(self.reject()) } else { Ok(number) }
    }

    fn read_decimal(&mut self) -> SqlResult<ExactDecimal> {
        let start = self.rest;
        // A leading zero is valid only by itself: `0.5`, but not `05`.
        let mut is_valid = self.read_digits(10)?.len() <= 1 || !start.starts_with('0');
        if let Some(fraction) = self.rest.strip_prefix('.') {
            self.rest = fraction;
            self.read_digits(10)?;
        }
        if let Some(exponent) = self.rest.strip_prefix(['e', 'E']) {
            self.rest = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
            is_valid &= !self.read_digits(10)?.is_empty();
        }
        if !is_valid {
            return Err(self.reject());
        }
        ExactDecimal::parse(&start[..start.len() - self.rest.len()].replace('_', ""))
    }
}

/// The code of the escape that follows a backslash, and the text after it.
fn split_escape(escape: &str) -> Option<(u32, &str)> {
    let mut characters = escape.chars();
    let letter = characters.next()?;
    let rest = characters.as_str();
    let (digits, rest) = match letter {
        'u' if rest.starts_with('{') => rest[1..].split_once('}')?,
        'u' => rest.split_at_checked(4)?,
        'x' => rest.split_at_checked(2)?,
        // These letters stand for the consecutive control characters from backspace on.
        _ => return Some(("btnvfr".find(letter).map_or(letter.into(), |at| 8 + at as u32), rest)),
    };
    Some((u32::from_str_radix(digits, 16).ok()?, rest))
}
