//! WebSocket metrics.

use prometheus::{IntCounter, IntCounterVec, IntGauge, Opts, Registry};

/// The metrics of this node's WebSockets.
pub(super) struct Metrics {
    pub(super) connections: IntGauge,
    pub(super) received: IntCounter,
    pub(super) sent: IntCounter,
    pub(super) changes: IntCounter,
    pub(super) joined: IntCounter,
    pub(super) refused: IntCounter,
}

impl Metrics {
    pub(super) fn new(registry: &Registry) -> Result<Self, prometheus::Error> {
        let connections =
            IntGauge::new("aerodb_realtime_connections", "Open WebSocket connections.")?;
        let help = "WebSocket messages, by direction: in, out.";
        let messages =
            IntCounterVec::new(Opts::new("aerodb_realtime_messages_total", help), &["direction"])?;
        let help = "Database changes sent over WebSockets.";
        let changes = IntCounter::new("aerodb_realtime_changes_total", help)?;
        let help = "Channel joins, by result: ok, refused.";
        let joins =
            IntCounterVec::new(Opts::new("aerodb_realtime_joins_total", help), &["result"])?;
        registry.register(Box::new(connections.clone()))?;
        registry.register(Box::new(messages.clone()))?;
        registry.register(Box::new(changes.clone()))?;
        registry.register(Box::new(joins.clone()))?;
        let (received, sent) =
            (messages.with_label_values(&["in"]), messages.with_label_values(&["out"]));
        let (joined, refused) =
            (joins.with_label_values(&["ok"]), joins.with_label_values(&["refused"]));
        Ok(Self { connections, received, sent, changes, joined, refused })
    }
}
