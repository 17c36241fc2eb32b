//! Status of the nodes.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_tests::{Exposition, wait_until};
use reqwest::Method;
use serde_json::Value;

use super::JepsenCluster;

/// How long one look at a node may take: long enough for a busy node, short enough not to stand in
/// a wait's way.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
/// Longer than the product's own deadline for a request.
const ASK_TIMEOUT: Duration = Duration::from_secs(15);

/// A leader and the term in which it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JepsenLeader {
    /// The node.
    pub id: u64,
    /// The term.
    pub term: u64,
}

/// Status of one node.
#[derive(Clone, Debug, Default)]
pub struct ObservedNode {
    /// Its term.
    pub term: u64,
    /// The leader known to it.
    pub leads: Option<u64>,
    /// Whether it is ready to serve.
    pub ready: bool,
    /// Its reason.
    pub why: String,
}

impl ObservedNode {
    /// The leader and term known to this node.
    pub fn leader(&self) -> Option<JepsenLeader> {
        self.leads.map(|id| JepsenLeader { id, term: self.term })
    }
}

impl JepsenCluster {
    /// The leader according to the running nodes with the highest term.
    pub async fn leader(&self) -> Option<u64> {
        self.leader_in_term().await.map(|leader| leader.id)
    }

    /// The leader according to the running nodes with the highest term, and that term.
    pub async fn leader_in_term(&self) -> Option<JepsenLeader> {
        let states = self.states().await.into_iter();
        states.filter_map(|(_, state)| state.ok()?.leader()).max_by_key(|leader| leader.term)
    }

    /// Status of each node.
    pub async fn states(&self) -> Vec<(u64, Result<ObservedNode>)> {
        futures::future::join_all(
            self.nodes.iter().map(async |node| (node.id(), self.state(node.id()).await)),
        )
        .await
    }

    async fn state(&self, id: u64) -> Result<ObservedNode> {
        ensure!(self.node(id)?.is_running(), "it does not run");
        let ready = self.get(id, "/health/ready").await?;
        let (status, why) = (ready.status(), ready.text().await.unwrap_or_default());
        let said: Value = self.get(id, "/cluster").await?.error_for_status()?.json().await?;
        let term = said["term"].as_u64().with_context(|| format!("no term in {said}"))?;
        let leads =
            said["leader"].as_u64().and_then(|leader| self.place_of(leader, &said["nodes"]));
        Ok(ObservedNode { term, leads, ready: status.is_success(), why })
    }

    /// Where the member `id` runs: a node that has joined in the place of another has a number of
    /// its own. `None`: it is gone.
    fn place_of(&self, id: u64, members: &Value) -> Option<u64> {
        let member = members.as_array()?.iter().find(|member| member["id"] == id)?;
        let addr = member["http_addr"].as_str()?.trim_start_matches("http://").to_owned();
        let known = self.nodes.iter().find(|node| node.url().trim_start_matches("http://") == addr);
        known.map(|node| node.id()).or(Some(id))
    }

    /// Waits until all nodes are ready, all vote, and no other node is a member.
    pub async fn wait_joined(&self, deadline: Duration) -> Result<()> {
        wait_until(deadline, "every node to vote, and nobody else to be a member", || async {
            for id in self.ids() {
                ensure!(self.state(id).await?.ready, "node {id} is not ready");
                let said: Value =
                    self.get(id, "/cluster").await?.error_for_status()?.json().await?;
                let members = said["nodes"].as_array().cloned().unwrap_or_default();
                let voters = members.iter().filter(|member| member["role"] != "learner").count();
                ensure!(
                    voters == members.len() && voters == self.nodes.len(),
                    "at node {id}: {}",
                    said["nodes"]
                );
            }
            Ok(())
        })
        .await
    }

    /// The digest of a node's whole state, with the index and revision that it is of.
    pub async fn digest(&self, id: u64) -> Result<String> {
        let said: Value = self.get(id, "/admin/digest").await?.error_for_status()?.json().await?;
        let digest = said["digest"].as_str().with_context(|| format!("no digest in {said}"))?;
        Ok(format!("{digest} at revision {} and index {}", said["revision"], said["applied_index"]))
    }

    /// A scrape of a node's figures.
    pub async fn metrics(&self, id: u64) -> Result<Exposition> {
        Exposition::parse(&self.get(id, "/metrics").await?.error_for_status()?.text().await?)
    }

    /// The uptime of a founding member on its own monotonic clock, which also times leases.
    pub async fn read_uptime(&self, id: u64) -> Result<Duration> {
        let status: Value = self.get(id, "/cluster").await?.error_for_status()?.json().await?;
        let own = status["nodes"].as_array().into_iter().flatten().find(|node| node["id"] == id);
        let uptime_ms = own.and_then(|node| node["uptime_ms"].as_u64());
        uptime_ms.map(Duration::from_millis).with_context(|| format!("no uptime in {status}"))
    }

    /// Asks a node for leadership to go to `to`.
    pub async fn promote(&self, at: u64, to: u64) -> Result<(u16, Value)> {
        self.ask(at, Method::POST, &format!("/cluster/nodes/{to}/promote"), None).await
    }

    /// Sends a request that no client of the run knows of: its status and its body.
    pub async fn ask(
        &self,
        at: u64,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<(u16, Value)> {
        let request = self.http.request(method, format!("{}{path}", self.node(at)?.url()));
        let request = request.bearer_auth(self.service_key()).timeout(ASK_TIMEOUT);
        let request = match body {
            Some(body) => request.json(&body),
            None => request,
        };
        let answer = request.send().await?;
        Ok((answer.status().as_u16(), answer.json().await.unwrap_or_default()))
    }

    /// How many milliseconds a node's wall clock is ahead of ours, by the date on its answers
    /// (whole seconds).
    pub async fn clock_ahead_ms(&self, id: u64) -> Result<i64> {
        let url = format!("{}/health/live", self.node(id)?.url());
        let answer = self.http.get(url).timeout(LOOK_TIMEOUT).send().await?;
        let date = answer.headers().get("date").context("an answer without a date")?.to_str()?;
        let theirs = jiff::fmt::rfc2822::parse(date)?.timestamp().as_millisecond();
        Ok(theirs - jiff::Timestamp::now().as_millisecond())
    }

    async fn get(&self, id: u64, path: &str) -> Result<reqwest::Response> {
        let url = format!("{}{path}", self.node(id)?.url());
        Ok(self.http.get(url).bearer_auth(self.service_key()).timeout(LOOK_TIMEOUT).send().await?)
    }
}
