//! The stack of running functions and blocks, and the items of `GET DIAGNOSTICS`.
//!
//! The stack provides `PG_CONTEXT` and `PG_EXCEPTION_CONTEXT`, whose lines look like `PL/pgSQL
//! function pay(integer) line 4 at RAISE`.

use std::sync::Arc;

use crate::base::{ErrorCause, SqlError, SqlResult, sqlstate};
use crate::run::SqlSession;
use crate::syntax::commands::definitions::FunctionSyntax;
use crate::syntax::program::*;
use crate::syntax::tree::TypeSyntax;

/// The work units for describing a call, and again for each of its parameters.
const DESCRIPTION_UNITS: usize = 16;
/// The bytes of a statement's source that are copied into a description in one work unit.
const SOURCE_BYTES_PER_UNIT: usize = 8;
/// The activity of a declaration.
const INITIALIZATION: &str = "statement block local variable initialization";

/// One running function or `DO` block.
pub(crate) struct CallFrame {
    /// `None` for a `DO` block.
    function: Option<Arc<FunctionSyntax>>,
    /// Whether the body reads `PG_EXCEPTION_CONTEXT`. Errors record the stack only if a call does.
    reads_error_context: bool,
    statement: ActiveStatement,
    /// The value of `ROW_COUNT`.
    row_count: u64,
}

/// The innermost running statement of a call.
#[derive(Default)]
pub(in crate::run) struct ActiveStatement {
    /// The statement's line in the body.
    line: u64,
    /// The statement's position in its block, counted from 1.
    number: usize,
    /// PostgreSQL's name for the kind of statement, such as `assignment`.
    activity: &'static str,
    /// The source of the statement, if it is SQL instead of PL/pgSQL.
    sql: Option<Arc<str>>,
}

impl CallFrame {
    pub(in crate::run) fn new(
        program: &ProgramSyntax,
        function: Option<Arc<FunctionSyntax>>,
    ) -> Self {
        let reads_error_context = program.reads_error_context;
        Self { function, reads_error_context, statement: ActiveStatement::default(), row_count: 0 }
    }
}

impl ActiveStatement {
    pub(in crate::run) fn new(
        program: &ProgramSyntax,
        statement: &ProgramStatement,
        number: usize,
    ) -> Self {
        let sql = statement.sql.as_ref();
        Self {
            line: statement.position.line.saturating_sub(program.lines_before),
            number,
            activity: sql.map_or_else(|| name_activity(&statement.kind), |sql| sql.activity),
            sql: sql.map(|sql| sql.source.clone()),
        }
    }

    /// The declaration of the variable at `slot`.
    pub(in crate::run) fn for_declaration(program: &ProgramSyntax, slot: usize) -> Self {
        let line = program.variables[slot].line.saturating_sub(program.lines_before);
        Self { line, activity: INITIALIZATION, ..Self::default() }
    }
}

/// Returns the name by which PostgreSQL's context lines refer to a statement of this kind.
fn name_activity(kind: &StatementKind) -> &'static str {
    match kind {
        StatementKind::Block(_) => "statement block",
        StatementKind::Assign(..) => "assignment",
        StatementKind::Branch { selector: None, otherwise: Some(_), .. } => "IF",
        StatementKind::Branch { .. } => "CASE",
        StatementKind::Loop { source, .. } => match source {
            LoopSource::While(_) => "WHILE",
            LoopSource::Range { .. } => "FOR with integer loop variable",
            LoopSource::Rows(_, RowCommand::Static(_)) => "FOR over SELECT rows",
            LoopSource::Cursor(..) => "FOR over cursor",
            LoopSource::Rows(..) => "FOR over EXECUTE statement",
            LoopSource::Elements { .. } => "FOREACH over array",
        },
        StatementKind::Exit { is_continue: true, .. } => "CONTINUE",
        StatementKind::Exit { .. } => "EXIT",
        StatementKind::Return(_) => "RETURN",
        StatementKind::ReturnNext(_) => "RETURN NEXT",
        StatementKind::ReturnQuery(_) => "RETURN QUERY",
        StatementKind::Open(..) => "OPEN",
        StatementKind::Fetch(_) => "FETCH",
        StatementKind::Close(_) => "CLOSE",
        StatementKind::Query { query: RowCommand::Dynamic(..), .. } => "EXECUTE",
        StatementKind::Raise(_) | StatementKind::Reraise => "RAISE",
        StatementKind::Assert(..) => "ASSERT",
        StatementKind::Diagnostics(_) => "GET DIAGNOSTICS",
        _ => "SQL statement",
    }
}

/// The value of an item such as `COLUMN_NAME`, which the `option` of `RAISE` sets.
fn read_object_name(error: &SqlError, option: &str) -> SqlResult<Option<String>> {
    if error.cause != ErrorCause::Raised
        && error.code.class() == sqlstate::INTEGRITY_CONSTRAINT_VIOLATION
    {
        refuse!(format!("reading the {option} of a violated constraint"), "Use CONSTRAINT_NAME.");
    }
    Ok(error.object_names.iter().find(|(name, _)| *name == option).map(|(_, value)| value.clone()))
}

