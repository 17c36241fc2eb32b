//! Reports what each SQL request or write has cost, for the query statistics. A trace never affects
//! a result. It includes the scans of definers and policies, so it is only for operators.

use std::cell::RefCell;
use std::time::Instant;

use aerodb_proto::RunSql;
use aerodb_sql::{RowOperation, ScanPath, SqlLimits, SqlMeter, SqlTable};

use crate::catalog::Catalog;
use crate::query::view::IndexAdvice;

/// The maximum number of access paths in a trace. Further ones only add to its total of rows read.
const TRACED_SCANS_MAX: usize = 24;

/// Receives the traces of a node. The decide task calls it, so it must be fast.
pub trait SqlObserver: Send + Sync {
    /// The current time. The engine has no clock.
    fn read_clock(&self) -> Instant;

    /// Records SQL that has just ended, successfully or not.
    fn record_sql(&self, catalog: &Catalog, origin: SqlOrigin<'_>, trace: &SqlTrace);
}

/// Why SQL has run.
#[derive(Clone, Copy)]
pub enum SqlOrigin<'a> {
    /// A call or statements.
    Request(&'a RunSql),
    /// A scheduled job.
    Job(&'a RunSql),
    /// The defaults, checks, triggers and cascades of a write that does not come from SQL.
    Write(&'a SqlTable, RowOperation),
}

/// How much of a limit a query has used.
#[derive(Clone, Copy, Debug)]
pub struct LimitUse {
    /// The name of the limit.
    pub name: &'static str,
    /// The amount used.
    pub used: u64,
    /// The amount above which the query fails.
    pub max: u64,
}

impl LimitUse {
    /// The fraction used.
    pub fn ratio(&self) -> f64 {
        self.used as f64 / self.max.max(1) as f64
    }
}

/// All scans of one collection along one access path.
#[derive(Debug)]
pub struct TracedScan {
    /// The name of the collection.
    pub collection: String,
    /// The access path.
    pub path: ScanPath,
    /// The rows read.
    pub examined: u64,
    /// The first index that was suggested for these scans.
    pub advice: Option<IndexAdvice>,
}

/// The work of one request or command.
#[derive(Debug)]
pub struct SqlTrace {
    /// When its first SQL started.
    pub started: Instant,
    /// The scans, in the order of their first use.
    pub scans: Vec<TracedScan>,
    /// The rows read.
    pub examined: u64,
    /// The rows returned or written.
    pub returned: u64,
    /// The limit that it came closest to.
    pub limit: Option<LimitUse>,
    /// The most rows and memory that one of its sessions has used.
    session_rows: u64,
    session_writes: u64,
    session_bytes: usize,
}

thread_local! {
    /// The trace of the running SQL. It is thread-local because scans run deep inside hosts and
    /// policy filters.
    static TRACE: RefCell<Option<Box<SqlTrace>>> = const { RefCell::new(None) };
}

impl SqlTrace {
    pub(crate) fn begin(observer: &dyn SqlObserver) -> Box<Self> {
        Box::new(Self {
            started: observer.read_clock(),
            scans: Vec::new(),
            examined: 0,
            returned: 0,
            limit: None,
            session_rows: 0,
            session_writes: 0,
            session_bytes: 0,
        })
    }

    /// Records this limit if a larger fraction of it was used than of any limit so far.
    pub(crate) fn compare_limit(&mut self, name: &'static str, used: u64, max: u64) {
        let limit = LimitUse { name, used, max };
        if self.limit.is_none_or(|closest| closest.ratio() < limit.ratio()) {
            self.limit = Some(limit);
        }
    }

    pub(crate) fn compare_session_limits(&mut self, limits: &SqlLimits) {
        let (bytes, bytes_max) = (self.session_bytes as u64, limits.memory_bytes_max as u64);
        self.compare_limit("read_rows_max", self.session_rows, limits.read_rows_max);
        self.compare_limit("written_rows_max", self.session_writes, limits.written_rows_max);
        self.compare_limit("memory_bytes_max", bytes, bytes_max);
    }
}

/// Adds the work of `run` to `trace`.
pub(crate) fn run_traced<T>(trace: &mut Option<Box<SqlTrace>>, run: impl FnOnce() -> T) -> T {
    TRACE.set(trace.take());
    let result = run();
    *trace = TRACE.take();
    result
}

/// Records a session that has ended.
pub(crate) fn trace_session(meter: &SqlMeter) {
    TRACE.with_borrow_mut(|trace| {
        let Some(trace) = trace else { return };
        trace.session_rows = trace.session_rows.max(meter.read_rows());
        trace.session_writes = trace.session_writes.max(meter.written_rows());
        trace.session_bytes = trace.session_bytes.max(meter.peak_bytes());
    });
}

/// Leaves the running SQL out of the statistics.
pub(super) fn discard_trace() {
    TRACE.set(None);
}

/// Records one page of a scan. The first advice for a scan is kept.
pub(crate) fn trace_page(
    collection: &str,
    path: &ScanPath,
    examined: u64,
    advice: Option<IndexAdvice>,
) {
    TRACE.with_borrow_mut(|trace| {
        let Some(trace) = trace else { return };
        trace.examined += examined;
        let scans = &mut trace.scans;
        let known = scans.iter().position(|it| it.collection == collection && it.path == *path);
        if let Some(at) = known {
            let scan = &mut scans[at];
            scan.examined += examined;
            if scan.advice.is_none() {
                scan.advice = advice;
            }
        } else if scans.len() < TRACED_SCANS_MAX {
            let (collection, path) = (collection.to_owned(), path.clone());
            scans.push(TracedScan { collection, path, examined, advice });
        }
    });
}
