//! Requests to identity providers, bounded in time and length.

use std::sync::LazyLock;
use std::time::Duration;

use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder};
use serde::de::DeserializeOwned;

use crate::model::error::AuthError;

const TIME_MAX: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;

pub(crate) static HTTP: LazyLock<Client> = LazyLock::new(|| {
    aerodb_api_http::outgoing::install_tls_provider();
    let client = Client::builder().timeout(TIME_MAX).redirect(Policy::none()).user_agent("AeroDB");
    client.build().unwrap_or_default()
});

/// The error of a provider that did not do its part.
pub(crate) fn failed(name: &str, what: impl std::fmt::Display) -> AuthError {
    AuthError::new(500, "unexpected_failure", format!("Request to provider {name} failed: {what}"))
}

/// What the provider `name` answers, as JSON.
pub(crate) async fn ask<T: DeserializeOwned>(
    name: &str,
    request: RequestBuilder,
) -> Result<T, AuthError> {
    let wrong = |error: reqwest::Error| failed(name, error.without_url());
    let mut answer = request.send().await.map_err(wrong)?;
    let mut body = Vec::new();
    while let Some(part) = answer.chunk().await.map_err(wrong)? {
        body.extend_from_slice(&part);
        if body.len() > ANSWER_BYTES_MAX {
            return Err(failed(name, "the response is too large"));
        }
    }
    serde_json::from_slice(&body)
        .map_err(|_| failed(name, format!("the provider returned {}", answer.status())))
}
