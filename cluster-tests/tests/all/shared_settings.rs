//! Nodes and backups report settings that do not match the cluster's.
//!
//! `check` runs the CLI, and expects an exit code and some strings in its output.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, NodeId, Options};
use serde_json::json;

use crate::backups::check;

const SOON: Duration = Duration::from_secs(30);
const KEY: &str = "Zr8Kq3Vx6Jm1Wt9Hb4Yc7Fn2Gd5Lp0Ts";
const STATUS: [&str; 3] = ["cluster", "status", "--check"];

async fn start_with_secret(nodes: usize) -> Result<Cluster> {
    let env = vec![("AERODB_VAULT_KEY".to_owned(), KEY.to_owned())];
    let cluster = Cluster::start(nodes, Options { env, ..Options::unproxied() }).await?;
    cluster.define_sql("select 1").await?;
    let client = cluster.client(1);
    let store = || client.query_rows("select vault.create_secret('sesame')");
    cluster.wait_until(SOON, "a stored secret", store).await?;
    Ok(cluster)
}

/// Writes `key` to a file, and returns the flag that names it.
fn write_key_file(cluster: &Cluster, key: &str) -> Result<String> {
    let path = cluster.folder().join(format!("key-{}", &key[..1]));
    std::fs::write(&path, key)?;
    Ok(format!("--vault-key-file={}", path.display()))
}

/// Waits until the topology and the node's metric both report exactly `names`.
async fn wait_for_mismatches(cluster: &Cluster, id: NodeId, names: &[&str]) -> Result<()> {
    let is_reported = || async {
        let node = &cluster.status(1).await?["nodes"][id as usize - 1];
        ensure!(node["mismatched_settings"] == json!(names), "{node}");
        let metrics = cluster.client(id).get("/metrics").await?.body;
        let line = format!("\naerodb_mismatched_settings {}\n", names.len());
        ensure!(metrics.as_str().unwrap_or_default().contains(&line));
        Ok(())
    };
    cluster.wait_until(SOON, "mismatched settings", is_reported).await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_a_wrong_vault_key_are_reported_and_lead_only_as_a_last_resort() -> Result<()> {
    let cluster = start_with_secret(3).await?;
    let wrong_key = write_key_file(&cluster, &"x".repeat(32))?;
    // Nodes may differ in `query_ms_max`, so only the other limit is reported.
    cluster.node(3).add_args(&["--limit=document_bytes_max=65536", "--limit=query_ms_max=9000"]);
    for id in [2, 3] {
        cluster.node(id).add_args(&[&wrong_key]);
        cluster.node(id).restart()?;
    }
    wait_for_mismatches(&cluster, 2, &["vault_key"]).await?;
    wait_for_mismatches(&cluster, 3, &["document_bytes_max", "vault_key"]).await?;
    wait_for_mismatches(&cluster, 1, &[]).await?;
    let first_leads = || async {
        let leader = cluster.leader().await.filter(|leader| leader.id == 1);
        leader.ok_or_else(|| anyhow::anyhow!("node 1 does not lead"))
    };
    let leader = cluster.wait_until(SOON, "the node with the key", first_leads).await?;
    cluster.wait_ready(SOON).await?;
    check(&cluster, &STATUS, 1, &["node 2 has mismatched settings (vault_key)"]).await;
    check(&cluster, &["cluster", "promote", "2"], 1, &["vault_key"]).await;

    cluster.node(1).kill()?;
    cluster.wait_leader_after(leader.term, SOON).await?;
    cluster.node(1).start()?;
    cluster.wait_until(SOON, "the return of the leadership", first_leads).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_and_verification_report_a_wrong_vault_key() -> Result<()> {
    let cluster = start_with_secret(1).await?;
    check(&cluster, &STATUS, 0, &[]).await;
    let right_key = write_key_file(&cluster, KEY)?;
    let wrong_key = write_key_file(&cluster, &"x".repeat(32))?;
    let file = cluster.folder().join("backup.aero").display().to_string();
    check(&cluster, &["backup", "create", &file], 0, &[]).await;
    check(&cluster, &["backup", "verify", &file], 0, &["no Vault key"]).await;
    check(&cluster, &["backup", "verify", &file, &wrong_key], 1, &["does not decrypt"]).await;
    check(&cluster, &["backup", "verify", &file, &right_key, "--output=json"], 0, &["correct"])
        .await;

    let node = cluster.node(1);
    node.kill()?;
    node.wipe()?;
    let dir = node.data_dir().display().to_string();
    check(
        &cluster,
        &["backup", "restore", &file, "--data-dir", &dir, &wrong_key],
        0,
        &["does not decrypt"],
    )
    .await;
    node.add_args(&[&wrong_key]);
    node.start()?;
    wait_for_mismatches(&cluster, 1, &["vault_key"]).await
}
