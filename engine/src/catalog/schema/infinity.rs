//! Lets the columns of SQL tables hold `infinity` and `-infinity`, which JSON Schema's formats
//! lack. As strings, they sort after and before every ISO 8601 date, so indexes and filters need no
//! special case. Number columns can likewise hold the strings `Infinity`, `-Infinity` and `NaN`.

use serde_json::Value;

use super::find_element_schema;
use crate::document::sql_values::{STORED_INFINITY, STORED_NAN, STORED_NEGATIVE_INFINITY};

/// The names of the fields with dates or numbers. Each is paired with a valid placeholder, which
/// replaces an infinity or `NaN` during validation.
pub(super) struct NonFiniteFields(Vec<(String, Value)>);

impl NonFiniteFields {
    pub(super) fn from_schema(json: &[u8]) -> Self {
        let schema: Value = serde_json::from_slice(json).unwrap_or_default();
        let properties = schema["properties"].as_object().into_iter().flatten();
        let fields = properties.filter_map(|(name, property)| {
            let element = find_element_schema(property);
            let placeholder = match element["format"].as_str() {
                Some("date") => Value::from("1970-01-01"),
                Some("date-time") => Value::from("1970-01-01T00:00:00Z"),
                // A number with further keywords, such as `maximum`, must be finite.
                _ if element["type"][0] == "number" && element.as_object()?.len() == 1 => {
                    Value::from(0)
                }
                _ => return None,
            };
            Some((name.clone(), placeholder))
        });
        Self(fields.collect())
    }

    /// Replaces such values with placeholders. `document` is a copy that is only validated.
    pub(super) fn insert_placeholders(&self, document: &mut Value) {
        for (name, substitute) in &self.0 {
            let values = match document.get_mut(name) {
                Some(Value::Array(items)) => items.as_mut_slice(),
                Some(value) => std::slice::from_mut(value),
                None => continue,
            };
            for value in values {
                let is_replaced = match value.as_str() {
                    Some("infinity" | "-infinity") => substitute.is_string(),
                    Some(STORED_INFINITY | STORED_NEGATIVE_INFINITY | STORED_NAN) => {
                        substitute.is_number()
                    }
                    _ => false,
                };
                if is_replaced {
                    *value = substitute.clone();
                }
            }
        }
    }
}
