//! Logs when a peer becomes unreachable and when it is back, with rare reminders in between.

use std::collections::BTreeMap;
use std::time::Duration;

use aerodb_raft::NodeStatus;
use tokio::time::Instant;

/// Stored logs and log filters refer to this name.
const LOG_TARGET: &str = "aerodb_api::alerts::unreachable_peers";
/// The time between two warnings about a peer that stays unreachable.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);
/// Peers that have never responded are not reported for this long after this node starts.
const STARTUP_GRACE: Duration = Duration::from_secs(5);

/// The peers that were reported as unreachable.
pub(super) struct UnreachablePeers {
    started: Instant,
    /// When each peer was last reported, by node id.
    reported_at: BTreeMap<u64, Instant>,
}

/// A change that is logged.
#[derive(Debug, PartialEq, Eq)]
enum PeerEvent {
    Unreachable,
    StillUnreachable,
    Reachable,
}

impl UnreachablePeers {
    pub(super) fn new(started: Instant) -> Self {
        Self { started, reported_at: BTreeMap::new() }
    }

    /// Logs what has changed in `nodes` since the last call.
    pub(super) fn log_changes(&mut self, nodes: &[NodeStatus], now: Instant) {
        self.reported_at.retain(|id, _| nodes.iter().any(|node| node.id == *id));
        for node in nodes {
            let (peer, peer_addr) = (node.id, &node.peer_addr);
            let silent_seconds = node.last_contact_ms.map(|ms| ms / 1_000);
            match self.observe(node, now) {
                Some(PeerEvent::Unreachable) => tracing::warn!(
                    target: LOG_TARGET,
                    event = "peer_unreachable",
                    peer,
                    peer_addr,
                    "node {peer} is unreachable; check that it is running and accepts connections"
                ),
                Some(PeerEvent::StillUnreachable) => tracing::warn!(
                    target: LOG_TARGET,
                    event = "peer_unreachable",
                    peer,
                    peer_addr,
                    silent_seconds,
                    "node {peer} is still unreachable"
                ),
                Some(PeerEvent::Reachable) => {
                    tracing::info!(
                        target: LOG_TARGET,
                        event = "peer_reachable",
                        peer,
                        "node {peer} is reachable again"
                    );
                }
                None => {}
            }
        }
    }

    fn observe(&mut self, node: &NodeStatus, now: Instant) -> Option<PeerEvent> {
        if node.state != "unreachable" {
            return self.reported_at.remove(&node.id).map(|_| PeerEvent::Reachable);
        }
        let event = match self.reported_at.get(&node.id) {
            Some(at) if now - *at < REMINDER_INTERVAL => return None,
            Some(_) => PeerEvent::StillUnreachable,
            None if node.last_contact_ms.is_none() && now - self.started < STARTUP_GRACE => {
                return None;
            }
            None => PeerEvent::Unreachable,
        };
        self.reported_at.insert(node.id, now);
        Some(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_peer_is_reported_once_and_then_every_ten_minutes() {
        let started = Instant::now();
        let mut peers = UnreachablePeers::new(started);
        let mut observe = |seconds: u64, state: &'static str| {
            let node = NodeStatus { id: 2, state, ..NodeStatus::default() };
            Some((seconds, peers.observe(&node, started + Duration::from_secs(seconds))?))
        };
        let events: Vec<_> = (0..1_000).filter_map(|at| observe(at, "unreachable")).collect();
        assert_eq!(events, [(5, PeerEvent::Unreachable), (605, PeerEvent::StillUnreachable)]);
        assert_eq!(observe(1_000, "recovering"), Some((1_000, PeerEvent::Reachable)));
        assert_eq!(observe(1_001, "healthy"), None);
        assert_eq!(observe(1_002, "unreachable"), Some((1_002, PeerEvent::Unreachable)));
    }
}
