//! Checks the writes that run outside a transaction (*commands*), such as HTTP requests, against
//! the locks of open transactions. A command takes and releases its locks in one critical section.
//! It waits only for the holders of a lock, because it is too short to starve the waiters.
//!
//! A command is evaluated between [`Decider::begin_locking`] and [`Decider::end_locking`]. If
//! [`Decider::admit`] finds one of its locks held, its writes are discarded. An autocommit
//! statement then runs again as a transaction, and any other command joins the lock's queue.
//!
//! While no connection has a transaction or a lock, commands are *untracked*: they request no
//! locks at all. In conflict checks, [`FIRST_COMMAND_OWNER`] stands for any command.
//!
//! The *allocator* hands out sequence values from memory, so that concurrent inserts need no
//! exclusive lock on the document that stores the sequence.

use aerodb_proto::command::Op;
use aerodb_proto::effect::Kind;
use aerodb_proto::{Command, EarlierLocks, Effect, Refusal, outcome};
use aerodb_sql::base::sqlstate;
use aerodb_sql::{LockMode, LockScope, SqlState};

use super::hidden_batches::RUN_OWNER;
use super::queues::LockState;
use super::requests::CHEAP_RERUN_LOCKS_MAX;
use super::{
    CommandLocks, FIRST_COMMAND_OWNER, LockPurpose, LockRequest, LockRole, LockTable, LockTarget,
    LockWait, TransactionLocks, is_command,
};
use crate::base::hash_maps::IndexMap;
use crate::catalog::sql::{MIGRATIONS, SQL_COLLECTION};
use crate::decide::base::detachable::can_detach;
use crate::decide::base::error::refuse_with_sqlstate;
use crate::decide::base::{CommandVerdict, OperationDecision, refusal};
use crate::decide::decider::Decider;
use crate::decide::hidden::list_marked_targets;
use crate::decide::work_shares::CommandDeferral;
use crate::decide::write::numbers::SEQUENCES;

/// Whether `command` has the statements of a session outside a transaction.
pub(in crate::decide) fn is_autocommit(command: &Command) -> bool {
    matches!(&command.op, Some(Op::RunSql(run)) if run.connection.is_some())
}

/// Tells the sender to run its statement in a transaction, which can wait and be cancelled.
pub(in crate::decide) fn require_transaction() -> Refusal {
    refuse_with_sqlstate(sqlstate::NO_ACTIVE_SQL_TRANSACTION, "the statement needs a transaction")
}

/// Whether `command` is a migration or a batch of one. It can be resumed, and its calls of `setval`
/// may stand for `RESTART`.
pub(in crate::decide) fn is_migration_step(command: &Command) -> bool {
    match &command.op {
        Some(Op::ApplyMigration(_)) => true,
        Some(Op::RunSql(_)) => {
            let transactions = command.audit.iter().flat_map(|write| &write.transaction);
            transactions.flat_map(|it| &it.operations).any(|it| it.collection == MIGRATIONS.name)
        }
        _ => false,
    }
}

/// Whether `refused` reports a conflict or an exceeded limit, after which the node may retry.
pub(super) fn may_be_retried(refused: &Refusal) -> bool {
    const RETRIED_CODES: [&str; 4] =
        ["conflict", "rate_limited", "too_large", "query_too_expensive"];
    const RETRIED_STATES: [SqlState; 3] = [
        sqlstate::NO_ACTIVE_SQL_TRANSACTION,
        sqlstate::PROGRAM_LIMIT_EXCEEDED,
        sqlstate::OUT_OF_MEMORY,
    ];
    let state = refused.sql.as_ref().map(|it| SqlState::decode(&it.sqlstate));
    RETRIED_CODES.contains(&refused.code.as_str())
        || state.is_some_and(|state| RETRIED_STATES.contains(&state))
}

/// Whether `refused` is the final error of SQL or of a `/rest/v1` request, which uses up its
/// sequence values as in PostgreSQL.
pub(in crate::decide) fn is_failed_statement(command: &Command, refused: &Refusal) -> bool {
    let is_sql = match &command.op {
        Some(Op::RunSql(_) | Op::SqlTransaction(_) | Op::Bulk(_)) => true,
        Some(Op::Transaction(transaction)) => transaction.is_one_statement,
        // A trigger has failed, such as one on `auth.users`.
        Some(Op::System(_)) => refused.sql.is_some(),
        _ => false,
    };
    is_sql && !may_be_retried(refused)
}

