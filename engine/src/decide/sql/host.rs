//! Implements [`SqlHost`], through which the SQL interpreter reads and writes the overlay.
//!
//! This file tracks nested statements and savepoints, and converts errors. It delegates the rest to
//! sibling modules such as `rows`, `constraints`, `sequences` and `outbox`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use aerodb_proto::{NewDocument, Refusal, RunSql};
use aerodb_sql::system::SystemCatalog;
use aerodb_sql::{
    AccessCounts, AccessedObject, CascadeAction, ErrorKind, HttpRequest, LockCall, LockMode,
    LockPolicy, RetainedSnapshot, RowOperation, RowVisibility, ScanPage, ScanRequest, SqlCaller,
    SqlError, SqlHost, SqlMeter, SqlResult, SqlTable, SqlValue, StoredRow, TriggerMode, sqlstate,
};

use super::constraints::ConstraintQueue;
use super::deferred::ConstraintModes;
use super::native::{RequestedRow, ServiceRow};
use super::shares::ACCESS_STEPS_MAX;
use super::source::AppliedState;
use super::staging::ProposedRow;
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::PolicySide;
use crate::catalog::sql::{SQL_COLLECTION, SqlSchema, TableKind};
use crate::decide::error::DecideError;
use crate::decide::guard::PolicyGuard;
use crate::decide::overlay::{CursorSnapshot, OverlaySavepoint};
use crate::decide::refusal;
use crate::decide::target::TargetCollection;
use crate::decide::writer::OverlayWriter;
use crate::document::body;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::query::sql::{self, NoticeLog, ScanError, population};
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;

/// The identity under which triggers run for internal writes, such as sign-ups and document expiry.
static NODE_CALLER: LazyLock<SqlCaller> =
    LazyLock::new(|| SqlCaller { role: "postgres".to_owned(), claims: None, is_owner: true });

/// A failure inside the host.
pub(super) enum HostError {
    Sql(SqlError),
    Native(DecideError),
    /// The refusal of a native request, which reaches the caller as it is.
    Request(Refusal),
}

impl From<SqlError> for HostError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<DecideError> for HostError {
    fn from(error: DecideError) -> Self {
        Self::Native(error)
    }
}

impl From<Refusal> for HostError {
    fn from(refusal: Refusal) -> Self {
        Self::Native(refusal.into())
    }
}

impl From<Error> for HostError {
    fn from(error: Error) -> Self {
        Self::Native(error.into())
    }
}

impl From<ScanError> for HostError {
    fn from(error: ScanError) -> Self {
        match error {
            ScanError::Sql(error) => error.into(),
            ScanError::Storage(error) => error.into(),
        }
    }
}

/// A statement that is running.
#[derive(Default)]
pub(super) struct RunningStatement {
    /// The position in the overlay's undo log at which the enclosing statement began.
    outer_start: usize,
    /// The committed state of the enclosing statement, unless that is the latest one.
    outer_view: Option<std::sync::Arc<StateView>>,
    /// What its scans return, if it reads for a cursor.
    pub(super) cursor_rows: Option<RowVisibility>,
    /// The row being written is returned, so the caller must be allowed to read it.
    pub(super) is_row_returned: bool,
    /// The table that the statement writes without reading any of its columns.
    pub(super) blind_table: Option<u32>,
    /// The row being written, if it was converted for the policies.
    pub(super) proposed: Option<Box<ProposedRow>>,
    /// Set while the row of a native request is written.
    pub(super) requested: Option<Box<RequestedRow>>,
    /// Set while a row is written that its service stores.
    pub(super) service_row: Option<Box<ServiceRow>>,
    pub(super) constraints: ConstraintQueue,
    /// The rows of `auth.identities` and `auth.mfa_factors` that belonged to deleted users, and
    /// whose delete triggers have yet to fire.
    pub(super) orphans: Vec<CascadeAction>,
}

