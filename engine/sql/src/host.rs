//! The [`SqlHost`] trait, through which the interpreter reads and writes data, and its argument
//! types.
//!
//! The host that executes writes on the leader implements the write methods. A read-only host keeps
//! their default implementations, so a write fails with SQLSTATE `25006`.

use std::sync::Arc;

use aerodb_search::text::TextSearch;

use crate::{
    JsonValue, SortDirection, SqlError, SqlMeter, SqlResult, SqlTable, SqlValue, sqlstate,
};

/// The identity of the request's caller.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SqlCaller {
    /// The role that grants apply to, such as `anon`. Grants to `authenticated` also apply to
    /// every caller with a `sub` claim.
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

/// The operator of a [`ScanTest`], with its SQL meaning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanOperator {
    /// `=`. A boolean column alone, or under `NOT`, is compared with `true` or `false`.
    Equal,
    /// `<>`.
    NotEqual,
    /// `<`.
    Less,
    /// `<=`.
    LessOrEqual,
    /// `>`.
    Greater,
    /// `>=`.
    GreaterOrEqual,
    /// Equal to an element of an array.
    In,
    /// `IS NULL`.
    IsNull,
    /// `IS NOT NULL`.
    IsNotNull,
    /// `@>` between arrays. The value can be empty or have `NULL` elements.
    Contains,
    /// `&&` between arrays.
    Overlaps,
    /// `LIKE`, with the backslash as the escape character.
    Like,
    /// `ILIKE`, or `LIKE` on `citext`.
    ILike,
}

/// A function of a text column that an index can have as its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScanFunction {
    /// `lower`.
    Lower,
    /// `upper`.
    Upper,
    /// `btrim` with one argument.
    Trim,
}

impl ScanFunction {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Lower => "lower",
            Self::Upper => "upper",
            Self::Trim => "trim",
        }
    }
}

/// A test of one field.
#[derive(Clone, Debug)]
pub struct ScanTest<'a> {
    /// The left operand.
    pub field: &'a TableField,
    /// The functions that are applied to the field, innermost first.
    pub functions: &'a [ScanFunction],
    /// The operator.
    pub operator: ScanOperator,
    /// The right operand, which is `NULL` only for `IS [NOT] NULL`. It has the left operand's
    /// representation, or is a `bytea` that the bytes of a text column are compared with. Patterns
    /// and the results of `functions` are `text`, also for a `citext` column.
    pub value: SqlValue,
}

/// A condition that every wanted row meets.
#[derive(Clone, Debug)]
pub enum ScanCondition<'a> {
    /// The test is true.
    Test(ScanTest<'a>),
    /// `OR`: all conditions of some branch hold. It has at least two branches, and none is empty.
    AnyOf(Vec<Vec<ScanCondition<'a>>>),
}

impl<'a> ScanCondition<'a> {
    /// `field = value`.
    pub fn equal(field: &'a TableField, value: SqlValue) -> Self {
        Self::Test(ScanTest { field, functions: &[], operator: ScanOperator::Equal, value })
    }

    /// The size of its values.
    pub fn count_bytes(&self) -> usize {
        match self {
            Self::Test(test) => SqlValue::count_bytes(std::slice::from_ref(&test.value)),
            Self::AnyOf(branches) => branches.iter().flatten().map(Self::count_bytes).sum(),
        }
    }
}

/// An order that would save a sort, or a part of it.
#[derive(Clone, Debug)]
pub struct ScanOrder {
    /// The text columns among `keys` that sort by their bytes instead of linguistically.
    pub encoded_columns: Vec<usize>,
    /// The columns to order by.
    pub keys: Vec<(usize, SortDirection)>,
}

/// How a scan finds its rows, for `EXPLAIN` and for the error of an exceeded limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPath {
    /// The kind of access, such as `index scan` or `full scan`.
    pub access: &'static str,
    /// The names of the indexes that it reads.
    pub index: Option<String>,
}

/// A search in one field, which a text or vector index may serve.
#[derive(Debug)]
pub struct ScanSearch<'a> {
    /// The field.
    pub field: &'a TableField,
    /// What is searched for.
    pub kind: SearchKind,
}

/// What a [`ScanSearch`] asks for.
#[derive(Debug)]
pub enum SearchKind {
    /// At least the rows that match.
    Text(TextSearch),
    /// The rows that have a vector, nearest first. The order can be approximate.
    Nearest {
        /// `cosine`, `euclidean` or `product`.
        distance: &'static str,
        /// The vector to compare with.
        vector: Arc<[f32]>,
    },
}

