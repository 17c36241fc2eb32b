//! The JSON Schemas of all kinds of project files.

use serde_json::Value;
use utoipa::ToSchema;

use super::super::definition::NewCollection;
use super::super::indexes::{IndexFieldSpec, NewIndex, TextFieldSpec};
use super::super::policies::NewPolicy;
use super::plan::{COLLECTIONS, PARTS, POLICIES};
use aerodb_api_backups::describe_backups_file;
use aerodb_api_core::project::FileSchema;

/// The fields that a collection's file has in addition to those of a new collection.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
struct CollectionFileFields {
    /// The indexes of the collection. An index that is removed from this list is dropped.
    indexes: Vec<NewIndex>,
    /// Whether SQL defines the table. The file then holds only what the native API has added.
    defined_in_sql: bool,
    /// Tells the file from one of a release up to 0.4.0. Keep it as it was pulled.
    format: u64,
}

/// Returns each JSON Schema with the directory or file that it describes, such as `buckets` or
/// `settings/auth`.
pub fn list_project_schemas() -> Vec<(&'static str, Value)> {
    let collections = FileSchema::of::<NewCollection>(COLLECTIONS)
        .with_optional_field("name")
        .with_fields::<CollectionFileFields>()
        .with_shorthand::<IndexFieldSpec>("path")
        .with_shorthand::<TextFieldSpec>("path");
    let mut schemas =
        vec![collections, FileSchema::list_of::<NewPolicy>(POLICIES), describe_backups_file()];
    schemas.extend(PARTS.iter().flat_map(|part| part.describe_files()));
    schemas.into_iter().map(|schema| (schema.path, schema.into_document())).collect()
}
