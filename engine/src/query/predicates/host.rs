//! The interpreter's host for the SQL predicates of policies. It serves their *lookups*: reads of
//! tables by subqueries and functions. Outside `SECURITY DEFINER` functions, each such table's own
//! policies apply. The host never writes.

use std::cell::{OnceCell, RefCell};
use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CatalogHost, ErrorKind, FieldUse, QueryProfile, RoleHost, ScanHost, ScanPage, ScanRequest,
    ScanSearch, SessionHost, SessionZone, SqlCaller, SqlError, SqlHost, SqlMeter, SqlResult,
    SqlTable, StatisticsHost, SystemCatalog, TableSample, WithoutCursors, WithoutDefinitions,
    WithoutLocks, WithoutSequences, WithoutServices, WithoutStatements, WithoutTransactions,
    WithoutWrites,
};

use super::session::PolicyNotification;
use super::{PolicyEvaluation, PolicyMessages, PredicateRun, PredicateScope, fail_policy};
use crate::base::work::{WORK_UNITS_MAX, WorkMeter};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{AccessPath, DocumentAccess, PolicySide};
use crate::catalog::sql::MappedTable;
use crate::catalog::sql::request_use::REQUEST_SETTINGS;
use crate::document::filter::Filter;
use crate::document::query_error::QueryError;
use crate::query::sql::{self, ScanError, ScanSource};

/// The SQL work units that it costs to resolve one policy for a caller.
const POLICY_UNITS: u64 = 200;
/// The SQL work units for reading a row's document again.
const REREAD_UNITS: u64 = 20;
/// The work units of filter evaluation that count as one SQL work unit.
const FILTER_UNITS_PER_SQL_UNIT: u64 = 32;

/// A caller's read access to a table that a predicate looks into.
pub(super) struct LookupAccess {
    /// The table's policies with their SQL predicates taken as true. It narrows the scan.
    widened: DocumentAccess,
    /// The complete policies, if they have SQL predicates. Each scanned row is checked against
    /// them.
    exact: Option<Filter>,
}

/// Gives the interpreter read access to tables while it evaluates a predicate.
pub(super) struct LookupHost<'a> {
    run: &'a PredicateRun<'a>,
    scope: &'a PredicateScope,
    /// Whether a `SECURITY DEFINER` function is running.
    is_definer: bool,
    /// Replaces the caller while a function of a custom role is running.
    owner: Option<Principal>,
    /// Whether a `VOLATILE` function is running.
    is_volatile: bool,
    /// A failure that ends the evaluation even if SQL catches the error.
    failure: OnceCell<QueryError>,
    /// The time zone of the running code, which a function can set.
    zone: SessionZone,
    messages: RefCell<PolicyMessages>,
    /// The number of notifications at each open savepoint.
    savepoints: Vec<usize>,
}

impl<'a> LookupHost<'a> {
    pub(super) fn new(run: &'a PredicateRun<'a>, scope: &'a PredicateScope) -> Self {
        Self {
            run,
            scope,
            is_definer: false,
            owner: None,
            is_volatile: false,
            failure: OnceCell::new(),
            zone: SessionZone::default(),
            messages: RefCell::default(),
            savepoints: Vec::new(),
        }
    }

    /// Ends the evaluation whose session has returned `result`.
    pub(super) fn finish<T>(self, result: SqlResult<T>) -> PolicyEvaluation<T> {
        let result = match self.failure.into_inner() {
            Some(failure) => Err(failure),
            None => result.map_err(|error| fail_policy(&error)),
        };
        PolicyEvaluation { result, messages: self.messages.into_inner() }
    }

    /// Whose privileges and policies apply.
    fn principal(&self) -> &Principal {
        self.owner.as_ref().unwrap_or(&self.scope.caller.who)
    }

    fn fail(&self, cause: QueryError) -> SqlError {
        let cause = self.failure.get_or_init(|| cause);
        SqlError::new(sqlstate::SYSTEM_ERROR, cause.to_string()).with_kind(ErrorKind::Host)
    }

    fn convert_error(&self, error: ScanError) -> SqlError {
        match error {
            ScanError::Sql(error) => error,
            ScanError::Storage(cause) => self.fail(cause.into()),
        }
    }

