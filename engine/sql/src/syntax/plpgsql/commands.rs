//! Parses the SQL commands in a PL/pgSQL body: queries and writes with `INTO`, `EXECUTE` and
//! `SET LOCAL`.

use super::{ADMINISTRATIVE_VERBS, ProgramParser, read_variable_path};
use crate::base::SqlResult;
use crate::syntax::commands::settings::SettingSyntax;
use crate::syntax::program::*;
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::{TokenCursor, is_token, tokenize};

/// The SQL of the statement at `start`, if it is a query, a write or a definition.
pub(super) fn describe_sql(
    kind: &StatementKind,
    mut start: TokenCursor<'_>,
) -> Option<StatementSql> {
    if !matches!(
        kind,
        StatementKind::Query { query: RowCommand::Static(_), .. }
            | StatementKind::Call(_)
            | StatementKind::Utility(_)
            | StatementKind::Refused(_)
            | StatementKind::Table(_)
    ) {
        return None;
    }
    let (prefix, activity) = if start.eat("perform") {
        ("SELECT ", "PERFORM")
    } else if start.is_at("call") {
        ("", "CALL")
    } else {
        ("", "SQL statement")
    };
    let source = format!("{prefix}{}", write_tokens(start.take_until(&[])));
    Some(StatementSql { source: source.into(), activity })
}

/// The starts of the statements that create a temporary relation.
const TEMPORARY_CREATIONS: [&str; 6] = [
    "create temp table",
    "create temporary table",
    "create temp view",
    "create temporary view",
    "create or replace temp view",
    "create or replace temporary view",
];

