//! `/admin/webhooks`: triggers that call a URL instead of a function.

use aerodb_engine::StateView;
use aerodb_engine::prepare::{SystemCollection, SystemWrite};
use aerodb_engine::view::ListQuery;
use aerodb_raft::ReadConsistency;
use axum::extract::{Path, Request, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::{StatusCode, Uri};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;

use super::manage::parsed;
use super::record::check_name;
use super::triggers::{self, Trigger, TriggerInfo};
use aerodb_api_core::access::TypedCollection;
use aerodb_api_core::audit::{redact_url, with_audit_entry};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::params::NoQuery;
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::serialized;
use aerodb_api_http::response::shapes::ProblemResponses;

pub(super) const WEBHOOKS: SystemCollection =
    SystemCollection { name: "_webhooks", indexes: &[], history_seconds: 0 };
const WEBHOOKS_MAX: usize = 1_000;
/// The names of their triggers' owners begin so, and those of functions have no dot.
pub(super) const PREFIX: &str = "webhook.";
/// How a secret begins.
pub(super) const SECRET: &str = "whsec_";

/// Parameters for creating or updating a webhook.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewWebhook {
    /// A public HTTP or HTTPS URL.
    url: String,
    triggers: Vec<Trigger>,
}

/// A webhook's document.
#[derive(Serialize, Deserialize)]
pub(super) struct WebhookDocument {
    #[serde(default, skip_serializing)]
    pub(super) id: String,
    #[serde(rename = "_revision", default, skip_serializing)]
    pub(super) revision: u64,
    pub(super) url: String,
    /// Base64, behind `whsec_`.
    pub(super) secret: String,
    pub(super) triggers: Vec<Trigger>,
}

/// A webhook.
#[derive(Serialize, ToSchema)]
pub(crate) struct Webhook {
    name: String,
    url: String,
    triggers: Vec<TriggerInfo>,
    /// The secret for verifying signatures. Returned only when the webhook is created.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
}

/// A list of webhooks.
#[derive(Serialize, ToSchema)]
#[schema(as = Webhooks)]
pub(crate) struct WebhookList {
    items: Vec<Webhook>,
    /// Always null, because the list is not paginated.
    next_cursor: Option<String>,
    revision: u64,
}

/// The name under which triggers, jobs and deliveries of a webhook are found.
pub(super) fn owner(name: &str) -> String {
    format!("{PREFIX}{name}")
}

pub(super) fn stored(view: &StateView) -> Result<Vec<WebhookDocument>, Problem> {
    WEBHOOKS.list(view, &ListQuery::of(WEBHOOKS_MAX))
}

/// The webhook `name`.
pub(super) fn webhook_in(view: &StateView, name: &str) -> Result<Option<WebhookDocument>, Problem> {
    WEBHOOKS.get(view, name)
}

/// The triggers of all webhooks, and whose they are.
pub(super) fn all_triggers(view: &StateView) -> Result<Vec<(String, Trigger)>, Problem> {
    let with_owner = |webhook: WebhookDocument| {
        let owner = owner(&webhook.id);
        webhook.triggers.into_iter().map(move |trigger| (owner.clone(), trigger))
    };
    Ok(stored(view)?.into_iter().flat_map(with_owner).collect())
}

fn shown(
    webhook: WebhookDocument,
    places: &triggers::TriggerPositions,
    now: (&StateView, u64),
    is_new: bool,
) -> Result<Webhook, Problem> {
    let owner = owner(&webhook.id);
    let triggers = webhook.triggers.iter().map(|trigger| places.show(now, &owner, trigger));
    Ok(Webhook {
        triggers: triggers.collect::<Result<_, _>>()?,
        name: webhook.id,
        url: webhook.url,
        secret: is_new.then_some(webhook.secret),
    })
}

/// Lists the webhooks.
#[utoipa::path(
    get, path = "/admin/webhooks", tag = "functions", operation_id = "listWebhooks",
    responses((status = 200, body = WebhookList), ProblemResponses)
)]
pub(crate) async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    let items = stored(&view)?.into_iter().map(|webhook| shown(webhook, &places, now, false));
    let items = items.collect::<Result<_, _>>()?;
    serialized(StatusCode::OK, &WebhookList { items, next_cursor: None, revision: view.revision() })
}

