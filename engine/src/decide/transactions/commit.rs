//! Commits an interactive transaction on the decide task, as one ordinary command.
//!
//! The *decide task* orders the leader's writes. The transaction's locks should have kept others
//! from changing its rows, but that is checked again here: a log entry that replaces the wrong
//! version of a row would stop every node that applies it.

use aerodb_proto::effect::Kind;
use aerodb_proto::{Command, Effect, IsolationLevel, Outcome, SqlResults, outcome};
use aerodb_sql::base::sqlstate;

use crate::catalog::credential::Principal;
use crate::decide::admission::idempotency;
use crate::decide::base::OperationDecision;
use crate::decide::base::error::{
    DecideError, refuse_concurrent, refuse_lost_transaction, refuse_with_sqlstate,
};
use crate::decide::base::stored::parse_members;
use crate::decide::conflicts::journal::WriteHold;
use crate::decide::decider::Decider;
use crate::decide::detached::open_run::OpenRun;
use crate::decide::detached::{RunResult, StagedRun, is_large_result};
use crate::decide::hidden::list_marked_targets;
use crate::decide::locks::{ScriptDraws, TransactionLocks};
use crate::decide::overlay::Overlay;
use crate::planted;

/// A transaction that only needs its commit. It still holds its locks; dropping it is a rollback.
pub struct PreparedCommit {
    /// `None` if the transaction has written nothing.
    staged: Option<Box<StagedRun>>,
    locks: TransactionLocks,
    isolation: IsolationLevel,
    /// The revisions of its first and last snapshots.
    first_revision: u64,
    last_revision: u64,
    /// Present if the transaction is a script.
    pub(super) script_draws: Option<ScriptDraws>,
}

impl PreparedCommit {
    pub(super) fn new(
        mut run: OpenRun,
        locks: TransactionLocks,
        isolation: IsolationLevel,
        first_revision: u64,
    ) -> Result<Self, DecideError> {
        let last_revision = run.context.view.revision();
        // `prepare_commit` has already staged the audit entry.
        let audit = None;
        let result = run.end_steps(audit);
        let staged = match run.finish(result)? {
            RunResult::Staged(staged) => Some(staged),
            RunResult::Read(Outcome {
                result: Some(outcome::Result::Refusal(refused)), ..
            }) => {
                return Err(refused.into());
            }
            RunResult::Read(_) => None,
        };
        Ok(Self { staged, locks, isolation, first_revision, last_revision, script_draws: None })
    }

    /// Whether there is anything to commit.
    pub fn has_writes(&self) -> bool {
        self.staged.is_some()
    }

    /// Whether it needs a log entry of its own; see [`super::DetachedRun::is_large`].
    pub fn is_large(&self) -> bool {
        self.staged.as_ref().is_some_and(|run| run.is_large)
    }

    /// Fails with `40001` if another commit has changed what the transaction relies on: the catalog
    /// that it redefines, the rows that it replaces or, under `SERIALIZABLE`, anything it has read.
    fn validate(&self, run: &mut StagedRun, overlay: &Overlay) -> Result<(), DecideError> {
        let catalog = overlay.catalog();
        let has_new_catalog = catalog.revision > self.last_revision;
        if has_new_catalog && run.catalog.is_some() {
            return Err(refuse_concurrent("change of definitions").into());
        }
        // Each written row must still have the version that the write replaces. `planted!` is false
        // except in builds that inject this bug to check the tests.
        if !planted!("commit-unchecked") && !overlay.has_bases_of(&run.writes)? {
            return Err(refuse_concurrent("update").into());
        }
        // Reindexing also checks unique values again. In a large transaction it would delay other
        // writes, so there it is done only if an index may have been built meanwhile.
        let has_unique = |id: &u32| catalog.indexes(*id).iter().any(|it| it.definition.unique);
        let may_claim = run.catalog.is_some() || run.writes.collections().iter().any(has_unique);
        let is_building = |id: &u32| catalog.indexes(*id).iter().any(|it| it.is_incomplete());
        if (may_claim && !run.is_large)
            || has_new_catalog
            || run.writes.collections().iter().any(is_building)
        {
            run.writes.require_reindexing();
        }
        if self.isolation != IsolationLevel::Serializable {
            return Ok(());
        }
        run.forget_sequence_reads(catalog);
        // The journal lists what others have written since the snapshot. `WriteHold::Nothing` means
        // that none of it overlaps the reads. A missing journal counts as a conflict.
        let conflicts =
            self.locks.inspect_journal(|it| it.find_conflicts(&run.reads, self.last_revision + 1));
        if conflicts.transpose()? == Some(WriteHold::Nothing) {
            return Ok(());
        }
        let message =
            "could not serialize access due to read/write dependencies among transactions";
        Err(refuse_with_sqlstate(sqlstate::SERIALIZATION_FAILURE, message).into())
    }
}

