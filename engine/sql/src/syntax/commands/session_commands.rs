//! Parses the statements that control a PostgreSQL connection: transactions, settings and
//! notifications. Of other statements, it reads only enough to tell what runs them.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::table_copies::read_select_into;
use crate::base::lexer::{LexemeKind, take_lexeme};
use crate::base::quoting::quote_string;
use crate::base::{SourcePosition, SqlResult};
use crate::syntax::keywords::SettingLifetime;
use crate::syntax::memory::{SMALL_SOURCE_BYTES_MAX, reserve_parsing};
use crate::syntax::tokens::{TokenCursor, map_statements, tokenize_at};
use crate::value::datetime::time::SECOND;

/// The statements about portals, prepared statements and bulk data.
const PROTOCOL_VERBS: [&str; 8] =
    ["copy", "declare", "fetch", "move", "close", "prepare", "execute", "deallocate"];
/// The first words of DDL and maintenance statements, which become [`SessionCommand::Planned`].
const PLANNED_VERBS: [&str; 16] = [
    "create", "alter", "drop", "grant", "revoke", "comment", "truncate", "do", "vacuum", "analyze",
    "reindex", "cluster", "import", "reassign", "security", "load",
];
/// The first words of the statements that the interpreter runs, and their command tags.
const QUERY_TAGS: [(&str, &str); 13] = [
    ("select", "SELECT"),
    ("insert", "INSERT"),
    ("update", "UPDATE"),
    ("delete", "DELETE"),
    ("merge", "MERGE"),
    ("values", "SELECT"),
    ("table", "SELECT"),
    ("(", "SELECT"),
    ("call", "CALL"),
    ("refresh", "REFRESH MATERIALIZED VIEW"),
    ("set constraints", "SET CONSTRAINTS"),
    ("lock", "LOCK TABLE"),
    ("notify", "NOTIFY"),
];
/// The options of `BEGIN`, each with the parameter and the value that it sets.
const TRANSACTION_MODES: [(&str, &str, &str); 8] = [
    ("isolation level serializable", "transaction_isolation", "serializable"),
    ("isolation level repeatable read", "transaction_isolation", "repeatable read"),
    ("isolation level read committed", "transaction_isolation", "read committed"),
    ("isolation level read uncommitted", "transaction_isolation", "read uncommitted"),
    ("read only", "transaction_read_only", "on"),
    ("read write", "transaction_read_only", "off"),
    ("deferrable", "transaction_deferrable", "on"),
    ("not deferrable", "transaction_deferrable", "off"),
];
/// The parameters that SQL names with keywords.
const KEYWORD_PARAMETERS: [(&str, &str); 4] = [
    ("xml option", "xmloption"),
    ("time zone", "timezone"),
    ("session authorization", "session_authorization"),
    ("transaction isolation level", "transaction_isolation"),
];

/// A statement of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionCommand {
    /// A statement for the interpreter, with its command tag.
    Query(&'static str),
    /// A statement that may need the planner of definitions.
    Planned,
    /// `COPY`, or a statement about cursors or prepared statements.
    Protocol,
    /// Transaction control.
    Transaction(TransactionCommand),
    /// Any form of `SET` that changes parameters.
    Set(Vec<SettingChange>),
    /// `SET TRANSACTION SNAPSHOT`.
    ImportSnapshot(String),
    /// `RESET` of one parameter, or of all.
    Reset(Option<String>),
    /// `SHOW` of one parameter, or of all.
    Show(Option<String>),
    /// `DISCARD`.
    Discard(DiscardTarget),
    /// `LISTEN`.
    Listen(String),
    /// `UNLISTEN` of one channel, or of all.
    Unlisten(Option<String>),
    /// `EXPLAIN`.
    Explain {
        /// What it reports.
        options: ExplainOptions,
        /// The byte offset of the query in the statement.
        query_offset: usize,
    },
    /// `CHECKPOINT`, which has nothing to do.
    Checkpoint,
}

/// The options of `EXPLAIN` that affect its report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExplainOptions {
    /// Whether it has `ANALYZE`, which adds counts of scans, rows and work units.
    pub is_analyzed: bool,
    /// The form of the result.
    pub format: ExplainFormat,
}

