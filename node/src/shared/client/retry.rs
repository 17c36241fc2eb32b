//! When a request is tried again, and how long to wait before.

use std::time::Duration;

use reqwest::{Response, StatusCode};
use rustls::{CertificateError, InvalidMessage};

use super::{ApiResponse, Problem};

/// The first wait after all nodes were tried; it doubles up to the longest.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
const BACKOFF_LONGEST: Duration = Duration::from_secs(1);
/// The longest wait that a node can ask for. A node that asks for more is asked again before.
const RETRY_AFTER_LONGEST: Duration = Duration::from_secs(10);
/// The largest answer that is taken as an error's description.
const PROBLEM_BYTES_MAX: usize = 1 << 20;

/// Why a node did not handle a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AttemptFailure {
    #[error("the request timed out")]
    TimedOut,
    #[error("the node stopped responding")]
    Silent,
    /// Nothing listens on the port.
    #[error("{0}")]
    ConnectionRefused(String),
    /// The host name does not resolve, or the host cannot be reached.
    #[error("{0}")]
    Unreachable(String),
    /// The TLS handshake failed.
    #[error("{0}")]
    Tls(String),
    /// The node responded with 429, 503 or 504.
    #[error("{0}")]
    Busy(Box<Problem>),
    #[error("{0}")]
    Other(String),
}

impl AttemptFailure {
    /// Classifies a failure to connect.
    pub(super) fn of_connection(error: &reqwest::Error) -> Self {
        let cause = find_innermost(error);
        let kind = cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
        let message = root_cause(error);
        if tls(cause).is_some() {
            Self::Tls(message)
        } else if kind == Some(std::io::ErrorKind::ConnectionRefused) {
            Self::ConnectionRefused(message)
        } else {
            Self::Unreachable(message)
        }
    }

    /// What the user can do about it.
    pub(super) fn remedy(&self) -> &'static str {
        match self {
            Self::TimedOut => "increase --request-timeout, or request less data",
            Self::ConnectionRefused(_) => {
                "start the node (`aerodb start` for a local project), or pass another --url"
            }
            Self::Unreachable(_) => "check the URL's host name, the network and the firewall",
            Self::Tls(_) => "check that the URL's scheme and host name, and --ca, match the node",
            Self::Busy(problem) if problem.status == 429 => "retry later, or send fewer requests",
            Self::Busy(_) => "check `aerodb cluster status`, and retry once the cluster is healthy",
            Self::Silent | Self::Other(_) => {
                "check the node's logs, and that the URL has the scheme and port of its HTTP API"
            }
        }
    }
}

/// Result of one attempt at one node.
pub(super) enum AttemptOutcome {
    /// It was done.
    Done(ApiResponse),
    /// It was not done, and asking again would not help.
    Refused(Box<Problem>),
    /// It was not done: this node cannot now, and says when to come back.
    Busy { problem: Box<Problem>, retry_after: Option<Duration> },
    /// It never left this machine.
    NotSent(AttemptFailure),
    /// It was sent, and what became of it is not known.
    Unknown(AttemptFailure),
}

/// Sorts what came back by what may be concluded from it.
pub(super) async fn classify(result: reqwest::Result<Response>) -> AttemptOutcome {
    let response = match result {
        Ok(response) => response,
        Err(error) if error.is_connect() => {
            return AttemptOutcome::NotSent(AttemptFailure::of_connection(&error));
        }
        Err(error) if error.is_builder() => {
            return AttemptOutcome::NotSent(AttemptFailure::Other(root_cause(&error)));
        }
        Err(error) => return unknown(&error),
    };
    let status = response.status();
    let header = |name: &str| {
        response.headers().get(name).and_then(|value| value.to_str().ok()).map(str::to_owned)
    };
    let revision = header("aerodb-revision").and_then(|text| text.parse().ok());
    let request_id = header("x-request-id");
    let retry_after =
        header("retry-after").and_then(|text| text.trim().parse().ok()).map(Duration::from_secs);
    let body = match response.bytes().await {
        Ok(body) => body,
        Err(error) => return unknown(&error),
    };
    if status.is_success() {
        return AttemptOutcome::Done(ApiResponse { revision, body });
    }
    let shown = &body[..body.len().min(PROBLEM_BYTES_MAX)];
    let problem = Box::new(Problem::from_answer(status.as_u16(), request_id, shown));
    // Repeating a SQL script would run its committed statements twice.
    let is_partial = problem.body["sql"]["committed_statements"].as_u64().is_some_and(|n| n > 0);
    match status {
        _ if is_partial => AttemptOutcome::Refused(problem),
        StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS => {
            AttemptOutcome::Busy { problem, retry_after }
        }
        StatusCode::GATEWAY_TIMEOUT => AttemptOutcome::Unknown(AttemptFailure::Busy(problem)),
        _ => AttemptOutcome::Refused(problem),
    }
}