/// The host's opaque state of an unfinished scan, including its access path. It can be used once.
pub type ScanCursor = std::rc::Rc<dyn std::any::Any>;

/// A request for one page of a table's rows.
#[derive(Debug)]
pub struct ScanRequest<'a> {
    /// The table.
    pub table: &'a SqlTable,
    /// The write that the rows are read for, whose policies apply too. `FOR UPDATE` is an update.
    pub purpose: Option<RowOperation>,
    /// The write reads none of the table's columns, so it needs no permission to select the rows.
    pub is_blind_write: bool,
    /// Conditions to narrow the scan with. The host can ignore any; the interpreter checks them.
    pub conditions: &'a [ScanCondition<'a>],
    /// The preferred order. The host reports in [`ScanPage::ordered_keys`] how many of its keys the
    /// scan satisfies.
    pub order: Option<&'a ScanOrder>,
    /// The required search. It is set only if [`SqlHost::can_search`] accepted it.
    pub search: Option<&'a ScanSearch<'a>>,
    /// For each field of the row type, whether it is read. The others can have any value.
    /// `None` asks for whole rows.
    pub columns: Option<&'a [bool]>,
    /// The number of rows after which the scan is likely to stop, provided that it has `order`.
    pub limit: Option<usize>,
    /// How many rows to put into this page. The page can have more or fewer.
    pub rows_wanted: usize,
    /// [`ScanPage::next`] of the previous page.
    pub cursor: Option<ScanCursor>,
    /// Used rows of the previous page, whose memory the host can take for this one. Their values
    /// are arbitrary.
    pub spare_rows: std::cell::RefCell<Vec<StoredRow>>,
}

/// The size of a table, and rows from all over it.
#[derive(Debug, Default)]
pub struct TableSample {
    /// About how many rows the table has.
    pub table_rows: usize,
    /// How many rows were drawn, including those that policies hide.
    pub drawn_rows: usize,
    /// The drawn rows that the caller can read.
    pub rows: Vec<Vec<SqlValue>>,
}

impl TableSample {
    /// How many adjacent rows a host can draw together.
    pub const RUN_ROWS: usize = 4;
}

impl<'a> ScanRequest<'a> {
    /// A request for the first page of whole rows, in any order.
    pub fn new(table: &'a SqlTable, conditions: &'a [ScanCondition<'a>]) -> Self {
        Self {
            table,
            purpose: None,
            is_blind_write: false,
            conditions,
            order: None,
            search: None,
            columns: None,
            limit: None,
            rows_wanted: crate::limits::PAGE_ROWS_MAX,
            cursor: None,
            spare_rows: Default::default(),
        }
    }
}

/// Rows of a scan.
#[derive(Debug, Default)]
pub struct ScanPage {
    /// The rows.
    pub rows: Vec<StoredRow>,
    /// Where the scan continues, unless it is complete.
    pub next: Option<ScanCursor>,
    /// How many leading keys of the requested order the whole scan is sorted by, with SQL's
    /// comparison of values and nulls. Only the first page's value counts.
    pub ordered_keys: usize,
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

/// A request of `net.http_post` or a database webhook.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpRequest {
    /// The method.
    pub method: String,
    /// The URL. The host must apply the private-network guard.
    pub url: String,
    /// Query parameters, as an object.
    pub parameters: JsonValue,
    /// Headers, as an object.
    pub headers: JsonValue,
    /// The body.
    pub body: JsonValue,
    /// How long to wait for a response.
    pub timeout_ms: i64,
}

/// A message of `realtime.send`.
#[derive(Clone, Debug)]
pub struct ChannelMessage<'a> {
    /// The name of the channel.
    pub topic: &'a str,
    /// The name of the event.
    pub event: &'a str,
    /// The content.
    pub payload: JsonValue,
    /// Whether it goes to the private channel with this name.
    pub is_private: bool,
}

/// A delayed job of `jobs.schedule`.
#[derive(Clone, Debug)]
pub struct NewJob<'a> {
    /// The function or webhook that it invokes.
    pub target: &'a str,
    /// Identifies it among the pending jobs of the target.
    pub key: &'a str,
    /// The body that the target receives, as JSON text.
    pub payload: String,
    /// When it is due, in milliseconds since 1970. The time can be in the past.
    pub due_ms: u64,
    /// Whether it overwrites a pending job with its key. Otherwise that job is kept.
    pub replaces: bool,
}

/// Identifies a scheduled job.
#[derive(Clone, Copy, Debug)]
pub enum CronJobKey<'a> {
    /// Its `jobid`.
    Id(i64),
    /// Its `jobname`.
    Name(&'a str),
}

