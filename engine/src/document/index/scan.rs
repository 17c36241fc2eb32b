//! Builds an [`IndexScan`]: the key ranges of one index that contain all matches of a filter, and
//! the properties that the planner compares. `order.rs` adds the sort order, and the query layer
//! executes the scan.

use std::sync::Arc;

use aerodb_proto::IndexState;
use aerodb_search::places::{DISTANCE_MAX, PlaceArea};

use super::bounds::{self, KeyInterval};
use super::implication::FilterPremises;
use super::order::EntrySequence;
use super::{
    CompiledIndex, EntryRoles, IndexedField, PlaceField, SearchIndex, TextFields, list_area_ranges,
    list_term_ranges,
};
use crate::document::filter::{FieldTest, Filter, FilterCondition, HintKind, KeyHint, NearTest};
use crate::document::json::FieldPath;
use crate::document::order::SortOrder;
use crate::storage::kv::prefix_end;

/// The maximum number of key ranges in a plan. Fields that would exceed it do not narrow the scan.
const RANGES_MAX: usize = 1_000;

/// A half-open key range, without the index's prefix.
pub(crate) type EntryRange = (Vec<u8>, Vec<u8>);

/// A scan of one index.
#[derive(Clone, Debug)]
pub(crate) struct IndexScan {
    pub(crate) index: Arc<CompiledIndex>,
    /// The key ranges, in the order of the index.
    pub(crate) ranges: Vec<EntryRange>,
    pub(crate) reverse: bool,
    /// Documents come in the requested order.
    pub(crate) ordered: bool,
    /// How the ranges are read for that order, or for a prefix of it.
    pub(crate) sequence: EntrySequence,
    /// A document may occur more than once.
    pub(crate) repeats: bool,
    /// The kinds of entries in the index. With `members`, a document can have several entries, as
    /// for an array. With `unsortable`, some entry does not give its document's sort position.
    pub(crate) roles: EntryRoles,
    /// The scan skips the entries of array elements, so that it returns each document once.
    pub(crate) sort_keys_only: bool,
    /// The number of leading fields that the filter bounds.
    pub(crate) bounded: usize,
    /// The encoded values that the leading fields are equal to: the common prefix of all keys.
    pub(crate) prefix: Vec<u8>,
    /// The number of leading fields with an equality condition.
    pub(crate) equal_fields: usize,
    /// Every entry in the ranges is one matching document: counting reads no documents.
    pub(crate) covers_filter: bool,
    /// Index-only scan: the entries hold all requested fields, and no document is read.
    pub(crate) index_only: bool,
    /// In an index-only scan, documents that are equal in this many leading fields are returned
    /// once.
    pub(crate) distinct: Option<usize>,
    /// The lookup, if this is a search index.
    pub(crate) search: Option<Box<SearchBound>>,
}

/// A lookup in a search index.
#[derive(Clone, Debug)]
pub(crate) struct SearchBound {
    /// A description for the query plan.
    pub(crate) text: String,
    filter: Filter,
}

