//! Backups on the worst day: the target is full or away while clients write, then all nodes and
//! their disks are lost.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::ensure;
use cluster_tests::{Cluster, Exposition, Options, TestAnswer, TestClient, figure, rounds};
use serde_json::json;

use crate::backup_target::whole_backup;
use crate::backups::check;
use crate::disk_full::TmpfsDisk;

const SOON: Duration = Duration::from_secs(60);
/// What may be missing after the loss of all disks.
const LOSS_MAX: Duration = Duration::from_secs(15);
const TARGET_BYTES: u64 = 64 << 20;

/// Writes numbered documents, one after the other, until it is told to stop. Returns when each was
/// acknowledged.
async fn write_numbers(clients: Vec<TestClient>, stop: Arc<AtomicBool>) -> Vec<Instant> {
    let mut acknowledged = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        let number = acknowledged.len();
        let document = json!({"n": number, "pad": "x".repeat(300)});
        let client = &clients[number % clients.len()];
        if client.put(&format!("/api/numbers/{number}"), &document).await.is_ok_and(is_written) {
            acknowledged.push(Instant::now());
        }
    }
    acknowledged
}

fn is_written(answer: TestAnswer) -> bool {
    answer.status.is_success()
}

/// Waits until the leader says that the target takes the log archive, or does not.
async fn target_is_up(cluster: &Cluster, up: bool) {
    let says = || async {
        let leader = cluster.leader().await.map(|leader| leader.id).unwrap_or(1);
        let answer = cluster.client(leader).get("/metrics").await?.ok()?;
        let metrics = Exposition::parse(answer.body.as_str().unwrap_or_default())?;
        let (is_up, behind) = (
            metrics.value("aerodb_backup_target_up")? > 0.0,
            metrics.value("aerodb_backup_archive_behind_seconds")?,
        );
        ensure!(is_up == up && (!up || behind < 12.0), "up: {is_up}, {behind} s behind");
        Ok(())
    };
    let what = if up { "a target that works" } else { "the failure of the target to be seen" };
    cluster.wait_until(2 * SOON, what, says).await.unwrap();
}

/// Takes the room of the target, or its folder, and gives it back. Writes go on meanwhile.
async fn trouble_at_the_target(cluster: &Cluster, mounted: &Path, target: &Path, is_disk: bool) {
    let client = cluster.client(1);
    if is_disk {
        let ballast = mounted.join("ballast");
        std::fs::write(&ballast, vec![1; TARGET_BYTES as usize]).unwrap_err();
        target_is_up(cluster, false).await;
        client.put("/api/numbers/full", &json!({})).await.unwrap().ok().unwrap();
        std::fs::remove_file(&ballast).unwrap();
        target_is_up(cluster, true).await;
    }
    let elsewhere = mounted.join("elsewhere");
    // An upload would recreate the directory between the two steps of each swap.
    let replace_with_file = || {
        std::fs::rename(target, &elsewhere)?;
        Ok(std::fs::write(target, "no folder")?)
    };
    cluster.run_while_paused(cluster.ids(), replace_with_file).unwrap();
    target_is_up(cluster, false).await;
    client.put("/api/numbers/away", &json!({})).await.unwrap().ok().unwrap();
    let restore_directory = || {
        std::fs::remove_file(target)?;
        Ok(std::fs::rename(&elsewhere, target)?)
    };
    cluster.run_while_paused(cluster.ids(), restore_directory).unwrap();
    target_is_up(cluster, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_disks_cost_the_last_seconds_only() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<_> = cluster.ids().map(|id| cluster.client(id)).collect();
    let numbers = json!({"name": "numbers"});
    clients[0].post("/admin/collections", &numbers).await.unwrap().ok().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let mounted = folder.path().join("disk");
    let disk = TmpfsDisk::mount(&mounted, TARGET_BYTES);
    let target = mounted.join("target");
    std::fs::create_dir_all(&target).unwrap();
    let to = target.to_str().unwrap();
    let schedule = ["backup", "schedule", "--to", to, "--cron", "0 0 1 1 *"];
    check(&cluster, &schedule, 0, &[to]).await;
    whole_backup(&cluster, 1, "").await;
    let stop = Arc::new(AtomicBool::new(false));
    let writer = tokio::spawn(write_numbers(clients.clone(), stop.clone()));
    for _ in 0..rounds(1, 10) {
        trouble_at_the_target(&cluster, &mounted, &target, disk.is_some()).await;
    }

    // Everything is lost at once, in the middle of writes.
    for node in cluster.nodes() {
        node.kill().unwrap();
    }
    let lost_at = Instant::now();
    stop.store(true, Ordering::Relaxed);
    let acknowledged = writer.await.unwrap();
    for node in cluster.nodes() {
        node.wipe().unwrap();
    }
    let node = cluster.node(1);
    let data = node.data_dir().to_str().unwrap();
    let restore = ["backup", "restore", "--from", to, "--data-dir", data];
    check(&cluster, &restore, 0, &["a new single-node cluster"]).await;
    node.start().unwrap();
    let is_there = |number: usize| {
        let client = &clients[0];
        async move { client.get(&format!("/api/numbers/{number}")).await }
    };
    let answers = || async { is_there(0).await?.ok() };
    cluster.wait_until(SOON, "the restored node", answers).await.unwrap();
    for document in ["full", "away"].into_iter().skip(usize::from(disk.is_none())) {
        clients[0].get(&format!("/api/numbers/{document}")).await.unwrap().ok().unwrap();
    }
    // They were written one after the other: the restored ones are all up to some number.
    let (mut there, mut missing) = (0, acknowledged.len());
    while there + 1 < missing {
        let middle = usize::midpoint(there, missing);
        match is_there(middle).await.unwrap().status.as_u16() {
            200 => there = middle,
            404 => missing = middle,
            status => panic!("{status} for {middle}"),
        }
    }
    let lost = acknowledged.get(missing).map_or(Duration::ZERO, |at| lost_at - *at);
    let lost_seconds = lost.as_secs_f64();
    figure("lost_disks", json!({"written": acknowledged.len(), "lost_seconds": lost_seconds}));
    assert!(lost <= LOSS_MAX, "the last {lost:?} are missing");
    drop(disk);
}
