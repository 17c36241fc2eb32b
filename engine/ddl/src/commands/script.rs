//! Splits a script into statements and classifies them.

use aerodb_sql::{
    CodeFeature, SourcePosition, SqlError, SqlResult, StatementOutline, parse_string_literal,
    split_script,
};

use super::table_copies::{creates_temporary_object, expand_table};
use crate::syntax::cursor::{START, StatementCursor, advance_position, refuse};
use crate::syntax::restarts::SequenceRestart;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::system_catalog::uses_catalog;

/// The words that may appear in `BEGIN`. Every transaction is serializable and can write, which
/// satisfies any combination of them.
const CONTROL_WORDS: &str = "begin start transaction work isolation level serializable repeatable \
                             read committed uncommitted write not deferrable ,";

/// What runs a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementKind {
    /// DDL, a session setting, or a `DO` block that has DDL or reads the catalog.
    Definition,
    /// Any other statement, which the interpreter runs or refuses.
    Data,
    /// `BEGIN` or `START TRANSACTION`.
    Begin,
    /// `COMMIT` or `END`.
    Commit,
    /// `ROLLBACK` or `ABORT`.
    Rollback,
}

/// One statement of a script.
#[derive(Clone, Debug)]
pub struct ScriptStatement<'s> {
    /// Its source, without the semicolon.
    pub text: &'s str,
    /// Where it starts in the script.
    pub position: SourcePosition,
    /// What runs it.
    pub kind: StatementKind,
    /// PostgreSQL's command tag, such as `CREATE TABLE`.
    pub command: String,
}

impl ScriptStatement<'_> {
    /// Converts the position of an error in this statement to a position in the script.
    pub fn locate_error(&self, error: SqlError) -> SqlError {
        shift_error(error, self.position)
    }

    /// Its byte offset in `script`, of which its text must be a slice.
    pub(crate) fn offset_in(&self, script: &str) -> usize {
        self.text.as_ptr().addr() - script.as_ptr().addr()
    }

    /// Whether it is `LOCK`, or a `DO` block that contains or executes one.
    pub fn locks_tables(&self) -> bool {
        if self.command != "DO" {
            return self.command == "LOCK";
        }
        let Some(body) = find_block_body(self.text) else { return false };
        let separators = [";", "begin", "then", "else", "loop"];
        let tokens = tokenize(&body.code);
        let executes_lock = TokenCursor(&tokens)
            .literals()
            .any(|text| TokenCursor(&tokenize(text)).starts_with("lock table"));
        executes_lock
            || tokens
                .windows(2)
                .any(|pair| pair[1].is("lock") && separators.iter().any(|it| pair[0].is(it)))
    }

    /// Whether it sets the time zone, which can only be UTC outside a session.
    pub fn sets_utc(&self) -> bool {
        if self.command != "SET" {
            return false;
        }
        let tokens = tokenize(self.text);
        let mut cursor = TokenCursor(&tokens);
        cursor.eat_any(&["set local", "set session", "set"]);
        cursor.eat_any(&["timezone", "time zone"])
            && cursor.0.iter().all(|token| !token.is("default") && !token.is("local"))
    }

    /// Whether it renames the label of an enum, which rewrites the rows that contain it.
    pub fn renames_label(&self) -> bool {
        self.command == "ALTER TYPE" && super::type_changes::LabelRename::read(self.text).is_some()
    }

    /// Whether it is `CREATE INDEX CONCURRENTLY`.
    pub fn builds_concurrently(&self) -> bool {
        let heads = ["create index concurrently", "create unique index concurrently"];
        self.command == "CREATE INDEX" && TokenCursor(&tokenize(self.text)).eat_any(&heads)
    }

    pub(crate) fn sets_constraints(&self) -> bool {
        self.command == "SET" && TokenCursor(&tokenize(self.text)).eat("set constraints")
    }

    /// Whether it is `TRUNCATE` or the restart of a sequence, which the planner turns into writes.
    pub fn is_planned_write(&self) -> bool {
        self.kind == StatementKind::Data
            && matches!(&*self.command, "TRUNCATE" | "ALTER SEQUENCE" | "ALTER TABLE")
    }

    /// Whether it is `CREATE TABLE AS` for a permanent table, and inserts the rows of its query.
    pub fn copies_rows(&self) -> bool {
        // `SELECT ... INTO` is rewritten to this statement, but keeps its command tag.
        self.kind == StatementKind::Definition
            && matches!(&*self.command, "CREATE TABLE" | "SELECT")
            && !creates_temporary_object(self.text)
            && expand_table(self.text, &mut Default::default()).is_some()
            && !StatementCursor::new(self.text, &tokenize(self.text)).ends_with("with no data")
    }

    /// Refuses a `BEGIN` with an option that would not be enforced, such as `READ ONLY`.
    pub(crate) fn check_transaction_options(&self) -> SqlResult<()> {
        let is_plain = |text: &str| {
            tokenize(text).iter().all(|token| CONTROL_WORDS.split(' ').any(|word| token.is(word)))
        };
        if self.kind != StatementKind::Begin || is_plain(self.text) {
            return Ok(());
        }
        let alternative =
            "Omit it. Transactions are serializable; to forbid writes, use read_only.";
        Err(self.locate_error(refuse("this transaction option", alternative)))
    }
}

