//! Writes SQL warnings to the node's log, because callers of `/rest/v1` never receive them. Any
//! caller can cause a warning, so they are rate-limited.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// How long repeats of a warning are suppressed.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct warnings in that time.
const WARNINGS_MAX: usize = 30;
/// Longer warnings are truncated.
const WARNING_BYTES_MAX: usize = 1 << 10;

/// Like the log itself, the rate limit belongs to the process.
static RECENT_WARNINGS: Mutex<RecentWarnings> = Mutex::new(RecentWarnings(Vec::new()));

/// The warnings of the last interval, each with the time at which it was logged.
struct RecentWarnings(Vec<(String, Instant)>);

impl RecentWarnings {
    /// Adds `warning` and returns true, unless it is a repeat or exceeds the limit.
    fn admit(&mut self, warning: &str, now: Instant) -> bool {
        self.0.retain(|(_, logged_at)| now.duration_since(*logged_at) < LOG_INTERVAL);
        if self.0.len() >= WARNINGS_MAX || self.0.iter().any(|(known, _)| known == warning) {
            return false;
        }
        self.0.push((warning.to_owned(), now));
        true
    }
}

/// Logs `message`, subject to the rate limit.
pub(crate) fn log_warning(message: &str) {
    let warning = &message[..message.floor_char_boundary(WARNING_BYTES_MAX)];
    let is_admitted = RECENT_WARNINGS.lock().admit(warning, Instant::now());
    if is_admitted {
        // A warning can quote rows, so it goes in a field that stored log entries omit.
        tracing::warn!(event = "sql_warning", warning, "SQL raised a warning");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_and_excess_warnings_are_suppressed_for_an_interval() {
        let mut recent = RecentWarnings(Vec::new());
        let now = Instant::now();
        for number in 0..WARNINGS_MAX {
            assert!(recent.admit(&number.to_string(), now));
            assert!(!recent.admit(&number.to_string(), now));
        }
        assert!(!recent.admit("another", now));
        assert!(recent.admit("0", now + LOG_INTERVAL));
    }
}
