//! A cluster under test.

use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tempfile::TempDir;

use crate::NodeId;
use crate::client::TestClient;
use crate::network::TestNetwork;
use crate::node::{TestNode, TestNodeSettings};
use crate::ports::PortLease;
use crate::wait::{give_up, wait_until};

/// The service key of every cluster under test.
pub const SERVICE_KEY: &str = "cluster-tests-service-key-00000000000000000000";

/// The folder with the certificates, within the folder of a cluster with TLS.
pub const CERTIFICATES: &str = "certificates";

/// How much of each log is shown when a test fails.
const TAIL_LINES: usize = 80;
/// Route of a node's state digest.
const DIGEST: &str = "/admin/digest";
/// How long one look at a node may take: long enough for a busy node, short enough not to stand in
/// a wait's way.
const LOOK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a digest may take. A node reads all that it holds for it, perhaps beside the others on
/// the same processors.
const DIGEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How to start a cluster.
#[derive(Clone, Debug)]
pub struct Options {
    /// Whether the peer traffic goes through proxies that can cut it. Costs some processor time, so
    /// tests that measure and cut nothing turn it off.
    pub proxy: bool,
    /// Whether nodes know each other by certificates. Then each has an address of its own.
    pub tls: bool,
    /// Whether the initial nodes accept PostgreSQL connections.
    pub postgres: bool,
    /// More arguments for `aerodb server`.
    pub args: Vec<String>,
    /// More environment.
    pub env: Vec<(String, String)>,
    /// How long the cluster may take until all nodes are ready and know one leader; `None` does not
    /// wait.
    pub ready_within: Option<Duration>,
}

impl Options {
    /// The defaults, without proxies between the nodes.
    pub fn unproxied() -> Self {
        Self { proxy: false, ..Self::default() }
    }
}

impl Default for Options {
    fn default() -> Self {
        Self {
            proxy: true,
            tls: false,
            postgres: false,
            args: Vec::new(),
            env: Vec::new(),
            ready_within: Some(Duration::from_secs(60)),
        }
    }
}

/// A leader and the term in which it leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTestLeader {
    /// The node.
    pub id: NodeId,
    /// The term.
    pub term: u64,
}

/// State on which all nodes agree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConvergedState {
    /// The index applied everywhere.
    pub applied_index: u64,
    /// The revision everywhere.
    pub revision: u64,
    /// The digest of the whole state; `None` if the nodes offer none, then only the index and
    /// revision were compared.
    pub digest: Option<String>,
}

/// Some nodes, their network and their folder. Ends with its drop.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<TestNode>,
    network: Option<Arc<TestNetwork>>,
    client: TestClient,
    /// Whether one of our own waits failed: then the evidence is kept even if the test does not
    /// panic.
    troubled: AtomicBool,
    /// `None` only while dropping. After the nodes, so that it goes when they are gone.
    folder: Option<TempDir>,
}

impl Cluster {
    /// Starts `n` nodes with ids from 1 in a folder of their own.
    pub async fn start(n: usize, options: Options) -> Result<Self> {
        Self::start_binary(&binary()?, n, options).await
    }

