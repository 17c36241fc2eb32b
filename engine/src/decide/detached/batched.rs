//! Commits a large *detached run*, which is a write that a worker thread has executed on a
//! snapshot, through [hidden batches](crate::decide::hidden).
//!
//! First, the worker turns the rows of the run's large collections into batches, after any batches
//! that its `TRUNCATE` statements have planned. The decide task then validates the run, takes its
//! locks and sequence values, and queues the batches.
//!
//! Until the batches are applied, writes that would invalidate the run are *held*, which means that
//! they wait. The run itself waits for no lock, so it cannot deadlock. Finally, one command writes
//! the remaining rows and makes the batches visible.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Command, Effect, documents_of, outcome};

use super::StagedRun;
use crate::base::hash_maps::{DocKey, DocRef, HashMap};
use crate::catalog::credential::Principal;
use crate::decide::base::error::{DecideError, refuse_lost_transaction};
use crate::decide::base::{CommandVerdict, CommitStamp, OperationDecision};
use crate::decide::conflicts::journal::WriteHold;
use crate::decide::decider::Decider;
use crate::decide::hidden::{BatchAction, PlannedBatch};
use crate::decide::locks::{ClaimedSequences, TransactionLocks};
use crate::decide::overlay::Overlay;
use crate::decide::work_shares::CommandDeferral;
use crate::decide::xmin::{RunXmin, reserve_revision};
use crate::document::body;
use crate::storage::error::Error;

/// The system fields that a batch has given to a document.
#[derive(Clone, Copy)]
struct StoredHeader {
    stamp: CommitStamp,
    created_ms: u64,
}

/// The batches that the worker has prepared.
pub(super) struct BatchPlan {
    batches: Vec<PlannedBatch>,
    effect_bytes: usize,
    /// The documents that the response returns. Each gets its header when a batch writes it.
    returned: HashMap<DocKey, Option<StoredHeader>>,
}

impl BatchPlan {
    /// Takes the rows of `collections` out of the worker's overlay.
    pub(super) fn split_off(
        overlay: &mut Overlay,
        collections: &[u32],
        result: &mut outcome::Result,
        effect_bytes: usize,
    ) -> Result<Self, Error> {
        overlay.move_to_batches(collections)?;
        let returned = documents_of(result)
            .map(|(collection, document)| ((collection, document.id.clone()), None))
            .collect();
        Ok(Self { batches: overlay.locks.take_queued_batches(), effect_bytes, returned })
    }
}

/// A validated run whose batches are queued. Dropping it reverts them.
pub(in crate::decide) struct BatchedRun {
    run: StagedRun,
    locks: TransactionLocks,
    sequences: ClaimedSequences,
    returned: HashMap<DocKey, Option<StoredHeader>>,
}

impl BatchedRun {
    /// Remembers the headers that a batch has given to the documents of the result.
    pub(in crate::decide) fn record_batch(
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
    /// batches have stored.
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
    /// Queues the batches of a validated run, unless it must first wait for a lock. The caller must
    /// already have called `adopt_sequences` for the run.
    ///
    /// Success is returned as `Err(CommandDeferral::WritingBatches)`, because the command has no
    /// verdict until its batches are applied and `stage_batched_run` commits it.
    pub(super) fn begin_batches(
        &mut self,
        command: &Command,
        mut run: StagedRun,
        mut plan: BatchPlan,
        time_ms: u64,
    ) -> Result<CommandVerdict, CommandDeferral> {
        if let Some(blocked) = self.admit_batches(command, &run.locks) {
            return blocked;
        }
        let sequences = self.overlay.locks.claim_sequences();
        // All rows share one `xmin`, although their batches have different revisions. If the run
        // has reserved none, reserve the next revision, which is the value that it assumed if it
        // read `xmin`.
        let xmin = if let RunXmin::Reserved(xmin) = run.locks.xmin {
            xmin
        } else {
            drop(self.accept_decision(None, None, reserve_revision(), time_ms));
            self.revision
        };
        run.locks.xmin = RunXmin::Reserved(xmin);
        for batch in &mut plan.batches {
            let BatchAction::Write { effects, .. } = &mut batch.action else { continue };
            for effect in effects {
                if let Some(Kind::PutDoc(put)) = &mut effect.kind {
                    put.reserved_xmin = xmin;
                }
            }
        }
        let locks = self.locks().queue_run_batches(plan.batches);

        // The run has claimed its sequence values, so later uses of those sequences are no
        // conflict. Any write to a collection that it truncates is one.
        run.forget_sequence_reads(self.overlay.catalog());
        for collection in run.hidden.list_marked() {
            run.reads.add_collection(collection);
        }
        self.begin_journal(command, WriteHold::Nothing);
        self.batched =
            Some(Box::new(BatchedRun { run, locks, sequences, returned: plan.returned }));
        Err(CommandDeferral::WritingBatches { effect_bytes: plan.effect_bytes })
    }

    /// Stages the commit of the run whose batches are applied, and releases its locks. The caller
    /// must accept the returned decision. If a write that could not be held has conflicted with the
    /// run, this instead returns the writes to hold during a retry.
    pub(in crate::decide) fn stage_batched_run(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        time_ms: u64,
    ) -> Result<Result<OperationDecision, WriteHold>, DecideError> {
        let (Some(journal), Some(mut batched)) = (self.journal.take(), self.batched.take()) else {
            return Err(refuse_lost_transaction().into());
        };
        let hold = journal.find_conflicts(&batched.run.reads, batched.run.stamp.revision)?;
        if hold != WriteHold::Nothing {
            return Ok(Err(hold));
        }
        self.locks().check_run_batches()?;
        // `begin_batches` removed sequences from the read set, so check separately that the
        // documents that the run replaces are still current.
        if !self.overlay.has_bases_of(&batched.run.writes)? {
            return Ok(Err(WriteHold::All));
        }
        batched.restamp_result()?;
        let BatchedRun { run, locks, sequences, .. } = *batched;
        self.overlay.locks.resume_sequences(sequences);
        let decision = self.stage_with_hidden_writes(command, principal, run, time_ms)?;
        if let OperationDecision::Change { effects, .. } = &decision {
            self.admit_commit(command, effects, locks);
        }
        Ok(Ok(decision))
    }
}
