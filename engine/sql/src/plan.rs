//! Bound expressions and query plans: the output of `bind` and the input of `run`.
//!
//! A running statement has one array of values, whose positions are called slots. A plan node
//! produces a row by writing its own slots, which start at its `base`. A correlated subquery or the
//! inner side of a join therefore reads outer values directly. Results with many rows, such as
//! those of CTEs, are kept in numbered buffers.

use std::cmp::{Ordering, Reverse};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

use crate::builtins::BuiltInFunction;
use crate::limits::with_stack;
use crate::syntax::tree::{JoinKind, SetOperator, SubqueryKind};
use crate::syntax::window_frame::WindowFrame;
use crate::{
    RowOperation, RowType, ScanFunction, ScanOperator, ScanOrder, SortDirection, SqlFunction,
    SqlTable, SqlType, SqlValue, SqlView, TableField,
};

/// A shared value that is equal only to itself.
#[derive(Debug)]
pub(crate) struct ByIdentity<T>(pub(crate) Arc<T>);

impl<T> Clone for ByIdentity<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> PartialEq for ByIdentity<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

/// An expression whose names are resolved, with its result type.
#[derive(Clone, Debug)]
pub(crate) struct BoundExpr {
    pub(crate) kind: ExprKind,
    pub(crate) operands: Vec<BoundExpr>,
    pub(crate) result: SqlType,
    /// Receives the type to which a string literal or an untyped parameter is converted.
    pub(crate) inferred_type: Option<Arc<std::sync::OnceLock<SqlType>>>,
    /// Completes `result`. An implicit cast that only changes `result` leaves it as it is.
    pub(crate) declared: crate::DeclaredType,
}

/// Equality ignores `result`, because a cast that leaves the value unchanged only changes that
/// field.
impl PartialEq for BoundExpr {
    fn eq(&self, other: &Self) -> bool {
        let is_same_kind = match (&self.kind, &other.kind) {
            (ExprKind::Constant(a), ExprKind::Constant(b)) => is_same_constant(a, b),
            (a, b) => a == b,
        };
        is_same_kind && with_stack(|| self.operands == other.operands)
    }
}

