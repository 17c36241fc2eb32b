//! Headers as the engine has them: lines of `name:value`, with one character for each byte.

use http::header::{self, HeaderMap, HeaderName, HeaderValue};

/// Headers that describe one connection. The node sets them itself.
const CONNECTION_HEADERS: [&str; 9] = [
    "connection",
    "expect",
    "host",
    "http2-settings",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "transfer-encoding",
    "upgrade",
];

pub(super) fn encode_headers(headers: &HeaderMap) -> String {
    let mut text = String::new();
    for (name, value) in headers.iter().filter(|(name, _)| *name != header::PROXY_AUTHORIZATION) {
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(name.as_str());
        text.push(':');
        text.extend(value.as_bytes().iter().copied().map(char::from));
    }
    text
}

/// Reads the headers of a message that a function sends.
pub(super) fn decode_headers(text: &str) -> Result<HeaderMap, String> {
    let mut headers = HeaderMap::new();
    for (name, value) in text.split('\n').filter_map(|line| line.split_once(':')) {
        if CONNECTION_HEADERS.contains(&name) {
            continue;
        }
        let invalid = || format!("the header {name:?} has an invalid name or value");
        let bytes: Option<Vec<u8>> = value.chars().map(|it| u8::try_from(it).ok()).collect();
        let value = bytes.and_then(|it| HeaderValue::try_from(it).ok()).ok_or_else(invalid)?;
        let name = HeaderName::try_from(name).map_err(|_| invalid())?;
        headers.try_append(name, value).map_err(|_| "the message has too many headers")?;
    }
    Ok(headers)
}

/// Adds the headers that `fetch` sends unless the function sets them.
pub(super) fn add_default_headers(headers: &mut HeaderMap) {
    // A range of a compressed body could not be decoded.
    let encodings = if headers.contains_key(header::RANGE) { "identity" } else { "gzip, br" };
    for (name, value) in [
        (header::ACCEPT, "*/*"),
        (header::ACCEPT_ENCODING, encodings),
        (header::ACCEPT_LANGUAGE, "*"),
        (header::USER_AGENT, "AeroDB"),
    ] {
        if let Ok(entry) = headers.try_entry(name) {
            let _ = entry.or_try_insert(HeaderValue::from_static(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_keep_their_bytes_and_lose_those_of_the_connection() {
        let headers = decode_headers("a:caf\u{e9}\nconnection:close\nb:1:2\nb:").unwrap();
        assert_eq!(headers["a"].as_bytes(), b"caf\xe9");
        assert_eq!(encode_headers(&headers), "a:caf\u{e9}\nb:1:2\nb:");
        for invalid in ["a:\u{100}", "a:\rb", "a b:c"] {
            assert!(decode_headers(invalid).is_err(), "{invalid:?}");
        }
    }
}
