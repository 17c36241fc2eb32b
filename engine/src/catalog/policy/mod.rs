//! Row-level security (RLS): which documents of a collection users and anonymous callers can read
//! and change. It does not apply to operators or scoped keys.
//!
//! Policies are stored with their collection. [`CollectionPolicies`] are the parsed policies of one
//! collection. [`EffectivePolicies`] are those that apply to one caller and one operation, with
//! their variables substituted. [`DocumentAccess`] is the resulting filter.
//!
//! Permissive policies are combined with OR and restrictive ones with AND, as in PostgreSQL. An
//! operation without a permissive policy is denied. A policy matches nothing if one of its
//! variables has no value, so `{"$not": {"team": "$auth.claims.app_metadata.team"}}` grants nothing
//! to users without a team.
//!
//! A *template* is a policy's filter as stored, before its variables are substituted. It can
//! contain *lookups* (`$from`), which list the values of a field in another collection, and
//! *predicates* (`$sql`), which are SQL conditions that `query::predicates` evaluates.

mod array_checks;
mod checks;
mod dependencies;
mod function_owners;
mod irregular_claims;
mod lookup_deferral;
mod reachable_code;
pub(crate) mod setting_uses;
mod trial;
mod variables;

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Weak};

use aerodb_proto as proto;
use aerodb_sql::RowCondition;
use parking_lot::Mutex;
use proto::PolicyOperation;

use crate::catalog::credential::{ADMIN, AccessOperation, Principal, SessionUser};
use crate::catalog::field_access::is_hidden_key_policy;
use crate::catalog::sql::SqlSchema;
use crate::document::date_time::InCollection;
use crate::document::filter::nothing;
use crate::document::filter::{
    FILTER_LIST_LEN_MAX, Filter, FilterCondition, MembershipQuery, PredicateOutcome,
    ResolvedFilter, RowPredicate, VariableScope,
};
use crate::document::json::{self, FieldPath, Value};
use crate::document::matcher::FilterMatcher;
use crate::document::query_error::QueryError;
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;
pub(crate) use array_checks::has_implied_check;
pub use array_checks::{
    inherit_array_check, list_unchecked_arrays, spell_out_check, store_derived_check,
};
pub(crate) use checks::check_document;
pub(crate) use dependencies::PredicateInputs;
pub use function_owners::FunctionOwner;
pub(crate) use function_owners::OwnerRole;
pub(crate) use setting_uses::{SettingScope, record_setting_change};
pub(crate) use trial::lookup_test_values;
pub use trial::{
    PolicyOutcome, PolicyTrial, TrialDocuments, TrialVerdict,
    principal_from_claims as assumed_caller,
};
pub(crate) use variables::{PolicyValidation, PolicyVariables, check_variable_name};

/// The role of anonymous callers.
pub const ANON: &str = "anon";
/// The role that all users have, in addition to any custom role.
pub const AUTHENTICATED: &str = "authenticated";
/// The role of the users without a custom role.
pub const AUTHENTICATED_ONLY: &str = "authenticated-only";
/// The roles that policies can name without assigning them to a user.
pub const BUILT_IN_ROLES: [&str; 3] = [ANON, AUTHENTICATED, AUTHENTICATED_ONLY];
/// The maximum number of policies on a collection.
pub const POLICIES_MAX: usize = 64;

/// The name of the restrictive policy that makes a table outside `public` reachable only from SQL.
pub const UNEXPOSED_POLICY: &str = "schema is not exposed";
/// The start of the names of the generated policies that keep an updated row readable.
pub const READABLE_POLICY: &str = "changed documents stay readable";
/// The stored filter of the generated policies that match no document.
pub(crate) const NO_DOCUMENTS: &[u8] = br#"{"id":{"$in":[]}}"#;

/// The system collections on which an operator can set policies, which their services evaluate.
pub const SYSTEM_COLLECTIONS: [&str; 2] = ["_objects", "_messages"];

/// Whether `name` is [`READABLE_POLICY`], alone or with a number.
fn is_readable_policy(name: &str) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    name.strip_prefix(READABLE_POLICY)
        .is_some_and(|rest| rest.is_empty() || rest.strip_prefix(' ').is_some_and(is_number))
}

