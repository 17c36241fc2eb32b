//! Fields that hold names of files which are deleted with their documents. A collection's schema
//! annotates them:
//!
//! ```json
//! {"photo": {"type": "string", "x-file": {"bucket": "photos", "delete_with_document": true}}}
//! ```

use aerodb_proto::Collection;
use serde_json::Value;

/// The annotation's keyword, and its member that enables deletion.
const FILE_KEYWORD: &str = "x-file";
const DELETE_OPTION: &str = "delete_with_document";

/// A field whose files are deleted with their document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileField {
    /// Name of the field.
    pub name: String,
    /// The bucket of its files.
    pub bucket: String,
    /// The folder whose files belong to documents, with a trailing slash. Files elsewhere are never
    /// deleted.
    pub folder: String,
}

/// The fields of a collection whose files are deleted with their document.
#[must_use]
pub fn file_fields(collection: &Collection) -> Vec<FileField> {
    let Some(schema) = &collection.schema else { return Vec::new() };
    // Most schemas need not be parsed.
    if !std::str::from_utf8(&schema.json).is_ok_and(|text| text.contains(DELETE_OPTION)) {
        return Vec::new();
    }
    let schema: Value = serde_json::from_slice(&schema.json).unwrap_or_default();
    let Some(properties) = schema["properties"].as_object() else { return Vec::new() };
    let field = |(name, property): (&String, &Value)| {
        // The field has one file, or a list of them.
        let annotations = [&property[FILE_KEYWORD], &property["items"][FILE_KEYWORD]];
        let file =
            annotations.into_iter().find(|file| file[DELETE_OPTION].as_bool() == Some(true))?;
        Some(FileField {
            name: name.clone(),
            bucket: file["bucket"].as_str()?.to_owned(),
            folder: format!("{}/{name}/", collection.name),
        })
    };
    properties.iter().filter_map(field).collect()
}
