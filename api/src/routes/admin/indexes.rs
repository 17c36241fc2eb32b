//! `/admin/collections/{collection}/indexes`.

use aerodb_engine::view::IndexInfo;
use aerodb_engine::{StateView, prepare};
use aerodb_proto as proto;
use axum::extract::{Request, State};
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use proto::IndexState;
use proto::command::Op;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::references::{IndexReference, state_name};
use super::sql_literals::redact_indexes;
use aerodb_api_core::audit::write_with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::catalog_change::settle::wait_until_done;
use aerodb_api_core::request::consistency::only_freshness;
use aerodb_api_core::request::described::{FreshnessParams, IdempotencyParam};
use aerodb_api_core::request::negotiate::require_json;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::request::path::{CollectionPath, IndexPath};
use aerodb_api_core::request::{body, idempotency};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

/// The definition of a new index.
#[derive(ToSchema)]
#[expect(dead_code, reason = "only its schema is used")]
pub(crate) struct NewIndex {
    /// 1 to 64 letters, digits, `_` or `-`, starting with a letter.
    name: String,
    /// 1 to 8 fields. Each can also be a string, such as `age.desc`.
    fields: Option<Vec<IndexFieldSpec>>,
    /// Creates a full-text index for `$text`. Use instead of `fields`.
    text: Option<TextIndexSpec>,
    /// Creates a geospatial index on this field for `$near` and `$within`. Use instead of `fields`.
    geo: Option<String>,
    /// An alias of `geo`. Responses use this name.
    place: Option<String>,
    /// Creates a vector index for `$near`. Use instead of `fields`.
    vector: Option<VectorIndexSpec>,
    /// Whether the indexed values must be unique. Null and missing values are exempt.
    unique: Option<bool>,
    /// Creates a partial index that contains only the documents that match this filter.
    #[schema(value_type = Option<Object>)]
    filter: Option<()>,
    /// Creates a TTL index: documents expire this many seconds after the timestamp in the indexed
    /// field. Requires a single field that contains an ISO 8601 timestamp, such as
    /// `2026-01-02T03:04:05Z`. Timestamps without an offset are in UTC. Documents with any other
    /// value never expire.
    ttl_seconds: Option<u64>,
}

/// An indexed field.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Field)]
pub struct IndexFieldSpec {
    pub path: String,
    /// `asc` or `desc`.
    pub order: String,
}

/// The configuration of a vector index.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = VectorIndex)]
pub struct VectorIndexSpec {
    pub path: String,
    /// The number of dimensions, from 1 to 4,096.
    pub dimensions: u32,
    /// `cosine`, `product` or `euclidean`.
    #[schema(value_type = Option<String>)]
    pub distance: String,
}

impl From<proto::VectorIndex> for VectorIndexSpec {
    fn from(vector: proto::VectorIndex) -> Self {
        let proto::VectorIndex { path, dimensions, distance, .. } = vector;
        Self { path, dimensions, distance }
    }
}

/// The configuration of a full-text index.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TextIndex)]
pub struct TextIndexSpec {
    /// 1 to 8 fields. Each can also be a string, such as `title`.
    pub fields: Vec<TextFieldSpec>,
    /// The language used for stemming, such as `english`. `simple` disables stemming.
    #[schema(value_type = Option<String>)]
    pub language: String,
    /// Words to exclude from the index. Defaults to the language's stop words.
    #[schema(value_type = Option<Vec<String>>)]
    pub stop_words: Vec<String>,
}

/// A field of a full-text index.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = TextField)]
pub struct TextFieldSpec {
    pub path: String,
    /// The weight of the field's terms in relevance ranking, from 1 to 100.
    #[schema(value_type = Option<u32>)]
    pub weight: u32,
}

impl From<proto::TextIndex> for TextIndexSpec {
    fn from(text: proto::TextIndex) -> Self {
        let field =
            |field: proto::TextField| TextFieldSpec { path: field.path, weight: field.weight };
        let language = aerodb_engine::index::name_analysis(&text);
        let fields = text.fields.into_iter().map(field).collect();
        Self { fields, language, stop_words: text.stop_words }
    }
}

