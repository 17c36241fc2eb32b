//! `DO` blocks whose control flow runs here, and whose queries and definitions the host runs. The
//! host can so change its catalog between two statements of a block.

use super::QuerySite;
use crate::catalog::ProgramCache;
use crate::syntax::plpgsql::{ProgramParser, separate_ranges};
use crate::syntax::program::{ProgramSyntax, QueryId, VariableSyntax};
use crate::syntax::tokens::{parse_query, tokenize, with_parser_stack};
use crate::{QueryResult, SqlResult, SqlSession, SqlType, SqlValue};

/// An expression, query or write of a delegated block.
pub struct BlockQuery<'q> {
    pub(super) source: &'q str,
    /// The block and its innermost visible variable. Without one, the values are `$1`, `$2`, etc.
    pub(super) scope: Option<(&'q ProgramSyntax, Option<usize>)>,
    pub(super) values: &'q [SqlValue],
    pub(super) types: &'q [SqlType],
}

impl BlockQuery<'_> {
    /// The statement without `INTO`. An expression is preceded by `SELECT`.
    pub fn source(&self) -> &str {
        self.source
    }

    /// The visible variables, innermost first, or the unnamed parameters of `EXECUTE` in order.
    pub fn variables(&self) -> Vec<(&str, &SqlValue, &SqlType)> {
        let Some((program, scope)) = self.scope else {
            return self.values.iter().zip(self.types).map(|(value, it)| ("", value, it)).collect();
        };
        std::iter::successors(scope, |&slot| program.variables[slot].previous)
            .map(|slot| (&*program.variables[slot].name, &self.values[slot], &self.types[slot]))
            .collect()
    }

    /// Runs `source` with these variables. `session` can have any catalog.
    pub fn run(&self, session: &mut SqlSession<'_>, source: &str) -> SqlResult<QueryResult> {
        session.enter(|session| {
            let (program, values, types) = (&self.parse(source)?, self.values, self.types);
            let cache = &ProgramCache { variable_types: Vec::new(), plans: Vec::new() };
            let site = QuerySite { program, cache, path: None, values, types, is_stable: false };
            Ok(session.run_query(&site, 0, usize::MAX)?.0)
        })
    }

    fn parse(&self, source: &str) -> SqlResult<ProgramSyntax> {
        let mut program = ProgramSyntax::default();
        let query = parse_query(tokenize(source)?, &mut program.summary)?;
        program.queries.push((query, self.scope.and_then(|(_, scope)| scope)));
        let Some((block, _)) = self.scope else {
            program.positional = (0..self.values.len()).collect();
            return Ok(program);
        };
        program.name_conflict = block.name_conflict;
        program.variables.extend(block.variables.iter().map(|variable| VariableSyntax {
            name: variable.name.clone(),
            label: variable.label.clone(),
            previous: variable.previous,
            ..Default::default()
        }));
        Ok(program)
    }
}

impl SqlSession<'_> {
    /// Runs the control flow of a `DO` block. Its expressions, queries and writes go to
    /// [`crate::SqlHost::run_block_query`], and what else it executes to
    /// [`crate::SqlHost::apply_definition`].
    pub fn run_delegated(&mut self, body: &str) -> SqlResult<()> {
        self.enter(|session| {
            let tokens = separate_ranges(tokenize(body)?);
            let program = with_parser_stack(|| ProgramParser::parse_delegated(&tokens))?;
            session.run_anonymous(&program)
        })
    }

    /// Lets the host run the query `id`, if it is one of a delegated block.
    pub(super) fn try_delegate(
        &mut self,
        site: &QuerySite<'_>,
        id: QueryId,
    ) -> Option<SqlResult<QueryResult>> {
        let (source, scope) = site.program.delegated.as_ref()?.get(id)?;
        let (scope, values, types) = (Some((site.program, *scope)), site.values, site.types);
        Some(self.host.run_block_query(&BlockQuery { source, scope, values, types }))
    }
}

/// The result of a delegated query in the form of [`SqlSession::run_query`].
pub(super) fn limit_rows(mut result: QueryResult, rows_max: usize) -> (QueryResult, bool, bool) {
    result.rows.truncate(rows_max);
    let returns_rows = !result.row_type.fields.is_empty();
    (result, returns_rows, false)
}

/// The value of a delegated expression.
pub(super) fn read_single(mut result: QueryResult) -> SqlResult<(SqlValue, SqlType)> {
    let [(_, value_type)] = &result.row_type.fields[..] else {
        bail!("42601", "query returned {} columns", result.row_type.fields.len())
    };
    if result.rows.len() > 1 {
        bail!("21000", "more than one row returned by a query used as an expression");
    }
    let value = result.rows.pop().and_then(|mut row| row.pop()).unwrap_or_default();
    Ok((value, value_type.or_text()))
}