impl ProgramParser<'_> {
    /// Reads a SQL statement, and extracts its `INTO variables` clause, which can be anywhere in
    /// it.
    pub(super) fn read_sql(&mut self) -> SqlResult<StatementKind> {
        if self.cursor.is_at("call") {
            return self.read_call();
        }
        if ["lock", "refresh", "notify", "set constraints"].iter().any(|it| self.cursor.is_at(it)) {
            return self.read_query(&[]).map(StatementKind::Utility);
        }
        let (mut tokens, mut into, mut is_strict) = (Vec::new(), Vec::new(), false);
        loop {
            tokens.extend_from_slice(self.cursor.take_until(&["into"]));
            if !self.cursor.is_at("into") {
                break;
            }
            // The `INTO` of `INSERT INTO` or `MERGE INTO`, or a second `INTO`, stays in the
            // statement.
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
            discards_rows: false,
        })
    }

    fn read_call(&mut self) -> SqlResult<StatementKind> {
        let mut cursor = self.cursor.clone();
        let query = self.read_query(&[])?;
        cursor.advance();
        let name = cursor.read_qualified()?;
        let arguments = cursor.read_group(|cursor| {
            Ok(self.describe_argument(TokenCursor::new(cursor.take_until(&[",", ")"]))))
        })?;
        Ok(StatementKind::Call(Box::new(ProcedureCall { query, name, arguments })))
    }

    fn describe_argument(&self, mut cursor: TokenCursor<'_>) -> CallArgument {
        let mut ahead = cursor.clone();
        let mut name = None;
        if let Ok(parameter) = ahead.read_name()
            && ahead.eat_any(&["=>", ":="]).is_some()
        {
            name = Some(parameter);
            cursor = ahead;
        }
        let mut variable = None;
        if let Ok(path) = read_variable_path(&mut cursor)
            && cursor.is_done()
            && let Some((slot, fields @ ([] | [_]))) = self.program.resolve_path(self.scope, &path)
            && !self.program.variables[slot].is_constant
        {
            variable = Some(AssignTarget { field: fields.first().cloned(), ..slot.into() });
        }
        CallArgument { name, variable }
    }

    /// Reads a query, or `EXECUTE` with its parameters.
    pub(super) fn read_command(&mut self, stops: &[&str]) -> SqlResult<RowCommand> {
        if !self.cursor.eat("execute") {
            return self.read_query(stops).map(RowCommand::Static);
        }
        let source = self.read_dynamic_source(stops)?;
        Ok(RowCommand::Dynamic(source, self.read_using(stops)?))
    }

    /// Reads the string expression of `EXECUTE`. If it starts with a literal such as `'CREATE ..'`,
    /// records in the summary that the function contains a statement that will be refused.
    fn read_dynamic_source(&mut self, stops: &[&str]) -> SqlResult<QueryId> {
        let mut ahead = self.cursor.clone();
        ahead.eat("format (");
        // The literal can end inside a quoted string.
        let head = ahead.eat_string().and_then(|source| source.split(['\'', '"', '$']).next());
        let tokens = tokenize(head.unwrap_or_default()).unwrap_or_default();
        let mut statement = TokenCursor::new(&tokens);
        if statement.eat_any(&TEMPORARY_CREATIONS).is_some() {
            statement.eat("if not exists");
            self.program.summary.temporary_tables.extend(statement.read_name());
        } else if !statement.is_at("truncate") {
            self.program.summary.refused_verbs.extend(statement.eat_any(&ADMINISTRATIVE_VERBS));
        }
        self.program.summary.is_dynamic = true;
        self.record_feature(crate::syntax::facts::CodeFeature::DynamicSql);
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
    pub(super) fn read_execute(&mut self) -> SqlResult<StatementKind> {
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

    /// Skips `ANALYZE`, `NOTIFY pgrst` or the `SET` of a tuning setting, and returns whether it
    /// did. They have no effect: plans use no statistics, and there is no schema cache to reload.
    pub(super) fn skip_no_op_statement(&mut self) -> bool {
        let mut ahead = self.cursor.clone();
        let is_no_op = match ahead.eat_any(&["lock", "notify pgrst", "analyze", "set local", "set"])
        {
            Some("set local" | "set") => {
                ahead.read_list(".", TokenCursor::read_name).is_ok_and(|name| {
                    crate::syntax::commands::definitions::is_tuning_setting(&name.join("."))
                })
            }
            // In an outline, it must make a block neither a definition nor dependent on rows.
            Some("lock") => self.outline.is_some(),
            other => other.is_some(),
        };
        if is_no_op {
            self.cursor.take_until(&[]);
        }
        is_no_op
    }

    /// Reads `SET` of the role, the time zone or a custom setting as a call of `set_config`, or
    /// else any other SQL statement.
    pub(super) fn read_setting_or_sql(&mut self) -> SqlResult<StatementKind> {
        let setting = match SettingSyntax::eat_reset(&mut self.cursor) {
            Some(reset) => reset,
            None if SettingSyntax::is_next(&self.cursor) => SettingSyntax::read(&mut self.cursor)?,
            None => return self.read_sql(),
        };
        let name = &setting.name;
        if name == "search_path" {
            return self.set_search_path(setting.values);
        }
        if !name.contains('.') && name != "timezone" && name != "role" {
            refuse!(format!("SET {name}"), "Set only names with a prefix, such as app.mode.");
        }
        self.add_expression(&tokenize(&setting.write_call())?).map(StatementKind::Utility)
    }

    /// Applies `SET search_path`. A function resolves all its names with one path, so no query
    /// can precede it, except the initializers of variables.
    fn set_search_path(&mut self, path: Vec<String>) -> SqlResult<StatementKind> {
        let initial = self.program.variables.iter().filter(|it| it.initial.is_some()).count();
        if !self.is_function || self.depth > 1 || self.program.queries.len() > initial {
            refuse!("SET LOCAL search_path here", "Put it first in a function, or in its options.");
        }
        if path.is_empty() {
            refuse!("SET LOCAL search_path TO DEFAULT", "List the schemas.");
        }
        self.program.search_path = Some(path);
        Ok(StatementKind::Block(Box::default()))
    }
}
