//! Lists that are ranked by a search: by text relevance, geospatial distance or vector similarity.
//!
//! A source finds the top-ranked documents from its index. They are fetched and checked against the
//! whole filter. If too few match, the source is asked for a larger batch of the following ones.

use std::collections::BTreeSet;

use aerodb_proto::Collection;
use bytes::Bytes;

use super::deadline::{self, DeadlineCheck};
use super::other_conditions::{EarlyCheck, other_conditions};
use super::preselection::PreselectedIds;
use crate::base::packed_keys::PackedKeys;
use crate::base::work::WorkMeter;
use crate::document::body::BodyReader;
use crate::document::filter::Filter;
use crate::document::json::Value;
use crate::document::order::SortOrder;
use crate::document::query_error::QueryError;
use crate::prepare::ID_BYTES_MAX;
use crate::query::view::StateView;
use crate::query::view::cursor::{self, CursorPosition, PagePosition};
use crate::query::view::list::{CountMode, DocumentPage, ListQuery, QueryCost, fingerprint};
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The maximum number of documents fetched in one batch.
pub(super) const FETCHED_MAX: usize = 64;
/// The minimum size of the first batch of candidates, and the growth factor of later ones.
pub(super) const CANDIDATES_MIN: usize = 64;
const CANDIDATES_FACTOR: usize = 4;
/// The approximate memory overhead of an ID.
const ID_BYTES: usize = 64;

/// A document's rank and ID, which sort in result order. The lowest rank comes first.
pub(super) type RankedId = (i64, Vec<u8>);

/// Keeps the `wanted` best-ranked documents.
pub(super) struct TopRanked {
    wanted: usize,
    pub(super) found: BTreeSet<RankedId>,
}

impl TopRanked {
    pub(super) fn new(wanted: usize) -> Self {
        Self { wanted, found: BTreeSet::new() }
    }

    /// Adds a document if it is among the best so far, and returns whether it is.
    pub(super) fn add(&mut self, rank: i64, id: &[u8]) -> bool {
        let comes_before = |last: &RankedId| (rank, id) < (last.0, &last.1[..]);
        let is_among_best =
            self.found.len() < self.wanted || self.found.last().is_some_and(comes_before);
        if is_among_best {
            self.found.insert((rank, id.to_vec()));
            if self.found.len() > self.wanted {
                self.found.pop_last();
            }
        }
        is_among_best
    }
}

