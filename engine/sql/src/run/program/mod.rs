//! The PL/pgSQL interpreter, which also runs the bodies of SQL functions.
//!
//! A [`ProgramRun`] holds the variables of one call. Each statement returns a [`ControlFlow`],
//! which carries `EXIT`, `CONTINUE` and `RETURN` out to the enclosing loop, block or function.
//! Expressions are evaluated as queries with one column.

mod assign;
pub(super) mod authors;
pub(crate) mod call_stack;
mod cursors;
pub(crate) mod dynamic;
pub(super) mod function;
mod iteration;
pub(super) mod path_owner;
pub(crate) mod postponed;
mod procedures;
pub(super) mod vector_trigger;

use std::collections::BTreeMap;

use self::call_stack::ActiveStatement;
use self::cursors::OpenCursor;
use self::iteration::report_closed_cursor;
use super::QueryContext;
use crate::base::limits::with_stack;
use crate::base::{ErrorKind, SqlError, SqlResult, SqlState, sqlstate};
use crate::catalog::{SearchPath, SqlFunction};
use crate::plan::ProgramCache;
use crate::run::SqlSession;
use crate::syntax::conditions::find_sqlstate;
use crate::syntax::program::*;
use crate::value::{RowType, SqlType, SqlValue};

/// One running function.
pub(super) struct ProgramRun<'p> {
    program: &'p ProgramSyntax,
    cache: &'p ProgramCache,
    function: Option<&'p SqlFunction>,
    result_type: &'p SqlType,
    pub(super) values: Vec<SqlValue>,
    /// The current type of each variable. A `record` takes the type of each assigned value.
    pub(super) types: Vec<SqlType>,
    /// The rows of `RETURN NEXT` and `RETURN QUERY` so far.
    pub(super) results: Vec<SqlValue>,
    /// The error that the innermost running handler caught.
    caught: Option<SqlError>,
    pub(super) path: SearchPath<'p>,
    /// The open cursors, keyed by the index of their variable.
    cursors: BTreeMap<usize, OpenCursor>,
}

pub(super) enum ControlFlow<'p> {
    Next,
    Exit { label: Option<&'p String>, is_continue: bool },
    Return(Option<SqlValue>),
}

impl<'p> ProgramRun<'p> {
    pub(super) fn new(
        program: &'p ProgramSyntax,
        cache: &'p ProgramCache,
        function: Option<&'p SqlFunction>,
        result_type: &'p SqlType,
    ) -> Self {
        let (mut values, types) =
            (vec![SqlValue::Null; program.variables.len()], cache.variable_types.clone());
        values[program.found] = SqlValue::Bool(false);
        Self {
            program,
            cache,
            function,
            result_type,
            values,
            types,
            results: Vec::new(),
            caught: None,
            path: None,
            cursors: BTreeMap::new(),
        }
    }

    fn context(&self) -> QueryContext<'_> {
        let (path, is_stable) = (self.path, self.function.is_some_and(SqlFunction::is_stable));
        QueryContext {
            program: self.program,
            cache: self.cache,
            path,
            values: &self.values,
            types: &self.types,
            is_stable,
        }
    }

    /// Builds the function's result from its `OUT` parameters.
    pub(super) fn read_outputs(&self) -> SqlValue {
        match (self.function.map_or(&[][..], |function| &function.outputs), self.result_type) {
            ([only], _) => self.values[*only].clone(),
            (outputs @ [_, ..], SqlType::Row(row_type)) => SqlValue::row(
                row_type,
                outputs.iter().map(|slot| self.values[*slot].clone()).collect(),
            ),
            _ => SqlValue::Null,
        }
    }

    fn set_found(&mut self, is_found: bool) {
        self.values[self.program.found] = SqlValue::Bool(is_found);
    }
}

