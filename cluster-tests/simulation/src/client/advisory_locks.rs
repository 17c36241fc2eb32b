//! The `advisory` workload: connections, writes and reads contend for advisory locks of every form.

use std::time::Duration;

use aerodb_engine::sql::interpreter::LockScope;
use aerodb_proto::RunSql;
use aerodb_proto::command::Op;
use rand::RngExt;

use super::SimClient;
use super::command::wrap_operation;
use crate::advisory_locks::{SimLockCall, SimLockTaker};
use crate::call::SimRequest;
use crate::check::advisory_locks::{HolderState, SimAdvisoryLock};

/// The concurrent requests of each client. There are more than keys, so that some always contend.
const REQUESTS: usize = 6;
const KEYS: u64 = 4;

impl SimClient {
    /// Takes locks until the simulation stops injecting faults.
    pub(super) async fn contend_for_advisory_locks(self) {
        let requests = (0..REQUESTS).map(|_| {
            let mut client = Self::new(self.world.clone());
            async move {
                while !client.is_over() {
                    let node = client.draw_node();
                    let call = client.draw_lock_call();
                    client.ask(node, SimRequest::Lock(Box::new(call))).await;
                    client.pause().await;
                }
            }
        });
        futures::future::join_all(requests).await;
    }

    fn draw_lock_call(&mut self) -> SimLockCall {
        let rng = &mut self.rng;
        let taker = match rng.random_range(0..10) {
            0..2 => SimLockTaker::Command,
            2..4 => SimLockTaker::Read,
            // This holder stays frozen for longer than its lease, so its lock can be granted again.
            4 => SimLockTaker::Connection(HolderState::Frozen, Duration::from_secs(12)),
            _ => {
                let time = Duration::from_millis(rng.random_range(0..7_000));
                SimLockTaker::Connection(HolderState::Running, time)
            }
        };
        SimLockCall {
            caller: wrap_operation(Op::RunSql(RunSql::default()), None).caller,
            lock: SimAdvisoryLock {
                key: rng.random_range(0..KEYS),
                is_shared: rng.random_bool(0.3),
            },
            scope: if rng.random() { LockScope::Session } else { LockScope::Transaction },
            is_try: rng.random(),
            taker,
        }
    }
}
