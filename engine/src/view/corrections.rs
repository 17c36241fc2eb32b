//! Searches that forgive a wrong letter: a word that no text has is taken for the most frequent one
//! that differs from it by a letter.
//!
//! For callers under policies only documents count that they may read: a word that is taken for
//! another one would tell them what the others say.

use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_search::text::{SearchSyntax, TextSearch, near_words};
use parking_lot::Mutex;

use super::cursor;
use super::list::ListQuery;
use super::plan;
use super::scan::deadline::{self, DeadlineCheck};
use super::scan::entries::IndexWalk;
use super::scan::run::{MemberReads, QueryRun};
use super::{QueryError, StateView};
use crate::filter::{Filter, FilterCondition, TextCondition, TextTest};
use crate::index::{CompiledIndex, SearchIndex, TextFields, entries_of_terms};
use crate::json::FieldPath;

/// Entries up to which words are compared by how frequent they are.
const COUNTED_MAX: usize = 1_000;
/// The same under policies, which are asked of documents.
const READABLE_MAX: usize = 100;
/// Documents with a word that the caller may not read, after which no others are looked for.
const HIDDEN_MAX: u64 = 1_000;

/// Counts the texts that have a word.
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
    /// The query with other words, where a search may have them. Searches without an index stay as
    /// they are.
    pub(super) fn corrected(
        &self,
        collection: &Collection,
        query: &ListQuery,
        expired: DeadlineCheck<'_>,
    ) -> Result<Option<ListQuery>, QueryError> {
        let Some(filter) = query.filter.as_ref().filter(|filter| filter.forgives()) else {
            return Ok(None);
        };
        // All pages have the words of the first one.
        let revision = match &query.cursor {
            Some(cursor) => cursor::revision_of(cursor)?,
            None => query.as_of.unwrap_or(self.revision()),
        };
        let revision = self.readable_revision(collection, revision)?;
        let mut filter = filter.clone();
        filter.each_search(&mut |paths, test| {
            self.correct(collection, query, revision, paths, test, expired)
        })?;
        Ok(Some(ListQuery { filter: Some(filter), ..query.clone() }))
    }

    fn correct(
        &self,
        collection: &Collection,
        query: &ListQuery,
        revision: u64,
        paths: &[FieldPath],
        test: &mut TextTest,
        expired: DeadlineCheck<'_>,
    ) -> Result<(), QueryError> {
        if !std::mem::take(&mut test.is_forgiving) {
            return Ok(());
        }
        let found = self.catalog.indexes(collection.id).iter().find_map(|index| {
            let Some(SearchIndex::Text(fields)) = &index.search else { return None };
            let serves = index.serves(revision)
                && index.filter.is_none()
                && *fields.analysis == **test.search.analysis()
                && paths.iter().all(|path| fields.paths().any(|own| own == path));
            serves.then_some((index, fields))
        });
        let Some((index, fields)) = found else { return Ok(()) };
        let (view, forgiven) = (self, test.clone());
        let counter = WordCounter {
            view,
            collection,
            query,
            index,
            fields,
            test: forgiven,
            revision,
            expired,
        };
        let mut failure = None;
        let corrected = test.search.with_words(&mut |word| {
            counter.nearest_word(word).unwrap_or_else(|error| {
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
    /// What a word is taken for; nothing if there are texts with it.
    fn nearest_word(&self, word: &str) -> Result<Option<String>, QueryError> {
        if self.count(word)? > 0 {
            return Ok(None);
        }
        let mut best: Option<(usize, String)> = None;
        for near in near_words(word) {
            deadline::check(self.expired)?;
            let found = self.count(&near)?;
            if found > best.as_ref().map_or(0, |(most, _)| *most) {
                best = Some((found, near));
            }
        }
        Ok(best.map(|(_, near)| near))
    }

    /// Texts with `word` that the caller may read, up to a number that is enough to compare.
    fn count(&self, word: &str) -> Result<usize, QueryError> {
        let Self { view, collection, index, revision, expired, .. } = *self;
        let analysis = self.test.search.analysis().clone();
        let Ok(search) = TextSearch::new(word, SearchSyntax::Plain, analysis) else { return Ok(0) };
        let groups = search.words();
        let Some(group) = groups.first() else { return Ok(0) };
        let is_bound = self.query.policy_conditions > 0;
        let most = if is_bound { 1 } else { COUNTED_MAX };
        let ranges = entries_of_terms(&group.ranges);
        let walk = IndexWalk::new(view, collection.id, index, revision, ranges, false);
        let (mut walk, mut found) = (walk.until(expired), 0);
        while found < most && walk.advance()? {
            found += 1;
        }
        if is_bound && found > 0 { self.count_readable(search) } else { Ok(found) }
    }

    /// Documents that `search` finds and the policies of the query admit.
    fn count_readable(&self, search: TextSearch) -> Result<usize, QueryError> {
        let Self { view, collection, revision, expired, .. } = *self;
        let policy_conditions = self.query.policy_conditions;
        let mut test = self.test.clone();
        test.search = search;
        let word = TextCondition { test, fields: self.fields.paths().cloned().collect() };
        let own = self.query.filter.iter().flat_map(|filter| &filter.conditions);
        let mut conditions: Vec<FilterCondition> = own.take(policy_conditions).cloned().collect();
        conditions.push(FilterCondition::Text(word));
        let query = &ListQuery {
            filter: Some(Filter { conditions }),
            policy_conditions,
            // Not the way that soon finds a few: it would pass by many documents.
            ..ListQuery::of(plan::ALL)
        };
        let plan = view.plan_to_take(collection, query, revision)?;
        let actual = Mutex::default();
        let run = QueryRun::new(view, collection, query, revision, expired, &actual);
        let mut found = 0;
        run.each_by(&plan.access, None, HIDDEN_MAX, MemberReads::ForTheFilter, &mut |_, _| {
            found += 1;
            Ok(found < READABLE_MAX)
        })?;
        Ok(found)
    }
}
