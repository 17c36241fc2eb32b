//! Commits a large *detached run*, which is a write that a worker thread has executed on a
//! snapshot, through [hidden steps](crate::decide::hidden).
//!
//! First, the worker turns the rows of the run's large collections into steps, after any steps that
//! its `TRUNCATE` statements have planned. The decide task then validates the run, takes its locks
//! and sequence values, and queues the steps.
//!
//! Until the steps are applied, writes that would invalidate the run are *held*, which means that
//! they wait. The run itself waits for no lock, so it cannot deadlock. Finally, one command writes
//! the remaining rows and makes the steps visible.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Command, Effect, documents_of, outcome};

use super::StagedRun;
use crate::base::hash_maps::{DocKey, DocRef, HashMap};
use crate::catalog::credential::Principal;
use crate::decide::base::error::{DecideError, refuse_lost_transaction};
use crate::decide::base::{CommandVerdict, CommitStamp, OperationDecision};
use crate::decide::conflicts::journal::WriteHold;
use crate::decide::decider::Decider;
use crate::decide::hidden::{PlannedStep, StepAction};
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
    /// The documents that the response returns. Each gets its header when a step writes it.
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

/// A validated run whose steps are queued. Dropping it reverts them.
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

    pub(in crate::decide) fn reads(&self) -> &super::ReadSet {
        &self.run.reads
    }

    /// Replaces the provisional revisions and times in the returned documents with those that their
    /// steps have stored.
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
    /// Queues the steps of a validated run, unless it must first wait for a lock. The caller must
    /// already have called `adopt_sequences` for the run.
    ///
    /// Success is returned as `Err(CommandDeferral::Stepping)`, because the command has no verdict
    /// until its steps are applied and `stage_stepped_run` commits it.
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
        // All rows share one `xmin`, although their steps have different revisions. If the run has
        // reserved none, reserve the next revision, which is the value that it assumed if it read
        // `xmin`.
        let xmin = if let RunXmin::Reserved(xmin) = run.locks.xmin {
            xmin
        } else {
            drop(self.accept_decision(None, None, reserve_revision(), time_ms));
            self.revision
        };
        run.locks.xmin = RunXmin::Reserved(xmin);
        for step in &mut plan.steps {
            let StepAction::Write { effects, .. } = &mut step.action else { continue };
            for effect in effects {
                if let Some(Kind::PutDoc(put)) = &mut effect.kind {
                    put.reserved_xmin = xmin;
                }
            }
        }
        let locks = self.locks().queue_run_steps(plan.steps);

        // The run has claimed its sequence values, so later uses of those sequences are no
        // conflict. Any write to a collection that it truncates is one.
        run.forget_sequence_reads(self.overlay.catalog());
        for collection in run.hidden.list_marked() {
            run.reads.add_collection(collection);
        }
        self.begin_journal(command, WriteHold::Nothing);
        self.stepped =
            Some(Box::new(SteppedRun { run, locks, sequences, returned: plan.returned }));
        Err(CommandDeferral::Stepping { effect_bytes: plan.effect_bytes })
    }

    /// Whether `table` may have changed since the run that truncates it was validated, through a
    /// write that could not be held. The run's steps could then name rows that no longer exist.
    pub(in crate::decide) fn is_truncation_outdated(&self, table: u32) -> bool {
        self.stepped.as_ref().is_some_and(|stepped| stepped.run.hidden.has_marked(table))
            && self.journal.as_ref().is_none_or(|journal| journal.may_have_changed(table))
    }

    /// Stages the commit of the run whose steps are applied, and releases its locks. The caller
    /// must accept the returned decision. If a write that could not be held has conflicted with the
    /// run, this instead returns the writes to hold during a retry.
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
        // `begin_steps` removed sequences from the read set, so check separately that the documents
        // that the run replaces are still current.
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
