//! Splits a pgTAP test file into the statements that `aerodb test db` sends over a connection.
//!
//! The assertions are functions in the schema `tap`. Their calls are rewritten, because pgTAP
//! chooses among its overloads by types that AeroDB treats alike, such as `name` and `text`.

use aerodb_sql::SqlResult;
use aerodb_sql::catalog::names::apply_edits;

use crate::commands::script::classify_script;
use crate::rendering::quote_string;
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

/// The functions that stand for pgTAP.
#[derive(Clone, Debug, Default)]
pub struct TestLibrary {
    /// The names of those in the schema `tap` that do not read the catalog.
    pub functions: Vec<String>,
    /// Those that do. They take the kinds of the arguments, and then each argument as `text`.
    pub catalog_functions: Vec<String>,
    /// The script that stands for `CREATE EXTENSION supabase_test_helpers`.
    pub helpers: &'static str,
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
    /// The SQL to send.
    pub sql: String,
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
    for statement in classify_script(script)? {
        let sql = translate_statement(statement.text, library);
        let sql = sql.map_err(|error| statement.locate_error(error))?;
        statements.extend(sql.map(|sql| TestStatement { line: statement.position.line, sql }));
    }
    Ok(statements)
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

/// The extension that a statement creates, alters or drops.
fn read_extension(mut cursor: StatementCursor<'_>) -> Option<String> {
    cursor.eat_any(&["create extension", "alter extension", "drop extension"])?;
    cursor.eat_any(&["if not exists", "if exists"]);
    cursor.read_name().ok()
}

fn calls_installer(statement: &str) -> bool {
    let calls = aerodb_sql::CodeFacts::of_script(statement).calls;
    calls
        .iter()
        .filter_map(|call| call.schema.as_deref())
        .any(|schema| INSTALLERS.contains(&schema))
}

/// Returns `None` for a statement that is skipped, such as one that installs pgTAP.
fn translate_statement(text: &str, library: &TestLibrary) -> SqlResult<Option<String>> {
    let tokens = tokenize(text);
    let mut cursor = StatementCursor::new(text, &tokens);
    if tokens.iter().any(|token| token.is("\\")) {
        return Err(refuse("a psql command in a test", "Use only SQL statements."));
    }
    let extension = read_extension(cursor).unwrap_or_default();
    if extension.ends_with("test_helpers") {
        return Ok(cursor.is_at("create").then(|| library.helpers.to_owned()));
    }
    if INSTALLERS.contains(&extension.as_str()) || calls_installer(text) {
        return Ok(None);
    }
    // A function cannot execute a prepared statement, so the assertions get a copy of its text.
    if cursor.eat("prepare")
        && let Ok(name) = cursor.read_name()
        && cursor.eat("as")
    {
        let name = quote_string(&name);
        let query = quote_string(&text[cursor.offset()..]);
        return Ok(Some(format!("{text}\n; select tap.store({name}, {query})")));
    }
    Ok(Some(rewrite_statement(text, library)))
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
/// adapts their arguments.
fn rewrite_calls(sql: &str, library: &TestLibrary) -> String {
    let tokens = tokenize(sql);
    let mut insertions = Vec::new();
    for (at, token) in tokens.iter().enumerate() {
        let Some((start, name)) = find_call(&tokens, at) else { continue };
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
            // The kinds become a new first argument.
            let kinds: String = written.map(classify_argument).collect();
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
            helpers: "create schema tests",
        };
        for (source, expected) in [
            ("select matches(a is null, true)", "select tap.\"matches\"(a is null, true)"),
            ("insert into matches (a) values (1)", "insert into matches (a) values (1)"),
            ("select row_eq('q', row(1, 2))", "select tap.\"row_eq\"('q', (row(1, 2))::text)"),
            ("select extensions.has_pk('t')", "select tap.\"has_pk\"('t', ('t')::text)"),
            ("create extension \"basejump-supabase_test_helpers\"", "create schema tests"),
            ("prepare a as select 1", "prepare a as select 1\n; select tap.store('a', 'select 1')"),
        ] {
            assert_eq!(read_test_script(source, &library).unwrap()[0].sql, expected);
        }
        assert!(read_test_script("create extension pgtap", &library).unwrap().is_empty());
        assert!(read_test_script("select 1 as a \\gset", &library).is_err());
    }
}
