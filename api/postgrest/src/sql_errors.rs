//! SQL errors as PostgREST reports them: the status follows from the SQLSTATE, unless `RAISE`
//! chooses one with the SQLSTATE `PTxyz` or `PGRST`.

use std::collections::BTreeMap;

use aerodb_proto::refusal_reason::Kind as ReasonKind;
use aerodb_proto::{SQLSTATE_UNAVAILABLE, SqlFailure};
use http::{HeaderMap, HeaderName, HeaderValue};
use serde::Deserialize;
use serde_json::{Value, json};

use aerodb_api_http::error::{Code, Problem};

/// The SQLSTATE with which `RAISE` describes the whole response.
const CUSTOM_RESPONSE: &str = "PGRST";
/// Prefixes of the headers that describe the connection, the body or the cluster. SQL cannot set
/// them.
const RESERVED_HEADERS: [&str; 8] = [
    "access-control-",
    "aerodb-",
    "connection",
    "content-",
    "keep-alive",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

/// The `MESSAGE` of `RAISE SQLSTATE 'PGRST'`.
#[derive(Deserialize)]
struct CustomBody {
    code: String,
    message: String,
    details: Option<String>,
    hint: Option<String>,
}

/// Its `DETAIL`.
#[derive(Deserialize)]
struct CustomHead {
    status: u16,
    #[serde(default)]
    headers: BTreeMap<String, String>,
}

/// `None` if `failure` is another error, or does not describe a valid response.
fn parse_custom_response(failure: &SqlFailure) -> Option<(CustomBody, u16, HeaderMap)> {
    if failure.sqlstate != CUSTOM_RESPONSE {
        return None;
    }
    let body = serde_json::from_str(&failure.message).ok()?;
    let head: CustomHead = serde_json::from_str(&failure.detail).ok()?;
    let headers = head.headers.iter().map(|(name, value)| parse_header(name, value));
    Some((body, check_status(head.status)?, headers.collect::<Option<_>>()?))
}

/// `None` if the header is invalid or reserved.
pub(super) fn parse_header(name: &str, value: &str) -> Option<(HeaderName, HeaderValue)> {
    let name = HeaderName::try_from(name).ok()?;
    let is_reserved = RESERVED_HEADERS.iter().any(|prefix| name.as_str().starts_with(prefix));
    (!is_reserved).then_some((name, HeaderValue::from_bytes(value.as_bytes()).ok()?))
}

/// An informational status cannot end a request.
pub(super) fn check_status(status: u16) -> Option<u16> {
    (200..600).contains(&status).then_some(status)
}

/// Gives a SQL error the status that PostgREST responds with. Other problems are unchanged.
pub(super) fn with_rest_status(problem: Problem, is_anonymous: bool) -> Problem {
    let failure = problem.sql().filter(|_| problem.code() == Code::SqlError);
    match failure.map(|failure| choose_status(failure, is_anonymous)) {
        Some(status) => problem.with_status(status),
        None if is_anonymous && is_field_denied(&problem) => problem.with_status(401),
        None => problem,
    }
}

/// Whether a field policy refused the request, which PostgreSQL reports as a missing privilege.
pub(super) fn is_field_denied(problem: &Problem) -> bool {
    matches!(problem.reason(), Some(ReasonKind::DeniedField(_)))
}

fn choose_status(failure: &SqlFailure, is_anonymous: bool) -> u16 {
    let sqlstate = failure.sqlstate.as_str();
    match sqlstate {
        "PGRST116" => return 406,
        CUSTOM_RESPONSE => return parse_custom_response(failure).map_or(500, |custom| custom.1),
        "42501" if is_anonymous => return 401,
        SQLSTATE_UNAVAILABLE => return 503,
        _ => {}
    }
    match sqlstate.split_at_checked(2).unwrap_or_default() {
        ("PT", status) => status.parse().ok().and_then(check_status).unwrap_or(500),
        ("P0", "001") => 400,
        ("0L" | "0P" | "28", _) | ("42", "501") => 403,
        ("42", "883" | "P01") => 404,
        ("25", "006") => 405,
        ("23", "503" | "505") => 409,
        // PostgREST responds to `53200` with 503. Here it is a fixed limit, so a retry is futile.
        ("53", "200" | "400") | ("21", "000") | ("42", "P17") => 500,
        ("08" | "53", _) | ("57", "P01") => 503,
        ("09" | "25" | "2D" | "38" | "39" | "3B" | "40" | "54" | "55" | "57" | "58", _)
        | ("F0" | "HV" | "P0" | "XX", _) => 500,
        _ => 400,
    }
}

/// The response headers that the error asks for.
pub(super) fn list_custom_headers(problem: &Problem) -> HeaderMap {
    problem.sql().and_then(parse_custom_response).map(|custom| custom.2).unwrap_or_default()
}

/// The response body.
pub(super) fn render_failure(failure: &SqlFailure) -> Value {
    let optional = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
    let body = match parse_custom_response(failure) {
        Some((body, ..)) => body,
        None if failure.sqlstate == CUSTOM_RESPONSE => CustomBody {
            code: "PGRST121".to_owned(),
            message: "Could not parse JSON in the \"RAISE SQLSTATE 'PGRST'\" error".to_owned(),
            details: None,
            hint: Some(format!(
                "MESSAGE must be a JSON object with `code` and `message`. DETAIL must be one with \
                 a `status` from 200 to 599, and `headers` that start with none of: {}",
                RESERVED_HEADERS.join(", ")
            )),
        },
        None => CustomBody {
            code: failure.sqlstate.clone(),
            message: failure.message.clone(),
            details: optional(&failure.detail),
            hint: optional(&failure.hint),
        },
    };
    let CustomBody { code, message, details, hint } = body;
    json!({ "code": code, "message": message, "details": details, "hint": hint })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fail(sqlstate: &str, message: &str, detail: &str) -> SqlFailure {
        let (sqlstate, message, detail) = (sqlstate.into(), message.into(), detail.into());
        SqlFailure { sqlstate, message, detail, ..Default::default() }
    }

    #[test]
    fn sqlstates_have_the_statuses_of_postgrest() {
        for (status, sqlstates) in [
            (400, &["P0001", "23514", "22P02", "42703", "0A000", ""][..]),
            (402, &["PT402"]),
            (403, &["42501", "28000"]),
            (404, &["42883", "42P01"]),
            (405, &["25006"]),
            (406, &["PGRST116"]),
            (409, &["23505", "23503"]),
            (500, &["P0002", "54000", "53200", "XX000", "21000", "PT101", "PTABC"]),
            (503, &["08006", "53300"]),
        ] {
            for sqlstate in sqlstates {
                assert_eq!(choose_status(&fail(sqlstate, "", ""), false), status, "{sqlstate}");
            }
        }
        assert_eq!(choose_status(&fail("42501", "", ""), true), 401);
    }

    #[test]
    fn raise_can_describe_the_response_except_for_reserved_headers() {
        let message = r#"{"code":"123","message":"Pay"}"#;
        let valid = fail("PGRST", message, r#"{"status":402,"headers":{"X-Plan":"free"}}"#);
        assert_eq!(
            (choose_status(&valid, false), &render_failure(&valid)["code"]),
            (402, &json!("123"))
        );
        assert_eq!(list_custom_headers(&valid.into())["x-plan"], "free");
        let framing = fail("PGRST", message, r#"{"status":402,"headers":{"Content-Length":"1"}}"#);
        assert_eq!(choose_status(&framing, false), 500);
        assert_eq!(render_failure(&framing)["code"], "PGRST121");
    }
}
