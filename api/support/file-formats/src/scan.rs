//! JSON values out of a stream, one after the other, without reading the whole of it.

use std::io::{BufRead, BufReader, Read};

use super::{FilePosition, RECORD_BYTES_MAX, RecordReadError};

/// How deep brackets are told apart; a node takes half of that.
const DEPTH_MAX: u32 = 127;

/// Quoting of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueFraming {
    /// An array: a comma or a bracket follows each value.
    Array,
    /// Nothing: a value ends with its bracket, and whatever is none with its line. One that is cut
    /// off ends where the next one begins.
    Lines,
}

/// How a value ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueEnd {
    /// All of it is there.
    Whole,
    /// The next one begins within it, or the file ends.
    Cut,
    /// It is longer than any record may be; the rest of its line was passed over.
    TooLong,
}

/// The line on which a value ends that begins on the line `first`.
pub(super) fn last_line(first: u64, text: &[u8]) -> u64 {
    first + text.trim_ascii_end().iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Reads values.
pub(super) struct JsonScanner<R> {
    input: BufReader<R>,
    /// The place of the next byte.
    pub(super) at: FilePosition,
}

impl<R: Read> JsonScanner<R> {
    pub(super) fn new(input: R, at: FilePosition) -> Self {
        Self { input: BufReader::with_capacity(1 << 16, input), at }
    }

    fn fill(&mut self) -> Result<&[u8], RecordReadError> {
        let line = self.at.line;
        self.input.fill_buf().map_err(|error| RecordReadError::new(line, error))
    }

    fn consume(&mut self, bytes: usize, lines: u64) {
        self.input.consume(bytes);
        self.at =
            FilePosition { offset: self.at.offset + bytes as u64, line: self.at.line + lines };
    }

    /// Passes over one byte.
    pub(super) fn skip(&mut self, byte: u8) {
        self.consume(1, u64::from(byte == b'\n'));
    }

    /// Passes over white space, and `also`. Returns the byte behind it.
    pub(super) fn skip_space(&mut self, also: Option<u8>) -> Result<Option<u8>, RecordReadError> {
        while let Some(&byte) = self.fill()?.first() {
            if !byte.is_ascii_whitespace() && Some(byte) != also {
                return Ok(Some(byte));
            }
            self.skip(byte);
        }
        Ok(None)
    }

    /// Passes over the rest of a line.
    fn skip_line(&mut self) -> Result<(), RecordReadError> {
        loop {
            let bytes = self.fill()?;
            match bytes.iter().position(|byte| *byte == b'\n') {
                Some(place) => {
                    self.consume(place + 1, 1);
                    return Ok(());
                }
                None if bytes.is_empty() => return Ok(()),
                None => {
                    let all = bytes.len();
                    self.consume(all, 0);
                }
            }
        }
    }

    /// Passes over the beginning of a value whose length `bytes` finds. False if there is none.
    pub(super) fn skip_head(
        &mut self,
        bytes: fn(&[u8]) -> Option<usize>,
    ) -> Result<bool, RecordReadError> {
        let beginning = self.fill()?;
        let Some(length) = bytes(beginning) else { return Ok(false) };
        let lines = beginning[..length].iter().filter(|byte| **byte == b'\n').count() as u64;
        self.consume(length, lines);
        Ok(true)
    }

    /// Reads the value that begins here.
    pub(super) fn value(
        &mut self,
        around: ValueFraming,
    ) -> Result<(Vec<u8>, ValueEnd), RecordReadError> {
        let (mut text, mut nesting) = (Vec::new(), Nesting::new(around));
        loop {
            let bytes = self.fill()?;
            if bytes.is_empty() {
                return Ok((text, if nesting.is_open() { ValueEnd::Cut } else { ValueEnd::Whole }));
            }
            let (taken, end) = nesting.take(bytes);
            let lines = bytes[..taken].iter().filter(|byte| **byte == b'\n').count() as u64;
            text.extend_from_slice(&bytes[..taken]);
            self.consume(taken, lines);
            if text.len() as u64 > RECORD_BYTES_MAX {
                self.skip_line()?;
                return Ok((text, ValueEnd::TooLong));
            }
            if let Some(end) = end {
                return Ok((text, end));
            }
        }
    }
}

/// Where within a value the reader is.
struct Nesting {
    around: ValueFraming,
    /// The kind of each open bracket, the innermost one last: 1 for an object.
    objects: u128,
    depth: u32,
    in_text: bool,
    escaped: bool,
    /// The last byte that was no white space and in no text.
    last: Option<u8>,
    /// Only white space stands before on this line.
    begins_line: bool,
}

impl Nesting {
    fn new(around: ValueFraming) -> Self {
        Self {
            around,
            objects: 0,
            depth: 0,
            in_text: false,
            escaped: false,
            last: None,
            begins_line: false,
        }
    }

    fn is_open(&self) -> bool {
        self.depth > 0 || self.in_text
    }

    /// Takes bytes up to the end of the value, or all. Returns how many, and how the value ended.
    fn take(&mut self, bytes: &[u8]) -> (usize, Option<ValueEnd>) {
        for (place, &byte) in bytes.iter().enumerate() {
            if self.in_text {
                // No text of JSON has a line break in it.
                if byte == b'\n' && self.around == ValueFraming::Lines {
                    return (place, Some(ValueEnd::Cut));
                }
                self.in_text = self.escaped || byte != b'"';
                self.escaped = !self.escaped && byte == b'\\';
                continue;
            }
            if self.depth == 0 && self.ends_bare(byte) {
                return (place, Some(ValueEnd::Whole));
            }
            match byte {
                b'\n' | b'\r' => {
                    self.begins_line = true;
                    continue;
                }
                byte if byte.is_ascii_whitespace() => {
                    self.begins_line = false;
                    continue;
                }
                b'{' if self.is_next_record() => return (place, Some(ValueEnd::Cut)),
                b'{' | b'[' if !self.is_bare() => {
                    self.objects = self.objects << 1 | u128::from(byte == b'{');
                    self.depth += 1;
                }
                b'}' | b']' if self.depth > 0 => {
                    self.objects >>= 1;
                    self.depth -= 1;
                    if self.depth == 0 {
                        return (place + 1, Some(ValueEnd::Whole));
                    }
                }
                b'"' if !self.is_bare() => self.in_text = true,
                _ => {}
            }
            self.last = Some(byte);
            self.begins_line = false;
        }
        (bytes.len(), None)
    }

    /// Whether this is a line that has no JSON on it.
    fn is_bare(&self) -> bool {
        self.around == ValueFraming::Lines && self.depth == 0 && self.last.is_some()
    }

    /// Whether a byte behind a value without brackets ends it.
    fn ends_bare(&self, byte: u8) -> bool {
        match self.around {
            ValueFraming::Lines => byte == b'\n',
            ValueFraming::Array => {
                self.last.is_some()
                    && (matches!(byte, b',' | b']' | b'}') || byte.is_ascii_whitespace())
            }
        }
    }

    /// Whether a bracket at the start of a line begins another record: within an object it can only
    /// follow a colon.
    fn is_next_record(&self) -> bool {
        let in_object = (1..=DEPTH_MAX).contains(&self.depth) && self.objects & 1 == 1;
        self.around == ValueFraming::Lines
            && self.begins_line
            && in_object
            && self.last != Some(b':')
    }
}
