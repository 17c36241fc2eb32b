//! Runs read-only SQL on a [`StateView`], on any node. In this file, a *view* is that snapshot of
//! the state, not a SQL view.

mod snapshots;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use aerodb_proto::{AuditScope, Collection, Refusal, RunSql, SqlDefinitions, SqlResults};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CatalogHost, ErrorKind, LockHost, RoleHost, RowOperation, ScanCursor, ScanHost, ScanPage,
    ScanPath, ScanRequest, ScanSearch, SearchKind, SequenceHost, SessionHost, SessionZone,
    SqlCaller, SqlError, SqlHost, SqlLimits, SqlMeter, SqlResult, SqlTable, StatisticsHost,
    SystemCatalog, WithoutDefinitions, WithoutServices, WithoutTransactions, WithoutWrites,
};
use parking_lot::Mutex;

pub use self::snapshots::ReadSleeper;
use self::snapshots::{StatementView, StatementViews};
use super::sql_search::{add_search, is_interim_search};
use super::{ListQuery, QueryError, StateView};
use crate::base::packed_keys::PackedKeys;
use crate::base::vault_key::VaultKey;
use crate::catalog::Catalog;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::{AccessPath, DocumentAccess, PolicySide};
use crate::catalog::sql::ObjectRecords;
use crate::catalog::sql::errors::unsupported;
use crate::catalog::sql::{MappedTable, SQL_COLLECTION, SqlSchema};
use crate::query::index_usage::IndexUsage;
use crate::query::predicates::{PolicyMessages, PolicySession, read_zone};
use crate::query::sql::sequences::{SequenceLayout, SequenceSource, StoredSequence};
use crate::query::sql::{
    self, AdvisoryLockUse, HeldAdvisoryLocks, NoticeLog, READ_RESULT_BYTES_MAX, ScanError,
    ScanReport, ScanSource, SqlInspection, SqlOrigin, SqlRandom, SqlTrace,
};
use crate::storage::error::Error;
use crate::storage::kv::KvSnapshot;
use crate::storage::state::body::{BodyView, RecordBody};

/// The request that SQL runs for.
pub struct SqlReadContext<'a> {
    /// The caller.
    pub who: &'a Principal,
    /// The node's clock.
    pub now_ms: u64,
    /// A secret seed for random values, used for this request only.
    pub seed: [u8; 32],
    /// Whether the deadline has passed or the client has gone.
    pub is_cancelled: &'a (dyn Fn() -> bool + Sync),
}

/// What a read of a PostgreSQL connection needs besides its request.
pub struct ConnectionRead<'a> {
    /// Receives the rows. Without it, they are returned as JSON.
    pub sink: Option<&'a mut dyn aerodb_sql::ResultSink>,
    /// With a sink, replaces the encoded statement of the request.
    pub prepared: Option<sql::PreparedRead<'a>>,
    /// Adds the relations about connections to the system catalog.
    pub wrap_catalog: CatalogWrapper<'a>,
    /// Without it, `pg_sleep` is refused.
    pub sleeper: Option<&'a dyn ReadSleeper>,
    /// Receives the audited collections, even if the read is cancelled after it has sent rows.
    pub audited: Vec<Arc<Collection>>,
}

type CatalogWrapper<'a> = &'a dyn Fn(Arc<dyn SystemCatalog>) -> Arc<dyn SystemCatalog>;

/// The result of SQL that ran on a view.
#[derive(Debug)]
pub struct SqlReadOutcome {
    /// The results, or the error that SQL raised.
    pub result: Result<SqlResults, Refusal>,
    /// The work done.
    pub units: u64,
    /// The collections that were read and whose reads are audited. The caller must record them even
    /// if SQL failed, because an error message can contain data.
    pub audited: Vec<Arc<Collection>>,
    /// If the SQL has called `pg_notify`, the statement that the leader must run to send that.
    pub notifying_statement: Option<String>,
    /// Whether the result depends on [`SqlInspection::held_locks`].
    pub lock_use: AdvisoryLockUse,
    /// Whether the SQL has failed for lack of [`RunSql::transaction_id`], and should be retried.
    pub needs_transaction_id: bool,
    /// The collections on which `FOR UPDATE` or `LOCK` was granted without asking the leader.
    pub locked_collections: BTreeSet<u32>,
}

