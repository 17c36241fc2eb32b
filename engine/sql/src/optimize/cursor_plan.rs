//! Divides the plan of a cursor's query in two, because the executor cannot pause.
//!
//! The *source* reads the tables in the snapshot of the cursor's opening. The *stages* hold the row
//! locks and volatile calls, and run for a row when it is fetched. If a query cannot be divided,
//! all of it is the source, which then waits for the first fetch.

use std::collections::{BTreeMap, BTreeSet};

use super::cursor_streaming::{
    StreamScope, completes_by_first_row, has_correlated_locks, has_streamed_locks,
    inline_streamed_ctes, is_self_contained, list_streamed_exprs,
};
use crate::base::limits::{RETAINED_NODES_MAX, with_stack};
use crate::catalog::TableField;
use crate::plan::host::ScanOperator;
use crate::plan::walk::count_copied_nodes;
use crate::plan::{
    BoundExpr, BoundQuery, ConditionPlan, ExprKind, JoinPlan, PlanNode, ScanPlan, TestPlan,
};
use crate::syntax::keywords::IndexKind;
use crate::syntax::tree::{JoinKind, SetOperator};
use crate::value::{SqlType, SqlValue};

/// The most rows of `VALUES` that become stages. Each row passes the branches of all others.
const VALUES_BRANCHES_MAX: usize = 256;

/// One step of the work for a fetched row.
pub(crate) enum CursorStage {
    /// Evaluates the expression into the slot.
    Assign(usize, BoundExpr),
    Filter(BoundExpr),
    /// Continues once for each row that the plan writes into the slots.
    Expand(PlanNode, Vec<usize>),
    /// Takes [`CursorPlan::locks`].
    Lock,
    /// Fails if a row that the source has locked has changed since.
    CheckLocked,
    /// Skips the next stages, unless `slot` says that the row is from this side of a `UNION ALL`,
    /// or has this position in `VALUES`.
    Branch {
        slot: usize,
        side: i64,
        stage_count: usize,
    },
}

/// What the source of a cursor does besides reading.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum SourceKind {
    /// Nothing, so it runs when the cursor opens.
    Pure,
    /// It has locks or side effects that PostgreSQL can also complete at the first fetch.
    Deferred,
    /// Like `Deferred`, but it is the whole query.
    Whole,
    /// It is the whole query, and runs ahead of PostgreSQL, so later fetches are checked.
    RunsAhead,
}

/// A query that can run in parts.
pub(crate) struct CursorPlan {
    pub(crate) source: PlanNode,
    pub(crate) source_kind: SourceKind,
    /// Whether the source takes locks that PostgreSQL takes only as their rows are fetched.
    pub(crate) locks_ahead: bool,
    /// Whether the stages and outputs read tables, and so need the snapshot of the opening.
    pub(crate) reads_at_fetch: bool,
    /// What is kept of each row of the source, by the slot from which the stages read it.
    pub(crate) saved: BTreeMap<usize, BoundExpr>,
    pub(crate) stages: Vec<CursorStage>,
    /// The calls of `lock_row`, one for each locked table.
    pub(crate) locks: Vec<BoundExpr>,
    pub(crate) outputs: Vec<BoundExpr>,
    /// These count the rows that have passed all stages.
    pub(crate) limit: Option<Box<BoundExpr>>,
    pub(crate) offset: Option<Box<BoundExpr>>,
    /// The slot from which the source reads its own limit.
    pub(crate) limit_slot: usize,
    /// Whether a stage filters or expands rows, so that the source cannot stop at the limit.
    pub(crate) changes_row_count: bool,
    pub(crate) slot_count: usize,
    pub(crate) used_slots: Vec<bool>,
    pub(crate) buffer_count: usize,
    pub(crate) writes_while_reading: bool,
    pub(crate) has_effects: bool,
    /// The size of the plan that was copied.
    pub(crate) node_count: usize,
}

impl CursorPlan {
    /// Whether each row of the source depends on nothing but one row of one table.
    pub(crate) fn reads_single_rows(&self) -> bool {
        self.source.clone().find_cursor_scan().is_some()
            && !can_contain(&self.source, can_read_tables)
            && !self.saved.values().any(can_read_tables)
    }

    /// The nodes of the source, including those of its subqueries.
    pub(crate) fn list_nodes(&self) -> Vec<&PlanNode> {
        list_nested_nodes(vec![&self.source], self.saved.values().collect())
    }