/// Yields documents in rank order.
pub(super) trait RankedSource {
    /// The first `wanted` documents after the position `after`. Returns fewer only if there are no
    /// more.
    fn find_best(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError>;

    /// The statistics that ranks depend on, to be stored in the cursor.
    fn statistics(&self) -> Vec<u64> {
        Vec::new()
    }

    /// The member that reports `rank` in a result.
    fn render_rank(&self, rank: i64) -> (&'static str, Value);

    /// Whether every document that it finds matches the whole filter.
    fn covers_filter(&self) -> bool {
        false
    }

    /// Whether `rank` is the document's best. A document with several values has several entries,
    /// and only the best one counts.
    fn is_best_rank(&self, _document: &Value, _rank: i64) -> bool {
        true
    }
}

/// A query in the order of a search.
#[derive(Clone, Copy)]
pub(super) struct RankedRun<'a> {
    pub(super) view: &'a StateView,
    pub(super) collection: &'a Collection,
    pub(super) query: &'a ListQuery,
    pub(super) revision: u64,
    pub(super) expired: DeadlineCheck<'a>,
    /// The conditions other than the search.
    pub(super) others: Option<&'a Filter>,
    /// The only documents that may match, if they are few.
    pub(super) preselected: Option<&'a PreselectedIds>,
}

/// The contents of a cursor: the last position, and the statistics that ranks depend on.
pub(super) struct RankedStart {
    pub(super) statistics: Vec<u64>,
    after: RankedId,
}

impl RankedStart {
    fn read(position: CursorPosition) -> Option<Self> {
        let CursorPosition::Key(key, id) = position else { return None };
        let [Value::Int(rank), statistics @ ..] = &key[..] else { return None };
        let statistics = statistics.iter().map(Value::as_u64).collect::<Option<Vec<u64>>>()?;
        Some(Self { statistics, after: (*rank, id.into_bytes()) })
    }
}

/// The number of candidates that fit in a query's memory.
pub(super) fn candidates_max(view: &StateView) -> usize {
    (view.limits.query_bytes_max / 2 / (ID_BYTES_MAX + ID_BYTES)).max(CANDIDATES_MIN)
}

impl StateView {
    /// The page of a query whose order is that of a search.
    pub(in crate::query::view) fn list_ranked(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: DeadlineCheck<'_>,
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        query.check_text_index(collection)?;
        self.check_vectors(collection, query, query.as_of.unwrap_or(self.revision()))?;
        if query.order.is_hybrid() {
            return self.list_hybrid(collection, query, expired);
        }
        let others = other_conditions(query);
        let (revision, others, preselected) = (self.revision(), others.as_ref(), None);
        let now =
            RankedRun { view: self, collection, query, revision, expired, others, preselected };
        if query.order.is_by_relevance() && now.lacks_words() {
            // Without search terms, all documents have the same rank.
            let by_id = ListQuery { order: SortOrder::default(), ..query.clone() };
            return self.run(collection, &by_id, expired);
        }
        let (start, revision) = self.resolve_cursor(collection, query)?;
        let start = match start {
            None => None,
            Some(position) => Some(RankedStart::read(position).ok_or_else(cursor::invalid)?),
        };
        let run = RankedRun { revision, ..now };
        let preselected = run.preselect()?;
        let run = RankedRun { preselected: preselected.as_ref(), ..run };
        let source = match query.order.is_by_relevance() {
            true => run.open_relevance_source(start.as_ref())?,
            false => run.open_distance_source()?,
        };
        let (mut page, mut cost) = run.read_page(&*source, start.map(|start| start.after))?;
        if query.count != CountMode::None {
            let counted = ListQuery {
                order: SortOrder::default(),
                limit: 1,
                offset: 0,
                cursor: None,
                as_of: Some(revision),
                ..query.clone()
            };
            let (counted, cost_of_count) = self.run(collection, &counted, expired)?;
            page.count = counted.count;
            cost.examined += cost_of_count.examined;
            cost.examined_bytes += cost_of_count.examined_bytes;
        }
        Ok((page, cost))
    }
}

impl RankedRun<'_> {
    /// False if preselection has excluded this document.
    pub(super) fn may_match(&self, id: &[u8]) -> bool {
        self.preselected.is_none_or(|ids| ids.contains(id))
    }

    fn read_page(
        &self,
        source: &dyn RankedSource,
        mut after: Option<RankedId>,
    ) -> Result<(DocumentPage, QueryCost), QueryError> {
        let Self { view, collection, query, revision, .. } = *self;
        let mut skip = if after.is_some() { 0 } else { query.offset };
        let covers_filter = source.covers_filter();
        let mut page = RankedPage::new(self, covers_filter);
        // If every candidate matches, the first page needs no extra ones.
        let batch_min = if covers_filter && after.is_none() { 1 } else { CANDIDATES_MIN };
        // A batch must fit in memory, so a large offset takes several batches.
        let mut wanted = (skip + query.limit + 1).clamp(batch_min, candidates_max(view));
        loop {
            let candidates = source.find_best(after.as_ref(), wanted)?;
            for candidates in candidates.chunks(FETCHED_MAX) {
                if !page.add(source, candidates, &mut skip)? {
                    break;
                }
            }
            if page.next.is_some() || candidates.len() < wanted {
                break;
            }
            after = candidates.last().cloned();
            wanted = wanted.saturating_mul(CANDIDATES_FACTOR).min(candidates_max(view));
        }
        let seal = |(rank, id): (i64, String)| {
            let statistics = source.statistics().into_iter().map(Value::from);
            let key = std::iter::once(Value::Int(rank)).chain(statistics).collect();
            let position = PagePosition { revision, key, id };
            view.seal_cursor(position, 0, &fingerprint(collection, query))
        };
        let next_cursor = page.next.map(seal).transpose()?;
        let cost = QueryCost { returned: page.items.len() as u64, ..page.cost };
        Ok((DocumentPage { items: page.items, next_cursor, count: None, revision }, cost))
    }
}