impl SqlReadOutcome {
    /// Whether those locks can conflict with the ones that the leader has `listed`. The list has no
    /// row locks, but their holders also lock the table.
    pub fn can_conflict_with(&self, listed: &[aerodb_proto::ConnectionLock]) -> bool {
        let may_be_incomplete = listed.len() >= sql::LISTED_LOCKS_MAX;
        let mut locks = listed.iter().filter_map(|it| it.lock.as_ref());
        may_be_incomplete || locks.any(|it| self.locked_collections.contains(&it.collection_id))
    }
}

impl StateView {
    /// The compiled SQL definitions. The first call after a change compiles them.
    pub fn sql_schema(&self) -> &Arc<SqlSchema> {
        self.catalog.sql()
    }

    /// The stored SQL definitions that belong to no collection.
    pub fn sql_definitions(&self) -> Arc<SqlDefinitions> {
        self.catalog.share_sql_definitions().cloned().unwrap_or_default()
    }

    /// Removes the objects that `change` leaves as they are in this view, on which it was planned.
    pub fn omit_unchanged_objects(&self, change: &mut aerodb_proto::ChangeSql) {
        if let (Some(definitions), None) = (&mut change.definitions, &change.objects)
            && self.feature_level() >= aerodb_proto::FEATURE_LEVEL_12
        {
            let wanted = ObjectRecords::take_from(definitions);
            let objects = self.catalog.sql_objects().describe_change(&wanted);
            change.objects = Some(objects.unwrap_or_default());
        }
    }

    /// Whether the record of `_sql` has objects that get their own records at feature level 12.
    pub fn has_objects_in_shared_record(&self) -> bool {
        let shared = self.catalog.find_shared_record();
        shared.is_some_and(|it| !ObjectRecords::take_from(&mut it.clone()).is_empty())
    }

    /// Whether policies limit any privilege of the custom role `name`.
    ///
    /// # Errors
    /// If the stored definitions are invalid.
    pub fn is_subject_to_policies(&self, name: &str) -> SqlResult<bool> {
        let role = self.catalog.compile_sql().load_role(name)?;
        Ok(role.stored.grants.iter().any(|grant| !grant.using.is_empty()))
    }

    /// See [`Catalog::has_sql_behavior`].
    pub fn has_sql_behavior(&self, collection: &Collection, operation: RowOperation) -> bool {
        self.catalog.has_sql_behavior(collection, operation)
    }

    /// See [`aerodb_sql::PreparedStatement::is_point_write`].
    pub fn is_point_write(&self, prepared: &aerodb_sql::PreparedStatement) -> bool {
        let schema = self.sql_schema();
        prepared.is_point_write(schema.catalog(), |table| {
            !self.catalog.referrers(table.definition.id).is_empty()
                || !schema.mapped(table).is_ok_and(|mapped| mapped.referenced_by().is_empty())
        })
    }

