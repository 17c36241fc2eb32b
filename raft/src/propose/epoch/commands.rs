//! *Decides* one command, which means executing it on the leader to compute the effects to log.
//! This module recognizes resent attempts, chooses the command's *grant* (the budget of work that
//! it may use), and acts on the engine's verdict.
//!
//! A *detached run* decides a long command on a worker thread. The parent module defines
//! *sessions*; session 0 marks internal commands.

use aerodb_engine::Error;
use aerodb_engine::decide::{
    CommandDeferral, CommandNumber, CommandVerdict, DenialReason, LockWait, PreparedCommit,
    SharedVerdict, WorkGrant,
};
use tokio::time::Instant;

use super::Epoch;
use super::large_writes::is_large;
use crate::base::time::clock::Clock;
use crate::propose::bulk_queue::bulk_weight;
use crate::propose::caller_queue::{CommandCost, QueuedCommand};
use crate::propose::{AttemptId, PendingCommand, ProposeResult, find_commit_ticket, refusals};

impl Epoch<'_> {
    /// Decides one command, or queues it for later. Returns the command if the entry under
    /// construction must be submitted first.
    pub(super) fn decide(&mut self, task: PendingCommand) -> Result<Option<PendingCommand>, Error> {
        let attempt_id = task.attempt_id;
        // The command was sent to the leader of another term, so its sender must send it again.
        if task.term != self.decider.term() {
            task.reply.send(ProposeResult::NotTaken { overloaded: false });
            return Ok(None);
        }
        if attempt_id.session != 0 {
            self.decider.acknowledge(attempt_id.session, &task.acknowledged)?;
            let ack_seq = self.decider.next_seq();
            self.acknowledged.extend(
                task.acknowledged.iter().map(|range| (ack_seq, attempt_id.session, *range)),
            );
            // `seen` has the highest attempt number of each command. Reject an older attempt.
            let seen = self.seen.entry((attempt_id.session, attempt_id.number)).or_insert(0);
            if attempt_id.attempt < *seen {
                task.reply.send(ProposeResult::Stale);
                return Ok(None);
            }
            *seen = attempt_id.attempt;
        }
        // If an earlier attempt is still queued, this one takes its place in that queue.
        let Some(task) = self.callers.replace_attempt(task) else { return Ok(None) };
        let Some(task) = self.lock_waiters.replace_attempt(task) else { return Ok(None) };
        if let Some(ticket) = find_commit_ticket(&task.command) {
            return self.decide_commit(task, ticket);
        }
        // Look up the caller only if some caller is being throttled, because `evaluate` has to
        // repeat the lookup.
        let account = if self.callers.has_debts() {
            self.decider.find_caller_account(&task.command, self.context.clock.now_ms())?
        } else {
            None
        };
        let admitted = match account {
            Some(account) => self.callers.admit(task, account),
            None => Some((task, self.callers.choose_grant(None))),
        };
        let Some((task, grant)) = admitted else { return Ok(None) };
        // Give internal commands the full budget, so that they never enter the caller queue, which
        // could not recognize their resends.
        let grant = if attempt_id.session == 0 { WorkGrant::Whole } else { grant };
        self.decide_with_grant(task, grant)
    }

    /// Commits the prepared transaction that is stored under `ticket`. It waits if it would
    /// conflict with a detached run. A large commit must be first in its log entry, so it is
    /// returned if the entry under construction is not empty.
    fn decide_commit(
        &mut self,
        task: PendingCommand,
        ticket: u64,
    ) -> Result<Option<PendingCommand>, Error> {
        if self.connections.has_commit(ticket, |commit| self.decider.holds_commit(commit)) {
            self.blocked.push(task);
            return Ok(None);
        }
        let is_large = self.connections.has_commit(ticket, PreparedCommit::is_large);
        if is_large && self.decider.has_work() {
            return Ok(Some(task));
        }
        let began = Instant::now();
        // If no prepared commit exists, the engine returns the outcome of an earlier attempt, or
        // refuses the command.
        let commit = self.connections.take_commit(ticket);
        let to_retry =
            self.decide_with_grant(task, commit.map_or(WorkGrant::Whole, WorkGrant::Commit))?;
        if is_large && self.decider.has_work() {
            self.track_large_write(began, None);
        }
        Ok(to_retry)
    }

    /// Queues a command until its lock is free, or refuses it if it cannot wait.
    pub(super) fn wait_for_lock(
        &mut self,
        mut task: PendingCommand,
        wait: LockWait,
    ) -> Result<(), Error> {
        task.lock_wait = Some(wait);
        let caller =
            self.decider.find_caller_account(&task.command, self.context.clock.now_ms())?;
        let Some(task) = self.lock_waiters.admit(task, caller) else { return Ok(()) };
        if task.attempt_id.session == 0 {
            // Tell an internal command that it was not accepted, instead of refusing it. Background
            // tasks retry in that case, whereas they may take a refusal as final.
            task.reply.send(ProposeResult::NotTaken { overloaded: false });
            return Ok(());
        }
        let to_retry =
            self.decide_with_grant(task, WorkGrant::Denied(DenialReason::LockTimeout))?;
        self.waiting.extend(to_retry);
        Ok(())
    }

    /// The last part of [`Epoch::decide`], for a command that is admitted.
    fn decide_with_grant(
        &mut self,
        task: PendingCommand,
        grant: WorkGrant,
    ) -> Result<Option<PendingCommand>, Error> {
        Ok(match self.evaluate(&task, grant)? {
            Ok(verdict) => self.handle_verdict(task, verdict),
            Err(CommandDeferral::Expensive(caller, kind)) => {
                self.callers.defer(QueuedCommand::new(task, caller, kind));
                None
            }
            Err(CommandDeferral::Locked(wait)) => {
                self.wait_for_lock(task, wait)?;
                None
            }
            // The command must wait for the detached run in progress. The other deferrals do
            // not occur here, because they apply only to the result of a run.
            Err(
                CommandDeferral::Held
                | CommandDeferral::Conflict(_)
                | CommandDeferral::WritingBatches { .. }
                | CommandDeferral::Reserved { .. },
            ) => {
                self.blocked.push(task);
                None
            }
        })
    }

    /// Decides a command within `grant`, and charges the cost to its caller. The outer error is a
    /// storage failure. The inner one means that the command must be decided again later.
    pub(super) fn evaluate(
        &mut self,
        task: &PendingCommand,
        grant: WorkGrant,
    ) -> Result<Result<CommandVerdict, CommandDeferral>, Error> {
        let AttemptId { session, number, attempt } = task.attempt_id;
        let number = (session != 0).then_some(CommandNumber {
            session,
            number,
            first_attempt: attempt <= 1,
        });
        // A large write is charged in `complete_large_writes` instead.
        let is_charged = task.command.caller.is_some() && !is_large(&grant);
        let (began, bytes_before) = (Instant::now(), self.decider.building_bytes());
        let now_ms = self.context.clock.now_ms();
        if let Some(wait) = &task.lock_wait {
            self.decider.resume_wait(wait.clone());
        }
        let SharedVerdict { verdict, holder } =
            self.decider.decide_within(number, &task.command, now_ms, grant)?;
        if is_charged {
            let effect_bytes = self.decider.building_bytes() - bytes_before;
            self.callers
                .charge(holder.as_deref(), CommandCost { time: began.elapsed(), effect_bytes });
        }
        Ok(verdict)
    }

    /// Acts on `verdict`. Returns the command if the entry under construction is full.
    pub(super) fn handle_verdict(
        &mut self,
        task: PendingCommand,
        verdict: CommandVerdict,
    ) -> Option<PendingCommand> {
        match verdict {
            CommandVerdict::Proposed(outcome) => {
                refusals::log(&task.command, &outcome);
                self.building_bulk += bulk_weight(&task);
                self.building.push((task, outcome));
            }
            CommandVerdict::Read { outcome, after_seq } => {
                refusals::log(&task.command, &outcome);
                self.read_responses.push_back((after_seq, task, outcome));
            }
            CommandVerdict::Stale => task.reply.send(ProposeResult::Stale),
            CommandVerdict::SessionGone => task.reply.send(ProposeResult::SessionGone),
            CommandVerdict::EntryFull => return Some(task),
        }
        None
    }

    /// Removes commands from `seen` once the entry that acknowledges them is applied.
    pub(super) fn forget_acknowledged(&mut self) {
        let count = self
            .acknowledged
            .iter()
            .take_while(|(ack_seq, ..)| *ack_seq <= self.applied_seq)
            .count();
        let applied: Vec<_> = self.acknowledged.drain(..count).collect();
        for (_, session, range) in applied {
            self.forget_commands(session, range.first, range.last);
        }
    }

    fn forget_commands(&mut self, session: u64, first: u64, last: u64) {
        // Iterate over the range or the map, whichever is smaller.
        if last.saturating_sub(first) < self.seen.len() as u64 {
            for number in first..=last {
                self.seen.remove(&(session, number));
            }
        } else {
            self.seen.retain(|&(s, number), _| s != session || number < first || number > last);
        }
    }
}
