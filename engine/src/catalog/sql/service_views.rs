//! Supabase's relations in schemas such as `auth` and `storage`, as views of system collections.
//! They expose only the listed columns, and never password hashes, tokens or MFA secrets.

use aerodb_proto::Collection;
use aerodb_sql::{
    ColumnSource, HIDDEN_PASSWORD_HASH, IndexDefinition, IndexKind, JsonValue, SqlResult, SqlType,
    SqlValue, StructuredType, TableField,
};

use super::cron_jobs::{CRON_JOBS, CRON_RUNS};
use super::errors::{refuse_object_write, refuse_session_write};
use super::migration_history::MIGRATIONS;
use super::rows::is_header;
use super::tables::{ID_FIELD, MappedTable, TableDraft, TableKind};
use super::vault::{PLAINTEXT_COLUMN, VAULT_SECRETS};
use super::{BUCKETS_COLLECTION, OBJECTS_COLLECTION, user_rows};
use crate::catalog::credential::{SESSIONS, USERS, find_email_confirmation_ms};
use crate::catalog::policy::AUTHENTICATED;
use crate::document::json::Value;
use crate::document::sql_values::{StoredForm, read_value, to_sql_json};

/// Each view with its schema, its name and its collection.
pub(crate) const SERVICE_VIEWS: [(TableKind, &str, &str, &str); 11] = [
    (TableKind::AuthUsers, "auth", "users", USERS.name),
    (TableKind::StorageObjects, "storage", "objects", OBJECTS_COLLECTION),
    (TableKind::AuthIdentities, "auth", "identities", USERS.name),
    (TableKind::StorageBuckets, "storage", "buckets", BUCKETS_COLLECTION),
    (TableKind::CronJobs, "cron", "job", CRON_JOBS.name),
    (TableKind::CronRuns, "cron", "job_run_details", CRON_RUNS.name),
    (TableKind::MigrationHistory, "supabase_migrations", "schema_migrations", MIGRATIONS.name),
    (TableKind::AuthFactors, "auth", "mfa_factors", USERS.name),
    (TableKind::VaultSecrets, "vault", "secrets", VAULT_SECRETS.name),
    (TableKind::DecryptedSecrets, "vault", "decrypted_secrets", VAULT_SECRETS.name),
    (TableKind::AuthSessions, "auth", "sessions", SESSIONS.name),
];

/// The end of the year 9999, which is the latest timestamp of SQL.
pub(crate) const MILLIS_MAX: u64 = 253_402_300_799_999;

/// A column's name, its type, and the document field that stores it. [`compute_column`] provides
/// the value of a column without a field.
type ViewColumn = (&'static str, SqlType, Option<&'static str>);

