//! Requests of functions: to this node's API, within the process, and to public addresses.

use std::sync::Arc;

use aerodb_wasm::{BoxError, BoxedBody, RequestSender, SendError};
use axum::body::HttpBody;
use axum::extract::Request as Incoming;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::{AUTHORIZATION, HOST};
use http::{HeaderMap, Request, Response, Uri};
use tokio_util::task::AbortOnDropHandle;

use super::activity::CallJournal;

use super::node::HostServices;
use super::record::FunctionSettings;
use super::run::{CallDepth, INSIDE};
use aerodb_api_core::caller::Preauthenticated;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::outgoing::OutgoingError;
use aerodb_api_http::panics;
use aerodb_api_http::route::CallingFunction;

pub(super) const API_KEY: &str = "apikey";

/// The keys of one call. They are good in this process, and only for requests of that call.
#[derive(Clone)]
pub(super) struct CallKeys {
    pub(super) anonymous: String,
    pub(super) service: String,

    /// A developer has deployed the function.
    pub(super) by_developer: bool,
}

/// Whose key of the call a request brings.
#[derive(Debug, PartialEq)]
enum KeyHolder {
    Service,

    /// The request says it by itself, if at all.
    Other,
}

/// Sends the requests of one call.
pub(super) struct OutboundGateway {
    state: ApiState,
    serving: HostServices,
    keys: CallKeys,
    depth: CallDepth,
    allowed_hosts: Option<Vec<String>>,
    journal: Arc<CallJournal>,
}

impl OutboundGateway {
    pub(super) fn new(
        state: &ApiState,
        serving: HostServices,
        keys: CallKeys,
        depth: CallDepth,
        settings: &FunctionSettings,
        journal: Arc<CallJournal>,
    ) -> Self {
        let (state, allowed_hosts) = (state.clone(), settings.allowed_hosts.clone());
        Self { state, serving, keys, depth, allowed_hosts, journal }
    }

    /// Asks this node's API.
    fn inside(
        &self,
        request: Request<BoxedBody>,
    ) -> BoxFuture<'static, Result<Response<BoxedBody>, SendError>> {
        let (mut parts, body) = request.into_parts();
        let holder = self.keys.take(&mut parts.headers);
        let path = parts.uri.path_and_query().cloned();
        parts.uri = path.map_or_else(Uri::default, Uri::from);
        parts.extensions.insert(CallDepth(self.depth.0 + 1));
        parts.extensions.insert(CallingFunction {
            name: self.journal.begun.function.as_str().into(),
            uses_service_key: holder == KeyHolder::Service,
        });

        let known = match holder {
            KeyHolder::Service => self.state.service_caller().map(|known| {
                Some(if self.keys.by_developer { Arc::new(known.for_developers()) } else { known })
            }),
            KeyHolder::Other => Ok(None),
        };
        match known {
            Ok(known) => {
                known.map(|known| parts.extensions.insert(Preauthenticated(known)));
            }
            Err(problem) => {
                let why = problem.detail().to_owned();
                return async move { Err(SendError::InternalError(Some(why))) }.boxed();
            }
        }
        let request = Incoming::from_parts(parts, axum::body::Body::new(body));
        // On the threads that serve clients: those of functions have a lower priority, and must
        // hold no lock that others wait for.
        let answering = (self.serving.api)(request);
        let answering = AbortOnDropHandle::new(panics::spawn_on(&self.serving.threads, answering));
        async move {
            let answer = answering
                .await
                .map_err(|error| SendError::InternalError(Some(error.to_string())))?;
            Ok(answer.map(aerodb_wasm::body))
        }
        .boxed()
    }

    fn outside(
        &self,
        request: Request<BoxedBody>,
    ) -> BoxFuture<'static, Result<Response<BoxedBody>, SendError>> {
        let host = request.uri().host().unwrap_or_default().to_ascii_lowercase();
        if self.allowed_hosts.as_ref().is_some_and(|allowed| !is_allowed(allowed, &host)) {
            self.journal
                .note(format!("a request to {host} was blocked: the host is not in allowed_hosts"));
            return async { Err(SendError::HttpRequestDenied) }.boxed();
        }
        let (outgoing, journal) = (self.serving.outgoing.clone(), self.journal.clone());
        // The engine polls what is returned here on a task that knows no request.
        let sending = AbortOnDropHandle::new(panics::spawn(async move {
            match outgoing.send(request).await {
                Ok(answer) => Ok(answer.map(aerodb_wasm::body)),
                Err(error) => {
                    journal.note(format!("a request to {host} failed: {error}"));
                    Err(as_seen(error))
                }
            }
        }));
        async move {
            sending.await.map_err(|error| SendError::InternalError(Some(error.to_string())))?
        }
        .boxed()
    }
}

