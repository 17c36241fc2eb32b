//! A node's background tasks, which [`start`] and [`start_data_tasks`] spawn. This file has those
//! that:
//!
//! - poll the other members and update metrics;
//! - check the storage, take Raft snapshots and purge the log;
//! - on the leader, expire old history and idempotency keys;
//! - give a new cluster its identity.
//!
//! The submodules have the leader's other tasks: index builds, document expiry, raising the feature
//! level, suspending heartbeats after quorum loss, restoring named snapshots, vacuums, and
//! training vector indexes.

mod build;
mod compaction_batches;
mod disk_budget;
mod expire;
mod levels;
mod log;
mod log_budget;
mod log_demands;
mod oversized_entries;
mod reclaim;
mod silence;
mod snapshots;
mod tombstones;
pub(crate) mod vacuum;
mod vectors;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use aerodb_engine::Engine;
use aerodb_engine::view::QueryError;
use aerodb_proto as proto;
use openraft::async_runtime::watch::WatchReceiver;
use proto::command::Op;
use proto::{Command, outcome};
use tokio::time::{Instant, sleep};

use self::compaction_batches::CompactionBatches;
use self::snapshots::EvictionPacer;
use crate::base::applied_position::AppliedPosition;
use crate::base::metrics::Metrics;
use crate::base::runtime::spawn::run_blocking;
use crate::base::time::clock::Clock;
use crate::base::time::cluster_clock::VoterClock;
use crate::base::time::lag;
use crate::members;
use crate::members::generate_cluster_id;
use crate::members::reports::{self, SILENCE_MAX, STATUS_POLL_INTERVAL};
use crate::members::topology::{Lag, LagSample};
use crate::node::{RaftNode, spawn_periodic};
use crate::read::lease;
use crate::storage::log::write_cluster_id;

/// Followers are polled once in this many rounds. The leader is polled in every round.
const FOLLOWER_POLL_ROUNDS: u64 = 2;
/// How often storage maintenance runs, and a paused leader tries to transfer leadership.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// How often the leader runs garbage collection and looks for vector indexes to train.
const GC_INTERVAL: Duration = Duration::from_secs(10);
/// How often lag is sampled and disk usage is measured. `SAMPLES_MAX` samples are kept.
const SAMPLE_EVERY: Duration = Duration::from_secs(10);
const SAMPLES_MAX: usize = 360;
/// The maximum number of idempotency keys deleted per command, and per garbage collection round.
const KEYS_PER_COMMAND: usize = 1_000;
const KEYS_PER_ROUND: usize = 100_000;
/// The delay between checks of whether this node has caught up.
const RECOVERY_PAUSE: Duration = Duration::from_millis(20);
/// The timeout of the node's internal commands.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts the background tasks that also run below the lowest supported feature level.
pub(crate) fn start(node: &Arc<RaftNode>) {
    tokio::spawn(wait_for_recovery(node.clone()));
    tokio::spawn(watch_raft_metrics(node.clone()));
    let rounds = Arc::new(AtomicU64::new(0));
    spawn_periodic(node, STATUS_POLL_INTERVAL, move |node| {
        poll_members(node, rounds.fetch_add(1, Ordering::Relaxed))
    });
    let compactions = Arc::new(CompactionBatches::default());
    reclaim::start(node, compactions.clone());
    vacuum::start(node, compactions.clone());
    spawn_periodic(node, MAINTENANCE_INTERVAL, move |node| {
        maintain_storage(node, compactions.clone())
    });
    spawn_periodic(node, MAINTENANCE_INTERVAL, members::pause::transfer_leadership_if_paused);
    spawn_periodic(node, STATUS_POLL_INTERVAL, members::leader_fitness::yield_to_fitter_voter);
    spawn_periodic(node, SAMPLE_EVERY, sample_lag_and_disk);
    disk_budget::start(node);
    tokio::spawn(initialize_cluster(node.clone()));
    tokio::spawn(levels::raise_feature_level(node.clone()));
    tokio::spawn(oversized_entries::purge_oversized_entries(node.clone()));
    tokio::spawn(silence::suspend_heartbeats_on_quorum_loss(node.clone()));
    tokio::spawn(members::leader_zone::return_leadership(node.clone()));
    if node.options.leader_leases {
        spawn_periodic(node, lease::RENEW_EVERY, lease::renew_lease);
    }
}