    /// The last value of the sequence `schema.name`, unless it has never been used.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn sql_sequence_value(&self, qualified: &str) -> Result<Option<i64>, QueryError> {
        Ok(self.read_stored_sequence(SQL_COLLECTION, qualified)?.last)
    }

    fn read_stored_sequence(
        &self,
        collection: &str,
        id: &str,
    ) -> Result<StoredSequence, QueryError> {
        let unused = StoredSequence::default();
        let Some(sequences) = self.catalog.get(collection) else { return Ok(unused) };
        let Some(document) = self.get(sequences, id)? else { return Ok(unused) };
        Ok(StoredSequence::parse(&document.body)?)
    }

    /// A copy of this view in which policies see the `settings` of a request, such as its headers.
    /// `None` if they cannot make a difference.
    pub fn with_request_settings(&self, settings: &BTreeMap<String, String>) -> Option<Self> {
        let reads_request = self.sql_schema().reads_request();
        let zone = read_zone(settings);
        (reads_request || zone.is_some()).then(|| Self {
            request_settings: reads_request.then(|| Arc::new(settings.clone())),
            policy_session: PolicySession { zone, ..PolicySession::default() },
            ..self.with_snapshot(self.snapshot.clone())
        })
    }

    pub(crate) fn find_spill_disk(&self) -> Option<Arc<dyn aerodb_sql::SpoolDisk>> {
        self.uses.spill_disk.get().cloned()
    }

    /// Extends `limits` by temporary files, if the node has them.
    pub(crate) fn allow_spilling(&self, limits: SqlLimits) -> SqlLimits {
        if self.uses.spill_disk.get().is_none() {
            return limits;
        }
        limits.with_spilling(aerodb_sql::SpillThreshold {
            memory_bytes: self.limits.query_bytes_max,
            rows_max: self.limits.query_memory_rows_max,
        })
    }

    /// The limits of a read by `who`. Service keys, read-only keys and admins are limited only by
    /// disk space and by the deadline of their request.
    pub fn choose_read_limits(&self, who: &Principal) -> SqlLimits {
        let limits =
            if who.operator().is_some() || who.is_read_only_key() || who.login_role().is_some() {
                self.allow_spilling(SqlLimits::timed(self.limits.query_bytes_max))
            } else {
                SqlLimits::READING
            };
        // Allow one row, so that a write fails as read-only (`25006`) instead of exceeding a limit.
        SqlLimits { written_rows_max: 1, ..limits }
    }

    /// Runs a call or statements. A write fails with `25006`.
    ///
    /// # Errors
    /// When the request is cancelled, a policy's lookup exceeds its limit, or the storage fails.
    pub fn run_sql(
        &self,
        run: &RunSql,
        context: &SqlReadContext<'_>,
    ) -> Result<SqlReadOutcome, QueryError> {
        self.inspect_sql(run, context, &SqlInspection::default())
    }

    /// Like [`Self::run_sql`], but `inspection` can request `EXPLAIN` output or impersonate another
    /// caller. The caller in `context` must be allowed to run statements; the impersonated caller
    /// determines what they can read.
    ///
    /// # Errors
    /// As for [`Self::run_sql`].
    pub fn inspect_sql(
        &self,
        run: &RunSql,
        context: &SqlReadContext<'_>,
        inspection: &SqlInspection,
    ) -> Result<SqlReadOutcome, QueryError> {
        self.stream_sql(run, context, inspection, None)
    }

    /// The content of `pg_catalog` for the definitions of this view.
    ///
    /// # Errors
    /// If it cannot be built.
    pub fn open_system_catalog(&self) -> SqlResult<Arc<dyn SystemCatalog>> {
        self.catalog.compile_sql().open_system_catalog()
    }

    /// Like [`Self::inspect_sql`], but the statement of a `connection` streams its rows.
    ///
    /// # Errors
    /// As for [`Self::run_sql`].
    pub fn stream_sql(
        &self,
        run: &RunSql,
        context: &SqlReadContext<'_>,
        inspection: &SqlInspection,
        mut connection: Option<&mut ConnectionRead<'_>>,
    ) -> Result<SqlReadOutcome, QueryError> {
        let _settings = crate::catalog::policy::SettingScope::begin();
        let requester = context.who;
        let who = inspection.assumed.as_ref().filter(|_| requester.is_developer());
        let context = &SqlReadContext { who: who.unwrap_or(requester), ..*context };
        let schema = self.sql_schema();
        // SQL that a service generates outside an HTTP request, such as for a realtime channel, has
        // no request settings.
        let has_request = !run.is_generated || run.settings.contains_key("request.headers");
        let request_view = has_request.then(|| self.with_request_settings(&run.settings)).flatten();
        let first_view = request_view.as_ref().unwrap_or(self);
        let mut host = ReadingHost {
            view: StatementView::First(first_view),
            views: StatementViews::new(first_view),
            sleeper: connection.as_ref().and_then(|read| read.sleeper),
            schema,
            run,
            context,
            caller: sql::describe_caller(context.who),
            random: SqlRandom::new(context.seed),
            is_definer: false,
            owner: None,
            assumed: None,
            wrap_catalog: connection.as_ref().map(|read| read.wrap_catalog),
            wrapped_catalog: None,
            policies: BTreeMap::new(),
            policy_session: PolicySession::begin(Some(run)),
            policy_messages: OnceCell::new(),
            audited: BTreeMap::new(),
            notices: NoticeLog::default(),
            notifications: sql::PendingNotifications::default(),
            needs_transaction_id: false,
            held_locks: &inspection.held_locks,
            sequences: inspection.sequences.as_deref(),
            lock_use: AdvisoryLockUse::Unused,
            locked_collections: BTreeSet::new(),
            failure: None,
            report: inspection.explain.map(ScanReport::new),
        };
        let limits = self.choose_read_limits(context.who);
        let observer = self.uses.sql_observer().filter(|_| inspection.explain.is_none());
        let mut trace = observer.map(SqlTrace::begin);
        let mut output = sql::run_traced(&mut trace, || {
            let result_bytes_max = READ_RESULT_BYTES_MAX;
            let prepared = connection.as_ref().and_then(|read| read.prepared);
            let sink = connection.as_mut().and_then(|read| read.sink.as_mut());
            let (Some(sink), Some(call)) = (sink, &run.connection) else {
                return sql::execute(schema, &mut host, run, requester, limits, result_bytes_max);
            };
            let statement =
                sql::ConnectionStatement { schema, run, call, who: requester, result_bytes_max };
            let mode = match prepared {
                Some(read) => sql::StatementMode::PreparedRead(read, &mut **sink),
                None => sql::StatementMode::Read(&mut **sink),
            };
            statement.execute(&mut host, limits, mode)
        });
        if let Some(read) = connection {
            read.audited.extend(host.audited.values().cloned());
        }
        if let Some((observer, mut trace)) = observer.zip(trace) {
            trace.returned = output.result.iter().flatten().map(|it| it.row_count).sum();
            if !limits.is_timed {
                trace.compare_limit("steps_max", output.units, limits.steps_max);
            }
            trace.compare_session_limits(&limits);
            observer.record_sql(&self.catalog, SqlOrigin::Request(run), &trace);
        }
        if let Some(report) = host.report.take() {
            output = report.replace_results(output);
        }
        if output.result.as_ref().is_err_and(|error| error.kind == ErrorKind::Host) {
            return Err(host.failure.unwrap_or(QueryError::OutOfTime { page_items: 0 }));
        }
        Ok(SqlReadOutcome {
            units: output.units,
            lock_use: host.lock_use,
            locked_collections: host.locked_collections,
            needs_transaction_id: host.needs_transaction_id,
            notifying_statement: host.notifications.render_statement(),
            result: output.into_result(run, host.notices),
            audited: host.audited.into_values().collect(),
        })
    }
}

