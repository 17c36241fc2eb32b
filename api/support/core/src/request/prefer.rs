//! `Prefer: return=minimal` (RFC 7240): omits the written documents from the response.

use axum::body::Body;
use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};

const HEADER: &str = "prefer";
/// The response header that reports which preference was applied.
pub const APPLIED: HeaderName = HeaderName::from_static("preference-applied");
const MINIMAL: &str = "return=minimal";

/// Whether the client prefers a minimal response. As the RFC requires, the first of conflicting
/// preferences wins and unknown ones are ignored.
pub fn wants_minimal_response(headers: &HeaderMap) -> bool {
    let values = headers.get_all(HEADER).into_iter().filter_map(|value| value.to_str().ok());
    // Parameters follow a semicolon, and `return` has none. Quoted commas are treated as
    // separators, which is safe because no supported preference contains one.
    let mut names = values
        .flat_map(|value| value.split(','))
        .filter_map(|preference| preference.split(';').next());
    let wanted = names.find_map(|preference| {
        let (name, value) = preference.split_once('=')?;
        name.trim().eq_ignore_ascii_case("return").then(|| value.trim().trim_matches('"'))
    });
    wanted.is_some_and(|value| value.eq_ignore_ascii_case("minimal"))
}

/// Builds an empty response for a write that would otherwise return `status` with a body.
pub fn no_content(status: StatusCode) -> Response {
    let mut answer = Response::new(Body::empty());
    *answer.status_mut() = if status == StatusCode::OK { StatusCode::NO_CONTENT } else { status };
    answer.headers_mut().insert(APPLIED, HeaderValue::from_static(MINIMAL));
    answer
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefer_header_knows_return_minimal() {
        let check = |lines: &[&str]| {
            let line = |text: &&str| {
                (HeaderName::from_static(HEADER), HeaderValue::from_str(text).unwrap())
            };
            wants_minimal_response(&HeaderMap::from_iter(lines.iter().map(line)))
        };
        for yes in [
            "return=minimal",
            "Return = \"Minimal\"",
            "respond-async, return=minimal; x=1",
            "return=minimal, return=representation",
        ] {
            assert!(check(&[yes]), "{yes}");
        }
        assert!(check(&["wait=10", "return=minimal"]));
        for no in [
            "",
            "return",
            "return=representation",
            "return=representation, return=minimal",
            "return=minimalist",
            "minimal",
        ] {
            assert!(!check(&[no]), "{no}");
        }
        assert!(!check(&[]));
    }
}