/// The host for one *run*: a single invocation of the SQL interpreter. `request` is `None` if the
/// SQL is a default, check or trigger of a write through the document API.
pub(super) struct OverlayHost<'h, 'w> {
    pub(super) writer: &'h mut OverlayWriter<'w>,
    pub(super) schema: &'h SqlSchema,
    pub(super) request: Option<&'h RunSql>,
    pub(super) applied: AppliedState,
    /// The running code has its owner's rights, as in a `SECURITY DEFINER` function.
    pub(super) is_definer: bool,
    /// Replaces the caller's guard while a function of a custom role is running.
    pub(super) owner_guard: Option<Box<PolicyGuard<'w>>>,
    /// Although the command skips triggers, those that are enabled for replicas fire.
    pub(super) is_replica: bool,
    /// A trigger is running as `supabase_auth_admin`.
    pub(super) has_auth_role: bool,
    /// The table whose locked rows are about to be deleted, and not updated.
    pub(super) locked_for_delete: Option<u32>,
    /// The constraint whose trigger is running, if locks are tracked.
    pub(super) searched_constraint: Option<String>,
    /// Set for a script that may switch roles.
    pub(super) assumed: Option<super::AssumedCallers<'w>>,
    /// The innermost statement, and those that enclose it.
    pub(super) statement: RunningStatement,
    outer_statements: Vec<RunningStatement>,
    /// The open savepoints, each with the number of queued requests and the constraint modes to
    /// restore.
    savepoints: Vec<(OverlaySavepoint, usize, ConstraintModes)>,
    /// The last values of the sequences that the run has changed.
    pub(super) sequences: BTreeMap<String, i64>,
    /// The entries of `sequences` that `setval(..., false)` has written last.
    pub(super) restarts: BTreeMap<String, i64>,
    /// The documents of the outbox jobs that the run has queued.
    pub(super) requests: Vec<Vec<u8>>,
    pub(super) notices: NoticeLog,
    /// A fatal failure, which ends the run even if SQL continues.
    failure: Option<DecideError>,
    /// The last catchable refusal and the SQL error raised for it. If SQL does not catch the error,
    /// the caller gets the original refusal.
    last_refusal: Option<(Refusal, SqlError)>,
}

impl<'h, 'w> OverlayHost<'h, 'w> {
    pub(super) fn new(
        writer: &'h mut OverlayWriter<'w>,
        schema: &'h SqlSchema,
        request: Option<&'h RunSql>,
    ) -> Self {
        Self {
            writer,
            schema,
            request,
            applied: AppliedState::new(),
            is_definer: false,
            owner_guard: None,
            is_replica: request.is_some_and(|run| TriggerMode::is_replica(&run.settings)),
            has_auth_role: false,
            locked_for_delete: None,
            searched_constraint: None,
            assumed: None,
            statement: RunningStatement::default(),
            outer_statements: Vec::new(),
            savepoints: Vec::new(),
            sequences: BTreeMap::new(),
            restarts: BTreeMap::new(),
            requests: Vec::new(),
            notices: NoticeLog::default(),
            failure: None,
            last_refusal: None,
        }
    }

    /// Whose privileges apply. `None` for an internal write.
    pub(super) fn principal(&self) -> Option<&Principal> {
        self.owner_guard.as_deref().map(PolicyGuard::principal).or(self.writer.principal)
    }

