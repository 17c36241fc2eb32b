//! `EXPLAIN`: reports how a query read each table. Access paths are chosen at run time, so even
//! plain `EXPLAIN` executes the query.

use std::cell::RefCell;

use aerodb_proto::{SqlResultColumn, SqlResultSet};
use aerodb_sql::{OperatorWork, ProfileEntry, QueryProfile, SqlResult, SqlValue};

use super::execute::{READ_RESULT_BYTES_MAX, SqlOutput};
use super::render::ResultWriter;
use crate::catalog::credential::Principal;

/// The names and types of the columns of `EXPLAIN ANALYZE`.
const COLUMNS: [(&str, &str); 7] = [
    ("table", "text"),
    ("access", "text"),
    ("index", "text"),
    ("scans", "bigint"),
    ("rows_read", "bigint"),
    ("rows_returned", "bigint"),
    ("steps", "bigint"),
];
/// The leading [`COLUMNS`] that are returned without `ANALYZE`.
const PLAN_COLUMNS: usize = 3;

/// Options for an administrator to explain statements or run them as another user. Inspected
/// statements cannot write.
#[derive(Clone, Debug, Default)]
pub struct SqlInspection {
    /// The principal to impersonate.
    pub assumed: Option<Principal>,
    /// Replaces the results with a report of the scans.
    pub explain: Option<ExplainMode>,
    /// The advisory locks that the statements cannot get.
    pub held_locks: super::HeldAdvisoryLocks,
    /// Without it, the statements see the sequence values that their snapshot stores.
    pub sequences: Option<std::sync::Arc<dyn super::SequenceSource>>,
}

impl SqlInspection {
    /// Whether the statements are explained, or run as another user.
    pub fn is_active(&self) -> bool {
        self.assumed.is_some() || self.explain.is_some()
    }
}

/// What `EXPLAIN` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainMode {
    /// How each table is read.
    Plan,
    /// The plan, plus counts of scans, rows and work units.
    Analyze,
}

impl ExplainMode {
    /// The names and types of the report's columns.
    pub fn list_columns(self) -> &'static [(&'static str, &'static str)] {
        if self == Self::Analyze { &COLUMNS } else { &COLUMNS[..PLAN_COLUMNS] }
    }
}

/// A row of the report.
struct ReportRow {
    table: Option<String>,
    access: &'static str,
    index: Option<String>,
    work: OperatorWork,
}

impl ReportRow {
    fn from_entry(entry: &ProfileEntry) -> Self {
        let table = entry.table.as_ref().map(|table| table.qualified_name());
        Self { table, access: entry.path.access, index: entry.path.index.clone(), work: entry.work }
    }

    fn into_values(self, has_units: bool) -> Vec<SqlValue> {
        let OperatorWork { runs, rows_read, rows_returned, units } = self.work;
        let names = [self.table, Some(self.access.to_owned()), self.index];
        let counts = [Some(runs), Some(rows_read), Some(rows_returned), has_units.then_some(units)];
        let counts = counts.map(|count| count.map(|count| SqlValue::Int(count.cast_signed())));
        let names = names.map(|name| name.map(SqlValue::text));
        names.into_iter().chain(counts).map(Option::unwrap_or_default).collect()
    }
}

thread_local! {
    /// The reads that policies have made while a [`ScanReport`] exists. This is thread-local
    /// because they happen deep inside filter evaluation, which has no reference to the query.
    static POLICY_LOOKUPS: RefCell<Option<Vec<ReportRow>>> = const { RefCell::new(None) };
}

/// Records a read for a policy, if a query is being explained. `describe` returns the table, the
/// index and the work.
pub(crate) fn record_policy_lookup(
    describe: impl FnOnce() -> (String, Option<String>, OperatorWork),
) {
    POLICY_LOOKUPS.with_borrow_mut(|rows| {
        let Some(rows) = rows else { return };
        let (table, index, work) = describe();
        let table = Some(table);
        match rows.iter_mut().find(|row| row.table == table && row.index == index) {
            Some(row) => row.work += work,
            None => rows.push(ReportRow { table, access: "policy lookup", index, work }),
        }
    });
}

/// The work of one query.
pub(crate) struct ScanReport {
    mode: ExplainMode,
    pub(crate) profile: QueryProfile,
}

impl Drop for ScanReport {
    fn drop(&mut self) {
        POLICY_LOOKUPS.set(None);
    }
}

impl ScanReport {
    pub(crate) fn new(mode: ExplainMode) -> Self {
        POLICY_LOOKUPS.set(Some(Vec::new()));
        Self { mode, profile: QueryProfile::default() }
    }

    /// Replaces the results of a query that succeeded with the report.
    pub(crate) fn replace_results(self, output: SqlOutput) -> SqlOutput {
        let result = output.result.and_then(|results| {
            let row_count = results.iter().map(|result| result.row_count).sum();
            Ok(vec![self.render_rows(row_count, output.units)?])
        });
        SqlOutput { result, ..output }
    }

    fn render_rows(self, rows_returned: u64, units: u64) -> SqlResult<SqlResultSet> {
        let width = self.mode.list_columns().len();
        let (mut rows, mut total) = (Vec::new(), OperatorWork::default());
        for scan in &self.profile.scans {
            total += scan.work;
            rows.push(ReportRow::from_entry(scan).into_values(true));
        }
        if self.mode == ExplainMode::Analyze {
            let lookups = POLICY_LOOKUPS.take().into_iter().flatten();
            let operators = self.profile.operators.iter().map(ReportRow::from_entry);
            rows.extend(lookups.chain(operators).map(|row| row.into_values(false)));
            let work = OperatorWork { rows_returned, units, ..total };
            rows.push(
                ReportRow { table: None, access: "total", index: None, work }.into_values(true),
            );
        }
        rows.iter_mut().for_each(|row| row.truncate(width));
        let mut writer = ResultWriter::new(READ_RESULT_BYTES_MAX);
        let rows_as_arrays = rows.iter().map(|row| SqlValue::array(row.clone()));
        writer.write_value(&SqlValue::array(rows_as_arrays.collect()))?;
        let columns = COLUMNS[..width].iter().map(|(name, sql_type)| SqlResultColumn {
            name: (*name).to_owned(),
            sql_type: (*sql_type).to_owned(),
        });
        Ok(SqlResultSet {
            columns: columns.collect(),
            json: writer.take_json()?.into(),
            row_count: rows.len() as u64,
            ..SqlResultSet::default()
        })
    }
}
