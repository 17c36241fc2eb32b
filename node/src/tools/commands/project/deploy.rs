//! `aerodb deploy`: applies a project of either format to a cluster, after a preview.
//!
//! A `supabase` directory also describes local development. Its keys, signing keys, top-level URLs,
//! seed data and `functions/.env` are never read here, or never sent.

use std::path::Path;

use anyhow::Context;
use clap::Args;
use serde_json::{Value, json};

use super::app_variables::{describe_failover, find_publishable_key, prepare_app_variables};
use super::auth_file::{AUTH_FILE, withhold_local_values};
use super::folder::{FUNCTIONS, ProjectFolder, SetupFiles};
use super::push::{LocalSetup, PushChoiceArgs, confirm, print_effects, require_secrets};
use super::shown::SetupDifferences;
use super::{TIME, read_setup};
use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, segment};
use crate::shared::dev_project::{ProjectLayout, find_config_file};
use crate::shared::exit::{Exit, UserError};
use crate::shared::local_node::StateDirectory;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql_migration::SqlDeployment;
use crate::tools::local::ProjectLocationArgs;
use crate::tools::readiness::print_readiness;
use crate::tools::row_security::RowSecurityGuard;
use crate::tools::supabase_config::{RemoteArgs, SupabaseConfig};

/// The directories of a native project whose files can refer to tables.
const TABLE_DEPENDENT_KINDS: [&str; 6] =
    ["collections", FUNCTIONS, "policies", "queries", "rate_limits", "webhooks"];

/// Arguments of `aerodb deploy`.
#[derive(Debug, Args)]
pub(crate) struct DeployCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Show what would change, and stop
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short)]
    yes: bool,
    /// Deploy even if that disables row-level security on a table that clients can use
    #[arg(long)]
    allow_disable_rls: bool,
    /// Also apply migrations that are older than an applied one, or that the source of
    /// `aerodb move` may have applied
    #[arg(long)]
    include_all: bool,
    /// Also run roles.sql on a cluster that has applied migrations
    #[arg(long)]
    include_roles: bool,
    #[command(flatten)]
    remote: RemoteArgs,
    /// Exclude functions/NAME, all functions, or any path of a native project (repeatable)
    #[arg(long, value_name = "PATH")]
    except: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The functions of a `supabase` directory, or all files of a native project.
struct FileDeployment<'a> {
    client: &'a ClusterClient,
    local: LocalSetup,
    choice: PushChoiceArgs,
    /// The cluster's files before the deployment.
    known: SetupFiles,
    /// The deployed functions that the configuration disables.
    disabled: Vec<String>,
    output: CommandOutput,
}

impl<'a> FileDeployment<'a> {
    /// Reads the files and bundles the functions.
    async fn read(
        client: &'a ClusterClient,
        directory: &Path,
        except: Vec<String>,
        sql: &SqlDeployment<'_>,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        let known = read_setup(client).await?;
        let mut disabled = Vec::new();
        let (folder, files, choice) = match (ProjectLayout::detect(directory)?, sql.read_config()?)
        {
            (ProjectLayout::Supabase, Some(config)) => {
                let folder = ProjectFolder::open_supabase(directory)?;
                let files = build_function_files(&folder, &config, &known, output);
                let choice = PushChoiceArgs::for_functions(except);
                for file in known.keys().filter(|file| !choice.is_excluded(file)) {
                    if let Some((FUNCTIONS, name)) = file.split_once('/')
                        && config.get_function(name).is_disabled
                    {
                        disabled.push(name.to_owned());
                    }
                }
                (folder, files, choice)
            }
            (_, config) => {
                config.iter().try_for_each(SupabaseConfig::check_native_functions)?;
                let folder = ProjectFolder::open(directory)?;
                let mut files = folder.files()?;
                let choice = PushChoiceArgs::for_deployment(except);
                if !choice.is_excluded(AUTH_FILE) {
                    prepare_auth_file(directory, &mut files, &known, output)?;
                }
                (folder, files, choice)
            }
        };
        let local = LocalSetup::build(folder, files, &choice, &known).await.map_err(|error| {
            UserError::usage(format!("{error:#}"))
                .remedy("fix the function, or skip it with --except functions/NAME")
        })?;
        Ok(Self { client, local, choice, known, disabled, output })
    }

