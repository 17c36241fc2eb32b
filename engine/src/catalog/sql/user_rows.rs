//! Converts between rows of `auth.users` and `auth.identities` and the auth service's documents.
//!
//! An *operator* is a user whose `role` is `admin`. Each also has a separate operator role, such as
//! `developer` or `owner`. SQL can never create, change or delete an operator, because a developer
//! could otherwise promote themselves to owner.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{JsonValue, SqlError, SqlResult, SqlType, SqlValue, StoredRow};

use super::errors::{unsupported, with_hint};
use super::rows::{is_header, parse_document};
use super::service_views::{MILLIS_MAX, read_millis};
use super::tables::{ID_FIELD, MappedTable, TableKind};
use crate::catalog::credential::ADMIN;
use crate::catalog::policy::AUTHENTICATED;
use crate::document::json::Value;
use crate::document::sql_values::{StoredForm, from_sql_json, read_value, to_sql_json};

/// The maximum size of each kind of user metadata, which access tokens carry. The auth API has the
/// same limit. It also applies to the data of an identity.
const METADATA_BYTES_MAX: usize = 4 << 10;
/// The maximum size of an email address, and of a provider's name or ID.
const NAME_BYTES_MAX: usize = 254;
/// The maximum size of a role's name, as in the auth API.
const ROLE_BYTES_MAX: usize = 64;
/// The maximum number of identities that SQL can give one user.
const IDENTITIES_MAX: usize = 32;
const ADMIN_API_HINT: &str = "Use the admin API at /auth/v1/admin/users.";

/// The members of a document without its ID and system fields.
struct UserFields(Vec<(String, Value)>);

impl UserFields {
    fn from_document(user: &Value) -> Self {
        let members = user.as_object().unwrap_or_default().iter();
        Self(members.filter(|(name, _)| !is_header(name)).cloned().collect())
    }

    /// Sets a field, or removes it if `value` is null.
    fn set(&mut self, name: &str, value: Value) {
        match (self.0.iter().position(|(known, _)| known == name), value) {
            (Some(at), Value::Null) => drop(self.0.remove(at)),
            (Some(at), value) => self.0[at].1 = value,
            (None, Value::Null) => {}
            (None, value) => self.0.push((name.to_owned(), value)),
        }
    }
}

/// Whether Supabase keeps a pending token or phone number in the column. AeroDB always leaves these
/// columns empty.
pub(crate) fn is_token_column(column: &str) -> bool {
    column.contains("_token") && column != "path_tokens" || column == "phone_change"
}

/// Whether SQL sees a user. It sees no operator, as in Supabase, and no ID that is not a UUID.
pub(crate) fn is_visible_user(user: &Value) -> bool {
    read_text(user, "role") != ADMIN && uuid::Uuid::parse_str(read_text(user, ID_FIELD)).is_ok()
}

/// Whether `session` has the session epoch of its `user`. Otherwise it has been revoked.
pub(crate) fn has_current_epoch(session: &Value, user: &Value) -> bool {
    let epoch = user.get("session_epoch").and_then(Value::as_u64).unwrap_or(0);
    session.get("epoch").and_then(Value::as_u64) == Some(epoch)
}

/// Extracts the rows of an `auth` view from the document of a user, if SQL sees that user.
pub(crate) fn read_user_rows(view: &MappedTable, body: &[u8]) -> SqlResult<Vec<StoredRow>> {
    let user = parse_document(body)?;
    let id = read_text(&user, ID_FIELD);
    if !is_visible_user(&user) {
        return Ok(Vec::new());
    }
    if view.kind == TableKind::AuthIdentities {
        return read_identities(&user);
    }
    if view.kind == TableKind::AuthFactors {
        return Ok(read_factors(&user));
    }
    Ok(vec![StoredRow { key: id.into(), values: view.read_values(Some(id), &user)? }])
}

/// Fails if `user` is the document of an operator.
pub(crate) fn refuse_operator(user: &Value) -> SqlResult<()> {
    if user.get("role").and_then(Value::as_str) == Some(ADMIN) {
        let error =
            SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, "SQL cannot change an operator");
        return Err(with_hint(error, ADMIN_API_HINT));
    }
    Ok(())
}

