//! Records the *late reads* of a statement: those of the queries that begin after a `pg_sleep`.
//!
//! A statement runs on one snapshot, and its connection waits afterwards. Under `READ COMMITTED`,
//! its result is right only if no commit during that wait changes what a late read has seen.
//! Whatever the connection cannot validate in this way, such as a busy lock, is refused.

use std::collections::BTreeMap;

use crate::base::{ErrorCause, SqlError, SqlResult, sqlstate};
use crate::catalog::{SqlTable, TableField};
use crate::plan::host::{ScanCondition, ScanOperator, ScanRequest, ScanTest};
use crate::run::SqlSession;
use crate::run::connection::ConnectionSettings;
use crate::value::SqlValue;
use crate::value::wire::{pack_rows, unpack_rows};

/// The size of one statement's records. Further reads count as reads of their whole table.
const LATE_READ_BYTES_MAX: usize = 4 << 20;
/// The operators of recorded tests, which are encoded as positions in this list.
const OPERATORS: [ScanOperator; 10] = [
    ScanOperator::Equal,
    ScanOperator::NotEqual,
    ScanOperator::Less,
    ScanOperator::LessOrEqual,
    ScanOperator::Greater,
    ScanOperator::GreaterOrEqual,
    ScanOperator::In,
    ScanOperator::IsNull,
    ScanOperator::IsNotNull,
    ScanOperator::Like,
];

/// At least the data that a late read depends on.
#[derive(Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LateRead {
    /// The ID of the table, or `None` for the system catalog.
    pub table: Option<u32>,
    /// The key of the row, if only one was read.
    pub key: Option<String>,
    /// The tests that the rows pass, for [`LateRead::unpack_tests`].
    pub tests: Vec<u8>,
    /// Whether each column was read. Empty if any write of a row matters.
    pub columns: Vec<bool>,
    /// Whether the table's policies can have applied.
    pub has_policies: bool,
}

impl LateRead {
    /// Decodes [`Self::tests`] for a table whose columns are `fields`.
    pub fn unpack_tests<'f>(
        packed: &[u8],
        fields: &'f [TableField],
    ) -> SqlResult<Vec<ScanCondition<'f>>> {
        Ok(unpack_rows(packed)?.iter().filter_map(|row| decode_test(row, fields)).collect())
    }

    fn count_bytes(&self) -> usize {
        let key_bytes = self.key.as_ref().map_or(0, String::len);
        size_of::<Self>() + key_bytes + self.tests.len() + self.columns.len()
    }
}

/// Encodes a test of a plain column. Omitting other conditions only widens the read.
fn encode_test(condition: &ScanCondition<'_>) -> Option<Vec<SqlValue>> {
    let ScanCondition::Test(test) = condition else { return None };
    let TableField::Column(column) = test.field else { return None };
    if !test.functions.is_empty() {
        return None;
    }
    let operator = OPERATORS.iter().position(|it| *it == test.operator)?;
    Some(vec![SqlValue::Int(*column as i64), SqlValue::Int(operator as i64), test.value.clone()])
}

fn decode_test<'f>(row: &[SqlValue], fields: &'f [TableField]) -> Option<ScanCondition<'f>> {
    let [SqlValue::Int(column), SqlValue::Int(operator), value] = row else { return None };
    Some(ScanCondition::Test(ScanTest {
        field: fields.get(*column as usize)?,
        functions: &[],
        operator: *OPERATORS.get(*operator as usize)?,
        value: value.clone(),
    }))
}

/// The value of [`LateRead::columns`] for a scan.
fn list_read_columns(request: &ScanRequest<'_>) -> Vec<bool> {
    if request.search.is_some() {
        return Vec::new();
    }
    let mut columns = request.columns.unwrap_or_default().to_vec();
    for (column, _) in request.order.iter().flat_map(|order| &order.keys) {
        if let Some(is_read) = columns.get_mut(*column) {
            *is_read = true;
        }
    }
    columns
}

/// The late reads of the running statement.
#[derive(Default)]
pub(crate) struct LateReadLog {
    /// The total of the sleeps before the running query would have taken its snapshot.
    pub(crate) slept_micros: i64,
    /// Each read with its greatest `slept_micros`.
    reads: BTreeMap<LateRead, i64>,
    bytes: usize,
}

impl LateReadLog {
    /// Records a read of the system catalog, if it is late.
    pub(crate) fn record_catalog(&mut self) {
        if self.slept_micros > 0 {
            self.insert(LateRead::default());
        }
    }

