//! `/admin/alerts`: rules, receivers, silences, and what has happened.

use std::collections::BTreeMap;

use aerodb_engine::prepare::SystemWrite;
use aerodb_raft::ReadConsistency;
use axum::extract::{FromRequest, Path, Request, State};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;
use uuid::Uuid;

use super::delivery::{self, DeliveryFailure};
use super::dependencies::get_dependencies;
use super::evaluate;
use super::message::{AlertEvent, AlertMessage};
use super::records::{
    self, AlertReceiver, AlertRecord, AlertSilence, DOCUMENTS_MAX, RECEIVERS, RULES, SILENCES,
    WebhookFormat,
};
use super::rule::AlertRule;
use super::warnings::{AlertWarnings, add_warnings, describe_unknown_receivers};
use aerodb_api_core::access::write_and_respond;
use aerodb_api_core::audit::{redact_url, with_audit_entry};
use aerodb_api_core::caller::Caller;
use aerodb_api_core::outbox::JobOutcome;
use aerodb_api_core::request::body::JsonBody;
use aerodb_api_core::request::params::{NoQuery, QueryParams};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};
use aerodb_api_http::response::shapes::ProblemResponses;
use aerodb_api_http::response::{ReadRevision, serialized};

const BODY_BYTES_MAX: usize = 32 << 10;
const NAME_CHARS_MAX: usize = 64;
const SECRET_BYTES: usize = 24;
/// Names of apps' own metrics.
const APP_METRICS: &str = "app_";
const SILENCE_MINUTES_MAX: u64 = 30 * 24 * 60;

/// The routes of `/admin/alerts`.
pub fn admin_routes() -> OpenApiRouter<ApiState> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(put_rule, delete_rule))
        .routes(routes!(put_receiver, delete_receiver))
        .routes(routes!(test_receiver))
        .routes(routes!(put_silence, delete_silence))
}

/// Rules, receivers and alerts.
#[derive(Serialize, ToSchema)]
pub(crate) struct AlertOverview {
    /// The alerts that are firing, newest first.
    active: Vec<AlertRecord>,
    /// The alerts that were resolved in the last 90 days, newest first.
    ended: Vec<AlertRecord>,
    /// The rules by name. A custom rule overrides the built-in rule of the same name until it is
    /// deleted.
    rules: BTreeMap<String, AlertRule>,
    receivers: Vec<ShownReceiver>,
    /// The end of each rule's silence, in milliseconds since the epoch.
    silences: BTreeMap<String, u64>,
    /// One warning for each rule that names receivers that do not exist.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

/// A receiver of alert notifications.
#[derive(Serialize, ToSchema)]
pub(crate) struct ShownReceiver {
    name: String,
    email: Option<String>,
    /// The webhook URL. Callers who cannot edit alerts see only its host, because paths often
    /// contain secrets.
    url: Option<String>,
    /// The webhook signing secret. It is returned only once, when it is generated.
    #[serde(skip_serializing_if = "Option::is_none")]
    secret: Option<String>,
    /// The webhook's payload format, if it is not the default.
    #[serde(skip_serializing_if = "Option::is_none")]
    format: Option<WebhookFormat>,
    /// Present in `GET /admin/alerts` while the receiver has undelivered notifications.
    #[serde(skip_serializing_if = "Option::is_none")]
    failure: Option<DeliveryFailure>,
}

/// A new receiver: an email address or a signed webhook.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewReceiver {
    #[serde(default)]
    email: Option<String>,
    /// A public HTTP or HTTPS URL.
    #[serde(default)]
    url: Option<String>,
    /// `slack` sends only the fields of a Slack incoming webhook.
    #[serde(default)]
    format: Option<WebhookFormat>,
}

/// A new silence.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct NewSilence {
    /// The duration in minutes, at most 30 days.
    minutes: u64,
}

