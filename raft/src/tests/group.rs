//! An in-process cluster with real stores and an in-memory network whose links can be cut.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::kv::{self, Cf, KvSnapshot, KvStore, StoreEnv, StoreOptions, WriteBatch};
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use futures::StreamExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::command::Op;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::{KEY, Outcome, PATIENCE};
use crate::leadership::Leadership;
use crate::node::RaftNode;
use crate::{
    BoxedIo, Clock, Connector, Error, Fence, Handle, Options, PeerListener, ReadConsistency,
    Services, SystemClock, SystemResourceMonitor, ThreadSpawner, Traffic, start,
};

/// The buffer size of an in-memory connection.
const PIPE_BYTES: usize = 1 << 20;

/// A cluster whose node IDs start at 1.
pub(super) struct RaftGroup {
    pub(super) net: Arc<MemoryNetwork>,
    nodes: BTreeMap<u64, GroupMember>,
    options: BTreeMap<u64, Options>,
    _dir: TempDir,
}

/// A running node.
pub(super) struct GroupMember {
    pub(super) handle: Handle,
    pub(super) node: Arc<RaftNode>,
    pub(super) fence: Fence,
    pub(super) disk: Arc<FaultyDisk>,
    /// The offset of the node's wall clock from the true time.
    pub(super) ahead_ms: Arc<AtomicI64>,
    threads: ThreadSpawner,
}

/// The system clock, with a wall-clock offset that a test can change.
struct SkewedClock {
    clock: SystemClock,
    ahead_ms: Arc<AtomicI64>,
}

impl Clock for SkewedClock {
    fn now_ms(&self) -> u64 {
        self.clock.now_ms().saturating_add_signed(self.ahead_ms.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }
}

impl RaftGroup {
    /// Starts `n` nodes and waits until they are one cluster.
    pub(super) async fn start(n: u64, tweak: impl Fn(&mut Options)) -> Self {
        let dir = TempDir::new().unwrap();
        let net = Arc::new(MemoryNetwork::default());
        let address = |id: u64| format!("node-{id}:1");
        let peers: BTreeMap<u64, String> = (1..=n).map(|id| (id, address(id))).collect();
        let options = peers.keys().map(|&id| {
            let mut options = Options {
                peer_addr: address(id),
                listen_peer: address(id),
                service_key: KEY.to_owned(),
                peers: peers.clone(),
                ..Options::new(id, dir.path().join(id.to_string()))
            };
            tweak(&mut options);
            (id, options)
        });
        let options: BTreeMap<u64, Options> = options.collect();
        let starting = options.clone().into_iter().map(|(id, options)| {
            let net = net.clone();
            async move { (id, GroupMember::start(options, net).await) }
        });
        let nodes = futures::future::join_all(starting).await.into_iter().collect();
        let group = Self { net, nodes, options, _dir: dir };
        for member in group.nodes.values() {
            tokio::time::timeout(PATIENCE, member.handle.wait_recovered())
                .await
                .expect("the node catches up");
            tokio::time::timeout(PATIENCE, member.handle.wait_cluster_id())
                .await
                .expect("the cluster gets its name");
        }
        group.leader().await;
        group
    }

    pub(super) fn node(&self, id: u64) -> &GroupMember {
        &self.nodes[&id]
    }

    /// Stops a node and starts it again on its data, with other options.
    pub(super) async fn restart(&mut self, id: u64, tweak: impl Fn(&mut Options)) {
        self.stop(id).await;
        tweak(self.options_mut(id));
        self.resume(&[id]).await;
    }

    /// Stops a node.
    pub(super) async fn stop(&mut self, id: u64) {
        self.nodes.remove(&id).expect("the node runs").end().await;
    }

    /// Starts stopped nodes at the same time.
    pub(super) async fn resume(&mut self, ids: &[u64]) {
        let starting: Vec<_> = ids.iter().map(|id| (*id, self.begin_start(*id))).collect();
        for (id, start) in starting {
            self.finish_start(id, start).await;
        }
    }

