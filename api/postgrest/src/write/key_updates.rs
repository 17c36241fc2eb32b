//! Updates of a SQL table's single-column primary key, which give a document another ID.

use aerodb_engine::json::{self, Value};
use aerodb_engine::sql::interpreter::base::sqlstate;
use bytes::Bytes;

use super::RowWrite;
use crate::error::{RestError, RestFailure};
use crate::rows::text;
use aerodb_api_http::error::Problem;

impl RowWrite<'_> {
    /// The ID that an update to `document` assigns, if the table's key is its ID.
    pub(super) fn find_assigned_id(&self, document: &Value) -> Result<Option<String>, RestFailure> {
        let Some([column]) = self.sql_key.as_deref() else { return Ok(None) };
        if document.get("id").is_some_and(Value::is_null) {
            let message = format!(
                "null value in column \"{column}\" of relation \"{}\" violates not-null constraint",
                self.collection
            );
            return Err(RestError::new(400, sqlstate::NOT_NULL_VIOLATION.as_str(), message).into());
        }
        Ok(document.get("id").map(text))
    }

    /// Adds the assigned ID to `patch`. This follows its preparation, which refuses the ID because
    /// no other document can change it.
    pub(super) fn add_assigned_id(&self, patch: &mut Bytes) -> Result<(), Problem> {
        let Some(id) = &self.assigned_id else { return Ok(()) };
        let parsed = json::parse_row(&patch[..]).map_err(Problem::internal)?;
        let mut columns =
            parsed.get("$set").and_then(Value::as_object).unwrap_or_default().to_vec();
        columns.push(("id".to_owned(), Value::from(id.as_str())));
        let update = Value::Object(vec![("$set".to_owned(), Value::Object(columns))]);
        *patch = update.to_bytes().into();
        Ok(())
    }
}
