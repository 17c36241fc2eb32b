//! Finds the indexes that no node has used. Usage is counted in memory, so an index counts as
//! unused only once every node has observed it for long enough.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use aerodb_engine::StateView;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;

/// How often a node looks for new indexes.
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(600);

/// Whether each index is unused, by its collection and name.
pub(super) type UnusedIndexes = BTreeMap<(String, String), bool>;

/// When this node first saw each index, by the IDs of its collection and itself.
#[derive(Default)]
struct IndexAges(Mutex<BTreeMap<(u32, u32), Instant>>);

/// What one node knows about the usage of an index.
#[derive(Serialize, Deserialize)]
pub(crate) struct IndexObservation {
    collection: String,
    name: String,
    /// `None` if it has been used.
    unused_hours: Option<u64>,
}

/// Notes new indexes, and returns the usage of all indexes on this node.
pub(crate) fn observe_indexes(state: &ApiState, view: &StateView) -> Vec<IndexObservation> {
    let ages = state.service::<IndexAges>();
    let mut first_seen = ages.0.lock();
    let (earlier, mut observations) = (std::mem::take(&mut *first_seen), Vec::new());
    for collection in view.collections() {
        for index in &collection.indexes {
            let key = (collection.id, index.id);
            let since = earlier.get(&key).copied().unwrap_or_else(Instant::now);
            first_seen.insert(key, since);
            let is_unused = view.count_index_uses(&collection, index.id) == 0;
            observations.push(IndexObservation {
                collection: collection.name.clone(),
                name: index.name.clone(),
                unused_hours: is_unused.then(|| since.elapsed().as_secs() / 3_600),
            });
        }
    }
    observations
}

/// Notes new indexes until it is cancelled.
pub(crate) async fn watch_indexes(state: ApiState) {
    loop {
        tokio::time::sleep(OBSERVATION_INTERVAL).await;
        if let Ok(view) = state.local() {
            observe_indexes(&state, &view);
        }
    }
}

/// Asks all nodes. Also returns those that did not respond.
pub(super) async fn collect_usage(
    state: &ApiState,
    hours_min: u64,
) -> Result<(UnusedIndexes, Vec<u64>), Problem> {
    let nodes = nodes(state, None);
    let found =
        ask::<Vec<IndexObservation>>(state, &nodes, |_| TelemetryMessage::IndexUsage).await?;
    let mut unused = UnusedIndexes::new();
    for index in found.answers.into_iter().flat_map(|(_, indexes)| indexes) {
        let is_unused = index.unused_hours.is_some_and(|hours| hours >= hours_min);
        *unused.entry((index.collection, index.name)).or_insert(found.unanswered.is_empty()) &=
            is_unused;
    }
    Ok((unused, found.unanswered))
}
