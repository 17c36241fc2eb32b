//! Counts the running invocations of this node, by function and by caller.

use std::collections::HashMap;
use std::sync::Arc;

use aerodb_wasm::CallerShare;
use parking_lot::Mutex;

use aerodb_api_http::budget::BudgetCaller;
use aerodb_api_http::error::{Code, Problem};

/// The invocations that a node runs at once.
pub(super) const CALLS_RUNNING_MAX: u32 = 2_000;
const CALLER_CALLS_MAX: u32 = CALLS_RUNNING_MAX / 4 * 3;

/// Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct RunningCalls(Arc<Mutex<CallCounts>>);

#[derive(Default)]
struct CallCounts {
    total: u32,
    functions: HashMap<String, u64>,
    callers: HashMap<BudgetCaller, (u32, CallerShare)>,
}

/// Counts one invocation until it is dropped.
pub(super) struct CallPermit {
    running: RunningCalls,
    name: String,
    caller: BudgetCaller,
    pub(super) share: CallerShare,
}

impl RunningCalls {
    /// Admits an invocation of the function `name`, which allows `function_max` at once.
    pub(super) fn admit(
        &self,
        name: &str,
        function_max: u64,
        caller: BudgetCaller,
        create_share: impl FnOnce() -> CallerShare,
    ) -> Result<CallPermit, Problem> {
        let refuse = |detail| Err(Problem::new(Code::Overloaded, detail));
        let mut counts = self.0.lock();
        if counts.functions.get(name).is_some_and(|count| *count >= function_max) {
            return refuse(format!(
                "function {name:?} has reached calls_running_max ({function_max}) concurrent \
                 invocations on this node"
            ));
        }
        if counts.callers.get(&caller).is_some_and(|(count, _)| *count >= CALLER_CALLS_MAX) {
            return refuse(format!(
                "one caller can have at most {CALLER_CALLS_MAX} concurrent invocations on a node"
            ));
        }
        if counts.total >= CALLS_RUNNING_MAX {
            return refuse(format!(
                "this node has reached its limit of {CALLS_RUNNING_MAX} concurrent invocations"
            ));
        }
        counts.total += 1;
        *counts.functions.entry(name.to_owned()).or_default() += 1;
        let (count, share) =
            counts.callers.entry(caller.clone()).or_insert_with(|| (0, create_share()));
        *count += 1;
        let share = share.clone();
        Ok(CallPermit { running: self.clone(), name: name.to_owned(), caller, share })
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        let mut counts = self.running.0.lock();
        counts.total -= 1;
        if let Some(count) = counts.functions.get_mut(&self.name) {
            *count -= 1;
            if *count == 0 {
                counts.functions.remove(&self.name);
            }
        }
        if let Some((count, _)) = counts.callers.get_mut(&self.caller) {
            *count -= 1;
            if *count == 0 {
                counts.callers.remove(&self.caller);
            }
        }
    }
}
