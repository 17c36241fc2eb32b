//! Evaluates the `$from` lookups of row-level security policies during a write. Such a lookup is a
//! subquery: it collects the values of one field from the matching documents of a collection, such
//! as the IDs of the caller's teams.
//!
//! A lookup sees the state before the current statement, as in PostgreSQL, so a change can never
//! authorize itself. A command is one statement, except for a transaction, in which each operation
//! is one and sees the operations before it. SQL statements nest, through triggers and functions:
//! when an inner one ends, lookups return to the state before the outer one.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use super::index_search::candidates_by_index;
use crate::base::work::WorkMeter;
use crate::catalog::credential::Principal;
use crate::catalog::is_system;
use crate::catalog::policy::{self, CollectionPolicies, MembershipLookup};
use crate::decide::base::error::{DecideError, refuse_during_restore};
use crate::decide::base::refusal;
use crate::decide::base::stored::parse_members;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::document::date_time::InCollection;
use crate::document::filter::{
    FieldTest, Filter, FilterCondition, MembershipQuery, PredicateOutcome,
};
use crate::document::json::{FieldPath, MemberNames, Value};
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
use crate::storage::state::{DOC, keys};

/// The most documents that a lookup scans when no index serves it.
pub(in crate::decide) const SCANNED_MAX: usize = 1_000;

/// Work units that it costs to fetch one document by its id.
const FETCH_UNITS: usize = 1_000;

/// Work units that it costs to put one cached value into a policy's filter.
const CACHED_VALUE_UNITS: usize = 50;

/// Work units that it costs to move a cached lookup past one write.
const PASSED_WRITE_UNITS: usize = 2;

/// The cached results of a command's lookups. They are updated incrementally from its writes, so a
/// transaction does not repeat them for each operation.
#[derive(Default)]
pub(in crate::decide) struct LookupCache {
    lookups: RefCell<Vec<CachedLookup>>,
    /// The position in the command's write log up to which the results reflect its writes.
    position: Cell<usize>,
    /// The revision of the results, if they come from the earlier snapshot of a cursor.
    earlier_revision: Cell<Option<u64>>,
    /// The `SpillState::change_count` at which the results were computed.
    spill_count: Cell<u64>,
    /// Whether a policy's SQL predicate was prepared at `position`. Its reads are not tracked, so
    /// any write may invalidate it.
    has_predicates: Cell<bool>,
}

struct CachedLookup {
    collection: u32,
    field: FieldPath,
    filter: Filter,
    values: Vec<Value>,
}

impl LookupCache {
    /// Discards the results, and returns true, if the current statement enters or leaves the
    /// snapshot of a cursor, or if rows have left memory. The write log lacks these changes.
    pub(in crate::decide) fn follow_snapshot(&self, overlay: &Overlay) -> bool {
        let revision = overlay.earlier_revision();
        let spill_count = overlay.spill.change_count;
        let has_spilled = self.spill_count.replace(spill_count) != spill_count;
        let has_changed = self.earlier_revision.replace(revision) != revision
            || has_spilled
            || (revision.is_some() && self.position.get() != overlay.statement_start());
        if has_changed {
            self.lookups.borrow_mut().clear();
        }
        has_changed
    }

