//! The change feed of a node. A subscriber receives a collection's changes in revision order,
//! starting from any retained revision. Every node delivers the same changes.
//!
//! One task reads new changes for all subscribers ([`tail`]) and caches the most recent ones
//! ([`change_cache`]). A [`Subscription`] has a position but no queue: it takes its next batch from
//! the cache, or from disk after a cache miss ([`page`]). A slow subscriber therefore delays
//! neither apply nor other subscribers. Services with thousands of identical subscriptions use
//! [`groups`].

mod change_cache;
mod filter_work;
mod groups;
mod large_rows;
mod metrics;
mod page;
mod subscription;
mod tail;

use std::sync::Arc;

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::field_access::FieldAccess;
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::{DocumentAccess, PolicySide};
use aerodb_engine::view::{EventImages, QueryError, StateView};
use aerodb_proto::Collection;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::caller::Caller;
use aerodb_api_http::error::{Code, Problem};
use change_cache::{ChangeCache, CollectionEpoch};
use groups::SubscriberGroups;
pub use groups::{CollectionAccess, EventBatch, GroupEvent, GroupFollower};
pub use large_rows::{has_large_rows, omit_large_values};
pub use metrics::Metrics;
pub use page::{ChangeBatch, SubscribedChange};
pub use subscription::Subscription;
use tail::FeedTailer;

/// Limits of the change feed.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The maximum number of events per read.
    pub(crate) page_events_max: usize,
    /// Bytes of document images per page from disk. A page can be twice as large in order to finish
    /// a revision; larger revisions are split.
    pub page_bytes_max: usize,
    /// Bytes of document images per batch read for all subscribers of a collection.
    pub(crate) batch_bytes_max: usize,
    /// The size of the change cache.
    pub(crate) recent_bytes_max: usize,
    /// The total size of the events cached for subscriber groups.
    pub(crate) events_bytes_max: usize,
    /// The maximum number of concurrent disk reads.
    pub(crate) reads_running_max: usize,
}

impl Options {
    /// The size of document images above which a revision is split across pages.
    fn split_bytes(&self) -> usize {
        self.page_bytes_max.saturating_mul(2)
    }

    /// The number of events at which a revision is split across pages.
    fn split_events(&self) -> usize {
        self.page_events_max.saturating_mul(4)
    }
}

/// The parameters of a subscription.
pub struct SubscriptionRequest {
    /// The subscriber. Its credential must stay valid throughout the subscription.
    pub caller: Caller,
    /// The subscribed collection.
    pub collection: Arc<Collection>,
    /// The epoch that its revisions belong to.
    pub epoch: u64,
    /// Deliver only changes whose old or new document matches.
    pub filter: Option<Filter>,
    /// The required document images. Events may include others too.
    pub images: EventImages,
    /// Where the subscription ends, or `None` to continue indefinitely.
    pub end: Option<SubscriptionEnd>,
    /// The snapshot from which all batches and the caller's permissions are read, or `None` to use
    /// the latest one for each batch. Only for short requests: a snapshot prevents storage from
    /// being reclaimed.
    pub view: Option<Arc<StateView>>,
}

/// Where a subscription ends, whichever comes first.
#[derive(Clone, Copy, Debug)]
pub struct SubscriptionEnd {
    /// The last revision to deliver.
    pub revision: u64,
    /// End with the revision in which this many changes have been delivered.
    pub changes: usize,
}

impl SubscriptionRequest {
    /// The documents that the caller can currently read. Policy lookups may read from disk.
    fn access(&self, view: &StateView) -> Result<DocumentAccess, QueryError> {
        if !self.caller.is_bound_by_policies() {
            return Ok(DocumentAccess::Open);
        }
        // Callers without access were rejected earlier.
        let Ok(who) = self.caller.who(view) else { return Ok(DocumentAccess::Closed) };
        view.access(
            &self.collection,
            &who,
            AccessOperation::Select,
            PolicySide::Before,
            self.caller.now_ms(),
        )
    }

