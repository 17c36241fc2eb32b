//! Parses PL/pgSQL cursors: declarations, `OPEN`, `FETCH`, `MOVE` and cursor loops. Cursors do
//! not outlive their function.
//!
//! `self.cursor` is unrelated: it is the parser's position in the tokens.

use std::ops::Range;

use super::ProgramParser;
use crate::base::{SqlResult, sqlstate};
use crate::syntax::program::*;
use crate::value::SqlType;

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
        variable.ok_or_else(|| error!(sqlstate::SYNTAX_ERROR, "\"{name}\" is not a known variable"))
    }

    fn find_cursor(&self, variable: usize) -> Option<BoundCursor> {
        self.cursors.iter().find(|cursor| cursor.variable == variable).cloned()
    }

    /// Reads a cursor's arguments as assignments to its parameters.
    fn read_cursor_arguments(&mut self, cursor: &BoundCursor) -> SqlResult<StatementList> {
        let (position, mut assignments) = (self.cursor.position(), Vec::new());
        let mut assigned = Vec::new();
        for positional in cursor.parameters.clone() {
            self.cursor.expect(if assignments.is_empty() { "(" } else { "," })?;
            let parameter = self.read_argument_name(cursor)?.unwrap_or(positional);
            if assigned.contains(&parameter) {
                bail!(
                    sqlstate::SYNTAX_ERROR,
                    "a parameter of the cursor is specified more than once"
                );
            }
            assigned.push(parameter);
            let kind = StatementKind::Assign(parameter.into(), self.read_expression(&[",", ")"])?);
            assignments.push(ProgramStatement { kind, position, sql: None });
        }
        if !assignments.is_empty() {
            self.cursor.expect(")")?;
        }
        Ok(assignments)
    }

    /// Reads `name :=`, if that is next, and returns the parameter's variable.
    fn read_argument_name(&mut self, cursor: &BoundCursor) -> SqlResult<Option<usize>> {
        let mut ahead = self.cursor.clone();
        let Ok(name) = ahead.read_name() else { return Ok(None) };
        if ahead.eat_any(&[":=", "=>"]).is_none() {
            return Ok(None);
        }
        self.cursor = ahead;
        match cursor.parameters.clone().find(|slot| self.program.variables[*slot].name == name) {
            None => bail!(sqlstate::SYNTAX_ERROR, "the cursor has no argument named \"{name}\""),
            found => Ok(found),
        }
    }

    /// Builds a statement that runs `body` and then `kind`.
    pub(super) fn prepend(&self, mut body: StatementList, kind: StatementKind) -> StatementKind {
        let Some(position) = body.first().map(|first| first.position) else { return kind };
        body.push(ProgramStatement { kind, position, sql: None });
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
        Ok(Some(LoopSource::Cursor(vec![row.into()], RowCommand::Static(cursor.query))))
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
        let fetch = self.read_motion()?;
        let is_stepwise = matches!(fetch.motion, CursorMotion::Forward | CursorMotion::Backward);
        if is_stepwise && !matches!(fetch.count, MotionCount::Fixed(1)) {
            bail!(sqlstate::FEATURE_NOT_SUPPORTED, "FETCH statement cannot return multiple rows");
        }
        self.cursor.expect("into")?;
        Ok(StatementKind::Fetch(FetchSyntax { targets: self.read_targets()?, ..fetch }))
    }

    /// Whether `[FROM] cursor` is next, as opposed to a direction or a count.
    fn is_at_moved_cursor(&self) -> bool {
        let mut ahead = self.cursor.clone();
        ahead.eat_any(&["from", "in"]).is_some()
            || (ahead.read_name().is_ok() && ahead.eat_any(&["into", ";"]).is_some())
    }

    /// Reads the direction and the cursor of `FETCH` or `MOVE`.
    pub(super) fn read_motion(&mut self) -> SqlResult<FetchSyntax> {
        let directions =
            ["next", "prior", "first", "last", "absolute", "relative", "forward", "backward"];
        let direction =
            if self.is_at_moved_cursor() { None } else { self.cursor.eat_any(&directions) };
        let motion = match direction {
            Some("first" | "last" | "absolute") => CursorMotion::Absolute,
            Some("relative") => CursorMotion::Relative,
            Some("prior" | "backward") => CursorMotion::Backward,
            _ => CursorMotion::Forward,
        };
        let count = if self.is_at_moved_cursor() {
            MotionCount::Fixed(if direction == Some("last") { -1 } else { 1 })
        } else if self.cursor.eat("all") {
            MotionCount::Fixed(i32::MAX.into())
        } else {
            MotionCount::Computed(self.read_expression(&["from", "in"])?)
        };
        self.cursor.eat_any(&["from", "in"]);
        Ok(FetchSyntax { cursor: self.read_cursor_name()?, motion, count, targets: Vec::new() })
    }
}
