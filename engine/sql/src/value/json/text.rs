//! The type `json`: validated text that keeps its spacing, key order and duplicate keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::JsonReader;
use crate::base::limits::{NUMERIC_DIGITS_MAX, NUMERIC_SCALE_MAX, check_value_depth};
use crate::base::{ConversionCharge, SqlResult};
use crate::value::{ExactDecimal, ITEM_BYTES, JsonValue};

/// A value of the type `json`. Clones are cheap.
#[derive(Clone, Debug)]
pub struct JsonText(Arc<IndexedText>);

#[derive(Debug)]
struct IndexedText {
    text: String,
    /// The top-level members or elements, so that reading one does not scan the others.
    entries: Vec<TextEntry>,
    /// The size that budgets count. It also covers a conversion to `jsonb`.
    bytes: usize,
    depth: usize,
}

#[derive(Debug)]
struct TextEntry {
    /// Empty for an element of an array.
    key: Box<str>,
    value: Range<usize>,
}

impl JsonText {
    /// Validates `text`, whose size the caller has bounded.
    pub fn parse(text: &str) -> SqlResult<Self> {
        Self::parse_within(text, &mut |_| Ok(()))
    }

    /// Validates `text` within the budget of `charge`.
    pub fn parse_within(text: &str, charge: ConversionCharge<'_>) -> SqlResult<Self> {
        let mut scanner = TextScanner::new(text, charge);
        scanner.count(text.len())?;
        scanner.scan_value(0)?;
        scanner.reader.expect_end()?;
        let TextScanner { entries, bytes, depth, .. } = scanner;
        Ok(Self(Arc::new(IndexedText { text: text.to_owned(), entries, bytes, depth })))
    }

    /// The text as it was written.
    pub fn as_str(&self) -> &str {
        &self.0.text
    }

    /// Returns the size in bytes and the nesting depth.
    pub(crate) fn measure(&self) -> (usize, usize) {
        (self.0.bytes, self.0.depth)
    }

    /// The result of `json_typeof`.
    pub(crate) fn type_name(&self) -> &'static str {
        match self.as_str().trim_ascii_start().as_bytes().first() {
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'n') => "null",
            _ => "number",
        }
    }

    /// The key and the text of each member or element, in their written order.
    pub fn list_entries(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&str, &str)> + ExactSizeIterator {
        self.0.entries.iter().map(|entry| (&*entry.key, &self.0.text[entry.value.clone()]))
    }

    /// The text of the member or element at `position`.
    pub(crate) fn find_entry(&self, position: usize) -> Option<&str> {
        self.0.entries.get(position).map(|entry| &self.0.text[entry.value.clone()])
    }

    /// The text of the last member of an object that has this key.
    pub(crate) fn find_member(&self, key: &str) -> Option<&str> {
        self.find_entry(self.0.entries.iter().rposition(|entry| *entry.key == *key)?)
    }

    /// The value as `jsonb`. NUL is accepted, so that rows that contain it stay readable.
    pub(crate) fn to_jsonb(&self) -> SqlResult<JsonValue> {
        let mut charge = |_| Ok(());
        JsonReader::new(self.as_str(), &mut charge).allowing_nul().read_all()
    }

    /// The members that a later one with the same key overrides, each with its comma. The ranges
    /// are ascending and disjoint.
    pub fn list_overridden(&self) -> SqlResult<Vec<Range<usize>>> {
        let mut charge = |_| Ok(());
        let mut scanner = TextScanner::new(self.as_str(), &mut charge);
        scanner.overridden = Some(Vec::new());
        scanner.scan_value(0)?;
        let mut ranges = scanner.overridden.unwrap_or_default();
        ranges.sort_by_key(|range| range.start);
        // Drop the ranges that are nested inside another overridden member.
        ranges.dedup_by(|inner, outer| inner.start < outer.end);
        Ok(ranges)
    }

    /// The text without white space and overridden members, which every parser reads alike.
    pub fn to_compact(&self) -> SqlResult<String> {
        let text = self.as_str();
        let mut compact = String::with_capacity(text.len());
        let mut start = 0;
        for overridden in self.list_overridden()? {
            append_tokens(&text[start..overridden.start], &mut compact);
            start = overridden.end;
        }
        append_tokens(&text[start..], &mut compact);
        Ok(compact)
    }
}