    /// Whether none of `nodes` locks a row or has side effects.
    fn are_pure(&self, nodes: Vec<&PlanNode>) -> bool {
        let mut exprs = nodes.into_iter().flat_map(PlanNode::list_exprs);
        !exprs.any(|it| it.locks_row() || self.can_have_effects(it))
    }

    /// Whether `count`, a `LIMIT` or `OFFSET`, can be evaluated before the first fetch.
    fn can_evaluate_early(&self, count: &BoundExpr) -> bool {
        !count.is_volatile() && self.are_pure(list_nested_nodes(Vec::new(), vec![count]))
    }

    fn can_have_effects(&self, expr: &BoundExpr) -> bool {
        self.has_effects
            && expr.any(&mut |kind| match kind {
                ExprKind::BuiltIn(function) => function.has_effects(),
                other => other.is_volatile(),
            })
    }

    /// Scans the table that `call` locks, with the conditions that depend only on its own row.
    pub(crate) fn isolate_locked_table(&self, call: &BoundExpr) -> Option<PlanNode> {
        let mut nodes = vec![&self.source];
        while let Some(node) = nodes.pop() {
            if let PlanNode::Filter(input, conditions) = node
                && let PlanNode::Scan(scan) = &**input
                && scan.is_locked_by(call)
            {
                let slots = scan.base..=scan.key_slot();
                let mut conditions = conditions.clone();
                conditions.retain(|it| {
                    !it.is_volatile()
                        && !can_read_tables(it)
                        && !it.reads(|slot| !slots.contains(&slot))
                });
                return Some(PlanNode::Filter(input.clone(), conditions));
            }
            // Outside a definer view, the errors of its conditions could reveal hidden values.
            if !matches!(node, PlanNode::Barrier(_)) {
                nodes.extend(node.list_inputs());
            }
        }
        None
    }
}

/// Lists `nodes`, their inputs, and the nodes of all subqueries in them and in `exprs`.
pub(crate) fn list_nested_nodes<'p>(
    mut nodes: Vec<&'p PlanNode>,
    mut exprs: Vec<&'p BoundExpr>,
) -> Vec<&'p PlanNode> {
    let mut listed = Vec::new();
    let mut visited = BTreeSet::new();
    loop {
        while let Some(expr) = exprs.pop() {
            exprs.extend(&expr.operands);
            if let ExprKind::Subquery(subquery) | ExprKind::Exists(subquery) = &expr.kind
                && visited.insert(subquery.0.buffer)
            {
                nodes.push(&subquery.0.plan);
                exprs.push(&subquery.0.output);
            }
        }
        let Some(node) = nodes.pop() else { return listed };
        listed.push(node);
        nodes.extend(node.list_inputs());
        exprs.extend(node.list_exprs());
    }
}

/// Whether `expr` can read tables in the snapshot of its statement.
fn can_read_tables(expr: &BoundExpr) -> bool {
    expr.any(&mut |kind| needs_statement(kind) && !matches!(kind, ExprKind::Store(_)))
}

impl PlanNode {
    /// The scan of a cursor's source, unless the source joins several relations.
    pub(crate) fn find_cursor_scan(&mut self) -> Option<&mut ScanPlan> {
        let mut node = self;
        loop {
            node = match node {
                Self::Scan(scan) => return Some(&mut **scan),
                Self::With(_, input)
                | Self::Filter(input, _)
                | Self::Project(input, ..)
                | Self::Limit { input, .. } => &mut **input,
                Self::Sort(sort) => &mut sort.input,
                Self::Barrier(barrier) => &mut barrier.input,
                _ => return None,
            };
        }
    }
}

impl ScanPlan {
    fn key_slot(&self) -> usize {
        self.base + self.table.width()
    }

    /// Whether `call`, one of [`CursorPlan::locks`], locks the rows of this scan.
    pub(crate) fn is_locked_by(&self, call: &BoundExpr) -> bool {
        call.operands.iter().any(|it| it.as_slot() == Some(self.key_slot()))
    }