impl SqlSession<'_> {
    /// Makes `statement` the running statement, and returns the previous one.
    pub(in crate::run) fn activate(&mut self, statement: ActiveStatement) -> ActiveStatement {
        match self.call_stack.last_mut() {
            Some(frame) => std::mem::replace(&mut frame.statement, statement),
            None => statement,
        }
    }

    pub(in crate::run) fn set_row_count(&mut self, row_count: u64) {
        if let Some(frame) = self.call_stack.last_mut() {
            frame.row_count = row_count;
        }
    }

    /// The source of the running statement, if it is SQL.
    pub(super) fn find_active_sql(&self) -> Option<Arc<str>> {
        self.call_stack.last()?.statement.sql.clone()
    }

    /// Records the call stack in a new error, if a running function reads `PG_EXCEPTION_CONTEXT`.
    pub(in crate::run) fn add_error_context(&mut self, mut error: SqlError) -> SqlError {
        if error.context.is_none() && self.call_stack.iter().any(|it| it.reads_error_context) {
            // If this exceeds the work limit, keep the original error. Any further work fails
            // anyway.
            error.context = Some(self.describe_calls().unwrap_or_default());
        }
        error
    }

    /// Formats the type of a parameter.
    fn write_input_type(&self, written: &TypeSyntax) -> Option<String> {
        let resolved = self.catalog.resolve_signature_type(written).ok()?;
        let declared = self.catalog.resolve_declared(written, None);
        let (name, is_array) = match (&declared.domain, declared.string_type()) {
            (Some(domain), _) => (domain.key.name.as_str(), domain.is_array),
            (None, Some(string)) => (string.sql_name(), resolved.element().is_some()),
            (None, None) => return Some(resolved.to_string()),
        };
        Some(if is_array { format!("{name}[]") } else { name.to_owned() })
    }

    /// Formats the name and input types of `function`, as in `pay(integer)`.
    fn write_signature(&self, function: &FunctionSyntax) -> String {
        let inputs = function.parameters.iter().filter(|parameter| parameter.is_input);
        let types: Vec<_> =
            inputs.filter_map(|input| self.write_input_type(&input.declared)).collect();
        let name = function.name.to_string();
        format!("{}({})", name.strip_prefix("public.").unwrap_or(&name), types.join(","))
    }

    /// The running calls, innermost first, in PostgreSQL's format.
    fn describe_calls(&mut self) -> SqlResult<String> {
        let mut lines = Vec::new();
        for frame in self.call_stack.iter().rev() {
            let ActiveStatement { line, number, activity, sql } = &frame.statement;
            let parameters = frame.function.as_ref().map_or(0, |it| it.parameters.len());
            let source_units = sql.as_deref().map_or(0, str::len) / SOURCE_BYTES_PER_UNIT;
            self.meter.spend(DESCRIPTION_UNITS * (1 + parameters) + source_units)?;
            lines.extend(sql.as_ref().map(|sql| format!("SQL statement \"{sql}\"")));
            let name = match &frame.function {
                Some(function) if function.options.is_sql => {
                    lines.push(format!(
                        "SQL function \"{}\" statement {number}",
                        function.name.name
                    ));
                    continue;
                }
                Some(function) => self.write_signature(function),
                None => "inline_code_block".to_owned(),
            };
            let preposition = if *activity == INITIALIZATION { "during" } else { "at" };
            lines.push(format!("PL/pgSQL function {name} line {line} {preposition} {activity}"));
        }
        Ok(lines.join("\n"))
    }

    /// The value of one item of `GET DIAGNOSTICS`. `caught` is the error of the running handler.
    pub(in crate::run) fn read_diagnostic(
        &mut self,
        item: &str,
        caught: Option<&SqlError>,
    ) -> SqlResult<String> {
        let value = match (item, caught) {
            ("row_count", _) => self.call_stack.last().map(|frame| frame.row_count.to_string()),
            ("pg_context", _) => Some(self.describe_calls()?),
            (_, None) => bail!(
                sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER,
                "GET STACKED DIAGNOSTICS cannot be used outside an exception handler"
            ),
            ("returned_sqlstate", Some(error)) => Some(error.code.to_string()),
            ("message_text", Some(error)) => Some(error.message.clone()),
            ("pg_exception_detail", Some(error)) => error.detail.clone(),
            ("pg_exception_hint", Some(error)) => error.hint.clone(),
            ("pg_exception_context", Some(error)) => error.context.clone(),
            ("constraint_name", Some(error)) => error.constraint.clone(),
            (_, Some(error)) => {
                read_object_name(error, item.trim_start_matches("pg_").trim_end_matches("_name"))?
            }
        };
        Ok(value.unwrap_or_default())
    }
}
