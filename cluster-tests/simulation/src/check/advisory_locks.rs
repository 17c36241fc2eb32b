//! Checks that no two clients rely on conflicting advisory locks at the same time.
//!
//! A client relies on a lock from its grant until it releases it or learns of its loss. A frozen
//! client learns nothing, so its lock may be granted again. It must then be unable to commit.

use std::collections::BTreeMap;

/// An advisory lock, in either mode.
#[derive(Clone, Copy, Debug)]
pub struct SimAdvisoryLock {
    /// Its key.
    pub key: u64,
    /// Whether other shared locks on the key are allowed.
    pub is_shared: bool,
}

/// The state of a client that has been granted a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HolderState {
    /// It notices the loss of its lock.
    Running,
    /// It notices nothing, as on a frozen node.
    Frozen,
    /// It is frozen, and its lock has been granted again.
    Superseded,
}

/// The clients that rely on a lock, by ascending ID.
#[derive(Default)]
pub struct AdvisoryLedger {
    holders: BTreeMap<u64, (SimAdvisoryLock, HolderState)>,
    last_id: u64,
}

impl AdvisoryLedger {
    /// The ID of the latest holder.
    pub fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Records a grant of `lock`, and marks conflicting frozen holders as superseded. Returns false
    /// if a running holder still relies on a conflicting lock.
    ///
    /// Only holders up to `last_prior_id`, the latest when the request began, count. A short-lived
    /// lock may already be released when its grant is recorded, so later holders prove no conflict.
    pub fn record_grant(&mut self, lock: SimAdvisoryLock, last_prior_id: u64) -> bool {
        for (_, (held, state)) in self.holders.range_mut(..=last_prior_id) {
            if held.key != lock.key || (held.is_shared && lock.is_shared) {
                continue;
            }
            if *state == HolderState::Running {
                return false;
            }
            *state = HolderState::Superseded;
        }
        true
    }

    /// Adds a holder, and returns its ID.
    pub fn add_holder(&mut self, lock: SimAdvisoryLock, state: HolderState) -> u64 {
        self.last_id += 1;
        self.holders.insert(self.last_id, (lock, state));
        self.last_id
    }

    /// Removes a holder, and returns its last state.
    pub fn remove_holder(&mut self, id: u64) -> Option<HolderState> {
        self.holders.remove(&id).map(|(_, state)| state)
    }
}
