//! The [`SqlHost`] trait, through which the interpreter reads and writes data, and its argument
//! types.
//!
//! The host that executes writes on the leader implements the write methods. A read-only host keeps
//! their default implementations, so a write fails with SQLSTATE `25006`.

mod cursors;
pub(crate) mod locks;
mod scans;
mod services;

use std::sync::Arc;

pub(crate) use self::cursors::EarlyAccesses;
pub use self::cursors::{AccessCounts, AccessedObject, RetainedSnapshot, RowVisibility};
pub use self::locks::{AdvisoryKey, LockCall, LockMode, LockPolicy, LockScope, RowVersion};
pub use self::scans::{
    ScanCondition, ScanCursor, ScanFunction, ScanOperator, ScanOrder, ScanPage, ScanPath,
    ScanRequest, ScanSearch, ScanTest, SearchKind, TableSample,
};
pub use self::services::{
    ChannelMessage, CronChange, CronJobKey, HttpRequest, NewJob, SecretChange,
};
use crate::base::{SqlError, SqlMeter, SqlResult, sqlstate};
use crate::catalog::SqlTable;
use crate::value::{JsonValue, SqlValue};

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

/// A kind of write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RowOperation {
    /// `INSERT`.
    Insert,
    /// `UPDATE`.
    Update,
    /// `DELETE`.
    Delete,
}

impl RowOperation {
    /// The operation that replaces the row `old` with `new`.
    pub fn classify<Old, New>(old: Option<Old>, new: Option<New>) -> Self {
        match (old, new) {
            (None, _) => Self::Insert,
            (_, None) => Self::Delete,
            _ => Self::Update,
        }
    }
}

/// A column, or a field of a schemaless collection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TableField {
    /// A declared column, by position.
    Column(usize),
    /// A top-level field that is not declared. Its values are [`SqlValue::Json`].
    Undeclared(String),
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

/// A write that a foreign key requires. The interpreter performs it, so that triggers fire.
#[derive(Debug)]
pub struct CascadeAction {
    /// The referencing table.
    pub table: Arc<SqlTable>,
    /// The referencing row, as it is now. If there is none, only statement triggers fire.
    pub row: Option<StoredRow>,
    /// New values by field, where `None` is the default. Without a list, the row is deleted.
    pub assignments: Option<Vec<(TableField, Option<SqlValue>)>>,
}

/// What `SELECT` reads from a sequence.
#[derive(Clone, Copy, Debug)]
pub struct SequenceRow {
    /// The latest value, or the next one unless `is_called`.
    pub last_value: i64,
    /// Whether `last_value` has been used.
    pub is_called: bool,
}

/// The revision at which a transaction commits.
#[derive(Clone, Copy, Debug)]
pub enum WriteRevision {
    /// No other write can come first.
    Final(u64),
    /// It holds only if no other write commits first.
    Expected(u64),
}

fn read_only() -> SqlError {
    error!(sqlstate::READ_ONLY_SQL_TRANSACTION, "cannot write in a read-only transaction")
}

/// The data and context of one call. A scan sees the call's writes before its statement.
///
/// The host enforces policies, unique indexes and foreign keys. It charges its own work to the
/// meter, and marks failures that SQL must not catch as [`crate::ErrorKind::Host`].
pub trait SqlHost {
    /// The time of the transaction, in microseconds since 1970.
    fn now_micros(&self) -> i64;

    /// The value of `clock_timestamp()` once a session has worked for about `elapsed_micros`. A
    /// host that writes returns a later time from every call, even in another session.
    fn advance_clock(&mut self, elapsed_micros: i64) -> i64 {
        self.now_micros() + elapsed_micros
    }

    /// A monotonic clock, by which `clock_timestamp()` advances. Without one, it follows the work.
    fn read_clock(&self) -> Option<std::time::Instant> {
        None
    }

    /// Whether the unique or exclusion constraint `name` of `table` is `DEFERRABLE`.
    fn is_constraint_deferrable(&self, _table: &SqlTable, _name: &str) -> bool {
        false
    }

    /// Whether the unique or exclusion constraint `name` of `table` is currently deferred.
    fn is_constraint_deferred(&self, _table: &SqlTable, _name: &str) -> bool {
        false
    }

