//! The limits and timeouts of the peer network.

use std::time::Duration;

/// The maximum size of a message in either direction. It exceeds all limits on entries and
/// commands, so it only guards against a faulty peer.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// The HTTP/2 flow-control window of a stream.
pub(crate) const STREAM_WINDOW_BYTES: u32 = 4 << 20;

/// The HTTP/2 flow-control window of a connection.
pub(crate) const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// The maximum HTTP/2 frame size, large enough not to split entries and snapshots into thousands of
/// frames.
pub(crate) const FRAME_BYTES_MAX: u32 = 256 << 10;

/// The maximum number of streams per connection that the caller reset before they were accepted. A
/// node that was suspended finds one for each missed heartbeat, and closing the connection because
/// of them would only delay it further.
pub(crate) const RESET_STREAMS_MAX: usize = 1024;

/// The timeouts and limits of the peer network.
#[derive(Clone, Debug)]
pub(crate) struct NetworkOptions {
    /// The timeout of a connection attempt. It is short because, after a partition heals, a new
    /// attempt succeeds sooner than the retransmission of an old one.
    pub(crate) connect_timeout: Duration,
    /// The ping interval of an idle control connection. It is on the order of the election timeout,
    /// because a half-open connection loses heartbeats and votes until it is detected.
    pub(crate) keepalive_interval: Duration,
    /// The ping timeout of the control connection.
    pub(crate) keepalive_timeout: Duration,
    /// The ping timeout of connections that carry entries, snapshots or commands, where a ping can
    /// queue behind megabytes of data.
    pub(crate) keepalive_timeout_bulk: Duration,
    /// The response timeout on a replication stream, excluding transfer time. openraft's own
    /// timeout is one heartbeat interval, which a single slow fsync on the follower exceeds. The
    /// stream would then be closed and its entries resent just when the follower is busy.
    pub(crate) append_stall_timeout: Duration,
    /// The slowest supported link. In-flight bytes extend the stall timeout at this rate.
    pub(crate) append_bytes_per_second_min: u64,
    /// The maximum size of in-flight entries per follower. A single request may exceed it.
    pub(crate) append_in_flight_bytes_max: usize,
    /// The maximum number of in-flight requests per follower.
    pub(crate) append_in_flight_max: usize,
    /// How long a snapshot transfer may make no progress, on both sides.
    pub(crate) snapshot_idle_timeout: Duration,
    /// The maximum number of connections on the peer port. Further ones are closed immediately.
    pub(crate) connections_max: usize,
    /// How long open calls may take to finish during shutdown.
    pub(crate) shutdown_grace: Duration,
}

impl Default for NetworkOptions {
    fn default() -> Self {
        Self::for_election(Duration::from_millis(400))
    }
}

impl NetworkOptions {
    /// Options suited to an election timeout of at most `max`.
    pub(crate) fn for_election(max: Duration) -> Self {
        Self {
            connect_timeout: max,
            keepalive_interval: max * 3,
            keepalive_timeout: max,
            keepalive_timeout_bulk: (max * 5).max(Duration::from_secs(2)),
            append_stall_timeout: (max * 3).max(Duration::from_secs(1)),
            append_bytes_per_second_min: 4 << 20,
            append_in_flight_bytes_max: 32 << 20,
            append_in_flight_max: 64,
            snapshot_idle_timeout: Duration::from_secs(10),
            connections_max: 1024,
            shutdown_grace: Duration::from_secs(1),
        }
    }
}
