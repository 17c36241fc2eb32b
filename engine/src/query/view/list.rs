//! List queries: their parameters, their results, and the entry points that plan and run them.
//!
//! The first page fixes a revision, and its cursor makes all following pages read at that revision.
//! `plan` chooses the access path, and `scan` executes it.

use std::borrow::Cow;

use aerodb_proto::{Candidate, Collection};
use parking_lot::Mutex;

use super::aggregate::Grouping;
use super::cursor::{self, CursorPosition, PagePosition};
use super::plan::{self, AccessPlan, PlannedAccess};
use super::scan::gather;
use super::scan::run::{self, ListResult, MemberReads, QueryRun};
use super::{CollectionStats, QueryError, StateView};
use crate::catalog::policy;
use crate::document::date_time::InCollection;
use crate::document::filter::{FieldTest, Filter, FilterCondition};
use crate::document::json::{FieldPath, MemberNames};
use crate::document::order::{DISTANCE, RELEVANCE, SortOrder};
use crate::document::projection::{ALWAYS_SHOWN, Projection};
use crate::planted;
use crate::storage::error::Error;
use crate::storage::state::returned_body::ReturnedBody;

/// Whether a list also counts all matches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CountMode {
    /// No count.
    #[default]
    None,
    /// Estimated without reading more than the page: exact without a filter and if the page has all
    /// matches; otherwise from the most selective index or the number of documents.
    Estimated,
    /// An exact count.
    Exact,
}

/// The revision at which a list continues after its cursor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CursorRevision {
    /// That of the page before, so that all pages show the same state.
    #[default]
    Original,
    /// The current one, for a caller who cannot read history.
    Current,
}

/// A query for a page of a list.
#[derive(Clone, Debug)]
pub struct ListQuery {
    /// The filter; without one, all documents match.
    pub filter: Option<Filter>,
    /// The number of leading conditions in the filter that come from policies. Cursors are not
    /// bound to them, so each page applies the policies that are current.
    pub policy_conditions: usize,
    /// The fields to return; all without a selection.
    pub select: Option<Projection>,
    /// The fields for which each document gets an excerpt of its `$text` match.
    pub excerpts: Vec<FieldPath>,
    /// The sort order. Without keys, documents are sorted by ID.
    pub order: SortOrder,
    /// The page size, at least one.
    pub limit: usize,
    /// The page ends early once its documents exceed this size or `page_bytes_max`. Pages of groups
    /// and of hybrid searches ignore it.
    pub bytes_max: usize,
    /// Items to skip; only on a first page.
    pub offset: usize,
    /// The cursor of the previous page.
    pub cursor: Option<String>,
    /// The revision that is read after `cursor`.
    pub cursor_revision: CursorRevision,
    /// Whether to count all matches.
    pub count: CountMode,
    /// The revision to read at, by default the view's.
    pub as_of: Option<u64>,
    /// Returns groups instead of documents; `order` then refers to their fields.
    pub grouping: Option<Grouping>,
    /// The caller: cursors are valid for the same caller only.
    pub caller: String,
}

impl ListQuery {
    /// The first `limit` documents, by id.
    pub fn of(limit: usize) -> Self {
        Self {
            filter: None,
            policy_conditions: 0,
            select: None,
            excerpts: Vec::new(),
            order: SortOrder::default(),
            limit,
            bytes_max: usize::MAX,
            offset: 0,
            cursor: None,
            cursor_revision: CursorRevision::Original,
            count: CountMode::None,
            as_of: None,
            grouping: None,
            caller: String::new(),
        }
    }
}

impl ListQuery {
    /// Rejects a search that needs a text index if there is none.
    pub(super) fn check_text_index(&self, collection: &Collection) -> Result<(), QueryError> {
        match self.filter.as_ref().is_some_and(Filter::lacks_text_index) {
            true => Err(QueryError::TextIndexMissing { collection: collection.name.clone() }),
            false => Ok(()),
        }
    }

