//! Decodes the stored JSON of a column straight into a value, whose memory it reuses. Scans call it
//! for every row. It accepts only the forms that tables write, and leaves other input, including
//! all invalid input, to the general conversion.

use std::sync::Arc;

use super::canonical::parse_canonical;
use crate::value::dimensions::ArrayForm;
use crate::value::{ExactDecimal, SharedList, SqlType, SqlValue, StructuredType, measure_list};

/// The maximum length of a string that is kept for reuse. For a longer one, allocating costs little
/// compared with copying.
const SPARE_STRING_BYTES_MAX: usize = 512;
/// The maximum memory of the unused strings that one decoder keeps.
const SPARE_BYTES_MAX: usize = 128 << 10;
/// The memory of a spare string besides its content.
const STRING_OVERHEAD_BYTES: usize = 32;
/// Every integer with this many digits fits into an `i64`.
const INTEGER_DIGITS_MAX: usize = 18;
/// The maximum length of a number with a fraction. A longer one can be a float whose stored digits
/// are not its shortest form.
const FRACTION_BYTES_MAX: usize = 16;
/// The maximum number of labels. A larger enum takes the general conversion, which charges for the
/// search.
const ENUM_LABELS_MAX: usize = 64;
/// The maximum length of an array. A longer one takes the general conversion, which charges for
/// each element.
const ARRAY_ITEMS_MAX: usize = 64;
/// The maximum number of unused arrays that one decoder keeps.
const SPARE_ARRAYS_MAX: usize = 64;

/// Decodes the values of one scan.
#[derive(Default)]
pub struct ValueDecoder {
    /// Strings that nothing else refers to, by their length.
    spare_strings: Vec<Vec<Arc<str>>>,
    spare_bytes: usize,
    /// Empty arrays that nothing else refers to.
    spare_arrays: Vec<SharedList<SqlValue>>,
    /// Reused for the content of a string with escapes.
    unescaped: String,
}

/// The number `units / 10^scale`.
struct PlainNumber {
    units: i64,
    scale: u32,
}

/// Parses a short number without an exponent. Negative zero is not accepted.
fn parse_number(text: &[u8]) -> Option<PlainNumber> {
    let digits = if let [b'-', digits @ ..] = text { digits } else { text };
    if digits.is_empty() || digits.len() > INTEGER_DIGITS_MAX {
        return None;
    }
    let mut units = 0;
    let mut scale = 0;
    let mut unread = digits;
    while let [byte, rest @ ..] = unread {
        match *byte {
            b'0'..=b'9' => units = units * 10 + (*byte - b'0') as i64,
            b'.' if scale == 0 && !rest.is_empty() && digits.len() <= FRACTION_BYTES_MAX => {
                scale = rest.len() as u32
            }
            _ => return None,
        }
        unread = rest;
    }
    match units {
        _ if digits.len() == text.len() => Some(PlainNumber { units, scale }),
        0 => None,
        _ => Some(PlainNumber { units: -units, scale }),
    }
}

pub(in crate::value) fn decode_number(text: &[u8], column: &SqlType) -> Option<SqlValue> {
    let integer_max = match column {
        SqlType::Int2 => i16::MAX as i64,
        SqlType::Int4 => i32::MAX as i64,
        SqlType::Int8 => i64::MAX,
        SqlType::Numeric(declared) => {
            let PlainNumber { units, scale } = parse_number(text)?;
            return ExactDecimal::fit_small(units, scale, *declared).map(SqlValue::Numeric);
        }
        SqlType::Float8 => {
            let number: f64 = str::from_utf8(text).ok()?.parse().ok()?;
            return (number.is_normal() || matches!(text, b"0" | b"0.0"))
                .then_some(SqlValue::Float(number));
        }
        SqlType::Float4 => {
            let number: f32 = str::from_utf8(text).ok()?.parse().ok()?;
            return (number.is_normal() || matches!(text, b"0" | b"0.0"))
                .then_some(SqlValue::Real(number));
        }
        _ => return None,
    };
    match parse_number(text) {
        Some(PlainNumber { units, scale: 0 }) if units.abs() <= integer_max => {
            Some(SqlValue::Int(units))
        }
        _ => None,
    }
}

/// Appends the content of a JSON string to `output`. Returns `None` for a `\u` escape, which is
/// stored only for rare control characters, and for invalid input.
fn unescape_string(content: &[u8], output: &mut String) -> Option<()> {
    let mut unread = str::from_utf8(content).ok()?;
    while let Some((plain, escape)) = unread.split_once('\\') {
        output.push_str(plain);
        output.push(match escape.bytes().next()? {
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            byte @ (b'"' | b'\\' | b'/') => char::from(byte),
            _ => return None,
        });
        unread = &escape[1..];
    }
    output.push_str(unread);
    Some(())
}

