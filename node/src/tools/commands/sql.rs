//! `aerodb sql`: runs statements from an argument, a file, standard input or a prompt.

mod input;
mod render;
mod statement_end;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aerodb_engine::sql::interpreter::CodeFacts;
use clap::Args;
use serde_json::json;
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt, BufReader};

pub(crate) use self::input::{
    ScriptChunks, ScriptFile, normalize_line_endings, read_script, read_text_file,
};
pub(super) use self::render::render_error;
use self::render::{ScriptResponse, render_result};
use self::statement_end::{InputState, scan_input};
use super::sql_migration::{self, PartCommits, ScriptContent};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, Error};
use crate::shared::exit::UserError;
use crate::shared::output::{self, CommandOutput};

/// The size of a request to `/admin/sql`.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// Whether `script` has more than white space and comments.
pub(super) fn has_statements(script: &str) -> bool {
    scan_input(script) != InputState::Empty
}

/// The statements to run.
#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  aerodb sql "select count(*) from orders"
  aerodb sql --file migration.sql --dry-run

Without SQL or --file, statements are read from standard input. On a terminal, end each with a
semicolon; \r discards the current input and \q quits."#)]
pub(crate) struct SqlCommand {
    /// Statements to run, separated by semicolons
    #[arg(value_name = "SQL", conflicts_with = "file")]
    sql: Option<String>,
    /// File that contains the statements, or - for standard input
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Check the statements without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Refuse statements that can write
    #[arg(long)]
    read_only: bool,
    /// Run queries with the rights of this user: an ID, an email address, or anon
    #[arg(long, value_name = "USER", conflicts_with = "batched")]
    as_user: Option<String>,
    /// Run the script as a migration, which changes large tables online, in batches
    #[arg(long, conflicts_with = "read_only")]
    batched: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the statements and prints their results.
pub(crate) async fn run(command: SqlCommand, output: CommandOutput) -> anyhow::Result<()> {
    let script = match (&command.sql, &command.file) {
        (Some(sql), _) => Some(ScriptContent::Whole(sql.clone())),
        (None, Some(file)) => Some(ScriptContent::read(file)?),
        (None, None) if std::io::stdin().is_terminal() => None,
        (None, None) => Some(ScriptContent::read(Path::new("-"))?),
    };
    let client = command.connect.query_client(None)?;
    let runner = ScriptRunner { command: &command, client, output };
    match script {
        Some(ScriptContent::Whole(script))
            if runner.build_body(&script).to_string().len() <= REQUEST_BYTES_MAX =>
        {
            runner.run_script(&script).await
        }
        Some(content) => runner.run_large(content).await,
        None => runner.run_interactively().await,
    }
}

/// Adds the line that asks for steps on large tables. It comes last, so errors keep their lines.
fn request_steps(script: &str) -> String {
    format!("{script}\n-- aerodb:batched\n")
}

struct ScriptRunner<'a> {
    command: &'a SqlCommand,
    client: ClusterClient,
    output: CommandOutput,
}

impl ScriptRunner<'_> {
    fn build_body(&self, script: &str) -> serde_json::Value {
        let SqlCommand { dry_run, read_only, as_user, .. } = self.command;
        let mut body = json!({ "sql": script, "dry_run": dry_run, "read_only": read_only });
        if let Some(user) = as_user {
            body["as_user"] = json!(user);
        }
        body
    }

    /// Runs a script that exceeds one request, as a migration.
    async fn run_large(&self, mut content: ScriptContent) -> anyhow::Result<()> {
        let command = self.command;
        if command.read_only || command.as_user.is_some() {
            let what = "with --read-only or --as-user, a script can have at most 1 MiB";
            return Err(UserError::usage(what).remedy("split the script").into());
        }
        if let ScriptContent::Streamed(script) = &mut content {
            if command.batched {
                Arc::make_mut(script).commits = PartCommits::Separately;
            } else if script.summary.has_transaction {
                Arc::make_mut(script).commits = PartCommits::Together;
            }
        }
        if !command.batched {
            self.output.note("the script exceeds 1 MiB, so it runs as a migration without results");
        } else if let ScriptContent::Whole(script) = &mut content {
            *script = request_steps(script);
        }
        sql_migration::run_content(&self.client, content, command.dry_run, self.output).await
    }

    async fn run_script(&self, script: &str) -> anyhow::Result<()> {
        let (SqlCommand { dry_run, read_only, .. }, output) = (self.command, self.output);
        // A migration would run with the operator's rights.
        let can_migrate = !read_only && self.command.as_user.is_none();
        let has_buckets = can_migrate && aerodb_ddl::uses_buckets(&CodeFacts::of_script(script));
        if self.command.batched {
            let script = request_steps(script);
            return sql_migration::run_script(&self.client, &script, *dry_run, output).await;
        }
        // The rows of a dump can belong to tables of other services, which only a migration skips.
        let has_copy_rows = can_migrate && script.lines().any(|line| line == r"\.");
        if (has_buckets || has_copy_rows)
            && sql_migration::needs_migration(&self.client, script, output).await
        {
            return sql_migration::run_script(&self.client, script, *dry_run, output).await;
        }
        // A script can have several transactions, so only one that changes nothing is repeatable.
        let request = if *dry_run || !can_migrate {
            ApiRequest::read_with_body("/admin/sql")
        } else {
            ApiRequest::post("/admin/sql").with_script_timeout()
        };
        let body = self.build_body(script);
        let response = self.client.send(&request.json(&body)?).await;
        let response = response.map_err(|error| self.explain_error(error, script))?;
        if output.is_json() {
            // Not parsed, so that `numeric` values keep all their digits.
            return Ok(output.json(&response.json::<Box<RawValue>>()?)?);
        }
        let ScriptResponse { results, notices } = response.json()?;
        for notice in notices {
            output.note(format!("{}:  {}", notice.level.to_uppercase(), notice.message));
        }
        for result in &results {
            output.line(render_result(result))?;
        }
        if *dry_run {
            output.hint("Dry run: nothing was changed.");
        }
        Ok(())
    }

    fn explain_error(&self, error: Error, script: &str) -> anyhow::Error {
        match error.problem().filter(|_| !self.output.is_json()) {
            Some(problem) if problem.body["sql"].is_object() => {
                UserError::failed(render_error(problem, script)).into()
            }
            _ => error.into(),
        }
    }

    async fn run_interactively(&self) -> anyhow::Result<()> {
        self.output.hint(r"End each statement with a semicolon. \r discards the input, \q quits.");
        // Read asynchronously, so that the client notices when a node closes an idle connection.
        let mut lines = BufReader::new(tokio::io::stdin()).lines();
        let mut script = String::new();
        loop {
            let state = scan_input(&script);
            if state == InputState::Complete
                && let Err(error) = self.run_script(&script).await
            {
                if output::is_closed_pipe(&error) {
                    return Err(error);
                }
                self.output.note(format!("error: {error:#}"));
            }
            if matches!(state, InputState::Complete | InputState::Empty) {
                script.clear();
            }
            self.output.prompt(state.prompt())?;
            let Some(line) = lines.next_line().await? else { break };
            match line.trim() {
                r"\q" => break,
                "quit" | "exit" if script.is_empty() => break,
                r"\r" => script.clear(),
                command if command.starts_with('\\') && state != InputState::InQuotes => {
                    self.output.note(format!(r"error: unknown command {command}; use \r or \q"));
                }
                _ => script.push_str(&format!("{line}\n")),
            }
        }
        if !script.is_empty() {
            self.output.note("The unfinished input was not run.");
        }
        Ok(())
    }
}
