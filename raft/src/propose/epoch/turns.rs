//! Serves the caller queue, which holds expensive commands and those of throttled callers.
//!
//! A *turn* advances one queued command: it prepares or starts its *detached run* on a worker
//! thread, or decides the command. After a conflict, the run is repeated under a *hold*, which
//! blocks conflicting writes. A *journal* records the writes that are decided during a run, which
//! is validated against them. `caller_queue.rs` describes the scheduling.

use aerodb_engine::Error;
use aerodb_engine::decide::{CommandDeferral, CommandVerdict, DetachedRun, WorkGrant, WriteHold};
use tokio::time::Instant;

use super::Epoch;
use super::large_writes::is_large;
use crate::base::time::clock::Clock;
use crate::propose::caller_queue::{CallerTurn, OVERDUE_TURNS_TIME, QueuedCommand};
use crate::propose::worker::RunOrder;

impl Epoch<'_> {
    /// Gives the commands in the caller queue a short time slice. Under sustained load, new
    /// commands would otherwise take every free slot of the pipeline.
    pub(super) async fn take_overdue_turns(&mut self) -> Result<(), Error> {
        let until = Instant::now() + OVERDUE_TURNS_TIME;
        while self.take_turn().await? && self.accepts_commands() && Instant::now() < until {}
        Ok(())
    }

    /// Gives one queued command its turn. Returns false if none is due.
    pub(super) async fn take_turn(&mut self) -> Result<bool, Error> {
        let turn = self.callers.take_turn(self.applied_seq, self.decider.decided_seq())?;
        let is_taken = turn.is_some();
        match turn {
            None => {}
            Some(CallerTurn::BeginJournal(command, hold)) => {
                self.decider.begin_journal(&command, hold)
            }
            Some(CallerTurn::Run(order)) => self.start_run(order),
            Some(CallerTurn::Decide(queued, grant)) => self.decide_queued(*queued, grant).await?,
        }
        self.callers.end_turn();
        Ok(is_taken)
    }

    /// Puts the writes that a detached run has blocked ahead of all other commands.
    pub(super) fn release_blocked(&mut self) {
        for task in self.blocked.drain(..).rev() {
            self.waiting.push_front(task);
        }
    }

    /// Starts a detached run on its own thread.
    fn start_run(&self, order: RunOrder) {
        let RunOrder { command, xmin, is_low_priority, is_cancelled, result } = order;
        let (engine, now_ms) = (self.context.engine.clone(), self.context.clock.now_ms());
        // The secret seeds the random values of SQL.
        let mut secret = [0; 32];
        (self.context.random)(&mut secret);
        let locks = self.decider.locks().clone();
        let run = move || {
            let run =
                DetachedRun::run(&engine, &command, (now_ms, secret), &locks, xmin, is_cancelled);
            // Sending fails if the epoch has ended meanwhile.
            drop(result.send(run));
        };
        self.context.spawner.on_demand("detached", is_low_priority, Box::new(run));
    }

    /// Decides a command from the caller queue, and unblocks the writes that its run has blocked.
    /// A large write gets its own entry. A command that conflicts or exceeds `grant` is requeued.
    async fn decide_queued(
        &mut self,
        mut queued: QueuedCommand,
        grant: WorkGrant,
    ) -> Result<(), Error> {
        let is_large = is_large(&grant);
        if is_large || self.is_full_for(&queued.task) {
            self.submit_entry().await;
        }
        let run_duration = self.callers.end_run(&mut queued);
        let began = Instant::now();
        queued.task.taken = began;
        let verdict = self.evaluate(&queued.task, grant)?;
        if run_duration.is_some() {
            // The journal stays open during hidden batches. The blocked writes are decided again
            // even then, because the batches may block fewer of them than the run did.
            if !matches!(verdict, Err(CommandDeferral::WritingBatches { .. })) {
                self.decider.end_journal();
            }
            self.release_blocked();
        }
        match verdict {
            Ok(verdict) => {
                let is_proposed = matches!(verdict, CommandVerdict::Proposed(_));
                if let Some(to_retry) = self.handle_verdict(queued.task, verdict) {
                    self.waiting.push_front(to_retry);
                }
                if is_large && is_proposed {
                    self.track_large_write(began, Some(&queued.runs));
                    self.submit_entry().await;
                }
            }
            Err(CommandDeferral::Conflict(hold)) => {
                self.callers.retry(queued, hold, run_duration.unwrap_or_default());
            }
            Err(CommandDeferral::Reserved { xmin, hold }) => {
                queued.runs.xmin = Some(xmin);
                // The command must run again with its reserved `xmin`. If it has no conflict and no
                // hold, it is simply queued again. Otherwise, this counts as a retry, which widens
                // the hold so that the last run cannot conflict.
                if hold == WriteHold::Nothing && !queued.runs.is_holding() {
                    self.callers.defer(queued);
                } else {
                    self.callers.retry(queued, hold, run_duration.unwrap_or_default());
                }
            }
            Err(CommandDeferral::Expensive(_, kind)) => {
                queued.runs.kind = kind;
                self.callers.defer(queued);
            }
            // This is not a failure. The run has succeeded, but its rows must first be written to
            // the log in several entries (hidden batches), for which the command now waits.
            Err(CommandDeferral::WritingBatches { effect_bytes }) => {
                self.callers.wait_for_batches(queued, effect_bytes, self.decider.locks().clone());
            }
            Err(CommandDeferral::Held) => self.blocked.push(queued.task),
            Err(CommandDeferral::Locked(wait)) => self.wait_for_lock(queued.task, wait)?,
        }
        Ok(())
    }
}