fn list_columns(kind: TableKind) -> Vec<ViewColumn> {
    use SqlType::{Bool, Int2, Int4, Int8, Jsonb, Text, TimestampTz, Uuid, Varchar};
    match kind {
        TableKind::Collection => Vec::new(),
        TableKind::AuthUsers => vec![
            ("id", Uuid, Some(ID_FIELD)),
            ("aud", Varchar(255), None),
            ("role", Varchar(255), Some("role")),
            ("email", Varchar(255), Some("email")),
            ("email_confirmed_at", TimestampTz, None),
            ("invited_at", TimestampTz, None),
            ("email_change", Varchar(255), Some("new_email")),
            ("last_sign_in_at", TimestampTz, None),
            ("raw_app_meta_data", Jsonb, Some("app_metadata")),
            ("raw_user_meta_data", Jsonb, Some("user_metadata")),
            ("is_super_admin", Bool, None),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
            ("phone", Text, Some("phone")),
            ("phone_confirmed_at", TimestampTz, None),
            ("confirmed_at", TimestampTz, None),
            ("banned_until", TimestampTz, None),
            ("is_sso_user", Bool, None),
            ("deleted_at", TimestampTz, None),
            ("is_anonymous", Bool, None),
            ("instance_id", Uuid, None),
            ("encrypted_password", Varchar(255), None),
            ("confirmation_token", Varchar(255), None),
            ("confirmation_sent_at", TimestampTz, None),
            ("recovery_token", Varchar(255), None),
            ("recovery_sent_at", TimestampTz, None),
            ("email_change_token_new", Text, None),
            ("email_change_token_current", Text, None),
            ("email_change_confirm_status", Int2, None),
            ("email_change_sent_at", TimestampTz, None),
            ("phone_change", Text, None),
            ("phone_change_token", Text, None),
            ("phone_change_sent_at", TimestampTz, None),
            ("reauthentication_token", Text, None),
            ("reauthentication_sent_at", TimestampTz, None),
        ],
        // `user_rows` reads and writes these by position.
        TableKind::AuthIdentities => vec![
            ("provider_id", Text, None),
            ("user_id", Uuid, Some(ID_FIELD)),
            ("identity_data", Jsonb, None),
            ("provider", Text, None),
            ("last_sign_in_at", TimestampTz, None),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
            ("email", Text, None),
            ("id", Uuid, None),
        ],
        // `user_rows` reads these by position.
        TableKind::AuthFactors => vec![
            ("id", Uuid, None),
            ("user_id", Uuid, Some(ID_FIELD)),
            ("friendly_name", Text, None),
            ("factor_type", Text, None),
            ("status", Text, None),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
        ],
        TableKind::AuthSessions => vec![
            ("id", Uuid, Some(ID_FIELD)),
            ("user_id", Uuid, Some("user")),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
            ("factor_id", Uuid, None),
            ("aal", Text, Some("aal")),
            ("not_after", TimestampTz, None),
            ("refreshed_at", SqlType::Timestamp, None),
            ("user_agent", Text, Some("user_agent")),
            ("ip", SqlType::Structured(StructuredType::Inet), None),
            ("tag", Text, None),
        ],
        TableKind::StorageObjects => vec![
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
        ],
        TableKind::StorageBuckets => vec![
            ("id", Text, Some(ID_FIELD)),
            ("name", Text, None),
            ("owner", Uuid, None),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
            ("public", Bool, Some("public")),
            ("avif_autodetection", Bool, None),
            ("file_size_limit", Int8, Some("file_size_limit")),
            ("allowed_mime_types", Text.to_array(), Some("allowed_mime_types")),
            ("owner_id", Text, Some("owner")),
        ],
        TableKind::VaultSecrets => vec![
            ("id", Uuid, Some(ID_FIELD)),
            ("name", Text, Some("name")),
            ("description", Text, Some("description")),
            ("secret", Text, Some("secret")),
            ("key_id", Uuid, None),
            ("nonce", SqlType::Bytea, None),
            ("created_at", TimestampTz, None),
            ("updated_at", TimestampTz, None),
        ],
        TableKind::DecryptedSecrets => {
            let mut columns = list_columns(TableKind::VaultSecrets);
            columns.insert(PLAINTEXT_COLUMN, ("decrypted_secret", Text, None));
            columns
        }
        TableKind::CronJobs => vec![
            ("jobid", Int8, Some(ID_FIELD)),
            ("schedule", Text, Some("schedule")),
            ("command", Text, Some("command")),
            ("nodename", Text, None),
            ("nodeport", Int4, None),
            ("database", Text, None),
            ("username", Text, None),
            ("active", Bool, Some("active")),
            ("jobname", Text, Some("name")),
        ],
        TableKind::CronRuns => vec![
            ("jobid", Int8, Some("job")),
            ("runid", Int8, None),
            ("job_pid", Int4, None),
            ("database", Text, None),
            ("username", Text, None),
            ("command", Text, Some("command")),
            ("status", Text, Some("status")),
            ("return_message", Text, Some("message")),
            ("start_time", TimestampTz, None),
            ("end_time", TimestampTz, None),
        ],
        // `migration_history` reads these by position.
        TableKind::MigrationHistory => {
            vec![
                ("version", Text, None),
                ("statements", Text.to_array(), None),
                ("name", Text, None),
            ]
        }
    }
}

