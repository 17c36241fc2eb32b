//! Checks that a run with leader leases tested them: that leases served reads, and that the clock
//! which times them drifted.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::coverage::FaultCoverage;
use crate::world::JepsenCluster;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// A clock counts as fast from this rate on. Request latency can only lower a measured rate.
const FAST_RATE_MIN: f64 = 1.15;

/// Samples the nodes throughout a run, because a killed node loses its counters.
#[derive(Default)]
pub(super) struct LeaseWitness {
    latest: RefCell<BTreeMap<u64, NodeSample>>,
    lease_reads: Cell<u64>,
    fast_intervals: Cell<u64>,
}

struct NodeSample {
    requested: Instant,
    uptime: Duration,
    lease_reads: u64,
}

impl LeaseWitness {
    pub(super) async fn watch(&self, world: &JepsenCluster) -> Infallible {
        loop {
            // Requests to paused and killed nodes are expected to fail.
            let samples = world.ids().into_iter().map(|id| self.sample_node(world, id));
            futures::future::join_all(samples).await;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    async fn sample_node(&self, world: &JepsenCluster, id: u64) -> Result<()> {
        let lease_reads = world.metrics(id).await?.value("aerodb_raft_lease_reads_total")? as u64;
        let requested = Instant::now();
        let uptime = world.read_uptime(id).await?;
        let sample = NodeSample { requested, uptime, lease_reads };
        let Some(previous) = self.latest.borrow_mut().insert(id, sample) else { return Ok(()) };
        self.lease_reads.update(|sum| sum + lease_reads.saturating_sub(previous.lease_reads));
        if uptime > previous.uptime + previous.requested.elapsed().mul_f64(FAST_RATE_MIN) {
            self.fast_intervals.update(|count| count + 1);
        }
        Ok(())
    }

    /// Adds its counters to `coverage`, and requires both.
    pub(super) fn finish(&self, coverage: &mut FaultCoverage) {
        coverage.add("lease_reads", self.lease_reads.get());
        coverage.add("fast_clock_intervals", self.fast_intervals.get());
        coverage.require_counters(&["lease_reads", "fast_clock_intervals"]);
    }
}
