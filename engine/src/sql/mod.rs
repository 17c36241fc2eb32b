//! SQL over collections: what connects the interpreter (`aerodb-sql`) to the catalog and to
//! documents. `docs/design/sql.md` describes the design.
//!
//! The host that writes is in `decide/sql`, and the one that only reads is in `view/sql.rs`.

mod access;
mod cache;
mod comparison;
mod cron_jobs;
mod errors;
mod execute;
mod explain;
mod field_privileges;
mod input;
mod migration_history;
mod named_types;
mod narrowing;
mod random;
mod render;
mod row_layout;
mod rows;
mod scan;
mod schema;
mod service_views;
mod tables;
#[cfg(test)]
mod tests;
mod typed_column;
mod user_rows;
mod values;

pub use access::{
    affects_no_rows, authorize_definer, check_privilege, describe_caller, is_delete_unread,
};
pub(crate) use access::{check_available, decide_access};
pub use aerodb_sql as interpreter;
pub(crate) use cache::SchemaCache;
pub use comparison::{ColumnComparison, JsonStep, quote_string};
pub use cron_jobs::{CRON_JOBS, CRON_JOBS_MAX, CRON_RUNS, CronJob, JobSchedule};
pub use errors::{SQL_ERROR, from_refusal, to_failure, to_refusal};
pub use execute::{NoticeLog, READ_RESULT_BYTES_MAX, SqlOutput, WRITE_RESULT_BYTES_MAX, execute};
pub use explain::{ExplainMode, SqlInspection};
pub(crate) use explain::{ScanReport, record_policy_lookup};
pub(crate) use field_privileges::authorize_fields;
pub use migration_history::{MIGRATION_LEDGER_ID, MIGRATIONS};
pub use narrowing::is_indexable;
pub(crate) use narrowing::narrow_conditions;
pub use random::SqlRandom;
pub use row_layout::{DEFINITIONS_DIFFER, RowLayout};
pub(crate) use scan::{
    ScanError, ScanSource, decode_row, describe_access, estimate_rows, scan_page,
};
pub use schema::{DefinitionProblem, SqlSchema};
pub use tables::{MappedTable, TableKind};
pub use typed_column::{TypedColumn, translate_like};
pub(crate) use user_rows::{
    raise_session_epoch, read_identities, refuse_operator, write_identities,
};
pub(crate) use values::read_plain_value;

pub use crate::view::{SqlReadContext, SqlReadOutcome};

/// The system collection whose record holds the SQL definitions, and whose documents hold the last
/// value of each sequence.
pub const SQL_COLLECTION: &str = "_sql";

/// The schema and name of the generated function that has the policies of `realtime.messages`. It
/// takes a topic, an extension and `select` or `insert`, and returns whether they allow that.
pub const CHANNEL_POLICY_FUNCTION: (&str, &str) = ("pg_constraints", "allows_channel");

/// The system collection that `storage.objects` shows.
pub(crate) const OBJECTS_COLLECTION: &str = "_objects";

/// The declaration of [`SQL_COLLECTION`].
pub fn sql_collection() -> aerodb_proto::SystemCollection {
    aerodb_proto::SystemCollection { name: SQL_COLLECTION.to_owned(), ..Default::default() }
}
