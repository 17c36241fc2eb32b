//! Members that restart at another peer address.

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
