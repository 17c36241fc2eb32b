//! Enforces row-level security in decide: what a user or an anonymous caller can do to each
//! document, as of the command's position in the order of all writes.
//!
//! An operation that no policy allows is rejected with 403, or 401 for anonymous callers. A
//! document that the caller cannot read gives 404, before any precondition is checked. A change
//! that is not allowed on a visible document gives 403. References are checked and cascaded without
//! policies, so their refusals name only documents that the caller has named.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;

use aerodb_proto as proto;
use proto::Refusal;

use super::file_names::FileNameLookups;
use super::policy_lookups::{LookupCache, StatementLookup};
use crate::base::work::WorkMeter;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::field_access::is_key_hidden;
use crate::catalog::is_system;
use crate::catalog::policy::{
    self, AccessPath, DocumentAccess, PolicyOutcome, PolicySide, check_document,
};
use crate::decide::base::error::{DecideError, document_not_found};
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::filter::Filter;
use crate::document::json;
use crate::document::matcher::FilterMatcher;
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
use crate::storage::state::record::{DocumentRecord, HistoryRecord};
use crate::storage::state::{DOC, HISTORY, keys};

/// Work units that it costs to resolve one policy for a caller.
const POLICY_UNITS: usize = 10_000;

/// The cache key of resolved access.
#[derive(PartialEq, Eq, Hash)]
struct AccessKey {
    collection: u32,
    path: AccessPath,
    operation: AccessOperation,
    /// Whether the policies' `check` clause applies instead of `using`.
    is_check: bool,
    zone: Option<String>,
}

/// Evaluates and caches the policies of one caller for the duration of a command.
pub(in crate::decide) struct PolicyGuard<'w> {
    principal: Cow<'w, Principal>,
    now_ms: u64,
    /// Set if a built-in service, such as storage, writes on the caller's behalf. Only the policies
    /// of these collections then apply. Otherwise those of all user collections do.
    policy_collections: Option<Vec<String>>,
    /// The command's work budget.
    pub(in crate::decide) meter: &'w WorkMeter<'w>,
    /// Cached policies, with the caller's claims and the results of lookups substituted.
    resolved: RefCell<HashMap<AccessKey, Rc<DocumentAccess>>>,
    /// Whether written documents must also pass the caller's read policies.
    pub(in crate::decide) is_read_back: Cell<bool>,
    /// The results of the policies' lookups in other documents, on which `resolved` depends.
    lookups: LookupCache,
    /// The IDs of the documents that the request addresses. Errors may reveal only these.
    named: RefCell<HashSet<String>>,
    /// Set once the caller's own operations are staged. Later refusals can be about other
    /// documents.
    is_checking_references: Cell<bool>,
    /// Cached lookups for the files that the caller names.
    pub(in crate::decide) file_names: FileNameLookups,
    /// While this scope lives, it detects if a policy reads a SQL setting that the command changes.
    _settings: Option<policy::SettingScope>,
}

impl<'w> PolicyGuard<'w> {
    /// For a service's write, `policy_collections` lists the collections whose policies apply.
    pub(in crate::decide) fn new(
        principal: &'w Principal,
        now_ms: u64,
        policy_collections: Option<Vec<String>>,
        meter: &'w WorkMeter<'w>,
    ) -> Self {
        Self {
            principal: Cow::Borrowed(principal),
            now_ms,
            policy_collections,
            meter,
            resolved: RefCell::default(),
            is_read_back: Cell::new(false),
            lookups: LookupCache::default(),
            named: RefCell::default(),
            is_checking_references: Cell::new(false),
            file_names: FileNameLookups::default(),
            _settings: Some(policy::SettingScope::begin()),
        }
    }

    /// The guard of a running function that a custom role owns. Call [`Self::forget_access`] after
    /// a rollback to a savepoint, which only the caller's guard notices by itself.
    pub(in crate::decide) fn of_function_owner(
        owner: Principal,
        now_ms: u64,
        meter: &'w WorkMeter<'w>,
    ) -> Self {
        let mut guard = Self::new(&Principal::Anonymous, now_ms, None, meter).in_outer_scope();
        guard.principal = Cow::Owned(owner);
        guard
    }

    /// Discards the resolved policies, because rows that they have read may have changed.
    pub(in crate::decide) fn forget_access(&self) {
        self.resolved.borrow_mut().clear();
    }

