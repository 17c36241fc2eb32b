//! `DO` blocks of definitions, with which migration tools make statements repeatable.

use aerodb_sql::{SqlError, SqlResult};

use super::cursor::{StatementCursor, refuse};
use super::reader::DefinitionReader;
use super::script::{START, advance_position, shift_error};
use crate::definitions::tokens::{TokenCursor, tokenize};

/// The exception names that a block can ignore.
const CONDITIONS: [(&str, &str); 9] = [
    ("duplicate_column", "42701"),
    ("duplicate_function", "42723"),
    ("duplicate_object", "42710"),
    ("duplicate_schema", "42P06"),
    ("duplicate_table", "42P07"),
    ("undefined_column", "42703"),
    ("undefined_function", "42883"),
    ("undefined_object", "42704"),
    ("undefined_table", "42P01"),
];
/// The start of a statement that creates an object, with the catalogs that list such objects.
const CATALOGS: [(&str, &[&str]); 9] = [
    ("create type", &["pg_type"]),
    ("create domain", &["pg_type"]),
    ("create function", &["pg_proc"]),
    ("create or replace function", &["pg_proc"]),
    ("create trigger", &["pg_trigger"]),
    ("create policy", &["pg_policies", "pg_policy"]),
    ("create index", &["pg_indexes", "pg_class"]),
    ("create unique index", &["pg_indexes", "pg_class"]),
    ("create table", &["pg_tables", "pg_class"]),
];
/// Words that would make a catalog query more than a lookup by name.
const COMPLEX_WORDS: [&str; 6] = ["or", "not", "like", "in", "<", "!"];

/// A statement of a block, and its offset in the body.
type BlockStatement<'t> = (usize, &'t str);

/// One statement, or those of an `IF NOT EXISTS`.
struct BlockStep<'t> {
    /// The statements are skipped if the object that the first one creates exists.
    is_conditional: bool,
    statements: Vec<BlockStatement<'t>>,
}

impl DefinitionReader {
    /// Applies `BEGIN definitions [EXCEPTION WHEN conditions THEN NULL;] END`.
    pub(super) fn apply_block(&mut self, body: &str) -> SqlResult<()> {
        let tokens = tokenize(body);
        let mut cursor = StatementCursor::new(body, &tokens);
        cursor.expect("begin")?;
        let (mut steps, mut ignored) = (Vec::new(), Vec::new());
        while !cursor.is_at("end") && !cursor.is_at("exception") {
            steps.push(read_step(&mut cursor)?);
        }
        cursor.eat("exception");
        while cursor.eat_any(&["when", "or"]).is_some() {
            let advice = "Ignore duplicate_* or undefined_* conditions with THEN NULL.";
            let condition = CONDITIONS.iter().find(|(name, _)| cursor.eat(name));
            ignored.push(condition.ok_or_else(|| cursor.refuse_next(advice))?.1);
            if !cursor.is_at("or") && !cursor.eat("then null ;") {
                return Err(cursor.refuse_next(advice));
            }
        }
        cursor.expect("end")?;
        cursor.eat(";");
        cursor.expect_end()?;
        self.collect_routines();
        self.spend(self.measure_model())?;
        let saved = self.model.clone();
        match steps.iter().try_for_each(|step| self.apply_step(body, step)) {
            Err(error) if ignored.contains(&error.code.as_str()) => {
                (self.model, self.has_new_routines, self.is_stale) = (saved, false, true);
                self.fail_unless(true, error)
            }
            result => result,
        }
    }

    fn apply_step(&mut self, body: &str, step: &BlockStep<'_>) -> SqlResult<()> {
        for (position, (offset, statement)) in step.statements.iter().enumerate() {
            let is_probe = step.is_conditional && position == 0;
            let result = if is_probe {
                self.apply_plain(&remove_replacement(statement))
            } else {
                self.apply_plain(statement)
            };
            match result {
                Ok(()) => {}
                Err(error) if is_probe && is_duplicate(&error) => {
                    return self.fail_unless(true, error);
                }
                Err(error) => {
                    return Err(shift_error(error, advance_position(START, &body[..*offset])));
                }
            }
        }
        Ok(())
    }
}

fn read_statement<'t>(cursor: &mut StatementCursor<'t>) -> SqlResult<BlockStatement<'t>> {
    let statement = (cursor.offset(), cursor.take_until(&[";"]));
    cursor.expect(";").map(|()| statement)
}

fn read_step<'t>(cursor: &mut StatementCursor<'t>) -> SqlResult<BlockStep<'t>> {
    let start = *cursor;
    if !cursor.eat("if not exists") {
        return Ok(BlockStep { is_conditional: false, statements: vec![read_statement(cursor)?] });
    }
    let condition = cursor.take_group()?;
    cursor.expect("then")?;
    if !is_lookup_of(condition, *cursor) {
        let alternative = "Use CREATE ... IF NOT EXISTS, or EXCEPTION WHEN duplicate_object.";
        let what = "a condition that does not look up the object that it creates by name";
        return Err(start.locate(refuse(what, alternative)));
    }
    let mut statements = Vec::new();
    while !cursor.eat("end if ;") {
        // They would be skipped together with the branch.
        if ["else", "elsif", "elseif", "if"].iter().any(|word| cursor.is_at(word)) {
            return Err(cursor.refuse_next("Use one IF NOT EXISTS for each object."));
        }
        statements.push(read_statement(cursor)?);
    }
    Ok(BlockStep { is_conditional: true, statements })
}

/// Whether `condition` only searches PostgreSQL's catalog for the object that `statement` creates.
fn is_lookup_of(condition: &str, mut statement: StatementCursor<'_>) -> bool {
    let Some((_, catalogs)) = CATALOGS.iter().find(|(start, _)| statement.eat(start)) else {
        return false;
    };
    let Ok((_, name)) = statement.read_key() else { return false };
    let tokens = tokenize(condition);
    let query = TokenCursor(&tokens);
    catalogs.iter().any(|catalog| query.contains(catalog))
        && query.literals().any(|literal| literal == name)
        && !COMPLEX_WORDS.iter().any(|word| query.contains(word))
}

/// Replaces `OR REPLACE` with spaces, so that an existing function is reported and not replaced.
fn remove_replacement(statement: &str) -> String {
    let (tokens, mut text) = (tokenize(statement), statement.to_owned());
    if TokenCursor(&tokens).starts_with("create or replace") {
        let range = tokens[1].offset..tokens[2].end;
        text.replace_range(range.clone(), &" ".repeat(range.len()));
    }
    text
}

fn is_duplicate(error: &SqlError) -> bool {
    matches!(error.code.as_str(), "42710" | "42723" | "42P07")
}
