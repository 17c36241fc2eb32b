//! Nodes of AeroDB, as `aerodb server` starts them.

use std::path::{Path, PathBuf};
use std::process::Command;

use aerodb_load::http::{Api, HttpEndpoint, HttpTarget, RequestWriter};
use aerodb_load::{LoadRequest, RestApi, id};
use anyhow::{Context, Error, Result};
use cluster_tests::{Cluster, Options, SERVICE_KEY, TestClient};

use super::workload::{ReadGuarantee, TableOperation, TableWorkload};
use super::{BenchmarkMix, READY_WITHIN};

/// Suppresses the response body of a write, which the other products do not send either.
const MINIMAL_RESPONSE: &str = "prefer: return=minimal\r\n";

pub(crate) struct Aerodb {
    pub(crate) cluster: Cluster,
    /// The place of the leader that it began with.
    pub(crate) first_leader: usize,
}

/// A user whose `client` and `endpoint` send its access token to one node.
pub(crate) struct SignedInUser {
    pub(crate) id: String,
    pub(crate) client: TestClient,
    pub(crate) endpoint: HttpEndpoint,
}

/// Warns that figures of a development build understate the product. Released binaries do not
/// report their profile.
fn warn_unless_optimized(binary: &Path) -> Result<()> {
    let output = Command::new(binary).args(["version", "--output", "json"]).output();
    let output = output.with_context(|| format!("cannot run {}", binary.display()))?;
    let version: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    if version["optimized"] == false && version["profile"] != "fast" {
        eprintln!(
            "warning: {} is not fully optimized (profile {}); measure the result of deploy/build \
             or deploy/build --fast",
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
        Self::start_with(binary, nodes, Options { args, ..Options::default() }).await
    }

    /// Starts nodes that also accept PostgreSQL connections.
    pub(crate) async fn start_with_postgres(
        binary: Option<&PathBuf>,
        nodes: usize,
    ) -> Result<Self> {
        Self::start_with(binary, nodes, Options { postgres: true, ..Options::default() }).await
    }

    /// Starts nodes with `options`, and waits for a leader.
    pub(crate) async fn start_with(
        binary: Option<&PathBuf>,
        nodes: usize,
        options: Options,
    ) -> Result<Self> {
        let options = Options { proxy: false, ready_within: Some(READY_WITHIN), ..options };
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

    /// Creates `count` users, spread over the nodes.
    pub(crate) async fn sign_up_users(&self, count: u32) -> Result<Vec<SignedInUser>> {
        let (owner, nodes) = (self.cluster.client(1), self.cluster.nodes());
        let mut users = Vec::new();
        for (number, (node_id, node)) in (0..count).zip((1_u64..).zip(nodes).cycle()) {
            let email = format!("user{number}@example.com");
            let login = serde_json::json!({ "email": email, "password": "a long password 7" });
            let session = owner.post("/auth/v1/signup", &login).await?.ok()?.body;
            let token = session["access_token"].as_str().context("no access token")?;
            let bearer = format!("Bearer {token}");
            let endpoint = HttpEndpoint::new(&node.url(), &[("authorization", bearer.as_str())]);
            users.push(SignedInUser {
                id: session["user"]["id"].as_str().context("no user ID")?.to_owned(),
                client: self.cluster.client(node_id).with_token(Some(token)),
                endpoint: endpoint.map_err(Error::msg)?,
            });
        }
        Ok(users)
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

    /// Spreads connections over the nodes, starting with the current leader. Local reads are
    /// session reads that require the current revision.
    pub(crate) async fn prepare_target(
        &self,
        workload: TableWorkload,
    ) -> Result<HttpTarget<AerodbTable>> {
        let leader = self.cluster.wait_leader(READY_WITHIN).await?.id;
        let path = format!("/api/{}", workload.table);
        let (query, read_headers) = if workload.guarantee == ReadGuarantee::Local {
            let page = self.cluster.client(leader).get(&format!("{path}?limit=1")).await?.ok()?;
            let revision = page.revision().context("the response has no revision")?;
            ("consistency=session", format!("aerodb-min-revision: {revision}\r\n"))
        } else {
            ("", String::new())
        };
        let table = AerodbTable { workload, path, query, read_headers };
        Ok(HttpTarget::new(self.nodes()?, table).beginning_with(usize::try_from(leader - 1)?))
    }
}

/// Sends the operations of a [`TableWorkload`] to `/api`.
pub(crate) struct AerodbTable {
    workload: TableWorkload,
    /// The path of the collection.
    path: String,
    /// The query parameter of reads. It is empty for the default consistency.
    query: &'static str,
    /// Additional header lines of reads.
    read_headers: String,
}

impl Api for AerodbTable {
    fn call(&self, request: &LoadRequest, call: &mut RequestWriter<'_>) {
        let (path, query, headers) = (self.path.as_str(), self.query, self.read_headers.as_str());
        match self.workload.choose_operation(request) {
            TableOperation::Get { id } => {
                let separator = if query.is_empty() { "" } else { "?" };
                call.write_with("GET", &[path, "/", &id, separator, query], headers, None);
            }
            TableOperation::Scan { first, length } => {
                let scan = build_scan_query(first, length);
                let separator = if query.is_empty() { "" } else { "&" };
                call.write_with("GET", &[path, &scan, separator, query], headers, None);
            }
            TableOperation::Replace { id, json } => {
                call.write_with("PUT", &[path, "/", &id], MINIMAL_RESPONSE, Some(json));
            }
            TableOperation::Insert { id, json } => {
                let mut body = format!(r#"{{"id":"{id}","#).into_bytes();
                // The remaining members follow the document's opening brace.
                body.extend_from_slice(&json[1..]);
                call.write_with("POST", &[path], MINIMAL_RESPONSE, Some(body.as_slice()));
            }
            TableOperation::Increment { id } => {
                let body = r#"{"$inc":{"n":1}}"#.as_bytes();
                call.write_with("PATCH", &[path, "/", &id], MINIMAL_RESPONSE, Some(body));
            }
        }
    }

    fn refusal(&self, status: u16, body: &[u8]) -> String {
        code(status, body)
    }
}

/// Builds the query string that reads `length` documents in ID order, starting at number `first`.
pub(crate) fn build_scan_query(first: u64, length: u32) -> String {
    format!("?filter=%7B%22id%22:%7B%22$gte%22:%22{}%22%7D%7D&limit={length}", id(first))
}

/// Code of a problem.
pub(crate) fn code(status: u16, body: &[u8]) -> String {
    let problem: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    problem["code"].as_str().map_or_else(|| format!("http_{status}"), str::to_owned)
}
