//! Refuses writes that a `DO INSTEAD NOTHING` rule replaces, even if they match no row. PostgREST
//! always uses `RETURNING`, which PostgreSQL rejects for such a statement.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::sql::interpreter::RowOperation;
use aerodb_engine::sql::interpreter::base::sqlstate;

use crate::error::RestError;
use crate::request::RequestPreferences;
use aerodb_api_core::state::ApiState;

pub(super) fn check_rules(
    state: &ApiState,
    collection: &str,
    action: AccessOperation,
    preferences: RequestPreferences,
) -> Result<(), RestError> {
    let operations: &[RowOperation] = match action {
        AccessOperation::Update => &[RowOperation::Update],
        AccessOperation::Delete => &[RowOperation::Delete],
        _ if preferences.resolution.is_some() => &[RowOperation::Insert, RowOperation::Update],
        _ => &[RowOperation::Insert],
    };
    let catalog = state.catalog();
    let Some(found) = catalog.get(collection).filter(|found| found.sql_table.is_some()) else {
        return Ok(());
    };
    let schema = catalog.sql();
    let Some(mapped) = schema.table(found.id) else { return Ok(()) };
    if operations.iter().any(|operation| schema.catalog().has_rule(&mapped.table, *operation)) {
        let message = format!(
            "cannot {} rows of relation \"{collection}\", which has a DO INSTEAD NOTHING rule",
            action.name()
        );
        return Err(RestError::new(400, sqlstate::FEATURE_NOT_SUPPORTED.as_str(), message));
    }
    Ok(())
}
