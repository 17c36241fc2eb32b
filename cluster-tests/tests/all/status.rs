//! What operators see when something is wrong: `cluster status`, logs, and the backup status.

use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, NodeId, Options, SERVICE_KEY, binary};
use serde_json::json;
use tokio::process::Command;

const SOON: Duration = Duration::from_secs(30);
const LATER: Duration = Duration::from_secs(90);
/// Half of the request timeout, for which a write would otherwise wait.
const REJECTED_WITHIN: Duration = Duration::from_secs(5);
const SCHEDULE: &str = "/admin/backups/schedule";

/// Runs a command against `node`, and checks its exit code and output.
pub async fn run_command(
    cluster: &Cluster,
    node: NodeId,
    args: &str,
    code: i32,
    expected: &[&str],
) -> Result<()> {
    let mut command = Command::new(binary()?);
    command.args(args.split(' ')).stdin(Stdio::null()).kill_on_drop(true);
    command.env("AERODB_URL", cluster.node(node).url()).env("AERODB_SERVICE_KEY", SERVICE_KEY);
    let output = command.output().await?;
    let text = String::from_utf8([output.stdout, output.stderr].concat())?;
    ensure!(output.status.code() == Some(code), "{args}: {}: {text}", output.status);
    ensure!(expected.iter().all(|part| text.contains(part)), "{args}: {expected:?} in {text}");
    Ok(())
}

/// Waits until `cluster status --check` has this exit code and output.
pub async fn wait_for_status(cluster: &Cluster, node: NodeId, code: i32, expected: &[&str]) {
    let check = || run_command(cluster, node, "cluster status --check", code, expected);
    cluster.wait_until(SOON, "the expected status", check).await.unwrap();
}

fn read_warnings(cluster: &Cluster, node: NodeId) -> Vec<String> {
    let log = std::fs::read_to_string(cluster.node(node).log_path()).unwrap();
    let is_warning = |line: &&str| line.contains("\"WARN\"") || line.contains("\"ERROR\"");
    log.lines().filter(is_warning).map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_and_writes_follow_the_loss_of_nodes() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let (first, second) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let client = cluster.client(leader);
    client.post("/admin/collections", &json!({"name": "c"})).await.unwrap().ok().unwrap();
    wait_for_status(&cluster, leader, 0, &["quorum ok (3 of 3 healthy)"]).await;

    let warnings_before = read_warnings(&cluster, leader).len();
    cluster.node(first).kill().unwrap();
    client.post("/api/c", &json!({"n": 1})).await.unwrap().ok().unwrap();
    wait_for_status(&cluster, leader, 1, &["quorum ok (2 of 3 healthy, 1 unreachable)"]).await;
    // Long enough for dozens of failed heartbeats, and for two checks of the peers.
    let has_been_silent = || async {
        let node = client.get(&format!("/cluster/nodes/{first}")).await?.ok()?.body;
        ensure!(node["last_contact_ms"].as_u64() > Some(13_000), "{node}");
        Ok(())
    };
    cluster.wait_until(SOON, "the follower to be silent", has_been_silent).await.unwrap();
    let mut warnings = read_warnings(&cluster, leader).split_off(warnings_before);
    warnings.retain(|line| line.contains("openraft") || line.contains("peer_unreachable"));
    let expected = format!("node {first} is unreachable");
    assert!(matches!(&warnings[..], [only] if only.contains(&expected)), "{warnings:#?}");

    cluster.node(second).kill().unwrap();
    let lost = ["no leader", "QUORUM LOST (1 of 3 healthy, 2 unreachable)"];
    wait_for_status(&cluster, leader, 3, &lost).await;
    run_command(&cluster, leader, "cluster status", 0, &lost).await.unwrap();
    let started = Instant::now();
    let rejected = client.put("/api/c/rejected", &json!({"n": 2})).await.unwrap();
    assert_eq!((rejected.status.as_u16(), rejected.code()), (503, Some("quorum_lost")));
    assert!(rejected.header("retry-after").is_some() && started.elapsed() < REJECTED_WITHIN);

    // A node without data waits for the member that is still down, and cannot vote.
    cluster.node(first).wipe().unwrap();
    cluster.node(first).start().unwrap();
    let recovering = ["QUORUM LOST (1 of 3 healthy, 1 recovering, 1 unreachable)"];
    wait_for_status(&cluster, leader, 3, &recovering).await;
    let rejected = client.put("/api/c/rejected", &json!({"n": 2})).await.unwrap();
    assert_eq!(rejected.code(), Some("quorum_lost"), "{rejected}");

    cluster.node(second).start().unwrap();
    wait_for_status(&cluster, leader, 0, &["quorum ok (3 of 3 healthy)"]).await;
    assert_eq!(client.get("/api/c/rejected").await.unwrap().status, 404);
    client.post("/api/c", &json!({"n": 3})).await.unwrap().ok().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_status_follows_the_contents_of_the_target() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (client, target) = (cluster.client(1), cluster.folder().join("target"));
    let schedule = json!({"target": {"type": "folder", "path": target}});
    let wait_for_backup = async || {
        let is_available = || async {
            let status = client.get(SCHEDULE).await?.ok()?.body;
            let is_done = status["backups"][0]["state"] == "done";
            ensure!(status["recovery"] == "available" && is_done, "{status}");
            Ok(())
        };
        cluster.wait_until(LATER, "a backup", is_available).await.unwrap();
    };
    let created = client.put(SCHEDULE, &schedule).await.unwrap().ok().unwrap().body;
    assert_eq!(created["recovery"], "no_backup", "{created}");
    wait_for_backup().await;

    let empty_target = || Ok(std::fs::remove_dir_all(target.join("aerodb-backups"))?);
    cluster.run_while_paused([1], empty_target).unwrap();
    let status = client.get(SCHEDULE).await.unwrap().ok().unwrap().body;
    assert_eq!(status["recovery"], "missing", "{status}");
    // The log archiver may already have noticed the loss and queued another backup.
    let oldest = status["backups"].as_array().unwrap().last().unwrap();
    assert_eq!(oldest["is_missing"], true, "{status}");
    assert!(status["archived_until"].is_null(), "{status}");
    run_command(&cluster, 1, "backup schedule", 0, &["restores   nothing"]).await.unwrap();

    // The remedy that the command suggests.
    client.put(SCHEDULE, &schedule).await.unwrap().ok().unwrap();
    run_command(&cluster, 1, "backup now", 0, &[]).await.unwrap();
    wait_for_backup().await;
}
