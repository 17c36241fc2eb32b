//! Forks: temporary copies of a cluster, for `aerodb dev --from`, rehearsals and tests.
//!
//! A fork is a restored backup without its secrets. Its node is a child process, because it cannot
//! open connections (`server/isolation.rs`) and this process must.

use std::fs::{self, File, Permissions};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use aerodb_proto::BackupHeader;
use anyhow::Context;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::shared::client::{ApiRequest, ClusterClient, ConnectArgs, Options};
use crate::shared::dev_project::build_dev_auth_settings;
use crate::shared::exit::UserError;
use crate::shared::fork::ForkArgs;
use crate::shared::keys::random_service_key;
use crate::shared::output::CommandOutput;
use crate::shared::secret::Secret;
use crate::shared::{dashboard, os, units};
use crate::tools::backup::{download_for_fork, restore_fork};

/// How long the node may take to serve requests.
const START_TIME_MAX: Duration = Duration::from_secs(120);
const REQUEST_TIME_MAX: Duration = Duration::from_secs(30);
const START_POLL_INTERVAL: Duration = Duration::from_millis(20);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The node's output, in the fork's directory.
const LOG_FILE: &str = "node.log";
/// The lines of that file that explain why the node has exited.
const LOG_LINES_MAX: usize = 5;

/// What a fork copies.
enum ForkSource<'a> {
    Cluster(&'a ClusterClient),
    Backup { file: &'a Path, key_file: Option<&'a Path> },
}

/// The protocols that a fork serves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForkPorts {
    Http,
    HttpAndPostgres,
}

/// A running fork. Dropping it stops the node and deletes the data.
pub(crate) struct TemporaryFork {
    pub(crate) url: String,
    pub(crate) postgres_address: Option<SocketAddr>,
    pub(crate) key: Secret,
    /// Describes the source.
    backup: BackupHeader,
    node: Child,
    directory: TempDir,
}

impl TemporaryFork {
    /// Forks a cluster, on free ports.
    pub(crate) async fn start(
        source: &ClusterClient,
        ports: ForkPorts,
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        Self::start_on(ForkSource::Cluster(source), ports, 0, &[], output).await
    }

