//! `/admin/s3-keys`: keys for tools that speak S3. Such a key signs requests, so the cluster keeps
//! its secret; no answer after the first one has it.

use std::time::Duration;

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

/// Keys by their access key id. They go when `expires_at` is over.
pub(crate) const KEYS: SystemCollection = SystemCollection {
    name: "_s3_keys",
    indexes: &[r#"{"name":"expiry","fields":["expires_at"],"ttl_seconds":0}"#],
    history_seconds: 0,
};

const KEYS_MAX: usize = 1_000;
const BODY_BYTES_MAX: usize = 64 << 10;
/// How old what this node knows of keys may be.
const KEYS_AGE_MAX: Duration = Duration::from_secs(5);
/// The letters of an access key id, as AWS has them: tools check its form.
const LETTERS: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The routes of keys.
pub(crate) fn routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new().routes(routes!(list, create)).routes(routes!(revoke))
}

/// Parameters for creating an S3 access key.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewS3Key {
    /// A display name.
    name: String,
    /// The allowed buckets. Defaults to all.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    buckets: Option<Vec<String>>,
    /// Whether the key is read-only.
    #[serde(default)]
    read_only: bool,
    /// The expiration time (RFC 3339).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// A key's document.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct S3KeyDocument {
    #[serde(default, skip_serializing)]
    id: String,
    #[serde(rename = "_created_at", default, skip_serializing)]
    created_at: String,
    secret: String,
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    buckets: Option<Vec<String>>,
    #[serde(default)]
    read_only: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

/// A newly created S3 access key. The secret cannot be retrieved again.
#[derive(Serialize, ToSchema)]
#[schema(as = MadeS3Key)]
pub(super) struct CreatedS3Key {
    /// The key ID, which is the same as `access_key_id`.
    id: String,
    access_key_id: String,
    secret_access_key: String,
    name: String,
    /// The path of the S3 endpoint on any node.
    endpoint: &'static str,
    /// The region to configure in clients. Any other region is also accepted.
    region: &'static str,
}

/// An S3 access key, without its secret.
#[derive(Serialize, ToSchema)]
pub(super) struct S3Key {
    /// The access key ID.
    id: String,
    name: String,
    buckets: Option<Vec<String>>,
    read_only: bool,
    created_at: String,
    expires_at: Option<String>,
}

/// A list of S3 access keys.
#[derive(Serialize, ToSchema)]
pub(super) struct S3Keys {
    items: Vec<S3Key>,
    /// Always null, because the list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

/// Creates an S3 access key.
#[utoipa::path(
    post, path = "/admin/s3-keys", tag = "admin", operation_id = "createS3Key", request_body = NewS3Key,
    responses((status = 201, description = "The new key. The secret cannot be retrieved again", body = CreatedS3Key), ProblemResponses)
)]
async fn create(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let new: NewS3Key = serde_json::from_slice(&body.bytes).map_err(|error| {
        let detail =
            format!(r#"a key is described as an object, such as {{"name":"backup"}}: {error}"#);
        Problem::new(Code::InvalidParameter, detail)
    })?;
    check(&new, state.now_ms())?;
    let view = state.fresh(ReadConsistency::Linearizable).await?.view;
    if stored(&view)?.len() >= KEYS_MAX {
        return Err(Problem::new(
            Code::TooLarge,
            format!("the limit of {KEYS_MAX} S3 keys has been reached: revoke unused keys first"),
        ));
    }
    let (id, secret) = generate();
    let NewS3Key { name, buckets, read_only, expires_at } = new;
    let key =
        S3KeyDocument { secret, name, buckets, read_only, expires_at, ..S3KeyDocument::default() };
    let write = SystemWrite::new().insert(&KEYS, &id, &key)?;
    let detail = json!({ "name": key.name, "buckets": key.buckets, "read_only": key.read_only });
    state
        .write_as_service(
            with_audit_entry(write, &caller, "s3_key_created", &id, detail)?,
            Some(&caller),
        )
        .await?;
    let made = CreatedS3Key {
        access_key_id: id.clone(),
        id,
        secret_access_key: key.secret,
        name: key.name,
        endpoint: super::PATH,
        region: super::REGION,
    };
    let mut answer = serialized(StatusCode::CREATED, &made)?;
    answer.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(answer)
}

/// Lists S3 access keys, without their secrets.
#[utoipa::path(
    get, path = "/admin/s3-keys", tag = "admin", operation_id = "listS3Keys",
    responses((status = 200, body = S3Keys), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let shown = |key: S3KeyDocument| S3Key {
        id: key.id,
        name: key.name,
        buckets: key.buckets,
        read_only: key.read_only,
        created_at: key.created_at,
        expires_at: key.expires_at,
    };
    let items = stored(&view)?.into_iter().map(shown).collect();
    serialized(StatusCode::OK, &S3Keys { items, next_cursor: None, revision: view.revision() })
}

/// Revokes an S3 access key.
#[utoipa::path(
    delete, path = "/admin/s3-keys/{key}", tag = "admin", operation_id = "revokeS3Key",
    params(("key" = String, Path, description = "The access key ID")),
    responses((status = 204, description = "The key was revoked"), ProblemResponses)
)]
async fn revoke(
    State(state): State<ApiState>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let write = SystemWrite::new().delete(&KEYS, &id)?;
    match state
        .write_as_service(
            with_audit_entry(write, &caller, "s3_key_revoked", &id, Value::Null)?,
            Some(&caller),
        )
        .await
    {
        Err(problem) if problem.code() == Code::NotFound => Err(Problem::new(
            Code::KeyNotFound,
            "S3 key not found: list keys with `GET /admin/s3-keys`",
        )),
        other => other.map(|_| StatusCode::NO_CONTENT.into_response()),
    }
}

