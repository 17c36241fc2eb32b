//! Runs SQL that is parsed at run time: `EXECUTE`, and the queries of a delegated `DO` block.
//!
//! A delegated block is a `DO` block in a migration. It can change the schema as it runs, so the
//! interpreter executes only its control flow, and passes each statement to the host as source.

use std::borrow::Cow;

use super::postponed::DefinitionRunner;
use crate::base::limits::{DYNAMIC_SOURCE_BYTES_MAX, too_complex};
use crate::base::{SqlResult, sqlstate};
use crate::catalog::SearchPath;
use crate::plan::ProgramCache;
use crate::plan::host::{BlockQuery, QueryResult};
use crate::run::{QueryContext, SqlSession};
use crate::syntax::commands::table_commands::TableCommand;
use crate::syntax::commands::table_grants::TableGrant;
use crate::syntax::memory::reserve_parsing;
use crate::syntax::plpgsql::{ProgramParser, separate_ranges};
use crate::syntax::program::{ProgramSyntax, QueryId, RowCommand, VariableSyntax};
use crate::syntax::tokens::{
    TokenCursor, parse_query, split_script, starts_query, tokenize, with_parser_stack,
};
use crate::value::{DeclaredType, RowType, SqlType, SqlValue};

/// The work units that are charged for starting the parser and for each parsed byte.
pub(in crate::run) const PARSE_UNITS: usize = 256;
pub(in crate::run) const PARSE_UNITS_PER_BYTE: usize = 8;

/// The rows of a statement, whether it returns rows, and whether it writes.
type CommandOutput = (QueryResult, bool, bool);

/// Runs a query of a program in the session `S`.
type QueryRunner<'r, S> =
    &'r mut dyn FnMut(&mut S, &QueryContext<'_>, QueryId) -> SqlResult<CommandOutput>;

impl BlockQuery<'_> {
    /// Runs `source` in place of this query's own source, with the same variables. The catalog of
    /// `session` need not be the one with which the block started.
    pub fn run(&self, session: &mut SqlSession<'_>, source: &str) -> SqlResult<QueryResult> {
        let query = BlockQuery { source, ..*self };
        session.definition_runner = DefinitionRunner::Planner;
        session.enter(|session| Ok(session.run_source(&query, usize::MAX)?.0))
    }

    fn parse(&self) -> SqlResult<ProgramSyntax> {
        let mut program = ProgramSyntax::default();
        let query = parse_query(tokenize(self.source)?, &mut program.summary)?;
        program.queries.push((query, self.scope.and_then(|(_, scope)| scope)));
        let Some((block, _)) = self.scope else {
            program.positional = (0..self.values.len()).collect();
            program.column_types = self.declared.to_vec();
            return Ok(program);
        };
        program.name_conflict = block.name_conflict;
        program.variables.extend(block.variables.iter().map(|variable| VariableSyntax {
            name: variable.name.clone(),
            label: variable.label.clone(),
            previous: variable.previous,
            declared: variable.declared.clone(),
            ..Default::default()
        }));
        Ok(program)
    }
}

