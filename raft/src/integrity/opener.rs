//! Opens the state and the log at startup, and quarantines the stores that are damaged.
//!
//! 1. `examine` opens the state, the log and the snapshot, and classifies each as intact or
//!    damaged. A store that cannot be rebuilt from another copy is kept despite its damage.
//! 2. If a repair is needed, the node waits until it is within its hourly limit of repairs.
//! 3. `repair` replaces the damaged stores with empty ones, and records any loss of log entries.
//!    Later steps of startup refill the stores.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::kv::{self, KvStore, StoreEnv};
use aerodb_engine::{Engine, Limits, planted};
use aerodb_proto::LogLoss;
use tokio::time::sleep;

use super::{Integrity, quarantine};
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::start_error::StartError;
use crate::base::time::clock::Clock;
use crate::members::survey::newest_membership;
use crate::node::options::Options;
use crate::storage::log::{self, LOG_SPEC, LogExtent, read_node_record, write_node_record};
use crate::storage::loss_marker;
use crate::storage::snapshot::{SnapshotStore, manifest};

const STATE: &str = "state";
const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
const HOUR_MS: u64 = 3_600_000;
/// How often a node that has reached its limit of repairs checks the time.
const LIMIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Opens the stores of a node.
pub(crate) struct StoreOpener {
    pub(crate) env: Arc<dyn StoreEnv>,
    pub(crate) options: Options,
    pub(crate) limits: Limits,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) integrity: Arc<Integrity>,
}

/// A store, or a description of its damage.
type Examined<T> = Result<T, String>;

/// An open log store.
struct ExaminedLog {
    store: Arc<dyn KvStore>,
    extent: LogExtent,
}

/// The stores of a node, after deciding which to repair.
struct ExaminedStores {
    state: Examined<Engine>,
    log: Examined<ExaminedLog>,
    /// The first index that the snapshot does not contain; 0 without a snapshot.
    snapshot: Examined<u64>,
}

impl ExaminedStores {
    /// The directories to quarantine, with their damage.
    fn list_damaged(&self) -> Vec<(&'static str, &String)> {
        let (state, log) = (self.state.as_ref().err(), self.log.as_ref().err());
        let all = [(STATE, state), (LOG, log), (SNAPSHOTS, self.snapshot.as_ref().err())];
        all.into_iter().filter_map(|(name, damage)| Some((name, damage?))).collect()
    }
}

impl StoreOpener {
    /// Opens the state and the log store. A damaged one is replaced by an empty one.
    pub(crate) async fn open(
        self,
        spawner: &dyn Spawner,
    ) -> Result<(Engine, Arc<dyn KvStore>), StartError> {
        let this = Arc::new(self);
        let opener = this.clone();
        let stores = run_blocking(spawner, move || opener.examine()).await?;
        if let Some((_, damage)) = stores.list_damaged().first() {
            this.wait_for_repair_limit(damage).await;
        }
        run_blocking(spawner, move || this.repair(stores)).await
    }

    fn path(&self, name: &str) -> PathBuf {
        self.options.data_dir.join(name)
    }

    fn data_error(&self, error: impl std::fmt::Display) -> StartError {
        let dir = self.options.data_dir.display().to_string();
        StartError::Data { dir, reason: error.to_string() }
    }

