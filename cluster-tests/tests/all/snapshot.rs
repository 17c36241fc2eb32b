//! A node that lost its data, or was away while the log was purged, comes back by snapshot while
//! writes go on. A transfer that breaks resumes or starts over, and never leaves half a state.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::workload::{BackgroundLoad, Options as Work};
use cluster_tests::{
    Cluster, ClusterTestLeader, Exposition, NodeId, Options, TrafficSource, figure, rounds,
};
use reqwest::Method;
use serde_json::{Value, json};

use crate::failover::FAILURES;

const SOON: Duration = Duration::from_secs(10);
const LATER: Duration = Duration::from_secs(60);
/// How often the bytes of a transfer are looked at.
const LOOK: Duration = Duration::from_micros(300);

/// A cluster that makes snapshots, and purges its log, after a few hundred entries.
async fn start(proxy: bool) -> Cluster {
    let limits = ["snapshot_log_entries=200", "log_keep_bytes=16384"];
    let args =
        limits.iter().flat_map(|limit| ["--limit".to_owned(), (*limit).to_owned()]).collect();
    Cluster::start(3, Options { proxy, args, ..Options::default() }).await.unwrap()
}

/// A load that leaves the machine some room: entries are what counts here, not speed.
fn work(nodes: Vec<NodeId>) -> Work {
    Work {
        clients: 8,
        nodes,
        writes_percent: 80,
        rest: Some(Duration::from_millis(2)),
        ..Work::default()
    }
}

async fn metrics(cluster: &Cluster, id: NodeId) -> Result<Exposition> {
    let answer = cluster.client(id).get("/metrics").await?.ok()?;
    Exposition::parse(answer.body.as_str().unwrap_or_default())
}

/// How often the node says that it has installed a snapshot, over all its starts.
fn installed(cluster: &Cluster, id: NodeId) -> usize {
    let log = std::fs::read_to_string(cluster.node(id).log_path()).unwrap();
    log.matches("a snapshot was installed").count()
}

async fn wait_installed(cluster: &Cluster, id: NodeId, before: usize) {
    let more = || async {
        ensure!(installed(cluster, id) > before, "{} snapshots, as before", before);
        Ok(())
    };
    cluster.wait_until(LATER, "a snapshot to be installed", more).await.unwrap();
}

/// Waits until the leader's log no longer begins at or before `index`.
async fn wait_purged(cluster: &Cluster, index: f64) -> (f64, f64) {
    cluster
        .wait_until(LATER, &format!("the log to be purged beyond {index}"), || async {
            let leader = cluster.leader().await.map(|leader| leader.id);
            let Some(leader) = leader else { anyhow::bail!("no leader") };
            let metrics = metrics(cluster, leader).await?;
            let (last, held) =
                (metrics.value("aerodb_raft_commit_index")?, metrics.value("aerodb_log_entries")?);
            ensure!(last - held > index, "the log holds {held} entries up to {last}");
            Ok((last, held))
        })
        .await
        .unwrap()
}