/// Returns the fields of `user` with the session epoch incremented, which revokes all sessions.
pub(crate) fn increment_session_epoch(user: &Value) -> Value {
    let epoch = user.get("session_epoch").and_then(Value::as_u64).unwrap_or(0);
    let mut fields = UserFields::from_document(user);
    fields.set("session_epoch", Value::Int(epoch.cast_signed().saturating_add(1)));
    Value::Object(fields.0)
}

fn encode_millis(value: &SqlValue) -> Value {
    match value {
        SqlValue::TimestampTz(micros) => {
            Value::Int((micros / 1_000).clamp(0, MILLIS_MAX.cast_signed()))
        }
        _ => Value::Null,
    }
}

fn encode_metadata(column: &str, value: &SqlValue) -> SqlResult<Value> {
    let metadata = match value {
        SqlValue::Null => Value::empty_object(),
        SqlValue::Json(json @ JsonValue::Object(_)) => from_sql_json(json)?,
        _ => {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("{column} must be a JSON object"),
            )
            .restricted());
        }
    };
    let bytes = metadata.to_bytes().len();
    if bytes > METADATA_BYTES_MAX {
        let message = format!("{column} is {bytes} bytes, but the limit is {METADATA_BYTES_MAX}");
        return Err(SqlError::new(sqlstate::STRING_DATA_RIGHT_TRUNCATION, message).restricted());
    }
    Ok(metadata)
}

fn encode_role(role: &str) -> SqlResult<Value> {
    let is_word = role.starts_with(|it: char| it.is_ascii_lowercase())
        && role.len() <= ROLE_BYTES_MAX
        && role.chars().all(|it| matches!(it, 'a'..='z' | '0'..='9' | '_' | '-'));
    match role {
        "" => Ok(Value::from(AUTHENTICATED)),
        _ if is_word && ![ADMIN, "anon", "service", "service_role"].contains(&role) => {
            Ok(Value::from(role))
        }
        _ => Err(unsupported(
            format!("SQL cannot give a user the role {role:?}"),
            "Use a lowercase name other than admin, anon and service_role.",
        )),
    }
}

/// Validates an email address and converts it to lowercase, in which the auth service looks it up.
fn encode_email(email: &str) -> SqlResult<Value> {
    let is_valid = email.len() <= NAME_BYTES_MAX
        && !email.contains(|it: char| it.is_whitespace() || it.is_control() || "<>,".contains(it))
        && email.split_once('@').is_some_and(|(name, domain)| {
            !name.is_empty() && !domain.is_empty() && !domain.contains('@')
        });
    if !is_valid {
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("invalid email address {email:?}"),
        )
        .restricted());
    }
    Ok(Value::from(email.to_lowercase()))
}

fn create_blank_user() -> Value {
    let members = [("role", Value::from(AUTHENTICATED)), ("session_epoch", Value::Int(0))];
    Value::Object(members.map(|(name, value)| (name.to_owned(), value)).into())
}

