//! Ordering by distance: the nearest geo points, or the most similar vectors.
//!
//! A geospatial search reads growing circles until it has enough points. A vector search selects
//! candidates by their quantized vectors, and re-ranks them by the exact vectors in the documents.
//! Without an index, or if few documents are preselected, each document is compared directly.
//!
//! A document's *rank* is its distance as a fixed-point integer. *Preselected* documents are those
//! that an index has found for the filter's other conditions.
//!
//! Each of the three methods is a [`RankedSource`]: its `find_best` returns the `wanted` nearest
//! documents that sort after `after`, the last result of the previous batch or page.

mod candidates;
mod lists;

use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_search::places::{Place, PlaceArea, PlaceCell};

use super::deadline;
use super::entries::IndexWalk;
use super::other_conditions::EarlyCheck;
use super::preselection::PreselectedIds;
use super::ranked::{
    CANDIDATES_MIN, FETCHED_MAX, RankedId, RankedRun, RankedSource, TopRanked, candidates_max,
};
use crate::base::packed_keys::PackedKeys;
use crate::base::work::WorkMeter;
use crate::document::body::BodyReader;
use crate::document::filter::{
    FieldTest, Filter, FilterCondition, NearTest, NearVector, add_vectors,
};
use crate::document::index::{
    CompiledIndex, EntryRange, SearchIndex, VectorField, list_area_ranges, parse_geo_point,
};
use crate::document::json::{FieldPath, MemberNames, Value, member_as_text};
use crate::document::order::DISTANCE;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::list::ListQuery;
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The units of distance ranks: millimeters for geo points, and millionths for vectors. Rounding to
/// them makes ranks the same on every machine.
const RANKS_PER_METER: f64 = 1e3;
const RANKS_PER_VECTOR_UNIT: f64 = 1e6;
/// The radius of the first circle in meters, and the growth factor of each further one.
const FIRST_RADIUS: f64 = 1_000.0;
const RADIUS_FACTOR: f64 = 4.0;
/// The number of candidates that are re-ranked for each wanted result.
const RERANK_FACTOR: usize = 2;
/// With up to this many preselected documents, a vector search reads the whole index instead of
/// only the nearest IVF lists.
const EXACT_DOCUMENTS_MAX: usize = if cfg!(test) { 200 } else { 1_000 };
/// Reading and ranking one document costs about as much as scanning this many index entries.
const ENTRIES_PER_DOCUMENT: u64 = 50;
/// Entries or documents between two checks of the deadline.
const UNITS_PER_CHECK: usize = 4_096;

/// The first `$near` that all documents must pass, and its field.
pub(super) fn find_near_test(conditions: &[FilterCondition]) -> Option<(&FieldPath, &NearTest)> {
    conditions.iter().find_map(|condition| match condition {
        FilterCondition::And(filters) => {
            filters.iter().find_map(|filter| find_near_test(&filter.conditions))
        }
        FilterCondition::Field { path, tests } => tests.iter().find_map(|test| match test {
            FieldTest::Near(near) => Some((path, near)),
            _ => None,
        }),
        _ => None,
    })
}

/// Whether a filter is only a vector `$near` without a distance limit, so that all indexed
/// documents match it.
fn has_only_vector(filter: &Filter) -> bool {
    match &filter.conditions[..] {
        [FilterCondition::And(filters)] => {
            matches!(&filters[..], [filter] if has_only_vector(filter))
        }
        [FilterCondition::Field { tests, .. }] => match &tests[..] {
            [FieldTest::Near(NearTest::Vector(near))] => near.distance_max.is_none(),
            _ => false,
        },
        _ => false,
    }
}

