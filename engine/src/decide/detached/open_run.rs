//! The state of a *detached run*: a write that executes on a worker thread instead of the leader's
//! decide task. It reads a snapshot, and stages its changes in a private overlay.
//!
//! An ordinary large write is a single step. A SQL transaction has any number, each with data
//! statements or definitions. After a step has failed, the run can only be finished with that
//! error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use aerodb_proto::command::Op;
use aerodb_proto::sql_transaction_step::Action;
use aerodb_proto::{
    ChangeCatalog, Command, Outcome, Refusal, SqlStatementStep, SqlTransaction, SqlTransactionStep,
    SystemWrite, outcome,
};
use aerodb_sql::{SessionState, SqlLimits};

use super::batched::BatchPlan;
use super::definitions::{self, DefinitionSteps};
use super::staged_catalog::StagedCatalog;
use super::{
    LockingFailure, RunResult, StagedRun, builds, check_entry_size, is_large_result,
    measure_effects,
};
use crate::base::work::WorkMeter;
use crate::catalog::credential::Principal;
use crate::catalog::policy::SettingScope;
use crate::catalog::sql::to_refusal;
use crate::decide::admission::caller;
use crate::decide::base::detachable::{BATCH_ADVICE, may_write_large};
use crate::decide::base::error::DecideError;
use crate::decide::base::{CommitStamp, refusal};
use crate::decide::conflicts::read_set::{ReadSet, RecordingSnapshot};
use crate::decide::decider::Decider;
use crate::decide::hidden::ENTRY_BYTES_MAX;
use crate::decide::locks::{CommandLocks, LockRole};
use crate::decide::overlay::{DetachedState, Overlay, SpillState};
use crate::decide::sql::StatementSteps;
use crate::decide::write::writer::OverlayWriter;
use crate::engine::Engine;
use crate::query::sql::{READ_RESULT_BYTES_MAX, WRITE_RESULT_BYTES_MAX};
use crate::query::view::StateView;
use crate::storage::error::Error;

/// The Raft term of a run's private decider, which never proposes a log entry.
const UNUSED_TERM: u64 = 0;
/// The work limit of a transaction that only its client's timeouts can end.
const UNLIMITED_WORK: u64 = u64::MAX / 4;
/// The work limit of an attempt on an async task.
const INLINE_WORK_MAX: u64 = 1_000_000;

/// A run that has begun and not finished.
pub(in crate::decide) struct OpenRun {
    pub(in crate::decide) context: StepContext,
    pub(in crate::decide) statements: StatementSteps,
    /// What the statements of a connection leave for later ones, such as deferred triggers.
    pub(in crate::decide) connection: SessionState,
    /// Set by the first step that has definitions.
    pub(in crate::decide) definitions: Option<DefinitionSteps>,
    /// The ID of the first collection that the run creates.
    pub(in crate::decide) first_collection_id: u32,
}

/// The snapshot, overlay, clock and caller that the steps of a run share.
pub(in crate::decide) struct StepContext {
    pub(in crate::decide) decider: Decider,
    pub(in crate::decide) view: Arc<StateView>,
    /// The provisional revision and time of all steps.
    pub(in crate::decide) stamp: CommitStamp,
    /// The leader's wall clock, for checking credentials and policies. `stamp.time_ms` is the time
    /// that writes get, which is adjusted for a clock that has moved backwards.
    pub(in crate::decide) now_ms: u64,
    caller: Option<aerodb_proto::Caller>,
    pub(super) principal: Option<Principal>,
    has_raised_limits: bool,
}