impl SqlSession<'_> {
    /// Runs the control flow of a `DO` block. All its expressions, queries and writes go to
    /// [`crate::DefinitionHost::run_block_query`], and other statements to
    /// [`crate::DefinitionHost::apply_definition`].
    pub fn run_delegated(&mut self, body: &str) -> SqlResult<()> {
        self.enter(|session| {
            let tokens = separate_ranges(tokenize(body)?);
            let program = with_parser_stack(|| ProgramParser::parse_delegated(&tokens))?;
            session.run_anonymous(&program)
        })
    }

    /// Runs the query `id` on the host if the program is a delegated block. Otherwise returns
    /// `None`.
    pub(in crate::run) fn try_delegate(
        &mut self,
        context: &QueryContext<'_>,
        id: QueryId,
        rows_max: usize,
    ) -> Option<SqlResult<CommandOutput>> {
        let (source, scope) = context.program.delegated.get(id)?;
        let (scope, values, types) =
            (Some((context.program, *scope)), context.values, context.types);
        Some(self.delegate(&BlockQuery { source, scope, values, types, declared: &[] }, rows_max))
    }

    fn delegate(&mut self, query: &BlockQuery<'_>, rows_max: usize) -> SqlResult<CommandOutput> {
        let mut result = self.host.run_block_query(query)?;
        result.rows.truncate(rows_max);
        let returns_rows = !result.row_type.fields.is_empty();
        Ok((result, returns_rows, false))
    }

    /// Runs `command`, and keeps its first `rows_max` rows.
    pub(in crate::run) fn run_command(
        &mut self,
        context: &QueryContext<'_>,
        command: &RowCommand,
        rows_max: usize,
    ) -> SqlResult<CommandOutput> {
        self.run_command_with(context, command, rows_max, &mut |session, context, id| {
            session.run_query(context, id, rows_max)
        })
    }

    /// Like [`Self::run_command`], but calls `run` for each query that is not delegated.
    pub(in crate::run) fn run_command_with(
        &mut self,
        context: &QueryContext<'_>,
        command: &RowCommand,
        rows_max: usize,
        run: QueryRunner<'_, Self>,
    ) -> SqlResult<CommandOutput> {
        let (script, parameters) = match command {
            RowCommand::Static(id) => {
                let delegated = self.try_delegate(context, *id, rows_max);
                return delegated.unwrap_or_else(|| run(self, context, *id));
            }
            RowCommand::Dynamic(script, parameters) => (*script, parameters),
        };
        let SqlValue::Text(script) = self.evaluate_as(context, script, &SqlType::Text)? else {
            bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "query string argument of EXECUTE is null");
        };
        let is_delegated = !context.program.delegated.is_empty();
        // A connection runs its own statements about temporary tables as such a block.
        let is_client_block = self.connection.is_some() && self.call_depth == 0;
        let _memory = is_client_block.then(|| reserve_parsing(&script)).transpose()?;
        if script.len() > DYNAMIC_SOURCE_BYTES_MAX && !is_delegated && !is_client_block {
            return Err(too_complex("dynamic_source_bytes_max", DYNAMIC_SOURCE_BYTES_MAX));
        }
        self.meter.spend(script.len() * PARSE_UNITS_PER_BYTE)?;
        let (mut values, mut types) = (Vec::new(), Vec::new());
        let mut declared = Vec::new();
        for parameter in parameters {
            let (value, value_type) = self.evaluate_and_describe(context, *parameter, |row| {
                // A parameter has the collation of its type.
                let collation = crate::value::TextOrder::default();
                declared
                    .extend(row.declared.iter().map(|it| DeclaredType { collation, ..it.clone() }));
            })?;
            self.meter.reserve(value.measure().0)?;
            values.push(value);
            types.push(value_type);
        }
        let mut output = None;
        for source in split_script(&script)? {
            self.meter.spend(PARSE_UNITS + values.len())?;
            let truncated = self.catalog.truncate_identifiers(source);
            if matches!(truncated, Cow::Owned(_)) {
                self.meter.spend(self.catalog.count_truncation_units())?;
            }
            let source = &*truncated;
            let query = BlockQuery {
                source,
                scope: None,
                values: &values,
                types: &types,
                declared: &declared,
            };
            let result = if !starts_query(&TokenCursor::new(&tokenize(source)?)) {
                self.run_definition(context, &query).map(Some)
            } else if is_delegated {
                self.delegate(&query, rows_max).map(Some)
            } else if self.postpone_dynamic_write(context, source, &values, &types)? {
                Ok(None)
            } else {
                self.with_source(&query, context.path, context.is_stable, run).map(Some)
            };
            // Drop the error's position: it refers to the executed string, but would be reported as
            // a position in the function.
            output = result.map_err(|mut error| {
                error.position = None;
                error
            })?;
        }
        let empty =
            QueryResult { row_type: RowType::new(Vec::new())?, rows: Vec::new(), row_count: 0 };
        Ok(output.map_or((empty, false, false), |(result, has_rows, _)| (result, has_rows, false)))
    }

    /// Runs a statement of `EXECUTE` that is neither a query nor a write.
    fn run_definition(
        &mut self,
        outer: &QueryContext<'_>,
        query: &BlockQuery<'_>,
    ) -> SqlResult<CommandOutput> {
        let tokens = tokenize(query.source)?;
        let mut program = ProgramSyntax {
            positional: (0..query.values.len()).collect(),
            column_types: query.declared.to_vec(),
            ..Default::default()
        };
        let mut parsed: SqlResult<()> = Ok(());
        let mut add_query = |tokens| {
            parsed = with_parser_stack(|| parse_query(tokens, &mut program.summary))
                .map(|query| program.queries.push((query, None)));
            Ok(0)
        };
        let mut row_count = None;
        if outer.program.delegated.is_empty()
            && let Some(command) =
                TableCommand::read(&mut TokenCursor::new(&tokens), &mut add_query)
        {
            parsed?;
            let cache = &ProgramCache::default();
            let context = QueryContext {
                program: &program,
                cache,
                values: query.values,
                types: query.types,
                ..*outer
            };
            row_count = self.run_table_command(&context, &command)?;
        } else if outer.program.delegated.is_empty()
            && self.postponed.is_empty()
            && let Some(grant) = TableGrant::read(TokenCursor::new(&tokens))
        {
            row_count = self.grant_temporary(&grant, outer.path)?.then_some(0);
        }
        if row_count.is_none() {
            self.define_dynamic(outer, query.source)?;
        }
        let row_type = RowType::new(Vec::new())?;
        Ok((
            QueryResult { row_type, rows: Vec::new(), row_count: row_count.unwrap_or(0) },
            false,
            false,
        ))
    }

    /// Runs a statement that the interpreter has written itself, and discards its rows.
    pub(in crate::run) fn run_generated(&mut self, source: &str) -> SqlResult<()> {
        self.meter.spend(PARSE_UNITS + source.len() * PARSE_UNITS_PER_BYTE)?;
        let query = BlockQuery { source, scope: None, values: &[], types: &[], declared: &[] };
        self.descend(|session| session.run_source(&query, 0)).map(drop)
    }

    /// Parses, binds and runs `query` under the default search path.
    fn run_source(&mut self, query: &BlockQuery<'_>, rows_max: usize) -> SqlResult<CommandOutput> {
        let is_stable = false;
        self.with_source(query, None, is_stable, &mut |session, context, id| {
            session.run_query(context, id, rows_max)
        })
    }

    /// Parses `query` and calls `run`. `is_stable` is set inside a function that must not write.
    fn with_source(
        &mut self,
        query: &BlockQuery<'_>,
        path: SearchPath<'_>,
        is_stable: bool,
        run: QueryRunner<'_, Self>,
    ) -> SqlResult<CommandOutput> {
        let (program, values, types) =
            (&with_parser_stack(|| query.parse())?, query.values, query.types);
        // The cache stores no plans, so each run is charged for binding.
        let cache = &ProgramCache::default();
        run(self, &QueryContext { program, cache, path, values, types, is_stable }, 0)
    }
}
