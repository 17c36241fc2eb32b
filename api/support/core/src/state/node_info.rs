//! State that every route needs, even before the node has joined its cluster: the node ID, metrics
//! and common headers.

use std::sync::{Arc, OnceLock};

use aerodb_raft::Handle;
use http::HeaderValue;
use prometheus::{IntCounter, Registry};
use serde_json::Value;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{ApiOptions, LiveLimits};
use crate::feed;
use crate::rate_limits::RateLimiter;
use aerodb_api_blobs;
use aerodb_api_http::budget::MemoryBudgets;
use aerodb_api_http::metrics::HttpMetrics;

/// The ID reported by a node that has not been assigned one yet.
static UNKNOWN: HeaderValue = HeaderValue::from_static("0");

/// Leaks the value, once per process. Every response clones it, and cloning a non-static value
/// would make all cores contend on one reference count.
fn header(node_id: u64) -> HeaderValue {
    HeaderValue::from_static(node_id.to_string().leak())
}

/// The API state that is available before the node is ready. Cheap to clone.
#[derive(Clone)]
pub struct NodeInfo(Arc<NodeInfoState>);

struct NodeInfoState {
    /// This node's ID as a header value. Unset until a joining node is assigned one.
    node: OnceLock<HeaderValue>,
    options: ApiOptions,
    /// The options that can be changed at runtime. Handlers must read them here.
    live_limits: LiveLimits,
    registry: Registry,
    metrics: HttpMetrics,
    budgets: MemoryBudgets,
    feed_metrics: feed::Metrics,
    content_metrics: aerodb_api_blobs::Metrics,
    rate_limiter: Arc<RateLimiter>,
    quota_rejections: IntCounter,
    shutdown: CancellationToken,
    /// The revision applied on this node, once it has joined.
    revision: OnceLock<watch::Receiver<u64>>,
    /// Provides the catalog, once the node has joined.
    collections: OnceLock<Handle>,
}

impl NodeInfo {
    /// Creates the state for node `node_id` and registers its metrics in `registry`. Streams end
    /// when `shutdown` is cancelled.
    ///
    /// # Errors
    /// If metrics with the same names are already registered.
    pub fn new(
        node_id: u64,
        registry: Registry,
        options: ApiOptions,
        shutdown: CancellationToken,
    ) -> Result<Self, prometheus::Error> {
        let (metrics, feed_metrics) =
            (HttpMetrics::new(&registry)?, feed::Metrics::new(&registry)?);
        let content_metrics = aerodb_api_blobs::Metrics::new(&registry)?;
        let rate_limiter = Arc::new(RateLimiter::new(&registry)?);
        let help = "Writes through this node that were rejected by a collection size quota.";
        let quota_rejections = IntCounter::new("aerodb_collection_quota_exceeded_total", help)?;
        registry.register(Box::new(quota_rejections.clone()))?;
        let budgets = MemoryBudgets::new(
            &registry,
            options.body_bytes_in_flight_max,
            options.answer_bytes_unread_max,
            options.download_bytes_max,
        )?;
        let node = if node_id == 0 { OnceLock::new() } else { header(node_id).into() };
        Ok(Self(Arc::new(NodeInfoState {
            node,
            live_limits: LiveLimits::new(&options),
            options,
            registry,
            metrics,
            budgets,
            feed_metrics,
            content_metrics,
            rate_limiter,
            quota_rejections,
            shutdown,
            revision: OnceLock::new(),
            collections: OnceLock::new(),
        })))
    }

    /// This node's ID as a header value.
    pub fn node(&self) -> &HeaderValue {
        self.0.node.get().unwrap_or(&UNKNOWN)
    }

    /// The settings of the API.
    pub fn options(&self) -> &ApiOptions {
        &self.0.options
    }

    /// The limits that can be changed at runtime.
    pub fn live_limits(&self) -> &LiveLimits {
        &self.0.live_limits
    }

    /// Where metrics are registered.
    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    /// Metrics of requests.
    pub fn metrics(&self) -> &HttpMetrics {
        &self.0.metrics
    }

    /// The memory budgets for request bodies and responses.
    pub fn budgets(&self) -> &MemoryBudgets {
        &self.0.budgets
    }

    pub(crate) fn feed_metrics(&self) -> &feed::Metrics {
        &self.0.feed_metrics
    }

    pub(crate) fn content_metrics(&self) -> &aerodb_api_blobs::Metrics {
        &self.0.content_metrics
    }

    pub(crate) fn rate_limiter(&self) -> &Arc<RateLimiter> {
        &self.0.rate_limiter
    }

    pub(super) fn quota_rejections(&self) -> &IntCounter {
        &self.0.quota_rejections
    }

    /// Cancelled when the node stops.
    pub fn shutdown(&self) -> &CancellationToken {
        &self.0.shutdown
    }

    /// Attaches the running node, so that responses report its ID and revision.
    pub(super) fn follow(&self, handle: &Handle) {
        self.0.node.get_or_init(|| header(handle.node_id()));
        // A second call would attach the same node.
        let _ = self.0.revision.set(handle.watch_revision());
        let _ = self.0.collections.set(handle.clone());
    }

    /// Whether the schema of `collection` declares every segment of the JSON Pointer `path`.
    pub fn is_declared(&self, collection: &str, path: &str) -> bool {
        let Some(handle) = self.0.collections.get() else { return false };
        let catalog = handle.catalog();
        let schema = catalog.get(collection).and_then(|found| found.schema.as_ref());
        let schema = schema.and_then(|schema| serde_json::from_slice::<Value>(&schema.json).ok());
        let mut at = schema.as_ref();
        for (depth, part) in path.split('/').skip(1).enumerate() {
            let is_number = part.parse::<usize>().is_ok();
            at = at.and_then(|schema| match schema["properties"].get(part) {
                Some(member) => Some(member),
                // The index of a document in a batch.
                None if is_number && depth == 0 => Some(schema),
                None => schema.get("items").filter(|_| is_number),
            });
        }
        at.is_some()
    }

    /// Whether the collection exists in this node's local catalog.
    pub fn has_collection(&self, name: &str) -> bool {
        self.0.collections.get().is_some_and(|handle| handle.catalog().get(name).is_some())
    }

    /// The client addresses (`host:port`) of the members known to this node.
    pub fn client_addresses(&self) -> Vec<String> {
        self.0.collections.get().map(Handle::client_addresses).unwrap_or_default()
    }

    /// The revision that this node has applied, or `None` before it has joined.
    pub fn revision(&self) -> Option<u64> {
        self.0.revision.get().map(|revision| *revision.borrow())
    }
}
