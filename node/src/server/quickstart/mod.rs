//! `aerodb quickstart`: three nodes on this machine in the background, with data in them, and what
//! to try. It needs nothing but this program.

mod cities;
mod hints;
mod login;

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use crate::server::supervisor::{BackgroundCluster, SharedNodeSettings};
use crate::shared::client::{ApiRequest, ClusterClient, Options};
use crate::shared::dashboard;
use crate::shared::exit::UserError;
use crate::shared::keys::random_service_key;
use crate::shared::os;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;
use crate::shared::units;

/// The file with the service key, in the folder of the cluster.
const KEY: &str = "service-key";
/// The page of the dashboard that is opened first.
const PAGE: &str = "documents/cities";
/// How long a request may take: an election passes meanwhile.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a node may take to say who leads.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// What is done with the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum QuickstartAction {
    /// Start the nodes, import the sample data and print next steps; safe to rerun
    Up,
    /// Stop the nodes and keep their data
    Stop,
    /// Print a one-time sign-in link for the dashboard
    Link,
    /// Print the process ID of the current leader
    LeaderPid,
}

/// Arguments of `aerodb quickstart`.
#[derive(Debug, Args)]
pub(crate) struct QuickstartCommand {
    /// Action to perform
    #[arg(value_enum, default_value = "up", value_name = "ACTION")]
    action: QuickstartAction,
    /// Directory for the nodes' data, logs and service key
    #[arg(
        long,
        env = "AERODB_QUICKSTART_DIR",
        value_name = "DIR",
        default_value = "./aerodb-quickstart"
    )]
    dir: PathBuf,
    /// HTTP port of the first node; the others use consecutive ports [default: 7401]
    #[arg(long, env = "AERODB_QUICKSTART_HTTP_PORT", value_name = "PORT")]
    http_port: Option<u16>,
    /// Peer port of the first node; the others use consecutive ports [default: 7501]
    #[arg(long, env = "AERODB_QUICKSTART_PEER_PORT", value_name = "PORT")]
    peer_port: Option<u16>,
    /// PostgreSQL port of the first node; the others use consecutive ports [default: the first free
    /// ports from 30 above the HTTP port]
    #[arg(long, env = "AERODB_QUICKSTART_POSTGRES_PORT", value_name = "PORT")]
    postgres_port: Option<u16>,
    #[command(flatten)]
    settings: SharedNodeSettings,
}

/// Does what was asked.
pub(crate) async fn run(command: QuickstartCommand, output: CommandOutput) -> anyhow::Result<()> {
    match command.action {
        QuickstartAction::Up => up(&command, output).await,
        QuickstartAction::Stop => stop(&command, output).await,
        QuickstartAction::Link => {
            let cluster = running(&command)?;
            let link = dashboard::link(&client(&cluster, &key(&cluster)?)?, PAGE).await?;
            Ok(output.result(&json!({"link": link}), || link.clone())?)
        }
        QuickstartAction::LeaderPid => {
            let cluster = running(&command)?;
            let leader = leader(&client(&cluster, &key(&cluster)?)?).await;
            let process = leader.and_then(|leader| cluster.node_process(leader));
            let process = process.ok_or_else(|| {
                UserError::unavailable("the cluster currently has no leader; try again")
            })?;
            Ok(output.result(&json!({"leader": leader, "pid": process}), || process.to_string())?)
        }
    }
}

async fn up(command: &QuickstartCommand, output: CommandOutput) -> anyhow::Result<()> {
    check_processor()?;
    let mut cluster =
        BackgroundCluster::create(&command.dir, command.http_port, command.peer_port)?;
    let key = key(&cluster)?;
    let ran_before = cluster.is_running();
    if let Some(lost) = cluster.lost_data() {
        if !ran_before && !lost.can_start() {
            return Err(UserError::failed(lost.while_stopped()).into());
        }
        output.hint(if ran_before { lost.while_running() } else { lost.while_stopped() });
    }
    if ran_before {
        let mut flags = command.settings.flags();
        flags.extend(command.postgres_port.map(|port| format!("--postgres-port={port}")));
        if !flags.is_empty() {
            output.hint(format!(
                "The nodes are already running: {} takes effect after a restart (aerodb \
                 quickstart stop)",
                flags.join(" ")
            ));
        }
        cluster.wait_ready().await?;
    } else {
        cluster.enable_postgres(command.postgres_port)?;
        let nodes = units::plural(cluster.urls().len() as u64, "node");
        output.hint(format!("Starting {nodes} in {}", hints::short(&cluster.dir)));
        cluster.start(&key, &command.settings).await?;
    }
    let client = client(&cluster, &key)?;
    let documents = cities::import(&client, output).await?;
    let postgres_url = cluster.postgres_url(login::USER);
    let password_file = cluster.dir.join(login::PASSWORD_FILE);
    if postgres_url.is_some() {
        let created = login::ensure_login(&client, &password_file).await;
        created.context("cannot create the PostgreSQL login")?;
    }
    let leader = leader(&client).await;
    let link = dashboard::link(&client, PAGE).await?;
    let value = json!({
        "dir": cluster.dir, "urls": cluster.urls(), "service_key_file": cluster.dir.join(KEY),
        "leader": leader, "documents": documents, "link": link,
        "postgres_url": postgres_url, "postgres_password_file": password_file,
    });
    let hints = hints::QuickstartHints {
        ran_before,
        dir: &cluster.dir,
        key_file: &cluster.dir.join(KEY),
        urls: &cluster.urls(),
        documents,
        leader,
        link: &link,
        postgres_url: postgres_url.as_deref(),
    };
    Ok(output.result(&value, || hints.to_string())?)
}

