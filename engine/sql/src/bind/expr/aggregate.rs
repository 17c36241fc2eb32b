//! Binds the clauses of aggregate and window calls: `DISTINCT`, `ORDER BY`, `FILTER`, `WITHIN
//! GROUP` and `OVER`. The function itself is resolved in `call`.

use super::casts::{assign, convert, unify_types};
use super::collations::{StringTest, encode_for_equality, refuse_nondeterministic};
use crate::base::SqlResult;
use crate::base::sqlstate::{
    FEATURE_NOT_SUPPORTED, INVALID_COLUMN_REFERENCE, UNDEFINED_FUNCTION, WINDOWING_ERROR,
    WRONG_OBJECT_TYPE,
};
use crate::bind::QueryBinder;
use crate::builtins::{AggregateKind, BuiltInFunction, FunctionBody, TypePattern, find_function};
use crate::plan::{AggregateCall, BoundExpr, ExprKind};
use crate::syntax::tree::{CallSyntax, SortDirection, WindowSyntax};
use crate::syntax::window_frame::{FrameUnit, WindowFrame};
use crate::value::types::CastContext;
use crate::value::{SqlType, StructuredType};

/// Converts the offset of a `RANGE` frame to the type that can be added to the sort key.
fn convert_range_offset(offset: BoundExpr, key: &SqlType) -> SqlResult<BoundExpr> {
    use SqlType::*;
    let target = match key.base() {
        Int2 | Int4 | Int8 => Some(Int8),
        Numeric(_) => Some(SqlType::NUMERIC),
        Float4 | Float8 => Some(Float8),
        Date | Time | Timestamp | TimestampTz | Interval | Structured(StructuredType::TimeTz) => {
            Some(Interval)
        }
        _ => None,
    };
    match target {
        Some(target) if offset.result.casts_to(&target, CastContext::Implicit) => {
            convert(offset, &target)
        }
        _ => bail!(
            FEATURE_NOT_SUPPORTED,
            "RANGE with an offset is not supported for column type {key} and offset type {}",
            offset.result
        ),
    }
}

/// Rejects the calls that PostgreSQL rejects although they have a meaning here.
fn reject_lenient_call(call: &CallSyntax, bound: &AggregateCall) -> SqlResult<()> {
    if matches!(bound.function.body, FunctionBody::Aggregate(_))
        && bound.arguments.is_empty()
        && !call.is_star
    {
        bail!(
            WRONG_OBJECT_TYPE,
            "{}(*) must be used for an aggregate without arguments",
            call.name
        );
    }
    // An argument can have an implicit cast that its sort key lacks.
    let is_argument = |key: &BoundExpr| {
        bound.arguments.iter().any(|it| {
            it == key
                || matches!(it.kind, ExprKind::Cast(..))
                    && it.operands.first() == Some(key)
                    && key.result.casts_to(&it.result, CastContext::Implicit)
        })
    };
    // Subqueries never compare equal, so only plain columns are checked.
    if call.is_distinct
        && bound.order.iter().any(|key| key.as_slot().is_some() && !is_argument(key))
    {
        bail!(
            INVALID_COLUMN_REFERENCE,
            "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
        );
    }
    let Some(window) = &call.window else { return Ok(()) };
    let frame = window.frame.unwrap_or(WindowFrame::DEFAULT);
    if window.overrides_base {
        bail!(
            WINDOWING_ERROR,
            "a copy of a window can only add an ORDER BY and a frame that it lacks"
        );
    }
    if frame.start > frame.end {
        bail!(WINDOWING_ERROR, "the frame cannot start after its end");
    }
    if frame.unit == FrameUnit::Groups && window.order.is_empty() {
        bail!(WINDOWING_ERROR, "GROUPS mode requires an ORDER BY clause");
    }
    Ok(())
}

/// Makes `bound` find duplicates, partitions and peers by their nondeterministic collations.
fn encode_equal_inputs(call: &CallSyntax, bound: &mut AggregateCall) -> SqlResult<()> {
    let needs_key = |it: &BoundExpr| StringTest::Equality.needs_key(it);
    if call.is_distinct && bound.arguments.iter().any(needs_key) {
        if !matches!(bound.function.body, FunctionBody::Aggregate(AggregateKind::Count)) {
            return refuse_nondeterministic(&format!("{}(DISTINCT ...)", call.name));
        }
        let keys = std::mem::take(&mut bound.arguments).into_iter().map(encode_for_equality);
        bound.arguments = keys.collect::<SqlResult<_>>()?;
    }
    if call.has_within_group && bound.order.iter().chain(&bound.arguments).any(needs_key) {
        return refuse_nondeterministic("WITHIN GROUP");
    }
    if call.window.is_some() {
        for (at, direction) in &bound.directions {
            // The direction is linguistic if `COLLATE "default"` overrides that of the key.
            let key = &mut bound.order[*at];
            if !direction.text_order.is_linguistic() && needs_key(key) {
                *key = encode_for_equality(key.clone())?;
            }
        }
    }
    Ok(())
}

