//! The executor. This file runs one statement: it finds or binds the plan, checks privileges and
//! creates the [`QueryFrame`]. [`operators`] runs the nodes of the plan.
//!
//! Execution is push-based. An operator writes a row into the frame's *slots*, which hold the
//! current value of each column, and calls its [`RowSink`]. A sink returns false to stop early, and
//! operators pass that result on. Scans, filters, projections, hash joins and aggregates can also
//! pass many rows at once: see `row_batch`.

pub(crate) mod connection;
mod cursor;
pub(crate) mod eval;
pub(crate) mod materialized;
mod operators;
mod partitions;
mod planning;
pub(crate) mod portal;
pub(crate) mod prepared;
pub(crate) mod program;
pub(crate) mod session;
pub(crate) mod session_functions;
pub(crate) mod session_state;
pub(crate) mod stream;
mod system_catalog;
mod table_commands;
pub(crate) mod temporary_tables;
mod temporary_views;
pub(crate) mod write;

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub(crate) use self::operators::rows::compare_rows;
pub use self::session::SqlSession;

pub(crate) use self::program::path_owner::PathOwner;
use crate::base::{SqlResult, sqlstate};
use crate::bind::bind_in_context;
use crate::catalog::SearchPath;
use crate::catalog::logins::ConfinedRole;
use crate::catalog::temporary_views::list_with_dependencies;
use crate::plan::host::QueryResult;
use crate::plan::{BoundExpr, BoundQuery, PlanNode, ProgramCache};
use crate::syntax::program::{ProgramSyntax, QueryId};
use crate::value::{SqlType, SqlValue};

/// The work units that are charged for binding one node of a plan that is not cached.
const BIND_UNITS_PER_NODE: usize = 64;

type RowList = Vec<Vec<SqlValue>>;

/// Receives each row, and returns whether it wants more.
type RowSink<'s, 'a> =
    &'s mut dyn FnMut(&mut SqlSession<'a>, &mut QueryFrame<'_>) -> SqlResult<bool>;

/// The context in which a query runs: its program, and the current values of that program's
/// variables.
pub(crate) struct QueryContext<'p> {
    pub(crate) program: &'p ProgramSyntax,
    pub(crate) cache: &'p ProgramCache,
    pub(crate) path: SearchPath<'p>,
    pub(crate) values: &'p [SqlValue],
    pub(crate) types: &'p [SqlType],
    /// Whether the function is declared not to write.
    pub(crate) is_stable: bool,
}

/// The rows of a query.
struct ReadResult {
    result: QueryResult,
    /// The last row, counted from 1, whose computation has written something, or 0. The end of the
    /// result counts as one more row.
    last_writing_row: usize,
}

/// The state of one running statement.
#[derive(Default)]
struct QueryFrame<'p> {
    variables: &'p [SqlValue],
    path: SearchPath<'p>,
    slots: Vec<SqlValue>,
    /// Whether the statement reads each slot. An empty list means that it reads all slots.
    used_slots: &'p [bool],
    /// The value of the innermost `ExprKind::Let`.
    subject: SqlValue,
    /// The cached values of `ExprKind::Once` expressions, keyed by their memory address.
    stable_values: BTreeMap<usize, SqlValue>,
    /// The plan of each join, keyed by the candidate list's memory address.
    join_orders: BTreeMap<usize, planning::join_planning::ChosenJoin>,
    /// The keys by which running joins narrow their left sides.
    key_filters: operators::join::PassedFilters,
    /// Plans that were built for estimates. Keeping them keeps the keys of `stable_values` unique.
    estimated_plans: Vec<Rc<PlanNode>>,
    /// What the runs of each correlated subquery share, keyed by its buffer number.
    subqueries: BTreeMap<usize, Box<operators::subquery::SubqueryState>>,
    /// The rows that each decorrelated subquery currently reads, keyed by their buffer number.
    partitions: BTreeMap<usize, operators::subquery::RowPartition>,
    /// The cost so far of single-key lookups in each subquery, keyed by its buffer number.
    probe_costs: BTreeMap<usize, planning::estimate::LookupCost>,
    /// How many leading `ORDER BY` keys each scan satisfies, keyed by the scan's first slot. A sort
    /// requests an order by inserting 0, and the scan then stores the actual count.
    ordered_keys: BTreeMap<usize, usize>,
    /// The results of CTEs and uncorrelated subqueries, once they are computed.
    buffers: Vec<Option<Rc<operators::spill::RowStore>>>,
    /// The values of the `IN`, `ANY` and `ALL` subqueries that have spilled, by buffer number.
    stored_lists: BTreeMap<usize, operators::subquery_lists::StoredList>,
    /// Whether scans must finish before their rows are used, because writes invalidate cursors.
    /// Under streaming limits, the cursors of ordinary table scans stay valid.
    drains_scans: bool,
    /// Whether `events` records all inserted and updated rows, and not only those of upserts.
    tracks_written_rows: bool,
    /// Whether the statement has no side effects, so that its rows can be evaluated in batches.
    allows_batches: bool,
    /// A hint for the next scan: how many rows its consumer is likely to need.
    rows_wanted: Option<usize>,
    /// The writes whose AFTER triggers fire when the statement ends.
    events: write::StatementEvents,
}

