//! Splits a string into the tokens of PostgreSQL's default parser, in linear time.
//!
//! Numbers, host names, email addresses and file paths are single tokens. A hyphenated word and a
//! URL are followed by their parts. XML tags and entities, the contents of scripts and styles, and
//! the protocol of a URL yield no lexemes.

use crate::unicode17;
use std::ops::Range;

use unicode_normalization::char::is_combining_mark;

/// Selects the dictionary of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TokenKind {
    /// ASCII letters, possibly with hyphens.
    AsciiWord,
    /// Other letters, possibly with hyphens.
    Word,
    /// Anything else. It is never stemmed, and never a stop word.
    Verbatim,
    /// A number or version, which is also kept verbatim.
    Number,
    /// An XML tag or comment.
    Tag,
    /// An XML entity, or the protocol of a URL.
    Markup,
}

impl TokenKind {
    /// Whether the token takes a position, as a lexeme or a stop word.
    pub(super) fn has_position(self) -> bool {
        !matches!(self, Self::Tag | Self::Markup)
    }
}

/// Calls `visit` with the byte range of each token, in the order of their positions.
pub(super) fn each_token(text: &str, visit: &mut dyn FnMut(Range<usize>, TokenKind)) {
    let mut reader = TokenReader {
        text,
        visit,
        is_in_script: false,
        has_no_comment_end: false,
        failed_host_end: 0,
        failed_path_end: 0,
    };
    let mut at = 0;
    while let Some(first) = reader.peek(at) {
        at = reader.read(at, first).unwrap_or_else(|| reader.skip_blank(at + first.len_utf8()));
    }
}

/// `iswalnum` of the C library, which counts the digits of other scripts as letters.
pub(super) fn is_alphanumeric(character: char) -> bool {
    character.is_ascii_digit() || is_letter(character)
}

fn is_letter(character: char) -> bool {
    // The code point of the digit zero in each script. The other nine digits follow it.
    const ZEROS: [u32; 36] = [
        0x660, 0x6f0, 0x7c0, 0x966, 0x9e6, 0xa66, 0xae6, 0xb66, 0xbe6, 0xc66, 0xce6, 0xd66, 0xde6,
        0xe50, 0xed0, 0xf20, 0x1040, 0x1090, 0x17e0, 0x1810, 0x1946, 0x19d0, 0x1a80, 0x1a90,
        0x1b50, 0x1bb0, 0x1c40, 0x1c50, 0xa620, 0xa8d0, 0xa900, 0xa9d0, 0xa9f0, 0xaa50, 0xabf0,
        0xff10,
    ];
    let is_digit = || ZEROS.iter().any(|zero| (*zero..zero + 10).contains(&u32::from(character)));
    unicode17::is_alphabetic(character)
        || (!character.is_ascii() && character.is_numeric() && is_digit())
}

/// `iswspace` of the C library, which excludes no-break spaces.
pub(super) fn is_space(character: char) -> bool {
    character.is_whitespace() && !matches!(character, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// A combining mark continues a word, but does not start one.
fn is_word_part(character: char) -> bool {
    is_alphanumeric(character) || (!character.is_ascii() && is_combining_mark(character))
}

fn classify_word(word: &str) -> TokenKind {
    if word.bytes().any(|byte| byte.is_ascii_digit()) {
        TokenKind::Verbatim
    } else if word.is_ascii() {
        TokenKind::AsciiWord
    } else {
        TokenKind::Word
    }
}

/// The state of the file path scanner, named after the last input that it consumed.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PathState {
    Slash,
    Tilde,
    LeadingDot,
    SlashDot,
    TwoDots,
    Name,
    NameDot,
}

/// The scanner. Its `read_` methods emit the tokens that they recognize, and its `find_` methods
/// only look ahead. Both return the end offset, or `None` if the input does not match.
struct TokenReader<'a> {
    text: &'a str,
    visit: &'a mut dyn FnMut(Range<usize>, TokenKind),
    is_in_script: bool,
    /// Whether a search for `-->` has failed. Failed searches are never repeated, which keeps the
    /// scan linear.
    has_no_comment_end: bool,
    /// The offset at which the last failed search for a host name stopped.
    failed_host_end: usize,
    /// The offset at which the last search for a file path stopped.
    failed_path_end: usize,
}