    /// Whether `SET CONSTRAINTS` has deferred the constraint `name`, if it has named it.
    fn find_constraint_mode(&self, _name: &str) -> Option<bool> {
        None
    }

    /// Whether a cast can read the clock for a word such as `today`.
    fn allows_relative_times(&self) -> bool {
        true
    }

    /// The value of `txid_current()`, which no two transactions share.
    fn identify_transaction(&mut self) -> SqlResult<i64> {
        refuse!("the ID of the transaction in this context", "Read it in a query or a function.")
    }

    /// Fills `bytes` from a secret seed. The results are used as tokens.
    fn fill_random(&mut self, bytes: &mut [u8]);

    /// The caller, which stays the same inside `security definer` functions.
    fn caller(&self) -> &SqlCaller;

    /// Fails if the caller, such as a scoped key, must not call `security definer` functions. It is
    /// not called for triggers.
    fn authorize_definer(&self) -> SqlResult<()>;

    /// Fails with `42501` unless the running code has the privileges for these fields. It is called
    /// before each statement, because scans return whole rows.
    fn authorize_fields(&self, uses: &[FieldUse]) -> SqlResult<()>;

    /// Whether the running code has the privileges of `service_role`, and not the owner's rights
    /// that the service key has in scripts.
    fn is_service_request(&self) -> bool {
        false
    }

    /// Turns policies off while code runs with the owner's rights (`security definer`), or back on.
    fn set_definer(&mut self, is_definer: bool);

    /// The custom role whose privileges and policies replace the caller's, because one of its
    /// `security definer` functions is running. [`Self::set_definer`] takes precedence.
    fn function_owner(&self) -> Option<&str> {
        None
    }

    /// The grantees whose privileges apply, for a function's owner or a role that no client has.
    fn list_role_grantees(&self) -> Option<&[String]> {
        None
    }

    /// Changes [`Self::function_owner`].
    fn set_function_owner(&mut self, _role: Option<&str>) -> SqlResult<()> {
        refuse!(
            "calling a security definer function of a custom role while definitions are planned",
            "Call it in a separate statement."
        )
    }

    /// Called with the table when an outermost trigger function starts, and with `None` when it
    /// ends. In between, [`Self::caller`] may return a different caller.
    fn set_outer_trigger(&mut self, _table: Option<&SqlTable>) {}

    /// Says whether a volatile function is running, which sees the writes of the statement that
    /// calls it. Returns the previous value.
    fn set_volatile(&mut self, _is_volatile: bool) -> bool {
        false
    }

    /// The number of committed rows of the table `id`, or `None` if that is unknown.
    fn count_committed_rows(&self, _id: u32) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    /// The bytes of the stored rows of the table `id`.
    fn measure_table(&self, _id: u32) -> SqlResult<u64> {
        refuse!("the size of a table here", "Read it in a query that writes nothing.")
    }

    /// About how many rows a scan for `request` would examine under the caller's policies, or
    /// `None` if that is unknown or the scan would be refused. Counting can stop at `rows_max`.
    fn estimate_rows(
        &mut self,
        _request: &ScanRequest<'_>,
        _rows_max: usize,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        Ok(None)
    }

    /// Draws about `rows_wanted` rows for the planner, or returns `None` if the host has no
    /// statistics. It must not run the functions of policies.
    fn sample_rows(
        &mut self,
        _request: &ScanRequest<'_>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<TableSample>> {
        Ok(None)
    }

    /// Whether an index serves this search. Otherwise the interpreter examines every row.
    fn can_search(&self, _table: &SqlTable, _search: &ScanSearch<'_>) -> bool {
        false
    }

    /// Reads rows that the policies allow. Calls [`SqlMeter::report_path`] before it reads, and
    /// [`SqlMeter::count_read`] for each row examined.
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage>;

