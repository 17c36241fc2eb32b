//! The reference JSON Schema validator. It supports only the keywords that the generator produces.

use serde_json::Value;

/// Whether `fields` satisfy the schema's `required` and `properties`.
pub(crate) fn fits(schema: &Value, fields: &Value) -> bool {
    let required = schema["required"].as_array().into_iter().flatten();
    let properties = schema["properties"].as_object().into_iter().flatten();
    let is_there = |name: &Value| name.as_str().is_some_and(|name| fields.get(name).is_some());
    { required }.all(is_there) && { properties }.all(|(name, property)| {
        fields.get(name).is_none_or(|value| matches_property(property, value))
    })
}

/// Whether `value` satisfies the `type` and `maximum` of the property schema `property`.
fn matches_property(property: &Value, value: &Value) -> bool {
    let of_type = match property["type"].as_str() {
        Some("number") => value.is_number(),
        Some("string") => value.is_string(),
        Some(other) => panic!("the model does not support the type {other}"),
        None => true,
    };
    let in_bounds = match (property["maximum"].as_f64(), value.as_f64()) {
        (Some(maximum), Some(number)) => number <= maximum,
        _ => true,
    };
    of_type && in_bounds
}