    /// Ends this guard's own tracking of SQL settings. They are then tracked in the enclosing
    /// scope, which all guards of one script share.
    pub(in crate::decide) fn in_outer_scope(self) -> Self {
        Self { _settings: None, ..self }
    }

    /// Marks the end of the caller's own operations, and the start of cascades and reference
    /// checks.
    pub(in crate::decide) fn begin_reference_checks(&self) {
        self.is_checking_references.set(true);
    }

    fn applies_to(&self, target: &TargetCollection) -> bool {
        match &self.policy_collections {
            Some(policy_collections) => policy_collections.contains(&target.name),
            None => !is_system(&target.name),
        }
    }

    /// The caller.
    pub(in crate::decide) fn principal(&self) -> &Principal {
        &self.principal
    }

    /// Updates the cached lookups to reflect all writes before the current statement. Clears
    /// `resolved` if a result may have changed.
    fn follow_statement(&self, overlay: &Overlay) -> Result<(), DecideError> {
        if self.lookups.follow_snapshot(overlay) {
            self.forget_access();
        }
        let has_changed = if self.principal.function_owner().is_some() {
            Ok(self.lookups.move_to_statement(overlay))
        } else {
            self.lookups.follow_statement(overlay, self.meter)
        };
        if !matches!(has_changed, Ok(false)) {
            self.forget_access();
        }
        has_changed.map(drop)
    }

    /// Returns the documents on which the policies allow `operation`: all (`Open`), none (`Closed`)
    /// or those that match a filter. `side` selects the version before or after the write.
    pub(in crate::decide) fn access(
        &self,
        overlay: &Overlay,
        target: &TargetCollection,
        operation: AccessOperation,
        side: PolicySide,
    ) -> Result<Rc<DocumentAccess>, DecideError> {
        // The outcomes and refusals of document writes contain IDs.
        if overlay.catalog().by_id(target.id).is_some_and(|it| is_key_hidden(it, self.principal()))
        {
            return Ok(Rc::new(DocumentAccess::Closed));
        }
        self.resolve_access(overlay, (target, AccessPath::Direct), operation, side)
    }

    /// As [`Self::access`], for a collection that is reached by `path`.
    pub(in crate::decide) fn resolve_access(
        &self,
        overlay: &Overlay,
        (target, path): (&TargetCollection, AccessPath),
        operation: AccessOperation,
        side: PolicySide,
    ) -> Result<Rc<DocumentAccess>, DecideError> {
        self.follow_statement(overlay)?;
        let key = AccessKey {
            collection: target.id,
            path,
            operation,
            is_check: side == PolicySide::After,
            zone: overlay.sql.policy_session.to_zone_key(),
        };
        if let Some(resolved) = self.resolved.borrow().get(&key) {
            return Ok(resolved.clone());
        }
        crate::query::sql::check_available(overlay.catalog(), &target.name, self.principal())
            .map_err(|error| crate::catalog::sql::to_refusal(&error))?;
        let Some(policies) = overlay.catalog().find_policies(target.id, self.principal()) else {
            return Ok(Rc::new(DocumentAccess::Closed));
        };
        let is_for_write = operation != AccessOperation::Select;
        let lookup =
            StatementLookup { overlay, cache: &self.lookups, meter: self.meter, is_for_write };
        let rules =
            policies.resolve(path, self.principal(), (operation, side), self.now_ms, &lookup)?;
        self.meter.spend(rules.count() * POLICY_UNITS)?;
        let mut access = rules.access();
        // Let a denied insert proceed and fail on its row instead, because PostgreSQL runs defaults
        // and BEFORE triggers before it rejects the row.
        if operation == AccessOperation::Insert
            && crate::query::sql::affects_no_rows(
                overlay.catalog(),
                &target.name,
                self.principal(),
                operation,
            )
        {
            access = access.or_match_nothing();
        }
        let access = Rc::new(access);
        self.resolved.borrow_mut().insert(key, access.clone());
        Ok(access)
    }

    /// The verdict of the policies on one version of a document.
    pub(in crate::decide) fn check(
        &self,
        overlay: &Overlay,
        target: &TargetCollection,
        (operation, side): (AccessOperation, PolicySide),
        body: BodyView<'_>,
    ) -> Result<PolicyOutcome, DecideError> {
        check_document(operation, side, |checked| {
            let access = self.access(overlay, target, checked, side)?;
            self.test_access(overlay, &access, body)
        })
    }

