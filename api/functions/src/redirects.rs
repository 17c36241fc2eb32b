//! Follows HTTP redirects as pg_net does.

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use url::Url;

/// The redirects that one request follows.
pub(super) const REDIRECTS_MAX: usize = 20;
/// The headers that are not sent to another origin.
const ORIGIN_HEADERS: [&str; 6] =
    ["apikey", "authorization", "cookie", "host", "proxy-authorization", "x-api-key"];

/// The request that follows `response`, if that is a valid redirect.
pub(super) fn build_redirected<B>(
    mut request: Request<Bytes>,
    response: &Response<B>,
) -> Option<Request<Bytes>> {
    let becomes_get = match response.status() {
        StatusCode::MOVED_PERMANENTLY | StatusCode::FOUND => request.method() == Method::POST,
        StatusCode::SEE_OTHER => true,
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => false,
        _ => return None,
    };
    let previous = Url::parse(&request.uri().to_string()).ok()?;
    let mut next = previous.join(response.headers().get(header::LOCATION)?.to_str().ok()?).ok()?;
    next.set_fragment(None);
    *request.uri_mut() = next.as_str().parse().ok()?;
    if next.origin() != previous.origin() {
        for name in ORIGIN_HEADERS {
            request.headers_mut().remove(name);
        }
    }
    if becomes_get {
        *request.method_mut() = Method::GET;
        request.body_mut().clear();
        request.headers_mut().remove(header::CONTENT_TYPE);
    }
    Some(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn redirect(status: u16, location: &str) -> Option<Request<Bytes>> {
        let request = Request::post("https://a.test/old").header("authorization", "Bearer sesame");
        let response = Response::builder().status(status).header("location", location);
        build_redirected(request.body(Bytes::from("{}")).unwrap(), &response.body(()).unwrap())
    }

    #[test]
    fn redirects_keep_credentials_only_within_their_origin() {
        let same = redirect(308, "/new#top").unwrap();
        assert_eq!(same.uri(), "https://a.test/new");
        assert_eq!(same.method(), Method::POST);
        assert!(same.headers().contains_key("authorization") && !same.body().is_empty());
        let other = redirect(302, "https://b.test/").unwrap();
        assert_eq!(other.method(), Method::GET);
        assert!(other.headers().is_empty() && other.body().is_empty());
        assert!(redirect(201, "/new").is_none());
    }
}
