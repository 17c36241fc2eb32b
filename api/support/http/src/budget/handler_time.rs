//! Limits each caller's share of the threads that serve all requests.
//!
//! A handler that computes without yielding delays every other request on its thread. Work that is
//! known to be expensive runs elsewhere (`expensive_work`, `isolate_handler`). As a backstop, any
//! other time is measured and charged to the caller, whose next requests then wait. Service keys
//! are exempt.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

use super::memory::{BudgetCaller, WAIT_MAX};
use super::{MemoryBudgets, current_caller};
use crate::error::{Code, Problem};

/// A handler that yields within this time is not charged.
pub(super) const FREE_POLL_TIME: Duration = Duration::from_millis(5);
/// A caller gets one part in this many of a thread's time.
const SHARE_PARTS: u32 = 8;
/// A caller whose debt is paid off within this time does not wait.
const CREDIT: Duration = Duration::from_secs(2);

/// The callers that have used more than their share.
#[derive(Default)]
pub(super) struct HandlerTimes {
    /// When each debt is paid off. Every entry has cost thread time, which bounds their number.
    paid_at: Mutex<HashMap<BudgetCaller, Instant>>,
    /// Spares ordinary requests the lock.
    has_debts: AtomicBool,
}

impl HandlerTimes {
    pub(super) fn charge(&self, caller: &BudgetCaller, time: Duration) {
        if matches!(caller, BudgetCaller::Service(_)) {
            return;
        }
        let (now, mut paid_at) = (Instant::now(), self.paid_at.lock());
        paid_at.retain(|_, paid_at| *paid_at > now);
        // A stall of the whole process must not lock the caller out for long.
        *paid_at.entry(caller.clone()).or_insert(now) += time.min(CREDIT / 2) * SHARE_PARTS;
        self.has_debts.store(true, Ordering::Relaxed);
    }

    /// When `caller` may start a request, if not now.
    fn find_turn(&self, caller: &BudgetCaller) -> Option<Instant> {
        let (now, mut paid_at) = (Instant::now(), self.paid_at.lock());
        paid_at.retain(|_, paid_at| *paid_at > now);
        self.has_debts.store(!paid_at.is_empty(), Ordering::Relaxed);
        paid_at.get(caller).filter(|paid_at| **paid_at > now + CREDIT).map(|at| *at - CREDIT)
    }

    async fn wait_for_turn(&self, caller: BudgetCaller) -> Result<(), Problem> {
        let deadline = Instant::now() + WAIT_MAX;
        // Another request of the caller may take the turn.
        while let Some(turn) = self.find_turn(&caller) {
            if turn > deadline {
                let detail = "this caller's requests have used its share of the node's CPU time: \
                              send fewer expensive requests at once";
                return Err(Problem::new(Code::Overloaded, detail));
            }
            sleep_until(turn).await;
        }
        Ok(())
    }
}

impl MemoryBudgets {
    /// Waits while the current request's caller has used more than its share of handler time.
    ///
    /// # Errors
    /// When the wait would take too long.
    pub async fn wait_for_handler_time(&self) -> Result<(), Problem> {
        if !self.handler_times.has_debts.load(Ordering::Relaxed) {
            return Ok(());
        }
        Box::pin(self.handler_times.wait_for_turn(current_caller())).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_the_caller_that_used_its_share_waits() {
        let times = HandlerTimes::default();
        let [heavy, light] = ["heavy", "light"].map(|id| BudgetCaller::Client(id.into()));
        let service = BudgetCaller::Service("key".into());
        let measure_wait = async |caller: &BudgetCaller| {
            let began = Instant::now();
            times.wait_for_turn(caller.clone()).await.map(|()| began.elapsed().as_secs())
        };
        times.charge(&light, Duration::from_millis(100));
        for caller in [&heavy, &service] {
            times.charge(caller, Duration::from_secs(1));
        }
        assert_eq!(measure_wait(&light).await.unwrap(), 0);
        assert_eq!(measure_wait(&service).await.unwrap(), 0);
        assert_eq!(measure_wait(&heavy).await.unwrap(), 6);

        (0..3).for_each(|_| times.charge(&heavy, Duration::from_secs(1)));
        assert_eq!(measure_wait(&heavy).await.unwrap_err().code(), Code::Overloaded);
    }
}
