//! `aerodb migration new` and `aerodb db diff`: the commands that write migration files.

use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;
use serde_json::json;

use super::bucket_diff::compare_buckets;
use super::files::{FileState, MigrationFile, MigrationStatus, SEPARATORS, TIMESTAMP_DIGITS};
use super::project::{ConfigScope, MigrationProject};
use super::session::MigrationSession;
use super::{CHECK_TIME, DirectoryArgs, list_pending};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql::{has_statements, read_script};

/// The length of a migration's name. With the version, it fits into a file name.
const NAME_BYTES_MAX: usize = 200;
const VERSION_FORMAT: &str = "%Y%m%d%H%M%S";

/// The flags of `aerodb db diff`.
#[derive(Debug, Args)]
#[command(after_help = "Example:
  aerodb db diff --file add_tags

Compares the result of the migration files with the files in supabase/schemas, or with the cluster
if there are none. Review the result: a renamed table or column appears as dropped and created.")]
pub(crate) struct DiffCommand {
    /// Compare with the cluster even if the project has schema files
    #[arg(long)]
    live: bool,
    /// Save the changes as a migration with this name. Those of the cluster are recorded as applied
    /// [default: print them]
    #[arg(long, short, value_name = "NAME")]
    file: Option<String>,
    #[command(flatten)]
    source: DirectoryArgs,
}

/// Creates an empty file.
pub(super) fn create_migration(
    directory: &Path,
    name: &str,
    output: CommandOutput,
) -> anyhow::Result<()> {
    check_name(name)?;
    let path = directory.join(format!("{}_{name}.sql", choose_version(directory)?));
    std::fs::File::create_new(&path)
        .with_context(|| format!("cannot create {}", path.display()))?;
    let result = json!({ "file": path.to_string_lossy() });
    Ok(output.result(&result, || format!("created {}", path.display()))?)
}

fn check_name(name: &str) -> Result<(), UserError> {
    let is_allowed = |it: char| it.is_alphanumeric() || matches!(it, '_' | '-');
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(UserError::usage(format!("invalid migration name {name:?}"))
        .remedy(format!("use up to {NAME_BYTES_MAX} letters, digits, `_` and `-`, as in add_tags")))
}

/// The current time in UTC, unless a file's version is not older. Creates `directory`.
fn choose_version(directory: &Path) -> anyhow::Result<String> {
    let unusable = || format!("cannot use the directory {}", directory.display());
    std::fs::create_dir_all(directory).with_context(unusable)?;
    let mut version: u64 = jiff::Timestamp::now().strftime(VERSION_FORMAT).to_string().parse()?;
    for entry in std::fs::read_dir(directory).with_context(unusable)? {
        let name = entry.with_context(unusable)?.file_name().to_string_lossy().into_owned();
        let digits = name.split(SEPARATORS).next().filter(|it| it.len() >= TIMESTAMP_DIGITS);
        version = version.max(digits.and_then(find_next_version).unwrap_or(0));
    }
    Ok(version.to_string())
}

/// The next second if `digits` are a time, and otherwise the next number.
fn find_next_version(digits: &str) -> Option<u64> {
    let time = jiff::civil::DateTime::strptime(VERSION_FORMAT, digits).ok();
    match time.and_then(|time| time.checked_add(jiff::SignedDuration::from_secs(1)).ok()) {
        Some(next) => next.strftime(VERSION_FORMAT).to_string().parse().ok(),
        None => digits.parse::<u64>().ok()?.checked_add(1),
    }
}

