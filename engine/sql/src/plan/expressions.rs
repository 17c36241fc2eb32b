//! Bound expressions, whose names and types are resolved, and the subqueries inside them.
//!
//! An expression reads the current rows from slots: positions in the statement's array of values.

use std::cmp::Ordering;
use std::sync::Arc;

use super::PlanNode;
use crate::base::limits::with_stack;
use crate::builtins::BuiltInFunction;
use crate::catalog::SqlFunction;
use crate::syntax::tree::SubqueryKind;
use crate::value::{JsonOrder, RowType, SqlType, SqlValue, StringType, TextOrder};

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

/// How a call passes its operands to a user-defined function.
#[derive(Clone, Debug)]
pub(crate) struct CallInputs {
    /// The position of each operand among the inputs. The other inputs take their defaults.
    pub(crate) positions: Box<[usize]>,
    /// The common collation of the operands, if any of them is a string.
    pub(crate) collation: Option<TextOrder>,
    /// Whether the call is exempt from `USAGE` on the function's schema, as it is in a view.
    pub(crate) is_resolved_early: bool,
    /// Set for a user-defined aggregate. The only operand then lists the inputs of all rows.
    pub(crate) fold: Option<Arc<AggregateFold>>,
}

/// How a user-defined aggregate reduces its inputs. The variables of the expressions are the state
/// and then the inputs of one row.
#[derive(Debug)]
pub(crate) struct AggregateFold {
    pub(crate) initial_state: SqlValue,
    pub(crate) transition: BoundExpr,
    /// Whether rows with a null input are skipped, and the first input replaces a missing state.
    pub(crate) is_strict: bool,
    pub(crate) finalizer: Option<BoundExpr>,
}

impl CallInputs {
    pub(crate) fn new(positions: Box<[usize]>) -> Self {
        Self { positions, collation: None, is_resolved_early: false, fold: None }
    }
}

/// A call in a view equals the same call elsewhere, such as in an index.
impl PartialEq for CallInputs {
    fn eq(&self, other: &Self) -> bool {
        self.positions == other.positions && self.collation == other.collation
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
    /// The details of the type that `result` omits, such as a domain. An implicit cast that only
    /// changes `result` keeps them.
    pub(crate) declared: crate::value::DeclaredType,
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
    /// A call of a user-defined function.
    Call(ByIdentity<SqlFunction>, CallInputs),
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
    pub(crate) json_order: JsonOrder,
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
    pub(crate) const EQUAL: Self = Self {
        accepts: [false, true, false],
        nulls: NullHandling::Strict,
        json_order: JsonOrder::Linguistic,
    };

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
        Some(Self { accepts, nulls, ..Self::EQUAL })
    }

    /// Adapts an inequality to operands of this type. Equality is the same for all types.
    pub(crate) fn for_type(self, operand_type: &SqlType) -> Self {
        let [if_less, _, if_greater] = self.accepts;
        if if_less == if_greater {
            return self;
        }
        Self { json_order: JsonOrder::of(operand_type), ..self }
    }

    /// Compares two values. `None` is SQL's null.
    pub(crate) fn test(self, a: &SqlValue, b: &SqlValue) -> Option<bool> {
        let accepts = |ordering: Ordering| self.accepts[(ordering as i8 + 1) as usize];
        let [if_less, if_equal, if_greater] = self.accepts;
        let is_equality = if_less == if_greater;
        match self.nulls {
            NullHandling::Comparable => Some(accepts(a.cmp(b))),
            _ if a.is_null() || b.is_null() => None,
            // `=` and `<>` treat less and greater alike, so they need no collation.
            NullHandling::Strict if is_equality => Some(accepts(a.cmp(b))),
            NullHandling::Strict => Some(accepts(a.collate_with(b, self.json_order))),
            NullHandling::Fieldwise => {
                // The first unequal fields decide. A null before them makes an ordering unknown,
                // but the rows are certainly not equal.
                let mut has_null = false;
                for (a, b) in a.items().iter().zip(b.items()) {
                    if a.is_null() || b.is_null() {
                        has_null = true;
                    } else if a != b {
                        return (is_equality || !has_null)
                            .then(|| accepts(a.collate_with(b, self.json_order)));
                    }
                }
                (!has_null).then_some(if_equal)
            }
        }
    }
}

impl BoundExpr {
    pub(crate) fn new(kind: ExprKind, operands: Vec<Self>, result: SqlType) -> Self {
        let declared = crate::value::DeclaredType::default().fit(&result);
        Self { kind, operands, result, inferred_type: None, declared }
    }

    pub(crate) fn declared_as(self, declared: crate::value::DeclaredType) -> Self {
        Self { declared: declared.fit(&self.result), ..self }
    }

    /// Whether it is a string or an array of strings.
    fn has_strings(&self) -> bool {
        let element = self.result.element().unwrap_or(&self.result);
        matches!(element, SqlType::Text | SqlType::Varchar(_) | SqlType::Unknown)
    }

    fn is_collatable(&self) -> bool {
        self.has_strings() && self.declared.string_type() != Some(StringType::Char)
    }

    /// Sets the collation, if the type can have one.
    pub(crate) fn collated_as(mut self, collation: TextOrder) -> Self {
        if self.is_collatable() {
            self.declared = self.declared.with_collation(collation);
        }
        self
    }

    /// How its strings are ordered.
    pub(crate) fn text_order(&self) -> TextOrder {
        if self.is_collatable() {
            self.declared.effective_collation()
        } else if self.has_strings() {
            TextOrder::Char
        } else {
            TextOrder::Database
        }
    }

    /// The strongest among its own collation and those that it inherits from its operands.
    pub(crate) fn derive_collation(&self) -> TextOrder {
        if !self.is_collatable() {
            return TextOrder::Database;
        }
        let operands = self.operands.iter().filter(|it| it.is_collatable());
        let inherited = match self.kind {
            // A cast can wrap a call that the binder added, whose collation is not derived yet.
            ExprKind::Cast(..) => with_stack(|| operands.map(Self::derive_collation).max()),
            ExprKind::BuiltIn(_) | ExprKind::Spread(_) | ExprKind::Call(..) | ExprKind::Array => {
                operands.map(Self::text_order).max()
            }
            _ => None,
        };
        self.text_order().max(inherited.unwrap_or_default())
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

    /// Whether this node or any operand below it passes `test`. Subqueries are not entered.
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
    /// Those results, and the inner rows, which are read once and grouped by the correlation key.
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
