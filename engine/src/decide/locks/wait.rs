//! Waiting for a lock without a thread.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use super::{LockTable, is_command};

/// Completes when a blocked request or command should run again. A command keeps its position in
/// the queue, and then the lock, until it has a verdict or the last clone is dropped.
#[derive(Clone)]
pub struct LockWait(Arc<WaitingOwner>);

struct WaitingOwner {
    table: LockTable,
    owner: u64,
}

impl Drop for WaitingOwner {
    fn drop(&mut self) {
        // A command (a write outside an interactive transaction) holds locks only through this
        // wait. The locks of a connection are released by its transaction.
        if is_command(self.owner) {
            self.table.state().end_work(self.owner);
        }
    }
}

impl LockWait {
    pub(super) fn new(table: &LockTable, owner: u64) -> Self {
        Self(Arc::new(WaitingOwner { table: table.clone(), owner }))
    }

    pub(super) fn owner(&self) -> u64 {
        self.0.owner
    }

    pub(super) fn belongs_to(&self, table: &LockTable) -> bool {
        self.0.table.is_same(table)
    }

    /// Whether another connection still has the lock, as opposed to a commit being applied.
    pub fn is_queued(&self) -> bool {
        let state = self.0.table.state();
        state.owners.get(&self.owner()).is_some_and(|it| state.is_waiting_for_holder(it))
    }

    /// Whether only the rollback of a large transaction still has the lock.
    pub fn is_behind_rollback(&self) -> bool {
        self.0.table.state().is_behind_rollback(self.owner())
    }

    /// Whether the wait is over.
    pub fn is_ready(&self) -> bool {
        self.0.table.state().is_ready(self.owner())
    }
}

impl Future for LockWait {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.0.table.state();
        if state.is_ready(self.owner()) {
            return Poll::Ready(());
        }
        let former = state.owner_mut(self.owner()).waker.replace(context.waker().clone());
        // Dropping a waker can drop its task, which may use the table.
        drop(state);
        drop(former);
        Poll::Pending
    }
}

impl PartialEq for LockWait {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for LockWait {}

impl std::fmt::Debug for LockWait {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("LockWait").field(&self.owner()).finish()
    }
}
