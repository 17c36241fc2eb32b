//! Limits how many isolated handlers of one caller compute at a time.
//!
//! Each of them runs on its own thread at normal priority. Without a limit, a caller with many
//! connections would get most of the CPU time, and starve the threads that decide and replicate
//! writes. A handler holds its permit only while it is polled, never while it awaits something.
//! Service keys are exempt.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

use super::RequestAccount;
use super::memory::BudgetCaller;

/// The permits of all callers.
pub(super) struct HandlerThreads {
    caller_threads_max: usize,
    /// Each request that holds a permit or waits for one has a strong reference.
    shares: Mutex<HashMap<BudgetCaller, Weak<Semaphore>>>,
}

impl HandlerThreads {
    /// Lets each caller use half of `cores`.
    pub(super) fn new(cores: usize) -> Self {
        Self { caller_threads_max: cores.div_ceil(2), shares: Mutex::default() }
    }

    /// The permit for one poll of the handler of `account`, or `None` if its caller needs none.
    pub(super) fn poll_permit(
        &self,
        account: &mut RequestAccount,
        context: &mut Context<'_>,
    ) -> Poll<Option<OwnedSemaphorePermit>> {
        if matches!(account.caller, BudgetCaller::Service(_)) {
            return Poll::Ready(None);
        }
        let caller = &account.caller;
        let begin_wait = || Box::new(PollSemaphore::new(self.find_share(caller)));
        let wait = account.thread_wait.get_or_insert_with(begin_wait);
        let permit = ready!(wait.poll_acquire(context));
        account.thread_wait = None;
        Poll::Ready(permit)
    }

    fn find_share(&self, caller: &BudgetCaller) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(caller).and_then(Weak::upgrade) {
            return share;
        }
        // Evict stale entries before the map would grow.
        if shares.len() == shares.capacity() {
            shares.retain(|_, share| share.strong_count() > 0);
        }
        let share = Arc::new(Semaphore::new(self.caller_threads_max));
        shares.insert(caller.clone(), Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    fn open_account(caller: BudgetCaller) -> RequestAccount {
        RequestAccount { caller, ..RequestAccount::default() }
    }

    #[test]
    fn handlers_wait_in_order_and_only_for_their_own_caller() {
        let threads = HandlerThreads::new(2);
        let poll = |account: &mut RequestAccount| {
            threads.poll_permit(account, &mut Context::from_waker(Waker::noop()))
        };
        let [mut first, mut second, mut other] =
            ["ann", "ann", "bob"].map(|id| open_account(BudgetCaller::Client(id.into())));
        let permit = poll(&mut first);
        assert!(permit.is_ready());
        assert!(poll(&mut second).is_pending());
        assert!(poll(&mut other).is_ready());
        let mut service = open_account(BudgetCaller::Service("key".into()));
        assert!(matches!(poll(&mut service), Poll::Ready(None)));

        drop(permit);
        assert!(poll(&mut first).is_pending(), "the second request is next");
        drop(second);
        assert!(poll(&mut first).is_ready(), "a cancelled request passes its permit on");
    }
}