    /// The policies of [`Self::principal`].
    pub(super) fn guard(&self) -> Option<&PolicyGuard<'w>> {
        self.owner_guard.as_deref().or(self.writer.guard)
    }

    /// Stages the sequences and requests of a run that succeeded, or returns why it failed.
    pub(super) fn finish<T>(mut self, result: SqlResult<T>) -> Result<T, DecideError> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let error = match result {
            Ok(value) => {
                self.stage_sequences()?;
                self.stage_requests()?;
                return Ok(value);
            }
            Err(error) => error,
        };
        let refused = sql::to_refusal(&error);
        Err(DecideError::Refused(match self.last_refusal {
            Some((native, raised))
                if (&raised.code, &raised.message) == (&error.code, &error.message) =>
            {
                Refusal { sql: refused.sql, ..native }
            }
            _ => refused,
        }))
    }

    /// Opens a system collection, and creates it if it is missing. No savepoint undoes that.
    pub(super) fn ensure_collection(
        &mut self,
        collection: &SystemCollection,
    ) -> Result<TargetCollection, DecideError> {
        let overlay = &mut *self.writer.overlay;
        if overlay.catalog().get(collection.name).is_none() {
            let write = SystemWrite::new().create(collection);
            let write = write.map_err(|error| Error::malformed("a system collection", error))?;
            for declaration in &write.message().collections {
                let effect =
                    crate::decide::system::ensure(overlay, declaration, self.writer.stamp)?;
                overlay.sql.catalog_effects.extend(effect);
            }
        }
        Ok(TargetCollection::find_any(overlay, collection.name, "retry")?)
    }

    /// Runs `work`, and converts its failure for the interpreter.
    pub(super) fn attempt<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, HostError>,
    ) -> SqlResult<T> {
        let result = work(self);
        let staged = self.stage_policy_messages();
        let failure = match result.and_then(|value| staged.map(|()| value)) {
            Ok(value) => return Ok(value),
            Err(HostError::Sql(error)) => return Err(error),
            Err(HostError::Request(refusal)) => return Err(self.abort(refusal.into())),
            Err(HostError::Native(failure)) if self.statement.requested.is_some() => {
                return Err(self.abort(failure));
            }
            // Remove the document ID: the caller did not name it, and may not be allowed to know
            // it.
            Err(HostError::Native(failure)) => failure.with_document_id(""),
        };
        // SQL can catch an ordinary refusal, such as a violated constraint. Anything else ends the
        // run.
        if let DecideError::Refused(refusal) = &failure
            && let error = sql::from_refusal(refusal)
            && error.kind == ErrorKind::Ordinary
        {
            self.last_refusal = Some((refusal.clone(), error.clone()));
            return Err(error);
        }
        Err(self.abort(failure))
    }

    /// Ends the run with `failure`, and returns an error that SQL cannot catch.
    fn abort(&mut self, failure: DecideError) -> SqlError {
        self.fail(failure);
        SqlError::new(sqlstate::SYSTEM_ERROR, "the host ended the call").with_kind(ErrorKind::Host)
    }

    /// Like [`Self::attempt`], but also raises the interpreter's work limit by the steps that
    /// `read` used, as writing a row does. Otherwise a loop that inserts missing rows could succeed
    /// the first time, and exceed the limit on a second run, in which it only reads.
    fn attempt_read<T>(
        &mut self,
        meter: &mut SqlMeter,
        read: impl FnOnce(&mut Self, &mut SqlMeter) -> Result<T, HostError>,
    ) -> SqlResult<T> {
        let earlier_steps = meter.steps();
        let result = self.attempt(|host| read(host, meter))?;
        let available = self.writer.overlay.sql.budget.count_scan_steps_left();
        let added = self.extend_budget((meter.steps() - earlier_steps).min(available), meter);
        self.writer.overlay.sql.budget.scan_steps += added;
        Ok(result)
    }

    /// Raises the step limit by up to `steps`, as the budget allows. Returns the increase.
    fn extend_budget(&mut self, steps: u64, meter: &mut SqlMeter) -> u64 {
        let ceiling = self.writer.meter.remaining() / super::WORK_STEPS_PER_SQL_STEP;
        let budget = &mut self.writer.overlay.sql.budget;
        let added = meter.raise_step_limit(budget.extra_steps_allowed(steps), ceiling);
        budget.added_steps += added;
        added
    }

    fn fail(&mut self, failure: DecideError) {
        // Never overwrite a storage error, because it must stop the node (A7).
        if !matches!(self.failure, Some(DecideError::Failed(_))) {
            self.failure = Some(failure);
        }
    }
}

/// Stages the `fields` of the document `id` in one of SQL's own system collections.
pub(super) fn stage_system_document(
    writer: &mut OverlayWriter<'_>,
    target: &TargetCollection,
    (id, fields): (String, Vec<u8>),
    existing: Option<DocumentRecord>,
) -> Result<(), DecideError> {
    let (document, stamp) = (NewDocument { id, fields: fields.into() }, writer.stamp);
    let created_ms = existing.as_ref().map_or(stamp.time_ms, |existing| existing.created_ms);
    let body = body::render(&document, created_ms, stamp.time_ms, stamp.revision);
    writer.stage_created_at(target, &document, body, created_ms, existing).map(drop)
}

impl SqlHost for OverlayHost<'_, '_> {
    fn now_micros(&self) -> i64 {
        match self.request.and_then(|request| request.connection.as_deref()) {
            Some(call) if call.transaction_start_micros > 0 => call.transaction_start_micros,
            _ => (self.writer.stamp.time_ms as i64).saturating_mul(1_000),
        }
    }

    fn read_clock(&self) -> Option<std::time::Instant> {
        self.writer.overlay.index_usage().sql_observer().map(|observer| observer.read_clock())
    }