fn unknown(error: &reqwest::Error) -> AttemptOutcome {
    AttemptOutcome::Unknown(if error.is_timeout() {
        AttemptFailure::TimedOut
    } else {
        AttemptFailure::Other(root_cause(error))
    })
}

fn find_innermost(error: &reqwest::Error) -> &(dyn std::error::Error + 'static) {
    let mut cause: &(dyn std::error::Error + 'static) = error;
    while let Some(next) = cause.source() {
        cause = next;
    }
    cause
}

/// The innermost reason: "connection refused" says more than "error sending request".
pub(super) fn root_cause(error: &reqwest::Error) -> String {
    let cause = find_innermost(error);
    match tls(cause) {
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            "the node's certificate is signed by an untrusted CA: specify the CA with --ca"
                .to_owned()
        }
        Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the server does not support HTTPS: use an http:// URL".to_owned()
        }
        _ => cause.to_string(),
    }
}

/// The reason that TLS gives, also where it is wrapped as an error of the connection, once or more.
fn tls<'e>(mut cause: &'e (dyn std::error::Error + 'static)) -> Option<&'e rustls::Error> {
    while let Some(inner) = cause.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref)
    {
        cause = inner;
    }
    cause.downcast_ref()
}

/// How long to wait between attempts: not at all while there are nodes left that were not asked,
/// then longer and longer.
pub(super) struct RetryBackoff {
    nodes: usize,
    failures: usize,
    backoff: Duration,
    asked_for: Duration,
}

impl RetryBackoff {
    /// Nothing has failed yet.
    pub(super) fn new(nodes: usize) -> Self {
        Self { nodes, failures: 0, backoff: BACKOFF_FIRST, asked_for: Duration::ZERO }
    }

    /// Whether there have been as many attempts as there are nodes.
    pub(super) fn has_tried_all(&self) -> bool {
        self.failures >= self.nodes
    }

    /// The wait after another failure. `stay` means that the same node is asked again.
    pub(super) fn after_failure(&mut self, retry_after: Option<Duration>, stay: bool) -> Duration {
        self.failures += 1;
        self.asked_for =
            self.asked_for.max(retry_after.unwrap_or_default()).min(RETRY_AFTER_LONGEST);
        if !stay && !self.failures.is_multiple_of(self.nodes) {
            return Duration::ZERO;
        }
        let wait = self.backoff.max(std::mem::take(&mut self.asked_for));
        self.backoff = (self.backoff * 2).min(BACKOFF_LONGEST);
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_backoff_begins_after_all_nodes_have_failed() {
        let mut pause = RetryBackoff::new(3);
        assert_eq!(pause.after_failure(None, false), Duration::ZERO);
        assert_eq!(pause.after_failure(Some(Duration::from_secs(2)), false), Duration::ZERO);
        assert_eq!(
            pause.after_failure(None, false),
            Duration::from_secs(2),
            "the longest wait that a node asked for"
        );
        assert_eq!(pause.after_failure(None, false), Duration::ZERO);
        assert_eq!(pause.after_failure(None, true), Duration::from_millis(100));
        assert_eq!(pause.after_failure(Some(Duration::from_secs(900)), true), RETRY_AFTER_LONGEST);
    }
}
