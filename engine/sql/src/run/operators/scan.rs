//! Runs table scans.
//!
//! [`SqlSession::run_scan`] first evaluates the operands of the scan's conditions, such as `$1` in
//! `id = $1`. It then reads pages of rows from the host, which can use the conditions to pick an
//! index. They are only an optimization: a filter above the scan tests every row again.
//!
//! A page is the unit of buffering and of charging. Its rows return to the host with the request
//! for the next page, so a scan allocates rows only for its first pages.

use super::row_batch::{BATCH_COLUMNS_MAX, BATCH_ROWS_MIN, RowBatch, RowConsumer};
use crate::base::limits::{PAGE_ROWS_MAX, with_stack};
use crate::base::profile::ScanPath;
use crate::base::{OperatorWork, SqlResult};
use crate::plan::host::{
    FieldUse, ScanCondition, ScanOperator, ScanPage, ScanRequest, ScanTest, SearchKind, StoredRow,
};
use crate::plan::{ConditionPlan, ScanPlan, TestPlan};
use crate::run::{QueryFrame, SqlSession, count_row_bytes};
use crate::value::SqlValue;

/// The conditions of one run of a scan.
#[derive(Default)]
pub(in crate::run) struct ScanConditions<'p> {
    pub(in crate::run) list: Vec<ScanCondition<'p>>,
    /// Whether a condition is false for every row. That condition is not added to `list`.
    pub(in crate::run) is_impossible: bool,
}

impl TestPlan {
    /// `None` if `value` stands for a subquery's list in a temporary file, which no host can read.
    fn with_value(&self, value: SqlValue) -> Option<ScanCondition<'_>> {
        let Self { field, functions, operator, .. } = self;
        if *operator == ScanOperator::In && matches!(value, SqlValue::Int(_)) {
            return None;
        }
        // `= ANY` ignores dimensions, unless it compares with the rows of a subquery of arrays.
        let has_arrays = self.value.result.element().is_some_and(|it| it.element().is_some());
        let value =
            if *operator == ScanOperator::In && !has_arrays { value.flatten() } else { value };
        Some(ScanCondition::Test(ScanTest { field, functions, operator: *operator, value }))
    }

    /// Whether the test compares a plain column with a value. An error in computing that value
    /// fails the statement even if the table is empty, as for an index condition in PostgreSQL.
    fn is_comparison(&self) -> bool {
        use ScanOperator::*;
        matches!(self.operator, Equal | In | Less | LessOrEqual | Greater | GreaterOrEqual)
            && self.functions.is_empty()
            && self.value.as_probed().is_none()
    }
}

/// Creates a batch for the columns of `scan` that the statement uses. Returns `None` if they are
/// too many, or if the statement uses the keys of the rows.
fn create_batch(frame: &QueryFrame<'_>, scan: &ScanPlan) -> Option<RowBatch> {
    let key_slot = scan.base + scan.table.width();
    let batch = RowBatch::new((scan.base..key_slot).filter(|slot| frame.is_used(*slot)));
    (batch.columns.len() <= BATCH_COLUMNS_MAX && !frame.is_used(key_slot)).then_some(batch)
}

/// Exchanges the values of `batch` with those of `rows`, whose first column has the slot `base`.
fn swap_columns(batch: &mut RowBatch, rows: &mut [StoredRow], base: usize) {
    for column in &mut batch.columns {
        let index = column.slot - base;
        column.values.resize(rows.len(), SqlValue::Null);
        for (value, row) in column.values.iter_mut().zip(rows.iter_mut()) {
            std::mem::swap(value, &mut row.values[index]);
        }
    }
}

impl<'a> SqlSession<'a> {
    /// Calls `run` for work that the statement may never need. If it fails with a local error,
    /// returns `None`: normal evaluation raises the same error if a row needs the value.
    pub(in crate::run) fn speculate<T>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        run: impl FnOnce(&mut Self, &mut QueryFrame<'_>) -> SqlResult<T>,
    ) -> SqlResult<Option<T>> {
        let subject = frame.subject.clone();
        // `drains_scans` means that the statement's functions can write. Undo such writes on
        // failure.
        let result = if frame.drains_scans {
            self.with_savepoint(|session| run(session, frame))
        } else {
            run(self, frame)
        };
        frame.subject = subject;
        match result {
            Err(error) if error.is_local() => Ok(None),
            other => other.map(Some),
        }
    }