    /// Records that the policy used something unsupported, which fails the evaluation when it ends.
    fn refuse(&self, what: &str) {
        let error =
            SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("a policy cannot use {what}"));
        self.failure.get_or_init(|| fail_policy(&error));
    }

    /// Runs `work`, which evaluates another table's policies, with the nesting depth increased by
    /// one. Deducts its units from `meter`.
    fn with_nested_run<T>(
        &self,
        meter: &mut SqlMeter,
        work: impl FnOnce(&PredicateRun<'_>) -> Result<T, QueryError>,
    ) -> SqlResult<T> {
        let nested = self.run.descend(meter.remaining_units(), self.zone.clone());
        let nested = nested.map_err(|cause| self.fail(cause))?;
        let result = work(&nested).map_err(|cause| self.fail(cause));
        self.messages.borrow_mut().append(nested.take_messages()).map_err(|it| self.fail(it))?;
        meter.spend(usize::try_from(nested.spent()).unwrap_or(usize::MAX))?;
        result
    }

    /// Determines which rows of `table` the caller may read. Resolved policies are cached per
    /// table.
    fn find_access(
        &self,
        table: &MappedTable,
        meter: &mut SqlMeter,
    ) -> SqlResult<Arc<LookupAccess>> {
        let who = self.principal();
        let select = AccessOperation::Select;
        if let Some(widened) = sql::decide_access(table, who, select, self.is_definer)? {
            return Ok(Arc::new(LookupAccess { widened, exact: None }));
        }
        let key = (table.id(), who.function_owner_name().map(str::to_owned), self.zone.to_key());
        if let Some(known) = self.scope.lookups.lock().get(&key) {
            return Ok(known.clone());
        }
        let catalog = self.run.scans.catalog();
        sql::check_privilege(catalog, &table.collection, who, select)?;
        let (path, checked) = (AccessPath::of(table), (select, PolicySide::Before));
        let access = match catalog.find_policies(table.id(), who) {
            Some(policies) => self.with_nested_run(meter, |run| {
                let rules = policies.resolve(path, who, checked, self.scope.caller.now_ms, run)?;
                run.charge(rules.count() as u64 * POLICY_UNITS);
                Ok(rules.access())
            })?,
            None => DocumentAccess::Closed,
        };
        let exact = access.with_predicates().cloned();
        let access = Arc::new(LookupAccess { widened: access.widen(), exact });
        self.scope.lookups.lock().insert(key, access.clone());
        Ok(access)
    }

    /// Chooses the data source for `table`. In a write policy, a volatile function uses `current`,
    /// which includes the statement's own writes. Its reads are recorded, so that later writes can
    /// invalidate cached results.
    fn open_source(&self, table: &MappedTable) -> &'a dyn ScanSource {
        match (self.run.current, &self.scope.volatile_reads) {
            (Some(current), Some(reads)) if self.is_volatile => {
                // Record the ID of the underlying collection. A SQL table over a system collection
                // can have a different ID.
                let stored_in = current.scans.catalog().get(&table.collection);
                let id = stored_in.map_or(table.id(), |collection| collection.id);
                reads.lock().extend(current.scans.catalog().list_with_partitions(id));
                current.scans
            }
            _ => self.run.scans,
        }
    }

    /// Whether the row with `key` passes `filter`, the complete policies of its table.
    fn is_visible(
        &self,
        (table, key): (&MappedTable, &str),
        filter: &Filter,
        meter: &mut SqlMeter,
    ) -> SqlResult<bool> {
        let source = self.open_source(table);
        self.with_nested_run(meter, |run| {
            let Some(body) = source.read_document(table.id(), key)? else { return Ok(false) };
            let work = WorkMeter::with_limit(WORK_UNITS_MAX);
            let result = run.admits(filter, body.view(), &work);
            run.charge(REREAD_UNITS + work.spent() / FILTER_UNITS_PER_SQL_UNIT);
            result
        })
    }
}

