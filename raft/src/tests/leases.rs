//! Leader leases end before another node can lead.

use std::sync::atomic::Ordering;

use super::group::{RaftGroup, until};
use super::{PATIENCE, create};

async fn wait_for_lease(group: &RaftGroup) -> (u64, u64) {
    let find = |id| Some((id, group.node(id).node.confirm_by_lease()?.term));
    until("a lease", || (1..=3).find_map(find)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_ends_before_a_forced_transfer_completes() {
    let group = RaftGroup::start(3, |options| options.leader_leases = true).await;
    for _ in 0..3 {
        let (leader, term) = wait_for_lease(&group).await;
        let (former, others) = (&group.node(leader).node, group.others(leader));
        // Unlike a promotion, this does not wait for the promises, and voters skip their timeouts.
        former.consensus.raft.trigger().transfer_leader(others[0]).await.unwrap();
        let mut known = group.node(others[0]).node.consensus.leadership.clone();
        let elected = known.wait_for(|now| now.term > term && now.leader.is_some());
        drop(tokio::time::timeout(PATIENCE, elected).await.unwrap().unwrap());
        assert_ne!(former.confirm_by_lease().map(|point| point.term), Some(term));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_reads_include_what_a_follower_has_applied() {
    let group = RaftGroup::start(3, |options| options.leader_leases = true).await;
    let (leader, _) = wait_for_lease(&group).await;
    let follower = group.node(group.others(leader)[0]);
    follower.write(create()).await;
    follower.read(PATIENCE).await.unwrap();
    let applied = follower.node.storage.applied.borrow().index;
    let point = until("a lease", || (1..=3).find_map(|id| group.node(id).node.confirm_by_lease()));
    assert!(point.await.index >= applied);
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_ends_when_only_the_wall_clock_advances() {
    let group = RaftGroup::start(3, |options| options.leader_leases = true).await;
    let (leader, _) = wait_for_lease(&group).await;
    group.isolate(leader);
    // This is how a suspended machine finds its clocks.
    group.node(leader).ahead_ms.store(60_000, Ordering::Relaxed);
    assert_eq!(group.node(leader).node.confirm_by_lease(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn lease_needs_a_majority_with_the_setting() {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.node(group.leader().await.leader.unwrap());
    leader.node.storage.log.vote_hold().enable();
    crate::read::lease::renew_lease(leader.node.clone()).await;
    assert_eq!(leader.node.confirm_by_lease(), None);
    leader.read(PATIENCE).await.unwrap();
}
