//! Parses function bodies: PL/pgSQL, and lists of SQL statements.
//!
//! This is a recursive descent parser that produces a [`ProgramSyntax`]. It finds the end of each
//! embedded query or expression, and passes those tokens to the SQL parser. Statements refer to the
//! result by its [`QueryId`].

mod commands;
mod control_flow;
mod cursors;
mod diagnostics;
pub(crate) mod outline;
mod temporary_tables;

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::conditions::find_sqlstate;
use super::program::*;
use super::rewrite::write_tokens;
use super::tokens::{TokenCursor, parse_expression, parse_query, starts_query};
use super::tree::TypeSyntax;
use crate::base::limits::{COLUMNS_MAX, check_syntax_depth, too_complex, with_stack};
use crate::base::{SqlResult, SqlState, sqlstate};
use crate::value::SqlType;
use crate::value::parts::PartStep;

/// The first words of statements that are accepted in a function, but fail if they are reached.
/// They are usually behind a check for an administrator, and refusing the function would fail its
/// whole migration.
pub(crate) const ADMINISTRATIVE_VERBS: [&str; 8] =
    ["create", "alter", "drop", "grant", "revoke", "comment", "truncate", "reindex"];

/// Which forms of `RETURN` a body can use.
#[derive(Clone, Copy, Default)]
pub(crate) struct ReturnRules {
    pub(crate) returns_set: bool,
    /// Whether results are given by expressions and not by `OUT` parameters.
    pub(crate) has_value: bool,
}

pub(crate) struct ProgramParser<'a> {
    cursor: TokenCursor<'a>,
    program: ProgramSyntax,
    /// The innermost visible variable. Each variable links to the one that was visible before it.
    scope: Option<usize>,
    rules: ReturnRules,
    /// The labels of the enclosing blocks and loops, and whether each is a loop.
    enclosing: Vec<(Option<String>, bool)>,
    depth: usize,
    cursors: Vec<cursors::BoundCursor>,
    /// The verb and the table of each statement that drops or indexes a table.
    table_targets: Vec<(&'static str, String)>,
    is_function: bool,
    /// Whether queries and DDL statements are kept as unparsed source for the host to run, as in a
    /// migration's `DO` block.
    is_delegated: bool,
    /// Present while the outline of a delegated block is recorded.
    outline: Option<&'a mut outline::OutlineRecorder>,
    /// Whether the function is read-only, which also applies to its `EXECUTE` statements.
    pub(crate) is_stable: bool,
    /// Whether it is a procedure, in which PostgreSQL can end the transaction.
    pub(crate) is_procedure: bool,
}

impl<'a> ProgramParser<'a> {
    /// A parser for the body of the function `name`. Parameters get their types from each call.
    pub(crate) fn new(
        tokens: &'a [TokenWithSpan],
        name: &str,
        parameters: &[&str],
        rules: ReturnRules,
    ) -> SqlResult<Self> {
        let (cursor, program) = (TokenCursor::new(tokens), ProgramSyntax::default());
        let mut parser = Self {
            cursor,
            program,
            scope: None,
            rules,
            enclosing: Vec::new(),
            depth: 0,
            cursors: Vec::new(),
            table_targets: Vec::new(),
            is_function: !name.is_empty(),
            is_delegated: false,
            outline: None,
            is_stable: false,
            is_procedure: false,
        };
        parser.program.summary.facts = parser.is_function.then(Box::default);
        for parameter in parameters {
            let label = Some(name.to_owned());
            let slot = parser.declare(VariableSyntax {
                name: (*parameter).to_owned(),
                label,
                ..Default::default()
            })?;
            parser.program.positional.push(slot);
        }
        Ok(parser)
    }

    /// Parses the body of a `DO` block, and keeps its queries and DDL statements as source.
    pub(crate) fn parse_delegated(tokens: &'a [TokenWithSpan]) -> SqlResult<ProgramSyntax> {
        let parser = Self::new(tokens, "", &[], ReturnRules::default())?;
        Self { is_delegated: true, ..parser }.parse_plpgsql(false)
    }

