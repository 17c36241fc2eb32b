//! Commits a large detached run through [hidden steps](crate::decide::hidden).
//!
//! 1. The worker turns the rows of the run's large collections into steps. They follow those
//!    that its `TRUNCATE` statements have planned.
//! 2. The decide task validates the run, takes its locks and sequence values, and queues the steps.
//! 3. Until they are applied, the writes that would invalidate the run are held. The run itself
//!    waits for no lock, so it cannot deadlock.
//! 4. One command writes the remaining rows, and reveals the steps.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Command, Effect, documents_of, outcome};

use super::{StagedRun, WriteHold};
use crate::base::hash_maps::{DocKey, DocRef, HashMap};
use crate::catalog::credential::Principal;
use crate::decide::Decider;
use crate::decide::base::error::{DecideError, refuse_lost_transaction};
use crate::decide::base::{CommandVerdict, CommitStamp, OperationDecision};
use crate::decide::hidden::{PlannedStep, StepAction, TransactionSize};
use crate::decide::locks::{ClaimedSequences, TransactionLocks};
use crate::decide::overlay::Overlay;
use crate::decide::work_shares::CommandDeferral;
use crate::decide::xmin::{RunXmin, reserve_revision};
use crate::document::body;
use crate::storage::error::Error;

/// The system fields that a step has given to a document.
#[derive(Clone, Copy)]
struct StoredHeader {
    stamp: CommitStamp,
    created_ms: u64,
}

/// The steps that the worker has prepared.
pub(super) struct StepPlan {
    steps: Vec<PlannedStep>,
    effect_bytes: usize,
    /// The documents of the result. Each gets its header when a step writes it.
    returned: HashMap<DocKey, Option<StoredHeader>>,
}

impl StepPlan {
    /// Takes the rows of `collections` out of the worker's overlay.
    pub(super) fn split_off(
        overlay: &mut Overlay,
        collections: &[u32],
        result: &mut outcome::Result,
        effect_bytes: usize,
    ) -> Result<Self, Error> {
        overlay.move_to_steps(collections)?;
        let returned = documents_of(result)
            .map(|(collection, document)| ((collection, document.id.clone()), None))
            .collect();
        Ok(Self { steps: overlay.locks.take_queued_steps(), effect_bytes, returned })
    }
}

/// A valid run whose steps are queued. Dropping it reverts them.
pub(in crate::decide) struct SteppedRun {
    run: StagedRun,
    locks: TransactionLocks,
    sequences: ClaimedSequences,
    returned: HashMap<DocKey, Option<StoredHeader>>,
}

impl SteppedRun {
    /// Remembers the headers that a step has given to the documents of the result.
    pub(in crate::decide) fn record_step(
        &mut self,
        collection: u32,
        effects: &[Effect],
        stamp: CommitStamp,
    ) {
        if !self.run.hidden.has_marked(collection) {
            return;
        }
        for effect in effects {
            if let Some(Kind::PutDoc(put)) = &effect.kind
                && let Ok(id) = std::str::from_utf8(&put.id)
                && let Some(header) = self.returned.get_mut(&DocRef(collection, id))
            {
                *header = Some(StoredHeader { stamp, created_ms: put.created_ms });
            }
        }
    }

    pub(super) fn reads(&self) -> &super::ReadSet {
        &self.run.reads
    }

    /// Makes the documents of the result match the stored ones.
    fn restamp_result(&mut self) -> Result<(), Error> {
        for (collection, document) in documents_of(&mut self.run.result) {
            if document.revision == self.run.stamp.revision
                && let Some(&Some(header)) = self.returned.get(&DocRef(collection, &document.id))
            {
                document.revision = header.stamp.revision;
                document.body =
                    body::restamp(&document.body, Some(header.created_ms), header.stamp.into())?;
            }
        }
        Ok(())
    }
}

impl Decider {
    /// Queues the steps of a valid run whose sequences are adopted, unless it must wait for a lock.
    pub(super) fn begin_steps(
        &mut self,
        command: &Command,
        mut run: StagedRun,
        mut plan: StepPlan,
        time_ms: u64,
    ) -> Result<CommandVerdict, CommandDeferral> {
        if let Some(blocked) = self.admit_steps(command, &run.locks) {
            return blocked;
        }
        let sequences = self.overlay.locks.claim_sequences();
        // All rows share one `xmin`. A run that has read it has assumed the next revision.
        let xmin = if let RunXmin::Reserved(xmin) = run.locks.xmin {
            xmin
        } else {
            drop(self.accept_decision(None, None, reserve_revision(), time_ms));
            self.revision
        };
        run.locks.xmin = RunXmin::Reserved(xmin);
        for step in &mut plan.steps {
            let StepAction::Write { effects, size, .. } = &mut step.action else { continue };
            *size = TransactionSize::WithinLargeWrite;
            for effect in effects {
                if let Some(Kind::PutDoc(put)) = &mut effect.kind {
                    put.reserved_xmin = xmin;
                }
            }
        }
        let locks = self.locks().queue_run_steps(plan.steps);

        run.forget_sequence_reads(self.overlay.catalog());
        for collection in run.hidden.list_marked() {
            run.reads.add_collection(collection);
        }
        self.begin_journal(command, WriteHold::Nothing);
        self.stepped =
            Some(Box::new(SteppedRun { run, locks, sequences, returned: plan.returned }));
        Err(CommandDeferral::Stepping { effect_bytes: plan.effect_bytes })
    }

    /// Whether a write that could not be held may have changed `table` since the validation of the
    /// run that clears it. The run's steps could then name rows that are not stored.
    pub(in crate::decide) fn is_clear_outdated(&self, table: u32) -> bool {
        self.stepped.as_ref().is_some_and(|stepped| stepped.run.hidden.has_marked(table))
            && self.journal.as_ref().is_none_or(|journal| journal.may_have_changed(table))
    }

    /// Stages the commit of the run whose steps are applied, and releases its locks. The decision
    /// must be accepted. Returns a hold instead if a write that could not be held has conflicted.
    pub(in crate::decide) fn stage_stepped_run(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        time_ms: u64,
    ) -> Result<Result<OperationDecision, WriteHold>, DecideError> {
        let (Some(journal), Some(mut stepped)) = (self.journal.take(), self.stepped.take()) else {
            return Err(refuse_lost_transaction().into());
        };
        let hold = journal.find_conflicts(&stepped.run.reads, stepped.run.stamp.revision)?;
        if hold != WriteHold::Nothing {
            return Ok(Err(hold));
        }
        self.locks().check_run_steps()?;
        // The reads no longer cover the documents of sequences.
        if !self.overlay.has_bases_of(&stepped.run.writes)? {
            return Ok(Err(WriteHold::All));
        }
        stepped.restamp_result()?;
        let SteppedRun { run, locks, sequences, .. } = *stepped;
        self.overlay.locks.resume_sequences(sequences);
        let decision = self.stage_with_hidden_writes(command, principal, run, time_ms)?;
        if let OperationDecision::Change { effects, .. } = &decision {
            self.admit_commit(command, effects, locks);
        }
        Ok(Ok(decision))
    }
}
