//! Reading JSON, strictly and without recursion.
//!
//! `jiter` provides the tokens. This module checks duplicate keys, depth and the range of numbers.
//! Numbers are read as raw text, so that none is rounded before it is checked.

use std::collections::BTreeSet;

use jiter::{Jiter, JiterError, JiterErrorType, JsonErrorType, Peek};

use super::{NumberMode, Value, VerbatimJson};

/// The upper bound of any depth limit. Much of the engine recurses over values and must never
/// overflow the stack.
pub const DEPTH_CEILING: usize = 256;

/// Objects with more keys than this look for duplicates in a set; in smaller ones a scan is faster.
const SCANNED_KEYS_MAX: usize = 16;

/// Limits of parsing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum nesting depth, where `[]` has depth 1. Capped at [`DEPTH_CEILING`].
    pub depth_max: usize,
    /// How to read numbers that exceed 64 bits.
    pub numbers: NumberMode,
}

/// For stored documents, which must always be readable. They were checked when written, possibly
/// with a different limit.
pub const STORED: Limits = Limits { depth_max: DEPTH_CEILING, numbers: NumberMode::Stored };
/// For JSON that SQL has rendered.
pub const EXACT: Limits = Limits { numbers: NumberMode::Exact, ..STORED };

impl Default for Limits {
    fn default() -> Self {
        Self { depth_max: 64, numbers: NumberMode::Rounded }
    }
}

/// The kind of a parse error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JsonErrorKind {
    /// Not JSON.
    InvalidJson,
    /// An object names a key twice.
    DuplicateKey,
    /// Deeper than [`Limits::depth_max`].
    NestingTooDeep,
    /// An integer that exceeds 64 bits, or a float that overflows or underflows a 64-bit float.
    NumberOutOfRange,
    /// Not UTF-8.
    InvalidUtf8,
}

impl JsonErrorKind {
    /// The stable error code.
    pub const fn code(self) -> &'static str {
        match self {
            JsonErrorKind::InvalidJson => "invalid_json",
            JsonErrorKind::DuplicateKey => "duplicate_key",
            JsonErrorKind::NestingTooDeep => "nesting_too_deep",
            JsonErrorKind::NumberOutOfRange => "number_out_of_range",
            JsonErrorKind::InvalidUtf8 => "invalid_utf8",
        }
    }
}

/// A parse error and its position.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} at line {line}, column {column}")]
pub struct Error {
    /// Kind of the error.
    pub kind: JsonErrorKind,
    /// The offset in bytes.
    pub offset: usize,
    /// The line, from 1.
    pub line: usize,
    /// The column in bytes, from 1.
    pub column: usize,
    /// A human-readable message.
    pub message: String,
}

impl Error {
    fn new(kind: JsonErrorKind, bytes: &[u8], offset: usize, message: impl Into<String>) -> Self {
        let before = &bytes[..offset.min(bytes.len())];
        let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
        let column = 1 + before.iter().rev().take_while(|byte| **byte != b'\n').count();
        Self { kind, offset, line, column, message: message.into() }
    }

    /// The stable error code.
    pub const fn code(&self) -> &'static str {
        self.kind.code()
    }
}

/// Reads exactly one JSON value (RFC 8259) from `bytes`.
///
/// Besides syntax errors, it rejects duplicate keys at any level, integers outside
/// `i64::MIN..=u64::MAX`, floats that overflow or underflow to zero, and unpaired surrogates. `-0`
/// becomes the float `-0.0`, which equals zero but keeps its sign. [`Limits::numbers`] can widen
/// the range of numbers.
///
/// # Errors
/// See [`JsonErrorKind`].
pub fn parse(bytes: &[u8], limits: &Limits) -> Result<Value, Error> {
    JsonParser::new(bytes, limits).run()
}

/// Parses a stored document, or one of its values, and keeps the text of its `json` columns.
///
/// # Errors
/// As [`parse`].
pub fn parse_row(bytes: &[u8]) -> Result<Value, Error> {
    JsonParser { keeps_text: true, ..JsonParser::new(bytes, &STORED) }.run()
}

/// Like [`parse`], but keeps the [`VerbatimJson`] in `bytes` if all of it is well-formed.
pub(crate) fn parse_restored(bytes: &[u8], limits: &Limits) -> Result<Value, Error> {
    let plain = parse(bytes, limits)?;
    if !bytes.contains(&b'\t') {
        return Ok(plain);
    }
    let kept = JsonParser { keeps_text: true, ..JsonParser::new(bytes, limits) }.run()?;
    Ok(if kept.has_verbatim_where(|it| !it.is_well_formed()) { plain } else { kept })
}

/// An array or object whose end has not been seen.
enum OpenContainer {
    Array(Vec<Value>),
    Object { entries: Vec<(String, Value)>, key: String, seen: BTreeSet<String> },
}