    /// Catches a likely typo: a search ordered by `relevance` or `distance` instead of `_relevance`
    /// or `_distance`. The order is accepted if a schema or an index defines such a field.
    fn check_rank_names(&self, collection: &Collection) -> Result<(), QueryError> {
        for key in self.order.keys() {
            let name = key.path.to_string();
            let rank = match &*name {
                "relevance" => RELEVANCE,
                "distance" => DISTANCE,
                _ => continue,
            };
            if has_ranking(self.own_conditions(), rank) && !defines_field(collection, &name) {
                return Err(QueryError::InvalidOrder(format!(
                    "no schema or index defines a field `{name}`: to order search results, use \
                     `{rank}`"
                )));
            }
        }
        Ok(())
    }

    /// This query adapted to `collection`: `date-time` fields are compared as timestamps, and
    /// searches use the analysis of its text indexes.
    pub(super) fn bind_to_collection(&self, collection: &Collection) -> Cow<'_, Self> {
        let fields = collection.date_time_fields();
        let columns = crate::document::order::list_sql_columns(collection);
        let is_untyped = fields.is_empty() && columns.is_empty();
        if is_untyped && !self.filter.as_ref().is_some_and(Filter::has_search) {
            return Cow::Borrowed(self);
        }
        let mut query = self.clone();
        query.filter = query.filter.in_collection(collection);
        match &mut query.grouping {
            None => query.order = query.order.in_collection(collection),
            Some(grouping) => {
                grouping.compare_date_times(fields, &mut query.order);
                grouping.apply_column_types(columns, &mut query.order);
            }
        }
        Cow::Owned(query)
    }

    /// Restricts this query to the documents that `access` admits, or to none if access is denied.
    /// The added conditions come first and are flattened, so that indexes can serve them.
    #[must_use]
    pub fn within(self, access: &policy::DocumentAccess) -> Self {
        let policy_filter = match access {
            policy::DocumentAccess::Open => return self,
            policy::DocumentAccess::Where(filter) => filter.clone(),
            policy::DocumentAccess::Closed => crate::document::filter::nothing(),
        };
        let policy_conditions = policy_filter.conditions.len();
        let caller_conditions = self.filter.map(|filter| filter.conditions).unwrap_or_default();
        let filter = Some(Filter {
            conditions: policy_filter.conditions.into_iter().chain(caller_conditions).collect(),
        });
        Self { filter, policy_conditions, ..self }
    }

    /// The caller's own conditions, without those of policies. Only these affect ranking.
    pub(super) fn own_conditions(&self) -> &[FilterCondition] {
        let combined = self.filter.as_ref();
        combined
            .and_then(|filter| filter.conditions.get(self.policy_conditions..))
            .unwrap_or_default()
    }

    /// Returns the policies if a read at `revision` can return historical versions. The policies
    /// must then also admit each document's latest version, so that losing access to a document
    /// also hides its history.
    pub(super) fn policies_for_latest(
        &self,
        view: &StateView,
        collection: &Collection,
        revision: u64,
    ) -> Option<policy::DocumentAccess> {
        let conditions = self.filter.as_ref()?.conditions.get(..self.policy_conditions)?;
        let is_needed = !conditions.is_empty() && view.has_former_versions(collection, revision);
        is_needed.then(|| policy::DocumentAccess::Where(Filter { conditions: conditions.to_vec() }))
    }

    /// The top-level members of a document that the query reads. Scans parse only these.
    pub(super) fn members(&self) -> MemberNames {
        self.members_with(self.filter.as_ref())
    }

    /// Like [`Self::members`], with `filter` in place of the query's own filter.
    pub(super) fn members_with(&self, filter: Option<&Filter>) -> MemberNames {
        let mut members = MemberNames::default();
        let mut add = |path: &FieldPath| members.add(path);
        filter.iter().for_each(|filter| filter.each_path(&mut add));
        match &self.grouping {
            Some(grouping) => grouping.each_path(&mut add),
            // The order of groups refers to the fields of the response.
            None => self.order.keys().iter().for_each(|key| add(&key.path)),
        }
        if let Some(select) = &self.select {
            select.paths().iter().for_each(add);
            ALWAYS_SHOWN.iter().for_each(|name| members.add_name(name));
        }
        members
    }

    /// Returns this query without an estimated count, which needs no scan and so must not affect
    /// the plan.
    fn without_estimate(&self) -> Cow<'_, Self> {
        match self.count {
            CountMode::Estimated => Cow::Owned(Self { count: CountMode::None, ..self.clone() }),
            CountMode::None | CountMode::Exact => Cow::Borrowed(self),
        }
    }
}

