//! HTTP requests that SQL has queued with `net.http_post` or a database webhook. They are sent
//! after their transaction has committed. A receiver gets each at most once, as with pg_net.
//!
//! URLs, headers and bodies often contain secrets, and receivers repeat them. Errors therefore name
//! only the host and the status.

use std::time::Duration;

use aerodb_api_http::percent::COMPONENT_ESCAPES;
use aerodb_engine::decide::SQL_HTTP_JOB;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use futures::{FutureExt, TryStreamExt};
use http::{HeaderName, HeaderValue, StatusCode, header};
use percent_encoding::utf8_percent_encode;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::time::{Instant, timeout_at};
use utoipa::ToSchema;

use super::node::{FunctionHost, HostServices};
use super::own_url::OwnUrl;
use super::redirects::{REDIRECTS_MAX, build_redirected};
use aerodb_api_core::audit::{redact_url, with_audit_entry};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::outbox::{self, JobOutcome, OutboxJob};
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::outgoing::OutgoingError;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Headers that describe the connection. The client sets them itself.
const CONNECTION_HEADERS: [HeaderName; 5] = [
    header::CONNECTION,
    header::CONTENT_LENGTH,
    header::EXPECT,
    header::TRANSFER_ENCODING,
    header::UPGRADE,
];
/// Failed requests that one write discards.
const DISCARDED_PER_WRITE_MAX: usize = 100;
const HIDDEN_HOST: &str = "(hidden)";

/// The data of a job, as the engine stores it.
#[derive(Deserialize)]
struct QueuedRequest {
    method: String,
    url: String,
    parameters: Option<Map<String, Value>>,
    headers: Option<Map<String, Value>>,
    #[serde(default)]
    body: Value,
    /// The JSON of a body that has numbers beyond 64 bits. It replaces `body`.
    exact_body: Option<String>,
    timeout_ms: u64,
}

impl QueuedRequest {
    /// `id` is the same for every attempt, so that the receiver can detect duplicates.
    fn build(&self, id: &str) -> Result<Request<Bytes>, &'static str> {
        let mut url = self.url.split('#').next().unwrap_or_default().to_owned();
        for (name, value) in list_members(self.parameters.as_ref()) {
            url.push(if url.contains('?') { '&' } else { '?' });
            let name = utf8_percent_encode(name, COMPONENT_ESCAPES);
            let value = utf8_percent_encode(&value, COMPONENT_ESCAPES);
            url.push_str(&format!("{name}={value}"));
        }
        let rounded = (!self.body.is_null()).then(|| self.body.to_string());
        let json = self.exact_body.clone().or(rounded);
        let has_body = json.is_some();
        let body = json.map(Bytes::from).unwrap_or_default();
        let request = Request::builder().method(self.method.as_str()).uri(url);
        let request = request.header(header::USER_AGENT, "AeroDB").header("webhook-id", id);
        let mut request = request.body(body).map_err(|_| "the URL is invalid")?;
        let headers = request.headers_mut();
        if has_body {
            headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        }
        for (name, value) in list_members(self.headers.as_ref()) {
            let name = HeaderName::try_from(name).map_err(|_| "a header name is invalid")?;
            let value = HeaderValue::from_bytes(value.as_bytes())
                .map_err(|_| "a header value is invalid")?;
            if !CONNECTION_HEADERS.contains(&name) {
                headers.insert(name, value);
            }
        }
        Ok(request)
    }
}

/// The members that are not null, with their values as strings.
fn list_members(object: Option<&Map<String, Value>>) -> impl Iterator<Item = (&str, String)> {
    object.into_iter().flatten().filter_map(|(name, value)| match value {
        Value::Null => None,
        Value::String(text) => Some((name.as_str(), text.clone())),
        other => Some((name.as_str(), other.to_string())),
    })
}

