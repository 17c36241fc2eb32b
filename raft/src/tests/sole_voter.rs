//! A node confirms reads locally only while it is the leader and the only member.

use openraft::storage::RaftLogStorage;

use super::group::RaftGroup;
use super::{PATIENCE, SingleNode as Single, create};
use crate::ReadConsistency;
use crate::base::types::{MemberAddresses, Vote};
use crate::node::RaftNode;
use crate::read::sole_voter::SoleVoter;

fn alone(node: &RaftNode) -> SoleVoter {
    SoleVoter::new(
        node.options.node_id,
        node.consensus.raft.clone(),
        node.network.peers.clone(),
        node.storage.log.clone(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_confirms_reads_alone_until_it_votes_for_another() {
    let single = Single::start().await;
    let node = single.handle.node().clone();
    let alone = alone(&node);
    assert_eq!(alone.confirm(), None, "the core of Raft was not asked yet");
    let point =
        alone.request_read_point().await.unwrap().expect("it leads, and nobody else is there");
    single.write(create()).await;
    assert_eq!(alone.confirm(), Some(point));

    // Answering a vote request saves the vote first.
    node.storage.log.clone().save_vote(&Vote::new(point.term + 1, 2)).await.unwrap();
    assert_eq!(alone.confirm(), None, "another may lead by now");
    drop((alone, node));
    single.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_gives_other_nodes_a_read_index_after_every_write() {
    let single = Single::start().await;
    let node = single.handle.node().clone();
    single.handle.read(ReadConsistency::Linearizable, PATIENCE).await.unwrap();
    single.write(create()).await;
    let applied = node.storage.applied.borrow().index;
    let here = node.consensus.leader_reads.confirm().await.unwrap();
    assert!(here.index < applied, "it was found before the write");
    let there = node.consensus.leader_reads.confirm_for(2, 0).await.unwrap();
    assert!(there.index >= applied, "{there:?} is all that who asks knows");
    drop(node);
    single.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_needs_heartbeats_once_there_is_a_learner() {
    let single = Single::start().await;
    let node = single.handle.node().clone();
    let alone = alone(&node);
    single.handle.read(ReadConsistency::Linearizable, PATIENCE).await.unwrap();
    assert!(alone.request_read_point().await.unwrap().is_some());
    node.consensus.raft.add_learner(2, MemberAddresses::default(), false).await.unwrap();
    assert_eq!(alone.confirm(), None, "what it had found was before the learner");
    assert_eq!(
        alone.request_read_point().await.unwrap(),
        None,
        "the learner may show what the leader has yet to apply"
    );
    assert_eq!(alone.confirm(), None);
    single.handle.read(ReadConsistency::Linearizable, PATIENCE).await.expect("by a round");
    drop((alone, node));
    single.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_never_confirms_with_three_voters() {
    let group = RaftGroup::start(3, |_| ()).await;
    for id in 1..=3 {
        let alone = alone(&group.node(id).node);
        assert_eq!(alone.request_read_point().await.unwrap(), None);
        assert_eq!(alone.confirm(), None);
    }
}
