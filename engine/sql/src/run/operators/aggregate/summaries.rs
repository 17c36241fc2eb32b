//! Computes the aggregates that have a small result but can have more inputs than fit into memory:
//! statistics, percentiles and hypothetical-set ranks.

use std::iter::once;

use super::AggregateState;
use crate::base::SqlResult;
use crate::builtins::{AggregateKind, CollectedValues, FunctionBody, WindowKind};
use crate::plan::AggregateCall;
use crate::run::SqlSession;
use crate::run::operators::rows::compare_rows;
use crate::run::operators::spill::{RowStore, SpillOwner};
use crate::value::SqlValue;

/// Computes a hypothetical-set aggregate, such as `rank(5) WITHIN GROUP (ORDER BY x)`: the rank
/// that a row with the call's arguments as its sort keys would have among the sorted inputs.
#[derive(Default)]
pub(super) struct HypotheticalRank {
    row_count: i64,
    rows_before: i64,
    /// The number of inputs that sort equal to the hypothetical row.
    peer_count: i64,
    /// The number of distinct sort keys before the hypothetical row.
    keys_before: i64,
    /// The last of those keys.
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

/// The state of one aggregate whose inputs arrive in order. An [`AggregateKind::Summarize`] needs
/// all its arguments at the end, so this can spill them to a temporary file. The states in a hash
/// table cannot, because there are too many to give each a file.
#[derive(Default)]
pub(in crate::run) struct SpillingAggregate {
    state: AggregateState,
    /// The collected arguments of such an aggregate, as one row for each.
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
