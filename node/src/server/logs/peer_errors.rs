//! Rate-limits openraft's log lines about failed requests to peers.
//!
//! openraft logs every failed append and vote request, which makes several lines per second for
//! one dead peer. The `peer_unreachable` event reports the outage instead. If requests keep
//! failing, one of these lines is logged occasionally, because it contains the underlying error.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::subscriber::Interest;
use tracing::{Event, Level, Metadata};
use tracing_subscriber::layer::{Context, Filter};

/// How long requests must keep failing before the first line is logged.
const FIRST_LINE_AFTER: Duration = Duration::from_secs(60);
/// The time between later lines.
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);
/// A series of failures ends after this long without one.
const SERIES_GAP_MAX: Duration = Duration::from_secs(30);
/// Fragments of openraft's messages about a request that did not reach a peer or timed out.
const FAILED_REQUEST_MESSAGES: [&str; 6] = [
    "heartbeat failed",
    "recv RPCError",
    "while requesting",
    "Unreachable node",
    "NetworkError",
    "timeout after",
];

/// A filter for one log output.
#[derive(Default)]
pub(super) struct PeerErrorLimit {
    /// Set while the log level asks for more detail.
    is_disabled: Arc<AtomicBool>,
    series: Mutex<Option<FailureSeries>>,
}

struct FailureSeries {
    last_failure: Instant,
    next_line: Instant,
}

impl PeerErrorLimit {
    pub(super) fn new(is_disabled: Arc<AtomicBool>) -> Self {
        Self { is_disabled, series: Mutex::default() }
    }

    /// Records a failure and returns whether to log it.
    fn admit_failure(&self, now: Instant) -> bool {
        let mut series = self.series.lock();
        series.take_if(|series| now - series.last_failure > SERIES_GAP_MAX);
        let new = FailureSeries { last_failure: now, next_line: now + FIRST_LINE_AFTER };
        let series = series.get_or_insert(new);
        series.last_failure = now;
        let is_due = now >= series.next_line;
        if is_due {
            series.next_line = now + REMINDER_INTERVAL;
        }
        is_due
    }
}

impl<S> Filter<S> for PeerErrorLimit {
    fn enabled(&self, _: &Metadata<'_>, _: &Context<'_, S>) -> bool {
        true
    }

    // The defaults of this and the next method would make disabled log statements expensive.
    fn callsite_enabled(&self, _: &'static Metadata<'static>) -> Interest {
        Interest::always()
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::TRACE)
    }

    fn event_enabled(&self, event: &Event<'_>, _: &Context<'_, S>) -> bool {
        let metadata = event.metadata();
        if *metadata.level() > Level::WARN
            || !metadata.target().starts_with("openraft")
            || self.is_disabled.load(Ordering::Relaxed)
        {
            return true;
        }
        let mut message = MessageMatcher { is_failed_request: false };
        event.record(&mut message);
        !message.is_failed_request || self.admit_failure(Instant::now())
    }
}

struct MessageMatcher {
    is_failed_request: bool,
}

impl Visit for MessageMatcher {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            let message = format!("{value:?}");
            self.is_failed_request = FAILED_REQUEST_MESSAGES.iter().any(|it| message.contains(it));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn persistent_failures_are_logged_after_a_minute_and_then_every_ten() {
        let (limit, start) = (PeerErrorLimit::default(), Instant::now());
        let admit = |seconds: &u64| limit.admit_failure(start + Duration::from_secs(*seconds));
        assert_eq!((0..1_300).filter(admit).collect::<Vec<_>>(), [60, 660, 1_260]);
        assert_eq!((2_000..2_100).filter(admit).collect::<Vec<_>>(), [2_060]);
    }
}
