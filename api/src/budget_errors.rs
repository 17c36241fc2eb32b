//! Errors of the memory budgets. They arise outside of the router, where no service formats them.

use axum::response::Response;
use http::{HeaderName, header};

use crate::error_formats::find_error_format;
use aerodb_api_http::error::{Problem, ProblemRenderer};
use aerodb_api_http::headers::REVISION;

/// Prepares `response` to be replaced by `problem`: it keeps only the headers that also apply to an
/// error. Returns the problem in `form`, or else in the format of the service at `path`.
pub(crate) fn replace(
    response: &mut Response,
    problem: Problem,
    form: Option<ProblemRenderer>,
    path: &str,
) -> Problem {
    let applies = |name: &HeaderName| {
        name.as_str().starts_with("access-control-") || *name == header::VARY || *name == REVISION
    };
    let kept = response.headers().iter().filter(|(name, _)| applies(name));
    *response.headers_mut() = kept.map(|(name, value)| (name.clone(), value.clone())).collect();
    match form.or_else(|| find_error_format(path)) {
        Some(form) => problem.in_form(form),
        None => problem,
    }
}
