//! Backups of a cluster whose leader is killed meanwhile, what is refused, and a cluster of one out
//! of a backup and out of a survivor.

use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, SERVICE_KEY, TestClient, binary};
use rand::RngExt;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::disk_full::TmpfsDisk;

pub(crate) const ACCOUNTS: u64 = 6;
pub(crate) const START: i64 = 100;
/// A file that users have stored.
const RULES: &str = "/storage/v1/object/bank/rules.txt";
const SOON: Duration = Duration::from_secs(30);

/// `aerodb` with these arguments, for any node of `cluster`.
pub(crate) fn aerodb(cluster: &Cluster, args: &[&str]) -> Command {
    client_command(&binary().unwrap(), cluster, args)
}

/// The same of another version of the program.
pub(crate) fn client_command(program: &Path, cluster: &Cluster, args: &[&str]) -> Command {
    let mut command = Command::new(program);
    let urls: Vec<_> = cluster.nodes().iter().map(|node| node.url()).collect();
    command.args(args).env("AERODB_URL", urls.join(",")).env("AERODB_SERVICE_KEY", SERVICE_KEY);
    command.stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Runs it, checks how it ends and that it says all these words; what it said.
#[track_caller]
pub(crate) fn check<'a>(
    cluster: &'a Cluster,
    args: &'a [&str],
    code: i32,
    says: &'a [&str],
) -> impl Future<Output = String> + 'a {
    let place = std::panic::Location::caller();
    async move {
        let output = aerodb(cluster, args).output().await.unwrap();
        let text = format!(
            "{}{}",
            String::from_utf8_lossy(&output.stdout),
            String::from_utf8_lossy(&output.stderr)
        );
        assert_eq!(output.status.code(), Some(code), "{place}: {args:?}: {text}");
        for word in says {
            assert!(text.contains(word), "{place}: {args:?}: '{word}' is missing in: {text}");
        }
        text
    }
}

/// Moves money between accounts, at any node, until it is told to stop.
pub(crate) async fn move_money(
    clients: Vec<TestClient>,
    number: u64,
    moved: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
) {
    let patch = |account: u64, by: i64| json!({"op": "patch", "collection": "accounts", "id": format!("a{account}"), "patch": {"$inc": {"n": by}}});
    for turn in number.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let (from, by) = (turn % ACCOUNTS, 1 + (turn % 5) as i64);
        let body =
            json!({"operations": [patch(from, -by), patch((from + 1 + turn % 3) % ACCOUNTS, by)]});
        let client = &clients[turn as usize % clients.len()];
        let sent =
            client.request(Method::POST, "/transactions").json(&body).timeout(SOON).send().await;
        if sent.is_ok_and(|answer| answer.status == 200) {
            moved.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Receives the calls of a webhook, and counts them.
async fn receiver() -> (String, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (url, calls) =
        (format!("http://{}/", listener.local_addr().unwrap()), Arc::new(AtomicU64::new(0)));
    let counted = calls.clone();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 8 << 10]).await;
            counted.fetch_add(1, Ordering::Relaxed);
            let _ = stream
                .write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
                .await;
        }
    });
    (url, calls)
}

pub(crate) async fn accounts(client: &TestClient, query: &str) -> Value {
    client.get(&format!("/api/accounts{query}")).await.unwrap().ok().unwrap().body["items"].clone()
}

pub(crate) fn total(accounts: &Value) -> i64 {
    accounts.as_array().unwrap().iter().map(|account| account["n"].as_i64().unwrap()).sum()
}

