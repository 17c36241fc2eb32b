//! Takes the locks that SQL asks for: `FOR UPDATE`, `LOCK TABLE` and advisory locks. Also locks the
//! values that a constraint without a unique index, such as `EXCLUDE`, searches for.

use std::sync::Arc;

use aerodb_proto::Collection;
use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    LockCall, LockMode, LockPolicy, LockScope, RowVersion, RowVisibility, ScanCondition,
    ScanOperator, ScanRequest, SqlError, SqlMeter, SqlTable, SqlValue,
};

use super::host::{HostError, OverlayHost};
use crate::catalog::credential::AccessOperation;
use crate::catalog::field_access::FieldAccess;
use crate::catalog::policy::PolicySide;
use crate::catalog::sql::MappedTable;
use crate::decide::locks::{LockPurpose, LockTarget, require_transaction};
use crate::planted;

/// The value that `condition` requires, if all equal values of its type have one spelling.
fn describe_equality(condition: &ScanCondition<'_>) -> Option<String> {
    let ScanCondition::Test(test) = condition else { return None };
    let is_canonical = matches!(
        test.value,
        SqlValue::Int(_) | SqlValue::Text(_) | SqlValue::Uuid(_) | SqlValue::Date(_)
    );
    (test.operator == ScanOperator::Equal && is_canonical).then(|| test.value.to_string())
}

impl OverlayHost<'_, '_> {
    /// Takes, probes or releases a lock. Returns false if the lock is unavailable and the call does
    /// not wait, or if a lock to release is not held.
    pub(super) fn run_lock_call(&mut self, call: LockCall<'_>) -> Result<bool, HostError> {
        // The collection of the row, if the call concerns one.
        let id = match call {
            LockCall::ProbeRow(table, key, _) | LockCall::Row(table, key, ..)
                if self.writer.overlay.locks.is_tracked() =>
            {
                self.writer.overlay.locate_document(self.schema.mapped(table)?.id(), key)?
            }
            _ => 0,
        };
        let locks = &mut self.writer.overlay.locks;
        let is_transaction = locks.is_transaction();
        // A PostgreSQL connection has sent the statement outside `BEGIN ... COMMIT`.
        let is_autocommit =
            !is_transaction && self.request.is_some_and(|it| it.connection.is_some());
        let taken = match call {
            // Only a transaction knows which advisory locks its own connection holds.
            LockCall::Advisory(..) | LockCall::Unlock(..) | LockCall::UnlockAll
                if is_autocommit =>
            {
                Err(require_transaction())
            }
            // No connection has a transaction or a lock, so nothing can conflict.
            _ if !locks.is_tracked() => Ok(true),
            LockCall::Row(..)
                if planted!("rows-sent-before-restart")
                    && self.request.is_some_and(|run| {
                        run.connection.as_ref().is_some_and(|call| call.accepts_result_parts)
                    }) =>
            {
                Ok(true)
            }
            LockCall::ProbeRow(_, key, mode) => {
                let all_rows = LockTarget::AllRows(id).in_mode(LockMode::RowShare);
                let row = LockTarget::Row(id, key.into()).in_mode(mode);
                Ok(locks.probe(&row) && (mode == LockMode::AccessShare || locks.probe(&all_rows)))
            }
            LockCall::Row(_, key, mode, policy) => {
                if self.writer.overlay.hidden.has_marked(id) {
                    return Ok(true);
                }
                let all_rows = LockTarget::AllRows(id).in_mode(LockMode::RowShare);
                if mode != LockMode::AccessShare
                    && !locks
                        .take(all_rows, LockPurpose::Guard, policy)
                        .map_err(HostError::Request)?
                {
                    return Ok(false);
                }
                locks
                    .request(LockTarget::Table(id).in_mode(LockMode::RowShare), LockPurpose::Guard);

                locks.take(
                    LockTarget::Row(id, key.into()).in_mode(mode),
                    LockPurpose::Guard,
                    policy,
                )
            }
            LockCall::Table(table, mode, policy) => return self.lock_table(table, mode, policy),
            LockCall::Advisory(key, mode, scope, policy) => {
                locks.has_advisory_call = true;
                let request = LockTarget::Advisory(key).in_mode(mode);
                if is_transaction && scope == LockScope::Session {
                    locks.take_for_session(request, policy)
                } else {
                    locks.take(request, LockPurpose::Guard, policy)
                }
            }
            // An HTTP request has no session, and all its locks end with it.
            LockCall::Unlock(..) | LockCall::UnlockAll if !is_transaction => Ok(true),
            LockCall::Unlock(key, mode) => {
                Ok(locks.unlock(LockTarget::Advisory(key).in_mode(mode)))
            }
            LockCall::UnlockAll => {
                locks.unlock_all();
                Ok(true)
            }
        };
        taken.map_err(HostError::Request)
    }