    /// Parses a list of plain SQL statements. The last one gives the result if `has_result` is set.
    pub(crate) fn parse_sql(mut self, has_result: bool) -> SqlResult<ProgramSyntax> {
        // The interpreter needs a `found` variable, but plain SQL must not see it, so restore the
        // scope after declaring it.
        let scope = self.scope;
        self.program.found = self.declare_typed("found", SqlType::Bool)?;
        (self.scope, self.program.name_conflict) = (scope, NameConflict::UseColumn);
        while !self.cursor.is_done() {
            let position = self.cursor.position();
            if let Some(kind) = self.read_table_command() {
                while self.cursor.eat(";") {}
                self.program.body.push(ProgramStatement { kind, position, sql: None });
                continue;
            }
            let query = RowCommand::Static(if self.cursor.eat("return") {
                self.program.is_resolved_early = true;
                self.read_expression(&[])?
            } else {
                self.read_query(&[])?
            });
            while self.cursor.eat(";") {}
            let kind = if has_result && self.cursor.is_done() {
                StatementKind::ReturnQuery(query)
            } else {
                StatementKind::Query {
                    query,
                    into: Vec::new(),
                    is_strict: false,
                    discards_rows: true,
                }
            };
            self.program.body.push(ProgramStatement { kind, position, sql: None });
        }
        self.record_permanent_targets();
        Ok(self.program)
    }

    pub(crate) fn parse_plpgsql(mut self, is_trigger: bool) -> SqlResult<ProgramSyntax> {
        self.program.summary.is_resolved_late = self.is_function;
        self.program.found = self.declare_typed("found", SqlType::Bool)?;
        for name in TRIGGER_VARIABLES.iter().filter(|_| is_trigger) {
            let declared = match *name {
                "new" | "old" | TRANSITION_TABLES => SqlType::Record,
                "tg_nargs" => SqlType::Int4,
                "tg_argv" => SqlType::Text.to_array(),
                _ => SqlType::Text,
            };
            self.declare_typed(name, declared)?;
        }
        while self.cursor.eat("#") {
            // These options only add details to PostgreSQL's messages.
            if self.cursor.eat_any(&["print_strict_params", "option"]).is_some() {
                self.cursor.advance();
                continue;
            }
            self.cursor.expect("variable_conflict")?;
            self.program.name_conflict =
                match self.cursor.eat_any(&["error", "use_column", "use_variable"]) {
                    Some("use_column") => NameConflict::UseColumn,
                    Some("use_variable") => NameConflict::UseVariable,
                    Some(_) => NameConflict::Error,
                    None => return Err(self.cursor.reject("error, use_column or use_variable")),
                };
        }
        let (position, label) = (self.cursor.position(), self.read_label()?);
        let kind = self.read_block(label).map_err(|error| error.at(self.cursor.position()))?;
        self.cursor.expect_end()?;
        self.program.body.push(ProgramStatement { kind, position, sql: None });
        self.record_permanent_targets();
        Ok(self.program)
    }

    fn declare(&mut self, variable: VariableSyntax) -> SqlResult<usize> {
        let slot = self.program.variables.len();
        if slot >= COLUMNS_MAX {
            return Err(too_complex("columns_max", COLUMNS_MAX));
        }
        self.program
            .variables
            .push(VariableSyntax { previous: self.scope.replace(slot), ..variable });
        Ok(slot)
    }

    fn declare_typed(&mut self, name: &str, declared: SqlType) -> SqlResult<usize> {
        let declared = Some(TypeSyntax::BuiltIn(declared));
        self.declare(VariableSyntax { name: name.to_owned(), declared, ..Default::default() })
    }

    fn add_expression(&mut self, tokens: &[TokenWithSpan]) -> SqlResult<QueryId> {
        if self.is_delegated && !tokens.is_empty() {
            return Ok(self.delegate(format!("SELECT {}", write_tokens(tokens))));
        }
        let query = parse_expression(tokens, &mut self.program.summary)?;
        self.program.queries.push((query, self.scope));
        Ok(self.program.queries.len() - 1)
    }

    /// Stores a query as unparsed source for the host to run.
    fn delegate(&mut self, source: String) -> QueryId {
        self.record_command(&source);
        self.program.delegated.push((source, self.scope));
        self.program.delegated.len() - 1
    }

    fn add_query(&mut self, tokens: Vec<TokenWithSpan>) -> SqlResult<QueryId> {
        if self.is_delegated {
            return Ok(self.delegate(write_tokens(&tokens)));
        }
        let query = parse_query(tokens, &mut self.program.summary)?;
        self.program.queries.push((query, self.scope));
        Ok(self.program.queries.len() - 1)
    }

