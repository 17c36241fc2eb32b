//! `/admin/api-keys`: publishable, scoped, read-only and service keys. A secret key is shown once,
//! and only its digest is stored. A publishable key is public, and is listed in full.

use aerodb_engine::credential::{AccessOperation, CLIENT_KEYS, SERVICE_KEYS};
use aerodb_engine::prepare::{SystemCollection, SystemWrite, check_collection_name};
use aerodb_engine::view::{ListQuery, api_key_id};
use aerodb_engine::{StateView, rfc3339};
use aerodb_proto::precondition::Kind as Condition;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::{with_audit_entry, with_audit_entry_by};
use aerodb_api_core::caller::{Caller, DATABASE_LOGINS, DatabaseLogin};
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Keys of each sort.
const KEYS_MAX: usize = 1_000;
const BODY_BYTES_MAX: usize = 64 << 10;

/// The type of an API key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = KeyKind)]
pub(crate) enum ApiKeyType {
    /// Safe to embed in web pages and apps. Grants anonymous access.
    Publishable,
    /// Restricted to specific collections and operations.
    Scoped,
    /// Reads all documents, schemas, policies and logs, and cannot write.
    ReadOnly,
    /// Grants full access.
    #[default]
    Service,
}

/// Parameters for creating an API key.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = NewKey)]
pub(crate) struct NewApiKey {
    /// A display name.
    name: String,
    kind: ApiKeyType,
    /// For scoped keys: the allowed collections. Defaults to all.
    collections: Option<Vec<String>>,
    /// For scoped keys: the allowed operations (`select`, `insert`, `update`, `delete`). Defaults
    /// to all.
    operations: Option<Vec<String>>,
    /// The expiration time (RFC 3339). Not allowed for service keys.
    expires_at: Option<String>,
    /// For service and read-only keys: the user name under which the key opens PostgreSQL
    /// connections. The key is the password.
    database_user: Option<String>,
}

/// An API key. The values of secret keys are omitted.
#[derive(Serialize, ToSchema)]
#[schema(as = Key)]
pub(crate) struct ApiKeyInfo {
    id: String,
    name: String,
    kind: ApiKeyType,
    /// The value of a publishable key. Omitted for keys created by earlier versions.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    collections: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    operations: Option<Vec<String>>,
    created_at: String,
    expires_at: Option<String>,
    /// When the key was last used. Only the first use in each clock hour is recorded.
    last_used_at: Option<String>,
    /// The user name of its PostgreSQL connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    database_user: Option<String>,
}

/// A newly created API key.
#[derive(Serialize, ToSchema)]
#[schema(as = MadeKey)]
pub(crate) struct CreatedApiKey {
    id: String,
    /// The key value. A secret key cannot be retrieved again.
    key: String,
    name: String,
    kind: ApiKeyType,
}

/// A list of API keys.
#[derive(Serialize, ToSchema)]
#[schema(as = Keys)]
pub(crate) struct ApiKeyList {
    items: Vec<ApiKeyInfo>,
    /// Always null, because the list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

/// A key's document.
#[derive(Serialize, Deserialize)]
struct ApiKeyDocument {
    #[serde(default, skip_serializing)]
    id: String,
    #[serde(rename = "_created_at", default, skip_serializing)]
    created_at: String,
    #[serde(default)]
    name: String,
    /// The first service key has none.
    #[serde(default)]
    kind: ApiKeyType,
    /// Of a publishable key only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    collections: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    operations: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    last_used_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    database_user: Option<String>,
}

impl ApiKeyType {
    fn collection(self) -> &'static SystemCollection {
        match self {
            Self::Service => &SERVICE_KEYS,
            Self::Publishable | Self::Scoped | Self::ReadOnly => &CLIENT_KEYS,
        }
    }

    /// A new key. Its prefix names its kind, so that found keys can be recognised.
    fn generate(self) -> String {
        let random: [u8; 32] = rand::random();
        let name = match self {
            Self::Publishable => "publishable",
            Self::Scoped => "scoped",
            Self::ReadOnly => "read_only",
            Self::Service => "service",
        };
        format!("aerodb_{name}_{}", URL_SAFE_NO_PAD.encode(random))
    }
}

