//! Deadlock detection. Only a new wait can close a cycle, so each one is checked at once.
//!
//! An *owner* holds or awaits locks. It is a connection or a *command*, which is a write outside a
//! transaction. A waiting command has been undone and will run again, so it can safely lose its
//! locks.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::queues::{LockEntry, LockState, LockWaiter};
use super::{LockRequest, is_command};

/// An edge of the wait graph.
#[derive(Clone, Copy)]
struct WaitEdge {
    waiter: u64,
    blocker: u64,
}

/// The wait would never end, so its owner was not queued.
pub(super) struct DeadlockFound;

impl LockState {
    fn find_waiter(&self, owner: u64) -> Option<(&LockEntry, LockWaiter)> {
        let entry = self.entries.get(&self.owners.get(&owner)?.awaited.as_ref()?.target)?;
        Some((entry, *entry.queue.iter().find(|waiter| waiter.owner == owner)?))
    }

    /// The owners that `owner` is waiting for.
    pub(super) fn list_blockers(&self, owner: u64) -> impl Iterator<Item = u64> {
        self.find_waiter(owner).into_iter().flat_map(|(entry, waiter)| entry.list_blockers(waiter))
    }

    /// Searches the wait graph depth-first for a path from `start` back to itself.
    fn find_cycle(&self, start: u64) -> Option<Vec<WaitEdge>> {
        let mut reached_by = BTreeMap::new();
        let mut pending = vec![start];
        while let Some(waiter) = pending.pop() {
            for blocker in self.list_blockers(waiter) {
                let edge = WaitEdge { waiter, blocker };
                if blocker == start {
                    let find_previous = |edge: &WaitEdge| reached_by.get(&edge.waiter).copied();
                    return Some(std::iter::successors(Some(edge), find_previous).collect());
                }
                if let Entry::Vacant(vacant) = reached_by.entry(blocker) {
                    vacant.insert(edge);
                    pending.push(blocker);
                }
            }
        }
        None
    }

    /// Whether the blocker holds no conflicting lock, and is merely ahead of the waiter in a queue.
    fn is_blocked_only_by_queue(&self, edge: WaitEdge) -> bool {
        self.find_waiter(edge.waiter).is_some_and(|(entry, waiter)| {
            let mut holders = entry.list_blockers(LockWaiter { skips_queue: true, ..waiter });
            holders.all(|holder| holder != edge.blocker)
        })
    }

    /// Lets `owner` overtake the earlier waiters, so that it waits only for the holders.
    fn skip_queue(&mut self, owner: u64) {
        let Some(request) = self.owner_mut(owner).awaited.clone() else { return };
        if let Some(entry) = self.entries.get_mut(&request.target) {
            for waiter in entry.queue.iter_mut().filter(|waiter| waiter.owner == owner) {
                waiter.skips_queue = true;
            }
        }
        self.serve_queue(&request.target);
    }

    /// Queues `owner` for `request`. If possible, a cycle is broken by reordering a queue, or by
    /// releasing the locks of a command in it. Only a cycle of connections is a deadlock.
    pub(super) fn begin_wait(
        &mut self,
        owner: u64,
        request: &LockRequest,
    ) -> Result<(), DeadlockFound> {
        self.enqueue(owner, request);
        // The owner may just have released a lock that blocked earlier waiters, so serve them now.
        self.serve_queue(&request.target);
        // Nobody waits for an owner that holds nothing and is last in its queue.
        let state = self.owner_mut(owner);
        if state.held.is_empty() && state.session.is_empty() {
            return Ok(());
        }
        while let Some(cycle) = self.find_cycle(owner) {
            if let Some(edge) = cycle.iter().find(|edge| self.is_blocked_only_by_queue(**edge)) {
                self.skip_queue(edge.waiter);
            } else if let Some(edge) = cycle.iter().find(|edge| is_command(edge.blocker)) {
                let kept_count = 0;
                self.release_after(edge.blocker, kept_count);
            } else {
                self.leave_queue(owner);
                return Err(DeadlockFound);
            }
        }
        Ok(())
    }
}
