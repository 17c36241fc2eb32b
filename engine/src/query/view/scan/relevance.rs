//! Orders the results of a text search by BM25 relevance.
//!
//! A *posting* is a document ID with a word's weight in that document. Normally postings come from
//! the in-memory derived cache, and `block_max` ranks them. If the cache cannot provide them, the
//! stored index entries of all words are counted and then merged in ID order. Both methods return
//! the same results.
//!
//! A cursor stores the statistics that scores depend on, so writes between two pages do not change
//! the order.

use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_search::text::{RelevanceScale, TermGroup, WordWeight};

use super::block_max::{self, ScoredWord};
use super::deadline::{self, DeadlineCheck};
use super::entries::IndexWalk;
use super::preselection::PreselectedIds;
use super::ranked::{RankedId, RankedRun, RankedSource, RankedStart, TopRanked, candidates_max};
use super::segments::SegmentSource;
use super::word_postings::{WordPostings, read_weight};
use crate::document::index::{CompiledIndex, EntryRange, SearchIndex, list_term_ranges};
use crate::document::json::Value;
use crate::document::order::RELEVANCE;
use crate::document::query_error::QueryError;
use crate::query::view::StateView;
use crate::query::view::cursor;

/// The maximum number of words that affect ranking. Later ones are ignored.
const RANKED_WORDS_MAX: usize = 16;
/// The number of entries that are skipped one by one before seeking to the next ID.
const STEPS_MAX: usize = 32;
/// Documents between two checks of the deadline.
const DOCUMENTS_PER_CHECK: usize = 4_096;

/// Fixed statistics for callers subject to row-level security. The true ones would reveal how many
/// documents they cannot read, and which words those contain.
const SCALE_UNDER_POLICIES: RelevanceScale = RelevanceScale { documents: 1_000, entries: 100_000 };
const FREQUENCY_UNDER_POLICIES: u64 = 10;

/// A document ID, and the weight of a word in that document.
type WeightedId = (Vec<u8>, WordWeight);

/// A ranked search in a text index.
struct SearchRun<'a> {
    view: &'a StateView,
    collection: &'a Collection,
    index: &'a Arc<CompiledIndex>,
    revision: u64,
    words: Vec<SearchWord>,
    /// The postings of each word, if the cache has all of them.
    postings: Option<Vec<WordPostings>>,
    /// Whether every document that the search finds matches the whole filter.
    covers_filter: bool,
    /// The size of the collection and of the index, which BM25 scores depend on.
    scale: RelevanceScale,
    expired: DeadlineCheck<'a>,
    /// The IDs that the filter's other conditions allow, if an index found only a few.
    preselected: Option<&'a PreselectedIds>,
}

/// A word of the query, with the key ranges of the index *terms* that it matches. A prefix, for
/// example, matches many terms.
struct SearchWord {
    ranges: Vec<EntryRange>,
    /// Whether every match must contain it.
    is_required: bool,
    /// The number of its index entries.
    frequency: u64,
}

impl<'a> RankedRun<'a> {
    /// Whether the search has no word that contributes to a score.
    pub(super) fn lacks_words(&self) -> bool {
        self.ranked_words().is_some_and(|(_, words)| words.is_empty())
    }

