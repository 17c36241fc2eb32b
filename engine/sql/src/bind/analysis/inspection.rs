//! Describes how bound plans read tables, for the security advisors: with whose rights, under which
//! filters, and through which views and functions. Nothing is executed.
//!
//! A *slot* is the position of a value in the executor's row buffer. The columns of a table occupy
//! consecutive slots, starting at its `base`.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::unordered_limits::picks_arbitrary_row;
use crate::base::limits::with_stack;
use crate::base::{SqlResult, contain_panics};
use crate::bind::bind_query;
use crate::builtins::{self, BuiltInFunction};
use crate::catalog::view::find_program;
use crate::catalog::{SearchPath, SqlCatalog, SqlFunction, SqlTable, SqlView, TriggerAction};
use crate::plan::patterns::is_call_of;
use crate::plan::*;
use crate::syntax::commands::definitions::SqlStatement;
use crate::syntax::keywords::RowOperation;
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tree::{JoinKind, SetOperator, SubqueryKind};
use crate::value::{SqlType, SqlValue};

/// The built-in functions whose result depends on the caller.
pub(in crate::bind) const IDENTITY_FUNCTIONS: [&str; 6] =
    ["auth.uid", "auth.jwt", "auth.email", "auth.role", "current_user", "current_setting"];

/// What a query or function body reads and calls. Views are expanded, but function calls are not.
#[derive(Debug, Default)]
pub struct PlanFacts {
    /// The tables that it reads. Those of subqueries come before those of the enclosing `FROM`.
    pub scans: Vec<ScanFacts>,
    /// The views that it reads, including nested ones.
    pub views: Vec<Arc<SqlView>>,
    /// The user-defined functions that it calls.
    pub functions: Vec<Arc<SqlFunction>>,
    /// The stored tables that it writes.
    pub writes: Vec<(Arc<SqlTable>, RowOperation)>,
    /// The calls that PostgreSQL lacks, such as `max(uuid)`.
    pub unportable_calls: Vec<String>,
    /// Whether a `LIMIT 1` without `ORDER BY` chooses among rows that can differ.
    pub has_unordered_limit: bool,
    /// For `SELECT condition FROM table`, the condition and the table's first slot.
    condition: Option<(BoundExpr, usize)>,
}

/// One read of a table.
#[derive(Debug)]
pub struct ScanFacts {
    /// The table.
    pub table: Arc<SqlTable>,
    /// Whether a definer view reads it, so that its policies do not apply.
    pub as_owner: bool,
    /// Whether its rows only decide a filter, and are not part of the result.
    pub is_in_filter: bool,
    /// How the filters of its query depend on the caller.
    pub caller_filter: CallerFilter,
    /// The slot of the table's first column.
    base: usize,
    /// The conditions that each of its rows must meet.
    filters: Vec<BoundExpr>,
}

/// How a query restricts its rows by the caller, from weakest to strongest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallerFilter {
    /// All callers get the same rows.
    #[default]
    Absent,
    /// All users get the same rows, and anonymous callers get none.
    SignedIn,
    /// The rows depend on who the caller is.
    Identity,
}

impl PlanFacts {
    /// For `SELECT condition FROM table`, whether the condition can skip some of its operands.
    pub fn has_alternatives(&self) -> bool {
        self.condition.as_ref().is_some_and(|(condition, _)| {
            condition.any(&mut |kind| matches!(kind, ExprKind::Or | ExprKind::Case))
        })
    }
}

impl ScanFacts {
    /// Whether a condition applies directly to its rows.
    pub fn has_filters(&self) -> bool {
        !self.filters.is_empty()
    }

    /// Whether every row of the scan provably meets `condition` if all of `assumed` hold. Each of
    /// these describes a query of the form `SELECT condition FROM table`.
    pub fn implies(&self, condition: &PlanFacts, assumed: &[PlanFacts]) -> bool {
        let Some((condition, base)) = &condition.condition else { return false };
        let own = self.filters.iter().map(|filter| (filter, self.base));
        let assumed = assumed.iter().flat_map(|it| &it.condition).map(|(expr, base)| (expr, *base));
        follows_from(condition, *base, &own.chain(assumed).collect::<Vec<_>>())
    }
}

/// Whether the `known` conditions imply `condition`, by comparing their structure. Each condition
/// comes with the first slot of the row that it tests.
fn follows_from(condition: &BoundExpr, base: usize, known: &[(&BoundExpr, usize)]) -> bool {
    let condition = unwrap_expr(condition);
    if known.iter().any(|(other, other_base)| is_same(condition, base, other, *other_base)) {
        return true;
    }
    let follows = |operand: &BoundExpr| with_stack(|| follows_from(operand, base, known));
    match &condition.kind {
        ExprKind::Constant(value) => value.is_true(),
        ExprKind::And => condition.operands.iter().all(follows),
        ExprKind::Or => condition.operands.iter().any(follows),
        _ => false,
    }
}

