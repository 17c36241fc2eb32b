//! The behavior and status of nodes after quorum loss.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::group::{RaftGroup, until};
use super::{Outcome, PATIENCE, create, insert};
use crate::Error;
use crate::leadership::Leadership;

/// The old leader reaches one of three mutually connected nodes, and the fifth node is isolated.
#[tokio::test(flavor = "multi_thread")]
async fn leader_without_a_majority_lets_the_others_elect_one() {
    let group = RaftGroup::start(5, |_| ()).await;
    let before = group.leader().await;
    let leader = before.leader.unwrap();
    group.node(leader).write(create()).await;
    let [gone, both, near, far] = group.others(leader)[..] else { panic!("there are five") };
    group.isolate(gone);
    group.net.cut(leader, near);
    group.net.cut(leader, far);

    let next = until("the three to elect a leader", || {
        let known = [both, near, far].map(|id| *group.node(id).node.consensus.leadership.borrow());
        let Leadership { term, leader: next } = known[0];
        let agreed = known.iter().all(|one| *one == known[0]);
        next.filter(|_| agreed && term > before.term)
    })
    .await;
    assert!([both, near, far].contains(&next));
    for id in [both, near, far] {
        let written =
            group.node(id).try_write(insert(&format!("through {id}")), PATIENCE).await.unwrap();
        assert!(matches!(written.result, Some(Outcome::Documents(_))), "{written:?}");
    }

    // The former leader becomes a follower as soon as it reconnects.
    group.net.heal();
    group.leader_after(before.term).await;
}

/// A large entry takes seconds to flush. The quorum counts as lost meanwhile, as with hung disks.
#[tokio::test(flavor = "multi_thread")]
async fn leader_keeps_its_term_while_all_followers_flush_slowly() {
    let group = RaftGroup::start(3, |options| {
        // A busy machine must not cause an election.
        options.election_min = Duration::from_millis(800);
        options.election_max = Duration::from_millis(1_000);
    })
    .await;
    let before = group.leader().await;
    let leader_id = before.leader.unwrap();
    let leader = group.node(leader_id);
    leader.write(create()).await;
    let set_flush_time = |time: Duration| {
        for id in group.others(leader_id) {
            group.node(id).disk.sync_ms.store(time.as_millis() as u64, Ordering::Relaxed);
        }
    };
    set_flush_time(leader.node.quorum_age_max() * 2);
    let has_lost_quorum = AtomicBool::new(false);
    let suspension = until("the write", || {
        if !leader.node.leads_majority() {
            has_lost_quorum.store(true, Ordering::Relaxed);
            // Only the flush in progress is slow.
            set_flush_time(Duration::ZERO);
        }
        leader.node.consensus.leader_reads.is_silent().then_some(())
    });
    tokio::select! {
        () = suspension => panic!("the leader suspended its heartbeats"),
        _ = leader.write(insert("slow")) => {}
    }
    assert!(has_lost_quorum.load(Ordering::Relaxed));
    assert_eq!(group.leader().await, before);
}

/// A leader that is left with one follower of four: neither is ready, and the metrics say so.
#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_a_majority_are_not_ready() {
    let group = RaftGroup::start(5, |_| ()).await;
    let before = group.leader().await;
    let leader = before.leader.unwrap();
    let others = group.others(leader);
    let [follower, majority @ ..] = &others[..] else { panic!("there are five") };
    let readiness = |id: u64| group.node(id).handle.readiness();
    let metrics = |id: u64| {
        let metrics = &group.node(id).node.upkeep.metrics;
        (metrics.is_leader.get(), metrics.has_quorum.get())
    };
    for id in 1..=5 {
        until("all to be ready", || readiness(id).ready.then_some(())).await;
        let shown = (i64::from(id == leader), 1);
        until("the metrics to show the quorum", || (metrics(id) == shown).then_some(())).await;
    }
    assert!(group.node(leader).node.quorum_age_max() < Duration::from_secs(3));

    for id in [leader, *follower] {
        majority.iter().for_each(|other| group.net.cut(id, *other));
    }
    for id in [leader, *follower] {
        let reason = until("the minority to say that it is one", || {
            Some(readiness(id)).filter(|readiness| !readiness.ready).map(|found| found.reason)
        })
        .await;
        let named = until("the nodes that do not answer to be named", || {
            let reason = readiness(id).reason;
            majority.iter().all(|other| reason.contains(&format!("node {other}"))).then_some(reason)
        });
        assert!(!reason.is_empty() && named.await.contains("majority"));
        until("the metrics to show the loss", || (metrics(id) == (0, 0)).then_some(())).await;
        let topology = group.node(id).handle.topology().await;
        assert_eq!(topology.leader, None);
        assert!(topology.nodes.iter().all(|node| node.role == "follower"));
    }
    for id in majority {
        until("the majority to go on", || readiness(*id).ready.then_some(())).await;
        assert_ne!(group.node(*id).handle.topology().await.leader, Some(leader));
    }
    group.net.heal();
    for id in 1..=5 {
        until("all to be ready again", || readiness(id).ready.then_some(())).await;
    }
}

/// Starts three nodes that each have a session, and returns them with the leader's id.
async fn start_with_sessions() -> (RaftGroup, u64) {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.leader().await.leader.unwrap();
    group.node(leader).write(create()).await;
    for id in 1..=3 {
        group.node(id).write(insert(&format!("before {id}"))).await;
    }
    (group, leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn new_writes_are_rejected_after_quorum_loss_and_pending_ones_are_unknown() {
    let (group, leader) = start_with_sessions().await;
    (1..=3).for_each(|id| group.isolate(id));

    // The leader does not know yet, and appends this write to its log.
    let timeout = group.node(leader).node.quorum_age_max() * 2;
    let pending = group.node(leader).try_write(insert("pending"), timeout).await;
    assert_eq!(pending, Err(Error::OutcomeUnknown));

    for id in 1..=3 {
        let node = group.node(id);
        let (last_index, started) = (node.node.consensus.last_index(), Instant::now());
        assert_eq!(node.try_write(insert("rejected"), PATIENCE).await, Err(Error::QuorumLost));
        assert!(started.elapsed() < node.node.quorum_age_max(), "{:?}", started.elapsed());
        assert_eq!(node.node.consensus.last_index(), last_index);
    }

    group.net.heal();
    for id in 1..=3 {
        until("all to be ready", || group.node(id).handle.readiness().ready.then_some(())).await;
    }
    // The insert would be refused if a rejected write had taken effect.
    group.node(leader).write(insert("rejected")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn write_that_waits_for_a_leader_is_rejected_when_quorum_loss_is_established() {
    let group = RaftGroup::start(3, |_| ()).await;
    let follower = group.others(group.leader().await.leader.unwrap())[0];
    group.isolate(follower);
    let started = Instant::now();
    assert_eq!(group.node(follower).try_write(create(), PATIENCE).await, Err(Error::QuorumLost));
    assert!(started.elapsed() < PATIENCE / 2, "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_wait_for_an_election_that_outlasts_the_quorum_timeout() {
    let (group, leader) = start_with_sessions().await;
    let followers = group.others(leader);
    let allow_elections = |is_allowed: bool| {
        for id in &followers {
            group.node(*id).node.consensus.raft.runtime_config().elect(is_allowed);
        }
    };
    allow_elections(false);
    group.isolate(leader);
    let follower = group.node(followers[0]);
    until("the quorum to expire", || (!follower.node.has_quorum()).then_some(())).await;
    // The write is polled first, so it starts while there is no leader.
    tokio::join!(biased; follower.write(insert("during")), async { allow_elections(true) });
}