impl<'a> TokenReader<'a> {
    fn peek(&self, at: usize) -> Option<char> {
        self.text[at..].chars().next()
    }

    fn bytes(&self, at: usize) -> &'a [u8] {
        &self.text.as_bytes()[at..]
    }

    fn skip(&self, at: usize, is_skipped: impl Fn(char) -> bool) -> usize {
        self.text[at..].find(|it| !is_skipped(it)).map_or(self.text.len(), |length| at + length)
    }

    fn skip_digits(&self, at: usize) -> usize {
        self.skip(at, |it| it.is_ascii_digit())
    }

    /// Skips the separators between tokens. They include `.` and `~`, so those start a path only
    /// directly after another token.
    fn skip_blank(&self, at: usize) -> usize {
        let starts_token = |it: char| matches!(it, '-' | '+' | '&' | '/') || is_alphanumeric(it);
        self.skip(at, |it| it != '<' && (self.is_in_script || !starts_token(it)))
    }

    fn emit(&mut self, start: usize, end: usize) -> usize {
        self.emit_as(TokenKind::Verbatim, start, end)
    }

    fn emit_as(&mut self, kind: TokenKind, start: usize, end: usize) -> usize {
        (self.visit)(start..end, kind);
        end
    }

    fn read(&mut self, start: usize, first: char) -> Option<usize> {
        let state = match first {
            '<' => return self.read_tag(start).map(|end| self.emit_as(TokenKind::Tag, start, end)),
            _ if self.is_in_script => return None,
            '&' => {
                return self
                    .read_entity(start)
                    .map(|end| self.emit_as(TokenKind::Markup, start, end));
            }
            '-' | '+' => return self.read_signed_number(start),
            '/' => PathState::Slash,
            '~' => PathState::Tilde,
            '.' => PathState::LeadingDot,
            _ => return is_alphanumeric(first).then(|| self.read_alphanumeric(start)),
        };
        self.read_path(start, start + 1, state)
    }

    /// Reads a token that starts with a letter or digit. The character after the first word decides
    /// whether it continues as a path, number, hyphenated word, protocol or email address.
    fn read_alphanumeric(&mut self, start: usize) -> usize {
        if let Some(end) = self.find_scientific_integer(start) {
            return self.emit_as(TokenKind::Number, start, end);
        }
        if let Some(end) = self.read_address(start) {
            return end;
        }
        let end = self.skip(start, is_word_part);
        let kind = classify_word(&self.text[start..end]);
        let is_integer = self.skip_digits(start) == end;
        let longer = match self.bytes(end) {
            [b'/', ..] if kind != TokenKind::Word => {
                self.read_path(start, end + 1, PathState::Slash)
            }
            _ if is_integer => return self.read_unsigned_number(start, end),
            [b'-', ..] => self.read_hyphenated(start, end),
            _ if kind == TokenKind::Word => None,
            [b'.', ..] => self.read_path(start, end + 1, PathState::NameDot),
            [b':', b'/', b'/', ..] if kind == TokenKind::AsciiWord => {
                Some(self.emit_as(TokenKind::Markup, start, end + 3))
            }
            [b'@', ..] if kind == TokenKind::Verbatim => {
                self.find_email_domain(end + 1).map(|end| self.emit(start, end))
            }
            _ => None,
        };
        longer.unwrap_or_else(|| {
            (self.visit)(start..end, kind);
            end
        })
    }

    fn find_fraction(&self, at: usize) -> Option<usize> {
        matches!(self.bytes(at), [b'.', b'0'..=b'9', ..]).then(|| self.skip_digits(at + 1))
    }

    fn find_exponent(&self, at: usize) -> Option<usize> {
        match self.bytes(at) {
            [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] => {
                Some(self.skip_digits(at + 2))
            }
            _ => None,
        }
    }

    fn find_scientific_integer(&self, start: usize) -> Option<usize> {
        Some(self.skip_digits(start))
            .filter(|end| *end > start)
            .and_then(|it| self.find_exponent(it))
    }

    /// Reads an integer, a decimal, or a version such as `1.2.3`. The leading digits end at `end`.
    fn read_unsigned_number(&mut self, start: usize, mut end: usize) -> usize {
        let mut fractions = 0;
        while let Some(next) = self.find_fraction(end) {
            (end, fractions) = (next, fractions + 1);
        }
        let end = self.find_exponent(end).filter(|_| fractions == 1).unwrap_or(end);
        self.emit_as(TokenKind::Number, start, end)
    }

    fn read_signed_number(&mut self, start: usize) -> Option<usize> {
        let end = Some(self.skip_digits(start + 1)).filter(|end| *end > start + 1)?;
        let end = self.find_fraction(end).unwrap_or(end);
        if self.find_fraction(end).is_some() {
            // This is a version such as `1.2.3`, which has no sign, so skip only the sign.
            return Some(start + 1);
        }
        let end = self.find_exponent(end).unwrap_or(end);
        Some(self.emit_as(TokenKind::Number, start, end))
    }

    /// Scans ASCII labels that are joined by `.`, `-` or `_`. Returns the end of the longest host
    /// name with its port, and the end of the labels.
    fn scan_labels(&self, start: usize) -> (Option<usize>, usize) {
        let skip_label = |at: usize| self.skip(at, |it| it.is_ascii_alphanumeric());
        let (mut host, mut end) = (None, skip_label(start));
        while end > start
            && let [separator @ (b'.' | b'-' | b'_'), next, ..] = self.bytes(end)
            && next.is_ascii_alphanumeric()
        {
            let label = &self.text[end + 1..skip_label(end + 1)];
            end += 1 + label.len();
            let is_letters = label.bytes().all(|byte| byte.is_ascii_alphabetic());
            if *separator == b'.' && label.len() > 1 && is_letters {
                host = Some(end);
            }
        }
        if host == Some(end) && matches!(self.bytes(end), [b':', b'0'..=b'9', ..]) {
            host = Some(self.skip_digits(end + 1));
        }
        (host, end)
    }

    fn find_email_domain(&self, start: usize) -> Option<usize> {
        self.scan_labels(start).0.filter(|_| self.find_scientific_integer(start).is_none())
    }

    /// Reads an email address, a host name or a URL.
    fn read_address(&mut self, start: usize) -> Option<usize> {
        if start < self.failed_host_end {
            return None;
        }
        let (host, end) = self.scan_labels(start);
        if self.peek(end) == Some('@')
            && let Some(end) = self.find_email_domain(end + 1)
        {
            return Some(self.emit(start, end));
        }
        let Some(host) = host else {
            self.failed_host_end = end;
            return None;
        };
        if self.peek(host) == Some('/') {
            let end = self.skip(host, |it| it.is_ascii_graphic() && !"\"<>\\^`{|}".contains(it));
            // Emit the whole URL, then its host, then its path.
            if end > host + 1 {
                self.emit(start, end);
                self.emit(start, host);
                return Some(self.emit(host, end));
            }
        }
        Some(self.emit(start, host))
    }

    /// Reads the longest file path that begins at `start`. The caller has already consumed the
    /// input up to `at`, which left the scanner in `state`.
    fn read_path(&mut self, start: usize, mut at: usize, mut state: PathState) -> Option<usize> {
        use PathState::*;
        if state == Slash && at <= self.failed_path_end {
            return None;
        }
        let mut end = None;
        loop {
            let next = self.peek(at);
            if state == Name
                || (state == TwoDots && next.is_none_or(|it| it == '/' || is_space(it)))
            {
                end = Some(at);
            }
            state = match (state, next.unwrap_or(' ')) {
                (
                    Slash | Tilde | SlashDot | Name | NameDot,
                    'a'..='z' | 'A'..='Z' | '0'..='9' | '_',
                )
                | (Name, '-') => Name,
                (Name, '.') => NameDot,
                (Slash, '.') => SlashDot,
                (Slash, '~') => Tilde,
                (LeadingDot | SlashDot, '.') => TwoDots,
                (Tilde | LeadingDot | SlashDot | TwoDots | Name, '/') => Slash,
                _ => break,
            };
            at += 1;
        }
        self.failed_path_end = at;
        end.map(|end| self.emit(start, end))
    }

    /// Emits a hyphenated word, and then each of its parts. Its first hyphen is at `first_end`.
    fn read_hyphenated(&mut self, start: usize, first_end: usize) -> Option<usize> {
        let (text, mut end, mut is_before_number) = (self.text, first_end, false);
        while self.peek(end) == Some('-') && self.peek(end + 1).is_some_and(is_alphanumeric) {
            let part_end = self.skip(end + 1, is_word_part);
            is_before_number = self.skip_digits(end + 1) == part_end;
            if is_before_number {
                break;
            }
            end = part_end;
        }
        if end == first_end {
            return None;
        }
        (self.visit)(start..end, classify_word(&text[start..end]));
        let mut at = start;
        for part in text[start..end].split('-') {
            (self.visit)(at..at + part.len(), classify_word(part));
            at += part.len() + 1;
        }
        // Skip a hyphen before a number, so that `a-b-1` yields `1`. In contrast, `a-1` gives `-1`.
        Some(end + usize::from(is_before_number))
    }

    fn skip_name(&self, at: usize) -> usize {
        self.skip(at, |it| is_alphanumeric(it) || matches!(it, ':' | '_' | '.' | '-'))
    }

    fn read_entity(&self, start: usize) -> Option<usize> {
        let end = match self.bytes(start + 1) {
            [b'#', b'x' | b'X', digit, ..] if digit.is_ascii_hexdigit() => {
                self.skip(start + 3, |it| it.is_ascii_hexdigit())
            }
            [b'#', b'0'..=b'9', ..] => self.skip_digits(start + 2),
            [b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_', ..] => self.skip_name(start + 1),
            _ => return None,
        };
        (self.peek(end) == Some(';')).then_some(end + 1)
    }

    fn read_tag(&mut self, start: usize) -> Option<usize> {
        let name_end = match self.bytes(start + 1) {
            [b'!', b'-', b'-', ..] if !self.has_no_comment_end => {
                let length = self.text[start + 4..].find("-->");
                self.has_no_comment_end = length.is_none();
                return length.map(|length| start + 4 + length + 3);
            }
            [b'!', b'd' | b'D', ..] | [b'?', b'x', ..] => return self.read_attributes(start + 3),
            [b'/', b'a'..=b'z' | b'A'..=b'Z', ..]
            | [b'a'..=b'z' | b'A'..=b'Z' | b':' | b'_', ..] => self.skip_name(start + 2),
            _ => return None,
        };
        if self.bytes(name_end).starts_with(b"/>") {
            return Some(name_end + 2);
        }
        self.peek(name_end).filter(|it| *it == '>' || is_space(*it))?;
        match self.text[start + 1..name_end].to_ascii_lowercase().as_str() {
            "script" | "style" => self.is_in_script = true,
            "/script" | "/style" => self.is_in_script = false,
            _ => {}
        }
        self.read_attributes(name_end)
    }

    fn read_attributes(&self, start: usize) -> Option<usize> {
        let (mut quote, mut follows_escape) = (None, false);
        let mut characters = self.text[start..].char_indices();
        while let Some((at, character)) = characters.next() {
            let can_escape = !std::mem::take(&mut follows_escape);
            match (quote, character) {
                (Some(_), '\\') if can_escape => follows_escape = characters.next().is_some(),
                (Some(open), _) => quote = quote.filter(|_| character != open),
                (None, '>') => return Some(start + at + 1),
                (None, '\'' | '"') => quote = Some(character),
                (None, it) if it.is_ascii_alphanumeric() || is_space(it) => {}
                (None, '=' | '-' | '_' | '#' | '/' | ':' | '.' | '&' | '?' | '%' | '~') => {}
                (None, _) => return None,
            }
        }
        // PostgreSQL drops an unfinished tag if the string ends with an escaped character.
        follows_escape.then_some(self.text.len())
    }
}
