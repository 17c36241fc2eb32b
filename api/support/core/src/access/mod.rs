//! Policy-checked document access. Every service reads and writes documents through this module.
//!
//! This module is independent of HTTP: handlers parse requests and render responses.
//!
//! - [`DocumentReader`] gets, lists and explains queries on one collection at one revision.
//! - [`list`], [`history`] and [`PageWalker`] read pages and resume from cursors.
//! - [`subscribe`] streams changes, and [`follow`] shares that work among many subscribers.
//! - [`SystemDocuments`] reads a service's own system collections.
//! - [`CallerWriter`] inserts, replaces, patches and deletes documents, by ID or by filter.
//!
//! A large response needs a *build slot*, a permit that bounds how many such responses a node
//! builds at once. A request without one first *probes*: it reads a limited amount, and if there is
//! more, waits for a slot and reads again.

mod access_digest;
mod assumed;
mod bulk;
mod bulk_part;
mod changes;
mod fields;
mod follow;
mod history;
mod json_patch;
mod list;
mod old_rows;
mod page_size;
mod pages;
mod patch;
mod policy_notifications;
mod privileges;
mod revisions;
mod system;
mod write;
mod write_target;

use std::borrow::Cow;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::field_access::FieldAccess;
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::DocumentAccess;
use aerodb_engine::view::{
    CountMode, DocumentPage, ListQuery, QueryCost, QueryError, QueryPlan, StoredDocument,
};
use aerodb_engine::{FilterMatcher, ReturnedBody, StateView};
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use bytes::Bytes;

use crate::audit::AuditedReader;
use crate::caller::Caller;
use crate::state::{ApiState, CollectionView, Freshness};
pub use access_digest::AccessDigest;
use aerodb_api_http::budget::{LARGE_RESPONSE_BYTES, has_build_slot, isolate_handler};
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::headers::ReadRevision;
use aerodb_api_http::panics;
pub use assumed::{assumed_identity, user_with_address};
pub use bulk::{BulkOutcome, BulkSelection};
pub use bulk_part::BulkPart;
pub use changes::{ChangesRequest, subscribe};
use fields::find_field_access;
pub use fields::refuse_field;
pub(crate) use fields::{find_readable, mask_change, mask_outcome};
pub use follow::{
    ChangeFilter, FollowedChanges, SettledCollections, callers_version, follow,
    has_sealed_position, refresh_callers, retain_readable, seal_position, system_access,
    system_access_may_change,
};
pub use history::history;
pub use list::{ListRequest, list};
pub(crate) use old_rows::{check_history, check_revision, find_readable_in_history};
pub use page_size::PageSize;
pub use pages::{ListTotals, PageWalker};
pub use policy_notifications::{PolicyChanges, PolicyNotifier};
pub use privileges::{WriteScope, authorize_table_write, find_granted_fields};
pub use revisions::{check_revision_tests, refuse_revision_test};
pub use system::{SystemDocuments, TypedCollection, write_and_respond};
pub use write::{CallerWriter, WriteResult, new_id};
pub use write_target::WriteTarget;

/// Larger pages can take milliseconds to render, so they are isolated from other requests.
const ISOLATED_PAGE_BYTES_MIN: usize = 1 << 20;
/// A request without a build slot reads at most about this much for one page. It leaves a margin
/// for sort keys, which count towards the size of a sorted page.
const PROBE_BYTES_MAX: usize = 2 * LARGE_RESPONSE_BYTES;
/// The number of documents that a probe reads by ID between size checks.
const PROBE_IDS_MAX: usize = 8;

/// Rejects the caller unless a policy of `collection` allows at least one of `operations`. Handlers
/// call this before reading a body, so that unauthorized requests are cheap. Callers that bypass
/// policies pass here and are checked when the leader decides the write.
///
/// The request is counted against the rate limits for the first of `operations`.
pub async fn check_open(
    state: &ApiState,
    caller: &Caller,
    collection: &str,
    operations: &[AccessOperation],
) -> Result<(), Problem> {
    if let Some(operation) = operations.first() {
        caller.meter().count_write_start(collection, *operation)?;
    }
    if !caller.is_bound_by_policies() {
        return Ok(());
    }
    match is_open(caller, &*state.local()?, collection, operations) {
        Ok(()) => Ok(()),
        // This node may not have applied a new policy yet.
        Err(_) => {
            let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
            is_open(caller, &view, collection, operations)
        }
    }
}

