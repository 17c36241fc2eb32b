//! One node of a cluster under test: a real process, and what can be done to it.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ExitStatus};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use rustix::process::Signal;

use crate::network::TestNetwork;
use crate::ports::PortLease;
use crate::wait::wait_until;
use crate::{NodeId, process};

/// How much of the end of a log [`TestNode::log_tail`] looks at.
const TAIL_BYTES_MAX: u64 = 256 * 1024;

/// A node: started, killed, paused and started again under the same id, ports and folder.
#[derive(Debug)]
pub struct TestNode {
    id: NodeId,
    setup: TestNodeSettings,
    state: Mutex<TestNodeState>,
}

/// Settings of a node for all its starts.
#[derive(Debug)]
pub(crate) struct TestNodeSettings {
    /// The program.
    pub(crate) binary: PathBuf,
    /// Its arguments.
    pub(crate) args: Vec<String>,
    /// Its environment, beside ours.
    pub(crate) env: Vec<(String, String)>,
    /// Where it keeps its data.
    pub(crate) data_dir: PathBuf,
    /// Where its output goes.
    pub(crate) log: PathBuf,
    /// The port for clients.
    pub(crate) http: PortLease,
    /// The port for PostgreSQL connections.
    pub(crate) postgres: Option<PortLease>,
    /// The port for members, behind the proxy if there is one.
    pub(crate) _peer: PortLease,
    /// Where it listens on that port.
    pub(crate) listen: SocketAddr,
    /// The network, if the peer traffic goes through proxies.
    pub(crate) network: Option<Arc<TestNetwork>>,
}

#[derive(Debug, Default)]
struct TestNodeState {
    child: Option<Child>,
    paused: bool,
    /// How often it was started.
    starts: u32,
    /// How it ended, if the test did not ask for it.
    died: Option<ExitStatus>,
    /// The program of its next start, if that is another than the first one's.
    binary: Option<PathBuf>,
    /// Additional arguments of its next starts.
    added_args: Vec<String>,
    /// New values of flags for its next starts.
    changed_flags: BTreeMap<&'static str, String>,
}

impl TestNode {
    pub(crate) fn new(id: NodeId, setup: TestNodeSettings) -> Self {
        Self { id, setup, state: Mutex::default() }
    }

    /// Its number, from 1.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Where clients reach it: `http://127.0.0.1:port`.
    pub fn url(&self) -> String {
        format!("http://{}", self.setup.http.addr())
    }

    /// Where it accepts PostgreSQL connections: `127.0.0.1:port`.
    ///
    /// # Panics
    /// If the cluster was started without [`crate::Options::postgres`].
    pub fn postgres_addr(&self) -> String {
        self.setup.postgres.as_ref().expect("start the cluster with Options::postgres").addr()
    }

    /// Where members reach it: the proxy's address if there is one.
    pub fn peer_addr(&self) -> String {
        match &self.setup.network {
            Some(network) => network.addr(self.id).to_string(),
            None => self.setup.listen.to_string(),
        }
    }

    pub(crate) fn binary(&self) -> &Path {
        &self.setup.binary
    }

    /// Its data folder.
    pub fn data_dir(&self) -> &Path {
        &self.setup.data_dir
    }

    /// The file that holds all its output since the first start.
    pub fn log_path(&self) -> &Path {
        &self.setup.log
    }

    /// The process, if there is one (it may be paused).
    pub fn pid(&self) -> Option<u32> {
        self.look().child.as_ref().map(Child::id)
    }

    /// The most memory that its process has had resident, in bytes.
    ///
    /// # Errors
    /// When it does not run.
    pub fn peak_bytes(&self) -> Result<u64> {
        let pid = self.pid().with_context(|| format!("node {} does not run", self.id))?;
        let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
        let kib = line.and_then(|line| line.split_whitespace().next()).context("no VmHWM")?;
        Ok(kib.parse::<u64>()? * 1024)
    }

    /// Whether its process is there and not paused.
    pub fn is_running(&self) -> bool {
        let state = self.look();
        state.child.is_some() && !state.paused
    }

    /// Whether it is paused.
    pub fn is_paused(&self) -> bool {
        self.look().paused
    }