    /// Starts `n` nodes of the program `binary` instead of the one that was built beside the test.
    pub async fn start_binary(binary: &Path, n: usize, options: Options) -> Result<Self> {
        let folder =
            tempfile::Builder::new().prefix("aerodb-test-").tempdir().context("make a folder")?;
        let ports: Vec<_> =
            (0..n).map(|_| Ok((PortLease::take()?, PortLease::take()?))).collect::<Result<_>>()?;
        let listening: Vec<_> = (1..)
            .zip(&ports)
            .map(|(id, (_, peer))| (id, (host(id, options.tls), peer.port()).into()))
            .collect();
        let certificates = folder.path().join(CERTIFICATES);
        if options.tls {
            let nodes = listening.iter().map(|(id, addr): &(NodeId, SocketAddr)| {
                // Behind a proxy it is known by the proxy's address.
                format!("n{id}={},127.0.0.1", addr.ip())
            });
            make_certificates(binary, &certificates, nodes)?;
        }
        let network =
            if options.proxy { Some(Arc::new(TestNetwork::start(&listening)?)) } else { None };
        let known_as = |id, addr: &std::net::SocketAddr| {
            network.as_ref().map_or(*addr, |network| network.addr(id))
        };
        let peers: Vec<_> =
            listening.iter().map(|(id, addr)| format!("{id}={}", known_as(*id, addr))).collect();
        let peers = peers.join(",");

        let mut nodes = Vec::new();
        for ((id, listening), (http, peer)) in listening.iter().zip(ports) {
            let data_dir = folder.path().join(format!("node-{id}"));
            let flags = [
                ("--node-id", id.to_string()),
                ("--data-dir", data_dir.display().to_string()),
                ("--http-addr", http.addr()),
                ("--peer-addr", listening.to_string()),
                ("--advertise-peer", known_as(*id, listening).to_string()),
                ("--peers", peers.clone()),
            ];
            let mut args = vec!["server".to_owned()];
            args.extend(trust(*id, options.tls.then_some(&certificates)));
            args.extend(flags.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
            let postgres = options.postgres.then(PortLease::take).transpose()?;
            args.extend(
                postgres.iter().flat_map(|port| ["--postgres-addr".to_owned(), port.addr()]),
            );
            args.extend(options.args.iter().cloned());
            let mut env = vec![("AERODB_SERVICE_KEY".to_owned(), SERVICE_KEY.to_owned())];
            env.extend(options.env.iter().cloned());
            let log = folder.path().join(format!("node-{id}.log"));
            let (binary, network) = (binary.to_owned(), network.clone());
            nodes.push(TestNode::new(
                *id,
                TestNodeSettings {
                    binary,
                    args,
                    env,
                    data_dir,
                    log,
                    http,
                    _peer: peer,
                    postgres,
                    listen: *listening,
                    network,
                },
            ));
        }
        let client = TestClient::new(String::new(), Some(SERVICE_KEY))?;
        let cluster =
            Self { nodes, network, client, troubled: AtomicBool::new(false), folder: Some(folder) };
        for node in &cluster.nodes {
            node.start()?;
        }
        if let Some(deadline) = options.ready_within {
            cluster.wait_ready(deadline).await?;
            cluster.wait_leader(deadline).await?;
        }
        Ok(cluster)
    }

    /// Adds a node, with this id in the harness, that joins the others when it is started. It has a
    /// certificate if they have, unless `flags` name another one. For clusters without proxies.
    pub fn add(&mut self, id: NodeId, flags: &[&str]) -> Result<()> {
        ensure!(self.network.is_none(), "nodes are added to clusters without proxies");
        let (http, peer) = (PortLease::take()?, PortLease::take()?);
        let first = self.nodes.first().context("there is nobody to join")?;
        let data_dir = self.folder().join(format!("node-{id}"));
        let members: Vec<String> = self.nodes.iter().map(TestNode::peer_addr).collect();
        let certificates = self.folder().join(CERTIFICATES);
        let tls = certificates.exists();
        let listen = SocketAddr::from((host(id, tls), peer.port()));
        let own = [
            ("--data-dir", data_dir.display().to_string()),
            ("--http-addr", http.addr()),
            ("--peer-addr", listen.to_string()),
            ("--join", members.join(",")),
        ];
        let mut args = vec!["server".to_owned()];
        if !flags.contains(&"--cert-dir") {
            if tls {
                make_certificates(
                    first.binary(),
                    &certificates,
                    [format!("n{id}={}", listen.ip())],
                )?;
            }
            args.extend(trust(id, tls.then_some(&certificates)));
        }
        args.extend(own.into_iter().flat_map(|(flag, value)| [flag.to_owned(), value]));
        args.extend(flags.iter().map(|flag| (*flag).to_owned()));
        let log = self.folder().join(format!("node-{id}.log"));
        let binary = first.binary().to_owned();
        let setup = TestNodeSettings {
            binary,
            args,
            env: Vec::new(),
            data_dir,
            log,
            http,
            _peer: peer,
            postgres: None,
            listen,
            network: None,
        };
        self.nodes.push(TestNode::new(id, setup));
        Ok(())
    }

    /// Ends a node and forgets it: it is no part of the cluster any more.
    pub fn forget(&mut self, id: NodeId) -> Result<()> {
        self.node(id).kill()?;
        self.nodes.retain(|node| node.id() != id);
        Ok(())
    }

    /// The ids of all nodes.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + use<> {
        self.nodes.iter().map(TestNode::id).collect::<Vec<_>>().into_iter()
    }

