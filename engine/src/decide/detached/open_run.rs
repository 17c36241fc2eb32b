//! The state of a *detached run*: a write that executes on a worker thread instead of the leader's
//! decide task. It reads a snapshot, and stages its changes in a private overlay.
//!
//! An ordinary large write is a single step. A SQL transaction has any number, each with data
//! statements or definitions. After a step has failed, the run can only be finished with that
//! error.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use aerodb_proto::sql_transaction_step::Action;
use aerodb_proto::{
    ChangeCatalog, Command, Outcome, Refusal, SqlTransaction, SqlTransactionStep, SystemWrite,
    outcome,
};
use aerodb_sql::{SessionState, SqlLimits};

use super::definitions::{self, DefinitionSteps};
use super::staged_catalog::StagedCatalog;
use super::{
    BATCH_ADVICE, DetachedState, RecordingSnapshot, RunResult, StagedRun, builds, check_entry_size,
    is_large_result, may_write_large, measure_effects,
};
use crate::base::work::WorkMeter;
use crate::catalog::credential::Principal;
use crate::catalog::policy::SettingScope;
use crate::decide::error::DecideError;
use crate::decide::locks::LockRole;
use crate::decide::overlay::Overlay;
use crate::decide::sql::StatementSteps;
use crate::decide::writer::{CommitStamp, OverlayWriter};
use crate::decide::{Decider, caller, refusal};
use crate::engine::Engine;
use crate::query::sql::{READ_RESULT_BYTES_MAX, WRITE_RESULT_BYTES_MAX};
use crate::query::view::StateView;
use crate::storage::error::Error;

/// A run that has begun and not finished.
pub(super) struct OpenRun {
    pub(super) context: StepContext,
    pub(super) statements: StatementSteps,
    /// What the statements of a connection leave for later ones, such as deferred triggers.
    pub(super) connection: SessionState,
    /// Set by the first step that has definitions.
    pub(super) definitions: Option<DefinitionSteps>,
    /// The ID of the first collection that the run creates.
    pub(super) first_collection_id: u32,
}

/// The snapshot, overlay, clock and caller that the steps of a run share.
pub(super) struct StepContext {
    pub(super) decider: Decider,
    pub(super) view: Arc<StateView>,
    /// The provisional revision and time of all steps.
    pub(super) stamp: CommitStamp,
    pub(super) now_ms: u64,
    caller: Option<aerodb_proto::Caller>,
    principal: Option<Principal>,
}

impl StepContext {
    /// Calls `run` with the work budget of one step.
    pub(super) fn write<T>(&mut self, run: impl FnOnce(&mut OverlayWriter<'_>) -> T) -> T {
        let mut writer = OverlayWriter {
            overlay: &mut self.decider.overlay,
            stamp: self.stamp,
            limits: &self.decider.limits,
            meter: &WorkMeter::with_limit(self.decider.limits.command_steps_max),
            caller: self.caller.as_ref(),
            principal: self.principal.as_ref(),
            guard: None,
            // The commit takes the snapshot.
            snapshot_first: false,
        };
        writer.allow_work_for(writer.overlay.staged_count());
        run(&mut writer)
    }

    /// Whether the caller gets the higher limits of large writes.
    fn may_be_large(&self) -> bool {
        may_write_large(self.principal.as_ref(), self.decider.feature_level())
    }
}

impl OpenRun {
    pub(super) fn begin(
        engine: &Arc<Engine>,
        view: Arc<StateView>,
        now_ms: u64,
        is_cancelled: Arc<AtomicBool>,
    ) -> Self {
        let (meta, catalog, snapshot) = view.share_state();
        let mut decider = Decider::begin_at(engine.clone(), 0, meta, catalog);
        decider.overlay.detached = Some(Box::new(DetachedState {
            view: view.clone(),
            snapshot: Arc::new(RecordingSnapshot::new(snapshot, meta.revision, is_cancelled)),
            limits: decider.limits.clone(),
            sql_limits: SqlLimits::DETACHED,
            result_bytes_max: WRITE_RESULT_BYTES_MAX,
            loaded_tables: BTreeSet::new(),
            loaded_bytes: 0,
            effect_bytes: 0,
        }));
        decider.overlay.locks.role = LockRole::Detached;
        let time_ms = decider.times.command_time_ms(now_ms, decider.feature_level());
        let stamp = CommitStamp { revision: decider.revision + 1, time_ms };
        Self {
            first_collection_id: decider.overlay.next_collection_id(),
            context: StepContext { decider, view, stamp, now_ms, caller: None, principal: None },
            statements: StatementSteps::default(),
            connection: SessionState::default(),
            definitions: None,
        }
    }

    pub(super) fn overlay(&mut self) -> &mut Overlay {
        &mut self.context.decider.overlay
    }

    pub(super) fn set_secret(&mut self, secret: [u8; 32]) {
        self.context.decider.set_secret(secret);
    }