impl SqlHost for LookupHost<'_> {
    fn now_micros(&self) -> i64 {
        self.scope.caller.now_ms.cast_signed().saturating_mul(1_000)
    }

    /// The analysis of a policy's inputs would not see that such a cast reads the clock.
    fn allows_relative_times(&self) -> bool {
        false
    }

    fn find_spill_disk(&self) -> Option<Arc<dyn aerodb_sql::SpoolDisk>> {
        None
    }

    fn fill_random(&mut self, _: &mut [u8]) {
        self.refuse("random values");
    }

    fn caller(&self) -> &SqlCaller {
        &self.scope.caller.described
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        sql::authorize_definer(&self.scope.caller.who)
    }

    fn authorize_fields(&self, uses: &[FieldUse]) -> SqlResult<()> {
        if self.is_definer {
            return Ok(());
        }
        let (catalog, scope) = (self.run.scans.catalog(), self.scope);
        sql::authorize_fields(catalog, &scope.schema, self.principal(), uses)
    }

    fn set_definer(&mut self, is_definer: bool) {
        self.is_definer = is_definer;
    }

    fn open_savepoint(&mut self) {
        self.savepoints.push(self.messages.get_mut().notifications.len());
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        if let Some(count) = self.savepoints.pop()
            && !is_kept
        {
            self.messages.get_mut().notifications.truncate(count);
        }
    }

    fn report_notice(&mut self, level: &str, message: &str) {
        if self.run.session.returns_notices {
            self.messages.get_mut().notices.push(level, message);
        }
    }
}

impl ScanHost for LookupHost<'_> {
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        if request.purpose.is_some() {
            return Err(SqlError::new(
                sqlstate::READ_ONLY_SQL_TRANSACTION,
                "a policy cannot change or lock rows",
            ));
        }
        let table: &MappedTable = self.scope.schema.mapped(request.table)?;
        let access = self.find_access(table, meter)?;
        let read_before = meter.read_rows();
        let page = sql::scan_page(self.open_source(table), table, request, &access.widened, meter);
        let mut page = page.map_err(|error| self.convert_error(error))?;
        // Report the lookup's work to `EXPLAIN ANALYZE`.
        sql::record_policy_lookup(|| {
            let work = aerodb_sql::OperatorWork {
                runs: request.cursor.is_none().into(),
                rows_read: meter.read_rows() - read_before,
                rows_returned: page.rows.len() as u64,
                units: 0,
            };
            (request.table.qualified_name(), meter.path().and_then(|it| it.index.clone()), work)
        });
        if let Some(filter) = &access.exact {
            for row in std::mem::take(&mut page.rows) {
                if self.is_visible((table, &*row.key), filter, meter)? {
                    page.rows.push(row);
                }
            }
        }
        Ok(page)
    }
}

impl StatisticsHost for LookupHost<'_> {
    fn is_populated(&mut self, _: &SqlTable) -> SqlResult<Option<bool>> {
        Ok(None)
    }

    fn estimate_rows(
        &mut self,
        request: &ScanRequest<'_>,
        rows_max: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        let table: &MappedTable = self.scope.schema.mapped(request.table)?;
        let (access, source) = (self.find_access(table, meter)?, self.open_source(table));
        let rows = sql::estimate_rows(source, table, (request, rows_max), &access.widened, meter);
        rows.map_err(|error| self.convert_error(error))
    }

    fn sample_rows(
        &mut self,
        _: &ScanRequest<'_>,
        _: &mut SqlMeter,
    ) -> SqlResult<Option<TableSample>> {
        Ok(None)
    }

    fn count_committed_rows(&self, _: u32) -> SqlResult<Option<u64>> {
        Ok(None)
    }

    fn measure_table(&self, _: u32) -> SqlResult<u64> {
        Err(SqlError::unsupported(
            "the size of a table here",
            "Read it in a query that writes nothing.",
        ))
    }

    fn can_search(&self, _: &SqlTable, _: &ScanSearch<'_>) -> bool {
        false
    }

    fn profile(&mut self) -> Option<&mut QueryProfile> {
        None
    }
}