/// The next state after a value.
enum ParserState {
    /// Another value begins.
    Value(Peek),
    /// A complete value, such as an array or object that has just closed.
    Closed(Value),
}

pub(super) struct JsonParser<'j> {
    bytes: &'j [u8],
    pub(super) jiter: Jiter<'j>,
    depth_max: usize,
    numbers: NumberMode,
    open: Vec<OpenContainer>,
    /// Whether every [`VerbatimJson`] is kept, and not only `null`.
    keeps_text: bool,
}

impl<'j> JsonParser<'j> {
    pub(super) fn new(bytes: &'j [u8], limits: &Limits) -> Self {
        Self {
            bytes,
            jiter: Jiter::new(bytes),
            depth_max: limits.depth_max.min(DEPTH_CEILING),
            numbers: limits.numbers,
            open: Vec::new(),
            keeps_text: false,
        }
    }

    fn run(&mut self) -> Result<Value, Error> {
        let peek = self.jiter.peek().map_err(|error| self.error(error))?;
        let value = self.value(peek)?;
        self.jiter.finish().map_err(|error| self.error(error))?;
        Ok(value)
    }

    /// Parses the whole value that starts with `peek`.
    pub(super) fn value(&mut self, mut peek: Peek) -> Result<Value, Error> {
        loop {
            let mut value = match self.begin_value(peek)? {
                ParserState::Value(first) => {
                    peek = first;
                    continue;
                }
                ParserState::Closed(value) => value,
            };
            loop {
                let Some(open) = self.open.pop() else { return Ok(value) };
                match self.add(open, value)? {
                    ParserState::Value(following) => {
                        peek = following;
                        break;
                    }
                    ParserState::Closed(closed) => value = closed,
                }
            }
        }
    }

    /// Parses the scalar that starts with `peek`, or opens the array or object.
    fn begin_value(&mut self, peek: Peek) -> Result<ParserState, Error> {
        if let Some(start) = self.find_verbatim(peek) {
            self.jiter.known_skip(peek).map_err(|error| self.error(error))?;
            let end = VerbatimJson::find_end(self.bytes, self.jiter.current_index());
            let json = VerbatimJson::from_stored(&self.bytes[start..end]);
            return Ok(ParserState::Closed(Value::Verbatim(json)));
        }
        let scalar = match peek {
            Peek::Array => return self.begin_array(),
            Peek::Object => return self.begin_object(),
            Peek::Null => self.jiter.known_null().map(|()| Value::Null),
            Peek::True | Peek::False => self.jiter.known_bool(peek).map(Value::Bool),
            Peek::String => self.jiter.known_str().map(Value::from),
            _ => return self.number(peek).map(ParserState::Closed),
        };
        scalar.map(ParserState::Closed).map_err(|error| self.error(error))
    }

    /// The start of the next value, if it is a [`VerbatimJson`] to keep.
    #[inline]
    fn find_verbatim(&self, peek: Peek) -> Option<usize> {
        if self.keeps_text || (matches!(peek, Peek::Null) && self.numbers == NumberMode::Stored) {
            VerbatimJson::find_start(&self.bytes[..self.jiter.current_index()])
        } else {
            None
        }
    }

    fn begin_array(&mut self) -> Result<ParserState, Error> {
        self.check_depth()?;
        match self.jiter.known_array().map_err(|error| self.error(error))? {
            None => Ok(ParserState::Closed(Value::Array(Vec::new()))),
            Some(first) => {
                self.open.push(OpenContainer::Array(Vec::new()));
                Ok(ParserState::Value(first))
            }
        }
    }

    fn begin_object(&mut self) -> Result<ParserState, Error> {
        self.check_depth()?;
        match self.jiter.known_object().map(|key| key.map(str::to_owned)) {
            Err(error) => Err(self.error(error)),
            Ok(None) => Ok(ParserState::Closed(Value::empty_object())),
            Ok(Some(key)) => {
                self.open.push(OpenContainer::Object {
                    entries: Vec::new(),
                    key,
                    seen: BTreeSet::new(),
                });
                self.peek_value()
            }
        }
    }

    /// Adds a complete value to its container.
    fn add(&mut self, open: OpenContainer, value: Value) -> Result<ParserState, Error> {
        match open {
            OpenContainer::Array(mut items) => {
                items.push(value);
                let mut next = self.jiter.array_step().map_err(|error| self.error(error))?;
                // Numbers bypass the stack of open containers, because a vector has hundreds.
                while let Some(peek) = next
                    && self.find_verbatim(peek).is_none()
                    && matches!(
                        self.bytes.get(self.jiter.current_index()),
                        Some(b'-' | b'0'..=b'9')
                    )
                {
                    items.push(self.number(peek)?);
                    next = self.jiter.array_step().map_err(|error| self.error(error))?;
                }
                match next {
                    None => Ok(ParserState::Closed(Value::Array(items))),
                    Some(following) => {
                        self.open.push(OpenContainer::Array(items));
                        Ok(ParserState::Value(following))
                    }
                }
            }
            OpenContainer::Object { mut entries, key, mut seen } => {
                entries.push((key, value));
                let before = self.jiter.current_index();
                match self.jiter.next_key().map(|key| key.map(str::to_owned)) {
                    Err(error) => Err(self.error(error)),
                    Ok(None) => Ok(ParserState::Closed(Value::Object(entries))),
                    Ok(Some(key)) => {
                        if is_duplicate(&entries, &mut seen, &key) {
                            return Err(self.duplicate_key_error(before, &key));
                        }
                        self.open.push(OpenContainer::Object { entries, key, seen });
                        self.peek_value()
                    }
                }
            }
        }
    }