/// Starts the background tasks that change data, which needs a supported feature level.
pub(crate) fn start_data_tasks(node: &Arc<RaftNode>) {
    let pacer = Arc::new(EvictionPacer::default());
    spawn_periodic(node, GC_INTERVAL, move |node| collect_garbage(node, pacer.clone()));
    spawn_periodic(node, GC_INTERVAL, vectors::train_index);
    tombstones::start(node);
    tokio::spawn(build::build_indexes(node.clone()));
    tokio::spawn(expire::expire_documents(node.clone()));
    tokio::spawn(snapshots::restore_collections(node.clone()));
    tokio::spawn(members::reconcile_members(node.clone()));
}

/// Waits until this node has applied what the cluster had committed. Until then, its state may be
/// older than it was before the restart, because the state has no write-ahead log.
async fn wait_for_recovery(node: Arc<RaftNode>) {
    loop {
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            done = node.consensus.raft.wait_for_recovery(Some(Duration::from_secs(10))) => match done {
                Ok(_) => break,
                Err(error) => tracing::debug!(%error, "not caught up yet"),
            },
        }
        // If Raft has stopped by itself, the call always returns immediately. Avoid a busy loop.
        sleep(RECOVERY_PAUSE).await;
    }
    node.upkeep.recovered.send_replace(true);
    tracing::info!(applied = node.storage.applied.borrow().index, "this node has caught up");
}

/// Updates the Raft gauges whenever Raft reports a change. Polling would wake an idle node.
async fn watch_raft_metrics(node: Arc<RaftNode>) {
    let (mut data, mut server) =
        (node.consensus.raft.data_metrics(), node.consensus.raft.server_metrics());
    let read_progress = |node: &RaftNode| {
        (
            node.consensus.committed_index(),
            *node.storage.applied.borrow(),
            *node.consensus.leadership.borrow(),
        )
    };
    let mut previous = read_progress(&node);
    update_raft_metrics(&node);
    loop {
        let changed = tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            changed = data.changed() => changed,
            changed = server.changed() => changed,
        };
        if changed.is_err() {
            return;
        }
        update_raft_metrics(&node);
        let current = read_progress(&node);
        // Throttle the updates after real progress, so that they do not run for every write. A
        // heartbeat also ends the wait above, but it is no progress and needs no delay.
        if std::mem::replace(&mut previous, current) != current {
            tokio::select! {
                () = node.upkeep.stop.cancelled() => return,
                () = sleep(lag::STEP) => {}
            }
        }
    }
}

/// Sets the gauges of term, role, quorum and log position. Also records when the commit index was
/// reached, which [`compute_lags`] needs to express lag in seconds.
fn update_raft_metrics(node: &RaftNode) {
    let (leadership, applied): (_, AppliedPosition) =
        (*node.consensus.leadership.borrow(), *node.storage.applied.borrow());
    let committed = node.consensus.committed_index();
    node.upkeep.lag_clock.lock().record(node.upkeep.clock.monotonic(), committed);
    let metrics = &node.upkeep.metrics;
    metrics.term.set(leadership.term as i64);
    metrics.is_leader.set(i64::from(node.leads_majority()));
    metrics.has_quorum.set(i64::from(node.has_quorum()));
    metrics.commit_index.set(committed as i64);
    metrics.applied_index.set(applied.index as i64);
    metrics.revision.set(applied.revision as i64);
}

/// Polls the other members' statuses, then updates the metrics and cluster time from them.
async fn poll_members(node: Arc<RaftNode>, round: u64) {
    // Raft reports no change when a quorum times out, so refresh the gauges here too.
    update_raft_metrics(&node);
    node.record_own_commit_report();
    members::vault_keys::compare_vault_keys(&node);
    let others: Vec<u64> = node.network.peers.others().into_keys().collect();
    let leader = node.consensus.leadership.borrow().leader;
    // Equal disks fill together, and the followers' reports then decide whether writes stop.
    let polls_all = round.is_multiple_of(FOLLOWER_POLL_ROUNDS)
        || node.upkeep.process.disk_headroom().is_nearly_full();
    let due = |id: &&u64| polls_all || Some(**id) == leader;
    futures::future::join_all(
        others.iter().filter(due).map(|&id| reports::poll_status(node.clone(), id)),
    )
    .await;
    node.upkeep.member_reports.lock().retain(|id, _| others.contains(id));
    export_lag(&node);
    export_peer_silence(&node);
    export_feature_levels(&node);
    compare_clocks(&node);
    members::settings::monitor_settings(&node).await;
}