fn is_open(
    caller: &Caller,
    view: &StateView,
    collection: &str,
    operations: &[AccessOperation],
) -> Result<(), Problem> {
    let found = view.collection(collection).ok_or_else(|| caller.no_collection(collection))?;
    let who = caller.who(view)?;
    view.check_key_visible(collection, &who)?;
    for operation in operations {
        if !view.is_closed(&found, &who, *operation)? {
            return Ok(());
        }
    }
    let operation = operations.first().copied().unwrap_or(AccessOperation::Update);
    Err(caller.report_closed(view, &found, operation))
}

/// Whether `access` allows the current version of a document. Earlier versions are visible only if
/// it does.
async fn is_visible_now(
    state: &ApiState,
    caller: Option<&Caller>,
    (view, collection, access): (&Arc<StateView>, &Arc<proto::Collection>, &DocumentAccess),
    id: &str,
) -> Result<bool, Problem> {
    if let Some(known) = view.admits_latest_from_memory(access, collection, id)? {
        return Ok(known);
    }
    let (view, collection, access, id) =
        (view.clone(), collection.clone(), access.clone(), id.to_owned());
    let runs_sql = access.runs_sql();
    state
        .run_policies(caller, runs_sql, move || view.admits_latest(&access, &collection, &id))
        .await
}

/// Returns the stored documents that match the policy `filter`.
fn keep_matching<Body: ReturnedBody>(
    filter: &Filter,
    documents: Vec<Body>,
) -> Result<Vec<Body>, QueryError> {
    let (mut matcher, mut kept) = (FilterMatcher::new(filter), Vec::with_capacity(documents.len()));
    for document in documents {
        if matcher.matches_body(document.as_view())? {
            kept.push(document);
        }
    }
    filter.find_failure().map_or(Ok(kept), Err)
}

/// Reads one collection at one revision, with a caller's policies applied.
pub struct DocumentReader<'a> {
    state: &'a ApiState,
    /// Set if the caller's queries count against a per-caller quota.
    caller: Option<Caller>,
    reading: CollectionView,
    /// The fields that the caller can read.
    fields: FieldAccess,
    /// See [`Self::keep_stamps`].
    keeps_stamps: bool,
    /// The requested historical revision.
    as_of: Option<u64>,
    /// Set if reads of this collection are audited.
    audited: Option<AuditedReader>,
}

impl<'a> DocumentReader<'a> {
    /// Opens `collection` for `caller` at the requested consistency.
    pub async fn open(
        state: &'a ApiState,
        caller: &Caller,
        freshness: Freshness,
        collection: &str,
    ) -> Result<Self, Problem> {
        let reading = state.read_collection(caller, freshness, collection).await?;
        Self::new(state, caller, freshness, reading)
    }

    fn new(
        state: &'a ApiState,
        caller: &Caller,
        freshness: Freshness,
        reading: CollectionView,
    ) -> Result<Self, Problem> {
        let fields = find_readable(&reading.view, caller, &reading.collection)?;
        let audited = AuditedReader::of(caller, &reading.collection);
        let caller = (!caller.is_service()).then(|| caller.clone());
        Ok(Self {
            state,
            caller,
            reading,
            fields,
            keeps_stamps: false,
            as_of: freshness.as_of,
            audited,
        })
    }

    /// Opens `collection` as a table, which appears empty if no policy grants the caller access.
    pub async fn open_table(
        state: &'a ApiState,
        caller: &Caller,
        freshness: Freshness,
        collection: &str,
    ) -> Result<Self, Problem> {
        let reading = state.read_table(caller, freshness, collection).await?;
        let reading = CollectionView { access: reading.access.or_match_nothing(), ..reading };
        Self::new(state, caller, freshness, reading)
    }

    /// Bypasses the caller's policies. The results may be used to decide a write, but must never
    /// appear in a response.
    #[must_use]
    pub fn beyond_policies(mut self) -> Self {
        (self.reading.access, self.reading.is_bound) = (DocumentAccess::Open, false);
        (self.fields, self.audited) = (FieldAccess::default(), None);
        self
    }

    /// Skips masking the revision and timestamps in pages, which saves copying each document. The
    /// handler must return only fields that it has checked with [`find_granted_fields`].
    #[must_use]
    pub fn keep_stamps(mut self) -> Self {
        self.keeps_stamps = true;
        self
    }