    /// The conditions that look up `row` by its primary key, if that consists of simple types.
    pub(crate) fn build_row_lookup(&self, row: &[SqlValue]) -> Option<Vec<ConditionPlan>> {
        let key = self.table.definition.indexes.iter().find(|it| it.kind == IndexKind::Primary)?;
        let mut conditions = Vec::new();
        for field in &key.fields {
            let TableField::Column(at) = *field else { return None };
            let value = row.get(at)?;
            if !matches!(value, SqlValue::Int(_) | SqlValue::Text(_) | SqlValue::Uuid(_)) {
                return None;
            }
            conditions.push(ConditionPlan::Test(TestPlan {
                field: TableField::Column(at),
                functions: Vec::new(),
                operator: ScanOperator::Equal,
                value: BoundExpr::constant(value.clone(), self.table.field_types[at].clone()),
            }));
        }
        Some(conditions)
    }
}

/// Whether an expression needs the snapshot or other state of its statement. A volatile function
/// does not, because it takes its own snapshots.
fn needs_statement(kind: &ExprKind) -> bool {
    match kind {
        ExprKind::Subquery(_) | ExprKind::Exists(_) | ExprKind::Store(_) => true,
        ExprKind::Call(..) => !kind.is_volatile(),
        _ => false,
    }
}

/// Whether one of the expressions of `plan` passes `test`.
fn can_contain(plan: &PlanNode, test: impl Fn(&BoundExpr) -> bool) -> bool {
    let is_free = |node: &PlanNode| !node.list_exprs().into_iter().any(&test);
    count_copied_nodes(vec![plan], Vec::new(), usize::MAX, is_free).is_none()
}

/// Whether `plan` only calls functions, and filters or projects their rows.
fn only_calls_functions(mut plan: &PlanNode) -> bool {
    while let PlanNode::Project(input, ..)
    | PlanNode::Filter(input, _)
    | PlanNode::Expand { input, .. } = plan
    {
        plan = &**input;
    }
    matches!(plan, PlanNode::Unit)
}

/// Whether `plan` only projects the rows of a `LIMIT` that has no `OFFSET`.
fn projects_limit(mut plan: &PlanNode) -> bool {
    loop {
        plan = match plan {
            PlanNode::Project(input, ..) => &**input,
            PlanNode::Filter(input, conditions) if conditions.is_empty() => &**input,
            other => return matches!(other, PlanNode::Limit { offset: None, .. }),
        };
    }
}

/// Removes the probes of `SKIP LOCKED`, because a row can be released before it is fetched.
fn remove_probes(plan: &mut PlanNode) {
    with_stack(|| match plan {
        PlanNode::Filter(input, conditions) => {
            conditions.retain(|it| !it.probes_row());
            remove_probes(input);
        }
        PlanNode::With(_, input) | PlanNode::Project(input, ..) | PlanNode::Limit { input, .. } => {
            remove_probes(input);
        }
        PlanNode::Sort(sort) => remove_probes(&mut sort.input),
        PlanNode::Barrier(barrier) => remove_probes(&mut barrier.input),
        _ => {}
    });
}

/// Moves work from a source into the stages. Its methods return `None` if that is impossible.
struct PlanSplitter<'q> {
    query: &'q BoundQuery,
    plan: CursorPlan,
    /// The slots that the stages write.
    late_slots: BTreeSet<usize>,
}

/// Whether a stage always evaluates an expression, or only for some rows of the source.
#[derive(Clone, Copy, PartialEq)]
enum StageReachability {
    Always,
    Conditional,
}

