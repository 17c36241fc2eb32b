//! Direct calls of the registry's functions and of casts, for tests that must cover all of them.

use crate::base::SqlResult;
use crate::builtins::{BuiltInFunction, FunctionBody, TypePattern, list_overloads};
use crate::run::SqlSession;
use crate::syntax::commands::definitions::SqlStatement;
use crate::value::{SqlType, SqlValue};

/// The rows on which an aggregate or window function is called.
const AGGREGATED_ROWS: usize = 300;

/// One signature of a built-in function, operator, aggregate or window function.
pub struct BuiltInOverload {
    /// Its name or symbol.
    pub name: &'static str,
    /// The types of its arguments.
    pub parameters: Vec<SqlType>,
    result: SqlType,
    function: &'static BuiltInFunction,
    /// The query that calls it, unless it is a scalar function.
    query: Option<SqlStatement>,
}

impl BuiltInOverload {
    /// All signatures. A polymorphic one is listed for each of `elements`, and `record` stands for
    /// the type of that name.
    pub fn list_all(elements: &[SqlType], record: &SqlType) -> SqlResult<Vec<Self>> {
        let mut all = Vec::new();
        for (name, function) in list_overloads() {
            let repeated = function.parameters.last().filter(|_| function.is_variadic);
            let patterns = function.parameters.iter().chain(repeated).map(|it| &it.pattern);
            let is_exact = patterns.clone().all(|it| matches!(it, TypePattern::Exact(_)));
            for element in if is_exact { &elements[..1] } else { elements } {
                let resolve = |pattern: &TypePattern| match pattern {
                    TypePattern::Exact(SqlType::Record) => record.clone(),
                    TypePattern::Exact(exact) => exact.clone(),
                    TypePattern::Element | TypePattern::Any => element.clone(),
                    TypePattern::Array => element.element().unwrap_or(element).to_array(),
                };
                let parameters: Vec<_> = patterns.clone().map(resolve).collect();
                let query = write_query(name, function, parameters.len());
                let query = query.as_deref().map(SqlStatement::parse).transpose()?;
                all.push(Self {
                    name,
                    parameters,
                    result: resolve(&function.result),
                    function,
                    query,
                });
            }
        }
        Ok(all)
    }

    /// Calls it with values of the types of its parameters, and discards the result.
    pub fn call(&self, session: &mut SqlSession<'_>, arguments: &[SqlValue]) -> SqlResult<()> {
        let Some(query) = &self.query else {
            return session.enter(|it| {
                it.call_built_in(None, self.function, arguments, &self.result).map(drop)
            });
        };
        let parameters: Vec<_> = arguments.iter().cloned().zip(self.parameters.clone()).collect();
        session.execute(query, &parameters).map(drop)
    }
}

fn write_query(name: &str, function: &BuiltInFunction, arity: usize) -> Option<String> {
    let window = match function.body {
        FunctionBody::Scalar(_) | FunctionBody::Session(_) | FunctionBody::System(_) => {
            return None;
        }
        FunctionBody::Aggregate(_) => "",
        FunctionBody::Window(_) => "over (order by n)",
    };
    let arguments = (1..=arity).map(|at| format!("${at}")).collect::<Vec<_>>().join(", ");
    Some(format!(
        "select {name}({arguments}) {window} from generate_series(1, {AGGREGATED_ROWS}) n"
    ))
}

/// Converts `value` as an assignment in PL/pgSQL does, which accepts every pair of types.
pub fn cast_value(
    session: &mut SqlSession<'_>,
    value: &SqlValue,
    (source, target): (&SqlType, &SqlType),
) -> SqlResult<SqlValue> {
    session.enter(|session| {
        let converted = value.clone().cast(source, target, &mut session.meter)?;
        session.meter.charge_value(converted)
    })
}