fn to_storage_error(error: QueryError) -> Error {
    match error {
        QueryError::Storage(error) => error,
        other => Error::malformed("a document", other),
    }
}

impl ScanSource for StateView {
    fn request_settings(&self) -> Option<&BTreeMap<String, String>> {
        self.request_settings.as_deref()
    }

    fn vault_key(&self) -> Option<&VaultKey> {
        self.limits.vault_key.as_ref()
    }

    fn index_usage(&self) -> &IndexUsage {
        &self.uses
    }

    fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    fn applied(&self) -> (u64, Arc<dyn KvSnapshot>) {
        (self.revision(), self.snapshot.clone())
    }

    fn read_document(&self, collection: u32, id: &str) -> Result<Option<RecordBody>, Error> {
        let document = self.document(collection, id.as_bytes()).map_err(to_storage_error)?;
        Ok(document.map(|document| document.body))
    }

    fn read_documents(&self, _: u32, batch: &PackedKeys) -> Result<Vec<Option<RecordBody>>, Error> {
        let documents = self.documents(batch).map_err(to_storage_error)?;
        Ok(documents.into_iter().map(|found| found.map(|document| document.body)).collect())
    }

    fn as_view(&self) -> Option<&StateView> {
        Some(self)
    }

    fn is_changed(&self, _: u32, _: &str) -> bool {
        false
    }

    fn list_changed_keys(
        &self,
        _: u32,
        _: Option<u32>,
        _: &[u8],
        _: &[u8],
        _: bool,
        _: usize,
    ) -> Result<Vec<Vec<u8>>, Error> {
        Ok(Vec::new())
    }
}

/// What the result of policies depends on, besides the caller.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AccessKey {
    collection: u32,
    operation: &'static str,
    function_owner: Option<String>,
    zone: Option<String>,
}

/// Gives the interpreter read access to a view, under the caller's privileges and policies.
struct ReadingHost<'a> {
    /// What the innermost statement reads.
    view: StatementView<'a>,
    views: StatementViews<'a>,
    sleeper: Option<&'a dyn ReadSleeper>,
    schema: &'a SqlSchema,
    run: &'a RunSql,
    context: &'a SqlReadContext<'a>,
    caller: SqlCaller,
    random: SqlRandom,
    /// Whether a `SECURITY DEFINER` function is running.
    is_definer: bool,
    /// Replaces the caller while a function of a custom role is running.
    owner: Option<Principal>,
    /// Replaces the caller after `SET ROLE`.
    assumed: Option<Principal>,
    wrap_catalog: Option<CatalogWrapper<'a>>,
    /// The result of `wrap_catalog`, which all scans of the statement share.
    wrapped_catalog: Option<Arc<dyn SystemCatalog>>,
    /// What the policies allow.
    policies: BTreeMap<AccessKey, Rc<DocumentAccess>>,
    policy_session: PolicySession,
    /// Created when policies first apply.
    policy_messages: OnceCell<Arc<Mutex<PolicyMessages>>>,
    audited: BTreeMap<u32, Arc<Collection>>,
    notices: NoticeLog,
    notifications: sql::PendingNotifications,
    needs_transaction_id: bool,
    /// The cause of an error of the kind [`ErrorKind::Host`].
    failure: Option<QueryError>,
    /// The scans so far, for `EXPLAIN`.
    report: Option<ScanReport>,
    held_locks: &'a HeldAdvisoryLocks,
    sequences: Option<&'a dyn SequenceSource>,
    lock_use: AdvisoryLockUse,
    locked_collections: BTreeSet<u32>,
}