    /// Opens each store and decides whether to replace it. A damaged log can be rebuilt only from
    /// other voters. A damaged state can also be rebuilt from the local snapshot and log.
    fn examine(&self) -> Result<ExaminedStores, StartError> {
        let deleted = self.integrity.delete_discarded_state(&self.options.data_dir);
        deleted.map_err(|error| self.data_error(error))?;
        let record = self.integrity.record();
        if record.verify_at_start {
            self.options.starting.set_step("this node is verifying its data after a failure");
        }
        let mut state = self.open_state(record.verify_at_start)?;
        // Verify the log and the snapshot if the state is damaged, because it is rebuilt from them.
        let should_verify = record.verify_at_start || state.is_err();
        let mut log = self.open_log(should_verify)?;
        let engine = state.as_ref().ok();
        let applied = engine.and_then(|engine| engine.meta().applied);
        let snapshot =
            self.examine_snapshot(should_verify, applied.map_or(0, |id| id.index + 1))?;

        let is_restored = engine.map_or(Ok(false), Engine::lacks_members);
        if is_restored.map_err(|error| self.data_error(error))? {
            // The state was restored for a new cluster. The log and the snapshot belong to the
            // former cluster, so they can be replaced without another copy.
            return Ok(ExaminedStores { state, log, snapshot });
        }
        let applied = engine.map(Engine::membership).transpose().map_err(|e| self.data_error(e))?;
        let newest = newest_membership([record.membership.clone(), applied]);
        // A learner may not have received anything yet, so only voters count as copies.
        let has_other_voters = match newest.and_then(|newest| newest.membership) {
            Some(known) => {
                let mut voters = known.configs.iter().flat_map(|set| &set.ids);
                voters.any(|id| Some(*id) != self.own_id())
            }
            None => self.options.peers.len() > 1 || !self.options.join.is_empty(),
        };
        // Without another copy, damaged data stays in place and is used as far as it opens.
        if let (Err(damage), false) = (&log, has_other_voters) {
            self.integrity.report_damage(damage, super::RepairUrgency::WhenSafe);
            log = Ok(self.open_log(false)?.map_err(|damage| self.irreparable_error(&damage))?);
        }
        let next_index = snapshot.as_ref().copied().unwrap_or(0);
        // A local rebuild needs an intact log that continues the snapshot without a gap.
        let rebuilds_locally = log.as_ref().is_ok_and(|ExaminedLog { extent, .. }| {
            !extent.is_blank && extent.first_index <= next_index
        }) && self.integrity.status().damage.is_empty();
        if let (Err(damage), false) = (&state, has_other_voters || rebuilds_locally) {
            self.integrity.report_damage(damage, super::RepairUrgency::WhenSafe);
            state =
                Ok(self.open_state(false)?.map_err(|damage| self.irreparable_error(&damage))?);
            return Ok(ExaminedStores { state, log, snapshot: Ok(next_index) });
        }
        Ok(ExaminedStores { state, log, snapshot })
    }

    /// This node's ID, as far as it is known without the log.
    fn own_id(&self) -> Option<u64> {
        let recorded = self.integrity.record().node.as_ref().map(|node| node.node_id);
        recorded.or(Some(self.options.node_id).filter(|id| *id != 0))
    }

    fn irreparable_error(&self, damage: &str) -> StartError {
        self.data_error(format!(
            "{damage}; no replica has a copy to repair it from, so nothing was changed"
        ))
    }

    fn open_state(&self, should_verify: bool) -> Result<Examined<Engine>, StartError> {
        let dir = self.path(STATE);
        if should_verify
            && let Err(error) = Engine::verify_closed(&*self.env, &dir)
            && is_proven_damage(error.is_corruption(), &error)
        {
            return Ok(Err(error.to_string()));
        }
        let opened = Engine::open(self.env.clone(), &dir, self.limits.clone());
        match opened.and_then(|engine| engine.membership().map(|_| engine)) {
            Ok(engine) => Ok(Ok(engine)),
            Err(error) if error.is_corruption() => Ok(Err(error.to_string())),
            Err(error @ aerodb_engine::Error::NewerData { .. }) => {
                Err(StartError::BinaryTooOld(error.to_string()))
            }
            Err(error) => Err(self.data_error(error)),
        }
    }

    fn open_log(&self, should_verify: bool) -> Result<Examined<ExaminedLog>, StartError> {
        match self.try_open_log(should_verify) {
            Ok(log) => Ok(Ok(log)),
            Err(error) if error.is_corruption() => Ok(Err(error.to_string())),
            Err(error) => Err(self.data_error(error)),
        }
    }

