//! Rows as `INSERT` statements write them, with one or many rows each.

use std::io::BufRead;

use aerodb_sql::value::wire::copy::unescape;
use memchr::{memchr, memchr2};

use crate::SourceError;
use crate::postgres::rows::{RowReader, RowValues};

/// Reads the rows of statements that insert into one table, with the same columns.
pub(crate) struct InsertReader<R> {
    input: R,
    line: u64,
    /// Lines end in CR LF, also those within texts.
    has_crlf: bool,
    /// Backslashes are ordinary characters of a text without `E`.
    standard_strings: bool,
    /// `VALUES` was read, and rows follow.
    in_values: bool,
    /// A minus or slash was taken that begins no comment.
    sign: Option<u8>,
    /// The first expression in the row, which cannot be used because of it.
    problem: Option<SourceError>,
}

impl<R: BufRead> InsertReader<R> {
    /// `line` is that of the first statement.
    pub(crate) fn new(input: R, line: u64, has_crlf: bool, standard_strings: bool) -> Self {
        let (in_values, sign, problem) = (false, None, None);
        Self { input, line, has_crlf, standard_strings, in_values, sign, problem }
    }

    fn peek(&mut self) -> Result<Option<u8>, SourceError> {
        Ok(self.input.fill_buf().map_err(SourceError::new)?.first().copied())
    }

    fn take(&mut self) -> Result<u8, SourceError> {
        let byte = self.peek()?.ok_or_else(unfinished)?;
        self.input.consume(1);
        self.line += u64::from(byte == b'\n');
        Ok(byte)
    }

    fn take_if(&mut self, wanted: u8) -> Result<bool, SourceError> {
        let is_it = self.peek()? == Some(wanted);
        if is_it {
            self.take()?;
        }
        Ok(is_it)
    }

    /// Passes over blanks and comments, and returns what follows without taking it.
    fn skip_blanks(&mut self) -> Result<Option<u8>, SourceError> {
        while self.sign.is_none() {
            match self.peek()? {
                Some(byte) if byte.is_ascii_whitespace() => {
                    self.take()?;
                }
                Some(byte @ (b'-' | b'/')) => {
                    self.take()?;
                    match (byte, self.peek()?) {
                        (b'-', Some(b'-')) => {
                            while self.peek()?.is_some_and(|byte| byte != b'\n') {
                                self.take()?;
                            }
                        }
                        (b'/', Some(b'*')) => self.skip_comment()?,
                        _ => self.sign = Some(byte),
                    }
                }
                other => return Ok(other),
            }
        }
        Ok(self.sign)
    }

