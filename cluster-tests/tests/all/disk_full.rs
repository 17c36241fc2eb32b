//! A disk without room ends a node, and nothing but room is needed for it to come back.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::ensure;
use cluster_tests::{Cluster, Options, skip_test};
use serde_json::json;

const SOON: Duration = Duration::from_secs(10);
const LATER: Duration = Duration::from_secs(60);
/// Less than RocksDB reserves for a file of the log (35 MiB): writes into that would find room.
const DISK_BYTES: u64 = 34 << 20;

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
        let full = std::fs::write(self.0.join("ballast"), vec![1; DISK_BYTES as usize]);
        assert_eq!(full.unwrap_err().kind(), std::io::ErrorKind::StorageFull);
    }

    /// Takes all space except `free_bytes`.
    pub(crate) fn fill_except(&self, free_bytes: u64) {
        let stats = rustix::fs::statvfs(&self.0).unwrap();
        let bytes = (stats.f_bavail * stats.f_frsize).checked_sub(free_bytes).unwrap();
        std::fs::write(self.0.join("ballast"), vec![0; bytes as usize]).unwrap();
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
    for n in 0..50 {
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

    disk.empty();
    cluster.wait_converged(LATER).await.unwrap();
    assert_eq!((node.pid(), node.exit_status()), (pid, None), "it came back by itself");
    let read = cluster.client(victim).get("/api/c/meanwhile").await.unwrap().ok().unwrap();
    assert_eq!(read.body["n"], 1);
    node.kill().unwrap();
    drop(disk);
}
