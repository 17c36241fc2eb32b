//! On-demand and scheduled scrubs of file chunks, as an operator sees them.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, DataFileClass, FileDamage, NodeId, Options};
use reqwest::Method;
use serde_json::json;

use crate::status::{run_command, wait_for_status};

const LATER: Duration = Duration::from_secs(90);
const FILE_BYTES: usize = 1 << 20;

/// Starts a cluster with these limits, and uploads files of one chunk each.
async fn start_with_files(limits: &str, files: u8) -> Cluster {
    let args = vec!["--limit".to_owned(), limits.to_owned()];
    let options = Options { proxy: false, args, ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    let client = cluster.client(1);
    let create = || async { client.post("/storage/v1/bucket", &json!({"id": "b"})).await?.ok() };
    cluster.wait_until(LATER, "a bucket", create).await.unwrap();
    for number in 0..files {
        let upload = client.request(Method::POST, &format!("/storage/v1/object/b/{number}"));
        let upload = upload.bytes("application/octet-stream", vec![number; FILE_BYTES]);
        upload.send().await.unwrap().ok().unwrap();
    }
    let is_replicated = || async {
        ensure!(cluster.ids().all(|id| list_chunks(&cluster, id).len() == usize::from(files)));
        Ok(())
    };
    cluster.wait_until(LATER, "all nodes to have the chunks", is_replicated).await.unwrap();
    cluster.wait_converged(LATER).await.unwrap();
    cluster
}

fn list_chunks(cluster: &Cluster, node: NodeId) -> Vec<PathBuf> {
    DataFileClass::Chunk.list_files(cluster.node(node).data_dir()).unwrap()
}

fn read_chunks(cluster: &Cluster, node: NodeId) -> Vec<Vec<u8>> {
    list_chunks(cluster, node).iter().map(|path| fs::read(path).unwrap()).collect()
}

/// Flips one bit of the node's first chunk. A second call restores it.
fn flip_bit(cluster: &Cluster, node: NodeId) {
    let path = &list_chunks(cluster, node)[0];
    // Rewriting the file would truncate it first, and the node replaces chunks of the wrong size.
    FileDamage::Flip { bit: FILE_BYTES as u64 / 2 * 8 }.apply(path).unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scrub_repairs_chunks_and_reports_those_without_an_intact_copy() {
    let cluster = start_with_files(&format!("scrub_bytes_per_second={FILE_BYTES}"), 4).await;
    let intact = read_chunks(&cluster, 2);
    wait_for_status(&cluster, 1, 0, &["LAST SCRUB"]).await;
    run_command(&cluster, 1, "cluster scrub 9", 1, &["node 9"]).await.unwrap();

    flip_bit(&cluster, 2);
    let chunks = list_chunks(&cluster, 2);
    fs::write(&chunks[1], b"truncated").unwrap();
    fs::remove_file(&chunks[2]).unwrap();
    run_command(&cluster, 1, "cluster scrub 2 --wait", 0, &["node 2: verified"]).await.unwrap();
    assert!(read_chunks(&cluster, 2) == intact);
    let node = cluster.client(1).get("/cluster/nodes/2").await.unwrap().ok().unwrap().body;
    let reported = |field: &str| node["integrity"][field].as_u64().unwrap();
    // At least two full chunks were read, at one per second.
    assert!(reported("last_scrub_bytes") >= 2 * FILE_BYTES as u64, "{node}");
    assert!(reported("last_scrub_duration_ms") >= 1_800, "{node}");

    cluster.ids().for_each(|id| flip_bit(&cluster, id));
    let damaged = ["node 2 has corrupted data"];
    run_command(&cluster, 1, "cluster scrub 2 --wait", 1, &damaged).await.unwrap();
    wait_for_status(&cluster, 1, 1, &damaged).await;
    let has_alert_metric = || async {
        let metrics = cluster.client(2).get("/metrics").await?.ok()?.body;
        ensure!(metrics.as_str().unwrap_or_default().contains("\naerodb_storage_damaged 1\n"));
        Ok(())
    };
    cluster.wait_until(LATER, "the damage to be exported", has_alert_metric).await.unwrap();

    flip_bit(&cluster, 3);
    let verified = ["node 1: verified", "node 2: verified", "node 3: verified"];
    run_command(&cluster, 1, "cluster scrub --wait", 0, &verified).await.unwrap();
    assert!(cluster.ids().all(|id| read_chunks(&cluster, id) == intact));
    wait_for_status(&cluster, 1, 0, &[]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scheduled_scrub_repairs_a_chunk_without_an_operator() {
    let cluster = start_with_files("scrub_interval_seconds=3", 1).await;
    let intact = read_chunks(&cluster, 3);
    flip_bit(&cluster, 3);
    let is_repaired = || async {
        ensure!(read_chunks(&cluster, 3) == intact);
        Ok(())
    };
    cluster.wait_until(LATER, "the chunk to be repaired", is_repaired).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backup_fails_instead_of_copying_a_corrupted_chunk() {
    let cluster = start_with_files("scrub_interval_seconds=86400", 1).await;
    let file = cluster.folder().join("backup.aerodb");
    let command = format!("backup create {}", file.display());
    cluster.ids().for_each(|id| flip_bit(&cluster, id));
    run_command(&cluster, 1, &command, 1, &["is corrupted"]).await.unwrap();
    assert!(!file.exists());
    cluster.ids().for_each(|id| flip_bit(&cluster, id));
    run_command(&cluster, 1, &command, 0, &[]).await.unwrap();
}
