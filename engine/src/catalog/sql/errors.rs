//! Converts between SQL errors and refusals, which are the engine's error responses to commands.

use aerodb_proto::{Refusal, SqlFailure};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorCause, ErrorKind, SourcePosition, SqlError, SqlState};

/// The code of a refusal that SQL raised.
pub const SQL_ERROR: &str = "sql_error";

/// The maximum size of each string in a [`SqlFailure`]. Messages can quote values of any size.
const FAILURE_TEXT_BYTES_MAX: usize = 4 << 10;

/// Truncates `text` to at most `bytes_max` bytes, adding an ellipsis if it was cut.
pub(crate) fn truncate_text(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text.to_owned();
    }
    let end = (0..=bytes_max).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
    format!("{}…", &text[..end])
}

/// An error with a hint that says what to do.
pub(crate) fn with_hint(mut error: SqlError, hint: &str) -> SqlError {
    error.hint = Some(hint.to_owned());
    error
}

/// An unsupported-feature error, which exception blocks cannot catch.
pub(crate) fn unsupported(message: impl Into<String>, hint: &str) -> SqlError {
    with_hint(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message), hint)
        .with_kind(ErrorKind::Unsupported)
}

/// The wire form of an error.
pub fn to_failure(error: &SqlError) -> SqlFailure {
    let shorten = |text: &str| truncate_text(text, FAILURE_TEXT_BYTES_MAX);
    let optional = |text: &Option<String>| text.as_deref().map(shorten).unwrap_or_default();
    let position = error.position.unwrap_or_default();
    let names = error.object_names.iter().map(|(kind, name)| ((*kind).to_owned(), shorten(name)));
    SqlFailure {
        sqlstate: match error.cause {
            ErrorCause::UnexpectedRowCount(code) => code.to_owned(),
            _ => error.code.to_string(),
        },
        message: shorten(&error.message),
        detail: optional(&error.detail),
        hint: optional(&error.hint),
        constraint: optional(&error.constraint),
        line: position.line,
        column: position.column,
        is_constraint_declared: error.constraint.is_some() && error.cause != ErrorCause::Raised,
        audited_collections: Vec::new(),
        may_quote_secret: false,
        is_restricted: matches!(error.kind, ErrorKind::Restricted | ErrorKind::Unsupported),
        is_oversized_value: error.is_oversized_value(),
        notices: Vec::new(),
        connection_state: None,
        object_names: names.collect(),
        message_template: shorten(&error.message_template),
    }
}

/// The refusal of a command or read that failed with `error`.
pub fn to_refusal(error: &SqlError) -> Refusal {
    let failure = to_failure(error);
    Refusal {
        code: SQL_ERROR.to_owned(),
        detail: failure.message.clone(),
        sql: Some(Box::new(failure)),
        ..Refusal::default()
    }
}

/// Converts a refusal to a SQL error. Exception blocks can catch errors caused by data or
/// privileges, but not those that depend on limits or on the state of the cluster.
pub fn from_refusal(refusal: &Refusal) -> SqlError {
    if let Some(failure) = &refusal.sql {
        let optional = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        let mut error = SqlError::new(SqlState::decode(&failure.sqlstate), &*failure.message)
            .with_template(failure.message_template.clone());
        error.detail = optional(&failure.detail);
        error.hint = optional(&failure.hint);
        error.constraint = optional(&failure.constraint);
        for kind in ["schema", "table", "column", "datatype", "routine"] {
            error.object_names.extend(failure.object_names.get(kind).map(|it| (kind, it.clone())));
        }
        if error.constraint.is_some() && !failure.is_constraint_declared {
            error.cause = ErrorCause::Raised;
        }
        let position = SourcePosition { line: failure.line, column: failure.column };
        error.position = Some(position).filter(|position| position.line > 0);
        return error.restricted_if(failure.is_restricted);
    }
    let (sqlstate, kind) = match refusal.code.as_str() {
        "unique_violation" | "already_exists" => (sqlstate::UNIQUE_VIOLATION, ErrorKind::Ordinary),
        "reference_violation" => (sqlstate::FOREIGN_KEY_VIOLATION, ErrorKind::Ordinary),
        "schema_violation" => (sqlstate::CHECK_VIOLATION, ErrorKind::Ordinary),
        "forbidden" | "policy_violation" => (sqlstate::INSUFFICIENT_PRIVILEGE, ErrorKind::Ordinary),
        "invalid_id" | "invalid_field_name" | "reserved_field" => {
            (sqlstate::INVALID_PARAMETER_VALUE, ErrorKind::Ordinary)
        }
        "collection_not_found" => (sqlstate::UNDEFINED_TABLE, ErrorKind::Ordinary),
        "quota_exceeded" => (sqlstate::DISK_FULL, ErrorKind::Limit),
        "restoring" => (sqlstate::OBJECT_IN_USE, ErrorKind::Limit),
        "document_too_large"
        | "index_entry_too_large"
        | "nesting_too_deep"
        | "query_too_expensive"
        | "too_large" => (sqlstate::PROGRAM_LIMIT_EXCEEDED, ErrorKind::Limit),
        _ => (sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, ErrorKind::Limit),
    };
    SqlError::new(sqlstate, &*refusal.detail).with_kind(kind)
}

pub(crate) fn refuse_object_write() -> SqlError {
    unsupported("SQL cannot change storage.objects", "Use the storage API at /storage/v1.")
}

/// The error for an insert or update of `auth.sessions`.
pub(crate) fn refuse_session_write() -> SqlError {
    unsupported("SQL cannot insert or update auth.sessions", "Use the auth API at /auth/v1.")
}
