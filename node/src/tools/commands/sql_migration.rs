//! `aerodb migration new | up | status | resume | revert | mark`.

mod authoring;
mod bucket_diff;
mod check;
mod content;
mod default_grants;
mod deployment;
mod development;
mod directory;
mod files;
mod parts;
mod project;
mod rehearsal;
mod replay;
mod session;
mod single;
mod upload;

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::{Value, json};

pub(super) use self::authoring::{DiffCommand, diff_database};
pub(crate) use self::check::{CheckCommand, check_project};
pub(super) use self::content::{PartCommits, ScriptContent};
use self::default_grants::{ExposureGuard, guard_exposure};
pub(super) use self::deployment::SqlDeployment;
pub(super) use self::development::DevMigrator;
use self::files::{
    CONFIGURATION_VERSION, FileState, MigrationFile, MigrationStatus, UNKNOWN_HISTORY,
    compare_files,
};
use self::parts::PART_PREFIX;
use self::project::MigrationProject;
use self::session::MigrationSession;
pub(crate) use self::single::CheckedMigration;
use crate::shared::client::{ClusterClient, ConnectArgs};
use crate::shared::exit::UserError;
use crate::shared::local_node::{SUPABASE_DIRECTORY, find_project_directory};
use crate::shared::output::{Align, CommandOutput, TextTable};
use crate::tools::admin_requests::run_sql;
use crate::tools::row_security::RowSecurityGuard;
use crate::tools::supabase_config::{REVOKE_DEFAULT_GRANTS, RemoteArgs};

/// How long a request may take. One request checks all pending files, which can be hundreds.
const CHECK_TIME: std::time::Duration = std::time::Duration::from_secs(600);

/// The size of the files in one check, which leaves space for their encoding in the request.
const CHECKED_BYTES_MAX: usize = 6 << 20;

