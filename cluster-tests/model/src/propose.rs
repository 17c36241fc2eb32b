//! The proposer of a leader (`raft/src/propose`): epochs, entries in flight, and the answers of
//! both kinds.

use crate::command::{ModelMessage, ModelTask};
use crate::decide::ModelVerdict;
use crate::machine::{ModelBatch, ModelLogEntry, ModelOutcome};
use crate::raft::ModelApplyOutcome;
use crate::rules::OmittedRule;
use crate::state::{
    Epoch, ModelEpochEnd, ModelHandover, ModelInFlightEntry, ModelProposer, ModelReadAnswer,
    ModelState, PropertyViolation,
};
use crate::submit::ModelTaskAnswer;
use crate::{DecideModel, ModelSessionId, NodeId};

impl Epoch {
    fn takes(&self, entries_in_flight_max: usize) -> bool {
        self.end.is_none()
            && !self.paused
            && self.stalled.is_empty()
            && self.in_flight.len() < entries_in_flight_max
    }
}

impl DecideModel {
    /// Whether the epoch of `node` takes commands.
    #[must_use]
    pub fn accepts_commands(&self, state: &ModelState, node: NodeId) -> bool {
        let here = &state.nodes[node as usize];
        here.lead.as_ref().is_some_and(|lead| {
            // A proposer that has heard of the end of its term is about to give up.
            here.leads == Some(lead.term) && lead.epoch.takes(self.config.entries_in_flight_max)
        })
    }

    /// Whether `node` may begin to decide: it leads, and the first entry of its term is applied.
    #[must_use]
    pub fn begins(&self, state: &ModelState, node: NodeId) -> bool {
        let here = &state.nodes[node as usize];
        let Some(term) = here.leads.filter(|_| here.lead.is_none()) else { return false };
        let applied = &state.committed[..here.applied as usize];
        here.barred != Some(term)
            && (applied.iter().any(|entry| entry.term == term)
                || self.broken(OmittedRule::BeginEarly))
    }

    /// An epoch with an empty overlay, on what `node` has applied.
    fn epoch(&self, state: &ModelState, node: NodeId) -> Epoch {
        let machine = self.machine(state, state.nodes[node as usize].applied as usize);
        Epoch {
            seq: machine.seq,
            revision: machine.revision,
            applied_seq: machine.seq,
            building: Vec::new(),
            acks: Vec::new(),
            in_flight: Vec::new(),
            answers: Vec::new(),
            stalled: Vec::new(),
            refused: false,
            paused: false,
            end: None,
        }
    }

    /// `node` begins to lead the term that it has heard of.
    pub(crate) fn begin(&self, state: &mut ModelState, node: NodeId) {
        let epoch = self.epoch(state, node);
        let here = &mut state.nodes[node as usize];
        let Some(term) = here.leads else { return };
        here.lead = Some(ModelProposer { term, epoch, waiting: Vec::new(), seen: Vec::new() });
    }

    /// Submits the stalled entries again, once a ReadIndex of the term has succeeded.
    pub(crate) fn resume_epoch(&self, state: &mut ModelState, node: NodeId, peer: NodeId) {
        if let Some(term) = state.nodes[node as usize].core.as_ref().map(|core| core.term) {
            self.observe_term(state, peer, term);
        }
        if let Some(lead) = &mut state.nodes[node as usize].lead {
            for entry in lead.epoch.stalled.drain(..) {
                lead.epoch
                    .in_flight
                    .push(ModelInFlightEntry { fate: ModelHandover::Queued, ..entry });
            }
            lead.epoch.refused = false;
        }
    }

    /// A request reaches the leader it was sent to. `None` when it has to wait there.
    pub(crate) fn deliver(&self, state: &mut ModelState, request: &ModelMessage) -> Option<()> {
        let here = &state.nodes[request.to as usize];
        if here.leads.is_none() || here.barred == here.leads {
            self.reply(state, &request.task, ModelTaskAnswer::NotTaken);
            return Some(());
        }
        let lead = here.lead.as_ref()?;
        if !lead.waiting.is_empty() || !self.accepts_commands(state, request.to) {
            return None;
        }
        self.decide(state, request.to, request.task)
    }

