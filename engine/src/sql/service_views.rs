//! `auth.users` and `storage.objects`: views of `_users` and `_objects` with Supabase's column
//! names. They show only the listed members, and so no password hashes, tokens or content keys.

use aerodb_proto::Collection;
use aerodb_sql::{JsonValue, SqlError, SqlResult, SqlType, SqlValue};

use super::access::refuse_object_write;
use super::errors::{unsupported, with_hint};
use super::rows::is_header;
use super::tables::{ID_FIELD, MappedTable, TableDraft, TableKind};
use super::values::{StoredForm, from_sql_json, read_value, to_sql_json};
use crate::credential::ADMIN;
use crate::json::Value;
use crate::policy::AUTHENTICATED;

/// The size of each kind of user metadata, which access tokens carry. The auth API has the same
/// limit.
const METADATA_BYTES_MAX: usize = 4 << 10;

/// The name, the type and the field of a column. Without a field, [`compute_column`] has its value.
type ViewColumn = (&'static str, SqlType, Option<&'static str>);

fn list_user_columns() -> Vec<ViewColumn> {
    use SqlType::{Bool, Jsonb, Text, TimestampTz, Uuid};
    vec![
        ("id", Uuid, Some(ID_FIELD)),
        ("aud", Text, None),
        ("role", Text, Some("role")),
        ("email", Text, Some("email")),
        ("email_confirmed_at", TimestampTz, None),
        ("invited_at", TimestampTz, None),
        ("email_change", Text, Some("new_email")),
        ("last_sign_in_at", TimestampTz, None),
        ("raw_app_meta_data", Jsonb, Some("app_metadata")),
        ("raw_user_meta_data", Jsonb, Some("user_metadata")),
        ("is_super_admin", Bool, None),
        ("created_at", TimestampTz, None),
        ("updated_at", TimestampTz, None),
        ("phone", Text, None),
        ("phone_confirmed_at", TimestampTz, None),
        ("confirmed_at", TimestampTz, None),
        ("banned_until", TimestampTz, None),
        ("is_sso_user", Bool, None),
        ("deleted_at", TimestampTz, None),
        ("is_anonymous", Bool, None),
    ]
}

fn list_object_columns() -> Vec<ViewColumn> {
    use SqlType::{Jsonb, Text, TimestampTz, Uuid};
    vec![
        ("id", Uuid, Some("object_id")),
        ("bucket_id", Text, Some("bucket_id")),
        ("name", Text, Some("name")),
        ("owner", Uuid, None),
        ("created_at", TimestampTz, None),
        ("updated_at", TimestampTz, None),
        ("last_accessed_at", TimestampTz, None),
        ("metadata", Jsonb, None),
        ("path_tokens", Text.to_array(), None),
        ("version", Text, None),
        ("owner_id", Text, Some("owner")),
        ("user_metadata", Jsonb, Some("metadata")),
    ]
}

/// The table of a view. Its collection does not exist until the service first writes to it.
pub(super) fn describe_view(kind: TableKind, collection: Option<&Collection>) -> TableDraft {
    let (placeholder, schema, name, columns) = if kind == TableKind::AuthUsers {
        (u32::MAX, "auth", "users", list_user_columns())
    } else {
        (u32::MAX - 1, "storage", "objects", list_object_columns())
    };
    let mut draft = TableDraft::new(collection.map_or(placeholder, |it| it.id), schema, name);
    for (name, column_type, field) in columns {
        let form = match field {
            None => StoredForm::Computed,
            Some(ID_FIELD) => StoredForm::TextId,
            Some(_) => StoredForm::Plain,
        };
        draft.add_column(name, column_type, field.unwrap_or_default(), form);
    }
    if kind == TableKind::AuthUsers {
        draft.layout.primary_key = vec![0];
    }
    draft.add_indexes(collection.map_or(&[], |collection| &collection.indexes));
    draft
}

