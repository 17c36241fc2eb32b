//! The log is kept for the members and the archive that are within its budget, and for nobody else.

use std::sync::Arc;

use aerodb_engine::kv::StoreEnv;
use aerodb_engine::kv::rocks::RocksEnv;
use openraft::async_runtime::watch::WatchReceiver;

use super::group::{GroupMember, RaftGroup, until};
use super::{PATIENCE, create, insert};
use crate::ArchiveNeed;

const SNAPSHOT_ENTRIES: u64 = 10;

/// Three nodes with the collection `notes`, their leader and a follower.
async fn start(log_keep_bytes: Option<u64>) -> (RaftGroup, u64, u64) {
    let group = RaftGroup::start(3, |options| {
        options.snapshot_log_entries = SNAPSHOT_ENTRIES;
        options.log_keep_bytes = log_keep_bytes;
    })
    .await;
    let leader = group.leader().await.leader.unwrap();
    let follower = group.others(leader)[0];
    group.node(leader).write(create()).await;
    group.node(follower).read(PATIENCE).await.unwrap();
    (group, leader, follower)
}

impl GroupMember {
    fn first_index(&self) -> u64 {
        self.node.storage.log.first_index()
    }

    fn snapshot_index(&self) -> u64 {
        self.node.consensus.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index())
    }

    /// Writes until a new snapshot is taken, and returns its index.
    async fn write_past_snapshot(&self) -> u64 {
        let before = self.node.storage.applied.borrow().index;
        for number in 0..3 * SNAPSHOT_ENTRIES {
            self.write(insert(&format!("{before} {number}"))).await;
        }
        let look = || Some(self.snapshot_index()).filter(|index| *index > before);
        until("a snapshot", look).await
    }

    async fn wait_for_purge(&self, index: u64) {
        until("the purge", || (self.first_index() > index).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_node_keeps_the_log_for_an_absent_member_until_it_returns() {
    let (mut group, leader, absent) = start(None).await;
    let needed = group.node(absent).node.consensus.last_index() + 1;
    group.stop(absent).await;
    // A round of maintenance purges before it takes the next snapshot.
    let first = group.node(leader).write_past_snapshot().await;
    group.node(leader).write_past_snapshot().await;
    for id in group.others(absent) {
        assert!(group.node(id).first_index() <= needed, "node {id} purged too much");
    }
    group.resume(&[absent]).await;
    for id in 1..=3 {
        group.node(id).wait_for_purge(first).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_kept_for_a_member_beyond_the_budget() {
    let (mut group, leader, absent) = start(Some(1_000)).await;
    group.stop(absent).await;
    group.node(leader).write_past_snapshot().await;
    let snapshot_index = group.node(leader).write_past_snapshot().await;
    group.node(leader).wait_for_purge(snapshot_index).await;

    group.resume(&[absent]).await;
    let revision = group.node(leader).read(PATIENCE).await.unwrap();
    assert_eq!(group.node(absent).read(PATIENCE).await.unwrap(), revision);
    let node = &group.node(leader).node;
    let has_ended = || node.storage.retention.find_catch_up(absent).is_none().then_some(());
    until("the end of the catch-up", has_ended).await;
    assert_eq!(node.upkeep.metrics.snapshot_transfers_outrun.get(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn followers_keep_what_the_leader_has_not_archived() {
    let (group, leader, follower) = start(None).await;
    let needed = group.node(leader).node.consensus.last_index() + 1;
    group.node(leader).handle.set_archive_need(ArchiveNeed::From(needed));
    group.node(follower).handle.set_archive_need(ArchiveNeed::Unknown);
    let first = group.node(leader).write_past_snapshot().await;
    group.node(leader).write_past_snapshot().await;
    for id in [leader, follower] {
        group.node(id).wait_for_purge(needed - 1).await;
        assert_eq!(group.node(id).first_index(), needed, "node {id}");
    }
    group.node(leader).handle.set_archive_need(ArchiveNeed::From(first + 1));
    for id in [leader, follower] {
        group.node(id).wait_for_purge(first).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_beyond_the_budget_holds_nothing() {
    let (group, leader, _) = start(Some(1_000)).await;
    let member = group.node(leader);
    member.handle.set_archive_need(ArchiveNeed::From(member.node.consensus.last_index()));
    member.write_past_snapshot().await;
    member.wait_for_purge(member.write_past_snapshot().await).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disaster_recovery_keeps_a_state_that_was_about_to_be_discarded() {
    let (mut group, _, survivor) = start(None).await;
    let revision = group.node(survivor).read(PATIENCE).await.unwrap();
    group.node(survivor).node.storage.integrity.begin_state_discard(1_000).unwrap();
    for id in 1..=3 {
        group.stop(id).await;
    }
    let env: Arc<dyn StoreEnv> = Arc::new(RocksEnv::new(8 << 20));
    let identity =
        aerodb_proto::Identity { cluster_id: "recovered".to_owned(), secret: vec![7; 32].into() };
    crate::recover(&env, &group.options_mut(survivor).data_dir, &identity).unwrap();

    group.resume(&[survivor]).await;
    assert!(group.node(survivor).read(PATIENCE).await.unwrap() > revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_discards_its_state_keeps_its_file_chunks() {
    let (mut group, leader, follower) = start(None).await;
    let chunk = group.options_mut(follower).data_dir.join("content/chunk");
    std::fs::create_dir_all(chunk.parent().unwrap()).unwrap();
    std::fs::write(&chunk, "uploaded").unwrap();
    let integrity = group.node(follower).node.storage.integrity.clone();
    integrity.begin_state_discard(group.node(follower).node.consensus.last_index() + 1).unwrap();
    drop(integrity);
    group.stop(follower).await;
    group.node(leader).write_past_snapshot().await;

    group.resume(&[follower]).await;
    let revision = group.node(leader).read(PATIENCE).await.unwrap();
    assert_eq!(group.node(follower).read(PATIENCE).await.unwrap(), revision);
    assert_eq!(std::fs::read_to_string(chunk).unwrap(), "uploaded");
}