/// Streams a backup to `path`, and kills the leader in its middle.
async fn back_up_while_the_leader_dies(cluster: &Cluster, path: &Path) {
    let mut command = aerodb(cluster, &["backup", "create", "-"]);
    let mut backup = command.stdout(Stdio::piped()).spawn().unwrap();
    let (mut stream, mut file) =
        (backup.stdout.take().unwrap(), tokio::fs::File::create(path).await.unwrap());
    let mut begin = vec![0; 1 << 20];
    stream.read_exact(&mut begin).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    file.write_all(&begin).await.unwrap();
    tokio::io::copy(&mut stream, &mut file).await.unwrap();
    file.flush().await.unwrap();
    assert!(backup.wait().await.unwrap().success());
    cluster.node(leader.id).start().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_restore_a_lost_cluster() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<_> = cluster.ids().map(|id| cluster.client(id)).collect();
    for name in ["accounts", "ballast", "news"] {
        clients[0].post("/admin/collections", &json!({"name": name})).await.unwrap().ok().unwrap();
    }
    clients[0]
        .post("/admin/collections/accounts/indexes", &json!({"name": "n", "fields": ["n"]}))
        .await
        .unwrap()
        .ok()
        .unwrap();
    let all: Vec<_> = (0..ACCOUNTS).map(|n| json!({"id": format!("a{n}"), "n": START})).collect();
    clients[0].post("/api/accounts", &json!(all)).await.unwrap().ok().unwrap();
    let make =
        || async { clients[0].post("/storage/v1/bucket", &json!({"id": "bank"})).await?.ok() };
    cluster.wait_until(SOON, "a bucket", make).await.unwrap();
    let rules = clients[1].request(Method::POST, RULES).bytes("text/plain", "no overdrafts");
    rules.send().await.unwrap().ok().unwrap();
    let (url, calls) = receiver().await;
    let webhook = json!({"url": url, "triggers": [{"kind": "database", "collection": "news"}]});
    clients[0].put("/admin/webhooks/news", &webhook).await.unwrap().ok().unwrap();
    // So much that no buffer on the way holds all of it, and nothing that can be compressed.
    for n in 0..16 {
        let noise: String = (0..900_000).map(|_| rand::rng().random_range(' '..='~')).collect();
        clients[0]
            .put(&format!("/api/ballast/{n}"), &json!({"noise": noise}))
            .await
            .unwrap()
            .ok()
            .unwrap();
    }

    let (moved, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let movers: Vec<_> = (0..3)
        .map(|n| tokio::spawn(move_money(clients.clone(), n * 7, moved.clone(), stop.clone())))
        .collect();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let backup = path("bank.aero");
    back_up_while_the_leader_dies(&cluster, Path::new(&backup)).await;
    stop.store(true, Ordering::Relaxed);
    for mover in movers {
        mover.await.unwrap();
    }
    assert!(moved.load(Ordering::Relaxed) > 20, "nobody moved anything: this tested nothing");
    cluster.wait_ready(SOON).await.unwrap();

    // Restored it has the digest that the node found, and the documents that the cluster had at
    // that revision.
    check(&cluster, &["backup", "verify", &backup], 0, &["the test restore succeeded"]).await;
    let info = check(&cluster, &["backup", "info", &backup, "--output", "json"], 0, &[]).await;
    let info: Value = serde_json::from_str(&info).unwrap();
    let then = accounts(&clients[0], &format!("?as_of={}", info["revision"])).await;
    assert_eq!(total(&then), START * ACCOUNTS as i64);
    // Its webhooks may call this test.
    let args = vec!["--private-networks=127.0.0.0/8".to_owned()];
    let other =
        Cluster::start(1, Options { proxy: false, args, ..Options::default() }).await.unwrap();
    let node = other.node(1);
    node.kill().unwrap();
    node.wipe().unwrap();
    let data = node.data_dir().to_str().unwrap().to_owned();
    check(
        &cluster,
        &["backup", "restore", &backup, "--data-dir", &data],
        0,
        &["a new single-node cluster"],
    )
    .await;
    check(&cluster, &["backup", "restore", &backup, "--data-dir", &data], 2, &["is not empty"])
        .await;
    begins_anew(&other, &cluster, &then, info["revision"].as_u64().unwrap(), &calls).await;

    refuses_what_is_damaged(&cluster, &backup, folder.path()).await;
    leaves_a_full_disk_alone(&cluster, folder.path()).await;
    survives_its_majority(cluster).await;
}

/// `node 1` of `cluster` starts on the data of another cluster, and is one of its own.
async fn begins_anew(
    cluster: &Cluster,
    former: &Cluster,
    documents: &Value,
    revision: u64,
    calls: &AtomicU64,
) {
    let (node, client) = (cluster.node(1), cluster.client(1));
    node.start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    assert_eq!(accounts(&client, "").await, *documents);
    let by_index =
        accounts(&client, "?filter=%7B%22n%22%3A%7B%22%24gte%22%3A-100000%7D%7D&order=n").await;
    assert_eq!(total(&by_index), total(documents));
    let rules = client.get(RULES).await.unwrap().ok().unwrap();
    assert_eq!(rules.body, "no overdrafts", "files come with the documents");
    let (now, then) = (cluster.status(1).await.unwrap(), former.status(1).await.unwrap());
    assert_ne!(now["cluster_id"], then["cluster_id"]);
    assert!(now["revision"].as_u64().unwrap() >= revision + (1 << 32), "{now}");
    assert_eq!(now["nodes"].as_array().unwrap().len(), 1, "{now}");

    // Nothing leaves it before it is released; the former cluster was never held.
    let held = async |client: &TestClient| {
        client.get("/admin/backups").await.unwrap().ok().unwrap().body["outside_effects_held"]
            .clone()
    };
    assert_eq!((held(&client).await, held(&former.client(1)).await), (true.into(), false.into()));
    client.put("/api/accounts/new", &json!({"n": 1})).await.unwrap().ok().unwrap();
    client.put("/api/news/a", &json!({})).await.unwrap().ok().unwrap();
    node.restart().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    assert_eq!(total(&accounts(&client, "").await), total(documents) + 1);
    assert_eq!((held(&client).await, calls.load(Ordering::Relaxed)), (true.into(), 0));
    check(cluster, &["cluster", "release"], 0, &["released"]).await;
    assert_eq!(held(&client).await, false);
    let called = || async {
        ensure!(calls.load(Ordering::Relaxed) > 0, "nobody called");
        Ok(())
    };
    cluster
        .wait_until(SOON, "the webhook to be called for the change before the release", called)
        .await
        .unwrap();
}

/// Damage is named, and a restore of it leaves the folder as it was.
async fn refuses_what_is_damaged(cluster: &Cluster, backup: &str, folder: &Path) {
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    let (bad, data) = (path("bad.aero"), path("data"));
    std::fs::create_dir(&data).unwrap();
    let whole = std::fs::read(backup).unwrap();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    for (bytes, says) in
        [(&changed[..], "in part state/"), (&whole[..whole.len() / 2], "is truncated")]
    {
        std::fs::write(&bad, bytes).unwrap();
        check(cluster, &["backup", "verify", &bad, "--checksums"], 1, &[says]).await;
        check(cluster, &["backup", "restore", &bad, "--data-dir", &data], 1, &[says]).await;
        assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0);
    }

    let (key, other) = (path("key"), path("other"));
    check(cluster, &["backup", "key", &other], 0, &[]).await;
    check(cluster, &["backup", "key", &key], 0, &["key.pub"]).await;
    let (sealed, kept) = (path("sealed.aero"), path("kept"));
    check(cluster, &["backup", "create", &sealed, "--recipient", &path("key.pub")], 0, &["wrote"])
        .await;
    check(
        cluster,
        &["backup", "verify", &sealed, "--key-file", &key],
        0,
        &["the test restore succeeded"],
    )
    .await;
    let wrong = ["backup", "restore", &sealed, "--data-dir", &data, "--key-file", &other];
    check(cluster, &wrong, 1, &["a different key"]).await;
    assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0);

    std::fs::create_dir(&kept).unwrap();
    for _ in 0..3 {
        // Files are named by the second.
        let before = std::fs::read_dir(&kept).unwrap().count();
        let made = async || {
            let made =
                aerodb(cluster, &["backup", "create", &kept, "--keep", "2"]).output().await?;
            ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
            Ok(())
        };
        cluster.wait_until(SOON, "another backup", made).await.unwrap();
        assert_eq!(std::fs::read_dir(&kept).unwrap().count(), (before + 1).min(2));
    }
    check(cluster, &["backup", "list", &kept], 0, &["aerodb-20"]).await;
}