    pub(in crate::run) fn eval_conditions<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plans: &'p [ConditionPlan],
    ) -> SqlResult<ScanConditions<'p>> {
        let mut conditions = ScanConditions::default();
        for plan in plans {
            with_stack(|| self.add_condition(frame, plan, &mut conditions))?;
        }
        Ok(conditions)
    }

    /// Evaluates the operands of `plan`, and adds it to `conditions`. Omitting a condition is safe,
    /// because the filter above the scan tests every row.
    fn add_condition<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &'p ConditionPlan,
        conditions: &mut ScanConditions<'p>,
    ) -> SqlResult<()> {
        match plan {
            _ if conditions.is_impossible => {}
            ConditionPlan::Guard(guard) => {
                let value = self.speculate(frame, |it, frame| it.eval(frame, guard))?;
                conditions.is_impossible = value.is_some_and(|it| !it.is_true());
            }
            ConditionPlan::Test(test) => {
                // A subquery can narrow the scan only if its full result is already loaded.
                // Otherwise the filter looks up each row's key in it.
                if let Some((keys, _)) = test.value.as_probed()
                    && frame.buffers[keys.buffer].is_none()
                {
                    return Ok(());
                }
                let is_unary =
                    matches!(test.operator, ScanOperator::IsNull | ScanOperator::IsNotNull);
                match self.speculate(frame, |it, frame| it.eval(frame, &test.value))? {
                    Some(SqlValue::Null) if !is_unary => conditions.is_impossible = true,
                    value => conditions.list.extend(value.and_then(|it| test.with_value(it))),
                }
            }
            ConditionPlan::AnyOf(plans) => {
                let mut branches = Vec::new();
                for plan in plans {
                    let ScanConditions { mut list, is_impossible } =
                        self.eval_conditions(frame, plan)?;
                    match &mut list[..] {
                        _ if is_impossible => {}
                        // A branch without conditions accepts every row, so the `OR` cannot narrow
                        // the scan.
                        [] => return Ok(()),
                        [ScanCondition::AnyOf(nested)] => branches.append(nested),
                        _ => branches.push(list),
                    }
                }
                match &mut branches[..] {
                    [] => conditions.is_impossible = true,
                    [only] => conditions.list.append(only),
                    _ => conditions.list.push(ScanCondition::AnyOf(branches)),
                }
            }
        }
        Ok(())
    }

    /// Evaluates the conditions of `scan`. Returns `None` if a column is compared with `NULL`,
    /// which no row can match.
    fn prepare_conditions<'p>(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &'p ScanPlan,
    ) -> SqlResult<Option<ScanConditions<'p>>> {
        let mut conditions = ScanConditions::default();
        for plan in &scan.conditions {
            match plan {
                ConditionPlan::Test(test) if test.is_comparison() => {
                    // A false guard can protect this value, as in `n <> 0 and id = 1 / n`.
                    let value = if conditions.is_impossible {
                        self.speculate(frame, |it, frame| it.eval(frame, &test.value))?
                    } else {
                        Some(self.eval(frame, &test.value)?)
                    };
                    let Some(value) = value else { continue };
                    if value.is_null() {
                        return Ok(None);
                    }
                    conditions.list.extend(test.with_value(value));
                }
                _ => self.add_condition(frame, plan, &mut conditions)?,
            }
        }
        Ok(Some(conditions))
    }

    /// Reads one page from the host, and records the work in the profiles.
    fn read_page(&mut self, scan: &ScanPlan, request: &ScanRequest<'_>) -> SqlResult<ScanPage> {
        self.meter.spend(16)?;
        // A query such as `count(*)` uses no field.
        if !(self.list_authors().is_empty()
            || scan.as_owner
            || scan.table.is_system
            || scan.table.is_temporary)
        {
            let table = scan.table.clone();
            self.authorize_authors(&[FieldUse {
                table,
                write: request.purpose,
                fields: Vec::new(),
            }])?;
        }
        let (rows_read, units) = (self.meter.read_rows(), self.meter.units());
        self.meter.path = None;
        // In a definer view, switch to the owner's rights for the scan only. The functions that the
        // view calls still run with the caller's rights.
        let was_definer = self.set_definer(self.is_definer || scan.as_owner);
        let page = if scan.table.is_system {
            self.scan_system_relation(request)
        } else if scan.table.is_temporary {
            self.scan_temporary(scan, request)
        } else {
            if self.list_authors().is_empty() {
                self.host.scan(request, &mut self.meter)
            } else {
                self.scan_for_authors(request)
            }
        };
        self.set_definer(was_definer);
        let work = OperatorWork {
            runs: request.cursor.is_none().into(),
            rows_read: self.meter.read_rows() - rows_read,
            rows_returned: page.as_ref().map_or(0, |page| page.rows.len() as u64),
            units: self.meter.units() - units,
        };
        let missing_index = self.meter.missing_index.take();
        let path = self.meter.path.take().unwrap_or(ScanPath { access: "not read", index: None });
        if let Some(profile) = self.host.profile() {
            profile.record_page(scan.table.clone(), None, path.clone(), work);
        }
        // The meter's profile appears in limit errors. Omit scans made with a definer's rights, so
        // that an error names nothing that the caller cannot read.
        if !(self.is_in_definer() || scan.as_owner) || self.host.caller().is_owner {
            self.meter.profile.record_page(scan.table.clone(), missing_index, path, work);
        }
        page
    }

    /// Sends `rows` to `consumer` as one batch. Their values are moved back afterwards, so that the
    /// host can reuse their memory.
    fn emit_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        rows: &mut [StoredRow],
        batch: &mut RowBatch,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        self.meter.spend(rows.len() * (1 + scan.table.width() / 4))?;
        self.poll_interrupt()?;
        swap_columns(batch, rows, scan.base);
        batch.select_first(rows.len());
        let wants_more = consumer.push_batch(self, frame, batch)?;
        swap_columns(batch, rows, scan.base);
        batch.finish(wants_more)
    }

    /// Sends `rows` to `consumer` singly, and charges once for those that it took. Each row is
    /// exchanged with the previous contents of the slots.
    fn emit_page(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        rows: &mut [StoredRow],
        outer_bytes: usize,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let mut units = 0;
        let mut wants_more = Ok(true);
        for row in rows {
            units += 1 + row.values.len() / 4;
            self.poll_interrupt()?;
            let end = scan.base + row.values.len();
            frame.slots[scan.base..end].swap_with_slice(&mut row.values);
            // The slot after the row's columns holds its key.
            match &mut frame.slots[end] {
                SqlValue::Text(key) => std::mem::swap(key, &mut row.key),
                slot => *slot = SqlValue::Text(row.key.clone()),
            }
            let computed_bytes = self.meter.computed_bytes;
            wants_more = consumer.push_row(self, frame);
            if !matches!(wants_more, Ok(true)) {
                break;
            }
            self.recount_computed_bytes(frame, outer_bytes, computed_bytes);
        }
        self.meter.spend(units)?;
        wants_more
    }

    /// Sends the rows of a table to `consumer`. The first page is sized for the expected limit,
    /// and later pages grow.
    pub(in crate::run) fn run_scan(
        &mut self,
        frame: &mut QueryFrame<'_>,
        scan: &ScanPlan,
        consumer: &mut dyn RowConsumer<'a>,
    ) -> SqlResult<bool> {
        let (limit, used_slots) = (frame.rows_wanted.take(), frame.used_slots);
        // Load the results of `IN` and `EXISTS` subqueries now, if they can narrow the scan.
        self.load_narrowing_keys(frame, scan, &scan.conditions, limit.is_some())?;
        let Some(conditions) = self.prepare_conditions(frame, scan)? else { return Ok(true) };
        let search = self.prepare_search(frame, scan, limit.is_some())?;
        let is_nearest =
            matches!(&search, Some(it) if matches!(it.kind, SearchKind::Nearest { .. }));
        // A vector search stops after this many rows. The sort above can retry with more.
        let mut candidates_left = limit.filter(|_| is_nearest);
        let mut request = ScanRequest {
            purpose: scan.purpose,
            is_blind_write: scan.is_blind_write,
            order: scan.order.as_ref().filter(|_| frame.ordered_keys.contains_key(&scan.base)),
            search: search.as_ref(),
            columns: used_slots
                .get(scan.base..scan.base + scan.table.width())
                .filter(|it| it.contains(&false)),
            limit,
            rows_wanted: limit.unwrap_or(PAGE_ROWS_MAX).clamp(1, PAGE_ROWS_MAX),
            ..ScanRequest::new(&scan.table, &conditions.list)
        };
        if conditions.is_impossible {
            // No row can match, but read a minimal page so that the host checks the caller's
            // privileges.
            (request.order, request.limit, request.rows_wanted) = (None, Some(1), 1);
            return self.read_page(scan, &request).map(|_| true);
        }
        let mut rows = Vec::new();
        let mut batch = None;
        let is_drained = frame.drains_scans
            && (!self.meter.limits.is_streaming()
                || scan.table.is_temporary
                || scan.table.is_system
                || search.is_some());
        let page_lease = crate::base::MemoryLease::default();
        let outer_bytes = self.meter.computed_bytes;
        loop {
            let mut page = self.read_page(scan, &request)?;
            if let Some(order) = request.order.filter(|_| request.cursor.is_none()) {
                // Tell the sort above how many of its keys the scan satisfies. If none, the sort
                // needs every row, so read full pages.
                frame.ordered_keys.insert(scan.base, page.ordered_keys.min(order.keys.len()));
                if page.ordered_keys == 0 {
                    request.rows_wanted = PAGE_ROWS_MAX;
                }
            }
            page_lease.cover(page.bytes.unwrap_or_else(|| {
                page.rows.iter().map(|row| SqlValue::count_bytes(&row.values)).sum()
            }))?;
            if let Some(left) = &mut candidates_left {
                *left = left.saturating_sub(page.rows.len());
                if *left == 0 && page.next.take().is_some() {
                    self.truncated_searches += 1;
                }
            }
            if is_drained {
                let bytes =
                    page.rows.iter().map(|row| count_row_bytes(&row.values) + row.key.len());
                self.meter.retain(bytes.sum())?;
            }
            if rows.is_empty() {
                rows = page.rows;
            } else {
                rows.append(&mut page.rows);
            }
            // If the statement can write while it reads, emit nothing until the last page is read,
            // because the host's cursor may be valid only while the table is unchanged.
            if !is_drained || page.next.is_none() {
                let is_batched = rows.len() >= BATCH_ROWS_MIN
                    && frame.allows_batches
                    && consumer.accepts_batches();
                if is_batched && batch.is_none() {
                    batch = create_batch(frame, scan);
                }
                let bytes_before = self.meter.computed_bytes;
                let wants_more = if is_batched && let Some(batch) = &mut batch {
                    self.emit_batch(frame, scan, &mut rows, batch, consumer)?
                } else {
                    self.emit_page(frame, scan, &mut rows, outer_bytes, consumer)?
                };
                if !wants_more {
                    return Ok(false);
                }
                self.recount_computed_bytes(frame, outer_bytes, bytes_before);
                *request.spare_rows.get_mut() = std::mem::take(&mut rows);
            }
            if page.next.is_none() {
                return Ok(true);
            }
            request.key_filters = frame.key_filters.list_for(scan);
            (request.cursor, request.rows_wanted) =
                (page.next, PAGE_ROWS_MAX.min(request.rows_wanted * 4));
        }
    }
}