/// The value of `EXPLAIN`'s option `FORMAT`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExplainFormat {
    /// A row for each scan.
    #[default]
    Text,
    /// One JSON value in PostgreSQL's shape.
    Json,
}

/// A statement that begins or ends a transaction or a savepoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransactionCommand {
    /// `BEGIN` or `START TRANSACTION`.
    Begin {
        /// The command tag.
        tag: &'static str,
        /// The options.
        modes: Vec<SettingChange>,
    },
    /// `COMMIT` or `ROLLBACK`.
    End {
        /// Whether it is `COMMIT`.
        commits: bool,
        /// Whether it has `AND CHAIN`.
        chains: bool,
    },
    /// `SAVEPOINT`.
    Savepoint(String),
    /// `RELEASE SAVEPOINT`.
    Release(String),
    /// `ROLLBACK TO SAVEPOINT`.
    RollBackTo(String),
}

/// An assignment to a configuration parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// The name, in lowercase.
    pub name: String,
    /// `None` for `DEFAULT`.
    pub value: Option<String>,
    /// How long the value lasts.
    pub lifetime: SettingLifetime,
}

/// What `DISCARD` resets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiscardTarget {
    /// The whole connection.
    All,
    /// Cached plans.
    Plans,
    /// The values of `currval`.
    Sequences,
    /// Temporary tables.
    Temp,
}

/// Splits a query string into its statements.
pub fn parse_session_script(script: &str) -> SqlResult<Vec<(&str, SessionCommand)>> {
    if let Some(query) = recognize_plain_query(script) {
        return Ok(vec![query]);
    }
    crate::base::contain_panics(|| {
        let _memory = reserve_parsing(script)?;
        map_statements(script, |text, tokens| {
            read_command(&mut TokenCursor::new(tokens), text).map(|command| (text, command))
        })
    })
}

/// Recognizes a script of one short query without `sqlparser`'s tokenizer, which allocates for each
/// token. Returns `None` for anything that the tokenizer could split, trim or reject.
fn recognize_plain_query(script: &str) -> Option<(&str, SessionCommand)> {
    if script.len() > SMALL_SOURCE_BYTES_MAX {
        return None;
    }
    let text = script.trim_ascii().trim_end_matches(';').trim_ascii_end();
    let mut rest = text;
    let mut previous = take_lexeme(&mut rest)?;
    let (_, tag) = *QUERY_TAGS.iter().find(|(verb, _)| verb.eq_ignore_ascii_case(previous.text))?;
    while let Some(lexeme) = take_lexeme(&mut rest) {
        let is_plain = match (lexeme.kind, lexeme.text.as_bytes()) {
            (LexemeKind::Space, [space]) => space.is_ascii_whitespace(),
            (LexemeKind::Word, digits @ [b'0'..=b'9', ..]) => digits.iter().all(u8::is_ascii_digit),
            (LexemeKind::Word, word @ [b'a'..=b'z' | b'A'..=b'Z', ..]) => {
                word.is_ascii()
                    && !word.eq_ignore_ascii_case(b"pgmq")
                    && !(word.eq_ignore_ascii_case(b"into") && tag == "SELECT")
            }
            // A prefix, as in `X'..'`, changes how a string is read.
            (LexemeKind::String | LexemeKind::QuotedName, _) => {
                !lexeme.is_unterminated && previous.kind != LexemeKind::Word
            }
            (LexemeKind::Symbol, [b'$']) => rest.starts_with(|next: char| next.is_ascii_digit()),
            (LexemeKind::Symbol, [symbol]) => b"(),.=<>!+-*/:".contains(symbol),
            _ => false,
        };
        if !is_plain {
            return None;
        }
        previous = lexeme;
    }
    Some((text, SessionCommand::Query(tag)))
}

