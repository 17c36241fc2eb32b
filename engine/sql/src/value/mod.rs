//! SQL values, their order and their size.

pub(crate) mod bytes;
pub(crate) mod cast;
pub(crate) mod collation;
mod copy_input;
pub(crate) mod datetime;
pub(crate) mod declared;
pub(crate) mod dimensions;
mod hashing;
pub(crate) mod hstore;
pub(crate) mod json;
pub(crate) mod ltree;
mod meter;
pub(crate) mod number;
pub(crate) mod object_ids;
pub(crate) mod parameter_spool;
pub(crate) mod parts;
pub(crate) mod range;
pub(crate) mod regex;
pub(crate) mod spooled_list;
pub(crate) mod stored;
pub(crate) mod structured;
pub(crate) mod text;
pub(crate) mod text_query;
pub(crate) mod types;
pub mod wire;

use aerodb_search::unicode17;

use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

pub use self::collation::icu::IcuCollation;
pub use self::collation::{
    JsonOrder, SortDirection, build_prefix_sort_key, build_sort_key, collate_text,
};
pub use self::copy_input::{CopyInput, CopyStream};
pub use self::datetime::interval::TimeInterval;
pub use self::datetime::zone::SessionZone;
pub use self::declared::{BaseType, DeclaredDomain, DeclaredType, StringType, TextOrder};
use self::dimensions::ArrayForm;
pub use self::json::JsonValue;
pub use self::json::text::JsonText;
pub use self::meter::SqlMeter;
pub use self::number::decimal::ExactDecimal;
pub use self::object_ids::ObjectClass;
pub use self::parameter_spool::ParameterSpool;
pub use self::regex::{TranslatedRegex, translate_regex};
pub use self::spooled_list::{ItemDecoder, ItemEncoder, SpoolTarget, SpooledItem, SpooledList};
pub use self::stored::decoder::ValueDecoder;
pub use self::structured::{StructuredType, StructuredValue};
pub use self::types::{EnumType, RowType, SqlType, TimeKind, UNDECLARED_FIELDS};

/// The overhead that a list, and each of its items, counts for in the memory budget.
const ITEM_BYTES: usize = 16;

/// A SQL value. Clones are cheap. Under [`Ord`], nulls are equal and sort last, and strings sort by
/// code point. `ORDER BY` uses [`Self::collate`] instead.
#[derive(Clone, Debug, Default)]
pub enum SqlValue {
    /// `NULL`, of any type.
    #[default]
    Null,
    /// `boolean`.
    Bool(bool),
    /// `smallint`, `integer` or `bigint`.
    Int(i64),
    /// `real`.
    Real(f32),
    /// `double precision`.
    Float(f64),
    /// `numeric`.
    Numeric(ExactDecimal),
    /// `text` or `varchar`.
    Text(Arc<str>),
    /// `citext`.
    Citext(Arc<str>),
    /// `bytea`.
    Bytes(Arc<[u8]>),
    /// `uuid`.
    Uuid([u8; 16]),
    /// `date`, in days since 1970.
    Date(i64),
    /// `time`, in microseconds since midnight.
    Time(i64),
    /// `timestamp`, in microseconds since 1970.
    Timestamp(i64),
    /// `timestamptz`, in microseconds since 1970 UTC.
    TimestampTz(i64),
    /// `interval`.
    Interval(TimeInterval),
    /// `jsonb` or a dynamically typed field.
    Json(JsonValue),
    /// `json`.
    JsonText(JsonText),
    /// `vector`.
    Vector(Arc<[f32]>),
    /// `char(n)`, a network address, `timetz`, `point` or a range.
    Structured(Arc<StructuredValue>),
    /// A label of an enum, by position.
    Enum(Arc<EnumType>, usize),
    /// An array. Its elements are arrays if it has more than one dimension.
    Array(SharedList<SqlValue>),
    /// A row or record.
    Row(Arc<RowType>, SharedList<SqlValue>),
}

/// An immutable list that caches its size and depth, so that memory accounting takes constant time.
#[derive(Clone, Debug)]
pub struct SharedList<T>(Arc<ListContent<T>>);

