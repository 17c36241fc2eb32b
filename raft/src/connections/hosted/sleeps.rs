//! Lets a request sleep on its thread without delaying other requests. For as long as it is in
//! `pg_sleep`, it exchanges its permits for those of *sleeping* requests. A long request of a login
//! role also blocks its thread between its [turns](super::turns).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::{StatementSleeper, StatementThread, pause_if_simulated};
use aerodb_engine::planted;
use aerodb_engine::sql::interpreter::{SqlError, SqlResult};
use futures::FutureExt;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::HostedConnection;
use super::turns::AttemptTurns;
use crate::connections::ConnectionHost;
use crate::connections::limits::{ROLE_SLEEPING_REQUESTS_MAX, SLEEPING_REQUESTS_MAX};

/// A request's permits of some semaphores.
pub(super) struct RequestPermits {
    limits: Vec<Arc<Semaphore>>,
    held: Vec<OwnedSemaphorePermit>,
}

impl RequestPermits {
    /// Holds none yet.
    pub(super) fn new(limits: Vec<Arc<Semaphore>>) -> Self {
        Self { limits, held: Vec::new() }
    }

    /// Waits for a permit of each semaphore, in their order.
    pub(super) async fn acquire(&mut self) {
        for limit in &self.limits {
            self.held.extend(limit.clone().acquire_owned().await.ok());
        }
    }
}

/// Blocks the thread until `future` completes. Returns `None` if a simulation crashes the node.
fn block_on<T>(runtime: &Handle, future: impl Future<Output = Option<T>>) -> Option<T> {
    let mut future = pin!(future);
    while let Some(flow) = pause_if_simulated() {
        flow.continue_value()?;
        let _context = runtime.enter();
        if let Some(output) = future.as_mut().now_or_never() {
            return output;
        }
    }
    runtime.block_on(future)
}

/// The thread of one attempt.
struct AttemptThread {
    host: Arc<ConnectionHost>,
    running: RequestPermits,
    /// The role's limit on sleeping requests. Like `turns`, it is absent for an API key.
    role_sleeps: Option<Arc<Semaphore>>,
    turns: Option<AttemptTurns>,
    /// Interrupts the request.
    cancel: CancellationToken,
    /// Releases the permit with which the thread has started.
    slot_end: CancellationToken,
}

impl StatementThread for AttemptThread {
    fn sleep(&mut self, duration: Duration) -> SqlResult<()> {
        if duration.is_zero() {
            return Ok(());
        }
        let Self { host, running, role_sleeps, turns, cancel, slot_end } = self;
        let limits = role_sleeps.iter().chain([&host.sleeping_requests]);
        let _sleeping =
            limits.map(|limit| limit.try_acquire()).collect::<Result<Vec<_>, _>>().map_err(
                |_| SqlError::too_many_sleeps(SLEEPING_REQUESTS_MAX, ROLE_SLEEPING_REQUESTS_MAX),
            )?;
        slot_end.cancel();
        if !planted!("sleep-keeps-its-permits") {
            running.held.clear();
        }
        if let Some(turns) = turns {
            turns.release_permit();
        }
        let waking = cancel.run_until_cancelled(async {
            tokio::time::sleep(duration).await;
            running.acquire().await;
        });
        block_on(&host.runtime, waking).ok_or_else(SqlError::interrupted_sleep)
    }

    fn give_way(&self) {
        if let Some(turns) = &self.turns
            && turns.is_turn_over()
        {
            self.slot_end.cancel();
            turns.wait_for_turn(&self.host.runtime, &self.cancel);
        }
    }
}

impl HostedConnection {
    /// Returns the sleeper of a request, which keeps its `running` permits. The first sleep, or the
    /// end of the first turn, cancels `slot_end`.
    pub(super) fn build_sleeper(
        &self,
        running: RequestPermits,
        cancel: CancellationToken,
        slot_end: CancellationToken,
    ) -> StatementSleeper {
        let share = self.role_share.as_ref();
        Box::new(AttemptThread {
            host: self.context.node.consensus.proposer.host().clone(),
            running,
            role_sleeps: share.map(|share| share.sleeping_requests.clone()),
            turns: share.map(|share| AttemptTurns::new(share.turns.clone())),
            cancel,
            slot_end,
        })
    }
}
