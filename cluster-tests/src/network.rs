//! The network between the nodes: a small TCP proxy in front of every peer port, which can cut the
//! links that a test names, delay their traffic and lose responses. The `jepsen` crate uses it too.
//!
//! Node K listens on its own port, and the other nodes know it under its proxy's address. A proxy
//! must know which node connects, because `isolate(k)` has to stop what k sends as well as what it
//! gets. Source addresses tell nothing on one machine, so the proxy looks up which process owns the
//! other end of the connection ([`owner`]). In network namespaces, each pair of nodes has its own
//! listener instead.
//!
//! A look at the rules and the write that it allows are one step, under the rules' lock: once a
//! call that blocks has returned, no further byte passes.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Child;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::io::AsyncWriteExt;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::owner::owner;
use crate::{NodeId, process};

/// How much one connection takes out of a socket at a time.
const CHUNK_BYTES: usize = 64 * 1024;

/// Treatment of blocked traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockedTraffic {
    /// Connections are reset and new ones refused: both ends notice at once. For a directed block
    /// this concerns the connections that `from` opened to `to`, in both directions, because a
    /// connection cannot be half reset.
    Reset,
    /// Connections stay open and nothing arrives; after healing, what was held arrives late and in
    /// order. This is what a short cut looks like to TCP, which sends again. A directed block stops
    /// only the bytes from `from` to `to`, on whichever connection.
    Hold,
    /// Connections stay open and what is sent is lost for good; after healing, connections that
    /// lost something are reset. Directed like [`BlockedTraffic::Hold`].
    Swallow,
}

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrafficSource {
    /// A node of the cluster.
    Node(NodeId),
    /// Another process on this machine, such as the test itself.
    Other,
}

/// Delay and loss on one direction of a link. TCP delivers each byte once and in order, so the
/// proxy never duplicates or reorders data within a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LinkTreatment {
    /// The minimum delay of each chunk.
    pub delay: Duration,
    /// The maximum additional delay, drawn for each chunk. Chunks of different connections can
    /// overtake each other.
    pub jitter: Duration,
    /// How many of 1,000 response chunks are lost together with their connection. The request has
    /// arrived, but the client gets no response and retries.
    pub answers_lost_permille: u32,
}

/// Settings of a [`TestNetwork`].
#[derive(Clone, Copy, Debug)]
pub struct ProxyOptions {
    /// The seed for jitter and lost responses.
    pub seed: u64,
    /// The number of chunks that can be queued per connection and direction.
    pub chunks_max: usize,
    /// Whether connections still open, close and reset across a blocked link.
    pub blocks_only_data: bool,
}

/// The origin and destination of a listener's connections.
#[derive(Clone, Debug)]
pub struct ProxyRoute {
    /// The node that connects. If `None`, it is looked up for each connection.
    pub from: Option<NodeId>,
    /// The node that receives the connections.
    pub to: NodeId,
    /// The address on which that node listens.
    pub target: SocketAddr,
    /// The network namespace from which the proxy connects to it.
    pub namespace: Option<PathBuf>,
}

/// The number of chunks that each fault has affected.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProxyCounts {
    /// Chunks stopped by [`BlockedTraffic::Hold`].
    pub held: u64,
    /// Delayed chunks.
    pub delayed: u64,
    /// Responses that were lost with their connection.
    pub answers_lost: u64,
}

/// The peer network of one cluster. Faults add up until healed.
#[derive(Debug)]
pub struct TestNetwork {
    shared: Arc<NetworkProxyState>,
    /// The address under which the others know each node.
    addrs: BTreeMap<NodeId, SocketAddr>,
    /// A thread of its own carries the traffic: a test that keeps its own thread busy must not slow
    /// the cluster down. `None` only while dropping.
    runtime: Option<Runtime>,
}

#[derive(Debug)]
struct NetworkProxyState {
    options: ProxyOptions,
    /// Connections so far. Each has its own random numbers.
    connections: AtomicU64,
    counts: Mutex<ProxyCounts>,
    /// Current rules.
    rules: watch::Sender<PartitionRules>,
    /// The process of each running node.
    pids: Mutex<BTreeMap<NodeId, u32>>,
    /// Bytes carried from one end to another since the start.
    carried: Mutex<BTreeMap<(TrafficSource, TrafficSource), u64>>,
}