/// Appends a member to a document.
fn append_member(document: &[u8], (name, value): (&str, Value)) -> Bytes {
    let fields = document.strip_suffix(b"}").unwrap_or(document);
    let member = format!(",\"{name}\":{value}}}");
    [fields, member.as_bytes()].concat().into()
}

/// A page that is being filled.
struct RankedPage<'a> {
    run: &'a RankedRun<'a>,
    /// The filter to check documents against, or `None` if the source yields only matches.
    filter: Option<&'a Filter>,
    /// In a read of history, the policies that each document's latest version must also pass.
    policies_for_latest: Option<crate::catalog::policy::DocumentAccess>,
    /// Checks the conditions other than the search first, which is cheaper.
    early: EarlyCheck<'a>,
    reader: BodyReader,
    items: Vec<Bytes>,
    bytes: usize,
    /// The position of the last item.
    last: Option<(i64, String)>,
    /// The same position, set once a further document matches.
    next: Option<(i64, String)>,
    cost: QueryCost,
}

impl<'a> RankedPage<'a> {
    fn new(run: &'a RankedRun<'a>, covers_filter: bool) -> Self {
        let filter = run.query.filter.as_ref().filter(|_| !covers_filter);
        Self {
            run,
            filter,
            policies_for_latest: run.query.policies_for_latest(
                run.view,
                run.collection,
                run.revision,
            ),
            early: EarlyCheck::new(run.others),
            reader: BodyReader::new(run.query.members_with(filter)),
            items: Vec::new(),
            bytes: 0,
            last: None,
            next: None,
            cost: QueryCost::default(),
        }
    }

    /// Adds the matching `candidates`, after skipping `skip` matches. Returns false once the page
    /// is full.
    fn add(
        &mut self,
        source: &dyn RankedSource,
        candidates: &[RankedId],
        skip: &mut usize,
    ) -> Result<bool, QueryError> {
        let RankedRun { view, collection, query, revision, expired, .. } = *self.run;
        deadline::check(expired)?;
        let meter = WorkMeter::with_deadline(expired);
        let prefix = collection.id.to_be_bytes();
        let mut document_keys = PackedKeys::with_capacity(candidates.len());
        candidates.iter().for_each(|(_, id)| document_keys.push(keys::doc_parts(&prefix, id)));
        let documents = view.read_documents_at(collection.id, &document_keys, revision)?;
        for ((rank, id), document) in candidates.iter().zip(documents) {
            let Some(document) = document else {
                let problem = "an entry points to a missing document";
                return Err(Error::malformed("an index", problem).into());
            };
            self.cost.examined += 1;
            self.cost.examined_bytes += document.body.len() as u64;
            if !self.early.passes(document.body.view(), &meter)? {
                continue;
            }
            let value = self.reader.read_view(document.body.view());
            let value = value.map_err(|error| Error::malformed("a document", error))?;
            let id = std::str::from_utf8(id).map_err(|e| Error::malformed("an id", e))?;
            let matches = deadline::matches_in_time(self.filter, value, &meter)?
                && source.is_best_rank(value, *rank)
                && match &self.policies_for_latest {
                    Some(access) => view.admits_latest(access, collection, id)?,
                    None => true,
                };
            if !matches {
                continue;
            }
            self.cost.matched += 1;
            if *skip > 0 {
                *skip -= 1;
                continue;
            }
            let bytes_max = query.bytes_max.min(view.limits.page_bytes_max);
            if self.items.len() >= query.limit || self.bytes > bytes_max {
                self.next = self.last.take();
                return Ok(false);
            }
            let rank_member = source.render_rank(*rank);
            let item: Bytes = match &query.select {
                Some(select) => {
                    let mut value = value.clone();
                    if let Value::Object(members) = &mut value {
                        members.retain(|(name, _)| name != rank_member.0);
                        members.push((rank_member.0.to_owned(), rank_member.1));
                    }
                    select.apply(&value).to_bytes().into()
                }
                None => append_member(&document.body, rank_member),
            };
            self.bytes += item.len();
            self.items.push(item);
            self.last = Some((*rank, id.to_owned()));
        }
        Ok(true)
    }
}
