//! `/admin/disk-use`: what takes the space on a node's disk, and which indexes nobody uses.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use aerodb_proto::Collection;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::directory_use::{DirectoryUse, measure_data_directory};
use super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// The disk usage of the responding node.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct DiskUse {
    /// The node's ID.
    pub node: u64,
    /// What its data directory holds.
    pub directory: DirectoryUse,
    /// The collections, largest first.
    pub items: Vec<CollectionDiskUse>,
    /// The dropped collections that snapshots keep, largest first, under their former names.
    pub dropped: Vec<CollectionDiskUse>,
    /// Nodes that did not respond. Their index usage is not counted.
    pub unanswered: Vec<u64>,
}

/// The disk usage of a collection.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CollectionDiskUse {
    /// The collection's name.
    pub name: String,
    /// The number of rows or documents.
    pub documents: u64,
    /// Their size before compression.
    pub bytes: u64,
    /// The size of retained earlier versions and change events, in bytes.
    pub history_bytes: u64,
    indexes: Vec<IndexDiskUse>,
}

/// The disk usage of an index.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct IndexDiskUse {
    name: String,
    bytes: u64,
    /// The number of queries that have used the index on all nodes since they started.
    uses: u64,
    /// Whether the index also enforces uniqueness, expires documents or backs a reference.
    is_constraint: bool,
}

impl CollectionDiskUse {
    /// The size of all its indexes.
    pub fn count_index_bytes(&self) -> u64 {
        self.indexes.iter().map(|index| index.bytes).sum()
    }

    fn total(&self) -> u64 {
        self.bytes + self.history_bytes + self.count_index_bytes()
    }

    fn measure(view: &StateView, collection: &Collection) -> Result<Self, Problem> {
        let stats = view.stats(collection)?;
        let indexes = view.indexes(collection)?.into_iter().map(|index| IndexDiskUse {
            is_constraint: index.definition.unique
                || index.definition.ttl_seconds.is_some()
                || index.definition.reference.is_some(),
            name: index.definition.name,
            bytes: index.bytes,
            uses: index.uses,
        });
        Ok(Self {
            name: collection.dropped().map_or(&collection.name, |dropped| &dropped.name).clone(),
            documents: stats.documents,
            bytes: stats.bytes,
            history_bytes: stats.history_bytes,
            indexes: indexes.collect(),
        })
    }
}

/// What this node's collections take.
pub(super) fn of_node(view: &StateView) -> Result<Vec<CollectionDiskUse>, Problem> {
    view.collections().iter().map(|it| CollectionDiskUse::measure(view, it)).collect()
}

/// Measures this node's data directory and the dropped collections in it.
async fn measure_locally(
    state: &ApiState,
) -> Result<(DirectoryUse, Vec<CollectionDiskUse>), Problem> {
    let space = state.handle().measure_state_space().await?;
    let data_dir = state.handle().data_dir().to_owned();
    let view = state.local()?;
    let measure = move || -> Result<_, Problem> {
        let dropped = view.list_dropped_collections();
        let dropped = dropped.iter().map(|it| CollectionDiskUse::measure(&view, it));
        let dropped = dropped.collect::<Result<Vec<_>, _>>()?;
        Ok((measure_data_directory(&data_dir, space), dropped))
    };
    panics::spawn_blocking(measure).await.map_err(Problem::from_join_error)?
}

/// Returns what takes the space in a node's data directory, and how often each index is used.
#[utoipa::path(
    get, path = "/admin/disk-use", tag = "operations", operation_id = "readDiskUse",
    responses((status = 200, body = DiskUse), ProblemResponses)
)]
pub(crate) async fn read(
    State(state): State<ApiState>,
    _caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let nodes = nodes(&state, None);
    let found = ask::<Vec<CollectionDiskUse>>(&state, &nodes, |_| TelemetryMessage::DiskUse);
    let found = found.await?;
    // This node's is the first: all have about the same.
    let mut answers = found.answers.into_iter().map(|(_, collections)| collections);
    let mut items = answers.next().unwrap_or_default();
    let mut uses: BTreeMap<(String, String), u64> = BTreeMap::new();
    for collection in answers.flatten() {
        for index in collection.indexes {
            *uses.entry((collection.name.clone(), index.name)).or_default() += index.uses;
        }
    }
    for collection in &mut items {
        for index in &mut collection.indexes {
            let others = uses.get(&(collection.name.clone(), index.name.clone()));
            index.uses += others.copied().unwrap_or(0);
        }
    }
    let (directory, mut dropped) = measure_locally(&state).await?;
    for collections in [&mut items, &mut dropped] {
        collections.sort_by_key(|collection| std::cmp::Reverse(collection.total()));
    }
    let unanswered = found.unanswered;
    let report = DiskUse { node: state.node_id(), directory, items, dropped, unanswered };
    serialized(StatusCode::OK, &report)
}
