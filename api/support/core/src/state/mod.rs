//! [`ApiState`]: the state shared by all handlers, and their access to the cluster.
//!
//! It issues permits for requests, streams and queries, opens views at a requested consistency,
//! runs queries on blocking threads, and submits writes to the leader.

mod access_conversion;
mod background;
mod caller_quota;
mod deliveries;
mod freshness;
mod keys;
mod local_mode;
mod node_info;
mod node_settings;
mod options;
mod query_memory;
mod query_parking;
mod query_permits;
mod query_threads;
mod service_collections;
mod services;
mod statement_timeout;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::ReturnedBody;
use aerodb_engine::credential::{AccessOperation, Principal};
use aerodb_engine::policy::{DocumentAccess, PolicySide};
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::{QueryError, RevisionOrigin, StateView};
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

use crate::audit::{AuditedReader, DocumentReadLog};
use crate::caller::{Caller, KeySetCache, LastCaller, RECENT_STATE};
use crate::feed;
use crate::slow_queries::SlowQueries;
use aerodb_api_blobs::ContentService;
use aerodb_api_http::budget;
use aerodb_api_http::error::convert::refusal_problem;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;
use aerodb_api_http::metrics::HttpMetrics;
use aerodb_api_http::panics;
use aerodb_api_http::route::begin_stage;

use background::BackgroundThreads;
pub use caller_quota::CallerQuota;
use caller_quota::CallerQuotas;
pub use deliveries::DeliveryPermit;
pub use freshness::{Freshness, FreshnessMode};
pub(crate) use keys::VerifiedToken;
pub use local_mode::{LOCAL_VERSION_SUFFIX, LocalKeyRole, LocalKeyVerifier, LocalMode};
pub use node_info::NodeInfo;
pub use node_settings::{LiveLimits, NodeSetting, NodeSettings, SettingSource};
pub use options::ApiOptions;
use query_memory::QueryMemory;
pub use query_parking::QueryParking;
use query_parking::RunningQueryGuard;
pub use query_permits::QueryPermit;
pub(crate) use query_permits::QueryPermits;
use query_threads::QueryThreads;
pub use query_threads::choose_read_priority;
pub(crate) use query_threads::keep_priority;
use services::ServiceRegistry;

/// The shortest timeout of a PostgreSQL connection's command, whatever the limit of HTTP requests.
const CONNECTION_WRITE_TIME_MIN: Duration = Duration::from_secs(10);

/// One caller can hold at most the total number of permits divided by this.
const SHARE: usize = 4;

/// The shared state of the API. Cheap to clone.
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
    /// File content storage.
    content: ContentService,
    last_caller: LastCaller,
    /// Signing keys of tokens known to this node.
    keys: KeySetCache,
    /// The hour in which each API key was last used on this node.
    keys_used: Mutex<HashMap<String, u64>>,
    services: ServiceRegistry,
    slow_queries: Arc<SlowQueries>,
    /// Reads that have not been written to the audit log yet.
    document_reads: DocumentReadLog,
    requests: Semaphore,
    /// Request permits per caller. Service keys are not counted.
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

/// A collection in one snapshot.
pub struct CollectionView {
    /// The snapshot that was read.
    pub view: Arc<StateView>,
    /// The collection's definition in that snapshot.
    pub collection: Arc<proto::Collection>,
    /// The revision to report in the response.
    pub at: ReadRevision,
    /// The documents that the caller may read.
    pub access: DocumentAccess,
    /// Whether policies apply to the caller.
    pub(crate) is_bound: bool,
}

impl ApiState {
    /// Creates the API state on top of `handle`. Call it within the runtime that serves requests.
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

    /// The state that is available before the node is ready.
    pub fn front(&self) -> &NodeInfo {
        &self.0.front
    }

    /// The cluster's feature level, as far as this node knows.
    pub fn feature_level(&self) -> u32 {
        self.handle().feature_level()
    }

    /// Whether `/health/ready` reports this node's replication as ready.
    pub fn is_ready(&self) -> bool {
        self.handle().readiness().ready
    }

    /// The latest revision that this node has applied.
    pub fn read_local_revision(&self) -> Result<u64, Problem> {
        Ok(self.local()?.revision())
    }