    /// The next of the commands that wait is decided again.
    pub(crate) fn decide_waiting(&self, state: &mut ModelState, node: NodeId) -> Option<()> {
        let lead = state.nodes[node as usize].lead.as_mut()?;
        let task = lead.waiting.remove(0);
        self.decide(state, node, task)
    }

    fn decide(&self, state: &mut ModelState, node: NodeId, task: ModelTask) -> Option<()> {
        let lead = state.nodes[node as usize].lead.as_mut()?;
        if task.term != lead.term && !self.broken(OmittedRule::TermOfTask) {
            self.reply(state, &task, ModelTaskAnswer::NotTaken);
            return Some(());
        }
        let term = lead.term;
        if let Some(place @ (session, _)) = task.place {
            self.acknowledge(state, node, session, task.acknowledged);
            let lead = state.nodes[node as usize].lead.as_mut()?;
            let at = lead.seen.iter().position(|(known, _)| *known == place);
            let at = at.unwrap_or_else(|| {
                lead.seen.push((place, 0));
                lead.seen.len() - 1
            });
            if task.attempt < lead.seen[at].1 && !self.broken(OmittedRule::LowerAttempt) {
                self.reply(state, &task, ModelTaskAnswer::Stale);
                return Some(());
            }
            lead.seen[at].1 = task.attempt;
            lead.seen.sort_unstable();
        }
        let epoch = &state.nodes[node as usize].lead.as_ref()?.epoch;
        match self.verdict(state, node, epoch, &task) {
            ModelVerdict::Proposed(effects) => {
                let epoch = &mut state.nodes[node as usize].lead.as_mut()?.epoch;
                if let ModelOutcome::Written { revision } = effects.outcome {
                    epoch.revision = revision;
                }
                epoch.building.push((task, effects));
                if !self.config.batches {
                    self.hand_over(state, node);
                }
            }
            ModelVerdict::Read { outcome, after_seq } => {
                let epoch = &mut state.nodes[node as usize].lead.as_mut()?.epoch;
                epoch.answers.push(ModelReadAnswer { term, after_seq, task, outcome });
            }
            ModelVerdict::Stale => self.reply(state, &task, ModelTaskAnswer::Stale),
            ModelVerdict::SessionGone => self.reply(state, &task, ModelTaskAnswer::SessionGone),
            ModelVerdict::EntryFull => {
                self.hand_over(state, node);
                state.nodes[node as usize].lead.as_mut()?.waiting.insert(0, task);
            }
        }
        Some(())
    }

    /// Notes what of `numbers` is new in the entry under construction.
    fn acknowledge(
        &self,
        state: &mut ModelState,
        node: NodeId,
        session: ModelSessionId,
        numbers: u16,
    ) {
        let Some(lead) = state.nodes[node as usize].lead.as_ref() else { return };
        let epoch = &lead.epoch;
        let machine = self.machine(state, state.nodes[node as usize].applied as usize);
        let Some(open) = machine.session(session) else { return };
        let pending = epoch
            .in_flight
            .iter()
            .filter_map(|it| it.entry.batch.as_ref())
            .flat_map(|batch| &batch.acks);
        let pending = pending.chain(&epoch.acks).filter(|(of, _)| *of == session);
        let known = pending.fold(open.acknowledged, |known, (_, numbers)| known | numbers);
        let new = numbers & !known;
        let Some(lead) = state.nodes[node as usize].lead.as_mut() else { return };
        let epoch = &mut lead.epoch;
        if new != 0 {
            epoch.acks.push((session, new));
        }
        if self.broken(OmittedRule::AttemptsForgottenEarly) {
            Self::forget_attempts(lead, session, numbers);
        }
    }

    fn forget_attempts(lead: &mut ModelProposer, session: ModelSessionId, numbers: u16) {
        lead.seen.retain(|&((of, number), _)| of != session || numbers >> number & 1 == 0);
    }

