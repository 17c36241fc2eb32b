//! The JSON value type and its total order.

use std::cmp::{Ordering, Reverse};
use std::collections::BinaryHeap;

use super::{DecimalNumber, VerbatimJson};

/// A JSON value. An object keeps its keys in the order in which they were given.
///
/// Invariants, kept by [`parse`](super::parse) and relied upon everywhere: the keys of an object
/// are distinct, a float is finite, [`Value::UInt`] holds only what [`Value::Int`] cannot, and
/// nesting is bounded ([`DEPTH_CEILING`](super::DEPTH_CEILING)), so that functions may recurse over
/// a value.
///
/// `==` is structural: it distinguishes `1` from `1.0` (but not `0.0` from `-0.0`) and depends on
/// the order of keys. Filters use [`Value::equals`].
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// `null`.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer that fits an `i64`.
    Int(i64),
    /// An integer above [`i64::MAX`].
    UInt(u64),
    /// A number that was written with a fraction or an exponent, and `-0`.
    Float(f64),
    /// A number of a SQL column whose digits the other variants would lose.
    Decimal(DecimalNumber),
    /// A string.
    String(String),
    /// An array.
    Array(Vec<Value>),
    /// An object.
    Object(Vec<(String, Value)>),
    /// A JSON value of a SQL column that the other variants would change: `null` as opposed to SQL
    /// `NULL`, or the exact text of `json`. Only rows are parsed into the latter, so filters and
    /// indexes meet only the former, and treat it as null.
    Verbatim(VerbatimJson),
}

/// The JSON type of a value, in which all numbers have one type. Declared in sort order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum JsonType {
    /// `null`.
    Null,
    /// `true` or `false`.
    Boolean,
    /// Any number.
    Number,
    /// A string.
    String,
    /// An array.
    Array,
    /// An object.
    Object,
}

impl JsonType {
    /// All kinds, in sorting order.
    pub const ALL: [JsonType; 6] = [
        JsonType::Null,
        JsonType::Boolean,
        JsonType::Number,
        JsonType::String,
        JsonType::Array,
        JsonType::Object,
    ];

    /// The name that users read and write.
    pub const fn name(self) -> &'static str {
        match self {
            JsonType::Null => "null",
            JsonType::Boolean => "boolean",
            JsonType::Number => "number",
            JsonType::String => "string",
            JsonType::Array => "array",
            JsonType::Object => "object",
        }
    }

    /// The kind that is called `name`.
    pub fn from_name(name: &str) -> Option<JsonType> {
        JsonType::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

impl Value {
    /// Sets this value to the string `text`, reusing its allocation if it is a string.
    pub(crate) fn set_string(&mut self, text: &str) {
        match self {
            Value::String(own) => text.clone_into(own),
            other => *other = Value::from(text),
        }
    }

    /// An empty object.
    pub const fn empty_object() -> Self {
        Value::Object(Vec::new())
    }

    /// Its type.
    pub fn kind(&self) -> JsonType {
        match self {
            Value::Null => JsonType::Null,
            Value::Verbatim(json) => json.kind(),
            Value::Bool(_) => JsonType::Boolean,
            Value::Int(_) | Value::UInt(_) | Value::Float(_) | Value::Decimal(_) => {
                JsonType::Number
            }
            Value::String(_) => JsonType::String,
            Value::Array(_) => JsonType::Array,
            Value::Object(_) => JsonType::Object,
        }
    }

    /// Whether this is `null`.
    #[inline]
    pub fn is_null(&self) -> bool {
        self.kind() == JsonType::Null
    }

    /// The value, if it is a non-negative integer.
    pub fn as_u64(&self) -> Option<u64> {
        match self {
            Value::Int(int) => u64::try_from(*int).ok(),
            Value::UInt(int) => Some(*int),
            _ => None,
        }
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// The elements, if it is an array.
    pub fn as_array(&self) -> Option<&[Value]> {
        match self {
            Value::Array(items) => Some(items),
            _ => None,
        }
    }

    /// The pairs, if it is an object.
    pub fn as_object(&self) -> Option<&[(String, Value)]> {
        match self {
            Value::Object(entries) => Some(entries),
            _ => None,
        }
    }

    /// The value under `key`, if this is an object that has it.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.as_object()?.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    /// The nesting depth: 0 for a scalar, 1 for `[]`.
    pub fn depth(&self) -> usize {
        match self {
            Value::Array(items) => 1 + items.iter().map(Value::depth).max().unwrap_or(0),
            Value::Object(entries) => {
                1 + entries.iter().map(|(_, value)| value.depth()).max().unwrap_or(0)
            }
            _ => 0,
        }
    }

    /// Approximate size in memory, in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.heap_bytes()
    }

    /// Approximate size of its heap data, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Value::String(text) => text.len(),
            Value::Verbatim(json) => json.as_str().len(),
            Value::Decimal(decimal) => decimal.digits().len(),
            Value::Array(items) => items.iter().map(Value::memory_bytes).sum(),
            Value::Object(entries) => entries
                .iter()
                .map(|(name, value)| size_of::<String>() + name.len() + value.memory_bytes())
                .sum(),
            _ => 0,
        }
    }

    /// Equality as filters define it: numbers are compared by value, and the order of keys is
    /// ignored.
    pub fn equals(&self, other: &Value) -> bool {
        match (self, other) {
            // Avoid sorting the keys.
            (Value::Object(a), Value::Object(b)) if a.len() != b.len() => false,
            _ => self.compare(other) == Ordering::Equal,
        }
    }

    /// The total order by which everything is sorted: null < false < true < numbers < strings (by
    /// code point) < arrays (element by element) < objects (as pairs sorted by key). Numbers are
    /// compared exactly across integers and floats: 2^53 + 1 is above 2^53 as a float.
    pub fn compare(&self, other: &Value) -> Ordering {
        match (self, other) {
            (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
            // In UTF-8, byte order is code point order.
            (Value::String(a), Value::String(b)) => a.as_bytes().cmp(b.as_bytes()),
            (Value::Array(a), Value::Array(b)) => compare_arrays(a, b),
            (Value::Object(a), Value::Object(b)) => compare_objects(a, b),
            (Value::Decimal(a), b) => a.compare(b),
            (a, Value::Decimal(b)) => b.compare(a).reverse(),
            (a, b) => match (a.to_comparable_number(), b.to_comparable_number()) {
                (Some(a), Some(b)) => a.compare(b),
                _ => a.kind().cmp(&b.kind()),
            },
        }
    }

    fn to_comparable_number(&self) -> Option<ComparableNumber> {
        match self {
            Value::Int(int) => Some(ComparableNumber::Int(i128::from(*int))),
            Value::UInt(int) => Some(ComparableNumber::Int(i128::from(*int))),
            Value::Float(float) => Some(ComparableNumber::Float(*float)),
            _ => None,
        }
    }
}

