//! The node of a session, as a child process.

use std::io;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Stdio};
use std::time::Duration;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, BufReader, Lines};
use tokio::process::{self, Command};
use tokio::sync::Mutex;

use crate::shared::client::{ApiRequest, ClusterClient, Options};
use crate::shared::dev_project::build_dev_auth_settings;
use crate::shared::exit::{Exit, UserError};
use crate::shared::local_node::{LOCAL_NODE_COMMAND, LocalNodeSpec, SPEC_VARIABLE};
use crate::shared::os;
use crate::shared::secret::Secret;
use crate::tools::commands::project::{ProjectApplier, TIME};
use crate::tools::supabase_config::AUTH_SETTINGS;

/// Another process can take a free port before the node listens on it.
const START_ATTEMPTS_MAX: usize = 3;
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// Killed when dropped, which loses no acknowledged write.
struct NodeProcess {
    child: Child,
    /// Has a line when the node is ready, and ends when it exits.
    lines: Mutex<Lines<BufReader<process::ChildStdout>>>,
}

impl NodeProcess {
    fn spawn(spec: &LocalNodeSpec) -> io::Result<Self> {
        let mut command = Command::new(os::find_installed_binary());
        command.arg(LOCAL_NODE_COMMAND).env(SPEC_VARIABLE, serde_json::to_string(spec)?);
        // In its own process group, Ctrl-C reaches only the session, which then stops the node.
        command.stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
        os::die_with_parent(&mut command);
        // A blocking handle, so that `drop` can wait until the ports and files are released.
        Self::watch(command.as_std_mut().spawn()?)
    }

    fn watch(mut child: Child) -> io::Result<Self> {
        let pipe = child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?;
        let lines = BufReader::new(process::ChildStdout::from_std(pipe)?).lines();
        Ok(Self { child, lines: Mutex::new(lines) })
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // Both fail only if it has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A node that serves requests.
pub(super) struct RunningNode {
    process: NodeProcess,
    pub(super) url: String,
    pub(super) postgres_port: Option<u16>,
    pub(super) client: ClusterClient,
}

impl RunningNode {
    /// Starts a node on `port`, or on a free one. The HTTP and peer ports of `spec` are ignored.
    /// Its PostgreSQL port is replaced with a free one if it is 0 or in use.
    pub(super) async fn start(spec: &LocalNodeSpec, port: Option<u16>) -> anyhow::Result<Self> {
        for _ in 0..START_ATTEMPTS_MAX {
            let [free, peer_port, spare] = find_free_ports()?;
            let is_usable =
                |wanted| wanted != 0 && Some(wanted) != port && check_port(wanted).is_ok();
            let postgres_port =
                spec.postgres_port.map(|wanted| if is_usable(wanted) { wanted } else { spare });
            let http_port = port.unwrap_or(free);
            let mut process = NodeProcess::spawn(&LocalNodeSpec {
                http_port,
                peer_port,
                postgres_port,
                ..spec.clone()
            })?;
            if process.lines.get_mut().next_line().await?.is_none() {
                if process.child.wait()?.code() == Some(Exit::Usage as i32) {
                    return Err(UserError::usage("the node did not start").into());
                }
                continue;
            }
            let (url, key) =
                (format!("http://127.0.0.1:{http_port}"), Secret::new(&spec.service_key));
            let client = ClusterClient::new(Options::plain(vec![url.clone()], Some(key), TIME))?;
            let node = Self { process, url, postgres_port, client };
            node.guard(node.configure()).await?;
            return Ok(node);
        }
        Err(UserError::failed("the node did not start")
            .remedy("fix the error above, or delete the local data with `aerodb stop --no-backup`")
            .into())
    }

    async fn configure(&self) -> anyhow::Result<()> {
        ProjectApplier::wait_for_feature_level(&self.client).await?;
        // Email links and the issuer of tokens depend on the port.
        let request = ApiRequest::patch(AUTH_SETTINGS).json(&json!({ "public_url": self.url }))?;
        Ok(self.client.send(&request).await.map(drop)?)
    }

    /// The connection string with the well-known login.
    pub(super) fn database_url(&self) -> Option<String> {
        Some(aerodb_api::postgres::build_local_url(&format!("127.0.0.1:{}", self.postgres_port?)))
    }

    /// Makes a new node capture emails.
    pub(super) async fn set_dev_auth_settings(&self) -> anyhow::Result<()> {
        let request = ApiRequest::patch(AUTH_SETTINGS).json(&build_dev_auth_settings())?;
        Ok(self.client.send(&request).await.map(drop)?)
    }

    pub(super) async fn wait_for_exit(&self) {
        let mut lines = self.process.lines.lock().await;
        while let Ok(Some(_)) = lines.next_line().await {}
    }

    /// Runs `requests`, but fails as soon as the node exits, where the client would keep retrying.
    pub(super) async fn guard<T>(
        &self,
        requests: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        tokio::select! {
            result = requests => result,
            () = self.wait_for_exit() => {
                let error = UserError::failed("the local node exited unexpectedly");
                Err(error.remedy("check the free memory and disk space, and retry").into())
            }
        }
    }

    /// Lets the node write its state to disk, so that the next start need not replay its log.
    pub(super) async fn stop(self) {
        os::terminate(self.process.child.id());
        // After the timeout, dropping kills it.
        let _ = tokio::time::timeout(STOP_TIMEOUT, self.wait_for_exit()).await;
    }
}

fn find_free_ports() -> io::Result<[u16; 3]> {
    let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let first = listen()?;
    let second = listen()?;
    let third = listen()?;
    Ok([first.local_addr()?.port(), second.local_addr()?.port(), third.local_addr()?.port()])
}

/// Fails early if another process has the port.
pub(super) fn check_port(port: u16) -> Result<(), UserError> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map(drop).map_err(|error| {
        UserError::failed(format!("cannot listen on 127.0.0.1:{port}")).why(error.to_string()).remedy(
            "stop the project that is using the port, as with `supabase stop` or `aerodb stop`, \
             or choose another port with --http-port",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn requests_fail_when_the_node_exits() -> anyhow::Result<()> {
        let child = std::process::Command::new("true").stdout(Stdio::piped()).spawn()?;
        let process = NodeProcess::watch(child)?;
        let url = format!("http://127.0.0.1:{}", find_free_ports()?[0]);
        let client = ClusterClient::new(Options::plain(vec![url.clone()], None, TIME))?;
        let node = RunningNode { process, url, postgres_port: None, client };
        let result: anyhow::Result<()> = node.guard(std::future::pending()).await;
        assert!(result.is_err_and(|error| error.to_string().contains("exited unexpectedly")));
        Ok(())
    }
}
