//! Members that restart at another peer address.

use openraft::storage::{RaftLogReader, RaftLogStorage};

use super::create;
use super::group::{RaftGroup, until};
use crate::Options;
use crate::base::types::Payload;

fn set_port(options: &mut Options, port: u16) {
    options.peer_addr = format!("node-{}:{port}", options.node_id);
    options.listen_peer.clone_from(&options.peer_addr);
}

async fn wait_ready(group: &RaftGroup, id: u64) {
    until("a ready node", || group.node(id).handle.readiness().ready.then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_node_can_lose_its_disk_and_move_back() {
    let mut group = RaftGroup::start(3, |_| {}).await;
    group.restart(2, |options| set_port(options, 2)).await;
    wait_ready(&group, 2).await;
    assert_eq!(group.node(2).handle.voters(), [1, 2, 3]);

    group.restart(2, |options| std::fs::remove_dir_all(&options.data_dir).unwrap()).await;
    wait_ready(&group, 2).await;
    assert_eq!(group.node(2).node.network.identity.generation(), 1);

    group.restart(2, |options| set_port(options, 1)).await;
    wait_ready(&group, 2).await;
    group.stop(3).await;
    group.node(2).write(create()).await;
}

/// Otherwise, the other voter of two need not know of a third, and could be elected without the
/// writes that the first and the third have acknowledged.
#[tokio::test(flavor = "multi_thread")]
async fn one_voter_leaves_and_returns_through_joint_consensus() {
    let mut group = RaftGroup::start(3, |_| {}).await;
    group.restart(2, |options| set_port(options, 2)).await;
    wait_ready(&group, 2).await;
    group.node(1).write(create()).await;

    let mut log = group.node(1).node.storage.log.clone();
    let entries = log.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    let mut voter_sets = Vec::new();
    for entry in entries {
        if let Payload::Membership(membership) = entry.payload {
            let sets = membership.get_joint_config().iter();
            voter_sets.push(sets.map(|voters| voters.len()).collect::<Vec<_>>());
        }
    }
    voter_sets.dedup();
    assert_eq!(voter_sets[..4], [vec![3], vec![3, 2], vec![2], vec![2, 3]]);
}
