//! Tests of this crate's part of the rules that make it safe to decide before commit. The engine's
//! part has its own tests.

use std::time::Duration;

use super::group::{RaftGroup, until};
use super::{Outcome, PATIENCE, create, insert};

/// Longer than a leader's lease.
const PAST_THE_LEASE: Duration = Duration::from_millis(800);

/// Rule 3: openraft rejects entries while the lease is expired. Once a quorum confirms the leader,
/// they are submitted again in the same term, transparently to the client.
#[tokio::test(flavor = "multi_thread")]
async fn rule_3_an_expired_lease_is_a_standstill_and_no_error() {
    let group = RaftGroup::start(3, |_| ()).await;
    let before = group.leader().await;
    let leader = before.leader.unwrap();
    group.node(leader).write(create()).await;
    for follower in group.others(leader) {
        group.node(follower).node.consensus.raft.runtime_config().elect(false);
    }
    group.isolate(leader);
    until("the lease to run out", || {
        group.node(leader).node.quorum_age().filter(|age| *age > PAST_THE_LEASE).map(drop)
    })
    .await;
    // The write stalls until the partition heals.
    let (written, ()) = tokio::join!(group.node(leader).try_write(insert("a"), PATIENCE), async {
        let early = group.node(leader).read(Duration::from_millis(100)).await;
        assert!(early.is_err(), "{early:?}");
        group.net.heal();
    });
    assert!(matches!(written.unwrap().result, Some(Outcome::Documents(_))));
    assert_eq!(group.leader().await, before, "in the same term");
}

/// Rule 3: openraft cannot cancel a transfer, so nothing more is proposed in that term.
#[tokio::test(flavor = "multi_thread")]
async fn rule_3_after_a_transfer_the_term_is_over() {
    let group = RaftGroup::start(3, |_| ()).await;
    let first = group.leader().await.leader.unwrap();
    group.node(first).write(create()).await;
    // Disable elections so that a busy machine cannot end the term early. Writing through each node
    // waits for any running election to finish.
    let elections =
        |on| (1..=3).for_each(|id| group.node(id).node.consensus.raft.runtime_config().elect(on));
    elections(false);
    for id in 1..=3 {
        group.node(id).write(insert(&format!("before, through {id}"))).await;
    }
    let before = group.leader().await;
    let leader = before.leader.unwrap();
    // Drain first, as a promotion does. Otherwise a command could get in before `bar`.
    assert!(group.node(leader).node.consensus.proposer.drain().await, "it leads");
    group.node(leader).node.consensus.proposer.bar().await;
    for id in 1..=3 {
        let refused = group.node(id).try_write(insert("a"), Duration::from_millis(400)).await;
        assert!(refused.is_err(), "{refused:?}");
    }
    elections(true);
    group.isolate(leader);
    let next = group.leader_after(before.term).await;
    group.net.heal();
    assert_ne!(next.leader, before.leader);
    // "a" does not exist yet, because nothing was accepted in the old term.
    for (id, document) in [(1, "a"), (2, "through 2"), (3, "through 3")] {
        let written = group.node(id).try_write(insert(document), PATIENCE).await;
        assert!(matches!(written.map(|outcome| outcome.result), Ok(Some(Outcome::Documents(_)))));
    }
}

/// Rule 4: a rejection reveals state, so it is a linearizable read. A leader without a quorum does
/// not return it.
#[tokio::test(flavor = "multi_thread")]
async fn rule_4_a_refusal_needs_a_majority() {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.leader().await.leader.unwrap();
    group.node(leader).write(create()).await;
    group.node(leader).write(insert("a")).await;
    let refused = group.node(leader).try_write(insert("a"), PATIENCE).await.unwrap();
    assert!(matches!(refused.result, Some(Outcome::Refusal(_))));
    group.isolate(leader);
    // Within the lease: it could still decide.
    let unsure = group.node(leader).try_write(insert("a"), Duration::from_millis(150)).await;
    assert!(unsure.is_err(), "answered without a majority: {unsure:?}");
}