    /// The collection that stores the row `key` of `table`.
    fn find_storage(
        &self,
        table: &SqlTable,
        key: &str,
    ) -> Result<Option<&Arc<Collection>>, HostError> {
        let overlay = &*self.writer.overlay;
        let Some(collection) = overlay.catalog().get(&self.schema.mapped(table)?.collection) else {
            return Ok(None);
        };
        Ok(overlay.catalog().by_id(overlay.locate_document(collection.id, key)?))
    }

    /// Checks a lock inside the source of a cursor, which cannot test a changed row again. Returns
    /// false if `SKIP LOCKED` passes over the row.
    pub(super) fn check_cursor_lock(&self, call: LockCall<'_>) -> Result<bool, HostError> {
        let (LockCall::ProbeRow(table, key, _) | LockCall::Row(table, key, ..)) = call else {
            return Ok(true);
        };
        if self.statement.cursor_rows != Some(RowVisibility::Snapshot) {
            return Ok(true);
        }
        let overlay = &*self.writer.overlay;
        let Some(collection) = self.find_storage(table, key)? else { return Ok(true) };
        let is_own =
            overlay.is_staged(collection.id, key) || overlay.hidden.has_marked(collection.id);
        if !is_own && overlay.earlier_revision().is_none() {
            return Ok(true);
        }
        let known = overlay.before_statement(collection.id, key)?.map(|it| it.body);
        if known == overlay.document(collection.id, key)?.map(|it| it.body) {
            Ok(true)
        } else if matches!(call, LockCall::ProbeRow(..)) {
            Ok(!is_own)
        } else if is_own {
            Err(SqlError::early_cursor_effects().into())
        } else {
            Err(SqlError::concurrent_cursor_update().into())
        }
    }

    /// Like [`Self::find_exact_version`], but only as exact as a lock needs it.
    pub(super) fn find_row_version(
        &self,
        table: &SqlTable,
        key: &str,
        visibility: RowVisibility,
        meter: &mut SqlMeter,
    ) -> Result<Option<RowVersion>, HostError> {
        let overlay = &*self.writer.overlay;
        // A command never sees the writes of others, so it need not read the revision.
        if !overlay.locks.is_transaction()
            && let Some(collection) = self.find_storage(table, key)?
            && overlay.count_own_writes(collection.id, key, visibility) == 0
        {
            meter.spend(1)?;
            return Ok(Some(RowVersion::Committed { revision: 0, created_ms: 0 }));
        }
        self.find_exact_version(table, key, visibility, meter)
    }

    /// The version of the row `key`.
    pub(super) fn find_exact_version(
        &self,
        table: &SqlTable,
        key: &str,
        visibility: RowVisibility,
        meter: &mut SqlMeter,
    ) -> Result<Option<RowVersion>, HostError> {
        let overlay = &*self.writer.overlay;
        let Some(collection) = self.find_storage(table, key)? else { return Ok(None) };
        let write_count = overlay.count_own_writes(collection.id, key, visibility);
        if write_count > 0 {
            meter.spend(1)?;
            let stored = overlay.base(collection.id, key)?;
            let spill_revision = overlay.hidden.find_spill_revision(collection.id, stored.as_ref());
            return Ok(Some(RowVersion::Uncommitted { write_count, spill_revision }));
        }
        let document = match visibility {
            RowVisibility::Snapshot => overlay.before_statement(collection.id, key)?,
            RowVisibility::Latest => overlay.document(collection.id, key)?,
        };
        meter.charge_read(document.as_ref().map_or(0, |it| it.body.len()))?;
        let spill_revision = overlay.hidden.find_spill_revision(collection.id, document.as_ref());
        if spill_revision.is_some() {
            return Ok(Some(RowVersion::Uncommitted { write_count: 0, spill_revision }));
        }
        Ok(document
            .map(|it| RowVersion::Committed { revision: it.xmin(), created_ms: it.created_ms }))
    }