fn read_command(cursor: &mut TokenCursor<'_>, text: &str) -> SqlResult<SessionCommand> {
    // Some functions of pgmq create or drop tables.
    if cursor.is_at("select pgmq .") || cursor.eat_any(&PLANNED_VERBS).is_some() {
        return Ok(SessionCommand::Planned);
    }
    if let Some(tag) = find_query_tag(cursor.clone()) {
        if tag == "SELECT" && read_select_into(cursor.clone()).is_some() {
            return Ok(SessionCommand::Planned);
        }
        return Ok(SessionCommand::Query(tag));
    }
    if cursor.eat_any(&["prepare transaction", "commit prepared", "rollback prepared"]).is_some() {
        refuse!("two-phase commit", "Use COMMIT.");
    }
    if cursor.eat_any(&PROTOCOL_VERBS).is_some() {
        return Ok(SessionCommand::Protocol);
    }
    if cursor.is_at("explain") {
        return read_explain(cursor, text);
    }
    let verbs = ["set", "reset", "show", "discard", "listen", "unlisten", "checkpoint"];
    let command = match cursor.eat_any(&verbs) {
        Some("set") if cursor.eat("transaction snapshot") => {
            SessionCommand::ImportSnapshot(cursor.read_string()?)
        }
        Some("set") => SessionCommand::Set(read_set(cursor)?),
        Some("reset") => SessionCommand::Reset(read_parameter_or_all(cursor)?),
        Some("show") => SessionCommand::Show(read_parameter_or_all(cursor)?),
        Some("discard") => SessionCommand::Discard(read_discard_target(cursor)?),
        Some("listen") => SessionCommand::Listen(cursor.read_name()?),
        Some("unlisten") if cursor.eat("*") => SessionCommand::Unlisten(None),
        Some("unlisten") => SessionCommand::Unlisten(Some(cursor.read_name()?)),
        Some(_) => SessionCommand::Checkpoint,
        None => SessionCommand::Transaction(read_transaction_command(cursor)?),
    };
    cursor.expect_end().map(|()| command)
}

