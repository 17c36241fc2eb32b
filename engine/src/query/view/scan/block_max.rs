//! Exact top-k ranking over cached postings, with block-max pruning.
//!
//! A query word can expand to several index terms. It has one posting list for each of its key
//! ranges, where a range holds one term or all terms with one prefix.
//!
//! Every match is in one of the *lead* lists: those of the rarest required word, or all lists if no
//! word is required. The leads are read one after the other. A block, and then each of its
//! postings, is skipped if an upper bound of its score cannot displace the worst result so far. The
//! bound omits earlier leads, because their documents have already been considered.
//!
//! Bounds describe the cached lists, so documents that have changed since (the *overrides*) are
//! always scored.

use std::cmp::Reverse;

use aerodb_search::text::{PostingCursor, WeightSet, WordScores, WordWeight};

use super::deadline::{self, DeadlineCheck};
use super::ranked::{RankedId, TopRanked};
use super::word_postings::{RangePostings, WordPostings};
use crate::document::query_error::QueryError;

/// The number of documents or blocks processed between deadline checks.
const UNITS_PER_CHECK: usize = 1_024;

/// A word that contributes to the score.
pub(super) struct ScoredWord<'a> {
    pub(super) postings: &'a WordPostings,
    pub(super) scores: WordScores,
    pub(super) is_required: bool,
}

/// A list, as the index of its word and the index of its range in that word.
type ListNumber = (usize, usize);

/// The best `wanted` documents that rank below `after`. With `preselected`, a sorted list of IDs,
/// only those documents are considered.
pub(super) fn find_best(
    mut words: Vec<ScoredWord<'_>>,
    preselected: Option<&[Vec<u8>]>,
    after: Option<&RankedId>,
    wanted: usize,
    expired: DeadlineCheck<'_>,
) -> Result<Vec<RankedId>, QueryError> {
    // The rarest required word comes first: it leads, and it rejects most candidates.
    words.sort_by_key(|word| (!word.is_required, word.postings.entries));
    let best = TopRanked::new(wanted);
    let mut search =
        TopSearch { words: &words, cursors: Vec::new(), after, wanted, best, units: 0, expired };
    if let Some(ids) = preselected {
        search.score_all(ids.iter().map(Vec::as_slice))?;
    } else {
        let ranges = words.iter().flat_map(|word| &word.postings.ranges);
        let mut changed: Vec<&[u8]> =
            ranges.flat_map(|range| &range.overrides).map(|(id, _)| id.as_slice()).collect();
        changed.sort_unstable();
        changed.dedup();
        search.score_all(changed.into_iter())?;
        let leads = choose_leads(&words);
        for (done, lead) in leads.iter().enumerate() {
            search.scan_lead(*lead, &leads[..=done])?;
        }
    }
    Ok(search.best.found.into_iter().collect())
}

/// The lead lists. Those with the highest scores come first, to raise the threshold early.
fn choose_leads(words: &[ScoredWord<'_>]) -> Vec<ListNumber> {
    let has_required = words.first().is_some_and(|word| word.is_required);
    let mut leads = Vec::new();
    for (number, word) in words.iter().enumerate().take(if has_required { 1 } else { usize::MAX }) {
        leads.extend((0..word.postings.ranges.len()).map(|range| (number, range)));
    }
    leads.sort_by_key(|&(word, range): &ListNumber| {
        let word = &words[word];
        Reverse(word.scores.max_of(word.postings.ranges[range].list().all_weights()))
    });
    leads
}

/// A position in the postings of a key range.
struct RangeCursor<'a> {
    range: &'a RangePostings,
    cursor: PostingCursor<'a>,
}

impl RangeCursor<'_> {
    /// The weight of a document at the query's revision.
    fn seek(&mut self, id: &[u8]) -> Option<WordWeight> {
        let overrides = &self.range.overrides;
        match overrides.binary_search_by(|(changed_id, _)| changed_id.as_slice().cmp(id)) {
            Ok(at) => overrides[at].1,
            Err(_) => self.cursor.seek(id).map(|position| self.range.list().weights()[position]),
        }
    }
}

/// The state of one search. Ranks are negated scores, so the best document sorts first.
struct TopSearch<'a> {
    words: &'a [ScoredWord<'a>],
    /// One cursor per posting list, indexed by word and then by range.
    cursors: Vec<Vec<RangeCursor<'a>>>,
    after: Option<&'a RankedId>,
    wanted: usize,
    best: TopRanked,
    units: usize,
    expired: DeadlineCheck<'a>,
}

