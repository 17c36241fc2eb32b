//! Runs a [`CursorPlan`]: its source by the first fetch, and its stages at each fetch. Portals,
//! SQL cursors, PL/pgSQL cursors and `FOR` loops all use this.
//!
//! A row can change before the cursor locks it. As in PostgreSQL, it is then skipped if this
//! transaction has changed it, and otherwise read and tested again. Everything else is read in the
//! snapshot of the opening, which the host retains.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{QueryFrame, ReadResult, RowList, count_row_bytes};
use crate::base::{SqlError, SqlResult};
use crate::catalog::SearchPath;
use crate::optimize::cursor_plan::{CursorPlan, CursorStage, SourceKind};
use crate::plan::host::{EarlyAccesses, QueryResult, RetainedSnapshot, RowVersion, RowVisibility};
use crate::plan::{BoundExpr, BoundQuery, PlanNode};
use crate::run::SqlSession;
use crate::syntax::keywords::{LockMode, LockPolicy};
use crate::value::SqlValue;

/// The factor by which the limit of a source grows when too many of its rows were skipped.
const SOURCE_LIMIT_GROWTH: usize = 4;

/// Finds a row again in a later run of the source.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct RowIdentity {
    /// Its key in each locked table.
    keys: Vec<String>,
    /// Distinguishes the rows of a join that have the same keys.
    occurrence: usize,
}

#[derive(Clone, Default)]
struct SourceRow {
    /// The values of [`CursorPlan::saved`].
    values: Vec<SqlValue>,
    identity: RowIdentity,
    /// Its version in each locked table.
    versions: Vec<Option<RowVersion>>,
    /// The session's count of side effects once the row was computed.
    effect_count: u64,
    /// Its count of locks at that time.
    lock_count: usize,
}

impl SourceRow {
    fn count_bytes(&self) -> usize {
        let keys = self.identity.keys.iter().map(|key| size_of::<String>() + key.len());
        SqlValue::count_bytes(&self.values) + keys.sum::<usize>() + size_of_val(&self.versions[..])
    }
}

/// The result of a [`CursorStage::Expand`] whose rows have not all been fetched.
#[derive(Clone)]
struct ExpandedRows {
    rows: Arc<RowList>,
    next_row: usize,
    slots: Vec<usize>,
    next_stage: usize,
    bytes: usize,
}

/// What a cursor keeps between fetches. Clones share the rows.
#[derive(Clone, Default)]
pub(super) struct CursorProgress {
    rows: Arc<Vec<SourceRow>>,
    row_bytes: usize,
    next_row: usize,
    /// The innermost one is last.
    expansions: Vec<ExpandedRows>,
    slots: Vec<SqlValue>,
    /// What remains of `OFFSET`.
    rows_to_skip: usize,
    /// What remains of `LIMIT`.
    rows_left: Option<usize>,
    source_limit: Option<usize>,
    /// Whether the source has stopped at its limit.
    is_truncated: bool,
    /// Whether a subquery in the source has had side effects, so that it must not run again.
    has_source_effects: bool,
    /// The role that has opened the cursor, and whose policies apply to its rows.
    role: String,
    snapshot: RetainedSnapshot,
    /// The snapshot of the temporary tables. `None` if their rows of that time are gone.
    pub(super) temporary_snapshot: Option<usize>,
    /// Whether the source has run.
    is_loaded: bool,
    /// The last row that must be fetched because the source has written or locked for it, or 0. The
    /// owner of the cursor takes it after a fetch.
    pub(super) last_writing_row: usize,
    /// The accesses of a source that runs ahead, until the last row that has caused side effects.
    early_accesses: Option<Arc<EarlyAccesses>>,
    last_early_row: usize,
    /// Whether the source has locked or written for rows beyond the first fetch.
    pub(super) has_early_work: bool,
}

impl CursorProgress {
    pub(super) fn count_bytes(&self) -> usize {
        let expanded: usize = self.expansions.iter().map(|it| it.bytes).sum();
        self.row_bytes + expanded + SqlValue::count_bytes(&self.slots)
    }

