//! Logs rejected connections and messages. Each line is logged at most once a minute, because a
//! rejected node retries twice a second.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::connector::RemotePeer;

/// How long repeats of a line are suppressed.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of distinct lines logged within that time.
const LINES_MAX: usize = 100;

/// Logs rejections on the peer port.
#[derive(Debug, Default)]
pub struct Refusals {
    /// When each line was logged last.
    logged: Mutex<HashMap<String, Instant>>,
}

impl Refusals {
    /// Logs why a connection or message from `remote` was rejected.
    pub fn log(&self, remote: &RemotePeer, why: &str) {
        // Omit the port, which differs for each connection.
        let host = remote.addr.rsplit_once(':').map_or(&*remote.addr, |(host, _)| host);
        let from = match &remote.name {
            Some(name) => format!("{name} at {host}"),
            None => host.to_owned(),
        };
        if self.is_new(format!("{from}: {why}")) {
            tracing::warn!(from, "rejected on the peer port: {why}");
        }
    }

    /// Returns whether `line` should be logged now, and if so records it as logged.
    pub fn is_new(&self, line: String) -> bool {
        let (mut logged, now) = (self.logged.lock(), Instant::now());
        logged.retain(|_, at| now.duration_since(*at) < LOG_INTERVAL);
        if logged.len() >= LINES_MAX || logged.contains_key(&line) {
            return false;
        }
        logged.insert(line, now);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn refusals_are_logged_once_a_minute_and_their_number_is_bounded() {
        let refusals = Refusals::default();
        assert!(refusals.is_new("a".to_owned()));
        assert!(!refusals.is_new("a".to_owned()));
        assert_eq!(
            (0..2 * LINES_MAX).filter(|n| refusals.is_new(n.to_string())).count(),
            LINES_MAX - 1
        );
        tokio::time::advance(LOG_INTERVAL).await;
        assert!(refusals.is_new("a".to_owned()));
    }
}
