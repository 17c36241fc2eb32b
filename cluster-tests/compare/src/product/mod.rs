//! Starts the compared products and connects the load generator to them.

pub(crate) mod aerodb;
pub(crate) mod bare;
pub(crate) mod etcd;
pub(crate) mod etcd_grpc;
pub(crate) mod meilisearch;
pub(crate) mod mongodb;
mod mongodb_wire;
pub(crate) mod node_server;
pub(crate) mod postgres;
pub(crate) mod postgres_users;
pub(crate) mod workload;

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use aerodb_load::{LoadOptions, LoadRun, LoadTarget, Stats};
use anyhow::{Context, Result};

pub(crate) use aerodb::Aerodb;
pub(crate) use bare::BareServer;
pub(crate) use etcd::Etcd;
pub(crate) use node_server::NodeServer;
pub(crate) use postgres::Postgres;
use workload::{ReadGuarantee, ReadKind, TableWorkload, WriteKind};

/// How long nodes may take to be ready.
pub(crate) const READY_WITHIN: Duration = Duration::from_secs(60);

/// How long one may take to end.
const END_WITHIN: Duration = Duration::from_secs(10);

/// Lines of a log that are shown when a product fails to start.
const LOG_TAIL_LINES: usize = 10;

/// Kind of load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum BenchmarkMix {
    /// Documents are replaced
    Write,
    /// Linearizable reads on all nodes
    Read,
    /// Half reads and half writes
    Mixed,
    /// Stale reads on one node
    Stale,
}

impl BenchmarkMix {
    pub(crate) fn reads_percent(self) -> u8 {
        match self {
            Self::Write => 0,
            Self::Mixed => 50,
            Self::Read | Self::Stale => 100,
        }
    }

    /// Returns the operations on the table of documents of this size.
    pub(crate) fn workload(self, bytes: u32) -> TableWorkload {
        let guarantee =
            if self == Self::Stale { ReadGuarantee::Local } else { ReadGuarantee::Linearizable };
        let table = format!("bench{bytes}");
        TableWorkload { table, read: ReadKind::Get, write: WriteKind::Replace, guarantee }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Read => "linearizable read",
            Self::Mixed => "50/50",
            Self::Stale => "stale read, one node",
        }
    }
}

/// A product that runs.
pub(crate) enum Product {
    Aerodb(Aerodb),
    Etcd(Etcd),
    Postgres(Postgres),
    Bare(BareServer),
}

impl Product {
    /// Its name and version, and how it is spoken to.
    pub(crate) fn label(&self) -> &str {
        match self {
            Self::Aerodb(_) => "AeroDB",
            Self::Etcd(_) => "etcd",
            Self::Postgres(_) => "PostgreSQL",
            Self::Bare(_) => "bare axum",
        }
    }

    /// Whether it supports this load.
    pub(crate) fn supports(&self, mode: BenchmarkMix) -> bool {
        match self {
            Self::Aerodb(_) | Self::Etcd(_) => true,
            Self::Postgres(_) => mode == BenchmarkMix::Write,
            Self::Bare(_) => mode == BenchmarkMix::Stale,
        }
    }

    /// The processes of its nodes; children count with them.
    pub(crate) fn pids(&self) -> Vec<u32> {
        match self {
            Self::Aerodb(product) => product.pids(),
            Self::Etcd(product) => product.pids(),
            Self::Postgres(product) => product.pids(),
            Self::Bare(product) => product.pids(),
        }
    }

    /// Puts load on it. Documents of each size are a set of their own.
    pub(crate) fn load(&self, mode: BenchmarkMix, load: LoadOptions) -> Result<Stats> {
        let bytes = load.value_bytes;
        // A lone connection is with the leader of each: what it costs to pass a command on is left
        // to chance otherwise.
        match self {
            Self::Aerodb(product) => {
                put(load, product.target(mode, bytes)?.beginning_with(product.first_leader))
            }
            Self::Etcd(product) => {
                put(load, product.target(mode.workload(bytes), product.first_leader))
            }
            Self::Postgres(product) => put(load, product.target(mode.workload(bytes))),
            Self::Bare(product) => put(load, product.target(bytes)?),
        }
    }

    /// Writes all documents of this size once.
    pub(crate) async fn fill(&self, documents: u64, bytes: u32) -> Result<()> {
        let workload = BenchmarkMix::Write.workload(bytes);
        match self {
            Self::Aerodb(product) => {
                product.create(bytes).await?;
                aerodb_load::fill(product.target(BenchmarkMix::Write, bytes)?, documents, bytes)
                    .await
            }
            Self::Etcd(product) => {
                aerodb_load::fill(product.target(workload, 0), documents, bytes).await
            }
            Self::Postgres(product) => {
                product.create_table(&workload.table, &[]).await?;
                aerodb_load::fill(product.target(workload), documents, bytes).await
            }
            Self::Bare(_) => Ok(()),
        }
    }
}

fn put(load: LoadOptions, target: impl LoadTarget) -> Result<Stats> {
    LoadRun::start(load, target)?.finish()
}

/// A process of a peer, which ends with its drop.
#[derive(Debug)]
pub(crate) struct ProductProcess {
    child: Option<Child>,
    make: ProductLaunch,
}

/// How to start it.
#[derive(Debug)]
struct ProductLaunch {
    program: std::path::PathBuf,
    args: Vec<String>,
    env: Vec<(String, String)>,
    user: Option<u32>,
    log: std::path::PathBuf,
}

impl ProductProcess {
    fn start(program: &Path, args: Vec<String>, log: &Path) -> Result<Self> {
        Self::start_as(program, args, Vec::new(), None, log)
    }

    fn start_as(
        program: &Path,
        args: Vec<String>,
        env: Vec<(String, String)>,
        user: Option<u32>,
        log: &Path,
    ) -> Result<Self> {
        let make =
            ProductLaunch { program: program.to_owned(), args, env, user, log: log.to_owned() };
        let mut server = Self { child: None, make };
        server.restart()?;
        Ok(server)
    }

    /// Starts it again.
    pub(crate) fn restart(&mut self) -> Result<()> {
        use std::os::unix::process::CommandExt;
        let ProductLaunch { program, args, env, user, log } = &self.make;
        let log = File::options().create(true).append(true).open(log)?;
        let mut command = Command::new(program);
        command.args(args).envs(env.iter().cloned());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        if let Some(user) = user {
            command.uid(*user);
        }
        self.child = Some(
            cluster_tests::spawn(command)
                .with_context(|| format!("starting {}", program.display()))?,
        );
        Ok(())
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// Returns the end of its log, as context for an error.
    fn read_log_tail(&self) -> String {
        let log = std::fs::read_to_string(&self.make.log).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
        format!("the log of {} ends with:\n{tail}", self.make.program.display())
    }

    /// Asks it to end, as Ctrl-C does, and waits for that; not for ever.
    fn interrupt(&mut self) {
        if let Some(pid) =
            self.pid().and_then(|pid| rustix::process::Pid::from_raw(pid.cast_signed()))
        {
            // It may have ended by itself.
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::INT);
        }
        let deadline = Instant::now() + END_WITHIN;
        while let Some(child) = &mut self.child
            && child.try_wait().is_ok_and(|ended| ended.is_none())
            && Instant::now() < deadline
        {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// Ends it at once.
    pub(crate) fn kill(&mut self) -> Result<()> {
        if let Some(mut child) = self.child.take() {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }
}

impl Drop for ProductProcess {
    fn drop(&mut self) {
        // Nothing can be done about a process that cannot be killed.
        let _ = self.kill();
    }
}
