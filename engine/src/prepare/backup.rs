//! Documents from a backup, which keep their timestamps.

use aerodb_proto::{BackupDocument, NewDocument};

use super::{Error, InputErrorKind, body, document};
use crate::base::limits::Limits;
use crate::base::time::{rfc3339, unix_ms};
use crate::document::json::Value;

/// Prepares a document in the form in which it was stored, for `collection`.
///
/// # Errors
/// When the document is invalid, or lacks its ID or a timestamp.
pub fn backup_document(
    collection: &str,
    bytes: &[u8],
    limits: &Limits,
) -> Result<BackupDocument, Error> {
    let limits = Limits { keeps_verbatim: true, ..limits.with_any_nested_names() };
    let value = body(bytes, &limits)?;
    if value.get("id").is_none() {
        return Err(Error::new(
            InputErrorKind::Malformed,
            "invalid_id",
            "/id",
            "the ID is missing",
        ));
    }
    let created_ms = read_timestamp(&value, "_created_at")?;
    let updated_ms = read_timestamp(&value, "_updated_at")?;
    let NewDocument { id, fields } = document(value, None, &mut String::new, &limits)?;
    let collection = collection.to_owned();
    Ok(BackupDocument { collection, id, fields, created_ms, updated_ms, pending: Vec::new() })
}

/// Accepts only the stored form, so that no timestamp is rounded.
fn read_timestamp(document: &Value, name: &str) -> Result<u64, Error> {
    let text = document.get(name).and_then(Value::as_str).unwrap_or_default();
    unix_ms(text).filter(|time_ms| rfc3339(*time_ms) == text).ok_or_else(|| {
        let message =
            format!("invalid `{name}`: expected a timestamp such as 2026-01-02T03:04:05.678Z");
        Error::invalid("invalid_parameter", format!("/{name}"), message)
    })
}
