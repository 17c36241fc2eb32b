//! Errors as clients of Supabase Storage read them. Their status is 400 where the request is at
//! fault, whatever the body says; TUS and S3 use the real one.

use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderName, HeaderValue, StatusCode, header};
use serde_json::{Value, json};

use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response;
use aerodb_api_http::route::record_error_code;

/// Supabase Storage's code for a failed trigger.
const DATABASE_ERROR: &str = "DatabaseError";

/// A refusal that this service gives by itself.
#[derive(Clone, Debug)]
pub(crate) struct StorageError {
    status: u16,
    /// As S3 calls it.
    code: &'static str,
    /// As older clients know it.
    error: &'static str,
    message: String,
    /// Bytes of the object, if it has none of those that were asked for.
    size: Option<u64>,
}

/// Why a request has no answer.
#[derive(Clone, Debug)]
pub(crate) enum StorageFailure {
    /// This service refuses it.
    Refused(StorageError),
    /// Something beneath does.
    Problem(Problem),
}

pub(crate) type StorageResult<T, E = StorageFailure> = std::result::Result<T, E>;

impl StorageFailure {
    fn new(
        status: u16,
        code: &'static str,
        error: &'static str,
        message: impl Into<String>,
    ) -> Self {
        Self::Refused(StorageError { status, code, error, message: message.into(), size: None })
    }

    pub(crate) fn no_bucket() -> Self {
        Self::new(404, "NoSuchBucket", "Bucket not found", "Bucket not found")
    }

    pub(crate) fn no_object() -> Self {
        Self::new(404, "NoSuchKey", "not_found", "Object not found")
    }

    pub(crate) fn no_upload() -> Self {
        Self::new(
            404,
            "NoSuchUpload",
            "not_found",
            "The upload is already finished or has expired: start a new upload",
        )
    }

    pub(crate) fn object_exists() -> Self {
        Self::new(409, "KeyAlreadyExists", "Duplicate", "The resource already exists")
    }

    /// The object is not as `If-Match` or `If-None-Match` have it.
    pub(crate) fn precondition_failed() -> Self {
        let message =
            "The object does not match the request's preconditions: read it again and retry";
        Self::new(412, "PreconditionFailed", "precondition_failed", message)
    }

    /// The source of a copy or move was changed before the object was written.
    pub(crate) fn source_changed() -> Self {
        let message = "The source object changed during the operation: retry the request";
        Self::new(409, "ConditionalRequestConflict", "Conflict", message)
    }

    /// Whether this is [`StorageFailure::source_changed`].
    pub(crate) fn is_source_change(&self) -> bool {
        self.code() == "ConditionalRequestConflict"
    }

    pub(crate) fn bucket_exists() -> Self {
        Self::new(409, "BucketAlreadyExists", "Duplicate", "The resource already exists")
    }

    pub(crate) fn bucket_not_empty() -> Self {
        let message = "The bucket you tried to delete is not empty";
        Self::new(409, "BucketNotEmpty", "InvalidRequest", message)
    }

    pub(crate) fn too_large(bytes_max: u64) -> Self {
        let message = format!("The object exceeded the maximum allowed size: {bytes_max} bytes");
        Self::new(413, "EntityTooLarge", "Payload too large", message)
    }

    pub(crate) fn over_quota(whose: &str, quota: u64) -> Self {
        let message = format!("The object would exceed the {whose} quota of {quota} bytes");
        Self::new(413, "QuotaExceeded", "Payload too large", message)
    }

    /// Whether this is [`StorageFailure::over_quota`].
    pub(crate) fn is_over_quota(&self) -> bool {
        self.code() == "QuotaExceeded"
    }

    pub(crate) fn wrong_type(content_type: &str) -> Self {
        let shown: String = content_type.chars().take(100).collect();
        Self::new(
            415,
            "InvalidMimeType",
            "invalid_mime_type",
            format!("mime type {shown} is not supported"),
        )
    }

    pub(crate) fn invalid_name(message: impl Into<String>) -> Self {
        Self::new(400, "InvalidKey", "InvalidKey", message)
    }

    pub(crate) fn invalid_bucket(message: impl Into<String>) -> Self {
        Self::new(400, "InvalidBucketName", "Invalid Input", message)
    }

