//! Ranges: their canonical form, their text form, and the comparison of their bounds.

use super::cast::check_integer;
use super::structured::StructuredType;
use super::time::check_date;
use crate::{SqlResult, SqlType, SqlValue};

/// A bound as a position among the values: a rank, a value and a side. The rank is -1 or 1 if the
/// bound is infinite. The side is 1 just after the value, -1 just before it, and 0 if it is
/// included.
pub(crate) type RangeBound = (i64, SqlValue, i64);

/// The lower and the upper bound, or `None` if the range is empty.
pub(crate) struct ValueRange(pub(crate) Option<(RangeBound, RangeBound)>);

fn find_element_type(kind: StructuredType) -> SqlType {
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
    let open = if lower.2 == 0 { '[' } else { '(' };
    let close = if upper.2 == 0 { ']' } else { ')' };
    format!("{open}{},{}{close}", format(&lower.1), format(&upper.1))
}

impl ValueRange {
    /// A `NULL` bound is infinite. `brackets` is one of `[)`, `[]`, `(]` and `()`.
    pub(crate) fn new(lower: SqlValue, upper: SqlValue, brackets: &str) -> SqlResult<Self> {
        if !matches!(brackets, "[)" | "[]" | "(]" | "()") {
            bail!("42601", "invalid range bound flags: use \"[]\", \"[)\", \"(]\" or \"()\"");
        }
        if !lower.is_null() && lower > upper {
            bail!("22000", "range lower bound must be less than or equal to range upper bound");
        }
        let place = |value: SqlValue, is_included: bool, side: i64| {
            if value.is_null() {
                (-side, value, side)
            } else {
                (0, value, if is_included { 0 } else { side })
            }
        };
        let lower = place(lower, brackets.starts_with('['), 1);
        Ok(Self::between(lower, place(upper, brackets.ends_with(']'), -1)))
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
            bail!("22P02", "malformed range literal: \"{text}\"")
        };
        let read = |bound: &str| match bound {
            "" => Ok(SqlValue::Null),
            _ => SqlValue::parse(bound.trim_ascii().trim_matches('"'), &find_element_type(kind)),
        };
        Self::new(read(lower)?, read(upper)?, &[&text[..1], &text[text.len() - 1..]].concat())
    }

    /// The range that `value` is, or else the one that contains only `value`.
    pub(crate) fn of(value: &SqlValue) -> Self {
        let SqlValue::Structured(range) = value else {
            return Self(Some(((0, value.clone(), 0), (0, value.clone(), 0))));
        };
        let read = |part: &[SqlValue]| (part[0].int(), part[1].clone(), part[2].int());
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

    /// Ranges of integers and dates include their lower bound and exclude their upper one.
    fn canonicalize(self, element: &SqlType) -> SqlResult<Self> {
        let Some((lower, upper)) = self.0 else { return Ok(Self(None)) };
        let shift = |bound: RangeBound, side: i64| -> SqlResult<RangeBound> {
            let next = match &bound.1 {
                _ if bound.2 == side || bound.1.is_infinite() => return Ok(bound),
                SqlValue::Int(number) => check_integer(number.checked_add(1), element)?,
                SqlValue::Date(days) => SqlValue::Date(check_date(days + 1)?),
                _ => return Ok(bound),
            };
            Ok((0, next, side))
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
            .flat_map(|(rank, value, side)| [SqlValue::Int(rank), value, SqlValue::Int(side)]);
        Ok(kind.build(text, parts.collect()))
    }
}
