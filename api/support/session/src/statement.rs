//! Splits a query string into statements, and decides what runs each.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use aerodb_ddl::{StatementKind, classify_script, read_full_vacuum, split_mixed_statement};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CodeFacts, CodeFeature, DiscardTarget, SessionCommand, SqlError, SqlResult, SqlStatement,
    TransactionCommand, parse_session_script, rewrite_select_into,
};

use crate::errors::build_hinted_error;
use crate::{DatabaseSession, convert_problem};

/// Longer SQL is parsed on a query thread, so that it does not delay other connections.
pub(crate) const INLINE_SOURCE_BYTES_MAX: usize = 4 << 10;
/// The maximum number of statements in one query string.
const STATEMENTS_MAX: usize = 50_000;

/// One statement of a query string.
#[derive(Debug)]
pub struct SessionStatement {
    text: String,
    /// The number of characters before the statement in the query string.
    preceding_characters: usize,
    pub(crate) action: StatementAction,
    /// The latest catalog revision at which it was found to write one row, or else `u64::MAX`.
    pub(crate) point_write_revision: AtomicU64,
    /// The catalog revision at which its columns were last described, or `u64::MAX` if no
    /// client keeps a description.
    pub(crate) described_revision: AtomicU64,
}

/// How a statement is executed.
#[derive(Debug)]
pub(crate) enum StatementAction {
    /// A query, or a command such as `BEGIN` or `SET`. It is never [`SessionCommand::Planned`],
    /// which `classify_planned` resolves.
    Command(SessionCommand),
    /// DDL or `TRUNCATE`, with its command tag.
    Definition(String),
    /// A function call that changes the schema, such as `SELECT pgmq.create('jobs')`.
    DefiningCall {
        definition: String,
        query: String,
    },
    Vacuum {
        is_full: bool,
    },
    /// `ANALYZE`, which has nothing to do.
    Analyze,
}

impl SessionStatement {
    /// A `COPY ... FROM STDIN` of a connection. The session runs it like an `INSERT`.
    pub fn for_copy(text: String) -> Self {
        Self {
            text,
            preceding_characters: 0,
            action: StatementAction::Command(SessionCommand::Query("INSERT")),
            point_write_revision: AtomicU64::new(u64::MAX),
            described_revision: AtomicU64::new(u64::MAX),
        }
    }

    /// The source, without the semicolon.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether it is `COPY`, or a statement about cursors or prepared statements.
    pub fn is_for_protocol(&self) -> bool {
        matches!(self.action, StatementAction::Command(SessionCommand::Protocol))
    }

    /// Whether it is `COMMIT`, `ROLLBACK` or `ROLLBACK TO`, which can run in a failed transaction.
    pub fn can_run_after_failure(&self) -> bool {
        matches!(
            self.action,
            StatementAction::Command(SessionCommand::Transaction(
                TransactionCommand::End { .. } | TransactionCommand::RollBackTo(_)
            ))
        )
    }

    /// Whether it is `COMMIT`.
    pub fn is_commit(&self) -> bool {
        matches!(
            self.action,
            StatementAction::Command(SessionCommand::Transaction(TransactionCommand::End {
                commits: true,
                ..
            }))
        )
    }

    /// Whether it is `DISCARD ALL`.
    pub fn discards_all(&self) -> bool {
        matches!(self.action, StatementAction::Command(SessionCommand::Discard(DiscardTarget::All)))
    }

    /// The position of an error of this statement in the query string, in characters from 1.
    pub fn locate_error(&self, error: &SqlError) -> Option<usize> {
        let position = error.position?;
        let mut lengths = self.text.split_inclusive('\n').map(|line| line.chars().count());
        let lines_before = usize::try_from(position.line).ok()?.checked_sub(1)?;
        let before: usize = lengths.by_ref().take(lines_before).sum();
        let column = usize::try_from(position.column).ok()?;
        // A position beyond the end of its line cannot refer to this statement's text.
        (column <= lengths.next()? + 1).then_some(self.preceding_characters + before + column)
    }
}

/// Whether a `DO` block contains no DDL, so that the interpreter can run it.
fn is_plain_block(text: &str) -> bool {
    !CodeFacts::of_script(text).has(CodeFeature::Definition) && SqlStatement::parse(text).is_ok()
}

/// Decides whether the DDL planner or the interpreter runs a statement that could need either.
fn classify_planned(text: &str) -> SqlResult<StatementAction> {
    let query = |tag| StatementAction::Command(SessionCommand::Query(tag));
    let statement = classify_script(text)?.pop();
    let Some(statement) = statement else { return Ok(query("SELECT")) };
    if statement.command == "SELECT"
        && let Some([definition, query]) = split_mixed_statement(text)
    {
        return Ok(StatementAction::DefiningCall { definition, query });
    }
    let is_definition = statement.kind == StatementKind::Definition;
    Ok(match statement.command.as_str() {
        "VACUUM" => StatementAction::Vacuum { is_full: read_full_vacuum(text)?.is_some() },
        "ANALYZE" => StatementAction::Analyze,
        "DO" if !is_definition || is_plain_block(text) => query("DO"),
        "TRUNCATE" => StatementAction::Definition("TRUNCATE TABLE".to_owned()),
        tag if is_definition || statement.is_planned_write() => {
            StatementAction::Definition(tag.to_owned())
        }
        // The interpreter runs it, or says why it is not supported.
        _ => query("SELECT"),
    })
}

fn split_statements(script: &str) -> SqlResult<Vec<Arc<SessionStatement>>> {
    let commands = parse_session_script(script)?;
    if commands.len() > STATEMENTS_MAX {
        let message = format!("the query string exceeds statements_max ({STATEMENTS_MAX})");
        return Err(build_hinted_error(sqlstate::PROGRAM_LIMIT_EXCEEDED, message, "Split it."));
    }
    let mut statements = Vec::with_capacity(commands.len());
    let mut offset = 0;
    let mut preceding_characters = 0;
    for (text, command) in commands {
        // `text` is a slice of `script`, so the difference of their addresses is its byte offset.
        let start = text.as_ptr().addr() - script.as_ptr().addr();
        preceding_characters += script[offset..start].chars().count();
        offset = start;
        let mut text = text.to_owned();
        let action = match command {
            SessionCommand::Planned => {
                text = rewrite_select_into(&text).unwrap_or(text);
                classify_planned(&text)?
            }
            other => StatementAction::Command(other),
        };
        statements.push(Arc::new(SessionStatement {
            text,
            preceding_characters,
            action,
            point_write_revision: AtomicU64::new(u64::MAX),
            described_revision: AtomicU64::new(u64::MAX),
        }));
    }
    Ok(statements)
}

impl DatabaseSession {
    /// Splits a query string into its statements.
    pub async fn parse(&self, text: &str) -> SqlResult<Vec<Arc<SessionStatement>>> {
        if self.names_unconverted_partition(text) {
            Box::pin(self.wait_for_partitions(text)).await?;
        }
        if text.len() <= INLINE_SOURCE_BYTES_MAX {
            return split_statements(text);
        }
        let text = text.to_owned();
        self.run_on_thread(move || split_statements(&text)).await
    }

    /// Runs CPU-intensive `work` on a query thread, so that it does not delay other connections.
    pub(crate) async fn run_on_thread<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> SqlResult<T> + Send + 'static,
    ) -> SqlResult<T> {
        let running = self.state.blocking_of(Some(&self.caller), move |_| Ok(work()));
        let done = self.interrupt.guard(running).await?;
        done.map_err(|problem| convert_problem(&problem))?
    }
}
