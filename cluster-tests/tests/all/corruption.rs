//! Files of a running node are damaged at random under load, on one node at a time. A scrub and a
//! supervisor that restarts exited nodes must be enough to repair each one. No acknowledged write
//! may be lost, and clients may see no more than a failover.
//!
//! `AERODB_TEST_SEED` selects another sequence of corruptions.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster_tests::workload::{BackgroundLoad, Options as LoadOptions};
use cluster_tests::{
    Cluster, DataFileClass, FileDamage, NodeId, Options, ScrubStep, ScrubWatch, SeededDice,
    StallRecorder, figure, find_member, give_up, longest, median, rounds, wait_until,
};
use reqwest::Method;
use serde_json::json;

/// The longest failover that the failover test accepts.
const FAILOVER_MAX: Duration = Duration::from_millis(2_500);
/// A scheduling delay of this length shows that the machine was overloaded, which excuses a stall.
const MACHINE_STALL_MIN: Duration = Duration::from_millis(50);
/// The errors that clients may see during a failover, or from the damaged node before it exits.
const FAILOVER_ERRORS: [&str; 8] = [
    "fenced",
    "connect",
    "broken",
    "starting",
    "no_leader",
    "quorum_lost",
    "deadline_exceeded",
    "outcome_unknown",
];

/// From the corruption until a scrub finds the node intact.
const REPAIR_MAX: Duration = Duration::from_secs(60);
const DEADLINE: Duration = Duration::from_secs(60);

/// Frequent snapshots and purges put data into every class of files. The test repairs far more
/// often than a node may by default.
const LIMITS: [&str; 3] =
    ["snapshot_log_entries=500", "log_keep_bytes=65536", "repairs_per_hour_max=1000"];

const FILES: u64 = 4;
const FILE_BYTES: usize = 200_000;

/// A damaged file.
struct InjectedDamage {
    path: PathBuf,
    class: DataFileClass,
    damage: FileDamage,
    /// The content of the file right after the damage; `None` if it was deleted.
    content: Option<Vec<u8>>,
}

impl InjectedDamage {
    /// Damages a random file of `class`. Fails if there is none, or if the damage changes nothing.
    /// The node must be paused, or a file that it has just replaced could be recorded as damaged.
    fn inject(data_dir: &Path, class: DataFileClass, dice: &mut SeededDice) -> Result<Self> {
        let mut files = class.list_files(data_dir)?;
        ensure!(!files.is_empty(), "the node has no file of class {class:?}");
        let path = files.swap_remove(dice.below(files.len() as u64) as usize);
        let before = fs::read(&path)?;
        ensure!(!before.is_empty(), "{path:?} is empty");
        let damage = FileDamage::choose(before.len() as u64, |end| dice.below(end));
        damage.apply(&path)?;
        let content = fs::read(&path).ok();
        ensure!(content.as_ref() != Some(&before), "{damage:?} did not change {path:?}");
        Ok(Self { path, class, damage, content })
    }

    /// Checks on disk that the damage is gone, so that the test does not rely on the node's report.
    fn check_gone(&self) -> Result<()> {
        use DataFileClass::{Chunk, Integrity, LogCurrent, LogSynced, Pointer, StateCurrent};
        let now = match fs::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            now => Some(now?),
        };
        let is_gone = match (self.class, &self.content, now) {
            // These files keep their names, so they must exist.
            (Chunk | Integrity | LogCurrent | LogSynced | Pointer, _, None) => false,
            (StateCurrent, _, None) => !self.path.parent().is_some_and(|dir| dir.exists()),
            (_, None, _) | (_, _, None) => true,
            // A truncated file shares its first bytes with an intact one.
            (_, Some(damaged), Some(now)) if matches!(self.damage, FileDamage::Truncate { .. }) => {
                now != *damaged
            }
            // The node may have appended to the file.
            (_, Some(damaged), Some(now)) => !now.starts_with(damaged),
        };
        ensure!(is_gone, "{:?} is still {}", self.path, self.damage.kind());
        Ok(())
    }
}

/// Acts as the supervisor of the damaged node. Any other exit is a failure.
fn restart_if_exited(cluster: &Cluster, victim: NodeId) -> Result<()> {
    for node in cluster.nodes() {
        let Some(status) = node.exit_status() else { continue };
        if node.id() != victim || status.code().is_none() {
            return Err(give_up(format!("node {} exited: {status}", node.id())));
        }
        node.start()?;
    }
    Ok(())
}

/// Scrubs `victim` until it is intact and ready.
async fn wait_repaired(cluster: &Cluster, victim: NodeId, injected: &InjectedDamage) -> Result<()> {
    let (node, client) = (cluster.node(victim), cluster.client(victim));
    let saved = Cell::new(ScrubWatch::default());
    wait_until(REPAIR_MAX, "the repair", || async {
        restart_if_exited(cluster, victim)?;
        let pid = node.pid().context("the node has exited")?;
        let mut watch = saved.get();
        if watch.observe(victim, pid, &cluster.status(victim).await?)? == ScrubStep::Request {
            client.post(&format!("/cluster/nodes/{victim}/scrub"), &json!({})).await?.ok()?;
            watch.set_requested();
            saved.set(watch);
            bail!("a scrub was requested");
        }
        client.get("/health/ready").await?.ok()?;
        ensure!(!node.data_dir().join("quarantine").exists(), "quarantined data remains");
        injected.check_gone()
    })
    .await
}

