//! Converts the documents of a collection to the rows of a table in the dump.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_ddl::DumpedTable;
use aerodb_engine::StateView;
use aerodb_engine::credential::{ADMIN, USER_SECRETS, USERS};
use aerodb_engine::ids::parse_integer_id;
use aerodb_engine::json::{self, Value};
use aerodb_engine::sql::interpreter::{ColumnSource, SqlType, SqlValue};
use aerodb_engine::sql::{MappedTable, TableKind, quote_always};
use aerodb_engine::view::ListQuery;
use aerodb_proto::Collection;

use super::copy_text::{CopyText, replace_nul_escapes};
use aerodb_api_http::error::Problem;

/// The columns of Supabase's tables that PostgreSQL computes.
const GENERATED_SERVICE_COLUMNS: [&str; 2] = ["confirmed_at", "path_tokens"];
const DOCUMENT_COLUMNS: &str = "id, data, created_at, updated_at";
const IDENTITY_COLUMNS: &str =
    "id, user_id, provider, provider_id, identity_data, created_at, updated_at, last_sign_in_at";
/// The table of the users that `auth.users` cannot hold, because their IDs are not UUIDs.
pub(super) const OTHER_USERS: &str = "aerodb.other_users";

/// A `COPY` statement and the source of its rows.
pub(super) struct RowSource {
    pub(super) collection: Arc<Collection>,
    pub(super) statement: String,
    form: RowForm,
}

enum RowForm {
    /// The columns at these positions.
    Columns(Arc<MappedTable>, Vec<usize>),
    Document,
    Identities,
    OtherUser,
}

/// A sequence that generates a table's keys. It skips taken keys here, but not on PostgreSQL.
pub(super) struct KeySequence {
    /// The expression that names it in `setval`.
    pub(super) expression: String,
    pub(super) last_value: i64,
    pub(super) highest_key: i64,
}

/// What the rows so far have shown.
#[derive(Default)]
pub(super) struct RowFindings {
    /// The keys that several rows spell differently, as `1.5` and `1.50`.
    pub(super) repeated_keys: Vec<String>,
    /// The latest `numeric` key, with its collection. Rows come in the order of their IDs.
    last_decimal_key: String,
    /// By the name of the collection.
    pub(super) key_sequences: BTreeMap<String, KeySequence>,
    pub(super) other_users: u64,
    pub(super) users_with_factors: u64,
    pub(super) replaced_nuls: u64,
}

fn read_text<'v>(document: &'v Value, name: &str) -> &'v str {
    document.get(name).and_then(Value::as_str).unwrap_or_default()
}

fn parse_document(body: &[u8]) -> Result<Value, Problem> {
    json::parse(body, &json::STORED).map_err(Problem::internal)
}

fn convert_json(value: &Value, findings: &mut RowFindings) -> SqlValue {
    SqlValue::text(replace_nul_escapes(value.to_string(), &mut findings.replaced_nuls))
}

fn is_uuid(text: &str) -> bool {
    SqlValue::parse(text, &SqlType::Uuid).is_ok()
}

/// Older files and imported identities have no UUID, and their tables need a primary key.
fn generate_uuid() -> SqlValue {
    SqlValue::Uuid(rand::random())
}

impl RowFindings {
    fn add_decimal_key(&mut self, collection: &str, id: &str) {
        const REPORTED_KEYS_MAX: usize = 20;
        let key = format!("{} of {collection}", aerodb_engine::ids::trim_decimal_id(id));
        if key == self.last_decimal_key && self.repeated_keys.len() < REPORTED_KEYS_MAX {
            self.repeated_keys.push(key.clone());
        }
        self.last_decimal_key = key;
    }
}

impl RowSource {
    fn new(collection: Arc<Collection>, table: &str, columns: &str, form: RowForm) -> Self {
        let columns = if columns.is_empty() { String::new() } else { format!(" ({columns})") };
        Self { collection, statement: format!("\ncopy {table}{columns} from stdin;\n"), form }
    }

