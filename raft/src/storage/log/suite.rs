//! openraft's own conformance suite over the log store, with any state machine.
//!
//! This module runs it with an in-memory state machine, to test the log. The real state machine
//! also runs it through [`conforms`].

use std::io::Error;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use futures::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{OptionalSend, StorageError};
use parking_lot::Mutex;
use tempfile::TempDir;

use super::testing::{WriterThreads, open_log, open_store};
use super::{LogOptions, LogStore};
use crate::base::types::{
    CommittedLeaderId, EntryResult, LogId, Membership, Payload, SnapshotMeta, StoredMembership,
    TypeConfig,
};

/// Runs the suite with the state machines that `machine` creates, each in its own directory.
///
/// # Panics
/// If the log store or state machine does not conform.
pub(crate) async fn conforms<SM, F>(machine: F)
where
    SM: RaftStateMachine<TypeConfig>,
    F: Fn(&Path) -> SM + Send + Sync,
{
    let machine = &machine;
    Suite::test_all(SuiteBuilder { options: LogOptions::default(), machine }).await.unwrap();
    // The suite runs again with every entry read from disk.
    let options = LogOptions { ring_bytes_max: 0, ..LogOptions::default() };
    Suite::test_all(SuiteBuilder { options, machine }).await.unwrap();
}

struct SuiteBuilder<'a, F> {
    options: LogOptions,
    machine: &'a F,
}

/// A store's directory. It is deleted after the store has closed, because closing writes to it.
struct StoreDirectory {
    _writers: WriterThreads,
    _dir: TempDir,
}

impl<SM, F> StoreBuilder<TypeConfig, LogStore, SM, StoreDirectory> for SuiteBuilder<'_, F>
where
    SM: RaftStateMachine<TypeConfig>,
    F: Fn(&Path) -> SM + Send + Sync,
{
    async fn build(&self) -> Result<(StoreDirectory, LogStore, SM), StorageError<TypeConfig>> {
        let (writers, dir) = (WriterThreads::default(), TempDir::new().unwrap());
        // The suite purges entries that were never applied, so the durability guard is disabled.
        let durable = Arc::new(AtomicU64::new(u64::MAX));
        let store = open_store(dir.path().join("log"));
        let log =
            open_log(store, Arc::new(writers.0.clone()), &self.options, &Arc::default(), &durable)
                .unwrap();
        let machine = (self.machine)(dir.path());
        Ok((StoreDirectory { _writers: writers, _dir: dir }, log, machine))
    }
}

/// The minimal state machine that the suite needs.
#[derive(Clone, Debug, Default)]
struct MemoryStateMachine {
    applied: Option<LogId>,
    membership: StoredMembership,
    /// Shared with the builders.
    snapshot: Arc<Mutex<Option<SnapshotMeta>>>,
}

impl RaftSnapshotBuilder<TypeConfig> for MemoryStateMachine {
    type SnapshotData = ();

    async fn build_snapshot(
        &mut self,
    ) -> Result<Snapshot<CommittedLeaderId, Membership, ()>, Error> {
        let meta =
            SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        *self.snapshot.lock() = Some(meta.clone());
        Ok(Snapshot { meta, snapshot: () })
    }
}

impl RaftStateMachine<TypeConfig> for MemoryStateMachine {
    type SnapshotData = ();
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, Error>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id());
            if let Payload::Membership(membership) = &entry.payload {
                self.membership = StoredMembership::new(Some(entry.log_id()), membership.clone());
            }
            if let Some(responder) = responder {
                responder.send(EntryResult::Internal);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, (): ()) -> Result<(), Error> {
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        *self.snapshot.lock() = Some(meta.clone());
        Ok(())
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> Result<Option<Snapshot<CommittedLeaderId, Membership, ()>>, Error> {
        Ok(self.snapshot.lock().clone().map(|meta| Snapshot { meta, snapshot: () }))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_store_passes_the_openraft_suite() {
    conforms(|_| MemoryStateMachine::default()).await;
}
