//! Implements [`SqlHost`] and its capabilities for the overlay.
//!
//! This file tracks nested statements and savepoints. It delegates the rest to modules such as
//! `rows`, `constraints`, `sequences` and `outbox`.

use std::sync::LazyLock;

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    AccessCounts, AccessedObject, CascadeAction, CatalogHost, CursorHost, ErrorKind, HttpRequest,
    LockCall, LockHost, LockMode, LockPolicy, QueryProfile, RetainedSnapshot, RoleHost,
    RowOperation, RowVisibility, ScanHost, ScanPage, ScanRequest, ScanSearch, SequenceHost,
    ServiceHost, SessionHost, SqlCaller, SqlError, SqlHost, SqlMeter, SqlResult, SqlTable,
    SqlValue, StatementHost, StatisticsHost, StoredRow, SystemCatalog, TransactionHost,
    TriggerMode, WithoutDefinitions, WriteHost, WriteRevision,
};

use super::{OverlayHost, RunningStatement, stage_system_document};
use crate::catalog::credential::{AccessOperation, Principal};
use crate::catalog::policy::PolicySide;
use crate::catalog::sql::{SQL_COLLECTION, TableKind};
use crate::decide::access::guard::PolicyGuard;
use crate::decide::base::refusal;
use crate::decide::overlay::CursorSnapshot;
use crate::decide::sql::auth_role::AUTH_CALLER;
use crate::decide::sql::is_script;
use crate::decide::sql::shares::ACCESS_UNITS_MAX;
use crate::decide::write::target::TargetCollection;
use crate::query::sql::{self, population};

/// The identity under which triggers run for internal writes, such as sign-ups and document expiry.
static NODE_CALLER: LazyLock<SqlCaller> =
    LazyLock::new(|| SqlCaller { role: "postgres".to_owned(), claims: None, is_owner: true });

impl SqlHost for OverlayHost<'_, '_> {
    fn now_micros(&self) -> i64 {
        match self.request.and_then(|request| request.connection.as_deref()) {
            Some(call) if call.transaction_start_micros > 0 => call.transaction_start_micros,
            _ => (self.writer.stamp.time_ms as i64).saturating_mul(1_000),
        }
    }

    fn find_spill_disk(&self) -> Option<std::sync::Arc<dyn aerodb_sql::SpoolDisk>> {
        self.writer.overlay.detached.as_ref()?.view.find_spill_disk()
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
            None if self.has_auth_role => &AUTH_CALLER,
            None => &NODE_CALLER,
        }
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

    fn authorize_definer(&self) -> SqlResult<()> {
        self.writer.principal.map_or(Ok(()), sql::authorize_definer)
    }

    fn set_definer(&mut self, is_definer: bool) {
        self.is_definer = is_definer;
    }

    fn report_notice(&mut self, level: &str, message: &str) {
        if self.request.is_some() {
            self.notices.push(level, message);
        }
    }

    fn open_savepoint(&mut self) {
        self.spill_before_nesting();
        let modes = self.writer.overlay.sql.deferred.modes.clone();
        self.savepoints.push(super::BlockSavepoint {
            overlay: self.writer.overlay.create_savepoint(),
            request_count: self.requests.len(),
            modes,
            sequences: self.writer.overlay.locks.sequences.used.clone(),
        });
    }

    fn close_savepoint(&mut self, is_kept: bool) {
        let Some(savepoint) = self.savepoints.pop() else { return };
        if !is_kept {
            let undone =
                self.writer.overlay.roll_back_block(savepoint.overlay, &savepoint.sequences);
            if let Err(failure) = undone.and_then(|()| self.read_own_batches()) {
                self.fail(failure);
            }
            if let Some(guard) = self.guard()
                && guard.principal().function_owner().is_some()
            {
                guard.forget_access();
            }
            self.requests.truncate(savepoint.request_count);
            self.writer.overlay.sql.deferred.modes = savepoint.modes;
        }
    }

    fn allows_relative_times(&self) -> bool {
        true
    }
}

