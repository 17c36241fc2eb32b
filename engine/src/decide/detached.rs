//! Runs a large or expensive write outside the decide task, as an optimistic transaction.
//!
//! 1. The decide task starts a [journal](WriteJournal) of the keys that later commands
//!    write.
//! 2. Once all earlier commands are applied, a worker thread runs the write on a snapshot, and
//!    records what it [reads](ReadSet).
//! 3. The decide task validates the run: it conflicts if the journal intersects its reads.
//!    Otherwise it would have the same result now, so its documents get the current revision and
//!    time, and are committed as one command. A large run first writes them in
//!    [hidden batches](batched).
//!
//! A run has one or more [steps](open_run). If these change [definitions], the run also has a
//! [catalog](staged_catalog) to commit. A [transaction](super::transactions) is a run with locks.
//!
//! After a conflict, the run can be retried under a *hold* ([`WriteHold`]), which makes conflicting
//! writes wait. A run can be dropped at any time. The proposer in `raft` schedules the runs.

mod batched;
mod build_errors;
mod builds;
pub(super) mod definitions;
mod dry_run;
mod hidden_builds;
pub(super) mod open_run;
pub(super) mod staged_catalog;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use aerodb_proto as proto;
use prost::Message;
use proto::command::Op;
use proto::{Command, Effect, Outcome, Refusal, outcome};

use super::admission::idempotency;
use super::base::error::DecideError;
use super::base::{CommandVerdict, CommitStamp, OperationDecision, refusal, without_bodies};
use super::conflicts::journal::{WriteHold, WriteJournal};
use super::conflicts::read_set::ReadSet;
use super::decider::Decider;
use super::locks::{CommandLocks, LockTable, RunSequence, is_failed_statement, is_migration_step};
use super::overlay::{Overlay, OwnBatches, StagedWrites, quota};
use super::sql::OverlaySql;
use super::work_shares::CommandDeferral;
use super::write::audit;
use super::write::numbers::SEQUENCES;
use super::write::writer::OverlayWriter;
use super::xmin::RunXmin;
use crate::base::limits::Limits;
use crate::base::work::WorkMeter;
use crate::catalog::Catalog;
use crate::catalog::credential::Principal;
use crate::catalog::sql::SQL_COLLECTION;
use crate::document::body;
use crate::engine::Engine;
use crate::query::sql::WRITE_RESULT_BYTES_MAX;
use crate::storage::error::Error;
use batched::BatchPlan;
pub(super) use batched::BatchedRun;
pub use dry_run::DryRun;
pub use open_run::CatalogPreview;
use open_run::OpenRun;
use staged_catalog::StagedCatalog;

/// The work units that each written document adds to the work limit of a run.
const DOCUMENT_UNITS: u64 = 40_000;

/// The result of running a command on the worker.
pub struct DetachedRun {
    result: Box<RunResult>,
    /// The changes of sequences, which even a failed run can have.
    sequences: Vec<RunSequence>,
    /// Set if the result is an error that needs validation.
    failure: Option<Box<LockingFailure>>,
}

pub(super) enum RunResult {
    /// A refusal or a no-op. Unless it is a [`LockingFailure`], it needs no validation, because it
    /// is equivalent to a read at the snapshot's revision.
    Read(Outcome),
    Staged(Box<StagedRun>),
}

/// A run that has failed after its SQL asked for locks. Their holders can change what it has read,
/// so the error stands only if the locks are free and the reads are still valid.
struct LockingFailure {
    reads: ReadSet,
    locks: CommandLocks,
}

/// A run that has writes or locks to validate and commit.
pub(super) struct StagedRun {
    pub(super) reads: ReadSet,
    /// The provisional revision and time that the documents have until they are committed.
    stamp: CommitStamp,
    pub(super) writes: StagedWrites,
    pub(super) hidden: OwnBatches,
    /// The hidden batches of a detached run, until they are queued.
    plan: Option<BatchPlan>,
    sql: OverlaySql,
    pub(super) locks: CommandLocks,
    /// Set if the run has changed definitions, or created or extended a system collection.
    pub(super) catalog: Option<StagedCatalog>,
    pub(super) result: outcome::Result,
    pub(super) is_large: bool,
}

