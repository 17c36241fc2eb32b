//! The state of a SQL table scan between its pages. A scan is planned only once, because switching
//! to another access path would skip or repeat rows.

use std::collections::BTreeSet;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ErrorKind, MemoryLease, ScanPage, ScanPath, ScanRequest, SqlError, SqlMeter};

use super::ScanError;
use super::column_cache::{CacheFill, CachedScan};
use super::column_tests::ColumnCondition;
use super::columns::{ColumnDecoder, DECODED_BYTES_PER_UNIT};
use super::gather::IdCollector;
use super::key_walk::KeyWalk;
use super::page::{PageReader, RowSelection};
use super::parallel::ParallelScan;
use super::planning::{ID_LOOKUP, ScannedTable, describe_access};
use super::statistics::MeteredStatistics;
use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::errors::with_hint;
use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{FieldPath, Value};
use crate::document::order::{SortDirection, SortOrder};
use crate::query::sql::trace_page;
use crate::query::view::index_advice::{
    ADVISED_ROWS_MIN, IndexAdvice, MeasuredScan, list_order_fields,
};
use crate::query::view::plan::{ALL, IdRangeScan, PlannedAccess};

/// A scan with a `LIMIT` of at most this many rows can run even if its collection forbids full
/// scans.
const LIMITED_ROWS_MAX: usize = 255;
/// The rows that an index scan reads in index order before it starts to read sorted runs.
const UNSORTED_ROWS_MAX: u64 = 1_024;
/// A sorted run has at most this many IDs for each row that was read before it. That bounds the
/// wasted work if the query stops early.
const RUN_GROWTH: u64 = 32;
/// The rows that a scan reads before it can be split, so that a short one starts no thread.
const SERIAL_ROWS_MAX: u64 = 4_096;
/// A smaller table does not use the column cache.
const CACHED_ROWS_MIN: usize = 10_000;
/// The column cache replaces no index scan with fewer entries.
const REPLACED_ENTRIES_MIN: usize = 1_000;
/// The cached rows that are tested for one range in the time that fetching a row by an index takes.
const CACHED_ROWS_PER_FETCH: usize = 128;
/// Replaces that if the index scan fetches no rows, or has several ranges, which test slowly.
const CACHED_ROWS_PER_ENTRY: usize = 32;
/// The column cache is used only while it lacks at most one write for this many rows of an index
/// scan, because each written row is fetched singly.
const ROWS_PER_UNCACHED_WRITE: usize = 8;
/// The rows that a call reads before its lookups use the column cache, whose lock would slow down
/// short statements.
const UNCACHED_LOOKUP_ROWS: usize = 1_024;
/// How `EXPLAIN` shows a scan of the column cache that has replaced an index scan.
const CACHE_SCAN: &str = "column cache scan";

/// The unread keys of a scan.
enum RemainingKeys {
    /// Collected IDs in reverse order, so that the next one can be popped.
    Ids(Vec<Vec<u8>>),
    /// Key ranges that are read incrementally.
    Walk(KeyWalk),
    /// A long range of IDs, which other threads help to read.
    Parallel(ParallelScan),
    /// Rows of the column cache.
    Cached(Box<CachedScan>),
    /// An index scan whose order does not matter. Once it proves long, it sorts a *run* of IDs
    /// before it fetches their documents. In index order, a table that is larger than the cache
    /// would have one block decompressed for each row.
    SortedRuns {
        walk: KeyWalk,
        /// The unread IDs of the current run, in descending order.
        run: Vec<Vec<u8>>,
    },
}

/// A planned scan and its current position.
pub(super) struct TableScan {
    keys: RemainingKeys,
    /// The filters and the decoder that turn documents into rows.
    selection: RowSelection,
    is_index_only: bool,
    /// The description of the access path for `EXPLAIN` and traces.
    path: ScanPath,
    /// How many leading `ORDER BY` columns the access path satisfies.
    pub(super) ordered_keys: usize,
    /// How many more rows the scan can examine before it fails as a forbidden full scan.
    rows_allowed: usize,
    /// This and the next three fields are used only to suggest an index: the requested order and
    /// limit, and the rows read and matched so far.
    order: SortOrder,
    limit: u64,
    examined: u64,
    matched: u64,
    /// Keeps the collected IDs counted against the memory budget until the scan is dropped.
    lease: MemoryLease,
    /// Set while a full scan copies its rows to the column cache.
    fill: Option<Box<CacheFill>>,
}

