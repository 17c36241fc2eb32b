//! `supabase_migrations.schema_migrations`, a view of the ledger of applied migrations.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{SqlError, SqlResult, SqlValue, StoredRow};
use serde::Deserialize;

use crate::document::input::SystemCollection;

/// The ledger, and the plan and progress of the current migration.
pub const MIGRATIONS: SystemCollection =
    SystemCollection { name: "_sql_migrations", indexes: &[], history_seconds: 0 };
/// The document of [`MIGRATIONS`] that lists the applied migrations.
pub const MIGRATION_LEDGER_ID: &str = "ledger";

#[derive(Deserialize)]
struct MigrationDocument {
    id: String,
    json: String,
}

#[derive(Deserialize)]
struct LedgerEntry {
    version: String,
    name: String,
}

/// Returns a row for each migration if `body` is the ledger, and no rows for other documents. Skips
/// seeds and scripts, which have no numeric version. The `statements` column is always null.
pub(crate) fn read_history_rows(body: &[u8]) -> SqlResult<Vec<StoredRow>> {
    let malformed = |error: serde_json::Error| {
        SqlError::new(
            sqlstate::DATA_CORRUPTED,
            format!("cannot read the migration history: {error}"),
        )
    };
    let document: MigrationDocument = serde_json::from_slice(body).map_err(malformed)?;
    if document.id != MIGRATION_LEDGER_ID {
        return Ok(Vec::new());
    }
    let mut entries: Vec<LedgerEntry> = serde_json::from_str(&document.json).map_err(malformed)?;
    entries.retain(|entry| entry.version.starts_with(|it: char| it.is_ascii_digit()));
    let read_row = |LedgerEntry { version, name }| {
        let name = if name.is_empty() { SqlValue::Null } else { SqlValue::text(name) };
        let values = vec![SqlValue::text(version.as_str()), SqlValue::Null, name];
        StoredRow { key: version.into(), values }
    };
    Ok(entries.into_iter().map(read_row).collect())
}
