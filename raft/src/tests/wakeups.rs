//! Tasks that are not woken by every write must still see the writes that they wait for.

use tokio::time::timeout;

use super::group::RaftGroup;
use super::{PATIENCE, create, insert};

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