    /// Records a read of the row `key`, if it is late.
    pub(crate) fn record_row(&mut self, table: &SqlTable, key: &str) {
        if self.slept_micros > 0 && !table.is_temporary {
            let table = Some(table.definition.id);
            self.insert(LateRead { table, key: Some(key.to_owned()), ..LateRead::default() });
        }
    }

    fn insert(&mut self, mut read: LateRead) {
        if !self.reads.contains_key(&read) {
            self.bytes += read.count_bytes();
            if self.bytes > LATE_READ_BYTES_MAX {
                read.key = None;
                read.tests = Vec::new();
                read.columns = Vec::new();
            }
        }
        let latest = self.reads.entry(read).or_default();
        *latest = self.slept_micros.max(*latest);
    }
}

/// Whether `error` violates a constraint that another transaction's commit could satisfy.
fn is_row_conflict(error: &SqlError) -> bool {
    error.cause != ErrorCause::Raised
        && matches!(
            error.code,
            sqlstate::UNIQUE_VIOLATION
                | sqlstate::EXCLUSION_VIOLATION
                | sqlstate::FOREIGN_KEY_VIOLATION
                | sqlstate::RESTRICT_VIOLATION
        )
}

/// Whether the values that a statement has read can be the reason for `error`.
fn can_depend_on_values(error: &SqlError) -> bool {
    error.cause == ErrorCause::Raised
        || matches!(
            error.code.class(),
            sqlstate::CARDINALITY_VIOLATION
                | sqlstate::DATA_EXCEPTION
                | sqlstate::INTEGRITY_CONSTRAINT_VIOLATION
                | sqlstate::PLPGSQL_ERROR
        )
}

impl SqlSession<'_> {
    /// Refuses `action` if it follows a sleep, because it would see the state before that sleep.
    pub(crate) fn refuse_after_sleep(&self, action: &str) -> SqlResult<()> {
        if self.connection.is_some_and(|connection| connection.sleep_micros > 0) {
            refuse!(
                format!("{action} after pg_sleep in the same statement"),
                "Poll from the client, and call pg_sleep in a statement of its own."
            );
        }
        Ok(())
    }

    /// Fails if `error` is a constraint violation that could have ended during a sleep.
    pub(crate) fn refuse_late_conflict(&self, error: &SqlError) -> SqlResult<()> {
        if is_row_conflict(error) {
            self.refuse_after_sleep("a constraint violation")?;
        }
        Ok(())
    }

    /// Replaces a statement's error if a commit during its sleeps could have prevented it. A failed
    /// statement does not wait, so nothing validates its late reads.
    pub fn replace_late_error(&self, error: SqlError) -> SqlError {
        if !error.is_local() {
            return error;
        }
        let checked = if self.can_miss_commits() && can_depend_on_values(&error) {
            self.refuse_after_sleep("raising an error that follows a read")
        } else {
            self.refuse_late_conflict(&error)
        };
        let Err(mut refusal) = checked else { return error };
        let code = error.code.as_str();
        refusal.detail = Some(format!("Without waiting, it failed with {code}: {}", error.message));
        refusal
    }

    /// Whether there are late reads that would each have taken a new snapshot.
    fn can_miss_commits(&self) -> bool {
        let settings = ConnectionSettings(self.settings.clone());
        let isolation = settings.get("transaction_isolation");
        !self.late_reads.reads.is_empty()
            && !matches!(isolation, Some("repeatable read" | "serializable"))
    }

    /// Records the scan of a stored table, if it is late.
    pub(crate) fn record_late_scan(&mut self, request: &ScanRequest<'_>) {
        if self.late_reads.slept_micros == 0 || request.cursor.is_some() {
            return;
        }
        let rows: Vec<_> = request.conditions.iter().filter_map(encode_test).collect();
        let mut tests = Vec::new();
        pack_rows(&rows, &mut tests);
        let has_policies = !self.has_owner_rights();
        // Policies can read any column.
        let columns = if has_policies { Vec::new() } else { list_read_columns(request) };
        let table = Some(request.table.definition.id);
        self.late_reads.insert(LateRead { table, key: None, tests, columns, has_policies });
    }

    /// Removes the late reads, each with the microseconds of sleep before it.
    pub fn take_late_reads(&mut self) -> BTreeMap<LateRead, i64> {
        std::mem::take(&mut self.late_reads).reads
    }

    /// The revision that the transaction reads, or 0 for a host that only reads.
    pub fn find_snapshot_revision(&self) -> u64 {
        self.host.snapshot_revision()
    }
}
