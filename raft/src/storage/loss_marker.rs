//! The marker in the log store of a node that may have lost log entries or its vote.
//!
//! It is durable before the node responds to anything, and is removed when the node has caught up,
//! so that a crash in between does not make the node trust its log again.
//!
//! Recovery has two phases, each with its own key. The node first *restores its vote*, by storing
//! one for the highest term that any voter knows. It then catches up from the leader.

use std::io;

use aerodb_engine::kv::{self, Cf, KvStore, WriteBatch};
use aerodb_proto::LogLoss;

/// The `meta` family of the log store.
const META: Cf = Cf(1);
/// The key until the vote is restored.
const WITHOUT_VOTE: &[u8] = b"lost_log";
/// The key once the vote is restored.
const WITH_VOTE: &[u8] = b"relearning";
/// The value if only a torn (incomplete) last write was lost.
const TORN: &[u8] = b"torn";
/// The value after a move to a new address. Any other value means that entries were lost.
const MOVED: &[u8] = b"moved";

/// What a node has lost, and the progress of its recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LossMarker {
    pub(crate) loss: LogLoss,
    /// The stored vote is at least as high as any that the node may have forgotten.
    pub(crate) has_vote: bool,
}

/// Fails if the marker is in a damaged block.
pub(crate) fn check_readable(store: &dyn KvStore) -> kv::Result<()> {
    [WITHOUT_VOTE, WITH_VOTE].iter().try_for_each(|key| store.get(META, key).map(drop))
}

pub(crate) fn read(store: &dyn KvStore) -> io::Result<Option<LossMarker>> {
    for key in [WITHOUT_VOTE, WITH_VOTE] {
        if let Some(value) = store.get(META, key)? {
            let loss = match &value[..] {
                TORN => LogLoss::TornTail,
                MOVED => LogLoss::Moved,
                _ => LogLoss::Entries,
            };
            return Ok(Some(LossMarker { loss, has_vote: key == WITH_VOTE }));
        }
    }
    Ok(None)
}

pub(crate) fn write(store: &dyn KvStore, marker: LossMarker) -> io::Result<()> {
    let value = match marker.loss {
        LogLoss::TornTail => TORN.to_vec(),
        LogLoss::Moved => MOVED.to_vec(),
        LogLoss::None | LogLoss::Entries => Vec::new(),
    };
    let mut batch = WriteBatch::new();
    if marker.has_vote {
        batch.delete(META, WITHOUT_VOTE);
        batch.put(META, WITH_VOTE, value);
    } else {
        batch.put(META, WITHOUT_VOTE, value);
    }
    Ok(store.write(batch, true)?)
}

/// Records a further loss, after which the node must restore its vote again. A known loss of
/// entries is never downgraded.
pub(crate) fn add_loss(store: &dyn KvStore, loss: LogLoss) -> io::Result<LossMarker> {
    let has_lost_entries = read(store)?.is_some_and(|marker| marker.loss == LogLoss::Entries);
    let loss = if has_lost_entries { LogLoss::Entries } else { loss };
    let marker = LossMarker { loss, has_vote: false };
    write(store, marker)?;
    Ok(marker)
}

pub(crate) fn clear(store: &dyn KvStore) -> io::Result<()> {
    let mut batch = WriteBatch::new();
    batch.delete(META, WITHOUT_VOTE);
    batch.delete(META, WITH_VOTE);
    Ok(store.write(batch, true)?)
}