#[derive(Debug)]
struct ListContent<T> {
    items: Vec<T>,
    /// The approximate size in bytes, and the nesting depth.
    size: (usize, usize),
    form: ArrayForm,
}

/// Returns the approximate size in bytes, and the nesting depth, of a list of `items`.
fn measure_list<T>(items: &[T], measure: impl Fn(&T) -> (usize, usize)) -> (usize, usize) {
    items.iter().map(measure).fold((ITEM_BYTES, 1), |(bytes, depth), item| {
        (item.0.saturating_add(bytes).saturating_add(ITEM_BYTES), depth.max(item.1 + 1))
    })
}

impl<T> SharedList<T> {
    fn measured(items: Vec<T>, measure: impl Fn(&T) -> (usize, usize)) -> Self {
        let size = measure_list(&items, measure);
        Self(Arc::new(ListContent { items, size, form: ArrayForm::StartingAt(1) }))
    }

    fn measure(&self) -> (usize, usize) {
        self.0.size
    }
}

impl<T> Deref for SharedList<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.0.items
    }
}

impl SqlValue {
    /// A `text` value.
    pub fn text(text: impl Into<Arc<str>>) -> Self {
        Self::Text(text.into())
    }

    /// The only value of the type `void`. It prints as an empty string, and is not null.
    pub(crate) fn void() -> Self {
        Self::text("")
    }

    /// An array.
    pub fn array(items: Vec<Self>) -> Self {
        Self::Array(SharedList::measured(items, Self::measure))
    }

    /// An array of parts of a value whose memory is already counted.
    pub(crate) fn array_of_shared(items: Vec<Self>) -> Self {
        Self::Array(SharedList::measured(items, |_| (0, 0)))
    }

    /// A row with one value for each field of `row_type`.
    pub fn row(row_type: &Arc<RowType>, values: Vec<Self>) -> Self {
        let mut list = SharedList::measured(values, Self::measure);
        // Count the field names too, because conversion to JSON copies them.
        if let Some(ListContent { size: (bytes, _), .. }) = Arc::get_mut(&mut list.0) {
            *bytes += row_type.name_bytes;
        }
        Self::Row(row_type.clone(), list)
    }

    /// Whether the value is `NULL`.
    #[inline]
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    #[inline]
    pub(crate) fn is_true(&self) -> bool {
        matches!(self, Self::Bool(true))
    }

    /// Returns the value's approximate heap size in bytes, and its nesting depth.
    #[inline]
    pub(crate) fn measure(&self) -> (usize, usize) {
        match self {
            Self::Text(text) | Self::Citext(text) => (text.len(), 0),
            Self::Bytes(bytes) => (bytes.len(), 0),
            Self::Numeric(number) => (number.weight(), 0),
            Self::Vector(vector) => (vector.len() * 4, 0),
            Self::Json(json) => json.measure(),
            Self::JsonText(json) => json.measure(),
            Self::Structured(value) => (value.count_bytes(), 0),
            Self::Array(items) | Self::Row(_, items) => items.measure(),
            _ => (0, 0),
        }
    }

    /// The approximate memory of `values`, for [`crate::SqlMeter::count_read`].
    pub fn count_bytes(values: &[Self]) -> usize {
        let mut bytes = size_of_val(values);
        let mut unread = values;
        while let [value, rest @ ..] = unread {
            // Most values of a scanned row are unused, and so null.
            if !matches!(value, Self::Null) {
                bytes += value.measure().0;
            }
            unread = rest;
        }
        bytes
    }

    /// Like [`Self::count_bytes`], without the weight of numbers that are machine integers. That
    /// weight stands for the work of computing with them, and not for memory.
    pub(crate) fn count_held_bytes(values: &[Self]) -> usize {
        let mut bytes = size_of_val(values);
        for value in values {
            if !matches!(value, Self::Numeric(number) if number.is_compact()) {
                bytes += value.measure().0;
            }
        }
        bytes
    }

    // The binder guarantees the types of operands, so these accessors need no error path.

    pub(crate) fn int(&self) -> i64 {
        match self {
            Self::Int(n) | Self::Date(n) | Self::Time(n) => *n,
            Self::Timestamp(n) | Self::TimestampTz(n) => *n,
            other => other.panic_on_wrong_type(),
        }
    }

