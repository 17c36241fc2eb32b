//! Takes a running node that has found damage out of service, so that its next start repairs it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use super::RepairUrgency;
use crate::base::runtime::spawn::run_blocking;
use crate::handle::Handle;
use crate::members::reports;
use crate::node::RaftNode;

/// How often a damaged node checks whether the cluster can spare it.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Waits for a damage report, transfers leadership, and fences the node.
pub(super) async fn restart_when_damaged(node: Arc<RaftNode>) {
    let integrity = node.storage.integrity.clone();
    integrity.damage_reported.notified().await;
    let for_next_start = integrity.clone();
    run_blocking(node.storage.spawner.as_ref(), move || for_next_start.verify_at_next_start())
        .await;
    let damage = loop {
        let reported = integrity.live.lock().damage.clone();
        match reported {
            // A sole voter has the only copy, and stays up to serve what is intact.
            _ if node.network.peers.other_voters().is_empty() => sleep(CHECK_INTERVAL).await,
            Some((RepairUrgency::Immediate, damage)) => break damage,
            Some((RepairUrgency::WhenSafe, damage)) if can_be_spared(&node).await => break damage,
            _ => sleep(CHECK_INTERVAL).await,
        }
    };
    let handle = Handle::new(node.clone());
    handle.begin_leaving();
    handle.hand_over().await;
    node.storage.fence.fence(&format!("{damage}; the next start of this node repairs it"));
}

/// Whether all other voters are healthy. Damage that no request has hit is less harmful than losing
/// the quorum. If several nodes are damaged, the lowest ID restarts first.
async fn can_be_spared(node: &Arc<RaftNode>) -> bool {
    let asked = node.upkeep.clock.monotonic();
    reports::poll_all_statuses(node).await;
    let others = node.network.peers.other_voters();
    let is_healthy = |id: &u64| {
        node.upkeep.member_report(*id).is_some_and(|report| {
            let is_damaged = report.status.integrity.is_some_and(|found| found.awaits_restart);
            let goes_first = is_damaged && *id < node.options.node_id;
            report.at >= asked && !report.status.recovering && !goes_first
        })
    };
    others.iter().all(is_healthy)
}