/// Returns the lowest rank among the document's values at `path`, including array elements.
fn rank_document(path: &FieldPath, near: &NearTest, document: &Value) -> Option<i64> {
    let rank_value = |value: &Value| match near {
        NearTest::Place(center, _) => {
            parse_geo_point(value).map(|place| rank_geo_point(*center, place))
        }
        NearTest::Vector(near) => near.distance_to(value).map(vector_rank),
    };
    let mut rank_min: Option<i64> = None;
    path.any(document, &mut |value| {
        let values = std::iter::once(value).chain(value.as_array().into_iter().flatten());
        rank_min = values.filter_map(rank_value).chain(rank_min).min();
        false
    });
    rank_min
}

/// [`rank_document`] for a stored document, of which `reader` reads the field.
fn rank_stored(
    path: &FieldPath,
    near: &NearTest,
    reader: &mut BodyReader,
    body: &[u8],
) -> Result<Option<i64>, Error> {
    // The usual case needs no parser: one array of numbers in a top-level field.
    if let (NearTest::Vector(query_vector), [field]) = (near, path.segments())
        && let Some(Some(json)) = member_as_text(body, 0, field.name())
        && let Some(distance) = query_vector.distance_to_stored(json)
    {
        return Ok(Some(vector_rank(distance)));
    }
    let document = reader.read(body).map_err(|error| Error::malformed("a document", error))?;
    Ok(rank_document(path, near, document))
}

/// The `_distance` member for a rank: meters for geo points, or the vector distance.
fn render_rank(near: &NearTest, rank: i64) -> (&'static str, Value) {
    let ranks_per_unit = match near {
        NearTest::Place(..) => RANKS_PER_METER,
        NearTest::Vector(_) => RANKS_PER_VECTOR_UNIT,
    };
    (DISTANCE, Value::Float(rank as f64 / ranks_per_unit))
}

fn vector_rank(distance: f64) -> i64 {
    (distance * RANKS_PER_VECTOR_UNIT).round() as i64
}

/// Ranks a geo point by its cell, which is all that an index stores.
fn rank_geo_point(center: Place, place: Place) -> i64 {
    (center.distance(PlaceCell::from(place).place()) * RANKS_PER_METER).round() as i64
}

impl StateView {
    /// Rejects a query vector whose length differs from that of the field's index, because no
    /// document could be compared with it.
    pub(in crate::query::view) fn check_vectors(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
    ) -> Result<(), QueryError> {
        let mut query_vectors = Vec::new();
        add_vectors(query.own_conditions(), &mut query_vectors);
        if query_vectors.is_empty() {
            return Ok(());
        }
        let indexes = self.catalog.indexes(collection.id).iter();
        for index in indexes.filter(|index| index.serves(revision) && index.filter.is_none()) {
            let Some(SearchIndex::Vector(indexed)) = &index.search else { continue };
            let differs = |(path, near): &&(&FieldPath, &NearVector)| {
                **path == indexed.path && near.numbers.len() != indexed.dimensions
            };
            if let Some((path, near)) = query_vectors.iter().find(differs) {
                return Err(QueryError::VectorLength {
                    path: path.to_string(),
                    index: index.definition.name.clone(),
                    dimensions: indexed.dimensions,
                    found: near.numbers.len(),
                });
            }
        }
        Ok(())
    }
}

