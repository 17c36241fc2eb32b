//! JSON Schemas of project files, derived from the types that read the files. They use draft 7,
//! which editors support best.

use serde_json::{Map, Value, json};
use utoipa::ToSchema;

/// Where OpenAPI keeps named schemas.
const OPENAPI_PREFIX: &str = "#/components/schemas/";
/// Where a JSON Schema keeps them.
const DEFINITIONS_PREFIX: &str = "#/definitions/";

/// The JSON Schema of one kind of project file.
pub struct FileSchema {
    /// The directory of the files, such as `buckets`, or one file, such as `settings/auth`.
    pub path: &'static str,
    root: Value,
    /// The named types that `root` refers to.
    definitions: Map<String, Value>,
}

impl FileSchema {
    /// The schema of files that contain a `T`.
    pub fn of<T: ToSchema>(path: &'static str) -> Self {
        let mut schema = Self { path, root: Value::Null, definitions: Map::new() };
        schema.root = schema.describe::<T>();
        schema
    }

    /// The schema of files that contain an array of `T`.
    pub fn list_of<T: ToSchema>(path: &'static str) -> Self {
        let item = Self::of::<T>(path);
        Self { root: json!({ "type": "array", "items": item.root }), ..item }
    }

    /// Returns the schema of `T`, and records the types that it refers to.
    fn describe<T: ToSchema>(&mut self) -> Value {
        let mut named = Vec::new();
        T::schemas(&mut named);
        self.definitions.extend(named.into_iter().map(|(name, schema)| (name, json!(schema))));
        json!(T::schema())
    }

    /// Adds the optional fields of `Extra`, which are taken out of a file before its type reads it.
    #[must_use]
    pub fn with_fields<Extra: ToSchema>(mut self) -> Self {
        let extra = self.describe::<Extra>();
        add_properties(&mut self.root, &extra);
        self
    }

    /// Like [`Self::with_fields`], for the nested type `T`.
    #[must_use]
    pub fn with_nested_fields<T: ToSchema, Extra: ToSchema>(mut self) -> Self {
        let extra = self.describe::<Extra>();
        if let Some(nested) = self.definitions.get_mut(&*T::name()) {
            add_properties(nested, &extra);
        }
        self
    }

    /// Lets files omit a field that the type requires.
    #[must_use]
    pub fn with_optional_field(mut self, name: &str) -> Self {
        if let Some(required) = self.root.get_mut("required").and_then(Value::as_array_mut) {
            required.retain(|field| field != name);
        }
        self
    }

    /// Removes a field that does not come from the file.
    #[must_use]
    pub fn without_field(mut self, name: &str) -> Self {
        if let Some(properties) = self.root.get_mut("properties").and_then(Value::as_object_mut) {
            properties.remove(name);
        }
        self.with_optional_field(name)
    }

    /// Allows a string in place of the nested type `T`, whose only required field is then `field`.
    #[must_use]
    pub fn with_shorthand<T: ToSchema>(mut self, field: &str) -> Self {
        if let Some(nested) = self.definitions.get_mut(&*T::name()) {
            nested["required"] = json!([field]);
            nested["type"] = json!(["object", "string"]);
        }
        self
    }

    /// The complete JSON Schema document.
    pub fn into_document(self) -> Value {
        let mut document = self.root;
        if let Some(properties) = document.get_mut("properties").and_then(Value::as_object_mut) {
            let link = json!({ "type": "string", "description": "The path of this JSON Schema." });
            properties.insert("$schema".to_owned(), link);
        }
        document["definitions"] = self.definitions.into();
        convert_schema(&mut document);
        document["$schema"] = "http://json-schema.org/draft-07/schema#".into();
        document["title"] = format!("AeroDB project file: {}", self.path).into();
        document
    }
}

fn add_properties(schema: &mut Value, extra: &Value) {
    for (name, property) in extra["properties"].as_object().into_iter().flatten() {
        schema["properties"][name] = property.clone();
    }
}

/// Redirects references, and forbids unknown fields so that editors flag misspelled ones.
fn convert_schema(schema: &mut Value) {
    let Some(keywords) = schema.as_object_mut() else { return };
    if keywords.contains_key("properties") {
        keywords.entry("additionalProperties").or_insert(Value::Bool(false));
    }
    // Numeric formats such as `int64` exist only in OpenAPI.
    keywords.remove("format");
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("$ref", Value::String(target)) => {
                *target = target.replace(OPENAPI_PREFIX, DEFINITIONS_PREFIX);
            }
            ("properties" | "definitions", Value::Object(named)) => {
                named.values_mut().for_each(convert_schema);
            }
            ("oneOf" | "anyOf" | "allOf", Value::Array(variants)) => {
                variants.iter_mut().for_each(convert_schema);
            }
            ("items" | "additionalProperties" | "propertyNames", inner) => convert_schema(inner),
            _ => {}
        }
    }
}