impl StepContext {
    /// Calls `run` with a writer that has a fresh work budget.
    pub(in crate::decide) fn write<T>(
        &mut self,
        run: impl FnOnce(&mut OverlayWriter<'_>) -> T,
    ) -> T {
        let work_max = if self.decider.overlay.is_inline() {
            INLINE_WORK_MAX
        } else if self.decider.overlay.spill.is_allowed {
            UNLIMITED_WORK
        } else {
            self.decider.limits.command_steps_max
        };
        let mut writer = OverlayWriter {
            overlay: &mut self.decider.overlay,
            stamp: self.stamp,
            limits: &self.decider.limits,
            meter: &WorkMeter::with_limit(work_max),
            caller: self.caller.as_ref(),
            principal: self.principal.as_ref(),
            guard: None,
            // Saving a restorable copy before a destructive change is left to the commit.
            snapshot_first: false,
        };
        writer.allow_work_for(writer.overlay.staged_count());
        run(&mut writer)
    }

    /// Whether the caller gets the higher limits of large writes.
    fn may_be_large(&self) -> bool {
        may_write_large(self.principal.as_ref())
    }

    /// Switches to the limits of large writes, which may return as much data as a read.
    fn raise_limits(&mut self) {
        let Some(state) = &mut self.decider.overlay.detached else { return };
        self.decider.limits = Arc::new(state.limits.for_large_write());
        state.limits = self.decider.limits.clone();
        state.sql_limits = SqlLimits::LARGE;
        state.result_bytes_max = READ_RESULT_BYTES_MAX;
        self.has_raised_limits = true;
    }

    /// Lifts the limits on the size of an interactive transaction while its caller has full rights.
    fn choose_transaction_limits(&mut self) {
        let overlay = &mut self.decider.overlay;
        overlay.spill.is_allowed =
            self.principal.as_ref().is_some_and(Principal::can_run_transactions);
        if let Some(state) = &mut overlay.detached {
            state.sql_limits = if overlay.spill.is_allowed {
                state.view.allow_spilling(SqlLimits::STREAMING)
            } else {
                SqlLimits::LARGE
            };
        }
    }
}

impl OpenRun {
    pub(in crate::decide) fn begin(
        engine: &Arc<Engine>,
        view: Arc<StateView>,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Self {
        let (meta, catalog, snapshot) = view.share_state();
        let mut decider = Decider::begin_at(engine.clone(), UNUSED_TERM, meta, catalog);
        decider.overlay.detached = Some(Box::new(DetachedState {
            view: view.clone(),
            snapshot: Arc::new(RecordingSnapshot::new(snapshot, meta.revision, is_cancelled)),
            limits: decider.limits.clone(),
            sql_limits: SqlLimits::DETACHED,
            result_bytes_max: WRITE_RESULT_BYTES_MAX,
            loaded_tables: BTreeSet::new(),
            loaded_bytes: 0,
            prefetched: Default::default(),
            effect_bytes: 0,
            checked_document: None,
            is_inline: false,
            sleeper: None,
        }));
        decider.overlay.locks.role = LockRole::Detached;
        let time_ms = decider.times.command_time_ms(now_ms);
        let stamp = CommitStamp { revision: decider.revision + 1, time_ms };
        decider.overlay.spill = SpillState::new(meta, time_ms);
        Self {
            first_collection_id: decider.overlay.next_collection_id(),
            context: StepContext {
                decider,
                view,
                stamp,
                now_ms,
                caller: None,
                principal: None,
                has_raised_limits: false,
            },
            statements: StatementSteps::default(),
            connection: SessionState::default(),
            definitions: None,
        }
    }

    pub(in crate::decide) fn overlay(&mut self) -> &mut Overlay {
        &mut self.context.decider.overlay
    }

    pub(in crate::decide) fn set_secret(&mut self, secret: [u8; 32]) {
        self.context.decider.set_secret(secret);
    }

    /// Makes the steps run with the rights and limits of the caller of `command`.
    pub(in crate::decide) fn authorize(&mut self, command: &Command) -> Result<(), DecideError> {
        let context = &mut self.context;
        context.principal = caller::check(&context.decider.overlay, command, context.now_ms)??;
        context.caller.clone_from(&command.caller);
        // Each request of a connection is authorized again, but the limits are raised only once.
        if context.may_be_large() && !context.has_raised_limits {
            context.raise_limits();
        }
        if context.has_raised_limits && context.decider.overlay.locks.is_transaction() {
            context.choose_transaction_limits();
        }
        Ok(())
    }

    /// Runs an ordinary write as the only step.
    pub(super) fn run_command(
        &mut self,
        command: &Command,
    ) -> Result<outcome::Result, DecideError> {
        let StepContext { decider, stamp, now_ms, principal, .. } = &mut self.context;
        let principal = principal.as_ref();
        // A scheduled job has no principal.
        decider.overlay.spill.can_plan_clears = matches!(command.op, Some(Op::RunSql(_)))
            && principal.is_none_or(Principal::can_run_transactions);
        let meter = WorkMeter::with_limit(decider.limits.command_steps_max);
        let evaluated = decider.evaluate(command, principal, &meter, (stamp.time_ms, *now_ms));
        decider.report_sql(command, principal, &meter);
        Ok(evaluated?.into_result())
    }

    /// Runs all steps of `transaction`, which is the operation of `command`.
    pub(super) fn run_steps(
        &mut self,
        command: &Command,
        transaction: &SqlTransaction,
    ) -> Result<outcome::Result, DecideError> {
        let overlay = &mut self.context.decider.overlay;
        if !self.context.view.has_definitions_of(transaction.catalog_revision) {
            let detail = "the catalog changed while the transaction was planned: retry the request";
            return Err(refusal("conflict", detail).into());
        }
        overlay.sql.begin_command(command);
        let _settings = SettingScope::begin();
        transaction.steps.iter().try_for_each(|step| self.run_planned_step(step))?;
        self.fire_deferred_triggers()?;
        self.end_steps(command.audit.as_ref())
    }

    /// Fires the triggers that the steps have deferred, with the settings that they have left.
    fn fire_deferred_triggers(&mut self) -> Result<(), DecideError> {
        if !self.statements.session.has_deferred_triggers() {
            return Ok(());
        }
        let firing = SqlStatementStep::default();
        self.context.write(|writer| self.statements.run(writer, &firing))
    }

    /// Runs the next step of a SQL transaction.
    pub(in crate::decide) fn run_planned_step(
        &mut self,
        step: &SqlTransactionStep,
    ) -> Result<(), DecideError> {
        match &step.action {
            Some(Action::Run(run)) => self.context.write(|writer| self.statements.run(writer, run)),
            Some(Action::Truncate(truncation)) => {
                self.context.write(|writer| self.statements.truncate(writer, truncation))
            }
            Some(Action::Define(change)) => {
                self.define(change)
                    .map_err(|error| error.with_index(self.statements.position()))?;
                self.statements.push_empty_result();
                Ok(())
            }
            None => {
                let detail = "this server version does not support the step";
                Err(refusal("unknown_operation", detail).into())
            }
        }
    }

    /// Changes the transaction's catalog. Its deferred triggers stay pending.
    fn define(&mut self, change: &ChangeCatalog) -> Result<(), DecideError> {
        let has_triggers = self.statements.session.has_deferred_triggers();
        let former = has_triggers.then(|| self.overlay().catalog().sql().clone());
        let definitions = self.definitions.get_or_insert_default();
        self.context.write(|writer| definitions.run(writer, change))?;
        if let Some(former) = former {
            let current = self.context.decider.overlay.catalog().sql();
            let session = &mut self.statements.session;
            let spool = self.context.decider.overlay.find_spool();
            let rebound = session.rebind_triggers(former.catalog(), current.catalog(), spool);
            rebound.map_err(|error| to_refusal(&error))?;
        }
        Ok(())
    }

    /// Completes the steps of a SQL transaction, and returns their results.
    pub(in crate::decide) fn end_steps(
        &mut self,
        audit: Option<&SystemWrite>,
    ) -> Result<outcome::Result, DecideError> {
        if let Some(definitions) = &mut self.definitions {
            // Add the existing rows to the indexes that the transaction has created.
            definitions.entries = builds::stage_entries(&mut self.context.decider.overlay)?;
        }
        self.overlay().spill_for_commit()?;
        let statements = std::mem::take(&mut self.statements);
        self.context.write(|writer| statements.finish(writer, audit))
    }

    /// Takes the reads and locks of a run that has failed, if its SQL has asked for a lock.
    pub(super) fn take_locking_failure(&mut self) -> Option<LockingFailure> {
        let overlay = self.overlay();
        if !overlay.locks.has_explicit_request {
            return None;
        }
        let reads = overlay.detached.as_ref()?.snapshot.take_reads();
        let empty = CommandLocks::new(overlay.locks.table.clone());
        Some(LockingFailure { reads, locks: std::mem::replace(&mut overlay.locks, empty) })
    }

    /// Collects the reads and the staged changes, for validation on the decide task.
    pub(in crate::decide) fn finish(
        self,
        result: Result<outcome::Result, DecideError>,
    ) -> Result<RunResult, Error> {
        let may_write_many_rows = self.context.may_be_large() && self.definitions.is_none();
        let StepContext { mut decider, stamp, .. } = self.context;
        let overlay = &mut decider.overlay;
        let Some(state) = overlay.detached.take() else {
            return Err(Error::Inconsistent("a detached run has lost its snapshot".into()));
        };

        // A run that has failed, or is too large for a log entry, commits nothing.
        let new_index_bytes =
            self.definitions.as_ref().map_or(0, |it| measure_effects(&it.entries));
        let effect_bytes = state.effect_bytes + new_index_bytes;
        let checked = result.and_then(|result| {
            check_entry_size(effect_bytes, &result, &state.limits)?;
            Ok(result)
        });
        let mut result = match checked {
            Ok(result) => result,
            Err(DecideError::Failed(error)) => return Err(error),
            Err(DecideError::Refused(mut refused)) => {
                if may_write_many_rows && refused.code == "too_large" {
                    refused.detail = format!("{}. {BATCH_ADVICE}", refused.detail);
                }
                return Ok(finish_without_commit(stamp, outcome::Result::Refusal(refused)));
            }
        };

        let staged_count = overlay.staged_count();
        let ordinary_limits = decider.engine.limits();
        let has_many_rows = staged_count > ordinary_limits.bulk_documents_max;
        let exceeds_entry =
            staged_count > ordinary_limits.entry_documents_max || effect_bytes > ENTRY_BYTES_MAX;
        // An interactive transaction has written its batches already.
        let needs_batches = exceeds_entry && may_write_many_rows && !overlay.locks.is_transaction();
        let mut batched =
            if needs_batches { overlay.choose_batched_collections() } else { Vec::new() };
        if overlay.spill.can_plan_clears {
            batched.retain(|id| !overlay.hidden.has_marked(*id));
            batched.extend(overlay.hidden.list_marked());
        }
        if !batched.is_empty() {
            overlay.request_locks_for_batches();
        }

        let catalog = StagedCatalog::take(overlay, self.first_collection_id, self.definitions);
        let has_writes = staged_count > 0
            || !overlay.hidden.is_empty()
            || !overlay.locks.sequences.used.is_empty();
        let needs_validation = has_writes || overlay.locks.has_explicit_request;
        if !needs_validation && catalog.is_none() && overlay.sql.audited_reads.is_empty() {
            return Ok(finish_without_commit(stamp, result));
        }

        let reads = collect_reads(&state.snapshot, overlay, catalog.as_ref());
        let plan = (!batched.is_empty())
            .then(|| BatchPlan::split_off(overlay, &batched, &mut result, effect_bytes))
            .transpose()?;
        Ok(RunResult::Staged(Box::new(StagedRun {
            reads,
            stamp,
            writes: overlay.take_staged(),
            hidden: std::mem::take(&mut overlay.hidden),
            sql: std::mem::take(&mut overlay.sql),
            locks: decider.overlay.locks,
            catalog,
            is_large: has_many_rows
                || plan.is_some()
                || effect_bytes > ordinary_limits.transaction_bytes_max
                || is_large_result(&result),
            plan,
            result,
        })))
    }
}

/// The result of a run that was refused or has changed nothing.
fn finish_without_commit(stamp: CommitStamp, result: outcome::Result) -> RunResult {
    let snapshot_revision = stamp.revision - 1;
    RunResult::Read(Outcome {
        revision: snapshot_revision,
        time_ms: stamp.time_ms,
        result: Some(result),
        ..Outcome::default()
    })
}

/// Collects the reads that a concurrent write would invalidate.
fn collect_reads(
    snapshot: &RecordingSnapshot,
    overlay: &Overlay,
    catalog: Option<&StagedCatalog>,
) -> ReadSet {
    if !snapshot.is_recording() {
        return ReadSet::default();
    }
    let mut reads = snapshot.take_reads();
    for table in catalog.into_iter().flat_map(StagedCatalog::list_tables) {
        reads.add_collection(table);
    }
    if overlay.spill.can_plan_clears {
        overlay.hidden.list_marked().for_each(|table| reads.add_cleared_table(table));
    }
    // Written documents count as read, because apply stops the node if an effect names the wrong
    // previous version.
    for (collection, id, ..) in overlay.staged_documents() {
        reads.add_document(collection, id);
    }
    reads
}

/// Computes the catalog after each definition step of a transaction, on any node, so that the next
/// step can be planned. It is a run that examines no rows and never commits.
pub struct CatalogPreview {
    context: StepContext,
}

impl CatalogPreview {
    /// Starts from the catalog of `view`.
    pub fn begin(engine: &Arc<Engine>, view: Arc<StateView>) -> Self {
        let now_ms = view.time_ms();
        let context = OpenRun::begin(engine, view, now_ms, Arc::default()).context;
        Self { context }
    }

    /// The original view with the catalog that the changes so far leave.
    pub fn view(&self) -> StateView {
        self.context.view.with_planned_catalog(self.context.decider.overlay.catalog().clone())
    }

    /// Makes `change`, or returns why the leader would refuse it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn apply(&mut self, change: &ChangeCatalog) -> Result<Result<(), Refusal>, Error> {
        match self.context.write(|writer| definitions::preview(writer, change)) {
            Ok(()) => Ok(Ok(())),
            Err(DecideError::Refused(refused)) => Ok(Err(refused)),
            Err(DecideError::Failed(error)) => Err(error),
        }
    }
}