/// Sends the request of a job.
pub(super) fn send(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        if job.was_interrupted() {
            let error = "the attempt was interrupted, and the request may have been sent";
            return JobOutcome::Hopeless(error.to_owned());
        }
        let prepare = || {
            Ok::<_, Problem>(Delivery {
                serving: FunctionHost::of(&state).serving()?,
                own_url: OwnUrl::read(&*state.local()?)?,
                is_sealed: job.sealed_data.is_some(),
            })
        };
        match prepare() {
            Ok(delivery) => send_with(delivery, &job.id, job.data).await,
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}

/// How a request is sent. As with pg_net, it follows redirects, and is not retried if the receiver
/// may have got it.
struct Delivery {
    serving: HostServices,
    own_url: OwnUrl,
    /// It can contain Vault secrets.
    is_sealed: bool,
}

impl Delivery {
    /// Sends `request`, and those that it is redirected to. Returns `None` after the `deadline`.
    async fn follow(&self, mut request: Request<Bytes>, deadline: Instant) -> Option<JobOutcome> {
        // Once a request has left the node, no redirect can bypass the network restrictions.
        let mut is_own = true;
        for redirects in 0..=REDIRECTS_MAX {
            is_own &= self.own_url.find_target(request.uri()).is_some();
            let sending = self.send_one(request.clone().map(Body::from), is_own);
            let response = match timeout_at(deadline, sending).await.ok()? {
                Ok(response) => response,
                Err(error) => return Some(self.judge_error(error, redirects)),
            };
            let status = response.status();
            let next = build_redirected(request, &response);
            if is_own {
                // No socket buffers the body, and a function fails if it cannot write it.
                let body = response.into_body().into_data_stream();
                drop(timeout_at(deadline, body.try_for_each(|_| ready(Ok(())))).await);
            }
            match next {
                Some(next) => request = next,
                None => return Some(judge_status(status)),
            }
        }
        Some(JobOutcome::Hopeless(format!("there were more than {REDIRECTS_MAX} redirects")))
    }

    async fn send_one(&self, request: Request, is_own: bool) -> Result<Response, OutgoingError> {
        if is_own {
            self.serving.send(&self.own_url, request).await
        } else {
            Ok(self.serving.outgoing.send(request).await?.map(Body::new))
        }
    }

    fn judge_error(&self, error: OutgoingError, redirects: usize) -> JobOutcome {
        let error = if self.is_sealed { hide_host(error) } else { error };
        let message = error.to_string();
        match error {
            OutgoingError::Url | OutgoingError::Private(_) => JobOutcome::Hopeless(message),
            OutgoingError::Http(_) => JobOutcome::Hopeless(message),
            _ if redirects > 0 => JobOutcome::Hopeless(message),
            _ => JobOutcome::Failed(message),
        }
    }
}

async fn send_with(delivery: Delivery, id: &str, data: Value) -> JobOutcome {
    let Ok(queued) = serde_json::from_value::<QueuedRequest>(data) else {
        return JobOutcome::Hopeless("the parameters and headers must be JSON objects".to_owned());
    };
    let request = match queued.build(id) {
        Ok(request) => request,
        Err(error) => return JobOutcome::Hopeless(error.to_owned()),
    };
    let timeout_ms = queued.timeout_ms;
    let deadline = Instant::now() + Duration::from_millis(timeout_ms);
    delivery.follow(request, deadline).await.unwrap_or_else(|| {
        JobOutcome::Hopeless(format!("the receiver did not respond within {timeout_ms} ms"))
    })
}

/// Errors are stored, and the host of a sealed request can be a Vault secret.
fn hide_host(error: OutgoingError) -> OutgoingError {
    match error {
        OutgoingError::Unknown(_) => OutgoingError::Unknown(HIDDEN_HOST.to_owned()),
        OutgoingError::Private(_) => OutgoingError::Private(HIDDEN_HOST.to_owned()),
        OutgoingError::Tls(error) => OutgoingError::Tls(error.kind().into()),
        other => other,
    }
}

fn judge_status(status: StatusCode) -> JobOutcome {
    let error = format!("the receiver returned {status}");
    match status.as_u16() {
        200..300 => JobOutcome::Done,
        300..400 => JobOutcome::Hopeless(format!("{error}; the redirect was not followed")),
        _ => JobOutcome::Hopeless(error),
    }
}

/// An HTTP request from SQL that has failed at least once.
#[derive(Serialize, ToSchema)]
pub(crate) struct FailedSqlRequest {
    /// The value of its `webhook-id` header.
    id: String,
    method: String,
    /// The scheme and host of its URL.
    origin: String,
    attempts: u32,
    /// The error from the last attempt.
    error: Option<String>,
    created_at: String,
    /// The time of the next retry, or null if none is scheduled.
    next_at: Option<String>,
}

/// A list of failed HTTP requests from SQL.
#[derive(Serialize, ToSchema)]
pub(crate) struct FailedSqlRequests {
    items: Vec<FailedSqlRequest>,
}

/// The number of failed requests that were discarded.
#[derive(Serialize, ToSchema)]
pub(crate) struct DiscardedSqlRequests {
    discarded: usize,
}

async fn read_failures(state: &ApiState, caller: &Caller) -> Result<Vec<OutboxJob>, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    state.fetching(move || Ok(outbox::failed(&view, SQL_HTTP_JOB))).await?
}

