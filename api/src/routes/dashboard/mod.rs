//! The dashboard: a web application under `/_/` whose files are part of the program.
//!
//! It is served without a key, also by a node that is starting or has no leader: it shows what is
//! wrong then. Everything that it reads comes from the public API, with the user's key.

pub(crate) mod branding;
pub(crate) mod offline_module;
pub(crate) mod saved_queries;
pub(crate) mod sign_in;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Read;

use axum::Router;
use axum::extract::{FromRef, State};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use flate2::read::GzDecoder;
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use rust_embed::{Embed, EmbeddedFile};

use crate::member_origins::MemberOrigins;
use aerodb_api_core::state::NodeInfo;
use aerodb_api_http::error::{Code, Problem};

/// Files built by `deploy/build-steps/dashboard`, compressed; empty without it.
#[derive(Embed)]
#[folder = "dashboard/dist"]
struct DashboardAssets;

/// The page that shows all others.
const INDEX: &str = "index.html";

/// Files whose names change with their content.
const ASSETS: &str = "assets/";

/// Scripts and styles come from this node only, data also from the `members`, and no other page may
/// frame this one. Styles may stand in the page: the components set widths and heights there.
fn content_security_policy(members: &str) -> Result<HeaderValue, Problem> {
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; \
         img-src 'self' data:; media-src 'self'; font-src 'self'; connect-src 'self'{members}; \
         frame-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    );
    HeaderValue::try_from(policy).map_err(Problem::internal)
}

/// The routes of the dashboard.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S>
where
    NodeInfo: FromRef<S>,
{
    Router::new()
        // Relative: the dashboard may be below a path of a proxy.
        .route("/_", get(|| async { Redirect::permanent("_/") }))
        .route("/_/", get(show))
        .route("/_/{*path}", get(show))
}

async fn show(
    State(front): State<NodeInfo>,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let path = uri.path().strip_prefix("/_/").filter(|path| !path.is_empty()).unwrap_or(INDEX);
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok());
    let host = host.or(uri.authority().map(|host| host.as_str())).unwrap_or_default();
    let members = MemberOrigins::of(&front).connect_sources(host);
    answer(path, &headers, &members)
}

/// The file at `path`. Every other path is a page, which the application shows. It may connect to
/// `members`, too.
fn answer(path: &str, headers: &HeaderMap, members: &str) -> Result<Response, Problem> {
    let found = |path: &str| DashboardAssets::get(&format!("{path}.gz"));
    match found(path).filter(|_| path != INDEX) {
        Some(file) => send(path, &file, None, headers, members),
        None if path.starts_with(ASSETS) => {
            Err(Problem::new(Code::RouteNotFound, "dashboard file not found; reload the page"))
        }
        None => match found(INDEX) {
            Some(file) => send(INDEX, &file, Some(path.matches('/').count()), headers, members),
            None => Err(Problem::new(
                Code::RouteNotFound,
                "this binary was built without the dashboard; run deploy/build-steps/dashboard \
                 and rebuild",
            )),
        },
    }
}

/// Names the files of the page from where it is shown, `depth` folders below `/_/`: a proxy may
/// have the dashboard below a path that this node does not know.
fn with_relative_names(page: &str, depth: usize) -> String {
    let up = if depth == 0 { "./".to_owned() } else { "../".repeat(depth) };
    page.replace("=\"/_/", "=\"./").replace("=\"./", &format!("=\"{up}"))
}

/// A file, or the page at this depth.
fn send(
    path: &str,
    file: &EmbeddedFile,
    depth: Option<usize>,
    headers: &HeaderMap,
    members: &str,
) -> Result<Response, Problem> {
    let mut tag = hex::encode(&file.metadata.sha256_hash()[..16]);
    // A browser keeps the page together with its policy.
    let mut named = DefaultHasher::new();
    members.hash(&mut named);
    tag.extend(depth.map(|depth| format!("-{depth}-{:x}", named.finish())));
    let tag = HeaderValue::try_from(format!("\"{tag}\"")).map_err(Problem::internal)?;
    let known = headers.get_all(header::IF_NONE_MATCH).iter().any(|theirs| *theirs == tag);
    // Browsers ask for Brotli over HTTPS and on their own machine.
    let brotli = DashboardAssets::get(&format!("{path}.br")).filter(|_| accepts(headers, "br"));
    let compressed = match &brotli {
        Some(file) => Some(("br", file)),
        None => accepts(headers, "gzip").then_some(("gzip", file)),
    };
    let mut answer = if known {
        StatusCode::NOT_MODIFIED.into_response()
    } else if let Some((coding, file)) = compressed.filter(|_| depth.is_none()) {
        let mut answer = file.data.to_vec().into_response();
        answer.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static(coding));
        answer
    } else {
        let mut plain = Vec::new();
        GzDecoder::new(&*file.data).read_to_end(&mut plain).map_err(Problem::internal)?;
        if let Some(depth) = depth {
            plain = with_relative_names(&String::from_utf8_lossy(&plain), depth).into_bytes();
        }
        plain.into_response()
    };
    let cached =
        if path.starts_with(ASSETS) { "public, max-age=31536000, immutable" } else { "no-cache" };
    for (name, value) in [
        (header::CONTENT_TYPE, content_type(path)?),
        (header::ETAG, tag),
        (header::CACHE_CONTROL, HeaderValue::from_static(cached)),
        (header::CONTENT_SECURITY_POLICY, content_security_policy(members)?),
        (header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    ] {
        answer.headers_mut().insert(name, value);
    }
    Ok(answer)
}

