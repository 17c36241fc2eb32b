//! State shared by all handlers, and their access to the cluster.

mod background;
mod caller_quota;
mod freshness;
mod keys;
mod node_info;
mod node_settings;
mod options;
mod query_permits;
mod query_threads;
mod services;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::policy::{DocumentAccess, PolicySide};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::{QueryError, StateView};
use aerodb_engine::{Catalog, Limits};
use aerodb_proto as proto;
use aerodb_raft::{Clock, FreshView, Handle, LeaderStages, Messages, ReadConsistency};
use aerodb_telemetry::stages::{LeaderTimes, RequestStage};
use axum::extract::FromRef;
use axum::response::Response;
use parking_lot::Mutex;
use proto::command::Op;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use crate::audit::DocumentReadLog;
use crate::caller::{Caller, KeySetCache, LastCaller, RIGHTS_AGE_MAX};
use crate::feed;
use crate::slow_queries::SlowQueries;
use aerodb_api_blobs::ContentService;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;
use aerodb_api_http::metrics::HttpMetrics;
use aerodb_api_http::panics;
use aerodb_api_http::route::begin_stage;

use background::BackgroundThreads;
pub use caller_quota::CallerQuota;
use caller_quota::CallerQuotas;
pub use freshness::{Freshness, FreshnessMode};
pub use node_info::NodeInfo;
pub use node_settings::{LiveLimits, NodeSetting, NodeSettings, SettingSource};
pub use options::ApiOptions;
pub use query_permits::QueryPermit;
use query_permits::QueryPermits;
use query_threads::QueryThreads;
pub(crate) use query_threads::keep_priority;
use services::ServiceRegistry;

/// One caller holds at most one in so many of the places that all share.
const SHARE: usize = 4;

/// Everything that the API works with. Cheap to clone.
#[derive(Clone)]
pub struct ApiState(Arc<ApiResources>);

struct ApiResources {
    front: NodeInfo,
    clock: Arc<dyn Clock>,
    handle: Handle,
    limits: Limits,
    /// The revision applied on this node.
    revision: watch::Receiver<u64>,
    feed: feed::FeedHandle,
    /// Content of files.
    content: ContentService,
    last_caller: LastCaller,
    /// Signing keys of tokens known to this node.
    keys: KeySetCache,
    /// The hour in which each API key was used last at this node.
    keys_used: Mutex<HashMap<String, u64>>,
    services: ServiceRegistry,
    slow_queries: Arc<SlowQueries>,
    /// Reads that the audit log has yet to tell.
    document_reads: DocumentReadLog,
    requests: Semaphore,
    /// Those of them that a caller holds; service keys are not counted.
    requests_held: CallerQuotas,
    streams_held: CallerQuotas,
    queries: QueryPermits,
    query_threads: QueryThreads,
    streams: Arc<Semaphore>,
    background: BackgroundThreads,
}

impl FromRef<ApiState> for NodeInfo {
    fn from_ref(state: &ApiState) -> Self {
        state.front().clone()
    }
}

/// A collection as one view has it.
pub struct CollectionView {
    /// The snapshot that was read.
    pub view: Arc<StateView>,
    /// The collection as the snapshot has it.
    pub collection: Arc<proto::Collection>,
    /// The revision of the read, as answers name it.
    pub at: ReadRevision,
    /// The documents that the caller may read.
    pub access: DocumentAccess,
    /// Policies say so.
    pub(crate) is_bound: bool,
}

