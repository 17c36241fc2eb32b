//! The node that `aerodb start` and `aerodb dev --ephemeral` run as a child process.

use std::sync::Arc;

use aerodb_api::{LocalKeyVerifier, LocalMode, OwnFunctions};
use anyhow::Context;
use tokio_util::sync::CancellationToken;

use super::{NodeMode, ServerArguments, ServerConfig, build_single_node_layer, config, settings};
use crate::shared::exit::UserError;
use crate::shared::local_node::{LOCAL_MARKER, LocalNodeSpec, SPEC_VARIABLE};
use crate::shared::node_config::{ConfigLayer, LogFormat};
use crate::shared::output::CommandOutput;

/// Informational lines would bury the messages about the project. The log store still keeps them.
const DEFAULT_LOG: &str = "warn,s3s=off";

/// Runs the node, and prints one line when it serves requests.
pub(crate) async fn run_local_node(output: CommandOutput) -> anyhow::Result<()> {
    let spec = std::env::var(SPEC_VARIABLE).context("only `aerodb start` runs this command")?;
    let spec: LocalNodeSpec = serde_json::from_str(&spec)?;
    if spec.is_isolated {
        super::isolation::block_outbound_connections()?;
    }
    let layer = ConfigLayer {
        log: spec.log.or_else(|| Some(DEFAULT_LOG.to_owned())),
        log_format: spec.log_format.or(Some(LogFormat::Human)),
        postgres_addr: spec.postgres_port.map(|port| format!("127.0.0.1:{port}")),
        cors_origins: Some(spec.origins),
        private_networks: Some(spec.private_networks),
        ..build_single_node_layer(spec.data_dir, spec.http_port, spec.peer_port)?
    };
    let read_variable =
        |name: &str| (name == "AERODB_SERVICE_KEY").then(|| spec.service_key.clone());
    let config = config::resolve(layer, None, &read_variable)?;
    let settings = settings::of_node(&config, &ServerArguments::default(), None)?;
    let local_mode = Some(LocalMode {
        project_name: spec.project_name,
        origins: config.cors_origins.clone(),
        own_functions: OwnFunctions {
            address: config.http_addr,
            configured_port: spec.configured_port,
        },
        keys: spec.keys.map(|keys| Arc::new(keys) as Arc<dyn LocalKeyVerifier>),
        service_key: spec.service_key,
    });
    let ready = CancellationToken::new();
    let serving = ready.clone().cancelled_owned();
    tokio::spawn(async move {
        serving.await;
        // If the parent has exited, this process is about to be killed.
        let _ = output.line("ready");
    });
    let migrations_dir = spec.migrations_dir;
    let config = ServerConfig { mode: NodeMode::Dev, local_mode, migrations_dir, ..config };
    super::start(config, settings, Some(ready)).await
}

/// Keeps seed data and development settings out of clusters, and well-known keys away from real
/// data.
pub(super) fn check_data_dir(config: &ServerConfig) -> Result<(), UserError> {
    let directory = config.data_dir.display();
    match (config.data_dir.join(LOCAL_MARKER).exists(), config.local_mode.is_some()) {
        (true, false) => Err(UserError::usage(format!("{directory} belongs to `aerodb start`"))
            .why("it has seed data and development settings, which must not reach a cluster")
            .remedy("use another data directory, and then run `aerodb deploy`")),
        (false, true) => {
            Err(UserError::usage(format!("{directory} was not created by `aerodb start`"))
                .why("a local node accepts well-known keys, so it must not serve a cluster's data")
                .remedy("move the directory elsewhere"))
        }
        _ => Ok(()),
    }
}
