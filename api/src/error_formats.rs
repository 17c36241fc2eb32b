//! The error format of each service, for errors that arise before a request reaches it.

use aerodb_api_http::error::ProblemRenderer;

/// The services whose clients expect an error format other than RFC 9457, by path prefix.
const ERROR_FORMATS: [(&str, ProblemRenderer); 4] = [
    ("/rest/v1/", aerodb_api_postgrest::render_error),
    ("/auth/v1/", aerodb_api_auth::render_error),
    ("/storage/v1/", aerodb_api_storage::render_error),
    ("/realtime/v1/", aerodb_api_realtime::render_error),
];

/// Returns the format of the service at `path`, or `None` for RFC 9457.
pub(crate) fn find_error_format(path: &str) -> Option<ProblemRenderer> {
    ERROR_FORMATS.iter().find(|(prefix, _)| path.starts_with(prefix)).map(|(_, format)| *format)
}