    /// Which cluster has issued the revision from which a client wants to resume.
    pub fn find_revision_origin(&self, revision: u64) -> Result<RevisionOrigin, Problem> {
        Ok(self.local()?.find_revision_origin(revision)?)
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

    /// The limits for a native write to `collection`. Its SQL columns determine which numbers are
    /// rounded.
    pub fn write_limits(&self, collection: &str) -> Limits {
        let catalog = self.catalog();
        let table = catalog.get(collection).and_then(|found| found.sql_table.as_deref());
        let mut columns = table.into_iter().flat_map(|table| &table.columns);
        let keeps_digits = columns.any(|it| it.is_exact || it.sql_type.starts_with("numeric"));
        Limits { keeps_digits, ..self.limits().clone() }
    }

    /// Prepares a transaction whose operations preserve numeric precision according to
    /// [`Self::write_limits`].
    pub fn prepare_transaction(
        &self,
        body: &[u8],
        limits: &Limits,
    ) -> Result<proto::Transaction, Problem> {
        let prepare = |limits: &Limits| {
            aerodb_engine::prepare::transaction(body, &mut crate::access::new_id, limits)
        };
        let keeps_digits = |it: &proto::Operation| self.write_limits(&it.collection).keeps_digits;
        let prepare_exactly = || prepare(&Limits { keeps_digits: true, ..limits.clone() });
        let mut transaction = match prepare(limits) {
            Err(error) if error.code == "number_out_of_range" => {
                let exact =
                    prepare_exactly().ok().filter(|it| it.operations.iter().all(keeps_digits));
                return exact.ok_or_else(|| Problem::from(error));
            }
            prepared => prepared?,
        };
        if !limits.keeps_digits && transaction.operations.iter().any(keeps_digits) {
            let exact = prepare_exactly()?;
            for (operation, exact) in transaction.operations.iter_mut().zip(exact.operations) {
                if keeps_digits(&exact) {
                    *operation = exact;
                }
            }
        }
        Ok(transaction)
    }

    /// The engine limits for a query that starts now.
    pub fn query_limits(&self) -> Limits {
        Limits { query_ms_max: self.live_limits().query_ms_max(), ..self.0.limits.clone() }
    }

    /// The limits that can be changed at runtime.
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

    /// Notifies whenever this node applies a revision.
    pub fn changed(&self) -> watch::Receiver<u64> {
        self.0.revision.clone()
    }

    /// The change feed.
    pub fn feed(&self) -> &feed::FeedHandle {
        &self.0.feed
    }

    /// This node's slow query statistics.
    pub fn slow_queries(&self) -> &Arc<SlowQueries> {
        &self.0.slow_queries
    }

    pub(crate) fn document_reads(&self) -> &DocumentReadLog {
        &self.0.document_reads
    }

    /// File content storage.
    pub fn content(&self) -> &ContentService {
        &self.0.content
    }

    /// This node's local state, which may be stale.
    pub fn local(&self) -> Result<Arc<StateView>, Problem> {
        Ok(self.0.handle.local_view()?)
    }

    /// The cluster time, in milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.0.clock.now_ms()
    }

    /// The cluster clock. This node's own clock may be skewed.
    pub fn clock(&self) -> Arc<dyn Clock> {
        self.0.clock.clone()
    }

