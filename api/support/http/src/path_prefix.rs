//! The path below which clients reach the node, such as `/db` behind a proxy that serves other
//! paths, too. Some proxies leave it in the URL of a request, others take it out.

use std::sync::Arc;

use http::uri::{PathAndQuery, Uri};
use http::{HeaderMap, HeaderValue, Request, header};

/// Names the path that a proxy has taken out.
const TAKEN_OUT: &str = "x-forwarded-prefix";

/// The prefix that the client's URL has, among the extensions of a request. Only the node's setting
/// gets there: a header could make a signature hold for another path.
#[derive(Clone, Debug)]
pub struct ClientPathPrefix(pub Arc<str>);

/// Takes `prefix` out of the URL of a request that has it.
pub fn remove<B>(request: &mut Request<B>, prefix: &str) {
    if prefix.is_empty() {
        return;
    }
    let is_below = match without(request.uri(), prefix) {
        Some(uri) => {
            *request.uri_mut() = uri;
            true
        }
        None => taken_out(request.headers()) == Some(prefix),
    };
    if is_below {
        request.extensions_mut().insert(ClientPathPrefix(prefix.into()));
    }
}

/// `uri` behind `prefix`, if it begins with it.
fn without(uri: &Uri, prefix: &str) -> Option<Uri> {
    let rest = uri.path().strip_prefix(prefix)?;
    let path = match rest {
        "" => "/",
        rest if rest.starts_with('/') => rest,
        _ => return None,
    };
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    with_target(uri, &format!("{path}{query}"))
}

/// `uri` as the client has it, which begins with `prefix`.
pub fn restored(uri: &Uri, prefix: &ClientPathPrefix) -> Option<Uri> {
    with_target(uri, &format!("{}{}", prefix.0, uri.path_and_query()?))
}

fn with_target(uri: &Uri, target: &str) -> Option<Uri> {
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target.parse::<PathAndQuery>().ok()?);
    Uri::from_parts(parts).ok()
}

fn taken_out(headers: &HeaderMap) -> Option<&str> {
    Some(headers.get(TAKEN_OUT)?.to_str().ok()?.trim_end_matches('/'))
}

/// What the URLs of a client have before the paths of this API: `setting`, or what a proxy says.
pub fn of_client(setting: &str, headers: &HeaderMap) -> Option<String> {
    if !setting.is_empty() {
        return Some(setting.to_owned());
    }
    taken_out(headers).filter(|said| is_path_prefix(said)).map(str::to_owned)
}

/// Whether `text` is a path such as `/db` or `/a/b`, without a slash at its end.
pub fn is_path_prefix(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    text.strip_prefix('/').is_some_and(|steps| {
        steps.split('/').all(|step| !step.is_empty() && step.bytes().all(is_plain))
    })
}

/// Lets a path in `Location` begin as the client's URLs do.
pub fn add_to_location(headers: &mut HeaderMap, prefix: &str) {
    let location = headers.get(header::LOCATION).and_then(|location| location.to_str().ok());
    let path = location.filter(|to| to.starts_with('/') && !to.starts_with("//"));
    if let Some(Ok(location)) = path.map(|path| HeaderValue::try_from([prefix, path].concat())) {
        headers.insert(header::LOCATION, location);
    }
}

#[cfg(test)]
mod tests {
    use http::HeaderName;

    use super::*;

    #[test]
    fn path_prefix_is_taken_out_of_urls_that_have_it() {
        for (url, expected, is_below) in [
            ("/db/rest/v1/a?x=1", "/rest/v1/a?x=1", true),
            ("https://h/db/_/", "https://h/_/", true),
            ("/db", "/", true),
            ("/dbs/a", "/dbs/a", false),
            ("/rest/v1/db/a", "/rest/v1/db/a", false),
        ] {
            let mut request = Request::builder().uri(url).body(()).unwrap();
            remove(&mut request, "/db");
            assert_eq!(request.uri().to_string(), expected);
            let prefix = request.extensions().get::<ClientPathPrefix>();
            assert_eq!(prefix.is_some(), is_below, "{url}");
            if let Some(prefix) = prefix.filter(|_| url != "/db") {
                assert_eq!(restored(request.uri(), prefix).unwrap(), url);
            }
        }
        // The proxy has taken it out already.
        let builder = Request::builder().uri("/_/").header(TAKEN_OUT, "/db/");
        let mut request = builder.body(()).unwrap();
        remove(&mut request, "/db");
        assert!(request.extensions().get::<ClientPathPrefix>().is_some());
    }

    #[test]
    fn location_begins_as_the_urls_of_the_client_do() {
        let check = |setting: &str, said: &'static str, to: &'static str| {
            let said = (HeaderName::from_static(TAKEN_OUT), HeaderValue::from_static(said));
            let asked = HeaderMap::from_iter([said]);
            let mut answer =
                HeaderMap::from_iter([(header::LOCATION, HeaderValue::from_static(to))]);
            if let Some(prefix) = of_client(setting, &asked) {
                add_to_location(&mut answer, &prefix);
            }
            answer[header::LOCATION].to_str().unwrap().to_owned()
        };
        for (setting, said, to, expected) in [
            ("/db", "", "/api/a/1", "/db/api/a/1"),
            ("", "/db/", "/api/a/1", "/db/api/a/1"),
            ("", "//evil.example", "/api/a/1", "/api/a/1"),
            ("/db", "", "https://app.example/", "https://app.example/"),
            ("/db", "", "_/", "_/"),
            ("", "", "/api/a/1", "/api/a/1"),
        ] {
            assert_eq!(check(setting, said, to), expected, "{setting} {said} {to}");
        }
    }
}