    fn of_columns(collection: Arc<Collection>, table: &str, mapped: &Arc<MappedTable>) -> Self {
        let columns = mapped.table.definition.columns.iter().enumerate();
        let stored = columns.filter(|(_, column)| match mapped.kind {
            TableKind::Collection => !matches!(column.source, ColumnSource::Generated(_)),
            _ => !GENERATED_SERVICE_COLUMNS.contains(&column.name.as_str()),
        });
        let (positions, names): (Vec<_>, Vec<_>) =
            stored.map(|(at, it)| (at, quote_always(&it.name))).unzip();
        Self::new(collection, table, &names.join(", "), RowForm::Columns(mapped.clone(), positions))
    }

    pub(super) fn of_table(view: &StateView, table: &DumpedTable) -> Result<Self, Problem> {
        let missing = || Problem::internal(format!("table {} does not compile", table.name));
        let collection = view.collection(&table.collection).ok_or_else(missing)?;
        if table.is_schemaless {
            return Ok(Self::new(collection, &table.name, DOCUMENT_COLUMNS, RowForm::Document));
        }
        let mapped = view.sql_schema().table(collection.id);
        let mapped = mapped.filter(|it| !it.table.definition.is_schemaless).ok_or_else(missing)?;
        Ok(Self::of_columns(collection, &table.name, mapped))
    }

    /// The users, buckets and files, in the order of their foreign keys.
    pub(super) fn of_services(view: &StateView) -> Vec<Self> {
        let tables = [
            (TableKind::AuthUsers, "auth.users"),
            (TableKind::AuthIdentities, "auth.identities"),
            (TableKind::StorageBuckets, "storage.buckets"),
            (TableKind::StorageObjects, "storage.objects"),
        ];
        let describe = |(kind, table): (TableKind, &str)| {
            let mapped = view.sql_schema().find_service_view(kind)?;
            let collection = view.system_collection(&mapped.collection)?;
            let first = view.list(&collection, &ListQuery::of(1), &|| false);
            if first.is_ok_and(|page| page.items.is_empty() && page.next_cursor.is_none()) {
                return None;
            }
            Some(match kind {
                TableKind::AuthIdentities => {
                    Self::new(collection, table, IDENTITY_COLUMNS, RowForm::Identities)
                }
                _ => Self::of_columns(collection, table, mapped),
            })
        };
        tables.into_iter().filter_map(describe).collect()
    }

    pub(super) fn of_other_users(view: &StateView) -> Option<Self> {
        let columns = format!("{DOCUMENT_COLUMNS}, encrypted_password");
        let users = view.system_collection(USERS.name)?;
        let mut source = Self::new(users, OTHER_USERS, &columns, RowForm::OtherUser);
        source.statement.insert_str(
            0,
            &format!(
                "\ncreate schema if not exists aerodb;\ncreate table {OTHER_USERS} (id text \
                 primary key, data jsonb not null,\n  created_at timestamptz, updated_at \
                 timestamptz, encrypted_password text);"
            ),
        );
        Some(source)
    }