impl<'a> RankedRun<'a> {
    /// Chooses how to rank by distance: with a geospatial index, with a vector index, or by reading
    /// documents.
    pub(super) fn open_distance_source(&self) -> Result<Box<dyn RankedSource + 'a>, QueryError> {
        let Some((path, near)) = find_near_test(self.query.own_conditions()) else {
            let problem = "ordering by distance requires a `$near` condition in the filter";
            return Err(QueryError::InvalidOrder(problem.to_owned()));
        };
        let run = *self;
        let indexes = self.view.catalog.indexes(self.collection.id);
        let mut indexes =
            indexes.iter().filter(|index| index.serves(self.revision) && index.filter.is_none());
        let found = indexes.find_map(|index| match (&index.search, near) {
            (Some(SearchIndex::Place(indexed)), NearTest::Place(center, distance_max))
                if indexed.path == *path =>
            {
                let (center, distance_max) = (*center, *distance_max);
                run.view.uses.record_use(run.collection.id, index.definition.id);
                Some(Box::new(NearGeoPoints { run, index, path, near, center, distance_max })
                    as Box<dyn RankedSource + 'a>)
            }
            (Some(SearchIndex::Vector(indexed)), NearTest::Vector(wanted))
                if indexed.path == *path
                    && indexed.dimensions == wanted.numbers.len()
                    && wanted.distance == Some(indexed.distance) =>
            {
                run.view.uses.record_use(run.collection.id, index.definition.id);
                Some(Box::new(NearVectors { run, index, field: indexed, near, wanted })
                    as Box<dyn RankedSource + 'a>)
            }
            _ => None,
        });
        let documents = self.view.counts(self.collection)?.documents;
        // Use the index, unless reading the few preselected documents is cheaper than scanning it.
        let are_cheaper = |ids: &[Vec<u8>]| ids.len() as u64 * ENTRIES_PER_DOCUMENT <= documents;
        match found {
            Some(source) if !self.few_preselected().is_some_and(are_cheaper) => Ok(source),
            None if self.collection.full_scans_forbidden => {
                Err(QueryError::FullScan { collection: self.collection.name.clone() })
            }
            _ => Ok(Box::new(NearDocuments { run, path, near })),
        }
    }
}

/// A search in a geospatial index.
struct NearGeoPoints<'a> {
    run: RankedRun<'a>,
    index: &'a Arc<CompiledIndex>,
    path: &'a FieldPath,
    near: &'a NearTest,
    center: Place,
    distance_max: f64,
}

impl RankedSource for NearGeoPoints<'_> {
    fn find_best(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError> {
        let start_distance = after.map_or(0.0, |(rank, _)| *rank as f64 / RANKS_PER_METER);
        let mut radius = (start_distance * 2.0).max(FIRST_RADIUS);
        loop {
            let is_last = radius >= self.distance_max;
            // Add a margin, because a point on the edge can be rounded outwards.
            let around = PlaceArea::Circle(self.center, radius.min(self.distance_max) + 1.0);
            // The scanned grid cells extend beyond the circle. Leave points outside it for a later
            // round, because nearer points could lie in cells that were not scanned.
            let radius_rank = (radius * RANKS_PER_METER) as i64;
            let mut first = TopRanked::new(wanted);
            let mut walk = self.run.walk(self.index, list_area_ranges(&around));
            let mut units = 0;
            while walk.advance()? {
                units += 1;
                if units % UNITS_PER_CHECK == 0 {
                    deadline::check(self.run.expired)?;
                }
                let cell =
                    walk.key()?.first_chunk().map(|cell| PlaceCell(u64::from_be_bytes(*cell)));
                let cell =
                    cell.ok_or_else(|| Error::malformed("a geospatial index", "truncated key"))?;
                let rank = (self.center.distance(cell.place()) * RANKS_PER_METER).round() as i64;
                let id = &*walk.id()?;
                let is_after = after.is_none_or(|after| (rank, id) > (after.0, &after.1[..]));
                if is_after && (is_last || rank <= radius_rank) && self.run.may_match(id) {
                    first.add(rank, id);
                }
            }
            if is_last || first.found.len() >= wanted {
                return Ok(first.found.into_iter().collect());
            }
            radius *= RADIUS_FACTOR;
        }
    }

    fn is_best_rank(&self, document: &Value, rank: i64) -> bool {
        rank_document(self.path, self.near, document) == Some(rank)
    }

    fn render_rank(&self, rank: i64) -> (&'static str, Value) {
        render_rank(self.near, rank)
    }
}

/// A search in a vector index.
struct NearVectors<'a> {
    run: RankedRun<'a>,
    index: &'a CompiledIndex,
    field: &'a VectorField,
    near: &'a NearTest,
    /// The query vector and its search options.
    wanted: &'a NearVector,
}

