//! The dimensions and bounds of arrays. An array with several dimensions is an array of arrays,
//! each with its first subscript, and has the same type as an array with one dimension.

use std::cmp::Ordering;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::SharedList;
use crate::base::{SqlResult, sqlstate};
use crate::value::SqlValue;

/// The maximum number of dimensions of an array, as in PostgreSQL.
const DIMENSIONS_MAX: usize = 6;
/// The maximum number of elements of an array, as in PostgreSQL.
const ELEMENTS_MAX: usize = 134_217_727;

/// The first subscript and the text form of an array.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArrayForm {
    StartingAt(i64),
    /// `int2vector` or `oidvector`, which starts at 0 and is printed as `1 2`.
    Vector,
}

pub(crate) fn check_dimension_count(count: usize) -> SqlResult<()> {
    if count > DIMENSIONS_MAX {
        bail!(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            "an array can have at most {DIMENSIONS_MAX} dimensions"
        );
    }
    Ok(())
}

/// The number of elements within `bounds`. Fails if no array can have them.
pub(crate) fn count_elements(bounds: &[RangeInclusive<i64>]) -> SqlResult<usize> {
    let mut count = 1_usize;
    for range in bounds {
        if *range.start() < i64::from(i32::MIN) || *range.end() >= i64::from(i32::MAX) {
            bail!(sqlstate::PROGRAM_LIMIT_EXCEEDED, "an array bound is out of range");
        }
        let length = usize::try_from(range.end() - range.start() + 1).unwrap_or(usize::MAX);
        count = count.saturating_mul(length);
        if count > ELEMENTS_MAX {
            let error = error!(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "an array can have at most {ELEMENTS_MAX} elements"
            );
            return Err(error.with_kind(crate::base::ErrorKind::Limit));
        }
    }
    Ok(count)
}

impl SqlValue {
    pub(super) fn build_array(items: Vec<Self>, form: ArrayForm) -> Self {
        let mut list = SharedList::measured(items, Self::measure);
        if let Some(content) = Arc::get_mut(&mut list.0) {
            content.form = form;
        }
        Self::Array(list)
    }

    /// An array whose first subscript is `first`.
    pub fn array_from(first: i64, items: Vec<Self>) -> Self {
        let first = if items.is_empty() { 1 } else { first };
        Self::build_array(items, ArrayForm::StartingAt(first))
    }

    /// An array of `items` with the same first subscript as this one.
    pub(crate) fn with_items(&self, items: Vec<Self>) -> Self {
        Self::array_from(self.lower_bound(), items)
    }

    /// The first subscript of an array.
    pub fn lower_bound(&self) -> i64 {
        match self {
            Self::Array(list) if let ArrayForm::StartingAt(first) = list.0.form => first,
            Self::Array(list) if !list.is_empty() => 0,
            _ => 1,
        }
    }

    /// The element or subarray with this subscript.
    pub(crate) fn find_item(&self, subscript: i64) -> Option<&Self> {
        self.items().get(usize::try_from(subscript.saturating_sub(self.lower_bound())).ok()?)
    }

    /// The subscripts of each dimension. An empty array has none.
    pub(crate) fn list_bounds(&self) -> Vec<RangeInclusive<i64>> {
        let mut bounds = Vec::new();
        let mut level = self;
        while let Self::Array(items) = level
            && let Some(inner) = items.first()
        {
            let first = level.lower_bound();
            bounds.push(RangeInclusive::new(first, first + items.len() as i64 - 1));
            level = inner;
        }
        bounds
    }

    /// The result of `array_dims`.
    pub(crate) fn format_bounds(&self) -> String {
        let bounds = self.list_bounds().into_iter();
        bounds.map(|range| format!("[{}:{}]", range.start(), range.end())).collect()
    }

    /// Whether it is an array whose text must state its bounds, because one does not start at 1.
    pub fn has_explicit_bounds(&self) -> bool {
        let Self::Array(list) = self else { return false };
        !matches!(list.0.form, ArrayForm::StartingAt(1) | ArrayForm::Vector)
            || list.first().is_some_and(Self::has_explicit_bounds)
    }

