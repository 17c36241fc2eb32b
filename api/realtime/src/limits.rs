//! WebSocket limits. Channel limits are in `hub`.

use std::time::Duration;

/// Maximum channels per connection.
pub(super) const CHANNELS_MAX: usize = 256;
/// Maximum database change filters per channel.
pub(super) const BINDINGS_MAX: usize = 64;
/// Maximum size of a client message: the largest broadcast payload plus its envelope.
pub(super) const MESSAGE_BYTES_MAX: usize = super::hub::PAYLOAD_BYTES_MAX + (64 << 10);
/// The read buffer size. It is small because every socket has one, and the library zeroes it on
/// every poll.
pub(super) const READ_BYTES: usize = 1 << 10;
/// The write buffer size. A socket never shrinks its buffer.
pub(super) const WRITE_BYTES: usize = 8 << 10;
/// Bytes of database changes between progress reports to a client that can resume. The changes are
/// flushed together with the report, so that they are not resent after a disconnect.
pub(super) const PROGRESS_BYTES: usize = WRITE_BYTES / 2;
/// Larger messages are fragmented into frames of this size.
pub(super) const PART_BYTES_MAX: usize = 16 << 10;
/// Maximum channel messages per flush.
pub(super) const MESSAGES_TOGETHER_MAX: usize = 64;
/// The heartbeat timeout. Clients send a heartbeat every 25 to 30 seconds.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(90);
/// Bytes of incoming messages that are buffered while a write is blocked, so that heartbeats are
/// still seen. The last message can exceed it.
pub(super) const READ_AHEAD_BYTES: usize = 64 << 10;
/// How long a write may make no progress while the socket holds memory that others lack.
pub(super) const STALL_MAX: Duration = Duration::from_secs(5);
/// The maximum interval between a connection's heartbeat checks and progress reports.
pub(super) const TICK: Duration = Duration::from_secs(30);
/// How long to wait for the client's close frame.
pub(super) const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);
/// The interval between access checks of open channels.
pub(super) const GUARD_INTERVAL: Duration = Duration::from_millis(800);
/// The delay before a failed subscription renewal is retried.
pub(super) const RETRY: Duration = Duration::from_secs(1);
