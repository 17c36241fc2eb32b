//! Asynchronous calls: of triggers, and of `Prefer: respond-async`. Those that fail are made again,
//! ever later (`outbox`), and at last kept to be looked at and sent again.

use std::sync::Arc;

use aerodb_engine::delayed_jobs::DELAYED_JOB;
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use uuid::Uuid;

use super::async_limit::limit_anonymous;
use super::credentials::{self, StoredCredential};
use super::outbound::read_whole_body;
use super::record::find;
use super::redaction::redact;
use super::run::{INSIDE, run};
use super::webhook_requests;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::outbox::{self, JobOutcome, OutboxJob};
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// The kind of job: a call of a trigger, or one that an older version has stored.
pub(super) const CALL: &str = "function";
/// The kind of job of `Prefer: respond-async`.
pub(super) const ASYNC_CALL: &str = "function_async";
/// Bytes of the answer to an asynchronous call, which no client reads.
const ANSWER_BYTES_MAX: usize = 1 << 20;
/// How long a call may take that is a job: less than the outbox waits for one.
pub(super) const JOB_MS_MAX: u64 = 45_000;
/// Headers that concern a connection, or a client that is gone.
const LEFT_OUT: [&str; 6] =
    ["host", "connection", "content-length", "transfer-encoding", "prefer", "expect"];

/// A call that is to be made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CallEvent {
    /// Names it, whenever it is sent.
    pub(super) id: String,
    pub(super) function: String,
    /// As [`Invocation::cause`](super::activity::Invocation::cause).
    pub(super) cause: String,
    pub(super) method: String,
    pub(super) path: String,
    pub(super) headers: Vec<(String, String)>,
    /// The caller's keys and tokens, by their ids.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    credentials: Vec<StoredCredential>,
    /// The headers of a client's request, which may hold secrets: encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    encrypted_headers: Option<String>,
    /// Base64.
    pub(super) body: String,
}

impl CallEvent {
    /// An event of `function` with a JSON body, as a CloudEvent in binary form.
    pub(super) fn cloud(
        function: &str,
        cause: &str,
        headers: &[(&str, String)],
        body: &impl std::fmt::Display,
    ) -> Self {
        let id = headers
            .iter()
            .find(|(name, _)| *name == "ce-id")
            .map(|(_, id)| id.clone())
            .unwrap_or_default();
        let common =
            [("content-type", "application/json".to_owned()), ("ce-specversion", "1.0".to_owned())];
        let headers =
            common.iter().chain(headers).map(|(name, value)| ((*name).to_owned(), value.clone()));
        Self {
            id,
            function: function.to_owned(),
            cause: cause.to_owned(),
            method: "POST".to_owned(),
            path: format!("/{function}"),
            headers: headers.collect(),
            credentials: Vec::new(),
            encrypted_headers: None,
            body: STANDARD.encode(body.to_string()),
        }
    }

    /// `request`, to be made later.
    pub(super) async fn of_request(
        state: &ApiState,
        function: &str,
        request: Request,
        bytes_max: usize,
    ) -> Result<Self, Problem> {
        let (mut parts, body) = request.into_parts();
        limit_anonymous(state, &parts).await?;
        let body = axum::body::to_bytes(body, bytes_max).await.map_err(|_| {
            Problem::new(
                Code::BodyTooLarge,
                format!("the body of an asynchronous invocation cannot exceed {bytes_max} bytes"),
            )
        })?;
        let credentials = credentials::take(state, &mut parts).await?;
        let headers = parts.headers.iter().filter(|(name, _)| !LEFT_OUT.contains(&name.as_str()));
        let headers: Vec<_> = headers
            .filter_map(|(name, value)| Some((name.to_string(), value.to_str().ok()?.to_owned())))
            .collect();
        let id = Uuid::now_v7().to_string();
        let encrypted_headers = Some(credentials::encrypt(state, &id, &headers).await?);
        Ok(Self {
            id,
            function: function.to_owned(),
            cause: "async".to_owned(),
            method: parts.method.to_string(),
            path: parts.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
            headers: Vec::new(),
            credentials,
            encrypted_headers,
            body: STANDARD.encode(body),
        })
    }

    /// The body.
    pub(super) fn decoded(&self) -> Result<Vec<u8>, String> {
        STANDARD.decode(&self.body).map_err(|error| error.to_string())
    }

