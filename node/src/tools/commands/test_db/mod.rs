//! `aerodb test db`: runs pgTAP tests.
//!
//! All files run on one temporary fork of the cluster, each over a connection of its own.

mod database;
mod includes;
mod library;
mod report;

use std::path::{Path, PathBuf};

use aerodb_ddl::read_test_script;
use clap::{Args, Subcommand};
use serde_json::json;

use crate::shared::client::ConnectArgs;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::fork::until_stopped;
use database::TestDatabase;
use includes::ExpandedScript;
use report::FileReport;

/// The nesting of directories of tests, which symbolic links could make endless.
const DIRECTORY_DEPTH_MAX: usize = 16;

/// The kinds of tests.
#[derive(Debug, Subcommand)]
pub(crate) enum TestCommand {
    /// Run pgTAP tests on a temporary copy of the database
    Db(TestDbCommand),
}

/// The flags of `aerodb test db`.
#[derive(Debug, Args)]
pub(crate) struct TestDbCommand {
    /// Files, or directories with *.sql and *.pg files
    #[arg(value_name = "PATH", default_value = "supabase/tests")]
    paths: Vec<PathBuf>,
    /// Also print the assertions that pass
    #[arg(long, short)]
    verbose: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Runs the command.
pub(crate) async fn run(command: TestCommand, output: CommandOutput) -> anyhow::Result<()> {
    let TestCommand::Db(command) = command;
    let finished = until_stopped(run_tests(command, output)).await?;
    Ok(finished.ok_or_else(|| UserError::failed("the tests were interrupted"))?)
}

async fn run_tests(command: TestDbCommand, output: CommandOutput) -> anyhow::Result<()> {
    let mut files = Vec::new();
    for path in &command.paths {
        collect_files(path, 0, &mut files)?;
    }
    if files.is_empty() {
        let error = UserError::usage("no tests were found");
        return Err(error.remedy("add a file such as supabase/tests/notes.sql").into());
    }
    command.connect.refuse_ambiguous_target()?;
    let source = command.connect.client()?;
    let database = TestDatabase::start(&source, output).await?;
    let mut reports = Vec::new();
    for path in &files {
        let report = run_file(&database, path).await?;
        if !output.is_json() {
            output.line(report.render(command.verbose))?;
        }
        reports.push(report);
    }
    let assertions: usize = reports.iter().map(|report| report.assertions.len()).sum();
    let failed = reports.iter().filter(|report| !report.has_passed()).count();
    let summary = format!("{} files, {assertions} assertions", reports.len());
    output.result(&json!({ "passed": failed == 0, "files": reports }), || summary)?;
    if failed > 0 {
        return Err(UserError::failed(format!("{failed} of {} files failed", files.len())).into());
    }
    Ok(())
}

/// Adds the files in the order of their names, so that `000-setup.sql` runs first.
fn collect_files(path: &Path, depth: usize, files: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    let unreadable = |error: std::io::Error| {
        UserError::usage(format!("cannot read {}", path.display())).why(error.to_string())
    };
    if !std::fs::metadata(path).map_err(unreadable)?.is_dir() {
        let is_test = path.extension().is_some_and(|it| it == "sql" || it == "pg");
        files.extend((is_test || depth == 0).then(|| path.to_owned()));
        return Ok(());
    }
    anyhow::ensure!(depth < DIRECTORY_DEPTH_MAX, "{} is nested too deeply", path.display());
    let entries = std::fs::read_dir(path).map_err(unreadable)?.map(|it| it.map(|it| it.path()));
    let mut entries = entries.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    entries.retain(|it| !it.file_name().unwrap_or_default().to_string_lossy().starts_with('.'));
    entries.sort();
    entries.iter().try_for_each(|entry| collect_files(entry, depth + 1, files))
}

/// Fails only if the fork accepts no connection. Any other error is part of the report.
async fn run_file(database: &TestDatabase, path: &Path) -> anyhow::Result<FileReport> {
    let mut report = FileReport::new(path);
    let script = match ExpandedScript::read(path) {
        Ok(script) => script,
        Err(error) => return Ok(report.abort(1, format!("{error:#}"))),
    };
    let statements = match read_test_script(&script.text, &library::describe_library()) {
        Ok(statements) => statements,
        Err(error) => {
            let hint =
                error.hint.as_ref().map(|hint| format!("\nHINT:  {hint}")).unwrap_or_default();
            return Ok(report.abort(
                error.position.map_or(1, |it| script.find_origin(it.line)),
                format!("{}{hint}", error.message),
            ));
        }
    };
    let connection = database.connect().await?;
    for statement in statements {
        let line = script.find_origin(statement.line);
        match connection.run(&statement.sql).await {
            Ok(results) => report.add_results(line, &results),
            Err(error) => {
                connection.close().await;
                return Ok(report.abort(line, error));
            }
        }
    }
    connection.close().await;
    Ok(report.finish())
}