    /// All nodes.
    pub fn nodes(&self) -> &[TestNode] {
        &self.nodes
    }

    /// One node.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn node(&self, id: NodeId) -> &TestNode {
        self.nodes
            .iter()
            .find(|node| node.id() == id)
            .unwrap_or_else(|| panic!("there is no node {id}"))
    }

    /// The peer network.
    ///
    /// # Panics
    /// If the cluster was started without proxies.
    pub fn network(&self) -> &TestNetwork {
        self.network.as_ref().expect("start the cluster with Options::proxy to cut its network")
    }

    /// A client of one node, with the service key.
    pub fn client(&self, id: NodeId) -> TestClient {
        self.client.at(self.node(id).url())
    }

    /// The folder with everything: `node-K` and `node-K.log`.
    pub fn folder(&self) -> &Path {
        self.folder.as_ref().map_or(Path::new(""), TempDir::path)
    }

    /// Runs `action` while the nodes `ids` are paused, so that it can read or change their files
    /// without racing with their writes and deletions. A node may be paused in the middle of an
    /// operation, so its temporary files may exist. A long action causes an election.
    pub fn run_while_paused<T>(
        &self,
        ids: impl IntoIterator<Item = NodeId>,
        action: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let nodes: Vec<_> = ids.into_iter().map(|id| self.node(id)).collect();
        for node in &nodes {
            node.pause()?;
        }
        let result = action();
        for node in &nodes {
            node.resume()?;
        }
        result
    }

    /// Cuts one node off from all others, both ways.
    pub fn partition(&self, id: NodeId) {
        self.network().isolate(id);
    }

    /// Ends all cuts.
    pub fn heal(&self) {
        self.network().heal();
    }

    /// One node's answer to `GET /cluster`.
    pub async fn status(&self, id: NodeId) -> Result<Value> {
        self.look(id, "/cluster").await?.context("GET /cluster is not there")
    }

    /// The leader according to the running nodes with the highest term, if known.
    pub async fn leader(&self) -> Option<ClusterTestLeader> {
        self.views()
            .await
            .into_iter()
            .filter_map(|(_, view)| view.ok()?.leader())
            .max_by_key(|leader| leader.term)
    }

    /// Waits until a majority, with the leader among it, names the same leader in the same term.
    pub async fn wait_leader(&self, deadline: Duration) -> Result<ClusterTestLeader> {
        self.wait_leader_after(0, deadline).await
    }

    /// Waits until a majority, with the leader among it, names one leader of a term after `term`.
    pub async fn wait_leader_after(
        &self,
        term: u64,
        deadline: Duration,
    ) -> Result<ClusterTestLeader> {
        let what = format!("a leader of a term after {term}, known to a majority");
        self.wait_until(deadline, &what, || async {
            let views = self.views().await;
            let seen = || {
                let told = |(id, view): &(NodeId, Result<ReportedLeader>)| match view {
                    Ok(view) => format!("node {id}: term {} leader {:?}", view.term, view.leader),
                    Err(error) => format!("node {id}: {error:#}"),
                };
                views.iter().map(told).collect::<Vec<_>>().join("; ")
            };
            let known = |(_, view): &(NodeId, Result<ReportedLeader>)| {
                view.as_ref().ok().and_then(ReportedLeader::leader)
            };
            let newest = views.iter().filter_map(known).max_by_key(|leader| leader.term);
            let leader = newest.filter(|leader| leader.term > term).with_context(seen)?;
            let agree = views.iter().filter(|view| known(view) == Some(leader)).map(|(id, _)| *id);
            let agree: Vec<NodeId> = agree.collect();
            ensure!(agree.len() > self.nodes.len() / 2 && agree.contains(&leader.id), "{}", seen());
            Ok(leader)
        })
        .await
    }

    /// Makes a node the leader, and retries while it is not eligible.
    pub async fn promote(&self, id: NodeId, deadline: Duration) -> Result<()> {
        let path = format!("/cluster/nodes/{id}/promote");
        self.wait_until(deadline, &format!("node {id} to lead"), || async {
            self.client(id).request(Method::POST, &path).send().await?.expect_status(200).map(drop)
        })
        .await
    }

    /// Waits until all running nodes say that they are ready.
    pub async fn wait_ready(&self, deadline: Duration) -> Result<()> {
        self.wait_until(deadline, "all running nodes to be ready", || async {
            for id in self.running() {
                let answer = self.request(id, "/health/ready").await?;
                ensure!(answer.status == StatusCode::OK, "node {id}: {answer}");
            }
            Ok(())
        })
        .await
    }

    /// Waits until all running nodes have applied the same entries and hold the same state.
    ///
    /// Writes must have stopped: nodes that move on are never equal at two moments.
    pub async fn wait_converged(&self, deadline: Duration) -> Result<ConvergedState> {
        self.wait_until(deadline, "all running nodes to hold the same state", || async {
            let looks = self.running().into_iter().map(async |id| (id, self.state(id).await));
            let states = futures::future::join_all(looks).await;
            let seen = format!("{states:?}");
            let states: Vec<_> =
                states.into_iter().map(|(_, state)| state).collect::<Result<_>>()?;
            let first = states.first().cloned().context("no node runs")?;
            ensure!(states.iter().all(|state| *state == first), "{seen}");
            Ok(first)
        })
        .await
    }

    /// [`wait_until`] that ends at once, with the node's log, when a node dies by itself.
    pub async fn wait_until<T, F, Fut>(
        &self,
        deadline: Duration,
        what: &str,
        mut condition: F,
    ) -> Result<T>
    where
        F: FnMut() -> Fut,
        Fut: Future<Output = Result<T>>,
    {
        let watched = || {
            let look = condition();
            async {
                self.check_alive().map_err(give_up)?;
                look.await
            }
        };
        let result = wait_until(deadline, what, watched).await;
        if result.is_err() {
            self.troubled.store(true, Ordering::Relaxed);
        }
        result
    }

    /// An error if a node ended that the test did not stop.
    pub fn check_alive(&self) -> Result<()> {
        for node in &self.nodes {
            if let Some(status) = node.exit_status() {
                self.troubled.store(true, Ordering::Relaxed);
                return Err(anyhow!(
                    "node {} ended by itself: {status}\n{}",
                    node.id(),
                    node.log_tail(20)
                ));
            }
        }
        Ok(())
    }

    fn running(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|node| node.is_running()).map(TestNode::id).collect()
    }

    async fn request(&self, id: NodeId, path: &str) -> Result<crate::TestAnswer> {
        let timeout = if path == DIGEST { DIGEST_TIMEOUT } else { LOOK_TIMEOUT };
        self.client(id).request(Method::GET, path).timeout(timeout).send().await
    }

    /// A JSON answer, or `None` if the node does not have that route.
    async fn look(&self, id: NodeId, path: &str) -> Result<Option<Value>> {
        let answer = self.request(id, path).await?;
        if matches!(answer.status, StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED) {
            return Ok(None);
        }
        Ok(Some(answer.ok().with_context(|| format!("node {id}: GET {path}"))?.body))
    }

    async fn views(&self) -> Vec<(NodeId, Result<ReportedLeader>)> {
        let looks = self.running().into_iter().map(async |id| (id, self.view(id).await));
        futures::future::join_all(looks).await
    }

    async fn view(&self, id: NodeId) -> Result<ReportedLeader> {
        let status = self.status(id).await?;
        let term = status["term"].as_u64().with_context(|| format!("no term in {status}"))?;
        Ok(ReportedLeader { term, leader: status["leader"].as_u64() })
    }

    async fn state(&self, id: NodeId) -> Result<ConvergedState> {
        let (from, digest) = match self.look(id, DIGEST).await? {
            Some(answer) => {
                let digest = answer["digest"].as_str().map(str::to_owned);
                (answer, Some(digest.context("no digest")?))
            }
            // A node without digests still says how far it is.
            None => {
                let status = self.status(id).await?;
                let own = status["nodes"]
                    .as_array()
                    .and_then(|all| all.iter().find(|node| node["id"] == id));
                let mut own = own.with_context(|| format!("node {id} is not in {status}"))?.clone();
                own["revision"] = status["revision"].clone();
                (own, None)
            }
        };
        let figure =
            |name: &str| from[name].as_u64().with_context(|| format!("no {name} in {from}"));
        Ok(ConvergedState {
            applied_index: figure("applied_index")?,
            revision: figure("revision")?,
            digest,
        })
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            let _ = node.kill();
        }
        let failed = std::thread::panicking() || self.troubled.load(Ordering::Relaxed);
        if let Some(folder) = self.folder.take()
            && (failed || std::env::var_os("AERODB_TEST_KEEP").is_some())
        {
            let kept = folder.keep();
            if failed {
                for node in &self.nodes {
                    eprintln!(
                        "=== node {}: the end of its log ===\n{}",
                        node.id(),
                        node.log_tail(TAIL_LINES)
                    );
                }
            }
            eprintln!("=== data and logs are kept in {} ===", kept.display());
        }
    }
}