#[derive(Clone, Debug, Default)]
struct PartitionRules {
    /// Nodes cut off from every other traffic source.
    isolated: BTreeMap<NodeId, BlockedTraffic>,
    /// Directed blocks from one node to another.
    blocked: BTreeMap<(NodeId, NodeId), BlockedTraffic>,
    /// Delay and loss from one node to another.
    treatments: BTreeMap<(NodeId, NodeId), LinkTreatment>,
}

impl PartitionRules {
    fn fault(&self, from: TrafficSource, to: TrafficSource) -> Option<BlockedTraffic> {
        let alone = |end| {
            if let TrafficSource::Node(id) = end { self.isolated.get(&id) } else { None }
        };
        let pair = || match (from, to) {
            (TrafficSource::Node(from), TrafficSource::Node(to)) => self.blocked.get(&(from, to)),
            _ => None,
        };
        alone(from).or_else(|| alone(to)).or_else(pair).copied()
    }

    fn treatment(&self, way: ProxyDirection) -> LinkTreatment {
        let (TrafficSource::Node(from), TrafficSource::Node(to)) = (way.from, way.to) else {
            return LinkTreatment::default();
        };
        self.treatments.get(&(from, to)).copied().unwrap_or_default()
    }
}

impl TestNetwork {
    /// Puts a proxy in front of each of `nodes`, given the address on which each listens or will
    /// listen.
    pub fn start(nodes: &[(NodeId, SocketAddr)]) -> Result<Self> {
        let mut network =
            Self::new(ProxyOptions { seed: 0, chunks_max: 1, blocks_only_data: false })?;
        for &(node, target) in nodes {
            let addr = network.serve_loopback(node, target)?;
            network.addrs.insert(node, addr);
        }
        Ok(network)
    }

    /// Starts a network without listeners.
    pub fn new(options: ProxyOptions) -> Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("network")
            .enable_all()
            .build()
            .context("start the network's thread")?;
        let shared = Arc::new(NetworkProxyState {
            options,
            connections: AtomicU64::new(0),
            counts: Mutex::default(),
            rules: watch::Sender::new(PartitionRules::default()),
            pids: Mutex::default(),
            carried: Mutex::default(),
        });
        Ok(Self { shared, addrs: BTreeMap::new(), runtime: Some(runtime) })
    }

    /// Puts a proxy in front of node `to` on the loopback interface and returns its address.
    pub fn serve_loopback(&self, to: NodeId, target: SocketAddr) -> Result<SocketAddr> {
        // Stays bound as long as the network lives, so any port will do.
        let listener = std::net::TcpListener::bind("127.0.0.1:0").context("bind a proxy")?;
        let addr = listener.local_addr()?;
        self.serve(listener, ProxyRoute { from: None, to, target, namespace: None })?;
        Ok(addr)
    }

    /// Forwards the connections of `listener` along `route`.
    pub fn serve(&self, listener: std::net::TcpListener, route: ProxyRoute) -> Result<()> {
        let runtime = self.runtime.as_ref().context("the proxy has stopped")?;
        listener.set_nonblocking(true)?;
        let _inside = runtime.enter();
        runtime.spawn(serve(self.shared.clone(), TcpListener::from_std(listener)?, route));
        Ok(())
    }

    /// The address under which the others reach `node`.
    ///
    /// # Panics
    /// If there is no such node.
    pub fn addr(&self, node: NodeId) -> SocketAddr {
        self.addrs[&node]
    }

    /// Cuts `node` off from all others, both ways, with resets.
    pub fn isolate(&self, node: NodeId) {
        self.isolate_with(node, BlockedTraffic::Reset);
    }

    /// Cuts `node` off from all others, both ways.
    pub fn isolate_with(&self, node: NodeId, fault: BlockedTraffic) {
        self.shared.rules.send_modify(|rules| _ = rules.isolated.insert(node, fault));
    }

    /// Ends what [`TestNetwork::isolate`] did to `node`.
    pub fn rejoin(&self, node: NodeId) {
        self.shared.rules.send_modify(|rules| _ = rules.isolated.remove(&node));
    }

    /// Blocks one direction; see [`BlockedTraffic`] for what that means.
    pub fn block(&self, from: NodeId, to: NodeId, fault: BlockedTraffic) {
        self.shared.rules.send_modify(|rules| _ = rules.blocked.insert((from, to), fault));
    }

    /// Ends what [`TestNetwork::block`] did.
    pub fn unblock(&self, from: NodeId, to: NodeId) {
        self.shared.rules.send_modify(|rules| _ = rules.blocked.remove(&(from, to)));
    }

    /// Blocks every pair with one node in `left` and one in `right`, both ways.
    pub fn split(&self, left: &[NodeId], right: &[NodeId], fault: BlockedTraffic) {
        self.shared.rules.send_modify(|rules| {
            for &a in left {
                for &b in right {
                    rules.blocked.insert((a, b), fault);
                    rules.blocked.insert((b, a), fault);
                }
            }
        });
    }

    /// Ends all faults.
    pub fn heal(&self) {
        self.shared.rules.send_modify(|rules| *rules = PartitionRules::default());
    }

    /// Replaces all faults in one step. The keys are pairs of sender and receiver.
    pub fn replace_faults(
        &self,
        blocked: BTreeMap<(NodeId, NodeId), BlockedTraffic>,
        treatments: BTreeMap<(NodeId, NodeId), LinkTreatment>,
    ) {
        self.shared.rules.send_replace(PartitionRules {
            isolated: BTreeMap::new(),
            blocked,
            treatments,
        });
    }

    /// The effects of faults since the start.
    pub fn counts(&self) -> ProxyCounts {
        *lock(&self.shared.counts)
    }

    /// Attributes the connections of process `pid` to `node`.
    pub fn set_pid(&self, node: NodeId, pid: u32) {
        lock(&self.shared.pids).insert(node, pid);
    }

    /// Bytes carried from one end to another since the start: shows that a cut really cut, or that
    /// it met traffic.
    pub fn carried_bytes(&self, from: TrafficSource, to: TrafficSource) -> u64 {
        lock(&self.shared.carried).get(&(from, to)).copied().unwrap_or(0)
    }

    /// Starts a process as `node`: the proxies know it as that node from its first connection on.
    pub(crate) fn enter(
        &self,
        node: NodeId,
        start: impl FnOnce() -> io::Result<Child>,
    ) -> io::Result<Child> {
        // Held over the start, so that no lookup can come between the start and the note of the
        // pid.
        let mut pids = lock(&self.shared.pids);
        let child = start()?;
        pids.insert(node, child.id());
        Ok(child)
    }

    /// The process of `node` has ended.
    pub(crate) fn leave(&self, node: NodeId) {
        lock(&self.shared.pids).remove(&node);
    }
}