    /// `ARRAY[...]` of arrays, which must have the same bounds. Nulls count as empty arrays.
    pub(crate) fn stack_arrays(arrays: Vec<Self>) -> SqlResult<Self> {
        let inner = arrays.first().map(Self::list_bounds).unwrap_or_default();
        check_dimension_count(inner.len() + 1)?;
        if arrays.iter().any(|array| array.list_bounds() != inner) {
            bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "the arrays must have matching dimensions");
        }
        Ok(Self::array(if inner.is_empty() { Vec::new() } else { arrays }))
    }

    /// `array_agg` and `ARRAY(query)` of arrays.
    pub(crate) fn accumulate_arrays(arrays: Vec<Self>) -> SqlResult<Self> {
        match arrays.iter().find(|array| array.items().is_empty()) {
            Some(Self::Null) => {
                bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays")
            }
            Some(_) => bail!(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate empty arrays"),
            None => Self::stack_arrays(arrays),
        }
    }

    /// The dimensions of each of the parsed `items`, which must all be the same.
    pub(super) fn check_rectangular(items: &[Self]) -> SqlResult<Vec<usize>> {
        let inner = items.first().map(Self::list_dimensions).unwrap_or_default();
        check_dimension_count(inner.len() + 1)?;
        if items.iter().any(|item| item.list_dimensions() != inner) {
            bail!(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                "multidimensional arrays must have sub-arrays with matching dimensions"
            );
        }
        Ok(inner)
    }

    /// An array of parsed `items`. If they are arrays, they must all have the same dimensions.
    pub fn build_rectangular(items: Vec<Self>) -> SqlResult<Self> {
        let is_empty = Self::check_rectangular(&items)?.contains(&0);
        Ok(Self::array(if is_empty { Vec::new() } else { items }))
    }

    /// The length of each dimension. A value that is not an array has none.
    pub(crate) fn list_dimensions(&self) -> Vec<usize> {
        let (mut lengths, mut level) = (Vec::new(), Some(self));
        while let Some(Self::Array(items)) = level {
            lengths.push(items.len());
            level = items.first();
        }
        lengths
    }

    /// Whether the value is an array with more than one dimension.
    #[inline]
    pub(crate) fn is_multidimensional(&self) -> bool {
        matches!(self, Self::Array(items) if matches!(items.first(), Some(Self::Array(_))))
    }

    /// Flattens a multidimensional array. Other values are unchanged.
    #[must_use]
    pub fn flatten(mut self) -> Self {
        while self.is_multidimensional() {
            self = Self::array(self.items().iter().flat_map(Self::items).cloned().collect());
        }
        self
    }

    /// Orders arrays of any dimensions by their elements, and then by their shape.
    pub(super) fn compare_arrays(
        &self,
        other: &Self,
        compare: &dyn Fn(&Self, &Self) -> Ordering,
    ) -> Ordering {
        let describe_shape = |array: &Self| {
            let firsts: Vec<_> = array.list_bounds().iter().map(|range| *range.start()).collect();
            (firsts.len(), array.list_dimensions(), firsts)
        };
        let left = self.clone().flatten();
        let right = other.clone().flatten();
        let mut orderings = left.items().iter().zip(right.items()).map(|(a, b)| compare(a, b));
        orderings
            .find(|ordering| ordering.is_ne())
            .unwrap_or(left.items().len().cmp(&right.items().len()))
            .then_with(|| describe_shape(self).cmp(&describe_shape(other)))
    }

    /// Returns an error if this is an array with more than one dimension.
    pub(crate) fn require_one_dimension(&self) -> SqlResult<()> {
        if self.is_multidimensional() {
            refuse!("this operation on a multidimensional array", "Flatten it with unnest.");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::value::{JsonValue, SqlType, SqlValue};

    #[test]
    fn nested_arrays_are_read_from_text_and_json() {
        let (grid, words) = (SqlType::Int4.to_array(), SqlType::Text.to_array());
        let value = SqlValue::parse("{{1,2}, {3,NULL}}", &grid).unwrap();
        assert_eq!(value.to_string(), "{{1,2},{3,NULL}}");
        let json = JsonValue::parse("[[1,2],[3,null]]").unwrap();
        assert_eq!(SqlValue::from_json(&json, &grid).unwrap(), value);
        let quoted = r#"{{"}","a\"{"},{b,c}}"#;
        assert_eq!(SqlValue::parse(quoted, &words).unwrap().to_string(), quoted);
        for invalid in ["{{1,2},{3}}", "{{1},2}", "{1,{2}}", "{{1}", "{{{{{{{1}}}}}}}"] {
            assert!(SqlValue::parse(invalid, &grid).is_err(), "{invalid}");
        }
    }
}