/// Fails unless the columns of `RETURN QUERY` have exactly the declared types. Unlike the last
/// statement of an SQL function, they are not converted.
fn check_returned_types(function: &SqlFunction, given: &RowType) -> SqlResult<()> {
    let expected: Vec<_> = match &function.result {
        SqlType::Row(row_type) => row_type.fields.iter().map(|field| &field.1).collect(),
        other => vec![other],
    };
    let is_unchecked = |it: &SqlType| it.is_untyped() || it.is_row();
    for (at, ((_, given), expected)) in given.fields.iter().zip(expected).enumerate() {
        // `varchar(n)` does not match a column declared as `text`. Check how the column was
        // written, because `varchar` without a length is also represented as `text`.
        let is_text =
            function.outputs.get(at).is_some_and(|it| function.syntax.parameters[*it].is_text);
        let differs =
            given.base() != expected.base() || is_text && matches!(given, SqlType::Varchar(_));
        if differs && !is_unchecked(given) && !is_unchecked(expected) {
            let mut error = error!(
                sqlstate::DATATYPE_MISMATCH,
                "structure of query does not match function result type"
            );
            let column = at + 1;
            error.detail = Some(format!(
                "Returned type {given} does not match expected type {expected} in column {column}."
            ));
            return Err(error);
        }
    }
    Ok(())
}

/// Whether a handler for the SQLSTATEs `codes` catches `error`. A code that ends in `000` matches
/// its whole class. `None` means `OTHERS`, which excludes cancellations and failed
/// assertions.
fn is_caught_by(codes: &[Option<SqlState>], error: &SqlError) -> bool {
    let matches = |code: &Option<SqlState>| match *code {
        Some(code) => code == error.code || code == error.code.class(),
        None => !matches!(error.code, sqlstate::QUERY_CANCELED | sqlstate::ASSERT_FAILURE),
    };
    error.kind == ErrorKind::Ordinary && codes.iter().any(matches)
}

