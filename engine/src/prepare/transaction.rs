//! Parses and validates the body of `POST /transactions`.

use aerodb_proto as proto;
#[cfg(test)]
use bytes::Bytes;
use proto::operation::Action;
use proto::precondition::Kind as Condition;
use proto::{Operation, Precondition, Transaction};

use super::{
    Error, InputErrorKind, body, change, check_collection_name, check_id_within, document,
};
use crate::base::limits::Limits;
use crate::document::filter::Filter;
use crate::document::json::{Value, has_more_items};

/// Parses a transaction. `new_id` generates the IDs of documents that are inserted without one.
///
/// # Errors
/// When the body is not acceptable; [`Error::index`] says which operation.
pub fn transaction(
    bytes: &[u8],
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<Transaction, Error> {
    check_operation_count(bytes, limits)?;
    let Value::Object(members) = body(bytes, limits)? else {
        return Err(malformed("", "a transaction must be a JSON object with `operations`"));
    };
    let mut transaction = Transaction::default();
    for (name, value) in members {
        let path = format!("/{}", super::escape(&name));
        match name.as_str() {
            "operations" => {
                let items = value.as_array().unwrap_or_default();
                transaction.generated_ids = super::list_positions(items, |item| {
                    item.get("id").or_else(|| item.get("document")?.get("id")).is_none()
                });
                transaction.operations = parse_operations(value, new_id, limits)?;
            }
            "read_revision" => {
                transaction.read_revision =
                    to_unsigned(&value).filter(|revision| *revision > 0).ok_or_else(|| {
                        malformed(
                            path,
                            "`read_revision` must be a positive integer: the revision that a read \
                             returned",
                        )
                    })?;
            }
            _ => {
                return Err(unknown_parameter_error(
                    path,
                    "unknown field: a transaction requires `operations` and accepts \
                     `read_revision`",
                ));
            }
        }
    }
    if transaction.operations.is_empty() {
        return Err(malformed("/operations", "a transaction must have at least one operation"));
    }
    Ok(transaction)
}

/// Refuses a transaction with too many operations before it is parsed.
///
/// # Errors
/// When `bytes` is such a transaction.
pub fn check_operation_count(bytes: &[u8], limits: &Limits) -> Result<(), Error> {
    let max = limits.transaction_operations_max;
    if !has_more_items(bytes, Some("operations"), max) {
        return Ok(());
    }
    let message = format!("too many operations: a transaction accepts at most {max}");
    Err(Error::new(InputErrorKind::TooLarge, "too_many_documents", "/operations", message))
}

fn parse_operations(
    value: Value,
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<Vec<Operation>, Error> {
    let Value::Array(items) = value else {
        return Err(malformed("/operations", "`operations` must be an array"));
    };
    let read = |(index, item)| {
        parse_operation(item, new_id, limits).map_err(|error: Error| Error {
            path: format!("/operations/{index}{}", error.path),
            index: Some(index),
            ..error
        })
    };
    items.into_iter().enumerate().map(read).collect()
}

/// The members of an operation, before validation.
#[derive(Default)]
struct OperationMembers {
    op: Option<String>,
    collection: Option<String>,
    id: Option<String>,
    document: Option<Value>,
    patch: Option<Value>,
    upsert: bool,
    conditions: Vec<Condition>,
}

impl OperationMembers {
    fn read(value: Value) -> Result<Self, Error> {
        let Value::Object(entries) = value else {
            return Err(malformed("", "an operation must be a JSON object"));
        };
        let mut members = Self::default();
        for (name, value) in entries {
            let path = || format!("/{}", super::escape(&name));
            let text = |value: &Value| {
                value
                    .as_str()
                    .map(str::to_owned)
                    .ok_or_else(|| malformed(path(), format!("`{name}` must be a string")))
            };
            match name.as_str() {
                "op" => members.op = Some(text(&value)?),
                "collection" => members.collection = Some(text(&value)?),
                "id" => members.id = Some(text(&value)?),
                "document" => members.document = Some(value),
                "patch" => members.patch = Some(value),
                "upsert" => match value {
                    Value::Bool(upsert) => members.upsert = upsert,
                    _ => return Err(malformed(path(), "`upsert` must be true or false")),
                },
                _ => members.conditions.push(parse_condition(&name, &path(), &value)?),
            }
        }
        Ok(members)
    }
}

fn parse_condition(name: &str, path: &str, value: &Value) -> Result<Condition, Error> {
    Ok(match name {
        "if_revision" => Condition::IfRevision(
            to_unsigned(value)
                .ok_or_else(|| malformed(path, "`if_revision` must be an integer revision"))?,
        ),
        "if_exists" | "if_absent" if *value != Value::Bool(true) => {
            return Err(malformed(path, format!("`{name}` must be true or omitted")));
        }
        "if_exists" => Condition::IfExists(true),
        "if_absent" => Condition::IfAbsent(true),
        "if" => {
            let filter = Filter::parse(value).map_err(|error| {
                let path = format!("{path}{}", error.path);
                Error::new(InputErrorKind::Malformed, error.code(), path, error.message)
            })?;
            if let Some(reason) = filter.too_slow_reason() {
                let message = format!(
                    "a condition blocks other writes while it is evaluated, so it {reason}. Read \
                     the document and pass its revision in `if_revision` instead"
                );
                return Err(Error::new(InputErrorKind::Malformed, "invalid_filter", path, message));
            }
            Condition::IfMatches(value.to_bytes().into())
        }
        _ => {
            let known = "op collection id document patch upsert if_revision if_exists if_absent if";
            return Err(unknown_parameter_error(
                path,
                format!("unknown field in an operation; expected one of: {known}"),
            ));
        }
    })
}

fn parse_operation(
    value: Value,
    new_id: &mut dyn FnMut() -> String,
    limits: &Limits,
) -> Result<Operation, Error> {
    let members = OperationMembers::read(value)?;
    let collection =
        members.collection.ok_or_else(|| malformed("/collection", "`collection` is required"))?;
    check_collection_name(&collection)
        .map_err(|error| Error { path: "/collection".into(), ..error })?;
    let op = members.op.ok_or_else(|| malformed("/op", "`op` is required"))?;
    if !matches!(&*op, "insert" | "put" | "patch" | "delete" | "get") {
        return Err(malformed("/op", "`op` must be insert, put, patch, delete or get"));
    }
    for (name, given, is_required) in [
        ("document", members.document.is_some(), matches!(&*op, "insert" | "put")),
        ("patch", members.patch.is_some(), op == "patch"),
    ] {
        if given != is_required {
            let message = if given {
                format!("`{op}` does not accept `{name}`")
            } else {
                format!("`{op}` requires `{name}`")
            };
            return Err(malformed(format!("/{name}"), message));
        }
    }
    if members.upsert && op != "patch" {
        let message = format!("`{op}` does not accept `upsert`, which applies only to `patch`");
        return Err(malformed("/upsert", message));
    }
    let prefix_path = |name: &'static str| {
        move |error: Error| Error { path: format!("/{name}{}", error.path), ..error }
    };
    let (mut id, requires_id) = (members.id, op != "insert");
    match &id {
        Some(id) => check_id_within(id, limits)?,
        None if requires_id => return Err(malformed("/id", format!("`{op}` requires `id`"))),
        None => {}
    }
    let action = match (op.as_str(), members.document, members.patch) {
        ("insert" | "put", Some(value), _) => {
            let document =
                document(value, id.as_deref(), new_id, limits).map_err(prefix_path("document"))?;
            id = Some(document.id);
            if op == "insert" {
                Action::Insert(document.fields)
            } else {
                Action::Put(document.fields)
            }
        }
        ("patch", _, Some(value)) => {
            let patch = change(value, id.as_deref(), limits).map_err(prefix_path("patch"))?;
            if members.upsert { Action::PatchOrCreate(patch) } else { Action::Patch(patch) }
        }
        ("delete", ..) => Action::Delete(true),
        ("get", ..) => Action::Get(true),
        _ => unreachable!("the operation and its fields were checked above"),
    };
    let preconditions =
        members.conditions.into_iter().map(|kind| Precondition { kind: Some(kind) }).collect();
    Ok(Operation { collection, id: id.unwrap_or_default(), preconditions, action: Some(action) })
}

fn to_unsigned(value: &Value) -> Option<u64> {
    match value {
        Value::Int(number) => u64::try_from(*number).ok(),
        Value::UInt(number) => Some(*number),
        _ => None,
    }
}

fn malformed(path: impl Into<String>, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "bad_request", path, message)
}

