//! OpenAPI descriptions of parameters that several routes share.

use utoipa::openapi::path::{Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::{RefOr, Required, Schema};
use utoipa::{IntoParams, PartialSchema};

use super::path::{CollectionPath, DocumentPath, IndexPath, NodePath};

fn parameter(
    name: &str,
    place: ParameterIn,
    schema: RefOr<Schema>,
    description: &str,
) -> Parameter {
    let required = if place == ParameterIn::Path { Required::True } else { Required::False };
    let parameter = ParameterBuilder::new().name(name).parameter_in(place).required(required);
    parameter.schema(Some(schema)).description(Some(description)).build()
}

fn segment(name: &str, description: &str) -> Parameter {
    parameter(name, ParameterIn::Path, String::schema(), description)
}

fn collection() -> Parameter {
    segment("collection", "The collection name")
}

impl IntoParams for CollectionPath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![collection()]
    }
}

impl IntoParams for DocumentPath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![collection(), segment("id", "The document ID")]
    }
}

impl IntoParams for IndexPath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![collection(), segment("index", "The index name")]
    }
}

impl IntoParams for NodePath {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        vec![parameter("node", ParameterIn::Path, u64::schema(), "The node ID")]
    }
}

/// The read consistency parameters.
pub struct FreshnessParams;

impl IntoParams for FreshnessParams {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let mode = "The read consistency: `linearizable` (default), `session` or `stale`";
        let (age, seen) = (
            "For `stale` reads, the maximum age of the data in milliseconds",
            "For `session` reads, the latest revision that the client has seen",
        );
        vec![
            parameter("consistency", ParameterIn::Query, String::schema(), mode),
            parameter("max_staleness_ms", ParameterIn::Query, u64::schema(), age),
            parameter("Aerodb-Min-Revision", ParameterIn::Header, u64::schema(), seen),
        ]
    }
}

/// `Idempotency-Key`.
pub struct IdempotencyParam;

impl IntoParams for IdempotencyParam {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let description = "A unique key that makes the request safe to retry: a retry returns \
                           the original response";
        vec![parameter("Idempotency-Key", ParameterIn::Header, String::schema(), description)]
    }
}
