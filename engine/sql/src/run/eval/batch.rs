//! Evaluates an expression for all selected rows of a [`RowBatch`].
//!
//! Comparisons, arithmetic, casts and subquery probes loop over the columns of their operands. For
//! any other expression, such as a `CASE`, each row is loaded into the slots and passed to `eval`.
//! Both ways use the same operations, and cost the same number of work units.

use std::slice::from_ref;

use super::{count_call_units, count_comparison_units, from_truth};
use crate::base::SqlResult;
use crate::base::limits::{BYTES_PER_UNIT, with_stack};
use crate::builtins::BuiltInFunction;
use crate::plan::patterns::is_call_of;
use crate::plan::{BoundExpr, ExprKind};
use crate::run::operators::row_batch::RowBatch;
use crate::run::{QueryFrame, SqlSession};
use crate::value::{ExactDecimal, SqlType, SqlValue};

/// A loop over large values is charged early once it has done this much work.
const UNPAID_UNITS_MAX: usize = 16_384;

type DecimalOperator = fn(&ExactDecimal, &ExactDecimal) -> SqlResult<ExactDecimal>;

/// The value of an expression in each selected row of a batch. It is valid until the batch is
/// filtered again.
pub(in crate::run) enum BatchValues {
    /// The same value in every row.
    Constant(SqlValue),
    /// The batch's column with this index.
    Column(usize),
    /// One value for each position.
    Computed(Vec<SqlValue>),
}

impl BatchValues {
    /// Returns the values of `slot`.
    pub(in crate::run) fn of_slot(slot: usize, batch: &RowBatch, frame: &QueryFrame<'_>) -> Self {
        match batch.find_column(slot) {
            Some(column) => Self::Column(column),
            None => Self::Constant(frame.slots[slot].clone()),
        }
    }

    #[inline]
    pub(in crate::run) fn get<'v>(&'v self, batch: &'v RowBatch, position: usize) -> &'v SqlValue {
        match self {
            Self::Constant(value) => value,
            Self::Column(column) => &batch.columns[*column].values[batch.selected[position]],
            Self::Computed(values) => &values[position],
        }
    }
}

/// Returns the value of each of `columns` at `position`. Several values are copied into `buffer`.
#[inline]
pub(in crate::run) fn gather_values<'v>(
    columns: &'v [BatchValues],
    batch: &'v RowBatch,
    position: usize,
    buffer: &'v mut Vec<SqlValue>,
) -> &'v [SqlValue] {
    if let [only] = columns {
        return from_ref(only.get(batch, position));
    }
    buffer.clear();
    for column in columns {
        buffer.push(column.get(batch, position).clone());
    }
    buffer
}

/// Whether `expr` can be evaluated for a whole batch before its first value is used.
pub(in crate::run) fn can_eval_batch(expr: &BoundExpr) -> bool {
    has_small_values(expr) && !has_row_effects(expr)
}

/// Whether `expr` writes a slot, locks a row, or calls a function that could raise a notice.
pub(in crate::run) fn has_row_effects(expr: &BoundExpr) -> bool {
    match expr.kind {
        // The operand runs once for the statement, and not for each row.
        ExprKind::Once(_) => false,
        ExprKind::Store(_) | ExprKind::Call(..) => true,
        _ => expr.kind.is_volatile() || with_stack(|| expr.operands.iter().any(has_row_effects)),
    }
}

/// Whether the values of `expr` are of a bounded size, or share the memory of existing values.
fn has_small_values(expr: &BoundExpr) -> bool {
    use SqlType::*;
    match expr.kind {
        ExprKind::Slot(_) | ExprKind::Constant(_) | ExprKind::Variable(_) | ExprKind::Once(_) => {
            true
        }
        _ => matches!(
            expr.result,
            Bool | Int2
                | Int4
                | Int8
                | Float4
                | Float8
                | Numeric(_)
                | Uuid
                | Date
                | Time
                | Timestamp
                | TimestampTz
                | Interval
                | Enum(_)
        ),
    }
}

/// Returns the operation of `expr`, if it is `+`, `-` or `*` on `numeric`.
fn find_decimal_operator(expr: &BoundExpr) -> Option<DecimalOperator> {
    fn subtract(a: &ExactDecimal, b: &ExactDecimal) -> SqlResult<ExactDecimal> {
        a.add(&b.negate())
    }
    if !matches!(expr.result, SqlType::Numeric(_)) {
        return None;
    }
    let operators: [(&str, DecimalOperator); 3] =
        [("*", ExactDecimal::multiply), ("+", ExactDecimal::add), ("-", subtract)];
    operators.into_iter().find(|(symbol, _)| is_call_of(expr, symbol)).map(|(_, operator)| operator)
}