/// Whether `conditions` include a search that provides the ranking `rank`.
pub(super) fn has_ranking(conditions: &[FilterCondition], rank: &str) -> bool {
    let is_search = |test: &FieldTest| match test {
        FieldTest::Text(_) => rank == RELEVANCE,
        FieldTest::Near(_) => rank == DISTANCE,
        _ => false,
    };
    conditions.iter().any(|condition| match condition {
        FilterCondition::And(filters) | FilterCondition::Or(filters) => {
            filters.iter().any(|filter| has_ranking(&filter.conditions, rank))
        }
        FilterCondition::Field { tests, .. } => tests.iter().any(is_search),
        FilterCondition::Text(_) => rank == RELEVANCE,
        FilterCondition::Nor(_) | FilterCondition::Not(_) | FilterCondition::Predicate(_) => false,
    })
}

/// Whether the schema or an index of `collection` has a field of this name.
fn defines_field(collection: &Collection, field: &str) -> bool {
    let is_in_schema = collection.schema.as_ref().is_some_and(|schema| {
        let schema = serde_json::from_slice::<serde_json::Value>(&schema.json);
        schema.is_ok_and(|schema| schema["properties"].get(field).is_some())
    });
    let mut fields = collection.indexes.iter().flat_map(|index| &index.fields);
    is_in_schema || fields.any(|indexed| indexed.path == field)
}

/// A page of a list.
#[derive(Clone, Debug, PartialEq)]
pub struct DocumentPage<Body = bytes::Bytes> {
    /// The documents, by default as JSON.
    pub items: Vec<Body>,
    /// Where the next page begins; `None` when there is none.
    pub next_cursor: Option<String>,
    /// The number of matches, if requested.
    pub count: Option<u64>,
    /// The revision that the page was read at.
    pub revision: u64,
}

/// The plan of a query, and its cost if it was run.
#[derive(Clone, Debug, PartialEq)]
pub struct QueryPlan {
    /// The access paths that were considered; one is chosen.
    pub candidates: Vec<plan::PlanCandidate>,
    /// Whether documents come in the requested order; otherwise they are sorted.
    pub ordered: bool,
    /// An index-only scan: no document is read.
    pub index_only: bool,
    /// Whether IDs are collected first, and documents then fetched in ID order.
    pub gathered: bool,
    /// The conditions that bound the index scan, each as a filter of its own.
    pub bounds: Vec<Filter>,
    /// The actual cost, if the query was run.
    pub actual: Option<QueryCost>,
    /// The revision of the read.
    pub revision: u64,
}

/// The cost of a query that was run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueryCost {
    /// The number of documents read, or of index entries read instead of them.
    pub examined: u64,
    /// Documents that matched.
    pub matched: u64,
    /// Documents returned.
    pub returned: u64,
    /// Bytes of the documents read; 0 for index-only scans.
    pub examined_bytes: u64,
    /// Whether an adaptive scan switched to its alternative access path.
    pub switched: bool,
}

impl QueryCost {
    /// Adds the cost of another part.
    pub(super) fn add(&mut self, other: &Self) {
        self.examined += other.examined;
        self.matched += other.matched;
        self.returned += other.returned;
        self.examined_bytes += other.examined_bytes;
        self.switched |= other.switched;
    }
}

