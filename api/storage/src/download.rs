//! Objects as answers: parts of them, conditions, and what keeps a browser from running them.

use std::borrow::Cow;

use axum::body::Body;
use axum::response::Response;
use http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use jiff::Timestamp;
use jiff::fmt::rfc2822;
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};

use super::error::{StorageFailure, StorageResult};
use super::files::FileAccess;
use super::object::{OCTETS, StoredObject};
use aerodb_api_http::error::Problem;
use aerodb_api_http::percent::COMPONENT_ESCAPES;
use aerodb_api_http::response::untrusted;
use aerodb_api_http::streams::UnbufferedResponse;

/// Characters that are percent-encoded in a file name. The others are valid both in an HTTP token
/// and in an RFC 8187 parameter value.
const FILE_NAME_ESCAPES: &AsciiSet = &COMPONENT_ESCAPES.remove(b'!');

/// How an object is shown.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DownloadOptions<'a> {
    /// The object is public, so shared caches may keep it.
    pub public: bool,
    /// The URL names a version of the object.
    pub(super) versioned: bool,
    /// To be saved under this name, or with an empty one under its own.
    pub(crate) download: Option<&'a str>,
}

/// Whether a URL has `cacheNonce`, which apps change with the object.
pub(super) fn is_versioned(uri: &Uri) -> bool {
    uri.query().unwrap_or_default().split('&').any(|part| part.starts_with("cacheNonce="))
}

/// `stored` for an object that can be replaced: a browser keeps its copy, and asks before it shows
/// it. Supabase's clients say of every upload that it is good for an hour.
fn revalidated(stored: &str) -> Cow<'_, str> {
    let directives = ["immutable", "no-cache", "no-store"];
    let is_decided =
        |one: &str| directives.iter().any(|name| one.trim().eq_ignore_ascii_case(name));
    match stored.split(',').any(is_decided) {
        true => stored.into(),
        false => format!("{stored}, no-cache").into(),
    }
}

/// The answer to a `GET` or `HEAD` of `object`.
pub(crate) async fn answer(
    files: &FileAccess,
    object: &StoredObject,
    (method, headers): (&Method, &HeaderMap),
    shown: DownloadOptions<'_>,
) -> StorageResult<Response> {
    let mut answer = Response::new(Body::empty());
    describe(answer.headers_mut(), object, shown)?;
    let encoding = object.content_encoding().map(HeaderValue::from_str);
    if let Some(Ok(encoding)) = encoding {
        answer.headers_mut().insert(header::CONTENT_ENCODING, encoding);
    }
    if is_not_modified(headers, object) {
        *answer.status_mut() = StatusCode::NOT_MODIFIED;
        return Ok(protected(answer, object));
    }
    let range = match headers.get(header::RANGE).filter(|_| is_current(headers, object)) {
        Some(range) => asked(range, object.size())?,
        None => None,
    };
    let (from, to) = range.unwrap_or((0, object.size()));
    let found = answer.headers_mut();
    found.insert(header::CONTENT_LENGTH, HeaderValue::from(to - from));
    if range.is_some() {
        let text = format!("bytes {from}-{}/{}", to - 1, object.size());
        found
            .insert(header::CONTENT_RANGE, HeaderValue::try_from(text).map_err(Problem::internal)?);
        *answer.status_mut() = StatusCode::PARTIAL_CONTENT;
    }
    if method != Method::HEAD {
        *answer.body_mut() = Body::from_stream(files.open(object, from..to).await?);
    }
    Ok(protected(answer, object))
}

/// `answer`, whose bytes leave as they are and run nowhere.
pub(super) fn protected(answer: Response, object: &StoredObject) -> Response {
    let mut answer = untrusted(answer);
    // Browsers show no PDF in a sandbox. It reaches nothing either.
    if object.content_type.eq_ignore_ascii_case("application/pdf") {
        answer.headers_mut().remove(header::CONTENT_SECURITY_POLICY);
    }
    answer.extensions_mut().insert(UnbufferedResponse);
    answer
}

pub(super) fn describe(
    headers: &mut HeaderMap,
    object: &StoredObject,
    shown: DownloadOptions<'_>,
) -> StorageResult<()> {
    let value = |text: &str| HeaderValue::from_bytes(text.as_bytes()).map_err(Problem::internal);
    let content_type = value(&object.content_type).unwrap_or(HeaderValue::from_static(OCTETS));
    headers.insert(header::CONTENT_TYPE, content_type);
    headers.insert(header::ETAG, value(&quoted(&object.etag))?);
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    if let Some(time) = modified(object) {
        let time = rfc2822::DateTimePrinter::new()
            .timestamp_to_rfc9110_string(&time)
            .map_err(Problem::internal)?;
        headers.insert(header::LAST_MODIFIED, value(&time)?);
    }
    let cached = match shown.versioned {
        true => Cow::from(&*object.cache_control),
        false => revalidated(&object.cache_control),
    };
    let cached = match shown.public || cached.contains("private") {
        true => value(&cached)?,
        // Others than the client itself must not keep it.
        false => value(&format!("private, {}", cached.replace("public", "private")))?,
    };
    headers.insert(header::CACHE_CONTROL, cached);
    if let Some(name) = shown.download {
        let own = object.name.rsplit('/').next().unwrap_or_default();
        let name = if name.is_empty() { own.into() } else { file_name(name) };
        headers.insert(header::CONTENT_DISPOSITION, value(&format_attachment(&name))?);
    }
    Ok(())
}

/// The `Content-Disposition` of a download. Some clients, such as curl, read only `filename`.
fn format_attachment(name: &str) -> String {
    if name.is_empty() {
        return "attachment".to_owned();
    }
    let name = utf8_percent_encode(name, FILE_NAME_ESCAPES);
    format!("attachment; filename={name}; filename*=UTF-8''{name}")
}