/// Returns the length of the first of the comma-separated JSON scalars in `items`.
fn measure_first_item(items: &[u8]) -> usize {
    let mut is_in_string = false;
    let mut is_escaped = false;
    for (offset, byte) in items.iter().enumerate() {
        match *byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b',' if !is_in_string => return offset,
            _ => {}
        }
    }
    items.len()
}

/// Replaces the content of `target`, if it has the same length and no other owner.
#[allow(unsafe_code, reason = "the standard library cannot copy one `str` over another")]
fn overwrite_string(target: &mut Arc<str>, text: &str) -> bool {
    if target.len() == text.len()
        && let Some(owned) = Arc::get_mut(target)
    {
        // SAFETY: all its bytes are replaced by those of a `str`, so it remains valid UTF-8.
        unsafe { owned.as_bytes_mut() }.copy_from_slice(text.as_bytes());
        return true;
    }
    false
}

impl ValueDecoder {
    /// Decodes the JSON value `json` into `target`. Returns false if it needs the general
    /// conversion.
    pub fn decode_json(&mut self, json: &[u8], column: &SqlType, target: &mut SqlValue) -> bool {
        let value = match (json, column) {
            ([b'"', content @ .., b'"'], _) => {
                return self.decode_string(content, column, target)
                    || self.decode_escaped(content, column, target);
            }
            ([b'[', items @ .., b']'], SqlType::Array(element)) if !element.is_json() => {
                return self.decode_array(items, element, target);
            }
            ([b'-' | b'0'..=b'9', ..], _) => decode_number(json, column),
            (b"true", SqlType::Bool) => Some(SqlValue::Bool(true)),
            (b"false", SqlType::Bool) => Some(SqlValue::Bool(false)),
            (_, SqlType::Json | SqlType::Jsonb) => None,
            (b"null", _) => Some(SqlValue::Null),
            _ => None,
        };
        let Some(value) = value else { return false };
        self.replace_value(target, value);
        true
    }

    /// Like [`Self::decode_json`], for the content of a string. It accepts no backslash.
    pub fn decode_string(
        &mut self,
        content: &[u8],
        column: &SqlType,
        target: &mut SqlValue,
    ) -> bool {
        let value = match (column, content) {
            // An integer key is stored as a string with leading zeros.
            (SqlType::Int2 | SqlType::Int4 | SqlType::Int8, [b'0', ..]) => {
                decode_number(content, column)
            }
            (
                SqlType::Text
                | SqlType::Varchar(_)
                | SqlType::Enum(_)
                | SqlType::Structured(StructuredType::Char(_)),
                _,
            ) => {
                return !content.contains(&b'\\')
                    && str::from_utf8(content)
                        .is_ok_and(|text| self.decode_text(text, column, target));
            }
            _ => parse_canonical(content, column),
        };
        let Some(value) = value else { return false };
        *target = value;
        true
    }

    /// Decodes the content of a JSON string that has escapes.
    fn decode_escaped(&mut self, content: &[u8], column: &SqlType, target: &mut SqlValue) -> bool {
        if content.len() > SPARE_BYTES_MAX || !content.contains(&b'\\') {
            return false;
        }
        let mut text = std::mem::take(&mut self.unescaped);
        text.clear();
        let is_decoded = unescape_string(content, &mut text).is_some()
            && self.decode_text(&text, column, target);
        self.unescaped = text;
        is_decoded
    }

    /// Decodes a one-dimensional array. `json` is the part between its brackets.
    fn decode_array(&mut self, json: &[u8], element: &SqlType, target: &mut SqlValue) -> bool {
        let reused = match std::mem::take(target) {
            SqlValue::Array(list) if Arc::strong_count(&list.0) == 1 => Some(list),
            _ => self.spare_arrays.pop(),
        };
        let mut list =
            reused.unwrap_or_else(|| SharedList::measured(Vec::new(), SqlValue::measure));
        let Some(content) = Arc::get_mut(&mut list.0) else { return false };
        let mut unread = json;
        let mut count = 0;
        while !unread.is_empty() {
            let (item, rest) = unread.split_at(measure_first_item(unread));
            if count == content.items.len() {
                content.items.push(SqlValue::Null);
            }
            if count == ARRAY_ITEMS_MAX
                || !self.decode_json(item, element, &mut content.items[count])
            {
                return false;
            }
            count += 1;
            unread = rest.strip_prefix(b",").unwrap_or(rest);
        }
        self.truncate_items(&mut content.items, count);
        content.size = measure_list(&content.items, SqlValue::measure);
        content.form = ArrayForm::StartingAt(1);
        *target = SqlValue::Array(list);
        true
    }