    /// Starts a stopped node that may have to wait for others.
    pub(super) fn begin_start(&self, id: u64) -> JoinHandle<GroupMember> {
        tokio::spawn(GroupMember::start(self.options[&id].clone(), self.net.clone()))
    }

    pub(super) async fn finish_start(&mut self, id: u64, start: JoinHandle<GroupMember>) {
        let member = tokio::time::timeout(PATIENCE, start).await.expect("the node starts");
        self.nodes.insert(id, member.unwrap());
    }

    /// Starts a stopped node that must fail, and returns why.
    pub(super) async fn fail_start(&self, id: u64) -> crate::StartError {
        let start = GroupMember::try_start(self.options[&id].clone(), self.net.clone());
        let started = tokio::time::timeout(PATIENCE, start).await.expect("the start ends");
        started.err().expect("the node does not start")
    }

    /// The options of a node's next start.
    pub(super) fn options_mut(&mut self, id: u64) -> &mut Options {
        self.options.get_mut(&id).expect("the node has options")
    }

    /// All running nodes except `id`.
    pub(super) fn others(&self, id: u64) -> Vec<u64> {
        self.nodes.keys().copied().filter(|other| *other != id).collect()
    }

    /// Cuts `id` off from all others.
    pub(super) fn isolate(&self, id: u64) {
        self.others(id).into_iter().for_each(|other| self.net.cut(id, other));
    }

    fn is_isolated(&self, id: u64) -> bool {
        let others = self.others(id);
        !others.is_empty() && others.iter().all(|&other| self.net.is_cut(id, other))
    }

    /// Waits until all connected nodes agree on a leader, and returns it.
    pub(super) async fn leader(&self) -> Leadership {
        self.leader_after(0).await
    }

    /// Waits until all connected nodes agree on a leader in a term after `term`.
    pub(super) async fn leader_after(&self, term: u64) -> Leadership {
        until("one leader", || {
            let known: BTreeSet<(u64, Option<u64>)> = self
                .nodes
                .iter()
                .filter(|(id, _)| !self.is_isolated(**id))
                .map(|(_, member)| *member.node.consensus.leadership.borrow())
                .map(|known| (known.term, known.leader))
                .collect();
            match known.iter().next() {
                Some(&(found, Some(leader))) if known.len() == 1 && found > term => {
                    Some(Leadership { term: found, leader: Some(leader) })
                }
                _ => None,
            }
        })
        .await
    }
}

/// Polls `look` until it returns a value.
///
/// # Panics
/// On timeout.
pub(super) async fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(Instant::now() < deadline, "waited too long for {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

impl GroupMember {
    pub(super) async fn start(options: Options, net: Arc<MemoryNetwork>) -> Self {
        Self::try_start(options, net).await.unwrap()
    }

    pub(super) async fn try_start(
        options: Options,
        net: Arc<MemoryNetwork>,
    ) -> Result<Self, crate::StartError> {
        let disk = Arc::new(FaultyDisk::default());
        let ahead_ms = Arc::<AtomicI64>::default();
        let (fence, threads) = (Fence::default(), ThreadSpawner::default());
        let services = Services {
            env: Arc::new(FaultyEnv { env: RocksEnv::new(8 << 20), disk: disk.clone() }),
            clock: Arc::new(SkewedClock { clock: SystemClock::new(), ahead_ms: ahead_ms.clone() }),
            random: Arc::new(|bytes| bytes.fill(7)),
            connector: Arc::new(MemoryConnector { net, id: options.node_id }),
            spawner: Arc::new(threads.clone()),
            machine: Arc::new(SystemResourceMonitor),
            registry: prometheus::Registry::new(),
            limits: Limits::default(),
            fence: fence.clone(),
        };
        let handle = start(options, services).await?;
        let node = handle.node().clone();
        Ok(Self { handle, node, fence, disk, ahead_ms, threads })
    }

    /// Stops the node and waits until its files are closed.
    pub(super) async fn end(self) {
        let Self { handle, node, threads, .. } = self;
        drop(node);
        super::end(handle, threads).await;
    }

    /// Writes, and returns a rejection as an outcome.
    pub(super) async fn try_write(
        &self,
        op: Op,
        timeout: Duration,
    ) -> Result<proto::Outcome, Error> {
        let caller = Some(proto::Caller { key_id: api_key_id(KEY), ..Default::default() });
        self.handle
            .write(proto::Command { caller, op: Some(op), ..Default::default() }, timeout)
            .await
    }

    /// Writes, which must succeed.
    pub(super) async fn write(&self, op: Op) -> proto::Outcome {
        let outcome = self.try_write(op, PATIENCE).await.unwrap();
        assert!(!matches!(outcome.result, Some(Outcome::Refusal(_))), "{outcome:?}");
        outcome
    }

    pub(super) async fn read(&self, timeout: Duration) -> Result<u64, Error> {
        let read = self.handle.read(ReadConsistency::Linearizable, timeout).await?;
        Ok(read.view.revision())
    }
}

impl Drop for RaftGroup {
    /// Stops all nodes, unless the thread is panicking.
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        let ending = std::mem::take(&mut self.nodes).into_values().map(|member| {
            let GroupMember { handle, threads, .. } = member;
            super::end(handle, threads)
        });
        let ended = futures::future::join_all(ending);
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(ended));
    }
}

