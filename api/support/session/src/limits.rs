//! The limits of sessions.

use std::time::Duration;

/// The pause between two attempts to reach a leader.
pub const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// How long an idle transaction can keep HTTP requests, or definitions of other roles, waiting.
pub(crate) const OBSTRUCTION_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a transaction can keep a snapshot, and with it the space of overwritten data.
pub const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(86_400);
