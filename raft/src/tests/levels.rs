//! The cluster's feature level over several nodes.

use aerodb_proto as proto;

use super::group::{RaftGroup, until};

/// A cluster stays at the old level while one member supports no newer one, and reports which. The
/// level then rises automatically.
#[tokio::test(flavor = "multi_thread")]
async fn feature_level_rises_once_all_members_support_it() {
    let mut group = RaftGroup::start(3, |options| {
        if options.node_id == 3 {
            options.feature_level = proto::FEATURE_LEVEL_FIRST;
        }
    })
    .await;
    let node = &group.node(1).node;
    until("word from the others", || {
        (node.upkeep.member_report(2).is_some() && node.upkeep.member_report(3).is_some())
            .then_some(())
    })
    .await;
    let known = group.node(1).handle.topology().await;
    assert_eq!(known.feature_level, proto::FEATURE_LEVEL_FIRST);
    let programs: Vec<_> = known.nodes.iter().map(|node| (node.id, node.feature_level)).collect();
    let newest = proto::FEATURE_LEVEL;
    assert_eq!(programs, [(1, newest), (2, newest), (3, proto::FEATURE_LEVEL_FIRST)]);

    group.restart(3, |options| options.feature_level = proto::FEATURE_LEVEL).await;
    for id in 1..=3 {
        let node = group.node(id);
        until("the new level", || {
            (node.handle.feature_level() == proto::FEATURE_LEVEL).then_some(())
        })
        .await;
    }
}