fn accepts(headers: &HeaderMap, wanted: &str) -> bool {
    let lines =
        headers.get_all(header::ACCEPT_ENCODING).iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).any(|coding| {
        let (name, quality) = coding.split_once(';').unwrap_or((coding, ""));
        let refused =
            quality.trim().strip_prefix("q=").is_some_and(|quality| quality.parse() == Ok(0.0_f32));
        name.trim().eq_ignore_ascii_case(wanted) && !refused
    })
}

fn content_type(path: &str) -> Result<HeaderValue, Problem> {
    let media_type = mime_guess::from_path(path).first_or_octet_stream();
    let charset = if media_type.type_() == "text" { "; charset=utf-8" } else { "" };
    HeaderValue::try_from(format!("{media_type}{charset}")).map_err(Problem::internal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dashboard_files_have_the_types_that_browsers_require() {
        for (path, expected) in [
            ("index.html", "text/html; charset=utf-8"),
            ("assets/a.b.js", "text/javascript; charset=utf-8"),
            ("assets/a.css", "text/css; charset=utf-8"),
            ("icon.svg", "image/svg+xml"),
            ("a.json", "application/json"),
            ("assets/a.woff2", "font/woff2"),
            ("a", "application/octet-stream"),
        ] {
            assert_eq!(content_type(path).ok(), Some(HeaderValue::from_static(expected)));
        }
    }

    /// A binary built without the dashboard has no files to serve, and says how to build them.
    #[test]
    fn dashboard_pages_serve_the_application_and_only_assets_are_404() {
        let headers = HeaderMap::new();
        for path in ["index.html", "documents/cities", "collections/a.b"] {
            match answer(path, &headers, " http://b:1") {
                Ok(page) => {
                    let header = |name| {
                        page.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or("")
                    };
                    assert_eq!(
                        (page.status(), header(header::CACHE_CONTROL)),
                        (StatusCode::OK, "no-cache")
                    );
                    let policy = header(header::CONTENT_SECURITY_POLICY);
                    for source in ["script-src 'self';", "connect-src 'self' http://b:1;"] {
                        assert!(policy.contains(source), "{page:?}");
                    }
                    let tag = page.headers()[header::ETAG].clone();
                    let known = HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]);
                    for (members, status) in
                        [(" http://b:1", StatusCode::NOT_MODIFIED), ("", StatusCode::OK)]
                    {
                        let again = answer(path, &known, members);
                        assert_eq!(again.map(|answer| answer.status()).ok(), Some(status));
                    }
                }
                Err(problem) => {
                    assert!(
                        DashboardAssets::iter().all(|file| !file.ends_with(".gz")),
                        "{problem:?}"
                    )
                }
            }
        }
        assert!(answer("assets/former.js", &headers, "").is_err());
    }

    #[test]
    fn dashboard_pages_name_their_files_from_where_they_are() {
        let page =
            r#"<link href="/_/icon.svg" /><script src="./assets/a.js"></script><a href="/b">"#;
        for (depth, up) in [(0, "./"), (1, "../"), (2, "../../")] {
            let expected = format!(
                r#"<link href="{up}icon.svg" /><script src="{up}assets/a.js"></script><a href="/b">"#
            );
            assert_eq!(with_relative_names(page, depth), expected);
        }
    }

    #[test]
    fn dashboard_files_are_compressed_if_the_client_accepts_gzip() {
        for (accept, expected) in [
            ("gzip", true),
            ("br, GZIP;q=0.5", true),
            ("deflate, gzip; q=0", false),
            ("*", false),
            ("", false),
        ] {
            let headers =
                HeaderMap::from_iter([(header::ACCEPT_ENCODING, HeaderValue::from_static(accept))]);
            assert_eq!(accepts(&headers, "gzip"), expected, "{accept}");
        }
    }
}
