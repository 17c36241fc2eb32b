//! Arrays with more than one dimension. They are stored as arrays of arrays, and have the same
//! type as an array with one dimension.

use std::cmp::Ordering;

use crate::{SqlResult, SqlValue};

/// The maximum number of dimensions of an array, as in PostgreSQL.
pub(super) const DIMENSIONS_MAX: usize = 6;

impl SqlValue {
    /// An array of `items`. If they are arrays, they must all have the same dimensions.
    pub(crate) fn build_rectangular(items: Vec<Self>) -> SqlResult<Self> {
        let inner = items.first().map(Self::list_dimensions).unwrap_or_default();
        if inner.len() >= DIMENSIONS_MAX {
            bail!("54000", "an array can have at most {DIMENSIONS_MAX} dimensions");
        }
        if items.iter().any(|item| item.list_dimensions() != inner) {
            bail!("22P02", "multidimensional arrays must have sub-arrays with matching dimensions");
        }
        Ok(Self::array(if inner.contains(&0) { Vec::new() } else { items }))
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
    pub(super) fn collate_arrays(&self, other: &Self) -> Ordering {
        let (a, b) = (self.list_dimensions(), other.list_dimensions());
        Self::collate_lists(self.clone().flatten().items(), other.clone().flatten().items())
            .then((a.len(), a).cmp(&(b.len(), b)))
    }

    /// Returns an error if this is an array with more than one dimension.
    pub(crate) fn require_one_dimension(&self) -> SqlResult<()> {
        if self.is_multidimensional() {
            refuse!("this operation on a multidimensional array", "Convert it with to_jsonb.");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{JsonValue, SqlType, SqlValue};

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