    /// Prints and returns the changes.
    async fn preview(&self) -> anyhow::Result<SetupDifferences> {
        let mut planned = self.local.send(self.client, &self.choice, true, Exit::Failed).await?;
        for name in &self.disabled {
            planned.kept.retain(|file| *file != format!("{FUNCTIONS}/{name}"));
        }
        if !planned.changes.is_empty() {
            self.output.note(planned.table());
        } else if self.disabled.is_empty() {
            self.output.note("no changed functions or project files");
        }
        for name in &self.disabled {
            self.output.note(format!(
                "! delete {FUNCTIONS}/{name} with its variables and triggers: enabled = false"
            ));
        }
        self.local.print_warnings(&planned, self.output);
        print_effects(&planned, self.output);
        Ok(planned)
    }

    /// Checks the files that cannot refer to a table.
    async fn check_without_tables(&self) -> anyhow::Result<()> {
        let mut choice = self.choice.clone();
        choice.except.extend(TABLE_DEPENDENT_KINDS.map(str::to_owned));
        if self.local.files.get(AUTH_FILE).is_some_and(|file| file["profiles"].is_object()) {
            choice.except.push(AUTH_FILE.to_owned());
        }
        require_secrets(&self.local.send(self.client, &choice, true, Exit::Failed).await?)
    }

    async fn upload(&self, planned: &SetupDifferences) -> anyhow::Result<()> {
        self.local.upload_code(self.client, planned, &self.known, self.output).await
    }

    /// Previews and uploads files that depend on the migrations, after those have run.
    async fn prepare_again(&self, is_confirmed: bool) -> anyhow::Result<SetupDifferences> {
        let planned = self.preview().await?;
        require_secrets(&planned)?;
        confirm(&planned, is_confirmed, self.output)?;
        self.upload(&planned).await?;
        Ok(planned)
    }

    async fn delete_disabled(&self) -> anyhow::Result<()> {
        for name in &self.disabled {
            let request = ApiRequest::delete(format!("/admin/functions/{}", segment(name)));
            let deleted = self.client.send(&request).await;
            deleted.with_context(|| format!("cannot delete the disabled function {name}"))?;
        }
        Ok(())
    }

    async fn apply(&self) -> anyhow::Result<()> {
        let done = self.local.send(self.client, &self.choice, false, Exit::Failed).await?;
        for name in &done.snapshots {
            self.output.hint(format!("took the snapshot {name}"));
        }
        Ok(())
    }
}

pub(crate) async fn deploy(command: DeployCommand, output: CommandOutput) -> anyhow::Result<()> {
    let directory = command.location.find()?;
    check_arguments(&command, &directory)?;
    let is_native = ProjectLayout::detect(&directory)? == ProjectLayout::Native;
    let client = command.connect.query_client(Some(TIME))?;
    output.note(format!("Deploying {} to {}:", directory.display(), client.urls().join(", ")));
    let mut sql = SqlDeployment::read(&client, &directory, &command.remote, output).await?;
    sql.include_all = command.include_all;
    sql.select_roles(command.include_roles).await?;
    let files = FileDeployment::read(&client, &directory, command.except, &sql, output).await?;

    let guard =
        if command.allow_disable_rls { RowSecurityGuard::Allow } else { RowSecurityGuard::Refuse };
    let migrations = sql.preview(guard).await?;
    if migrations.is_empty() {
        output.note("no pending migrations");
    }
    for file in &migrations {
        output.note(format!("migrate  {file}"));
    }
    // Native files can refer to tables that the migrations create.
    let awaits_tables = is_native && !migrations.is_empty();
    let mut planned = match files.preview().await {
        Err(error) if awaits_tables => {
            files.check_without_tables().await?;
            output.note(format!(
                "warning: the files are checked again after the migrations: {error:#}"
            ));
            None
        }
        result => Some(result?),
    };
    planned.iter().try_for_each(require_secrets)?;
    guard.check(planned.iter().flat_map(SetupDifferences::list_row_security_losses))?;
    if find_publishable_key(&client).await?.is_none() {
        output.note("create   a publishable key");
    }
    if directory.join(FUNCTIONS).join(".env").exists() {
        output.hint("functions/.env stays on this machine; use `aerodb secrets set`");
    }
    if command.dry_run {
        let result = json!({ "deployed": false, "migrations": migrations, "functions": planned });
        return Ok(output.result(&result, || "dry run: nothing was changed".to_owned())?);
    }
    if !command.yes && !output.confirm("Apply these changes?")? {
        let error = UserError::usage("nothing was changed").why("the operation was not confirmed");
        return Err(error.remedy("enter y or pass --yes").into());
    }

    // Code that the cluster rejects must stop the deployment before the schema changes.
    if let Some(planned) = &planned {
        files.upload(planned).await?;
    }
    sql.apply().await?;
    if awaits_tables {
        let prepared = files.prepare_again(command.yes).await;
        planned = Some(prepared.context("the migrations are applied, but not the other files")?);
    }
    if planned.as_ref().is_some_and(|it| !it.changes.is_empty()) {
        files.apply().await?;
        // Native files replace the buckets and limits that the configuration restricts.
        if is_native && find_config_file(&directory).is_some() {
            sql.apply().await?;
        }
    }
    files.delete_disabled().await?;
    let result = json!({ "deployed": true, "migrations": migrations, "functions": planned });
    report_deployment(&client, result, output).await
}

