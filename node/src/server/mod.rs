//! `aerodb server` and `aerodb dev`: the configuration of a node, and the node itself. Also
//! the commands that run local clusters. This module never imports `tools`.

mod acme;
mod admin;
mod ballast;
mod cache_sizes;
mod certificates;
mod cluster_init;
mod config;
mod disk_full;
mod freed_memory;
mod isolation;
mod limits;
mod load_balancer;
mod local;
pub(crate) mod logs;
mod machine_memory;
mod manual;
pub(crate) mod panics;
mod print;
pub(crate) mod quickstart;
mod run;
mod service_key;
mod settings;
mod shared_settings;
pub(crate) mod supervisor;
mod traces;
mod validate;
mod vault_key;

use std::path::PathBuf;
use std::time::Duration;

use aerodb_api::NodeSettings;
use aerodb_api::telemetry::Telemetry;
use aerodb_api::telemetry::records::{RecordLimits, RecordLog};
use clap::Args;
use tokio_util::sync::CancellationToken;

pub(crate) use cluster_init::{ClusterInitCommand, init_cluster};
pub(crate) use config::{NodeMode, ServerConfig};
pub(crate) use local::run_local_node;
pub(crate) use settings::ServerArguments;

use crate::shared::data_folder;
use crate::shared::dev_project::{DevProject, PROJECT_DATA_DIR, ProjectLayout, load_service_key};
use crate::shared::exit::UserError;
use crate::shared::fork::ForkArgs;
use crate::shared::node_config::{ConfigLayer, LogFormat};
use crate::shared::output::CommandOutput;
use run::ShutdownReason;

/// The hidden subcommand that a node runs to compile a component.
pub(crate) const COMPILE: &str = "compile-function";
/// The hidden subcommand that a node runs to verify a backup.
pub(crate) const PROVE: &str = "prove-backup";
/// How long a node that ends waits for its last records to be written, and for its last traces.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);

/// Arguments of `aerodb server`.
#[derive(Debug, Args)]
pub(crate) struct ServerCommand {
    /// TOML configuration file. Keys are the flag names with `_` instead of `-`
    #[arg(long, env = "AERODB_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print the effective configuration, with secrets hidden, and exit
    #[arg(long)]
    print_config: bool,
    #[command(flatten)]
    layer: ConfigLayer,
}

/// Arguments of `aerodb dev`.
#[derive(Debug, Args)]
pub(crate) struct DevCommand {
    /// Project directory to apply at the start and after each change
    #[arg(long, value_name = "DIR")]
    pub(crate) project: Option<PathBuf>,
    /// Run a throwaway node for tests on a free port, and print its settings as JSON [default
    /// project: supabase, if it exists]
    #[arg(long, conflicts_with_all = ["delete", "yes", "data_dir", "http_port", "peer_port", "from"])]
    pub(crate) ephemeral: bool,
    /// Do not run the project's seed files
    #[arg(long, requires = "ephemeral")]
    pub(crate) no_seed: bool,
    /// Delete resources that are not defined in the project directory, including their data
    #[arg(long, requires = "project")]
    delete: bool,
    /// Apply destructive changes to the project without asking for confirmation
    #[arg(long, short, requires = "project")]
    yes: bool,
    /// Data directory [default: ./aerodb-data, or .data in the project directory]
    #[arg(long, env = "AERODB_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// HTTP port on the loopback interface
    #[arg(long, env = "AERODB_HTTP_PORT", value_name = "PORT", default_value_t = 7400)]
    pub(crate) http_port: u16,
    /// Peer port on the loopback interface (unused with a single node)
    #[arg(long, env = "AERODB_PEER_PORT", value_name = "PORT", default_value_t = 7500)]
    peer_port: u16,
    /// Loopback address to listen on for PostgreSQL connections [default: none]
    #[arg(long, env = "AERODB_POSTGRES_ADDR", value_name = "HOST:PORT", conflicts_with_all = ["ephemeral", "from"])]
    postgres_addr: Option<String>,
    /// Allowed CORS origins, such as http://localhost:3000, or * for all
    #[arg(long, env = "AERODB_CORS_ORIGINS", value_name = "ORIGIN", value_delimiter = ',')]
    pub(crate) cors_origins: Option<Vec<String>>,
    /// Private networks that functions may connect to, such as 10.1.0.0/16 [default: none]
    #[arg(long, env = "AERODB_PRIVATE_NETWORKS", value_name = "RANGE", value_delimiter = ',')]
    pub(crate) private_networks: Option<Vec<String>>,
    #[command(flatten)]
    pub(crate) fork: ForkArgs,
}

impl DevCommand {
    fn choose_data_dir(&self) -> PathBuf {
        let in_project = || self.project.as_ref().map(|project| project.join(PROJECT_DATA_DIR));
        self.data_dir.clone().or_else(in_project).unwrap_or_else(|| "./aerodb-data".into())
    }

    /// The project to apply, if there is one. Creates the service key of a new data directory.
    pub(crate) fn open_project(&self) -> Result<Option<DevProject>, UserError> {
        let Some(directory) = self.project.clone() else { return Ok(None) };
        let layout = ProjectLayout::detect(&directory)?;
        let given = std::env::var("AERODB_SERVICE_KEY").ok();
        let (key, key_file) = load_service_key(&self.choose_data_dir(), given.as_deref())?;
        Ok(Some(DevProject {
            directory,
            layout,
            url: format!("http://127.0.0.1:{}", self.http_port),
            key,
            key_file,
            deletes: self.delete,
            is_confirmed: self.yes,
            ready: CancellationToken::new(),
        }))
    }
}

