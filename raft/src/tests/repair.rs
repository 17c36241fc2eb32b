//! Nodes whose files are damaged repair themselves, and never lose an acknowledged write.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::TempDir;

use super::group::{RaftGroup, until};
use super::{PATIENCE, create, insert};
use crate::{Options, ReadConsistency};

/// All files below `dir` with this extension.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|other| other == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Changes a file in place, so that its hard links change too. The file is never truncated, because
/// a running node may be reading it, so `change` must not remove bytes.
fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::File::options().write(true).open(path).unwrap().write_all(&bytes).unwrap();
}

fn damage_tables(dir: &Path) {
    let tables = files(dir, "sst");
    assert!(!tables.is_empty(), "{}", dir.display());
    tables.iter().for_each(|table| change(table, |bytes| bytes[20] ^= 1));
}

/// Damages a table that a node does not need in order to start or to build a snapshot.
fn damage_document_table(dir: &Path) {
    let tables = files(&dir.join("state"), "sst");
    let has_document =
        |table: &&PathBuf| fs::read(table).unwrap().windows(5).any(|w| w == br#""n":1"#);
    change(tables.iter().find(has_document).unwrap(), |bytes| bytes[20] ^= 1);
}

fn wal(dir: &Path) -> PathBuf {
    files(&dir.join("log"), "log").pop().unwrap()
}

fn tear_tail(dir: &Path) {
    change(&wal(dir), |bytes| bytes.extend(b"\0\0\0\0\xff\0\x01torn"));
}

/// Skips what a running node renames or deletes during the copy, such as `integrity.new`.
fn copy_tree(from: &Path, to: &Path) {
    let entries = match fs::read_dir(from) {
        Err(error) if error.kind() == ErrorKind::NotFound => return,
        entries => entries.unwrap(),
    };
    fs::create_dir_all(to).unwrap();
    for entry in entries.map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_tree(&entry.path(), &to.join(entry.file_name()));
        } else if let Err(error) = fs::copy(entry.path(), to.join(entry.file_name())) {
            assert_eq!(error.kind(), ErrorKind::NotFound, "{entry:?}: {error}");
        }
    }
}

impl RaftGroup {
    /// Nodes that have the collection `notes` with the document `first`.
    async fn with_document(nodes: u64) -> Self {
        let group = Self::start(nodes, |options| options.log_keep_bytes = Some(0)).await;
        group.node(1).write(create()).await;
        group.node(1).write(insert("first")).await;
        for id in 1..=nodes {
            group.assert_has(id, "first").await;
            let node = &group.node(id).node;
            tokio::time::timeout(PATIENCE, node.wait_until_caught_up()).await.unwrap();
            let record = || node.storage.integrity.record();
            until("the identity is copied", || record().membership.as_ref().map(drop)).await;
        }
        group
    }

    fn dir(&mut self, id: u64) -> PathBuf {
        self.options_mut(id).data_dir.clone()
    }

    /// Moves all entries of a node into a snapshot, so that its log cannot rebuild its state.
    async fn purge_log(&self, id: u64) {
        let node = &self.node(id).node;
        let applied = node.storage.applied.borrow().index;
        node.consensus.raft.trigger().snapshot().await.unwrap();
        until("the purge", || (node.storage.log.first_index() > applied).then_some(())).await;
    }

    async fn assert_has(&self, id: u64, document: &str) {
        let read = self.node(id).handle.read(ReadConsistency::Linearizable, PATIENCE).await;
        let view = read.unwrap().view;
        let found = view.get(&view.collection("notes").unwrap(), document).unwrap();
        assert!(found.is_some(), "node {id} lacks {document}");
    }

    async fn wait_for_fence(&self, id: u64) {
        let fenced = tokio::time::timeout(PATIENCE, self.node(id).fence.fenced()).await;
        fenced.expect("the node finds the damage");
    }

    pub(super) async fn wait_for_step(&mut self, id: u64, part: &str) {
        let starting = self.options_mut(id).starting.clone();
        until(part, || starting.text().contains(part).then_some(())).await;
    }