    /// Updates the results to the start of the current statement, by replaying the command's write
    /// log forwards or backwards. Returns true if a result may have changed.
    pub(in crate::decide) fn follow_statement(
        &self,
        overlay: &Overlay,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, DecideError> {
        let to = overlay.statement_start();
        let from = self.position.replace(to);
        let is_undone = overlay.take_rollback_position().is_some_and(|position| position < from);
        if from == to && !is_undone {
            return Ok(false);
        }
        // Take the lookups out, so that the cache stays empty after an error or if it reflects
        // writes that were undone.
        let mut lookups = self.lookups.take();
        let mut has_changed = self.has_predicates.take();
        if is_undone {
            return Ok(has_changed || !lookups.is_empty());
        }
        for lookup in lookups.iter_mut().filter(|it| overlay.may_have_staged(it.collection)) {
            meter.spend(from.abs_diff(to) * PASSED_WRITE_UNITS)?;
            // At most one of these ranges has writes. Going backward undoes each by swapping its
            // versions.
            let forward = overlay.list_writes(from.min(to)..to);
            let backward = overlay.list_writes(to..from.max(to)).rev();
            let backward = backward.map(|(collection, before, after)| (collection, after, before));
            for (collection, old, new) in forward.chain(backward) {
                if collection == lookup.collection {
                    has_changed |= lookup.replace_version(old, new, meter)?;
                }
            }
        }
        self.lookups.replace(lookups);
        Ok(has_changed)
    }

    /// Like [`Self::follow_statement`], for policies without `$from` lookups. It leaves the
    /// overlay's record of a rollback to the caller's cache.
    pub(in crate::decide) fn move_to_statement(&self, overlay: &Overlay) -> bool {
        let start = overlay.statement_start();
        self.position.replace(start) != start && self.has_predicates.take()
    }
}

impl CachedLookup {
    /// Updates the result for a document that changes from `old` to `new`. Returns whether the
    /// result has changed.
    fn replace_version(
        &mut self,
        old: Option<&DocumentRecord>,
        new: Option<&DocumentRecord>,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, DecideError> {
        let (removed, added) = (self.values_of(old, meter)?, self.values_of(new, meter)?);
        if removed == added {
            return Ok(false);
        }
        meter.spend(removed.len() * self.values.len())?;
        for value in &removed {
            if let Some(at) = self.values.iter().position(|known| known == value) {
                self.values.swap_remove(at);
            }
        }
        self.values.extend(added);
        Ok(true)
    }

    /// The values that one version of a document contributes to the result.
    fn values_of(
        &self,
        document: Option<&DocumentRecord>,
        meter: &WorkMeter<'_>,
    ) -> Result<Vec<Value>, DecideError> {
        let mut values = Vec::new();
        if let Some(document) = document
            && FilterMatcher::new(&self.filter)
                .matches_view::<DecideError>(document.body.view(), meter)?
        {
            let mut members = MemberNames::default();
            members.add(&self.field);
            policy::add_values(&self.field, &parse_members(document, &members)?, &mut values);
        }
        Ok(values)
    }
}

/// Runs lookups against the state before the current statement.
pub(in crate::decide) struct StatementLookup<'a> {
    pub(in crate::decide) overlay: &'a Overlay,
    pub(in crate::decide) cache: &'a LookupCache,
    pub(in crate::decide) meter: &'a WorkMeter<'a>,
    /// Whether the policies may be checking a write. Their volatile functions then run for each
    /// row.
    pub(in crate::decide) is_for_write: bool,
}

impl MembershipLookup for StatementLookup<'_> {
    type Error = DecideError;

