//! The sequences of a *detached run*, a command that executes on a worker thread without locks.
//!
//! The run draws from a copy of the allocator, so an attempt that is discarded leaves no gap. When
//! it ends, the leader's allocator takes over each sequence that nobody else has changed meanwhile.
//! Any other one is *contended*: an open transaction may have drawn the same values. The commit
//! then writes its document under an exclusive lock, which waits for those transactions.

use aerodb_sql::LockMode;

use super::{DrawKind, DrawnValue, SetvalState, UsedSequences, to_lock_target};
use crate::base::hash_maps::DocKey;
use crate::decide::base::error::DecideError;
use crate::decide::locks::{CommandLocks, LockPurpose, LockTable};
use crate::decide::overlay::Overlay;
use crate::query::sql::sequences::StoredSequence;

/// What a detached run has done with one sequence.
pub(in crate::decide) struct RunSequence {
    key: DocKey,
    /// All its draws and calls of `setval`, as one change.
    change: Option<DrawnValue>,
    setval: Option<SetvalState>,
    /// The largest ID that it has used, if the sequence is a counter.
    floor: Option<i64>,
}

/// The sequences that a run must store after its hidden batches.
pub(in crate::decide) struct ClaimedSequences {
    used: UsedSequences,
    contended: Vec<(DocKey, StoredSequence)>,
}

impl CommandLocks {
    /// Requests the locks for writing the documents of the contended sequences.
    pub(in crate::decide) fn request_contended_sequences(&self) {
        for (key, _) in &self.sequences.contended {
            self.request(to_lock_target(key).in_mode(LockMode::Exclusive), LockPurpose::Guard);
        }
    }

    /// Uses up the values of a run before its commit, so that others can draw the next ones.
    pub(in crate::decide) fn claim_sequences(&mut self) -> ClaimedSequences {
        let draws = std::mem::take(&mut self.sequences);
        ClaimedSequences { used: draws.used, contended: draws.contended }
    }

    /// Makes the current command store the `claimed` sequences.
    pub(in crate::decide) fn resume_sequences(&mut self, claimed: ClaimedSequences) {
        self.sequences.used = claimed.used;
        self.sequences.contended = claimed.contended;
    }

    /// Makes a detached run, which has a lock table of its own, draw from a copy of the allocator
    /// of `leader`. The run must have its snapshot already: a commit that the copy misses then
    /// conflicts with the run.
    pub(in crate::decide) fn copy_allocator(&mut self, leader: &LockTable) {
        self.sequences.is_shared = true;
        let original = leader.state();
        let mut state = self.table.state();
        state.sequences.clone_from(&original.sequences);
        state.setval_states.clone_from(&original.setval_states);
        for (sequence, earlier) in &original.undecided_setvals {
            state.forget_sequence(sequence);
            state.sequences.insert(sequence.clone(), earlier.last);
            if let Some(setval) = earlier.setval {
                state.setval_states.insert(sequence.clone(), setval);
            }
        }
    }

    /// Lists the sequences of a detached run that has ended.
    pub(in crate::decide) fn list_run_sequences(&self) -> Vec<RunSequence> {
        let describe = |key: &DocKey| {
            let sequence = to_lock_target(key);
            let first = self.sequences.drawn.iter().find(|it| it.sequence == sequence);
            let last = self.table.state().sequences.get(&sequence).copied().flatten();
            let change = first.zip(last).map(|(first, value)| DrawnValue {
                earlier: super::ValueRun::default(),
                sequence,
                previous: first.previous,
                previous_setval: first.previous_setval,
                value,
                kind: DrawKind::Nextval,
            });
            let setval = self.find_setval_state(key);
            RunSequence { key: key.clone(), change, setval, floor: self.find_counter_floor(key) }
        };
        self.sequences.used.keys().map(describe).collect()
    }

    /// Makes `change` unless the sequence has left the state that it started from. `stored` is the
    /// value in its document.
    fn try_change(
        &mut self,
        change: DrawnValue,
        setval: Option<SetvalState>,
        stored: Option<i64>,
    ) -> bool {
        let mut state = self.table.state();
        let current = state.sequences.get(&change.sequence).copied().unwrap_or(stored);
        let is_unused_counter = current.is_none() && change.previous == Some(0);
        let is_unchanged = (current == change.previous || is_unused_counter)
            && state.setval_states.get(&change.sequence).copied() == change.previous_setval;
        if is_unchanged {
            state.sequences.insert(change.sequence.clone(), Some(change.value));
            if let Some(setval) = setval {
                state.setval_states.insert(change.sequence.clone(), setval);
            }
            if setval != change.previous_setval {
                state.withhold_setval(&change);
            }
            self.sequences.drawn.push(change);
        }
        is_unchanged
    }
}

impl Overlay {
    /// On the decide task, makes the changes of a detached run those of the current command.
    pub(in crate::decide) fn adopt_sequences(
        &mut self,
        sequences: Vec<RunSequence>,
    ) -> Result<(), DecideError> {
        for RunSequence { key, change, setval, floor } in sequences {
            if let Some(change) = change {
                let last = floor.max(Some(change.value));
                let stored = self.read_shared_sequence(&key)?;
                if !self.locks.try_change(change, setval, stored) {
                    let restarted_at = setval.and_then(|it| it.restarted_at);
                    let value = StoredSequence { last, restarted_at };
                    self.locks.sequences.contended.push((key.clone(), value));
                }
            }
            self.locks.use_sequence(&key, floor);
        }
        Ok(())
    }
}