/// Converts the position of an error in a fragment that starts at `origin`.
pub(super) fn shift_error(mut error: SqlError, origin: SourcePosition) -> SqlError {
    let inner = error.position.unwrap_or(START);
    let indent = if inner.line <= 1 { origin.column.saturating_sub(1) } else { 0 };
    let line = origin.line + inner.line.saturating_sub(1);
    error.position = Some(SourcePosition { line, column: inner.column + indent });
    error
}

/// The statements of a script.
pub fn classify_script(script: &str) -> SqlResult<Vec<ScriptStatement<'_>>> {
    let mut offset = 0;
    let mut position = START;
    let statements = split_script(script)?.into_iter().map(|text| {
        // Each statement is a slice of `script`, so its address gives its offset.
        let start = text.as_ptr().addr() - script.as_ptr().addr();
        position = advance_position(position, &script[offset..start]);
        offset = start;
        let (kind, command) = classify_statement(text);
        ScriptStatement { text, position, kind, command: command.to_uppercase() }
    });
    Ok(classify_constraint_modes(statements.collect()))
}

/// Makes `SET CONSTRAINTS` a data statement if it is next to one. Between definitions, it has
/// nothing to defer, and stays a definition without effect.
pub(crate) fn classify_constraint_modes(
    mut statements: Vec<ScriptStatement<'_>>,
) -> Vec<ScriptStatement<'_>> {
    for at in (0..statements.len()).rev() {
        let mut neighbors = statements.iter().take(at + 2).skip(at.saturating_sub(1));
        if statements[at].sets_constraints() && neighbors.any(|it| it.kind == StatementKind::Data) {
            statements[at].kind = StatementKind::Data;
        }
    }
    statements
}

/// The definition and the data statement that stand for a statement which does both.
pub fn split_mixed_statement(text: &str) -> Option<[String; 2]> {
    super::materialized_views::split_creation(text)
        .or_else(|| super::queues::split_queue_call(text))
}