    /// How it ended, if it did so by itself: a crash, or a refusal to start.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.look().died
    }

    /// Starts it. It is an error if it runs.
    pub fn start(&self) -> Result<()> {
        let mut state = self.look();
        ensure!(state.child.is_none(), "node {} runs already", self.id);
        let setup = &self.setup;
        fs::create_dir_all(&setup.data_dir)
            .with_context(|| format!("create {:?}", setup.data_dir))?;
        let mut log =
            File::options().create(true).append(true).open(&setup.log).context("open the log")?;
        state.starts += 1;
        writeln!(log, "--- harness: start {} of node {} ---", state.starts, self.id)?;
        let binary = state.binary.as_ref().unwrap_or(&setup.binary);
        let mut args = [&setup.args[..], &state.added_args].concat();
        for (flag, value) in &state.changed_flags {
            let position = args.iter().position(|arg| arg == flag);
            args[position.with_context(|| format!("no flag {flag}"))? + 1].clone_from(value);
        }
        let command = process::build_node_command(binary, &args, &setup.env, log)?;
        let child = match &setup.network {
            Some(network) => network.enter(self.id, || process::spawn(command)),
            None => process::spawn(command),
        };
        state.child = Some(child.with_context(|| format!("start {binary:?}"))?);
        state.died = None;
        state.paused = false;
        Ok(())
    }

    /// Ends it with SIGKILL and waits until it is gone. Fine if it does not run.
    pub fn kill(&self) -> Result<()> {
        let mut state = self.look();
        if let Some(mut child) = state.child.take() {
            // Ends a paused process too.
            child.kill().with_context(|| format!("kill node {}", self.id))?;
            child.wait().with_context(|| format!("wait for node {}", self.id))?;
        }
        self.gone(&mut state);
        Ok(())
    }

    /// Asks it to end with SIGTERM and waits until it did.
    pub async fn terminate(&self, deadline: Duration) -> Result<ExitStatus> {
        match &self.look().child {
            Some(child) => process::signal(child, Signal::TERM)?,
            None => bail!("node {} does not run", self.id),
        }
        let what = format!("node {} to end after SIGTERM", self.id);
        let status =
            wait_until(deadline, &what, || async { self.look().died.context("it still runs") })
                .await?;
        // It ended because it was asked to.
        self.look().died = None;
        Ok(status)
    }

    /// Stops it with SIGSTOP and waits until all its threads stand still. Its connections stay
    /// open.
    pub fn pause(&self) -> Result<()> {
        let mut state = self.look();
        let Some(child) = &state.child else { bail!("node {} does not run", self.id) };
        process::pause(child)?;
        state.paused = true;
        Ok(())
    }

    /// Lets it go on after [`TestNode::pause`].
    pub fn resume(&self) -> Result<()> {
        let mut state = self.look();
        let Some(child) = &state.child else { bail!("node {} does not run", self.id) };
        process::signal(child, Signal::CONT)?;
        state.paused = false;
        Ok(())
    }

    /// Its next start is of this program: another version takes over its data.
    pub fn set_binary(&self, binary: &Path) {
        self.look().binary = Some(binary.to_owned());
    }

    /// Adds arguments to its next starts.
    pub fn add_args(&self, args: &[&str]) {
        self.look().added_args.extend(args.iter().map(|arg| (*arg).to_owned()));
    }

    /// Changes the value of a flag for its next starts.
    pub fn change_flag(&self, flag: &'static str, value: &str) {
        self.look().changed_flags.insert(flag, value.to_owned());
    }

    /// Kills it if it runs, and starts it again.
    pub fn restart(&self) -> Result<()> {
        self.kill()?;
        self.start()
    }

    /// Deletes its data folder, as a lost disk would. It is an error if it runs.
    pub fn wipe(&self) -> Result<()> {
        let state = self.look();
        ensure!(state.child.is_none(), "node {} runs: stop it before wiping its data", self.id);
        match fs::remove_dir_all(&self.setup.data_dir) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// The last lines of its log, at most `lines`.
    pub fn log_tail(&self, lines: usize) -> String {
        match tail(&self.setup.log, lines) {
            Ok(text) => text,
            Err(error) => format!("(no log: {error})"),
        }
    }

    /// Current state. A process that ended by itself is reaped and noted.
    fn look(&self) -> MutexGuard<'_, TestNodeState> {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(child) = &mut state.child
            && let Ok(Some(status)) = child.try_wait()
        {
            self.gone(&mut state);
            state.died = Some(status);
        }
        state
    }

    fn gone(&self, state: &mut TestNodeState) {
        if let Some(network) = &self.setup.network {
            network.leave(self.id);
        }
        state.child = None;
        state.paused = false;
        state.died = None;
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        // Remaining processes die with this one.
        let _ = self.kill();
    }
}

fn tail(path: &Path, lines: usize) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES_MAX)))?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let all: Vec<&str> = text.lines().collect();
    Ok(all[all.len().saturating_sub(lines)..].join("\n"))
}