/// Caches the compiled predicates of one collection, keyed by their SQL. Each entry is valid only
/// for the `SqlSchema` that it was compiled against.
type ConditionCache = Mutex<BTreeMap<String, (Weak<SqlSchema>, Arc<RowCondition>)>>;

/// The policies of a collection.
#[derive(Clone, Debug, Default)]
pub struct CollectionPolicies {
    all: Vec<Arc<ParsedPolicy>>,
    /// The collection's fields that are compared as timestamps.
    pub(crate) date_time_fields: Vec<String>,
    /// The columns of a SQL table, whose types decide how strings compare.
    sql_columns: Arc<[proto::SqlColumn]>,
    /// The ID of the collection, whose columns predicates can name.
    pub(crate) collection: Option<u32>,
    pub(crate) conditions: Arc<ConditionCache>,
}

impl InCollection for CollectionPolicies {
    fn in_collection(self, collection: &proto::Collection) -> Self {
        let sql_columns = crate::document::order::list_sql_columns(collection).into();
        let mut policies = self.comparing_date_times(collection.date_time_fields());
        for policy in policies.all.iter_mut().filter(|it| it.definition.rejects_arrays) {
            Arc::make_mut(policy).derive_check(Some(collection));
        }
        Self {
            sql_columns,
            collection: Some(collection.id),
            conditions: Arc::default(),
            ..policies
        }
    }

    fn comparing_date_times(self, fields: &[String]) -> Self {
        Self { date_time_fields: fields.to_vec(), ..self }
    }
}

#[derive(Clone, Debug)]
struct ParsedPolicy {
    definition: proto::Policy,
    using: Value,
    /// `None` means the same as `using`.
    check: Option<Value>,
    /// The paths at which a derived `check` rejects arrays.
    rejected_arrays: Vec<String>,
    /// The collections that its `$from` lookups read, including nested lookups.
    lookup_collections: Vec<String>,
    has_predicates: bool,
    /// Whether a predicate reads a table, for each [`PolicySide`]. Computed at its first use.
    reads_tables: [std::sync::OnceLock<bool>; 2],
}

/// The version of a document that a policy is evaluated on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicySide {
    /// The existing document, which `using` applies to.
    Before,
    /// The document being written, which `check` applies to.
    After,
}

/// Whether [`UNEXPOSED_POLICY`] is enforced. It hides a table from API requests, but must not hide
/// it from SQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum AccessPath {
    /// The policy is enforced. Used for API requests, and for SQL on an exposed `public` table.
    Direct,
    /// The policy is skipped. Used for SQL on a table outside `public`, or if `public` is hidden.
    Internal,
    /// [`READABLE_POLICY`] is skipped too. Used for an `UPDATE` that reads no column.
    BlindUpdate,
}

impl AccessPath {
    /// Returns the path for SQL that accesses `table`.
    pub(crate) fn of(table: &crate::catalog::sql::MappedTable) -> Self {
        if table.is_internal { Self::Internal } else { Self::Direct }
    }
}

/// Access of a caller to the documents of a collection.
#[derive(Clone, Debug, PartialEq)]
pub enum DocumentAccess {
    /// No policy allows the operation for the caller's role.
    Closed,
    /// The operation is allowed on matching documents.
    Where(Filter),
    /// The operation is allowed on all documents.
    Open,
}

impl DocumentAccess {
    /// Whether the operation is allowed on the stored document `body`.
    ///
    /// # Errors
    /// When the document is damaged, or a predicate fails.
    pub fn admits(&self, body: &[u8]) -> Result<bool, QueryError> {
        self.admits_body(BodyView::Json(body))
    }

    /// Like [`Self::admits`], for a body of either format.
    ///
    /// # Errors
    /// As [`Self::admits`].
    #[inline]
    pub fn admits_body(&self, body: BodyView<'_>) -> Result<bool, QueryError> {
        match self {
            Self::Closed => Ok(false),
            Self::Open => Ok(true),
            Self::Where(filter) => {
                let is_match = FilterMatcher::new(filter).matches_body(body)?;
                filter.find_failure().map_or(Ok(is_match), Err)
            }
        }
    }