impl SqlSession<'_> {
    /// Calls `visit` with the position of each selected row, until a row fails. `visit` returns the
    /// work units that it has not charged itself, and their sum is charged for the batch.
    #[inline]
    pub(in crate::run) fn visit_batch(
        &mut self,
        batch: &mut RowBatch,
        mut visit: impl FnMut(&mut Self, &RowBatch, usize) -> SqlResult<usize>,
    ) -> SqlResult<()> {
        let mut unpaid_units = 0;
        for position in 0..batch.selected.len() {
            match visit(self, batch, position) {
                Ok(units) => unpaid_units += units,
                Err(error) => {
                    batch.defer_error(position, error)?;
                    break;
                }
            }
            if unpaid_units > UNPAID_UNITS_MAX {
                self.meter.spend(std::mem::take(&mut unpaid_units))?;
                self.poll_interrupt()?;
            }
        }
        self.meter.spend(unpaid_units)?;
        self.poll_interrupt()
    }

    /// Loads each selected row into the slots, and calls `visit` with its position.
    pub(in crate::run) fn visit_loaded_rows(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        mut visit: impl FnMut(&mut Self, &mut QueryFrame<'_>, usize) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let outer_bytes = self.meter.computed_bytes;
        // The subject is the temporary value of the innermost `ExprKind::Let`. An expression that
        // fails does not restore it, and a row's error is deferred, so restore it here.
        let subject = frame.subject.clone();
        self.visit_batch(batch, |session, batch, position| {
            session.poll_interrupt()?;
            batch.load_row(position, frame);
            let bytes_before = session.meter.computed_bytes;
            visit(session, frame, position)?;
            session.recount_computed_bytes(frame, outer_bytes, bytes_before);
            Ok(0)
        })?;
        frame.subject = subject;
        Ok(())
    }

    /// Deselects the rows that do not meet all `conditions`.
    pub(in crate::run) fn filter_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        conditions: &[BoundExpr],
    ) -> SqlResult<()> {
        for condition in conditions {
            let truths = self.eval_batch(frame, batch, condition)?;
            let mut kept = 0;
            for position in 0..batch.selected.len() {
                if truths.get(batch, position).is_true() {
                    batch.selected[kept] = batch.selected[position];
                    kept += 1;
                }
            }
            batch.selected.truncate(kept);
        }
        Ok(())
    }

    /// Evaluates each of `exprs` for the selected rows.
    pub(in crate::run) fn eval_batch_all(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        exprs: &[BoundExpr],
    ) -> SqlResult<Vec<BatchValues>> {
        exprs.iter().map(|expr| self.eval_batch(frame, batch, expr)).collect()
    }

    /// Evaluates `expr` for the selected rows. It must satisfy [`can_eval_batch`].
    pub(in crate::run) fn eval_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        expr: &BoundExpr,
    ) -> SqlResult<BatchValues> {
        let values = if batch.selected.is_empty() {
            BatchValues::Computed(Vec::new())
        } else if let Some(slot) = expr.as_slot() {
            BatchValues::of_slot(slot, batch, frame)
        } else if let Some(value) = frame.peek(expr) {
            BatchValues::Constant(value.clone())
        } else {
            return with_stack(|| self.compute_batch(frame, batch, expr))
                .map(BatchValues::Computed);
        };
        self.meter.spend(batch.selected.len())?;
        Ok(values)
    }

    /// Computes an expression that is not a column or a constant. As in `eval`, the expression
    /// costs one work unit for each row, besides the work of its operation.
    fn compute_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        expr: &BoundExpr,
    ) -> SqlResult<Vec<SqlValue>> {
        let mut results = Vec::with_capacity(batch.selected.len());
        let has_small_operands = expr.operands.iter().all(has_small_values);
        match (&expr.kind, &expr.operands[..]) {
            (ExprKind::Compare(comparison), [left, right]) if has_small_operands => {
                let left = self.eval_batch(frame, batch, left)?;
                let right = self.eval_batch(frame, batch, right)?;
                self.visit_batch(batch, |_, batch, position| {
                    let a = left.get(batch, position);
                    let b = right.get(batch, position);
                    results.push(from_truth(comparison.test(a, b)));
                    Ok(1 + count_comparison_units(*comparison, a, b))
                })?;
            }
            (ExprKind::BuiltIn(function), [_] | [_, _]) if has_small_operands => {
                self.call_for_batch(frame, batch, expr, function, &mut results)?;
            }
            (ExprKind::Cast(source, target), [operand]) if has_small_operands => {
                let inputs = self.eval_batch(frame, batch, operand)?;
                self.visit_batch(batch, |session, batch, position| {
                    let input = inputs.get(batch, position).clone();
                    results.push(session.eval_cast(input, source, target, frame.path)?);
                    Ok(1)
                })?;
            }
            (ExprKind::Exists(subquery), [key])
                if has_small_operands && subquery.0.outer_slots.is_empty() =>
            {
                let keys = self.eval_batch(frame, batch, key)?;
                self.visit_batch(batch, |session, batch, position| {
                    let key = keys.get(batch, position);
                    let is_found = !key.is_null() && session.find_key(frame, &subquery.0, key)?;
                    results.push(SqlValue::Bool(is_found));
                    Ok(1)
                })?;
            }
            _ => self.visit_loaded_rows(frame, batch, |session, frame, _| {
                results.push(session.eval(frame, expr)?);
                Ok(())
            })?,
        }
        Ok(results)
    }

    /// Appends the value of `call`, which calls `function`, to `results` for each selected row.
    fn call_for_batch(
        &mut self,
        frame: &mut QueryFrame<'_>,
        batch: &mut RowBatch,
        call: &BoundExpr,
        function: &BuiltInFunction,
        results: &mut Vec<SqlValue>,
    ) -> SqlResult<()> {
        let operands = self.eval_batch_all(frame, batch, &call.operands)?;
        let decimal_operator = find_decimal_operator(call);
        let mut buffer = Vec::new();
        self.visit_batch(batch, |session, batch, position| {
            // Arithmetic on machine integers is cheap enough to be charged afterwards.
            if let Some(operator) = decimal_operator
                && let [left, right] = &operands[..]
                && let SqlValue::Numeric(a) = left.get(batch, position)
                && let SqlValue::Numeric(b) = right.get(batch, position)
                && a.is_compact()
                && b.is_compact()
            {
                let result = operator(a, b)?;
                let result_units = result.weight() / BYTES_PER_UNIT;
                results.push(SqlValue::Numeric(result));
                return Ok(1 + count_call_units(function, a.weight() + b.weight()) + result_units);
            }
            let arguments = gather_values(&operands, batch, position, &mut buffer);
            results.push(session.call_built_in(frame.path, function, arguments, &call.result)?);
            Ok(1)
        })
    }
}