async fn count_repairs(cluster: &Cluster, id: NodeId) -> u64 {
    let count = || async {
        let status = cluster.status(id).await?;
        find_member(&status, id)?["integrity"]["repairs"].as_u64().context("no repair count")
    };
    cluster.wait_until(DEADLINE, "the repair count", count).await.unwrap()
}

fn file_content(number: u64) -> String {
    let mut dice = SeededDice(number);
    (0..FILE_BYTES).map(|_| char::from(b'a' + dice.below(26) as u8)).collect()
}

async fn upload_files(cluster: &Cluster) -> Result<()> {
    let client = cluster.client(1);
    client.post("/storage/v1/bucket", &json!({"id": "files"})).await?.ok()?;
    for number in 0..FILES {
        let request = client.request(Method::POST, &format!("/storage/v1/object/files/{number}"));
        request.bytes("text/plain", file_content(number)).send().await?.ok()?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupted_live_data_is_repaired_without_an_operator() {
    let rounds = rounds(4, 100);
    let seed = std::env::var("AERODB_TEST_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut dice = SeededDice(seed);
    let args = LIMITS.iter().map(|limit| format!("--limit={limit}")).collect();
    let options = Options { proxy: false, args, ..Options::default() };
    let cluster = Cluster::start(3, options).await.unwrap();
    upload_files(&cluster).await.unwrap();
    let machine = StallRecorder::watch();
    let rest = Some(Duration::from_millis(20));
    let options = LoadOptions { clients: 6, writes_percent: 80, rest, ..LoadOptions::default() };
    let load = BackgroundLoad::start(&cluster, options).await.unwrap();

    let (mut repair_times, mut counts) = (Vec::new(), BTreeMap::<String, u64>::new());
    let mut classes = Vec::new();
    let started = Instant::now();
    for round in 1..=rounds {
        load.wait_progress(100, DEADLINE).await.unwrap();
        // Every class has its turn, in random order. The first one is certain to need a repair.
        if classes.is_empty() {
            classes = DataFileClass::ALL.to_vec();
        }
        let drawn = classes.swap_remove(dice.below(classes.len() as u64) as usize);
        let class = if round == 1 { DataFileClass::StateTable } else { drawn };
        let victim = 1 + dice.below(3);
        let inject = || {
            let data_dir = cluster.node(victim).data_dir();
            let damage = || InjectedDamage::inject(data_dir, class, &mut dice);
            std::future::ready(cluster.run_while_paused([victim], damage))
        };
        let injected = cluster.wait_until(DEADLINE, "a file to damage", inject).await.unwrap();
        let damaged_at = Instant::now();
        let what = format!("round {round}: {:?} in {:?}", injected.damage, injected.path);
        if let Err(error) = wait_repaired(&cluster, victim, &injected).await {
            panic!("{what}: {error:#}");
        }
        repair_times.push(damaged_at.elapsed());
        eprintln!("{what}: repaired in {:.1?}", damaged_at.elapsed());
        for name in [format!("{class:?}"), injected.damage.kind().to_owned()] {
            *counts.entry(name).or_default() += 1;
        }
        cluster.wait_ready(DEADLINE).await.unwrap();
    }
    load.wait_progress(100, DEADLINE).await.unwrap();
    let report = load.stop().await;

    // A stall is a period in which no client had a write acknowledged.
    let mut acknowledged: Vec<Instant> = report.writes.iter().map(|write| write.ended).collect();
    acknowledged.retain(|time| *time >= started);
    acknowledged.sort();
    let stalls = acknowledged.windows(2).map(|pair| (pair[1] - pair[0], pair[0]));
    let longest_stall = stalls.clone().map(|(stall, _)| stall).max().unwrap();
    let too_long: Vec<_> = stalls
        .filter(|&(stall, from)| {
            stall > FAILOVER_MAX && machine.worst(from, from + stall) < MACHINE_STALL_MIN
        })
        .collect();

    // A restart finds damage that a running node never reads.
    let mut repairs = 0;
    for id in cluster.ids() {
        let before = count_repairs(&cluster, id).await;
        cluster.node(id).terminate(DEADLINE).await.unwrap();
        cluster.node(id).start().unwrap();
        cluster.wait_ready(DEADLINE).await.unwrap();
        assert_eq!(count_repairs(&cluster, id).await, before, "damage remained on node {id}");
        repairs += before;
    }
    figure("corruption_load", report.figures());
    figure(
        "corruption",
        json!({
            "rounds": rounds, "seed": seed, "damage": counts, "repairs_reported": repairs,
            "median_repair_ms": median(&repair_times).as_millis() as u64,
            "slowest_repair_ms": longest(&repair_times).as_millis() as u64,
            "longest_client_stall_ms": longest_stall.as_millis() as u64,
        }),
    );

    report.verify(&cluster, DEADLINE).await;
    report.assert_only_failures(&FAILOVER_ERRORS);
    assert!(report.unresolved.is_empty(), "writes without a response: {:?}", report.unresolved);
    assert!(too_long.is_empty(), "writes stalled for longer than a failover: {too_long:?}");
    for (id, number) in cluster.ids().flat_map(|id| (0..FILES).map(move |number| (id, number))) {
        let path = format!("/storage/v1/object/files/{number}");
        let file = cluster.client(id).get(&path).await.unwrap().ok().unwrap();
        assert!(file.body == file_content(number), "file {number} differs on node {id}");
    }
}
