//! Tasks that are not woken by every write must still see the writes that they wait for.

use tokio::time::timeout;

use super::group::RaftGroup;
use super::{Outcome, PATIENCE, create, insert};

#[tokio::test(flavor = "multi_thread")]
async fn revision_is_published_after_apply_and_before_the_response() {
    let group = RaftGroup::start(3, |_| ()).await;
    let leader = group.node(group.leader().await.leader.unwrap());
    leader.write(create()).await;
    let mut watches = [1, 2, 3].map(|id| (id, group.node(id).handle.watch_revision()));
    let on_leader = leader.handle.watch_revision();
    for document in ["a", "b", "c"] {
        let written = leader.write(insert(document)).await.revision;
        assert!(*on_leader.borrow() >= written);
        for (id, watch) in &mut watches {
            let reached = timeout(PATIENCE, watch.wait_for(|revision| *revision >= written));
            let published = *reached.await.unwrap().unwrap();
            let view = group.node(*id).handle.local_view().unwrap();
            assert!(view.revision() >= published, "node {id}");
        }
    }
}

/// A follower's proposer sleeps while entries are applied. Once elected, it must wake when the
/// first entry of its term is applied, and decide against all earlier entries.
#[tokio::test(flavor = "multi_thread")]
async fn elected_follower_decides_against_the_entries_it_slept_through() {
    let group = RaftGroup::start(3, |_| ()).await;
    let former = group.leader().await;
    let former_id = former.leader.unwrap();
    group.node(former_id).write(create()).await;
    let first = group.node(former_id).write(insert("a")).await;
    group.isolate(former_id);

    let leader = group.node(group.leader_after(former.term).await.leader.unwrap());
    let repeated = leader.try_write(insert("a"), PATIENCE).await.unwrap();
    let Some(Outcome::Refusal(refusal)) = repeated.result else { panic!("{repeated:?}") };
    assert_eq!(refusal.code, "already_exists");
    assert!(leader.write(insert("b")).await.revision > first.revision);
}
