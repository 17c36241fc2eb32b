//! Adapts the engine to openraft's state machine interface: apply and snapshots.

use std::io;
use std::sync::Arc;

use aerodb_engine::apply::{ApplyEntry, ApplyPayload, ApplyResult};
use aerodb_engine::{Engine, planted};
use futures::{Stream, StreamExt};
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use tokio::sync::watch;

use crate::base::applied_position::AppliedPosition;
use crate::base::convert;
use crate::base::fence::Fence;
use crate::base::identity::NodeIdentity;
use crate::base::metrics::Metrics;
use crate::base::runtime::spawn::{Spawner, run_blocking};
use crate::base::time::clock::Clock;
use crate::base::types::{
    EntryResult, LogId, Payload, ReplicatedEntry, SnapshotMeta, StoredMembership, TypeConfig,
};
use crate::storage::collection_watches::CollectionWatches;
use crate::storage::snapshot::{Snapshot, SnapshotDir, SnapshotStore, manifest};

/// The maximum number of entries applied in one batch.
const BATCH_ENTRIES_MAX: usize = 128;
/// A batch ends once its effects reach this size. Its writes use several times as much memory.
const BATCH_BYTES_MAX: usize = 4 << 20;
/// The maximum size of effects applied on the consensus thread, where they delay heartbeats. It is
/// low because size is a poor measure of work: a 100-byte delete copies the whole document to
/// history. It allows about 20 documents, which apply quickly enough even if they are large.
const INLINE_APPLY_BYTES_MAX: usize = 2 << 10;

/// The state machine that openraft drives. Clones share the state.
#[derive(Clone)]
pub(crate) struct StateMachine {
    pub(crate) engine: Arc<Engine>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) applied: Arc<watch::Sender<AppliedPosition>>,
    /// The applied revision, for `Handle::watch_revision`.
    pub(crate) revision: Arc<watch::Sender<u64>>,
    /// The version of the catalog: wakes tasks that depend on collections and indexes, but not on
    /// other writes.
    pub(crate) catalog: Arc<watch::Sender<u64>>,
    pub(crate) collections: Arc<CollectionWatches>,
    pub(crate) spawner: Arc<dyn Spawner>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) fence: Fence,
    /// Updated with the cluster's feature level.
    pub(crate) identity: Arc<NodeIdentity>,
}

impl StateMachine {
    /// Fences the node after a storage error, and returns the error for openraft.
    fn fence_on_error(&self, error: impl std::fmt::Display) -> io::Error {
        self.fence.fence(&error.to_string());
        io::Error::other(error.to_string())
    }

    /// Publishes the applied position to the tasks that wait for it.
    fn publish_applied(&self, meta: &aerodb_proto::StateMeta) {
        self.identity.set_cluster_level(meta.level_in_force());
        send_if_changed(&self.revision, meta.revision);
        self.applied.send_replace(AppliedPosition::from_meta(meta));
        send_if_changed(&self.catalog, meta.catalog_version());
        self.collections.publish(&self.engine);
    }

    fn apply_batch(&self, entries: &[ReplicatedEntry]) -> io::Result<Vec<EntryResult>> {
        let start = self.clock.monotonic();
        let entries: Vec<ApplyEntry> = entries.iter().map(to_apply).collect();
        let applied = self.engine.apply(&entries).map_err(|error| self.fence_on_error(error))?;
        self.metrics.apply_seconds.observe((self.clock.monotonic() - start).as_secs_f64());
        self.metrics.apply_entries.observe(entries.len() as f64);
        self.publish_applied(&self.engine.meta());
        Ok(applied.into_iter().map(from_engine).collect())
    }

    fn wrap_snapshot(&self, dir: SnapshotDir) -> io::Result<Snapshot> {
        let meta = manifest::meta(&dir.manifest).map_err(|error| self.fence_on_error(error))?;
        Ok(Snapshot { meta, snapshot: dir })
    }
}

fn send_if_changed(sender: &watch::Sender<u64>, revision: u64) {
    sender.send_if_modified(|known| std::mem::replace(known, revision) != revision);
}

/// Whether these entries apply quickly enough for heartbeats to wait for them.
fn can_apply_inline(entries: &[ReplicatedEntry]) -> bool {
    entries.iter().map(effect_bytes).sum::<usize>() <= INLINE_APPLY_BYTES_MAX
}

pub(crate) fn effect_bytes(entry: &ReplicatedEntry) -> usize {
    if let Payload::Normal(proposal) = &entry.payload { proposal.0.len() } else { 0 }
}

/// How many of these entries are applied in the next batch.
fn batch_length<'e>(entries: impl Iterator<Item = &'e ReplicatedEntry>) -> usize {
    let mut bytes = 0;
    let has_room = |entry: &&ReplicatedEntry| {
        let before = bytes;
        bytes += effect_bytes(entry);
        before < BATCH_BYTES_MAX
    };
    entries.take_while(has_room).count()
}

