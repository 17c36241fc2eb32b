//! `/offline/v1`: offline sync. A client keeps a local copy of a collection, pulls changes,
//! verifies the copy with checksums, and pushes its own changes.
//!
//! Nodes keep no client state in memory. Each request carries the client's position, and the key of
//! its last accepted change is stored in a document ([`client_record`]).

pub(crate) mod client_record;
mod compare;
pub(crate) mod drawn_ids;
mod members;
mod pull;
mod push;

use aerodb_engine::filter::Filter;
use aerodb_engine::json::Value;
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::state::{ApiState, Freshness, FreshnessMode};
use aerodb_api_http::budget::mark_read_only;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response;

/// A client must find what it has pushed, at whichever node.
const FRESH: Freshness = Freshness { mode: FreshnessMode::Linearizable, as_of: None };

/// The routes of `/offline/v1`.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(pull::pull))
        .routes(routes!(compare::compare))
        .routes(routes!(push::push))
}

/// `filter` for documents whose ids are behind `after`, up to `to`.
fn between(
    filter: Option<Filter>,
    after: Option<&str>,
    to: Option<&str>,
) -> Result<Option<Filter>, Problem> {
    let bounds = [("$gt", after), ("$lte", to)].into_iter();
    let bounds = bounds.filter_map(|(name, id)| Some((name.to_owned(), Value::from(id?))));
    let bounds: Vec<_> = bounds.collect();
    if bounds.is_empty() {
        return Ok(filter);
    }
    let ids = Value::Object(vec![("id".to_owned(), Value::Object(bounds))]);
    let ids = Filter::parse(&ids).map_err(Problem::internal)?;
    let wanted = filter.map(|filter| filter.conditions).unwrap_or_default();
    Ok(Some(Filter { conditions: [wanted, ids.conditions].concat() }))
}

/// The response to a request that only reads.
fn respond_to_read(body: &impl Serialize) -> Result<Response, Problem> {
    response::serialized(StatusCode::OK, body).map(mark_read_only)
}
