//! What a data folder knows: a node that starts on it needs neither its number nor a list of
//! members, and takes part in no other cluster.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, SERVICE_KEY, TestClient, TestNode, binary, wait_until};
use serde_json::{Value, json};

use crate::tls::SeparateServer;

const SOON: Duration = Duration::from_secs(30);

/// Starts a server at the addresses of `node`, which does not run.
fn start_at(node: &TestNode, args: &[(&str, String)], log: &Path) -> SeparateServer {
    let http = node.url().trim_start_matches("http://").to_owned();
    let addresses = [("--http-addr", http), ("--peer-addr", node.peer_addr())];
    SeparateServer::start(&[args, &addresses].concat(), log)
}

async fn read_note(client: &TestClient) -> Result<Value> {
    Ok(client.get("/api/notes/a").await?.ok()?.body["n"].clone())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn joined_node_starts_again_without_a_list_and_in_no_other_cluster() {
    let mut cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    client.put("/api/notes/a", &json!({"n": 1})).await.unwrap().ok().unwrap();
    cluster.add(2, &[]).unwrap();
    cluster.node(2).start().unwrap();
    let voters = || async {
        let nodes = cluster.status(1).await?["nodes"].clone();
        let nodes = nodes.as_array().into_iter().flatten();
        let voters = nodes.filter(|node| node["role"] != "learner").count();
        ensure!(voters == 2, "{voters} voters");
        Ok(())
    };
    cluster.wait_until(SOON, "the second node to vote", voters).await.unwrap();
    cluster.node(2).kill().unwrap();

    let (node, log) = (cluster.node(2), cluster.folder().join("again.log"));
    let data = ("--data-dir", node.data_dir().display().to_string());
    // The list may name the node itself: one fits all nodes.
    let list = format!("{},{}", cluster.node(1).peer_addr(), node.peer_addr());
    for args in [&[data.clone()][..], &[data.clone(), ("--join", list)]] {
        let again = start_at(node, args, &log);
        cluster.wait_until(SOON, "both to be there", || read_note(&client)).await.unwrap();
        let client = cluster.client(2);
        let there = || read_note(&client);
        let read = wait_until(SOON, "the node to serve again", there).await;
        assert_eq!(read.unwrap(), 1, "{}", std::fs::read_to_string(&log).unwrap());
        drop(again);
    }

    let other = Cluster::start(1, Options::unproxied()).await.unwrap();
    let id = async |cluster: &Cluster| {
        cluster.status(1).await.unwrap()["cluster_id"].as_str().unwrap().to_owned()
    };
    let mut lost = start_at(node, &[data, ("--join", other.node(1).peer_addr())], &log);
    let ended =
        wait_until(SOON, "the node to be refused", || std::future::ready(lost.exit_code())).await;
    let said = std::fs::read_to_string(&log).unwrap();
    assert_eq!(ended.unwrap(), 2, "{said}");
    // The first one has no majority now, and answers all the same.
    for id in [id(&cluster).await, id(&other).await] {
        assert!(said.contains(&id), "{id} is missing in: {said}");
    }
}

/// The commands that `aerodb cluster recover` and `aerodb backup restore` print.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn printed_commands_start_a_recovered_and_a_restored_node() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await.unwrap().ok().unwrap();
    client.put("/api/notes/a", &json!({"n": 1})).await.unwrap().ok().unwrap();
    cluster.wait_converged(SOON).await.unwrap();
    let path = |name: &str| cluster.folder().join(name).display().to_string();
    let aerodb = |args: &[&str]| {
        let mut command = Command::new(binary().unwrap());
        command.args(args).env("AERODB_URL", cluster.node(1).url());
        let output = command.env("AERODB_TOKEN", SERVICE_KEY).output().unwrap();
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    aerodb(&["backup", "create", &path("backup.aero")]);
    for node in cluster.nodes() {
        node.kill().unwrap();
    }
    let node = cluster.node(3);
    let survivor = node.data_dir().display().to_string();
    let recovered = aerodb(&["cluster", "recover", "--data-dir", &survivor, "--yes"]);
    let restored =
        aerodb(&["backup", "restore", &path("backup.aero"), "--data-dir", &path("restored")]);

    for (said, id) in [(recovered, 3), (restored, 1)] {
        let command = said.lines().find_map(|line| line.trim().strip_prefix("aerodb server "));
        let command: Vec<&str> = command.expect(&said).split_whitespace().collect();
        let args: Vec<_> = command.chunks(2).map(|flag| (flag[0], flag[1].to_owned())).collect();
        let log = cluster.folder().join("started.log");
        let running = start_at(node, &args, &log);
        let client = cluster.client(3);
        let there = || read_note(&client);
        let read = wait_until(SOON, "the node to serve alone", there).await;
        assert_eq!(read.unwrap(), 1, "{}", std::fs::read_to_string(&log).unwrap());
        let status = cluster.status(3).await.unwrap();
        let members: Vec<_> =
            status["nodes"].as_array().unwrap().iter().map(|n| &n["id"]).collect();
        assert_eq!(members, [&json!(id)], "{status}");
        drop(running);
    }

    // The number of another node is refused, and nothing advises to move the folder away.
    let wrong = [
        ("--data-dir", survivor),
        ("--node-id", "1".to_owned()),
        ("--peers", format!("1={}", node.peer_addr())),
    ];
    let log = cluster.folder().join("wrong.log");
    let mut refused = start_at(node, &wrong, &log);
    let ended =
        wait_until(SOON, "the node to be refused", || std::future::ready(refused.exit_code()));
    ended.await.unwrap();
    let said = std::fs::read_to_string(&log).unwrap();
    assert!(said.contains("--node-id 3") && !said.contains("move"), "{said}");
}

/// A second node on a folder in use would compress and remove files that the first one writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn folder_of_a_running_node_is_refused_untouched() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let node = cluster.node(1);
    let samples = || -> Result<Vec<_>> {
        let files = std::fs::read_dir(node.data_dir().join("metrics"))?;
        let mut names: Vec<_> = files.flatten().map(|file| file.file_name()).collect();
        names.retain(|name| name.to_string_lossy().ends_with(".samples"));
        ensure!(!names.is_empty(), "no samples are being written");
        names.sort();
        Ok(names)
    };
    let begun = wait_until(SOON, "the first samples", || std::future::ready(samples()));
    let before = begun.await.unwrap();
    // Addresses of its own: only the folder is shared.
    let free = [0; 2].map(|_| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [http, peer] = free.map(|port| port.local_addr().unwrap().to_string());
    let data = node.data_dir().display().to_string();
    let args = [("--data-dir", data), ("--http-addr", http), ("--peer-addr", peer)];
    let log = cluster.folder().join("second.log");
    let mut second = SeparateServer::start(&args, &log);
    let ended =
        wait_until(SOON, "the node to be refused", || std::future::ready(second.exit_code()));
    let (ended, said) = (ended.await.unwrap(), std::fs::read_to_string(&log).unwrap());
    assert!(
        ended == 1 && said.contains("another node is running on this directory"),
        "{ended}: {said}"
    );
    let after = samples().unwrap();
    assert!(before.iter().all(|name| after.contains(name)), "{before:?} became {after:?}");
}
