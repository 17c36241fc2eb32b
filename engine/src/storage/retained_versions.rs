//! Tracks how far garbage collection has scanned each collection's history, and how many bytes it
//! had to keep for named snapshots. A *pin* is the revision of such a snapshot.

use std::collections::{BTreeMap, HashMap};

use parking_lot::Mutex;

use crate::storage::state::keys;

/// What snapshots retain below the watermarks, by collection, as far as this node has scanned since
/// it opened the state. Kept in memory only.
#[derive(Debug, Default)]
pub(crate) struct RetainedVersions(pub(crate) Mutex<HashMap<u32, RetainedScan>>);

/// The progress of garbage collection in one collection.
#[derive(Clone, Debug, Default)]
pub(crate) struct RetainedScan {
    /// The pinned revisions at the time of the scan.
    pins: Vec<u64>,
    /// The key of the first event that has not been examined.
    pub(crate) next: Vec<u8>,
    /// Bytes of earlier versions, by the last snapshot that needs them.
    pub(crate) bytes: BTreeMap<u64, u64>,
}

impl RetainedVersions {
    /// Where to resume in a collection. The scan starts over if a snapshot has been deleted since.
    pub(crate) fn resume(&self, collection: u32, pins: &[u64]) -> RetainedScan {
        let known = self.0.lock().remove(&collection);
        let resumed = known.filter(|known| known.pins.iter().all(|pin| pins.contains(pin)));
        RetainedScan {
            pins: pins.to_vec(),
            ..resumed.unwrap_or_else(|| RetainedScan {
                next: keys::collection_prefix(collection),
                ..RetainedScan::default()
            })
        }
    }

    /// The size of the earlier versions that are freed once the snapshot at `pin` and all earlier
    /// ones are deleted.
    pub(crate) fn bytes(&self, collection: u32, pin: u64) -> u64 {
        let scans = self.0.lock();
        scans.get(&collection).and_then(|scan| scan.bytes.get(&pin)).copied().unwrap_or(0)
    }
}
