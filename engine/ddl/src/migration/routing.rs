//! Decides what runs each statement when a script or a migration file runs on a session.

use aerodb_sql::base::sqlstate;
use aerodb_sql::syntax::commands::protocol_commands::ProtocolCommand;
use aerodb_sql::{
    CodeFacts, CodeFeature, SavedTables, SessionCommand, SourcePosition, SqlCatalog, SqlError,
    SqlResult, SqlType, TemporaryFunctions, TemporaryUse, TransactionCommand, parse_session_script,
    rewrite_select_into,
};

use super::copies::expand_copies;
use super::suspended_keys::list_suspensions;
use crate::commands::blocks::calls_defining;
use crate::commands::script::{
    ScriptStatement, StatementKind, classify_script, classify_statement, clears_search_path,
    split_mixed_statement,
};
use crate::planning::DefinitionError;
use crate::syntax::cursor::refuse;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::system_catalog::uses_buckets;

/// The commands that touch neither rows nor definitions. `ROLLBACK` stands for `ROLLBACK TO`.
const SESSION_COMMANDS: [&str; 12] = [
    "CHECKPOINT",
    "CLOSE",
    "DEALLOCATE",
    "DISCARD",
    "PREPARE",
    "RELEASE",
    "RESET",
    "ROLLBACK",
    "SAVEPOINT",
    "SET",
    "SHOW",
    "UNLISTEN",
];
/// The commands that run a query which the session has to extract or look up.
const INDIRECT_COMMANDS: [&str; 5] = ["DECLARE", "EXECUTE", "EXPLAIN", "FETCH", "MOVE"];
/// The commands that the planner accepts among definitions, but only with the default path.
const UNQUALIFIED_COMMANDS: [&str; 3] = ["ANALYZE", "LOCK", "NOTIFY"];

/// Where statements come from. This decides which data statements the planner runs itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StatementSource {
    /// None of them.
    Connection,
    /// The calls of functions that execute definitions, unless the client needs their results.
    Script,
    /// All such calls, and the statements on `storage.buckets`.
    #[default]
    File,
}

impl StatementSource {
    /// Whether the planner must run the data statement `statement`, which `catalog` binds.
    pub fn needs_planner(self, statement: &ScriptStatement<'_>, catalog: &SqlCatalog) -> bool {
        if self == Self::Connection {
            return false;
        }
        let facts = CodeFacts::of_script(statement.text);
        if self == Self::File {
            return uses_buckets(&facts) || calls_defining(&facts, catalog);
        }
        let called = catalog.list_called_functions(&facts);
        let has_no_result = statement.command == "DO"
            || called.iter().all(|function| *function.result_type() == SqlType::Void);
        has_no_result && calls_defining(&facts, catalog)
    }
}

/// What runs a statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatementRoute {
    /// The planner of definitions, together with its neighbors.
    Planner,
    /// The interpreter.
    Query,
    /// The interpreter, as under `DISABLE TRIGGER ALL`.
    Load,
    /// The session, which runs another query for it, as for `EXPLAIN` or `FETCH`.
    Indirect,
    /// The session. It is a definition that concerns a temporary object.
    Temporary(TemporaryUse),
    /// The session alone, as for `SET` or `SAVEPOINT`.
    Session,
    /// Nothing. It begins or ends a transaction.
    Boundary,
}

/// A statement with its route. It owns its text, so that it can move between threads.
#[derive(Clone, Debug)]
pub struct RoutedStatement {
    /// Its source, without the semicolon.
    pub text: String,
    /// Where it starts in the script.
    pub position: SourcePosition,
    /// The kind of transaction that it belongs to.
    pub kind: StatementKind,
    /// PostgreSQL's command tag, such as `CREATE TABLE`.
    pub command: String,
    /// What runs it.
    pub route: StatementRoute,
}

impl RoutedStatement {
    /// A statement that AeroDB adds at `position`.
    pub fn generate(text: String, position: SourcePosition, route: StatementRoute) -> Self {
        let (kind, command) = classify_statement(&text);
        Self { text, position, kind, command: command.to_uppercase(), route }
    }

