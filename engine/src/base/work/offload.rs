//! Lets the server move a request's expensive computations off the thread that calls the engine.
//!
//! Filters are parsed and documents are prevalidated deep inside synchronous code that request
//! handlers call. Only the engine knows what that will cost, and only the server has threads.

use std::sync::OnceLock;

/// A callback that runs a closure on a thread of its choice and waits for it. It can refuse the
/// work by returning without calling the closure.
pub type WorkRunner = fn(WorkNeed, &mut (dyn FnMut() + Send));

/// What happens to a request if the runner refuses its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorkNeed {
    /// It fails.
    Required,
    /// It continues without the result.
    Optional,
}

static RUNNER: OnceLock<WorkRunner> = OnceLock::new();

/// Sets the runner for this process. Later calls have no effect.
pub fn install_runner(runner: WorkRunner) {
    RUNNER.get_or_init(|| runner);
}

/// Runs `work` through the installed runner, or inline if there is none. Returns `None` if the
/// runner refuses it.
pub(crate) fn offload<T: Send>(need: WorkNeed, work: impl FnOnce() -> T + Send) -> Option<T> {
    let Some(runner) = RUNNER.get() else { return Some(work()) };
    let (mut work, mut result) = (Some(work), None);
    runner(need, &mut || result = work.take().map(|work| work()));
    result
}
