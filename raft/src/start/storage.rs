//! Opens the state, the log and the snapshots of a starting node.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use aerodb_engine::Engine;
use aerodb_engine::kv::{self, ErrorReportingEnv, KvStore};
use aerodb_proto::{self as proto, LogLoss};
use prost::Message;

use super::Services;
use super::joining::{DataDirContent, StoredNodeIdentity};
use crate::base::convert;
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::start_error::StartError;
use crate::checkpoint;
use crate::integrity::{Integrity, StoreOpener};
use crate::members::survey::newest_membership;
use crate::node::options::Options;
use crate::storage::log::{self, LogHooks, LogMetrics, LogStore, write_cluster_id};
use crate::storage::snapshot::transfer::{SnapshotReceiver, SpaceCheck};
use crate::storage::snapshot::{SnapshotStore, SnapshotVerifier};

/// The stores of a node. Damaged ones have been replaced by empty ones.
pub(super) struct OpenStorage {
    pub(super) engine: Arc<Engine>,
    pub(super) log: LogStore,
    pub(super) log_db: Arc<dyn KvStore>,
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) incoming: Arc<SnapshotReceiver>,
    pub(super) verifier: SnapshotVerifier,
    pub(super) integrity: Arc<Integrity>,
    /// The data directory, for errors.
    dir: String,
}

impl OpenStorage {
    pub(super) async fn open(options: &Options, services: &Services) -> Result<Self, StartError> {
        let Services { env, clock, spawner, registry, limits, fence, .. } = services;
        let dir = &options.data_dir;
        let data_error = |error: io::Error| StartError::Data {
            dir: dir.display().to_string(),
            reason: error.to_string(),
        };
        let invalid = |error: prometheus::Error| StartError::Options(error.to_string());
        std::fs::create_dir_all(dir.join("log")).map_err(data_error)?;
        checkpoint::clean(dir).map_err(data_error)?;
        let integrity = Arc::new(Integrity::open(dir, registry).map_err(data_error)?);

        // Once the stores are open, any storage error fences the node (A7).
        let is_open = Arc::new(AtomicBool::new(false));
        let on_error = {
            let (fence, is_open) = (fence.clone(), is_open.clone());
            move |error: &kv::Error| {
                if is_open.load(Ordering::Acquire) {
                    fence.fence(&error.to_string());
                }
            }
        };
        let opener = StoreOpener {
            env: Arc::new(ErrorReportingEnv::new(env.clone(), Arc::new(on_error))),
            options: options.clone(),
            limits: limits.clone(),
            clock: clock.clone(),
            integrity: integrity.clone(),
        };
        let (engine, log_db) = opener.open(&**spawner).await?;
        let for_hook = integrity.clone();
        fence.before_exit(move || for_hook.verify_at_next_start());
        is_open.store(true, Ordering::Release);

        let (engine, fence) = (Arc::new(engine), fence.clone());
        let hooks = LogHooks {
            durable_applied: {
                let engine = engine.clone();
                Arc::new(move || match engine.durable_log_id() {
                    Ok(applied) => Ok(applied.map(|id| id.index)),
                    Err(error) => Err(kv::Error::corruption(
                        "reading the last persisted log index",
                        error.to_string(),
                    )),
                })
            },
            fatal: Arc::new(move |reason| fence.fence(reason)),
            clock: clock.clone(),
            metrics: LogMetrics::new(registry).map_err(invalid)?,
        };
        let log = LogStore::open(log_db.clone(), spawner.clone(), options.log.clone(), hooks)
            .map_err(|error| data_error(error.into()))?;
        let snapshots =
            SnapshotStore::open(dir.join("snapshots"), engine.clone()).map_err(data_error)?;
        let verifier = SnapshotVerifier { engine: engine.clone(), integrity: integrity.clone() };
        let incoming = SnapshotReceiver::open(dir.join("snapshots/incoming"), spawner.clone());
        let incoming = incoming.await.map_err(data_error)?.with_verifier(verifier.clone());
        let incoming = incoming.with_space_check(SpaceCheck::new(services.machine.clone()));
        Ok(Self {
            engine,
            log,
            log_db,
            snapshots: Arc::new(snapshots),
            incoming: Arc::new(incoming),
            verifier,
            integrity,
            dir: dir.display().to_string(),
        })
    }