    /// Hands the entry under construction to the log.
    pub(crate) fn hand_over(&self, state: &mut ModelState, node: NodeId) {
        let here = &mut state.nodes[node as usize];
        let barred = here
            .core
            .as_ref()
            .is_some_and(|core| core.transferring && core.term == here.leads.unwrap_or(0));
        let Some(lead) = &mut here.lead else { return };
        let term = lead.term;
        let epoch = &mut lead.epoch;
        let building = std::mem::take(&mut epoch.building);
        let acks = std::mem::take(&mut epoch.acks);
        let (tasks, effects): (Vec<_>, Vec<_>) = building.into_iter().unzip();
        let batch = ModelBatch { decided_term: term, base_seq: epoch.seq, effects, acks };
        epoch.seq += 1;
        let entry = ModelLogEntry { term: 0, batch: Some(batch), behind_refusal: false };
        epoch.in_flight.push(ModelInFlightEntry {
            seq: epoch.seq,
            entry,
            tasks,
            fate: ModelHandover::Queued,
        });
        if barred {
            self.flag(state, PropertyViolation::Barred);
        }
    }

    /// The result of the oldest entry that `node` has in flight, if it is there. `None` inside:
    /// whether it takes effect is decided elsewhere.
    #[must_use]
    pub fn result(
        &self,
        state: &ModelState,
        node: NodeId,
    ) -> Option<Option<Result<ModelApplyOutcome, Option<ModelEpochEnd>>>> {
        let here = &state.nodes[node as usize];
        let entry = here.lead.as_ref()?.epoch.in_flight.first()?;
        match entry.fate {
            ModelHandover::Queued => None,
            ModelHandover::Refused(end) => Some(Some(Err(end))),
            ModelHandover::At(index) => {
                let index = index as usize;
                let there = state.committed.get(index)?;
                if *there != entry.entry {
                    return Some(None);
                }
                if here.applied as usize <= index {
                    return None;
                }
                let mut before = self.machine(state, index);
                Some(Some(Ok(self.apply(&mut before, there))))
            }
        }
    }

    /// Takes the result of the oldest entry in flight (`Epoch::handle_entry_result`).
    pub(crate) fn take_entry_result(&self, state: &mut ModelState, node: NodeId) -> Option<()> {
        let result = self.result(state, node)?;
        let epoch = &mut state.nodes[node as usize].lead.as_mut()?.epoch;
        let entry = epoch.in_flight.remove(0);
        let (mut replies, mut acknowledged) = (Vec::new(), Vec::new());
        match result {
            Some(Ok(ModelApplyOutcome::Void)) if !self.broken(OmittedRule::VoidAcknowledged) => {
                epoch.stalled.push(entry);
            }
            Some(Ok(_)) => {
                epoch.applied_seq = entry.seq;
                let applied = entry.entry.batch.iter().flat_map(|batch| &batch.acks);
                acknowledged.extend(applied.copied());
                let effects = entry.entry.batch.into_iter().flat_map(|batch| batch.effects);
                replies.extend(
                    entry
                        .tasks
                        .into_iter()
                        .zip(effects.map(|effects| ModelTaskAnswer::Outcome(effects.outcome))),
                );
            }
            Some(Err(end)) => {
                epoch.end = epoch.end.or(end);
                epoch.stalled.push(entry);
            }
            None => {
                epoch.end = Some(ModelEpochEnd::TermOver);
                replies
                    .extend(entry.tasks.into_iter().map(|task| (task, ModelTaskAnswer::Unknown)));
            }
        }
        // From here on the state says that these numbers are stale: their attempts need not be
        // known any more.
        for (session, numbers) in acknowledged {
            Self::forget_attempts(state.nodes[node as usize].lead.as_mut()?, session, numbers);
        }
        for (task, answer) in replies {
            self.reply(state, &task, answer);
        }
        Some(())
    }

    /// Immediate steps of the proposer of `node`: sends answers that are ready, and returns the
    /// commands of an ended epoch.
    pub(crate) fn settle(&self, state: &mut ModelState, node: NodeId) {
        let here = &mut state.nodes[node as usize];
        let Some(lead) = &mut here.lead else { return };
        if here.leads != Some(lead.term) {
            self.give_up(state, node);
            return;
        }
        let epoch = &mut lead.epoch;
        let applied = epoch.applied_seq;
        let all = self.broken(OmittedRule::NotApplied);
        let ready =
            epoch.answers.iter().take_while(|answer| all || answer.after_seq <= applied).count();
        here.confirming.extend(epoch.answers.drain(..ready));
        here.confirming.sort_unstable();
        let Some(end) = epoch.end else { return };
        if !epoch.in_flight.is_empty() {
            return;
        }
        if end == ModelEpochEnd::Barred && !self.broken(OmittedRule::NotBarred) {
            here.barred = Some(lead.term);
        }
        self.give_up(state, node);
    }

