//! Splits a text or CSV line of `COPY` into its fields.

use std::borrow::Cow;

use memchr::memchr2;

use super::format::{CopyFormat, CopySyntax};

impl CopyFormat {
    /// The fields of `line`, without quotes and escapes. `None` is a null.
    pub fn read_fields<'l>(&self, line: &'l [u8]) -> impl Iterator<Item = Option<Cow<'l, [u8]>>> {
        let mut unread = Some(line);
        let mut columns = self.columns.iter();
        std::iter::from_fn(move || {
            let line = unread?;
            let (field, rest) = self.split_field(line);
            // Skip the delimiter, which the last field lacks.
            unread = rest.get(1..);
            // The null string is compared with the raw input, so quotes or escapes make it an
            // ordinary value. `FORCE_NOT_NULL` and `FORCE_NULL` override that.
            let written = &line[..line.len() - rest.len()];
            let column = columns.next();
            let is_null = if written == self.null {
                column.is_none_or(|it| !it.is_never_null)
            } else {
                column.is_some_and(|it| it.is_null_when_quoted) && field == self.null
            };
            Some(if is_null { None } else { Some(field) })
        })
    }

    /// Returns the first field, and the rest from its delimiter on.
    fn split_field<'l>(&self, line: &'l [u8]) -> (Cow<'l, [u8]>, &'l [u8]) {
        let Self { syntax, delimiter, quote, escape, .. } = *self;
        let special = if syntax == CopySyntax::Csv { quote } else { b'\\' };
        let plain_bytes = memchr2(delimiter, special, line).unwrap_or(line.len());
        let (plain, mut line) = line.split_at(plain_bytes);
        if line.first() != Some(&special) {
            return (Cow::Borrowed(plain), line);
        }
        let mut field = plain.to_vec();
        let mut is_in_quotes = false;
        while let Some((&byte, rest)) = line.split_first() {
            if byte == delimiter && !is_in_quotes {
                break;
            }
            line = rest;
            if syntax == CopySyntax::Text && byte == b'\\' {
                line = unescape(line, &mut field);
            } else if is_in_quotes
                && byte == escape
                && line.first().is_some_and(|next| [quote, escape].contains(next))
            {
                // Inside CSV quotes, the escape character makes a following quote or escape
                // literal.
                field.push(line[0]);
                line = &line[1..];
            } else if syntax == CopySyntax::Csv && byte == quote {
                is_in_quotes = !is_in_quotes;
            } else {
                field.push(byte);
            }
        }
        (Cow::Owned(field), line)
    }
}

/// Appends the byte that an escape stands for, and returns the rest. `text` starts after the
/// backslash. String literals of the form `E'...'` have the same escapes.
pub fn unescape<'t>(text: &'t [u8], bytes: &mut Vec<u8>) -> &'t [u8] {
    let Some((&first, rest)) = text.split_first() else {
        bytes.push(b'\\');
        return text;
    };
    // Reads up to `most` leading digits, and returns their count and their value.
    let digits = |text: &[u8], radix: u32, most: usize| {
        let is_digit = |byte: &&u8| char::from(**byte).is_digit(radix);
        let count = text.iter().take(most).take_while(is_digit).count();
        let add =
            |sum: u32, byte: &u8| sum * radix + char::from(*byte).to_digit(radix).unwrap_or(0);
        (count, text[..count].iter().fold(0, add))
    };
    // 8, 12 and 11 are the ASCII codes of backspace, form feed and vertical tab.
    let meant = match first {
        b'b' => 8,
        b'f' => 12,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'v' => 11,
        b'0'..=b'7' => {
            let (count, value) = digits(text, 8, 3);
            bytes.push((value & 0xff) as u8);
            return &text[count..];
        }
        b'x' => {
            let (count, value) = digits(rest, 16, 2);
            bytes.push(if count == 0 { b'x' } else { value as u8 });
            return &rest[count..];
        }
        other => other,
    };
    bytes.push(meant);
    rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_a_dump_has_any_number_of_fields() {
        let format = CopyFormat::of_dump();
        for (line, expected) in [
            ("", vec![Some("")]),
            ("a\t", vec![Some("a"), Some("")]),
            ("\\N\t\\\\N\t\\Nx", vec![None, Some("\\N"), Some("Nx")]),
            ("a\\\tb\\x41\tc\rd\\", vec![Some("a\tbA"), Some("c\rd\\")]),
        ] {
            let fields: Vec<_> = format.read_fields(line.as_bytes()).collect();
            let expected = expected.iter().map(|it| it.map(|it| Cow::Borrowed(it.as_bytes())));
            assert_eq!(fields, expected.collect::<Vec<_>>(), "{line:?}");
        }
    }
}