impl QueryBinder<'_> {
    /// Resolves a call such as `rank(3) WITHIN GROUP (...)` to the window function of that name.
    /// Its arguments get their types later, from the sort keys.
    pub(in crate::bind) fn resolve_hypothetical_set(
        &mut self,
        call: &CallSyntax,
    ) -> SqlResult<BoundExpr> {
        if let [function] = find_function(&call.name)
            && let TypePattern::Exact(result) = &function.result
            && call.arguments.len() == call.order.len()
        {
            let arguments = self.bind_all(&call.arguments)?;
            return Ok(BoundExpr::new(ExprKind::BuiltIn(function), arguments, result.clone()));
        }
        bail!(UNDEFINED_FUNCTION, "{} needs one argument for each key of WITHIN GROUP", call.name)
    }

    /// Binds the `FILTER`, `ORDER BY` and `OVER` clauses of an aggregate or window call. Partition
    /// keys become its leading sort keys. The caller assigns the result slot.
    pub(in crate::bind) fn describe_aggregate(
        &mut self,
        call: &CallSyntax,
        function: &'static BuiltInFunction,
        bound: BoundExpr,
    ) -> SqlResult<AggregateCall> {
        if call.is_ordered_set() && !call.has_within_group {
            bail!(
                WRONG_OBJECT_TYPE,
                "WITHIN GROUP is required for ordered-set aggregate {}",
                call.name
            );
        }
        let needs_window =
            matches!(function.body, FunctionBody::Window(_)) && !call.has_within_group;
        let (partition, sort_keys) = match &call.window {
            None if needs_window => {
                bail!(WRONG_OBJECT_TYPE, "window function {} requires an OVER clause", call.name)
            }
            None => (&[][..], &call.order),
            Some(_) if call.is_distinct || !call.order.is_empty() => {
                bail!(
                    FEATURE_NOT_SUPPORTED,
                    "DISTINCT and ORDER BY are not implemented for window functions"
                )
            }
            Some(_) if needs_window && call.filter.is_some() => {
                bail!(
                    FEATURE_NOT_SUPPORTED,
                    "FILTER is not implemented for non-aggregate window functions"
                )
            }
            Some(window) => (&window.partition[..], &window.order),
        };

        let directions = partition
            .iter()
            .map(|_| SortDirection::default())
            .chain(sort_keys.iter().map(|(_, direction)| *direction));
        let mut aggregate = AggregateCall {
            function,
            // Direct arguments are those written before `WITHIN GROUP`. An ordered-set aggregate,
            // such as `percentile_cont`, has the sorted value as one more operand.
            direct_arguments: if call.has_within_group {
                bound.operands.len() - usize::from(call.is_ordered_set())
            } else {
                0
            },
            arguments: bound.operands,
            result: bound.result,
            is_distinct: call.is_distinct,
            filter: self.bind_condition(call.filter.as_ref(), "argument of FILTER")?.pop(),
            order: self.bind_all(partition.iter().chain(sort_keys.iter().map(|(key, _)| key)))?,
            directions: directions.enumerate().collect(),
            window: None,
            slot: 0,
        };

        if let Some(window) = &call.window {
            self.bind_frame(window, &mut aggregate)?;
        } else if call.is_hypothetical_set() {
            // In `rank(3) WITHIN GROUP (ORDER BY x)`, 3 is compared with `x`, so they need a common
            // type.
            for (argument, key) in aggregate.arguments.iter_mut().zip(&mut aggregate.order) {
                let common = unify_types([&key.result, &argument.result], "WITHIN GROUP")?;
                *argument = convert(argument.clone(), &common)?;
                *key = convert(key.clone(), &common)?;
            }
        }

        // An aggregate whose sort keys and filter read only outer columns belongs to the outer
        // query. Its direct arguments, such as the fraction of a percentile, do not count.
        let first_slot = self.pending.first_slot;
        let inputs = || aggregate.order.iter().chain(&aggregate.filter);
        if call.has_within_group
            && inputs().any(|it| it.reads(|slot| slot < first_slot))
            && !inputs().any(|it| it.reads(|slot| slot >= first_slot))
        {
            refuse!("WITHIN GROUP over the columns of an outer query", "Compute it there.");
        }
        reject_lenient_call(call, &aggregate)?;

        for (at, direction) in &mut aggregate.directions {
            *direction = direction.for_key(&aggregate.order[*at]);
        }
        encode_equal_inputs(call, &mut aggregate)?;
        Ok(aggregate)
    }

    /// Sets the frame of `call`, and appends its offsets to the sort keys.
    fn bind_frame(&mut self, window: &WindowSyntax, call: &mut AggregateCall) -> SqlResult<()> {
        let frame = window.frame.unwrap_or(WindowFrame::DEFAULT);
        call.window = Some((window.partition.len(), frame));
        for offset in &window.offsets {
            let offset = self.bind_expr(offset)?;
            if offset.reads(|slot| slot >= self.pending.first_slot) {
                bail!(INVALID_COLUMN_REFERENCE, "the offset of a frame must not contain variables");
            }
            if offset.is_volatile() {
                refuse!(
                    "a volatile function in the offset of a frame",
                    "Store its result in a variable."
                );
            }
            let offset = if frame.unit != FrameUnit::Range {
                assign(offset, &SqlType::Int8, "the offset of a frame")?
            } else if window.order.len() == 1 {
                convert_range_offset(offset, &call.order[window.partition.len()].result)?
            } else {
                bail!(WINDOWING_ERROR, "RANGE with an offset requires exactly one ORDER BY column")
            };
            call.order.push(offset);
        }
        Ok(())
    }
}
