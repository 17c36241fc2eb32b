//! Lets a step sleep on its thread without delaying other steps. For as long as it is in
//! `pg_sleep`, it exchanges its permits for those of *sleeping* steps.

use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::decide::StatementSleeper;
use aerodb_engine::planted;
use aerodb_engine::sql::interpreter::SqlError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::CancellationToken;

use super::HostedConnection;
use crate::connections::limits::{ROLE_SLEEPING_STEPS_MAX, SLEEPING_STEPS_MAX};

/// A step's permits of some semaphores.
pub(super) struct StepPermits {
    limits: Vec<Arc<Semaphore>>,
    held: Vec<OwnedSemaphorePermit>,
}

impl StepPermits {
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

impl HostedConnection {
    /// Returns the sleeper of a step, which keeps its `running` permits. The first sleep cancels
    /// `slot_end`.
    pub(super) fn build_sleeper(
        &self,
        mut running: StepPermits,
        cancel: CancellationToken,
        slot_end: CancellationToken,
    ) -> StatementSleeper {
        let host = self.context.node.consensus.proposer.host().clone();
        let of_role = self.role_share.as_ref().map(|share| share.sleeping_steps.clone());
        Box::new(move |duration: Duration| {
            if duration.is_zero() {
                return Ok(());
            }
            let limits = of_role.iter().chain([&host.sleeping_steps]);
            let _sleeping =
                limits.map(|limit| limit.try_acquire()).collect::<Result<Vec<_>, _>>().map_err(
                    |_| SqlError::too_many_sleeps(SLEEPING_STEPS_MAX, ROLE_SLEEPING_STEPS_MAX),
                )?;
            slot_end.cancel();
            if !planted!("sleep-keeps-its-permits") {
                running.held.clear();
            }
            let waking = cancel.run_until_cancelled(async {
                tokio::time::sleep(duration).await;
                running.acquire().await;
            });
            host.runtime.block_on(waking).ok_or_else(SqlError::interrupted_sleep)
        })
    }
}
