//! The cluster's feature level over several nodes. A node that advertises an earlier level stands
//! in for the binary of that level.

use aerodb_proto::outcome::Result as Outcome;
use aerodb_proto::{FEATURE_LEVEL, FEATURE_LEVEL_MIN};

use super::group::{RaftGroup, until};
use super::{PATIENCE, create, insert, insert_fields};
use crate::StartError;

const LEVEL_OF_0_3_0: u32 = 10;

async fn wait_for_level(group: &RaftGroup, ids: &[u64], level: u32) {
    for id in ids {
        let member = group.node(*id);
        until("the level", || (member.handle.feature_level() == level).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_starts_at_the_highest_level() {
    let group = RaftGroup::start(3, |_| {}).await;
    for id in 1..=3 {
        assert_eq!(group.node(id).handle.feature_level(), FEATURE_LEVEL);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn feature_level_rises_once_all_members_support_it() {
    let mut group = RaftGroup::start(3, |options| options.feature_level = FEATURE_LEVEL_MIN).await;
    for id in [1, 2] {
        group.restart(id, |options| options.feature_level = FEATURE_LEVEL).await;
    }
    let node = &group.node(1).node;
    until("word from the others", || {
        let upgraded = node.upkeep.member_report(2)?.status.feature_level == FEATURE_LEVEL;
        (upgraded && node.upkeep.member_report(3).is_some()).then_some(())
    })
    .await;
    let known = group.node(1).handle.topology().await;
    assert_eq!(known.feature_level, FEATURE_LEVEL_MIN);
    let binaries: Vec<_> = known.nodes.iter().map(|node| node.feature_level).collect();
    assert_eq!(binaries, [FEATURE_LEVEL, FEATURE_LEVEL, FEATURE_LEVEL_MIN]);

    group.restart(3, |options| options.feature_level = FEATURE_LEVEL).await;
    wait_for_level(&group, &[1, 2, 3], FEATURE_LEVEL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_older_data_refuses_to_start_among_older_nodes() {
    let mut group = RaftGroup::start(3, |options| options.feature_level = LEVEL_OF_0_3_0).await;
    group.stop(3).await;
    group.options_mut(3).feature_level = FEATURE_LEVEL;
    let error = group.fail_start(3).await;
    assert!(matches!(&error, StartError::OlderMembers(ids) if ids == "node 1, node 2"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_upgrades_older_data_and_the_missing_member_returns() {
    let mut group = RaftGroup::start(3, |options| options.feature_level = LEVEL_OF_0_3_0).await;
    let refused = group.node(1).try_write(create(), PATIENCE).await.unwrap().result;
    assert!(matches!(refused, Some(Outcome::Refusal(it)) if it.code == "upgrade_unfinished"));
    for id in 1..=3 {
        group.stop(id).await;
        group.options_mut(id).feature_level = FEATURE_LEVEL;
    }

    // One node is not a majority, so it does not serve.
    let first = group.begin_start(1);
    group.wait_for_step(1, "a version before 0.4.0").await;
    assert!(!first.is_finished());
    group.resume(&[2]).await;
    group.finish_start(1, first).await;
    for id in [1, 2] {
        assert_eq!(group.node(id).handle.feature_level(), FEATURE_LEVEL_MIN);
    }
    group.node(1).write(create()).await;
    let revision = group.node(2).write(insert("a")).await.revision;

    group.resume(&[3]).await;
    wait_for_level(&group, &[1, 2, 3], FEATURE_LEVEL).await;
    assert!(group.node(3).read(PATIENCE).await.unwrap() >= revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raise_that_only_the_log_has_is_not_refused_among_older_nodes() {
    let mut group = RaftGroup::start(3, |options| options.feature_level = LEVEL_OF_0_3_0).await;
    for id in 1..=3 {
        group.stop(id).await;
    }
    let state = group.options_mut(1).data_dir.join("state");
    let older_state = state.with_extension("older");
    let copied = std::process::Command::new("cp").arg("-a").args([&state, &older_state]).status();
    assert!(copied.unwrap().success());
    for id in [1, 2] {
        group.options_mut(id).feature_level = FEATURE_LEVEL;
    }
    group.resume(&[1, 2]).await;
    let revision = group.node(1).write(create()).await.revision;
    group.node(1).read(PATIENCE).await.unwrap();
    for id in [1, 2] {
        group.stop(id).await;
    }

    // As after a power failure, node 1 has lost what its state had not flushed.
    std::fs::remove_dir_all(&state).unwrap();
    std::fs::rename(older_state, state).unwrap();
    group.resume(&[3]).await;
    group.resume(&[1]).await;
    group.resume(&[2]).await;
    assert!(group.node(1).read(PATIENCE).await.unwrap() >= revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_entries_are_purged_behind_a_snapshot() {
    let mut group = RaftGroup::start(3, |_| {}).await;
    group.node(1).write(create()).await;
    group.stop(3).await;
    let text = "x".repeat(200_000);
    let revision =
        group.node(1).write(insert_fields("a", &format!(r#"{{"text":"{text}"}}"#))).await.revision;
    group.node(1).read(PATIENCE).await.unwrap();
    let index = group.node(1).handle.applied().applied.unwrap().index;
    assert!(group.node(1).node.storage.log.first_index() < index);

    for id in [1, 2] {
        group.restart(id, |options| options.entry_bytes_max = 2_000).await;
    }
    for id in [1, 2] {
        let log = &group.node(id).node.storage.log;
        until("the purge", || (log.log_bytes() < 100_000).then_some(())).await;
    }
    group.resume(&[3]).await;
    assert!(group.node(3).read(PATIENCE).await.unwrap() >= revision);
}