    /// Returns the error that a SQL predicate raised while documents were tested, if any.
    pub fn find_failure(&self) -> Option<QueryError> {
        self.with_predicates()?.find_failure()
    }

    /// Whether testing a document runs SQL, which must not happen on a request's thread.
    pub fn runs_sql(&self) -> bool {
        self.with_predicates().is_some()
    }

    /// Returns the filter if it contains SQL predicates.
    pub(crate) fn with_predicates(&self) -> Option<&Filter> {
        match self {
            Self::Where(filter) if filter.has_predicates() => Some(filter),
            _ => None,
        }
    }

    /// Removes the predicates. The result can admit more documents than `self`, so it may be used
    /// to find candidates but never to authorize access.
    pub(crate) fn widen(self) -> Self {
        match self {
            Self::Where(filter) => Self::Where(filter.widen()),
            other => other,
        }
    }

    /// Access to the documents that both allow.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Closed, _) | (_, Self::Closed) => Self::Closed,
            (Self::Open, other) | (other, Self::Open) => other,
            (Self::Where(filter), Self::Where(other)) => {
                Self::Where(Filter { conditions: [filter.conditions, other.conditions].concat() })
            }
        }
    }

    /// Replaces a denied operation with an allowed one that matches no document.
    #[must_use]
    pub fn or_match_nothing(self) -> Self {
        if self.is_closed() { Self::Where(nothing()) } else { self }
    }

    /// Whether no policy allows the operation.
    pub fn is_closed(&self) -> bool {
        matches!(self, Self::Closed)
    }
}

/// The policies that apply to a caller and an operation.
#[derive(Clone, Debug)]
pub struct EffectivePolicies<'p> {
    permissive: Vec<EffectivePolicy<'p>>,
    restrictive: Vec<EffectivePolicy<'p>>,
}

#[derive(Clone, Debug)]
struct EffectivePolicy<'p> {
    policy: &'p str,
    filter: Result<Filter, PolicyFailure>,
}

/// Why a policy matches no document at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyFailure {
    /// This variable has no value for the caller.
    Variable(String),
    /// Substituting the variables gives an invalid filter, for this reason.
    Unusable(String),
    /// A SQL predicate that it requires is not true for the caller.
    Predicate,
}

impl fmt::Display for PolicyFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Variable(name) => write!(f, "the variable `{name}` has no value for this caller"),
            Self::Unusable(reason) => {
                write!(f, "the filter is invalid with this caller's values: {reason}")
            }
            Self::Predicate => f.write_str("its `$sql` predicate is not true for this caller"),
        }
    }
}

/// Result of one policy for a document.
#[derive(Clone, Debug, PartialEq)]
pub struct PolicyResult {
    /// The policy's name.
    pub policy: String,
    /// Whether the policy is restrictive, and so must pass regardless of the others.
    pub restrictive: bool,
    /// Whether the document passes it.
    pub holds: bool,
    /// The first condition that fails, as a filter with the caller's values.
    pub clause: Option<Filter>,
    /// Why it matches no document at all.
    pub unmet: Option<PolicyFailure>,
    /// The condition of the SQL policy that it was translated from, if a policy test has added it.
    pub sql: Option<String>,
}

/// Runs a `$from` lookup, which returns the values of a field in all matching documents. More than
/// [`crate::document::filter::FILTER_LIST_LEN_MAX`] values are an error.
pub(crate) trait MembershipLookup {
    /// The error of a failed lookup.
    type Error;