/// Lists rules, receivers, silences, active alerts and the alerts of the last 90 days.
#[utoipa::path(
    get, path = "/admin/alerts", tag = "operations", operation_id = "listAlerts",
    responses((status = 200, body = AlertOverview), ProblemResponses)
)]
async fn list(
    State(state): State<ApiState>,
    caller: Caller,
    _: NoQuery,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let now_ms = state.now_ms();
    let may_change = caller.who(&view)?.is_developer();
    let failed = delivery::list_failed(&view)?;
    let rules = records::rules(&view)?;
    let receivers: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    let warnings = rules
        .iter()
        .filter_map(|(name, rule)| describe_unknown_receivers(name, rule, &receivers))
        .collect();
    let shown = |receiver: AlertReceiver| ShownReceiver {
        failure: delivery::summarize_failures(&failed, &receiver.name),
        format: receiver.format,
        name: receiver.name,
        email: receiver.email,
        url: receiver.url.map(|url| if may_change { url } else { redact_url(&url) }),
        secret: None,
    };
    let silences: Vec<AlertSilence> = records::all(&view, &SILENCES)?;
    let overview = AlertOverview {
        active: records::alerts(&view, true)?,
        ended: records::alerts(&view, false)?,
        rules,
        receivers: receivers.into_iter().map(shown).collect(),
        warnings,
        silences: silences
            .into_iter()
            .filter(|silence| silence.until_ms > now_ms)
            .map(|silence| (silence.rule, silence.until_ms))
            .collect(),
    };
    let at = ReadRevision::revision(view.revision());
    Ok(at.add_to(serialized(StatusCode::OK, &overview)?))
}

async fn parsed<T: DeserializeOwned>(state: &ApiState, request: Request) -> Result<T, Problem> {
    QueryParams::parse(request.uri().query())?.finish()?;
    let JsonBody(body) = JsonBody::<T, BODY_BYTES_MAX>::from_request(request, state).await?;
    Ok(body)
}

pub(super) fn check_name(name: &str) -> Result<(), Problem> {
    let is_good = |one: char| one.is_ascii_alphanumeric() || "_-.".contains(one);
    match (1..=NAME_CHARS_MAX).contains(&name.len()) && name.chars().all(is_good) {
        true => Ok(()),
        false => {
            Err(Problem::parameter("name", "expected 1 to 64 letters, digits, `_`, `-` or `.`"))
        }
    }
}

/// Refuses an address at which no message can arrive. A mail says who is told from now on.
async fn check_reachable(state: &ApiState, receiver: &AlertReceiver) -> Result<(), Problem> {
    if let Some(url) = &receiver.url {
        return (get_dependencies(state).reach_webhook)(state, url).await.map_err(|error| {
            Problem::parameter("/url", format!("the webhook is unreachable: {error}"))
        });
    }
    match send_test(state, receiver).await? {
        JobOutcome::Done => Ok(()),
        JobOutcome::Failed(error) | JobOutcome::Hopeless(error) => {
            Err(Problem::parameter("/email", format!("failed to send a test email: {error}")))
        }
    }
}

/// Sends a test notification and waits for the result.
async fn send_test(state: &ApiState, receiver: &AlertReceiver) -> Result<JobOutcome, Problem> {
    let rule: AlertRule = serde_json::from_value(json!({
        "summary": "This is a test notification.", "advice": "No action is required.",
        "severity": "warning", "conditions": [],
    }))
    .map_err(Problem::internal)?;
    let alert = AlertRecord::begin("trial", &rule, &BTreeMap::new(), 0.0, state.now_ms());
    let message = AlertMessage { receiver: receiver.name.clone(), event: AlertEvent::Trial, alert };
    Ok(message.send_to(state, receiver, &Uuid::now_v7().to_string()).await)
}

/// Refuses one document more than there may be.
fn check_room<T>(known: &[T]) -> Result<(), Problem> {
    match known.len() < DOCUMENTS_MAX {
        true => Ok(()),
        false => {
            let detail =
                format!("the limit of {DOCUMENTS_MAX} entries has been reached; delete one first");
            Err(Problem::new(Code::InvalidParameter, detail))
        }
    }
}

