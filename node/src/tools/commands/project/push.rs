//! `aerodb project diff` and `push`: the folder is compared with the cluster, which then takes all
//! of it in one write. New code of functions is uploaded before, and called by nobody until then.

use std::collections::BTreeMap;
use std::path::Path;

use clap::Args;
use serde_json::{Value, json};

use super::dev::adapt_auth_settings;
use super::folder::{
    FUNCTIONS, FunctionSource, KINDS, MIGRATIONS, ProjectFolder, SQL, SetupFiles, is_sql_file,
};
use super::shown::{SetupDifferences, SetupWarning};
use super::{PROJECT, ProjectArgs, TIME, read_setup, text};
use crate::shared::client::{self, ApiRequest, ClusterClient, segment};
use crate::shared::dev_project::find_config_file;
use crate::shared::exit::{Exit, UserError};
use crate::shared::keys::random_key;
use crate::shared::output::CommandOutput;

/// How the names of variables with secrets begin.
const SECRET: &str = "AERODB_SECRET_";
/// Files that are never applied to a development node: it would write to production's backup
/// destination, and notify its operators.
const PRODUCTION_FILES: [&str; 3] = ["settings/backups", "alert_receivers", "alert_rules"];

/// Selects the parts of the project directory to use.
#[derive(Clone, Debug, Args)]
#[command(
    after_help = "Secrets are read from the environment variables named in the files, such as \
     $AERODB_SECRET_MAIL_PASSWORD. If a variable is not set, the cluster keeps its current value."
)]
pub(crate) struct PushChoiceArgs {
    /// Delete resources that are not defined in the project directory, including their data.
    /// Settings are kept
    #[arg(long)]
    delete: bool,
    /// Exclude a file or directory, such as settings/auth or webhooks (repeatable)
    #[arg(long, value_name = "PATH")]
    pub(super) except: Vec<String>,
    /// Whether the target is the node of `aerodb dev --project`.
    #[arg(skip)]
    is_development: bool,
}

impl PushChoiceArgs {
    pub(super) fn for_development(delete: bool) -> Self {
        Self { delete, except: PRODUCTION_FILES.map(str::to_owned).to_vec(), is_development: true }
    }

    /// Selects the functions, other than those in `except`.
    pub(super) fn for_functions(mut except: Vec<String>) -> Self {
        except.extend(KINDS.into_iter().filter(|kind| *kind != FUNCTIONS).map(str::to_owned));
        Self::for_deployment(except)
    }

    /// Selects all files, other than those in `except`.
    pub(super) fn for_deployment(except: Vec<String>) -> Self {
        Self { delete: false, except, is_development: false }
    }

    pub(super) fn is_excluded(&self, file: &str) -> bool {
        self.except.iter().any(|except| {
            let rest = file.strip_prefix(except.trim_end_matches('/'));
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        })
    }
}

/// A folder that was read, with all that a push sends.
pub(super) struct LocalSetup {
    folder: ProjectFolder,
    pub(super) files: SetupFiles,
    secrets: BTreeMap<String, String>,
    sources: BTreeMap<String, FunctionSource>,
    /// Whether the cluster has SQL definitions that `sql/` describes.
    has_cluster_sql: bool,
}

impl LocalSetup {
    /// Reads the directory and bundles its functions. `known` is the cluster's configuration.
    async fn read(
        directory: &Path,
        choice: &PushChoiceArgs,
        known: &SetupFiles,
    ) -> anyhow::Result<Self> {
        let folder = ProjectFolder::open(directory)?;
        let files = folder.files()?;
        Self::build(folder, files, choice, known).await
    }