impl StateView {
    /// The page of `query`. The query checks `expired` periodically and stops once it returns true.
    ///
    /// # Errors
    /// If the revision, cursor or order is invalid, the query times out, or the storage fails.
    pub fn list(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<DocumentPage, QueryError> {
        Ok(self.run(collection, query, expired)?.0)
    }

    /// Finds the documents for a bulk write. Returns up to `bulk_documents_max + 1` IDs with their
    /// revisions (0 if only an index was read), and whether the search stopped at that limit.
    ///
    /// # Errors
    /// When it takes too long, or the storage fails.
    pub fn matching(
        &self,
        collection: &Collection,
        filter: Filter,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(Vec<Candidate>, bool), QueryError> {
        let (limit, mut found) = (self.limits.bulk_documents_max + 1, Vec::new());
        self.visit_matches(collection, (filter, limit), expired, &mut |candidate| {
            found.push(candidate);
            found.len() < limit
        })?;
        let more = found.len() == limit;
        Ok((found, more))
    }

    /// Visits the matches of `filter` in any order, until `visit` returns false. The plan is chosen
    /// for up to `limit` of them.
    pub(crate) fn visit_matches(
        &self,
        collection: &Collection,
        (filter, limit): (Filter, usize),
        expired: &(dyn Fn() -> bool + Sync),
        visit: &mut dyn FnMut(Candidate) -> bool,
    ) -> Result<(), QueryError> {
        let filter = Some(filter.in_collection(collection));
        let query = &ListQuery { filter, ..ListQuery::of(limit) };
        let revision = self.settled_revision(collection);
        let plan = self.plan_to_run(collection, query, revision)?;
        let actual = Mutex::default();
        let run = QueryRun::new(self, collection, query, revision, expired, &actual);
        let run = QueryRun { alternative: plan.alternative.as_ref(), ..run };
        if let Some(entries) = plan.access.covering() {
            // The index covers the filter and the order does not matter, so no document is read.
            gather::visit_ids(&run, entries, &mut |id| {
                let id =
                    String::from_utf8(id.to_vec()).map_err(|e| Error::malformed("an id", e))?;
                Ok(visit(Candidate { id, revision: 0 }))
            })?;
            return Ok(());
        }
        run.visit_matches(&plan.access, None, MemberReads::ForTheFilter, |scanned, _| {
            Ok(visit(Candidate { id: scanned.id.to_owned(), revision: scanned.revision }))
        })?;
        Ok(())
    }

    /// The plan of `query`; with `analyze` the query is run, and its cost is reported too.
    ///
    /// # Errors
    /// As [`StateView::list`].
    pub fn explain(
        &self,
        collection: &Collection,
        query: &ListQuery,
        analyze: bool,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<QueryPlan, QueryError> {
        let query = &*query.bind_to_collection(collection);
        let (revision, actual) = if analyze {
            let (page, actual) = self.run(collection, query, expired)?;
            (page.revision, Some(actual))
        } else {
            let revision = query.as_of.unwrap_or(self.revision());
            (self.readable_revision(collection, revision)?, None)
        };
        let plan = match &query.grouping {
            Some(grouping) => self.plan(collection, &grouping.documents(query), revision)?,
            // A ranked search determines the access path, so plan without the order.
            None if query.order.is_ranked() => {
                let any_order = ListQuery { order: SortOrder::default(), ..query.clone() };
                self.plan(collection, &any_order.without_estimate(), revision)?
            }
            None => self.plan(collection, &query.without_estimate(), revision)?,
        };
        let AccessPlan { access, mut candidates, .. } = plan;
        if actual.is_some_and(|actual| actual.switched) {
            candidates
                .iter_mut()
                .filter(|path| path.chosen)
                .for_each(|path| path.reason.push_str("; the switch occurred in this execution"));
        }
        let (ordered, index_only, bounds) =
            (access.is_ordered(), access.is_index_only(), access.bounds(query));
        let gathered = matches!(access, PlannedAccess::Merged(_));
        Ok(QueryPlan { candidates, ordered, index_only, gathered, bounds, actual, revision })
    }

    /// The start of the page and its revision, from the cursor.
    pub(super) fn resolve_cursor(
        &self,
        collection: &Collection,
        query: &ListQuery,
    ) -> Result<(Option<CursorPosition>, u64), QueryError> {
        let (revision, position) = match &query.cursor {
            Some(cursor) => {
                let (revision, position) =
                    self.open_cursor(cursor, &fingerprint(collection, query))?;
                match query.cursor_revision {
                    CursorRevision::Original => (Some(revision), Some(position)),
                    CursorRevision::Current => (None, Some(position)),
                }
            }
            None => (None, None),
        };
        if let (Some(revision), Some(as_of)) = (revision, query.as_of)
            && self.catalog.settled_revision(collection.id, revision)
                != self.catalog.settled_revision(collection.id, as_of)
        {
            let problem = format!(
                "the cursor continues at revision {revision}, but as_of requests revision {as_of}"
            );
            return Err(QueryError::InvalidCursor(problem));
        }
        let revision = revision.or(query.as_of).unwrap_or(self.revision());
        Ok((position, self.readable_revision(collection, revision)?))
    }

    /// The revision at which the cursor of `query` was issued. A position without its sort key has
    /// a meaning only there.
    pub(super) fn find_issuing_revision(
        &self,
        collection: &Collection,
        query: &ListQuery,
    ) -> Result<u64, QueryError> {
        let cursor = query.cursor.as_deref().ok_or_else(cursor::invalid)?;
        self.readable_revision(collection, cursor::peek_revision(cursor)?)
    }

    /// The start of a page of documents and its revision, with the sort key of the last document.
    fn find_page_start(
        &self,
        collection: &Collection,
        query: &ListQuery,
    ) -> Result<(Option<PagePosition>, u64), QueryError> {
        let (position, revision) = self.resolve_cursor(collection, query)?;
        let start = match position {
            None => None,
            Some(CursorPosition::Key(key, id)) => Some(PagePosition { revision, key, id }),
            Some(CursorPosition::Document(id)) => {
                let issued = self.find_issuing_revision(collection, query)?;
                let document = self
                    .document_at(collection.id, id.as_bytes(), issued)?
                    .ok_or_else(cursor::invalid)?;
                let key = run::sort_key(document.body.view(), &query.members(), &query.order)?;
                Some(PagePosition { revision, key, id })
            }
            Some(CursorPosition::Groups(_)) => return Err(cursor::invalid()),
        };
        Ok((start, revision))
    }

    /// Runs any kind of list query: grouped, ranked by a search, or ordered by fields.
    pub(super) fn run(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        self.run_as(collection, query, expired)
    }

    /// Like [`Self::run`], with bodies of the given type.
    pub(super) fn run_as<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage<Body>, QueryCost), QueryError> {
        let from_json = |(page, cost): (DocumentPage, QueryCost)| {
            let DocumentPage { items, next_cursor, count, revision } = page;
            let items: Vec<Body> = items.into_iter().map(Body::from).collect();
            (DocumentPage { items, next_cursor, count, revision }, cost)
        };
        let query = &*query.bind_to_collection(collection);
        let corrected = self.correct_typos(collection, query, expired)?;
        let query = corrected.as_ref().unwrap_or(query);
        if let Some(grouping) = &query.grouping {
            return self.list_groups(collection, query, grouping, expired).map(from_json);
        }
        query.check_rank_names(collection)?;
        if collection.is_partitioned() && query.order.is_ranked() {
            let problem = "a partitioned table cannot be ordered by `_relevance` or \
                           `_distance`: query a partition, or use SQL";
            return Err(QueryError::InvalidOrder(problem.to_owned()));
        }
        if !query.excerpts.is_empty() {
            return self.list_with_excerpts(collection, query, expired).map(from_json);
        }
        if query.order.is_ranked() {
            return self.list_ranked(collection, query, expired).map(from_json);
        }
        let page_start = self.find_page_start(collection, query)?;
        let plan = self.plan_to_run(collection, &query.without_estimate(), page_start.1)?;
        self.execute_plan(collection, query, page_start, &plan, expired)
    }

    /// Runs `query` only if it reads the current revision and needs no sort, so that the scan can
    /// stop after one page. Otherwise returns `None`.
    pub(super) fn list_in_order<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<DocumentPage<Body>>, QueryError> {
        let query = &*query.bind_to_collection(collection);
        let page_start = self.find_page_start(collection, query)?;
        // At earlier revisions, many former entries may have to be skipped.
        if page_start.1 < self.revision() || collection.is_partitioned() {
            return Ok(None);
        }
        let plan = self.plan_without_recording(collection, query, page_start.1)?;
        if !plan.access.is_ordered() {
            return Ok(None);
        }
        let (page, _) = self.execute_plan(collection, query, page_start, &plan, expired)?;
        self.record_index_use(collection, &plan.access);
        Ok(Some(page))
    }

    /// Executes `plan` from `start` on, and builds the page with its cursor.
    fn execute_plan<Body: ReturnedBody>(
        &self,
        collection: &Collection,
        query: &ListQuery,
        (start, revision): (Option<PagePosition>, u64),
        plan: &AccessPlan,
        expired: &(dyn Fn() -> bool + Sync),
    ) -> Result<(DocumentPage<Body>, QueryCost), QueryError> {
        // `planted!` is false unless a test enables this deliberate bug.
        let revision = if planted!("cursor-at-the-latest") { self.revision() } else { revision };
        let actual = Mutex::default();
        let run = QueryRun::new(self, collection, query, revision, expired, &actual);
        let (counter, alternative) = (plan.counter.as_ref(), plan.alternative.as_ref());
        let run = QueryRun { start, counter, alternative, ..run };
        let is_partitioned = self.has_rows_in_partitions(collection.id, revision)?;
        let ListResult { items, next, count } = if is_partitioned {
            run.read_partitioned_page()?
        } else if plan.access.is_ordered() {
            run.read_ordered_page(&plan.access)?
        } else {
            run.read_sorted_page(&plan.access)?
        };
        let seal = |(key, id)| {
            self.seal_cursor(PagePosition { revision, key, id }, 0, &fingerprint(collection, query))
        };
        let next_cursor = next.map(seal).transpose()?;
        let actual = QueryCost { returned: items.len() as u64, ..actual.into_inner() };
        Ok((DocumentPage { items, next_cursor, count, revision }, actual))
    }

    /// Whether a collection has any documents.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn has_documents(&self, collection: &Collection) -> Result<bool, QueryError> {
        Ok(self.count_documents(collection)? > 0)
    }

    /// Statistics of a collection, maintained with every write. The documents of partitions count
    /// for their parent too, but not their bytes.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn stats(&self, collection: &Collection) -> Result<CollectionStats, QueryError> {
        let counts = self.counts(collection)?;
        let history_bytes = self.history_bytes(collection)?;
        Ok(CollectionStats {
            documents: self.count_documents(collection)?,
            bytes: counts.bytes,
            history_bytes,
        })
    }
}

/// Serializes the parts of a query that must stay the same between pages. A cursor is signed
/// together with these bytes. The page size and the policies are left out.
pub(super) fn fingerprint(collection: &Collection, query: &ListQuery) -> Vec<u8> {
    let filter = match (&query.filter, query.policy_conditions) {
        (filter, 0) => filter.as_ref().map(ToString::to_string),
        (None, _) => None,
        (Some(filter), policy_conditions) => {
            let caller_filter =
                filter.conditions.get(policy_conditions..).unwrap_or_default().to_vec();
            // An empty filter has the same fingerprint as no filter.
            Some(Filter { conditions: caller_filter })
                .filter(|caller_filter| !caller_filter.conditions.is_empty())
                .map(|caller_filter| caller_filter.to_string())
        }
    };
    let grouping =
        query.grouping.as_ref().map(|grouping| format!("\0{grouping:?}")).unwrap_or_default();
    format!(
        "{}\0{:?}\0{:?}\0{:?}\0{}{grouping}",
        collection.id, filter, query.select, query.order, query.caller
    )
    .into_bytes()
}
