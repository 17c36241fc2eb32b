//! The marker in the log store of a node that may have lost log entries or its vote.
//!
//! It is durable before the node responds to anything, and is removed when the node has caught up,
//! so that a crash in between does not make the node trust its log again.

use std::io;

use aerodb_engine::kv::{self, Cf, KvStore, WriteBatch};
use aerodb_proto::LogLoss;

/// The `meta` family of the log store.
const META: Cf = Cf(1);
const KEY: &[u8] = b"relearning";

/// What a node has lost, and how far its recovery is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LossMarker {
    pub(crate) loss: LogLoss,
    /// The stored vote is at least as high as any that the node may have forgotten.
    pub(crate) has_vote: bool,
}

/// Fails if the marker is in a damaged block.
pub(crate) fn check_readable(store: &dyn KvStore) -> kv::Result<()> {
    store.get(META, KEY).map(drop)
}

pub(crate) fn read(store: &dyn KvStore) -> io::Result<Option<LossMarker>> {
    Ok(store.get(META, KEY)?.map(|value| match value[..] {
        [is_torn, has_vote] => LossMarker {
            loss: if is_torn == 1 { LogLoss::TornTail } else { LogLoss::Entries },
            has_vote: has_vote == 1,
        },
        // Binaries below feature level 8 write an empty value, and ignore the value when reading.
        _ => LossMarker { loss: LogLoss::Entries, has_vote: true },
    }))
}

pub(crate) fn write(store: &dyn KvStore, marker: LossMarker) -> io::Result<()> {
    let mut batch = WriteBatch::new();
    let is_torn = marker.loss == LogLoss::TornTail;
    batch.put(META, KEY, vec![u8::from(is_torn), u8::from(marker.has_vote)]);
    Ok(store.write(batch, true)?)
}

pub(crate) fn clear(store: &dyn KvStore) -> io::Result<()> {
    let mut batch = WriteBatch::new();
    batch.delete(META, KEY);
    Ok(store.write(batch, true)?)
}
