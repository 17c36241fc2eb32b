//! The proposer when replication stops, and with batches that exceed a log entry.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;

use super::group::{RaftGroup, until};
use super::{KEY, PATIENCE, create, insert};
use crate::base::metrics::Metrics;
use crate::propose::{
    AttemptId, PendingCommand, ProposeResult, Proposer, ProposerContext, ReplySender,
};

/// How long the entry stays in flight.
const SYNC_MS: u64 = 3_000;

/// A stopped Raft may never report the results of entries in flight, so the proposer must not wait
/// for them. It learns of the stop when its leadership channel closes.
#[tokio::test(flavor = "multi_thread")]
async fn proposer_abandons_entries_in_flight_when_replication_stops() {
    let group = RaftGroup::start(1, |_| ()).await;
    let member = group.node(1);
    member.write(create()).await;

    // Replace the node's proposer with one whose leadership channel this test can close.
    let (node, current) = (&member.node, group.leader().await);
    assert!(node.consensus.proposer.drain().await);
    let (replication, leadership) = watch::channel(current);
    let metrics = Arc::new(Metrics::new(&prometheus::Registry::new()).unwrap());
    let proposer = Proposer::start(ProposerContext {
        node_id: 1,
        raft: node.consensus.raft.clone(),
        engine: node.storage.engine.clone(),
        clock: node.upkeep.time.clone(),
        random: node.upkeep.random.clone(),
        leadership,
        applied: node.storage.applied.clone(),
        reads: node.consensus.leader_reads.clone(),
        spawner: node.storage.spawner.clone(),
        fence: member.fence.clone(),
        metrics: metrics.clone(),
        entry_bytes_max: node.options.entry_bytes_max,
        entries_in_flight_min: node.options.entries_in_flight_min,
        entries_in_flight_max: node.options.entries_in_flight_max,
        intake_max: node.options.intake_max,
        intake_bytes_max: node.options.intake_bytes_max,
        running_requests_max: 1,
    });

    member.disk.sync_ms.store(SYNC_MS, Ordering::Relaxed);
    let caller = Some(proto::Caller { key_id: api_key_id(KEY), ..Default::default() });
    let command = proto::Command { caller, op: Some(insert("a")), ..Default::default() };
    let (reply, result) = ReplySender::local();
    proposer.submit(PendingCommand {
        attempt_id: AttemptId { session: 0, number: 0, attempt: 1 },
        term: current.term,
        bytes: command.encoded_len(),
        command: Arc::new(command),
        arrived: Instant::now(),
        taken: Instant::now(),
        deadline: Instant::now(),
        lock_wait: None,
        acknowledged: Vec::new(),
        reply,
    });
    until("an entry in flight", || (metrics.entries_in_flight.get() == 1).then_some(())).await;

    drop(replication);
    assert_eq!(result.await.unwrap(), ProposeResult::Unknown);
    tokio::time::timeout(PATIENCE, proposer.ended()).await.expect("the proposer stops");
    member.disk.sync_ms.store(0, Ordering::Relaxed);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_batch_is_replicated_in_small_entries() {
    let group = RaftGroup::start(3, |options| options.entry_bytes_max = 2_000).await;
    let member = group.node(group.leader().await.leader.unwrap());
    member.write(create()).await;

    let applied_index = || member.handle.applied().applied.unwrap().index;
    let before = applied_index();
    let proto::command::Op::Insert(mut large) = insert("a") else { panic!("expected an insert") };
    large.documents[0].fields = format!(r#"{{"text":"{}"}}"#, "x".repeat(40_000)).into();
    let written = member.write(proto::command::Op::Insert(large)).await;
    assert!(applied_index() > before + 20);
    for id in 1..=3 {
        assert!(group.node(id).read(PATIENCE).await.unwrap() >= written.revision);
    }
}
