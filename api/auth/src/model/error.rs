//! Errors in the form that GoTrue's clients read.

use std::time::Duration;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
use serde_json::{Value, json};

use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response;
use aerodb_api_http::route::record_error_code;

/// The version of the protocol that a client speaks; answers repeat it.
const API_VERSION: HeaderName = HeaderName::from_static("x-supabase-api-version");
/// The first version in which `code` is a word; before it, `code` is the status and the word is
/// `error_code`.
const WORDS_SINCE: &str = "2024-01-01";

/// GoTrue's message when a trigger fails a sign-up.
const SIGN_UP_FAILED: &str = "Database error saving new user";

/// A refusal that this service gives by itself. Its codes are GoTrue's, because clients decide by
/// them.
#[derive(Clone, Debug)]
pub(crate) struct AuthError {
    status: u16,
    code: &'static str,
    message: String,
    /// Why a password is weak.
    pub(crate) reasons: Vec<&'static str>,
    /// When to try again.
    retry_after_seconds: Option<u64>,
    /// A trigger failed. The message then depends on the route.
    is_trigger_failure: bool,
}

impl AuthError {
    pub(crate) fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            reasons: Vec::new(),
            retry_after_seconds: None,
            is_trigger_failure: false,
        }
    }

    pub(crate) fn weak_password(message: String, reasons: &[&'static str]) -> Self {
        Self { reasons: reasons.to_vec(), ..Self::new(422, "weak_password", message) }
    }

    /// There were too many requests; after `wait` there is room for one more.
    pub(crate) fn too_many(code: &'static str, message: &str, wait: Duration) -> Self {
        Self { retry_after_seconds: Some(wait.as_secs() + 1), ..Self::new(429, code, message) }
    }

    pub(crate) fn with_code(self, code: &'static str) -> Self {
        Self { code, ..self }
    }

    pub(crate) fn code(&self) -> &'static str {
        self.code
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(400, "validation_failed", message)
    }
}

/// Why a request has no answer.
#[derive(Debug)]
pub(crate) enum AuthFailure {
    /// This service refuses it.
    Refused(AuthError),
    /// Something beneath does.
    Problem(Problem),
}

impl From<AuthError> for AuthFailure {
    fn from(error: AuthError) -> Self {
        Self::Refused(error)
    }
}

impl<P: Into<Problem>> From<P> for AuthFailure {
    fn from(problem: P) -> Self {
        let problem: Problem = problem.into();
        let is_sql_error = problem.sql().is_some() || problem.code() == Code::SqlError;
        if !is_sql_error || problem.code() == Code::StorageFull {
            return Self::Problem(problem);
        }
        // As in GoTrue, the client does not learn why a trigger failed.
        tracing::warn!(error = problem.detail(), "a trigger failed a write to auth.users");
        Self::Refused(AuthError {
            is_trigger_failure: true,
            ..AuthError::new(500, "unexpected_failure", SIGN_UP_FAILED)
        })
    }
}

impl IntoResponse for AuthFailure {
    /// A placeholder; [`format_errors`] knows which version the client speaks.
    fn into_response(self) -> Response {
        match self {
            Self::Problem(problem) => problem.into_response(),
            Self::Refused(error) => {
                let mut response =
                    StatusCode::from_u16(error.status).unwrap_or_default().into_response();
                response.extensions_mut().insert(error);
                response
            }
        }
    }
}

/// Gives errors the form that the client reads, wherever they come from.
pub(crate) async fn format_errors(request: Request, next: Next) -> Response {
    let version = version(request.headers());
    let message = describe_trigger_failure(request.method(), request.uri().path());
    let mut answer = next.run(request).await;
    if let Some(error) = answer.extensions_mut().get_mut::<AuthError>()
        && error.is_trigger_failure
    {
        message.clone_into(&mut error.message);
    }
    format_answer(answer, version)
}

/// GoTrue's message when a trigger fails this request.
fn describe_trigger_failure(method: &Method, path: &str) -> &'static str {
    match *method {
        Method::DELETE => "Database error deleting user",
        Method::PUT => "Error updating user",
        _ if path.ends_with("/admin/users") => "Database error creating new user",
        _ if path.ends_with("/verify") => "Error confirming user",
        _ if path.ends_with("/token") => "Database error granting user",
        _ => SIGN_UP_FAILED,
    }
}

/// The version of the protocol that a client speaks, if it is one in which `code` is a word.
pub(crate) fn version(headers: &HeaderMap) -> Option<HeaderValue> {
    let has_words = |version: &&HeaderValue| version.to_str().is_ok_and(|said| said >= WORDS_SINCE);
    headers.get(API_VERSION).filter(has_words).cloned()
}

/// `answer` as a client reads it that speaks this version.
pub(crate) fn format_answer(mut answer: Response, version: Option<HeaderValue>) -> Response {
    let has_words = version.is_some();
    if let Some(error) = answer.extensions_mut().remove::<AuthError>() {
        record_error_code(error.code);
        let mut body = shown(error.status, error.code, &error.message, has_words);
        if !error.reasons.is_empty() {
            body["weak_password"] = json!({ "reasons": error.reasons });
        }
        let status = answer.status();
        answer = response::json(status, body.to_string());
        answer.headers_mut().insert("x-sb-error-code", HeaderValue::from_static(error.code));
        if let Some(seconds) = error.retry_after_seconds {
            answer.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
    } else if let Some(problem) = answer.extensions_mut().remove::<Problem>() {
        answer.extensions_mut().insert(problem.in_form(if has_words {
            with_words
        } else {
            with_numbers
        }));
    }
    if let Some(version) = version {
        answer.headers_mut().insert(API_VERSION, version);
    }
    answer
}

fn with_words(problem: &Problem) -> Value {
    shown(problem.status().as_u16(), code(problem), problem.detail(), true)
}

/// The body of an error, for clients that name no API version.
pub fn with_numbers(problem: &Problem) -> Value {
    shown(problem.status().as_u16(), code(problem), problem.detail(), false)
}

/// The error code that clients know.
fn code(problem: &Problem) -> &'static str {
    match problem.code() {
        Code::Unauthorized => "bad_jwt",
        Code::Forbidden => "not_admin",
        Code::SecondFactorRequired => "insufficient_aal",
        Code::InvalidJson | Code::BadRequest => "bad_json",
        Code::Overloaded => "request_timeout",
        other => other.name(),
    }
}

fn shown(status: u16, code: &str, message: &str, has_words: bool) -> Value {
    match has_words {
        true => json!({ "code": code, "message": message }),
        false => json!({ "code": status, "error_code": code, "msg": message }),
    }
}

/// Refuses sign-in by phone number. `message` is what GoTrue says for what was tried.
pub(crate) fn no_phone(status: u16, message: &str) -> AuthError {
    AuthError::new(status, "phone_provider_disabled", message)
}