/// Refuses a rule about a metric that no node has. Metrics of apps may begin later.
async fn check_metrics(state: &ApiState, rule: &AlertRule) -> Result<(), Problem> {
    for (at, condition) in rule.conditions.iter().enumerate() {
        let metrics =
            [("metric", Some(&condition.metric)), ("divided_by", condition.divided_by.as_ref())];
        for (member, metric) in metrics {
            let Some(metric) = metric.filter(|metric| !metric.starts_with(APP_METRICS)) else {
                continue;
            };
            if !evaluate::is_known(state, metric).await {
                let place = format!("/conditions/{at}/{member}");
                let what = format!(
                    "unknown metric; expected a name from /metrics or one that starts with `{APP_METRICS}`"
                );
                return Err(Problem::parameter(&place, what));
            }
        }
    }
    Ok(())
}

/// Creates or replaces a rule. It overrides the built-in rule of the same name.
#[utoipa::path(
    put, path = "/admin/alerts/rules/{name}", tag = "operations", operation_id = "putAlertRule",
    request_body = AlertRule, params(("name" = String, Path, description = "The rule's name")),
    responses(
        (status = 204, description = "The rule was saved"),
        (status = 200, description = "The rule was saved, but names unknown receivers", body = AlertWarnings),
        ProblemResponses
    )
)]
async fn put_rule(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    check_name(&name)?;
    let rule: AlertRule = parsed(&state, request).await?;
    rule.check()?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    check_room(&records::all::<Value>(&view, &RULES)?)?;
    let receivers: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    let warning = describe_unknown_receivers(&name, &rule, &receivers);
    check_metrics(&state, &rule).await?;
    let stored = SystemWrite::new().put(&RULES, &name, &json!({ "rule": rule }))?;
    let stored = with_audit_entry(stored, &caller, "alert_rule_changed", &name, json!(rule))?;
    add_warnings(write_and_respond(&state, &caller, stored).await?, warning.into_iter().collect())
}

/// Deletes a custom rule, and restores the built-in rule that it overrode.
#[utoipa::path(
    delete, path = "/admin/alerts/rules/{name}", tag = "operations", operation_id = "deleteAlertRule",
    params(("name" = String, Path, description = "The rule's name")),
    responses((status = 204, description = "Deleted"), ProblemResponses)
)]
async fn delete_rule(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let gone = SystemWrite::new().delete(&RULES, &name)?;
    write_and_respond(
        &state,
        &caller,
        with_audit_entry(gone, &caller, "alert_rule_deleted", &name, Value::Null)?,
    )
    .await
}

/// Creates or replaces an email or webhook receiver.
#[utoipa::path(
    put, path = "/admin/alerts/receivers/{name}", tag = "operations", operation_id = "putAlertReceiver",
    request_body = NewReceiver, params(("name" = String, Path, description = "The receiver's name")),
    responses((status = 200, body = ShownReceiver), ProblemResponses)
)]
async fn put_receiver(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    check_name(&name)?;
    let NewReceiver { email, url, format } = parsed(&state, request).await?;
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let known: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    check_room(&known)?;
    let known = known.into_iter().find(|known| known.name == name);
    let mut is_new = false;
    let receiver = match (email, url) {
        (Some(email), None) => AlertReceiver {
            name: name.clone(),
            email: Some(email),
            url: None,
            secret: None,
            format,
        },
        (None, Some(url)) => {
            let random: [u8; SECRET_BYTES] = rand::random();
            // Another server gets another secret: the former one still knows its own.
            let known = known.filter(|known| known.url.as_ref() == Some(&url));
            let secret = known.and_then(|known| known.secret);
            is_new = secret.is_none();
            let secret = secret.unwrap_or_else(|| format!("whsec_{}", STANDARD.encode(random)));
            AlertReceiver {
                name: name.clone(),
                email: None,
                url: Some(url),
                secret: Some(secret),
                format,
            }
        }
        _ => {
            let what = "expected exactly one of `email` and `url`";
            return Err(Problem::parameter("/email", what));
        }
    };
    receiver.check_format()?;
    check_reachable(&state, &receiver).await?;
    let stored = SystemWrite::new().put(&RECEIVERS, &name, &receiver)?;
    let stored = with_audit_entry(stored, &caller, "alert_receiver_changed", &name, Value::Null)?;
    let written = write_and_respond(&state, &caller, stored).await?;
    delivery::retry_failed(&state, &name).await;
    let AlertReceiver { name, email, url, secret, format } = receiver;
    let secret = secret.filter(|_| is_new);
    let shown = ShownReceiver { name, email, url, secret, format, failure: None };
    let mut answer = serialized(StatusCode::OK, &shown)?;
    answer.headers_mut().extend(written.headers().clone());
    Ok(answer)
}