impl PlanSplitter<'_> {
    fn has_effects(&self, expr: &BoundExpr) -> bool {
        self.plan.can_have_effects(expr)
    }

    fn reads_late_slot(&self, expr: &BoundExpr) -> bool {
        expr.reads(|slot| self.late_slots.contains(&slot))
    }

    fn must_wait(&self, expr: &BoundExpr) -> bool {
        self.plan.changes_row_count
            || self.has_effects(expr)
            || self.reads_late_slot(expr)
            || (self.query.locks_rows && has_correlated_locks(expr))
    }

    /// Makes the source save those of `slots` that it computes.
    fn save_slots(&mut self, slots: &[usize]) {
        for &slot in slots {
            if !self.late_slots.contains(&slot) && self.query.used_slots.get(slot) != Some(&false) {
                self.plan.saved.insert(slot, BoundExpr::slot(slot, SqlType::Dynamic));
            }
        }
    }

    /// Lets a stage run `expr`, if it is a stable call or a subquery that runs for each row anyway.
    fn allow_late_read(&mut self, expr: &BoundExpr) -> Option<()> {
        match &expr.kind {
            ExprKind::Call(..) if self.query.has_effects => {}
            ExprKind::Subquery(subquery)
                if (self.has_effects(expr) || has_correlated_locks(expr))
                    && is_self_contained(&subquery.0.plan, vec![&subquery.0.output]) =>
            {
                self.save_slots(&subquery.0.outer_slots);
            }
            _ => return None,
        }
        self.plan.reads_at_fetch = true;
        Some(())
    }

    fn allocate_slot(&mut self) -> usize {
        self.plan.slot_count += 1;
        self.plan.slot_count - 1
    }

    /// Makes the source save the slots that `expr` reads, and its parts that need the snapshot.
    fn save_inputs(
        &mut self,
        expr: &mut BoundExpr,
        mut reachability: StageReachability,
    ) -> Option<()> {
        if let Some(slot) = expr.as_slot()
            && !self.late_slots.contains(&slot)
        {
            self.plan.saved.insert(slot, expr.clone());
        }
        let is_fixed = |kind: &ExprKind| {
            kind.is_volatile() || matches!(kind, ExprKind::Subject | ExprKind::Store(_))
        };
        // A conditional part could fail for a row that never reaches it.
        let can_run_early = reachability == StageReachability::Always
            && expr.any(&mut needs_statement)
            && !expr.any(&mut &is_fixed)
            && !self.must_wait(expr);
        if can_run_early || crate::plan::patterns::is_row_version(expr) {
            let slot = self.allocate_slot();
            let saved = BoundExpr::slot(slot, expr.result.clone());
            self.plan.saved.insert(slot, std::mem::replace(expr, saved));
        }
        if needs_statement(&expr.kind) {
            self.allow_late_read(expr)?;
        }
        let can_skip =
            matches!(expr.kind, ExprKind::And | ExprKind::Or | ExprKind::Case | ExprKind::Coalesce);
        for operand in &mut expr.operands {
            with_stack(|| self.save_inputs(operand, reachability))?;
            if can_skip {
                reachability = StageReachability::Conditional;
            }
        }
        Some(())
    }

    /// Takes `expr` out of the source, and leaves null in its place.
    fn take_expr(&mut self, expr: &mut BoundExpr) -> Option<BoundExpr> {
        self.save_inputs(expr, StageReachability::Always)?;
        let null = BoundExpr::constant(SqlValue::Null, expr.result.clone());
        Some(std::mem::replace(expr, null))
    }

    fn take_lock(&mut self, call: &mut BoundExpr) -> Option<()> {
        let call = self.take_expr(call)?;
        self.plan.locks.push(call);
        Some(())
    }

    fn split_output(&mut self, slot: usize, output: &mut BoundExpr) -> Option<()> {
        if output.locks_row() {
            return self.take_lock(output);
        }
        let is_used = self.query.used_slots.get(slot) != Some(&false);
        // Without side effects, a volatile call waits only if it is a column of the result.
        let is_returned = self.query.outputs.iter().any(|it| it.as_slot() == Some(slot));
        let is_volatile = output.is_volatile();
        if (is_used || is_volatile) && (self.must_wait(output) || (is_returned && is_volatile)) {
            let value = self.take_expr(output)?;
            self.plan.stages.push(CursorStage::Assign(slot, value));
            self.late_slots.insert(slot);
        }
        Some(())
    }

    fn split_conditions(&mut self, conditions: &mut Vec<BoundExpr>) -> Option<()> {
        for mut condition in std::mem::take(conditions) {
            if condition.locks_row() {
                self.take_lock(&mut condition)?;
            } else if !condition.probes_row() && self.must_wait(&condition) {
                let condition = self.take_expr(&mut condition)?;
                self.plan.stages.push(CursorStage::Filter(condition));
                self.plan.changes_row_count = true;
            } else {
                conditions.push(condition);
            }
        }
        Some(())
    }

    /// Splits the operators that pass on one row at a time, from the lowest one up to `node`.
    fn split_node(&mut self, node: &mut PlanNode) -> Option<()> {
        match node {
            PlanNode::With(_, input) => with_stack(|| self.split_node(input))?,
            PlanNode::Project(input, outputs, base) => {
                with_stack(|| self.split_node(input))?;
                for (slot, output) in (*base..).zip(outputs) {
                    self.split_output(slot, output)?;
                }
            }
            PlanNode::Filter(input, conditions) => {
                with_stack(|| self.split_node(input))?;
                self.split_conditions(conditions)?;
            }
            PlanNode::Sort(sort) => {
                for (slot, output) in &mut sort.deferred {
                    self.split_output(*slot, output)?;
                }
            }
            // Only locks may leave a definer view. Other errors could reveal its hidden values.
            PlanNode::Barrier(barrier) => {
                with_stack(|| self.split_node(&mut barrier.input))?;
                return self.plan.stages.is_empty().then_some(());
            }
            PlanNode::Expand { .. } => self.split_calls(node)?,
            PlanNode::Values(rows, base)
                if rows.len() <= VALUES_BRANCHES_MAX
                    && rows.iter().flatten().any(|it| self.has_effects(it)) =>
            {
                *base = self.split_values(rows, *base)?;
            }
            PlanNode::SetOperation {
                operator: SetOperator::Union,
                is_all: true,
                sides,
                slots,
                work_buffer: None,
            } if sides.iter().any(|side| can_contain(side, |it| self.has_effects(it))) => {
                let side_slot = self.allocate_slot();
                // A column can come from the source on one side, and from a stage on the other.
                for slot in slots.clone().chain([side_slot]) {
                    self.plan.saved.insert(slot, BoundExpr::slot(slot, SqlType::Dynamic));
                }
                for (side, input) in (0..).zip(sides.iter_mut()) {
                    with_stack(|| self.split_union_side(input, side_slot, side))?;
                }
            }
            PlanNode::Join(join)
                if join.kind == JoinKind::Inner
                    && join.is_lateral
                    && only_calls_functions(&join.sides[1])
                    && can_contain(&join.sides[1], |it| self.has_effects(it)) =>
            {
                with_stack(|| self.split_node(&mut join.sides[0]))?;
                // This makes all of the right side wait.
                self.plan.changes_row_count = true;
                with_stack(|| self.split_node(&mut join.sides[1]))?;
                self.split_conditions(&mut join.conditions)?;
                *node = std::mem::replace(&mut join.sides[0], PlanNode::Unit);
            }
            PlanNode::Join(join) if self.can_join_at_fetch(join) => {
                with_stack(|| self.split_node(&mut join.sides[0]))?;
                let source = std::mem::replace(&mut join.sides[0], PlanNode::Unit);
                self.save_slots(&join.slots[0]);
                let slots = join.slots[1].clone();
                self.late_slots.extend(&slots);
                self.plan.changes_row_count = true;
                self.plan.reads_at_fetch |= !only_calls_functions(&join.sides[1])
                    || can_contain(&join.sides[1], can_read_tables);
                self.plan.stages.push(CursorStage::Expand(std::mem::replace(node, source), slots));
            }
            _ => {}
        }
        Some(())
    }

    /// Whether the right side of `join` has locks or side effects, and can be one stage.
    fn can_join_at_fetch(&self, join: &JoinPlan) -> bool {
        let right = &join.sides[1];
        join.is_lateral
            && join.conditions.is_empty()
            && completes_by_first_row(right)
            && !self.plan.are_pure(list_nested_nodes(vec![right], Vec::new()))
            && is_self_contained(right, Vec::new())
    }

    /// Splits one side of a `UNION ALL`, and makes it write its number into `slot`.
    fn split_union_side(&mut self, node: &mut PlanNode, slot: usize, side: i64) -> Option<()> {
        let earlier_stages = std::mem::take(&mut self.plan.stages);
        let changes_row_count = std::mem::take(&mut self.plan.changes_row_count);
        self.split_node(node)?;
        // A saved subquery would also run for the rows of the other side.
        if self.plan.saved.values().any(|it| it.as_slot().is_none()) {
            return None;
        }
        self.plan.changes_row_count |= changes_row_count;
        let stages = std::mem::replace(&mut self.plan.stages, earlier_stages);
        self.plan.stages.push(CursorStage::Branch { slot, side, stage_count: stages.len() });
        self.plan.stages.extend(stages);
        let input = Box::new(std::mem::replace(node, PlanNode::Unit));
        let number = BoundExpr::constant(SqlValue::Int(side), SqlType::Int4);
        *node = PlanNode::Project(input, vec![number], slot);
        Some(())
    }

    /// Replaces each of `rows` by its position, and returns the slot for that. A branch of stages
    /// computes the row's values into the slots from `base` on.
    fn split_values(&mut self, rows: &mut [Vec<BoundExpr>], base: usize) -> Option<usize> {
        let slot = self.allocate_slot();
        self.plan.saved.insert(slot, BoundExpr::slot(slot, SqlType::Int4));
        for (side, row) in (0..).zip(rows) {
            self.plan.stages.push(CursorStage::Branch { slot, side, stage_count: row.len() });
            let position = BoundExpr::constant(SqlValue::Int(side), SqlType::Int4);
            for (target, mut value) in (base..).zip(std::mem::replace(row, vec![position])) {
                self.save_inputs(&mut value, StageReachability::Conditional)?;
                self.plan.stages.push(CursorStage::Assign(target, value));
                self.late_slots.insert(target);
            }
        }
        Some(slot)
    }

    /// Splits a [`PlanNode::Expand`].
    fn split_calls(&mut self, node: &mut PlanNode) -> Option<()> {
        let PlanNode::Expand { input, calls, ordinal_slot } = node else { return None };
        with_stack(|| self.split_node(input))?;
        if self.plan.stages.is_empty() && !calls.iter().any(|it| self.must_wait(&it.call)) {
            return Some(());
        }
        let mut slots = vec![*ordinal_slot];
        for call in calls {
            self.save_inputs(&mut call.call, StageReachability::Always)?;
            slots.extend(call.slots.clone());
        }
        self.late_slots.extend(&slots);
        self.plan.changes_row_count = true;
        let source = std::mem::replace(&mut **input, PlanNode::Unit);
        self.plan.stages.push(CursorStage::Expand(std::mem::replace(node, source), slots));
        Some(())
    }

    /// Splits a whole plan, including its `LIMIT` and `OFFSET`.
    fn split_root(&mut self, root: &mut PlanNode) -> Option<()> {
        let is_limited = projects_limit(root);
        match root {
            PlanNode::Filter(input, _) if is_limited => with_stack(|| self.split_root(input)),
            PlanNode::Project(input, outputs, base) if is_limited => {
                with_stack(|| self.split_root(input))?;
                (*base..)
                    .zip(outputs)
                    .try_for_each(|(slot, output)| self.split_output(slot, output))
            }
            PlanNode::With(_, input) => with_stack(|| self.split_root(input)),
            PlanNode::Limit { input, limit, offset, ties }
                if ties.is_empty()
                    && limit
                        .iter()
                        .chain(offset.iter())
                        .all(|it| self.plan.can_evaluate_early(it)) =>
            {
                let own_limit = BoundExpr::slot(self.plan.limit_slot, SqlType::Int8);
                self.plan.limit = limit.replace(Box::new(own_limit));
                self.plan.offset = offset.take();
                self.split_node(input)
            }
            other => self.split_node(other),
        }
    }

    /// Adds the stage that locks a row, after the conditions that can discard it.
    fn add_lock_stage(&mut self, source: &PlanNode) -> Option<()> {
        let stages = &mut self.plan.stages;
        let forks = stages
            .iter()
            .any(|it| matches!(it, CursorStage::Expand(..) | CursorStage::Branch { .. }));
        if forks || can_contain(source, BoundExpr::locks_row) {
            return None;
        }
        let last_filter = stages.iter().rposition(|it| matches!(it, CursorStage::Filter(_)));
        stages.insert(last_filter.map_or(0, |at| at + 1), CursorStage::Lock);
        Some(())
    }
}