    /// Bundles the functions that `files` define.
    pub(super) async fn build(
        folder: ProjectFolder,
        mut files: SetupFiles,
        choice: &PushChoiceArgs,
        known: &SetupFiles,
    ) -> anyhow::Result<Self> {
        let mut sources = BTreeMap::new();
        if let Some(settings) = files.get_mut("settings/auth").filter(|_| choice.is_development) {
            adapt_auth_settings(settings);
        }
        let secrets = named_secrets(&files, environment());
        for (file, value) in &mut files {
            let Some(name) = file.strip_prefix("functions/") else { continue };
            if choice.is_excluded(file) {
                continue;
            }
            let Some(local) = folder.read_code(name)? else { continue };
            let known = known.get(file).map_or(&Value::Null, |known| &known["code"]["digest"]);
            let source =
                local.build(known).await.map_err(|error| UserError::usage(format!("{error:#}")))?;
            let kind = if source.is_component { "component" } else { "javascript" };
            match value.as_object_mut() {
                Some(members) if !members.contains_key("code") => {
                    let code = json!({ "kind": kind, "digest": source.digest() });
                    members.insert("code".to_owned(), code);
                }
                Some(_) => {
                    let what = format!("{} must not contain a `code` field", folder.place(file));
                    return Err(UserError::usage(what)
                        .why("function code belongs in a separate file next to it")
                        .into());
                }
                // The cluster says what is wrong.
                None => {}
            }
            sources.insert(name.to_owned(), source);
        }
        let has_cluster_sql = !folder.has_migrations && known.keys().any(|file| is_sql_file(file));
        Ok(Self { folder, files, secrets, sources, has_cluster_sql })
    }

    /// Sends the files to be compared or applied. `invalid` is the exit code for invalid files.
    pub(super) async fn send(
        &self,
        client: &ClusterClient,
        choice: &PushChoiceArgs,
        is_trial: bool,
        invalid: Exit,
    ) -> anyhow::Result<SetupDifferences> {
        let mut except = choice.except.clone();
        except.extend(self.folder.has_migrations.then(|| SQL.to_owned()));
        let mut body = json!({ "files": self.files, "secrets": self.secrets, "except": except });
        // Versions without SQL reject the field.
        if self.has_cluster_sql {
            body["sql"] = true.into();
        }
        let request = ApiRequest::put(PROJECT)
            .query("dry_run", is_trial.to_string())
            .query("delete", choice.delete.to_string())
            .json(&body)?
            .idempotency_key(random_key());
        match client.send(&request).await {
            Ok(answer) => Ok(answer.json()?),
            Err(error) => Err(self.explained(error, invalid)),
        }
    }

    /// Uploads the code that `planned` changes. Nothing invokes it until the files are applied.
    pub(super) async fn upload_code(
        &self,
        client: &ClusterClient,
        planned: &SetupDifferences,
        known: &SetupFiles,
        output: CommandOutput,
    ) -> anyhow::Result<()> {
        for change in &planned.changes {
            let Some(name) = change.file.strip_prefix("functions/") else { continue };
            let Some(source) = self.sources.get(name).filter(|source| {
                let active = known.get(&change.file).map(|known| text(&known["code"], "digest"));
                active != Some(&*source.digest())
            }) else {
                continue;
            };
            output.hint(format!("uploading {name} and compiling it on all nodes"));
            upload(client, name, source).await.map_err(|error| {
                let place = self.folder.place(&change.file);
                let exit = error.exit();
                let what = format!("cannot upload the code for {place}; nothing was changed");
                UserError::failed(what).why(error.to_string()).with_exit(exit)
            })?;
        }
        Ok(())
    }

    /// Prints the warnings about policies and SQL. JSON output has them in the result.
    pub(super) fn print_warnings(&self, differences: &SetupDifferences, output: CommandOutput) {
        for SetupWarning { file, policy, message, .. } in &differences.warnings {
            let policy = if policy.is_empty() { String::new() } else { format!("{policy:?}: ") };
            output.hint(format!("warning: {}: {policy}{message}", self.folder.place(file)));
        }
    }

