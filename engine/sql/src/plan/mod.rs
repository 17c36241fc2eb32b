//! Bound expressions and query plans: the output of `bind` and the input of `run`.
//!
//! A running statement has one array of values, whose positions are called slots. A plan node
//! produces a row by writing its own slots, which start at its `base`. A correlated subquery or the
//! inner side of a join therefore reads outer values directly. Results with many rows, such as
//! those of CTEs, are kept in numbered buffers.

mod expressions;
pub(crate) mod host;
mod joins;
pub mod logical;
pub(crate) mod patterns;
mod program_cache;
mod scans;
pub(crate) mod walk;
mod writes;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize};

pub(crate) use self::expressions::*;
pub(crate) use self::joins::*;
pub(crate) use self::program_cache::{ProgramCache, ProgramUse};
pub(crate) use self::scans::*;
pub(crate) use self::writes::*;
use crate::builtins::BuiltInFunction;
use crate::catalog::{SqlFunction, SqlView};
use crate::syntax::commands::copy_from::CopyOrigin;
use crate::syntax::keywords::RowOperation;
use crate::syntax::tree::{SetOperator, SortDirection};
use crate::syntax::window_frame::WindowFrame;
use crate::value::{RowType, SqlType};

/// A statement or expression that is ready to run.
#[derive(Debug)]
pub(crate) struct BoundQuery {
    pub(crate) plan: PlanNode,
    pub(crate) outputs: Vec<BoundExpr>,
    pub(crate) row_type: Arc<RowType>,
    /// False for a write without `RETURNING`.
    pub(crate) returns_rows: bool,
    pub(crate) is_write: bool,
    /// Whether an upsert can find a row that another part of the statement has written.
    pub(crate) tracks_written_rows: bool,
    /// The IDs of the tables that the statement and its CTEs write, once for each write.
    pub(crate) written_tables: Vec<u32>,
    /// Whether a function or CTE can write while a scan is open.
    pub(crate) writes_while_reading: bool,
    /// Whether a locking clause covers one of its tables.
    pub(crate) locks_rows: bool,
    /// Whether it reads or writes any table.
    pub(crate) uses_tables: bool,
    /// Whether it calls a volatile function that can write, lock, notify or change a setting.
    pub(crate) has_effects: bool,
    /// Whether it calls a volatile function, so that the order of evaluation can be observed.
    pub(crate) is_volatile: bool,
    /// Whether the declared type of a parameter can decide an overload or a collation.
    pub(crate) needs_declared_types: bool,
    pub(crate) slot_count: usize,
    /// Whether each slot is read.
    pub(crate) used_slots: Vec<bool>,
    pub(crate) buffer_count: usize,
    /// The types of record variables that the plan assumes.
    pub(crate) assumptions: Vec<(usize, SqlType)>,
    /// The fields that the caller needs privileges for.
    pub(crate) field_uses: Vec<host::FieldUse>,
    /// The views that it reads. Plans are shared, so privileges are checked at each run.
    pub(crate) views: Vec<ViewUse>,
    /// The functions that the caller must be able to execute, whether or not they run.
    pub(crate) required_calls: Vec<Arc<SqlFunction>>,
    /// The schemas that qualify its calls. Resolving such a name needs `USAGE`, even if the call
    /// never runs.
    pub(crate) called_schemas: Vec<String>,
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

/// The row source of `COPY ... FROM`.
#[derive(Clone, Debug)]
pub(crate) struct CopyPlan {
    pub(crate) origin: CopyOrigin,
    pub(crate) row_type: Arc<RowType>,
    /// The slot of the first field. The marker of a present row follows the last one.
    pub(crate) base: usize,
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
    Copy(CopyPlan),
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

/// A function call in `FROM`, or a set-returning one in the select list.
#[derive(Clone, Debug)]
pub(crate) struct SetCall {
    /// If it returns a set, its value is an array of the rows, or the index of a transition table.
    pub(crate) call: BoundExpr,
    pub(crate) returns_set: bool,
    pub(crate) slots: Range<usize>,
    /// Whether each field of a result row gets its own slot.
    pub(crate) is_spread: bool,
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
