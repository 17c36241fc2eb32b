//! A local cluster whose supervisor runs in the background: starts it, and finds its processes
//! again.

use std::fs::OpenOptions;
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use super::lost_data::LostData;
use super::plan::ClusterLayout;
use super::{SharedNodeSettings, lock, log_tail, make_dir, ports, ready};
use crate::shared::exit::UserError;
use crate::shared::os;
use crate::shared::secret::Secret;

/// Where the supervisor writes, in the folder of the cluster.
const LOG: &str = "quickstart.log";
/// Settings of the caller's own AeroDB, which must not reach this one.
const SETTINGS: &[u8] = b"AERODB_";
/// Those of them that do: bounds, and secrets of functions, webhooks and mail.
const HANDED_ON: [&[u8]; 2] = [b"AERODB_LIMITS", b"AERODB_SECRET_"];
/// How long all nodes may take to get ready.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the supervisor may take to stop its nodes: longer than it gives them.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a process may take to end that was killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_EVERY: Duration = Duration::from_millis(100);

/// The cluster of a folder.
#[derive(Debug)]
pub(crate) struct BackgroundCluster {
    /// Its folder, as an absolute path.
    pub(crate) dir: PathBuf,
    plan: ClusterLayout,
}

impl BackgroundCluster {
    /// The cluster of a folder that is made if it is not there.
    pub(crate) fn create(
        dir: &Path,
        http_port: Option<u16>,
        peer_port: Option<u16>,
    ) -> Result<Self, UserError> {
        let dir = make_dir(dir)?;
        let found = ClusterLayout::load(&dir)?;
        let plan = ClusterLayout::merge_flags(found, None, http_port, peer_port)?;
        Ok(Self { dir, plan })
    }

    /// The cluster that runs in a folder, if one does.
    pub(crate) fn running(dir: &Path) -> Result<Option<Self>, UserError> {
        let Ok(dir) = dir.canonicalize() else { return Ok(None) };
        let plan = ClusterLayout::load(&dir)?;
        Ok(plan.map(|plan| Self { dir, plan }).filter(Self::is_running))
    }

    /// Whether its supervisor runs.
    pub(crate) fn is_running(&self) -> bool {
        lock::holder(&self.dir).is_some()
    }

    /// Whether it has been ready once, and has a service key since. The key goes with all data.
    pub(crate) fn is_initialised(&self) -> bool {
        self.plan.initialised && !self.lost_data().is_some_and(|lost| lost.is_all())
    }

    /// The nodes whose data folders are gone, if any are.
    pub(crate) fn lost_data(&self) -> Option<LostData> {
        LostData::find(&self.plan, &self.dir)
    }

    /// The base URLs of its nodes, in the order of their ids.
    pub(crate) fn urls(&self) -> Vec<String> {
        self.plan.urls()
    }

    /// Opens the PostgreSQL ports at the next start: from `port`, as before, or else free ones.
    pub(crate) fn enable_postgres(&mut self, port: Option<u16>) -> Result<(), UserError> {
        let port = port.or(self.plan.postgres_port);
        let port = port.or_else(|| ports::find_postgres_port(&self.plan));
        self.plan = self.plan.clone().with_postgres_port(port)?;
        Ok(())
    }

    /// The connection string for `user`, if the PostgreSQL ports are open.
    pub(crate) fn postgres_url(&self, user: &str) -> Option<String> {
        self.plan.postgres_url(user)
    }

    /// Where the supervisor writes.
    pub(crate) fn log(&self) -> PathBuf {
        self.dir.join(LOG)
    }

    /// Starts the supervisor, and waits until all nodes are ready.
    pub(crate) async fn start(
        &self,
        key: &Secret,
        settings: &SharedNodeSettings,
    ) -> anyhow::Result<()> {
        ports::check_free(&self.plan)?;
        let written = std::fs::metadata(self.log()).map_or(0, |log| log.len());
        let mut supervisor = self.spawn(key, settings).map_err(|error| {
            UserError::failed(format!("cannot start a cluster in {}", self.dir.display()))
                .why(error.to_string())
        })?;
        tokio::select! {
            ready = self.wait_ready() => ready,
            _ = supervisor.wait() => {
                let said = log_tail::tail(&self.log(), written).join("\n       ");
                Err(UserError::failed("the nodes exited immediately after starting")
                    .why(said)
                    .remedy(format!("see {}", self.log().display()))
                    .into())
            }
        }
    }

