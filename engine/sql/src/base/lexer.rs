//! Finds the boundaries of words, quotes and comments in SQL. The lexer accepts any input, whole or
//! in pieces. Code that reads SQL without `sqlparser` builds on it.

use memchr::{memchr, memchr2, memmem};

/// The class of a piece of SQL text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LexemeKind {
    /// One character of white space.
    Space,
    /// `-- ...`, without the line break.
    LineComment,
    /// `/* ... */`, which can nest.
    BlockComment,
    /// A keyword, an unquoted name or digits.
    Word,
    /// `"..."`
    QuotedName,
    /// `'...'`
    String,
    /// `E'...'`
    EscapeString,
    /// `$tag$...$tag$`
    DollarString,
    /// One character of punctuation.
    Symbol,
}

impl LexemeKind {
    /// Whether it is white space or a comment.
    pub fn is_blank(self) -> bool {
        matches!(self, Self::Space | Self::LineComment | Self::BlockComment)
    }
}

/// A piece of SQL text, as it was written.
#[derive(Clone, Copy, Debug)]
pub struct SqlLexeme<'s> {
    /// Its class.
    pub kind: LexemeKind,
    /// Its text, including any quotes.
    pub text: &'s str,
    /// Whether the input ends before its closing delimiter.
    pub is_unterminated: bool,
}

impl<'s> SqlLexeme<'s> {
    /// The delimiter that opens a string or a quoted name. Empty for other kinds.
    pub fn opening_quote(&self) -> &'s str {
        let length = match self.kind {
            LexemeKind::QuotedName | LexemeKind::String => 1,
            LexemeKind::EscapeString => 2,
            LexemeKind::DollarString => measure_dollar_tag(self.text.as_bytes()).unwrap_or(0),
            _ => 0,
        };
        &self.text[..length]
    }

    /// The text between the quotes, with its escapes.
    pub fn content(&self) -> &'s str {
        let opening_bytes = self.opening_quote().len();
        let closing_bytes = match self.kind {
            _ if self.is_unterminated => 0,
            LexemeKind::EscapeString => 1,
            _ => opening_bytes,
        };
        &self.text[opening_bytes..self.text.len() - closing_bytes]
    }
}

/// Removes the first lexeme from `sql`, and returns it.
pub fn take_lexeme<'s>(sql: &mut &'s str) -> Option<SqlLexeme<'s>> {
    let mut lexer = SqlLexer::default();
    let (kind, length) = lexer.read(sql.as_bytes())?;
    let (text, rest) = sql.split_at(length);
    *sql = rest;
    Some(SqlLexeme { kind, text, is_unterminated: lexer.open.is_some() })
}

/// `sql` without its leading white space and comments.
pub fn skip_blanks(mut sql: &str) -> &str {
    let mut rest = sql;
    while take_lexeme(&mut rest).is_some_and(|lexeme| lexeme.kind.is_blank()) {
        sql = rest;
    }
    sql
}

/// Reads SQL that arrives in pieces, such as lines. Quotes and block comments can span pieces, but
/// words, delimiters and escapes cannot.
#[derive(Clone, Debug, Default)]
pub struct SqlLexer {
    /// Whether all strings have backslash escapes, as with `standard_conforming_strings = off`.
    pub escapes_all_strings: bool,
    /// The lexeme that the last piece left unterminated.
    open: Option<LexemeKind>,
    /// The delimiter of an open dollar-quoted string.
    dollar_tag: Vec<u8>,
    /// The number of open block comments.
    comment_depth: usize,
}

impl SqlLexer {
    /// The lexeme that the input so far leaves unterminated.
    pub fn open_lexeme(&self) -> Option<LexemeKind> {
        self.open
    }

    /// The kind and the length of the lexeme that starts or continues at the start of `text`.
    pub fn read(&mut self, text: &[u8]) -> Option<(LexemeKind, usize)> {
        if text.is_empty() {
            return None;
        }
        let (kind, start_bytes) = match self.open {
            Some(kind) => (kind, 0),
            None => self.read_start(text),
        };
        let rest_bytes = self.measure_rest(kind, &text[start_bytes..]);
        self.open = if rest_bytes.is_none() { Some(kind) } else { None };
        Some((kind, rest_bytes.map_or(text.len(), |rest_bytes| start_bytes + rest_bytes)))
    }