impl Drop for TestNetwork {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // A plain drop would block, which is not allowed inside of a test's own runtime.
            runtime.shutdown_background();
        }
    }
}

/// A panic elsewhere leaves plain figures behind, still good to read.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl NetworkProxyState {
    fn source(&self, inbound: &TcpStream) -> TrafficSource {
        let (Ok(from), Ok(here)) = (inbound.peer_addr(), inbound.local_addr()) else {
            return TrafficSource::Other;
        };
        let pids = lock(&self.pids);
        let candidates: Vec<u32> = pids.values().copied().collect();
        let Some(pid) = owner(from, here, &candidates) else {
            return TrafficSource::Other;
        };
        pids.iter()
            .find(|(_, of)| **of == pid)
            .map_or(TrafficSource::Other, |(node, _)| TrafficSource::Node(*node))
    }

    fn write(
        &self,
        way: ProxyDirection,
        write: &OwnedWriteHalf,
        bytes: &[u8],
    ) -> io::Result<usize> {
        // The lock is held over the write, so that no reader finds bytes arrived and not counted.
        let mut carried = lock(&self.carried);
        let wrote = write.try_write(bytes)?;
        *carried.entry((way.from, way.to)).or_default() += wrote as u64;
        Ok(wrote)
    }
}

async fn serve(shared: Arc<NetworkProxyState>, listener: TcpListener, route: ProxyRoute) {
    loop {
        match listener.accept().await {
            Ok((inbound, _)) => drop(tokio::spawn(carry(shared.clone(), inbound, route.clone()))),
            // Out of file descriptors, most likely: nothing to wait for but that others close
            // theirs.
            Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
        }
    }
}

/// The connection ends now, with whatever is in flight lost.
struct ProxyDisconnect;

impl ProxyRoute {
    async fn connect(&self) -> io::Result<TcpStream> {
        let Some(namespace) = self.namespace.clone() else {
            return TcpStream::connect(self.target).await;
        };
        let create = move || process::inside(&namespace, TcpSocket::new_v4);
        let socket = tokio::task::spawn_blocking(create).await.map_err(io::Error::other)??;
        socket.connect(self.target).await
    }
}

