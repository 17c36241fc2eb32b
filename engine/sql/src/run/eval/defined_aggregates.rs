//! Computes a user-defined aggregate from the collected inputs of a group or window frame.

use crate::base::SqlResult;
use crate::catalog::SqlFunction;
use crate::plan::{AggregateFold, BoundExpr};
use crate::run::{QueryFrame, SqlSession};
use crate::value::SqlValue;

impl SqlSession<'_> {
    /// Computes the aggregate `function` with the rights that its owner's code may have.
    /// `collected` is one flat array of the arguments of all rows.
    #[inline(never)]
    pub(super) fn fold_aggregate(
        &mut self,
        function: &SqlFunction,
        fold: &AggregateFold,
        collected: &SqlValue,
    ) -> SqlResult<SqlValue> {
        self.require_execute(function)?;
        let author = self.find_author(function.owner());
        self.run_as_author(author, |session| session.fold_inputs(function, fold, collected))
    }

    fn fold_inputs(
        &mut self,
        function: &SqlFunction,
        fold: &AggregateFold,
        collected: &SqlValue,
    ) -> SqlResult<SqlValue> {
        // `variables` holds the state, followed by the arguments of the current row.
        let mut variables = vec![fold.initial_state.clone()];
        // As in PostgreSQL, a strict transition function without an initial state takes the first
        // input that is not null as the state.
        let mut awaits_state = fold.is_strict && fold.initial_state.is_null();
        for row in collected.items().chunks(function.inputs.len()) {
            self.meter.spend(1)?;
            if fold.is_strict && row.iter().any(SqlValue::is_null) {
                continue;
            }
            variables.truncate(1);
            variables.extend_from_slice(row);
            variables[0] = if std::mem::take(&mut awaits_state) {
                row[0].clone()
            } else {
                self.call_support_function(&fold.transition, &variables)?
            };
        }
        match &fold.finalizer {
            Some(finalizer) => self.call_support_function(finalizer, &variables),
            None => Ok(variables.swap_remove(0)),
        }
    }

    fn call_support_function(
        &mut self,
        call: &BoundExpr,
        variables: &[SqlValue],
    ) -> SqlResult<SqlValue> {
        self.eval(&mut QueryFrame { variables, ..QueryFrame::default() }, call)
    }
}