/// Waits until the leader says that the node is healthy and close behind.
async fn wait_healthy(cluster: &Cluster, id: NodeId) {
    let healthy = || async {
        let Some(leader) = cluster.leader().await else { anyhow::bail!("no leader") };
        let status = cluster.status(leader.id).await?;
        let node =
            status["nodes"].as_array().into_iter().flatten().find(|node| node["id"] == id).cloned();
        let node = node.unwrap_or_default();
        ensure!(
            node["state"] == "healthy"
                && node["lag"]["entries"].as_u64().is_some_and(|lag| lag < 100),
            "{node}"
        );
        ensure!(node["snapshot_progress"].is_null(), "{node}");
        Ok(())
    };
    cluster.wait_until(LATER, &format!("node {id} to be healthy"), healthy).await.unwrap();
    cluster.wait_ready(LATER).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_restores_a_wiped_node_while_writes_go_on() {
    let cluster = start(false).await;
    let load = BackgroundLoad::start(&cluster, work(Vec::new())).await.unwrap();
    wait_purged(&cluster, 1.0).await;
    // A follower first, then the leader.
    for round in 0..rounds(2, 6) {
        let leader = cluster.wait_leader(SOON).await.unwrap();
        let victim = if round % 2 == 0 { leader.id % 3 + 1 } else { leader.id };
        let before = installed(&cluster, victim);
        cluster.node(victim).kill().unwrap();
        cluster.node(victim).wipe().unwrap();
        cluster.node(victim).start().unwrap();
        let begun = Instant::now();
        wait_installed(&cluster, victim, before).await;
        wait_healthy(&cluster, victim).await;
        eprintln!(
            "node {victim} (the leader was {}) was back after {:.1?}",
            leader.id,
            begun.elapsed()
        );
        // It counts again: writes go on with the other follower gone.
        let leader = cluster.wait_leader(SOON).await.unwrap();
        let third =
            cluster.ids().find(|id| *id != leader.id && *id != victim).unwrap_or(leader.id % 3 + 1);
        cluster.node(third).kill().unwrap();
        load.wait_progress(100, LATER).await.unwrap();
        cluster.node(third).start().unwrap();
        cluster.wait_ready(LATER).await.unwrap();
    }
    let report = load.stop().await;
    figure("snapshot_wiped_load", report.figures());
    let verified = report.verify(&cluster, LATER).await;
    eprintln!("verified: {verified:?}");
    report.assert_only_failures(&FAILURES);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_restores_a_node_behind_a_purged_log() {
    let cluster = start(false).await;
    let leader = cluster.wait_leader(SOON).await.unwrap();
    let away = leader.id % 3 + 1;
    let load =
        BackgroundLoad::start(&cluster, work(cluster.ids().filter(|id| *id != away).collect()))
            .await
            .unwrap();
    load.wait_progress(50, LATER).await.unwrap();
    let had = metrics(&cluster, away).await.unwrap().value("aerodb_raft_applied_index").unwrap();
    let before = installed(&cluster, away);
    cluster.node(away).kill().unwrap();
    load.wait_progress(1_000, LATER * 2).await.unwrap();
    let (last, held) = wait_purged(&cluster, had).await;
    eprintln!("node {away} had {had}; the log holds {held} entries up to {last}");
    cluster.node(away).start().unwrap();
    wait_installed(&cluster, away, before).await;
    wait_healthy(&cluster, away).await;
    load.wait_progress(50, LATER).await.unwrap();
    let report = load.stop().await;
    report.verify(&cluster, LATER).await;
    assert!(
        report.failures.is_empty(),
        "clients of the others notice nothing: {:?}",
        report.failures_by_code()
    );
}

/// A state of some tens of megabytes that does not compress, so that a transfer takes a while.
struct LargeSnapshotCluster {
    cluster: Cluster,
    leader: ClusterTestLeader,
    /// The receiver.
    node: NodeId,
    documents: u64,
    bytes: u64,
    /// From here on all documents are there. The received snapshot may end between here and the
    /// last write.
    whole: u64,
    revision: u64,
}

impl LargeSnapshotCluster {
    const BATCHES: u64 = 40;
    const PER_BATCH: u64 = 16;
    const PAD_BYTES: usize = 64 << 10;

    async fn start() -> Self {
        let cluster = start(true).await;
        let leader = cluster.wait_leader(SOON).await.unwrap();
        let client = cluster.client(leader.id);
        client
            .post("/admin/collections", &json!({"name": "big"}))
            .await
            .unwrap()
            .expect_status(201)
            .unwrap();
        let mut seed = 7_u64;
        let mut revision = 0;
        for batch in 0..Self::BATCHES {
            let document = |n| json!({"id": format!("{batch:03}-{n:02}"), "pad": noise(&mut seed, Self::PAD_BYTES)});
            let body: Vec<Value> = (0..Self::PER_BATCH).map(document).collect();
            let answer =
                client.post("/api/big", &body.into()).await.unwrap().expect_status(201).unwrap();
            revision = answer.revision().unwrap();
        }
        // Small writes make the log long enough for a snapshot that holds all of it.
        let had =
            metrics(&cluster, leader.id).await.unwrap().value("aerodb_raft_commit_index").unwrap();
        let (mut written, mut whole) = (0, None);
        while written < 700 {
            let writes = (0..10).map(|n| {
                let client = cluster.client(leader.id);
                async move {
                    client.put(&format!("/api/big/small-{n}"), &json!({"n": written + n})).await
                }
            });
            for answer in futures::future::join_all(writes).await {
                revision = revision.max(answer.unwrap().ok().unwrap().revision().unwrap());
            }
            written += 10;
            whole.get_or_insert(revision);
        }
        wait_purged(&cluster, had).await;
        cluster.wait_converged(LATER).await.unwrap();
        let documents = Self::BATCHES * Self::PER_BATCH + 10;
        let bytes = Self::BATCHES * Self::PER_BATCH * Self::PAD_BYTES as u64;
        let leader = cluster.wait_leader(SOON).await.unwrap();
        let whole = whole.unwrap();
        Self { node: leader.id % 3 + 1, cluster, leader, documents, bytes, whole, revision }
    }

    /// Kills the receiver and deletes what it has.
    fn lose(&self) {
        self.cluster.node(self.node).kill().unwrap();
        self.cluster.node(self.node).wipe().unwrap();
    }

    /// Bytes that the leader has sent to the receiver so far.
    fn sent(&self) -> u64 {
        self.cluster
            .network()
            .carried_bytes(TrafficSource::Node(self.leader.id), TrafficSource::Node(self.node))
    }

    /// Waits until `bytes` more have flowed and does `then`, at once: on one machine a transfer is
    /// over in a blink. False, without `then`, when a snapshot beyond `before` was installed
    /// earlier than that.
    fn once_flowed(&self, bytes: u64, before: usize, then: impl FnOnce()) -> bool {
        let (from, deadline) = (self.sent(), Instant::now() + LATER);
        tokio::task::block_in_place(|| {
            while self.sent() < from + bytes {
                if installed(&self.cluster, self.node) > before {
                    return false;
                }
                assert!(
                    Instant::now() < deadline,
                    "waited in vain for {bytes} bytes; {} came",
                    self.sent() - from
                );
                std::thread::sleep(LOOK);
            }
            then();
            true
        })
    }

    /// Whatever the receiver answers from its own state, it is nothing or all of it. True if it
    /// answered.
    async fn look(&self) -> Result<bool> {
        let client = self.cluster.client(self.node);
        let request = client.request(Method::GET, "/api/big?consistency=stale&limit=1&count=exact");
        // A node without data does not know the key either, and asks the leader: that may take a
        // while.
        let Ok(answer) = request.timeout(Duration::from_millis(500)).send().await else {
            return Ok(false);
        };
        if answer.status.is_success() {
            ensure!(
                answer.body["count"] == self.documents,
                "half a state: {}",
                answer.body["count"]
            );
            let revision = answer.revision();
            ensure!(
                revision >= Some(self.whole),
                "a state of its own, at {revision:?} and not {}",
                self.whole
            );
            return Ok(true);
        }
        ensure!(matches!(answer.status.as_u16(), 401 | 404 | 503), "{answer}");
        Ok(false)
    }

    /// Waits until it is back, holding it to [`Self::look`] all the while, then compares
    /// everything.
    async fn finish(&self, before: usize) {
        let back = || async {
            let answered = self.look().await.map_err(cluster_tests::give_up)?;
            ensure!(installed(&self.cluster, self.node) > before, "no snapshot installed");
            ensure!(answered, "it does not answer");
            Ok(())
        };
        self.cluster.wait_until(LATER, "the receiver to have it all", back).await.unwrap();
        wait_healthy(&self.cluster, self.node).await;
        let converged = self.cluster.wait_converged(LATER).await.unwrap();
        assert!(converged.digest.is_some() && converged.revision >= self.revision, "{converged:?}");
    }
}

/// Text that does not compress well: six bits a byte.
fn noise(seed: &mut u64, bytes: usize) -> String {
    let letters = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let letter = |_| {
        *seed ^= *seed << 13;
        *seed ^= *seed >> 7;
        *seed ^= *seed << 17;
        char::from(letters[(*seed % 64) as usize])
    };
    (0..bytes).map(letter).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_transfer_resumes_and_never_leaves_half_a_state() {
    let big = LargeSnapshotCluster::start().await;
    eprintln!(
        "{} documents, {} bytes; node {} receives from {}",
        big.documents, big.bytes, big.node, big.leader.id
    );

    // The network breaks, over and over.
    big.lose();
    let (before, from) = (installed(&big.cluster, big.node), big.sent());
    big.cluster.node(big.node).start().unwrap();
    let mut cuts = 0;
    while cuts < 6 && big.once_flowed(2 << 20, before, || big.cluster.partition(big.node)) {
        cuts += 1;
        assert_eq!(installed(&big.cluster, big.node), before, "the transfer was cut while it ran");
        big.look().await.unwrap();
        big.cluster.heal();
    }
    assert!(
        cuts >= 3,
        "the transfer was cut {cuts} times only: the state is too small for this test"
    );
    big.finish(before).await;
    let sent = big.sent() - from;
    figure("snapshot_cut", json!({"cuts": cuts, "state_bytes": big.bytes, "sent_bytes": sent}));
    // With a start over after each cut, nothing is resumed; that is allowed, but it must end.
    assert!(sent >= big.bytes / 2, "the state came over this network: {sent}");

    // The receiver dies in the middle, over and over.
    big.lose();
    let before = installed(&big.cluster, big.node);
    big.cluster.node(big.node).start().unwrap();
    let mut kills = 0;
    while kills < 3
        && big.once_flowed(4 << 20, before, || big.cluster.node(big.node).kill().unwrap())
    {
        kills += 1;
        big.cluster.node(big.node).start().unwrap();
    }
    assert!(
        kills >= 2,
        "the receiver was killed {kills} times only: the state is too small for this test"
    );
    big.finish(before).await;

    // And right after it has installed the snapshot.
    big.lose();
    let before = installed(&big.cluster, big.node);
    big.cluster.node(big.node).start().unwrap();
    wait_installed(&big.cluster, big.node, before).await;
    big.cluster.node(big.node).restart().unwrap();
    let there = || async {
        ensure!(big.look().await.map_err(cluster_tests::give_up)?, "it does not answer");
        Ok(())
    };
    big.cluster.wait_until(LATER, "the restarted receiver to answer", there).await.unwrap();
    wait_healthy(&big.cluster, big.node).await;
    big.cluster.wait_converged(LATER).await.unwrap();
}