/// Deletes a receiver.
#[utoipa::path(
    delete, path = "/admin/alerts/receivers/{name}", tag = "operations", operation_id = "deleteAlertReceiver",
    params(("name" = String, Path, description = "The receiver's name")),
    responses((status = 204, description = "Deleted"), ProblemResponses)
)]
async fn delete_receiver(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let gone = SystemWrite::new().delete(&RECEIVERS, &name)?;
    let gone = with_audit_entry(gone, &caller, "alert_receiver_deleted", &name, Value::Null)?;
    write_and_respond(&state, &caller, gone).await
}

/// Sends a test notification, and fails with `delivery_failed` unless the receiver accepts it.
/// After a successful test, the receiver's undelivered notifications are retried.
#[utoipa::path(
    post, path = "/admin/alerts/receivers/{name}/test", tag = "operations", operation_id = "testAlertReceiver",
    params(("name" = String, Path, description = "The receiver's name")),
    responses((status = 204, description = "The receiver accepted the notification"), ProblemResponses)
)]
async fn test_receiver(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let (view, _) = state.read(&caller, ReadConsistency::Linearizable).await?;
    let receivers: Vec<AlertReceiver> = records::all(&view, &RECEIVERS)?;
    drop(view);
    let Some(receiver) = receivers.iter().find(|receiver| receiver.name == name) else {
        return Err(Problem::new(Code::NotFound, format!("receiver {name:?} not found")));
    };
    if let JobOutcome::Failed(error) | JobOutcome::Hopeless(error) =
        send_test(&state, receiver).await?
    {
        let detail = format!("failed to send a test notification to {name:?}: {error}");
        return Err(Problem::new(Code::DeliveryFailed, detail));
    }
    delivery::retry_failed(&state, &name).await;
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Silences a rule for a period of time. Alerts that are still firing afterwards are sent then.
#[utoipa::path(
    put, path = "/admin/alerts/silences/{name}", tag = "operations", operation_id = "putAlertSilence",
    request_body = NewSilence, params(("name" = String, Path, description = "The rule's name")),
    responses((status = 204, description = "The rule is silenced"), ProblemResponses)
)]
async fn put_silence(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    check_name(&name)?;
    let NewSilence { minutes } = parsed(&state, request).await?;
    if !(1..=SILENCE_MINUTES_MAX).contains(&minutes) {
        return Err(Problem::parameter("minutes", "expected 1 to 43,200 (30 days)"));
    }
    let until_ms = state.now_ms() + minutes * 60_000;
    let silence = AlertSilence { rule: name.clone(), until_ms };
    let stored = SystemWrite::new().put(&SILENCES, &name, &silence)?;
    let stored =
        with_audit_entry(stored, &caller, "alert_silenced", &name, json!({ "minutes": minutes }))?;
    write_and_respond(&state, &caller, stored).await
}

/// Ends a silence.
#[utoipa::path(
    delete, path = "/admin/alerts/silences/{name}", tag = "operations", operation_id = "deleteAlertSilence",
    params(("name" = String, Path, description = "The rule's name")),
    responses((status = 204, description = "Notifications are resumed"), ProblemResponses)
)]
async fn delete_silence(
    State(state): State<ApiState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    write_and_respond(&state, &caller, SystemWrite::new().delete(&SILENCES, &name)?).await
}
