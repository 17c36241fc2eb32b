//! Encodes values as byte strings that sort as the values do. Equal values get equal keys, and no
//! key is a prefix of another, so keys can be concatenated and inverted. They are never stored
//! beyond a statement.

use aerodb_search::unicode17;

use crate::value::declared::read_char_byte;
use crate::value::{ExactDecimal, JsonOrder, JsonValue, SqlValue, TextOrder, build_sort_key};

/// Sorts before the first byte of every value.
const LIST_END: u8 = 0;

/// The comparison that a key reproduces.
#[derive(Clone, Copy)]
pub(crate) enum KeyOrder {
    /// [`Ord`].
    Plain,
    /// [`TextOrder::compare`].
    Collated(TextOrder, JsonOrder),
}

impl KeyOrder {
    fn with_text_order(self, text_order: TextOrder) -> Self {
        match self {
            Self::Plain => Self::Plain,
            Self::Collated(_, json_order) => Self::Collated(text_order, json_order),
        }
    }
}

/// Reverses the order of `key`.
pub(crate) fn invert_key(key: &mut [u8]) {
    key.iter_mut().for_each(|byte| *byte = !*byte);
}

/// Flips the sign bit, so that negative numbers sort first.
fn write_integer(number: i64, key: &mut Vec<u8>) {
    key.extend_from_slice(&(number ^ i64::MIN).to_be_bytes());
}

/// Appends a key that sorts floats numerically, with NaN last, as in PostgreSQL.
fn write_float(number: f64, key: &mut Vec<u8>) {
    // Adding zero turns -0 into 0.
    let bits = if number.is_nan() { i64::MAX } else { (number + 0.0).to_bits().cast_signed() };
    // Among negative floats, larger bits mean a smaller number, so invert all but the sign.
    write_integer(if bits < 0 { bits ^ i64::MAX } else { bits }, key);
}

/// Escapes each zero byte as `0, 1` and ends with `0, 0`, so that no key is a prefix of another.
fn write_bytes(mut bytes: &[u8], key: &mut Vec<u8>) {
    while let Some(zero) = memchr::memchr(0, bytes) {
        key.extend_from_slice(&bytes[..=zero]);
        key.push(1);
        bytes = &bytes[zero + 1..];
    }
    key.extend_from_slice(bytes);
    key.extend_from_slice(&[0, 0]);
}

fn write_text(text: &str, order: KeyOrder, key: &mut Vec<u8>) {
    match order {
        KeyOrder::Plain | KeyOrder::Collated(TextOrder::Bytes, _) => {
            write_bytes(text.as_bytes(), key);
        }
        KeyOrder::Collated(TextOrder::Char, _) => key.push(read_char_byte(text)),
        KeyOrder::Collated(TextOrder::Icu(collation), _) => {
            write_bytes(&collation.build_key(text), key);
        }
        KeyOrder::Collated(..) => write_bytes(&build_sort_key(text), key),
    }
}

/// Appends the sign, a class (0 for finite, 1 for infinite, 2 for NaN), the exponent and the
/// digits. For a negative number, everything after the sign is inverted.
fn write_decimal(number: &ExactDecimal, key: &mut Vec<u8>) {
    key.push((number.sign() + 1) as u8);
    let start = key.len();
    key.push(u8::from(!number.is_finite()) + u8::from(number.is_nan()));
    if number.is_finite() {
        write_integer(number.find_exponent(), key);
        write_bytes(number.write_digits().trim_end_matches('0').as_bytes(), key);
    }
    if number.sign() < 0 {
        invert_key(&mut key[start..]);
    }
}

/// Appends a key in the order of `jsonb`: by kind, then by size for arrays and objects, and then by
/// content.
fn write_json(json: &JsonValue, string_order: KeyOrder, key: &mut Vec<u8>) {
    key.push(json.kind().0);
    match json {
        JsonValue::Null => {}
        JsonValue::String(text) => write_text(text, string_order, key),
        JsonValue::Number(number) => write_decimal(number, key),
        JsonValue::Bool(is_true) => key.push(u8::from(*is_true)),
        JsonValue::Array(items) => {
            write_integer(items.len() as i64, key);
            items.iter().for_each(|item| write_json(item, string_order, key));
        }
        JsonValue::Object(members) => {
            write_integer(members.len() as i64, key);
            for (name, value) in members.iter() {
                write_text(name, string_order, key);
                write_json(value, string_order, key);
            }
        }
    }
}

