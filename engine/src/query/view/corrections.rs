//! Fuzzy search: a word that no document contains is replaced with the most frequent word that is
//! one edit away.
//!
//! For callers under policies, only readable documents count. Otherwise a correction would reveal
//! the contents of the others.

use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_search::text::{SearchSyntax, TermRange, TextSearch, TypedWord, list_single_edits};
use parking_lot::Mutex;

use super::list::ListQuery;
use super::plan;
use super::scan::deadline::{self, DeadlineCheck};
use super::scan::entries::IndexWalk;
use super::scan::run::{MemberReads, QueryRun};
use super::{QueryError, StateView};
use crate::document::filter::{Filter, FilterCondition, TextCondition, TextTest};
use crate::document::index::{
    CompiledIndex, EntryRange, SearchIndex, TextFields, list_term_ranges,
};
use crate::document::json::{FieldPath, Value};

/// The maximum number of entries counted to compare the frequencies of words.
const COUNTED_MAX: usize = 1_000;
/// The same limit under policies, which require reading documents.
const READABLE_MAX: usize = 100;
/// The search stops after this many documents that contain the word but that the caller cannot
/// read.
const HIDDEN_MAX: u64 = 1_000;

/// Counts the documents that contain a word.
struct WordCounter<'a> {
    view: &'a StateView,
    collection: &'a Collection,
    query: &'a ListQuery,
    index: &'a Arc<CompiledIndex>,
    fields: &'a TextFields,
    /// The search whose words are counted.
    test: TextTest,
    revision: u64,
    expired: DeadlineCheck<'a>,
}

impl StateView {
    /// The query with corrected words in its fuzzy searches. Searches without an index are
    /// unchanged.
    pub(super) fn correct_typos(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: DeadlineCheck<'_>,
    ) -> Result<Option<ListQuery>, QueryError> {
        let Some(filter) = query.filter.as_ref().filter(|filter| filter.has_fuzzy_search()) else {
            return Ok(None);
        };
        // A cursor is bound to the corrections, so all pages use the same ones as the first.
        let revision = query.find_revision().unwrap_or(self.revision());
        let revision = self.readable_revision(collection, revision)?;
        let mut filter = filter.clone();
        filter.each_search(&mut |paths, test| {
            self.correct_search(collection, query, revision, paths, test, expired)
        })?;
        Ok(Some(ListQuery { filter: Some(filter), ..query.clone() }))
    }

    /// Replaces the misspelled words of `test`, if it is fuzzy and a text index covers `paths`.
    fn correct_search(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
        paths: &[FieldPath],
        test: &mut TextTest,
        expired: DeadlineCheck<'_>,
    ) -> Result<(), QueryError> {
        // Clear the fuzzy flag, so that the corrected search is not corrected again.
        if !std::mem::take(&mut test.is_forgiving) {
            return Ok(());
        }
        let found = self.catalog.indexes(collection.id).iter().find_map(|index| {
            let Some(SearchIndex::Text(fields)) = &index.search else { return None };
            let serves = index.serves(revision)
                && index.filter.is_none()
                && *fields.analysis == **test.search.analysis()
                && paths.iter().all(|path| fields.paths().any(|indexed| indexed == path));
            serves.then_some((index, fields))
        });
        let Some((index, fields)) = found else { return Ok(()) };
        let (view, fuzzy_test) = (self, test.clone());
        let counter = WordCounter {
            view,
            collection,
            query,
            index,
            fields,
            test: fuzzy_test,
            revision,
            expired,
        };
        let mut failure = None;
        let corrected = test.search.with_words(&mut |word| {
            counter.find_correction(word).unwrap_or_else(|error| {
                failure = Some(error);
                None
            })
        });
        if let Some(error) = failure {
            return Err(error);
        }
        if let Some(search) = corrected {
            test.search = search;
        }
        Ok(())
    }
}

