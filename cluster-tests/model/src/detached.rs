//! A separate model of one large transaction, which runs on a snapshot while the leader decides
//! other writes (`decide/detached.rs` in `engine`).
//!
//! The transaction deletes a parent and its children. Each document either exists or not, so a set
//! of documents is a bit mask. Sessions and Raft are left to [`DecideModel`](crate::DecideModel).

use clap::ValueEnum;
use stateright::{Model, Property};

/// A set of [`DOCUMENTS`].
type DocumentSet = u8;

const PARENT: DocumentSet = 1;
const OLD_CHILD: DocumentSet = 1 << 1;
const NEW_CHILD: DocumentSet = 1 << 2;
/// The range that the transaction scans. It is also the only collection with two documents.
const CHILDREN: DocumentSet = OLD_CHILD | NEW_CHILD;
/// The transaction reads this document by its key, and is refused if it exists.
const LOCK: DocumentSet = 1 << 3;
/// A catalog change that forbids the delete. Reads of the catalog are not recorded.
const RESTRICTION: DocumentSet = 1 << 4;
/// The transaction never reads this document.
const UNRELATED: DocumentSet = 1 << 5;
/// What small writes create and delete.
const DOCUMENTS: [DocumentSet; 5] = [OLD_CHILD, NEW_CHILD, LOCK, RESTRICTION, UNRELATED];
const EVERYTHING: DocumentSet = DocumentSet::MAX;

/// Enough for a conflict in each run.
const SMALL_WRITES_MAX: u8 = 3;
/// The runs of one epoch: without a hold, holding the conflicting collections, and holding all.
const RUNS_MAX: u8 = 3;

const SERIALIZABLE: &str = "a validated run has the result of running at its commit";
const REFUSAL_IS_CURRENT: &str = "a refusal is true of a committed state after the request";
const LAST_RUN_COMMITS: &str = "a run under a hold of all writes does not conflict";

/// A rule to omit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OmittedDetachedRule {
    /// The read set has the documents that a scan returned, but not its range.
    RangeNotRecorded,
    /// The read set lacks a key that was read and did not exist.
    AbsentKeyNotRecorded,
    /// A catalog change is not a conflict.
    CatalogIgnored,
    /// The snapshot is pinned before the writes that precede the journal are applied.
    PinnedEarly,
    /// A run is validated in the next epoch, against that epoch's journal.
    RunOutlivesEpoch,
    /// A refusal is returned without a ReadIndex.
    RefusalNotConfirmed,
    /// Writes are decided although they are held.
    HoldIgnored,
}

impl OmittedDetachedRule {
    /// The property that is violated without it.
    #[must_use]
    pub const fn property(self) -> &'static str {
        match self {
            Self::RangeNotRecorded
            | Self::AbsentKeyNotRecorded
            | Self::CatalogIgnored
            | Self::PinnedEarly
            | Self::RunOutlivesEpoch => SERIALIZABLE,
            Self::RefusalNotConfirmed => REFUSAL_IS_CURRENT,
            Self::HoldIgnored => LAST_RUN_COMMITS,
        }
    }
}

/// The model.
#[derive(Clone, Copy, Debug)]
pub struct DetachedModel {
    /// The rule that is omitted.
    pub omitted: Option<OmittedDetachedRule>,
}

/// A step of the model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DetachedAction {
    /// The client sends the transaction, and the leader queues it for the worker.
    Send,
    /// The leader starts the journal, and the hold if the run has one.
    BeginJournal,
    /// The worker pins the applied state and runs the transaction on it.
    Run,
    /// The leader validates the run, and decides the transaction unless it conflicts.
    Validate,
    /// The client gets its response.
    Respond,
    /// The leader decides a write that creates or deletes this document.
    Write(u8),
    /// The oldest decided write is committed and applied.
    Commit,
    /// Another node becomes the leader, and this one does not notice.
    Depose,
    /// The other leader commits a write of this document.
    WriteElsewhere(u8),
    /// The epoch ends and loses its uncommitted writes. The next one starts on the committed state.
    EndEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum TransactionStage {
    Unsent,
    Queued,
    /// The journal has begun after this revision.
    Pinning(usize),
    Staged {
        pinned: usize,
        reads: DocumentSet,
        deleted: DocumentSet,
    },
    /// The run was refused at this revision.
    Refusing(usize),
    /// The transaction has this revision, unless its entry is lost.
    Decided(usize),
    Acknowledged,
    Refused,
}

/// A state of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DetachedModelState {
    /// The documents at each committed revision.
    committed: Vec<DocumentSet>,
    /// The documents at each revision that the leader has decided.
    decided: Vec<DocumentSet>,
    /// The last revision that the leader has applied.
    applied: usize,
    is_deposed: bool,
    is_last_epoch: bool,
    writes_left: u8,
    stage: TransactionStage,
    /// The last committed revision when the transaction was sent.
    sent_at: usize,
    runs: u8,
    /// What the current or next run holds.
    hold: DocumentSet,
    /// The revision and document of each write since the journal began.
    journal: Option<Vec<(usize, DocumentSet)>>,
    violated: Option<&'static str>,
}

