//! `aerodb check`: reports whether the SQL of a Supabase project runs, on a temporary node.

use aerodb_ddl::{CheckReport, SqlDiagnostic};
use clap::Args;
use serde_json::json;

use super::directory::{MigrationDirectory, SkippedFile};
use super::files::{MigrationFile, parse_version, read_roles, read_seeds};
use super::replay::ReplayedProject;
use super::session::MigrationSession;
use crate::shared::dev_project::ProjectLayout;
use crate::shared::exit::UserError;
use crate::shared::os::StopSignals;
use crate::shared::output::CommandOutput;
use crate::tools::local::ProjectLocationArgs;
use crate::tools::supabase_config::SupabaseConfig;

/// Arguments of `aerodb check`.
#[derive(Debug, Args)]
pub(crate) struct CheckCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Do not check the seed files
    #[arg(long)]
    no_seed: bool,
}

pub(crate) async fn check_project(
    command: &CheckCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let root = command.location.find()?;
    if ProjectLayout::detect(&root)? == ProjectLayout::Native {
        let error = UserError::usage(format!("{} is an AeroDB project", root.display()));
        return Err(error.remedy("check it with `aerodb deploy --dry-run`").into());
    }
    let (directory, config) =
        (root.join("migrations"), SupabaseConfig::read_or_default(&root, output)?);
    let mut config = config.with_remote(None, output)?;
    config.mark_templates_applied();
    config.print_unapplied(output);
    let MigrationDirectory { mut files, skipped } = if directory.exists() {
        MigrationDirectory::read(&directory, &[], true)?
    } else {
        MigrationDirectory::default()
    };
    for SkippedFile { file, reason } in &skipped {
        output.note(format!("skipping {file}: {reason}"));
    }
    if let Some(script) = read_roles(&root)? {
        files.insert(0, MigrationFile::of_roles(&script, &files));
    }
    if !command.no_seed {
        files.extend(read_seeds(&root, &config.find_seed_files()?.paths)?);
    }
    let check = async { ReplayedProject::replay(&files, output).await?.inspect_code().await };
    // An interrupted check must still delete the node's data.
    let mut signals = StopSignals::listen()?;
    let report = tokio::select! {
        report = check => report?,
        () = signals.stop() => return Err(UserError::failed("the check was interrupted").into()),
    };
    let (verdict, summary) = judge(&report, files.len());
    let result = json!({
        "verdict": verdict,
        "file_count": files.len(),
        "function_count": report.function_count,
        "refused": report.refused,
        "failing": report.failing,
        "warnings": report.warnings,
        "stopped_at": report.stopped_at,
    });
    output.result(&result, || {
        let refused = render_section("Statements that stop a migration", &report.refused);
        let failing = render_section("Statements that fail if they are reached", &report.failing);
        let warnings = render_section("Statements that work only in AeroDB", &report.warnings);
        format!("{refused}{failing}{warnings}{summary}")
    })?;
    if report.refused.is_empty() && report.failing.is_empty() {
        return Ok(());
    }
    Err(UserError::failed("the project needs changes").into())
}

/// After the cluster has refused one statement of `pending`, prints all that it would refuse.
pub(super) async fn print_all_refusals(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
    pending: &[MigrationFile],
) {
    let Ok(status) = session.read().await else { return };
    let mut applied = status.applied.iter().filter(|it| parse_version(&it.version).is_some());
    let has_all_files = applied.all(|it| files.iter().any(|file| file.version == it.version));
    if session.output.is_json() || !has_all_files {
        return;
    }
    let Ok(replayed) = ReplayedProject::replay(files, session.output).await else { return };
    let report = replayed.report;
    // If an applied file is refused, the cluster has definitions that the files do not create.
    let is_pending = |it: &SqlDiagnostic| pending.iter().any(|file| file.file_name == it.file);
    let causes = report.refused.iter().filter(|it| it.caused_by.is_none());
    if causes.count() > 1 && report.refused.iter().all(is_pending) {
        let title = "Statements that would stop the migrations of an empty cluster";
        session.output.note(render_section(title, &report.refused).trim_end());
    }
}

/// The verdict, and its sentence.
fn judge(report: &CheckReport, file_count: usize) -> (&'static str, String) {
    let checked = match &report.stopped_at {
        Some(file) => format!("The check stopped at {file}."),
        None => format!("Checked {file_count} files and {} functions.", report.function_count),
    };
    let (verdict, meaning) = match (report.refused.is_empty(), report.failing.is_empty()) {
        (true, true) => ("unchanged", "The SQL runs unchanged."),
        (true, false) => ("applies", "The migrations apply, but some statements can fail."),
        (false, _) => ("refused", "The migrations do not apply."),
    };
    (verdict, format!("{checked} {meaning}"))
}

/// Statements that only lack a refused object are counted, and not listed.
fn render_section(title: &str, diagnostics: &[SqlDiagnostic]) -> String {
    if diagnostics.is_empty() {
        return String::new();
    }
    let mut lines = vec![format!("{title}:")];
    for it in diagnostics.iter().filter(|it| it.caused_by.is_none()) {
        let SqlDiagnostic { file, line, object, message, alternative, .. } = it;
        let place = if file.is_empty() { String::new() } else { format!("{file}:{line}: ") };
        lines.push(format!("  {place}{object}: {message}"));
        lines.extend(alternative.iter().map(|text| format!("    {text}")));
    }
    let dependent_count = diagnostics.iter().filter(|it| it.caused_by.is_some()).count();
    if dependent_count > 0 {
        lines.push(format!("  Statements that only lack a refused object: {dependent_count}"));
    }
    lines.join("\n") + "\n\n"
}