impl SqlSession<'_> {
    pub(super) fn run_statements<'p>(
        &mut self,
        run: &mut ProgramRun<'p>,
        statements: &'p [ProgramStatement],
    ) -> SqlResult<ControlFlow<'p>> {
        self.poll_interrupt()?;
        for (statement, number) in statements.iter().zip(1..) {
            self.meter.spend(2)?;
            let enclosing = self.activate(ActiveStatement::new(run.program, statement, number));
            let flow = with_stack(|| self.run_statement(run, &statement.kind));
            let flow = flow.map_err(|error| self.add_error_context(error.at(statement.position)));
            self.activate(enclosing);
            match flow? {
                ControlFlow::Next => {}
                other => return Ok(other),
            }
        }
        Ok(ControlFlow::Next)
    }

    /// Evaluates `condition`. A missing condition is true.
    fn test_optional(
        &mut self,
        run: &ProgramRun<'_>,
        condition: Option<QueryId>,
    ) -> SqlResult<bool> {
        condition.map_or(Ok(true), |id| {
            Ok(self.evaluate_as(&run.context(), id, &SqlType::Bool)?.is_true())
        })
    }

    fn run_statement<'p>(
        &mut self,
        run: &mut ProgramRun<'p>,
        statement: &'p StatementKind,
    ) -> SqlResult<ControlFlow<'p>> {
        match statement {
            StatementKind::Block(block) => return self.run_block(run, block),
            StatementKind::Assign(target, value) => self.assign_query(run, target, *value)?,
            StatementKind::Branch { selector, arms, otherwise } => {
                selector
                    .map(|(variable, value)| self.assign_query(run, &variable.into(), value))
                    .transpose()?;
                for (condition, body) in arms {
                    if self.test_optional(run, Some(*condition))? {
                        return self.run_statements(run, body);
                    }
                }
                return self.run_statements(
                    run,
                    otherwise
                        .as_ref()
                        .ok_or_else(|| error!(sqlstate::CASE_NOT_FOUND, "case not found"))?,
                );
            }
            StatementKind::Loop { label, source, body } => {
                return self.run_loop(run, label.as_ref(), source, body);
            }
            StatementKind::Exit { label, is_continue, condition } => {
                if self.test_optional(run, *condition)? {
                    return Ok(ControlFlow::Exit {
                        label: label.as_ref(),
                        is_continue: *is_continue,
                    });
                }
            }
            StatementKind::Return(value) => {
                return Ok(ControlFlow::Return(
                    value
                        .map(|id| self.evaluate_as(&run.context(), id, run.result_type))
                        .transpose()?,
                ));
            }
            StatementKind::ReturnNext(value) => {
                let value = value
                    .map(|id| self.evaluate_as(&run.context(), id, run.result_type))
                    .transpose()?;
                let value = value.unwrap_or_else(|| run.read_outputs());
                self.push_result(run, value)?;
            }
            StatementKind::ReturnQuery(query) => self.return_query(run, query)?,
            StatementKind::Refused(verb) => self.define_static(&run.context(), verb)?,
            StatementKind::Definition(source) => {
                self.refuse_other_authors("run a definition")?;
                self.host.apply_definition(source)?;
            }
            StatementKind::Open(cursor, query) => self.open_cursor(run, *cursor, query)?,
            StatementKind::Fetch(fetch) => self.run_fetch(run, fetch)?,
            StatementKind::Table(command) => {
                match self.run_table_command(&run.context(), command)? {
                    Some(row_count) => self.set_row_count(row_count),
                    None => self.define_static(&run.context(), command.verb())?,
                }
            }
            StatementKind::Close(cursor) => {
                let cursor = run.cursors.remove(cursor).ok_or_else(report_closed_cursor)?;
                self.meter.function_bytes -= cursor.held_bytes;
                self.check_cursor_end(&cursor)?;
            }
            StatementKind::Query { query, into, is_strict, discards_rows } => {
                self.run_sql_statement(run, query, into, *is_strict, *discards_rows)?;
            }
            StatementKind::Utility(query) => self.run_query(&run.context(), *query, 0).map(drop)?,
            StatementKind::Call(call) => self.run_call(run, call)?,
            StatementKind::Raise(raise) => self.run_raise(run, raise)?,
            StatementKind::Reraise => {
                return Err(run.caught.clone().unwrap_or_else(|| {
                    error!(
                        sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                        "RAISE without parameters cannot be used outside an exception handler"
                    )
                }));
            }
            StatementKind::Assert(condition, message) => {
                if !self.test_optional(run, Some(*condition))? {
                    let message =
                        message.map(|id| self.format_value(run, id)).transpose()?.flatten();
                    bail!(
                        sqlstate::ASSERT_FAILURE,
                        "{}",
                        message.as_deref().unwrap_or("assertion failed")
                    );
                }
            }
            StatementKind::Diagnostics(items) => {
                for (target, item) in items {
                    let text = self.read_diagnostic(item, run.caught.as_ref())?;
                    let value = self.meter.charge_value(SqlValue::text(text))?;
                    self.assign(run, target, value, &SqlType::Text)?;
                }
            }
        }
        Ok(ControlFlow::Next)
    }

    /// Runs a SQL statement, and assigns its first row to the `INTO` targets, if there are any.
    fn run_sql_statement(
        &mut self,
        run: &mut ProgramRun<'_>,
        query: &RowCommand,
        into: &[AssignTarget],
        is_strict: bool,
        discards_rows: bool,
    ) -> SqlResult<()> {
        if self.delays_writes()
            && let RowCommand::Static(id) = query
            && self.postpone_static_write(run, *id)?
        {
            return Ok(());
        }
        let counts_rows = run.program.reads_row_count;
        let is_inlined = run.function.is_some_and(SqlFunction::is_inlined_void);
        let rows_max = match query {
            _ if is_inlined => usize::MAX,
            _ if into.is_empty() => 0,
            // `EXECUTE` runs its query to the end, and counts all rows.
            RowCommand::Dynamic(..) if counts_rows => usize::MAX,
            // `INTO STRICT` must detect a second row.
            _ => 1 + usize::from(is_strict),
        };
        let (mut result, returns_rows, is_write) =
            self.run_command(&run.context(), query, rows_max)?;
        result.rows.truncate(1);
        if is_inlined && matches!(result.row_type.fields(), [(_, SqlType::Void)]) {
            run.results.extend(result.rows.pop().unwrap_or_default());
        }
        // A statement must have `INTO` if and only if it returns rows.
        if !discards_rows && returns_rows == into.is_empty() {
            bail!(
                sqlstate::SYNTAX_ERROR,
                "{}",
                if returns_rows {
                    "query has no destination for result data; use PERFORM"
                } else {
                    "INTO used with a command that cannot return data"
                }
            );
        }
        self.set_row_count(result.row_count);
        if matches!(query, RowCommand::Static(_)) {
            run.set_found(result.row_count > 0);
        }
        match result.row_count {
            _ if into.is_empty() => {}
            0 if is_strict => bail!(sqlstate::NO_DATA_FOUND, "query returned no rows"),
            2.. if is_strict || is_write => {
                bail!(sqlstate::TOO_MANY_ROWS, "query returned more than one row")
            }
            _ => {
                self.assign_row(run, into, &result.row_type, result.rows.pop().unwrap_or_default())?
            }
        }
        Ok(())
    }

    fn push_result(&mut self, run: &mut ProgramRun<'_>, value: SqlValue) -> SqlResult<()> {
        self.meter.function_bytes += SqlValue::count_bytes(std::slice::from_ref(&value));
        run.results.push(value);
        // Reserving nothing checks the new total against the memory limit.
        self.meter.reserve(0)
    }

    fn open_cursor(
        &mut self,
        run: &mut ProgramRun<'_>,
        variable: usize,
        query: &RowCommand,
    ) -> SqlResult<()> {
        if run.cursors.contains_key(&variable) {
            bail!(
                sqlstate::DUPLICATE_CURSOR,
                "cursor \"{}\" already in use",
                run.program.variables[variable].name
            );
        }
        let cursor = self.start_cursor(run, query, None)?;
        run.cursors.insert(variable, cursor);
        if run.values[variable].is_null() && run.types[variable] == SqlType::Text {
            let name = SqlValue::text(format!("<unnamed portal {}>", run.cursors.len()));
            self.assign(run, &variable.into(), name, &SqlType::Text)?;
        }
        Ok(())
    }

    /// Runs `query`, and appends its rows to the function's result.
    fn return_query(&mut self, run: &mut ProgramRun<'_>, query: &RowCommand) -> SqlResult<()> {
        let rows_max =
            if run.function.is_some_and(SqlFunction::returns_set) { usize::MAX } else { 1 };
        let (result, returns_rows, _) = self.run_command(&run.context(), query, rows_max)?;
        let (fields, expected) = (&result.row_type.fields, run.result_type);
        // Whether the query's only column is the whole result value. Otherwise its columns are the
        // fields of a result row.
        let is_single = matches!(&fields[..], [(_, only)] if !expected.is_row() || only.is_row() && only.casts_to(expected, crate::value::types::CastContext::Assignment));
        let source =
            if is_single { fields[0].1.clone() } else { SqlType::Row(result.row_type.clone()) };
        let fits = match (&source, expected) {
            (SqlType::Row(given), SqlType::Row(expected)) => {
                given.fields.len() == expected.fields.len()
            }
            _ => is_single || expected.is_row(),
        };
        if !returns_rows || !fits {
            let is_sql = run.function.is_some_and(|function| function.syntax.options.is_sql);
            bail!(
                if is_sql {
                    sqlstate::INVALID_FUNCTION_DEFINITION
                } else {
                    sqlstate::DATATYPE_MISMATCH
                },
                "structure of query does not match function result type"
            );
        }
        if let Some(function) = run.function.filter(|it| !it.syntax.options.is_sql) {
            check_returned_types(function, &result.row_type)?;
        }
        self.set_row_count(result.row_count);
        run.set_found(result.row_count > 0);
        for mut row in result.rows {
            let value =
                if is_single { row.remove(0) } else { SqlValue::row(&result.row_type, row) };
            let value = self.cast_value(value, &source, expected, run.path)?;
            self.push_result(run, value)?;
        }
        Ok(())
    }

    /// Initializes a block's variables and runs its body. With exception handlers, the body runs in
    /// a savepoint, which is rolled back before a handler starts.
    fn run_block<'p>(
        &mut self,
        run: &mut ProgramRun<'p>,
        block: &'p BlockSyntax,
    ) -> SqlResult<ControlFlow<'p>> {
        for slot in block.variables.clone() {
            // An error leaves the declaration active, until `run_statements` has described it.
            let enclosing = self.activate(ActiveStatement::for_declaration(run.program, slot));
            match run.program.variables[slot].initial {
                Some(initial) => self.assign_query(run, &slot.into(), initial)?,
                None => {
                    self.assign(run, &slot.into(), SqlValue::Null, &run.cache.variable_types[slot])?
                }
            }
            self.activate(enclosing);
        }
        let outcome = if block.handlers.is_empty() {
            self.run_statements(run, &block.body)
        } else {
            self.meter.spend(8)?;
            let earlier_cursors: Vec<usize> = run.cursors.keys().copied().collect();
            let postponed_count = self.postponed.len();
            let outcome = self.with_savepoint(|session| {
                session.run_statements(run, &block.body).map_err(|error| {
                    if block.handlers.iter().any(|(codes, _)| is_caught_by(codes, &error)) {
                        return session.bypass_handlers(error, postponed_count);
                    }
                    error
                })
            });
            for (variable, cursor) in &mut run.cursors {
                if outcome.is_err() && !earlier_cursors.contains(variable) {
                    // The rollback has undone what opening the cursor wrote.
                    cursor.last_writing_row = 0;
                }
            }
            outcome
        };
        let flow = outcome.or_else(|error| {
            let Some((codes, handler)) =
                block.handlers.iter().find(|(codes, _)| is_caught_by(codes, &error))
            else {
                return Err(error);
            };
            self.meter.spend(32 + error.message.len() / crate::base::limits::BYTES_PER_UNIT)?;
            // `WHEN OTHERS` would hide that a statement which works in PostgreSQL has not run.
            if error.code == sqlstate::FEATURE_NOT_SUPPORTED && codes.iter().any(Option::is_none) {
                let message = format!("WHEN OTHERS has caught this error: {}", error.message);
                self.host.report_notice("warning", &message);
            }
            // Set `SQLSTATE` and `SQLERRM`.
            for (slot, text) in (block.sqlstate_slot..).zip([error.code.as_str(), &error.message]) {
                self.assign(run, &slot.into(), SqlValue::text(text), &SqlType::Text)?;
            }
            let outer = run.caught.replace(error);
            let flow = self.run_statements(run, handler);
            run.caught = outer;
            flow
        })?;
        Ok(match flow {
            ControlFlow::Exit { label: Some(label), .. } if block.label.as_ref() == Some(label) => {
                ControlFlow::Next
            }
            other => other,
        })
    }

    fn run_loop<'p>(
        &mut self,
        run: &mut ProgramRun<'p>,
        label: Option<&String>,
        source: &LoopSource,
        body: &'p [ProgramStatement],
    ) -> SqlResult<ControlFlow<'p>> {
        // Repeats the body while `advance` prepares another iteration.
        let repeat = |session: &mut Self,
                      run: &mut ProgramRun<'p>,
                      advance: &mut dyn FnMut(
            &mut Self,
            &mut ProgramRun<'p>,
        ) -> SqlResult<bool>| {
            let (mut has_run, mut flow) = (false, ControlFlow::Next);
            while advance(session, run)? {
                session.meter.spend(1)?;
                has_run = true;
                match session.run_statements(run, body)? {
                    ControlFlow::Next => {}
                    ControlFlow::Exit { label: target, is_continue }
                        if target.is_none() || target == label =>
                    {
                        if !is_continue {
                            break;
                        }
                    }
                    other => {
                        flow = other;
                        break;
                    }
                }
            }
            if !matches!(source, LoopSource::While(_)) {
                run.set_found(has_run);
            }
            Ok(flow)
        };
        match source {
            LoopSource::While(condition) => {
                repeat(self, run, &mut |session, run| session.test_optional(run, *condition))
            }
            LoopSource::Range { variable, from, to, step, is_reverse } => {
                let mut read =
                    |id: QueryId| match self.evaluate_as(&run.context(), id, &SqlType::Int4)? {
                        SqlValue::Int(bound) => Ok(bound),
                        _ => Err(error!(
                            sqlstate::NULL_VALUE_NOT_ALLOWED,
                            "the bounds and step of a FOR loop cannot be null"
                        )),
                    };
                let (from, to, step, sign) = (
                    read(*from)?,
                    read(*to)?,
                    step.map_or(Ok(1), read)?,
                    if *is_reverse { -1 } else { 1 },
                );
                if step <= 0 {
                    bail!(
                        sqlstate::INVALID_PARAMETER_VALUE,
                        "BY value of FOR loop must be greater than zero"
                    );
                }
                let mut numbers = (from * sign..=to * sign).step_by(step as usize);
                repeat(self, run, &mut |_, run| {
                    Ok(numbers
                        .next()
                        .map(|it| run.values[*variable] = SqlValue::Int(it * sign))
                        .is_some())
                })
            }
            LoopSource::Rows(targets, query) | LoopSource::Cursor(targets, query) => {
                let mut cursor = self.start_cursor(run, query, Some(source))?;
                let flow = repeat(self, run, &mut |session, run| {
                    let Some(row) = session.take_loop_row(run, source, &mut cursor)? else {
                        if cursor.rows.is_empty() {
                            session.assign_row(run, targets, &cursor.row_type, Vec::new())?;
                        }
                        return Ok(false);
                    };
                    session.assign_row(run, targets, &cursor.row_type, row).map(|()| true)
                });
                self.meter.function_bytes -= cursor.held_bytes;
                if flow.is_ok() {
                    self.check_cursor_end(&cursor)?;
                }
                flow
            }
            LoopSource::Elements { targets, array, slice } => {
                let (mut array, mut array_type) = self.evaluate(&run.context(), *array)?;
                if array_type == SqlType::Dynamic {
                    array_type = array_type.to_array();
                    array = array.cast(&SqlType::Dynamic, &array_type, &mut self.meter)?;
                }
                if array.is_null() {
                    bail!(sqlstate::NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null");
                }
                let element = array_type.element().ok_or_else(|| {
                    error!(sqlstate::DATATYPE_MISMATCH, "FOREACH expression must yield an array")
                })?;
                // `SLICE` iterates over subarrays, and a plain `FOREACH` over all elements.
                let element = if *slice > 0 { &array_type } else { element };
                let mut items = self.slice_array(array, *slice)?.into_iter();
                repeat(self, run, &mut |session, run| {
                    Ok(items
                        .next()
                        .map(|item| session.assign_item(run, targets, item, element))
                        .transpose()?
                        .is_some())
                })
            }
        }
    }

    fn format_value(&mut self, run: &ProgramRun<'_>, id: QueryId) -> SqlResult<Option<String>> {
        let (value, _) = self.evaluate(&run.context(), id)?;
        crate::value::cast::charge_formatting(&value, &mut self.meter)?;
        self.meter.reserve(value.measure().0)?;
        let value = value.localize(false, &mut self.meter)?;
        Ok((!value.is_null()).then(|| value.to_string()))
    }

    fn run_raise(&mut self, run: &ProgramRun<'_>, raise: &RaiseSyntax) -> SqlResult<()> {
        let mut error = SqlError::new(raise.code.unwrap_or(sqlstate::RAISE_EXCEPTION), "");
        error.cause = crate::base::ErrorCause::Raised;
        for (index, part) in raise.format.iter().enumerate() {
            error.message.push_str(part);
            if let Some(argument) = raise.arguments.get(index) {
                error
                    .message
                    .push_str(self.format_value(run, *argument)?.as_deref().unwrap_or("<NULL>"));
            }
            self.meter.reserve(error.message.len())?;
        }
        let mut has_message = !raise.format.is_empty();
        for (option, value) in &raise.options {
            let text = self.format_value(run, *value)?.ok_or_else(|| {
                error!(sqlstate::NULL_VALUE_NOT_ALLOWED, "RAISE statement option cannot be null")
            })?;
            match *option {
                "message" => (error.message, has_message) = (text, true),
                "detail" => error.detail = Some(text),
                "constraint" => error.constraint = Some(text),
                "hint" => error.hint = Some(text),
                "column" | "table" | "schema" | "datatype" => {
                    error.object_names.push((*option, text))
                }
                _ => {
                    // `ERRCODE`, whose value is also the default message.
                    error.code = find_sqlstate(&text)?;
                    if !has_message {
                        (error.message, has_message) = (text, true);
                    }
                }
            }
        }
        if !has_message {
            error.message = error.code.to_string();
        }
        // `RAISE EXCEPTION` has no notice level, and fails the statement.
        let Some(level) = raise.level else {
            let parts = raise.format.iter().map(|part| part.replace('{', "{{").replace('}', "}}"));
            return Err(error.with_template(parts.collect::<Vec<_>>().join("{}")));
        };
        self.host.report_notice(level, &error.message);
        Ok(())
    }
}