/// Exports replication lag. The leader exports that of its followers, and a follower its own.
fn export_lag(node: &RaftNode) {
    let (entries, seconds) = (&node.upkeep.metrics.lag_entries, &node.upkeep.metrics.lag_seconds);
    let lags = compute_lags(node);
    entries.reset();
    seconds.reset();
    for (id, lag) in lags {
        let is_exported = if node.consensus.is_leader() {
            id != node.options.node_id
        } else {
            id == node.options.node_id
        };
        if is_exported {
            let label = id.to_string();
            entries.with_label_values(&[&label]).set(lag.entries as i64);
            seconds.with_label_values(&[&label]).set(lag.seconds);
        }
    }
}

/// On the leader, exports the time since each peer's last response, or since startup if it has
/// never responded.
fn export_peer_silence(node: &RaftNode) {
    let silence = &node.upkeep.metrics.peer_silent_seconds;
    silence.reset();
    if !node.consensus.is_leader() {
        return;
    }
    let now = node.upkeep.clock.monotonic();
    for id in node.network.peers.others().into_keys() {
        let last_contact =
            node.upkeep.member_report(id).map(|report| report.at).unwrap_or_default();
        let silent = now.saturating_sub(last_contact);
        silence.with_label_values(&[&id.to_string()]).set(silent.as_secs_f64());
    }
}

/// Compares this node's clock with those of the other voters.
fn compare_clocks(node: &RaftNode) {
    let now = node.upkeep.clock.monotonic();
    let reported = |id: u64| match node.upkeep.member_report(id) {
        Some(report) if now.saturating_sub(report.at) <= SILENCE_MAX => report.clock,
        _ => VoterClock::Silent,
    };
    let others = node.network.peers.voters().into_iter().filter(|id| *id != node.options.node_id);
    node.upkeep.time.compare(&others.map(reported).collect::<Vec<_>>());
    let ahead_ms = node.upkeep.time.verdict().ahead_ms().unwrap_or(0);
    node.upkeep.metrics.clock_ahead_seconds.set(ahead_ms as f64 / 1e3);
}

/// Exports the cluster's feature level, and the highest level that each member's binary supports.
fn export_feature_levels(node: &RaftNode) {
    node.upkeep.metrics.feature_level.set(i64::from(node.storage.engine.meta().level_in_force()));
    let gauges = &node.upkeep.metrics.program_feature_level;
    gauges.reset();
    let own = (node.options.node_id, node.options.feature_level);
    let others = node
        .upkeep
        .member_reports
        .lock()
        .iter()
        .map(|(id, report)| (*id, report.status.feature_level))
        .collect::<Vec<_>>();
    for (id, level) in others.into_iter().chain([own]) {
        gauges.with_label_values(&[&id.to_string()]).set(i64::from(level));
    }
}

/// Computes how far each member's applied index is behind this node's commit index.
fn compute_lags(node: &RaftNode) -> BTreeMap<u64, Lag> {
    let committed = node.consensus.committed_index();
    let now = node.upkeep.clock.monotonic();
    let mut applied: BTreeMap<u64, u64> = node
        .upkeep
        .member_reports
        .lock()
        .iter()
        .map(|(id, report)| (*id, report.status.applied.map_or(0, |id| id.index)))
        .collect();
    applied.insert(node.options.node_id, node.storage.applied.borrow().index);
    let clock = node.upkeep.lag_clock.lock();
    let lag = |id: u64, applied: u64| {
        let entries = committed.saturating_sub(applied);
        let seconds = if entries == 0 { 0.0 } else { clock.behind(now, applied).as_secs_f64() };
        let snapshot_bytes = node.count_missing_snapshot_bytes(id);
        Lag { entries, bytes: entries * node.average_entry_bytes(), seconds, snapshot_bytes }
    };
    applied.into_iter().map(|(id, applied)| (id, lag(id, applied))).collect()
}

