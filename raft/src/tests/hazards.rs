//! Tests that this crate guards against openraft's pitfalls. The log's tests also cover the
//! committed position after a restart, the network's cover pre-votes, and `retention.rs` covers
//! purging.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::group::{RaftGroup, until};
use super::{Outcome, PATIENCE, SingleNode, create, insert};
use crate::{Error, PromoteError};

/// Shorter than a leader's lease, so it still believes that it leads.
const WITHIN_THE_LEASE: Duration = Duration::from_millis(150);

/// A restarted leader that still considered itself the leader would serve stale state.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_1_a_restarted_leader_stands_for_election() {
    let node = SingleNode::start().await;
    node.write(create()).await;
    let before = node.handle.topology().await.term;
    let node = SingleNode::start_in(node.end().await).await;
    tokio::time::timeout(PATIENCE, node.handle.wait_recovered())
        .await
        .expect("it catches up with itself");
    assert!(node.handle.topology().await.term > before, "elected anew, in a later term");
    node.end().await;
}

/// A lease can outlive a majority's restart, so every read confirms a quorum.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_2_a_lease_is_not_enough_for_a_read() {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.leader().await.leader.unwrap();
    group.node(leader).read(PATIENCE).await.unwrap();
    group.isolate(leader);
    let read = group.node(leader).read(WITHIN_THE_LEASE).await;
    assert!(matches!(read, Err(Error::NoLeader | Error::QuorumLost)), "{read:?}");
}

/// A transfer to an unresponsive replica leaves the cluster without a leader until the next
/// election.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_3_leadership_is_handed_only_to_a_replica_that_answers() {
    let group = RaftGroup::start(3, |_| ()).await;
    let before = group.leader().await;
    let leader = group.node(before.leader.unwrap());
    let gone = group.others(before.leader.unwrap())[0];
    group.isolate(gone);
    until("the leader to miss it", || {
        let checks = leader.node.eligibility(gone).checks;
        checks.iter().any(|check| check.name == "contact" && !check.ok).then_some(())
    })
    .await;
    let refused = leader.handle.promote(gone, PATIENCE).await;
    let Err(PromoteError::NotEligible(checks)) = refused else { panic!("{refused:?}") };
    assert!(checks.iter().any(|check| check.name == "contact"), "{checks:?}");
    leader.write(create()).await;
    assert_eq!(*leader.node.consensus.leadership.borrow(), before, "nothing has changed");
}

/// At a leader change, only some in-flight writes have been appended. Each takes effect exactly
/// once, and its client notices no difference.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_6_a_write_under_way_at_a_change_of_leader_happens_once() {
    let group = Arc::new(RaftGroup::start(3, |_| ()).await);
    let before = group.leader().await;
    let leader = before.leader.unwrap();
    let through = group.others(leader)[0];
    group.node(through).write(create()).await;
    let writers: Vec<_> = (0..40)
        .map(|writer| {
            let group = group.clone();
            tokio::spawn(async move {
                for number in 0..25 {
                    let written = group
                        .node(through)
                        .try_write(insert(&format!("{writer} {number}")), PATIENCE)
                        .await;
                    let result = written.map(|outcome| outcome.result);
                    // If it were decided twice, it would conflict with itself.
                    assert!(matches!(result, Ok(Some(Outcome::Documents(_)))), "{result:?}");
                }
            })
        })
        .collect();
    let revision = || group.node(through).node.storage.applied.borrow().revision;
    until("writes to be under way", || (revision() > 100).then_some(())).await;
    group.isolate(leader);
    group.leader_after(before.term).await;
    let cut_at = revision();
    assert!(cut_at < 1_000, "the leader was cut off in the middle: {cut_at}");
    group.net.heal();
    for writer in writers {
        writer.await.unwrap();
    }
    group.node(through).read(PATIENCE).await.unwrap();
    let view = group.node(through).handle.local_view().unwrap();
    let notes = view.collection("notes").unwrap();
    assert_eq!(view.stats(&notes).unwrap().documents, 1_000);
}

/// Heartbeats never wait for an fsync, however long it takes.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_7_heartbeats_do_not_wait_behind_fsync() {
    let group = RaftGroup::start(3, |_| ()).await;
    let before = group.leader().await;
    let leader = group.node(before.leader.unwrap());
    leader.write(create()).await;
    for id in 1..=3 {
        // Longer than any election timeout.
        group.node(id).disk.sync_ms.store(900, Ordering::Relaxed);
    }
    for number in 0..4 {
        leader.write(insert(&format!("{number}"))).await;
    }
    assert_eq!(group.leader().await, before, "nobody stood for election");
    for id in 1..=3 {
        group.node(id).disk.sync_ms.store(0, Ordering::Relaxed);
    }
}

/// Without a write-ahead log, a failed flush is not reported to any writer. The node polls for such
/// errors and fences itself.
#[tokio::test(flavor = "multi_thread")]
async fn hazard_9_an_error_in_the_background_fences_the_node() {
    let group = RaftGroup::start(1, |_| ()).await;
    let member = group.node(1);
    member.write(create()).await;
    member.disk.background_errors.store(1, Ordering::Relaxed);
    tokio::time::timeout(PATIENCE, member.fence.fenced()).await.expect("the node is fenced");
    let refused = member.try_write(insert("a"), PATIENCE).await;
    assert!(matches!(refused, Err(Error::Fenced(_))), "{refused:?}");
}