/// Runs one node of a cluster, or prints what it would run with.
pub(crate) async fn server(
    command: ServerCommand,
    log: Option<String>,
    log_format: Option<LogFormat>,
    arguments: &ServerArguments,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let layer = ConfigLayer { log, log_format, ..command.layer };
    let config =
        config::resolve(layer, command.config.as_deref(), &|name| std::env::var(name).ok())?;
    if command.print_config {
        return print::print(&config, output);
    }
    let settings = settings::of_node(&config, arguments, command.config.as_deref())?;
    start(config, settings, None).await
}

/// Runs a node on its own, for development.
pub(crate) async fn dev(
    command: DevCommand,
    project: Option<DevProject>,
    log: Option<String>,
    log_format: Option<LogFormat>,
    arguments: &ServerArguments,
) -> anyhow::Result<()> {
    let layer = ConfigLayer {
        log: choose_dev_log(log, project.is_some(), logs::is_terminal()),
        log_format,
        postgres_addr: command.postgres_addr.clone(),
        cors_origins: command.cors_origins.clone(),
        private_networks: command.private_networks.clone(),
        ..build_single_node_layer(command.choose_data_dir(), command.http_port, command.peer_port)?
    };
    let read_variable = |name: &str| match &project {
        Some(project) if name == "AERODB_SERVICE_KEY" => Some(project.key.expose().to_owned()),
        _ => std::env::var(name).ok(),
    };
    let config = config::resolve(layer, None, &read_variable)?;
    let settings = settings::of_node(&config, arguments, None)?;
    let migrations_dir =
        project.as_ref().and_then(|it| it.layout.find_migrations_dir(&it.directory));
    let config = ServerConfig { mode: NodeMode::Dev, migrations_dir, ..config };
    start(config, settings, project.map(|it| it.ready)).await
}

/// The configuration of a node that is its own cluster, on the loopback interface.
fn build_single_node_layer(
    data_dir: PathBuf,
    http_port: u16,
    peer_port: u16,
) -> anyhow::Result<ConfigLayer> {
    Ok(ConfigLayer {
        node_id: Some(1),
        data_dir: Some(data_dir),
        http_addr: Some(format!("127.0.0.1:{http_port}")),
        peer_addr: Some(format!("127.0.0.1:{peer_port}")),
        peers: Some(format!("1=127.0.0.1:{peer_port}").parse().map_err(anyhow::Error::msg)?),
        insecure: Some(true),
        limits: limits::add_shared_cache_limit(Default::default()),
        ..ConfigLayer::default()
    })
}

/// The log filter of `aerodb dev`; `None` is the default of all nodes. On a terminal, informational
/// lines would bury the messages about the project. The log store still keeps them.
fn choose_dev_log(given: Option<String>, has_project: bool, is_terminal: bool) -> Option<String> {
    given.or_else(|| (has_project && is_terminal).then(|| "warn,s3s=off".to_owned()))
}

/// `project_ready` is cancelled when a project can be applied to the node.
async fn start(
    config: ServerConfig,
    settings: NodeSettings,
    project_ready: Option<CancellationToken>,
) -> anyhow::Result<()> {
    // Before anything in the folder is touched: another node may run on it.
    let _lock = data_folder::lock(&config.data_dir)?;
    isolation::isolate_fork(&config.data_dir)?;
    local::check_data_dir(&config)?;
    let opened = RecordLog::open(&config.data_dir.join("records"), RecordLimits::default());
    let records = opened.as_ref().cloned().unwrap_or_default();
    let log_level =
        logs::start_with_records(&config.log, config.log_format, Some(records.clone()))?;
    panics::judge_in_node(records.clone(), logs::is_silent(&config.log));
    if let Err(error) = opened {
        tracing::warn!(%error, "cannot open the log store; request logs and server logs will not be stored");
    }
    for warning in validate::warnings(&config) {
        tracing::warn!("{warning}");
    }
    let dir = config.data_dir.clone();
    tokio::select! {
        biased;
        () = disk_full::make_space_for_start(&dir) => {}
        () = run::wait_for_stop_signal() => return Ok(()),
    }
    let traces = traces::start();
    let telemetry = Telemetry {
        records: records.clone(),
        log_level,
        traces: traces.clone(),
        ..Telemetry::default()
    };
    let outcome = run::run(config, settings, telemetry, project_ready).await;
    traces.flush(FLUSH_TIME_MAX).await;
    records.flush(FLUSH_TIME_MAX);
    match outcome {
        Err(error) if disk_full::is_disk_full(&error, &dir) => {
            Err(disk_full::restart_for_full_disk(error).await)
        }
        Err(error) => Err(error),
        Ok(ShutdownReason::Restart) => Err(disk_full::restart()),
        Ok(ShutdownReason::Stopped | ShutdownReason::Removed) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_project_on_a_terminal_has_a_quieter_default_log() {
        let quiet = choose_dev_log(None, true, true).unwrap();
        assert!(quiet.starts_with("warn") && logs::check_filter(&quiet).is_ok(), "{quiet}");
        assert_eq!(choose_dev_log(Some("info".to_owned()), true, true).as_deref(), Some("info"));
        assert_eq!(choose_dev_log(None, true, false), None);
        assert_eq!(choose_dev_log(None, false, true), None);
    }
}