/// Forwards one connection until it closes or is reset.
async fn carry(shared: Arc<NetworkProxyState>, inbound: TcpStream, route: ProxyRoute) {
    let (opener, inbound) = if let Some(from) = route.from {
        (TrafficSource::Node(from), inbound)
    } else {
        let looking = shared.clone();
        // Reads files under /proc and may wait for a node to start.
        let looked = tokio::task::spawn_blocking(move || (looking.source(&inbound), inbound)).await;
        let Ok(looked) = looked else { return };
        looked
    };

    let forth =
        ProxyDirection { from: opener, to: TrafficSource::Node(route.to), opened_by_from: true };
    let back = ProxyDirection { from: forth.to, to: forth.from, opened_by_from: false };
    let pipe = |way| ProxyPipe {
        way,
        rules: shared.rules.subscribe(),
        shared: shared.clone(),
        lost: false,
    };
    let (mut forth, back) = (pipe(forth), pipe(back));

    let opened = match forth.until_open().await {
        Ok(()) => route.connect().await.map_err(|_| ProxyDisconnect),
        Err(ProxyDisconnect) => Err(ProxyDisconnect),
    };
    let Ok(outbound) = opened else {
        let _ = inbound.set_zero_linger();
        return;
    };
    // Small messages must not wait for each other; the nodes set this on their ends too.
    let _ = (inbound.set_nodelay(true), outbound.set_nodelay(true));
    let (in_read, mut in_write) = inbound.into_split();
    let (out_read, mut out_write) = outbound.into_split();

    let number = shared.connections.fetch_add(1, Ordering::Relaxed);
    let from = if let TrafficSource::Node(from) = opener { from } else { 0 };
    let seed_random = |direction: u64| {
        let words = [shared.options.seed, (from << 32) | route.to, number, direction];
        StdRng::from_seed(std::array::from_fn(|at| words[at / 8].to_le_bytes()[at % 8]))
    };
    let (way, mut rules) = (forth.way, forth.rules.clone());
    let forth = forth.run(&in_read, &mut out_write, seed_random(0));
    let back = back.run(&out_read, &mut in_write, seed_random(1));
    let cut = async { _ = rules.wait_for(|rules| way.is_reset(rules)).await };
    let ended = tokio::select! {
        ended = async move { tokio::try_join!(forth, back) } => ended,
        () = cut => Err(ProxyDisconnect),
    };
    if let Err(ProxyDisconnect) = ended {
        // The coming close is a reset then, not an orderly end.
        let _ = (in_read.as_ref().set_zero_linger(), out_read.as_ref().set_zero_linger());
        in_write.forget();
        out_write.forget();
    }
}

/// One direction of one connection.
#[derive(Clone, Copy)]
struct ProxyDirection {
    from: TrafficSource,
    to: TrafficSource,
    /// Whether `from` opened the connection: a directed reset concerns the side that opens.
    opened_by_from: bool,
}

/// Current treatment of bytes on a link.
enum ProxyVerdict {
    Carry,
    Wait,
    Lose,
}

impl ProxyDirection {
    /// Whether the connection that this is a way of must go.
    fn is_reset(self, rules: &PartitionRules) -> bool {
        let (opener, other) =
            if self.opened_by_from { (self.from, self.to) } else { (self.to, self.from) };
        rules.fault(opener, other) == Some(BlockedTraffic::Reset)
    }

    fn verdict(self, rules: &PartitionRules, lost: bool) -> Result<ProxyVerdict, ProxyDisconnect> {
        if self.is_reset(rules) {
            return Err(ProxyDisconnect);
        }
        match rules.fault(self.from, self.to) {
            // The stream has a hole: what comes behind it must not arrive.
            None | Some(BlockedTraffic::Reset) if lost => Err(ProxyDisconnect),
            // A reset here is one against the other end's own connections, not this one.
            None | Some(BlockedTraffic::Reset) => Ok(ProxyVerdict::Carry),
            Some(BlockedTraffic::Hold) => Ok(ProxyVerdict::Wait),
            Some(BlockedTraffic::Swallow) => Ok(ProxyVerdict::Lose),
        }
    }
}

/// The result of a read and the time at which to deliver it. An empty chunk ends the stream.
type QueuedChunk = (Instant, io::Result<Vec<u8>>);

