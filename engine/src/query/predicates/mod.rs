//! Evaluates the SQL predicates of row-level security policies, for reads and for writes.
//!
//! A predicate is a SQL expression in a policy. It is evaluated in two stages:
//! - `prepare_predicate` runs once per caller and database state. It folds the parts that do not
//!   read the row, such as `auth.uid()`, into constants.
//! - `test` evaluates the rest for one row, and caches the result by the field values that it read.
//!
//! As in PostgreSQL, a `VOLATILE` function in a write policy can see the rows that its statement
//! has already written. The cache is bypassed once the command writes to a collection that such a
//! function has read.
//!
//! A part that sends a notice or a notification is neither folded nor cached.

mod deferred_lookups;
mod host;
mod session;

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    ErrorKind, RowCondition, ScanCondition, SessionZone, SqlCaller, SqlError, SqlLimits, SqlResult,
    SqlSession, TableField,
};
use parking_lot::Mutex;

use self::deferred_lookups::DeferredLookup;
use self::host::{LookupAccess, LookupHost};
pub(crate) use self::session::{PolicyMessages, PolicySession, read_zone};
use crate::base::work::WorkMeter;
use crate::catalog::credential::Principal;
use crate::catalog::policy::{CollectionPolicies, MembershipLookup};
use crate::catalog::sql::{MappedTable, SqlSchema, TableKind};
use crate::document::body;
use crate::document::filter::{
    CallerIdentity, FieldTest, Filter, FilterCondition, MembershipQuery, PredicateOutcome,
    RowPredicate, RowTest, nothing,
};
use crate::document::json::{FieldPath, MemberNames, Value};
use crate::document::query_error::QueryError;
use crate::document::sql_values::has_verbatim_form;
use crate::query::sql::{self, ScanSource};
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;

/// The maximum depth of policies that are evaluated inside the lookups of other policies.
const POLICY_DEPTH_MAX: usize = 32;
/// The maximum number of results that a prepared predicate caches, and the maximum size of a cache
/// key.
const RESULTS_MAX: usize = 4_096;
const RESULT_KEY_BYTES_MAX: usize = 256;
/// The bytes of a document's fields that are copied in one SQL work unit.
const COPIED_BYTES_PER_UNIT: usize = 8;
/// The fields that the computed columns of `storage.objects` are derived from.
const OBJECT_FIELDS: [&str; 9] = [
    "owner",
    "name",
    "etag",
    "size",
    "content_type",
    "cache_control",
    "created_ms",
    "_created_at",
    "_updated_at",
];

/// The caller and the time for which a predicate is evaluated.
pub(crate) struct PredicateCaller {
    pub(crate) who: Principal,
    pub(crate) now_ms: u64,
    /// The role and JWT claims that SQL sees.
    pub(crate) described: SqlCaller,
    pub(crate) zone: SessionZone,
}

impl CallerIdentity for PredicateCaller {
    fn describe(&self) -> String {
        format!("{:?}{}", self.described, self.zone.to_key().unwrap_or_default())
    }
}

impl RowPredicate {
    /// Returns the caller that this predicate was prepared for, if any.
    pub(crate) fn find_caller(&self) -> Option<Arc<PredicateCaller>> {
        let caller: Arc<dyn Any + Send + Sync> = self.caller.clone()?;
        caller.downcast().ok()
    }
}

/// The ID of a table, the custom role whose function reads it, and the key of the time zone.
type LookupKey = (u32, Option<String>, Option<String>);

/// The context that all evaluations of one predicate share.
struct PredicateScope {
    caller: Arc<PredicateCaller>,
    schema: Arc<SqlSchema>,
    /// Caches the caller's access to each table that the predicate has read.
    lookups: Mutex<BTreeMap<LookupKey, Arc<LookupAccess>>>,
    /// The IDs of the collections that volatile functions have read. `None` if those functions
    /// cannot see the statement's writes.
    volatile_reads: Option<Mutex<BTreeSet<u32>>>,
}

/// A predicate whose caller-only parts have been replaced by their values.
struct PreparedPredicate {
    scope: PredicateScope,
    table: Arc<MappedTable>,
    condition: RowCondition,
    /// The top-level fields that it reads.
    paths: Vec<FieldPath>,
    implied_conditions: Vec<FilterCondition>,
    /// Cached results, by the JSON of those fields.
    results: Mutex<BTreeMap<Vec<u8>, bool>>,
}