impl QueryFrame<'_> {
    fn is_used(&self, slot: usize) -> bool {
        self.used_slots.get(slot) != Some(&false)
    }

    fn save(&self, slots: impl IntoIterator<Item = usize>) -> Vec<SqlValue> {
        slots.into_iter().map(|slot| self.slots[slot].clone()).collect()
    }

    fn read_slots(&self, slots: &[usize]) -> impl ExactSizeIterator<Item = SqlValue> {
        slots.iter().map(move |slot| self.slots[*slot].clone())
    }

    /// The size of the computed values that the frame keeps from one row to the next.
    fn count_live_bytes(&self) -> usize {
        let buffers = self.buffers.iter().flatten().filter_map(|rows| rows.in_memory()?.first());
        let cached = buffers.flatten().chain(self.stable_values.values());
        self.slots.iter().chain(cached).map(|value| value.measure().0).sum()
    }

    fn restore(
        &mut self,
        slots: impl IntoIterator<Item = usize>,
        values: impl IntoIterator<Item = SqlValue>,
    ) {
        slots.into_iter().zip(values).for_each(|(slot, value)| self.slots[slot] = value);
    }
}

impl SqlSession<'_> {
    /// The plan of a query whose program names a temporary table. Other sessions must not use it.
    fn load_session_plan(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
    ) -> SqlResult<Option<Arc<BoundQuery>>> {
        let tables = self.temporary.list();
        if tables.is_empty() {
            return Ok(None);
        }
        let relations = &context.program.summary.relations;
        self.meter.spend(tables.len() * (1 + relations.len() / 16))?;
        let tables = list_with_dependencies(tables, |table| {
            relations.iter().any(|it| it.name == table.definition.name)
        });
        if tables.is_empty() || context.program.is_resolved_early {
            return Ok(None);
        }
        self.allow_large_tables();
        for table in &tables {
            self.temporary.load(table, &mut self.meter)?;
        }
        let key = (std::ptr::from_ref(context.cache).addr(), id);
        if let Some(query) = self.temporary.plans.get(&key)
            && query.assumptions.iter().all(|(slot, assumed)| context.types[*slot] == *assumed)
        {
            return Ok(Some(query.clone()));
        }
        let (bound, nodes) = bind_in_context(
            self.catalog,
            context.path,
            context.program,
            context.cache,
            context.types,
            id,
            &tables,
        );
        self.meter.spend(nodes * BIND_UNITS_PER_NODE)?;
        let query = Arc::new(bound.map_err(|error| self.blame_postponed(error))?);
        if !context.cache.plans.is_empty() {
            self.temporary.plans.insert(key, query.clone());
        }
        Ok(Some(query))
    }

    /// Runs a query as one statement. `run` receives the plan, which is bound at its first use.
    fn with_query<T>(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
        run: impl FnOnce(&mut Self, &BoundQuery, &mut QueryFrame<'_>) -> SqlResult<T>,
    ) -> SqlResult<T> {
        // Each query has a few write-once cache entries, because its plan depends on the current
        // types of its `record` variables. Look for a plan that was bound for these types.
        let variants = context.cache.plans.get(id).map_or(&[][..], |variants| &variants[..]);
        let matches_types = |query: &&BoundQuery| {
            query.assumptions.iter().all(|(slot, assumed)| context.types[*slot] == *assumed)
        };
        let uncached;
        let session_plan = self.load_session_plan(context, id)?;
        let shared_plan =
            variants.iter().map_while(|it| it.get().map(|it| &**it)).find(matches_types);
        let query = match session_plan.as_deref().or(shared_plan) {
            Some(query) => query,
            None => {
                let (bound, nodes) = bind_in_context(
                    self.catalog,
                    context.path,
                    context.program,
                    context.cache,
                    context.types,
                    id,
                    &[],
                );
                let mut bound = bound.map(Box::new).map(Some);
                if let Ok(bound) = &mut bound
                    && let Some(free) = variants.iter().find(|it| it.get().is_none())
                {
                    // Move the plan into the free entry, which leaves `None` in `bound`. If
                    // another thread filled the entry first, `bound` keeps the plan.
                    *bound = bound.take().and_then(|it| free.set(it).err());
                }
                // Charge the work budget for binding, unless the plan is now cached.
                if !matches!(bound, Ok(None)) {
                    self.meter.spend(nodes * BIND_UNITS_PER_NODE)?;
                }
                uncached = bound.map_err(|error| self.blame_postponed(error))?;
                let cached =
                    || variants.iter().map_while(|it| it.get().map(|it| &**it)).find(matches_types);
                uncached
                    .as_deref()
                    .or_else(cached)
                    .ok_or_else(|| error!(sqlstate::INTERNAL_ERROR, "a plan was lost"))?
            }
        };
        if !self.postponed.is_empty() {
            self.check_postponed_effects(context, query)?;
        }
        if query.is_write && context.is_stable {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "writes are not allowed in a non-volatile function"
            );
        }
        if !query.field_uses.is_empty() {
            self.host.authorize_fields(&query.field_uses)?;
            if !self.list_authors().is_empty() {
                self.authorize_authors(&query.field_uses)?;
            }
        }
        self.authorize_views(&query.views)?;
        if !self.is_in_stored_expression {
            query.called_schemas.iter().try_for_each(|schema| self.authorize_schema(schema))?;
        }
        query.required_calls.iter().try_for_each(|function| self.require_execute(function))?;
        self.meter.spend(2 + query.slot_count / 4)?;
        let mut frame = QueryFrame {
            variables: context.values,
            path: context.path,
            slots: vec![SqlValue::Null; query.slot_count],
            used_slots: &query.used_slots,
            buffers: vec![None; query.buffer_count],
            events: write::StatementEvents::new(&query.written_tables),
            tracks_written_rows: query.tracks_written_rows,
            drains_scans: query.writes_while_reading,
            allows_batches: !(query.is_write || query.writes_while_reading || query.is_volatile),
            ..QueryFrame::default()
        };
        // Record where this statement's writes begin, for the host's constraint checks.
        let (outer_bytes, first_write) =
            (self.meter.statement_bytes, query.is_write.then(|| self.host.mark_writes()));
        let outer_computed_bytes = self.meter.computed_bytes;
        // A function that cannot write shares the snapshot of the statement that calls it.
        let has_snapshot = !context.is_stable || !self.host.is_in_statement();
        let outer_snapshot = self.temporary.snapshot;
        if has_snapshot {
            self.renew_snapshot_after_sleep()?;
            self.host.begin_statement();
            self.temporary.snapshot = Some(self.temporary.now());
        }
        let result = run(self, query, &mut frame).and_then(|result| {
            if !self.postponed.is_empty() {
                self.check_postponed_order(context, query)?;
            }
            first_write
                .map(|first_write| self.finish_statement(first_write, frame.events))
                .transpose()?;
            Ok(result)
        });
        if has_snapshot {
            self.host.end_statement();
            self.temporary.snapshot = outer_snapshot;
        }
        self.meter.statement_bytes = outer_bytes;
        self.meter.computed_bytes = outer_computed_bytes;
        result
    }

    /// Runs a query and keeps its first `rows_max` rows. If `rows_max` is 0, the query runs to its
    /// end and keeps none. Returns `(result, returns_rows, is_write)`.
    pub(crate) fn run_query(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
        rows_max: usize,
    ) -> SqlResult<(QueryResult, bool, bool)> {
        if let Some(output) = self.try_delegate(context, id, rows_max) {
            return output;
        }
        self.with_query(context, id, |session, query, frame| {
            let read = session.read_result(frame, query, rows_max, None)?;
            Ok((read.result, query.returns_rows, query.is_write))
        })
    }

    /// Runs `query`. Its rows go to `store` if there is one, and otherwise into the result.
    /// `rows_max` is as for [`Self::run_query`].
    fn read_result(
        &mut self,
        frame: &mut QueryFrame<'_>,
        query: &BoundQuery,
        rows_max: usize,
        mut store: Option<&mut dyn stream::ResultSink>,
    ) -> SqlResult<ReadResult> {
        let mut result =
            QueryResult { row_type: query.row_type.clone(), rows: Vec::new(), row_count: 0 };
        let mut kept_count = 0;
        let mut last_writing_row = 0;
        let mut known_writes = self.count_effects(query.has_effects);
        frame.rows_wanted = (1..usize::MAX).contains(&rows_max).then_some(rows_max);
        let reads_all = frame.rows_wanted.is_none();
        self.feed_sink(frame, &query.plan, reads_all, &mut |session, frame| {
            let row = session.eval_all(frame, &query.outputs)?;
            result.row_count += 1;
            if query.returns_rows && kept_count < rows_max {
                kept_count += 1;
                if let Some(store) = &mut store {
                    session.meter.reserve(count_row_bytes(&row))?;
                    store.push_row(&row, &mut session.meter)?;
                } else {
                    result.rows.push(session.retain_row(row)?);
                }
            }
            if known_writes != session.count_effects(query.has_effects) {
                known_writes = session.count_effects(query.has_effects);
                last_writing_row = kept_count;
            }
            Ok(query.is_write || rows_max == 0 || kept_count < rows_max)
        })?;
        if known_writes != self.count_effects(query.has_effects) {
            last_writing_row = kept_count + 1;
        }
        Ok(ReadResult { result, last_writing_row })
    }

    /// Counts the written rows, including temporary ones, and the queued requests and messages.
    /// If the query `has_effects`, also counts changes of sequences, settings and advisory locks.
    fn count_effects(&self, has_effects: bool) -> u64 {
        let other_effects = if has_effects { self.effect_count } else { 0 };
        other_effects + self.meter.written_rows() + self.temporary.now() as u64
    }

    /// Evaluates a query that has one column and at most one row.
    fn evaluate(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
    ) -> SqlResult<(SqlValue, SqlType)> {
        self.evaluate_and_describe(context, id, |_| {})
    }

    /// Like [`Self::evaluate`], and passes the row type of the query to `describe`.
    fn evaluate_and_describe(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
        describe: impl FnOnce(&crate::value::RowType),
    ) -> SqlResult<(SqlValue, SqlType)> {
        if let Some(output) = self.try_delegate(context, id, 2) {
            let (result, ..) = output?;
            describe(&result.row_type);
            return match (&result.row_type.fields[..], &result.rows[..]) {
                ([(_, only)], []) => Ok((SqlValue::Null, only.clone())),
                ([(_, only)], [row]) => Ok((row[0].clone(), only.clone())),
                ([_], _) => {
                    bail!(sqlstate::CARDINALITY_VIOLATION, "query returned more than one row")
                }
                (fields, _) => {
                    bail!(sqlstate::SYNTAX_ERROR, "query returned {} columns", fields.len())
                }
            };
        }
        self.with_query(context, id, |session, query, frame| {
            let [output] = &query.outputs[..] else {
                bail!(sqlstate::SYNTAX_ERROR, "query returned {} columns", query.outputs.len())
            };
            describe(&query.row_type);
            let value = session.eval_single(frame, &query.plan, output)?;
            // As in PostgreSQL, an expression with a subquery counts as a statement.
            if query.buffer_count > 0 && !context.program.is_resolved_early {
                session.set_row_count(1);
            }
            Ok((value, output.result.or_text()))
        })
    }

    fn evaluate_as(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
        target: &SqlType,
    ) -> SqlResult<SqlValue> {
        let (value, source) = self.evaluate(context, id)?;
        self.cast_value(value, &source, target, context.path)
    }

    fn eval_single(
        &mut self,
        frame: &mut QueryFrame<'_>,
        plan: &PlanNode,
        output: &BoundExpr,
    ) -> SqlResult<SqlValue> {
        let mut value = None;
        self.run_plan(frame, plan, &mut |session, frame| match value
            .replace(session.eval(frame, output)?)
        {
            None => Ok(true),
            Some(_) => {
                bail!(
                    sqlstate::CARDINALITY_VIOLATION,
                    "more than one row returned by a query used as an expression"
                )
            }
        })?;
        let value = value.unwrap_or_default();
        // The scan may have stopped counting the value when it moved to the next row.
        if self.meter.limits.recounts_values() && !matches!(plan, PlanNode::Unit) {
            self.meter.charge_value(value)
        } else {
            Ok(value)
        }
    }

    /// Evaluates a check, default, generated column or trigger condition.
    fn evaluate_standalone(
        &mut self,
        author: Option<Arc<ConfinedRole>>,
        program: &ProgramSyntax,
        values: &[SqlValue],
        types: &[SqlType],
        target: &SqlType,
    ) -> SqlResult<SqlValue> {
        let cache = self.catalog.load_program(program, None, types, None)?;
        let context =
            QueryContext { program, cache: &cache, path: None, values, types, is_stable: true };
        let was_stored = std::mem::replace(&mut self.is_in_stored_expression, true);
        let value = self.run_as_author(author, |session| session.evaluate(&context, 0));
        let value = value.and_then(|(value, source)| {
            // Cast strings in UTC, so that a default such as `'2024-01-01'` does not depend on the
            // session's time zone.
            let zone = (source == SqlType::Text).then(crate::value::SessionZone::default);
            self.with_zone(zone, |session| session.cast_value(value, &source, target, None))
        });
        self.is_in_stored_expression = was_stored;
        value
    }

    /// Counts `row` against the memory limit until the statement ends, and returns it.
    fn retain_row(&mut self, row: Vec<SqlValue>) -> SqlResult<Vec<SqlValue>> {
        self.meter.retain(count_row_bytes(&row)).map(|()| row)
    }
}

fn count_row_bytes(row: &[SqlValue]) -> usize {
    size_of::<Vec<SqlValue>>() + SqlValue::count_held_bytes(row)
}
