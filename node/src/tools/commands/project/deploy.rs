//! `aerodb deploy`: applies a `supabase` directory to a cluster, after a preview.
//!
//! The directory also describes local development. Its keys, signing keys, URLs, seed data and
//! `functions/.env` are never read here, or never sent.

use std::path::Path;

use clap::Args;
use serde_json::{Value, json};

use super::folder::{FUNCTIONS, ProjectFolder, SetupFiles};
use super::push::{LocalSetup, PushChoiceArgs, print_effects};
use super::{TIME, read_setup};
use crate::shared::client::ConnectArgs;
use crate::shared::dev_project::ProjectLayout;
use crate::shared::exit::{Exit, UserError};
use crate::shared::local_node::StateDirectory;
use crate::shared::output::CommandOutput;
use crate::tools::commands::sql_migration::{deploy_migrations, preview_migrations};
use crate::tools::local::ProjectLocationArgs;
use crate::tools::supabase_config::SupabaseConfig;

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
    /// Exclude a function, as in functions/NAME, or all functions (repeatable)
    #[arg(long, value_name = "PATH")]
    except: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(crate) async fn deploy(command: DeployCommand, output: CommandOutput) -> anyhow::Result<()> {
    let directory = command.location.find()?;
    check_arguments(&command, &directory)?;
    let client = command.connect.query_client(Some(TIME))?;
    let config = SupabaseConfig::read_or_default(&directory, output)?;
    let (known, choice) =
        (read_setup(&client).await?, PushChoiceArgs::for_functions(command.except));
    let folder = ProjectFolder::open_supabase(&directory)?;
    let files = build_function_files(&folder, &config, &known);
    let functions = LocalSetup::build(folder, files, &choice, &known).await.map_err(|error| {
        UserError::usage(format!("{error:#}"))
            .remedy("fix the function, or skip it with --except functions/NAME")
    })?;

    let migrations = preview_migrations(&client, &directory, output).await?;
    let planned = functions.send(&client, &choice, true, Exit::Failed).await?;
    output.note(format!("\nDeploying {} to {}:", directory.display(), client.urls().join(", ")));
    for file in &migrations {
        output.note(format!("migrate  {file}"));
    }
    if !planned.changes.is_empty() {
        output.note(planned.table());
    } else if migrations.is_empty() {
        output.note("no pending migrations, and no changed functions");
    }
    print_effects(&planned, output);
    if directory.join(FUNCTIONS).join(".env").exists() {
        output.hint(
            "functions/.env stays on this machine; set variables with `aerodb function deploy \
             --env-file`",
        );
    }
    let result =
        json!({ "deployed": !command.dry_run, "migrations": migrations, "functions": planned });
    if command.dry_run {
        return Ok(output.result(&result, || "dry run: nothing was changed".to_owned())?);
    }
    if !command.yes && !output.confirm("Apply these changes?")? {
        let error = UserError::usage("nothing was changed").why("the operation was not confirmed");
        return Err(error.remedy("enter y or pass --yes").into());
    }
    // Code that the cluster rejects must stop the deployment before the schema changes.
    functions.upload_code(&client, &planned, &known, output).await?;
    deploy_migrations(&client, &directory, output).await?;
    if !planned.changes.is_empty() {
        functions.send(&client, &choice, false, Exit::Failed).await?;
    }
    Ok(output.result(&result, || "deployed".to_owned())?)
}

fn check_arguments(command: &DeployCommand, directory: &Path) -> Result<(), UserError> {
    if ProjectLayout::detect(directory)? == ProjectLayout::Native {
        return Err(UserError::usage(format!("{} is an AeroDB project", directory.display()))
            .remedy("apply it with `aerodb migration up` and `aerodb project push`"));
    }
    if !command.connect.names_cluster() && StateDirectory::of(directory).is_running() {
        return Err(UserError::usage("no cluster is specified")
            .why("the default would be the node of `aerodb start`")
            .remedy("pass --url or set AERODB_URL"));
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
) -> SetupFiles {
    let enabled = folder.list_functions().filter(|name| !config.get_function(name).is_disabled);
    let files = enabled.map(|name| {
        let path = format!("{FUNCTIONS}/{name}");
        let mut file = known.get(&path).and_then(Value::as_object).cloned().unwrap_or_default();
        file.remove("code");
        let current = file.get("access").unwrap_or(&Value::Null);
        if let Some(access) = config.get_function(name).choose_access(current) {
            file.insert("access".to_owned(), access.into());
        }
        (path, file.into())
    });
    files.collect()
}