    /// An error with the files of this folder in the places of their names in the API.
    fn explained(&self, error: client::Error, invalid: Exit) -> anyhow::Error {
        // Other refusals have places in what was sent, and name the file in their detail.
        let names_files = |problem: &&client::Problem| {
            let is_file = |path: &str| !path.is_empty() && !path.starts_with('/');
            !problem.errors.is_empty() && problem.errors.iter().all(|one| is_file(&one.path))
        };
        let Some(problem) = error.problem().filter(names_files) else {
            if error.problem().is_some_and(|problem| matches!(problem.status, 400 | 413 | 422)) {
                return UserError::failed(error.to_string()).with_exit(invalid).into();
            }
            return error.into();
        };
        let mistakes = problem.errors.iter().map(|one| {
            let (file, member) = one.path.split_once('#').unwrap_or((&one.path, ""));
            let place = self.folder.place(file);
            match member {
                "" => format!("{place}: {}", one.message),
                member => format!("{place}: {member}: {}", one.message),
            }
        });
        UserError::failed("the cluster rejected the project; nothing was changed")
            .why(mistakes.collect::<Vec<_>>().join("\n       "))
            .with_exit(invalid)
            .into()
    }
}

/// The variables that the files name. No others are sent.
fn named_secrets(
    files: &SetupFiles,
    variables: impl Iterator<Item = (String, String)>,
) -> BTreeMap<String, String> {
    let texts: Vec<String> = files.values().map(Value::to_string).collect();
    let is_named = |name: &str| {
        let name = format!("${name}");
        // The name of one may begin that of another.
        let ends = |rest: &str| !rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
        texts.iter().any(|text| text.split(&name).skip(1).any(ends))
    };
    // CI sets variables without a value where it has no secret.
    variables
        .filter(|(name, value)| name.starts_with(SECRET) && !value.is_empty() && is_named(name))
        .collect()
}

/// The variables of this process that are text.
fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

/// Shows what a push would change.
pub(super) async fn diff(
    project: &ProjectArgs,
    choice: &PushChoiceArgs,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let client = project.connect.query_client(None)?;
    let local = LocalSetup::read(&project.folder, choice, &read_setup(&client).await?).await?;
    // Exit code 1 is reserved for differences.
    let differences = local.send(&client, choice, true, Exit::Usage).await?;
    let count = differences.changes.len();
    output.result(&differences, || match count {
        0 => describe_no_changes(&project.folder, &differences),
        _ => differences.table().to_string(),
    })?;
    local.print_warnings(&differences, output);
    print_effects(&differences, output);
    for name in &differences.missing_secrets {
        output.hint(format!("push requires {name}: this secret is not set in the cluster"));
    }
    match count {
        0 => Ok(()),
        1 => Err(UserError::failed("1 file differs from the cluster").into()),
        _ => Err(UserError::failed(format!("{count} files differ from the cluster")).into()),
    }
}

fn describe_no_changes(directory: &Path, differences: &SetupDifferences) -> String {
    let directory = directory.display();
    if differences.kept.is_empty() {
        format!("No changes: the cluster matches {directory}")
    } else {
        format!("No changes, but the cluster has resources that are not in {directory}")
    }
}

/// Prints what stays, what is opened and what is lost. JSON output has these in the result.
pub(super) fn print_effects(differences: &SetupDifferences, output: CommandOutput) {
    for file in &differences.kept {
        output.hint(format!("kept: {file} has no file and stays in the cluster"));
    }
    for change in &differences.changes {
        for effect in &change.opens {
            output.hint(format!("opens access: {}: {effect}", change.file));
        }
    }
    for danger in differences.dangers() {
        output.hint(format!("! {danger}"));
    }
}

/// Gives the cluster the setup.
pub(super) async fn push(
    project: &ProjectArgs,
    choice: &PushChoiceArgs,
    is_confirmed: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let client = project.connect.query_client(Some(TIME))?;
    push_directory(&client, &project.folder, choice, is_confirmed, output).await
}

