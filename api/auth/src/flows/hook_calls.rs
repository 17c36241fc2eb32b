//! Calls an auth hook and interprets its response as Supabase does.
//!
//! A hook that fails refuses the request. The client sees only the errors that the hook returns on
//! purpose; other causes are logged.

use std::sync::OnceLock;
use std::time::Duration;

use aerodb_engine::credential::ADMIN;
use aerodb_engine::rfc3339;
use aerodb_engine::sql::{quote_always, quote_string};
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use futures::StreamExt;
use futures::future::BoxFuture;
use http::{StatusCode, header};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::service::{AuthService, random_id};
use crate::model::account::UserAccount;
use crate::model::error::{AuthError, AuthFailure};
use crate::model::hooks::{HookKind, HookTarget, parse_secret, sign_request};
use crate::model::settings::{AuthSecrets, AuthSettings};
use aerodb_api_core::sql::run_as_owner;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// How long a function or URL may take, including retries.
const HOOK_TIME_MAX: Duration = Duration::from_secs(5);
/// Attempts while a hook responds with 429 or 503 and `Retry-After`, and the pause between them.
const ATTEMPTS_MAX: usize = 3;
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// The size of a hook's response.
const RESPONSE_BYTES_MAX: usize = 200 << 10;
/// The length of a hook's error message that reaches the client.
const MESSAGE_CHARS_MAX: usize = 1_000;
/// The error code of a request that a hook refused with a 4xx status, as in Supabase.
pub(crate) const HOOK_REFUSAL_CODE: &str = "unknown";

type HookResponse<'a> = BoxFuture<'a, Result<Response, Problem>>;
type FunctionLoader = for<'a> fn(&'a ApiState, &'a str) -> BoxFuture<'a, Result<(), Problem>>;

/// How hooks reach functions and URLs. Services do not import each other, so the `api` crate passes
/// these in.
pub struct HookTransport {
    /// Compiles the function of this name, unless this node has done so.
    pub prepare_function: FunctionLoader,
    /// Invokes the function of this name.
    pub invoke_function: for<'a> fn(&'a ApiState, &'a str, Request) -> HookResponse<'a>,
    /// Sends a request under the rules for outgoing connections.
    pub send_request: for<'a> fn(&'a ApiState, Request) -> HookResponse<'a>,
}

type TransportSlot = OnceLock<&'static HookTransport>;

/// Sets the transport of this node. Call it before any auth route runs.
pub fn set_hook_transport(state: &ApiState, transport: &'static HookTransport) {
    state.service::<TransportSlot>().get_or_init(|| transport);
}

impl AuthSettings {
    /// Whether the hook runs for `account`. Developers can replace a hook's code, so it must never
    /// see an admin's links and codes. A broken hook also cannot lock admins out.
    pub(crate) fn runs_hook(&self, kind: HookKind, account: &UserAccount) -> bool {
        self.hooks.has(kind) && account.role != ADMIN
    }
}

/// Logs why a hook failed, and returns the error for the client.
pub(crate) fn report_failure(kind: HookKind, cause: &str) -> AuthFailure {
    tracing::warn!(hook = kind.name(), cause, "an auth hook failed");
    let message = format!("Error running the {} hook", kind.name());
    AuthError::new(500, "unexpected_failure", message).into()
}

/// Keeps the errors that clients retry, so that a refresh during an election signs nobody out.
fn report_problem(kind: HookKind, problem: Problem) -> AuthFailure {
    if problem.status() == StatusCode::SERVICE_UNAVAILABLE {
        return AuthFailure::Problem(problem);
    }
    if problem.code() == Code::RateLimited {
        return AuthFailure::Problem(Problem::new(
            Code::Overloaded,
            "the auth hook is busy: retry",
        ));
    }
    report_failure(kind, problem.detail())
}

/// Replaces the message of a SQL hook's error with its codes. The message can quote the payload,
/// and logs must not contain email addresses, phone numbers or sign-in codes.
fn redact_sql_problem(problem: Problem) -> Problem {
    if problem.status() == StatusCode::SERVICE_UNAVAILABLE {
        return problem;
    }
    let name = problem.code().name();
    let cause = match problem.sql() {
        Some(failure) => format!("{name} (SQLSTATE {})", failure.sqlstate),
        None => name.to_owned(),
    };
    Problem::new(problem.code(), cause)
}

