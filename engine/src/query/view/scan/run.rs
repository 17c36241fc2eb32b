//! Executes a planned list query: reads documents from an access path, checks them against the
//! filter, and fills a page.
//!
//! If the path is in the requested order, the scan stops once the page is full. Otherwise a top-k
//! heap selects the page from the matches.

use aerodb_proto::Collection;
use bytes::Bytes;
use parking_lot::Mutex;

use super::adaptive::AlternativePath;
use super::deadline::{self, DeadlineCheck};
use super::parts::MemoryBudget;
use super::source::{DocumentBody, DocumentSource, SourceDocument};
use super::top_k::{CandidateRow, TopK};
use crate::base::work::WorkMeter;
use crate::document::body;
use crate::document::filter::Filter;
use crate::document::index::IndexScan;
use crate::document::json::{self, MemberNames, Value};
use crate::document::order::{self, SortOrder};
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::cursor::PagePosition;
use crate::query::view::list::{CountMode, ListQuery, QueryCost};
use crate::query::view::plan::{PlannedAccess, remove_implied};
use crate::storage::error::Error;
use crate::storage::state::body::{BodyView, RecordBody};
use crate::storage::state::returned_body::ReturnedBody;

/// The deadline is checked after this many documents or bytes, whichever comes first.
const UNITS_PER_CHECK: u64 = 256;
const BYTES_PER_CHECK: usize = 1 << 20;
/// The maximum initial capacity of a page, in items.
const ITEMS_EXPECTED_MAX: usize = 128;

/// A running query.
pub(in crate::query::view) struct QueryRun<'a> {
    pub(in crate::query::view) view: &'a StateView,
    pub(in crate::query::view) collection: &'a Collection,
    pub(in crate::query::view) query: &'a ListQuery,
    pub(in crate::query::view) revision: u64,
    /// The position of the cursor, after which the page begins.
    pub(in crate::query::view) start: Option<PagePosition>,
    pub(in crate::query::view) expired: DeadlineCheck<'a>,
    /// The measured cost so far.
    pub(in crate::query::view) actual: &'a Mutex<QueryCost>,
    /// The index scan that counts all matches, if a count is requested and not all matches are
    /// read.
    pub(in crate::query::view) counter: Option<&'a IndexScan>,
    /// The access path to switch to if the chosen one reads too many non-matching documents.
    pub(in crate::query::view) alternative: Option<&'a AlternativePath>,
    /// The JSON members (fields) to parse in each document.
    pub(in crate::query::view) members: MemberNames,
}

impl<'a> QueryRun<'a> {
    /// Creates a run without a cursor, a counting scan or an alternative path. Its cost is added to
    /// `actual`.
    pub(in crate::query::view) fn new(
        view: &'a StateView,
        collection: &'a Collection,
        query: &'a ListQuery,
        revision: u64,
        expired: DeadlineCheck<'a>,
        actual: &'a Mutex<QueryCost>,
    ) -> Self {
        let (start, counter, alternative, members) = (None, None, None, query.members());
        Self {
            view,
            collection,
            query,
            revision,
            start,
            expired,
            actual,
            counter,
            alternative,
            members,
        }
    }
}

/// When to parse the members of a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::query::view) enum MemberReads {
    /// For every document.
    Always,
    /// Only if the filter must be checked.
    ForTheFilter,
}

impl MemberReads {
    fn from_needed(needed: bool) -> Self {
        if needed { MemberReads::Always } else { MemberReads::ForTheFilter }
    }
}

/// The result of a list.
pub(in crate::query::view) struct ListResult<Body> {
    /// The returned documents.
    pub(in crate::query::view) items: Vec<Body>,
    /// The sort key and id of the last one, if more documents follow.
    pub(in crate::query::view) next: Option<(Vec<Value>, String)>,
    pub(in crate::query::view) count: Option<u64>,
}