    pub(super) fn is_finished(&self) -> bool {
        let has_rows = self.next_row < self.rows.len() || !self.expansions.is_empty();
        self.rows_left == Some(0) || (self.is_loaded && !has_rows && !self.is_truncated)
    }

    fn add_rows(&mut self, rows: Vec<SourceRow>) {
        self.row_bytes += rows.iter().map(SourceRow::count_bytes).sum::<usize>();
        Arc::make_mut(&mut self.rows).extend(rows);
    }
}

/// A query whose remaining rows are computed when they are fetched.
pub(super) struct SuspendedQuery {
    pub(super) plan: CursorPlan,
    pub(super) progress: CursorProgress,
}

/// The state of one fetch.
struct FetchRun<'p> {
    plan: &'p CursorPlan,
    progress: &'p mut CursorProgress,
    frame: QueryFrame<'p>,
    /// The rows that the source has now, once a changed row has needed them.
    current_rows: Option<BTreeMap<RowIdentity, Vec<SqlValue>>>,
}

enum LockOutcome {
    Unchanged,
    /// The frame now has a newer version of the row.
    Replaced,
    Skipped,
}

fn create_frame<'p>(
    plan: &'p CursorPlan,
    variables: &'p [SqlValue],
    path: SearchPath<'p>,
) -> QueryFrame<'p> {
    QueryFrame {
        variables,
        path,
        slots: vec![SqlValue::Null; plan.slot_count],
        used_slots: &plan.used_slots,
        buffers: vec![None; plan.buffer_count],
        drains_scans: plan.writes_while_reading,
        ..QueryFrame::default()
    }
}

