//! Keeps arrays out of the fields that a policy compares with the caller.
//!
//! A filter matches an array if any element does, so `{"owner":"$auth.uid"}` alone would let a
//! caller write `"owner":["me","victim"]`, and place a document in someone else's account. A policy
//! without a `check` of its own therefore rejects arrays there, unless the schema declares them.

use aerodb_proto::{Collection, Policy, PolicyOperation, Validation};
use serde_json::Value as Json;

use super::SYSTEM_COLLECTIONS;
use crate::document::json::{self, Value};
use crate::document::order::list_sql_columns;

/// The fields of files and messages whose content clients choose.
const CLIENT_FIELDS: [&str; 3] = ["metadata", "more", "payload"];

/// Whether `policy` checks written documents with `using`, and compares a field with the caller.
pub(crate) fn has_implied_check(policy: &Policy) -> bool {
    let is_implied = match policy.operation() {
        PolicyOperation::All | PolicyOperation::Update => policy.check.is_empty(),
        // An insert policy that has only `check` stores it as `using` too.
        PolicyOperation::Insert => policy.check.is_empty() || policy.check == policy.using,
        _ => false,
    };
    is_implied
        && json::parse(&policy.using, &json::STORED)
            .is_ok_and(|using| !list_unchecked_arrays(&using, None).is_empty())
}

/// Gives `policy` the treatment of arrays of the `stored` one that it replaces, if its filter stays
/// the same. Saving a policy of an earlier release again must not change what it accepts.
pub fn inherit_array_check(policy: &mut Policy, stored: &Policy) {
    let parse = |policy: &Policy| serde_json::from_slice::<Json>(&policy.using).ok();
    if has_implied_check(stored) && parse(policy) == parse(stored) {
        policy.rejects_arrays &= stored.rejects_arrays;
    }
}

/// Rewrites a `policy` of an earlier release so that it still accepts arrays when it is created
/// from its description.
pub fn spell_out_check(policy: &mut Policy) {
    if policy.rejects_arrays || !has_implied_check(policy) {
        return;
    }
    policy.check = policy.using.clone();
    if policy.operation() == PolicyOperation::Insert {
        policy.using = bytes::Bytes::from_static(b"{}");
    }
}

/// Replaces `rejects_arrays`, which needs feature level 12, with the `check` that it stands for.
/// That one no longer follows the schema of `collection`.
pub fn store_derived_check(policy: &mut Policy, collection: Option<&Collection>) {
    if !std::mem::take(&mut policy.rejects_arrays) {
        return;
    }
    let Ok(using) = json::parse(&policy.using, &json::STORED) else { return };
    let mut rejected = Vec::new();
    let check = reject_arrays(&using, collection, &mut rejected);
    if !rejected.is_empty() {
        policy.check = check.to_string().into();
    }
}

/// The paths at which an array would satisfy a comparison of `filter` with the caller, and which
/// `collection` neither declares as arrays nor restricts to other types.
pub fn list_unchecked_arrays(filter: &Value, collection: Option<&Collection>) -> Vec<String> {
    let mut paths = Vec::new();
    reject_arrays(filter, collection, &mut paths);
    paths
}

/// Returns `filter` with a condition against each of its [unchecked arrays](list_unchecked_arrays),
/// whose paths it adds to `rejected`.
pub(super) fn reject_arrays(
    filter: &Value,
    collection: Option<&Collection>,
    rejected: &mut Vec<String>,
) -> Value {
    let Some(members) = filter.as_object() else { return filter.clone() };
    let mut conditions = Vec::new();
    let mut required = Vec::new();
    for (key, operand) in members {
        match (key.as_str(), operand) {
            ("$and" | "$or", Value::Array(all)) => {
                let all = all.iter().map(|it| reject_arrays(it, collection, rejected));
                if key == "$and" {
                    required.extend(all);
                } else {
                    conditions.push((key.clone(), Value::Array(all.collect())));
                }
                continue;
            }
            _ if !key.starts_with('$') && compares_with_caller(operand) => {
                for path in list_possible_arrays(key, collection) {
                    let is_array = build_object("$type", Value::from("array"));
                    required.push(build_object(&path, build_object("$not", is_array)));
                    if !rejected.contains(&path) {
                        rejected.push(path);
                    }
                }
            }
            _ => {}
        }
        conditions.push((key.clone(), operand.clone()));
    }
    if !required.is_empty() || filter.get("$and").is_some() {
        conditions.push(("$and".to_owned(), Value::Array(required)));
    }
    Value::Object(conditions)
}

fn build_object(key: &str, value: Value) -> Value {
    Value::Object(vec![(key.to_owned(), value)])
}

fn has_variable(value: &Value) -> bool {
    match value {
        Value::String(text) => text.starts_with('$') && !text.starts_with("$$"),
        Value::Array(items) => items.iter().any(has_variable),
        Value::Object(members) => members.iter().any(|(_, value)| has_variable(value)),
        _ => false,
    }
}

/// Whether the `tests` of a field equate it with a value of the caller, and are silent on arrays.
fn compares_with_caller(tests: &Value) -> bool {
    let is_variable = |value: &Value| value.as_str().is_some() && has_variable(value);
    let is_compared = is_variable(tests)
        || tests.get("$eq").is_some_and(is_variable)
        || tests.get("$in").is_some_and(has_variable);
    let excluded_type = tests.get("$not").and_then(|it| it.get("$type")).and_then(Value::as_str);
    is_compared
        && excluded_type != Some("array")
        && ["$type", "$all", "$size"].iter().all(|operator| tests.get(operator).is_none())
}

