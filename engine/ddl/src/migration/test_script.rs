//! Translates a pgTAP test file into statements that `aerodb test db` can run one by one.
//!
//! The assertions are functions in the schema `tap`. A session's role and settings are rows of a
//! table there, because each statement is a request of its own.

use aerodb_sql::SqlResult;
use aerodb_sql::catalog::names::apply_edits;

use crate::commands::script::{ScriptStatement, StatementKind, classify_script, find_block_body};
use crate::rendering::{quote_key, quote_string};
use crate::syntax::cursor::{StatementCursor, refuse};
use crate::syntax::tokens::{SqlToken, TokenCursor, TokenKind, tokenize};

/// The words after which a name with a parenthesis is not a call.
const DECLARING_WORDS: [&str; 7] =
    ["into", "table", "references", "function", "on", "with", "view"];
/// The extensions and schemas that only install the test tools on PostgreSQL.
const INSTALLERS: [&str; 5] = ["pgtap", "pgtle", "pg_tle", "dbdev", "supabase-dbdev"];
/// The assertions whose second argument can be an array of the expected values.
const SET_ASSERTIONS: [&str; 4] = ["results_eq", "results_ne", "set_eq", "bag_eq"];
/// The SQL before and after such an array that turns it into a query of the same type.
const ARRAY_AS_QUERY: (&str, &str) = (
    "(select format('select unnest(%L::%s)', items, pg_typeof(items)) from (select ",
    ") given(items))",
);

/// The names of the functions in the schema `tap`.
#[derive(Clone, Debug, Default)]
pub struct TestLibrary {
    /// Those that do not read the catalog.
    pub functions: Vec<String>,
    /// Those that do. They take the kinds of the arguments, and then each argument as `text`.
    pub catalog_functions: Vec<String>,
    /// The test has added schemas to the search path, which these functions would not search.
    pub has_search_path: bool,
}

/// A line of a test file with psql's `\i` or `\ir`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TestInclude {
    /// Counts from 1.
    pub line: u64,
    /// The file to include.
    pub path: String,
    /// The path is relative to the including file.
    pub is_relative: bool,
}

/// One statement of a test file.
#[derive(Clone, Debug)]
pub struct TestStatement {
    /// Its first line in the file.
    pub line: u64,
    /// What to do for it.
    pub action: TestAction,
}

/// What a statement of a test file does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TestAction {
    /// `BEGIN`.
    Begin,
    /// `COMMIT`.
    Commit,
    /// `ROLLBACK`.
    Rollback,
    /// `SAVEPOINT`, with its name.
    Savepoint(String),
    /// `ROLLBACK TO`, with the savepoint's name.
    RollbackTo(String),
    /// `CREATE EXTENSION` of the helpers in the schema `tests`.
    InstallHelpers,
    /// A definition, which runs as the owner.
    Define(String),
    /// A query or a write, which runs as the current role.
    Run(String),
    /// A `DO` block, which runs as the current role.
    RunBlock {
        /// Its body, without quotes.
        body: String,
        /// Whether it does more than call functions with `PERFORM`.
        has_queries: bool,
    },
}

/// The includes of `script`, except for those in strings and comments.
pub fn find_test_includes(script: &str) -> Vec<TestInclude> {
    let read = |backslash: &SqlToken| {
        let line = script[..backslash.offset].matches('\n').count();
        let (command, path) = script.lines().nth(line)?.trim().split_once([' ', '\t'])?;
        let is_relative = match command {
            "\\i" | "\\include" => false,
            "\\ir" | "\\include_relative" => true,
            _ => return None,
        };
        let path = path.trim().trim_end_matches(';').trim_matches('\'').to_owned();
        Some(TestInclude { line: line as u64 + 1, path, is_relative })
    };
    tokenize(script).iter().filter(|token| token.is("\\")).filter_map(read).collect()
}

/// The statements of `script`, with the calls of `library` qualified.
pub fn read_test_script(script: &str, library: &TestLibrary) -> SqlResult<Vec<TestStatement>> {
    let mut statements = Vec::new();
    let mut library = library.clone();
    for statement in classify_script(script)? {
        library.has_search_path |= extends_search_path(statement.text);
        let action = read_action(&statement, &library).map_err(|it| statement.locate_error(it))?;
        let line = statement.position.line;
        let actions = action.into_iter().flat_map(split_table_copy);
        statements.extend(actions.map(|action| TestStatement { line, action }));
    }
    Ok(statements)
}