/// The name for a download as a URL has it: supabase-js encodes it twice.
fn file_name(name: &str) -> Cow<'_, str> {
    let is_escape = |text: &str| {
        text.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    };
    match name.split('%').skip(1).all(is_escape) {
        true => percent_decode_str(name).decode_utf8().unwrap_or(name.into()),
        false => name.into(),
    }
}

fn quoted(etag: &str) -> String {
    format!("\"{etag}\"")
}

/// To the second, as HTTP knows it.
fn modified(object: &StoredObject) -> Option<Timestamp> {
    let time: Timestamp = object.updated_at.parse().ok()?;
    Timestamp::from_second(time.as_second()).ok()
}

fn time(value: &HeaderValue) -> Option<Timestamp> {
    rfc2822::DateTimeParser::new().parse_timestamp(value.to_str().ok()?).ok()
}

/// Whether the client has the object already.
pub(super) fn is_not_modified(headers: &HeaderMap, object: &StoredObject) -> bool {
    let tags = headers.get_all(header::IF_NONE_MATCH);
    if tags.iter().next().is_some() {
        let tags =
            tags.iter().filter_map(|tags| tags.to_str().ok()).flat_map(|tags| tags.split(','));
        let mut tags = tags.map(|tag| tag.trim().trim_start_matches("W/"));
        return tags.any(|tag| tag == "*" || tag == quoted(&object.etag));
    }
    let since = headers.get(header::IF_MODIFIED_SINCE).and_then(time);
    since.zip(modified(object)).is_some_and(|(since, modified)| modified <= since)
}

/// Whether a part may be sent: the client has the rest of the same bytes.
fn is_current(headers: &HeaderMap, object: &StoredObject) -> bool {
    match headers.get(header::IF_RANGE) {
        None => true,
        Some(tag) if tag.as_bytes().starts_with(b"\"") => {
            tag.as_bytes() == quoted(&object.etag).as_bytes()
        }
        Some(date) => time(date).is_some_and(|date| modified(object) == Some(date)),
    }
}

/// The bytes that a `Range` asks for, from the first up to, not including, the second. `None`: all
/// of them, also for several ranges and other units, as RFC 9110 allows.
fn asked(range: &HeaderValue, size: u64) -> StorageResult<Option<(u64, u64)>> {
    let text = range.to_str().ok().and_then(|text| text.trim().strip_prefix("bytes="));
    let Some((from, to)) =
        text.and_then(|text| text.split_once('-')).filter(|(_, to)| !to.contains(','))
    else {
        return Ok(None);
    };
    let (from, to) = match (from.trim(), to.trim()) {
        ("", last) => match last.parse::<u64>() {
            Ok(last) if last > 0 => (size.saturating_sub(last), size),
            Ok(_) => return Err(StorageFailure::unsatisfiable(size)),
            Err(_) => return Ok(None),
        },
        (from, to) => {
            let to = if to.is_empty() { Ok(u64::MAX) } else { to.parse::<u64>() };
            match (from.parse::<u64>(), to) {
                (Ok(from), Ok(to)) if from <= to => (from, to.saturating_add(1).min(size)),
                _ => return Ok(None),
            }
        }
    };
    if from < to { Ok(Some((from, to))) } else { Err(StorageFailure::unsatisfiable(size)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_file_name_is_decoded_from_the_url() {
        for (name, expected) in [
            ("my%C3%BC 50%25.txt", "myü 50%.txt"),
            ("ü+1.txt", "ü+1.txt"),
            ("50% off.txt", "50% off.txt"),
            ("100%", "100%"),
            ("a%ffb", "a%ffb"),
        ] {
            assert_eq!(file_name(name), expected);
        }
    }

    #[test]
    fn download_file_name_cannot_add_parameters() {
        let name = "%C3%BC%22%3B%20a_b-1.txt";
        let expected = format!("attachment; filename={name}; filename*=UTF-8''{name}");
        assert_eq!(format_attachment("ü\"; a_b-1.txt"), expected);
        assert_eq!(format_attachment(""), "attachment");
    }

    #[test]
    fn objects_that_can_be_replaced_are_asked_for_again() {
        for (stored, expected) in [
            ("max-age=3600", "max-age=3600, no-cache"),
            ("no-cache", "no-cache"),
            ("private, No-Store", "private, No-Store"),
            ("max-age=31536000, immutable", "max-age=31536000, immutable"),
        ] {
            assert_eq!(revalidated(stored), expected);
        }
        let versioned = |uri: &'static str| is_versioned(&Uri::from_static(uri));
        assert!(versioned("/a?download=&cacheNonce=2") && !versioned("/cacheNonce=2"));
    }

    #[test]
    fn range_header_is_limited_to_the_object() {
        let range = |text: &'static str| {
            asked(&HeaderValue::from_static(text), 10).map_err(|failure| failure.status())
        };
        for (text, expected) in [
            ("bytes=0-0", Ok(Some((0, 1)))),
            ("bytes=3-", Ok(Some((3, 10)))),
            ("bytes=3-99", Ok(Some((3, 10)))),
            ("bytes=-4", Ok(Some((6, 10)))),
            ("bytes=-40", Ok(Some((0, 10)))),
            ("bytes=10-", Err(416)),
            ("bytes=-0", Err(416)),
            ("bytes=5-3", Ok(None)),
            ("bytes=0-1,3-4", Ok(None)),
            ("lines=0-1", Ok(None)),
            ("bytes=x", Ok(None)),
        ] {
            assert_eq!(range(text), expected, "{text}");
        }
    }
}
