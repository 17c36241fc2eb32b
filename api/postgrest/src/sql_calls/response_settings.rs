//! The status and headers that a function sets with `response.status` and `response.headers`.

use std::collections::BTreeMap;

use axum::response::Response;
use http::StatusCode;

use crate::error::{RestError, RestFailure};
use crate::sql_errors::{check_status, parse_header};

/// The headers that one function can set.
const HEADERS_MAX: usize = 64;

fn report_invalid_headers() -> RestError {
    let message = format!(
        "response.headers must be a JSON array of up to {HEADERS_MAX} objects, each with one valid \
         header that is not reserved"
    );
    RestError::new(500, "PGRST111", message)
}

/// Changes a successful response as the function has asked.
pub(super) fn apply_response_settings(
    mut response: Response,
    settings: &BTreeMap<String, String>,
) -> Result<Response, RestFailure> {
    if let Some(status) = settings.get("response.status") {
        let status = status.parse().ok().and_then(check_status);
        let message = "response.status must be a status code from 200 to 599";
        *response.status_mut() = status
            .and_then(|code| StatusCode::from_u16(code).ok())
            .ok_or_else(|| RestError::new(500, "PGRST112", message))?;
    }
    let Some(headers) = settings.get("response.headers") else { return Ok(response) };
    let headers = serde_json::from_str::<Vec<BTreeMap<String, String>>>(headers).ok();
    let headers =
        headers.filter(|all| all.len() <= HEADERS_MAX && all.iter().all(|it| it.len() == 1));
    for (name, value) in headers.ok_or_else(report_invalid_headers)?.into_iter().flatten() {
        let (name, value) = parse_header(&name, &value).ok_or_else(report_invalid_headers)?;
        response.headers_mut().append(name, value);
    }
    Ok(response)
}