    /// Whether `access`, which was resolved for the current statement, admits a document.
    pub(in crate::decide) fn test_access(
        &self,
        overlay: &Overlay,
        access: &DocumentAccess,
        body: BodyView<'_>,
    ) -> Result<bool, DecideError> {
        match access {
            DocumentAccess::Closed => Ok(false),
            DocumentAccess::Open => Ok(true),
            DocumentAccess::Where(filter) if filter.has_predicates() => {
                let lookup = StatementLookup {
                    overlay,
                    cache: &self.lookups,
                    meter: self.meter,
                    is_for_write: true,
                };
                lookup.with_predicate_run(|run| run.admits(filter, body, self.meter))
            }
            DocumentAccess::Where(filter) => {
                FilterMatcher::new(filter).matches_view(body, self.meter)
            }
        }
    }

    fn refuse_operation(
        &self,
        target: &TargetCollection,
        operation: AccessOperation,
    ) -> DecideError {
        let detail = format!(
            "no row-level security policy on {:?} allows this caller to {} documents",
            target.name,
            operation.name()
        );
        let code = match &*self.principal {
            Principal::Anonymous => "unauthorized",
            Principal::User(user) if user.is_assumed_anon() => "unauthorized",
            _ => "forbidden",
        };
        DecideError::Refused(refusal(code, detail))
    }

    /// Redacts a refusal from a cascade or reference check, so that it mentions only documents
    /// whose IDs were in the request.
    pub(in crate::decide) fn hide_other_documents(&self, error: DecideError) -> DecideError {
        // A service can also write to user collections on behalf of its caller.
        let writes_user_collections = self
            .policy_collections
            .as_ref()
            .is_none_or(|collections| collections.iter().any(|name| !is_system(name)));
        if !self.is_checking_references.get() || !writes_user_collections {
            return error;
        }
        let DecideError::Refused(found) = error else { return error };
        // The SQL host has already left out what the caller may not know.
        if found.sql.is_some() {
            return DecideError::Refused(found);
        }
        let is_named_by_caller =
            found.document_id.is_empty() || self.named.borrow().contains(&found.document_id);
        // A reference violation without `violations` is a restricted delete. Its message identifies
        // a referring document, which the caller may not be allowed to see.
        let names_others = found.code == "reference_violation" && found.violations.is_empty();
        if is_named_by_caller && !names_others {
            return DecideError::Refused(found);
        }
        let detail =
            "cannot delete the documents because other documents still reference them".to_owned();
        let document_id = if is_named_by_caller { found.document_id } else { String::new() };
        DecideError::Refused(Refusal {
            code: found.code,
            detail,
            document_id,
            index: found.index,
            ..Refusal::default()
        })
    }
}