/// The refusal in a hook's output: `{"error":{"http_code":403,"message":"…"}}`.
fn find_refusal(output: &Value, default_status: u16) -> Option<AuthError> {
    let error = output.get("error").filter(|error| !error.is_null())?;
    let status = error["http_code"].as_u64().and_then(|status| u16::try_from(status).ok());
    let status = status.filter(|status| (400..600).contains(status)).unwrap_or(default_status);
    let message = error["message"].as_str().unwrap_or("The request was refused by an auth hook");
    let code = if status >= 500 { "unexpected_failure" } else { HOOK_REFUSAL_CODE };
    Some(AuthError::new(status, code, message.chars().take(MESSAGE_CHARS_MAX).collect::<String>()))
}

/// Reads the output of a function or URL.
async fn read_output(kind: HookKind, response: Response) -> Result<Value, AuthFailure> {
    let status = response.status();
    let (mut chunks, mut body) = (response.into_body().into_data_stream(), Vec::new());
    while let Some(chunk) = chunks.next().await {
        let chunk = chunk.map_err(|error| report_failure(kind, &error.to_string()))?;
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            let message = format!("The hook's response exceeds {RESPONSE_BYTES_MAX} bytes");
            return Err(AuthError::new(422, "hook_payload_over_size_limit", message).into());
        }
        body.extend_from_slice(&chunk);
    }
    let is_empty = body.trim_ascii().is_empty();
    let output = if is_empty { Some(Value::Null) } else { serde_json::from_slice(&body).ok() };
    if status.is_success() {
        let message = "The hook's response is not JSON";
        return output.ok_or_else(|| {
            AuthError::new(400, "hook_payload_invalid_content_type", message).into()
        });
    }
    // Only this hook is documented to refuse with an error status.
    let may_refuse = kind == HookKind::BeforeUserCreated && status.is_client_error();
    match output.filter(|_| may_refuse).and_then(|output| find_refusal(&output, status.as_u16())) {
        Some(refusal) => Err(refusal.into()),
        None => Err(report_failure(kind, &format!("it responded with {status}"))),
    }
}

impl AuthService {
    /// Calls a hook with the object `payload`, and returns its output unless it refuses or fails.
    pub(crate) async fn call_hook(
        &self,
        kind: HookKind,
        mut payload: Value,
        settings: &AuthSettings,
    ) -> Result<Value, AuthFailure> {
        let hook = settings.hooks.get(kind).ok_or_else(|| report_failure(kind, "it is not set"))?;
        let id = random_id();
        payload["metadata"] = json!({
            "uuid": id,
            "time": rfc3339(self.state.now_ms()),
            "name": kind.event_name(),
            "ip_address": self.address,
        });
        let body = payload.to_string();
        // Boxed, so that requests without hooks do not carry these futures.
        let output = match hook.parse_target(kind)? {
            HookTarget::Sql { schema, name } => {
                let output = Box::pin(self.call_sql_hook(schema, name, &body)).await;
                output.map_err(|problem| report_problem(kind, redact_sql_problem(problem)))?
            }
            HookTarget::Function(name) => {
                let url = format!("http://aerodb.internal/{name}");
                Box::pin(self.call_http_hook(kind, (&url, Some(name)), &id, &body)).await?
            }
            HookTarget::Url(url) => {
                Box::pin(self.call_http_hook(kind, (url, None), &id, &body)).await?
            }
        };
        find_refusal(&output, 500).map_or(Ok(output), |refusal| Err(refusal.into()))
    }

    async fn call_sql_hook(&self, schema: &str, name: &str, body: &str) -> Result<Value, Problem> {
        // A statement, because a call would need `EXECUTE` for `service_role`, and hooks are
        // granted to `supabase_auth_admin`.
        let function = format!("{}.{}", quote_always(schema), quote_always(name));
        let statement = format!("select {function}({}::jsonb)", quote_string(body));
        let results = run_as_owner(&self.state, statement).await?;
        let result = results.results.first().ok_or_else(|| Problem::internal("no SQL result"))?;
        let rows: Value = serde_json::from_slice(&result.json).map_err(Problem::internal)?;
        // A function that returns `text` must not have its refusal ignored.
        Ok(match &rows[0][0] {
            Value::String(text) => serde_json::from_str(text).unwrap_or_default(),
            output => output.clone(),
        })
    }

