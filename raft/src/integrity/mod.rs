//! Detection of disk corruption, and repair from the other replicas (invariant A7).
//!
//! A running node never repairs anything in place. It records that its data is suspect and exits.
//! The next start verifies the data and quarantines what is damaged ([`opener`]). A lost state is
//! replaced by a snapshot ([`state_transfer`]), and a lost log is relearned (`start::relearn`).
//! Only a failed checksum or a missing file leads to a repair, so a bug that fences every node does
//! not make them discard their data. An outdated state is also replaced in this way if the disk is
//! too small for two copies ([`state_discard`]).

mod digests;
mod metrics;
mod opener;
mod quarantine;
mod record;
mod restart;
mod scrub;
mod state_discard;
mod state_transfer;

use std::io;
use std::path::Path;
use std::sync::Arc;

use aerodb_engine::kv::StoreEnv;
use aerodb_proto::{self as proto, LogLoss};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus::Registry;
use tokio::sync::Notify;

pub(crate) use self::digests::diverged_members;
use self::metrics::IntegrityMetrics;
pub(crate) use self::opener::StoreOpener;
pub(crate) use self::quarantine::preserve_quarantine;
use self::record::IntegrityFile;
pub(crate) use self::scrub::SCRUB_TOPIC;
pub(crate) use self::state_discard::cancel_state_discard;
pub(crate) use self::state_transfer::SnapshotRequest;
use crate::network::PeerClientFactory;
use crate::node::RaftNode;

/// Scrubs data outside this crate at the given bytes per second. Returns the bytes that it read, or
/// a description of damage that it could not repair.
pub type ScrubExtension = Arc<dyn Fn(u64) -> BoxFuture<'static, Result<u64, String>> + Send + Sync>;

/// When a node that has found damage restarts to repair it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RepairUrgency {
    /// As soon as the cluster can spare it.
    WhenSafe,
    /// At once, because the damage blocks another node.
    Immediate,
}

/// A node's record of the health of its data.
pub(crate) struct Integrity {
    file: IntegrityFile,
    live: Mutex<LiveIntegrity>,
    metrics: IntegrityMetrics,
    scrub_requested: Notify,
    damage_reported: Notify,
}

/// The health information that is kept only in memory.
#[derive(Default)]
struct LiveIntegrity {
    log_loss: LogLoss,
    /// Damage that a restart repairs.
    damage: Option<(RepairUrgency, String)>,
    /// Damage that a restart does not repair: unreadable files, or what the extension reports.
    other_damage: Option<String>,
    extension: Option<ScrubExtension>,
    is_scrub_requested: bool,
    is_scrubbing: bool,
    scrubs: u64,
    is_digesting: bool,
    is_discarding_state: bool,
    digest_index: u64,
    digest: String,
}

impl Integrity {
    pub(crate) fn open(data_dir: &Path, registry: &Registry) -> io::Result<Self> {
        let integrity = Self {
            file: IntegrityFile::open(data_dir)?,
            live: Mutex::default(),
            metrics: IntegrityMetrics::new(registry).map_err(io::Error::other)?,
            scrub_requested: Notify::new(),
            damage_reported: Notify::new(),
        };
        integrity.metrics.update(&integrity.status());
        Ok(integrity)
    }

    /// The content of the file `integrity`.
    pub(crate) fn record(&self) -> Arc<proto::IntegrityRecord> {
        self.file.current()
    }

    /// What this node may have lost of its log.
    pub(crate) fn log_loss(&self) -> LogLoss {
        self.live.lock().log_loss
    }

    pub(crate) fn set_log_loss(&self, loss: LogLoss) {
        self.live.lock().log_loss = loss;
    }

    pub(crate) fn set_extension(&self, extension: Option<ScrubExtension>) {
        let _former = std::mem::replace(&mut self.live.lock().extension, extension);
    }

    /// Makes the next start verify all data. Blocks on the disk.
    pub(crate) fn verify_at_next_start(&self) {
        if let Err(error) = self.file.update(|record| record.verify_at_start = true) {
            tracing::warn!(%error, "cannot schedule a verification of the data for the next start");
        }
    }

    /// Reports damage that a restart repairs.
    pub(crate) fn report_damage(&self, damage: &str, urgency: RepairUrgency) {
        {
            let mut live = self.live.lock();
            if live.damage.as_ref().is_some_and(|(known, _)| *known >= urgency) {
                return;
            }
            live.damage = Some((urgency, damage.to_owned()));
        }
        tracing::error!(event = "damage_found", damage, "found corrupted data on this node");
        self.metrics.update(&self.status());
        self.damage_reported.notify_one();
    }

    /// The status that other members see.
    pub(crate) fn status(&self) -> proto::IntegrityStatus {
        let (record, live) = (self.record(), self.live.lock());
        let damage = live.damage.as_ref().map(|(_, damage)| damage);
        proto::IntegrityStatus {
            repairs: record.repairs,
            last_repair_ms: record.recent_repairs_ms.last().copied().unwrap_or(0),
            last_repair: record.last_repair.clone(),
            damage: damage.or(live.other_damage.as_ref()).cloned().unwrap_or_default(),
            awaits_restart: damage.is_some(),
            is_scrubbing: live.is_scrubbing || live.is_scrub_requested,
            scrubs: live.scrubs,
            last_scrub_ms: record.last_scrub_ms,
            last_scrub_bytes: record.last_scrub_bytes,
            last_scrub_duration_ms: record.last_scrub_duration_ms,
            digest_index: live.digest_index,
            digest: live.digest.clone(),
        }
    }
}

/// Starts the background tasks of a running node.
pub(crate) fn start(node: &Arc<RaftNode>, env: Arc<dyn StoreEnv>, sender: PeerClientFactory) {
    let inbox = |topic| node.network.messages.inbox(topic);
    let (snapshot_requests, scrub_requests, digest_requests) =
        (inbox(state_transfer::TOPIC), inbox(SCRUB_TOPIC), inbox(digests::TOPIC));
    spawn_until_stopped(node, record::refresh_identity_copy(node.clone()));
    spawn_until_stopped(node, quarantine::clear_after_recovery(node.clone()));
    spawn_until_stopped(node, restart::restart_when_damaged(node.clone()));
    spawn_until_stopped(node, state_discard::discard_when_needed(node.clone()));
    spawn_until_stopped(node, state_transfer::serve(node.clone(), snapshot_requests, sender));
    spawn_until_stopped(node, scrub::accept_requests(node.clone(), scrub_requests));
    spawn_until_stopped(node, scrub::run_schedule(node.clone(), env));
    spawn_until_stopped(node, digests::serve(node.clone(), digest_requests));
    crate::node::spawn_periodic(node, digests::COMPARE_EVERY, digests::report_divergence);
    let node = node.clone();
    tokio::spawn(async move {
        node.upkeep.stop.cancelled().await;
        // Break a reference cycle: the extension holds a handle of this node.
        node.storage.integrity.set_extension(None);
    });
}

fn spawn_until_stopped(node: &RaftNode, work: impl Future<Output = ()> + Send + 'static) {
    let stop = node.upkeep.stop.clone();
    tokio::spawn(async move { stop.run_until_cancelled(work).await });
}