    fn read_expression(&mut self, stops: &[&str]) -> SqlResult<QueryId> {
        let tokens = self.cursor.take_until(stops);
        self.add_expression(tokens)
    }

    /// If one of `words` is next, reads the expression between it and the first of `stops`.
    fn read_expression_after(
        &mut self,
        words: &[&'static str],
        stops: &[&str],
    ) -> SqlResult<Option<QueryId>> {
        self.cursor.eat_any(words).map(|_| self.read_expression(stops)).transpose()
    }

    fn read_query(&mut self, stops: &[&str]) -> SqlResult<QueryId> {
        let tokens = self.cursor.take_until(stops);
        self.add_query(tokens.to_vec())
    }

    fn read_label(&mut self) -> SqlResult<Option<String>> {
        if !self.cursor.eat("<<") {
            return Ok(None);
        }
        let label = self.cursor.read_name()?;
        self.cursor.expect(">>").map(|()| Some(label))
    }

    fn read_end(&mut self, phrase: &str, label: Option<&String>) -> SqlResult<()> {
        self.cursor.expect(phrase)?;
        if matches!(self.cursor.peek(), Token::Word(_)) && label != Some(&self.cursor.read_name()?)
        {
            bail!(sqlstate::SYNTAX_ERROR, "the end label differs from the block's label");
        }
        Ok(())
    }

    fn read_declaration(&mut self, label: Option<&String>) -> SqlResult<()> {
        let line = self.cursor.position().line;
        let name = self.cursor.read_name()?;
        if self.cursor.eat_any(&["cursor", "scroll cursor", "no scroll cursor"]).is_some() {
            return self.read_cursor_declaration(&name);
        }
        if self.cursor.eat("alias for") {
            return self.read_alias(name, label);
        }
        let is_constant = self.cursor.eat("constant");
        let declared = Some(if self.cursor.eat("refcursor") {
            TypeSyntax::BuiltIn(SqlType::Text)
        } else {
            self.record_type();
            self.cursor.read_type()?
        });
        if self.cursor.is_at("collate") {
            refuse!("COLLATE in a declaration", "Put it into ORDER BY.");
        }
        let is_not_null = self.cursor.eat("not null");
        let initial = self.read_expression_after(&[":=", "=", "default"], &[])?;
        self.declare(VariableSyntax {
            name,
            label: label.cloned(),
            previous: None,
            alias_of: None,
            declared,
            initial,
            line,
            is_constant,
            is_not_null,
        })?;
        self.cursor.expect(";")
    }

    /// Reads the rest of `name ALIAS FOR variable`.
    fn read_alias(&mut self, name: String, label: Option<&String>) -> SqlResult<()> {
        let path = read_variable_path(&mut self.cursor)?;
        let Some((slot, [])) = self.program.resolve_path(self.scope, &path) else {
            bail!(sqlstate::UNDEFINED_OBJECT, "variable \"{}\" does not exist", path.join("."));
        };
        if self.is_delegated {
            refuse!("ALIAS FOR in a block with definitions", "Use the variable's own name.");
        }
        let alias_of = Some(slot);
        self.declare(VariableSyntax {
            name,
            label: label.cloned(),
            alias_of,
            ..Default::default()
        })?;
        self.cursor.expect(";")
    }

    fn read_block(&mut self, label: Option<String>) -> SqlResult<StatementKind> {
        let (scope, first) = (self.scope, self.program.variables.len());
        if self.cursor.is_at("declare") {
            while !self.cursor.is_at("begin") {
                if !self.cursor.eat("declare") {
                    self.read_declaration(label.as_ref())?;
                }
            }
        }
        let variables = first..self.program.variables.len();
        self.cursor.expect("begin")?;
        self.enclosing.push((label.clone(), false));
        let body = self.read_statements()?;
        let (mut handlers, mut sqlstate_slot) = (Vec::new(), 0);
        self.record_handlers();
        if self.cursor.eat("exception") {
            sqlstate_slot = self.declare_typed("sqlstate", SqlType::Text)?;
            self.declare_typed("sqlerrm", SqlType::Text)?;
            while self.cursor.eat("when") {
                let codes = self.cursor.read_list("or", |cursor| {
                    if cursor.eat("others") { Ok(None) } else { read_condition(cursor).map(Some) }
                })?;
                self.cursor.expect("then")?;
                handlers.push((codes, self.read_statements()?));
            }
        }
        self.record_handlers();
        self.read_end("end", label.as_ref())?;
        self.enclosing.pop();
        self.scope = scope;
        Ok(StatementKind::Block(Box::new(BlockSyntax {
            label,
            variables,
            body,
            handlers,
            sqlstate_slot,
        })))
    }

    fn read_statements(&mut self) -> SqlResult<StatementList> {
        self.depth += 1;
        check_syntax_depth(self.depth)?;
        self.record_list();
        let mut statements = Vec::new();
        let ends = ["end", "else", "elsif", "elseif", "when", "exception"];
        while !self.cursor.is_done()
            && (!ends.iter().any(|end| self.cursor.is_at(end)) || self.is_at_assignment())
        {
            let position = self.cursor.position();
            if !self.cursor.eat("null") {
                self.record_start();
                let start = self.cursor.clone();
                let label = self.read_label().map_err(|error| error.at(position))?;
                // As in PostgreSQL, a statement starts after its label.
                let position = self.cursor.position();
                let kind = with_stack(|| self.read_statement(label))
                    .map_err(|error| error.at(position))?;
                self.record_end(&kind);
                let sql = commands::describe_sql(&kind, start);
                statements.push(ProgramStatement { kind, position, sql });
            }
            self.cursor.expect(";")?;
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn is_at_assignment(&self) -> bool {
        let mut ahead = self.cursor.clone();
        read_variable_path(&mut ahead).is_ok() && ahead.eat_any(&[":=", "=", "["]).is_some()
    }

    fn read_statement(&mut self, label: Option<String>) -> SqlResult<StatementKind> {
        if self.cursor.is_at("declare") || self.cursor.is_at("begin") {
            return self.read_block(label);
        }
        if let Some(word) = self.cursor.eat_any(&["loop", "while", "for", "foreach"]) {
            return self.read_loop(word, label);
        }
        if label.is_some() {
            return Err(self.cursor.reject("a block or loop"));
        }
        if self.is_at_assignment() {
            let target = self.read_target()?;
            let value = self.read_expression_after(&[":=", "="], &[])?;
            return Ok(StatementKind::Assign(
                target,
                value.ok_or_else(|| self.cursor.reject(":="))?,
            ));
        }
        if let Some(statement) = self.read_table_command() {
            return Ok(statement);
        }
        if self.is_function
            && let Some(verb) = self.cursor.eat_any(&ADMINISTRATIVE_VERBS)
        {
            self.cursor.take_until(&[]);
            self.program.summary.refused_verbs.insert(verb);
            return Ok(StatementKind::Refused(verb));
        }
        if self.is_function
            && !self.is_procedure
            && self.cursor.eat_any(&["commit", "rollback"]).is_some()
        {
            // PostgreSQL accepts the function, and raises this error when it reaches the statement.
            self.cursor.eat_any(&["and chain", "and no chain"]);
            let code = sqlstate::INVALID_TRANSACTION_TERMINATION;
            let message = "invalid transaction termination".to_owned();
            let raise =
                RaiseSyntax { code: Some(code), format: vec![message], ..Default::default() };
            return Ok(StatementKind::Raise(Box::new(raise)));
        }
        if self.skip_no_op_statement() {
            return Ok(StatementKind::Block(Box::default()));
        }
        let words = [
            "execute", "if", "case", "exit", "continue", "return", "raise", "assert", "perform",
            "get", "open", "fetch", "move", "close",
        ];
        Ok(match self.cursor.eat_any(&words) {
            Some("if") => self.read_if()?,
            Some("case") => self.read_case()?,
            Some(word @ ("exit" | "continue")) => self.read_exit(word == "continue")?,
            Some("return") => self.read_return()?,
            Some("raise") if self.cursor.is_at(";") => StatementKind::Reraise,
            Some("raise") => StatementKind::Raise(Box::new(self.read_raise()?)),
            Some("assert") => StatementKind::Assert(
                self.read_expression(&[","])?,
                self.read_expression_after(&[","], &[])?,
            ),
            Some("perform") => {
                let query = RowCommand::Static(if self.cursor.is_at(";") {
                    self.add_query(super::tokens::tokenize("select null")?)?
                } else {
                    self.read_expression(&[])?
                });
                StatementKind::Query {
                    query,
                    into: Vec::new(),
                    is_strict: false,
                    discards_rows: true,
                }
            }
            Some("get") => self.read_diagnostics()?,
            Some("execute") => self.read_execute()?,
            Some("open") => self.read_open()?,
            Some("fetch") => self.read_fetch()?,
            Some("move") => StatementKind::Fetch(self.read_motion()?),
            // Only `close` remains.
            Some(_) => StatementKind::Close(self.read_cursor_name()?),
            None if self.is_delegated
                && (self.cursor.is_at("lock") || !starts_query(&self.cursor)) =>
            {
                StatementKind::Definition(write_tokens(self.cursor.take_until(&[])))
            }
            None => self.read_setting_or_sql()?,
        })
    }

    fn read_target(&mut self) -> SqlResult<AssignTarget> {
        let path = read_variable_path(&mut self.cursor)?;
        let Some((variable, fields)) = self.program.resolve_path(self.scope, &path) else {
            bail!(sqlstate::SYNTAX_ERROR, "\"{}\" is not a known variable", path.join("."));
        };
        self.record_target(variable, fields);
        if self.program.variables[variable].is_constant {
            bail!(
                sqlstate::ERROR_IN_ASSIGNMENT,
                "variable \"{}\" is declared CONSTANT",
                path.join(".")
            );
        }
        let mut steps: Vec<_> = fields.iter().skip(1).cloned().map(PartStep::Field).collect();
        while let Some(symbol) = self.cursor.eat_any(&[".", "["]) {
            steps.push(if symbol == "." {
                PartStep::Field(self.cursor.read_name()?)
            } else {
                self.read_subscript()?
            });
        }
        Ok(AssignTarget { variable, field: fields.first().cloned(), steps })
    }

    /// Reads what follows the opening bracket of a subscript or slice.
    fn read_subscript(&mut self) -> SqlResult<PartStep<QueryId>> {
        let lower =
            (!self.cursor.is_at(":")).then(|| self.read_expression(&[":", "]"])).transpose()?;
        let step = match (lower, self.cursor.eat(":")) {
            (Some(index), false) => PartStep::Index(index),
            _ if self.cursor.is_at("]") => PartStep::Slice { lower, upper: None },
            _ => PartStep::Slice { lower, upper: Some(self.read_expression(&["]"])?) },
        };
        self.cursor.expect("]").map(|()| step)
    }

    fn read_targets(&mut self) -> SqlResult<Vec<AssignTarget>> {
        let mut targets = vec![self.read_target()?];
        while self.cursor.eat(",") {
            targets.push(self.read_target()?);
        }
        Ok(targets)
    }
}

/// Reads a dotted name, which can start with a parameter such as `$1`.
fn read_variable_path(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<String>> {
    cursor.read_list(".", |cursor| {
        let Token::Placeholder(parameter) = cursor.peek() else { return cursor.read_name() };
        cursor.advance();
        Ok(parameter.clone())
    })
}

fn read_condition(cursor: &mut TokenCursor<'_>) -> SqlResult<SqlState> {
    let condition =
        if cursor.eat("sqlstate") { cursor.read_string()? } else { cursor.read_name()? };
    find_sqlstate(&condition)
}

/// Turns the dots of `1..n` into one token. The SQL tokenizer attaches them to the numbers.
pub(crate) fn separate_ranges(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut result: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // Returns `None` if the token has no dot on the inner side. Otherwise returns what remains
    // without the dot: a number, or nothing.
    let strip_dot = |token: &Token, is_left: bool| match token {
        Token::Period => Some(None),
        Token::Number(digits, _) => {
            let rest = if is_left { digits.strip_suffix('.') } else { digits.strip_prefix('.') };
            rest.map(|rest| Some(Token::Number(rest.to_owned(), false)))
        }
        _ => None,
    };
    for next in tokens {
        let left = result
            .last()
            .filter(|last| last.span.end == next.span.start)
            .and_then(|last| strip_dot(&last.token, true));
        if let Some((left, right)) = left.zip(strip_dot(&next.token, false)) {
            result.pop();
            let parts = [left, Some(Token::CustomBinaryOperator("..".to_owned())), right];
            result.extend(
                parts.into_iter().flatten().map(|token| TokenWithSpan::new(token, next.span)),
            );
        } else {
            result.push(next);
        }
    }
    result
}