impl ApiState {
    /// An API on top of `handle`. Call it within the runtime that serves.
    pub fn new(front: NodeInfo, handle: Handle, limits: Limits) -> Self {
        let semaphore = |permits: usize| Semaphore::new(permits.min(Semaphore::MAX_PERMITS));
        let (options, revision) = (front.options(), handle.watch_revision());
        front.follow(&handle);
        front.live_limits().begin_with_query_ms_max(limits.query_ms_max);
        let (bounds, metrics) = (feed_options(options, &limits), front.feed_metrics().clone());
        let feed = feed::FeedHandle::start(
            handle.clone(),
            revision.clone(),
            bounds,
            metrics,
            front.shutdown(),
        );
        let metrics = front.content_metrics().clone();
        let content = ContentService::start(
            handle.clone(),
            options.unused_content,
            metrics,
            front.shutdown(),
        );
        Self(Arc::new(ApiResources {
            revision,
            feed,
            content,
            last_caller: LastCaller::default(),
            keys: KeySetCache::default(),
            keys_used: Mutex::default(),
            services: ServiceRegistry::default(),
            slow_queries: Arc::default(),
            document_reads: DocumentReadLog::default(),
            requests: semaphore(options.requests_in_flight_max),
            requests_held: CallerQuotas::default(),
            streams_held: CallerQuotas::default(),
            queries: QueryPermits::new(
                options.queries_running_max,
                options.queries_running_max / SHARE,
            ),
            query_threads: QueryThreads::new(),
            streams: Arc::new(semaphore(options.streams_open_max)),
            background: BackgroundThreads::default(),
            clock: handle.cluster_clock(),
            handle,
            limits,
            front,
        }))
    }

    /// The part of the API that exists before the node serves.
    pub fn front(&self) -> &NodeInfo {
        &self.0.front
    }

    /// The replicated state machine.
    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    /// Messages to and from the other nodes.
    pub fn messages(&self) -> Messages {
        self.0.handle.messages()
    }

    /// This node's id.
    pub fn node_id(&self) -> u64 {
        self.0.handle.node_id()
    }

    /// The limits of the engine.
    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// The limits of a query that begins now.
    pub fn query_limits(&self) -> Limits {
        Limits { query_ms_max: self.live_limits().query_ms_max(), ..self.0.limits.clone() }
    }

    /// The bounds that can change while the node runs.
    pub fn live_limits(&self) -> &LiveLimits {
        self.0.front.live_limits()
    }

    /// The settings of the API.
    pub fn options(&self) -> &ApiOptions {
        self.0.front.options()
    }

    pub(crate) fn last_caller(&self) -> &LastCaller {
        &self.0.last_caller
    }

    /// Metrics of requests.
    pub fn metrics(&self) -> &HttpMetrics {
        self.0.front.metrics()
    }

    /// Cancelled when the node stops.
    pub fn shutdown(&self) -> &CancellationToken {
        self.0.front.shutdown()
    }