    /// This node's local copy of the catalog.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.0.handle.catalog()
    }

    /// Acquires a permit for an in-flight request.
    pub fn acquire_request(&self) -> Result<SemaphorePermit<'_>, Problem> {
        let permit = self.0.requests.try_acquire();
        permit.map_err(|_| {
            Problem::new(Code::Overloaded, "this node has too many requests in flight; retry later")
        })
    }

    /// Acquires a request permit from the caller's quota.
    pub(crate) fn acquire_for(&self, caller: &Caller) -> Result<Option<CallerQuota>, Problem> {
        acquire_share(
            &self.0.requests_held,
            caller,
            self.options().requests_in_flight_max,
            "requests in flight",
        )
    }

    /// Checks that the cluster can accept a write. Call this before doing any other work for it.
    pub fn acquire_write(&self) -> Result<(), Problem> {
        match self.0.handle.has_room() {
            true => Ok(()),
            false => Err(Problem::new(
                Code::Overloaded,
                "the cluster has too many pending writes; retry later",
            )),
        }
    }

    /// Acquires a permit for an open stream.
    pub fn acquire_stream(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let permit = self.0.streams.clone().try_acquire_owned();
        permit.map_err(|_| {
            Problem::new(Code::Overloaded, "this node has too many open streams; retry later")
        })
    }

    /// Acquires a permit for an open stream, within `caller`'s quota.
    pub fn acquire_stream_of(&self, caller: &Caller) -> Result<StreamPermit, Problem> {
        // Reject the stream early if the caller has no memory budget left for its first page.
        self.front().budgets().responses.check_share(&caller.budget_caller())?;
        let of_caller = acquire_share(
            &self.0.streams_held,
            caller,
            self.options().streams_open_max,
            "open streams",
        )?;
        Ok(StreamPermit { _of_caller: of_caller, _among_all: self.acquire_stream()? })
    }

    /// Runs a query on a thread that can block. `work` must periodically call its argument, which
    /// returns true if the query has timed out or its caller has disconnected.
    pub fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.blocking_of(None, work)
    }

    /// Like [`Self::blocking`], within `caller`'s query quota.
    pub fn blocking_of<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.blocking_for(caller, Duration::from_millis(self.live_limits().query_ms_max()), work)
    }

    /// Like [`Self::blocking_of`], with the timeout `time`, which excludes time spent queued.
    pub async fn blocking_for<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        time: Duration,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        let permit = self.query_permit(caller);
        // A connection waits until its own `statement_timeout`.
        let is_connection = caller.and_then(Caller::login).is_some();
        let wait_max = if is_connection {
            aerodb_raft::UNLIMITED_TIME
        } else {
            self.live_limits().request_time_max()
        };
        let Ok(turn) = tokio::time::timeout(wait_max, permit).await else {
            return Err(Problem::new(
                Code::Overloaded,
                "too many queries are running on this node",
            ));
        };
        self.blocking_with_permit(caller, turn?, time, work).await
    }

    /// Waits for a query permit without a timeout, because a stream waits as long as its client
    /// does.
    pub async fn query_permit(&self, caller: Option<&Caller>) -> Result<QueryPermit, Problem> {
        if let Some(role) = caller.filter(|caller| caller.login_role().is_some()) {
            return self.0.queries.acquire_for_role(role.id()).await.map_err(Problem::internal);
        }
        let holder = caller.and_then(Caller::quota_key);
        // Throttle callers whose large results would be rejected anyway, after using CPU time and
        // memory.
        let is_throttled = || {
            let responses = &self.front().budgets().responses;
            caller.is_some_and(|caller| responses.is_share_full(&caller.budget_caller()))
        };
        self.0.queries.acquire(holder.as_deref(), is_throttled).await.map_err(Problem::internal)
    }

    /// Like [`Self::blocking_for`], for a caller that already has a query permit.
    pub(crate) async fn blocking_with_permit<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        turn: QueryPermit,
        time: Duration,
        work: impl FnOnce(&(dyn Fn() -> bool + Sync)) -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let role_time = caller.and_then(|caller| self.find_statement_timeout(caller));
        let deadline = Instant::now() + time.min(role_time.unwrap_or(time));
        let abandoned = CancellationToken::new();
        let _abandon = abandoned.clone().drop_guard();
        let node_itself = || budget::BudgetCaller::Service(Arc::default());
        let caller = caller.map_or_else(node_itself, Caller::budget_caller);
        let memory = QueryMemory {
            reservation: Arc::new(self.front().budgets().queries.open(caller)),
            deadline,
            abandoned: abandoned.clone(),
            runtime: tokio::runtime::Handle::current(),
        };
        let done = self.0.query_threads.spawn(panics::of_caller(move || {
            let _running = RunningQueryGuard::new(turn, memory.clone());
            let is_expired = || {
                let now = Instant::now();
                query_threads::give_way(now);
                abandoned.is_cancelled() || now >= deadline
            };
            memory.run(|| work(&is_expired))
        }));
        let done = done.map_err(Problem::internal)?.await.map_err(Problem::internal)?;
        let panicked = |text| Problem::internal(format!("a query panicked: {text}"));
        Ok(done.map_err(|panic| panicked(panics::text(&*panic)))???)
    }

    /// Runs a large read on low-priority threads that yield to short requests.
    pub async fn in_background(
        &self,
        answering: impl Future<Output = Result<Response, Problem>> + Send + 'static,
    ) -> Result<Response, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        let threads = self.0.background.handle().map_err(Problem::internal)?;
        let task = panics::spawn_on(&threads, budget::lend_account(answering));
        let (response, account) =
            AbortOnDropHandle::new(task).await.map_err(Problem::from_join_error)?;
        budget::restore_account(account);
        response
    }

    /// Runs a point read on a thread that can block on disk. It does not queue behind queries.
    pub async fn fetching<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        let _stage = begin_stage(RequestStage::Query);
        Ok(panics::spawn_blocking(work).await.map_err(Problem::from_join_error)??)
    }

    /// Returns a view at the requested consistency and checks that the caller is still authorized
    /// in it, so that permissions and data come from the same snapshot.
    pub async fn read(
        &self,
        caller: &Caller,
        consistency: ReadConsistency,
    ) -> Result<(Arc<StateView>, Option<Duration>), Problem> {
        if !matches!(consistency, ReadConsistency::Linearizable) && !caller.is_service() {
            self.wait_until_recent().await?;
        }
        let read = self.fresh(consistency).await?;
        caller.confirm(&read.view)?;
        Ok((read.view, read.age))
    }

    /// Fails if this node's state is too stale to authorize the caller. Otherwise a partitioned
    /// node would accept revoked sessions indefinitely. Service keys are exempt.
    ///
    /// It never waits, so it also vouches for a view that was taken just before.
    pub async fn check_age(&self, caller: &Caller) -> Result<(), Problem> {
        if !caller.is_service() {
            // Boxed to keep the future small for service keys, which send most requests.
            Box::pin(panics::of_cluster(self.0.handle.read(RECENT_STATE, Duration::ZERO))).await?;
        }
        Ok(())
    }

    /// Waits until this node's state is recent enough to authorize users, as after a restart.
    /// Callers that were resolved before the wait must be checked again.
    pub(crate) async fn wait_until_recent(&self) -> Result<(), Problem> {
        Box::pin(self.fresh(RECENT_STATE)).await.map(drop)
    }

    /// Returns a view at the requested consistency, without checking a caller.
    pub async fn fresh(&self, consistency: ReadConsistency) -> Result<FreshView, Problem> {
        // A stale read rarely waits.
        let is_stale = matches!(consistency, ReadConsistency::Stale { .. });
        let _stage = (!is_stale).then(|| begin_stage(RequestStage::ReadIndex));
        let reading = self.0.handle.read(consistency, self.options().read_timeout);
        Ok(panics::of_cluster(reading).await?)
    }

    /// Opens the collection `name` at the requested consistency, with the caller's read access.
    /// Fails if the caller has none.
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
        if reading.access.is_closed() {
            reading.view.check_key_visible(name, &caller.who(&reading.view)?)?;
            let CollectionView { view, collection, at, .. } = &reading;
            return Err(caller.report_closed(view, collection, AccessOperation::Select).at(*at));
        }
        Ok(reading)
    }

    /// Like [`Self::read_collection`], but succeeds even if no policy grants the caller access.
    pub async fn read_table(
        &self,
        caller: &Caller,
        freshness: Freshness,
        name: &str,
    ) -> Result<CollectionView, Problem> {
        let (mut reading, bound) = self.find_table(caller, freshness, name).await?;
        if let Some(who) = bound {
            let CollectionView { view, collection, .. } = &reading;
            // Boxed to keep the future small for service keys, which send most requests.
            let access = self.access((caller, who), view, collection, AccessOperation::Select);
            reading.access = Box::pin(access).await?;
        }
        Ok(reading)
    }

    /// Like [`Self::read_table`], without evaluating policies. If they bind the caller, the access
    /// is `Closed`, and the second result is the caller as resolved in the view.
    pub(crate) async fn find_table(
        &self,
        caller: &Caller,
        freshness: Freshness,
        name: &str,
    ) -> Result<(CollectionView, Option<Principal>), Problem> {
        caller.meter().count_read(Some(name))?;
        let (mut view, age) = self.read(caller, freshness.consistency()).await?;
        if caller.is_bound_by_policies() && freshness.reads_back() {
            // An earlier version is visible only if the current version is visible too.
            view = self.read(caller, ReadConsistency::Linearizable).await?.0;
        }
        if view.collection(name).is_none() && freshness.as_of.is_some() {
            // The node may be lagging even though it has reached the revision, so confirm that the
            // collection is missing with a linearizable read.
            view = self.read(caller, ReadConsistency::Linearizable).await?.0;
        }
        let who = if caller.is_service() { None } else { Some(caller.who(&view)?) };
        who.iter().try_for_each(|who| caller.check(who, AccessOperation::Select, name))?;
        let revision = freshness.as_of.unwrap_or_else(|| view.revision());
        let at = ReadRevision { revision, age: freshness.shows_age().then_some(age) };
        let collection = view.collection_at(name, revision);
        let collection = collection.ok_or_else(|| Problem::collection_not_found(name).at(at))?;
        // During a restore, readers see the state before it. A subscriber that starts from the
        // response's revision then receives all restored documents.
        let at = match freshness.as_of {
            Some(_) => at,
            None => ReadRevision { revision: view.settled_revision(&collection), ..at },
        };
        let bound = who.filter(Principal::is_bound_by_policies);
        let is_bound = bound.is_some();
        let access = if is_bound { DocumentAccess::Closed } else { DocumentAccess::Open };
        Ok((CollectionView { view, collection, at, access, is_bound }, bound))
    }

    /// Evaluates which existing documents `caller` can apply `operation` to. `who` is the caller as
    /// resolved in `view`. SQL policies wait for a query permit, so do not call this while holding
    /// one.
    pub async fn access(
        &self,
        (caller, who): (&Caller, Principal),
        view: &Arc<StateView>,
        collection: &Arc<proto::Collection>,
        operation: AccessOperation,
    ) -> Result<DocumentAccess, Problem> {
        let now_ms = self.now_ms();
        let runs_sql = view.policies_run_sql(collection, &who);
        if who.is_bound_by_policies() && (runs_sql || view.policies_have_lookups(collection)) {
            let (view, collection) = (caller.attach_settings(view), collection.clone());
            let resolve =
                move || view.access(&collection, &who, operation, PolicySide::Before, now_ms);
            return self.run_policies(Some(caller), runs_sql, resolve).await;
        }
        Ok(view.access(collection, &who, operation, PolicySide::Before, now_ms)?)
    }

    /// Runs `work`, which evaluates policies, on a thread that can block. If it `runs_sql`, it is a
    /// query and counts against the caller's share of the query threads.
    pub async fn run_policies<T: Send + 'static>(
        &self,
        caller: Option<&Caller>,
        runs_sql: bool,
        work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
    ) -> Result<T, Problem> {
        if runs_sql {
            Box::pin(self.blocking_of(caller, move |_| work())).await
        } else {
            self.fetching(work).await
        }
    }

    /// Whether `access` allows a stored document.
    pub async fn test_access<Body: ReturnedBody>(
        &self,
        caller: Option<&Caller>,
        access: &DocumentAccess,
        body: &Body,
    ) -> Result<bool, Problem> {
        if !access.runs_sql() {
            return Ok(access.admits_body(body.as_view())?);
        }
        let (access, body) = (access.clone(), body.clone());
        self.run_policies(caller, true, move || access.admits_body(body.as_view())).await
    }

    /// Submits `op` for `caller`. A rejected write is returned as an error.
    pub async fn write(
        &self,
        caller: &Caller,
        idempotency: Option<proto::IdempotencyKey>,
        op: Op,
    ) -> Result<proto::Outcome, Problem> {
        self.submit(caller, proto::Command { idempotency, op: Some(op), ..Default::default() })
            .await
    }

    /// Submits `command` for `caller`. Unlike [`Self::write`], this allows setting response
    /// options.
    pub async fn submit(
        &self,
        caller: &Caller,
        command: proto::Command,
    ) -> Result<proto::Outcome, Problem> {
        let mut outcome = self.submit_unmasked(caller, Arc::new(command)).await?;
        if outcome.may_hide_fields && caller.is_bound_by_policies() {
            Box::pin(crate::access::mask_outcome(self, caller, &mut outcome)).await;
        }
        Ok(outcome)
    }

    /// Like [`Self::submit`], but the outcome still has the fields that `caller` cannot read.
    pub(crate) async fn submit_unmasked(
        &self,
        caller: &Caller,
        mut command: Arc<proto::Command>,
    ) -> Result<proto::Outcome, Problem> {
        caller.meter().count_command(command.op.as_ref())?;
        let header = Arc::make_mut(&mut command);
        header.skips_triggers |= caller.skips_triggers;
        header.request_settings = caller.request_settings.as_deref().cloned().unwrap_or_default();
        header.caller = Some(caller.identity());
        self.submit_command(Some(caller), command).await
    }

    /// Submits a service's write to system collections. If `caller` is given, it must still be
    /// authorized when the write is decided.
    pub async fn write_as_service(
        &self,
        write: SystemWrite,
        caller: Option<&Caller>,
    ) -> Result<proto::Outcome, Problem> {
        let mut command = write.command(caller.map(Caller::identity));
        command.skips_triggers = caller.is_some_and(|caller| caller.skips_triggers);
        let request_settings = caller.and_then(|caller| caller.request_settings.as_deref());
        command.request_settings = request_settings.cloned().unwrap_or_default();
        self.submit_command(caller, Arc::new(command)).await
    }

    /// Runs the SQL of a scheduled job with the owner's rights, atomically with `record`.
    pub async fn run_cron_job(
        &self,
        sql: proto::RunSql,
        record: SystemWrite,
    ) -> Result<proto::Outcome, Problem> {
        let (op, cron_run) = (Some(proto::command::Op::RunSql(sql)), Box::new(record.message()));
        let command = proto::Command { op, cron_run: Some(cron_run), ..Default::default() };
        self.submit_command(None, Arc::new(command)).await
    }

    async fn submit_command(
        &self,
        caller: Option<&Caller>,
        mut command: Arc<proto::Command>,
    ) -> Result<proto::Outcome, Problem> {
        let header = Arc::make_mut(&mut command);
        header.snapshot_first = caller.is_some();
        header.request_id = panics::request_id().unwrap_or_default();
        let stage = begin_stage(RequestStage::Write);
        header.traceparent = stage.traceparent();
        budget::note_write();
        let mut timeout = self.live_limits().request_time_max();
        if caller.and_then(Caller::login).is_some() {
            timeout = timeout.max(CONNECTION_WRITE_TIME_MIN);
        }
        let writing = self.0.handle.write_with_stages(command, timeout);
        let (mut outcome, stages) = panics::of_cluster(writing).await?;
        if let Some(LeaderStages { leader, queue, decide, commit }) = stages {
            let is_here = leader == self.node_id();
            stage.add_leader(LeaderTimes { leader, is_here, queue, decide, commit });
        }
        drop(stage);
        match outcome.result.take() {
            Some(proto::outcome::Result::Refusal(refusal)) => {
                Err(self.report_refusal(caller, refusal, outcome.revision))
            }
            result => Ok(proto::Outcome { result, ..outcome }),
        }
    }

    /// Records the leader's refusal in the metrics and the audit of reads, and converts it.
    pub(crate) fn report_refusal(
        &self,
        caller: Option<&Caller>,
        refusal: proto::Refusal,
        revision: u64,
    ) -> Problem {
        if refusal.code == Code::QuotaExceeded.name() {
            self.front().quota_rejections().inc();
        }
        let problem = refusal_problem(refusal, revision);
        AuditedReader::note_failed_sql(self, caller, &problem);
        problem
    }
}

/// Counts a stream as open until it is dropped.
pub struct StreamPermit {
    _of_caller: Option<CallerQuota>,
    _among_all: OwnedSemaphorePermit,
}

/// Acquires a permit from `caller`'s share of `all`.
fn acquire_share(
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

/// The change feed limits: the API options, capped by the engine limits.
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
