//! `/admin/storage/stores`: object stores of other services, in which buckets can keep their files.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aerodb_engine::filter::Filter;
use aerodb_engine::prepare::SystemWrite;
use aerodb_engine::view::ListQuery;
use aerodb_engine::{StateView, json as engine_json};
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::Response;
use http::StatusCode;
use serde::Serialize;
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::bucket::{BUCKETS, Bucket};
use super::error::{StorageFailure, StorageResult};
use super::files::{find_document, list_documents, parse, problem};
use aerodb_api_blobs::{FORMER_STORES, OBJECT_STORES, ObjectStoreSettings, RemoteStore};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::panics;
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 64 << 10;
const NAME_BYTES_MAX: usize = 64;
/// Object stores of a cluster.
const STORES_MAX: usize = 100;
/// For how long the content of a deleted store is looked for.
const FORMER_TIME_MAX: Duration = Duration::from_secs(7 * 86_400);

/// An object store.
#[derive(Serialize, ToSchema)]
pub(super) struct ObjectStore {
    name: String,
    /// The buckets that use this store.
    buckets: u64,
    /// The store's settings, without secrets.
    #[serde(flatten)]
    #[schema(value_type = Object)]
    settings: Value,
}

/// A list of object stores.
#[derive(Serialize, ToSchema)]
pub(super) struct ObjectStores {
    items: Vec<ObjectStore>,
    /// Always null, because the list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

fn shown(store: RemoteStore, buckets: u64) -> ObjectStore {
    ObjectStore { name: store.id, buckets, settings: store.settings.without_secrets() }
}

/// How many buckets keep their files in each store, by its key.
async fn count_buckets(
    state: &ApiState,
    view: &Arc<StateView>,
) -> Result<BTreeMap<String, u64>, Problem> {
    let view = view.clone();
    let buckets = state.blocking(move |expired| list_documents(&view, &BUCKETS, expired)).await?;
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for bucket in buckets {
        let bucket: Bucket = parse(bucket).map_err(problem)?;
        if let Some(store) = bucket.store {
            *counts.entry(store).or_default() += 1;
        }
    }
    Ok(counts)
}

/// Whether a bucket that a restore can bring back keeps its files in the store `key`.
async fn is_in_snapshots(
    state: &ApiState,
    view: &Arc<StateView>,
    key: String,
) -> Result<bool, Problem> {
    let view = view.clone();
    let looking = state.blocking(move |expired| {
        let Some(buckets) = view.system_collection(BUCKETS.name) else { return Ok(false) };
        let of_store = engine_json::Value::Object(vec![("store".to_owned(), key.as_str().into())]);
        let filter = Filter::parse(&of_store).ok();
        for revision in view.pinned_revisions(&buckets)? {
            let (filter, as_of) = (filter.clone(), Some(*revision));
            let query = ListQuery { filter, as_of, ..ListQuery::of(1) };
            if !view.list(&buckets, &query, expired)?.items.is_empty() {
                return Ok(true);
            }
        }
        Ok(false)
    });
    looking.await
}

/// Lists the object stores.
#[utoipa::path(
    get, path = "/admin/storage/stores", tag = "admin", operation_id = "listObjectStores",
    responses((status = 200, body = ObjectStores), ProblemResponses)
)]
pub(super) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (revision, buckets) = (view.revision(), count_buckets(&state, &view).await?);
    let stores =
        state.blocking(move |expired| list_documents(&view, &OBJECT_STORES, expired)).await?;
    let stores = stores
        .into_iter()
        .map(|store| {
            let store: RemoteStore = parse(store)?;
            let buckets = buckets.get(&store.key()).copied().unwrap_or(0);
            Ok(shown(store, buckets))
        })
        .collect::<StorageResult<_>>()
        .map_err(problem)?;
    serialized(StatusCode::OK, &ObjectStores { items: stores, next_cursor: None, revision })
}