    /// Shortens `items` to `count`, and keeps the strings that it removes.
    fn truncate_items(&mut self, items: &mut Vec<SqlValue>, count: usize) {
        for item in items.drain(count..) {
            if let SqlValue::Text(string) = item {
                self.keep_string(string);
            }
        }
        items.shrink_to(ARRAY_ITEMS_MAX);
    }

    fn keep_array(&mut self, mut list: SharedList<SqlValue>) {
        if self.spare_arrays.len() < SPARE_ARRAYS_MAX
            && let Some(content) = Arc::get_mut(&mut list.0)
        {
            self.truncate_items(&mut content.items, 0);
            self.spare_arrays.push(list);
        }
    }

    fn decode_text(&mut self, text: &str, column: &SqlType, target: &mut SqlValue) -> bool {
        match column {
            SqlType::Text => self.set_text(target, text),
            SqlType::Varchar(length) if text.len() <= *length as usize => {
                self.set_text(target, text)
            }
            SqlType::Structured(StructuredType::Char(Some(length)))
                if text.len() == *length as usize && text.is_ascii() =>
            {
                self.set_padded_text(target, text);
            }
            SqlType::Enum(enum_type) if enum_type.labels.len() <= ENUM_LABELS_MAX => {
                let Some(at) = enum_type.labels.iter().position(|it| it == text) else {
                    return false;
                };
                *target = SqlValue::Enum(enum_type.clone(), at);
            }
            _ => return false,
        }
        true
    }

    /// Assigns a `char(n)` value, which holds both the padded string and, as its only part, the
    /// string without trailing spaces.
    fn set_padded_text(&mut self, target: &mut SqlValue, padded: &str) {
        let mut content = padded.as_bytes();
        while let [rest @ .., b' '] = content {
            content = rest;
        }
        let content = &padded[..content.len()];
        if let SqlValue::Structured(shared) = target
            && matches!(shared.kind, StructuredType::Char(None))
        {
            if shared.text == padded {
                return;
            }
            if let Some(owned) = Arc::get_mut(shared) {
                owned.text.clear();
                owned.text.push_str(padded);
                self.set_text(&mut owned.parts[0], content);
                return;
            }
        }
        *target =
            StructuredType::Char(None).build(padded.to_owned(), vec![SqlValue::text(content)]);
    }

    fn set_text(&mut self, target: &mut SqlValue, text: &str) {
        match target {
            SqlValue::Text(string) => self.set_string(string, text),
            _ => *target = SqlValue::Text(self.build_string(text)),
        }
    }

    /// Assigns `text` to `target`, and keeps the old string for a later value of its length.
    pub fn set_string(&mut self, target: &mut Arc<str>, text: &str) {
        if !overwrite_string(target, text) {
            let old = std::mem::replace(target, self.build_string(text));
            self.keep_string(old);
        }
    }

    /// Assigns `value` to `target`. Its old string or array is kept for a later value.
    #[inline]
    pub fn replace_value(&mut self, target: &mut SqlValue, value: SqlValue) {
        match std::mem::replace(target, value) {
            SqlValue::Text(old) => self.keep_string(old),
            SqlValue::Array(old) => self.keep_array(old),
            _ => {}
        }
    }

    fn build_string(&mut self, text: &str) -> Arc<str> {
        if let Some(mut spare) = self.spare_strings.get_mut(text.len()).and_then(Vec::pop) {
            self.spare_bytes -= STRING_OVERHEAD_BYTES + text.len();
            if overwrite_string(&mut spare, text) {
                return spare;
            }
        }
        text.into()
    }

    fn keep_string(&mut self, string: Arc<str>) {
        let length = string.len();
        if length > SPARE_STRING_BYTES_MAX
            || self.spare_bytes >= SPARE_BYTES_MAX
            || Arc::strong_count(&string) > 1
        {
            return;
        }
        if self.spare_strings.len() <= length {
            self.spare_strings.resize_with(length + 1, Vec::new);
        }
        self.spare_bytes += STRING_OVERHEAD_BYTES + length;
        self.spare_strings[length].push(string);
    }
}