/// Creates an API key.
#[utoipa::path(
    post, path = "/admin/api-keys", tag = "admin", operation_id = "createApiKey", request_body = NewApiKey,
    responses((status = 201, description = "The new key. A secret key cannot be retrieved again", body = CreatedApiKey), ProblemResponses)
)]
pub(crate) async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let new: NewApiKey = serde_json::from_slice(&body.bytes).map_err(|error| {
        let advice = r#"such as {"name":"web","kind":"publishable"}"#;
        Problem::new(
            Code::InvalidParameter,
            format!("invalid request body: expected an object {advice}: {error}"),
        )
    })?;
    check(&new)?;
    let key = new.kind.generate();
    let id = api_key_id(&key);
    let view = state.fresh(ReadConsistency::Linearizable).await?.view;
    if stored(&view, new.kind.collection())?.len() >= KEYS_MAX {
        return Err(Problem::new(
            Code::TooLarge,
            format!("the limit of {KEYS_MAX} API keys has been reached: revoke unused keys first"),
        ));
    }
    let document = ApiKeyDocument {
        id: String::new(),
        created_at: String::new(),
        name: new.name,
        kind: new.kind,
        key: (new.kind == ApiKeyType::Publishable).then(|| key.clone()),
        collections: new.collections,
        operations: new.operations,
        expires_at: new.expires_at,
        last_used_ms: None,
        database_user: new.database_user,
    };
    let mut write = SystemWrite::new().insert(new.kind.collection(), &id, &document)?;
    let mut detail = json!({ "name": document.name, "kind": document.kind });
    if let Some(user) = &document.database_user {
        let is_read_only = document.kind == ApiKeyType::ReadOnly;
        let login = DatabaseLogin { is_read_only, ..DatabaseLogin::new(user, &key) };
        write = add_login(write, &view, user, &login)?;
        detail["database_user"] = user.as_str().into();
    }
    state
        .write_as_service(
            with_audit_entry(write, &caller, "api_key_created", &id, detail)?,
            Some(&caller),
        )
        .await?;
    let made = CreatedApiKey { id, key, name: document.name, kind: document.kind };
    let mut answer = serialized(StatusCode::CREATED, &made)?;
    answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(answer)
}

/// Stores `login` unless another key has its user name. The name of an expired key is free.
fn add_login(
    write: SystemWrite,
    view: &StateView,
    user: &str,
    login: &DatabaseLogin,
) -> Result<SystemWrite, Problem> {
    if login.exceeds_role(view, user) {
        let message = format!(
            "{user:?} is a SQL role, whose privileges and policies would not restrict the login: \
             choose another name, and use SET ROLE"
        );
        return Err(Problem::new(Code::InvalidParameter, format!("database_user: {message}"))
            .with_mistake("/database_user".to_owned(), message));
    }
    let Some(former) = DatabaseLogin::find(view, user)? else {
        return Ok(write.insert(&DATABASE_LOGINS, user, login)?);
    };
    if find_key(view, &former.key_id)?.is_some() {
        let detail = format!(
            "another API key has the database user {user:?}: revoke it, or choose another name"
        );
        return Err(Problem::new(Code::AlreadyExists, detail));
    }
    Ok(write.put(&DATABASE_LOGINS, user, login)?.when(Condition::IfRevision(former.revision)))
}

/// The user names of the logins that have more rights than the SQL role of the same name.
///
/// # Errors
/// When the storage fails.
pub fn list_logins_exceeding_roles(view: &StateView) -> Result<Vec<String>, Problem> {
    let keys = stored(view, &SERVICE_KEYS)?.into_iter().chain(stored(view, &CLIENT_KEYS)?);
    let mut users = Vec::new();
    for user in keys.filter_map(|key| key.database_user) {
        if DatabaseLogin::find(view, &user)?.is_some_and(|login| login.exceeds_role(view, &user)) {
            users.push(user);
        }
    }
    Ok(users)
}

fn find_key(view: &StateView, id: &str) -> Result<Option<ApiKeyDocument>, Problem> {
    match SERVICE_KEYS.get(view, id)? {
        None => CLIENT_KEYS.get(view, id),
        found => Ok(found),
    }
}

/// Adds a service key of which only the id is known here: the operator of this node's machine has
/// made it, who may do everything already. Adding it again changes nothing.
///
/// # Errors
/// When this is no id of a key, or the cluster cannot write.
pub async fn add_service_key(state: &ApiState, id: &str) -> Result<(), Problem> {
    if id.len() != api_key_id("").len() || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(Problem::new(Code::InvalidParameter, "invalid API key ID"));
    }
    let name = "created locally on a node";
    let document = json!({ "name": name, "kind": ApiKeyType::Service });
    let write = SystemWrite::new().insert(&SERVICE_KEYS, id, &document)?;
    let detail = json!({ "name": name, "kind": ApiKeyType::Service });
    let write =
        with_audit_entry_by(write, state.now_ms(), "operator", "api_key_created", id, detail)?;
    match state.write_as_service(write, None).await {
        Err(problem) if problem.code() != Code::AlreadyExists => Err(problem),
        _ => Ok(()),
    }
}