    /// Returns `None` if the collection does not exist, which makes the policy match nothing. With
    /// an empty list, `$nin` would match everything.
    fn values(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, Self::Error>;

    /// Whether `error` says that a lookup has too many values or documents.
    fn is_too_large(&self, _error: &Self::Error) -> bool {
        false
    }

    /// Prepares the SQL predicate `source` for a caller and a timestamp, evaluating it now if it
    /// does not depend on the document. The default implementation matches nothing.
    fn prepare_predicate(
        &self,
        _policies: &CollectionPolicies,
        _caller: (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, Self::Error> {
        Ok(PredicateOutcome::PerRow(RowPredicate::unbound(source)))
    }
}

impl CollectionPolicies {
    /// Parses the policies of a collection.
    ///
    /// # Errors
    /// When one of them is damaged.
    pub fn of(policies: &[proto::Policy]) -> Result<Self, Error> {
        Self::default().parse_reusing(policies)
    }

    /// Parses the new `policies` of the collection. Unchanged ones are reused, because one command
    /// can change many policies one at a time.
    pub(crate) fn parse_reusing(&self, policies: &[proto::Policy]) -> Result<Self, Error> {
        let parse = |bytes: &[u8]| {
            json::parse(bytes, &json::STORED).map_err(|e| Error::malformed("a policy", e))
        };
        let policy = |definition: &proto::Policy| {
            if let Some(known) = self.all.iter().find(|known| known.definition == *definition) {
                return Ok(known.clone());
            }
            let using = parse(&definition.using)?;
            let check =
                (!definition.check.is_empty()).then(|| parse(&definition.check)).transpose()?;
            let lookup_collections =
                memberships(definition)?.into_iter().map(|one| one.collection).collect();
            let (has_predicates, definition) = (has_predicates(definition)?, definition.clone());
            let mut parsed = ParsedPolicy {
                using,
                check,
                rejected_arrays: Vec::new(),
                lookup_collections,
                has_predicates,
                reads_tables: Default::default(),
                definition,
            };
            if parsed.definition.rejects_arrays {
                parsed.derive_check(None);
            }
            Ok(Arc::new(parsed))
        };
        let all = policies.iter().map(policy).collect::<Result<_, Error>>()?;
        Ok(Self { all, ..Self::default() })
    }

    /// A path at which `document` has an array that a policy for this write rejects.
    pub(crate) fn find_rejected_array(
        &self,
        principal: &Principal,
        operation: AccessOperation,
        document: &Value,
    ) -> Option<&str> {
        let has_array = |path: &&str| {
            FieldPath::parse(path)
                .is_ok_and(|path| path.any(document, &mut |value| value.as_array().is_some()))
        };
        let applicable = self.all.iter().filter(|policy| policy.applies_to(operation, principal));
        applicable.flat_map(|policy| &policy.rejected_arrays).map(String::as_str).find(has_array)
    }

    /// Whether any policy can read other documents, which may need disk I/O.
    pub fn have_lookups(&self) -> bool {
        self.all.iter().any(|policy| policy.has_predicates || !policy.lookup_collections.is_empty())
    }

    /// Whether any policy has a SQL predicate.
    pub fn run_sql(&self) -> bool {
        self.all.iter().any(|policy| policy.has_predicates)
    }

    /// Whether [`Self::rules`] gives [`DocumentAccess::Closed`]. That depends only on which
    /// policies apply, so none is evaluated.
    pub(crate) fn is_closed(&self, principal: &Principal, operation: AccessOperation) -> bool {
        !self.has_permissive_policy(principal, operation)
            || self.all.iter().any(|it| it.hides_schema() && it.applies_to(operation, principal))
    }

    /// Whether a permissive policy applies to `principal` and `operation`.
    pub(crate) fn has_permissive_policy(
        &self,
        principal: &Principal,
        operation: AccessOperation,
    ) -> bool {
        self.all.iter().any(|it| !it.definition.restrictive && it.applies_to(operation, principal))
    }

    /// Whether `policy` cannot affect the result, so that its predicates need not run. That is the
    /// case for a restrictive policy if no permissive policy applies, and for a permissive policy
    /// if another one matches every document.
    ///
    /// PostgreSQL skips such policies too, but still reports infinite recursion in a permissive
    /// policy's subquery. A permissive policy that reads a table is therefore kept.
    fn is_redundant(
        &self,
        policy: &ParsedPolicy,
        principal: &Principal,
        operation: AccessOperation,
        side: PolicySide,
    ) -> bool {
        let allows_all_documents = |other: &Arc<ParsedPolicy>| {
            !other.definition.restrictive
                && other.applies_to(operation, principal)
                && other.template(side).as_object().is_some_and(<[_]>::is_empty)
        };
        let reads_table =
            |source: &str| !aerodb_sql::CodeFacts::of_expression(source).reads.is_empty();
        if policy.definition.restrictive {
            return !self.has_permissive_policy(principal, operation);
        }
        // A policy whose predicates are all on its other side can be the one that matches.
        let predicates = list_predicates(policy.template(side));
        !predicates.is_empty()
            && self.all.iter().any(allows_all_documents)
            && !*policy.reads_tables[side as usize]
                .get_or_init(|| predicates.into_iter().any(reads_table))
    }

    /// The predicates that decide what `principal` can read.
    pub(crate) fn list_read_predicates(&self, principal: &Principal) -> Vec<&str> {
        // As in PostgreSQL, restrictive policies apply only together with a permissive one.
        if !self.has_permissive_policy(principal, AccessOperation::Select) {
            return Vec::new();
        }
        let reading =
            self.all.iter().filter(|policy| policy.applies_to(AccessOperation::Select, principal));
        reading.flat_map(|policy| list_predicates(&policy.using)).collect()
    }

    /// Selects the policies that apply to `principal` and `operation`, and substitutes their
    /// variables and lookups. `now_ms` is the value of `$now`.
    pub(crate) fn rules<L: MembershipLookup>(
        &self,
        principal: &Principal,
        operation: AccessOperation,
        side: PolicySide,
        now_ms: u64,
        lookup: &L,
    ) -> Result<EffectivePolicies<'_>, L::Error> {
        self.resolve(AccessPath::Direct, principal, (operation, side), now_ms, lookup)
    }

    /// As [`Self::rules`], for a collection that is reached by `path`.
    pub(crate) fn resolve<L: MembershipLookup>(
        &self,
        path: AccessPath,
        principal: &Principal,
        (operation, side): (AccessOperation, PolicySide),
        now_ms: u64,
        lookup: &L,
    ) -> Result<EffectivePolicies<'_>, L::Error> {
        let scope = PolicyScope {
            variables: PolicyVariables::of(principal, now_ms),
            lookup,
            failure: RefCell::default(),
        };
        let mut rules = EffectivePolicies { permissive: Vec::new(), restrictive: Vec::new() };
        let applicable = self.all.iter().filter(|policy| policy.applies_to(operation, principal));
        // Deny access to an unexposed table by returning no permissive policy.
        if path == AccessPath::Direct && applicable.clone().any(|policy| policy.hides_schema()) {
            return Ok(rules);
        }
        for policy in applicable.filter(|policy| !policy.hides_schema()) {
            // It restricts fields and routes instead of rows.
            if is_hidden_key_policy(&policy.definition) && !self.sql_columns.is_empty() {
                continue;
            }
            if path == AccessPath::BlindUpdate
                && policy.definition.restrictive
                && is_readable_policy(&policy.definition.name)
            {
                continue;
            }
            let template = policy.template(side);
            if policy.has_predicates && self.is_redundant(policy, principal, operation, side) {
                continue;
            }
            let mut parsed = Filter::parse_in(template, &scope);
            // On a SQL table, a lookup that is too large to expand into a list is deferred: it is
            // rewritten as a predicate that runs for each row.
            let is_deferred = !self.sql_columns.is_empty()
                && scope.failure.borrow_mut().take_if(|it| lookup.is_too_large(it)).is_some();
            if is_deferred {
                parsed = Filter::parse_in(&lookup_deferral::defer_lookups(template), &scope);
            }
            let filter = match parsed {
                Ok(ResolvedFilter::Filter(filter)) => {
                    let filter = filter.with_column_types(&self.sql_columns);
                    Ok(filter.comparing_date_times(&self.date_time_fields))
                }
                Ok(ResolvedFilter::Unset { variable, .. }) => {
                    Err(PolicyFailure::Variable(variable))
                }
                Err(error) => Err(PolicyFailure::Unusable(error.to_string())),
            };
            if let Some(failure) = scope.failure.take() {
                return Err(failure);
            }
            let filter = match filter {
                Ok(filter) if policy.has_predicates || is_deferred => filter
                    .resolve_predicates(&mut |it| {
                        lookup.prepare_predicate(self, (principal, now_ms), it.source)
                    })?
                    .ok_or(PolicyFailure::Predicate),
                other => other,
            };
            let rules = if policy.definition.restrictive {
                &mut rules.restrictive
            } else {
                &mut rules.permissive
            };
            rules.push(EffectivePolicy { policy: &policy.definition.name, filter });
        }
        Ok(rules)
    }
}

impl ParsedPolicy {
    /// Sets `check` to `using` without the arrays that `collection` does not declare.
    fn derive_check(&mut self, collection: Option<&proto::Collection>) {
        let mut rejected = Vec::new();
        self.check = Some(array_checks::reject_arrays(&self.using, collection, &mut rejected));
        self.rejected_arrays = rejected;
    }

