//! Leaves the largest values out of the rows that realtime and triggers send about a change.

use aerodb_engine::choose_omitted_columns;
use aerodb_engine::json::Value;
use aerodb_engine::view::FeedEvent;

/// The JSON of the old and the new row together. Two documents of the default maximum size fit.
const ROWS_BYTES_MAX: usize = 2 << 20;

/// Whether [`omit_large_values`] can be needed for the rows of `change`.
pub fn has_large_rows(change: &FeedEvent) -> bool {
    let images = change.after.iter().chain(&change.before);
    images.map(|image| image.len()).sum::<usize>() > ROWS_BYTES_MAX
}

/// Removes the largest columns from both `rows` until they fit into a message. Returns the value
/// of its member `omitted_columns`, unless the rows are complete.
pub fn omit_large_values(rows: [Option<&mut Value>; 2]) -> Option<Value> {
    let values = rows.iter().flatten().flat_map(|row| row.as_object().unwrap_or_default());
    let sizes = values.map(|(name, value)| (name.as_str(), value.to_bytes().len()));
    let omitted = choose_omitted_columns(sizes, ROWS_BYTES_MAX);
    if omitted.is_empty() {
        return None;
    }
    for row in rows {
        if let Some(Value::Object(members)) = row {
            members.retain(|(name, _)| !omitted.contains(name));
        }
    }
    Some(Value::Array(omitted.into_iter().map(Value::String).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_column_that_does_not_fit_is_omitted_from_both_rows() {
        let build_row = |body_bytes: usize| {
            let body = Value::String("x".repeat(body_bytes));
            Value::Object(vec![("id".to_owned(), Value::Int(1)), ("body".to_owned(), body)])
        };
        let mut new = build_row(1);
        let mut old = build_row(ROWS_BYTES_MAX / 2);
        assert_eq!(omit_large_values([Some(&mut new), Some(&mut old)]), None);

        let mut old = build_row(ROWS_BYTES_MAX);
        let omitted = omit_large_values([Some(&mut new), Some(&mut old)]).unwrap();
        assert_eq!(omitted.to_string(), r#"["body"]"#);
        assert_eq!([new.to_string(), old.to_string()], [r#"{"id":1}"#; 2]);
    }
}