    /// Appends the rows of one document.
    pub(super) fn write(
        &self,
        view: &StateView,
        body: &[u8],
        findings: &mut RowFindings,
        page: &mut CopyText,
    ) -> Result<(), Problem> {
        let document = parse_document(body)?;
        let id = read_text(&document, "id");
        if let Some(sequence) = findings.key_sequences.get_mut(&self.collection.name)
            && let Some(key) = parse_integer_id(id)
        {
            sequence.highest_key = sequence.highest_key.max(key);
        }
        // Rows can reference an admin, who therefore becomes a user without a password.
        let is_admin = self.collection.name == USERS.name && read_text(&document, "role") == ADMIN;
        let read_hash = |findings: &mut RowFindings| {
            if is_admin { Ok(SqlValue::text("")) } else { read_password_hash(view, id, findings) }
        };
        let mut push = |row: Vec<SqlValue>| page.push_row(row.iter());
        match &self.form {
            RowForm::Document => push(self.read_document(&document, findings)),
            RowForm::OtherUser if !is_uuid(id) => {
                let hash = read_hash(findings)?;
                push(self.read_document(&document, findings).into_iter().chain([hash]).collect());
            }
            RowForm::Identities if is_uuid(id) => {
                for identity in document.get("identities").and_then(Value::as_array).unwrap_or(&[])
                {
                    push(read_identity(id, identity, findings));
                }
            }
            RowForm::OtherUser | RowForm::Identities => {}
            RowForm::Columns(mapped, _) if mapped.kind == TableKind::AuthUsers && !is_uuid(id) => {
                findings.other_users += 1;
            }
            RowForm::Columns(mapped, positions) => {
                if mapped.decimal_id_column().is_some() {
                    findings.add_decimal_key(&self.collection.name, id);
                }
                let row = mapped.read_row(body).map_err(|error| {
                    let name = &self.collection.name;
                    let reason = &error.message;
                    Problem::internal(format!("cannot dump document {id:?} of {name}: {reason}"))
                })?;
                let mut values = row.values;
                let columns = &mapped.table.definition.columns;
                for (value, column) in values.iter_mut().zip(columns) {
                    match (mapped.kind, column.name.as_str()) {
                        (TableKind::AuthUsers, "encrypted_password") => {
                            *value = read_hash(findings)?;
                        }
                        (TableKind::AuthUsers, "role") if is_admin => {
                            *value = SqlValue::text("authenticated");
                        }
                        // Supabase Auth cannot read a user with a null here.
                        (TableKind::AuthUsers, "email_change") if value.is_null() => {
                            *value = SqlValue::text("");
                        }
                        (TableKind::StorageObjects, "id") if value.is_null() => {
                            *value = generate_uuid();
                        }
                        _ => {}
                    }
                }
                page.push_row(positions.iter().map(|at| &values[*at]));
            }
        }
        Ok(())
    }

    /// The values of [`DOCUMENT_COLUMNS`].
    fn read_document(&self, document: &Value, findings: &mut RowFindings) -> Vec<SqlValue> {
        let id = read_text(document, "id");
        let number = parse_integer_id(id).filter(|_| self.collection.integer_ids);
        let members = document.as_object().unwrap_or_default().iter();
        let fields = members.filter(|(name, _)| name != "id" && !name.starts_with('_'));
        vec![
            number.map_or_else(|| SqlValue::text(id), SqlValue::Int),
            convert_json(&Value::Object(fields.cloned().collect()), findings),
            SqlValue::text(read_text(document, "_created_at")),
            SqlValue::text(read_text(document, "_updated_at")),
        ]
    }
}

/// An empty string for a user without a password, as in Supabase.
fn read_password_hash(
    view: &StateView,
    user: &str,
    findings: &mut RowFindings,
) -> Result<SqlValue, Problem> {
    let secrets = view.system_collection(USER_SECRETS.name);
    let stored = secrets.map(|secrets| view.get(&secrets, user)).transpose()?.flatten();
    let secrets = stored.map_or(Ok(Value::Null), |stored| parse_document(&stored.body))?;
    let has_factors =
        ["factors", "key_factors", "passkeys"].map(|name| secrets.get(name).is_some());
    findings.users_with_factors += u64::from(has_factors.contains(&true));
    Ok(SqlValue::text(read_text(&secrets, "password_hash")))
}

/// The values of [`IDENTITY_COLUMNS`].
fn read_identity(user: &str, identity: &Value, findings: &mut RowFindings) -> Vec<SqlValue> {
    let read_time = |name: &str| {
        let millis = identity.get(name).and_then(Value::as_u64);
        millis.map_or(SqlValue::Null, |millis| SqlValue::text(aerodb_engine::rfc3339(millis)))
    };
    let id = SqlValue::parse(read_text(identity, "identity_id"), &SqlType::Uuid);
    vec![
        id.unwrap_or_else(|_| generate_uuid()),
        SqlValue::text(user),
        SqlValue::text(read_text(identity, "provider")),
        SqlValue::text(read_text(identity, "id")),
        convert_json(identity.get("identity_data").unwrap_or(&Value::empty_object()), findings),
        read_time("created_ms"),
        read_time("updated_ms"),
        read_time("last_sign_in_ms"),
    ]
}
