//! A cluster that backs itself up: any moment is restored while its leader dies, damage is named,
//! and another service keeps the objects.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use aerodb_backup_target::{
    BackupTarget, LogChain, ObjectKind, TargetSettings, backups as names_of_backups, read_manifest,
    segment_name,
};
use anyhow::{Result, ensure};
use cluster_tests::{Cluster, Options, S3Server, TestClient, rounds, skip_test};
use rand::RngExt;
use reqwest::Method;
use serde_json::{Value, json};

use crate::backups::{ACCOUNTS, START, accounts, aerodb, check, move_money, total};

const SOON: Duration = Duration::from_secs(60);
/// How long the log archive may take to have what was written.
const ARCHIVED: Duration = Duration::from_secs(15);
/// Never again while a test runs.
pub(crate) const NEW_YEAR: &str = "0 0 1 1 *";
const SCHEDULE: &str = "/admin/backups/schedule";

async fn backups(client: &TestClient) -> Result<Value> {
    Ok(client.get(SCHEDULE).await?.ok()?.body["backups"].clone())
}

/// The newest backup, once it is the `number`th and whole; any node may be asked.
pub(crate) async fn whole_backup(cluster: &Cluster, number: usize, state: &str) -> Value {
    let made = || async {
        let mut last = Value::Null;
        for id in cluster.ids() {
            if let Ok(found) = backups(&cluster.client(id)).await {
                last = found;
            }
        }
        let is_there = last.as_array().is_some_and(|all| all.len() == number);
        ensure!(is_there && last[0]["revision"].is_u64(), "{last}");
        ensure!(state.is_empty() || last[0]["state"] == state, "{last}");
        Ok(last[0].clone())
    };
    cluster.wait_until(SOON, "a whole backup", made).await.unwrap()
}

/// Accounts, and documents that no compression makes smaller.
async fn fill(client: &TestClient, ballast: usize) {
    for name in ["accounts", "ballast"] {
        let collection = json!({"name": name, "history": {"bytes_max": 100_000_000}});
        client.post("/admin/collections", &collection).await.unwrap().ok().unwrap();
    }
    let words = json!({"name": "words", "text": ["owner"]});
    let own = json!({"name": "own", "operation": "select", "using": {"owner": "$auth.uid"}});
    for (kind, body) in [("indexes", words), ("policies", own)] {
        let path = format!("/admin/collections/accounts/{kind}");
        client.post(&path, &body).await.unwrap().ok().unwrap();
    }
    let all: Vec<_> = (0..ACCOUNTS).map(|n| json!({"id": format!("a{n}"), "n": START})).collect();
    client.post("/api/accounts", &json!(all)).await.unwrap().ok().unwrap();
    for n in 0..ballast {
        put_noise(client, n, 900_000).await;
    }
}

async fn put_noise(client: &TestClient, id: usize, bytes: usize) {
    let noise: String = (0..bytes).map(|_| rand::rng().random_range(' '..='~')).collect();
    let path = format!("/api/ballast/{id}");
    client.put(&path, &json!({"noise": noise})).await.unwrap().ok().unwrap();
}

