//! Decides who can read source text and comments, and redacts them.

use aerodb_sql::base::redaction::{RedactedValues, redact_literals};
use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::system::SourceAccess;
use aerodb_sql::{SqlError, SqlResult, SqlValue, SystemContext};

use super::printing::TextReference;
use super::snapshot::CatalogSnapshot;
use crate::syntax::cursor::advise;

/// The name of the columns that have comments.
pub(super) const COMMENT_COLUMN: &str = "description";

/// Fails unless the caller can read source text. `subject` is a column or a function.
pub(super) fn authorize_source(access: SourceAccess, subject: &str) -> SqlResult<()> {
    if access != SourceAccess::Denied {
        return Ok(());
    }
    let message = format!("permission denied for {subject}, which shows definitions or comments");
    let error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
    Err(advise(error, "Select other columns, or read it in a security definer function."))
}

/// Whether the caller can read the literals and comments of the object that `subject` identifies,
/// as an OID or a [`TextReference`].
pub(super) fn can_read_literals(
    catalog: &CatalogSnapshot,
    context: &dyn SystemContext,
    subject: &SqlValue,
) -> bool {
    match context.source_access() {
        SourceAccess::Full => true,
        SourceAccess::Denied | SourceAccess::Redacted => false,
        SourceAccess::Owned => {
            let oid = match subject {
                SqlValue::Text(text) => TextReference::parse(text).map(|it| it.object),
                other => other.as_oid(),
            };
            oid.is_some_and(|oid| catalog.is_owned_by(context.role(), oid))
        }
    }
}

/// Removes everything that can be a secret from a value of the source column `column`.
pub(super) fn redact_value(column: &str, value: &SqlValue) -> SqlValue {
    match value {
        SqlValue::Text(_) if column == COMMENT_COLUMN => SqlValue::text("?"),
        SqlValue::Text(sql) => SqlValue::text(redact_literals(sql, RedactedValues::Strings)),
        // The settings of a function (`proconfig`), each in the form `name=value`.
        SqlValue::Array(settings) => {
            let redact = |setting: &SqlValue| {
                let setting = setting.to_string();
                SqlValue::text(format!("{}=?", setting.split('=').next().unwrap_or_default()))
            };
            SqlValue::array(settings.iter().map(redact).collect())
        }
        _ => SqlValue::Null,
    }
}