    /// A parameter, header or field with a value that it cannot have.
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(400, "InvalidRequest", "invalid_request", message)
    }

    /// The content is not what was announced.
    pub(crate) fn wrong_size(announced: u64, found: u64) -> Self {
        let message = format!("The upload contains {found} bytes, but {announced} were declared");
        Self::new(400, "IncompleteBody", "invalid_request", message)
    }

    pub(crate) fn denied() -> Self {
        let message = "new row violates row-level security policy: no policy on `_objects` allows \
             this operation";
        Self::new(403, "AccessDenied", "Unauthorized", message)
    }

    pub(crate) fn bad_signature(message: impl Into<String>) -> Self {
        Self::new(400, "InvalidSignature", "InvalidSignature", message)
    }

    pub(crate) fn revoked_url() -> Self {
        Self::bad_signature("The signed URL was revoked: request a new one")
    }

    /// An object of `size` bytes has none of a range.
    pub(crate) fn unsatisfiable(size: u64) -> Self {
        let (code, message) = (
            "InvalidRange",
            format!("The requested range is outside the object, which has {size} bytes"),
        );
        let size = Some(size);
        Self::Refused(StorageError { status: 416, code, error: code, message, size })
    }

    /// Another request has written to the upload meanwhile.
    pub(crate) fn raced() -> Self {
        let message = "Another request has written to this upload: get the current offset and \
             resume from it";
        Self::new(409, "ResourceLocked", "Duplicate", message)
    }

    /// The status that the error has by its nature.
    pub(crate) fn status(&self) -> u16 {
        match self {
            Self::Refused(error) => error.status,
            Self::Problem(problem) => problem.status().as_u16(),
        }
    }

    /// The code that clients check.
    pub(crate) fn code(&self) -> &'static str {
        match self {
            Self::Refused(error) => error.code,
            Self::Problem(problem) => code(problem.code()),
        }
    }

    /// The value of the `Retry-After` header, if there is one.
    pub(crate) fn retry_after_seconds(&self) -> Option<u64> {
        match self {
            Self::Refused(_) => None,
            Self::Problem(problem) => problem.retry_after_seconds(),
        }
    }

    pub(crate) fn message(&self) -> &str {
        match self {
            Self::Refused(error) => &error.message,
            Self::Problem(problem) => problem.detail(),
        }
    }
}

impl<P: Into<Problem>> From<P> for StorageFailure {
    fn from(problem: P) -> Self {
        let problem: Problem = problem.into();
        if problem.code() == Code::StorageFull {
            return Self::Problem(problem);
        }
        // Only a trigger or policy on `storage.objects` raises other SQL errors here.
        let Some(sql) = problem.sql() else { return Self::Problem(problem) };
        if sql.sqlstate == "42501" {
            return Self::new(403, "AccessDenied", "Unauthorized", &sql.message);
        }
        // As in Supabase Storage, the client does not see other messages. They can quote rows that
        // it cannot read.
        tracing::warn!(error = problem.detail(), "a trigger or policy on storage.objects failed");
        match sql.sqlstate.as_str() {
            "23505" => {
                Self::new(409, "ResourceAlreadyExists", "Duplicate", "The resource already exists")
            }
            "23503" => {
                let message = "The related resource does not exist";
                Self::new(404, "InvalidRequest", "InvalidRequest", message)
            }
            sqlstate => {
                let message = format!("database error, code: {sqlstate}");
                Self::new(500, DATABASE_ERROR, DATABASE_ERROR, message)
            }
        }
    }
}

impl IntoResponse for StorageFailure {
    fn into_response(self) -> Response {
        match self {
            Self::Problem(problem) => problem.into_response(),
            Self::Refused(error) => {
                record_error_code(error.code);
                let status = if error.status == 416 {
                    StatusCode::RANGE_NOT_SATISFIABLE
                } else if error.code == DATABASE_ERROR {
                    StatusCode::INTERNAL_SERVER_ERROR
                } else {
                    StatusCode::BAD_REQUEST
                };
                let mut answer = response::json(
                    status,
                    shown(error.status, error.code, error.error, &error.message).to_string(),
                );
                if let Some(size) = error.size {
                    answer.headers_mut().extend(unsatisfied_range(size));
                }
                answer
            }
        }
    }
}

/// The header that tells how many bytes there are (RFC 9110, 14.4).
pub(crate) fn unsatisfied_range(size: u64) -> Option<(HeaderName, HeaderValue)> {
    Some((header::CONTENT_RANGE, HeaderValue::try_from(format!("bytes */{size}")).ok()?))
}

/// Gives errors from beneath this service the form that its clients read.
pub(super) async fn format_errors(request: Request, next: Next) -> Response {
    let mut answer = next.run(request).await;
    if let Some(problem) = answer.extensions_mut().remove::<Problem>() {
        answer.extensions_mut().insert(problem.in_form(form));
    }
    answer
}

/// The body of an error, as clients of this service read it.
pub fn form(problem: &Problem) -> Value {
    let name = code(problem.code());
    shown(problem.status().as_u16(), name, name, problem.detail())
}

/// S3's code for an error of a lower module.
fn code(code: Code) -> &'static str {
    match code {
        Code::Unauthorized | Code::SessionNotFound => "InvalidJWT",
        Code::Forbidden | Code::UserBanned => "AccessDenied",
        Code::BodyTooLarge => "EntityTooLarge",
        Code::Overloaded | Code::RateLimited => "SlowDown",
        Code::Internal => "InternalError",
        Code::RequestTimeout => "RequestTimeout",
        other => other.name(),
    }
}

fn shown(status: u16, code: &str, error: &str, message: &str) -> Value {
    json!({ "statusCode": status.to_string(), "error": error, "code": code, "message": message })
}