/// Appends `text`, which starts outside a string, without the white space between its tokens.
fn append_tokens(text: &str, output: &mut String) {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut start = 0;
    for (at, byte) in text.bytes().enumerate() {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        if !is_quoted && byte.is_ascii_whitespace() {
            output.push_str(&text[start..at]);
            start = at + 1;
        }
    }
    output.push_str(&text[start..]);
}

/// Validates and measures JSON without building its values.
struct TextScanner<'a> {
    reader: JsonReader<'a>,
    length: usize,
    entries: Vec<TextEntry>,
    bytes: usize,
    depth: usize,
    /// Set to collect the members that have a later duplicate.
    overridden: Option<Vec<Range<usize>>>,
}

impl<'a> TextScanner<'a> {
    fn new(text: &'a str, charge: ConversionCharge<'a>) -> Self {
        Self {
            reader: JsonReader::new(text, charge).allowing_nul(),
            length: text.len(),
            entries: Vec::new(),
            bytes: 0,
            depth: 0,
            overridden: None,
        }
    }

    fn offset(&self) -> usize {
        self.length - self.reader.rest.len()
    }

    fn count(&mut self, bytes: usize) -> SqlResult<()> {
        self.bytes += bytes;
        (self.reader.charge)(bytes)
    }

    /// Skips one value, and returns its position.
    fn scan_value(&mut self, depth: usize) -> SqlResult<Range<usize>> {
        self.count(ITEM_BYTES)?;
        let first = self.reader.skip_space().as_bytes().first().copied();
        let start = self.offset();
        match first {
            Some(b'[') => self.scan_entries(["[", "]"], depth + 1)?,
            Some(b'{') => self.scan_entries(["{", "}"], depth + 1)?,
            Some(b'"') => drop(self.reader.read_string()?),
            Some(b'n') => self.reader.expect("null")?,
            Some(b't') => self.reader.expect("true")?,
            Some(b'f') => self.reader.expect("false")?,
            _ => self.scan_number()?,
        }
        Ok(start..self.offset())
    }

    /// Skips a number. An exponent is charged for the digits that it expands to in `jsonb`.
    fn scan_number(&mut self) -> SqlResult<()> {
        let Some((_, exponent)) = self.reader.read_number()?.split_once(['e', 'E']) else {
            return Ok(());
        };
        let digits_max =
            if exponent.starts_with('-') { NUMERIC_SCALE_MAX } else { NUMERIC_DIGITS_MAX };
        let digits = exponent.parse().map_or(u32::MAX, i32::unsigned_abs).min(digits_max);
        self.count(ExactDecimal::weigh_digits(digits as usize))
    }

    fn scan_entries(&mut self, [open, close]: [&str; 2], depth: usize) -> SqlResult<()> {
        check_value_depth(depth)?;
        self.depth = self.depth.max(depth);
        self.reader.expect(open)?;
        if self.reader.eat(close) {
            return Ok(());
        }
        let is_object = open == "{";
        let mut members = BTreeMap::new();
        loop {
            let start = self.offset();
            let key = if is_object { self.reader.read_key()? } else { "".into() };
            let value = self.scan_value(depth)?;
            let has_more = self.reader.eat(",");
            let member = start..self.offset();
            match &mut self.overridden {
                // When listing duplicates, `insert` returns the earlier member with this key.
                Some(overridden) if is_object => overridden.extend(members.insert(key, member)),
                // When parsing, index only the top level.
                None if depth == 1 => self.entries.push(TextEntry { key: key.into(), value }),
                _ => {}
            }
            if !has_more {
                return self.reader.expect(close);
            }
        }
    }
}
