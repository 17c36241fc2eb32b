//! The scrub: reads all data at a limited rate, so that damage is found while replicas are intact.
//!
//! It verifies checkpoints, whose tables are hard links to the live ones. Checkpointing the log
//! flushes its memtables, which makes the write-ahead log on disk obsolete.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::kv::{KvStore, StoreEnv};
use aerodb_engine::{Engine, SharedDir};
use tokio::time::{sleep, timeout};

use super::{RepairUrgency, digests};
use crate::base::runtime::spawn::{run_blocking, run_in_background};
use crate::checkpoint;
use crate::messages::Inbox;
use crate::node::RaftNode;
use crate::storage::log::LOG_SPEC;
use crate::storage::snapshot::{SnapshotDir, manifest, remove};

/// An empty message under this topic starts a scrub.
pub(crate) const SCRUB_TOPIC: &str = "raft/scrub";
/// The longest time between two checks of the schedule.
const CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The longest delay before a scrub that could not read its data is repeated.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3_600);
/// The first scrubs of the nodes are spread over this many parts of the interval.
const STAGGER_SLOTS: u64 = 8;

pub(super) async fn accept_requests(node: Arc<RaftNode>, mut requests: Inbox) {
    while let Some(request) = requests.next().await {
        node.storage.integrity.live.lock().is_scrub_requested = true;
        node.storage.integrity.scrub_requested.notify_one();
        request.answer("accepted");
    }
}

/// Scrubs on request and once per interval.
pub(super) async fn run_schedule(node: Arc<RaftNode>, env: Arc<dyn StoreEnv>) {
    node.wait_until_caught_up().await;
    let (integrity, interval) = (&node.storage.integrity, node.options.scrub_interval);
    let interval_ms = interval.as_millis() as u64;
    // `scrub_epoch_ms` is when the current interval began. Backdate the first interval by node ID,
    // so that the nodes do not all scrub at once.
    if integrity.record().scrub_epoch_ms == 0 {
        let head_start_ms = interval_ms / STAGGER_SLOTS * (node.options.node_id % STAGGER_SLOTS);
        let epoch_ms = node.upkeep.clock.now_ms().saturating_sub(head_start_ms);
        update_record(&node, move |record| record.scrub_epoch_ms = epoch_ms).await;
    }
    let mut not_before = Duration::ZERO;
    loop {
        let age_ms = node.upkeep.clock.now_ms().abs_diff(integrity.record().scrub_epoch_ms);
        let is_due = !interval.is_zero()
            && age_ms >= interval_ms
            && node.upkeep.clock.monotonic() >= not_before;
        if is_due || integrity.live.lock().is_scrub_requested {
            scrub(&node, &env).await;
            not_before = node.upkeep.clock.monotonic() + interval.min(RETRY_DELAY_MAX);
        } else if interval.is_zero() {
            integrity.scrub_requested.notified().await;
        } else {
            let wait = interval.min(CHECK_INTERVAL_MAX);
            let _ = timeout(wait, integrity.scrub_requested.notified()).await;
        }
    }
}

async fn update_record(
    node: &RaftNode,
    change: impl FnOnce(&mut aerodb_proto::IntegrityRecord) + Send + 'static,
) {
    let integrity = node.storage.integrity.clone();
    let update = move || integrity.file.update(change);
    if let Err(error) = run_blocking(node.storage.spawner.as_ref(), update).await {
        tracing::warn!(%error, "cannot write the file `integrity`");
    }
}

async fn scrub(node: &Arc<RaftNode>, env: &Arc<dyn StoreEnv>) {
    let (integrity, clock) = (&node.storage.integrity, &node.upkeep.clock);
    {
        let mut live = integrity.live.lock();
        (live.is_scrubbing, live.is_scrub_requested) = (true, false);
    }
    integrity.metrics.update(&integrity.status());
    let started = clock.monotonic();
    match verify_all(node, env).await {
        Ok(bytes) => {
            let duration_ms = (clock.monotonic() - started).as_millis() as u64;
            let now_ms = clock.now_ms();
            update_record(node, move |record| {
                (record.scrub_epoch_ms, record.last_scrub_ms) = (now_ms, now_ms);
                (record.last_scrub_bytes, record.last_scrub_duration_ms) = (bytes, duration_ms);
            })
            .await;
            integrity.live.lock().scrubs += 1;
            integrity.metrics.scrub_bytes.inc_by(bytes);
            tracing::info!(event = "scrub_finished", bytes, duration_ms, "scrub finished");
            digests::request_comparison(node);
        }
        Err(error) if error.kind() == io::ErrorKind::InvalidData => {
            integrity.report_damage(&error.to_string(), RepairUrgency::WhenSafe);
        }
        Err(error) => {
            tracing::error!(%error, "the scrub cannot read this node's data");
            integrity.live.lock().other_damage = Some(format!("the scrub failed: {error}"));
        }
    }
    integrity.live.lock().is_scrubbing = false;
    integrity.metrics.update(&integrity.status());
}

