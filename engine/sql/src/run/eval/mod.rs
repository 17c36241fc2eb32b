//! Evaluates a [`BoundExpr`] for the current row by walking its tree. Columns and variables come
//! from the [`QueryFrame`], and every operation is charged to the meter.

pub(super) mod batch;
pub(super) mod collation;
pub(crate) mod condition;
mod defined_aggregates;
pub(super) mod domain;
pub(crate) mod scalar;

use std::rc::Rc;
use std::sync::Arc;

use super::QueryFrame;
use crate::base::limits::{BYTES_PER_UNIT, with_stack};
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{BuiltInFunction, CallContext, FunctionBody, TypePattern};
use crate::catalog::SearchPath;
use crate::plan::*;
use crate::run::SqlSession;
use crate::run::operators::spill::RowStore;
use crate::run::session_functions::SessionCall;
use crate::syntax::tree::SubqueryKind;
use crate::value::{JsonValue, SqlType, SqlValue};

pub(super) fn from_truth(truth: Option<bool>) -> SqlValue {
    truth.map_or(SqlValue::Null, SqlValue::Bool)
}

fn to_truth(value: &SqlValue) -> Option<bool> {
    (!value.is_null()).then(|| value.is_true())
}

/// Combines `truths` in three-valued logic, where `None` is null. `decisive` is the value that
/// short-circuits: true for `OR`, and false for `AND`.
fn fold_truths(
    decisive: bool,
    truths: impl Iterator<Item = SqlResult<Option<bool>>>,
) -> SqlResult<SqlValue> {
    let mut result = Some(!decisive);
    for truth in truths {
        match truth? {
            Some(truth) if truth == decisive => return Ok(SqlValue::Bool(decisive)),
            Some(_) => {}
            None => result = None,
        }
    }
    Ok(from_truth(result))
}

/// Returns the work units of comparing `a` with `b`.
#[inline]
pub(super) fn count_comparison_units(
    comparison: ValueComparison,
    a: &SqlValue,
    b: &SqlValue,
) -> usize {
    let units = 1 + a.measure().0.max(b.measure().0) / (4 * BYTES_PER_UNIT);
    // Only operators that distinguish less from greater use the collation.
    if comparison.accepts[0] == comparison.accepts[2] {
        units
    } else {
        units + collation::count_collation_units(a, b, comparison.json_order)
    }
}

/// Returns the work units of calling `function` with arguments of this total size.
#[inline]
pub(super) fn count_call_units(function: &BuiltInFunction, argument_bytes: usize) -> usize {
    let read_bytes = if function.reads_arguments { argument_bytes } else { 0 };
    function.units + read_bytes / (BYTES_PER_UNIT / 2)
}

impl QueryFrame<'_> {
    /// Borrows the value of `expr`, if it needs no computation.
    #[inline]
    pub(super) fn peek<'v>(&'v self, expr: &'v BoundExpr) -> Option<&'v SqlValue> {
        match &expr.kind {
            ExprKind::Slot(slot) => Some(&self.slots[*slot]),
            ExprKind::Constant(value) => Some(value),
            ExprKind::Variable(slot) => Some(&self.variables[*slot]),
            ExprKind::Subject => Some(&self.subject),
            ExprKind::Once(identity) => self.stable_values.get(&Arc::as_ptr(&identity.0).addr()),
            _ => None,
        }
    }
}

