//! Exports the state of each member. A node that waits at startup cannot serve its own metrics to
//! the alert rules, so the other nodes report it.

use aerodb_raft::NodeStatus;
use prometheus::{IntGaugeVec, Opts, Registry};

/// Whether a gauge is 1 for a member. The second argument says whether this node leads.
type StateCondition = fn(&NodeStatus, bool) -> bool;

/// A gauge with the label `peer`.
struct StateGauge {
    gauge: IntGaugeVec,
    is_set: StateCondition,
}

/// The gauges of the members' states.
pub(super) struct PeerStates([StateGauge; 3]);

impl PeerStates {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let register = |name: &str, help: &str, is_set: StateCondition| {
            let gauge = IntGaugeVec::new(Opts::new(name, help), &["peer"])?;
            registry.register(Box::new(gauge.clone()))?;
            Ok::<_, prometheus::Error>(StateGauge { gauge, is_set })
        };
        Ok(Self([
            register(
                "aerodb_peer_healthy",
                "1 unless the peer is lagging, recovering, paused, drained or unreachable.",
                |node, _| node.state == "healthy",
            )?,
            register(
                "aerodb_peer_recovering",
                "1 while the peer is starting or rebuilding its data and cannot vote.",
                |node, _| node.state == "recovering",
            )?,
            register(
                "aerodb_peer_falling_behind",
                "1 while the peer is lagging and its lag is not decreasing. Reported by the leader.",
                // Only the leader always knows the progress of a snapshot.
                |node, is_leader| is_leader && node.is_falling_behind,
            )?,
        ]))
    }

    pub(super) fn update(&self, nodes: &[NodeStatus], is_leader: bool) {
        for StateGauge { gauge, is_set } in &self.0 {
            // Drops the series of removed nodes.
            gauge.reset();
            for node in nodes {
                let value = i64::from(is_set(node, is_leader));
                gauge.with_label_values(&[&node.id.to_string()]).set(value);
            }
        }
    }
}