/// Whether two expressions are equal, for rows that start at different slots.
fn is_same(left: &BoundExpr, left_base: usize, right: &BoundExpr, right_base: usize) -> bool {
    let left = unwrap_expr(left);
    let right = unwrap_expr(right);
    if let (Some(left), Some(right)) = (left.as_slot(), right.as_slot()) {
        // Compares `slot - base` of both sides, rearranged to avoid an underflow.
        return left + right_base == right + left_base;
    }
    let mut pairs = left.operands.iter().zip(&right.operands);
    left.kind == right.kind
        && left.operands.len() == right.operands.len()
        && with_stack(|| pairs.all(|(left, right)| is_same(left, left_base, right, right_base)))
}

/// Removes what leaves a value unchanged: caching, `= true`, and `(SELECT value)`.
fn unwrap_expr(mut expr: &BoundExpr) -> &BoundExpr {
    loop {
        expr = match (&expr.kind, &expr.operands[..]) {
            (ExprKind::Once(_), [operand]) => operand,
            (ExprKind::Compare(ValueComparison::EQUAL), [operand, other]) => match &other.kind {
                ExprKind::Constant(value) if value.is_true() => operand,
                _ => return expr,
            },
            (ExprKind::Subquery(it), _) if it.0.kind == SubqueryKind::Scalar => match &it.0.plan {
                PlanNode::Project(input, outputs, _) if matches!(**input, PlanNode::Unit) => {
                    let [output] = &outputs[..] else { return expr };
                    output
                }
                _ => return expr,
            },
            _ => return expr,
        };
    }
}

impl SqlCatalog {
    /// Describes a query that only reads.
    pub fn inspect_query(&self, source: &str) -> SqlResult<PlanFacts> {
        self.inspect_statement(&SqlStatement::parse(source)?)
    }

    /// Describes the query of a view.
    pub fn inspect_view(&self, view: &SqlView) -> SqlResult<PlanFacts> {
        self.inspect_statement(&view.query)
    }

    fn inspect_statement(&self, statement: &SqlStatement) -> SqlResult<PlanFacts> {
        contain_panics(|| {
            let program = find_program(statement)?;
            let types = vec![SqlType::Void; program.variables.len()];
            let query = bind_query(self, None, program, 0, &types, &[]).0?;
            let mut facts = PlanFacts::default();
            self.add_facts(&query, &mut facts);
            if let PlanNode::Project(input, outputs, _) = &query.plan
                && let (PlanNode::Scan(scan), [output]) = (&**input, &outputs[..])
            {
                facts.condition = Some((output.clone(), scan.base));
            }
            Ok(facts)
        })
    }

    /// Describes the statements of a function. Dynamic SQL is not included.
    pub fn inspect_function(&self, function: &SqlFunction) -> PlanFacts {
        let mut facts = PlanFacts::default();
        let queries = contain_panics(|| self.bind_body_queries(function)).unwrap_or_default();
        for query in &queries {
            self.add_facts(query, &mut facts);
        }
        // A statement whose types are known only at run time can call any overload.
        if queries.len() < function.syntax.program.queries.len() {
            let path = function.syntax.options.search_path.as_deref();
            let named = self.list_named_functions(&function.syntax.program, path);
            facts.functions.extend(named.into_iter().cloned());
        }
        facts
    }

    /// Lists the functions that the defaults, checks and triggers of `table` can call.
    pub fn inspect_writes(&self, table: &SqlTable) -> PlanFacts {
        let checks = table.checks.iter().map(|(_, check)| check);
        let programs = table.sources.iter().flatten().chain(checks);
        let called = programs.flat_map(|program| self.list_named_functions(program, None));
        let triggered = self.triggers(table).iter().filter_map(|trigger| match &trigger.action {
            TriggerAction::Function(key) => self.find_trigger_function(key),
            _ => None,
        });
        PlanFacts { functions: called.chain(triggered).cloned().collect(), ..PlanFacts::default() }
    }

    /// Whether `function`, or one that it names, reads the caller's identity.
    pub fn depends_on_caller(&self, function: &SqlFunction) -> bool {
        let mut seen = BTreeSet::new();
        let mut pending = vec![function];
        while let Some(function) = pending.pop() {
            let program = &function.syntax.program;
            if program.summary.calls.iter().flat_map(builtins::find_function).any(reads_identity) {
                return true;
            }
            let path = function.syntax.options.search_path.as_deref();
            for named in self.list_named_functions(program, path) {
                if seen.insert(named.source()) {
                    pending.push(named);
                }
            }
        }
        false
    }

