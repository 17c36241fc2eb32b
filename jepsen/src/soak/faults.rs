//! The faults of each period.

use std::time::Duration;

use anyhow::{Context, Result};
use cluster_tests::{Cluster, NodeId, PortLease};
use tokio::time::{Instant, sleep_until};

use super::traffic::SoakTraffic;
use super::{PERIODS, RECOVERY_TIME_MAX};

/// The node that is never restarted, because a restart would hide a leak.
pub(super) const LONG_LIVED_NODE: NodeId = 1;

#[derive(Clone, Copy, Debug)]
enum SoakFault {
    Promote(NodeId),
    Kill(NodeId),
    /// Restarts the node with its data at a new peer address.
    Readdress(NodeId),
}

/// Node 2 is killed as the leader, and node 3 moves as a follower.
const FAULTS: [SoakFault; 6] = [
    SoakFault::Promote(3),
    SoakFault::Promote(2),
    SoakFault::Kill(2),
    SoakFault::Promote(LONG_LIVED_NODE),
    SoakFault::Readdress(3),
    SoakFault::Promote(2),
];

pub(super) async fn inject_faults(
    cluster: &Cluster,
    traffic: &SoakTraffic,
    period: Duration,
) -> Result<()> {
    let interval = period / FAULTS.len() as u32;
    // The leases are kept, so that every move is to a new address.
    let mut ports = Vec::new();
    let begun = Instant::now();
    for (number, fault) in (0..).zip(FAULTS.repeat(PERIODS as usize)) {
        sleep_until(begun + interval * number + interval / 2).await;
        let at = Instant::now();
        inject_fault(cluster, traffic, fault, &mut ports)
            .await
            .with_context(|| format!("{fault:?}"))?;
        eprintln!("{:>5} s: {fault:?} took {:.1?}", (at - begun).as_secs(), at.elapsed());
    }
    Ok(())
}

async fn inject_fault(
    cluster: &Cluster,
    traffic: &SoakTraffic,
    fault: SoakFault,
    ports: &mut Vec<PortLease>,
) -> Result<()> {
    match fault {
        SoakFault::Promote(id) => return cluster.promote(id, RECOVERY_TIME_MAX).await,
        SoakFault::Kill(id) => {
            traffic.healthy_since.set(None);
            cluster.node(id).kill()?;
            cluster.wait_leader(RECOVERY_TIME_MAX).await?;
            cluster.node(id).start()?;
        }
        SoakFault::Readdress(id) => {
            traffic.healthy_since.set(None);
            cluster.node(id).kill()?;
            let port = PortLease::take()?;
            change_peer_addr(cluster, id, &port.addr());
            ports.push(port);
            cluster.node(id).start()?;
        }
    }
    cluster.wait_ready(RECOVERY_TIME_MAX).await?;
    traffic.healthy_since.set(Some(Instant::now()));
    Ok(())
}

/// Updates the configuration of all nodes for their next starts. Only one node ever moves.
fn change_peer_addr(cluster: &Cluster, id: NodeId, addr: &str) {
    let others = cluster.nodes().iter().filter(|node| node.id() != id);
    let mut peers: Vec<String> =
        others.map(|node| format!("{}={}", node.id(), node.peer_addr())).collect();
    peers.push(format!("{id}={addr}"));
    for node in cluster.nodes() {
        node.change_flag("--peers", &peers.join(","));
    }
    cluster.node(id).change_flag("--peer-addr", addr);
    cluster.node(id).change_flag("--advertise-peer", addr);
}