impl RankedSource for NearVectors<'_> {
    fn find_best(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError> {
        let entries_max = RERANK_FACTOR * candidates_max(self.run.view).max(wanted);
        // `entries` is the number of candidates to select. It has a minimum, so that small page
        // sizes do not change the approximate order.
        let mut entries = wanted.max(CANDIDATES_MIN) * RERANK_FACTOR;
        loop {
            let (mut found, cutoff_rank) = self.find_nearest(after, wanted, entries)?;
            let last = wanted.checked_sub(1).and_then(|last| found.get(last));
            // Retry with more candidates if some were left out and the page is not full. An exact
            // search also retries if an omitted candidate could be nearer than its last result.
            let is_enough = match (cutoff_rank, last) {
                (None, _) => true,
                (Some(cutoff_rank), Some((last, _))) => {
                    !self.wanted.is_exact || *last < cutoff_rank
                }
                (Some(_), None) => false,
            };
            if is_enough {
                found.truncate(wanted);
                // Drop results beyond the distance limit. The caller then sees fewer than `wanted`
                // and stops, instead of reading and rejecting all remaining documents.
                let rank_max = self.wanted.distance_max.map_or(i64::MAX, vector_rank);
                found.retain(|(rank, _)| *rank <= rank_max);
                return Ok(found);
            }
            if entries >= entries_max {
                let problem = "too many vectors are at nearly the same distance: narrow the filter";
                return Err(QueryError::TooExpensive(problem.to_owned()));
            }
            entries = (entries * RERANK_FACTOR).min(entries_max);
        }
    }

    fn covers_filter(&self) -> bool {
        self.has_one_vector() && self.run.query.filter.as_ref().is_some_and(has_only_vector)
    }

    fn render_rank(&self, rank: i64) -> (&'static str, Value) {
        render_rank(self.near, rank)
    }
}

impl NearVectors<'_> {
    /// Whether each document has at most one vector. A nested path can pass through an array.
    fn has_one_vector(&self) -> bool {
        self.field.path.segments().len() == 1
    }

    /// Selects the `entries` best candidates beyond `after`, and re-ranks enough of them by exact
    /// distance to determine the nearest `wanted`. If the index has further candidates, also
    /// returns the estimated rank at which the selection was cut off.
    fn find_nearest(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
        entries: usize,
    ) -> Result<(Vec<RankedId>, Option<i64>), QueryError> {
        let candidates = self.select_candidates(after, entries)?;
        let (found, path) = (&candidates.found, &self.field.path);
        let cutoff_rank = found.last_key_value().map_or(i64::MIN, |((rank, _), _)| *rank);
        // Read the first `wanted` documents, and then only those whose lower bound could beat the
        // last of them. With a cursor or several vectors per document, some results may be
        // discarded, so all candidates are read.
        let read_first = if after.is_none() && self.has_one_vector() { wanted } else { entries };
        let first = found.keys().take(read_first).map(to_estimated_id);
        let mut exact = self.run.rank_exactly(first, path, self.near)?;
        let last = wanted.checked_sub(1).and_then(|last| exact.get(last));
        let rank_max = last.map_or(i64::MAX, |(rank, _)| *rank);
        let further =
            found.iter().skip(read_first).filter(|(_, lower_bound)| **lower_bound <= rank_max);
        let further = further.map(|(candidate, _)| to_estimated_id(candidate));
        exact.extend(self.run.rank_exactly(further, path, self.near)?);
        exact.sort_unstable();
        exact.retain(|ranked| after.is_none_or(|after| ranked > after));
        Ok((exact, (!candidates.is_complete).then_some(cutoff_rank)))
    }
}

/// A document, and its rank as estimated from an index entry.
type EstimatedId<'i> = (Option<i64>, &'i [u8]);

fn to_estimated_id((rank, id): &RankedId) -> EstimatedId<'_> {
    (Some(*rank), id)
}