/// Applies `directory` atomically, after confirmation of its destructive changes.
pub(super) async fn push_directory(
    client: &ClusterClient,
    directory: &Path,
    choice: &PushChoiceArgs,
    is_confirmed: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let known = read_setup(client).await?;
    let local = LocalSetup::read(directory, choice, &known).await?;
    if local.folder.has_migrations && !choice.is_development {
        output.hint(format!(
            "a push does not apply migrations; use `aerodb migration up --dir {}`",
            directory.join(MIGRATIONS).display()
        ));
    }
    if let Some(file) = find_config_file(directory)
        && !choice.is_development
    {
        output.note(format!("warning: a push does not apply {file}; `aerodb deploy` does"));
    }
    let planned = local.send(client, choice, true, Exit::Failed).await?;
    local.print_warnings(&planned, output);
    print_effects(&planned, output);
    if planned.changes.is_empty() {
        let same = || describe_no_changes(directory, &planned);
        return Ok(output.result(&planned, same)?);
    }
    require_secrets(&planned)?;
    confirm(&planned, is_confirmed, output)?;
    local.upload_code(client, &planned, &known, output).await?;
    let done = local.send(client, choice, false, Exit::Failed).await?;
    // A repetition whose first answer was lost finds nothing to do.
    let done = if done.changes.is_empty() { planned } else { done };
    for name in &done.snapshots {
        output.hint(format!("took the snapshot {name} before the push"));
    }
    for name in done.checked_collections() {
        output.hint(format!(
            "existing documents in {name} may still be undergoing validation: aerodb collection \
             describe {name}"
        ));
    }
    Ok(output.result(&done, || {
        let count = done.changes.len();
        format!(
            "{}\npushed: {count} {}",
            done.table(),
            if count == 1 { "change" } else { "changes" }
        )
    })?)
}

pub(super) fn require_secrets(planned: &SetupDifferences) -> anyhow::Result<()> {
    if !planned.missing_secrets.is_empty() {
        return Err(UserError::usage("nothing was changed: secrets are missing")
            .why("they are not set in the cluster or in the environment")
            .remedy(format!("set {}", planned.missing_secrets.join(", ")))
            .into());
    }
    Ok(())
}

/// Asks for confirmation if the push is destructive.
pub(super) fn confirm(
    planned: &SetupDifferences,
    is_confirmed: bool,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let dangers = planned.dangers();
    if dangers.is_empty() || is_confirmed {
        return Ok(());
    }
    output.hint(planned.table());
    // Text output has listed them already.
    for danger in dangers.iter().filter(|_| output.is_json()) {
        output.note(format!("! {danger}"));
    }
    if output.confirm("Apply these destructive changes?")? {
        return Ok(());
    }
    Err(UserError::usage("nothing was changed")
        .why("the operation was not confirmed")
        .remedy("enter y or pass --yes")
        .into())
}

async fn upload(
    client: &ClusterClient,
    name: &str,
    source: &FunctionSource,
) -> Result<(), client::Error> {
    let kind = if source.is_component { "application/wasm" } else { "text/javascript" };
    let request = ApiRequest::put(format!("/admin/functions/{}/draft", segment(name)))
        .body(source.code.clone())
        .header("content-type", kind);
    client.send(&request).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_secrets_that_files_name_are_sent() {
        let server = json!({ "smtp_url": "smtps://app:$AERODB_SECRET_MAIL@mail.example" });
        let files = [("settings/auth".to_owned(), server)].into();
        let variables = [
            ("AERODB_SECRET_MAIL", "hush"),
            ("AERODB_SECRET_OTHER", "hush"),
            ("AERODB_SECRET_MA", "hush"),
            ("AERODB_TOKEN", "hush"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let secrets = named_secrets(&files, variables.into_iter());
        assert_eq!(secrets.keys().collect::<Vec<_>>(), ["AERODB_SECRET_MAIL"]);
    }
}