impl RowTest for PreparedPredicate {
    fn paths(&self) -> &[FieldPath] {
        &self.paths
    }

    fn implied_conditions(&self) -> &[FilterCondition] {
        &self.implied_conditions
    }
}

/// The documents including the writes of the running statement.
#[derive(Clone, Copy)]
pub(crate) struct CurrentState<'a> {
    pub(crate) scans: &'a dyn ScanSource,
    /// Whether the command has written to the collection with this ID.
    pub(crate) is_written: &'a dyn Fn(u32) -> bool,
}

/// Evaluates predicates against one database state, within a work budget.
pub(crate) struct PredicateRun<'a> {
    scans: &'a dyn ScanSource,
    /// The state that volatile functions read instead of `scans`.
    pub(crate) current: Option<CurrentState<'a>>,
    members: &'a dyn MembershipLookup<Error = QueryError>,
    limits: SqlLimits,
    spent: Cell<u64>,
    session: PolicySession,
    messages: RefCell<PolicyMessages>,
    /// The number of enclosing runs.
    depth: usize,
}

/// What one interpreter session has returned and sent.
struct PolicyEvaluation<T> {
    result: Result<T, QueryError>,
    messages: PolicyMessages,
}

/// Converts an error in a policy into the error of the whole read or write.
fn fail_policy(error: &SqlError) -> QueryError {
    QueryError::Policy(Box::new(sql::to_refusal(error)))
}

impl CollectionPolicies {
    fn find_table<'s>(&self, schema: &'s SqlSchema) -> Option<&'s Arc<MappedTable>> {
        schema.table(self.collection?)
    }

    /// Binds the SQL expression `source` to this collection's table. The result is cached until the
    /// schema changes.
    fn bind_predicate(
        &self,
        schema: &Arc<SqlSchema>,
        source: &str,
    ) -> SqlResult<Arc<RowCondition>> {
        if let Some((known, condition)) = self.conditions.lock().get(source)
            && known.as_ptr() == Arc::as_ptr(schema)
        {
            return Ok(condition.clone());
        }
        let table = self.find_table(schema);
        table.map(|table| table.check_readable()).transpose()?;
        let table = table.map(|table| &*table.table);
        let condition = Arc::new(RowCondition::bind(schema.catalog(), table, source)?);
        let cached = (Arc::downgrade(schema), condition.clone());
        self.conditions.lock().insert(source.to_owned(), cached);
        Ok(condition)
    }
}

impl<'a> PredicateRun<'a> {
    pub(crate) fn new(
        scans: &'a dyn ScanSource,
        members: &'a dyn MembershipLookup<Error = QueryError>,
        limits: SqlLimits,
        session: PolicySession,
    ) -> Self {
        Self {
            scans,
            current: None,
            members,
            limits,
            spent: Cell::new(0),
            session,
            messages: RefCell::default(),
            depth: 0,
        }
    }

    /// Removes the messages of the evaluations so far.
    pub(crate) fn take_messages(&self) -> PolicyMessages {
        self.messages.take()
    }

    /// Returns the SQL work units spent so far, including those of failed evaluations.
    pub(crate) fn spent(&self) -> u64 {
        self.spent.get()
    }

    /// Adds `units` to the total, without checking the budget.
    fn charge(&self, units: u64) {
        self.spent.set(self.spent.get().saturating_add(units));
    }