/// Creates or updates an object store. AeroDB first tests the settings by writing, reading, listing
/// and deleting a small file.
#[utoipa::path(
    put, path = "/admin/storage/stores/{name}", tag = "admin", operation_id = "putObjectStore",
    params(("name" = String, Path, description = "The store name, which buckets refer to in `store`")),
    request_body = ObjectStoreSettings,
    responses(
        (status = 200, description = "The object store was updated", body = ObjectStore),
        (status = 201, description = "The object store was created", body = ObjectStore),
        ProblemResponses,
    )
)]
pub(super) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    check_name(&name)?;
    let (parts, body) = request.into_parts();
    QueryParams::parse(parts.uri.query())?.finish()?;
    let body = body::read_body(&state, &parts.headers, body, BODY_BYTES_MAX).await?;
    let settings: ObjectStoreSettings = serde_json::from_slice(&body.bytes).map_err(|error| {
        Problem::new(Code::InvalidParameter, format!("invalid object store settings: {error}"))
    })?;
    loop {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        let known: Option<RemoteStore> =
            find_document(&view, &OBJECT_STORES, &name).map_err(problem)?;
        let (mut buckets, mut is_used) = (0, false);
        if let Some(known) = &known {
            let key = known.key();
            buckets = count_buckets(&state, &view).await?.get(&key).copied().unwrap_or(0);
            is_used = buckets > 0 || is_in_snapshots(&state, &view, key).await?;
        }
        let write = SystemWrite::new();
        let (store, write, condition) = match &known {
            Some(known) if known.settings.same_place(&settings) => {
                let store = RemoteStore { settings: settings.clone(), ..known.clone() };
                (store, write, Condition::IfRevision(known.revision))
            }
            Some(_) if is_used => {
                let detail = "this store is in use by buckets or snapshots: only its credentials, \
                    region and endpoint can be changed";
                return Err(Problem::new(Code::Conflict, detail));
            }
            Some(known) => {
                let store = RemoteStore::new(&name, settings.clone());
                (store, retired(&state, write, known)?, Condition::IfRevision(known.revision))
            }
            None => {
                let view = view.clone();
                if state
                    .blocking(move |expired| list_documents(&view, &OBJECT_STORES, expired))
                    .await?
                    .len()
                    >= STORES_MAX
                {
                    let detail = format!("a cluster can have at most {STORES_MAX} object stores");
                    return Err(Problem::new(Code::InvalidParameter, detail));
                }
                (RemoteStore::new(&name, settings.clone()), write, Condition::IfAbsent(true))
            }
        };
        state.content().check_store(&store, is_used).await?;
        let write = write.put(&OBJECT_STORES, &name, &store)?.when(condition);
        let write = with_audit_entry(
            write,
            &caller,
            "object_store_changed",
            &name,
            settings.without_secrets(),
        )?;
        match state.write_as_service(write, Some(&caller)).await {
            // A bucket has begun or ceased to use it.
            Err(problem)
                if matches!(
                    problem.code(),
                    Code::Conflict | Code::AlreadyExists | Code::NotFound
                ) => {}
            Err(problem) => return Err(problem),
            Ok(_) => {
                if let Some(former) =
                    known.as_ref().filter(|known| known.instance != store.instance)
                {
                    empty(&state, former.key());
                }
                let status = if known.is_some() { StatusCode::OK } else { StatusCode::CREATED };
                return serialized(status, &shown(store, buckets));
            }
        }
    }
}

/// Deletes an object store that no bucket uses. Remaining files are deleted in the background.
#[utoipa::path(
    delete, path = "/admin/storage/stores/{name}", tag = "admin", operation_id = "deleteObjectStore",
    params(("name" = String, Path, description = "The store name")),
    responses((status = 204, description = "The object store was deleted"), ProblemResponses)
)]
pub(super) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<StatusCode, Problem> {
    let missing = || Problem::new(Code::NotFound, format!("object store {name:?} not found"));
    loop {
        let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
        let store: RemoteStore =
            find_document(&view, &OBJECT_STORES, &name).map_err(problem)?.ok_or_else(missing)?;
        if count_buckets(&state, &view).await?.contains_key(&store.key()) {
            let detail = "this store is in use by buckets: delete them first, or move their objects \
                to other buckets";
            return Err(Problem::new(Code::Conflict, detail));
        }
        if is_in_snapshots(&state, &view, store.key()).await? {
            let detail =
                "this store is in use by buckets in snapshots: delete those snapshots first";
            return Err(Problem::new(Code::Conflict, detail));
        }
        let is_same = Condition::IfRevision(store.revision);
        let write = SystemWrite::new().delete(&OBJECT_STORES, &name)?.when(is_same);
        let write = retired(&state, write, &store)?;
        let write = with_audit_entry(write, &caller, "object_store_deleted", &name, Value::Null)?;
        match state.write_as_service(write, Some(&caller)).await {
            // A bucket has begun to use it, or its settings have changed.
            Err(problem) if problem.code() == Code::Conflict => {}
            Err(problem) if problem.code() == Code::NotFound => return Err(missing()),
            Err(problem) => return Err(problem),
            Ok(_) => {
                empty(&state, store.key());
                return Ok(StatusCode::NO_CONTENT);
            }
        }
    }
}

fn check_name(name: &str) -> Result<(), Problem> {
    let fits = !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    match fits {
        true => Ok(()),
        false => Err(Problem::parameter(
            "name",
            "expected 1 to 64 letters, digits, `-` and `_`, starting with a letter or digit",
        )),
    }
}

/// Begins to remove what is left in a former store.
fn empty(state: &ApiState, key: String) {
    let contents = state.content().clone();
    panics::spawn(async move { contents.empty_former_store(&key).await });
}

/// `write`, after which the content that is left in `store` is removed.
fn retired(
    state: &ApiState,
    write: SystemWrite,
    store: &RemoteStore,
) -> Result<SystemWrite, Problem> {
    let mut former = serde_json::to_value(store).map_err(Problem::internal)?;
    former["expires_at"] = state.content().expiry(FORMER_TIME_MAX).into();
    Ok(write.put(&FORMER_STORES, &store.key(), &former)?)
}

/// `write`, in which a bucket begins or ceases to use the store `key`.
pub(super) fn count_store_buckets(
    write: SystemWrite,
    key: &str,
    buckets: i64,
) -> Result<SystemWrite, StorageFailure> {
    let (name, instance) = key.split_once('.').unwrap_or((key, ""));
    let patch = json!({ "$inc": { "buckets": buckets } });
    let is_same = Condition::IfMatches(json!({ "instance": instance }).to_string().into());
    Ok(write.patch(&OBJECT_STORES, name, &patch)?.when(is_same))
}