/// An index.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = Index)]
pub struct IndexDescription {
    pub name: String,
    /// The indexed fields. Empty for full-text, geospatial and vector indexes.
    pub fields: Vec<IndexFieldSpec>,
    /// The configuration, if this is a full-text index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub text: Option<TextIndexSpec>,
    /// The version of the tokenizer, if this is a full-text index. Rebuild the index to upgrade it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tokenizer_version: Option<u32>,
    /// The indexed field, if this is a geospatial index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The configuration, if this is a vector index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub vector: Option<VectorIndexSpec>,
    pub unique: bool,
    #[schema(value_type = Option<Object>)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub filter: Option<Box<RawValue>>,
    /// Documents expire this many seconds after the timestamp in the indexed field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_seconds: Option<u64>,
    /// The reference that this index backs. Removing the reference drops the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reference: Option<IndexReference>,
    /// The number of vectors in the index when its IVF lists were last trained, or 0 if they have
    /// never been trained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trained_documents: Option<u64>,
    /// `building`, `ready` or `failed`.
    pub state: String,
    /// The number of index entries.
    pub entries: u64,
    /// The number of distinct values of the first field. Exact up to a few hundred, and estimated
    /// above that. Returned only by `stats`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub distinct_values: Option<u64>,
    /// The approximate size of the index on this node, in bytes.
    pub bytes: u64,
    /// The number of queries that have used the index on this node since the node started.
    pub uses: u64,
    /// The number of documents processed so far. Present only during the build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub built_documents: Option<u64>,
    /// The fraction of documents processed by the build, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<f64>,
    /// The reason for the failure. A failed index is not maintained; fix the cause, then drop and
    /// recreate the index.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    pub created_revision: u64,
    /// The index that is being built to replace this one, after a rebuild request or a schema
    /// change that altered which fields are `date-time`. Queries keep their previous behavior until
    /// all of the collection's replacement indexes are ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replacement: Option<IndexReplacement>,
}

/// An index that replaces another index when its build completes.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct IndexReplacement {
    /// `building`, `ready` or `failed`.
    pub state: String,
    /// The fraction of documents processed by the build, from 0 to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress: Option<f64>,
    /// The reason for the failure. Fix the cause, then repeat the rebuild or the schema change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
}

impl From<IndexInfo> for IndexReplacement {
    fn from(info: IndexInfo) -> Self {
        Self {
            state: state_name(info.definition.state()).to_owned(),
            progress: info.built_part,
            failure: Some(info.definition.failure).filter(|failure| !failure.is_empty()),
        }
    }
}

/// The indexes of a collection.
#[derive(Serialize, ToSchema)]
#[schema(as = Indexes)]
pub(crate) struct IndexList {
    items: Vec<IndexDescription>,
    /// Always null, because this list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

impl TryFrom<IndexInfo> for IndexDescription {
    type Error = Problem;

