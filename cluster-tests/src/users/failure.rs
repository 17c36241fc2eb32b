//! Classifies the failures of users' requests.

use std::fmt;
use std::time::Duration;

use reqwest::StatusCode;

use crate::{TestAnswer, TestRequest};

/// Longer than a node's own deadline for a request.
pub(super) const RESPONSE_TIME_MAX: Duration = Duration::from_secs(15);

/// What a failure means for the app.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserFailureKind {
    /// The node is down or starting, or has stopped with a WebSocket open.
    /// Clients move to another node.
    NodeAway,
    /// The node took the request and failed it, or did not respond. A write may have taken effect.
    Unavailable,
    /// No fault can justify the response, as with a lost write or another user's row.
    Incorrect,
}

/// A failed request.
#[derive(Clone, Debug)]
pub struct UserFailure {
    /// What it means.
    pub kind: UserFailureKind,
    /// The response or the error.
    pub detail: String,
}

impl UserFailureKind {
    /// A failure of this kind.
    pub fn because(self, detail: impl fmt::Display) -> UserFailure {
        UserFailure { kind: self, detail: format!("{detail:#}") }
    }

    pub(super) fn from_response(status: StatusCode, code: Option<&str>) -> Self {
        if code == Some("starting") {
            Self::NodeAway
        } else if status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS {
            Self::Unavailable
        } else {
            Self::Incorrect
        }
    }
}

impl fmt::Display for UserFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.detail)
    }
}

impl std::error::Error for UserFailure {}

/// Sends a request that should succeed, once.
pub async fn send_user_request(request: TestRequest) -> Result<TestAnswer, UserFailure> {
    match request.timeout(RESPONSE_TIME_MAX).send().await {
        Ok(response) if response.status.is_success() => Ok(response),
        Ok(response) => {
            Err(UserFailureKind::from_response(response.status, response.code()).because(&response))
        }
        Err(error) if error.downcast_ref().is_some_and(reqwest::Error::is_connect) => {
            Err(UserFailureKind::NodeAway.because(error))
        }
        Err(error) => Err(UserFailureKind::Unavailable.because(error)),
    }
}