    /// The statement without its route.
    pub fn as_borrowed(&self) -> ScriptStatement<'_> {
        let Self { text, position, kind, command, .. } = self;
        ScriptStatement { text, position: *position, kind: *kind, command: command.clone() }
    }

    /// Whether it is a `BEGIN` with the option `READ ONLY`.
    pub fn begins_read_only(&self) -> bool {
        if self.kind != StatementKind::Begin {
            return false;
        }
        let command = parse_session_script(&self.text).unwrap_or_default().pop();
        let Some((_, SessionCommand::Transaction(TransactionCommand::Begin { modes, .. }))) =
            command
        else {
            return false;
        };
        let access = modes.iter().rfind(|mode| mode.name == "transaction_read_only");
        access.is_some_and(|mode| mode.value.as_deref() == Some("on"))
    }

    /// Whether it is worth asking [`StatementSource::needs_planner`] about it. This parses nothing.
    pub fn may_call_definitions(&self, catalog: &SqlCatalog) -> bool {
        self.route == StatementRoute::Query
            && matches!(self.command.as_str(), "SELECT" | "CALL" | "DO")
            && catalog.functions().any(|function| function.facts().has(CodeFeature::Definition))
    }
}

/// How the names and times in a definition are read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NameResolution {
    /// With the default search path, and in the time zone of the database.
    Default,
    /// With other settings. Each definition is then rewritten and planned by itself.
    Custom,
}

/// The number of leading `statements` that are planned together.
pub fn count_planned(statements: &[RoutedStatement], names: NameResolution) -> usize {
    let planned = statements.iter().take_while(|it| it.route == StatementRoute::Planner);
    match names {
        NameResolution::Default => planned.count(),
        NameResolution::Custom => planned
            .take(1)
            .filter(|it| !UNQUALIFIED_COMMANDS.contains(&it.command.as_str()))
            .count(),
    }
}

pub(super) fn contains_text(text: &str, word: &str) -> bool {
    text.as_bytes().windows(word.len()).any(|it| it.eq_ignore_ascii_case(word.as_bytes()))
}

/// The `CREATE TABLE AS` that a `SELECT ... INTO` stands for.
pub(super) fn find_select_into(statement: &ScriptStatement<'_>) -> Option<String> {
    if statement.command != "SELECT" || !contains_text(statement.text, "into") {
        return None;
    }
    rewrite_select_into(statement.text)
}

