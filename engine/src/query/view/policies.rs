//! Row-level security for reads: resolves a collection's policies for a caller into a
//! [`DocumentAccess`], and runs their `$from` lookups in this view.
//!
//! A `$from` lookup is a policy's subquery: it lists the values of one field in the matching
//! documents of another collection.

use std::sync::Arc;

use aerodb_proto::Collection;
use parking_lot::Mutex;

use super::list::ListQuery;
use super::plan::{CountLimits, PlanStatistics, PlannedAccess, ViewStatistics};
use super::scan::gather;
use super::scan::run::{MemberReads, QueryRun};
use super::{QueryError, StateView};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::field_access::is_key_hidden;
use crate::catalog::is_system;
use crate::catalog::policy::{
    AccessPath, CollectionPolicies, DocumentAccess, MembershipLookup, PolicyResult, PolicySide,
};
use crate::document::date_time::InCollection;
use crate::document::filter::{FILTER_LIST_LEN_MAX, MembershipQuery, PredicateOutcome};
use crate::document::json::{FieldPath, Value};
use crate::document::projection::Projection;

/// What determines a caller's access to a collection.
enum AccessSource {
    /// The access does not depend on the documents.
    Fixed(DocumentAccess),
    Policies(Arc<CollectionPolicies>),
}

impl StateView {
    /// The access of `who` to the documents of `collection`. Operators have full access, scoped
    /// keys have their scope, and policies decide for all others. `now_ms` is the node's clock.
    ///
    /// `side` selects the policies for the document before or after a write. The call can block on
    /// disk I/O only if [`StateView::policies_have_lookups`] or [`StateView::policies_run_sql`] is
    /// true.
    ///
    /// # Errors
    /// If a `$from` lookup returns too many values, or the storage fails.
    pub fn access(
        &self,
        collection: &Collection,
        who: &Principal,
        operation: AccessOperation,
        side: PolicySide,
        now_ms: u64,
    ) -> Result<DocumentAccess, QueryError> {
        if self.hides_key(collection, who) {
            return Ok(DocumentAccess::Closed);
        }
        self.resolve_access(AccessPath::Direct, collection, who, (operation, side), now_ms)
    }

    /// Whether [`StateView::access`] is [`DocumentAccess::Closed`]. Unlike that call, this runs no
    /// lookup and no SQL, so it never blocks.
    ///
    /// # Errors
    /// If the table is not available to `who`.
    pub fn is_closed(
        &self,
        collection: &Collection,
        who: &Principal,
        operation: AccessOperation,
    ) -> Result<bool, QueryError> {
        if self.hides_key(collection, who) {
            return Ok(true);
        }
        Ok(match self.find_access_source(collection, who, operation)? {
            AccessSource::Fixed(access) => access.is_closed(),
            AccessSource::Policies(policies) => policies.is_closed(who, operation),
        })
    }

    fn hides_key(&self, collection: &Collection, who: &Principal) -> bool {
        // A stream holds the collection definition from when it started.
        self.catalog.by_id(collection.id).is_some_and(|current| is_key_hidden(current, who))
    }

    pub(super) fn resolve_access(
        &self,
        path: AccessPath,
        collection: &Collection,
        who: &Principal,
        (operation, side): (AccessOperation, PolicySide),
        now_ms: u64,
    ) -> Result<DocumentAccess, QueryError> {
        Ok(match self.find_access_source(collection, who, operation)? {
            AccessSource::Fixed(access) => access,
            AccessSource::Policies(policies) => {
                policies.resolve(path, who, (operation, side), now_ms, self)?.access()
            }
        })
    }

    fn find_access_source(
        &self,
        collection: &Collection,
        who: &Principal,
        operation: AccessOperation,
    ) -> Result<AccessSource, QueryError> {
        if !who.is_bound_by_policies() {
            // Operators, and scoped keys that name no collections, can access all user collections.
            // System collections contain credentials, so only owners can read them.
            let is_accessible = who.is_owner() || !is_system(&collection.name);
            let is_open = is_accessible && who.may(operation, &collection.name);
            let access = if is_open { DocumentAccess::Open } else { DocumentAccess::Closed };
            return Ok(AccessSource::Fixed(access));
        }
        crate::query::sql::check_available(&self.catalog, &collection.name, who).map_err(
            |error| QueryError::Policy(Box::new(crate::catalog::sql::to_refusal(&error))),
        )?;
        let policies = self.catalog.find_policies(collection.id, who);
        Ok(policies.map_or(AccessSource::Fixed(DocumentAccess::Closed), AccessSource::Policies))
    }