impl RoleHost for LookupHost<'_> {
    fn function_owner(&self) -> Option<&str> {
        self.principal().function_owner_name()
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        self.principal().list_role_grantees()
    }

    fn has_role_policies(&self, table: &SqlTable) -> bool {
        self.principal().has_role_policies(self.run.scans.catalog(), table)
    }

    fn set_function_owner(&mut self, role: Option<&str>) -> SqlResult<()> {
        let assume = |role: &str| {
            Principal::of_function_owner(self.run.scans.catalog(), role, self.caller())
        };
        self.owner = role.map(assume).transpose()?;
        Ok(())
    }

    fn is_service_request(&self) -> bool {
        false
    }

    fn can_list_definitions(&self) -> bool {
        false
    }

    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        if caller.is_some() {
            return Err(SqlError::unsupported(
                "setting the role in this context",
                "Set it in a statement of its own.",
            ));
        }
        Ok(())
    }
}

impl SessionHost for LookupHost<'_> {
    fn sleep(&mut self, _: std::time::Duration) -> SqlResult<()> {
        Err(SqlError::unsupported_sleep())
    }

    fn renew_snapshot(&mut self) -> SqlResult<()> {
        Ok(())
    }

    fn set_volatile(&mut self, is_volatile: bool) -> bool {
        std::mem::replace(&mut self.is_volatile, is_volatile)
    }

    fn set_zone(&mut self, zone: &SessionZone) {
        self.zone = zone.clone();
    }

    fn send_notification(&mut self, channel: &str, payload: &str) -> SqlResult<bool> {
        if self.run.session.sends_notifications {
            let notification =
                PolicyNotification { channel: channel.to_owned(), payload: payload.to_owned() };
            self.messages.borrow_mut().notify(notification).map_err(|cause| self.fail(cause))?;
        }
        Ok(false)
    }

    fn read_setting(&self, name: &str) -> Option<String> {
        // Translated filters read these settings of older PostgREST versions too.
        if let Some(claim) = name.strip_prefix("request.jwt.claim.")
            && let Some(claims) = &self.scope.caller.described.claims
            && ["sub", "role", "email", "phone", "aal", "session_id", "is_anonymous"]
                .contains(&claim)
        {
            match claims.get(claim) {
                None | Some(aerodb_sql::JsonValue::Null) => {}
                Some(aerodb_sql::JsonValue::String(value)) => return Some(value.to_string()),
                Some(value) => return Some(value.to_string()),
            }
        }
        let settings = self.run.scans.request_settings();
        // Fail instead of returning null, with which the policy could admit rows that it hides on
        // `/rest/v1`.
        if name == "request.cookies" || settings.is_none() && REQUEST_SETTINGS.contains(&name) {
            self.refuse(&format!("the setting {name} on this route"));
        }
        if let Err(error) = crate::catalog::policy::setting_uses::record_policy_read(name) {
            self.failure.get_or_init(|| fail_policy(&error));
        }
        if let Some(value) = crate::catalog::policy::setting_uses::read_inherited(name) {
            return Some(value);
        }
        settings.filter(|_| REQUEST_SETTINGS.contains(&name))?.get(name).cloned()
    }

    fn read_clock(&self) -> Option<std::time::Instant> {
        None
    }

    fn identify_transaction(&mut self) -> SqlResult<i64> {
        Err(SqlError::unsupported(
            "the ID of the transaction in this context",
            "Read it in a query or a function.",
        ))
    }

    fn check_interrupt(&self) -> SqlResult<()> {
        Ok(())
    }

    fn authorize_setting(&mut self, _: &str) -> SqlResult<()> {
        Ok(())
    }
}

impl CatalogHost for LookupHost<'_> {
    fn compile_json_schema(
        &self,
        source: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn aerodb_sql::CompiledJsonSchema>> {
        crate::catalog::schema::sql_functions::compile_json_schema(source, meter)
    }

    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>> {
        self.run.scans.catalog().compile_sql().open_system_catalog()
    }

    fn accept_inexact_definition(&mut self, _: &SqlError) -> SqlResult<()> {
        Ok(())
    }
}

impl WithoutDefinitions for LookupHost<'_> {}
impl WithoutWrites for LookupHost<'_> {}
impl WithoutStatements for LookupHost<'_> {}
impl WithoutTransactions for LookupHost<'_> {}
impl WithoutCursors for LookupHost<'_> {}
impl WithoutLocks for LookupHost<'_> {}
impl WithoutSequences for LookupHost<'_> {}
impl WithoutServices for LookupHost<'_> {}