impl RequestSender for OutboundGateway {
    fn send(
        &self,
        request: Request<BoxedBody>,
    ) -> BoxFuture<'static, Result<Response<BoxedBody>, SendError>> {
        match request.uri().host() {
            Some(INSIDE) => self.inside(request),
            _ => self.outside(request),
        }
    }
}

impl CallKeys {
    /// Takes the keys of the call out of `headers`, and says who asks. Other credentials stay, such
    /// as the token of the function's caller.
    fn take(&self, headers: &mut HeaderMap) -> KeyHolder {
        headers.remove(HOST);
        let bearer = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
        let bearer =
            bearer.and_then(|value| value.split_once(' ')).map(|(_, key)| key.trim().to_owned());
        let key = headers
            .get(API_KEY)
            .and_then(|value| value.to_str().ok())
            .map(|key| key.trim().to_owned());
        let is_ours = |key: &Option<String>| {
            key.as_ref().is_some_and(|key| *key == self.anonymous || *key == self.service)
        };
        if is_ours(&key) {
            headers.remove(API_KEY);
        }
        if is_ours(&bearer) {
            headers.remove(AUTHORIZATION);
        }
        // As everywhere, `apikey` counts only without the other.
        match bearer.or(key) {
            Some(key) if key == self.service => KeyHolder::Service,
            _ => KeyHolder::Other,
        }
    }
}

/// Whether `allowed` has the host, or `*.` and a domain above it.
fn is_allowed(allowed: &[String], host: &str) -> bool {
    allowed.iter().any(|allowed| match allowed.strip_prefix("*.") {
        Some(domain) => host.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.')),
        None => host == allowed,
    })
}

fn as_seen(error: OutgoingError) -> SendError {
    match error {
        OutgoingError::Url => SendError::HttpRequestUriInvalid,
        OutgoingError::Unknown(_) => SendError::DnsError { rcode: None, info_code: None },
        OutgoingError::Private(_) => SendError::DestinationIpProhibited,
        OutgoingError::Connect(error) if error.kind() == std::io::ErrorKind::TimedOut => {
            SendError::ConnectionTimeout
        }
        OutgoingError::Connect(_) => SendError::ConnectionRefused,
        OutgoingError::Tls(_) => SendError::TlsProtocolError,
        OutgoingError::Http(_) => SendError::ConnectionTerminated,
    }
}

/// The whole of a body, if it is no longer than `bytes_max`.
pub(super) async fn read_whole_body<B>(body: B, bytes_max: usize) -> Result<bytes::Bytes, String>
where
    B: HttpBody<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    axum::body::to_bytes(axum::body::Body::new(body), bytes_max)
        .await
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn outbound_requests_never_carry_the_keys_of_a_call() {
        let keys =
            CallKeys { anonymous: "anon".into(), service: "service".into(), by_developer: false };
        let check = |authorization: Option<&str>, apikey: Option<&str>| {
            let mut headers = HeaderMap::new();
            for (name, value) in [(AUTHORIZATION.as_str(), authorization), (API_KEY, apikey)] {
                if let Some(value) = value {
                    headers.insert(
                        name.parse::<http::HeaderName>().unwrap(),
                        HeaderValue::from_str(value).unwrap(),
                    );
                }
            }
            let holder = keys.take(&mut headers);
            (holder == KeyHolder::Service, headers.len())
        };
        assert_eq!(check(Some("Bearer service"), Some("service")), (true, 0));
        assert_eq!(check(None, Some("service")), (true, 0));
        assert_eq!(check(Some("Bearer anon"), Some("anon")), (false, 0));
        assert_eq!(check(Some("Bearer token of a user"), Some("service")), (false, 1));
        assert_eq!(check(Some("Bearer token of a user"), Some("another key")), (false, 2));
    }

    #[test]
    fn allowed_hosts_may_name_domains() {
        let allowed = ["api.example.com".to_owned(), "*.example.org".to_owned()];
        for (host, expected) in [
            ("api.example.com", true),
            ("example.com", false),
            ("a.b.example.org", true),
            ("example.org", false),
            ("badexample.org", false),
        ] {
            assert_eq!(is_allowed(&allowed, host), expected, "{host}");
        }
    }
}