    fn list_named_functions(
        &self,
        program: &ProgramSyntax,
        path: SearchPath<'_>,
    ) -> Vec<&Arc<SqlFunction>> {
        program.summary.calls.iter().flat_map(|name| self.find_functions(name, path)).collect()
    }

    /// Adds what `query` reads, writes and calls to `facts`.
    pub(in crate::bind) fn add_facts(&self, query: &BoundQuery, facts: &mut PlanFacts) {
        facts.views.extend(query.views.iter().map(|used| used.view.clone()));
        let mut inspector = PlanInspector {
            catalog: self,
            facts,
            subqueries: BTreeSet::new(),
            caller_filter: CallerFilter::Absent,
        };
        inspector.visit_result(&query.plan);
        for output in &query.outputs {
            inspector.visit_expr(output, ValueUse::Result);
        }
    }
}

/// The signature of `call`, if PostgreSQL has no such aggregate.
fn describe_unportable(call: &AggregateCall) -> Option<String> {
    let is_called = |name: &&str| builtins::find_overloads(name).contains(call.function);
    let name = ["min", "max"].into_iter().find(is_called)?;
    let is_missing = matches!(
        call.result,
        SqlType::Uuid | SqlType::Bool | SqlType::Json | SqlType::Jsonb | SqlType::Vector(_)
    );
    is_missing.then(|| format!("{name}({})", call.result))
}

fn reads_identity(function: &BuiltInFunction) -> bool {
    IDENTITY_FUNCTIONS.iter().any(|name| builtins::find_overloads(name).contains(function))
}

/// Whether `condition` is `auth.uid() IS NOT NULL` or `auth.role() = 'authenticated'`.
fn is_sign_in_test(condition: &BoundExpr) -> bool {
    let condition = unwrap_expr(condition);
    match (&condition.kind, &condition.operands[..]) {
        (_, [operand]) => {
            is_call_of(condition, "is not null") && is_call_of(unwrap_expr(operand), "auth.uid")
        }
        (ExprKind::Compare(ValueComparison::EQUAL), [left, right]) => {
            let ExprKind::Constant(role @ SqlValue::Text(_)) = &right.kind else { return false };
            is_call_of(unwrap_expr(left), "auth.role") && role.str() == "authenticated"
        }
        _ => false,
    }
}

/// What a value is computed for.
#[derive(Clone, Copy, PartialEq)]
enum ValueUse {
    Result,
    Filter,
}

/// Walks one plan and its subqueries, and collects their [`PlanFacts`].
struct PlanInspector<'a> {
    catalog: &'a SqlCatalog,
    facts: &'a mut PlanFacts,
    /// The buffers of the subqueries that have been visited.
    subqueries: BTreeSet<usize>,
    /// How the filters of the current query depend on the caller.
    caller_filter: CallerFilter,
}