impl ScanHost for OverlayHost<'_, '_> {
    fn scan(&mut self, request: &ScanRequest<'_>, meter: &mut SqlMeter) -> SqlResult<ScanPage> {
        // A query such as `count(*)` uses no field.
        if request.purpose.is_none() && self.is_service_request() {
            let collection = &self.schema.mapped(request.table)?.collection;
            let select = AccessOperation::Select;
            sql::check_service_scan(self.writer.overlay.catalog(), collection, select)?;
        }
        self.lock_for_scan(request);
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses
            && self.statement.cursor_rows.is_none()
        {
            accesses.add_read(AccessedObject::Table(request.table.definition.id));
        }
        self.attempt_read(meter, |host, meter| host.scan_rows(request, meter))
    }
}

impl StatisticsHost for OverlayHost<'_, '_> {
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

    fn is_populated(&mut self, view: &SqlTable) -> SqlResult<Option<bool>> {
        self.attempt(|host| Ok(population::is_populated(&host.source(), view.definition.id)?))
    }

    fn count_committed_rows(&self, id: u32) -> SqlResult<Option<u64>> {
        self.read_statistics(|source| sql::count_applied_rows(source, id))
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

impl RoleHost for OverlayHost<'_, '_> {
    fn is_service_request(&self) -> bool {
        let Some(principal @ Principal::Service) = self.principal() else {
            return false;
        };
        let has_set_role = self
            .assumed
            .is_some_and(|slots| slots.original.is_none_or(|it| !std::ptr::eq(it, principal)));
        let is_script = self.request.is_some_and(|request| is_script(request, principal));
        !self.is_definer && !self.has_auth_role && (has_set_role || !is_script)
    }

    fn assume_caller(&mut self, caller: Option<&SqlCaller>) -> SqlResult<()> {
        self.switch_caller(caller)
    }

    fn function_owner(&self) -> Option<&str> {
        self.owner_guard.as_ref()?.principal().function_owner_name()
    }

    fn list_role_grantees(&self) -> Option<&[String]> {
        self.principal()?.list_role_grantees()
    }

    fn has_role_policies(&self, table: &SqlTable) -> bool {
        self.principal()
            .is_some_and(|it| it.has_role_policies(self.writer.overlay.catalog(), table))
    }

    fn set_function_owner(&mut self, role: Option<&str>) -> SqlResult<()> {
        let assume = |role: &str| {
            Principal::of_function_owner(self.writer.overlay.catalog(), role, self.caller())
        };
        let owner = role.map(assume).transpose()?;
        let now_ms = self.writer.stamp.time_ms;
        let meter = self.writer.meter;
        self.owner_guard =
            owner.map(|owner| Box::new(PolicyGuard::of_function_owner(owner, now_ms, meter)));
        Ok(())
    }

    fn can_list_definitions(&self) -> bool {
        false
    }
}

impl SessionHost for OverlayHost<'_, '_> {
    fn read_clock(&self) -> Option<std::time::Instant> {
        self.writer.overlay.index_usage().sql_observer().map(|observer| observer.read_clock())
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
        // Only long work gets here, and that needs a thread.
        if is_cancelled
            || overlay.is_inline()
            || overlay.locks.must_stop()
            || self.failure.is_some()
        {
            return Err(SqlError::new(sqlstate::QUERY_CANCELED, "the call was cancelled")
                .with_kind(ErrorKind::Host));
        }
        if let Some(sleeper) = overlay.detached.as_ref().and_then(|it| it.sleeper.as_ref()) {
            sleeper.give_way();
        }
        Ok(())
    }

    fn set_zone(&mut self, zone: &aerodb_sql::SessionZone) {
        self.writer.overlay.sql.policy_session.zone = Some(zone.clone());
    }

    fn read_setting(&self, name: &str) -> Option<String> {
        self.writer.overlay.sql.request_settings.as_ref()?.get(name).cloned()
    }

    fn authorize_setting(&mut self, name: &str) -> SqlResult<()> {
        crate::catalog::policy::record_setting_change(name)
    }

    fn send_notification(&mut self, channel: &str, payload: &str) -> SqlResult<bool> {
        self.attempt(|host| host.stage_notification(channel, payload)).map(|()| true)
    }

    fn set_volatile(&mut self, _: bool) -> bool {
        false
    }

    fn sleep(&mut self, duration: std::time::Duration) -> SqlResult<()> {
        self.attempt(|host| host.sleep_with_locks(duration))
    }

    fn renew_snapshot(&mut self) -> SqlResult<()> {
        self.move_to_latest().map_err(|failure| self.abort(failure))
    }
}

impl CatalogHost for OverlayHost<'_, '_> {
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

    /// Statements outside a session can be a step of a migration.
    fn accept_inexact_definition(&mut self, reason: &SqlError) -> SqlResult<()> {
        let is_script = self
            .request
            .is_some_and(|run| run.call.is_none() && run.connection.is_none() && !run.is_generated);
        if is_script { Err(reason.clone()) } else { Ok(()) }
    }
}

impl WriteHost for OverlayHost<'_, '_> {
    fn read_row(&mut self, table: &SqlTable, key: &str) -> SqlResult<Option<StoredRow>> {
        self.lock_if_outdated(table, key)?;
        let table = self.schema.mapped(table)?;
        if let Some(row) = &self.statement.service_row {
            return Ok(row.old.clone());
        }
        // The call has already been charged for reading or writing this row.
        self.attempt(|host| host.fetch_row(table, key, &mut |_| Ok(())))
    }

    fn find_conflict(
        &mut self,
        table: &SqlTable,
        index: usize,
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<StoredRow>> {
        let table = self.schema.mapped(table)?;
        self.end_load().map_err(|failure| self.abort(failure))?;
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

    fn authorize_copy(&self, table: &SqlTable) -> SqlResult<()> {
        let mapped = self.schema.table(table.definition.id);
        let grant =
            mapped.and_then(|it| self.find_login_grant(&it.collection, AccessOperation::Insert));
        // API roles have no such grant. As in 0.3.0, their policies check each copied row.
        if grant.is_some_and(|grant| !grant.check.is_empty()) {
            return Err(SqlError::unsupported("COPY FROM under row-level security", "Use INSERT."));
        }
        Ok(())
    }

    fn write_row(
        &mut self,
        table: &SqlTable,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        if let Some(old) = old {
            self.lock_if_outdated(table, &old.key)?;
        }
        let table = self.schema.mapped(table)?;
        self.statement.constraints.write_count += 1;
        if let Some(accesses) = &mut self.writer.overlay.sql.accesses {
            accesses.add_write(AccessedObject::Table(table.table.definition.id));
        }
        if let Some(row) = &mut self.statement.service_row {
            row.accept(table, new);
            return Ok(());
        }
        self.advance_load(table, old.is_none())?;
        self.attempt(|host| host.route_row(table, old, new, meter))?;
        if self.may_spill() {
            self.attempt(|host| host.release_written_rows(meter))?;
        }
        // The rows of a native request have their own allowance.
        if !self.statement.constraints.is_native {
            self.extend_budget(ACCESS_UNITS_MAX, meter);
        }
        Ok(())
    }
}

impl StatementHost for OverlayHost<'_, '_> {
    fn begin_statement(&mut self) {
        self.spill_before_nesting();
        let outer_start = self.writer.overlay.begin_statement();
        let outer_view = self.writer.overlay.replace_earlier_view(None);
        let outer_revision = self.writer.overlay.locks.snapshot_revision();
        if let Some(revision) = self.renewed_revision {
            self.writer.overlay.locks.switch_snapshot(revision);
        }
        let mut statement = RunningStatement {
            outer_start,
            outer_view,
            outer_revision,
            ..RunningStatement::default()
        };
        statement.constraints.is_replica = self.skipping_mode == TriggerMode::Replica;
        self.outer_statements.push(std::mem::replace(&mut self.statement, statement));
    }

    fn is_in_statement(&self) -> bool {
        !self.outer_statements.is_empty()
    }

    fn end_statement(&mut self) {
        // A statement that succeeds has ended its load before its checks.
        self.writer.overlay.discard_load();
        self.finish_spill();
        self.writer.overlay.resume_statement(self.statement.outer_start);
        self.writer.overlay.replace_earlier_view(self.statement.outer_view.take());
        // The first entry is no statement.
        if self.outer_statements.len() > 1 {
            self.writer.overlay.locks.switch_snapshot(self.statement.outer_revision);
        }
        self.statement = self.outer_statements.pop().unwrap_or_default();
        // The nested statement may have removed a referenced row.
        self.statement.constraints.found_keys.clear();
        if self.outer_statements.is_empty() {
            self.writer.overlay.forget_prefetched_rows();
        }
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
        self.end_load().map_err(|failure| self.abort(failure))?;
        self.statement.constraints.is_cascading = true;
        if let Some(orphan) = self.statement.orphans.pop() {
            return Ok(Some(orphan));
        }
        self.attempt(|host| host.enforce_keys(writes.end, meter))
    }

    fn check_constraints(&mut self, _: usize, meter: &mut SqlMeter) -> SqlResult<()> {
        self.attempt(|host| {
            host.check_highest_key()?;
            host.check_last_keys(meter)
        })
    }

    fn find_spool(&self) -> Option<aerodb_sql::SpoolTarget<'_>> {
        self.writer.overlay.find_spool()
    }
}

impl TransactionHost for OverlayHost<'_, '_> {
    fn is_constraint_deferrable(&self, table: &SqlTable, name: &str) -> bool {
        let stored = self.schema.table(table.definition.id);
        stored.is_some_and(|it| it.deferrable.contains_key(name))
    }

    fn is_constraint_deferred(&self, table: &SqlTable, name: &str) -> bool {
        self.is_deferred(table.definition.id, name, None)
    }

    fn find_constraint_mode(&self, name: &str) -> Option<bool> {
        self.writer.overlay.sql.deferred.modes.find(name)
    }

    fn advance_clock(&mut self, estimate_micros: i64) -> i64 {
        let last = &mut self.writer.overlay.sql.clock_micros;
        *last = estimate_micros.max(*last + 1);
        *last
    }

    fn trigger_mode(&self) -> TriggerMode {
        if self.writer.overlay.sql.skips_triggers {
            self.skipping_mode
        } else {
            TriggerMode::Origin
        }
    }

    fn truncate(&mut self, table: &SqlTable, meter: &mut SqlMeter) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        self.begin_statement();
        let result = self.attempt(|host| host.empty_with_partitions(table, meter));
        self.end_statement();
        result
    }

    fn list_truncated_with(&self, table: &SqlTable) -> Option<Vec<std::sync::Arc<SqlTable>>> {
        let table = self.schema.mapped(table).ok().filter(|it| it.kind == TableKind::Collection)?;
        let catalog = self.writer.overlay.catalog();
        let parent = catalog.by_id(table.id()).and_then(|it| catalog.find_parent(it));
        let mut referrers = Vec::new();
        for id in catalog.list_with_partitions(table.id()).into_iter().chain(parent.map(|it| it.id))
        {
            let names = self.schema.table(id)?.referenced_by().iter();
            referrers.extend(names.filter_map(|name| catalog.get(name)));
            referrers.extend(catalog.referrers(id).iter().filter_map(|(id, _)| catalog.by_id(*id)));
        }
        // A key that partitions inherit is represented by their parent.
        let ids: Vec<u32> = referrers.iter().map(|it| it.id).collect();
        referrers
            .retain(|it| catalog.find_parent(it).is_none_or(|parent| !ids.contains(&parent.id)));
        referrers.into_iter().map(|it| Some(self.schema.table(it.id)?.table.clone())).collect()
    }

    fn assign_xmin(&mut self) -> SqlResult<Option<u64>> {
        self.attempt(|host| Ok(Some(host.writer.assign_xmin()?)))
    }

    fn predict_revision(&mut self) -> Option<WriteRevision> {
        let revision = self.writer.stamp.revision;
        let overlay = &mut *self.writer.overlay;
        Some(if overlay.detached.is_some() {
            WriteRevision::Expected(*overlay.sql.expected_revision.get_or_insert(revision))
        } else {
            WriteRevision::Final(revision)
        })
    }

    fn set_outer_trigger(&mut self, table: Option<&SqlTable>) {
        self.has_auth_role = table.is_some_and(|table| self.is_written_by_auth_service(table));
    }

    fn expect_several_writers(&mut self) {
        if let Err(failure) = self.end_load() {
            self.fail(failure);
        }
        self.statement.constraints.has_several_writers = true;
    }

    fn select_partitions(&mut self, source: Option<&SqlTable>, target: Option<&SqlTable>) {
        self.statement.target_partition = target.map(|it| it.definition.id);
        if let Some(partition) = source.or(target) {
            self.writer.overlay.sql.recent_partition.set(partition.definition.id);
        }
    }

    fn prefetch_rows(&mut self, table: &SqlTable, keys: Vec<&str>) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        if table.kind != TableKind::Collection || table.is_partitioned() {
            return Ok(());
        }
        self.attempt(|host| Ok(host.writer.overlay.prefetch_rows(table.id(), keys)?))
    }

    fn prepare_insert(
        &mut self,
        table: &SqlTable,
        values: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        let table = self.schema.mapped(table)?;
        // The writer has checked the permission of a native request, and assigned its ID.
        if self.statement.constraints.is_native {
            return Ok(());
        }
        if self.is_service_request()
            && let Some(values) = values.as_deref()
            && table.id_column().is_some_and(|at| values[at].is_null())
        {
            sql::check_service_id_sequence(self.writer.overlay.catalog(), table)?;
        }
        self.attempt(|host| host.begin_insert(table, values, meter))
    }

    fn set_constraints(
        &mut self,
        names: &[String],
        is_deferred: bool,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.attempt(|host| host.change_modes(names, is_deferred, meter))
    }

    fn set_populated(&mut self, view: &SqlTable, is_populated: bool) -> SqlResult<()> {
        let record = population::describe_record(view.definition.id, is_populated);
        self.attempt(|host| {
            let target = TargetCollection::find_any(host.writer.overlay, SQL_COLLECTION, "retry")?;
            let existing = host.writer.overlay.document(target.id, &record.0)?;
            Ok(stage_system_document(host.writer, &target, record, existing)?)
        })
    }

    fn is_interactive(&self) -> bool {
        self.writer.overlay.locks.is_transaction()
    }

    fn set_searched_key(&mut self, hash: Option<u64>) {
        if self.writer.overlay.locks.is_tracked() {
            self.searched_key = hash;
        }
    }

    fn await_conflicting_row(&self, table: &SqlTable, key: &str) {
        if let Ok(table) = self.schema.mapped(table) {
            self.writer.overlay.await_row(table.id(), key, aerodb_sql::LockMode::RowShare);
        }
    }

    fn can_reveal_keys(&self, table: &SqlTable) -> bool {
        self.schema.mapped(table).is_ok_and(|table| self.is_privileged(table.id()))
    }
}

impl CursorHost for OverlayHost<'_, '_> {
    fn read_row_version(
        &mut self,
        table: &SqlTable,
        key: &str,
        visibility: RowVisibility,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::RowVersion>> {
        self.attempt(|host| host.find_row_version(table, key, visibility, meter))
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
        let since = since.downcast::<CursorSnapshot>()?;
        let overlay = &*self.writer.overlay;
        let mut ids = overlay.catalog().list_with_partitions(collection).into_iter();
        Ok(ids.any(|id| overlay.has_key_changes(id, since)))
    }

    fn count_accesses(&mut self) -> AccessCounts {
        self.writer.overlay.sql.accesses.get_or_insert_default().clone()
    }
}

impl LockHost for OverlayHost<'_, '_> {
    fn read_scanned_version(
        &mut self,
        table: &SqlTable,
        key: &str,
        meter: &mut SqlMeter,
    ) -> SqlResult<Option<aerodb_sql::RowVersion>> {
        let visibility = self.statement.cursor_rows.unwrap_or(RowVisibility::Snapshot);
        self.attempt(|host| host.find_exact_version(table, key, visibility, meter))
    }

    fn lock(&mut self, call: LockCall<'_>) -> SqlResult<bool> {
        self.attempt(|host| Ok(host.run_lock_call(call)? && host.check_cursor_lock(call)?))
    }
}

impl SequenceHost for OverlayHost<'_, '_> {
    fn authorize_sequence(&mut self, name: &str, operation: RowOperation) -> SqlResult<()> {
        self.check_sequence_scope(name, operation)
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
}

impl ServiceHost for OverlayHost<'_, '_> {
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

    fn enqueue_broadcast(&mut self, message: &aerodb_sql::ChannelMessage<'_>) -> SqlResult<()> {
        self.attempt(|host| host.queue_broadcast(message))
    }

    fn enqueue_request(&mut self, request: HttpRequest) -> SqlResult<i64> {
        self.attempt(|host| host.queue_request(request))
    }
}

impl WithoutDefinitions for OverlayHost<'_, '_> {}