impl QueryRun<'_> {
    /// Reads a page from an access path that is in the requested order, starting after the cursor.
    pub(in crate::query::view) fn read_ordered_page<Body: ReturnedBody>(
        &self,
        access: &PlannedAccess,
    ) -> Result<ListResult<Body>, QueryError> {
        let items = Vec::with_capacity(self.query.limit.min(ITEMS_EXPECTED_MAX));
        let (mut items, mut last, mut more) = (items, None, false);
        let mut skip = self.skip();
        let (mut matched, mut bytes) = (0, 0);
        // If this scan also counts all matches, it cannot seek to the cursor. It starts at the
        // beginning, and leaves the matches up to the cursor out of the page.
        let counting = self.counts_matches();
        let start = self.start.as_ref().filter(|_| !counting);
        let skips_to_cursor = counting && self.start.is_some();
        let read = MemberReads::from_needed(self.query.select.is_some() || skips_to_cursor);
        let copies_body = self.query.filter.is_some() && !access.covers();
        let result = self.visit_matches(access, start, read, |scanned, value| {
            matched += 1;
            if skips_to_cursor && !self.is_after_cursor(value, scanned.id)? {
                return Ok(true);
            }
            if skip > 0 {
                skip -= 1;
                return Ok(true);
            }
            // The page is full, and this match shows that another page follows.
            if last.is_some() {
                more = true;
                return Ok(counting);
            }
            let item: Body = self.project(scanned, value, copies_body);
            bytes += item.measure_json();
            items.push(item);
            // Only the last document's sort key is needed, for the cursor.
            if items.len() >= self.query.limit || bytes > self.page_bytes_max() {
                last = Some((self.key(scanned.body.view())?, scanned.id.to_owned()));
            }
            Ok(true)
        });
        result.map_err(|error| match error {
            // On a timeout, suggest a page size for the retry: half of the items found. That leaves
            // time to find the extra match that shows whether another page follows.
            QueryError::OutOfTime { .. } if !counting => {
                QueryError::OutOfTime { page_items: items.len() / 2 }
            }
            error => error,
        })?;
        let saw_all_matches = counting || (self.start.is_none() && !more);
        Ok(ListResult {
            items,
            next: last.filter(|_| more),
            count: self.count(matched, saw_all_matches)?,
        })
    }

    pub(super) fn page_bytes_max(&self) -> usize {
        self.query.bytes_max.min(self.view.limits.page_bytes_max)
    }

    /// Whether all matches have to be read for the count.
    pub(super) fn counts_matches(&self) -> bool {
        self.query.count == CountMode::Exact && !self.uses_stored_count() && self.counter.is_none()
    }

    /// Whether the count is the collection's maintained document count.
    pub(in crate::query::view) fn uses_stored_count(&self) -> bool {
        let matches_all = self.query.filter.as_ref().is_none_or(|all| all.conditions.is_empty());
        matches_all && self.revision == self.view.revision() && !self.collection.is_partitioned()
    }

    /// The requested count, given that the scan has found `matched` matches. `saw_all_matches`
    /// means that there are no others.
    fn count(&self, matched: u64, saw_all_matches: bool) -> Result<Option<u64>, QueryError> {
        let Self { view, collection, revision, .. } = *self;
        Ok(match (self.query.count, self.counter) {
            (CountMode::None, _) => None,
            _ if self.uses_stored_count() => Some(view.counts(collection)?.documents),
            _ if saw_all_matches => Some(matched),
            (CountMode::Exact, Some(IndexScan { index, ranges, .. })) => Some(
                view.count_all_entries(collection.id, index, revision, ranges, self.expired)?,
            ),
            _ => Some(view.estimate(collection, self.query, revision)?.max(matched)),
        })
    }

    /// The sort key of a document.
    pub(super) fn key(&self, body: BodyView<'_>) -> Result<Vec<Value>, QueryError> {
        sort_key(body, &self.members, &self.query.order)
    }

    fn is_after_cursor(&self, document: &Value, id: &str) -> Result<bool, QueryError> {
        let Some(start) = &self.start else { return Ok(true) };
        let order = self.query.order.compare_document(document, id, (&start.key, &start.id));
        Ok(order.map_err(invalid_order_error)?.is_gt())
    }

    /// Reads a page from an access path that is not in the requested order. A heap keeps the best
    /// `offset + limit` rows after the cursor, which bounds memory. With an offset, only sort keys
    /// are kept, and the page's documents are fetched again. If an index provides the leading sort
    /// keys, the scan stops once those exceed the keys of the page's last row.
    pub(in crate::query::view) fn read_sorted_page<Body: ReturnedBody>(
        &self,
        access: &PlannedAccess,
    ) -> Result<ListResult<Body>, QueryError> {
        let (skip, order, limits) = (self.skip(), &self.query.order, &self.view.limits);
        // Without an offset, the page ends once its rows reach this size. Gathered IDs take at most
        // half of the query's memory, so the rows always fit.
        let enough_bytes = if skip == 0 {
            self.page_bytes_max().min(limits.query_bytes_max / 4)
        } else {
            usize::MAX
        };
        let new = || TopK::new(order, skip + self.query.limit, enough_bytes);
        let memory = MemoryBudget {
            bytes: |best: &TopK<'_>| best.bytes,
            bytes_max: limits.query_bytes_max,
            problem: "the sort exceeds the query memory limit: paginate with a cursor instead of \
                 `offset`",
        };
        // How many leading sort keys the index provides. With 0, all matches are read.
        let sorted_keys = match access {
            PlannedAccess::Index(scan) if !self.counts_matches() => scan.sequence.sorted_keys,
            _ => 0,
        };
        let start = self.start.as_ref().filter(|_| sorted_keys > 0);
        let resumed = start.map(|start| access.clone().resume_after(order, &start.key, &start.id));
        let access = resumed.as_ref().unwrap_or(access);
        let parts = self.visit_in_parallel(access, memory, new, |best, scanned, value| {
            best.matched += 1;
            if !self.is_after_cursor(value, scanned.id)? {
                return Ok(true);
            }
            if let Some(last) = best.peek_last_if_full()
                && order
                    .compare_document(value, scanned.id, (&last.key, &last.id))
                    .map_err(invalid_order_error)?
                    .is_gt()
            {
                // This row sorts after the page. Later rows can still belong on the page only while
                // they tie with its last row on the keys that the index provides.
                let is_tied = order.is_tied(value, &last.key, sorted_keys);
                best.more = true;
                return Ok(is_tied);
            }
            let key = order.key(value).map_err(invalid_order_error)?;
            // Copy the body, because documents fetched together share a buffer that it would keep
            // alive.
            let body = (skip == 0).then(|| RecordBody::copy_from(scanned.body.view()));
            best.add(CandidateRow { key, id: scanned.id.to_owned(), body });
            Ok(true)
        })?;
        let mut parts = parts.into_iter();
        let mut best = parts.next().unwrap_or_else(new);
        parts.for_each(|part| best.add_all(part));
        let saw_all_matches = sorted_keys == 0 || (start.is_none() && !best.more);
        let (count, mut more) = (self.count(best.matched, saw_all_matches)?, best.more);
        let (mut items, mut last, mut bytes) = (Vec::new(), None, 0);
        let mut reader = body::BodyReader::new(self.members.clone());
        for row in best.into_rows().skip(skip) {
            if bytes > self.page_bytes_max() {
                more = true;
                break;
            }
            let body = match row.body {
                Some(body) => body,
                None => self.refetch_document(&row.id)?,
            };
            let item = match &self.query.select {
                Some(select) => {
                    let value = reader.read_view(body.view()).map_err(corrupt_document_error)?;
                    Body::from(Bytes::from(select.apply(value).to_bytes()))
                }
                None => Body::from_stored(body),
            };
            bytes += item.measure_json();
            items.push(item);
            last = Some((row.key, row.id));
        }
        Ok(ListResult { items, next: last.filter(|_| more), count })
    }

    /// Reads a document again.
    fn refetch_document(&self, id: &str) -> Result<RecordBody, QueryError> {
        let found = self.view.document_at(self.collection.id, id.as_bytes(), self.revision)?;
        let lost = || {
            Error::malformed(
                "a document",
                format!("{id:?} was found by the scan but could not be read again"),
            )
        };
        Ok(found.ok_or_else(lost)?.body)
    }

    /// Calls `visit` with each matching document of `access` after `start`, until it returns false.
    /// After `misses_max` non-matching documents, stops and returns the position, from which
    /// another path can resume.
    pub(in crate::query::view) fn visit_path(
        &self,
        access: &PlannedAccess,
        start: Option<&PagePosition>,
        misses_max: u64,
        read: MemberReads,
        visit: &mut impl FnMut(&SourceDocument<'_>, &Value) -> Result<bool, QueryError>,
    ) -> Result<Option<PagePosition>, QueryError> {
        let resumed_access;
        let access = match start {
            Some(start) => {
                resumed_access =
                    access.clone().resume_after(&self.query.order, &start.key, &start.id);
                &resumed_access
            }
            None => access,
        };
        // A filter that the index covers is not evaluated again.
        let filter = self.query.filter.as_ref().filter(|_| !access.covers());
        let residual = filter.and_then(|filter| simplify_filter(filter, access));
        let filter = residual.as_ref().or(filter);
        let parses_members = filter.is_some() || read == MemberReads::Always;
        let Self { view, collection, .. } = *self;
        // In a read of history, policies must also admit each document's latest version.
        let policies_for_latest = self.query.policies_for_latest(view, collection, self.revision);
        let mut reader = body::BodyReader::new(self.members.clone());
        let mut source = DocumentSource::new(self, access);
        let (mut actual, meter) = (QueryCost::default(), WorkMeter::with_deadline(self.expired));
        let (mut units, mut bytes, mut last) = (0, 0, None);
        while let Some(scanned) = source.next()? {
            let body = scanned.body.view();
            let body_bytes = body.len();
            (units, bytes) = (units + 1, bytes + body_bytes);
            if units == UNITS_PER_CHECK || bytes >= BYTES_PER_CHECK {
                (units, bytes) = (0, 0);
                self.check_time()?;
            }
            let value = match scanned.body {
                DocumentBody::Fields(value) => value,
                _ if parses_members => reader.read_view(body).map_err(corrupt_document_error)?,
                _ => &Value::Null,
            };
            let matches = deadline::matches_in_time(filter, value, &meter)?
                && match &policies_for_latest {
                    Some(access) => view.admits_latest(access, collection, scanned.id)?,
                    None => true,
                };
            actual.examined += 1;
            actual.examined_bytes += body_bytes as u64;
            actual.matched += u64::from(matches);
            if matches && !visit(&scanned, value)? {
                break;
            }
            if !matches && actual.examined - actual.matched >= misses_max {
                last = Some(PagePosition {
                    revision: self.revision,
                    key: self.key(scanned.body.view())?,
                    id: scanned.id.to_owned(),
                });
                break;
            }
        }
        self.actual.lock().add(&actual);
        Ok(last)
    }

    /// Fails once the deadline has passed.
    pub(super) fn check_time(&self) -> Result<(), QueryError> {
        deadline::check(self.expired)
    }

    /// The number of matches to skip. The offset applies only to the first page.
    pub(super) fn skip(&self) -> usize {
        if self.start.is_some() { 0 } else { self.query.offset }
    }

    /// The document as it is returned. Documents fetched together share a buffer. `copies_body`
    /// copies this one, so that it does not keep the memory of filtered-out documents alive.
    fn project<Body: ReturnedBody>(
        &self,
        scanned: &SourceDocument<'_>,
        value: &Value,
        copies_body: bool,
    ) -> Body {
        match &self.query.select {
            Some(select) => Body::from(Bytes::from(select.apply(value).to_bytes())),
            None if copies_body => Body::copy_from(scanned.body.view()),
            None => scanned.body.to_returned(),
        }
    }
}

