//! The disks of the `disk` workload: the cluster's own writes never fill a majority of them, and a
//! minority that is nearly full does not stop the others.

use crate::plan::{SimPlan, SimWorkload};
use crate::store::{DISK_BYTES, SimDiskCapacity};
use crate::world::SimWorld;

/// The collection that the workload fills.
pub const FILLER: &str = "filler";
/// Half of the space that deletions must leave free.
const FREE_BYTES_MIN: u64 = DISK_BYTES / 20;

/// The disk of `host` while faults happen. In odd seeds one is unbounded, so that a leader must not
/// judge by its own.
pub fn choose_capacity(plan: &SimPlan, host: u64) -> SimDiskCapacity {
    let is_spared = plan.seed % 2 == 1 && host == plan.seed % plan.nodes + 1;
    if plan.workload == SimWorkload::Disk && !is_spared {
        SimDiskCapacity::Bounded
    } else {
        SimDiskCapacity::Unbounded
    }
}

/// The disk of `host` once everything is healed. One stays nearly full, and the final checks still
/// require every node to accept writes.
pub fn choose_final_capacity(plan: &SimPlan, host: u64) -> SimDiskCapacity {
    if plan.workload == SimWorkload::Disk && plan.nodes >= 3 && host == 1 {
        SimDiskCapacity::NearlyFull
    } else {
        SimDiskCapacity::Unbounded
    }
}

/// Reports a violation if the nodes that still have space are no majority.
pub fn check_free_space(world: &SimWorld) {
    let free: Vec<Option<u64>> = world.places.values().map(|it| it.disk.free_bytes()).collect();
    let full_count = free.iter().flatten().filter(|bytes| **bytes < FREE_BYTES_MIN).count();
    if 2 * full_count >= free.len() {
        let problem = format!("the cluster has filled {full_count} of its disks: {free:?} free");
        world.checker.lock().violate(problem);
    }
}