/// Whether one constant can replace the other. `1 month` equals `30 days`, but adds differently.
fn is_same_constant(a: &SqlValue, b: &SqlValue) -> bool {
    let has_one_form = matches!(a, SqlValue::Null | SqlValue::Int(_) | SqlValue::Text(_));
    a == b && (has_one_form || a.to_string() == b.to_string())
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ExprKind {
    Constant(SqlValue),
    Slot(usize),
    /// A parameter or PL/pgSQL variable, by position.
    Variable(usize),
    /// Evaluates the first operand once, for the [`ExprKind::Subject`]s in the second.
    Let,
    /// The value that the enclosing `Let` computed.
    Subject,
    /// Returns the operand, and also writes it to this slot for later expressions.
    Store(usize),
    /// A field of the row operand, by position.
    Field(usize),
    /// A member of the object that holds undeclared fields.
    Member(String),
    /// A cast from the first type to the second.
    Cast(SqlType, SqlType),
    BuiltIn(&'static BuiltInFunction),
    /// A built-in function whose last operand is an array of its `VARIADIC` arguments.
    Spread(&'static BuiltInFunction),
    /// The first operand, with a part replaced by the second. A subscript is an operand's position.
    WithPart(Vec<crate::value::parts::PartStep<usize>>),
    /// A call of a user-defined function. The operands are its inputs at these positions, and the
    /// other inputs take their defaults.
    Call(ByIdentity<SqlFunction>, Vec<usize>),
    Compare(ValueComparison),
    /// `ANY` or `ALL` over an array.
    Quantified {
        test: ElementTest,
        is_all: bool,
    },
    And,
    Or,
    Not,
    /// Conditions and results in pairs, then the result of `ELSE`.
    Case,
    Coalesce,
    Array,
    Row(Arc<RowType>),
    Subquery(ByIdentity<BoundSubquery>),
    /// Whether the subquery has the operand among its rows. The result is never null.
    Exists(ByIdentity<BoundSubquery>),
    /// Evaluates the operand once, and caches its value for the statement. The identity is the
    /// cache key, so clones of the expression share the value.
    Once(ByIdentity<()>),
}

impl ExprKind {
    pub(crate) fn is_volatile(&self) -> bool {
        match self {
            Self::BuiltIn(function) => function.is_volatile,
            Self::Subquery(subquery) => subquery.0.is_volatile,
            Self::Call(function, _) => !function.0.syntax.options.is_stable,
            _ => false,
        }
    }
}

/// How `ANY` or `ALL` tests each element.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum ElementTest {
    Compare(ValueComparison),
    /// Equality, by binary search in the sorted rows of a subquery.
    Search,
    BuiltIn(&'static BuiltInFunction),
}

/// A comparison operator, as the orderings that it accepts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ValueComparison {
    /// The result when the left operand is less than, equal to and greater than the right one.
    pub(crate) accepts: [bool; 3],
    pub(crate) nulls: NullHandling,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum NullHandling {
    /// A null operand gives null.
    Strict,
    /// Row constructors are compared field by field. The result is null if it depends on a null
    /// field.
    Fieldwise,
    /// Nulls are values, as in `IS DISTINCT FROM`.
    Comparable,
}

impl ValueComparison {
    pub(crate) const EQUAL: Self =
        Self { accepts: [false, true, false], nulls: NullHandling::Strict };

    pub(crate) fn from_symbol(symbol: &str) -> Option<Self> {
        let accepts = match symbol {
            "=" | "is not distinct from" => [false, true, false],
            "<>" | "is distinct from" => [true, false, true],
            "<" => [true, false, false],
            "<=" => [true, true, false],
            ">" => [false, false, true],
            ">=" => [false, true, true],
            _ => return None,
        };
        let nulls =
            if symbol.starts_with("is") { NullHandling::Comparable } else { NullHandling::Strict };
        Some(Self { accepts, nulls })
    }

    pub(crate) fn test(self, a: &SqlValue, b: &SqlValue) -> Option<bool> {
        let accepts = |ordering: Ordering| self.accepts[(ordering as i8 + 1) as usize];
        match self.nulls {
            NullHandling::Comparable => Some(accepts(a.cmp(b))),
            _ if a.is_null() || b.is_null() => None,
            // `=` and `<>` treat less and greater alike, so they need no collation.
            NullHandling::Strict if self.accepts[0] == self.accepts[2] => Some(accepts(a.cmp(b))),
            NullHandling::Strict => Some(accepts(a.collate(b))),
            NullHandling::Fieldwise => {
                let (is_equality, mut has_null) = (self.accepts[0] == self.accepts[2], false);
                for (a, b) in a.items().iter().zip(b.items()) {
                    if a.is_null() || b.is_null() {
                        has_null = true;
                    } else if a != b {
                        return (is_equality || !has_null).then(|| accepts(a.collate(b)));
                    }
                }
                (!has_null).then_some(self.accepts[1])
            }
        }
    }
}

impl BoundExpr {
    pub(crate) fn new(kind: ExprKind, operands: Vec<Self>, result: SqlType) -> Self {
        let declared = crate::DeclaredType::default().fit(&result);
        Self { kind, operands, result, inferred_type: None, declared }
    }

    pub(crate) fn declared_as(self, declared: crate::DeclaredType) -> Self {
        Self { declared: declared.fit(&self.result), ..self }
    }

    pub(crate) fn constant(value: SqlValue, result: SqlType) -> Self {
        Self::new(ExprKind::Constant(value), Vec::new(), result)
    }

    pub(crate) fn slot(slot: usize, result: SqlType) -> Self {
        Self::new(ExprKind::Slot(slot), Vec::new(), result)
    }

    pub(crate) fn as_slot(&self) -> Option<usize> {
        if let ExprKind::Slot(slot) = self.kind { Some(slot) } else { None }
    }

    pub(crate) fn any(&self, test: &mut impl FnMut(&ExprKind) -> bool) -> bool {
        test(&self.kind) || with_stack(|| self.operands.iter().any(|operand| operand.any(test)))
    }

    /// Whether the expression or one of its subqueries reads a slot that passes `test`.
    pub(crate) fn reads(&self, mut test: impl FnMut(usize) -> bool) -> bool {
        self.any(&mut |kind| match kind {
            ExprKind::Slot(slot) => test(*slot),
            ExprKind::Subquery(subquery) => subquery.0.outer_slots.iter().any(|slot| test(*slot)),
            _ => false,
        })
    }

    pub(crate) fn is_volatile(&self) -> bool {
        self.any(&mut ExprKind::is_volatile)
    }

    /// Whether it runs a subquery or a user-defined function for each row. `is_row_slot` tells the
    /// slots of that row, and `is_loaded` the buffers that already have a subquery's result.
    pub(crate) fn is_costly(
        &self,
        is_row_slot: &dyn Fn(usize) -> bool,
        is_loaded: &dyn Fn(usize) -> bool,
    ) -> bool {
        match &self.kind {
            ExprKind::Once(_) => false,
            ExprKind::Subquery(it) | ExprKind::Exists(it) if it.0.probe.is_some() => {
                !is_loaded(it.0.buffer)
            }
            ExprKind::Subquery(_) | ExprKind::Call(..) => self.reads(is_row_slot),
            _ => with_stack(|| self.operands.iter().any(|it| it.is_costly(is_row_slot, is_loaded))),
        }
    }

    /// The subquery and its probe plan, if the expression is a subquery that has one.
    pub(crate) fn as_probed(&self) -> Option<(&BoundSubquery, &ProbePlan)> {
        let ExprKind::Subquery(subquery) = &self.kind else { return None };
        Some((&*subquery.0, subquery.0.probe.as_ref()?))
    }
}

#[derive(Debug)]
pub(crate) struct BoundSubquery {
    pub(crate) kind: SubqueryKind,
    pub(crate) plan: PlanNode,
    /// The value of each row.
    pub(crate) output: BoundExpr,
    /// The slots of enclosing queries that it reads. Empty if it is not correlated.
    pub(crate) outer_slots: Vec<usize>,
    /// Whether it is correlated and calls a volatile function.
    pub(crate) is_volatile: bool,
    /// The buffer that keeps the result, if it is not correlated.
    pub(crate) buffer: usize,
    pub(crate) probe: Option<ProbePlan>,
    pub(crate) reuse: SubqueryReuse,
}

/// What the runs of a correlated subquery can share.
#[derive(Debug)]
pub(crate) enum SubqueryReuse {
    Never,
    /// The result for equal outer values.
    Results,
    /// That, and the rows that it reads.
    Partitions(Box<DecorrelatedPlan>),
}

/// An alternative plan for a correlated subquery, which reads one partition of buffered rows.
#[derive(Debug)]
pub(crate) struct DecorrelatedPlan {
    pub(crate) source: PartitionSource,
    /// The buffer from which `plan` reads the partition, into the slots from `base` on.
    pub(crate) buffer: usize,
    pub(crate) base: usize,
    pub(crate) plan: PlanNode,
}

/// The rows of a subquery for all outer rows.
#[derive(Debug)]
pub(crate) struct PartitionSource {
    pub(crate) rows: PlanNode,
    /// The rows for a key that `rows` lacks: none, or the aggregates of no rows.
    pub(crate) unmatched: PlanNode,
    /// The slots that are kept of each row.
    pub(crate) slots: Vec<usize>,
    /// The key of a row, and the key that an outer row looks up.
    pub(crate) inner_keys: Vec<BoundExpr>,
    pub(crate) outer_keys: Vec<BoundExpr>,
}

/// An alternative plan for an `IN` or `EXISTS` subquery. Instead of producing all rows, it looks up
/// one key, which the executor first writes to `slot`.
#[derive(Debug)]
pub(crate) struct ProbePlan {
    pub(crate) plan: PlanNode,
    pub(crate) slot: usize,
    /// Whether the subquery was written with `EXISTS`, as opposed to `IN`.
    pub(crate) is_exists: bool,
}

/// A statement or expression that is ready to run.
#[derive(Debug)]
pub(crate) struct BoundQuery {
    pub(crate) plan: PlanNode,
    pub(crate) outputs: Vec<BoundExpr>,
    pub(crate) row_type: Arc<RowType>,
    /// False for a write without `RETURNING`.
    pub(crate) returns_rows: bool,
    pub(crate) is_write: bool,
    /// Whether a function or CTE can write while a scan is open.
    pub(crate) writes_while_reading: bool,
    /// Whether it calls a volatile function, so that the order of evaluation can be observed.
    pub(crate) is_volatile: bool,
    pub(crate) slot_count: usize,
    /// Whether each slot is read.
    pub(crate) used_slots: Vec<bool>,
    pub(crate) buffer_count: usize,
    /// The types of record variables that the plan assumes.
    pub(crate) assumptions: Vec<(usize, SqlType)>,
    /// The fields that the caller needs privileges for.
    pub(crate) field_uses: Vec<crate::FieldUse>,
    /// The views that it reads. Plans are shared, so privileges are checked at each run.
    pub(crate) views: Vec<ViewUse>,
    /// The functions that the caller must be able to execute, whether or not they run.
    pub(crate) required_calls: Vec<Arc<SqlFunction>>,
}

/// A read or write of a view, for the privilege check.
#[derive(Debug)]
pub(crate) struct ViewUse {
    pub(crate) view: Arc<SqlView>,
    /// Whether the view is used through another view, and not named by the statement.
    pub(crate) is_nested: bool,
    /// Whether the view is used through a definer view (one that runs with its owner's rights), so
    /// that the caller needs no privilege on it.
    pub(crate) as_owner: bool,
    /// The write that the statement makes. `None` if it reads.
    pub(crate) write: Option<RowOperation>,
    /// Whether that write goes to the table of a definer view.
    pub(crate) writes_as_owner: bool,
}

/// The security barrier around a definer view. Only leakproof conditions, which cannot reveal the
/// values that they test, are pushed down through it.
#[derive(Clone, Debug)]
pub(crate) struct BarrierPlan {
    pub(crate) input: PlanNode,
    /// The name of the view.
    pub(crate) name: String,
    /// All slots of the view's query.
    pub(crate) slots: Range<usize>,
    /// The row-independent parts of pushed-down conditions, computed into the slots after `slots`.
    pub(crate) operands: Vec<BoundExpr>,
}

/// A search for a `tsquery`, or for the nearest vectors by a `distance`.
#[derive(Clone, Debug)]
pub(crate) struct SearchPlan {
    pub(crate) field: TableField,
    pub(crate) distance: Option<&'static str>,
    pub(crate) operand: BoundExpr,
    pub(crate) conversion: TextConversion,
}

/// How the field of a text search becomes a `tsvector`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TextConversion {
    /// The field is a `tsvector`.
    Stored,
    /// The field is text. The language is known unless `to_tsvector` computes it.
    Analyzed(Option<aerodb_search::text::TextLanguage>),
}

/// An operator that produces rows.
#[derive(Clone, Debug)]
pub(crate) enum PlanNode {
    /// One row without columns.
    Unit,
    Scan(Box<ScanPlan>),
    Filter(Box<PlanNode>, Vec<BoundExpr>),
    /// Evaluates the expressions into consecutive slots, starting at the given one.
    Project(Box<PlanNode>, Vec<BoundExpr>, usize),
    Values(Vec<Vec<BoundExpr>>, usize),
    /// For each input row, the rows of several functions side by side.
    Expand {
        input: Box<PlanNode>,
        calls: Vec<SetCall>,
        ordinal_slot: usize,
    },
    Join(Box<JoinPlan>),
    /// Alternative orders of one join, of which one is chosen at run time. The first is preferred.
    /// If the join turns out to be large, the executor plans the group again from the data.
    Choice(Vec<JoinCandidate>, Option<Arc<JoinGroup>>),
    /// `carried` are the input slots that are still needed. They come from a group's first row.
    Aggregate {
        input: Box<PlanNode>,
        keys: Vec<BoundExpr>,
        /// Empty for a plain `GROUP BY`, whose keys are computed again from `carried`.
        sets: Vec<GroupingSet>,
        calls: Vec<AggregateCall>,
        carried: Vec<usize>,
    },
    Window {
        input: Box<PlanNode>,
        calls: Vec<AggregateCall>,
        carried: Vec<usize>,
    },
    Sort(Box<SortPlan>),
    /// Keeps the first row for each combination of values in the given slots.
    Distinct(Box<PlanNode>, Vec<usize>),
    Limit {
        input: Box<PlanNode>,
        limit: Option<Box<BoundExpr>>,
        offset: Option<Box<BoundExpr>>,
        /// The slots of the sort keys, under `WITH TIES`.
        ties: Vec<usize>,
    },
    /// Both sides write `slots`. With a `work_buffer`, the right side is a recursive term.
    SetOperation {
        operator: SetOperator,
        is_all: bool,
        sides: Box<[PlanNode; 2]>,
        slots: Range<usize>,
        work_buffer: Option<usize>,
    },
    With(Vec<Arc<BoundCte>>, Box<PlanNode>),
    /// Reads a CTE, or the work buffer of a recursive one, into the slots from `base` on.
    Buffered {
        buffer: usize,
        cte: Option<Arc<BoundCte>>,
        base: usize,
    },
    Modify(Box<ModifyPlan>),
    Merge(Box<MergePlan>),
    Barrier(Box<BarrierPlan>),
}

impl PlanNode {
    /// Returns the scan if the plan consists only of a scan and filters.
    pub(crate) fn as_scan(&self) -> Option<&ScanPlan> {
        match self {
            Self::Scan(scan) => Some(scan),
            Self::Filter(input, _) => input.as_scan(),
            _ => None,
        }
    }

    /// Returns the leftmost scan, which drives the plan's joins.
    pub(crate) fn find_first_scan(&self) -> Option<&ScanPlan> {
        match self {
            Self::Filter(input, _) | Self::Project(input, ..) => input.find_first_scan(),
            Self::Join(join) => join.sides[0].find_first_scan(),
            other => other.as_scan(),
        }
    }
}

/// How many rows a plan is likely to read, judged by the catalog alone. Less is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AccessClass {
    /// One row, by a unique key.
    Unique,
    /// The rows of a function, list, CTE or limit, which no condition makes cheaper.
    Computed,
    /// The rows with given values in this many leading fields of an index.
    Indexed(Reverse<usize>),
    Full,
}

impl AccessClass {
    pub(crate) const INDEXED: Self = Self::Indexed(Reverse(1));

    pub(crate) fn uses_index(self) -> bool {
        matches!(self, Self::Unique | Self::Indexed(_))
    }

    /// Drops the index prefix length, which is not comparable between tables.
    pub(crate) fn without_prefix(self) -> Self {
        if matches!(self, Self::Indexed(_)) { Self::INDEXED } else { self }
    }
}

/// A [`crate::ScanTest`] before its value is computed.
#[derive(Clone, Debug)]
pub(crate) struct TestPlan {
    pub(crate) field: TableField,
    pub(crate) functions: Vec<ScanFunction>,
    pub(crate) operator: ScanOperator,
    pub(crate) value: BoundExpr,
}

/// A [`crate::ScanCondition`] before its values are computed.
#[derive(Clone, Debug)]
pub(crate) enum ConditionPlan {
    Test(TestPlan),
    /// A condition that does not read the row, as in `$1 is null or status = $1`.
    Guard(BoundExpr),
    AnyOf(Vec<Vec<ConditionPlan>>),
}

#[derive(Debug)]
pub(crate) struct BoundCte {
    pub(crate) plan: PlanNode,
    pub(crate) slots: Vec<usize>,
    pub(crate) buffer: usize,
    pub(crate) is_write: bool,
    /// How many references to it the binder has met.
    pub(crate) reader_count: AtomicUsize,
    /// Whether its rows go directly to its only reader, instead of into `buffer`.
    pub(crate) is_streamed: AtomicBool,
}

/// Writes a table's fields into the slots from `base` on, and the row's key after them.
#[derive(Clone, Debug)]
pub(crate) struct ScanPlan {
    pub(crate) table: Arc<SqlTable>,
    pub(crate) base: usize,
    /// The write that the rows are read for, which selects the policies. `None` for a plain read.
    pub(crate) purpose: Option<RowOperation>,
    /// The write reads none of the table's columns, so it needs no permission to select the rows.
    pub(crate) is_blind_write: bool,
    pub(crate) conditions: Vec<ConditionPlan>,
    pub(crate) order: Option<ScanOrder>,
    pub(crate) search: Option<SearchPlan>,
    /// Whether a definer view reads the table, so that policies and privileges do not apply.
    pub(crate) as_owner: bool,
}

/// A function call in `FROM`, or a set-returning one in the select list.
#[derive(Clone, Debug)]
pub(crate) struct SetCall {
    /// If it returns a set, its value is an array of the rows.
    pub(crate) call: BoundExpr,
    pub(crate) returns_set: bool,
    pub(crate) slots: Range<usize>,
    /// Whether each field of a result row gets its own slot.
    pub(crate) is_spread: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct JoinPlan {
    /// Never `Right`: the binder swaps the sides.
    pub(crate) kind: JoinKind,
    pub(crate) sides: [PlanNode; 2],
    pub(crate) slots: [Vec<usize>; 2],
    pub(crate) conditions: Vec<BoundExpr>,
    /// Values of the left and the right side that must be equal.
    pub(crate) keys: [Vec<BoundExpr>; 2],
    /// Whether the right side runs again for each left row. Otherwise it is buffered by its keys.
    pub(crate) is_lateral: bool,
    /// Finds the right rows for the keys of one left row, so that buffering is optional.
    pub(crate) lookup: Option<PlanNode>,
    /// The cost of lookups after which the right side is buffered, if the planner has chosen that.
    pub(crate) buffer_after: Option<usize>,
    /// Whether a left row is expected to have at most one match.
    pub(crate) is_unique: bool,
    /// Identifies the scan in `lookup` by its `base`, if a sort above the join can use that scan's
    /// order. The order is valid only if the left side has a single row.
    pub(crate) ordered_scan: Option<usize>,
}

impl JoinPlan {
    /// A join without conditions.
    pub(crate) fn new(
        kind: JoinKind,
        sides: [PlanNode; 2],
        slots: [Vec<usize>; 2],
        is_lateral: bool,
    ) -> Self {
        Self {
            kind,
            sides,
            slots,
            conditions: Vec::new(),
            keys: Default::default(),
            is_lateral,
            lookup: None,
            buffer_after: None,
            is_unique: false,
            ordered_scan: None,
        }
    }
}

/// One order of a join.
#[derive(Clone, Debug)]
pub(crate) struct JoinCandidate {
    pub(crate) plan: PlanNode,
    /// The inputs of the [`JoinGroup`], in this order.
    pub(crate) positions: Vec<usize>,
    /// How the first input is read.
    pub(crate) start: AccessClass,
    /// Whether its first table is as selective as that of the preferred candidate, so that it is
    /// worth choosing to satisfy an `ORDER BY`.
    pub(crate) can_provide_order: bool,
    /// Whether an `ORDER BY` was pushed down into the plan, so that it can stop at a limit.
    pub(crate) is_ordered: bool,
    /// Whether it has lookups that can each find any number of rows.
    pub(crate) fans_out: bool,
    /// Whether it starts with an unfiltered table and fans out, so that it can read many rows even
    /// if that table is small.
    pub(crate) is_unselective: bool,
}

impl JoinCandidate {
    /// Whether it fans out from a whole table, so that a small table can hide a large join.
    pub(crate) fn can_multiply_table(&self) -> bool {
        self.fans_out && self.start == AccessClass::Full
    }
}

/// An input of a [`JoinGroup`].
#[derive(Clone, Debug)]
pub(crate) struct JoinInput {
    /// It is not optimized yet.
    pub(crate) plan: PlanNode,
    pub(crate) slots: Vec<usize>,
    /// The `ON` conditions, if this input is the right side of a left join.
    pub(crate) outer_on: Option<Vec<BoundExpr>>,
    /// Whether this input reads columns of the inputs that precede it in the SQL.
    pub(crate) is_lateral: bool,
}

impl JoinInput {
    /// Whether this input can be joined before the inputs that precede it in the SQL.
    pub(crate) fn is_movable(&self) -> bool {
        self.outer_on.is_none() && !self.is_lateral
    }
}

/// A tree of inner and left joins, as a list in the written order.
#[derive(Clone, Debug, Default)]
pub(crate) struct JoinGroup {
    pub(crate) inputs: Vec<JoinInput>,
    /// The conditions of `WHERE` and of inner joins. Each is paired with the positions of the
    /// inputs that must be joined before it is tested.
    pub(crate) conditions: Vec<(BoundExpr, Vec<usize>)>,
    /// Its size in plan nodes and expressions, once a [`PlanNode::Choice`] has it.
    pub(crate) node_count: usize,
}

/// How one input of a [`JoinGroup`] is joined to those before it.
#[derive(Default)]
pub(crate) struct JoinStep {
    pub(crate) input: usize,
    /// Requests a hash join. See [`JoinPlan::buffer_after`].
    pub(crate) buffer_after: Option<usize>,
    /// Further conditions, which are tested after this step.
    pub(crate) filters: Vec<BoundExpr>,
}

#[derive(Clone, Debug)]
pub(crate) struct SortPlan {
    pub(crate) input: PlanNode,
    pub(crate) slots: Range<usize>,
    /// Positions in `slots`.
    pub(crate) keys: Vec<(usize, SortDirection)>,
    /// The `base` of the input scan that the sort order was pushed down to, if any.
    pub(crate) ordered_scan: Option<usize>,
    /// Slots that are computed only for the rows that a limit keeps.
    pub(crate) deferred: Vec<(usize, BoundExpr)>,
    /// The slots that `deferred` reads.
    pub(crate) carried: Vec<usize>,
    /// Whether the first key is a distance by which the scan below can search.
    pub(crate) is_by_distance: bool,
}

impl SortPlan {
    pub(crate) fn new(
        input: PlanNode,
        slots: Range<usize>,
        keys: Vec<(usize, SortDirection)>,
    ) -> Self {
        let (deferred, carried) = (Vec::new(), Vec::new());
        Self { input, slots, keys, ordered_scan: None, deferred, carried, is_by_distance: false }
    }
}

/// One of the ways in which an aggregation groups its rows.
#[derive(Clone, Debug)]
pub(crate) struct GroupingSet {
    /// Whether each key is in the set. The others are null.
    pub(crate) members: Vec<bool>,
    /// The slot that receives each key.
    pub(crate) key_slots: Arc<[usize]>,
    /// The slot and the result of each call of `GROUPING`.
    pub(crate) masks: Vec<(usize, i64)>,
}

/// A call of an aggregate or window function.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AggregateCall {
    pub(crate) function: &'static BuiltInFunction,
    pub(crate) arguments: Vec<BoundExpr>,
    pub(crate) result: SqlType,
    pub(crate) is_distinct: bool,
    pub(crate) filter: Option<BoundExpr>,
    /// The sort keys. For a window function, the partition keys come first, and the offsets of the
    /// frame follow without a direction.
    pub(crate) order: Vec<BoundExpr>,
    pub(crate) directions: Vec<(usize, SortDirection)>,
    /// How many of the last arguments are outside `WITHIN GROUP`, and so constant in a group.
    pub(crate) direct_arguments: usize,
    /// The number of partition keys, and the frame.
    pub(crate) window: Option<(usize, WindowFrame)>,
    /// The slot that receives the result.
    pub(crate) slot: usize,
}

/// Values for fields. `None` is `DEFAULT`.
pub(crate) type FieldAssignments = Vec<(TableField, Option<BoundExpr>)>;

/// Writes rows, and leaves each in the slots from `base` on.
#[derive(Clone, Debug)]
pub(crate) struct ModifyPlan {
    pub(crate) table: Arc<SqlTable>,
    pub(crate) operation: RowOperation,
    pub(crate) input: PlanNode,
    pub(crate) base: usize,
    /// What to write for each input row. Only `INSERT ... VALUES` has more than one entry.
    pub(crate) rows: Vec<FieldAssignments>,
    /// The slots of joined tables, for `RETURNING`.
    pub(crate) carried: Vec<usize>,
    pub(crate) conflict: Option<ConflictPlan>,
    /// Whether the statement reads the written rows, as `RETURNING` does, so that read policies
    /// apply.
    pub(crate) is_returned: bool,
    /// What each written row must meet, for a view with `WITH CHECK OPTION`.
    pub(crate) view_checks: Vec<BoundExpr>,
    /// Whether `table` is that of a view, whose `INSTEAD OF` triggers replace the write.
    pub(crate) has_instead_trigger: bool,
    /// Whether a CTE or a statement trigger may already have changed the input rows.
    pub(crate) reads_earlier_rows: bool,
    /// Whether each row is written before the next is computed, for a volatile function that reads
    /// the table.
    pub(crate) is_interleaved: bool,
    /// Whether values and defaults are computed together in column order, as `currval` can observe.
    pub(crate) keeps_column_order: bool,
    /// The first slots of `old` and `new`, if `RETURNING` can read them.
    pub(crate) version_bases: Vec<usize>,
}

/// For each input row, runs the first clause whose conditions hold.
#[derive(Clone, Debug)]
pub(crate) struct MergePlan {
    pub(crate) input: PlanNode,
    pub(crate) clauses: Vec<MergeClausePlan>,
    /// The slot that receives the value of `merge_action()`.
    pub(crate) action_slot: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct MergeClausePlan {
    pub(crate) conditions: Vec<BoundExpr>,
    /// A [`PlanNode::Modify`], or [`PlanNode::Unit`] for `DO NOTHING`.
    pub(crate) write: PlanNode,
}

impl ModifyPlan {
    /// An insert without rows.
    pub(crate) fn new(table: &Arc<SqlTable>, base: usize) -> Self {
        Self {
            table: table.clone(),
            operation: RowOperation::Insert,
            input: PlanNode::Unit,
            base,
            rows: Vec::new(),
            carried: Vec::new(),
            conflict: None,
            is_returned: false,
            view_checks: Vec::new(),
            has_instead_trigger: false,
            reads_earlier_rows: false,
            is_interleaved: false,
            keeps_column_order: false,
            version_bases: Vec::new(),
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ConflictPlan {
    /// The unique indexes that `ON CONFLICT` checks, as positions in the table's index list.
    pub(crate) indexes: Vec<usize>,
    /// The constraints without an index that it checks, as positions in the table's key searches.
    pub(crate) searches: Vec<usize>,
    /// The `WHERE` of the conflict target. A conflict in a partial index counts only if both the
    /// proposed and the existing row satisfy it.
    pub(crate) predicate: Vec<BoundExpr>,
    /// The first slot of the `excluded` row.
    pub(crate) excluded_base: usize,
    /// `None` is `DO NOTHING`.
    pub(crate) assignments: Option<FieldAssignments>,
    pub(crate) conditions: Vec<BoundExpr>,
}
