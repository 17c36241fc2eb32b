//! `aerodb start`, `stop`, `status`, `db reset` and `dev --ephemeral`: a project on this machine.
//!
//! A `session` runs the node as a child process (`node`), so that it can replace the node's data.
//! It fills a new data directory from the `cache`. Other commands reach it through `control`.

mod cache;
mod control;
mod detach;
mod isolated;
mod node;
mod session;
mod status;

use std::path::PathBuf;

use clap::Args;

use crate::shared::dev_project::ProjectLayout;
use crate::shared::exit::UserError;
use crate::shared::local_node::{
    SUPABASE_DIRECTORY, find_project_directory, find_project_in, find_supabase_directory,
};
use crate::shared::node_config::LogFormat;
use crate::shared::output::CommandOutput;
pub(crate) use control::{ResetCommand, StopCommand, reset, stop};
pub(crate) use isolated::IsolatedNode;
use session::LocalSession;
pub(crate) use status::{StatusCommand, status};

/// Selects the project.
#[derive(Debug, Args)]
pub(crate) struct ProjectLocationArgs {
    /// Project directory [default: supabase or aerodb, in the working directory or a parent]
    #[arg(long, value_name = "DIR")]
    project: Option<PathBuf>,
    /// Directory that contains the project directory
    #[arg(long, value_name = "DIR", conflicts_with = "project")]
    workdir: Option<PathBuf>,
}

impl ProjectLocationArgs {
    pub(crate) fn find(&self) -> Result<PathBuf, UserError> {
        let find_in = |it: &PathBuf| find_project_in(it).unwrap_or(it.join(SUPABASE_DIRECTORY));
        let in_workdir = self.workdir.as_ref().map(find_in);
        let found = self.project.clone().or(in_workdir).or_else(find_project_directory);
        let directory = found.ok_or_else(|| {
            UserError::usage("no project was found")
                .why("neither this directory nor a parent has a supabase or aerodb directory")
                .remedy("pass --project, or create one with `aerodb init`")
        })?;
        ProjectLayout::detect(&directory).map(|_| directory)
    }
}

/// Arguments of `aerodb start`.
#[derive(Debug, Args)]
pub(crate) struct StartCommand {
    #[command(flatten)]
    location: ProjectLocationArgs,
    /// Return when the project is applied, and keep running until `aerodb stop`
    #[arg(long)]
    detach: bool,
    /// Run a throwaway node for tests on a free port, and print its settings as JSON
    #[arg(long, conflicts_with_all = ["detach", "http_port"])]
    ephemeral: bool,
    /// Do not run the seed files
    #[arg(long)]
    no_seed: bool,
    /// Also apply destructive migrations and changed seed files when they are saved
    #[arg(long, short)]
    yes: bool,
    /// HTTP port on the loopback interface [default: api.port of the project, or 54321]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    http_port: Option<u16>,
    /// Origins to allow besides those on this machine. Their pages get full access
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    cors_origins: Vec<String>,
    /// Private networks that functions may connect to, such as 10.1.0.0/16 [default: none]
    #[arg(long, value_name = "RANGE", value_delimiter = ',')]
    private_networks: Vec<String>,
}

/// What a session runs with.
#[derive(Default)]
pub(crate) struct LocalOptions {
    /// Whether the node accepts the Supabase CLI's local keys.
    pub(crate) has_local_keys: bool,
    pub(crate) skips_seed: bool,
    pub(crate) is_confirmed: bool,
    pub(crate) http_port: Option<u16>,
    pub(crate) origins: Vec<String>,
    pub(crate) private_networks: Vec<String>,
    pub(crate) log: Option<String>,
    pub(crate) log_format: Option<LogFormat>,
}

/// `aerodb start`.
pub(crate) async fn start(
    command: StartCommand,
    log: Option<String>,
    log_format: Option<LogFormat>,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let directory = command.location.find()?;
    if command.detach {
        return detach::start_detached(&directory, output).await;
    }
    let options = LocalOptions {
        has_local_keys: true,
        skips_seed: command.no_seed,
        is_confirmed: command.yes,
        http_port: command.http_port,
        origins: command.cors_origins,
        private_networks: command.private_networks,
        log,
        log_format,
    };
    LocalSession::open(directory, options, output)?.run(command.ephemeral).await
}

/// `aerodb dev --ephemeral`. Without a project, the node is empty.
pub(crate) async fn run_ephemeral(
    project: Option<PathBuf>,
    options: LocalOptions,
    output: CommandOutput,
) -> anyhow::Result<()> {
    if let Some(directory) = project.or_else(find_supabase_directory) {
        return LocalSession::open(directory, options, output)?.run(true).await;
    }
    let empty = tempfile::Builder::new().prefix("aerodb-ephemeral-").tempdir()?;
    let directory = empty.path().join(SUPABASE_DIRECTORY);
    std::fs::create_dir(&directory)?;
    LocalSession::open(directory, options, output)?.run(true).await
}
