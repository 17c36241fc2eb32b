//! Prepares a connection's definition for planning in a time zone other than UTC.

use aerodb_sql::{SessionZone, SqlResult};

use super::stored_state::StoredState;
use super::{StoredCatalog, plan_statements, run_guarded};
use crate::commands::script::classify_script;

/// Rewrites one statement so that it means in UTC what it means in the zone of `stored`.
/// Fails if it has too many local times.
pub(crate) fn resolve_local_times(stored: &StoredCatalog, text: &str) -> SqlResult<String> {
    if !stored.zone.changes_input() {
        return Ok(text.to_owned());
    }
    let resolved = run_guarded(|| {
        let mut reader = StoredState::load(stored)?.start_reader();
        reader.origin = Some(0);
        Ok(reader.resolve_local_times(text)?)
    });
    resolved.map_err(|failure| failure.error)
}

/// Whether `text` adds a column in which existing rows get another value than they would in UTC.
pub fn adds_local_value(stored: &StoredCatalog, text: &str) -> bool {
    if !stored.zone.changes_input() {
        return false;
    }
    let list_changes = |catalog: &StoredCatalog| {
        let statements = classify_script(text).ok()?;
        let plan = plan_statements(catalog, &statements).ok()?;
        Some(plan.collections.into_iter().map(|change| change.columns).collect::<Vec<_>>())
    };
    let in_utc = StoredCatalog { zone: SessionZone::default(), ..stored.clone() };
    list_changes(stored) != list_changes(&in_utc)
}
