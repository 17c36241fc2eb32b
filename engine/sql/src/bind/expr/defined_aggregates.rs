//! Binds calls of user-defined aggregates, in two stages. First `array_agg` collects the inputs, so
//! `DISTINCT`, `ORDER BY`, `FILTER` and `OVER` work as for any built-in aggregate. An
//! [`AggregateFold`] then reduces that array with the aggregate's *support functions*: its
//! transition function and its final function.

use std::sync::Arc;

use crate::base::{SqlResult, contain_panics, sqlstate};
use crate::bind::QueryBinder;
use crate::catalog::{SqlCatalog, SqlFunction};
use crate::plan::*;
use crate::syntax::commands::aggregates::{AggregateSyntax, SupportFunction};
use crate::syntax::tree::CallSyntax;
use crate::value::{SqlType, SqlValue};

impl SqlCatalog {
    /// Checks that the support functions of an aggregate fit its types. Those of a polymorphic
    /// aggregate are checked for each call.
    pub fn check_aggregate(&self, function: &SqlFunction) -> SqlResult<()> {
        match function.aggregate() {
            Some(aggregate) if !function.is_polymorphic => {
                contain_panics(|| self.bind_fold(function, aggregate).map(drop))
            }
            _ => Ok(()),
        }
    }

    /// Binds the call of a transition or final function. `types` has the type of the state,
    /// followed by those of the inputs.
    fn bind_support_call(
        &self,
        support: &SupportFunction,
        types: &[SqlType],
    ) -> SqlResult<BoundExpr> {
        let mut binder = QueryBinder::new(self, None, &support.call, types);
        binder.variable_scope = support.call.queries[0].1;
        let mut call = binder.bind_expr(support.call.find_expression()?)?;
        if binder.writing_calls > 0 {
            refuse!("an aggregate whose functions can write", "Use a loop in a function.");
        }
        if let ExprKind::Call(_, inputs) = &mut call.kind {
            // As in a view, the caller needs no `USAGE` on the schema of the support function.
            inputs.is_resolved_early = true;
        }
        Ok(call)
    }

    /// Binds and checks the support functions and the initial state of the aggregate `function`.
    fn bind_fold(
        &self,
        function: &SqlFunction,
        aggregate: &AggregateSyntax,
    ) -> SqlResult<AggregateFold> {
        let types = function.list_transition_types();
        let state_type = &function.result;
        let transition = self.bind_support_call(&aggregate.transition, &types)?;
        if transition.result.base() != state_type.base() {
            bail!(
                sqlstate::DATATYPE_MISMATCH,
                "return type of transition function {} is not {state_type}",
                aggregate.transition.name
            );
        }
        let is_strict = match &transition.kind {
            ExprKind::Call(called, _) => called.0.is_strict(),
            ExprKind::BuiltIn(called) => called.is_strict,
            _ => false,
        };
        let initial_state = match &aggregate.initial_state {
            Some(text) => SqlValue::parse(text, state_type)?,
            // Without `INITCOND`, a strict aggregate takes its first input, whose type is
            // `types[1]`, as the initial state.
            None if is_strict && types[1].base() != state_type.base() => bail!(
                sqlstate::INVALID_FUNCTION_DEFINITION,
                "a strict transition function needs INITCOND unless STYPE is the input type"
            ),
            None => SqlValue::Null,
        };
        let finalizer = aggregate.finalizer.as_ref().map(|it| self.bind_support_call(it, &types));
        Ok(AggregateFold {
            initial_state,
            transition,
            is_strict,
            finalizer: finalizer.transpose()?,
        })
    }
}

impl QueryBinder<'_> {
    /// Builds the `array_agg` call that collects the `inputs` of all rows into one flat array.
    pub(super) fn describe_collector(
        &mut self,
        call: &CallSyntax,
        inputs: Vec<BoundExpr>,
    ) -> SqlResult<AggregateCall> {
        if !call.argument_names.is_empty() || call.has_within_group {
            refuse!("this call of a user-defined aggregate", "Pass its arguments by position.");
        }
        // Resolve `array_agg` with a dummy scalar argument. Its overload for arrays would build a
        // multidimensional array instead.
        let scalar = BoundExpr::constant(SqlValue::Null, SqlType::Bool);
        let ExprKind::BuiltIn(function) = self.call_built_in("array_agg", vec![scalar])?.kind
        else {
            unreachable!("array_agg is built in")
        };
        let bound = BoundExpr::new(ExprKind::BuiltIn(function), inputs, SqlType::Record.to_array());
        self.describe_aggregate(call, function, bound)
    }

    /// Builds the expression that computes the aggregate `function` from the `collected` array.
    pub(super) fn fold_collected(
        &self,
        function: &Arc<SqlFunction>,
        aggregate: &AggregateSyntax,
        collected: BoundExpr,
    ) -> SqlResult<BoundExpr> {
        let fold = self.catalog.bind_fold(function, aggregate)?;
        let result = fold.finalizer.as_ref().unwrap_or(&fold.transition).result.clone();
        // The call has one argument, operand 0, which is the collected array.
        let inputs = CallInputs { fold: Some(Arc::new(fold)), ..CallInputs::new(Box::new([0])) };
        let kind = ExprKind::Call(ByIdentity(function.clone()), inputs);
        Ok(BoundExpr::new(kind, vec![collected], result))
    }
}
