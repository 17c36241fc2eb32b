//! Content negotiation: `Accept` for responses and `Content-Type` for request bodies.

use http::{HeaderMap, header};

use aerodb_api_http::error::{Code, Problem};

/// The response formats of a list or change feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MediaFormat {
    /// One JSON value.
    Json,
    /// One JSON value on each line.
    NdJson,
    /// Comma-separated values.
    Csv,
    /// Server-sent events.
    EventStream,
}

impl MediaFormat {
    const fn names(self) -> &'static [&'static str] {
        match self {
            MediaFormat::Json => &["application/json"],
            MediaFormat::NdJson => {
                &["application/x-ndjson", "application/ndjson", "application/jsonl"]
            }
            MediaFormat::Csv => &["text/csv"],
            MediaFormat::EventStream => &["text/event-stream"],
        }
    }

    /// The `Content-Type` of this format.
    pub const fn content_type(self) -> &'static str {
        match self {
            MediaFormat::Json => "application/json",
            MediaFormat::NdJson => "application/x-ndjson",
            MediaFormat::Csv => "text/csv; charset=utf-8; header=present",
            MediaFormat::EventStream => "text/event-stream",
        }
    }
}

/// Chooses the best of `offered` for the `Accept` header. Defaults to the first if the client has
/// no preference or accepts none of them.
pub fn accept(headers: &HeaderMap, offered: &[MediaFormat]) -> MediaFormat {
    let first = offered.first().copied().unwrap_or(MediaFormat::Json);
    let mut ranges: Vec<(String, f32)> = Vec::new();
    for value in headers.get_all(header::ACCEPT) {
        for range in value.to_str().unwrap_or_default().split(',') {
            let mut parts = range.split(';');
            let name = parts.next().unwrap_or_default().trim().to_ascii_lowercase();
            let quality = parts
                .find_map(|part| part.trim().strip_prefix("q=")?.trim().parse().ok())
                .unwrap_or(1.0);
            ranges.push((name, quality));
        }
    }
    // The most specific matching media range determines a format's quality.
    let quality = |form: MediaFormat| {
        let exact = ranges.iter().find(|(name, _)| form.names().contains(&name.as_str()));
        let kind = form.names()[0].split('/').next().unwrap_or_default();
        let class = || ranges.iter().find(|(name, _)| name.strip_suffix("/*") == Some(kind));
        let any = || ranges.iter().find(|(name, _)| name == "*/*");
        exact.or_else(class).or_else(any).map_or(0.0, |(_, quality)| *quality)
    };
    let mut best = (first, quality(first));
    for &form in offered {
        if quality(form) > best.1 {
            best = (form, quality(form));
        }
    }
    best.0
}

/// Format of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyFormat {
    /// One JSON value.
    Json,
    /// A JSON Patch (RFC 6902).
    JsonPatch,
    /// One JSON value on each line.
    NdJson,
}

const JSON_PATCH: &str = "application/json-patch+json";

/// Determines the body format from `Content-Type`. Defaults to JSON.
pub fn body_form(headers: &HeaderMap) -> Result<BodyFormat, Problem> {
    let refused = |detail: String| Problem::new(Code::UnsupportedMediaType, detail);
    let encoded = headers
        .get_all(header::CONTENT_ENCODING)
        .iter()
        .any(|value| !value.as_bytes().eq_ignore_ascii_case(b"identity"));
    if encoded {
        return Err(refused(
            "Content-Encoding is not supported: send the request body uncompressed".into(),
        ));
    }
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(BodyFormat::Json) };
    let text = value.to_str().unwrap_or("?").to_ascii_lowercase();
    let mut parts = text.split(';').map(str::trim);
    let name = parts.next().unwrap_or_default();
    for charset in parts.filter_map(|part| part.strip_prefix("charset=")) {
        if !matches!(charset.trim_matches('"'), "utf-8" | "utf8" | "us-ascii") {
            return Err(refused(format!("unsupported charset {charset}: expected UTF-8")));
        }
    }
    if name == JSON_PATCH {
        Ok(BodyFormat::JsonPatch)
    } else if name == "application/json"
        || (name.starts_with("application/") && name.ends_with("+json"))
    {
        Ok(BodyFormat::Json)
    } else if MediaFormat::NdJson.names().contains(&name) {
        Ok(BodyFormat::NdJson)
    } else {
        Err(refused(format!(
            "unsupported media type {name}: send `Content-Type: application/json`"
        )))
    }
}

/// Rejects a request whose body is not declared as JSON. A missing `Content-Type` means JSON.
pub fn require_json(headers: &HeaderMap) -> Result<(), Problem> {
    if body_form(headers)? == BodyFormat::Json {
        return Ok(());
    }
    Err(Problem::new(Code::UnsupportedMediaType, "Content-Type must be application/json"))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const LIST: [MediaFormat; 3] = [MediaFormat::Json, MediaFormat::NdJson, MediaFormat::Csv];

    fn with(name: http::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())])
    }

    #[test]
    fn accept_header_selects_the_format_with_json_as_default() {
        let check = |value: &str| accept(&with(header::ACCEPT, value), &LIST);
        assert_eq!(accept(&HeaderMap::new(), &LIST), MediaFormat::Json);
        assert_eq!(check("*/*"), MediaFormat::Json);
        assert_eq!(check("text/html,application/xhtml+xml,*/*;q=0.8"), MediaFormat::Json);
        assert_eq!(check("text/csv"), MediaFormat::Csv);
        assert_eq!(check("text/*"), MediaFormat::Csv);
        assert_eq!(check("Application/X-NDJSON"), MediaFormat::NdJson);
        assert_eq!(check("application/jsonl; q=0.9, application/json; q=0.1"), MediaFormat::NdJson);
        assert_eq!(check("text/csv;q=0.5, application/json"), MediaFormat::Json);
        assert_eq!(check("text/csv, */*;q=0.1"), MediaFormat::Csv);
        assert_eq!(check("image/png"), MediaFormat::Json);
        assert_eq!(
            accept(
                &with(header::ACCEPT, "text/event-stream"),
                &[MediaFormat::NdJson, MediaFormat::EventStream]
            ),
            MediaFormat::EventStream
        );
        assert_eq!(
            accept(
                &with(header::ACCEPT, "application/json"),
                &[MediaFormat::NdJson, MediaFormat::EventStream]
            ),
            MediaFormat::NdJson
        );
    }

    #[test]
    fn content_type_header_selects_the_body_format() {
        let check = |value: &str| {
            body_form(&with(header::CONTENT_TYPE, value)).map_err(|problem| problem.code())
        };
        assert_eq!(body_form(&HeaderMap::new()).ok(), Some(BodyFormat::Json));
        assert_eq!(check("application/json; charset=UTF-8"), Ok(BodyFormat::Json));
        assert_eq!(check("application/merge-patch+json"), Ok(BodyFormat::Json));
        assert_eq!(check("application/json-patch+json"), Ok(BodyFormat::JsonPatch));
        assert_eq!(check("application/x-ndjson"), Ok(BodyFormat::NdJson));
        for bad in [
            "text/plain",
            "application/x-www-form-urlencoded",
            "application/json; charset=latin1",
            "+json",
            "",
        ] {
            assert_eq!(check(bad), Err(Code::UnsupportedMediaType), "{bad}");
        }
        assert!(body_form(&with(header::CONTENT_ENCODING, "gzip")).is_err());
        assert!(body_form(&with(header::CONTENT_ENCODING, "identity")).is_ok());
    }
}
