//! Parses `CREATE AGGREGATE`. An aggregate is stored as a function, so it shares the namespace of
//! functions and their handling of privileges and dependencies. The declared return type of that
//! function is the aggregate's state type.

use sqlparser::tokenizer::TokenWithSpan;

use super::definitions::{
    FunctionOptions, FunctionSyntax, parse_standalone, read_parameter, read_word_or_string,
};
use crate::base::{SqlResult, sqlstate};
use crate::syntax::facts::CodeFacts;
use crate::syntax::plpgsql::{ProgramParser, ReturnRules};
use crate::syntax::program::ProgramSyntax;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::QualifiedName;

/// The body of the stored function. It runs only if the aggregate is called like an ordinary
/// function, as in `FROM`.
const DIRECT_CALL_BODY: &str = "begin raise exception 'aggregate functions are not allowed here' \
                                using errcode = '42803'; end";

/// The options of a user-defined aggregate.
#[derive(Debug)]
pub struct AggregateSyntax {
    /// `SFUNC`, which computes the next state.
    pub transition: SupportFunction,
    /// `FINALFUNC`, which computes the result from the last state.
    pub finalizer: Option<SupportFunction>,
    /// `INITCOND`.
    pub initial_state: Option<String>,
}

/// A function that an aggregate calls.
#[derive(Debug)]
pub struct SupportFunction {
    /// Its name as it is written.
    pub name: QualifiedName,
    /// An expression that calls the function. Its variables are the state, followed by the inputs.
    pub(crate) call: ProgramSyntax,
}

impl AggregateSyntax {
    pub(crate) fn list_support_functions(&self) -> impl Iterator<Item = &SupportFunction> {
        std::iter::once(&self.transition).chain(&self.finalizer)
    }
}

/// Reads the name of a function, and builds a call of it with `argument_count` variables.
fn read_support_function(
    cursor: &mut TokenCursor<'_>,
    argument_count: usize,
) -> SqlResult<SupportFunction> {
    let start = cursor.rest;
    let name = cursor.read_qualified()?;
    // Reuse the name's tokens, because renaming the function needs their source positions.
    let mut tokens = start[..start.len() - cursor.rest.len()].to_vec();
    let variables: Vec<_> = (0..argument_count).map(|at| format!("argument{at}")).collect();
    let arguments = tokenize(&format!("({})", variables.join(", ")))?;
    tokens.extend(arguments.into_iter().map(|it| TokenWithSpan::wrap(it.token)));
    let variables: Vec<_> = variables.iter().map(String::as_str).collect();
    Ok(SupportFunction { name, call: parse_standalone(&tokens, &variables)? })
}

/// Reads `CREATE AGGREGATE` from the name on.
pub(super) fn read_aggregate(
    cursor: &mut TokenCursor<'_>,
    source: &str,
) -> SqlResult<FunctionSyntax> {
    let position = cursor.position();
    let name = cursor.read_qualified()?;
    let parameters =
        if cursor.eat("( * )") { Vec::new() } else { cursor.read_group(read_parameter)? };
    if parameters.is_empty() || parameters.iter().any(|it| it.is_output || it.default.is_some()) {
        refuse!("this form of CREATE AGGREGATE", "List one or more input types after the name.");
    }
    let mut facts = CodeFacts::default();
    let mut transition = None;
    let mut finalizer = None;
    let mut initial_state = None;
    let mut state_type = None;
    cursor.read_group(|cursor| {
        if cursor.eat("sfunc =") {
            transition = Some(read_support_function(cursor, 1 + parameters.len())?);
        } else if cursor.eat("finalfunc =") {
            finalizer = Some(read_support_function(cursor, 1)?);
        } else if cursor.eat("stype =") {
            facts.types.extend(cursor.clone().read_qualified().ok());
            state_type = Some(cursor.read_type()?);
        } else if cursor.eat("initcond =") {
            initial_state = Some(read_word_or_string(cursor)?);
        } else if cursor.eat("parallel =") {
            // This option is accepted and ignored.
            read_word_or_string(cursor)?;
        } else {
            refuse!(
                format!("the aggregate option {}", cursor.peek()),
                "Use SFUNC, STYPE, INITCOND and FINALFUNC."
            );
        }
        Ok(())
    })?;
    let (Some(transition), Some(state_type)) = (transition, state_type) else {
        bail!(sqlstate::INVALID_FUNCTION_DEFINITION, "an aggregate needs SFUNC and STYPE");
    };
    let aggregate = AggregateSyntax { transition, finalizer, initial_state };

    // Build the function that represents the aggregate in the catalog.
    let body = tokenize(DIRECT_CALL_BODY)?;
    let names: Vec<_> = parameters.iter().map(|it| it.name.as_str()).collect();
    let rules = ReturnRules { returns_set: false, has_value: true };
    let mut program = ProgramParser::new(&body, &name.name, &names, rules)?.parse_plpgsql(false)?;
    program.parameter_types = parameters.iter().map(|it| it.declared.clone()).collect();
    // Record the support functions as calls, so that the aggregate depends on them.
    let list_calls = || aggregate.list_support_functions().map(|it| it.name.clone());
    program.summary.calls.extend(list_calls());
    facts.calls.extend(list_calls());
    let aggregate = Some(Box::new(aggregate));
    let function = FunctionSyntax {
        source: source.to_owned(),
        name,
        position,
        parameters,
        returns: Some(state_type),
        options: FunctionOptions { aggregate, is_stable: true, ..FunctionOptions::default() },
        facts,
        program,
    };
    Ok(function.with_facts())
}
