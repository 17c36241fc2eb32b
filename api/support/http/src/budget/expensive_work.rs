//! Runs a request's expensive computations, such as compiling patterns, on low-priority threads.
//!
//! Each caller runs one at a time, so a burst of its requests waits behind itself and not in front
//! of other requests. Service keys are exempt. Only pure computations come here: the engine offers
//! them through [`aerodb_engine::work::install_runner`].

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use aerodb_engine::work::WorkNeed;
use parking_lot::Mutex;
use tokio::runtime::{Handle, RuntimeFlavor};

use super::REQUEST_ACCOUNT;
use super::memory::BudgetCaller;
use crate::error::{Code, Problem};
use crate::panics;

/// The nice value of the threads.
const NICENESS: i32 = 10;
/// How long a request waits for its turn.
const TURN_WAIT_MAX: Duration = Duration::from_secs(5);
/// The most requests that run or wait, in total and for one caller. Each occupies one of the
/// runtime's 512 blocking threads.
const REQUESTS_MAX: usize = 256;
const CALLER_REQUESTS_MAX: usize = 64;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A lock for each caller. Every request that holds it or waits for it has a strong reference.
#[derive(Default)]
pub(super) struct CallerTurns(Mutex<HashMap<BudgetCaller, Weak<Mutex<()>>>>);

impl CallerTurns {
    /// The lock of `caller`; `None` if too many requests are waiting.
    fn join(&self, caller: &BudgetCaller) -> Option<Arc<Mutex<()>>> {
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let is_full = turns.values().map(Weak::strong_count).sum::<usize>() >= REQUESTS_MAX;
        if let Some(turn) = turns.get(caller).and_then(Weak::upgrade) {
            return (!is_full && Arc::strong_count(&turn) <= CALLER_REQUESTS_MAX).then_some(turn);
        }
        if is_full {
            return None;
        }
        let turn = Arc::default();
        turns.insert(caller.clone(), Arc::downgrade(&turn));
        Some(turn)
    }

    /// Runs `work` in `caller`'s turn. False if the turn does not come within `wait_max`.
    fn run(
        &self,
        caller: &BudgetCaller,
        wait_max: Duration,
        work: &mut (dyn FnMut() + Send),
    ) -> bool {
        let Some(turn) = self.join(caller) else { return false };
        let mut run_in_turn = || {
            let Some(_turn) = turn.try_lock_for(wait_max) else { return false };
            run_at_low_priority(work)
        };
        if Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread) {
            // The other tasks of this thread move to another one.
            tokio::task::block_in_place(run_in_turn)
        } else {
            run_in_turn()
        }
    }
}

/// Uses a new thread, because a thread cannot raise its priority again. False if there is none.
fn run_at_low_priority(work: &mut (dyn FnMut() + Send)) -> bool {
    let lowered = panics::of_caller(move || {
        // If this fails, the work runs at normal priority.
        let _ = rustix::process::setpriority_process(None, NICENESS);
        work();
    });
    thread::scope(|scope| {
        let thread = thread::Builder::new().name("expensive".into()).spawn_scoped(scope, lowered);
        let joined = thread.map(|thread| thread.join());
        joined.map(|done| done.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).is_ok()
    })
}

/// Runs `work` for the current request. Its account notes if required work was refused.
pub(super) fn run_for_request(need: WorkNeed, work: &mut (dyn FnMut() + Send)) {
    let limited = REQUEST_ACCOUNT.try_with(|account| {
        let mut account = account.borrow_mut();
        let is_service = matches!(account.caller, BudgetCaller::Service(_));
        let turns = account.turns.clone().filter(|_| !is_service)?;
        // The wait is not charged as time in the handler.
        account.is_isolated = true;
        // The caller's other handlers must not wait for low-priority work.
        account.thread_permit = None;
        Some((turns, account.caller.clone()))
    });
    // Background work has no account.
    let Ok(Some((turns, caller))) = limited else { return work() };
    if !turns.run(&caller, TURN_WAIT_MAX, work) && need == WorkNeed::Required {
        REQUEST_ACCOUNT.with(|account| account.borrow_mut().is_work_refused = true);
    }
}

/// The error of a request whose turn did not come.
pub(super) fn describe_refusal() -> Problem {
    let detail = "too many requests with expensive patterns are in progress: retry later, or \
                  send fewer of them at once";
    Problem::new(Code::RateLimited, detail).with_retry_after(Some(RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use aerodb_engine::filter::Filter;
    use aerodb_engine::{Limits, prepare};
    use axum::extract::Request;
    use prometheus::Registry;

    use super::*;
    use crate::budget::{MemoryBudgets, RequestAccount};

    fn user(name: &str) -> BudgetCaller {
        BudgetCaller::Client(name.into())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn each_caller_runs_one_computation_at_a_low_priority() {
        let turns = CallerTurns::default();
        let run = |name| turns.run(&user(name), Duration::ZERO, &mut || ());
        let mut seen = None;
        assert!(turns.run(&user("ann"), Duration::ZERO, &mut || {
            let niceness = rustix::process::getpriority_process(None).unwrap();
            seen = Some((niceness >= NICENESS, run("ann"), run("bob")));
        }));
        assert_eq!(seen, Some((true, false, true)));
        assert!(run("ann"));
    }

    #[test]
    fn only_expensive_patterns_need_a_turn() {
        let budgets = MemoryBudgets::new(&Registry::new(), 0, 0, 0).unwrap();
        let caller = BudgetCaller::at(None);
        let waiting: Vec<_> = std::iter::from_fn(|| budgets.turns.join(&caller)).collect();
        assert_eq!(waiting.len(), CALLER_REQUESTS_MAX);
        let parse = |filter: &str| {
            let filter = prepare::body(filter.as_bytes(), &Limits::default()).unwrap();
            let account = RequestAccount::open(&budgets, None, &mut Request::default(), || 0);
            REQUEST_ACCOUNT.sync_scope(RefCell::new(account), || {
                let is_parsed = Filter::parse(&filter).is_ok();
                let failure = REQUEST_ACCOUNT.with(|account| account.borrow().failure());
                (is_parsed, failure.map(|problem| problem.code()))
            })
        };
        let expensive = r#"{"a":{"$regex":"(?i)[\\s\\S]"}}"#;
        assert_eq!(parse(r#"{"a":{"$regex":"(?i)oslo"}}"#), (true, None));
        assert_eq!(parse(expensive), (false, Some(Code::RateLimited)));
        drop(waiting);
        assert_eq!(parse(expensive), (true, None));
    }
}
