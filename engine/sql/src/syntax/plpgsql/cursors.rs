//! Parses PL/pgSQL cursors: declarations, `OPEN`, `FETCH` and cursor loops. Cursors move only
//! forward, and do not outlive their function.
//!
//! `self.cursor` is unrelated: it is the parser's position in the tokens.

use std::ops::Range;

use super::ProgramParser;
use crate::syntax::program::*;
use crate::{SqlResult, SqlType};

/// A cursor that was declared with its query.
#[derive(Clone)]
pub(super) struct BoundCursor {
    variable: usize,
    parameters: Range<usize>,
    query: QueryId,
}

impl ProgramParser<'_> {
    pub(super) fn read_cursor_declaration(&mut self, name: &str) -> SqlResult<()> {
        let (scope, first) = (self.scope, self.program.variables.len());
        if self.cursor.is_at("(") {
            let parameters = self.cursor.read_group(|it| Ok((it.read_name()?, it.read_type()?)))?;
            for (name, declared) in parameters {
                self.declare(VariableSyntax {
                    name,
                    declared: Some(declared),
                    ..Default::default()
                })?;
            }
        }
        self.cursor.eat_any(&["for", "is"]).ok_or_else(|| self.cursor.reject("FOR"))?;
        let query = self.read_query(&[])?;
        self.scope = scope;
        let variable = self.declare_typed(name, SqlType::Text)?;
        self.cursors.push(BoundCursor { variable, parameters: first..variable, query });
        self.cursor.expect(";")
    }

    pub(super) fn read_cursor_name(&mut self) -> SqlResult<usize> {
        let name = self.cursor.read_name()?;
        let variable = self.program.find_variable(self.scope, None, &name);
        variable.ok_or_else(|| error!("42601", "\"{name}\" is not a known variable"))
    }

    fn find_cursor(&self, variable: usize) -> Option<BoundCursor> {
        self.cursors.iter().find(|cursor| cursor.variable == variable).cloned()
    }

    /// Reads a cursor's arguments as assignments to its parameters.
    fn read_cursor_arguments(&mut self, cursor: &BoundCursor) -> SqlResult<StatementList> {
        let (position, mut assignments) = (self.cursor.position(), Vec::new());
        for parameter in cursor.parameters.clone() {
            self.cursor.expect(if assignments.is_empty() { "(" } else { "," })?;
            let kind = StatementKind::Assign(parameter.into(), self.read_expression(&[",", ")"])?);
            assignments.push(ProgramStatement { kind, position });
        }
        if !assignments.is_empty() {
            self.cursor.expect(")")?;
        }
        Ok(assignments)
    }

    /// Builds a statement that runs `body` and then `kind`.
    pub(super) fn prepend(&self, mut body: StatementList, kind: StatementKind) -> StatementKind {
        let Some(position) = body.first().map(|first| first.position) else { return kind };
        body.push(ProgramStatement { kind, position });
        StatementKind::Block(Box::new(BlockSyntax { body, ..Default::default() }))
    }

    /// Reads `row IN cursor (arguments)`, if that follows.
    pub(super) fn read_cursor_loop(
        &mut self,
        arguments: &mut StatementList,
    ) -> SqlResult<Option<LoopSource>> {
        let start = self.cursor.clone();
        let row = self.cursor.read_name()?;
        let variable = self.cursor.eat("in").then(|| self.read_cursor_name().ok()).flatten();
        let Some(cursor) = variable.and_then(|variable| self.find_cursor(variable)) else {
            self.cursor = start;
            return Ok(None);
        };
        *arguments = self.read_cursor_arguments(&cursor)?;
        let row = self.declare_typed(&row, SqlType::Record)?;
        Ok(Some(LoopSource::Rows(vec![row.into()], RowCommand::Static(cursor.query))))
    }

    pub(super) fn read_open(&mut self) -> SqlResult<StatementKind> {
        let variable = self.read_cursor_name()?;
        if let Some(cursor) = self.find_cursor(variable) {
            let arguments = self.read_cursor_arguments(&cursor)?;
            let open = StatementKind::Open(variable, RowCommand::Static(cursor.query));
            return Ok(self.prepend(arguments, open));
        }
        self.cursor.eat_any(&["scroll", "no scroll"]);
        self.cursor.expect("for")?;
        Ok(StatementKind::Open(variable, self.read_command(&[])?))
    }

    pub(super) fn read_fetch(&mut self) -> SqlResult<StatementKind> {
        self.cursor.eat_any(&["next from", "next in", "forward from", "from", "in"]);
        let mut ahead = self.cursor.clone();
        if ahead.read_name().is_err() || !ahead.is_at("into") {
            refuse!("this direction of FETCH", "Use FETCH NEXT.");
        }
        let variable = self.read_cursor_name()?;
        self.cursor.expect("into")?;
        Ok(StatementKind::Fetch(variable, self.read_targets()?))
    }
}
