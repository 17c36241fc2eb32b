//! Evaluates the SQL predicates of row-level security policies during a write. They read the state
//! before the current statement, except in volatile functions, and their work counts against the
//! command's budget.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use aerodb_sql::SqlLimits;
use bytes::Bytes;

use super::error::DecideError;
use super::overlay::Overlay;
use super::policy_lookups::StatementLookup;
use super::refusal;
use super::sql::source::OverlaySource;
use super::stored::parse_members;
use crate::base::vault_key::VaultKey;
use crate::catalog::Catalog;
use crate::catalog::policy::MembershipLookup;
use crate::document::filter::MembershipQuery;
use crate::document::index::{CompiledIndex, EntryRole};
use crate::document::json::Value;
use crate::document::query_error::QueryError;
use crate::query::index_usage::IndexUsage;
use crate::query::predicates::{CurrentState, PredicateRun};
use crate::query::sql::ScanSource;
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::keys;

/// Converts between two units of work: one step of the SQL interpreter takes as long as this many
/// steps of the command's `WorkMeter`.
const WORK_STEPS_PER_SQL_STEP: u64 = 12;
/// Steps that it costs to find the earlier version of a document that the command has written.
const STAGED_STEPS: usize = 50;

/// The documents as they were before the current statement.
struct StatementState<'a> {
    lookup: &'a StatementLookup<'a>,
    applied: OnceCell<(u64, Arc<dyn KvSnapshot>)>,
}

impl StatementLookup<'_> {
    /// Calls `work` with a predicate evaluator over the state before the statement, and charges its
    /// SQL steps to the command.
    pub(super) fn with_predicate_run<T>(
        &self,
        work: impl FnOnce(&PredicateRun<'_>) -> Result<T, QueryError>,
    ) -> Result<T, DecideError> {
        let state = StatementState { lookup: self, applied: OnceCell::new() };
        let steps_left = self.meter.remaining() / WORK_STEPS_PER_SQL_STEP;
        let steps_max = SqlLimits::WRITING.steps_max.min(steps_left);
        let scans = OverlaySource { overlay: self.overlay, applied: &state.applied };
        let is_written =
            |collection: u32| self.overlay.list_staged_ids(collection).next().is_some();
        let mut run =
            PredicateRun::new(&state, &state, SqlLimits { steps_max, ..SqlLimits::WRITING });
        // As in PostgreSQL, volatile functions also see the current statement's own writes.
        if self.is_for_write && self.overlay.catalog().has_postgres_rules() {
            run.current = Some(CurrentState { scans: &scans, is_written: &is_written });
        }
        let result = match work(&run) {
            Ok(value) => Ok(value),
            Err(QueryError::Storage(error)) => return Err(error.into()),
            Err(QueryError::Policy(refused)) => Err(*refused),
            Err(other) => Err(refusal("query_too_expensive", other.to_string())),
        };
        let steps = run.spent().saturating_mul(WORK_STEPS_PER_SQL_STEP);
        self.meter.spend(usize::try_from(steps).unwrap_or(usize::MAX))?;
        result.map_err(DecideError::Refused)
    }
}

impl StatementState<'_> {
    fn overlay(&self) -> &Overlay {
        self.lookup.overlay
    }
}

impl MembershipLookup for StatementState<'_> {
    type Error = QueryError;

    fn values(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        self.lookup.values(query).map_err(|error| match error {
            DecideError::Refused(refused) => QueryError::Policy(Box::new(refused)),
            DecideError::Failed(error) => error.into(),
        })
    }

    fn is_too_large(&self, error: &QueryError) -> bool {
        matches!(error, QueryError::Policy(refused) if refused.code == "query_too_expensive")
    }
}

impl ScanSource for StatementState<'_> {
    fn request_settings(&self) -> Option<&BTreeMap<String, String>> {
        self.overlay().sql.request_settings.as_ref()
    }

    fn vault_key(&self) -> Option<&VaultKey> {
        self.overlay().use_vault_key()
    }

    fn index_usage(&self) -> &IndexUsage {
        self.overlay().index_usage()
    }

    fn catalog(&self) -> &Catalog {
        self.overlay().catalog()
    }

    fn applied(&self) -> (u64, Arc<dyn KvSnapshot>) {
        self.applied.get_or_init(|| self.overlay().applied()).clone()
    }

    fn read_document(&self, collection: u32, id: &str) -> Result<Option<Bytes>, Error> {
        Ok(self.overlay().before_statement(collection, id)?.map(|document| document.body))
    }

    fn list_changed_roles(
        &self,
        collection: u32,
        index: &Arc<CompiledIndex>,
    ) -> Result<Vec<EntryRole>, Error> {
        self.overlay().list_changed_roles(collection, index)
    }

    fn is_changed(&self, collection: u32, id: &str) -> bool {
        self.overlay().is_changed(collection, id)
    }

    /// Lists the keys of unapplied documents in `from..to`, as of the start of the statement. The
    /// overlay only has the keys of the latest versions, so the keys of each document that this
    /// command has written are removed and recomputed from its earlier version.
    fn list_changed_keys(
        &self,
        collection: u32,
        index: Option<u32>,
        from: &[u8],
        to: &[u8],
        reverse: bool,
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, Error> {
        let (overlay, meter) = (self.overlay(), self.lookup.meter);
        let find = |id: u32| {
            let mut indexes = overlay.catalog().indexes(collection).iter();
            indexes.find(|index| index.definition.id == id).ok_or_else(|| {
                Error::Inconsistent(format!("index {id} is missing from collection {collection}"))
            })
        };
        let index = index.map(find).transpose()?;
        let list =
            |limit| overlay.list_changed_keys((collection, index), (from, to), reverse, limit);
        if !overlay.may_have_staged(collection) {
            return list(limit);
        }
        // An empty result is safe here: the meter stays exceeded, so the command will be refused.
        if meter.spend(overlay.staged_count()).is_err() {
            return Ok(Vec::new());
        }
        let mut found = list(usize::MAX)?;
        let mut steps = found.len() * STAGED_STEPS;
        found.retain(|key| {
            let id = match index {
                Some(index) => {
                    let entry = keys::index_parts(key);
                    index.values_length(entry).and_then(|length| entry.get(length..))
                }
                None => Some(keys::doc_id(key)),
            };
            let id = id.and_then(|id| std::str::from_utf8(id).ok());
            id.is_some_and(|id| !overlay.is_staged(collection, id))
        });
        for id in overlay.list_staged_ids(collection) {
            if meter.spend(std::mem::take(&mut steps) + STAGED_STEPS).is_err() {
                return Ok(Vec::new());
            }
            let Some(document) = overlay.before_statement(collection, id)? else { continue };
            let Some(index) = index else {
                found.push(keys::doc(collection, id.as_bytes()));
                continue;
            };
            steps = document.body.len();
            let entries =
                index.entries(&parse_members(&document, &index.members)?).unwrap_or_default();
            found.extend(entries.into_keys().map(|values| {
                keys::index_entry(collection, index.definition.id, &values, id.as_bytes())
            }));
        }
        found.retain(|key| (from..to).contains(&&key[..]));
        found.sort_unstable();
        if reverse {
            found.reverse();
        }
        found.truncate(limit);
        Ok(found)
    }
}