    fn try_open_log(&self, should_verify: bool) -> Result<ExaminedLog, log::Error> {
        let dir = self.path(LOG);
        // A torn tail is a last write that a crash left incomplete. Record the loss before dropping
        // it, because this node must not vote as if its log were complete.
        let is_torn = self.env.has_torn_tail(&dir, &LOG_SPEC)?;
        if is_torn {
            let failed = |error: io::Error| {
                kv::Error::new(
                    kv::StoreErrorKind::Io,
                    "discarding a partially written log record",
                    error.to_string(),
                )
            };
            self.record_loss(LogLoss::TornTail).map_err(failed)?;
            let copy_prefix = quarantine::new_prefix(&self.options.data_dir).map_err(failed)?;
            self.env.drop_torn_tail(&dir, &copy_prefix)?;
            tracing::warn!(
                event = "log_tail_dropped",
                "dropped an incomplete write from the end of the log; a copy is in `quarantine`"
            );
        }
        if should_verify
            && let Err(error) = kv::verify_if_present(&*self.env, &dir, &LOG_SPEC)
            && is_proven_damage(error.kind == kv::StoreErrorKind::Corruption, &error)
        {
            return Err(error.into());
        }
        let store = self.env.open(&dir, &LOG_SPEC)?;
        let extent = log::check(&*store, should_verify || is_torn)?;
        loss_marker::check_readable(&*store)?;
        let record = self.integrity.record();
        // The log store holds this node's identity. If only the copy in the `integrity` file is
        // left, the store was deleted. That is damage unless a repair emptied it.
        let is_being_replaced = record.log_loss() == LogLoss::Entries;
        if read_node_record(&*store)?.is_none() && record.node.is_some() && !is_being_replaced {
            return Err(log::Error::Damaged("the log files are missing".to_owned()));
        }
        Ok(ExaminedLog { store, extent })
    }

