//! Errors as S3's clients read them.

use http::{HeaderMap, HeaderValue, StatusCode, header};
use s3s::{S3Error, S3ErrorCode, s3_error};

use crate::error::{StorageFailure, unsatisfied_range};
use aerodb_api_http::error::Code;

/// Converts a failure to an S3 error with the same status.
pub(super) fn refusal(failure: StorageFailure) -> S3Error {
    let status =
        StatusCode::from_u16(failure.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let code = match failure.code() {
        // An object was to be new.
        "KeyAlreadyExists" => S3ErrorCode::PreconditionFailed,
        "BucketAlreadyExists" => S3ErrorCode::BucketAlreadyOwnedByYou,
        "InvalidKey" | "InvalidMimeType" => S3ErrorCode::InvalidArgument,
        _ if status == StatusCode::SERVICE_UNAVAILABLE => S3ErrorCode::SlowDown,
        other => S3ErrorCode::from_bytes(other.as_bytes()).unwrap_or(S3ErrorCode::InternalError),
    };
    let mut error = S3Error::with_message(code, failure.message().to_owned());
    // `SlowDown` defaults to 503.
    if error.status_code().is_none() || status == StatusCode::TOO_MANY_REQUESTS {
        error.set_status_code(status);
    }
    if let Some(seconds) = failure.retry_after_seconds() {
        error.set_headers(HeaderMap::from_iter([
            (header::RETRY_AFTER, HeaderValue::from(seconds)),
            (header::CONTENT_TYPE, HeaderValue::from_static("application/xml")),
        ]));
    }
    if let StorageFailure::Problem(problem) = &failure
        && problem.code() == Code::Internal
    {
        tracing::warn!(cause = problem.cause(), "S3 request failed");
    }
    error
}

/// An object of `size` bytes has none of a range.
pub(super) fn unsatisfiable(size: u64) -> S3Error {
    let mut error = s3_error!(
        InvalidRange,
        "the requested range is outside the object, which has {size} bytes"
    );
    // These take the place of all headers that the answer has without them.
    let xml = (header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    error.set_headers(HeaderMap::from_iter(unsatisfied_range(size).into_iter().chain([xml])));
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use aerodb_api_http::error::Problem;

    #[test]
    fn s3_errors_have_the_code_and_status_that_clients_expect() {
        for (failure, code, status) in [
            (StorageFailure::no_bucket(), "NoSuchBucket", 404),
            (StorageFailure::no_object(), "NoSuchKey", 404),
            (StorageFailure::no_upload(), "NoSuchUpload", 404),
            (StorageFailure::object_exists(), "PreconditionFailed", 412),
            (StorageFailure::bucket_exists(), "BucketAlreadyOwnedByYou", 409),
            (StorageFailure::over_quota("bucket", 5), "QuotaExceeded", 413),
            (Problem::new(Code::NoLeader, "x").into(), "SlowDown", 503),
            (Problem::new(Code::RateLimited, "x").into(), "SlowDown", 429),
            (Problem::internal("x").into(), "InternalError", 500),
        ] {
            let error = refusal(failure);
            assert_eq!(
                (error.code().as_str(), error.status_code().map(|it| it.as_u16())),
                (code, Some(status))
            );
        }
    }
}