    fn is_constraint_deferrable(&self, table: &SqlTable, name: &str) -> bool {
        let stored = self.schema.table(table.definition.id);
        stored.is_some_and(|it| it.layout.deferrable.contains_key(name))
    }

    fn is_constraint_deferred(&self, table: &SqlTable, name: &str) -> bool {
        self.is_deferred(table.definition.id, name, None)
    }

    fn find_constraint_mode(&self, name: &str) -> Option<bool> {
        self.writer.overlay.sql.deferred.modes.find(name)
    }

    fn advance_clock(&mut self, elapsed_micros: i64) -> i64 {
        let estimate = self.now_micros() + elapsed_micros;
        let last = &mut self.writer.overlay.sql.clock_micros;
        *last = estimate.max(*last + 1);
        *last
    }

    fn identify_transaction(&mut self) -> SqlResult<i64> {
        /// More than a leader can assign, and few enough for IDs to stay below 2^53.
        const IDS_PER_MS: u64 = 1_000;

        if let Some(id) = self.writer.overlay.sql.transaction_id {
            return Ok(id);
        }
        // The counter is not stored, so a new leader continues from the time. The revision keeps
        // it above committed IDs even while a lagging clock makes that time stand still.
        let floor = (self.writer.stamp.time_ms + self.writer.stamp.revision) * IDS_PER_MS;
        let id = self.writer.overlay.allocate_transaction_id(floor);
        self.writer.overlay.sql.transaction_id = Some(id);
        Ok(id)
    }

    fn check_interrupt(&self) -> SqlResult<()> {
        let overlay = &*self.writer.overlay;
        let is_cancelled = overlay.detached.as_ref().is_some_and(|it| it.snapshot.is_cancelled());
        if is_cancelled || overlay.locks.must_stop() {
            return Err(SqlError::new(sqlstate::QUERY_CANCELED, "the call was cancelled")
                .with_kind(ErrorKind::Host));
        }
        Ok(())
    }

    fn trigger_mode(&self) -> TriggerMode {
        if !self.writer.overlay.sql.skips_triggers {
            TriggerMode::Origin
        } else if self.is_replica {
            TriggerMode::Replica
        } else {
            TriggerMode::Off
        }
    }

    fn set_trigger_mode(&mut self, mode: TriggerMode) {
        self.writer.overlay.sql.skips_triggers = mode != TriggerMode::Origin;
        self.is_replica = mode == TriggerMode::Replica;
    }

    fn list_truncated_with(&self, table: &SqlTable) -> Option<Vec<std::sync::Arc<SqlTable>>> {
        let table = self.schema.mapped(table).ok().filter(|it| it.kind == TableKind::Collection)?;
        let catalog = self.writer.overlay.catalog();
        let by_key = table.referenced_by().iter().filter_map(|name| Some(catalog.get(name)?.id));
        let by_reference = catalog.referrers(table.id()).iter().map(|(id, _)| *id);
        by_key.chain(by_reference).map(|id| Some(self.schema.table(id)?.table.clone())).collect()
    }

    fn fill_random(&mut self, bytes: &mut [u8]) {
        match &self.writer.overlay.sql.random {
            Some(random) => random.borrow_mut().fill(bytes),
            None => self.fail(refusal("internal", "the leader has no source of randomness").into()),
        }
    }

    fn caller(&self) -> &SqlCaller {
        match self.writer.principal {
            Some(principal) => {
                self.writer.overlay.sql.caller.get_or_init(|| sql::describe_caller(principal))
            }
            None if self.has_auth_role => &super::auth_role::AUTH_CALLER,
            None => &NODE_CALLER,
        }
    }

    fn is_service_request(&self) -> bool {
        let Some(principal @ Principal::Service) = self.principal() else {
            return false;
        };
        let has_set_role = self
            .assumed
            .is_some_and(|slots| slots.original.is_none_or(|it| !std::ptr::eq(it, principal)));
        let is_script = self.request.is_some_and(|request| super::is_script(request, principal));
        !self.is_definer && !self.has_auth_role && (has_set_role || !is_script)
    }

    fn authorize_fields(&self, uses: &[aerodb_sql::FieldUse]) -> SqlResult<()> {
        if self.is_service_request() {
            return sql::authorize_service_uses(self.writer.overlay.catalog(), self.schema, uses);
        }
        if self.is_definer {
            return Ok(());
        }
        let Some(principal) = self.principal() else { return Ok(()) };
        sql::authorize_fields(self.writer.overlay.catalog(), self.schema, principal, uses)
    }

