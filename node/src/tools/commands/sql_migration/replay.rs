//! Finds all unsupported statements for `aerodb check`: applies migration files to a temporary
//! node, and continues after each statement that the node refuses.

use aerodb_ddl::{CheckReport, FileOutline, ReportedError, SUPABASE_DEFAULT_GRANTS_ON};
use aerodb_engine::sql::interpreter::base::sqlstate;
use indicatif::ProgressBar;
use serde_json::{Value, json};

use super::files::MigrationFile;
use super::session::{BUCKETS, MigrationSession, is_temporary};
use super::upload::UploadOutcome;
use crate::shared::client::Error;
use crate::shared::output::{CommandOutput, OutputFormat, set_progress_message};
use crate::tools::admin_requests::{read_json, run_sql};
use crate::tools::local::IsolatedNode;
use crate::tools::progress_bar::start_spinner;

/// The check stops after this many refused statements, because each needs further attempts.
const REFUSALS_MAX: usize = 500;

/// A temporary node with a project's accepted statements, and the report of the refused ones.
pub(super) struct ReplayedProject {
    node: IsolatedNode,
    output: CommandOutput,
    pub(super) report: CheckReport,
}

impl ReplayedProject {
    pub(super) async fn replay(
        files: &[MigrationFile],
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let spinner = start_spinner(output, "preparing a temporary node");
        let node = IsolatedNode::start().await?;
        // This format omits the progress of each step, which would overwrite the spinner.
        let quiet = CommandOutput::new(OutputFormat::Json);
        let session = MigrationSession { client: node.client(), output: quiet };
        let report = node.guard(replay_files(&session, files, &spinner)).await?;
        Ok(Self { node, output, report })
    }

    /// Completes the report with the errors in functions, views and blocks.
    pub(super) async fn inspect_code(mut self) -> anyhow::Result<CheckReport> {
        if self.report.stopped_at.is_none() {
            let session = MigrationSession { client: self.node.client(), output: self.output };
            let request = json!({ "action": "inspect", "blocks": self.report.list_blocks() });
            let _spinner = start_spinner(self.output, "checking functions and views");
            let inspection = async { anyhow::Ok(session.post(&request).await?.code) };
            let findings = self.node.guard(inspection).await?;
            self.report.add_findings(findings);
        }
        Ok(self.report)
    }

    /// The buckets that the files have created, as the storage API lists them.
    pub(super) async fn list_buckets(&self) -> anyhow::Result<Value> {
        self.node.guard(async { anyhow::Ok(read_json(self.node.client(), BUCKETS).await?) }).await
    }
}

async fn replay_files(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
    spinner: &ProgressBar,
) -> anyhow::Result<CheckReport> {
    // Policies are translated, and so checked, only for the roles that have a privilege.
    run_sql(session.client, SUPABASE_DEFAULT_GRANTS_ON).await?;
    // A real run plans all migrations before it applies one, and can be refused already then.
    let migrations: Vec<_> = files.iter().filter(|it| !it.is_seed()).collect();
    let planned = session.post(&json!({ "action": "check", "files": migrations })).await;
    let mut report = CheckReport::default();
    for (index, file) in files.iter().enumerate() {
        let message = format!("checking {} ({} of {})", file.label(), index + 1, files.len());
        set_progress_message(spinner, &message);
        if file.is_duplicate {
            report.refuse_file(&file.file_name, describe_duplicate());
        }
        replay_file(session, file, &mut report).await?;
        if report.stopped_at.is_some() {
            break;
        }
    }
    // Report the planning error only if no refused statement explains it.
    if let Err(error) = planned
        && report.refused.is_empty()
    {
        let version = error.problem().and_then(|it| it.body["version"].as_str());
        let file = files.iter().find(|it| Some(it.version.as_str()) == version);
        report.refuse_file(file.map_or("", |it| &it.file_name), read_refusal(error)?);
    }
    Ok(report)
}

/// Applies a file. If it fails, applies ever smaller parts of it to find each failing statement.
async fn replay_file(
    session: &MigrationSession<'_>,
    file: &MigrationFile,
    report: &mut CheckReport,
) -> anyhow::Result<()> {
    // A file that is too large for one migration is checked only up to its first failure.
    if let Some(script) = &file.streamed {
        let failure = match session.upload(file, script).await? {
            UploadOutcome::Applied(_) => None,
            UploadOutcome::Failed(failure) => Some(failure),
            UploadOutcome::NeedsParts(_) => session.apply_parts(file, script).await?,
        };
        if let Some(failure) = failure {
            let refusal =
                ReportedError { line: Some(failure.line), ..read_refusal(failure.error)? };
            report.refuse_file(&file.file_name, refusal);
            report.stopped_at = Some(file.file_name.clone());
        }
        return Ok(());
    }
    let mut outline = match FileOutline::read(&file.file_name, &file.sql) {
        Ok(outline) => outline,
        Err(error) => {
            report.refuse_file(&file.file_name, error.into());
            report.stopped_at = Some(file.file_name.clone());
            return Ok(());
        }
    };

    // The version of a duplicate is taken, so it runs as a plain script.
    let whole = if file.is_duplicate { &MigrationFile::of_script(&file.sql) } else { file };
    if let Some(file_error) = attempt(session, whole).await? {
        let known_count = report.refused.len();
        // Each part is a range of statements. `divide` isolates the one on the failing line.
        let mut parts = outline.divide(outline.span(), file_error.line);
        while !parts.is_empty() {
            if report.refused.len() >= REFUSALS_MAX {
                report.stopped_at = Some(file.file_name.clone());
                break;
            }
            let part = parts.remove(0);
            match attempt(session, &MigrationFile::of_script(&outline.render(&part))).await? {
                None => outline.accept(part),
                Some(error) if part.len() == 1 => {
                    report.refuse_statement(&mut outline, part.start, error)
                }
                Some(error) => parts = [outline.divide(part, error.line), parts].concat(),
            }
        }
        if let Some(cleanup) = outline.render_cleanup()
            && let Some(error) = attempt(session, &MigrationFile::of_script(&cleanup)).await?
        {
            report.refuse_file(&file.file_name, ReportedError { line: None, ..error });
        }
        // Every part has succeeded separately, so the error belongs to the file as a whole.
        if report.refused.len() == known_count {
            report.refuse_file(&file.file_name, file_error);
        }
    }
    report.add_file(outline);
    Ok(())
}

/// Applies `file`. Returns the node's refusal, or `None` on success.
async fn attempt(
    session: &MigrationSession<'_>,
    file: &MigrationFile,
) -> anyhow::Result<Option<ReportedError>> {
    session.attempt(file).await?.map(read_refusal).transpose()
}

/// Fails if the node, and not the SQL, has caused `error`.
fn read_refusal(error: Error) -> anyhow::Result<ReportedError> {
    let problem = match error.problem() {
        Some(problem) if !is_temporary(&error) => problem,
        _ => return Err(error.into()),
    };
    let mut refusal =
        serde_json::from_value(problem.body["sql"].clone()).unwrap_or_else(|_| ReportedError {
            sqlstate: sqlstate::INVALID_OBJECT_DEFINITION.to_string(),
            message: problem.reason(),
            ..ReportedError::default()
        });
    refusal.line = problem.body["step_line"].as_u64().or(refusal.line);
    Ok(refusal)
}

fn describe_duplicate() -> ReportedError {
    ReportedError {
        sqlstate: sqlstate::DUPLICATE_OBJECT.to_string(),
        message: "another file has the same version".to_owned(),
        hint: Some("Give it a version of its own.".to_owned()),
        line: None,
    }
}