/// A call of a function in the schema `cron`.
#[derive(Clone, Copy, Debug)]
pub enum CronChange<'a> {
    /// Creates a job, or changes the one with this name.
    Schedule {
        /// The name, if it has one.
        name: Option<&'a str>,
        /// When it runs.
        schedule: &'a str,
        /// The SQL that it runs.
        command: &'a str,
    },
    /// Changes the parts of a job that are given.
    Alter {
        /// The job.
        id: i64,
        /// When it runs.
        schedule: Option<&'a str>,
        /// The SQL that it runs.
        command: Option<&'a str>,
        /// Whether it runs.
        is_active: Option<bool>,
    },
    /// Removes a job.
    Unschedule(CronJobKey<'a>),
}

/// A call of `vault.create_secret` or `vault.update_secret`. An update keeps the absent parts.
pub struct SecretChange<'a> {
    /// The secret to update, or `None` to create one.
    pub id: Option<String>,
    /// The plaintext.
    pub value: Option<&'a str>,
    /// The unique name.
    pub name: Option<&'a str>,
    /// The description.
    pub description: Option<&'a str>,
}

/// What `SELECT` reads from a sequence.
#[derive(Clone, Copy, Debug)]
pub struct SequenceRow {
    /// The latest value, or the next one unless `is_called`.
    pub last_value: i64,
    /// Whether `last_value` has been used.
    pub is_called: bool,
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

    /// Whether `SET CONSTRAINTS` has deferred the constraint `name`, if it has named it.
    fn find_constraint_mode(&self, _name: &str) -> Option<bool> {
        None
    }

    /// Whether a cast can read the clock for a word such as `today`.
    fn allows_relative_times(&self) -> bool {
        true
    }

    /// The value of `txid_current()`, which no two committed transactions share.
    fn identify_transaction(&self) -> SqlResult<i64> {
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
    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn crate::system::SystemCatalog>> {
        refuse!("reading the system catalog in this context", "Read it in a query or a function.")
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
    fn profile(&mut self) -> Option<&mut crate::QueryProfile> {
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

    /// Fails if the request cannot set the custom parameter `name`.
    fn authorize_setting(&mut self, _name: &str) -> SqlResult<()> {
        Ok(())
    }

    /// The revision that last wrote a row which a scan has returned.
    fn read_revision(
        &mut self,
        _table: &SqlTable,
        _key: &str,
        _meter: &mut SqlMeter,
    ) -> SqlResult<Option<u64>> {
        refuse!("xmin in this context", "Keep a version in a column.")
    }

    /// Switches to the caller with these JWT claims. `None` restores the original caller.
    fn assume_caller(&mut self, claims: Option<&str>) -> SqlResult<()> {
        if claims.is_some() {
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
    fn run_block_query(&mut self, _query: &crate::BlockQuery<'_>) -> SqlResult<crate::QueryResult> {
        refuse!("a DO block with definitions", "Run it in a migration.")
    }

    /// Whether writes fire no triggers, as when a migration rewrites a table.
    fn skips_triggers(&self) -> bool {
        false
    }

    /// Changes [`Self::skips_triggers`], for `TRUNCATE`.
    fn set_skips_triggers(&mut self, _skips_triggers: bool) {}

    /// The tables whose foreign keys reference `table`, or `None` if it cannot be truncated.
    fn list_truncated_with(&self, _table: &SqlTable) -> Option<Vec<Arc<SqlTable>>> {
        None
    }

    /// Receives a new row with its defaults, before its BEFORE triggers. Fails with `42501` if the
    /// caller cannot insert into the table at all. Fills in an ID that the host assigns.
    fn prepare_insert(
        &mut self,
        _table: &SqlTable,
        _values: &mut [SqlValue],
        _meter: &mut SqlMeter,
    ) -> SqlResult<()> {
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
    fn lock(&mut self, _call: crate::LockCall<'_>) -> SqlResult<bool> {
        Ok(true)
    }

    /// Whether the transaction stays open after this call, concurrently with other writes.
    fn is_interactive(&self) -> bool {
        false
    }

    /// Names the constraint whose trigger is about to search its table for a conflicting row.
    /// `None` follows the search.
    fn set_searched_constraint(&mut self, _name: Option<&str>) {}

    /// Opens a savepoint inside the current one.
    fn open_savepoint(&mut self) {}

    /// Closes the innermost savepoint. Unless it `is_kept`, its writes and requests are undone.
    fn close_savepoint(&mut self, _is_kept: bool) {}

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
        ))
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
    /// written a row. The default discards it, because a policy is evaluated unpredictably often.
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