    fn spawn(&self, key: &Secret, settings: &SharedNodeSettings) -> io::Result<Child> {
        // The first start writes the password of the first admin to it.
        let log = OpenOptions::new().create(true).append(true).mode(0o600).open(self.log())?;
        let mut command = Command::new(os::find_installed_binary());
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| is_withheld(name.as_encoded_bytes())) {
            command.env_remove(name);
        }
        command
            .env("AERODB_SERVICE_KEY", key.expose())
            .args(["cluster", "up", "--dir"])
            .arg(&self.dir)
            .args(["--http-port", &self.plan.http_port.to_string()])
            .args(["--peer-port", &self.plan.peer_port.to_string()])
            .args(self.plan.postgres_port.map(|port| format!("--postgres-port={port}")))
            .args(settings.flags())
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        os::leave_terminal(&mut command);
        command.spawn()
    }

    /// Waits until all nodes are ready.
    pub(crate) async fn wait_ready(&self) -> anyhow::Result<()> {
        let missing = ready::wait(self.urls().into(), READY_TIMEOUT).await?;
        let Some((url, why)) = missing.first() else { return Ok(()) };
        let minutes = READY_TIMEOUT.as_secs() / 60;
        Err(UserError::unavailable(format!("{url} is not ready after {minutes} minutes"))
            .why(why)
            .remedy(format!("see {}", self.log().display()))
            .into())
    }

    /// Stops the nodes, and waits for their end.
    pub(crate) async fn stop(&self) -> Result<(), UserError> {
        for (signal, timeout) in [(Signal::TERM, STOP_TIMEOUT), (Signal::KILL, KILL_TIMEOUT)] {
            let begun = Instant::now();
            let Some(supervisor) = lock::holder(&self.dir) else { return Ok(()) };
            let process = i32::try_from(supervisor).ok().and_then(Pid::from_raw);
            if let Some(Err(error)) = process.map(|process| kill_process(process, signal))
                && self.is_running()
            {
                return Err(UserError::failed(format!("cannot stop process {supervisor}"))
                    .why(error.to_string()));
            }
            // Nodes end with their supervisor, however it ends.
            while self.is_running() && begun.elapsed() < timeout {
                tokio::time::sleep(POLL_EVERY).await;
            }
        }
        match lock::holder(&self.dir) {
            None => Ok(()),
            Some(process) => Err(UserError::failed(format!("process {process} did not exit"))),
        }
    }

    /// The process of a node.
    pub(crate) fn node_process(&self, id: u64) -> Option<u32> {
        let supervisor = lock::holder(&self.dir)?;
        let wanted = [b"--node-id".to_vec(), id.to_string().into_bytes()];
        std::fs::read_dir("/proc").ok()?.flatten().find_map(|entry| {
            let process = entry.file_name().to_str()?.parse().ok()?;
            let command = std::fs::read(entry.path().join("cmdline")).ok()?;
            let words: Vec<_> = command.split(|byte| *byte == 0).collect();
            let is_wanted = words.windows(2).any(|pair| pair == wanted)
                && parent(&std::fs::read_to_string(entry.path().join("stat")).ok()?)? == supervisor;
            is_wanted.then_some(process)
        })
    }
}

/// The parent that `/proc/PID/stat` names. The name of the program before it may hold anything.
fn parent(stat: &str) -> Option<u32> {
    stat.rsplit_once(") ")?.1.split(' ').nth(1)?.parse().ok()
}

/// Whether a variable of the caller does not reach the nodes.
fn is_withheld(name: &[u8]) -> bool {
    name.starts_with(SETTINGS) && !HANDED_ON.iter().any(|handed_on| name.starts_with(handed_on))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_other_clusters_are_withheld() {
        for (name, expected) in [
            ("AERODB_DATA_DIR", true),
            ("AERODB_TOKEN", true),
            ("AERODB_SECRET_FUNCTION_MAIL__API_KEY", false),
            ("AERODB_LIMITS", false),
            ("PATH", false),
        ] {
            assert_eq!(is_withheld(name.as_bytes()), expected, "{name}");
        }
    }

    #[test]
    fn parent_process_is_read_behind_any_program_name() {
        assert_eq!(parent("7 (a) S 1 (b)) S 42 7 7 0"), Some(42));
        let own = std::fs::read_to_string("/proc/self/stat").unwrap();
        assert_eq!(parent(&own), Some(std::os::unix::process::parent_id()));
    }

    #[test]
    fn nothing_runs_in_a_folder_without_a_supervisor() {
        let folder = tempfile::tempdir().unwrap();
        let dir = folder.path().join("new");
        assert!(BackgroundCluster::running(&dir).unwrap().is_none());
        let cluster = BackgroundCluster::create(&dir, Some(8001), Some(9001)).unwrap();
        assert_eq!(cluster.urls()[2], "http://127.0.0.1:8003");
        assert!(!cluster.is_running() && cluster.node_process(1).is_none());
        assert!(BackgroundCluster::running(&dir).unwrap().is_none());
    }
}