/// What the transaction deletes from `documents`; `None` if it is refused.
fn run_transaction(documents: DocumentSet) -> Option<DocumentSet> {
    let is_allowed = documents & PARENT != 0 && documents & (LOCK | RESTRICTION) == 0;
    is_allowed.then_some(documents & (PARENT | CHILDREN))
}

fn read_latest(revisions: &[DocumentSet]) -> DocumentSet {
    revisions.last().copied().unwrap_or_default()
}

/// Appends a revision that creates or deletes `document`. A child needs its parent.
fn append_write(revisions: &mut Vec<DocumentSet>, document: DocumentSet) -> Option<()> {
    let documents = read_latest(revisions);
    let is_allowed = document & CHILDREN == 0 || documents & PARENT != 0;
    is_allowed.then(|| revisions.push(documents ^ document))
}

impl DetachedModel {
    fn omits(self, rule: OmittedDetachedRule) -> bool {
        self.omitted == Some(rule)
    }

    /// Takes a step; `None` if it is not possible in `state`.
    fn step(self, state: &mut DetachedModelState, action: DetachedAction) -> Option<()> {
        match (action, state.stage) {
            (DetachedAction::Send, TransactionStage::Unsent) => {
                state.sent_at = state.committed.len() - 1;
                state.stage = TransactionStage::Queued;
            }
            (DetachedAction::BeginJournal, TransactionStage::Queued) => {
                state.runs += 1;
                state.journal = Some(Vec::new());
                state.stage = TransactionStage::Pinning(state.decided.len() - 1);
            }
            (DetachedAction::Run, TransactionStage::Pinning(revision))
                if state.applied >= revision || self.omits(OmittedDetachedRule::PinnedEarly) =>
            {
                self.run_on_snapshot(state);
            }
            (DetachedAction::Validate, TransactionStage::Staged { pinned, reads, deleted }) => {
                self.validate(state, pinned, reads, deleted);
            }
            (DetachedAction::Respond, TransactionStage::Decided(revision))
                if state.applied >= revision =>
            {
                state.stage = TransactionStage::Acknowledged;
            }
            (DetachedAction::Respond, TransactionStage::Refusing(pinned))
                if !state.is_deposed || self.omits(OmittedDetachedRule::RefusalNotConfirmed) =>
            {
                if pinned < state.sent_at || run_transaction(state.committed[pinned]).is_some() {
                    state.violated = Some(REFUSAL_IS_CURRENT);
                }
                state.stage = TransactionStage::Refused;
            }
            (DetachedAction::Write(document), _) => self.decide_write(state, document)?,
            (DetachedAction::Commit, _) if !state.is_deposed => {
                state.applied += 1;
                state.committed.push(*state.decided.get(state.applied)?);
            }
            (DetachedAction::Depose, _) if !state.is_deposed && !state.is_last_epoch => {
                state.is_deposed = true;
            }
            (DetachedAction::WriteElsewhere(document), _) if state.is_deposed => {
                state.writes_left = state.writes_left.checked_sub(1)?;
                append_write(&mut state.committed, document)?;
            }
            (DetachedAction::EndEpoch, _) if !state.is_last_epoch => self.end_epoch(state),
            _ => return None,
        }
        Some(())
    }

    fn decide_write(self, state: &mut DetachedModelState, document: DocumentSet) -> Option<()> {
        let is_held = state.journal.is_some() && state.hold & document != 0;
        if is_held && !self.omits(OmittedDetachedRule::HoldIgnored) {
            return None;
        }
        state.writes_left = state.writes_left.checked_sub(1)?;
        append_write(&mut state.decided, document)?;
        if let Some(journal) = &mut state.journal {
            journal.push((state.decided.len() - 1, document));
        }
        Some(())
    }

    fn run_on_snapshot(self, state: &mut DetachedModelState) {
        let pinned = state.applied;
        let Some(deleted) = run_transaction(state.decided[pinned]) else {
            // A refusal is a read at the pinned revision, and needs no validation.
            (state.stage, state.journal) = (TransactionStage::Refusing(pinned), None);
            return;
        };
        let mut reads = deleted;
        if !self.omits(OmittedDetachedRule::RangeNotRecorded) {
            reads |= CHILDREN;
        }
        if !self.omits(OmittedDetachedRule::AbsentKeyNotRecorded) {
            reads |= LOCK;
        }
        state.stage = TransactionStage::Staged { pinned, reads, deleted };
    }