impl TableScan {
    /// Plans the scan, and positions it before its first row.
    pub(super) fn open(
        scanned: ScannedTable<'_>,
        request: &ScanRequest<'_>,
        policies: &DocumentAccess,
        meter: &mut SqlMeter,
    ) -> Result<Self, ScanError> {
        let ScannedTable { source, table, collection } = scanned;
        let mut decoder = ColumnDecoder::new(table, request.columns);
        if matches!(policies, DocumentAccess::Open)
            && let Some(id) = scanned.find_single_id(request)
        {
            meter.spend(request.conditions[0].count_bytes() / DECODED_BYTES_PER_UNIT)?;
            return Ok(Self::look_up(
                RemainingKeys::Ids(vec![id.into_bytes()]),
                ID_LOOKUP,
                decoder,
            ));
        }
        let can_use_cache = meter.is_timed()
            && source.as_view().is_some()
            && matches!(policies, DocumentAccess::Open)
            && !collection.full_scans_forbidden;
        if can_use_cache
            && meter.read_rows() >= cap_threshold(scanned, UNCACHED_LOOKUP_ROWS) as u64
            && request.order.is_none()
            && let Some(cached) =
                decoder.as_ref().and_then(|it| CachedScan::look_up(scanned, &it.columns, request))
        {
            let needs_filter = cached.has_changes();
            let mut scan = Self::look_up(RemainingKeys::Cached(cached), CACHE_SCAN, decoder);
            if needs_filter {
                let query = scanned.build_query(request, policies, meter)?;
                scan.selection.filter = query.filter.unwrap_or_default();
            }
            return Ok(scan);
        }
        let mut query = scanned.build_query(request, policies, meter)?;
        query.order = request.order.map(|it| scanned.translate_order(it)).unwrap_or_default();
        let order_by_len = request.order.map_or(0, |order| order.keys.len());
        // Push down the limit only if there is no order, or its first column could be translated.
        if order_by_len == 0 || !query.order.keys().is_empty() {
            query.limit = request.limit.map_or(ALL, |limit| limit.min(ALL));
        }
        // Naming the needed fields lets the planner choose an index-only scan. A scan that finds
        // rows for a write (its `purpose`) always reads documents.
        let columns =
            decoder.as_ref().filter(|_| request.purpose.is_none()).map(|it| it.list_fields(table));
        let plan = scanned.choose_access(&query, columns.as_deref(), meter)?;
        let chosen = plan.candidates.iter().find(|candidate| candidate.chosen);
        let entries = chosen.map_or(0, |candidate| candidate.rows as usize);
        let mut access = plan.access;

        let (lease, mut path) = (MemoryLease::default(), describe_access(&access));
        // Ranges are read incrementally; other paths collect their IDs now. If those are too many,
        // a second iteration falls back to a scan by ID.
        let keys = loop {
            match &access {
                PlannedAccess::Index(scan) => {
                    let walk = KeyWalk::over_index(collection.id, scan);
                    // Sorting saves time but costs work units, so only timed reads gain from it.
                    let is_report = meter.is_timed() && source.as_view().is_some();
                    // Pages by `LIMIT` and `OFFSET` keep the index order, so that they agree.
                    let needs_order = scan.sequence.sorted_keys > 0 || query.limit < ALL;
                    if is_report && !scan.index_only && !needs_order {
                        break RemainingKeys::SortedRuns { walk, run: Vec::new() };
                    }
                    break RemainingKeys::Walk(walk);
                }
                PlannedAccess::Ids(by_id) if by_id.points().is_none() => {
                    let walk =
                        KeyWalk::over_ids(collection.id, by_id.ranges.clone(), by_id.reverse);
                    break RemainingKeys::Walk(walk);
                }
                _ => meter.report_path(path.clone()),
            }
            let mut collector = IdCollector::new(source, collection.id, meter, &lease);
            if let Some(mut ids) = collector.collect_ids(&access)? {
                // The IDs are ascending, and are popped from the end.
                if query.order.by_id() != Some(SortDirection::Descending) {
                    ids.reverse();
                }
                break RemainingKeys::Ids(ids);
            }
            // With so many matches, a scan by ID is the path that can still stop early.
            access = PlannedAccess::Ids(IdRangeScan::bounded(query.filter.as_ref(), &query.order));
            path = describe_access(&access);
        };

        access.each_index(&mut |index| {
            source.index_usage().record_use(collection.id, index.definition.id)
        });
        // Determine the residual filter, which has the conditions that the access path does not
        // guarantee, and how many `ORDER BY` columns the path satisfies.
        let filter = query.filter.take().unwrap_or_default();
        let ordered_by_id_len = if access.is_ordered() { query.order.keys().len() } else { 0 };
        let (residual, ordered_keys) = match &access {
            PlannedAccess::Index(scan) => (scan.find_residual(&filter), scan.sequence.sorted_keys),
            PlannedAccess::Ids(_) => (remove_id_bounds(&filter, policies), ordered_by_id_len),
            PlannedAccess::Merged(_) => (filter.clone(), ordered_by_id_len),
        };
        if matches!(policies, DocumentAccess::Open)
            && let Some(decoder) = &mut decoder
            && let Some(tests) =
                ColumnCondition::replace_filter(table, &residual, request.conditions)
        {
            decoder.tests = tests;
        }
        // A small limit ends the scan early if every row matches and no full sort is needed.
        let stops_early = residual.conditions.is_empty()
            && query.limit <= LIMITED_ROWS_MAX
            && (order_by_len == 0 || ordered_keys > 0);
        let rows_allowed = match (scanned.forbids(&access), stops_early) {
            (false, _) => usize::MAX,
            (true, true) => LIMITED_ROWS_MAX + 1,
            (true, false) => 0,
        };
        // IDs are unique, so rows that are sorted by ID also satisfy all later `ORDER BY` columns.
        let is_total_order = query.order.keys()[..ordered_keys].iter().any(|key| key.is_id());
        let mut scan = Self {
            keys,
            selection: RowSelection { filter, residual, decoder, changed_ids: BTreeSet::new() },
            is_index_only: access.is_index_only(),
            path,
            ordered_keys: match table.kind {
                // One user document yields several rows of these tables, so the document order
                // satisfies at most the first column.
                crate::catalog::sql::TableKind::AuthIdentities
                | crate::catalog::sql::TableKind::AuthFactors => ordered_keys.min(1),
                _ if is_total_order => order_by_len,
                _ => ordered_keys,
            },
            rows_allowed,
            order: query.order,
            limit: query.limit as u64,
            examined: 0,
            matched: 0,
            lease,
            fill: None,
        };
        // A limit does not stop a scan whose rows must be sorted first.
        let reads_all = request.limit.is_none() || (order_by_len > 0 && ordered_keys == 0);
        if reads_all && can_use_cache {
            scan.use_column_cache(scanned, request, &access, entries)?;
        }
        Ok(scan)
    }