/// A backup to a target without room ends with one sentence, and the cluster goes on.
async fn leaves_a_full_disk_alone(cluster: &Cluster, folder: &Path) {
    let small = folder.join("small");
    let Some(disk) = TmpfsDisk::mount(&small, 4 << 20) else { return };
    let said = check(
        cluster,
        &["backup", "create", small.to_str().unwrap()],
        1,
        &["not enough disk space"],
    )
    .await;
    assert_eq!(said.trim().lines().count(), 1, "{said}");
    assert_eq!(std::fs::read_dir(&small).unwrap().count(), 0);
    cluster.client(1).put("/api/ballast/after", &json!({"n": 1})).await.unwrap().ok().unwrap();
    drop(disk);
}

/// Two of three are lost for good: the third starts a new cluster with its data, one that comes
/// back is refused, and two new ones join.
async fn survives_its_majority(mut cluster: Cluster) {
    let before = accounts(&cluster.client(1), "").await;
    cluster.wait_converged(SOON).await.unwrap();
    let data = cluster.node(1).data_dir().to_str().unwrap().to_owned();
    check(
        &cluster,
        &["cluster", "recover", "--data-dir", &data, "--yes"],
        1,
        &["was not modified"],
    )
    .await;
    for node in cluster.nodes() {
        node.kill().unwrap();
    }
    check(&cluster, &["cluster", "recover", "--data-dir", &data], 2, &["--yes"]).await;
    check(
        &cluster,
        &["cluster", "recover", "--data-dir", &data, "--yes"],
        0,
        &["Later writes are missing if"],
    )
    .await;
    cluster.node(1).start().unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    let client = cluster.client(1);
    assert_eq!(accounts(&client, "").await, before);
    client.put("/api/accounts/a0", &json!({"n": 0})).await.unwrap().ok().unwrap();

    cluster.node(2).start().unwrap();
    let says = || async {
        let log = std::fs::read_to_string(cluster.node(2).log_path())?;
        ensure!(log.contains("belongs to another cluster"), "it does not say why it takes no part");
        Ok(())
    };
    cluster.wait_until(SOON, "the lost member to say why it is refused", says).await.unwrap();
    assert_eq!(
        client.get("/cluster").await.unwrap().ok().unwrap().body["nodes"].as_array().unwrap().len(),
        1
    );

    for lost in [2, 3] {
        cluster.forget(lost).unwrap();
    }
    for new in [4, 5] {
        cluster.add(new, &[]).unwrap();
        cluster.node(new).start().unwrap();
    }
    let joined = || async {
        let nodes = client.get("/cluster").await?.ok()?.body["nodes"].clone();
        let voters =
            nodes.as_array().into_iter().flatten().filter(|node| node["role"] != "learner").count();
        ensure!(voters == 3, "{nodes}");
        Ok(())
    };
    cluster.wait_until(2 * SOON, "two new nodes to join", joined).await.unwrap();
    cluster.wait_ready(SOON).await.unwrap();
    cluster.wait_converged(SOON).await.unwrap();
    assert_eq!(accounts(&cluster.client(5), "").await, accounts(&client, "").await);
}