    /// The request to the function.
    pub(super) fn request(&self) -> Result<Request, String> {
        let uri = format!("http://{INSIDE}{}", self.path);
        let mut request = http::Request::builder().method(self.method.as_str()).uri(uri);
        for (name, value) in &self.headers {
            let parsed = (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()));
            if let (Ok(name), Ok(value)) = parsed {
                request = request.header(name, value);
            }
        }
        request.body(Body::from(self.decoded()?)).map_err(|error| error.to_string())
    }

    /// Reads the headers that are encrypted.
    async fn decrypt(&mut self, state: &ApiState) -> Result<(), Problem> {
        if let Some(text) = self.encrypted_headers.take() {
            self.headers.extend(credentials::decrypt(state, &self.id, &text).await?);
        }
        Ok(())
    }
}

/// Has some node call a function soon, by a job of this `kind`. Returns the event's id.
pub(super) async fn enqueue(
    state: &ApiState,
    kind: &str,
    event: CallEvent,
) -> Result<String, Problem> {
    let data = serde_json::to_value(&event).map_err(Problem::internal)?;
    state
        .write_as_service(outbox::enqueue(SystemWrite::new(), kind, data, state.now_ms())?, None)
        .await?;
    Ok(event.id)
}

/// The invocations of `function` that have failed so far, oldest first.
async fn read_failures(
    state: &ApiState,
    caller: &Caller,
    function: &str,
) -> Result<Vec<OutboxJob>, Problem> {
    let (view, _) = state.read(caller, ReadConsistency::Linearizable).await?;
    let function = function.to_owned();
    let list = move |kind| outbox::list_failed_where(&view, kind, ("data.function", &function));
    let mut jobs = Vec::new();
    for of_kind in state.fetching(move || Ok([CALL, ASYNC_CALL, DELAYED_JOB].map(list))).await? {
        jobs.extend(of_kind?);
    }
    jobs.sort_by_key(|job| job.created_ms);
    Ok(jobs)
}

async fn find_failure(
    state: &ApiState,
    caller: &Caller,
    (function, id): (&str, &str),
) -> Result<OutboxJob, Problem> {
    let found = read_failures(state, caller, function).await?.into_iter().find(|job| job.id == id);
    found.ok_or_else(|| {
        let detail = format!("function {function:?} has no failed invocation with this ID");
        Problem::new(Code::NotFound, detail)
    })
}

/// Makes the call of a job.
pub(super) fn call(state: ApiState, job: OutboxJob) -> BoxFuture<'static, JobOutcome> {
    async move {
        let mut event = match serde_json::from_value::<CallEvent>(job.data) {
            Ok(event) => event,
            Err(error) => {
                return JobOutcome::Hopeless(format!(
                    "cannot decode the stored invocation: {error}"
                ));
            }
        };
        match event.decrypt(&state).await {
            Ok(()) => deliver(&state, &event, JOB_MS_MAX).await,
            Err(problem) => JobOutcome::Failed(problem.detail().to_owned()),
        }
    }
    .boxed()
}

/// Calls the function, or the URL. It has succeeded if its status is 2xx.
pub(super) async fn deliver(state: &ApiState, event: &CallEvent, wall_ms_max: u64) -> JobOutcome {
    if let Some(attempt) = webhook_requests::deliver(state, event).await {
        return attempt;
    }
    let mut function = match find(state, &event.function).await {
        Ok(function) => Arc::unwrap_or_clone(function),
        Err(problem) if problem.code() == Code::FunctionNotFound => {
            return JobOutcome::Hopeless(
                "cannot run the invocation because the function was deleted".to_owned(),
            );
        }
        Err(problem) => return JobOutcome::Failed(problem.detail().to_owned()),
    };
    let limits = &mut function.settings.limits;
    limits.wall_ms_max = Some(limits.of_call().wall_ms_max.min(wall_ms_max));
    let mut request = match event.request() {
        Ok(request) => request,
        Err(error) => return JobOutcome::Hopeless(error),
    };
    let wall_ms_max = function.settings.limits.of_call().wall_ms_max;
    let restored = credentials::restore(state, &event.credentials, &mut request, wall_ms_max).await;
    let _tokens = match restored {
        Ok(tokens) => tokens,
        Err(problem) => return JobOutcome::Failed(problem.detail().to_owned()),
    };
    let answer = match run(state, &function, &event.cause, request).await {
        Ok(answer) => answer,
        Err(problem) => return JobOutcome::Failed(problem.detail().to_owned()),
    };
    let status = answer.status();
    match (status.is_success(), read_whole_body(answer.into_body(), ANSWER_BYTES_MAX).await) {
        (true, Ok(_)) => JobOutcome::Done,
        (true, Err(error)) => JobOutcome::Failed(error),
        (false, said) => {
            let said = String::from_utf8_lossy(&said.unwrap_or_default()).into_owned();
            let said: String =
                redact(said, function.settings.env.values()).chars().take(300).collect();
            JobOutcome::Failed(format!("the function returned {status}: {said}"))
        }
    }
}