    /// Switches to the column cache if that is cheaper than `access`, which has about `entries` if
    /// it is an index scan. A full scan that cannot switch fills the cache instead.
    fn use_column_cache(
        &mut self,
        scanned: ScannedTable<'_>,
        request: &ScanRequest<'_>,
        access: &PlannedAccess,
        entries: usize,
    ) -> Result<(), ScanError> {
        let index_scan = match access {
            PlannedAccess::Ids(by_id) if !by_id.bounded && !by_id.reverse => None,
            PlannedAccess::Index(scan)
                if entries >= REPLACED_ENTRIES_MIN && self.ordered_keys == 0 =>
            {
                Some(scan)
            }
            _ => return Ok(()),
        };
        let statistics = MeteredStatistics::new(scanned.source, scanned.collection);
        let row_count = statistics.count_table_rows()? as usize;
        let is_index_cheaper = index_scan.is_some_and(|scan| {
            let fetches_one_range = scan.ranges.len() == 1 && !scan.index_only;
            let cost =
                if fetches_one_range { CACHED_ROWS_PER_FETCH } else { CACHED_ROWS_PER_ENTRY };
            entries < row_count / cost
        });
        if row_count < cap_threshold(scanned, CACHED_ROWS_MIN) || is_index_cheaper {
            return Ok(());
        }
        let filter = &self.selection.filter;
        let conditions = if filter.conditions.is_empty() {
            Some(Vec::new())
        } else {
            ColumnCondition::replace_filter(scanned.table, filter, request.conditions)
        };
        let Some((decoder, conditions)) = self.selection.decoder.as_ref().zip(conditions) else {
            return Ok(());
        };
        // A table is evicted before its writes cost as much as a full scan.
        let writes_max =
            if index_scan.is_some() { entries / ROWS_PER_UNCACHED_WRITE } else { usize::MAX };
        if let Some(cached) = CachedScan::open(scanned, &decoder.columns, conditions, writes_max) {
            self.keys = RemainingKeys::Cached(cached);
            if index_scan.is_some() {
                self.path = ScanPath { access: CACHE_SCAN, index: None };
            }
        } else if index_scan.is_none() && request.columns.is_some() {
            // A scan of whole rows is usually an export, which is not repeated soon.
            self.fill = CacheFill::begin(scanned, row_count);
        }
        Ok(())
    }