/// Measures disk usage, and adds a sample to the lag history that the dashboard shows.
async fn sample_lag_and_disk(node: Arc<RaftNode>) {
    let task_node = node.clone();
    run_blocking(node.storage.spawner.as_ref(), move || {
        task_node.upkeep.process.measure(&task_node.options.data_dir)
    })
    .await;
    node.upkeep.metrics.disk_size_bytes.set(node.upkeep.process.disk_size_bytes() as i64);
    let free_bytes = node.upkeep.process.disk_free_bytes();
    node.upkeep.metrics.disk_free_bytes.set(free_bytes as i64);
    // The headroom of a disk of unknown size is unlimited.
    let headroom_bytes = node.upkeep.process.disk_headroom().growth_bytes.min(free_bytes);
    node.upkeep.metrics.disk_headroom_bytes.set(headroom_bytes as i64);
    let sample = LagSample { time_ms: node.upkeep.clock.now_ms(), nodes: compute_lags(&node) };
    let mut samples = node.upkeep.lag_samples.lock();
    samples.push_back(sample);
    if samples.len() > SAMPLES_MAX {
        samples.pop_front();
    }
}

/// Storage upkeep: checks for errors, updates metrics, takes snapshots and deletes old history.
async fn maintain_storage(node: Arc<RaftNode>, compactions: Arc<CompactionBatches>) {
    update_raft_metrics(&node);
    let (engine, metrics) = (node.storage.engine.clone(), node.upkeep.metrics.clone());
    let process = &node.upkeep.process;
    let is_measured = process.disk_size_bytes() > 0;
    let free_bytes = if is_measured { process.disk_free_bytes() } else { u64::MAX };
    let work = move || {
        if let Err(error) = engine.adjust_compactions(free_bytes) {
            tracing::debug!(%error, "cannot adjust compactions; retrying at the next maintenance");
        }
        maintain_state(&engine, &metrics)
    };
    let maintained = run_blocking(node.storage.spawner.as_ref(), work).await;
    if let Err(error) = maintained {
        node.storage.fence.fence(&error.to_string());
        return;
    }
    log::maintain_log(&node, &compactions).await;
    let applied = node.storage.applied.borrow().index;
    node.network.incoming.remove_outdated(applied).await;
}

/// Checks the state's store for errors, exports its statistics, and deletes expired history. Blocks
/// on the disk.
fn maintain_state(engine: &Engine, metrics: &Metrics) -> Result<(), aerodb_engine::Error> {
    // Poll for errors: without a write-ahead log, a failed flush is not reported to any writer.
    let errors = engine.background_errors();
    if errors > 0 {
        let problem = format!("the storage engine reported {errors} background errors");
        return Err(aerodb_engine::kv::Error::new(
            aerodb_engine::kv::StoreErrorKind::Io,
            "flushing",
            problem,
        )
        .into());
    }
    let durable = engine.durable_log_id()?.map_or(0, |id| id.index);
    metrics.durable_index.set(durable as i64);
    for (name, value) in engine.figures() {
        metrics.storage.with_label_values(&["state", name]).set(value);
    }
    metrics.skipped_keys.inc_by(engine.take_skipped_keys());
    if let Err(error) = engine.adjust_cache_warming() {
        tracing::debug!(%error, "cannot adjust the block cache; retrying at the next maintenance");
    }
    let backup = engine.last_backup()?;
    metrics.backup_time.set(backup.map_or(0.0, |backup| backup.time_ms as f64 / 1e3));
    export_build_progress(engine, metrics);
    // Delete expired history in small batches. Stop after 50, so that a backlog does not delay log
    // maintenance; the next call continues.
    for _ in 0..50 {
        if !engine.collect_batch()? {
            break;
        }
    }
    Ok(())
}

/// Exports the progress of index builds, omitting values that cannot be read.
fn export_build_progress(engine: &Engine, metrics: &Metrics) {
    metrics.index_build.reset();
    let builds = engine.view().ok().and_then(|view| view.builds().ok()).unwrap_or_default();
    for build in builds {
        metrics.index_build.with_label_values(&[&build.collection, &build.index]).set(build.part);
    }
}