/// Lists API keys. Only the values of publishable keys are included.
#[utoipa::path(
    get, path = "/admin/api-keys", tag = "admin", operation_id = "listApiKeys",
    responses((status = 200, body = ApiKeyList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let all = [stored(&view, &SERVICE_KEYS)?, stored(&view, &CLIENT_KEYS)?].into_iter().flatten();
    let shown = |key: ApiKeyDocument| ApiKeyInfo {
        id: key.id,
        name: key.name,
        kind: key.kind,
        key: key.key,
        collections: key.collections,
        operations: key.operations,
        // Earlier versions have noted the beginning of the hour, which may lie before the creation.
        last_used_at: key.last_used_ms.map(|used_ms| rfc3339(used_ms).max(key.created_at.clone())),
        created_at: key.created_at,
        expires_at: key.expires_at,
        database_user: key.database_user,
    };
    let keys = ApiKeyList {
        items: all.map(shown).collect(),
        next_cursor: None,
        revision: view.revision(),
    };
    serialized(StatusCode::OK, &keys)
}

/// Revokes an API key. All nodes reject it immediately.
#[utoipa::path(
    delete, path = "/admin/api-keys/{key}", tag = "admin", operation_id = "revokeApiKey",
    params(("key" = String, Path, description = "The API key ID")),
    responses((status = 204, description = "The key was revoked"), ProblemResponses)
)]
pub(crate) async fn revoke(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let service = stored(&view, &SERVICE_KEYS)?;
    let mut write = match service.iter().any(|key| key.id == id) {
        false => SystemWrite::new().delete(&CLIENT_KEYS, &id)?,
        true => {
            // Another service key has to stay, even if a concurrent request revokes that one.
            let other = service.iter().find(|key| key.id != id).ok_or_else(|| {
                Problem::new(
                    Code::LastServiceKey,
                    "cannot revoke the only service key: create another one first",
                )
            })?;
            let write =
                SystemWrite::new().get(&SERVICE_KEYS, &other.id)?.when(Condition::IfExists(true));
            write.delete(&SERVICE_KEYS, &id)?
        }
    };
    if let Some(user) = find_key(&view, &id)?.and_then(|key| key.database_user)
        && DatabaseLogin::find(&view, &user)?.is_some_and(|login| login.key_id == id)
    {
        write = write.delete(&DATABASE_LOGINS, &user)?;
    }
    match state
        .write_as_service(
            with_audit_entry(write, &caller, "api_key_revoked", &id, Value::Null)?,
            Some(&caller),
        )
        .await
    {
        Err(problem) if problem.code() == Code::NotFound => Err(Problem::new(
            Code::KeyNotFound,
            "API key not found: list keys with `GET /admin/api-keys`",
        )),
        other => other.map(|_| StatusCode::NO_CONTENT.into_response()),
    }
}

fn stored(view: &StateView, collection: &SystemCollection) -> Result<Vec<ApiKeyDocument>, Problem> {
    collection.list(view, &ListQuery::of(KEYS_MAX))
}

fn check(new: &NewApiKey) -> Result<(), Problem> {
    let refused = |path: &str, message: String| {
        Err(Problem::new(Code::InvalidParameter, format!("{path}: {message}"))
            .with_mistake(format!("/{path}"), message))
    };
    if new.name.trim().is_empty() || new.name.len() > 200 {
        return refused(
            "name",
            "expected 1 to 200 characters that describe the key's purpose".to_owned(),
        );
    }
    if new.kind != ApiKeyType::Scoped && (new.collections.is_some() || new.operations.is_some()) {
        return refused(
            "kind",
            "collections and operations can be set only for `scoped` keys".to_owned(),
        );
    }
    if let Some(user) = &new.database_user {
        if !matches!(new.kind, ApiKeyType::Service | ApiKeyType::ReadOnly) {
            let message = "only `service` and `read_only` keys can open connections";
            return refused("database_user", message.to_owned());
        }
        if !DatabaseLogin::is_valid_user(user) {
            let message = "expected a letter and up to 62 more letters, digits, `_`, `-` or `.`";
            return refused("database_user", message.to_owned());
        }
    }
    for name in new.collections.iter().flatten() {
        check_collection_name(name)?;
    }
    for name in new.operations.iter().flatten() {
        if !AccessOperation::ALL.iter().any(|operation| operation.name() == name) {
            return refused(
                "operations",
                format!("unknown operation {name:?}: expected select, insert, update or delete"),
            );
        }
    }
    let Some(text) = &new.expires_at else { return Ok(()) };
    if new.kind == ApiKeyType::Service {
        return refused(
            "expires_at",
            "service keys cannot expire: revoke the key when it is no longer needed".to_owned(),
        );
    }
    match text.parse::<jiff::Timestamp>() {
        Ok(time) if time > jiff::Timestamp::now() => Ok(()),
        Ok(_) => refused("expires_at", "must be in the future".to_owned()),
        Err(_) => refused(
            "expires_at",
            "expected an RFC 3339 timestamp such as 2027-01-31T12:00:00Z".to_owned(),
        ),
    }
}