    /// Makes the steps run with the rights and limits of the caller of `command`.
    pub(super) fn authorize(&mut self, command: &Command) -> Result<(), DecideError> {
        let context = &mut self.context;
        context.principal = caller::check(&context.decider.overlay, command, context.now_ms)??;
        context.caller.clone_from(&command.caller);
        // Raise the limits only once, although each step of a connection is authorized again. A
        // raised `result_bytes_max` shows that this has been done.
        if context.may_be_large()
            && let Some(state) = &mut context.decider.overlay.detached
            && state.result_bytes_max < READ_RESULT_BYTES_MAX
        {
            context.decider.limits = Arc::new(state.limits.for_large_write());
            state.limits = context.decider.limits.clone();
            state.sql_limits = SqlLimits::LARGE;
            state.result_bytes_max = READ_RESULT_BYTES_MAX;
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
        overlay.require_level(aerodb_proto::FEATURE_LEVEL_10, "A transaction with definitions")?;
        if transaction.catalog_revision != self.context.view.catalog_revision() {
            let detail = "the catalog changed while the transaction was planned: retry the request";
            return Err(refusal("conflict", detail).into());
        }
        overlay.sql.begin_command(command);
        let _settings = SettingScope::begin();
        transaction.steps.iter().try_for_each(|step| self.step(step))?;
        self.end_steps(command.audit.as_ref())
    }

    /// Runs the next step of a SQL transaction.
    pub(super) fn step(&mut self, step: &SqlTransactionStep) -> Result<(), DecideError> {
        match &step.action {
            Some(Action::Run(run)) => self.context.write(|writer| self.statements.run(writer, run)),
            Some(Action::Define(change)) => {
                let definitions = self.definitions.get_or_insert_default();
                self.context
                    .write(|writer| definitions.run(writer, change))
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

    /// Completes the steps of a SQL transaction, and returns their results.
    pub(super) fn end_steps(
        &mut self,
        audit: Option<&SystemWrite>,
    ) -> Result<outcome::Result, DecideError> {
        if let Some(definitions) = &mut self.definitions {
            definitions.entries = builds::stage_entries(&mut self.context.decider.overlay)?;
        }
        let statements = std::mem::take(&mut self.statements);
        self.context.write(|writer| statements.finish(writer, audit))
    }

    /// Collects the reads and the staged changes, for validation on the decide task.
    pub(super) fn finish(
        self,
        result: Result<outcome::Result, DecideError>,
    ) -> Result<RunResult, Error> {
        let recommends_batches = self.context.may_be_large() && self.definitions.is_none();
        let StepContext { mut decider, stamp, .. } = self.context;
        let overlay = &mut decider.overlay;
        let Some(state) = overlay.detached.take() else {
            return Err(Error::Inconsistent("a detached run has lost its snapshot".into()));
        };
        let read_only_result = |result| {
            RunResult::Read(Outcome {
                // The snapshot's revision, which precedes the provisional one.
                revision: stamp.revision - 1,
                time_ms: stamp.time_ms,
                result: Some(result),
                ..Outcome::default()
            })
        };

        // A run that has failed, or is too large for a log entry, commits nothing.
        let built_bytes = self.definitions.as_ref().map_or(0, |it| measure_effects(&it.entries));
        let effect_bytes = state.effect_bytes + built_bytes;
        let checked = result.and_then(|result| {
            check_entry_size(effect_bytes, &result, &state.limits)?;
            Ok(result)
        });
        let result = match checked {
            Ok(result) => result,
            Err(DecideError::Failed(error)) => return Err(error),
            Err(DecideError::Refused(mut refused)) => {
                if recommends_batches && refused.code == "too_large" {
                    refused.detail = format!("{}. {BATCH_ADVICE}", refused.detail);
                }
                return Ok(read_only_result(outcome::Result::Refusal(refused)));
            }
        };

        let catalog = StagedCatalog::take(overlay, self.first_collection_id, self.definitions);
        let staged_count = overlay.staged_count();
        let has_writes = staged_count > 0 || !overlay.locks.sequences.used.is_empty();
        if !has_writes && catalog.is_none() && overlay.sql.audited_reads.is_empty() {
            return Ok(read_only_result(result));
        }

        // Collect the reads that a concurrent write would invalidate.
        let mut reads = state.snapshot.take_reads();
        for table in catalog.iter().flat_map(StagedCatalog::list_tables) {
            reads.add_collection(table);
        }
        // Written documents count as read, because apply stops the node if an effect names the
        // wrong previous version.
        for (collection, id, ..) in overlay.staged_documents() {
            reads.add_document(collection, id);
        }
        let ordinary_limits = decider.engine.limits();
        Ok(RunResult::Staged(Box::new(StagedRun {
            reads,
            stamp,
            writes: overlay.take_staged(),
            sql: std::mem::take(&mut overlay.sql),
            locks: decider.overlay.locks,
            catalog,
            is_large: staged_count > ordinary_limits.bulk_documents_max
                || effect_bytes > ordinary_limits.transaction_bytes_max
                || is_large_result(&result),
            result,
        })))
    }
}

/// Computes the catalog after each definition step of a transaction, on any node, so that the next
/// step can be planned. It is a run that examines no rows and never commits.
pub struct CatalogPreview(StepContext);

impl CatalogPreview {
    /// Starts from the catalog of `view`.
    pub fn begin(engine: &Arc<Engine>, view: Arc<StateView>) -> Self {
        let now_ms = view.time_ms();
        Self(OpenRun::begin(engine, view, now_ms, Arc::default()).context)
    }

    /// The original view with the catalog that the changes so far leave.
    pub fn view(&self) -> StateView {
        self.0.view.with_planned_catalog(self.0.decider.overlay.catalog().clone())
    }

    /// Makes `change`, or returns why the leader would refuse it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn apply(&mut self, change: &ChangeCatalog) -> Result<Result<(), Refusal>, Error> {
        match self.0.write(|writer| definitions::preview(writer, change)) {
            Ok(()) => Ok(Ok(())),
            Err(DecideError::Refused(refused)) => Ok(Err(refused)),
            Err(DecideError::Failed(error)) => Err(error),
        }
    }
}