impl SqlSession<'_> {
    #[inline]
    pub(super) fn eval(
        &mut self,
        frame: &mut QueryFrame<'_>,
        expr: &BoundExpr,
    ) -> SqlResult<SqlValue> {
        self.meter.spend(1)?;
        match frame.peek(expr) {
            Some(value) => Ok(value.clone()),
            None => with_stack(|| self.eval_compound(frame, expr)),
        }
    }

    /// Evaluates a condition. A comparison of columns and constants copies neither operand.
    fn eval_truth(
        &mut self,
        frame: &mut QueryFrame<'_>,
        expr: &BoundExpr,
    ) -> SqlResult<Option<bool>> {
        if let (ExprKind::Compare(comparison), [a, b]) = (&expr.kind, &expr.operands[..])
            && let Some(a) = frame.peek(a)
            && let Some(b) = frame.peek(b)
        {
            self.meter.spend(1 + expr.operands.len())?;
            return self.compare(*comparison, a, b);
        }
        Ok(to_truth(&self.eval(frame, expr)?))
    }

    pub(super) fn eval_all(
        &mut self,
        frame: &mut QueryFrame<'_>,
        exprs: &[BoundExpr],
    ) -> SqlResult<Vec<SqlValue>> {
        let mut values = Vec::with_capacity(exprs.len());
        self.eval_into(frame, exprs, &mut values)?;
        Ok(values)
    }

    /// Appends the values of `exprs` to `values`.
    #[inline]
    pub(super) fn eval_into(
        &mut self,
        frame: &mut QueryFrame<'_>,
        exprs: &[BoundExpr],
        values: &mut Vec<SqlValue>,
    ) -> SqlResult<()> {
        for expr in exprs {
            values.push(self.eval(frame, expr)?);
        }
        Ok(())
    }

    #[inline]
    pub(super) fn test_all(
        &mut self,
        frame: &mut QueryFrame<'_>,
        conditions: &[BoundExpr],
    ) -> SqlResult<bool> {
        for condition in conditions {
            if self.eval_truth(frame, condition)? != Some(true) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn compare(
        &mut self,
        comparison: ValueComparison,
        a: &SqlValue,
        b: &SqlValue,
    ) -> SqlResult<Option<bool>> {
        self.meter.spend(count_comparison_units(comparison, a, b))?;
        Ok(comparison.test(a, b))
    }

    /// Casts `value`, and charges for the result.
    #[inline]
    pub(super) fn eval_cast(
        &mut self,
        value: SqlValue,
        source: &SqlType,
        target: &SqlType,
        path: SearchPath<'_>,
    ) -> SqlResult<SqlValue> {
        let value = match (value, target) {
            // Most arithmetic on columns needs one of these casts.
            (SqlValue::Int(number), SqlType::Numeric(None)) => SqlValue::Numeric(number.into()),
            (value @ SqlValue::Numeric(_), SqlType::Numeric(None)) => value,
            (value, _) => self.cast_value(value, source, target, path)?,
        };
        self.meter.charge_value(value)
    }

    fn eval_compound(
        &mut self,
        frame: &mut QueryFrame<'_>,
        expr: &BoundExpr,
    ) -> SqlResult<SqlValue> {
        let operands = &expr.operands[..];
        let value = match &expr.kind {
            ExprKind::Constant(_)
            | ExprKind::Slot(_)
            | ExprKind::Variable(_)
            | ExprKind::Subject => self.eval(frame, expr)?,
            // The operand is the same for all rows, so cache it by the node's memory address.
            ExprKind::Once(identity) => {
                let identity = Arc::as_ptr(&identity.0).addr();
                let value = self.eval(frame, &operands[0])?;
                frame.stable_values.insert(identity, value.clone());
                value
            }
            // Evaluate the first operand once. The second reads that value as `Subject`.
            ExprKind::Let => {
                let subject = self.eval(frame, &operands[0])?;
                let outer = std::mem::replace(&mut frame.subject, subject);
                let value = self.eval(frame, &operands[1])?;
                frame.subject = outer;
                value
            }
            ExprKind::Store(slot) => {
                frame.slots[*slot] = self.eval(frame, &operands[0])?;
                frame.slots[*slot].clone()
            }
            ExprKind::Field(at) => {
                self.eval(frame, &operands[0])?.items().get(*at).cloned().unwrap_or_default()
            }
            ExprKind::Member(name) => match self.eval(frame, &operands[0])? {
                SqlValue::Json(object) => SqlValue::from_json(
                    object.get(name).unwrap_or(&JsonValue::Null),
                    &SqlType::Dynamic,
                )?,
                _ => SqlValue::Null,
            },
            ExprKind::Cast(source, target) => {
                let value = self.eval(frame, &operands[0])?;
                self.eval_cast(value, source, target, frame.path)?
            }
            ExprKind::BuiltIn(function) => match operands {
                [a] => {
                    let arguments = [self.eval(frame, a)?];
                    self.call_built_in(frame.path, function, &arguments, &expr.result)?
                }
                [a, b] => {
                    let arguments = [self.eval(frame, a)?, self.eval(frame, b)?];
                    self.call_built_in(frame.path, function, &arguments, &expr.result)?
                }
                [a, b, c] => {
                    let arguments =
                        [self.eval(frame, a)?, self.eval(frame, b)?, self.eval(frame, c)?];
                    self.call_built_in(frame.path, function, &arguments, &expr.result)?
                }
                _ => {
                    let arguments = self.eval_all(frame, operands)?;
                    self.call_built_in(frame.path, function, &arguments, &expr.result)?
                }
            },
            ExprKind::Spread(function) => {
                let mut arguments = self.eval_all(frame, operands)?;
                let Some(array @ SqlValue::Array(_)) = arguments.pop() else {
                    return Ok(SqlValue::Null);
                };
                self.meter.reserve(array.measure().0)?;
                arguments.extend_from_slice(array.flatten().items());
                self.call_built_in(frame.path, function, &arguments, &expr.result)?
            }
            ExprKind::WithPart(steps) => {
                let values = self.eval_all(frame, operands)?;
                let steps =
                    steps.iter().map(|step| step.map_subscripts(|at| Ok(values[*at].clone())));
                let steps = steps.collect::<SqlResult<Vec<_>>>()?;
                let whole = values[0].with_part(
                    &expr.result,
                    &steps,
                    values[1].clone(),
                    &mut self.meter,
                )?;
                self.meter.charge_value(whole)?
            }
            ExprKind::Call(function, passed) if let Some(fold) = &passed.fold => {
                let collected = self.eval(frame, &expr.operands[0])?;
                self.fold_aggregate(&function.0, fold, &collected)?
            }
            ExprKind::Call(function, passed) => {
                let mut inputs = vec![None; function.0.inputs.len()];
                for (position, operand) in passed.positions.iter().zip(operands) {
                    // The placeholder for an `OUT` parameter of a procedure is no input.
                    if let Some(input) = inputs.get_mut(*position) {
                        *input = Some(self.eval(frame, operand)?);
                    }
                }
                if !passed.is_resolved_early && !self.is_in_stored_expression {
                    self.authorize_schema(function.0.name().0)?;
                }
                let value = self.call_function(&function.0, inputs, passed.collation)?;
                self.meter.charge_value(value)?
            }
            ExprKind::Compare(comparison) => {
                let (a, b) = (self.eval(frame, &operands[0])?, self.eval(frame, &operands[1])?);
                from_truth(self.compare(*comparison, &a, &b)?)
            }
            ExprKind::Quantified { test, is_all } => {
                let subject = self.eval(frame, &operands[0])?;
                // For `IN (subquery)`, first try to look up this one key instead of loading all
                // rows.
                if let Some((keys, _)) = operands[1].as_probed()
                    && let Some(is_found) = self.probe_key(frame, keys, &subject)?
                {
                    // `NULL IN (subquery)` is null if the subquery has any row, and false
                    // otherwise.
                    return Ok(from_truth((!is_found || !subject.is_null()).then_some(is_found)));
                }
                let mut array = self.eval(frame, &operands[1])?;
                if array.is_multidimensional() && operands[0].result.element().is_none() {
                    self.meter.reserve(array.measure().0)?;
                    array = array.flatten();
                }
                self.eval_quantified(frame, *test, *is_all, &subject, &array)?
            }
            ExprKind::And | ExprKind::Or => fold_truths(
                matches!(expr.kind, ExprKind::Or),
                operands.iter().map(|it| self.eval_truth(frame, it)),
            )?,
            ExprKind::Not => from_truth(self.eval_truth(frame, &operands[0])?.map(|truth| !truth)),
            ExprKind::Case => {
                let mut rest = operands;
                while let [condition, _, after @ ..] = rest {
                    if self.eval_truth(frame, condition)? == Some(true) {
                        return self.eval(frame, &rest[1]);
                    }
                    rest = after;
                }
                self.eval(frame, &rest[0])?
            }
            ExprKind::Coalesce => {
                let mut values = operands.iter().map(|operand| self.eval(frame, operand));
                values
                    .find(|value| !matches!(value, Ok(SqlValue::Null)))
                    .transpose()?
                    .unwrap_or_default()
            }
            ExprKind::Array => {
                let items = self.eval_all(frame, operands)?;
                let array = if operands.iter().any(|item| item.result.element().is_some()) {
                    SqlValue::stack_arrays(items)?
                } else {
                    SqlValue::array(items)
                };
                self.meter.charge_value(array)?
            }
            ExprKind::Row(row_type) => {
                let row = SqlValue::row(row_type, self.eval_all(frame, operands)?);
                self.meter.charge_value(row)?
            }
            ExprKind::Subquery(subquery) => self.eval_subquery(frame, &subquery.0)?,
            ExprKind::Exists(keys) => {
                let key = self.eval(frame, &operands[0])?;
                SqlValue::Bool(!key.is_null() && self.find_key(frame, &keys.0, &key)?)
            }
        };
        // Clear the `Once` cache after a volatile call, which can change the settings and data that
        // the cached expressions read.
        if expr.kind.is_volatile() {
            frame.stable_values.clear();
            self.forget_subqueries(frame, expr);
        }
        Ok(value)
    }

    /// Whether the subquery `keys` returns `key`, by a single lookup or by searching all its rows.
    pub(super) fn find_key(
        &mut self,
        frame: &mut QueryFrame<'_>,
        keys: &BoundSubquery,
        key: &SqlValue,
    ) -> SqlResult<bool> {
        if let Some(is_found) = self.probe_key(frame, keys, key)? {
            return Ok(is_found);
        }
        let all = self.eval_subquery(frame, keys)?;
        self.charge_lookup(std::slice::from_ref(key))?;
        frame.open_list(&all)?.contains(key)
    }

    /// Evaluates `subject op ANY (array)`, or `ALL` if `is_all` is set.
    fn eval_quantified(
        &mut self,
        frame: &QueryFrame<'_>,
        test: ElementTest,
        is_all: bool,
        subject: &SqlValue,
        array: &SqlValue,
    ) -> SqlResult<SqlValue> {
        let list = frame.open_list(array)?;
        match test {
            _ if array.is_null() => Ok(SqlValue::Null),
            ElementTest::Compare(comparison) => fold_truths(
                !is_all,
                (0..list.count()).map(|at| {
                    list.test_value(self, at, |it, item| it.compare(comparison, subject, item))
                }),
            ),
            ElementTest::Search => {
                self.meter.spend(8 + subject.measure().0 / BYTES_PER_UNIT)?;
                let is_found = !subject.is_null() && list.contains(subject)?;
                // A miss is null if either side has a null.
                let is_certain =
                    is_found || list.count() == 0 || (!list.has_null() && !subject.is_null());
                Ok(from_truth(is_certain.then_some(is_found)))
            }
            ElementTest::BuiltIn(function) => {
                let call = |session: &mut Self, item: &SqlValue| {
                    session.call_built_in(
                        frame.path,
                        function,
                        &[subject.clone(), item.clone()],
                        &SqlType::Bool,
                    )
                };
                let values = (0..list.count()).map(|at| list.test_value(self, at, call));
                fold_truths(!is_all, values.map(|value| Ok(to_truth(&value?))))
            }
        }
    }

    pub(crate) fn call_built_in(
        &mut self,
        path: SearchPath<'_>,
        function: &BuiltInFunction,
        arguments: &[SqlValue],
        result: &SqlType,
    ) -> SqlResult<SqlValue> {
        if function.is_strict && arguments.iter().any(SqlValue::is_null) {
            return self.meter.spend(1).map(|()| SqlValue::Null);
        }
        // Measuring a structured value takes linear time, which only a reader is charged for.
        let bytes = if function.reads_arguments {
            arguments.iter().map(|it| it.measure().0).sum()
        } else {
            0
        };
        self.meter.spend(count_call_units(function, bytes))?;
        self.poll_interrupt()?;
        let value = match function.body {
            FunctionBody::Scalar(body) => {
                let has_ascii_rules = function.has_ascii_rules;
                let held_bytes = self.meter.statement_bytes;
                let mut context = CallContext { session: self, result, has_ascii_rules };
                let value = body(&mut context, arguments)?;
                // The function's buffers are freed, and its result is charged below.
                self.meter.statement_bytes = held_bytes;
                value
            }
            FunctionBody::Session(body) => {
                let held_bytes = self.meter.statement_bytes;
                let value = SessionCall { session: self, result, path }.run(body, arguments)?;
                self.meter.statement_bytes = held_bytes;
                value
            }
            FunctionBody::System(name) => {
                self.call_system_function(name, arguments, result, path)?
            }
            FunctionBody::Aggregate(_) | FunctionBody::Window(_) => {
                bail!(sqlstate::GROUPING_ERROR, "an aggregate is not allowed here")
            }
        };
        match (value, function.integer_result()) {
            (SqlValue::Int(number), Some(declared)) => {
                crate::value::cast::check_integer(Some(number), declared)
            }
            // Check the signature, because a polymorphic function can return a null `void`.
            (SqlValue::Null, _) if matches!(function.result, TypePattern::Exact(SqlType::Void)) => {
                Ok(SqlValue::void())
            }
            (value, _) => self.meter.charge_value(value),
        }
    }

    /// Runs a subquery. The result of an uncorrelated one is cached for the statement.
    pub(super) fn eval_subquery(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
    ) -> SqlResult<SqlValue> {
        if let Some(cached) = &frame.buffers[subquery.buffer] {
            return Ok(cached.get(0)?[0].clone());
        }
        let value = self.eval_correlated(frame, subquery)?;
        if subquery.outer_slots.is_empty() {
            frame.buffers[subquery.buffer] = Some(Rc::new(RowStore::with_value(value.clone())));
        }
        Ok(value)
    }

    /// Computes the value of `subquery` from the rows of `plan`.
    pub(super) fn run_subquery(
        &mut self,
        frame: &mut QueryFrame<'_>,
        subquery: &BoundSubquery,
        plan: &PlanNode,
    ) -> SqlResult<SqlValue> {
        frame.rows_wanted = (subquery.kind == SubqueryKind::Exists).then_some(1);
        let value = match subquery.kind {
            SubqueryKind::Scalar | SubqueryKind::Row => {
                self.eval_single(frame, plan, &subquery.output)?
            }
            SubqueryKind::Exists => {
                // The sink stops at the first row, so the plan finishes only if it has no rows.
                SqlValue::Bool(!self.run_plan(frame, plan, &mut |_, _| Ok(false))?)
            }
            SubqueryKind::Array | SubqueryKind::Rows => self.collect_list(frame, subquery, plan)?,
        };
        Ok(value)
    }
}
