//! Converts translated collections, indexes, references and policies into JSON request bodies of
//! the admin API, for project files and for `aerodb move`.

use aerodb_engine::index::name_analysis;
use aerodb_proto::{Index, NativeTable, NewReference, OnDelete, Policy, PolicyOperation};
use serde_json::{Map, Value, json};

use super::plan::CollectionPlan;

impl From<&NativeTable> for CollectionPlan {
    fn from(table: &NativeTable) -> Self {
        let mut definition = Map::new();
        if !table.schema.is_empty() {
            definition.insert("schema".to_owned(), read_json(&table.schema));
        }
        if table.integer_ids {
            definition.insert("ids".to_owned(), "integer".into());
        }
        if !table.id_name.is_empty() {
            definition.insert("id_name".to_owned(), table.id_name.as_str().into());
        }
        Self {
            name: table.name.clone(),
            definition,
            references: table.references.iter().map(render_reference_body).collect(),
            indexes: table.indexes.iter().map(render_index_body).collect(),
            policies: table.policies.iter().map(render_policy_body).collect(),
            ..Self::default()
        }
    }
}

/// Parses a stored filter or JSON Schema. An absent one is empty, and becomes null.
pub(crate) fn read_json(json: &[u8]) -> Value {
    serde_json::from_slice(json).unwrap_or_default()
}

/// The operation of a policy, as SQL and the API write it.
pub fn name_operation(policy: &Policy) -> &'static str {
    match policy.operation() {
        PolicyOperation::Select => "select",
        PolicyOperation::Insert => "insert",
        PolicyOperation::Update => "update",
        PolicyOperation::Delete => "delete",
        PolicyOperation::All | PolicyOperation::Unknown => "all",
    }
}

/// The body that creates a derived policy.
pub fn render_policy_body(policy: &Policy) -> Value {
    let mut body = json!({ "name": policy.name });
    body["operation"] = name_operation(policy).into();
    body["roles"] = json!(policy.roles);
    if policy.restrictive {
        body["kind"] = "restrictive".into();
    }
    // An insert policy stores a copy of `check` as `using`, which the body need not repeat.
    if policy.operation() != PolicyOperation::Insert || policy.using != policy.check {
        body["using"] = read_json(&policy.using);
    }
    if !policy.check.is_empty() {
        body["check"] = read_json(&policy.check);
    }
    if !policy.fields.is_empty() {
        body["fields"] = json!(policy.fields);
    }
    body
}

fn render_reference_body(reference: &NewReference) -> Value {
    let on_delete = match reference.on_delete() {
        OnDelete::Restrict => "restrict",
        OnDelete::Cascade => "cascade",
        OnDelete::SetNull => "set_null",
    };
    json!({ "field": reference.field, "collection": reference.collection, "on_delete": on_delete })
}

fn render_index_body(index: &Index) -> Value {
    let mut body = json!({ "name": index.name });
    if let Some(text) = &index.text {
        let fields: Value =
            text.fields.iter().map(|it| json!({ "path": it.path, "weight": it.weight })).collect();
        body["text"] = json!({ "fields": fields, "language": name_analysis(text) });
    } else if let Some(vector) = &index.vector {
        body["vector"] = json!({
            "path": vector.path,
            "dimensions": vector.dimensions,
            "distance": vector.distance,
        });
    } else {
        let fields = index.fields.iter().map(|field| {
            json!({ "path": field.path, "order": if field.descending { "desc" } else { "asc" } })
        });
        body["fields"] = fields.collect();
    }
    if index.unique {
        body["unique"] = true.into();
    }
    if !index.filter.is_empty() {
        body["filter"] = read_json(&index.filter);
    }
    body
}