    fn try_from(info: IndexInfo) -> Result<Self, Problem> {
        let definition = info.definition;
        let (state, reference) =
            (state_name(definition.state()), definition.reference.as_ref().map(Into::into));
        let filter = match definition.filter.is_empty() {
            true => None,
            false => Some(serde_json::from_slice(&definition.filter).map_err(Problem::internal)?),
        };
        let field = |field: proto::IndexField| IndexFieldSpec {
            order: if field.descending { "desc" } else { "asc" }.to_owned(),
            path: field.path,
        };
        Ok(Self {
            name: definition.name,
            fields: definition.fields.into_iter().map(field).collect(),
            tokenizer_version: definition.text.as_ref().map(|text| text.analysis_version),
            text: definition.text.map(Into::into),
            place: definition.place.map(|place| place.path),
            trained_documents: definition.vector.as_ref().map(|vector| vector.trained_documents),
            vector: definition.vector.map(Into::into),
            unique: definition.unique,
            filter,
            ttl_seconds: definition.ttl_seconds,
            reference,
            state: state.to_owned(),
            entries: info.entries,
            distinct_values: None,
            bytes: info.bytes,
            uses: info.uses,
            built_documents: info.built_documents,
            progress: info.built_part,
            failure: Some(definition.failure).filter(|failure| !failure.is_empty()),
            created_revision: definition.created_revision,
            replacement: info.replacement.map(|replacement| (*replacement).into()),
        })
    }
}

impl IndexDescription {
    /// The index as `stats` shows it: with the number of different values in its first field.
    pub(super) fn with_distinct_values(info: IndexInfo, values: u64) -> Result<Self, Problem> {
        Ok(Self { distinct_values: Some(values), ..Self::try_from(info)? })
    }
}

/// Creates an index.
///
/// The index is built in the background without blocking reads or writes. Queries use it once its
/// state is `ready`. A unique constraint applies to new writes immediately.
#[utoipa::path(
    post, path = "/admin/collections/{collection}/indexes", tag = "admin", operation_id = "createIndex",
    request_body = NewIndex,
    params(
        CollectionPath,
        IdempotencyParam,
    ),
    responses((status = 201, body = IndexDescription, description = "Ready"), (status = 202, body = IndexDescription, description = "The index is being built"), ProblemResponses)
)]
pub(super) async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(collection): CollectionPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    require_json(&parts.headers)?;
    let body = body::read_default_body(&state, &parts, body).await?;
    let index = prepare::index(&body.bytes, state.limits())?;
    let name = index.name.clone();
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let op =
        Op::CreateIndex(proto::CreateIndex { collection: collection.clone(), index: Some(index) });
    let entry = ("index_created", &*collection, json!({ "index": name }));
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    let made = wait_for_index(&state, &collection, &name, outcome.revision, is_built).await?;
    if let Some(failure) = &made.failure {
        let detail = format!(
            "the index build failed: {failure}. The index is not maintained; fix the cause, then \
             drop and recreate it"
        );
        return Err(Problem::new(Code::IndexFailed, detail).at_revision(outcome.revision));
    }
    let status = if made.state == "building" { StatusCode::ACCEPTED } else { StatusCode::CREATED };
    let mut answer = serialized(status, &made)?;
    let location =
        HeaderValue::from_str(&format!("/admin/collections/{collection}/indexes/{name}"));
    answer.headers_mut().extend(location.ok().map(|location| (header::LOCATION, location)));
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}

/// Rebuilds a full-text index with the latest tokenizer.
///
/// The replacement is built in the background, and searches use the existing index until it is
/// ready. `replacement` in the index description reports the progress, and disappears when the
/// rebuild is complete. If a rebuild is already in progress, the request does not restart it.
#[utoipa::path(
    post, path = "/admin/collections/{collection}/indexes/{index}/rebuild", tag = "admin", operation_id = "rebuildIndex",
    params(
        IndexPath,
        IdempotencyParam,
    ),
    responses((status = 200, body = IndexDescription, description = "The index has been rebuilt"), (status = 202, body = IndexDescription, description = "The index is being rebuilt"), ProblemResponses)
)]
pub(super) async fn rebuild(
    State(state): State<ApiState>,
    caller: Caller,
    path: IndexPath,
    _: NoQuery,
    request: Request,
) -> Result<Response, Problem> {
    let (parts, body) = request.into_parts();
    let body = body::read_default_body(&state, &parts, body).await?;
    if !matches!(body.bytes.trim_ascii(), b"" | b"{}") {
        let detail = "a rebuild accepts no options: to change the definition, create a new index";
        return Err(Problem::new(Code::InvalidParameter, detail));
    }
    let key = idempotency::build_scoped_key(
        &parts.headers,
        &parts.method,
        parts.uri.path(),
        &body.bytes,
    )?;
    let IndexPath { collection, index: name } = path;
    let index = Some(proto::Index {
        name: name.clone(),
        replaces: proto::REPLACES_BY_NAME,
        ..Default::default()
    });
    let op = Op::CreateIndex(proto::CreateIndex { collection: collection.clone(), index });
    let entry = ("index_rebuild_started", &*collection, json!({ "index": name }));
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    let index = wait_for_index(&state, &collection, &name, outcome.revision, is_rebuilt).await?;
    if let Some(failure) = index.replacement.as_ref().and_then(|it| it.failure.as_ref()) {
        let detail = format!(
            "the rebuild failed: {failure}. The existing index still serves searches; fix the \
             cause and retry"
        );
        return Err(Problem::new(Code::IndexFailed, detail).at_revision(outcome.revision));
    }
    let status = if index.replacement.is_some() { StatusCode::ACCEPTED } else { StatusCode::OK };
    Ok(ReadRevision::revision(outcome.revision).add_to(serialized(status, &index)?))
}

