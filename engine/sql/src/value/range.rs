//! Ranges: their canonical form, their text form, and the comparison of their bounds.

use super::cast::check_integer;
use super::datetime::time::check_date;
use super::structured::StructuredType;
use crate::base::{SqlResult, sqlstate};
use crate::value::{SqlType, SqlValue};

/// A lower or upper bound. The derived order compares bounds of either kind by their position.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RangeBound {
    /// -1 if the range is unbounded below, 1 if it is unbounded above, and 0 if there is a value.
    pub(crate) infinity: i64,
    pub(crate) value: SqlValue,
    /// 0 if the value is included. Otherwise the bound is just after (1) or just before (-1) it.
    pub(crate) side: i64,
}

impl RangeBound {
    /// Whether `lower` has the value of this upper bound, and exactly one of them includes it.
    pub(crate) fn is_adjacent_to(&self, lower: &Self) -> bool {
        (self.infinity, &self.value, self.side + 1) == (lower.infinity, &lower.value, lower.side)
    }
}

/// The lower and the upper bound, or `None` if the range is empty.
pub(crate) struct ValueRange(pub(crate) Option<(RangeBound, RangeBound)>);

pub(crate) fn find_element_type(kind: StructuredType) -> SqlType {
    match kind {
        StructuredType::Int4Range => SqlType::Int4,
        StructuredType::Int8Range => SqlType::Int8,
        StructuredType::DateRange => SqlType::Date,
        StructuredType::TimestampRange => SqlType::Timestamp,
        StructuredType::TimestampTzRange => SqlType::TimestampTz,
        _ => SqlType::NUMERIC,
    }
}

/// The text form of a range that is not empty.
pub(super) fn format_bounds(lower: &RangeBound, upper: &RangeBound) -> String {
    let format = |value: &SqlValue| match value.to_string() {
        text if text.contains(' ') => format!("\"{text}\""),
        text => text,
    };
    let open = if lower.side == 0 { '[' } else { '(' };
    let close = if upper.side == 0 { ']' } else { ')' };
    format!("{open}{},{}{close}", format(&lower.value), format(&upper.value))
}

impl ValueRange {
    /// A `NULL` bound is infinite. `brackets` is one of `[)`, `[]`, `(]` and `()`.
    pub(crate) fn new(lower: SqlValue, upper: SqlValue, brackets: &str) -> SqlResult<Self> {
        if !matches!(brackets, "[)" | "[]" | "(]" | "()") {
            bail!(
                sqlstate::SYNTAX_ERROR,
                "invalid range bound flags: use \"[]\", \"[)\", \"(]\" or \"()\""
            );
        }
        if !lower.is_null() && lower > upper {
            bail!(
                sqlstate::DATA_EXCEPTION,
                "range lower bound must be less than or equal to range upper bound"
            );
        }
        let build_bound = |value: SqlValue, is_included: bool, side: i64| {
            if value.is_null() {
                RangeBound { infinity: -side, value, side }
            } else {
                RangeBound { infinity: 0, value, side: if is_included { 0 } else { side } }
            }
        };
        let lower = build_bound(lower, brackets.starts_with('['), 1);
        Ok(Self::between(lower, build_bound(upper, brackets.ends_with(']'), -1)))
    }

    fn between(lower: RangeBound, upper: RangeBound) -> Self {
        Self((lower <= upper).then_some((lower, upper)))
    }

    pub(crate) fn parse(text: &str, kind: StructuredType) -> SqlResult<Self> {
        if text.eq_ignore_ascii_case("empty") {
            return Ok(Self(None));
        }
        let inner = text.strip_prefix(['[', '(']).and_then(|rest| rest.strip_suffix([']', ')']));
        let Some((lower, upper)) = inner.and_then(|inner| inner.split_once(',')) else {
            bail!(sqlstate::INVALID_TEXT_REPRESENTATION, "malformed range literal: \"{text}\"")
        };
        let read = |bound: &str| match bound {
            "" => Ok(SqlValue::Null),
            _ => SqlValue::parse(bound.trim_ascii().trim_matches('"'), &find_element_type(kind)),
        };
        Self::new(read(lower)?, read(upper)?, &[&text[..1], &text[text.len() - 1..]].concat())
    }