    /// Wakes whenever this node has applied a revision.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.0.revision.clone()
    }

    /// Where to subscribe to what happens to documents.
    pub fn feed(&self) -> &feed::FeedHandle {
        &self.0.feed
    }

    /// Which queries cost most on this node.
    pub fn slow_queries(&self) -> &Arc<SlowQueries> {
        &self.0.slow_queries
    }

    pub(crate) fn document_reads(&self) -> &DocumentReadLog {
        &self.0.document_reads
    }

    /// Bytes of any length beside the documents.
    pub fn content(&self) -> &ContentService {
        &self.0.content
    }

    /// Whatever this node has, fresh or not.
    pub fn local(&self) -> Result<Arc<StateView>, Problem> {
        Ok(self.0.handle.local_view()?)
    }

    /// The cluster's time, milliseconds since the epoch.
    pub fn now_ms(&self) -> u64 {
        self.0.clock.now_ms()
    }

    /// The clock that tells the cluster's time: this node's own may be wrong.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.0.clock.clone()
    }

    /// The collections, as far as this node knows.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.handle.catalog()
    }

    /// A place among the requests under way.
    pub fn acquire_request(&self) -> Result<SemaphorePermit<'_>, Problem> {
        let permit = self.0.requests.try_acquire();
        permit.map_err(|_| {
            Problem::new(Code::Overloaded, "this node has too many requests in flight; retry later")
        })
    }

    /// A place among the requests under way of one caller.
    pub(crate) fn acquire_for(&self, caller: &Caller) -> Result<Option<CallerQuota>, Problem> {
        share(
            &self.0.requests_held,
            caller,
            self.options().requests_in_flight_max,
            "requests in flight",
        )
    }

    /// A place for a write, asked for before anything else is done for it.
    pub fn acquire_write(&self) -> Result<(), Problem> {
        match self.0.handle.has_room() {
            true => Ok(()),
            false => Err(Problem::new(
                Code::Overloaded,
                "the cluster has too many pending writes; retry later",
            )),
        }
    }

    /// A place among the open streams.
    pub fn acquire_stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let permit = self.0.streams.clone().try_acquire_owned();
        permit.map_err(|_| {
            Problem::new(Code::Overloaded, "this node has too many open streams; retry later")
        })
    }

    /// A permit for an open stream, within the quota that `caller` has of them.
    pub fn acquire_stream_of(&self, caller: &Caller) -> Result<StreamPermit, Problem> {
        // Refused before its first page is read, which would find no memory.
        self.front().budgets().responses.check_share(&caller.budget_caller())?;
        let of_caller =
            share(&self.0.streams_held, caller, self.options().streams_open_max, "open streams")?;
        Ok(StreamPermit { _of_caller: of_caller, _among_all: self.acquire_stream()? })
    }

    /// Runs `work`, which reads more than a document or two, where it may block. `work` is handed a
    /// question to ask now and then: whether it should give up, because its time is over or its
    /// caller has left.
    pub fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.blocking_of(None, work)
    }

    /// Runs `work` like [`Self::blocking`], within the share that `caller` has of the queries.
    pub fn blocking_of<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.blocking_for(caller, Duration::from_millis(self.live_limits().query_ms_max()), work)
    }

    /// Runs `work` like [`Self::blocking_of`], for at most `time`. Waiting for a free thread does
    /// not count.
    pub(crate) async fn blocking_for<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        time: Duration,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        let permit = self.query_permit(caller);
        let Ok(turn) = tokio::time::timeout(self.live_limits().request_time_max(), permit).await
        else {
            return Err(Problem::new(
                Code::Overloaded,
                "too many queries are running on this node",
            ));
        };
        self.blocking_with_permit(turn?, time, work).await
    }

    /// A turn among the queries of this node, however long that takes: a stream waits for as long
    /// as its client does.
    pub async fn query_permit(&self, caller: Option<&Caller>) -> Result<QueryPermit, Problem> {
        let holder = caller.and_then(Caller::quota_key);
        // Its large results would be refused, after they have cost CPU time and memory.
        let is_throttled = || {
            let responses = &self.front().budgets().responses;
            caller.is_some_and(|caller| responses.is_share_full(&caller.budget_caller()))
        };
        self.0.queries.acquire(holder.as_deref(), is_throttled).await.map_err(Problem::internal)
    }

    /// Runs `work` like [`Self::blocking_for`], for a caller that has a query permit already.
    pub(crate) async fn blocking_with_permit<T: Send + 'static>(
        &self,
        turn: QueryPermit,
        time: Duration,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let deadline = Instant::now() + time;
        let abandoned = CancellationToken::new();
        let _abandon = abandoned.clone().drop_guard();
        let done = self.0.query_threads.spawn(panics::of_caller(move || {
            let _turn = turn;
            work(&|| {
                let now = Instant::now();
                query_threads::give_way(now);
                abandoned.is_cancelled() || now >= deadline
            })
        }));
        let done = done.map_err(Problem::internal)?.await.map_err(Problem::internal)?;
        let panicked = |text| Problem::internal(format!("a query panicked: {text}"));
        Ok(done.map_err(|panic| panicked(panics::text(&*panic)))??)
    }

    /// Answers a request that reads much for one client on threads that give way to short requests.
    pub async fn in_background(
        &self,
        answering: impl Future<Output = Result<Response, Problem>> + Send + 'static,
    ) -> Result<Response, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        let threads = self.0.background.handle().map_err(Problem::internal)?;
        let answering = AbortOnDropHandle::new(panics::spawn_on(&threads, answering));
        answering.await.map_err(Problem::from_join_error)?
    }

    /// Runs `work`, which reads a document, where it may wait for the disk. It does not queue
    /// behind queries.
    pub async fn fetching<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        Ok(panics::spawn_blocking(work).await.map_err(Problem::from_join_error)??)
    }

    /// A view that is as fresh as asked, in which the caller is still let in: rights and data come
    /// from one snapshot.
    pub async fn read(
        &self,
        caller: &Caller,
        consistency: ReadConsistency,
    ) -> Result<(Arc<StateView>, Option<Duration>), Problem> {
        if !matches!(consistency, ReadConsistency::Linearizable) {
            self.check_age(caller).await?;
        }
        let read = self.fresh(consistency).await?;
        caller.confirm(&read.view)?;
        Ok((read.view, read.age))
    }

    /// Refuses when this node may know too little of what the caller may do. A node that is cut off
    /// would for ever admit users that the others have signed out. Service keys are exempt.
    pub async fn check_age(&self, caller: &Caller) -> Result<(), Problem> {
        if !caller.is_service() {
            // Boxed, as most requests come with a service key.
            Box::pin(self.fresh(ReadConsistency::Stale { max_staleness: Some(RIGHTS_AGE_MAX) }))
                .await?;
        }
        Ok(())
    }

    /// A view with the requested freshness, for any caller.
    pub async fn fresh(&self, consistency: ReadConsistency) -> Result<FreshView, Problem> {
        // A stale read does not wait.
        let is_stale = matches!(consistency, ReadConsistency::Stale { .. });
        let _stage = (!is_stale).then(|| begin_stage(RequestStage::ReadIndex));
        let reading = self.0.handle.read(consistency, self.options().read_timeout);
        Ok(panics::of_cluster(reading).await?)
    }

    /// The collection `name`, as fresh as asked, and what the caller may read of it: something, or
    /// this is refused.
    pub async fn read_collection(
        &self,
        caller: &Caller,
        freshness: Freshness,
        name: &str,
    ) -> Result<CollectionView, Problem> {
        let reading = self.read_table(caller, freshness, name).await.map_err(|problem| {
            match problem.code() {
                Code::CollectionNotFound if caller.is_bound_by_policies() => {
                    caller.no_collection(name)
                }
                _ => problem,
            }
        })?;
        match reading.access.is_closed() {
            true => Err(caller.operation_denied(AccessOperation::Select, name).at(reading.at)),
            false => Ok(reading),
        }
    }

    /// The collection `name` like [`Self::read_collection`], also where no policy opens it to the
    /// caller.
    pub async fn read_table(
        &self,
        caller: &Caller,
        freshness: Freshness,
        name: &str,
    ) -> Result<CollectionView, Problem> {
        caller.meter().count_read(Some(name))?;
        let (mut view, age) = self.read(caller, freshness.consistency()).await?;
        if caller.is_bound_by_policies() && freshness.reads_back() {
            // A former version is shown only where the document as it is now is visible, too.
            view = self.read(caller, ReadConsistency::Linearizable).await?.0;
        }
        if view.collection(name).is_none() && freshness.as_of.is_some() {
            // A node that has reached the revision may still lag: that it knows no such collection
            // is a suspicion.
            view = self.read(caller, ReadConsistency::Linearizable).await?.0;
        }
        let who = if caller.is_service() { None } else { Some(caller.who(&view)?) };
        who.iter().try_for_each(|who| caller.check(who, AccessOperation::Select, name))?;
        let revision = freshness.as_of.unwrap_or_else(|| view.revision());
        let at = ReadRevision { revision, age: freshness.shows_age().then_some(age) };
        let collection = view.collection_at(name, revision);
        let collection = collection.ok_or_else(|| Problem::collection_not_found(name).at(at))?;
        // During a restore readers see what was there before it. Whoever follows from the revision
        // of the answer on gets all that comes back.
        let at = match freshness.as_of {
            Some(_) => at,
            None => ReadRevision { revision: view.settled_revision(&collection), ..at },
        };
        let is_bound = who.as_ref().is_some_and(Principal::is_bound_by_policies);
        let access = match who.filter(|_| is_bound) {
            // Boxed, as most requests come with a service key.
            Some(who) => {
                Box::pin(self.access(who, &view, &collection, AccessOperation::Select)).await?
            }
            None => DocumentAccess::Open,
        };
        Ok(CollectionView { view, collection, at, access, is_bound })
    }

    /// The documents, as they are found, for which `operation` is open to the caller `who`.
    pub async fn access(
        &self,
        who: Principal,
        view: &Arc<StateView>,
        collection: &Arc<proto::Collection>,
        operation: AccessOperation,
    ) -> Result<DocumentAccess, Problem> {
        let now_ms = self.now_ms();
        if who.is_bound_by_policies() && view.policies_look_elsewhere(collection) {
            let (view, collection) = (view.clone(), collection.clone());
            return self
                .fetching(move || {
                    view.access(&collection, &who, operation, PolicySide::Before, now_ms)
                })
                .await;
        }
        Ok(view.access(collection, &who, operation, PolicySide::Before, now_ms)?)
    }

    /// Has the cluster decide `op` for `caller`. A refusal is a problem.
    pub async fn write(
        &self,
        caller: &Caller,
        idempotency: Option<proto::IdempotencyKey>,
        op: Op,
    ) -> Result<proto::Outcome, Problem> {
        self.submit(caller, proto::Command { idempotency, op: Some(op), ..Default::default() })
            .await
    }

    /// Has the cluster decide `command` for `caller`. A command can say more than [`Self::write`]
    /// of how it is to be answered.
    pub async fn submit(
        &self,
        caller: &Caller,
        command: proto::Command,
    ) -> Result<proto::Outcome, Problem> {
        caller.meter().count_command(command.op.as_ref())?;
        let caller = Some(caller.identity());
        self.decided(proto::Command { caller, snapshot_first: true, ..command }).await
    }

    /// Has the cluster decide what a service writes: by itself, or for a caller that must then
    /// still be admitted.
    pub async fn write_as_service(
        &self,
        write: SystemWrite,
        caller: Option<&Caller>,
    ) -> Result<proto::Outcome, Problem> {
        let command = write.command(caller.map(Caller::identity));
        self.decided(proto::Command { snapshot_first: caller.is_some(), ..command }).await
    }

    async fn decided(&self, command: proto::Command) -> Result<proto::Outcome, Problem> {
        let request_id = panics::request_id().unwrap_or_default();
        let stage = begin_stage(RequestStage::Write);
        let command = proto::Command { request_id, traceparent: stage.traceparent(), ..command };
        let writing =
            self.0.handle.write_with_stages(command, self.live_limits().request_time_max());
        let (mut outcome, stages) = panics::of_cluster(writing).await?;
        if let Some(LeaderStages { leader, queue, decide, commit }) = stages {
            let is_here = leader == self.node_id();
            stage.add_leader(LeaderTimes { leader, is_here, queue, decide, commit });
        }
        drop(stage);
        match outcome.result.take() {
            Some(proto::outcome::Result::Refusal(refusal)) => {
                if refusal.code == Code::QuotaExceeded.name() {
                    self.front().quota_rejections().inc();
                }
                Err(refusal_problem(refusal, outcome.revision))
            }
            result => Ok(proto::Outcome { result, ..outcome }),
        }
    }
}

/// A place among the open streams.
pub struct StreamPermit {
    _of_caller: Option<CallerQuota>,
    _among_all: OwnedSemaphorePermit,
}

/// A permit for `caller`, of those that one caller may have of `all`.
fn share(
    held: &CallerQuotas,
    caller: &Caller,
    all: usize,
    what: &str,
) -> Result<Option<CallerQuota>, Problem> {
    let Some(holder) = caller.quota_key() else { return Ok(None) };
    let max = (all / SHARE).max(1);
    let share = held.take(&holder, max).ok_or_else(|| {
        Problem::new(
            Code::Overloaded,
            format!("this caller has reached its limit of {max} {what} on this node"),
        )
    });
    share.map(Some)
}

/// Bounds of the change feed: the API's options, within the engine's limits.
fn feed_options(options: &ApiOptions, limits: &Limits) -> feed::Options {
    feed::Options {
        page_events_max: limits.changes_page_max,
        page_bytes_max: limits.page_bytes_max.min(options.feed_page_bytes_max),
        batch_bytes_max: options.feed_batch_bytes_max,
        recent_bytes_max: options.feed_recent_bytes_max,
        events_bytes_max: options.feed_events_bytes_max,
        reads_running_max: options.feed_reads_running_max,
    }
}