fn extends_search_path(sql: &str) -> bool {
    let tokens = tokenize(sql);
    let mut cursor = TokenCursor(&tokens);
    let usual =
        ["to", "=", ",", ";", "default", "$user", "public", "extensions", "pg_catalog", "pg_temp"];
    cursor.eat_any(&["set search_path", "set local search_path", "set session search_path"])
        && cursor.0.iter().any(|token| !usual.iter().any(|it| token.text.eq_ignore_ascii_case(it)))
}

/// An expression for the type of `argument` that does not evaluate it.
fn render_type_query(argument: &str, library: &TestLibrary) -> String {
    format!("pg_typeof(case when false then {} end)::text", rewrite_calls(argument, library))
}

/// Classifies an argument for `tap.complete_arguments`, which chooses among pgTAP's overloads: `n`
/// for a cast to `name`, `c` for a column, and `t` for anything else.
fn classify_argument(sql: &str) -> char {
    match &tokenize(sql)[..] {
        [.., cast, name] if cast.text.ends_with(':') && name.is("name") => 'n',
        [.., cast, name, _] if cast.is("as") && name.is("name") => 'n',
        [column] if column.name().is_some() && !column.is("null") => 'c',
        [_, dot, _] if dot.is(".") => 'c',
        _ => 't',
    }
}

/// Splits `CREATE TABLE AS` into a definition and an `INSERT`, because definitions run as the owner
/// but the query must run as the current role.
fn split_table_copy(action: TestAction) -> Vec<TestAction> {
    let TestAction::Define(sql) = &action else { return vec![action] };
    let tokens = tokenize(sql);
    let mut cursor = StatementCursor::new(sql, &tokens);
    let key = cursor.eat("create table").then(|| cursor.read_key().ok()).flatten();
    let has_option = tokens.last().is_some_and(|last| last.is("data"));
    let Some(key) = key else { return vec![action] };
    if has_option || !cursor.eat("as") {
        return vec![action];
    }
    let table = quote_key(&key);
    let query = &sql[cursor.offset()..];
    vec![
        TestAction::Define(format!(
            "create table {table} as {query}\nwith no data;\ngrant all on {table} to public"
        )),
        TestAction::Run(format!("insert into {table} {query}")),
    ]
}

/// The extension that a statement creates, alters or drops.
fn read_extension(mut cursor: StatementCursor<'_>) -> Option<String> {
    cursor.eat_any(&["create extension", "alter extension", "drop extension"])?;
    cursor.eat_any(&["if not exists", "if exists"]);
    cursor.read_name().ok()
}

fn sets_search_path(mut cursor: StatementCursor<'_>) -> bool {
    cursor.eat_any(&["set local", "set session", "set"]).is_some()
        && cursor.read_name().is_ok_and(|name| name == "search_path")
}

fn calls_installer(statement: &str) -> bool {
    let calls = aerodb_sql::CodeFacts::of_script(statement).calls;
    calls
        .iter()
        .filter_map(|call| call.schema.as_deref())
        .any(|schema| INSTALLERS.contains(&schema))
}

/// Returns `None` for a statement that is skipped, such as one that installs pgTAP.
fn read_action(
    statement: &ScriptStatement<'_>,
    library: &TestLibrary,
) -> SqlResult<Option<TestAction>> {
    let text = statement.text;
    let tokens = tokenize(statement.text);
    let mut cursor = StatementCursor::new(text, &tokens);
    if tokens.iter().any(|token| token.is("\\")) {
        return Err(refuse("a psql command in a test", "Use only SQL statements."));
    }
    if cursor.eat("savepoint") {
        return Ok(Some(TestAction::Savepoint(cursor.read_name()?)));
    }
    if cursor.eat_any(&["rollback to savepoint", "rollback to"]).is_some() {
        return Ok(Some(TestAction::RollbackTo(cursor.read_name()?)));
    }
    if cursor.is_at("release") {
        return Ok(None);
    }
    let extension = read_extension(cursor).unwrap_or_default();
    if extension.ends_with("test_helpers") {
        return Ok(cursor.is_at("create").then_some(TestAction::InstallHelpers));
    }
    if INSTALLERS.contains(&extension.as_str())
        || calls_installer(text)
        || cursor.is_at("deallocate")
    {
        return Ok(None);
    }
    if let Some(call) = read_setting(&mut { cursor }) {
        return Ok(Some(TestAction::Run(format!("select {call}"))));
    }
    if cursor.eat("prepare") {
        let name = quote_string(&format!("prepared {}", cursor.read_name()?));
        cursor.expect("as")?;
        let query = quote_string(&text[cursor.offset()..]);
        return Ok(Some(TestAction::Run(format!("select tap.store({name}, {query})"))));
    }
    let sql = rewrite_statement(text, library);
    Ok(Some(match statement.kind {
        StatementKind::Begin => TestAction::Begin,
        StatementKind::Commit => TestAction::Commit,
        StatementKind::Rollback => TestAction::Rollback,
        // The settings of `psql` sessions only affect its output and its search for pgTAP.
        _ if sets_search_path(cursor) => return Ok(None),
        StatementKind::Definition => TestAction::Define(sql),
        StatementKind::Data => match find_block_body(&sql) {
            Some(found) => {
                let body = found.code.as_str();
                let outline = aerodb_sql::StatementOutline::parse_block(body).ok();
                let has_queries = outline.is_none_or(|block| has_queries(&block, body));
                TestAction::RunBlock { body: body.to_owned(), has_queries }
            }
            None => TestAction::Run(sql),
        },
    }))
}