    /// Explains why the documents of `collection` are closed to `who`, if that is for their IDs.
    ///
    /// # Errors
    /// If column privileges hide the primary key.
    pub fn check_key_visible(&self, collection: &str, who: &Principal) -> Result<(), QueryError> {
        if !self.catalog.get(collection).is_some_and(|found| is_key_hidden(found, who)) {
            return Ok(());
        }
        let message = format!(
            "permission denied for table {collection}: this request needs SELECT on its primary \
             key; grant that, or select other columns of the current rows through /rest/v1"
        );
        let error =
            aerodb_sql::SqlError::new(aerodb_sql::base::sqlstate::INSUFFICIENT_PRIVILEGE, message);
        Err(QueryError::Policy(Box::new(crate::catalog::sql::to_refusal(&error))))
    }

    /// The hint of [`Self::check_privilege`], which names a missing `GRANT`. A table that
    /// `/rest/v1` does not serve has none, so that clients cannot learn that it exists.
    pub fn suggest_grant(
        &self,
        collection: &Collection,
        who: &Principal,
        operation: AccessOperation,
    ) -> Option<String> {
        let schema = &self.catalog.sql().table(collection.id)?.table.definition.schema;
        let exposed = &self.catalog.sql_definitions()?.exposed_schemas;
        let is_exposed = if schema == "public" {
            !self.sql_schema().api_settings().hides_public
        } else {
            exposed.contains(schema)
        };
        if !is_exposed || !who.is_bound_by_policies() {
            return None;
        }
        let name = &collection.name;
        crate::query::sql::check_privilege(&self.catalog, name, who, operation).err()?.hint.take()
    }

    /// Fails as [`crate::query::sql::check_privilege`] and [`Self::check_key_visible`] do.
    ///
    /// # Errors
    /// If PostgreSQL rejects the operation before it reads a row.
    pub fn check_privilege(
        &self,
        collection: &str,
        who: &Principal,
        operation: AccessOperation,
    ) -> Result<(), QueryError> {
        self.check_key_visible(collection, who)?;
        crate::query::sql::check_privilege(&self.catalog, collection, who, operation)
            .map_err(|error| QueryError::Policy(Box::new(crate::catalog::sql::to_refusal(&error))))
    }

    /// See [`crate::query::sql::affects_no_rows`].
    pub fn affects_no_rows(
        &self,
        collection: &str,
        who: &Principal,
        operation: AccessOperation,
    ) -> bool {
        crate::query::sql::affects_no_rows(&self.catalog, collection, who, operation)
    }

    /// See [`crate::query::sql::is_delete_unread`].
    pub fn is_delete_unread(&self, collection: &str, who: &Principal) -> bool {
        crate::query::sql::is_delete_unread(&self.catalog, collection, who)
    }

    /// Whether SQL has defined a policy on `storage.objects`.
    pub fn has_sql_file_policies(&self) -> bool {
        self.catalog.sql_definitions().is_some_and(|all| all.has_file_policies)
    }

    /// The policies that decide the access of `who` to `collection`. `None` denies all access.
    pub fn find_policies(
        &self,
        collection: &Collection,
        who: &Principal,
    ) -> Option<Arc<CollectionPolicies>> {
        self.catalog.find_policies(collection.id, who)
    }

    /// Whether [`StateView::access`] may run SQL for `who`.
    pub fn policies_run_sql(&self, collection: &Collection, who: &Principal) -> bool {
        self.find_policies(collection, who).is_some_and(|policies| policies.run_sql())
    }