impl ReadingHost<'_> {
    /// Whose privileges and policies apply.
    fn principal(&self) -> &Principal {
        self.owner.as_ref().or(self.assumed.as_ref()).unwrap_or(self.context.who)
    }

    /// Saves `cause` to be returned after the run, and builds the error that stops the interpreter.
    fn fail(&mut self, cause: QueryError) -> SqlError {
        let error =
            SqlError::new(sqlstate::SYSTEM_ERROR, cause.to_string()).with_kind(ErrorKind::Host);
        self.failure = Some(cause);
        error
    }

    /// Converts a scan error. If a policy's SQL predicate has failed, that failure is the real
    /// cause.
    fn convert_error(&mut self, error: ScanError, access: &DocumentAccess) -> SqlError {
        match error {
            ScanError::Sql(error) => access.find_failure().map_or(error, |cause| self.fail(cause)),
            ScanError::Storage(cause) => self.fail(cause.into()),
        }
    }

    fn find_access(
        &mut self,
        table: &MappedTable,
        operation: AccessOperation,
    ) -> SqlResult<Rc<DocumentAccess>> {
        self.check_definition(table)?;
        let view = &*self.view.clone();
        if self.is_service_request() {
            sql::check_service_scan(&view.catalog, &table.collection, operation)?;
        }
        let who = self.principal();
        if let Some(access) = sql::decide_access(table, who, operation, self.is_definer)? {
            // Buckets appear empty to a client, unless it cannot use their schema.
            if access.is_closed() && who.function_owner().is_none() {
                sql::check_privilege(&view.catalog, &table.collection, who, operation)?;
            }
            return Ok(Rc::new(access));
        }
        let Some(collection) = view.catalog.get(&table.collection) else {
            return Ok(Rc::new(DocumentAccess::Closed));
        };
        let key = AccessKey {
            collection: collection.id,
            operation: operation.name(),
            function_owner: who.function_owner_name().map(str::to_owned),
            zone: self.policy_session.to_zone_key(),
        };
        if let Some(access) = self.policies.get(&key) {
            return Ok(access.clone());
        }
        sql::check_privilege(&view.catalog, &table.collection, who, operation)?;
        let (path, checked) = (AccessPath::of(table), (operation, PolicySide::Before));
        let session_view = who.is_bound_by_policies().then(|| StateView {
            policy_session: self.policy_session.clone(),
            policy_messages: Some(self.policy_messages.get_or_init(Arc::default).clone()),
            ..view.with_snapshot(view.snapshot.clone())
        });
        let view = session_view.as_ref().unwrap_or(view);
        let access = view.resolve_access(path, collection, who, checked, self.context.now_ms);
        self.forward_policy_messages()?;
        let access = Rc::new(access.map_err(|cause| self.fail(cause))?);
        self.policies.insert(key, access.clone());
        Ok(access)
    }

    /// Takes over the messages that policies have sent since the last call.
    fn forward_policy_messages(&mut self) -> SqlResult<()> {
        let Some(pending) = self.policy_messages.get() else { return Ok(()) };
        let messages = pending.lock().take();
        self.notices.append(messages.notices);
        for notification in messages.notifications {
            self.send_notification(&notification.channel, &notification.payload)?;
        }
        Ok(())
    }

    /// Reads a page through a native list query. Unlike a SQL scan, that can use search indexes,
    /// and sees a collection as it was before a running restore.
    fn scan_by_query(
        &mut self,
        (table, collection): (&MappedTable, &Collection),
        request: &ScanRequest<'_>,
        access: &DocumentAccess,
        meter: &mut SqlMeter,
    ) -> SqlResult<ScanPage> {
        table.check_readable()?;
        let filter = sql::narrow_conditions(table, collection, request.conditions);
        let mut query = ListQuery {
            filter: Some(filter).filter(|filter| !filter.conditions.is_empty()),
            cursor: request.cursor.as_deref().and_then(|it| it.downcast_ref::<String>()).cloned(),
            ..ListQuery::of(request.rows_wanted)
        };
        if let Some(search) = request.search {
            add_search(&mut query, table.field_name(search.field), search)?;
        }
        let is_interim = request.search.is_some_and(|search| {
            is_interim_search(collection, table.field_name(search.field), search)
        });
        let kind = match request.search.map(|search| &search.kind) {
            Some(SearchKind::Text(_)) if is_interim => "text scan",
            Some(SearchKind::Text(_)) => "text index search",
            Some(SearchKind::Nearest { .. }) => "vector index search",
            None => "document query",
        };
        let path = ScanPath { access: kind, index: None };
        meter.report_path(path.clone());
        let page = self.view.list(collection, &query.within(access), self.context.is_cancelled);
        let page = page.map_err(|cause| self.fail(cause))?;
        sql::trace_page(&collection.name, &path, page.items.len() as u64, None);
        let rows = page.items.iter().map(|body| {
            meter.count_read(body.len())?;
            sql::decode_row(table, BodyView::Json(body), meter)
        });
        let rows = rows.collect::<SqlResult<_>>()?;
        let next = page.next_cursor.map(|cursor| Rc::new(cursor) as ScanCursor);
        Ok(ScanPage { rows, next, ..ScanPage::default() })
    }
}