/// Whether a statement of the block `body` does more than call functions with `PERFORM`.
fn has_queries(statement: &aerodb_sql::StatementOutline, body: &str) -> bool {
    let tokens = tokenize(body.get(statement.bytes.clone()).unwrap_or_default());
    statement.is_conditional
        || statement.facts.relations().next().is_some()
        || TokenCursor(&tokens).eat_any(&["select", "with", "call", "execute", "assert"])
        || statement.lists.iter().flatten().any(|inner| has_queries(inner, body))
}

/// Reads a `SET` or `RESET` of the role or of a custom setting, and returns the call for it.
fn read_setting(cursor: &mut StatementCursor<'_>) -> Option<String> {
    let is_reset = cursor.eat_any(&["set", "reset"])? == "reset";
    cursor.eat_any(&["local", "session"]);
    let mut name = cursor.read_name().ok()?;
    while cursor.eat(".") {
        name = format!("{name}.{}", cursor.read_name().ok()?);
    }
    if name != "role" && !name.contains('.') {
        return None;
    }
    cursor.eat_any(&["to", "="]);
    let value = match cursor.tokens.0 {
        _ if is_reset => String::new(),
        [value, rest @ ..] => {
            cursor.tokens.0 = rest;
            if value.is("default") { String::new() } else { value.text.clone() }
        }
        [] => return None,
    };
    let call = format!("tap.set_config({}, {}, true)", quote_string(&name), quote_string(&value));
    (cursor.is_done() || cursor.is_at(";")).then_some(call)
}

/// If `tokens[at]` names a function that is called without a schema, or with one that pgTAP or the
/// helpers can have: the offset of the call, and the name.
fn find_call(tokens: &[SqlToken], at: usize) -> Option<(usize, &str)> {
    let name = tokens[at].name()?;
    if !tokens.get(at + 1)?.is("(") {
        return None;
    }
    let start = match &tokens[..at] {
        [.., schema, dot] if dot.is(".") => {
            let is_known = matches!(schema.name(), Some("extensions" | "pg_catalog"));
            (is_known || schema.name() == Some("tests") && name == "rls_enabled")
                .then_some(at - 2)?
        }
        _ => at,
    };
    let before = tokens[..start].last();
    let is_declared = before.is_some_and(|it| DECLARING_WORDS.iter().any(|word| it.is(word)));
    (!is_declared).then_some((tokens[start].offset, name))
}

/// Applies [`rewrite_calls`] to a statement, and to the body of a block or function in it.
fn rewrite_statement(sql: &str, library: &TestLibrary) -> String {
    let tokens = tokenize(sql);
    let has_body = TokenCursor(&tokens).eat_any(&["do", "create function", "create or replace"]);
    let bodies = tokens.iter().filter(|it| has_body && it.kind == TokenKind::Literal);
    let edits = bodies.filter(|body| sql[body.offset..].starts_with('$')).map(|body| {
        let tag_bytes = (body.end - body.offset - body.text.len()) / 2;
        (body.offset + tag_bytes..body.end - tag_bytes, rewrite_calls(&body.text, library))
    });
    rewrite_calls(&apply_edits(sql, edits.collect()), library)
}

