//! The state of [`OverlayHost`], through which the SQL interpreter reads and writes the overlay.
//!
//! `callbacks` implements the interpreter's interface, and `failures` converts errors.

mod callbacks;
mod failures;
mod sleeps;
mod spilling;
mod truncation;

use std::collections::BTreeMap;

use aerodb_proto::{NewDocument, Refusal, RunSql};
use aerodb_sql::{CascadeAction, RowVisibility, SqlError, SqlMeter, SqlResult, TriggerMode};

use super::keys::constraints::ConstraintQueue;
use super::keys::deferred::ConstraintModes;
use super::loads::LoadStage;
use super::native::{RequestedRow, ServiceRow};
use super::source::AppliedState;
use super::staging::ProposedRow;
use crate::catalog::credential::Principal;
use crate::catalog::sql::SqlSchema;
use crate::decide::access::guard::PolicyGuard;
use crate::decide::base::error::DecideError;
use crate::decide::locks::UsedSequences;
use crate::decide::overlay::OverlaySavepoint;
use crate::decide::write::target::TargetCollection;
use crate::decide::write::writer::OverlayWriter;
use crate::document::body;
use crate::prepare::{SystemCollection, SystemWrite};
use crate::query::sql::NoticeLog;
use crate::query::view::StateView;
use crate::storage::error::Error;
use crate::storage::state::record::DocumentRecord;
pub(super) use failures::HostError;

/// The state that a failed exception block restores.
struct BlockSavepoint {
    overlay: OverlaySavepoint,
    request_count: usize,
    modes: ConstraintModes,
    sequences: UsedSequences,
}

/// A statement that is running.
#[derive(Default)]
pub(super) struct RunningStatement {
    /// The position in the overlay's undo log at which the enclosing statement began.
    outer_start: usize,
    /// The committed state of the enclosing statement, unless that is the latest one.
    outer_view: Option<std::sync::Arc<StateView>>,
    /// The revision against which the locks of the enclosing statement are checked.
    outer_revision: u64,
    /// What its scans return, if it reads for a cursor.
    pub(super) cursor_rows: Option<RowVisibility>,
    /// The row being written is returned, so the caller must be allowed to read it.
    pub(super) is_row_returned: bool,
    /// The table that the statement writes without reading any of its columns.
    pub(super) blind_table: Option<u32>,
    /// The ID of the partition that receives the row which is being written.
    pub(super) target_partition: Option<u32>,
    /// The partitioned table whose lock the statement has requested last.
    pub(super) locked_parent: std::cell::Cell<Option<u32>>,
    /// The collection of the row that was written last.
    pub(super) last_target: Option<TargetCollection>,
    /// An uncommitted table and its highest inserted key, which its ID counter may still lack.
    pub(super) highest_key: Option<(u32, u64)>,
    /// The row being written, if it was converted for the policies.
    pub(super) proposed: Option<Box<ProposedRow>>,
    /// Set while the row of a native request is written.
    pub(super) requested: Option<Box<RequestedRow>>,
    /// Set while a row is written that its service stores.
    pub(super) service_row: Option<Box<ServiceRow>>,
    pub(super) constraints: ConstraintQueue,
    pub(super) load: LoadStage,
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
    /// The trigger mode that applies while the command skips triggers.
    pub(super) skipping_mode: TriggerMode,
    /// A trigger is running as `supabase_auth_admin`.
    pub(super) has_auth_role: bool,
    /// The table whose locked rows are about to be deleted, and not updated.
    pub(super) locked_for_delete: Option<u32>,
    /// The hash of the constraint and key that a trigger is searching for, if locks are tracked.
    pub(super) searched_key: Option<u64>,
    /// Set for a script that may switch roles.
    pub(super) assumed: Option<super::AssumedCallers<'w>>,
    /// The innermost statement, and those that enclose it.
    pub(super) statement: RunningStatement,
    outer_statements: Vec<RunningStatement>,
    savepoints: Vec<BlockSavepoint>,
    /// The revision of the latest snapshot, if one was taken after a sleep.
    renewed_revision: Option<u64>,
    /// The last values of the sequences that the run has changed.
    pub(super) sequences: BTreeMap<String, i64>,
    /// The entries of `sequences` that `setval(..., false)` has written last.
    pub(super) restarts: BTreeMap<String, i64>,
    /// The uses of sequences that are known to be within the scope of the caller's key.
    pub(super) sequences_in_scope: Vec<(String, aerodb_sql::RowOperation)>,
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
            skipping_mode: request
                .map_or(TriggerMode::Off, |run| TriggerMode::of_skipping_request(&run.settings)),
            has_auth_role: false,
            locked_for_delete: None,
            searched_key: None,
            assumed: None,
            statement: RunningStatement::default(),
            outer_statements: Vec::new(),
            savepoints: Vec::new(),
            renewed_revision: None,
            sequences: BTreeMap::new(),
            restarts: BTreeMap::new(),
            sequences_in_scope: Vec::new(),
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
                let effect = crate::decide::commands::system::ensure(
                    overlay,
                    declaration,
                    self.writer.stamp,
                )?;
                overlay.sql.catalog_effects.extend(effect);
            }
        }
        Ok(TargetCollection::find_any(overlay, collection.name, "retry")?)
    }

    /// Like [`Self::attempt`], but also raises the interpreter's work limit by the units that
    /// `read` used, as writing a row does. Otherwise a loop that inserts missing rows could succeed
    /// the first time, and exceed the limit on a second run, in which it only reads.
    fn attempt_read<T>(
        &mut self,
        meter: &mut SqlMeter,
        read: impl FnOnce(&mut Self, &mut SqlMeter) -> Result<T, HostError>,
    ) -> SqlResult<T> {
        let earlier_units = meter.units();
        let result = self.attempt(|host| read(host, meter))?;
        let available = self.writer.overlay.sql.budget.count_scan_units_left();
        let added = self.extend_budget((meter.units() - earlier_units).min(available), meter);
        self.writer.overlay.sql.budget.scan_units += added;
        Ok(result)
    }

    /// Raises the work limit by up to `units`, as the budget allows. Returns the increase.
    fn extend_budget(&mut self, units: u64, meter: &mut SqlMeter) -> u64 {
        let ceiling = self.writer.meter.remaining() / super::WORK_UNITS_PER_SQL_UNIT;
        let budget = &mut self.writer.overlay.sql.budget;
        let added = meter.raise_work_limit(budget.extra_units_allowed(units), ceiling);
        budget.added_units += added;
        added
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