/// Reads chunks into `queue` and applies the link's [`LinkTreatment`] to them.
async fn read_chunks(
    shared: &NetworkProxyState,
    way: ProxyDirection,
    read: &OwnedReadHalf,
    mut random: StdRng,
    queue: mpsc::Sender<QueuedChunk>,
) -> Result<(), ProxyDisconnect> {
    let mut buffer = vec![0; CHUNK_BYTES];
    loop {
        let got = match read.readable().await.and_then(|()| read.try_read(&mut buffer)) {
            Ok(got @ 1..) => got,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            Err(_) if shared.options.blocks_only_data => return Err(ProxyDisconnect),
            end => {
                let end = (Instant::now(), end.map(|_| Vec::new()));
                return queue.send(end).await.map_err(|_| ProxyDisconnect);
            }
        };
        let treatment = shared.rules.borrow().treatment(way);
        if !way.opened_by_from && random.random_range(0..1_000) < treatment.answers_lost_permille {
            lock(&shared.counts).answers_lost += 1;
            return Err(ProxyDisconnect);
        }
        let mut delay = treatment.delay;
        if !treatment.jitter.is_zero() {
            delay += treatment.jitter.mul_f64(random.random_range(0.0..1.0));
        }
        if !delay.is_zero() {
            lock(&shared.counts).delayed += 1;
        }
        let chunk = (Instant::now() + delay, Ok(buffer[..got].to_vec()));
        queue.send(chunk).await.map_err(|_| ProxyDisconnect)?;
    }
}

/// Forwards one direction of a connection.
struct ProxyPipe {
    way: ProxyDirection,
    rules: watch::Receiver<PartitionRules>,
    shared: Arc<NetworkProxyState>,
    /// Whether something was swallowed.
    lost: bool,
}

impl ProxyPipe {
    /// Forwards data until the reading end closes, then closes the writing end.
    async fn run(
        mut self,
        read: &OwnedReadHalf,
        write: &mut OwnedWriteHalf,
        random: StdRng,
    ) -> Result<(), ProxyDisconnect> {
        let (shared, way) = (self.shared.clone(), self.way);
        let (queue, chunks) = mpsc::channel(shared.options.chunks_max);
        let reading = read_chunks(&shared, way, read, random, queue);
        tokio::try_join!(reading, self.deliver(write, chunks)).map(drop)
    }

    async fn deliver(
        &mut self,
        write: &mut OwnedWriteHalf,
        mut chunks: mpsc::Receiver<QueuedChunk>,
    ) -> Result<(), ProxyDisconnect> {
        while let Some((due, chunk)) = chunks.recv().await {
            // A sleep lasts until the timer's next millisecond, even if it is already due.
            if due > Instant::now() {
                tokio::time::sleep_until(due).await;
            }
            match chunk {
                Ok(bytes) if !bytes.is_empty() => self.send(write, &bytes).await?,
                end => {
                    // The other side must not learn of a close or a reset across a blocked link.
                    self.until_open().await?;
                    end.map_err(|_| ProxyDisconnect)?;
                    break;
                }
            }
        }
        write.shutdown().await.map_err(|_| ProxyDisconnect)
    }

    /// Writes `bytes` as far and as soon as the rules allow.
    async fn send(
        &mut self,
        write: &OwnedWriteHalf,
        mut bytes: &[u8],
    ) -> Result<(), ProxyDisconnect> {
        let mut was_held = false;
        while !bytes.is_empty() {
            let wrote = {
                // The look and the write are one step under this lock.
                let rules = self.rules.borrow_and_update();
                match self.way.verdict(&rules, self.lost)? {
                    ProxyVerdict::Carry => Some(self.shared.write(self.way, write, bytes)),
                    ProxyVerdict::Wait => None,
                    ProxyVerdict::Lose => {
                        self.lost = true;
                        return Ok(());
                    }
                }
            };
            match wrote {
                Some(Ok(n)) => bytes = &bytes[n..],
                Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock => {
                    write.writable().await.map_err(|_| ProxyDisconnect)?;
                }
                Some(Err(_)) => return Err(ProxyDisconnect),
                None => {
                    lock(&self.shared.counts).held += u64::from(!was_held);
                    was_held = true;
                    self.rules.changed().await.map_err(|_| ProxyDisconnect)?;
                }
            }
        }
        Ok(())
    }

    async fn until_open(&mut self) -> Result<(), ProxyDisconnect> {
        if self.shared.options.blocks_only_data {
            return Ok(());
        }
        loop {
            match self.way.verdict(&self.rules.borrow_and_update(), self.lost)? {
                ProxyVerdict::Carry => return Ok(()),
                ProxyVerdict::Wait => {}
                ProxyVerdict::Lose => self.lost = true,
            }
            self.rules.changed().await.map_err(|_| ProxyDisconnect)?;
        }
    }
}

#[cfg(test)]
mod tests;