    pub(super) fn data_error(&self, error: impl std::fmt::Display) -> StartError {
        StartError::Data { dir: self.dir.clone(), reason: error.to_string() }
    }

    /// What the data directory holds.
    pub(super) fn content(&self) -> Result<DataDirContent, StartError> {
        if self.engine.lacks_members().map_err(|error| self.data_error(error))? {
            return Ok(DataDirContent::Restored);
        }
        let is_empty = self.log.last_log_id().is_none() && self.engine.meta().applied.is_none();
        let is_new = is_empty && self.integrity.log_loss() != LogLoss::Entries;
        Ok(if is_new { DataDirContent::New } else { DataDirContent::Data })
    }

    /// The ID of this node's cluster; empty if it has none yet. A restored state has a new one.
    pub(super) fn cluster_id(&self, own: &StoredNodeIdentity) -> Result<String, StartError> {
        let applied = self.engine.cluster_id().map_err(|error| self.data_error(error))?;
        if applied.is_empty() {
            return Ok(own.cluster_id().to_owned());
        }
        if applied != own.cluster_id() {
            write_cluster_id(&*self.log_db, &applied).map_err(|error| self.data_error(error))?;
        }
        Ok(applied)
    }

    fn next_index_of_state(&self) -> u64 {
        self.engine.meta().applied.map_or(0, |id| id.index + 1)
    }

    /// The index that the state must reach before Raft can run: the start of the log, or that of
    /// the snapshot for which the former state was discarded.
    pub(super) fn next_index_min(&self) -> u64 {
        self.log.first_index().max(self.integrity.record().awaited_snapshot_index)
    }

    /// Whether both the state and the local snapshot end before [`Self::next_index_min`].
    pub(super) fn needs_snapshot(&self) -> bool {
        let of_snapshot = self.snapshots.current().map_or(0, |snapshot| snapshot.next_index());
        self.next_index_min() > self.next_index_of_state().max(of_snapshot)
    }

    /// The newest membership in this node's data, if it needs other members before Raft can run.
    pub(super) fn membership_for_recovery(
        &self,
    ) -> Result<Option<proto::StoredMembership>, StartError> {
        if self.integrity.log_loss() == LogLoss::None && !self.needs_snapshot() {
            return Ok(None);
        }
        self.find_newest_membership()
    }

    /// The feature level of the last batch that is logged but not in the state. The state has no
    /// write-ahead log, so after a crash it can be far behind.
    pub(super) fn find_logged_level(&self) -> Result<Option<u32>, StartError> {
        let from = self.next_index_of_state().max(self.log.first_index());
        let last = log::last_proposal(&*self.log_db, from).map_err(|e| self.data_error(e))?;
        let batch = last.map(|proposal| proto::Batch::decode(proposal.0)).transpose();
        Ok(batch.map_err(|e| self.data_error(e))?.map(|batch| batch.feature_level))
    }

    /// The newest membership in this node's data. Reads all log entries that are not applied.
    pub(super) fn find_newest_membership(
        &self,
    ) -> Result<Option<proto::StoredMembership>, StartError> {
        let from = self.next_index_of_state().max(self.log.first_index());
        let of_log = log::last_membership(&*self.log_db, from).map_err(|e| self.data_error(e))?;
        Ok(newest_membership([
            self.integrity.record().membership.clone(),
            self.snapshots.current().and_then(|snapshot| snapshot.manifest.membership),
            Some(self.engine.membership().map_err(|error| self.data_error(error))?),
            of_log.as_ref().map(convert::stored_membership_proto),
        ]))
    }
}

/// Replaces the state by the current snapshot if that is newer: after a repair, or after a crash
/// during an installation.
pub(super) async fn install_newer_snapshot(
    engine: &Arc<Engine>,
    snapshots: &SnapshotStore,
    spawner: &dyn Spawner,
) -> io::Result<()> {
    let next_index = engine.meta().applied.map_or(0, |id| id.index + 1);
    let Some(snapshot) = snapshots.current().filter(|newer| newer.next_index() > next_index) else {
        return Ok(());
    };
    let engine = engine.clone();
    Ok(run_blocking(spawner, move || engine.install(snapshot.path())).await?)
}