impl LockState {
    /// Returns an exclusive lock on the table of the row or value `blocked`, to wait for instead.
    /// Returns `None` if no connection has a conflicting lock on that table.
    fn find_escalation(&self, blocked: &LockRequest) -> Option<LockRequest> {
        let (LockTarget::Row(collection, _) | LockTarget::Value(collection, _)) = &blocked.target
        else {
            return None;
        };
        let table = LockTarget::Table(*collection).in_mode(LockMode::Exclusive);
        self.is_held_against(FIRST_COMMAND_OWNER, &table).then_some(table)
    }

    /// Journals the writes and lock releases of the command at `revision`. An exclusive lock on a
    /// sequence's document means that it was overwritten, so the allocator must read it again.
    fn record_commit<'r>(
        &mut self,
        revision: u64,
        effects: &[Effect],
        requests: impl Iterator<Item = &'r LockRequest>,
    ) {
        self.decided_revision = revision;
        if let Some(journal) = &mut self.journal {
            journal.record(effects, revision);
        }
        for request in requests {
            self.record_release(request);
            if request.mode >= LockMode::Exclusive {
                self.forget_sequence(&request.target);
            }
        }
    }
}

impl Decider {
    /// The lock table of this epoch.
    pub fn locks(&self) -> &LockTable {
        &self.overlay.locks.table
    }

    /// Says that the next command is the one that was deferred with `wait`.
    pub fn resume_wait(&mut self, wait: LockWait) {
        if wait.belongs_to(self.locks()) {
            self.lock_wait = Some(wait);
        }
    }

    /// Chooses whether `command` requests locks, and whether it uses the sequence allocator.
    pub(in crate::decide) fn begin_locking(&mut self, command: &Command) {
        let locks = &mut self.overlay.locks;
        let mut state = locks.table.state();

        // Connections sort before commands, so the first owner shows whether there is a connection.
        let is_tracked = state.owners.keys().next().is_some_and(|owner| !is_command(*owner))
            || state.earlier_locks != EarlierLocks::Released;
        state.has_untracked_command = !is_tracked;
        locks.role = if is_tracked { LockRole::Inline } else { LockRole::Untracked };
        locks.has_explicit_request = false;
        // Other operations, such as restores, do not store what they draw from the allocator.
        let writes_rows = can_detach(command)
            || matches!(command.op, Some(Op::Expire(_) | Op::ApplyMigration(_)));
        locks.sequences.is_shared = writes_rows;
        locks.sequences.shares_native_counters = is_tracked || !state.sequences.is_empty();
        locks.sequences.is_transactional = is_migration_step(command);
    }

    /// Gives unused sequence values back to the allocator, and frees the locks that a decided
    /// command has waited for. `verdict` is `None` if the command will be decided again.
    pub(in crate::decide) fn end_locking(
        &mut self,
        command: &Command,
        verdict: Option<&CommandVerdict>,
    ) {
        let wait = self.lock_wait.take();
        let catalog = self.overlay.catalog();
        if matches!(verdict, Some(CommandVerdict::Proposed(_))) && catalog.revision == self.revision
        {
            self.locks().state().forget_dropped_sequences(catalog);
        }
        let locks = &mut self.overlay.locks;
        match verdict {
            Some(CommandVerdict::Proposed(_)) => {}
            Some(CommandVerdict::Read { outcome, .. }) => {
                let is_final = match &outcome.result {
                    Some(outcome::Result::Refusal(refused)) => {
                        is_failed_statement(command, refused)
                    }
                    // `setval` writes nothing if it returns to the stored value.
                    _ => true,
                };
                if is_final {
                    locks.use_up_values();
                }
                locks.return_values();
            }
            _ => locks.return_values(),
        }
        locks.sequences = Default::default();
        if locks.is_tracked() {
            locks.requests.take();
        }
        let mut state = locks.table.state();
        state.decided_revision = self.revision;
        state.publish_setvals();
        if std::mem::take(&mut state.has_untracked_command) {
            // Its releases were not recorded, so every earlier snapshot counts as stale.
            state.horizon = self.revision;
            state.wake_connections();
        }
        if let Some(wait) = &wait
            && verdict.is_some()
        {
            state.end_work(wait.owner());
        }
    }