    /// Ends the epoch (`Epoch::abandon_term`). The entries in flight have an unknown outcome, and
    /// all other commands had no effect.
    fn give_up(&self, state: &mut ModelState, node: NodeId) {
        let Some(ModelProposer { epoch, waiting, .. }) = state.nodes[node as usize].lead.take()
        else {
            return;
        };
        for task in epoch.in_flight.into_iter().flat_map(|entry| entry.tasks) {
            self.reply(state, &task, ModelTaskAnswer::Unknown);
        }
        let stalled = epoch.stalled.into_iter().flat_map(|entry| entry.tasks);
        let building = epoch.building.into_iter().map(|(task, _)| task);
        let reads = epoch.answers.into_iter().map(|answer| answer.task);
        for task in stalled.chain(building).chain(reads).chain(waiting) {
            self.reply(state, &task, ModelTaskAnswer::NotTaken);
        }
    }

    /// Whether a ReadIndex of `node`, answered by `peer`, lets it give an answer of `term`.
    #[must_use]
    pub fn confirms(
        &self,
        state: &ModelState,
        node: NodeId,
        peer: NodeId,
        answer: &ModelReadAnswer,
    ) -> bool {
        let here = &state.nodes[node as usize];
        let Some(core) = &here.core else { return false };
        let term = core.term == answer.term
            || self.broken(OmittedRule::AnyTerm)
            || (self.broken(OmittedRule::TermOfWatch) && here.leads == Some(answer.term));
        term && self.knows_committed(state, node) && self.follows(state, node, peer)
    }

    /// A ReadIndex has succeeded: the answer is given.
    pub(crate) fn confirm(
        &self,
        state: &mut ModelState,
        node: NodeId,
        answer: usize,
        peer: Option<NodeId>,
    ) {
        if let Some(peer) = peer {
            let Some(term) = state.nodes[node as usize].core.as_ref().map(|core| core.term) else {
                return;
            };
            self.observe_term(state, peer, term);
        }
        let answer = state.nodes[node as usize].confirming.remove(answer);
        self.reply(state, &answer.task, ModelTaskAnswer::Outcome(answer.outcome));
    }

    /// A ReadIndex has failed: the command goes back.
    pub(crate) fn return_unconfirmed(&self, state: &mut ModelState, node: NodeId, answer: usize) {
        let answer = state.nodes[node as usize].confirming.remove(answer);
        self.reply(state, &answer.task, ModelTaskAnswer::NotTaken);
    }

    /// A promotion drains the epoch of `node`.
    pub(crate) fn drain(&self, state: &mut ModelState, node: NodeId) {
        let epoch = state.nodes[node as usize].lead.as_mut().map(|lead| &mut lead.epoch);
        if let Some(epoch) = epoch {
            epoch.paused = true;
        }
    }

    /// Whether a drain of `node` has ended.
    #[must_use]
    pub fn drained(&self, state: &ModelState, node: NodeId) -> bool {
        let at_once = self.broken(OmittedRule::NotDrained);
        let epoch = state.nodes[node as usize].lead.as_ref().map(|lead| &lead.epoch);
        epoch.is_some_and(|epoch| at_once || (epoch.paused && epoch.in_flight.is_empty()))
    }

    /// The promotion goes on: the proposer is told, then Raft begins the transfer.
    pub(crate) fn transfer(&self, state: &mut ModelState, node: NodeId) {
        state.left.transfers -= 1;
        let here = &mut state.nodes[node as usize];
        if let Some(core) = &mut here.core {
            core.transferring = true;
        }
        let epoch = here.lead.as_mut().map(|lead| &mut lead.epoch);
        if let Some(epoch) = epoch {
            (epoch.paused, epoch.end) = (false, Some(ModelEpochEnd::Barred));
        }
    }
}
