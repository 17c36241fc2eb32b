//! How AeroDB is spoken to by the load generator.

use std::sync::Arc;

use aerodb_load::RestApi;
use aerodb_load::http::HttpEndpoint;

use super::options::BenchSettings;
use crate::shared::client::{Problem, segment};

/// Requests to the collection of a benchmark.
pub(super) fn documents(settings: &BenchSettings) -> RestApi {
    RestApi {
        path: format!("/api/{}", segment(&settings.collection)),
        query: if settings.is_stale() { "?consistency=stale" } else { "" },
        refusal: |status, body| Problem::from_answer(status, None, body).code(),
    }
}

/// The nodes of a benchmark.
pub(super) fn nodes(settings: &BenchSettings) -> anyhow::Result<Vec<HttpEndpoint>> {
    let token = settings.token.as_ref().map(|token| format!("Bearer {}", token.expose()));
    let headers: Vec<(&str, &str)> =
        token.iter().map(|token| ("authorization", token.as_str())).collect();
    let tls = Arc::new(settings.cas.client_config(&["http/1.1"])?);
    let node = |url: &String| {
        let node = match url.starts_with("https://") {
            true => HttpEndpoint::secure(url, &headers, tls.clone()),
            false => HttpEndpoint::new(url, &headers),
        };
        let address = settings.address_of(url);
        let node = node.map(|node| match address {
            Some(address) => node.at(address),
            None => node,
        });
        node.map_err(anyhow::Error::msg)
    };
    settings.urls.iter().map(node).collect()
}