    /// Returns the first log index after the current snapshot, or 0 if there is none. A snapshot
    /// that reaches past `next_index_of_state` is always verified, because this start is going to
    /// install it.
    fn examine_snapshot(
        &self,
        should_verify: bool,
        next_index_of_state: u64,
    ) -> Result<Examined<u64>, StartError> {
        let snapshot = match SnapshotStore::find_current(&self.path(SNAPSHOTS)) {
            Ok(Some(snapshot)) => snapshot,
            Ok(None) => return Ok(Ok(0)),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Ok(Err(error.to_string()));
            }
            Err(error) => return Err(self.data_error(error)),
        };
        let verify = || -> io::Result<()> {
            let mut files = snapshot.manifest.files.iter();
            files.try_for_each(|file| manifest::verify_file(snapshot.path(), file))?;
            Ok(Engine::verify_copy_with(&*self.env, snapshot.path())?)
        };
        if (should_verify || snapshot.next_index() > next_index_of_state)
            && let Err(error) = verify()
            && is_proven_damage(error.kind() == io::ErrorKind::InvalidData, &error)
        {
            return Ok(Err(error.to_string()));
        }
        Ok(Ok(snapshot.next_index()))
    }

    /// Records in the `integrity` file that log entries may be lost. The more severe loss wins.
    fn record_loss(&self, loss: LogLoss) -> io::Result<()> {
        if loss == LogLoss::TornTail && planted!("torn-log-votes") {
            return Ok(());
        }
        self.integrity.file.update(|record| record.set_log_loss(loss.max(record.log_loss())))
    }

    /// Returns the times of the repairs within an hour of now. Times further in the future do not
    /// count, because the clock has been set back since.
    fn recent_repairs(&self) -> Vec<u64> {
        let now_ms = self.clock.now_ms();
        let mut recent = self.integrity.record().recent_repairs_ms.clone();
        recent.retain(|time_ms| now_ms.abs_diff(*time_ms) < HOUR_MS);
        recent
    }

    async fn wait_for_repair_limit(&self, damage: &str) {
        let max = self.options.repairs_per_hour_max;
        while self.recent_repairs().len() >= max as usize {
            self.integrity.metrics.repair_suspended.set(1);
            let step = format!(
                "repair is suspended because this node has reached repairs_per_hour_max ({max}); \
                 check or replace its disk; the latest damage: {damage}"
            );
            if self.options.starting.set_step(&step) {
                tracing::error!(event = "repair_suspended", "{step}");
            }
            sleep(LIMIT_CHECK_INTERVAL).await;
        }
        self.integrity.metrics.repair_suspended.set(0);
    }

    fn repair(&self, stores: ExaminedStores) -> Result<(Engine, Arc<dyn KvStore>), StartError> {
        self.quarantine(&stores).map_err(|error| self.data_error(error))?;
        let engine = match stores.state {
            Ok(engine) => engine,
            Err(_) => self.open_state(false)?.map_err(|damage| self.data_error(damage))?,
        };
        let log = match stores.log {
            Ok(log) => log,
            Err(_) => self.open_log(false)?.map_err(|damage| self.data_error(damage))?,
        };
        self.mark_loss(&engine, &*log.store).map_err(|error| self.data_error(error))?;
        self.integrity.metrics.update(&self.integrity.status());
        Ok((engine, log.store))
    }

    fn quarantine(&self, stores: &ExaminedStores) -> io::Result<()> {
        let damaged = stores.list_damaged();
        if damaged.is_empty() {
            return Ok(());
        }
        let reasons = damaged.iter().map(|(name, damage)| format!("{name}: {damage}"));
        let reason = reasons.collect::<Vec<_>>().join("; ");
        tracing::error!(
            event = "repair_started",
            damage = reason,
            "moving corrupted data to `quarantine` and rebuilding it"
        );
        if stores.log.is_err() {
            self.record_loss(LogLoss::Entries)?;
        }
        let mut recent_repairs_ms = self.recent_repairs();
        recent_repairs_ms.push(self.clock.now_ms());
        self.integrity.file.update(|record| {
            // A crash between two renames must not leave the remaining damage unnoticed.
            record.verify_at_start = true;
            record.recent_repairs_ms = recent_repairs_ms;
            record.repairs += 1;
            record.last_repair = reason;
        })?;
        damaged.iter().try_for_each(|(name, _)| quarantine::move_in(&self.options.data_dir, name))
    }

    /// Turns a loss recorded in the `integrity` file into a marker in the log store, which keeps
    /// this node from voting until it has caught up. Also restores the node's identity in a log
    /// store that was replaced.
    fn mark_loss(&self, engine: &Engine, store: &dyn KvStore) -> io::Result<()> {
        let record = self.integrity.record();
        let mut marker = loss_marker::read(store)?;
        if record.log_loss() != LogLoss::None {
            marker = Some(loss_marker::add_loss(store, record.log_loss())?);
            if let (Some(node), None) = (&record.node, read_node_record(store)?) {
                write_node_record(store, node)?;
            }
        }
        if record.verify_at_start || record.log_loss() != LogLoss::None {
            self.integrity.file.update(|record| {
                record.verify_at_start = false;
                record.set_log_loss(LogLoss::None);
            })?;
        }
        // Ignore the marker on a restored node, which has no other members to catch up from.
        let marker = if engine.lacks_members()? { None } else { marker };
        self.integrity.set_log_loss(marker.map_or(LogLoss::None, |marker| marker.loss));
        Ok(())
    }
}

/// Whether a failed verification proves damage. Errors other than corruption are only logged,
/// because they do not justify discarding data.
fn is_proven_damage(is_corruption: bool, error: &dyn std::fmt::Display) -> bool {
    if !is_corruption {
        tracing::warn!(%error, "cannot verify the data; starting without verification");
    }
    is_corruption
}
