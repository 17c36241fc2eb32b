//! The voter check: one voter confirms the leader, where two of the voters are a majority.

use std::sync::Arc;

use super::group::RaftGroup;
use super::{PATIENCE, create};
use crate::read::voter_check::VoterCheck;

fn check(group: &RaftGroup, id: u64) -> VoterCheck {
    let node = &group.node(id).node;
    let raft = node.consensus.raft.clone();
    VoterCheck::new(id, raft, node.network.peers.clone(), node.storage.log.clone(), Arc::default())
}

#[tokio::test(flavor = "multi_thread")]
async fn another_voter_confirms_a_leader_in_its_own_term_only() {
    let group = RaftGroup::start(3, |_| ()).await;
    let known = group.leader().await;
    let leader = known.leader.unwrap();
    let other = group.others(leader)[0];
    group.node(leader).write(create()).await;
    // A node that knows of the leader supports it in its term.
    group.node(other).read(PATIENCE).await.unwrap();
    assert_eq!(group.node(other).node.consensus.voter.find_supported_term(leader), known.term);
    assert_eq!(
        group.node(other).node.consensus.voter.find_supported_term(other),
        0,
        "it votes for the leader, not for itself"
    );

    let leading = check(&group, leader);
    let point = leading.confirm_by_voter(other, known.term).await.unwrap().expect("two of three");
    assert_eq!(point.term, known.term);
    assert!(leading.request_read_point().await.unwrap().is_some());
    for (voter, term, why) in [
        (other, known.term - 1, "an earlier term"),
        (other, known.term + 1, "a later term"),
        (other, 0, "in no term"),
        (leader, known.term, "one's own word counts once"),
        (9, known.term, "not a voter"),
    ] {
        assert_eq!(leading.confirm_by_voter(voter, term).await.unwrap(), None, "{why}");
    }
    assert_eq!(
        check(&group, other).confirm_by_voter(leader, known.term).await.unwrap(),
        None,
        "it does not lead"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_voter_confirms_a_deposed_leader() {
    let group = RaftGroup::start(3, |_| ()).await;
    let before = group.leader().await;
    let deposed = before.leader.unwrap();
    group.isolate(deposed);
    let after = group.leader_after(before.term).await;
    for other in group.others(deposed) {
        let voter = &group.node(other).node.consensus.voter;
        assert_eq!(
            voter.find_supported_term(deposed),
            0,
            "node {other} has voted for another since"
        );
        assert_eq!(voter.find_supported_term(after.leader.unwrap()), after.term);
    }
    assert_eq!(
        check(&group, deposed).request_read_point().await.unwrap(),
        None,
        "it reaches nobody"
    );
    group.net.heal();
    group.node(deposed).read(PATIENCE).await.unwrap();
    // A delayed response reaches a leader that already knows it was deposed.
    let late = check(&group, deposed)
        .confirm_by_voter(group.others(deposed)[0], before.term)
        .await
        .unwrap();
    assert_eq!(late, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_confirms_later_reads_until_the_leader_is_deposed() {
    let group = RaftGroup::start(3, |_| ()).await;
    let known = group.leader().await;
    let leader = known.leader.unwrap();
    let other = group.others(leader)[0];
    group.node(leader).read(PATIENCE).await.unwrap();
    let leading = check(&group, leader);
    assert_eq!(leading.confirm_from_log(other, known.term), None);
    let first = leading.confirm_by_voter(other, known.term).await.unwrap().unwrap();

    group.node(leader).write(create()).await;
    let applied = group.node(leader).node.storage.local_view().unwrap().applied_index();
    assert!(applied > first.index);
    assert!(leading.confirm_from_log(other, known.term).unwrap().index >= applied);

    group.isolate(leader);
    group.leader_after(known.term).await;
    group.net.heal();
    group.node(leader).read(PATIENCE).await.unwrap();
    assert_eq!(leading.confirm_from_log(other, known.term), None);
}

/// Two of five voters are not a majority.
#[tokio::test(flavor = "multi_thread")]
async fn voter_check_is_not_enough_with_five_voters() {
    let group = RaftGroup::start(5, |_| ()).await;
    let known = group.leader().await;
    let leader = known.leader.unwrap();
    group.node(leader).read(PATIENCE).await.unwrap();
    let leading = check(&group, leader);
    assert_eq!(leading.request_read_point().await.unwrap(), None);
    assert_eq!(leading.confirm_by_voter(group.others(leader)[0], known.term).await.unwrap(), None);
}
