//! Validates the JSON Schema in the body of `POST` and `PATCH /admin/collections`.

use bytes::Bytes;

use super::{Error, InputErrorKind};
use crate::base::limits::Limits;
use crate::catalog::schema::{self, SCHEMA_BYTES_MAX};
use crate::document::json::{self, Value};

/// Validates a schema, and returns its stored form, which is canonical JSON.
///
/// # Errors
/// If it is invalid, or longer than [`SCHEMA_BYTES_MAX`].
pub fn schema(bytes: &[u8], limits: &Limits) -> Result<Bytes, Error> {
    let value = json::parse(bytes, &super::json_limits(limits)).map_err(|error| {
        Error::new(InputErrorKind::Malformed, error.code(), "/schema", error.to_string())
    })?;
    let Value::Object(_) = value else {
        return Err(Error::new(
            InputErrorKind::Malformed,
            "invalid_schema",
            "/schema",
            "a schema must be a JSON object",
        ));
    };
    let json = value.to_bytes();
    if json.len() > SCHEMA_BYTES_MAX {
        let message = format!(
            "the schema is {} bytes, which exceeds the limit of {SCHEMA_BYTES_MAX}",
            json.len()
        );
        return Err(Error::new(InputErrorKind::TooLarge, "schema_too_large", "/schema", message));
    }
    schema::check(&json).map_err(|malformed| {
        Error::new(
            InputErrorKind::Malformed,
            "invalid_schema",
            format!("/schema{}", malformed.path),
            malformed.message,
        )
    })?;
    Ok(json.into())
}
