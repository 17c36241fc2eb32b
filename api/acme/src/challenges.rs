//! Port 80 of the domain: the answers that the ACME server asks for, and the way to HTTPS for
//! everybody else.
//!
//! The server asks whichever node DNS names, perhaps several of them. So the answers are in the
//! replicated state.

use std::sync::Arc;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::serve::ConnectionService;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::rfc3339;
use aerodb_engine::view::StateView;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::{HeaderValue, StatusCode, Uri, header};
use serde::{Deserialize, Serialize};

use crate::AcmeState;

/// Answers by the token of their challenge.
const CHALLENGES: SystemCollection = SystemCollection {
    name: "_acme_challenges",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};
/// How long an answer is kept: longer than an order takes.
const KEPT_MS: u64 = 3_600_000;
/// The path of all challenges (RFC 8555, 8.3).
const PATH: &str = "/.well-known/acme-challenge/";
/// The longest token that is looked up. Usual ones have 43 characters.
const TOKEN_BYTES_MAX: usize = 100;

#[derive(Serialize, Deserialize)]
struct ChallengeAnswer {
    key_authorization: String,
    expires_at: String,
}

/// Has all nodes answer a challenge.
pub(crate) async fn publish(
    cluster: &ApiState,
    token: &str,
    key_authorization: &str,
) -> Result<(), Problem> {
    let (key_authorization, expires_at) =
        (key_authorization.to_owned(), rfc3339(cluster.now_ms() + KEPT_MS));
    let answer = ChallengeAnswer { key_authorization, expires_at };
    let write = SystemWrite::new().put(&CHALLENGES, &document_id(token), &answer)?;
    cluster.write_as_service(write, None).await.map(drop)
}

/// Ids do not begin with `_`, and tokens may.
fn document_id(token: &str) -> String {
    format!("token-{token}")
}

fn find(view: &StateView, token: &str) -> Result<Option<String>, Problem> {
    let answer: Option<ChallengeAnswer> = CHALLENGES.get(view, &document_id(token))?;
    Ok(answer.map(|answer| answer.key_authorization))
}

/// Answers requests at port 80.
#[derive(Clone)]
pub(crate) struct ChallengeResponder(pub(crate) Arc<AcmeState>);

impl ConnectionService for ChallengeResponder {
    async fn answer(&self, request: Request) -> Response {
        if let Some(token) = challenge_token(request.uri().path()) {
            return match self.look_up(token).await {
                Ok(Some(answer)) => text(StatusCode::OK, answer),
                Ok(None) => {
                    text(StatusCode::NOT_FOUND, "unknown ACME challenge token\n".to_owned())
                }
                Err(_) => not_now(),
            };
        }
        let host = request.headers().get(header::HOST).and_then(|host| host.to_str().ok());
        let options = &self.0.options;
        let location = https_url(request.uri(), host, &options.domains, options.https_port);
        let mut response = text(StatusCode::PERMANENT_REDIRECT, format!("{location}\n"));
        match HeaderValue::from_str(&location) {
            Ok(location) => drop(response.headers_mut().insert(header::LOCATION, location)),
            Err(_) => *response.status_mut() = StatusCode::BAD_REQUEST,
        }
        response
    }
}

impl ChallengeResponder {
    async fn look_up(&self, token: &str) -> Result<Option<String>, Problem> {
        let cluster =
            self.0.cluster.get().ok_or_else(|| Problem::internal("the node is starting"))?;
        if let Some(answer) = find(&*cluster.local()?, token)? {
            return Ok(Some(answer));
        }
        // The ACME server asks as soon as a majority has the answer: this node may be behind.
        let timeout = cluster.options().read_timeout;
        let fresh = cluster.handle().read(ReadConsistency::Linearizable, timeout).await?;
        find(&fresh.view, token)
    }
}

/// The token that a path asks for, if it can be one.
fn challenge_token(path: &str) -> Option<&str> {
    let is_token = |token: &&str| {
        (1..=TOKEN_BYTES_MAX).contains(&token.len())
            && token.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    path.strip_prefix(PATH).filter(is_token)
}

/// Where a request belongs: the same path by HTTPS, at the domain that it named, or at the first.
fn https_url(uri: &Uri, host: Option<&str>, domains: &[String], port: u16) -> String {
    let named = host.map(|host| host.split(':').next().unwrap_or_default().to_lowercase());
    let domain = named.filter(|named| domains.contains(named)).or(domains.first().cloned());
    let port = if port == 443 { String::new() } else { format!(":{port}") };
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    format!("https://{}{port}{path}", domain.unwrap_or_default())
}

fn text(status: StatusCode, body: String) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(header::CONTENT_TYPE, plain);
    response
}

fn not_now() -> Response {
    let body = "this node cannot read the cluster state; retry later\n".to_owned();
    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, body);
    response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_told_from_other_requests() {
        for (path, token) in [
            ("/.well-known/acme-challenge/_aB3-x", Some("_aB3-x")),
            ("/.well-known/acme-challenge/", None),
            ("/.well-known/acme-challenge/a/b", None),
            ("/.well-known/acme-challenge/a%20b", None),
            ("/.well-known/other", None),
            ("/", None),
        ] {
            assert_eq!(challenge_token(path), token, "{path}");
        }
        assert_eq!(challenge_token(&format!("{PATH}{}", "a".repeat(101))), None);
    }

    #[test]
    fn other_requests_are_sent_to_https() {
        let domains = ["db.example".to_owned(), "api.example".to_owned()];
        for (host, port, url) in [
            (Some("db.example"), 443, "https://db.example/a?b=1"),
            (Some("API.example:80"), 443, "https://api.example/a?b=1"),
            (Some("elsewhere.example"), 443, "https://db.example/a?b=1"),
            (None, 7400, "https://db.example:7400/a?b=1"),
        ] {
            let uri = Uri::from_static("/a?b=1");
            assert_eq!(https_url(&uri, host, &domains, port), url, "{host:?}");
        }
    }
}