/// Describes the view at `position` in [`SERVICE_VIEWS`] as a table. `collection` is `None` until
/// the first write creates it.
///
/// The views of users, sessions, objects and buckets take their collection's ID and indexes: a
/// write through the auth or storage API finds the table's triggers and foreign keys by collection
/// ID. Other views get a synthetic ID near `u32::MAX`.
pub(crate) fn describe_view(position: usize, collection: Option<&Collection>) -> TableDraft {
    let (kind, schema, name, _) = SERVICE_VIEWS[position];
    let collection = collection.filter(|_| {
        matches!(
            kind,
            TableKind::AuthUsers
                | TableKind::AuthSessions
                | TableKind::StorageObjects
                | TableKind::StorageBuckets
        )
    });
    let id = collection.map_or(u32::MAX - position as u32, |it| it.id);
    let mut draft = TableDraft::new(id, schema, name);
    for (name, column_type, field) in list_columns(kind) {
        let form = match field {
            None => StoredForm::Computed,
            Some(ID_FIELD) if column_type == SqlType::Int8 => StoredForm::IntegerId,
            Some(ID_FIELD) => StoredForm::TextId,
            Some(_) => StoredForm::Plain,
        };
        draft.add_column(name, column_type, field.unwrap_or_default(), form);
    }
    if matches!(
        kind,
        TableKind::AuthUsers
            | TableKind::AuthSessions
            | TableKind::StorageBuckets
            | TableKind::CronJobs
            | TableKind::VaultSecrets
            | TableKind::DecryptedSecrets
    ) {
        draft.primary_key = vec![0];
    }
    draft.add_indexes(collection.map_or(&[], |collection| &collection.indexes));
    if kind == TableKind::AuthIdentities {
        constrain_identities(&mut draft);
    }
    if kind == TableKind::AuthFactors {
        draft.table.indexes.push(IndexDefinition {
            name: "mfa_factors_user_id_idx".to_owned(),
            fields: vec![TableField::Column(1)],
            kind: IndexKind::Plain,
            is_partial: false,
        });
    }
    draft
}

/// Adds the constraints and indexes of `auth.identities`. Columns are addressed by position: 0 is
/// `provider_id`, 1 `user_id`, 2 `identity_data`, 3 `provider`, 7 `email` and 8 `id`.
fn constrain_identities(draft: &mut TableDraft) {
    let columns = &mut draft.table.columns;
    columns[..4].iter_mut().for_each(|column| column.is_not_null = true);
    columns[7].source = ColumnSource::Generated("lower(identity_data ->> 'email')".to_owned());
    columns[8].source = ColumnSource::Default("gen_random_uuid()".to_owned());
    let indexes: [(_, &[usize], _); 3] = [
        ("identities_pkey", &[8], IndexKind::Unique),
        ("identities_provider_id_provider_unique", &[0, 3], IndexKind::Unique),
        ("identities_user_id_idx", &[1], IndexKind::Plain),
    ];
    draft.table.indexes.extend(indexes.map(|(name, columns, kind)| IndexDefinition {
        name: name.to_owned(),
        fields: columns.iter().copied().map(TableField::Column).collect(),
        kind,
        is_partial: false,
    }));
}

/// Reads a field that holds Unix milliseconds as a `timestamptz`.
pub(crate) fn read_millis(object: &Value, name: &str) -> SqlValue {
    let ms = object.get(name).and_then(Value::as_u64);
    ms.map_or(SqlValue::Null, |ms| SqlValue::TimestampTz(ms.min(MILLIS_MAX).cast_signed() * 1_000))
}