    /// Opens a source of documents in order of relevance. `start` is the previous page's cursor.
    pub(super) fn open_relevance_source(
        &self,
        start: Option<&RankedStart>,
    ) -> Result<Box<dyn RankedSource + 'a>, QueryError> {
        let Some((index, words)) = self.ranked_words() else {
            let problem = "ordering by relevance requires a text index on the fields that `$text` \
                 searches; if the index was built or rebuilt after the requested revision, retry \
                 without `cursor` and `as_of`";
            return Err(QueryError::InvalidOrder(problem.to_owned()));
        };
        let Self { view, collection, query, revision, expired, preselected, .. } = *self;
        view.uses.record_use(collection.id, index.definition.id);
        let scale = RelevanceScale { documents: 0, entries: 0 };
        let mut run = SearchRun {
            view,
            collection,
            index,
            revision,
            words,
            postings: None,
            covers_filter: self.index_covers_filter(index),
            scale,
            expired,
            preselected,
        };
        // Word frequencies are counted only for a first page without policies.
        let needs_counts = start.is_none() && query.policy_conditions == 0;
        // Seeking to a few preselected IDs is cheaper than loading a common word.
        if needs_counts || preselected.is_none() {
            run.postings = run.load_postings()?;
        }
        match start {
            None if needs_counts => run.measure_frequencies()?,
            None => run.assume_equal_frequencies(),
            Some(start) => run.restore_statistics(&start.statistics).ok_or_else(cursor::invalid)?,
        }
        Ok(Box::new(run))
    }

    /// Whether every document that has the ranked words in `index` matches the whole filter.
    fn index_covers_filter(&self, index: &CompiledIndex) -> bool {
        let (Some(SearchIndex::Text(text)), Some(filter)) = (&index.search, &self.query.filter)
        else {
            return false;
        };
        let searches = text.searches(&filter.conditions);
        let [(search, has_same_fields)] = searches[..] else { return false };
        filter.conditions.len() == 1
            && has_same_fields
            && search.is_decided_by_terms()
            && search.words().len() <= RANKED_WORDS_MAX
    }

    /// The text index that serves the search, and the words that rank its documents.
    fn ranked_words(&self) -> Option<(&'a Arc<CompiledIndex>, Vec<SearchWord>)> {
        let conditions = self.query.own_conditions();
        self.view.catalog.indexes(self.collection.id).iter().find_map(|index| {
            let Some(SearchIndex::Text(text)) = &index.search else { return None };
            let searches = text.searches(conditions);
            // Skip partial indexes, which could miss matches.
            if searches.is_empty() || index.filter.is_some() || !index.serves(self.revision) {
                return None;
            }
            // `groups` has the terms that every match must contain, and `words` those that are
            // scored.
            let required: Vec<TermGroup> =
                searches.iter().flat_map(|(search, _)| search.groups()).collect();
            let mut words: Vec<TermGroup> =
                searches.iter().flat_map(|(search, _)| search.words()).collect();
            words.truncate(RANKED_WORDS_MAX);
            let word = |word: TermGroup| SearchWord {
                ranges: list_term_ranges(&word.ranges),
                is_required: required.iter().any(|group| group.ranges == word.ranges),
                frequency: 0,
            };
            Some((index, words.into_iter().map(word).collect()))
        })
    }
}

impl SearchRun<'_> {
    fn load_postings(&self) -> Result<Option<Vec<WordPostings>>, QueryError> {
        let Self { view, collection, index, revision, expired, .. } = *self;
        let source = SegmentSource { view, collection: collection.id, index, revision, expired };
        let mut all = Vec::with_capacity(self.words.len());
        for word in &self.words {
            let Some(postings) = WordPostings::load(source, &word.ranges)? else { return Ok(None) };
            all.push(postings);
        }
        Ok(Some(all))
    }

    /// Determines the collection's statistics and the frequency of each word.
    fn measure_frequencies(&mut self) -> Result<(), QueryError> {
        let Self { view, collection, index, revision, expired, .. } = *self;
        self.scale = RelevanceScale {
            documents: view.counts(collection)?.documents,
            entries: view.index_counts(collection, index)?.entries,
        };
        for (number, word) in self.words.iter_mut().enumerate() {
            word.frequency = match &self.postings {
                Some(postings) => postings[number].entries,
                None => {
                    view.count_all_entries(collection.id, index, revision, &word.ranges, expired)?
                }
            };
        }
        Ok(())
    }

    /// Treats all words as equally rare.
    fn assume_equal_frequencies(&mut self) {
        self.scale = SCALE_UNDER_POLICIES;
        self.words.iter_mut().for_each(|word| word.frequency = FREQUENCY_UNDER_POLICIES);
    }

    /// Restores the statistics from a cursor.
    fn restore_statistics(&mut self, statistics: &[u64]) -> Option<()> {
        let [documents, entries, frequencies @ ..] = statistics else { return None };
        self.scale = RelevanceScale { documents: *documents, entries: *entries };
        if frequencies.len() != self.words.len() {
            return None;
        }
        self.words
            .iter_mut()
            .zip(frequencies)
            .for_each(|(word, frequency)| word.frequency = *frequency);
        Some(())
    }
}

