//! Nodes of AeroDB, as `aerodb server` starts them.

use std::path::{Path, PathBuf};
use std::process::Command;

use aerodb_load::RestApi;
use aerodb_load::http::{HttpEndpoint, HttpTarget};
use anyhow::{Context, Error, Result};
use cluster_tests::{Cluster, Options, SERVICE_KEY};

use super::{BenchmarkMix, READY_WITHIN};

pub(crate) struct Aerodb {
    pub(crate) cluster: Cluster,
    /// The place of the leader that it began with.
    pub(crate) first_leader: usize,
}

/// Warns that figures of a development build understate the product. Released binaries do not
/// report their profile.
fn warn_unless_optimized(binary: &Path) -> Result<()> {
    let output = Command::new(binary).args(["version", "--output", "json"]).output();
    let output = output.with_context(|| format!("cannot run {}", binary.display()))?;
    let version: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    if version["optimized"] == false {
        eprintln!(
            "warning: {} is not fully optimized (profile {}); measure the result of deploy/build \
             or of `cargo build --profile profiling`",
            binary.display(),
            version["profile"]
        );
    }
    Ok(())
}

impl Aerodb {
    /// Starts so many nodes of this program, or of the one that was built beside this, each with
    /// these arguments beside those that all have.
    pub(crate) async fn start(
        binary: Option<&PathBuf>,
        nodes: usize,
        args: &[&str],
    ) -> Result<Self> {
        let args = args.iter().map(|arg| (*arg).to_owned()).collect();
        let options =
            Options { proxy: false, args, ready_within: Some(READY_WITHIN), ..Options::default() };
        let binary = binary.cloned().map_or_else(cluster_tests::binary, Ok)?;
        warn_unless_optimized(&binary)?;
        let cluster = Cluster::start_binary(&binary, nodes, options).await?;
        let first_leader = usize::try_from(cluster.wait_leader(READY_WITHIN).await?.id - 1)?;
        Ok(Self { cluster, first_leader })
    }

    pub(crate) fn pids(&self) -> Vec<u32> {
        self.cluster.nodes().iter().filter_map(cluster_tests::TestNode::pid).collect()
    }

    /// Makes the collection of documents of this size.
    pub(crate) async fn create(&self, bytes: u32) -> Result<()> {
        let name = serde_json::json!({ "name": format!("bench{bytes}") });
        self.cluster.client(1).post("/admin/collections", &name).await?.ok()?;
        Ok(())
    }

    /// Its nodes, as the load generator talks to them.
    pub(crate) fn nodes(&self) -> Result<Vec<HttpEndpoint>> {
        let token = format!("Bearer {SERVICE_KEY}");
        let headers = [("authorization", token.as_str())];
        let urls = self.cluster.nodes().iter().map(cluster_tests::TestNode::url);
        urls.map(|url| HttpEndpoint::new(&url, &headers).map_err(Error::msg)).collect()
    }

    pub(crate) fn target(&self, mode: BenchmarkMix, bytes: u32) -> Result<HttpTarget<RestApi>> {
        let mut nodes = self.nodes()?;
        let query = if mode == BenchmarkMix::Stale { "?consistency=stale" } else { "" };
        if mode == BenchmarkMix::Stale {
            nodes.truncate(1);
        }
        Ok(HttpTarget::new(
            nodes,
            RestApi { path: format!("/api/bench{bytes}"), query, refusal: code },
        ))
    }
}

/// Code of a problem.
pub(crate) fn code(status: u16, body: &[u8]) -> String {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    problem["code"].as_str().map_or_else(|| format!("http_{status}"), str::to_owned)
}