    /// Adds `units` to the total, and fails if that exceeds the budget.
    fn spend(&self, units: u64) -> Result<(), QueryError> {
        self.charge(units);
        if self.spent() <= self.limits.steps_max {
            return Ok(());
        }
        let message = "the lookups of a policy exceed steps_max: select fewer rows";
        Err(fail_policy(
            &SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).with_kind(ErrorKind::Limit),
        ))
    }

    /// Creates a nested run, for the policies of a table that the current predicate reads.
    fn descend(&self, steps_max: u64, zone: SessionZone) -> Result<Self, QueryError> {
        if self.depth == POLICY_DEPTH_MAX {
            let message = format!(
                "stack depth limit exceeded: policies read tables with policies more than \
                 {POLICY_DEPTH_MAX} levels deep"
            );
            return Err(fail_policy(&add_definer_hint(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                message,
            ))));
        }
        let limits = SqlLimits { steps_max, ..self.limits };
        let session = PolicySession { zone: Some(zone), ..self.session };
        Ok(Self { depth: self.depth + 1, ..Self::new(self.scans, self.members, limits, session) })
    }

    /// Calls `run` with a read-only interpreter session, and adds the session's work units to the
    /// total.
    fn with_session<T>(
        &self,
        scope: &PredicateScope,
        run: impl FnOnce(&mut SqlSession<'_>) -> SqlResult<T>,
    ) -> PolicyEvaluation<T> {
        let steps_max = self.limits.steps_max.saturating_sub(self.spent());
        // Allow one row, so that a write fails as read-only (`25006`) instead of exceeding a limit.
        let limits = SqlLimits { steps_max, written_rows_max: 1, ..self.limits };
        let mut host = LookupHost::new(self, scope);
        let mut session = SqlSession::new(scope.schema.catalog(), &mut host, limits);
        session.set_zone(scope.caller.zone.clone());
        let result = run(&mut session);
        self.charge(session.meter().units().min(steps_max.saturating_add(1)));
        drop(session);
        host.finish(result)
    }

    /// Keeps the messages of `evaluation`, and returns its result.
    fn accept<T>(&self, evaluation: PolicyEvaluation<T>) -> Result<T, QueryError> {
        let kept = self.messages.borrow_mut().append(evaluation.messages);
        evaluation.result.and_then(|value| kept.map(|()| value))
    }

    /// Folds the condition of a table. Messages must be sent only for the rows that reach them, so
    /// an attempt that sends any is discarded.
    fn fold_for_rows(
        &self,
        scope: &PredicateScope,
        bound: &RowCondition,
    ) -> Result<RowCondition, QueryError> {
        let fold = |keeps_calls: bool| {
            self.with_session(scope, |session| session.fold_condition(bound, keeps_calls))
        };
        let mut keeps_calls = scope.volatile_reads.is_some();
        let mut attempt = fold(keeps_calls);
        if !keeps_calls && attempt.result.is_ok() && !attempt.messages.is_empty() {
            // The remaining notices come from subqueries, which run once in PostgreSQL too.
            keeps_calls = true;
            attempt = fold(keeps_calls);
        }
        if attempt.messages.notifications.is_empty() {
            self.accept(attempt)
        } else {
            attempt.result.map(|_| bound.clone())
        }
    }

    /// Turns the equalities of a folded `condition`, such as that of a column with a claim, into
    /// filter conditions.
    fn list_implied_conditions(
        &self,
        table: &MappedTable,
        condition: &RowCondition,
        source: &str,
    ) -> Vec<FilterCondition> {
        let catalog = self.scans.catalog();
        let Some(collection) = catalog.by_id(table.id()) else { return Vec::new() };
        let equalities = condition.list_equalities();
        if equalities.is_empty() || table.kind != TableKind::Collection {
            return Vec::new();
        }
        // Streams keep a filter across revisions, so its values must depend only on the caller.
        let inputs = catalog.sql().catalog().find_condition_inputs(source);
        if inputs.reads_time || !inputs.tables.is_empty() {
            return Vec::new();
        }
        if equalities.iter().any(|(_, value)| value.is_null()) {
            return nothing().conditions;
        }
        let tests: Vec<_> =
            equalities.iter().map(|(field, it)| ScanCondition::equal(field, it.clone())).collect();
        let mut conditions = sql::narrow_conditions(table, collection, &tests).conditions;
        // A policy's filter is also shown as JSON, in which hints have no form.
        conditions.retain_mut(|condition| {
            let FilterCondition::Field { tests, .. } = condition else { return false };
            tests.retain(|test| !matches!(test, FieldTest::Hint(_)));
            !tests.is_empty()
        });
        conditions
    }

    /// Whether the command writes to a collection that a volatile function has read.
    fn has_unstable_reads(&self, scope: &PredicateScope) -> bool {
        let tracked_reads = self.current.zip(scope.volatile_reads.as_ref());
        tracked_reads
            .is_some_and(|(current, reads)| reads.lock().iter().copied().any(current.is_written))
    }

    /// Whether `predicate` holds for `document`, which has at least the fields that it reads.
    pub(crate) fn test(
        &self,
        predicate: &dyn RowTest,
        document: &Value,
    ) -> Result<bool, QueryError> {
        let predicate: &dyn Any = predicate;
        if let Some(prepared) = predicate.downcast_ref::<PreparedPredicate>() {
            return self.test_row(prepared, document);
        }
        predicate.downcast_ref::<DeferredLookup>().map_or(Ok(false), |it| it.test(self, document))
    }

    fn test_row(
        &self,
        predicate: &PreparedPredicate,
        document: &Value,
    ) -> Result<bool, QueryError> {
        let names = predicate.paths.iter().filter_map(|path| path.segments().first());
        let fields = names.filter_map(|it| {
            Some((it.name().to_owned(), document.get_verbatim(it.name())?.clone()))
        });
        // The JSON of the fields that the predicate reads is both its input and its cache key.
        let key = Value::Object(fields.collect()).to_bytes();
        self.charge((1 + key.len() / COPIED_BYTES_PER_UNIT) as u64);
        if !self.has_unstable_reads(&predicate.scope)
            && let Some(holds) = predicate.results.lock().get(&key)
        {
            return Ok(*holds);
        }
        let evaluation = self.with_session(&predicate.scope, |session| {
            let row = session
                .meter()
                .convert(0, |charge| predicate.table.read_row_within(&key, charge))?;
            session.test_condition(&predicate.condition, row.values)
        });
        let is_silent = evaluation.messages.is_empty();
        let holds = self.accept(evaluation)?;
        let mut results = predicate.results.lock();
        if is_silent
            && key.len() <= RESULT_KEY_BYTES_MAX
            && results.len() < RESULTS_MAX
            && !self.has_unstable_reads(&predicate.scope)
        {
            results.insert(key, holds);
        }
        Ok(holds)
    }

    /// Whether a stored document matches `filter`, whose SQL predicates must have been prepared
    /// against this run's state. The work of its non-SQL conditions counts against `meter`.
    pub(crate) fn admits(
        &self,
        filter: &Filter,
        body: BodyView<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, QueryError> {
        let mut members = MemberNames::default();
        filter.each_path(&mut |path| members.add(path));
        let document =
            body::read_view(body, &members).map_err(|e| Error::malformed("a document", e))?;
        meter.spend(body.measure_read())?;
        filter.matches_with(&document, meter, &|predicate| match &predicate.prepared {
            Some(prepared) => self.test(&**prepared, &document),
            None => Ok(false),
        })
    }

    /// Detects recursive policies by a depth-first search of the tables that `condition` reads. As
    /// in PostgreSQL, a cycle is an error even if no row would reach it. `active` has the tables on
    /// the current path, and `checked` those known to be free of cycles.
    fn check_recursion(
        &self,
        scope: &PredicateScope,
        condition: &RowCondition,
        active: &mut Vec<u32>,
        checked: &mut BTreeSet<u32>,
    ) -> Result<(), QueryError> {
        for &id in condition.tables() {
            let found = self
                .scans
                .catalog()
                .find_policies(id, &scope.caller.who)
                .zip(scope.schema.table(id));
            let Some((policies, table)) = found.filter(|_| !checked.contains(&id)) else {
                continue;
            };
            let sources = policies.list_read_predicates(&scope.caller.who).into_iter();
            let bound = sources.filter_map(|it| policies.bind_predicate(&scope.schema, it).ok());
            for inner in bound.filter(|inner| !inner.tables().is_empty()) {
                if active.contains(&id) {
                    let name = &table.table.definition.name;
                    let message =
                        format!("infinite recursion detected in policy for relation \"{name}\"");
                    return Err(fail_policy(&add_definer_hint(SqlError::new(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        message,
                    ))));
                }
                self.charge(inner.tables().len() as u64);
                active.push(id);
                self.check_recursion(scope, &inner, active, checked)?;
                active.pop();
            }
            checked.insert(id);
        }
        Ok(())
    }
}

impl MembershipLookup for PredicateRun<'_> {
    type Error = QueryError;

    fn values(&self, membership: &MembershipQuery) -> Result<Option<Vec<Value>>, QueryError> {
        self.members.values(membership)
    }

    fn is_too_large(&self, error: &QueryError) -> bool {
        self.members.is_too_large(error)
    }

    fn prepare_predicate(
        &self,
        policies: &CollectionPolicies,
        (who, now_ms): (&Principal, u64),
        source: Arc<str>,
    ) -> Result<PredicateOutcome, QueryError> {
        let described = sql::describe_caller(who);
        let zone = self.session.choose_zone(self.scans.catalog().sql().catalog()).clone();
        let caller = Arc::new(PredicateCaller { who: who.clone(), now_ms, described, zone });
        let for_each_row = |prepared: Arc<dyn RowTest>| {
            let caller: Arc<dyn CallerIdentity> = caller.clone();
            let (source, caller, prepared) = (source.clone(), Some(caller), Some(prepared));
            PredicateOutcome::PerRow(RowPredicate { source, caller, prepared, evaluator: None })
        };
        if let Some(lookup) = DeferredLookup::parse(policies, &source, &caller)? {
            return Ok(for_each_row(Arc::new(lookup)));
        }
        let schema = self.scans.catalog().sql().clone();
        let bound = policies.bind_predicate(&schema, &source).map_err(|mut error| {
            error.message = format!("in a row-level security policy: {}", error.message);
            error.position = None;
            fail_policy(&error)
        })?;
        let table = policies.find_table(&schema).cloned();
        // If functions can see the statement's writes, do not fold their calls into constants: each
        // written row can change the result.
        let keeps_function_calls = self.current.is_some() && table.is_some();
        let (lookups, volatile_reads) =
            (Mutex::default(), keeps_function_calls.then(Mutex::default));
        let scope = PredicateScope { caller: caller.clone(), schema, lookups, volatile_reads };
        let mut active = Vec::from_iter(policies.collection);
        self.check_recursion(&scope, &bound, &mut active, &mut BTreeSet::new())?;
        let condition = if table.is_some() {
            self.fold_for_rows(&scope, &bound)?
        } else {
            self.accept(
                self.with_session(&scope, |it| it.fold_condition(&bound, keeps_function_calls)),
            )?
        };
        let Some(table) = table.filter(|_| condition.as_constant().is_none()) else {
            return Ok(PredicateOutcome::Constant(condition.as_constant() == Some(true)));
        };
        let paths = list_paths(&table, &condition).map_err(|error| fail_policy(&error))?;
        let results = Mutex::default();
        let implied_conditions = self.list_implied_conditions(&table, &condition, &source);
        let prepared =
            PreparedPredicate { scope, table, condition, paths, implied_conditions, results };
        Ok(for_each_row(Arc::new(prepared)))
    }
}