    /// Runs `LOCK TABLE`. In a session, a role needs the `UPDATE` privilege on the whole table,
    /// or another one that suffices for `mode`. The owner can also lock what SQL cannot change.
    fn lock_table(
        &mut self,
        table: &SqlTable,
        mode: LockMode,
        policy: LockPolicy,
    ) -> Result<bool, HostError> {
        use AccessOperation::{Delete, Insert, Select, Update};
        let table = self.schema.mapped(table)?;
        let is_owner = self.principal().is_some_and(|who| who.is_developer());
        if self.writer.overlay.locks.is_transaction() && !is_owner {
            let sufficient_privileges: &[AccessOperation] = match mode {
                LockMode::AccessShare => &[Select, Insert, Delete],
                LockMode::RowShare | LockMode::RowExclusive => &[Insert, Delete],
                _ => &[Delete],
            };
            // `UPDATE` permits every mode. It is checked last, so that its error is reported.
            let mut others = sufficient_privileges.iter();
            if others.all(|operation| self.check_table_privilege(table, *operation).is_err()) {
                self.check_table_privilege(table, Update)?;
            }
        }
        for id in self.writer.overlay.catalog().list_with_partitions(table.id()) {
            let request = LockTarget::Table(id).in_mode(mode);
            let taken = self.writer.overlay.locks.take(request, LockPurpose::Explicit, policy);
            if !taken.map_err(HostError::Request)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Fails unless the caller has the privilege for `operation` on the table itself, and not only
    /// on some of its columns.
    fn check_table_privilege(
        &self,
        table: &MappedTable,
        operation: AccessOperation,
    ) -> Result<(), HostError> {
        self.find_access(table, operation, PolicySide::Before)?;
        if !self.is_definer
            && let Some(principal) = self.principal()
            && let Some(collection) = self.writer.overlay.catalog().get(&table.collection)
            && !FieldAccess::of(collection, principal, operation).is_all()
        {
            let message = format!("permission denied for table {}", table.table.definition.name);
            let mut error = SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message);
            error.hint = Some("Grant the privilege on the whole table to lock it.".to_owned());
            return Err(error.into());
        }
        Ok(())
    }

    /// Requests locks if the scan must not miss the rows that other transactions are writing.
    pub(super) fn lock_for_scan(&mut self, request: &ScanRequest<'_>) {
        let overlay = &mut *self.writer.overlay;
        overlay.locks.has_scanned = true;
        // DDL that validates or rewrites all rows blocks other writers of the table.
        if overlay.locks.locks_scanned_tables
            && let Ok(table) = self.schema.mapped(request.table)
        {
            for id in overlay.catalog().list_with_partitions(table.id()) {
                overlay.request_lock(LockTarget::Table(id), LockMode::ShareRowExclusive);
            }
        }
        self.lock_searched_values(request);
    }

    /// Locks what a constraint's search for a conflicting row examines. Two rows can only conflict
    /// if their searches have the same key and equality conditions, so those name the lock.
    fn lock_searched_values(&self, request: &ScanRequest<'_>) {
        let Some(key) = self.searched_key else { return };
        // Tests can enable this deliberate bug, to verify that they detect a missing lock.
        if planted!("constraint-unlocked") {
            return;
        }
        let mut values: Vec<_> = request.conditions.iter().filter_map(describe_equality).collect();
        values.sort_unstable();
        let target = LockTarget::of_value(request.table.definition.id, (key, values));
        self.writer.overlay.request_lock(target, LockMode::Exclusive);
    }
}
