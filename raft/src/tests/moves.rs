//! Members that restart at another peer address.

use aerodb_proto as proto;

use super::create;
use super::group::{RaftGroup, until};
use crate::Options;

fn set_port(options: &mut Options, port: u16) {
    options.peer_addr = format!("node-{}:{port}", options.node_id);
    options.listen_peer.clone_from(&options.peer_addr);
}

async fn wait_ready(group: &RaftGroup, id: u64) {
    until("a ready node", || group.node(id).handle.readiness().ready.then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_explains_that_it_cannot_move_below_level_10() {
    let mut group =
        RaftGroup::start(3, |options| options.feature_level = proto::FEATURE_LEVEL_9).await;
    group.stop(2).await;
    set_port(group.options_mut(2), 2);
    let status = group.options_mut(2).starting.clone();
    let start = group.begin_start(2);
    until("the reason", || {
        let reason = status.text();
        (reason.contains("node-2:1") && reason.contains("upgrade all nodes")).then_some(())
    })
    .await;
    assert_eq!(group.node(1).node.network.peers.all()[&2].peer_addr, "node-2:1");
    start.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_node_can_lose_its_disk_and_move_back() {
    let mut group = RaftGroup::start(3, |_| {}).await;
    let has_level = || group.node(2).handle.feature_level() >= proto::FEATURE_LEVEL_10;
    until("the feature level", || has_level().then_some(())).await;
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
