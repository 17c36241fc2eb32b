//! Health checks and membership commands report the true state of the cluster.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, binary, skip_test};
use serde_json::json;

use crate::disk_full::TmpfsDisk;
use crate::status::{run_command, wait_for_status};

const SOON: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn node_of_another_cluster_does_not_count_as_a_member() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    // Recovering node 3 by itself turns it into a separate, single-node cluster.
    cluster.node(3).kill()?;
    let dir = cluster.node(3).data_dir().display();
    run_command(&cluster, 1, &format!("cluster recover --yes --data-dir {dir}"), 0, &[]).await?;
    cluster.node(3).start()?;
    cluster.wait_ready(SOON).await?;
    wait_for_status(&cluster, 1, 1, &["2 of 3 healthy", "belongs to another cluster"]).await;

    // Node 1 must not report itself as ready or up to date because node 3 has a quorum of its own.
    cluster.node(2).kill()?;
    wait_for_status(&cluster, 1, 3, &["no leader", "QUORUM LOST"]).await;
    cluster.client(1).get("/health/ready").await?.expect_status(503)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_commands_do_not_take_effect_later() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    cluster.promote(1, SOON).await?;
    cluster.node(2).pause()?;
    cluster.client(1).post("/cluster/nodes/2/drain", &json!({})).await?.expect_status(503)?;
    cluster.node(3).pause()?;
    wait_for_status(&cluster, 1, 3, &["no leader", "QUORUM LOST"]).await;
    let remove = "cluster remove 3 --request-timeout 1s --timeout 10s";
    run_command(&cluster, 1, remove, 3, &["node 3 was not removed", "no quorum"]).await?;

    cluster.node(2).resume()?;
    cluster.node(3).resume()?;
    wait_for_status(&cluster, 1, 0, &["3 of 3 healthy"]).await;
    cluster.wait_ready(SOON).await?;

    // A frozen node can still carry out a request that it has received.
    cluster.node(1).pause()?;
    let remove = "cluster remove 3 --request-timeout 1s --timeout 1s";
    run_command(&cluster, 1, remove, 1, &["may still be removed", "aerodb cluster status"]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn read_replica_becomes_a_voter_and_then_the_leader() -> Result<()> {
    let mut cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.add(2, &["--learner"])?;
    cluster.node(2).start()?;
    cluster.wait_ready(SOON).await?;
    run_command(&cluster, 1, "cluster promote 2", 1, &["aerodb cluster make-voter 2"]).await?;
    run_command(&cluster, 1, "cluster make-voter 7", 1, &["not a member"]).await?;
    cluster.node(2).kill()?;
    run_command(&cluster, 1, "cluster make-voter 2", 1, &["not responding"]).await?;
    cluster.node(2).start()?;
    cluster.wait_ready(SOON).await?;
    for node in [2, 1] {
        run_command(&cluster, node, "cluster make-voter 2", 0, &["was made a voter"]).await?;
    }
    // The node keeps its vote although it still has `--learner`.
    cluster.node(2).restart()?;
    cluster.promote(2, SOON).await
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_on_a_full_disk() -> Result<()> {
    const DISK_BYTES: u64 = 200 << 20;
    const LEFT_BYTES: u64 = 10 << 20;
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let node = cluster.node(1);
    node.kill()?;
    let Some(_disk) = TmpfsDisk::mount(node.data_dir(), DISK_BYTES) else { return Ok(()) };
    node.start()?;
    wait_for_status(&cluster, 1, 0, &[]).await;
    cluster.run_while_paused([1], || {
        let mut ballast = fs::File::create(node.data_dir().join("ballast"))?;
        ensure!(std::io::copy(&mut std::io::repeat(1), &mut ballast).is_err());
        Ok(ballast.set_len(ballast.metadata()?.len() - LEFT_BYTES)?)
    })?;
    wait_for_status(&cluster, 1, 1, &["the disk of node 1 is full"]).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn check_fails_on_a_wrong_clock() -> Result<()> {
    let library =
        format!("/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1", std::env::consts::ARCH);
    if !Path::new(&library).exists() {
        skip_test("libfaketime is not installed");
        return Ok(());
    }
    // Only three nodes have a majority that can tell which clock is wrong.
    for (nodes, clock) in [(1, "cluster's clock"), (2, "clock of node 2"), (3, "clock of node 3")] {
        let cluster = Cluster::start(nodes, Options::unproxied()).await?;
        let wrapper = cluster.folder().join("skewed");
        let variables =
            format!("LD_PRELOAD={library} FAKETIME=+50h FAKETIME_DONT_FAKE_MONOTONIC=1");
        let script = format!("#!/bin/sh\nexec env {variables} '{}' \"$@\"\n", binary()?.display());
        fs::write(&wrapper, script)?;
        fs::set_permissions(&wrapper, Permissions::from_mode(0o755))?;
        let skewed = &cluster.nodes()[nodes - 1];
        skewed.set_binary(&wrapper);
        skewed.restart()?;
        let healthy = format!("{nodes} of {nodes} healthy");
        wait_for_status(&cluster, 1, 1, &[&healthy, &format!("{clock} is 2 days ahead")]).await;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn topology_says_whether_a_node_has_a_vault_key() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    ensure!(cluster.status(1).await?["nodes"][0]["has_vault_key"] == false);
    fs::write(cluster.node(1).data_dir().join("vault-key"), "k".repeat(64))?;
    cluster.node(1).restart()?;
    cluster.wait_ready(SOON).await?;
    ensure!(cluster.status(1).await?["nodes"][0]["has_vault_key"] == true);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_can_be_promoted_as_soon_as_it_is_ready() -> Result<()> {
    let cluster = Cluster::start(3, Options::unproxied()).await?;
    let leader = cluster.client(1);
    let replica = cluster.client(2);
    let body = json!({});
    // The leader's periodic poll can hide an outdated status in a single round.
    for _ in 0..3 {
        cluster.promote(1, SOON).await?;
        replica.post("/cluster/nodes/2/pause", &body).await?.expect_status(202)?;
        let is_seen_as_paused = || async {
            let status = leader.get("/cluster").await?.ok()?.body;
            ensure!(status["nodes"][1]["state"] == "paused", "{status}");
            Ok(())
        };
        cluster.wait_until(SOON, "the leader to see the pause", is_seen_as_paused).await?;
        replica.post("/cluster/nodes/2/resume", &body).await?.expect_status(202)?;
        cluster.wait_ready(SOON).await?;
        leader.post("/cluster/nodes/2/promote", &body).await?.expect_status(200)?;
    }
    Ok(())
}