/// One node's view of the cluster.
struct ReportedLeader {
    term: u64,
    leader: Option<NodeId>,
}

impl ReportedLeader {
    fn leader(&self) -> Option<ClusterTestLeader> {
        self.leader.map(|id| ClusterTestLeader { id, term: self.term })
    }
}

/// Where a node listens for the others.
fn host(id: NodeId, has_own: bool) -> [u8; 4] {
    if has_own { [127, 0, 0, 1 + id as u8] } else { [127, 0, 0, 1] }
}

/// The flags that say by what a node knows the others.
fn trust(id: NodeId, certificates: Option<&PathBuf>) -> Vec<String> {
    match certificates {
        Some(folder) => {
            vec!["--cert-dir".to_owned(), folder.join(format!("n{id}")).display().to_string()]
        }
        None => vec!["--insecure".to_owned()],
    }
}

/// Makes certificates in `folder`, one for each of `nodes` (`name=host,host`), with the program
/// under test.
pub fn make_certificates(
    binary: &Path,
    folder: &Path,
    nodes: impl IntoIterator<Item = String>,
) -> Result<()> {
    let made =
        Command::new(binary).args(["cert", "node", "--dir"]).arg(folder).args(nodes).output();
    let made = made.context("run aerodb cert")?;
    ensure!(made.status.success(), "aerodb cert: {}", String::from_utf8_lossy(&made.stderr));
    Ok(())
}

/// The program under test: `AERODB_BIN`, or the one that was built into the same target folder as
/// the test.
///
/// # Errors
/// When there is none.
pub fn binary() -> Result<PathBuf> {
    if let Some(path) = std::env::var_os("AERODB_BIN") {
        return Ok(path.into());
    }
    // The test itself is TARGET/release/deps/name-hash.
    let test = std::env::current_exe().context("where is this test?")?;
    let beside = test
        .ancestors()
        .skip(1)
        .map(|folder| folder.join("aerodb"))
        .take(2)
        .find(|path| path.is_file());
    beside.with_context(|| {
        format!(
            "no aerodb beside {}: build it first (cargo build --release), or set AERODB_BIN",
            test.display()
        )
    })
}

#[cfg(test)]
mod tests;