    /// Whether this is the generated [`UNEXPOSED_POLICY`], whose filter matches no document.
    fn hides_schema(&self) -> bool {
        let definition = &self.definition;
        definition.restrictive
            && definition.name == UNEXPOSED_POLICY
            && definition.using[..] == *NO_DOCUMENTS
    }

    fn template(&self, side: PolicySide) -> &Value {
        match side {
            PolicySide::Before => &self.using,
            PolicySide::After => self.check.as_ref().unwrap_or(&self.using),
        }
    }

    fn applies_to(&self, operation: AccessOperation, principal: &Principal) -> bool {
        let definition = &self.definition;
        let is_for_operation = match PolicyOperation::try_from(definition.operation) {
            Ok(PolicyOperation::All) => true,
            Ok(PolicyOperation::Select) => operation == AccessOperation::Select,
            Ok(PolicyOperation::Insert) => operation == AccessOperation::Insert,
            Ok(PolicyOperation::Update) => operation == AccessOperation::Update,
            Ok(PolicyOperation::Delete) => operation == AccessOperation::Delete,
            // An unknown operation comes from a newer version. Fail closed: the policy allows
            // nothing and restricts everything.
            Ok(PolicyOperation::Unknown) | Err(_) => definition.restrictive,
        };
        !definition.disabled
            && is_for_operation
            && definition.roles.iter().any(|role| has_role(principal, role))
    }
}

/// Whether a policy for `role` applies to `principal`.
pub(crate) fn has_role(principal: &Principal, role: &str) -> bool {
    match principal {
        Principal::Anonymous => role == ANON,
        Principal::User(user) if user.is_assumed_anon() => role == ANON,
        Principal::User(user) if role == AUTHENTICATED_ONLY => find_custom_role(user).is_none(),
        Principal::User(user) => role == AUTHENTICATED || role == user.role,
        Principal::Scoped(_) | Principal::Login(_) | Principal::Service => false,
    }
}

/// The user's application-defined role, if any. `admin` is not one: policies apply to an admin only
/// until MFA is passed, and treat such an admin as an ordinary user.
pub(crate) fn find_custom_role(user: &SessionUser) -> Option<&str> {
    Some(user.role.as_str()).filter(|role| !["", AUTHENTICATED, ADMIN].contains(role))
}

impl EffectivePolicies<'_> {
    /// The resulting access. Its conditions are flattened, so that indexes can serve them.
    pub fn access(&self) -> DocumentAccess {
        if self.permissive.is_empty() {
            return DocumentAccess::Closed;
        }
        let mut conditions = Vec::new();
        let permissive_filters: Vec<&Filter> =
            self.permissive.iter().filter_map(|rule| rule.filter.as_ref().ok()).collect();
        match &permissive_filters[..] {
            [] => return DocumentAccess::Where(nothing()),
            _ if permissive_filters.iter().any(|filter| filter.conditions.is_empty()) => {}
            [only] => conditions.extend(only.conditions.iter().cloned()),
            several => conditions.push(FilterCondition::Or(
                several.iter().map(|filter| (*filter).clone()).collect(),
            )),
        }
        for rule in &self.restrictive {
            match &rule.filter {
                Ok(filter) => conditions.extend(filter.conditions.iter().cloned()),
                Err(_) => return DocumentAccess::Where(nothing()),
            }
        }
        if conditions.is_empty() {
            DocumentAccess::Open
        } else {
            DocumentAccess::Where(Filter { conditions })
        }
    }