impl RankedSource for SearchRun<'_> {
    fn statistics(&self) -> Vec<u64> {
        let frequencies = self.words.iter().map(|word| word.frequency);
        [self.scale.documents, self.scale.entries].into_iter().chain(frequencies).collect()
    }

    fn render_rank(&self, rank: i64) -> (&'static str, Value) {
        // A rank is the negated score in millionths, so that the best document sorts first.
        (RELEVANCE, Value::Float(-rank as f64 / 1e6))
    }

    fn covers_filter(&self) -> bool {
        self.covers_filter
    }

    fn find_best(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError> {
        let Some(postings) = &self.postings else { return self.merge_stored(after, wanted) };
        let words = self.words.iter().zip(postings).map(|(word, postings)| ScoredWord {
            postings,
            scores: self.scale.tabulate(word.frequency),
            is_required: word.is_required,
        });
        let preselected = self.preselected.map(PreselectedIds::as_slice);
        block_max::find_best(words.collect(), preselected, after, wanted, self.expired)
    }
}

impl SearchRun<'_> {
    /// [`RankedSource::find_best`] without the cache: scores every candidate in the stored entries.
    fn merge_stored(
        &self,
        after: Option<&RankedId>,
        wanted: usize,
    ) -> Result<Vec<RankedId>, QueryError> {
        let mut words: Vec<WordWalk<'_>> =
            self.words.iter().map(|word| WordWalk::new(self, word)).collect();
        words.iter_mut().try_for_each(WordWalk::advance)?;
        let has_required = self.words.iter().any(|word| word.is_required);
        let mut best = TopRanked::new(wanted);
        let (mut visited, mut id) = (0, Vec::new());
        let mut preselected = self.preselected.map(PreselectedIds::as_slice);
        loop {
            // The next document that may contain all required words.
            let required = || words.iter().filter(|walk| walk.word.is_required);
            let next = match has_required {
                true if required().any(|walk| walk.is_done) => None,
                true => required().map(|walk| &walk.id).max(),
                false => words.iter().filter(|walk| !walk.is_done).map(|walk| &walk.id).min(),
            };
            // Skip ahead to the next preselected ID: one that the filter's other conditions allow.
            let next = match &mut preselected {
                None => next,
                Some(rest) => next.and_then(|next| {
                    *rest = &rest[rest.partition_point(|id| id < next)..];
                    rest.first()
                }),
            };
            let Some(next) = next else { break };
            id.clone_from(next);
            for walk in &mut words {
                walk.skip_to(&id)?;
            }
            visited += 1;
            if visited % DOCUMENTS_PER_CHECK == 0 {
                deadline::check(self.expired)?;
            }
            let lacks_word = words.iter().any(|walk| walk.word.is_required && !walk.is_at(&id));
            if lacks_word || !words.iter().any(|walk| walk.is_at(&id)) {
                continue;
            }
            let here = words.iter().filter(|walk| walk.is_at(&id));
            let relevance: i64 =
                here.map(|walk| self.scale.score_word(walk.weight, walk.word.frequency)).sum();
            if after.is_none_or(|after| (-relevance, &id[..]) > (after.0, &after.1[..])) {
                best.add(-relevance, &id);
            }
            for walk in words.iter_mut().filter(|walk| walk.is_at(&id)) {
                walk.advance()?;
            }
        }
        Ok(best.found.into_iter().collect())
    }
}

/// The documents that have a word, in the order of their ids.
struct WordWalk<'a> {
    run: &'a SearchRun<'a>,
    word: &'a SearchWord,
    entries: WordEntries<'a>,
    /// The current document, and the word's weight in it.
    id: Vec<u8>,
    weight: WordWeight,
    is_done: bool,
}

enum WordEntries<'a> {
    /// The entries of a single term.
    One(Box<IndexWalk<'a>>),
    /// The entries of several terms, sorted in batches that fit in memory.
    Sorted { ids: std::vec::IntoIter<WeightedId>, after: Option<Vec<u8>>, more: bool },
}

