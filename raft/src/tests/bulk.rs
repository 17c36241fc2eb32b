//! Bulk commands running concurrently with small ones.

use std::sync::atomic::Ordering;

use aerodb_proto as proto;
use futures::future::join_all;
use proto::command::Op;

use super::group::{RaftGroup, until};
use super::{create, insert, insert_fields};

const BATCHES: usize = 8;
const ROUNDS_MAX: usize = 10;

fn batch(name: &str) -> Op {
    let document = |n| proto::NewDocument { id: format!("{name}-{n}"), fields: "{}".into() };
    Op::Insert(proto::InsertDocuments {
        collection: "notes".to_owned(),
        documents: (0..1_000).map(document).collect(),
        many: true,
        ..Default::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn small_writes_pass_the_batches_of_an_import() {
    let group = RaftGroup::start(1, |_| ()).await;
    let node = group.node(1);
    node.write(create()).await;
    // Retry, because batches are no longer held back if the machine stalls for a second.
    for round in 0..ROUNDS_MAX {
        // They reach the leader in this order.
        let batches = (0..BATCHES).map(|number| batch(&format!("{round}-{number}")));
        let [first, last] = ["first", "last"].map(|id| insert(&format!("{id}-{round}")));
        let writes = [first].into_iter().chain(batches).chain([last]);
        let outcomes = join_all(writes.map(|op| node.write(op))).await;
        let [_, batches @ .., small] = &outcomes[..] else { panic!("{outcomes:?}") };
        assert!(batches.is_sorted_by_key(|batch| batch.revision), "batches keep their order");
        if batches.iter().any(|batch| batch.revision > small.revision) {
            return;
        }
    }
    panic!("the small write waited for all batches");
}

/// openraft holds all committed entries in memory until they are applied.
#[tokio::test(flavor = "multi_thread")]
async fn follower_that_cannot_apply_stops_accepting_entries() {
    const MIB: usize = 1 << 20;
    let group = RaftGroup::start(3, |_| ()).await;
    let leader_id = group.leader().await.leader.unwrap();
    let (leader, follower) = (group.node(leader_id), group.node(group.others(leader_id)[0]));
    leader.write(create()).await;

    follower.disk.stalls_state.store(true, Ordering::Relaxed);
    let fields = format!(r#"{{"text":"{}"}}"#, "x".repeat(MIB / 2));
    for id in 0..200 {
        leader.write(insert_fields(&id.to_string(), &fields)).await;
    }
    let accepted_bytes = follower.node.storage.log.bytes_between(0, u64::MAX).await.unwrap();
    follower.disk.stalls_state.store(false, Ordering::Relaxed);
    assert!(accepted_bytes < 85 * MIB as u64, "{accepted_bytes}");

    let last = leader.node.consensus.last_index();
    let has_applied = || (follower.node.storage.applied.borrow().index >= last).then_some(());
    until("the follower to catch up", has_applied).await;
}