impl OverlayWriter<'_> {
    /// The caller's policies, if they apply to `target`.
    pub(in crate::decide) fn guard(&self, target: &TargetCollection) -> Option<&PolicyGuard<'_>> {
        self.guard.filter(|guard| guard.applies_to(target))
    }

    /// Begins a statement of a transaction: from here on, policy lookups see the earlier ones.
    pub(in crate::decide) fn begin_statement(&mut self) -> Result<(), DecideError> {
        let Some(guard) = self.guard else { return Ok(()) };
        self.overlay.begin_statement();
        guard.follow_statement(self.overlay)
    }

    /// Whether the caller may read the document.
    pub(in crate::decide) fn is_visible(
        &self,
        target: &TargetCollection,
        document: &DocumentRecord,
    ) -> Result<bool, DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(true) };
        let read = (AccessOperation::Select, PolicySide::Before);
        Ok(guard.check(self.overlay, target, read, document.body.view())? == PolicyOutcome::Allowed)
    }

    /// Rejects an operation that no policy allows for the caller.
    pub(in crate::decide) fn check_operation_allowed(
        &self,
        target: &TargetCollection,
        operation: AccessOperation,
    ) -> Result<(), DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(()) };
        if guard.access(self.overlay, target, operation, PolicySide::Before)?.is_closed() {
            Err(guard.refuse_operation(target, operation))
        } else {
            Ok(())
        }
    }

    /// Refuses an update or a deletion of a document that the caller may not change, or not see.
    pub(in crate::decide) fn check_before(
        &self,
        target: &TargetCollection,
        id: &str,
        existing: Option<&DocumentRecord>,
        operation: AccessOperation,
    ) -> Result<(), DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(()) };
        guard.named.borrow_mut().insert(id.to_owned());
        self.check_operation_allowed(target, operation)?;
        // Skip the preconditions, so that hidden and missing documents are indistinguishable.
        let Some(existing) = existing else {
            return Err(document_not_found(&target.name, id).into());
        };
        match guard.check(
            self.overlay,
            target,
            (operation, PolicySide::Before),
            existing.body.view(),
        )? {
            PolicyOutcome::Allowed => return Ok(()),
            PolicyOutcome::Hidden => return Err(document_not_found(&target.name, id).into()),
            PolicyOutcome::Refused | PolicyOutcome::Closed => {}
        }
        let detail = format!(
            "row-level security policies on {:?} do not allow this caller to {} document {id:?}",
            target.name,
            operation.name()
        );
        Err(DecideError::from(refusal("forbidden", detail)).with_document_id(id))
    }

    /// Rejects an upsert of a document that the caller cannot change. Creating a missing document
    /// requires the insert permission, so a caller who can only update gets 404.
    pub(in crate::decide) fn check_before_upsert(
        &self,
        target: &TargetCollection,
        id: &str,
        existing: Option<&DocumentRecord>,
    ) -> Result<(), DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(()) };
        if existing.is_some() {
            return self.check_before(target, id, existing, AccessOperation::Update);
        }
        guard.named.borrow_mut().insert(id.to_owned());
        let is_open = |operation| {
            Ok::<_, DecideError>(
                !guard.access(self.overlay, target, operation, PolicySide::Before)?.is_closed(),
            )
        };
        match (is_open(AccessOperation::Insert)?, is_open(AccessOperation::Update)?) {
            (true, _) => Ok(()),
            (false, true) => Err(document_not_found(&target.name, id).into()),
            (false, false) => Err(guard.refuse_operation(target, AccessOperation::Insert)),
        }
    }

    /// Rejects a new version of a document that the caller's policies do not allow.
    pub(in crate::decide) fn check_after(
        &self,
        target: &TargetCollection,
        id: &str,
        body: &[u8],
        operation: AccessOperation,
    ) -> Result<(), DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(()) };
        guard.named.borrow_mut().insert(id.to_owned());
        if let Some(state) = &self.overlay.detached
            && let Some(checked) = &state.checked_document
        {
            checked.get_or_init(|| body.to_vec());
        }
        if guard.access(self.overlay, target, operation, PolicySide::After)?.is_closed() {
            return Err(guard.refuse_operation(target, operation));
        }
        let mut outcome = guard.check(
            self.overlay,
            target,
            (operation, PolicySide::After),
            BodyView::Json(body),
        )?;
        if outcome == PolicyOutcome::Allowed && guard.is_read_back.get() {
            let read = (AccessOperation::Select, PolicySide::Before);
            outcome = guard.check(self.overlay, target, read, BodyView::Json(body))?;
        }
        if outcome == PolicyOutcome::Allowed {
            return guard.check_file_names(self.overlay, target, id, BodyView::Json(body));
        }
        let what = if operation == AccessOperation::Insert { "insert" } else { "update" };
        let mut detail = format!(
            "{what} of document {id:?} violates a row-level security policy on {:?}",
            target.name
        );
        if let Some(policies) = self.overlay.catalog().find_policies(target.id, guard.principal())
            && let Ok(document) = json::parse(body, &json::STORED)
            && let Some(path) =
                policies.find_rejected_array(guard.principal(), operation, &document)
        {
            detail += &format!(
                ": {path:?} is an array. To allow that, declare it as an array in the \
                 collection's schema, or give the policy a `check` of its own (with `\"using\":{{}}` \
                 in an insert policy)"
            );
        }
        Err(DecideError::from(refusal("forbidden", detail)).with_document_id(id))
    }

    /// Restricts `filter` to documents that the caller can read and apply `operation` to. SQL
    /// predicates are left to [`Self::keep_permitted`].
    pub(in crate::decide) fn with_policies(
        &self,
        target: &TargetCollection,
        filter: Filter,
        operation: AccessOperation,
    ) -> Result<Filter, DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(filter) };
        self.check_operation_allowed(target, operation)?;
        let mut conditions = Vec::new();
        for operation in [AccessOperation::Select, operation] {
            match &*guard.access(self.overlay, target, operation, PolicySide::Before)? {
                DocumentAccess::Closed => {
                    conditions.extend(crate::document::filter::nothing().conditions)
                }
                DocumentAccess::Where(filter) => {
                    conditions.extend(filter.clone().widen().conditions);
                }
                DocumentAccess::Open => {}
            }
        }
        conditions.extend(filter.conditions);
        Ok(Filter { conditions })
    }

    /// Keeps the `ids` on which the policies allow `operation`. This check enforces them: the node
    /// that prepared the bulk write may have used older policies, and uses none for a single ID,
    /// so its candidates can be hidden from the caller.
    pub(in crate::decide) fn keep_permitted(
        &self,
        target: &TargetCollection,
        ids: BTreeSet<String>,
        operation: AccessOperation,
    ) -> Result<BTreeSet<String>, DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(ids) };
        let (checked, mut kept) = ((operation, PolicySide::Before), BTreeSet::new());
        for id in ids {
            if let Some(document) = self.overlay.document(target.id, &id)?
                && guard.check(self.overlay, target, checked, document.body.view())?
                    == PolicyOutcome::Allowed
            {
                guard.named.borrow_mut().insert(id.clone());
                kept.insert(id);
            }
        }
        Ok(kept)
    }

    /// Whether a document that [`Self::keep_permitted`] has kept is still permitted. The earlier
    /// rows of the statement can change the result of a volatile function.
    pub(in crate::decide) fn is_still_permitted(
        &self,
        target: &TargetCollection,
        document: &DocumentRecord,
        operation: AccessOperation,
    ) -> Result<bool, DecideError> {
        let Some(guard) = self.guard(target) else { return Ok(true) };
        let access = guard.access(self.overlay, target, operation, PolicySide::Before)?;
        Ok(!access.runs_sql() || guard.test_access(self.overlay, &access, document.body.view())?)
    }

    /// Whether the caller could read the document as it was at `revision`, or when it was deleted
    /// since. Only then may the caller learn that it has changed.
    pub(in crate::decide) fn was_visible(
        &self,
        target: &TargetCollection,
        id: &str,
        revision: u64,
    ) -> Result<bool, DecideError> {
        if self.guard(target).is_none() {
            return Ok(true);
        }
        if let Some(now) = self.overlay.base(target.id, id)?
            && self.is_visible(target, &now)?
        {
            return Ok(true);
        }
        // The current version is missing or hidden. Find the version at `revision`: the applied one
        // if it is old enough, and otherwise one from the history.
        let snapshot = self.overlay.snapshot();
        let applied =
            snapshot.get(DOC, &keys::doc(target.id, id.as_bytes())).map_err(Error::from)?;
        let applied = applied
            .map(|bytes| DocumentRecord::decode(&*snapshot, target.id, id.as_bytes(), bytes));
        let applied = applied.transpose().map_err(Error::from)?;
        let applied = applied.filter(|applied| applied.revision <= revision);
        if let Some(applied) = self.overlay.catalog().upgrade_record(target.id, applied)? {
            return self.is_visible(target, &applied);
        }
        let (from, end) = (
            keys::history(target.id, id.as_bytes(), revision),
            keys::history_end(target.id, id.as_bytes()),
        );
        let mut scan = snapshot.scan(HISTORY, &from, &end, false);
        let former = scan
            .next()
            .map_err(Error::from)?
            .map(|(_, value)| {
                HistoryRecord::decode(&*snapshot, target.id, id.as_bytes(), value.to_vec())
            })
            .transpose();
        let former = former.map_err(Error::from)?.map(|former| former.document);
        match self.overlay.catalog().upgrade_record(target.id, former)? {
            Some(former) => self.is_visible(target, &former),
            None => Ok(false),
        }
    }
}

/// For a service's write, the collections whose policies apply to its caller.
pub(in crate::decide) fn policy_collections(command: &proto::Command) -> Option<Vec<String>> {
    match &command.op {
        Some(proto::command::Op::System(write)) => Some(write.under_policies.clone()),
        _ => None,
    }
}
