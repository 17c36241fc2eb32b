//! Lets a query wait for its client without delaying other queries.
//!
//! The executor cannot pause, so such a query keeps its thread. When it first waits, it exchanges
//! its permit for one of the node's permits for *parked* queries.

use std::cell::RefCell;
use std::sync::Arc;

use aerodb_api_http::budget::Reservation;

use super::query_threads::wait_without_slot;
use super::{ApiState, QueryPermit};
use crate::caller::Caller;

/// What the query on this thread holds.
struct RunningQuery {
    permit: QueryPermit,
    is_parked: bool,
    memory: Arc<Reservation>,
}

thread_local! {
    static RUNNING: RefCell<Option<RunningQuery>> = const { RefCell::new(None) };
}

/// Releases the permit of this thread's query, even if the query panics.
pub(super) struct RunningQueryGuard;

impl RunningQueryGuard {
    pub(super) fn new(permit: QueryPermit, memory: Arc<Reservation>) -> Self {
        RUNNING.set(Some(RunningQuery { permit, is_parked: false, memory }));
        Self
    }
}

impl Drop for RunningQueryGuard {
    fn drop(&mut self) {
        RUNNING.set(None);
    }
}

/// Parks the query of one caller.
pub struct QueryParking {
    state: ApiState,
    caller: Caller,
}

impl QueryParking {
    /// Parks nothing yet.
    pub fn new(state: &ApiState, caller: &Caller) -> Self {
        Self { state: state.clone(), caller: caller.clone() }
    }

    /// Runs `wait` on the query's thread. Returns `None` instead if too many queries are parked, or
    /// others need this one's memory. It must then continue without waiting.
    pub fn park<T>(&self, wait: impl FnOnce() -> T) -> Option<T> {
        RUNNING.with_borrow_mut(|running| {
            let running = running.as_mut()?;
            if running.memory.bytes() > 0 && running.memory.is_contended() {
                return None;
            }
            if !running.is_parked {
                running.permit = self.state.0.queries.try_acquire_parked(self.caller.id())?;
                running.is_parked = true;
            }
            Some(())
        })?;
        Some(wait_without_slot(wait))
    }
}