impl SqlHost for ReadingHost<'_> {
    fn now_micros(&self) -> i64 {
        self.context.now_ms.cast_signed().saturating_mul(1_000)
    }

    fn find_spill_disk(&self) -> Option<Arc<dyn aerodb_sql::SpoolDisk>> {
        self.view.find_spill_disk()
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        self.random.fill(bytes);
    }

    fn caller(&self) -> &SqlCaller {
        &self.caller
    }

    fn authorize_fields(&self, uses: &[aerodb_sql::FieldUse]) -> SqlResult<()> {
        if self.is_service_request() {
            return sql::authorize_service_uses(&self.view.catalog, self.schema, uses);
        }
        if self.is_definer {
            return Ok(());
        }
        sql::authorize_fields(&self.view.catalog, self.schema, self.principal(), uses)
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        sql::authorize_definer(self.context.who)
    }

    fn set_definer(&mut self, is_definer: bool) {
        self.is_definer = is_definer;
    }

    fn open_savepoint(&mut self) {
        self.notifications.open_savepoint();
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        self.notifications.close_savepoint(is_kept);
    }

    fn report_notice(&mut self, level: &str, message: &str) {
        self.notices.push(level, message);
    }

    fn allows_relative_times(&self) -> bool {
        true
    }
}

impl ScanHost for ReadingHost<'_> {
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        self.check_interrupt()?;
        let view = &*self.view.clone();
        let table = self.schema.mapped(request.table)?;
        let mut access = self.find_access(table, AccessOperation::Select)?;
        // Rows that are read for a write, or with `FOR UPDATE`, must pass that write's policies
        // too.
        if let Some(purpose) = request.purpose {
            let is_delete = purpose == RowOperation::Delete;
            let operation =
                if is_delete { AccessOperation::Delete } else { AccessOperation::Update };
            let writable = Rc::unwrap_or_clone(self.find_access(table, operation)?);
            access = Rc::new(Rc::unwrap_or_clone(access).and(writable));
        }
        if let Some(collection) = view.catalog.get(&table.collection) {
            if collection.audit() == AuditScope::ReadsAndWrites {
                self.audited.entry(collection.id).or_insert_with(|| collection.clone());
            }
            if request.search.is_some() || view.catalog.is_restoring(collection.id) {
                let page = self.scan_by_query((table, collection), request, &access, meter);
                return self.forward_policy_messages().and(page);
            }
        }
        let page = sql::scan_page(view, table, request, &access, meter);
        let page = page.map_err(|error| self.convert_error(error, &access));
        self.forward_policy_messages().and(page)
    }
}

