//! `/admin/settings/auth`: reads and updates the auth settings.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::extract::State;
use axum::response::Response;
use http::StatusCode;
use serde_json::{Map, Value};

use crate::model::hooks::{HookKind, parse_secret};
use crate::model::settings::{AuthSecrets, AuthSettings, ID, check, put, stored};
use crate::model::smtp::{with_known_password, without_password};
use aerodb_api_core::audit::with_audit_entry;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body::BoundedBody;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

const BODY_BYTES_MAX: usize = 1 << 20;

/// Retrieves the auth settings.
#[utoipa::path(
    get, path = "/admin/settings/auth", tag = "admin", operation_id = "readAuthSettings",
    responses((status = 200, description = "The settings, without secrets", body = AuthSettings), ProblemResponses)
)]
pub(crate) async fn show(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    shown(&view)
}

/// Updates the auth settings with a JSON merge patch. `smtp_url` sets the SMTP server, such as
/// `smtps://user:password@host`; use `keep:` to capture emails at `/admin/mails` instead. Responses
/// return it as `mail_server`, without the password. A URL with the same user and host but no
/// password keeps the stored password. A provider's `client_secret` is never returned.
#[utoipa::path(
    patch, path = "/admin/settings/auth", tag = "admin", operation_id = "changeAuthSettings", request_body = AuthSettings,
    responses((status = 200, description = "The settings, without secrets", body = AuthSettings), ProblemResponses)
)]
pub(crate) async fn change(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
    body: BoundedBody<BODY_BYTES_MAX>,
) -> Result<Response, Problem> {
    let refused = |message: String| Problem::new(Code::InvalidParameter, message);
    let mut patch: Map<String, Value> = serde_json::from_slice(&body.bytes)
        .map_err(|error| refused(format!("invalid settings: expected a JSON object: {error}")))?;
    let names: Vec<String> = patch.keys().cloned().collect();
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (settings, revision) = stored(&view)?;
    let mut secrets = AuthSecrets::of(&view)?;
    if let Some(url) = patch.remove("smtp_url") {
        let url = url.as_str().filter(|url| !url.is_empty());
        secrets.smtp_url = url.map(|url| with_known_password(url, secrets.smtp_url.as_deref()));
    }
    for (name, provider) in
        patch.get_mut("providers").and_then(Value::as_object_mut).into_iter().flatten()
    {
        match provider.as_object_mut().map(|provider| provider.remove("client_secret")) {
            Some(Some(Value::String(secret))) => {
                drop(secrets.client_secrets.insert(name.clone(), secret))
            }
            Some(None) => {}
            _ => drop(secrets.client_secrets.remove(name)),
        }
    }
    if patch.get("secure_email_change") == Some(&Value::Null) {
        // The default of a new cluster, whatever this one began with.
        patch.insert("secure_email_change".to_owned(), true.into());
    }
    let mut changed = serde_json::to_value(&settings).map_err(Problem::internal)?;
    merge(&mut changed, patch.into());
    let mut changed: AuthSettings =
        serde_json::from_value(changed).map_err(|error| refused(error.to_string()))?;
    for kind in HookKind::ALL {
        if let Some(secret) = changed.hooks.take_secret(kind) {
            parse_secret(kind, &secret)?;
            secrets.hook_secrets.insert(kind.name().to_owned(), secret);
        } else if !changed.hooks.has(kind) {
            secrets.hook_secrets.remove(kind.name());
        }
    }
    let has_collection = |name: &str| view.collection(name).is_some();
    check(&changed, &secrets, &has_collection)?;
    let write = put(SystemWrite::new(), revision, &changed, &secrets)?;
    state
        .write_as_service(
            with_audit_entry(write, &caller, "settings_changed", ID, names.into())?,
            Some(&caller),
        )
        .await?;
    shown(&state.read(&caller, ReadConsistency::Linearizable).await?.0)
}

fn shown(view: &StateView) -> Result<Response, Problem> {
    let settings = AuthSettings::of(view)?;
    let mut value = serde_json::to_value(&settings).map_err(Problem::internal)?;
    value["sends_mail"] = settings.can_send_mail(view)?.into();
    value["mail_server"] = AuthSecrets::of(view)?.smtp_url.as_deref().map(without_password).into();
    serialized(StatusCode::OK, &value)
}

/// A merge patch (RFC 7396). Null restores the default.
fn merge(into: &mut Value, patch: Value) {
    match (into, patch) {
        (Value::Object(into), Value::Object(patch)) => {
            for (name, value) in patch {
                match value.is_null() {
                    true => drop(into.remove(&name)),
                    false => merge(into.entry(name).or_insert(Value::Null), value),
                }
            }
        }
        (into, patch) => *into = patch,
    }
}