/// Restores with these arguments into the folder of `other`'s only node, and starts it.
pub(crate) async fn restore(cluster: &Cluster, other: &Cluster, args: &[&str]) {
    let node = other.node(1);
    node.kill().unwrap();
    node.wipe().unwrap();
    let data = node.data_dir().to_str().unwrap();
    let all = [&["backup", "restore", "--data-dir", data][..], args].concat();
    check(cluster, &all, 0, &["a new single-node cluster"]).await;
    node.start().unwrap();
    other.wait_ready(SOON).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_backs_itself_up_and_any_moment_comes_back() {
    let cluster = Cluster::start(3, Options::unproxied()).await.unwrap();
    let clients: Vec<_> = cluster.ids().map(|id| cluster.client(id)).collect();
    fill(&clients[0], 16).await;
    let (moved, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
    let mover = tokio::spawn(move_money(clients.clone(), 0, moved.clone(), stop.clone()));
    let folder = tempfile::tempdir().unwrap();
    let target = folder.path().to_str().unwrap();
    let schedule = ["backup", "schedule", "--to", target, "--cron", NEW_YEAR];
    check(&cluster, &schedule, 0, &[target]).await;
    let begun = || async {
        let found = backups(&clients[0]).await?;
        ensure!(found[0].is_object(), "{found}");
        Ok(())
    };
    cluster.wait_until(SOON, "a backup under way", begun).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap();
    cluster.node(leader.id).kill().unwrap();
    cluster.wait_leader_after(leader.term, SOON).await.unwrap();
    cluster.node(leader.id).start().unwrap();
    let first = whole_backup(&cluster, 1, "").await;
    cluster.wait_ready(SOON).await.unwrap();

    // Moments between backups, while money moves.
    let mut moments = Vec::new();
    for _ in 0..rounds(3, 50) {
        tokio::time::sleep(Duration::from_millis(rand::rng().random_range(100..900))).await;
        let answer = clients[1].get("/api/accounts").await.unwrap().ok().unwrap();
        moments.push((answer.revision().unwrap(), answer.body["items"].clone()));
    }
    stop.store(true, Ordering::Relaxed);
    mover.await.unwrap();
    assert!(moved.load(Ordering::Relaxed) > 20, "nobody moved anything: this tested nothing");
    moments.iter().for_each(|(_, then)| assert_eq!(total(then), START * ACCOUNTS as i64));
    let last = accounts(&clients[0], "").await;
    // Restored, the first backup has the digest of the live state; a node has found that, too.
    check(&cluster, &["backup", "verify", "--from", target], 0, &["the test restore succeeded"])
        .await;
    let proven = whole_backup(&cluster, 1, "done").await;
    assert!(proven["proven_ms"].is_u64(), "{proven}");

    // About a hundredth has changed.
    put_noise(&clients[0], 0, 150_000).await;
    check(&cluster, &["backup", "now"], 0, &[]).await;
    let second = whole_backup(&cluster, 2, "").await;
    let sent = |backup: &Value| backup["sent_bytes"].as_u64().unwrap();
    assert!(sent(&second) <= sent(&first) / 5, "{first} and then {second}");
    assert_eq!(second["is_continuous"], true);
    check(&cluster, &["backup", "verify", "--from", target], 0, &["the test restore succeeded"])
        .await;

    archives_what_is_written(&cluster, folder.path()).await;
    let other = Cluster::start(1, Options::unproxied()).await.unwrap();
    for (revision, then) in &moments {
        restore(&cluster, &other, &["--from", target, "--at", &revision.to_string()]).await;
        assert_eq!(accounts(&other.client(1), "").await, *then, "at {revision}");
        let as_of = format!("?as_of={revision}");
        assert_eq!(accounts(&clients[0], &as_of).await, *then, "at {revision}");
    }
    restore(&cluster, &other, &["--from", target]).await;
    assert_eq!(accounts(&other.client(1), "").await, last);
    other.client(1).get("/api/ballast/late").await.unwrap().ok().unwrap();
    has_a_place_of_its_own(&other, folder.path()).await;
    brings_a_collection_back(&cluster, target, &last).await;
    // A newly elected leader would respond to damage or a gap with another backup, and would then
    // delete the damaged one.
    for node in cluster.nodes() {
        node.kill().unwrap();
    }
    names_what_is_damaged(&cluster, folder.path()).await;
    tells_of_a_gap(&cluster, folder.path()).await;
}

/// Log that leads on from no backup is not restored silently.
async fn tells_of_a_gap(cluster: &Cluster, folder: &Path) {
    let target = folder.to_str().unwrap();
    let opened = BackupTarget::open(&TargetSettings::Folder(folder.to_owned())).unwrap();
    let place = opened.place(&opened.clusters().await.unwrap().remove(0));
    let far = 1_000_000_000;
    place.put(&segment_name("open", far, far), b"behind a gap".to_vec()).await.unwrap();
    check(cluster, &["backup", "list", "--from", target], 0, &["has a gap"]).await;
    let scratch = tempfile::tempdir().unwrap();
    let data = scratch.path().join("data");
    let restore = ["backup", "restore", "--from", target, "--data-dir", data.to_str().unwrap()];
    let late = ["--at", "2999-01-01T00:00:00Z"];
    check(cluster, &[&restore[..], &late].concat(), 1, &["after a gap"]).await;
    check(cluster, &restore, 0, &["the log has a gap", "a new single-node cluster"]).await;
}

/// What is written after the last backup is in the target soon.
async fn archives_what_is_written(cluster: &Cluster, folder: &Path) {
    let client = cluster.client(1);
    let applied = client.get("/admin/digest").await.unwrap().ok().unwrap();
    let applied = applied.body["applied_index"].as_u64().unwrap();
    client.put("/api/ballast/late", &json!({})).await.unwrap().ok().unwrap();
    wait_for_archive(cluster, folder, applied + 1).await;
}

/// Waits until the log archive in `folder` has the entry at `index`.
pub(crate) async fn wait_for_archive(cluster: &Cluster, folder: &Path, index: u64) {
    let target = BackupTarget::open(&TargetSettings::Folder(folder.to_owned())).unwrap();
    let place = target.place(cluster.status(1).await.unwrap()["cluster_id"].as_str().unwrap());
    let archived = || async {
        let log = aerodb_backup_target::segments(&place, "open").await?;
        ensure!(log.iter().any(|segment| segment.last >= index), "{index} is not in {log:?}");
        Ok(())
    };
    cluster.wait_until(ARCHIVED, "the log archive", archived).await.unwrap();
}

/// A restored cluster writes nothing before it is released, and then beside its origin.
async fn has_a_place_of_its_own(other: &Cluster, folder: &Path) {
    let clusters = || std::fs::read_dir(folder.join("aerodb-backups")).unwrap().count();
    let refused = json!({"target": {"type": "folder", "path": folder}});
    let refused = other.client(1).put(SCHEDULE, &refused).await.unwrap();
    assert_eq!((refused.status.as_u16(), clusters()), (409, 1), "{refused}");
    check(other, &["cluster", "release"], 0, &["released"]).await;
    whole_backup(other, 1, "").await;
    assert_eq!(clusters(), 2);
    check(other, &["backup", "schedule", "--stop"], 0, &["backups are disabled"]).await;
    // A list shows both; for all else one of the two has to be named from now on.
    let id = other.status(1).await.unwrap()["cluster_id"].as_str().unwrap().to_owned();
    let target = folder.to_str().unwrap();
    check(
        other,
        &["backup", "verify", "--from", target],
        2,
        &["several clusters", &id, "backups from"],
    )
    .await;
    check(other, &["backup", "list", "--from", target], 0, &["REVISION", &id]).await;
    check(other, &["backup", "list", "--from", target, "--cluster", &id], 0, &["REVISION"]).await;
    other.node(1).kill().unwrap();
    std::fs::remove_dir_all(folder.join("aerodb-backups").join(id)).unwrap();
}

/// A collection that was dropped comes back from the moment before, while the cluster runs.
async fn brings_a_collection_back(cluster: &Cluster, target: &str, last: &Value) {
    let client = cluster.client(1);
    let setup = || async {
        let project = client.get("/admin/project").await.unwrap().ok().unwrap().body;
        ["collections/accounts", "policies/accounts"].map(|file| project["files"][file].clone())
    };
    let former_setup = setup().await;
    assert_eq!(former_setup[1][0]["name"], "own", "{former_setup:?}");
    let before = client.get("/api/accounts").await.unwrap().revision().unwrap().to_string();
    client.delete("/admin/collections/accounts").await.unwrap().ok().unwrap();
    let url = cluster.node(2).url();
    let into =
        ["backup", "restore", "--from", target, "--at", &before, "--into", &url, "--collection"];
    check(cluster, &[&into[..], &["nowhere"]].concat(), 2, &["accounts"]).await;
    check(cluster, &[&into[..], &["accounts"]].concat(), 0, &["6 documents"]).await;
    let back = accounts(&client, "").await;
    let values = |all: &Value| {
        let all = all.as_array().unwrap().iter();
        all.map(|one| (one["id"].clone(), one["n"].clone())).collect::<Vec<_>>()
    };
    assert_eq!(values(&back), values(last));
    assert_eq!(setup().await, former_setup);
}

/// Each object of the newest backup that is cut short, changed by one bit or gone is named. A
/// restore takes the older backup, or leaves its folder as it was if that needs the same object.
async fn names_what_is_damaged(cluster: &Cluster, folder: &Path) {
    let target = folder.to_str().unwrap();
    let opened = BackupTarget::open(&TargetSettings::Folder(folder.to_owned())).unwrap();
    let cluster_id = opened.clusters().await.unwrap().remove(0);
    let place = opened.place(&cluster_id);
    let mut names = names_of_backups(&place).await.unwrap();
    let newest = names.pop().unwrap();
    let manifest = read_manifest(&place, &newest).await.unwrap();
    let older = read_manifest(&place, &names.pop().unwrap()).await.unwrap();
    let shared = older.ranges.iter().map(|range| ObjectKind::Ranges.hashed("open", &range.hash));
    let shared: Vec<_> = shared.collect();
    let ranges = manifest.ranges.iter().map(|range| ObjectKind::Ranges.hashed("open", &range.hash));
    let log = manifest.log.iter().map(|part| segment_name("open", part.first, part.last));
    let objects: Vec<_> = [newest.object()].into_iter().chain(ranges).chain(log).collect();
    assert!(objects.len() > 5 && !manifest.log.is_empty(), "{manifest:?}");
    let scratch = tempfile::tempdir().unwrap();
    let data = scratch.path().to_str().unwrap();
    for (number, object) in objects.iter().enumerate() {
        let path = folder.join("aerodb-backups").join(&cluster_id).join(object);
        let whole = std::fs::read(&path).unwrap();
        match number % 3 {
            0 => std::fs::write(&path, &whole[..whole.len() / 2]).unwrap(),
            1 => {
                let mut changed = whole.clone();
                changed[whole.len() / 2] ^= 1;
                std::fs::write(&path, changed).unwrap();
            }
            _ => std::fs::remove_file(&path).unwrap(),
        }
        let verify = ["backup", "verify", "--from", target, "--checksums"];
        check(cluster, &verify, 1, &[object]).await;
        // Another node may have archived the same entries once more.
        if !object.contains("/log/") {
            let restore = ["backup", "restore", "--from", target, "--data-dir", data];
            if shared.contains(object) {
                check(cluster, &restore, 1, &[object]).await;
                assert_eq!(std::fs::read_dir(data).unwrap().count(), 0);
            } else {
                check(cluster, &restore, 0, &[object, "Using the backup of"]).await;
                std::fs::remove_dir_all(data).unwrap();
                std::fs::create_dir(data).unwrap();
            }
        }
        std::fs::write(&path, whole).unwrap();
    }
    check(cluster, &["backup", "verify", "--from", target], 0, &["the test restore succeeded"])
        .await;
    // Log that is newer than the last backup.
    let log = aerodb_backup_target::segments(&place, "open").await.unwrap();
    let last = *LogChain::of(&log, manifest.ranges_index).segments.last().unwrap();
    assert!(last.last > newest.index, "{last:?}");
    let object = segment_name("open", last.first, last.last);
    let path = folder.join("aerodb-backups").join(&cluster_id).join(&object);
    let whole = std::fs::read(&path).unwrap();
    std::fs::write(&path, &whole[..whole.len() / 2]).unwrap();
    check(cluster, &["backup", "verify", "--from", target, "--checksums"], 1, &[&object]).await;
    let restore = ["backup", "restore", "--from", target, "--data-dir", data];
    check(cluster, &restore, 1, &[&object, "rerun the command with --at"]).await;
    std::fs::write(&path, whole).unwrap();
}

/// Whatever was there before, a new target and new keys have a backup at once.
#[tokio::test(flavor = "multi_thread")]
async fn new_target_and_new_keys_begin_with_a_backup() {
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    fill(&cluster.client(1), 1).await;
    let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [one, other] = folders.each_ref().map(|folder| folder.path().to_str().unwrap());
    let key = folders[0].path().join("key");
    let (key, public) = (key.to_str().unwrap(), format!("{}.pub", key.display()));
    check(&cluster, &["backup", "key", key], 0, &[]).await;
    let schedule = |target| ["backup", "schedule", "--to", target, "--cron", NEW_YEAR];
    check(&cluster, &schedule(one), 0, &[one]).await;
    whole_backup(&cluster, 1, "done").await;
    check(&cluster, &["backup", "schedule", "--stop"], 0, &["backups are disabled"]).await;
    check(&cluster, &schedule(other), 0, &[other]).await;
    has_backups(&cluster, other, 1).await;
    check(&cluster, &[&schedule(other)[..], &["--recipient", &public]].concat(), 0, &[]).await;
    has_backups(&cluster, other, 2).await;
}

/// Waits until a target has so many backups.
async fn has_backups(cluster: &Cluster, folder: &str, number: usize) {
    let target = BackupTarget::open(&TargetSettings::Folder(folder.into())).unwrap();
    let place = target.place(cluster.status(1).await.unwrap()["cluster_id"].as_str().unwrap());
    let there = || async {
        let found = names_of_backups(&place).await?;
        ensure!(found.len() >= number, "{found:?}");
        Ok(())
    };
    cluster.wait_until(SOON, "backups in the target", there).await.unwrap();
}

/// Encrypted backups in S3, as `moto` serves it, with files of users.
#[tokio::test(flavor = "multi_thread")]
async fn s3_target_keeps_encrypted_backups() {
    let Some(server) = S3Server::start(&["acme"]).await.unwrap() else {
        return skip_test("moto is not installed for AERODB_PYTHON");
    };
    let cluster = Cluster::start(1, Options::unproxied()).await.unwrap();
    let (client, endpoint) = (cluster.client(1), server.endpoint());
    fill(&client, 1).await;
    let bucket = || async { client.post("/storage/v1/bucket", &json!({"id": "b"})).await?.ok() };
    cluster.wait_until(SOON, "a bucket", bucket).await.unwrap();
    let file = "/storage/v1/object/b/rules.txt";
    let upload = client.request(Method::POST, file).bytes("text/plain", "no overdrafts");
    upload.send().await.unwrap().ok().unwrap();

    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    let (key, public, other) = (path("key"), path("key.pub"), path("other"));
    for key in [&key, &other] {
        check(&cluster, &["backup", "key", key], 0, &[]).await;
    }
    // The variables that tools for S3 read.
    let run = async |args: &[&str], code: i32, says: &str| {
        let mut command = aerodb(&cluster, args);
        command.env("AWS_ACCESS_KEY_ID", "a").env("AWS_SECRET_ACCESS_KEY", "s");
        let output = command.env("AWS_ENDPOINT_URL", &endpoint).output().await.unwrap();
        let text = [output.stdout, output.stderr].concat();
        let text = String::from_utf8_lossy(&text);
        assert!(output.status.code() == Some(code) && text.contains(says), "{args:?}: {text}");
    };
    let target = "s3://acme/prod";
    let missing = ["backup", "schedule", "--to", "s3://missing/prod"];
    run(&missing, 1, "NoSuchBucket").await;
    let schedule =
        ["backup", "schedule", "--to", target, "--cron", NEW_YEAR, "--recipient", &public];
    run(&schedule, 0, target).await;
    whole_backup(&cluster, 1, "done").await;
    run(&["backup", "verify", "--from", target, "--checksums"], 0, "all checksums match").await;
    run(&["backup", "verify", "--from", target, "--key-file", &other], 1, "a different key").await;
    run(
        &["backup", "verify", "--from", target, "--key-file", &key],
        0,
        "the test restore succeeded",
    )
    .await;

    let restored = Cluster::start(1, Options::unproxied()).await.unwrap();
    let node = restored.node(1);
    node.kill().unwrap();
    node.wipe().unwrap();
    let data = node.data_dir().to_str().unwrap();
    let restore = ["backup", "restore", "--from", target, "--data-dir", data];
    run(&restore, 2, "--key-file").await;
    run(&[&restore[..], &["--key-file", &key]].concat(), 0, "a new single-node cluster").await;
    node.start().unwrap();
    restored.wait_ready(SOON).await.unwrap();
    let rules = restored.client(1).get(file).await.unwrap().ok().unwrap();
    assert_eq!(rules.body, "no overdrafts");
}