    async fn wait_for_repair(&mut self, id: u64) {
        let quarantine = self.dir(id).join("quarantine");
        until("the quarantine is deleted", || (!quarantine.exists()).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_makes_a_damaged_leader_hand_over_and_fetch_a_snapshot() {
    let mut group = RaftGroup::with_document(3).await;
    let id = group.leader().await.leader.unwrap();
    group.purge_log(id).await;
    // Log maintenance reads the other tables, and a failed read fences the node at once.
    damage_document_table(&group.dir(id));
    group.node(id).handle.start_scrub(id).await.unwrap();
    group.wait_for_fence(id).await;
    let reason = group.node(id).fence.reason();
    assert!(!group.node(id).handle.is_leader(), "it stopped as the leader: {reason:?}");

    group.restart(id, |_| {}).await;
    assert!(!group.node(id).node.status().recovering, "it has kept its log and its vote");
    group.assert_has(id, "first").await;
    group.wait_for_repair(id).await;
    let status = group.node(id).node.storage.integrity.status();
    assert!(status.repairs == 1 && status.last_repair.starts_with("state: "), "{status:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_state_is_fetched_from_a_member_without_a_leader() {
    let mut group = RaftGroup::with_document(3).await;
    let id = group.leader().await.leader.unwrap();
    group.purge_log(id).await;
    let [down, donor] = group.others(id)[..] else { panic!("three nodes") };
    group.assert_has(donor, "first").await;
    for stopped in [id, down] {
        group.stop(stopped).await;
    }
    for lost in ["state", "snapshots"] {
        fs::remove_dir_all(group.dir(id).join(lost)).unwrap();
    }
    group.resume(&[id]).await;
    group.assert_has(id, "first").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshot_is_not_installed_in_place_of_a_missing_state() {
    let mut group = RaftGroup::with_document(3).await;
    group.purge_log(1).await;
    group.stop(1).await;
    fs::remove_dir_all(group.dir(1).join("state")).unwrap();
    damage_tables(&group.dir(1).join("snapshots"));
    group.resume(&[1]).await;
    group.assert_has(1, "first").await;
    group.wait_for_repair(1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_snapshot_does_not_spread_to_its_receiver() {
    let mut group = RaftGroup::with_document(3).await;
    let leader = group.leader().await.leader.unwrap();
    let wiped = group.others(leader)[0];
    group.stop(wiped).await;
    fs::remove_dir_all(group.dir(wiped)).unwrap();
    // Damage from before the snapshot is built matches the checksums in its manifest.
    group.node(leader).node.storage.engine.flush().unwrap();
    damage_document_table(&group.dir(leader));
    group.purge_log(leader).await;

    group.resume(&[wiped]).await;
    group.wait_for_fence(leader).await;
    group.restart(leader, |_| {}).await;
    for id in 1..=3 {
        group.assert_has(id, "first").await;
    }
    assert_eq!(group.node(wiped).node.storage.integrity.status().repairs, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_damaged_last_record_waits_for_the_only_intact_copy() {
    // Without `SYNCED`, the damage looks like a torn write.
    for has_marker in [true, false] {
        let mut group = RaftGroup::with_document(3).await;
        let holder = group.leader().await.leader.unwrap();
        let [behind, damaged] = group.others(holder)[..] else { panic!("three nodes") };
        group.stop(behind).await;
        let dir = group.dir(damaged);
        let offset = wal(&dir).metadata().unwrap().len() as usize;
        group.node(holder).write(insert("paid")).await;
        // A copy of the running node's files is what a crash would leave.
        let crashed = TempDir::new().unwrap();
        copy_tree(&dir, crashed.path());
        for stopped in [holder, damaged] {
            group.stop(stopped).await;
        }
        fs::remove_dir_all(&dir).unwrap();
        copy_tree(crashed.path(), &dir);
        change(&wal(&dir), |bytes| bytes[offset + 5] ^= 32);
        if !has_marker {
            fs::remove_file(dir.join("log/SYNCED")).unwrap();
        }

        group.resume(&[behind]).await;
        let waiting = group.begin_start(damaged);
        group.wait_for_step(damaged, &format!("waiting for node {holder}")).await;
        group.resume(&[holder]).await;
        group.finish_start(damaged, waiting).await;
        for id in 1..=3 {
            group.assert_has(id, "paid").await;
        }
        group.wait_for_repair(damaged).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_by_itself_when_every_log_is_torn() {
    let mut group = RaftGroup::with_document(3).await;
    let leader = group.leader().await.leader.unwrap();
    let [behind, other] = group.others(leader)[..] else { panic!("three nodes") };
    group.stop(behind).await;
    group.node(leader).write(insert("paid")).await;
    for id in [leader, other] {
        group.stop(id).await;
    }
    (1..=3).for_each(|id| tear_tail(&group.dir(id)));
    group.resume(&[1, 2, 3]).await;
    for id in 1..=3 {
        group.assert_has(id, "paid").await;
        group.wait_for_repair(id).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn majority_that_lost_its_logs_does_not_revive_a_deposed_leader() {
    let mut group = RaftGroup::with_document(3).await;
    let before = group.leader().await;
    let deposed = before.leader.unwrap();
    group.isolate(deposed);
    let elected = group.leader_after(before.term).await.leader.unwrap();
    group.node(elected).write(insert("paid")).await;
    let lost = group.others(deposed);
    for &id in &lost {
        group.stop(id).await;
        fs::remove_file(wal(&group.dir(id))).unwrap();
    }
    group.net.heal();
    let starts: Vec<_> = lost.iter().map(|id| group.begin_start(*id)).collect();
    for &id in &lost {
        group.wait_for_step(id, "a majority of the voters lost their logs").await;
        assert!(group.dir(id).join("quarantine/1-log").exists(), "nothing is deleted");
    }
    assert!(group.node(deposed).read(Duration::from_secs(1)).await.is_err());
    for start in starts {
        start.abort();
        assert!(start.await.is_err(), "the node was still waiting");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sole_voter_reports_damage_and_keeps_its_only_state() {
    let mut group = RaftGroup::with_document(1).await;
    group.purge_log(1).await;
    damage_document_table(&group.dir(1));
    group.node(1).handle.start_scrub(1).await.unwrap();
    let integrity = group.node(1).node.storage.integrity.clone();
    until("the damage is found", || integrity.record().verify_at_start.then_some(())).await;
    assert_eq!(group.node(1).fence.reason(), None);
    group.restart(1, |_| {}).await;
    assert!(!group.node(1).node.storage.integrity.status().damage.is_empty());
    assert!(!group.dir(1).join("quarantine").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_rebuilds_its_state_after_reclaiming_space() {
    use aerodb_proto::command::Op;

    let mut group = RaftGroup::with_document(1).await;
    let fields = format!(r#"{{"body":"{}"}}"#, "x".repeat(500_000));
    for number in 0..24 {
        group.node(1).write(super::insert_fields(&number.to_string(), &fields)).await;
    }
    group.purge_log(1).await;
    let dir = group.dir(1);
    let mut large = files(&dir.join("snapshots"), "sst");
    large.retain(|table| table.metadata().unwrap().len() > 10_000_000);
    assert_eq!(large.len(), 1);

    let dropping = aerodb_proto::DropCollection { name: "notes".to_owned() };
    group.node(1).write(Op::DropCollection(dropping)).await;
    group.node(1).write(create()).await;
    group.node(1).write(insert("second")).await;
    until("the snapshot to release the table", || (!large[0].exists()).then_some(())).await;

    group.stop(1).await;
    fs::write(dir.join("state/CURRENT"), "g-9").unwrap();
    group.resume(&[1]).await;
    group.assert_has(1, "second").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_drops_a_torn_tail_and_keeps_a_copy() {
    let mut group = RaftGroup::with_document(1).await;
    group.stop(1).await;
    tear_tail(&group.dir(1));
    group.resume(&[1]).await;
    group.assert_has(1, "first").await;
    let copies = files(&group.dir(1).join("quarantine"), "log");
    assert!(fs::read(&copies[0]).unwrap().ends_with(b"torn"));
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_discards_nothing_that_it_cannot_rebuild() {
    let mut group = RaftGroup::with_document(1).await;
    group.stop(1).await;
    let dir = group.dir(1);
    change(&wal(&dir), |bytes| bytes[10] ^= 1);
    let before = fs::read(wal(&dir)).unwrap();
    let Err(refused) = group.begin_start(1).await else { panic!("the node started") };
    assert!(refused.to_string().contains("no replica has a copy"), "{refused}");
    assert_eq!(fs::read(wal(&dir)).unwrap(), before);
    assert!(!dir.join("quarantine").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn repairs_are_limited_in_rate() {
    let mut group = RaftGroup::with_document(3).await;
    group.options_mut(1).repairs_per_hour_max = 1;
    let pointer = group.dir(1).join("state/CURRENT");
    group.stop(1).await;
    fs::write(&pointer, "g-9").unwrap();
    group.resume(&[1]).await;
    group.assert_has(1, "first").await;

    group.stop(1).await;
    fs::write(&pointer, "g-9").unwrap();
    let waiting = group.begin_start(1);
    group.wait_for_step(1, "repair is suspended").await;
    waiting.abort();
    assert!(waiting.await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduled_scrubs_end_with_equal_digests() {
    let often = |options: &mut Options| options.scrub_interval = Duration::from_millis(300);
    let group = RaftGroup::start(3, often).await;
    let statuses = || (1..=3).map(|id| group.node(id).node.storage.integrity.status());
    let compared = until("all nodes have a digest at one index", || {
        let all: Vec<_> = statuses().collect();
        let is_done = |it: &aerodb_proto::IntegrityStatus| {
            it.scrubs > 0 && !it.digest.is_empty() && it.digest_index == all[0].digest_index
        };
        all.iter().all(is_done).then_some(all)
    })
    .await;
    for status in &compared {
        assert_eq!((&status.digest, status.damage.as_str()), (&compared[0].digest, ""));
        assert!(status.last_scrub_bytes > 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn founder_knows_its_cluster_before_the_first_election() {
    let slow = |options: &mut Options| {
        (options.election_min, options.election_max) = (PATIENCE * 10, PATIENCE * 20);
    };
    let (dir, net) = (TempDir::new().unwrap(), std::sync::Arc::default());
    let peers: std::collections::BTreeMap<u64, String> =
        (1..=2).map(|id| (id, format!("node-{id}:1"))).collect();
    let founders = peers.iter().map(|(id, address)| {
        let mut options = Options {
            peer_addr: address.clone(),
            listen_peer: address.clone(),
            peers: peers.clone(),
            ..Options::new(*id, dir.path().join(id.to_string()))
        };
        slow(&mut options);
        super::group::GroupMember::start(options, std::sync::Arc::clone(&net))
    });
    for founder in futures::future::join_all(founders).await {
        let stored =
            crate::storage::log::read_node_record(&*founder.node.storage.log_db).unwrap().unwrap();
        assert_eq!(stored.cluster_id, "07".repeat(16));
        founder.end().await;
    }
}