/// A number in a form for comparison, which holds any integer exactly.
#[derive(Clone, Copy)]
enum ComparableNumber {
    Int(i128),
    Float(f64),
}

impl ComparableNumber {
    fn compare(self, other: ComparableNumber) -> Ordering {
        match (self, other) {
            (ComparableNumber::Int(a), ComparableNumber::Int(b)) => a.cmp(&b),
            (ComparableNumber::Float(a), ComparableNumber::Float(b)) => compare_floats(a, b),
            (ComparableNumber::Int(a), ComparableNumber::Float(b)) => compare_int_float(a, b),
            (ComparableNumber::Float(a), ComparableNumber::Int(b)) => {
                compare_int_float(b, a).reverse()
            }
        }
    }
}

fn compare_floats(a: f64, b: f64) -> Ordering {
    debug_assert!(a.is_finite() && b.is_finite(), "a float value is finite");
    a.partial_cmp(&b).unwrap_or_else(|| a.total_cmp(&b))
}

/// Compares without ever rounding the integer: the float is split into its whole part, which an
/// `i128` holds exactly, and its fraction, which decides when the whole parts are equal.
fn compare_int_float(int: i128, float: f64) -> Ordering {
    // 2^65: beyond every integer value, and far within the range where the conversion to `i128` is
    // exact.
    const BEYOND: f64 = 36_893_488_147_419_103_232.0;
    if float >= BEYOND {
        return Ordering::Less;
    }
    if float <= -BEYOND {
        return Ordering::Greater;
    }
    let whole = float.trunc();
    int.cmp(&(whole as i128)).then_with(|| compare_floats(whole, float))
}

fn compare_arrays(a: &[Value], b: &[Value]) -> Ordering {
    let unequal = a.iter().zip(b).map(|(a, b)| a.compare(b)).find(|ordering| ordering.is_ne());
    unequal.unwrap_or_else(|| a.len().cmp(&b.len()))
}

fn compare_objects(a: &[(String, Value)], b: &[(String, Value)]) -> Ordering {
    let pairs = by_key(a).zip(by_key(b)).map(|(a, b)| a.0.cmp(b.0).then_with(|| a.1.compare(b.1)));
    let unequal = { pairs }.find(|ordering| ordering.is_ne());
    unequal.unwrap_or_else(|| a.len().cmp(&b.len()))
}

/// The pairs in key order. They are sorted lazily, because two objects usually differ early.
fn by_key(entries: &[(String, Value)]) -> impl Iterator<Item = (&str, &Value)> {
    let keys = entries.iter().enumerate().map(|(at, (key, _))| Reverse((key.as_str(), at)));
    let mut rest: BinaryHeap<_> = keys.collect();
    std::iter::from_fn(move || rest.pop().map(|Reverse((key, at))| (key, &entries[at].1)))
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Value::Bool(value)
    }
}

impl From<i64> for Value {
    fn from(value: i64) -> Self {
        Value::Int(value)
    }
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        i64::try_from(value).map_or(Value::UInt(value), Value::Int)
    }
}

impl From<&str> for Value {
    fn from(value: &str) -> Self {
        Value::String(value.to_owned())
    }
}

impl From<String> for Value {
    fn from(value: String) -> Self {
        Value::String(value)
    }
}

impl From<Vec<Value>> for Value {
    fn from(value: Vec<Value>) -> Self {
        Value::Array(value)
    }
}