    /// A scan that needs no planner.
    fn look_up(keys: RemainingKeys, access: &'static str, decoder: Option<ColumnDecoder>) -> Self {
        Self {
            keys,
            selection: RowSelection {
                filter: Filter::default(),
                residual: Filter::default(),
                decoder,
                changed_ids: BTreeSet::new(),
            },
            is_index_only: false,
            path: ScanPath { access, index: None },
            ordered_keys: 0,
            rows_allowed: usize::MAX,
            order: SortOrder::default(),
            limit: ALL as u64,
            examined: 0,
            matched: 0,
            lease: MemoryLease::default(),
            fill: None,
        }
    }

    /// The next page, without a cursor, and whether it is the last.
    pub(super) fn read_page(
        &mut self,
        scanned: ScannedTable<'_>,
        rows_wanted: usize,
        request: &ScanRequest<'_>,
        meter: &mut SqlMeter,
    ) -> Result<(ScanPage, bool), ScanError> {
        meter.report_path(self.path.clone());
        if self.rows_allowed == 0 {
            let name = &scanned.collection.name;
            let message =
                format!("the query requires a full scan, which collection {name:?} forbids");
            let error = SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message)
                .with_kind(ErrorKind::Limit);
            let hint = "Create an index on a filtered column, or allow full_scans.";
            return Err(with_hint(error, hint).into());
        }
        if let Some(decoder) = &mut self.selection.decoder {
            decoder.reuse_rows(request.spare_rows.take());
        }
        self.refill_run(scanned, meter)?;
        let mut page = PageReader::new(scanned, &mut self.selection, rows_wanted, meter);
        page.key_filters = &request.key_filters;
        let was_serial = self.examined < SERIAL_ROWS_MAX || self.fill.is_some();
        page.fill = self.fill.take();
        let is_complete = match &mut self.keys {
            RemainingKeys::Ids(ids) => page.read_ids(ids),
            RemainingKeys::Parallel(scan) => scan.read_page(scanned, &mut page),
            RemainingKeys::Cached(scan) => scan.read_page(scanned.table, &mut page),
            // The walk can have more keys after this run.
            RemainingKeys::SortedRuns { run, .. } if !run.is_empty() => {
                page.read_ids(run).map(|_| false)
            }
            RemainingKeys::Walk(walk) | RemainingKeys::SortedRuns { walk, .. } => {
                page.read_walk(walk, self.is_index_only)
            }
        };
        self.rows_allowed = self.rows_allowed.saturating_sub(page.examined);
        let (examined, rows) = (page.examined as u64, std::mem::take(&mut page.rows));
        let bytes = Some(page.row_bytes);
        self.matched += (rows.len() + page.excluded) as u64;
        match (page.fill.take(), &is_complete) {
            (Some(fill), Ok(true)) => fill.finish(),
            (fill, Ok(false)) => self.fill = fill,
            _ => {}
        }
        drop(page);
        self.examined += examined;
        if was_serial
            && matches!(is_complete, Ok(false))
            && self.examined >= SERIAL_ROWS_MAX
            && meter.is_timed()
            && self.fill.is_none()
            && let RemainingKeys::Walk(walk) = &self.keys
            && let Some(scan) = ParallelScan::try_from_walk(scanned, walk, &self.selection)
        {
            self.keys = RemainingKeys::Parallel(scan);
        }
        // A page that has exceeded a limit is reported too, so that the error can name an index.
        let advice = self.suggest_index(scanned);
        if let Some(statement) = advice.as_ref().and_then(|it| it.render_sql(scanned.table)) {
            meter.report_missing_index(statement);
        }
        trace_page(&scanned.collection.name, &self.path, examined, advice);
        Ok((ScanPage { rows, bytes, next: None, ordered_keys: self.ordered_keys }, is_complete?))
    }

    /// Collects the next sorted run, if the scan needs one.
    fn refill_run(
        &mut self,
        scanned: ScannedTable<'_>,
        meter: &mut SqlMeter,
    ) -> Result<(), ScanError> {
        if let RemainingKeys::SortedRuns { walk, run } = &mut self.keys
            && run.is_empty()
            && self.examined >= UNSORTED_ROWS_MAX
        {
            let collector =
                IdCollector::new(scanned.source, scanned.collection.id, meter, &self.lease);
            *run = collector.collect_run(walk, self.examined * RUN_GROWTH)?;
        }
        Ok(())
    }

    fn suggest_index(&self, scanned: ScannedTable<'_>) -> Option<IndexAdvice> {
        if self.examined < ADVISED_ROWS_MIN || self.path.access == CACHE_SCAN {
            return None;
        }
        let scan = MeasuredScan {
            filter: &self.selection.filter,
            order: list_order_fields(&self.order),
            limit: self.limit,
            examined: self.examined,
            matched: self.matched,
        };
        scan.suggest_index(scanned.source.catalog(), scanned.collection)
    }
}