/// Refuses what is no URL of a server.
///
/// # Errors
/// When it is none.
pub fn check_webhook_url(url: &str) -> Result<(), Problem> {
    let read = url.parse::<Uri>().ok().filter(|url| url.host().is_some());
    // An unencoded delimiter in a password makes the start of the password look like a port.
    let authority = read.as_ref().and_then(Uri::authority);
    let has_invalid_port =
        authority.is_some_and(|it| it.port().is_none() && !it.as_str().ends_with(it.host()));
    if has_invalid_port && url.contains('@') {
        let message = "percent-encode `/`, `?` and `#` in the password as %2F, %3F and %23";
        return Err(Problem::new(Code::InvalidParameter, format!("url: {message}"))
            .with_mistake("/url", message));
    }
    if read.is_some_and(|url| matches!(url.scheme_str(), Some("https" | "http"))) {
        return Ok(());
    }
    let message = "expected a URL such as https://example.com/hook";
    Err(Problem::new(Code::InvalidParameter, format!("url: {message}"))
        .with_mistake("/url", message))
}

/// Refuses what no receiver can check signatures with.
///
/// # Errors
/// When it is not `whsec_` and Base64.
pub fn check_webhook_secret(secret: &str) -> Result<(), Problem> {
    let key = secret.strip_prefix(SECRET).and_then(|key| STANDARD.decode(key).ok());
    match key.is_some_and(|key| !key.is_empty()) {
        true => Ok(()),
        false => Err(Problem::parameter(
            "/secret",
            "expected `whsec_` followed by 32 random bytes in Base64",
        )),
    }
}

/// Creates or updates a webhook, which calls a URL when documents change or on a schedule.
#[utoipa::path(
    put, path = "/admin/webhooks/{name}", tag = "functions", operation_id = "putWebhook", request_body = NewWebhook,
    params(("name" = String, Path, description = "The webhook name")),
    responses(
        (status = 200, description = "The webhook was updated. Its secret is unchanged", body = Webhook),
        (status = 201, description = "The webhook was created. The response includes its secret", body = Webhook),
        ProblemResponses,
    )
)]
pub(crate) async fn put(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    check_name(&name)?;
    let NewWebhook { url, triggers } = parsed(&state, request).await?;
    check_webhook_url(&url)?;
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    triggers::check(&view, &triggers)?;
    let known = webhook_in(&view, &name)?;
    let (is_new, random) = (known.is_none(), rand::random::<[u8; 32]>());
    let secret =
        known.map_or_else(|| format!("{SECRET}{}", STANDARD.encode(random)), |known| known.secret);
    let webhook = WebhookDocument { id: name, revision: 0, url, secret, triggers };
    let write = SystemWrite::new().put(&WEBHOOKS, &webhook.id, &webhook)?;
    let write = triggers::replace_triggers(
        write,
        &view,
        &owner(&webhook.id),
        &webhook.triggers,
        state.now_ms(),
    )?;
    let write = with_audit_entry(
        write,
        &caller,
        "webhook_changed",
        &webhook.id,
        json!({ "url": redact_url(&webhook.url) }),
    )?;
    let outcome = state.write_as_service(write, Some(&caller)).await?;
    let view =
        state.read(&caller, ReadConsistency::Session { min_revision: outcome.revision }).await?.0;
    let status = if is_new { StatusCode::CREATED } else { StatusCode::OK };
    let (places, now) = (triggers::TriggerPositions::of(&view)?, (&*view, state.now_ms()));
    serialized(status, &shown(webhook, &places, now, is_new)?)
}

/// Deletes a webhook.
#[utoipa::path(
    delete, path = "/admin/webhooks/{name}", tag = "functions", operation_id = "deleteWebhook",
    params(("name" = String, Path, description = "The webhook name")),
    responses((status = 204, description = "The webhook was deleted"), ProblemResponses)
)]
pub(crate) async fn delete(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let view = state.read(&caller, ReadConsistency::Linearizable).await?.0;
    let write =
        triggers::replace_triggers(SystemWrite::new(), &view, &owner(&name), &[], state.now_ms())?;
    let write = with_audit_entry(
        write.delete(&WEBHOOKS, &name)?,
        &caller,
        "webhook_deleted",
        &name,
        Value::Null,
    )?;
    state.write_as_service(write, Some(&caller)).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