/// Applies the row `values` to the user document `old`, or to a new user, and returns the resulting
/// fields. Updates `values` to the row as stored. The caller handles password hashes beforehand.
pub(crate) fn write_user(
    view: &MappedTable,
    values: &mut [SqlValue],
    old: Option<Value>,
) -> SqlResult<Value> {
    let (is_new, old) = (old.is_none(), old.unwrap_or_else(create_blank_user));
    // Even a write that changes no column would give the operator's document a new version.
    refuse_operator(&old)?;
    let old_values = view.read_values(old.get(ID_FIELD).and_then(Value::as_str), &old)?;
    let (columns, mut user) = (&view.table.definition.columns, UserFields::from_document(&old));
    for ((column, value), old_value) in columns.iter().zip(&*values).zip(&old_values) {
        let text = if let SqlValue::Text(text) = value { &**text } else { "" };
        // Null, false, 0 and the empty string all mean that the column is not set.
        let is_empty = matches!(value, SqlValue::Null | SqlValue::Bool(false) | SqlValue::Int(0))
            || *value == SqlValue::text("");
        match column.name.as_str() {
            _ if value == old_value || is_new && is_empty => {}
            // Ignore derived columns, and the times at which another server sent emails.
            "updated_at" | "confirmed_at" | "instance_id" => {}
            name if name.ends_with("_sent_at") => {}
            // Ignore tokens imported from a dump: another server issued them, so they are invalid
            // here.
            name if is_new && is_token_column(name) => {}
            // Allow setting the ID of a user that has not been stored yet.
            "id" if old_value.is_null() => {}
            "encrypted_password" if is_new => {}
            "email" => {
                user.set("email", if is_empty { Value::Null } else { encode_email(text)? });
                user.set("email_unproven", Value::Bool(true));
            }
            "is_anonymous" if is_new => user.set("is_anonymous", Value::Bool(true)),
            "role" => user.set("role", encode_role(text)?),
            "raw_app_meta_data" => user.set("app_metadata", encode_metadata(&column.name, value)?),
            "raw_user_meta_data" => {
                user.set("user_metadata", encode_metadata(&column.name, value)?)
            }
            "email_confirmed_at" => {
                user.set("email_confirmed_ms", encode_millis(value));
                if old_value.is_null() {
                    // SQL can mark the address as confirmed, but no email has verified it.
                    user.set("email_unproven", Value::Bool(true));
                }
            }
            "created_at" => user.set("created_ms", encode_millis(value)),
            "invited_at" => user.set("invited_ms", encode_millis(value)),
            "last_sign_in_at" => user.set("last_sign_in_ms", encode_millis(value)),
            "banned_until" => user.set("banned_until_ms", encode_millis(value)),
            "email_change" if is_empty => user.set("new_email", Value::Null),
            name if is_empty && (old_value.is_null() || is_token_column(name)) => {}
            name => {
                let message = format!("SQL cannot write this value to auth.users.{name}");
                return Err(unsupported(message, ADMIN_API_HINT));
            }
        }
    }
    let fields = Value::Object(user.0);
    for ((column, value), stored) in
        columns.iter().zip(values).zip(view.read_values(None, &fields)?)
    {
        // The ID and the system times are not among the fields.
        if !matches!(column.name.as_str(), "id" | "created_at" | "updated_at") {
            *value = stored;
        }
    }
    Ok(fields)
}

fn list_identities(user: &Value) -> &[Value] {
    user.get("identities").and_then(Value::as_array).unwrap_or_default()
}

fn read_text<'v>(object: &'v Value, name: &str) -> &'v str {
    object.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// The key `provider:id`, which is unique among the identities of all users.
fn build_identity_key(identity: &Value) -> String {
    format!("{}:{}", read_text(identity, "provider"), read_text(identity, "id"))
}

/// The rows of `auth.identities` in the document of a user. A row's key is the user's ID, a slash
/// and the key of the identity.
pub(crate) fn read_identities(user: &Value) -> SqlResult<Vec<StoredRow>> {
    let user_id = read_text(user, ID_FIELD);
    let read_uuid = |text: &str| SqlValue::parse(text, &SqlType::Uuid).unwrap_or_default();
    let read_row = |identity: &Value| {
        let data = identity.get("identity_data").unwrap_or(&Value::Null);
        let email = data.get("email").and_then(Value::as_str);
        let values = vec![
            SqlValue::text(read_text(identity, "id")),
            read_uuid(user_id),
            read_value(data, &SqlType::Jsonb, StoredForm::Plain)?,
            SqlValue::text(read_text(identity, "provider")),
            read_millis(identity, "last_sign_in_ms"),
            read_millis(identity, "created_ms"),
            read_millis(identity, "updated_ms"),
            email.map_or(SqlValue::Null, |email| SqlValue::text(email.to_lowercase())),
            read_uuid(read_text(identity, "identity_id")),
        ];
        Ok(StoredRow { key: format!("{user_id}/{}", build_identity_key(identity)).into(), values })
    };
    list_identities(user).iter().map(read_row).collect()
}