/// Returns the residual filter: `filter` without the conditions that `access` or its other
/// conditions already guarantee. `None` means that `filter` is used unchanged.
fn simplify_filter(filter: &Filter, access: &PlannedAccess) -> Option<Filter> {
    let mut residual = match access {
        _ if filter.conditions.len() < 2 => return None,
        PlannedAccess::Index(scan) => scan.find_residual(&remove_implied(filter)),
        _ if filter.has_predicates() => remove_implied(filter).into_owned(),
        _ => return None,
    };
    if residual.has_predicates() {
        // Move the cheap comparisons to the front. They cannot fail, so they may precede the SQL
        // predicates of policies without revealing hidden rows through an error.
        residual
            .conditions
            .sort_by_cached_key(|it| Filter { conditions: vec![it.clone()] }.has_pattern());
    }
    Some(residual)
}

/// The sort key of a document, from its `members`.
pub(in crate::query::view) fn sort_key(
    body: BodyView<'_>,
    members: &MemberNames,
    order: &SortOrder,
) -> Result<Vec<Value>, QueryError> {
    if order.is_by_id() {
        return Ok(Vec::new());
    }
    let document = body::read_view(body, members).map_err(corrupt_document_error)?;
    order.key(&document).map_err(invalid_order_error)
}

fn corrupt_document_error(error: json::Error) -> QueryError {
    Error::malformed("a document", error).into()
}

fn invalid_order_error(error: order::Error) -> QueryError {
    QueryError::InvalidOrder(error.to_string())
}
