//! `EXPLAIN`: reports how a query read each table. The interpreter chooses a scan when it has the
//! values of the conditions, so the report is recorded while the query runs.

use std::sync::Arc;

use aerodb_proto::{SqlResultColumn, SqlResultSet};
use aerodb_sql::{SearchKind, SqlMeter, SqlResult, SqlValue};

use super::execute::{READ_RESULT_BYTES_MAX, SqlOutput};
use super::render::ResultWriter;
use super::scan_plan::KeyScan;
use super::tables::MappedTable;
use crate::credential::Principal;
use crate::index::CompiledIndex;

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

/// How an operator inspects statements. Inspected statements cannot write.
#[derive(Clone, Debug, Default)]
pub struct SqlInspection {
    /// The caller whose rights apply instead of the operator's.
    pub assumed: Option<Principal>,
    /// Replaces the results with a report of the scans.
    pub explain: Option<ExplainMode>,
}

impl SqlInspection {
    /// Whether it differs from an ordinary run.
    pub fn is_active(&self) -> bool {
        self.assumed.is_some() || self.explain.is_some()
    }
}

/// What `EXPLAIN` reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExplainMode {
    /// How each table is read.
    Plan,
    /// Also the work that was done.
    Analyze,
}

/// How a scan finds its rows.
pub(crate) struct ScanMethod {
    access: &'static str,
    index: Option<Arc<CompiledIndex>>,
}

impl ScanMethod {
    /// Nothing is read, because the caller's policies admit no row.
    pub(crate) const SKIPPED: Self = Self { access: "not read", index: None };

    pub(super) fn of_keys(scan: &KeyScan) -> Self {
        let access = match (&scan.index, scan.is_bounded()) {
            _ if scan.is_lookup() => "ID lookup",
            (Some(_), true) => "index scan",
            (Some(_), false) => "full index scan",
            (None, true) => "ID range scan",
            (None, false) => "full scan",
        };
        Self { access, index: scan.index.clone() }
    }

    /// A read that the document query planner serves.
    pub(crate) fn of_query(search: Option<&SearchKind>) -> Self {
        let access = match search {
            Some(SearchKind::Text(_)) => "text index search",
            Some(SearchKind::Nearest { .. }) => "vector index search",
            None => "document query",
        };
        Self { access, index: None }
    }
}

/// The work of one or more pages of scans.
#[derive(Clone, Copy, Default)]
pub(crate) struct ScanWork {
    scans: u64,
    rows_read: u64,
    rows_returned: u64,
    steps: u64,
}

impl ScanWork {
    /// The reading of `meter` before a page.
    pub(crate) fn start_page(meter: &SqlMeter, is_first_page: bool) -> Self {
        let (rows_read, steps) = (meter.read_rows(), meter.steps());
        Self { scans: is_first_page.into(), rows_read, rows_returned: 0, steps }
    }

    /// The work since [`Self::start_page`].
    pub(crate) fn finish_page(self, meter: &SqlMeter, rows_returned: usize) -> Self {
        Self {
            scans: self.scans,
            rows_read: meter.read_rows() - self.rows_read,
            rows_returned: rows_returned as u64,
            steps: meter.steps() - self.steps,
        }
    }

    fn add_work(&mut self, other: Self) {
        self.scans += other.scans;
        self.rows_read += other.rows_read;
        self.rows_returned += other.rows_returned;
        self.steps += other.steps;
    }
}

/// A table, the kind of access and the name of the index.
type ScanKey = (String, &'static str, Option<String>);

/// The scans of one query, in the order of their first use.
pub(crate) struct ScanReport {
    mode: ExplainMode,
    entries: Vec<(ScanKey, ScanWork)>,
}

impl ScanReport {
    pub(crate) fn new(mode: ExplainMode) -> Self {
        Self { mode, entries: Vec::new() }
    }

    pub(crate) fn record_page(&mut self, table: &MappedTable, method: ScanMethod, work: ScanWork) {
        let definition = &table.table.definition;
        let index = method.index.map(|index| index.definition.name.clone());
        let key = (format!("{}.{}", definition.schema, definition.name), method.access, index);
        match self.entries.iter_mut().find(|(known, _)| *known == key) {
            Some((_, total)) => total.add_work(work),
            None => self.entries.push((key, work)),
        }
    }

    /// Replaces the results of a query that succeeded with the report.
    pub(crate) fn replace_results(self, output: SqlOutput) -> SqlOutput {
        let result = output.result.and_then(|results| {
            let row_count = results.iter().map(|result| result.row_count).sum();
            Ok(vec![self.render_rows(row_count, output.steps)?])
        });
        SqlOutput { result, ..output }
    }

    fn render_rows(self, rows_returned: u64, steps: u64) -> SqlResult<SqlResultSet> {
        let width = if self.mode == ExplainMode::Analyze { COLUMNS.len() } else { PLAN_COLUMNS };
        let build_row = |table: Option<String>, access: &str, index: Option<String>, work| {
            let ScanWork { scans, rows_read, rows_returned, steps } = work;
            let names = [table, Some(access.to_owned()), index];
            let names = names.map(|name| name.map_or(SqlValue::Null, SqlValue::text));
            let counts = [scans, rows_read, rows_returned, steps];
            let counts = counts.map(|count| SqlValue::Int(count.cast_signed()));
            names.into_iter().chain(counts).take(width).collect::<Vec<_>>()
        };
        let (mut rows, mut total) = (Vec::new(), ScanWork::default());
        for ((table, access, index), work) in self.entries {
            total.add_work(work);
            rows.push(build_row(Some(table), access, index, work));
        }
        if self.mode == ExplainMode::Analyze {
            rows.push(build_row(None, "total", None, ScanWork { rows_returned, steps, ..total }));
        }
        let mut writer = ResultWriter::new(READ_RESULT_BYTES_MAX);
        writer.write_rows(&rows)?;
        let columns = COLUMNS[..width].iter().map(|(name, sql_type)| SqlResultColumn {
            name: (*name).to_owned(),
            sql_type: (*sql_type).to_owned(),
        });
        Ok(SqlResultSet {
            columns: columns.collect(),
            json: writer.take_json()?.into(),
            row_count: rows.len() as u64,
        })
    }
}