/// Commands for SQL migrations.
#[derive(Debug, Subcommand)]
pub(crate) enum MigrationCommand {
    /// Create an empty migration file, with the current time as its version
    New {
        /// Name of the migration, such as add_tags
        name: String,
        /// Directory of the migration files
        #[arg(long, value_name = "DIRECTORY", default_value_os_t = find_default_directory())]
        dir: PathBuf,
    },
    /// Check all pending migration files, take a snapshot, and apply them in order
    Up {
        /// Also apply the seed files that have not run, and create the configured buckets
        #[arg(long)]
        include_seed: bool,
        /// Also apply files that are older than an applied one, or that the source of `aerodb move`
        /// may have applied
        #[arg(long)]
        include_all: bool,
        /// Also run roles.sql on a cluster that has applied migrations
        #[arg(long)]
        include_roles: bool,
        /// Check the pending files and report which are atomic, without changing anything
        #[arg(long)]
        dry_run: bool,
        /// Apply the pending files to a temporary fork of the cluster instead, and report the
        /// duration and the changed rows. Needs the permission to create backups
        #[arg(long, conflicts_with = "dry_run")]
        rehearse: bool,
        #[command(flatten)]
        remote: RemoteArgs,
        #[command(flatten)]
        source: DirectoryArgs,
    },
    /// Compare the migration files with those that the cluster has applied
    #[command(visible_alias = "list")]
    Status(DirectoryArgs),
    /// Continue the unfinished migration
    Resume {
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Undo the unfinished migration, restoring the tables that it affects from its snapshot
    Revert {
        /// Do not ask before discarding later writes to those tables
        #[arg(long, short)]
        yes: bool,
        #[command(flatten)]
        connect: ConnectArgs,
    },
    /// Record files as applied without running them, as after `aerodb move`
    Mark {
        /// Last version to record, or the version of a changed file whose new content to accept
        #[arg(value_name = "VERSION")]
        through: String,
        #[command(flatten)]
        source: DirectoryArgs,
    },
}

/// The files and the cluster.
#[derive(Debug, Args)]
pub(crate) struct DirectoryArgs {
    /// Directory of files named VERSION_NAME.sql
    #[arg(long, value_name = "DIRECTORY", default_value_os_t = find_default_directory())]
    dir: PathBuf,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The files whose atomicity a dry run prints.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum AtomicityReport {
    #[default]
    AllFiles,
    NeedingAttention,
}

/// How the pending files are applied.
#[derive(Default)]
struct RunOptions {
    include_all: bool,
    is_dry_run: bool,
    /// The statements that a dry run has skipped. The files are checked as if those had run.
    assumed: Vec<String>,
    atomicity_report: AtomicityReport,
    exposure_guard: ExposureGuard,
    row_security_guard: RowSecurityGuard,
}

/// The migrations of the project in the working directory.
fn find_default_directory() -> PathBuf {
    let project = find_project_directory().filter(|it| it.is_relative());
    project.unwrap_or_else(|| SUPABASE_DIRECTORY.into()).join("migrations")
}

/// Runs the command.
pub(crate) async fn run(command: MigrationCommand, output: CommandOutput) -> anyhow::Result<()> {
    let connect = match &command {
        MigrationCommand::New { name, dir } => {
            return authoring::create_migration(dir, name, output);
        }
        MigrationCommand::Up { source, .. }
        | MigrationCommand::Status(source)
        | MigrationCommand::Mark { source, .. } => &source.connect,
        MigrationCommand::Resume { connect } | MigrationCommand::Revert { connect, .. } => connect,
    };
    connect.refuse_ambiguous_target()?;
    let client = connect.query_client(Some(CHECK_TIME))?;
    let session = MigrationSession { client: &client, output };
    match command {
        // It needs no cluster, and has returned above.
        MigrationCommand::New { .. } => Ok(()),
        MigrationCommand::Up {
            include_seed,
            include_all,
            include_roles,
            dry_run,
            rehearse,
            remote,
            source,
        } => {
            let mut project = MigrationProject::read(&session, &source.dir).await?;
            project.select_remote(&session, &remote, &source.dir).await?;
            project.select_roles(&session, include_roles).await?;
            if include_seed {
                project.include_seeds(&session).await?;
            }
            if rehearse {
                return rehearsal::rehearse(project, &session, include_all).await;
            }
            let options = RunOptions { include_all, is_dry_run: dry_run, ..RunOptions::default() };
            let versions = project.apply(&session, options).await?;
            report(output, if dry_run { "checked" } else { "applied" }, &versions)
        }
        MigrationCommand::Status(source) => {
            let MigrationProject { files, skipped, .. } =
                MigrationProject::read(&session, &source.dir).await?;
            let status = session.read().await?;
            let rows = compare_files(&files, &status);
            let mut table = TextTable::new(
                ["version", "name", "state", "applied at"].map(|title| (title, Align::Left)),
            );
            for row in &rows {
                table.row([row.version.as_str(), &row.name, row.state.describe(), &row.applied_at]);
            }
            if let Some(current) = &status.current {
                output.hint(current.describe());
            }
            let result =
                json!({ "migrations": rows, "current": status.current, "skipped": skipped });
            Ok(output.result(&result, || table.to_string())?)
        }
        MigrationCommand::Resume { .. } => {
            let current = session.require_current().await?;
            session.complete(&current.version).await?;
            report(output, "applied", &[current.version])
        }
        MigrationCommand::Revert { yes, .. } => {
            let current = session.require_current().await?;
            let question = format!(
                "Restore {} from before migration {}? Later writes to them are discarded.",
                current.affected.join(", "),
                current.version
            );
            let discards_writes = current.has_writes && !current.affected.is_empty();
            if discards_writes && !yes && !output.confirm(&question)? {
                let error = UserError::failed("nothing was reverted").why(question);
                return Err(error.remedy("confirm with --yes").into());
            }
            session.revert(&current).await?;
            report(output, "reverted", &[current.version])
        }
        MigrationCommand::Mark { through, source } => {
            let files = MigrationProject::read(&session, &source.dir).await?.files;
            let files = select_marked(files, &through, &session.read().await?)?;
            let files: Vec<_> = files.iter().map(MigrationFile::to_record).collect();
            session.send(&json!({ "action": "mark", "files": files }), &files).await?;
            report(output, "marked", &list_versions(&files))
        }
    }
}

/// The files that `mark` records. A file that never ran is among them only if the user must have
/// meant it: it is `through`, or it lies between the latest applied file and `through`.
fn select_marked(
    mut files: Vec<MigrationFile>,
    through: &str,
    status: &MigrationStatus,
) -> Result<Vec<MigrationFile>, UserError> {
    let Some(last) = files.iter().position(|file| file.version == through) else {
        return Err(UserError::usage(format!("no file has the version {through}")));
    };
    let is_new = status.find_state(&files[last]) == FileState::Pending;
    files.truncate(last + 1);
    files.retain(|file| match status.find_state(file) {
        FileState::Applied => false,
        FileState::Pending if is_new && !file.is_duplicate => true,
        _ => file.version == through,
    });
    Ok(files)
}

fn list_versions(files: &[MigrationFile]) -> Vec<String> {
    files.iter().map(|file| file.version.clone()).collect()
}

fn report(output: CommandOutput, verb: &str, versions: &[String]) -> anyhow::Result<()> {
    let result: Value = json!({ verb: versions });
    Ok(output.result(&result, || match versions {
        [] => "no pending migrations".to_owned(),
        _ => format!("{verb} {}", versions.join(", ")),
    })?)
}

/// The files to apply. Fails if the directory contradicts what was applied.
async fn list_pending(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
    include_all: bool,
) -> anyhow::Result<Vec<MigrationFile>> {
    let (status, mut pending) = (session.read().await?, Vec::new());
    for file in files {
        let (what, remedy) = match status.find_state(file) {
            FileState::Changed => (
                "has changed since it ran",
                "restore the file. If it is unfinished, revert it; if it is applied, `aerodb \
                 migration mark` accepts the new content",
            ),
            FileState::Pending | FileState::OutOfOrder if file.is_duplicate => (
                "has the version of another file, which the Supabase CLI does not allow",
                "give it a version of its own",
            ),
            FileState::OutOfOrder if !include_all => (
                "is older than an applied migration",
                "give it a later version, or use --include-all",
            ),
            FileState::Pending if !include_all && status.may_have_run_in_source(file) => (
                "may have run already: the source of `aerodb move` had no migration history",
                "run `aerodb migration mark VERSION` with the last file that the source has applied, \
                 or use --include-all if it has applied none",
            ),
            FileState::Applied => continue,
            _ => {
                pending.push(file.clone());
                continue;
            }
        };
        return Err(UserError::failed(format!("{} {what}", file.label())).remedy(remedy).into());
    }
    Ok(pending)
}

/// The files to check in advance. The others are checked when they start: seeds that exceed the
/// request, and the files from a partly applied one on, whose definitions may exist already.
fn select_checked(pending: &[MigrationFile], status: &MigrationStatus) -> Vec<MigrationFile> {
    let records = status.list_records();
    let mut bytes = 0;
    let checked = pending.iter().take_while(|file| {
        bytes += file.sql.len();
        let is_own_part =
            |[version, name, _]: &[&str; 3]| version.starts_with(PART_PREFIX) && *name == file.name;
        let has_started = file.streamed.is_some() && records.iter().any(is_own_part);
        !has_started && (!file.is_seed() || bytes <= CHECKED_BYTES_MAX)
    });
    checked.cloned().collect()
}

/// Returns the versions that it has applied, or checked in a dry run.
async fn apply_pending(
    session: &MigrationSession<'_>,
    files: &[MigrationFile],
    options: &RunOptions,
) -> anyhow::Result<Vec<String>> {
    let RunOptions { include_all, is_dry_run, .. } = *options;
    let mut applied = Vec::new();
    let (pending, first_without_grants) = loop {
        let pending = list_pending(session, files, include_all).await?;
        let current = session.read().await?.current.map(|current| current.version);
        if let Some(part) = current.as_ref().filter(|it| it.starts_with(PART_PREFIX))
            && !is_dry_run
        {
            session.complete(part).await?;
            continue;
        }
        if let Some(version) = current.filter(|it| files.iter().any(|file| file.version == *it))
            && !is_dry_run
        {
            session.complete(&version).await?;
            applied.push(version);
            continue;
        }
        let mut planned = select_checked(&pending, &session.read().await?);
        if !options.assumed.is_empty() {
            planned.insert(0, MigrationFile::of_configuration(options.assumed.join(";\n")));
        }
        let checked = session.send(&json!({ "action": "check", "files": planned }), &planned).await;
        // A concurrent run that has started one of the files invalidates the check.
        if checked.is_err() && !is_dry_run {
            let status = session.read().await?;
            let has_run = |file: &MigrationFile| {
                matches!(status.find_state(file), FileState::Applied | FileState::Unfinished)
            };
            if pending.iter().any(has_run) {
                continue;
            }
        }
        if checked.is_err() {
            check::print_all_refusals(session, files, &pending).await;
        }
        let mut checked = checked?;
        let describe = |table| format!("table {table} loses its row-level security");
        options.row_security_guard.check(checked.unsecured_tables.iter().map(describe))?;
        let first_without_grants =
            guard_exposure(options.exposure_guard, session, planned, &mut checked).await?;
        for notice in checked.notices {
            session.output.note(format!("WARNING:  {notice}"));
        }
        if is_dry_run {
            for file in checked.atomicity.iter().filter(|it| it.version != CONFIGURATION_VERSION) {
                if options.atomicity_report == AtomicityReport::AllFiles || file.needs_attention() {
                    session.output.note(file.describe());
                }
            }
            for file in pending.iter().filter(|file| file.streamed.is_some()) {
                let label = file.label();
                session.output.note(format!(
                    "only the definitions of {label} are checked. Writers of the tables that it \
                     loads can wait, unless it has the line `-- aerodb:no-transaction`"
                ));
            }
            for danger in checked.dangers {
                session.output.note(format!("! migration {danger}"));
            }
        }
        break (pending, first_without_grants);
    };
    if is_dry_run {
        return Ok(list_versions(&pending));
    }
    if !pending.is_empty() {
        let snapshot = session.take_run_snapshot().await?;
        session.output.note(format!("took the snapshot {snapshot}"));
    }
    for file in &pending {
        if first_without_grants.as_ref() == Some(&file.version) {
            run_sql(session.client, REVOKE_DEFAULT_GRANTS).await?;
        }
        session.output.note(format!("applying {}", file.label()));
        session.apply(file).await?;
    }
    applied.extend(list_versions(&pending));
    Ok(applied)
}

/// Records the `versions` that the source of `aerodb move` has applied, each with its name. If
/// there are none, it records that they are unknown.
pub(crate) async fn record_source_history(
    client: &ClusterClient,
    mut versions: Vec<(String, String)>,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let session = MigrationSession { client, output };
    if versions.is_empty() {
        versions.push((UNKNOWN_HISTORY.to_owned(), String::new()));
    }
    let status = session.read().await?;
    versions.retain(|(version, _)| status.applied.iter().all(|it| it.version != *version));
    let files: Vec<_> = versions.into_iter().map(MigrationFile::of_source).collect();
    if !files.is_empty() {
        session.send(&json!({ "action": "mark", "files": files }), &files).await?;
    }
    Ok(())
}

/// Whether `script` is valid as a migration, and needs to be one.
pub(super) async fn needs_migration(
    client: &ClusterClient,
    script: &str,
    output: CommandOutput,
) -> bool {
    let (session, files) =
        (MigrationSession { client, output }, [MigrationFile::of_script(script)]);
    let checked = session.send(&json!({ "action": "check", "files": files }), &files).await;
    checked.is_ok_and(|status| status.needs_migration)
}

/// Runs a script of `aerodb sql` as a migration that belongs to no file.
pub(super) async fn run_script(
    client: &ClusterClient,
    script: &str,
    is_dry_run: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    run_content(client, ScriptContent::Whole(script.to_owned()), is_dry_run, output).await
}

/// Like [`run_script`], for a script of any size.
pub(super) async fn run_content(
    client: &ClusterClient,
    content: ScriptContent,
    is_dry_run: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let session = MigrationSession { client, output };
    let mut file = MigrationFile::of_script("").with_content(content);
    if file.streamed.is_some() {
        // Without a name of its own, any other script would erase the record of its parts.
        "large script".clone_into(&mut file.name);
    }
    let files = [file];
    let planned = select_checked(&files, &session.read().await?);
    let checked = session.send(&json!({ "action": "check", "files": planned }), &files).await?;
    for notice in checked.notices {
        output.note(format!("WARNING:  {notice}"));
    }
    if !is_dry_run {
        session.apply(&files[0]).await?;
    }
    report(output, if is_dry_run { "checked" } else { "applied" }, &list_versions(&files))
}
