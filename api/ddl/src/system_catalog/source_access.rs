//! Guards source text and comments: who can read them, and what a migration can conclude from them.

use std::sync::{Arc, PoisonError};

use aerodb_sql::redaction::{RedactedValues, redact_literals};
use aerodb_sql::system::SourceAccess;
use aerodb_sql::{SqlError, SqlResult, SqlValue, sqlstate};

use super::approximate_text::ApproximateText;
use super::snapshot::CatalogSnapshot;
use super::texts::PrintedText;
use crate::syntax::cursor::{advise, refuse};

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

/// Removes everything that can be a secret from a value of the source column `column`.
pub(super) fn redact_value(column: &str, value: &SqlValue) -> SqlValue {
    match value {
        SqlValue::Text(_) if column == COMMENT_COLUMN => SqlValue::text("?"),
        SqlValue::Text(sql) => SqlValue::text(redact_literals(sql, RedactedValues::Strings)),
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

impl CatalogSnapshot {
    /// Tells the planner that a query has read `text` from `column`.
    pub(super) fn observe_text(&self, column: &str, text: &Arc<ApproximateText>) {
        let Some(scanned) = &self.scanned_texts else { return };
        let mut scanned = scanned.lock().unwrap_or_else(PoisonError::into_inner);
        text.merge_into(scanned.entry(column.to_owned()).or_default());
    }

    /// `text`, which is approximate if the running query has read it as such.
    pub(super) fn recall_text(&self, text: &str) -> PrintedText {
        let added_names = self.scanned_texts.as_ref().and_then(|scanned| {
            let scanned = scanned.lock().unwrap_or_else(PoisonError::into_inner);
            scanned.values().find_map(|texts| Some(texts.get(text)?.added_names.clone()))
        });
        PrintedText { text: text.to_owned(), added_names }
    }

    /// Fails in the planner, which cannot follow approximate text through the body of a function.
    pub(super) fn check_untraced_read(&self, subject: &str) -> SqlResult<()> {
        if !self.is_in_planner() {
            return Ok(());
        }
        let what = format!(
            "a function in a migration that reads {subject}, which PostgreSQL prints differently,"
        );
        Err(refuse(&what, "Read it in a DO block, or select the object by its name."))
    }
}