    pub(crate) fn float(&self) -> f64 {
        match self {
            Self::Float(number) => *number,
            Self::Real(number) => f64::from(*number),
            other => other.panic_on_wrong_type(),
        }
    }

    pub(crate) fn str(&self) -> &str {
        if let Self::Text(text) = self { text } else { self.panic_on_wrong_type() }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        if let Self::Bytes(bytes) = self { bytes } else { self.str().as_bytes() }
    }

    pub(crate) fn decimal(&self) -> &ExactDecimal {
        if let Self::Numeric(number) = self { number } else { self.panic_on_wrong_type() }
    }

    pub(crate) fn interval(&self) -> TimeInterval {
        if let Self::Interval(interval) = self { *interval } else { self.panic_on_wrong_type() }
    }

    pub(crate) fn json(&self) -> &JsonValue {
        if let Self::Json(json) = self { json } else { self.panic_on_wrong_type() }
    }

    pub(crate) fn vector(&self) -> &[f32] {
        if let Self::Vector(vector) = self { vector } else { self.panic_on_wrong_type() }
    }

    /// The elements of an array or the fields of a row. `NULL` has none.
    pub(crate) fn items(&self) -> &[Self] {
        match self {
            Self::Array(items) | Self::Row(_, items) => items,
            Self::Null => &[],
            other => other.panic_on_wrong_type(),
        }
    }

    #[cold]
    fn panic_on_wrong_type(&self) -> ! {
        panic!("an operand has the unexpected type {}", self.natural_type())
    }
}

fn compare_floats(a: f64, b: f64) -> Ordering {
    a.partial_cmp(&b).unwrap_or_else(|| a.is_nan().cmp(&b.is_nan()))
}

impl Ord for SqlValue {
    fn cmp(&self, other: &Self) -> Ordering {
        use SqlValue::*;
        match (self, other) {
            (Int(a), Int(b)) | (Date(a), Date(b)) | (Time(a), Time(b)) => a.cmp(b),
            (Timestamp(a), Timestamp(b)) | (TimestampTz(a), TimestampTz(b)) => a.cmp(b),
            (Text(a), Text(b)) => a.cmp(b),
            (Citext(a), Citext(b)) => a
                .chars()
                .flat_map(unicode17::lowercase)
                .cmp(b.chars().flat_map(unicode17::lowercase)),
            (Uuid(a), Uuid(b)) => a.cmp(b),
            (Bool(a), Bool(b)) => a.cmp(b),
            (Null, _) | (_, Null) => self.is_null().cmp(&other.is_null()),
            (Real(_), Real(_)) | (Float(_), Float(_)) => {
                compare_floats(self.float(), other.float())
            }
            (Numeric(a), Numeric(b)) => a.cmp(b),
            (Bytes(a), Bytes(b)) => a.cmp(b),
            (Interval(a), Interval(b)) => a.total_micros().cmp(&b.total_micros()),
            (Json(a), Json(b)) => a.compare_documents(b, &str::cmp),
            (Self::JsonText(a), Self::JsonText(b)) => a.as_str().cmp(b.as_str()),
            (Vector(a), Vector(b)) => a.partial_cmp(b).unwrap_or(Ordering::Equal),
            (Enum(_, a), Enum(_, b)) => a.cmp(b),
            (Structured(a), Structured(b)) => a.parts.cmp(&b.parts),
            (Array(a), Array(b)) => a[..].cmp(b).then(self.lower_bound().cmp(&other.lower_bound())),
            (Row(_, a), Row(_, b)) => a[..].cmp(b),
            // Only the fields of anonymous records can differ in type.
            _ => self.natural_type().to_string().cmp(&other.natural_type().to_string()),
        }
    }
}

/// Derives the other comparison traits from `Ord`.
macro_rules! compare_by_ord {
    ($($name:ty),*) => {$(
        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.cmp(other).is_eq()
            }
        }

        impl Eq for $name {}
    )*};
}

compare_by_ord!(SqlValue, JsonValue, ExactDecimal);