impl BoundQuery {
    /// Returns `None` for a write, and if nothing has to wait for a fetch.
    pub(crate) fn plan_cursor(&self) -> Option<CursorPlan> {
        if self.is_write || !(self.is_volatile || self.locks_rows) {
            return None;
        }
        let must_wait = self.has_effects || self.locks_rows;
        let nodes_max = if must_wait { usize::MAX } else { RETAINED_NODES_MAX };
        let node_count = count_copied_nodes(vec![&self.plan], Vec::new(), nodes_max, |_| true)?;
        let divided = self.divide_cursor_plan(self.create_cursor_plan(node_count));
        if divided.is_none() && must_wait {
            return Some(self.defer_cursor_plan(self.create_cursor_plan(node_count)));
        }
        divided
    }

    /// Copies the query into the source of a plan without stages and outputs.
    fn create_cursor_plan(&self, node_count: usize) -> CursorPlan {
        let mut source = self.plan.clone();
        inline_streamed_ctes(&mut source);
        CursorPlan {
            source,
            source_kind: SourceKind::Pure,
            locks_ahead: false,
            reads_at_fetch: false,
            saved: BTreeMap::new(),
            stages: Vec::new(),
            locks: Vec::new(),
            outputs: Vec::new(),
            limit: None,
            offset: None,
            limit_slot: self.slot_count,
            changes_row_count: false,
            slot_count: self.slot_count + 1,
            used_slots: self.used_slots.clone(),
            buffer_count: self.buffer_count,
            writes_while_reading: self.writes_while_reading,
            has_effects: self.has_effects,
            node_count,
        }
    }