pub(crate) fn to_apply(entry: &ReplicatedEntry) -> ApplyEntry {
    let payload = match &entry.payload {
        Payload::Blank => ApplyPayload::Blank,
        Payload::Normal(proposal) => ApplyPayload::Batch(proposal.0.clone()),
        Payload::Membership(membership) => {
            ApplyPayload::Membership(convert::membership_proto(membership))
        }
    };
    ApplyEntry { log_id: convert::log_id_proto(&entry.log_id), payload }
}

fn from_engine(applied: ApplyResult) -> EntryResult {
    match applied {
        ApplyResult::Internal => EntryResult::Internal,
        ApplyResult::Effective => EntryResult::Effective,
        ApplyResult::Void => EntryResult::Void,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        let applied = self.engine.meta().applied.as_ref().map(convert::log_id);
        let membership = self.engine.membership().map_err(|error| self.fence_on_error(error))?;
        Ok((applied, convert::stored_membership(&membership)?))
    }

    async fn apply<Strm>(&mut self, entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let (mut chunks, mut ready) = (entries.ready_chunks(BATCH_ENTRIES_MAX), Vec::new());
        loop {
            if ready.is_empty() {
                let Some(chunk) = chunks.next().await else { return Ok(()) };
                ready = chunk.into_iter().collect::<Result<Vec<_>, _>>()?;
            }
            let length = batch_length(ready.iter().map(|(entry, _)| entry));
            let (entries, responders): (Vec<_>, Vec<_>) = ready.drain(..length).unzip();
            // Apply usually takes a few microseconds in memory, less than waking another thread.
            // Large batches and write stalls must not block the consensus thread. Neither must the
            // revert of a hidden batch, whose entry is small.
            let applied = if !can_apply_inline(&entries)
                || self.engine.is_stalled()
                || self.engine.has_hidden_writes()
            {
                let state_machine = self.clone();
                run_blocking(self.spawner.as_ref(), move || state_machine.apply_batch(&entries))
                    .await?
            } else {
                self.apply_batch(&entries)?
            };
            for (responder, applied) in responders.into_iter().zip(applied) {
                if let Some(responder) = responder {
                    responder.send(applied);
                }
            }
        }
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Self::SnapshotBuilder> {
        Some(self.clone())
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotDir,
    ) -> Result<(), io::Error> {
        let (store, engine) = (self.snapshots.clone(), self.engine.clone());
        // Make the snapshot durable as the current one before replacing the state. After a crash in
        // between, startup finds a snapshot newer than the state and installs it.
        let installed = run_blocking(self.spawner.as_ref(), move || -> io::Result<()> {
            let snapshot = store.adopt(snapshot)?;
            Ok(engine.install(snapshot.path())?)
        });
        installed.await.map_err(|error| self.fence_on_error(error))?;
        let applied = self.engine.meta();
        if applied.applied.as_ref().map(convert::log_id) != meta.last_log_id {
            return Err(self.fence_on_error("the installed snapshot does not match its metadata"));
        }
        self.publish_applied(&applied);
        tracing::info!(
            event = "snapshot_installed",
            revision = applied.revision,
            "a snapshot was installed"
        );
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.snapshots.current().map(|dir| self.wrap_snapshot(dir)).transpose()
    }
}

impl RaftSnapshotBuilder<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotDir;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        if planted!("log-purged-before-flush")
            && let Some(dir) = self.snapshots.current()
        {
            let mut snapshot = self.wrap_snapshot(dir)?;
            (snapshot.meta.last_log_id, snapshot.meta.last_membership) =
                self.applied_state().await?;
            return Ok(snapshot);
        }
        let store = self.snapshots.clone();
        let built = run_blocking(self.spawner.as_ref(), move || store.build()).await;
        let dir = built.map_err(|error| self.fence_on_error(error))?;
        tracing::info!(
            event = "snapshot_built",
            index = dir.manifest.last_log_id.map(|id| id.index),
            "a snapshot was built"
        );
        self.wrap_snapshot(dir)
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::path::Path;
    use std::sync::Arc;

    use aerodb_engine::kv::rocks::RocksEnv;
    use aerodb_engine::{Engine, Limits};
    use futures::{Stream, StreamExt};
    use openraft::OptionalSend;
    use openraft::storage::{EntryResponder, RaftStateMachine};
    use tokio::sync::watch;

    use super::{SnapshotDir, StateMachine};
    use crate::base::applied_position::AppliedPosition;
    use crate::base::fence::Fence;
    use crate::base::identity::NodeIdentity;
    use crate::base::metrics::Metrics;
    use crate::base::runtime::spawn::TaskSpawner;
    use crate::base::time::clock::SystemClock;
    use crate::base::types::{
        LogId, Payload, ReplicatedEntry, SnapshotMeta, StoredMembership, TypeConfig,
    };
    use crate::storage::log::suite;
    use crate::storage::snapshot::{Snapshot, SnapshotStore};

    /// Wraps the real state machine for a test suite that skips indexes, and fills the gaps with
    /// blank entries. Raft never skips an index, so the engine treats a gap as corruption.
    struct GaplessStateMachine(StateMachine);

    impl GaplessStateMachine {
        fn fill(&self, up_to: LogId) -> io::Result<()> {
            let next = self.0.engine.meta().applied.map_or(0, |last| last.index + 1);
            let blank = |index| ReplicatedEntry {
                log_id: LogId::new(*up_to.committed_leader_id(), index),
                payload: Payload::Blank,
            };
            let blanks: Vec<_> = (next..up_to.index()).map(blank).collect();
            self.0.apply_batch(&blanks).map(drop)
        }
    }

    impl RaftStateMachine<TypeConfig> for GaplessStateMachine {
        type SnapshotData = SnapshotDir;
        type SnapshotBuilder = StateMachine;

        async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
            self.0.applied_state().await
        }

        async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
        where
            Strm:
                Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
        {
            while let Some(entry) = entries.next().await {
                if let Ok((entry, _)) = &entry {
                    self.fill(entry.log_id)?;
                }
                self.0.apply(futures::stream::iter([entry])).await?;
            }
            Ok(())
        }

        async fn get_snapshot_builder(&mut self) -> StateMachine {
            self.0.clone()
        }

        async fn install_snapshot(
            &mut self,
            meta: &SnapshotMeta,
            snapshot: SnapshotDir,
        ) -> Result<(), io::Error> {
            self.0.install_snapshot(meta, snapshot).await
        }

        async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
            self.0.get_current_snapshot().await
        }
    }

    fn machine(dir: &Path) -> StateMachine {
        let env = Arc::new(RocksEnv::new(8 << 20));
        let engine = Arc::new(Engine::open(env, &dir.join("state"), Limits::default()).unwrap());
        let snapshots = SnapshotStore::open(dir.join("snapshots"), engine.clone()).unwrap();
        StateMachine {
            applied: Arc::new(watch::Sender::new(AppliedPosition::from_meta(&engine.meta()))),
            revision: Arc::default(),
            catalog: Arc::default(),
            collections: Arc::default(),
            engine,
            snapshots: Arc::new(snapshots),
            spawner: Arc::new(TaskSpawner),
            clock: Arc::new(SystemClock::new()),
            metrics: Arc::new(Metrics::new(&prometheus::Registry::new()).unwrap()),
            fence: Fence::default(),
            identity: Arc::new(NodeIdentity::new(1, "", "")),
        }
    }

    /// Only small batches may delay heartbeats: thirty deletes of large documents run on another
    /// thread.
    #[test]
    fn small_batches_are_applied_beside_heartbeats_and_large_ones_are_not() {
        use crate::base::types::Proposal;
        let delete = |index| ReplicatedEntry {
            log_id: LogId::new(crate::base::types::CommittedLeaderId::new(1), index),
            payload: Payload::Normal(Proposal(vec![0; 100].into())),
        };
        let entries = |count: u64| (1..=count).map(delete).collect::<Vec<_>>();
        assert!(super::can_apply_inline(&entries(20)) && !super::can_apply_inline(&entries(30)));
    }

    /// A restarted node may have up to 256 MiB of entries to apply.
    #[test]
    fn batches_are_bounded_by_their_bytes() {
        use crate::base::types::Proposal;
        let entry = |mebibytes: &usize| ReplicatedEntry {
            log_id: LogId::new(crate::base::types::CommittedLeaderId::new(1), 1),
            payload: Payload::Normal(Proposal(vec![0; mebibytes << 20].into())),
        };
        for (sizes, expected) in [(&[0, 0, 0][..], 3), (&[1; 9], 4), (&[3, 3, 3], 2), (&[9, 0], 1)]
        {
            let entries: Vec<_> = sizes.iter().map(entry).collect();
            assert_eq!(super::batch_length(entries.iter()), expected, "{sizes:?}");
        }
    }

    #[test]
    fn collection_watch_sleeps_while_its_collection_is_unchanged() {
        use futures::FutureExt;
        let dir = tempfile::tempdir().unwrap();
        let machine = machine(dir.path());
        let mut watch = machine.collections.subscribe("_queue");
        for (index, is_notified) in [(0, true), (1, false), (2, false)] {
            let log_id = LogId::new(crate::base::types::CommittedLeaderId::new(1), index);
            machine.apply_batch(&[ReplicatedEntry { log_id, payload: Payload::Blank }]).unwrap();
            assert_eq!(watch.wait_for_write().now_or_never().is_some(), is_notified, "{index}");
        }
    }

    /// openraft's own suite, against the real log store and the real state machine.
    #[tokio::test(flavor = "multi_thread")]
    async fn state_machine_passes_the_openraft_suite() {
        suite::conforms(|dir| GaplessStateMachine(machine(dir))).await;
    }
}