impl StagedRun {
    /// Sequences are not transactional, so concurrent `nextval` calls do not conflict.
    pub(super) fn forget_sequence_reads(&mut self, catalog: &Catalog) {
        for sequences in [SEQUENCES, SQL_COLLECTION].into_iter().filter_map(|it| catalog.get(it)) {
            self.reads.remove_collection(sequences.id);
        }
    }
}

impl DetachedRun {
    /// Runs `command` on the applied state, which must contain all commands that were decided
    /// before [`Decider::begin_journal`]. `secret` must be unpredictable.
    /// `reserved_xmin` comes from [`CommandDeferral::Reserved`].
    ///
    /// # Errors
    /// When the storage fails, or at the next read after `is_cancelled` is set.
    pub fn run(
        engine: &Arc<Engine>,
        command: &Command,
        (now_ms, secret): (u64, [u8; 32]),
        leader_locks: &LockTable,
        reserved_xmin: Option<u64>,
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<Self, Error> {
        let mut run = OpenRun::begin(engine, engine.view()?, now_ms, is_cancelled);
        run.set_secret(secret);
        let overlay = run.overlay();
        overlay.locks.leader_table = Some(leader_locks.clone());
        overlay.locks.xmin = reserved_xmin.map_or(RunXmin::Unused, RunXmin::Reserved);
        overlay.locks.copy_allocator(leader_locks);
        overlay.locks.sequences.is_transactional = is_migration_step(command);
        let result = run.authorize(command).and_then(|()| match &command.op {
            Some(Op::SqlTransaction(transaction)) => run.run_steps(command, transaction),
            _ => run.run_command(command),
        });
        let locks = &run.overlay().locks;
        let is_undone = result.is_err() && locks.sequences.is_transactional;
        let sequences = if is_undone { Vec::new() } else { locks.list_run_sequences() };
        let failure = match &result {
            Err(DecideError::Refused(refused)) if is_failed_statement(command, refused) => {
                run.take_locking_failure().map(Box::new)
            }
            _ => None,
        };
        Ok(Self { result: Box::new(run.finish(result)?), sequences, failure })
    }

    /// Whether it exceeds the limits of an ordinary write. Its commit then starts a log entry.
    pub fn is_large(&self) -> bool {
        matches!(&*self.result, RunResult::Staged(run) if run.is_large)
    }

    fn has_large_result(&self) -> bool {
        match &*self.result {
            RunResult::Read(outcome) => outcome.result.as_ref().is_some_and(is_large_result),
            RunResult::Staged(run) => is_large_result(&run.result),
        }
    }
}

impl Decider {
    /// Starts to record the writes that a run of `command` is validated against. Until
    /// [`Decider::end_journal`], [`Decider::decide_within`] defers the commands that `hold` names.
    pub fn begin_journal(&mut self, command: &Command, hold: WriteHold) {
        let filtered = match &command.op {
            Some(Op::Bulk(bulk)) => Some(bulk.collection_id),
            _ => None,
        };
        self.journal = Some(Box::new(WriteJournal::new(hold, filtered)));
    }

    /// Ends the journal and its hold. Reverts the hidden batches of a run that has not committed.
    pub fn end_journal(&mut self) {
        self.batched = None;
        self.journal = None;
    }

    /// Whether the current hold blocks `decision`, which must then be discarded and retried later.
    /// Internal decisions (bookkeeping without a revision) cannot be discarded and do not conflict
    /// with a run, so they are never blocked. Index build batches are the exception.
    pub(super) fn is_held(&self, command: &Command, decision: &OperationDecision) -> bool {
        let Some(journal) = &self.journal else { return false };
        match (decision, &command.op) {
            (OperationDecision::Change { effects, .. }, _)
            | (OperationDecision::Internal { effects, .. }, Some(Op::BuildIndex(_))) => {
                match &self.batched {
                    Some(run) => journal.would_conflict(effects, run.reads()),
                    None => journal.holds(effects),
                }
            }
            _ => false,
        }
    }

