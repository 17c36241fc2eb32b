//! The URLs of the cluster itself. Requests to them are served in this process, so they work behind
//! a private address or certificate authority. They have only the rights of their credentials.
//!
//! There are two such URLs: the configured `public_url`, and the host `aerodb.internal` (`INSIDE`).

use aerodb_engine::StateView;
use aerodb_engine::credential::SIGN_IN_SETTINGS;
use aerodb_engine::prepare::SystemCollection;
use axum::body::Body;
use axum::extract::Request;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::HOST;
use http::{HeaderValue, Uri};
use serde::Deserialize;
use tokio_util::task::AbortOnDropHandle;

use super::node::HostServices;
use super::run::INSIDE;
use aerodb_api_core::access::TypedCollection;
use aerodb_api_http::error::Problem;
use aerodb_api_http::outgoing::OutgoingError;
use aerodb_api_http::panics;

const SETTINGS: SystemCollection =
    SystemCollection { name: SIGN_IN_SETTINGS.0, indexes: &[], history_seconds: 0 };

/// An extension of the requests that functions, SQL and auth hooks send within this process.
#[derive(Clone, Copy, Debug)]
pub struct InProcessRequest;

/// The part of the auth settings that has the cluster's URL.
#[derive(Default, Deserialize)]
pub(super) struct OwnUrl {
    /// Empty if it is not set.
    #[serde(default)]
    public_url: String,
}

impl OwnUrl {
    pub(super) fn read(view: &StateView) -> Result<Self, Problem> {
        Ok(SETTINGS.get::<Self>(view, SIGN_IN_SETTINGS.1)?.unwrap_or_default())
    }

    /// Normalized as `fetch` does it, with a lowercase ASCII host and no default port.
    fn parse_public(&self) -> Option<Uri> {
        url::Url::parse(&self.public_url).ok()?.as_str().parse().ok()
    }

    /// The value of `SUPABASE_URL`.
    pub(super) fn base(&self) -> String {
        match self.parse_public() {
            Some(_) => self.public_url.trim_end_matches('/').to_owned(),
            None => format!("http://{INSIDE}"),
        }
    }

    /// The path and query on this node, if `uri` is one of the cluster's URLs.
    pub(super) fn find_target(&self, uri: &Uri) -> Option<Uri> {
        let target = uri.path_and_query().map_or("/", |target| target.as_str());
        if uri.host() == Some(INSIDE) {
            return target.parse().ok();
        }
        let public = self.parse_public()?;
        let is_same_origin = uri.scheme() == public.scheme()
            && uri.host()?.eq_ignore_ascii_case(public.host()?)
            && find_port(uri) == find_port(&public);
        // A reverse proxy removes the path of the public URL.
        let target = target.strip_prefix(public.path().trim_end_matches('/'))?;
        if is_same_origin && target.starts_with('/') { target.parse().ok() } else { None }
    }
}

impl HostServices {
    /// Sends a request to this node or over the network, depending on its URL.
    pub(super) async fn send(
        &self,
        own_url: &OwnUrl,
        request: Request,
    ) -> Result<Response, OutgoingError> {
        let target = own_url.find_target(request.uri());
        match target {
            Some(target) => Ok(self.send_in_process(request, target).await),
            None => Ok(self.outgoing.send(request).await?.map(Body::new)),
        }
    }

    /// Serves a request on the threads that serve clients. Those of functions have a lower
    /// priority, and must hold no lock that others wait for.
    pub(super) fn send_in_process(
        &self,
        mut request: Request,
        target: Uri,
    ) -> BoxFuture<'static, Response> {
        retarget(&mut request, target);
        request.extensions_mut().insert(InProcessRequest);
        let task = AbortOnDropHandle::new(panics::spawn_on(&self.threads, (self.api)(request)));
        task.map(|result| result.map_err(Problem::from_join_error).into_response()).boxed()
    }
}

fn find_port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if uri.scheme_str() == Some("https") { 443 } else { 80 })
}

/// Addresses `request` to `target` on this node, as a reverse proxy would.
fn retarget(request: &mut Request, target: Uri) {
    let original = std::mem::replace(request.uri_mut(), target);
    let headers = request.headers_mut();
    headers.remove(HOST);
    // `Host` must not include the `user:password@` of the URL.
    let authority = original.authority().and_then(|it| it.as_str().rsplit('@').next());
    if original.host() != Some(INSIDE)
        && let Some(Ok(host)) = authority.map(HeaderValue::from_str)
        && let Some(Ok(scheme)) = original.scheme_str().map(HeaderValue::from_str)
    {
        headers.insert(HOST, host);
        headers.insert("x-forwarded-proto", scheme);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_public_origin_and_path_are_the_clusters_own() {
        for (public_url, url, expected) in [
            ("", "http://aerodb.internal/a?b", Some("/a?b")),
            ("https://DB.example/", "https://db.example:443/a?b", Some("/a?b")),
            ("https://db.example/v", "https://db.example/v/a", Some("/a")),
            ("https://db.example/v", "https://db.example/va", None),
            ("https://db.example", "http://db.example/a", None),
            ("https://db.example", "https://db.example:8443/a", None),
            ("https://db.example", "https://db.example.test/a", None),
            ("https://db.example", "https://db.example@other.test/a", None),
        ] {
            let own = OwnUrl { public_url: public_url.to_owned() };
            let target = own.find_target(&url.parse().unwrap()).map(|it| it.to_string());
            assert_eq!(target.as_deref(), expected, "{url}");
        }
    }
}