impl IndexScan {
    /// The scan of `index` that finds the matches of `filter` at `revision`, or the reason why
    /// there is none. `roles` are those of the index's entries at that revision.
    pub(crate) fn find(
        index: &Arc<CompiledIndex>,
        filter: Option<&Filter>,
        roles: EntryRoles,
        revision: u64,
    ) -> Result<Self, &'static str> {
        if index.search.is_some() {
            return Err("the index supports only searches");
        }
        Self::check_served(index, filter, revision)?;
        let mut scan = Self::for_filter(index, filter, roles);
        scan.covers_filter &= !roles.members && !roles.unsortable;
        Ok(scan)
    }

    /// Whether `index` can serve `filter` at `revision`, or why not.
    fn check_served(
        index: &CompiledIndex,
        filter: Option<&Filter>,
        revision: u64,
    ) -> Result<(), &'static str> {
        if !index.serves(revision) {
            return Err(match index.definition.state() {
                _ if index.definition.lacks_entries => {
                    "the index is missing entries and is being rebuilt"
                }
                IndexState::Building => "the index is being built",
                IndexState::Failed => "the index build failed: a document violates the index",
                IndexState::Ready => "the index was not ready at this revision",
            });
        }
        if let Some(needed) = &index.filter
            && !filter.is_some_and(|filter| FilterPremises::of(filter).imply_filter(needed))
        {
            return Err("the index is partial, and the filter does not imply its conditions");
        }
        Ok(())
    }

    /// Scans of a search index, each of which finds all matches of `filter`, or the reason why
    /// there are none.
    pub(crate) fn find_search_scans(
        index: &Arc<CompiledIndex>,
        filter: Option<&Filter>,
        revision: u64,
    ) -> Result<Vec<Self>, &'static str> {
        Self::check_served(index, filter, revision)?;
        match (&index.search, filter) {
            (Some(SearchIndex::Text(text)), Some(filter)) => {
                Self::find_word_scans(index, text, filter)
            }
            (Some(SearchIndex::Place(place)), Some(filter)) => {
                Self::find_area_scans(index, place, filter)
            }
            (Some(SearchIndex::Substring(path)), Some(filter)) => {
                Self::find_substrings(index, path, filter)
            }
            (Some(SearchIndex::Vector(_)), _) => {
                Err("the index supports only ordering by `_distance`")
            }
            _ => Err("the query has no filter"),
        }
    }

    /// A scan for each of a few substrings that all documents must contain.
    fn find_substrings(
        index: &Arc<CompiledIndex>,
        path: &FieldPath,
        filter: &Filter,
    ) -> Result<Vec<Self>, &'static str> {
        let tests = bounds::tests_of(filter, path).into_iter();
        let lookups = tests.filter_map(FieldTest::find_substrings).flat_map(|it| it.list_lookups());
        let mut scans = Vec::new();
        for (part, ranges) in lookups.take(super::substring::LOOKUPS_MAX) {
            let tests = vec![FieldTest::Hint(KeyHint(HintKind::Substrings(part)))];
            let conditions = vec![FilterCondition::Field { path: path.clone(), tests }];
            let text = format!("documents whose `{path}` contains a part of the pattern");
            let bound = SearchBound { text, filter: Filter { conditions } };
            scans.push(Self::for_search(index, ranges, bound));
        }
        if scans.is_empty() {
            return Err("the filter has no pattern with three consecutive literal characters");
        }
        Ok(scans)
    }

    /// A scan for each area that all matching documents must have a point in.
    fn find_area_scans(
        index: &Arc<CompiledIndex>,
        place: &PlaceField,
        filter: &Filter,
    ) -> Result<Vec<Self>, &'static str> {
        let tests = bounds::tests_of(filter, &place.path);
        let area = |test: &&FieldTest| match test {
            FieldTest::Within(area) => Some(area.clone()),
            // A circle that covers the whole earth excludes nothing.
            FieldTest::Near(NearTest::Place(center, distance)) if *distance < DISTANCE_MAX => {
                Some(PlaceArea::Circle(*center, *distance))
            }
            _ => None,
        };
        let scan = |(test, area): (&FieldTest, PlaceArea)| {
            let condition =
                FilterCondition::Field { path: place.path.clone(), tests: vec![test.clone()] };
            let bound = SearchBound {
                text: format!("points in or near the requested area of `{}`", place.path),
                filter: Filter { conditions: vec![condition] },
            };
            Self::for_search(index, list_area_ranges(&area), bound)
        };
        let scans: Vec<Self> =
            tests.into_iter().filter_map(|test| Some((test, area(&test)?))).map(scan).collect();
        if scans.is_empty() {
            Err("the filter has no area condition on the indexed field")
        } else {
            Ok(scans)
        }
    }

    /// A scan of `ranges` in a search index.
    fn for_search(index: &Arc<CompiledIndex>, ranges: Vec<EntryRange>, bound: SearchBound) -> Self {
        Self {
            index: index.clone(),
            ranges,
            reverse: false,
            ordered: false,
            sequence: EntrySequence::default(),
            repeats: true,
            roles: EntryRoles::default(),
            sort_keys_only: false,
            bounded: 1,
            prefix: Vec::new(),
            equal_fields: 0,
            covers_filter: false,
            index_only: false,
            distinct: None,
            search: Some(Box::new(bound)),
        }
    }

    /// A scan for each word that all documents must have.
    fn find_word_scans(
        index: &Arc<CompiledIndex>,
        text: &TextFields,
        filter: &Filter,
    ) -> Result<Vec<Self>, &'static str> {
        let mut scans = Vec::new();
        for (search, searches_all_fields) in text.searches(&filter.conditions) {
            // A group is a set of alternative terms, one of which every match contains.
            for group in search.groups() {
                let ranges = list_term_ranges(&group.ranges);
                let prefix = match &ranges[..] {
                    [(only, _)] if group.is_exact => only.clone(),
                    _ => Vec::new(),
                };
                let words = group.to_string();
                let bound = SearchBound {
                    text: format!("documents with {words}"),
                    filter: Filter::of_words(&words),
                };
                scans.push(Self {
                    // A document has only one entry for a given word.
                    repeats: !group.is_exact,
                    prefix,
                    covers_filter: group.is_exact
                        && searches_all_fields
                        && filter.conditions.len() == 1,
                    ..Self::for_search(index, ranges, bound)
                });
            }
        }
        match scans.is_empty() {
            true => Err("the filter has no required search term"),
            false => Ok(scans),
        }
    }

    /// The scan of the key ranges that `filter` allows.
    ///
    /// Fields are taken in index order. A field that must equal one of some values extends each key
    /// prefix with each value. The first field with a range, or without a condition, ends the
    /// bounds.
    fn for_filter(index: &Arc<CompiledIndex>, filter: Option<&Filter>, roles: EntryRoles) -> Self {
        let mut prefixes: Vec<Vec<u8>> = vec![Vec::new()];
        let mut ranges: Option<Vec<EntryRange>> = None;
        let (mut bounded, mut equal, mut prefix) = (0, 0, Vec::new());
        for field in &index.fields {
            let intervals = filter.and_then(|filter| field.find_intervals(filter, roles));
            let Some(mut intervals) = intervals else { break };
            if prefixes.len() * intervals.len() > RANGES_MAX {
                break;
            }
            if field.is_descending() {
                intervals = intervals.iter().rev().map(KeyInterval::inverted).collect();
            }
            bounded += 1;
            let points: Option<Vec<&[u8]>> =
                intervals.iter().map(|interval| interval.as_point(field.is_descending())).collect();
            match points {
                Some(points) => {
                    if points.len() == 1 && prefixes.len() == 1 {
                        equal += 1;
                        prefix = [&prefixes[0][..], points[0]].concat();
                    }
                    let extend_prefix = |before: &Vec<u8>| {
                        points.iter().map(|point| [&before[..], point].concat()).collect::<Vec<_>>()
                    };
                    prefixes = prefixes.iter().flat_map(extend_prefix).collect();
                }
                None => {
                    let extend_prefix = |prefix: &Vec<u8>| {
                        intervals.iter().map(|interval| interval.keys(prefix)).collect::<Vec<_>>()
                    };
                    ranges = Some(prefixes.iter().flat_map(extend_prefix).collect());
                    break;
                }
            }
        }
        let span_prefix = |prefix: Vec<u8>| {
            // A value is followed by another value or an ID, neither of which starts with 0xff.
            let end = prefix_end(&prefix).unwrap_or_else(|| vec![u8::MAX]);
            (prefix, end)
        };
        let ranges = ranges.unwrap_or_else(|| prefixes.into_iter().map(span_prefix).collect());
        let fixes_all_fields = equal == index.fields.len();
        let covers = filter.is_none_or(|filter| covers(filter, index, bounded));
        let index = index.clone();
        Self {
            index,
            ranges,
            reverse: false,
            ordered: false,
            sequence: EntrySequence::default(),
            repeats: roles.members && !fixes_all_fields,
            roles,
            sort_keys_only: false,
            bounded,
            equal_fields: equal,
            prefix,
            covers_filter: covers,
            index_only: false,
            distinct: None,
            search: None,
        }
    }

    /// Sets `index_only` if the entries hold all fields of `filter` and `paths`. `distinct` means
    /// that the query needs only one document for each combination of values.
    pub(crate) fn check_index_only(
        &mut self,
        filter: Option<&Filter>,
        paths: &[&FieldPath],
        distinct: bool,
    ) {
        let fields = &self.index.fields;
        let find_position =
            |path: &FieldPath| fields.iter().position(|field| field.path.is_same_field(path));
        let holds_filter = |filter: &Filter| {
            let mut all = true;
            filter.each_path(&mut |path| all &= find_position(path).is_some());
            // `$typed` needs the stored value, and a missing field is indexed as null.
            all && !filter.has_typed_test() && filter.treats_missing_as_null()
        };
        let EntryRoles { members, unsortable, inexact, whole_floats } = self.roles;
        let has_exact_entries = self.index.holds_values && !members && !unsortable && !inexact;
        let positions: Option<Vec<usize>> = paths.iter().map(|path| find_position(path)).collect();
        let Some(positions) = positions.filter(|_| {
            has_exact_entries && (self.covers_filter || filter.is_none_or(holds_filter))
        }) else {
            return;
        };
        self.index_only = true;
        // Skip duplicates only if the requested paths are exactly the leading index fields, every
        // entry matches the filter, and equal keys mean identical values (no `1.0` beside `1`).
        let leading = positions.iter().max().map_or(0, |last| last + 1);
        let has_all = (0..leading).all(|at| positions.contains(&at));
        self.distinct = (distinct && leading > 0 && has_all && self.covers_filter && !whole_floats)
            .then_some(leading);
    }

    /// The conditions of `filter` that bound the key ranges, each as a filter of its own.
    pub(crate) fn bounds(&self, filter: &Filter) -> Vec<Filter> {
        let of_field = |field: &IndexedField| {
            let tests = field.list_used(filter, self.roles);
            let to_condition = |test: &FieldTest| FilterCondition::Field {
                path: field.path.clone(),
                tests: vec![test.clone()],
            };
            tests
                .into_iter()
                .map(|test| Filter { conditions: vec![to_condition(test)] })
                .collect::<Vec<_>>()
        };
        if let Some(search) = &self.search {
            return vec![search.filter.clone()];
        }
        self.index.fields[..self.bounded].iter().flat_map(of_field).collect()
    }

    /// A scan of the whole index in `order`, for when documents have several values and the
    /// filter's key ranges therefore cannot provide that order.
    pub(crate) fn find_full_ordered_scan(&self, order: &SortOrder) -> Option<Self> {
        if self.ordered || self.bounded == 0 || !self.roles.members || self.search.is_some() {
            return None;
        }
        let mut all =
            Self { covers_filter: false, ..Self::for_filter(&self.index, None, self.roles) };
        all.fit_order(order);
        all.ordered.then_some(all)
    }
}

/// Whether every entry in the scanned ranges satisfies `filter`. Each condition must be either an
/// exact bound on one of the first `bounded` fields, or implied by the partial index's filter.
pub(super) fn covers(filter: &Filter, index: &CompiledIndex, bounded: usize) -> bool {
    let is_implied = |condition: &FilterCondition| {
        index.filter.as_ref().is_some_and(|filter| FilterPremises::of(filter).imply(condition))
    };
    filter.conditions.iter().all(|condition| match condition {
        FilterCondition::Field { path, tests } => {
            let is_exact = |field: &IndexedField| field.path == *path && field.functions.is_empty();
            let is_bounded = index.fields[..bounded].iter().any(is_exact);
            (is_bounded && tests.iter().all(|test| bounds::is_exact(test, path)))
                || is_implied(condition)
        }
        FilterCondition::And(filters) => {
            filters.iter().all(|filter| covers(filter, index, bounded))
        }
        _ => is_implied(condition),
    })
}