fn is_built(index: &IndexInfo) -> bool {
    index.definition.state() != IndexState::Building
}

fn is_rebuilt(index: &IndexInfo) -> bool {
    index.replacement.as_ref().is_none_or(|it| it.definition.state() == IndexState::Failed)
}

/// Describes the index at `revision` or later, as soon as `is_done` holds or a short wait ends.
async fn wait_for_index(
    state: &ApiState,
    collection: &str,
    name: &str,
    revision: u64,
    is_done: fn(&IndexInfo) -> bool,
) -> Result<IndexDescription, Problem> {
    let look = |view: &StateView| {
        let indexes = match view.collection(collection) {
            Some(collection) => view.indexes(&collection)?,
            None => Vec::new(),
        };
        let found = indexes.into_iter().find(|info| info.definition.name == name);
        Ok(found.map(|info| {
            let over = is_done(&info);
            (info, over)
        }))
    };
    match wait_until_done(state, revision, look).await? {
        Some(info) => info.try_into(),
        None => Err(Problem::new(
            Code::IndexNotFound,
            "the index was dropped while this request was waiting for it to be built",
        )),
    }
}

/// Lists the indexes of a collection.
#[utoipa::path(
    get, path = "/admin/collections/{collection}/indexes", tag = "admin", operation_id = "listIndexes",
    params(
        CollectionPath,
        FreshnessParams,
    ),
    responses((status = 200, body = IndexList), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    CollectionPath(name): CollectionPath,
    request: Request,
) -> Result<Response, Problem> {
    let reading = state.read_collection(&caller, only_freshness(&request)?, &name).await?;
    let found = reading.view.indexes(&reading.collection)?;
    let found = redact_indexes(&caller, &reading.collection, found)?;
    let items = found.into_iter().map(IndexDescription::try_from).collect::<Result<_, _>>()?;
    let indexes = IndexList { items, next_cursor: None, revision: reading.at.revision };
    Ok(reading.at.add_to(serialized(StatusCode::OK, &indexes)?))
}

/// Returns an index, including its state and build progress.
#[utoipa::path(
    get, path = "/admin/collections/{collection}/indexes/{index}", tag = "admin", operation_id = "describeIndex",
    params(
        IndexPath,
        FreshnessParams,
    ),
    responses((status = 200, body = IndexDescription), ProblemResponses)
)]
pub(super) async fn describe(
    State(state): State<ApiState>,
    caller: Caller,
    path: IndexPath,
    request: Request,
) -> Result<Response, Problem> {
    let reading =
        state.read_collection(&caller, only_freshness(&request)?, &path.collection).await?;
    let found = reading.view.indexes(&reading.collection)?;
    let found = redact_indexes(&caller, &reading.collection, found)?;
    let Some(info) = found.into_iter().find(|info| info.definition.name == path.index) else {
        let detail =
            format!("collection {:?} has no index named {:?}", path.collection, path.index);
        return Err(Problem::new(Code::IndexNotFound, detail).at(reading.at));
    };
    Ok(reading.at.add_to(serialized(StatusCode::OK, &IndexDescription::try_from(info)?)?))
}

/// Drops an index.
///
/// The change takes effect immediately. To drop an index that backs a reference, remove the
/// reference.
#[utoipa::path(
    delete, path = "/admin/collections/{collection}/indexes/{index}", tag = "admin", operation_id = "dropIndex",
    params(
        IndexPath,
        IdempotencyParam,
    ),
    responses((status = 204, description = "Gone"), ProblemResponses)
)]
pub(super) async fn drop_index(
    State(state): State<ApiState>,
    caller: Caller,
    path: IndexPath,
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
    let IndexPath { collection, index } = path;
    aerodb_api_sql::guard::check_index(&state, &caller, &collection, &index).await?;
    let op =
        Op::DropIndex(proto::DropIndex { collection: collection.clone(), name: index.clone() });
    let entry = ("index_dropped", &*collection, json!({ "index": index }));
    let outcome = write_with_audit_entry(&state, &caller, (key, op), entry).await?;
    let mut answer = Response::new(axum::body::Body::empty());
    *answer.status_mut() = StatusCode::NO_CONTENT;
    Ok(ReadRevision::revision(outcome.revision).add_to(answer))
}
