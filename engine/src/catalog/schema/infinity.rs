//! Lets the columns of SQL tables hold `infinity` and `-infinity`, which JSON Schema's formats
//! lack. As strings, they sort after and before every ISO 8601 date, so indexes and filters need no
//! special case.

use serde_json::Value;

use super::find_element_schema;

/// The names of the fields with the format `date` or `date-time`. Each is paired with a valid
/// placeholder, which replaces an infinity during validation.
pub(super) struct DateFields(Vec<(String, &'static str)>);

impl DateFields {
    pub(super) fn from_schema(json: &[u8]) -> Self {
        let schema: Value = serde_json::from_slice(json).unwrap_or_default();
        let properties = schema["properties"].as_object().into_iter().flatten();
        let fields = properties.filter_map(|(name, property)| {
            let format = find_element_schema(property)["format"].as_str()?;
            match format {
                "date" => Some((name.clone(), "1970-01-01")),
                "date-time" => Some((name.clone(), "1970-01-01T00:00:00Z")),
                _ => None,
            }
        });
        Self(fields.collect())
    }

    /// Replaces infinite dates with placeholders. `document` is a copy that is only validated.
    pub(super) fn replace_infinities(&self, document: &mut Value) {
        for (name, substitute) in &self.0 {
            let values = match document.get_mut(name) {
                Some(Value::Array(items)) => items.as_mut_slice(),
                Some(value) => std::slice::from_mut(value),
                None => continue,
            };
            for value in values {
                if matches!(value.as_str(), Some("infinity" | "-infinity")) {
                    *value = Value::from(*substitute);
                }
            }
        }
    }
}