/// Returns the bytes that were verified. Damage is an error of the kind `InvalidData`.
async fn verify_all(node: &RaftNode, env: &Arc<dyn StoreEnv>) -> io::Result<u64> {
    let (storage, rate) = (&node.storage, node.options.scrub_bytes_per_second.max(1));
    let snapshot = node.consensus.raft.get_snapshot().await.map_err(io::Error::other)?;
    let copies = SharedDir::new(checkpoint::root(&node.options.data_dir).join("scrub"));
    // Mark the directory for deletion on drop.
    copies.retire();
    let stores = ScrubbedStores {
        env: env.clone(),
        engine: storage.engine.clone(),
        log: storage.log_db.clone(),
        rate,
    };
    let verify = move || stores.verify(copies.path());
    let (mut bytes, tables) = run_in_background(&*storage.spawner, "aerodb-scrub", verify).await?;
    if let Some(snapshot) = snapshot {
        bytes += verify_snapshot(node, &snapshot.snapshot, &tables, rate).await?;
    }
    // The extension scrubs data that this crate does not store, such as file content.
    let extension = storage.integrity.live.lock().extension.clone();
    let extended = match extension {
        Some(extension) => extension(rate).await,
        None => Ok(0),
    };
    storage.integrity.live.lock().other_damage = extended.as_ref().err().cloned();
    Ok(bytes + extended.unwrap_or(0))
}

/// The names and inode numbers of files.
type FileIdentities = BTreeSet<(std::ffi::OsString, u64)>;

/// The two stores of a node.
struct ScrubbedStores {
    env: Arc<dyn StoreEnv>,
    engine: Arc<Engine>,
    log: Arc<dyn KvStore>,
    rate: u64,
}

impl ScrubbedStores {
    /// Verifies checkpoints in `dir`. Returns their size, and the files of the state.
    fn verify(&self, dir: &Path) -> io::Result<(u64, FileIdentities)> {
        let (state, log) = (dir.join("state"), dir.join("log"));
        remove(dir)?;
        fs::create_dir_all(dir)?;
        self.log.checkpoint(&log)?;
        self.env.verify(&log, &LOG_SPEC, Some(self.rate))?;
        let (log_bytes, _) = list_files(&log)?;
        remove(&log)?;
        self.engine.verify_pointer()?;
        self.engine.checkpoint(&state)?;
        self.engine.verify_copy(&state, Some(self.rate))?;
        let (state_bytes, files) = list_files(&state)?;
        Ok((log_bytes + state_bytes, files))
    }
}

/// Returns the total size of the files in `dir`, and the identities of those that are hard links.
fn list_files(dir: &Path) -> io::Result<(u64, FileIdentities)> {
    let (mut bytes, mut files) = (0, FileIdentities::new());
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let metadata = entry.metadata()?;
        bytes += metadata.len();
        // Skip files without another link. They are deleted with the checkpoint, and an unverified
        // file could then reuse their inode number.
        if metadata.nlink() > 1 {
            files.insert((entry.file_name(), metadata.ino()));
        }
    }
    Ok((bytes, files))
}

/// Verifies the files of the snapshot that it does not share with the state.
async fn verify_snapshot(
    node: &RaftNode,
    snapshot: &SnapshotDir,
    verified: &FileIdentities,
    rate: u64,
) -> io::Result<u64> {
    let (spawner, dir) = (node.storage.spawner.as_ref(), snapshot.path().to_owned());
    if let Err(error) = run_blocking(spawner, move || manifest::read(&dir)).await {
        let is_missing = error.kind() == io::ErrorKind::NotFound;
        let kind = if is_missing { io::ErrorKind::InvalidData } else { error.kind() };
        return Err(io::Error::new(kind, format!("cannot read the snapshot's manifest: {error}")));
    }
    let mut bytes = 0;
    for file in &snapshot.manifest.files {
        let inode = fs::metadata(snapshot.path().join(&file.name)).map(|found| found.ino());
        if inode.is_ok_and(|inode| verified.contains(&(file.name.as_str().into(), inode))) {
            continue;
        }
        let (dir, listed) = (snapshot.path().to_owned(), file.clone());
        run_blocking(spawner, move || manifest::verify_file(&dir, &listed)).await?;
        bytes += file.size_bytes;
        sleep(Duration::from_secs_f64(file.size_bytes as f64 / rate as f64)).await;
    }
    Ok(bytes)
}
