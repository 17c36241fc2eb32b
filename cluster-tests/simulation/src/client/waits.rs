//! The `waits` workload, which runs each [scenario](crate::waits) once, on any node.

use std::time::Duration;

use aerodb_proto::command::Op;
use rand::seq::SliceRandom;
use tokio::time::sleep;

use super::SimClient;
use super::command::wrap_operation;
use super::freshness::build_definitions;
use crate::call::{SimReply, SimRequest};
use crate::freshness::PROBES;
use crate::waits::{WaitProbe, WaitScenario};

/// Long enough for the nodes that start late to catch up.
const STARTUP_TIME: Duration = Duration::from_secs(2);

impl SimClient {
    pub(super) async fn run_wait_scenarios(mut self) {
        self.define_sql(PROBES, build_definitions).await;
        sleep(STARTUP_TIME).await;
        let mut scenarios = WaitScenario::ALL;
        scenarios.shuffle(&mut self.rng);
        for scenario in scenarios {
            let leader = self.world.checker.lock().leader().unwrap_or_default();
            let probe = WaitProbe {
                scenario,
                caller: wrap_operation(Op::RunSql(Default::default()), None).caller,
                // Node IDs start at 1, so this is the node after the leader, wrapping around.
                follower: leader % self.world.plan.nodes + 1,
            };
            let node = self.draw_node();
            let reply = self.ask(node, SimRequest::Wait(Box::new(probe))).await;
            let mut checker = self.world.checker.lock();
            match reply {
                Some(SimReply::Waited(Ok(()))) => checker.coverage.waits_checked += 1,
                other => checker.violate(format!("{scenario:?} on n{node} ended with {other:?}")),
            }
        }
    }
}
