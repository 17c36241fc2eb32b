//! `/admin/disk-use`: what all collections and indexes take, and which indexes nobody uses.

use std::collections::BTreeMap;

use aerodb_engine::StateView;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{TelemetryMessage, ask, nodes};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// The disk usage of all collections on the responding node.
#[derive(Serialize, ToSchema)]
pub(crate) struct DiskUse {
    /// The collections, largest first.
    items: Vec<CollectionDiskUse>,
    /// Nodes that did not respond. Their index usage is not counted.
    unanswered: Vec<u64>,
}

/// The disk usage of a collection.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CollectionDiskUse {
    name: String,
    documents: u64,
    bytes: u64,
    /// The size of retained earlier versions and change events, in bytes.
    history_bytes: u64,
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
    fn total(&self) -> u64 {
        let indexes: u64 = self.indexes.iter().map(|index| index.bytes).sum();
        self.bytes + self.history_bytes + indexes
    }
}

/// What this node's collections take.
pub(super) fn of_node(view: &StateView) -> Result<Vec<CollectionDiskUse>, Problem> {
    let mut found = Vec::new();
    for collection in view.collections() {
        let stats = view.stats(&collection)?;
        let indexes = view.indexes(&collection)?.into_iter().map(|index| IndexDiskUse {
            is_constraint: index.definition.unique
                || index.definition.ttl_seconds.is_some()
                || index.definition.reference.is_some(),
            name: index.definition.name,
            bytes: index.bytes,
            uses: index.uses,
        });
        found.push(CollectionDiskUse {
            name: collection.name.clone(),
            documents: stats.documents,
            bytes: stats.bytes,
            history_bytes: stats.history_bytes,
            indexes: indexes.collect(),
        });
    }
    Ok(found)
}

/// Returns the disk usage of collections and indexes on a node, and how often each index is used.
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
    items.sort_by_key(|collection| std::cmp::Reverse(collection.total()));
    serialized(StatusCode::OK, &DiskUse { items, unanswered: found.unanswered })
}
