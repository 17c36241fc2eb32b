//! Files on three nodes, by supabase-js: one node is killed in between, and bytes on a disk change.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, DataFileClass, NodeId, Options};
use reqwest::Method;
use serde_json::json;
use tokio::process::Command;

use super::disk_full::TmpfsDisk;
use super::supabase::client;

const LATER: Duration = Duration::from_secs(60);
/// Uploads leave a tenth of this disk for documents, of which empty memtables count for 15 MiB.
const DISK_BYTES: u64 = 480 << 20;

/// The complete chunks of a node, with their contents.
fn content(data_dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = DataFileClass::Chunk.list_files(data_dir).unwrap();
    // Garbage collection may delete a chunk after it was listed.
    paths.iter().filter_map(|path| Some((path.clone(), fs::read(path).ok()?))).collect()
}

/// Flips a bit in every chunk of a paused node, and returns the original contents.
fn damage_chunks(data_dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let chunks = content(data_dir);
    for (path, bytes) in &chunks {
        let mut bytes = bytes.clone();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 1;
        fs::write(path, bytes)?;
    }
    Ok(chunks)
}

/// Runs a client to its end.
async fn done(client: &mut Command) {
    let output = client.stdin(Stdio::null()).output().await.unwrap();
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_survive_a_node_and_are_never_delivered_damaged() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    // Made while all nodes are up.
    let mut clients = Vec::new();
    for _ in 0..3 {
        let Some(client) = client(&cluster, "files.cjs").await else { return };
        clients.push(client);
    }
    let mut run = async |nodes: &[NodeId], what: &str| {
        let nodes: Vec<_> = nodes.iter().map(|node| cluster.node(*node).url()).collect();
        done(clients.pop().unwrap().arg(what).env("NODES", nodes.join(","))).await;
    };
    run(&[1, 2, 3], "write").await;

    // Every chunk on the disk of node 1 gets another byte; no client may see one.
    let data_dir = cluster.node(1).data_dir();
    let damaged = cluster.run_while_paused([1], || damage_chunks(data_dir)).unwrap();
    assert!(damaged.len() >= 3, "{damaged:?}");
    cluster.node(3).kill().unwrap();
    run(&[1, 2], "read").await;
    let is_whole =
        |(path, bytes): &&(PathBuf, Vec<u8>)| fs::read(path).is_ok_and(|now| now == *bytes);
    let repaired =
        damaged.iter().filter(|(_, bytes)| bytes.len() > 1 << 20).filter(is_whole).count();
    assert_eq!(repaired, 3, "the parts that were read are repaired");

    // A node that was away, and has lost its folder, gets everything.
    cluster.node(3).wipe().unwrap();
    cluster.node(3).start().unwrap();
    let long = |id| {
        content(cluster.node(id).data_dir())
            .into_iter()
            .filter(|(_, bytes)| bytes.len() > 1 << 20)
            .count()
    };
    let complete = || async {
        ensure!(long(3) == long(2), "node 3 has {} long parts, node 2 has {}", long(3), long(2));
        Ok(())
    };
    cluster.wait_until(LATER, "node 3 to have all files", complete).await.unwrap();
    cluster.node(1).kill().unwrap();
    cluster.wait_leader(LATER).await.unwrap();
    run(&[2, 3], "read").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_leave_room_for_documents() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (node, client) = (cluster.node(1), cluster.client(1));
    node.kill().unwrap();
    node.wipe().unwrap();
    let Some(_disk) = TmpfsDisk::mount(node.data_dir(), DISK_BYTES) else { return };
    node.start().unwrap();
    cluster.wait_ready(LATER).await.unwrap();
    // A node needs a moment until it knows that all run this version.
    let make = || async { client.post("/storage/v1/bucket", &json!({ "id": "full" })).await?.ok() };
    cluster.wait_until(LATER, "a bucket", make).await.unwrap();
    client.post("/admin/collections", &json!({ "name": "notes" })).await.unwrap().ok().unwrap();
    // Equal chunks of a file would be stored once.
    let content = [vec![b'a'; 4 << 20], vec![b'b'; 4 << 20]].concat();
    let mut stored = 0;
    let refused = loop {
        let path = format!("/storage/v1/object/full/{stored}");
        let upload =
            client.request(Method::POST, &path).bytes("application/octet-stream", content.clone());
        let answer = upload.send().await.unwrap();
        if answer.status != 200 {
            break answer;
        }
        stored += 1;
        assert!(stored < 40, "the disk never fills");
    };
    assert_eq!(
        (refused.status.as_u16(), refused.code()),
        (507, Some("storage_full")),
        "{refused:?}"
    );
    assert!(stored > 5, "{stored}");
    let text = "x".repeat(100_000);
    for n in 0..20 {
        client
            .put(&format!("/api/notes/{n}"), &json!({ "text": text }))
            .await
            .unwrap()
            .ok()
            .unwrap();
    }
    let whole = client.get("/storage/v1/object/full/0").await.unwrap().ok().unwrap();
    assert_eq!(whole.body.as_str().map(str::len), Some(8 << 20));
    cluster.check_alive().unwrap();
}
