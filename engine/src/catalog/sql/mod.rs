//! Collections as SQL tables: the compiled definitions, and the conversion between documents and
//! rows.

pub(crate) mod cache;
pub(crate) mod column_differences;
mod cron_jobs;
pub(crate) mod errors;
mod filter_operands;
mod index_entries;
pub(crate) mod input;
mod logins;
pub(crate) mod migration_history;
pub(crate) mod named_types;
mod object_records;
pub(crate) mod request_use;
pub(crate) mod row_formats;
pub(crate) mod row_layout;
pub(crate) mod rows;
pub(crate) mod schema;
pub(crate) mod sequence_limits;
pub(crate) mod service_views;
mod stored_trigger;
mod system;
mod table_access;
pub(crate) mod tables;
pub(crate) mod typed_column;
pub(crate) mod user_rows;
pub(crate) mod vault;

use crate::document::input::SystemCollection;
pub(crate) use cache::{CompiledSchema, SchemaCache};
pub use column_differences::{ColumnDifference, ColumnDifferenceKind, compare_columns};
pub use cron_jobs::{CRON_JOBS, CRON_JOBS_MAX, CRON_RUNS, CronJob, JobSchedule};
pub use errors::{SQL_ERROR, from_refusal, to_failure, to_refusal};
pub use migration_history::{MIGRATION_LEDGER_ID, MIGRATIONS};
pub(crate) use object_records::ObjectRecords;
pub use row_layout::{DEFINITIONS_DIFFER, RowLayout};
pub use schema::{DefinitionProblem, SchemaChange, SqlSchema};
pub use stored_trigger::StoredTrigger;
pub use system::{CatalogProvider, CatalogSources, install_catalog_provider};
pub use tables::{MappedTable, TableKind, list_key_columns};
pub use typed_column::{TypedColumn, translate_like};
pub(crate) use user_rows::{
    increment_session_epoch, read_identities, refuse_operator, write_identities,
};
pub use vault::{VAULT_SECRETS, require_vault_key};

/// The role of the triggers that the auth service fires.
pub const AUTH_SERVICE_ROLE: &str = "supabase_auth_admin";

/// The system collection whose record holds the SQL settings, and whose documents hold the last
/// value of each sequence and the state of each materialized view.
pub const SQL_COLLECTION: &str = "_sql";

/// The column that holds converted values while a column's type changes in batches. Its nulls are
/// not stored, so moving a value out of it leaves no field behind.
pub const CONVERTED_COLUMN: &str = "aerodb_converted";

/// While a transaction changes a column's type, this last column has the former type and the same
/// field. Rows are read through it, and written through the retyped column.
pub const FORMER_COLUMN: &str = "aerodb_former_value";

/// The schema and name of the generated function that has the policies of `realtime.messages`. It
/// takes a topic, an extension and `select` or `insert`, and returns whether they allow that.
pub const CHANNEL_POLICY_FUNCTION: (&str, &str) = ("pg_constraints", "allows_channel");

/// Likewise for `storage.buckets`. It takes an array of buckets as JSON, and returns the IDs of
/// those that the select policies admit.
pub const BUCKET_POLICY_FUNCTION: (&str, &str) = ("pg_constraints", "filter_buckets");

/// The notifications of `NOTIFY`, which listeners read from its change feed. The first `LISTEN`
/// creates it.
pub const SQL_NOTIFICATIONS: SystemCollection = SystemCollection {
    name: "_sql_notifications",
    indexes: &[r#"{"name":"expiry","fields":["sent_at"],"ttl_seconds":10}"#],
    history_seconds: 360,
};

/// The system collection of the HTTP requests and broadcasts that SQL has queued.
pub(crate) const OUTBOX_COLLECTION: &str = "_sql_outbox";

/// Whether the system collection `name` has messages that are delivered after their commit.
pub(crate) fn stores_messages(name: &str) -> bool {
    [OUTBOX_COLLECTION, SQL_NOTIFICATIONS.name].contains(&name)
}

/// The system collection that `storage.objects` shows.
pub const OBJECTS_COLLECTION: &str = "_objects";
/// The system collection that `storage.buckets` shows.
pub const BUCKETS_COLLECTION: &str = "_buckets";

/// The declaration of [`SQL_COLLECTION`].
pub fn sql_collection() -> aerodb_proto::SystemCollection {
    aerodb_proto::SystemCollection { name: SQL_COLLECTION.to_owned(), ..Default::default() }
}
