//! Wakes the tasks that follow one collection, such as a job queue. A task that watched the
//! revision instead would wake on every node after the writes to all other collections too.

use std::collections::BTreeMap;

use aerodb_engine::{CollectionVersion, Engine};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The watched collections by name. Names are static, which bounds their number.
#[derive(Default)]
pub(crate) struct CollectionWatches {
    senders: Mutex<BTreeMap<&'static str, watch::Sender<Option<CollectionVersion>>>>,
}

impl CollectionWatches {
    /// Watches the collection `name`, which need not exist yet. The first watcher of a name is
    /// notified after the next batch, whatever that changes: a version that was read here could
    /// include a write that the watcher cannot see yet.
    pub(crate) fn subscribe(&self, name: &'static str) -> CollectionWatch {
        CollectionWatch(self.senders.lock().entry(name).or_default().subscribe())
    }

    /// Notifies the watchers of changed collections. Call it once readers can see the changes.
    pub(crate) fn publish(&self, engine: &Engine) {
        for (name, sender) in &*self.senders.lock() {
            let version = Some(engine.find_collection_version(name));
            sender.send_if_modified(|known| std::mem::replace(known, version) != version);
        }
    }
}

/// Detects writes to a collection. Create it before reading the collection, so that no write is
/// missed.
pub struct CollectionWatch(watch::Receiver<Option<CollectionVersion>>);

impl CollectionWatch {
    /// Completes once this node may have applied a write to the collection since the watch began,
    /// or since the last call. It never completes after the node has stopped.
    pub async fn wait_for_write(&mut self) {
        if self.0.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