/// Prints or saves the changes that no file contains.
pub(crate) async fn diff_database(
    command: DiffCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let DiffCommand { file: name, live, source } = command;
    name.as_deref().map_or(Ok(()), check_name)?;
    source.connect.refuse_ambiguous_target()?;
    let client = source.connect.query_client(Some(CHECK_TIME))?;
    let session = MigrationSession { client: &client, output };
    let root = source.dir.parent().filter(|it| it.is_dir());
    let project = match root.filter(|_| source.dir.ends_with("supabase/migrations")) {
        Some(root) => MigrationProject::read_root(&session, root, ConfigScope::Local).await?,
        None => MigrationProject::read(&session, &source.dir).await?,
    };
    let schemas = if live { Vec::new() } else { project.read_schema_files(output)? };
    let (diff, state) = if schemas.is_empty() {
        (compare_with_cluster(&session, project).await?, FileState::Applied)
    } else {
        (compare_with_schemas(&session, project, schemas).await?, FileState::Pending)
    };
    diff.notices.iter().for_each(|warning| output.note(format!("warning: {warning}")));
    let path = match name.filter(|_| !diff.script.is_empty()) {
        Some(name) => Some(save_migration(&session, &source.dir, name, &diff.script, state).await?),
        None => None,
    };
    let file = path.as_ref().map(|path| path.to_string_lossy());
    if diff.script.is_empty() && !output.is_json() {
        // Standard output stays empty, so that a script can test it.
        output.note(if diff.notices.is_empty() {
            "no changes"
        } else {
            "no statements were generated"
        });
        return Ok(());
    }
    let result = json!({ "sql": diff.script, "file": file, "warnings": diff.notices });
    Ok(output.result(&result, || match &file {
        Some(file) if state == FileState::Pending => {
            format!("created {file}; `aerodb migration up` applies it")
        }
        Some(file) => format!("created {file}, and recorded it as applied"),
        None => diff.script.trim_end().to_owned(),
    })?)
}

async fn compare_with_cluster(
    session: &MigrationSession<'_>,
    mut project: MigrationProject,
) -> anyhow::Result<MigrationStatus> {
    let status = session.read().await?;
    project
        .files
        .retain(|it| has_statements(&it.sql) || status.find_state(it) == FileState::Applied);
    if let Some(file) = list_pending(session, &project.files, true).await?.first() {
        return Err(UserError::failed(format!("{} has not been applied", file.label()))
            .why("the difference would undo it")
            .remedy("run `aerodb migration up` first")
            .into());
    }
    let buckets = compare_buckets(session, &project).await?;
    let files = project.list_replayed_files(session.output)?;
    let mut diff = session.send(&json!({ "action": "diff", "files": files }), &files).await?;
    diff.script.push_str(&buckets.script);
    diff.notices.extend(buckets.warnings);
    Ok(diff)
}

async fn compare_with_schemas(
    session: &MigrationSession<'_>,
    project: MigrationProject,
    schemas: Vec<MigrationFile>,
) -> anyhow::Result<MigrationStatus> {
    session.output.note("comparing with the schema files; --live compares with the cluster");
    let files = project.list_replayed_files(session.output)?;
    let request = json!({ "action": "diff_schemas", "files": files, "schemas": schemas });
    session.send(&request, &[files, schemas].concat()).await
}

async fn save_migration(
    session: &MigrationSession<'_>,
    directory: &Path,
    name: String,
    sql: &str,
    state: FileState,
) -> anyhow::Result<PathBuf> {
    let version = choose_version(directory)?;
    let path = directory.join(format!("{version}_{name}.sql"));
    let unwritable = || format!("cannot write {}", path.display());
    // The file is hidden until it is recorded, or `aerodb start` would apply it again.
    let create = |path: &Path| std::fs::File::create_new(path);
    let mut hidden =
        tempfile::Builder::new().make_in(directory, create).with_context(unwritable)?;
    hidden.write_all(sql.as_bytes()).with_context(unwritable)?;
    if state == FileState::Applied {
        // The checksum must be that of the file as later commands read it.
        let sql = read_script(hidden.path())?;
        let files = [MigrationFile { version, name, sql, ..Default::default() }];
        session.send(&json!({ "action": "mark", "files": files }), &files).await?;
    }
    hidden.persist_noclobber(&path).with_context(unwritable)?;
    Ok(path)
}
