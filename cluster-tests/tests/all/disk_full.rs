//! Nearly full disks refuse growth and nothing else. A full one stops its node, which comes back by
//! itself.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use cluster_tests::{Cluster, NodeId, Options, TestClient, skip_test};
use serde_json::json;
use tokio_postgres::error::SqlState;

const SOON: Duration = Duration::from_secs(10);
const LATER: Duration = Duration::from_secs(60);
/// Less than RocksDB reserves for a file of the log (35 MiB): writes into that would find room.
const DISK_BYTES: u64 = 34 << 20;
/// Its reserve is 96 MiB.
const LARGER_DISK_BYTES: u64 = 320 << 20;

/// A small disk in memory, gone when this is dropped.
pub struct TmpfsDisk(PathBuf);

impl TmpfsDisk {
    /// Mounting requires root. If it fails, reports the test as skipped and returns `None`.
    pub fn mount(dir: &Path, bytes: u64) -> Option<Self> {
        std::fs::create_dir_all(dir).unwrap();
        let mut mount = Command::new("mount");
        mount
            .args(["-t", "tmpfs", "-o", &format!("size={bytes}"), "tmpfs"])
            .arg(dir)
            .stderr(Stdio::null());
        if mount.status().is_ok_and(|status| status.success()) {
            return Some(Self(dir.to_owned()));
        }
        skip_test("cannot mount a tmpfs to simulate a full disk (requires root)");
        None
    }

    /// Takes all the room that is left.
    fn fill(&self) {
        let mut file = std::fs::File::create(self.0.join("ballast")).unwrap();
        let full = std::io::copy(&mut std::io::repeat(1), &mut file);
        assert_eq!(full.unwrap_err().kind(), std::io::ErrorKind::StorageFull);
    }

    /// Takes all space except `free_bytes`.
    pub(crate) fn fill_except(&self, free_bytes: u64) {
        let stats = rustix::fs::statvfs(&self.0).unwrap();
        let bytes = (stats.f_bavail * stats.f_frsize).checked_sub(free_bytes).unwrap();
        std::fs::write(self.0.join("ballast"), vec![0; bytes as usize]).unwrap();
    }

    fn enlarge(&self, bytes: u64) {
        let mut mount = Command::new("mount");
        mount.args(["-o", &format!("remount,size={bytes}")]).arg(&self.0);
        assert!(mount.status().unwrap().success());
    }

    pub(crate) fn empty(&self) {
        std::fs::remove_file(self.0.join("ballast")).unwrap();
    }
}

