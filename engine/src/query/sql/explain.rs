//! `EXPLAIN`: reports how a query read each table. Access paths are chosen at run time, so even
//! plain `EXPLAIN` executes the query. Of a write, it executes only the part that finds the rows.

mod json;

use std::cell::RefCell;

use aerodb_proto::{SqlResultColumn, SqlResultSet};
use aerodb_sql::{
    ExplainFormat, ExplainOptions, FullName, OperatorWork, ProfileEntry, QueryProfile, SqlResult,
    SqlValue,
};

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
/// The column of `EXPLAIN (FORMAT JSON)`.
const JSON_COLUMNS: [(&str, &str); 1] = [("QUERY PLAN", "json")];

/// Options for an administrator to explain statements or run them as another user. Inspected
/// statements cannot write.
#[derive(Clone, Debug, Default)]
pub struct SqlInspection {
    /// The principal to impersonate.
    pub assumed: Option<Principal>,
    /// Replaces the results with a report of the scans.
    pub explain: Option<ExplainOptions>,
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

/// The names and types of the columns that `EXPLAIN` returns.
pub fn list_explain_columns(options: ExplainOptions) -> &'static [(&'static str, &'static str)] {
    match options.format {
        ExplainFormat::Json => &JSON_COLUMNS,
        ExplainFormat::Text if options.is_analyzed => &COLUMNS,
        ExplainFormat::Text => &COLUMNS[..PLAN_COLUMNS],
    }
}

/// A row of the report.
struct ReportRow {
    table: Option<String>,
    /// The schema and the name of `table`, if they are known separately.
    relation: Option<FullName>,
    access: &'static str,
    index: Option<String>,
    work: OperatorWork,
    /// Whether the work units of this row are measured.
    has_units: bool,
}

impl ReportRow {
    fn new(access: &'static str, work: OperatorWork) -> Self {
        Self { table: None, relation: None, access, index: None, work, has_units: false }
    }

    fn from_entry(entry: &ProfileEntry) -> Self {
        let mut row = Self::new(entry.path.access, entry.work);
        row.index.clone_from(&entry.path.index);
        if let Some(table) = &entry.table {
            let (schema, name) = table.name_parts();
            row.table = Some(table.qualified_name());
            row.relation = Some(FullName::new(schema, name));
        }
        row
    }

    fn into_values(self) -> Vec<SqlValue> {
        let OperatorWork { runs, rows_read, rows_returned, units } = self.work;
        let units = self.has_units.then_some(units);
        let names = [self.table, Some(self.access.to_owned()), self.index];
        let counts = [Some(runs), Some(rows_read), Some(rows_returned), units];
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
            None => rows.push(ReportRow { table, index, ..ReportRow::new("policy lookup", work) }),
        }
    });
}

/// The work of one query.
pub(crate) struct ScanReport {
    options: ExplainOptions,
    pub(crate) profile: QueryProfile,
}

impl Drop for ScanReport {
    fn drop(&mut self) {
        POLICY_LOOKUPS.set(None);
    }
}

impl ScanReport {
    pub(crate) fn new(options: ExplainOptions) -> Self {
        POLICY_LOOKUPS.set(Some(Vec::new()));
        let skips_writes = !options.is_analyzed;
        Self { options, profile: QueryProfile { skips_writes, ..QueryProfile::default() } }
    }

    /// Replaces the results of a query that succeeded with the report.
    pub(crate) fn replace_results(self, output: SqlOutput) -> SqlOutput {
        let result = output.result.and_then(|results| {
            let row_count = results.iter().map(|result| result.row_count).sum();
            Ok(vec![self.render_rows(row_count, output.units)?])
        });
        SqlOutput { result, ..output }
    }

    /// The writes and the scans. `ANALYZE` adds the policy lookups and the other operators.
    fn list_rows(&self) -> Vec<ReportRow> {
        let mut rows: Vec<_> = self.profile.writes.iter().map(ReportRow::from_entry).collect();
        for scan in &self.profile.scans {
            rows.push(ReportRow { has_units: true, ..ReportRow::from_entry(scan) });
        }
        if self.options.is_analyzed {
            rows.extend(POLICY_LOOKUPS.take().into_iter().flatten());
            rows.extend(self.profile.operators.iter().map(ReportRow::from_entry));
        }
        rows
    }

    fn render_rows(self, rows_returned: u64, units: u64) -> SqlResult<SqlResultSet> {
        let mut work = OperatorWork::default();
        for scan in &self.profile.scans {
            work += scan.work;
        }
        let work = OperatorWork { rows_returned, units, ..work };
        let total = ReportRow { has_units: true, ..ReportRow::new("total", work) };
        let mut report = self.list_rows();
        let mut rows: Vec<Vec<SqlValue>> = match self.options.format {
            ExplainFormat::Json => {
                vec![vec![json::render_plan(&report, &total, self.options.is_analyzed)?]]
            }
            ExplainFormat::Text => {
                report.extend(self.options.is_analyzed.then_some(total));
                report.into_iter().map(ReportRow::into_values).collect()
            }
        };
        let columns = list_explain_columns(self.options);
        rows.iter_mut().for_each(|row| row.truncate(columns.len()));
        let mut writer = ResultWriter::new(READ_RESULT_BYTES_MAX);
        let rows_as_arrays = rows.iter().map(|row| SqlValue::array(row.clone()));
        writer.write_value(&SqlValue::array(rows_as_arrays.collect()))?;
        let columns = columns.iter().map(|(name, sql_type)| SqlResultColumn {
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
