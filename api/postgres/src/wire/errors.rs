//! The failures of a connection, and their messages.

use aerodb_proto as proto;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlState};
use pgwire::messages::response::{ErrorResponse, NoticeResponse};

pub(crate) type ConnectionResult<T> = Result<T, ConnectionError>;

#[derive(Debug)]
pub(crate) enum ConnectionError {
    /// The statement fails, and the connection stays open.
    Statement(SqlError),
    /// The connection closes after the client has been told why.
    Fatal(SqlError),
    /// The client has left.
    Disconnected,
}

impl From<SqlError> for ConnectionError {
    fn from(error: SqlError) -> Self {
        Self::Statement(error)
    }
}

impl From<std::io::Error> for ConnectionError {
    fn from(_: std::io::Error) -> Self {
        Self::Disconnected
    }
}

pub(crate) fn report_violation(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::PROTOCOL_VIOLATION, message)
}

/// Builds the required fields of an error or notice: the localized severity (`S`), the untranslated
/// severity (`V`), the SQLSTATE (`C`) and the message (`M`).
fn build_fields(severity: &str, code: SqlState, message: &str) -> Vec<(u8, String)> {
    let fields = [(b'S', severity), (b'V', severity), (b'C', code.as_str()), (b'M', message)];
    fields.into_iter().map(build_field).collect()
}

/// Builds one field. Null characters, which documents can contain, are replaced because they would
/// terminate it.
fn build_field((tag, text): (u8, &str)) -> (u8, String) {
    (tag, text.replace('\0', "\u{fffd}"))
}

/// Builds an `ErrorResponse`, whose fields the protocol identifies by one-letter tags. `position`
/// is the character of the query at which the error occurred, counted from 1.
pub(crate) fn build_error(
    severity: &str,
    error: &SqlError,
    position: Option<usize>,
) -> ErrorResponse {
    let mut fields = build_fields(severity, error.code, &error.message);
    let position = position.map(|position| position.to_string());
    let optional =
        [(b'D', &error.detail), (b'H', &error.hint), (b'P', &position), (b'n', &error.constraint)];
    for (tag, text) in optional {
        fields.extend(text.as_deref().map(|text| build_field((tag, text))));
    }
    for (kind, name) in &error.object_names {
        let tag = match *kind {
            "schema" => b's',
            "table" => b't',
            "column" => b'c',
            "datatype" => b'd',
            "routine" => b'R',
            _ => continue,
        };
        fields.push(build_field((tag, name.as_str())));
    }
    ErrorResponse::new(fields)
}

pub(crate) fn build_notice(notice: &proto::SqlNotice) -> NoticeResponse {
    let severity = notice.level.to_ascii_uppercase();
    let code =
        if severity == "WARNING" { sqlstate::WARNING } else { sqlstate::SUCCESSFUL_COMPLETION };
    NoticeResponse::new(build_fields(&severity, code, &notice.message))
}