/// Returns the command tag of the main statement after any CTEs, or `None` if it is no query.
fn find_query_tag(mut cursor: TokenCursor<'_>) -> Option<&'static str> {
    let has_ctes = cursor.eat_any(&["with recursive", "with"]).is_some();
    let mut is_at_name = has_ctes;
    while is_at_name {
        // The name of a CTE can be a word such as `update`.
        cursor.advance();
        cursor.take_until(&[",", "select", "insert", "update", "delete", "merge"]);
        is_at_name = cursor.eat(",");
    }
    let tag = QUERY_TAGS.iter().find(|(start, _)| cursor.is_at(start)).map(|(_, tag)| *tag);
    tag.or(has_ctes.then_some("SELECT"))
}

fn read_transaction_command(cursor: &mut TokenCursor<'_>) -> SqlResult<TransactionCommand> {
    if cursor.eat("savepoint") {
        return cursor.read_name().map(TransactionCommand::Savepoint);
    }
    if cursor.eat_any(&["release savepoint", "release"]).is_some() {
        return cursor.read_name().map(TransactionCommand::Release);
    }
    let verbs = ["begin", "start transaction", "commit", "end", "rollback", "abort"];
    let verb = cursor.eat_any(&verbs).ok_or_else(|| cursor.reject("a statement"))?;
    cursor.eat_any(&["work", "transaction"]);
    if matches!(verb, "begin" | "start transaction") {
        let tag = if verb == "begin" { "BEGIN" } else { "START TRANSACTION" };
        return Ok(TransactionCommand::Begin { tag, modes: read_modes(cursor) });
    }
    if verb == "rollback" && cursor.eat_any(&["to savepoint", "to"]).is_some() {
        return cursor.read_name().map(TransactionCommand::RollBackTo);
    }
    let chains = cursor.eat_any(&["and chain", "and no chain"]) == Some("and chain");
    Ok(TransactionCommand::End { commits: matches!(verb, "commit" | "end"), chains })
}

fn read_modes(cursor: &mut TokenCursor<'_>) -> Vec<SettingChange> {
    let mut modes = Vec::new();
    while let Some((_, name, value)) = TRANSACTION_MODES.iter().find(|mode| cursor.eat(mode.0)) {
        modes.push(SettingChange {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            lifetime: SettingLifetime::Transaction,
        });
        cursor.eat(",");
    }
    modes
}

fn read_parameter(cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
    match KEYWORD_PARAMETERS.iter().find(|(keywords, _)| cursor.eat(keywords)) {
        Some((_, name)) => Ok((*name).to_owned()),
        None => Ok(cursor.read_list(".", TokenCursor::read_name)?.join(".").to_ascii_lowercase()),
    }
}

fn read_parameter_or_all(cursor: &mut TokenCursor<'_>) -> SqlResult<Option<String>> {
    if cursor.eat("all") { Ok(None) } else { read_parameter(cursor).map(Some) }
}

fn read_set(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<SettingChange>> {
    let mut lifetime = SettingLifetime::Session;
    // `session` and `local` can also start the parameter's name, as in `SET local.id = 1`.
    let is_at_name =
        ["session authorization", "session .", "local ."].iter().any(|it| cursor.is_at(it));
    if !is_at_name && cursor.eat_any(&["session", "local"]) == Some("local") {
        lifetime = SettingLifetime::Transaction;
    }
    if cursor.eat("characteristics as transaction") {
        let to_default = |mode: SettingChange| SettingChange {
            name: format!("default_{}", mode.name),
            value: mode.value,
            lifetime,
        };
        return Ok(read_modes(cursor).into_iter().map(to_default).collect());
    }
    if cursor.eat("transaction") {
        return Ok(read_modes(cursor));
    }
    let name = match read_parameter(cursor)?.as_str() {
        "schema" => "search_path".to_owned(),
        "names" => "client_encoding".to_owned(),
        other => other.to_owned(),
    };
    cursor.eat_any(&["to", "="]);
    let value = read_value(cursor, &name)?;
    Ok(vec![SettingChange { name, value, lifetime }])
}

fn read_value(cursor: &mut TokenCursor<'_>, name: &str) -> SqlResult<Option<String>> {
    if cursor.eat("default") || (name == "timezone" && cursor.eat("local")) {
        return Ok(None);
    }
    if name == "timezone" && cursor.eat("interval") {
        // The setting takes the offset as a number of hours.
        let offset = crate::value::TimeInterval::parse(&cursor.read_string()?)?;
        cursor.eat("hour to minute");
        return Ok(Some((offset.micros as f64 / (3_600 * SECOND) as f64).to_string()));
    }
    let mut items = cursor.read_list(",", read_item)?;
    if name == "search_path" {
        items = items.iter().map(|schema| crate::base::quoting::quote_ident(schema)).collect();
    }
    Ok(Some(items.join(", ")))
}

fn read_item(cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
    let sign = cursor.eat_any(&["-", "+"]).unwrap_or_default();
    if let Token::Number(digits, _) = cursor.peek() {
        cursor.advance();
        return Ok(format!("{sign}{digits}"));
    }
    match cursor.eat_string() {
        Some(text) => Ok(text.to_owned()),
        None => cursor.read_name(),
    }
}

fn read_discard_target(cursor: &mut TokenCursor<'_>) -> SqlResult<DiscardTarget> {
    match cursor.eat_any(&["all", "plans", "sequences", "temp", "temporary"]) {
        Some("all") => Ok(DiscardTarget::All),
        Some("plans") => Ok(DiscardTarget::Plans),
        Some("sequences") => Ok(DiscardTarget::Sequences),
        Some(_) => Ok(DiscardTarget::Temp),
        None => Err(cursor.reject("ALL, PLANS, SEQUENCES or TEMP")),
    }
}

fn read_explain(cursor: &mut TokenCursor<'_>, text: &str) -> SqlResult<SessionCommand> {
    let start = cursor.position();
    cursor.advance();
    let is_analyzed = cursor.eat_any(&["analyze", "analyse"]).is_some();
    let mut options = ExplainOptions { is_analyzed, format: ExplainFormat::Text };
    cursor.eat("verbose");
    // A parenthesis starts either the options or the query itself.
    let mut ahead = cursor.clone();
    if ahead.eat("(") && find_query_tag(ahead).is_none() {
        cursor.read_group(|cursor| read_explain_option(cursor, &mut options))?;
    }
    let tag = find_query_tag(cursor.clone());
    let is_write = matches!(tag, Some("INSERT" | "UPDATE" | "DELETE" | "MERGE"));
    if !is_write && tag != Some("SELECT") {
        refuse!("EXPLAIN of this statement", "Explain a query or a write.");
    }
    // PostgreSQL would make the write, but `EXPLAIN` runs on a snapshot.
    if is_write && options.is_analyzed {
        refuse!("EXPLAIN ANALYZE of a write", "Omit ANALYZE, or explain a SELECT of its rows.");
    }
    let query_offset = find_offset(text, start, cursor.position());
    Ok(SessionCommand::Explain { options, query_offset })
}

/// Reads one option into `options`. The report has no details for options such as `BUFFERS`.
fn read_explain_option(
    cursor: &mut TokenCursor<'_>,
    options: &mut ExplainOptions,
) -> SqlResult<()> {
    let name = cursor.read_name()?;
    if name == "format" {
        let Some(format) = cursor.eat_any(&["text", "json"]) else {
            refuse!("this format of EXPLAIN", "Use FORMAT TEXT or FORMAT JSON.");
        };
        options.format = if format == "json" { ExplainFormat::Json } else { ExplainFormat::Text };
        return Ok(());
    }
    let value = cursor.eat_any(&["true", "on", "1", "false", "off", "0"]);
    if matches!(name.as_str(), "analyze" | "analyse") {
        options.is_analyzed = !matches!(value, Some("false" | "off" | "0"));
    }
    Ok(())
}

/// The byte offset of `target` in `text`, which starts at `position`.
fn find_offset(text: &str, mut position: SourcePosition, target: SourcePosition) -> usize {
    for (offset, character) in text.char_indices() {
        if position >= target {
            return offset;
        }
        position.column += 1;
        if character == '\n' {
            position = SourcePosition { line: position.line + 1, column: 1 };
        }
    }
    text.len()
}

/// Rewrites `NOTIFY channel [, payload]` as a call of `pg_notify`.
pub(in crate::syntax) fn rewrite_notify(
    mut cursor: TokenCursor<'_>,
) -> SqlResult<Vec<TokenWithSpan>> {
    let start = cursor.position();
    cursor.advance();
    let channel = quote_string(&cursor.read_name()?);
    let payload = if cursor.eat(",") { cursor.read_string()? } else { String::new() };
    cursor.expect_end()?;
    let payload = quote_string(&payload);
    tokenize_at(&format!("select pg_catalog.pg_notify({channel}, {payload})"), start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, value: &str) -> SessionCommand {
        let value = Some(value.to_owned());
        let lifetime = SettingLifetime::Session;
        SessionCommand::Set(vec![SettingChange { name: name.to_owned(), value, lifetime }])
    }

    #[test]
    fn statements_are_classified_by_their_syntax() {
        let roll_back = TransactionCommand::RollBackTo("A".to_owned());
        let analyzed = ExplainOptions { is_analyzed: true, format: ExplainFormat::Text };
        let json = ExplainOptions { is_analyzed: false, format: ExplainFormat::Json };
        for (text, expected) in [
            ("with update as (select 1) delete from t", SessionCommand::Query("DELETE")),
            ("/* commit */ (select 'begin')", SessionCommand::Query("SELECT")),
            ("ROLLBACK WORK TO \"A\"", SessionCommand::Transaction(roll_back)),
            (
                "explain (analyse) table t",
                SessionCommand::Explain { options: analyzed, query_offset: 18 },
            ),
            (
                "explain (format json) delete from t",
                SessionCommand::Explain { options: json, query_offset: 22 },
            ),
            ("set search_path = 'A', b", set("search_path", "\"A\", b")),
            ("set session authorization anon", set("session_authorization", "anon")),
            ("set time zone interval '-08:30' hour to minute", set("timezone", "-8.5")),
            (
                "\n explain (analyze)\ntable t",
                SessionCommand::Explain { options: analyzed, query_offset: 18 },
            ),
        ] {
            assert_eq!(parse_session_script(text).unwrap()[0].1, expected, "{text}");
        }
        assert!(parse_session_script("select 1; commit now").is_err());
    }
}