fn unknown_parameter_error(path: impl Into<String>, message: impl Into<String>) -> Error {
    Error::new(InputErrorKind::Malformed, "unknown_parameter", path, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Transaction, Error> {
        transaction(body.as_bytes(), &mut || "new".into(), &Limits::default())
    }

    #[test]
    fn transaction_operations_are_parsed() {
        let body = r#"{"read_revision":7,"operations":[
            {"op":"insert","collection":"c","document":{"a":1}},
            {"op":"insert","collection":"c","document":{"id":"x","a":1}},
            {"op":"put","collection":"c","id":"y","document":{"a":1},"if_revision":3},
            {"op":"patch","collection":"c","id":"y","patch":{"$inc":{"a":1}},"if":{"a":{"$lt":9}}},
            {"op":"patch","collection":"c","id":"y","patch":{"a":1},"upsert":true},
            {"op":"delete","collection":"c","id":"y","if_exists":true},
            {"op":"get","collection":"c","id":"y","if_absent":true}]}"#;
        let read = read(body).expect("a sound transaction");
        let ids: Vec<_> = read.operations.iter().map(|operation| operation.id.as_str()).collect();
        assert_eq!((read.read_revision, &ids[..]), (7, &["new", "x", "y", "y", "y", "y", "y"][..]));
        let upserts: Vec<_> = read
            .operations
            .iter()
            .map(|o| matches!(o.action, Some(Action::PatchOrCreate(_))))
            .collect();
        assert_eq!(upserts, [false, false, false, false, true, false, false]);
        let conditions: Vec<_> = read
            .operations
            .iter()
            .flat_map(|o| &o.preconditions)
            .filter_map(|p| p.kind.clone())
            .collect();
        let filter = Bytes::from_static(br#"{"a":{"$lt":9}}"#);
        let expected = [
            Condition::IfRevision(3),
            Condition::IfMatches(filter),
            Condition::IfExists(true),
            Condition::IfAbsent(true),
        ];
        assert_eq!(conditions, expected);
    }

    #[test]
    fn transaction_conditions_are_bounded_in_time() {
        let check = |condition: &str| {
            let body = format!(
                r#"{{"operations":[{{"op":"get","collection":"c","id":"a","if":{condition}}}]}}"#
            );
            read(&body).map(drop).map_err(|error| (error.code, error.path))
        };
        let listed =
            |count: u32| format!(r#"{{"a":{{"$nin":{:?}}}}}"#, (0..count).collect::<Vec<_>>());
        let refused = Err(("invalid_filter", "/operations/0/if".to_owned()));
        assert_eq!(check(&listed(64)), Ok(()));
        assert_eq!(check(&listed(65)), refused);
        assert_eq!(check(&format!(r#"{{"$or":[{},{}]}}"#, listed(40), listed(40))), refused);
        assert_eq!(check(r#"{"a":{"$elemMatch":{"b":{"$regex":"x"}}}}"#), refused);
    }

    #[test]
    fn transaction_errors_name_their_path() {
        let one = |operation: &str| {
            read(&format!(
                r#"{{"operations":[{{"op":"get","collection":"c","id":"a"}},{operation}]}}"#
            ))
        };
        for (operation, code, path) in [
            ("3", "bad_request", ""),
            (r#"{"collection":"c","id":"a"}"#, "bad_request", "/op"),
            (r#"{"op":"get","id":"a"}"#, "bad_request", "/collection"),
            (r#"{"op":"INSERT","collection":"c","document":{}}"#, "bad_request", "/op"),
            (
                r#"{"op":"get","collection":"_x","id":"a"}"#,
                "invalid_collection_name",
                "/collection",
            ),
            (r#"{"op":"get","collection":"c"}"#, "bad_request", "/id"),
            (r#"{"op":"fetch","collection":"c","id":"a"}"#, "bad_request", "/op"),
            (r#"{"op":"get","collection":"c","id":"_a"}"#, "invalid_id", "/id"),
            (r#"{"op":"get","collection":"c","id":"a","document":{}}"#, "bad_request", "/document"),
            (r#"{"op":"put","collection":"c","id":"a"}"#, "bad_request", "/document"),
            (
                r#"{"op":"put","collection":"c","id":"a","document":{"_x":1}}"#,
                "reserved_field",
                "/document/_x",
            ),
            (
                r#"{"op":"put","collection":"c","id":"a","document":{"id":"b"}}"#,
                "id_mismatch",
                "/document/id",
            ),
            (
                r#"{"op":"patch","collection":"c","id":"a","patch":{"$set":{"id":1}}}"#,
                "id_mismatch",
                "/patch/id",
            ),
            (
                r#"{"op":"patch","collection":"c","id":"a","patch":{"$add":{"n":1}}}"#,
                "invalid_field_name",
                "/patch/$add",
            ),
            (
                r#"{"op":"get","collection":"c","id":"a","if_exists":false}"#,
                "bad_request",
                "/if_exists",
            ),
            (
                r#"{"op":"get","collection":"c","id":"a","if":{"a":{"$x":1}}}"#,
                "unknown_operator",
                "/if/a/$x",
            ),
            (r#"{"op":"get","collection":"c","id":"a","when":1}"#, "unknown_parameter", "/when"),
            (
                r#"{"op":"patch","collection":"c","id":"a","patch":{},"upsert":1}"#,
                "bad_request",
                "/upsert",
            ),
            (
                r#"{"op":"put","collection":"c","id":"a","document":{},"upsert":true}"#,
                "bad_request",
                "/upsert",
            ),
        ] {
            let error = one(operation).expect_err(operation);
            let expected = (code, format!("/operations/1{path}"), Some(1));
            assert_eq!(
                (error.code, error.path.clone(), error.index),
                expected,
                "{operation}: {error}"
            );
        }
        for body in [
            "[]",
            "{}",
            r#"{"operations":[]}"#,
            r#"{"operations":{}}"#,
            r#"{"operations":[],"read_revision":-1}"#,
        ] {
            assert_eq!(read(body).expect_err(body).code, "bad_request", "{body}");
        }
    }
}
