//! In-process tests of whole nodes with real stores: a single node here, and clusters in [`group`].

mod bulk;
mod clocks;
mod connections;
mod forward;
mod group;
mod hazards;
mod leases;
mod levels;
mod messages;
mod moves;
mod pause;
mod proposer;
mod quorum;
mod repair;
mod retention;
mod rules;
mod sole_voter;
mod voter_check;
mod wakeups;

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::Limits;
use aerodb_engine::kv::rocks::RocksEnv;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use proto::command::Op;
use proto::outcome::Result as Outcome;
use tempfile::TempDir;

use crate::storage::log::read_node_record;
use crate::{
    Error, Fence, Handle, Options, ReadConsistency, Services, SystemClock, SystemResourceMonitor,
    TcpConnector, ThreadSpawner, start,
};

const KEY: &str = "a key for tests";
const PATIENCE: Duration = Duration::from_secs(20);

/// A single node. Its fields are dropped in this order.
struct SingleNode {
    handle: Handle,
    threads: ThreadSpawner,
    dir: TempDir,
}

impl SingleNode {
    async fn start() -> Self {
        Self::start_in(TempDir::new().unwrap()).await
    }

    async fn start_in(dir: TempDir) -> Self {
        let threads = ThreadSpawner::default();
        let options = Options {
            listen_peer: "127.0.0.1:0".to_owned(),
            peer_addr: "127.0.0.1:1".to_owned(),
            service_key: KEY.to_owned(),
            ..Options::new(1, dir.path())
        };
        let services = Services {
            env: Arc::new(RocksEnv::new(8 << 20)),
            clock: Arc::new(SystemClock::new()),
            random: Arc::new(|bytes| bytes.fill(7)),
            connector: Arc::new(TcpConnector),
            spawner: Arc::new(threads.clone()),
            machine: Arc::new(SystemResourceMonitor),
            registry: prometheus::Registry::new(),
            limits: Limits::default(),
            fence: Fence::default(),
        };
        let handle = start(options, services).await.unwrap();
        tokio::time::timeout(PATIENCE, handle.wait_cluster_id())
            .await
            .expect("the cluster gets its name");
        Self { handle, threads, dir }
    }

    async fn write(&self, op: Op) -> proto::Outcome {
        self.write_with(op, None).await
    }

    async fn write_with(&self, op: Op, key: Option<&str>) -> proto::Outcome {
        let idempotency =
            key.map(|key| proto::IdempotencyKey { key: key.to_owned(), ..Default::default() });
        let caller = Some(proto::Caller { key_id: api_key_id(KEY), ..Default::default() });
        let command = proto::Command { caller, idempotency, op: Some(op), ..Default::default() };
        self.handle.write(command, PATIENCE).await.unwrap()
    }
}

fn create() -> Op {
    Op::CreateCollection(proto::CreateCollection { name: "notes".to_owned(), ..Default::default() })
}

fn insert(id: &str) -> Op {
    insert_fields(id, r#"{"n":1}"#)
}

fn insert_fields(id: &str, fields: &str) -> Op {
    let document = proto::NewDocument { id: id.to_owned(), fields: fields.to_owned().into() };
    Op::Insert(proto::InsertDocuments {
        collection: "notes".to_owned(),
        documents: vec![document],
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_are_read_back_and_idempotent_retries_get_the_first_answer() {
    let node = SingleNode::start().await;
    node.write(create()).await;
    let first = node.write_with(insert("a"), Some("once")).await;
    let again = node.write_with(insert("a"), Some("once")).await;
    assert_eq!(again, first, "with its body, read anew from history");
    let refused = node.write(insert("a")).await;
    assert!(
        matches!(refused.result, Some(Outcome::Refusal(refusal)) if refusal.code == "already_exists")
    );

    let read = node.handle.read(ReadConsistency::Linearizable, PATIENCE).await.unwrap();
    let notes = read.view.collection("notes").unwrap();
    assert_eq!(read.view.get(&notes, "a").unwrap().unwrap().revision, first.revision);
    let ahead =
        node.handle.read(ReadConsistency::AtLeast { revision: first.revision + 9 }, PATIENCE).await;
    assert_eq!(ahead.err(), Some(Error::RevisionAhead { current: first.revision }));
    node.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_restart() {
    let mut node = SingleNode::start().await;
    node.write(create()).await;
    for round in 0..3 {
        node.write(insert(&format!("round {round}"))).await;
        let before = node.handle.local_view().unwrap().digest().unwrap();
        let dir = node.end().await;
        node = SingleNode::start_in(dir).await;
        tokio::time::timeout(PATIENCE, node.handle.wait_recovered())
            .await
            .expect("it catches up with itself");
        let after = node.handle.read(ReadConsistency::Linearizable, PATIENCE).await.unwrap().view;
        assert_eq!(after.revision(), before.revision);
        let notes = after.collection("notes").unwrap();
        for earlier in 0..=round {
            assert!(after.get(&notes, &format!("round {earlier}")).unwrap().is_some());
        }
    }
    node.end().await;
}

/// A node killed before recording its cluster ID could follow another cluster.
#[tokio::test(flavor = "multi_thread")]
async fn cluster_counts_as_named_once_its_node_has_noted_the_name() {
    let node = SingleNode::start().await;
    let noted = read_node_record(&*node.handle.node().storage.log_db).unwrap().unwrap();
    assert!(!noted.cluster_id.is_empty());
    assert_eq!(*noted.cluster_id, *node.handle.cluster_id());
    node.end().await;
}

/// When a node stops, its proposer must exit instead of considering itself the leader forever.
#[tokio::test(flavor = "multi_thread")]
async fn proposer_ends_with_the_node() {
    let node = SingleNode::start().await;
    let proposer = node.handle.proposer();
    node.handle.shutdown().await;
    tokio::time::timeout(PATIENCE, proposer.ended()).await.expect("the deciding task ends");
    node.end().await;
}

impl SingleNode {
    /// Stops the node and waits until its directory is unlocked.
    async fn end(self) -> TempDir {
        let Self { handle, threads, dir } = self;
        end(handle, threads).await;
        dir
    }
}

/// Stops a node and waits until it is fully dropped, because a process that exits while RocksDB is
/// closing aborts.
async fn end(handle: Handle, threads: ThreadSpawner) {
    handle.shutdown().await;
    let weak = handle.downgrade();
    drop(handle);
    let deadline = tokio::time::Instant::now() + PATIENCE;
    while weak.strong_count() > 0 {
        assert!(tokio::time::Instant::now() < deadline, "something still holds the node");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    tokio::task::spawn_blocking(move || threads.join()).await.unwrap();
}