impl Drop for TmpfsDisk {
    fn drop(&mut self) {
        // Lazily: the node may still have files open.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

/// Gives each of `nodes` an empty disk in turn. Returns `None` if the test must be skipped.
pub(crate) async fn move_to_small_disks(
    cluster: &Cluster,
    nodes: &[NodeId],
    bytes: u64,
) -> Result<Option<Vec<TmpfsDisk>>> {
    let mut disks = Vec::new();
    for id in nodes {
        let node = cluster.node(*id);
        node.kill()?;
        node.wipe()?;
        let Some(disk) = TmpfsDisk::mount(node.data_dir(), bytes) else { return Ok(None) };
        disks.push(disk);
        node.start()?;
        cluster.wait_ready(LATER).await?;
    }
    Ok(Some(disks))
}

async fn wait_for_write_status(cluster: &Cluster, client: &TestClient, status: u16) -> Result<()> {
    let write = || async { client.post("/api/notes", &json!({})).await?.expect_status(status) };
    cluster.wait_until(SOON, "the status of a write", write).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn nearly_full_disks_refuse_growth_and_nothing_else() -> Result<()> {
    let mut cluster = Cluster::start(3, Options { postgres: true, ..Options::unproxied() }).await?;
    let Some(disks) = move_to_small_disks(&cluster, &[2, 3], LARGER_DISK_BYTES).await? else {
        return Ok(());
    };
    let admin = cluster.client(1);
    let anonymous = cluster.client(1).with_token(None);
    admin.post("/admin/collections", &json!({"name": "notes"})).await?.ok()?;
    let schema = "create table kept (id int primary key); insert into kept values (1), (2);
        create table large as select n, repeat('x', 100000) from generate_series(1, 20) n";
    cluster.define_sql(schema).await?;
    let login = cluster.create_login("app", "service").await?;
    let ada = json!({"email": "ada@example.com", "password": "correct horse"});
    anonymous.post("/auth/v1/signup", &ada).await?.ok()?;
    admin.post("/storage/v1/bucket", &json!({"name": "files"})).await?.ok()?;
    let named = json!({"name": "named", "collections": ["kept"]});
    admin.post("/admin/snapshots", &named).await?.ok()?;

    // One nearly full node does not stop the others, even if it leads.
    disks[0].fill_except(LARGER_DISK_BYTES / 5);
    cluster.promote(2, SOON).await?;
    let is_reported = || async {
        ensure!(cluster.status(2).await?.to_string().contains(r#""disk_full":true"#));
        Ok(())
    };
    cluster.wait_until(SOON, "a report of the disk", is_reported).await?;
    admin.put("/api/notes/a", &json!({})).await?.ok()?;

    disks[1].fill_except(LARGER_DISK_BYTES / 5);
    wait_for_write_status(&cluster, &admin, 507).await?;
    let connection = login.connect(cluster.node(1)).await?;
    for sql in [
        "insert into kept values (3)",
        "create index on large (n)",
        "create index concurrently on large (n)",
    ] {
        // The connection stays open, because the outcome is known.
        let error = connection.simple_query(sql).await.unwrap_err();
        ensure!(error.code() == Some(&SqlState::DISK_FULL), "{sql}: {error:?}");
        let refused = admin.post("/admin/sql", &json!({"sql": sql})).await?;
        let body = refused.body.to_string();
        ensure!(body.contains("53100") && body.contains("aerodb snapshot delete"), "{body}");
    }
    let grace = json!({"email": "grace@example.com", "password": "correct horse"});
    anonymous.post("/auth/v1/signup", &grace).await?.expect_status(507)?;
    let refused = admin.post("/storage/v1/object/files/a", &json!({})).await?.expect_status(507)?;
    ensure!(refused.body.to_string().contains("aerodb snapshot delete"), "{}", refused.body);
    anonymous.post("/auth/v1/token?grant_type=password", &ada).await?.ok()?;
    admin.get("/api/notes/a").await?.ok()?;
    admin.delete("/api/notes/a").await?.ok()?;
    for sql in ["delete from kept where id = 1", "truncate kept", "drop table large"] {
        admin.post("/admin/sql", &json!({"sql": sql})).await?.ok()?;
    }
    let is_evicted = || async {
        let entries = admin.get("/admin/audit?action=snapshot_deleted").await?.ok()?.body;
        ensure!(entries["items"][0]["detail"]["reason"] == "disk_nearly_full", "{entries}");
        Ok(())
    };
    cluster.wait_until(LATER, "the deletion of a snapshot", is_evicted).await?;
    let snapshots = admin.get("/admin/snapshots").await?.ok()?.body;
    ensure!(snapshots.to_string().contains(r#""name":"named""#), "{snapshots}");

    // The node that serves the backup has a nearly full disk itself.
    let backup = cluster.folder().join("full.aero").display().to_string();
    let url = cluster.node(3).url();
    crate::backups::check(&cluster, &["backup", "create", &backup, "--url", &url], 0, &[]).await;
    cluster.add(4, &[])?;
    cluster.node(4).start()?;
    cluster.wait_ready(LATER).await?;
    let remove = || async { admin.delete("/cluster/nodes/4").await?.ok().map(drop) };
    cluster.wait_until(LATER, "the removal of a node", remove).await?;
    cluster.forget(4)?;
    wait_for_write_status(&cluster, &admin, 507).await?;

    disks[1].empty();
    wait_for_write_status(&cluster, &admin, 201).await?;
    cluster.check_alive()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_reserve_file_lets_a_node_start_on_a_full_disk() -> Result<()> {
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    let Some(disks) = move_to_small_disks(&cluster, &[1], LARGER_DISK_BYTES).await? else {
        return Ok(());
    };
    let node = cluster.node(1);
    let client = cluster.client(1);
    client.post("/admin/collections", &json!({"name": "notes"})).await?.ok()?;
    client.put("/api/notes/a", &json!({"n": 1})).await?.ok()?;
    let has_reserve = || async {
        ensure!(std::fs::metadata(node.data_dir().join("reserve"))?.len() > 0);
        Ok(())
    };
    cluster.wait_until(SOON, "the reserve file", has_reserve).await?;

    node.kill()?;
    disks[0].fill();
    node.start()?;
    cluster.wait_ready(LATER).await?;
    ensure!(client.get("/api/notes/a").await?.ok()?.body["n"] == 1);
    client.post("/api/notes", &json!({})).await?.expect_status(507)?;

    disks[0].empty();
    wait_for_write_status(&cluster, &client, 201).await?;
    cluster.wait_until(SOON, "a new reserve file", has_reserve).await
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_makes_a_node_wait_for_room() {
    let cluster = Cluster::start(3, Options::default()).await.unwrap();
    let leader = cluster.wait_leader(SOON).await.unwrap().id;
    let victim = leader % 3 + 1;
    let (node, client) = (cluster.node(victim), cluster.client(leader));
    client.post("/admin/collections", &json!({"name": "c"})).await.unwrap().ok().unwrap();
    node.kill().unwrap();
    node.wipe().unwrap();
    let Some(disk) = TmpfsDisk::mount(node.data_dir(), DISK_BYTES) else { return };
    node.start().unwrap();
    cluster.wait_converged(LATER).await.unwrap();
    let pid = node.pid();
    let log = || std::fs::read_to_string(node.log_path()).unwrap();

    disk.fill();
    // Others go on, and the node finds out at its next write.
    let pad = "x".repeat(100_000);
    for n in 0..150 {
        client.put(&format!("/api/c/{n}"), &json!({"pad": pad})).await.unwrap().ok().unwrap();
    }
    let waits = || async {
        ensure!(
            log().contains("the node will restart when disk space is available"),
            "it does not say that it waits"
        );
        Ok(())
    };
    cluster.wait_until(LATER, "the node to find its disk full", waits).await.unwrap();
    client.put("/api/c/meanwhile", &json!({"n": 1})).await.unwrap().ok().unwrap();
    assert!(
        cluster.client(victim).get("/health/live").await.is_err(),
        "it must not serve anything"
    );
    assert!(!log().contains("disk space is available again; starting"));

    // The missed writes need more than the whole disk, in the log and in the state.
    disk.enlarge(LARGER_DISK_BYTES);
    cluster.wait_converged(LATER).await.unwrap();
    assert_eq!((node.pid(), node.exit_status()), (pid, None), "it came back by itself");
    let read = cluster.client(victim).get("/api/c/meanwhile").await.unwrap().ok().unwrap();
    assert_eq!(read.body["n"], 1);
    node.kill().unwrap();
    drop(disk);
}