impl PlanInspector<'_> {
    /// Visits a query whose rows are returned. Its filters do not restrict an enclosing query.
    fn visit_result(&mut self, plan: &PlanNode) {
        self.with_own_filters(|this| this.visit_plan(plan, ValueUse::Result, &[]));
    }

    /// Runs `visit` on a part of the plan whose filters restrict only its own scans, such as one
    /// side of a `UNION`. Returns how those filters depend on the caller.
    fn with_own_filters(&mut self, visit: impl FnOnce(&mut Self)) -> CallerFilter {
        let outer_filter = std::mem::take(&mut self.caller_filter);
        let first_scan = self.facts.scans.len();
        with_stack(|| visit(self));
        for scan in &mut self.facts.scans[first_scan..] {
            scan.caller_filter = scan.caller_filter.max(self.caller_filter);
        }
        std::mem::replace(&mut self.caller_filter, outer_filter)
    }

    /// Records the facts of one node, and then visits its expressions and inputs. Each arm below
    /// can remove those that it has handled itself. `filters` are the conditions directly above
    /// `plan`.
    fn visit_plan(&mut self, plan: &PlanNode, usage: ValueUse, filters: &[BoundExpr]) {
        let mut input_filters: &[BoundExpr] = &[];
        let mut expr_usage = usage;
        let mut inputs = plan.list_inputs();
        let mut exprs = plan.list_exprs();
        match plan {
            PlanNode::Scan(scan) if !scan.table.is_temporary => self.facts.scans.push(ScanFacts {
                table: scan.table.clone(),
                as_owner: scan.as_owner,
                is_in_filter: usage == ValueUse::Filter,
                caller_filter: CallerFilter::Absent,
                base: scan.base,
                filters: filters.to_vec(),
            }),
            // A sign-in test calls `auth.uid()` or `auth.role()`, but treats all users alike. It is
            // not visited, so that it does not count as a filter on identity.
            PlanNode::Filter(_, conditions) => {
                input_filters = conditions;
                expr_usage = ValueUse::Filter;
                exprs.retain(|condition| !is_sign_in_test(condition));
                if exprs.len() < conditions.len() {
                    self.caller_filter = self.caller_filter.max(CallerFilter::SignedIn);
                }
            }
            // An outer join keeps all left rows, unless a filter above it tests the right side.
            PlanNode::Join(join)
                if join.kind == JoinKind::Left
                    && !filters.iter().any(|it| it.reads(|slot| join.slots[1].contains(&slot))) =>
            {
                self.with_own_filters(|this| {
                    exprs.drain(..).for_each(|expr| this.visit_expr(expr, ValueUse::Filter));
                    this.visit_plan(&join.sides[1], usage, &[]);
                });
                inputs = vec![&join.sides[0]];
            }
            // A non-recursive `UNION` is only as restricted as its least restricted side.
            PlanNode::SetOperation { operator: SetOperator::Union, work_buffer: None, .. } => {
                let mut weakest = CallerFilter::Identity;
                for side in inputs.drain(..) {
                    let filter = self.with_own_filters(|this| this.visit_plan(side, usage, &[]));
                    weakest = weakest.min(filter);
                }
                self.caller_filter = self.caller_filter.max(weakest);
            }
            // Visit each table once. A join's index lookup repeats one of its sides, and a `Choice`
            // lists the same join in several orders.
            PlanNode::Join(join) => {
                inputs = join.sides.iter().collect();
                expr_usage = ValueUse::Filter;
            }
            PlanNode::Choice(..) => inputs.truncate(1),
            PlanNode::Modify(modify)
                if !modify.has_instead_trigger && !modify.table.is_temporary =>
            {
                self.facts.writes.push((modify.table.clone(), modify.operation));
            }
            PlanNode::Aggregate { calls, .. } | PlanNode::Window { calls, .. } => {
                self.facts.unportable_calls.extend(calls.iter().filter_map(describe_unportable));
            }
            // The conditions on a barrier view and the arguments of a set-returning function decide
            // which rows exist, so they count as filters.
            PlanNode::Barrier(_) | PlanNode::Expand { .. } => expr_usage = ValueUse::Filter,
            // A query such as `SELECT auth.uid()` is assumed to restrict the tables joined to it.
            PlanNode::Project(input, outputs, _) if matches!(**input, PlanNode::Unit) => {
                let mut is_identity = |kind: &ExprKind| self.is_identity(kind);
                if outputs.iter().any(|output| output.any(&mut is_identity)) {
                    self.caller_filter = CallerFilter::Identity;
                }
            }
            _ => self.facts.has_unordered_limit |= picks_arbitrary_row(plan),
        }
        with_stack(|| {
            exprs.into_iter().for_each(|expr| self.visit_expr(expr, expr_usage));
            inputs.into_iter().for_each(|input| self.visit_plan(input, usage, input_filters));
        });
    }

    fn is_identity(&self, kind: &ExprKind) -> bool {
        match kind {
            ExprKind::BuiltIn(function) => reads_identity(function),
            ExprKind::Call(function, _) => self.catalog.depends_on_caller(&function.0),
            _ => false,
        }
    }

    /// Records the calls and subqueries in `expr`. Returning false makes `any` visit every node.
    fn visit_expr(&mut self, expr: &BoundExpr, usage: ValueUse) {
        expr.any(&mut |kind| {
            if usage == ValueUse::Filter && self.is_identity(kind) {
                self.caller_filter = CallerFilter::Identity;
            }
            match kind {
                ExprKind::Call(function, _) => self.facts.functions.push(function.0.clone()),
                ExprKind::Subquery(it) | ExprKind::Exists(it) => self.visit_subquery(&it.0, usage),
                _ => {}
            }
            false
        });
    }

    fn visit_subquery(&mut self, subquery: &BoundSubquery, usage: ValueUse) {
        if !self.subqueries.insert(subquery.buffer) {
            return;
        }
        let plan = match &subquery.plan {
            // `EXISTS` does not depend on which row a limit keeps.
            PlanNode::Limit { input, .. } if subquery.kind == SubqueryKind::Exists => &**input,
            plan => plan,
        };
        match usage {
            ValueUse::Result => self.visit_result(plan),
            ValueUse::Filter => self.visit_plan(plan, usage, &[]),
        }
        self.visit_expr(&subquery.output, usage);
    }
}