impl StatisticsHost for ReadingHost<'_> {
    fn measure_table(&self, id: u32) -> SqlResult<u64> {
        let Some(collection) = self.view.catalog.by_id(id) else { return Ok(0) };
        let stats = self.view.stats(collection).map_err(|error| {
            SqlError::new(aerodb_sql::base::sqlstate::INTERNAL_ERROR, error.to_string())
        })?;
        Ok(stats.bytes)
    }

    fn profile(&mut self) -> Option<&mut aerodb_sql::QueryProfile> {
        self.report.as_mut().map(|it| &mut it.profile)
    }

    fn sample_rows(
        &mut self,
        request: &ScanRequest<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::TableSample>> {
        let table = self.schema.mapped(request.table)?;
        let access = self.find_access(table, AccessOperation::Select)?;
        let sample = sql::sample_rows(&*self.view, table, request, &access, meter);
        sample.map_err(|error| self.convert_error(error, &access))
    }

    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<Option<bool>> {
        sql::population::is_populated(&*self.view, view.definition.id).map_err(
            |error| match error {
                ScanError::Sql(error) => error,
                ScanError::Storage(cause) => self.fail(cause.into()),
            },
        )
    }

    fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>> {
        sql::count_applied_rows(&*self.view, id)
    }

    fn estimate_rows(
        &mut self,
        request: &ScanRequest<'_>,
        rows_max: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        let table = self.schema.mapped(request.table)?;
        let access = self.find_access(table, AccessOperation::Select)?;
        let rows = sql::estimate_rows(&*self.view, table, (request, rows_max), &access, meter);
        rows.map_err(|error| self.convert_error(error, &access))
    }

    fn can_search(&self, table: &SqlTable, search: &ScanSearch<'_>) -> bool {
        self.schema.mapped(table).is_ok_and(|table| {
            self.view.catalog.get(&table.collection).is_some_and(|collection| {
                let field = table.field_name(search.field);
                self.view.has_search_index(collection, field, search)
                    || is_interim_search(collection, field, search)
            })
        })
    }
}

impl RoleHost for ReadingHost<'_> {
    fn is_service_request(&self) -> bool {
        let is_script = self.run.call.is_none() && !self.run.is_generated && self.assumed.is_none();
        !is_script && !self.is_definer && matches!(self.principal(), Principal::Service)
    }

    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        let code = aerodb_sql::base::sqlstate::INSUFFICIENT_PRIVILEGE;
        if caller.is_some() && !self.context.who.can_run_transactions() {
            return Err(SqlError::new(code, "permission denied to set role"));
        }
        let login = self.context.who.login_role();
        self.assumed =
            caller.map(|it| sql::assume_role(&self.view.catalog, it, login)).transpose()?;
        self.caller = sql::describe_caller(self.assumed.as_ref().unwrap_or(self.context.who));
        self.policies.clear();
        Ok(())
    }

    fn can_list_definitions(&self) -> bool {
        self.context.who.is_read_only_key()
    }

    fn function_owner(&self) -> Option<&str> {
        self.owner.as_ref()?.function_owner_name()
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        self.principal().list_role_grantees()
    }

    fn has_role_policies(&self, table: &SqlTable) -> bool {
        self.principal().has_role_policies(&self.view.catalog, table)
    }

    fn set_function_owner(&mut self, role: Option<&str>) -> SqlResult<()> {
        let assume =
            |role: &str| Principal::of_function_owner(&self.view.catalog, role, self.caller());
        self.owner = role.map(assume).transpose()?;
        Ok(())
    }
}

impl SessionHost for ReadingHost<'_> {
    fn read_clock(&self) -> Option<std::time::Instant> {
        self.view.uses.sql_observer().map(|observer| observer.read_clock())
    }

    /// Only the leader assigns IDs. Without one, the read fails, and its outcome asks for one.
    fn identify_transaction(&mut self) -> SqlResult<i64> {
        self.needs_transaction_id = self.run.transaction_id.is_none();
        self.run.transaction_id.ok_or_else(|| {
            let message = "the ID of the transaction is not supported in this context";
            unsupported(message, "Read it in a query or a function.")
        })
    }

    fn check_interrupt(&self) -> SqlResult<()> {
        if (self.context.is_cancelled)() {
            let error = SqlError::new(
                sqlstate::QUERY_CANCELED,
                "canceling statement due to statement timeout",
            );
            return Err(error.with_kind(ErrorKind::Host));
        }
        Ok(())
    }

    fn set_zone(&mut self, zone: &SessionZone) {
        self.policy_session.zone = Some(zone.clone());
    }

    fn read_setting(&self, name: &str) -> Option<String> {
        self.run.settings.get(name).cloned()
    }

    fn authorize_setting(&mut self, name: &str) -> SqlResult<()> {
        crate::catalog::policy::record_setting_change(name)
    }

    fn send_notification(&mut self, channel: &str, payload: &str) -> SqlResult<bool> {
        let who = self.context.who;
        if who.is_read_only_key() || (who.operator().is_some() && !who.is_developer()) {
            self.report_notice("warning", "the notifications of a read-only caller are not sent");
        } else if self.report.is_none() {
            self.notifications.push(channel, payload)?;
        }
        Ok(false)
    }

    fn set_volatile(&mut self, _: bool) -> bool {
        false
    }

    fn sleep(&mut self, duration: Duration) -> SqlResult<()> {
        self.sleeper.ok_or_else(SqlError::unsupported_sleep)?.sleep(duration)?;
        // Locks, sessions and sequences are not part of any snapshot.
        self.wrapped_catalog = None;
        if let Some(source) = self.sequences {
            source.forget_rows();
        }
        self.check_interrupt()
    }

    fn renew_snapshot(&mut self) -> SqlResult<()> {
        self.read_latest_view()
    }
}