    /// The fields that the caller can read in the changes after `since`. Fails if it cannot read
    /// these changes, or if its filter reads another field.
    fn readable_fields(&self, view: &StateView, since: u64) -> Result<FieldAccess, Problem> {
        let current = view.collection(&self.collection.name);
        let collection = current.as_ref().unwrap_or(&self.collection);
        crate::access::check_history(view, &self.caller, collection)?;
        crate::access::check_revision(view, &self.caller, collection, since, since)?;
        let fields = crate::access::find_readable_in_history(view, &self.caller, collection)?;
        if let Some(filter) = &self.filter {
            fields.check_filter(&self.collection, filter).map_err(crate::access::refuse_field)?;
        }
        Ok(fields)
    }

    fn place(&self) -> CollectionEpoch {
        CollectionEpoch { epoch: self.epoch, collection: self.collection.id }
    }

    /// Fails if, in `view`, the credential is invalid, the collection was dropped, or the cluster
    /// was restored.
    fn confirm(&self, view: &StateView) -> Result<(), Problem> {
        self.caller.confirm(view)?;
        // Otherwise a client that never renews its token would keep a withdrawn claim.
        if self.caller.has_expired() && self.caller.has_token_bound_claims() {
            let detail = "the access token has expired: reconnect with a new one";
            return Err(Problem::new(Code::Unauthorized, detail));
        }
        if !is_there(&self.collection, view) {
            return Err(Problem::collection_not_found(&self.collection.name));
        }
        if view.epoch() != self.epoch {
            return Err(refuse_restored(view));
        }
        Ok(())
    }
}

/// The error for a position that a restore of the cluster has invalidated.
pub(crate) fn refuse_restored(view: &StateView) -> Problem {
    let detail = "the cluster was restored, so earlier revisions are no longer valid: read the \
                  collection again and resume from the revision of that read";
    Problem::new(Code::Compacted, detail).with("oldest", view.revision())
}

/// Whether the collection still exists, as opposed to a new one with the same name.
fn is_there(collection: &Collection, view: &StateView) -> bool {
    view.collection(&collection.name).is_some_and(|found| found.id == collection.id)
}

/// Creates subscriptions. Cheap to clone.
#[derive(Clone)]
pub struct FeedHandle(Arc<FeedState>);

struct FeedState {
    node: aerodb_raft::Handle,
    options: Options,
    metrics: Metrics,
    recent: Arc<ChangeCache>,
    groups: Arc<SubscriberGroups>,
    /// Permits for disk reads. They are separate from query permits, so that queries and
    /// subscriptions do not block each other.
    reads: Arc<Semaphore>,
    /// Cancelled when the feed stops.
    stopped: CancellationToken,
    /// Stops the tailer when the last subscription and handle are dropped.
    _end: DropGuard,
}

impl FeedHandle {
    /// Starts the feed of `node`, which runs until `shutdown`. `changed` reports the applied
    /// revision. Must be called within the serving runtime.
    pub fn start(
        node: aerodb_raft::Handle,
        changed: watch::Receiver<u64>,
        options: Options,
        metrics: Metrics,
        shutdown: &CancellationToken,
    ) -> Self {
        let (recent, groups) = (
            Arc::new(ChangeCache::new(options.recent_bytes_max)),
            Arc::<SubscriberGroups>::default(),
        );
        let stopped = shutdown.child_token();
        let known = (recent.clone(), groups.clone());
        let tail = FeedTailer {
            node: node.clone(),
            changed,
            options,
            recent: known.0,
            groups: known.1,
            stopped: stopped.clone(),
        };
        tokio::spawn(tail.run());
        let reads =
            Arc::new(Semaphore::new(options.reads_running_max.clamp(1, Semaphore::MAX_PERMITS)));
        let _end = stopped.clone().drop_guard();
        Self(Arc::new(FeedState { node, options, metrics, recent, groups, reads, stopped, _end }))
    }

    /// Subscribes to changes after the revision `since`.
    pub fn subscribe(&self, wanted: SubscriptionRequest, since: u64) -> Subscription {
        Subscription::new(self.clone(), wanted, since)
    }
}
