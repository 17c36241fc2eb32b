//! The end of all faults, and the waiting until all is well.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::{ScrubStep, ScrubWatch, give_up, wait_until};
use reqwest::Method;

use super::JepsenCluster;
use super::clock::Skew;
use super::fuse::DiskFaults;
use super::look::JepsenLeader;
use super::network::NetworkFaults;
use super::sync::UnpoisonedMutex;

impl JepsenCluster {
    /// Ends every fault and starts every node that does not run.
    pub async fn heal(&self) -> Result<()> {
        self.change_network(|faults| *faults = NetworkFaults::default()).await?;
        for id in self.ids() {
            if self.clocks {
                self.set_clock(id, Skew::default())?;
            }
            if self.disks.is_some() {
                self.unfill_disk(id).await?;
            }
            if self.spec.needs.fuse {
                self.set_disk(id, DiskFaults::default())?;
            }
            self.node(id)?.end_excuse();
            self.resume(id).await?;
        }
        self.start_stopped(&self.ids()).await
    }

    /// Waits until all nodes are ready, one leads, and all hold the same state. Nothing may write
    /// meanwhile.
    ///
    /// The wait fails if a node exits, unless an injected fault explains the exit. Such a node is
    /// restarted with its data, as a supervisor would do.
    pub async fn wait_healthy(&self, deadline: Duration) -> Result<()> {
        let started = std::time::Instant::now();
        self.wait_ready(deadline).await?;
        self.wait_converged(deadline.saturating_sub(started.elapsed())).await.map(drop)
    }

    /// Waits until all nodes are ready and name the same leader.
    pub async fn wait_ready(&self, deadline: Duration) -> Result<JepsenLeader> {
        wait_until(deadline, "all nodes to be ready, with one leader", || async {
            self.restart_exited().await?;
            let states = self.states().await;
            let mut leaders = BTreeMap::new();
            for (id, state) in &states {
                let state =
                    state.as_ref().map_err(|error| anyhow::anyhow!("node {id}: {error:#}"))?;
                ensure!(state.ready, "node {id} is not ready: {}", state.why);
                let leader =
                    state.leader().with_context(|| format!("node {id} knows no leader"))?;
                leaders.insert(leader.id, leader);
            }
            ensure!(leaders.len() == 1, "the nodes disagree about who leads: {leaders:?}");
            leaders.into_values().next().context("no node")
        })
        .await
    }

    /// Waits until all nodes have applied the same and hold the same state; gives its digest.
    pub async fn wait_converged(&self, deadline: Duration) -> Result<String> {
        wait_until(deadline, "all nodes to hold the same state", || async {
            self.restart_exited().await?;
            let digests =
                futures::future::try_join_all(self.ids().into_iter().map(|id| self.digest(id)))
                    .await?;
            let first = digests.first().cloned().context("no node")?;
            ensure!(digests.iter().all(|digest| *digest == first), "{digests:?}");
            Ok(first)
        })
        .await
    }

    /// Scrubs a node until a scrub finds it intact and it is ready. The node may exit and repair
    /// itself in between.
    pub async fn wait_scrubbed(&self, id: u64, deadline: Duration) -> Result<()> {
        let saved = UnpoisonedMutex::<ScrubWatch>::default();
        wait_until(deadline, "a scrub that finds no damage", || async {
            self.restart_exited().await?;
            let pid = self.node(id)?.pid().context("the node has exited")?;
            let (_, cluster) = self.ask(id, Method::GET, "/cluster", None).await?;
            let mut watch = *saved.lock();
            if watch.observe(id, pid, &cluster)? == ScrubStep::Request {
                let path = format!("/cluster/nodes/{id}/scrub");
                let (status, body) = self.ask(id, Method::POST, &path, None).await?;
                ensure!(status < 300, "POST {path}: {status} {body}");
                watch.set_requested();
                *saved.lock() = watch;
                bail!("a scrub was requested");
            }
            let (status, body) = self.ask(id, Method::GET, "/health/ready", None).await?;
            ensure!(status == 200, "node {id} is not ready: {body}");
            Ok(())
        })
        .await
    }

    /// Restarts nodes that exited because of an injected fault.
    async fn restart_exited(&self) -> Result<()> {
        for node in &self.nodes {
            let Some(ending) = node.unexpected_exit() else { continue };
            if ending.excuse.is_none() || (node.damaged().is_some() && !ending.orderly) {
                let words =
                    if ending.reason.is_empty() { "without a word" } else { &ending.reason };
                return Err(give_up(format!(
                    "node {} ended by itself ({}): {words}\n{}",
                    node.id(),
                    ending.status,
                    node.log_tail(20)
                )));
            }
            self.start_node(node.id()).await?;
        }
        Ok(())
    }
}