fn add_definer_hint(mut error: SqlError) -> SqlError {
    error.hint = Some("Read the table in a security definer function.".to_owned());
    error
}

/// The fields of a document that `condition` needs.
fn list_paths(table: &MappedTable, condition: &RowCondition) -> SqlResult<Vec<FieldPath>> {
    let parse = |name: &str| FieldPath::parse(name).ok().filter(|path| path.segments().len() == 1);
    let mut paths = BTreeMap::new();
    for field in condition.list_fields() {
        let name = table.field_name(&field);
        // A computed column of `storage.objects` has no field name, so read all of its possible
        // inputs.
        let names = if name.is_empty() { &OBJECT_FIELDS[..] } else { std::slice::from_ref(&name) };
        for name in names {
            match (parse(name), &field) {
                (Some(path), TableField::Column(at))
                    if has_verbatim_form(&table.table.definition.columns[*at].column_type) =>
                {
                    paths.insert((*name).to_owned(), path.into_verbatim());
                }
                (Some(path), _) => drop(paths.insert((*name).to_owned(), path)),
                // No document has a field with this name.
                (None, TableField::Undeclared(_)) => {}
                (None, TableField::Column(_)) => {
                    let message = format!("a policy cannot read the field {name:?}: rename it");
                    return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                        .with_kind(ErrorKind::Unsupported));
                }
            }
        }
    }
    Ok(paths.into_values().collect())
}