impl CatalogHost for ReadingHost<'_> {
    fn compile_json_schema(
        &self,
        source: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Arc<dyn aerodb_sql::CompiledJsonSchema>> {
        crate::catalog::schema::sql_functions::compile_json_schema(source, meter)
    }

    fn open_system_catalog(&mut self) -> SqlResult<Arc<dyn SystemCatalog>> {
        let catalog = self.view.open_system_catalog()?;
        let Some(wrap) = self.wrap_catalog else { return Ok(catalog) };
        Ok(self.wrapped_catalog.get_or_insert_with(|| wrap(catalog)).clone())
    }

    fn accept_inexact_definition(&mut self, _: &SqlError) -> SqlResult<()> {
        Ok(())
    }
}

impl LockHost for ReadingHost<'_> {
    fn read_scanned_version(
        &mut self,
        table: &aerodb_sql::SqlTable,
        key: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::RowVersion>> {
        let name = &self.schema.mapped(table)?.collection;
        let view = &*self.view.clone();
        let Some(collection) = view.catalog.get(name) else { return Ok(None) };
        let found = view.read_settled_record(collection, key).map_err(|cause| self.fail(cause))?;
        meter.charge_read(found.as_ref().map_or(0, |it| it.body.len()))?;
        // Only locks need the creation time.
        Ok(found.map(|it| aerodb_sql::RowVersion::Committed { revision: it.xmin(), created_ms: 0 }))
    }

    /// A connection runs the locks that it foresees on the leader. Others must not seem granted.
    fn lock(&mut self, call: aerodb_sql::LockCall<'_>) -> SqlResult<bool> {
        if self.run.connection.is_some() && self.report.is_none() {
            let message = "a lock inside a view is not supported";
            return Err(unsupported(message, "Lock the rows in the statement itself."));
        }
        // `ACCESS SHARE` is the lock of any read, which a snapshot does not need.
        if let aerodb_sql::LockCall::Row(table, ..) | aerodb_sql::LockCall::Table(table, ..) = call
            && !matches!(call, aerodb_sql::LockCall::Table(_, aerodb_sql::LockMode::AccessShare, _))
            && self.report.is_none()
            && let Ok(mapped) = self.schema.mapped(table)
        {
            self.locked_collections.extend(self.view.catalog.list_with_partitions(mapped.id()));
        }
        let aerodb_sql::LockCall::Advisory(key, mode, _, policy) = call else { return Ok(true) };
        if self.lock_use == AdvisoryLockUse::Unused {
            self.lock_use = AdvisoryLockUse::Tested;
        }
        let is_free = self.held_locks.is_free(key, mode);
        if !is_free && policy == aerodb_sql::LockPolicy::Wait {
            // The result is discarded, even if SQL catches this error.
            self.lock_use = AdvisoryLockUse::Blocked(key, mode);
            let message = "could not obtain an advisory lock";
            return Err(SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, message));
        }
        Ok(is_free)
    }
}

impl SequenceHost for ReadingHost<'_> {
    fn read_sequence(&mut self, name: &str) -> SqlResult<aerodb_sql::SequenceRow> {
        let view = &*self.view.clone();
        let layout = SequenceLayout::find(&view.catalog, self.schema, name)?;
        if let Some(source) = self.sequences
            && let Some((schema, sequence)) = name.split_once('.')
            && let Some(row) = source.read_sequence(schema, sequence)?
        {
            return Ok(row);
        }
        let stored = view.read_stored_sequence(layout.collection, &layout.document_id);
        Ok(layout.build_row(stored.map_err(|cause| self.fail(cause))?))
    }

    fn authorize_sequence(&mut self, _: &str, _: RowOperation) -> SqlResult<()> {
        Ok(())
    }

    fn advance_sequence(&mut self, _: &str, _: Option<(i64, bool)>) -> SqlResult<i64> {
        Err(SqlError::read_only())
    }
}

impl WithoutDefinitions for ReadingHost<'_> {}
impl WithoutWrites for ReadingHost<'_> {}
impl WithoutTransactions for ReadingHost<'_> {}
impl WithoutServices for ReadingHost<'_> {}
