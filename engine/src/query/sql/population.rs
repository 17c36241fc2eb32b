//! Tracks whether each materialized view is populated, in a document of the system collection
//! `_sql`.

use aerodb_sql::SqlError;
use aerodb_sql::base::sqlstate;

use super::{ScanError, ScanSource};
use crate::catalog::sql::errors::with_hint;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::{MappedTable, SQL_COLLECTION};
use crate::document::json::Value;

const POPULATED: &str = "populated";

/// The ID of a view's record. It has no dot, so it cannot collide with the ID of a sequence.
fn name_record(view: u32) -> String {
    format!("view-{view}")
}

/// The ID and the fields of the record for the view with the collection ID `view`.
pub(crate) fn describe_record(view: u32, is_populated: bool) -> (String, Vec<u8>) {
    (
        name_record(view),
        Value::Object(vec![(POPULATED.to_owned(), Value::Bool(is_populated))]).to_bytes(),
    )
}

/// Whether the view is populated, or `None` if it was never refreshed.
pub(crate) fn is_populated(source: &dyn ScanSource, view: u32) -> Result<Option<bool>, ScanError> {
    let Some(records) = source.catalog().get(SQL_COLLECTION) else { return Ok(None) };
    let Some(body) = source.read_document(records.id, &name_record(view))? else { return Ok(None) };
    Ok(Some(parse_document(&body)?.get(POPULATED) == Some(&Value::Bool(true))))
}

/// Fails if `table` is a materialized view `WITH NO DATA`.
pub(super) fn check_populated(
    source: &dyn ScanSource,
    table: &MappedTable,
) -> Result<(), ScanError> {
    if table.is_materialized() && is_populated(source, table.id())? == Some(false) {
        let name = &table.table.definition.name;
        let message = format!("materialized view \"{name}\" has not been populated");
        return Err(with_hint(
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message),
            "Use REFRESH MATERIALIZED VIEW.",
        )
        .into());
    }
    Ok(())
}