    /// Completes `plan` so that the whole query runs at the first fetch.
    fn defer_cursor_plan(&self, mut plan: CursorPlan) -> CursorPlan {
        let mut all_streamed = list_streamed_exprs(&plan.source, StreamScope::All);
        all_streamed.extend(&self.outputs);
        // Even a subquery that runs only once can first be needed for a later row.
        let subquery_nodes = list_nested_nodes(Vec::new(), all_streamed.clone());
        let runs_ahead = all_streamed.iter().any(|it| it.locks_row() || plan.can_have_effects(it))
            || (plan.has_effects && !plan.are_pure(subquery_nodes))
            || all_streamed.into_iter().any(has_correlated_locks);
        plan.source_kind = if runs_ahead { SourceKind::RunsAhead } else { SourceKind::Whole };
        plan.locks_ahead = has_streamed_locks(&plan.source);
        let mut streamed = list_streamed_exprs(&plan.source, StreamScope::Direct);
        streamed.extend(&self.outputs);
        plan.locks = streamed.into_iter().filter(|it| it.locks_row()).cloned().collect();
        plan.stages.push(CursorStage::CheckLocked);
        for operand in plan.locks.iter().flat_map(|call| &call.operands) {
            plan.saved.extend(operand.as_slot().map(|slot| (slot, operand.clone())));
        }
        for output in &self.outputs {
            plan.saved.insert(plan.slot_count, output.clone());
            plan.outputs.push(BoundExpr::slot(plan.slot_count, output.result.clone()));
            plan.slot_count += 1;
        }
        plan
    }

