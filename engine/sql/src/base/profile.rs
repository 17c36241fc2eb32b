//! Records where the work of a call goes, for `EXPLAIN` and for the error of an exceeded limit.

use std::sync::Arc;

use crate::base::{ErrorCause, SqlError};

/// A scan that read fewer rows is not reported as the cause of an exceeded limit.
const BLAMED_ROWS_MIN: u64 = 100;

/// The work of one operator, summed over its runs.
#[derive(Clone, Copy, Debug, Default)]
pub struct OperatorWork {
    /// How often it ran.
    pub runs: u64,
    /// The rows that it examined or received.
    pub rows_read: u64,
    /// The rows that it passed on.
    pub rows_returned: u64,
    /// The work units of a scan.
    pub units: u64,
}

impl std::ops::AddAssign for OperatorWork {
    fn add_assign(&mut self, other: Self) {
        self.runs += other.runs;
        self.rows_read += other.rows_read;
        self.rows_returned += other.rows_returned;
        self.units += other.units;
    }
}

/// A table in a profile. Its name is only formatted for a report.
pub trait ProfiledTable: std::fmt::Debug + Send + Sync {
    /// The name in reports.
    fn qualified_name(&self) -> String;

    /// The schema and the name.
    fn name_parts(&self) -> (&str, &str);
}

/// The total work of one scan, join or sort method on one table.
#[derive(Debug)]
pub struct ProfileEntry {
    /// The table that is scanned, or that a join adds.
    pub table: Option<Arc<dyn ProfiledTable>>,
    /// The method.
    pub path: ScanPath,
    /// The work.
    pub work: OperatorWork,
    /// The statement that creates a missing index that would narrow the scan.
    missing_index: Option<String>,
}

/// The operators of a call, in the order of their first use.
#[derive(Debug, Default)]
pub struct QueryProfile {
    /// Whether a write of the statement itself only reads its input, as for a plain `EXPLAIN`.
    pub skips_writes: bool,
    /// The writes that were skipped.
    pub writes: Vec<ProfileEntry>,
    /// The scans.
    pub scans: Vec<ProfileEntry>,
    /// The joins and sorts.
    pub operators: Vec<ProfileEntry>,
}

fn add_work(
    entries: &mut Vec<ProfileEntry>,
    table: Option<Arc<dyn ProfiledTable>>,
    path: ScanPath,
    work: OperatorWork,
) -> &mut ProfileEntry {
    let locate = |table: &Arc<dyn ProfiledTable>| Arc::as_ptr(table).addr();
    let is_same = |it: &ProfileEntry| {
        it.table.as_ref().map(locate) == table.as_ref().map(locate) && it.path == path
    };
    let at = entries.iter().position(is_same).unwrap_or(entries.len());
    if at == entries.len() {
        entries.push(ProfileEntry { table, path, work, missing_index: None });
    } else {
        entries[at].work += work;
    }
    &mut entries[at]
}

impl QueryProfile {
    pub(crate) fn record_page(
        &mut self,
        table: Arc<dyn ProfiledTable>,
        missing_index: Option<String>,
        path: ScanPath,
        work: OperatorWork,
    ) {
        let entry = add_work(&mut self.scans, Some(table), path, work);
        if entry.missing_index.is_none() {
            entry.missing_index = missing_index;
        }
    }

    pub(crate) fn record_operator(
        &mut self,
        table: Option<Arc<dyn ProfiledTable>>,
        access: &'static str,
        work: OperatorWork,
    ) {
        add_work(&mut self.operators, table, ScanPath { access, index: None }, work);
    }

    pub(crate) fn record_write(&mut self, table: Arc<dyn ProfiledTable>, access: &'static str) {
        let path = ScanPath { access, index: None };
        add_work(&mut self.writes, Some(table), path, OperatorWork::default());
    }

    /// If `error` is an exceeded limit, adds the most expensive scan to it, provided that the scan
    /// took at least a quarter of the call's `units`. Row counts are omitted, because they include
    /// rows that policies hide.
    pub(crate) fn explain_limit(&self, error: &mut SqlError, units: u64) {
        let is_about_reads = matches!(
            error.cause,
            ErrorCause::Limit("steps_max" | "read_rows_max" | "memory_bytes_max")
        );
        let Some(scan) = self.scans.iter().max_by_key(|it| it.work.units) else { return };
        let is_large = scan.work.rows_read >= BLAMED_ROWS_MIN && scan.work.units >= units / 4;
        let Some(table) = scan.table.as_ref().filter(|_| is_about_reads && is_large) else {
            return;
        };
        let (table, access) = (table.qualified_name(), scan.path.access);
        let index = scan.path.index.as_ref().map(|it| format!(" on {it}")).unwrap_or_default();
        error.detail = Some(format!("The largest scan read {table} ({access}{index})."));
        if let Some(statement) = &scan.missing_index {
            error.hint = Some(format!("This index may help: {statement}"));
        }
    }
}

/// How a scan finds its rows, for `EXPLAIN` and for the error of an exceeded limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScanPath {
    /// The kind of access, such as `index scan` or `full scan`.
    pub access: &'static str,
    /// The names of the indexes that it reads.
    pub index: Option<String>,
}
