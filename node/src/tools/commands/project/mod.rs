//! `aerodb project`, `init`, `deploy` and `dev --project`: a cluster's configuration as files.

mod app_variables;
mod applier;
mod auth_file;
mod deploy;
mod dev;
mod editor;
mod file_names;
mod folder;
mod init;
mod pull;
mod push;
mod read;
mod shown;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs};
use crate::shared::output::CommandOutput;
pub(crate) use applier::{ApplierOptions, ProjectApplier};
pub(crate) use deploy::{DeployCommand, deploy};
pub(crate) use dev::{ensure_publishable_key, watch as watch_project};
use folder::SetupFiles;
pub(crate) use init::{InitCommand, init as init_project};
pub(crate) use watch::DirectorySnapshot;

const PROJECT: &str = "/admin/project";
/// How long one request may take: all nodes compile the code of a new function.
pub(crate) const TIME: Duration = Duration::from_secs(600);

/// Commands for projects.
#[derive(Debug, Subcommand)]
pub(crate) enum ProjectCommand {
    /// Write the cluster's project configuration to a directory
    Pull {
        #[command(flatten)]
        project: ProjectArgs,
    },
    /// Show the changes that push would apply. Exits with code 1 if there are differences, and 2 if
    /// a file is invalid
    Diff {
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        choice: push::PushChoiceArgs,
    },
    /// Apply the configuration in a directory to the cluster atomically
    Push {
        #[command(flatten)]
        project: ProjectArgs,
        #[command(flatten)]
        choice: push::PushChoiceArgs,
        /// Skip the confirmation prompt for destructive changes
        #[arg(long, short)]
        yes: bool,
    },
    /// Write JSON Schemas with which editors complete and check the project's files
    Schemas {
        /// Project directory
        #[arg(value_name = "DIR", default_value = "aerodb")]
        directory: PathBuf,
    },
}

/// The project directory and the cluster connection.
#[derive(Debug, Args)]
pub(crate) struct ProjectArgs {
    /// Project directory
    #[arg(value_name = "DIR", default_value = "aerodb")]
    folder: PathBuf,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// The setup as a cluster has it.
#[derive(Deserialize)]
struct ClusterSetup {
    files: SetupFiles,
}

/// Does what was asked.
pub(crate) async fn run(command: ProjectCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command {
        ProjectCommand::Pull { project } => pull::pull(&project, output).await,
        ProjectCommand::Diff { project, choice } => push::diff(&project, &choice, output).await,
        ProjectCommand::Push { project, choice, yes } => {
            push::push(&project, &choice, yes, output).await
        }
        ProjectCommand::Schemas { directory } => editor::run(&directory, output),
    }
}

async fn read_setup(client: &ClusterClient) -> anyhow::Result<SetupFiles> {
    Ok(client.send(&ApiRequest::get(PROJECT)).await?.json::<ClusterSetup>()?.files)
}

/// A member that is a text; empty where it is not.
fn text<'v>(value: &'v Value, name: &str) -> &'v str {
    value[name].as_str().unwrap_or_default()
}
