//! Operations of `rpc("transaction")` in the form of rows, which all of `/rest/v1` has: integer ids
//! are numbers, and an id is called as its collection says.

use aerodb_engine::json::Value;
use aerodb_engine::{Catalog, prepare};
use aerodb_proto as proto;
use bytes::Bytes;

use aerodb_api_core::postgrest_query::TableSchema;
use aerodb_api_core::state::ApiState;

/// The types of a collection whose documents have ids in another form than its rows.
pub(super) fn types_of_ids(catalog: &Catalog, collection: &str) -> Option<TableSchema> {
    let collection = catalog.get(collection)?;
    has_converted_ids(collection).then(|| TableSchema::of_ids(collection))
}

fn has_converted_ids(collection: &proto::Collection) -> bool {
    let mut columns = collection.sql_table.iter().flat_map(|table| &table.columns);
    let refers = |index: &proto::Index| {
        index.reference.as_ref().is_some_and(|reference| reference.integer_ids)
    };
    collection.integer_ids
        || !collection.id_name.is_empty()
        || collection.indexes.iter().any(refers)
        || columns.any(|column| column.stores_integer_id)
}

/// The body of a transaction with ids as documents have them. One that cannot be read stays as it
/// is: it is refused with the reason when the transaction is prepared.
pub(super) fn with_stored_ids(state: &ApiState, body: &Bytes) -> Bytes {
    let catalog = state.catalog();
    let mut collections = catalog.iter();
    if !collections.any(|collection| has_converted_ids(collection)) {
        return body.clone();
    }
    match prepare::body(body, &state.limits().with_any_nested_names()) {
        Ok(read) => to_documents(read, &|name| types_of_ids(&catalog, name)).to_bytes().into(),
        Err(_) => body.clone(),
    }
}

fn to_documents(body: Value, types: &dyn Fn(&str) -> Option<TableSchema>) -> Value {
    change_members(body, &|name, value| match (name, value) {
        ("operations", Value::Array(operations)) => {
            let operations = operations.into_iter().map(|one| operation_to_documents(one, types));
            Value::Array(operations.collect())
        }
        (_, value) => value,
    })
}

fn operation_to_documents(operation: Value, types: &dyn Fn(&str) -> Option<TableSchema>) -> Value {
    let named = operation.get("collection").and_then(Value::as_str).and_then(types);
    let Some(types) = named else { return operation };
    change_members(operation, &|name, value| match name {
        "id" => id_to_document(value, &types),
        "document" => types.row_to_document(value),
        "if" => condition_to_document(value, "", &types),
        "patch" => {
            // Operators have the columns one level deeper: `{"$set": {"list_id": 5}}`.
            let patch = change_members(value, &|name, value| match name.starts_with('$') {
                true => types.row_to_document(value),
                false => value,
            });
            types.row_to_document(patch)
        }
        _ => value,
    })
}

/// A condition, or the part of one about the values at `path`, with ids as documents have them.
fn condition_to_document(condition: Value, path: &str, types: &TableSchema) -> Value {
    let members = match condition {
        Value::Object(members) => members,
        other => return other,
    };
    let changed = members.into_iter().map(|(name, value)| {
        let name = if path.is_empty() { types.stored_path(&name).to_owned() } else { name };
        let value = match &*name {
            "$and" | "$or" | "$nor" | "$not" | "$elemMatch" => match value {
                Value::Array(parts) => {
                    let parts = parts.into_iter();
                    Value::Array(
                        parts.map(|part| condition_to_document(part, path, types)).collect(),
                    )
                }
                part => condition_to_document(part, path, types),
            },
            "$eq" | "$ne" | "$gt" | "$gte" | "$lt" | "$lte" | "$in" | "$nin" | "$all" => {
                types.value_to_document(path, value)
            }
            // Others take no values of the column: `$size` takes a number of them.
            _ if name.starts_with('$') => value,
            _ => {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                match has_operators(&value) {
                    true => condition_to_document(value, &path, types),
                    false => types.value_to_document(&path, value),
                }
            }
        };
        (name, value)
    });
    Value::Object(changed.collect())
}

/// Whether `value` is an object of operators, not a value to equal.
fn has_operators(value: &Value) -> bool {
    let members = value.as_object().unwrap_or_default();
    members.iter().any(|(name, _)| name.starts_with('$'))
}

fn id_to_document(id: Value, types: &TableSchema) -> Value {
    match types.row_to_document(Value::Object(vec![("id".to_owned(), id)])) {
        Value::Object(mut members) => members.pop().map_or(Value::Null, |(_, id)| id),
        other => other,
    }
}

/// `value` with each of its members changed, if it is an object.
fn change_members(value: Value, change: &dyn Fn(&str, Value) -> Value) -> Value {
    match value {
        Value::Object(members) => {
            let changed = members.into_iter().map(|(name, value)| {
                let value = change(&name, value);
                (name, value)
            });
            Value::Object(changed.collect())
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_have_integer_ids_as_rows_have_them() {
        let types = |name: &str| {
            (name == "items").then(|| TableSchema::for_tests(None, &["id", "list_id"]))
        };
        for (given, expected) in [
            (
                r#"{"op":"patch","collection":"items","id":5,"patch":{"$set":{"list_id":7}}}"#,
                r#"{"op":"patch","collection":"items","id":"0000000000000005","patch":{"$set":{"list_id":"0000000000000007"}}}"#,
            ),
            (
                r#"{"op":"insert","collection":"items","document":{"list_id":7,"n":7}}"#,
                r#"{"op":"insert","collection":"items","document":{"list_id":"0000000000000007","n":7}}"#,
            ),
            (
                r#"{"op":"get","collection":"items","id":5,"if":{"list_id":{"$ne":7},"n":{"$ne":7}}}"#,
                r#"{"op":"get","collection":"items","id":"0000000000000005","if":{"list_id":{"$ne":"0000000000000007"},"n":{"$ne":7}}}"#,
            ),
            (
                r#"{"op":"get","collection":"items","id":5,"if":{"$or":[{"list_id":7},{"list_id":{"$not":{"$in":[8]},"$size":2}}]}}"#,
                r#"{"op":"get","collection":"items","id":"0000000000000005","if":{"$or":[{"list_id":"0000000000000007"},{"list_id":{"$not":{"$in":["0000000000000008"]},"$size":2}}]}}"#,
            ),
            // Documents' own form is taken as before, and other collections have no such ids.
            (
                r#"{"op":"delete","collection":"items","id":"0000000000000005"}"#,
                r#"{"op":"delete","collection":"items","id":"0000000000000005"}"#,
            ),
            (
                r#"{"op":"get","collection":"notes","id":"5"}"#,
                r#"{"op":"get","collection":"notes","id":"5"}"#,
            ),
        ] {
            let body = format!(r#"{{"operations":[{given}]}}"#);
            let read = aerodb_engine::json::parse(body.as_bytes(), &Default::default()).unwrap();
            let changed = String::from_utf8(to_documents(read, &types).to_bytes()).unwrap();
            assert_eq!(changed, format!(r#"{{"operations":[{expected}]}}"#));
        }
    }
}
