//! Metrics of channels.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

/// The metrics of this node's hub.
pub(super) struct Metrics {
    /// Channel members on this node.
    pub(super) members: IntGauge,
    /// Messages from clients of this node.
    pub(super) sent: IntCounter,
    /// Messages from other nodes.
    pub(super) received: IntCounter,
    /// Messages dropped because members read too slowly.
    pub(super) missed: IntCounter,
}

impl Metrics {
    /// Creates and registers the metrics.
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let help = "Channel members connected to this node.";
        let members = IntGauge::new("aerodb_channel_members", help)?;
        let help = "Channel messages by kind: sent by clients of this node, received from other \
                    nodes, or missed by slow members.";
        let messages =
            IntCounterVec::new(Opts::new("aerodb_channel_messages_total", help), &["kind"])?;
        // Tests can run a second hub in one process. Its metrics stay unregistered.
        let _ = registry.register(Box::new(members.clone()));
        let _ = registry.register(Box::new(messages.clone()));
        let of = |kind: &str| messages.with_label_values(&[kind]);
        Ok(Self { members, sent: of("sent"), received: of("received"), missed: of("missed") })
    }
}