/// Prints `result` with the app's variables, and with what the cluster still lacks.
async fn report_deployment(
    client: &ClusterClient,
    mut result: Value,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let variables = prepare_app_variables(client, output).await?;
    result["env"] = json!(variables);
    if !output.is_json() {
        output.line("deployed\n\nEnvironment variables for the app:")?;
        for (name, value) in &variables {
            output.line(format!("{name}={value}"))?;
        }
        output.line(format!("\n{}", describe_failover(&variables)))?;
    }
    result["readiness"] = json!(print_readiness(client, output).await);
    if output.is_json() {
        output.json(&result)?;
    }
    Ok(())
}

fn prepare_auth_file(
    directory: &Path,
    files: &mut SetupFiles,
    known: &SetupFiles,
    output: CommandOutput,
) -> Result<(), UserError> {
    let Some(file) = files.get_mut(AUTH_FILE) else { return Ok(()) };
    if let Some(config) = find_config_file(directory) {
        let what = format!("{AUTH_FILE}.json would replace the auth settings of {config}");
        let remedy = format!("remove one of them, or pass --except {AUTH_FILE}");
        return Err(UserError::usage(what).remedy(remedy));
    }
    let kept = withhold_local_values(file, known.get(AUTH_FILE).unwrap_or(&Value::Null));
    if !kept.is_empty() {
        output.note(format!("{AUTH_FILE}.json: not changing {}", kept.join(", ")));
    }
    Ok(())
}

fn check_arguments(command: &DeployCommand, directory: &Path) -> Result<(), UserError> {
    if !command.connect.names_cluster() && StateDirectory::of(directory).is_running() {
        return Err(UserError::usage("no cluster is specified")
            .why("the default would be the node of `aerodb start`")
            .remedy("pass --url or set AERODB_URL"));
    }
    if ProjectLayout::detect(directory)? == ProjectLayout::Native {
        return Ok(());
    }
    match command.except.iter().find(|path| path.split('/').next() != Some(FUNCTIONS)) {
        Some(path) => Err(UserError::usage(format!(
            "invalid --except {path:?}: expected functions or functions/NAME"
        ))),
        None => Ok(()),
    }
}

/// The project file of each enabled function. `config.toml` decides only its access, so a function
/// keeps the variables, limits and triggers that it has in the cluster.
fn build_function_files(
    folder: &ProjectFolder,
    config: &SupabaseConfig,
    known: &SetupFiles,
    output: CommandOutput,
) -> SetupFiles {
    let enabled = folder.list_functions().filter(|name| !config.get_function(name).is_disabled);
    let files = enabled.map(|name| {
        let path = format!("{FUNCTIONS}/{name}");
        let mut file = known.get(&path).and_then(Value::as_object).cloned().unwrap_or_default();
        file.remove("code");
        let current = file.get("access").unwrap_or(&Value::Null);
        let access = config.get_function(name).choose_access(current);
        let key = format!("functions.{name}.verify_jwt");
        if access == Some("public") && !current.is_null() && !config.is_remote(&key) {
            output.note(format!(
                "warning: {}: {key}: the function stays stricter than locally; to relax it, set \
                 the key in [remotes.NAME]",
                config.file_name
            ));
        } else if let Some(access) = access {
            file.insert("access".to_owned(), access.into());
        }
        (path, file.into())
    });
    files.collect()
}