/// Those of `field` and its parents that can hold an undeclared array. A path also enters the
/// objects in an array.
fn list_possible_arrays(field: &str, collection: Option<&Collection>) -> Vec<String> {
    let names: Vec<&str> = field.split('.').take_while(|name| !name.starts_with('$')).collect();
    let root = names.first().copied().unwrap_or_default();
    let is_system = collection.is_some_and(|it| SYSTEM_COLLECTIONS.contains(&it.name.as_str()));
    let columns = collection.map(list_sql_columns).unwrap_or_default();
    let is_typed = columns.iter().any(|it| it.name == root && !it.sql_type.starts_with("json"));
    if root == "id" || is_typed || (is_system && !CLIENT_FIELDS.contains(&root)) {
        return Vec::new();
    }
    let schema = collection.and_then(|it| it.schema.as_ref());
    let is_strict = schema.is_some_and(|it| it.validation() == Validation::Strict);
    let schema: Json =
        schema.and_then(|it| serde_json::from_slice(&it.json).ok()).unwrap_or_default();
    let is_index = |name: &str| name.parse::<usize>().is_ok();
    let mut declared = &schema;
    let mut paths = Vec::new();
    for (at, name) in names.iter().enumerate() {
        declared = if declares_array(declared) {
            let items = &declared["items"];
            if is_index(name) { items } else { &items["properties"][*name] }
        } else {
            &declared["properties"][*name]
        };
        let is_decided = declares_array(declared) || (is_strict && !declared["type"].is_null());
        if !is_decided && !names.get(at + 1).is_some_and(|next| is_index(next)) {
            paths.push(names[..=at].join("."));
        }
    }
    paths
}

fn declares_array(schema: &Json) -> bool {
    match &schema["type"] {
        Json::Array(types) => types.iter().any(|name| name == "array"),
        name => name == "array",
    }
}

#[cfg(test)]
mod tests {
    use aerodb_proto::Schema;

    use super::*;
    use crate::base::limits::Limits;

    fn list(filter: &str, collection: Option<&Collection>) -> Vec<String> {
        list_unchecked_arrays(&json::parse(filter.as_bytes(), &json::STORED).unwrap(), collection)
    }

    #[test]
    fn array_checks_cover_the_fields_that_are_compared_with_the_caller() {
        for (filter, expected) in [
            (r#"{"owner":"$auth.uid","kind":"note","id":"$auth.uid"}"#, &["owner"][..]),
            (r#"{"owner":{"$eq":"$auth.uid","$not":{"$type":"array"}}}"#, &[]),
            (r#"{"members":{"$eq":"$auth.uid","$type":"array"}}"#, &[]),
            (r#"{"$or":[{"a":{"$eq":"$auth.uid"}},{"t":{"$in":["$auth.uid"]}}]}"#, &["a", "t"]),
            (r#"{"meta.owner":"$auth.uid"}"#, &["meta", "meta.owner"]),
            (r#"{"path.0":"$auth.uid"}"#, &["path.0"]),
            (r#"{"price":"$$5"}"#, &[]),
        ] {
            assert_eq!(list(filter, None), expected, "{filter}");
        }
    }

    #[test]
    fn array_checks_follow_the_schema() {
        let with_schema = |validation: Validation| {
            let json = r#"{"properties":{"owner":{"type":"string"},
                "tags":{"type":["array","null"]}}}"#;
            let schema = Schema {
                json: json.as_bytes().into(),
                validation: validation.into(),
                ..Schema::default()
            };
            Collection { schema: Some(schema.into()), ..Collection::default() }
        };
        let filter = r#"{"owner":"$auth.uid","tags":"$auth.uid","team":"$auth.uid"}"#;
        assert_eq!(list(filter, Some(&with_schema(Validation::Strict))), ["team"]);
        assert_eq!(list(filter, Some(&with_schema(Validation::Warn))), ["owner", "team"]);
        let files = Collection { name: "_objects".to_owned(), ..Collection::default() };
        let filter = r#"{"folders":"$auth.uid","metadata.team":"$auth.uid"}"#;
        assert_eq!(list(filter, Some(&files)), ["metadata", "metadata.team"]);
    }

    #[test]
    fn array_checks_are_stored_as_a_filter_for_earlier_releases() {
        let body = br#"{"name":"p","operation":"all","using":{"owner":"$auth.uid"}}"#;
        let mut policy = crate::prepare::policy(body, &Limits::default()).unwrap();
        store_derived_check(&mut policy, None);
        assert!(!policy.rejects_arrays);
        let check = r#"{"owner":"$auth.uid","$and":[{"owner":{"$not":{"$type":"array"}}}]}"#;
        assert_eq!(policy.check, check.as_bytes());
    }

    #[test]
    fn array_checks_leave_the_policies_of_earlier_releases_alone() {
        let parse = |operation: &str, member: &str, field: &str| {
            let body = format!(
                r#"{{"name":"p","operation":"{operation}","{member}":{{"{field}":"$auth.uid"}}}}"#
            );
            crate::prepare::policy(body.as_bytes(), &Limits::default()).unwrap()
        };
        for (operation, member) in [("all", "using"), ("insert", "check")] {
            let new = parse(operation, member, "members");
            assert!(new.rejects_arrays);
            let mut stored = Policy { rejects_arrays: false, ..new.clone() };
            let mut saved_again = new;
            inherit_array_check(&mut saved_again, &stored);
            assert_eq!(saved_again, stored);

            let mut changed = parse(operation, member, "owner");
            inherit_array_check(&mut changed, &stored);
            assert!(changed.rejects_arrays);

            spell_out_check(&mut stored);
            assert!(!has_implied_check(&stored));
            assert_eq!(stored.check, saved_again.using);
        }
    }
}