/// The value of a column that no single field stores.
pub(super) fn compute_column(column: &str, document: &Value) -> SqlResult<SqlValue> {
    let member = |name: &str| document.get(name).unwrap_or(&Value::Null);
    let read_millis = |name: &str| {
        let micros = member(name).as_u64().map(|ms| ms.min(MILLIS_MAX).cast_signed() * 1_000);
        micros.map_or(SqlValue::Null, SqlValue::TimestampTz)
    };
    let read_time = |name: &str| read_value(member(name), &SqlType::TimestampTz, StoredForm::Plain);
    Ok(match column {
        "aud" => SqlValue::text(AUTHENTICATED),
        "email_confirmed_at" | "confirmed_at" => read_millis("email_confirmed_ms"),
        "invited_at" => read_millis("invited_ms"),
        "last_sign_in_at" => read_millis("last_sign_in_ms"),
        "banned_until" => read_millis("banned_until_ms"),
        "deleted_at" => read_millis("deleted_ms"),
        // An imported user keeps its original creation time.
        "created_at" if !member("created_ms").is_null() => read_millis("created_ms"),
        "created_at" => read_time("_created_at")?,
        "updated_at" | "last_accessed_at" => read_time("_updated_at")?,
        "is_sso_user" => SqlValue::Bool(false),
        "is_anonymous" => SqlValue::Bool(*member("is_anonymous") == Value::Bool(true)),
        "owner" => {
            read_value(member("owner"), &SqlType::Uuid, StoredForm::Plain).unwrap_or_default()
        }
        "path_tokens" => {
            let name = member("name").as_str().unwrap_or_default();
            SqlValue::array(name.split('/').map(SqlValue::text).collect())
        }
        "metadata" => {
            let etag = Value::from(format!("\"{}\"", member("etag").as_str().unwrap_or_default()));
            let members = [
                ("eTag", &etag),
                ("size", member("size")),
                ("mimetype", member("content_type")),
                ("cacheControl", member("cache_control")),
                ("lastModified", member("_updated_at")),
                ("contentLength", member("size")),
                ("httpStatusCode", &Value::Int(200)),
            ];
            let members = members.map(|(name, value)| (name.into(), to_sql_json(value)));
            SqlValue::Json(JsonValue::object(members.into()))
        }
        // Phone numbers, super admins and object versions do not exist here.
        _ => SqlValue::Null,
    })
}

/// The end of the year 9999, which is the latest timestamp of SQL.
const MILLIS_MAX: u64 = 253_402_300_799_999;

/// The members of `old` with the changes that `values` makes to the writable columns.
pub(super) fn write_fields(
    view: &MappedTable,
    values: &mut [SqlValue],
    old: Option<Value>,
) -> SqlResult<Value> {
    let refuse = |what: &str| {
        if view.kind == TableKind::StorageObjects {
            return refuse_object_write();
        }
        unsupported(
            format!("SQL cannot change {what} of auth.users"),
            "Only raw_user_meta_data and raw_app_meta_data can be updated. Use the admin API at \
             /auth/v1/admin/users.",
        )
    };
    let Some(old) = old else { return Err(refuse("the rows")) };
    let id = old.get(ID_FIELD).and_then(Value::as_str);
    let old_values = view.read_values(id, &old)?;
    let mut members = old.as_object().unwrap_or_default().to_vec();
    members.retain(|(name, _)| !is_header(name));
    for (at, column) in view.table.definition.columns.iter().enumerate() {
        let field = view.layout.columns[at].field.as_str();
        match column.name.as_str() {
            _ if values[at] == old_values[at] => {}
            // Every write sets it.
            "updated_at" => {}
            // `old` is a document that has not been stored yet.
            "id" | "created_at" | "last_accessed_at" if old_values[at].is_null() => {}
            "raw_user_meta_data" | "raw_app_meta_data" => {
                let metadata = store_metadata(&column.name, &values[at])?;
                values[at] = SqlValue::Json(to_sql_json(&metadata));
                match members.iter_mut().find(|(name, _)| name == field) {
                    Some((_, stored)) => *stored = metadata,
                    None => members.push((field.to_owned(), metadata)),
                }
            }
            name => return Err(refuse(&format!("the column \"{name}\""))),
        }
    }
    // Even a write that changes no column would give the operator's document a new version.
    if old.get("role").and_then(Value::as_str) == Some(ADMIN) {
        let error = SqlError::new("42501", "SQL cannot change an operator");
        return Err(with_hint(error, "Exclude them with WHERE role <> 'admin'."));
    }
    Ok(Value::Object(members))
}

fn store_metadata(column: &str, value: &SqlValue) -> SqlResult<Value> {
    let metadata = match value {
        SqlValue::Null => Value::empty_object(),
        SqlValue::Json(json @ JsonValue::Object(_)) => from_sql_json(json)?,
        _ => return Err(SqlError::new("22023", format!("{column} must be a JSON object"))),
    };
    let bytes = metadata.to_bytes().len();
    if bytes > METADATA_BYTES_MAX {
        let message = format!(
            "{column} is {bytes} bytes, but the limit is {METADATA_BYTES_MAX} because it is \
             included in access tokens"
        );
        return Err(SqlError::new("22001", message));
    }
    Ok(metadata)
}