    /// Passes over a comment whose slash was taken. Others may lie in it.
    fn skip_comment(&mut self) -> Result<(), SourceError> {
        self.take()?;
        let mut depth = 1;
        while depth > 0 {
            match self.take()? {
                b'*' if self.take_if(b'/')? => depth -= 1,
                b'/' if self.take_if(b'*')? => depth += 1,
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads a word or number into `word`.
    fn word(&mut self, word: &mut Vec<u8>) -> Result<(), SourceError> {
        word.extend(self.sign.take());
        let is_part =
            |byte: u8| byte.is_ascii_alphanumeric() || b"_.+-$".contains(&byte) || byte >= 0x80;
        while let Some(byte) = self.peek()?.filter(|byte| is_part(*byte)) {
            word.push(byte);
            self.input.consume(1);
        }
        Ok(())
    }

    /// Reads up to the quote that ends a text or name. The first one was taken.
    fn quoted(&mut self, quote: u8, escapes: bool, into: &mut Vec<u8>) -> Result<(), SourceError> {
        loop {
            let buffer = self.input.fill_buf().map_err(SourceError::new)?;
            if buffer.is_empty() {
                return Err(unfinished());
            }
            let found = match escapes {
                true => memchr2(quote, b'\\', buffer),
                false => memchr(quote, buffer),
            };
            let piece = &buffer[..found.unwrap_or(buffer.len())];
            into.extend_from_slice(piece);
            self.line += memchr::memchr_iter(b'\n', piece).count() as u64;
            let used = piece.len();
            self.input.consume(used);
            if found.is_none() {
                continue;
            }
            if self.take()? == b'\\' {
                self.escape(into)?;
            } else if self.take_if(quote)? {
                into.push(quote);
            } else {
                return Ok(());
            }
        }
    }

    fn escape(&mut self, into: &mut Vec<u8>) -> Result<(), SourceError> {
        let mut escape = vec![self.take()?];
        let (radix, most) = match escape[0] {
            b'0'..=b'7' => (8, 3),
            b'x' => (16, 3),
            b'u' => (16, 5),
            b'U' => (16, 9),
            _ => (16, 1),
        };
        while escape.len() < most {
            match self.peek()? {
                Some(byte) if char::from(byte).is_digit(radix) => escape.push(byte),
                _ => break,
            }
            self.input.consume(1);
        }
        if !matches!(escape[0], b'u' | b'U') {
            unescape(&escape, into);
            return Ok(());
        }
        let digits = String::from_utf8_lossy(&escape[1..]).into_owned();
        let character = u32::from_str_radix(&digits, 16).ok().and_then(char::from_u32);
        let character = character
            .ok_or_else(|| SourceError::new(format!("invalid Unicode escape \\u{digits}")))?;
        into.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        Ok(())
    }

    /// Passes over the statement's beginning; `false` if no statement follows.
    fn begin_statement(&mut self) -> Result<bool, SourceError> {
        let mut word = Vec::new();
        loop {
            match self.skip_blanks()? {
                None if word.is_empty() => return Ok(false),
                None => return Err(unfinished()),
                Some(b'"') => {
                    self.take()?;
                    self.quoted(b'"', false, &mut word)?;
                    word.clear();
                    word.push(b'"');
                }
                Some(b'(' | b')' | b',' | b'.') => {
                    self.take()?;
                }
                Some(_) => {
                    word.clear();
                    self.word(&mut word)?;
                    if word.is_empty() {
                        return Err(SourceError::new(
                            "expected a list of rows in the INSERT statement",
                        ));
                    }
                    if word.eq_ignore_ascii_case(b"values") && self.skip_blanks()? == Some(b'(') {
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Reads a value, and appends it if it is a text.
    fn value(&mut self, into: &mut Vec<u8>) -> Result<InsertedValue, SourceError> {
        let start = into.len();
        let first = self.skip_blanks()?.ok_or_else(unfinished)?;
        let mut value = InsertedValue::Text;
        if first == b'\'' {
            self.take()?;
            self.quoted(b'\'', !self.standard_strings, into)?;
        } else {
            self.word(into)?;
            let word = &into[start..];
            if self.peek()? == Some(b'\'') {
                let escapes = word.eq_ignore_ascii_case(b"e") || !self.standard_strings;
                if !(word.len() == 1 && b"eEbBnN".contains(&word[0])) {
                    self.problem = self.problem.take().or(Some(expression(word)));
                    return Ok(InsertedValue::Null);
                }
                into.truncate(start);
                self.take()?;
                self.quoted(b'\'', escapes, into)?;
            } else if word.eq_ignore_ascii_case(b"null") {
                into.truncate(start);
                value = InsertedValue::Null;
            } else if word.eq_ignore_ascii_case(b"default") {
                into.truncate(start);
                value = InsertedValue::Default;
            } else if !is_plain(word) {
                let found = if word.is_empty() { std::slice::from_ref(&first) } else { word };
                self.problem = self.problem.take().or(Some(expression(found)));
                return Ok(InsertedValue::Null);
            }
        }
        if self.has_crlf && memchr(b'\r', &into[start..]).is_some() {
            let text = into.split_off(start);
            let is_kept = |(at, byte): (usize, &u8)| {
                (*byte != b'\r' || text.get(at + 1) != Some(&b'\n')).then_some(*byte)
            };
            into.extend(text.iter().enumerate().filter_map(is_kept));
        }
        self.skip_cast()?;
        Ok(value)
    }

    /// Passes over a cast, such as `::public.mood[]` or `::numeric(10,2)`.
    fn skip_cast(&mut self) -> Result<(), SourceError> {
        while self.skip_blanks()? == Some(b':') {
            self.take()?;
            self.take()?;
            let mut ignored = Vec::new();
            while let Some(byte) = self.peek()? {
                match byte {
                    b'"' => {
                        self.take()?;
                        self.quoted(b'"', false, &mut ignored)?;
                    }
                    b'(' => while self.take()? != b')' {},
                    _ if byte.is_ascii_alphanumeric()
                        || byte.is_ascii_whitespace()
                        || b"_.[]$".contains(&byte)
                        || byte >= 0x80 =>
                    {
                        self.take()?;
                    }
                    _ => break,
                }
            }
        }
        Ok(())
    }

    /// Passes over what is left of an expression, up to the comma or parenthesis behind it.
    fn skip_expression(&mut self) -> Result<(), SourceError> {
        self.sign = None;
        let (mut open, mut last, mut ignored) = (0_usize, 0, Vec::new());
        loop {
            let byte = self.peek()?.ok_or_else(unfinished)?;
            if open == 0 && matches!(byte, b',' | b')') {
                return Ok(());
            }
            self.take()?;
            match byte {
                b'\'' => {
                    let escapes = matches!(last, b'e' | b'E') || !self.standard_strings;
                    self.quoted(byte, escapes, &mut ignored)?;
                }
                b'"' => self.quoted(byte, false, &mut ignored)?,
                b'(' | b'[' => open += 1,
                b')' | b']' => open = open.saturating_sub(1),
                _ => {}
            }
            last = byte;
            ignored.clear();
        }
    }

    /// Passes over what follows the rows, such as `ON CONFLICT DO NOTHING`.
    fn end_statement(&mut self) -> Result<(), SourceError> {
        (self.in_values, self.sign) = (false, None);
        let mut ignored = Vec::new();
        loop {
            match self.take()? {
                b';' => return Ok(()),
                quote @ (b'"' | b'\'') => self.quoted(quote, false, &mut ignored)?,
                _ => {}
            }
        }
    }
}

/// What stands in a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum InsertedValue {
    Text,
    Null,
    Default,
}

impl<R: BufRead> RowReader for InsertReader<R> {
    fn read_row(&mut self, row: &mut RowValues) -> Result<bool, SourceError> {
        row.number = self.line;
        if self.in_values && !(self.skip_blanks()? == Some(b',') && self.take_if(b',')?) {
            self.end_statement()?;
        }
        if !self.in_values {
            if !self.begin_statement()? {
                return Ok(false);
            }
            self.in_values = true;
        }
        let next = self.skip_blanks()?;
        row.number = self.line;
        if next != Some(b'(') {
            return Err(SourceError::new("expected a row in parentheses"));
        }
        self.take()?;
        let mut defaults = Vec::new();
        row.fill(|bytes, cells| {
            loop {
                let start = bytes.len();
                let value = self.value(bytes)?;
                if value == InsertedValue::Default {
                    defaults.push(cells.len());
                }
                cells.push((value == InsertedValue::Text).then_some(start..bytes.len()));
                let next = self.skip_blanks()?.ok_or_else(unfinished)?;
                if !matches!(next, b',' | b')') {
                    self.problem = self.problem.take().or(Some(expression(&[next])));
                    self.skip_expression()?;
                }
                if self.take()? == b')' {
                    return Ok(());
                }
            }
        })?;
        row.set_defaults(defaults);
        if let Some(problem) = self.problem.take() {
            row.refuse(problem);
        }
        Ok(true)
    }
}

/// A number, `true` or `false`.
fn is_plain(word: &[u8]) -> bool {
    let is_number = std::str::from_utf8(word).is_ok_and(|text| {
        text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c))
            && text.parse::<f64>().is_ok()
    });
    is_number || word.eq_ignore_ascii_case(b"true") || word.eq_ignore_ascii_case(b"false")
}

fn expression(found: &[u8]) -> SourceError {
    let found = String::from_utf8_lossy(found).into_owned();
    SourceError::new(format!(
        "expected a literal value, found an expression that starts with `{found}`"
    ))
    .advise("load the file into a database, then dump it with pg_dump")
}

fn unfinished() -> SourceError {
    SourceError::new("the file ends inside an INSERT: the dump is incomplete")
        .advise("dump the database again, and check the output and exit code of pg_dump")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, has_crlf: bool) -> Result<Vec<(u64, String)>, SourceError> {
        // A small buffer, so that everything is cut somewhere.
        let input = std::io::BufReader::with_capacity(7, text.as_bytes());
        let mut reader = InsertReader::new(input, 1, has_crlf, true);
        let (mut row, mut rows) = (RowValues::default(), Vec::new());
        while reader.read_row(&mut row)? {
            if let Some(problem) = row.take_problem() {
                rows.push((row.number, problem.problem));
                continue;
            }
            let values: Vec<&str> = (0..row.len()).map(|at| row.get(at).unwrap_or("∅")).collect();
            rows.push((row.number, values.join("|")));
        }
        Ok(rows)
    }

    #[test]
    fn rows_of_statements_are_read() {
        let script = "INSERT INTO public.\"values\" (id, \"a(\") VALUES\n\t(1, 'it''s\n two'),\n\t\
                      (-2.5e3, NULL) ON CONFLICT (id) DO NOTHING;\n\n-- more\n\
                      INSERT INTO public.\"values\" VALUES (true, E'\\\\x\\n\\u00e9'), \
                      ('{}'::jsonb, '\\x00'::pg_catalog.\"bytea\"), (B'101', '1'::numeric(3,1));\n";
        let rows = read(script, false).unwrap();
        let expected = [
            (2, "1|it's\n two"),
            (4, "-2.5e3|∅"),
            (7, "true|\\x\né"),
            (7, "{}|\\x00"),
            (7, "101|1"),
        ];
        assert_eq!(rows, expected.map(|(line, text)| (line, text.to_owned())));
        assert_eq!(read("INSERT INTO t VALUES ('a\r\nb');\r\n", true).unwrap()[0].1, "a\nb");
    }

    #[test]
    fn defaults_are_no_values() {
        let text = &b"INSERT INTO t VALUES (1, DEFAULT);"[..];
        let (mut reader, mut row) = (InsertReader::new(text, 1, false, true), RowValues::default());
        assert!(reader.read_row(&mut row).unwrap());
        assert!(row.get(1).is_none() && row.is_default(1) && !row.is_default(0));
    }

    #[test]
    fn expressions_refuse_their_row_only() {
        for (value, wanted) in [
            ("now()", "now"),
            ("1 + 1", "+"),
            ("(SELECT max(a, b) FROM c)", "("),
            ("1 / 2", "/"),
            ("3 - 2", "-"),
            ("ARRAY[1, f('a),(')]", "ARRAY"),
            ("'a'::text || E'\\'b'", "|"),
            ("'2026-01-02'::timestamp AT TIME ZONE 'UTC'", "'"),
            ("X'1F'", "X"),
        ] {
            let text = format!("INSERT INTO t VALUES (1, {value}, 2), (3, 'b', 4);");
            let rows = read(&text, false).unwrap();
            let problem = format!(
                "expected a literal value, found an expression that starts with `{wanted}`"
            );
            assert_eq!(rows, [(1, problem), (1, "3|b|4".to_owned())], "{value}");
        }
    }

    #[test]
    fn comments_are_passed_over() {
        let text = "INSERT INTO t VALUES (1, /* a /* , */ ) */ -2 -- it's\n);\n/* (3) */ INSERT \
                    INTO t VALUES (4, 5 /* ; */);";
        let expected = [(1, "1|-2".to_owned()), (3, "4|5".to_owned())];
        assert_eq!(read(text, false).unwrap(), expected);
    }

    #[test]
    fn early_ends_are_errors() {
        for values in ["(1, 'a", "(1)", "(now(", "(1 /* a"] {
            let error = read(&format!("INSERT INTO t VALUES {values}"), false).unwrap_err();
            assert!(error.to_string().contains("incomplete"), "{values}: {error}");
        }
    }
}