/// The kind of a statement, and its command tag in lowercase.
pub(crate) fn classify_statement(text: &str) -> (StatementKind, String) {
    use StatementKind::{Begin, Commit, Data, Definition, Rollback};
    let tokens = tokenize(text);
    let mut cursor = TokenCursor(&tokens);
    let verb = cursor.name().unwrap_or("select");
    // `ROLLBACK TO` and `COMMIT AND CHAIN` do not simply end the transaction.
    let is_bare = cursor.0.iter().all(|token| token.is("work") || token.is("transaction"));
    let (kind, command) = match verb {
        "create" | "alter" | "drop" => {
            cursor.eat("or replace");
            cursor.eat_any(&["unique", "recursive", "unlogged", "temporary", "temp"]);
            let object = if cursor.eat("default privileges") {
                "default privileges"
            } else if cursor.eat("constraint trigger") {
                "trigger"
            } else if cursor.eat("event trigger") {
                "event trigger"
            } else if cursor.eat("materialized view") {
                "materialized view"
            } else {
                cursor.name().unwrap_or_default()
            };
            let is_restart = SequenceRestart::read(StatementCursor::new(text, &tokens)).is_some();
            return (if is_restart { Data } else { Definition }, format!("{verb} {object}"));
        }
        "notify" if cursor.eat("pgrst") => (Definition, verb),
        "grant" | "revoke" | "comment" | "set" | "reset" | "analyze" => (Definition, verb),
        "reassign" => (Definition, "reassign owned"),
        "vacuum" | "reindex" | "lock" => (Definition, verb),
        "do" if find_definition_block(text).is_some() => (Definition, verb),
        "select" if clears_search_path(TokenCursor(&tokens)) => (Definition, verb),
        "begin" | "start" => (Begin, "begin"),
        "commit" | "end" if is_bare => (Commit, "commit"),
        "rollback" | "abort" if is_bare => (Rollback, "rollback"),
        "with" => {
            cursor.take_until(&["select", "insert", "update", "delete", "merge"]);
            (Data, cursor.name().unwrap_or("select"))
        }
        "refresh" => (Data, "refresh materialized view"),
        "values" | "table" => (Data, "select"),
        _ => (Data, verb),
    };
    (kind, command.to_owned())
}

/// Whether this is `SELECT pg_catalog.set_config('search_path', '', false)`, as in every dump.
pub(crate) fn clears_search_path(mut statement: TokenCursor<'_>) -> bool {
    statement.eat("select pg_catalog . set_config (")
        && statement.0.len() == 6
        && statement.literals().eq(["search_path", ""])
}

/// The body of a `DO` block.
pub(crate) struct BlockBody {
    /// The code, without the quotes and escapes of its literal.
    pub(crate) code: String,
    /// Where the code starts in the statement.
    pub(super) start: SourcePosition,
}

/// The body of a `DO` block, if it has a definition or reads the catalog.
pub(super) fn find_definition_block(text: &str) -> Option<BlockBody> {
    let body = find_block_body(text)?;
    // A block that does not parse can have definitions too. The planner reports its error.
    let Ok(outline) = StatementOutline::parse_block(&body.code) else { return Some(body) };
    let facts = outline.collect_facts();
    (facts.has(CodeFeature::Definition) || uses_catalog(&facts)).then_some(body)
}

/// The body of a `DO` block in PL/pgSQL, in any kind of string literal.
pub(crate) fn find_block_body(text: &str) -> Option<BlockBody> {
    let tokens = tokenize(text);
    let mut cursor = TokenCursor(&tokens);
    if !cursor.eat("do") {
        return None;
    }
    let literal = match cursor.0 {
        [keyword, name, literal @ ..] | [literal @ .., keyword, name]
            if keyword.is("language") && name.text == "plpgsql" =>
        {
            literal
        }
        literal => literal,
    };
    let offset = literal.first()?.offset;
    let written = &text[offset..literal.last()?.end];
    let (code, opening_bytes) = match (literal, written.strip_prefix('$')) {
        ([quoted], Some(tagged)) => (quoted.text.clone(), tagged.find('$')? + 2),
        _ => (parse_string_literal(written).ok()?, written.find('\'')? + 1),
    };
    Some(BlockBody { code, start: advance_position(START, &text[..offset + opening_bytes]) })
}

#[cfg(test)]
mod tests {
    use super::classify_script;

    #[test]
    fn command_tags_name_materialized_views_in_full() {
        for verb in ["CREATE", "ALTER", "REFRESH", "DROP"] {
            let tag = format!("{verb} MATERIALIZED VIEW");
            let script = format!("{tag} totals");
            assert_eq!(classify_script(&script).unwrap()[0].command, tag);
        }
    }
}