    /// Posts `body` to the deployed `function`, or else to `url`.
    async fn call_http_hook(
        &self,
        kind: HookKind,
        (url, function): (&str, Option<&str>),
        id: &str,
        body: &str,
    ) -> Result<Value, AuthFailure> {
        let state = &self.state;
        let transport = state.service::<TransportSlot>().get().copied();
        let transport = transport.ok_or_else(|| Problem::internal("hooks have no transport"))?;
        let secret = AuthSecrets::of(&*state.local()?)?.hook_secrets.remove(kind.name());
        let keys = secret.map(|secret| parse_secret(kind, &secret)).transpose()?;
        if let Some(name) = function {
            // The first compilation on a node does not count as the hook's time.
            let prepared = (transport.prepare_function)(state, name).await;
            prepared.map_err(|problem| report_problem(kind, problem))?;
        }
        let send = || {
            let seconds = state.now_ms() / 1_000;
            let mut request = http::Request::post(url)
                .header(header::CONTENT_TYPE, "application/json")
                .header(header::USER_AGENT, "AeroDB")
                .header("webhook-id", id)
                .header("webhook-timestamp", seconds);
            if let Some(keys) = &keys {
                request =
                    request.header("webhook-signature", sign_request(keys, id, seconds, body));
            }
            request.body(Body::from(body.to_owned())).map(|request| match function {
                Some(name) => (transport.invoke_function)(state, name, request),
                None => (transport.send_request)(state, request),
            })
        };
        let attempts = async {
            let mut attempt = 1;
            loop {
                let sending = send().map_err(Problem::internal)?;
                let response = sending.await.map_err(|problem| report_problem(kind, problem))?;
                let asks_for_retry = matches!(response.status().as_u16(), 429 | 503)
                    && response.headers().contains_key(header::RETRY_AFTER);
                if !asks_for_retry || attempt == ATTEMPTS_MAX {
                    return read_output(kind, response).await;
                }
                drop(response);
                attempt += 1;
                sleep(RETRY_PAUSE).await;
            }
        };
        timeout(HOOK_TIME_MAX, attempts).await.unwrap_or_else(|_| {
            tracing::warn!(hook = kind.name(), "an auth hook timed out");
            let message = format!("The hook did not respond within {} s", HOOK_TIME_MAX.as_secs());
            Err(AuthError::new(422, "hook_timeout", message).into())
        })
    }

    /// Lets the `before_user_created` hook refuse `account`, which is not stored yet.
    pub(crate) async fn admit_new_user(
        &self,
        account: &UserAccount,
        settings: &AuthSettings,
    ) -> Result<(), AuthFailure> {
        if settings.runs_hook(HookKind::BeforeUserCreated, account) {
            let payload = json!({ "user": account.to_hook_json(self.state.now_ms()) });
            self.call_hook(HookKind::BeforeUserCreated, payload, settings).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn check(kind: HookKind, status: u16, body: &str) -> Option<(&'static str, String)> {
        let response = http::Response::builder().status(status).body(Body::from(body.to_owned()));
        let refusal = match read_output(kind, response.unwrap()).await {
            Ok(output) => find_refusal(&output, 500)?,
            Err(AuthFailure::Refused(error)) => error,
            Err(other) => panic!("{other:?}"),
        };
        Some((refusal.code(), refusal.message().to_owned()))
    }

    #[test]
    fn sql_hook_errors_are_logged_without_their_message() {
        let message = "cannot send to ada@x.example";
        let raised = aerodb_proto::SqlFailure {
            sqlstate: "P0001".to_owned(),
            message: message.to_owned(),
            ..Default::default()
        };
        assert_eq!(redact_sql_problem(raised.into()).detail(), "sql_error (SQLSTATE P0001)");
        let duplicate = Problem::new(Code::UniqueViolation, message);
        assert_eq!(redact_sql_problem(duplicate).detail(), Code::UniqueViolation.name());
    }

    #[tokio::test]
    async fn hook_responses_are_accepted_or_refuse_the_request() {
        use HookKind::{BeforeUserCreated, SendSms};
        let refusal = r#"{"error":{"http_code":403,"message":"No"}}"#;
        let large = " ".repeat(RESPONSE_BYTES_MAX + 1);
        for (kind, status, body, expected) in [
            (SendSms, 204, "", None),
            (SendSms, 200, r#"{"error":null}"#, None),
            (SendSms, 200, refusal, Some("unknown")),
            (SendSms, 200, r#"{"error":{"http_code":200}}"#, Some("unexpected_failure")),
            (SendSms, 200, r#"{"error":"no"}"#, Some("unexpected_failure")),
            (SendSms, 403, refusal, Some("unexpected_failure")),
            (SendSms, 302, "", Some("unexpected_failure")),
            (SendSms, 200, "sent", Some("hook_payload_invalid_content_type")),
            (SendSms, 200, large.as_str(), Some("hook_payload_over_size_limit")),
            (BeforeUserCreated, 400, refusal, Some("unknown")),
            (BeforeUserCreated, 400, "{}", Some("unexpected_failure")),
        ] {
            let found = check(kind, status, body).await;
            assert_eq!(found.as_ref().map(|(code, _)| *code), expected, "{status} {found:?}");
            assert_eq!(found.is_some_and(|(_, text)| text == "No"), expected == Some("unknown"));
        }
    }
}
