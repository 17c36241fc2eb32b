//! Queries of URLs.

use percent_encoding::utf8_percent_encode;

use aerodb_api_http::percent::COMPONENT_ESCAPES;

/// A query of these parameters.
pub(crate) fn query_of(pairs: &[(&str, &str)]) -> String {
    let parts: Vec<String> = pairs
        .iter()
        .map(|(name, value)| format!("{name}={}", utf8_percent_encode(value, COMPONENT_ESCAPES)))
        .collect();
    parts.join("&")
}