async fn stop(command: &QuickstartCommand, output: CommandOutput) -> anyhow::Result<()> {
    let dir = hints::short(&command.dir);
    let Some(cluster) = BackgroundCluster::running(&command.dir)? else {
        return Ok(output
            .result(&json!({"stopped": false}), || format!("no cluster is running in {dir}"))?);
    };
    output.hint("stopping the nodes …");
    cluster.stop().await?;
    let value = json!({"stopped": true});
    Ok(output.result(&value, || match cluster.lost_data() {
        Some(lost) => format!("stopped; {}", lost.while_stopped()),
        None => format!("stopped; the data remains in {dir}"),
    })?)
}

/// A node says so, too, but three of them would say it in their logs.
fn check_processor() -> Result<(), UserError> {
    let lacking = os::lacking_instructions();
    if lacking.is_empty() {
        return Ok(());
    }
    Err(UserError::failed(format!(
        "AeroDB requires {}, which this CPU does not support: use a newer machine, or set the \
         virtual machine's CPU model to one that does, such as `host`",
        lacking.join(" and ")
    )))
}

fn running(command: &QuickstartCommand) -> Result<BackgroundCluster, UserError> {
    let dir = hints::short(&command.dir);
    BackgroundCluster::running(&command.dir)?.ok_or_else(|| {
        UserError::unavailable(format!(
            "no cluster is running in {dir}: start one with `aerodb quickstart`, or specify its \
             directory with --dir"
        ))
    })
}

/// The service key of a cluster: the one in its folder, or a new one for a new cluster.
fn key(cluster: &BackgroundCluster) -> Result<Secret, UserError> {
    let path = cluster.dir.join(KEY);
    if path.exists() {
        return Secret::from_file(&path);
    }
    if cluster.is_initialised() {
        return Err(UserError::usage(format!(
            "the service key of the cluster in {} is not in its directory: write the key to {}, \
             or choose another directory with --dir",
            hints::short(&cluster.dir),
            hints::short(&path)
        )));
    }
    let key = Secret::new(&random_service_key());
    let write = || -> std::io::Result<()> {
        // Only its owner may read such a file.
        let mut file = tempfile::NamedTempFile::new_in(&cluster.dir)?;
        file.write_all(key.expose().as_bytes())?;
        file.persist(&path)?;
        Ok(())
    };
    write().map_err(|error| {
        let dir = hints::short(&cluster.dir);
        let why = error.kind();
        UserError::failed(format!(
            "cannot write to {dir} ({why}): choose another directory with --dir"
        ))
    })?;
    Ok(key)
}

fn client(cluster: &BackgroundCluster, key: &Secret) -> Result<ClusterClient, UserError> {
    ClusterClient::new(Options::plain(cluster.urls(), Some(key.clone()), REQUEST_TIMEOUT))
}

/// The id of the node that leads, if any node knows one.
async fn leader(client: &ClusterClient) -> Option<u64> {
    for url in client.urls() {
        let answer = client.probe(url, &ApiRequest::get("/cluster"), PROBE_TIMEOUT).await;
        let cluster = answer.ok().and_then(|answer| answer.json::<Value>().ok());
        if let Some(leader) = cluster.and_then(|cluster| cluster["leader"].as_u64()) {
            return Some(leader);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn service_key_is_made_once_for_its_owner_only() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = BackgroundCluster::create(folder.path(), None, None).unwrap();
        let made = key(&cluster).unwrap();
        assert_eq!(key(&cluster).unwrap(), made);
        let mode = std::fs::metadata(folder.path().join(KEY)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    #[test]
    fn unknown_service_key_of_another_cluster_is_asked_for() {
        let folder = tempfile::tempdir().unwrap();
        let layout = "nodes = 3\nhttp_port = 7401\npeer_port = 7501\ninitialised = true\n";
        std::fs::write(folder.path().join("cluster.toml"), layout).unwrap();
        std::fs::create_dir_all(folder.path().join("node-1/data")).unwrap();
        let cluster = BackgroundCluster::create(folder.path(), None, None).unwrap();
        let error = key(&cluster).unwrap_err().to_string();
        assert!(error.contains("service-key") && error.contains("--dir"), "{error}");
        assert!(!folder.path().join(KEY).exists());
    }
}
