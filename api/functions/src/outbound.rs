//! Requests of functions: to this node's API, within the process, and to public addresses.

use std::sync::Arc;

use aerodb_wasm::{BoxError, BoxedBody, PendingResponse, RequestSender, SendError, SendFailure};
use axum::body::HttpBody;
use axum::extract::Request as Incoming;
use axum::response::IntoResponse;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use http::header::ACCEPT_ENCODING;
use http::{Method, Request, Uri};
use tokio_util::task::AbortOnDropHandle;

use super::activity::CallJournal;
use super::call_keys::CallKeys;
use super::database_socket::{DatabaseSockets, is_database_host};
use super::node::HostServices;
use super::own_url::OwnUrl;
use super::run::CallDepth;
use aerodb_api_core::caller::{Caller, Preauthenticated, RouteAccess};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::Problem;
use aerodb_api_http::outgoing::OutgoingError;
use aerodb_api_http::panics;
use aerodb_api_http::route::CallingFunction;

/// Sends the requests of one call.
pub(super) struct OutboundGateway {
    pub(super) state: ApiState,
    pub(super) serving: HostServices,
    pub(super) keys: Arc<CallKeys>,
    pub(super) own_url: OwnUrl,
    pub(super) sockets: DatabaseSockets,
    pub(super) depth: CallDepth,
    pub(super) allowed_hosts: Option<Vec<String>>,
    pub(super) journal: Arc<CallJournal>,
}

impl OutboundGateway {
    /// Sends a request to `target` in this node's API.
    fn inside(&self, request: Request<BoxedBody>, target: Uri) -> PendingResponse {
        let (mut parts, body) = request.into_parts();
        let taken = self.keys.take(&mut parts.headers);
        // Compression saves nothing within the process.
        parts.headers.remove(ACCEPT_ENCODING);
        parts.extensions.insert(CallDepth(self.depth.0 + 1));
        parts.extensions.insert(CallingFunction {
            name: self.journal.begun.function.as_str().into(),
            uses_service_key: taken.is_service,
        });
        if taken.is_service {
            match self.keys.identify_service(&self.state) {
                Ok(identity) => drop(parts.extensions.insert(Preauthenticated(identity))),
                Err(problem) => {
                    let response = problem.into_response().map(aerodb_wasm::body);
                    return async move { Ok(response) }.boxed();
                }
            }
        }
        parts.extensions.insert(taken);
        let request = Incoming::from_parts(parts, axum::body::Body::new(body));
        let responding = self.serving.send_in_process(request, target);
        responding.map(|response| Ok(response.map(aerodb_wasm::body))).boxed()
    }

    /// Serves one of the two requests that make up a connection to `SUPABASE_DB_URL`.
    fn serve_socket(
        &self,
        request: Request<BoxedBody>,
    ) -> Result<BoxFuture<'static, axum::response::Response>, Problem> {
        let (parts, body) = request.into_parts();
        self.sockets.check_host(parts.uri.host().unwrap_or_default())?;
        if parts.method == Method::POST {
            return Ok(self.sockets.forward(parts.uri.path(), body));
        }
        let identity = self.keys.identify_service(&self.state)?;
        let caller = Caller::authorized(identity, RouteAccess::OPEN)?;
        let response = self.sockets.open(&self.state, caller, &self.serving.threads)?;
        Ok(ready(response).boxed())
    }

    fn outside(&self, request: Request<BoxedBody>) -> PendingResponse {
        let host = request.uri().host().unwrap_or_default().to_ascii_lowercase();
        if self.allowed_hosts.as_ref().is_some_and(|allowed| !is_allowed(allowed, &host)) {
            let message =
                format!("a request to {host} was blocked: the host is not in allowed_hosts");
            self.journal.note(message.clone());
            return ready(Err(SendFailure { code: SendError::HttpRequestDenied, message })).boxed();
        }
        let (outgoing, journal) = (self.serving.outgoing.clone(), self.journal.clone());
        // The engine polls what is returned here on a task that knows no request.
        let sending = AbortOnDropHandle::new(panics::spawn(async move {
            match outgoing.send(request).await {
                Ok(answer) => Ok(answer.map(aerodb_wasm::body)),
                Err(error) => {
                    let message = format!("a request to {host} failed: {error}");
                    journal.note(message.clone());
                    Err(SendFailure { code: as_seen(error), message })
                }
            }
        }));
        async move { sending.await.map_err(|error| SendFailure::other(error.to_string()))? }.boxed()
    }
}

impl RequestSender for OutboundGateway {
    fn send(&self, request: Request<BoxedBody>) -> PendingResponse {
        if request.uri().host().is_some_and(is_database_host) {
            let responding = self.serve_socket(request).unwrap_or_else(|problem| {
                // This response passes no middleware that would render the problem.
                let body = problem.to_json(None).to_string();
                ready((problem.status(), body).into_response()).boxed()
            });
            return responding.map(|response| Ok(response.map(aerodb_wasm::body))).boxed();
        }
        match self.own_url.find_target(request.uri()) {
            Some(target) => self.inside(request, target),
            None => self.outside(request),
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
    use super::*;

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