    fn validate(
        self,
        state: &mut DetachedModelState,
        pinned: usize,
        reads: DocumentSet,
        deleted: DocumentSet,
    ) {
        let journal = state.journal.take().unwrap_or_default();
        let later = journal.into_iter().filter(|(revision, _)| *revision > pinned);
        let written: DocumentSet = later.fold(0, |all, (_, document)| all | document);
        let is_catalog_changed =
            written & RESTRICTION != 0 && !self.omits(OmittedDetachedRule::CatalogIgnored);
        let conflicts = written & reads;
        if conflicts == 0 && !is_catalog_changed {
            let documents = read_latest(&state.decided);
            if run_transaction(documents) != Some(deleted) {
                state.violated = Some(SERIALIZABLE);
            }
            state.stage = TransactionStage::Decided(state.decided.len());
            state.decided.push(documents & !deleted);
            return;
        }
        if state.hold == EVERYTHING {
            state.violated = Some(LAST_RUN_COMMITS);
        }
        state.stage = TransactionStage::Queued;
        state.hold = if is_catalog_changed || state.runs + 1 == RUNS_MAX {
            EVERYTHING
        } else if conflicts & CHILDREN != 0 {
            conflicts | CHILDREN | RESTRICTION
        } else {
            conflicts | RESTRICTION
        };
    }

    fn end_epoch(self, state: &mut DetachedModelState) {
        state.journal = None;
        match state.stage {
            TransactionStage::Staged { .. }
                if self.omits(OmittedDetachedRule::RunOutlivesEpoch) =>
            {
                state.journal = Some(Vec::new());
            }
            // The next epoch finds the outcome under the command's sequence number.
            TransactionStage::Decided(revision) if revision <= state.applied => {}
            TransactionStage::Unsent
            | TransactionStage::Acknowledged
            | TransactionStage::Refused => {}
            _ => (state.stage, state.runs, state.hold) = (TransactionStage::Queued, 0, 0),
        }
        state.decided.clone_from(&state.committed);
        state.applied = state.committed.len() - 1;
        (state.is_deposed, state.is_last_epoch) = (false, true);
    }
}

impl DetachedModelState {
    fn is_acknowledged_after(&self, runs: u8) -> bool {
        self.stage == TransactionStage::Acknowledged && self.runs == runs
    }
}

impl Model for DetachedModel {
    type State = DetachedModelState;
    type Action = DetachedAction;

    fn init_states(&self) -> Vec<DetachedModelState> {
        vec![DetachedModelState {
            committed: vec![PARENT | OLD_CHILD],
            decided: vec![PARENT | OLD_CHILD],
            applied: 0,
            is_deposed: false,
            is_last_epoch: false,
            writes_left: SMALL_WRITES_MAX,
            stage: TransactionStage::Unsent,
            sent_at: 0,
            runs: 0,
            hold: 0,
            journal: None,
            violated: None,
        }]
    }

    fn actions(&self, state: &DetachedModelState, actions: &mut Vec<DetachedAction>) {
        let has_response =
            matches!(state.stage, TransactionStage::Acknowledged | TransactionStage::Refused);
        if has_response || state.violated.is_some() {
            return;
        }
        actions.extend([
            DetachedAction::Send,
            DetachedAction::BeginJournal,
            DetachedAction::Run,
            DetachedAction::Validate,
            DetachedAction::Respond,
            DetachedAction::Commit,
            DetachedAction::Depose,
            DetachedAction::EndEpoch,
        ]);
        actions.extend(DOCUMENTS.map(DetachedAction::Write));
        actions.extend(DOCUMENTS.map(DetachedAction::WriteElsewhere));
    }

    fn next_state(
        &self,
        last: &DetachedModelState,
        action: DetachedAction,
    ) -> Option<DetachedModelState> {
        let mut state = last.clone();
        self.step(&mut state, action)?;
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let (always, sometimes) = (Property::<Self>::always, Property::<Self>::sometimes);
        vec![
            always(SERIALIZABLE, |_, state| state.violated != Some(SERIALIZABLE)),
            always(REFUSAL_IS_CURRENT, |_, state| state.violated != Some(REFUSAL_IS_CURRENT)),
            always(LAST_RUN_COMMITS, |_, state| state.violated != Some(LAST_RUN_COMMITS)),
            sometimes("the first run commits", |_, state| state.is_acknowledged_after(1)),
            sometimes("the second run commits", |_, state| state.is_acknowledged_after(2)),
            sometimes("the last run commits", |_, state| state.is_acknowledged_after(RUNS_MAX)),
            sometimes("the transaction is refused", |_, state| {
                state.stage == TransactionStage::Refused
            }),
            sometimes("a write passes a hold of other collections", |_, state| {
                state.hold != 0 && state.journal.as_ref().is_some_and(|it| !it.is_empty())
            }),
        ]
    }
}