impl SqlSession<'_> {
    /// Starts a cursor from which `first_fetch_rows` are fetched at once. The result has all rows,
    /// unless the query is suspended.
    pub(super) fn start_cursor_query(
        &mut self,
        frame: &mut QueryFrame<'_>,
        query: &BoundQuery,
        first_fetch_rows: usize,
    ) -> SqlResult<(ReadResult, Option<SuspendedQuery>)> {
        let plan = query.plan_cursor();
        let is_whole = plan.as_ref().is_some_and(|it| it.source_kind == SourceKind::Whole);
        let suspended = match plan {
            Some(plan) => self.suspend_query(frame, plan, first_fetch_rows)?,
            None => None,
        };
        let mut read = match &suspended {
            Some(_) => ReadResult {
                result: QueryResult {
                    row_type: query.row_type.clone(),
                    rows: Vec::new(),
                    row_count: 0,
                },
                last_writing_row: 0,
            },
            None => self.read_result(frame, query, usize::MAX, None)?,
        };
        if query.is_write {
            // PostgreSQL runs a whole `INSERT`, `UPDATE` or `DELETE` at the first fetch.
            read.last_writing_row = 1;
        } else if is_whole {
            read.last_writing_row = 0;
        }
        Ok((read, suspended))
    }

    /// Runs at most the source of `plan`. Returns `None` if all of it can run now instead.
    fn suspend_query(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: CursorPlan,
        first_fetch_rows: usize,
    ) -> SqlResult<Option<SuspendedQuery>> {
        self.meter.spend(plan.node_count / 4)?;
        if plan.source_kind == SourceKind::Whole && first_fetch_rows > 0 {
            return Ok(None);
        }
        let (offset, limit) =
            self.eval_offset_and_limit(frame, plan.offset.as_deref(), plan.limit.as_deref())?;
        if limit.is_some_and(|limit| limit <= first_fetch_rows) {
            return Ok(None);
        }
        let mut progress = CursorProgress {
            snapshot: self.host.retain_snapshot(),
            temporary_snapshot: Some(self.temporary.snapshot.unwrap_or(self.temporary.now())),
            rows_to_skip: offset,
            rows_left: limit,
            role: self.current_role().to_owned(),
            ..CursorProgress::default()
        };
        if !plan.changes_row_count {
            progress.source_limit = limit.map(|limit| limit.saturating_add(offset));
        }
        if plan.source_kind == SourceKind::Pure {
            self.load_cursor_source(frame, &plan, &mut progress)?;
        }
        Ok(Some(SuspendedQuery { plan, progress }))
    }

    /// Runs the source for the first time.
    fn load_cursor_source(
        &mut self,
        frame: &QueryFrame<'_>,
        plan: &CursorPlan,
        progress: &mut CursorProgress,
    ) -> SqlResult<()> {
        let runs_ahead = plan.source_kind == SourceKind::RunsAhead;
        let before = runs_ahead.then(|| self.host.count_accesses());
        let known_effects = self.count_effects(plan.has_effects);
        let known_locks = self.lock_count;
        let limit = progress.source_limit;
        let rows = self.with_cursor_snapshot(progress, RowVisibility::Snapshot, |session| {
            session.read_cursor_source(frame, plan, &plan.source, limit)
        })?;
        let effect_count = self.count_effects(plan.has_effects);
        progress.is_loaded = true;
        progress.is_truncated = limit == Some(rows.len());
        progress.has_source_effects = known_effects != effect_count;
        if progress.has_source_effects && runs_ahead {
            progress.last_writing_row =
                1 + rows.partition_point(|row| row.effect_count < effect_count);
        }
        if let Some(before) = before {
            let after = self.host.count_accesses();
            progress.early_accesses = Some(Arc::new(EarlyAccesses { before, after }));
            progress.last_early_row = progress.last_writing_row.min(rows.len());
        }
        // The locks of unfetched rows matter only if they outlast the statement.
        let keeps_locks = self.host.is_interactive();
        let returns_source_rows = !plan.changes_row_count && plan.locks.is_empty();
        if keeps_locks && (runs_ahead || (plan.locks_ahead && returns_source_rows)) {
            let mut last_row = 1 + rows.partition_point(|row| row.lock_count < self.lock_count);
            if plan.locks_ahead {
                // A buffered input takes all its locks before the first row.
                last_row = last_row.max(self.lock_count - known_locks);
            }
            let last_row = last_row.min(rows.len()).saturating_sub(progress.rows_to_skip);
            progress.last_writing_row = progress.last_writing_row.max(last_row);
        }
        progress.add_rows(rows);
        Ok(())
    }

    /// Runs `source`, which is that of `plan` or a narrowed copy, with the variables of `outer`.
    fn read_cursor_source(
        &mut self,
        outer: &QueryFrame<'_>,
        plan: &CursorPlan,
        source: &PlanNode,
        limit: Option<usize>,
    ) -> SqlResult<Vec<SourceRow>> {
        let mut frame = create_frame(plan, outer.variables, outer.path);
        if let Some(limit) = limit {
            frame.slots[plan.limit_slot] = SqlValue::Int(i64::try_from(limit).unwrap_or(i64::MAX));
        }
        let mut rows = Vec::new();
        // A source that locks a row can also change it.
        let visibility = if plan.source_kind == SourceKind::RunsAhead {
            RowVisibility::Latest
        } else {
            RowVisibility::Snapshot
        };
        let mut occurrences: BTreeMap<Vec<String>, usize> = BTreeMap::new();
        self.drain_plan(&mut frame, source, &mut |session, frame| {
            let mut row = SourceRow::default();
            for value in plan.saved.values() {
                row.values.push(session.eval(frame, value)?);
            }
            for call in &plan.locks {
                let (key, version) = session.identify_locked_row(frame, call, visibility)?;
                row.identity.keys.push(key);
                row.versions.push(version);
            }
            row.effect_count = session.count_effects(plan.has_effects);
            row.lock_count = session.lock_count;
            let count = occurrences.entry(row.identity.keys.clone()).or_default();
            row.identity.occurrence = *count;
            *count += 1;
            session.meter.retain(size_of::<SourceRow>() + row.count_bytes())?;
            rows.push(row);
            Ok(true)
        })?;
        Ok(rows)
    }

    /// Runs `source` on the latest rows of its only table, without a limit.
    fn read_latest_rows(
        &mut self,
        run: &FetchRun<'_>,
        source: &PlanNode,
    ) -> SqlResult<Vec<SourceRow>> {
        self.with_cursor_snapshot(run.progress, RowVisibility::Latest, |session| {
            session.read_cursor_source(&run.frame, run.plan, source, None)
        })
    }

    /// Calls `read` as a statement in the snapshot of the cursor's opening.
    fn with_cursor_snapshot<T>(
        &mut self,
        progress: &CursorProgress,
        visibility: RowVisibility,
        read: impl FnOnce(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<T> {
        self.check_readable(progress)?;
        let outer_snapshot =
            std::mem::replace(&mut self.temporary.snapshot, progress.temporary_snapshot);
        self.host.begin_statement();
        let rewound = self.host.rewind_statement(&progress.snapshot, visibility);
        let result = rewound.and_then(|()| read(self));
        self.host.end_statement();
        self.temporary.snapshot = outer_snapshot;
        result
    }

    fn check_readable(&self, progress: &CursorProgress) -> SqlResult<()> {
        if progress.temporary_snapshot.is_none() {
            refuse!(
                "reading further rows of a cursor whose temporary table has changed",
                "Change the table after the last fetch."
            );
        }
        if progress.has_source_effects {
            refuse!(
                "fetching a changed row from a locking cursor whose subquery has side effects",
                "Run the subquery before the cursor opens."
            );
        }
        if progress.role != self.current_role() {
            refuse!(
                "reading further rows of a cursor that another role has opened",
                "Change the role after the last fetch."
            );
        }
        Ok(())
    }

    /// The key and the version of the row that `call` locks.
    fn identify_locked_row(
        &mut self,
        frame: &QueryFrame<'_>,
        call: &BoundExpr,
        visibility: RowVisibility,
    ) -> SqlResult<(String, Option<RowVersion>)> {
        let arguments = [0, 1, 2].map(|at: usize| frame.peek(&call.operands[at]));
        // The key is null if an outer join has found no row.
        let [Some(SqlValue::Text(schema)), Some(SqlValue::Text(name)), Some(SqlValue::Text(key))] =
            arguments
        else {
            return Ok((String::new(), None));
        };
        let version = match self.catalog.table(schema, name) {
            Some(table) => self.host.read_row_version(table, key, visibility, &mut self.meter)?,
            None => None,
        };
        Ok((key.to_string(), version))
    }

    /// Computes up to `count` further rows, which count as memory of the running statement.
    pub(super) fn fetch_suspended(
        &mut self,
        query: &mut SuspendedQuery,
        variables: &[SqlValue],
        path: SearchPath<'_>,
        count: usize,
    ) -> SqlResult<RowList> {
        let plan = &query.plan;
        self.meter.spend(1 + plan.slot_count / 4)?;
        let mut frame = create_frame(plan, variables, path);
        frame.restore(0..plan.slot_count, query.progress.slots.iter().cloned());
        if count > 0 && !query.progress.is_loaded {
            let settings = Arc::clone(&self.settings);
            let temporary_time = self.temporary.now();
            let known_locks = self.lock_count;
            self.load_cursor_source(&frame, plan, &mut query.progress)?;
            query.progress.has_early_work = self.has_worked_ahead(query, known_locks, count);
            // The host cannot tell whether these are read between the fetches.
            if query.progress.last_early_row > count
                && (settings != self.settings || temporary_time != self.temporary.now())
            {
                refuse!(
                    "changing settings or temporary tables in a nested part of a cursor's query",
                    "Move the function call to the outermost SELECT, or into the loop."
                );
            }
        } else if let Some(early) = &query.progress.early_accesses
            && query.progress.next_row < query.progress.last_early_row
        {
            early.check_unobserved(&self.host.count_accesses())?;
        }
        let mut run = FetchRun { plan, progress: &mut query.progress, frame, current_rows: None };
        let mut rows = Vec::new();
        let computed_bytes = self.meter.computed_bytes;
        while rows.len() < count && !run.progress.is_finished() {
            self.meter.spend(1 + plan.saved.len() / 4)?;
            self.poll_interrupt()?;
            self.meter.computed_bytes = computed_bytes;
            let Some(first_stage) = run.load_next_row() else {
                self.extend_cursor_source(&mut run)?;
                continue;
            };
            if !self.run_cursor_stages(&mut run, first_stage)? {
                continue;
            }
            if run.progress.rows_to_skip > 0 {
                run.progress.rows_to_skip -= 1;
                continue;
            }
            run.progress.rows_left = run.progress.rows_left.map(|left| left - 1);
            let row =
                self.run_stage(&mut run, |session, frame| session.eval_all(frame, &plan.outputs))?;
            rows.push(self.retain_row(row)?);
        }
        run.progress.slots = run.frame.slots;
        Ok(rows)
    }

    /// Whether the source has locked or written for rows beyond the first fetch of `count`.
    fn has_worked_ahead(&self, query: &SuspendedQuery, known_locks: usize, count: usize) -> bool {
        let holds_early_locks =
            query.plan.locks_ahead && self.lock_count > known_locks && self.host.is_interactive();
        let progress = &query.progress;
        progress.rows.len() > count && (holds_early_locks || progress.last_writing_row > count)
    }

    /// Warns if a cursor stops before the rows for which its source has locked or written. The
    /// checks of later fetches miss what other transactions see, and a transaction that rolls back.
    pub(super) fn warn_of_early_work(&mut self, progress: &CursorProgress) {
        if progress.has_early_work && !progress.is_finished() {
            let message = "a nested part of the cursor's query has locked or changed data for \
                           unfetched rows; move it to the outermost SELECT";
            self.host.report_notice("warning", message);
        }
    }

    /// Reads beyond the limit of the source, to replace the rows that were skipped.
    fn extend_cursor_source(&mut self, run: &mut FetchRun<'_>) -> SqlResult<()> {
        let limit = run.progress.source_limit.map(|it| it.saturating_mul(SOURCE_LIMIT_GROWTH));
        let mut rows =
            self.with_cursor_snapshot(run.progress, RowVisibility::Snapshot, |session| {
                session.read_cursor_source(&run.frame, run.plan, &run.plan.source, limit)
            })?;
        run.progress.source_limit = limit;
        run.progress.is_truncated = run.progress.source_limit == Some(rows.len());
        let known: BTreeSet<_> = run.progress.rows.iter().map(|row| &row.identity).collect();
        rows.retain(|row| !known.contains(&row.identity));
        drop(known);
        run.progress.add_rows(rows);
        Ok(())
    }

    /// Fails if the changed or missing row that `call` locks can be under another primary key now.
    fn check_keys_unchanged(&self, run: &FetchRun<'_>, call: &BoundExpr) -> SqlResult<()> {
        let names = [0, 1].map(|at: usize| run.frame.peek(&call.operands[at]));
        if let [Some(SqlValue::Text(schema)), Some(SqlValue::Text(name))] = names
            && let Some(table) = self.catalog.table(schema, name)
            && self.host.has_key_changes(table, &run.progress.snapshot)?
        {
            return Err(SqlError::concurrent_cursor_update());
        }
        Ok(())
    }

    /// Fails if the transaction has changed a row that was locked early. PostgreSQL would skip it.
    fn check_locked_row(&mut self, run: &FetchRun<'_>) -> SqlResult<()> {
        let [earlier @ .., row] = &run.progress.rows[..run.progress.next_row] else {
            return Ok(());
        };
        for (at, call) in run.plan.locks.iter().enumerate() {
            let (key, current) =
                self.identify_locked_row(&run.frame, call, RowVisibility::Latest)?;
            // One locked row can produce several result rows.
            let is_repeated = earlier.last().is_some_and(|it| it.identity.keys[at] == key);
            if !is_repeated && current != row.versions[at] {
                return Err(SqlError::early_cursor_effects());
            }
        }
        Ok(())
    }

    /// Runs `work` on the current row, in the cursor's snapshot if the plan needs that.
    fn run_stage<T>(
        &mut self,
        run: &mut FetchRun<'_>,
        work: impl FnOnce(&mut Self, &mut QueryFrame<'_>) -> SqlResult<T>,
    ) -> SqlResult<T> {
        let frame = &mut run.frame;
        if !run.plan.reads_at_fetch {
            return work(self, frame);
        }
        self.with_cursor_snapshot(run.progress, RowVisibility::Snapshot, |session| {
            work(session, frame)
        })
    }

    /// Runs the stages from `next_stage` on, and returns whether the row has passed all of them.
    fn run_cursor_stages(
        &mut self,
        run: &mut FetchRun<'_>,
        mut next_stage: usize,
    ) -> SqlResult<bool> {
        let plan = run.plan;
        let mut is_locked = false;
        while let Some(stage) = plan.stages.get(next_stage) {
            next_stage += 1;
            match stage {
                CursorStage::Assign(slot, value) => {
                    let value = self.run_stage(run, |session, frame| session.eval(frame, value))?;
                    run.frame.slots[*slot] = value;
                }
                CursorStage::Filter(condition) => {
                    let value =
                        self.run_stage(run, |session, frame| session.eval(frame, condition))?;
                    if !value.is_true() {
                        return Ok(false);
                    }
                }
                CursorStage::Expand(calls, slots) => {
                    let rows = self.run_stage(run, |session, frame| {
                        session.collect_rows(frame, calls, |_, frame| {
                            Ok(frame.save(slots.iter().copied()))
                        })
                    })?;
                    let bytes = rows.iter().map(|row| count_row_bytes(row)).sum();
                    self.meter.release(bytes);
                    if !rows.is_empty() {
                        let rows = Arc::new(rows);
                        let slots = slots.clone();
                        let expanded = ExpandedRows { rows, next_row: 0, slots, next_stage, bytes };
                        run.progress.expansions.push(expanded);
                    }
                    return Ok(false);
                }
                CursorStage::Branch { slot, side, stage_count } => {
                    if run.frame.slots[*slot].int() != *side {
                        next_stage += *stage_count;
                    }
                }
                CursorStage::CheckLocked => self.check_locked_row(run)?,
                CursorStage::Lock if is_locked => {}
                CursorStage::Lock => match self.lock_cursor_row(run)? {
                    LockOutcome::Unchanged => {}
                    LockOutcome::Replaced => {
                        is_locked = true;
                        next_stage = 0;
                    }
                    LockOutcome::Skipped => return Ok(false),
                },
            }
        }
        Ok(true)
    }

    fn lock_cursor_row(&mut self, run: &mut FetchRun<'_>) -> SqlResult<LockOutcome> {
        let plan = run.plan;
        for call in &plan.locks {
            if run.skips_locked(call) {
                // Without its policy, the call only tests whether the row is free.
                let mut probe = call.clone();
                probe.operands.pop();
                if !self.eval(&mut run.frame, &probe)?.is_true() {
                    return Ok(LockOutcome::Skipped);
                }
            }
        }
        let rows = Arc::clone(&run.progress.rows);
        let row = &rows[run.progress.next_row - 1];
        let mut changed = Vec::new();
        for (call, known) in plan.locks.iter().zip(&row.versions) {
            self.eval(&mut run.frame, call)?;
            let Some(known) = known else { continue };
            let (key, current) =
                self.identify_locked_row(&run.frame, call, RowVisibility::Latest)?;
            if current == Some(*known) {
                continue;
            }
            self.check_keys_unchanged(run, call)?;
            match (*known, current) {
                (
                    RowVersion::Committed { created_ms: before, .. },
                    Some(RowVersion::Committed { created_ms, .. }),
                ) if created_ms == before => changed.push((call, key)),
                // It was deleted, even if its key is in use again, or this transaction changed it.
                _ => return Ok(LockOutcome::Skipped),
            }
        }
        if changed.is_empty() {
            return Ok(LockOutcome::Unchanged);
        }
        // PostgreSQL returns the old or the new version, depending on the lock that the writer had.
        if changed.iter().any(|(call, _)| run.is_key_share(call)) {
            return Err(SqlError::concurrent_cursor_update());
        }
        if !plan.reads_single_rows() {
            for (call, key) in &changed {
                if self.fails_own_conditions(run, call, key)? {
                    return Ok(LockOutcome::Skipped);
                }
            }
            return Err(SqlError::concurrent_cursor_update());
        }
        let values = self.recheck_cursor_row(run, &row.identity)?;
        let Some(values) = values else { return Ok(LockOutcome::Skipped) };
        run.frame.restore(plan.saved.keys().copied(), values);
        Ok(LockOutcome::Replaced)
    }

    /// Whether the row `key`, which `call` locks, is now excluded whatever other rows contain.
    fn fails_own_conditions(
        &mut self,
        run: &FetchRun<'_>,
        call: &BoundExpr,
        key: &str,
    ) -> SqlResult<bool> {
        let Some(source) = run.plan.isolate_locked_table(call) else { return Ok(false) };
        let Some(lookup) = self.plan_row_lookup(source, key)? else { return Ok(false) };
        let mut frame = create_frame(run.plan, run.frame.variables, run.frame.path);
        let mut is_found = false;
        self.with_cursor_snapshot(run.progress, RowVisibility::Latest, |session| {
            session.drain_plan(&mut frame, &lookup, &mut |session, frame| {
                let (found, _) = session.identify_locked_row(frame, call, RowVisibility::Latest)?;
                is_found |= found == key;
                Ok(true)
            })
        })?;
        Ok(!is_found)
    }

    /// The current values of a changed row, if it still meets the conditions. No limit applies,
    /// because the row keeps its position even if it now sorts later.
    fn recheck_cursor_row(
        &mut self,
        run: &mut FetchRun<'_>,
        identity: &RowIdentity,
    ) -> SqlResult<Option<Vec<SqlValue>>> {
        if run.current_rows.is_none() {
            if let [key] = identity.keys.as_slice()
                && let Some(lookup) = self.plan_row_lookup(run.plan.source.clone(), key)?
            {
                let rows = self.read_latest_rows(run, &lookup)?;
                return Ok(rows
                    .into_iter()
                    .find(|it| it.identity == *identity)
                    .map(|it| it.values));
            }
            let rows = self.read_latest_rows(run, &run.plan.source)?;
            run.current_rows = Some(rows.into_iter().map(|it| (it.identity, it.values)).collect());
        }
        Ok(run.current_rows.as_mut().and_then(|current| current.remove(identity)))
    }

    /// Narrows a source with one table to the primary key of a row. Its filters and policies stay.
    fn plan_row_lookup(&mut self, mut source: PlanNode, key: &str) -> SqlResult<Option<PlanNode>> {
        let Some(scan) = source.find_cursor_scan() else { return Ok(None) };
        let Some(row) = self.host.read_row(&scan.table, key)? else { return Ok(None) };
        let Some(conditions) = scan.build_row_lookup(&row.values) else { return Ok(None) };
        scan.conditions = conditions;
        scan.search = None;
        Ok(Some(source))
    }
}

impl FetchRun<'_> {
    fn skips_locked(&self, call: &BoundExpr) -> bool {
        let [.., policy] = &call.operands[..] else { return false };
        self.frame.peek(policy).map(SqlValue::int) == Some(LockPolicy::SkipLocked as i64)
    }

    fn is_key_share(&self, call: &BoundExpr) -> bool {
        let [.., mode, _policy] = &call.operands[..] else { return false };
        self.frame.peek(mode).map(SqlValue::int) == Some(LockMode::AccessShare as i64)
    }

    /// Puts the next row into the frame, and returns the first stage that it needs.
    fn load_next_row(&mut self) -> Option<usize> {
        let progress = &mut *self.progress;
        let Some(mut expanded) = progress.expansions.pop() else {
            let row = progress.rows.get(progress.next_row)?;
            self.frame.restore(self.plan.saved.keys().copied(), row.values.iter().cloned());
            progress.next_row += 1;
            return Some(0);
        };
        let next_stage = expanded.next_stage;
        let values = expanded.rows[expanded.next_row].iter().cloned();
        self.frame.restore(expanded.slots.iter().copied(), values);
        expanded.next_row += 1;
        if expanded.next_row < expanded.rows.len() {
            progress.expansions.push(expanded);
        }
        Some(next_stage)
    }
}