/// Fails if the transaction deletes a row that is still referenced through a concurrently created
/// foreign key. The key's index was not ready at `first_revision`, so the transaction's own check
/// may have missed the referencing row.
fn check_built_references(overlay: &Overlay, first_revision: u64) -> Result<(), DecideError> {
    for (target, id) in overlay.staged_deletions() {
        for (collection, index) in overlay.catalog().referrers(target) {
            let was_checked =
                index.is_enforced_since(first_revision) || overlay.is_new_index(*collection, index);
            if was_checked {
                continue;
            }
            let snapshot = overlay.snapshot();
            let mut referrers =
                overlay.referrers(&*snapshot, &index.referrers_key(*collection, &id));
            while let Some(referrer) = referrers.next()? {
                // The index entry may be outdated, so confirm it against the current row.
                if let Some(row) = overlay.document(*collection, &referrer)?
                    && index.ids(&parse_members(&row, &index.members)?).ids.contains(&id)
                {
                    return Err(refuse_concurrent("creation of a foreign key").into());
                }
            }
        }
    }
    Ok(())
}

impl Decider {
    /// Whether `commit` must wait for a detached run, which is a command that executes outside the
    /// decide task. To avoid conflicts, such a run can hold back writes to some or all collections.
    /// A commit with DDL waits under either kind of hold.
    pub fn holds_commit(&self, commit: &PreparedCommit) -> bool {
        let Some(run) = &commit.staged else { return false };
        let Some(journal) = &self.journal else { return self.needs_reverted_collection(run) };
        let mut written = run.writes.collections().iter().copied().chain(run.hidden.list_marked());
        if let Some(batched) = &self.batched {
            return run.catalog.is_some() || written.any(|id| batched.reads().has_collection(id));
        }
        let mut sequences = run.locks.sequences.used.keys().map(|(collection, _)| collection);
        match journal.hold() {
            WriteHold::Nothing => false,
            WriteHold::Collections(held) if run.catalog.is_none() => {
                written.any(|id| held.contains(&id)) || sequences.any(|id| held.contains(id))
            }
            WriteHold::Collections(_) | WriteHold::All => true,
        }
    }

    /// Whether `run` may change a collection whose mark a failed detached run has yet to remove.
    fn needs_reverted_collection(&self, run: &StagedRun) -> bool {
        let marks = self.overlay.catalog().marks();
        let is_marked = |id: &u32| marks.find_open(*id).is_some() && !run.hidden.has_marked(*id);
        marks.has_open()
            && (run.catalog.is_some() || run.writes.collections().iter().any(is_marked))
            && self.locks().has_run_batches()
    }

    /// Whether a detached run, or the revert of its batches, can still hold writes.
    pub fn may_hold_writes(&self) -> bool {
        self.journal.is_some() || self.locks().has_run_batches()
    }

    /// Stages `run` together with the effects that commit its hidden batches.
    pub(in crate::decide) fn stage_with_hidden_writes(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        mut run: StagedRun,
        time_ms: u64,
    ) -> Result<OperationDecision, DecideError> {
        self.overlay.hidden = std::mem::take(&mut run.hidden);
        let staged = self.stage_run((command, principal), run, time_ms);
        let hidden = std::mem::take(&mut self.overlay.hidden);
        let decision = staged?;
        let OperationDecision::Change { mut effects, result } = decision else {
            return Ok(decision);
        };
        // The commit's locks do not cover a system collection that it has only now created.
        let marked = list_marked_targets(self.overlay.decided_catalog(), &effects);
        if marked.into_iter().any(|collection| !hidden.has_marked(collection)) {
            return Err(refuse_concurrent("update").into());
        }
        let commit = |collection| Effect { kind: Some(Kind::CommitHidden(collection)) };
        effects.splice(0..0, hidden.list_marked().map(commit));
        for batch in hidden.batches.iter().filter(|batch| batch.has_key_changes) {
            self.locks().record_key_change(batch.collection, self.revision + 1);
        }
        Ok(OperationDecision::Change { effects, result })
    }

    /// Validates and stages `commit`, and releases its locks. The decision must be accepted.
    pub(in crate::decide) fn stage_commit(
        &mut self,
        command: &Command,
        principal: Option<&Principal>,
        mut commit: PreparedCommit,
        time_ms: u64,
    ) -> Result<OperationDecision, DecideError> {
        if !commit.locks.belongs_to(self.locks()) {
            return Err(refuse_lost_transaction().into());
        }
        let Some(mut run) = commit.staged.take() else {
            let result = outcome::Result::Sql(SqlResults::default());
            return Ok(OperationDecision::Noop { revision: self.revision, result });
        };
        if command.idempotency.is_some()
            && is_large_result(&run.result)
            && !self.overlay.has_capacity_for_large_result()
        {
            return Err(idempotency::refuse_large_result().into());
        }
        if let Err(error) = commit.validate(&mut run, &self.overlay) {
            if let Some(draws) = commit.script_draws {
                draws.return_if_retried(&error);
            }
            return Err(error);
        }
        run.locks.use_unstored_sequences(Some(&commit.locks));
        let decision = self.stage_with_hidden_writes(command, principal, *run, time_ms)?;
        check_built_references(&self.overlay, commit.first_revision)?;
        if let OperationDecision::Change { effects, .. } = &decision {
            self.admit_commit(command, effects, commit.locks);
        }
        Ok(decision)
    }
}