    /// Returns `None` if nothing has to wait for its fetch, or if some side effects cannot, because
    /// postponing only the others would change their order.
    fn divide_cursor_plan(&self, mut plan: CursorPlan) -> Option<CursorPlan> {
        let mut source = std::mem::replace(&mut plan.source, PlanNode::Unit);
        let mut splitter = PlanSplitter { query: self, plan, late_slots: BTreeSet::new() };
        splitter.split_root(&mut source)?;
        let mut outputs = self.outputs.clone();
        for output in &mut outputs {
            splitter.save_inputs(output, StageReachability::Always)?;
        }
        if !splitter.plan.locks.is_empty() {
            splitter.add_lock_stage(&source)?;
        }
        if can_contain(&source, |it| splitter.has_effects(it))
            || list_streamed_exprs(&source, StreamScope::Direct)
                .into_iter()
                .any(BoundExpr::locks_row)
        {
            return None;
        }
        let mut plan = CursorPlan { source, outputs, ..splitter.plan };
        let is_pure = plan.are_pure(plan.list_nodes());
        if !is_pure {
            if plan.reads_at_fetch {
                return None;
            }
            plan.source_kind = SourceKind::Deferred;
            plan.locks_ahead = has_streamed_locks(&plan.source);
        }
        // Only a pure source can run again, to replace the skipped rows of a limit.
        if !plan.locks.is_empty() && (is_pure || plan.limit.is_none()) {
            remove_probes(&mut plan.source);
        }
        // Keep a limit from becoming a full scan. A query that writes reads whole tables anyway.
        if plan.limit.is_some() && plan.changes_row_count && !self.writes_while_reading {
            return None;
        }
        let has_work = plan.reads_at_fetch
            || !plan.stages.is_empty()
            || plan.outputs.iter().any(BoundExpr::is_volatile);
        has_work.then_some(plan)
    }
}
