//! `/admin`: collections, their settings and their indexes, SQL, project files, and the digest of
//! this node's state.

mod definition;
mod description;
mod history;
pub(crate) mod indexes;
mod policies;
mod policy_templates;
mod policy_trial;
mod policy_trial_sql;
mod policy_trial_writes;
mod policy_warnings;
mod project;
mod rate_limits;
mod references;
mod revision;
mod settings;
mod sql_literals;
mod trusted_fields;

use aerodb_engine::view::CollectionStats;
use aerodb_proto as proto;
use aerodb_raft::ReadConsistency;
use axum::extract::{Request, State};
use axum::response::Response;
use definition::{NewCollection, new_collection};
use description::CollectionDescription;
use http::{HeaderValue, StatusCode, header};
pub use project::{collection_files, list_project_schemas};
use proto::command::Op;
use proto::outcome;
use serde::{Deserialize, Serialize};
use sql_literals::redact_indexes;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::audit::write_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::consistency::only_freshness;
use aerodb_api_core::request::described::{FreshnessParams, IdempotencyParam};
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::CollectionPath;
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The routes of `/admin`.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list, create))
        .routes(routes!(describe, settings::change, drop_collection))
        .routes(routes!(stats))
        .routes(routes!(indexes::list, indexes::create))
        .routes(routes!(indexes::describe, indexes::drop_index))
        .routes(routes!(indexes::rebuild))
        .routes(routes!(policies::list, policies::create))
        .routes(routes!(policies::describe, policies::put, policies::patch, policies::delete))
        .routes(routes!(policy_templates::list))
        .routes(routes!(policy_trial::test))
        .routes(routes!(revision::find))
        .routes(routes!(rate_limits::list))
        .routes(routes!(rate_limits::put, rate_limits::delete))
        .routes(routes!(project::read, project::push))
        .merge(aerodb_api_sql::routes())
        .routes(routes!(digest))
}

/// All collections, sorted by name.
#[derive(Serialize, ToSchema)]
#[schema(as = Collections)]
pub(crate) struct CollectionList {
    items: Vec<CollectionDescription>,
    /// Always null, because this list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

/// Collection statistics.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Stats)]
pub struct CollectionFigures {
    pub documents: u64,
    /// The total size of the current document versions, in bytes of JSON.
    pub bytes: u64,
    /// The uncompressed size of retained earlier versions, change events and old index entries, in
    /// bytes.
    pub history_bytes: u64,
    /// The collection's indexes, with their size and usage.
    pub indexes: Vec<indexes::IndexDescription>,
    pub revision: u64,
}

/// A digest of this node's state. Two nodes have the same digest if and only if they have the same
/// state at the same log entry.
#[derive(Serialize, ToSchema)]
pub(crate) struct StateDigest {
    applied_index: u64,
    revision: u64,
    digest: String,
}

/// Creates a collection.
#[utoipa::path(
    post, path = "/admin/collections", tag = "admin", operation_id = "createCollection", request_body = NewCollection,
    params(IdempotencyParam),
    responses((status = 201, body = CollectionDescription), ProblemResponses)
)]
async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let new = new_collection(&body.bytes, &state)?;
    if new.client_history == Some(proto::ClientHistory::Off) {
        check_known(&state, proto::FEATURE_LEVEL_12, "A private history").await?;
    }
    let definition = new.definition(&state)?;
    references::create_users(&definition.references, &state, &caller).await?;
    let name = definition.name.clone();
    let op = Op::CreateCollection(definition);
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let entry = ("collection_created", &*name, serde_json::Value::Null);
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    let Some(outcome::Result::Collection(proto::CollectionInfo { collection: Some(collection) })) =
        &outcome.result
    else {
        return Err(Problem::internal(format!(
            "unexpected result from creating a collection: {:?}",
            outcome.result
        )));
    };
    let mut answer = serialized(
        StatusCode::CREATED,
        &CollectionDescription::of(collection, &proto::WalkProgress::default())?,
    )?;
    let location = HeaderValue::from_str(&format!("/admin/collections/{}", collection.name));
    answer.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}

/// Refuses a setting before all nodes know it: an older leader would pass over it.
async fn check_known(state: &ApiState, needed: u32, what: &str) -> Result<(), Problem> {
    if state.handle().feature_level() >= needed {
        return Ok(());
    }
    let level = state.fresh(ReadConsistency::Linearizable).await?.view.feature_level();
    aerodb_engine::levels::check(level, needed, what)
        .map_err(|detail| Problem::new(Code::UpgradeUnfinished, detail))
}