/// The network: which node listens at which address, and which links are cut.
#[derive(Default)]
pub(super) struct MemoryNetwork {
    listening: Mutex<BTreeMap<String, (u64, mpsc::UnboundedSender<BoxedIo>)>>,
    cut: Mutex<BTreeSet<(u64, u64)>>,
    open: Mutex<BTreeMap<(u64, u64), CancellationToken>>,
}

fn link(a: u64, b: u64) -> (u64, u64) {
    (a.min(b), a.max(b))
}

impl MemoryNetwork {
    /// Resets the connections between two nodes, and blocks new ones until [`MemoryNetwork::heal`].
    pub(super) fn cut(&self, a: u64, b: u64) {
        self.cut.lock().insert(link(a, b));
        if let Some(open) = self.open.lock().remove(&link(a, b)) {
            open.cancel();
        }
    }

    pub(super) fn heal(&self) {
        self.cut.lock().clear();
    }

    fn is_cut(&self, a: u64, b: u64) -> bool {
        self.cut.lock().contains(&link(a, b))
    }

    fn connect(&self, from: u64, addr: &str) -> io::Result<BoxedIo> {
        let refused = || io::Error::new(io::ErrorKind::ConnectionRefused, "nobody answers");
        let (to, listener) = self.listening.lock().get(addr).cloned().ok_or_else(refused)?;
        if self.is_cut(from, to) {
            return Err(refused());
        }
        let token = self.open.lock().entry(link(from, to)).or_default().clone();
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        let end = |pipe| ResettablePipe { pipe, cut: Box::pin(token.clone().cancelled_owned()) };
        listener.send(BoxedIo::new(end(far), format!("node {from}"))).map_err(|_| refused())?;
        Ok(BoxedIo::new(end(near), addr))
    }
}

/// One node's end of the network.
struct MemoryConnector {
    net: Arc<MemoryNetwork>,
    id: u64,
}

impl Connector for MemoryConnector {
    fn connect(&self, addr: &str, _: Traffic) -> BoxFuture<'static, io::Result<BoxedIo>> {
        Box::pin(std::future::ready(self.net.connect(self.id, addr)))
    }

    fn listen(&self, addr: &str) -> BoxFuture<'static, io::Result<PeerListener>> {
        let (accepted, incoming) = mpsc::unbounded_channel();
        self.net.listening.lock().insert(addr.to_owned(), (self.id, accepted));
        let accepted = UnboundedReceiverStream::new(incoming).boxed();
        Box::pin(std::future::ready(Ok(PeerListener::new(addr, accepted))))
    }
}

/// A connection that is reset when its link is cut.
struct ResettablePipe {
    pipe: DuplexStream,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl ResettablePipe {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.cut.as_mut().poll(cx) {
            Poll::Ready(()) => {
                Err(io::Error::new(io::ErrorKind::ConnectionReset, "the link is cut"))
            }
            Poll::Pending => Ok(()),
        }
    }
}

impl AsyncRead for ResettablePipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.pipe).poll_read(cx, buf)
    }
}