    fn read_revision(
        &mut self,
        table: &SqlTable,
        key: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<u64>> {
        let name = &self.schema.mapped(table)?.collection;
        let found = self.attempt(|host| host.find_system_document(name, key))?;
        meter.count_read(found.as_ref().map_or(0, |it| it.body.len()))?;
        Ok(found.map(|it| it.revision))
    }

    fn assume_caller(&mut self, claims: Option<&str>) -> SqlResult<()> {
        self.switch_caller(claims)
    }

    fn authorize_definer(&self) -> SqlResult<()> {
        self.writer.principal.map_or(Ok(()), sql::authorize_definer)
    }

    fn compile_json_schema(
        &self,
        source: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<std::sync::Arc<dyn aerodb_sql::CompiledJsonSchema>> {
        crate::catalog::schema::sql_functions::compile_json_schema(source, meter)
    }

    fn open_system_catalog(&mut self) -> SqlResult<std::sync::Arc<dyn SystemCatalog>> {
        self.writer.overlay.catalog().compile_sql().open_system_catalog()
    }

    /// Any script can be a step of a migration.
    fn accept_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()> {
        let is_script = self
            .request
            .is_some_and(|run| run.call.is_none() && run.connection.is_none() && !run.is_generated);
        if is_script { Err(reason.clone()) } else { Ok(()) }
    }

    fn set_definer(&mut self, is_definer: bool) {
        self.is_definer = is_definer;
    }

    fn function_owner(&self) -> Option<&str> {
        self.owner_guard.as_ref()?.principal().function_owner_name()
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        self.principal()?.list_role_grantees()
    }

    fn set_function_owner(&mut self, role: Option<&str>) -> SqlResult<()> {
        let assume = |role: &str| Principal::of_function_owner(self.schema, role, self.caller());
        let owner = role.map(assume).transpose()?;
        let now_ms = self.writer.stamp.time_ms;
        let meter = self.writer.meter;
        self.owner_guard =
            owner.map(|owner| Box::new(PolicyGuard::of_function_owner(owner, now_ms, meter)));
        Ok(())
    }

    fn set_outer_trigger(&mut self, table: Option<&SqlTable>) {
        self.has_auth_role = table.is_some_and(|table| self.is_written_by_auth_service(table));
    }

    fn sample_rows(
        &mut self,
        request: &ScanRequest<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::TableSample>> {
        let table = self.schema.mapped(request.table)?;
        self.attempt_read(meter, |host, meter| {
            let access = host.find_access(table, AccessOperation::Select, PolicySide::Before)?;
            Ok(host.read_statistics(|source| {
                sql::sample_rows(source, table, request, &access, meter)
            })?)
        })
    }

    fn estimate_rows(
        &mut self,
        request: &ScanRequest<'_>,
        rows_max: usize,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<usize>> {
        let table = self.schema.mapped(request.table)?;
        self.attempt_read(meter, |host, meter| {
            let access = host.find_access(table, AccessOperation::Select, PolicySide::Before)?;
            Ok(host.read_statistics(|source| {
                sql::estimate_rows(source, table, (request, rows_max), &access, meter)
            })?)
        })
    }

    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        // A query such as `count(*)` uses no field.
        if request.purpose.is_none() && self.is_service_request() {
            let collection = &self.schema.mapped(request.table)?.collection;
            let select = AccessOperation::Select;
            sql::check_service_revocation(self.writer.overlay.catalog(), collection, select)?;
        }
        self.lock_for_scan(request);
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses
            && self.statement.cursor_rows.is_none()
        {
            accesses.add_read(AccessedObject::Table(request.table.definition.id));
        }
        self.attempt_read(meter, |host, meter| host.scan_rows(request, meter))
    }

    fn set_zone(&mut self, zone: &aerodb_sql::SessionZone) {
        self.writer.overlay.sql.policy_session.zone = zone.clone();
    }

    fn read_setting(&self, name: &str) -> Option<String> {
        self.writer.overlay.sql.request_settings.as_ref()?.get(name).cloned()
    }

    fn authorize_setting(&mut self, name: &str) -> SqlResult<()> {
        crate::catalog::policy::record_setting_change(name)
    }

    fn report_notice(&mut self, level: &str, message: &str) {
        if self.request.is_some() {
            self.notices.push(level, message);
        }
    }

    fn read_row(&mut self, table: &SqlTable, key: &str) -> SqlResult<Option<StoredRow>> {
        let table = self.schema.mapped(table)?;
        if let Some(row) = &self.statement.service_row {
            return Ok(row.old.clone());
        }
        // The call has already been charged for reading or writing this row.
        self.attempt(|host| host.fetch_row(table, key, &mut |_| Ok(())))
    }

    fn prepare_insert(
        &mut self,
        table: &SqlTable,
        values: &mut [SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        // The writer has checked the permission of a native request, and assigned its ID.
        if self.statement.constraints.is_native {
            return Ok(());
        }
        self.attempt(|host| host.begin_insert(table, values, meter))
    }

    fn find_conflict(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        let table = self.schema.mapped(table)?;
        self.attempt(|host| host.find_duplicate(table, index, values, meter))
    }

    fn authorize_conflict(
        &mut self,
        table: &SqlTable,
        operation: RowOperation,
        row: &StoredRow,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        if self.statement.requested.is_some() {
            return self.attempt(|host| host.redirect_request(&row.key));
        }
        self.attempt(|host| host.authorize_existing(table, operation, &row.key))?;
        // The row stays locked even if a condition then skips its update.
        self.lock(LockCall::Row(&table.table, &row.key, LockMode::Exclusive, LockPolicy::Wait))?;
        self.record_reads(table, std::slice::from_ref(row));
        Ok(())
    }

    fn authorize_write(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        values: &[SqlValue],
        is_returned: bool,
        _: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        self.statement.is_row_returned = is_returned;
        self.attempt(|host| host.authorize_proposed(table, old, values))
    }

    fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        self.statement.constraints.write_count += 1;
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses {
            accesses.add_write(AccessedObject::Table(table.table.definition.id));
        }
        if let Some(row) = &mut self.statement.service_row {
            row.accept(table, new);
            return Ok(());
        }
        self.attempt(|host| host.route_row(table, old, new, meter))?;
        // The rows of a native request have their own allowance.
        if !self.statement.constraints.is_native {
            self.extend_budget(ACCESS_STEPS_MAX, meter);
        }
        Ok(())
    }

    fn begin_statement(&mut self) {
        let outer_start = self.writer.overlay.begin_statement();
        let outer_view = self.writer.overlay.replace_earlier_view(None);
        let mut statement =
            RunningStatement { outer_start, outer_view, ..RunningStatement::default() };
        statement.constraints.is_replica = self.is_replica;
        self.outer_statements.push(std::mem::replace(&mut self.statement, statement));
    }

    fn is_in_statement(&self) -> bool {
        !self.outer_statements.is_empty()
    }

    fn end_statement(&mut self) {
        self.writer.overlay.resume_statement(self.statement.outer_start);
        self.writer.overlay.replace_earlier_view(self.statement.outer_view.take());
        self.statement = self.outer_statements.pop().unwrap_or_default();
    }

    // Each statement counts its own writes, so the position of its start is not needed.
    fn mark_writes(&self) -> usize {
        self.statement.constraints.write_count
    }

    fn next_cascade(
        &mut self,
        writes: std::ops::Range<usize>,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<CascadeAction>> {
        self.statement.proposed = None;
        self.statement.constraints.is_cascading = true;
        if let Some(orphan) = self.statement.orphans.pop() {
            return Ok(Some(orphan));
        }
        self.attempt(|host| host.enforce_keys(writes.end, meter))
    }

    fn check_constraints(&mut self, _: usize, meter: &mut SqlMeter) -> SqlResult<()> {
        self.attempt(|host| host.check_last_keys(meter))
    }

    fn set_constraints(
        &mut self,
        names: &[String],
        is_deferred: bool,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.attempt(|host| host.change_modes(names, is_deferred, meter))
    }

    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<Option<bool>> {
        self.attempt(|host| Ok(population::is_populated(&host.source(), view.definition.id)?))
    }

    fn set_populated(&mut self, view: &SqlTable, is_populated: bool) -> SqlResult<()> {
        let record = population::describe_record(view.definition.id, is_populated);
        self.attempt(|host| {
            let target = TargetCollection::find_any(host.writer.overlay, SQL_COLLECTION, "retry")?;
            let existing = host.writer.overlay.document(target.id, &record.0)?;
            Ok(stage_system_document(host.writer, &target, record, existing)?)
        })
    }

    fn lock(&mut self, call: LockCall<'_>) -> SqlResult<bool> {
        self.attempt(|host| Ok(host.run_lock_call(call)? && host.check_cursor_lock(call)?))
    }

    fn read_row_version(
        &mut self,
        table: &SqlTable,
        key: &str,
        visibility: RowVisibility,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::RowVersion>> {
        self.attempt(|host| host.find_row_version(table, key, visibility, meter))
    }

    fn snapshot_revision(&self) -> u64 {
        let overlay = &*self.writer.overlay;
        if overlay.locks.is_transaction() { overlay.applied().0 } else { 0 }
    }

    fn retain_snapshot(&self) -> RetainedSnapshot {
        RetainedSnapshot::new(self.writer.overlay.retain_snapshot())
    }

    fn rewind_statement(
        &mut self,
        snapshot: &RetainedSnapshot,
        visibility: RowVisibility,
    ) -> SqlResult<()> {
        self.statement.cursor_rows = Some(visibility);
        self.writer.overlay.rewind_statement(snapshot.downcast::<CursorSnapshot>()?)
    }

    fn has_key_changes(&self, table: &SqlTable, since: &RetainedSnapshot) -> SqlResult<bool> {
        let collection = self.schema.mapped(table)?.id();
        Ok(self.writer.overlay.has_key_changes(collection, since.downcast::<CursorSnapshot>()?))
    }

    fn count_accesses(&mut self) -> AccessCounts {
        self.writer.overlay.sql.accesses.get_or_insert_default().clone()
    }

    fn is_interactive(&self) -> bool {
        self.writer.overlay.locks.is_transaction()
    }

    fn set_searched_constraint(&mut self, name: Option<&str>) {
        if self.writer.overlay.locks.is_tracked() {
            self.searched_constraint = name.map(str::to_owned);
        }
    }

    fn open_savepoint(&mut self) {
        let modes = self.writer.overlay.sql.deferred.modes.clone();
        self.savepoints.push((self.writer.overlay.create_savepoint(), self.requests.len(), modes));
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        if let Some((savepoint, requests, modes)) = self.savepoints.pop().filter(|_| !is_kept) {
            self.writer.overlay.roll_back_to(savepoint);
            if let Some(guard) = self.guard()
                && guard.principal().function_owner().is_some()
            {
                guard.forget_access();
            }
            self.requests.truncate(requests);
            self.writer.overlay.sql.deferred.modes = modes;
        }
    }

    fn advance_sequence(&mut self, name: &str, restart: Option<(i64, bool)>) -> SqlResult<i64> {
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses {
            accesses.add_write(AccessedObject::Sequence(name.to_owned()));
        }
        self.attempt(|host| host.change_sequence(name, restart))
    }

    fn read_sequence(&mut self, name: &str) -> SqlResult<aerodb_sql::SequenceRow> {
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses {
            accesses.add_read(AccessedObject::Sequence(name.to_owned()));
        }
        self.attempt(|host| host.read_sequence_row(name))
    }

    fn change_cron_job(
        &mut self,
        change: &aerodb_sql::CronChange<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<i64> {
        self.attempt(|host| host.stage_cron_change(change, meter))
    }

    fn store_secret(
        &mut self,
        change: aerodb_sql::SecretChange<'_>,
        meter: &mut SqlMeter,
    ) -> SqlResult<SqlValue> {
        self.attempt(|host| host.stage_secret(change, meter))
    }

    fn schedule_job(&mut self, job: aerodb_sql::NewJob<'_>, meter: &mut SqlMeter) -> SqlResult<()> {
        self.attempt(|host| host.stage_new_job(job, meter))
    }

    fn cancel_job(&mut self, target: &str, key: &str, meter: &mut SqlMeter) -> SqlResult<bool> {
        self.attempt(|host| host.stage_job_cancellation((target, key), meter))
    }

    fn send_notification(&mut self, channel: &str, payload: &str) -> SqlResult<bool> {
        self.attempt(|host| host.stage_notification(channel, payload)).map(|()| true)
    }

    fn enqueue_broadcast(&mut self, message: &aerodb_sql::ChannelMessage<'_>) -> SqlResult<()> {
        self.attempt(|host| host.queue_broadcast(message))
    }

    fn enqueue_request(&mut self, request: HttpRequest) -> SqlResult<i64> {
        self.attempt(|host| host.queue_request(request))
    }
}