fn check(new: &NewS3Key, now_ms: u64) -> Result<(), Problem> {
    if new.name.is_empty() || new.name.len() > 200 {
        return Err(Problem::parameter("name", "expected 1 to 200 bytes"));
    }
    let Some(text) = &new.expires_at else { return Ok(()) };
    let end = text.parse::<jiff::Timestamp>().map_err(|_| {
        Problem::parameter(
            "expires_at",
            "expected an RFC 3339 timestamp such as 2030-01-31T12:00:00Z",
        )
    })?;
    match u64::try_from(end.as_millisecond()).is_ok_and(|end_ms| end_ms > now_ms) {
        true => Ok(()),
        false => Err(Problem::parameter("expires_at", "must be in the future")),
    }
}

fn stored(view: &StateView) -> Result<Vec<S3KeyDocument>, Problem> {
    KEYS.list(view, &ListQuery::of(KEYS_MAX))
}

/// An access key id and its secret, in the form and length of AWS.
fn generate() -> (String, String) {
    let random: [u8; 16] = rand::random();
    let letters = random.iter().map(|byte| char::from(LETTERS[usize::from(byte % 32)]));
    let secret: [u8; 30] = rand::random();
    (format!("AERO{}", letters.collect::<String>()), URL_SAFE_NO_PAD.encode(secret))
}

/// A key that signs a request.
#[derive(Clone, Debug)]
pub(super) struct S3SigningKey(S3KeyDocument);

impl S3SigningKey {
    /// The key `id`, if it is valid.
    pub(super) async fn find(state: &ApiState, id: &str) -> Result<Option<Self>, Problem> {
        // A node that is cut off would take a revoked key for ever.
        let recent =
            state.fresh(ReadConsistency::Stale { max_staleness: Some(KEYS_AGE_MAX) }).await?.view;
        if let Some(key) = Self::of(&recent, id, state.now_ms())? {
            return Ok(Some(key));
        }
        Self::of(&state.fresh(ReadConsistency::Linearizable).await?.view, id, state.now_ms())
    }

    fn of(view: &StateView, id: &str, now_ms: u64) -> Result<Option<Self>, Problem> {
        let Some(key) = KEYS.get::<S3KeyDocument>(view, id)? else { return Ok(None) };
        let end = key.expires_at.as_ref().and_then(|end| end.parse::<jiff::Timestamp>().ok());
        let is_over = end.is_some_and(|end| {
            u64::try_from(end.as_millisecond()).is_ok_and(|end_ms| end_ms <= now_ms)
        });
        Ok((!is_over).then_some(Self(key)))
    }

    pub(super) fn id(&self) -> &str {
        &self.0.id
    }

    pub(super) fn secret(&self) -> &str {
        &self.0.secret
    }

    /// Whether it is for this bucket.
    pub(super) fn allows_bucket(&self, bucket: &str) -> bool {
        self.0.buckets.as_ref().is_none_or(|buckets| buckets.iter().any(|one| one == bucket))
    }

    /// Whether it may write.
    pub(super) fn allows_writes(&self) -> bool {
        !self.0.read_only
    }

    /// Whether it may create buckets and delete them.
    pub(super) fn allows_bucket_changes(&self) -> bool {
        self.allows_writes() && self.0.buckets.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn s3_key_has_the_form_of_aws() {
        let (id, secret) = generate();
        assert!(id.len() == 20 && id.bytes().all(|byte| LETTERS.contains(&byte)), "{id}");
        assert_eq!(secret.len(), 40);
        assert_ne!(generate().1, secret);
    }

    #[test]
    fn s3_key_is_limited_to_its_buckets() {
        let key = |buckets: Option<&str>, read_only| {
            let buckets = buckets.map(|bucket| vec![bucket.to_owned()]);
            S3SigningKey(S3KeyDocument { buckets, read_only, ..S3KeyDocument::default() })
        };
        let may = |key: S3SigningKey| {
            (key.allows_bucket("a"), key.allows_writes(), key.allows_bucket_changes())
        };
        assert_eq!(may(key(None, false)), (true, true, true));
        assert_eq!(may(key(Some("a"), false)), (true, true, false));
        assert_eq!(may(key(Some("b"), true)), (false, false, false));
    }

    #[test]
    fn s3_key_needs_a_name_and_a_future_expiry() {
        let new = |name: &str, end: Option<&str>| NewS3Key {
            name: name.into(),
            expires_at: end.map(str::to_owned),
            ..NewS3Key::default()
        };
        let check = |name, end| check(&new(name, end), 1_700_000_000_000).is_ok();
        assert!(check("a", None) && check("a", Some("2030-01-31T12:00:00+02:00")));
        assert!(
            !check("", None)
                && !check("a", Some("2001-01-31T12:00:00Z"))
                && !check("a", Some("soon"))
        );
    }
}
