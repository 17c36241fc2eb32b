//! Hides the string literals of SQL definitions in their native forms: policies, schemas, defaults
//! and index filters. Only owners and developers can see them.

use aerodb_engine::view::IndexInfo;
use aerodb_proto as proto;
use serde_json::Value;

use aerodb_api_core::caller::Caller;
use aerodb_api_core::redaction::{RedactedValues, redact_literals};
use aerodb_api_http::error::Problem;

/// Whether SQL can have defined parts of `collection`, and `caller` must not see their literals.
pub(super) fn hides_literals(caller: &Caller, collection: &proto::Collection) -> bool {
    let is_table = collection.is_sql_table();
    !caller.is_developer() && (is_table || collection.name == "_objects")
}

/// A copy of `collection` with the schema, defaults and policies that `caller` may see.
pub(super) fn redact_collection(
    caller: &Caller,
    collection: &proto::Collection,
) -> Result<proto::Collection, Problem> {
    let mut shown = collection.clone();
    if !hides_literals(caller, collection) {
        return Ok(shown);
    }
    for schema in shown.schema.iter_mut().chain(&mut shown.next_schema) {
        schema.json = rewrite_json(&schema.json, redact_schema)?;
    }
    if let Some(defaults) = &mut shown.defaults {
        defaults.json = rewrite_json(&defaults.json, |all| redact_members(all, redact_constant))?;
    }
    for policy in &mut shown.policies {
        policy.using = rewrite_json(&policy.using, redact_filter)?;
        policy.check = rewrite_json(&policy.check, redact_filter)?;
    }
    Ok(shown)
}

/// The `indexes` of `collection` as `caller` may see them.
pub(super) fn redact_indexes(
    caller: &Caller,
    collection: &proto::Collection,
    mut indexes: Vec<IndexInfo>,
) -> Result<Vec<IndexInfo>, Problem> {
    if hides_literals(caller, collection) {
        for index in &mut indexes {
            index.definition.filter = rewrite_json(&index.definition.filter, redact_filter)?;
        }
    }
    Ok(indexes)
}

/// Applies `redact` to serialized JSON, which is empty if it is absent.
pub(super) fn rewrite_json<T: From<Vec<u8>>>(
    json: &[u8],
    redact: fn(&mut Value),
) -> Result<T, Problem> {
    if json.is_empty() {
        return Ok(T::from(Vec::new()));
    }
    let mut value: Value = serde_json::from_slice(json).map_err(Problem::internal)?;
    redact(&mut value);
    Ok(T::from(value.to_string().into_bytes()))
}

/// Keeps the fields, operators and variables of a filter. Anything unknown counts as a constant.
pub(super) fn redact_filter(filter: &mut Value) {
    let Value::Object(members) = filter else { return redact_constant(filter) };
    let is_lookup = members.contains_key("$from");
    for (name, value) in members {
        let has_operators =
            value.as_object().is_some_and(|it| it.keys().any(|key| key.starts_with('$')));
        match (name.as_str(), value) {
            ("$sql", Value::String(sql)) => *sql = redact_literals(sql, RedactedValues::Strings),
            ("$from" | "$type", _) => {}
            ("field", _) if is_lookup => {}
            ("where", value) if is_lookup => redact_filter(value),
            ("$and" | "$or", Value::Array(parts)) => parts.iter_mut().for_each(redact_filter),
            ("$eq" | "$ne", value) => redact_constant(value),
            (name, value) if has_operators || name == "$not" => redact_filter(value),
            (_, value) => redact_constant(value),
        }
    }
}

fn redact_schema(schema: &mut Value) {
    let Value::Object(keywords) = schema else { return redact_constant(schema) };
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("type" | "format" | "required", _) => {}
            ("properties", value) => redact_members(value, redact_schema),
            ("items" | "not", value) => redact_schema(value),
            ("allOf" | "anyOf", Value::Array(parts)) => parts.iter_mut().for_each(redact_schema),
            (_, value) => redact_constant(value),
        }
    }
}

fn redact_members(object: &mut Value, redact: fn(&mut Value)) {
    match object {
        Value::Object(members) => members.values_mut().for_each(redact),
        other => redact_constant(other),
    }
}

fn redact_constant(value: &mut Value) {
    match value {
        Value::String(name) if name.as_str() == "$now" || name.starts_with("$auth.") => {}
        // The keys of an object are part of its literal.
        Value::String(_) | Value::Object(_) => *value = Value::from("?"),
        Value::Array(items) => items.iter_mut().for_each(redact_constant),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn filters_keep_their_structure() {
        let build = |secret: &str, object: Value| {
            let lookup = json!({ "$from": "members", "field": "team", "where": { "a": secret } });
            json!({
                "$or": [{ "owner": "$auth.uid" }, { "field": secret }, { "b": { "$eq": object } }],
                "$sql": format!("md5(c) = '{secret}'"),
                "team": { "$in": lookup },
                "d": { "$nin": [secret, null], "$not": { "$type": "array" } },
            })
        };
        let mut filter = build("$$auth.hush", json!({ "$from": "hush" }));
        redact_filter(&mut filter);
        assert_eq!(filter, build("?", json!("?")));
    }
}