    /// The number of policies.
    pub(crate) fn count(&self) -> usize {
        self.permissive.len() + self.restrictive.len()
    }

    /// The result of each policy for `document`.
    pub fn findings(&self, document: &Value) -> Vec<PolicyResult> {
        let finding = |rule: &EffectivePolicy<'_>, restrictive| {
            let failing = |filter: &Filter| {
                let clause =
                    filter.conditions.iter().find(|condition| !condition.matches(document));
                clause.map(|clause| Filter { conditions: vec![clause.clone()] })
            };
            let (clause, unmet) = match &rule.filter {
                Ok(filter) => (failing(filter), None),
                Err(unmet) => (None, Some(unmet.clone())),
            };
            let holds = clause.is_none() && unmet.is_none();
            PolicyResult {
                policy: rule.policy.to_owned(),
                restrictive,
                holds,
                clause,
                unmet,
                sql: None,
            }
        };
        let permissive = self.permissive.iter().map(|rule| finding(rule, false));
        permissive.chain(self.restrictive.iter().map(|rule| finding(rule, true))).collect()
    }
}

/// Whether a policy has a SQL predicate.
///
/// # Errors
/// When it is damaged.
pub fn has_predicates(policy: &proto::Policy) -> Result<bool, Error> {
    for template in [&policy.using, &policy.check].into_iter().filter(|it| !it.is_empty()) {
        let template =
            json::parse(template, &json::STORED).map_err(|e| Error::malformed("a policy", e))?;
        if !list_predicates(&template).is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The sources of the predicates in a policy's filter.
pub(crate) fn list_predicates(template: &Value) -> Vec<&str> {
    let mut sources = Vec::new();
    for (key, operand) in template.as_object().into_iter().flatten() {
        match (key.as_str(), operand) {
            ("$sql", Value::String(source)) => sources.push(source.as_str()),
            ("$and" | "$or", Value::Array(all)) => {
                sources.extend(all.iter().flat_map(list_predicates));
            }
            _ => {}
        }
    }
    sources
}

/// The `$from` lookups of a policy, innermost first.
///
/// # Errors
/// When it is damaged.
pub(crate) fn memberships(policy: &proto::Policy) -> Result<Vec<MembershipQuery>, Error> {
    let checked = PolicyValidation::default();
    for template in
        [&policy.using, &policy.check].into_iter().filter(|template| !template.is_empty())
    {
        let template =
            json::parse(template, &json::STORED).map_err(|e| Error::malformed("a policy", e))?;
        // A policy from a newer version may not parse here. It then matches nothing.
        let _ = Filter::parse_in(&template, &checked);
    }
    Ok(checked.memberships.into_inner())
}

/// Adds the values of `field` in `document`, flattening arrays.
pub(crate) fn add_values(field: &FieldPath, document: &Value, values: &mut Vec<Value>) {
    field.any(document, &mut |value| {
        match value {
            Value::Array(items) => values.extend(items.iter().cloned()),
            single => values.push(single.clone()),
        }
        false
    });
}

/// Rejects more values than a filter can list. Truncating them would change the policy's meaning.
pub(crate) fn check_values(query: &MembershipQuery, count: usize) -> Result<(), String> {
    if count <= FILTER_LIST_LEN_MAX {
        return Ok(());
    }
    Err(format!(
        "a policy's lookup of `{}` in {:?} returns more than {FILTER_LIST_LEN_MAX} values for this \
         caller: narrow the lookup's filter",
        query.field, query.collection
    ))
}

/// Resolves a caller's variables and `$from` lookups.
pub(crate) struct PolicyScope<'a, L: MembershipLookup> {
    pub(crate) variables: PolicyVariables<'a>,
    pub(crate) lookup: &'a L,
    /// The first lookup error. It is kept here because `VariableScope` can only return strings.
    pub(crate) failure: RefCell<Option<L::Error>>,
}

impl<L: MembershipLookup> VariableScope for PolicyScope<'_, L> {
    fn value(&self, name: &str) -> Result<Option<Value>, String> {
        self.variables.value(name)
    }

    fn members(&self, query: &MembershipQuery) -> Result<Option<Vec<Value>>, String> {
        // The filter already matches nothing because a variable is unset, so skip the lookup.
        if query.is_idle {
            return Ok(None);
        }
        match self.lookup.values(query) {
            Ok(values) => Ok(values),
            Err(error) => {
                self.failure.borrow_mut().get_or_insert(error);
                Ok(None)
            }
        }
    }
}