    /// Decodes a range value. Any other value becomes the range that contains only that value.
    pub(crate) fn from_value(value: &SqlValue) -> Self {
        let SqlValue::Structured(range) = value else {
            let bound = || RangeBound { infinity: 0, value: value.clone(), side: 0 };
            return Self(Some((bound(), bound())));
        };
        // `parts` holds `infinity`, `value` and `side` of each bound. An empty range has no parts.
        let read = |part: &[SqlValue]| RangeBound {
            infinity: part[0].int(),
            value: part[1].clone(),
            side: part[2].int(),
        };
        Self(range.parts.split_at_checked(3).map(|(lower, upper)| (read(lower), read(upper))))
    }

    pub(crate) fn contains(&self, inner: &Self) -> bool {
        match (&self.0, &inner.0) {
            (Some(outer), Some(inner)) => outer.0 <= inner.0 && inner.1 <= outer.1,
            (_, inner) => inner.is_none(),
        }
    }

    pub(crate) fn intersect(self, other: Self) -> Self {
        self.0.zip(other.0).map_or(Self(None), |(a, b)| Self::between(a.0.max(b.0), a.1.min(b.1)))
    }

    /// The smallest range that contains both.
    pub(crate) fn merge(self, other: Self) -> Self {
        Self(self.0.into_iter().chain(other.0).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))))
    }

    pub(crate) fn unite(self, other: Self) -> SqlResult<Self> {
        if let (Some(a), Some(b)) = (&self.0, &other.0) {
            let first_end = (&a.1).min(&b.1);
            let last_start = (&a.0).max(&b.0);
            if first_end < last_start && !first_end.is_adjacent_to(last_start) {
                bail!(sqlstate::DATA_EXCEPTION, "result of range union would not be contiguous");
            }
        }
        Ok(self.merge(other))
    }

    pub(crate) fn subtract(self, other: Self) -> SqlResult<Self> {
        let common = Self(self.0.clone()).intersect(other);
        let Some(((lower, upper), (start, end))) = self.0.clone().zip(common.0) else {
            return Ok(self);
        };
        if lower < start && end < upper {
            bail!(sqlstate::DATA_EXCEPTION, "result of range difference would not be contiguous");
        }
        Ok(if lower < start {
            Self::between(lower, RangeBound { side: start.side - 1, ..start })
        } else {
            Self::between(RangeBound { side: end.side + 1, ..end }, upper)
        })
    }

    /// Converts a range of integers or dates to the form `[lower, upper)`. Other ranges are
    /// unchanged.
    fn canonicalize(self, element: &SqlType) -> SqlResult<Self> {
        let Some((lower, upper)) = self.0 else { return Ok(Self(None)) };
        // Switches a bound between inclusive and exclusive by adding one: `(1,3]` becomes `[2,4)`.
        let shift = |bound: RangeBound, side: i64| -> SqlResult<RangeBound> {
            let next = match &bound.value {
                _ if bound.side == side || bound.value.is_infinite() => return Ok(bound),
                SqlValue::Int(number) => check_integer(number.checked_add(1), element)?,
                SqlValue::Date(days) => SqlValue::Date(check_date(days + 1)?),
                _ => return Ok(bound),
            };
            Ok(RangeBound { infinity: 0, value: next, side })
        };
        Ok(Self::between(shift(lower, 0)?, shift(upper, -1)?))
    }

    pub(crate) fn into_value(self, kind: StructuredType) -> SqlResult<SqlValue> {
        let Some((lower, upper)) = self.canonicalize(&find_element_type(kind))?.0 else {
            return Ok(kind.build("empty".to_owned(), Vec::new()));
        };
        let text = format_bounds(&lower, &upper);
        let parts = [lower, upper]
            .into_iter()
            .flat_map(|it| [SqlValue::Int(it.infinity), it.value, SqlValue::Int(it.side)]);
        Ok(kind.build(text, parts.collect()))
    }
}
