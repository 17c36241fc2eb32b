//! Dotted paths into documents: `address.city`, `tags.0`.
//!
//! Filters, sorting and index keys traverse a path in the same way. An object is entered by key. An
//! array is entered by position if the segment is a number, and otherwise through each element that
//! is an object. An array directly inside an array is entered only by position.

use std::cmp::Ordering;
use std::fmt;
use std::sync::{Arc, LazyLock};

use super::{JsonType, Value};
use crate::base::work::{Metering, Unmetered};
use crate::document::order::{NumberMark, StringOrder};
use crate::document::sql_values::STORED_NEGATIVE_INFINITY;

/// Work units that a path costs for each member or element that it passes.
const PASSED_VALUE_UNITS: usize = 2;

/// The maximum number of segments in a path.
pub const PATH_SEGMENTS_MAX: usize = 32;

/// The maximum length of a path.
pub const PATH_BYTES_MAX: usize = 1024;

/// A validated path.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FieldPath {
    segments: Vec<PathSegment>,
    /// Whether the field's strings are compared as timestamps. Paths that differ in this are not
    /// equal.
    is_date_time: bool,
    /// How its strings sort, if not by code point.
    string_order: Option<Arc<StringOrder>>,
    /// Whether the string `-Infinity` sorts before its numbers.
    number_mark: NumberMark,
    /// Whether its reader needs the verbatim form of the field (`verbatim_fields.rs`).
    pub(super) needs_verbatim: bool,
}

/// One step of a path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PathSegment {
    name: String,
    index: Option<usize>,
}

/// Why a string is not a valid path. The code is always `invalid_path`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path or one of its segments is empty.
    #[error("a path must not have empty segments")]
    EmptySegment,
    /// A segment starts with `$`, which no field name can.
    #[error("a path segment must not start with `$`")]
    Dollar,
    /// More than [`PATH_SEGMENTS_MAX`].
    #[error("a path can have at most {PATH_SEGMENTS_MAX} segments")]
    TooManySegments,
    /// More than [`PATH_BYTES_MAX`].
    #[error("a path can be at most {PATH_BYTES_MAX} bytes")]
    TooLong,
}

impl PathError {
    /// The stable error code.
    pub const fn code(self) -> &'static str {
        "invalid_path"
    }
}

/// Result of a path that must lead to one value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PathMatch<'v> {
    /// The path reaches no value.
    Missing,
    /// The path reaches exactly this value.
    One(&'v Value),
    /// The path enters the objects of an array, so it has no single value.
    Many,
}

impl PathSegment {
    fn parse(name: &str) -> Result<Self, PathError> {
        if name.is_empty() {
            return Err(PathError::EmptySegment);
        }
        if name.starts_with('$') {
            return Err(PathError::Dollar);
        }
        let is_canonical = name == "0" || !name.starts_with('0');
        let is_position = is_canonical && name.bytes().all(|byte| byte.is_ascii_digit());
        let index = if is_position { name.parse().ok() } else { None };
        Ok(Self { name: name.to_owned(), index })
    }

    /// The key it names in an object.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The position it names in an array, if it is a number without leading zeros.
    pub fn index(&self) -> Option<usize> {
        self.index
    }
}