    /// Checks the locks of a decided command. Returns `None` if all are free, and the caller must
    /// then accept `decision`. Otherwise discards its writes, and returns a refusal or a wait.
    pub(in crate::decide) fn admit(
        &mut self,
        command: &Command,
        decision: &OperationDecision,
    ) -> Option<Result<CommandVerdict, CommandDeferral>> {
        let effects = match decision {
            OperationDecision::Change { effects, .. } => {
                self.request_mark_locks(effects);
                Some(&effects[..])
            }
            OperationDecision::Noop { .. } => None,
            // Only the batches of builds can meet a mark, and those can be discarded.
            OperationDecision::Internal { effects, .. } => {
                if self.request_mark_locks(effects) == 0 {
                    return None;
                }
                None
            }
        };
        if !self.overlay.locks.is_tracked() {
            self.forget_stored_sequences();
            return None;
        }
        self.request_definition_locks(command, effects.unwrap_or_default());
        let revision = self.revision + 1;
        self.check_requests(command, |state, requests| {
            if let Some(effects) = effects {
                state.record_commit(revision, effects, requests.keys());
            }
        })
    }

    /// Like [`Self::admit`], but grants the locks of `run` for the time of its hidden batches.
    /// After `None`, the caller must call [`LockTable::queue_run_batches`].
    pub(in crate::decide) fn admit_batches(
        &mut self,
        command: &Command,
        run: &CommandLocks,
    ) -> Option<Result<CommandVerdict, CommandDeferral>> {
        let locks = &mut self.overlay.locks;
        // Even if no transaction is open now, one can begin during the batches.
        locks.role = LockRole::Inline;
        locks.requests.swap(&run.requests);
        locks.request_contended_sequences();
        for key in locks.sequences.used.keys() {
            let sequence = LockTarget::Row(key.0, key.1.as_str().into());
            locks.request(sequence.in_mode(LockMode::RowShare), LockPurpose::Guard);
        }
        self.check_requests(command, |state, requests| {
            for request in requests.keys() {
                state.grant(RUN_OWNER, request, LockScope::Transaction);
            }
        })
    }

    /// Calls `on_free` if no requested lock is held. Returns the same as [`Self::admit`].
    fn check_requests(
        &mut self,
        command: &Command,
        on_free: impl FnOnce(&mut LockState, &IndexMap<LockRequest, LockPurpose>),
    ) -> Option<Result<CommandVerdict, CommandDeferral>> {
        let table = self.locks().clone();
        let requests = self.overlay.locks.requests.take();
        let mut state = table.state();

        // `planted!` is false except in builds that inject a bug to test the Jepsen checkers.
        let is_held = |request: &&LockRequest| {
            (state.is_held_against(FIRST_COMMAND_OWNER, request)
                || state.may_be_held_from_earlier(request))
                && !crate::planted!("commit-unchecked")
        };
        let Some(blocked) = requests.keys().find(is_held) else {
            on_free(&mut state, &requests);
            return None;
        };

        if is_autocommit(command) {
            drop(state);
            return Some(Ok(self.refuse(require_transaction())));
        }

        // A conversion must not hold one lock while it waits for another, because a user's
        // transaction would be the victim of the deadlock.
        if self.lock_wait.is_some()
            && matches!(&command.op, Some(Op::ChangeSettings(change)) if change.converts_keys)
        {
            drop(state);
            let detail = "a transaction has locked the table: retry the conversion";
            return Some(Ok(self.refuse(refusal("prepared_too_early", detail))));
        }

        // A large command that is blocked again waits for the whole table. Otherwise it would run
        // once for each contended row, and could lose those rows to deadlocks indefinitely.
        let is_starving = self.lock_wait.is_some() && requests.len() > CHEAP_RERUN_LOCKS_MAX;
        let escalation = if is_starving { state.find_escalation(blocked) } else { None };
        let awaited = escalation.as_ref().unwrap_or(blocked);
        // A command gets an owner number at its first wait, and keeps it for later waits.
        let wait = self.lock_wait.clone().unwrap_or_else(|| {
            state.last_number += 1;
            LockWait::new(&table, FIRST_COMMAND_OWNER + state.last_number)
        });
        state.leave_queue(wait.owner());
        if state.may_be_held_from_earlier(awaited) {
            state.pause_for_earlier_locks(wait.owner());
        } else {
            let is_queued = state.begin_wait(wait.owner(), awaited).is_ok();
            debug_assert!(is_queued, "a command is never the victim of a deadlock");
        }
        drop(state);
        self.overlay.discard();
        Some(Err(CommandDeferral::Locked(wait)))
    }