/// Fails unless the session can parse `text`, and run it without a client.
fn check_session_command(text: &str) -> SqlResult<()> {
    let Some((_, command)) = parse_session_script(text)?.pop() else { return Ok(()) };
    match command {
        SessionCommand::Listen(_) => Err(refuse("LISTEN here", "Use a connection.")),
        SessionCommand::Transaction(TransactionCommand::End { .. }) => {
            Err(refuse("this end of a transaction", "Write COMMIT or ROLLBACK, and then BEGIN."))
        }
        SessionCommand::Protocol => match ProtocolCommand::parse(text)? {
            ProtocolCommand::CopyTo { .. } => {
                Err(refuse("COPY TO here", "Use SELECT, or a connection."))
            }
            ProtocolCommand::CopyFrom { .. } => {
                let message = "the rows of this COPY must follow it, and end with `\\.`";
                Err(SqlError::new(sqlstate::BAD_COPY_FILE_FORMAT, message))
            }
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

/// The route of `statement`, unless it concerns a temporary object.
pub(super) fn choose_route(statement: &ScriptStatement<'_>) -> SqlResult<StatementRoute> {
    let text = statement.text;
    let route = match (statement.kind, statement.command.as_str()) {
        (StatementKind::Commit | StatementKind::Rollback, _) => {
            return Ok(StatementRoute::Boundary);
        }
        (StatementKind::Begin, _) => StatementRoute::Boundary,
        (_, "SET") if statement.sets_constraints() => return Ok(StatementRoute::Query),
        (StatementKind::Definition, "SELECT")
            if clears_search_path(TokenCursor(&tokenize(text))) =>
        {
            return Ok(StatementRoute::Session);
        }
        (_, command) if SESSION_COMMANDS.contains(&command) => StatementRoute::Session,
        (_, command) if INDIRECT_COMMANDS.contains(&command) => StatementRoute::Indirect,
        // `expand_copies` has given it its rows.
        (_, "COPY") if text.starts_with("copy ") && text.contains(" from rows") => {
            return Ok(StatementRoute::Query);
        }
        (_, "COPY" | "LISTEN" | "COMMIT" | "END" | "ABORT") => StatementRoute::Session,
        (StatementKind::Definition, _) => return Ok(StatementRoute::Planner),
        _ if statement.is_planned_write() => return Ok(StatementRoute::Planner),
        _ => return Ok(StatementRoute::Query),
    };
    check_session_command(text).map_err(|error| statement.locate_error(error))?;
    Ok(route)
}

/// Routes the statements of one session in their order.
#[derive(Default)]
pub(super) struct StatementRouter {
    /// The names of the temporary relations so far.
    temporary: SavedTables,
}

impl StatementRouter {
    /// Routes the next statement. Fails if it is an invalid command, or needs a client.
    pub(super) fn route(&mut self, statement: &ScriptStatement<'_>) -> SqlResult<RoutedStatement> {
        let mut routed = match find_select_into(statement) {
            Some(text) => RoutedStatement {
                command: statement.command.clone(),
                ..RoutedStatement::generate(text, statement.position, StatementRoute::Planner)
            },
            None => keep_statement(statement, choose_route(statement)?),
        };
        let may_be_temporary = !self.temporary.0.is_empty() || contains_text(&routed.text, "temp");
        if routed.route == StatementRoute::Planner && may_be_temporary {
            let used = if TemporaryFunctions::is_changed_by(&routed.text) {
                TemporaryUse::Direct
            } else {
                self.temporary.foresee_definition(&routed.text)
            };
            if used != TemporaryUse::None {
                routed.route = StatementRoute::Temporary(used);
                routed.kind = StatementKind::Data;
            }
        }
        Ok(routed)
    }
}

pub(super) fn keep_statement(
    statement: &ScriptStatement<'_>,
    route: StatementRoute,
) -> RoutedStatement {
    let ScriptStatement { text, position, kind, command } = statement.clone();
    // A dump qualifies all names. Its triggers, and statements that follow it, often do not.
    let is_cleared_path = route == StatementRoute::Session && command == "SELECT";
    let text = if is_cleared_path { "reset search_path" } else { text };
    RoutedStatement { text: text.to_owned(), position, kind, command, route }
}

/// Splits `script` into routed statements. One that both defines and writes becomes two, and a
/// `COPY` includes its rows.
///
/// # Errors
/// If the script cannot be split, or has a statement that needs a client.
pub fn route_script(script: &str) -> Result<Vec<RoutedStatement>, DefinitionError> {
    let script = expand_copies(script)?.script;
    let mut router = StatementRouter::default();
    let mut routed = Vec::new();
    for statement in classify_script(&script)? {
        let both = split_mixed_statement(statement.text);
        let kinds = [StatementKind::Definition, StatementKind::Data];
        let mut parts = Vec::new();
        for (text, kind) in both.iter().flatten().zip(kinds) {
            parts.push(ScriptStatement { text, kind, ..statement.clone() });
        }
        if parts.is_empty() {
            parts.push(statement);
        }
        for part in parts {
            let statement = Some(routed.len());
            let fail = |error| DefinitionError { error, statement, file: None };
            routed.push(router.route(&part).map_err(fail)?);
        }
    }
    Ok(routed)
}

/// Rewrites each `DISABLE TRIGGER ALL` that `statements` undo later, so that it can run by itself.
/// The planner must have accepted them together.
pub fn replace_key_suspensions(statements: &mut [RoutedStatement]) {
    let borrowed: Vec<_> = statements.iter().map(RoutedStatement::as_borrowed).collect();
    for suspension in list_suspensions(&borrowed) {
        statements[suspension.statement_index].text = suspension.replacement;
    }
}
