//! `aerodb move` as a user runs it, and killed on its way.

use std::fs::File;
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cluster_tests::{Cluster, SERVICE_KEY, SeededDice, TestNode};
use tokio::process::{Child, Command};

/// Lines of its output that are shown if it fails.
const SHOWN_LINES: usize = 30;
/// How long it may take.
const ENDED_WITHIN: Duration = Duration::from_secs(3_600);

/// The command with its arguments.
pub(super) struct MoveRun {
    pub(super) binary: PathBuf,
    /// The project.
    pub(super) sources: Vec<String>,
    /// Where its files are.
    pub(super) storage: Option<String>,
}

impl MoveRun {
    fn start(&self, cluster: &Cluster) -> Result<Child> {
        let nodes: Vec<String> = cluster.nodes().iter().map(TestNode::url).collect();
        let log = File::options().create(true).append(true).open(Self::log(cluster))?;
        let mut command = Command::new(&self.binary);
        command.arg("move").args(&self.sources).arg("--yes");
        if let Some(storage) = &self.storage {
            command.args(["--storage", storage]);
        }
        command
            .env("AERODB_URL", nodes.join(","))
            .env("AERODB_TOKEN", SERVICE_KEY)
            .env("AERODB_STATE_DIR", cluster.folder().join("state"))
            .env("AWS_ACCESS_KEY_ID", "a")
            .env("AWS_SECRET_ACCESS_KEY", "s")
            .env("AWS_REGION", "eu-west-1")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .kill_on_drop(true);
        command.spawn().with_context(|| format!("starting {}", self.binary.display()))
    }

    fn log(cluster: &Cluster) -> PathBuf {
        cluster.folder().join("move.log")
    }

    /// Runs it to its end, which the status tells, and returns how long that took.
    pub(super) async fn run(&self, cluster: &Cluster) -> Result<(Duration, ExitStatus)> {
        let began = Instant::now();
        let mut child = self.start(cluster)?;
        let status = tokio::time::timeout(ENDED_WITHIN, child.wait()).await;
        let status = status.with_context(|| {
            format!("timed out after {ENDED_WITHIN:.0?}:\n{}", Self::said(cluster))
        })??;
        Ok((began.elapsed(), status))
    }

    /// Kills it up to `kills` times, each time after another part of the time that it takes, and
    /// lets it go on. Returns how often it was killed before its end.
    pub(super) async fn run_killed(
        &self,
        cluster: &Cluster,
        kills: u32,
        takes: Duration,
        dice: &mut SeededDice,
    ) -> Result<(u32, ExitStatus)> {
        let mut killed = 0;
        for _ in 0..kills {
            // On average, all runs together come as far as one that is left alone.
            let part = dice.below(2_000) as f64 / 1_000.0 / f64::from(kills + 1);
            let mut child = self.start(cluster)?;
            let ended = tokio::time::timeout(takes.mul_f64(part), child.wait()).await;
            match ended {
                Ok(ended) => drop(ended?),
                Err(_) => {
                    child.kill().await?;
                    killed += 1;
                }
            }
        }
        Ok((killed, self.run(cluster).await?.1))
    }

    /// The end of what it has said.
    pub(super) fn said(cluster: &Cluster) -> String {
        let text = std::fs::read(Self::log(cluster)).unwrap_or_default();
        let text = String::from_utf8_lossy(&text).into_owned();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(SHOWN_LINES)..].join("\n")
    }
}
