//! The [`SqlHost`] trait, through which the interpreter reads and writes data, and its argument
//! types.
//!
//! `SqlHost` combines several *capabilities*. Each is a trait without default methods, such as
//! [`WriteHost`]. A host either implements the whole trait, or implements an empty marker trait,
//! such as [`WithoutWrites`], which provides a fallback for hosts without that capability.

mod catalog;
mod cursors;
mod definitions;
mod key_filter;
pub(crate) mod locks;
mod roles;
mod scans;
mod sequences;
mod services;
mod session;
mod statements;
mod statistics;
mod system;
mod transactions;
mod writes;

use std::sync::Arc;

pub use self::catalog::{CatalogHost, CompiledJsonSchema, WithoutCatalog};
pub(crate) use self::cursors::EarlyAccesses;
pub use self::cursors::{
    AccessCounts, AccessedObject, CursorHost, RetainedSnapshot, RowVisibility, WithoutCursors,
};
pub use self::definitions::{BlockQuery, DefinitionHost, WithoutDefinitions};
pub use self::key_filter::KeyFilter;
pub use self::locks::{AdvisoryKey, LockCall, LockHost, LockScope, RowVersion, WithoutLocks};
pub use self::roles::{RoleHost, WithoutRoles};
pub use self::scans::{
    ScanCondition, ScanCursor, ScanHost, ScanOperator, ScanOrder, ScanPage, ScanRequest,
    ScanSearch, ScanTest, SearchKind, TableSample,
};
pub use self::sequences::{SequenceHost, SequenceRow, WithoutSequences};
pub use self::services::{
    ChannelMessage, CronChange, CronJobKey, HttpRequest, NewJob, SecretChange, ServiceHost,
    WithoutServices,
};
pub use self::session::{SessionHost, WithoutSession};
pub use self::statements::{CascadeAction, StatementHost, WithoutStatements};
pub use self::statistics::{StatisticsHost, WithoutStatistics};
pub use self::system::{SystemCatalog, SystemContext};
pub use self::transactions::{TransactionHost, WithoutTransactions, WriteRevision};
pub use self::writes::{WithoutWrites, WriteHost};
use crate::base::SqlResult;
use crate::catalog::{SqlTable, TableField};
use crate::syntax::keywords::RowOperation;
use crate::value::{JsonValue, RowType, SqlValue};

/// The identity of the request's caller.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SqlCaller {
    /// The role that grants apply to, such as `anon`. Grants to `authenticated` also apply to
    /// every caller with a `sub` claim, except `anon`.
    pub role: String,
    /// The claims of the caller's JWT, if there is one.
    pub claims: Option<JsonValue>,
    /// Whether the caller can execute every function, regardless of grants.
    pub is_owner: bool,
}

/// The fields of a table that a statement reads or assigns.
#[derive(Debug)]
pub struct FieldUse {
    /// The table.
    pub table: Arc<SqlTable>,
    /// The write that assigns the fields, or `None` if they are read.
    pub write: Option<RowOperation>,
    /// The fields. [`crate::UNDECLARED_FIELDS`] stands for all undeclared ones.
    pub fields: Vec<TableField>,
}

/// A row and its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRow {
    /// The id of its document.
    pub key: Arc<str>,
    /// One value for each field of [`SqlTable::row_type`], of that field's type.
    pub values: Vec<SqlValue>,
}

/// The data and context of one call.
///
/// The host enforces policies, unique indexes and foreign keys. It charges its own work to the
/// meter, and marks failures that SQL must not catch as [`crate::ErrorKind::Host`].
pub trait SqlHost:
    ScanHost
    + StatisticsHost
    + RoleHost
    + SessionHost
    + CatalogHost
    + DefinitionHost
    + WriteHost
    + StatementHost
    + TransactionHost
    + CursorHost
    + LockHost
    + SequenceHost
    + ServiceHost
{
    /// The time of the transaction, in microseconds since 1970.
    fn now_micros(&self) -> i64;

    /// Whether a cast can read the clock for a word such as `today`.
    fn allows_relative_times(&self) -> bool;

    /// Provides the temporary files of operators, if the call's limits let them spill.
    fn find_spill_disk(&self) -> Option<Arc<dyn crate::base::spool::SpoolDisk>>;

    /// Fills `bytes` with random data. The seed must be secret, because SQL code uses the results
    /// as tokens.
    fn fill_random(&mut self, bytes: &mut [u8]);

    /// The caller, which stays the same inside `security definer` functions.
    fn caller(&self) -> &SqlCaller;

    /// Fails if the caller, such as a scoped key, must not call `security definer` functions. It is
    /// not called for triggers.
    fn authorize_definer(&self) -> SqlResult<()>;

    /// Fails with `42501` unless the running code has the privileges for these fields. It is called
    /// before each statement, because scans return whole rows.
    fn authorize_fields(&self, uses: &[FieldUse]) -> SqlResult<()>;

    /// Turns policies off while code runs with the owner's rights (`security definer`), or back on.
    fn set_definer(&mut self, is_definer: bool);

    /// Receives the message of `RAISE NOTICE` and the other levels that do not fail.
    fn report_notice(&mut self, level: &str, message: &str);

    /// Opens a savepoint inside the current one.
    fn open_savepoint(&mut self);

    /// Closes the innermost savepoint. If `is_kept` is false, its writes and requests are undone.
    fn close_savepoint(&mut self, is_kept: bool);
}

/// The rows that a statement returned.
#[derive(Clone, Debug)]
pub struct QueryResult {
    /// The columns.
    pub row_type: Arc<RowType>,
    /// The rows.
    pub rows: Vec<Vec<SqlValue>>,
    /// How many rows were selected or written.
    pub row_count: u64,
}