/// Lists up to 1,000 failed requests of `net.http_post` and database webhooks, without their paths,
/// headers and bodies. After any retries, the newest 1,000 are kept for a week.
#[utoipa::path(
    get, path = "/admin/sql/failures", tag = "admin", operation_id = "listFailedSqlRequests",
    responses((status = 200, body = FailedSqlRequests), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    // Only those who can read Vault may see the origin of a sealed request.
    let unseal = |job: OutboxJob| {
        if caller.is_developer() { job.unseal(&state).unwrap_or(job) } else { job }
    };
    let items =
        read_failures(&state, &caller).await?.into_iter().map(unseal).map(|job| FailedSqlRequest {
            method: job.data["method"].as_str().unwrap_or_default().to_owned(),
            origin: job.data["url"].as_str().map_or_else(|| HIDDEN_HOST.to_owned(), redact_url),
            attempts: job.attempts,
            error: job.error,
            created_at: aerodb_engine::rfc3339(job.created_ms),
            next_at: job.due_ms.map(aerodb_engine::rfc3339),
            id: job.id,
        });
    serialized(StatusCode::OK, &FailedSqlRequests { items: items.collect() })
}

/// Discards the failed requests that `GET /admin/sql/failures` lists. Repeat the call until
/// `discarded` is 0.
#[utoipa::path(
    delete, path = "/admin/sql/failures", tag = "admin", operation_id = "discardFailedSqlRequests",
    responses((status = 200, body = DiscardedSqlRequests), ProblemResponses)
)]
pub(crate) async fn discard(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let jobs = read_failures(&state, &caller).await?;
    for batch in jobs.chunks(DISCARDED_PER_WRITE_MAX) {
        let (write, detail) = (outbox::discard_jobs(batch)?, json!({ "requests": batch.len() }));
        let write = with_audit_entry(write, &caller, "sql_requests_discarded", "", detail)?;
        state.write_as_service(write, Some(&caller)).await?;
    }
    serialized(StatusCode::OK, &DiscardedSqlRequests { discarded: jobs.len() })
}

/// Retries a failed request immediately.
#[utoipa::path(
    post, path = "/admin/sql/failures/{id}/resend", tag = "admin", operation_id = "resendFailedSqlRequest",
    params(("id" = String, Path, description = "The ID of the failed request")),
    responses((status = 202, description = "The retry was scheduled"), ProblemResponses)
)]
pub(crate) async fn resend(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let job = read_failures(&state, &caller).await?.into_iter().find(|job| job.id == id);
    let job = job.ok_or_else(|| Problem::new(Code::NotFound, "no failed request has this ID"))?;
    state.write_as_service(outbox::retry_job(job, state.now_ms())?, Some(&caller)).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use aerodb_api_http::outgoing::OutgoingClient;

    fn deliver_with(outgoing: OutgoingClient) -> Delivery {
        let serving = HostServices {
            api: std::sync::Arc::new(|_| std::future::pending().boxed()),
            threads: tokio::runtime::Handle::current(),
            outgoing,
        };
        Delivery { serving, own_url: OwnUrl::default(), is_sealed: false }
    }

    fn queue(url: &str) -> Value {
        json!({
            "method": "POST", "url": url, "parameters": { "q": "a&b", "n": 1 },
            "headers": { "Authorization": "Bearer sesame", "Content-Length": "1" },
            "body": { "id": 7 }, "timeout_ms": 30_000,
        })
    }

    #[test]
    fn queued_requests_get_their_parameters_and_headers() {
        let queued: QueuedRequest =
            serde_json::from_value(queue("http://a.test/?x=1#top")).unwrap();
        let request = queued.build("job-1").unwrap();
        assert_eq!(request.uri(), "http://a.test/?x=1&n=1&q=a%26b");
        let headers = request.headers();
        assert_eq!(headers["authorization"], "Bearer sesame");
        assert_eq!(headers["webhook-id"], "job-1");
        assert!(!headers.contains_key("content-length"));
    }

    #[tokio::test]
    async fn private_addresses_and_redirects_fail_permanently_without_secrets() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/sesame", listener.local_addr().unwrap());
        let refused = send_with(deliver_with(OutgoingClient::new(&[])), "1", queue(&url)).await;
        assert!(matches!(&refused, JobOutcome::Hopeless(why) if why.contains("private_networks")));
        assert!(listener.accept().now_or_never().is_none());

        let head = "HTTP/1.1 307 Moved\r\ncontent-length: 6\r\n\r\nsesame";
        let receiver = tokio::spawn(async move {
            let (mut connection, _) = listener.accept().await.unwrap();
            let _ = connection.read(&mut [0; 1_000]).await;
            connection.write_all(head.as_bytes()).await.unwrap();
            std::future::pending::<()>().await;
        });
        let opened = OutgoingClient::new(&["127.0.0.0/8".parse().unwrap()]);
        let error = "the receiver returned 307 Temporary Redirect; the redirect was not followed";
        assert_eq!(
            send_with(deliver_with(opened), "1", queue(&url)).await,
            JobOutcome::Hopeless(error.into())
        );
        receiver.abort();
    }
}