/// Redirects pgTAP calls to the schema `tap`, so that `ok(true)` becomes `tap."ok"(true)`, and
/// adapts their arguments. Also replaces temporary tables and `SET` statements within blocks.
fn rewrite_calls(sql: &str, library: &TestLibrary) -> String {
    let tokens = tokenize(sql);
    let mut insertions = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let mut cursor = StatementCursor::new(sql, &tokens[at..]);
        let before = tokens[..at].last();
        let follows = |words: &[&str]| before.is_some_and(|it| words.iter().any(|w| it.is(w)));
        // Temporary tables become ordinary ones. Tests run on a copy of the cluster, which is
        // discarded afterwards.
        if follows(&["create"]) && cursor.eat_any(&["temp", "temporary"]).is_some()
            || cursor.eat("on commit drop")
        {
            insertions.push((token.offset..cursor.offset(), String::new()));
        } else if token.is("pg_temp") {
            insertions.push((token.offset..token.end, "public".to_owned()));
        } else if follows(&[";", "begin", "then", "else", "loop"])
            && let Some(call) = read_setting(&mut cursor)
        {
            insertions.push((token.offset..cursor.offset(), format!("perform {call}")));
        } else if let Some((start, name)) = find_call(&tokens, at) {
            let reads_catalog = library.catalog_functions.iter().any(|known| known == name);
            if !reads_catalog && !library.functions.iter().any(|known| known == name) {
                continue;
            }
            let mut cursor = StatementCursor::new(sql, &tokens[at + 1..]);
            let arguments = cursor.read_group(|cursor| {
                let start = cursor.offset();
                let is_array = cursor.is_at("array");
                Ok((start, start + cursor.take_until(&[","]).len(), is_array))
            });
            let arguments = arguments.unwrap_or_default();
            let written = arguments.iter().map(|(start, end, _)| &sql[*start..*end]);
            let mut call = format!("tap.\"{name}\"");
            // pgTAP requires both arguments of these assertions to have the same type.
            if let ("is" | "isnt", [_, .., (_, end, _)]) = (name, &arguments[..]) {
                let types = written.clone().take(2).map(|it| render_type_query(it, library));
                call = format!("tap.check_types({}, {call}", types.collect::<Vec<_>>().join(", "));
                insertions.push((*end..*end, ")".to_owned()));
            }
            insertions.push((start..token.end, call));
            if reads_catalog {
                // The kinds become a new first argument. `!` marks an extended search path.
                let mut kinds: String = written.map(classify_argument).collect();
                kinds.extend(library.has_search_path.then_some('!'));
                let inside = tokens[at + 1].end;
                insertions.push((inside..inside, format!("'{kinds}', ")));
            }
            for (position, (start, end, is_array)) in (0..).zip(arguments) {
                let is_array = is_array || sql[start..end].ends_with("[]");
                let (open, close) = match (name, position) {
                    _ if start == end => continue,
                    ("row_eq" | "throws_ok", 1) => ("(", ")::text"),
                    (_, 1) if is_array && SET_ASSERTIONS.contains(&name) => ARRAY_AS_QUERY,
                    _ if reads_catalog => ("(", ")::text"),
                    _ => continue,
                };
                insertions.extend([(start..start, open.to_owned()), (end..end, close.to_owned())]);
            }
        }
    }
    // The sort is stable, so an argument's parenthesis precedes a call at its start.
    insertions.sort_by_key(|(range, _)| range.start);
    let mut rewritten = String::new();
    let mut copied = 0;
    for (range, text) in insertions {
        rewritten.extend([sql.get(copied..range.start).unwrap_or_default(), &text]);
        copied = copied.max(range.end);
    }
    rewritten + &sql[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_translated() {
        let names = |list: &str| list.split(' ').map(str::to_owned).collect();
        let library = TestLibrary {
            functions: names("is matches row_eq"),
            catalog_functions: names("has_pk"),
            has_search_path: false,
        };
        let run = |sql: &str| TestAction::Run(sql.to_owned());
        for (source, expected) in [
            ("select matches(a is null, true)", run("select tap.\"matches\"(a is null, true)")),
            ("insert into matches (a) values (1)", run("insert into matches (a) values (1)")),
            ("select row_eq('q', row(1, 2))", run("select tap.\"row_eq\"('q', (row(1, 2))::text)")),
            ("set local role anon", run("select tap.set_config('role', 'anon', true)")),
            ("set \"a.b\" to 'it''s'", run("select tap.set_config('a.b', 'it''s', true)")),
            ("select extensions.has_pk('t')", run("select tap.\"has_pk\"('t', ('t')::text)")),
            (
                "do $x$ begin reset role; end $x$",
                TestAction::RunBlock {
                    body: " begin perform tap.set_config('role', '', true); end ".to_owned(),
                    has_queries: false,
                },
            ),
        ] {
            assert_eq!(read_test_script(source, &library).unwrap()[0].action, expected);
        }
        for refused in ["prepare a (int) as select 1", "select 1 as a \\gset"] {
            assert!(read_test_script(refused, &library).is_err(), "{refused}");
        }
    }
}