/// A failed invocation.
#[derive(Serialize, ToSchema)]
pub(crate) struct FailedCall {
    id: String,
    /// The event's `ce-id`, or the ID returned for a `respond-async` request.
    event: String,
    /// `database`, `signup`, `schedule`, `job` or `async`.
    cause: String,
    /// The key of a delayed job.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    attempts: u32,
    /// The error from the last attempt.
    error: Option<String>,
    created_at: String,
    /// The time of the next retry, or null if none is scheduled.
    next_at: Option<String>,
}

/// A list of failed invocations.
#[derive(Serialize, ToSchema)]
pub(crate) struct FailedCalls {
    items: Vec<FailedCall>,
}

/// Lists the failed invocations of triggers, delayed jobs and asynchronous requests. They are
/// retried for two days and then retained for a week.
#[utoipa::path(
    get, path = "/admin/functions/{name}/failures", tag = "functions", operation_id = "listFailedCalls",
    params(("name" = String, Path, description = "The function name")),
    responses((status = 200, body = FailedCalls), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let jobs = read_failures(&state, &caller, &name).await?.into_iter();
    let text = |job: &OutboxJob, name: &str| job.data[name].as_str().unwrap_or_default().to_owned();
    let items = jobs.map(|job| FailedCall {
        event: text(&job, "id"),
        cause: text(&job, "cause"),
        key: job.data["key"].as_str().map(str::to_owned),
        attempts: job.attempts,
        error: job.error.clone(),
        created_at: aerodb_engine::rfc3339(job.created_ms),
        next_at: job.due_ms.map(aerodb_engine::rfc3339),
        id: job.id,
    });
    serialized(StatusCode::OK, &FailedCalls { items: items.collect() })
}

/// Retries a failed invocation immediately.
#[utoipa::path(
    post, path = "/admin/functions/{name}/failures/{id}/resend", tag = "functions", operation_id = "resendFailedCall",
    params(
        ("name" = String, Path, description = "The function name"),
        ("id" = String, Path, description = "The ID of the failed invocation"),
    ),
    responses((status = 202, description = "The retry was scheduled"), ProblemResponses)
)]
pub(crate) async fn resend(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, id)): Path<(String, String)>,
) -> Result<Response, Problem> {
    let job = find_failure(&state, &caller, (&name, &id)).await?;
    state.write_as_service(outbox::retry_job(job, state.now_ms())?, Some(&caller)).await?;
    Ok(StatusCode::ACCEPTED.into_response())
}

/// Discards a failed invocation, so that it is not retried. An attempt in progress still finishes.
#[utoipa::path(
    delete, path = "/admin/functions/{name}/failures/{id}", tag = "functions", operation_id = "discardFailedCall",
    params(
        ("name" = String, Path, description = "The function name"),
        ("id" = String, Path, description = "The ID of the failed invocation"),
    ),
    responses((status = 204, description = "The invocation was discarded"), ProblemResponses)
)]
pub(crate) async fn discard(
    State(state): State<ApiState>,
    caller: Caller,
    Path((name, id)): Path<(String, String)>,
    _: NoQuery,
) -> Result<Response, Problem> {
    let write = outbox::discard_jobs(&[find_failure(&state, &caller, (&name, &id)).await?])?;
    let detail = serde_json::json!({ "invocation": id });
    let write = with_audit_entry(write, &caller, "invocation_discarded", &name, detail)?;
    state.write_as_service(write, Some(&caller)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
