//! Lets a query wait for its client, or sleep, without delaying other queries.
//!
//! The executor cannot pause, so such a query keeps its thread. When it first waits for its client,
//! it exchanges its permit for one of the node's permits for *parked* queries. For as long as it
//! sleeps, it has one of those for *sleeping* queries.

use std::cell::RefCell;
use std::time::Duration;

use aerodb_api_http::budget::Reservation;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult};
use tokio::time::timeout_at;

use super::query_memory::QueryMemory;
use super::query_permits::{CALLER_SLEEPING_QUERIES_MAX, SLEEPING_QUERIES_MAX};
use super::query_threads::{restart_turn, wait_without_slot};
use super::{ApiState, QueryPermit};
use crate::caller::Caller;

/// How often a sleeping query checks whether others need its memory.
const CONTENTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What the query on this thread holds.
struct RunningQuery {
    /// Absent while it sleeps, unless it is parked.
    permit: Option<QueryPermit>,
    is_parked: bool,
    memory: QueryMemory,
}

thread_local! {
    static RUNNING: RefCell<Option<RunningQuery>> = const { RefCell::new(None) };
}

/// Releases the permit of this thread's query, even if the query panics.
pub(super) struct RunningQueryGuard;

impl RunningQueryGuard {
    pub(super) fn new(permit: QueryPermit, memory: QueryMemory) -> Self {
        RUNNING.set(Some(RunningQuery { permit: Some(permit), is_parked: false, memory }));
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
            let memory = &running.memory.reservation;
            if memory.bytes() > 0 && memory.is_contended() {
                return None;
            }
            if !running.is_parked {
                running.permit = Some(self.state.0.queries.try_acquire_parked(self.caller.id())?);
                running.is_parked = true;
            }
            Some(())
        })?;
        Some(wait_without_slot(wait))
    }

    /// Blocks the query's thread until `wake` completes, and it is the query's turn again.
    ///
    /// # Errors
    /// If too many queries sleep, others need the memory of this one, or it is interrupted.
    pub fn sleep_until<T>(&self, wake: impl Future<Output = T>) -> SqlResult<T> {
        let _sleeping =
            self.state.0.queries.try_acquire_sleeping(self.caller.id()).ok_or_else(|| {
                SqlError::too_many_sleeps(SLEEPING_QUERIES_MAX, CALLER_SLEEPING_QUERIES_MAX)
            })?;
        RUNNING.with_borrow_mut(|running| {
            let RunningQuery { permit, is_parked, memory } =
                running.as_mut().ok_or_else(SqlError::unsupported_sleep)?;
            if !*is_parked {
                *permit = None;
            }
            let waking = memory.abandoned.run_until_cancelled(async {
                let output = tokio::select! {
                    biased;
                    output = wake => output,
                    () = wait_for_contention(&memory.reservation) => return Err(refuse_memory()),
                };
                if permit.is_none() {
                    *permit = self.state.query_permit(Some(&self.caller)).await.ok();
                }
                Ok(output)
            });
            // The timer can be created only inside the runtime.
            let timed = async { timeout_at(memory.deadline.into(), waking).await };
            let output = wait_without_slot(|| memory.runtime.block_on(timed));
            restart_turn();
            output.ok().flatten().ok_or_else(SqlError::interrupted_sleep)?
        })
    }
}

/// Completes when other queries need `memory`, which does not change during a sleep.
async fn wait_for_contention(memory: &Reservation) {
    if memory.bytes() == 0 {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(CONTENTION_CHECK_INTERVAL).await;
        if memory.is_contended() {
            return;
        }
    }
}

fn refuse_memory() -> SqlError {
    let message = "other queries need the memory that this statement holds in pg_sleep";
    let mut error = SqlError::new(sqlstate::OUT_OF_MEMORY, message);
    error.hint = Some("Sleep in a statement of its own.".to_owned());
    error
}