impl<'a> TopSearch<'a> {
    /// Starts a pass over ascending IDs.
    fn rewind(&mut self) -> Result<(), QueryError> {
        let open = |range: &'a RangePostings| RangeCursor { range, cursor: range.list().cursor() };
        let words = self.words.iter();
        self.cursors = words.map(|word| word.postings.ranges.iter().map(open).collect()).collect();
        deadline::check(self.expired)
    }

    fn count_unit(&mut self) -> Result<(), QueryError> {
        self.units += 1;
        if self.units.is_multiple_of(UNITS_PER_CHECK) {
            deadline::check(self.expired)?;
        }
        Ok(())
    }

    fn score_all<'i>(&mut self, mut ids: impl Iterator<Item = &'i [u8]>) -> Result<(), QueryError> {
        self.rewind()?;
        ids.try_for_each(|id| self.score(id))
    }

    /// Scores the documents of `lead` that may be among the best. `done` has the leads so far,
    /// including this one.
    fn scan_lead(&mut self, lead: ListNumber, done: &[ListNumber]) -> Result<(), QueryError> {
        self.rewind()?;
        let words = self.words;
        let (list, scores) = (words[lead.0].postings.ranges[lead.1].list(), &words[lead.0].scores);
        let list_bound =
            self.compute_upper_bound(lead, done, |other| other.range.list().all_weights());
        let mut id = Vec::new();
        for block in list.blocks() {
            let mut needed = self.score_needed(block.first_id);
            let block_score = scores.max_of(block.weights);
            if list_bound.total_with(block_score) < needed {
                continue;
            }
            // Compute a tighter bound from just this block's ID range in the other lists. That
            // counts as a work unit, because it may be the only work if every block is skipped.
            self.count_unit()?;
            let bound =
                self.compute_upper_bound(lead, done, |other| other.cursor.collect_weights(&block));
            if bound.total_with(block_score) < needed {
                continue;
            }
            for position in block.positions {
                if bound.total_with(scores.of(list.weights()[position])) >= needed {
                    self.cursors[lead.0][lead.1].cursor.advance_to(position).clone_into(&mut id);
                    self.score(&id)?;
                    needed = self.score_needed(&id);
                }
            }
        }
        Ok(())
    }

    /// The most that the lists that are not `done` can contribute, given their possible `weights`.
    fn compute_upper_bound(
        &mut self,
        lead: ListNumber,
        done: &[ListNumber],
        mut weights: impl FnMut(&mut RangeCursor<'a>) -> WeightSet,
    ) -> ScoreBound {
        let mut bound = ScoreBound { same_word: 0, other_words: 0 };
        for (number, (word, cursors)) in self.words.iter().zip(&mut self.cursors).enumerate() {
            let mut possible = WeightSet::default();
            for (range, cursor) in cursors.iter_mut().enumerate() {
                if !done.contains(&(number, range)) {
                    possible = possible.union(weights(cursor));
                }
            }
            if number == lead.0 {
                bound.same_word = word.scores.max_of(possible);
            } else {
                bound.other_words += word.scores.max_of(possible);
            }
        }
        bound
    }

    /// Returns the minimum score that a document with an ID >= `id` needs to enter the top k. The
    /// lower ID wins a tie.
    fn score_needed(&self, id: &[u8]) -> i64 {
        match self.best.found.last() {
            Some((rank, last)) if self.best.found.len() >= self.wanted => {
                -*rank + i64::from(id >= last.as_slice())
            }
            _ => i64::MIN,
        }
    }

    /// Computes the exact score of a document and offers it to the results. Scoring a document
    /// twice has no effect.
    fn score(&mut self, id: &[u8]) -> Result<(), QueryError> {
        self.count_unit()?;
        let mut total: Option<i64> = None;
        for (word, cursors) in self.words.iter().zip(&mut self.cursors) {
            match cursors.iter_mut().filter_map(|cursor| cursor.seek(id)).max() {
                Some(weight) => total = Some(total.unwrap_or(0) + word.scores.of(weight)),
                None if word.is_required => return Ok(()),
                None => {}
            }
        }
        if let Some(total) = total
            && self.after.is_none_or(|after| (-total, id) > (after.0, after.1.as_slice()))
        {
            self.best.add(-total, id);
        }
        Ok(())
    }
}

/// Upper bounds of what lists other than the lead contribute to a score.
#[derive(Clone, Copy)]
struct ScoreBound {
    /// For the other terms of the lead's word. Only a word's best term counts.
    same_word: i64,
    other_words: i64,
}

impl ScoreBound {
    /// The upper bound for a document that scores `lead_score` in the lead.
    fn total_with(self, lead_score: i64) -> i64 {
        lead_score.max(self.same_word) + self.other_words
    }
}