/// Lists the collections.
#[utoipa::path(
    get, path = "/admin/collections", tag = "admin", operation_id = "listCollections",
    params(
        FreshnessParams,
    ),
    responses((status = 200, body = CollectionList), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    request: Request,
) -> Result<Response, Problem> {
    let freshness = only_freshness(&request)?;
    let (view, age) = state.read(&caller, freshness.consistency()).await?;
    let collections = view.collections();
    let items = collections
        .iter()
        .map(|collection| CollectionDescription::describe_for(&caller, &view, collection));
    let items = items.collect::<Result<_, _>>()?;
    let answer = serialized(
        StatusCode::OK,
        &CollectionList { items, next_cursor: None, revision: view.revision() },
    )?;
    let age = freshness.shows_age().then_some(age);
    Ok(ReadRevision { revision: view.revision(), age }.add_to(answer))
}

/// Returns a collection's settings and any builds or validations in progress.
#[utoipa::path(
    get, path = "/admin/collections/{collection}", tag = "admin", operation_id = "describeCollection",
    params(
        CollectionPath,
        FreshnessParams,
    ),
    responses((status = 200, body = CollectionDescription), ProblemResponses)
)]
async fn describe(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let reading = state.read_collection(&caller, only_freshness(&request)?, &name).await?;
    let described =
        CollectionDescription::describe_for(&caller, &reading.view, &reading.collection)?;
    Ok(reading.at.add_to(serialized(StatusCode::OK, &described)?))
}

/// Returns a collection's document count, size and index statistics.
#[utoipa::path(
    get, path = "/admin/collections/{collection}/stats", tag = "admin", operation_id = "readCollectionStats",
    params(
        CollectionPath,
        FreshnessParams,
    ),
    responses((status = 200, body = CollectionFigures), ProblemResponses)
)]
async fn stats(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let reading = state.read_collection(&caller, only_freshness(&request)?, &name).await?;
    let (view, collection) = (reading.view, reading.collection.clone());
    let figures = state.blocking(move |_| {
        Ok((
            view.stats(&collection)?,
            view.indexes(&collection)?,
            view.distinct_values(&collection)?,
        ))
    });
    let (CollectionStats { documents, bytes, history_bytes }, indexes, distinct_values) =
        figures.await?;
    let indexes = redact_indexes(&caller, &reading.collection, indexes)?;
    let index = |(info, values)| indexes::IndexDescription::with_distinct_values(info, values);
    let indexes = indexes.into_iter().zip(distinct_values).map(index).collect::<Result<_, _>>()?;
    let stats = CollectionFigures {
        documents,
        bytes,
        history_bytes,
        indexes,
        revision: reading.at.revision,
    };
    Ok(reading.at.add_to(serialized(StatusCode::OK, &stats)?))
}

/// Drops a collection and all of its documents.
#[utoipa::path(
    delete, path = "/admin/collections/{collection}", tag = "admin", operation_id = "dropCollection",
    params(
        CollectionPath,
        IdempotencyParam,
    ),
    responses((status = 204, description = "Gone"), ProblemResponses)
)]
async fn drop_collection(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let body = body::read_default_body(&state, &parts, body).await?;
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let op = Op::DropCollection(proto::DropCollection { name: name.clone() });
    let entry = ("collection_dropped", &*name, serde_json::Value::Null);
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    let mut answer = Response::new(axum::body::Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}

/// Computes a digest of this node's state.
///
/// Use digests to compare replicas. This operation reads all data, so avoid calling it frequently.
#[utoipa::path(
    get, path = "/admin/digest", tag = "admin", operation_id = "readDigest",
    responses((status = 200, body = StateDigest), ProblemResponses)
)]
async fn digest(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let view = state.local()?;
    caller.confirm(&view)?;
    let digest = state.blocking(move |_| view.digest()).await?;
    let at = ReadRevision::revision(digest.revision);
    let digest = StateDigest {
        applied_index: digest.applied_index,
        revision: digest.revision,
        digest: digest.digest,
    };
    Ok(at.add_to(serialized(StatusCode::OK, &digest)?))
}
