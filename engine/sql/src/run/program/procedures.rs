//! Runs `CALL` in PL/pgSQL, which assigns the outputs of a procedure to its arguments.

use super::ProgramRun;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::SqlFunction;
use crate::run::SqlSession;
use crate::syntax::program::{CallArgument, ProcedureCall};
use crate::value::{RowType, SqlType};

/// Whether `call` can have returned `columns` from `procedure`.
fn has_returned(procedure: &SqlFunction, call: &ProcedureCall, columns: &RowType) -> bool {
    let parameters = &procedure.syntax.parameters;
    let is_named_alike = |(slot, (column, _)): (&usize, &(String, _))| {
        parameters[*slot].name.is_empty() || parameters[*slot].name == *column
    };
    let is_supplied = |slot: usize| {
        let parameter = &parameters[slot];
        parameter.default.is_some() || find_argument(call, slot, &parameter.name).is_some()
    };
    procedure.is_procedure_with_outputs()
        && (call.arguments.len() <= parameters.len() || parameters.iter().any(|it| it.is_variadic))
        && (0..parameters.len()).all(is_supplied)
        && procedure.outputs.len() == columns.fields().len()
        && procedure.outputs.iter().zip(columns.fields()).all(is_named_alike)
}

/// The argument of the parameter at `slot`, which is called `name`.
fn find_argument<'c>(call: &'c ProcedureCall, slot: usize, name: &str) -> Option<&'c CallArgument> {
    let positional = call.arguments.get(slot).filter(|it| it.name.is_none());
    positional.or_else(|| call.arguments.iter().find(|it| it.name.as_deref() == Some(name)))
}

impl SqlSession<'_> {
    pub(super) fn run_call(
        &mut self,
        run: &mut ProgramRun<'_>,
        call: &ProcedureCall,
    ) -> SqlResult<()> {
        let (mut result, ..) = self.run_query(&run.context(), call.query, 1)?;
        let columns = &result.row_type;
        let catalog = self.catalog;
        if matches!(columns.fields(), [(_, SqlType::Void)]) {
            return Ok(());
        }
        // The host may have run the query, so only its result tells which overload was called.
        let mut overloads = catalog
            .find_functions(&call.name, run.path)
            .into_iter()
            .filter(|it| has_returned(it, call, columns));
        let first = overloads.next();
        let Some(procedure) = first.filter(|first| overloads.all(|it| it.outputs == first.outputs))
        else {
            let what = format!("assigning the outputs of this overload of {}", call.name.name);
            return Err(SqlError::unsupported(what, "Give the procedure a name of its own."));
        };
        let values = result.rows.pop().unwrap_or_default();
        for ((&slot, (name, source)), value) in
            procedure.outputs.iter().zip(columns.fields()).zip(values)
        {
            let argument = find_argument(call, slot, name);
            let Some(target) = argument.and_then(|it| it.variable.as_ref()) else {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "procedure parameter \"{name}\" is an output parameter but corresponding \
                     argument is not writable"
                );
            };
            self.assign(run, target, value, source)?;
        }
        Ok(())
    }
}
