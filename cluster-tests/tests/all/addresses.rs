//! Nodes restart with their data at new peer addresses.
//!
//! Each new address is another node of the harness, which starts on a copy of a member's directory.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{
    CERTIFICATES, Cluster, NodeId, Options, binary, make_certificates, wait_until,
};
use serde_json::json;

use crate::backups::check;

const SOON: Duration = Duration::from_secs(40);

async fn start_cluster(nodes: usize, options: Options) -> Result<Cluster> {
    let cluster = Cluster::start(nodes, options).await?;
    cluster.define_sql("create table notes (id int primary key)").await?;
    Ok(cluster)
}

/// Inserts a row through `host`, and expects `rows` in total.
async fn insert_row(cluster: &Cluster, host: NodeId, rows: u64) -> Result<()> {
    let client = cluster.client(host);
    let insert = format!("insert into notes values ({rows}) on conflict do nothing");
    wait_until(SOON, "a write", || client.query_rows(&insert)).await?;
    let found =
        wait_until(SOON, "a read", || client.query_rows("select count(*) from notes")).await?;
    ensure!(found == json!([[rows]]), "{found}");
    Ok(())
}

/// Stops `from`, and adds the host `to` with a copy of its data directory.
fn copy_node(cluster: &mut Cluster, from: NodeId, to: NodeId, flags: &[&str]) -> Result<()> {
    cluster.node(from).kill()?;
    cluster.add(to, flags)?;
    let paths = [cluster.node(from).data_dir(), cluster.node(to).data_dir()];
    ensure!(Command::new("cp").arg("-aT").args(paths).status()?.success());
    Ok(())
}

async fn wait_ready(cluster: &Cluster, host: NodeId) -> Result<()> {
    let is_ready = || async { cluster.client(host).get("/health/ready").await?.ok().map(drop) };
    wait_until(SOON, &format!("host {host} to be ready"), is_ready).await
}

/// Waits until both the readiness check and the log of `host` contain `reason`.
async fn wait_for_reason(cluster: &Cluster, host: NodeId, reason: &str) -> Result<()> {
    wait_until(SOON, reason, || async {
        let response = cluster.client(host).get("/health/ready").await?;
        ensure!(response.status == 503 && response.body.to_string().contains(reason), "{response}");
        ensure!(cluster.node(host).log_tail(1_000).contains(reason));
        Ok(())
    })
    .await
}