    fn peek_value(&mut self) -> Result<ParserState, Error> {
        self.jiter.peek().map(ParserState::Value).map_err(|error| self.error(error))
    }

    fn check_depth(&self) -> Result<(), Error> {
        if self.open.len() < self.depth_max {
            return Ok(());
        }
        let message =
            format!("arrays and objects are nested more than {} levels deep", self.depth_max);
        Err(Error::new(
            JsonErrorKind::NestingTooDeep,
            self.bytes,
            self.jiter.current_index(),
            message,
        ))
    }

    fn number(&mut self, peek: Peek) -> Result<Value, Error> {
        let start = self.jiter.current_index();
        if let Err(error) = self.jiter.known_number_bytes(peek) {
            return Err(self.error(error));
        }
        let text = self.jiter.slice_to_current(start);
        let text = std::str::from_utf8(text).expect("a number is made of ASCII");
        self.numbers.read(text).ok_or_else(|| {
            let message = "number out of range for a 64-bit integer or float";
            Error::new(JsonErrorKind::NumberOutOfRange, self.bytes, start, message)
        })
    }

    /// The error for a duplicate key. Only whitespace and a comma lie between `from` and the key.
    fn duplicate_key_error(&self, from: usize, key: &str) -> Error {
        let blanks = self.bytes[from..].iter().take_while(|byte| **byte != b'"').count();
        let shown: String = key.chars().take(64).collect();
        Error::new(
            JsonErrorKind::DuplicateKey,
            self.bytes,
            from + blanks,
            format!("duplicate key {shown:?}"),
        )
    }

    pub(super) fn error(&self, error: JiterError) -> Error {
        if self.bytes.starts_with("\u{feff}".as_bytes()) {
            let message = "JSON must not start with a byte order mark";
            return Error::new(JsonErrorKind::InvalidJson, self.bytes, 0, message);
        }
        // Locate invalid UTF-8 separately. Outside strings, the tokenizer reports it as an
        // unexpected byte, and inside strings it reports a position that ignores escapes.
        let is_in_string =
            error.error_type == JiterErrorType::JsonError(JsonErrorType::InvalidUnicodeCodePoint);
        if let Err(utf8) = std::str::from_utf8(self.bytes)
            && (is_in_string || utf8.valid_up_to() <= error.index)
        {
            return Error::new(
                JsonErrorKind::InvalidUtf8,
                self.bytes,
                utf8.valid_up_to(),
                "invalid UTF-8",
            );
        }
        let kind = match &error.error_type {
            JiterErrorType::JsonError(JsonErrorType::NumberOutOfRange) => {
                JsonErrorKind::NumberOutOfRange
            }
            _ => JsonErrorKind::InvalidJson,
        };
        Error::new(
            kind,
            self.bytes,
            error.index.min(self.bytes.len()),
            error.error_type.to_string(),
        )
    }
}

fn is_duplicate(entries: &[(String, Value)], seen: &mut BTreeSet<String>, key: &str) -> bool {
    if entries.len() <= SCANNED_KEYS_MAX {
        return entries.iter().any(|(name, _)| name == key);
    }
    if seen.is_empty() {
        seen.extend(entries.iter().map(|(name, _)| name.clone()));
    }
    !seen.insert(key.to_owned())
}

/// Parses a syntactically valid JSON number. Returns `None` if it is out of range.
pub(super) fn number(text: &str) -> Option<Value> {
    if text == "-0" {
        return Some(Value::Float(-0.0));
    }
    if !text.contains(['.', 'e', 'E']) {
        let int = text.parse().map(Value::Int);
        return int.or_else(|_| text.parse().map(Value::UInt)).ok();
    }
    let float: f64 = text.parse().ok()?;
    if float.is_normal() {
        return Some(Value::Float(float));
    }
    // Refuse an overflow to infinity, and an underflow of nonzero digits to zero.
    let mantissa = text.split(['e', 'E']).next().unwrap_or(text);
    let is_zero = !mantissa.contains(|c: char| ('1'..='9').contains(&c));
    (float.is_finite() && (is_zero || float != 0.0)).then_some(Value::Float(float))
}
