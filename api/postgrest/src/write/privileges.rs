//! The privileges that PostgreSQL requires for the statement that PostgREST would run.

use aerodb_engine::credential::AccessOperation;

use crate::request::{ConflictResolution, RequestPreferences, RowFormat};

/// Those that a write needs beside the one for `action`.
pub(super) fn list_other_privileges(
    action: AccessOperation,
    preferences: RequestPreferences,
) -> &'static [AccessOperation] {
    let returns_rows =
        preferences.returns_rows || matches!(preferences.form, RowFormat::Object { .. });
    match (action, preferences.resolution) {
        (AccessOperation::Insert, Some(ConflictResolution::Merge)) => {
            &[AccessOperation::Select, AccessOperation::Update]
        }
        (AccessOperation::Insert, None) if !returns_rows => &[],
        _ => &[AccessOperation::Select],
    }
}
