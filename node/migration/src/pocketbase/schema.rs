//! Fields as a JSON Schema, with the values that new documents get.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::collections::ProjectCollection;
use super::fields::{FieldKind, ProjectField};
use super::files::bucket_of;
use crate::{NoteCause, NoteKind, PlanNote};

/// Members of the definition of a collection: `schema` and `defaults`. `misfits` counts, by field,
/// documents that do not fit what PocketBase says of new ones.
pub(super) fn definition(
    collection: &ProjectCollection,
    misfits: &BTreeMap<String, u64>,
    notes: &mut Vec<PlanNote>,
) -> Map<String, Value> {
    let (mut properties, mut defaults) = (Map::new(), Map::new());
    let (mut required, mut title) = (Vec::new(), None);
    for field in collection.fields.iter().filter(|field| field.kind != FieldKind::Password) {
        let mut schema = schema_of(field);
        if let Some(count) = misfits.get(&field.name) {
            notes.push(PlanNote {
                kind: NoteKind::Differs,
                cause: NoteCause::Other,
                subject: format!("field `{}`", field.name).into(),
                place: format!("data.db: {}", collection.name),
                text: format!(
                    "{count} documents violate the field's constraints, so the constraints are \
                     omitted from the schema"
                ),
                advice: "fix the documents, then add the field to the schema".to_owned(),
            });
            schema.retain(|keyword, _| keyword == "x-file");
        } else if field.required {
            required.push(Value::from(field.target.clone()));
        }
        if field.presentable && title.is_none() {
            title = Some(field.target.clone());
        }
        if let Some(default) = default_of(field) {
            defaults.insert(field.target.clone(), default);
        }
        if !schema.is_empty() {
            properties.insert(field.target.clone(), schema.into());
        }
    }
    let mut schema = Map::new();
    schema.insert("properties".to_owned(), properties.into());
    if !required.is_empty() {
        schema.insert("required".to_owned(), required.into());
    }
    if let Some(title) = title {
        schema.insert("x-title-field".to_owned(), title.into());
    }
    let mut definition = Map::new();
    definition.insert("schema".to_owned(), schema.into());
    if !defaults.is_empty() {
        definition.insert("defaults".to_owned(), defaults.into());
    }
    definition
}

/// What a field may hold.
fn schema_of(field: &ProjectField) -> Map<String, Value> {
    let text = if field.required { json!("string") } else { json!(["string", "null"]) };
    let value = match &field.kind {
        _ if field.multiple => {
            let items = match &field.kind {
                FieldKind::Select { values } => json!({ "type": "string", "enum": values }),
                _ => json!({ "type": "string" }),
            };
            let mut list = json!({ "type": "array", "items": items });
            if field.required {
                list["minItems"] = 1.into();
            }
            list
        }
        FieldKind::Text if field.required => json!({ "type": "string", "minLength": 1 }),
        FieldKind::Text => json!({ "type": "string" }),
        FieldKind::LimitedText { chars_max } => {
            let chars_min = u64::from(field.required);
            json!({ "type": "string", "minLength": chars_min, "maxLength": chars_max })
        }
        FieldKind::Number { is_whole, min, max } => {
            let mut range = Map::new();
            range.extend(min.map(|min| ("minimum".to_owned(), json!(min))));
            range.extend(max.map(|max| ("maximum".to_owned(), json!(max))));
            let mut number = json!({ "type": if *is_whole { "integer" } else { "number" } });
            // 0 is the empty number: it is refused where a value is required, else always fine.
            match (field.required, range.is_empty()) {
                (true, _) => {
                    number["not"] = json!({ "const": 0 });
                    number.as_object_mut().into_iter().for_each(|one| one.append(&mut range));
                }
                (false, false) => number["anyOf"] = json!([{ "const": 0 }, range]),
                (false, true) => {}
            }
            number
        }
        FieldKind::Bool if field.required => json!({ "type": "boolean", "const": true }),
        FieldKind::Bool => json!({ "type": "boolean" }),
        FieldKind::Email => json!({ "type": text, "format": "email" }),
        FieldKind::Url | FieldKind::File { .. } | FieldKind::Relation { .. } => {
            json!({ "type": text })
        }
        FieldKind::Date | FieldKind::AutoDate { .. } => {
            json!({ "type": text, "format": "date-time" })
        }
        FieldKind::Select { values } => {
            let mut values: Vec<Value> = values.iter().map(|value| json!(value)).collect();
            if !field.required {
                values.push(Value::Null);
            }
            json!({ "type": text, "enum": values })
        }
        FieldKind::GeoPoint => json!({ "type": "object", "properties": {
            "lon": { "type": "number", "minimum": -180, "maximum": 180 },
            "lat": { "type": "number", "minimum": -90, "maximum": 90 },
        } }),
        FieldKind::Json | FieldKind::Password => json!({}),
    };
    let mut schema = match value {
        Value::Object(schema) => schema,
        _ => Map::new(),
    };
    if let FieldKind::File { is_protected } = field.kind {
        let file = json!({ "bucket": bucket_of(is_protected), "delete_with_document": true });
        schema.insert("x-file".to_owned(), file);
    }
    schema
}

/// What a new document gets, as PocketBase fills its columns.
fn default_of(field: &ProjectField) -> Option<Value> {
    match &field.kind {
        FieldKind::AutoDate { .. } => Some(json!("$now")),
        _ if field.required => None,
        _ if field.multiple => Some(json!([])),
        FieldKind::Text | FieldKind::LimitedText { .. } => Some(json!("")),
        FieldKind::Number { .. } => Some(json!(0)),
        FieldKind::Bool => Some(json!(false)),
        _ => None,
    }
}