/// The rows of `auth.mfa_factors` in a user's document. The rows contain no factor secrets.
fn read_factors(user: &Value) -> Vec<StoredRow> {
    let user_id = read_text(user, ID_FIELD);
    let read_row = |factor: &Value| {
        let read = |name: &str, column_type: SqlType| {
            let text = factor.get(name).and_then(Value::as_str);
            text.and_then(|it| SqlValue::parse(it, &column_type).ok()).unwrap_or_default()
        };
        let values = vec![
            read("id", SqlType::Uuid),
            SqlValue::parse(user_id, &SqlType::Uuid).unwrap_or_default(),
            read("friendly_name", SqlType::Text),
            read("factor_type", SqlType::Text),
            read("status", SqlType::Text),
            read("created_at", SqlType::TimestampTz),
            read("updated_at", SqlType::TimestampTz),
        ];
        StoredRow { key: format!("{user_id}/{}", read_text(factor, "id")).into(), values }
    };
    user.get("factors").and_then(Value::as_array).unwrap_or_default().iter().map(read_row).collect()
}

/// Converts a row of `auth.identities` to its stored form. [`read_identities`] shows the column
/// order.
fn encode_identity(values: &mut [SqlValue], now_ms: u64) -> SqlResult<Value> {
    let (subject, provider) = (values[0].to_string(), values[3].to_string());
    if subject.len().max(provider.len()) > NAME_BYTES_MAX || provider.contains(':') {
        let message = format!(
            "provider and provider_id can have {NAME_BYTES_MAX} bytes, and provider no colon"
        );
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message).restricted());
    }
    let data = encode_metadata("identity_data", &values[2])?;
    values[2] = SqlValue::Json(to_sql_json(&data));
    // Default `last_sign_in_at`, `created_at` and `updated_at` to now: the auth service requires
    // them.
    for time in values[4..7].iter_mut().filter(|time| time.is_null()) {
        *time = SqlValue::TimestampTz(now_ms.cast_signed() * 1_000);
    }
    let members = [
        ("identity_id", Value::from(values[8].to_string())),
        ("id", Value::from(subject)),
        ("provider", Value::from(provider)),
        ("identity_data", data),
        ("last_sign_in_ms", encode_millis(&values[4])),
        ("created_ms", encode_millis(&values[5])),
        ("updated_ms", encode_millis(&values[6])),
    ];
    Ok(Value::Object(members.map(|(name, value)| (name.to_owned(), value)).into()))
}

/// Removes the identity `old` from `user`, adds `new`, and returns the resulting fields.
pub(crate) fn write_identities(
    user: &Value,
    old: Option<&StoredRow>,
    new: Option<&mut [SqlValue]>,
    now_ms: u64,
) -> SqlResult<Value> {
    refuse_operator(user)?;
    let mut identities = list_identities(user).to_vec();
    let old_key = old.and_then(|old| old.key.split_once('/')).map(|(_, key)| key);
    identities.retain(|identity| Some(&*build_identity_key(identity)) != old_key);
    if let Some(values) = new {
        let added = encode_identity(values, now_ms)?;
        let key = build_identity_key(&added);
        if identities.iter().any(|identity| build_identity_key(identity) == key) {
            let message = "duplicate key value violates unique constraint \
                           \"identities_provider_id_provider_unique\"";
            return Err(SqlError::new(sqlstate::UNIQUE_VIOLATION, message));
        }
        if identities.len() >= IDENTITIES_MAX {
            let message = format!("a user can have at most {IDENTITIES_MAX} identities");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).restricted());
        }
        identities.push(added);
    }
    let keys = identities.iter().map(build_identity_key).map(Value::from).collect();
    let mut fields = UserFields::from_document(user);
    let is_linked = !identities.is_empty();
    fields.set("identity_keys", if is_linked { Value::Array(keys) } else { Value::Null });
    fields.set("identities", Value::Array(identities));
    Ok(Value::Object(fields.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_factor_of_a_user_is_a_row() {
        let id = "00000000-0000-4000-8000-00000000000a";
        let factor = format!(r#"{{"id":"{id}","factor_type":"totp","status":"verified"}}"#);
        let user = format!(r#"{{"id":"{id}","factors":[{factor},{{"status":"unverified"}}]}}"#);
        let rows = read_factors(&parse_document(user.as_bytes()).unwrap());
        let shown = [0, 1, 3, 4].map(|at| rows[0].values[at].to_string());
        assert_eq!(shown, [id, id, "totp", "verified"]);
        assert_eq!((rows.len(), rows[1].values[4].to_string().as_str()), (2, "unverified"));
    }
}