    /// Validates `run` and commits it. If it conflicts, returns the hold that would have prevented
    /// that.
    pub(super) fn conclude_run(
        &mut self,
        (number, idempotency_key): (
            Option<super::base::CommandNumber>,
            Option<idempotency::IdempotencyDigest>,
        ),
        (command, principal): (&Command, Option<&Principal>),
        run: DetachedRun,
        time_ms: u64,
    ) -> Result<Result<CommandVerdict, CommandDeferral>, Error> {
        let journal = self.journal.take();
        if idempotency_key.is_some()
            && run.has_large_result()
            && !self.overlay.has_capacity_for_large_result()
        {
            return Ok(Ok(self.refuse(idempotency::refuse_large_result())));
        }
        let find_hold = |reads: &ReadSet, first_revision: u64| match &journal {
            Some(journal) => journal.find_conflicts(reads, first_revision),
            None => Ok(WriteHold::All),
        };
        let sequences = run.sequences;
        let failure = run.failure;
        let decided = match *run.result {
            RunResult::Read(Outcome { result: Some(result), revision, .. })
                if !matches!(result, outcome::Result::Refusal(_)) =>
            {
                Ok(OperationDecision::Noop { revision, result })
            }
            RunResult::Read(outcome) => {
                if let Some(failure) = failure
                    && let Some(outcome::Result::Refusal(refused)) = &outcome.result
                {
                    let hold = find_hold(&failure.reads, outcome.revision + 1)?;
                    if hold != WriteHold::Nothing {
                        return Ok(Err(CommandDeferral::Conflict(hold)));
                    }
                    self.overlay.locks.adopt(failure.locks);
                    if let Some(blocked) = self.admit_refusal(command, refused) {
                        return Ok(blocked);
                    }
                }
                if let Some(outcome::Result::Refusal(refused)) = &outcome.result
                    && is_failed_statement(command, refused)
                    && self.overlay.catalog().revision <= outcome.revision
                    && let Err(DecideError::Failed(error)) = self.overlay.adopt_sequences(sequences)
                {
                    return Err(error);
                }
                return Ok(Ok(self.respond_as_read(outcome)));
            }
            RunResult::Staged(mut run) => {
                let hold = find_hold(&run.reads, run.stamp.revision)?;
                if run.locks.xmin == RunXmin::Requested && run.stamp.revision <= self.revision {
                    return Ok(Err(self.defer_for_xmin(hold, time_ms)));
                }
                if hold != WriteHold::Nothing {
                    return Ok(Err(CommandDeferral::Conflict(hold)));
                }
                let adopted = self.overlay.adopt_sequences(sequences);
                if adopted.is_ok()
                    && let Some(plan) = run.plan.take()
                {
                    return Ok(self.begin_batches(command, *run, plan, time_ms));
                }
                adopted.and_then(|()| self.stage_run((command, principal), *run, time_ms))
            }
        };
        match decided {
            Ok(decision) => Ok(self.admit(command, &decision).unwrap_or_else(|| {
                Ok(self.accept_decision(number, idempotency_key, decision, time_ms))
            })),
            Err(DecideError::Refused(refused)) => Ok(Ok(self.refuse(refused))),
            Err(DecideError::Failed(error)) => Err(error),
        }
    }