/// Lowers a threshold of the column cache to `query_memory_rows_max`, so that tests reach it with
/// small tables.
fn cap_threshold(scanned: ScannedTable<'_>, rows: usize) -> usize {
    scanned.source.as_view().map_or(rows, |view| rows.min(view.query_memory_rows_max()))
}

/// `filter` without the conditions on the ID that the ranges of a scan by ID already enforce.
///
/// The ranges of a comparison can include IDs that fail it. The interpreter rejects those rows if
/// the comparison is the query's, but not if it is a policy's.
fn remove_id_bounds(filter: &Filter, policies: &DocumentAccess) -> Filter {
    let is_comparison = |test: &FieldTest| {
        use FieldTest::{Gt, Gte, Lt, Lte};
        matches!(test, Gt(it) | Gte(it) | Lt(it) | Lte(it) if it.as_str().is_some())
    };
    let is_bound = |condition: &FilterCondition| match condition {
        FilterCondition::Field { path, tests } if path == FieldPath::shared_id() => {
            matches!(tests[..], [FieldTest::Eq(Value::String(_))])
                || (matches!(policies, DocumentAccess::Open) && tests.iter().all(is_comparison))
        }
        _ => false,
    };
    Filter { conditions: filter.conditions.iter().filter(|it| !is_bound(it)).cloned().collect() }
}
