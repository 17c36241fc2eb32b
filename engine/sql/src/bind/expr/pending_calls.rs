//! Moves aggregate, window and set-returning calls out of the expressions that contain them.
//!
//! In `sum(x) + 1`, a plan node computes `sum(x)` into a slot (a position in the statement's array
//! of values), and the expression only reads that slot. Until the node is built, the call waits in
//! a list of `QueryBinder::pending`. A list is `None` in a clause that forbids its kind of call.

use super::collations::{decode_key, encode_reversibly};
use super::name_order::{convert_key, find_call_key_type, find_ordered_operand};
use crate::base::{SqlResult, sqlstate};
use crate::bind::QueryBinder;
use crate::plan::*;
use crate::syntax::tree::CallSyntax;
use crate::value::{BaseType, SqlType};

impl QueryBinder<'_> {
    /// Binds a call in an expression. Aggregate, window and set-returning calls are computed by
    /// their own plan nodes, so they are added to `self.pending` and replaced by their result slot.
    pub(in crate::bind) fn bind_call(&mut self, call: &CallSyntax) -> SqlResult<BoundExpr> {
        let windows_before = self.count_window_calls();
        let first_read = self.read_slots.len();
        let (mut bound, returns_set) = if call.is_hypothetical_set() {
            (self.resolve_hypothetical_set(call)?, false)
        } else {
            self.resolve_call(call)?
        };
        if let ExprKind::Call(function, _) = &bound.kind
            && let Some(aggregate) = function.0.aggregate()
        {
            let collector = self.describe_collector(call, bound.operands.clone())?;
            self.check_aggregate_inputs(call, &collector, windows_before, first_read)?;
            let collected = self.add_pending_aggregate(call, collector)?;
            return self.fold_collected(&function.0, aggregate, collected);
        }
        let collation = bound.derive_collation();
        bound.declared = bound.declared.with_collation(collation);
        let mut declared = bound.declared.clone();
        // Names and ICU collations have their own order, so the function is applied to keys.
        let mut decoded_type = None;
        let mut decode: fn(BoundExpr, &SqlType) -> BoundExpr = convert_key;
        if let Some(icu) = find_ordered_operand(&bound).and_then(|it| it.text_order().as_icu()) {
            let key = encode_reversibly(bound.operands.remove(0), icu)?;
            decoded_type = Some(std::mem::replace(&mut bound.result, key.result.clone()));
            bound.operands.insert(0, key);
            decode = decode_key;
        } else if let Some(key_type) = find_call_key_type(&bound) {
            let value = bound.operands.remove(0);
            if value.result.element().is_some() {
                declared.base =
                    value.declared.string_type().map_or(BaseType::Resolved, BaseType::String);
            }
            bound.operands.insert(0, convert_key(value, &key_type));
            decoded_type = Some(std::mem::replace(&mut bound.result, key_type));
        }
        if let ExprKind::BuiltIn(function) = bound.kind
            && function.combines_rows()
        {
            let aggregate = self.describe_aggregate(call, function, bound)?;
            self.check_aggregate_inputs(call, &aggregate, windows_before, first_read)?;
            let output = self.add_pending_aggregate(call, aggregate)?;
            let output = match &decoded_type {
                Some(target) => decode(output, target),
                None => output,
            };
            return Ok(output.declared_as(declared));
        }
        if call.is_star
            || call.is_distinct
            || !call.order.is_empty()
            || call.filter.is_some()
            || call.window.is_some()
        {
            bail!(
                sqlstate::WRONG_OBJECT_TYPE,
                "{} is not an aggregate or window function",
                call.name
            );
        }
        if let Some(target) = &decoded_type {
            return Ok(decode(bound, target).declared_as(declared));
        }
        if !returns_set {
            return Ok(bound);
        }
        Ok(self.add_pending_set(bound)?.declared_as(declared))
    }

    /// Registers an aggregate or window call, and returns the expression that reads its result.
    fn add_pending_aggregate(
        &mut self,
        call: &CallSyntax,
        mut aggregate: AggregateCall,
    ) -> SqlResult<BoundExpr> {
        let slot = self.allocate_slots(1)?;
        let (calls, code) = if call.window.is_some() {
            (&mut self.pending.windows, sqlstate::WINDOWING_ERROR)
        } else {
            (&mut self.pending.aggregates, sqlstate::GROUPING_ERROR)
        };
        let Some(calls) = calls else { bail!(code, "{} is not allowed in this clause", call.name) };
        // Identical calls share one slot. Copy each earlier call's slot before comparing, so
        // that the comparison ignores that field.
        let is_volatile = crate::plan::walk::list_operands(std::slice::from_ref(&aggregate))
            .any(BoundExpr::is_volatile);
        let is_repeated = !is_volatile
            && calls.iter().any(|earlier| {
                aggregate.slot = earlier.slot;
                *earlier == aggregate
            });
        if is_repeated {
            return Ok(BoundExpr::slot(aggregate.slot, aggregate.result));
        }
        let output = BoundExpr::slot(slot, aggregate.result.clone());
        calls.push(AggregateCall { slot, ..aggregate });
        Ok(output)
    }

    /// Registers a set-returning call, and returns the expression that reads its current row.
    fn add_pending_set(&mut self, bound: BoundExpr) -> SqlResult<BoundExpr> {
        let slot = self.allocate_slots(1)?;
        let Some(sets) = &mut self.pending.sets else {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "set-returning functions are not allowed in this clause"
            )
        };
        // Equal calls share a slot, so that one can be both an output and a key.
        if !bound.is_volatile()
            && let Some(same) = sets.iter().find(|set| set.call == bound)
        {
            return Ok(BoundExpr::slot(same.slots.start, bound.result));
        }
        let output = BoundExpr::slot(slot, bound.result.clone());
        sets.push(SetCall {
            call: bound,
            returns_set: true,
            slots: slot..slot + 1,
            is_spread: false,
        });
        Ok(output)
    }

    fn count_window_calls(&self) -> usize {
        self.pending.windows.as_ref().map_or(0, Vec::len)
    }

    /// Rejects invalid nesting in an aggregate or window call. `windows_before` and `first_read`
    /// are the numbers of window calls and slot reads before its arguments were bound.
    fn check_aggregate_inputs(
        &self,
        call: &CallSyntax,
        aggregate: &AggregateCall,
        windows_before: usize,
        first_read: usize,
    ) -> SqlResult<()> {
        let inputs = || aggregate.arguments.iter().chain(&aggregate.filter).chain(&aggregate.order);
        let reads_call = |calls: &Option<Vec<AggregateCall>>| {
            inputs().any(|it| it.reads(|slot| calls.iter().flatten().any(|call| call.slot == slot)))
        };
        if reads_call(&self.pending.windows) || self.count_window_calls() > windows_before {
            bail!(
                if call.window.is_some() {
                    sqlstate::WINDOWING_ERROR
                } else {
                    sqlstate::GROUPING_ERROR
                },
                "a window function call cannot be nested here"
            );
        }
        if call.window.is_none() && reads_call(&self.pending.aggregates) {
            bail!(sqlstate::GROUPING_ERROR, "aggregate function calls cannot be nested");
        }
        if inputs().any(|it| {
            it.reads(|slot| self.pending.sets.iter().flatten().any(|set| set.slots.contains(&slot)))
        }) {
            bail!(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "aggregate function calls cannot contain set-returning function calls"
            );
        }
        let reads = &self.read_slots[first_read..];
        if call.window.is_none()
            && !reads.is_empty()
            && reads.iter().all(|slot| *slot < self.pending.first_slot)
        {
            refuse!(
                "an aggregate over only the columns of an outer query",
                "Compute it in the outer query."
            );
        }
        Ok(())
    }
}