    async fn start_on(
        source: ForkSource<'_>,
        ports: ForkPorts,
        http_port: u16,
        cors_origins: &[String],
        output: CommandOutput,
    ) -> anyhow::Result<Self> {
        // A port that is in use must not be noticed only after the copy.
        let listeners = [reserve_port(http_port)?, reserve_port(0)?, reserve_port(0)?];
        let (http, peer) = (listeners[0].local_addr()?, listeners[1].local_addr()?);
        let postgres_address =
            (ports == ForkPorts::HttpAndPostgres).then_some(listeners[2].local_addr()?);
        let directory = tempfile::Builder::new()
            .prefix("aerodb-fork-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .context("cannot create a directory for the fork; check TMPDIR")?;
        let (data_dir, key) = (directory.path().join("data"), Secret::new(&random_service_key()));
        let backup = match source {
            ForkSource::Cluster(client) => {
                let file = directory.path().join("source.aero");
                download_for_fork(client, &file, output)
                    .await
                    .context("cannot copy the cluster")?;
                let backup = restore_fork(&file, None, &data_dir, &key, output)?;
                fs::remove_file(file)?;
                backup
            }
            ForkSource::Backup { file, key_file } => {
                restore_fork(file, key_file, &data_dir, &key, output)?
            }
        };

        let mut command = Command::new(os::find_installed_binary());
        command.args(["server", "--insecure", "--log=warn", "--log-format=human", "--data-dir"]);
        command.arg(&data_dir).args([format!("--http-addr={http}"), format!("--peer-addr={peer}")]);
        command.args(postgres_address.map(|address| format!("--postgres-addr={address}")));
        command.args(cors_origins.iter().map(|origin| format!("--cors-origins={origin}")));
        // The environment can hold the source's token and configuration.
        command.env_clear().env("AERODB_SERVICE_KEY", key.expose());
        command.env("AERODB_VAULT_KEY", random_service_key());
        let log = File::create(directory.path().join(LOG_FILE))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        os::leave_terminal(&mut command);
        os::die_with_parent(&mut command);
        drop(listeners);
        let node = command.as_std_mut().spawn().context("cannot start the node of the fork")?;
        let mut fork =
            Self { url: format!("http://{http}"), postgres_address, key, backup, node, directory };
        fork.wait_until_ready().await?;
        Ok(fork)
    }

    /// A client with the fork's service key.
    pub(crate) fn client(&self, timeout: Duration) -> Result<ClusterClient, UserError> {
        ClusterClient::new(Options::plain(vec![self.url.clone()], Some(self.key.clone()), timeout))
    }

    async fn wait_until_ready(&mut self) -> anyhow::Result<()> {
        let (client, started) = (self.client(REQUEST_TIME_MAX)?, Instant::now());
        // Only a leader that has accepted the key responds to this.
        let request = ApiRequest::get("/admin/api-keys");
        while let Err(error) = client.probe(&self.url, &request, REQUEST_TIME_MAX).await {
            self.check_running()?;
            if started.elapsed() > START_TIME_MAX {
                return Err(UserError::failed("the fork did not start").why(error).into());
            }
            tokio::time::sleep(START_POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn check_running(&mut self) -> anyhow::Result<()> {
        let Some(status) = self.node.try_wait()? else { return Ok(()) };
        let log = fs::read_to_string(self.directory.path().join(LOG_FILE)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let last = lines[lines.len().saturating_sub(LOG_LINES_MAX)..].join("\n");
        let why = if last.is_empty() { status.to_string() } else { last };
        Err(UserError::failed("the node of the fork has exited").why(why).into())
    }
}

impl Drop for TemporaryFork {
    fn drop(&mut self) {
        // The node must not write to the directory while it is deleted.
        let _ = self.node.kill();
        let _ = self.node.wait();
    }
}

fn reserve_port(port: u16) -> Result<TcpListener, UserError> {
    TcpListener::bind(("127.0.0.1", port)).map_err(|error| {
        UserError::failed(format!("cannot listen on 127.0.0.1:{port}"))
            .why(error.to_string())
            .remedy("choose another port with --http-port")
    })
}

/// Runs `work`, and returns `None` after a stop signal. By default a signal would end the process
/// without deleting the forks of `work`.
pub(crate) async fn until_stopped<T>(
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<Option<T>> {
    let mut signals = os::StopSignals::listen()?;
    tokio::select! {
        result = work => result.map(Some),
        () = signals.stop() => Ok(None),
    }
}

/// `aerodb dev --from`: serves a fork until Ctrl-C.
pub(crate) async fn serve(
    args: &ForkArgs,
    http_port: u16,
    cors_origins: &[String],
    output: CommandOutput,
) -> anyhow::Result<()> {
    let choose_file = |given: &Option<PathBuf>, variable: &str| {
        given.clone().or_else(|| std::env::var_os(variable).map(PathBuf::from))
    };
    let from = args.from.as_deref().unwrap_or_default();
    let (client, key_file);
    let source = if from.starts_with("http://") || from.starts_with("https://") {
        let token_file = choose_file(&args.token_file, "AERODB_TOKEN_FILE");
        let connect = ConnectArgs::for_url(from, token_file, choose_file(&args.ca, "AERODB_CA"));
        client = connect.client()?;
        ForkSource::Cluster(&client)
    } else if Path::new(from).is_file() {
        key_file = choose_file(&args.key_file, "AERODB_BACKUP_KEY_FILE");
        ForkSource::Backup { file: Path::new(from), key_file: key_file.as_deref() }
    } else {
        // Omit the credentials of a connection string.
        let shown = from.rsplit('@').next().unwrap_or_default();
        return Err(UserError::usage(format!("cannot fork '{shown}'"))
            .why("it is neither an http:// or https:// URL nor a file")
            .remedy("specify the URL of a node, or a file from `aerodb backup create`")
            .into());
    };
    until_stopped::<()>(async {
        let started = Instant::now();
        let mut fork =
            TemporaryFork::start_on(source, ForkPorts::Http, http_port, cors_origins, output)
                .await?;
        announce(&fork, started, output).await?;
        loop {
            tokio::time::sleep(EXIT_POLL_INTERVAL).await;
            fork.check_running()?;
        }
    })
    .await?;
    output.hint("The fork is deleted.");
    Ok(())
}

/// Gives the fork the settings of a development node, and prints how to use it.
async fn announce(
    fork: &TemporaryFork,
    started: Instant,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let (client, url, key) = (fork.client(REQUEST_TIME_MAX)?, &fork.url, fork.key.expose());
    let mut settings = build_dev_auth_settings();
    settings["public_url"] = url.as_str().into();
    // Email links must not lead to the production app.
    settings["site_url"] = "http://localhost:3000".into();
    client.send(&ApiRequest::patch("/admin/settings/auth").json(&settings)?).await?;
    let body = json!({ "name": "fork", "kind": "publishable" });
    let created: Value =
        client.send(&ApiRequest::post("/admin/api-keys").json(&body)?).await?.json()?;
    let publishable = created["key"].as_str().unwrap_or_default();
    let (link, seconds) = (dashboard::link(&client, "").await?, started.elapsed().as_secs_f64());
    let BackupHeader { cluster_id, revision, .. } = &fork.backup;
    let result = json!({
        "url": url, "service_key": key, "publishable_key": publishable, "dashboard": link,
        "source_cluster_id": cluster_id, "source_revision": revision, "seconds": seconds,
    });
    Ok(output.result(&result, || {
        format!(
            "Forked cluster {cluster_id} at revision {revision} in {}.\n\n  \
             dashboard         {link}\n  \
             API               {url}\n  \
             publishable key   {publishable}\n  \
             service key       {key}\n\n\
             The fork has no passwords or secrets, and cannot open network connections.\n\
             Function triggers and schedules are suspended until you run `aerodb cluster release` \
             on it.\nPress Ctrl-C to stop and delete it.",
            units::millis(seconds * 1e3)
        )
    })?)
}
