//! `DO` blocks of definitions: nested blocks, conditions on the catalog, and exception handlers,
//! which migrations use to make statements repeatable.

use aerodb_sql::SqlResult;

use super::cursor::{StatementCursor, exceed};
use super::reader::{CONDITIONS, DefinitionReader};
use super::script::{START, advance_position, shift_error};
use crate::definitions::tokens::tokenize;

/// The nesting of blocks and conditions.
const BLOCK_DEPTH_MAX: usize = 16;
const ALTERNATIVE: &str = "A block with definitions can have IF, RAISE NOTICE, RETURN and handlers \
                           for duplicate_* and undefined_* errors. Move the rest out of it.";

enum BlockStatement<'t> {
    /// A definition and its offset.
    Definition(usize, &'t str),
    Notice(String),
    Return,
    /// Branches with the offsets of their conditions. That of `ELSE` is `true`.
    Choice(Vec<(usize, &'t str, Vec<BlockStatement<'t>>)>),
    /// Statements, and the SQLSTATEs and statements of their handlers.
    Block(Vec<BlockStatement<'t>>, Vec<(Vec<&'static str>, Vec<BlockStatement<'t>>)>),
}

fn read_block<'t>(cursor: &mut StatementCursor<'t>, depth: usize) -> SqlResult<BlockStatement<'t>> {
    if !cursor.eat("begin") {
        return Err(cursor.refuse_next(ALTERNATIVE));
    }
    let (statements, mut handlers) = (read_statements(cursor, depth)?, Vec::new());
    cursor.eat("exception");
    while cursor.is_at("when") {
        let mut codes = Vec::new();
        while cursor.eat(if codes.is_empty() { "when" } else { "or" }) {
            let condition = CONDITIONS.iter().find(|(name, _)| cursor.eat(name));
            codes.push(condition.ok_or_else(|| cursor.refuse_next(ALTERNATIVE))?.1);
        }
        cursor.expect("then")?;
        handlers.push((codes, read_statements(cursor, depth)?));
    }
    cursor.expect("end")?;
    Ok(BlockStatement::Block(statements, handlers))
}

fn read_statements<'t>(
    cursor: &mut StatementCursor<'t>,
    depth: usize,
) -> SqlResult<Vec<BlockStatement<'t>>> {
    if depth > BLOCK_DEPTH_MAX {
        return Err(exceed("block_depth_max", BLOCK_DEPTH_MAX));
    }
    let mut statements = Vec::new();
    while !["end", "exception", "when", "elsif", "else"].iter().any(|it| cursor.is_at(it)) {
        if cursor.is_at("begin") {
            statements.push(read_block(cursor, depth + 1)?);
        } else if cursor.is_at("if") {
            let mut branches = Vec::new();
            while cursor.eat(if branches.is_empty() { "if" } else { "elsif" }) {
                let (offset, condition) = (cursor.offset(), cursor.take_until(&["then"]));
                cursor.expect("then")?;
                branches.push((offset, condition, read_statements(cursor, depth + 1)?));
            }
            if cursor.eat("else") {
                branches.push((cursor.offset(), "true", read_statements(cursor, depth + 1)?));
            }
            cursor.expect("end if")?;
            statements.push(BlockStatement::Choice(branches));
        } else if cursor.eat_any(&["raise notice", "raise warning", "raise info"]).is_some() {
            statements.push(BlockStatement::Notice(cursor.take_until(&[";"]).to_owned()));
        } else if cursor.eat("return") {
            statements.push(BlockStatement::Return);
        } else if ["create", "alter", "drop", "grant", "revoke", "comment on", "notify", "set"]
            .iter()
            .any(|verb| cursor.is_at(verb))
        {
            statements.push(BlockStatement::Definition(cursor.offset(), cursor.take_until(&[";"])));
        } else if !cursor.eat("null") {
            return Err(cursor.refuse_next(ALTERNATIVE));
        }
        cursor.expect(";")?;
    }
    Ok(statements)
}

impl DefinitionReader {
    /// Applies the body of a `DO` block.
    pub(super) fn apply_block(&mut self, body: &str) -> SqlResult<()> {
        let tokens = tokenize(body);
        let mut cursor = StatementCursor::new(body, &tokens);
        let block = read_block(&mut cursor, 0)?;
        cursor.eat(";");
        cursor.expect_end()?;
        self.run_statements(body, &[block]).map(drop)
    }

    /// Returns whether a `RETURN` ended the statements.
    fn run_statements(&mut self, body: &str, all: &[BlockStatement<'_>]) -> SqlResult<bool> {
        for statement in all {
            if self.run_statement(body, statement)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn run_statement(&mut self, body: &str, statement: &BlockStatement<'_>) -> SqlResult<bool> {
        let locate =
            |error, offset: usize| shift_error(error, advance_position(START, &body[..offset]));
        match statement {
            BlockStatement::Definition(offset, text) => {
                self.apply_plain(text).map_err(|error| locate(error, *offset))?;
            }
            BlockStatement::Notice(message) => self.notify("notice", message.clone()),
            BlockStatement::Return => return Ok(true),
            BlockStatement::Choice(branches) => {
                for (offset, condition, statements) in branches {
                    if self.evaluate_condition(condition).map_err(|it| locate(it, *offset))? {
                        return self.run_statements(body, statements);
                    }
                }
            }
            BlockStatement::Block(statements, handlers) => {
                self.collect_routines();
                self.spend(self.measure_model())?;
                let saved = self.model.clone();
                let error = match self.run_statements(body, statements) {
                    Ok(has_returned) => return Ok(has_returned),
                    Err(error) => error,
                };
                let handler = handlers.iter().find(|it| it.0.contains(&error.code.as_str()));
                let Some((_, statements)) = handler else { return Err(error) };
                (self.model, self.has_new_routines, self.is_stale) = (saved, false, true);
                self.fail_unless(true, error)?;
                return self.run_statements(body, statements);
            }
        }
        Ok(false)
    }
}