/// Appends the key of a list, which compares item by item.
pub(crate) fn write_list_key(items: &[SqlValue], order: KeyOrder, key: &mut Vec<u8>) {
    items.iter().for_each(|item| item.write_sort_key(order, key));
    key.push(LIST_END);
}

impl SqlValue {
    /// The first byte of the value's key. It sorts nulls last, and keeps types apart, because the
    /// fields of anonymous records can differ in type.
    fn choose_key_tag(&self) -> u8 {
        match self {
            Self::Bool(_) => 1,
            Self::Int(_) => 2,
            Self::Real(_) => 3,
            Self::Float(_) => 4,
            Self::Numeric(_) => 5,
            Self::Text(_) => 6,
            Self::Citext(_) => 7,
            Self::Bytes(_) => 8,
            Self::Uuid(_) => 9,
            Self::Date(_) => 10,
            Self::Time(_) => 11,
            Self::Timestamp(_) => 12,
            Self::TimestampTz(_) => 13,
            Self::Interval(_) => 14,
            Self::Json(_) => 15,
            Self::JsonText(_) => 16,
            Self::Vector(_) => 17,
            Self::Structured(_) => 18,
            Self::Enum(..) => 19,
            Self::Array(_) => 20,
            Self::Row(..) => 21,
            Self::Null => u8::MAX,
        }
    }

    /// Appends the sort key of the value. Only the key of a null starts with 255, and no key starts
    /// with 0.
    pub(crate) fn write_sort_key(&self, order: KeyOrder, key: &mut Vec<u8>) {
        key.push(self.choose_key_tag());
        let default_order = order.with_text_order(TextOrder::Database);
        match self {
            Self::Null => {}
            Self::Bool(is_true) => key.push(u8::from(*is_true)),
            Self::Int(number)
            | Self::Date(number)
            | Self::Time(number)
            | Self::Timestamp(number)
            | Self::TimestampTz(number) => write_integer(*number, key),
            Self::Real(_) | Self::Float(_) => write_float(self.float(), key),
            Self::Numeric(number) => write_decimal(number, key),
            Self::Text(text) => write_text(text, order, key),
            Self::Citext(text) => {
                let folded: String = text.chars().flat_map(unicode17::lowercase).collect();
                write_text(&folded, default_order, key);
            }
            Self::Bytes(bytes) => write_bytes(bytes, key),
            Self::Uuid(bytes) => key.extend_from_slice(bytes),
            Self::Interval(interval) => {
                key.extend_from_slice(&(interval.total_micros() ^ i128::MIN).to_be_bytes());
            }
            Self::Json(json) => {
                // An empty array sorts first, but only at the top level.
                key.push(u8::from(!matches!(json, JsonValue::Array(items) if items.is_empty())));
                let is_linguistic = matches!(order, KeyOrder::Collated(_, JsonOrder::Linguistic));
                write_json(json, if is_linguistic { default_order } else { KeyOrder::Plain }, key);
            }
            Self::JsonText(json) => write_bytes(json.as_str().as_bytes(), key),
            Self::Vector(parts) => {
                parts.iter().for_each(|part| Self::Real(*part).write_sort_key(order, key));
                key.push(LIST_END);
            }
            Self::Structured(value) => write_list_key(&value.parts, default_order, key),
            Self::Enum(_, position) => write_integer(*position as i64, key),
            Self::Array(items) if matches!(order, KeyOrder::Plain) => {
                write_list_key(items, order, key);
                write_integer(self.lower_bound(), key);
            }
            // As in PostgreSQL, compare the elements first, then the number of dimensions, their
            // sizes and their lower bounds.
            Self::Array(_) => {
                write_list_key(self.clone().flatten().items(), order, key);
                let bounds = self.list_bounds();
                key.push(bounds.len() as u8);
                self.list_dimensions().iter().for_each(|size| write_integer(*size as i64, key));
                bounds.iter().for_each(|range| write_integer(*range.start(), key));
            }
            Self::Row(row_type, fields) => {
                let mut text_orders = row_type.declared.iter().map(TextOrder::of_field);
                for field in fields.iter() {
                    let text_order = text_orders.next().unwrap_or_default();
                    field.write_sort_key(order.with_text_order(text_order), key);
                }
                key.push(LIST_END);
            }
        }
    }
}