    fn values(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, DecideError> {
        let Self { overlay, cache, meter, .. } = *self;
        let found =
            overlay.catalog().get(&query.collection).filter(|found| !is_system(&found.name));
        let Some(found) = found else { return Ok(None) };
        if found.restore().is_some() {
            return Err(refuse_during_restore(&found.name).into());
        }
        if found.is_partitioned() {
            let detail = format!(
                "a policy's `$from` cannot name the partitioned table {:?}: write the policy in \
                 SQL",
                found.name
            );
            return Err(refusal("query_too_expensive", detail).into());
        }
        let target = TargetCollection::from(&**found);
        let filter = query.filter.clone().in_collection(found);
        let is_same = |known: &&CachedLookup| {
            known.collection == target.id && known.field == query.field && known.filter == filter
        };
        meter.spend(cache.lookups.borrow().len())?;
        if let Some(known) = cache.lookups.borrow().iter().find(is_same) {
            meter.spend(known.values.len() * CACHED_VALUE_UNITS)?;
            check_length(query, &known.values)?;
            return Ok(Some(known.values.clone()));
        }
        let ids = candidate_ids(overlay, &target, &filter, meter)?
            .ok_or_else(|| refuse_unindexed_lookup(query))?;
        let mut members = MemberNames::default();
        members.add(&query.field);
        let (mut matcher, mut values) = (FilterMatcher::new(&filter), Vec::new());
        for id in ids {
            if let Some(document) = overlay.before_statement(target.id, &id)?
                && matcher.matches_view::<DecideError>(document.body.view(), meter)?
            {
                policy::add_values(&query.field, &parse_members(&document, &members)?, &mut values);
                check_length(query, &values)?;
            }
        }
        let (collection, field) = (target.id, query.field.clone());
        cache.lookups.borrow_mut().push(CachedLookup {
            collection,
            field,
            filter,
            values: values.clone(),
        });
        Ok(Some(values))
    }

    fn is_too_large(&self, error: &DecideError) -> bool {
        matches!(error, DecideError::Refused(refused) if refused.code == "query_too_expensive")
    }

    fn prepare_predicate(
        &self,
        policies: &CollectionPolicies,
        caller: (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, DecideError> {
        self.cache.has_predicates.set(true);
        self.with_predicate_run(|run| run.prepare_predicate(policies, caller, source))
    }
}

fn check_length(query: &MembershipQuery, values: &[Value]) -> Result<(), DecideError> {
    Ok(policy::check_values(query, values.len())
        .map_err(|detail| refusal("query_too_expensive", detail))?)
}

/// Returns a superset of the IDs that match `filter`, including the command's own writes. Returns
/// `None` if the collection is too large to scan and no index serves the filter.
pub(in crate::decide) fn candidate_ids(
    overlay: &Overlay,
    target: &TargetCollection,
    filter: &Filter,
    meter: &WorkMeter<'_>,
) -> Result<Option<Vec<String>>, DecideError> {
    let found = match list_required_ids(filter) {
        Some(ids) => Some(ids),
        None => match candidates_by_index(overlay, target, filter, SCANNED_MAX, meter)? {
            Some(ids) => Some(ids.into_iter().collect()),
            None => scan_ids(overlay, target)?,
        },
    };
    let Some(mut ids) = found else { return Ok(None) };
    ids.extend(overlay.list_staged_ids(target.id).map(str::to_owned));
    ids.sort_unstable();
    ids.dedup();
    meter.spend(ids.len() * FETCH_UNITS)?;
    Ok(Some(ids))
}

/// The refusal for a lookup that needs an index. It names only the filter's fields, because there
/// can be many values.
fn refuse_unindexed_lookup(query: &MembershipQuery) -> DecideError {
    let mut fields: Vec<String> = Vec::new();
    query.filter.each_path(&mut |path| {
        let name = format!("`{path}`");
        if !fields.contains(&name) {
            fields.push(name);
        }
    });
    let detail = format!(
        "a policy looks up documents in {:?} by {}, and no index narrows the lookup to \
         {SCANNED_MAX} documents or fewer: create an index for this lookup",
        query.collection,
        fields.join(", ")
    );
    refusal("query_too_expensive", detail).into()
}

/// The IDs that `filter` requires, or `None` if it does not restrict IDs to a list.
fn list_required_ids(filter: &Filter) -> Option<Vec<String>> {
    let values = filter.conditions.iter().find_map(|condition| match condition {
        FilterCondition::Field { path, tests } if *path == FieldPath::id() => {
            tests.iter().find_map(|test| match test {
                FieldTest::Eq(value) => Some(std::slice::from_ref(value)),
                FieldTest::In(values) => Some(values.as_slice()),
                _ => None,
            })
        }
        _ => None,
    })?;
    Some(values.iter().filter_map(Value::as_str).map(str::to_owned).collect())
}

/// The IDs of all documents in a small collection, or `None` if it is too large.
pub(in crate::decide) fn scan_ids(
    overlay: &Overlay,
    target: &TargetCollection,
) -> Result<Option<Vec<String>>, DecideError> {
    let (_, snapshot) = overlay.applied_for_statement();
    let mut documents = snapshot.scan(
        DOC,
        &keys::collection_prefix(target.id),
        &keys::collection_end(target.id),
        false,
    );
    let mut ids = Vec::new();
    while let Some((key, _)) = documents.next().map_err(Error::from)? {
        if ids.len() == SCANNED_MAX {
            return Ok(None);
        }
        let id = String::from_utf8(keys::doc_id(key).to_vec());
        ids.push(id.map_err(|e| Error::malformed("an id", e))?);
    }
    ids.extend(overlay.pending_since(target.id, 0).map(|(id, _)| id.to_owned()));
    Ok(Some(ids))
}