    /// The kind of the next lexeme, and the number of bytes that identify it.
    fn read_start(&mut self, text: &[u8]) -> (LexemeKind, usize) {
        if let Some(length) = measure_space(text) {
            return (LexemeKind::Space, length);
        }
        if let Some(length) = measure_dollar_tag(text) {
            self.dollar_tag = text[..length].to_vec();
            return (LexemeKind::DollarString, length);
        }
        match text {
            [b'-', b'-', ..] => (LexemeKind::LineComment, 2),
            [b'/', b'*', ..] => {
                self.comment_depth = 1;
                (LexemeKind::BlockComment, 2)
            }
            [b'"', ..] => (LexemeKind::QuotedName, 1),
            [b'\'', ..] if self.escapes_all_strings => (LexemeKind::EscapeString, 1),
            [b'\'', ..] => (LexemeKind::String, 1),
            [b'e' | b'E', b'\'', ..] => (LexemeKind::EscapeString, 2),
            [first, ..] if is_word_byte(*first) => (LexemeKind::Word, 1),
            _ => (LexemeKind::Symbol, 1),
        }
    }

    /// The remaining length of a lexeme that has started, if it ends within `text`.
    fn measure_rest(&mut self, kind: LexemeKind, text: &[u8]) -> Option<usize> {
        match kind {
            LexemeKind::Space | LexemeKind::Symbol => Some(0),
            LexemeKind::Word => Some(measure_word(text)),
            LexemeKind::LineComment => Some(memchr2(b'\n', b'\r', text).unwrap_or(text.len())),
            LexemeKind::BlockComment => self.measure_comment(text),
            LexemeKind::QuotedName => measure_quoted(text, |rest| memchr(b'"', rest)),
            LexemeKind::String => measure_quoted(text, |rest| memchr(b'\'', rest)),
            LexemeKind::EscapeString => measure_quoted(text, |rest| memchr2(b'\'', b'\\', rest)),
            LexemeKind::DollarString => {
                Some(memmem::find(text, &self.dollar_tag)? + self.dollar_tag.len())
            }
        }
    }

    fn measure_comment(&mut self, text: &[u8]) -> Option<usize> {
        let mut length = 0;
        while self.comment_depth > 0 {
            match text.get(length..length + 2)? {
                b"/*" => {
                    self.comment_depth += 1;
                    length += 2;
                }
                b"*/" => {
                    self.comment_depth -= 1;
                    length += 2;
                }
                _ => length += 1,
            }
        }
        Some(length)
    }
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// The length of the first character, if it is white space in Unicode.
fn measure_space(text: &[u8]) -> Option<usize> {
    let first = *text.first()?;
    let character = if first.is_ascii() {
        char::from(first)
    } else {
        let start = &text[..text.len().min(char::MAX.len_utf8())];
        start.utf8_chunks().next()?.valid().chars().next()?
    };
    character.is_whitespace().then_some(character.len_utf8())
}

fn measure_word(text: &[u8]) -> usize {
    let continues_word = |position: &usize| {
        let byte = text[*position];
        if byte.is_ascii() {
            is_word_byte(byte) || byte == b'$'
        } else {
            measure_space(&text[*position..]).is_none()
        }
    };
    (0..text.len()).take_while(continues_word).count()
}

/// The length of the `$tag$` that `text` starts with. `$1` is a parameter.
fn measure_dollar_tag(text: &[u8]) -> Option<usize> {
    let [b'$', rest @ ..] = text else { return None };
    let name_bytes = rest.iter().position(|byte| !is_word_byte(*byte))?;
    (rest[name_bytes] == b'$' && !rest[0].is_ascii_digit()).then_some(name_bytes + 2)
}

/// The length up to and including the closing quote. `find_special` finds the next quote or escape.
fn measure_quoted(text: &[u8], find_special: fn(&[u8]) -> Option<usize>) -> Option<usize> {
    let mut position = 0;
    loop {
        position += find_special(text.get(position..)?)?;
        let is_escape = text[position] == b'\\' || text.get(position + 1) == text.get(position);
        if !is_escape {
            return Some(position + 1);
        }
        position += 2;
    }
}