    /// Stages the documents of a valid run, and does the work that depends on their revision.
    pub(super) fn stage_run(
        &mut self,
        (command, principal): (&Command, Option<&Principal>),
        mut run: StagedRun,
        time_ms: u64,
    ) -> Result<OperationDecision, DecideError> {
        let stamp = CommitStamp { revision: self.revision + 1, time_ms };
        let mut writer = OverlayWriter {
            overlay: &mut self.overlay,
            stamp,
            limits: &self.limits,
            meter: &WorkMeter::with_limit(self.limits.command_steps_max),
            caller: command.caller.as_ref(),
            principal,
            guard: None,
            snapshot_first: command.snapshot_first,
        };
        let mut effects = match run.catalog {
            Some(catalog) => catalog.install(&mut writer, run.stamp)?,
            None => Vec::new(),
        };
        let overlay = &mut *writer.overlay;
        overlay.sql.adopt(run.sql);
        if let RunXmin::Reserved(revision) = run.locks.xmin {
            run.writes.set_xmin(revision);
        }
        overlay.adopt_staged(run.writes, run.stamp, stamp)?;
        if !run.locks.is_transaction() {
            overlay.request_staged_locks();
        }
        overlay.locks.adopt(run.locks);
        // Give the documents in the response their final revision and time too.
        let mut result = run.result;
        for (collection, document) in proto::documents_of(&mut result) {
            if document.revision == run.stamp.revision {
                let now = overlay.written(collection, &document.id).and_then(|(_, now)| now);
                let created_ms = now.map(|now| now.created_ms);
                document.revision = stamp.revision;
                document.body = body::restamp(&document.body, created_ms, stamp.into())?;
            }
        }
        effects.extend(audit::link_staged_entries(&mut writer)?);
        effects.extend(writer.collect_effects()?);
        if effects.is_empty() && self.overlay.hidden.is_empty() {
            return Ok(OperationDecision::Noop { revision: stamp.revision - 1, result });
        }
        check_entry_size(measure_effects(&effects), &result, &self.limits)?;
        if let Some(op) = &command.op {
            self.overlay.check_disk_space(op, &effects)?;
            quota::check_staged_writes(&mut self.overlay, op)?;
        }
        if run.is_large {
            self.large_seq = Some(self.next_seq());
        }
        Ok(OperationDecision::Change { effects, result })
    }
}

impl Overlay {
    /// The maximum size of a command's SQL results. Only large writes exceed the ordinary limit.
    /// Each starts a log entry, which bounds the results in the unapplied log.
    pub(super) fn result_bytes_max(&self) -> usize {
        self.detached.as_ref().map_or(WRITE_RESULT_BYTES_MAX, |state| state.result_bytes_max)
    }

    /// Computes the effects on the worker, which checks unique indexes and saves the decide task
    /// most of that work.
    pub(super) fn prepare_commit(&mut self) -> Result<(), DecideError> {
        self.check_large_count()?;
        let effects = self.staged_effects()?;
        if let Some(state) = &mut self.detached {
            state.effect_bytes = measure_effects(&effects);
        }
        self.keep_index_changes(effects);
        Ok(())
    }

    /// Refuses more staged documents than any write can change.
    pub(super) fn check_large_count(&self) -> Result<(), Refusal> {
        let max = self.limits().large_documents_max;
        if self.staged_count() <= max {
            return Ok(());
        }
        Err(refusal("too_large", format!("the transaction changes more than {max} documents")))
    }
}

impl OverlayWriter<'_> {
    /// On the worker, raises the work limit in proportion to the number of written `documents`.
    #[inline]
    pub(super) fn allow_work_for(&self, documents: usize) {
        if self.overlay.detached.is_some() && !self.overlay.is_inline() {
            let added = DOCUMENT_UNITS * documents as u64;
            self.meter.raise_limit(self.limits.command_steps_max.saturating_add(added));
        }
    }
}

/// Whether only a large write can return `result`.
pub(super) fn is_large_result(result: &outcome::Result) -> bool {
    matches!(result, outcome::Result::Sql(it) if it.encoded_len() > WRITE_RESULT_BYTES_MAX)
}

fn measure_effects(effects: &[Effect]) -> usize {
    effects.iter().map(Message::encoded_len).sum()
}

/// Refuses an oversized log entry, which could exceed the peers' message size and never replicate.
fn check_entry_size(
    effect_bytes: usize,
    result: &outcome::Result,
    limits: &Limits,
) -> Result<(), Refusal> {
    // The entry has the outcome twice if the request has an idempotency key.
    let outcome = without_bodies(&Outcome { result: Some(result.clone()), ..Outcome::default() });
    let (bytes, max) = (effect_bytes + 2 * outcome.encoded_len(), limits.large_bytes_max);
    if bytes <= max {
        return Ok(());
    }
    let detail = format!(
        "the transaction writes {bytes} bytes of documents and index entries, which exceeds the \
         limit of {max}"
    );
    Err(refusal("too_large", detail))
}