    /// Whether `access` admits the document `id` as it is now, or as it last was if it is deleted.
    /// Former versions are shown only to callers for whom this holds.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn admits_latest(
        &self,
        access: &DocumentAccess,
        collection: &Collection,
        id: &str,
    ) -> Result<bool, QueryError> {
        if !matches!(access, DocumentAccess::Where(_)) {
            return Ok(*access == DocumentAccess::Open);
        }
        let revision = self.settled_revision(collection);
        let latest = match revision < self.revision() {
            true => self.document_at(collection.id, id.as_bytes(), revision)?,
            false => self.last_version(collection.id, id.as_bytes())?,
        };
        match latest {
            Some(latest) => access.admits(&latest.body),
            None => Ok(false),
        }
    }

    /// Whether reads of `collection` at `revision` can return versions that are no longer the
    /// latest.
    pub fn has_former_versions(&self, collection: &Collection, revision: u64) -> bool {
        revision < self.revision() && self.may_have_changed(collection, revision)
    }

    /// Whether [`StateView::access`] may read documents of other collections.
    pub fn policies_have_lookups(&self, collection: &Collection) -> bool {
        self.catalog.policies(collection.id).is_some_and(|policies| policies.have_lookups())
    }

    /// Evaluates each of `policies` separately for `document`. They can be unsaved drafts.
    ///
    /// # Errors
    /// As [`StateView::access`].
    pub fn findings(
        &self,
        policies: &CollectionPolicies,
        who: &Principal,
        operation: AccessOperation,
        side: PolicySide,
        now_ms: u64,
        document: &Value,
    ) -> Result<Vec<PolicyResult>, QueryError> {
        Ok(policies.rules(who, operation, side, now_ms, self)?.findings(document))
    }
}

impl MembershipLookup for StateView {
    type Error = QueryError;

    /// Runs a `$from` lookup: the values of a field in the matching documents of another
    /// collection. `None` if that collection does not exist.
    fn values(&self, membership: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        let Some(collection) = self.collection(&membership.collection) else { return Ok(None) };
        let field = Value::Array(vec![Value::from(membership.field.to_string())]);
        let query = &ListQuery {
            filter: Some(membership.filter.clone().in_collection(&collection)),
            select: Projection::from_value(&field).ok(),
            ..ListQuery::of(FILTER_LIST_LEN_MAX + 1)
        };
        let revision = self.settled_revision(&collection);
        let plan = self.plan_lookup(&collection, query, revision)?;
        // If the lookup returns IDs and an index covers its filter, no document needs to be read.
        let id_entries = plan.access.covering().filter(|_| membership.field == FieldPath::id());
        if let Some(PlannedAccess::Index(scan)) = id_entries.filter(|_| revision == self.revision())
        {
            // Fail early if there are too many IDs. The view caches this count, which is exact up
            // to its limit.
            let entries_max = FILTER_LIST_LEN_MAX as u64 + 1;
            let limits = CountLimits { entries_max, ranges_max: usize::MAX, allows_guess: true };
            let statistics = ViewStatistics { view: self, collection: &collection, revision };
            let count = statistics.estimate_entries(scan, limits)?.entries as usize;
            crate::catalog::policy::check_values(membership, count)
                .map_err(QueryError::TooExpensive)?;
        }
        let actual = Mutex::default();
        let run = QueryRun::new(self, &collection, query, revision, &|| false, &actual);
        let run = QueryRun { alternative: plan.alternative.as_ref(), ..run };
        let mut values = Vec::new();
        match id_entries {
            // A policy that depends on a parent row looks up only IDs, which the index entries
            // contain.
            Some(entries) => gather::visit_ids(&run, entries, &mut |id| {
                actual.lock().examined += 1;
                values.push(Value::String(String::from_utf8_lossy(id).into_owned()));
                Ok(values.len() <= FILTER_LIST_LEN_MAX)
            })?,
            None => run.visit_matches(&plan.access, None, MemberReads::Always, |_, document| {
                crate::catalog::policy::add_values(&membership.field, document, &mut values);
                Ok(values.len() <= FILTER_LIST_LEN_MAX)
            })?,
        }
        crate::query::sql::record_policy_lookup(|| {
            let table = self.sql_schema().table(collection.id).map(|it| it.table.qualified_name());
            let (rows_read, rows_returned) = (actual.lock().examined, values.len() as u64);
            let work = aerodb_sql::OperatorWork { runs: 1, rows_read, rows_returned, units: 0 };
            let index = crate::query::sql::describe_access(&plan.access).index;
            (table.unwrap_or_else(|| collection.name.clone()), index, work)
        });
        crate::catalog::policy::check_values(membership, values.len())
            .map_err(QueryError::TooExpensive)?;
        Ok(Some(values))
    }

    fn is_too_large(&self, error: &QueryError) -> bool {
        matches!(error, QueryError::TooExpensive(_))
    }

    fn prepare_predicate(
        &self,
        policies: &CollectionPolicies,
        caller: (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, QueryError> {
        self.bind_predicate(policies, caller, source)
    }
}