/// Ranks every candidate document directly, when there are few or the field has no index.
struct NearDocuments<'a> {
    run: RankedRun<'a>,
    path: &'a FieldPath,
    near: &'a NearTest,
}

impl RankedSource for NearDocuments<'_> {
    fn find_best(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError> {
        let RankedRun { view, collection, revision, expired, preselected, .. } = self.run;
        if let Some(ids) = preselected {
            let ids = ids.as_slice().iter().map(|id| (None, id.as_slice()));
            let mut ranked = self.run.rank_exactly(ids, self.path, self.near)?;
            ranked.retain(|ranked| after.is_none_or(|after| ranked > after));
            ranked.truncate(wanted);
            return Ok(ranked);
        }
        let mut members = MemberNames::default();
        members.add(self.path);
        let (mut reader, mut first) = (BodyReader::new(members), TopRanked::new(wanted));
        let mut documents = view
            .documents_at(collection.id, revision, &keys::ids_after(None), false)
            .with_deadline(expired);
        while let Some(document) = documents.next()? {
            let rank = rank_stored(self.path, self.near, &mut reader, document.body)?;
            let Some(rank) = rank else { continue };
            if after.is_none_or(|after| (rank, document.id) > (after.0, &after.1[..])) {
                first.add(rank, document.id);
            }
        }
        Ok(first.found.into_iter().collect())
    }

    fn render_rank(&self, rank: i64) -> (&'static str, Value) {
        render_rank(self.near, rank)
    }
}

impl<'a> RankedRun<'a> {
    /// The preselected IDs, if there are few enough to rank them exactly.
    fn few_preselected(&self) -> Option<&'a [Vec<u8>]> {
        self.preselected
            .map(PreselectedIds::as_slice)
            .filter(|ids| ids.len() <= EXACT_DOCUMENTS_MAX)
    }

    fn walk(&self, index: &'a CompiledIndex, ranges: Vec<EntryRange>) -> IndexWalk<'a> {
        let Self { view, collection, revision, expired, .. } = *self;
        IndexWalk::new(view, collection.id, index, revision, ranges, false)
            .single_scan()
            .with_deadline(expired)
    }

    /// Reads the documents and returns their exact ranks, sorted. A document that fails the
    /// filter's other conditions keeps its estimated rank, if it has one. The caller rejects it
    /// later, and uses the rank only to resume the search.
    fn rank_exactly<'f>(
        &self,
        ids: impl Iterator<Item = EstimatedId<'f>>,
        path: &FieldPath,
        near: &NearTest,
    ) -> Result<Vec<RankedId>, QueryError> {
        let Self { view, collection, revision, expired, .. } = *self;
        let prefix = collection.id.to_be_bytes();
        let mut members = MemberNames::default();
        members.add(path);
        let (mut reader, mut early) = (BodyReader::new(members), EarlyCheck::new(self.others));
        let (ids, meter): (Vec<EstimatedId<'_>>, _) =
            (ids.collect(), WorkMeter::with_deadline(expired));
        let mut ranked = Vec::with_capacity(ids.len());
        for ids in ids.chunks(FETCHED_MAX) {
            deadline::check(expired)?;
            let mut document_keys = PackedKeys::with_capacity(ids.len());
            ids.iter().for_each(|(_, id)| document_keys.push(keys::doc_parts(&prefix, id)));
            let documents = view.read_documents_at(collection.id, &document_keys, revision)?;
            for ((estimate, id), document) in ids.iter().zip(documents) {
                let Some(document) = document else { continue };
                if !early.passes(document.body.view(), &meter)? {
                    ranked.extend(estimate.map(|rank| (rank, id.to_vec())));
                    continue;
                }
                let rank = rank_stored(path, near, &mut reader, &document.body)?;
                ranked.extend(rank.map(|rank| (rank, id.to_vec())));
            }
        }
        ranked.sort_unstable();
        ranked.dedup();
        Ok(ranked)
    }
}