impl<'a> WordWalk<'a> {
    fn new(run: &'a SearchRun<'a>, word: &'a SearchWord) -> Self {
        let entries = match is_one_term(run.index, &word.ranges) {
            true => WordEntries::One(Box::new(run.walk(&word.ranges))),
            false => WordEntries::Sorted { ids: Vec::new().into_iter(), after: None, more: true },
        };
        let weight = WordWeight::new(1, 1);
        Self { run, word, entries, id: Vec::new(), weight, is_done: false }
    }

    fn is_at(&self, id: &[u8]) -> bool {
        !self.is_done && *self.id == *id
    }

    /// Advances to the next document.
    fn advance(&mut self) -> Result<(), QueryError> {
        match &mut self.entries {
            WordEntries::One(walk) => {
                self.is_done = !walk.advance()?;
                if !self.is_done {
                    self.id.clear();
                    self.id.extend_from_slice(&walk.id()?);
                    self.weight = read_weight(walk.role())?;
                }
            }
            WordEntries::Sorted { ids, after, more } => loop {
                if let Some((id, weight)) = ids.next() {
                    (self.id, self.weight) = (id, weight);
                    break;
                }
                if !*more {
                    self.is_done = true;
                    break;
                }
                let (next, has_more) =
                    self.run.read_in_id_order(&self.word.ranges, after.as_deref())?;
                *after = next.last().map(|(id, _)| id.clone());
                (*ids, *more) = (next.into_iter(), has_more);
            },
        }
        Ok(())
    }

    /// Advances to the first document at or after `id`.
    fn skip_to(&mut self, id: &[u8]) -> Result<(), QueryError> {
        for _ in 0..STEPS_MAX {
            if self.is_done || *self.id >= *id {
                return Ok(());
            }
            self.advance()?;
        }
        if let (WordEntries::One(walk), [(term, _)]) = (&mut self.entries, &self.word.ranges[..])
            && !self.is_done
            && *self.id < *id
        {
            walk.skip_to([term, id].concat());
            self.advance()?;
        }
        while !self.is_done && *self.id < *id {
            self.advance()?;
        }
        Ok(())
    }
}

impl<'a> SearchRun<'a> {
    fn walk(&'a self, ranges: &[EntryRange]) -> IndexWalk<'a> {
        let Self { view, collection, index, revision, expired, .. } = *self;
        IndexWalk::new(view, collection.id, index, revision, ranges.to_vec(), false)
            .with_deadline(expired)
    }

    /// The first documents after the ID `after` that have any of several terms, and whether there
    /// are more.
    fn read_in_id_order(
        &'a self,
        ranges: &[EntryRange],
        after: Option<&[u8]>,
    ) -> Result<(Vec<WeightedId>, bool), QueryError> {
        let ids_max = candidates_max(self.view) / self.words.len().max(1);
        let (mut lowest_ids, mut more) = (BTreeMap::<Vec<u8>, WordWeight>::new(), false);
        let mut walk = self.walk(ranges).single_scan();
        while walk.advance()? {
            let id = &*walk.id()?;
            if after.is_some_and(|after| id <= after) {
                continue;
            }
            let weight = read_weight(walk.role())?;
            if let Some(known) = lowest_ids.get_mut(id) {
                *known = weight.max(*known);
                continue;
            }
            let is_full = lowest_ids.len() >= ids_max;
            if is_full && lowest_ids.last_key_value().is_some_and(|(last, _)| **last < *id) {
                more = true;
                continue;
            }
            lowest_ids.insert(id.to_vec(), weight);
            if is_full {
                lowest_ids.pop_last();
                more = true;
            }
        }
        Ok((lowest_ids.into_iter().collect(), more))
    }
}

/// Whether all entries in `ranges` are those of one term, so that their ids are in order.
fn is_one_term(index: &CompiledIndex, ranges: &[EntryRange]) -> bool {
    matches!(ranges, [(from, _)] if index.values_length(from) == Some(from.len()))
}