impl WordCounter<'_> {
    /// The replacement for `word`, or `None` if it matches as typed or nothing similar does.
    fn find_correction(&self, word: TypedWord<'_>) -> Result<Option<String>, QueryError> {
        for form in std::iter::once(&word.form).chain(word.joined_forms) {
            if self.count_word(form)? > 0 || (word.is_prefix && self.has_prefix(form)?) {
                return Ok(None);
            }
        }
        // Try whole-word corrections first, so that `word*` gets the same correction as `word`.
        let whole = self.find_most_frequent(word.form, Self::count_word)?;
        if whole.is_some() || !word.is_prefix {
            return Ok(whole);
        }
        self.find_most_frequent(word.form, Self::count_prefix)
    }

    /// The string one edit away from `word` that has the highest nonzero `count`.
    fn find_most_frequent(
        &self,
        word: &str,
        count: impl Fn(&Self, &str) -> Result<usize, QueryError>,
    ) -> Result<Option<String>, QueryError> {
        let mut best: Option<(usize, String)> = None;
        for near in list_single_edits(word) {
            deadline::check(self.expired)?;
            let found = count(self, &near)?;
            if found > best.as_ref().map_or(0, |(most, _)| *most) {
                best = Some((found, near));
            }
        }
        Ok(best.map(|(_, near)| near))
    }

    fn parse_search(&self, text: &str, syntax: SearchSyntax) -> Option<TextSearch> {
        TextSearch::new(text, syntax, self.test.search.analysis().clone()).ok()
    }

    /// Counts the readable documents that contain `word`, up to a limit.
    fn count_word(&self, word: &str) -> Result<usize, QueryError> {
        let Some(search) = self.parse_search(word, SearchSyntax::Plain) else { return Ok(0) };
        let Some(group) = search.words().into_iter().next() else { return Ok(0) };
        let found = self.count_entries(list_term_ranges(&group.ranges))?;
        if self.has_policies() && found > 0 {
            self.count_readable(search, |_| true)
        } else {
            Ok(found)
        }
    }

    /// Counts the readable occurrences of index terms that start with `prefix`, up to a limit.
    /// Shorter stems that a prefix search also looks up, such as `elect` for `electoin*`, are
    /// excluded, because they need not match.
    fn count_prefix(&self, prefix: &str) -> Result<usize, QueryError> {
        let search = self.parse_search(&format!("{prefix}*"), SearchSyntax::Web);
        let Some(search) = search else { return Ok(0) };
        let Some(mut group) = search.words().into_iter().next() else { return Ok(0) };
        group.ranges.retain(|range| matches!(range, TermRange::Beginning(_)));
        let ranges = list_term_ranges(&group.ranges);
        let found = self.count_entries(ranges.clone())?;
        if !self.has_policies() || found == 0 {
            return Ok(found);
        }
        // The readable document must have such a term itself. Otherwise the result would reveal
        // that a hidden document has one.
        let is_in_range = |key: &Vec<u8>| ranges.iter().any(|(from, to)| from <= key && key < to);
        self.count_readable(search, |document| {
            self.fields.entries(document).is_some_and(|entries| entries.keys().any(is_in_range))
        })
    }

    /// Whether a readable document has a word that starts with `prefix`. If the prefix is longer
    /// than the word's stem, as in `electio*`, only the document can confirm that.
    fn has_prefix(&self, prefix: &str) -> Result<bool, QueryError> {
        if self.count_prefix(prefix)? > 0 {
            return Ok(true);
        }
        let search = self.parse_search(&format!("{prefix}*"), SearchSyntax::Web);
        let Some(search) = search else { return Ok(false) };
        Ok(self.count_readable(search, |_| true)? > 0)
    }

    fn has_policies(&self) -> bool {
        self.query.policy_conditions > 0
    }

    /// Counts index entries, up to a number that is enough to compare frequencies. Under policies,
    /// it only checks whether there are any.
    fn count_entries(&self, ranges: Vec<EntryRange>) -> Result<usize, QueryError> {
        let Self { view, collection, index, revision, expired, .. } = *self;
        let count_max = if self.has_policies() { 1 } else { COUNTED_MAX };
        let walk = IndexWalk::new(view, collection.id, index, revision, ranges, false);
        let (mut walk, mut found) = (walk.with_deadline(expired), 0);
        while found < count_max && walk.advance()? {
            found += 1;
        }
        Ok(found)
    }

    /// Reads up to [`READABLE_MAX`] documents that match `search` and the query's policies, and
    /// counts those that pass `is_counted`.
    fn count_readable(
        &self,
        search: TextSearch,
        is_counted: impl Fn(&Value) -> bool,
    ) -> Result<usize, QueryError> {
        let Self { view, collection, revision, expired, .. } = *self;
        let policy_conditions = self.query.policy_conditions;
        let mut test = self.test.clone();
        test.search = search;
        let word = TextCondition { test, fields: self.fields.paths().cloned().collect() };
        // Keep only the policies, which are the leading conditions of the filter.
        let all_conditions = self.query.filter.iter().flat_map(|filter| &filter.conditions);
        let mut conditions: Vec<FilterCondition> =
            all_conditions.take(policy_conditions).cloned().collect();
        conditions.push(FilterCondition::Text(word));
        let query = &ListQuery {
            filter: Some(Filter { conditions }),
            policy_conditions,
            // Avoid a plan that is optimized for the first few matches, which could scan many
            // documents.
            ..ListQuery::of(plan::ALL)
        };
        let plan = view.plan_without_recording(collection, query, revision)?;
        let actual = Mutex::default();
        let run = QueryRun::new(view, collection, query, revision, expired, &actual);
        let (mut visited, mut found) = (0, 0);
        run.visit_path(
            &plan.access,
            None,
            HIDDEN_MAX,
            MemberReads::ForTheFilter,
            &mut |_, value| {
                visited += 1;
                found += usize::from(is_counted(value));
                Ok(visited < READABLE_MAX)
            },
        )?;
        Ok(found)
    }
}
