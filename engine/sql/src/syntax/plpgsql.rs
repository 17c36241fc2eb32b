//! Parses function bodies: PL/pgSQL, and lists of SQL statements.
//!
//! This is a recursive descent parser that produces a [`ProgramSyntax`]. It finds the end of each
//! embedded query or expression, and passes those tokens to the SQL parser. Statements refer to the
//! result by its [`QueryId`].

mod cursors;
mod temporary_tables;

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::conditions::find_sqlstate;
use super::program::*;
use super::rewrite::write_tokens;
use super::tokens::{TokenCursor, is_token, parse_expression, parse_query, starts_query, tokenize};
use super::tree::TypeSyntax;
use crate::limits::{COLUMNS_MAX, check_syntax_depth, too_complex, with_stack};
use crate::{SqlResult, SqlType};

/// Statements that a function can contain but not run. They are usually behind a check for an
/// administrator, and refusing the function would fail its whole migration.
const ADMINISTRATIVE_VERBS: [&str; 8] =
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
    is_function: bool,
    /// Whether queries and definitions are kept as source for the host to run, as in a migration's
    /// `DO` block.
    is_delegated: bool,
    /// Whether the function is declared not to write, so that `EXECUTE` cannot either.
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
            is_function: !name.is_empty(),
            is_delegated: false,
            is_stable: false,
            is_procedure: false,
        };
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

    /// Parses the body of a `DO` block, and keeps its queries and definitions as source.
    pub(crate) fn parse_delegated(tokens: &'a [TokenWithSpan]) -> SqlResult<ProgramSyntax> {
        let parser = Self::new(tokens, "", &[], ReturnRules::default())?;
        Self { is_delegated: true, ..parser }.parse_plpgsql(false)
    }

    /// Parses statements. The last one gives the result if `has_result` is set.
    pub(crate) fn parse_sql(mut self, has_result: bool) -> SqlResult<ProgramSyntax> {
        let scope = self.scope;
        self.program.found = self.declare_typed("found", SqlType::Bool)?;
        (self.scope, self.program.name_conflict) = (scope, NameConflict::UseColumn);
        while !self.cursor.is_done() {
            let position = self.cursor.position();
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
            self.program.body.push(ProgramStatement { kind, position });
        }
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
        if self.cursor.eat("# variable_conflict") {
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
        self.program.body.push(ProgramStatement { kind, position });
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

    fn delegate(&mut self, source: String) -> QueryId {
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

    /// Reads a query, or `EXECUTE` with its parameters.
    fn read_command(&mut self, stops: &[&str]) -> SqlResult<RowCommand> {
        if !self.cursor.eat("execute") {
            return self.read_query(stops).map(RowCommand::Static);
        }
        let source = self.read_dynamic_source(stops)?;
        Ok(RowCommand::Dynamic(source, self.read_using(stops)?))
    }

    /// Reads the string expression of `EXECUTE`, and records whether it visibly starts with an
    /// administrative statement.
    fn read_dynamic_source(&mut self, stops: &[&str]) -> SqlResult<QueryId> {
        let mut ahead = self.cursor.clone();
        ahead.eat("format (");
        let written = ahead.eat_string().and_then(|source| source.split_whitespace().next());
        let is_written = |verb: &&str| written.is_some_and(|it| it.eq_ignore_ascii_case(verb));
        self.program
            .summary
            .refused_verbs
            .extend(ADMINISTRATIVE_VERBS.into_iter().find(is_written));
        self.program.summary.has_writes |= !self.is_stable;
        self.read_expression(&[stops, &["using"]].concat())
    }

    fn read_using(&mut self, stops: &[&str]) -> SqlResult<Vec<QueryId>> {
        let (stops, mut values) = ([stops, &[","]].concat(), Vec::new());
        while self.cursor.eat(if values.is_empty() { "using" } else { "," }) {
            values.push(self.read_expression(&stops)?);
        }
        Ok(values)
    }

    /// Reads an `EXECUTE` statement. `INTO` and `USING` can follow in either order.
    fn read_execute(&mut self) -> SqlResult<StatementKind> {
        let source = self.read_dynamic_source(&["into"])?;
        let (mut values, mut into, mut is_strict) =
            (self.read_using(&["into"])?, Vec::new(), false);
        if self.cursor.eat("into") {
            is_strict = self.cursor.eat("strict");
            into = self.read_targets()?;
        }
        if values.is_empty() {
            values = self.read_using(&[])?;
        }
        let (query, discards_rows) = (RowCommand::Dynamic(source, values), into.is_empty());
        Ok(StatementKind::Query { query, into, is_strict, discards_rows })
    }

    /// Skips a statement that has no effect here: writes are serial, plans use no statistics, and
    /// no client can listen for notifications.
    fn skip_inert_statement(&mut self) -> bool {
        let mut ahead = self.cursor.clone();
        let is_inert = match ahead.eat_any(&["lock", "notify", "analyze", "set local", "set"]) {
            Some("set local" | "set") => ahead
                .read_list(".", TokenCursor::read_name)
                .is_ok_and(|name| super::definitions::is_tuning_setting(&name.join("."))),
            other => other.is_some(),
        };
        if is_inert {
            self.cursor.take_until(&[]);
        }
        is_inert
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
            bail!("42601", "the end label differs from the block's label");
        }
        Ok(())
    }

    fn read_declaration(&mut self, label: Option<&String>) -> SqlResult<()> {
        let name = self.cursor.read_name()?;
        if self.cursor.eat_any(&["cursor", "scroll cursor", "no scroll cursor"]).is_some() {
            return self.read_cursor_declaration(&name);
        }
        if self.cursor.eat("refcursor ;") {
            return self.declare_typed(&name, SqlType::Text).map(drop);
        }
        if self.cursor.eat("alias for") {
            return self.read_alias(name);
        }
        let is_constant = self.cursor.eat("constant");
        let (declared, is_not_null) = (Some(self.cursor.read_type()?), self.cursor.eat("not null"));
        let initial = self.read_expression_after(&[":=", "=", "default"], &[])?;
        self.declare(VariableSyntax {
            name,
            label: label.cloned(),
            previous: None,
            declared,
            initial,
            is_constant,
            is_not_null,
        })?;
        self.cursor.expect(";")
    }

    /// Reads the rest of `name ALIAS FOR $n`. Only unnamed parameters are supported.
    fn read_alias(&mut self, name: String) -> SqlResult<()> {
        let written = self.cursor.peek().to_string();
        let number = written.strip_prefix('$').and_then(|digits| digits.parse::<usize>().ok());
        let slot = number.and_then(|number| self.program.positional.get(number.checked_sub(1)?));
        let Some(&slot) = slot.filter(|slot| self.program.variables[**slot].name.is_empty()) else {
            refuse!("ALIAS FOR a variable that has a name", "Use that name.");
        };
        self.program.variables[slot].name = name;
        self.cursor.advance();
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
        let (mut handlers, mut error_variables) = (Vec::new(), 0);
        if self.cursor.eat("exception") {
            error_variables = self.declare_typed("sqlstate", SqlType::Text)?;
            self.declare_typed("sqlerrm", SqlType::Text)?;
            while self.cursor.eat("when") {
                let codes = self.cursor.read_list("or", |cursor| {
                    if cursor.eat("others") { Ok(String::new()) } else { read_condition(cursor) }
                })?;
                self.cursor.expect("then")?;
                handlers.push((codes, self.read_statements()?));
            }
        }
        self.read_end("end", label.as_ref())?;
        self.enclosing.pop();
        self.scope = scope;
        Ok(StatementKind::Block(Box::new(BlockSyntax {
            label,
            variables,
            body,
            handlers,
            error_variables,
        })))
    }

    fn read_statements(&mut self) -> SqlResult<StatementList> {
        self.depth += 1;
        check_syntax_depth(self.depth)?;
        let mut statements = Vec::new();
        let ends = ["end", "else", "elsif", "elseif", "when", "exception"];
        while !self.cursor.is_done() && !ends.iter().any(|end| self.cursor.is_at(end)) {
            let position = self.cursor.position();
            if !self.cursor.eat("null") {
                let kind =
                    with_stack(|| self.read_statement()).map_err(|error| error.at(position))?;
                statements.push(ProgramStatement { kind, position });
            }
            self.cursor.expect(";")?;
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn is_at_assignment(&self) -> bool {
        let mut ahead = self.cursor.clone();
        ahead.read_list(".", TokenCursor::read_name).is_ok()
            && ahead.eat_any(&[":=", "=", "["]).is_some()
    }

    fn read_statement(&mut self) -> SqlResult<StatementKind> {
        let label = self.read_label()?;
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
        if self.is_function
            && let Some(statement) = self.read_temporary_table()?
        {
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
            let (code, message) =
                ("2D000".to_owned(), "invalid transaction termination".to_owned());
            let raise =
                RaiseSyntax { code: Some(code), format: vec![message], ..Default::default() };
            return Ok(StatementKind::Raise(Box::new(raise)));
        }
        if self.skip_inert_statement() {
            return Ok(StatementKind::Block(Box::default()));
        }
        let words = [
            "execute", "if", "case", "exit", "continue", "return", "raise", "assert", "perform",
            "get", "open", "fetch", "close",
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
                let query = RowCommand::Static(self.read_expression(&[])?);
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
            Some(_) => StatementKind::Close(self.read_cursor_name()?),
            None if self.is_delegated && !starts_query(&self.cursor) => {
                StatementKind::Definition(write_tokens(self.cursor.take_until(&[])))
            }
            None if self.cursor.is_at("set local") => self.read_local_setting()?,
            None => self.read_sql()?,
        })
    }

    fn read_target(&mut self) -> SqlResult<AssignTarget> {
        let path = self.cursor.read_list(".", TokenCursor::read_name)?;
        let Some((variable, fields)) = self.program.resolve_path(self.scope, &path) else {
            bail!("42601", "\"{}\" is not a known variable", path.join("."));
        };
        if self.program.variables[variable].is_constant {
            bail!("22005", "variable \"{}\" is declared CONSTANT", path.join("."));
        }
        let index = self.read_expression_after(&["["], &["]"])?;
        if index.is_some() {
            self.cursor.expect("]")?;
        }
        if self.cursor.is_at("[") || self.cursor.is_at(".") {
            refuse!(
                "a nested assignment target",
                "Assign the outer value, for example with jsonb_set."
            );
        }
        let inner_fields = fields.iter().skip(1).cloned().collect();
        Ok(AssignTarget { variable, field: fields.first().cloned(), inner_fields, index })
    }

    fn read_targets(&mut self) -> SqlResult<Vec<AssignTarget>> {
        let mut targets = vec![self.read_target()?];
        while self.cursor.eat(",") {
            targets.push(self.read_target()?);
        }
        Ok(targets)
    }

    /// Reads `SET LOCAL` of an application's own setting as a call of `set_config`.
    fn read_local_setting(&mut self) -> SqlResult<StatementKind> {
        self.cursor.expect("set local")?;
        let name = self.cursor.read_list(".", TokenCursor::read_name)?.join(".");
        if name == "search_path" {
            return self.read_local_search_path();
        }
        if !name.contains('.') || self.cursor.eat_any(&["=", "to"]).is_none() {
            refuse!(format!("SET LOCAL {name}"), "Set only names with a prefix, such as app.mode.");
        }
        let value = self.cursor.read_string().or_else(|_| self.cursor.read_name());
        let value = value.or_else(|_| self.cursor.read_number().map(|it| it.to_string()))?;
        let [name, value] = [name, value].map(|text| text.replace('\'', "''"));
        let call = tokenize(&format!("pg_catalog.set_config('{name}', '{value}', true) is null"))?;
        // Unlike `PERFORM`, a condition leaves `FOUND` as it is.
        let arms = vec![(self.add_expression(&call)?, Vec::new())];
        Ok(StatementKind::Branch { selector: None, arms, otherwise: Some(Vec::new()) })
    }

    /// Names are resolved with one path in a function, so it can be set only before any query.
    fn read_local_search_path(&mut self) -> SqlResult<StatementKind> {
        let initial = self.program.variables.iter().filter(|it| it.initial.is_some()).count();
        if !self.is_function || self.depth > 1 || self.program.queries.len() > initial {
            refuse!("SET LOCAL search_path here", "Put it first in a function, or in its options.");
        }
        self.cursor.eat_any(&["=", "to"]).ok_or_else(|| self.cursor.reject("TO"))?;
        if self.cursor.is_at("default") {
            refuse!("SET LOCAL search_path TO DEFAULT", "List the schemas.");
        }
        let path = self.cursor.read_list(",", |it| it.read_string().or_else(|_| it.read_name()))?;
        self.program.search_path = Some(path);
        Ok(StatementKind::Block(Box::default()))
    }

    /// Reads a SQL statement, and extracts its `INTO variables` clause, which can be anywhere in
    /// it.
    fn read_sql(&mut self) -> SqlResult<StatementKind> {
        let discards_rows =
            ["call", "refresh", "set constraints"].iter().any(|it| self.cursor.is_at(it));
        let (mut tokens, mut into, mut is_strict) = (Vec::new(), Vec::new(), false);
        loop {
            tokens.extend_from_slice(self.cursor.take_until(&["into"]));
            if !self.cursor.is_at("into") {
                break;
            }
            if !into.is_empty()
                || tokens.last().is_some_and(|last| {
                    is_token(&last.token, "insert") || is_token(&last.token, "merge")
                })
            {
                tokens.push(self.cursor.rest[0].clone());
                self.cursor.advance();
            } else {
                self.cursor.advance();
                is_strict = self.cursor.eat("strict");
                into = self.read_targets()?;
            }
        }
        Ok(StatementKind::Query {
            query: RowCommand::Static(self.add_query(tokens)?),
            into,
            is_strict,
            discards_rows,
        })
    }

    fn read_if(&mut self) -> SqlResult<StatementKind> {
        let mut arms = Vec::new();
        while arms.is_empty() || self.cursor.eat_any(&["elsif", "elseif"]).is_some() {
            let condition = self.read_expression(&["then"])?;
            self.cursor.expect("then")?;
            arms.push((condition, self.read_statements()?));
        }
        let otherwise =
            Some(if self.cursor.eat("else") { self.read_statements()? } else { Vec::new() });
        self.cursor.expect("end if")?;
        Ok(StatementKind::Branch { selector: None, arms, otherwise })
    }

    /// Reads `CASE`. Its selector is stored in a hidden variable, and each `WHEN` list becomes an
    /// `IN` test of that variable.
    fn read_case(&mut self) -> SqlResult<StatementKind> {
        const SELECTOR: &str = "CASE selector";
        let (scope, mut selector, mut arms) = (self.scope, None, Vec::new());
        if !self.cursor.is_at("when") {
            let value = self.read_expression(&["when"])?;
            selector = Some((
                self.declare(VariableSyntax { name: SELECTOR.to_owned(), ..Default::default() })?,
                value,
            ));
        }
        while self.cursor.eat("when") {
            let mut tokens = self.cursor.take_until(&["then"]).to_vec();
            if selector.is_some() {
                let before = [
                    Token::make_word(SELECTOR, Some('"')),
                    Token::make_keyword("IN"),
                    Token::LParen,
                ];
                tokens.splice(0..0, before.map(TokenWithSpan::wrap));
                tokens.push(TokenWithSpan::wrap(Token::RParen));
            }
            let condition = self.add_expression(&tokens)?;
            self.cursor.expect("then")?;
            arms.push((condition, self.read_statements()?));
        }
        let otherwise = self.cursor.eat("else").then(|| self.read_statements()).transpose()?;
        self.cursor.expect("end case")?;
        self.scope = scope;
        Ok(StatementKind::Branch { selector, arms, otherwise })
    }

    fn read_for(&mut self, label: Option<&String>) -> SqlResult<LoopSource> {
        let header = self.cursor.clone().take_until(&["loop"]);
        let is_range = TokenCursor::new(header).take_until(&[".."]).len() < header.len();
        if !is_range {
            let targets = self.read_targets()?;
            self.cursor.expect("in")?;
            return Ok(LoopSource::Rows(targets, self.read_command(&["loop"])?));
        }
        let name = self.cursor.read_name()?;
        self.cursor.expect("in")?;
        let is_reverse = self.cursor.eat("reverse");
        let from = self.read_expression(&[".."])?;
        self.cursor.expect("..")?;
        let (to, step) = (
            self.read_expression(&["by", "loop"])?,
            self.read_expression_after(&["by"], &["loop"])?,
        );
        let variable = self.declare_typed(&name, SqlType::Int4)?;
        self.program.variables[variable].label = label.cloned();
        Ok(LoopSource::Range { variable, from, to, step, is_reverse })
    }

    fn read_loop(&mut self, word: &str, label: Option<String>) -> SqlResult<StatementKind> {
        let (scope, mut preparation) = (self.scope, Vec::new());
        let source = match word {
            "loop" => LoopSource::While(None),
            "while" => LoopSource::While(Some(self.read_expression(&["loop"])?)),
            "for" => match self.read_cursor_loop(&mut preparation)? {
                Some(source) => source,
                None => self.read_for(label.as_ref())?,
            },
            _ => {
                let target = self.read_target()?;
                let is_sliced = self.cursor.eat("slice 1");
                if !self.cursor.eat("in array") {
                    refuse!(
                        "this form of FOREACH",
                        "Write FOREACH variable [SLICE 1] IN ARRAY value."
                    );
                }
                LoopSource::Elements(target, self.read_expression(&["loop"])?, is_sliced)
            }
        };
        if word != "loop" {
            self.cursor.expect("loop")?;
        }
        self.enclosing.push((label.clone(), true));
        let body = self.read_statements()?;
        self.read_end("end loop", label.as_ref())?;
        self.enclosing.pop();
        self.scope = scope;
        Ok(self.prepend(preparation, StatementKind::Loop { label, source, body }))
    }

    fn read_exit(&mut self, is_continue: bool) -> SqlResult<StatementKind> {
        let has_label = !self.cursor.is_at(";") && !self.cursor.is_at("when");
        let label = has_label.then(|| self.cursor.read_name()).transpose()?;
        let is_target = |(name, is_loop): &(Option<String>, bool)| {
            if has_label { *name == label && (*is_loop || !is_continue) } else { *is_loop }
        };
        if !self.enclosing.iter().any(is_target) {
            bail!("42601", "EXIT or CONTINUE has no matching loop or label");
        }
        Ok(StatementKind::Exit {
            label,
            is_continue,
            condition: self.read_expression_after(&["when"], &[])?,
        })
    }

    fn read_return(&mut self) -> SqlResult<StatementKind> {
        let form = self.cursor.eat_any(&["next", "query"]);
        if form.is_some() && !self.rules.returns_set {
            bail!("42804", "cannot use RETURN NEXT or RETURN QUERY in a non-SETOF function");
        }
        if form == Some("query") {
            return self.read_command(&[]).map(StatementKind::ReturnQuery);
        }
        let needs_value = self.rules.has_value && (form.is_some() || !self.rules.returns_set);
        if !needs_value && !self.cursor.is_at(";") {
            bail!("42804", "RETURN cannot have a parameter in this function");
        }
        let value = needs_value.then(|| self.read_expression(&[])).transpose()?;
        Ok(if form.is_some() {
            StatementKind::ReturnNext(value)
        } else {
            StatementKind::Return(value)
        })
    }

    fn read_raise(&mut self) -> SqlResult<RaiseSyntax> {
        let level =
            self.cursor.eat_any(&["exception", "warning", "notice", "info", "log", "debug"]);
        let mut raise = RaiseSyntax {
            level: level.filter(|level| *level != "exception"),
            ..Default::default()
        };
        if let Some(format) = self.cursor.eat_string() {
            let (mut part, mut characters) = (String::new(), format.chars().peekable());
            while let Some(character) = characters.next() {
                if character == '%' && characters.next_if_eq(&'%').is_none() {
                    raise.format.push(std::mem::take(&mut part));
                } else {
                    part.push(character);
                }
            }
            raise.format.push(part);
            while let Some(argument) = self.read_expression_after(&[","], &[",", "using"])? {
                raise.arguments.push(argument);
            }
            if raise.arguments.len() + 1 != raise.format.len() {
                bail!("42601", "RAISE needs one parameter for each % in its format");
            }
        } else if !self.cursor.is_at("using") {
            let name = self.cursor.peek().to_string().to_lowercase();
            let code = read_condition(&mut self.cursor)?;
            raise.format.push(if name == "sqlstate" { code.clone() } else { name });
            raise.code = Some(code);
        }
        while self.cursor.eat(if raise.options.is_empty() { "using" } else { "," }) {
            let options = [
                "errcode",
                "message",
                "detail",
                "hint",
                "constraint",
                "column",
                "table",
                "schema",
                "datatype",
            ];
            let Some(option) = self.cursor.eat_any(&options) else {
                return Err(self.cursor.reject("an option of RAISE"));
            };
            let value = self.read_expression_after(&["=", ":="], &[","])?;
            raise.options.push((option, value.ok_or_else(|| self.cursor.reject("="))?));
        }
        Ok(raise)
    }

    fn read_diagnostics(&mut self) -> SqlResult<StatementKind> {
        let known: &[_] = if self.cursor.eat_any(&["stacked", "current"]) == Some("stacked") {
            &[
                "returned_sqlstate",
                "message_text",
                "pg_exception_detail",
                "pg_exception_hint",
                "pg_exception_context",
                "constraint_name",
            ]
        } else {
            &["row_count", "pg_context"]
        };
        let mut items = Vec::new();
        self.cursor.expect("diagnostics")?;
        while items.is_empty() || self.cursor.eat(",") {
            let target = self.read_target()?;
            let Some(item) =
                self.cursor.eat_any(&["=", ":="]).and_then(|_| self.cursor.eat_any(known))
            else {
                refuse!("this diagnostics item", &format!("Use {}.", known.join(", ")));
            };
            items.push((target, item));
        }
        Ok(StatementKind::Diagnostics(items))
    }
}

fn read_condition(cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
    let condition =
        if cursor.eat("sqlstate") { cursor.read_string()? } else { cursor.read_name()? };
    find_sqlstate(&condition).map(str::to_owned)
}

/// Turns the dots of `1..n` into one token. The SQL tokenizer attaches them to the numbers.
pub(crate) fn separate_ranges(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let mut result: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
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