    /// Restricts `query` to the documents that the caller can read. Callers that are subject to
    /// policies get exact counts, because an estimate would leak information about hidden
    /// documents.
    fn restrict_query<'q>(&self, query: &'q ListQuery) -> Cow<'q, ListQuery> {
        if !self.reading.is_bound {
            return Cow::Borrowed(query);
        }
        let count =
            if query.count == CountMode::Estimated { CountMode::Exact } else { query.count };
        Cow::Owned(ListQuery { count, ..query.clone() }.within(&self.reading.access))
    }

    /// The collection: its schema, indexes and references.
    pub fn collection(&self) -> &proto::Collection {
        &self.reading.collection
    }

    /// The revision being read and its maximum staleness.
    pub fn at(&self) -> ReadRevision {
        self.reading.at
    }

    /// The revision to report with `page`. A client that polls for a higher `_revision` gets the
    /// rows of a large write that is still open, although those are older than this snapshot.
    pub fn find_poll_revision(&self, page: &DocumentPage) -> u64 {
        self.reading.view.exclude_hidden_batches(&self.reading.collection, page.revision)
    }

    /// Returns the document `id`, if it exists.
    pub async fn get(&self, id: &str) -> Result<Option<StoredDocument>, Problem> {
        let fields = self.authorize_revision(self.as_of)?;
        let mut found = self.find_visible::<Bytes>(id).await?;
        found.iter_mut().for_each(|document| fields.mask(&mut document.body));
        if let Some(audited) = &self.audited {
            audited.note(self.state, found.iter().map(|document| &document.body));
        }
        Ok(found)
    }

    async fn find_visible<Body: ReturnedBody>(
        &self,
        id: &str,
    ) -> Result<Option<StoredDocument<Body>>, Problem> {
        let found = self.find::<Body>(id).await?;
        match (&self.reading.access, &found) {
            (DocumentAccess::Open, _) | (_, None) => Ok(found),
            (access, Some(document)) => {
                let caller = self.caller.as_ref();
                let is_visible = self.state.test_access(caller, access, &document.body).await?
                    && (!self.reads_former_versions() || self.is_visible_now(id).await?);
                Ok(found.filter(|_| is_visible))
            }
        }
    }

    /// Whether this is a historical read of a collection that has changed since.
    fn reads_former_versions(&self) -> bool {
        let CollectionView { view, collection, .. } = &self.reading;
        self.as_of.is_some_and(|revision| view.has_former_versions(collection, revision))
    }

    /// Whether the caller can read the current version of document `id`.
    async fn is_visible_now(&self, id: &str) -> Result<bool, Problem> {
        let CollectionView { view, collection, access, .. } = &self.reading;
        is_visible_now(self.state, self.caller.as_ref(), (view, collection, access), id).await
    }

    /// Returns the readable documents among `ids`, in the same order.
    pub fn get_many(&self, ids: &[String]) -> impl Future<Output = Result<Vec<Bytes>, Problem>> {
        self.get_many_as::<Bytes>(ids)
    }

    /// Like [`Self::get_many`], with bodies of the given type.
    pub async fn get_many_as<Body: ReturnedBody>(
        &self,
        ids: &[String],
    ) -> Result<Vec<Body>, Problem> {
        let CollectionView { view, access, .. } = &self.reading;
        let fields = self.authorize_revision(self.as_of)?;
        let revision = self.as_of.unwrap_or(view.revision());
        let mut visible = Vec::new();
        let ids = if *access != DocumentAccess::Open && self.reads_former_versions() {
            for id in ids {
                if self.is_visible_now(id).await? {
                    visible.push(id.clone());
                }
            }
            &visible
        } else {
            ids
        };
        let budgets = self.state.front().budgets();
        let mut found = loop {
            let Some(found) = self.fetch_many::<Body>(ids, revision).await? else {
                budgets.acquire_build_slot().await?;
                continue;
            };
            let bytes = found.iter().map(Body::measure_json).sum();
            if let Some(found) = budgets.admit_read(found, bytes).await? {
                break found;
            }
        };
        match access {
            DocumentAccess::Open => {}
            DocumentAccess::Closed => found.clear(),
            DocumentAccess::Where(filter) if filter.has_predicates() => {
                let (filter, caller) = (filter.clone(), self.caller.as_ref());
                let keep = move || keep_matching(&filter, found);
                found = self.state.run_policies(caller, true, keep).await?;
            }
            DocumentAccess::Where(filter) => found = keep_matching(filter, found)?,
        }
        found.iter_mut().for_each(|document| fields.mask(document));
        if let Some(audited) = &self.audited {
            audited.note(self.state, &found);
        }
        Ok(found)
    }

    /// Reads documents by ID, ignoring policies; `None` if that needs a build slot.
    async fn fetch_many<Body: ReturnedBody>(
        &self,
        ids: &[String],
        revision: u64,
    ) -> Result<Option<Vec<Body>>, Problem> {
        let CollectionView { view, collection, .. } = &self.reading;
        if let Some(found) = view.get_many_from_memory::<Body>(collection, ids, revision)? {
            return Ok(Some(found.into_iter().map(|document| document.body).collect()));
        }
        let (view, collection, ids) = (view.clone(), collection.clone(), ids.to_owned());
        let (ids_max, bytes_max) = if has_build_slot() {
            (usize::MAX, usize::MAX)
        } else {
            (PROBE_IDS_MAX, PROBE_BYTES_MAX)
        };
        let fetch = move || {
            let (mut found, mut bytes) = (Vec::new(), 0);
            for ids in ids.chunks(ids_max) {
                let batch =
                    view.get_many_within::<Body>(&collection, ids, revision, bytes_max - bytes)?;
                let Some(batch) = batch else { return Ok(None) };
                for document in batch {
                    bytes += document.body.measure_json();
                    found.push(document.body);
                }
            }
            Ok(Some(found))
        };
        self.state.fetching(fetch).await
    }

    async fn find<Body: ReturnedBody>(
        &self,
        id: &str,
    ) -> Result<Option<StoredDocument<Body>>, Problem> {
        let CollectionView { view, collection, .. } = &self.reading;
        if let Some(found) = view.get_from_memory(collection, id, self.as_of)? {
            return Ok(found);
        }
        let (view, collection, id, as_of) =
            (view.clone(), collection.clone(), id.to_owned(), self.as_of);
        let find = move || view.get_as::<Body>(&collection, &id, as_of);
        self.state.fetching(find).await
    }

    /// Reads the operands of a client's `filter` as values of the collection's column types.
    pub fn convert_operands(&self, filter: &mut Option<aerodb_engine::filter::Filter>) {
        let CollectionView { view, collection, .. } = &self.reading;
        if let Some(converted) = view.convert_operands(collection, filter.as_ref()) {
            *filter = Some(converted);
        }
    }

    /// Reads a page of matching documents. `time` is the timeout, excluding time spent queued.
    pub fn page(
        &self,
        query: &ListQuery,
        time: Duration,
    ) -> impl Future<Output = Result<DocumentPage, Problem>> {
        self.page_as::<Bytes>(query, time)
    }

    /// Like [`Self::page`], with bodies of the given type.
    pub async fn page_as<Body: ReturnedBody>(
        &self,
        query: &ListQuery,
        time: Duration,
    ) -> Result<DocumentPage<Body>, Problem> {
        let fields = self.authorize_revision(query.find_revision().or(self.as_of))?;
        fields.check_query(self.collection(), query).map_err(refuse_field)?;
        let mut page = match self.only_id(query) {
            Some(id) => DocumentPage {
                items: self
                    .find_visible::<Body>(id)
                    .await?
                    .into_iter()
                    .map(|document| document.body)
                    .collect(),
                next_cursor: None,
                count: None,
                revision: self.reading.at.revision,
            },
            None => self.admitted_page(query, time).await?,
        };
        if let Some(audited) = &self.audited {
            audited.note(self.state, &page.items);
        }
        if page.items.iter().map(Body::measure_json).sum::<usize>() > ISOLATED_PAGE_BYTES_MIN {
            isolate_handler().await;
        }
        if !self.keeps_stamps || !fields.has_all_content() {
            fields::mask_page(&fields, query, &mut page);
        }
        Ok(page)
    }

    /// Returns the ID if `query` is a plain lookup by ID, which needs neither a plan nor a query
    /// thread.
    fn only_id<'q>(&self, query: &'q ListQuery) -> Option<&'q str> {
        let now = self.reading.view.revision();
        let is_now = |revision| revision == now;
        let is_plain = is_now(self.reading.at.revision)
            && query.as_of.is_none_or(is_now)
            && query.cursor.is_none()
            && query.select.is_none()
            && query.grouping.is_none()
            && query.order.is_by_id()
            && query.count == CountMode::None
            && query.offset == 0;
        query.filter.as_ref().filter(|_| is_plain)?.only_id()
    }

    /// Reads a page. If it turns out to be large, it may be read again with a build slot.
    async fn admitted_page<Body: ReturnedBody>(
        &self,
        query: &ListQuery,
        time: Duration,
    ) -> Result<DocumentPage<Body>, Problem> {
        let budgets = self.state.front().budgets();
        // While slots are free, avoid sorting or counting twice for a service key.
        let is_cheap_to_repeat = query.order.is_by_id() && query.count == CountMode::None;
        loop {
            let is_probe = !has_build_slot() && (self.caller.is_some() || is_cheap_to_repeat);
            let bytes_max = if is_probe { PROBE_BYTES_MAX } else { usize::MAX };
            let page = self.measured_page::<Body>(query, bytes_max, time).await?;
            if is_probe && page.next_cursor.is_some() && page.items.len() < query.limit {
                drop(page);
                budgets.acquire_build_slot().await?;
                continue;
            }
            let bytes = page.items.iter().map(Body::measure_json).sum();
            if let Some(page) = budgets.admit_read(page, bytes).await? {
                return Ok(page);
            }
        }
    }

    /// Reads a page and records it in the slow query statistics.
    async fn measured_page<Body: ReturnedBody>(
        &self,
        query: &ListQuery,
        bytes_max: usize,
        time: Duration,
    ) -> Result<DocumentPage<Body>, Problem> {
        let CollectionView { view, collection, .. } = &self.reading;
        let (query, began) = (self.restrict_query(query), Instant::now());
        let slow_queries = self.state.slow_queries();
        if let Some(page) = view.list_from_memory(collection, &query)? {
            if slow_queries.count((view, collection, &query), began.elapsed(), None) {
                let slow_queries = slow_queries.clone();
                let (view, collection, query) =
                    (view.clone(), collection.clone(), query.into_owned());
                panics::spawn_blocking(move || slow_queries.plan(&view, &collection, &query));
            }
            return Ok(page);
        }
        let query = ListQuery { bytes_max: bytes_max.min(query.bytes_max), ..query.into_owned() };
        let (view, collection) = (view.clone(), collection.clone());
        let slow_queries = slow_queries.clone();
        // The statistics need the full timeout, but `time` may be only what earlier queries of this
        // request have left.
        let timeout = time.max(Duration::from_millis(self.state.live_limits().query_ms_max()));
        let of_role = self.caller.as_ref().and_then(|it| self.state.find_statement_timeout(it));
        let timeout = timeout.min(of_role.unwrap_or(timeout));
        let read = move |expired: &(dyn Fn() -> bool + Sync)| {
            let began = Instant::now();
            let result = view.list_measured::<Body>(&collection, &query, expired);
            let cost = match &result {
                Ok((_, cost)) => *cost,
                // The query did not finish, so its row counts are unknown and suggest no index.
                Err(QueryError::OutOfTime { .. } | QueryError::TooExpensive(_)) => {
                    QueryCost::default()
                }
                Err(_) => return result.map(|(page, _)| page),
            };
            if slow_queries.count(
                (&view, &collection, &query),
                began.elapsed(),
                Some((&cost, timeout)),
            ) {
                slow_queries.plan(&view, &collection, &query);
            }
            result.map(|(page, _)| page)
        };
        self.state.blocking_for(self.caller.as_ref(), time, read).await
    }

    /// Returns the query plan. With `analyze`, also runs the query.
    pub async fn explain(
        &self,
        query: ListQuery,
        analyze: bool,
        time: Duration,
    ) -> Result<QueryPlan, Problem> {
        if self.reading.is_bound {
            // A plan reveals document counts, including those of hidden documents.
            return Err(Problem::new(
                Code::Forbidden,
                "only admins and secret API keys can explain queries",
            ));
        }
        let (view, collection) = (self.reading.view.clone(), self.reading.collection.clone());
        self.state
            .blocking_for(self.caller.as_ref(), time, move |expired| {
                view.explain(&collection, &query, analyze, expired)
            })
            .await
    }
}