/// Waits until `host` exits because its membership has moved to another address.
async fn wait_fenced(cluster: &Cluster, host: NodeId) -> Result<()> {
    wait_until(SOON, "the former process to exit", || async {
        let code = cluster.node(host).exit_status().and_then(|status| status.code());
        let log = cluster.node(host).log_tail(20);
        ensure!(code == Some(2) && log.contains("has moved to another address"), "{code:?}: {log}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_copy_rejoins_and_fences_the_running_leader() -> Result<()> {
    let mut cluster = start_cluster(3, Options::unproxied()).await?;
    copy_node(&mut cluster, 2, 4, &[])?;
    copy_node(&mut cluster, 2, 5, &[])?;
    cluster.node(2).start()?;
    let promote =
        || async { cluster.client(2).post("/cluster/nodes/2/promote", &json!({})).await?.ok() };
    wait_until(SOON, "node 2 to lead", promote).await?;
    insert_row(&cluster, 2, 1).await?;

    cluster.node(4).start()?;
    wait_ready(&cluster, 4).await?;
    wait_fenced(&cluster, 2).await?;
    // Neither the original nor another copy takes the membership back.
    for host in [2, 5] {
        cluster.node(host).restart()?;
        wait_fenced(&cluster, host).await?;
    }
    // The moved node is now needed for a quorum.
    cluster.node(1).kill()?;
    insert_row(&cluster, 4, 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_certificate_of_a_member_can_move_it() -> Result<()> {
    let mut cluster = start_cluster(3, Options { tls: true, ..Options::unproxied() }).await?;
    let certificates = cluster.folder().join(CERTIFICATES);
    let cert_dir = certificates.join("n2").display().to_string();
    copy_node(&mut cluster, 2, 4, &["--cert-dir", &cert_dir])?;
    let new_addr: SocketAddr = cluster.node(4).peer_addr().parse()?;
    make_certificates(&binary()?, &certificates, [format!("n2={}", new_addr.ip())])?;
    cluster.node(4).start()?;
    wait_ready(&cluster, 4).await?;
    insert_row(&cluster, 4, 1).await?;

    // Host 5 gets a certificate for another name.
    copy_node(&mut cluster, 4, 5, &[])?;
    cluster.node(5).start()?;
    wait_for_reason(&cluster, 5, "certificate is issued for n2").await
}

#[tokio::test(flavor = "multi_thread")]
async fn majority_moves_after_the_command_has_run_on_every_node() -> Result<()> {
    let mut cluster = start_cluster(3, Options::unproxied()).await?;
    // Only node 3 keeps the row, because the other two move with stale copies.
    copy_node(&mut cluster, 1, 4, &[])?;
    copy_node(&mut cluster, 2, 5, &[])?;
    cluster.node(2).start()?;
    wait_ready(&cluster, 2).await?;
    insert_row(&cluster, 2, 1).await?;
    cluster.node(2).kill()?;
    cluster.node(4).start()?;
    wait_for_reason(&cluster, 4, &cluster.node(1).peer_addr()).await?;
    wait_for_reason(&cluster, 4, "aerodb cluster readdress").await?;

    // Hosts 4 and 5 replace nodes 1 and 2. `readdress` expects an exit code and some output.
    let peers = [4, 5, 3].map(|host| cluster.node(host).peer_addr());
    let readdress = async |host: NodeId, peers: &[String], code: i32, output: &str| {
        cluster.node(host).kill()?;
        let dir = cluster.node(host).data_dir().display().to_string();
        let args = ["cluster", "readdress", "--data-dir", &dir, "--peers", &peers.join(",")];
        check(&cluster, &args, code, &[output]).await;
        anyhow::Ok(())
    };
    readdress(4, &peers[..2], 1, "node 3 is a voter").await?;
    for host in [4, 5] {
        readdress(host, &peers, 0, "node 2 moves").await?;
        cluster.node(host).start()?;
    }
    wait_for_reason(&cluster, 4, "readdress` on node 3").await?;
    readdress(3, &peers, 0, "node 1 moves").await?;
    cluster.node(3).start()?;
    wait_ready(&cluster, 4).await?;
    wait_ready(&cluster, 5).await?;
    insert_row(&cluster, 4, 2).await?;
    cluster.node(1).start()?;
    wait_fenced(&cluster, 1).await?;

    // A node that loses its disk needs the committed addresses to reach all voters.
    cluster.node(3).kill()?;
    cluster.node(3).wipe()?;
    cluster.node(3).start()?;
    wait_ready(&cluster, 3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_moves_by_itself_and_can_then_grow() -> Result<()> {
    let mut cluster = start_cluster(1, Options::unproxied()).await?;
    copy_node(&mut cluster, 1, 2, &[])?;
    cluster.node(2).start()?;
    cluster.add(3, &[])?;
    cluster.node(3).start()?;
    wait_ready(&cluster, 3).await?;
    insert_row(&cluster, 3, 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_from_before_the_cluster_grew_does_not_lead_alone() -> Result<()> {
    let mut cluster = start_cluster(1, Options::unproxied()).await?;
    cluster.add(2, &[])?;
    copy_node(&mut cluster, 1, 3, &[])?;
    cluster.node(1).start()?;
    cluster.node(2).start()?;
    wait_until(SOON, "a second voter", || async {
        ensure!(cluster.status(2).await?["quorum"]["size"] == 2);
        Ok(())
    })
    .await?;
    insert_row(&cluster, 1, 1).await?;
    cluster.node(3).start()?;
    wait_ready(&cluster, 3).await?;
    insert_row(&cluster, 3, 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_at_its_former_address_waits_for_the_grown_cluster() -> Result<()> {
    let mut cluster = start_cluster(1, Options::unproxied()).await?;
    copy_node(&mut cluster, 1, 2, &[])?;
    cluster.add(3, &[])?;
    cluster.node(1).start()?;
    cluster.node(3).start()?;
    wait_until(SOON, "a second voter", || async {
        ensure!(cluster.status(3).await?["quorum"]["size"] == 2);
        Ok(())
    })
    .await?;
    insert_row(&cluster, 1, 1).await?;

    cluster.node(1).kill()?;
    cluster.node(3).kill()?;
    let copy = cluster.node(2);
    copy.change_flag("--peer-addr", &cluster.node(1).peer_addr());
    copy.change_flag("--join", &cluster.node(3).peer_addr());
    copy.start()?;
    wait_for_reason(&cluster, 2, "may be an old copy").await?;
    cluster.node(3).start()?;
    insert_row(&cluster, 2, 2).await
}