    /// Compiles a JSON Schema, and charges for it.
    fn compile_json_schema(
        &self,
        _source: &str,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn CompiledJsonSchema>> {
        refuse!("validating a JSON Schema in this context", "Do it in a query or a function.")
    }

    /// The system catalog for the definitions that the call runs with.
    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn crate::catalog::system::SystemCatalog>> {
        refuse!("reading the system catalog in this context", "Read it in a query or a function.")
    }

    /// Whether the running code never uses `pg_sequences.last_value`. A host without sequence
    /// values can then still run `SELECT *` on that view.
    fn ignores_last_values(&self) -> bool {
        false
    }

    /// Fails with `reason` if the call must not see a definition that PostgreSQL prints
    /// differently, because a migration could branch on that text.
    fn accept_inexact_definition(&mut self, _reason: &SqlError) -> SqlResult<()> {
        Ok(())
    }

    /// Whether the caller can read redacted definitions without having the owner's rights.
    fn can_list_definitions(&self) -> bool {
        false
    }

    /// Where to record scans, joins and sorts, if the call is being explained.
    fn profile(&mut self) -> Option<&mut crate::base::QueryProfile> {
        None
    }

    /// Fails if the request was cancelled or its deadline has passed. It is called periodically.
    fn check_interrupt(&self) -> SqlResult<()> {
        Ok(())
    }

    /// The value of `current_setting(name)`, such as `request.headers`.
    fn read_setting(&self, _name: &str) -> Option<String> {
        None
    }

    /// Reports a change of the session's time zone, on which policies can depend.
    fn set_zone(&mut self, _zone: &crate::value::SessionZone) {}

    /// Fails if the request cannot set the custom parameter `name`.
    fn authorize_setting(&mut self, _name: &str) -> SqlResult<()> {
        Ok(())
    }

    /// The version of the row `key` that the statement's scans see, if the host can tell.
    fn read_scanned_version(
        &mut self,
        _table: &SqlTable,
        _key: &str,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>> {
        Ok(None)
    }

    /// The revision that identifies the transaction's rows, before and after its commit.
    fn assign_xmin(&mut self) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    /// The revision of the transaction's writes, if it can write. All its calls have one result.
    fn predict_revision(&mut self) -> Option<WriteRevision> {
        None
    }

    /// Switches to the role and JWT claims of `caller`. `None` restores the original caller.
    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        if caller.is_some() {
            refuse!("setting the role in this context", "Set it in a statement of its own.");
        }
        Ok(())
    }

    /// Receives the message of `RAISE NOTICE` and the other levels that do not fail.
    fn report_notice(&mut self, _level: &str, _message: &str) {}

    /// Runs a statement other than a query or write, such as DDL. It comes from `EXECUTE` or from a
    /// `DO` block in a migration.
    fn apply_definition(&mut self, source: &str) -> SqlResult<()> {
        let verb = source.split_whitespace().next().unwrap_or_default().to_uppercase();
        refuse!(format!("EXECUTE of {verb} in a function"), "Run the statement in a migration.")
    }

    /// Runs an expression, query or write for [`crate::SqlSession::run_delegated`]. A write
    /// without `RETURNING` has no columns.
    fn run_block_query(
        &mut self,
        _query: &crate::run::program::dynamic::BlockQuery<'_>,
    ) -> SqlResult<crate::run::QueryResult> {
        refuse!("a DO block with definitions", "Run it in a migration.")
    }

    /// Which triggers writes fire.
    fn trigger_mode(&self) -> crate::catalog::TriggerMode {
        crate::catalog::TriggerMode::Origin
    }

    /// Deletes all rows of `table`, without triggers or foreign key checks. The caller must also
    /// truncate the tables of [`Self::list_truncated_with`].
    fn truncate(&mut self, _table: &SqlTable, _meter: &mut SqlMeter) -> SqlResult<()> {
        Err(read_only())
    }

    /// The tables whose foreign keys reference `table`, or `None` if it cannot be truncated.
    fn list_truncated_with(&self, _table: &SqlTable) -> Option<Vec<Arc<SqlTable>>> {
        None
    }

    /// Receives a new row with its defaults, before its BEFORE triggers. Fails with `42501` if the
    /// caller cannot insert into the table at all. Fills in an ID that the host assigns. The row
    /// is `None` if the statement gives its serial key a value, even `NULL`.
    fn prepare_insert(
        &mut self,
        _table: &SqlTable,
        _values: Option<&mut [SqlValue]>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Ok(())
    }

    /// Announces that the running statement has several parts that write, such as CTEs.
    fn expect_several_writers(&mut self) {}

    /// Announces that the rows with these keys are about to be updated or deleted.
    fn prefetch_rows(&mut self, _table: &SqlTable, _keys: Vec<&str>) -> SqlResult<()> {
        Ok(())
    }

    /// The row with this key, regardless of policies.
    fn read_row(&mut self, _table: &SqlTable, _key: &str) -> SqlResult<Option<StoredRow>> {
        Err(read_only())
    }

    /// The row that `values` collides with in the table's unique index at position `index`,
    /// regardless of policies.
    fn find_conflict(
        &mut self,
        _table: &SqlTable,
        _index: usize,
        _values: &[SqlValue],
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        Err(read_only())
    }

    /// Fails with `42501` unless the policies let the caller read and change this existing row.
    /// `ON CONFLICT DO UPDATE` and `MERGE` ask before they compute its new values.
    fn authorize_conflict(
        &mut self,
        _table: &SqlTable,
        _operation: RowOperation,
        _row: &StoredRow,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(read_only())
    }

    /// Fails with `42501` unless the policies allow the new row, including the changes of BEFORE
    /// triggers. If `is_returned` is set, the caller must also be allowed to read the row.
    fn authorize_write(
        &mut self,
        _table: &SqlTable,
        _old: Option<&StoredRow>,
        _values: &[SqlValue],
        _is_returned: bool,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(read_only())
    }

    /// Inserts (no `old`), updates or deletes (no `new`) a row. An update can change the primary
    /// key. A duplicate primary key may fail here, before [`Self::check_constraints`]. The host
    /// overwrites values in `new` with their stored form.
    fn write_row(
        &mut self,
        _table: &SqlTable,
        _old: Option<&StoredRow>,
        _new: Option<&mut [SqlValue]>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Err(read_only())
    }

    /// Begins a query or a write, inside any that is running. Its scans and policies see the data
    /// as it is now.
    fn begin_statement(&mut self) {}

    /// Whether a statement has begun and not ended.
    fn is_in_statement(&self) -> bool {
        false
    }

    /// Ends the innermost statement, after its AFTER triggers or its failure.
    fn end_statement(&mut self) {}

    /// The current position in the sequence of writes. Statements nest through triggers and
    /// functions, and each runs cascades and constraint checks only for the writes since its mark.
    fn mark_writes(&self) -> usize {
        0
    }

    /// Enforces the keys of the statement's `writes`, until a foreign key requires an action such
    /// as a cascading delete. Each action is returned once.
    fn next_cascade(
        &mut self,
        _writes: std::ops::Range<usize>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<CascadeAction>> {
        Ok(None)
    }

    /// Runs the remaining checks of unique (`23505`) and foreign keys (`23503`) for the writes
    /// since `mark`, after the last AFTER trigger.
    fn check_constraints(&mut self, _mark: usize, _meter: &mut SqlMeter) -> SqlResult<()> {
        Ok(())
    }

    /// Defers the constraints `names`, or all deferrable ones if there are none. Making them
    /// immediate runs their pending checks.
    fn set_constraints(
        &mut self,
        _names: &[String],
        _is_deferred: bool,
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        Ok(())
    }

    /// Whether the last refresh of a materialized view had data. `None` before the first.
    fn is_populated(&mut self, _view: &SqlTable) -> SqlResult<Option<bool>> {
        Ok(None)
    }

    /// Records whether a materialized view can be read.
    fn set_populated(&mut self, _view: &SqlTable, _is_populated: bool) -> SqlResult<()> {
        Ok(())
    }

    /// Takes, probes or releases a lock, and returns whether that succeeded. In order to wait, the
    /// host ends the call and runs it again. A host that only reads a snapshot needs no locks.
    fn lock(&mut self, _call: LockCall<'_>) -> SqlResult<bool> {
        Ok(true)
    }

    /// The version of the row `key`. `None` if it does not exist, or cannot change.
    fn read_row_version(
        &mut self,
        _table: &SqlTable,
        _key: &str,
        _visibility: RowVisibility,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<RowVersion>> {
        Ok(None)
    }

    /// The latest visible commit, or 0 if the transaction never sees later ones.
    fn snapshot_revision(&self) -> u64 {
        0
    }

    /// Keeps the snapshot of the running statement for a cursor.
    fn retain_snapshot(&self) -> RetainedSnapshot {
        RetainedSnapshot::default()
    }

    /// Makes the statement that has just begun read `snapshot`. It must not write.
    fn rewind_statement(
        &mut self,
        _snapshot: &RetainedSnapshot,
        _visibility: RowVisibility,
    ) -> SqlResult<()> {
        Ok(())
    }

    /// Whether another transaction has changed a primary key of `table` after a snapshot.
    fn has_key_changes(&self, _table: &SqlTable, _since: &RetainedSnapshot) -> SqlResult<bool> {
        Ok(false)
    }

    /// The transaction's accesses since the first call, except the scans of rewound statements.
    fn count_accesses(&mut self) -> AccessCounts {
        AccessCounts::default()
    }

    /// Whether the transaction stays open after this call, concurrently with other writes.
    fn is_interactive(&self) -> bool {
        false
    }

    /// Where the queued triggers of a streaming call overflow. Otherwise they count as memory.
    fn find_spool(&self) -> Option<crate::value::SpoolTarget<'_>> {
        None
    }

    /// Names the constraint whose trigger is about to search its table for a conflicting row.
    /// `None` follows the search.
    fn set_searched_constraint(&mut self, _name: Option<&str>) {}

    /// Opens a savepoint inside the current one.
    fn open_savepoint(&mut self) {}

    /// Closes the innermost savepoint. Unless it `is_kept`, its writes and requests are undone.
    fn close_savepoint(&mut self, _is_kept: bool) {}

    /// Fails if the sequence `schema.name` is outside the scope of the caller's key. `operation` is
    /// an insert for `nextval`, and an update for `setval`. It is not called in triggers.
    fn authorize_sequence(&mut self, _name: &str, _operation: RowOperation) -> SqlResult<()> {
        Ok(())
    }

    /// Advances the sequence `schema.name`, or sets it to the value and the `is_called` flag of
    /// `setval`. Savepoints do not undo this.
    fn advance_sequence(&mut self, _name: &str, _restart: Option<(i64, bool)>) -> SqlResult<i64> {
        Err(read_only())
    }

    /// Reads the sequence `schema.name`. The interpreter has checked the privilege.
    fn read_sequence(&mut self, name: &str) -> SqlResult<SequenceRow> {
        Err(error!(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "sequence \"{name}\" cannot be read in a policy or definition"
        )
        .restricted())
    }

    /// Changes a scheduled job, and returns its ID. The interpreter has checked the privilege.
    fn change_cron_job(
        &mut self,
        _change: &CronChange<'_>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<i64> {
        Err(read_only())
    }

    /// Encrypts and stores a secret, and returns its ID. The interpreter has checked the privilege.
    fn store_secret(
        &mut self,
        _change: SecretChange<'_>,
        _meter: &mut SqlMeter,
    ) -> SqlResult<SqlValue> {
        Err(read_only())
    }

    /// Stores a delayed job. The interpreter has checked the privilege.
    fn schedule_job(&mut self, _job: NewJob<'_>, _meter: &mut SqlMeter) -> SqlResult<()> {
        Err(read_only())
    }

    /// Deletes a delayed job that has not started, and returns whether there was one.
    fn cancel_job(&mut self, _target: &str, _key: &str, _meter: &mut SqlMeter) -> SqlResult<bool> {
        Err(read_only())
    }

    /// Queues a notification, which listeners receive after the commit. Returns whether that has
    /// written a row. The default discards it.
    fn send_notification(&mut self, _channel: &str, _payload: &str) -> SqlResult<bool> {
        Ok(false)
    }

    /// Queues a message, to be broadcast after the commit.
    fn enqueue_broadcast(&mut self, _message: &ChannelMessage<'_>) -> SqlResult<()> {
        Err(read_only())
    }

    /// Puts a request into the outbox, to be sent after the commit, and returns its id.
    fn enqueue_request(&mut self, _request: HttpRequest) -> SqlResult<i64> {
        Err(read_only())
    }
}

/// The result of [`SqlHost::compile_json_schema`].
pub trait CompiledJsonSchema: Send + Sync {
    /// Its approximate memory.
    fn count_bytes(&self) -> usize;

    /// Whether `json` is valid under the schema.
    fn accepts(&self, json: &str, meter: &mut SqlMeter) -> SqlResult<bool>;
}
