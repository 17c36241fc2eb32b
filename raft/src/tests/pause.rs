//! A paused node replicates and votes, but leaves leadership to others.

use super::group::RaftGroup;
use super::{create, insert};
use crate::{MaintenanceKind, PauseError};

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_hands_over_and_a_majority_goes_on_serving() {
    let group = RaftGroup::start(3, |_| ()).await;
    let before = group.leader().await;
    let paused = before.leader.unwrap();
    let others = group.others(paused);
    let (member, asked) = (group.node(paused), group.node(others[0]));
    member.write(create()).await;

    asked.handle.pause_node(paused).await.unwrap();
    let refused = asked.handle.pause_node(others[1]).await;
    assert!(matches!(refused, Err(PauseError::Refused(_))), "{refused:?}");
    assert_eq!(member.handle.wait_for_maintenance().await, MaintenanceKind::Pause);
    member.handle.set_paused(true);
    assert_ne!(group.leader_after(before.term).await.leader, Some(paused));
    assert!(matches!(asked.handle.pause_node(9).await, Err(PauseError::UnknownNode(9))));
    assert!(member.handle.readiness().reason.contains("paused"));
    member.write(insert("a")).await;

    asked.handle.resume_node(paused).await.unwrap();
    assert_eq!(member.handle.wait_for_maintenance().await, MaintenanceKind::Resume);
    member.handle.set_paused(false);
    assert!(member.handle.readiness().ready);
}

#[tokio::test(flavor = "multi_thread")]
async fn pauses_in_the_same_moment_leave_a_majority_serving() {
    let group = RaftGroup::start(3, |_| ()).await;
    let others = group.others(group.leader().await.leader.unwrap());
    let (one, other) = (others[0], others[1]);
    let (first, second) = tokio::join!(
        group.node(one).handle.pause_node(one),
        group.node(other).handle.pause_node(other),
    );
    let mut pauses = [&first, &second].into_iter();
    let is_refused = pauses.any(|pause| matches!(pause, Err(PauseError::Refused(_))));
    assert!(is_refused, "{first:?} {second:?}");
}