    /// Refuses `command`, unless its SQL has asked for a lock that is held. The holder can change
    /// the rows that caused the error, so the command then waits and runs again.
    pub(in crate::decide) fn refuse_or_wait(
        &mut self,
        command: &Command,
        refused: Refusal,
    ) -> Result<CommandVerdict, CommandDeferral> {
        if self.overlay.locks.has_explicit_request
            && let Some(blocked) = self.admit_refusal(command, &refused)
        {
            return blocked;
        }
        Ok(self.refuse(refused))
    }

    /// Like [`Self::admit`], for a command that has failed and whose writes will be discarded.
    pub(in crate::decide) fn admit_refusal(
        &mut self,
        command: &Command,
        refused: &Refusal,
    ) -> Option<Result<CommandVerdict, CommandDeferral>> {
        if !self.overlay.locks.is_tracked() {
            return None;
        }
        let result = outcome::Result::Refusal(refused.clone());
        let decision = OperationDecision::Noop { revision: self.revision, result };
        self.admit(command, &decision)
    }

    /// Records the commit of an interactive transaction, and passes its locks on.
    pub(in crate::decide) fn admit_commit(
        &mut self,
        command: &Command,
        effects: &[Effect],
        held: TransactionLocks,
    ) {
        self.request_definition_locks(command, effects);
        let requests = self.overlay.locks.requests.take();
        let mut state = held.table.state();
        // Move the list out only to borrow it beside `state`. Dropping `held` releases the locks.
        let locks = std::mem::take(&mut state.owner_mut(held.owner).held);
        state.record_commit(self.revision + 1, effects, locks.iter().chain(requests.keys()));
        state.owner_mut(held.owner).held = locks;
        state.commit_hidden_batches(held.owner);
    }

    /// Makes the command wait for the marks that `effects` meet, and returns their number.
    fn request_mark_locks(&self, effects: &[Effect]) -> usize {
        let marked = list_marked_targets(self.overlay.decided_catalog(), effects);
        for collection in &marked {
            self.overlay.request_lock(LockTarget::Mark(*collection), LockMode::RowShare);
        }
        marked.len()
    }

    /// Requests the catalog and table locks, if `effects` create, change or drop a collection.
    fn request_definition_locks(&self, command: &Command, effects: &[Effect]) {
        let changes_catalog = |effect: &Effect| {
            matches!(
                effect.kind,
                Some(
                    Kind::CreateCollection(_) | Kind::ChangeCollection(_) | Kind::DropCollection(_)
                )
            )
        };
        if !effects.iter().any(changes_catalog) {
            return;
        }
        // The end of a build need not wait for writers: they already follow the new index or
        // schema, and their commits compute the index entries again.
        if matches!(command.op, Some(Op::BuildIndex(_) | Op::CheckSchema(_))) {
            self.overlay.request_catalog_lock();
        } else {
            self.overlay.request_definition_locks();
        }
    }

    /// Makes the allocator forget the sequences whose documents an untracked command has written,
    /// so that it reads their new values.
    fn forget_stored_sequences(&self) {
        let mut state = self.locks().state();
        if state.sequences.is_empty() {
            return;
        }
        for name in [SEQUENCES, SQL_COLLECTION] {
            let Some(collection) = self.overlay.catalog().get(name) else { continue };
            for id in self.overlay.list_staged_ids(collection.id) {
                state.forget_sequence(&LockTarget::Row(collection.id, id.into()));
            }
        }
    }
}
