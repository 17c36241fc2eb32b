//! Runs SQL over collections: privileges, scans and results for the interpreter (`aerodb-sql`).
//! `docs/design/sql.md` describes the design.
//!
//! The host that writes is in `decide/sql`, and the one that only reads is in `view/sql.rs`.

mod access;
mod advisory_locks;
mod connection;
mod execute;
mod explain;
mod field_privileges;
mod missing_grants;
mod narrowing;
mod notifications;
pub(crate) mod population;
mod random;
mod render;
mod result_parts;
mod row_forms;
mod scan;
pub(crate) mod sequences;
mod service_privileges;
mod table_segments;
#[cfg(test)]
mod tests;
mod trace;

pub use crate::document::filter::comparison::{ColumnComparison, JsonStep};
pub use access::{
    affects_no_rows, authorize_definer, check_privilege, check_write_support, describe_caller,
    is_delete_unread,
};
pub(crate) use access::{assume_role, check_available, decide_access};
pub use advisory_locks::{AdvisoryLockUse, HeldAdvisoryLocks};
pub(crate) use advisory_locks::{LISTED_ADVISORY_LOCKS_MAX, LISTED_LOCKS_MAX};
pub use aerodb_sql as interpreter;
pub use aerodb_sql::catalog::names::{quote_always, quote_string};
pub(crate) use connection::{ConnectionStatement, StatementMode, attach_lasting_changes};
pub use connection::{
    PreparedRead, check_columns, encode_connection_state, pack_columns, unpack_columns,
    update_connection_state,
};
pub use execute::{NoticeLog, READ_RESULT_BYTES_MAX, SqlOutput, WRITE_RESULT_BYTES_MAX};
pub(crate) use execute::{PARSE_UNITS_PER_BYTE, check_row_counts, execute, execute_with_state};
pub(crate) use explain::{ScanReport, record_policy_lookup};
pub use explain::{SqlInspection, list_explain_columns};
pub(crate) use field_privileges::authorize_fields;
pub use narrowing::is_indexable;
pub(crate) use narrowing::narrow_conditions;
pub(crate) use notifications::PendingNotifications;
pub use random::SqlRandom;
pub use render::JsonRows;
pub(crate) use result_parts::read_result_part;
pub use row_forms::{ParsedRow, RowCodec, RowForm, RowInput, parse_cell, render_json_value};
pub(crate) use scan::{
    ScanError, ScanSource, count_applied_rows, decode_row, describe_access, estimate_rows,
    sample_rows, scan_page,
};
pub use sequences::SequenceSource;
pub(crate) use service_privileges::{authorize_service_uses, check_service_scan};
pub use service_privileges::{
    check_service_id_sequence, check_service_revocation, has_service_columns,
};
pub use table_segments::encode_segment;
pub(crate) use table_segments::transfer_segment;
pub use trace::{LimitUse, SqlObserver, SqlOrigin, SqlTrace, TracedScan};
pub(crate) use trace::{run_traced, trace_page, trace_session};

pub use crate::catalog::schema::sql_functions::compile_json_schema;
pub use crate::catalog::sql::*;
pub use crate::query::view::{ConnectionRead, ReadSleeper, SqlReadContext, SqlReadOutcome};
