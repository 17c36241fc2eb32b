//! TUS requests and the form of their answers.

use axum::body::{Body, BodyDataStream};
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use http::header::InvalidHeaderValue;
use http::request::Parts;
use http::{HeaderValue, Method, StatusCode, header};

use crate::error::StorageFailure;
use crate::files::FileAccess;
use crate::object::StoredObject;
use crate::rate_limits;
use crate::sign::{SignedUrlToken, UrlPurpose};
use crate::upload::Upload;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

pub(super) const VERSION: &str = "1.0.0";
/// Where uploads are that a signed URL is for.
const SIGNED: &str = "/storage/v1/upload/resumable/sign";
const CONTENT_TYPE: &str = "application/offset+octet-stream";

/// A request with its caller.
pub(super) struct TusRequest {
    state: ApiState,
    caller: Caller,
    /// The token of a signed upload, where the path is for those.
    token: Option<String>,
    parts: Parts,
}

impl TusRequest {
    /// The request and its body.
    pub(super) fn of(
        state: &ApiState,
        caller: Caller,
        request: Request,
    ) -> Result<(Self, BodyDataStream), TusRefusal> {
        let (parts, body) = request.into_parts();
        let version = parts.headers.get("tus-resumable");
        if version.is_some_and(|version| version != VERSION) {
            return Err(TusRefusal::new(
                412,
                format!("unsupported protocol version: this server supports TUS {VERSION}"),
            ));
        }
        let mut asked = Self { state: state.clone(), caller, token: None, parts };
        if asked.path().starts_with(SIGNED) {
            let token = asked
                .text("x-signature")?
                .ok_or_else(|| TusRefusal::new(400, "x-signature is missing"))?;
            asked.token = Some(token.to_owned());
        }
        Ok((asked, body.into_data_stream()))
    }

    /// The files as this request may change them, and whether it may replace an object.
    pub(super) async fn files(
        &self,
        bucket: &str,
        name: &str,
    ) -> Result<(FileAccess, bool), TusRefusal> {
        let Some(token) = &self.token else {
            return Ok((
                FileAccess::new(&self.state, &self.caller),
                self.text("x-upsert")? == Some("true"),
            ));
        };
        let signed =
            SignedUrlToken::open(&self.state, token, UrlPurpose::Upload, (bucket, name)).await?;
        Ok((FileAccess::trusted(&self.state, signed.owner), signed.upsert))
    }

    /// Counts a new upload against the rate limits of its bucket. Its parts are not counted.
    pub(super) fn count_upload(&self, bucket: &str, upsert: bool) -> Result<(), StorageFailure> {
        Ok(self.caller.meter().count_bucket(bucket, rate_limits::upload(upsert))?)
    }

    /// The upload `id`, if this request may go on with it.
    pub(super) async fn upload(&self, id: &str) -> Result<Upload, TusRefusal> {
        if self.token.is_none() {
            return Ok(FileAccess::new(&self.state, &self.caller).resume(id).await?);
        }
        let upload = FileAccess::trusted(&self.state, None).resume(id).await?;
        self.files(upload.bucket(), upload.name()).await?;
        Ok(upload)
    }

    /// Whether this request may know what `object` is.
    pub(super) async fn knows(&self, object: &StoredObject) -> bool {
        let (bucket, name) = (&object.bucket_id, &object.name);
        match self.token {
            Some(_) => self.files(bucket, name).await.is_ok(),
            None => FileAccess::new(&self.state, &self.caller).find(bucket, name).await.is_ok(),
        }
    }

    pub(super) fn path(&self) -> &str {
        self.parts.uri.path()
    }

    /// The method, which `X-HTTP-Method-Override` may name.
    pub(super) fn method(&self) -> Result<Method, TusRefusal> {
        match self.text("x-http-method-override")? {
            Some(name) if self.parts.method == Method::POST => Method::from_bytes(name.as_bytes())
                .map_err(|_| {
                    TusRefusal::new(400, "X-HTTP-Method-Override is not a valid HTTP method")
                }),
            _ => Ok(self.parts.method.clone()),
        }
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, TusRefusal> {
        let value = self.parts.headers.get(name).map(HeaderValue::to_str).transpose();
        value.map_err(|_| TusRefusal::new(400, format!("{name}: expected ASCII characters")))
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<u64>, TusRefusal> {
        let Some(text) = self.text(name)? else { return Ok(None) };
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        let number = text.parse().ok().filter(|_| is_number);
        number
            .map(Some)
            .ok_or_else(|| TusRefusal::new(400, format!("{name}: expected a non-negative integer")))
    }

    /// Whether the body is a part of a file.
    pub(super) fn has_content(&self) -> bool {
        self.parts.headers.get(header::CONTENT_TYPE).is_some_and(|value| value == CONTENT_TYPE)
    }
}

/// An answer without a body, as all that succeed are.
pub(super) fn answer(status: StatusCode) -> Response {
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = status;
    answer.headers_mut().insert("tus-resumable", HeaderValue::from_static(VERSION));
    answer
}

/// Why a request is refused. The status is the real one: clients decide by it.
#[derive(Debug)]
pub(super) struct TusRefusal {
    status: StatusCode,
    message: String,
    /// The cause, where something beneath refuses.
    problem: Option<Problem>,
}

impl TusRefusal {
    pub(super) fn new(status: u16, message: impl Into<String>) -> Self {
        let status = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST);
        Self { status, message: message.into(), problem: None }
    }

    pub(super) fn metadata(message: String) -> Self {
        Self::new(400, format!("Upload-Metadata: {message}"))
    }
}

impl From<StorageFailure> for TusRefusal {
    fn from(failure: StorageFailure) -> Self {
        let refused = Self::new(failure.status(), failure.message());
        match failure {
            StorageFailure::Problem(problem) => Self { problem: Some(problem), ..refused },
            StorageFailure::Refused(_) => refused,
        }
    }
}

impl From<InvalidHeaderValue> for TusRefusal {
    fn from(error: InvalidHeaderValue) -> Self {
        StorageFailure::from(Problem::internal(error)).into()
    }
}

impl IntoResponse for TusRefusal {
    fn into_response(self) -> Response {
        let mut answer = answer(self.status);
        if let Some(seconds) = self.problem.as_ref().and_then(Problem::retry_after_seconds) {
            answer.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if let Some(problem) = self.problem.filter(|problem| problem.code() == Code::Internal) {
            tracing::warn!(cause = problem.cause(), "a resumable upload failed");
        }
        if self.status == StatusCode::PRECONDITION_FAILED {
            answer.headers_mut().insert("tus-version", HeaderValue::from_static(VERSION));
        }
        answer
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
        *answer.body_mut() = self.message.into();
        answer
    }
}