/// The value of a column that no single field stores.
pub(crate) fn compute_column(column: &str, document: &Value) -> SqlResult<SqlValue> {
    let member = |name: &str| document.get(name).unwrap_or(&Value::Null);
    let read_millis = |name: &str| read_millis(document, name);
    let read = |name: &str, column_type| read_value(member(name), &column_type, StoredForm::Plain);
    let is_email_confirmed = || {
        let is_unproven = *member("email_unproven") == Value::Bool(true);
        find_email_confirmation_ms(member("email_confirmed_ms").as_u64(), is_unproven).is_some()
    };
    Ok(match column {
        "aud" => SqlValue::text(AUTHENTICATED),
        "instance_id" => SqlValue::Uuid([0; 16]),
        "encrypted_password" => SqlValue::text(HIDDEN_PASSWORD_HASH),
        _ if user_rows::is_token_column(column) => SqlValue::text(""),
        "email_change_confirm_status" => SqlValue::Int(0),
        "phone_confirmed_at" => read_millis("phone_confirmed_ms"),
        "confirmed_at" if !is_email_confirmed() => read_millis("phone_confirmed_ms"),
        "email_confirmed_at" if !is_email_confirmed() => SqlValue::Null,
        "email_confirmed_at" | "confirmed_at" => read_millis("email_confirmed_ms"),
        "invited_at" => read_millis("invited_ms"),
        "last_sign_in_at" => read_millis("last_sign_in_ms"),
        "banned_until" => read_millis("banned_until_ms"),
        "deleted_at" => read_millis("deleted_ms"),
        // An imported user keeps its original creation time.
        "created_at" if !member("created_ms").is_null() => read_millis("created_ms"),
        "created_at" => read("_created_at", SqlType::TimestampTz)?,
        "updated_at" | "last_accessed_at" | "end_time" => {
            read("_updated_at", SqlType::TimestampTz)?
        }
        "is_sso_user" | "avif_autodetection" => SqlValue::Bool(false),
        "is_anonymous" => SqlValue::Bool(*member("is_anonymous") == Value::Bool(true)),
        "factor_id" => read("factor", SqlType::Uuid).unwrap_or_default(),
        "ip" => read("address", SqlType::Structured(StructuredType::Inet))?,
        "refreshed_at" => match (read_millis("refreshed_ms"), member("counter").as_u64()) {
            (SqlValue::TimestampTz(micros), Some(1..)) => SqlValue::Timestamp(micros),
            _ => SqlValue::Null,
        },
        "name" => read(ID_FIELD, SqlType::Text)?,
        "owner" => read("owner", SqlType::Uuid).unwrap_or_default(),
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
        "nodename" => SqlValue::text("localhost"),
        "nodeport" => SqlValue::Int(5432),
        "database" | "username" => SqlValue::text("postgres"),
        "runid" => read("_revision", SqlType::Int8)?,
        "start_time" => read_millis("start_ms"),
        // AeroDB has no equivalent of the other columns, such as `is_super_admin` and `job_pid`.
        _ => SqlValue::Null,
    })
}

/// Converts a row back to document fields. Only `auth.users` is writable here; changes to
/// `storage.objects` and `auth.sessions` are ignored or rejected.
pub(crate) fn write_fields(
    view: &MappedTable,
    values: &mut [SqlValue],
    old: Option<Value>,
) -> SqlResult<Value> {
    if view.kind == TableKind::AuthUsers {
        return user_rows::write_user(view, values, old);
    }
    // Only a BEFORE trigger of `storage.objects` or `auth.sessions` gets here.
    let old = old.ok_or_else(refuse_object_write)?;
    let old_values = view.read_values(old.get(ID_FIELD).and_then(Value::as_str), &old)?;
    for (at, column) in view.table.definition.columns.iter().enumerate() {
        match column.name.as_str() {
            _ if values[at] == old_values[at] => {}
            // Ignore this change, because every write overwrites the column.
            "updated_at" => {}
            // `old` is a document that has not been stored yet.
            "id" | "created_at" | "last_accessed_at" if old_values[at].is_null() => {}
            _ if view.kind == TableKind::AuthSessions => return Err(refuse_session_write()),
            _ => return Err(refuse_object_write()),
        }
    }
    let mut members = old.as_object().unwrap_or_default().to_vec();
    members.retain(|(name, _)| !is_header(name));
    Ok(Value::Object(members))
}
