//! Computes small results from more inputs than memory holds: statistics, percentiles and
//! hypothetical ranks.

use std::iter::once;

use super::AggregateState;
use crate::base::SqlResult;
use crate::builtins::{AggregateKind, CollectedValues, FunctionBody, WindowKind};
use crate::plan::AggregateCall;
use crate::run::SqlSession;
use crate::run::operators::rows::compare_rows;
use crate::run::operators::spill::{RowStore, SpillOwner};
use crate::value::SqlValue;

/// Ranks a row that has the call's arguments as its sort keys among the sorted inputs.
#[derive(Default)]
pub(super) struct HypotheticalRank {
    row_count: i64,
    rows_before: i64,
    peer_count: i64,
    /// The number of different sort keys before the row, and the last of them.
    keys_before: i64,
    last_keys: Vec<SqlValue>,
}

impl HypotheticalRank {
    pub(super) fn add_input(&mut self, call: &AggregateCall, input: &[SqlValue]) {
        let keys = &input[..call.order.len()];
        let ordering = compare_rows(&call.directions, keys, &input[keys.len() + 1..]);
        self.row_count += 1;
        self.rows_before += i64::from(ordering.is_lt());
        self.peer_count += i64::from(ordering.is_eq());
        if ordering.is_lt() && self.last_keys != keys {
            self.keys_before += 1;
            keys.clone_into(&mut self.last_keys);
        }
    }

    pub(super) fn finish(&self, kind: WindowKind) -> SqlValue {
        let share = |part: i64, whole: i64| SqlValue::Float(part as f64 / whole as f64);
        match kind {
            WindowKind::DenseRank => SqlValue::Int(self.keys_before + 1),
            WindowKind::PercentRank => share(self.rows_before, self.row_count.max(1)),
            WindowKind::CumulativeShare => {
                share(self.rows_before + self.peer_count + 1, self.row_count + 1)
            }
            _ => SqlValue::Int(self.rows_before + 1),
        }
    }
}

/// An aggregate whose inputs arrive in order. Unlike the many states of a hash table, it can move
/// the arguments of an [`AggregateKind::Summarize`] to a file of its own.
#[derive(Default)]
pub(in crate::run) struct SpillingAggregate {
    state: AggregateState,
    /// One row for each of those arguments.
    values: RowStore,
}

impl SpillingAggregate {
    #[inline]
    pub(in crate::run) fn add_input(
        &mut self,
        session: &mut SqlSession<'_>,
        call: &AggregateCall,
        input: &[SqlValue],
    ) -> SqlResult<()> {
        if let FunctionBody::Aggregate(AggregateKind::Summarize(_)) = call.function.body
            && session.meter.limits.spill.is_some()
            && let [SqlValue::Bool(true), arguments @ ..] = &input[call.order.len()..]
            && !(call.function.is_strict && arguments[0].is_null())
        {
            for value in arguments {
                self.values.push(session, SpillOwner::Aggregate, once(value.clone()))?;
            }
            return Ok(());
        }
        session.accumulate(call, &mut self.state, input)
    }

    /// Returns the result so far. More inputs can follow.
    pub(in crate::run) fn finish(
        &mut self,
        session: &mut SqlSession<'_>,
        call: &AggregateCall,
    ) -> SqlResult<SqlValue> {
        let count = self.values.count();
        match call.function.body {
            FunctionBody::Aggregate(AggregateKind::Summarize(summarize)) if count > 0 => {
                let read = |at: usize| self.values.get(at).map(|row| row[0].clone());
                let values = CollectedValues { count, read: &read };
                let value = summarize(&mut session.build_aggregate_context(call), values)?;
                session.meter.charge_value(value)
            }
            _ => session.finish_aggregate(call, &mut self.state),
        }
    }
}
