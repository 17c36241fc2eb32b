//! Exports which peers are recovering. A node that waits at startup cannot serve its own metrics to
//! the alert rules, so the other nodes report it.

use aerodb_raft::NodeStatus;
use prometheus::{IntGaugeVec, Opts, Registry};

/// The gauge `aerodb_peer_recovering`.
pub(super) struct RecoveringPeers(IntGaugeVec);

impl RecoveringPeers {
    pub(super) fn register(registry: &Registry) -> Result<Self, prometheus::Error> {
        let help = "1 while the peer is starting or rebuilding its data and cannot vote.";
        let gauge = IntGaugeVec::new(Opts::new("aerodb_peer_recovering", help), &["peer"])?;
        registry.register(Box::new(gauge.clone()))?;
        Ok(Self(gauge))
    }

    pub(super) fn update(&self, nodes: &[NodeStatus]) {
        // Drops the series of removed nodes.
        self.0.reset();
        for node in nodes {
            let gauge = self.0.with_label_values(&[&node.id.to_string()]);
            gauge.set(i64::from(node.state == "recovering"));
        }
    }
}