/// On the leader, proposes deleting expired history and idempotency keys.
async fn collect_garbage(node: Arc<RaftNode>, pacer: Arc<EvictionPacer>) {
    if !node.consensus.is_leader() || !node.upkeep.time.is_agreed() {
        return;
    }
    snapshots::remove_unneeded(&node, &pacer).await;
    let now_ms = node.upkeep.time.now_ms();
    let Ok(view) = node.storage.engine.view() else { return };
    let deadline = Instant::now() + COMMAND_TIMEOUT;
    let propose = |op| {
        node.consensus
            .submitter
            .submit_internal(Command { op: Some(op), ..Command::default() }, deadline)
    };
    // A collection's watermark is the revision from which its history is retained. Once it has
    // advanced, every node deletes the older history in `maintain_state`.
    let due = view.watermarks_due(now_ms).unwrap_or_default();
    if !due.is_empty() {
        drop(propose(Op::AdvanceWatermarks(proto::AdvanceWatermarks { watermarks: due })).await);
    }
    let before_ms = now_ms.saturating_sub(node.storage.engine.limits().idempotency_ms);
    let find = move || {
        let expired = view.idempotency_before(before_ms, KEYS_PER_ROUND)?;
        // Keys that were written while a clock was wrong would otherwise expire far too late.
        let future_dated = view.find_future_idempotency_keys(now_ms, KEYS_PER_ROUND)?;
        Ok((expired, future_dated))
    };
    let found: Result<(Vec<_>, Vec<_>), QueryError> =
        run_blocking(node.storage.spawner.as_ref(), find).await;
    let (expired, future_dated) = found.unwrap_or_default();
    let garbage = proto::CollectGarbage {
        idempotency_before_ms: before_ms,
        ..proto::CollectGarbage::default()
    };
    let expired = expired.chunks(KEYS_PER_COMMAND);
    let expired = expired
        .map(|keys| proto::CollectGarbage { idempotency_keys: keys.to_vec(), ..garbage.clone() });
    let future_dated = future_dated.chunks(KEYS_PER_COMMAND);
    let future_dated = future_dated
        .map(|keys| proto::CollectGarbage { ahead_keys: keys.to_vec(), ..garbage.clone() });
    for garbage in expired.chain(future_dated) {
        if !node.consensus.is_leader() || propose(Op::CollectGarbage(garbage)).await.is_err() {
            return;
        }
    }
}

/// Waits until the state has a cluster ID, and adopts it. The first leader proposes that ID
/// together with the first service key; the other nodes learn both from the log.
async fn initialize_cluster(node: Arc<RaftNode>) {
    loop {
        match node.storage.engine.cluster_id() {
            Ok(id) if !id.is_empty() => {
                // Persist the cluster ID before using it, or after a crash this node could follow
                // another cluster. It is already stored unless this node was restored, or the
                // cluster was founded by an early release.
                let (store, id_to_persist) = (node.storage.log_db.clone(), id.clone());
                let write_id = move || write_cluster_id(&*store, &id_to_persist);
                if *node.network.identity.cluster_id() != id
                    && let Err(error) = run_blocking(node.storage.spawner.as_ref(), write_id).await
                {
                    return node.storage.fence.fence(&error.to_string());
                }
                node.network.identity.set_cluster_id(&id);
                node.network.identity.set_founded();
                return;
            }
            Ok(_) if node.consensus.is_leader() => propose_identity(&node).await,
            Ok(_) => {}
            Err(error) => return node.storage.fence.fence(&error.to_string()),
        }
        tokio::select! {
            () = node.upkeep.stop.cancelled() => return,
            () = sleep(Duration::from_millis(20)) => {}
        }
    }
}

/// Proposes the cluster's ID, secret, first service key and initial feature level. Uses the ID that
/// the founding members agreed on at startup, if any.
async fn propose_identity(node: &Arc<RaftNode>) {
    let agreed = node.network.identity.cluster_id();
    let cluster_id = if agreed.is_empty() {
        generate_cluster_id(&node.upkeep.random)
    } else {
        agreed.to_string()
    };
    let mut secret = [0; 32];
    (node.upkeep.random)(&mut secret);
    let key_id = aerodb_engine::view::api_key_id(&node.options.service_key);
    let bootstrap = proto::Bootstrap {
        cluster_id,
        secret: secret.to_vec().into(),
        service_key: Some(proto::NewDocument {
            id: key_id,
            fields: bytes::Bytes::from_static(br#"{"name":"first service key","role":"service"}"#),
        }),
        // A new cluster has no older version to return to, so it need not ask its members.
        feature_level: node.options.feature_level,
    };
    let command = Command { op: Some(Op::Bootstrap(bootstrap)), ..Command::default() };
    let decided =
        node.consensus.submitter.submit_internal(command, Instant::now() + COMMAND_TIMEOUT).await;
    // If this proposal took effect, this node is the one that shows the service key to the
    // operator.
    if let Ok(outcome) = decided
        && outcome.changed
        && matches!(outcome.result, Some(outcome::Result::Done(_)))
    {
        node.upkeep.initialized_cluster.send_replace(true);
    }
}
