//! Errors in the form that PostgREST's clients read: `{code, message, details, hint}`.

use std::borrow::Cow;

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use serde_json::{Value, json};

use super::sql_errors::{list_custom_headers, render_failure, with_rest_status};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::postgrest_query::QuerySyntaxError;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response;
use aerodb_api_http::route::record_error_code;
use aerodb_engine::sql::interpreter::base::sqlstate;
use aerodb_proto::refusal_reason::Kind as ReasonKind;

/// A refusal that this service gives by itself.
#[derive(Clone, Debug)]
pub(super) struct RestError {
    status: u16,
    code: &'static str,
    message: String,
    /// A text, or a list of what was found.
    details: Option<Value>,
    hint: Option<Cow<'static, str>>,
}

impl RestError {
    pub(super) fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), details: None, hint: None }
    }

    pub(super) fn details(mut self, details: impl Into<Value>) -> Self {
        self.details = Some(details.into());
        self
    }

    pub(super) fn hint(mut self, hint: impl Into<Cow<'static, str>>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Without the names that the client has not given itself.
    fn without_names(self) -> Self {
        match self.code {
            code if code == sqlstate::UNDEFINED_COLUMN => Self { hint: None, ..self },
            "PGRST201" => {
                let hint = "specify the foreign key column, such as `users!author_id(..)`";
                Self { details: None, ..self }.hint(hint)
            }
            _ => self,
        }
    }

    /// A single row was asked for, and there are `rows`.
    pub(super) fn not_single(rows: usize) -> Self {
        Self::new(406, "PGRST116", "Cannot coerce the result to a single JSON object")
            .details(format!("The result contains {rows} rows"))
    }
}

impl From<QuerySyntaxError> for RestError {
    fn from(malformed: QuerySyntaxError) -> Self {
        let QuerySyntaxError { code, at, message, hint } = malformed;
        // PostgREST reports a missing operator as it does a missing function.
        let status = if code == sqlstate::UNDEFINED_FUNCTION { 404 } else { 400 };
        let refused = Self { hint: hint.map(Cow::Owned), ..Self::new(status, code, message) };
        // The message names the column already.
        if code == sqlstate::UNDEFINED_COLUMN {
            refused
        } else {
            refused.details(format!("at `{at}`"))
        }
    }
}

/// Why a request has no answer.
#[derive(Debug)]
pub(crate) enum RestFailure {
    /// This service refuses it.
    Refused(RestError),
    /// Something beneath does.
    Problem(Problem),
}

impl RestFailure {
    /// Adapts this failure to `caller`. A caller that is subject to policies does not learn which
    /// collections and columns exist, and an anonymous one gets 401 for a missing privilege.
    pub(super) fn for_caller(self, caller: &Caller) -> Self {
        match self {
            Self::Refused(error) if caller.is_bound_by_policies() => {
                Self::Refused(error.without_names())
            }
            Self::Problem(problem) => {
                Self::Problem(with_rest_status(problem, caller.is_anonymous()))
            }
            other => other,
        }
    }

    /// This failure, of an answer to a write that is done.
    pub(super) fn after_write(self) -> Self {
        match self {
            Self::Refused(error) => Self::Refused(error.details("The write was committed")),
            // A 503 would tell the client to repeat the write.
            Self::Problem(problem) if problem.code() == Code::Overloaded => {
                Self::Problem(Problem::new(Code::ResponseDropped, problem.detail())).after_write()
            }
            Self::Problem(problem) => Self::Problem(problem.advising("the write was committed")),
        }
    }

    /// This failure, of a query that `name` in the request holds.
    pub(super) fn of_parameter(self, name: &str) -> Problem {
        match self {
            Self::Refused(error) => Problem::parameter(name, error.message),
            Self::Problem(problem) => problem,
        }
    }

    /// The answer outside of the routes whose errors [`format_errors`] formats.
    pub(super) fn into_formatted(self) -> Response {
        format_answer(self.into_response())
    }
}

impl From<RestError> for RestFailure {
    fn from(error: RestError) -> Self {
        Self::Refused(error)
    }
}

impl From<QuerySyntaxError> for RestFailure {
    fn from(malformed: QuerySyntaxError) -> Self {
        Self::Refused(malformed.into())
    }
}

impl From<Problem> for RestFailure {
    fn from(problem: Problem) -> Self {
        Self::Problem(problem)
    }
}

impl IntoResponse for RestFailure {
    fn into_response(self) -> Response {
        match self {
            Self::Problem(problem) => problem.into_response(),
            Self::Refused(error) => {
                record_error_code(error.code);
                let (details, hint) = (error.details, error.hint.as_deref());
                let body = shown(error.code, &error.message, details, hint);
                response::json(
                    StatusCode::from_u16(error.status).unwrap_or_default(),
                    body.to_string(),
                )
            }
        }
    }
}

/// Gives errors from beneath this service the form that its clients read.
pub(super) async fn format_errors(request: Request, next: Next) -> Response {
    format_answer(next.run(request).await)
}

/// The same for an answer that does not come through the router.
pub(super) fn format_answer(mut answer: Response) -> Response {
    if let Some(problem) = answer.extensions_mut().remove::<Problem>() {
        let problem = with_rest_status(problem, false);
        *answer.status_mut() = problem.status();
        answer.headers_mut().extend(list_custom_headers(&problem));
        answer.extensions_mut().insert(problem.in_form(with_code));
    }
    answer
}

/// The body of an error, as clients of this service read it.
pub fn with_code(problem: &Problem) -> Value {
    if let Some(failure) = problem.sql() {
        return render_failure(failure);
    }
    // Apps look for PostgreSQL's words in some messages.
    let known = match problem.code() {
        Code::UniqueViolation | Code::AlreadyExists => {
            "duplicate key value violates unique constraint"
        }
        Code::ReferenceViolation => "write violates foreign key constraint",
        Code::SchemaViolation => return shown(violation(problem), problem.detail(), None, None),
        Code::InvalidJson | Code::NotAnObject => "Empty or invalid json",
        other => return shown(code(other), problem.detail(), None, None),
    };
    shown(code(problem.code()), known, Some(problem.detail().into()), None)
}

/// The code for a document that does not fit its schema: a missing value and an unknown column have
/// codes of their own.
fn violation(problem: &Problem) -> &'static str {
    match problem.mistakes().first() {
        Some(mistake) if mistake.code == "required" => sqlstate::NOT_NULL_VIOLATION.as_str(),
        _ if matches!(problem.reason(), Some(ReasonKind::NullValue(_))) => {
            sqlstate::NOT_NULL_VIOLATION.as_str()
        }
        Some(mistake) if mistake.code == "additionalProperties" => "PGRST204",
        _ => sqlstate::CHECK_VIOLATION.as_str(),
    }
}

fn shown(code: &str, message: &str, details: Option<Value>, hint: Option<&str>) -> Value {
    json!({ "code": code, "message": message, "details": details, "hint": hint })
}

/// The code that clients know a problem by: PostgreSQL's or PostgREST's where there is one.
fn code(code: Code) -> &'static str {
    match code {
        Code::UniqueViolation | Code::AlreadyExists => sqlstate::UNIQUE_VIOLATION.as_str(),
        Code::ReferenceViolation => sqlstate::FOREIGN_KEY_VIOLATION.as_str(),
        Code::CollectionNotFound => "PGRST205",
        Code::InvalidJson | Code::NotAnObject => "PGRST102",
        Code::Unauthorized => "PGRST301",
        Code::Forbidden => sqlstate::INSUFFICIENT_PRIVILEGE.as_str(),
        other => other.name(),
    }
}