impl FieldPath {
    /// Reads a dotted path.
    ///
    /// # Errors
    /// See [`PathError`].
    pub fn parse(text: &str) -> Result<Self, PathError> {
        if text.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong);
        }
        if text.split('.').count() > PATH_SEGMENTS_MAX {
            return Err(PathError::TooManySegments);
        }
        let segments = text.split('.').map(PathSegment::parse).collect::<Result<_, _>>()?;
        Ok(Self::from_segments(segments))
    }

    /// The path to the id of a document.
    pub(crate) fn id() -> Self {
        Self::from_segments(vec![PathSegment { name: "id".to_owned(), index: None }])
    }

    fn from_segments(segments: Vec<PathSegment>) -> Self {
        Self {
            segments,
            is_date_time: false,
            string_order: None,
            number_mark: NumberMark { is_set: false },
            needs_verbatim: false,
        }
    }

    /// Like [`Self::id`], without an allocation.
    pub(crate) fn shared_id() -> &'static Self {
        static ID: LazyLock<FieldPath> = LazyLock::new(FieldPath::id);
        &ID
    }

    /// The segments, of which there is at least one.
    pub fn segments(&self) -> &[PathSegment] {
        &self.segments
    }

    /// Marks the field to be read in its verbatim form too.
    pub(crate) fn into_verbatim(mut self) -> Self {
        self.needs_verbatim = true;
        self
    }

    /// Marks the field's strings to be compared as timestamps.
    pub(crate) fn into_date_time(mut self) -> Self {
        self.is_date_time = true;
        self
    }

    /// Whether the field's strings are compared as timestamps (`date_time.rs`).
    pub fn is_date_time(&self) -> bool {
        self.is_date_time
    }

    /// How its strings sort, if not by code point.
    pub(crate) fn string_order(&self) -> Option<&StringOrder> {
        self.string_order.as_deref()
    }

    pub(crate) fn set_string_order(&mut self, order: StringOrder) {
        self.string_order = Some(Arc::new(order));
    }

    pub(crate) fn without_string_order(&self) -> Self {
        Self { string_order: None, ..self.clone() }
    }

    /// Marks the field as a number column of a SQL table (`order/numbers.rs`).
    pub(crate) fn mark_number(&mut self) {
        self.number_mark.is_set = true;
    }

    /// Whether the field is marked as a number column.
    #[inline]
    pub(crate) fn is_number(&self) -> bool {
        self.number_mark.is_set
    }

    /// Whether `value` is the `-Infinity` of a number column.
    #[inline]
    pub(crate) fn is_negative_infinity(&self, value: &Value) -> bool {
        self.is_number() && value.as_str() == Some(STORED_NEGATIVE_INFINITY)
    }

    /// Whether this is the ID with a custom string order, which differs from the storage order.
    pub(crate) fn is_linguistic_id(&self) -> bool {
        self.string_order.is_some() && matches!(self.segments(), [only] if only.name() == "id")
    }

    /// Compares two values of the field.
    #[inline]
    pub(crate) fn compare_values(&self, a: &Value, b: &Value) -> Ordering {
        match (&self.string_order, a, b) {
            (Some(order), Value::String(a), Value::String(b)) => order.compare(a, b),
            (_, text @ Value::String(_), other) | (_, other, text @ Value::String(_))
                if self.is_negative_infinity(text) && other.kind() == JsonType::Number =>
            {
                a.compare(b).reverse()
            }
            _ => a.compare(b),
        }
    }

    /// Whether both paths name the same field, regardless of how its strings are compared.
    pub(crate) fn is_same_field(&self, other: &Self) -> bool {
        self.segments == other.segments
    }

    /// Whether `other` is a prefix of this path.
    pub(crate) fn starts_with(&self, other: &Self) -> bool {
        self.segments.starts_with(&other.segments)
    }

    /// Whether `test` holds for any value that the path reaches in `document`. An array at the end
    /// of the path is passed as a whole.
    pub fn any<'v>(&self, document: &'v Value, test: &mut dyn FnMut(&'v Value) -> bool) -> bool {
        walk(&self.segments, document, Unmetered, test)
    }

    /// As [`FieldPath::any`], and counts the members and elements on the way.
    pub(crate) fn any_within<'v>(
        &self,
        document: &'v Value,
        meter: impl Metering,
        test: &mut dyn FnMut(&'v Value) -> bool,
    ) -> bool {
        walk(&self.segments, document, meter, test)
    }

    /// Whether the path reaches anything in `document`.
    pub fn reaches(&self, document: &Value) -> bool {
        self.any(document, &mut |_| true)
    }

    /// The one value that the path leads to, unless it enters the objects of an array.
    pub fn single<'v>(&self, document: &'v Value) -> PathMatch<'v> {
        let mut value = document;
        for segment in &self.segments {
            let next = match value {
                Value::Object(_) => value.get(&segment.name),
                Value::Array(items) => match segment.index {
                    Some(index) => items.get(index),
                    None if items.iter().any(|item| matches!(item, Value::Object(_))) => {
                        return PathMatch::Many;
                    }
                    None => None,
                },
                _ => None,
            };
            let Some(next) = next else { return PathMatch::Missing };
            value = next;
        }
        PathMatch::One(value)
    }
}

fn walk<'v>(
    segments: &[PathSegment],
    value: &'v Value,
    meter: impl Metering,
    test: &mut dyn FnMut(&'v Value) -> bool,
) -> bool {
    let Some((first, rest)) = segments.split_first() else {
        return test(value);
    };
    match value {
        Value::Object(members) => {
            meter.allows(members.len() * PASSED_VALUE_UNITS)
                && value.get(&first.name).is_some_and(|value| walk(rest, value, meter, test))
        }
        Value::Array(items) => match first.index {
            Some(index) => items.get(index).is_some_and(|item| walk(rest, item, meter, test)),
            None => {
                let mut objects = items.iter().filter(|item| matches!(item, Value::Object(_)));
                meter.allows(items.len() * PASSED_VALUE_UNITS)
                    && objects.any(|item| walk(segments, item, meter, test))
            }
        },
        _ => false,
    }
}

/// Pagination cursors are authenticated with this output, so it must never change. The attributes
/// that were added later appear only if they are set.
impl fmt::Debug for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut path = f.debug_struct("FieldPath");
        path.field("segments", &self.segments);
        if self.is_date_time {
            path.field("is_date_time", &true);
        }
        if let Some(order) = &self.string_order {
            path.field("string_order", order);
        }
        path.finish()
    }
}

impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, segment) in self.segments.iter().enumerate() {
            if position > 0 {
                f.write_str(".")?;
            }
            f.write_str(&segment.name)?;
        }
        Ok(())
    }
}