impl AsyncWrite for ResettablePipe {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        Pin::new(&mut self.pipe).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.pipe).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.pipe).poll_shutdown(cx)
    }
}

/// Disk faults that a test injects.
#[derive(Debug, Default)]
pub(super) struct FaultyDisk {
    /// The extra latency of a synced write.
    pub(super) sync_ms: AtomicU64,
    /// The number of background errors that the store reports.
    pub(super) background_errors: AtomicU64,
    /// Blocks the writes of the state, but not those of the log.
    pub(super) stalls_state: AtomicBool,
}

/// RocksDB on a faulty disk.
struct FaultyEnv {
    env: RocksEnv,
    disk: Arc<FaultyDisk>,
}

impl StoreEnv for FaultyEnv {
    fn open(&self, dir: &std::path::Path, spec: &StoreOptions) -> kv::Result<Arc<dyn KvStore>> {
        let is_state = dir.iter().any(|name| name == "state");
        Ok(Arc::new(SlowStore {
            store: self.env.open(dir, spec)?,
            disk: self.disk.clone(),
            is_state,
        }))
    }

    fn open_read_only(
        &self,
        dir: &std::path::Path,
        spec: &StoreOptions,
    ) -> kv::Result<Arc<dyn KvStore>> {
        self.env.open_read_only(dir, spec)
    }

    fn verify(
        &self,
        dir: &std::path::Path,
        spec: &StoreOptions,
        bytes_per_second: Option<u64>,
    ) -> kv::Result<()> {
        self.env.verify(dir, spec, bytes_per_second)
    }

    fn has_torn_tail(&self, dir: &std::path::Path, spec: &StoreOptions) -> kv::Result<bool> {
        self.env.has_torn_tail(dir, spec)
    }

    fn drop_torn_tail(
        &self,
        dir: &std::path::Path,
        copy_prefix: &std::path::Path,
    ) -> kv::Result<()> {
        self.env.drop_torn_tail(dir, copy_prefix)
    }
}

struct SlowStore {
    store: Arc<dyn KvStore>,
    disk: Arc<FaultyDisk>,
    is_state: bool,
}

impl SlowStore {
    fn is_blocked(&self) -> bool {
        self.is_state && self.disk.stalls_state.load(Ordering::Relaxed)
    }
}

impl KvStore for SlowStore {
    fn get(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        self.store.get(cf, key)
    }

    fn get_durable(&self, cf: Cf, key: &[u8]) -> kv::Result<Option<Vec<u8>>> {
        self.store.get_durable(cf, key)
    }

    fn write(&self, batch: WriteBatch, sync: bool) -> kv::Result<()> {
        if sync {
            std::thread::sleep(Duration::from_millis(self.disk.sync_ms.load(Ordering::Relaxed)));
        }
        while self.is_blocked() {
            std::thread::sleep(Duration::from_millis(10));
        }
        self.store.write(batch, sync)
    }

    fn discard_files(&self, cf: Cf, first: &[u8], last: &[u8]) -> kv::Result<()> {
        self.store.discard_files(cf, first, last)
    }

    fn compact(&self, cf: Cf, first: &[u8], last: &[u8]) -> kv::Result<()> {
        self.store.compact(cf, first, last)
    }

    fn list_files(&self) -> Vec<kv::FamilyFiles> {
        self.store.list_files()
    }

    fn read_sequences(&self) -> kv::StoreSequences {
        self.store.read_sequences()
    }

    fn snapshot(&self) -> Arc<dyn KvSnapshot> {
        self.store.snapshot()
    }

    fn flush(&self) -> kv::Result<()> {
        self.store.flush()
    }

    fn checkpoint(&self, dir: &std::path::Path) -> kv::Result<()> {
        self.store.checkpoint(dir)
    }

    fn is_stalled(&self) -> bool {
        self.is_blocked() || self.store.is_stalled()
    }

    fn background_errors(&self) -> u64 {
        self.store.background_errors() + self.disk.background_errors.load(Ordering::Relaxed)
    }

    fn figures(&self) -> Vec<(&'static str, f64)> {
        self.store.figures()
    }
}
