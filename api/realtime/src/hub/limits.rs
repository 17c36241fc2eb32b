//! Channel limits.

use std::time::Duration;

/// Maximum length of a topic name. Binary frames have a one-byte length, which includes the
/// `realtime:` prefix.
pub const TOPIC_BYTES_MAX: usize = 240;
/// Maximum length of an event name.
pub const EVENT_BYTES_MAX: usize = 255;
/// Maximum size of a message payload.
pub const PAYLOAD_BYTES_MAX: usize = 3 << 20;
/// Maximum payload size on a persistent topic, where each message is a document.
pub(crate) const KEPT_PAYLOAD_BYTES_MAX: usize = 512 << 10;
/// Maximum sizes of a member's presence state and presence key.
pub(crate) const PRESENCE_BYTES_MAX: usize = 64 << 10;
pub(crate) const PRESENCE_KEY_BYTES_MAX: usize = 1 << 10;
/// Maximum messages in one request to `/realtime/v1/api/broadcast`.
pub const REQUEST_MESSAGES_MAX: usize = 1_000;
/// Maximum body size of a broadcast request.
pub const REQUEST_BYTES_MAX: usize = 8 << 20;

/// Maximum queued events per connection.
pub(super) const QUEUE_EVENTS_MAX: usize = 1_024;
/// Maximum queued bytes per connection. The last event can exceed it.
pub(super) const QUEUE_BYTES_MAX: usize = 4 << 20;
/// Queued bytes per connection that do not count against the node's backlog budget.
pub(super) const QUEUE_BYTES_MIN: usize = 64 << 10;

/// How long presence changes are batched before they are sent.
pub(super) const GATHER: Duration = Duration::from_millis(50);
/// The interval between heartbeats to other nodes.
pub(super) const BEAT: Duration = Duration::from_millis(750);
/// A node's presence entries are removed after this long without a message from it.
pub(super) const SILENCE_MS_MAX: u64 = 3_500;
/// The timeout for requests to other nodes.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);
/// The approximate maximum size of a presence update.
pub(super) const UPDATE_BYTES_MAX: usize = 2 << 20;
/// Maximum tombstones kept for nodes that missed a removal.
pub(super) const REMOVALS_MAX: usize = 65_536;

/// Page sizes for a member that is catching up, and for live delivery.
pub(super) const REPLAY_PAGE_MESSAGES: usize = 100;
pub(super) const REPLAY_PAGE_BYTES: usize = 1 << 20;
pub(super) const TAIL_PAGE_MESSAGES: usize = 1_000;
pub(super) const TAIL_PAGE_BYTES: usize = 4 << 20;
/// Maximum messages that `replay` returns.
pub(crate) const REPLAY_MESSAGES_MAX: usize = 1_000;
/// Maximum configured persistent topics.
pub(crate) const TOPICS_MAX: usize = 1_000;
